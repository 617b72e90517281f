/*
 * Runs the comparison of --cluster: decides which systems are measured, in what, and in which
 * order.
 *
 * 1. All systems are started twice: once with writes that survive a crash of the process (KV_OS),
 *    and once with writes that survive power loss (KV_DISK). For each figure the systems are
 *    measured one after the other, seconds apart, because the speed of disks and shared machines
 *    drifts. The other systems are idle meanwhile; the cost of an idle system is measured first.
 * 2. Gets do not depend on durability. They are measured once, with all systems running, and read
 *    what the earlier puts have written.
 *    A strong keyspace writes new keys in two rounds, and keys that the same node has written last
 *    in one. So it has a row for each.
 * 3. Clients of one record are measured only with the systems whose answers are linearizable. One
 *    of the figures is a counter, which must have the right value afterwards. So must the number
 *    that kv_add() changes in a strong keyspace, and the sum of those that transactions change.
 * 4. System calls are counted during a separate short load, because counting slows the system down.
 * 5. With --repeat the systems take turns in each figure, and the round with the median rate
 *    counts.
 * 6. Then one node is killed while requests are in flight (outage.h).
 * 7. Finally libkv is measured alone, from the point of view of its host (host.h),
 *    and with watches (watches.h).
 * 8. A system settles before each figure. With --fill, a figure of puts overwrites every record,
 *    and lasts until the system has settled again. That covers a whole compaction cycle, because
 *    libkv merges all its runs before the replaced values are as large as the data.
 */
#include "cluster/cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "cluster/grpc.h"
#include "cluster/host.h"
#include "cluster/nodes.h"
#include "cluster/outage.h"
#include "cluster/process.h"
#include "cluster/report.h"
#include "cluster/system.h"
#include "cluster/watches.h"
#include "common/interrupts.h"
#include "system/base/base.h"

#define WARM_NS      (200 * KVI_MS_NS)
#define TRACE_NS     (100 * KVI_MS_NS)
#define PASS_MAX_NS  (600 * KVI_MINUTE_NS) /* for one put of each record */
#define FILL_FLIGHT  64
#define IDLE_S       1
#define ACCOUNTS     10000 /* the records of the transactions */
#define UPDATED_KEYS 4     /* of CLUSTER_UPDATES, for each request in flight */
#define SHARED_KEYS  3     /* one for each cluster_shared that has one record */
#define SYSTEMS_MAX  8
#define UPKEEP_MAX   (2 * SYSTEMS_MAX)
#define PATH_SPACE   4096

static const size_t sizes[] = {100, 1024};
static const unsigned flights[] = {1, 16, 64};

#define SIZES   (sizeof sizes / sizeof *sizes)
#define FLIGHTS (sizeof flights / sizeof *flights)

enum who { BARE, LIBKV, TUNED, TLS, STRONG, SERIAL, REDIS, ETCD };

/** One of the systems, with one way of generating load. */
typedef struct system_variant {
    enum who who;
    enum cluster_load_mode way;
    const char *name;
    unsigned least; /* minimum number of requests in flight for which this makes sense */
} system_variant;

static const system_variant contestants[] = {
    {BARE, CLUSTER_PLAIN, "bare exchange", 1},
    {LIBKV, CLUSTER_PLAIN, "libkv", 1},
    {LIBKV, CLUSTER_R1, "libkv, r = 1", 1},
    {LIBKV, CLUSTER_WIDE, "libkv, all nodes", 64},
    {TUNED, CLUSTER_PLAIN, "libkv, tuned", 1},
    {TUNED, CLUSTER_R1, "libkv, tuned, r = 1", 1},
    {TLS, CLUSTER_PLAIN, "libkv, TLS", 1},
    {STRONG, CLUSTER_PLAIN, "strong", 1},
    {STRONG, CLUSTER_UPDATES, "strong, updates", 1},
    {STRONG, CLUSTER_WIDE, "strong, all nodes", 64},
    {SERIAL, CLUSTER_PLAIN, "serializable", 1},
    {SERIAL, CLUSTER_FOLLOWER, "serializable, follower", 1},
    {SERIAL, CLUSTER_WIDE, "serializable, all nodes", 64},
    {REDIS, CLUSTER_PLAIN, "redis", 1},
    {REDIS, CLUSTER_WIDE, "redis, 16 at once", 16},
    {ETCD, CLUSTER_PLAIN, "etcd", 1},
    {ETCD, CLUSTER_FOLLOWER, "etcd, follower", 1},
};

#define CONTESTANTS (sizeof contestants / sizeof *contestants)

typedef struct comparison {
    const options *options;
    place place;
    char node[PATH_SPACE];                /* path of the node program */
    bool counts;                          /* system calls can be counted */
    cluster_system *systems[SYSTEMS_MAX]; /* NULL: not installed or not selected */
    bool up[SYSTEMS_MAX];
    uint64_t written[SYSTEMS_MAX][SIZES]; /* records written since the system was started */
    uint64_t added[SYSTEMS_MAX][CLUSTER_TRANSACTIONS + 1]; /* the sum of each kind of counters */
    /* The rounds of the current figure. */
    load_outcome outcomes[CONTESTANTS][BENCH_REPEAT_MAX];
    cluster_row rounds[CONTESTANTS][BENCH_REPEAT_MAX];
    load_outcome spare;
    cluster_cost upkeep[UPKEEP_MAX];
    size_t upkeeps;
} comparison;

/* ---- which systems ---------------------------------------------------------------------- */

static bool is_wanted(const comparison *c, const char *figure)
{
    return options_names(c->options->figures, figure);
}

static cluster_system *make_system(const comparison *c, enum who who)
{
    const cluster_kv_options kv_setup = {.program = c->node,
                                         .memory = c->options->memory,
                                         .strong = who == STRONG,
                                         .serializable = who == SERIAL,
                                         .tuned = who == TUNED,
                                         .tls = who == TLS};
    switch (who) {
    case BARE:
        return cluster_baseline_new();
    case LIBKV:
    case TUNED:
    case TLS:
    case STRONG:
    case SERIAL:
        return cluster_kv_new(&kv_setup);
    case REDIS:
        return cluster_redis_new();
    case ETCD:
        break;
    }
    return cluster_etcd_new();
}

static bool make_systems(comparison *c)
{
    static const char *const words[SYSTEMS_MAX] = {"bare",   "libkv",        "tuned", "tls",
                                                   "strong", "serializable", "redis", "etcd"};
    static const char *const programs[SYSTEMS_MAX] = {[REDIS] = "redis-server", [ETCD] = "etcd"};
    for (enum who who = BARE; who <= ETCD; who++) {
        if (!options_names(c->options->systems, words[who]))
            continue;
        bool there = programs[who] == NULL || process_exists(programs[who]);
        there = there && (who != ETCD || grpc_is_available());
        c->systems[who] = there ? make_system(c, who) : NULL;
        if (there && c->systems[who] == NULL)
            return false;
        cluster_report_system(c->options, there ? c->systems[who]->name : words[who],
                              there ? c->systems[who]->note
                                    : "not installed: left out (make deps-bench installs it)");
    }
    return true;
}

static bool is_linearizable(enum who who)
{
    return who == STRONG || who == SERIAL || who == ETCD;
}

/** Returns whether a system is measured at this durability. The linearizable ones sync. */
static bool takes_part(const comparison *c, enum who who, bool disk)
{
    return c->systems[who] != NULL && (disk || !is_linearizable(who));
}

/** Returns whether a figure has a row for this contestant. */
static bool has_row(const comparison *c, const cluster_cell *cell, const system_variant *who)
{
    static const char *const loads[] = {[CLUSTER_PLAIN] = "plain",
                                        [CLUSTER_R1] = "plain",
                                        [CLUSTER_FOLLOWER] = "follower",
                                        [CLUSTER_WIDE] = "wide",
                                        [CLUSTER_UPDATES] = "updates"};
    if (!options_names(c->options->loads, loads[who->way]) || (who->way == CLUSTER_R1 && cell->put))
        return false;
    if (who->way == CLUSTER_UPDATES && (!cell->put || cell->shared != CLUSTER_DISTINCT))
        return false;
    if (cell->shared == CLUSTER_TRANSACTIONS)
        return c->up[who->who] && (who->who == SERIAL || who->who == ETCD) &&
               cell->in_flight >= who->least;
    if (cell->shared == CLUSTER_ADDITIONS)
        return c->up[who->who] && who->who == STRONG && cell->in_flight >= who->least;
    return c->up[who->who] && (cell->shared == CLUSTER_DISTINCT ? cell->in_flight >= who->least
                                                                : is_linearizable(who->who));
}

/* ---- one load --------------------------------------------------------------------------- */

static bool run_load(cluster_system *s, enum cluster_load_mode way, const load *l,
                     load_outcome *out)
{
    syscall_counter counter = {.count = 0};
    if (l->traced)
        syscalls_begin(&counter, s->pids, CLUSTER_PROCESSES_MAX);
    uint64_t cpu = cluster_system_cpu_ns(s);
    bool ok =
        !interrupts_pending() && s->begin(s, way, l) && s->end(s, out) && !interrupts_pending();
    if (ok && l->requests > 0) {
        uint64_t settle_ns = 0;
        ok = cluster_system_settle(s, &settle_ns);
        out->ns += settle_ns;
    }
    out->cpu_ns += cluster_system_cpu_ns(s) - cpu;
    out->syscalls += syscalls_end(&counter);
    /* A counter may be too slow for a single addition. */
    if (ok && (out->failed > 0 || (out->ops == 0 && !l->counts))) {
        fprintf(stderr, "kv_bench: %s: %s of %u in flight failed: %s\n", s->name,
                l->put ? "puts" : "gets", l->in_flight, out->error);
        return false;
    }
    return ok;
}

static load make_load(const comparison *c, const cluster_cell *cell, const system_variant *who,
                      size_t size)
{
    uint64_t written = c->written[who->who][size];
    uint64_t count = c->options->num;
    load l = {.put = cell->put,
              .in_flight = cell->in_flight,
              .stride = 1,
              .value_size = cell->value_size,
              .seed = c->options->seed,
              .base = size * count,
              .count = count,
              .keys = count,
              .first = written,
              .warm_ns = WARM_NS,
              .run_ns = c->options->seconds * KVI_SECOND_NS};
    if (!cell->put)
        l.keys = written < count ? written : count;
    if (cell->shared == CLUSTER_TRANSACTIONS) {
        l.transacts = true;
        l.base = SIZES * count + SHARED_KEYS + SIZES * UPDATED_KEYS * LOAD_IN_FLIGHT_MAX;
        l.count = l.keys = ACCOUNTS;
    } else if (cell->shared != CLUSTER_DISTINCT) {
        l.counts = cell->shared == CLUSTER_COUNTER;
        l.adds = cell->shared == CLUSTER_ADDITIONS;
        l.base = SIZES * count + cell->shared - CLUSTER_ONE_KEY; /* after all other records */
        l.count = l.keys = 1;
    } else if (who->way == CLUSTER_UPDATES) {
        l.base = SIZES * count + SHARED_KEYS + size * UPDATED_KEYS * LOAD_IN_FLIGHT_MAX;
        l.count = l.keys = UPDATED_KEYS * cell->in_flight;
        l.first = 0;
    } else if (cell->put && c->options->fill) {
        l.requests = count;
        l.warm_ns = 0;
        l.run_ns = PASS_MAX_NS;
    }
    return l;
}

/** Checks the counter. Requests without an answer at the end of a load may have changed it, too.
 *  A load of additions or transactions leaves no such request. */
static bool check_counter(comparison *c, const system_variant *who, const load *l,
                          const load_outcome *out)
{
    enum cluster_shared kind = l->transacts ? CLUSTER_TRANSACTIONS
                               : l->adds    ? CLUSTER_ADDITIONS
                                            : CLUSTER_COUNTER;
    uint64_t *known = &c->added[who->who][kind];
    uint64_t answered = *known + out->all * (l->transacts ? 2 : 1);
    *known = out->counter;
    if (out->counter >= answered && out->counter - answered <= (l->counts ? l->in_flight : 0))
        return true;
    fprintf(stderr, "kv_bench: %s: the counter is %" PRIu64 " after %" PRIu64 " additions\n",
            who->name, out->counter, answered);
    return false;
}

/** Runs a load and counts the records that exist afterwards. Loads at several nodes are not
 *  counted, because they overwrite some records and may leave gaps. */
static bool run_counted(comparison *c, const system_variant *who, size_t size, const load *l,
                        load_outcome *out)
{
    if (!run_load(c->systems[who->who], who->way, l, out))
        return false;
    if (l->counts || l->adds || l->transacts)
        return check_counter(c, who, l, out);
    if (l->put && l->count > 1 && who->way == CLUSTER_PLAIN)
        c->written[who->who][size] += out->all;
    return true;
}

/** Writes the next records, as many as a figure of puts does. */
static bool write_some(comparison *c, const cluster_cell *cell, const system_variant *who,
                       size_t size)
{
    const cluster_cell puts = {true,        cell->disk,       CLUSTER_DISTINCT,
                               FILL_FLIGHT, cell->value_size, NULL};
    const system_variant plain = {who->who, CLUSTER_PLAIN, who->name, 1};
    const load l = make_load(c, &puts, &plain, size);
    return run_counted(c, &plain, size, &l, &c->spare);
}

/** Writes each record of the transactions, so that the measured ones find them. */
static bool open_accounts(comparison *c, const cluster_cell *cell, const system_variant *who)
{
    load l = make_load(c, cell, who, 0);
    l.in_flight = FILL_FLIGHT;
    l.requests = ACCOUNTS;
    l.warm_ns = 0;
    l.run_ns = PASS_MAX_NS;
    return run_counted(c, who, 0, &l, &c->spare);
}

/** Measures one figure of one contestant. */
static bool measure(comparison *c, const cluster_cell *cell, size_t size, const system_variant *who,
                    load_outcome *out, cluster_row *row)
{
    uint64_t needed = cell->put ? 0 : 1;
    if (c->options->fill && cell->shared == CLUSTER_DISTINCT)
        needed = c->options->num;
    while (c->written[who->who][size] < needed)
        if (!write_some(c, cell, who, size))
            return false;
    if (cell->shared == CLUSTER_TRANSACTIONS && c->added[who->who][cell->shared] == 0 &&
        !open_accounts(c, cell, who))
        return false;
    load l = make_load(c, cell, who, size);
    uint64_t ignored;
    if (!cluster_system_settle(c->systems[who->who], &ignored) ||
        !run_counted(c, who, size, &l, out))
        return false;
    *row = cluster_row_of(who->name, out);
    row->judged = who->who >= LIBKV && who->who <= SERIAL;
    row->at_follower = who->way == CLUSTER_FOLLOWER;
    row->peer = who->who > SERIAL && who->way != CLUSTER_WIDE;
    row->linearizable = is_linearizable(who->who);
    row->bare = who->who == BARE;
    if (!c->counts)
        return true;
    l = make_load(c, cell, who, size);
    l.traced = true;
    l.requests = 0;
    l.warm_ns = 0;
    l.run_ns = TRACE_NS;
    if (!run_counted(c, who, size, &l, &c->spare))
        return false;
    row->syscalls = (double)c->spare.syscalls / (double)c->spare.all;
    return true;
}

static int by_rate(const void *a, const void *b)
{
    double x = load_outcome_rate(((const cluster_row *)a)->out);
    double y = load_outcome_rate(((const cluster_row *)b)->out);
    return (x > y) - (x < y);
}

static bool measure_cell(comparison *c, const cluster_cell *cell, size_t size)
{
    unsigned rounds = c->options->repeat;
    cluster_row rows[CONTESTANTS];
    size_t count = 0;
    for (unsigned round = 0; round < rounds; round++)
        for (size_t i = 0; i < CONTESTANTS; i++)
            if (has_row(c, cell, &contestants[i]) &&
                !measure(c, cell, size, &contestants[i], &c->outcomes[i][round],
                         &c->rounds[i][round]))
                return false;
    for (size_t i = 0; i < CONTESTANTS; i++) {
        if (!has_row(c, cell, &contestants[i]))
            continue;
        qsort(c->rounds[i], rounds, sizeof *c->rounds[i], by_rate);
        rows[count++] = c->rounds[i][(rounds - 1) / 2];
    }
    if (count > 0)
        cluster_report_cell(c->options, cell, rows, count);
    return true;
}

static bool is_selected(const options *o, size_t value_size, unsigned in_flight)
{
    return (o->value_size == SIZE_MAX || o->value_size == value_size) &&
           (o->in_flight == 0 || o->in_flight == in_flight);
}

/** Refuses options that select no figure. */
static bool check_selection(const options *o)
{
    for (size_t i = 0; i < SIZES * FLIGHTS; i++)
        if (is_selected(o, sizes[i / FLIGHTS], flights[i % FLIGHTS]))
            return true;
    fputs("kv_bench: --value-size must be 100 or 1024, and --in-flight 1, 16 or 64\n", stderr);
    return false;
}

static bool measure_cells(comparison *c, bool put, bool disk)
{
    for (size_t s = 0; s < SIZES; s++)
        for (size_t f = 0; f < FLIGHTS; f++) {
            const cluster_cell cell = {put, disk, CLUSTER_DISTINCT, flights[f], sizes[s], NULL};
            if (is_selected(c->options, sizes[s], flights[f]) && !measure_cell(c, &cell, s))
                return false;
        }
    return true;
}

/** Measures clients that write the same record. */
static bool measure_shared(comparison *c)
{
    static const cluster_cell cells[] = {{true, true, CLUSTER_ONE_KEY, 16, 100, NULL},
                                         {true, true, CLUSTER_COUNTER, 64, 8, NULL},
                                         {true, true, CLUSTER_ADDITIONS, 1, 8, NULL},
                                         {true, true, CLUSTER_ADDITIONS, 64, 8, NULL}};
    bool shared = is_wanted(c, "shared"), add = is_wanted(c, "add");
    return (!shared || measure_cell(c, &cells[0], 0)) &&
           (!(shared || add) || measure_cell(c, &cells[1], 0)) &&
           (!add || (measure_cell(c, &cells[2], 0) && measure_cell(c, &cells[3], 0)));
}

static bool measure_transactions(comparison *c)
{
    for (size_t f = 0; f < FLIGHTS; f++) {
        const cluster_cell cell = {true, true, CLUSTER_TRANSACTIONS, flights[f], sizes[0], NULL};
        if (is_selected(c->options, sizes[0], flights[f]) && !measure_cell(c, &cell, 0))
            return false;
    }
    return true;
}

/* ---- starting and stopping -------------------------------------------------------------- */

static bool bring_up(comparison *c, bool disk)
{
    for (enum who who = BARE; who <= ETCD; who++) {
        if (!takes_part(c, who, disk))
            continue;
        c->up[who] = true;
        memset(c->written[who], 0, sizeof c->written[who]);
        memset(c->added[who], 0, sizeof c->added[who]);
        if (!c->systems[who]->start(c->systems[who], c->place.dir, disk))
            return false;
    }
    return true;
}

static void bring_down(comparison *c)
{
    for (enum who who = BARE; who <= ETCD; who++) {
        if (c->up[who])
            c->systems[who]->stop(c->systems[who]);
        c->up[who] = false;
    }
}

/** Measures the memory and processor time of all idle systems at the same time. */
static void measure_idle(comparison *c, bool disk)
{
    uint64_t cpu[SYSTEMS_MAX] = {0};
    const struct timespec pause = {IDLE_S, 0};
    for (enum who who = LIBKV; who <= ETCD; who++)
        cpu[who] = c->up[who] ? cluster_system_cpu_ns(c->systems[who]) : 0;
    nanosleep(&pause, NULL);
    for (enum who who = LIBKV; who <= ETCD; who++) {
        const cluster_system *s = c->systems[who];
        if (!c->up[who])
            continue;
        cluster_cost *u = &c->upkeep[c->upkeeps++];
        *u = (cluster_cost){.name = s->name, .disk = disk, .serve_ns = s->serve_ns};
        u->idle_ms = (double)(cluster_system_cpu_ns(s) - cpu[who]) / 1e6 / IDLE_S / CLUSTER_NODES;
        for (unsigned i = 0; i < CLUSTER_NODES; i++)
            u->resident += process_resident(s->pids[i]) / CLUSTER_NODES;
    }
}

/* ---- losing a node ---------------------------------------------------------------------- */

/** Kills a node of each system in turn. The other systems are stopped before, so that the one that
 *  recovers has the machine to itself. */
static bool measure_outages(comparison *c, bool disk)
{
    for (enum who who = LIBKV; who <= ETCD; who++) {
        cluster_system *s = c->systems[who];
        bool again = (disk && who == REDIS) || who == TLS || who == TUNED;
        if (!takes_part(c, who, disk) || again)
            continue;
        for (size_t i = 0; i < c->upkeeps; i++)
            if (c->upkeep[i].name == s->name && c->upkeep[i].disk == disk &&
                !cluster_outage_run(c->options, s, c->place.dir, &c->upkeep[i]))
                return false;
    }
    return true;
}

/* ---- the whole comparison --------------------------------------------------------------- */

static bool compare_all(comparison *c)
{
    /* If possible, the gets read the records of the unsynced puts, which saves a second fill. */
    bool gets_synced = c->systems[STRONG] != NULL || c->systems[SERIAL] != NULL ||
                       c->systems[ETCD] != NULL || !is_wanted(c, "os");
    for (unsigned disk = 0; disk < 2; disk++) {
        bool ok = bring_up(c, disk != 0);
        if (ok)
            measure_idle(c, disk != 0);
        ok = ok && (!is_wanted(c, disk != 0 ? "disk" : "os") || measure_cells(c, true, disk != 0));
        if ((disk != 0) == gets_synced && is_wanted(c, "get"))
            ok = ok && measure_cells(c, false, gets_synced);
        if (disk != 0)
            ok = ok && (!is_wanted(c, "txn") || measure_transactions(c)) && measure_shared(c);
        bring_down(c);
        if (!ok || (is_wanted(c, "loss") && !measure_outages(c, disk != 0)))
            return false;
    }
    if (c->upkeeps > 0)
        cluster_report_cost(c->options, c->upkeep, c->upkeeps);
    return (c->systems[LIBKV] == NULL || cluster_host_run(c->options, c->place.dir, c->node)) &&
           cluster_watches_run(c->options, c->place.dir, c->node);
}

bool cluster_run(const options *o)
{
    comparison *c = check_selection(o) ? calloc(1, sizeof *c) : NULL;
    if (c == NULL || !place_make(&c->place, o->db)) {
        free(c);
        return false;
    }
    interrupts_catch();
    c->options = o;
    c->counts = syscalls_available();
    bool ok = node_find_program(c->node, sizeof c->node);
    if (ok) {
        cluster_report_begin(o, c->place.dir, c->counts);
        ok = make_systems(c) && compare_all(c);
    }
    bring_down(c);
    for (enum who who = BARE; who <= ETCD; who++)
        cluster_system_free(c->systems[who]);
    bool removed = place_remove(&c->place);
    free(c);
    return ok && removed;
}
