/*
 * The rates and latencies that kvctl dashboard plots, from the differences between two polls.
 *
 * 1. A member counts only if it has answered both polls, and its counters have not begun again.
 *    So a node that joins, returns or restarts causes no peak.
 * 2. A percentile is that of the measurements of all members between the two polls.
 */
#include "dashboard.h"

#include <math.h>

enum {
    GETS,
    WRITES,
    FORWARDED,
    READS,
    PROPOSALS,
    FAILURES,
    MESSAGES,
    SENT_BYTES,
    LOG_BYTES,
    RATES
};
enum { GET, PUT, SYNC, FORWARD, LATENCIES };
enum { ANSWER = RATES + 2 * LATENCIES, HINTS, SERIES };

/* The rates per second, two percentiles of each latency and the slowest answer in seconds, and the
   number of hints. */
static const char *const NAMES[] = {
    "gets",       "writes",      "forwarded",   "reads",   "proposals", "failures", "messages",
    "sent_bytes", "log_bytes",   "get_p50",     "get_p99", "put_p50",   "put_p99",  "sync_p50",
    "sync_p99",   "forward_p50", "forward_p99", "answer",  "hints"};

static_assert(sizeof NAMES / sizeof *NAMES == SERIES && SERIES == DASHBOARD_SERIES,
              "each series has a name");

typedef struct figures {
    uint64_t counts[RATES];
    const kv_latency *latencies[LATENCIES];
} figures;

static figures figures_of(const kv_statistics *s)
{
    return (figures){.counts = {[GETS] = s->gets,
                                [WRITES] = s->puts + s->deletes,
                                [FORWARDED] = s->forwards_served,
                                [READS] = s->reads_served,
                                [PROPOSALS] = s->proposals_served,
                                [FAILURES] = s->failed_unavailable + s->failed_uncertain +
                                             s->failed_busy + s->failed_storage,
                                [MESSAGES] = s->messages_received,
                                [SENT_BYTES] = s->bytes_sent,
                                [LOG_BYTES] = s->log_bytes},
                     .latencies = {[GET] = &s->get_latency,
                                   [PUT] = &s->put_latency,
                                   [SYNC] = &s->sync_latency,
                                   [FORWARD] = &s->forward_latency}};
}

static void add(double *sum, double value)
{
    *sum = isnan(*sum) ? value : *sum + value;
}

static void add_latency(kv_latency *sum, const kv_latency *before, const kv_latency *now)
{
    for (size_t i = 0; i < KV_LATENCY_BUCKETS; i++) {
        if (now->buckets[i] > before->buckets[i]) {
            sum->buckets[i] += now->buckets[i] - before->buckets[i];
            sum->count += now->buckets[i] - before->buckets[i];
        }
    }
    if (now->max_ns > sum->max_ns)
        sum->max_ns = now->max_ns;
}

static void add_member(double *values, kv_latency *sums, const dashboard_node *before,
                       const dashboard_node *now)
{
    figures a = figures_of(&before->stats), b = figures_of(&now->stats);
    double seconds = (double)(now->answered_ns - before->answered_ns) / 1e9;

    for (size_t i = 0; i < RATES; i++)
        if (b.counts[i] < a.counts[i])
            return;
    for (size_t i = 0; i < RATES; i++)
        add(&values[i], (double)(b.counts[i] - a.counts[i]) / seconds);
    for (size_t i = 0; i < LATENCIES; i++)
        add_latency(&sums[i], a.latencies[i], b.latencies[i]);
}

void dashboard_history_add(dashboard_history *history, const dashboard_poll *before,
                           const dashboard_poll *now)
{
    struct dashboard_point *point = &history->points[history->added++ % DASHBOARD_POINTS];
    kv_latency sums[LATENCIES] = {{0}};
    double *values = point->values;

    point->time_ms = now->time_ms;
    for (size_t i = 0; i < DASHBOARD_SERIES; i++)
        values[i] = NAN;
    for (size_t i = 0; i < now->members.count; i++) {
        const kv_member *old = kvctl_member_with(&before->members, now->members.at[i].node);
        const dashboard_node *n = &now->nodes[i];
        double answer = (double)n->answer_ns / 1e9;

        if (!n->up)
            continue;
        add(&values[HINTS], (double)n->stats.hints);
        if (isnan(values[ANSWER]) || answer > values[ANSWER])
            values[ANSWER] = answer;
        if (old && before->nodes[old - before->members.at].up)
            add_member(values, sums, &before->nodes[old - before->members.at], n);
    }
    for (size_t i = 0; i < LATENCIES; i++) {
        if (sums[i].count > 0) {
            values[RATES + 2 * i] = (double)kv_latency_percentile(&sums[i], 50) / 1e9;
            values[RATES + 2 * i + 1] = (double)kv_latency_percentile(&sums[i], 99) / 1e9;
        }
    }
}

json_t *dashboard_history_json(const dashboard_history *history)
{
    uint64_t first = history->added > DASHBOARD_POINTS ? history->added - DASHBOARD_POINTS : 0;
    json_t *times = json_array(), *all = json_pack("{so}", "time_ms", times);

    for (uint64_t at = first; at < history->added; at++)
        json_array_append_new(times, json_integer(history->points[at % DASHBOARD_POINTS].time_ms));
    for (size_t i = 0; i < DASHBOARD_SERIES; i++) {
        json_t *series = json_array();

        for (uint64_t at = first; at < history->added; at++) {
            double value = history->points[at % DASHBOARD_POINTS].values[i];

            json_array_append_new(series, isfinite(value) ? json_real(value) : json_null());
        }
        json_object_set_new(all, NAMES[i], series);
    }
    return all;
}
