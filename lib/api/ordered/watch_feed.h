/*
 * Feeds: how the writes of a standalone store reach its watches. All watches of one range *follow*
 * one feed, which has the keys that changed since the slowest of them last took its changes.
 *
 * 1. A write costs a lookup in the index for each key, and constant time for each feed that has the
 *    key. The number of followers does not matter, except for threads that the write wakes.
 * 2. A follower takes its changes and a snapshot in one step. So the follower gets exactly the keys
 *    that differ between its previous snapshot and the new one.
 * 3. No writer waits for a follower. A feed that is full, or has no memory, forgets its oldest
 *    keys. A range delete makes the feed forget all its keys. A follower that has missed a key must
 *    list its whole range.
 * 4. No wakeup is lost: a waiter sets `awaited` and then reads `last`; a writer sets `last` and
 *    then reads `awaited`.
 * 5. A store without feeds has no observer.
 *
 * Any thread. "The engine's lock" is that of kvi_lsm_observers_lock().
 */
#ifndef KVI_API_WATCH_FEED_H
#define KVI_API_WATCH_FEED_H

#include "api/store.h"

typedef struct kvi_api_feed {
    kvi_watch_range range; /* the range's physical key is stored after this struct */
    /* Changed under the engine's lock. The numbers are sequence numbers of writes. */
    kvi_watch_changes changes; /* empty if the range is one key */
    kvi_list followers;        /* list of kvi_api_follower, sorted by ascending `seen` */
    uint64_t lost; /* `changes` may lack keys that were written at or before this sequence number */
    /* Sequence number of the newest write to the range, or KVI_API_FEED_DROPPED. */
    _Atomic uint64_t last;
    /* Changed under calls.lock. */
    atomic_bool awaited; /* `parked` or `sleepers` may have an entry */
    /* Waiting requests, by kvi_api_submitted.link; a write moves them to watches.ready. */
    kvi_list parked;
    kvi_list sleepers; /* kvi_api_feed_sleeper.link */
} kvi_api_feed;

#define KVI_API_FEED_DROPPED UINT64_MAX /* the keyspace was dropped */

/** One watch's position in a feed of changed keys. Used by one thread at a time. */
typedef struct kvi_api_follower {
    kvi_api_feed *feed;
    kvi_list link;
    uint64_t seen; /* the watch has consumed the changes up to this sequence number */
} kvi_api_follower;

/** A thread that waits for a write. The struct is on that thread's stack. */
typedef struct kvi_api_feed_sleeper {
    kvi_list link;
    kvi_os_notifier woken;
} kvi_api_feed_sleeper;

void kvi_api_feeds_init(kvi_api_store *s);

/** Makes f follow the future writes to a key or a key prefix. key is physical, and is copied. Fails
 *  with KV_ENOMEM. */
int kvi_api_feed_follow(kvi_api_store *s, kvi_api_follower *f, kvi_slice key, bool prefix)
    KVI_NODISCARD;
/** Stops following the feed. The follower must not be waiting for a write. */
void kvi_api_feed_leave(kvi_api_store *s, kvi_api_follower *f);

/** Marks in `rounds` the keys that have changed since the last call, and takes a snapshot
 *  atomically with that. */
void kvi_api_feed_take(kvi_api_store *s, kvi_api_follower *f, kvi_watch_rounds *rounds,
                       kvi_lsm_snapshot *snapshot);

/** Works like kvi_api_feed_take(), but appends the keys to a buffer. Returns false if the feed has
 *  forgotten changes that f has not seen. Any key may then have changed. known_bytes: see
 *  kvi_watch_changes_allow_for(). */
bool kvi_api_feed_take_keys(kvi_api_store *s, kvi_api_follower *f, size_t known_bytes,
                            kvi_buf *keys, kvi_lsm_snapshot *snapshot) KVI_NODISCARD;

/** Reads the key at offset *at in a buffer that kvi_api_feed_take_keys() has filled, and advances
 *  *at. Returns false at the end. */
static inline bool kvi_api_feed_next_key(const kvi_buf *keys, size_t *at, kvi_slice *key)
{
    if (*at == keys->len)
        return false;
    memcpy(&key->len, keys->data + *at, sizeof key->len);
    key->data = keys->data + *at + sizeof key->len;
    *at += sizeof key->len + key->len;
    return true;
}

/** Returns whether the watched range has changes that f has not fetched yet. Takes no lock. */
static inline bool kvi_api_feed_has_news(const kvi_api_follower *f)
{
    return atomic_load(&f->feed->last) > f->seen;
}

static inline bool kvi_api_feed_is_dropped(const kvi_api_follower *f)
{
    return atomic_load(&f->feed->last) == KVI_API_FEED_DROPPED;
}

/** Prepares to wait for a write to the watched range; requires calls.lock. Returns false if f has
 *  unread changes. Otherwise the next write wakes each entry that the caller adds to `parked` or
 *  `sleepers` before it releases the lock. */
static inline bool kvi_api_feed_await(kvi_api_follower *f)
{
    atomic_store(&f->feed->awaited, true);
    return !kvi_api_feed_has_news(f);
}

/** Wakes all watches that wait for a write, although there was no write. Requires no lock to be
 *  held. */
void kvi_api_feeds_wake(kvi_api_store *s);

/** Ends the feeds of a keyspace that was dropped. Its physical keys are from <= key < to. */
void kvi_api_feeds_drop(kvi_api_store *s, kvi_slice from, kvi_slice to);

#endif
