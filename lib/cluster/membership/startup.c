/*
 * A starting member first checks that its ring document is the newest, because its directory may be
 * an old copy. With an old document it could wrongly act as the only voter or replica.
 *
 * 1. While the node asks the members which of its writes they know to have been synced
 *    (identity/watermarks.h), it also asks its seeds for their epochs (question.c). A restored
 *    backup that is on probation (identity/probation.h) also asks its members for their epochs.
 * 2. If a seed or member reports a higher epoch, the node is *behind* until it has adopted a
 *    document of that epoch. There is no time limit. Meanwhile it serves no request, and neither
 *    proposes nor votes.
 * 3. If a member at that epoch remembers a watermark whose writes the directory has, the directory
 *    is intact, and the node was only away. The node may then stay one epoch behind, because
 *    deciding the last document may still need its vote. A backup whose original runs (a restore
 *    drill, identity/probation.h) does not wait at all.
 * 4. The only member of a ring has decided each document itself. If it is behind, it must be an old
 *    copy, and stops. It does so even with KV_RESTORED, because its document lists no other member
 *    whose backup could be restored with it.
 * 5. A seed may be the only way to the other side of a fork (history.c). So the node keeps asking
 *    its seeds as long as it reports a fork.
 * 6. A backup on probation may have heard the higher epoch from the cluster that it was taken from.
 *    Once a member or the ring document has its new address, the backup belongs with the restored
 *    nodes, and awaits the document from them. It must not contact the node that reported the
 *    epoch, because the original cluster would accept the backup and its writes.
 * 7. A copy of a ring's only member keeps its identity if no seed reports a newer ring
 *    (identity/directory.h, 4). It then records that the directory is its own. If the copy runs at
 *    another address than its original, it first writes its ring document under a new UUID. After a
 *    crash between the two writes, the next session repeats both.
 *
 * All functions run on the node's owner thread.
 */
#include "cluster/membership/impl.h"

/* How long a starting node waits for a seed whose connection has not failed, after its wait for the
 * members. Such a seed may never answer, like a stopped process. An ordinary start must end within
 * the default timeout of its first request.
 *
 * A node that starts from a backup knows that its data is old, so it waits longer, with or without
 * KV_RESTORED. The longer wait requires KV_TRANSPORT_REPORTS. Without failure reports, every seed
 * that has not started would cost the full wait, and the backups of a cluster would not find each
 * other in time (identity/probation.h). */
#define SEEDS_NS        (3 * KVI_SECOND_NS)
#define BACKUP_SEEDS_NS (29 * KVI_SECOND_NS)

void kvi_startup_heard(kvi_membership *m, const kvi_wire_header *h, const char *address)
{
    if (m->cluster->status != KVI_STATUS_CHECKING || m->startup.settling ||
        h->from_node == m->cluster->self ||
        h->epoch <= kvi_max_u64(kvi_ring_epoch(m->ring), m->startup.epoch) ||
        memcmp(h->uuid, kvi_ring_uuid(m->ring), sizeof h->uuid) != 0)
        return;
    m->startup.epoch = h->epoch;
    m->startup.informant = h->from_node;
    memcpy(m->startup.address, address, strlen(address) + 1);
}

static void skip_seed(kvi_membership *m, const char *address)
{
    for (uint32_t i = 0; m->startup.seeds != 0 && i < m->local->join.seed_count; i++)
        if (strcmp(m->local->join.seeds[i], address) == 0)
            m->startup.seeds &= ~(UINT64_C(1) << i);
}

/* Stops waiting for a seed whose connection has failed. There is one exception. If the failure
 * comes after the wait for the members has ended, it is a timeout, and the seed may only be slow.
 * If this node is the only member of its ring, it keeps waiting for such a seed, because only a
 * seed can reveal that this node is outdated. */
void kvi_startup_seed_failed(kvi_membership *m, const char *address)
{
    uint32_t members = 0;

    if (m->startup.seeds != 0 && m->startup.seeds_until_ns != 0)
        (void)kvi_ring_members(m->ring, &members);
    if (members != 1)
        skip_seed(m, address);
}

/** Sets the deadline for the seeds' answers, and stops waiting for the seeds that are members,
 *  because the wait for members has timed out already. */
static void keep_only_pending_seeds(kvi_membership *m)
{
    const kvi_peers *peers = m->local->peers;
    bool backup = m->decisions->watermarks->restored || m->identity->directory.unchecked;
    bool reports = peers->transport->flags & KV_TRANSPORT_REPORTS;

    m->startup.seeds_until_ns =
        m->cluster->now_ns + (backup && reports ? BACKUP_SEEDS_NS : SEEDS_NS);
    KVI_MAP_EACH(i, &peers->map)
        skip_seed(m, ((const kvi_peer *)kvi_map_at(&peers->map, i)->value)->address);
}

static bool awaits_seeds(kvi_membership *m, bool send, bool late)
{
    const kvi_map *peers = &m->local->peers->map;

    if (late && m->startup.seeds_until_ns == 0)
        keep_only_pending_seeds(m);
    if (late && (m->cluster->now_ns >= m->startup.seeds_until_ns || m->startup.epoch != 0))
        return false;
    for (uint32_t i = 0; send && i < m->local->join.seed_count; i++)
        if (m->startup.seeds >> i & 1 && !kvi_question_send(m, m->local->join.seeds[i], i))
            m->startup.seeds &= ~(UINT64_C(1) << i);
    for (uint32_t i = 0; send && m->identity->probation.on && i < peers->count; i++) {
        const kvi_peer *peer = kvi_map_at(peers, i)->value;

        if (!peer->distant && !peer->unreachable)
            (void)kvi_question_send(m, peer->address, KVI_SEEDS_MAX);
    }
    return m->startup.seeds != 0;
}

/** This node runs on a copied directory of a ring's only member. Makes the node independent of that
 *  original, with one write per call. If the node has a new address, it first writes its ring
 *  document under a new UUID. Then it records that the directory is its own. After a failure, the
 *  next call repeats the write. */
static void settle(kvi_membership *m)
{
    uint8_t uuid[KVI_WIRE_UUID_LEN];
    kvi_ring *renamed = NULL;

    m->startup.settling = true;
    if (!m->identity->directory.needs_new_uuid)
        kvi_identity_record_directory(m->identity);
    else if (m->local->rand->fill(m->local->rand, uuid, sizeof uuid) ||
             kvi_ring_rename(m->ring, uuid, &renamed) || !kvi_document_write(m, renamed))
        kvi_ring_free(renamed);
}

bool kvi_startup_ask(kvi_membership *m, bool send, bool late)
{
    if (!m->startup.settling && awaits_seeds(m, send, late))
        return true;
    if (!m->identity->directory.unchecked || m->startup.epoch != 0)
        return false;
    if (send)
        settle(m);
    return true;
}

static bool is_behind(const kvi_membership *m)
{
    bool intact = m->decisions->watermarks->vouched_epoch >= m->startup.epoch;

    return m->startup.epoch > kvi_ring_epoch(m->ring) + intact &&
           !m->identity->probation.original_runs;
}

void kvi_startup_asked(kvi_membership *m)
{
    uint32_t members;

    (void)kvi_ring_members(m->ring, &members);
    m->startup.seeds = 0;
    if (members == 1 && m->startup.epoch != 0) {
        kvi_duplicate_outdated(m->identity, 0, m->startup.address, true);
    } else if (is_behind(m)) {
        kvi_status_set(&m->cluster->status, KVI_STATUS_BEHIND);
        kvi_local_log(m->local, KV_LOG_INFO, "awaits-newer-ring",
                      kvi_log_number("epoch", m->startup.epoch),
                      kvi_log_text("address", m->startup.address));
    } else {
        m->meeting.check_was_silent = !m->decisions->watermarks->any_heard;
        m->meeting.check_timed_out =
            m->cluster->now_ns >= m->decisions->watermarks->wait_until_ns &&
            !m->meeting.check_was_silent;
        kvi_meeting_begin(m);
    }
    kvi_timers_invalidate(m->cluster);
    kvi_changes_decide_next(m->decisions);
}

static uint64_t due_ns(const void *module)
{
    const kvi_membership *m = module;

    if (m->cluster->status != KVI_STATUS_BEHIND)
        return m->ring && m->startup.ping_at < m->local->forked_until_ns ? m->startup.ping_at
                                                                         : UINT64_MAX;
    return is_behind(m) ? m->startup.ping_at : 0;
}

static void tick(void *module)
{
    kvi_membership *m = module;

    m->startup.ping_at = m->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    if (m->cluster->status != KVI_STATUS_BEHIND) {
        m->startup.ping_at = m->cluster->now_ns + KVI_FORK_REPORT_NS / 5;
        for (uint32_t i = 0; i < m->local->join.seed_count && !kvi_local_is_out(m->local); i++)
            if (kvi_seeds_is_other(m, i))
                (void)kvi_question_send(m, m->local->join.seeds[i], i);
    } else if (!is_behind(m)) {
        m->startup.epoch = 0;
        m->local->port->directory_checked(m->local->user);
    } else if (m->startup.address[0] != '\0' && !m->identity->probation.on &&
               m->identity->probation.known_epoch == 0) {
        /* Ping the node that reported the higher epoch. Use its address, because that node may not
         * be in this node's old ring. Its answer brings the newer document. */
        kvi_gossip_ping_address(m->local->gossip, m->cluster->now_ns, m->startup.address,
                                m->local->gossip_port);
    }
}

const kvi_timer kvi_startup_timer = {.due_ns = due_ns, .run = tick};
