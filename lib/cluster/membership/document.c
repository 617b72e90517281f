/*
 * The ring document on the disk of this node. A member keeps it in one record, a client in another
 * (identity/record.h). adopt.c decides which documents are written, and what happens after the
 * write.
 */
#include "cluster/membership/impl.h"

int kvi_document_read(kvi_membership *m, kvi_lsm *lsm, char letter, kvi_ring **out)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, m->mem);
    err = kvi_record_read(lsm, letter, &bytes);
    if (!err)
        err = kvi_ring_decode(m->mem, kvi_buf_slice(&bytes), out);
    kvi_buf_deinit(&bytes);
    return err;
}

bool kvi_document_write(kvi_membership *m, kvi_ring *ring)
{
    if (m->local->next)
        return false;
    kvi_buf_clear(&m->ring_write.bytes);
    if (kvi_ring_encode(ring, &m->ring_write.bytes) || kvi_history_prepare(m, ring))
        return false;
    m->ring_write.second = kvi_buf_slice(&m->history.next);
    m->ring_write.second_letter = KVI_RECORD_TRAIL;
    m->local->next = ring;
    kvi_watermarks_save_inherited(m->decisions->watermarks, ring);
    kvi_record_begin(m->identity,
                     kvi_ring_member_of(ring, m->cluster->self) ? KVI_RECORD_RING
                                                                : KVI_RECORD_CLIENT,
                     &m->ring_write);
    return true;
}
