/*
 * The changes of a document. Each copies what stays the same, changes one thing and, if the members
 * change, moves partitions as assign.c chooses. See the header for the contract.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/ring/policy.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Completes a new ring document: elects its voters and builds its lookup index. Takes over ring,
 * also on failure. */
static int finish(kvi_ring *ring, int err, kvi_ring **out)
{
    kvi_ring_elect(ring);
    if (!err)
        err = kvi_ring_index(ring);
    if (err) {
        kvi_ring_free(ring);
        return err;
    }
    *out = ring;
    return KV_OK;
}

int kvi_ring_derive(const kvi_ring *ring, const kvi_ring_head *head, const kvi_ring_tables *tables,
                    kvi_ring **out)
{
    kvi_ring *made;
    int err = kvi_ring_make(ring->mem, head, tables, &made);

    if (err)
        return err;
    memcpy(made->owners, ring->owners, ring->partitions * sizeof *made->owners);
    return finish(made, KV_OK, out);
}

int kvi_ring_copy(const kvi_ring *ring, uint64_t epoch, kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = ring->head;

    head.epoch = epoch;
    return kvi_ring_derive(ring, &head, &tables, out);
}

int kvi_ring_copy_with(const kvi_ring *ring, uint64_t epoch,
                       void (*alter)(kvi_ring_member *member, const void *user), const void *user,
                       kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = ring->head;
    kvi_ring_member *members =
        kvi_mem_dup(ring->mem, ring->members, ring->member_count * sizeof *members);
    int err;

    if (!members)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the members of a ring");
    for (uint32_t i = 0; i < ring->member_count; i++)
        alter(&members[i], user);
    tables.members = members;
    head.epoch = epoch;
    err = kvi_ring_derive(ring, &head, &tables, out);
    kvi_mem_free(ring->mem, members);
    return err;
}

int kvi_ring_continue_plan(const kvi_ring *ring, int err, kvi_ring *made, kvi_ring *target,
                           kvi_ring **out)
{
    if (!err && ring->target && !target)
        err = kvi_ring_copy(ring->target, made->head.epoch, &target);
    if (err) {
        kvi_ring_free(target);
        kvi_ring_free(made);
        return err;
    }
    KVI_ASSERT(!target || target->head.epoch == made->head.epoch);
    made->target = target;
    made->turned = ring->turned;
    kvi_ring_place_spaces(made);
    memcpy(made->head.voters, ring->head.voters, sizeof made->head.voters);
    made->head.voter_count = ring->head.voter_count;
    /* Choose the voters last, because they depend on the plan that was just set. */
    kvi_ring_elect(made);
    *out = made;
    return KV_OK;
}

int kvi_ring_check_idle(const kvi_ring *ring)
{
    return ring->target ? kvi_error_set(KV_EBUSY, "another plan to change the ring is in progress: "
                                                  "wait until it is complete, or abort it")
                        : KV_OK;
}

static int check_member(const kvi_ring_member *member)
{
    const char *fault = kvi_ring_member_fault(member);

    return fault ? kvi_error_set(KV_EINVAL, "a member of the ring is invalid: %s", fault) : KV_OK;
}

int kvi_ring_create(const kvi_mem *mem, const kvi_ring_params *params, kvi_ring **out)
{
    kvi_ring_space space = {.id = KVI_RING_SPACE_DEFAULT, .name = "", .policy = params->policy};
    kvi_ring_tables tables = {&params->first, 1, &space, 1};
    kvi_ring_head head = {.epoch = 1,
                          .token_seed = params->token_seed,
                          .secret = {params->secret[0], params->secret[1]},
                          .stage = KVI_RING_FORMING,
                          .bits = params->bits,
                          .next_space_id = KVI_RING_SPACE_NAMED,
                          .voter_count = 1,
                          .voters = {params->first.node_id}};
    kvi_ring *made;
    int err = check_member(&params->first);

    if (!err)
        err = kvi_ring_check_policy(&params->policy);
    if (!err && params->bits > KVI_RING_BITS_MAX)
        err = kvi_error_set(KV_EINVAL, "bits is %u: a ring has at most 2^%u partitions",
                            params->bits, KVI_RING_BITS_MAX);
    if (!err && params->first.weight == 0)
        err = kvi_error_set(KV_EINVAL,
                            "weight is 0, but the first member of a ring must own all of it");
    if (err)
        return err;
    memcpy(head.uuid, params->uuid, sizeof head.uuid);
    err = kvi_ring_make(mem, &head, &tables, &made);
    if (err)
        return err;
    memset(made->owners, 0, made->partitions * sizeof *made->owners);
    return finish(made, KV_OK, out);
}

int kvi_ring_split(const kvi_ring *ring, kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = kvi_ring_next_head(ring);
    kvi_ring *made, *target = NULL;
    int err;

    if (!kvi_ring_can_split(ring))
        return kvi_error_set(KV_ETOOBIG,
                             "the ring has %" PRIu32 " partitions, which is the fixed limit",
                             ring->partitions);
    head.bits++;
    head.splits++;
    err = kvi_ring_make(ring->mem, &head, &tables, &made);
    if (err)
        return err;
    memcpy(made->owners, ring->owners, ring->partitions * sizeof *made->owners);
    memcpy(made->owners + ring->partitions, ring->owners, ring->partitions * sizeof *made->owners);
    err = finish(made, KV_OK, &made);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_split(ring->target, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}

static bool same_member(const kvi_ring_member *a, const kvi_ring_member *b)
{
    return a->weight == b->weight && strcmp(a->zone, b->zone) == 0 &&
           strcmp(a->address, b->address) == 0;
}

/* Makes a document of the next epoch with an edited list of members. With `drop`, the member at
 * index `at` is removed. If `put` is not NULL, it is inserted at that index. The partitions of a
 * removed member go to `put`, or else become unowned. All others keep their owners. */
static int remake(const kvi_ring *ring, uint32_t at, bool drop, const kvi_ring_member *put,
                  kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = kvi_ring_next_head(ring);
    /* Index in the old ring of the first member after the edited position. */
    uint32_t after = at + drop;
    /* The index that the member at `after` gets in the new document. */
    uint32_t ahead = at + (put ? 1u : 0u);
    kvi_ring_member *members;
    kvi_ring *made;
    int err;

    members = kvi_mem_zalloc(ring->mem, (size_t)ring->member_count + 1, sizeof *members);
    if (!members)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the members of a ring");
    memcpy(members, ring->members, at * sizeof *members);
    if (put)
        memcpy(members + at, put, sizeof *put);
    memcpy(members + ahead, ring->members + after, (ring->member_count - after) * sizeof *members);
    tables.members = members;
    tables.member_count = ahead + ring->member_count - after;
    err = kvi_ring_make(ring->mem, &head, &tables, &made);
    kvi_mem_free(ring->mem, members);
    if (err)
        return err;
    for (uint32_t p = 0; p < ring->partitions; p++) {
        uint32_t owner = ring->owners[p];

        if (owner >= after)
            owner = owner - after + ahead;
        else if (owner >= at && !put)
            owner = KVI_RING_NO_OWNER;
        made->owners[p] = (uint16_t)owner;
    }
    *out = made;
    return KV_OK;
}

int kvi_ring_join(const kvi_ring *ring, const kvi_ring_member *member, kvi_ring **out)
{
    bool found;
    uint32_t at = kvi_ring_find(ring, member->node_id, &found);
    kvi_ring *made, *target = NULL;
    int err = check_member(member);

    if (err)
        return err;
    if (found && same_member(&ring->members[at], member)) {
        *out = NULL;
        return KV_OK;
    }
    if (found)
        return kvi_error_set(KV_EEXIST,
                             "node %016" PRIx64 " is a member already, at %s, with weight %u in "
                             "zone \"%s\"",
                             member->node_id, ring->members[at].address, ring->members[at].weight,
                             ring->members[at].zone);
    if (kvi_ring_is_full(ring))
        return kvi_error_set(KV_ETOOBIG,
                             "the ring has %" PRIu32
                             " partitions, for which the fixed limit is %" PRIu32 " members",
                             ring->partitions, kvi_ring_capacity(ring->head.bits));
    err = member->weight > 0 ? kvi_ring_check_idle(ring) : KV_OK;
    if (!err)
        err = remake(ring, at, false, member, &made);
    if (!err)
        err = finish(made, kvi_ring_assign_gain(made, at), &made);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_join(ring->target, member, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}

/* Refuses a change after which no member of the ring would have weight. Members that are lost, or
 * were given up while absent (`missed`), do not count. */
static int check_last(const kvi_ring *ring, const kvi_ring_member *member)
{
    if (member->weight == 0 || member->lost || kvi_ring_eligible_voters(ring) > 1)
        return KV_OK;
    return kvi_error_set(KV_EINVAL, "node %016" PRIx64 " is the last member with a weight",
                         member->node_id);
}

static bool has_weight(const kvi_ring *ring, uint64_t node_id)
{
    const kvi_ring_member *m = kvi_ring_member_of(ring, node_id);

    return (m && m->weight > 0) || (ring->target && has_weight(ring->target, node_id));
}

int kvi_ring_leave(const kvi_ring *ring, uint64_t node_id, kvi_ring **out)
{
    bool found;
    uint32_t at = kvi_ring_find(ring, node_id, &found);
    kvi_ring *made, *target = NULL;
    int err;

    if (!found) {
        *out = NULL;
        return KV_OK;
    }
    err = check_last(ring, &ring->members[at]);
    if (!err && has_weight(ring, node_id))
        err = kvi_ring_check_idle(ring);
    if (!err)
        err = remake(ring, at, true, NULL, &made);
    if (!err)
        err = finish(made, kvi_ring_assign_unowned(made, node_id), &made);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_leave(ring->target, node_id, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}

int kvi_ring_reweight(const kvi_ring *ring, uint64_t node_id, uint16_t weight, kvi_ring **out)
{
    uint32_t at;
    kvi_ring_member member;
    kvi_ring *made;
    int err = kvi_ring_require_member(ring, node_id, &at);

    if (err)
        return err;
    member = ring->members[at];
    if (member.weight == weight && member.wanted == 0) {
        *out = NULL;
        return KV_OK;
    }
    if (member.lost && weight > 0)
        return kvi_error_set(KV_EINVAL, "node %016" PRIx64 " is lost: it can only leave the ring",
                             node_id);
    if (member.missed && weight > 0)
        return kvi_error_set(KV_EINVAL,
                             "node %016" PRIx64 " was replaced while it was away: it gets its "
                             "weight when it has returned",
                             node_id);
    err = weight == 0 ? check_last(ring, &member) : KV_OK;
    if (!err)
        err = kvi_ring_check_idle(ring);
    if (err)
        return err;
    member.weight = weight;
    member.wanted = 0;
    err = remake(ring, at, true, &member, &made);
    if (err)
        return err;
    if (weight > ring->members[at].weight)
        err = kvi_ring_assign_gain(made, at);
    else
        err = kvi_ring_assign_shed(made, at);
    return finish(made, err, out);
}

int kvi_ring_rezone(const kvi_ring *ring, uint64_t node_id, const char *zone, kvi_ring **out)
{
    uint32_t at;
    kvi_ring_member member;
    kvi_ring *made;
    int err = kvi_ring_require_member(ring, node_id, &at);

    if (err)
        return err;
    member = ring->members[at];
    if (strcmp(member.zone, zone) == 0) {
        *out = NULL;
        return KV_OK;
    }
    member.zone = zone;
    err = check_member(&member);
    if (!err)
        err = kvi_ring_check_idle(ring);
    if (!err)
        err = remake(ring, at, true, &member, &made);
    return err ? err : finish(made, KV_OK, out);
}

/* Finds the indexes of the member to replace, whose weight must not be 0, and of the newcomer. */
static int find_pair(const kvi_ring *ring, uint64_t node_id, uint64_t newcomer, uint32_t *from,
                     uint32_t *to)
{
    int err = kvi_ring_require_member(ring, node_id, from);

    if (!err)
        err = kvi_ring_require_member(ring, newcomer, to);
    if (err)
        return err;
    if (ring->members[*from].weight == 0 || ring->members[*to].weight > 0 ||
        ring->members[*to].lost || ring->members[*to].missed)
        return kvi_error_set(KV_EINVAL,
                             "node %016" PRIx64 " cannot replace node %016" PRIx64
                             ": the first must have no weight yet, and the second must have one",
                             newcomer, node_id);
    return KV_OK;
}

/* Gives newcomer the weight and the partitions of a member. If `missed` is set, the replaced member
 * is absent but may return, so it stays in the ring, without weight. */
static int replace(const kvi_ring *ring, uint64_t node_id, uint64_t newcomer, bool missed,
                   kvi_ring **out)
{
    uint32_t from, to;
    kvi_ring_member member, replaced;
    kvi_ring *both, *made;
    int err = find_pair(ring, node_id, newcomer, &from, &to);

    if (!err)
        err = kvi_ring_check_idle(ring);
    if (err)
        return err;
    replaced = ring->members[from];
    member = ring->members[to];
    member.weight = replaced.wanted = replaced.weight;
    member.wanted = replaced.weight = 0;
    replaced.missed = true;
    err = remake(ring, to, true, &member, &both);
    if (err)
        return err;
    err = remake(both, from, true, missed ? &replaced : NULL, &made);
    kvi_ring_free(both);
    if (err)
        return err;
    made->head.epoch = ring->head.epoch + 1;
    to -= !missed && to > from;
    for (uint32_t p = 0; p < made->partitions; p++)
        if (made->owners[p] == (missed ? from : KVI_RING_NO_OWNER))
            made->owners[p] = (uint16_t)to;
    return finish(made, KV_OK, out);
}

int kvi_ring_replace(const kvi_ring *ring, uint64_t node_id, uint64_t newcomer, kvi_ring **out)
{
    return replace(ring, node_id, newcomer, false, out);
}

int kvi_ring_replace_missed(const kvi_ring *ring, uint64_t node_id, uint64_t newcomer,
                            kvi_ring **out)
{
    return replace(ring, node_id, newcomer, true, out);
}

int kvi_ring_skip(const kvi_ring *ring, uint64_t epoch, uint32_t next_space_id, kvi_ring **out)
{
    kvi_ring *made = NULL;
    int err = kvi_ring_copy(ring, epoch, &made);

    KVI_ASSERT(epoch >= ring->head.epoch && next_space_id >= ring->head.next_space_id);
    if (!err && ring->target)
        err = kvi_ring_continue_plan(ring, KV_OK, made, NULL, &made);
    if (err)
        return err;
    made->head.next_space_id = next_space_id;
    if (made->target)
        made->target->head.next_space_id = next_space_id;
    *out = made;
    return KV_OK;
}
