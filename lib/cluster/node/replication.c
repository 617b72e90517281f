/*
 * Creates and connects the modules of replication; see the header for the contract.
 */
#include "cluster/node/replication.h"

#include "cluster/replica/placement.h"
#include "system/base/error.h"

static void set_hints(kvi_replication *r, const kvi_replication_config *config)
{
    kvi_hints *h = &r->replica.hints;

    h->count_max = config->hints_count_max ? config->hints_count_max : KVI_HINTS_COUNT_MAX;
    h->bytes_max = config->hints_bytes_max ? config->hints_bytes_max : KVI_HINTS_BYTES_MAX;
    h->age_max_ms = config->hints_age_max_ms ? config->hints_age_max_ms : KVI_HINTS_AGE_MAX_MS;
    h->handoff = &r->handoff;
    h->on_counted = kvi_handoff_tick;
}

static void add_timers(kvi_replication *r)
{
    kvi_timers *t = &r->timers;

    kvi_timers_init(t, r->replica.cluster);
    kvi_timers_add(t, &kvi_hints_timer, &r->replica);
    kvi_timers_add(t, &kvi_handoff_timer, &r->handoff);
    kvi_timers_add(t, &kvi_hint_poll_timer, &r->hint_poll);
    kvi_timers_add(t, &kvi_trees_timer, &r->trees);
    kvi_timers_add(t, &kvi_orphans_timer, &r->orphans);
    kvi_timers_add(t, &kvi_purge_timer, &r->purge);
    kvi_timers_add(t, &kvi_incoming_timer, &r->incoming);
    kvi_timers_add(t, &kvi_exchanges_timer, &r->exchange);
    kvi_timers_add(t, &kvi_donor_floors_timer, &r->donor_floors);
    kvi_timers_add(t, &kvi_donor_floors_timer, &r->restored_floors);
    kvi_timers_add(t, &kvi_handover_timer, &r->gc.handover);
    kvi_timers_add(t, &kvi_reports_timer, &r->gc.reports);
    kvi_timers_add(t, &kvi_gc_timer, &r->gc);
    kvi_timers_add(t, &kvi_streams_timer, &r->replica.streams);
}

int kvi_replication_new(const kvi_replication_config *config, kvi_replication **out)
{
    kvi_replication *r = kvi_mem_zalloc(config->mem, 1, sizeof *r);
    kvi_updates *updates;
    int err;

    if (!r)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a node's replica");
    err = kvi_replica_init(&r->replica, config->mem, config->effects, config->cluster);
    if (err) {
        kvi_mem_free(config->mem, r);
        return err;
    }
    r->replica.memory = config->budget;
    r->replica.budget = config->budget ? config->budget->limit : 0;
    if (config->budget)
        r->replica.streams.pool.limit = config->budget->limit / KVI_STREAMS_BUDGET_DIVISOR;
    set_hints(r, config);
    updates = r->replica.updates;
    kvi_trees_init(&r->trees, config->mem, config->effects, config->cluster, config->budget);
    kvi_exchanges_init(&r->exchange, &r->replica, &r->trees, config->sync_period_ns,
                       config->budget);
    config->cluster->transfer.rate = config->transfer_rate;
    kvi_gc_init(&r->gc, &r->replica, !config->collects);
    r->gc.garbage.index = kvi_trees_transient_index(&r->trees);
    kvi_handoff_init(&r->handoff, &r->replica);
    kvi_hint_poll_init(&r->hint_poll, &r->replica);
    kvi_relay_init(&r->relay, &r->replica, &r->exchange);
    kvi_incoming_init(&r->incoming, &r->replica, &r->exchange, &r->relay);
    kvi_donor_floors_init(&r->donor_floors, &r->replica, false);
    kvi_donor_floors_init(&r->restored_floors, &r->replica, true);
    kvi_orphans_init(&r->orphans, &r->replica, &r->exchange);
    kvi_purge_init(&r->purge, &r->replica);
    if (config->sync_period_ns == UINT64_MAX)
        kvi_trees_stop(&r->trees);
    r->trees.locked = &updates->holders;
    r->trees.intake = &r->replica.intake;
    kvi_updates_listen(updates, kvi_orphans_updated, &r->orphans);
    kvi_updates_listen(updates, kvi_trees_updated, &r->trees);
    kvi_updates_listen(updates, kvi_purge_updated, &r->purge);
    if (config->collects)
        kvi_updates_listen(updates, kvi_gc_scan_updated, &r->gc.garbage);
    add_timers(r);
    kvi_hints_count(&r->replica.hints);
    *out = r;
    return KV_OK;
}

void kvi_replication_free(kvi_replication *r)
{
    const kvi_mem *mem;

    if (!r)
        return;
    mem = r->replica.mem;
    kvi_gc_deinit(&r->gc);
    kvi_exchanges_deinit(&r->exchange);
    kvi_incoming_deinit(&r->incoming);
    kvi_relay_deinit(&r->relay);
    kvi_donor_floors_deinit(&r->donor_floors);
    kvi_donor_floors_deinit(&r->restored_floors);
    kvi_orphans_deinit(&r->orphans);
    kvi_purge_deinit(&r->purge);
    kvi_trees_deinit(&r->trees);
    kvi_hint_poll_deinit(&r->hint_poll);
    kvi_handoff_deinit(&r->handoff);
    kvi_replica_deinit(&r->replica);
    kvi_mem_free(mem, r);
}

void kvi_replication_tick(kvi_replication *r)
{
    if (!r->replica.closing)
        (void)kvi_timers_run(&r->timers);
}

uint64_t kvi_replication_deadline(const kvi_replication *r)
{
    return r->replica.closing ? UINT64_MAX : kvi_timers_due(&r->timers);
}

void kvi_replication_rebalance_progress(const kvi_replication *r, kvi_rebalance_progress *out)
{
    const kvi_ring *ring = r->replica.cluster->ring;
    uint64_t silent;

    kvi_incoming_progress(&r->incoming, out);
    /* A cluster that does not serve yet has no data to move, even during a ring change. Such a
     * change goes through stages only so that voters can leave. */
    if (ring && kvi_ring_stage(ring) == KVI_RING_FORMING) {
        out->complete = true;
        return;
    }
    if (out->complete && kvi_donor_floors_are_awaited(&r->donor_floors, &silent)) {
        out->complete = false;
        out->err = silent ? KV_EUNAVAILABLE : KV_OK;
        out->unreached = silent;
    }
    out->complete = out->complete && kvi_orphans_all_sent(&r->orphans) &&
                    !kvi_placement_awaits_handover(r->replica.updates);
}

void kvi_replication_cancel(kvi_replication *r)
{
    r->replica.closing = true;
    kvi_repair_cancel(&r->exchange);
    kvi_intake_push(&r->replica.intake); /* stores buffered incoming objects without delay */
}
