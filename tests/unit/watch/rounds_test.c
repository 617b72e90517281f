/*
 * The rounds of a watch under a random driver: writes, expiry and failures fall between any two of
 * its steps. No event repeats, and the host's copy becomes equal to the store.
 */
#include "support/check.h"
#include "support/failmem.h"
#include "support/rng.h"
#include "watch/rounds.h"

#define KEYS      24u
#define KEY_LEN   8u
#define IN_FLIGHT 4u
#define SEEDS     300u

typedef struct fixture {
    kvt_rng rng;
    kvt_failmem fm;
    kvi_mem mem;
    kvi_watch_memory memory;
    kvi_watch_rounds r;
    uint8_t names[KEYS][KEY_LEN];
    unsigned key_count, listed;
    uint64_t seed, writes, stored[KEYS], copy[KEYS];
    int64_t now_ms, expires_ms[KEYS];
    bool forgets, faulty, failed, current;
} fixture;

static kvi_slice name_of(const fixture *w, unsigned key)
{
    return kvi_slice_of(w->names[key], KEY_LEN);
}

static bool one_in(fixture *w, uint64_t n)
{
    return w->faulty && kvt_rng_below(&w->rng, n) == 0;
}

static uint64_t version_of(const fixture *w, unsigned key)
{
    return w->expires_ms[key] == 0 || w->expires_ms[key] > w->now_ms ? w->stored[key] : 0;
}

static void disturb(fixture *w)
{
    unsigned key = (unsigned)kvt_rng_below(&w->rng, w->key_count);

    w->now_ms += one_in(w, 4);
    if (!one_in(w, 3))
        return;
    w->stored[key] = one_in(w, 3) ? 0 : ++w->writes;
    w->expires_ms[key] = !w->forgets && one_in(w, 3) ? w->now_ms + 10 : 0;
    if (one_in(w, 20))
        kvi_watch_rounds_mark_all(&w->r);
    else
        kvi_watch_rounds_mark(&w->r, name_of(w, key));
}

static void note_error(fixture *w, bool reported)
{
    cr_assert_eq(reported, !w->failed, "seed %llu", (unsigned long long)w->seed);
    w->failed = true;
    w->current = false;
}

static void read_keys(fixture *w)
{
    kvi_slice keys[IN_FLIGHT];
    uint64_t versions[IN_FLIGHT];
    int64_t expiries[IN_FLIGHT];
    size_t count = kvi_watch_rounds_peek(&w->r, keys, IN_FLIGHT);

    cr_assert_gt(count, 0);
    for (size_t i = 0; i < count; i++) {
        versions[i] = version_of(w, kvi_slice_bytes(keys[i])[0]);
        expiries[i] = w->expires_ms[kvi_slice_bytes(keys[i])[0]];
    }
    for (size_t i = count; i-- > 0;) {
        unsigned key = kvi_slice_bytes(keys[i])[0];
        uint8_t event = 0;

        disturb(w);
        if (one_in(w, 30)) {
            note_error(w, kvi_watch_rounds_skip(&w->r, keys[i]));
        } else if (one_in(w, 30) ||
                   kvi_watch_rounds_note(&w->r, keys[i], versions[i], expiries[i], &event)) {
            note_error(w, kvi_watch_rounds_fail(&w->r));
            return;
        }
        cr_assert(!event || w->forgets || w->copy[key] != versions[i], "an event repeats");
        cr_assert(!event || event == (versions[i] ? KV_EVENT_VALUE : KV_EVENT_GONE));
        w->copy[key] = event ? versions[i] : w->copy[key];
        w->current &= !event;
    }
}

static void list_key(fixture *w)
{
    unsigned key = w->listed++;

    if (key == w->key_count)
        kvi_watch_rounds_end_listing(&w->r);
    else if (one_in(w, 50))
        note_error(w, kvi_watch_rounds_skip_listing(&w->r, !one_in(w, 3)));
    else if (one_in(w, 100) ||
             (version_of(w, key) &&
              kvi_watch_rounds_listed(&w->r, name_of(w, key), version_of(w, key))))
        note_error(w, kvi_watch_rounds_fail(&w->r));
}

/** Takes one step. Returns false if the watch is idle. */
static bool drive(fixture *w)
{
    switch (kvi_watch_rounds_step(&w->r)) {
    case KVI_WATCH_IDLE:
        if (!w->faulty || one_in(w, 4))
            kvi_watch_rounds_retry(&w->r);
        if (!kvi_watch_rounds_is_due(&w->r, w->now_ms))
            return false;
        if (kvi_watch_rounds_begin(&w->r, w->now_ms))
            w->listed = 0;
        break;
    case KVI_WATCH_MISSED:
        kvi_watch_rounds_note_missed(&w->r);
        memcpy(w->copy, w->stored, sizeof w->copy);
        w->current = false;
        break;
    case KVI_WATCH_READ:
        read_keys(w);
        break;
    case KVI_WATCH_LIST:
        list_key(w);
        if (kvi_watch_rounds_step(&w->r) == KVI_WATCH_LIST && one_in(w, 2))
            kvi_watch_rounds_take_changes(&w->r);
        break;
    case KVI_WATCH_END:
        if (!kvi_watch_rounds_end(&w->r))
            break;
        cr_assert(!w->current, "KV_EVENT_CURRENT repeats");
        w->current = true;
        w->failed = false;
        break;
    }
    return true;
}

static void fixture_init(fixture *w, uint64_t seed, uint32_t flags, size_t limit)
{
    memset(w, 0, sizeof *w);
    w->seed = seed;
    kvt_rng_init(&w->rng, seed);
    kvt_failmem_init(&w->fm, &w->mem);
    kvi_watch_pool_init(&w->memory.kept, &w->mem, NULL, SIZE_MAX);
    kvi_watch_pool_init(&w->memory.changed, &w->mem, NULL, seed % 3 ? SIZE_MAX : 400);
    for (unsigned key = 0; key < KEYS; key++)
        w->names[key][0] = (uint8_t)key;
    w->key_count = flags & KV_WATCH_PREFIX ? KEYS : 1;
    w->forgets = (flags & KV_WATCH_CHANGES) != 0;
    kvi_watch_rounds_init(&w->r, &w->memory,
                          flags & KV_WATCH_PREFIX ? kvi_slice_of(NULL, 0) : name_of(w, 0), flags,
                          limit);
}

static void fixture_deinit(fixture *w)
{
    kvi_watch_rounds_deinit(&w->r);
    cr_assert_eq(kvt_failmem_live(&w->fm), 0);
    cr_assert_eq(w->memory.kept.used + w->memory.changed.used, 0);
}

static void come_to_rest(fixture *w)
{
    for (unsigned steps = 0; drive(w); steps++)
        cr_assert_lt(steps, 1000, "seed %llu: no rest", (unsigned long long)w->seed);
    for (unsigned key = 0; key < w->key_count; key++)
        cr_assert_eq(w->copy[key], version_of(w, key), "seed %llu: the copy is stale",
                     (unsigned long long)w->seed);
    cr_assert(w->current && !w->failed);
}

Test(watch_rounds, the_copy_becomes_equal_to_the_store)
{
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        fixture w;

        fixture_init(&w, seed, (uint32_t)(seed % 4), SIZE_MAX);
        w.faulty = true;
        for (uint64_t steps = kvt_rng_below(&w.rng, 400); steps > 0; steps--) {
            if (one_in(&w, 10))
                kvt_failmem_arm(&w.fm, (size_t)kvt_rng_below(&w.rng, 3), false);
            disturb(&w);
            (void)drive(&w);
            if (one_in(&w, 20))
                kvi_watch_rounds_put_back(&w.r);
        }
        (void)kvt_failmem_disarm(&w.fm);
        w.faulty = false;
        come_to_rest(&w);
        w.now_ms += 10;
        come_to_rest(&w);
        cr_assert_eq(kvi_watch_rounds_next_expiry_ms(&w.r), KVI_WATCH_NEVER);
        fixture_deinit(&w);
    }
}

Test(watch_rounds, a_full_set_of_changed_keys_causes_a_listing)
{
    uint32_t marked = 0;
    fixture w;

    fixture_init(&w, 1, KV_WATCH_PREFIX, SIZE_MAX);
    come_to_rest(&w);
    do {
        kvi_watch_rounds_mark(&w.r, kvi_slice_of(&marked, sizeof marked));
        cr_assert_leq(w.memory.changed.used, KVI_WATCH_CHANGES_BYTES);
    } while (++marked < 2000 && w.memory.changed.used > 0);
    cr_assert_gt(marked, 500);
    cr_assert(kvi_watch_rounds_begin(&w.r, 0), "a full set has lost a key");
    fixture_deinit(&w);
}

Test(watch_rounds, known_keys_stay_within_the_limit)
{
    const size_t limit = 100000;
    uint32_t count = 0;
    uint8_t event;
    fixture w;
    int err;

    fixture_init(&w, 1, KV_WATCH_PREFIX, limit);
    (void)kvi_watch_rounds_begin(&w.r, 0);
    do {
        err = kvi_watch_rounds_note(&w.r, kvi_slice_of(&count, sizeof count), 1, 0, &event);
        cr_assert_eq(w.memory.kept.used, kvi_watch_rounds_bytes(&w.r));
        cr_assert_leq(w.memory.kept.used, limit);
    } while (!err && ++count < limit);
    FAILS(err, KV_ETOOBIG, "kv_watch_options.memory");
    cr_assert_geq(count, limit / (80 + sizeof count), "kv_watch_open(3) states the size of a key");
    fixture_deinit(&w);
}
