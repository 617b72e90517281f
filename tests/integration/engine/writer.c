/*
 * See writer.h.
 */
#include "integration/engine/writer.h"

#include <criterion/criterion.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <kv.h>

#include "integration/engine/kill_shared.h"
#include "support/check.h"
#include "support/child.h"
#include "support/rng.h"
#include "support/tmpdir.h"

#define ACKS_MAX       3000 /* most acknowledgements before a kill */
#define VIEWS_PER_LIFE 8u   /* of the writer */

typedef struct fixture {
    char dir[256], data[300], file[300], worker[320];
    char library[300]; /* directory of a released libkv.so; "": none */
    kill_shared *shared;
    kvt_rng rng;
    uint64_t seed;
    bool mapped; /* the next worker uses KV_MAP_FILES */
} fixture;

static void fixture_init(fixture *s, uint64_t seed, const char *release)
{
    const char *bin = getenv("KVT_BIN_DIR");
    int fd;

    cr_assert(bin, "KVT_BIN_DIR is set by the Makefile");
    kvt_tmpdir(s->dir, sizeof s->dir);
    (void)snprintf(s->data, sizeof s->data, "%s/data", s->dir);
    (void)snprintf(s->file, sizeof s->file, "%s/shared", s->dir);
    s->library[0] = '\0';
    if (release)
        (void)snprintf(s->library, sizeof s->library, "%s/../../../released/%s", bin, release);
    (void)snprintf(s->worker, sizeof s->worker, "%s/kill_worker", release ? s->library : bin);
    fd = open(s->file, O_RDWR | O_CREAT, 0600);
    cr_assert(fd >= 0 && ftruncate(fd, sizeof *s->shared) == 0);
    s->shared = mmap(NULL, sizeof *s->shared, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    cr_assert(s->shared != MAP_FAILED);
    (void)close(fd);
    s->seed = seed;
    kvt_rng_init(&s->rng, seed);
}

static void fixture_deinit(fixture *s)
{
    (void)munmap(s->shared, sizeof *s->shared);
    kvt_rmtree(s->dir);
}

static pid_t start(const fixture *s, int durability)
{
    char text[16], flags[16];
    const char *argv[] = {s->worker, s->data, s->file, text, flags, NULL};

    (void)snprintf(text, sizeof text, "%d", durability);
    (void)snprintf(flags, sizeof flags, "%d", s->mapped ? KV_MAP_FILES : 0);
    return kvt_child_start(argv, s->library[0] ? s->library : NULL);
}

static uint64_t total_acked(const fixture *s)
{
    uint64_t sum = 0;

    for (int t = 0; t < KILL_THREADS; t++)
        sum += atomic_load(&s->shared->acked[t]);
    return sum;
}

/* Waits until the writer has acknowledged `acks` more writes. */
static void await_acks(const fixture *s, pid_t pid, uint64_t acks)
{
    uint64_t until = total_acked(s) + acks;
    bool ended = false;
    int status = 0;

    while (!ended && total_acked(s) < until) {
        sched_yield();
        ended = kvt_child_has_ended(pid, &status);
    }
    cr_assert(!ended, "the writer ended by itself: status %d, error %d: %s", status,
              atomic_load(&s->shared->failed), s->shared->detail);
}

static void kill_after(const fixture *s, pid_t pid, uint64_t acks)
{
    await_acks(s, pid, acks);
    kvt_child_kill(pid);
}

static void expect_value(const fixture *s, kv *db, kv_result *r, const char *key, size_t key_len,
                         int thread, uint64_t version)
{
    char value[KILL_VALUE_MAX];
    size_t len = kill_value(value, thread, version);
    int err = kv_get(db, key, key_len, NULL, r);

    cr_assert(err == KV_OK, "seed %llu: %s: %s %s", (unsigned long long)s->seed, key,
              kv_strerror(err), kv_error_detail());
    cr_assert(r->values[0].len == len && memcmp(r->values[0].data, value, len) == 0,
              "seed %llu: %s has another value than version %llu", (unsigned long long)s->seed, key,
              (unsigned long long)version);
}

/* Checks the newest version of a thread: it is at least acked, and it has been begun. */
static uint64_t judge_thread(const fixture *s, kv *db, kv_result *r, int thread, uint64_t acked)
{
    uint64_t begun = atomic_load(&s->shared->begun[thread]), found = 0;
    char key[KILL_KEY_MAX];
    size_t len = kill_counter_key(key, thread);
    int err = kv_get(db, key, len, NULL, r);

    cr_assert(err == KV_OK || (err == KV_ENOTFOUND && acked == 0), "seed %llu: %s: %s",
              (unsigned long long)s->seed, key, kv_strerror(err));
    if (err == KV_OK)
        found = strtoull(r->values[0].data, NULL, 10);
    cr_assert(found >= acked && found <= begun,
              "seed %llu: thread %d acknowledged %llu, had begun %llu, and %llu is there",
              (unsigned long long)s->seed, thread, (unsigned long long)acked,
              (unsigned long long)begun, (unsigned long long)found);
    for (uint64_t v = found > KILL_KEEP ? found - KILL_KEEP + 1 : 1; v <= found; v++)
        expect_value(s, db, r, key, kill_entry_key(key, thread, v), thread, v);
    for (uint64_t v = found > KILL_KEEP + 20 ? found - KILL_KEEP - 20 : 1; v + KILL_KEEP <= found;
         v++)
        cr_assert(kv_get(db, key, kill_entry_key(key, thread, v), NULL, r) == KV_ENOTFOUND,
                  "seed %llu: %s came back", (unsigned long long)s->seed, key);
    cr_assert(kv_get(db, key, kill_entry_key(key, thread, found + 1), NULL, r) == KV_ENOTFOUND,
              "seed %llu: %s is there without its counter", (unsigned long long)s->seed, key);
    return found;
}

static void judge(fixture *s)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    kv *db;
    int err;

    o.memory = 4u << 20;
    err = kv_open(s->data, &o, &db);
    cr_assert(err == KV_OK, "seed %llu: %s: %s", (unsigned long long)s->seed, kv_strerror(err),
              kv_error_detail());
    for (int t = 0; t < KILL_THREADS; t++) {
        uint64_t found = judge_thread(s, db, &r, t, atomic_load(&s->shared->acked[t]));

        atomic_store(&s->shared->acked[t], found); /* the next writer continues from this version */
        atomic_store(&s->shared->begun[t], found);
    }
    kv_result_free(&r);
    cr_assert(kv_close(db) == KV_OK);
}

void kvt_kill_again_and_again(uint64_t seed, int durability, uint64_t kills)
{
    fixture s;

    fixture_init(&s, seed, NULL);
    for (uint64_t i = 0; i < kills; i++) {
        s.mapped = kvt_rng_below(&s.rng, 2) == 0;
        kill_after(&s, start(&s, durability),
                   1 + kvt_rng_below(&s.rng, durability == KV_DISK ? ACKS_MAX / 10 : ACKS_MAX));
        judge(&s);
    }
    fixture_deinit(&s);
}

/* --- frozen views ------------------------------------------------------------------------- */

static void count_attempt(void *attempts, int level, const char *line)
{
    (void)level;
    if (strstr(line, "freeze-spoiled"))
        ++*(unsigned *)attempts;
}

/* Opens a view, lets the writer go on, and judges the view and its checkpoint. Returns the number
 * of attempts. */
static unsigned judge_view(fixture *s, pid_t pid, uint64_t acks)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    uint64_t acked[KILL_THREADS];
    unsigned attempts = 1;
    char path[300];
    kv *view, *copy;

    o.flags = KV_FROZEN | (kvt_rng_below(&s->rng, 2) ? KV_MAP_FILES : 0);
    o.memory = 4u << 20; /* as the writer's */
    o.log = count_attempt;
    o.user = &attempts;
    for (int t = 0; t < KILL_THREADS; t++)
        acked[t] = atomic_load(&s->shared->acked[t]);
    OK(kv_open(s->data, &o, &view));
    await_acks(s, pid, acks);
    (void)snprintf(path, sizeof path, "%s/copy", s->dir);
    OK(kv_checkpoint(view, path));
    OK(kv_open(path, NULL, &copy));
    for (int t = 0; t < KILL_THREADS; t++) {
        uint64_t found = judge_thread(s, view, &r, t, acked[t]);

        cr_assert_eq(judge_thread(s, copy, &r, t, found), found);
    }
    kv_result_free(&r);
    OK(kv_close(view));
    OK(kv_close(copy));
    OK(kv_remove(path));
    return attempts;
}

/* Requires that the writer keeps out other writers, and readers that are not frozen. */
static void expect_locked(const fixture *s, pid_t pid)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    await_acks(s, pid, 1);
    cr_assert_eq(kv_open(s->data, &o, &db), KV_EINUSE);
    o.flags = KV_READ_ONLY;
    cr_assert_eq(kv_open(s->data, &o, &db), KV_EINUSE);
}

void kvt_read_beside_writer(uint64_t seed, const char *release, unsigned views)
{
    unsigned repeated = 0, most = 0;
    fixture s;

    fixture_init(&s, seed, release);
    for (unsigned life = 0; life * VIEWS_PER_LIFE < views; life++) {
        bool syncs = life % 3 == 2;
        pid_t pid;

        s.mapped = !release && life % 2 == 1;
        pid = start(&s, syncs ? KV_DISK : KV_OS);
        await_acks(&s, pid, life == 0); /* later, the first view meets the writer's recovery */
        for (unsigned i = 0; i < VIEWS_PER_LIFE; i++) {
            unsigned attempts = judge_view(&s, pid, kvt_rng_below(&s.rng, syncs ? 30 : ACKS_MAX));

            repeated += attempts > 1;
            most = attempts > most ? attempts : most;
        }
        expect_locked(&s, pid);
        kill_after(&s, pid, 1);
    }
    fprintf(stderr,
            "real_threads: %u frozen views beside %llu writes of %s; %u repeated, at most %u "
            "attempts\n",
            views, (unsigned long long)total_acked(&s), release ? release : "this version",
            repeated, most);
    fixture_deinit(&s);
}
