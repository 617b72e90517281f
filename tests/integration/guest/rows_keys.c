/*
 * The rows of the blocking calls on keys, and of the objects that read and write keys. See guest.h.
 */
#include "integration/guest/guest.h"

#include <stdlib.h>

#define FEW         4u
#define OBJECTS_MAX 256u /* iterators or watches of a row */

static void get(guest_actor *a)
{
    for (unsigned i = 0; i < FEW; i++) {
        kv_slice key = guest_cold_key(a);

        if (MUST(kv_get(guest.db, key.data, key.len, NULL, &a->result)) == KV_OK &&
            memcmp(a->result.values[0].data, guest_value().data, guest_value().len) != 0)
            guest_violation("kv_get has returned a wrong value");
    }
    DO(kv_result_free(&a->result));
}

static void put(guest_actor *a)
{
    kv_slice key = guest_written_key(a, 0), value = guest_value();

    MUST(kv_put(guest.db, key.data, key.len, value.data, value.len, NULL, NULL));
    MUST(kv_delete(guest.db, key.data, key.len, NULL, NULL));
}

static void add(guest_actor *a)
{
    MUST(kv_add(guest.strong, "sum", 3, 1, NULL, &a->result));
}

static void touch(guest_actor *a)
{
    kv_slice value = guest_value();
    kv_op op = KV_OP_INIT;

    op.ttl_ms = KV_TTL_MAX;
    MUST(kv_put(guest.strong, "lease", 5, value.data, value.len, NULL, NULL));
    MUST(kv_touch(guest.strong, "lease", 5, &op, &a->result));
    MAY(KV_ENOTFOUND, kv_touch(guest.strong, "no lease", 8, &op, NULL));
}

static void swap(guest_actor *a)
{
    kv_slice value = guest_value();
    kv_op op = KV_OP_INIT;

    MAY(KV_ENOTFOUND, kv_get(guest.strong, "lock", 4, NULL, &a->result));
    op.context = a->result.context;
    MAY(KV_ECONFLICT, kv_put(guest.strong, "lock", 4, value.data, value.len, &op, &a->result));
    op.context = (kv_slice){NULL, 0};
    op.condition = KV_IF_PRESENT;
    MAY(KV_ECONFLICT, kv_delete(guest.strong, "lock", 4, &op, NULL));
}

/* The program holds the values only of the few keys for which it passes results. */
static void get_many(guest_actor *a)
{
    size_t count = (size_t)GUEST_INPUT(KEYS) * 2;
    char(*names)[sizeof a->key] = calloc(count, sizeof *names);
    kv_slice *keys = calloc(count, sizeof *keys);
    int *codes = calloc(count, sizeof *codes);
    kv_result results[FEW];

    for (size_t i = 0; i < count; i++) {
        keys[i] = guest_stored_key(a, a->cursor++);
        keys[i].data = memcpy(names[i], keys[i].data, keys[i].len);
    }
    for (unsigned i = 0; i < FEW; i++)
        results[i] = (kv_result)KV_RESULT_INIT;
    MUST(kv_get_many(guest.db, keys, count, NULL, NULL, codes));
    for (size_t i = 0; i < count; i++)
        if (codes[i] != KV_OK)
            guest_violation("kv_get_many: key %zu: %s", i, kv_strerror(codes[i]));
    MUST(kv_get_many(guest.db, keys, FEW, NULL, results, NULL));
    for (unsigned i = 0; i < FEW; i++)
        DO(kv_result_free(&results[i]));
    free(codes);
    free(keys);
    free(names);
}

/* The batch ends when it is full, so the larger inputs make the largest batch. */
static void batch(guest_actor *a)
{
    kv_range range = KV_RANGE_INIT;
    kv_slice value = guest_value(), key = guest_written_key(a, 1);
    kv_batch *b = NULL;

    range.prefix = (kv_slice){"{w}/9", 5};
    MUST(kv_batch_new(guest.db, &b));
    MUST(kv_batch_use(b, guest.db));
    MUST(kv_batch_delete(b, key.data, key.len));
    ORDERED_ONLY(kv_batch_delete_range(b, &range));
    for (unsigned i = 0; i < GUEST_INPUT(KEYS) / 8; i++) {
        key = guest_written_key(a, i);
        if (MAY(KV_ETOOBIG, kv_batch_put(b, key.data, key.len, value.data, value.len, NULL)))
            break;
    }
    MUST(kv_batch_commit(b, NULL, NULL));
    DO(kv_batch_free(b));
}

static void delete_range(guest_actor *a)
{
    kv_range range = KV_RANGE_INIT;
    kv_size_estimate estimate = KV_SIZE_ESTIMATE_INIT;

    range.prefix = (kv_slice){"{w}/", 4};
    for (unsigned i = 0; i < GUEST_INPUT(KEYS) / 8; i++) {
        kv_slice key = guest_written_key(a, i);

        MUST(
            kv_put(guest.db, key.data, key.len, guest_value().data, guest_value().len, NULL, NULL));
    }
    MUST(kv_delete_range(guest.db, &range, NULL, NULL));
    MUST(kv_delete_range(guest.strong, &range, NULL, NULL));
    ONLY_IF(IS_ORDERED || guest.role == GUEST_NODE, KV_ENOTSUP,
            kv_range_size(guest.db, NULL, &estimate));
    add(a);
}

static void iterate(guest_actor *a)
{
    kv_iter **iters = calloc(OBJECTS_MAX, sizeof(kv_iter *));
    kv_entry entry = KV_ENTRY_INIT;
    kv_range range = KV_RANGE_INIT;

    for (unsigned i = 0; i < GUEST_INPUT(ITERATORS); i++) {
        kv_slice key = guest_cold_key(a);

        range.prefix = (kv_slice){key.data, strcspn(key.data, "/")};
        MUST(kv_iter_open(guest.db, &range, &iters[i]));
        MUST(kv_iter_seek(iters[i], key.data, key.len));
        MUST(kv_iter_next(iters[i], &entry));
    }
    for (unsigned i = 0; i < GUEST_INPUT(ITERATORS); i++) {
        MUST(kv_iter_seek_last(iters[i]));
        MUST(kv_iter_prev(iters[i], &entry));
    }
    while (MAY(KV_ENOTFOUND, kv_iter_prev(iters[0], &entry)) == KV_OK)
        continue;
    range.prefix = (kv_slice){a->key, strcspn(a->key, "-")};
    MUST(kv_iter_renew(iters[0], &range));
    for (unsigned i = 0; i < GUEST_INPUT(KEYS); i++)
        MUST(kv_iter_next(iters[0], &entry));
    for (unsigned i = 0; i < GUEST_INPUT(ITERATORS); i++)
        DO(kv_iter_close(iters[i]));
    free(iters);
}

static void snapshot(guest_actor *a)
{
    kv_slice key = guest_cold_key(a);
    kv_op op = KV_OP_INIT;

    ORDERED_ONLY(kv_snapshot(guest.db, &op.snapshot));
    MUST(kv_get(guest.db, key.data, key.len, &op, NULL));
    DO(kv_snapshot_free(op.snapshot));
}

static void transact(guest_actor *a)
{
    kv_op op = KV_OP_INIT;

    ORDERED_ONLY(kv_txn_new(guest.db, &op.txn));
    for (unsigned i = 0; op.txn && i < GUEST_INPUT(KEYS) / 16; i++) {
        kv_slice key = guest_cold_key(a);

        MUST(kv_get(guest.db, key.data, key.len, &op, NULL));
    }
    MUST(kv_add(guest.strong, "sum", 3, 1, &op, NULL));
    MAY(op.txn ? KV_ECONFLICT : KV_EINVAL, kv_txn_commit(op.txn, NULL, NULL));
    DO(kv_txn_free(op.txn));
}

static void watch(guest_actor *a)
{
    kv_watch **watches = calloc(OBJECTS_MAX, sizeof(kv_watch *));
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;

    for (unsigned i = 0; i < GUEST_INPUT(WATCHES); i++) {
        o.key = guest_cold_key(a);
        o.key.len--;
        o.flags = KV_WATCH_PREFIX;
        MUST(kv_watch_open(guest.db, &o, &watches[i]));
        MUST(kv_watch_next(watches[i], GUEST_TIMEOUT_MS, &a->result));
    }
    while (a->result.event != KV_EVENT_CURRENT &&
           MUST(kv_watch_next(watches[0], GUEST_TIMEOUT_MS, &a->result)) == KV_OK)
        continue;
    for (unsigned i = 0; i < GUEST_INPUT(WATCHES); i++)
        DO(kv_watch_close(watches[i]));
    DO(kv_result_free(&a->result));
    free(watches);
}

const guest_row guest_key_rows[] = {
    {"get", get, GUEST_USES(VALUE)},
    {"put", put, GUEST_USES(VALUE)},
    {"add", add, 0},
    {"touch", touch, GUEST_USES(VALUE)},
    {"swap", swap, GUEST_USES(VALUE)},
    {"get_many", get_many, GUEST_USES(KEYS) | GUEST_USES(VALUE)},
    {"batch", batch, GUEST_USES(KEYS) | GUEST_USES(VALUE)},
    {"delete_range", delete_range, GUEST_USES(KEYS) | GUEST_USES(VALUE)},
    {"iterate", iterate, GUEST_USES(KEYS) | GUEST_USES(VALUE) | GUEST_USES(ITERATORS)},
    {"snapshot", snapshot, 0},
    {"transact", transact, GUEST_USES(KEYS) | GUEST_USES(VALUE)},
    {"watch", watch, GUEST_USES(VALUE) | GUEST_USES(WATCHES)},
    {NULL, NULL, 0},
};
