/* Draws and compares messages of any kind through its codec, for kinds that have no case of their
 * own; see messages_draw.h. */
#include "system/base/check.h"
#include "unit/cluster/wire/messages_draw.h"

void kvt_draw_by_codec(kvt_messages *d, kvi_wire_message *m)
{
    const kvi_wire_message empty = {.kind = m->kind};

    /* Decodes small random bytes until the codec accepts them. */
    for (unsigned attempt = 0;; attempt++) {
        kvi_field_reader r;

        KVI_ASSERT(attempt < 100000); /* the kind needs a case of its own */
        kvi_buf_clear(&d->items);
        for (unsigned i = 0; i < 128; i++) {
            uint8_t byte = (uint8_t)(below(d, 2) ? 0 : below(d, 4));

            KVI_ASSERT(kvi_buf_append(&d->items, &byte, 1) == KV_OK);
        }
        *m = empty;
        r = kvi_field_reader_of(kvi_buf_slice(&d->items));
        if (!kvi_wire_row_of(m->kind)->decode(&r, m) && !r.why)
            return;
    }
}

bool kvt_same_by_codec(const kvi_wire_message *a, const kvi_wire_message *b)
{
    kvi_buf of_a, of_b;
    kvi_mem mem;
    bool same;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&of_a, &mem);
    kvi_buf_init(&of_b, &mem);
    kvt_envelope_of(&of_a, a);
    kvt_envelope_of(&of_b, b);
    same = kvi_slice_eq(kvi_buf_slice(&of_a), kvi_buf_slice(&of_b));
    kvi_buf_deinit(&of_a);
    kvi_buf_deinit(&of_b);
    return same;
}
