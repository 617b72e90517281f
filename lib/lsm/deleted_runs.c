/*
 * Deleted runs; see the header for the contract.
 */
#include "lsm/deleted_runs.h"

#include <string.h>

#include "base/check.h"
#include "lsm/engine.h"

typedef struct run {
    kvi_lsm_run_key from, to; /* from <= to <= limit */
    /* No put with a sequence above `watched` has a key in [from, limit). Empty: no limit. */
    kvi_lsm_run_key limit;
    uint64_t watched;
    uint64_t seq;
    uint64_t used; /* value of `uses` */
} run;

struct kvi_lsm_deleted_runs {
    run *sorted[KVI_LSM_RUNS_MAX]; /* by from; each run ends at or before the next */
    uint32_t count;
    uint64_t uses;
    run all[KVI_LSM_RUNS_MAX];
};
typedef struct kvi_lsm_deleted_runs runs;

void kvi_lsm_run_key_set(kvi_lsm_run_key *k, kvi_slice key)
{
    KVI_ASSERT(key.len > 0);
    k->len = (uint8_t)kvi_min_size(key.len, sizeof k->bytes);
    memmove(k->bytes, key.data, k->len);
}

static bool is_below(kvi_slice key, const kvi_lsm_run_key *bound)
{
    return kvi_slice_cmp(key, kvi_lsm_run_key_slice(bound)) < 0;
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

static void limit_at(run *r, kvi_slice key)
{
    if (r->limit.len > 0 && !is_below(key, &r->limit))
        return;
    kvi_lsm_run_key_set(&r->limit, key);
    if (is_below(key, &r->to))
        r->to = r->limit;
}

void kvi_lsm_deleted_runs_note(kvi_lsm *l, const kvi_lsm_write *w)
{
    const runs *t = atomic_load_explicit(&l->deleted_runs, memory_order_acquire);

    for (uint32_t i = 0; KVI_UNLIKELY(t != NULL) && i < w->count; i++) {
        const kvi_lsm_op *op = &w->ops[i];
        bool deletes = op->kind == KVI_KIND_DELETE || op->kind == KVI_KIND_DELETE_RANGE;
        uint32_t n = deletes ? 0 : count_up_to(t, op->key);

        if (n > 0)
            limit_at(t->sorted[n - 1], op->key);
    }
}

bool kvi_lsm_deleted_runs_find(kvi_lsm *l, kvi_slice key, uint64_t seq, kvi_lsm_run_key *end)
{
    const runs *t = atomic_load(&l->deleted_runs);
    bool found;
    uint32_t n;

    if (!t || !kvi_os_mutex_try(&l->write_lock))
        return false;
    n = count_up_to(t, key);
    found = n > 0 && t->sorted[n - 1]->seq <= seq && is_below(key, &t->sorted[n - 1]->to);
    if (found)
        *end = t->sorted[n - 1]->to;
    kvi_os_mutex_unlock(&l->write_lock);
    return found;
}

/** Resets the limit of run i, so that only puts from now on lower it. */
static void watch(const kvi_lsm *l, runs *t, uint32_t i)
{
    run *r = t->sorted[i];

    r->watched = l->next_seq - 1;
    r->limit.len = 0;
    if (i + 1 < t->count)
        r->limit = t->sorted[i + 1]->from;
}

/** Returns a run that is not among the sorted ones, and leaves space there. */
static run *take_free(runs *t)
{
    uint32_t oldest = 0;
    run *r;

    if (t->count < KVI_LSM_RUNS_MAX)
        return &t->all[t->count];
    for (uint32_t i = 1; i < t->count; i++)
        if (t->sorted[i]->used < t->sorted[oldest]->used)
            oldest = i;
    r = t->sorted[oldest];
    t->count--;
    memmove(&t->sorted[oldest], &t->sorted[oldest + 1], (t->count - oldest) * sizeof(run *));
    return r;
}

/** Adds an empty run at from, which no run includes. Returns its index. */
static uint32_t add(const kvi_lsm *l, runs *t, const kvi_lsm_run_key *from)
{
    run *r = take_free(t);
    uint32_t i = count_up_to(t, kvi_lsm_run_key_slice(from));

    memmove(&t->sorted[i + 1], &t->sorted[i], (t->count - i) * sizeof(run *));
    t->sorted[i] = r;
    t->count++;
    *r = (run){.from = *from, .to = *from};
    watch(l, t, i);
    if (i > 0)
        limit_at(t->sorted[i - 1], kvi_lsm_run_key_slice(from));
    return i;
}

/** Extends run i, after whose end no key below to is visible at seq. */
static void extend(const kvi_lsm *l, runs *t, uint32_t i, kvi_slice to, uint64_t seq)
{
    run *r = t->sorted[i];

    r->used = ++t->uses;
    if (seq < r->watched)
        return;
    if (r->limit.len > 0 && !is_below(to, &r->limit))
        to = kvi_lsm_run_key_slice(&r->limit);
    if (!is_below(to, &r->to)) {
        kvi_lsm_run_key_set(&r->to, to);
        r->seq = seq;
    }
    watch(l, t, i);
}

static void report(const kvi_lsm *l, runs *t, const kvi_lsm_run_key *from, kvi_slice to,
                   uint64_t seq, bool create)
{
    uint32_t i = count_up_to(t, kvi_lsm_run_key_slice(from));

    if (i > 0 && !is_below(kvi_lsm_run_key_slice(&t->sorted[i - 1]->to), from))
        i--;
    else if (create)
        i = add(l, t, from);
    for (; i < t->count && !is_below(to, &t->sorted[i]->from); i++)
        extend(l, t, i, to, seq);
}

/** Returns the table, which another thread may have allocated meanwhile; NULL: there is no
 *  memory. */
static runs *allocate(kvi_lsm *l)
{
    runs *fresh = kvi_mem_zalloc(l->mem, 1, sizeof *fresh), *found = NULL;

    if (!fresh || atomic_compare_exchange_strong(&l->deleted_runs, &found, fresh))
        return fresh;
    kvi_mem_free(l->mem, fresh);
    return found;
}

void kvi_lsm_deleted_runs_report(kvi_lsm *l, const kvi_lsm_run_key *from, kvi_slice to,
                                 uint64_t seq, bool create)
{
    runs *t = atomic_load(&l->deleted_runs);

    if (!t && create)
        t = allocate(l);
    if (!t || !kvi_os_mutex_try(&l->write_lock))
        return;
    if (seq >= l->deleted_runs_seq)
        report(l, t, from, to, seq, create);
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
    kvi_mem_free(l->mem, atomic_exchange(&l->deleted_runs, NULL));
}
