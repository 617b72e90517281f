/*
 * Checks of calls that return KV_OK or an error code. A failed check prints the call and the error
 * detail.
 */
#ifndef KVT_SUPPORT_CHECK_H
#define KVT_SUPPORT_CHECK_H

#include <criterion/criterion.h>
#include <kv.h>

#include <string.h>

#include "support/size_error.h"

/** Requires that the call returns KV_OK. */
#define OK(call) cr_assert_eq((call), KV_OK, "%s: %s", #call, kv_error_detail())

/** Requires that the call returns this code, and that the error detail contains text. */
#define FAILS(call, code, text)                                                           \
    do {                                                                                  \
        int fails_with_ = (call);                                                         \
        cr_assert_eq(fails_with_, (code), "%s: %s (%s)", #call, kv_strerror(fails_with_), \
                     kv_error_detail());                                                  \
        cr_assert(strstr(kv_error_detail(), (text)) && kvt_explains_limit(fails_with_),   \
                  "%s: the detail is \"%s\"", #call, kv_error_detail());                  \
    } while (0)

#endif
