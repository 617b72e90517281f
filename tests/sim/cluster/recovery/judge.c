/*
 * Judges the measurements of a seed; see recovery.h.
 *
 * A cost after the faults may be a quarter above that before them, plus a constant. The constants
 * cover what differs between any two measurements, such as the winner of a conflict.
 */
#include <stdarg.h>
#include <stdio.h>

#include "sim/cluster/recovery/recovery.h"

#define TIME_FREE_NS   (2 * RECOVERY_MS)  /* allowed rise of a mean latency, plus a round trip */
#define EVENT_FREE_NS  (10 * RECOVERY_MS) /* allowed rise of an event's delay, plus a round trip */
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

static const char *const KINDS[RECOVERY_KINDS] = {
    [RECOVERY_GET] = "gets",
    [RECOVERY_PUT] = "puts",
    [RECOVERY_STRONG_GET] = "strong gets",
    [RECOVERY_STRONG_PUT] = "strong puts",
    [RECOVERY_FEED] = "puts of watched keys",
    [RECOVERY_CONTEND] = "puts of the contended key",
    [RECOVERY_ADD] = "additions",
    [RECOVERY_SCAN] = "scans",
    [RECOVERY_EVENT] = "events",
};

bool recovery_judge(recovery_run *r, enum recovery_rule rule, bool holds, const char *format, ...)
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

bool recovery_succeeds(recovery_run *r, int err, const char *call)
{
    return recovery_judge(r, RECOVERY_RULE_CALLS, err == KV_OK, "%s is %s at %.3f s: %s", call,
                          kv_strerror(err), (double)recovery_now(r) / (double)RECOVERY_S,
                          kv_error_detail());
}

/* Adds up some tallies. kinds and machines have a bit for each one. */
static recovery_tally sum(const recovery_measurement *m, uint32_t kinds, uint32_t machines)
{
    recovery_tally all = {0};

    for (unsigned kind = 0; kind < RECOVERY_KINDS; kind++)
        for (unsigned i = 0; kinds >> kind & 1 && i < RECOVERY_MACHINES; i++) {
            const recovery_tally *t = &m->tallies[kind][i];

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

static void judge_failures(recovery_run *r, enum recovery_rule rule, const recovery_tally *t,
                           uint64_t allowed)
{
    (void)recovery_judge(r, rule, t->failed <= allowed, "%llu of %llu fail, such as %s",
                         (unsigned long long)t->failed, (unsigned long long)t->count, t->why);
}

void recovery_judge_errors(recovery_run *r, enum recovery_rule rule, const recovery_measurement *m)
{
    recovery_tally all = sum(m, UINT32_MAX, ALL_MACHINES);

    judge_failures(r, rule, &all, 0);
}

void recovery_measurement_print(const recovery_measurement *m, const char *name)
{
    fprintf(stderr, "recovery: %s: %llu bytes sent, %llu logged, %llu to tables", name,
            (unsigned long long)m->sent, (unsigned long long)m->logged,
            (unsigned long long)m->rewritten);
    for (unsigned kind = 0; kind < RECOVERY_KINDS; kind++) {
        recovery_tally t = sum(m, 1u << kind, ALL_MACHINES);

        if (t.count > 0)
            fprintf(stderr, "; %llu %s of %.1f ms", (unsigned long long)t.count, KINDS[kind],
                    (double)t.total_ns / (double)(t.count * RECOVERY_MS));
    }
    fprintf(stderr, "\n");
}

/* --- during a fault --------------------------------------------------------------------------- */

void recovery_judge_during(recovery_run *r)
{
    const uint32_t gets = 1u << RECOVERY_GET | 1u << RECOVERY_STRONG_GET;
    const uint32_t puts = 1u << RECOVERY_PUT | 1u << RECOVERY_STRONG_PUT | 1u << RECOVERY_FEED;
    const uint32_t victim = 1u << r->plan.faults[0].machine;
    recovery_tally t;

    if (r->plan.act == RECOVERY_CATCH_UP) {
        t = sum(&r->during, gets | puts, victim);
        judge_failures(r, RECOVERY_RULE_CATCH_UP, &t, t.count / CATCH_UP_PART);
        t = sum(&r->during, gets | puts, ~victim);
        judge_failures(r, RECOVERY_RULE_CATCH_UP, &t, t.count / CATCH_UP_PART);
    }
    if (r->plan.act != RECOVERY_SICK)
        return;
    t = sum(&r->during, gets | puts, ~victim);
    judge_failures(r, RECOVERY_RULE_SICK, &t, 0);
    for (unsigned kind = 0; kind < RECOVERY_KINDS; kind++) {
        t = sum(&r->during, gets & 1u << kind, ~victim);
        (void)recovery_judge(r, RECOVERY_RULE_SICK, t.slow <= t.count / SLOW_PART,
                             "%llu of %llu %s at healthy machines take more than %u ms",
                             (unsigned long long)t.slow, (unsigned long long)t.count, KINDS[kind],
                             (unsigned)(recovery_slow_ns(&r->plan) / RECOVERY_MS));
    }
    t = sum(&r->during, puts, victim);
    if (r->plan.faults[0].kind == RECOVERY_DISK_HANGS)
        judge_failures(r, RECOVERY_RULE_HANG, &t, HANG_FAILURES);
}

/* The workload adds to the node's bytes, at most at the rate of all stores before the faults. */
void recovery_judge_hinted(recovery_run *r)
{
    uint64_t workload = r->before.sent * (recovery_now(r) - r->returned_ns) / RECOVERY_MEASURE_NS;
    kv_statistics s = KV_STATISTICS_INIT;

    (void)recovery_succeeds(r, kv_stats(r->db[r->plan.faults[0].machine][RECOVERY_AVAILABLE], &s),
                            "kv_stats()");
    (void)recovery_judge(r, RECOVERY_RULE_ONCE,
                         s.bytes_received <= r->hinted + r->hinted / 4 + workload,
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
static uint64_t free_trip_ns(const recovery_plan *p)
{
    return recovery_trip_ns(p) + (p->links.rate ? ANSWER_BYTES * RECOVERY_S / p->links.rate : 0);
}

/* lib/OVERLOAD.md states this limit: a comparison of replicas may interrupt distant writers that
 * compete for a strong key. That is one more conflict. */
static uint64_t free_conflicts(const recovery_run *r, enum recovery_kind kind)
{
    return (kind == RECOVERY_CONTEND || kind == RECOVERY_ADD) && r->after.repaired > 0 ? 2 : 1;
}

static void judge_time(recovery_run *r, enum recovery_kind kind, uint32_t machines,
                       uint64_t free_ns)
{
    recovery_tally before = sum(&r->before, 1u << kind, machines);
    recovery_tally after = sum(&r->after, 1u << kind, machines);

    if (before.count == 0 || after.count == 0)
        return;
    free_ns += free_conflicts(r, kind) * CONFLICT_TRIPS * free_trip_ns(&r->plan) / after.count;
    before.total_ns /= before.count;
    after.total_ns /= after.count;
    (void)recovery_judge(r, kind == RECOVERY_EVENT ? RECOVERY_RULE_EVENTS : RECOVERY_RULE_TIME,
                         is_as_before(before.total_ns, after.total_ns, free_ns),
                         "%llu %s at the machines 0x%x take %.1f ms, and took %.1f ms",
                         (unsigned long long)after.count, KINDS[kind],
                         machines & ((1u << r->plan.machines) - 1),
                         (double)after.total_ns / (double)RECOVERY_MS,
                         (double)before.total_ns / (double)RECOVERY_MS);
}

static void judge_bytes(recovery_run *r, enum recovery_rule rule, const char *what, uint64_t before,
                        uint64_t after, uint64_t constant)
{
    (void)recovery_judge(r, rule, is_as_before(before, after, constant),
                         "%llu bytes %s, instead of %llu", (unsigned long long)after, what,
                         (unsigned long long)before);
}

/* A strong key lists its last writers. A write that meets another may be stored twice more: with
 * its promise, and by a second attempt. */
static uint64_t free_bytes(const recovery_run *r)
{
    uint64_t alone = sum(&r->before, 1u << RECOVERY_STRONG_PUT, ALL_MACHINES).count;
    uint64_t crowded =
        sum(&r->before, 1u << RECOVERY_CONTEND | 1u << RECOVERY_ADD, ALL_MACHINES).count;

    return BYTES_FREE +
           REPLICAS * (alone * WRITERS_BYTES + 2 * crowded * (r->plan.value_len + WRITERS_BYTES));
}

/* lib/OVERLOAD.md states this limit: after a conflict over distance, each write of a strong key may
 * be stored twice. A fault causes such conflicts for all keys that are written often. */
static uint64_t promised_bytes(const recovery_run *r)
{
    const recovery_plan *p = &r->plan;

    if (p->act != RECOVERY_BUSY_WATCH || p->feed_space != RECOVERY_STRONG)
        return 0;
    return sum(&r->before, 1u << RECOVERY_FEED, ALL_MACHINES).count * REPLICAS *
           (p->feed_key_len + p->value_len);
}

void recovery_judge_costs(recovery_run *r)
{
    const recovery_measurement *before = &r->before, *after = &r->after;
    uint64_t trip_ns = free_trip_ns(&r->plan);

    for (enum recovery_kind kind = 0; kind < RECOVERY_KINDS; kind++) {
        /* A writer may have to wait for the two round trips of each writer. */
        if (kind == RECOVERY_CONTEND || kind == RECOVERY_ADD) {
            judge_time(r, kind, ALL_MACHINES, 2 * r->plan.writers * (trip_ns + TIME_FREE_NS));
            continue;
        }
        for (unsigned i = 0; i < r->plan.machines; i++)
            judge_time(r, kind, 1u << i,
                       trip_ns + (kind == RECOVERY_EVENT ? EVENT_FREE_NS : TIME_FREE_NS));
    }
    /* Each pair of replicas has one comparison in a measurement. It may list the keys that keep
     * changing. */
    judge_bytes(r, RECOVERY_RULE_SENT, "are sent", before->sent, after->sent,
                free_bytes(r) + (uint64_t)REPLICA_PAIRS * r->plan.feed_keys * r->plan.feed_key_len);
    judge_bytes(r, RECOVERY_RULE_WRITTEN, "go to the logs", before->logged, after->logged,
                free_bytes(r) + promised_bytes(r));
    /* A flush and a compaction of everything may fall into either measurement. */
    judge_bytes(r, RECOVERY_RULE_WRITTEN, "go to tables", before->rewritten, after->rewritten,
                2 * after->stored);
}

void recovery_judge_health(recovery_run *r, enum recovery_rule rule)
{
    const unsigned askers[] = {r->plan.faults[0].machine, r->plan.machines - 1};

    for (size_t i = 0; i < sizeof askers / sizeof *askers; i++) {
        kv_health health = KV_HEALTH_INIT;
        int err =
            kv_cluster_health(r->db[askers[i]][RECOVERY_AVAILABLE], NULL, &health, NULL, NULL);

        (void)recovery_judge(r, rule, !err && health.problems == 0, "machine %u reports: %s",
                             askers[i], err ? kv_error_detail() : health.why);
    }
}
