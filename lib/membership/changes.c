/*
 * How a voter decides on changes of the ring (membership.h). Requested changes wait in a queue. The
 * first one is applied to the newest document, and the result is proposed as the next document
 * (propose.c). If another document was decided instead, the change is applied to that one, and so
 * on. The change ends when the newest document contains it, when it is not possible, or when it has
 * expired.
 *
 * 1. The document for a join also admits the other new nodes that wait.
 * 2. If the ring is full, a document that splits the partitions comes first. The first split waits
 *    until every member has announced that it can read such a document.
 */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "membership/features.h"
#include "membership/impl.h"
#include "membership/join_proof.h"
#include "membership/skip.h"

enum change_kind {
    CHANGE_JOIN,
    CHANGE_SERVE,
    CHANGE_SPACE,
    CHANGE_DROP,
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
    enum kvi_join_level level; /* that the node has proved */
    /* CHANGE_SPACE */
    char name[KVI_RING_NAME_MAX + 1];
    kvi_ring_policy policy;
    /* CHANGE_DROP */
    uint32_t space;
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

/** Asks a joining node for the proof that the ring needs now (join_proof.h). */
static void challenge(kvi_membership *m, const kvi_change *c)
{
    enum kvi_join_level level = kvi_join_level_of(m->ring);
    const kvi_wire_message msg = {
        .kind = KVI_WIRE_JOIN_ANSWER,
        .u.join_answer =
            kvi_join_challenge(level, kvi_join_proof(m->ring, level, c->node_id, c->address))};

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

static kvi_change *first_change(const kvi_membership *m)
{
    return KVI_LIST_FIRST(&m->changes, kvi_change, link);
}

static void unqueue(kvi_membership *m, kvi_change *c)
{
    kvi_list_remove(&c->link);
    m->change_count--;
}

/** Answers a change, and removes it from the queue. */
static void change_end(kvi_membership *m, kvi_change *c, int err)
{
    kvi_buf document;

    unqueue(m, c);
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

/** Checks that every member has announced a feature without which it could not read the new
 *  document. does: what the feature is for. KV_ENOTSUP: a member has announced that it lacks the
 *  feature. KV_EUNAVAILABLE: not known. */
static int require_feature(const kvi_membership *m, uint64_t feature, const char *does)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);

    if (kvi_ring_splits(m->ring) > 0 && (feature & KVI_FEATURES_OF_LARGE_RINGS))
        return KV_OK; /* no version without these features reads this document */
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

static kvi_ring_member newcomer_of(const kvi_ring *ring, const kvi_change *c)
{
    kvi_ring_member member = {c->node_id, c->weight, c->zone, c->address, 0, false, false};

    if (kvi_ring_stage(ring) != KVI_RING_FORMING) {
        member.weight = 0; /* data has to move first; a plan gives it its weight */
        member.wanted = c->weight;
    }
    return member;
}

/** Admits the node of the first change, and the other new nodes that wait. */
static int decide_admit(const kvi_membership *m, kvi_ring **out)
{
    kvi_ring_member *members = kvi_mem_alloc(m->env->mem, m->change_count * sizeof *members);
    uint32_t count = 0;
    int err;

    if (!members)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the nodes that join");
    KVI_LIST_EACH(l, &m->changes) {
        const kvi_change *c = KVI_CONTAINER_OF(l, kvi_change, link);

        if (c->kind == CHANGE_JOIN && !kvi_ring_member_of(m->ring, c->node_id))
            members[count++] = newcomer_of(m->ring, c);
    }
    err = kvi_ring_join_all(m->ring, members, count, out);
    kvi_mem_free(m->env->mem, members);
    return err;
}

static int decide_join(const kvi_membership *m, const kvi_change *c, kvi_ring **out)
{
    const kvi_ring *ring = m->ring;
    const kvi_ring_member member = {c->node_id, c->weight, c->zone, c->address, 0, false, false};
    const kvi_ring_member *there = kvi_ring_member_of(ring, c->node_id);

    if (!there && kvi_ring_is_full(ring) && kvi_ring_can_split(ring))
        return decide_split(m, out); /* then the change is decided again */
    if (!there)
        return decide_admit(m, out);
    if (there->lost)
        return kvi_error_set(
            KV_EEXIST, "the node was declared lost: open its store again to join as a new node");
    if (!kvi_membership_reaches(m, c->node_id)) { /* it has restarted at another address */
        const kvi_ring_address now = {c->node_id, c->address};

        return kvi_ring_readdress(ring, &now, 1, out);
    }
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

static int decide_drop(const kvi_membership *m, const kvi_change *c, kvi_ring **out)
{
    int err = kvi_ring_is_dropped(m->ring, c->space)
                  ? KV_OK
                  : require_feature(m, KVI_FEATURE_DROP, "dropping keyspaces");

    if (!err && c->space >= kvi_ring_next_space_id(m->ring))
        err = kvi_error_set(KV_EUNAVAILABLE, "the voter does not know the keyspace yet");
    return err ? err : kvi_ring_drop_space(m->ring, c->space, out);
}

static int decide_change(kvi_membership *m, const kvi_change *c, kvi_ring **out)
{
    const kvi_ring *ring = m->ring;

    switch (c->kind) {
    case CHANGE_JOIN:
        return decide_join(m, c, out);
    case CHANGE_SERVE:
        return decide_serve(m, ring, out);
    case CHANGE_DROP:
        return decide_drop(m, c, out);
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
    change_end(m, first_change(m),
               kvi_error_set(KV_EUNAVAILABLE, "no majority of the cluster's %u voters has answered",
                             voters));
}

/** The proposal for the first change has ended with err. Unless that is a permanent failure, the
 *  change is decided again, because the newest document may contain it by now. If the only voter
 *  could not write the document, the failure counts as permanent whatever its code, because the
 *  next attempt would fail at once, too. */
static void proposed(kvi_membership *m, int err)
{
    kvi_change *c = first_change(m);
    bool for_time = err == KV_EUNCERTAIN || err == KV_EUNAVAILABLE;

    if (err && err != KV_ECONFLICT && (!for_time || m->proposal.voter_count == 1))
        change_end(m, c, err);
    else if (for_time && m->cluster->now_ns >= c->expires_at)
        change_expires(m);
    kvi_changes_decide_next(m);
}

/** Ends the joins that need no decision. An admitted node gets its document at once, because it may
 *  be a voter of the next one. A node whose proof is not enough any more is asked for another. */
static void end_settled_joins(kvi_membership *m)
{
    enum kvi_join_level level = kvi_join_level_of(m->ring);
    kvi_list *l = m->changes.next;

    while (l != &m->changes) {
        kvi_change *c = KVI_CONTAINER_OF(l, kvi_change, link);
        const kvi_ring_member *there = kvi_ring_member_of(m->ring, c->node_id);

        l = l->next;
        if (c->kind != CHANGE_JOIN)
            continue;
        if (there && !there->lost && strcmp(there->address, c->address) == 0) {
            change_end(m, c, KV_OK);
        } else if (!there && c->level < level) {
            challenge(m, c);
            unqueue(m, c);
            change_free(m, c);
        }
    }
}

/** Ends a join for which the partitions cannot be split yet, and lets the members announce their
 *  features. Those that have just joined will do so soon: then the node only has to ask again. */
static void split_waits(kvi_membership *m, kvi_change *c)
{
    kvi_advance_poll_members(m);
    if (m->cluster->now_ns - m->adopted_at >= KVI_CHANGE_AGE_NS) {
        change_end(m, c, KV_EUNAVAILABLE);
        return;
    }
    unqueue(m, c);
    change_free(m, c);
}

/** Returns true if the first change can be decided now. */
static bool has_next(kvi_membership *m)
{
    if (kvi_propose_is_busy(m) || m->next || kvi_list_empty(&m->changes))
        return false;
    end_settled_joins(m);
    return !kvi_list_empty(&m->changes);
}

void kvi_changes_decide_next(kvi_membership *m)
{
    if (!kvi_voters_has_self(m))
        kvi_changes_close(m); /* the requesters ask another voter */
    while (has_next(m)) {
        kvi_change *c = first_change(m);
        kvi_ring *ring = NULL;
        int err = decide_change(m, c, &ring);

        if (!err && ring)
            err = kvi_skip_if_restored(m, c->kind == CHANGE_SPACE, &ring);
        if (!err && ring) {
            err = kvi_propose(m, ring, c->expires_at, proposed);
            kvi_ring_free(ring);
            if (!err)
                return;
        }
        if (err == KV_EUNAVAILABLE && c->kind == CHANGE_JOIN)
            split_waits(m, c);
        else
            change_end(m, c, err);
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
            other->level = c->level;
            return true;
        }
    }
    return false;
}

/** Returns true if a joining node has the proof that the ring needs (join_proof.h), or needs none.
 *  Otherwise asks for it. A member that joins from another address needs one, too. *err: the
 *  version of the node is too old. */
static bool is_proved(kvi_membership *m, kvi_change *c, uint64_t sent, int *err)
{
    const kvi_ring *ring = m->ring;
    const kvi_ring_member *there = kvi_ring_member_of(ring, c->node_id);
    enum kvi_join_level level = kvi_join_level_of(ring);
    int found;

    if (there ? there->lost || strcmp(there->address, c->address) == 0 ||
                    kvi_membership_reaches(m, c->node_id)
              : kvi_ring_stage(ring) == KVI_RING_FORMING && level == KVI_JOIN_ANY)
        return true;
    c->level = level;
    found = kvi_join_check(level, kvi_join_proof(ring, level, c->node_id, c->address), sent);
    if (found == KV_ENOTSUP && there) /* a member of an older version may move in a full ring */
        return true;
    if (found == KV_ENOTFOUND) {
        challenge(m, c);
    } else if (found) {
        *err = found;
        answer_join(m, c, found, kvi_slice_of(NULL, 0));
    }
    return found == KV_OK;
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
    enum change_kind kind = change->what == KVI_WIRE_CHANGE_SERVE        ? CHANGE_SERVE
                            : change->what == KVI_WIRE_CHANGE_DROP_SPACE ? CHANGE_DROP
                                                                         : CHANGE_SPACE;
    kvi_change *c;
    int err = change_new(m, kind, from, &c);

    if (err)
        return err;
    c->id = change->id;
    c->space = change->space;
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
        kvi_change *c = first_change(m);

        unqueue(m, c);
        change_free(m, c);
    }
}
