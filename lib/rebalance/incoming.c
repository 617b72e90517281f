/*
 * Fetches the incoming partitions; see the header for the contract.
 */
#include "rebalance/incoming.h"

#include "base/check.h"
#include "base/error.h"

static const kvi_backoff BACKOFF = {.first_ns = KVI_INCOMING_PAUSE_NS,
                                    .max_ns = KVI_INCOMING_PAUSE_MAX_NS};

static const kvi_cluster *cluster_of(const kvi_incoming *m)
{
    return m->replica->cluster;
}

/* --- choosing partitions ---------------------------------------------------------------------- */

static bool is_gained(const kvi_ring *ring, uint32_t partition, unsigned n, uint64_t self)
{
    return kvi_ring_is_primary(kvi_ring_target(ring), partition, n, self) &&
           !kvi_ring_is_primary(ring, partition, n, self);
}

/* Returns true if this node fetches the partition from `node`. A missed member is left out: it
 * sends its data when it returns, and the plan does not wait for that. */
static bool is_donor(const kvi_ring *ring, uint32_t partition, unsigned n, uint64_t node)
{
    return !kvi_ring_is_lost_or_missed(ring, node) && kvi_ring_is_primary(ring, partition, n, node);
}

/* Counts the partitions that this node gains in a keyspace with n replicas. */
static uint64_t count_gained(const kvi_ring *ring, unsigned n, uint64_t self)
{
    uint64_t count = 0;

    for (uint32_t p = 0; p >> kvi_ring_bits(ring) == 0; p++)
        count += is_gained(ring, p, n, self);
    return count;
}

/* Counts them for all keyspaces. Keyspaces with the same n have the same owners. */
static uint64_t count_all(const kvi_ring *ring, uint64_t self)
{
    uint64_t gained[KVI_RING_N_MAX + 1], sum = 0;
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);

    for (unsigned n = 0; n <= KVI_RING_N_MAX; n++)
        gained[n] = UINT64_MAX;
    for (uint32_t i = 0; i < count; i++) {
        unsigned n = spaces[i].policy.n;

        if (gained[n] == UINT64_MAX)
            gained[n] = count_gained(ring, n, self);
        sum += gained[n];
    }
    return sum;
}

/* Returns true if the ring has a plan that has not turned yet (ring/ring.h). Otherwise there is
 * nothing to fetch. */
static bool is_wanted(const kvi_ring *ring)
{
    return ring && kvi_ring_target(ring) && !kvi_ring_is_turned(ring);
}

/* Starts again if the ring has changed. */
static void follow(kvi_incoming *m)
{
    const kvi_cluster *c = cluster_of(m);
    uint64_t start_epoch = m->start_epoch;

    if (!is_wanted(c->ring) || m->epoch == kvi_ring_epoch(c->ring))
        return;
    *m = (kvi_incoming){.replica = m->replica, .sync = m->sync, .relay = m->relay};
    m->start_epoch = start_epoch;
    m->epoch = kvi_ring_epoch(c->ring);
    m->all = count_all(c->ring, c->self);
}

static bool is_in_progress(const kvi_incoming *m)
{
    const kvi_ring *ring = cluster_of(m)->ring;

    return is_wanted(ring) && m->start_epoch == kvi_ring_epoch(ring) &&
           (m->epoch != m->start_epoch || m->done < m->all);
}

/* Finds the next partitions, as far as one step allows. */
static void find_ranges(kvi_incoming *m)
{
    const kvi_cluster *c = cluster_of(m);
    unsigned bits = kvi_ring_bits(c->ring);
    uint32_t spaces, checked = 0;
    const kvi_ring_space *space = kvi_ring_spaces(c->ring, &spaces);

    m->donor = 0;
    while (m->next_space < spaces && m->count < KVI_EXCHANGE_REQUEST_RANGES &&
           checked++ < KVI_INCOMING_STEP_PARTITIONS) {
        uint32_t p = m->next_partition++;

        if (is_gained(c->ring, p, space[m->next_space].policy.n, c->self))
            m->ranges[m->count++] = (kvi_exchange_range){.space = space[m->next_space].id,
                                                         .level = (uint8_t)bits,
                                                         .itself = true,
                                                         .index = p};
        if (m->next_partition >> bits) {
            m->next_partition = 0;
            m->next_space++;
        }
    }
}

/* --- exchanges -------------------------------------------------------------------------------- */

static uint32_t ranges_of(const kvi_incoming *m, uint64_t donor,
                          kvi_exchange_range out[KVI_EXCHANGE_REQUEST_RANGES])
{
    const kvi_ring *ring = cluster_of(m)->ring;
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->count; i++) {
        const kvi_ring_space *space = kvi_ring_space_of(ring, m->ranges[i].space);

        if (space && is_donor(ring, (uint32_t)m->ranges[i].index, space->policy.n, donor))
            out[count++] = m->ranges[i];
    }
    return count;
}

/* Returns true if for each of these partitions another old owner has what this donor had. If not,
 * *rest is the first partition without such an owner. */
static bool is_relayed(const kvi_incoming *m, uint64_t donor, kvi_exchange_range *rest)
{
    const kvi_relay *relay = m->relay;
    const kvi_ring *ring = cluster_of(m)->ring;
    kvi_exchange_range ranges[KVI_EXCHANGE_REQUEST_RANGES];
    uint32_t count = ranges_of(m, donor, ranges), members;
    const kvi_ring_member *member = kvi_ring_members(ring, &members);

    for (uint32_t i = 0; i < count; i++) {
        unsigned n = kvi_ring_space_of(ring, ranges[i].space)->policy.n;
        uint32_t k = 0;

        while (k < members && !(kvi_relay_has(relay, m->epoch, donor, member[k].node_id) &&
                                is_donor(ring, (uint32_t)ranges[i].index, n, member[k].node_id)))
            k++;
        if (k == members) {
            *rest = ranges[i];
            return false;
        }
    }
    return true;
}

/* The donor does not answer this node: asks another old owner, which may reach it. */
static void ask_relay(const kvi_incoming *m, uint64_t donor)
{
    const kvi_cluster *c = cluster_of(m);
    uint64_t nodes[KVI_RING_N_MAX];
    uint32_t members, count = 0;
    const kvi_ring_member *member = kvi_ring_members(c->ring, &members);
    kvi_exchange_range range;
    unsigned n;

    if (is_relayed(m, donor, &range))
        return;
    n = kvi_ring_space_of(c->ring, range.space)->policy.n;
    for (uint32_t i = 0; i < members && count < KVI_RING_N_MAX; i++) {
        uint64_t node = member[i].node_id;

        if (node != donor && is_donor(c->ring, (uint32_t)range.index, n, node) &&
            c->reachable(c->user, node) && kvi_cluster_has(c, node, KVI_FEATURE_COMPARE))
            nodes[count++] = node;
    }
    if (count > 0)
        kvi_relay_ask(m->relay, m->epoch, donor, nodes, count);
}

/* Returns the lowest donor of these partitions above `after`; 0: there is none. */
static uint64_t donor_after(const kvi_incoming *m, uint64_t after)
{
    const kvi_ring *ring = cluster_of(m)->ring;
    uint64_t lowest = 0;

    for (uint32_t i = 0; i < m->count; i++) {
        unsigned n = kvi_ring_space_of(ring, m->ranges[i].space)->policy.n;
        uint64_t nodes[KVI_RING_N_MAX];
        unsigned count = kvi_ring_walk(ring, (uint32_t)m->ranges[i].index, n, nodes, n);

        for (unsigned k = 0; k < count; k++)
            if (nodes[k] > after && (lowest == 0 || nodes[k] < lowest) &&
                !kvi_ring_is_lost_or_missed(ring, nodes[k]))
                lowest = nodes[k];
    }
    return lowest;
}

/* Returns the lowest donor above the last one; 0: these partitions are complete. */
static uint64_t next_donor(const kvi_incoming *m)
{
    uint64_t donor = donor_after(m, m->donor);
    kvi_exchange_range rest;

    while (donor != 0 && is_relayed(m, donor, &rest))
        donor = donor_after(m, donor);
    return donor;
}

/* Pauses after a failure. donor: the node that did not answer, if err is KV_EUNAVAILABLE. */
static void pause_for(kvi_incoming *m, int err, uint64_t donor)
{
    uint64_t before = m->unreached, now_ns = cluster_of(m)->now_ns;

    m->err = err;
    m->unreached = err == KV_EUNAVAILABLE ? donor : 0;
    if (m->unreached != before)
        m->unreached_ns = now_ns;
    if (m->unreached != 0 && now_ns - m->unreached_ns >= KVI_RELAY_PATIENCE_NS)
        ask_relay(m, donor);
    kvi_retry_tried(&m->retry, BACKOFF, now_ns);
}

static uint64_t next(void *user)
{
    kvi_incoming *m = user;
    const kvi_cluster *c = cluster_of(m);
    uint64_t donor;

    follow(m);
    if (!is_in_progress(m) || !kvi_retry_is_due(&m->retry, c->now_ns))
        return 0;
    if (!kvi_trees_match_ring(m->sync->trees)) {
        pause_for(m, KV_ENOMEM, 0);
        return 0;
    }
    if (m->count == 0)
        find_ranges(m);
    donor = m->count > 0 ? next_donor(m) : 0;
    if (donor == 0) {
        m->done += m->count;
        m->count = 0;
        return 0;
    }
    if (c->reachable(c->user, donor))
        return donor;
    pause_for(m, KV_EUNAVAILABLE, donor);
    return 0;
}

static void ended(void *user, uint64_t donor, int err, const kvi_exchange_counts *counts)
{
    kvi_incoming *m = user;
    const kvi_ring *ring = cluster_of(m)->ring;

    if (!ring || m->epoch != kvi_ring_epoch(ring))
        return;
    m->bytes += counts->bytes;
    if (err || counts->failed > 0 || counts->unknown > 0) {
        pause_for(m, err ? err : counts->failed > 0 ? KV_EUNAVAILABLE : KV_EBUSY, donor);
        m->without_trees =
            m->without_trees || (counts->unknown > 0 && m->retry.pause_ns == BACKOFF.max_ns);
        return;
    }
    m->err = KV_OK;
    m->unreached = 0;
    kvi_retry_forgive(&m->retry);
    m->donor = m->relayed ? 0 : donor;
    m->relayed = false;
}

void kvi_incoming_relayed(kvi_incoming *m)
{
    m->donor = 0;
    m->relayed = true; /* also if one of them is being asked */
    kvi_retry_reset(&m->retry);
}

static uint64_t deadline(void *user)
{
    const kvi_incoming *m = user;

    return is_in_progress(m) ? m->retry.due_ns : UINT64_MAX;
}

static uint32_t ranges(void *user, uint64_t donor,
                       kvi_exchange_range out[KVI_EXCHANGE_REQUEST_RANGES])
{
    return ranges_of(user, donor, out);
}

static bool by_keys(void *user)
{
    return ((const kvi_incoming *)user)->without_trees;
}

void kvi_incoming_init(kvi_incoming *m, kvi_replica *r, kvi_exchange *sync, kvi_relay *relay)
{
    *m = (kvi_incoming){.replica = r, .sync = sync, .relay = relay};
    sync->incoming = (kvi_exchange_source){.user = m,
                                           .next = next,
                                           .ranges = ranges,
                                           .ended = ended,
                                           .deadline = deadline,
                                           .by_keys = by_keys};
}

/* --- for the node ----------------------------------------------------------------------------- */

void kvi_incoming_start(kvi_incoming *m)
{
    if (cluster_of(m)->ring)
        m->start_epoch = kvi_ring_epoch(cluster_of(m)->ring);
}

void kvi_incoming_progress(const kvi_incoming *m, kvi_rebalance_progress *out)
{
    const kvi_ring *ring = cluster_of(m)->ring;

    *out = (kvi_rebalance_progress){.epoch = ring ? kvi_ring_epoch(ring) : 0};
    out->complete = ring != NULL;
    if (!is_wanted(ring))
        return;
    out->complete = m->epoch == out->epoch && m->start_epoch == out->epoch && m->done == m->all;
    if (m->epoch != out->epoch)
        return;
    out->partitions_all = m->all;
    out->partitions_done = m->done;
    out->bytes_done = m->bytes;
    out->bytes_all = m->done > 0 ? m->bytes / m->done * m->all : 0;
    out->err = m->err;
    out->unreached = m->err ? m->unreached : 0;
}
