/*
 * The filter of submitted writes never returns a ticket below that of the key's last write, and
 * seldom a higher one.
 */
#include <criterion/criterion.h>

#include "api/write_filter.h"

static uint16_t slots[KVI_API_WRITE_FILTER_SLOTS];
static kvi_api_write_filter f = {.slots = slots, .bits = KVI_API_WRITE_FILTER_BITS};

static uint64_t find(const char *key, uint64_t ran)
{
    return kvi_api_write_filter_find(&f, kvi_slice_of(key, strlen(key)), ran);
}

Test(api_write_filter, key_follows_its_write_after_any_number_of_tickets)
{
    f.ticket = 70000;
    kvi_api_write_filter_add(&f, kvi_slice_of("key", 3));
    cr_assert_eq(find("key", 0), 70000);
    for (; f.ticket < 300000; f.ticket += 999)
        cr_assert(find("key", 0) >= 70000 && find("key", 0) <= f.ticket);
}

Test(api_write_filter, range_concerns_only_keys_with_the_prefix_of_its_bounds)
{
    f.ticket = 5;
    kvi_api_write_filter_add_range(&f, kvi_slice_of("player/7/a", 10),
                                   kvi_slice_of("player/7/c", 10));
    cr_assert_eq(find("player/7/b", 4), 5);
    cr_assert_eq(find("player/8/b", 4), 0);
    f.ticket = 6;
    kvi_api_write_filter_add_range(&f, kvi_slice_of("", 0), kvi_slice_of("", 0));
    cr_assert_eq(find("player/8/b", 4), 6);
}

Test(api_write_filter, few_gets_wait_for_a_thousand_writes_of_other_keys)
{
    unsigned waiting = 0;

    for (uint64_t key = 0; key < 1000; key++) {
        f.ticket++;
        kvi_api_write_filter_add(&f, kvi_slice_of(&key, sizeof key));
    }
    for (uint64_t key = 1000; key < 2000; key++)
        waiting += kvi_api_write_filter_find(&f, kvi_slice_of(&key, sizeof key), 0) > 0;
    cr_assert_lt(waiting, 50);
}
