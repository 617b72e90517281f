/*
 * Makes Criterion run only the tests that tags.h chooses, among those that its --filter has left.
 */
#include <criterion/criterion.h>
#include <criterion/hooks.h>
#include <criterion/internal/ordered-set.h>

#include "support/tags.h"

static void choose(struct criterion_suite_set *suite)
{
    FOREACH_SET(struct criterion_test * test, suite->tests)
    {
        if (!test->data->disabled && !kvt_is_chosen(test->data->description))
            test->data->disabled = true;
    }
}

ReportHook(PRE_ALL)(struct criterion_test_set *all)
{
    FOREACH_SET(struct criterion_suite_set * suite, all->suites)
    {
        if (suite->tests)
            choose(suite);
    }
}
