/*
 * The members and the voters of the commit log, as the ring document has them (commit_log.h,
 * "Order").
 */
#include "cluster/commits/impl.h"

#define BACKLOG_MAX     ((size_t)2 << 20)
#define BACKLOG_DIVISOR 16u /* a backlog is also limited to 1/16 of the memory budget */

bool kvi_members_update(kvi_commit_log *log)
{
    const kvi_ring *ring = log->cluster->ring;
    const kvi_ring_member *all;
    kvi_commit_member *members;
    uint32_t count, kept = 0;

    if (!ring || kvi_ring_epoch(ring) == log->voters.epoch)
        return false;
    all = kvi_ring_members(ring, &count);
    members = kvi_mem_zalloc(log->mem, count, sizeof *members);
    if (!members || kvi_electorate_find(log->cluster, KVI_RING_SPACE_DEFAULT, 0, &log->voters)) {
        kvi_mem_free(log->mem, members);
        kvi_commits_due(log, log->cluster->now_ns + 10 * KVI_MS_NS);
        return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        const kvi_commit_member *old = kvi_members_find(log, all[i].node_id);

        /* A member that was replaced while it was away still votes until that ring change ends. */
        if (!all[i].lost && (!all[i].missed || kvi_members_bit(log, all[i].node_id)))
            members[kept++] = old ? *old : (kvi_commit_member){.node = all[i].node_id};
    }
    kvi_mem_free(log->mem, log->members);
    log->members = members;
    log->member_count = kept;
    log->epoch_ns = log->cluster->now_ns;
    return true;
}

bool kvi_members_ready(const kvi_commit_log *log)
{
    const kvi_cluster *c = log->cluster;

    return kvi_cluster_serves(c) && c->status == KVI_STATUS_SERVING &&
           log->voters.epoch == kvi_ring_epoch(c->ring);
}

kvi_commit_member *kvi_members_find(const kvi_commit_log *log, uint64_t node)
{
    for (uint32_t i = 0; i < log->member_count; i++)
        if (log->members[i].node == node)
            return &log->members[i];
    return NULL;
}

uint32_t kvi_members_bit(const kvi_commit_log *log, uint64_t node)
{
    for (unsigned i = 0; i < log->voters.count; i++)
        if (log->voters.nodes[i] == node)
            return UINT32_C(1) << i;
    return 0;
}

bool kvi_members_are_majority(const kvi_commit_log *log, uint32_t voters)
{
    for (unsigned i = 0; i < KVI_PAXOS_GROUPS; i++) {
        uint32_t group = log->voters.groups[i].members;

        if (group && kvi_count_bits(group & voters) <= kvi_count_bits(group) / 2)
            return false;
    }
    return true;
}

bool kvi_members_have_majority(const kvi_commit_log *log)
{
    for (unsigned i = 0; i < KVI_PAXOS_GROUPS; i++) {
        uint32_t group = log->voters.groups[i].members;

        if (group && log->voters.living[i] <= kvi_count_bits(group) / 2)
            return false;
    }
    return true;
}

bool kvi_members_is_reachable(const kvi_commit_log *log, uint64_t node)
{
    return kvi_members_find(log, node) && log->cluster->reachable(log->cluster->user, node);
}

bool kvi_members_has_backlog(const kvi_commit_log *log, uint64_t node, size_t besides)
{
    const kvi_cluster *c = log->cluster;

    return c->backlog_bytes &&
           c->backlog_bytes(c->user, node) >=
               besides + kvi_min_size(BACKLOG_MAX, log->budget->limit / BACKLOG_DIVISOR);
}

bool kvi_members_quorum_is_reachable(const kvi_commit_log *log)
{
    uint32_t voters = 0;

    for (unsigned i = 0; i < log->voters.count; i++)
        if (kvi_members_is_reachable(log, log->voters.nodes[i]))
            voters |= UINT32_C(1) << i;
    return kvi_electorate_is_quorum(&log->voters, voters);
}

uint64_t kvi_members_round_trip_ns(const kvi_commit_log *log)
{
    const kvi_cluster *c = log->cluster;
    uint64_t longest = 0;

    for (unsigned i = 0; i < log->voters.count; i++)
        if (log->voters.nodes[i] != c->self && c->reachable(c->user, log->voters.nodes[i]))
            longest = kvi_max_u64(longest, c->round_trip_ns(c->user, log->voters.nodes[i]));
    return kvi_min_u64(longest, KVI_SECOND_NS);
}

kvi_wire_copy_state kvi_members_own_state(const kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    const kvi_vote_record *vote = &log->acceptor.vote;

    return (kvi_wire_copy_state){.restored = vote->restored,
                                 .whole = kvi_commits_is_whole(log),
                                 .era = head->era,
                                 .number = head->number,
                                 .commit_id = head->id,
                                 .promised_counter = vote->promised.counter,
                                 .promised_node = vote->promised.node};
}
