/*
 * A cursor over the physical keys of a range, in a snapshot at the member. It moves like an
 * iterator of the engine, within one page of entries that it has fetched.
 *
 * 1. A move that needs another page from the member returns KVI_AGAIN. The caller then runs the
 *    fetch that kvi_api_cursor_ask() makes, and moves again.
 * 2. The position is a key, so a move that fails, or a page that is replaced, does not change it.
 * 3. Pages grow while the cursor goes on in one direction.
 *
 * One thread at a time, which may be the owner thread during a fetch.
 */
#ifndef KVI_API_CLIENT_CURSOR_H
#define KVI_API_CLIENT_CURSOR_H

#include "api/client/client.h"

typedef struct kvi_api_cursor {
    kvi_api_client_snap *snap; /* holds a reference */
    /* The member sends the cursor's first page in the answer that takes the snapshot. */
    bool adopts;
    size_t prefix_len; /* length of the keyspace's prefix; each key is longer */
    kvi_buf from, to;
    /* private */
    enum { KVI_API_CURSOR_FRESH, KVI_API_CURSOR_BEFORE, KVI_API_CURSOR_ON } place;
    kvi_buf at; /* the key that the cursor is before or on (see `place`), followed by a 0 byte */
    /* The page has all entries with low <= key < high. */
    /* The page's raw bytes, and an array of its kvi_lsm_entry in ascending order. */
    kvi_buf page, entries;
    kvi_buf low, high;
    bool has_page;
    size_t index;   /* index of the current entry in the page, or SIZE_MAX */
    bool reverse;   /* the direction of the move for which a page must be fetched from the member */
    uint32_t limit; /* limit of entries in the last request for a page */
    kvi_buf asked;  /* the bounds of the page that is being fetched */
    size_t charged;
} kvi_api_cursor;

/** Makes an unpositioned cursor, and takes a reference to the snapshot. After KV_ENOMEM, the caller
 *  must still deinitialize the cursor. */
int kvi_api_cursor_init(kvi_api_cursor *c, kvi_api_client_snap *snap, const kvi_lsm_bounds *b,
                        size_t prefix_len) KVI_NODISCARD;
void kvi_api_cursor_deinit(kvi_api_cursor *c);
/** Requests the first page and the snapshot in one call. The snapshot must not have been requested
 *  yet. Fails with KV_ENOMEM. */
int kvi_api_cursor_prefetch(kvi_api_cursor *c) KVI_NODISCARD;

/** Returns whether the snapshot is taken. If it is not, the next fetch from the member only waits
 *  for the snapshot. */
static inline bool kvi_api_cursor_has_snapshot(kvi_api_cursor *c)
{
    kvi_buf_clear(&c->asked);
    return c->snap->state == KVI_API_SNAP_TAKEN;
}

/** These implement `move` and `seek` of kvi_api_walk for a kvi_api_cursor. */
int kvi_api_cursor_move(void *cursor, bool reverse, kvi_lsm_entry *out) KVI_NODISCARD;
int kvi_api_cursor_seek(void *cursor, kvi_slice key) KVI_NODISCARD;

/** Initializes f to fetch the entries that the cursor's last move needs from the member. op may be
 *  NULL. */
void kvi_api_cursor_ask(kvi_api_cursor *c, kvi_api_fetch *f, const kv_op *op);
/** Fetches from the member the data that the cursor's last move lacked, and waits for it. */
int kvi_api_cursor_fetch_now(kvi_api_cursor *c) KVI_NODISCARD;

#endif
