/*
 * Judges the measurements of a seed; see recovery.h.
 *
 * A cost after the faults may be a quarter above that before them, plus a constant. The constants
 * cover what differs between any two measurements, such as the winner of a conflict.
 */
#include <stdarg.h>
#include <stdio.h>

#include "sim/cluster/recovery/recovery.h"

#define TIME_FREE_NS   (2 * C10_MS)  /* allowed rise of a mean latency, plus a round trip */
#define EVENT_FREE_NS  (10 * C10_MS) /* allowed rise of an event's delay, plus a round trip */
#define BYTES_FREE     4000u
#define ANSWER_BYTES   1000u
#define REPLICAS       3u
#define REPLICA_PAIRS  (REPLICAS * (REPLICAS - 1) / 2)
#define WRITERS_BYTES  100u /* allowed growth of a strong key's list of writers */
#define CONFLICT_TRIPS 6u   /* round trips that a conflict of two requests may cost */
#define SLOW_PART      10u  /* one in this number of gets may wait for a sick node */
#define HANG_FAILURES  2u   /* puts that are in progress when a node finds that its disk hangs */
#define CATCH_UP_PART  50u  /* one in this number of requests may fail while a node catches up */

#define ALL_MACHINES UINT32_MAX

static const char *const KINDS[C10_KINDS] = {
    [C10_GET] = "gets",
    [C10_PUT] = "puts",
    [C10_STRONG_GET] = "strong gets",
    [C10_STRONG_PUT] = "strong puts",
    [C10_FEED] = "puts of watched keys",
    [C10_CONTEND] = "puts of the contended key",
    [C10_ADD] = "additions",
    [C10_SCAN] = "scans",
    [C10_EVENT] = "events",
};

bool c10_judge(c10_run *r, enum c10_rule rule, bool holds, const char *format, ...)
{
    va_list args;

    r->judged[rule]++;
    if (holds || r->why[rule][0])
        return holds;
    va_start(args, format);
    (void)vsnprintf(r->why[rule], sizeof r->why[rule], format, args);
    va_end(args);
    return false;
}

bool c10_succeeds(c10_run *r, int err, const char *call)
{
    return c10_judge(r, C10_RULE_CALLS, err == KV_OK, "%s is %s at %.3f s: %s", call,
                     kv_strerror(err), (double)c10_now(r) / (double)C10_S, kv_error_detail());
}

/* Adds up some tallies. kinds and machines have a bit for each one. */
static c10_tally sum(const c10_measurement *m, uint32_t kinds, uint32_t machines)
{
    c10_tally all = {0};

    for (unsigned kind = 0; kind < C10_KINDS; kind++)
        for (unsigned i = 0; kinds >> kind & 1 && i < C10_MACHINES; i++) {
            const c10_tally *t = &m->tallies[kind][i];

            if (!(machines >> i & 1))
                continue;
            if (t->failed && !all.failed)
                (void)snprintf(all.why, sizeof all.why, "%s at machine %u: %.340s", KINDS[kind], i,
                               t->why);
            all.count += t->count;
            all.failed += t->failed;
            all.slow += t->slow;
            all.total_ns += t->total_ns;
        }
    return all;
}

static void judge_failures(c10_run *r, enum c10_rule rule, const c10_tally *t, uint64_t allowed)
{
    (void)c10_judge(r, rule, t->failed <= allowed, "%llu of %llu fail, such as %s",
                    (unsigned long long)t->failed, (unsigned long long)t->count, t->why);
}

void c10_judge_errors(c10_run *r, enum c10_rule rule, const c10_measurement *m)
{
    c10_tally all = sum(m, UINT32_MAX, ALL_MACHINES);

    judge_failures(r, rule, &all, 0);
}

void c10_measurement_print(const c10_measurement *m, const char *name)
{
    fprintf(stderr, "c10: %s: %llu bytes sent, %llu logged, %llu to tables", name,
            (unsigned long long)m->sent, (unsigned long long)m->logged,
            (unsigned long long)m->rewritten);
    for (unsigned kind = 0; kind < C10_KINDS; kind++) {
        c10_tally t = sum(m, 1u << kind, ALL_MACHINES);

        if (t.count > 0)
            fprintf(stderr, "; %llu %s of %.1f ms", (unsigned long long)t.count, KINDS[kind],
                    (double)t.total_ns / (double)(t.count * C10_MS));
    }
    fprintf(stderr, "\n");
}

/* --- during a fault --------------------------------------------------------------------------- */

void c10_judge_during(c10_run *r)
{
    const uint32_t gets = 1u << C10_GET | 1u << C10_STRONG_GET;
    const uint32_t puts = 1u << C10_PUT | 1u << C10_STRONG_PUT | 1u << C10_FEED;
    const uint32_t victim = 1u << r->plan.faults[0].machine;
    c10_tally t;

    if (r->plan.act == C10_CATCH_UP) {
        t = sum(&r->during, gets | puts, victim);
        judge_failures(r, C10_RULE_CATCH_UP, &t, t.count / CATCH_UP_PART);
        t = sum(&r->during, gets | puts, ~victim);
        judge_failures(r, C10_RULE_CATCH_UP, &t, t.count / CATCH_UP_PART);
    }
    if (r->plan.act != C10_SICK)
        return;
    t = sum(&r->during, gets | puts, ~victim);
    judge_failures(r, C10_RULE_SICK, &t, 0);
    for (unsigned kind = 0; kind < C10_KINDS; kind++) {
        t = sum(&r->during, gets & 1u << kind, ~victim);
        (void)c10_judge(r, C10_RULE_SICK, t.slow <= t.count / SLOW_PART,
                        "%llu of %llu %s at healthy machines take more than %u ms",
                        (unsigned long long)t.slow, (unsigned long long)t.count, KINDS[kind],
                        (unsigned)(c10_slow_ns(&r->plan) / C10_MS));
    }
    t = sum(&r->during, puts, victim);
    if (r->plan.faults[0].kind == C10_DISK_HANGS)
        judge_failures(r, C10_RULE_HANG, &t, HANG_FAILURES);
}

/* The workload adds to the node's bytes, at most at the rate of all stores before the faults. */
void c10_judge_hinted(c10_run *r)
{
    uint64_t workload = r->before.sent * (c10_now(r) - r->returned_ns) / C10_MEASURE_NS;
    kv_statistics s = KV_STATISTICS_INIT;

    (void)c10_succeeds(r, kv_stats(r->db[r->plan.faults[0].machine][C10_AVAILABLE], &s),
                       "kv_stats()");
    (void)c10_judge(r, C10_RULE_ONCE, s.bytes_received <= r->hinted + r->hinted / 4 + workload,
                    "%llu bytes are received for hints of %llu bytes",
                    (unsigned long long)s.bytes_received, (unsigned long long)r->hinted);
    r->hinted = 0;
}

/* --- after the faults ------------------------------------------------------------------------- */

static bool is_as_before(uint64_t before, uint64_t after, uint64_t constant)
{
    return after <= before + before / 4 + constant;
}

/* A request may choose a replica behind the narrow link in one measurement only. */
static uint64_t free_trip_ns(const c10_plan *p)
{
    return c10_trip_ns(p) + (p->links.rate ? ANSWER_BYTES * C10_S / p->links.rate : 0);
}

/* lib/OVERLOAD.md states this limit: a comparison of replicas may interrupt distant writers that
 * compete for a strong key. That is one more conflict. */
static uint64_t free_conflicts(const c10_run *r, enum c10_kind kind)
{
    return (kind == C10_CONTEND || kind == C10_ADD) && r->after.repaired > 0 ? 2 : 1;
}

static void judge_time(c10_run *r, enum c10_kind kind, uint32_t machines, uint64_t free_ns)
{
    c10_tally before = sum(&r->before, 1u << kind, machines);
    c10_tally after = sum(&r->after, 1u << kind, machines);

    if (before.count == 0 || after.count == 0)
        return;
    free_ns += free_conflicts(r, kind) * CONFLICT_TRIPS * free_trip_ns(&r->plan) / after.count;
    before.total_ns /= before.count;
    after.total_ns /= after.count;
    (void)c10_judge(
        r, kind == C10_EVENT ? C10_RULE_EVENTS : C10_RULE_TIME,
        is_as_before(before.total_ns, after.total_ns, free_ns),
        "%llu %s at the machines 0x%x take %.1f ms, and took %.1f ms",
        (unsigned long long)after.count, KINDS[kind], machines & ((1u << r->plan.machines) - 1),
        (double)after.total_ns / (double)C10_MS, (double)before.total_ns / (double)C10_MS);
}

static void judge_bytes(c10_run *r, enum c10_rule rule, const char *what, uint64_t before,
                        uint64_t after, uint64_t constant)
{
    (void)c10_judge(r, rule, is_as_before(before, after, constant),
                    "%llu bytes %s, instead of %llu", (unsigned long long)after, what,
                    (unsigned long long)before);
}

/* A strong key lists its last writers. A write that meets another may be stored twice more: with
 * its promise, and by a second attempt. */
static uint64_t free_bytes(const c10_run *r)
{
    uint64_t alone = sum(&r->before, 1u << C10_STRONG_PUT, ALL_MACHINES).count;
    uint64_t crowded = sum(&r->before, 1u << C10_CONTEND | 1u << C10_ADD, ALL_MACHINES).count;

    return BYTES_FREE +
           REPLICAS * (alone * WRITERS_BYTES + 2 * crowded * (r->plan.value_len + WRITERS_BYTES));
}

/* lib/OVERLOAD.md states this limit: after a conflict over distance, each write of a strong key may
 * be stored twice. A fault causes such conflicts for all keys that are written often. */
static uint64_t promised_bytes(const c10_run *r)
{
    const c10_plan *p = &r->plan;

    if (p->act != C10_BUSY_WATCH || p->feed_space != C10_STRONG)
        return 0;
    return sum(&r->before, 1u << C10_FEED, ALL_MACHINES).count * REPLICAS *
           (p->feed_key_len + p->value_len);
}

void c10_judge_costs(c10_run *r)
{
    const c10_measurement *before = &r->before, *after = &r->after;
    uint64_t trip_ns = free_trip_ns(&r->plan);

    for (enum c10_kind kind = 0; kind < C10_KINDS; kind++) {
        /* A writer may have to wait for the two round trips of each writer. */
        if (kind == C10_CONTEND || kind == C10_ADD) {
            judge_time(r, kind, ALL_MACHINES, 2 * r->plan.writers * (trip_ns + TIME_FREE_NS));
            continue;
        }
        for (unsigned i = 0; i < r->plan.machines; i++)
            judge_time(r, kind, 1u << i,
                       trip_ns + (kind == C10_EVENT ? EVENT_FREE_NS : TIME_FREE_NS));
    }
    /* Each pair of replicas has one comparison in a measurement. It may list the keys that keep
     * changing. */
    judge_bytes(r, C10_RULE_SENT, "are sent", before->sent, after->sent,
                free_bytes(r) + (uint64_t)REPLICA_PAIRS * r->plan.feed_keys * r->plan.feed_key_len);
    judge_bytes(r, C10_RULE_WRITTEN, "go to the logs", before->logged, after->logged,
                free_bytes(r) + promised_bytes(r));
    /* A flush and a compaction of everything may fall into either measurement. */
    judge_bytes(r, C10_RULE_WRITTEN, "go to tables", before->rewritten, after->rewritten,
                2 * after->stored);
}

void c10_judge_health(c10_run *r, enum c10_rule rule)
{
    const unsigned askers[] = {r->plan.faults[0].machine, r->plan.machines - 1};

    for (size_t i = 0; i < sizeof askers / sizeof *askers; i++) {
        kv_health health = KV_HEALTH_INIT;
        int err = kv_cluster_health(r->db[askers[i]][C10_AVAILABLE], NULL, &health, NULL, NULL);

        (void)c10_judge(r, rule, !err && health.problems == 0, "machine %u reports: %s", askers[i],
                        err ? kv_error_detail() : health.why);
    }
}
