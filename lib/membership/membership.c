/*
 * Opens and closes the membership of a node, and passes on its timers. See the header for the
 * contract.
 */
#include "membership/membership.h"

#include <stdio.h>

#include "base/check.h"
#include "base/error.h"
#include "identity/inquiry.h"
#include "membership/impl.h"

/* --- receiving ---------------------------------------------------------------------------- */

bool kvi_membership_take_answer(kvi_membership *m, const kvi_wire_header *h, const char *address,
                                kvi_wire_reader messages)
{
    unsigned tag;

    if (KVI_LIKELY(h->to_session_id == m->cluster->session_id) ||
        !kvi_inquiry_is_answer(m->local->peers, h, &tag))
        return false;
    if (m->identity->probation.on) {
        if (kvi_probation_answered(m->identity, h, address, tag, messages))
            kvi_addresses_announce(m->decisions);
    } else if (m->identity->copy.ring && !m->ring) {
        kvi_copied_original_answered(m->identity, h->from_node, messages);
    }
    return true;
}

/* --- time --------------------------------------------------------------------------------- */

void kvi_membership_tick(kvi_membership *m)
{
    kvi_adopt_retry(m);
    if (!m->ring && m->bootstrap.at != 0)
        kvi_bootstrap_tick(m);
    else if (!m->ring && m->cluster->now_ns >= m->local->join.at)
        kvi_join_ask_next_seed(m);
    kvi_spaces_tick(m);
    kvi_requests_tick(m);
    kvi_plans_tick(m);
    kvi_adopted_by_all_tick(m->decisions);
    kvi_advance_tick(m->decisions);
    kvi_client_members_tick(m->decisions);
    kvi_rejoin_tick(m);
    if (kvi_probation_tick(m->identity))
        kvi_addresses_announce(m->decisions);
    kvi_addresses_tick(m->decisions);
    kvi_missed_tick(m->decisions);
    kvi_bootstrap_tick_unused(m);
    kvi_last_sessions_tick(m->identity);
    kvi_propose_tick(m->decisions);
}

uint64_t kvi_membership_deadline(const kvi_membership *m)
{
    uint64_t first = m->ring ? m->adopt_retry_at : m->local->join.at;

    if (!m->ring && !m->local->next && m->bootstrap.at != 0)
        first = kvi_min_u64(first, m->bootstrap.at);
    first = kvi_min_u64(first,
                        kvi_min_u64(kvi_spaces_deadline(m), kvi_probation_deadline(m->identity)));
    first = kvi_min_u64(first, m->cluster->asks_adopted_by_all ? 0 : m->decisions->look_at);
    if (m->serve.wanted && m->ring)
        first = kvi_min_u64(first, m->serve.at);
    first = kvi_min_u64(first, kvi_min_u64(kvi_plans_deadline(m), m->decisions->advance_at));
    first =
        kvi_min_u64(first, kvi_min_u64(m->decisions->client_members_at, m->decisions->missed_at));
    first = kvi_min_u64(first, kvi_rejoin_deadline(m));
    first = kvi_min_u64(kvi_min_u64(first, m->identity->last_sessions_at),
                        kvi_min_u64(m->decisions->moved_at, m->bootstrap.ask_again_at));
    return kvi_min_u64(first, kvi_propose_deadline(m->decisions));
}

/* --- opening ------------------------------------------------------------------------------ */

static int copy_settings(kvi_membership *m, const kvi_membership_config *config)
{
    int err = kvi_local_set_join(m->local, config->zone, config->weight);

    KVI_ASSERT(config->seed_count <= KVI_SEEDS_MAX);
    for (size_t i = 0; !err && i < config->seed_count; i++)
        err = kvi_local_add_seed(m->local, config->seeds[i]);
    return err;
}

/** Reserves the memory of the short records, so that writing them cannot fail with KV_ENOMEM. */
static int reserve_records(kvi_membership *m)
{
    if (kvi_buf_reserve(&m->removed_write.bytes, KVI_RECORD_REMOVED_LEN))
        return KV_ENOMEM;
    return kvi_buf_reserve(&m->lost.write.bytes, KVI_RECORD_LOST_MAX);
}

/** Reads the ring document that this node has adopted last. KV_ENOTFOUND: there is none, or the
 *  directory is a copy, which has to join as a new node. */
static int read_ring(kvi_membership *m, kvi_lsm *lsm, kvi_ring **out)
{
    kvi_ring *ring;
    int err = kvi_document_read(m, lsm, KVI_RECORD_RING, &ring);

    if (err == KV_ENOTFOUND && m->local->has_network) {
        err = kvi_document_read(m, lsm, KVI_RECORD_CLIENT, out);
        if (!err)
            kvi_client_resume(m->client);
        m->client->seek_at = m->cluster->now_ns + KVI_CLIENT_SEEDS_NS;
        return err;
    }
    if (err)
        return err;
    if (kvi_ring_member_of(ring, m->cluster->self)) {
        *out = ring;
        return KV_OK;
    }
    if (kvi_ring_member_of(ring, m->identity->directory.former)) {
        err = kvi_identity_join_as_copy(m->identity, ring);
        return err ? err : KV_ENOTFOUND;
    }
    kvi_ring_free(ring);
    return kvi_error_set(KV_ECORRUPT, "the ring record does not list this node as a member");
}

/** Corrects the voters in a document from before their rule (ring.h, 4). */
static int correct_voters(const kvi_decisions *d, kvi_ring **out)
{
    return kvi_ring_correct_voters(d->cluster->ring, out);
}

/** Opens a store that belongs to a cluster. Takes over the reference to ring, also on failure. */
static int open_member(kvi_membership *m, const kvi_membership_config *config, kvi_ring *ring)
{
    bool survives = false;
    int err = kvi_leave_open(m, config->lsm);

    m->identity->opened_epoch = kvi_ring_epoch(ring);
    if (!err)
        err = kvi_force_new_open(m, config->lsm, config->restored, ring, &survives);
    if (err || survives) {
        kvi_ring_free(ring);
        return err;
    }
    m->ring = ring;
    m->cluster->ring = ring;
    m->cluster->why = m->serve.why;
    kvi_client_ring_adopted(m->client);
    err = kvi_vote_open(m->decisions, config->lsm);
    if (!err)
        err = kvi_probation_open(m->identity, config->lsm);
    if (!err)
        err = kvi_adopt_update_peers(m);
    if (!err && !m->identity->probation.on) /* probation.h, 8 */
        err = kvi_last_sessions_open(m->identity, config->lsm);
    if (!err)
        kvi_advance_adopted(m->decisions);
    if (err || !kvi_local_is_voter(m->local))
        return err;
    return kvi_changes_queue_own(m->decisions, correct_voters);
}

static int decided(void *user, kvi_slice document)
{
    return kvi_adopt_decided(user, document);
}

static void answered(void *user, const kvi_wire_change_answer *answer)
{
    kvi_requests_receive_answer(user, answer);
}

kvi_decisions_outlet kvi_membership_outlet(kvi_membership *m)
{
    return (kvi_decisions_outlet){m, decided, answered};
}

void kvi_membership_init(kvi_membership *m, kvi_client *client, kvi_decisions *decisions)
{
    *m = (kvi_membership){.local = decisions->local,
                          .cluster = decisions->cluster,
                          .mem = decisions->mem,
                          .identity = decisions->identity,
                          .client = client,
                          .decisions = decisions,
                          .ring_write = {.done = kvi_adopt_written, .user = m},
                          .adopt_retry_at = UINT64_MAX,
                          .members_changed = true};
    m->local->join.at = UINT64_MAX;
    kvi_list_init(&m->space_requests);
    kvi_list_init(&m->plan_requests);
    kvi_spread_open(m);
    kvi_buf_init(&m->ring_write.bytes, m->mem);
    kvi_pager_init(&m->rejoin.pager, m->mem);
    kvi_buf_init(&m->removed_write.bytes, m->mem);
    kvi_buf_init(&m->lost.write.bytes, m->mem);
}

int kvi_membership_open(kvi_membership *m, const kvi_membership_config *config)
{
    kvi_ring *ring;
    int err;

    (void)snprintf(m->local->why, sizeof m->local->why, "no seed has answered yet");
    (void)snprintf(m->serve.why, sizeof m->serve.why, "no voter of the cluster has answered yet");
    m->cluster->why = m->local->why;
    err = reserve_records(m);
    if (!err)
        err = kvi_identity_open(m->identity, config->lsm);
    if (!err)
        err = copy_settings(m, config);
    if (err)
        return err;
    err = read_ring(m, config->lsm, &ring);
    if (!err)
        return open_member(m, config, ring);
    if (err != KV_ENOTFOUND)
        return err;
    if (!config->create || m->identity->copy.ring) {
        if (m->local->join.seed_count == 0)
            return kvi_error_set(KV_EINVAL, "the store does not belong to a cluster yet, and has "
                                            "no seed to join one: set kv_options.seeds");
        m->local->join.at = 0;
        m->client->wants =
            m->local->join.weight == 0 && m->local->has_network && !m->identity->copy.ring;
        m->local->peers->is_client = m->client->wants;
        return KV_OK;
    }
    return kvi_bootstrap_open(m, config);
}

void kvi_membership_close(kvi_membership *m)
{
    KVI_ASSERT(!m->local->next);
    kvi_spaces_close(m);
    kvi_plans_close(m);
    kvi_spread_forget(m);
    kvi_buf_deinit(&m->ring_write.bytes);
    kvi_pager_deinit(&m->rejoin.pager);
    kvi_buf_deinit(&m->removed_write.bytes);
    kvi_buf_deinit(&m->lost.write.bytes);
}
