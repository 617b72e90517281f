/* lib/system/base/shared.c: the bytes live as long as one of their holders. */
#include "system/base/shared.h"

#include <criterion/criterion.h>

#include "support/check.h"
#include "support/failmem.h"

Test(base_shared, the_last_holder_frees_the_bytes)
{
    const uint8_t *bytes;
    kvt_failmem fm;
    kvi_shared *s;
    kvi_mem mem;
    kvi_buf b;

    kvt_failmem_init(&fm, &mem);
    kvi_buf_init(&b, &mem);
    OK(kvi_buf_set(&b, "value", 5));
    bytes = b.data;
    kvt_failmem_arm(&fm, 0, false);
    cr_assert_null(kvi_shared_take(&b));
    cr_assert(kvt_failmem_disarm(&fm) && b.data == bytes && b.len == 5);
    s = kvi_shared_take(&b);
    cr_assert(s && s->buf.data == bytes && !b.data && b.len == 0);
    cr_assert(kvi_shared_has(s, kvi_slice_of(bytes + 1, 4)));
    cr_assert_not(kvi_shared_has(s, kvi_slice_of(bytes + 1, 5)));
    cr_assert_not(kvi_shared_has(s, kvi_slice_of("value", 5)));
    kvi_shared_unref(kvi_shared_ref(s));
    cr_assert_eq(kvt_failmem_live(&fm), 2);
    kvi_shared_unref(s);
    kvi_shared_unref(NULL);
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}
