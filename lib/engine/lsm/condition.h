/*
 * The errors of writes whose conditions do not hold. A standalone store checks a condition in the
 * writer's thread, and a KV_SERIALIZABLE cluster on its sequencer. Both report the same codes and
 * texts.
 *
 * Any thread. Each function that returns an error sets this thread's error detail.
 */
#ifndef KVI_LSM_CONDITION_H
#define KVI_LSM_CONDITION_H

#include "system/base/error.h"

/** Checks a kv_op.condition. found: the key has a value. Returns KV_OK or KV_ECONFLICT. */
KVI_NODISCARD static inline int kvi_condition_check(uint8_t condition, bool found)
{
    if (condition == KV_IF_ABSENT && found)
        return kvi_error_set(KV_ECONFLICT, "KV_IF_ABSENT: the key has a value");
    if (condition == KV_IF_PRESENT && !found)
        return kvi_error_set(KV_ECONFLICT, "KV_IF_PRESENT: the key has no value");
    return KV_OK;
}

/** Returns the error of a write whose context names another version of the key. */
KVI_NODISCARD static inline int kvi_condition_context_error(void)
{
    return kvi_error_set(KV_ECONFLICT, "the key was written since kv_op.context was returned");
}

/** Returns the error for a transaction whose reads were invalidated by a later write. */
KVI_NODISCARD static inline int kvi_condition_changed_error(void)
{
    return kvi_error_set(KV_ECONFLICT, "a key or range that the transaction has read was written "
                                       "since: do the transaction again");
}

/** Returns the error of a transaction that has read a value that has expired since. */
KVI_NODISCARD static inline int kvi_condition_expired_error(void)
{
    return kvi_error_set(KV_ECONFLICT, "a value that the transaction has read has expired "
                                       "since: do the transaction again");
}

/** Returns the error of a request to set the time to live of a key that has no value. */
KVI_NODISCARD static inline int kvi_condition_touch_error(void)
{
    return kvi_error_set(KV_ENOTFOUND, "cannot set the time to live: the key has no value");
}

/** Returns the error of a call on a keyspace that no longer exists. */
KVI_NODISCARD static inline int kvi_condition_dropped_error(void)
{
    return kvi_error_set(KV_ENOENT, "the keyspace was dropped");
}

#endif
