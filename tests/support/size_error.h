/*
 * The rule for the detail of an error for a size, as .ci/lint-limits checks it in the sources.
 */
#ifndef KVT_SUPPORT_SIZE_ERROR_H
#define KVT_SUPPORT_SIZE_ERROR_H

#include <kv.h>

#include <string.h>

/** Returns 0 if err is KV_ETOOBIG, and its detail neither names the option that raises the limit
 *  nor says that the limit is fixed. */
static inline int kvt_explains_limit(int err)
{
    return err != KV_ETOOBIG || strstr(kv_error_detail(), "options.") ||
           strstr(kv_error_detail(), "fixed");
}

#endif
