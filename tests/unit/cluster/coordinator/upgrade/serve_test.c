/*
 * What a node does with the messages of 0.5.0 (coordinator/upgrade/serve.c). The tests send them in
 * the name of a node that is no primary.
 */
#include <criterion/criterion.h>

#include "cluster/coordinator/upgrade/upgrade.h"
#include "support/check.h"
#include "support/cluster.h"

#define SERVE_TEST(name) Test(upgrade_serve, name, .init = begin, .fini = end)

enum { SEQ = 1000000 };

static kvt_cluster *cl;
static cl_node *server, *origin;
static cl_request q;         /* a put that replaces nothing, so each execution adds a sibling */
static kvi_wire_message put; /* forwards it */

static void begin(void)
{
    unsigned nodes[16];

    cl = kvt_cluster_new(1, 4, 3, NULL);
    cl->delay_max_ns = 10000;
    cl_preflist(cl, "key", 3, nodes);
    server = &cl->nodes[nodes[0]];
    origin = &cl->nodes[nodes[3]];
    cl_request_init(cl, &q, KVI_REQUEST_PUT, "key", "value");
    cl_empty_context(cl, &q);
    put = (kvi_wire_message){.kind = KVI_WIRE_FORWARD,
                             .u.forward = {.seq = SEQ,
                                           .op = KVI_WIRE_PUT,
                                           .timeout_ns = q.r.timeout_ns,
                                           .space = q.r.space,
                                           .key = q.r.key,
                                           .value = q.r.value,
                                           .context = q.r.context}};
}

static void end(void)
{
    cr_assert_eq(server->c->upgrade->served_bytes, 0);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

static void deliver(kvi_wire_message m)
{
    kvi_coordinator_receive(server->c, origin->fx.cluster.self, origin->fx.cluster.session_id, &m);
    cl_post(cl, server->index);
}

/* Delivers a message, and returns the next one of this kind. Its slices are not valid. */
static kvi_wire_message exchange(kvi_wire_message m, enum kvi_wire_kind kind)
{
    deliver(m);
    m = cl_run_until_sent(cl, kind)->sent.m;
    kvt_cluster_run_ns(cl, 10 * KVI_MS_NS);
    return m;
}

static kvi_wire_forward_answer answer_to(kvi_wire_message m)
{
    return exchange(m, KVI_WIRE_FORWARD_ANSWER).u.forward_answer;
}

static unsigned executions(void)
{
    unsigned count;
    kvi_object o;

    kvi_object_init(&o, &cl->mem);
    (void)cl_object(cl, server->index, q.r.space, q.r.key, &o);
    count = o.count;
    kvi_object_deinit(&o);
    return count;
}

static kvi_wire_message promise(uint64_t id, bool kept)
{
    return (kvi_wire_message){.kind = KVI_WIRE_KEEP_ANSWER, .u.keep_answer = {id, kept}};
}

SERVE_TEST(a_write_is_executed_at_most_once)
{
    const kvi_request_stats *stats = kvi_coordinator_statistics(server->c);

    deliver(put);
    for (unsigned i = 0; i < 2; i++) { /* during the write, and after it */
        kvi_wire_forward_answer a = answer_to(put);

        cr_assert(a.seq == SEQ && !a.err && a.acks == 2 && a.context.len > 0);
    }
    cr_assert_eq(stats->forwards_repeated, 2);
    put.u.forward.seq = SEQ - KVI_DEDUP_NUMBERS;
    deliver(put);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_eq(stats->forwards_refused, 1);
    cr_assert_eq(cl->delivered[KVI_WIRE_FORWARD_ANSWER], 2);
    cr_assert_eq(executions(), 1);
    put.u.forward.seq = SEQ + 1;
    OK(answer_to(put).err);
    cr_assert_eq(executions(), 2);
}

SERVE_TEST(a_witnessed_write_waits_until_its_origin_gives_up_its_retries)
{
    kvi_wire_keep keep;

    put.kind = KVI_WIRE_FORWARD_WITNESSED;
    keep = exchange(put, KVI_WIRE_KEEP).u.keep;
    cr_assert_eq(keep.seq, SEQ);
    kvt_cluster_run_ns(cl, KVI_SECOND_NS);
    cr_assert_gt(cl->delivered[KVI_WIRE_KEEP], 1);
    cr_assert_eq(executions(), 0);
    deliver(promise(keep.id, true));
    OK(answer_to(promise(keep.id, true)).err);
    cr_assert_eq(executions(), 1);
}

SERVE_TEST(a_witnessed_write_is_refused_without_that_promise)
{
    put.kind = KVI_WIRE_FORWARD_WITNESSED;
    for (unsigned silent = 0; silent < 2; silent++, put.u.forward.seq++) {
        uint64_t id = exchange(put, KVI_WIRE_KEEP).u.keep.id;
        kvi_wire_forward_answer a = answer_to(silent ? put : promise(id, false));

        cr_assert(a.err == KV_EUNAVAILABLE && a.definitive);
        deliver(promise(id, true));
        kvt_cluster_run_ns(cl, KVI_SECOND_NS);
        cr_assert_eq(executions(), 0);
    }
}

SERVE_TEST(a_takeover_and_a_condition_are_refused)
{
    put.kind = KVI_WIRE_FINISH;
    cr_assert_eq(answer_to(put).err, KV_EUNAVAILABLE);
    put.kind = KVI_WIRE_FORWARD;
    put.u.forward.seq++;
    put.u.forward.condition = KV_IF_ABSENT;
    cr_assert_eq(answer_to(put).err, KV_EINVAL);
    cr_assert_eq(executions(), 0);
}

SERVE_TEST(an_offer_is_taken_unless_it_bypasses_this_node)
{
    for (unsigned i = 0; i < 4; i++) {
        const kvi_wire_offer offer = {.apply.id = 5,
                                      .witness_session_id = server->fx.cluster.session_id + i / 2,
                                      .direct = i % 2};
        kvi_wire_offer_answer a =
            exchange((kvi_wire_message){.kind = KVI_WIRE_OFFER, .u.offer = offer},
                     KVI_WIRE_OFFER_ANSWER)
                .u.offer_answer;

        cr_assert_eq(a.said, i == 0   ? KVI_WIRE_VERDICT_TAKEN
                             : i == 1 ? KVI_WIRE_VERDICT_NEVER
                                      : KVI_WIRE_VERDICT_UNKNOWN);
        cr_assert(a.id == 5 && a.refused == (i == 1) && a.durability == 0);
    }
}

SERVE_TEST(a_claim_never_frees_a_write_for_a_retry)
{
    for (unsigned earlier = 0; earlier < 2; earlier++) {
        const kvi_wire_claim claim = {5, {.number = 6}, server->fx.cluster.session_id - earlier};
        kvi_wire_claim_answer a =
            exchange((kvi_wire_message){.kind = KVI_WIRE_CLAIM, .u.claim = claim},
                     KVI_WIRE_CLAIM_ANSWER)
                .u.claim_answer;

        cr_assert_eq(a.said, KVI_WIRE_VERDICT_UNKNOWN);
        cr_assert(a.id == 5 && a.number == 6);
    }
}

SERVE_TEST(a_question_about_disk_space_is_answered)
{
    kvi_wire_disk a =
        exchange((kvi_wire_message){.kind = KVI_WIRE_DISK, .u.disk.id = 5}, KVI_WIRE_DISK).u.disk;

    cr_assert(a.id == 5 && a.answer && !a.full);
    cr_assert_eq(cl->delivered[KVI_WIRE_DISK], 1, "an answer was answered");
}
