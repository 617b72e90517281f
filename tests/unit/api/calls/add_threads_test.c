/*
 * kv_add() in an ordered store, from several threads at once. Each addition takes effect once, and
 * returns a sum of its own, whether it blocks, is submitted, or competes with conditional puts.
 */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

#include "support/tags.h"
#include "support/tmpdir.h"
#include "system/base/number.h"
#include "unit/api/fixture.h"

#define THREADS 4u /* one submits, one puts with contexts, and the others block */
#define EACH    300u
#define TOTAL   (THREADS * EACH)

typedef struct counter {
    kv *db;
    _Atomic unsigned next_thread, ended, wrong;
    _Atomic bool returned[TOTAL + 1]; /* by sum */
} counter;

static void note_sum(counter *c, int err, int64_t sum)
{
    if (err || sum < 1 || sum > (int64_t)TOTAL || atomic_exchange(&c->returned[sum], true))
        atomic_fetch_add(&c->wrong, 1);
    atomic_fetch_add(&c->ended, 1);
}

static void added(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket;
    note_sum(user, err, result->sum);
}

static void submit(counter *c)
{
    kv_request q = KV_REQUEST_INIT;
    int err;

    q.call = KV_REQUEST_ADD;
    q.key = (kv_slice){"n", 1};
    q.delta = 1;
    err = kv_submit(c->db, &q, added, c, NULL);
    if (err)
        note_sum(c, err, 0);
}

/* Adds 1 by a put with a context. After a conflict it needs no get. */
static void compare_and_set(counter *c, kv_result *r)
{
    kv_op op = KV_OP_INIT;
    kvi_number sum = {0};
    int err = kv_get(c->db, "n", 1, NULL, r);

    op.flags = KV_RETURN_CURRENT;
    for (err = err == KV_ENOTFOUND || !err ? KV_ECONFLICT : err; err == KV_ECONFLICT;) {
        kvi_slice old =
            kvi_slice_of(r->count ? r->values->data : "0", r->count ? r->values->len : 1);

        op.context = r->context;
        err = kvi_number_add(&old, 1, &sum);
        if (!err)
            err = kv_put(c->db, "n", 1, kvi_number_text(&sum).data, sum.len, &op, r);
    }
    note_sum(c, err, sum.value);
}

static void *count(void *user)
{
    counter *c = user;
    unsigned thread = atomic_fetch_add(&c->next_thread, 1);
    kv_result r = KV_RESULT_INIT;

    for (unsigned i = 0; i < EACH; i++) {
        if (thread == 0) {
            submit(c);
        } else if (thread == 1) {
            compare_and_set(c, &r);
        } else {
            int err = kv_add(c->db, "n", 1, 1, NULL, &r);

            note_sum(c, err, r.sum);
        }
    }
    kv_result_free(&r);
    return NULL;
}

static void count_together(const char *path, uint8_t durability)
{
    kv_options o = KV_OPTIONS_INIT;
    pthread_t threads[THREADS];
    counter c = {0};

    o.durability = durability;
    OK(kv_open(path, &o, &c.db));
    for (unsigned i = 0; i < THREADS; i++)
        cr_assert_eq(pthread_create(&threads[i], NULL, count, &c), 0);
    for (unsigned i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    while (atomic_load(&c.ended) < TOTAL)
        sched_yield();
    cr_assert_eq(atomic_load(&c.wrong), 0, "%u sums are wrong", atomic_load(&c.wrong));
    cr_assert(kvt_has(c.db, "n", "1200"));
    OK(kv_close(c.db));
}

Test(api_add_threads, each_sum_is_returned_once_in_memory, TAGS(clock), .timeout = 120)
{
    count_together(NULL, KV_DEFAULT);
}

Test(api_add_threads, each_sum_is_returned_once_with_syncs, TAGS(clock), .timeout = 120)
{
    char dir[256];

    kvt_tmpdir(dir, sizeof dir);
    count_together(dir, KV_DISK);
    kvt_rmtree(dir);
}
