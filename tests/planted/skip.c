/*
 * One test that passes and one that is skipped. .ci/self-test requires that they count as that.
 */
#include <criterion/criterion.h>

#include "support/skip.h"

Test(planted, passes)
{
    cr_assert_eq(1 + 1, 2);
}

Test(planted, is_skipped)
{
    SKIP("on purpose");
    cr_assert_fail("the test went on");
}
