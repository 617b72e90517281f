/* lib/cluster/port/pager.c: what a pager asks of the port, and where the next page begins. */
#include "cluster/port/pager.h"

#include <criterion/criterion.h>

static kvi_mem mem;
static kvi_pager pager;
static kvi_store_scan *asked;
static unsigned ended;

static void take_scan(kvi_effects *e, kvi_store_scan *s)
{
    (void)e;
    asked = s;
}

static const struct kvi_effects_ops ops = {.scan = take_scan};
static kvi_effects effects = {.ops = &ops};

static void done(kvi_store_scan *s)
{
    cr_assert_eq(s, &pager.scan);
    ended++;
}

static bool is(kvi_slice s, const char *text)
{
    return kvi_slice_eq(s, kvi_slice_of(text, strlen(text)));
}

static void answer(const char *entries, uint32_t count)
{
    cr_assert_eq(kvi_buf_set(asked->entries, entries, strlen(entries)), KV_OK);
    asked->count = count;
    asked->done(asked);
}

static void setup(void)
{
    kvi_mem_init(&mem, NULL);
    kvi_pager_init(&pager, &mem);
    cr_assert_eq(kvi_buf_set(&pager.from, "a", 1), KV_OK);
    cr_assert_eq(kvi_buf_set(&pager.to, "z", 1), KV_OK);
    ended = 0;
}

static void teardown(void)
{
    kvi_pager_deinit(&pager);
}

Test(pager, next_page_begins_after_the_last_entry_taken, .init = setup, .fini = teardown)
{
    kvi_slice key, value;
    kvi_page page;

    pager.scan.around = true;
    kvi_pager_read(&pager, &effects, 7, 100, done);
    cr_assert(is(asked->from, "a") && is(asked->to, "z"));
    cr_assert(asked->limit == 7 && asked->bytes_max == 100 && !asked->at);
    answer("\1k\2v1\1m\2v2", 2);
    cr_assert_eq(ended, 1);
    page = kvi_pager_page(&pager);
    cr_assert_eq(kvi_pager_resume(&pager, &page), KV_OK);
    cr_assert(is(kvi_buf_slice(&pager.from), "a"), "no entry was taken");
    cr_assert(kvi_page_next(&page, &key, &value) && is(key, "k") && is(value, "v1"));
    cr_assert(kvi_page_next(&page, &key, &value) && is(key, "m") && is(value, "v2"));
    cr_assert_not(kvi_page_next(&page, &key, &value));
    cr_assert_eq(kvi_pager_resume(&pager, &page), KV_OK);
    kvi_pager_free_page(&pager);

    kvi_pager_read(&pager, &effects, 7, 100, done);
    cr_assert(kvi_slice_eq(asked->from, kvi_slice_of("m\0", 2)) && is(asked->to, "z"));
    cr_assert(asked->around);
}

Test(pager, find_reads_one_entry, .init = setup, .fini = teardown)
{
    kvi_slice key;

    kvi_pager_find(&pager, &effects, done);
    cr_assert(is(asked->from, "a") && is(asked->to, "z") && asked->limit == 1);
    answer("\1k\1v", 1);
    cr_assert(kvi_pager_found(&pager, &key) && is(key, "k"));

    kvi_pager_find_between(&pager, &effects, kvi_slice_of("b", 1), kvi_slice_of("c", 1), done);
    cr_assert(is(asked->from, "b") && is(asked->to, "c") && asked->limit == 1);
    answer("", 0);
    cr_assert_not(kvi_pager_found(&pager, &key));
    cr_assert_eq(ended, 2);
}
