/*
 * How a voter decides on changes of the ring (membership.h). Requested changes wait in a queue. The
 * first one is applied to the newest document, and the result is proposed as the next document
 * (propose.c). If another document was decided instead, the change is applied to that one, and so
 * on. The change ends when the newest document contains it, when it is not possible, or when it has
 * expired.
 */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "membership/features.h"
#include "membership/impl.h"

#define PROOF_SEED UINT64_C(0x70726f6f66) /* "proof" */

enum change_kind {
    CHANGE_JOIN,
    CHANGE_SERVE,
    CHANGE_SPACE,
    CHANGE_PLAN,
    CHANGE_OWN /* no node has requested it */
};

struct kvi_change {
    kvi_list link;
    enum change_kind kind;
    uint64_t from; /* the requesting node; 0: this one */
    uint64_t id;
    uint64_t expires_at; /* renewed when the requester repeats the request */
    /* CHANGE_JOIN */
    uint64_t node_id;
    uint16_t weight;
    char zone[KVI_RING_ZONE_MAX + 1];
    char address[KVI_RING_ADDRESS_MAX + 1];
    bool knows_strong; /* false: not known, because there was no strong keyspace */
    /* CHANGE_SPACE */
    char name[KVI_RING_NAME_MAX + 1];
    kvi_ring_policy policy;
    /* CHANGE_PLAN */
    kvi_wire_plan plan;
    kvi_buf steps; /* of plan */
    /* CHANGE_OWN; otherwise NULL */
    kvi_change_decide *decide;
};

void kvi_changes_count_refused_join(kvi_membership *m, uint64_t node, kvi_slice address)
{
    size_t len = kvi_min_size(address.len, sizeof m->refused_join.address - 1);

    m->counters.joins_refused++;
    m->refused_join.node = node;
    if (len > 0)
        memcpy(m->refused_join.address, address.data, len);
    m->refused_join.address[len] = '\0';
    memcpy(m->refused_join.error, kvi_error_detail(), strlen(kvi_error_detail()) + 1);
}

/* --- answering ---------------------------------------------------------------------------- */

static void answer_join(kvi_membership *m, const kvi_change *c, int err, kvi_slice document)
{
    const char *detail = err ? kvi_error_detail() : "";
    kvi_wire_message msg = {
        .kind = KVI_WIRE_JOIN_ANSWER,
        .u.join_answer = {kvi_error_code(err), kvi_slice_of(detail, strlen(detail)), document, 0}};
    kvi_peer *peer = err ? NULL : kvi_peers_find(m->peers, c->node_id);

    /* A refusal goes to the address in the request, where a node may falsely claim to be a member.
     * The message names no receiver (0), so no member is suspected if it cannot be delivered. */
    if (peer)
        kvi_peers_send(m->peers, peer, &msg); /* the document may need fragments */
    else
        kvi_peers_send_urgent(m->peers, c->address, 0, &msg);
}

static void answer_change(kvi_membership *m, const kvi_change *c, int err, kvi_slice document)
{
    const char *detail = err ? kvi_error_detail() : "";
    kvi_wire_change_answer answer = {c->id, kvi_error_code(err),
                                     kvi_slice_of(detail, strlen(detail)), document};
    kvi_wire_message msg = {.kind = KVI_WIRE_CHANGE_ANSWER, .u.change_answer = answer};

    if (c->from == 0)
        kvi_requests_receive_answer(m, &answer);
    else
        kvi_membership_send(m, c->from, &msg);
}

static void change_free(kvi_membership *m, kvi_change *c)
{
    kvi_buf_deinit(&c->steps);
    kvi_mem_free(m->env->mem, c);
}

/** Answers the first change, and removes it from the queue. */
static void change_end(kvi_membership *m, int err)
{
    kvi_change *c = KVI_LIST_FIRST(&m->changes, kvi_change, link);
    kvi_buf document;

    kvi_list_remove(&c->link);
    m->change_count--;
    kvi_buf_init(&document, m->env->mem);
    if (!err && c->from != 0)
        err = kvi_ring_encode(m->ring, &document);
    if (err && c->kind == CHANGE_JOIN)
        kvi_changes_count_refused_join(m, c->node_id, kvi_slice_of(c->address, strlen(c->address)));
    if (c->kind == CHANGE_JOIN)
        answer_join(m, c, err, kvi_buf_slice(&document));
    else
        answer_change(m, c, err, kvi_buf_slice(&document));
    kvi_buf_deinit(&document);
    change_free(m, c);
}

/* --- deciding ----------------------------------------------------------------------------- */

/** Checks that every member has announced a feature without which it could not read the new document.
 *  does: what the feature is for. KV_ENOTSUP: a member has announced that it lacks the feature.
 *  KV_EUNAVAILABLE: not known. */
static int require_feature(const kvi_membership *m, uint64_t feature, const char *does)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);

    for (uint32_t i = 0; i < count; i++) {
        if (members[i].lost || kvi_features_has(m, members[i].node_id, feature))
            continue;
        if (kvi_features_known(m, members[i].node_id))
            return kvi_error_set(KV_ENOTSUP,
                                 "the node at %s runs an older version, which does not support "
                                 "%s: upgrade it first",
                                 members[i].address, does);
        return kvi_error_set(KV_EUNAVAILABLE,
                             "the node at %s has not announced that it supports %s: it runs an "
                             "older version, or is offline",
                             members[i].address, does);
    }
    return KV_OK;
}

/** Makes room for more members by splitting all partitions. */
static int decide_split(const kvi_membership *m, kvi_ring **out)
{
    int err = require_feature(m, KVI_FEATURE_SPLIT, "more partitions");

    return err ? err : kvi_ring_split(m->ring, out);
}

static int decide_join(const kvi_membership *m, const kvi_change *c, kvi_ring **out)
{
    const kvi_ring *ring = m->ring;
    kvi_ring_member member = {c->node_id, c->weight, c->zone, c->address, 0, false, false};
    const kvi_ring_member *there = kvi_ring_member_of(ring, c->node_id);

    if (!there && kvi_ring_stage(ring) != KVI_RING_FORMING) {
        member.weight = 0; /* data has to move first; a plan gives it its weight */
        member.wanted = c->weight;
    }
    if (!there && kvi_ring_has_strong(ring) && !c->knows_strong)
        return kvi_error_set(KV_EUNAVAILABLE,
                             "a strong keyspace has just been created: the node has "
                             "to ask again");
    if (there && there->lost)
        return kvi_error_set(
            KV_EEXIST, "the node was declared lost: open its store again to join as a new node");
    if (there && strcmp(there->address, c->address) == 0) {
        *out = NULL; /* a repeated request: the answer was lost */
        return KV_OK;
    }
    if (there && !kvi_membership_reaches(m, c->node_id)) { /* it has restarted at another address */
        const kvi_ring_address now = {c->node_id, c->address};

        return kvi_ring_readdress(ring, &now, 1, out);
    }
    if (!there && kvi_ring_is_full(ring) && kvi_ring_bits(ring) < KVI_RING_BITS_MAX)
        return decide_split(m, out); /* then the change is decided again */
    return kvi_ring_join(ring, &member, out);
}

static int decide_serve(const kvi_membership *m, const kvi_ring *ring, kvi_ring **out)
{
    const kvi_ring_space *space = kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT);

    KVI_ASSERT(space != NULL);
    if (m->transport && kvi_ring_stage(ring) == KVI_RING_FORMING &&
        kvi_ring_weighted(ring) < space->policy.n)
        return kvi_error_set(KV_EUNAVAILABLE,
                             "the cluster is forming: it has %u of the %u nodes that the replicas "
                             "of the default keyspace need",
                             (unsigned)kvi_ring_weighted(ring), (unsigned)space->policy.n);
    return kvi_ring_serve(ring, out);
}

static int decide_space(const kvi_membership *m, const kvi_change *c, kvi_ring **out)
{
    const kvi_ring *ring = m->ring;
    int err = c->policy.mode == KV_STRONG
                  ? require_feature(m, KVI_FEATURE_STRONG, "strong keyspaces (KV_STRONG)")
                  : KV_OK;

    if (err)
        return err;
    if (c->name[0] != '\0' && kvi_ring_space_named(ring, c->name)) {
        *out = NULL; /* the requester compares the policy itself */
        return KV_OK;
    }
    return kvi_ring_add_space(ring, c->name, &c->policy, out);
}

static int decide_change(kvi_membership *m, const kvi_change *c, kvi_ring **out)
{
    const kvi_ring *ring = m->ring;

    switch (c->kind) {
    case CHANGE_JOIN:
        return decide_join(m, c, out);
    case CHANGE_SERVE:
        return decide_serve(m, ring, out);
    case CHANGE_PLAN:
        return kvi_plans_decide(m, &c->plan, out);
    case CHANGE_OWN:
        return c->decide(m, out);
    case CHANGE_SPACE:
    default:
        return decide_space(m, c, out);
    }
}

/** Ends the first change, which was not decided in time and is not requested any more. */
static void change_expires(kvi_membership *m)
{
    unsigned voters = m->proposal.voter_count;

    kvi_membership_log(m, KV_LOG_WARN, "no-majority",
                       kvi_log_number("epoch", kvi_ring_epoch(m->ring)),
                       kvi_log_number("voters", voters));
    change_end(m, kvi_error_set(KV_EUNAVAILABLE,
                                "no majority of the cluster's %u voters has answered", voters));
}

/** The proposal for the first change has ended with err. Unless that is a permanent failure, the
 *  change is decided again, because the newest document may contain it by now. If the only voter
 *  could not write the document, the failure counts as permanent whatever its code, because the
 *  next attempt would fail at once, too. */
static void proposed(kvi_membership *m, int err)
{
    const kvi_change *c = KVI_LIST_FIRST(&m->changes, kvi_change, link);
    bool for_time = err == KV_EUNCERTAIN || err == KV_EUNAVAILABLE;

    if (err && err != KV_ECONFLICT && (!for_time || m->proposal.voter_count == 1))
        change_end(m, err);
    else if (for_time && m->cluster->now_ns >= c->expires_at)
        change_expires(m);
    kvi_changes_decide_next(m);
}

void kvi_changes_decide_next(kvi_membership *m)
{
    if (!kvi_voters_has_self(m))
        kvi_changes_close(m); /* the requesters ask another voter */
    while (!kvi_propose_is_busy(m) && !m->next && !kvi_list_empty(&m->changes)) {
        const kvi_change *c = KVI_LIST_FIRST(&m->changes, kvi_change, link);
        kvi_ring *ring = NULL;
        int err = decide_change(m, c, &ring);

        if (!err && ring) {
            err = kvi_propose(m, ring, c->expires_at, proposed);
            kvi_ring_free(ring);
            if (!err)
                return;
        }
        change_end(m, err);
    }
}

/* --- queueing changes --------------------------------------------------------------------- */

static int change_new(kvi_membership *m, enum change_kind kind, uint64_t from, kvi_change **out)
{
    kvi_change *c;

    if (m->change_count >= KVI_CHANGES_MAX)
        return kvi_error_set(KV_EBUSY, "%u changes of the ring are waiting, which is the limit",
                             (unsigned)m->change_count);
    c = kvi_mem_zalloc(m->env->mem, 1, sizeof *c);
    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a change of the ring");
    c->kind = kind;
    c->from = from;
    c->expires_at = m->cluster->now_ns + KVI_CHANGE_AGE_NS;
    kvi_buf_init(&c->steps, m->env->mem);
    *out = c;
    return KV_OK;
}

static void change_begin(kvi_membership *m, kvi_change *c)
{
    kvi_list_push_back(&m->changes, &c->link);
    m->change_count++;
    kvi_changes_decide_next(m);
}

/** Copies text to out as a string. KV_EINVAL: it has a NUL byte, or is too long. */
static int copy_text(char *out, size_t cap, kvi_slice text, const char *what)
{
    if (text.len >= cap || (text.len > 0 && memchr(text.data, '\0', text.len)))
        return kvi_error_set(KV_EINVAL, "the %s is malformed", what);
    if (text.len > 0)
        memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    return KV_OK;
}

/** Returns true if the change is in the queue already, because the requester repeats its request.
 *  Then renews the queued one. */
static bool renew_queued(kvi_membership *m, const kvi_change *c)
{
    KVI_LIST_EACH(l, &m->changes) {
        kvi_change *other = KVI_CONTAINER_OF(l, kvi_change, link);

        if (other->kind == c->kind && other->from == c->from && other->node_id == c->node_id &&
            other->id == c->id && other->decide == c->decide) {
            other->expires_at = c->expires_at;
            return true;
        }
    }
    return false;
}

uint64_t kvi_changes_proof(const kvi_ring *ring, uint64_t node_id, const char *address)
{
    const uint64_t *secret = kvi_ring_secret(ring);
    uint64_t key = kvi_hash64(secret, 2 * sizeof *secret, PROOF_SEED);

    return kvi_hash64(address, strlen(address), kvi_mix64(key ^ node_id)) | KVI_JOIN_KNOWS_STRONG;
}

/** Returns true if a joining node has proved that it receives messages at its address, or need not
 *  prove it. Otherwise sends it the proof, to be repeated in its next request. Plans wait for all
 *  members, so one that does not exist would block them. A member that joins from another address
 *  must prove that, too.
 *
 *  If there are strong keyspaces, every new node must also show that it supports them, because earlier
 *  versions cannot read the ring document. *err: it does not. */
static bool is_proved(kvi_membership *m, kvi_change *c, uint64_t proof, int *err)
{
    const kvi_ring *ring = m->ring;
    const kvi_ring_member *there = kvi_ring_member_of(ring, c->node_id);
    uint64_t expected = kvi_changes_proof(ring, c->node_id, c->address);
    kvi_wire_message msg = {.kind = KVI_WIRE_JOIN_ANSWER, .u.join_answer.proof = expected};

    c->knows_strong = kvi_ring_has_strong(ring);
    if (there ? there->lost || strcmp(there->address, c->address) == 0 ||
                    kvi_membership_reaches(m, c->node_id)
              : kvi_ring_stage(ring) == KVI_RING_FORMING && !c->knows_strong)
        return true;
    if (c->knows_strong)
        msg.u.join_answer.proof = expected & ~KVI_JOIN_KNOWS_STRONG;
    if (c->knows_strong && proof == msg.u.join_answer.proof) {
        *err = kvi_error_set(KV_ENOTSUP, "the cluster has strong keyspaces (KV_STRONG), which the "
                                         "node's version of libkv does not support: upgrade it");
        answer_join(m, c, *err, kvi_slice_of(NULL, 0));
    } else if (proof != expected) {
        kvi_peers_send_urgent(m->peers, c->address, 0, &msg);
    }
    return proof == expected;
}

int kvi_changes_queue_join(kvi_membership *m, uint64_t from, const kvi_wire_join *join)
{
    kvi_change *c;
    int err = change_new(m, CHANGE_JOIN, from, &c);

    if (err)
        return err;
    c->node_id = join->node_id;
    c->weight = join->weight;
    err = copy_text(c->zone, sizeof c->zone, join->zone, "zone");
    if (!err)
        err = copy_text(c->address, sizeof c->address, join->address, "address");
    if (!err && (c->node_id == 0 || c->address[0] == '\0'))
        err = kvi_error_set(KV_EINVAL, "a node without an id or address cannot join");
    if (err || !is_proved(m, c, join->proof, &err) || renew_queued(m, c)) {
        change_free(m, c);
        return err;
    }
    change_begin(m, c);
    return KV_OK;
}

int kvi_changes_queue_change(kvi_membership *m, uint64_t from, const kvi_wire_change *change)
{
    enum change_kind kind = change->what == KVI_WIRE_CHANGE_SERVE ? CHANGE_SERVE : CHANGE_SPACE;
    kvi_change *c;
    int err = change_new(m, kind, from, &c);

    if (err)
        return err;
    c->id = change->id;
    c->policy =
        (kvi_ring_policy){change->policy.n,    change->policy.r,        change->policy.w,
                          change->policy.mode, change->policy.conflict, change->policy.ttl_ms};
    err = copy_text(c->name, sizeof c->name, change->name, "name of the keyspace");
    if (err || renew_queued(m, c)) {
        change_free(m, c);
        return err;
    }
    change_begin(m, c);
    return KV_OK;
}

int kvi_changes_queue_plan(kvi_membership *m, uint64_t from, const kvi_wire_plan *plan)
{
    kvi_change *c;
    int err = change_new(m, CHANGE_PLAN, from, &c);

    if (err)
        return err;
    c->id = plan->id;
    c->plan = *plan;
    err = kvi_buf_set(&c->steps, plan->steps.bytes.data, plan->steps.bytes.len);
    c->plan.steps.bytes = kvi_buf_slice(&c->steps);
    if (err || renew_queued(m, c)) {
        change_free(m, c);
        return err;
    }
    change_begin(m, c);
    return KV_OK;
}

int kvi_changes_queue_own(kvi_membership *m, kvi_change_decide *decide)
{
    kvi_change *c;
    int err = change_new(m, CHANGE_OWN, 0, &c);

    if (err)
        return err;
    c->decide = decide;
    if (renew_queued(m, c))
        change_free(m, c);
    else
        change_begin(m, c);
    return KV_OK;
}

void kvi_changes_close(kvi_membership *m)
{
    while (!kvi_list_empty(&m->changes)) {
        kvi_change *c = KVI_LIST_FIRST(&m->changes, kvi_change, link);

        kvi_list_remove(&c->link);
        change_free(m, c);
    }
    m->change_count = 0;
}
