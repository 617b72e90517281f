/*
 * A checkup: a copy of the ring document, and the status of every member (remote/remote.h).
 *
 * A checkup waits for a ring document, and copies the document and the list of members. It then
 * asks the members for their status, in groups. Runs in the caller's thread, and blocks it.
 */
#ifndef KVI_API_CHECKUP_H
#define KVI_API_CHECKUP_H

#include "api/placed/admin/node_calls.h"
#include "api/placed/admin/tolerance.h"
#include "system/base/error.h"

typedef struct kvi_checkup {
    kvi_api_owner_call owner_call;
    const kvi_mem *mem;
    size_t count;
    kv_member *members; /* `count` members, in the same order as `statuses` */
    kvi_member_status *statuses;
    kvi_buf document; /* the encoded ring; empty: there was no memory */
    kvi_ring *ring;
    kvi_remote_call *calls; /* the status requests to the members that are being asked now */
    unsigned replicas;      /* the greatest n of all keyspaces */
    char handshake[KVI_ERROR_DETAIL_MAX]; /* why a handshake fails; empty: none does */
    kv_health health;                     /* starts empty; the caller fills it in */
} kvi_checkup;

/** Asks all members for their status. The caller calls kvi_checkup_deinit(), also after a failure.
 *  KV_EUNAVAILABLE: the store is in no cluster. Fails with KV_ENOMEM. */
int kvi_checkup_init(kvi_checkup *c, kvi_api_store *s, const kv_op *op) KVI_NODISCARD;
void kvi_checkup_deinit(kvi_checkup *c);

#endif
