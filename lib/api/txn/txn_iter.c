/*
 * The iterator of a transaction; see the header for the contract.
 *
 * A move alternates between two kinds of key ranges until it finds a value. One kind is read from
 * the snapshot. The other kind needs no such read, because the transaction has written those keys,
 * or an earlier move has found them empty. The position is a key, so the iterator need not be told
 * of writes between two moves.
 */
#include "api/txn/txn_iter.h"

#include "api/txn_state.h"
#include "system/base/error.h"

/* If a move skips this many key ranges without finding a value, the skipped span is cached in
 * kv_txn.passed, so that later moves can jump over it. */
#define REMEMBER_AFTER 16u

enum place { PLACE_FRESH, PLACE_BEFORE, PLACE_ON };
enum heading { HEADING_NONE, HEADING_UP, HEADING_DOWN };

struct kvi_api_txn_iter {
    kv_txn *txn;
    uint64_t generation; /* the transaction's generation when the iterator was made */
    const kvi_mem *mem;
    kvi_buf from, to; /* the bounds */
    enum place place;
    kvi_buf at;    /* the key that the iterator is at or just before, followed by a 0 byte */
    kvi_buf spare; /* the buffer in which a move builds the next `at` */
    kvi_buf value; /* the entry's value, if the transaction has written it */
    /* The direction and the result of the last move of the engine's iterator. The snapshot has no
     * value between the position and `ahead`, except for keys that the transaction has written. */
    enum heading heading;
    bool ended; /* the last move of the engine's iterator found no entry */
    kvi_lsm_entry ahead;
    /* The current move has skipped a key range that txn->passed records as having no values. */
    bool met_passed;
};

static bool is_below(kvi_slice a, kvi_slice b)
{
    return kvi_slice_cmp(a, b) < 0;
}

/** Returns the key in `at` or `spare`. The buffer holds the key followed by a 0 byte, so the whole
 *  buffer is the next greater key. */
static kvi_slice key_in(const kvi_buf *b)
{
    return kvi_slice_of(b->data, b->len - 1);
}

/* --- opening and seeking ------------------------------------------------------------------ */

int kvi_api_txn_iter_new(kv_txn *t, const kvi_lsm_bounds *b, kvi_api_txn_iter **out)
{
    const kvi_mem *mem = t->object.store->env.mem;
    kvi_api_txn_iter *it;
    int err = kvi_api_object_check_idle(&t->object);

    if (err)
        return err;
    it = kvi_mem_zalloc(mem, 1, sizeof *it);
    if (!it)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for an iterator", sizeof *it);
    it->txn = t;
    it->generation = t->generation;
    kvi_api_object_ref(&t->object);
    it->mem = mem;
    kvi_buf_init(&it->from, mem);
    kvi_buf_init(&it->to, mem);
    kvi_buf_init(&it->at, mem);
    kvi_buf_init(&it->spare, mem);
    kvi_buf_init(&it->value, mem);
    err = kvi_buf_set(&it->from, b->from.data, b->from.len);
    if (!err)
        err = kvi_buf_set(&it->to, b->to.data, b->to.len);
    if (err) {
        kvi_api_txn_iter_free(it);
        return err;
    }
    *out = it;
    return KV_OK;
}

void kvi_api_txn_iter_free(kvi_api_txn_iter *it)
{
    if (!it)
        return;
    kvi_api_object_unref(&it->txn->object);
    kvi_buf_deinit(&it->from);
    kvi_buf_deinit(&it->to);
    kvi_buf_deinit(&it->at);
    kvi_buf_deinit(&it->spare);
    kvi_buf_deinit(&it->value);
    kvi_mem_free(it->mem, it);
}

kv_txn *kvi_api_txn_iter_txn(const kvi_api_txn_iter *it)
{
    return it->generation == it->txn->generation ? it->txn : NULL;
}

static int check_open(const kvi_api_txn_iter *it)
{
    if (kvi_api_txn_iter_txn(it))
        return KV_OK;
    return kvi_error_set(KV_EINVAL, "the transaction of this iterator was committed or freed: "
                                    "close the iterator, or renew it with a range");
}

/** Copies key to it->spare, followed by a zero byte. take_place() later makes that key the
 *  iterator's position. */
static int set_spare(kvi_api_txn_iter *it, kvi_slice key)
{
    int err = kvi_buf_set(&it->spare, key.data, key.len);

    return err ? err : kvi_buf_append(&it->spare, "", 1);
}

static void take_place(kvi_api_txn_iter *it, enum place place)
{
    kvi_buf_swap(&it->at, &it->spare);
    it->place = place;
}

int kvi_api_txn_iter_rewind(kvi_api_txn_iter *it)
{
    it->place = PLACE_FRESH;
    it->heading = HEADING_NONE;
    return check_open(it);
}

int kvi_api_txn_iter_seek(kvi_api_txn_iter *it, kvi_slice key)
{
    int err = check_open(it);

    if (is_below(key, kvi_buf_slice(&it->from)))
        key = kvi_buf_slice(&it->from);
    else if (is_below(kvi_buf_slice(&it->to), key))
        key = kvi_buf_slice(&it->to);
    if (!err)
        err = set_spare(it, key);
    if (err)
        return err;
    take_place(it, PLACE_BEFORE);
    it->heading = HEADING_NONE;
    return KV_OK;
}

/* --- the snapshot ------------------------------------------------------------------------- */

static int step_walk(kvi_api_txn_iter *it, const kvi_api_walk *walk)
{
    int err = walk->move(walk->self, it->heading == HEADING_DOWN, &it->ahead);

    it->ended = err == KV_ENOTFOUND;
    return it->ended ? KV_OK : err;
}

static bool has_passed(const kvi_api_txn_iter *it, kvi_slice start)
{
    return !it->ended && is_below(it->ahead.key, start) == (it->heading == HEADING_UP);
}

/** Sets it->ahead to the snapshot's first entry at or above `start` or, if heading backward, to its
 *  last entry below `start`. */
static int look_ahead(kvi_api_txn_iter *it, const kvi_api_walk *walk, enum heading heading,
                      kvi_slice start)
{
    int err = KV_OK;

    if (it->heading == heading) {
        if (has_passed(it, start))
            err = step_walk(it, walk);
        if (err || !has_passed(it, start))
            return err;
    }
    it->heading = heading;
    err = walk->seek(walk->self, start);
    return err ? err : step_walk(it, walk);
}

/** Finds the snapshot's first value in the range from <= key < to, in the given direction.
 *  KV_ENOTFOUND: the range has none. KVI_AGAIN: a client must fetch a page, and it->spare has the
 *  bound at which the search began. */
static int read_stretch(kvi_api_txn_iter *it, const kvi_api_walk *walk, enum heading heading,
                        kvi_slice from, kvi_slice to, kvi_lsm_entry *out)
{
    kvi_lsm_read_set *reads = &it->txn->reads;
    bool up = heading == HEADING_UP;
    int err = look_ahead(it, walk, heading, up ? from : to);

    if (err == KVI_AGAIN && set_spare(it, up ? from : to) != KV_OK)
        return KV_ENOMEM;
    if (err)
        return err;
    if (it->ended || (up ? !is_below(it->ahead.key, to) : is_below(it->ahead.key, from))) {
        err = kvi_lsm_read_set_add(reads, from, to);
        return err ? err : KV_ENOTFOUND;
    }
    err = set_spare(it, it->ahead.key);
    if (!err)
        err = up ? kvi_lsm_read_set_add(reads, from, kvi_buf_slice(&it->spare))
                 : kvi_lsm_read_set_add(reads, it->ahead.key, to);
    if (err)
        return err;
    kvi_lsm_read_set_add_expiry(reads, it->ahead.expires_ms);
    *out = it->ahead;
    kvi_api_take_version(it->txn->object.store, &out->value, &out->seq);
    return KV_OK;
}

/* --- moving ------------------------------------------------------------------------------- */

/** Returns an entry that the transaction has written. The entry is copied, because the transaction
 *  may overwrite the key while the application still uses the entry. */
static int read_own(kvi_api_txn_iter *it, const kvi_key_node *own, kvi_lsm_entry *out)
{
    int err = set_spare(it, own->key);

    if (!err)
        err = kvi_buf_set(&it->value, own->value.data, own->value.len);
    if (!err)
        *out = (kvi_lsm_entry){key_in(&it->spare), kvi_buf_slice(&it->value), own->note, 0};
    return err;
}

/** A key range, from <= key < to, in which the iterator need not read the snapshot. */
typedef struct gap {
    kvi_slice from, to;
    bool passed;
} gap;

/** A gap is a key range that needs no read of the snapshot. Returns the first gap at or above `at`,
 *  or an empty gap at `end` if none begins below `end`. If several gaps include `at`, prefers a
 *  span of `passed`. */
static gap gap_above(const kv_txn *t, kvi_slice at, kvi_slice end)
{
    const kvi_key_node *n = kvi_key_spans_from(&t->passed, at);
    gap g = {end, end, false};

    if (n && is_below(n->key, g.from))
        g = (gap){n->key, n->value, true};
    if (!is_below(at, g.from))
        return g;
    n = kvi_key_map_from(&t->tombstones, at);
    if (n && is_below(n->key, g.from))
        g = (gap){n->key, kvi_key_node_after(n), false};
    n = kvi_key_spans_from(&t->deleted, at);
    return n && is_below(n->key, g.from) ? (gap){n->key, n->value, false} : g;
}

/** Works like gap_above(), for the keys below `at`, down to `end`. */
static gap gap_below(const kv_txn *t, kvi_slice at, kvi_slice end)
{
    const kvi_key_node *n = kvi_key_map_below(&t->passed, at);
    gap g = {end, end, false};

    if (n && is_below(g.to, n->value))
        g = (gap){n->key, n->value, true};
    if (!is_below(g.to, at))
        return g;
    n = kvi_key_map_below(&t->tombstones, at);
    if (n && !is_below(n->key, g.to))
        g = (gap){n->key, kvi_key_node_after(n), false};
    n = kvi_key_map_below(&t->deleted, at);
    return n && is_below(g.to, n->value) ? (gap){n->key, n->value, false} : g;
}

/** Finds the first entry at or above `at`, and puts its key into `spare`. */
static int find_up(kvi_api_txn_iter *it, const kvi_api_walk *walk, kvi_slice at, kvi_lsm_entry *out)
{
    kv_txn *t = it->txn;
    const kvi_slice bound = kvi_buf_slice(&it->to);

    while (is_below(at, bound)) {
        const kvi_key_node *own = kvi_key_map_from(&t->values, at);
        kvi_slice end = own && is_below(own->key, bound) ? own->key : bound;
        gap g = gap_above(t, at, end);

        t->steps++;
        if (own && kvi_slice_eq(own->key, at)) {
            if (!kvi_api_txn_is_past(t, own->note))
                return read_own(it, own, out);
            at = kvi_key_node_after(own);
        } else if (!is_below(at, g.from)) {
            it->met_passed |= g.passed;
            at = is_below(g.to, end) ? g.to : end;
        } else {
            int err = read_stretch(it, walk, HEADING_UP, at, g.from, out);

            if (err != KV_ENOTFOUND)
                return err;
            at = g.from;
        }
    }
    return KV_ENOTFOUND;
}

/** Finds the last entry below `at`, and copies its key to the buffer it->spare. */
static int find_down(kvi_api_txn_iter *it, const kvi_api_walk *walk, kvi_slice at,
                     kvi_lsm_entry *out)
{
    kv_txn *t = it->txn;
    const kvi_slice bound = kvi_buf_slice(&it->from);

    while (is_below(bound, at)) {
        const kvi_key_node *own = kvi_key_map_below(&t->values, at);
        kvi_slice end = own && !is_below(own->key, bound) ? kvi_key_node_after(own) : bound;
        gap g = gap_below(t, at, end);

        t->steps++;
        if (own && kvi_slice_eq(kvi_key_node_after(own), at)) {
            if (!kvi_api_txn_is_past(t, own->note))
                return read_own(it, own, out);
            at = own->key;
        } else if (!is_below(g.to, at)) {
            it->met_passed |= g.passed;
            at = is_below(end, g.from) ? g.from : end;
        } else {
            int err = read_stretch(it, walk, HEADING_DOWN, g.to, at, out);

            if (err != KV_ENOTFOUND)
                return err;
            at = g.to;
        }
    }
    return KV_ENOTFOUND;
}

/** Records in txn->passed that the keys from `at` to it->spare have no value. Without this record,
 *  an iterator move at a client that spans several pages would fetch the first page again on each
 *  retry. */
static int remember_progress(kvi_api_txn_iter *it, bool up, kvi_slice at)
{
    kvi_slice from = up ? at : key_in(&it->spare), to = up ? key_in(&it->spare) : at;
    int err = is_below(from, to) ? kvi_key_spans_add(&it->txn->passed, from, to) : KV_OK;

    if (err)
        kvi_api_txn_forget_passed(it->txn);
    return err ? err : KVI_AGAIN;
}

/** Finds the next entry from `at`. Caches the key range that the search has skipped in t->passed,
 *  if the search took many steps or the range only extends a cached range. */
static int find_entry(kvi_api_txn_iter *it, const kvi_api_walk *walk, bool up, kvi_slice at,
                      kvi_lsm_entry *out)
{
    kv_txn *t = it->txn;
    uint64_t steps = t->steps;
    kvi_slice end = kvi_buf_slice(up ? &it->to : &it->from);
    int err;

    it->met_passed = false;
    err = up ? find_up(it, walk, at, out) : find_down(it, walk, at, out);
    if (err == KVI_AGAIN)
        return remember_progress(it, up, at);
    if ((err && err != KV_ENOTFOUND) || (!it->met_passed && t->steps - steps < REMEMBER_AFTER))
        return err;
    if (!err)
        end = up ? key_in(&it->spare) : kvi_buf_slice(&it->spare);
    if (kvi_key_spans_add(&t->passed, up ? at : end, up ? end : at) != KV_OK)
        kvi_api_txn_forget_passed(t);
    return err;
}

/** Updates the position after a search that has returned err. If the search found nothing, the
 *  position becomes `bound`. */
static int end_move(kvi_api_txn_iter *it, enum heading heading, const kvi_buf *bound, int err)
{
    if (err || it->heading != heading)
        it->heading = HEADING_NONE;
    if (!err)
        take_place(it, PLACE_ON);
    if (err != KV_ENOTFOUND)
        return err;
    err = kvi_api_txn_iter_seek(it, kvi_buf_slice(bound));
    return err ? err : KV_ENOTFOUND;
}

static int move_up(kvi_api_txn_iter *it, const kvi_api_walk *walk, kvi_lsm_entry *out)
{
    kvi_slice at = kvi_buf_slice(it->place == PLACE_FRESH ? &it->from : &it->at);
    int err = check_open(it);

    if (!err)
        err = find_entry(it, walk, true, it->place == PLACE_BEFORE ? key_in(&it->at) : at, out);
    return end_move(it, HEADING_UP, &it->to, err);
}

static int move_down(kvi_api_txn_iter *it, const kvi_api_walk *walk, kvi_lsm_entry *out)
{
    kvi_slice at = it->place == PLACE_FRESH ? kvi_buf_slice(&it->to) : key_in(&it->at);
    int err = check_open(it);

    if (!err)
        err = find_entry(it, walk, false, at, out);
    return end_move(it, HEADING_DOWN, &it->from, err);
}

int kvi_api_txn_iter_move(kvi_api_txn_iter *it, const kvi_api_walk *walk, bool reverse,
                          kvi_lsm_entry *out)
{
    return reverse ? move_down(it, walk, out) : move_up(it, walk, out);
}
