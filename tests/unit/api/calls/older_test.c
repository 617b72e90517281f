/*
 * Programs that were compiled with an older kv.h (base/struct_size.h). Each call accepts shorter
 * structs, and does not access the memory after them.
 *
 * Each struct is followed by bytes that are invalid in any field.
 */
#define MACHINES 4

#include "support/tags.h"
#include "unit/api/machines.h"
#include "unit/api/placed_fixture.h"

#define BEHIND  64u
#define GARBAGE 0xa5

/* These structs have no size field, or are embedded in others, so they must not grow. */
static_assert(sizeof(kv_slice) == 2 * sizeof(void *), "kv_slice never grows");
static_assert(sizeof(kv_value) == (sizeof(void *) == 8 ? 32 : 24), "kv_value never grows");
static_assert(sizeof(kv_latency) == 2072, "kv_latency never grows");
static_assert(sizeof(kv_tcp_statistics) == 176, "kv_tcp_statistics never grows");

/** An array of `count` structs of an older size, followed by garbage. */
typedef struct older {
    alignas(16) uint8_t bytes[4096];
    size_t size, count;
} older;

static void *older_init(older *o, const void *today, size_t size, size_t count)
{
    uint32_t own = (uint32_t)size;

    cr_assert(count * size + BEHIND <= sizeof o->bytes);
    memset(o->bytes, GARBAGE, sizeof o->bytes);
    o->size = size;
    o->count = count;
    for (size_t i = 0; i < count; i++) {
        memcpy(o->bytes + i * size, today, size);
        memcpy(o->bytes + i * size, &own, sizeof own);
    }
    return o->bytes;
}

/** Copies struct i of the program to a current one. */
static void older_read(const older *o, size_t i, void *today)
{
    memcpy(today, o->bytes + i * o->size, o->size);
}

static void check_behind(const older *o)
{
    for (size_t i = 0; i < o->count; i++) {
        uint32_t size;

        memcpy(&size, o->bytes + i * o->size, sizeof size);
        cr_assert_eq(size, o->size, "the program's size stays");
    }
    for (size_t i = o->count * o->size; i < sizeof o->bytes; i++)
        cr_assert_eq(o->bytes[i], GARBAGE, "byte %zu behind the struct was written",
                     i - o->count * o->size);
}

/** Makes a struct with only the fields of `today` before this one. */
#define OLDER(o, today, field) \
    older_init((o), &(today), (size_t)((uint8_t *)&(today).field - (uint8_t *)&(today)), 1)

Test(api_older, options_and_all_that_they_name, TAGS(clock))
{
    older given, given_policy, allocator;
    kv_options o = KV_OPTIONS_INIT;
    kv_policy p = KV_POLICY_INIT;
    kv_allocator a = KV_ALLOCATOR_INIT;
    kvi_mem libc;
    kv *db, *space;

    kvi_mem_init(&libc, NULL);
    a = libc.host;
    p.ttl_ms = 5000;
    o.policy = OLDER(&given_policy, p, n);
    o.allocator = OLDER(&allocator, a, user);
    OK(kv_open(NULL, OLDER(&given, o, disk), &db));
    OK(kv_space(db, "space", o.policy, &space));
    OK(kv_close(space));
    OK(kv_close(db));
    check_behind(&given);
    check_behind(&given_policy);
    check_behind(&allocator);
}

Test(api_older, requests, .init = begin, .fini = end)
{
    older given, request, range, entry;
    kv_op now = KV_OP_INIT;
    kv_request q = KV_REQUEST_INIT;
    kv_range bounds = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_slice key = {"key", 3};
    kv_batch *batch;
    kv_iter *it;
    int code;

    now.timeout_ms = 1000;
    (void)OLDER(&given, now, ttl_ms);
    OK(kv_put(t.db, "key", 3, "value", 5, (kv_op *)given.bytes, NULL));
    OK(kv_get(t.db, "key", 3, (kv_op *)given.bytes, NULL));
    OK(kv_get_many(t.db, &key, 1, (kv_op *)given.bytes, NULL, &code));
    OK(kv_batch_new(t.db, &batch));
    OK(kv_batch_put(batch, "key", 3, "other", 5, NULL));
    OK(kv_batch_commit(batch, (kv_op *)given.bytes, NULL));
    kv_batch_free(batch);
    q.call = KV_REQUEST_GET;
    q.key = key;
    q.op = (kv_op *)given.bytes;
    FAILS(kv_submit(t.db, OLDER(&request, q, op), NULL, NULL, NULL), KV_EINVAL, "done is NULL");
    OK(kv_iter_open(t.db, OLDER(&range, bounds, prefix), &it));
    OK(kv_iter_next(it, OLDER(&entry, e, value)));
    older_read(&entry, 0, &e);
    cr_assert(kvt_slice_is(e.key, "key"));
    OK(kv_iter_renew(it, (kv_range *)range.bytes));
    kv_iter_close(it);
    OK(kv_delete(t.db, "key", 3, (kv_op *)given.bytes, NULL));
    check_behind(&given);
    check_behind(&request);
    check_behind(&range);
    check_behind(&entry);
}

Test(api_older, answers, .init = begin, .fini = end)
{
    static kv_statistics s = KV_STATISTICS_INIT;
    older verified, ring, members, replicas;
    kv_verify_report v = KV_VERIFY_REPORT_INIT;
    kv_ring_status status = KV_RING_STATUS_INIT;
    kv_member m = KV_MEMBER_INIT;
    kv_replica replica = KV_REPLICA_INIT;
    size_t count = 2;

    OK(put("key", "value"));
    OK(kv_flush(t.db));
    s.size = offsetof(kv_statistics, user_bytes_written);
    s.user_bytes_written = 77;
    OK(kv_stats(t.db, &s));
    cr_assert(s.puts == 1 && s.user_bytes_written == 77);
    OK(kv_verify(t.db, OLDER(&verified, v, blocks)));
    older_read(&verified, 0, &v);
    cr_assert(v.tables == 1 && v.blocks == 0);
    OK(kv_ring_progress(t.db, NULL, OLDER(&ring, status, why)));
    older_read(&ring, 0, &status);
    cr_assert_gt(status.epoch, 0);
    OK(kv_members(t.db, older_init(&members, &m, offsetof(kv_member, hints), 2), &count));
    older_read(&members, 0, &m);
    cr_assert(count == 1 && m.node != 0 && m.partitions > 0);
    count = 2;
    OK(kv_explain(t.db, "key", 3, NULL,
                  older_init(&replicas, &replica, offsetof(kv_replica, bytes), 2), &count));
    older_read(&replicas, 0, &replica);
    cr_assert(count == 1 && replica.node == m.node && replica.values == 1);
    check_behind(&verified);
    check_behind(&ring);
    check_behind(&members);
    check_behind(&replicas);
}

Test(api_older, repairs, .init = begin_cluster, .fini = end_cluster)
{
    older given, repaired;
    kv_op now = KV_OP_INIT;
    kv_repair_report report = KV_REPAIR_REPORT_INIT;

    OK(kv_put(machines[0], "key", 3, "value", 5, NULL, NULL));
    now.timeout_ms = 20000;
    OK(kv_repair(machines[0], OLDER(&given, now, ttl_ms), OLDER(&repaired, report, root)));
    older_read(&repaired, 0, &report);
    cr_assert(report.nodes > 0 && report.nodes_compared == report.nodes);
    check_behind(&given);
    check_behind(&repaired);
}

Test(api_older, the_moves_of_a_plan, .init = begin_cluster, .fini = end_cluster)
{
    older plan, moves;
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_ring_move move = KV_RING_MOVE_INIT;
    kv_member member = KV_MEMBER_INIT;
    kv_plan p = KV_PLAN_INIT;
    size_t count = 1;

    OK(kv_put(machines[0], "key", 3, "value", 5, NULL, NULL));
    OK(kv_members(machines[0], &member, &count));
    change.what = KV_RING_REMOVE;
    change.node = member.node;
    p.changes = &change;
    p.change_count = 1;
    p.moves = older_init(&moves, &move, offsetof(kv_ring_move, bytes), 16);
    p.move_count = 16;
    OK(kv_ring_plan(machines[0], OLDER(&plan, p, seconds), NULL));
    older_read(&plan, 0, &p);
    cr_assert(p.changes == &change && p.id != 0 && p.move_count > 1 && p.move_count <= 16);
    for (size_t i = 0; i < p.move_count; i++) {
        older_read(&moves, i, &move);
        cr_assert(move.from == member.node && move.to != 0 && move.partitions > 0);
    }
    change.size = offsetof(kv_ring_change, weight);
    FAILS(kv_ring_plan(machines[0], (kv_plan *)plan.bytes, NULL), KV_EINVAL, "what is not one");
    check_behind(&plan);
    check_behind(&moves);
}
