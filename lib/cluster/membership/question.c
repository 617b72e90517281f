/*
 * Asks and answers the question whether a store is in a cluster. A founder, which is a node that is
 * about to create a cluster, asks each of its seeds (bootstrap.c). A starting member (startup.c)
 * asks them too, as does a client that no member answers (clients/client_session.h).
 *
 * The question is an IDENTIFY without a UUID, and its token names the seed. The header of the
 * answer has the UUID of the seed's cluster. An answer without a UUID is a denial: the seed is in
 * no cluster.
 *
 * 1. Every store answers, whatever its state: also a client, a removed node, a copy that joins, and
 *    a backup on probation. Answering changes no state. These four kinds of store report epoch 1,
 *    because they would not hand out their ring document.
 * 2. A node that has heard from a cluster, but is not admitted yet, reports that a cluster exists,
 *    without an epoch. A founder that gets such a second-hand answer does not repeat it to others.
 *    Otherwise nodes that restart in turn could keep up the rumour of a cluster long after its end.
 *
 * All functions run on the node's owner thread.
 */
#include <string.h>

#include "cluster/membership/impl.h"
#include "system/base/hash.h"

static bool has_uuid(const kvi_wire_header *h)
{
    static const uint8_t NONE[KVI_WIRE_UUID_LEN];

    return memcmp(h->uuid, NONE, sizeof NONE) != 0;
}

/** Returns the request id, never 0, of the IDENTIFY sent to seed 0. Seed i gets this id + i. */
static uint64_t first_token(const kvi_membership *m)
{
    return (kvi_mix64(m->cluster->session_id) >> 1) + 1;
}

bool kvi_question_send(kvi_membership *m, const char *address, uint32_t seed)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_IDENTIFY,
                                  .u.identify = {first_token(m) + seed, false}};
    uint64_t unreachable = m->local->peers->dropped_unreachable;

    kvi_peers_send_joining(m->local->peers, address, 0, &msg);
    return m->local->peers->dropped_unreachable == unreachable;
}

static void reply_to_asker(kvi_membership *m, const kvi_wire_header *asker, const char *address,
                           const kvi_wire_message *msg)
{
    const kvi_ring *ring = m->ring ? m->ring : m->identity->copy.ring;
    kvi_wire_header h = {.from_node = m->cluster->self,
                         .from_session_id = m->cluster->session_id,
                         .to_session_id = asker->from_session_id};
    bool serves = m->ring && !m->cluster->outside && !kvi_local_is_out(m->local) &&
                  !m->identity->probation.on;

    if (ring) {
        memcpy(h.uuid, kvi_ring_uuid(ring), sizeof h.uuid);
        /* Only the answer to an IDENTIFY has an epoch. Advice to a waiting client has none, so that
         * the client drops it without a warning if it has found its cluster meanwhile. */
        if (msg->kind == KVI_WIRE_IDENTIFY)
            h.epoch = serves ? kvi_ring_epoch(ring) : 1;
    } else if (m->local->next || m->bootstrap.found) {
        /* This node has no ring document yet, but knows that a cluster exists. It sends a
         * placeholder UUID, because an answer without one would mean that there is no cluster. */
        memset(h.uuid, 0xff, sizeof h.uuid);
    }
    kvi_peers_send_as(m->local->peers, &h, address, 0, msg);
}

/** If this node waits for an operator, sends the operator's next step to a client that has not
 *  found its cluster yet. */
static void tell_step(kvi_membership *m, const kvi_wire_header *client, const char *address)
{
    const char *step = kvi_waiting_step(m);
    kvi_wire_message msg = {.kind = KVI_WIRE_JOIN_ANSWER, .u.join_answer.err = KV_EBUSY};

    if (!step)
        return;
    msg.u.join_answer.detail = kvi_slice_of_text(step);
    reply_to_asker(m, client, address, &msg);
}

static void answered(kvi_membership *m, const kvi_wire_header *h, uint32_t seed)
{
    m->startup.seeds &= ~(UINT64_C(1) << seed);
    m->bootstrap.found = m->bootstrap.found || h->epoch > 0;
    if (m->bootstrap.at == 0)
        return;
    if (!has_uuid(h)) {
        kvi_seeds_denies(m, seed);
        return;
    }
    kvi_seeds_cluster_exists(m);
    kvi_local_set_why(
        m->local, "the seed \"%.128s\" knows a cluster, but no voter has admitted this node yet",
        m->local->join.seeds[seed]);
}

bool kvi_question_take(kvi_membership *m, const kvi_wire_header *h, const char *address,
                       kvi_wire_reader messages, bool trusted)
{
    kvi_wire_message msg;
    uint64_t seed;
    int err = kvi_wire_next(&messages, &msg);

    if (!err && msg.kind == KVI_WIRE_SESSION) { /* a client's envelope begins with a SESSION */
        err = kvi_wire_next(&messages, &msg);
        if (!has_uuid(h) && address[0] != '\0' && !m->local->closing)
            tell_step(m, h, address);
    }
    if (!err && m->ring && msg.kind == KVI_WIRE_JOIN_ANSWER && msg.u.join_answer.err == KV_EBUSY)
        return true; /* advice to wait is useless once this node has a ring document */
    if (err || msg.kind != KVI_WIRE_IDENTIFY || m->local->closing)
        return false;
    if (!msg.u.identify.answer) {
        if (has_uuid(h) || address[0] == '\0')
            return false;
        msg.u.identify.answer = true;
        reply_to_asker(m, h, address, &msg);
        return true;
    }
    if (m->cluster->outside && h->epoch > 0 && msg.u.identify.token == m->cluster->session_id) {
        kvi_client_seed_identified(m->client, h->uuid);
        return true;
    }
    seed = msg.u.identify.token - first_token(m);
    if (seed >= m->local->join.seed_count && seed != KVI_SEEDS_MAX)
        return false;
    if (m->ring && trusted)
        kvi_startup_heard(
            m, h, address[0] || seed == KVI_SEEDS_MAX ? address : m->local->join.seeds[seed]);
    if (seed < KVI_SEEDS_MAX)
        answered(m, h, (uint32_t)seed);
    kvi_timers_invalidate(m->cluster);
    return true;
}
