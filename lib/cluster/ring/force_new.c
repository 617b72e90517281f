/*
 * Makes the first document of a cluster that splits off from another: after most voters are lost,
 * or from copied directories (ring.h). The result depends only on the arguments.
 */
#include <string.h>

#include "cluster/ring/loss.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* Sorts the nodes, so that the order in which they were declared lost makes no difference. */
static void sort(uint64_t *nodes, uint32_t count)
{
    for (uint32_t i = 1; i < count; i++)
        for (uint32_t k = i; k > 0 && nodes[k - 1] > nodes[k]; k--) {
            uint64_t kept = nodes[k];

            nodes[k] = nodes[k - 1];
            nodes[k - 1] = kept;
        }
}

/* Derives a UUID of 16 bytes from the ring's UUID, its epoch and the lost nodes. If any of these
 * inputs differs, so does the result. */
static void derive_uuid(const kvi_ring *ring, const uint64_t *lost, uint32_t count, uint8_t *out)
{
    uint8_t bytes[16 + 8 + 8 * KVI_RING_STEPS_MAX];
    uint64_t hash[2];

    memcpy(bytes, ring->head.uuid, 16);
    kvi_put_u64(bytes + 16, ring->head.epoch);
    for (uint32_t i = 0; i < count; i++)
        kvi_put_u64(bytes + 24 + 8 * (size_t)i, lost[i]);
    kvi_hash128(bytes, 24 + 8 * (size_t)count, ring->head.secret[0], hash);
    kvi_put_u64(out, hash[0]);
    kvi_put_u64(out + 8, hash[1] | 1);
}

/* Begins a plan that removes the lost members. The new owners get the data from the remaining
 * replicas. */
static int take_out(const kvi_ring *ring, const uint64_t *lost, uint32_t count, uint64_t plan,
                    kvi_ring **out)
{
    kvi_ring_step steps[KVI_RING_STEPS_MAX];

    for (uint32_t i = 0; i < count; i++)
        steps[i] = (kvi_ring_step){
            .what = KVI_RING_STEP_REMOVE, .lost = true, .node_id = lost[i], .zone = ""};
    return kvi_ring_plan(ring, plan, steps, count, out);
}

/* Marks the members as lost. The plan in progress continues, even if ring/loss.h would abort it,
 * because its new owners may have the only copy of a write. */
static int mark(const kvi_ring *ring, const uint64_t *lost, uint32_t count, kvi_ring **out)
{
    kvi_ring *made = NULL;

    for (uint32_t i = 0; i < count; i++) {
        kvi_ring *next;
        int err = kvi_ring_mark_lost(made ? made : ring, lost[i], &next);

        if (err || next)
            kvi_ring_free(made);
        if (err)
            return err;
        if (next)
            made = next;
    }
    if (!made)
        return kvi_ring_copy(ring, ring->head.epoch + 1, out);
    *out = made;
    return KV_OK;
}

/* The new owners of the current plan are all lost. Replaces that plan by one that removes the lost
 * members. This is safe even after reads have cut over to the new owners, because writes still need
 * a quorum of the old owners. */
static int replace_plan(const kvi_ring *ring, const uint64_t *lost, uint32_t count, uint64_t plan,
                        kvi_ring **out)
{
    kvi_ring unturned = *ring, *aborted = NULL;
    int err;

    unturned.turned = false;
    err = kvi_ring_abort(&unturned, &aborted);
    if (!err)
        err = take_out(aborted, lost, count, plan, out);
    kvi_ring_free(aborted);
    return err;
}

static void rename_to(kvi_ring *ring, const uint8_t *uuid, uint64_t epoch)
{
    memcpy(ring->head.uuid, uuid, sizeof ring->head.uuid);
    ring->head.epoch = epoch;
}

int kvi_ring_force_new(const kvi_ring *ring, const uint64_t *lost, uint32_t count, kvi_ring **out)
{
    uint64_t nodes[KVI_RING_STEPS_MAX];
    uint8_t uuid[16];
    kvi_ring *made;
    int err;

    if (count == 0 || count > KVI_RING_STEPS_MAX)
        return kvi_error_set(KV_EINVAL, "1 to %u nodes can be declared lost at a time",
                             KVI_RING_STEPS_MAX);
    memcpy(nodes, lost, count * sizeof *nodes);
    sort(nodes, count);
    derive_uuid(ring, nodes, count, uuid);
    err = ring->target ? mark(ring, nodes, count, &made)
                       : take_out(ring, nodes, count, kvi_get_u64(uuid) | 1, &made);
    if (err == KV_EINVAL && ring->target && kvi_ring_eligible_voters(ring) > 0)
        err = replace_plan(ring, nodes, count, kvi_get_u64(uuid) | 1, &made);
    if (!err && kvi_ring_find_lost_owner(made->target) != 0 && kvi_ring_eligible_voters(made) > 0) {
        /* Release 0.6.0 flips this bit here. Each node computes this document by itself, so all
         * releases must arrive at the same UUID. */
        uuid[0] ^= 1;
        err = kvi_ring_remove_lost(&made);
    }
    if (err)
        return err;
    rename_to(made, uuid, ring->head.epoch + 1);
    if (made->target)
        rename_to(made->target, uuid, ring->head.epoch + 1);
    *out = made;
    return KV_OK;
}

int kvi_ring_rename(const kvi_ring *ring, const uint8_t *uuid, kvi_ring **out)
{
    int err = kvi_ring_copy(ring, ring->head.epoch + 1, out);

    if (!err)
        rename_to(*out, uuid, ring->head.epoch + 1);
    return err;
}

int kvi_ring_separate(const kvi_ring *ring, kvi_ring **out)
{
    uint64_t epoch = ring->head.epoch + 1, hash[2];
    uint8_t uuid[16];
    kvi_ring *made = NULL;
    int err = kvi_ring_copy(ring, epoch, &made);

    if (!err && ring->target)
        err = kvi_ring_continue_plan(ring, KV_OK, made, NULL, &made);
    if (err)
        return err;
    kvi_hash128(ring->head.uuid, sizeof uuid, ring->head.secret[0], hash);
    kvi_put_u64(uuid, hash[0]);
    kvi_put_u64(uuid + 8, hash[1] | 1);
    rename_to(made, uuid, epoch);
    if (made->target)
        rename_to(made->target, uuid, epoch);
    *out = made;
    return KV_OK;
}
