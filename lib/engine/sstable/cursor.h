/*
 * The interface of cursors over sorted entries: those of a block, a table, a level, a memtable, or
 * a merge of several.
 *
 * 1. While `valid` is true, key, tag, value and cached describe the current entry. They are
 *    borrowed until the cursor's next move or close.
 * 2. Otherwise there is no current entry. next and prev may only be called on a valid cursor.
 * 3. A move returns KV_OK or an error. Moving past either end is not an error; the cursor is then
 *    not valid. After an error the cursor is not valid, and only first, last, seek or close may
 *    follow.
 * 4. One thread at a time. close frees the cursor and everything that it holds.
 * 5. The operation `rest` releases a cursor's large block while a merge does not need the cursor,
 *    or after the cursor has ended. key and tag stay valid, but value has no data. wake reads the
 *    block again and must precede next and prev. If the block has been damaged since and the cursor
 *    skips damage, wake moves to the next entry in the direction of the iteration, if there is one.
 * 6. rest is not a move: it never changes `valid`.
 * 7. After first, seek or next, the owner may move `block` forward itself, as long as `block` stays
 *    before the current entry of `second`. Only `block` then describes the current entry, and prev
 *    may not follow.
 */
#ifndef KVI_SSTABLE_CURSOR_H
#define KVI_SSTABLE_CURSOR_H

#include "engine/sstable/tag.h"

typedef struct kvi_cursor kvi_cursor;
struct kvi_sst_block;
struct kvi_sst_block_cursor;

struct kvi_cursor_ops {
    int (*first)(kvi_cursor *c);
    int (*last)(kvi_cursor *c);
    /* Moves to the first entry at or after (key, tag). key is borrowed during the call and must not
     * be one that this cursor returned. */
    int (*seek)(kvi_cursor *c, kvi_slice key, uint64_t tag);
    int (*next)(kvi_cursor *c);
    int (*prev)(kvi_cursor *c);
    void (*close)(kvi_cursor *c);
    /* `rest` releases the large block that a KVI_CURSOR_HEAVY cursor holds, and `wake` reads the
     * block again. Both are NULL if the cursor never holds a large block. */
    void (*rest)(kvi_cursor *c);
    int (*wake)(kvi_cursor *c, bool forward);
    /* Returns a reference to the block that contains the current entry, which stays valid until the
     * reference is dropped. NULL: the cursor does not read tables. */
    struct kvi_sst_block *(*hold)(kvi_cursor *c);
};

enum kvi_cursor_weight {
    KVI_CURSOR_LIGHT,
    /* The cursor holds a block that takes a large part of the budget. The cursor's rest() operation
     * releases that block. */
    KVI_CURSOR_HEAVY,
    KVI_CURSOR_RESTING
};

struct kvi_cursor {
    const struct kvi_cursor_ops *ops;
    bool valid;
    /* The entry's block was in the cache (set only with KVI_SST_BYPASS_CACHE), or the entry is in a
     * memtable. */
    bool cached;
    uint8_t weight; /* kvi_cursor_weight; also set while the cursor is not valid */
    kvi_slice key;
    uint64_t tag;
    kvi_slice value;
    /* The cursor over the block of the current entry. NULL: the entry is not in a table. */
    struct kvi_sst_block_cursor *block;
    const kvi_cursor *second; /* in a merge: the source with the second entry in order, or NULL */
    /* An exclusive upper bound of the keys that the cursor's owner needs. Reading ahead ends there.
     * The owner may set it before the first move. Borrowed until close. Empty: unknown. */
    kvi_slice until;
};

#endif
