/*
 * See session_fault.h.
 */
#include "sim/engine/power/session_fault.h"

#include "sim/sim_disk.h"

#define EVICT_PPM 300000u

void kvt_mishap_draw(kvi_sim_fs *disk, kvt_rng *rng, bool may_fill)
{
    static const enum kvi_sim_fs_call calls[] = {
        KVI_SIM_CALL_SYNC,     KVI_SIM_CALL_SYNC,     KVI_SIM_CALL_SYNC,   KVI_SIM_CALL_SYNC_DIR,
        KVI_SIM_CALL_SYNC_DIR, KVI_SIM_CALL_SYNC_DIR, KVI_SIM_CALL_WRITE,  KVI_SIM_CALL_WRITE,
        KVI_SIM_CALL_RENAME,   KVI_SIM_CALL_UNLINK,   KVI_SIM_CALL_CREATE,
    };
    kvi_sim_fs_faults f = {.uncertain = true};
    uint64_t kind = kvt_rng_below(rng, 6);

    f.fail_call = calls[kvt_rng_below(rng, sizeof calls / sizeof calls[0])];
    /* Early calls are chosen more often: they are those of the recovery. */
    f.fail_at = kvt_rng_below(rng, UINT64_C(2) << kvt_rng_below(rng, 4));
    f.fail_with = kind == 0 ? KV_OK : KV_EIO;
    f.stops = kind == 1 || kind == 2;
    if (kind >= 4 && may_fill && f.fail_call == KVI_SIM_CALL_WRITE)
        f.fail_with = KV_ENOSPC;
    f.evict = kvt_rng_below(rng, 4) == 0;
    f.evict_ppm = kvt_rng_below(rng, 2) == 0 ? EVICT_PPM : 0;
    kvi_sim_fs_reset_counts(disk);
    kvi_sim_fs_set_faults(disk, &f);
}

bool kvt_mishap_has_happened(const kvi_sim_fs *disk)
{
    return disk->counts.failed > 0;
}

bool kvt_mishap_has_hit_names(const kvi_sim_fs *disk)
{
    return kvt_mishap_has_happened(disk) && !disk->faults.stops &&
           disk->faults.fail_call == KVI_SIM_CALL_SYNC_DIR;
}

bool kvt_mishap_has_stopped(const kvi_sim_fs *disk)
{
    return disk->off;
}

bool kvt_mishap_explains(const kvi_sim_fs *disk, int err)
{
    if (err == KV_EIO && disk->counts.evicted > 0) /* the late effect of an earlier failed sync */
        return true;
    return kvt_mishap_has_happened(disk) && (err == KV_EIO || err == disk->faults.fail_with);
}
