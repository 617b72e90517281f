/*
 * Runs of deleted keys; see the header for the contract. The runs are in a list that is sorted by
 * their first keys, and in a treap for searches (Seidel, Aragon, "Randomized Search Trees", 1996).
 */
#include "engine/lsm/iter/deleted_runs.h"

#include <string.h>

#include "engine/lsm/engine.h"
#include "system/base/check.h"
#include "system/base/rng.h"

#define RUN_KEYS       3u /* keys stored per run of deleted keys: `from`, `to` and `limit` */
/* The cached runs of deleted keys may use the memory budget divided by this number, but at least
 * the space of one run. */
#define BUDGET_DIVISOR 32u
/* 1 / SPLITS_DIVISOR of the runs' memory is kept free for puts that split a run. */
#define SPLITS_DIVISOR 8u
#define SPLITS_EARNED  8u /* each run that a reader reports allows puts to split this many runs */
#define SPLITS_MAX     1024u
/* The next run to evict is at most this many runs after the last evicted one. */
#define VICTIM_STRIDE  32u

/** A key, truncated to the size of the buffer `bytes`, which is key_max. A truncated key never
 *  sorts above the original. */
typedef struct run_key {
    uint8_t *bytes;
    size_t len;
} run_key;

typedef struct run {
    struct run *lower, *higher; /* subtrees in the treap; their priorities are at most this run's */
    /* The deleted keys are those in [from, to), and to <= limit. `from` is never truncated. The
     * allocation of `from` also holds `to` and `limit`. */
    run_key from, to;
    /* No put with a sequence above `watched` has a key in [from, limit), so the run may grow up to
     * `limit`. An empty `limit` means that the run may grow without bound. */
    run_key limit;
    uint64_t watched;
    uint64_t seq;
    /* The time by which all keys of the run have expired; the run is valid only from then on. */
    int64_t expired_ms;
    struct run *next; /* the next run in key order; it begins at or above `limit` */
    uint32_t priority, key_max;
} run;

struct kvi_lsm_deleted_runs {
    kvi_lsm *l;
    run *root, *first;
    run *hand; /* the search for a run to evict begins here; NULL: at the first */
    size_t bytes, bytes_max;
    uint32_t splits; /* how often puts may still split a run of deleted keys */
    kvi_rng rng;
};
typedef struct kvi_lsm_deleted_runs runs;

/* --- keys and their memory ---------------------------------------------------------------- */

static kvi_slice slice_of(const run_key *k)
{
    return kvi_slice_of(k->bytes, k->len);
}

static void set_key(const run *r, run_key *k, kvi_slice key)
{
    k->len = kvi_min_size(key.len, r->key_max);
    if (k->len > 0)
        memmove(k->bytes, key.data, k->len);
}

static bool is_below(kvi_slice key, const run_key *bound)
{
    return kvi_slice_cmp(key, slice_of(bound)) < 0;
}

static void set_key_max(runs *t, run *r, size_t key_max)
{
    size_t before = r->key_max > 0 ? sizeof *r + (size_t)RUN_KEYS * r->key_max : 0;
    size_t after = key_max > 0 ? sizeof *r + RUN_KEYS * key_max : 0;

    kvi_budget_charge_lent(t->l->budget, KVI_BUDGET_WORK, before, after);
    t->bytes = t->bytes - before + after;
    r->key_max = (uint32_t)key_max;
}

/** Enlarges the key buffers of r to hold key_len bytes plus a 0 byte. Returns false if there is no
 *  memory. */
static bool widen(runs *t, run *r, size_t key_len)
{
    run_key *keys[RUN_KEYS] = {&r->from, &r->to, &r->limit};
    uint8_t *bytes, *old = r->from.bytes;

    if (key_len < r->key_max)
        return true;
    bytes = kvi_mem_alloc(t->l->mem, RUN_KEYS * (key_len + 1));
    if (!bytes)
        return false;
    set_key_max(t, r, key_len + 1);
    for (size_t i = 0; i < RUN_KEYS; i++) {
        kvi_slice key = slice_of(keys[i]);

        keys[i]->bytes = bytes + i * r->key_max;
        set_key(r, keys[i], key);
    }
    kvi_mem_free(t->l->mem, old);
    return true;
}

/** Returns a run that is in no list yet, or NULL if there is no memory. */
static run *run_new(runs *t, kvi_slice from, kvi_slice to)
{
    run *r = kvi_mem_zalloc(t->l->mem, 1, sizeof *r);

    if (!r || !widen(t, r, kvi_max_size(from.len, to.len))) {
        kvi_mem_free(t->l->mem, r);
        return NULL;
    }
    set_key(r, &r->from, from);
    set_key(r, &r->to, to);
    r->priority = (uint32_t)kvi_rng_next(&t->rng);
    return r;
}

/* --- the order of the runs ---------------------------------------------------------------- */

/** Returns the last run that begins at or below key, or NULL. */
static run *last_up_to(const runs *t, kvi_slice key)
{
    run *last = NULL;

    for (run *r = t->root; r; r = r == last ? r->higher : r->lower)
        if (!is_below(key, &r->from))
            last = r;
    return last;
}

/** Returns the link to the run after r, or to the first one if r is NULL. */
static run **link_after(runs *t, run *r)
{
    return r ? &r->next : &t->first;
}

static run **subtree_for(run *parent, const run *r)
{
    KVI_ASSERT(parent);
    return is_below(slice_of(&r->from), &parent->from) ? &parent->lower : &parent->higher;
}

static void insert_after(runs *t, run *before, run *r)
{
    run **place = &t->root, **lower = &r->lower, **higher = &r->higher;

    r->next = *link_after(t, before);
    *link_after(t, before) = r;
    while (*place && (*place)->priority > r->priority)
        place = subtree_for(*place, r);
    for (run *rest = *place; rest;) {
        run **onward = subtree_for(rest, r);

        if (onward == &rest->lower) {
            *higher = rest;
            higher = onward;
        } else {
            *lower = rest;
            lower = onward;
        }
        rest = *onward;
    }
    *lower = *higher = NULL;
    *place = r;
}

/** Frees the run of deleted keys that follows `before`. If `before` is NULL, frees the first
 *  run. */
static void forget_after(runs *t, run *before)
{
    run *r = *link_after(t, before), **place = &t->root;

    *link_after(t, before) = r->next;
    if (t->hand == r)
        t->hand = before;
    while (*place != r)
        place = subtree_for(*place, r);
    while (r->lower && r->higher) {
        run **top = r->lower->priority > r->higher->priority ? &r->lower : &r->higher;

        *place = *top;
        place = top == &r->lower ? &r->lower->higher : &r->higher->lower;
        *top = *place;
    }
    *place = r->lower ? r->lower : r->higher;
    set_key_max(t, r, 0);
    kvi_mem_free(t->l->mem, r->from.bytes);
    kvi_mem_free(t->l->mem, r);
}

static void forget_all(runs *t)
{
    while (t && t->first)
        forget_after(t, NULL);
}

/** Evicts random runs of deleted keys until the rest fit their memory limit. If the least recently
 *  used run were evicted, an application that serves many queues in turn would lose each run just
 *  before its next use. */
static void trim(runs *t)
{
    while (t->bytes > t->bytes_max - t->bytes_max / SPLITS_DIVISOR && t->first && t->first->next) {
        for (uint64_t n = kvi_rng_below(&t->rng, VICTIM_STRIDE); n > 0; n--)
            t->hand = *link_after(t, t->hand);
        if (*link_after(t, t->hand))
            forget_after(t, t->hand);
    }
}

/* --- writers ------------------------------------------------------------------------------ */

static void limit_at(run *r, kvi_slice key)
{
    if (r->limit.len > 0 && !is_below(key, &r->limit))
        return;
    set_key(r, &r->limit, key);
    if (is_below(key, &r->to))
        set_key(r, &r->to, key);
}

/** Copies the part of the run r that is above key to a new run. key lies within r. */
static void split(runs *t, run *r, kvi_slice key)
{
    bool is_last = r->to.len == key.len + 1 && r->to.bytes[key.len] == 0 &&
                   memcmp(r->to.bytes, key.data, key.len) == 0;
    run *above = is_last ? NULL : run_new(t, key, slice_of(&r->to));

    if (!above)
        return;
    above->from.bytes[above->from.len++] = 0;
    set_key(above, &above->limit, slice_of(&r->limit));
    above->watched = r->watched;
    above->seq = r->seq;
    above->expired_ms = r->expired_ms;
    insert_after(t, r, above);
    t->splits--;
}

void kvi_lsm_deleted_runs_note(kvi_lsm *l, const kvi_lsm_write *w)
{
    runs *t = atomic_load_explicit(&l->deleted_runs, memory_order_acquire);

    for (uint32_t i = 0; KVI_UNLIKELY(t != NULL) && i < w->count; i++) {
        const kvi_lsm_op *op = &w->ops[i];
        bool deletes = op->kind == KVI_KIND_DELETE || op->kind == KVI_KIND_DELETE_RANGE;
        run *r = deletes ? NULL : last_up_to(t, op->key);

        if (!r)
            continue;
        if (t->splits > 0 && t->bytes < t->bytes_max && is_below(op->key, &r->to))
            split(t, r, op->key);
        limit_at(r, op->key);
    }
}

/* --- readers ------------------------------------------------------------------------------ */

/** Returns the cached run of deleted keys that includes key, if that run is valid at the reader's
 *  sequence and time. Otherwise returns NULL. */
static const run *run_at(const runs *t, const kvi_lsm_run_reader *reader, kvi_slice key)
{
    const run *r = last_up_to(t, key);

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

/** Resets the key r->limit to the start of the next run, or to no limit. Only puts from now on will
 *  lower it. */
static void watch(const runs *t, run *r)
{
    r->watched = t->l->next_seq - 1;
    r->limit.len = 0;
    if (r->next)
        set_key(r, &r->limit, slice_of(&r->next->from));
}

/** Adds an empty run of deleted keys at the key `from`, which lies between `before` and the next
 *  run. Does nothing if there is no memory. */
static void add_after(runs *t, run *before, kvi_slice from)
{
    run *r = run_new(t, from, from);

    if (!r)
        return;
    insert_after(t, before, r);
    watch(t, r);
    if (before)
        limit_at(before, from);
}

/** Moves the end of r to `to`. The run's keys below `to` are invisible to readers whose sequence
 *  number is at least seq, and whose time is at least expired_ms. */
static void reach(run *r, kvi_slice to, uint64_t seq, int64_t expired_ms)
{
    set_key(r, &r->to, to);
    r->seq = kvi_max_u64(r->seq, seq);
    r->expired_ms = expired_ms > r->expired_ms ? expired_ms : r->expired_ms;
}

/** Extends the run of deleted keys r towards `to`, but not over a key that a newer put has written.
 *  The reader sees no key between the end of r and `to`. */
static void extend(runs *t, run *r, kvi_slice to, const kvi_lsm_run_reader *reader)
{
    if (reader->seq < r->watched)
        return;
    (void)widen(t, r, r->next && !is_below(to, &r->next->from) ? r->next->from.len : to.len);
    if (reader->seq == t->l->next_seq - 1) /* no put is newer than the reader */
        watch(t, r);
    if (r->limit.len > 0 && !is_below(to, &r->limit))
        to = slice_of(&r->limit);
    if (!is_below(to, &r->to))
        reach(r, to, reader->seq, reader->expired_ms);
    watch(t, r);
}

/** Merges the next run of deleted keys into r if the two are adjacent. Returns whether it did. */
static bool join(runs *t, run *r)
{
    const run *above = r->next;

    if (is_below(slice_of(&r->to), &above->from) || !widen(t, r, above->to.len))
        return false;
    reach(r, slice_of(&above->to), above->seq, above->expired_ms);
    forget_after(t, r);
    watch(t, r);
    return true;
}

static void report(runs *t, const kvi_lsm_run_reader *reader, kvi_lsm_bounds keys, bool create)
{
    run *r;

    r = last_up_to(t, keys.from);
    if (!r || kvi_slice_cmp(keys.from, slice_of(&r->to)) > 0) {
        if (create)
            add_after(t, r, keys.from);
        r = *link_after(t, r);
    }
    for (run *before = NULL; r && !is_below(keys.to, &r->from); r = before->next) {
        extend(t, r, keys.to, reader);
        if (!before || !join(t, before))
            before = r;
    }
    if (t->splits < SPLITS_MAX)
        t->splits += SPLITS_EARNED;
    trim(t);
}

void kvi_lsm_deleted_runs_report(kvi_lsm *l, const kvi_lsm_run_reader *reader, kvi_lsm_bounds keys,
                                 bool create)
{
    runs *t;

    if ((!create && !atomic_load(&l->deleted_runs)) || !kvi_os_mutex_try(&l->write_lock))
        return;
    t = atomic_load(&l->deleted_runs);
    if (!t) {
        t = kvi_mem_alloc(l->mem, sizeof *t);
        if (t)
            *t = (runs){.l = l, .bytes_max = l->budget->limit / BUDGET_DIVISOR};
        atomic_store(&l->deleted_runs, t);
    }
    if (t && reader->seq >= l->deleted_runs_seq)
        report(t, reader, keys, create);
    kvi_os_mutex_unlock(&l->write_lock);
}

/* --- all runs ----------------------------------------------------------------------------- */

void kvi_lsm_deleted_runs_suspend(kvi_lsm *l)
{
    kvi_os_mutex_lock(&l->write_lock);
    forget_all(atomic_load(&l->deleted_runs));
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
    runs *t = atomic_exchange(&l->deleted_runs, NULL);

    forget_all(t);
    kvi_mem_free(l->mem, t);
}
