/*
 * Starts, runs and ends the exchanges of a node: those of the regular rounds, of requested repairs
 * and of rebalancing; see exchange.h.
 */
#include "cluster/antientropy/exchange.h"
#include "cluster/antientropy/partners.h"
#include "cluster/port/background.h"
#include "system/base/check.h"

#define POSTPONED_MAX  5u   /* an anti-entropy round is postponed by at most this many periods */
#define SKIPPING_MAX   360u /* most rounds in a row that leave out peers with a hint backlog */
/* The anti-entropy exchanges share 1 / BUDGET_DIVISOR of the memory budget, at most BYTES_MAX. One
 * page may be in flight for each STEP_BYTES of that memory. */
#define BUDGET_DIVISOR 8u
#define BYTES_MAX      (UINT64_C(32) << 20)
#define STEP_BYTES     4096u
#define STEPS_MAX      1024u

static const kvi_cluster *cluster_of(const kvi_exchanges *all)
{
    return all->replica->cluster;
}

/* Returns the time `ns` from now, or UINT64_MAX if regular exchanges are disabled. */
static uint64_t later(const kvi_exchanges *all, uint64_t ns)
{
    return all->period_ns == UINT64_MAX ? UINT64_MAX : cluster_of(all)->now_ns + ns;
}

void kvi_exchanges_init(kvi_exchanges *all, kvi_replica *r, kvi_trees *trees, uint64_t period_ns,
                        const kvi_budget *budget)
{
    uint64_t bytes = budget ? budget->limit / BUDGET_DIVISOR : BYTES_MAX / 4;

    *all = (kvi_exchanges){.replica = r, .trees = trees};
    all->period_ns = period_ns ? period_ns : KVI_EXCHANGE_PERIOD_NS;
    kvi_list_init(&all->running);
    kvi_list_init(&all->repairs);
    kvi_list_init(&all->refreshing);
    all->bytes_max = kvi_min_u64(bytes, BYTES_MAX);
    all->steps_max = (uint32_t)kvi_min_u64(bytes / STEP_BYTES + 1, STEPS_MAX);
    all->resume_ns = UINT64_MAX;
    kvi_exchange_fetch_init(all);
    /* Spreads the nodes' first rounds over time, and gives the cluster some time to settle. */
    all->round_ns =
        later(all, all->period_ns / 2 + kvi_mix64(r->cluster->session_id) % all->period_ns / 2);
}

/* --- the end of an exchange ------------------------------------------------------------------ */

static void free_exchange(kvi_exchange *s)
{
    kvi_map_deinit(&s->requests);
    kvi_mem_free(s->replica->mem, s->ranges);
    kvi_mem_free(s->replica->mem, s);
}

void kvi_exchanges_deinit(kvi_exchanges *all)
{
    KVI_ASSERT(kvi_list_empty(&all->repairs));
    while (!kvi_list_empty(&all->running)) {
        kvi_exchange *s = KVI_LIST_FIRST(&all->running, kvi_exchange, link);
        bool over;

        s->source = NULL;
        kvi_exchange_abort(s, kvi_exchange_here(KV_ECANCELED));
        over = kvi_exchange_advance(s);
        KVI_ASSERT(over);
        kvi_list_remove(&s->link);
        free_exchange(s);
    }
}

static void log_result(const kvi_exchange *s)
{
    const kvi_exchange_counts *c = &s->counts;

    if (c->received + c->sent + c->failed > 0)
        kvi_effects_log(s->replica->effects, KV_LOG_INFO, "replicas-mended",
                        kvi_log_id("node", s->peer), kvi_log_number("received", c->received),
                        kvi_log_number("sent", c->sent), kvi_log_number("failed", c->failed));
}

static void end_exchange(kvi_exchange *s)
{
    kvi_exchanges *all = s->all;
    kvi_replication_stats *stats = &s->replica->stats;

    stats->syncs += s->aborted.err == KV_OK;
    stats->syncs_failed += s->aborted.err != KV_OK;
    stats->sync_received += s->counts.received;
    stats->sync_sent += s->counts.sent;
    log_result(s);
    kvi_list_remove(&s->link);
    if (all->own == s)
        all->own = NULL;
    if (s->purpose == KVI_EXCHANGE_REPAIR)
        kvi_repair_exchange_ended(all, s->peer, s->aborted.err, &s->counts);
    else if (s->source)
        s->source->ended(s);
    free_exchange(s);
}

void kvi_exchanges_cancel(kvi_exchanges *all, const kvi_exchange_source *source)
{
    KVI_LIST_EACH(l, &all->running) {
        kvi_exchange *s = KVI_CONTAINER_OF(l, kvi_exchange, link);

        if (s->source == source) {
            s->source = NULL;
            kvi_exchange_abort(s, kvi_exchange_here(KV_EBUSY));
        }
    }
}

bool kvi_exchanges_has(const kvi_exchanges *all, uint64_t peer)
{
    KVI_LIST_EACH(l, &all->running)
        if (KVI_CONTAINER_OF(l, kvi_exchange, link)->peer == peer)
            return true;
    return false;
}

/* --- the beginning --------------------------------------------------------------------------- */

static kvi_exchange *begin_exchange(kvi_exchanges *all, uint64_t peer,
                                    enum kvi_exchange_purpose purpose)
{
    const kvi_cluster *c = cluster_of(all);
    kvi_exchange *s = kvi_mem_alloc(all->replica->mem, sizeof *s);

    if (!s)
        return NULL;
    *s = (kvi_exchange){.all = all,
                        .replica = all->replica,
                        .trees = all->trees,
                        .peer = peer,
                        .purpose = purpose,
                        .epoch = kvi_ring_epoch(c->ring),
                        .bits = kvi_ring_bits(c->ring),
                        .resend_ns = UINT64_MAX,
                        .key_range_bytes = UINT64_C(4) * STEP_BYTES};
    kvi_map_init(&s->requests, all->replica->mem);
    kvi_list_init(&s->key_ranges);
    kvi_list_init(&s->waiting);
    if (kvi_exchange_start(s)) {
        free_exchange(s);
        return NULL;
    }
    kvi_list_push_back(&all->running, &s->link);
    return s;
}

kvi_exchange *kvi_exchanges_begin(kvi_exchanges *all, uint64_t peer,
                                  const kvi_exchange_source *source, void *user)
{
    kvi_exchange *s = begin_exchange(all, peer, source->purpose);

    if (s) {
        s->source = source;
        s->user = user;
    }
    return s;
}

/* Returns true if the regular exchange with `peer` must be skipped, because one of the two nodes is
 * receiving a backlog of hints, and the exchange would send the same objects as the hints. */
static bool yields_to_hints(kvi_exchanges *all, uint64_t peer)
{
    const kvi_cluster *c = cluster_of(all);
    bool yields = all->rounds - all->complete_rounds < SKIPPING_MAX &&
                  (kvi_cluster_has(c, c->self, KVI_FEATURE_CATCHING_UP) ||
                   kvi_cluster_has(c, peer, KVI_FEATURE_CATCHING_UP));

    all->skips = all->skips || yields;
    return yields;
}

/* Returns the peer for the next exchange of this anti-entropy round; 0: the round is over. */
static uint64_t next_of_round(kvi_exchanges *all)
{
    uint64_t node = kvi_max_u64(cluster_of(all)->self, all->round_last_node);

    do
        node = kvi_partners_next(all->trees, node, all->rounds);
    while (node != 0 && yields_to_hints(all, node));
    if (node == 0) {
        all->rounds++;
        all->complete_rounds = all->skips ? all->complete_rounds : all->rounds;
        all->skips = false;
        all->postponed = 0;
    }
    all->round_last_node = node;
    return node;
}

/* Returns true if the rest of the anti-entropy round is postponed by one period because of load.
 * While requests wait behind long queues or for slow disks, most differences are only writes that
 * are still in flight. */
static bool postpone(kvi_exchanges *all)
{
    const kvi_cluster *c = cluster_of(all);
    bool queued = kvi_background_yields(c) && c->now_ns < c->load.queued_until_ns;

    if ((!queued && c->now_ns >= c->backpressure.any_until_ns) || all->postponed >= POSTPONED_MAX)
        return false;
    all->postponed++;
    all->round_ns = later(all, all->period_ns);
    return true;
}

static void begin_own(kvi_exchanges *all)
{
    const kvi_exchange_counts none = {0};
    uint64_t peer;

    kvi_trees_follow_ring(all->trees);
    peer = kvi_repair_next(all);
    if (peer) {
        all->own = begin_exchange(all, peer, KVI_EXCHANGE_REPAIR);
        if (!all->own)
            kvi_repair_exchange_ended(all, peer, KV_ENOMEM, &none);
        else
            all->own->copying = all->repair->copies;
    } else if (cluster_of(all)->now_ns >= all->round_ns && !postpone(all)) {
        peer = next_of_round(all);
        if (peer)
            all->own = begin_exchange(all, peer, KVI_EXCHANGE_REGULAR);
        else
            all->round_ns = later(all, all->period_ns);
    }
}

/* --- events ---------------------------------------------------------------------------------- */

static bool is_ready(const kvi_exchanges *all)
{
    const kvi_ring *ring = cluster_of(all)->ring;

    return ring && kvi_ring_stage(ring) == KVI_RING_SERVING;
}

static uint64_t due_ns(const void *module)
{
    const kvi_exchanges *all = module;
    uint64_t due = kvi_repair_deadline(all);

    if (all->woken)
        return 0;
    if (is_ready(all) && !all->own)
        due = kvi_min_u64(due, all->round_ns);
    KVI_LIST_EACH(l, &all->running)
        due = kvi_min_u64(due, KVI_CONTAINER_OF(l, kvi_exchange, link)->resend_ns);
    return kvi_min_u64(due, kvi_min_u64(all->resume_ns, all->stream.push_ns));
}

static void tick(void *module)
{
    kvi_exchanges *all = module;
    const kvi_cluster *c = cluster_of(all);

    all->woken = false;
    all->resume_ns = UINT64_MAX;
    kvi_repair_tick(all);
    KVI_LIST_EACH_SAFE(l, &all->running) {
        kvi_exchange *s = KVI_CONTAINER_OF(l, kvi_exchange, link);

        if (kvi_exchange_is_live(s) && !c->reachable(c->user, s->peer))
            kvi_exchange_abort(s, kvi_exchange_there(KV_EUNAVAILABLE));
        if (s->purpose == KVI_EXCHANGE_REGULAR && !s->aborted.err && yields_to_hints(all, s->peer))
            kvi_exchange_abort(s, kvi_exchange_here(KV_EBUSY));
        if (kvi_exchange_advance(s))
            end_exchange(s);
    }
    kvi_exchange_fetch_advance(all);
    if (is_ready(all) && !all->own)
        begin_own(all);
}

const kvi_timer kvi_exchanges_timer = {.due_ns = due_ns, .run = tick, .follows = true};

void kvi_exchange_receive(kvi_exchanges *all, uint64_t from, const kvi_wire_message *m)
{
    /* Ignore answers while the replica closes, because their pages would never be stored. */
    if (all->replica->closing)
        return;
    KVI_LIST_EACH(l, &all->running) {
        kvi_exchange *s = KVI_CONTAINER_OF(l, kvi_exchange, link);

        if (s->peer == from && kvi_exchange_is_live(s) && kvi_exchange_request_answer(s, m))
            return;
    }
}
