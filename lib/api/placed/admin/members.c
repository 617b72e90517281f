/*
 * kv_members(): lists the members in the ring document, with their state as seen by this node.
 */
#include "api/check.h"
#include "api/placed/placed.h"
#include "system/base/error.h"
#include "system/base/sort.h"
#include "system/os/cancel.h"

typedef struct listing {
    kvi_api_owner_call owner_call;
    kv_member *members; /* may be NULL */
    size_t capacity, count;
} listing;

static void copy_text(char *out, size_t size, const char *text)
{
    size_t len = strnlen(text, size - 1);

    memcpy(out, text, len);
    out[len] = '\0';
}

static void fill(kv_member *out, const kvi_node *n, const kvi_ring_member *m)
{
    kv_member shown = KV_MEMBER_INIT;

    shown.node = m->node_id;
    shown.weight = m->weight;
    shown.voter = kvi_ring_is_voter(kvi_node_ring(n), m->node_id);
    shown.state = (uint8_t)kvi_node_member_state(n, m->node_id);
    shown.hints = kvi_hints_kept_for(&kvi_node_replication(n)->replica.hints, m->node_id);
    copy_text(shown.zone, sizeof shown.zone, m->zone);
    copy_text(shown.address, sizeof shown.address, m->address);
    kvi_struct_copy_out(out, &shown);
}

/** Returns the index of a node in members, which are sorted by node id, or count if it is not among
 *  them. */
static size_t place_of(const kvi_ring_member *members, size_t count, uint64_t node)
{
    size_t low = KVI_LOWER_BOUND(kvi_ring_member, node_id, members, count, node);

    return low < count && members[low].node_id == node ? low : count;
}

static void count_partitions(kv_member *out, const kvi_ring_member *members, size_t count,
                             const kvi_ring *ring)
{
    uint32_t q = UINT32_C(1) << kvi_ring_bits(ring);

    if (count == 0 || out->size < offsetof(kv_member, weight))
        return;
    for (uint32_t p = 0; p < q; p++) {
        size_t at = place_of(members, count, kvi_ring_owner(ring, p));

        if (at < count)
            ((kv_member *)kvi_struct_array_at(out, at))->partitions++;
    }
}

size_t kvi_api_members_list(const kvi_node *n, kv_member *out, size_t capacity)
{
    const kvi_ring *ring = kvi_node_ring(n);
    uint32_t count = 0;

    if (ring) {
        const kvi_ring_member *members = kvi_ring_members(ring, &count);
        size_t shown = kvi_min_size(capacity, count);

        for (size_t i = 0; i < shown; i++)
            fill(kvi_struct_array_at(out, i), n, &members[i]);
        count_partitions(out, members, shown, ring);
    }
    return count;
}

static void run(kvi_post *post, kvi_node *n)
{
    listing *l =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), listing, owner_call);

    l->count = kvi_api_members_list(n, l->members, l->capacity);
    kvi_api_owner_call_end(&l->owner_call);
}

int kv_members(kv *db, kv_member *members, size_t *count)
{
    listing l = {0};
    int err = kvi_api_check_may_block(db);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_not_null(count, "count");
    if (!err && members)
        err = kvi_api_check_array("kv_member", members, *count, sizeof *members);
    if (!err && !db->store->traits.in_cluster)
        err = kvi_error_set(KV_ENOTSUP, "a standalone store is not a node of a cluster");
    if (err)
        return err;
    l.members = members;
    l.capacity = members ? *count : 0;
    kvi_api_owner_call_run(db->store, &l.owner_call, run);
    *count = l.count;
    return KV_OK;
}
