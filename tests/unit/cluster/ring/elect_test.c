/* lib/cluster/ring/elect.c: which members are voters. */
#include "cluster/ring/ring_format.h"
#include "system/base/bytes.h"
#include "unit/cluster/ring/rings.h"

static kvi_mem mem;
static kvi_ring *ring;

static void setup(void)
{
    kvi_mem_init(&mem, NULL);
    ring = ring_of_one(&mem, 8, 3);
}

static void teardown(void)
{
    kvi_ring_free(ring);
}

#define ELECT_TEST(name) Test(ring_elect, name, .init = setup, .fini = teardown)

static uint32_t voters(void)
{
    uint32_t count;
    const uint64_t *ids = kvi_ring_voters(ring, &count);

    for (uint32_t i = 0; i < count; i++) {
        cr_assert(i == 0 || ids[i - 1] < ids[i]);
        cr_assert_gt(kvi_ring_member_of(ring, ids[i])->weight, 0);
        cr_assert(kvi_ring_is_voter(ring, ids[i]));
    }
    return count;
}

ELECT_TEST(an_odd_number_up_to_seven)
{
    static const uint32_t expected[] = {1, 1, 1, 3, 3, 5, 5, 7, 7, 7, 7};

    for (unsigned i = 1; i < 10; i++) {
        uint64_t before[KVI_RING_VOTERS_MAX];
        uint32_t count = voters();

        cr_assert_eq(count, expected[i], "%u members", i);
        memcpy(before, kvi_ring_voters(ring, &count), count * sizeof *before);
        join(&ring, i, 1);
        for (uint32_t k = 0; k < count; k++)
            cr_assert(kvi_ring_is_voter(ring, before[k]), "who votes goes on");
    }
}

ELECT_TEST(leaving_or_weightless_voter_is_replaced)
{
    kvi_ring *made;

    for (unsigned i = 1; i < 9; i++)
        join(&ring, i, 1);
    for (unsigned i = 0; i < 2; i++) {
        leave(&ring, i);
        cr_assert_eq(voters(), 7);
        cr_assert_not(kvi_ring_is_voter(ring, id_of(i)));
    }
    OK(kvi_ring_reweight(ring, id_of(2), 0, &made));
    replace(&ring, made);
    cr_assert_eq(voters(), 5);
    cr_assert_not(kvi_ring_is_voter(ring, id_of(2)));
    for (unsigned i = 3; i < 8; i++)
        leave(&ring, i);
    cr_assert_eq(voters(), 1);
}

ELECT_TEST(no_zone_has_an_avoidable_majority)
{
    for (unsigned i = 1; i < 12; i++) {
        uint32_t count, most = 0, in[3] = {0, 0, 0};
        const uint64_t *ids;

        join(&ring, i, 3);
        ids = kvi_ring_voters(ring, &count);
        for (uint32_t k = 0; k < count; k++) {
            uint32_t *zone = &in[kvi_ring_member_of(ring, ids[k])->zone[5] - '0'];

            ++*zone;
            most = *zone > most ? *zone : most;
        }
        cr_assert_leq(most, (count + 2) / 3, "%u members", i + 1);
    }
}

/* Makes a document from before the rule existed: its only voter is the node that created the
 * cluster. */
static void forget_the_others(void)
{
    uint32_t count = voters();
    size_t others = (count - 1) * KVI_RING_VOTER_LEN, end;
    kvi_buf b;

    kvi_buf_init(&b, &mem);
    OK(kvi_ring_encode(ring, &b));
    b.data[KVI_RING_AT_VOTER_COUNT] = 1;
    kvi_put_u64(b.data + KVI_RING_HEAD_LEN, id_of(0));
    memmove(b.data + KVI_RING_HEAD_LEN + KVI_RING_VOTER_LEN,
            b.data + KVI_RING_HEAD_LEN + KVI_RING_VOTER_LEN + others,
            b.len - KVI_RING_HEAD_LEN - KVI_RING_VOTER_LEN - others);
    b.len -= others;
    end = b.len - KVI_RING_CHECKSUM_LEN;
    kvi_put_u64(b.data + end, kvi_hash64(b.data, end, 0));
    kvi_ring_free(ring);
    OK(kvi_ring_decode(&mem, kvi_buf_slice(&b), &ring));
    kvi_buf_deinit(&b);
    cr_assert_eq(voters(), 1);
}

ELECT_TEST(an_old_document_is_settled)
{
    kvi_ring *made = ring;

    OK(kvi_ring_correct_voters(ring, &made));
    cr_assert_null(made, "nothing is to do");
    for (unsigned i = 1; i < 5; i++)
        join(&ring, i, 1);
    forget_the_others();
    OK(kvi_ring_correct_voters(ring, &made));
    replace(&ring, made);
    cr_assert_eq(voters(), 5);
    forget_the_others();
    OK(kvi_ring_serve(ring, &made));
    replace(&ring, made);
    cr_assert_eq(voters(), 5, "any change does");
}
