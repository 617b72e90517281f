/*
 * The feeds of a standalone store; see the header for the contract.
 */
#include "api/ordered/watch_feed.h"

#include "api/watch.h"

static kvi_api_feed *feed_of(kvi_watch_range *range)
{
    return KVI_CONTAINER_OF(range, kvi_api_feed, range);
}

static uint64_t seen_by(kvi_list *follower)
{
    return KVI_CONTAINER_OF(follower, kvi_api_follower, link)->seen;
}

/* --- the writer's part, under the engine's lock ------------------------------------------- */

/** One written operation, as it is reported to the feeds, which collect changed keys for
 *  watches. */
typedef struct feed_news {
    kvi_api_store *store;
    kvi_slice key;
    uint64_t seq;
} feed_news;

static void wake_followers(kvi_api_store *s, kvi_api_feed *feed)
{
    bool requests;

    kvi_os_mutex_lock(&s->calls.lock);
    atomic_store(&feed->awaited, false);
    requests = !kvi_list_empty(&feed->parked);
    kvi_list_move(&s->watches.ready, &feed->parked);
    KVI_LIST_EACH(l, &feed->sleepers)
        kvi_os_notifier_set(&KVI_CONTAINER_OF(l, kvi_api_feed_sleeper, link)->woken);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (requests)
        kvi_api_runner_wake(s);
}

static void announce(const feed_news *news, kvi_api_feed *feed)
{
    atomic_store(&feed->last, news->seq);
    if (atomic_load(&feed->awaited))
        wake_followers(news->store, feed);
}

static void forget_up_to(kvi_api_feed *feed, uint64_t seq)
{
    feed->lost = seq;
    kvi_watch_changes_drop(&feed->changes, seq);
}

/** Records a changed key. If the feed is full, forgets the oldest keys. Records nothing if the feed
 *  has already forgotten keys that every watch (follower) still needed, because each watch must
 *  then list its whole range anyway. */
static void record_key(kvi_api_feed *feed, kvi_slice key, uint64_t seq)
{
    while (feed->lost <= seen_by(feed->followers.prev)) {
        if (kvi_watch_changes_add(&feed->changes, key, seq))
            return;
        if (kvi_watch_changes_empty(&feed->changes))
            break;
        forget_up_to(feed, kvi_watch_change_of(feed->changes.order.next)->number);
    }
    forget_up_to(feed, seq);
}

static void key_written(void *user, kvi_watch_range *range)
{
    const feed_news *news = user;

    if (range->prefix)
        record_key(feed_of(range), news->key, news->seq);
    announce(news, feed_of(range));
}

static void range_deleted(void *user, kvi_watch_range *range)
{
    const feed_news *news = user;

    forget_up_to(feed_of(range), news->seq);
    announce(news, feed_of(range));
}

static void write_published(kvi_lsm_observer *self, const kvi_lsm_write *w)
{
    kvi_api_store *s = KVI_CONTAINER_OF(self, kvi_api_store, watches.observer);

    for (const kvi_lsm_op *op = w->ops; op < w->ops + w->count; op++) {
        feed_news news = {s, op->key, w->last_seq};

        if (op->kind == KVI_KIND_DELETE_RANGE)
            kvi_watch_index_overlap(&s->watches.feeds, 0, op->key, op->value, range_deleted, &news);
        else
            kvi_watch_index_match(&s->watches.feeds, 0, op->key, key_written, &news);
    }
}

void kvi_api_feeds_drop(kvi_api_store *s, kvi_slice from, kvi_slice to)
{
    feed_news news = {s, from, KVI_API_FEED_DROPPED};

    kvi_lsm_observers_lock(s->lsm);
    kvi_watch_index_overlap(&s->watches.feeds, 0, from, to, range_deleted, &news);
    kvi_lsm_observers_unlock(s->lsm);
}

static void range_woken(void *user, kvi_watch_range *range)
{
    wake_followers(user, KVI_CONTAINER_OF(range, kvi_api_feed, range));
}

void kvi_api_feeds_wake(kvi_api_store *s)
{
    kvi_lsm_observers_lock(s->lsm);
    kvi_watch_index_each(&s->watches.feeds, range_woken, s);
    kvi_lsm_observers_unlock(s->lsm);
}

/* --- following ---------------------------------------------------------------------------- */

void kvi_api_feeds_init(kvi_api_store *s)
{
    kvi_watch_index_init(&s->watches.feeds, s->env.mem);
    s->watches.observer.published = write_published;
}

static void feed_free(kvi_api_store *s, kvi_api_feed *feed)
{
    kvi_api_watch_free(s, feed, sizeof *feed + feed->range.key.len);
}

/** Creates a feed (the changed keys of one watched range) that no watch follows yet, and adds it to
 *  the index. Requires the engine's lock. */
static int feed_new(kvi_api_store *s, const kvi_watch_range *range, kvi_api_feed **out)
{
    kvi_api_watches *ws = &s->watches;
    kvi_api_feed *feed;
    void *block;
    int err = kvi_api_watch_alloc(s, sizeof *feed + range->key.len, &block);

    if (err)
        return err;
    feed = block;
    memcpy(feed + 1, range->key.data, range->key.len);
    feed->range = *range;
    feed->range.key.data = feed + 1;
    kvi_watch_changes_init(&feed->changes, &ws->memory.changed, ws->memory.seed);
    kvi_list_init(&feed->followers);
    kvi_list_init(&feed->parked);
    kvi_list_init(&feed->sleepers);
    atomic_init(&feed->last, 0);
    atomic_init(&feed->awaited, false);
    err = kvi_watch_index_add(&ws->feeds, &feed->range);
    if (err) {
        feed_free(s, feed);
        return err;
    }
    if (ws->feeds.count == 1)
        kvi_lsm_observer_add_locked(s->lsm, &ws->observer);
    *out = feed;
    return KV_OK;
}

int kvi_api_feed_follow(kvi_api_store *s, kvi_api_follower *f, kvi_slice key, bool prefix)
{
    const kvi_watch_range range = {.key = key, .prefix = prefix};
    kvi_watch_range *found;
    int err = KV_OK;

    kvi_lsm_observers_lock(s->lsm);
    found = kvi_watch_index_find(&s->watches.feeds, &range);
    if (found)
        f->feed = feed_of(found);
    else
        err = feed_new(s, &range, &f->feed);
    if (!err) {
        f->seen = kvi_lsm_last_seq(s->lsm);
        kvi_list_push_back(&f->feed->followers, &f->link);
    }
    kvi_lsm_observers_unlock(s->lsm);
    return err;
}

/** Removes the keys that every watch of the feed has already taken. */
static void trim_feed(kvi_api_feed *feed)
{
    if (kvi_list_empty(&feed->followers))
        kvi_watch_changes_clear(&feed->changes);
    else
        kvi_watch_changes_drop(&feed->changes, seen_by(feed->followers.next));
}

void kvi_api_feed_leave(kvi_api_store *s, kvi_api_follower *f)
{
    kvi_api_feed *feed = f->feed;

    kvi_lsm_observers_lock(s->lsm);
    kvi_list_remove(&f->link);
    trim_feed(feed);
    if (kvi_list_empty(&feed->followers)) {
        kvi_watch_index_remove(&s->watches.feeds, &feed->range);
        feed_free(s, feed);
        if (s->watches.feeds.count == 0)
            kvi_lsm_observer_leave(&s->watches.observer);
    }
    kvi_lsm_observers_unlock(s->lsm);
    f->feed = NULL;
}

/* --- taking the changes ------------------------------------------------------------------- */

static int append_key(kvi_buf *keys, kvi_slice key)
{
    int err = kvi_buf_append(keys, &key.len, sizeof key.len);

    return err ? err : kvi_buf_append(keys, key.data, key.len);
}

/** Appends the keys that the follower has not seen. Writers wait meanwhile, so this only copies
 *  bytes. */
static int copy_changes(const kvi_api_follower *f, kvi_buf *keys)
{
    kvi_watch_changes *c = &f->feed->changes;
    kvi_list *l = &c->order;
    int err = KV_OK;

    while (l->prev != &c->order && kvi_watch_change_of(l->prev)->number > f->seen)
        l = l->prev;
    for (; !err && l != &c->order; l = l->next)
        err = append_key(keys, kvi_watch_keys_slice(&c->keys, &kvi_watch_change_of(l)->key));
    return err;
}

/** Works like kvi_api_feed_take_keys(). If the feed watches a single key, sets *of_one_key to
 *  whether that key has changed, instead of appending it. That needs no memory. */
static bool take_changes(kvi_api_store *s, kvi_api_follower *f, size_t known_bytes, kvi_buf *keys,
                         kvi_lsm_snapshot *snapshot, bool *of_one_key)
{
    kvi_api_feed *feed = f->feed;
    bool changed, missed;

    kvi_lsm_observers_lock(s->lsm);
    kvi_lsm_snapshot_take(s->lsm, snapshot);
    changed = kvi_api_feed_has_news(f);
    missed = feed->lost > f->seen || copy_changes(f, keys) != KV_OK;
    f->seen = kvi_lsm_last_seq(s->lsm);
    kvi_list_remove(&f->link);
    kvi_list_push_back(&feed->followers, &f->link);
    trim_feed(feed);
    kvi_watch_changes_allow_for(&feed->changes, known_bytes);
    kvi_lsm_observers_unlock(s->lsm);
    *of_one_key = !missed && !feed->range.prefix && changed;
    return !missed;
}

void kvi_api_feed_take(kvi_api_store *s, kvi_api_follower *f, kvi_watch_rounds *rounds,
                       kvi_lsm_snapshot *snapshot)
{
    bool of_one_key;
    kvi_slice key;
    kvi_buf keys;

    kvi_buf_init(&keys, s->env.mem);
    if (take_changes(s, f, kvi_watch_rounds_bytes(rounds), &keys, snapshot, &of_one_key)) {
        for (size_t at = 0; kvi_api_feed_next_key(&keys, &at, &key);)
            kvi_watch_rounds_mark(rounds, key);
    } else {
        kvi_watch_rounds_mark_all(rounds);
    }
    if (of_one_key)
        kvi_watch_rounds_mark(rounds, f->feed->range.key);
    kvi_buf_deinit(&keys);
}

bool kvi_api_feed_take_keys(kvi_api_store *s, kvi_api_follower *f, size_t known_bytes,
                            kvi_buf *keys, kvi_lsm_snapshot *snapshot)
{
    bool of_one_key;

    return take_changes(s, f, known_bytes, keys, snapshot, &of_one_key) &&
           (!of_one_key || append_key(keys, f->feed->range.key) == KV_OK);
}
