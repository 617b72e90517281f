/*
 * Ends the process after a failed assertion. This is the only place where the library prints,
 * because there is no caller left to return an error to.
 */
#include "system/base/check.h"

#include <stdio.h>
#include <stdlib.h>

void kvi_check_failed(const char *expr, const char *file, int line)
{
    fprintf(stderr, "libkv: %s:%d: assertion failed: %s\n", file, line, expr);
    abort();
}
