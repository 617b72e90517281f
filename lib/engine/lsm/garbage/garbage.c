/*
 * Deciding when to sample and what to collect; see garbage.h.
 */
#include "engine/lsm/garbage.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/pick.h"
#include "engine/lsm/policy/requested.h"
#include "engine/lsm/policy/retention.h"

#define IDLE_NS      KVI_LSM_IDLE_NS
/* Longest pause between samplings for garbage; a busy store uses it. */
#define PAUSE_MAX_NS (60 * KVI_SECOND_NS)

/* A garbage collection begins when garbage is 1 / *_PART of all bytes. The four divisors are for an
 * idle store, a store with many deletes, a busy store, and a full disk. The collection compacts
 * each table whose share of garbage is at least half of that threshold. */
#define IDLE_PART      4u
#define DELETING_PART  3u
#define BUSY_PART      2u
#define LOW_SPACE_PART 8u

/* The sizes of the first and second sampling, and their errors. A sampling with n points errs by
 * less than 1 / sqrt(n) in 19 of 20 cases. If the result of the first sampling is within its error
 * of the threshold, the second sampling decides. */
#define FIRST_POINTS  64u
#define FIRST_ERROR   8u /* margin of error of the first sampling, as a number of sample points */
#define SECOND_POINTS 512u
#define SECOND_ERROR  22u
#define TABLE_POINTS  32u

/* A busy store is sampled for garbage early once its new deletes reach 1 / NEW_DELETES_PART of all
 * entries. */
#define NEW_DELETES_PART 16u

#define FEW_REPLACED_PART 16u /* up to 1 / this of the samples, overwritten values count as few */

#define REPORT_PART 16u /* reported garbage below 1 / this of a memtable is ignored */
/* A garbage collection is futile if it frees less than 1 / FUTILE_PART of the store. */
#define FUTILE_PART 32u

static const kvi_backoff SAMPLING_PAUSES = {.first_ns = IDLE_NS, .max_ns = PAUSE_MAX_NS};
/* The backoff after a garbage collection that could not compact. It is shorter than FUTILE_PAUSES,
 * because disk space may be freed at any time. */
static const kvi_backoff BLOCKED_PAUSES = {.first_ns = 16 * IDLE_NS, .max_ns = PAUSE_MAX_NS};
/* The backoff after a garbage collection that has freed little, although it may have rewritten the
 * whole store. The longest pause is 12 days. */
static const kvi_backoff FUTILE_PAUSES = {.first_ns = PAUSE_MAX_NS, .max_ns = IDLE_NS << 20};

static uint64_t now_ns(const kvi_lsm *l)
{
    return kvi_os_mono_ns(l->env.clock);
}

/** Returns the bytes of garbage below which no garbage collection begins. A collection flushes the
 *  memtable, so without this minimum, a small store whose keys are overwritten would be rewritten
 *  after every few writes. */
static uint64_t least_bytes(const kvi_lsm *l, bool busy)
{
    return busy ? 2 * (uint64_t)l->shape.memtable_bytes : l->shape.memtable_bytes / 2;
}

static uint32_t garbage_part(const kvi_lsm *l)
{
    if (l->garbage.busy)
        return l->garbage.deleting ? DELETING_PART : BUSY_PART;
    return atomic_load(&l->disk_space.low) ? LOW_SPACE_PART : IDLE_PART;
}

void kvi_lsm_garbage_init(kvi_lsm *l)
{
    kvi_buf_init(&l->garbage.collection.keys, l->mem);
}

void kvi_lsm_garbage_deinit(kvi_lsm *l)
{
    kvi_buf_deinit(&l->garbage.collection.keys);
}

static void make_due(kvi_lsm *l)
{
    if (!l->garbage.due)
        l->garbage.due_ns = now_ns(l);
    l->garbage.due = true;
}

void kvi_lsm_garbage_watch_snapshots(kvi_lsm *l)
{
    if (atomic_exchange(&l->garbage.pinned_below, kvi_max_u64(atomic_load(&l->published), 1)) > 0)
        return;
    make_due(l);
    kvi_retry_reset(&l->garbage.samplings);
}

/* --- samplings of all tables -------------------------------------------------------------- */

static void notice_changes(kvi_lsm *l, const kvi_version *v, int64_t now_ms)
{
    kvi_lsm_garbage *g = &l->garbage;
    uint64_t seq = atomic_load(&l->published), bytes = kvi_version_bytes(v);
    uint64_t flushes = atomic_load(&l->stats.flushes);

    if (seq != g->seen_seq || bytes != g->seen_bytes || (g->expiry_ms && g->expiry_ms <= now_ms))
        make_due(l);
    if (seq != g->seen_seq)
        g->written_ns = now_ns(l);
    /* Reset the backoff, because a sampling costs little compared with the flush. */
    if (flushes != g->seen_flushes)
        kvi_retry_reset(&g->samplings);
    g->seen_seq = seq;
    g->seen_bytes = bytes;
    g->seen_flushes = flushes;
}

/** Returns whether the tables have gained many deletes since the last time that deletes triggered a
 *  sampling for garbage, and notes these deletes as seen. The sampling is needed because the
 *  compaction policy cannot tell how large the deleted values are. */
static bool take_new_deletes(kvi_lsm_garbage *g, const kvi_version *v)
{
    uint64_t deletes = 0, entries = 0;
    bool many;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            deletes += v->level[level].files[i]->deletes;
            entries += v->level[level].files[i]->entries;
        }
    many = deletes > g->seen_deletes + entries / NEW_DELETES_PART;
    if (many || deletes < g->seen_deletes)
        g->seen_deletes = deletes;
    return many;
}

/** Returns true if both of these hold: much of the data in the last level will expire, and flushes
 *  have written half of the store's size since the last sampling for garbage. */
static bool has_turned_over(kvi_lsm *l, const kvi_version *v)
{
    const kvi_lsm_run last = kvi_lsm_run_of(v, KVI_LSM_LAST_LEVEL);
    uint64_t flushed = atomic_load(&l->stats.flush_bytes) - l->garbage.sampled_flush_bytes;
    uint64_t expiring = 0;

    for (uint32_t i = 0; i < last.count; i++)
        if (atomic_load(&last.files[i]->stale_ms) != KVI_SST_EXPIRY_NEVER)
            expiring += last.files[i]->size;
    return expiring > least_bytes(l, true) && flushed > kvi_version_bytes(v) / 2;
}

static bool has_few_replaced(const kvi_lsm_sampling *s)
{
    return s->garbage - s->expired <= s->points / FEW_REPLACED_PART;
}

/** Begins a sampling of the tables for garbage if one is due now. Otherwise sets the timer. */
static void begin_sampling(kvi_lsm *l, const kvi_version *v)
{
    kvi_lsm_garbage *g = &l->garbage;
    uint64_t now = now_ns(l), idle_ns = g->written_ns + IDLE_NS, at_ns;

    if (kvi_version_bytes(v) <= least_bytes(l, false)) {
        g->due = false;
        g->expiry_ms = 0;
        /* The store is too small for garbage collection. Only a flush can change that, so writes
         * need not start the timer. */
        kvi_lsm_timer_set(l, KVI_OS_STEP_NONE, false);
        return;
    }
    if (!g->due) {
        kvi_lsm_timer_set(l, KVI_OS_STEP_NONE, true);
        return;
    }
    g->busy = now < idle_ns;
    at_ns = kvi_max_u64(g->busy ? g->due_ns + PAUSE_MAX_NS : g->samplings.due_ns,
                        g->collections.due_ns);
    g->deleting = g->busy && kvi_version_bytes(v) > least_bytes(l, true) &&
                  kvi_retry_is_due(&g->collections, now) && take_new_deletes(g, v);
    if (now < at_ns && !g->deleting &&
        !(kvi_retry_is_due(&g->collections, now) && has_turned_over(l, v))) {
        kvi_lsm_timer_set(l, (g->busy ? idle_ns : at_ns) - now, false);
        return;
    }
    g->due = g->busy; /* if the store is busy, sample it for garbage again once it is idle */
    g->due_ns = now;
    g->sampled_flush_bytes = atomic_load(&l->stats.flush_bytes);
    g->expiry_ms = 0;
    if (!g->busy)
        kvi_retry_tried(&g->samplings, SAMPLING_PAUSES, now);
    kvi_lsm_sampling_begin(&g->sampling, FIRST_POINTS);
    g->phase = KVI_LSM_GARBAGE_SAMPLING;
}

/** Makes the active memtable immutable, so that it is flushed. Returns KVI_AGAIN if that is not
 *  possible now. Requires `write_lock`. */
static int rotate(kvi_lsm *l)
{
    if (kvi_memtable_claimed(l->active) == 0)
        return KV_OK;
    return l->imm_count < KVI_LSM_IMM_MAX && kvi_lsm_rotate(l, 0) == KV_OK ? KV_OK : KVI_AGAIN;
}

static void begin_collection(kvi_lsm *l)
{
    kvi_lsm_garbage *g = &l->garbage;

    kvi_os_mutex_lock(&l->write_lock);
    (void)rotate(l); /* on failure, the garbage collection leaves out the active memtable */
    g->collection.seq = l->imm_count > 0 ? l->imm_last_seq[0] : atomic_load(&l->flushed_seq);
    kvi_os_mutex_unlock(&l->write_lock);
    g->flush_until_ns = now_ns(l) + PAUSE_MAX_NS;
    g->phase = KVI_LSM_GARBAGE_FLUSHING;
}

/** Returns the earliest time at which `enough` of the sampled entries may be garbage, because more
 *  of them have expired. Returns 0 if there is no such time. */
static int64_t expiry_of(const kvi_lsm_sampling *s, uint32_t enough, uint32_t error)
{
    /* Wait for at least this many expiries, so that the next sampling sees a difference. */
    uint32_t more = error / 2;

    if (s->garbage + more + error < enough)
        more = enough - error - s->garbage;
    if (more > KVI_LSM_SAMPLING_EXPIRIES)
        more = KVI_LSM_SAMPLING_EXPIRIES;
    return more <= s->expiry_count ? s->expiries_ms[more - 1] : 0;
}

static void end_sampling(kvi_lsm *l, const kvi_version *v)
{
    kvi_lsm_garbage *g = &l->garbage;
    kvi_lsm_sampling *s = &g->sampling;
    bool first = s->points == FIRST_POINTS;
    uint32_t error = first ? FIRST_ERROR : SECOND_ERROR;
    uint32_t enough = (uint32_t)kvi_max_u64(
        s->points / garbage_part(l), least_bytes(l, g->busy) * s->points / kvi_version_bytes(v));

    g->few_replaced = has_few_replaced(s);
    if (first && s->garbage > 0 && s->garbage + error > enough && s->garbage < enough + error) {
        kvi_lsm_sampling_begin(s, SECOND_POINTS);
    } else if (s->garbage >= enough) {
        begin_collection(l);
    } else {
        g->expiry_ms = expiry_of(s, enough, error);
        kvi_retry_reset(&g->collections);
        g->phase = KVI_LSM_GARBAGE_RESTING;
    }
}

/* --- collections -------------------------------------------------------------------------- */

int kvi_lsm_reclaim(kvi_lsm *l, uint64_t freed, unsigned part, uint64_t *bytes)
{
    uint64_t size;
    int r = KV_OK;

    if (freed == 0 || freed < l->shape.memtable_bytes / REPORT_PART || l->read_only ||
        kvi_lsm_is_broken(l))
        return KV_OK;
    kvi_os_mutex_lock(&l->write_lock);
    size = kvi_version_bytes(atomic_load(&l->view)->version) + kvi_memtable_claimed(l->active);
    if (freed >= size / part && (r = rotate(l)) == KV_OK) {
        atomic_store(&l->garbage.reported_seq, l->next_seq - 1);
        kvi_lsm_task_request(&l->compact_task);
        *bytes = kvi_max_u64(size, 1);
    }
    kvi_os_mutex_unlock(&l->write_lock);
    return r;
}

/** Begins a garbage collection of all keys if kvi_lsm_reclaim() has reported garbage, and the
 *  writes up to that report are flushed. Returns whether it did. */
static bool begin_reported(kvi_lsm *l)
{
    kvi_lsm_garbage *g = &l->garbage;
    kvi_lsm_collection *c = &g->collection;
    uint64_t seq = atomic_load(&g->reported_seq);

    /* If `seq` is not flushed yet, its flush will run this task again. */
    if (seq == 0 || atomic_load(&l->flushed_seq) < seq)
        return false;
    c->seq = c->keys_seq = seq;
    c->first_file = 0;
    g->phase = KVI_LSM_GARBAGE_COMPACTING;
    return true;
}

/** Waits for the flush with which a garbage collection starts. Once v includes that flush, begins
 *  the search for tables with garbage. If the flush fails, the search begins anyway at
 *  flush_until_ns. */
static void await_flush(kvi_lsm *l, const kvi_version *v)
{
    kvi_lsm_garbage *g = &l->garbage;
    kvi_lsm_collection *c = &g->collection;
    uint64_t now = now_ns(l);
    bool flushed;

    kvi_os_mutex_lock(&l->write_lock);
    flushed = atomic_load(&l->flushed_seq) >= c->seq && atomic_load(&l->view)->version == v;
    kvi_os_mutex_unlock(&l->write_lock);
    /* Wait for the flush, whose end will run this task again. */
    if (!flushed && now < g->flush_until_ns) {
        kvi_lsm_timer_set(l, g->flush_until_ns - now, false);
        return;
    }
    c->first_file = kvi_lsm_request_first_file(l);
    c->next_file = 0;
    c->bytes = kvi_version_bytes(v);
    c->flush_bytes = atomic_load(&l->stats.flush_bytes);
    c->compacted = false;
    kvi_lsm_sampling_begin(&g->sampling, TABLE_POINTS);
    g->phase = KVI_LSM_GARBAGE_SEARCHING;
    /* Continue in the task's next run, which sees newer snapshots. */
    kvi_lsm_task_request(&l->compact_task);
}

/** Ends the current sampling for garbage, or the current garbage collection. Another sampling
 *  follows. */
static void stop(kvi_lsm *l)
{
    kvi_lsm_garbage *g = &l->garbage;

    g->phase = KVI_LSM_GARBAGE_RESTING;
    kvi_buf_deinit(&g->collection.keys);
    make_due(l);
}

static void end_collection(kvi_lsm *l, const kvi_version *v)
{
    kvi_lsm_garbage *g = &l->garbage;
    kvi_lsm_collection *c = &g->collection;
    uint64_t added = atomic_load(&l->stats.flush_bytes) - c->flush_bytes;
    bool freed = kvi_version_bytes(v) + c->bytes / FUTILE_PART <= c->bytes + added;

    /* Clear the garbage report from kvi_lsm_reclaim(), unless a newer report has arrived. */
    if (c->first_file == 0) {
        (void)atomic_compare_exchange_strong(&g->reported_seq, &c->seq, 0);
    } else if (freed) {
        kvi_retry_reset(&g->collections);
        kvi_retry_reset(&g->samplings);
    } else {
        kvi_retry_tried(&g->collections, c->compacted ? FUTILE_PAUSES : BLOCKED_PAUSES, now_ns(l));
    }
    stop(l);
}

/** Returns the oldest table that the garbage collection has not looked at, or NULL. */
static kvi_version_file *next_table(const kvi_lsm_collection *c, const kvi_version *v)
{
    kvi_version_file *next = NULL;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file *f = v->level[level].files[i];

            if (f->number >= c->next_file && f->number < (next ? next->number : c->first_file))
                next = f;
        }
    return next;
}

static int note_keys(kvi_lsm_collection *c, const kvi_version_file *f)
{
    int err = kvi_buf_set(&c->keys, f->smallest.data, f->smallest.len);

    c->from_len = f->smallest.len;
    if (!err)
        err = kvi_buf_append(&c->keys, f->largest.data, f->largest.len);
    /* Append a 0 byte, so that the exclusive upper bound includes the largest key. */
    return err ? err : kvi_buf_append(&c->keys, "", 1);
}

static int search(kvi_lsm *l, const kvi_version *v, const kvi_lsm_retention *readers)
{
    kvi_lsm_garbage *g = &l->garbage;
    kvi_lsm_collection *c = &g->collection;
    kvi_version_file *f = next_table(c, v);
    int err;

    if (!f) {
        end_collection(l, v);
        return KV_OK;
    }
    /* Each table gets a sampling of its own. A new sampling also begins if a compaction has removed
     * the table that was being sampled. */
    if (f->number != c->next_file)
        kvi_lsm_sampling_begin(&g->sampling, TABLE_POINTS);
    c->next_file = f->number;
    err = kvi_lsm_sampling_step(&g->sampling, l, v, f, readers);
    if (err || !kvi_lsm_sampling_is_done(&g->sampling))
        return err;
    c->next_file++;
    if (2 * g->sampling.garbage * garbage_part(l) >= TABLE_POINTS) {
        err = note_keys(c, f);
        c->keys_seq = has_few_replaced(&g->sampling) ? kvi_min_u64(f->seq_max, c->seq) : c->seq;
        g->phase = KVI_LSM_GARBAGE_COMPACTING;
    }
    kvi_lsm_sampling_begin(&g->sampling, TABLE_POINTS);
    return err;
}

static void compact(kvi_lsm *l, const kvi_version *v, const kvi_lsm_pick_limits *limits,
                    kvi_lsm_pick *out)
{
    kvi_lsm_collection *c = &l->garbage.collection;
    kvi_lsm_request r = {
        .seq = c->keys_seq,
        .wide = !atomic_load(&l->disk_space.low) && !atomic_load(&l->room.tight) && !l->ephemeral,
        .first_file = c->first_file,
    };

    if (c->keys.len > 0)
        r.keys =
            (kvi_lsm_bounds){kvi_slice_of(c->keys.data, c->from_len),
                             kvi_slice_of(c->keys.data + c->from_len, c->keys.len - c->from_len)};
    kvi_lsm_request_pick(l, &r, v, limits, out);
    if (out->level == KVI_LSM_PICK_NONE)
        l->garbage.phase = KVI_LSM_GARBAGE_SEARCHING;
    else
        c->compacted = true;
}

void kvi_lsm_garbage_pick(kvi_lsm *l, const kvi_version *v, const kvi_lsm_retention *readers,
                          const kvi_lsm_pick_limits *limits, kvi_lsm_pick *out)
{
    kvi_lsm_garbage *g = &l->garbage;
    int err = KV_OK;

    if (kvi_lsm_is_broken(l))
        return;
    notice_changes(l, v, readers->now_ms);
    switch (g->phase) {
    case KVI_LSM_GARBAGE_RESTING:
        if (!begin_reported(l))
            begin_sampling(l, v);
        if (g->phase == KVI_LSM_GARBAGE_RESTING)
            return;
        break;
    case KVI_LSM_GARBAGE_SAMPLING:
        if (kvi_version_bytes(v) == 0)
            stop(l);
        else if (kvi_lsm_sampling_is_done(&g->sampling))
            end_sampling(l, v);
        else
            err = kvi_lsm_sampling_step(&g->sampling, l, v, NULL, readers);
        break;
    case KVI_LSM_GARBAGE_FLUSHING:
        await_flush(l, v);
        return;
    case KVI_LSM_GARBAGE_SEARCHING:
        err = search(l, v, readers);
        break;
    case KVI_LSM_GARBAGE_COMPACTING:
        compact(l, v, limits, out);
        break;
    }
    if (err)
        stop(l);
    if (out->level == KVI_LSM_PICK_NONE)
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_garbage_failed(kvi_lsm *l)
{
    kvi_lsm_garbage *g = &l->garbage;
    uint64_t now = now_ns(l);

    if (kvi_lsm_is_broken(l))
        return;
    /* Ends the collection, and extends the backoff. Failures within one backoff period extend it
     * only once, however many writes or flushes cause them. */
    if (g->phase != KVI_LSM_GARBAGE_RESTING || kvi_retry_is_due(&g->collections, now)) {
        kvi_retry_tried(&g->collections, BLOCKED_PAUSES, now);
        stop(l);
    }
    l->conversion.due_ns = kvi_max_u64(l->conversion.due_ns, g->collections.due_ns);
    kvi_lsm_timer_set(l, g->collections.due_ns - now, false);
}
