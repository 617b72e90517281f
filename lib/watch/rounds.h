/*
 * The rounds of one watch. A *round* reads the keys that may have changed. This module decides
 * which keys to read, and which events the reads cause. A state machine without I/O, for standalone
 * stores and cluster nodes. Its *driver* reads, lists and reports:
 *
 *     if (kvi_watch_rounds_is_due(r, now_ms))
 *         kvi_watch_rounds_begin(r, now_ms);
 *     switch (kvi_watch_rounds_step(r))      as often as the host asks for an event
 *     KVI_WATCH_READ:   _peek(), get the keys, and for each _note() or _skip()
 *     KVI_WATCH_LIST:   read a page of the range; _listed() for each key, _end_listing() at its end
 *     KVI_WATCH_MISSED: _note_missed(), and report KV_EVENT_MISSED
 *     KVI_WATCH_END:    if _end(), report KV_EVENT_CURRENT
 *
 * 1. A *known* key has the version and the expiry that were reported last. A read causes an event
 *    only if its result differs from the known state, so no event repeats the last event of its
 *    key.
 * 2. A round begins by taking the changed keys, the keys whose expiry is due, and the flag `list`,
 *    which requests a *listing*: a scan of the whole watched range. Keys that are marked later
 *    belong to the next round, even if this round still reads them. A driver without snapshots may
 *    add such keys to this round, so that they need not wait for the listing.
 * 3. No possible change is forgotten. A key that cannot be marked sets `list`. Keys and listings
 *    that have failed are *held* until the driver retries them. Rounds for other keys go on
 *    meanwhile.
 * 4. A listing only finds the keys to read: those that are new, differ or are missing. A watch of
 *    one key reads that key instead.
 * 5. KV_EVENT_CURRENT ends the first round, and each round after events or a failure. It is
 *    withheld while anything is held.
 * 6. With KV_WATCH_CHANGES no key is known, and each read is an event.
 *
 * A *version* is any number that changes when the application must be told; 0: the key has no
 * value. Times are in milliseconds of the clock that judges expiry. The driver synchronizes access.
 */
#ifndef KVI_WATCH_ROUNDS_H
#define KVI_WATCH_ROUNDS_H

#include "system/base/heap.h"
#include "watch/changes.h"

#define KVI_WATCH_NEVER INT64_MAX

/** The memory of all watches of a store. */
typedef struct kvi_watch_memory {
    kvi_watch_pool kept;    /* the watches and their known keys */
    kvi_watch_pool changed; /* sets of changed keys */
    uint64_t seed;          /* secret, for hash tables */
} kvi_watch_memory;

enum kvi_watch_step {
    KVI_WATCH_IDLE, /* no round is running */
    KVI_WATCH_MISSED,
    KVI_WATCH_READ,
    KVI_WATCH_LIST,
    KVI_WATCH_END
};

/** The state of one watch. Its address must not change. `failing` may be read; the other fields are
 *  private. */
typedef struct kvi_watch_rounds {
    kvi_slice key; /* borrowed */
    size_t limit;  /* memory limit for the keys that the watch remembers, in bytes */
    kvi_watch_keys known;
    /* Each key whose last reported state is known is on one of these lists. `settled`: it needs no
     * read. `unseen`: the current scan of the range has not found it yet. `doubtful`: it must be
     * read. `skipped`: its read has failed, and awaits a retry. */
    kvi_list settled, unseen, doubtful, skipped;
    kvi_heap timers;    /* expiry times of the known keys */
    size_t timer_bytes; /* memory of the timers, taken from the pool */
    /* The changed keys that the next round reads, and those that this round reads. */
    kvi_watch_changes changed, taken;
    kvi_watch_changes failed; /* keys to retry that are not among the known ones */
    bool prefix, forgets;     /* KV_WATCH_PREFIX, KV_WATCH_CHANGES */
    /* A watch of one key uses these flags instead of the sets changed, taken and failed. */
    bool key_changed, key_taken, key_failed;
    /* A listing of the watched range is due, is running, or has failed. */
    bool list, listing, list_failed;
    bool overflowed; /* `changed` was full, and takes no key before the next round */
    bool running;
    /* report KV_EVENT_CURRENT as soon as a round of reads ends with nothing to retry. */
    bool owes_current;
    bool failing; /* a read has failed, and no round has been complete since */
} kvi_watch_rounds;

/** Initializes a watch whose first round is due. Does not allocate. flags: KV_WATCH_…. memory and
 *  key are borrowed until deinit. limit: the most bytes that the watch may use to remember the keys
 *  that it has reported. */
void kvi_watch_rounds_init(kvi_watch_rounds *r, kvi_watch_memory *memory, kvi_slice key,
                           uint32_t flags, size_t limit);
/** Frees the memory of the watch. May be called more than once. */
void kvi_watch_rounds_deinit(kvi_watch_rounds *r);

/** Returns the bytes of memory used for the keys that the watch tracks. */
size_t kvi_watch_rounds_bytes(const kvi_watch_rounds *r);

/* --- at any time -------------------------------------------------------------------------- */

/** Notes that a key of the range may have changed. Copies the key. */
void kvi_watch_rounds_mark(kvi_watch_rounds *r, kvi_slice key);
/** Notes that any key may have changed. */
void kvi_watch_rounds_mark_all(kvi_watch_rounds *r);

/** Makes the next round retry the reads and the listing that have failed. No round may be
 *  running. */
void kvi_watch_rounds_retry(kvi_watch_rounds *r);

/** Returns the earliest expiry of a known key, or KVI_WATCH_NEVER. Ignores expired keys that the
 *  running round has already scheduled but not yet read. */
int64_t kvi_watch_rounds_next_expiry_ms(const kvi_watch_rounds *r);

/** Returns whether no round is running and the watch has work for another round. */
bool kvi_watch_rounds_is_due(const kvi_watch_rounds *r, int64_t now_ms);

/** Returns what the code that runs the watch has to do next. */
enum kvi_watch_step kvi_watch_rounds_step(const kvi_watch_rounds *r);

/* --- a round ------------------------------------------------------------------------------ */

/** Begins a round of reads; no round may be running. Returns whether the caller must scan the
 *  watched range from its first key. */
bool kvi_watch_rounds_begin(kvi_watch_rounds *r, int64_t now_ms);

/** Returns whether this round has changed keys left to read. The round reads these keys before it
 *  does other work. */
bool kvi_watch_rounds_has_changes(const kvi_watch_rounds *r);
/** Adds the keys that were marked as changed during the running round to that round, so that they
 *  need not wait until it has listed the range. The round must have no changed keys left, and no
 *  read in progress. */
void kvi_watch_rounds_take_changes(kvi_watch_rounds *r);

/** For the step KVI_WATCH_READ: stores the next keys to read in `keys`, at most max, and returns
 *  their number. The keys are distinct, and may be noted in any order. A key stays pending until it
 *  is passed to kvi_watch_rounds_note() or kvi_watch_rounds_skip(), or until the round fails. While
 *  a key is pending, later calls return it again, and its bytes stay valid. */
size_t kvi_watch_rounds_peek(const kvi_watch_rounds *r, kvi_slice *keys, size_t max);

/** Takes the result of a read that began in this round. expires_ms is when the version expires; 0:
 *  never. Sets *event to KV_EVENT_VALUE, KV_EVENT_GONE or 0. The event counts as reported, and key
 *  may be invalid afterwards, so the caller must prepare its result before this call. After
 *  KV_ENOMEM or KV_ETOOBIG, the key is still to be read. KV_ETOOBIG ends the watch. */
int kvi_watch_rounds_note(kvi_watch_rounds *r, kvi_slice key, uint64_t version, int64_t expires_ms,
                          uint8_t *event) KVI_NODISCARD;

/** Sets a key aside for a retry, because its read has failed. The round goes on. Returns whether
 *  the error must be reported, which is the case if it is the first error since the last
 *  KV_EVENT_CURRENT. */
bool kvi_watch_rounds_skip(kvi_watch_rounds *r, kvi_slice key);

/** In the step KVI_WATCH_LIST, takes a key that the listing has found to have a value. Keys may
 *  come in any order. If `version` differs from the version that was last reported, the key is
 *  queued for a read. A caller whose listing already has all the data for an event may call
 *  kvi_watch_rounds_note() instead. Both return the same errors. */
int kvi_watch_rounds_listed(kvi_watch_rounds *r, kvi_slice key, uint64_t version) KVI_NODISCARD;
/** Notes that the listing (the scan of the watched range) must be retried, because a part of the
 *  range cannot be read. If goes_on is set, a running listing continues after that part. Returns
 *  whether the error must be reported, which is so if it is the first error since the last
 *  KV_EVENT_CURRENT. */
bool kvi_watch_rounds_skip_listing(kvi_watch_rounds *r, bool goes_on);
/** Ends the scan of the watched range (the listing). Keys that the watch knows, but that the scan
 *  has not found, are queued for a read. */
void kvi_watch_rounds_end_listing(kvi_watch_rounds *r);

/** For the step KVI_WATCH_MISSED: notes that the caller reports KV_EVENT_MISSED to the
 *  application. */
void kvi_watch_rounds_note_missed(kvi_watch_rounds *r);

/** Ends the round; call it when the next step is KVI_WATCH_END. Returns whether KV_EVENT_CURRENT
 *  must be reported. */
bool kvi_watch_rounds_end(kvi_watch_rounds *r);

/** Ends the round early, if one is running, and leaves the rest of its work to the next one. The
 *  next round continues the listing, unless kvi_watch_rounds_begin() restarts it. */
void kvi_watch_rounds_put_back(kvi_watch_rounds *r);
/** Ends the round because of an error, and sets the rest of its work aside for a retry. Returns
 *  whether the error must be reported, which is the case if it is the first error since the last
 *  KV_EVENT_CURRENT. */
bool kvi_watch_rounds_fail(kvi_watch_rounds *r);

#endif
