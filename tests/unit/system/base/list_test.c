/*
 * The intrusive list.
 */
#include "system/base/list.h"

#include <criterion/criterion.h>
#include <stdlib.h>

struct item {
    int value;
    kvi_list link;
};

/* Returns the values of the list as decimal digits. */
static int digits(kvi_list *l)
{
    int n = 0;

    KVI_LIST_EACH(node, l)
        n = n * 10 + KVI_CONTAINER_OF(node, struct item, link)->value;
    return n;
}

Test(base_list, keeps_order)
{
    struct item items[3] = {{.value = 1}, {.value = 2}, {.value = 3}};
    kvi_list l;

    kvi_list_init(&l);
    cr_assert(kvi_list_empty(&l));
    cr_assert_eq(digits(&l), 0);
    for (int i = 0; i < 3; i++)
        kvi_list_push_back(&l, &items[i].link);
    cr_assert_not(kvi_list_empty(&l));
    cr_assert_eq(digits(&l), 123);
    cr_assert(KVI_LIST_FIRST(&l, struct item, link) == &items[0]);
}

Test(base_list, removes_anywhere)
{
    struct item items[3] = {{.value = 1}, {.value = 2}, {.value = 3}};
    kvi_list l;

    kvi_list_init(&l);
    for (int i = 0; i < 3; i++)
        kvi_list_push_back(&l, &items[i].link);
    kvi_list_remove(&items[1].link);
    cr_assert_eq(digits(&l), 13);
    cr_assert(kvi_list_empty(&items[1].link), "points to itself");
    kvi_list_push_back(&l, &items[1].link);
    cr_assert_eq(digits(&l), 132);
    kvi_list_remove(&items[0].link);
    kvi_list_remove(&items[1].link);
    kvi_list_remove(&items[2].link);
    cr_assert(kvi_list_empty(&l));
}

Test(base_list, removing_twice_does_nothing)
{
    struct item one = {.value = 1};
    kvi_list l;

    kvi_list_init(&l);
    kvi_list_push_back(&l, &one.link);
    kvi_list_remove(&one.link);
    kvi_list_remove(&one.link);
    cr_assert(kvi_list_empty(&l));
}

/* Unit tests are not optimized, so only this function sees gcc's alias analysis. */
#if defined(__GNUC__) && !defined(__clang__)
#define OPTIMIZED __attribute__((noipa, optimize("O2", "strict-aliasing")))
#else
#define OPTIMIZED
#endif

/* Returns true if the compiler reads the word again after the write of a link. */
OPTIMIZED static bool sees_write_of_link(kvi_list *l, uintptr_t *word)
{
    *word = 0;
    l->next = l;
    return *word != 0;
}

/* The header says why the loops that drain a list depend on this. */
Test(base_list, a_link_may_alias_any_object)
{
    kvi_list *l = malloc(sizeof *l);

    cr_assert_not_null(l);
    cr_assert(sees_write_of_link(l, (void *)l), "the write of a link goes unnoticed");
    free(l);
}
