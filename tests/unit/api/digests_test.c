/*
 * Digests (api/digests.h): a large value is hashed once, and its digest is that of 0.5.0.
 */
#include "api/digests.h"

#include "support/text.h"
#include "unit/api/fixture.h"

#define LEN KVI_API_DIGESTS_LEN_MIN

static kvi_mem mem;
static kvi_api_digests digests;
static char bytes[LEN + 1];

static void begin(void)
{
    kvi_mem_init(&mem, NULL);
    OK(kvi_api_digests_init(&digests, &mem, 1u << 20));
}

static void end(void)
{
    kvi_api_digests_deinit(&digests, &mem);
}

/** Returns whether the digest is the hash of the present bytes, which stored contexts have. */
static bool is_hashed(const char *key, uint64_t seq, size_t len, int64_t expires_ms)
{
    return kvi_api_digests_get(&digests, text(key), seq, kvi_slice_of(bytes, len), expires_ms) ==
           kvi_hash64(bytes, len, kvi_mix64((uint64_t)expires_ms ^ seq));
}

Test(api_digests, only_a_large_value_is_hashed_once, .init = begin, .fini = end)
{
    cr_assert(is_hashed("large", 1, LEN, 0) && is_hashed("small", 2, LEN - 1, 0));
    bytes[LEN / 2]++;
    cr_assert(is_hashed("small", 2, LEN - 1, 0));
    cr_assert(!is_hashed("large", 1, LEN, 0));
    bytes[LEN / 2]--;
    cr_assert(is_hashed("large", 1, LEN, 0));
}

Test(api_digests, values_that_share_a_slot_keep_their_digests, .init = begin, .fini = end)
{
    cr_assert(is_hashed("a", 1, LEN, 0));
    bytes[0]++;
    cr_assert(is_hashed("b", 1, LEN, 0));
    cr_assert(is_hashed("b", 1 + digests.count, LEN, 0));
    cr_assert(is_hashed("b", 1 + digests.count, LEN + 1, 0));
    cr_assert(is_hashed("b", 1 + digests.count, LEN + 1, 7));
}

Test(api_digests, slot_with_the_halves_of_two_writers_is_not_used, .init = begin, .fini = end)
{
    uint64_t first;

    cr_assert(is_hashed("a", 0, LEN, 0));
    first = digests.slots[0].digest;
    cr_assert(is_hashed("b", digests.count, LEN, 0));
    digests.slots[0].digest = first;
    cr_assert(is_hashed("b", digests.count, LEN, 0));
}

Test(api_digests, context_of_a_large_value_matches_after_a_reopen)
{
    kv_result put = KV_RESULT_INIT, got = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    uint8_t context[KVI_API_CONTEXT_LEN];
    kvt_store t;

    kvt_store_start(&t, NULL);
    OK(kv_put(t.db, "k", 1, bytes, LEN, NULL, &put));
    OK(kv_get(t.db, "k", 1, NULL, &got));
    cr_assert(kvi_slice_eq(put.context, got.context));
    memcpy(context, put.context.data, sizeof context);
    kv_result_free(&got);
    kv_result_free(&put);
    kvt_store_reopen(&t, NULL);
    op.context = (kv_slice){context, sizeof context};
    OK(kv_put(t.db, "k", 1, bytes, LEN, &op, NULL));
    FAILS(kv_put(t.db, "k", 1, bytes, LEN, &op, NULL), KV_ECONFLICT, "was written since");
    kvt_store_end(&t);
}
