/*
 * kv_frames: plays the game of examples/recipes/frames.c in $TMPDIR, with libkv's submitted
 * requests, and with the blocking calls of several engines. `make bench-frames` runs it on a
 * throttled disk.
 *
 *   kv_frames FRAMES.tsv SECONDS [NAME...]
 *
 * 1. A cgroup limits the game and its page cache to a tenth of the data. The game begins right
 *    after the store was opened, with empty caches.
 * 2. The time of a frame is the elapsed time of the game's thread, without its sleep. It includes
 *    all calls of kv_step() up to the next frame. A late frame delays the following ones.
 * 3. Each world is audited after the game.
 * 4. The NAME `gets` measures cached gets (cached_gets.h), for half of the time in each case.
 *
 * Each phase has a process of its own. The linker passes kv_step(), ppoll() and game_done() through
 * the functions __wrap_…, so the recipe runs unchanged.
 */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../examples/recipes/game_store.h"
#include "common/interrupts.h"
#include "common/latency.h"
#include "common/memory_limit.h"
#include "common/record.h"
#include "common/temp_store.h"
#include "frames/blocking.h"
#include "frames/cached_gets.h"

#define MEMORY      (32u << 20) /* limit of the process, including its page cache */
#define BUDGET      (MEMORY / 4)
#define LOAD_BUDGET (128u << 20) /* fewer flushes, each of which waits for several syncs */
#define ACCOUNTS    ((uint32_t)(10 * MEMORY / GAME_ACCOUNT_BYTES))
#define SAVE_FRAMES (15 * GAME_HZ)
#define SECONDS_MAX 3600u
#define MANY_KEYS   100u
#define WORLD       "world"

typedef struct contender {
    const char *name, *title;
    const engine_ops *ops;
    uint8_t submits; /* the durability of its submitted requests; 0: its calls block */
} contender;

static const contender contenders[] = {
    {"libkv", "libkv, submitted", &engine_kv, KV_OS},
    {"synced", "libkv, submitted and synced", &engine_kv, KV_DISK},
    {"blocking", "libkv, blocking", &engine_kv, 0},
    {"leveldb", "LevelDB", &engine_leveldb, 0},
    {"lmdb", "LMDB", &engine_lmdb, 0},
};
#define CONTENDERS  (sizeof contenders / sizeof *contenders)
#define CACHED_GETS (1u << CONTENDERS) /* the bit of "gets" in the result of choose() */

/** The state that the phases of a contender share. */
static struct trial {
    const contender *who;
    uint64_t frames, slept_ns, many_ns[2];
    game game;
    game_start_fn *start;
    uint64_t began_ns[GAME_PLAYERS];
    enum cached_gets_load load;
    uint8_t mode;
    latency steps, actions, gets;
    uint64_t frame_ns[SECONDS_MAX * GAME_HZ];
} * t;

/* --- measuring the recipe ----------------------------------------------------------------- */

typedef int step_fn(kv *db, uint64_t budget_ns);
typedef int ppoll_fn(struct pollfd *fds, nfds_t count, const struct timespec *wait,
                     const sigset_t *signals);
step_fn __real_kv_step, __wrap_kv_step;
ppoll_fn __real_ppoll, __wrap_ppoll;
game_start_fn __real_game_done, __wrap_game_done;

int __wrap_kv_step(kv *db, uint64_t budget_ns)
{
    uint64_t began = clock_ns();
    int err = __real_kv_step(db, budget_ns);
    latency_add(&t->steps, clock_ns() - began);
    return err;
}

int __wrap_ppoll(struct pollfd *fds, nfds_t count, const struct timespec *wait,
                 const sigset_t *signals)
{
    uint64_t began = clock_ns();
    int ready = __real_ppoll(fds, count, wait, signals);
    t->slept_ns += clock_ns() - began;
    return ready;
}

static void start_timed(game *g, game_player *p)
{
    t->began_ns[p - g->players] = clock_ns();
    t->start(g, p);
}

void __wrap_game_done(game *g, game_player *p)
{
    latency_add(&t->actions, clock_ns() - t->began_ns[p - g->players]);
    __real_game_done(g, p);
}

/* --- the phases --------------------------------------------------------------------------- */

static blocking_store open_world(bool create, bool measured)
{
    const engine_settings s = {.memory = measured ? BUDGET : LOAD_BUDGET,
                               .small_cache = measured,
                               .data_bytes = ACCOUNTS * GAME_ACCOUNT_BYTES};
    return blocking_open(t->who->ops, WORLD, &s, create);
}

static void create(void)
{
    blocking_store b = open_world(true, false);
    blocking_create_world(&b, ACCOUNTS);
    if (b.ops->flush != NULL)
        MUST(b.ops->flush(b.db));
    blocking_close(&b);
    b = open_world(false, false); /* flushes the log of LevelDB */
    blocking_close(&b);
}

static int evict_file(const char *path, const struct stat *status, int type)
{
    (void)status;
    if (type != FTW_F)
        return 0;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    EXPECT(fd >= 0 && fsync(fd) == 0 && posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED) == 0);
    return close(fd);
}

static void empty_page_cache(void)
{
    EXPECT(ftw(WORLD, evict_file, 1) == 0);
}

static void play_frames(game *g)
{
    t->start = g->start;
    g->start = start_timed;
    for (uint64_t next = clock_ns(); g->frame < t->frames && !interrupts_pending();) {
        uint64_t began = clock_ns();
        next = (began > next + NS_PER_MS ? began : next) + GAME_FRAME_NS;
        t->slept_ns = 0;
        game_play_frame(g);
        if (t->who->submits)
            game_store_serve_until(g, (int64_t)next);
        t->frame_ns[g->frame - 1] = clock_ns() - began - t->slept_ns;
        clock_sleep_until(next);
    }
}

static kv_options submitting_options(void)
{
    kv_options o = KV_OPTIONS_INIT;
    o.memory = BUDGET;
    o.durability = t->who->submits;
    o.compression = KV_COMPRESS_NONE;
    o.mode = t->mode;
    return o;
}

static void play(void)
{
    game *g = &t->game;
    empty_page_cache();
    EXPECT(memory_limit_set(MEMORY));
    if (t->who->submits) {
        game_store_open(g, WORLD, submitting_options());
        play_frames(g);
        game_store_close(g);
    } else {
        static blocking_store b;
        b = open_world(false, true);
        g->store = &b;
        g->start = blocking_act;
        play_frames(g);
        blocking_close(&b);
    }
}

static void get_cached(void)
{
    empty_page_cache();
    EXPECT(memory_limit_set(MEMORY));
    cached_gets_measure(&t->game, WORLD, submitting_options(), t->load, t->frames, &t->gets);
}

/** Times kv_get_many() right after opening, and then with other keys and an empty page cache. */
static void get_many(void)
{
    game_key texts[MANY_KEYS];
    kv_slice keys[MANY_KEYS];
    int codes[MANY_KEYS];
    blocking_store b = open_world(false, true);
    for (unsigned call = 0; call < 2; call++) {
        for (unsigned i = 0; i < MANY_KEYS; i++) {
            texts[i] = game_key_of((uint32_t)(record_random(call, i) % ACCOUNTS), GAME_CHARACTER);
            keys[i] = (kv_slice){texts[i].text, GAME_KEY_LEN};
        }
        empty_page_cache();
        uint64_t began = clock_ns();
        MUST(kv_get_many(b.db, keys, MANY_KEYS, NULL, NULL, codes));
        t->many_ns[call] = clock_ns() - began;
        for (unsigned i = 0; i < MANY_KEYS; i++)
            MUST(codes[i]);
    }
    blocking_close(&b);
}

static void audit(void)
{
    blocking_store b = open_world(false, false);
    blocking_audit(&b, &t->game);
    blocking_close(&b);
}

static void run_phase(void (*phase)(void))
{
    int status = 1;
    fflush(NULL);
    pid_t pid = fork();
    EXPECT(pid >= 0);
    if (pid == 0) {
        phase();
        _exit(0);
    }
    (void)TEMP_FAILURE_RETRY(waitpid(pid, &status, 0));
    memory_limit_remove(pid);
    if (status != 0 || interrupts_pending()) {
        fprintf(stderr, "kv_frames: %s has failed or was interrupted\n", t->who->title);
        exit(1);
    }
}

/* --- the report --------------------------------------------------------------------------- */

static double ms_at(const latency *l, double share)
{
    return (double)(share < 1 ? latency_percentile(l, share) : l->max) / 1e6;
}

static void report(FILE *values)
{
    static latency frames;
    unsigned late = 0;
    latency_init(&frames);
    for (uint64_t i = 0; i < t->frames; i++) {
        latency_add(&frames, t->frame_ns[i]);
        late += t->frame_ns[i] > GAME_FRAME_NS;
        fprintf(values, "%s\t%.4f\t%.4f\n", t->who->name, (double)i / GAME_HZ,
                (double)t->frame_ns[i] / 1e6);
    }
    printf("| %s | %.2f | %.2f | %.2f | %.1f | %u | ", t->who->title, ms_at(&frames, 0.5),
           ms_at(&frames, 0.99), ms_at(&frames, 0.999), ms_at(&frames, 1), late);
    if (t->who->submits)
        printf("%.2f ", ms_at(&t->steps, 0.999));
    printf("| %u | %.1f | %.0f |\n", (unsigned)t->actions.count, ms_at(&t->actions, 0.5),
           ms_at(&t->actions, 0.99));
}

/** Returns a bit for each named contender: all bits if there is no name, 0 if one is unknown. */
static unsigned choose(char **names)
{
    unsigned chosen = *names ? 0 : ~0u;
    for (; *names; names++) {
        size_t i = 0;
        while (i < CONTENDERS && strcmp(*names, contenders[i].name) != 0)
            i++;
        if (i == CONTENDERS && strcmp(*names, "gets") != 0)
            return 0;
        chosen |= 1u << i;
    }
    return chosen;
}

static void begin_trial(const contender *who, uint64_t frames)
{
    memset(t, 0, sizeof *t);
    t->who = who;
    t->frames = frames;
    t->game.accounts = ACCOUNTS;
    t->game.save_frames = SAVE_FRAMES;
}

static void run_cached_gets(uint64_t frames)
{
    static const char *const loads[CACHED_GETS_LOADS] = {
        "nothing", "30 cold logins a second", "60 synced saves a second", "the synced game"};
    const contender *synced = &contenders[1];
    puts("\n| a cached get in ms, beside | stepped p50 | p99 | p99.9 | threaded p50 | p99 | p99.9 |"
         "\n|---|--:|--:|--:|--:|--:|--:|");
    begin_trial(synced, frames);
    run_phase(create);
    for (enum cached_gets_load load = 0; load < CACHED_GETS_LOADS; load++) {
        printf("| %s |", loads[load]);
        for (unsigned threaded = 0; threaded < 2; threaded++) {
            begin_trial(synced, frames);
            t->load = load;
            t->mode = threaded ? KV_THREADED : KV_STEPPED;
            run_phase(get_cached);
            printf(" %.2f | %.2f | %.2f |", ms_at(&t->gets, 0.5), ms_at(&t->gets, 0.99),
                   ms_at(&t->gets, 0.999));
        }
        puts("");
    }
    EXPECT(place_remove_store(WORLD));
}

static void run_all(unsigned chosen, uint64_t frames, FILE *values)
{
    uint64_t many_ns[2] = {0};
    puts("| times in ms | frame p50 | p99 | p99.9 | longest | late frames | `kv_step()` p99.9 "
         "| actions | p50 | p99 |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|");
    for (size_t i = 0; i < CONTENDERS; i++) {
        if (!(chosen & 1u << i))
            continue;
        if (contenders[i].ops->open == NULL) {
            printf("%s was missing at build time: make deps-bench\n", contenders[i].title);
            continue;
        }
        begin_trial(&contenders[i], frames);
        run_phase(create);
        run_phase(play);
        if (i == 0) {
            run_phase(get_many);
            memcpy(many_ns, t->many_ns, sizeof many_ns);
        }
        run_phase(audit);
        report(values);
        EXPECT(place_remove_store(WORLD));
    }
    if (many_ns[0] > 0)
        printf("\nkv_get_many() of %u cold keys: %.0f ms right after opening, then %.0f ms\n",
               MANY_KEYS, (double)many_ns[0] / 1e6, (double)many_ns[1] / 1e6);
}

int main(int argc, char **argv)
{
    char *end = NULL;
    unsigned long seconds = argc >= 3 ? strtoul(argv[2], &end, 10) : 0;
    if (seconds == 0 || seconds > SECONDS_MAX || *end != '\0' || choose(argv + 3) == 0) {
        fprintf(stderr,
                "usage: kv_frames FRAMES.tsv SECONDS [libkv|synced|blocking|leveldb|lmdb|gets]...\n"
                "SECONDS is 1 to %u.\n",
                SECONDS_MAX);
        return 2;
    }
    FILE *values = fopen(argv[1], "we");
    if (values == NULL) {
        perror(argv[1]);
        return 1;
    }
    t = mmap(NULL, sizeof *t, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    EXPECT(t != MAP_FAILED);
    interrupts_catch();
    recipe_begin();
    if (choose(argv + 3) & ~CACHED_GETS)
        run_all(choose(argv + 3), seconds * GAME_HZ, values);
    if (choose(argv + 3) & CACHED_GETS)
        run_cached_gets(seconds * GAME_HZ / 2);
    EXPECT(fclose(values) == 0);
    return 0;
}
