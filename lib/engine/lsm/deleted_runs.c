/*
 * Deleted runs; see the header for the contract.
 */
#include "engine/lsm/deleted_runs.h"

#include <string.h>

#include "engine/lsm/engine.h"
#include "system/base/check.h"

#define RUN_KEYS       3u  /* of each run */
#define BUDGET_DIVISOR 32u /* long keys take this part of the budget, or the space of one run */

/** A key, or the beginning of a longer one, which is lower. `bytes` has space for key_max. */
typedef struct run_key {
    uint8_t *bytes;
    size_t len;
} run_key;

typedef struct run {
    run_key from, to; /* from <= to <= limit; `from` is a whole key */
    /* No put with a sequence above `watched` has a key in [from, limit). Empty: no limit. */
    run_key limit;
    uint64_t watched;
    uint64_t seq;
    int64_t expired_ms; /* its time */
    uint64_t used;      /* value of `uses` */
} run;

struct kvi_lsm_deleted_runs {
    /* The first `count` are in use, by from; each of them ends at or before the next. */
    run *sorted[KVI_LSM_RUNS_MAX];
    uint32_t count, count_max;
    size_t key_max;
    size_t charged;
    uint64_t uses;
    run all[KVI_LSM_RUNS_MAX];
    uint8_t keys[];
};
typedef struct kvi_lsm_deleted_runs runs;

static kvi_slice slice_of(const run_key *k)
{
    return kvi_slice_of(k->bytes, k->len);
}

static void set_key(const runs *t, run_key *k, kvi_slice key)
{
    KVI_ASSERT(key.len > 0);
    k->len = kvi_min_size(key.len, t->key_max);
    memmove(k->bytes, key.data, k->len);
}

static bool is_below(kvi_slice key, const run_key *bound)
{
    return kvi_slice_cmp(key, slice_of(bound)) < 0;
}

/** Returns the number of runs that begin at or below key. */
static uint32_t count_up_to(const runs *t, kvi_slice key)
{
    uint32_t low = 0, high = t->count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (is_below(key, &t->sorted[middle]->from))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

static void limit_at(const runs *t, run *r, kvi_slice key)
{
    if (r->limit.len > 0 && !is_below(key, &r->limit))
        return;
    set_key(t, &r->limit, key);
    if (is_below(key, &r->to))
        set_key(t, &r->to, key);
}

void kvi_lsm_deleted_runs_note(kvi_lsm *l, const kvi_lsm_write *w)
{
    const runs *t = atomic_load_explicit(&l->deleted_runs, memory_order_acquire);

    for (uint32_t i = 0; KVI_UNLIKELY(t != NULL) && i < w->count; i++) {
        const kvi_lsm_op *op = &w->ops[i];
        bool deletes = op->kind == KVI_KIND_DELETE || op->kind == KVI_KIND_DELETE_RANGE;
        uint32_t n = deletes ? 0 : count_up_to(t, op->key);

        if (n > 0)
            limit_at(t, t->sorted[n - 1], op->key);
    }
}

/** Returns the run that includes key, if it holds for the reader. */
static const run *run_at(const runs *t, const kvi_lsm_run_reader *reader, kvi_slice key)
{
    uint32_t n = count_up_to(t, key);
    const run *r = n > 0 ? t->sorted[n - 1] : NULL;

    if (!r || r->seq > reader->seq || (r->expired_ms > 0 && r->expired_ms > reader->now_ms))
        return NULL;
    return is_below(key, &r->to) ? r : NULL;
}

bool kvi_lsm_deleted_runs_find(kvi_lsm *l, kvi_lsm_run_reader *reader, bool down, kvi_buf *key)
{
    const run_key *end;
    const run *r;
    bool found;

    if (!atomic_load(&l->deleted_runs) || !kvi_os_mutex_try(&l->write_lock))
        return false;
    r = run_at(atomic_load(&l->deleted_runs), reader, kvi_buf_slice(key));
    end = !r ? NULL : down ? &r->from : &r->to;
    found = r && kvi_buf_set(key, end->bytes, end->len) == KV_OK;
    if (found && r->expired_ms > reader->expired_ms)
        reader->expired_ms = r->expired_ms;
    kvi_os_mutex_unlock(&l->write_lock);
    return found;
}

/* --- changing the runs -------------------------------------------------------------------- */

/** Resets the limit of run i, so that only puts from now on lower it. */
static void watch(const kvi_lsm *l, runs *t, uint32_t i)
{
    run *r = t->sorted[i];

    r->watched = l->next_seq - 1;
    r->limit.len = 0;
    if (i + 1 < t->count)
        set_key(t, &r->limit, slice_of(&t->sorted[i + 1]->from));
}

static void forget(runs *t, uint32_t i)
{
    run *r = t->sorted[i];

    t->count--;
    memmove(&t->sorted[i], &t->sorted[i + 1], (t->count - i) * sizeof(run *));
    t->sorted[t->count] = r;
}

static uint32_t least_recently_used(const runs *t)
{
    uint32_t oldest = 0;

    for (uint32_t i = 1; i < t->count; i++)
        if (t->sorted[i]->used < t->sorted[oldest]->used)
            oldest = i;
    return oldest;
}

/** Adds an empty run at from, which no run includes. Returns its index. */
static uint32_t add(const kvi_lsm *l, runs *t, kvi_slice from)
{
    uint32_t i;
    run *r;

    KVI_ASSERT(from.len <= t->key_max);
    if (t->count == t->count_max)
        forget(t, least_recently_used(t));
    r = t->sorted[t->count];
    i = count_up_to(t, from);
    memmove(&t->sorted[i + 1], &t->sorted[i], (t->count - i) * sizeof(run *));
    t->sorted[i] = r;
    t->count++;
    set_key(t, &r->from, from);
    set_key(t, &r->to, from);
    r->seq = 0;
    r->expired_ms = 0;
    watch(l, t, i);
    if (i > 0)
        limit_at(t, t->sorted[i - 1], from);
    return i;
}

/** Lets r reach to a key, up to which nothing is visible at this sequence and time. */
static void reach(const runs *t, run *r, kvi_slice to, uint64_t seq, int64_t expired_ms)
{
    set_key(t, &r->to, to);
    r->seq = kvi_max_u64(r->seq, seq);
    r->expired_ms = expired_ms > r->expired_ms ? expired_ms : r->expired_ms;
}

/** Extends run i, after whose end the reader sees no key below to. */
static void extend(const kvi_lsm *l, runs *t, uint32_t i, kvi_slice to,
                   const kvi_lsm_run_reader *reader)
{
    run *r = t->sorted[i];

    r->used = ++t->uses;
    if (reader->seq < r->watched)
        return;
    if (r->limit.len > 0 && !is_below(to, &r->limit))
        to = slice_of(&r->limit);
    if (!is_below(to, &r->to))
        reach(t, r, to, reader->seq, reader->expired_ms);
    watch(l, t, i);
}

/** Adds run i to the one before it if they touch. Returns whether it did. */
static bool join(const kvi_lsm *l, runs *t, uint32_t i)
{
    run *below = t->sorted[i - 1];
    const run *r = t->sorted[i];

    if (is_below(slice_of(&below->to), &r->from))
        return false;
    reach(t, below, slice_of(&r->to), r->seq, r->expired_ms);
    below->used = r->used;
    forget(t, i);
    watch(l, t, i - 1);
    return true;
}

/** Forgets the runs from whose time the clock was set back. They would keep new ones out. */
static void forget_early(runs *t, int64_t now_ms)
{
    for (uint32_t i = t->count; i-- > 0;)
        if (t->sorted[i]->expired_ms > 0 && t->sorted[i]->expired_ms > now_ms)
            forget(t, i);
}

static void report(const kvi_lsm *l, runs *t, const kvi_lsm_run_reader *reader, kvi_lsm_bounds keys,
                   bool create)
{
    uint32_t i, first;

    if (create)
        forget_early(t, reader->now_ms);
    i = count_up_to(t, keys.from);
    if (i > 0 && kvi_slice_cmp(keys.from, slice_of(&t->sorted[i - 1]->to)) <= 0)
        i--;
    else if (create && keys.from.len <= t->key_max)
        i = add(l, t, keys.from);
    for (first = i; i < t->count && !is_below(keys.to, &t->sorted[i]->from);) {
        extend(l, t, i, keys.to, reader);
        i += i == first || !join(l, t, i);
    }
}

/* --- memory ------------------------------------------------------------------------------- */

static void free_runs(kvi_lsm *l, runs *t)
{
    if (t && t->charged > 0) {
        kvi_budget_end_lend(l->budget, t->charged);
        kvi_budget_release(l->budget, KVI_BUDGET_WORK, t->charged);
    }
    kvi_mem_free(l->mem, t);
}

/** Replaces the table by an empty one for keys of this length, if there is memory. The first size
 *  is part of the engine's fixed overhead. A larger one is lent, because no flush releases it. */
static void make_space(kvi_lsm *l, size_t key_len)
{
    size_t key_max = KVI_LSM_RUN_KEY_MIN, count = KVI_LSM_RUNS_MAX;
    runs *t;

    if (key_len > key_max) {
        key_max = kvi_max_size(key_len, kvi_min_size(key_len + key_len / 2, KVI_LSM_KEY_MAX));
        count = kvi_min_size(count, l->budget->limit / BUDGET_DIVISOR / (RUN_KEYS * key_max));
        count = kvi_max_size(count, 1);
    }
    t = kvi_mem_zalloc(l->mem, 1, sizeof *t + count * RUN_KEYS * key_max);
    if (!t)
        return;
    t->count_max = (uint32_t)count;
    t->key_max = key_max;
    for (size_t i = 0; i < count; i++) {
        uint8_t *bytes = t->keys + i * RUN_KEYS * key_max;

        t->sorted[i] = &t->all[i];
        t->all[i].from.bytes = bytes;
        t->all[i].to.bytes = bytes + key_max;
        t->all[i].limit.bytes = bytes + 2 * key_max;
    }
    if (key_max > KVI_LSM_RUN_KEY_MIN) {
        t->charged = count * RUN_KEYS * key_max;
        kvi_budget_charge(l->budget, KVI_BUDGET_WORK, t->charged);
        kvi_budget_lend(l->budget, t->charged);
    }
    free_runs(l, atomic_exchange(&l->deleted_runs, t));
}

void kvi_lsm_deleted_runs_report(kvi_lsm *l, const kvi_lsm_run_reader *reader, kvi_lsm_bounds keys,
                                 bool create)
{
    size_t key_len = kvi_max_size(keys.from.len, keys.to.len);
    runs *t;

    if ((!create && !atomic_load(&l->deleted_runs)) || !kvi_os_mutex_try(&l->write_lock))
        return;
    t = atomic_load(&l->deleted_runs);
    if (create && (!t || key_len > t->key_max))
        make_space(l, key_len);
    t = atomic_load(&l->deleted_runs);
    if (t && reader->seq >= l->deleted_runs_seq)
        report(l, t, reader, keys, create);
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_deleted_runs_suspend(kvi_lsm *l)
{
    runs *t;

    kvi_os_mutex_lock(&l->write_lock);
    t = atomic_load(&l->deleted_runs);
    if (t)
        t->count = 0;
    l->deleted_runs_seq = UINT64_MAX;
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_deleted_runs_resume(kvi_lsm *l)
{
    kvi_os_mutex_lock(&l->write_lock);
    l->deleted_runs_seq = atomic_load(&l->published) + 1;
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_deleted_runs_free(kvi_lsm *l)
{
    free_runs(l, atomic_exchange(&l->deleted_runs, NULL));
}
