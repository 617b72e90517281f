/* lib/system/base/hash_parts.c: the hash does not depend on where the bytes are cut. */
#include "system/base/hash_parts.h"

#include <criterion/criterion.h>

#include "support/rng.h"
#include "system/base/hash.h"

Test(base_hash_parts, parts_hash_like_the_whole)
{
    uint8_t data[5000];
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)kvt_rng_next(&rng);
    for (size_t len = 0; len <= sizeof data; len++) {
        size_t b = (size_t)kvt_rng_below(&rng, len + 1), a = (size_t)kvt_rng_below(&rng, b + 1);
        const kvi_slice parts[] = {{data, a}, {NULL, 0}, {data + a, b - a}, {data + b, len - b}};

        cr_assert_eq(kvi_hash64_parts(parts, 4), kvi_hash64(data, len, 0), "%zu, %zu, %zu", a, b,
                     len);
    }
}
