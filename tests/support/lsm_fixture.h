/*
 * A storage engine that was never opened, for tests of reads: files in memory, and views that the
 * test builds itself.
 *
 * 1. Everything is allocated by s.mem, which can fail on demand. The engine's budget is s.budget.
 *    The bytes of the files have a budget of their own.
 * 2. There are no background tasks. A file is deleted with its last reference.
 * 3. A mistake of the test aborts.
 */
#ifndef KVT_SUPPORT_LSM_FIXTURE_H
#define KVT_SUPPORT_LSM_FIXTURE_H

#include "engine/lsm/engine.h"
#include "support/sst.h"

typedef struct kvt_clock {
    kvi_os_clock base;
    int64_t wall_ms;
    uint64_t asked; /* number of calls for the wall time */
} kvt_clock;

typedef struct kvt_lsm {
    kvt_sst s;
    kvi_budget files;
    kvi_os_fs_mem fs;
    kvi_os_dir *dir;
    kvt_clock clock;
    kvi_os_env env;
    kvi_lsm *l;
} kvt_lsm;

void kvt_lsm_init(kvt_lsm *f, size_t memory);

/** Aborts if something is still allocated or charged. */
void kvt_lsm_deinit(kvt_lsm *f);

/** Changes a random model into one that an engine can hold: it removes empty keys, and gives
 *  expiring values an expiry. Expiries are small, so that the test's clock decides. */
void kvt_lsm_fit(kvt_model *m);

/** Adds an entry of a model. An expiring value begins with its expiry there. */
void kvt_lsm_add(kvi_memtable *m, const kvt_entry *e);

/** Makes a memtable with the model's entries (NULL: none) and space for `more` bytes. */
kvi_memtable *kvt_lsm_memtable(kvt_lsm *f, const kvt_model *m, size_t more);

/** Makes a table with the model's entries. The caller gets one reference. */
kvi_version_file *kvt_lsm_file(kvt_lsm *f, const kvt_model *m);

/** Selects the entries with first <= sequence <= last. They point into the bytes of m. Free out
 *  with kvt_model_deinit(). */
void kvt_model_slice(kvt_model *out, const kvt_model *m, uint64_t first, uint64_t last);

/** Distributes the model by age over an active memtable (with space for `more` bytes), up to two
 *  immutable ones, up to three tables in level 0, and some in deeper levels. Publishes all of
 *  it. */
void kvt_lsm_load(kvt_lsm *f, const kvt_model *m, kvt_rng *rng, size_t more);

/** Makes a version with these files in level 0. Takes over the references. */
kvi_version *kvt_lsm_version(kvt_lsm *f, kvi_version_file **level0, uint32_t count);

/** Makes these the current view. Takes over the references. */
void kvt_lsm_set_view(kvt_lsm *f, kvi_memtable *active, kvi_memtable **imm, uint32_t imm_count,
                      kvi_version *version);

/** Writes while other threads read: sequence n (1 to writes) sets key n % keys to n, both as 8
 *  bytes big-endian. After every `rotate` writes the memtable becomes immutable, and then a table
 *  of level 0. Publishes each write. */
typedef struct kvt_churn {
    uint64_t keys, writes, rotate;
} kvt_churn;
void kvt_lsm_churn(kvt_lsm *f, const kvt_churn *c);

/** Sets the store's time, even back. now_ms is at least 1. */
void kvt_lsm_set_time(kvt_lsm *f, int64_t now_ms);

/** Makes everything up to seq readable. */
void kvt_lsm_publish(kvt_lsm *f, uint64_t seq);

/** Adds a put to the active memtable of the current view. Does not publish it. */
void kvt_lsm_put(kvt_lsm *f, uint64_t seq, const char *key, const char *value);

/** Returns the number of entries that the iterator still returns in this direction. */
size_t kvt_lsm_count_up(kvi_lsm_iter *it);
size_t kvt_lsm_count_down(kvi_lsm_iter *it);

/** Makes an empty view the current one. */
void kvt_lsm_clear(kvt_lsm *f);

/** Returns the entry that a reader at seq and now_ms finds, or NULL. */
const kvt_entry *kvt_lsm_visible(const kvt_model *m, kvi_slice key, uint64_t seq, int64_t now_ms);

/** Returns an entry's value without the expiry, and the expiry (0: never). */
kvi_slice kvt_lsm_content(const kvt_entry *e, int64_t *expires_ms);

#endif
