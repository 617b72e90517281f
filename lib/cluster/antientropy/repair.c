/*
 * Repairs that the application has requested: exchanges (exchange.h) with each node that shares
 * partitions with this one, one after the other. An exchange that was aborted, or that met trees
 * that are not built yet, is repeated until the repair times out. An unreachable node is skipped,
 * but only after PATIENCE_NS, because gossip takes a while to find a node that has just come back.
 */
#include <stdio.h>

#include "cluster/antientropy/exchange.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define RETRY_NS    (50 * KVI_MS_NS)
#define PATIENCE_NS (2 * KVI_SECOND_NS)

static kvi_repair *first_of(const kvi_exchanges *s)
{
    return kvi_list_empty(&s->repairs) ? NULL : KVI_LIST_FIRST(&s->repairs, kvi_repair, link);
}

/* Returns the lowest node id above `after` that shares partitions with this node; 0: none. */
static uint64_t node_after(const kvi_exchanges *s, uint64_t after)
{
    const kvi_cluster *c = s->replica->cluster;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (members[i].node_id > after && members[i].node_id != c->self && !members[i].lost &&
            kvi_trees_compares_any(s->trees, members[i].node_id))
            return members[i].node_id;
    return 0;
}

static uint64_t root_of(const kvi_exchanges *s)
{
    kvi_sum sum;

    if (kvi_trees_sum(s->trees, s->replica->cluster->self, 0, 0, 0, &sum) != KVI_TREES_KNOWN)
        return 0;
    return sum.low ^ sum.high;
}

static void end(kvi_exchanges *s, kvi_repair *repair, int err)
{
    kvi_list_remove(&repair->link);
    if (s->repair == repair)
        s->repair = NULL;
    repair->err = err;
    if (err)
        (void)snprintf(repair->detail, sizeof repair->detail, "%s", kvi_error_detail());
    for (uint64_t node = 0; (node = node_after(s, node)) != 0;)
        repair->nodes++;
    repair->root = root_of(s);
    repair->done(repair);
}

static int judge(const kvi_repair *repair)
{
    if (repair->nodes_skipped > 0)
        return kvi_error_set(
            KV_EUNAVAILABLE,
            "%u of the nodes that have replicas of the same keys cannot be reached",
            (unsigned)repair->nodes_skipped);
    if (repair->counts.failed > 0)
        return kvi_error_set(KV_EUNAVAILABLE, "%llu keys could not be repaired",
                             (unsigned long long)repair->counts.failed);
    return KV_OK;
}

uint64_t kvi_repair_next(kvi_exchanges *s)
{
    const kvi_cluster *c = s->replica->cluster;
    kvi_repair *repair;

    while ((repair = first_of(s)) != NULL) {
        uint64_t node;

        if (repair->retry_ns > c->now_ns)
            return 0;
        if (!kvi_trees_match_ring(s->trees)) { /* out of memory for the new ring's trees */
            repair->retry_ns = c->now_ns + RETRY_NS;
            return 0;
        }
        node = node_after(s, repair->after);
        if (!node && repair->again && repair->nodes_skipped == 0) {
            repair->again = false;
            repair->after = repair->nodes_done = 0;
            continue;
        }
        if (!node) {
            end(s, repair, judge(repair));
            continue;
        }
        if (repair->only != 0 && node != repair->only) {
            repair->after = node;
            continue;
        }
        if (c->reachable(c->user, node)) {
            s->repair = repair;
            return node;
        }
        if (c->now_ns < repair->skip_after_ns) {
            repair->retry_ns = c->now_ns + RETRY_NS;
            return 0;
        }
        repair->after = node;
        repair->nodes_skipped++;
    }
    return 0;
}

void kvi_repair_exchange_ended(kvi_exchanges *s, uint64_t peer, int err,
                               const kvi_exchange_counts *counts)
{
    kvi_repair *repair = s->repair;
    kvi_exchange_counts *sum;

    s->repair = NULL;
    if (!repair)
        return;
    sum = &repair->counts;
    sum->compared += counts->compared;
    sum->different += counts->different;
    sum->received += counts->received;
    sum->sent += counts->sent;
    sum->unknown = counts->unknown;
    /* An incomplete exchange is repeated. Counting its failed keys now would count them twice. */
    if (err || counts->unknown > 0) {
        repair->retry_ns = s->replica->cluster->now_ns + RETRY_NS;
        return;
    }
    sum->failed += counts->failed;
    repair->again |= !repair->copies && repair->nodes_done > 0 && counts->received > 0;
    repair->after = peer;
    repair->nodes_done++;
}

void kvi_repair_tick(kvi_exchanges *s)
{
    const kvi_cluster *c = s->replica->cluster;

    KVI_LIST_EACH_SAFE(l, &s->repairs) {
        kvi_repair *repair = KVI_CONTAINER_OF(l, kvi_repair, link);

        if (c->now_ns >= repair->deadline_ns)
            end(s, repair,
                kvi_error_set(KV_EUNAVAILABLE, "the timeout was over before all nodes were "
                                               "compared; the rest is repaired in the background"));
    }
}

uint64_t kvi_repair_deadline(const kvi_exchanges *s)
{
    uint64_t due = UINT64_MAX;

    KVI_LIST_EACH(l, &s->repairs)
        due = kvi_min_u64(due, KVI_CONTAINER_OF(l, kvi_repair, link)->deadline_ns);
    if (!s->own && first_of(s))
        due = kvi_min_u64(due, first_of(s)->retry_ns);
    return due;
}

/* --- starting and canceling ------------------------------------------------------------------ */

int kvi_repair_begin(kvi_exchanges *s, kvi_repair *repair)
{
    const kvi_cluster *c = s->replica->cluster;

    if (s->replica->closing)
        return kvi_error_set(KV_ECANCELED, "the store is being closed");
    if (!c->ring)
        return kvi_error_set(KV_EUNAVAILABLE, "this node is not a member of a cluster: %s", c->why);
    if (kvi_ring_stage(c->ring) != KVI_RING_SERVING)
        return kvi_error_set(KV_EUNAVAILABLE, "the cluster does not serve yet, as far as this node "
                                              "knows: there is nothing to compare");
    if (s->trees->closing)
        return kvi_error_set(KV_EUNAVAILABLE, "the store was opened without a network");
    repair->deadline_ns = c->now_ns + kvi_min_u64(repair->timeout_ns, UINT64_MAX - c->now_ns);
    repair->skip_after_ns = c->now_ns + kvi_min_u64(repair->timeout_ns / 2, PATIENCE_NS);
    repair->retry_ns = repair->after = 0;
    repair->nodes = repair->nodes_done = repair->nodes_skipped = 0;
    repair->again = false;
    repair->counts = (kvi_exchange_counts){0};
    kvi_list_push_back(&s->repairs, &repair->link);
    return KV_OK;
}

void kvi_repair_cancel(kvi_exchanges *s)
{
    kvi_repair *repair;

    while ((repair = first_of(s)) != NULL)
        end(s, repair, kvi_error_set(KV_ECANCELED, "the store is being closed"));
}
