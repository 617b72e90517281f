/*
 * Public structs of older programs (base/struct_size.h): missing fields are zero, and bytes after
 * the older struct are neither read nor written.
 */
#include <criterion/criterion.h>

#include "system/base/struct_size.h"

typedef struct thing {
    uint32_t size, flags;
    uint64_t a, b, c;
} thing;

static const uint32_t had = offsetof(thing, c);

Test(base_struct_size, current_struct_is_used_in_place)
{
    thing t = {sizeof t, 0, 1, 2, 3}, own;

    cr_assert(KVI_CURRENT_STRUCT(&t, &own) == &t);
    cr_assert(KVI_CURRENT_STRUCT((thing *)NULL, &own) == NULL);
    kvi_struct_copy_out(&t, &t);
    cr_assert(t.size == sizeof t && t.c == 3);
}

Test(base_struct_size, older_struct_gets_zeros_for_missing_fields)
{
    thing t = {had, 4, 1, 2, 3}, own = {0, 0, 9, 9, 9}, *today = KVI_CURRENT_STRUCT(&t, &own);

    cr_assert(today == &own && own.size == sizeof own && own.flags == 4);
    cr_assert(own.a == 1 && own.b == 2 && own.c == 0);
    own = (thing){sizeof own, 5, 6, 7, 8};
    kvi_struct_copy_out(&t, today);
    cr_assert(t.size == had && t.flags == 5 && t.a == 6 && t.b == 7);
    cr_assert(t.c == 3, "it is not the program's");
}

Test(base_struct_size, an_impossible_size_is_left_alone)
{
    static const uint32_t sizes[] = {0, 4, 7, sizeof(thing) - 1, sizeof(thing) + 8, UINT32_MAX};

    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        thing t = {sizes[i], 0, 1, 2, 3}, own = {0, 0, 9, 9, 9};

        cr_assert(KVI_CURRENT_STRUCT(&t, &own) == &t && own.a == 9);
        own.size = sizeof own;
        kvi_struct_copy_out(&t, &own);
        cr_assert(t.size == sizes[i] && t.a == 1);
    }
}

Test(base_struct_size, the_size_is_the_stride_of_an_array)
{
    unsigned char bytes[3 * sizeof(thing)] = {0};

    memcpy(bytes, &had, sizeof had);
    cr_assert(kvi_struct_array_at(bytes, 0) == (void *)bytes);
    cr_assert(kvi_struct_array_at(bytes, 2) == (void *)(bytes + 2 * (size_t)had));
}
