/*
 * The parts of replication, and which of them handles a message; see the header for the contract.
 */
#include "replication/replication.h"

#include "base/check.h"
#include "base/error.h"
#include "replica/placement.h"
#include "replica/vote.h"
#include "replication/impl.h"

static void add_timers(kvi_replication *r);

static void set_hints(kvi_replication *r, const kvi_replication_config *config)
{
    kvi_hints *h = &r->replica.hints;

    h->count_max = config->hints_count_max ? config->hints_count_max : KVI_HINTS_COUNT_MAX;
    h->bytes_max = config->hints_bytes_max ? config->hints_bytes_max : KVI_HINTS_BYTES_MAX;
    h->age_max_ms = config->hints_age_max_ms ? config->hints_age_max_ms : KVI_HINTS_AGE_MAX_MS;
    h->handoff = &r->handoff;
    h->on_counted = kvi_handoff_tick;
}

static bool is_empty(kvi_gc_scan *g, uint32_t space, uint64_t first, uint64_t last)
{
    const kvi_replication *r = KVI_CONTAINER_OF(g, kvi_replication, collect.garbage);

    return kvi_trees_is_empty(&r->trees, space, first, last);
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
    set_hints(r, config);
    updates = r->replica.updates;
    kvi_trees_init(&r->trees, config->mem, config->effects, config->cluster, config->budget);
    kvi_exchange_init(&r->sync, &r->replica, &r->trees, config->sync_period_ns);
    kvi_gc_init(&r->collect, &r->replica, !config->collects);
    r->collect.garbage.is_empty = is_empty;
    kvi_handoff_init(&r->handoff, &r->replica);
    kvi_relay_init(&r->relay, &r->replica, &r->sync);
    kvi_incoming_init(&r->moves, &r->replica, &r->sync, &r->relay);
    kvi_orphans_init(&r->orphans, &r->replica, &r->sync);
    kvi_purge_init(&r->purge, &r->replica);
    if (config->sync_period_ns == UINT64_MAX)
        kvi_trees_stop(&r->trees);
    r->trees.locked = &updates->holders;
    kvi_updates_listen(updates, kvi_orphans_updated, &r->orphans);
    kvi_updates_listen(updates, kvi_trees_updated, &r->trees);
    kvi_updates_listen(updates, kvi_purge_updated, &r->purge);
    if (config->collects)
        kvi_updates_listen(updates, kvi_gc_scan_updated, &r->collect.garbage);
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
    kvi_gc_deinit(&r->collect);
    kvi_exchange_deinit(&r->sync);
    kvi_relay_deinit(&r->relay);
    kvi_orphans_deinit(&r->orphans);
    kvi_purge_deinit(&r->purge);
    kvi_trees_deinit(&r->trees);
    kvi_handoff_deinit(&r->handoff);
    kvi_replica_deinit(&r->replica);
    kvi_mem_free(mem, r);
}

kvi_updates *kvi_replication_updates(kvi_replication *r)
{
    return r->replica.updates;
}

/* --- messages --------------------------------------------------------------------------------- */

enum kvi_wire_verdict kvi_replication_claim(kvi_replication *r, const kvi_wire_claim *claim)
{
    return kvi_offer_claim(&r->replica, claim);
}

void kvi_replication_set_proposer(kvi_replication *r, const kvi_replica_proposer *proposer)
{
    r->replica.proposer = *proposer;
}

int kvi_replication_refresh(kvi_replication *r, kvi_refresh *refresh)
{
    return r->replica.proposer.refresh(r->replica.proposer.user, refresh);
}

int kvi_replication_vote(kvi_replication *r, const kvi_wire_register *m, bool regains)
{
    return kvi_vote_request(&r->replica, m, regains);
}

bool kvi_replication_taken(kvi_replication *r, const kvi_wire_write_id *write, kvi_dot *dot,
                           kvi_slice *context)
{
    return kvi_witness_taken(&r->replica.witness, write, dot, context);
}

int kvi_replication_hold(kvi_replication *r, uint64_t token, kvi_gc_hold *held)
{
    return kvi_gc_hold_begin(&r->collect, token, held);
}

void kvi_replication_release(kvi_replication *r, kvi_gc_hold *held)
{
    kvi_gc_hold_end(&r->collect, held);
}

/* --- time ------------------------------------------------------------------------------------- */

void kvi_replication_recount(kvi_replication *r)
{
    r->recount = true;
}

/* An update in progress may have counted some of its hints already. */
static bool may_recount(const kvi_replication *r)
{
    return r->recount && r->replica.hints.counted && r->replica.updates->in_flight == 0;
}

static uint64_t count_due_ns(const void *module)
{
    const kvi_replication *r = module;

    if (r->recount) /* the end of any update may allow it */
        kvi_timers_invalidate(r->replica.cluster);
    return may_recount(r) ? 0 : r->replica.hints.retry_ns;
}

static void count_hints(void *module)
{
    kvi_replication *r = module;

    if (may_recount(r))
        r->recount = r->replica.hints.counted = false;
    kvi_hints_count(&r->replica.hints);
}

static void add_timers(kvi_replication *r)
{
    static const kvi_timer COUNT_HINTS = {.due_ns = count_due_ns, .run = count_hints};
    kvi_timers *t = &r->timers;

    kvi_timers_init(t, r->replica.cluster);
    kvi_timers_add(t, &COUNT_HINTS, r);
    kvi_timers_add(t, &kvi_handoff_timer, &r->handoff);
    kvi_timers_add(t, &kvi_trees_timer, &r->trees);
    kvi_timers_add(t, &kvi_orphans_timer, &r->orphans);
    kvi_timers_add(t, &kvi_purge_timer, &r->purge);
    kvi_timers_add(t, &kvi_exchange_timer, &r->sync);
    kvi_timers_add(t, &kvi_handover_timer, &r->collect.handover);
    kvi_timers_add(t, &kvi_reports_timer, &r->collect.reports);
    kvi_timers_add(t, &kvi_gc_timer, &r->collect);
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

/* --- partitions that move, repairs ------------------------------------------------------------ */

void kvi_replication_start_incoming(kvi_replication *r)
{
    kvi_incoming_start(&r->moves);
}

void kvi_replication_rebalance_progress(const kvi_replication *r, kvi_rebalance_progress *out)
{
    kvi_incoming_progress(&r->moves, out);
    out->complete = out->complete && kvi_orphans_all_sent(&r->orphans) &&
                    !kvi_placement_awaits_handover(r->replica.updates);
}

int kvi_replication_repair(kvi_replication *r, kvi_repair *repair)
{
    return kvi_repair_begin(&r->sync, repair);
}

void kvi_replication_cancel(kvi_replication *r)
{
    r->replica.closing = true;
    kvi_repair_cancel(&r->sync);
}

/* --- figures ---------------------------------------------------------------------------------- */

uint64_t kvi_replication_hints(const kvi_replication *r, uint64_t owner)
{
    const kvi_hint_owner *o;

    if (owner == 0)
        return r->replica.hints.count;
    o = kvi_hints_owner(&r->replica.hints, owner);
    return o ? o->count : 0;
}

uint64_t kvi_replication_hint_bytes(const kvi_replication *r)
{
    return r->replica.hints.bytes;
}

bool kvi_replication_hint_fits(const kvi_replication *r, uint64_t bytes)
{
    const kvi_hints *h = &r->replica.hints;

    if (!h->counted && !h->counting)
        return false;
    return bytes <= INT64_MAX / 2 && kvi_hints_fit(h, 1, (int64_t)bytes);
}

kvi_replication_gc kvi_replication_gc_stats(const kvi_replication *r)
{
    const kvi_gc *c = &r->collect;

    return (kvi_replication_gc){.waiting = c->garbage.count,
                                .removed = c->removed,
                                .pruned = c->pruned,
                                .blocked_by = c->garbage.count > 0 ? c->blocked_by : 0};
}

const kvi_replication_stats *kvi_replication_statistics(const kvi_replication *r)
{
    return &r->replica.stats;
}

kvi_trees *kvi_replication_trees(const kvi_replication *r)
{
    return r->sync.trees;
}

/* --- generations ------------------------------------------------------------------------------ */

uint64_t kvi_replication_generation(const kvi_replication *r, uint64_t token)
{
    return kvi_generations_own(&r->replica.generations, token);
}

uint64_t kvi_replication_generation_between(const kvi_replication *r, uint64_t first, uint64_t last)
{
    return kvi_generations_own_between(&r->replica.generations, first, last);
}

uint64_t kvi_replication_generation_of(const kvi_replication *r, const kvi_ring *ring,
                                       uint32_t range)
{
    return kvi_generations_of(&r->replica.generations, ring, range).own;
}

uint64_t kvi_replication_generation_epoch(const kvi_replication *r, const kvi_ring *ring,
                                          uint32_t range)
{
    return kvi_generations_of(&r->replica.generations, ring, range).epoch;
}

bool kvi_replication_generation_is_rising(const kvi_replication *r, uint64_t token)
{
    return kvi_generations_floor(&r->replica.generations, token) >
           kvi_generations_own(&r->replica.generations, token);
}

int kvi_replication_save_generations(kvi_replication *r, kvi_generations_write *w)
{
    return kvi_generations_save_all(&r->replica.generations, w);
}

int kvi_replication_raise_generations(kvi_replication *r, kvi_generations_write *w, uint64_t first,
                                      uint64_t last)
{
    return kvi_generations_begin_new(&r->replica.generations, w, first, last);
}

void kvi_replication_send_generations(kvi_replication *r, uint64_t first, uint64_t last)
{
    const kvi_cluster *cluster = r->replica.cluster;

    for (uint32_t partition = kvi_ring_partition(cluster->ring, first);
         partition <= kvi_ring_partition(cluster->ring, last); partition++) {
        uint64_t token = kvi_ring_first_token(cluster->ring, partition);
        uint64_t nodes[KVI_RING_HOLDERS_MAX];
        unsigned primaries,
            count = kvi_ring_holders(cluster->ring, partition, KVI_RING_N_MAX, nodes, &primaries);

        for (unsigned i = 0; i < count; i++)
            if (nodes[i] != cluster->self)
                kvi_generations_send(&r->replica.generations, nodes[i], token);
    }
}

int kvi_replication_restore_generation(kvi_replication *r, kvi_slice key, kvi_slice value)
{
    return kvi_generations_restore(&r->replica.generations, key, value);
}
