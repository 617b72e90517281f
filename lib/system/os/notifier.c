/*
 * A flag that threads can wait for; see the header for the contract.
 *
 * The lock protects set, fd and tx_fd. If there is a descriptor, it is readable exactly while the
 * flag is set.
 */
#include "system/os/notifier.h"

#include "system/os/clock.h"
#include "system/os/pollable.h"

/* The latest time that fits into any time_t. A later one means no limit. */
#define FAR_NS (INT32_MAX * KVI_SECOND_NS)

void kvi_os_notifier_open(kvi_os_notifier *w)
{
    kvi_os_mutex_init(&w->lock, KVI_RANK_EVENT, NULL);
    kvi_os_cond_init(&w->cond);
    w->set = false;
    w->fd = w->tx_fd = -1;
}

void kvi_os_notifier_close(kvi_os_notifier *w)
{
    kvi_os_cond_deinit(&w->cond);
    kvi_os_mutex_deinit(&w->lock);
    if (w->fd >= 0)
        kvi_os_pollable_close(w->fd, w->tx_fd);
    w->fd = w->tx_fd = -1;
}

void kvi_os_notifier_set(kvi_os_notifier *w)
{
    kvi_os_mutex_lock(&w->lock);
    if (!w->set) {
        kvi_os_cond_broadcast(&w->cond);
        w->set = true;
        if (w->fd >= 0)
            kvi_os_pollable_fill(w->tx_fd);
    }
    kvi_os_mutex_unlock(&w->lock);
}

void kvi_os_notifier_clear(kvi_os_notifier *w)
{
    if (!w->set)
        return;
    kvi_os_mutex_lock(&w->lock);
    if (w->set) {
        w->set = false;
        if (w->fd >= 0)
            kvi_os_pollable_drain(w->fd);
    }
    kvi_os_mutex_unlock(&w->lock);
}

bool kvi_os_notifier_wait(kvi_os_notifier *w, uint64_t timeout_ns)
{
    uint64_t now = kvi_os_mono_ns(kvi_os_clock_real());
    bool in_time = timeout_ns > 0, set;

    kvi_os_mutex_lock(&w->lock);
    while (!w->set && in_time)
        if (timeout_ns > FAR_NS - now)
            kvi_os_cond_wait(&w->cond, &w->lock);
        else
            in_time = kvi_os_cond_wait_until(&w->cond, &w->lock, now + timeout_ns);
    set = w->set;
    kvi_os_mutex_unlock(&w->lock);
    return set;
}

int kvi_os_notifier_fd(kvi_os_notifier *w, int *fd)
{
    int err = KV_OK;

    kvi_os_mutex_lock(&w->lock);
    if (w->fd < 0) {
        err = kvi_os_pollable_open(&w->fd, &w->tx_fd);
        if (!err && w->set)
            kvi_os_pollable_fill(w->tx_fd);
    }
    if (!err)
        *fd = w->fd;
    kvi_os_mutex_unlock(&w->lock);
    return err;
}
