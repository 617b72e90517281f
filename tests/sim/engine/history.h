/*
 * The model that a store is compared with. It records every write of a run by number, and so knows
 * the state after each one.
 *
 * 1. Keys are drawn once. They are distinct and sorted, and are identified by their index.
 * 2. Write n is one call: a put, a delete or a whole batch. State n is the state after writes 1 to
 *    n; state 0 is empty. Values that have expired are not visible.
 * 3. A value follows from the number of its write, its slot (key and space) and its length, so the
 *    model stores no bytes. That of a counter follows from its number.
 * 4. Nothing in here reads the store. The model knows the requests, not their effects.
 * One thread.
 */
#ifndef KVT_SIM_HISTORY_H
#define KVT_SIM_HISTORY_H

#include "support/rng.h"
#include "system/base/buf.h"
#include "system/base/slice.h"

/** The shape of random keys. */
typedef struct kvt_key_shape {
    size_t count;
    size_t len_max;   /* of most keys, at least 1 */
    size_t long_len;  /* length of one key in 64; 0: none */
    unsigned letters; /* number of byte values in keys: few make long common prefixes */
} kvt_key_shape;

typedef struct kvt_version {
    uint64_t write;
    int64_t expires_ms; /* 0: never expires */
    uint32_t len;
    bool deleted;
    uint64_t maker; /* if not 0, the value follows from this number instead of the write's */
    bool numeric;   /* the value is the text of `number` instead */
    int64_t number;
} kvt_version;

typedef struct kvt_versions {
    kvt_version *at; /* ascending by write number */
    size_t count, cap;
} kvt_versions;

typedef struct kvt_history {
    kvi_slice *keys;
    uint8_t *key_bytes;
    size_t key_count;
    unsigned spaces;
    kvt_versions *versions; /* by slot: space * key_count + key */
    uint64_t writes;        /* number of the newest write */
    uint64_t *last_seq;     /* [n]: sequence number of the store in state n */
    size_t last_seq_cap;
    /* The newest write, if it is a range delete that failed: the log may hold it, with a number of
     * operations that only the next open shows. Otherwise 0. */
    uint64_t uncounted;
    int64_t skew_ms; /* how far the dates that the store reports are ahead of the true time */
} kvt_history;

/** Returns the expiry that the store reports for a version. */
static inline int64_t kvt_history_expiry(const kvt_history *h, const kvt_version *v)
{
    return v->expires_ms ? v->expires_ms + h->skew_ms : 0;
}

/* Number of operations with which the store writes its own records. */
#define KVT_SEQ_CREATED    2u /* when a store is created */
#define KVT_SEQ_NEW_SPACE  4u /* when a keyspace is added */
#define KVT_SEQ_DROP_SPACE 3u

/** first_seq: the store's sequence number in state 0. */
void kvt_history_init(kvt_history *h, kvt_rng *rng, const kvt_key_shape *shape, unsigned spaces,
                      uint64_t first_seq);
/** Like kvt_history_init(), with the caller's keys, in any order, which lie in key_bytes. Takes
 * over both arrays, which come from malloc(). */
void kvt_history_init_on(kvt_history *h, kvi_slice *keys, uint8_t *key_bytes, size_t count,
                         unsigned spaces, uint64_t first_seq);
void kvt_history_deinit(kvt_history *h);

/** Begins a write with this many operations. Returns its number. */
uint64_t kvt_history_begin(kvt_history *h, uint32_t ops);

/** Gives the newest write the operations that the store has logged for it. For kv_delete_range(),
 *  which may write a delete for each of up to 128 keys in place of a tombstone. Returns their
 *  number. This is the exception to rule 4. */
uint64_t kvt_history_count_range(kvt_history *h, kv *db);

/** Adds an operation to the newest write. If several have the same key, the last one counts. */
void kvt_history_put(kvt_history *h, unsigned space, size_t key, uint32_t len, int64_t expires_ms);
void kvt_history_delete(kvt_history *h, unsigned space, size_t key);
/** Adds a put of a counter to the newest write. */
void kvt_history_put_number(kvt_history *h, size_t slot, int64_t number, int64_t expires_ms);
/** Adds to the newest write a version that a transaction has made before that had a number. */
void kvt_history_set(kvt_history *h, size_t slot, kvt_version v);

/** Deletes all keys with low <= index < high. */
void kvt_history_delete_range(kvt_history *h, unsigned space, size_t low, size_t high);

/** Removes all writes above n. */
void kvt_history_cut(kvt_history *h, uint64_t n);

/** Removes versions that only states below n need, to limit memory. */
void kvt_history_trim(kvt_history *h, uint64_t n);

/** Returns the version of the key in state n at this time, or NULL. */
const kvt_version *kvt_history_get(const kvt_history *h, unsigned space, size_t key, uint64_t n,
                                   int64_t now_ms);

/** Finds the state in which the store has this sequence number. Returns false if there is none. */
bool kvt_history_find_seq(const kvt_history *h, uint64_t seq, uint64_t *n);

/** Returns the index of the first key at or above bound, or key_count. */
size_t kvt_history_rank(const kvt_history *h, kvi_slice bound);

/** Writes the value that this write gave to the slot, with len bytes, to out. */
void kvt_value_fill(uint8_t *out, uint64_t write, size_t slot, uint32_t len);
bool kvt_value_is(kvi_slice value, const kvt_version *v, size_t slot);

#define KVT_NUMBER_TEXT 24u /* bytes */

/** Returns the value of a counter, which lies in text. */
kvi_slice kvt_number_text(int64_t number, char text[KVT_NUMBER_TEXT]);
/** Returns false if the value of v is no number. A short random one may be. */
bool kvt_version_number(const kvt_version *v, size_t slot, int64_t *number);

/** Returns the version that a touch makes of v. */
static inline kvt_version kvt_version_touched(kvt_version v, int64_t expires_ms)
{
    v.maker = v.maker ? v.maker : v.write;
    v.expires_ms = expires_ms;
    return v;
}

static inline size_t kvt_history_slot(const kvt_history *h, unsigned space, size_t key)
{
    return space * h->key_count + key;
}

/** Compares the store with state n at now_ms: by an iterator over the whole space, with
 *  KVT_SCAN_BACK in both directions, and with KVT_SCAN_GETS also by gets of all keys. snap may be
 *  NULL. KVT_SCAN_DAMAGED: KV_ECORRUPT is allowed too, but must be returned every time.
 *  KVT_SCAN_UNSYNCED: the sync of write n has failed, so a get of its keys may return KV_EIO.
 *  Returns NULL, or a description of the first difference, written to why. */
enum {
    KVT_SCAN_BACK = 1u << 0,
    KVT_SCAN_GETS = 1u << 1,
    KVT_SCAN_DAMAGED = 1u << 2,
    KVT_SCAN_UNSYNCED = 1u << 3
};
const char *kvt_history_compare(const kvt_history *h, unsigned space, uint64_t n, int64_t now_ms,
                                kv *db, kv_snap *snap, unsigned how, char *why, size_t why_len);

#endif
