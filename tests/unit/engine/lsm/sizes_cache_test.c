/*
 * How an engine divides its budget between whole indexes and the cache.
 */
#include "unit/engine/lsm/fixture.h"

Test(lsm_cache_limit, small_node_has_cache_beside_its_whole_indexes)
{
    const size_t node_bytes = (size_t)1 << 20; /* Merkle trees, requests and messages */
    const unsigned keys = 40000;
    static engine node;

    engine_begin(&node);
    node.memory = (size_t)4 << 20;
    node.options.shape = (kvi_lsm_sizes){.block_bytes = 64}; /* large indexes for little data */
    node.options.layout = KV_PLACED;
    node.options.compression = KV_COMPRESS_NONE;
    engine_open(&node);
    engine_put_all(&node, 0, keys, 0);
    OK(engine_flush(&node));
    engine_restart(&node);
    kvi_budget_charge(&node.budget, KVI_BUDGET_TREE, node_bytes);
    for (unsigned i = 0; i < keys; i += 4)
        engine_check(&node, i, i + 1, 0);
    cr_assert_gt(engine_stats(&node).memory_cache, 512u << 10);
    kvi_budget_release(&node.budget, KVI_BUDGET_TREE, node_bytes);
    engine_end(&node);
}
