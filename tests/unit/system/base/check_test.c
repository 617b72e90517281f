/*
 * A failed assertion ends the process.
 */
#include "system/base/check.h"

#include <criterion/criterion.h>

#include <signal.h>

Test(base_check, true_condition_passes)
{
    int evaluated = 0;

    KVI_ASSERT(++evaluated == 1);
    cr_assert_eq(evaluated, 1, "once");
}

Test(base_check, false_condition_aborts, .signal = SIGABRT)
{
    KVI_ASSERT(1 + 1 == 3);
}
