/*
 * Writes fields; see the header for the contract.
 */
#include "base/field.h"

#include "base/check.h"
#include "base/error.h"

void kvi_field_writer_fail(kvi_field_writer *w, int err, const char *why)
{
    KVI_ASSERT(!w->p); /* counting finds every error before the first byte is written */
    if (w->err)
        return;
    w->err = err;
    w->why = why;
}
