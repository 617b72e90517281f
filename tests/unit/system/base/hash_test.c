/*
 * The hash function is part of the formats on disk, so its values must never change: those of
 * xxHash's own test suite, and values of long inputs from its portable code, whatever instructions
 * this machine uses.
 */
#include "system/base/hash.h"

#include <criterion/criterion.h>
#include <xxhash.h>

#include "support/skip.h"
#include "system/base/hash_parts.h"

static void fill(uint8_t *data, size_t len)
{
    uint64_t state = UINT64_C(2654435761);

    for (size_t i = 0; i < len; i++) {
        data[i] = (uint8_t)(state >> 56);
        state *= UINT64_C(11400714785074694797);
    }
}

Test(base_hash, values_are_those_of_xxh3)
{
    static const struct {
        size_t len;
        uint64_t seed, hash;
    } expected[] = {
        {0, 0, UINT64_C(0x2d06800538d394c2)},
        {1, 0, UINT64_C(0xc44bdff4074eecdb)},
        {6, 0, UINT64_C(0x27b56a84cd2d7325)},
        {12, 0, UINT64_C(0xa713daf0dfbb77e7)},
        {24, 0, UINT64_C(0xa3fe70bf9d3510eb)},
        {48, 0, UINT64_C(0x397da259ecba1f11)},
        {80, 0, UINT64_C(0xbcdefbbb2c47c90a)},
        {195, 0, UINT64_C(0xcd94217ee362ec3a)},
        {403, 0, UINT64_C(0xcdeb804d65c6dea4)},
        {403, UINT64_C(0x52ab58b5950eb07d), UINT64_C(0xea4657177b91f9c6)},
        {4160, 0, UINT64_C(0x4f323b15321e94e1)},
        {4160, UINT64_C(0x52ab58b5950eb07d), UINT64_C(0x7c1805fff8e87d75)},
    };
    uint8_t data[4160];

    fill(data, sizeof data);
    for (size_t i = 0; i < sizeof expected / sizeof expected[0]; i++)
        cr_assert(kvi_hash64(data, expected[i].len, expected[i].seed) == expected[i].hash,
                  "length %zu", expected[i].len);
}

/* Short inputs are hashed inline, and long ones by the library. */
Test(base_hash, each_length_has_the_value_that_the_library_gives)
{
    uint8_t data[300];

    fill(data, sizeof data);
    for (size_t len = 0; len <= sizeof data; len++)
        for (uint64_t seed = 0; seed < 2; seed++) {
            XXH128_hash_t wide = XXH3_128bits_withSeed(data, len, seed);
            uint64_t out[2];

            kvi_hash128(data, len, seed, out);
            cr_assert(out[0] == wide.low64 && out[1] == wide.high64, "length %zu", len);
            cr_assert(kvi_hash64(data, len, seed) == XXH3_64bits_withSeed(data, len, seed));
        }
}

Test(base_hash, empty_needs_no_data)
{
    cr_assert(kvi_hash64(NULL, 0, 0) == kvi_hash64("", 0, 0));
}

Test(base_hash, seed_and_every_byte_count)
{
    uint8_t data[100];

    fill(data, sizeof data);
    for (size_t len = 1; len <= sizeof data; len++) {
        uint64_t before = kvi_hash64(data, len, 5);

        cr_assert(before != kvi_hash64(data, len, 6), "length %zu", len);
        data[len - 1] ^= 1;
        cr_assert(before != kvi_hash64(data, len, 5), "length %zu", len);
        data[len - 1] ^= 1;
    }
}

Test(base_hash, mix_is_a_permutation_that_spreads)
{
    /* The first outputs of SplitMix64 seeded with 0. */
    cr_assert(kvi_mix64(UINT64_C(0x9e3779b97f4a7c15)) == UINT64_C(0xe220a8397b1dcdaf));
    cr_assert(kvi_mix64(UINT64_C(0x3c6ef372fe94f82a)) == UINT64_C(0x6e789e6aa1b965f4));
    cr_assert(kvi_mix64(0) == 0);
}

#if defined(__x86_64__) && defined(__GNUC__)
#include <cpuid.h>

/* Returns whether the upper halves of the first 16 vector registers are in use, and clears them. */
static bool vectors_were_in_use(void)
{
    const unsigned upper_halves = 0x44; /* the state components YMM_Hi128 and ZMM_Hi256 */
    unsigned low, high;

    __asm__ volatile("xgetbv; vzeroupper" : "=a"(low), "=d"(high) : "c"(1));
    return (low & upper_halves) != 0;
}

Test(base_hash, long_inputs_leave_the_vector_registers_clear)
{
    static uint8_t data[5000];
    const kvi_slice part = {data, sizeof data};
    unsigned a, b, c, d, in_use[3] = {0};
    uint64_t wide[2];

    if (!__get_cpuid(1, &a, &b, &c, &d) || !(c & bit_AVX) || !(c & bit_OSXSAVE) ||
        !__get_cpuid_count(13, 1, &a, &b, &c, &d) || !(a & 4))
        SKIP("the processor does not report which registers are in use");
    (void)vectors_were_in_use();
    for (unsigned i = 0; i < 100; i++) {
        (void)kvi_hash64(data, sizeof data, i);
        in_use[0] += vectors_were_in_use();
        kvi_hash128(data, sizeof data, i, wide);
        in_use[1] += vectors_were_in_use();
        (void)kvi_hash64_parts(&part, 1);
        in_use[2] += vectors_were_in_use();
    }
    /* The kernel may restore the registers as used after an interrupt. */
    for (unsigned i = 0; i < 3; i++)
        cr_assert_lt(in_use[i], 50, "function %u", i);
}
#endif
