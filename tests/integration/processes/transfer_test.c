/*
 * With real processes: a member of a KV_SERIALIZABLE cluster gets a copy of far more data than
 * its memory budget, while the others overwrite and delete that data. It keeps to its budget,
 * their writes neither fail nor stall, and all copies end with exactly the acknowledged rows.
 *
 * MEGABYTES= the size of the data (64). The budget is an eighth of it, and at most the default of
 * 64 MiB. The disk needs five times that size. SEED= other writes.
 */
#include <criterion/criterion.h>
#include <inttypes.h>
#include <stdlib.h>

#include "integration/processes/serial_members.h"
#include "support/rng.h"
#include "support/tags.h"

#define MEGABYTES_DEFAULT 64u
#define BUDGET_MIN        (UINT64_C(8) << 20)
#define BUDGET_MAX        (UINT64_C(64) << 20)
#define WRITERS           4u /* two at each of the first two members */
#define FILL_ROWS         250u
#define LOAD_ROWS         8u /* a writer owns every fourth group of so many rows */
#define READ_ROWS         50000u
#define SAMPLE_MS         10u
#define STALL_MS          (KVT_SLOW * 2000u)

/* A node under load may exceed its budget by a quarter (kv_production(7)). The allowance for stacks
 * and the allocator's gaps is that of engine/limits_test.c. */
#define RESIDENT_MAX(budget) ((budget) + (budget) / 4 + (UINT64_C(10) << 20))

typedef struct writer {
    unsigned number;
    serial_step step;
} writer;

typedef struct fixture {
    procs *m;
    unsigned copied; /* the member that gets the copy */
    kvt_rng rng;
    uint64_t budget;
    uint32_t rows, filled, version;
    uint32_t *versions; /* of each row; 0: it is deleted */
    writer writers[WRITERS];
    bool loads; /* the writers change random rows */
    uint64_t writes, longest_ns;
    uint64_t writes_amid; /* the writes between the first and the last page */
    uint64_t resident;    /* the most private memory that the copied member was seen with */
    uint64_t counted;     /* the most that its budget was seen with */
} fixture;

static fixture s;

/* --- the writers ------------------------------------------------------------------------------ */

static void written(void *user, const procs_answer *a);

/** Begins the writer's next batch, if there is one. */
static void write_next(writer *w)
{
    serial_step *step = &w->step;

    *step = (serial_step){.call = SERIAL_WRITE_ROWS, .client = w->number / 2, .id = ++s.version};
    if (s.filled < s.rows) {
        step->timeout_ms = PROCS_PATIENCE_MS / 2; /* the disk may push back on a bulk load */
        step->low = s.filled;
        step->high = s.filled = (uint32_t)kvi_min_u64(s.filled + FILL_ROWS, s.rows);
    } else if (s.loads) {
        uint32_t group = (uint32_t)kvt_rng_below(&s.rng, s.rows / (WRITERS * LOAD_ROWS));

        step->low = (group * WRITERS + w->number) * LOAD_ROWS;
        step->high = step->low + 1 + (uint32_t)kvt_rng_below(&s.rng, LOAD_ROWS);
        if (kvt_rng_below(&s.rng, 8) == 0)
            step->id = 0;
    } else {
        return;
    }
    serial_ask(s.m, w->number % 2, step, written, w);
}

static void written(void *user, const procs_answer *a)
{
    const serial_outcome *o = serial_outcome_of(a);
    writer *w = user;

    if (a->err)
        cr_assert_fail("a write at node %u, after %u of %u rows: %s: %s", w->number % 2, s.filled,
                       s.rows, kv_strerror(a->err), a->detail);
    for (uint32_t row = w->step.low; row < w->step.high; row++)
        s.versions[row] = w->step.id;
    s.writes++;
    s.longest_ns = kvi_max_u64(s.longest_ns, o->end_ns - o->begin_ns);
    write_next(w);
}

static void begin_writers(void)
{
    s.writes = s.longest_ns = 0;
    for (writer *w = s.writers; w < s.writers + WRITERS; w++) {
        w->number = (unsigned)(w - s.writers);
        write_next(w);
    }
}

static bool has_written(procs *m, void *user)
{
    return m->pending_count == 0 || s.writes > *(uint64_t *)user;
}

/* The size has no limit, so only the wait for each write has one. */
static void await_writers(void)
{
    while (s.m->pending_count > 0) {
        uint64_t writes = s.writes;

        procs_until(s.m, has_written, &writes, "a write");
    }
}

/* --- the transfer ----------------------------------------------------------------------------- */

/** Returns a size from /proc/PID/status of the copied member, in bytes. */
static uint64_t read_status(const char *field)
{
    char path[64], line[256];
    uint64_t kib = 0;
    FILE *f;

    (void)snprintf(path, sizeof path, "/proc/%d/status", (int)s.m->nodes[s.copied].pid);
    f = fopen(path, "r");
    while (f && fgets(line, sizeof line, f))
        if (strncmp(line, field, strlen(field)) == 0)
            kib = strtoull(line + strlen(field), NULL, 10);
    if (f)
        (void)fclose(f);
    if (kib == 0)
        cr_assert_fail("%s has no %s", path, field);
    return kib << 10;
}

/* Mapped pages of the log and of the program do not count, because the kernel can reclaim them. The
 * kernel keeps no peak without them. */
static void sample_memory(void)
{
    const uint64_t end_ms = procs_now_ms() + SAMPLE_MS;

    s.resident = kvi_max_u64(s.resident, read_status("RssAnon:"));
    while (procs_now_ms() < end_ms)
        procs_turn(s.m, SAMPLE_MS);
}

/* Only pages count as progress, and a transfer that begins again and again fetches too many. */
static void await_transfer(void)
{
    uint64_t fetched = 0, first_writes = 0, progress_ms = procs_now_ms();
    const uint64_t least = (uint64_t)s.rows * SERIAL_ROW_BYTES / 2;

    while (fetched < least || !procs_logged(s.m, s.copied, "copy-transferred")) {
        const kv_statistics figures = procs_statistics(s.m, s.copied);
        const uint64_t now = figures.copied_bytes;

        s.counted = kvi_max_u64(s.counted, figures.memory_used);
        if (now > fetched) {
            first_writes = fetched == 0 ? s.writes : first_writes;
            s.writes_amid = s.writes - first_writes;
            progress_ms = procs_now_ms();
        }
        fetched = now;
        if (procs_now_ms() > progress_ms + PROCS_PATIENCE_MS || fetched > 4 * least)
            cr_assert_fail("the transfer does not end: it has fetched %llu MB",
                           (unsigned long long)fetched / 1000000);
        sample_memory();
    }
}

static void compare_copy(unsigned node)
{
    for (uint32_t low = 0; low < s.rows; low += READ_ROWS) {
        const uint32_t high = (uint32_t)kvi_min_u64(low + READ_ROWS, s.rows);
        const serial_step step = {
            .call = SERIAL_READ_ROWS, .low = low, .high = high < s.rows ? high : UINT32_MAX};
        uint64_t digest = 0;

        for (uint32_t row = low; row < high; row++)
            digest += serial_row_digest(row, s.versions[row]);
        cr_assert(serial_call(s.m, node, &step)->digest == digest,
                  "node %u has other rows from %u to %u than were written", node, low, high);
    }
}

static void report(uint64_t spent_ms)
{
    (void)fprintf(stderr,
                  "[----] serializable_processes: %u MB in %" PRIu64 " ms; %" PRIu64
                  " writes, %" PRIu64 " amid the pages, the longest %" PRIu64 " ms\n",
                  s.rows / (1000000 / SERIAL_ROW_BYTES), spent_ms, s.writes, s.writes_amid,
                  (uint64_t)(s.longest_ns / KVI_MS_NS));
    (void)fprintf(stderr,
                  "[----] serializable_processes: budget %" PRIu64 " KiB; at most %" PRIu64
                  " counted, %" PRIu64 " resident, %" PRIu64 " with mapped files\n",
                  s.budget >> 10, s.counted >> 10, s.resident >> 10, read_status("VmHWM:") >> 10);
}

/* The load goes on until the member serves and has its share of the ring, because a join changes
 * the voters only after the transfer. */
static void copy_under_load(void)
{
    const serial_step read = {.call = SERIAL_READ_ROWS, .high = 1};
    const uint64_t begin_ms = procs_now_ms();
    uint64_t spent_ms;

    s.loads = true;
    begin_writers();
    procs_open(s.m, s.copied);
    await_transfer();
    spent_ms = procs_now_ms() - begin_ms;
    serial_await_ring(s.m, s.m->count);
    (void)serial_call(s.m, s.copied, &read);
    sample_memory();
    s.loads = false;
    await_writers();
    report(spent_ms);
}

static void fill_and_copy(void)
{
    begin_writers();
    await_writers();
    copy_under_load();
    for (unsigned node = 0; node < s.m->count; node++)
        compare_copy(node);
#ifndef KVT_SANITIZED /* sanitizers keep freed memory */
    cr_assert(s.resident <= RESIDENT_MAX(s.budget), "the copied member has exceeded its budget");
#endif
    /* A small transfer is shorter than STALL_MS, so only the count shows a stall in it. */
    cr_assert(s.writes_amid > WRITERS && s.longest_ns <= STALL_MS * KVI_MS_NS,
              "the writes of the others have stalled");
    procs_free(s.m);
    free(s.versions);
}

static void set_up(unsigned nodes)
{
    const uint64_t bytes = kvt_env_u64("MEGABYTES", MEGABYTES_DEFAULT) * 1000000;

    cr_assert(bytes >= MEGABYTES_DEFAULT * 1000000, "less data would prove nothing");
    s = (fixture){.m = serial_new(nodes),
                  .copied = nodes - 1,
                  .budget = kvi_min_u64(kvi_max_u64(bytes / 8, BUDGET_MIN), BUDGET_MAX),
                  .rows = (uint32_t)(bytes / SERIAL_ROW_BYTES)};
    s.versions = calloc(s.rows, sizeof *s.versions);
    cr_assert(s.versions);
    kvt_rng_init(&s.rng, kvt_env_u64("SEED", 1));
    for (unsigned node = 0; node < s.m->count; node++)
        s.m->nodes[node].setup.memory = (size_t)s.budget;
}

Test(serializable_processes, a_member_joins_under_load, TAGS(clock), .fini = procs_fini,
     .timeout = 7200)
{
    set_up(4);
    for (unsigned node = 0; node < s.copied; node++)
        procs_open(s.m, node);
    serial_await_ring(s.m, s.copied);
    fill_and_copy();
}

Test(serializable_processes, a_member_returns_after_the_log_was_trimmed, TAGS(clock),
     .fini = procs_fini, .timeout = 7200)
{
    set_up(3);
    procs_open_all(s.m);
    serial_await_ring(s.m, s.m->count);
    procs_kill(s.m, s.copied);
    /* The end of a transfer at its join must not pass for that of the next. */
    cr_assert(remove(s.m->nodes[s.copied].setup.log) == 0);
    fill_and_copy();
}
