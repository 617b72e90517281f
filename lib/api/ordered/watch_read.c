/*
 * Drives the rounds of a watch in a standalone store; see ordered_watch.h for the contract.
 */
#include "api/dropped.h"
#include "api/layout.h"
#include "api/ordered/ordered_watch.h"
#include "api/range.h"
#include "api/result.h"
#include "api/wait.h"

/* Limits of the work in one call. */
#define WATCH_PAGE_KEYS  128u
#define WATCH_PAGE_BYTES ((size_t)64 << 10)

static kvi_api_store *store_of(const kvi_api_ordered_watch *ow)
{
    return ow->watch->space.store;
}

static kvi_slice user_key_of(const kvi_api_ordered_watch *ow, kvi_slice physical)
{
    size_t prefix_len = ow->watch->space.prefix_len;

    return kvi_slice_of(kvi_slice_bytes(physical) + prefix_len, physical.len - prefix_len);
}

/** Converts a sequence number to a version for watch/rounds.h, where 0 means that the key has no
 *  value. */
static uint64_t version_of_seq(uint64_t seq)
{
    return seq + 1;
}

uint64_t kvi_api_watch_sleep_ns(const kvi_api_store *s, int64_t expires_ms)
{
    return kvi_min_u64(kvi_lsm_until_ms(s->lsm, expires_ms), KVI_API_WATCH_SLEEP_MAX_MS) *
           KVI_MS_NS;
}

/* --- the beginning and the end of a round ------------------------------------------------- */

static void pause_before_retry(kvi_api_ordered_watch *ow)
{
    ow->retry_ns = kvi_os_mono_ns(store_of(ow)->env.clock) + KVI_API_WATCH_RETRY_NS;
}

static uint64_t generation_of(const kvi_api_store *s)
{
    return s->layout->copy_generation ? s->layout->copy_generation(s) : 0;
}

/** Abandons a watch's round of reads, and schedules a retry. The round's snapshot was taken while
 *  this KV_SERIALIZABLE member's copy of the data was being replaced. */
static int await_whole_copy(kvi_api_ordered_watch *ow)
{
    kvi_watch_rounds_mark_all(&ow->rounds);
    ow->owes_error |= kvi_watch_rounds_fail(&ow->rounds);
    pause_before_retry(ow);
    return KV_ENOTFOUND;
}

static int check_outage(kvi_api_store *s)
{
    kvi_api_watches *ws = &s->watches;
    int err;

    if (!ws->outage)
        return KV_OK;
    kvi_os_mutex_lock(&s->calls.lock);
    err = ws->outage ? kvi_error_set(ws->outage, "%s", ws->outage_detail) : KV_OK;
    kvi_os_mutex_unlock(&s->calls.lock);
    return err;
}

static int begin_round(kvi_api_ordered_watch *ow)
{
    kvi_api_store *s = store_of(ow);
    uint64_t generation = generation_of(s);
    int err;

    if (ow->rounds.failing && kvi_os_mono_ns(s->env.clock) < ow->retry_ns)
        return KV_ENOTFOUND;
    err = check_outage(s);
    if (err)
        return err;
    kvi_watch_rounds_retry(&ow->rounds);
    if (!kvi_api_feed_has_news(&ow->follower) &&
        !kvi_watch_rounds_is_due(&ow->rounds, kvi_lsm_now_ms(s->lsm)))
        return KV_ENOTFOUND;
    err = kvi_api_watch_snapshot_new(s, &ow->snapshot);
    if (err)
        return err;
    kvi_api_feed_take(s, &ow->follower, &ow->rounds, &ow->snapshot->view);
    if (generation % 2 != 0 || generation != generation_of(s))
        return await_whole_copy(ow);
    ow->checks_space = kvi_api_may_be_dropped(&ow->watch->space);
    ow->unsynced = kvi_api_unsynced(s, 0, ow->snapshot->view.seq);
    ow->round_ms = ow->snapshot->view.now_ms;
    if (kvi_watch_rounds_begin(&ow->rounds, ow->round_ms))
        kvi_buf_clear(&ow->next_listed);
    return KV_OK;
}

static int end_round(kvi_api_ordered_watch *ow, kv_result *result)
{
    if (kvi_watch_rounds_end(&ow->rounds)) {
        ow->owes_error = false;
        result->event = KV_EVENT_CURRENT;
        return KV_OK;
    }
    if (ow->rounds.failing)
        pause_before_retry(ow);
    return KV_ENOTFOUND;
}

/** Drops the snapshot if the round has read all its keys. Otherwise pauses the snapshot, so that it
 *  can be revoked if the application stops reading the watch. */
static void leave_snapshot(kvi_api_ordered_watch *ow)
{
    enum kvi_watch_step step = kvi_watch_rounds_step(&ow->rounds);

    if (!ow->snapshot)
        return;
    if (step != KVI_WATCH_END && step != KVI_WATCH_IDLE) {
        ow->paused = true;
        kvi_api_watch_snapshot_pause(store_of(ow), ow->snapshot);
        return;
    }
    /* No key is left to read, so the snapshot is dropped. Also skip the check that the keyspace
     * still exists, because it needs the snapshot. */
    ow->checks_space = false;
    kvi_api_watch_snapshot_drop(store_of(ow), ow->snapshot);
}

static void resume_snapshot(kvi_api_ordered_watch *ow)
{
    if (ow->paused && !kvi_api_watch_snapshot_resume(store_of(ow), &ow->snapshot))
        kvi_watch_rounds_put_back(&ow->rounds);
    ow->paused = false;
}

void kvi_api_watch_stop_reading(kvi_api_ordered_watch *ow)
{
    resume_snapshot(ow);
    kvi_api_watch_snapshot_drop(store_of(ow), ow->snapshot);
    kvi_buf_deinit(&ow->next_listed);
    kvi_watch_rounds_deinit(&ow->rounds);
}

/* --- listing ------------------------------------------------------------------------------ */

static int open_page(const kvi_api_ordered_watch *ow, kvi_lsm_iter **it)
{
    const kv *space = &ow->watch->space;
    kv_range range = KV_RANGE_INIT;
    kvi_api_bounds b;
    int err;

    range.prefix = user_key_of(ow, ow->watch->key);
    range.from = kvi_buf_slice(&ow->next_listed);
    err = kvi_api_bounds_init(&b, space, &range);
    if (err)
        return err;
    err = kvi_lsm_iter_open(space->store->lsm, &b.physical, ow->snapshot->view.seq, it);
    kvi_api_bounds_deinit(&b, space);
    if (!err)
        kvi_lsm_iter_set_time(*it, ow->round_ms);
    return err;
}

static int list_page(kvi_api_ordered_watch *ow)
{
    size_t keys = 0, bytes = 0;
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = open_page(ow, &it);

    if (err)
        return err;
    while (!err && (err = kvi_lsm_iter_next(it, &e)) == KV_OK) {
        if (keys++ == WATCH_PAGE_KEYS || bytes >= WATCH_PAGE_BYTES) {
            kvi_slice next = user_key_of(ow, e.key);

            err = kvi_buf_set(&ow->next_listed, next.data, next.len);
            break;
        }
        kvi_api_take_version(store_of(ow), &e.value, &e.seq);
        bytes += e.key.len + e.value.len;
        err = kvi_watch_rounds_listed(&ow->rounds, e.key, version_of_seq(e.seq));
    }
    kvi_lsm_iter_close(it);
    if (err != KV_ENOTFOUND)
        return err ? err : KVI_AGAIN;
    kvi_watch_rounds_end_listing(&ow->rounds);
    kvi_buf_deinit(&ow->next_listed);
    return KVI_AGAIN;
}

/* --- reading a key ------------------------------------------------------------------------ */

static int prepare_result(const kvi_api_store *s, kv_result *result)
{
    bool submitted = !result->held;
    int err = kvi_api_result_prepare(result, s);

    if (!err && submitted)
        result->held->submitted = true;
    return err;
}

/** Fills result with the key and with the key's value in the snapshot, as a get would. */
static int get_into(kvi_api_ordered_watch *ow, kvi_slice key, bool memory_only, kv_result *result)
{
    const kvi_lsm_get get = {key, ow->snapshot->view.seq, ow->round_ms, memory_only};
    kvi_slice user_key = user_key_of(ow, key);
    kvi_api_version version = {0, 0};
    kvi_lsm_value v;
    int err = prepare_result(store_of(ow), result);

    if (!err)
        err = kvi_buf_set(&result->held->ordered_key, user_key.data, user_key.len);
    if (!err)
        err = kvi_lsm_get_value(store_of(ow)->lsm, &get, &result->held->copy, &v);
    if (!err) {
        kvi_api_take_version(store_of(ow), &v.data, &v.seq);
        version = kvi_api_version_of(store_of(ow), key, v.seq, v.data, v.expires_ms);
        kvi_api_result_set_value(result, store_of(ow), &v);
    } else if (err == KV_ENOTFOUND) {
        err = KV_OK;
    }
    if (err)
        return err;
    kvi_api_result_set_context(result, &ow->watch->space, key, version);
    result->key = kvi_buf_slice(&result->held->ordered_key);
    return KV_OK;
}

/** Reads the next key of the round. Sets *skipped if the error concerns only this key, so that the
 *  round goes on. */
static int read_next_key(kvi_api_ordered_watch *ow, bool memory_only, kv_result *result,
                         bool *skipped)
{
    kvi_slice key;
    int err;

    (void)kvi_watch_rounds_peek(&ow->rounds, &key, 1);
    err = get_into(ow, key, memory_only, result);
    if (err == KVI_AGAIN) /* the key is not in memory */
        return KVI_PENDING;
    *skipped = err == KV_ECORRUPT;
    if (*skipped)
        return kvi_watch_rounds_skip(&ow->rounds, key) ? err : KVI_AGAIN;
    if (err)
        return err;
    if (result->count == 0)
        err = kvi_watch_rounds_note(&ow->rounds, key, 0, 0, &result->event);
    else
        err = kvi_watch_rounds_note(&ow->rounds, key, version_of_seq(result->held->value.seq),
                                    result->held->value.expires_ms, &result->event);
    return err || result->event ? err : KVI_AGAIN;
}

/* --- one call ----------------------------------------------------------------------------- */

static int take_step(kvi_api_ordered_watch *ow, bool memory_only, kv_result *result, bool *skipped)
{
    int err = kvi_watch_rounds_step(&ow->rounds) == KVI_WATCH_IDLE ? begin_round(ow) : KV_OK;

    if (!err && ow->checks_space) {
        err = kvi_api_check_not_dropped(&ow->watch->space, ow->snapshot->view.seq, memory_only);
        ow->checks_space = err != KV_OK;
    }
    if (err)
        return err == KVI_AGAIN ? KVI_PENDING : err;
    switch (kvi_watch_rounds_step(&ow->rounds)) {
    case KVI_WATCH_MISSED:
        kvi_watch_rounds_note_missed(&ow->rounds);
        result->event = KV_EVENT_MISSED;
        return KV_OK;
    case KVI_WATCH_READ:
        return read_next_key(ow, memory_only, result, skipped);
    case KVI_WATCH_LIST:
        /* list_page() uses an iterator, which may always need the disk. */
        return memory_only ? KVI_PENDING : list_page(ow);
    case KVI_WATCH_IDLE:
    case KVI_WATCH_END:
        break;
    }
    return end_round(ow, result);
}

/** Abandons the watch's current round of reads, and keeps its keys for the next round. Of
 *  consecutive errors, only the first is reported, and the next call retries at once. Later retries
 *  follow a pause. */
static int fail_round(kvi_api_ordered_watch *ow, int err)
{
    bool is_first = kvi_watch_rounds_fail(&ow->rounds) || ow->owes_error;

    ow->owes_error = false;
    ow->retry_ns = 0;
    if (is_first)
        return err;
    pause_before_retry(ow);
    return KV_ENOTFOUND;
}

static int end_watch(kvi_api_ordered_watch *ow, int err)
{
    kvi_api_watch_stop_reading(ow);
    ow->ended = err;
    return err;
}

int kvi_api_watch_read(kvi_api_ordered_watch *ow, bool memory_only, kv_result *result)
{
    bool skipped = false;
    int err;

    if (ow->ended == KV_ETOOBIG)
        return kvi_error_set(KV_ETOOBIG, "the watch has ended, because its keys took too much "
                                         "memory: close it, and raise kv_watch_options.memory or "
                                         "kv_options.memory");
    if (ow->ended == KV_ENOENT || kvi_api_feed_is_dropped(&ow->follower))
        return end_watch(ow, kvi_error_set(KV_ENOENT, "the keyspace of the watch was dropped"));
    resume_snapshot(ow);
    err = take_step(ow, memory_only, result, &skipped);
    if (err)
        kvi_api_result_clear(result);
    if (err == KV_ETOOBIG || (err == KV_ENOENT && ow->checks_space))
        return end_watch(ow, err);
    if (err < 0 && err != KV_ENOTFOUND && !skipped)
        err = fail_round(ow, err);
    leave_snapshot(ow);
    return err;
}
