/*
 * The status of this node; see the header for the contract.
 */
#include "cluster/remote/status.h"

#include "cluster/peers/features.h"
#include "cluster/replica/answers/behind.h"
#include "engine/lsm/disk_space.h"
#include "engine/lsm/engine.h"
#include "system/base/bytes.h"

static bool disk_hangs(const kvi_storage *storage, const kvi_disk_probe *p, uint64_t now_ns)
{
    return kvi_storage_wait_ns(storage, now_ns) >= KVI_DISK_HANGS_NS ||
           (p->running && now_ns - p->began_ns >= KVI_DISK_HANGS_NS);
}

/* Syncs the directory if that is due, and measures the free space. The sync serves only to detect a
 * hanging disk, so its result is ignored; the engine itself handles a failure. */
static void probe_disk(kvi_storage_job *job)
{
    kvi_disk_probe *p = KVI_CONTAINER_OF(job, kvi_disk_probe, job);
    int ignored = p->syncs ? kvi_lsm_dir_sync(job->storage->lsm, UINT64_MAX) : KV_OK;

    (void)ignored;
    p->is_full = kvi_lsm_disk_space_is_low_now(job->storage->lsm, &p->disk_left);
}

static void probe_back(kvi_storage_job *job)
{
    kvi_disk_probe *p = KVI_CONTAINER_OF(job, kvi_disk_probe, job);

    p->running = false;
    p->ended(p);
}

bool kvi_disk_probe_run(kvi_disk_probe *p, const kvi_local *local, kvi_storage *storage,
                        void (*ended)(kvi_disk_probe *probe))
{
    uint64_t now_ns = local->cluster->now_ns;

    if (local->ephemeral) {
        p->is_full = kvi_lsm_disk_space_is_low_now(storage->lsm, &p->disk_left);
    } else if (!p->running && !local->closing) {
        p->syncs =
            now_ns >= kvi_max_u64(p->sync_began_ns, storage->sync_began_at) + KVI_STATUS_PROBE_NS;
        if (p->syncs)
            p->sync_began_ns = now_ns;
        p->running = true;
        p->began_ns = now_ns;
        p->ended = ended;
        kvi_storage_job_begin(storage, &p->job, probe_disk, probe_back);
    }
    return p->running && !disk_hangs(storage, p, now_ns);
}

static bool has_stuck_hints(const kvi_hints *hints, const kvi_gossip_member *m)
{
    const kvi_hint_owner *o = kvi_hints_owner(hints, m->node);

    return o && o->count > 0 && m->state == KVI_GOSSIP_ALIVE &&
           hints->cluster->now_ns >= kvi_max_u64(o->moved_ns, m->since_ns) + KVI_STATUS_STUCK_NS;
}

static void fill_members(const kvi_gossip *gossip, const kvi_hints *hints, uint64_t *numbers)
{
    unsigned unreached = 0;

    for (uint32_t i = 0; i < kvi_gossip_count(gossip); i++) {
        kvi_gossip_member m;

        kvi_gossip_at(gossip, i, &m);
        if (!m.in_ring)
            continue;
        if ((m.state >= KVI_GOSSIP_SUSPECT || m.unlinked) && unreached < KVI_WIRE_UNREACHED_MAX)
            numbers[KVI_WIRE_STATUS_UNREACHED + unreached++] = m.node;
        if (has_stuck_hints(hints, &m))
            numbers[KVI_WIRE_STATUS_STUCK_HINTS_FOR] = m.node;
    }
}

static_assert(KVI_RING_SPACES_MAX <= KVI_WIRE_LOSS_SPACES, "a status has bits for each keyspace");

static void fill_losses(const kvi_local *local, uint64_t *numbers)
{
    const kvi_ring *ring = local->cluster->ring;
    const kvi_buf *list = &local->loss_exceptions;

    memcpy(&numbers[KVI_WIRE_STATUS_LOSSES], local->losses, sizeof local->losses);
    for (size_t at = 0; ring && at < list->len; at += KVI_LOSS_EXCEPTION_LEN) {
        const kvi_ring_space *space = kvi_ring_space_of(ring, kvi_get_u32(list->data + at + 1));
        unsigned n = list->data[at];
        uint32_t count;
        size_t index;

        numbers[KVI_WIRE_STATUS_DROPPED] = (uint64_t)kvi_ring_dropped_count(ring) + 1;
        if (!space || n == 0 || n > KVI_RING_N_MAX)
            continue;
        index = (size_t)(space - kvi_ring_spaces(ring, &count));
        numbers[KVI_WIRE_STATUS_LOSS_EXCEPTIONS + index / 8] |= kvi_wire_exception_bit(index, n);
    }
}

void kvi_status_fill(const kvi_local *local, const kvi_storage *storage,
                     const kvi_disk_probe *probe, const kvi_hints *hints,
                     const kv_statistics *stats, uint64_t *numbers)
{
    const kvi_cluster *c = local->cluster;
    uint64_t ends = c->certificate_ends ? c->certificate_ends(c->user) : 0;
    bool probed = !probe->running && !local->closing;
    bool is_full = probed ? probe->is_full : kvi_lsm_disk_space_is_low(storage->lsm);
    bool hangs = disk_hangs(storage, probe, c->now_ns);

    numbers[KVI_WIRE_STATUS_DISK_LEFT] = probed ? probe->disk_left : stats->disk_left;
    numbers[KVI_WIRE_STATUS_REFUSES_WRITES] = is_full || hangs || kvi_lsm_is_broken(storage->lsm);
    numbers[KVI_WIRE_STATUS_DISK_HANGS] = hangs;
    numbers[KVI_WIRE_STATUS_DISK_BYTES] = stats->disk_bytes;
    numbers[KVI_WIRE_STATUS_DISK_RESERVE] = stats->disk_reserve;
    numbers[KVI_WIRE_STATUS_DAMAGED_PLACES] = stats->damaged_places;
    numbers[KVI_WIRE_STATUS_CLOCK_AHEAD_MS] = stats->clock_ahead_ms;
    numbers[KVI_WIRE_STATUS_CLOCK_BEHIND_MS] = stats->clock_behind_ms;
    numbers[KVI_WIRE_STATUS_MEMBERS_ALIVE] = stats->members_alive;
    numbers[KVI_WIRE_STATUS_HINTS] = stats->hints;
    numbers[KVI_WIRE_STATUS_CERTIFICATE_ENDS] = ends;
    numbers[KVI_WIRE_STATUS_CERTIFICATE_HAS_ENDED] =
        ends != 0 && c->wall_ms > 0 && (uint64_t)c->wall_ms / 1000 >= ends;
    numbers[KVI_WIRE_STATUS_EPOCH] = c->ring ? kvi_ring_epoch(c->ring) : 0;
    numbers[KVI_WIRE_STATUS_FORKED] = c->now_ns < local->forked_until_ns ? local->forked_node : 0;
    (void)kvi_features_list_too_old(local, &numbers[KVI_WIRE_STATUS_TOO_OLD], KVI_WIRE_TOO_OLD_MAX);
    numbers[KVI_WIRE_STATUS_BEHIND] = c->status == KVI_STATUS_BEHIND;
    numbers[KVI_WIRE_STATUS_WAS_AWAY] = kvi_replica_awaits_hints(c, c->now_ns);
    numbers[KVI_WIRE_STATUS_MEETS] = c->status == KVI_STATUS_MEETING;
    numbers[KVI_WIRE_STATUS_ENCRYPTED] = stats->encrypted;
    numbers[KVI_WIRE_STATUS_LAST_COMMIT] = stats->last_commit;
    numbers[KVI_WIRE_STATUS_COMMITS_BEHIND] = stats->commits_behind;
    numbers[KVI_WIRE_STATUS_AWAITS_COPY] = stats->waits_for == KV_WAITS_FOR_COPY;
    fill_members(local->gossip, hints, numbers);
    fill_losses(local, numbers);
}
