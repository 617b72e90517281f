/*
 * Runs the comparison: decides which rows are measured, in which order, with how many records and
 * how much memory. A row is one workload with a number of threads. Rows are organized in groups,
 * and those of a group use the same stores one after the other.
 */
#include "engines/engines.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/memory_limit.h"
#include "engines/report.h"
#include "engines/schedule.h"

#define GROUP_ROWS_MAX 40u
#define DATA_SPACE     2u /* upper bound for the size of a store, relative to its initial data */

/* For groups in which the system limits the memory: the limit of a process, and the maximum number
 * of reads. */
#define CONFINED_BYTES(memory) (2 * (memory) + ((size_t)32 << 20))
#define CONFINED_READS         10000u

typedef struct group {
    const char *name;
    const char *what;
    size_t value_size;
    unsigned times, part; /* number of records: --num * times / part */
    bool fits;            /* the budget is four times the data; otherwise a tenth of it */
    bool compressed;
    bool confined; /* the limit includes the system's page cache */
    /* If not 0, the group counts written bytes: its data is `times` the budget, which is this by
     * default, and its one writer waits for the background work. It runs only if it is named. */
    size_t paced_memory;
    engine_row rows[GROUP_ROWS_MAX]; /* the last one has 0 threads */
} group;

static const group groups[] = {
    {.name = "memory",
     .what = "values of 100 bytes, all in memory",
     .value_size = 100,
     .times = 1,
     .part = 1,
     .fits = true,
     .rows = {{ENGINE_FILLSEQ, 1},     {ENGINE_FILLBATCH, 1},   {ENGINE_FILLSYNC, 1},
              {ENGINE_FILLSYNC, 8},    {ENGINE_FILLRANDOM, 4},  {ENGINE_FILLRANDOM, 1},
              {ENGINE_READRANDOM, 1},  {ENGINE_READRANDOM, 2},  {ENGINE_READRANDOM, 4},
              {ENGINE_READZIPF, 1},    {ENGINE_READZIPF, 4},    {ENGINE_READMISSING, 1},
              {ENGINE_READMISSING, 4}, {ENGINE_SEEK, 1},        {ENGINE_SEEK, 4},
              {ENGINE_SCAN, 1},        {ENGINE_OVERWRITE, 1},   {ENGINE_OVERWRITE, 2},
              {ENGINE_OVERWRITE, 4},   {ENGINE_YCSB_A, 1},      {ENGINE_YCSB_B, 1},
              {ENGINE_YCSB_C, 1},      {ENGINE_YCSB_F, 1},      {ENGINE_YCSB_E, 1},
              {ENGINE_REOPEN, 1},      {ENGINE_READWRITING, 4}, {ENGINE_YCSB_A, 4},
              {ENGINE_YCSB_B, 4},      {ENGINE_YCSB_C, 4},      {ENGINE_YCSB_F, 4},
              {ENGINE_YCSB_E, 4},      {ENGINE_DELETE, 1},      {ENGINE_KINDS, 0}}},
    {.name = "large",
     .what = "values of 1 KiB, all in memory",
     .value_size = 1024,
     .times = 1,
     .part = 8,
     .fits = true,
     .rows = {{ENGINE_FILLSEQ, 1},
              {ENGINE_FILLRANDOM, 1},
              {ENGINE_READRANDOM, 1},
              {ENGINE_READRANDOM, 4},
              {ENGINE_READZIPF, 1},
              {ENGINE_SEEK, 1},
              {ENGINE_SCAN, 1},
              {ENGINE_OVERWRITE, 1},
              {ENGINE_OVERWRITE, 4},
              {ENGINE_YCSB_A, 4},
              {ENGINE_DELETE, 1},
              {ENGINE_KINDS, 0}}},
    {.name = "cold",
     .what = "values of 100 bytes, ten times the memory",
     .value_size = 100,
     .times = 4,
     .part = 1,
     .rows = {{ENGINE_FILLSETTLE, 1},
              {ENGINE_READRANDOM, 1},
              {ENGINE_READRANDOM, 4},
              {ENGINE_READZIPF, 1},
              {ENGINE_READMISSING, 1},
              {ENGINE_SEEK, 1},
              {ENGINE_SCAN, 1},
              {ENGINE_YCSB_A, 4},
              {ENGINE_OVERWRITE, 1},
              {ENGINE_KINDS, 0}}},
    {.name = "packed",
     .what = "values of 100 bytes, compressed, ten times the memory",
     .value_size = 100,
     .times = 2,
     .part = 1,
     .compressed = true,
     .rows = {{ENGINE_FILLRANDOM, 1}, {ENGINE_READRANDOM, 1}, {ENGINE_SCAN, 1}, {ENGINE_KINDS, 0}}},
    {.name = "tight",
     .what = "values of 100 bytes, ten times the memory, which also limits the system's cache",
     .value_size = 100,
     .times = 8,
     .part = 1,
     .confined = true,
     .rows = {{ENGINE_READRANDOM, 1},
              {ENGINE_READZIPF, 4},
              {ENGINE_READMISSING, 1},
              {ENGINE_SEEK, 1},
              {ENGINE_KINDS, 0}}},
    {.name = "queue",
     .what = "values of 100 bytes, put at the tail and taken from the head",
     .value_size = 100,
     .times = 1,
     .part = 1,
     .fits = true,
     .rows = {{ENGINE_QUEUE, 1}, {ENGINE_LONG_QUEUE, 1}, {ENGINE_KINDS, 0}}},
    {.name = "accounts",
     .what = "balances of 8 bytes, changed in pairs by transactions",
     .value_size = sizeof(int64_t),
     .times = 1,
     .part = 1,
     .fits = true,
     .rows = {{ENGINE_TRANSFER, 1},
              {ENGINE_TRANSFER, 4},
              {ENGINE_TRANSFER_SYNC, 1},
              {ENGINE_TRANSFER_SYNC, 4},
              {ENGINE_KINDS, 0}}},
    {.name = "crash",
     .what = "values of 100 bytes, opened after their writer was killed",
     .value_size = 100,
     .times = 1,
     .part = 1,
     .fits = true,
     .rows = {{ENGINE_RECOVER, 1}, {ENGINE_KINDS, 0}}},
    {.name = "grown",
     .what = "values of 100 bytes, 100 times the memory; puts wait for compactions",
     .value_size = 100,
     .times = 100,
     .paced_memory = (size_t)4 << 20,
     .rows = {{ENGINE_FILLRANDOM, 1}, {ENGINE_KINDS, 0}}},
    {.name = "blobs",
     .what = "values of 100 KB, 30 times the memory; puts wait for compactions",
     .value_size = 100000,
     .times = 30,
     .paced_memory = (size_t)16 << 20,
     .rows = {{ENGINE_FILLRANDOM, 1}, {ENGINE_OVERWRITE, 1}, {ENGINE_KINDS, 0}}},
};

#define GROUPS (sizeof groups / sizeof *groups)

/** Returns whether a list contains the row, with or without its number of threads. */
static bool answers(engine_row row, const char *list)
{
    char name[32];
    snprintf(name, sizeof name, "%s:%u", engine_row_name(row.kind), row.threads);
    return options_names(list, engine_row_name(row.kind)) || options_names(list, name);
}

static bool is_selected(const options *o, const group *g)
{
    return o->groups == NULL ? g->paced_memory == 0 : options_names(o->groups, g->name);
}

static void print_rows(void)
{
    for (size_t i = 0; i < GROUPS; i++) {
        fprintf(stderr, "%s:", groups[i].name);
        for (const engine_row *r = groups[i].rows; r->threads > 0; r++)
            fprintf(stderr, " %s:%u", engine_row_name(r->kind), r->threads);
        fprintf(stderr, "\n");
    }
}

/** Checks that each word of --rows matches a row of the selected groups. Otherwise a misspelled
 *  name would be ignored without a message. */
static bool check_rows(const options *o)
{
    char word[32];
    for (const char *at = o->rows; at != NULL && *at != '\0'; at += *at == ',') {
        size_t len = strcspn(at, ",");
        bool known = false;
        snprintf(word, sizeof word, "%.*s", (int)len, at);
        for (size_t i = 0; i < GROUPS; i++)
            for (const engine_row *r = groups[i].rows; r->threads > 0; r++)
                known = known || (is_selected(o, &groups[i]) && answers(*r, word));
        if (!known) {
            fprintf(stderr, "kv_bench: no such row in these groups: %s\n", word);
            print_rows();
            return false;
        }
        at += len;
    }
    return true;
}

/** Sets the parameters that are the same for all engines in a group. */
static void measure_out(const options *o, const group *g, engine_store *s, engine_amount *e)
{
    size_t memory = o->memory > 0 ? o->memory : g->paced_memory;
    uint64_t records = g->paced_memory > 0
                           ? (uint64_t)memory * g->times / (RECORD_KEY_LEN + g->value_size)
                           : o->num * g->times / g->part;
    if (records < 2)
        records = 2;
    uint64_t data = records * (RECORD_KEY_LEN + g->value_size);
    if (memory == 0)
        memory = (size_t)(g->fits ? data * 4 : data / 10);
    memset(s, 0, sizeof *s);
    s->seed = o->seed;
    s->paced = g->paced_memory > 0;
    s->value_size = g->value_size;
    s->settings =
        (engine_settings){.memory = memory < ENGINE_MEMORY_LEAST ? ENGINE_MEMORY_LEAST : memory,
                          .compressed = g->compressed,
                          .transactions = engine_is_transfer(g->rows[0].kind),
                          .small_cache = g->confined,
                          .data_bytes = data * DATA_SPACE};
    *e = (engine_amount){.records = records,
                         .sync_records = o->sync_num,
                         .reads = o->reads,
                         .write_rate = o->write_rate,
                         .warms = g->fits};
    if (g->confined) {
        e->confined = CONFINED_BYTES(s->settings.memory);
        e->reads = e->reads < CONFINED_READS ? e->reads : CONFINED_READS;
    }
}

/** Returns the round with the median rate; of an even number of rounds, the lower of the middle
 *  two. */
static const engine_outcome *median(const engine_outcome *rounds, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        unsigned slower = 0;
        for (unsigned j = 0; j < count; j++) {
            double difference = engine_rate(&rounds[j]) - engine_rate(&rounds[i]);
            slower += difference < 0 || (difference <= 0 && j < i);
        }
        if (slower == (count - 1) / 2)
            return &rounds[i];
    }
    return rounds;
}

static bool run_row(engine_schedule *t, engine_report *r, const group *g, engine_row row)
{
    engine_line lines[ENGINES];
    size_t count = 0;
    unsigned rounds = t->options->repeat;
    for (unsigned round = 0; round < rounds; round++)
        if (!engine_schedule_run(t, row, round))
            return false;
    for (unsigned i = 0; i < ENGINES; i++)
        if (t->takes_part[i])
            lines[count++] =
                (engine_line){engine_all[i], t->outcomes[i], median(t->outcomes[i], rounds)};
    engine_report_row(r, g->name, row, lines, count);
    return true;
}

static bool run_group(engine_schedule *t, engine_report *r, const group *g)
{
    static engine_store s;
    const char *wanted = t->options->rows;
    engine_amount e;
    bool any = false;
    for (const engine_row *row = g->rows; row->threads > 0; row++)
        any = any || answers(*row, wanted);
    if (!any)
        return true;
    if (g->confined && !memory_limit_available()) {
        fprintf(stderr,
                "kv_bench: left out, because only a privileged user with memory cgroups can limit "
                "the system's cache: %s\n",
                g->name);
        return true;
    }
    measure_out(t->options, g, &s, &e);
    engine_report_group(r, g->name, g->what, &s, &e);
    bool ok = engine_schedule_start(t, &s, &e);
    for (const engine_row *row = g->rows; ok && row->threads > 0; row++)
        if (answers(*row, wanted))
            ok = run_row(t, r, g, *row);
    return engine_schedule_stop(t) && ok;
}

bool engine_run(const options *o)
{
    static engine_report r;
    engine_schedule *t = check_rows(o) ? engine_schedule_new(o) : NULL;
    if (t == NULL)
        return false;
    bool ok = engine_report_begin(&r, t);
    for (size_t i = 0; ok && i < GROUPS; i++)
        if (is_selected(o, &groups[i]))
            ok = run_group(t, &r, &groups[i]);
    ok = engine_report_end(&r, ok) && ok;
    return engine_schedule_free(t) && ok;
}
