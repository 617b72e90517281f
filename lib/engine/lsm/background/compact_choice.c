/*
 * Chooses the next compaction among the kinds that are due, by the state of the engine: disk space,
 * file descriptors, waiting writers and requests. pick.h finds the tables of each kind. Runs in the
 * compaction task.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/expiry.h"
#include "engine/lsm/late_compaction.h"
#include "engine/lsm/pick.h"
#include "engine/lsm/requested.h"
#include "engine/lsm/retention.h"
#include "engine/lsm/table_size.h"
#include "engine/lsm/write/admission.h"

/** Returns the space left beyond the reserve, for compactions that are larger than necessary. */
static uint64_t spare_disk_space(kvi_lsm *l)
{
    uint64_t left = atomic_load(&l->disk_space.left), reserve = atomic_load(&l->disk_space.reserve);

    return left > reserve ? left - reserve : 0;
}

/** In memory, the input and the output of a compaction share the budget, so tables stay small. */
static uint64_t room_for_tables(kvi_lsm *l)
{
    bool small = l->ephemeral || atomic_load(&l->disk_space.low);

    return small ? 0 : spare_disk_space(l);
}

/** Returns whether hardly anything was written since the last memtable became full or was
 *  flushed. */
static bool is_quiet(kvi_lsm *l)
{
    size_t claimed;

    kvi_os_mutex_lock(&l->write_lock);
    claimed = kvi_memtable_claimed(l->active);
    kvi_os_mutex_unlock(&l->write_lock);
    return claimed < l->shape.memtable_bytes / 8;
}

/** Picks the fullest level. With long keys, level 0 is full with fewer tables. */
static void pick_by_size(const kvi_lsm *l, const kvi_version *v, uint64_t spare, kvi_lsm_pick *out)
{
    kvi_lsm_sizes shape = l->shape;

    if (kvi_lsm_compacts_late(l)) {
        shape.level0_compact *= KVI_LSM_LATE_FACTOR;
        shape.level1_bytes *= KVI_LSM_LATE_FACTOR;
        if (v->level[1].bytes < shape.level1_bytes / 2)
            spare = 0; /* level 0 goes down only one level */
    }
    if (v->level[0].count < shape.level0_compact && kvi_lsm_descriptions_fill_level0(v, &shape))
        shape.level0_compact = v->level[0].count;
    kvi_lsm_pick_compaction(v, &shape, l->compression != KV_COMPRESS_NONE, spare, out);
}

/** Picks the next compaction. While disk space is low, work that frees some comes first. Picks
 *  nothing that does not find enough space. */
static void pick(kvi_lsm *l, const kvi_version *v, const kvi_lsm_retention *retention,
                 uint64_t left, kvi_lsm_pick *out)
{
    bool low_space = atomic_load(&l->disk_space.low);
    bool hidden = l->ephemeral || l->store.layout == KV_PLACED;

    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    if (low_space)
        kvi_lsm_expiry_pick(v, &l->shape, retention->now_ms, true, left, out);
    if (low_space && out->level == KVI_LSM_PICK_NONE)
        kvi_lsm_pick_reclaim(v, &l->shape, hidden ? NULL : retention, left,
                             kvi_lsm_disk_space_available(l), out);
    if (out->level == KVI_LSM_PICK_NONE)
        pick_by_size(l, v, low_space ? 0 : spare_disk_space(l), out);
    if (out->level != KVI_LSM_PICK_NONE && out->level > 0 && out->to > out->level)
        kvi_lsm_pick_limit(v, &l->shape, left, out);
    if (!low_space && atomic_load(&l->request_holds) > 0 && !atomic_load(&l->ranges_overdue))
        return;
    kvi_lsm_ranges_pick(l, v, retention, left, out);
    if (out->level == KVI_LSM_PICK_NONE && !low_space)
        kvi_lsm_pick_deleted(v, is_quiet(l), spare_disk_space(l),
                             kvi_lsm_retention_first_reader(retention, 0), out);
    if (out->level == KVI_LSM_PICK_NONE && !low_space)
        kvi_lsm_expiry_pick(v, &l->shape, retention->now_ms, is_quiet(l), spare_disk_space(l), out);
    if (out->level == KVI_LSM_PICK_NONE && !low_space)
        kvi_lsm_read_compaction_pick(l, v, out);
    if (out->level == KVI_LSM_PICK_NONE && !low_space && l->store.layout == KV_PLACED)
        kvi_lsm_replaced_pick(l, v, left, out);
    if (out->level == KVI_LSM_PICK_NONE)
        kvi_lsm_garbage_pick(l, v, retention, left, out);
    /* A requested compaction splits tables, and a join would undo that. */
    if (out->level == KVI_LSM_PICK_NONE && !l->last_requested)
        kvi_lsm_pick_join(v, &l->shape, room_for_tables(l), l->join_after, out);
    if ((out->level == KVI_LSM_PICK_NONE || out->level == 0) && !l->last_requested)
        kvi_lsm_pick_join_for_memory(v, &l->shape, room_for_tables(l), l->join_after, out);
}

/** Lets requested compactions and the others take turns. */
static kvi_lsm_request *pick_in_turn(kvi_lsm *l, const kvi_version *v,
                                     const kvi_lsm_retention *retention, kvi_lsm_pick *out)
{
    kvi_lsm_request *request = NULL;
    uint64_t left = kvi_lsm_disk_space_for_compaction(l, v);

    if (!l->last_requested)
        request = kvi_lsm_requested_pick(l, v, left, out);
    if (!request)
        pick(l, v, retention, left, out);
    if (l->last_requested && out->level == KVI_LSM_PICK_NONE)
        request = kvi_lsm_requested_pick(l, v, left, out);
    l->last_requested = request != NULL;
    return request;
}

/** Picks level 0 if it stalls writers and nothing else fits (compact.c, 5). KV_ENOSPC: a table with
 *  missing ranges blocks it, and there is no space to move that table away. */
static int pick_for_writers(const kvi_lsm *l, const kvi_version *v, kvi_lsm_pick *p)
{
    bool low = atomic_load(&l->disk_space.low);

    if (p->level != KVI_LSM_PICK_NONE ||
        v->level[0].count < kvi_lsm_level0_stall(v, &l->shape, low))
        return KV_OK;
    kvi_lsm_pick_rewrite(v, 0, 0, p);
    if (p->level != KVI_LSM_PICK_NONE || !low)
        return KV_OK;
    return kvi_error_set(KV_ENOSPC, "cannot move a damaged table out of the way of compactions: "
                                    "the disk is full; free disk space");
}

/** If the compaction of level 0 does not fit into the free space, picks a table of level 1 to go
 *  down first (disk_space.h, 7). While space is low, kvi_lsm_pick_reclaim() has decided that. */
static void pick_under_level0(kvi_lsm *l, const kvi_version *v, kvi_lsm_pick *p)
{
    kvi_lsm_pick first = {.level = KVI_LSM_PICK_NONE};
    uint64_t left;

    if (p->level != 0 || atomic_load(&l->disk_space.low))
        return;
    left = kvi_lsm_disk_space_for_compaction(l, v);
    if (kvi_lsm_pick_bytes(p) > left)
        kvi_lsm_pick_way_clear(v, &l->shape, left, p, &first);
    if (first.level != KVI_LSM_PICK_NONE)
        *p = first;
}

/** Leaves only the oldest tables of level 0 in the pick, if larger compactions lacked file
 *  descriptors, or if the output may not fit into the free space: level 0 may have grown since the
 *  reserve was measured. If not even the oldest table fits, only deletes in newer tables can make
 *  the output small enough, so these stay in the pick. */
static void pick_oldest(kvi_lsm *l, const kvi_version *v, kvi_lsm_pick *p)
{
    uint32_t count = v->level[0].count, most = count;
    kvi_lsm_pick full;
    uint64_t left;

    if (p->level != 0 || p->run[0].count != count)
        return;
    if (l->level0_max_inputs > 0 && l->level0_max_inputs < count) {
        most = l->level0_max_inputs;
        kvi_lsm_pick_down(v, 0, v->level[0].files + (count - most), most, p);
    }
    full = *p;
    left = kvi_lsm_disk_space_for_compaction(l, v);
    while (most > 1 && kvi_lsm_pick_bytes(p) > left) {
        most--;
        kvi_lsm_pick_down(v, 0, v->level[0].files + (count - most), most, p);
    }
    if (kvi_lsm_pick_bytes(p) > kvi_lsm_disk_space_available(l))
        *p = full;
}

int kvi_lsm_compact_choose(kvi_lsm *l, const kvi_version *v, const kvi_lsm_retention *retention,
                           kvi_lsm_pick *out, kvi_lsm_request **request)
{
    int r;

    *request = pick_in_turn(l, v, retention, out);
    r = pick_for_writers(l, v, out);
    if (!*request)
        pick_under_level0(l, v, out);
    pick_oldest(l, v, out);
    if (out->level != KVI_LSM_PICK_NONE)
        out->size = kvi_lsm_table_size_of(v, &l->shape, room_for_tables(l), out->to);
    return r;
}
