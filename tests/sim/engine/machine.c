/*
 * See machine.h.
 */
#include "sim/engine/machine.h"

#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/space/ballast.h"
#include "engine/manifest/file_names.h"
#include "sim/sim_disk.h"
#include "system/base/check.h"

void kvt_plan_tiny(kvt_plan *p)
{
    *p = (kvt_plan){
        .options = KV_OPTIONS_INIT,
        .shape = {.memtable_bytes = 8 << 10,
                  .segment_bytes = 8 << 10,
                  .idle_log_bytes = 16 << 10,
                  .map_step_bytes = 2 << 10,
                  .map_after = 2,
                  .map_in_place = true,
                  .block_bytes = 256,
                  .table_bytes = 6 << 10,
                  .level_tables = 6,
                  .merge_tables = 3,
                  .level0_compact = 2,
                  .level0_stall = 6,
                  .manifest_bytes = 4 << 10,
                  .secret_encryptions = 400,
                  .whole_bytes = 4 << 10},
    };
    p->options.memory = 4 << 20;
}

#define SLICE 4096u /* about ten entries, so a memtable takes several slices */

const kvi_mem *kvt_machine_mem(void)
{
    static kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    return &mem;
}

void kvt_machine_init_on(kvt_machine *m, const kvt_plan *plan, uint64_t seed, kvi_sim_fs *disk,
                         uint64_t now_ns)
{
    kvi_sim_env_init_on(&m->env, kvt_machine_mem(), seed, disk);
    if (seed % 3 == 0)
        kvi_sim_env_set_slice(&m->env, SLICE);
    kvi_sim_clock_advance(&m->env.clock, now_ns);
    m->plan = plan;
    m->skew_ms = 0;
    m->db = NULL;
}

void kvt_machine_init(kvt_machine *m, const kvt_plan *plan, uint64_t seed)
{
    kvi_sim_fs *disk;
    int err = kvi_sim_fs_new(kvt_machine_mem(), seed, &disk);

    KVI_ASSERT(err == KV_OK);
    kvt_machine_init_on(m, plan, seed, disk, 0);
}

void kvt_machine_deinit(kvt_machine *m)
{
    KVI_ASSERT(!m->db);
    kvi_sim_env_deinit(&m->env);
}

void kvt_machine_begin_secrecy(uint64_t seed, const kvt_history *h)
{
    kvt_secrecy_begin(seed);
    for (size_t i = 0; i < h->key_count; i++)
        kvt_secrecy_mark(h->keys[i]);
}

/** A blocking call of a stepped store may wait for a timer, as a throttled write does. Nothing else
 *  would advance the clock meanwhile. */
static void pass_time(void *user, uint64_t wait_ns)
{
    kvt_machine *m = user;
    int64_t due_ns = m->db ? kv_next_deadline(m->db) : -1;

    if (due_ns >= 0)
        wait_ns = kvi_min_u64(wait_ns, (uint64_t)due_ns);
    if (wait_ns < UINT64_MAX)
        kvi_sim_clock_advance(&m->env.clock, wait_ns);
}

int kvt_machine_open(kvt_machine *m)
{
    const kvi_api_open_env open_env = {
        .env = &m->env.os, .shape = &m->plan->shape, .idle = pass_time, .idle_user = m};
    const kvt_table_formats *formats = &m->plan->formats;
    bool had_columns = kvt_table_formats_find_columns(formats, m->env.fs, KVT_STORE_PATH);
    kv_options o = m->plan->options;
    int err;

    KVI_ASSERT(!m->db);
    kvt_secrecy_apply(&m->env, kvt_secrecy_keys(), &o);
    o.flags |= formats->flags;
    err = kvi_api_open_over(KVT_STORE_PATH, &o, &open_env, &m->db);
    return err ? err : kvt_table_formats_check(formats, m->db, had_columns);
}

int kvt_machine_close(kvt_machine *m)
{
    int err = kv_close(m->db);

    if (err != KV_EBUSY)
        m->db = NULL;
    return err;
}

/* Only a close frees the memory. The disk is off meanwhile, so the close does not change it. */
void kvt_machine_kill(kvt_machine *m)
{
    int err = kvi_sim_fs_power_off(m->env.fs);

    KVI_ASSERT(err == KV_OK);
    (void)kvt_machine_close(m);
    m->env.fs->off = false;
    kvi_sim_env_restart(&m->env);
}

uint64_t kvt_machine_last_seq(const kvt_machine *m)
{
    return kvi_lsm_last_seq(m->db->store->lsm);
}

bool kvt_machine_find_state(const kvt_machine *m, const kvt_history *h, uint64_t *n)
{
    char why[384];

    if (!kvt_history_find_seq(h, kvt_machine_last_seq(m), n))
        return false;
    while (*n < h->writes && h->last_seq[*n + 1] == h->last_seq[*n] &&
           kvt_history_compare(h, 0, *n, kvt_machine_now_ms(m), m->db, NULL, 0, why, sizeof why))
        ++*n;
    return true;
}

uint64_t kvt_machine_manifest(const kvt_machine *m)
{
    return m->db->store->lsm->manifest.journal.file_no;
}

/* --- contents of the directory -------------------------------------------------------------- */

typedef struct inventory {
    const kvt_plan *plan;
    const kvi_lsm *lsm;
    const kvi_version *version;
    size_t tables, logs; /* files of the store that exist */
    char *why;
    size_t why_len;
    bool bad;
} inventory;

static bool in_list(const kvi_list *segments, uint64_t number)
{
    KVI_LIST_EACH(n, segments)
        if (KVI_CONTAINER_OF(n, kvi_lsm_segment, link)->journal.file_no == number)
            return true;
    return false;
}

static bool is_segment(const kvi_lsm *l, uint64_t number)
{
    return in_list(&l->segments, number) || in_list(&l->spare, number) ||
           (l->ready && l->ready->journal.file_no == number);
}

static bool is_table(const kvi_version *v, uint64_t number)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            if (v->level[level].files[i]->number == number)
                return true;
    return false;
}

/** The store keeps an unreferenced table beside NAME.damaged, because it may be a lost table that
 *  was put back. Another program's file of that name cannot be told from a destroyed table. */
static bool seems_put_back(const inventory *inv, uint64_t number)
{
    kvi_file_name kept;

    kvi_file_name_kept(kept, number);
    return inv->plan->is_foreign && inv->plan->is_foreign(inv->plan->foreign_user, kept);
}

static void take_stock(void *user, const char *name)
{
    inventory *inv = user;
    uint64_t number = 0;
    bool known = false;

    if (inv->plan->is_foreign && inv->plan->is_foreign(inv->plan->foreign_user, name))
        return;
    switch (kvi_file_name_parse(name, &number)) {
    case KVI_FILE_NAME_IS_LOCK:
    case KVI_FILE_NAME_IS_CURRENT:
    case KVI_FILE_NAME_IS_KEPT:
        known = true;
        break;
    case KVI_FILE_NAME_IS_MANIFEST:
        known = number == inv->lsm->manifest.journal.file_no;
        break;
    case KVI_FILE_NAME_IS_LOG:
        known = is_segment(inv->lsm, number);
        inv->logs += known;
        break;
    case KVI_FILE_NAME_IS_TABLE:
        known = is_table(inv->version, number);
        inv->tables += known;
        known = known || seems_put_back(inv, number);
        break;
    case KVI_FILE_NAME_OTHER:
        known = kvi_lsm_ballast_has_name(name);
        break;
    case KVI_FILE_NAME_IS_TMP:
    case KVI_FILE_NAME_IS_NEW:
        break;
    }
    if (known || inv->bad)
        return;
    inv->bad = true;
    (void)snprintf(inv->why, inv->why_len, "%s is an orphan", name);
}

bool kvt_machine_is_tidy(const kvt_machine *m, char *why, size_t why_len)
{
    kvi_lsm *l = m->db->store->lsm;
    inventory inv = {m->plan, l, atomic_load(&l->view)->version, 0, 0, why, why_len, false};
    size_t tables = 0, logs = l->ready != NULL;
    int err = kvi_sim_fs_each_file(m->env.fs, KVT_STORE_PATH, take_stock, &inv);

    KVI_ASSERT(err == KV_OK);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        tables += inv.version->level[level].count;
    KVI_LIST_EACH(n, &l->segments)
        logs++;
    KVI_LIST_EACH(n, &l->spare)
        logs++;
    if (inv.bad)
        return false;
    if (inv.tables == tables && inv.logs == logs)
        return true;
    (void)snprintf(why, why_len, "%zu of %zu tables and %zu of %zu logs are there", inv.tables,
                   tables, inv.logs, logs);
    return false;
}
