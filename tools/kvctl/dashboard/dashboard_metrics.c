/*
 * Prints a poll of kvctl dashboard in the text format of Prometheus, version 0.0.4.
 *
 * 1. The figures of the nodes come from kv_stat_at(), so a new one needs no change here.
 * 2. All samples of a metric follow its one HELP and TYPE. Units are seconds and bytes.
 * 3. A figure that is not known has no sample. In particular, a silent node has no statistics.
 */
#include "dashboard.h"

#include <stdlib.h>
#include <string.h>

#define NAME_MAX_LEN 128

/* The bounds of the histograms are the powers of two from 16 us to 17 s. kv_latency has eight
   buckets for each, and its bucket 8 * k begins at 64 << k nanoseconds. */
#define FIRST_BOUND 8
#define LAST_BOUND  28

typedef struct printer {
    FILE *out;
    const dashboard_poll *poll;
    char **labels;           /* of each member: its id and address */
    char name[NAME_MAX_LEN]; /* of the current metric */
} printer;

/** Prints a label. Its text is escaped reversibly, so different texts never get the same label. */
static void print_label(FILE *out, const char *before, const char *name, const char *text)
{
    dashboard_text escaped;
    char *printable;

    kvctl_print_escaped(dashboard_text_open(&escaped), text, strlen(text));
    printable = dashboard_text_close(&escaped);
    fprintf(out, "%s%s=\"", before, name);
    for (const char *c = printable; *c; c++) {
        if (*c == '\\' || *c == '"')
            fputc('\\', out);
        fputc(*c, out);
    }
    fputc('"', out);
    free(printable);
}

static void begin(printer *p, const char *type, const char *name, const char *help)
{
    snprintf(p->name, sizeof p->name, "kv_%s", name);
    fprintf(p->out, "# HELP %s %s\n# TYPE %s %s\n", p->name, help, p->name, type);
}

/** Prints a sample of a member up to its own labels. end_sample() prints the rest. */
static void begin_sample(const printer *p, const char *suffix, size_t member)
{
    fprintf(p->out, "%s%s{%s", p->name, suffix, p->labels[member]);
}

static void end_sample(const printer *p, uint64_t value, const char *unit)
{
    if (strcmp(unit, "ns") == 0 || strcmp(unit, "ms") == 0)
        fprintf(p->out, "} %.15g\n", (double)value / (*unit == 'n' ? 1e9 : 1e3));
    else if (value == UINT64_MAX) /* a limit that does not exist */
        fputs("} +Inf\n", p->out);
    else
        fprintf(p->out, "} %" PRIu64 "\n", value);
}

/* --- The cluster --------------------------------------------------------------------------- */

static void print_gauge(printer *p, const char *name, uint64_t value, const char *help)
{
    begin(p, "gauge", name, help);
    fprintf(p->out, "%s %" PRIu64 "\n", p->name, value);
}

static void print_health(printer *p)
{
    static const struct {
        uint32_t bit;
        const char *name;
    } PROBLEMS[] = {
        {KV_HEALTH_UNREACHABLE, "unreachable"},
        {KV_HEALTH_NO_MAJORITY, "no_majority"},
        {KV_HEALTH_REPLICAS, "replicas"},
        {KV_HEALTH_DISK, "disk"},
        {KV_HEALTH_DAMAGE, "damage"},
        {KV_HEALTH_LINKS, "links"},
        {KV_HEALTH_CLOCK, "clock"},
        {KV_HEALTH_UNKNOWN, "unknown"},
        {KV_HEALTH_CERTIFICATE, "certificate"},
        {KV_HEALTH_HANDSHAKE, "handshake"},
        {KV_HEALTH_HINTS, "hints"},
        {KV_HEALTH_FORK, "fork"},
        {KV_HEALTH_REQUESTS, "requests"},
        {KV_HEALTH_STARTING, "starting"},
    };
    const dashboard_poll *s = p->poll;

    print_gauge(p, "survey_timestamp_seconds", (uint64_t)s->time_ms / 1000,
                "When the dashboard last asked the cluster");
    print_gauge(p, "cluster_up", !s->error[0], "Whether any member answers");
    print_gauge(p, "cluster_healthy", !s->error[0] && s->health.problems == 0,
                "Whether the cluster is healthy, apart from a plan in progress");
    if (s->members.count == 0)
        return;
    begin(p, "gauge", "cluster_problem", "Whether the cluster has this kind of problem");
    for (size_t i = 0; i < sizeof PROBLEMS / sizeof *PROBLEMS; i++)
        fprintf(p->out, "%s{problem=\"%s\"} %d\n", p->name, PROBLEMS[i].name,
                (s->health.problems & PROBLEMS[i].bit) != 0);
    begin(p, "gauge", "cluster_tolerated_failures",
          "How many more members may stop before requests fail; -1 if some fail now");
    fprintf(p->out, "%s %" PRId32 "\n", p->name, s->health.tolerated_failures);
}

static void print_ring(printer *p)
{
    const kv_ring_status *r = &p->poll->ring;

    if (r->stage == 0)
        return;
    print_gauge(p, "cluster_partitions", r->ring_partitions, "Partitions of the ring");
    begin(p, "gauge", "cluster_stage", "Whether the ring is in this stage of a change");
    for (uint8_t stage = KV_RING_SETTLED; stage <= KV_RING_TURNED; stage++)
        fprintf(p->out, "%s{stage=\"%s\"} %d\n", p->name, kvctl_stage_name(stage),
                r->stage == stage);
    if (r->stage != KV_RING_MOVING && r->stage != KV_RING_TURNED)
        return;
    print_gauge(p, "plan_partitions", r->partitions, "Partitions that the plan moves");
    print_gauge(p, "plan_moved_partitions", r->partitions_moved, "Partitions that it has moved");
    print_gauge(p, "plan_bytes", r->bytes, "Estimated data that the plan moves");
    print_gauge(p, "plan_moved_bytes", r->bytes_moved, "Estimated data that it has moved");
}

static void print_keyspaces(printer *p)
{
    begin(p, "gauge", "keyspace_replicas", "Replicas of each key of a named keyspace");
    for (size_t i = 0; i < p->poll->space_count; i++) {
        fputs(p->name, p->out);
        print_label(p->out, "{", "keyspace", p->poll->spaces[i].name);
        end_sample(p, p->poll->spaces[i].n, "");
    }
}

/* --- The members --------------------------------------------------------------------------- */

/** Prints a gauge for the members. The two expressions may use the member m and its node n. */
#define PRINT_MEMBERS(p, name, is_known, value, unit, help)     \
    do {                                                        \
        begin(p, "gauge", name, help);                          \
        for (size_t i = 0; i < (p)->poll->members.count; i++) { \
            const kv_member *m = &(p)->poll->members.at[i];     \
            const dashboard_node *n = &(p)->poll->nodes[i];     \
                                                                \
            (void)m, (void)n;                                   \
            if (is_known) {                                     \
                begin_sample(p, "", i);                         \
                end_sample(p, value, unit);                     \
            }                                                   \
        }                                                       \
    } while (0)

static void print_members(printer *p)
{
    const kvctl_members *all = &p->poll->members;

    PRINT_MEMBERS(p, "up", true, n->up, "", "Whether the member has sent its statistics");
    PRINT_MEMBERS(p, "member_weight", true, m->weight, "", "Weight of the member");
    PRINT_MEMBERS(p, "member_partitions", true, m->partitions, "", "Partitions that it owns");
    PRINT_MEMBERS(p, "member_voter", true, m->voter, "", "Whether it decides on the ring");
    PRINT_MEMBERS(p, "member_refuses_writes", m->answered, m->refuses_writes, "",
                  "Whether its disk is full or has failed");
    PRINT_MEMBERS(p, "member_answer_seconds", n->up, n->answer_ns, "ns",
                  "How long the dashboard waited for its statistics");
    PRINT_MEMBERS(p, "member_certificate_end_timestamp_seconds", m->certificate_ends > 0,
                  m->certificate_ends, "", "When its certificate expires");
    begin(p, "gauge", "member_info", "State, zone and version of the member");
    for (size_t i = 0; i < all->count; i++) {
        begin_sample(p, "", i);
        print_label(p->out, ",", "state", kvctl_state_name(all->at[i].state));
        print_label(p->out, ",", "zone", all->at[i].zone);
        print_label(p->out, ",", "version", all->at[i].version);
        end_sample(p, 1, "");
    }
}

/* --- Their statistics ---------------------------------------------------------------------- */

/** Begins the metric of a figure. Its unit moves to the end: bytes_sent is kv_sent_bytes_total. */
static void begin_stat(printer *p, const kv_stat *stat)
{
    bool is_time = strcmp(stat->unit, "ns") == 0 || strcmp(stat->unit, "ms") == 0;
    bool is_counter = stat->kind == KV_STAT_COUNTER;
    dashboard_text name;
    FILE *out = dashboard_text_open(&name);

    for (const char *word = stat->name; *word;) {
        size_t len = strcspn(word, "_");

        if (len != strlen(stat->unit) || strncmp(word, stat->unit, len) != 0)
            fprintf(out, "_%.*s", (int)len, word);
        word += len + (word[len] != '\0');
    }
    fputs(is_time ? "_seconds" : strcmp(stat->unit, "bytes") == 0 ? "_bytes" : "", out);
    fputs(is_counter ? "_total" : "", out);
    begin(p,
          stat->latency ? "histogram"
          : is_counter  ? "counter"
                        : "gauge",
          dashboard_text_close(&name) + 1, stat->help);
    free(name.data);
}

static void print_histogram(const printer *p, size_t member, const kv_latency *latency)
{
    uint64_t count = 0;

    for (unsigned i = 0; i < KV_LATENCY_BUCKETS; count += latency->buckets[i++]) {
        if (i % 8 != 0 || i / 8 < FIRST_BOUND || i / 8 > LAST_BOUND)
            continue;
        begin_sample(p, "_bucket", member);
        fprintf(p->out, ",le=\"%.15g\"", (double)(UINT64_C(64) << i / 8) / 1e9);
        end_sample(p, count, "");
    }
    begin_sample(p, "_bucket", member);
    fputs(",le=\"+Inf\"", p->out);
    end_sample(p, count, "");
    begin_sample(p, "_sum", member);
    end_sample(p, latency->sum_ns, "ns");
    begin_sample(p, "_count", member);
    end_sample(p, count, "");
}

static void print_stat(const printer *p, size_t member, const kv_stat *stat)
{
    /* An id is a label, because a sample has too few digits for it. */
    bool is_id = strcmp(stat->unit, "id") == 0;

    if (stat->latency) {
        print_histogram(p, member, stat->latency);
    } else if (!is_id || stat->value != 0) {
        begin_sample(p, "", member);
        if (stat->level >= 0)
            fprintf(p->out, ",level=\"%d\"", (int)stat->level);
        if (is_id)
            fprintf(p->out, ",member=\"" KVCTL_ID "\"", stat->value);
        end_sample(p, is_id ? 1 : stat->value, stat->unit);
    }
}

static void print_statistics(printer *p)
{
    static const kv_statistics NONE = KV_STATISTICS_INIT;
    const dashboard_poll *s = p->poll;
    kv_stat stat = KV_STAT_INIT;

    for (size_t index = 0; kv_stat_at(&NONE, index, &stat) == KV_OK; index++) {
        if (stat.level <= 0)
            begin_stat(p, &stat);
        for (size_t i = 0; i < s->members.count; i++)
            if (s->nodes[i].up && kv_stat_at(&s->nodes[i].stats, index, &stat) == KV_OK)
                print_stat(p, i, &stat);
    }
}

char *dashboard_metrics(const dashboard_poll *poll)
{
    const kvctl_members *all = &poll->members;
    dashboard_text text, labels;
    printer p = {.out = dashboard_text_open(&text), .poll = poll};

    p.labels = kvctl_resize(NULL, all->count * sizeof *p.labels);
    for (size_t i = 0; i < all->count; i++) {
        fprintf(dashboard_text_open(&labels), "node=\"" KVCTL_ID "\"", all->at[i].node);
        print_label(labels.out, ",", "address", all->at[i].address);
        p.labels[i] = dashboard_text_close(&labels);
    }
    print_health(&p);
    print_ring(&p);
    print_keyspaces(&p);
    print_members(&p);
    print_statistics(&p);
    for (size_t i = 0; i < all->count; i++)
        free(p.labels[i]);
    free(p.labels);
    return dashboard_text_close(&text);
}
