/*
 * The randomness interface: the source of node ids and secret seeds. Any thread.
 */
#ifndef KVI_OS_RAND_H
#define KVI_OS_RAND_H

#include "system/base/bytes.h"

typedef struct kvi_os_rand kvi_os_rand;

struct kvi_os_rand {
    int (*fill)(kvi_os_rand *r, void *buf, size_t len); /* returns KV_OK or KV_EIO */
};

/** Draws random numbers. The same random bytes give the same numbers on machines of either byte
 *  order, as a simulation needs. */
static inline int kvi_os_rand_numbers(kvi_os_rand *r, uint64_t *numbers, size_t count)
{
    int err = r->fill(r, numbers, count * sizeof *numbers);

    for (size_t i = 0; !err && i < count; i++)
        numbers[i] = kvi_get_u64((const uint8_t *)&numbers[i]);
    return err;
}

/** Returns the operating system's entropy source. It is stateless, so all callers share one static
 *  object. */
kvi_os_rand *kvi_os_rand_real(void);

#endif
