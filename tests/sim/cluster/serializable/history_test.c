/*
 * The check of histories (history.h) must find the known anomalies, and accept their legal twins.
 */
#include "sim/cluster/serializable/history.h"

#include <criterion/criterion.h>

enum { X, Y };

#define SEES(slot, value) .equal = 1u << (slot), .seen[slot] = (value)
#define SETS(slot, value) .sets = 1u << (slot), .written[slot] = (value)
#define AT(from, to)      .begin = (from), .end = (to)

#define EXPECT(verdict, ...)                                                                  \
    do {                                                                                      \
        serial_event events[] = {__VA_ARGS__};                                                \
        const serial_history h = {.events = events, .count = sizeof events / sizeof *events}; \
                                                                                              \
        cr_assert_eq(serial_history_check(&h, NULL), (verdict));                              \
    } while (0)

Test(serializable_history, a_read_has_every_write_that_ended_before_it)
{
    EXPECT(SERIAL_SERIALIZABLE, {AT(1, 3), SETS(X, 1)}, {AT(2, 4), SEES(X, 0)});
    EXPECT(SERIAL_VIOLATED, {AT(1, 2), SETS(X, 1)}, {AT(3, 4), SEES(X, 0)});
    EXPECT(SERIAL_VIOLATED, {AT(3, 4), SETS(X, 1)}, {AT(1, 2), SEES(X, 1)});
}

Test(serializable_history, write_skew_is_found)
{
    EXPECT(SERIAL_SERIALIZABLE, {AT(1, 3), SEES(X, 2), SETS(Y, 1)},
           {AT(2, 4), SEES(Y, 0), SETS(X, 2)});
    EXPECT(SERIAL_VIOLATED, {AT(1, 3), SEES(X, 0), SETS(Y, 1)}, {AT(2, 4), SEES(Y, 0), SETS(X, 2)});
}

Test(serializable_history, all_readers_see_one_order)
{
    EXPECT(SERIAL_VIOLATED, {AT(1, 5), SETS(X, 1)}, {AT(2, 6), SETS(Y, 2)},
           {AT(3, 7), .equal = 3, .seen = {1, 0}}, {AT(4, 8), .equal = 3, .seen = {0, 2}});
}

Test(serializable_history, a_refusal_needs_a_reason)
{
    EXPECT(SERIAL_SERIALIZABLE, {AT(1, 4), SETS(X, 1)}, {AT(2, 3), .unequal = 1u << X});
    EXPECT(SERIAL_VIOLATED, {AT(3, 4), SETS(X, 1)}, {AT(1, 2), .unequal = 1u << X});
}

Test(serializable_history, an_uncertain_write_takes_effect_once_or_never)
{
    const serial_event add = {AT(1, 2), .fate = SERIAL_MAYBE, .adds = 1u << X, .written[X] = 5};

    EXPECT(SERIAL_SERIALIZABLE, add, {AT(3, 4), SEES(X, 0)});
    EXPECT(SERIAL_SERIALIZABLE, add, {AT(3, 4), SEES(X, 0)}, {AT(5, 6), SEES(X, 5)});
    EXPECT(SERIAL_VIOLATED, add, {AT(3, 4), SEES(X, 10)});
    EXPECT(SERIAL_VIOLATED, {AT(1, 2), .fate = SERIAL_NOTHING, SETS(X, 1)}, {AT(3, 4), SEES(X, 1)});
}

Test(serializable_history, an_uncertain_write_precedes_later_writes_of_its_node)
{
    for (enum serial_fate fate = SERIAL_LATE; fate <= SERIAL_MAYBE; fate++)
        for (uint64_t node = 0; node < 2; node++)
            EXPECT(node == 0 ? SERIAL_VIOLATED : SERIAL_SERIALIZABLE,
                   {AT(1, 2), .fate = fate, SETS(X, 1)}, {AT(3, 4), .node = node, SETS(Y, 2)},
                   {AT(5, 6), SEES(X, 0)}, {AT(7, 8), SEES(X, 1)});
}

Test(serializable_history, a_touch_changes_only_the_expiry)
{
    const int64_t touched = serial_with_expiry(1, 7);
    const serial_event touch = {AT(3, 4), .unequal = 1u << X, .touches = 1u << X,
                                .written[X] = serial_with_expiry(0, 7)};

    EXPECT(SERIAL_SERIALIZABLE, {AT(1, 2), SETS(X, 1)}, touch, {AT(5, 6), SEES(X, touched)});
    EXPECT(SERIAL_VIOLATED, {AT(1, 2), SETS(X, 1)}, touch, {AT(5, 6), SEES(X, 1)});
    EXPECT(SERIAL_VIOLATED, touch);
}

Test(serializable_history, only_a_short_lived_value_expires_and_it_never_returns)
{
    const int64_t soon = serial_with_expiry(1, SERIAL_SOON);

    EXPECT(SERIAL_SERIALIZABLE, {AT(1, 2), SETS(X, soon)}, {AT(3, 4), SEES(X, soon)},
           {AT(5, 6), SEES(X, 0)});
    EXPECT(SERIAL_VIOLATED, {AT(1, 2), SETS(X, soon)}, {AT(3, 4), SEES(X, 0)},
           {AT(5, 6), SEES(X, soon)});
    EXPECT(SERIAL_VIOLATED, {AT(1, 2), SETS(X, serial_with_expiry(1, 7))}, {AT(3, 4), SEES(X, 0)});
}

Test(serializable_history, the_rounds_of_a_watch_do_not_go_back)
{
    for (size_t follows = 0; follows < 2; follows++)
        EXPECT(follows ? SERIAL_VIOLATED : SERIAL_SERIALIZABLE, {AT(1, 5), SEES(X, 1)},
               {AT(2, 6), .follows = follows, SEES(X, 0)}, {AT(3, 4), SETS(X, 1)});
}
