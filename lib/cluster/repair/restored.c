/*
 * Compares the data of a node that continues from a backup; see the header for the contract.
 */
#include "cluster/repair/restored.h"

int kvi_restored_open(kvi_restored *r, kvi_local *local, kvi_exchanges *exchange,
                      kvi_donor_floors *floors, kvi_lsm *lsm)
{
    kvi_buf bytes;
    int err;

    r->local = local;
    r->cluster = local->cluster;
    r->exchange = exchange;
    r->floors = floors;
    kvi_buf_init(&bytes, r->local->mem);
    err = kvi_record_read(lsm, KVI_RECORD_RESTORED, &bytes);
    kvi_buf_deinit(&bytes);
    r->cluster->restored = err == KV_OK;
    if (!r->cluster->logged)
        r->due_ns = r->cluster->now_ns + KVI_RESTORED_UNLOGGED_NS;
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static void retry(kvi_restored *r)
{
    r->busy = false;
    r->due_ns = r->cluster->now_ns + KVI_RESTORED_RETRY_NS;
}

static void forgotten(kvi_store_write *w)
{
    kvi_restored *r = KVI_CONTAINER_OF(w, kvi_restored, write);

    retry(r);
    r->cluster->restored = w->err != KV_OK;
}

/* Deletes the record that marks this node as restored. If a crash undoes that, the next session
 * compares the data again. */
static void forget(kvi_restored *r)
{
    kvi_record_put_twice(r->puts, KVI_RECORD_RESTORED, kvi_slice_of(NULL, 0), r->key, r->copy_key);
    r->write = (kvi_store_write){.puts = r->puts, .count = 2, .needed = true, .done = forgotten};
    r->local->effects->ops->write(r->local->effects, &r->write);
}

static bool awaits_floors(const kvi_restored *r)
{
    uint64_t silent;

    return kvi_donor_floors_are_awaited(r->floors, &silent);
}

static void compared(kvi_repair *repair)
{
    kvi_restored *r = KVI_CONTAINER_OF(repair, kvi_restored, repair);

    if (repair->err || r->local->closing || awaits_floors(r)) {
        retry(r);
        return;
    }
    kvi_local_log(r->local, KV_LOG_INFO, "backup-compared",
                  kvi_log_number("nodes", repair->nodes_done),
                  kvi_log_number("different", r->different + repair->counts.different));
    forget(r);
}

/* Called at the end of the repair that copies Paxos registers from the other replicas. Copying only
 * saves Paxos rounds in the comparison that follows, so copying is repeated only if it timed out
 * while making progress. */
static void copied(kvi_repair *repair)
{
    kvi_restored *r = KVI_CONTAINER_OF(repair, kvi_restored, repair);

    r->exchange->replica->restoring = false;
    r->has_copied = r->cluster->now_ns < repair->deadline_ns ||
                    r->exchange->replica->stats.registers_copied == r->copies;
    r->different += repair->counts.received;
    r->busy = false;
}

/* Returns true if no other node can have a newer version of a register. */
static bool is_alone(const kvi_ring *ring)
{
    uint32_t count;

    (void)kvi_ring_members(ring, &count);
    return count == 1 || !kvi_ring_has_strong(ring);
}

/* Returns true if a member may have a newer ring document, with strong keyspaces that were created
 * after the backup. This restored node has forgotten its Paxos votes in those keyspaces, too. */
static bool may_lack_keyspaces(const kvi_restored *r)
{
    const kvi_map *peers = &r->local->peers->map;

    for (uint32_t i = 0; r->local->has_network && i < peers->count; i++) {
        const kvi_peer *peer = kvi_map_at(peers, i)->value;

        if (peer->member && !peer->distant &&
            (peer->epoch == 0 || peer->epoch > kvi_ring_epoch(r->cluster->ring)))
            return true;
    }
    return false;
}

static uint64_t due_ns(const void *module)
{
    const kvi_restored *r = module;

    if (r->busy || r->local->closing || !r->cluster->restored || !r->cluster->ring ||
        (!r->local->has_network && !is_alone(r->cluster->ring)))
        return UINT64_MAX;
    return r->tried || !is_alone(r->cluster->ring) ? r->due_ns : 0;
}

static void tick(void *module)
{
    kvi_restored *r = module;

    if (!kvi_status_allows(r->cluster->status, KVI_STARTS_REQUESTS) ||
        (is_alone(r->cluster->ring) && may_lack_keyspaces(r))) {
        r->tried = true;
        r->due_ns = kvi_max_u64(r->due_ns, r->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS);
        return;
    }
    if (!is_alone(r->cluster->ring))
        kvi_donor_floors_start(r->floors);
    if (r->has_copied && !is_alone(r->cluster->ring) && awaits_floors(r)) {
        r->due_ns = r->cluster->now_ns + KVI_DONOR_FLOORS_PAUSE_NS;
        return;
    }
    r->busy = r->tried = true;
    r->repair = (kvi_repair){.timeout_ns = KVI_RESTORED_TIMEOUT_NS,
                             .copies = !r->has_copied,
                             .done = r->has_copied ? compared : copied};
    r->has_copied = false;
    r->copies = r->exchange->replica->stats.registers_copied;
    if (is_alone(r->cluster->ring))
        forget(r);
    else if (kvi_repair_begin(r->exchange, &r->repair))
        retry(r);
    else
        r->exchange->replica->restoring = r->repair.copies;
}

const kvi_timer kvi_restored_timer = {.due_ns = due_ns, .run = tick};
