/*
 * The moves of an iterator, which filter all versions of the keys down to those visible at the
 * iterator's sequence number.
 *
 * Moving forward, the entries of a key come newest first. The first entry at or below the
 * iterator's sequence decides whether the key is visible, and the key's other entries are skipped.
 * A table's entry is returned without a copy, directly from the cursor. Moving backward, the
 * entries come oldest first, and the last one at or below that sequence decides. By the time that
 * is known, the cursor has moved on, so key and value are saved.
 *
 * Entries written meanwhile may appear under the cursor at any time. They are newer than the
 * iterator, and are skipped like others that are too new.
 */
#include "engine/lsm/entry.h"
#include "engine/lsm/iter/iter_span.h"
#include "engine/lsm/tables/merge.h"
#include "system/base/bytes.h"
#include "system/base/check.h"

/* After skipping this many entries of one key, the cursor seeks past the rest. */
#define PASSED_MAX 32u

static bool below_range(const kvi_lsm_iter *it, kvi_slice key)
{
    return it->from.len > 0 && kvi_slice_cmp(key, kvi_buf_slice(&it->from)) < 0;
}

static inline bool above_range(const kvi_lsm_iter *it, kvi_slice key)
{
    /* The first bytes of the key usually decide. */
    if (KVI_LIKELY(kvi_slice_head(key) < it->to_head))
        return false;
    return it->to.len > 0 && kvi_slice_cmp(key, kvi_buf_slice(&it->to)) >= 0;
}

static bool too_new(const kvi_lsm_iter *it)
{
    return kvi_tag_seq(it->c->tag) > it->seq;
}

static bool on_saved_key(const kvi_lsm_iter *it)
{
    return it->c->valid && kvi_slice_eq(it->c->key, kvi_buf_slice(&it->key));
}

/* Copies key, to it->key. The key may point into memory that the iterator has lent to its
 * caller. */
static int save_key(kvi_lsm_iter *it, kvi_slice key)
{
    const uint8_t *from = key.data;
    uint8_t *to = it->key.data;
    uint64_t a[2], b[2];

    if (KVI_UNLIKELY(key.len > it->key.cap))
        return kvi_buf_set(&it->key, key.data, key.len);
    it->key.len = key.len;
    /* This runs for each step, so keys of usual length are copied inline, without a call. */
    if (KVI_LIKELY(key.len >= sizeof a && key.len <= 2 * sizeof a)) {
        memcpy(a, from, sizeof a);
        memcpy(b, from + key.len - sizeof b, sizeof b);
        memcpy(to, a, sizeof a);
        memcpy(to + key.len - sizeof b, b, sizeof b);
    } else {
        memmove(to, from, key.len);
    }
    return KV_OK;
}

static int save_value(kvi_lsm_iter *it, kvi_slice value)
{
    int err;

    if (it->value.cap > KVI_LSM_ITER_VALUE_KEPT_MAX && value.len <= KVI_LSM_ITER_VALUE_KEPT_MAX)
        kvi_buf_deinit(&it->value);
    kvi_buf_clear(&it->value);
    err = kvi_buf_append(&it->value, value.data, value.len);
    kvi_budget_charge_lent(it->l->budget, KVI_BUDGET_WORK, it->charged, it->value.cap);
    it->charged = it->value.cap;
    return err;
}

void kvi_lsm_iter_set_time(kvi_lsm_iter *it, int64_t now_ms)
{
    it->now_ms = now_ms;
    it->now_known = true;
}

/* Returns the time by which the iterator judges expiry. If it has none yet, reads the clock. */
static int64_t now_ms(kvi_lsm_iter *it)
{
    if (!it->now_known)
        it->now_ms = kvi_lsm_now_ms(it->l);
    it->now_known = true;
    return it->now_ms;
}

/* Interprets the current entry of the cursor. Reads the clock only if the result depends on it. */
static int open_entry(kvi_lsm_iter *it, kvi_lsm_content *out)
{
    int64_t expires_ms;
    int err;

    if (KVI_UNLIKELY(it->filter.count > 0) &&
        kvi_lsm_range_filter_hides(&it->filter, it->c->key, kvi_tag_seq(it->c->tag)))
        return KV_ENOTFOUND;
    if (kvi_tag_kind(it->c->tag) != KVI_KIND_PUT_EXPIRING)
        return kvi_lsm_entry_open(it->c->tag, it->c->value, it->now_ms, out);
    err = kvi_lsm_entry_open(it->c->tag, it->c->value, now_ms(it), out);
    if (err != KV_ENOTFOUND)
        return err;
    expires_ms = (int64_t)kvi_get_u64(it->c->value.data);
    if (expires_ms > it->stretch.reader.expired_ms)
        it->stretch.reader.expired_ms = expires_ms;
    kvi_lsm_expiry_found(it->l, expires_ms, it->now_ms);
    return err;
}

/* Marks the iterator as failed. Saves the error detail for later moves, because a caller that
 * collects entries reports only the next move's error. */
KVI_COLD static int fail(kvi_lsm_iter *it, int err)
{
    KVI_ASSERT(err < 0 || err == KVI_AGAIN);
    it->place = ITER_FAILED;
    it->failure = err;
    if (!it->failure_detail)
        it->failure_detail = kvi_mem_alloc(it->l->mem, KVI_ERROR_DETAIL_MAX);
    if (it->failure_detail)
        memcpy(it->failure_detail, kvi_error_detail(), strlen(kvi_error_detail()) + 1);
    return err;
}

static int failed_before(const kvi_lsm_iter *it)
{
    return kvi_error_set(it->failure, "%s; seek or renew the iterator to continue",
                         it->failure_detail ? it->failure_detail : "an earlier move has failed");
}

/* --- deleted keys ------------------------------------------------------------------------- */

/* An iterator skips the cached runs of deleted and expired keys, and adds to the cache the runs
 * that it finds (deleted_runs.h). An iterator that skips damaged blocks does neither, because it
 * does not see all keys. */

#define CREATE_AFTER 64u /* deleted keys in a row that are worth remembering as a run */
/* Replaces CREATE_AFTER for deleted keys before the first entry, as in a queue. */
#define FIRST_AFTER  16u
/* After this many deleted keys in a row, look for a cached run of deleted keys to skip. */
#define ASK_AFTER    8u

/** Counts a skipped deleted key. Returns true if the iterator has now skipped as many as it may. */
static inline bool takes_too_long(kvi_lsm_iter *it)
{
    return KVI_UNLIKELY(it->skips_left > 0) && --it->skips_left == 0;
}

static inline void stretch_begin(kvi_lsm_iter *it)
{
    it->stretch.worth = it->place <= ITER_GAP ? FIRST_AFTER : CREATE_AFTER;
    it->stretch.deleted = 0;
    it->stretch.ask_at = ASK_AFTER;
    it->stretch.start.len = 0;
    it->stretch.reader.expired_ms = 0;
}

/** Counts it->key as deleted, and now and then looks for a known run of deleted keys around it. If
 *  there is one, replaces it->key by the far end of that run, and returns true. The caller then
 *  moves the cursor there. */
static bool stretch_add(kvi_lsm_iter *it, bool down)
{
    kvi_lsm_iter_stretch *s = &it->stretch;
    bool found;

    if (++s->deleted != s->ask_at || it->how == KVI_SST_SKIP_DAMAGED)
        return false;
    if (s->start.len == 0 && kvi_buf_set(&s->start, it->key.data, it->key.len) != KV_OK)
        return false;
    s->reader.seq = it->seq;
    s->reader.now_ms = now_ms(it);
    found = kvi_lsm_deleted_runs_find(it->l, &s->reader, down, &it->key);
    s->ask_at = s->deleted + (found ? ASK_AFTER : s->deleted);
    return found;
}

/** Reports the deleted keys that this move has passed, between stretch.start and it->key, so that
 *  later iterators skip them. The reported range includes the lower of the two keys, so that key
 *  must have no visible value. */
static inline void stretch_end(kvi_lsm_iter *it, bool down)
{
    const kvi_lsm_iter_stretch *s = &it->stretch;
    kvi_slice start = kvi_buf_slice(&s->start), end = kvi_buf_slice(&it->key);

    if (KVI_UNLIKELY(start.len > 0))
        kvi_lsm_deleted_runs_report(it->l, &s->reader,
                                    (kvi_lsm_bounds){down ? end : start, down ? start : end},
                                    s->deleted >= s->worth);
}

/* --- forward ------------------------------------------------------------------------------ */

/* Moves the cursor past the current entry. After PASSED_MAX such steps, seeks to (it->key, tag)
 * instead of stepping. */
static int pass(kvi_lsm_iter *it, uint64_t tag, unsigned *passed)
{
    if (++*passed < PASSED_MAX)
        return it->c->ops->next(it->c);
    *passed = 0;
    return it->c->ops->seek(it->c, kvi_buf_slice(&it->key), tag);
}

void kvi_lsm_iter_limit_skips(kvi_lsm_iter *it, uint32_t most)
{
    it->skips_left = most + 1;
}

/* Begins to skip the current key, which is deleted or has expired. Sets *passing if the cursor may
 * still be on that key. */
static int pass_key(kvi_lsm_iter *it, unsigned *passed, bool *passing)
{
    int err = takes_too_long(it) ? KVI_AGAIN : save_key(it, it->c->key);

    if (err)
        return err;
    *passing = !stretch_add(it, false);
    if (*passing)
        return pass(it, 0, passed);
    return it->c->ops->seek(it->c, kvi_buf_slice(&it->key), KVI_TAG_SEEK(it->seq));
}

/* Finds the first visible entry from the cursor's position on. If `passing` is set, first skips the
 * entries of it->key. */
KVI_NOINLINE static int find_up(kvi_lsm_iter *it, bool passing, kvi_lsm_content *found)
{
    unsigned passed = 0;
    int err = KV_OK;

    stretch_begin(it);
    while (!err && it->c->valid && !above_range(it, it->c->key)) {
        if (passing && on_saved_key(it)) {
            if (it->c->cached && it->stretch.deleted == 0) /* a flush would drop this old value */
                it->lost_memtable += KVI_LSM_READ_COST_MEMTABLE;
            err = pass(it, 0, &passed);
        } else if (too_new(it)) {
            passing = false;
            err = save_key(it, it->c->key);
            if (!err)
                err = pass(it, KVI_TAG_SEEK(it->seq), &passed);
        } else {
            err = open_entry(it, found);
            if (err != KV_ENOTFOUND) {
                stretch_end(it, false);
                it->place = ITER_ON_ENTRY;
                return err;
            }
            err = pass_key(it, &passed, &passing);
        }
    }
    if (!err)
        stretch_end(it, false);
    it->place = ITER_END;
    return err ? err : KV_ENOTFOUND;
}

/* Moves the cursor to the first entry within the bounds, of any sequence. */
static int to_first(kvi_lsm_iter *it)
{
    if (it->from.len > 0)
        return it->c->ops->seek(it->c, kvi_buf_slice(&it->from), KVI_TAG_SEEK(it->seq));
    return it->c->ops->first(it->c);
}

/* Returns true in the most common case, in which the cursor's current entry is the next visible
 * one: it is a plain value, and its key differs from that of the previous entry. */
static inline bool is_plain(const kvi_lsm_iter *it)
{
    const kvi_cursor *c = it->c;

    return c->valid && kvi_tag_kind(c->tag) == KVI_KIND_PUT && !too_new(it) &&
           it->filter.count == 0 && !above_range(it, c->key) && !on_saved_key(it);
}

/* Moves from the current entry to the next. A plain step within a memtable adds nothing to the
 * memtable's read cost (read_cost.c), so that neither queue workloads nor scans of the newest keys
 * trigger a flush. */
KVI_FLATTEN static inline int step_up(kvi_lsm_iter *it, kvi_lsm_content *found)
{
    bool from_memtable = it->c->cached, plain;
    int err = save_key(it, kvi_lsm_iter_key(it));

    kvi_lsm_iter_count_step(it);
    if (!err)
        err = it->c->ops->next(it->c);
    if (err)
        return err;
    plain = is_plain(it);
    if (from_memtable ? !plain : it->c->cached)
        it->lost_memtable += KVI_LSM_READ_COST_MEMTABLE;
    if (KVI_UNLIKELY(!plain))
        return find_up(it, true, found);
    *found = (kvi_lsm_content){it->c->value, 0};
    return KV_OK;
}

static int move_up(kvi_lsm_iter *it, kvi_lsm_content *found)
{
    kvi_slice key = kvi_buf_slice(&it->key);
    int err = KV_OK;

    switch (it->place) {
    case ITER_UNPOSITIONED:
    case ITER_BEGIN:
        kvi_lsm_iter_count_seek(it);
        err = to_first(it);
        break;
    case ITER_GAP:
        kvi_lsm_iter_count_seek(it);
        err = it->c->ops->seek(it->c, key, KVI_TAG_SEEK(it->seq));
        break;
    case ITER_ON_SAVED:
    case ITER_ON_KEY:
        err = it->c->ops->seek(it->c, key, 0);
        break;
    case ITER_ON_ENTRY:
        return step_up(it, found);
    case ITER_END:
        return KV_ENOTFOUND;
    case ITER_FAILED:
        return failed_before(it);
    }
    return err ? err : find_up(it, false, found);
}

/* Returns the current entry of the cursor in *out, usually without a copy. Copies an entry of a
 * memtable, so that the iterator never pins the memtable. For a large value, charges its block to
 * the budget as memory that the application holds. */
static int lend_entry(kvi_lsm_iter *it, const kvi_lsm_content *found, kvi_lsm_entry *out)
{
    kvi_slice key = it->c->key, value = found->value;
    int err = KV_OK;

    if (it->c->cached) {
        err = save_key(it, key);
        if (!err)
            err = save_value(it, value);
        key = kvi_buf_slice(&it->key);
        value = kvi_buf_slice(&it->value);
    } else if (KVI_UNLIKELY(value.len > KVI_LSM_ITER_VALUE_KEPT_MAX)) {
        kvi_lsm_iter_begin_loan(it);
    }
    if (!err && out)
        *out = (kvi_lsm_entry){key, value, found->expires_ms, kvi_tag_seq(it->c->tag)};
    return err;
}

KVI_NOINLINE static int next_entry(kvi_lsm_iter *it, kvi_lsm_entry *out)
{
    kvi_lsm_content found;
    int err = kvi_lsm_iter_ready(it);

    if (err)
        return err;
    err = move_up(it, &found);
    if (err == KV_ENOTFOUND)
        return err;
    if (!err) {
        KVI_ASSERT(it->place == ITER_ON_ENTRY);
        err = lend_entry(it, &found, out);
    }
    if (err)
        return fail(it, err);
    kvi_lsm_span_begin(it);
    return KV_OK;
}

int kvi_lsm_iter_next(kvi_lsm_iter *it, kvi_lsm_entry *out)
{
    int err;

    kvi_lsm_iter_enter(it);
    err = KVI_LIKELY(kvi_lsm_span_step(it, out)) ? KV_OK : next_entry(it, out);
    kvi_lsm_iter_leave(it);
    return err;
}

/* --- backward ----------------------------------------------------------------------------- */

/* Moves the cursor to the last entry below key, of any sequence. */
static int to_below(kvi_lsm_iter *it, kvi_slice key)
{
    return kvi_lsm_seek_below(it->c, key, KVI_TAG_NEWEST);
}

static int to_last(kvi_lsm_iter *it)
{
    return it->to.len > 0 ? to_below(it, kvi_buf_slice(&it->to)) : it->c->ops->last(it->c);
}

/* Copies the current entry of the cursor into the iterator, if it is visible. Sets *live to whether
 * the entry is visible. */
static int save_entry(kvi_lsm_iter *it, bool *live)
{
    kvi_lsm_content content;
    int err = open_entry(it, &content);

    *live = err == KV_OK;
    if (err)
        return err == KV_ENOTFOUND ? KV_OK : err;
    it->expires_ms = content.expires_ms;
    it->entry_seq = kvi_tag_seq(it->c->tag);
    return save_value(it, content.value);
}

/* Does the same as go_over_key(), but with three seeks instead of single steps. */
static int jump_over_key(kvi_lsm_iter *it, bool *live)
{
    kvi_slice key = kvi_buf_slice(&it->key);
    int err = it->c->ops->seek(it->c, key, KVI_TAG_SEEK(it->seq));

    *live = false;
    if (!err && on_saved_key(it))
        err = save_entry(it, live);
    return err ? err : to_below(it, key);
}

/* Moves the cursor backward over all entries of it->key, from the oldest on, and saves the visible
 * one. Sets *live if the key has a visible value. */
static int go_over_key(kvi_lsm_iter *it, bool *live)
{
    unsigned passed = 0;
    int err = KV_OK;

    *live = false;
    do {
        if (++passed == PASSED_MAX)
            return jump_over_key(it, live);
        if (!too_new(it))
            err = save_entry(it, live);
        if (!err)
            err = it->c->ops->prev(it->c);
    } while (!err && on_saved_key(it));
    return err;
}

/* Reports the deleted keys that a backward move has passed. it->key is visible, so the range of
 * deleted keys begins just above it->key. */
static void stretch_end_above(kvi_lsm_iter *it)
{
    if (it->stretch.start.len == 0 || kvi_buf_append(&it->key, "", 1) != KV_OK)
        return;
    stretch_end(it, true);
    it->key.len--;
}

/* Searches backward from the cursor's position for the first visible entry, and saves that entry in
 * the iterator. */
static int find_down(kvi_lsm_iter *it)
{
    bool live = false;
    int err = KV_OK;

    stretch_begin(it);
    while (!err && !live && it->c->valid && !below_range(it, it->c->key)) {
        err = save_key(it, it->c->key);
        if (!err)
            err = go_over_key(it, &live);
        if (!err && !live && takes_too_long(it))
            err = KVI_AGAIN;
        if (!err && !live && stretch_add(it, true))
            err = to_below(it, kvi_buf_slice(&it->key));
    }
    it->place = live ? ITER_ON_SAVED : ITER_BEGIN;
    if (err)
        return err;
    if (live)
        stretch_end_above(it);
    else
        stretch_end(it, true);
    return live ? KV_OK : KV_ENOTFOUND;
}

static int move_down(kvi_lsm_iter *it)
{
    int err = KV_OK;

    switch (it->place) {
    case ITER_UNPOSITIONED:
    case ITER_END:
        err = to_last(it);
        break;
    case ITER_GAP:
    case ITER_ON_KEY:
        err = to_below(it, kvi_buf_slice(&it->key));
        break;
    case ITER_ON_SAVED:
        break;
    case ITER_ON_ENTRY:
        err = save_key(it, kvi_lsm_iter_key(it));
        if (!err)
            err = to_below(it, kvi_buf_slice(&it->key));
        break;
    case ITER_BEGIN:
        return KV_ENOTFOUND;
    case ITER_FAILED:
        return failed_before(it);
    }
    return err ? err : find_down(it);
}

static int prev_entry(kvi_lsm_iter *it, kvi_lsm_entry *out)
{
    int err = kvi_lsm_iter_ready(it);

    if (err)
        return err;
    err = move_down(it);
    if (err)
        return err == KV_ENOTFOUND ? err : fail(it, err);
    KVI_ASSERT(it->place == ITER_ON_SAVED);
    if (KVI_UNLIKELY(it->value.len > KVI_LSM_ITER_VALUE_KEPT_MAX ||
                     (it->c->valid && it->c->value.len > KVI_LSM_ITER_VALUE_KEPT_MAX)))
        /* The cursor holds another large value in memory, or soon will. */
        kvi_lsm_iter_drop_cursor(it);
    if (out)
        *out = (kvi_lsm_entry){
            kvi_buf_slice(&it->key),
            kvi_buf_slice(&it->value),
            it->expires_ms,
            it->entry_seq,
        };
    return KV_OK;
}

int kvi_lsm_iter_prev(kvi_lsm_iter *it, kvi_lsm_entry *out)
{
    int err;

    kvi_lsm_iter_enter(it);
    err = prev_entry(it, out);
    kvi_lsm_iter_leave(it);
    return err;
}

/* --- seeking ------------------------------------------------------------------------------ */

int kvi_lsm_iter_seek(kvi_lsm_iter *it, kvi_slice key)
{
    int err = KV_OK;

    kvi_lsm_iter_enter(it);
    kvi_lsm_iter_claim(it);
    if (key.len == 0 || below_range(it, key)) {
        it->place = ITER_BEGIN;
    } else if (above_range(it, key)) {
        it->place = ITER_END;
    } else {
        err = save_key(it, key);
        if (!err)
            it->place = ITER_GAP;
    }
    kvi_lsm_iter_leave(it);
    return err;
}
