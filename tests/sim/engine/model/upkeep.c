/*
 * The calls of a twin that change no key: maintenance, copies, figures, and refused calls.
 */
#include <stdio.h>
#include <string.h>

#include "api/options.h"
#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/model/impl.h"
#include "support/tmpdir.h"

#define COPY_PATH "copy"

/* --- maintenance -------------------------------------------------------------------------- */

bool kvt_twin_run_jobs(kvt_twin *m, uint64_t n)
{
    (void)n;
    (void)kvi_sim_exec_run_all(&m->m.env.exec,
                               1 + (size_t)kvt_twin_draw(m, kvt_twin_one_in(m, 16) ? 200 : 4));
    return true;
}

bool kvt_twin_flush(kvt_twin *m, uint64_t n)
{
    int r = CALL(m, kv_flush)(m->m.db);

    (void)n;
    return kvt_twin_is_full(m, r) || kvt_twin_expect(m, "kv_flush", r, KV_OK);
}

static int count_down(void *steps, const kv_compact_report *report)
{
    (void)report;
    return --*(uint64_t *)steps > 0 ? KV_OK : KV_EBUSY;
}

/* No two tables have the same key. None has a delete, unless an older state has a reader. */
static bool has_no_garbage(kvt_twin *m)
{
    kv_statistics s = KV_STATISTICS_INIT;
    const kvi_version *v;

    if (!EXPECT(m, KV_OK, kv_stats, m->m.db, &s))
        return false;
    if (s.old_secret_bytes > 0)
        return kvt_twin_fail(m, "kv_compact has left tables with an old secret");
    v = atomic_load(&m->m.db->store->lsm->view)->version;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];
            bool garbage = level == 0 || (f->deletes > 0 && s.snapshots + s.iterators == 0 &&
                                          kvt_twin_oldest_txn(m) == m->h.writes &&
                                          kvt_twin_oldest_watched(m) == m->h.writes);

            for (uint32_t lower = level + 1; lower < KVI_LSM_LEVELS; lower++)
                garbage = garbage || kvi_version_overlaps(v, lower, f->smallest, f->largest);
            if (garbage)
                return kvt_twin_fail(m, "kv_compact has left garbage in level %u", level);
        }
    return true;
}

bool kvt_twin_compact(kvt_twin *m, uint64_t n)
{
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    uint64_t steps = kvt_twin_one_in(m, 3) ? 1 + kvt_twin_draw(m, 4) : UINT64_MAX;
    kv *db = m->spaces[kvt_twin_draw_space(m)];
    bool all = kvt_twin_one_in(m, 2);
    kv_range range;
    int r;

    (void)n;
    kvt_twin_draw_range(m, &range);
    r = CALL(m, kv_compact)(db, all ? NULL : &range, count_down, &steps, &report);
    m->work += report.bytes_read / 4096;
    if (kvt_twin_is_full(m, r))
        return true;
    return kvt_twin_expect(m, "kv_compact", r, steps > 0 ? KV_OK : KV_ECANCELED) &&
           (r != KV_OK || !all || has_no_garbage(m));
}

bool kvt_twin_sync(kvt_twin *m, uint64_t n)
{
    (void)n;
    return EXPECT(m, m->plan.options.durability == KV_MEMORY ? KV_ENOTSUP : KV_OK, kv_sync,
                  m->m.db);
}

bool kvt_twin_verify(kvt_twin *m, uint64_t n)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_statistics s = KV_STATISTICS_INIT;
    uint64_t tables = 0;

    (void)n;
    if (!EXPECT(m, KV_OK, kv_stats, m->m.db, &s) || !EXPECT(m, KV_OK, kv_verify, m->m.db, &report))
        return false;
    for (size_t level = 0; level < KV_LEVELS; level++)
        tables += s.table_files[level];
    m->work += report.bytes / 4096;
    return (report.tables == tables && report.problems == 0) ||
           kvt_twin_fail(m, "kv_verify read %llu of %llu tables", (unsigned long long)report.tables,
                         (unsigned long long)tables);
}

/* --- figures ------------------------------------------------------------------------------ */

static bool check_statistics(kvt_twin *m)
{
    kv_statistics s = KV_STATISTICS_INIT;
    kv_stat first = KV_STAT_INIT;
    uint64_t iterators = kvt_twin_txn_iterators(m);

    for (size_t i = 0; i < KVT_WALKS; i++)
        iterators += m->walks[i].it != NULL;
    if (!EXPECT(m, KV_OK, kv_stats, m->m.db, &s))
        return false;
    if (s.last_sequence != m->h.last_seq[m->h.writes] || s.iterators != iterators ||
        s.memory_limit != m->plan.options.memory || s.damaged_places > 0)
        return kvt_twin_fail(m, "kv_stats gave sequence %llu, %llu iterators, %llu lost ranges",
                             (unsigned long long)s.last_sequence, (unsigned long long)s.iterators,
                             (unsigned long long)s.damaged_places);
    if (CALL(m, kv_stat_at)(&s, 0, &first) != KV_OK || first.value != s.gets)
        return kvt_twin_fail(m, "the first figure of kv_stat_at is not the number of gets");
    return CALL(m, kv_latency_percentile)(&s.put_latency, 100) == s.put_latency.max_ns ||
           kvt_twin_fail(m, "the highest percentile is not the maximum");
}

static bool check_spaces(kvt_twin *m)
{
    kv_space_info spaces[KVT_SPACES] = {KV_SPACE_INFO_INIT, KV_SPACE_INFO_INIT, KV_SPACE_INFO_INIT};
    size_t count = KVT_SPACES;

    if (!EXPECT(m, KV_OK, kv_spaces, m->m.db, spaces, &count))
        return false;
    return (count == 2 && strcmp(spaces[0].name, "expiring") == 0 &&
            spaces[0].ttl_ms == KVT_SPACE_TTL_MS && strcmp(spaces[1].name, "plain") == 0) ||
           kvt_twin_fail(m, "kv_spaces gave %zu keyspaces, first %s", count, spaces[0].name);
}

static bool check_policies(kvt_twin *m)
{
    for (unsigned i = 0; i < KVT_SPACES; i++) {
        kv_policy policy = KV_POLICY_INIT;

        if (!EXPECT(m, KV_OK, kv_space_policy, m->spaces[i], &policy))
            return false;
        if (policy.ttl_ms != (i == KVT_SPACE_TTL ? KVT_SPACE_TTL_MS : 0))
            return kvt_twin_fail(m, "kv_space_policy gave a wrong ttl_ms for keyspace %u", i);
    }
    return true;
}

/* An estimate promises little, but it cannot exceed by far what was ever written. */
static bool check_estimate(kvt_twin *m)
{
    kv_size_estimate e = KV_SIZE_ESTIMATE_INIT;
    kv *db = m->spaces[kvt_twin_draw_space(m)];
    uint64_t most = 2 * m->h.last_seq[m->h.writes];
    kv_range range;

    kvt_twin_draw_range(m, &range);
    if (range.to.len > 0 && kvi_slice_cmp(range.from, range.to) >= 0)
        most = 0;
    return EXPECT(m, KV_OK, kv_range_size, db, &range, &e) &&
           (e.keys <= most ||
            kvt_twin_fail(m, "kv_range_size gave %llu keys", (unsigned long long)e.keys));
}

bool kvt_twin_inspect(kvt_twin *m, uint64_t n)
{
    (void)n;
    return check_statistics(m) && check_spaces(m) && check_policies(m) && check_estimate(m);
}

/* --- refused calls ------------------------------------------------------------------------ */

static bool refuses_cluster_calls(kvt_twin *m)
{
    kv_ring_status status = KV_RING_STATUS_INIT;
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;
    kv *db = m->m.db;
    size_t count = 0;

    change.node = 1;
    change.what = KV_RING_REMOVE;
    plan.changes = &change;
    plan.change_count = 1;
    return EXPECT(m, KV_ENOTSUP, kv_members, db, NULL, &count) &&
           EXPECT(m, KV_ENOTSUP, kv_explain, db, "k", 1, NULL, NULL, &count) &&
           EXPECT(m, KV_ENOTSUP, kv_repair, db, NULL, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_wait_cluster, db, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_node_stats, db, 1, NULL, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_node_repair, db, 1, NULL, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_node_verify, db, 1, NULL, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_node_compact, db, 1, NULL, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_node_checkpoint, db, 1, "name", NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_ring_redundancy, db, NULL, 0, NULL, NULL, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_cluster_health, db, NULL, NULL, NULL, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_ring_plan, db, &plan, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_ring_commit, db, &plan, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_ring_abort, db, 1, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_ring_progress, db, NULL, &status) &&
           EXPECT(m, KV_ENOTSUP, kv_ring_lose, db, 1, NULL) &&
           EXPECT(m, KV_ENOTSUP, kv_leave, db, NULL);
}

/* Later operations show that these calls have changed nothing. */
bool kvt_twin_refusals(kvt_twin *m, uint64_t n)
{
    char version[32];

    (void)n;
    (void)snprintf(version, sizeof version, "%d.%d.%d", KV_VERSION_MAJOR, KV_VERSION_MINOR,
                   KV_VERSION_PATCH);
    if (strcmp(CALL(m, kv_version)(), version) != 0)
        return kvt_twin_fail(m, "kv_version is not %s", version);
    if (!refuses_cluster_calls(m) || !EXPECT(m, KV_EBUSY, kv_close, m->m.db))
        return false;
    return (strstr(CALL(m, kv_error_detail)(), "keyspace handles") &&
            strstr(CALL(m, kv_strerror)(KV_EBUSY), "KV_EBUSY")) ||
           kvt_twin_fail(m, "a refused close is explained as: %s", kv_error_detail());
}

/* --- copies ------------------------------------------------------------------------------- */

/* Returns whether the store uses files that are plain or have an earlier key. */
static bool has_old_files(kv *db)
{
    kvi_lsm *l = db->store->lsm;
    kvi_version *v = kvi_lsm_version_current(l);
    bool any = kvi_crypt_needs_change(l->store.crypt);

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            any |= kvi_crypt_lacks_key(l->store.crypt, v->level[level].files[i]->number);
    kvi_version_unref(v);
    return any;
}

/* Makes a checkpoint of db, opens it and checks it. The caller calls drop_copy() in any case. */
static bool take_copy(kvt_twin *m, kv *db, const char *path, const kv_options *o,
                      const kvi_os_env *os, kv **copy)
{
    return EXPECT(m, KV_OK, kv_checkpoint, db, path) &&
           kvt_twin_expect(m, "opening a checkpoint",
                           kvi_api_open(path, o, os, &m->plan.shape, copy), KV_OK) &&
           (!has_old_files(*copy) || kvt_twin_fail(m, "a checkpoint has old tables")) &&
           kvt_twin_check_copy(m, "a checkpoint", *copy, kvt_machine_now_ms(&m->m));
}

static bool drop_copy(kvt_twin *m, kv *copy, const char *path, bool good)
{
    const kvi_os_env *os = &m->m.env.os;

    return EXPECT(m, KV_OK, kv_close, copy) && good &&
           kvt_twin_expect(m, "removing a checkpoint", kvi_lsm_remove(os->fs, os->mem, path),
                           KV_OK);
}

/* A read-only checkpoint is copied again, as a restore does. */
bool kvt_twin_checkpoint(kvt_twin *m, uint64_t n)
{
    kv_options o = m->plan.options;
    kvi_os_env os = m->m.env.os;
    kv *copy = NULL, *restored = NULL;
    bool good;

    (void)n;
    if (m->kind == KVT_TWIN_IN_MEMORY)
        return EXPECT(m, KV_ENOTSUP, kv_checkpoint, m->m.db, COPY_PATH);
    if (m->plan.options.flags & KV_READ_ONLY && has_old_files(m->m.db))
        return EXPECT(m, KV_EREADONLY, kv_checkpoint, m->m.db, COPY_PATH);
    o.flags = KV_MUST_EXIST | (kvt_twin_one_in(m, 2) ? KV_READ_ONLY : 0);
    o.old_store_key = (kv_slice){NULL, 0};
    good = take_copy(m, m->m.db, COPY_PATH, &o, &os, &copy) &&
           kvt_twin_expect(m, "a checkpoint", kvt_table_formats_check(&m->formats, copy, false),
                           KV_OK);
    if (good && o.flags & KV_READ_ONLY) {
        good = take_copy(m, copy, "restored", &o, &os, &restored);
        good = drop_copy(m, restored, "restored", good);
    }
    m->work += m->h.key_count / 4;
    return drop_copy(m, copy, COPY_PATH, good);
}

typedef struct stream {
    kvt_twin *m;
    kvi_buf bytes;
    size_t read;
} stream;

static int write_stream(void *user, const void *data, size_t len)
{
    return kvi_buf_append(&((stream *)user)->bytes, data, len);
}

static int read_stream(void *user, void *out, size_t capacity, size_t *len)
{
    stream *s = user;

    *len = kvi_min_size(capacity, s->bytes.len - s->read);
    if (*len > 1 && kvt_twin_one_in(s->m, 4))
        *len = 1 + (size_t)kvt_twin_draw(s->m, *len);
    memcpy(out, s->bytes.data + s->read, *len);
    s->read += *len;
    return KV_OK;
}

/** Loads a dump into a store on real files, for kv_open() and kv_remove() work only with those. Its
 *  clock is years ahead of the simulated one, so most values with an expiry are gone. */
static bool load_on_real_files(kvt_twin *m, kv_options *o, stream *s)
{
    char dir[256], path[300];
    kv *copy = NULL;
    bool good;

    kvt_tmpdir(dir, sizeof dir);
    (void)snprintf(path, sizeof path, "%s/" COPY_PATH, dir);
    o->mode = KV_STEPPED; /* starts no thread */
    good =
        EXPECT(m, KV_OK, kv_open, path, o, &copy) &&
        EXPECT(m, KV_OK, kv_load, copy, read_stream, s, NULL) &&
        kvt_twin_check_copy(m, "a dump on real files", copy, kvi_os_wall_ms(kvi_os_clock_real())) &&
        EXPECT(m, KV_EOPEN, kv_remove, path);
    good = EXPECT(m, KV_OK, kv_close, copy) && good && EXPECT(m, KV_OK, kv_remove, path) &&
           EXPECT(m, KV_ENOENT, kv_remove, path);
    kvt_rmtree(dir);
    return good;
}

/** Loads the dump or a part of it, and then the missing keys. None differs. */
static bool load_in_two_steps(kvt_twin *m, kv *copy, stream *s)
{
    kv_dump_report first = KV_DUMP_REPORT_INIT, rest = KV_DUMP_REPORT_INIT;
    size_t len = s->bytes.len;
    bool whole = kvt_twin_one_in(m, 2), good;

    s->bytes.len = whole ? len : (size_t)kvt_twin_draw(m, len);
    good = EXPECT(m, whole ? KV_OK : KV_ECORRUPT, kv_load, copy, read_stream, s, &first);
    s->bytes.len = len;
    s->read = 0;
    return good && EXPECT(m, KV_OK, kv_load_missing, copy, read_stream, NULL, s, &rest) &&
           ((rest.kept <= first.entries && rest.differing == 0 && !(whole && rest.entries > 0)) ||
            kvt_twin_fail(m, "a load finds keys or values that the dump has not written"));
}

static bool load_on_simulated_files(kvt_twin *m, const kv_options *o, stream *s)
{
    const kvi_os_env *os = &m->m.env.os;
    kv *copy = NULL;
    bool good = kvt_twin_expect(m, "kv_open", kvi_api_open(COPY_PATH, o, os, NULL, &copy), KV_OK) &&
                load_in_two_steps(m, copy, s) &&
                kvt_twin_check_copy(m, "a loaded dump", copy, kvt_machine_now_ms(&m->m));

    return EXPECT(m, KV_OK, kv_close, copy) && good &&
           kvt_twin_expect(m, "removing a copy", kvi_lsm_remove(os->fs, os->mem, COPY_PATH), KV_OK);
}

/* Dumps the store and loads the dump; if n is 1, into a store on real files. */
bool kvt_twin_dump(kvt_twin *m, uint64_t n)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    stream s = {.m = m};
    bool good;

    if (m->clock.in_1970) /* a new store would not know the date */
        return true;
    o.memory = kvi_max_size(KVI_API_MEMORY_MIN, 8 * m->longest);
    o.durability = kvt_twin_one_in(m, 2) ? KV_OS : KV_MEMORY;
    o.store_key = m->plan.options.store_key;
    kvi_buf_init(&s.bytes, kvt_machine_mem());
    good =
        EXPECT(m, KV_OK, kv_dump, m->m.db, write_stream, &s, NULL) &&
        EXPECT(m, KV_OK, kv_dump_policy, s.bytes.data, kvi_min_size(s.bytes.len, KV_DUMP_HEAD),
               &policy) &&
        ((policy.n == 0 && policy.ttl_ms == 0) || kvt_twin_fail(m, "a dump has another policy")) &&
        (n == 1 ? load_on_real_files(m, &o, &s) : load_on_simulated_files(m, &o, &s));
    m->work += 500 + s.bytes.len / 1024;
    kvi_buf_deinit(&s.bytes);
    return good;
}
