/*
 * Marks of reads; see the header for the contract.
 */
#include "engine/lsm/read/read_mark.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/range_read.h"

kvi_lsm_read_mark kvi_lsm_read_mark_now(kvi_lsm *l)
{
    kvi_epoch_section section = kvi_epoch_enter(l->epoch);
    kvi_lsm_read_mark mark; /* gcc 10 warns falsely of atomic_load() in an initializer */

    mark.edits = atomic_load(&l->view)->version->edits;
    mark.seq = atomic_load(&l->published); /* after the view, so no table has a later entry */
    kvi_epoch_leave(l->epoch, section);
    return mark;
}

/* Returns true if the memtables have a change of the key after seq, published or not. */
static bool has_newer(const kvi_lsm_view *v, kvi_slice key, uint64_t seq)
{
    uint64_t hash = kvi_memtable_hash(key), tag = 0;
    kvi_slice value;
    bool found = kvi_memtable_get(v->mem, key, hash, KVI_TAG_SEEK(KVI_SEQ_MAX), &tag, &value);

    for (uint32_t i = 0; !found && i < v->imm_count; i++)
        found = kvi_memtable_get(v->imm[i], key, hash, KVI_TAG_SEEK(KVI_SEQ_MAX), &tag, &value);
    if (found && kvi_tag_seq(tag) > seq)
        return true;
    return kvi_lsm_ranges_hide(v, key, seq, KVI_SEQ_MAX) > 0;
}

bool kvi_lsm_is_unchanged(kvi_lsm *l, kvi_slice key, kvi_lsm_read_mark since)
{
    kvi_epoch_section section = kvi_epoch_enter(l->epoch);
    const kvi_lsm_view *view = atomic_load(&l->view);
    bool unchanged = view->version->edits == since.edits && !has_newer(view, key, since.seq);

    kvi_epoch_leave(l->epoch, section);
    return unchanged;
}
