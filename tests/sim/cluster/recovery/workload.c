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

#define KEYS          (RECOVERY_MACHINES + 1) /* of each kind of request */
#define PREFIX        "{work}/"
#define FINISH_NS     (2 * KV_TIMEOUT_DEFAULT_MS * RECOVERY_MS)
#define STEP_NS       (20 * RECOVERY_MS)
#define BEAT_NS       (250 * RECOVERY_MS) /* mean time between two requests */
#define CONTENTION_NS (2500 * RECOVERY_MS)
#define CALM_TRIPS    40u /* round trips for the watches to catch up with the first puts */
#define CROWD_TRIPS   30u /* round trips added to the timeout of concurrent writers */
#define TURN_TRIPS    6u  /* round trips for one write of the contended key */

/* A request in progress. */
typedef struct request {
    recovery_run *run;
    recovery_measurement *measurement;
    enum recovery_kind kind;
    unsigned machine, key;
    unsigned repeats; /* further writes that follow this one */
    bool preloads;    /* a put takes the place of the get */
    uint64_t began_ns;
} request;

/* --- requests --------------------------------------------------------------------------------- */

void recovery_count(recovery_run *r, recovery_measurement *m, enum recovery_kind kind,
                    unsigned machine, uint64_t began_ns, int err)
{
    recovery_tally *t = m ? &m->tallies[kind][machine] : NULL;

    if (!t)
        return;
    t->count++;
    t->total_ns += recovery_now(r) - began_ns;
    t->slow += recovery_now(r) - began_ns > recovery_slow_ns(&r->plan);
    if (err && t->failed++ == 0)
        (void)snprintf(t->why, sizeof t->why, "%s at %.3f s: %s", kv_strerror(err),
                       (double)recovery_now(r) / (double)RECOVERY_S, kv_error_detail());
}

static void begin(request q);

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    request q = *(request *)user;

    (void)ticket;
    (void)result;
    free(user);
    q.run->running--;
    recovery_count(q.run, q.measurement, q.kind, q.machine, q.began_ns,
                   err == KV_ESIBLINGS ? KV_OK : err);
    if (q.repeats-- > 0)
        begin(q);
}

/* A value begins with the time of its put. */
static void submit(request q, enum recovery_space space, uint8_t call, kv_slice key, size_t len)
{
    recovery_run *r = q.run;
    kv_request what = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    request *copy;
    int err;

    if (!r->db[q.machine][space] || r->paused[q.machine])
        return;
    q.began_ns = recovery_now(r);
    q.measurement = r->current;
    what.call = call;
    what.key = key;
    what.op = &op;
    if (q.kind == RECOVERY_CONTEND || q.kind == RECOVERY_ADD)
        op.timeout_ms = KV_TIMEOUT_DEFAULT_MS +
                        (uint32_t)(CROWD_TRIPS * recovery_trip_ns(&r->plan) / RECOVERY_MS);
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
        recovery_count(r, q.measurement, q.kind, q.machine, q.began_ns, err);
        free(copy);
    }
}

static void begin(request q)
{
    const recovery_plan *p = &q.run->plan;
    enum recovery_space space =
        q.kind == RECOVERY_GET || q.kind == RECOVERY_PUT ? RECOVERY_AVAILABLE : RECOVERY_STRONG;
    uint8_t call =
        q.kind == RECOVERY_GET || q.kind == RECOVERY_STRONG_GET ? KV_REQUEST_GET : KV_REQUEST_PUT;
    char name[RECOVERY_KEY_MAX];
    int len;

    if (q.kind == RECOVERY_FEED) {
        recovery_watches_expect(q.run, q.key);
        submit(q, p->feed_space, call, recovery_feed_key(p, q.key, name), p->value_len);
        return;
    }
    if (q.kind == RECOVERY_ADD)
        call = KV_REQUEST_ADD;
    /* Half of the keys that are read have a hash tag, for the scans. */
    len = snprintf(name, sizeof name, "%s%u/%u", call == KV_REQUEST_GET && q.key % 2 ? PREFIX : "",
                   q.kind, q.key);
    submit(q, space, q.preloads ? KV_REQUEST_PUT : call, (kv_slice){name, (size_t)len},
           p->value_len);
}

void recovery_submit(recovery_run *r, enum recovery_kind kind, unsigned machine, unsigned key)
{
    unsigned keys = kind == RECOVERY_FEED ? r->plan.feed_keys : kind < RECOVERY_FEED ? KEYS : 1;

    begin((request){.run = r, .kind = kind, .machine = machine, .key = key % keys});
}

void recovery_submit_other(recovery_run *r, enum recovery_space space, unsigned machine,
                           unsigned key, size_t len)
{
    request q = {.run = r, .kind = RECOVERY_PUT, .machine = machine};
    char name[32];
    int name_len = snprintf(name, sizeof name, "other/%u", key);

    submit(q, space, KV_REQUEST_PUT, (kv_slice){name, (size_t)name_len}, len);
}

void recovery_finish(recovery_run *r)
{
    uint64_t end_ns = recovery_now(r) + (r->plan.repeats + 1) * FINISH_NS;

    while (r->running > 0 && recovery_now(r) < end_ns)
        kv_sim_run(r->sim, STEP_NS);
    (void)recovery_judge(r, RECOVERY_RULE_CALLS, r->running == 0, "%u requests do not end",
                         r->running);
}

void recovery_scan(recovery_run *r, unsigned machine)
{
    kv_range range = KV_RANGE_INIT;

    range.prefix = (kv_slice){PREFIX, sizeof PREFIX - 1};
    for (unsigned space = 0; space < RECOVERY_SPACES && r->db[machine][space]; space++) {
        uint64_t began_ns = recovery_now(r);
        kv_entry entry = KV_ENTRY_INIT;
        kv_iter *iter = NULL;
        unsigned found = 0;
        int err = kv_iter_open(r->db[machine][space], &range, &iter);

        while (!err && !(err = kv_iter_next(iter, &entry)))
            found += !(entry.flags & KV_ENTRY_MORE_SIBLINGS);
        if (err == KV_ENOTFOUND)
            err = found == KEYS / 2 ? KV_OK : kv_fail(err, "the scan has a wrong number of keys");
        recovery_count(r, r->current, RECOVERY_SCAN, machine, began_ns, err);
        kv_iter_close(iter);
    }
}

/* --- the script ------------------------------------------------------------------------------- */

/* Each function in ACTS begins its requests, and returns the time until its next call. */

/* Requests beside a fault are more frequent if they are judged, so that their shares mean
 * something. */
static uint64_t beat(recovery_run *r)
{
    uint64_t beat_ns = r->current == &r->during ? BEAT_NS / 4 : BEAT_NS;
    unsigned machine = (unsigned)kvt_rng_below(&r->script, r->plan.machines);
    unsigned key = (unsigned)kvt_rng_below(&r->script, KEYS);
    enum recovery_kind kind = (enum recovery_kind)kvt_rng_below(&r->script, RECOVERY_FEED);

    /* Beside a silent replica, one of two concurrent writes may be uncertain if the last wins. */
    if (kind == RECOVERY_STRONG_PUT || (kind == RECOVERY_PUT && r->plan.last_write_wins))
        key = machine;
    recovery_submit(r, kind, machine, key);
    return recovery_between(&r->script, beat_ns / 2, beat_ns * 3 / 2);
}

/* Returns the time between two contentions, in which all writers get their turns with ease. */
static uint64_t contention_ns(const recovery_plan *p)
{
    return kvi_max_u64(CONTENTION_NS,
                       TURN_TRIPS * recovery_trip_ns(p) * p->writers * (p->repeats + 1));
}

static uint64_t contend(recovery_run *r)
{
    const recovery_plan *p = &r->plan;
    enum recovery_kind kind = r->contentions++ % 3 == 1 ? RECOVERY_ADD : RECOVERY_CONTEND;

    for (unsigned i = p->machines - p->writers; i < p->machines; i++)
        begin((request){.run = r, .kind = kind, .machine = i, .repeats = p->repeats});
    return contention_ns(p);
}

static uint64_t feed(recovery_run *r)
{
    recovery_submit(r, RECOVERY_FEED, r->feeds % r->plan.feed_keys % r->plan.machines, r->feeds);
    r->feeds++;
    return r->plan.feed_ns;
}

static void rewind_script(recovery_run *r)
{
    kvt_rng_init(&r->script, ~r->plan.seed);
    r->next_ns[RECOVERY_BEATS] = r->next_ns[RECOVERY_FEEDS] = recovery_now(r);
    r->next_ns[RECOVERY_CONTENTIONS] = recovery_now(r) + contention_ns(&r->plan) / 2;
    r->contentions = r->feeds = 0;
}

void recovery_work(recovery_run *r, uint64_t ns)
{
    static uint64_t (*const ACTS[RECOVERY_SERIES])(recovery_run * r) = {
        [RECOVERY_BEATS] = beat, [RECOVERY_CONTENTIONS] = contend, [RECOVERY_FEEDS] = feed};
    uint64_t end_ns = recovery_now(r) + ns;

    while (recovery_now(r) < end_ns) {
        uint64_t until_ns = end_ns;

        for (unsigned i = 0; i < RECOVERY_SERIES; i++) {
            if (r->next_ns[i] <= recovery_now(r)) /* calls that fell into a pause are skipped */
                r->next_ns[i] = recovery_now(r) + ACTS[i](r);
            until_ns = kvi_min_u64(until_ns, r->next_ns[i]);
        }
        kv_sim_run(r->sim, until_ns - recovery_now(r));
    }
}

void recovery_preload(recovery_run *r)
{
    const recovery_plan *p = &r->plan;

    for (size_t i = 0; i < kvi_max_u64(p->value_len, p->missed_len); i++)
        r->value[i] = (uint8_t)kvt_rng_next(&r->rng);
    for (unsigned key = 0; key < KEYS; key++) {
        for (enum recovery_kind kind = RECOVERY_GET; kind < RECOVERY_FEED; kind++)
            begin((request){.run = r, .kind = kind, .key = key, .preloads = true});
        recovery_finish(r);
    }
    for (unsigned key = 0; key < p->feed_keys; key++) {
        recovery_submit(r, RECOVERY_FEED, key % p->machines, key);
        kv_sim_run(r->sim, kvi_min_u64(p->feed_ns, STEP_NS + p->links.far_ns));
    }
    kv_sim_run(r->sim, CALM_TRIPS * recovery_trip_ns(p));
    rewind_script(r);
}

/* --- measurements ----------------------------------------------------------------------------- */

/* Sets each counter in m to the current total of the stores, minus its old value. */
static void read_counters(recovery_run *r, recovery_measurement *m)
{
    m->sent = 0 - m->sent;
    m->logged = 0 - m->logged;
    m->rewritten = 0 - m->rewritten;
    m->repaired = 0 - m->repaired;
    m->stored = 0;
    for (unsigned i = 0; i < r->plan.machines; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        (void)recovery_succeeds(r, kv_stats(r->db[i][RECOVERY_AVAILABLE], &s), "kv_stats()");
        m->sent += s.bytes_sent;
        m->logged += s.log_bytes;
        m->rewritten += s.flush_bytes + s.compaction_write_bytes;
        m->repaired += s.sync_received + s.sync_sent;
        m->stored += s.memory_memtables;
        for (unsigned level = 0; level < KV_LEVELS; level++)
            m->stored += s.table_bytes[level];
    }
}

void recovery_measure(recovery_run *r, recovery_measurement *m)
{
    rewind_script(r);
    read_counters(r, m);
    r->current = m;
    recovery_work(r, RECOVERY_MEASURE_NS);
    read_counters(r, m);
    recovery_finish(r);
    recovery_watches_finish(r);
    for (unsigned i = 0; i < r->plan.machines; i++)
        recovery_scan(r, i);
    r->current = NULL;
}
