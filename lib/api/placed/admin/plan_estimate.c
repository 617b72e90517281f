/*
 * Estimates what a plan moves; see the header for the contract.
 *
 * Tokens are uniformly distributed, so the partitions of one keyspace have similar sizes.
 * Partitions of different keyspaces differ in size, but keyspaces with the same number of replicas
 * are placed on the same nodes and move together. A change of n moves only the keyspaces that it
 * changes, and these are assumed to be of average size.
 */
#include "api/placed/admin/plan_estimate.h"

#include "api/placed/admin/checkup.h"
#include "api/policy.h"
#include "cluster/ring/loss.h"
#include "cluster/ring/policy.h"
#include "system/base/struct_size.h"

/* Bytes that one node receives in a second on a local network, without kv_options.transfer_rate. A
 * join reaches about this rate if all nodes share two cores (kv_bench --moving), and a link of 1
 * Gbit/s can carry this rate. */
#define RATE_BYTES (UINT64_C(64) << 20)

/* The state of a lookup of a keyspace's replication factor (n) by name. */
typedef struct lookup {
    const char *name;
    uint8_t n;
} lookup;

static int take_n(void *user, const kvi_api_space_info *info)
{
    lookup *l = user;

    l->n = strcmp(info->name, l->name) == 0 ? info->policy.n : l->n;
    return KV_OK;
}

int kvi_api_plan_step(kvi_api_store *s, const kv_ring_change *c, kvi_ring_step *out)
{
    kv_policy own;
    const kv_policy *policy = KVI_CURRENT_STRUCT(c->policy, &own);
    /* A missing keyspace is no error here, because the plan fails later. */
    lookup has = {c->space, KV_REPLICAS_MAX};
    int err;

    *out = (kvi_ring_step){.what = c->what,
                           .weight = c->weight,
                           .node_id = c->node,
                           .newcomer = c->newcomer,
                           .zone = c->zone};
    if (!policy)
        return KV_OK;
    out->space = kvi_slice_of(c->space, strlen(c->space));
    err = kvi_api_check_policy(policy, true);
    if (!err && policy->n == 0)
        err = kvi_api_placed_space_list(s, NULL, take_n, &has);
    if (err)
        return err;
    out->policy = kvi_ring_policy_with_n(kvi_api_policy_convert(policy), has.n);
    return kvi_ring_check_quorums(&out->policy);
}

int kvi_api_plan_apply(kvi_api_store *s, const kvi_ring *ring, const kv_plan *plan, kvi_ring **out)
{
    kvi_ring_step steps[KVI_RING_STEPS_MAX];
    uint32_t count = 0;
    int err = KV_OK;

    for (size_t i = 0; i < plan->change_count && !err; i++)
        if (plan->changes[i].what != KV_RING_LOSE)
            err = kvi_api_plan_step(s, &plan->changes[i], &steps[count++]);
    return err ? err : kvi_ring_apply(ring, steps, count, out);
}

/* Returns the bytes of `partitions` partitions, if `all` partitions hold `bytes` together. */
static uint64_t share(uint64_t partitions, uint64_t all, uint64_t bytes)
{
    return all > 0 ? bytes / all * partitions + bytes % all * partitions / all : 0;
}

/* Returns the largest number of partitions that one node receives. In `moves`, the moves to the
 * same node must be adjacent. */
static uint64_t most_to_one(const kvi_ring_move *moves, uint32_t count)
{
    uint64_t most = 0, sum = 0;

    for (uint32_t i = 0; i < count; i++) {
        sum = (i > 0 && moves[i - 1].to == moves[i].to ? sum : 0) + moves[i].partitions;
        most = kvi_max_u64(most, sum);
    }
    return most;
}

/* Finds the member that would be shortest of disk space. Outgoing partitions free no space, because
 * they are deleted only after the plan. */
static void find_full_node(kv_plan *plan, const kvi_checkup *c, const kvi_ring_move *moves,
                           uint32_t count, uint64_t stored)
{
    uint64_t on_disk = 0, answered = 0, weight = 0, reserve_max = 0;

    for (size_t i = 0; i < c->count; i++) {
        weight += c->members[i].weight;
        answered += c->members[i].answered ? c->members[i].weight : 0;
        on_disk += c->members[i].disk_bytes;
        reserve_max =
            kvi_max_u64(reserve_max, c->statuses[i].numbers[KVI_WIRE_STATUS_DISK_RESERVE]);
    }
    /* The data may be smaller on disk, because tables are compressed. */
    stored = kvi_min_u64(stored, share(weight, answered, on_disk));
    for (size_t i = 0; i < c->count; i++) {
        const kv_member *m = &c->members[i];
        uint64_t partitions = 0, bytes;

        for (uint32_t k = 0; m->answered && k < count; k++)
            partitions += moves[k].to == m->node ? moves[k].partitions : 0;
        bytes = share(partitions, kvi_ring_replicas(c->ring), stored);
        /* Add the disk space that the member keeps in reserve. In a small store, that reserve grows
         * with the data. */
        bytes +=
            kvi_min_u64(c->statuses[i].numbers[KVI_WIRE_STATUS_DISK_RESERVE] + bytes, reserve_max);
        if (partitions > 0 && bytes > m->disk_left && bytes - m->disk_left > plan->missing_bytes) {
            plan->full_node = m->node;
            plan->missing_bytes = bytes - m->disk_left;
        }
    }
}

static void fill(kv_plan *plan, const kvi_ring *ring, const kvi_ring_move *moves, uint32_t count,
                 uint64_t stored, uint64_t rate)
{
    uint64_t all = kvi_ring_replicas(ring);

    plan->epoch = kvi_ring_epoch(ring);
    plan->partitions = 0;
    for (uint32_t i = 0; i < count; i++)
        plan->partitions += moves[i].partitions;
    plan->bytes = share(plan->partitions, all, stored);
    plan->seconds = (share(most_to_one(moves, count), all, stored) + rate - 1) / rate;
    for (uint32_t i = 0; plan->moves && i < count && i < plan->move_count; i++) {
        kv_ring_move move = KV_RING_MOVE_INIT;

        move.from = moves[i].from;
        move.to = moves[i].to;
        move.partitions = moves[i].partitions;
        move.bytes = share(moves[i].partitions, all, stored);
        kvi_struct_copy_out(kvi_struct_array_at(plan->moves, i), &move);
    }
    plan->move_count = count;
}

int kvi_api_plan_estimate(kvi_api_store *s, const kv_op *op, kvi_slice document, uint64_t stored,
                          uint64_t rate, kv_plan *plan)
{
    kvi_ring *ring, *target = NULL;
    kvi_ring_move *moves = NULL;
    uint32_t count = 0;
    int err = kvi_ring_decode(s->env.mem, document, &ring);

    if (err)
        return err;
    err = kvi_api_plan_apply(s, ring, plan, &target);
    if (!err)
        err = kvi_ring_check_receivers(ring, target);
    if (!err && target)
        err = kvi_ring_compare(ring, target, &moves, &count);
    plan->full_node = plan->missing_bytes = 0;
    if (!err && count > 0) {
        kvi_checkup c;

        err = kvi_checkup_init(&c, s, op);
        if (!err)
            find_full_node(plan, &c, moves, count, stored);
        kvi_checkup_deinit(&c);
    }
    if (!err)
        fill(plan, ring, moves, count, stored,
             rate > 0 ? kvi_min_u64(rate, RATE_BYTES) : RATE_BYTES);
    kvi_mem_free(s->env.mem, moves);
    kvi_ring_free(target);
    kvi_ring_free(ring);
    return err;
}
