/* lib/cluster/wire/message.c: the rows of the table agree with the codecs that they name. */
#include "cluster/wire/message.h"

#include <criterion/criterion.h>

#include "unit/cluster/wire/messages_draw.h"

/* The retired numbers are listed again here, so that none leaves KVI_WIRE_RETIRED unnoticed. */
Test(wire_message, an_unknown_or_retired_kind_has_no_codec_no_id_and_no_sender)
{
    static const unsigned unknown[] = {0,  8, 9, 33, 34, 35, 36, 37, 38, 39, 40, KVI_WIRE_KINDS,
                                       255};

    for (size_t i = 0; i < sizeof unknown / sizeof *unknown; i++) {
        const kvi_wire_row *row = kvi_wire_row_of(unknown[i]);

        cr_assert_str_eq(row->name, "?");
        cr_assert(!row->measure && !row->encode && !row->decode);
        cr_assert_eq(row->id_use, KVI_WIRE_ID_NONE);
        cr_assert_eq(row->senders, 0);
    }
}

Test(wire_message, members_may_send_every_kind_and_strangers_none)
{
    for (size_t k = 0; k < KVT_KIND_COUNT; k++) {
        cr_assert(kvi_wire_may_send(KVT_KINDS[k], KVI_WIRE_FROM_MEMBER));
        cr_assert_not(kvi_wire_may_send(KVT_KINDS[k], KVI_WIRE_FROM_STRANGER));
    }
}

Test(wire_message, the_id_is_found_where_the_row_says)
{
    kvi_wire_message apply = {.kind = KVI_WIRE_APPLY, .u.apply.id = 7};
    kvi_wire_message get = {.kind = KVI_WIRE_PROXY_GET, .u.proxy_get = {.id = 8, .space = 9}};
    kvi_wire_message ask = {.kind = KVI_WIRE_RING_ASK, .u.ring_ask = {5}};

    cr_assert_eq(kvi_wire_id_of(&apply), 7);
    cr_assert_eq(kvi_wire_label_of(&apply).id, 7);
    cr_assert_eq(kvi_wire_id_of(&get), 8);
    cr_assert_eq(kvi_wire_label_of(&get).id, 0, "only kinds that may be long have labels");
    cr_assert_eq(kvi_wire_id_of(&ask), 0);
}

/* kvi_wire_peek() reads the id without the codec, so it must be the first field. */
Test(wire_message, a_long_answer_begins_with_its_id)
{
    kvt_messages draw;
    unsigned found = 0;
    kvi_mem mem;
    kvi_buf b;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&b, &mem);
    kvt_messages_init(&draw, &mem, 1);
    for (unsigned i = 0; i < 20 * KVI_WIRE_KINDS; i++) {
        enum kvi_wire_kind kind = (enum kvi_wire_kind)(i % KVI_WIRE_KINDS);
        kvi_wire_message m;

        if (kvi_wire_row_of(kind)->id_use != KVI_WIRE_ID_LONG_ANSWER)
            continue;
        m = kvt_message(&draw, kind);
        kvt_envelope_of(&b, &m);
        cr_assert_eq(kvi_wire_peek(kvi_buf_slice(&b)).id, kvi_wire_id_of(&m), "%s",
                     kvi_wire_kind_name(kind));
        found++;
    }
    cr_assert_gt(found, 0);
    kvt_messages_deinit(&draw);
    kvi_buf_deinit(&b);
}

/* The tests of envelopes draw and compare a new kind in this way. */
Test(wire_message, a_kind_can_be_drawn_through_its_codec)
{
    kvi_wire_message m = {.kind = KVI_WIRE_READ}, other;
    kvt_messages draw;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvt_messages_init(&draw, &mem, 1);
    kvt_draw_by_codec(&draw, &m);
    cr_assert_gt(m.u.read.key.len, 0);
    other = m;
    cr_assert(kvt_same_by_codec(&m, &other));
    other.u.read.token++;
    cr_assert_not(kvt_same_by_codec(&m, &other));
    kvt_messages_deinit(&draw);
}
