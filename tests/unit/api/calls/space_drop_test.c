/*
 * Listing and dropping keyspaces, in both layouts. ring/drop_test.c has the clusters.
 */
#include "unit/api/fixture.h"

static kvt_store t;
static kv_options options = KV_OPTIONS_INIT;

static void begin(uint8_t layout)
{
    options.layout = layout;
    options.mode = KV_STEPPED;
    kvt_store_start(&t, &options);
}

static kv *space_of(const char *name)
{
    kv *space;

    OK(kv_space(t.db, name, NULL, &space));
    return space;
}

static void fill(const char *name)
{
    kv *space = space_of(name);

    kvt_put(space, "k", name);
    OK(kv_close(space));
}

static bool has(const char *name, const char *value)
{
    kv *space = space_of(name);
    bool found = kvt_has(space, "k", value);

    OK(kv_close(space));
    return found;
}

static size_t count_spaces(void)
{
    size_t count = 77;

    OK(kv_spaces(t.db, NULL, &count));
    return count;
}

Test(api_space_drop, keyspaces_are_listed_by_name_with_their_policies)
{
    for (uint8_t layout = KV_ORDERED; layout <= KV_PLACED; layout++) {
        kv_space_info list[3] = {KV_SPACE_INFO_INIT, KV_SPACE_INFO_INIT, KV_SPACE_INFO_INIT};
        kv_policy brief = KV_POLICY_INIT;
        size_t count = 2;
        kv *space;

        begin(layout);
        cr_assert_eq(count_spaces(), 0);
        fill("c");
        fill("a");
        brief.ttl_ms = 5;
        OK(kv_space(t.db, "b", &brief, &space));
        OK(kv_spaces(space, list, &count));
        cr_assert_eq(count, 3);
        cr_assert(strcmp(list[0].name, "a") == 0 && strcmp(list[1].name, "b") == 0 &&
                  !*list[2].name);
        cr_assert(list[0].ttl_ms == 0 && list[1].ttl_ms == 5);
        cr_assert_eq(list[1].n, layout == KV_PLACED ? 3 : 0);
        list[1].size = 0;
        cr_assert_eq(kv_spaces(t.db, list, &count), KV_EINVAL);
        cr_assert_eq(kv_spaces(t.db, NULL, NULL), KV_EINVAL);
        OK(kv_close(space));
        kvt_store_end(&t);
    }
}

Test(api_space_drop, takes_the_keys_and_frees_the_name)
{
    for (uint8_t layout = KV_ORDERED; layout <= KV_PLACED; layout++) {
        kv_policy brief = KV_POLICY_INIT;
        kv *space;

        begin(layout);
        fill("a");
        fill("b");
        fill("c");
        OK(kv_flush(t.db));
        OK(kv_space_drop(t.db, "b"));
        cr_assert_eq(kv_space_drop(t.db, "b"), KV_ENOENT);
        cr_assert_eq(kv_space_drop(t.db, ""), KV_EINVAL);
        kvt_store_reopen(&t, &options);
        cr_assert_eq(count_spaces(), 2);
        brief.ttl_ms = 5;
        OK(kv_space(t.db, "b", &brief, &space));
        OK(kv_close(space));
        cr_assert(has("a", "a") && has("b", NULL) && has("c", "c"));
        options.flags = KV_READ_ONLY;
        kvt_store_reopen(&t, &options);
        options.flags = 0;
        cr_assert_eq(kv_space_drop(t.db, "a"), KV_EREADONLY);
        kvt_store_end(&t);
    }
}

Test(api_space_drop, deletes_the_keys_but_not_for_an_open_iterator)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    kv *space;

    begin(KV_ORDERED);
    fill("a");
    space = space_of("a");
    OK(kv_iter_open(space, NULL, &it));
    OK(kv_close(space));
    OK(kv_space_drop(t.db, "a"));
    OK(kv_iter_next(it, &e));
    OK(kv_iter_renew(it, NULL));
    cr_assert_eq(kv_iter_next(it, &e), KV_ENOTFOUND);
    kv_iter_close(it);
    kvt_store_end(&t);
}

static void note_end(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket;
    (void)result;
    OK(err);
    *(bool *)user = true;
}

Test(api_space_drop, is_refused_while_anything_may_write_to_the_keyspace)
{
    kv_request put = KV_REQUEST_INIT;
    bool ended = false;
    kv_batch *batch;
    kv *space;

    begin(KV_ORDERED);
    space = space_of("a");
    cr_assert_eq(kv_space_drop(t.db, "a"), KV_EBUSY);
    OK(kv_batch_new(space, &batch));
    OK(kv_close(space));
    cr_assert_eq(kv_space_drop(t.db, "a"), KV_EBUSY, "the batch has selected it");
    OK(kv_batch_put(batch, "k", 1, "", 0, NULL));
    OK(kv_batch_use(batch, t.db));
    cr_assert_eq(kv_space_drop(t.db, "a"), KV_EBUSY, "the batch has a put for it");
    OK(kv_batch_commit(batch, NULL, NULL));
    OK(kv_space_drop(t.db, "a"));
    kv_batch_free(batch);

    space = space_of("a");
    put.call = KV_REQUEST_PUT;
    put.key = (kv_slice){"k", 1};
    OK(kv_submit(space, &put, note_end, &ended, NULL));
    OK(kv_close(space));
    cr_assert_eq(kv_space_drop(t.db, "a"), KV_EBUSY, "a put is pending");
    for (unsigned i = 0; i < 100 && !ended; i++)
        OK(kv_step(t.db, 0));
    OK(kv_space_drop(t.db, "a"));
    kvt_store_end(&t);
}

static int drop_during_dump(void *user, const void *data, size_t len)
{
    size_t *bytes = user;

    (void)data;
    if (*bytes == 0)
        OK(kv_space_drop(t.db, "a"));
    *bytes += len;
    return KV_OK;
}

Test(api_space_drop, a_dump_has_the_keyspace_and_does_not_create_it_again)
{
    static const char large[200000];
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    size_t bytes = 0;

    begin(KV_ORDERED);
    OK(kv_put(t.db, "k", 1, large, sizeof large, NULL, NULL)); /* is written before "a" is read */
    fill("a");
    OK(kv_dump(t.db, drop_during_dump, &bytes, &report));
    cr_assert(report.spaces == 2 && report.entries == 2);
    cr_assert_eq(count_spaces(), 0);
    kvt_store_end(&t);
}
