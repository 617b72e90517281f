/* lib/cluster/wire/node_format.h: limits the length of addresses to what nodes can store. */
#include <criterion/criterion.h>

#include "cluster/wire/envelope.h"
#include "support/check.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

/* Decodes a SESSION with an address of len bytes. The test builds it itself, because the encoder
 * would refuse it. */
static int read_session(size_t len)
{
    const size_t all = len + 13; /* including kind, length, ask, known and next */
    const uint8_t head[] = {(uint8_t)(all & 127) | 128, (uint8_t)(all >> 7), KVI_WIRE_SESSION,
                            (uint8_t)(len & 127) | 128, (uint8_t)(len >> 7)};
    static const uint8_t rest[10];
    kvi_wire_header h = {{9}, 1, 2, 3, 4};
    kvi_wire_reader r;
    kvi_wire_message m;
    kvi_mem mem;
    kvi_buf b;
    int err;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&b, &mem);
    OK(kvi_wire_begin(&b, &h));
    OK(kvi_buf_append(&b, head, sizeof head));
    for (size_t i = 0; i < len; i++)
        OK(kvi_buf_append(&b, "a", 1));
    OK(kvi_buf_append(&b, rest, sizeof rest));
    kvi_put_u32(b.data + KVI_WIRE_AT_COUNT, 1);
    kvi_wire_finish(&b);
    OK(kvi_wire_open(kvi_buf_slice(&b), &h, &r));
    err = kvi_wire_next(&r, &m);
    kvi_buf_deinit(&b);
    return err;
}

Test(wire_session, addresses_are_no_longer_than_nodes_keep)
{
    OK(read_session(KVI_WIRE_CONTACT_MAX));
    cr_assert_eq(read_session(KVI_WIRE_CONTACT_MAX + 1), KV_ECORRUPT);
}
