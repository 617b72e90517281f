/*
 * The environment of a store: all its interfaces to the outside in one struct. It is passed down
 * from the call that opens the store, borrowed by every module, and outlives them. It is never
 * global.
 */
#ifndef KVI_OS_ENV_H
#define KVI_OS_ENV_H

#include "system/base/log_line.h"
#include "system/base/mem.h"
#include "system/base/shortcut.h"
#include "system/os/clock.h"
#include "system/os/executor.h"
#include "system/os/fs.h"
#include "system/os/lock.h"
#include "system/os/rand.h"

typedef struct kvi_os_env {
    const kvi_mem *mem;
    kvi_os_fs *fs;
    kvi_os_clock *clock;
    kvi_os_executor *exec;
    kvi_os_rand *rand;
    kvi_os_jitter *jitter; /* NULL except in tests */
    kv_log_fn *log;        /* NULL: no log */
    void *log_user;
    kvi_shortcuts *shortcuts; /* NULL except in tests */
    /* NULL except in tests. Called with the key and the nonce of each encryption. */
    void (*nonce_used)(const uint8_t *key, const uint8_t *nonce);
} kvi_os_env;

/** Writes a line to the host application's log: a level, an event, and one or more fields
 *  (base/log_line.h). Keeps the error detail. The caller holds no lock. */
#define kvi_os_log(env, level, event, ...) \
    kvi_os_log_fields((env), (level), (event), KVI_LOG_FIELDS(__VA_ARGS__))

void kvi_os_log_fields(const kvi_os_env *env, int level, const char *event,
                       const kvi_log_field *fields);

#endif
