/*
 * A program that was compiled with an older kv.h, tests/older/kv.h, and runs with today's library.
 * It uses every public struct. This file must not include today's kv.h, directly or through other
 * headers.
 *
 * Each struct has exactly the size that the older header gives it. Canary bytes follow, which the
 * library must not write.
 */
#include "older/kv.h"

#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "integration/compatibility/older_layout.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define OK(call)     check_call((call), #call)
#define CANARY_BYTES 64u
#define CANARY       0xa5
#define NODES        3u

/* --- structs with canary bytes ---------------------------------------------------------------- */

static struct tracked {
    const char *name;
    uint8_t *bytes;
    size_t len;
} tracked[64];
static size_t tracked_count;

/** Allocates count structs, each a copy of init. free_tracked() frees them. */
static void *with_canary(const char *name, const void *init, size_t size, size_t count)
{
    uint8_t *bytes = malloc(count * size + CANARY_BYTES);

    cr_assert(bytes && tracked_count < sizeof tracked / sizeof tracked[0]);
    for (size_t i = 0; i < count; i++)
        memcpy(bytes + i * size, init, size);
    memset(bytes + count * size, CANARY, CANARY_BYTES);
    tracked[tracked_count++] = (struct tracked){name, bytes, count * size};
    return bytes;
}

#define ARRAY(type, init, count) ((type *)with_canary(#type, &(type)init, sizeof(type), (count)))
#define NEW(type, init)          ((type *)with_canary(#type, &(type)init, sizeof(type), 1))

static void check_canaries(void)
{
    for (const struct tracked *g = tracked; g < tracked + tracked_count; g++)
        for (size_t i = 0; i < CANARY_BYTES; i++)
            if (g->bytes[g->len + i] != CANARY)
                cr_assert_fail("byte %zu after %s was written", i, g->name);
}

/* The canaries come first: a later call may crash on what was overwritten, and hide the cause. */
static void check_call(int err, const char *call)
{
    check_canaries();
    cr_assert_eq(err, KV_OK, "%s: %s", call, kv_error_detail());
}

static void free_tracked(void)
{
    check_canaries();
    while (tracked_count > 0)
        free(tracked[--tracked_count].bytes);
}

/* --- the header ------------------------------------------------------------------------------- */

#define FIELD KVT_LAYOUT_FIELD
#define VALUE KVT_LAYOUT_VALUE

Test(older_program, finds_fields_and_constants_unchanged, TAGS(clock))
{
    static const kvt_layout older[] = {
#include "older/fields.h"
    };

    for (size_t i = 0; i < sizeof older / sizeof older[0]; i++) {
        const kvt_layout *today = &kvt_layout_today[i];

        cr_assert_str_eq(today->name, older[i].name);
        cr_assert(today->place == older[i].place && today->size == older[i].size,
                  "%s has moved or changed", older[i].name);
    }
}

/* --- an ordered store ------------------------------------------------------------------------- */

static void *own_alloc(void *user, size_t bytes)
{
    ++*(size_t *)user;
    return malloc(bytes);
}

static void *own_resize(void *user, void *old, size_t bytes)
{
    (void)user;
    return realloc(old, bytes);
}

static void own_free(void *user, void *old)
{
    (void)user;
    free(old);
}

static void use_requests(kv *db)
{
    static const kv_slice keys[] = {{"a", 1}, {"b", 1}, {"c", 1}};
    kv_op *op = NEW(kv_op, KV_OP_INIT);
    kv_result *r = NEW(kv_result, KV_RESULT_INIT), *all = ARRAY(kv_result, KV_RESULT_INIT, 3);
    int codes[3];

    op->ttl_ms = 1000000;
    op->condition = KV_IF_ABSENT;
    OK(kv_put(db, "a", 1, "one", 3, op, r));
    cr_assert_eq(r->durability, KV_OS);
    cr_assert_eq(kv_put(db, "a", 1, "two", 3, op, NULL), KV_ECONFLICT);
    OK(kv_get(db, "a", 1, NULL, r));
    cr_assert(r->count == 1 && r->values[0].len == 3 && r->values[0].expires_ms > 0);
    *op = (kv_op)KV_OP_INIT;
    op->context = r->context;
    OK(kv_put(db, "a", 1, "two", 3, op, r));
    OK(kv_put(db, "b", 1, "three", 5, NULL, NULL));
    cr_assert_eq(kv_get_many(db, keys, 3, NULL, all, codes), KV_OK);
    cr_assert(codes[1] == KV_OK && codes[2] == KV_ENOTFOUND && all[1].values[0].len == 5);
    for (int i = 0; i < 3; i++)
        kv_result_free(&all[i]);
    kv_result_free(r);
}

static void use_ranges(kv *db)
{
    kv_range *range = NEW(kv_range, KV_RANGE_INIT);
    kv_entry *e = NEW(kv_entry, KV_ENTRY_INIT);
    kv_result *r = NEW(kv_result, KV_RESULT_INIT);
    kv_batch *batch;
    kv_iter *it;

    range->from = (kv_slice){"b", 1};
    OK(kv_snapshot(db, &range->snapshot));
    OK(kv_batch_new(db, &batch));
    OK(kv_batch_put(batch, "d", 1, "four", 4, NULL));
    OK(kv_batch_commit(batch, NULL, r));
    kv_batch_free(batch);
    OK(kv_iter_open(db, range, &it));
    OK(kv_iter_next(it, e));
    cr_assert(e->key.len == 1 && memcmp(e->key.data, "b", 1) == 0 && e->value.len == 5);
    cr_assert_eq(kv_iter_next(it, e), KV_ENOTFOUND);
    kv_iter_close(it);
    kv_snapshot_free(range->snapshot);
    range->snapshot = NULL;
    OK(kv_delete_range(db, range, NULL, r));
    cr_assert_eq(kv_get(db, "d", 1, NULL, NULL), KV_ENOTFOUND);
    kv_result_free(r);
}

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    cr_assert(ticket != 0 && err == KV_OK && result->count == 1 && result->values[0].len == 3);
    *(bool *)user = true;
}

static int count_bytes(void *user, const void *data, size_t len)
{
    (void)data;
    *(uint64_t *)user += len;
    return KV_OK;
}

static void use_reports(kv *db)
{
    kv_request *q = NEW(kv_request, KV_REQUEST_INIT);
    kv_statistics *s = NEW(kv_statistics, KV_STATISTICS_INIT);
    kv_verify_report *verified = NEW(kv_verify_report, KV_VERIFY_REPORT_INIT);
    kv_dump_report *dumped = NEW(kv_dump_report, KV_DUMP_REPORT_INIT);
    uint64_t bytes = 0;
    bool done = false;

    q->call = KV_REQUEST_GET;
    q->key = (kv_slice){"a", 1};
    OK(kv_submit(db, q, on_done, &done, NULL));
    while (!done)
        OK(kv_step(db, 1000000));
    OK(kv_flush(db));
    OK(kv_verify(db, verified));
    cr_assert(verified->tables > 0 && verified->problems == 0);
    OK(kv_dump(db, count_bytes, &bytes, dumped));
    cr_assert(dumped->entries == 1 && dumped->bytes == bytes);
    OK(kv_stats(db, s));
    cr_assert(s->puts == 4 && s->put_latency.count > 0 && s->memory_limit == 8u << 20);
    cr_assert(s->tcp.messages_sent == 0 && s->flushes > 0);
}

Test(older_program, uses_an_ordered_store, TAGS(clock))
{
    kv_options *o = NEW(kv_options, KV_OPTIONS_INIT);
    kv_allocator *a = NEW(kv_allocator, KV_ALLOCATOR_INIT);
    kv_policy *p = NEW(kv_policy, KV_POLICY_INIT);
    size_t allocated = 0;
    char dir[256];
    kv *db;

    *a = (kv_allocator){sizeof *a, 0, own_alloc, own_resize, own_free, &allocated};
    p->ttl_ms = 2000000;
    o->memory = 8u << 20;
    o->durability = KV_OS;
    o->mode = KV_STEPPED;
    o->policy = p;
    o->allocator = a;
    kvt_tmpdir(dir, sizeof dir);
    OK(kv_open(dir, o, &db));
    use_requests(db);
    use_ranges(db);
    use_reports(db);
    OK(kv_close(db));
    cr_assert_gt(allocated, 0);
    kvt_rmtree(dir);
    free_tracked();
}

/* --- a cluster -------------------------------------------------------------------------------- */

/* The program's own transport, which forwards everything to that of kv_loop_transport(). */
typedef struct relay {
    kv_transport *under;
    kv_inbox *inbox;
    int stranger; /* result of kv_deliver() for a message from an unknown sender */
} relay;

static int relay_start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen)
{
    relay *r = self;

    r->inbox = inbox;
    cr_assert(host->size >= sizeof *host && host->flags == 0);
    return r->under->start(r->under->self, inbox, host, listen);
}

static int relay_send(void *self, const char *address, const kv_slice *parts, size_t count,
                      int urgency)
{
    relay *r = self;

    return r->under->send(r->under->self, address, parts, count, urgency);
}

static int relay_step(void *self, uint64_t timeout_ns)
{
    relay *r = self;
    kv_peer peer = KV_PEER_INIT;

    peer.address = "stranger";
    if (r->stranger == KV_OK)
        r->stranger = kv_deliver(r->inbox, &peer, "hello", 5);
    return r->under->step(r->under->self, timeout_ns);
}

static void relay_wake(void *self)
{
    relay *r = self;

    r->under->wake(r->under->self);
}

static void relay_stop(void *self)
{
    relay *r = self;

    r->under->stop(r->under->self);
}

static kv *open_node(kv_loop *loop, relay *r, unsigned i)
{
    static const char *const names[NODES] = {"a", "b", "c"};
    kv_options *o = NEW(kv_options, KV_OPTIONS_INIT);
    kv_transport *t = NEW(kv_transport, KV_TRANSPORT_INIT);
    kv *db;

    r->under = NEW(kv_transport, KV_TRANSPORT_INIT);
    OK(kv_loop_transport(loop, r->under));
    t->max_message = r->under->max_message;
    t->self = r;
    t->start = relay_start;
    t->send = relay_send;
    t->step = relay_step;
    t->wake = relay_wake;
    t->stop = relay_stop;
    o->listen = names[i];
    o->seeds = names;
    o->seed_count = i > 0;
    o->start = i > 0 ? KV_JOIN : KV_CREATE;
    o->transport = t;
    OK(kv_open(NULL, o, &db));
    return db;
}

static void use_cluster(kv *db)
{
    kv_member *members = ARRAY(kv_member, KV_MEMBER_INIT, NODES + 1);
    kv_replica *replicas = ARRAY(kv_replica, KV_REPLICA_INIT, NODES);
    kv_repair_report *repaired = NEW(kv_repair_report, KV_REPAIR_REPORT_INIT);
    kv_ring_status *status = NEW(kv_ring_status, KV_RING_STATUS_INIT);
    kv_ring_change *change = NEW(kv_ring_change, KV_RING_CHANGE_INIT);
    kv_plan *plan = NEW(kv_plan, KV_PLAN_INIT);
    size_t count = NODES + 1;

    OK(kv_members(db, members, &count));
    cr_assert(count == NODES && members[2].node > members[1].node && members[2].partitions > 0);
    cr_assert_str_eq(members[2].address + 1, "");
    count = NODES;
    OK(kv_explain(db, "key", 3, NULL, replicas, &count));
    cr_assert(count == NODES && replicas[2].role == KV_PRIMARY && replicas[2].address[0] != 0);
    OK(kv_repair(db, NULL, repaired));
    cr_assert(repaired->nodes == 2 && repaired->nodes_compared == 2);
    OK(kv_ring_progress(db, NULL, status));
    cr_assert(status->epoch > 0 && status->stage == KV_RING_SETTLED);
    change->what = KV_RING_REMOVE;
    change->node = members[1].node;
    plan->changes = change;
    plan->change_count = 1;
    plan->moves = ARRAY(kv_ring_move, KV_RING_MOVE_INIT, 8);
    plan->move_count = 8;
    OK(kv_ring_plan(db, plan, NULL));
    cr_assert(plan->id != 0 && plan->epoch == status->epoch && plan->changes == change);
}

Test(older_program, uses_a_cluster, TAGS(clock))
{
    relay relays[NODES] = {{0}};
    kv_result *r = NEW(kv_result, KV_RESULT_INIT);
    kv_op *op = NEW(kv_op, KV_OP_INIT);
    kv *nodes[NODES];
    kv_loop *loop;

    OK(kv_loop_new(NULL, &loop));
    for (unsigned i = 0; i < NODES; i++)
        nodes[i] = open_node(loop, &relays[i], i);
    op->timeout_ms = 60000;
    op->w = KV_ALL;
    OK(kv_put(nodes[1], "key", 3, "value", 5, op, r));
    cr_assert(r->acks == NODES && r->primaries == NODES && r->context.len > 0);
    OK(kv_get(nodes[2], "key", 3, NULL, r));
    cr_assert(r->count == 1 && r->values[0].len == 5);
    kv_result_free(r);
    use_cluster(nodes[0]);
    for (unsigned i = 0; i < NODES; i++) {
        OK(kv_close(nodes[i]));
        cr_assert_eq(relays[i].stranger, KV_EACCES);
    }
    kv_loop_free(loop);
    free_tracked();
}

#ifndef KV_WITHOUT_TLS

Test(older_program, makes_a_network_of_tcp, TAGS(clock))
{
    kv_tcp_options *o = NEW(kv_tcp_options, KV_TCP_OPTIONS_INIT);
    kv_transport *t = NEW(kv_transport, KV_TRANSPORT_INIT);
    kv_tcp_statistics *s = NEW(kv_tcp_statistics, KV_TCP_STATISTICS_INIT);
    kv_tls *tls = NEW(kv_tls, KV_TLS_INIT);
    kv_tcp *tcp;

    o->tls = tls;
    cr_assert_eq(kv_tcp_new(o, &tcp), KV_EINVAL);
    cr_assert(strstr(kv_error_detail(), "kv_tls.ca"), "%s", kv_error_detail());
    o->tls = NULL;
    o->cluster_key = (kv_slice){"0123456789abcdef", 16};
    OK(kv_tcp_new(o, &tcp));
    OK(kv_tcp_transport(tcp, t));
    OK(kv_tcp_stats(tcp, s));
    cr_assert(t->max_message > 0 && t->start && t->stop && s->connected == 0);
    kv_tcp_free(tcp);
    free_tracked();
}

#endif
