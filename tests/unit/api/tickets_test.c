/*
 * The table of tickets: compared with a plain array, and with a failed allocation.
 */
#include "api/tickets.h"

#include <criterion/criterion.h>

#include "support/failmem.h"
#include "system/base/hash.h"

#define HOLDERS 300u

static kvt_failmem fm;
static kvi_mem mem;
static kvi_api_tickets table;
static uint64_t held[HOLDERS]; /* 0: no ticket */

static void give_back(size_t i)
{
    kvi_api_tickets_remove(&table, &held[i]);
    cr_assert_null(kvi_api_tickets_find(&table, held[i]));
    held[i] = 0;
}

static void set_up(void)
{
    kvt_failmem_init(&fm, &mem);
    kvi_api_tickets_init(&table, &mem);
}

static void tear_down(void)
{
    for (size_t i = 0; i < HOLDERS; i++)
        if (held[i])
            give_back(i);
    kvi_api_tickets_deinit(&table);
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}

static void all_are_found(void)
{
    for (size_t i = 0; i < HOLDERS; i++)
        cr_assert(kvi_api_tickets_find(&table, held[i]) == (held[i] ? &held[i] : NULL));
}

/* The first holders keep their tickets, so that later ones have to skip their slots. */
Test(api_tickets, rise_and_are_found_until_they_are_removed, .init = set_up, .fini = tear_down)
{
    uint64_t last = 0, issued = 0;

    all_are_found();
    for (uint64_t turn = 0; turn < 20000; turn++) {
        size_t i = (size_t)(kvi_mix64(turn) % kvi_min_u64(1 + turn / 50, HOLDERS));

        if (held[i] == 0) {
            cr_assert_eq(kvi_api_tickets_issue(&table, &held[i]), KV_OK);
            cr_assert_gt(held[i], last);
            cr_assert_null(kvi_api_tickets_find(&table, held[i] + (UINT64_C(1) << 40)));
            last = held[i];
            issued++;
        } else if (i >= 5) {
            give_back(i);
        }
        if (turn % 100 == 0)
            all_are_found();
    }
    cr_assert_gt(last, issued, "no number was skipped");
    cr_assert_leq(last, 2 * issued);
}

Test(api_tickets, stay_when_the_table_cannot_grow, .init = set_up, .fini = tear_down)
{
    unsigned failures = 0;

    for (size_t i = 0; i < HOLDERS; i++) {
        int err;

        kvt_failmem_arm(&fm, 0, false);
        err = kvi_api_tickets_issue(&table, &held[i]);
        (void)kvt_failmem_disarm(&fm);
        if (err) {
            cr_assert(err == KV_ENOMEM && held[i] == 0 && table.count == i);
            all_are_found();
            cr_assert_eq(kvi_api_tickets_issue(&table, &held[i]), KV_OK);
            failures++;
        }
    }
    cr_assert_geq(failures, 5);
    all_are_found();
}
