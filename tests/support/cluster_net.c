/* See cluster.h. This file holds the network and chooses the next event. */
#include "support/cluster.h"

#include <stdlib.h>

/* --- the network ------------------------------------------------------------------------------ */

static bool cl_chance(kvt_cluster *cl, unsigned ppm)
{
    return ppm > 0 && kvt_rng_below(&cl->rng, 1000000) < ppm;
}

static uint64_t cl_delay(kvt_cluster *cl)
{
    uint64_t delay = 1000 + kvt_rng_below(&cl->rng, cl->delay_max_ns);

    return kvt_rng_below(&cl->rng, 50) == 0 ? delay * 300 : delay;
}

/* Puts the messages that a node has sent on the network. */
void cl_post(kvt_cluster *cl, unsigned from)
{
    cl_node *n = &cl->nodes[from];

    for (size_t i = 0; i < n->fx.sent_count; i++) {
        cl_parcel p = {.sent = n->fx.sent[i], .from = from, .copies = 1};

        p.to = (unsigned)(p.sent.to - 1);
        p.from_session_id = n->fx.cluster.session_id;
        p.to_session_id = n->known_session_ids[p.to];
        p.at_ns = cl->now_ns + cl_delay(cl);
        if (cl_chance(cl, cl->double_ppm))
            p.copies = 2 + (unsigned)kvt_rng_below(&cl->rng, 2);
        if (cl->parcel_count == cl->parcel_cap) {
            cl->parcel_cap = cl->parcel_cap ? cl->parcel_cap * 2 : 256;
            cl->parcels = realloc(cl->parcels, cl->parcel_cap * sizeof *cl->parcels);
            KVI_ASSERT(cl->parcels);
        }
        if (cl_chance(cl, cl->loss_ppm))
            kvi_buf_deinit(&p.sent.bytes);
        else
            cl->parcels[cl->parcel_count++] = p;
    }
    n->fx.sent_count = 0;
}

/* Returns whether the message is for the node's replica. For an answer, its id says who asked. */
static bool for_replica(const kvt_cluster *cl, const kvi_wire_message *m)
{
    switch ((int)m->kind) {
    case KVI_WIRE_APPLY:
    case KVI_WIRE_PREPARE:
    case KVI_WIRE_REGISTER:
    case KVI_WIRE_READ:
    case KVI_WIRE_SCAN:
    case KVI_WIRE_SURVEY:
    case KVI_WIRE_REVERSE_SURVEY:
        return true;
    case KVI_WIRE_TREE:
    case KVI_WIRE_TREE_ANSWER:
    case KVI_WIRE_DIGESTS:
    case KVI_WIRE_DIGEST_SUM:
    case KVI_WIRE_DIGESTS_ANSWER:
    case KVI_WIRE_GENERATION:
    case KVI_WIRE_COMPARE:
    case KVI_WIRE_COMPARED:
        return cl->compares; /* otherwise no module has asked for it */
    case KVI_WIRE_COLLECT:
    case KVI_WIRE_COLLECT_ANSWER:
        return cl->collects;
    case KVI_WIRE_READ_ANSWER:
        return m->u.read_answer.id & KVI_REPLICATION_ID;
    case KVI_WIRE_SCAN_ANSWER:
        return m->u.scan_answer.id & KVI_REPLICATION_ID;
    case KVI_WIRE_APPLY_ACK:
        return m->u.apply_ack.id & KVI_REPLICATION_ID;
    default:
        return false;
    }
}

static void cl_receive(kvt_cluster *cl, const cl_parcel *p)
{
    cl_node *n = &cl->nodes[p->to];
    const kvi_wire_message *m = &p->sent.m;

    if (!n->up || cl->cut[p->from][p->to] ||
        (p->to_session_id && p->to_session_id != n->fx.cluster.session_id))
        return;
    cl->delivered[m->kind]++;
    /* Messages from an earlier session of the sender must not update what the node knows of it. */
    if (cl->nodes[p->from].fx.cluster.session_id == p->from_session_id &&
        n->known_session_ids[p->from] != p->from_session_id)
        cl_set_view(n, p->from, n->believes[p->from], p->from_session_id);
    if (for_replica(cl, m))
        kvt_receive(n->r, p->from + 1, m);
    else
        kvi_coordinator_receive(n->c, p->from + 1, m);
}

static void cl_deliver(kvt_cluster *cl, size_t i)
{
    cl_parcel p = cl->parcels[i];

    if (--cl->parcels[i].copies > 0) {
        cl->parcels[i].at_ns = cl->now_ns + cl_delay(cl) * 20;
        p.sent.bytes.data = NULL; /* the parcel owns it */
    } else {
        cl->parcels[i] = cl->parcels[--cl->parcel_count];
    }
    cl_receive(cl, &p);
    if (p.sent.bytes.data)
        kvi_buf_deinit(&p.sent.bytes);
}

/* --- events ----------------------------------------------------------------------------------- */

static bool cl_tick(kvt_cluster *cl, cl_node *n)
{
    bool any = false;

    if (n->up && kvi_coordinator_deadline(n->c) <= cl->now_ns) {
        kvi_coordinator_tick(n->c);
        any = true;
    }
    if (n->up && kvi_replication_deadline(n->r) <= cl->now_ns) {
        kvi_replication_tick(n->r);
        any = true;
    }
    return any;
}

static bool cl_step_node(kvt_cluster *cl, cl_node *n)
{
    if (!n->up)
        return false;
    if (cl_tick(cl, n))
        return true;
    return kvt_effects_step(&n->fx);
}

static uint64_t cl_next_ns(kvt_cluster *cl)
{
    uint64_t next = UINT64_MAX;

    for (size_t i = 0; i < cl->parcel_count; i++)
        next = kvi_min_u64(next, cl->parcels[i].at_ns);
    for (unsigned i = 0; i < cl->count; i++) {
        if (!cl->nodes[i].up)
            continue;
        next = kvi_min_u64(next, kvi_coordinator_deadline(cl->nodes[i].c));
        next = kvi_min_u64(next, kvi_replication_deadline(cl->nodes[i].r));
    }
    return next;
}

/* Runs one event, and advances the time to it if none is due. Returns false if there is none until
 * until_ns. */
bool cl_step(kvt_cluster *cl, uint64_t until_ns)
{
    unsigned first = (unsigned)kvt_rng_below(&cl->rng, cl->count);
    uint64_t next;

    for (size_t i = 0; i < cl->parcel_count; i++)
        if (cl->parcels[i].at_ns <= cl->now_ns) {
            unsigned to = cl->parcels[i].to;

            cl_deliver(cl, i);
            cl_post(cl, to);
            return true;
        }
    for (unsigned k = 0; k < cl->count; k++) {
        cl_node *n = &cl->nodes[(first + k) % cl->count];

        if (cl_step_node(cl, n)) {
            cl_post(cl, n->index);
            return true;
        }
    }
    next = cl_next_ns(cl);
    cl->now_ns = kvi_max_u64(cl->now_ns, kvi_min_u64(next, until_ns));
    cl_time(cl);
    return next <= until_ns;
}

bool kvt_cluster_step(kvt_cluster *cl)
{
    return cl_step(cl, UINT64_MAX - 1);
}

void kvt_cluster_run_ns(kvt_cluster *cl, uint64_t ns)
{
    uint64_t end = cl->now_ns + ns;

    for (size_t i = 0; cl->now_ns < end && cl_step(cl, end); i++)
        KVI_ASSERT(i < 10000000);
}

cl_parcel *cl_run_until_sent(kvt_cluster *cl, enum kvi_wire_kind kind)
{
    for (size_t steps = 0;; steps++) {
        for (size_t i = 0; i < cl->parcel_count; i++)
            if (cl->parcels[i].sent.m.kind == kind)
                return &cl->parcels[i];
        KVI_ASSERT(kvt_cluster_step(cl) && steps < 100000);
    }
}
