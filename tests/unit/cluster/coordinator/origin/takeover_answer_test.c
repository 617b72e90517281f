/*
 * The answer that a client gets if the coordinator of its write fails, for each kind of write.
 * nodes[0] coordinates, nodes[1] and nodes[2] are witnesses, and the client is at nodes[3], which
 * keeps no copy.
 */
#include <criterion/criterion.h>
#include <string.h>

#include "support/cluster.h"

#define MS         KVI_MS_NS
#define LIMIT_MS   400u /* the hedging delay and some round trips, one of which may be slow */
#define AT_ONCE_MS 15u  /* less than the hedging delay */

enum what { BLIND, REPLACING, STAMPED, DELETING, DELETING_SEEN, BATCH, KINDS };

static const char *const names[KINDS] = {"a blind put", "a put with a context",    "a stamped put",
                                         "a delete",    "a delete with a context", "a batch"};

enum loss { NEVER_GOT, ANSWER_LOST, CUT_OFF, CRASHED, OPENED_AGAIN, LOSSES };

static kvt_cluster *cl;
static unsigned nodes[16];
static cl_request q;
static kvi_buf ops;
static unsigned holders; /* nodes that held the write when the answer came */

/* A deleted key counts as one with an empty value. */
static const char *value_of(const cl_request *r)
{
    return r->r.call == KVI_REQUEST_DELETE ? "" : "value";
}

static void count_holders(cl_request *done)
{
    holders = cl_holders(cl, done->r.space, kvi_slice_of("{k}", 3), value_of(done));
}

/* Writes a value to all replicas, and prepares q to replace it. */
static void begin(enum what what, uint64_t seed)
{
    static const enum kvi_request_call calls[KINDS] = {[DELETING] = KVI_REQUEST_DELETE,
                                                       [DELETING_SEEN] = KVI_REQUEST_DELETE,
                                                       [BATCH] = KVI_REQUEST_BATCH};
    cl_request before;

    cl = kvt_cluster_new(seed, 5, 3, NULL);
    cl->delay_max_ns = MS / 100;
    cl_preflist(cl, "{k}", 3, nodes);
    cl_request_init(cl, &before, KVI_REQUEST_PUT, "{k}", "before");
    before.r.space = what == STAMPED ? CL_LWW : KVI_RING_SPACE_DEFAULT;
    cr_assert_eq(kvt_cluster_call(cl, nodes[0], &before), KV_OK);
    kvt_cluster_run_ns(cl, 1000 * MS);
    cl_request_init(cl, &q, calls[what] ? calls[what] : KVI_REQUEST_PUT, "{k}", "value");
    q.r.space = before.r.space;
    q.check = count_holders;
    if (what == REPLACING || what == DELETING_SEEN) {
        cr_assert_eq(kvi_buf_set(&q.context, before.r.sealed.data, before.r.sealed.len), KV_OK);
        q.r.context = kvi_buf_slice(&q.context);
    }
    kvi_buf_init(&ops, &cl->mem);
    if (what == BATCH) {
        cl_batch_add(&ops, &q.r, KVI_WIRE_PUT, 1, "{k}", "value");
        cl_batch_add(&ops, &q.r, KVI_WIRE_PUT, 1, "{k}other", "value");
        cl_batch_add(&ops, &q.r, KVI_WIRE_DELETE, 1, "{k}none", "");
    }
    cl_request_deinit(&before);
}

static void end(void)
{
    kvi_buf_deinit(&ops);
    cl_request_deinit(&q);
    kvt_cluster_free(cl);
}

static void lose(enum loss loss, unsigned steps)
{
    cl->cut[nodes[3]][nodes[0]] = loss == NEVER_GOT || loss == CUT_OFF;
    cl->cut[nodes[0]][nodes[3]] = loss == ANSWER_LOST || loss == CUT_OFF;
    kvt_cluster_begin(cl, nodes[3], &q);
    for (unsigned i = 0; i < steps && q.dones == 0; i++)
        kvt_cluster_step(cl);
    if (loss < CRASHED)
        return;
    kvt_cluster_crash(cl, nodes[0]);
    if (loss == OPENED_AGAIN)
        kvt_cluster_reopen(cl, nodes[0]);
    for (unsigned i = 0; i < 5; i++)
        if (cl->nodes[i].up)
            kvt_cluster_notice(cl, i);
}

static void check_key(uint32_t space, const char *key, const char *value)
{
    for (unsigned i = 0; i < 3; i++) {
        kvi_object o;

        kvi_object_init(&o, &cl->mem);
        cr_assert(cl_object(cl, nodes[i], space, kvi_slice_of(key, strlen(key)), &o));
        cr_assert_eq(o.count, 1, "%s has %u siblings", key, o.count);
        cr_assert_eq(cl_copies(&o, value), 1);
        kvi_object_deinit(&o);
    }
}

/* Reconnects all nodes, and waits half a minute until they have the same objects. */
static void reunite(void)
{
    memset(cl->cut, 0, sizeof cl->cut);
    if (!cl->nodes[nodes[0]].up)
        kvt_cluster_reopen(cl, nodes[0]);
    for (unsigned i = 0; i < 5; i++)
        kvt_cluster_notice(cl, i);
    cl->compares = true;
    kvt_cluster_run_ns(cl, 30000 * MS);
}

/* Checks that all replicas have the write exactly once, and nothing else. */
static void check_end(enum what what)
{
    reunite();
    check_key(q.r.space, "{k}", value_of(&q));
    if (what == BATCH)
        check_key(1, "{k}other", "value");
}

static void check(enum what what, enum loss loss, unsigned steps, uint64_t limit_ms)
{
    begin(what, 100 * what + 10 * loss + steps);
    lose(loss, steps);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_OK, "%s, loss %d after %u steps: %s", names[what], loss, steps,
                 q.r.detail);
    cr_assert_lt(cl->now_ns - q.r.begun_ns, limit_ms * MS, "%s, loss %d after %u steps: %lu us",
                 names[what], loss, steps, (unsigned long)(cl->now_ns - q.r.begun_ns) / 1000);
    cr_assert_geq(q.r.acks, 2);
    cr_assert_leq(q.r.acks, holders, "%s, loss %d after %u steps", names[what], loss, steps);
    check_end(what);
    end();
}

Test(coordinator_takeover_answer, is_success_if_a_link_is_broken)
{
    for (enum what what = BLIND; what < KINDS; what++)
        for (enum loss loss = NEVER_GOT; loss <= CUT_OFF; loss++)
            check(what, loss, 0, LIMIT_MS);
}

/* The coordinator's connection is reset, or it announces a new session. Then the origin does not
 * wait for the hedging delay. */
Test(coordinator_takeover_answer, comes_at_once_if_the_coordinator_is_known_to_be_gone)
{
    for (enum what what = BLIND; what < KINDS; what++)
        for (enum loss loss = CRASHED; loss < LOSSES; loss++)
            for (unsigned steps = 1; steps < 40; steps += 3)
                check(what, loss, steps, AT_ONCE_MS);
}

/* The witness that finishes the write waits for the coordinator, which is a replica too, before a
 * fallback replica takes its place. */
Test(coordinator_takeover_answer, is_success_if_all_replicas_must_confirm)
{
    begin(BLIND, 8);
    q.r.w = KV_ALL;
    kvt_cluster_begin(cl, nodes[3], &q);
    while (cl_holders(cl, 1, q.r.key, "value") == 0)
        cr_assert(kvt_cluster_step(cl));
    for (unsigned i = 0; i < 5; i++)
        cl->cut[nodes[0]][i] = cl->cut[i][nodes[0]] = true;
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_OK, "%s", q.r.detail);
    cr_assert(q.r.primaries == 2 && q.r.fallbacks == 1);
    check_end(BLIND);
    end();
}

/* The next coordinator holds two values that the first one has missed. */
Test(coordinator_takeover_answer, is_a_refusal_only_if_nothing_was_written)
{
    begin(BLIND, 7);
    for (unsigned i = 1; i < 3; i++) {
        cl_request sibling;

        cl_request_init(cl, &sibling, KVI_REQUEST_PUT, "{k}", i == 1 ? "one" : "two");
        cl_empty_context(cl, &sibling);
        cr_assert_eq(kvt_cluster_call(cl, nodes[i], &sibling), KV_OK);
        cl_request_deinit(&sibling);
    }
    lose(CUT_OFF, 0);
    while (q.dones == 0)
        cr_assert(kvt_cluster_step(cl));
    cr_assert_eq(q.r.err, KV_ESIBLINGS, "%s", q.r.detail);
    cr_assert_gt(q.r.object.len, 0);
    memset(cl->cut, 0, sizeof cl->cut);
    kvt_cluster_run_ns(cl, 10000 * MS);
    cr_assert_eq(cl_holders(cl, 1, q.r.key, "value"), 0);
    end();
}

/* The client gives up after each number of events. Some of these moments are after a witness has
 * taken the write, and before the coordinator's own disk has it. */
Test(coordinator_takeover_answer, is_canceled_only_if_nothing_was_written)
{
    unsigned canceled = 0, uncertain = 0;

    for (unsigned steps = 0; steps < 40; steps++) {
        begin(BLIND, 9);
        kvt_cluster_begin(cl, nodes[0], &q);
        for (unsigned i = 0; i < steps && q.dones == 0; i++)
            kvt_cluster_step(cl);
        if (q.dones == 0)
            kvi_coordinator_cancel(cl->nodes[nodes[0]].c, &q.r);
        kvt_cluster_run_ns(cl, 1000 * MS);
        cr_assert_eq(q.dones, 1);
        canceled += q.r.err == KV_ECANCELED;
        uncertain += q.r.err == KV_EUNCERTAIN;
        cr_assert(q.r.err != KV_ECANCELED || cl_holders(cl, 1, q.r.key, "value") == 0,
                  "a canceled write is stored, after %u steps", steps);
        end();
    }
    cr_assert(canceled > 0 && uncertain > 0);
}

/* Each of the two values is present exactly once, as a sibling of the other or as its
 * replacement. */
Test(coordinator_takeover_answer, is_true_of_two_blind_puts_at_once)
{
    for (unsigned steps = 0; steps < 40; steps++) {
        cl_request other;
        kvi_object o;

        begin(BLIND, 300 + steps);
        cl_request_init(cl, &other, KVI_REQUEST_PUT, "{k}", "other");
        kvt_cluster_begin(cl, nodes[1], &other);
        lose(steps % 2 ? CRASHED : CUT_OFF, steps);
        while (q.dones == 0 || other.dones == 0)
            cr_assert(kvt_cluster_step(cl));
        cr_assert(q.r.err == KV_OK || q.r.err == KV_ESIBLINGS, "%s", q.r.detail);
        cr_assert(other.r.err == KV_OK || other.r.err == KV_ESIBLINGS, "%s", other.r.detail);
        reunite();
        kvi_object_init(&o, &cl->mem);
        cr_assert(cl_object(cl, nodes[1], 1, q.r.key, &o));
        cr_assert_leq(cl_copies(&o, "value"), q.r.err == KV_OK, "after %u steps", steps);
        cr_assert_leq(cl_copies(&o, "other"), other.r.err == KV_OK, "after %u steps", steps);
        cr_assert_eq(cl_copies(&o, "value") + cl_copies(&o, "other"), o.count);
        kvi_object_deinit(&o);
        cl_request_deinit(&other);
        end();
    }
}

/* The coordinator and a witness crash at the same time. If the other witness has the write, the
 * write succeeds. Otherwise its result is unknown, because a reader may have got the value from the
 * two nodes that crashed. */
Test(coordinator_takeover_answer, is_uncertain_only_if_a_witness_is_lost_too)
{
    unsigned well = 0, uncertain = 0;

    for (unsigned steps = 1; steps < 40; steps++) {
        begin(BLIND, 500 + steps);
        kvt_cluster_begin(cl, nodes[3], &q);
        for (unsigned i = 0; i < steps && q.dones == 0; i++)
            kvt_cluster_step(cl);
        kvt_cluster_crash(cl, nodes[1]);
        kvt_cluster_crash(cl, nodes[0]);
        for (unsigned i = 2; i < 5; i++)
            kvt_cluster_notice(cl, nodes[i]);
        while (q.dones == 0)
            cr_assert(kvt_cluster_step(cl));
        well += q.r.err == KV_OK;
        uncertain += q.r.err == KV_EUNCERTAIN;
        cr_assert_eq(well + uncertain, steps, "%s", q.r.detail);
        if (q.r.err)
            cr_assert_lt(cl->now_ns - q.r.begun_ns, LIMIT_MS * MS);
        kvt_cluster_reopen(cl, nodes[1]);
        reunite();
        for (unsigned i = 0; i < 3; i++) {
            kvi_object o;

            kvi_object_init(&o, &cl->mem);
            cr_assert(cl_object(cl, nodes[i], 1, q.r.key, &o));
            cr_assert_eq(o.count, 1, "after %u steps", steps);
            cr_assert(q.r.err || cl_copies(&o, "value") == 1, "after %u steps", steps);
            kvi_object_deinit(&o);
        }
        end();
    }
    cr_assert(well > 0 && uncertain > 0);
}
