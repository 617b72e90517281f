/*
 * The memtable: ordered entries in one block of memory of fixed size. A skip list keeps the order,
 * and a hash index finds single keys. A get asks the index first, which answers for most absent
 * keys with one cache miss.
 *
 * 1. Entries are only added. None moves or is freed before the whole memtable is, so readers take
 *    no lock.
 * 2. Space is claimed before a write gets its sequence, so an insertion cannot fail.
 * 3. An entry is complete before the link that makes it reachable is set. Being linked does not
 *    make an entry visible: its sequence number decides which readers see it.
 * 4. Memtables are reference-counted, and views hold references. A reader copies what it wants to
 *    keep.
 */
#ifndef KVI_MEMTABLE_MEMTABLE_H
#define KVI_MEMTABLE_MEMTABLE_H

#include <stdatomic.h>

#include "engine/memtable/range_tombstones.h"
#include "engine/sstable/cursor.h"
#include "system/base/budget.h"
#include "system/base/hash.h"
#include "system/base/mem.h"
#include "system/base/shortcut.h"

#define KVI_MEMTABLE_MAX UINT32_C(0xfffffff8) /* limit of the capacity in bytes */

typedef struct kvi_memtable kvi_memtable;

/** Creates a memtable with capacity bytes for entries. Charges them and the hash index to the
 *  budget (KVI_BUDGET_MEMTABLE). The index adds a sixteenth or less, except in tiny memtables. The
 *  caller gets one reference. Returns KV_OK or KV_ENOMEM. */
int kvi_memtable_new(const kvi_mem *mem, kvi_budget *budget, size_t capacity, kvi_memtable **out)
    KVI_NODISCARD;
/** Lets tests switch off the fast paths (base/shortcut.h). Called before the first insertion. */
void kvi_memtable_set_shortcuts(kvi_memtable *m, kvi_shortcuts *shortcuts);
void kvi_memtable_ref(kvi_memtable *m);
void kvi_memtable_unref(kvi_memtable *m); /* NULL is allowed */

/** Tells the budget that the memtable was flushed, and that only readers still hold its memory.
 *  Called once. */
void kvi_memtable_mark_flushed(kvi_memtable *m);

/** Returns the most bytes that an entry may use. value_len includes the expiry. */
size_t kvi_memtable_need(size_t key_len, size_t value_len);

/** Claims bytes for entries that will be added. Returns false if there is no space. Any thread. */
bool kvi_memtable_claim(kvi_memtable *m, size_t bytes);

/** Limits the total of all claims to `bytes`. Must not run concurrently with a claim. */
void kvi_memtable_limit(kvi_memtable *m, size_t bytes);

/** Adds an entry within the claimed space, and copies it. expires_ms is stored before the value if
 *  the tag's kind requires it. (key, tag) must not exist yet. Any thread. */
void kvi_memtable_add(kvi_memtable *m, kvi_slice key, uint64_t tag, int64_t expires_ms,
                      kvi_slice value);

/** The arguments of one kvi_memtable_add(). */
typedef struct kvi_memtable_addition {
    kvi_slice key, value;
    uint64_t tag;
    int64_t expires_ms;
} kvi_memtable_addition;

#define KVI_MEMTABLE_ADDITIONS_MAX 16u

/** Adds up to KVI_MEMTABLE_ADDITIONS_MAX entries. That is faster than one by one, because the cache
 *  misses of their searches overlap. Any thread. */
void kvi_memtable_add_many(kvi_memtable *m, const kvi_memtable_addition *entries, unsigned count);

/** Collects entries for kvi_memtable_add_many(), and copies their bytes, which are only valid
 *  briefly. A zeroed batch is empty. One thread at a time. */
typedef struct kvi_memtable_batch {
    kvi_memtable_addition entries[KVI_MEMTABLE_ADDITIONS_MAX];
    unsigned count;
    uint8_t bytes[4096]; /* copies of the keys and values of `entries` */
    size_t used;
} kvi_memtable_batch;

/** Adds an entry to m, either now or in kvi_memtable_batch_end(). The caller has reserved the
 *  entry's space in m. */
void kvi_memtable_batch_add(kvi_memtable_batch *b, kvi_memtable *m,
                            const kvi_memtable_addition *entry);

/** Adds the entries that the batch still holds to m. Must be called before m is read, and before
 *  the batch is used for another memtable. */
void kvi_memtable_batch_end(kvi_memtable_batch *b, kvi_memtable *m);

/** These two functions return the bytes that writers have claimed so far, and the number of
 *  entries. */
size_t kvi_memtable_claimed(const kvi_memtable *m);
uint64_t kvi_memtable_count(const kvi_memtable *m);

/** Prefetches the hash bucket and the free space that an addition of this key would write next. */
void kvi_memtable_prefetch(const kvi_memtable *m, kvi_slice key, size_t value_len);

/** Returns the hash that kvi_memtable_get() needs, which is the same for all memtables. */
static inline uint64_t kvi_memtable_hash(kvi_slice key)
{
    return kvi_hash64(key.data, key.len, 0);
}

/** Finds the newest entry of key with tag <= max_tag. Its value stays in the memtable. hash:
 *  kvi_memtable_hash() of key. Any thread. */
bool kvi_memtable_get(const kvi_memtable *m, kvi_slice key, uint64_t hash, uint64_t max_tag,
                      uint64_t *tag, kvi_slice *value);

/** Returns the range tombstones that were written to the memtable; NULL: none. Unless the memtable
 *  takes no more writes, the caller must be within an epoch (base/epoch.h). */
kvi_range_tombstones *kvi_memtable_ranges(const kvi_memtable *m);

/** Replaces the set of range tombstones, taking over the reference to next. Returns the old set
 *  with its reference. Only one thread at a time may call this. */
kvi_range_tombstones *kvi_memtable_set_ranges(kvi_memtable *m, kvi_range_tombstones *next);

typedef void kvi_memtable_sample_fn(void *user, uint64_t tag, size_t bytes, uint64_t weight);

/** Calls fn for a sample of the keys in [from, to), with the tag of the newest entry and the length
 *  of its key and value. Each sampled key stands for `weight` keys. A small range is sampled
 *  completely. Any thread. */
void kvi_memtable_sample(const kvi_memtable *m, kvi_slice from, kvi_slice to,
                         kvi_memtable_sample_fn *fn, void *user);

/** Opens a cursor, which holds a reference to the memtable. */
int kvi_memtable_cursor(kvi_memtable *m, const kvi_mem *mem, kvi_cursor **out) KVI_NODISCARD;

#endif
