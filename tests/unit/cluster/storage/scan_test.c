/*
 * The scans for clients (storage/storage.h, 8): what the owner thread visits, and what a job does.
 */
#include "unit/cluster/storage/storages.h"

typedef struct visiting {
    kvi_store_scan c;
    kvi_buf entries;
    char last[8];
    unsigned count;
    kvi_run_reader runs; /* the keys with an empty value count as tombstones */
    unsigned in_runs;
} visiting;

static void visits_done(kvi_store_scan *c)
{
    OK(c->err);
}

static int visit(kvi_store_scan *c, kvi_slice key, kvi_slice value, kvi_slice *skip_to)
{
    visiting *x = KVI_CONTAINER_OF(c, visiting, c);
    int order = kvi_slice_cmp(key, kvi_slice_of(x->last, key.len));

    (void)skip_to;
    cr_assert(x->count++ == 0 || (c->reverse ? order < 0 : order > 0), "a key is out of order");
    cr_assert(value.len <= 1, "the scan sees a later write");
    memcpy(x->last, key.data, key.len);
    if (value.len > 0)
        kvi_run_reader_interrupt(&x->runs);
    else
        kvi_run_reader_pass(&x->runs, key, (kvi_run_facts){0});
    x->in_runs += kvi_run_reader_find(&x->runs, key) != NULL;
    return KV_OK;
}

static void begin_visits(fixture *s, visiting *x, bool reverse)
{
    *x = (visiting){.c = {.from = {"k", 1},
                          .to = {"l", 1},
                          .limit = 1,
                          .reverse = reverse,
                          .for_client = true,
                          .visit = visit,
                          .entries = &x->entries,
                          .done = visits_done}};
    kvi_buf_init(&x->entries, &s->real);
    kvi_run_reader_init(&x->runs, &s->real);
    x->c.runs = &x->runs;
    kvi_storage_scan(&s->s, &x->c);
}

static void fill(fixture *s, unsigned count, const char *value)
{
    for (unsigned i = 0; i < count; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "k%04u", i);
        put(s, key, value);
        s->count = 0;
    }
}

/* Scans all keys, and returns how many of them the owner thread has visited. */
static unsigned visited_at_once(fixture *s, bool reverse, unsigned keys)
{
    unsigned at_once;
    visiting x;

    begin_visits(s, &x, reverse);
    at_once = x.count;
    settle(s);
    cr_assert_eq(x.count, keys);
    return at_once;
}

Test(storage_scan, owner_visits_only_cached_blocks)
{
    for (unsigned reverse = 0; reverse < 2; reverse++) {
        fixture *s = begin(false);

        fill(s, 300, "v");
        to_disk(s);
        cr_assert_lt(visited_at_once(s, reverse, 300), 300);
        cr_assert_eq(visited_at_once(s, reverse, 300), 300);
        end(s);
    }
}

Test(storage_scan, job_continues_a_long_scan_at_its_snapshot)
{
    for (unsigned reverse = 0; reverse < 2; reverse++) {
        fixture *s = begin(true);
        visiting x;
        writing w;

        fill(s, 1500, "v");
        (void)visited_at_once(s, reverse, 1500);
        begin_visits(s, &x, reverse);
        cr_assert(x.count > 0 && x.count < 700);
        begin_write(s, &w, "k0750", "later", 5);
        (void)turn(s);
        settle(s);
        cr_assert_eq(x.count, 1500);
        end(s);
    }
}

/* The write is requested before the scan, during its job, or after it. */
Test(storage_scan, no_run_includes_a_write_that_its_scan_has_missed)
{
    for (unsigned moment = 0; moment < 3; moment++) {
        fixture *s = begin(false);
        visiting x;
        writing w;

        fill(s, 100, "");
        to_disk(s);
        if (moment == 0)
            begin_write(s, &w, "k0050", "v", 1);
        begin_visits(s, &x, false);
        if (moment == 2)
            settle(s);
        if (moment > 0)
            begin_write(s, &w, "k0050", "v", 1);
        settle(s);
        begin_visits(s, &x, false);
        settle(s);
        cr_assert_eq(x.in_runs, moment == 2 ? 99 : 0);
        end(s);
    }
}
