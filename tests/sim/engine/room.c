/*
 * See room.h.
 */
#include "sim/engine/room.h"

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/sim_disk.h"

#define FIXED_BYTES   (UINT64_C(192) << 10)
#define SHARE_PERCENT 60u

uint64_t kvt_room_share(uint64_t room)
{
    return (room - FIXED_BYTES) * SHARE_PERCENT / 100;
}

uint64_t kvt_room_for(uint64_t live)
{
    return kvi_max_u64(live * 100 / SHARE_PERCENT + 1 + FIXED_BYTES, KVT_ROOM_LEAST);
}

uint64_t kvt_room_draw(kvt_rng *rng, uint64_t least, uint64_t most)
{
    unsigned doublings = 0;
    uint64_t from;

    while (least << (doublings + 1) <= most)
        doublings++;
    from = least << kvt_rng_below(rng, doublings + 1);
    return kvi_min_u64(from + kvt_rng_below(rng, from), most);
}

void kvt_room_set(kvi_sim_fs *disk, uint64_t bytes)
{
    disk->faults.capacity = bytes;
    disk->faults.whole_pages = true;
}

uint64_t kvt_room_set_after_crash(kvi_sim_fs *disk, uint64_t bytes, uint64_t most)
{
    kvt_room_set(disk, bytes); /* so that the usage below counts whole pages */
    kvt_room_set(disk,
                 kvi_min_u64(kvi_max_u64(bytes, kvi_sim_fs_used(disk) + KVT_ROOM_LEAST), most));
    return disk->faults.capacity;
}

uint64_t kvt_room_needed(const kvt_machine *m)
{
    const kvi_lsm *l = m->db->store->lsm;
    /* The reserve does not cover a compaction or memtables that began after the last measurement.
     * Their tables take space, and so do the rewrites of these tables. */
    uint64_t memtables = (KVI_LSM_IMM_MAX + 1) * kvi_min_u64(l->shape.memtable_bytes, l->room.unit);
    uint64_t bytes = kvi_sim_fs_used(m->env.fs) + atomic_load(&l->disk_space.reserve) +
                     atomic_load(&l->disk_space.compacting) + 2 * memtables;

    return kvi_min_u64(bytes, m->env.fs->faults.capacity);
}
