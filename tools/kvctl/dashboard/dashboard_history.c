/*
 * The rates and latencies that kvctl dashboard plots, from the differences between two polls.
 *
 * 1. A member counts only if it has answered both polls, and its counters have not begun again.
 *    So a node that joins, returns or restarts causes no peak.
 * 2. A percentile is that of the measurements of all members between the two polls.
 * 3. Requests are counted by their outcome, which only their origin knows: a member for those of
 *    its own program, and a client in its reports. What a replica is asked may yet fail.
 */
#include "dashboard.h"

#include <math.h>

enum { GETS, WRITES, FAILURES, READS, STORED, PROPOSALS, MESSAGES, SENT_BYTES, LOG_BYTES, RATES };
enum { GET, WRITE, SYNC, LATENCIES };
enum { ANSWER = RATES + 2 * LATENCIES, HINTS, BEHIND, SERIES };

/* The rates per second, two percentiles of each latency and the slowest answer in seconds, the
   number of hints, and the commits that the slowest copy lacks. */
static const char *const NAMES[] = {"gets",      "writes",   "failures",   "reads",     "stored",
                                    "proposals", "messages", "sent_bytes", "log_bytes", "get_p50",
                                    "get_p99",   "put_p50",  "put_p99",    "sync_p50",  "sync_p99",
                                    "answer",    "hints",    "behind"};

static_assert(sizeof NAMES / sizeof *NAMES == SERIES && SERIES == DASHBOARD_SERIES,
              "each series has a name");

typedef struct figures {
    uint64_t counts[RATES];
} figures;

static figures figures_of(const kv_statistics *s)
{
    return (figures){{[GETS] = s->gets + s->client_gets,
                      [WRITES] = s->puts + s->deletes + s->client_writes,
                      [FAILURES] = s->failed_unavailable + s->failed_uncertain + s->failed_busy +
                                   s->failed_storage + s->client_failures,
                      [READS] = s->reads_served,
                      [STORED] = s->forward_latency.count,
                      [PROPOSALS] = s->proposals_served,
                      [MESSAGES] = s->messages_received,
                      [SENT_BYTES] = s->bytes_sent,
                      [LOG_BYTES] = s->log_bytes}};
}

static void raise_to(double *highest, double value)
{
    if (isnan(*highest) || value > *highest)
        *highest = value;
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

static void add_latencies(kv_latency *sums, const kv_statistics *before, const kv_statistics *now)
{
    add_latency(&sums[GET], &before->get_latency, &now->get_latency);
    add_latency(&sums[GET], &before->client_get_latency, &now->client_get_latency);
    add_latency(&sums[WRITE], &before->put_latency, &now->put_latency);
    add_latency(&sums[WRITE], &before->delete_latency, &now->delete_latency);
    add_latency(&sums[WRITE], &before->batch_latency, &now->batch_latency);
    add_latency(&sums[WRITE], &before->client_write_latency, &now->client_write_latency);
    add_latency(&sums[SYNC], &before->sync_latency, &now->sync_latency);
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
    add_latencies(sums, &before->stats, &now->stats);
}

void dashboard_history_add(dashboard_history *history, const dashboard_poll *before,
                           const dashboard_poll *now)
{
    struct dashboard_point *point = &history->points[history->added++ % DASHBOARD_POINTS];
    kv_latency sums[LATENCIES] = {{0}};
    double *values = point->values;
    bool knows_lag = true;

    point->time_ms = now->time_ms;
    for (size_t i = 0; i < DASHBOARD_SERIES; i++)
        values[i] = NAN;
    for (size_t i = 0; i < now->members.count; i++) {
        const kv_member *old = kvctl_member_with(&before->members, now->members.at[i].node);
        const dashboard_node *n = &now->nodes[i];

        if (!n->up)
            continue;
        add(&values[HINTS], (double)n->stats.hints);
        raise_to(&values[ANSWER], (double)n->answer_ns / 1e9);
        raise_to(&values[BEHIND], (double)now->members.at[i].commits_behind);
        knows_lag = knows_lag && !dashboard_is_incomplete(&now->members.at[i], n);
        if (old && before->nodes[old - before->members.at].up)
            add_member(values, sums, &before->nodes[old - before->members.at], n);
    }
    if (!knows_lag)
        values[BEHIND] = NAN;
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
