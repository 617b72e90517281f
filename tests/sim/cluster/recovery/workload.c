/*
 * The workload of a seed, and its measurement; see recovery.h.
 *
 * A script draws the time, the kind, the machine and the key of each request, whatever the answers.
 * Of the strong keys, only the contended one and the counter have several writers. These begin at
 * the same moment, so that few requests cause many conflicts.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "sim/cluster/recovery/recovery.h"

#define KEYS          (C10_MACHINES + 1) /* of each kind of request */
#define PREFIX        "{work}/"
#define FINISH_NS     (2 * KV_TIMEOUT_DEFAULT_MS * C10_MS)
#define STEP_NS       (20 * C10_MS)
#define BEAT_NS       (250 * C10_MS) /* mean time between two requests */
#define CONTENTION_NS (2500 * C10_MS)
#define CALM_TRIPS    40u /* round trips for the watches to catch up with the first puts */
#define CROWD_TRIPS   30u /* round trips added to the timeout of concurrent writers */
#define TURN_TRIPS    6u  /* round trips for one write of the contended key */

/* A request in progress. */
typedef struct request {
    c10_run *run;
    c10_measurement *measurement;
    enum c10_kind kind;
    unsigned machine, key;
    unsigned repeats; /* further writes that follow this one */
    bool preloads;    /* a put takes the place of the get */
    uint64_t began_ns;
} request;

/* --- requests --------------------------------------------------------------------------------- */

void c10_count(c10_run *r, c10_measurement *m, enum c10_kind kind, unsigned machine,
               uint64_t began_ns, int err)
{
    c10_tally *t = m ? &m->tallies[kind][machine] : NULL;

    if (!t)
        return;
    t->count++;
    t->total_ns += c10_now(r) - began_ns;
    t->slow += c10_now(r) - began_ns > c10_slow_ns(&r->plan);
    if (err && t->failed++ == 0)
        (void)snprintf(t->why, sizeof t->why, "%s at %.3f s: %s", kv_strerror(err),
                       (double)c10_now(r) / (double)C10_S, kv_error_detail());
}

static void begin(request q);

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    request q = *(request *)user;

    (void)ticket;
    (void)result;
    free(user);
    q.run->running--;
    c10_count(q.run, q.measurement, q.kind, q.machine, q.began_ns,
              err == KV_ESIBLINGS ? KV_OK : err);
    if (q.repeats-- > 0)
        begin(q);
}

/* A value begins with the time of its put. */
static void submit(request q, enum c10_space space, uint8_t call, kv_slice key, size_t len)
{
    c10_run *r = q.run;
    kv_request what = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    request *copy;
    int err;

    if (!r->db[q.machine][space] || r->paused[q.machine])
        return;
    q.began_ns = c10_now(r);
    q.measurement = r->current;
    what.call = call;
    what.key = key;
    what.op = &op;
    if (q.kind == C10_CONTEND || q.kind == C10_ADD)
        op.timeout_ms =
            KV_TIMEOUT_DEFAULT_MS + (uint32_t)(CROWD_TRIPS * c10_trip_ns(&r->plan) / C10_MS);
    what.delta = call == KV_REQUEST_ADD;
    if (call == KV_REQUEST_PUT) {
        memcpy(r->value, &q.began_ns, sizeof q.began_ns);
        what.value = (kv_slice){r->value, len};
        op.flags = KV_OVERWRITE;
    }
    copy = malloc(sizeof *copy);
    cr_assert_not_null(copy);
    *copy = q;
    err = kv_submit(r->db[q.machine][space], &what, answered, copy, NULL);
    r->running += !err;
    if (err) {
        c10_count(r, q.measurement, q.kind, q.machine, q.began_ns, err);
        free(copy);
    }
}

static void begin(request q)
{
    const c10_plan *p = &q.run->plan;
    enum c10_space space = q.kind == C10_GET || q.kind == C10_PUT ? C10_AVAILABLE : C10_STRONG;
    uint8_t call = q.kind == C10_GET || q.kind == C10_STRONG_GET ? KV_REQUEST_GET : KV_REQUEST_PUT;
    char name[C10_KEY_MAX];
    int len;

    if (q.kind == C10_FEED) {
        c10_watches_expect(q.run, q.key);
        submit(q, p->feed_space, call, c10_feed_key(p, q.key, name), p->value_len);
        return;
    }
    if (q.kind == C10_ADD)
        call = KV_REQUEST_ADD;
    /* Half of the keys that are read have a hash tag, for the scans. */
    len = snprintf(name, sizeof name, "%s%u/%u", call == KV_REQUEST_GET && q.key % 2 ? PREFIX : "",
                   q.kind, q.key);
    submit(q, space, q.preloads ? KV_REQUEST_PUT : call, (kv_slice){name, (size_t)len},
           p->value_len);
}

void c10_submit(c10_run *r, enum c10_kind kind, unsigned machine, unsigned key)
{
    unsigned keys = kind == C10_FEED ? r->plan.feed_keys : kind < C10_FEED ? KEYS : 1;

    begin((request){.run = r, .kind = kind, .machine = machine, .key = key % keys});
}

void c10_submit_other(c10_run *r, enum c10_space space, unsigned machine, unsigned key, size_t len)
{
    request q = {.run = r, .kind = C10_PUT, .machine = machine};
    char name[32];
    int name_len = snprintf(name, sizeof name, "other/%u", key);

    submit(q, space, KV_REQUEST_PUT, (kv_slice){name, (size_t)name_len}, len);
}

void c10_finish(c10_run *r)
{
    uint64_t end_ns = c10_now(r) + (r->plan.repeats + 1) * FINISH_NS;

    while (r->running > 0 && c10_now(r) < end_ns)
        kv_sim_run(r->sim, STEP_NS);
    (void)c10_judge(r, C10_RULE_CALLS, r->running == 0, "%u requests do not end", r->running);
}

void c10_scan(c10_run *r, unsigned machine)
{
    kv_range range = KV_RANGE_INIT;

    range.prefix = (kv_slice){PREFIX, sizeof PREFIX - 1};
    for (unsigned space = 0; space < C10_SPACES && r->db[machine][space]; space++) {
        uint64_t began_ns = c10_now(r);
        kv_entry entry = KV_ENTRY_INIT;
        kv_iter *iter = NULL;
        unsigned found = 0;
        int err = kv_iter_open(r->db[machine][space], &range, &iter);

        while (!err && !(err = kv_iter_next(iter, &entry)))
            found += !(entry.flags & KV_ENTRY_MORE_SIBLINGS);
        if (err == KV_ENOTFOUND)
            err = found == KEYS / 2 ? KV_OK : kv_fail(err, "the scan has a wrong number of keys");
        c10_count(r, r->current, C10_SCAN, machine, began_ns, err);
        kv_iter_close(iter);
    }
}

/* --- the script ------------------------------------------------------------------------------- */

/* Each function in ACTS begins its requests, and returns the time until its next call. */

/* Requests beside a fault are more frequent if they are judged, so that their shares mean
 * something. */
static uint64_t beat(c10_run *r)
{
    uint64_t beat_ns = r->current == &r->during ? BEAT_NS / 4 : BEAT_NS;
    unsigned machine = (unsigned)kvt_rng_below(&r->script, r->plan.machines);
    unsigned key = (unsigned)kvt_rng_below(&r->script, KEYS);
    enum c10_kind kind = (enum c10_kind)kvt_rng_below(&r->script, C10_FEED);

    /* Beside a silent replica, one of two concurrent writes may be uncertain if the last wins. */
    if (kind == C10_STRONG_PUT || (kind == C10_PUT && r->plan.last_write_wins))
        key = machine;
    c10_submit(r, kind, machine, key);
    return c10_between(&r->script, beat_ns / 2, beat_ns * 3 / 2);
}

/* Returns the time between two contentions, in which all writers get their turns with ease. */
static uint64_t contention_ns(const c10_plan *p)
{
    return kvi_max_u64(CONTENTION_NS, TURN_TRIPS * c10_trip_ns(p) * p->writers * (p->repeats + 1));
}

static uint64_t contend(c10_run *r)
{
    const c10_plan *p = &r->plan;
    enum c10_kind kind = r->contentions++ % 3 == 1 ? C10_ADD : C10_CONTEND;

    for (unsigned i = p->machines - p->writers; i < p->machines; i++)
        begin((request){.run = r, .kind = kind, .machine = i, .repeats = p->repeats});
    return contention_ns(p);
}

static uint64_t feed(c10_run *r)
{
    c10_submit(r, C10_FEED, r->feeds % r->plan.feed_keys % r->plan.machines, r->feeds);
    r->feeds++;
    return r->plan.feed_ns;
}

static void rewind_script(c10_run *r)
{
    kvt_rng_init(&r->script, ~r->plan.seed);
    r->next_ns[C10_BEATS] = r->next_ns[C10_FEEDS] = c10_now(r);
    r->next_ns[C10_CONTENTIONS] = c10_now(r) + contention_ns(&r->plan) / 2;
    r->contentions = r->feeds = 0;
}

void c10_work(c10_run *r, uint64_t ns)
{
    static uint64_t (*const ACTS[C10_SERIES])(c10_run * r) = {
        [C10_BEATS] = beat, [C10_CONTENTIONS] = contend, [C10_FEEDS] = feed};
    uint64_t end_ns = c10_now(r) + ns;

    while (c10_now(r) < end_ns) {
        uint64_t until_ns = end_ns;

        for (unsigned i = 0; i < C10_SERIES; i++) {
            if (r->next_ns[i] <= c10_now(r)) /* calls that fell into a pause are skipped */
                r->next_ns[i] = c10_now(r) + ACTS[i](r);
            until_ns = kvi_min_u64(until_ns, r->next_ns[i]);
        }
        kv_sim_run(r->sim, until_ns - c10_now(r));
    }
}

void c10_preload(c10_run *r)
{
    const c10_plan *p = &r->plan;

    for (size_t i = 0; i < kvi_max_u64(p->value_len, p->missed_len); i++)
        r->value[i] = (uint8_t)kvt_rng_next(&r->rng);
    for (unsigned key = 0; key < KEYS; key++) {
        for (enum c10_kind kind = C10_GET; kind < C10_FEED; kind++)
            begin((request){.run = r, .kind = kind, .key = key, .preloads = true});
        c10_finish(r);
    }
    for (unsigned key = 0; key < p->feed_keys; key++) {
        c10_submit(r, C10_FEED, key % p->machines, key);
        kv_sim_run(r->sim, kvi_min_u64(p->feed_ns, STEP_NS + p->links.far_ns));
    }
    kv_sim_run(r->sim, CALM_TRIPS * c10_trip_ns(p));
    rewind_script(r);
}

/* --- measurements ----------------------------------------------------------------------------- */

/* Sets each counter in m to the current total of the stores, minus its old value. */
static void read_counters(c10_run *r, c10_measurement *m)
{
    m->sent = 0 - m->sent;
    m->logged = 0 - m->logged;
    m->rewritten = 0 - m->rewritten;
    m->repaired = 0 - m->repaired;
    m->stored = 0;
    for (unsigned i = 0; i < r->plan.machines; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        (void)c10_succeeds(r, kv_stats(r->db[i][C10_AVAILABLE], &s), "kv_stats()");
        m->sent += s.bytes_sent;
        m->logged += s.log_bytes;
        m->rewritten += s.flush_bytes + s.compaction_write_bytes;
        m->repaired += s.sync_received + s.sync_sent;
        m->stored += s.memory_memtables;
        for (unsigned level = 0; level < KV_LEVELS; level++)
            m->stored += s.table_bytes[level];
    }
}

void c10_measure(c10_run *r, c10_measurement *m)
{
    rewind_script(r);
    read_counters(r, m);
    r->current = m;
    c10_work(r, C10_MEASURE_NS);
    read_counters(r, m);
    c10_finish(r);
    c10_watches_finish(r);
    for (unsigned i = 0; i < r->plan.machines; i++)
        c10_scan(r, i);
    r->current = NULL;
}
