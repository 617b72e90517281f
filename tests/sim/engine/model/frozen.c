/*
 * The frozen views of a twin (KV_FROZEN). Each reader is another process on the writer's disk.
 *
 * 1. A tick comes before each change of the disk, and after each operation. A reader may begin or
 *    continue its kv_open() at any tick, and may pause before any of its file calls.
 * 2. That call runs on a thread of its own, but only one thread runs at a time. So the seed decides
 *    the schedule.
 * 3. A view is judged some ticks later, between two operations. It must be one state of the array,
 *    with all writes that were complete when it began. So must its checkpoint.
 * 4. A reader pauses too seldom to earn KV_EBUSY.
 */
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/model/impl.h"
#include "sim/sim_disk.h"
#include "support/reader_fs.h"

#define READERS       12u
#define PAUSES_MAX    8u
#define TICKS_BITS    9u /* of the longest pause */
#define IDLE_TICKS    32u
#define UPSET_ONE_IN  40u /* odds of a restart, flush, sync or compaction after an operation */
#define READER_MEMORY (64u << 20)

typedef struct reader {
    kvt_twin *m;
    enum { IDLE, OPENING, OPEN } phase;
    uint64_t ticks; /* until its next turn */
    uint64_t pauses, pause_one_in;
    uint64_t least_seq;
    kvi_sim_env env; /* its own disk takes the checkpoint */
    kvt_reader_fs fs;
    pthread_t thread;
    sem_t turn, paused;
    kv *db;
} reader;

/** The fields of the simulated disk that belong to a process. */
typedef struct process {
    kvi_sim_fs_faults faults;
    kvi_sim_fs_counts counts;
    size_t open_dirs, open_files;
    bool in_hook;
} process;

typedef struct kvt_readers {
    reader at[READERS];
    process waiting; /* the readers while the writer runs, and the reverse */
} kvt_readers;

/* --- the schedule ------------------------------------------------------------------------- */

static void switch_process(kvt_twin *m)
{
    kvi_sim_fs *fs = m->m.env.fs;
    process next = m->readers->waiting;

    m->readers->waiting =
        (process){fs->faults, fs->counts, fs->open_dirs, fs->open_files, fs->in_hook};
    fs->faults = next.faults;
    fs->counts = next.counts;
    fs->open_dirs = next.open_dirs;
    fs->open_files = next.open_files;
    fs->in_hook = next.in_hook;
}

static void hand_over(sem_t *other, sem_t *own)
{
    (void)sem_post(other);
    while (sem_wait(own) != 0)
        ;
}

static uint64_t draw_ticks(kvt_twin *m)
{
    return kvt_twin_draw(m, UINT64_C(2) << kvt_twin_draw(m, TICKS_BITS));
}

/* Logs change most often, so most pauses come at their calls. */
static void maybe_pause(kvt_reader_fs *fs, const char *name)
{
    reader *r = KVI_CONTAINER_OF(fs, reader, fs);

    if (r->pauses == 0 || !kvt_twin_one_in(r->m, r->pause_one_in * (strstr(name, ".log") ? 1 : 4)))
        return;
    r->pauses--;
    hand_over(&r->paused, &r->turn);
}

static void note_event(void *user, int level, const char *line)
{
    kvt_twin *m = user;

    m->spoiled += strstr(line, "freeze-spoiled") != NULL;
    if (level <= KV_LOG_WARN)
        (void)kvt_twin_fail(m, "a frozen view or its checkpoint warns: %s", line);
}

static int open_as(reader *r, const char *path, uint32_t flags, kv **out)
{
    kv_options o = KV_OPTIONS_INIT;

    o.flags = flags;
    o.memory = READER_MEMORY;
    kvt_secrecy_apply(&r->env, kvt_secrecy_all_keys(), &o);
    return kvi_api_open(path, &o, &r->env.os, NULL, out);
}

static void *open_view(void *user)
{
    reader *r = user;

    while (sem_wait(&r->turn) != 0)
        ;
    (void)kvt_twin_expect(r->m, "opening a frozen view",
                          open_as(r, KVT_STORE_PATH, KV_FROZEN, &r->db), KV_OK);
    r->pauses = 0;
    r->phase = OPEN;
    (void)sem_post(&r->paused);
    return NULL;
}

/** Returns the sequence that a view must have if it begins now. The array learns of a write only
 *  after its call, so the engine gives the closer bound. */
static uint64_t promised_seq(const kvt_twin *m)
{
    kvi_lsm *l = m->m.db ? m->m.db->store->lsm : NULL;

    if (!l)
        return m->h.last_seq[m->h.writes];
    return l->log ? atomic_load(&l->published) : atomic_load(&l->flushed_seq);
}

static void begin_reader(kvt_twin *m, reader *r)
{
    bool failed;

    *r = (reader){.m = m, .phase = OPENING, .least_seq = promised_seq(m)};
    r->pauses = kvt_twin_draw(m, PAUSES_MAX + 1);
    r->pause_one_in = 2 + kvt_twin_draw(m, 20);
    failed = kvi_sim_env_init(&r->env, kvt_machine_mem(), kvt_rng_next(&m->rng));
    kvt_reader_fs_init(&r->fs, KVT_STORE_PATH, m->m.env.os.fs, r->env.os.fs);
    r->fs.before = maybe_pause;
    r->env.os.fs = &r->fs.base;
    r->env.os.mem = kvt_machine_mem(); /* the simulated allocator would fill each memtable */
    r->env.os.clock = m->m.env.os.clock;
    r->env.os.log = note_event;
    r->env.os.log_user = m;
    failed = failed || sem_init(&r->turn, 0, 0) || sem_init(&r->paused, 0, 0) ||
             pthread_create(&r->thread, NULL, open_view, r);
    KVI_ASSERT(!failed);
}

/** Lets the reader run until it pauses, or until its kv_open() has returned. */
static void give_turn(kvt_twin *m, reader *r)
{
    switch_process(m);
    hand_over(&r->turn, &r->paused);
    if (r->phase == OPEN)
        (void)pthread_join(r->thread, NULL);
    switch_process(m);
    r->ticks = draw_ticks(m);
}

static void tick(void *user, kvi_sim_fs *fs, uint64_t n)
{
    kvt_twin *m = user;

    (void)fs;
    (void)n;
    for (reader *r = m->readers->at; r < m->readers->at + READERS; r++) {
        if (r->ticks > 0 && --r->ticks > 0)
            continue;
        if (r->phase == IDLE)
            begin_reader(m, r);
        if (r->phase == OPENING)
            give_turn(m, r);
    }
}

/* --- judging ------------------------------------------------------------------------------ */

/* A restored backup is also written to, and opened again. */
static bool check_checkpoint(kvt_twin *m, reader *r, uint64_t state)
{
    kv_statistics s = KV_STATISTICS_INIT;
    uint64_t seq = m->h.last_seq[state];
    bool good = EXPECT(m, KV_OK, kv_stats, r->db, &s);
    int err = CALL(m, kv_checkpoint)(r->db, "copy");

    if (err == KV_EREADONLY && s.old_secret_bytes > 0) /* only the writer can convert the store */
        return good;
    good = good && kvt_twin_expect(m, "the checkpoint of a frozen view", err, KV_OK);
    for (unsigned life = 0; good && life < 2; life++) {
        kv *copy = NULL;

        good = kvt_twin_expect(m, "opening the checkpoint of a frozen view",
                               open_as(r, "copy", KV_MUST_EXIST, &copy), KV_OK) &&
               (kvi_lsm_last_seq(copy->store->lsm) == seq + life ||
                kvt_twin_fail(m, "the checkpoint of a frozen view has another sequence")) &&
               (life > 0 || kvt_twin_check_state(m, "the checkpoint of a frozen view", copy, state,
                                                 kvt_machine_now_ms(&m->m))) &&
               EXPECT(m, KV_OK, kv_put, copy, "k", 1, "v", 1, NULL, NULL);
        good = EXPECT(m, KV_OK, kv_close, copy) && good;
    }
    return good;
}

static bool check_view(kvt_twin *m, reader *r)
{
    uint64_t seq = kvi_lsm_last_seq(r->db->store->lsm), state;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    if (seq < r->least_seq)
        return kvt_twin_fail(m, "a frozen view lacks acknowledged writes");
    if (!kvt_history_find_seq(&m->h, seq, &state))
        return kvt_twin_fail(m, "a frozen view ends within a write");
    while (state < m->h.writes && m->h.last_seq[state + 1] == seq) /* an earlier ingestion */
        state++;
    m->views++;
    return kvt_twin_check_state(m, "a frozen view", r->db, state, kvt_machine_now_ms(&m->m)) &&
           EXPECT(m, KV_EREADONLY, kv_delete, r->db, "k", 1, NULL, NULL) &&
           (!kvt_twin_one_in(m, 16) || EXPECT(m, KV_OK, kv_verify, r->db, &report)) &&
           (!kvt_twin_one_in(m, 8) || check_checkpoint(m, r, state));
}

static void end_reader(kvt_twin *m, reader *r)
{
    switch_process(m);
    if (r->db && !m->why[0])
        (void)check_view(m, r);
    (void)EXPECT(m, KV_OK, kv_close, r->db);
    switch_process(m);
    if (r->fs.refused > 0)
        (void)kvt_twin_fail(m, "a frozen view has tried to change or lock the directory");
    kvi_sim_env_deinit(&r->env);
    (void)sem_destroy(&r->turn);
    (void)sem_destroy(&r->paused);
    r->phase = IDLE;
    r->ticks = kvt_twin_draw(m, IDLE_TICKS);
}

bool kvt_twin_freeze(kvt_twin *m)
{
    static bool (*const upsets[])(kvt_twin *, uint64_t) = {kvt_twin_restart, kvt_twin_flush,
                                                           kvt_twin_sync, kvt_twin_compact};

    if (!m->readers) {
        /* Without a log, a view could otherwise have a state from before this call. */
        if (m->plan.options.durability == KV_MEMORY && !kvt_twin_flush(m, 0))
            return false;
        m->readers = calloc(1, sizeof *m->readers);
        KVI_ASSERT(m->readers);
        kvi_sim_fs_set_hook(m->m.env.fs, tick, m);
    }
    tick(m, NULL, 0);
    for (reader *r = m->readers->at; r < m->readers->at + READERS; r++)
        if (r->phase == OPEN && r->ticks == 0)
            end_reader(m, r);
    return !m->why[0] && (!kvt_twin_one_in(m, UPSET_ONE_IN) ||
                          upsets[kvt_twin_draw(m, sizeof upsets / sizeof *upsets)](m, 0));
}

bool kvt_twin_close_views(kvt_twin *m)
{
    if (!m->readers)
        return true;
    kvi_sim_fs_set_hook(m->m.env.fs, NULL, NULL);
    for (reader *r = m->readers->at; r < m->readers->at + READERS; r++) {
        while (r->phase == OPENING)
            give_turn(m, r);
        if (r->phase == OPEN)
            end_reader(m, r);
    }
    if (m->readers->waiting.open_dirs + m->readers->waiting.open_files > 0)
        (void)kvt_twin_fail(m, "a frozen view has left a file open");
    free(m->readers);
    m->readers = NULL;
    return !m->why[0];
}
