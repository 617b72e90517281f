/*
 * The changes of a ring document that move no partition. They concern its stage, its voters,
 * addresses and keyspaces. See the header for the contract. A plan in progress continues in the new
 * document.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/ring/policy.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/error.h"

int kvi_ring_correct_voters(const kvi_ring *ring, kvi_ring **out)
{
    kvi_ring *made;
    int err = kvi_ring_copy(ring, ring->head.epoch + 1, &made);

    if (!err)
        err = kvi_ring_continue_plan(ring, KV_OK, made, NULL, &made);
    if (err)
        return err;
    if (made->head.voter_count == ring->head.voter_count &&
        memcmp(made->head.voters, ring->head.voters,
               ring->head.voter_count * sizeof *ring->head.voters) == 0) {
        kvi_ring_free(made);
        *out = NULL;
        return KV_OK;
    }
    *out = made;
    return KV_OK;
}

int kvi_ring_serve(const kvi_ring *ring, kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = kvi_ring_next_head(ring);
    kvi_ring *made, *target = NULL;
    int err;

    if (ring->head.stage == KVI_RING_SERVING) {
        *out = NULL;
        return KV_OK;
    }
    head.stage = KVI_RING_SERVING;
    err = kvi_ring_derive(ring, &head, &tables, &made);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_serve(ring->target, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}

typedef struct addresses {
    const kvi_ring_address *list;
    uint32_t count;
} addresses;

static void readdress(kvi_ring_member *member, const void *user)
{
    const addresses *moved = user;

    for (uint32_t i = 0; i < moved->count; i++)
        if (moved->list[i].node_id == member->node_id)
            member->address = moved->list[i].address;
}

int kvi_ring_readdress(const kvi_ring *ring, const kvi_ring_address *moved, uint32_t count,
                       kvi_ring **out)
{
    const addresses all = {moved, count};
    kvi_ring *made, *target = NULL;
    uint32_t changes = 0;
    int err;

    for (uint32_t i = 0; i < count; i++) {
        const kvi_ring_member *member = kvi_ring_member_of(ring, moved[i].node_id);

        if (strnlen(moved[i].address, KVI_RING_ADDRESS_MAX + 1) > KVI_RING_ADDRESS_MAX)
            return kvi_error_set(KV_EINVAL,
                                 "the address of a member is longer than the limit of %u bytes",
                                 KVI_RING_ADDRESS_MAX);
        changes += member && strcmp(member->address, moved[i].address) != 0;
    }
    if (changes == 0) {
        *out = NULL;
        return KV_OK;
    }
    err = kvi_ring_copy_with(ring, ring->head.epoch + 1, readdress, &all, &made);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_copy_with(ring->target, made->head.epoch, readdress, &all, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}

static int check_space(const kvi_ring *ring, const char *name, const kvi_ring_policy *policy)
{
    size_t len = strnlen(name, KVI_RING_NAME_MAX + 1);

    if (len == 0 || len > KVI_RING_NAME_MAX)
        return kvi_error_set(KV_EINVAL, "the name of a keyspace must have 1 to %u bytes",
                             KVI_RING_NAME_MAX);
    if (kvi_ring_is_serializable(ring))
        return kvi_ring_serializable_error();
    if (policy->mode == KV_SERIALIZABLE)
        return kvi_error_set(KV_EINVAL,
                             "KV_SERIALIZABLE is the mode of a whole cluster, not of one "
                             "keyspace: set it in kv_options.policy of a new cluster");
    if (ring->space_count >= KVI_RING_SPACES_MAX)
        return kvi_error_set(KV_ETOOBIG,
                             "the ring has %" PRIu32 " keyspaces already, which is the fixed limit",
                             ring->space_count);
    if (ring->head.next_space_id == UINT32_MAX)
        return kvi_error_set(KV_ETOOBIG, "the ring has used up its fixed number of keyspace ids");
    return kvi_ring_check_policy(policy);
}

int kvi_ring_add_space(const kvi_ring *ring, const char *name, const kvi_ring_policy *policy,
                       kvi_ring **out)
{
    const kvi_ring_space *known = *name ? kvi_ring_space_named(ring, name) : NULL;
    kvi_ring_space added = {.id = ring->head.next_space_id, .name = name, .policy = *policy};
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = kvi_ring_next_head(ring);
    kvi_ring *made, *target = NULL;
    kvi_ring_space *spaces;
    int err;

    if (known && kvi_ring_same_policy(&known->policy, policy)) {
        *out = NULL;
        return KV_OK;
    }
    if (known)
        return kvi_ring_policy_error(KV_EEXIST, known, policy);
    err = check_space(ring, name, policy);
    if (err)
        return err;
    spaces = kvi_mem_zalloc(ring->mem, (size_t)ring->space_count + 1, sizeof *spaces);
    if (!spaces)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the keyspaces of a ring");
    memcpy(spaces, ring->spaces, ring->space_count * sizeof *spaces);
    spaces[ring->space_count] = added;
    tables.spaces = spaces;
    tables.space_count++;
    head.next_space_id++;
    err = kvi_ring_derive(ring, &head, &tables, &made);
    kvi_mem_free(ring->mem, spaces);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_add_space(ring->target, name, policy, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}

int kvi_ring_drop_space(const kvi_ring *ring, uint32_t id, kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = kvi_ring_next_head(ring);
    kvi_ring *made, *target = NULL;
    kvi_ring_space *spaces;
    int err;

    if (kvi_ring_is_dropped(ring, id)) {
        *out = NULL;
        return KV_OK;
    }
    if (id == KVI_RING_SPACE_DEFAULT || !kvi_ring_space_of(ring, id))
        return kvi_error_set(KV_ENOENT, "the ring has no named keyspace %" PRIu32, id);
    spaces = kvi_mem_zalloc(ring->mem, ring->space_count, sizeof *spaces);
    if (!spaces)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the keyspaces of a ring");
    tables.spaces = spaces;
    tables.space_count = 0;
    for (uint32_t i = 0; i < ring->space_count; i++)
        if (ring->spaces[i].id != id)
            spaces[tables.space_count++] = ring->spaces[i];
    err = kvi_ring_derive(ring, &head, &tables, &made);
    kvi_mem_free(ring->mem, spaces);
    if (err)
        return err;
    if (ring->target)
        err = kvi_ring_drop_space(ring->target, id, &target);
    return kvi_ring_continue_plan(ring, err, made, target, out);
}
