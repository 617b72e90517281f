/*
 * What the iterators and range deletes of a hash tag cost in a cluster: the entries that replicas
 * visit, round trips, and bytes.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "support/check.h"

#define MACHINES_MAX 7u
#define LONG         2500u /* keys; a survey puts two marks among as many tombstones */
#define LARGE        60000u
#define NO_VALUE     SIZE_MAX

static kv_sim *sim;
static kv *db[MACHINES_MAX];
static unsigned machines, origin; /* the last machine is a client, and the origin at first */
static unsigned pending, failed;

static void begin(unsigned nodes, uint8_t mode)
{
    const kv_policy policy = {.size = sizeof policy, .mode = mode};
    const kvt_setup setup = {
        .nodes = nodes, .creator_asks = true, .policy = &policy, .options.memory = 64 << 20};

    machines = nodes + 1;
    origin = nodes;
    sim = kvt_sim_new(1, machines, 7);
    kvt_sim_form(sim, setup, db, machines, 10 * KVI_SECOND_NS);
}

static void end(void)
{
    kvt_sim_end(sim, db, machines);
}

static void note_outcome(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    pending--;
    failed += err != KV_OK;
}

static void await_fewer_than(unsigned count)
{
    while (pending >= count)
        kv_sim_run(sim, KVI_MS_NS);
}

typedef struct name {
    char text[32];
    size_t len;
} name;

static name name_of(const char *prefix, unsigned number)
{
    name n;

    n.len = (size_t)snprintf(n.text, sizeof n.text, "%s%05u", prefix, number);
    return n;
}

/* Puts values of this length, or deletes the keys. */
static void write_keys(const char *prefix, unsigned first, unsigned count, size_t len)
{
    static const uint8_t value[LARGE];

    for (unsigned i = first; i < first + count; i++) {
        name key = name_of(prefix, i);
        kv_request q = KV_REQUEST_INIT;

        q.call = len == NO_VALUE ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
        q.key = (kv_slice){key.text, key.len};
        q.value = (kv_slice){value, len == NO_VALUE ? 0 : len};
        OK(kv_submit(db[origin], &q, note_outcome, NULL, NULL));
        pending++;
        await_fewer_than(32);
    }
    await_fewer_than(1);
    cr_assert_eq(failed, 0);
    kv_sim_run(sim, 100 * KVI_MS_NS);
}

static kv_range range_of(const char *prefix, const char *from, const char *to)
{
    kv_range range = KV_RANGE_INIT;

    range.prefix = (kv_slice){prefix, strlen(prefix)};
    range.from = (kv_slice){from, strlen(from)};
    range.to = (kv_slice){to, strlen(to)};
    return range;
}

static kv_iter *open_range(const char *prefix, const char *from, const char *to)
{
    kv_range range = range_of(prefix, from, to);
    kv_iter *it;

    OK(kv_iter_open(db[origin], &range, &it));
    return it;
}

static unsigned count_keys(const char *prefix, const char *from, const char *to, bool reverse)
{
    kv_iter *it = open_range(prefix, from, to);
    unsigned count = 0;
    int err;

    while ((err = reverse ? kv_iter_prev(it, NULL) : kv_iter_next(it, NULL)) == KV_OK)
        count++;
    cr_assert_eq(err, KV_ENOTFOUND, "%s", kv_error_detail());
    kv_iter_close(it);
    return count;
}

/* Returns how many entries the surveys of all nodes have visited so far. */
static uint64_t visited(void)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i + 1 < machines; i++)
        sum += db[i]->store->node->replication->replica.stats.surveyed;
    return sum;
}

/* --- the end of a range ----------------------------------------------------------------------- */

Test(range_costs, replicas_read_nothing_beyond_the_range)
{
    for (uint8_t mode = KV_AP; mode <= KV_STRONG; mode++) {
        kv_range range = range_of("{t}", "{t}b", "{t}c");
        uint64_t before;

        begin(3, mode);
        write_keys("{t}a", 0, 50, 1);
        write_keys("{t}b", 0, 5, 1);
        write_keys("{t}c", 0, 50, 1);
        write_keys("{t}c", 0, 40, NO_VALUE);
        before = visited();
        cr_assert_eq(count_keys("{t}", "{t}b", "{t}c", false), 5);
        cr_assert_eq(count_keys("{t}", "{t}b", "{t}c", true), 5);
        OK(kv_delete_range(db[origin], &range, NULL, NULL));
        cr_assert_leq(visited() - before, 3 * 3 * 5,
                      "three replicas have five keys to read thrice");
        cr_assert_eq(count_keys("{t}", "", "", false), 60);
        end();
    }
}

/* --- range deletes ---------------------------------------------------------------------------- */

static name tag_of(unsigned number)
{
    name tag = name_of("{", number);

    memcpy(tag.text + tag.len++, "}", 2);
    return tag;
}

static void submit_range_delete(unsigned tag)
{
    name prefix = tag_of(tag);
    kv_range range = range_of(prefix.text, "", "");
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_BATCH;
    OK(kv_batch_new(db[origin], &q.batch));
    OK(kv_batch_delete_range(q.batch, &range));
    OK(kv_submit(db[origin], &q, note_outcome, NULL, NULL));
    pending++;
    kv_batch_free(q.batch);
}

/* Returns true if machines 4 and 5 are both primaries of a hash tag. */
static bool is_sick(unsigned tag)
{
    kv_replica replicas[MACHINES_MAX];
    size_t count = MACHINES_MAX, sick = 0;
    name key = tag_of(tag);

    for (size_t i = 0; i < count; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    OK(kv_explain(db[origin], key.text, key.len, NULL, replicas, &count));
    for (size_t i = 0; i < count; i++)
        sick += replicas[i].role == KV_PRIMARY && replicas[i].address[1] >= '4';
    return sick == 2;
}

Test(range_costs, range_delete_does_not_wait_for_those_of_other_tags)
{
    unsigned sick[5], healthy = 0;

    begin(6, KV_AP);
    write_keys("first", 0, 1, 1);
    for (unsigned tag = 0, count = 0; count < 5; tag++)
        if (is_sick(tag))
            sick[count++] = tag;
    while (is_sick(healthy))
        healthy++;
    write_keys(tag_of(healthy).text, 0, 3, 1);
    kv_sim_pause(sim, 4, 1);
    kv_sim_pause(sim, 5, 1);
    for (unsigned i = 0; i < 5; i++)
        submit_range_delete(sick[i]);
    submit_range_delete(healthy);
    await_fewer_than(6);
    cr_assert(pending == 5 && failed == 0, "a range delete without a quorum has ended first");
    cr_assert_eq(count_keys(tag_of(healthy).text, "", "", false), 0);
    kv_sim_pause(sim, 4, 0);
    kv_sim_pause(sim, 5, 0);
    await_fewer_than(1);
    end();
}

/* Counts the bytes for the origin that are sent within one delay of the network. */
typedef struct burst {
    uint64_t until_ns, bytes, most;
} burst;

static void count_burst(void *user, const kvi_sim_flight *f)
{
    burst *b = user;

    if (f->to != origin)
        return;
    if (kv_sim_now(sim) >= b->until_ns)
        *b = (burst){f->arrival_ns, 0, b->most};
    b->bytes += f->message.len;
    b->most = kvi_max_u64(b->most, b->bytes);
}

static void set_delay(uint64_t delay_ns)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;

    network.delay_min_ns = network.delay_max_ns = delay_ns;
    OK(kv_sim_set_network(sim, &network));
}

Test(range_costs, two_range_deletes_at_a_time_read_a_large_value)
{
    const unsigned tags = 8;
    burst b = {0};

    begin(3, KV_AP);
    for (unsigned tag = 0; tag < tags; tag++) {
        write_keys(tag_of(tag).text, 0, 5, 1);
        write_keys(tag_of(tag).text, 1 + tag % 3, 2, LARGE);
    }
    set_delay(10 * KVI_MS_NS);
    sim->net.watch = count_burst;
    sim->net.watch_user = &b;
    for (unsigned tag = 0; tag < tags; tag++)
        submit_range_delete(tag);
    await_fewer_than(1);
    sim->net.watch = NULL;
    cr_assert(failed == 0 && b.most < 3 * LARGE, "%u have failed, and %llu bytes came at once",
              failed, (unsigned long long)b.most);
    cr_assert_eq(count_keys("", "", "", false), 0);
    end();
}

/* --- short scans ------------------------------------------------------------------------------ */

#define DELAY_NS (10 * KVI_MS_NS)

/* Reads a range of the hash tag, which has this many keys, and returns the round trips. */
static uint64_t round_trips(const char *from, bool reverse, unsigned keys)
{
    uint64_t begin_ns = kv_sim_now(sim);

    cr_assert_eq(count_keys("{t}", from, "", reverse), keys);
    return (kv_sim_now(sim) - begin_ns) / (2 * DELAY_NS);
}

Test(range_costs, first_key_of_a_range_takes_no_round_trip_of_its_own)
{
    begin(3, KV_AP);
    write_keys("{t}", 0, 20, 1);
    write_keys("{t}00009\xff\xff\xff\xff\xff\xff\xff\xff", 0, 300, 1);
    write_keys("{t}0000:", 0, 1, 1);
    set_delay(DELAY_NS);
    cr_assert_eq(round_trips("{t}00010", false, 10), 1);
    cr_assert_eq(round_trips("{t}00010!", false, 9), 1);
    cr_assert_eq(count_keys("{t}", "{t}0000:", "", false), 11, "keys just below the first show");
    end();
}

Test(range_costs, hundred_keys_take_one_round_trip)
{
    begin(3, KV_AP);
    write_keys("{t}", 0, 100, 200);
    set_delay(DELAY_NS);
    (void)round_trips("", false, 100); /* measures the link */
    cr_assert_eq(round_trips("", false, 100), 1);
    cr_assert_eq(round_trips("", true, 100), 1);
    end();
}

Test(range_costs, short_scan_of_cached_blocks_needs_no_worker)
{
    begin(3, KV_AP);
    write_keys("{t}", 0, 50, 200);
    for (unsigned i = 0; i < 3; i++)
        OK(kv_flush(db[i]));
    write_keys("{t}", 50, 50, 200);
    kv_sim_run(sim, KVI_SECOND_NS);
    cr_assert_eq(count_keys("{t}", "", "", false), 100);
    cr_assert_eq(count_keys("{t}", "", "", true), 100);
    for (unsigned i = 0; i < 3; i++)
        kv_sim_disk_pause(sim, i, 1);
    cr_assert_eq(count_keys("{t}", "", "", false), 100);
    cr_assert_eq(count_keys("{t}", "", "", true), 100);
    for (unsigned i = 0; i < 3; i++)
        kv_sim_disk_pause(sim, i, 0);
    end();
}

/* --- tombstones ------------------------------------------------------------------------------- */

/* Returns how many entries the replicas visit for a look at one end of the queue, once they have
 * seen it. The queue has this ticket there. */
static uint64_t look(bool reverse, unsigned ticket)
{
    name key = name_of("{q}", ticket);
    uint64_t before = 0;

    for (unsigned i = 0; i < 2; i++) {
        kv_entry e = KV_ENTRY_INIT;
        kv_iter *it = open_range("{q}", "", "");

        before = visited();
        OK(reverse ? kv_iter_prev(it, &e) : kv_iter_next(it, &e));
        cr_assert(kvi_slice_eq(e.key, kvi_slice_of(key.text, key.len)),
                  "%.*s is found, not ticket %u", (int)e.key.len, (const char *)e.key.data, ticket);
        kv_iter_close(it);
    }
    return visited() - before;
}

static void serve_queue(uint8_t mode, bool reverse)
{
    const unsigned head = reverse ? 0 : LONG + 1, inside = LONG / 2;

    begin(3, mode);
    write_keys("{q}", 1, LONG, 1);
    write_keys("{q}", head, 1, 1);
    write_keys("{q}", 1, LONG, NO_VALUE);
    cr_assert_lt(look(reverse, head), 30);
    write_keys("{q}", inside, 1, 1);
    cr_assert_lt(look(reverse, inside), 30, "a put among the tombstones is costly");
    write_keys("{q}", inside, 1, NO_VALUE);
    cr_assert_lt(look(reverse, head), 30);
    end();
}

Test(range_costs, head_of_a_queue_is_found_without_its_tombstones)
{
    serve_queue(KV_AP, false);
    serve_queue(KV_AP, true);
}

Test(range_costs, head_of_a_strong_queue_is_found_without_its_tombstones)
{
    serve_queue(KV_STRONG, false);
    serve_queue(KV_STRONG, true);
}

/* The first look of each node is at a moment when no repair has reached the stale one. */
Test(range_costs, replica_that_has_missed_writes_changes_no_head)
{
    for (uint8_t mode = KV_AP; mode <= KV_STRONG; mode++) {
        begin(3, mode);
        write_keys("{q}", 0, 300, 1);
        write_keys("{q}", 0, 200, NO_VALUE);
        for (origin = 0; origin < 3; origin++)
            (void)look(false, 200);
        origin = 0;
        kvt_cut_off(sim, 2, machines);
        write_keys("{q}", 200, 50, NO_VALUE);
        write_keys("{q}", 100, 1, 1);
        kv_sim_heal(sim);
        origin = 2;
        (void)look(false, 100);
        write_keys("{q}", 100, 1, NO_VALUE);
        for (origin = 3; origin-- > 0;)
            (void)look(false, 250);
        end();
    }
}
