/*
 * A test for each set of tags, and one that is skipped. .ci/self-test requires that both runners
 * choose and count them rightly.
 */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "support/skip.h"
#include "support/tags.h"

static void fail_on_request(void)
{
    cr_assert_null(getenv("FAIL_IN_FINI"));
}

Test(planted, has_no_tag, .fini = fail_on_request)
{
}
Test(planted, needs_the_clock, TAGS(clock))
{
}
Test(planted, is_slow, TAGS(slow))
{
}
Test(planted, is_slow_and_needs_the_clock, TAGS(slow, clock))
{
}

Test(planted_skip, is_skipped)
{
    SKIP("on purpose");
    cr_assert_fail("the test went on");
}
