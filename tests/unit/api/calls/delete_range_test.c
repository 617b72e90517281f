/*
 * Range deletes (api/calls/delete_range.c, api/range.c): which keys disappear, the visibility in
 * snapshots, and invalid arguments.
 */
#include "support/tags.h"
#include "support/text.h"
#include "unit/api/one_store.h"

static void begin(void)
{
    kvt_store_start(&t, NULL);
    for (char c = 'a'; c <= 'f'; c++) {
        char key[3] = {c, 0, 0};

        kvt_put(t.db, key, "1");
        key[1] = 'x';
        kvt_put(t.db, key, "2");
    }
}

#define STORE_TEST(name) Test(api_delete_range, name, .init = begin, .fini = end)

static kv_range range_of(const char *from, const char *to, const char *prefix)
{
    kv_range r = KV_RANGE_INIT;

    r.from = text(from);
    r.to = text(to);
    r.prefix = text(prefix);
    return r;
}

/* Returns the keys of an iterator, each followed by a space. */
static const char *keys_of(kv *db, kv_snap *snap, bool back)
{
    static char all[64];
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    size_t len = 0;

    range.snapshot = snap;
    OK(kv_iter_open(db, &range, &it));
    while ((back ? kv_iter_prev(it, &e) : kv_iter_next(it, &e)) == KV_OK) {
        memcpy(all + len, e.key.data, e.key.len);
        len += e.key.len;
        all[len++] = ' ';
    }
    kv_iter_close(it);
    all[len] = 0;
    return all;
}

static void delete_range(kv *db, const char *from, const char *to, const char *prefix)
{
    kv_range range = range_of(from, to, prefix);

    OK(kv_delete_range(db, &range, NULL, NULL));
}

STORE_TEST(takes_the_keys_that_an_iterator_would_give)
{
    delete_range(t.db, "b", "cx", "");
    cr_assert_str_eq(keys_of(t.db, NULL, false), "a ax cx d dx e ex f fx ");
    delete_range(t.db, "", "", "d");
    cr_assert_str_eq(keys_of(t.db, NULL, true), "fx f ex e cx ax a ");
    delete_range(t.db, "ex", "", "e");
    delete_range(t.db, "", "ax", "");
    delete_range(t.db, "f", "b", ""); /* an empty range */
    cr_assert_str_eq(keys_of(t.db, NULL, false), "ax cx e f fx ");
    OK(kv_flush(t.db));
    cr_assert_str_eq(keys_of(t.db, NULL, false), "ax cx e f fx ");
    cr_assert(kvt_has(t.db, "a", NULL) && kvt_has(t.db, "ax", "2"));
    kvt_put(t.db, "a", "3");
    cr_assert(kvt_has(t.db, "a", "3"));
}

STORE_TEST(of_nothing_is_the_whole_space_and_no_other)
{
    kv *left, *right;

    OK(kv_space(t.db, "left", NULL, &left));
    OK(kv_space(t.db, "right", NULL, &right));
    kvt_put(left, "k", "1");
    kvt_put(right, "k", "2");
    OK(kv_delete_range(left, NULL, NULL, NULL));
    cr_assert(kvt_has(left, "k", NULL) && kvt_has(right, "k", "2") && kvt_has(t.db, "a", "1"));
    OK(kv_delete_range(t.db, NULL, NULL, NULL));
    cr_assert_str_eq(keys_of(t.db, NULL, false), "");
    cr_assert(kvt_has(right, "k", "2"));
    OK(kv_close(left));
    OK(kv_close(right));
    kvt_store_reopen(&t, NULL);
    /* The store's own records belong to no space and are not deleted. */
    OK(kv_space(t.db, "right", NULL, &right));
    cr_assert(kvt_has(right, "k", "2") && kvt_has(t.db, "a", NULL));
    OK(kv_close(right));
}

STORE_TEST(snapshots_and_iterators_still_see_the_deleted_keys)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_op op = KV_OP_INIT;
    kv_iter *it;
    kv_snap *snap;

    OK(kv_snapshot(t.db, &snap));
    OK(kv_iter_open(t.db, NULL, &it));
    OK(kv_iter_next(it, &e));
    delete_range(t.db, "a", "f", "");
    cr_assert_str_eq(keys_of(t.db, NULL, false), "f fx ");
    OK(kv_iter_next(it, &e));
    cr_assert(kvt_slice_is(e.key, "ax"));
    OK(kv_flush(t.db));
    (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
    cr_assert_str_eq(keys_of(t.db, snap, false), "a ax b bx c cx d dx e ex f fx ");
    OK(kv_iter_next(it, &e));
    cr_assert(kvt_slice_is(e.key, "b"));
    OK(kv_iter_renew(it, NULL));
    OK(kv_iter_next(it, &e));
    cr_assert(kvt_slice_is(e.key, "f"));
    op.snapshot = snap;
    OK(kv_get(t.db, "c", 1, &op, NULL));
    kv_iter_close(it);
    kv_snapshot_free(snap);
}

STORE_TEST(is_a_write_to_each_key_for_conditions_and_contexts)
{
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    OK(kv_get(t.db, "c", 1, NULL, &r));
    delete_range(t.db, "b", "d", "");
    op.context = r.context;
    FAILS(kv_put(t.db, "c", 1, "x", 1, &op, NULL), KV_ECONFLICT, "written since");
    op = (kv_op)KV_OP_INIT;
    op.condition = KV_IF_PRESENT;
    FAILS(kv_put(t.db, "c", 1, "x", 1, &op, NULL), KV_ECONFLICT, "no value");
    op.condition = KV_IF_ABSENT;
    OK(kv_put(t.db, "c", 1, "x", 1, &op, &r));
    kv_result_free(&r);
}

STORE_TEST(answers_the_durability_and_counts_as_a_delete)
{
    kv_statistics before = KV_STATISTICS_INIT, after = KV_STATISTICS_INIT;
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    OK(kv_stats(t.db, &before));
    OK(kv_delete_range(t.db, NULL, NULL, &r));
    cr_assert(r.durability == KV_DISK && r.count == 0 && r.context.len == 0);
    op.durability = KV_OS;
    OK(kv_delete_range(t.db, NULL, &op, &r));
    cr_assert_eq(r.durability, KV_OS);
    OK(kv_stats(t.db, &after));
    cr_assert_eq(after.deletes, before.deletes + 2);
    cr_assert_eq(after.last_sequence, before.last_sequence + 2);
    cr_assert_eq(after.deleted_ranges, 2);
    kv_result_free(&r);
}

STORE_TEST(in_a_batch_has_its_place_among_the_writes)
{
    kv_range range = range_of("b", "e", "");
    kv_batch *b;

    OK(kv_batch_new(t.db, &b));
    OK(kv_batch_put(b, "bb", 2, "gone", 4, NULL));
    OK(kv_batch_delete_range(b, &range));
    OK(kv_batch_put(b, "c", 1, "new", 3, NULL));
    cr_assert(kvt_has(t.db, "b", "1"));
    OK(kv_batch_commit(b, NULL, NULL));
    cr_assert_str_eq(keys_of(t.db, NULL, false), "a ax c e ex f fx ");
    cr_assert(kvt_has(t.db, "c", "new"));
    range = range_of("", "", "f");
    for (unsigned i = 0; i < KV_BATCH_RANGES_MAX; i++)
        OK(kv_batch_delete_range(b, &range));
    FAILS(kv_batch_delete_range(b, &range), KV_ETOOBIG, "1000");
    OK(kv_batch_commit(b, NULL, NULL));
    kv_batch_free(b);
    kvt_store_reopen(&t, NULL);
    cr_assert_str_eq(keys_of(t.db, NULL, false), "a ax c e ex ");
}

STORE_TEST(invalid_arguments_are_refused)
{
    static char long_key[65536];
    kv_range range = KV_RANGE_INIT;
    kv_op op = KV_OP_INIT;
    kv_snap *snap;

    op.condition = KV_IF_PRESENT;
    FAILS(kv_delete_range(t.db, NULL, &op, NULL), KV_EINVAL, "kv_op.condition");
    OK(kv_snapshot(t.db, &snap));
    range.snapshot = snap;
    FAILS(kv_delete_range(t.db, &range, NULL, NULL), KV_EINVAL, "kv_range.snapshot");
    kv_snapshot_free(snap);
    range = (kv_range)KV_RANGE_INIT;
    range.to = (kv_slice){long_key, sizeof long_key};
    FAILS(kv_delete_range(t.db, &range, NULL, NULL), KV_ETOOBIG, "kv_range.to");
    range.size = 1;
    FAILS(kv_delete_range(t.db, &range, NULL, NULL), KV_EINVAL, "kv_range.size");
    FAILS(kv_delete_range(NULL, NULL, NULL, NULL), KV_EINVAL, "NULL");
    cr_assert_str_eq(keys_of(t.db, NULL, false), "a ax b bx c cx d dx e ex f fx ");
}

STORE_TEST(without_memory_nothing_is_deleted)
{
    size_t before = SIZE_MAX;

    OK(kv_flush(t.db));
    for (size_t n = 0; before != atomic_load(&t.env.alloc.failed); n++) {
        kv_range range = range_of("b", "d", "");
        int r;

        before = atomic_load(&t.env.alloc.failed);

        kvi_sim_alloc_reset(&t.env.alloc, n, false);
        r = kv_delete_range(t.db, &range, NULL, NULL);
        kvi_sim_alloc_reset(&t.env.alloc, KVI_SIM_ALLOC_NEVER, false);
        cr_assert(r == KV_ENOMEM || r == KV_OK, "%zu: %d", n, r);
        cr_assert(kvt_has(t.db, "c", r ? "1" : NULL));
        cr_assert_lt(n, 50);
        kvt_put(t.db, "c", "1");
    }
}

Test(api_delete_range, placed_store_needs_a_hash_tag, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    kv_batch *b;

    o.layout = KV_PLACED;
    kvt_store_start(&t, &o);
    FAILS(kv_delete_range(t.db, NULL, NULL, NULL), KV_ENOTSUP, "replicas");
    OK(kv_batch_new(t.db, &b));
    FAILS(kv_batch_delete_range(b, NULL), KV_ENOTSUP, "replicas");
    kv_batch_free(b);
    kvt_store_end(&t);
}
