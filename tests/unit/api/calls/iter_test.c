/*
 * Iterators (api/calls/iter.c): bounds, prefixes, spaces and snapshots, compared with a sorted
 * array.
 */
#include <stdlib.h>

#include "api/store.h"
#include "api/wait.h"
#include "support/rng.h"
#include "support/text.h"
#include "unit/api/one_store.h"

#define STORE_TEST(name) Test(api_iter, name, .init = begin_small, .fini = end)

static void put_all(kv *db, const char *keys)
{
    for (; *keys; keys++)
        OK(kv_put(db, keys, 1, keys, 1, NULL, NULL));
}

/** Checks that the iterator returns exactly these one-byte keys forwards from its position, and
 *  then the same ones backwards. */
static bool walks(kv_iter *it, const char *keys)
{
    kv_entry e = KV_ENTRY_INIT;
    size_t n = strlen(keys);

    for (size_t i = 0; i < n; i++)
        if (kv_iter_next(it, &e) || e.key.len != 1 || memcmp(e.key.data, &keys[i], 1) != 0 ||
            e.value.len != 1 || memcmp(e.value.data, &keys[i], 1) != 0)
            return false;
    if (kv_iter_next(it, &e) != KV_ENOTFOUND || kv_iter_next(it, NULL) != KV_ENOTFOUND)
        return false;
    for (size_t i = n; i-- > 0;)
        if (kv_iter_prev(it, &e) || memcmp(e.key.data, &keys[i], 1) != 0)
            return false;
    return kv_iter_prev(it, &e) == KV_ENOTFOUND;
}

STORE_TEST(without_bounds_it_walks_over_the_whole_space)
{
    kv *space;
    kv_iter *it;

    OK(kv_iter_open(t.db, NULL, &it));
    cr_assert(walks(it, ""));
    OK(kv_space(t.db, "s", NULL, &space));
    put_all(t.db, "caeb");
    put_all(space, "zx");
    OK(kv_iter_renew(it, NULL));
    cr_assert(walks(it, "abce"));
    kv_iter_close(it);
    OK(kv_iter_open(space, NULL, &it));
    OK(kv_close(space));
    cr_assert(walks(it, "xz"));
    kv_iter_close(it);
    kv_iter_close(NULL);
}

STORE_TEST(new_iterator_starts_from_either_end)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    put_all(t.db, "abc");
    OK(kv_iter_open(t.db, NULL, &it));
    OK(kv_iter_prev(it, &e));
    cr_assert(kvt_slice_is(e.key, "c"));
    OK(kv_iter_renew(it, NULL));
    OK(kv_iter_next(it, &e));
    cr_assert(kvt_slice_is(e.key, "a"));
    kv_iter_close(it);
}

STORE_TEST(from_is_in_and_to_is_out)
{
    kv_range range = KV_RANGE_INIT;
    kv_iter *it;

    put_all(t.db, "abcde");
    range.from = text("b");
    range.to = text("d");
    OK(kv_iter_open(t.db, &range, &it));
    cr_assert(walks(it, "bc"));
    range.to = text("");
    OK(kv_iter_renew(it, &range));
    cr_assert(walks(it, "bcde"));
    range.from = text("");
    range.to = text("c");
    OK(kv_iter_renew(it, &range));
    cr_assert(walks(it, "ab"));
    range.from = text("d");
    OK(kv_iter_renew(it, &range)); /* an empty range */
    cr_assert(walks(it, ""));
    range.from = range.to;
    OK(kv_iter_renew(it, &range));
    cr_assert(walks(it, ""));
    kv_iter_close(it);
}

STORE_TEST(seek_positions_before_the_key_and_stays_in_the_range)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    put_all(t.db, "abdef");
    range.from = text("b");
    range.to = text("f");
    OK(kv_iter_open(t.db, &range, &it));
    OK(kv_iter_seek(it, "c", 1));
    OK(kv_iter_next(it, &e));
    cr_assert(kvt_slice_is(e.key, "d"));
    OK(kv_iter_seek(it, "c", 1));
    OK(kv_iter_prev(it, &e));
    cr_assert(kvt_slice_is(e.key, "b"));
    OK(kv_iter_seek(it, "a", 1));
    OK(kv_iter_next(it, &e));
    cr_assert(kvt_slice_is(e.key, "b"));
    OK(kv_iter_seek(it, NULL, 0));
    cr_assert_eq(kv_iter_prev(it, &e), KV_ENOTFOUND);
    OK(kv_iter_seek(it, "z", 1));
    cr_assert_eq(kv_iter_next(it, &e), KV_ENOTFOUND);
    OK(kv_iter_seek(it, "f", 1));
    OK(kv_iter_prev(it, &e));
    cr_assert(kvt_slice_is(e.key, "e"));
    kv_iter_close(it);
}

STORE_TEST(iterator_sees_the_state_at_its_creation)
{
    kv_iter *it;

    put_all(t.db, "ab");
    OK(kv_iter_open(t.db, NULL, &it));
    put_all(t.db, "c");
    kvt_delete(t.db, "a");
    OK(kv_flush(t.db));
    cr_assert(walks(it, "ab"));
    OK(kv_iter_renew(it, NULL));
    cr_assert(walks(it, "bc"));
    kv_iter_close(it);
}

STORE_TEST(a_snapshot_outlives_its_owner_while_one_reads_it)
{
    kv_range range = KV_RANGE_INIT;
    kv_iter *it;
    kv_snap *snap;

    put_all(t.db, "ab");
    OK(kv_snapshot(t.db, &snap));
    put_all(t.db, "c");
    kvt_delete(t.db, "b");
    range.snapshot = snap;
    OK(kv_iter_open(t.db, &range, &it));
    kv_snapshot_free(snap);
    OK(kv_flush(t.db));
    cr_assert(walks(it, "ab"));
    OK(kv_iter_renew(it, NULL));
    cr_assert(walks(it, "ab"), "the same range, the same snapshot");
    FAILS(kv_close(t.db), KV_EBUSY, "1 iterators, 1 snapshots");
    range.snapshot = NULL;
    OK(kv_iter_renew(it, &range));
    cr_assert(walks(it, "ac"));
    FAILS(kv_close(t.db), KV_EBUSY, "1 iterators, 0 snapshots");
    kv_iter_close(it);
}

static uint64_t disk_uses(void)
{
    const kvi_sim_fs_counts *c = kvi_sim_fs_get_counts(t.env.fs);

    return c->calls[KVI_SIM_CALL_ANY] + c->mapped_reads;
}

STORE_TEST(on_a_snapshot_or_in_a_transaction_only_a_move_uses_the_disk)
{
    put_all(t.db, "ac");
    OK(kv_flush(t.db));
    put_all(t.db, "bd");
    OK(kv_flush(t.db));
    for (int in_txn = 0; in_txn < 2; in_txn++) {
        kv_range range = KV_RANGE_INIT;
        uint64_t before;
        kv_iter *it;

        kvt_store_reopen(&t, NULL);
        OK(in_txn ? kv_txn_new(t.db, &range.txn) : kv_snapshot(t.db, &range.snapshot));
        before = disk_uses();
        OK(kv_iter_open(t.db, &range, &it));
        cr_assert_eq(disk_uses(), before);
        cr_assert(walks(it, "abcd"));
        cr_assert_gt(disk_uses(), before);
        kv_iter_close(it);
        kv_txn_free(range.txn);
        kv_snapshot_free(range.snapshot);
    }
}

STORE_TEST(entry_has_its_expiry_and_expired_entries_are_skipped)
{
    kv_op op = KV_OP_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    put_all(t.db, "ac");
    op.ttl_ms = 10;
    OK(kv_put(t.db, "b", 1, "b", 1, &op, NULL));
    OK(kv_iter_open(t.db, NULL, &it));
    OK(kv_iter_next(it, &e));
    cr_assert_eq(e.value.expires_ms, 0);
    OK(kv_iter_next(it, &e));
    cr_assert_eq(e.value.expires_ms, KVI_SIM_EPOCH_MS + 10);
    kvt_pass_ms(&t, 10);
    OK(kv_iter_renew(it, NULL));
    cr_assert(walks(it, "ac"));
    kv_iter_close(it);
}

/* A file on disk can have any contents with valid checksums. */
STORE_TEST(malformed_entry_is_corrupt)
{
    kvi_lsm_op op = {KVI_KIND_PUT, {t.db->prefix, t.db->prefix_len}, {"x", 1}, 0};
    kvi_lsm_write w = {.ops = &op, .count = 1};
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    OK(kvi_api_write(t.db->store, &w));
    OK(kv_iter_open(t.db, NULL, &it));
    FAILS(kv_iter_next(it, &e), KV_ECORRUPT, "an entry has no key");
    kv_iter_close(it);
}

static void refused(kv_iter *it, kv_range *range, int code, const char *detail)
{
    kv_iter *none = NULL;

    FAILS(kv_iter_open(t.db, range, &none), code, detail);
    cr_assert_null(none);
    FAILS(kv_iter_renew(it, range), code, detail);
    *range = (kv_range)KV_RANGE_INIT;
}

STORE_TEST(wrong_arguments_are_named)
{
    static const uint8_t big[65536];
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kvt_store other;
    kv_snap *snap;
    kv_iter *it;

    put_all(t.db, "ab");
    OK(kv_iter_open(t.db, NULL, &it));
    range.size = 3;
    refused(it, &range, KV_EINVAL, "kv_range.size is 3");
    range.flags = 1;
    refused(it, &range, KV_EINVAL, "kv_range.flags has 0x1");
    range.from.len = 1;
    refused(it, &range, KV_EINVAL, "kv_range.from is NULL");
    range.to.len = 1;
    refused(it, &range, KV_EINVAL, "kv_range.to is NULL");
    range.prefix.len = 1;
    refused(it, &range, KV_EINVAL, "kv_range.prefix is NULL");
    range.from = kvi_slice_of(big, sizeof big);
    refused(it, &range, KV_ETOOBIG, "kv_range.from has 65536 bytes");
    kvt_store_start(&other, NULL);
    OK(kv_snapshot(other.db, &snap));
    range.snapshot = snap;
    refused(it, &range, KV_EINVAL, "kv_range.snapshot belongs to another store");
    kv_snapshot_free(snap);
    kvt_store_end(&other);

    FAILS(kv_iter_seek(it, big, sizeof big), KV_ETOOBIG, "has 65536 bytes");
    FAILS(kv_iter_seek(it, NULL, 1), KV_EINVAL, "key is NULL");
    e.size = 0;
    FAILS(kv_iter_next(it, &e), KV_EINVAL, "kv_entry.size is 0");
    FAILS(kv_iter_prev(it, &e), KV_EINVAL, "kv_entry.size is 0");
    FAILS(kv_iter_next(NULL, NULL), KV_EINVAL, "iter is NULL");
    FAILS(kv_iter_prev(NULL, NULL), KV_EINVAL, "iter is NULL");
    FAILS(kv_iter_seek(NULL, "a", 1), KV_EINVAL, "iter is NULL");
    FAILS(kv_iter_renew(NULL, NULL), KV_EINVAL, "iter is NULL");
    FAILS(kv_iter_open(NULL, NULL, &it), KV_EINVAL, "the handle is NULL");
    FAILS(kv_iter_open(t.db, NULL, NULL), KV_EINVAL, "out is NULL");
    cr_assert(walks(it, "ab"), "as if nothing had been asked");
    kv_iter_close(it);
}

/* --- against a model ---------------------------------------------------------------------- */

enum { KEYS_MAX = 400, KEY_LEN_MAX = 4 };

typedef struct model_key {
    uint8_t data[KEY_LEN_MAX];
    size_t len;
} model_key;

static kvi_slice slice_of(const model_key *k)
{
    return kvi_slice_of(k->data, k->len);
}

/** Draws a key from few different bytes, including the smallest and the largest, so that many keys
 *  are prefixes of others. */
static model_key draw(kvt_rng *rng, size_t len_min)
{
    static const uint8_t alphabet[] = {0, 1, 'a', 0xfe, 0xff};
    model_key k = {{0}, len_min + kvt_rng_below(rng, KEY_LEN_MAX + 1 - len_min)};

    for (size_t i = 0; i < k.len; i++)
        k.data[i] = alphabet[kvt_rng_below(rng, sizeof alphabet)];
    return k;
}

/* If this is inlined, gcc warns about keys that are longer than these can be. */
__attribute__((noinline)) static int by_key(const void *a, const void *b)
{
    return kvi_slice_cmp(slice_of(a), slice_of(b));
}

static bool in_range(const model_key *k, const kv_range *range)
{
    kvi_slice key = slice_of(k);

    return kvi_slice_cmp(key, range->from) >= 0 &&
           (range->to.len == 0 || kvi_slice_cmp(key, range->to) < 0) &&
           kvi_slice_has_prefix(key, range->prefix);
}

/** Puts random keys into db, and stores them in keys, sorted and unique. Returns their number. */
static size_t fill(kv *db, kvt_rng *rng, model_key *keys)
{
    size_t n = 0, unique = 0;

    while (n < KEYS_MAX) {
        keys[n] = draw(rng, 1);
        OK(kv_put(db, keys[n].data, keys[n].len, keys[n].data, keys[n].len, NULL, NULL));
        n++;
    }
    qsort(keys, n, sizeof *keys, by_key);
    for (size_t i = 0; i < n; i++)
        if (i == 0 || by_key(&keys[i - 1], &keys[i]) != 0)
            keys[unique++] = keys[i];
    return unique;
}

/** Makes random moves over keys[low, high) and compares the results. The iterator is at keys[at] or
 *  directly before it. */
static void wander(kv_iter *it, kvt_rng *rng, const model_key *keys, size_t low, size_t high)
{
    kv_entry e = KV_ENTRY_INIT;
    size_t at = low;
    bool on = false;

    OK(kv_iter_seek(it, NULL, 0));
    for (int step = 0; step < 60; step++) {
        uint64_t what = kvt_rng_below(rng, 5);

        if (what == 0) {
            model_key to = draw(rng, 0);

            OK(kv_iter_seek(it, to.data, to.len));
            for (at = low; at < high && by_key(&keys[at], &to) < 0; at++)
                ;
            on = false;
            continue;
        }
        if (what <= 2) {
            at += on;
            on = at < high;
            cr_assert_eq(kv_iter_next(it, &e), on ? KV_OK : KV_ENOTFOUND);
        } else {
            on = at > low;
            at -= on;
            cr_assert_eq(kv_iter_prev(it, &e), on ? KV_OK : KV_ENOTFOUND);
        }
        if (on)
            cr_assert(kvi_slice_eq(e.key, slice_of(&keys[at])));
    }
}

STORE_TEST(any_range_returns_exactly_its_keys)
{
    static model_key keys[KEYS_MAX], other[KEYS_MAX];
    kv_iter *it;
    kvt_rng rng;
    kv *space;
    size_t n;

    kvt_rng_init(&rng, kvt_env_u64("SEED", 1));
    OK(kv_space(t.db, "neighbour", NULL, &space));
    n = fill(t.db, &rng, keys);
    (void)fill(space, &rng, other);
    OK(kv_iter_open(t.db, NULL, &it));
    for (int round = 0; round < 300; round++) {
        model_key from = draw(&rng, 0), to = draw(&rng, 0), prefix = draw(&rng, 0);
        kv_range range = KV_RANGE_INIT;
        size_t low = 0, high;

        prefix.len = kvi_min_size(prefix.len, kvt_rng_below(&rng, 3));
        if (kvt_rng_below(&rng, 2))
            range.from = slice_of(&from);
        if (kvt_rng_below(&rng, 2))
            range.to = slice_of(&to);
        range.prefix = slice_of(&prefix);
        OK(kv_iter_renew(it, &range));
        while (low < n && !in_range(&keys[low], &range))
            low++;
        for (high = low; high < n && in_range(&keys[high], &range); high++)
            ;
        wander(it, &rng, keys, low, high);
    }
    kv_iter_close(it);
    OK(kv_close(space));
}

Test(api_iter, seek_last_goes_to_the_end_of_the_range_from_anywhere)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry last = KV_ENTRY_INIT;
    kvt_store store;
    kv_iter *iter;
    kv *later;

    kvt_store_start(&store, NULL);
    OK(kv_space(store.db, "later", NULL, &later));
    kvt_put(later, "z", "");
    kvt_put(store.db, "a", "");
    kvt_put(store.db, "b", "");
    kvt_put(store.db, "\xff\xff", "");
    OK(kv_iter_open(store.db, NULL, &iter));
    OK(kv_iter_next(iter, NULL));
    OK(kv_iter_seek_last(iter));
    OK(kv_iter_prev(iter, &last));
    cr_assert(kvt_slice_is(last.key, "\xff\xff"));
    range.to = (kv_slice){"c", 1};
    OK(kv_iter_renew(iter, &range));
    OK(kv_iter_seek_last(iter));
    cr_assert_eq(kv_iter_next(iter, NULL), KV_ENOTFOUND);
    OK(kv_iter_prev(iter, &last));
    cr_assert(kvt_slice_is(last.key, "b"));
    cr_assert_eq(kv_iter_seek_last(NULL), KV_EINVAL);
    kv_iter_close(iter);
    OK(kv_close(later));
    kvt_store_end(&store);
}
