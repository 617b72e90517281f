/*
 * Writes to the host application's log; see the header for the contract.
 */
#include "system/os/env.h"

#include "system/os/cancel.h"

void kvi_os_log_fields(const kvi_os_env *env, int level, const char *event,
                       const kvi_log_field *fields)
{
    char line[KVI_LOG_LINE_MAX + 1];
    int cancel;

    if (!env->log)
        return;
    kvi_log_format(line, event, fields);
    cancel = kvi_os_cancel_defer();
    env->log(env->log_user, level, line);
    kvi_os_cancel_restore(cancel);
}
