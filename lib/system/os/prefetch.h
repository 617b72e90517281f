/*
 * Prefetches a file range of any length, split into hints small enough that the operating system
 * honours them. Any thread.
 */
#ifndef KVI_OS_PREFETCH_H
#define KVI_OS_PREFETCH_H

#include "system/os/fs.h"

/* Linux limits each prefetch hint to about the device's read-ahead size. */
#define KVI_OS_PREFETCH_STEP (UINT64_C(128) << 10)

/** Starts to read [from, to), if the file supports that. */
static inline void kvi_os_prefetch(kvi_os_file *file, uint64_t from, uint64_t to)
{
    for (uint64_t at = from; file->ops->prefetch && at < to; at += KVI_OS_PREFETCH_STEP)
        file->ops->prefetch(file, at, (size_t)kvi_min_u64(KVI_OS_PREFETCH_STEP, to - at));
}

#endif
