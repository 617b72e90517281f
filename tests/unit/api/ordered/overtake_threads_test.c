/*
 * Gets overtake on one thread while a worker runs the other requests. Each must still return the
 * value of the last put that was submitted before it. Pages keep the runner with the worker.
 */
#include <sched.h>
#include <stdatomic.h>

#include "support/rng.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "unit/api/fixture.h"

#define REQUESTS  6000u
#define KEYS      8u
#define IN_FLIGHT 32u

static _Atomic unsigned ended, wrong;

/** expected: the value of a get; NULL for other requests. */
static void check(void *expected, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket;
    wrong +=
        err != KV_OK || (expected && memcmp(r->values[0].data, expected, sizeof(unsigned)) != 0);
    ended++;
}

static void await(kv *db, unsigned count)
{
    while (ended < count)
        if (kv_step(db, 0) != KV_OK || kv_next_deadline(db) != 0)
            sched_yield();
}

static void run(uint8_t mode, uint32_t flags)
{
    const kv_options o = {
        .size = sizeof o, .flags = flags, .mode = mode, .workers = 2, .durability = KV_OS};
    static unsigned expected[REQUESTS];
    unsigned values[KEYS] = {0};
    char dir[256];
    kvt_rng rng;
    kv *db;

    kvt_rng_init(&rng, mode + flags);
    kvt_tmpdir(dir, sizeof dir);
    OK(kv_open(dir, &o, &db));
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(db, &key, sizeof key, &values[key], sizeof values[key], NULL, NULL));
    ended = 0;
    for (unsigned i = 0; i < REQUESTS; i++) {
        unsigned key = (unsigned)kvt_rng_below(&rng, KEYS), dice = (unsigned)kvt_rng_below(&rng, 8);
        kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .key = {&key, sizeof key}};

        if (dice == 0) {
            q = (kv_request){.size = sizeof q, .call = KV_REQUEST_NEXT};
            OK(kv_iter_open(db, NULL, &q.iter));
        } else if (dice < 3) {
            values[key] = i;
            q.call = KV_REQUEST_PUT;
            q.value = (kv_slice){&i, sizeof i};
        }
        expected[i] = values[key];
        OK(kv_submit(db, &q, check, q.call == KV_REQUEST_GET ? &expected[i] : NULL, NULL));
        kv_iter_close(q.iter);
        await(db, i > IN_FLIGHT ? i - IN_FLIGHT : 0);
    }
    await(db, REQUESTS);
    OK(kv_close(db));
    kvt_rmtree(dir);
    cr_assert_eq(wrong, 0, "mode %u, flags %u", mode, (unsigned)flags);
}

Test(api_overtake_threads, gets_see_exactly_the_earlier_puts, TAGS(clock), .timeout = 60)
{
    run(KV_THREADED, 0);
    run(KV_THREADED, KV_CALLBACKS_IN_STEP);
    run(KV_STEPPED, 0);
}
