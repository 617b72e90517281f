/*
 * Opens and closes the membership of a node, dispatches its messages, and joins a cluster. See the
 * header for the contract.
 */
#include "membership/membership.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "membership/copied_survey.h"
#include "membership/impl.h"
#include "membership/inquiry.h"
#include "membership/join_proof.h"

/* --- joining ------------------------------------------------------------------------------ */

/* Asks the next seed. The pause grows with each round of all seeds, so that those that are gone do
 * not delay the others. */
static void join_send(kvi_membership *m)
{
    KVI_ASSERT(!m->ring && m->seed_count > 0);
    kvi_membership_send_join(m, m->seeds[m->seed_next]);
    m->seed_next = (m->seed_next + 1) % m->seed_count;
    m->join_at = m->cluster->now_ns + kvi_max_u64(KVI_JOIN_PAUSE_NS, m->join_pause / m->seed_count);
    if (m->seed_next != 0)
        return;
    kvi_peers_forget_strangers(m->peers); /* makes room for the nodes that answer now */
    m->join_pause = kvi_min_u64(m->join_pause + m->join_pause / 2, KVI_JOIN_PAUSE_MAX_NS);
}

static void receive_join_answer(kvi_membership *m, uint64_t from,
                                const kvi_wire_join_answer *answer)
{
    bool member = m->ring && !kvi_bootstrap_is_unused(m);

    if (m->client.is && answer->err == KV_ENOENT)
        kvi_client_refused_by(m, from);
    if (m->client.is || (member && kvi_client_members_join_answered(m, answer)))
        return;
    if (answer->err == KV_ENOENT && kvi_leave_notice_received(m, from))
        return;
    if (member) {
        m->counters.misdirected++; /* late: an earlier answer has admitted this node */
        return;
    }
    kvi_bootstrap_cancel(m);
    if (answer->proof != 0) {
        uint64_t proof = kvi_join_respond(answer);

        if (proof != m->join_proof)
            m->join_at = m->founding.ask_again_at = m->cluster->now_ns;
        m->join_proof = proof;
        return;
    }
    if (answer->err == 0) {
        kvi_adopt_encoded(m, answer->document);
        return;
    }
    (void)snprintf(m->why, sizeof m->why, "%.*s (%s)", (int)answer->detail.len,
                   (const char *)answer->detail.data, kvi_error_name(answer->err));
    kvi_membership_log(m, KV_LOG_WARN, "not-let-in", kvi_log_id("node", m->identity.node_id),
                       kvi_log_text("error", m->why));
}

/** Returns the voter to forward a JOIN to. Joins at the same time go to the same voter, which
 *  admits them together. If no new document follows, the next voter gets its turn. */
static uint64_t voter_for_joins(kvi_membership *m)
{
    if (m->forwarding_epoch != kvi_ring_epoch(m->ring)) {
        m->forwarding_epoch = kvi_ring_epoch(m->ring);
        m->forwarding_since = m->cluster->now_ns;
    }
    return kvi_voters_pick(
        m, (unsigned)((m->cluster->now_ns - m->forwarding_since) / KVI_CHANGE_RESEND_NS));
}

/** Handles a JOIN: queues it if this node is a voter, or else forwards it to one. */
static void receive_join(kvi_membership *m, uint64_t from, const kvi_wire_join *join,
                         const kvi_wire_message *msg)
{
    const kvi_peer *peer = kvi_peers_find(m->peers, from);

    if (!m->ring)
        kvi_bootstrap_join_received(m, join);
    /* A client that has a session here asks only in case this version knows no sessions. */
    if (!m->ring || join->node_id == m->identity.node_id || (peer && peer->client) ||
        kvi_bootstrap_yields(m, join))
        return;
    if (!kvi_voters_has_self(m)) {
        if (from == join->node_id) /* forwarded only once, so never in circles */
            kvi_membership_send(m, voter_for_joins(m), msg);
        return;
    }
    if (kvi_changes_queue_join(m, from, join))
        kvi_changes_count_refused_join(m, join->node_id, join->address);
}

/* --- comparing documents ------------------------------------------------------------------ */

void kvi_membership_compare_epoch(kvi_membership *m, uint64_t from, uint64_t epoch)
{
    uint64_t mine = kvi_ring_epoch(m->ring);
    kvi_peer *peer = kvi_peers_find(m->peers, from);
    kvi_wire_message msg = {.kind = KVI_WIRE_RING_ASK, .u.ring_ask = {mine}};

    if (peer)
        peer->epoch = epoch;
    if (!peer || epoch == mine)
        return;
    if (m->next && epoch == kvi_ring_epoch(m->next))
        return;
    /* In a large ring the new document is still on its way to most members (spread.c). */
    if (epoch < mine && kvi_delegates_are_used(m) &&
        m->cluster->now_ns - m->adopted_at < KVI_MEMBERSHIP_REPEAT_NS)
        return;
    if (epoch > mine && m->cluster->now_ns >= peer->ask_at) {
        peer->ask_at = m->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
        kvi_membership_send(m, from, &msg);
    } else if (epoch < mine && !m->client.is && m->cluster->now_ns >= peer->ring_at) {
        peer->ring_at = m->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
        kvi_spread_send(m, from, epoch);
    }
}

/* --- receiving ---------------------------------------------------------------------------- */

void kvi_membership_receive(kvi_membership *m, uint64_t from, const kvi_wire_message *msg)
{
    switch ((int)msg->kind) {
    case KVI_WIRE_JOIN:
        receive_join(m, from, &msg->u.join, msg);
        break;
    case KVI_WIRE_JOIN_ANSWER:
        receive_join_answer(m, from, &msg->u.join_answer);
        break;
    case KVI_WIRE_RING_ASK:
        if (m->ring && kvi_ring_epoch(m->ring) > msg->u.ring_ask.epoch_have)
            kvi_spread_send(m, from, msg->u.ring_ask.epoch_have);
        break;
    case KVI_WIRE_RING:
        kvi_adopt_encoded(m, msg->u.ring.document);
        break;
    case KVI_WIRE_RING_DELTA:
        kvi_spread_receive(m, from, &msg->u.ring_delta);
        kvi_adopt_delta(m);
        break;
    case KVI_WIRE_PROGRESS_VIA:
        if (!kvi_delegates_pass_on(m, from, msg))
            kvi_advance_receive_via(m, from, &msg->u.progress_via);
        break;
    case KVI_WIRE_ADOPTED:
        kvi_adopted_by_all_receive(m, from, &msg->u.adopted);
        break;
    case KVI_WIRE_CHANGE:
        if (kvi_voters_has_self(m) && kvi_changes_queue_change(m, from, &msg->u.change))
            kvi_membership_log(m, KV_LOG_WARN, "ring-change-refused", kvi_log_id("from", from),
                               kvi_log_text("error", kvi_error_detail()));
        break;
    case KVI_WIRE_CHANGE_ANSWER:
        kvi_requests_receive_answer(m, &msg->u.change_answer);
        break;
    case KVI_WIRE_PROPOSE:
        kvi_vote_receive_propose(m, from, &msg->u.propose);
        break;
    case KVI_WIRE_VOTE:
        kvi_propose_receive_vote(m, from, &msg->u.vote);
        break;
    case KVI_WIRE_PLAN:
        if (kvi_voters_has_self(m) && kvi_changes_queue_plan(m, from, &msg->u.plan))
            kvi_membership_log(m, KV_LOG_WARN, "ring-change-refused", kvi_log_id("from", from),
                               kvi_log_text("error", kvi_error_detail()));
        break;
    case KVI_WIRE_GENERATIONS:
        kvi_copied_data_receive(m, from, &msg->u.generations);
        break;
    case KVI_WIRE_PROGRESS_ASK:
        kvi_advance_receive_progress_ask(m, from, &msg->u.progress_ask);
        break;
    case KVI_WIRE_PROGRESS:
        kvi_advance_receive_progress(m, from, &msg->u.progress);
        break;
    case KVI_WIRE_UNREACHED:
        kvi_advance_receive_unreached(m, from, &msg->u.unreached);
        break;
    default:
        KVI_ASSERT(false);
    }
}

bool kvi_membership_take_answer(kvi_membership *m, const kvi_wire_header *h, const char *address,
                                kvi_wire_reader messages)
{
    unsigned tag;

    if (KVI_LIKELY(h->to_session_id == m->identity.session_id) ||
        !kvi_inquiry_is_answer(m->peers, h, &tag))
        return false;
    if (m->probation.on)
        kvi_probation_answered(m, h, address, tag, messages);
    else if (m->has_home && !m->ring)
        kvi_copied_original_answered(m, h->from_node, messages);
    return true;
}

/* --- time --------------------------------------------------------------------------------- */

void kvi_membership_tick(kvi_membership *m)
{
    kvi_adopt_retry(m);
    if (!m->ring && m->founding.at != 0)
        kvi_bootstrap_tick(m);
    else if (!m->ring && m->cluster->now_ns >= m->join_at)
        join_send(m);
    kvi_spaces_tick(m);
    kvi_requests_tick(m);
    kvi_plans_tick(m);
    kvi_adopted_by_all_tick(m);
    kvi_advance_tick(m);
    kvi_client_members_tick(m);
    kvi_probation_tick(m);
    kvi_addresses_tick(m);
    kvi_missed_tick(m);
    kvi_bootstrap_tick_unused(m);
    kvi_last_sessions_tick(m);
    kvi_propose_tick(m);
}

uint64_t kvi_membership_deadline(const kvi_membership *m)
{
    uint64_t first = m->ring ? m->adopt_retry_at : m->join_at;

    if (!m->ring && !m->next && m->founding.at != 0)
        first = kvi_min_u64(first, m->founding.at);
    first = kvi_min_u64(first, kvi_min_u64(kvi_spaces_deadline(m), kvi_probation_deadline(m)));
    first = kvi_min_u64(first, m->cluster->asks_adopted_by_all ? 0 : m->look_at);
    if (m->want_serving && m->ring)
        first = kvi_min_u64(first, m->serve_at);
    first = kvi_min_u64(first, kvi_min_u64(kvi_plans_deadline(m), m->advance_at));
    first = kvi_min_u64(first, kvi_min_u64(kvi_client_members_deadline(m), m->missed_at));
    first = kvi_min_u64(kvi_min_u64(first, m->last_sessions_at),
                        kvi_min_u64(m->moved_at, m->founding.ask_again_at));
    return kvi_min_u64(first, kvi_propose_deadline(m));
}

/* --- opening ------------------------------------------------------------------------------ */

static char *copy_string(const kvi_mem *mem, const char *s)
{
    return kvi_mem_dup(mem, s ? s : "", s ? strlen(s) + 1 : 1);
}

static int add_seed(kvi_membership *m, const char *address)
{
    char *copy = copy_string(m->env->mem, address);

    if (!copy)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a node's settings");
    m->seeds[m->seed_count++] = copy;
    return KV_OK;
}

static int copy_settings(kvi_membership *m, const kvi_membership_config *config)
{
    const kvi_mem *mem = m->env->mem;

    m->weight = config->weight;
    m->zone = copy_string(mem, config->zone);
    m->record = kvi_mem_zalloc(mem, 1, sizeof *m->record);
    m->seeds = kvi_mem_zalloc(mem, KVI_SEEDS_MAX, sizeof *m->seeds);
    if (!m->zone || !m->record || !m->seeds)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a node's settings");
    kvi_buf_init(&m->record->bytes, mem);
    KVI_ASSERT(config->seed_count <= KVI_SEEDS_MAX);
    for (size_t i = 0; i < config->seed_count; i++)
        if (add_seed(m, config->seeds[i]))
            return KV_ENOMEM;
    return KV_OK;
}

/** Prepares a copy of a member's directory (directory.h) to join the cluster in ring as a new node.
 *  The other members become seeds. Takes over the reference to ring, also on failure. */
static int prepare_copy_to_join(kvi_membership *m, kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);
    int err = KV_OK;

    memcpy(m->home, kvi_ring_uuid(ring), sizeof m->home);
    m->has_home = true;
    m->copied_ring = ring;
    for (uint32_t i = 0; !err && i < count && m->seed_count < KVI_SEEDS_MAX; i++)
        if (strcmp(members[i].address, m->advertise) != 0)
            err = add_seed(m, members[i].address);
    (void)snprintf(
        m->why, sizeof m->why,
        "the directory is a copy of a node's directory, and joins as a new node when a member "
        "answers; if all nodes were restored from copies, open them with KV_RESTORED");
    return err;
}

static int read_document(kvi_membership *m, kvi_lsm *lsm, char letter, kvi_ring **out)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, m->env->mem);
    err = kvi_record_read(lsm, letter, &bytes);
    if (!err)
        err = kvi_ring_decode(m->env->mem, kvi_buf_slice(&bytes), out);
    kvi_buf_deinit(&bytes);
    return err;
}

/** Reads the ring document that this node has adopted last. KV_ENOTFOUND: there is none, or the
 *  directory is a copy, which has to join as a new node. */
static int read_ring(kvi_membership *m, kvi_ring **out)
{
    kvi_ring *ring;
    int err = read_document(m, m->lsm, KVI_RECORD_RING, &ring);

    if (err == KV_ENOTFOUND && m->transport) {
        err = read_document(m, m->lsm, KVI_RECORD_CLIENT, out);
        m->client.wants = m->client.unmet = err == KV_OK; /* this node remains a client */
        m->client.stored = m->client.unmet;
        m->client.seek_at = m->cluster->now_ns + KVI_CLIENT_SEEDS_NS;
        return err;
    }
    if (err)
        return err;
    if (kvi_ring_member_of(ring, m->identity.node_id)) {
        *out = ring;
        return KV_OK;
    }
    if (kvi_ring_member_of(ring, m->origin.former)) {
        err = prepare_copy_to_join(m, ring);
        return err ? err : KV_ENOTFOUND;
    }
    kvi_ring_free(ring);
    return kvi_error_set(KV_ECORRUPT, "the ring record does not list this node as a member");
}

/** Corrects the voters in a document from before their rule (ring.h, 4). */
static int correct_voters(const kvi_membership *m, kvi_ring **out)
{
    return kvi_ring_correct_voters(m->ring, out);
}

/** Opens a store that belongs to a cluster. Takes over the reference to ring, also on failure. */
static int open_member(kvi_membership *m, const kvi_membership_config *config, kvi_ring *ring)
{
    bool survives = false;
    int err = kvi_leave_open(m, m->lsm);

    m->opened_epoch = kvi_ring_epoch(ring);
    if (!err)
        err = kvi_force_new_open(m, m->lsm, config->restored, ring, &survives);
    if (err || survives) {
        kvi_ring_free(ring);
        return err;
    }
    m->ring = ring;
    m->cluster->ring = ring;
    m->cluster->why = m->serve_why;
    kvi_client_ring_adopted(m);
    err = kvi_vote_open(m, m->lsm);
    if (!err)
        err = kvi_probation_open(m);
    if (!err)
        err = kvi_adopt_update_peers(m);
    if (!err && !m->probation.on) /* probation.h, 8 */
        err = kvi_last_sessions_open(m, m->lsm);
    if (!err)
        kvi_advance_adopted(m);
    if (err || !kvi_voters_has_self(m))
        return err;
    return kvi_changes_queue_own(m, correct_voters);
}

int kvi_membership_init(kvi_membership *m)
{
    const kvi_mem *mem = m->env->mem;

    m->join_at = m->adopt_retry_at = m->advance_at = m->client_members_at = m->last_sessions_at =
        UINT64_MAX;
    m->look_at = UINT64_MAX;
    m->join_pause = KVI_JOIN_PAUSE_NS;
    m->members_changed = true;
    kvi_list_init(&m->changes);
    kvi_list_init(&m->asks);
    kvi_list_init(&m->plan_requests);
    kvi_list_init(&m->votes);
    kvi_propose_open(m);
    kvi_spread_open(m);
    kvi_buf_init(&m->voted, mem);
    kvi_buf_init(&m->client.lost_spaces, mem);
    kvi_buf_init(&m->returning.entries, mem);
    kvi_buf_init(&m->removed_write.bytes, mem);
    kvi_buf_init(&m->lost_write.bytes, mem);
    kvi_buf_init(&m->last_sessions_write.bytes, mem);
    kvi_buf_init(&m->directory_write.bytes, mem);
    /* Reserved now, so that writing these short records cannot fail with KV_ENOMEM later. */
    if (kvi_buf_reserve(&m->removed_write.bytes, KVI_RECORD_REMOVED_LEN) ||
        kvi_buf_reserve(&m->lost_write.bytes, KVI_RECORD_LOST_MAX))
        return KV_ENOMEM;
    return kvi_buf_reserve(&m->directory_write.bytes, KVI_RECORD_DIRECTORY_LEN);
}

int kvi_membership_open(kvi_membership *m, const kvi_membership_config *config)
{
    kvi_ring *ring;
    int err;

    (void)snprintf(m->why, sizeof m->why, "no seed has answered yet");
    (void)snprintf(m->serve_why, sizeof m->serve_why, "no voter of the cluster has answered yet");
    m->cluster->why = m->why;
    err = copy_settings(m, config);
    if (err)
        return err;
    err = read_ring(m, &ring);
    if (!err)
        return open_member(m, config, ring);
    if (err != KV_ENOTFOUND)
        return err;
    if (!config->create || m->has_home) {
        if (m->seed_count == 0)
            return kvi_error_set(KV_EINVAL, "the store does not belong to a cluster yet, and has "
                                            "no seed to join one: set kv_options.seeds");
        m->join_at = 0;
        m->client.wants = m->weight == 0 && m->transport && !m->has_home;
        m->peers->is_client = m->client.wants;
        return KV_OK;
    }
    return kvi_bootstrap_open(m, config);
}

void kvi_membership_close(kvi_membership *m)
{
    const kvi_mem *mem = m->env->mem;

    KVI_ASSERT(!m->next);
    kvi_spaces_close(m);
    kvi_plans_close(m);
    kvi_changes_close(m);
    kvi_vote_close(m);
    kvi_propose_close(m);
    kvi_spread_forget(m);
    kvi_ring_free(m->copied_ring);
    kvi_survey_free(m->survey);
    kvi_buf_deinit(&m->client.lost_spaces);
    kvi_buf_deinit(&m->returning.entries);
    kvi_buf_deinit(&m->removed_write.bytes);
    kvi_buf_deinit(&m->lost_write.bytes);
    kvi_buf_deinit(&m->last_sessions_write.bytes);
    kvi_buf_deinit(&m->directory_write.bytes);
    for (uint32_t i = 0; i < m->seed_count; i++)
        kvi_mem_free(mem, m->seeds[i]);
    kvi_mem_free(mem, m->seeds);
    kvi_mem_free(mem, m->zone);
    if (m->record)
        kvi_buf_deinit(&m->record->bytes);
    kvi_mem_free(mem, m->record);
}
