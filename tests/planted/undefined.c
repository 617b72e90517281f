/* Proves the check for undefined behaviour: UBSan must fail this program. See
 * `make planted-sanitizers`. */
#include <criterion/criterion.h>
#include <limits.h>

static volatile int largest = INT_MAX;

Test(planted, undefined)
{
    largest = largest + 1;
}
