/*
 * Checks a write against the limits of its replicas; see the header for the contract.
 */
#include "cluster/jobs/value_limits.h"

#include "system/base/error.h"

#define KEY_BYTES_MAX 65535u /* a batch may exceed the limit for values by this many bytes */

static size_t bytes_of(const kvi_request *r)
{
    size_t bytes = r->value.len;
    kvi_wire_items_iter it;
    kvi_wire_op op;

    kvi_wire_items_begin(&it, r->items);
    while (r->call == KVI_REQUEST_BATCH && kvi_wire_ops_next(&it, &op))
        bytes += op.key.len + op.value.len;
    return bytes;
}

static int refuse(const kvi_cluster *cluster, const kvi_request *r, uint64_t node, size_t limit)
{
    const kvi_ring_member *member = kvi_ring_member_of(cluster->ring, node);

    return kvi_error_set(KV_ETOOBIG,
                         "the %s has %zu bytes, but the replica at %s takes at most %zu; nothing "
                         "was written; raise kv_options.memory of that node",
                         r->call == KVI_REQUEST_BATCH ? "batch" : "value", bytes_of(r),
                         member ? member->address : "another node", limit);
}

int kvi_value_check(const kvi_cluster *cluster, const kvi_request *r, const uint64_t *nodes,
                    unsigned count, uint64_t deadline_ns)
{
    size_t bytes = bytes_of(r), more = r->call == KVI_REQUEST_BATCH ? KEY_BYTES_MAX : 0;
    bool awaited = false;

    if (bytes <= KVI_VALUE_TAKEN_BY_ALL + more || !cluster->value_max_of)
        return KV_OK;
    for (unsigned i = 0; i < count; i++) {
        size_t limit = cluster->value_max_of(cluster->user, nodes[i]);

        if (limit != 0 && bytes - more > limit)
            return refuse(cluster, r, nodes[i], limit + more);
        awaited = awaited || limit == 0;
    }
    return awaited && cluster->now_ns + r->timeout_ns / 4 * 3 < deadline_ns ? KVI_PENDING : KV_OK;
}
