/*
 * Lets a member without data join again after the voters have removed it as unreachable
 * (decisions/gone_members.c).
 *
 * 1. The node is told that it was removed (leave.c). It then asks for admission again, under the
 *    same node id, and its requests continue meanwhile.
 * 2. Only a node without any data returns in this way. Otherwise it could bring back keys whose
 *    tombstones were collected in the meantime.
 * 3. A member that is leaving, or was declared lost, does not return.
 */
#include <string.h>

#include "cluster/decisions/join_proof.h"
#include "cluster/membership/impl.h"
#include "cluster/port/resend.h"
#include "system/base/error.h"

static void searched(kvi_store_scan *scan);

/** Starts to search for data in the keyspaces from `from` up to, but not including, `to`. */
static void search_data(kvi_membership *m, uint32_t from, uint32_t to)
{
    kvi_rejoin *r = &m->rejoin;

    r->state = KVI_REJOIN_SEARCHING_DATA;
    kvi_pager_find_between(&r->pager, m->local->effects,
                           kvi_slice_of(r->from, kvi_keyspace_put_prefix(r->from, from)),
                           kvi_slice_of(r->to, kvi_keyspace_put_prefix(r->to, to)), searched);
}

static void searched(kvi_store_scan *scan)
{
    kvi_rejoin *r = KVI_CONTAINER_OF(scan, kvi_rejoin, pager.scan);
    kvi_membership *m = KVI_CONTAINER_OF(r, kvi_membership, rejoin);

    /* A node with data cannot rejoin, so it stops when it is next told that it was removed. If the
     * scan for data has failed, the next notice of removal starts the scan again. */
    if (scan->err || scan->count > 0) {
        r->state = scan->count > 0 ? KVI_REJOIN_NEVER : KVI_REJOIN_NONE;
    } else if (kvi_slice_bytes(scan->from)[0] == KVI_KEYSPACE_DEFAULT) {
        search_data(m, KVI_KEYSPACE_PLACED_NAMED, KVI_KEYSPACE_COPIES);
    } else {
        r->state = KVI_REJOIN_ASKING;
        kvi_retry_reset(&r->ask);
        kvi_local_log(m->local, KV_LOG_INFO, "joins-again", kvi_log_id("node", m->cluster->self),
                      kvi_log_number("epoch", kvi_ring_epoch(m->ring)));
    }
}

bool kvi_rejoin_begin(kvi_membership *m)
{
    const kvi_ring_member *self = kvi_ring_member_of(m->ring, m->cluster->self);
    kvi_rejoin *r = &m->rejoin;

    if (r->state == KVI_REJOIN_NEVER || !self || !kvi_gone_members_is_client(m->ring, self) ||
        kvi_plans_is_leaving(m))
        return false;
    if (r->state == KVI_REJOIN_NONE)
        search_data(m, KVI_KEYSPACE_DEFAULT, KVI_KEYSPACE_TREES);
    return true;
}

static void ask(kvi_membership *m)
{
    kvi_rejoin *r = &m->rejoin;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);
    const kvi_ring_member *self = kvi_ring_member_of(m->ring, m->cluster->self);
    kvi_wire_message msg = {.kind = KVI_WIRE_JOIN};

    do {
        r->asked = (r->asked + 1) % count;
    } while (members[r->asked].weight == 0); /* at least one member has weight */
    kvi_retry_sent(&r->ask, KVI_JOIN_BACKOFF, m->cluster, members[r->asked].node_id);
    msg.u.join = (kvi_wire_join){m->cluster->self, 0, kvi_slice_of_text(self->zone),
                                 kvi_slice_of_text(m->local->advertise), m->local->join.proof};
    kvi_peers_send_joining(m->local->peers, members[r->asked].address, 0, &msg);
}

bool kvi_rejoin_is_asking(const kvi_membership *m)
{
    return m->rejoin.state == KVI_REJOIN_ASKING;
}

void kvi_rejoin_refused(kvi_membership *m, const kvi_wire_join_answer *answer)
{
    kvi_rejoin *r = &m->rejoin;

    if (answer->proof != 0) {
        uint64_t proof = kvi_join_respond(answer, m->local->serializable);

        if (proof != m->local->join.proof) { /* ask the same member again, with the proof */
            r->asked--;
            r->ask.due_ns = m->cluster->now_ns;
        }
        m->local->join.proof = proof;
    } else {
        kvi_local_log(m->local, KV_LOG_WARN, "not-let-in", kvi_log_id("node", m->cluster->self),
                      kvi_log_text("error", kvi_error_name(answer->err)));
    }
}

void kvi_rejoin_adopted(kvi_membership *m)
{
    if (m->rejoin.state == KVI_REJOIN_ASKING)
        m->rejoin.state = KVI_REJOIN_NONE;
}

static uint64_t due_ns(const void *module)
{
    const kvi_membership *m = module;

    return m->rejoin.state == KVI_REJOIN_ASKING ? m->rejoin.ask.due_ns : UINT64_MAX;
}

static void tick(void *module)
{
    kvi_membership *m = module;

    if (m->rejoin.state != KVI_REJOIN_ASKING)
        return;
    if (kvi_plans_is_leaving(m)) /* stop rejoining, so that the next removal notice is final */
        m->rejoin.state = KVI_REJOIN_NONE;
    else if (kvi_retry_is_due(&m->rejoin.ask, m->cluster->now_ns))
        ask(m);
}

const kvi_timer kvi_rejoin_timer = {.due_ns = due_ns, .run = tick, .follows = true};
