/*
 * kvi_ring_delta() and kvi_ring_patch(): a delta applied to its base is the next document, byte for
 * byte, and is short.
 */
#include "unit/cluster/ring/rings.h"

#include "support/rng.h"

static kvi_mem mem;

static void begin(void)
{
    kvi_mem_init(&mem, NULL);
}

#define DELTA_TEST(name) Test(ring_delta, name, .init = begin)

/* Returns the length of the delta. */
static size_t expect_patched(const kvi_ring *base, const kvi_ring *next)
{
    kvi_buf delta, patched, whole;
    size_t len;

    kvi_buf_init(&delta, &mem);
    kvi_buf_init(&patched, &mem);
    kvi_buf_init(&whole, &mem);
    OK(kvi_ring_delta(base, next, &delta));
    OK(kvi_ring_patch(base, kvi_buf_slice(&delta), &patched));
    OK(kvi_ring_encode(next, &whole));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&patched), kvi_buf_slice(&whole)));
    len = delta.len;
    kvi_buf_deinit(&delta);
    kvi_buf_deinit(&patched);
    kvi_buf_deinit(&whole);
    return len;
}

/* Makes a random change, which may be impossible. Returns NULL then. */
static kvi_ring *any_change(const kvi_ring *ring, kvt_rng *rng)
{
    const kvi_ring_policy policy = {2, 1, KV_ALL, (uint8_t)kvt_rng_below(rng, 3), 0, 0};
    char texts[2][32];
    kvi_ring_member m = member((unsigned)kvt_rng_below(rng, 24), 2, texts);
    kvi_ring_step step = {.what = (uint8_t)(1 + kvt_rng_below(rng, 3)),
                          .node_id = m.node_id,
                          .weight = 50,
                          .zone = "another"};
    const kvi_ring_address moved = {m.node_id, "elsewhere"};
    uint64_t what = kvt_rng_below(rng, 40);
    kvi_ring *made = NULL;
    int err;

    m.wanted = kvi_ring_target(ring) ? WEIGHT : 0;
    m.weight = kvi_ring_target(ring) ? 0 : WEIGHT;
    err = what < 14   ? kvi_ring_join(ring, &m, &made)
          : what < 22 ? kvi_ring_plan(ring, what, &step, what % 4 != 0, &made)
          : what < 27 ? kvi_ring_turn(ring, &made)
          : what < 33 ? kvi_ring_commit(ring, &made)
          : what < 35 ? kvi_ring_abort(ring, &made)
          : what < 36 ? kvi_ring_split(ring, &made)
          : what < 37 ? kvi_ring_readdress(ring, &moved, 1, &made)
          : what < 38 ? kvi_ring_add_space(ring, texts[1], &policy, &made)
                      : kvi_ring_serve(ring, &made);
    return err ? NULL : made;
}

DELTA_TEST(any_change_is_reproduced)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        kvi_ring *first = ring_of(&mem, 6, 3, 2, 2), *ring = ring_of(&mem, 6, 3, 2, 2);
        kvt_rng rng;

        kvt_rng_init(&rng, seed);
        for (unsigned i = 0; i < 100; i++) {
            kvi_ring *made = any_change(ring, &rng);

            if (!made)
                continue;
            expect_patched(ring, made);
            expect_patched(first, made);
            expect_patched(made, first);
            replace(&ring, made);
        }
        kvi_ring_free(first);
        kvi_ring_free(ring);
    }
}

static void expect_short(kvi_ring **ring, kvi_ring *made, size_t most)
{
    size_t len = expect_patched(*ring, made);

    cr_assert_leq(len, most, "%zu bytes, not %zu", len, most);
    replace(ring, made);
}

/* With the 257th member an owner takes two bytes. The whole document has 16 KB and more. */
DELTA_TEST(those_of_a_join_are_short)
{
    kvi_ring *ring = ring_of(&mem, 12, 3, 256, 1), *made = NULL;
    char texts[2][32];
    kvi_ring_member m = member(256, 1, texts);

    OK(kvi_ring_serve(ring, &made));
    expect_short(&ring, made, 100);
    OK(kvi_ring_split(ring, &made));
    expect_short(&ring, made, 8000); /* the first one changes the format of each member */
    m.wanted = m.weight;
    m.weight = 0;
    OK(kvi_ring_join(ring, &m, &made));
    expect_short(&ring, made, 150);
    OK(kvi_ring_plan(ring, 1, NULL, 0, &made));
    expect_short(&ring, made, 350);
    OK(kvi_ring_turn(ring, &made));
    expect_short(&ring, made, 200);
    OK(kvi_ring_commit(ring, &made));
    expect_short(&ring, made, 100);
    OK(kvi_ring_split(ring, &made));
    expect_short(&ring, made, 100);
    kvi_ring_free(ring);
}

DELTA_TEST(another_base_or_a_changed_bit_is_noticed)
{
    kvi_ring *base = ring_of(&mem, 7, 3, 4, 1), *other = ring_of(&mem, 7, 3, 4, 2), *next = NULL;
    kvi_buf delta, patched;

    kvi_buf_init(&delta, &mem);
    kvi_buf_init(&patched, &mem);
    OK(kvi_ring_leave(base, id_of(2), &next));
    OK(kvi_ring_delta(base, next, &delta));
    cr_assert_eq(kvi_ring_patch(other, kvi_buf_slice(&delta), &patched), KV_ECORRUPT);
    for (size_t len = 0; len < delta.len; len++)
        cr_assert_eq(kvi_ring_patch(base, kvi_slice_of(delta.data, len), &patched), KV_ECORRUPT);
    for (size_t bit = 0; bit < 8 * delta.len; bit++) {
        int err;

        delta.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        err = kvi_ring_patch(base, kvi_buf_slice(&delta), &patched);
        cr_assert(err == KV_ECORRUPT ||
                  (!err && kvi_hash64(patched.data, patched.len, 0) == print_of(&mem, next)));
        delta.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    kvi_buf_deinit(&delta);
    kvi_buf_deinit(&patched);
    kvi_ring_free(base);
    kvi_ring_free(other);
    kvi_ring_free(next);
}
