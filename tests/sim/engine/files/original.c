/*
 * See original.h.
 */
#include "sim/engine/files/original.h"

#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "support/check.h"

#define VALUE_MAX   300u
#define SESSION_MAX 250u /* writes; a log segment holds about 25 */

static const kvt_key_shape key_shape = {.count = 120, .len_max = 12, .letters = 6};

int kvt_original_write(kvt_original *o, kv *db, const kv_op *op)
{
    size_t key = (size_t)kvt_original_draw(o, o->h.key_count);
    uint32_t len = (uint32_t)kvt_original_draw(o, VALUE_MAX);
    const kvi_slice name = o->h.keys[key];
    uint8_t value[VALUE_MAX];

    kvt_history_begin(&o->h, 1);
    if (kvt_original_draw(o, 8) == 0) {
        kvt_history_delete(&o->h, 0, key);
        return kv_delete(db, name.data, name.len, op, NULL);
    }
    kvt_history_put(&o->h, 0, key, len, 0);
    kvt_value_fill(value, o->h.writes, key, len);
    return kv_put(db, name.data, name.len, value, len, op, NULL);
}

/** Notes that all writes are durable. */
static void note_synced(kvt_original *o)
{
    if (o->log_synced < o->h.writes)
        o->log_checked = o->log_synced_before = o->log_synced;
    o->acked = o->synced = o->log_synced = o->h.writes;
}

/** Makes a write, and at times a flush or some background work. */
static int step(kvt_original *o, kvt_machine *m)
{
    kvi_lsm *l = m->db->store->lsm;
    const kvi_journal_position before = kvi_lsm_log_end(l);
    kvi_journal_position after;
    kv_op op = KV_OP_INIT;
    int err;

    op.durability = o->plan.options.durability;
    if (op.durability == KV_OS && kvt_original_draw(o, 20) == 0)
        op.durability = KV_DISK;
    err = kvt_original_write(o, m->db, &op);
    if (err)
        return err;
    after = kvi_lsm_log_end(l);
    o->logged[o->h.writes] = (kvt_logged){
        after.file_no, after.file_no == before.file_no ? before.at : KVI_JOURNAL_HEADER_LEN,
        after.at};
    if (op.durability != KV_MEMORY)
        o->acked = o->h.writes;
    if (op.durability == KV_DISK)
        note_synced(o);
    (void)kvi_sim_exec_run_all(&m->env.exec, (size_t)kvt_original_draw(o, 3));
    if (kvt_original_draw(o, 60) > 0)
        return KV_OK;
    err = kv_flush(m->db);
    if (!err)
        o->acked = o->synced = o->h.writes; /* the log is as it was */
    return err;
}

static void checkpoint(kvt_original *o, kvt_machine *m, const char *path, kvt_files *out)
{
    OK(kv_checkpoint(m->db, path));
    o->acked = o->synced = o->h.writes;
    kvt_files_read(out, m->env.fs, path);
}

static void back_up(kvt_original *o, kvt_machine *m)
{
    o->backup_is_checkpoint = m->db && kvt_original_draw(o, 3) == 0;
    if (o->backup_is_checkpoint)
        checkpoint(o, m, "backup", &o->backup);
    else
        kvt_files_read(&o->backup, m->env.fs, KVT_STORE_PATH);
    o->backup_acked = o->acked;
}

/** Opens the store and writes to it. backs_up: makes the backup at some moment. */
static void run_session(kvt_original *o, kvt_machine *m, bool backs_up)
{
    static const int LEVELS[] = {KV_DISK, KV_DISK, KV_OS, KV_MEMORY};
    uint64_t writes = kvt_original_draw(o, kvt_original_draw(o, 2) ? SESSION_MAX : 20) + 1;
    uint64_t backup_at = backs_up ? kvt_original_draw(o, writes) : writes;

    if (o->h.writes == 0 || kvt_original_draw(o, 4) == 0)
        o->plan.options.durability = LEVELS[kvt_original_draw(o, 4)];
    o->plan.options.flags = kvt_original_draw(o, 4) == 0 ? KV_MAP_FILES : 0;
    OK(kvt_machine_open(m));
    kvt_secrecy_settle();
    for (uint64_t i = 0; i < writes; i++) {
        if (i == backup_at)
            back_up(o, m);
        OK(step(o, m));
    }
}

static void close_store(kvt_original *o, kvt_machine *m)
{
    OK(kvt_machine_close(m));
    kvi_sim_env_restart(&m->env);
    note_synced(o);
    o->log_checked = o->log_synced;
}

/** Writes until the machine stops at some call of the disk. */
static void kill_store(kvt_original *o, kvt_machine *m)
{
    const kvi_sim_fs_faults stop = {
        .fail_at = kvt_original_draw(o, 60), .fail_with = KV_EIO, .stops = true};

    kvi_sim_fs_reset_counts(m->env.fs);
    kvi_sim_fs_set_faults(m->env.fs, &stop);
    while (o->h.writes < KVT_ORIGINAL_WRITES_MAX && kvi_sim_fs_get_counts(m->env.fs)->failed == 0 &&
           step(o, m) == KV_OK)
        ;
    o->first_log = m->db->store->lsm->manifest.first_log;
    kvt_machine_kill(m);
}

/** Ends the last session, and sets the disk. */
static void end(kvt_original *o, kvt_machine *m)
{
    o->crash = KVI_SIM_KEEP;
    if (o->ending == KVT_CHECKPOINTED)
        checkpoint(o, m, "checkpoint", &o->files);
    if (o->ending == KVT_CLOSED || o->ending == KVT_CHECKPOINTED)
        close_store(o, m);
    else
        kill_store(o, m);
    if (o->ending == KVT_CHECKPOINTED)
        OK(kvi_sim_fs_copy_dir(m->env.fs, "checkpoint", m->env.fs, KVT_STORE_PATH));
    if (o->ending == KVT_POWER_LOST) {
        o->crash = (enum kvi_sim_crash)kvt_original_draw(o, KVI_SIM_CRASHES);
        o->acked = o->synced;
    }
    if (o->crash != KVI_SIM_KEEP)
        o->log_checked = o->log_synced_before;
    OK(kvi_sim_fs_crash_copy(m->env.fs, o->crash, o->seed, &o->disk));
    kvt_files_read(&o->files, o->disk, KVT_STORE_PATH);
}

void kvt_original_init(kvt_original *o, uint64_t seed)
{
    uint64_t sessions, backup_in;
    kvt_machine m;

    memset(o, 0, sizeof *o);
    o->seed = seed;
    kvt_rng_init(&o->rng, seed);
    kvt_plan_tiny(&o->plan);
    if (kvt_original_draw(o, 2)) /* many logs, and few tables */
        o->plan.shape.memtable_bytes = 64 << 10;
    kvt_history_init(&o->h, &o->rng, &key_shape, 1, KVT_SEQ_CREATED);
    kvt_machine_begin_secrecy(seed, &o->h);
    o->ending = (enum kvt_ending)kvt_original_draw(o, KVT_ENDINGS);
    sessions = kvt_original_draw(o, 3) + 1;
    backup_in = kvt_original_draw(o, 2 * sessions - 1); /* odd: between two sessions */
    kvt_machine_init(&m, &o->plan, seed);
    for (uint64_t i = 0; i < sessions; i++) {
        if (i > 0)
            close_store(o, &m);
        if (i > 0 && backup_in == 2 * i - 1)
            back_up(o, &m);
        run_session(o, &m, backup_in == 2 * i);
    }
    end(o, &m);
    kvt_machine_deinit(&m);
}

void kvt_original_deinit(kvt_original *o)
{
    kvt_files_free(&o->files);
    kvt_files_free(&o->backup);
    kvi_sim_fs_free(o->disk);
    kvt_history_deinit(&o->h);
    kvt_secrecy_end();
}
