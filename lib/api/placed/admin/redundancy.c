/*
 * Counts the replicas that remain after changes of the ring; see the header for the rules.
 */
#include "api/placed/admin/redundancy.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/placed/admin/checkup.h"
#include "api/placed/admin/plan_estimate.h"
#include "cluster/ring/loss.h"
#include "system/base/struct_size.h"

/** How many replicas of one partition are left, and how many of those are running. */
typedef struct replica_count {
    uint8_t left, running;
} replica_count;

static size_t index_of(const kvi_checkup *c, uint64_t node)
{
    return kvi_api_status_index(&(kvi_member_statuses){c->statuses, c->count}, node);
}

static int assume_losses(kvi_checkup *c, const kv_plan *plan)
{
    for (size_t i = 0; i < plan->change_count; i++) {
        const kv_ring_change *change = &plan->changes[i];
        size_t at = index_of(c, change->node);

        if (at == c->count && change->what != KV_RING_POLICY)
            return kvi_error_set(KV_ENOENT, "node %016" PRIx64 " is not a member", change->node);
        if (change->what == KV_RING_LOSE)
            c->members[at].state = KV_MEMBER_LOST;
    }
    return KV_OK;
}

static bool keeps_majority(const kvi_checkup *c)
{
    uint32_t count, left = 0;
    const uint64_t *voters = kvi_ring_voters(c->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        left += c->members[index_of(c, voters[i])].state != KV_MEMBER_LOST;
    return left > count / 2;
}

/** Marks the nodes named in `plan` as lost in c->ring, one after the other. A loss may abort the
 *  ring change in progress in c->ring. Stops once none is in progress. */
static int assume_abort(kvi_checkup *c, const kv_plan *plan)
{
    for (size_t i = 0; i < plan->change_count && kvi_ring_target(c->ring); i++) {
        kvi_ring *next = NULL;
        int err = kvi_ring_lose(c->ring, plan->changes[i].node, &next);

        if (err)
            return err;
        if (next) {
            kvi_ring_free(c->ring);
            c->ring = next;
        }
    }
    return KV_OK;
}

/** Replaces c->ring, which has a running plan, by the ring document that the members which are
 *  not lost would make. */
static int assume_new_cluster(kvi_checkup *c, const kv_plan *plan)
{
    uint64_t lost[KVI_RING_STEPS_MAX];
    kvi_ring *next = NULL;
    uint32_t count = 0;
    int err;

    for (size_t i = 0; i < plan->change_count; i++)
        if (plan->changes[i].what == KV_RING_LOSE)
            lost[count++] = plan->changes[i].node;
    err = kvi_ring_force_new(c->ring, lost, count, &next);
    kvi_ring_free(c->ring);
    c->ring = next;
    return err;
}

static uint8_t n_of(const kvi_ring *document, uint32_t space)
{
    return kvi_ring_space_of(document, space)->policy.n;
}

static replica_count count_in(const kvi_checkup *c, const kvi_ring *document, uint32_t p,
                              uint32_t space)
{
    uint64_t nodes[KVI_RING_N_MAX];
    unsigned count = kvi_ring_primaries(document, p, n_of(document, space), nodes);
    replica_count found = {0, 0};

    for (unsigned i = 0; i < count; i++) {
        size_t at = index_of(c, nodes[i]);

        if (c->members[at].state == KV_MEMBER_LOST)
            continue;
        found.left++;
        if (c->statuses[at].runs)
            found.running++;
    }
    return found;
}

static replica_count fewer_of(replica_count a, replica_count b)
{
    return (replica_count){a.left < b.left ? a.left : b.left,
                           a.running < b.running ? a.running : b.running};
}

/** Counts the replicas in a KV_SERIALIZABLE cluster. Every member has all keys, so each member that
 *  stays in the ring counts. */
static replica_count count_copies(const kvi_checkup *c, const kvi_ring *planned)
{
    const kvi_ring *last = kvi_ring_target(c->ring) ? kvi_ring_target(c->ring) : planned;
    replica_count found = {0, 0};

    for (size_t i = 0; i < c->count && found.left < UINT8_MAX; i++) {
        if (c->members[i].state == KV_MEMBER_LOST ||
            (last && !kvi_ring_member_of(last, c->members[i].node)))
            continue;
        found.left++;
        found.running = (uint8_t)(found.running + c->statuses[i].runs);
    }
    return found;
}

/** Counts the replicas of a partition. planned: the ring after the planned changes, or NULL. */
static replica_count count_after(const kvi_checkup *c, const kvi_ring *planned, uint32_t p,
                                 uint32_t space)
{
    replica_count now = count_in(c, kvi_ring_for_reads(c->ring), p, space), then;

    if (kvi_ring_target(c->ring)) {
        then = count_in(c, kvi_ring_target(c->ring), p, space);
        return fewer_of(now, (replica_count){then.left, then.left});
    }
    if (!planned || now.left == 0)
        return now;
    then = count_in(c, planned, p, space);
    if (now.running == 0)
        then.running = 0;
    return then;
}

/** Returns the redundancy figures of a keyspace that depend only on its replica count n, both now
 *  and after the planned changes. */
static kv_redundancy count_all(const kvi_checkup *c, const kvi_ring *planned, uint32_t space)
{
    uint8_t n = n_of(planned ? planned : c->ring, space);
    kv_redundancy all = KV_REDUNDANCY_INIT;
    bool is_whole = kvi_ring_is_serializable(c->ring);
    replica_count fewest = is_whole ? count_copies(c, planned) : (replica_count){n, n};

    all.partitions = UINT32_C(1) << kvi_ring_bits(c->ring);
    for (uint32_t p = 0; p < all.partitions; p++) {
        replica_count one = is_whole ? fewest : count_after(c, planned, p, space);

        all.partitions_lost += one.left == 0;
        all.partitions_silent += one.left > 0 && one.running == 0;
        fewest = fewer_of(fewest, one);
    }
    all.n = n;
    all.replicas = fewest.left;
    all.replicas_running = fewest.running;
    return all;
}

/** A member's status reports, for each replication factor n, the last time that all replicas of
 *  some partitions were lost. Returns true if the keyspace with this index had n replicas at the
 *  time of that loss. Only a keyspace whose policy was changed can have had another n. Also returns
 *  false if the answer is unknown, because the status refers to a ring document with other keyspace
 *  indexes. */
static bool had_n(const kvi_ring *ring, const uint64_t *status, size_t index, unsigned n)
{
    uint32_t count;
    const kvi_ring_space *space = &kvi_ring_spaces(ring, &count)[index];
    uint64_t spared = status[KVI_WIRE_STATUS_LOSSES + KVI_WIRE_LOSSES_SPARED + n - 1];
    uint64_t dropped = status[KVI_WIRE_STATUS_DROPPED];

    if (spared & kvi_wire_loss_bit(space->id))
        return false;
    if (!space->changed || dropped == 0)
        return true;
    return dropped - 1 == kvi_ring_dropped_count(ring) &&
           !(status[KVI_WIRE_STATUS_LOSS_EXCEPTIONS + index / 8] &
             kvi_wire_exception_bit(index, n));
}

/** Adds to *out the keyspace's latest data loss, as a member reports it for the replication factor
 *  n (membership/losses.c). */
static void add_last_loss(const kvi_checkup *c, const kvi_ring_space *space, size_t index,
                          unsigned n, kv_redundancy *out)
{
    for (size_t i = 0; i < c->count; i++) {
        const uint64_t *status = c->statuses[i].numbers;
        const uint64_t *loss = &status[KVI_WIRE_STATUS_LOSSES + kvi_wire_loss_at(n)];
        uint64_t share = kvi_min_u64(loss[KVI_WIRE_LOSS_SHARE], KVI_WIRE_LOSS_WHOLE);
        int64_t ms = (int64_t)kvi_min_u64(loss[KVI_WIRE_LOSS_MS], INT64_MAX);

        if (space->id >= loss[KVI_WIRE_LOSS_NEXT_SPACE] || ms <= out->last_loss_ms ||
            !had_n(c->ring, status, index, n))
            continue;
        out->last_loss_ms = ms;
        out->last_loss_partitions = (uint32_t)(share * out->partitions / KVI_WIRE_LOSS_WHOLE);
    }
}

static void fill_spaces(const kvi_checkup *c, const kvi_ring *planned, kv_redundancy *out,
                        size_t *count)
{
    kv_redundancy by_placement[KVI_RING_PLACEMENTS] = {{0}};
    uint32_t space_count;
    const kvi_ring_space *spaces = kvi_ring_spaces(c->ring, &space_count);

    for (size_t i = 0; out && i < kvi_min_size(*count, space_count); i++) {
        bool changes = planned && n_of(planned, spaces[i].id) != spaces[i].policy.n;
        kv_redundancy *shared = &by_placement[changes ? KVI_RING_CHANGING : spaces[i].placement];
        kv_redundancy one;

        if (shared->n == 0)
            *shared = count_all(c, planned, spaces[i].id);
        one = *shared;
        (void)snprintf(one.name, sizeof one.name, "%s", spaces[i].name);
        for (unsigned n = 1; n <= KVI_RING_N_MAX; n++)
            if (spaces[i].changed || spaces[i].policy.n == n)
                add_last_loss(c, &spaces[i], i, n, &one);
        kvi_struct_copy_out(kvi_struct_array_at(out, i), &one);
    }
    *count = space_count;
}

int kvi_api_redundancy(kvi_api_store *s, const kv_plan *plan, const kv_op *op,
                       kv_redundancy *spaces, size_t *count)
{
    kvi_ring *planned = NULL;
    kvi_checkup c;
    int err = kvi_checkup_init(&c, s, op);

    if (!err)
        err = assume_losses(&c, plan);
    if (!err)
        err = kvi_api_plan_apply(s, c.ring, plan, &planned);
    if (!err && kvi_ring_target(c.ring))
        err = keeps_majority(&c) ? assume_abort(&c, plan) : assume_new_cluster(&c, plan);
    if (!err)
        fill_spaces(&c, planned, spaces, count);
    kvi_ring_free(planned);
    kvi_checkup_deinit(&c);
    return err;
}
