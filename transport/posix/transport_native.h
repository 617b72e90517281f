/*
 * The threads and processes of POSIX, as the transports use them. Each system has a header of this
 * name, and the build puts one on the include path. It also declares kvi_transport_fill_standard().
 */
#ifndef KVI_TRANSPORT_NATIVE_H
#define KVI_TRANSPORT_NATIVE_H

#include <pthread.h>
#include <strings.h>
#include <unistd.h>

#include "standard_fds.h"

typedef pthread_mutex_t kvi_transport_mutex;
typedef pthread_cond_t kvi_transport_cond;

/** Returns false if the system has no more resources. */
static inline bool kvi_transport_mutex_init(kvi_transport_mutex *m)
{
    return pthread_mutex_init(m, NULL) == 0;
}

static inline void kvi_transport_mutex_deinit(kvi_transport_mutex *m)
{
    (void)pthread_mutex_destroy(m);
}

static inline void kvi_transport_mutex_lock(kvi_transport_mutex *m)
{
    (void)pthread_mutex_lock(m);
}

static inline void kvi_transport_mutex_unlock(kvi_transport_mutex *m)
{
    (void)pthread_mutex_unlock(m);
}

/** Keeps the host from canceling this thread. Returns the state to restore. */
static inline int kvi_transport_cancel_defer(void)
{
    int state = PTHREAD_CANCEL_ENABLE;

    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    return state;
}

static inline void kvi_transport_cancel_restore(int state)
{
    (void)pthread_setcancelstate(state, NULL);
}

/** Compares at most len characters, and ignores their case. */
static inline bool kvi_transport_same_letters(const char *a, const char *b, size_t len)
{
    return strncasecmp(a, b, len) == 0;
}

#endif
