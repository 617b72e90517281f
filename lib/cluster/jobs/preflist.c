/*
 * The preference list of a key, and the number of replicas that a request needs; see the header.
 *
 * While the ring changes there are two documents, the current one and the target of the change.
 * Reads use one of the two (kvi_ring_for_reads). Writes go to the primaries of both.
 *
 * KV_QUORUM and KV_ALL refer to the replicas that exist; a ring may have fewer members than a
 * keyspace has replicas. An explicit number is taken literally: any value up to the keyspace's n is
 * valid, but that quorum cannot be reached if the ring has fewer members. Each document has its own
 * policy (ring/policy.h). After a change of the policy, a number above n counts as KV_ALL.
 */
#include "cluster/jobs/preflist.h"

#include "cluster/ring/policy.h"
#include "cluster/ring/preference.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Converts a read or write quorum (r or w) to a number of replicas. n: the number of primaries. */
static inline uint8_t number(uint8_t asked, uint8_t policy, unsigned space_n, unsigned n)
{
    unsigned v = asked ? asked : policy;

    return (uint8_t)(v == KV_QUORUM ? n / 2 + 1 : v > space_n ? n : v);
}

static int check_number(const kvi_ring *ring, const kvi_ring_space *s, uint8_t asked,
                        const char *name)
{
    if (asked <= s->policy.n || asked == KV_QUORUM || asked == KV_ALL ||
        kvi_ring_policy_is_changed(ring, s->id))
        return KV_OK;
    return kvi_error_set(KV_EINVAL, "%s is %u, more than the keyspace's n of %u", name, asked,
                         s->policy.n);
}

/* A ring change has an old and a new ring document, and reads use one of them. Returns the other
 * one; NULL if no change is in progress. */
static const kvi_ring *other_of(const kvi_ring *ring)
{
    const kvi_ring *target = kvi_ring_target(ring);

    return target && kvi_ring_for_reads(ring) == target ? ring : target;
}

int kvi_preflist_init(const kvi_cluster *cluster, uint32_t space, uint8_t r, uint8_t w,
                      kvi_preflist *out)
{
    const kvi_ring *ring = cluster->ring, *other = other_of(ring);
    const kvi_ring_space *s = kvi_cluster_space_of(cluster, space);

    if (!s)
        return kvi_cluster_no_space_error(cluster, space);
    if (KVI_UNLIKELY(s->policy.mode == KV_SERIALIZABLE))
        return kvi_ring_serializable_error();
    if ((r | w) != 0 && (check_number(ring, s, r, "r") || check_number(ring, s, w, "w")))
        return KV_EINVAL;
    out->epoch = kvi_ring_epoch(ring);
    out->returned_ns = cluster->returned_ns;
    out->token = 0;
    out->other_n = out->other_w = 0;
    if (KVI_UNLIKELY(other != NULL)) {
        const kvi_ring_policy *policy = &kvi_ring_space_of(other, space)->policy;

        out->other_n = (uint8_t)kvi_ring_effective_n(other, policy->n);
        out->other_w = number(w, policy->w, policy->n, out->other_n);
        ring = kvi_ring_for_reads(ring);
        s = kvi_ring_space_of(ring, space);
    }
    out->n = (uint8_t)kvi_ring_effective_n(ring, s->policy.n);
    out->r = number(r, s->policy.r, s->policy.n, out->n);
    out->w = number(w, s->policy.w, s->policy.n, out->n);
    out->count = out->holders = 0;
    memset(out->lists, 0, sizeof out->lists);
    return KV_OK;
}

void kvi_preflist_fill(const kvi_cluster *cluster, uint64_t token, kvi_preflist *preflist)
{
    /* If preference lists have a bounded length, all keyspaces must get the same list, whatever
     * their n. So walk the ring with the maximum n. */
    bool bounded = kvi_preference_is_bounded(cluster->ring);

    preflist->token = token;
    preflist->count = (uint8_t)kvi_ring_walk(
        kvi_ring_for_reads(cluster->ring), kvi_ring_partition(cluster->ring, token),
        bounded ? KVI_RING_N_MAX : preflist->n, preflist->nodes,
        bounded ? KVI_PREFERENCE_MAX : KVI_RING_LIST_MAX);
    preflist->holders = preflist->n;
    KVI_ASSERT(preflist->count >= preflist->n);
}

/* Moves the node at index `from` to index `to`, which is not higher. */
static void move_up(kvi_preflist *preflist, unsigned from, unsigned to)
{
    uint64_t node = preflist->nodes[from];

    memmove(&preflist->nodes[to + 1], &preflist->nodes[to], (from - to) * sizeof *preflist->nodes);
    preflist->nodes[to] = node;
}

/* During a ring change, reads use one of the two ring documents, and writes use both. Adds a
 * primary of the document that reads do not use. */
static void add_holder(kvi_preflist *preflist, uint64_t node)
{
    unsigned at = kvi_preflist_index(preflist, node);

    if (at >= preflist->holders) {
        if (at == preflist->count)
            preflist->nodes[preflist->count++] = node;
        move_up(preflist, at, preflist->holders);
        at = preflist->holders++;
        preflist->lists[at] = 0;
    }
    preflist->lists[at] |= KVI_PREFLIST_OTHER;
}

/* Removes fallback replicas that are leaving the ring, because new hints would delay their
 * departure. */
static void drop_leaving(const kvi_cluster *cluster, kvi_preflist *preflist)
{
    unsigned kept = preflist->holders;

    for (unsigned i = kept; i < preflist->count; i++)
        if (!kvi_cluster_leaves(cluster, preflist->nodes[i]))
            preflist->nodes[kept++] = preflist->nodes[i];
    preflist->count = (uint8_t)kept;
}

/* Removes primaries that were declared lost, so that no write waits or keeps hints for them. At
 * least w primaries remain in each ring document. */
static void drop_lost(const kvi_cluster *cluster, kvi_preflist *preflist)
{
    unsigned reads = preflist->n, others = preflist->other_n, i = 0;

    while (i < preflist->holders) {
        bool read = preflist->lists[i] & KVI_PREFLIST_READS,
             other = preflist->lists[i] & KVI_PREFLIST_OTHER;

        if (!kvi_ring_is_lost(cluster->ring, preflist->nodes[i]) ||
            (read && reads <= preflist->w) || (other && others <= preflist->other_w)) {
            i++;
            continue;
        }
        reads -= read;
        others -= other;
        preflist->holders--;
        preflist->count--;
        memmove(&preflist->lists[i], &preflist->lists[i + 1], preflist->holders - i);
        memmove(&preflist->nodes[i], &preflist->nodes[i + 1],
                (preflist->count - i) * sizeof *preflist->nodes);
    }
}

static void add_other(const kvi_cluster *cluster, const kvi_ring *other, kvi_preflist *preflist)
{
    uint64_t more[KVI_RING_N_MAX];

    KVI_ASSERT(preflist->other_n > 0 && preflist->holders == preflist->n);
    kvi_ring_walk(other, kvi_ring_partition(other, preflist->token), preflist->other_n, more,
                  preflist->other_n);
    for (unsigned i = 0; i < preflist->other_n; i++)
        add_holder(preflist, more[i]);
    drop_leaving(cluster, preflist);
}

void kvi_preflist_add_fallbacks(const kvi_cluster *cluster, kvi_preflist *preflist)
{
    const kvi_ring *other = other_of(cluster->ring);

    memset(preflist->lists, KVI_PREFLIST_READS, preflist->n);
    if (other)
        add_other(cluster, other, preflist);
    drop_lost(cluster, preflist);
}

/* --- whether a quorum is possible ------------------------------------------------------------- */

bool kvi_preflist_is_quorum(const kvi_preflist *preflist, uint32_t nodes)
{
    unsigned lacks = preflist->w, other_lacks = preflist->other_w, shared = 0;

    for (unsigned i = 0; i < preflist->holders; i++) {
        unsigned lists = preflist->lists[i];

        if (nodes >> i & 1) {
            lacks -= lacks > 0 && lists & KVI_PREFLIST_READS;
            other_lacks -= other_lacks > 0 && lists & KVI_PREFLIST_OTHER;
        } else {
            shared += lists == (KVI_PREFLIST_READS | KVI_PREFLIST_OTHER);
        }
    }
    if (lacks + other_lacks == 0)
        return true;
    /* A fallback replica counts for both quorums if it replaces a node that is both an old and a
     * new primary. */
    return preflist->w <= preflist->n && preflist->other_w <= preflist->other_n &&
           lacks + other_lacks <= kvi_count_bits(nodes >> preflist->holders) +
                                      kvi_min_size(shared, kvi_min_size(lacks, other_lacks));
}

int kvi_preflist_check_reachable(const kvi_cluster *cluster, const kvi_preflist *preflist)
{
    uint32_t living = 0;

    for (unsigned i = 0; i < preflist->count; i++)
        living |= (uint32_t)!kvi_node_dead(cluster, preflist->nodes[i]) << i;
    /* If the ring has fewer members than w, do not fail: the write waits for members to join. */
    if (preflist->w > preflist->n || preflist->other_w > preflist->other_n ||
        kvi_preflist_is_quorum(preflist, living))
        return KV_OK;
    return kvi_preflist_unavailable_error(
        cluster, preflist, "w", preflist->w > preflist->other_w ? preflist->w : preflist->other_w);
}

int kvi_preflist_unavailable_error(const kvi_cluster *cluster, const kvi_preflist *preflist,
                                   const char *name, unsigned wanted)
{
    unsigned replicas = preflist->n > preflist->holders ? preflist->n : preflist->holders, dead = 0;
    const kvi_ring_member *first = NULL;

    for (unsigned i = 0; i < preflist->count; i++) {
        if (!kvi_node_dead(cluster, preflist->nodes[i]))
            continue;
        cluster->want_member(cluster->user, preflist->nodes[i]);
        if (!first)
            first = kvi_ring_member_of(cluster->ring, preflist->nodes[i]);
        dead += i < replicas;
    }
    return kvi_error_set(KV_EUNAVAILABLE,
                         "%s is %u, but too few replicas are alive: %u of %u are dead, such as %s",
                         name, wanted, dead, replicas, first ? first->address : "a former member");
}

int kvi_preflist_not_serving_error(const kvi_cluster *cluster)
{
    if (cluster->ring && kvi_ring_stage(cluster->ring) == KVI_RING_SERVING)
        return kvi_cluster_starting_error(cluster);
    return kvi_error_set(KV_EUNAVAILABLE, "%s: %s",
                         cluster->ring ? "the cluster does not serve yet"
                                       : "this node is not a member of a cluster",
                         cluster->why);
}

bool kvi_preflist_has_moved(const kvi_cluster *cluster, uint32_t space, uint8_t r,
                            const kvi_preflist *old)
{
    kvi_preflist now;
    unsigned same = 0;

    if (kvi_preflist_init(cluster, space, r, 0, &now) != KV_OK)
        return false; /* the keyspace was dropped */
    kvi_preflist_fill(cluster, old->token, &now);
    for (unsigned i = 0; i < now.n; i++)
        same += kvi_preflist_index(old, now.nodes[i]) < old->n;
    return same != now.n || same != old->n || now.r > old->r;
}
