/*
 * The intervals of expiries that a commit carries, and the checks of its bytes.
 */
#include <criterion/criterion.h>

#include "cluster/commits/commit.h"
#include "support/check.h"
#include "support/rng.h"

static bool is_covered(const kvi_expiries *x, int64_t ms)
{
    for (size_t i = 0; i < x->count; i++)
        if ((int64_t)kvi_get_u64(x->bytes + i * KVI_COMMIT_SPAN_LEN) <= ms &&
            ms <= (int64_t)kvi_get_u64(x->bytes + i * KVI_COMMIT_SPAN_LEN + 8))
            return true;
    return false;
}

Test(commit, no_expiry_passes_unnoticed)
{
    enum { COUNT = 200, SLACK_MS = 10 };
    kvi_commit_summary s = {.time_ms = 1};
    int64_t expiries[COUNT];
    kvi_expiries x, last;
    kvt_rng rng;

    kvt_rng_init(&rng, kvt_env_u64("SEED", 1));
    for (unsigned made = 0; made < COUNT; made++) {
        s.time_ms += (int64_t)kvt_rng_below(&rng, 50);
        expiries[made] = s.time_ms + 1 + (int64_t)kvt_rng_below(&rng, 5000);
        kvi_expiries_init(&x, s.expiries, s.time_ms);
        kvi_expiries_add(&x, expiries[made]);
        cr_assert_leq(x.count, KVI_COMMIT_SPANS_MAX);
        last = x;
        s.expiries = kvi_slice_of(last.bytes, last.count * KVI_COMMIT_SPAN_LEN);
        cr_assert_gt(kvi_commit_outdated_ms(&s, SLACK_MS), s.time_ms);
        for (unsigned i = 0; i <= made; i++) {
            if (expiries[i] <= s.time_ms)
                continue;
            cr_assert(is_covered(&x, expiries[i]));
            cr_assert_lt(kvi_commit_outdated_ms(&s, SLACK_MS), expiries[i] + SLACK_MS);
        }
    }
}

Test(commit, a_page_cannot_write_the_records_of_a_node)
{
    const uint8_t inside[] = {KVI_KEYSPACE_SERIAL, 'k'};
    kvi_commit_op op = {.kind = KVI_OP_PUT, .key = {inside, sizeof inside}};
    uint32_t count;
    kvi_buf page;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&page, &mem);
    OK(kvi_commit_op_append(&page, &op, 1));
    OK(kvi_commit_check_page(kvi_buf_slice(&page), &count));
    cr_assert_eq(count, 1);
    op.key = kvi_commit_vote_key();
    OK(kvi_commit_op_append(&page, &op, 1));
    cr_assert_eq(kvi_commit_check_page(kvi_buf_slice(&page), &count), KV_ECORRUPT);
    kvi_buf_deinit(&page);
}

Test(commit, a_newer_format_is_refused_and_a_short_record_is_damage)
{
    kvi_vote_record vote = {.node = 7, .promised = {3, 7}};
    kvi_buf bytes;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&bytes, &mem);
    OK(kvi_vote_record_encode(&vote, &bytes));
    for (size_t len = 0; len < bytes.len; len++)
        cr_assert_eq(kvi_vote_record_decode(kvi_slice_of(bytes.data, len), &vote), KV_ECORRUPT);
    OK(kvi_vote_record_decode(kvi_buf_slice(&bytes), &vote));
    cr_assert_eq(vote.promised.counter, 3);
    bytes.data[0]++;
    cr_assert_eq(kvi_vote_record_decode(kvi_buf_slice(&bytes), &vote), KV_EFORMAT);
    kvi_buf_deinit(&bytes);
}
