/*
 * Pages of digests; see the header for the contract.
 */
#include "cluster/replica/answers/digests.h"

#include "cluster/replica/stored/key.h"
#include "cluster/replica/stored/sum.h"

#define SEED_SALT UINT64_C(0x74726565)

uint64_t kvi_digests_seed(const kvi_ring *ring)
{
    return kvi_mix64(kvi_ring_secret(ring)[0] ^ SEED_SALT);
}

void kvi_digests_init(kvi_digests *d, const kvi_mem *mem, size_t budget)
{
    memset(d, 0, sizeof *d);
    d->bytes_max = budget ? kvi_min_size(budget / KVI_DIGESTS_BUDGET_DIVISOR, KVI_DIGESTS_BYTES_MAX)
                          : KVI_DIGESTS_BYTES_MAX;
    kvi_buf_init(&d->items, mem);
    kvi_pager_init(&d->pager, mem);
}

void kvi_digests_deinit(kvi_digests *d)
{
    kvi_buf_deinit(&d->items);
    kvi_pager_deinit(&d->pager);
}

static int digest_page(kvi_digests *d)
{
    kvi_slice physical, object;
    kvi_page page;
    int err = KV_OK;

    page = kvi_pager_page(&d->pager);
    while (!err && kvi_page_next(&page, &physical, &object)) {
        kvi_wire_digest digest = {.bytes = object.len};
        uint64_t token;
        uint32_t space;

        err = kvi_key_parse_data(physical, &space, &token, &digest.key);
        digest.digest = kvi_sum_of(d->seed, physical, object).low;
        if (!err)
            err = kvi_wire_digests_put(&d->items, &digest);
    }
    return err;
}

static void scanned(kvi_store_scan *scan)
{
    kvi_digests *d = KVI_CONTAINER_OF(scan, kvi_digests, pager.scan);

    d->err = scan->err ? scan->err : digest_page(d);
    d->count = scan->count;
    d->more = scan->more;
    kvi_pager_free_page(&d->pager);
    d->done(d);
}

int kvi_digests_read(kvi_digests *d, kvi_effects *e, uint64_t seed, uint32_t space,
                     uint64_t token_from, kvi_slice key_after, uint64_t token_to, uint32_t limit)
{
    int err = kvi_key_range(&d->pager.from, &d->pager.to, space, token_from, key_after, token_to);

    if (err)
        return err;
    kvi_buf_clear(&d->items);
    d->seed = seed;
    kvi_pager_read(&d->pager, e, limit < KVI_DIGESTS_LIMIT_MAX ? limit : KVI_DIGESTS_LIMIT_MAX,
                   d->bytes_max, scanned);
    return KV_OK;
}
