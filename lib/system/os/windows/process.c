/*
 * Implements os/fork.h, os/cancel.h and os/descriptors.h. A process of Windows does not fork, its
 * threads are not canceled, and it may have millions of handles.
 */
#include "system/os/cancel.h"
#include "system/os/descriptors.h"
#include "system/os/fork.h"

int kvi_os_fork_detector_init(kvi_os_fork_detector *f)
{
    static const uint32_t unforked = 1;

    *f = (kvi_os_fork_detector){.page = &unforked};
    return KV_OK;
}

void kvi_os_fork_detector_deinit(kvi_os_fork_detector *f)
{
    f->page = NULL;
}

bool kvi_os_forked_by_pid(const kvi_os_fork_detector *f)
{
    (void)f;
    return false;
}

void kvi_os_fork_set_close(int fd, bool yes)
{
    (void)fd;
    (void)yes;
}

void kvi_os_fork_polled(int fd)
{
    (void)fd;
}

int kvi_os_cancel_defer(void)
{
    return 0;
}

void kvi_os_cancel_restore(int state)
{
    (void)state;
}

void kvi_os_cancel_point(void)
{
}

uint32_t kvi_os_descriptors_max(void)
{
    return UINT32_MAX;
}

kvi_os_descriptor_pool *kvi_os_process_pool(void)
{
    return NULL;
}
