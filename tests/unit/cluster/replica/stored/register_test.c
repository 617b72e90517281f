/* Registers as they are stored: versions, their history, and the ballots of the voter. */
#include <criterion/criterion.h>

#include "cluster/replica/stored/register.h"
#include "support/check.h"
#include "support/rng.h"

static kvi_mem mem;
static kvi_object o;

static void begin(void)
{
    kvi_mem_init(&mem, NULL);
    kvi_object_init(&o, &mem);
}

static void end(void)
{
    kvi_object_deinit(&o);
}

#define REGISTER_TEST(name) Test(replica_register, name, .init = begin, .fini = end)

static kvi_sibling version_of(uint64_t session_id, uint64_t counter, int64_t written_ms)
{
    return (kvi_sibling){.dot = {{session_id, KVI_REGISTER_WRITE}, counter},
                         .written_ms = written_ms,
                         .value = kvi_slice_of("v", 1)};
}

static void store_at(uint64_t session_id, uint64_t counter, int64_t written_ms)
{
    const kvi_sibling s = version_of(session_id, counter, written_ms);

    OK(kvi_register_write(&o, &s));
}

static void store(uint64_t session_id, uint64_t counter)
{
    store_at(session_id, counter, 0);
}

/* Stores the ballots and reads them again. Returns the number of entries that they took. */
static uint32_t keep(kvi_paxos_ballot accepted, kvi_paxos_ballot promised)
{
    const kvi_register in = {accepted, promised};
    uint32_t before = o.seen.count, entries;
    kvi_register out;

    OK(kvi_register_put(&o, &in));
    entries = o.seen.count - before;
    OK(kvi_register_take(&o, &out));
    cr_assert_eq(kvi_paxos_compare(out.accepted, accepted), 0);
    cr_assert_eq(kvi_paxos_compare(out.promised, promised), 0);
    cr_assert_eq(o.seen.count, before);
    return entries;
}

REGISTER_TEST(an_empty_object_has_no_ballots)
{
    kvi_register r;

    OK(kvi_register_take(&o, &r));
    cr_assert_eq(r.accepted.counter, 0);
    cr_assert_eq(r.promised.counter, 0);
    cr_assert_null(kvi_register_version(&o));
}

REGISTER_TEST(ballots_take_no_bytes_in_the_usual_case)
{
    store(7, 3);
    cr_assert_eq(keep((kvi_paxos_ballot){3, 7}, (kvi_paxos_ballot){4, 7}), 0);
    cr_assert_eq(keep((kvi_paxos_ballot){3, 7}, (kvi_paxos_ballot){4, 8}), 1, "another writer");
    cr_assert_eq(keep((kvi_paxos_ballot){5, 8}, (kvi_paxos_ballot){6, 8}), 1, "proposed again");
    cr_assert_eq(keep((kvi_paxos_ballot){5, 8}, (kvi_paxos_ballot){9, 7}), 2);
}

REGISTER_TEST(a_promise_needs_no_version)
{
    cr_assert_eq(keep((kvi_paxos_ballot){0, 0}, (kvi_paxos_ballot){1, 7}), 1);
}

REGISTER_TEST(history_has_the_outcome_of_a_write)
{
    const uint64_t first = 100;

    for (uint64_t i = 0; i < 300; i++) {
        cr_assert_eq(kvi_register_find(&o, 500, first, 1000), KVI_REGISTER_ABSENT);
        store(i, first + i);
        cr_assert_eq(kvi_register_find(&o, 0, first, 1000), KVI_REGISTER_INCLUDED);
        cr_assert_eq(kvi_register_find(&o, i, first + i + 1, 1000), KVI_REGISTER_ABSENT);
    }
    store_at(300, 500, 2 * KVI_REGISTER_KEEP_MS);
    cr_assert_eq(o.seen.count, KVI_REGISTER_WHOLE + 1, "old writers are dropped");
    cr_assert_eq(kvi_register_find(&o, 0, first, 1000), KVI_REGISTER_FORGOTTEN);
    cr_assert_eq(kvi_register_find(&o, 299, first, 1000), KVI_REGISTER_INCLUDED);
    cr_assert_eq(kvi_register_find(&o, 0, 450, 1000), KVI_REGISTER_ABSENT,
                 "it began after the oldest");
}

/* A new writer comes every 100 ms. Every other one has a clock that is two seconds ahead. */
REGISTER_TEST(a_busy_history_keeps_the_young_writers_and_drops_the_old_ones)
{
    const uint64_t young = (KVI_REGISTER_KEEP_MS - 2000) / 100;

    for (uint64_t i = 2; i < 2000; i++) {
        store_at(i, i, (int64_t)(i * 100 + i % 2 * 2000));
        if (i >= young + 2)
            cr_assert_eq(kvi_register_find(&o, i - young, i - young, i + 1), KVI_REGISTER_INCLUDED);
        cr_assert_lt(o.seen.count, 3 * young);
    }
}

REGISTER_TEST(the_longest_history_can_be_stored)
{
    const uint64_t last = KVI_REGISTER_HISTORY_MAX + 200;

    for (uint64_t i = 2; i <= last; i++)
        store(i, i);
    cr_assert_eq(o.seen.count, KVI_REGISTER_HISTORY_MAX);
    cr_assert_eq(kvi_register_find(&o, 2, 2, last + 1), KVI_REGISTER_FORGOTTEN);
    cr_assert_eq(keep((kvi_paxos_ballot){last + 1, 8}, (kvi_paxos_ballot){last + 9, 7}), 2);
}

/* --- histories that 0.1.0 has stored ---------------------------------------------------------- */

/* Writes as that release did. */
static void store_as_older(const kvi_sibling *s)
{
    kvi_dot *entries;
    uint32_t oldest = 0;

    OK(kvi_object_put(&o, &o.seen, s));
    if (o.seen.count <= 5)
        return;
    entries = o.seen.entries;
    for (uint32_t i = 1; i < o.seen.count; i++)
        oldest = entries[i].counter < entries[oldest].counter ? i : oldest;
    o.seen.count--;
    memmove(&entries[oldest], &entries[oldest + 1], (o.seen.count - oldest) * sizeof *entries);
}

/* Returns true if such a node would repeat its write, because it seems to have had no effect. */
static bool older_repeats(uint64_t session_id, uint64_t first, uint64_t next)
{
    bool complete = o.seen.count < 5 && next >> 28 == first >> 28;

    for (uint32_t i = 0; i < o.seen.count; i++) {
        if (o.seen.entries[i].actor.session_id == session_id && o.seen.entries[i].counter >= first)
            return false;
        complete = complete || o.seen.entries[i].counter < first;
    }
    return complete;
}

enum { WRITERS_MAX = 40 };

/* last: the counter of each writer's last write that has taken effect; 0: none. removed: the
 * counter of the last version that was removed. */
static void check_findings(const uint64_t *last, uint64_t removed, uint64_t next, uint64_t seed)
{
    for (uint64_t w = 0; w < WRITERS_MAX; w++) {
        cr_assert(last[w] <= removed || !kvi_register_is_uncut(&o) ||
                      kvi_register_find(&o, w, last[w], next) == KVI_REGISTER_INCLUDED,
                  "seed %llu: a write is applied twice, because the history seems uncut",
                  (unsigned long long)seed);
        cr_assert(last[w] == 0 || (kvi_register_find(&o, w, last[w], next) != KVI_REGISTER_ABSENT &&
                                   !older_repeats(w, last[w], next)),
                  "seed %llu: a write is applied twice", (unsigned long long)seed);
        cr_assert_neq(kvi_register_find(&o, w, last[w] + 1, next), KVI_REGISTER_INCLUDED,
                      "seed %llu: a write is acknowledged in vain", (unsigned long long)seed);
    }
}

/* Nodes of both versions write in any order, with any clocks. Generations begin, and the register
 * is removed. Every writer asks what became of its last write, and of one without an effect. */
REGISTER_TEST(no_mix_of_versions_applies_a_write_twice)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        uint64_t last[WRITERS_MAX] = {0}, counter = 0, writers, older = 0, removed = 0;
        int64_t ms = 0;
        kvt_rng rng;

        kvt_rng_init(&rng, seed);
        writers = 1 + kvt_rng_below(&rng, WRITERS_MAX);
        kvi_object_clear(&o);
        for (unsigned i = 0; i < 120; i++) {
            uint64_t w = kvt_rng_below(&rng, writers), what = kvt_rng_below(&rng, 60);
            kvi_sibling s;

            if (i % 40 == 0) /* nodes are upgraded, and downgraded */
                older = kvt_rng_below(&rng, 5);
            if (what < 2)
                counter = kvi_register_first_of((counter >> KVI_REGISTER_GENERATION_BITS) + 1) - 1;
            if (what == 0) {
                kvi_object_clear(&o);
                removed = counter;
            }
            if (what < 12)
                ms += (int64_t)kvt_rng_below(&rng, 3 * KVI_REGISTER_KEEP_MS) - KVI_REGISTER_KEEP_MS;
            counter += 1 + kvt_rng_below(&rng, 3);
            s = version_of(w, counter, ms);
            if (kvt_rng_below(&rng, 4) < older)
                store_as_older(&s);
            else
                OK(kvi_register_write(&o, &s));
            last[w] = counter;
            check_findings(last, removed, counter + 1, seed);
        }
    }
}

/* Objects of other keyspaces, or ones that a faulty node has sent. */
REGISTER_TEST(other_objects_are_refused)
{
    const kvi_sibling sibling = {.dot = {{1, 1}, 1}, .value = kvi_slice_of("v", 1)};
    kvi_register r;

    OK(kvi_object_put(&o, &o.seen, &sibling));
    FAILS(kvi_register_take(&o, &r), KV_ECORRUPT, "not a register");
    kvi_object_deinit(&o);
    kvi_object_init(&o, &mem);
    store(7, 3);
    OK(kvi_register_put(&o, &(kvi_register){{3, 7}, {4, 8}}));
    OK(kvi_vv_add_dot(&o.seen, &(kvi_dot){{9, KVI_REGISTER_PROMISED}, 5}));
    FAILS(kvi_register_take(&o, &r), KV_ECORRUPT, "not a register");
}
