/*
 * Closes a store on a full disk: gives the ballast (ballast.h) the space of all files that the next
 * session does not need; see disk_space.h.
 */
#include "engine/lsm/disk_space.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/space/ballast.h"

/** Deletes the files that would not outlast the close, so that the ballast can take their space. */
static void delete_leftovers(kvi_lsm *l)
{
    kvi_lsm_compact_abandon(l);
    kvi_lsm_flush_abandon(l);
    kvi_lsm_clean(l);
    kvi_lsm_segment_spare_ready(l);
    (void)kvi_lsm_segments_trim(l, 0);
}

void kvi_lsm_disk_space_keep_ballast(kvi_lsm *l)
{
    bool low = kvi_lsm_disk_space_is_low(l);

    if (!low && !atomic_load(&l->room.tight))
        return;
    delete_leftovers(l);
    if (low)
        kvi_lsm_disk_space_renew_ballast(l);
    else
        kvi_lsm_ballast_rest(l);
}
