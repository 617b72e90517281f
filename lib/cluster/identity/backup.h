/*
 * What a store records when it is opened from a backup, with KV_RESTORED or KV_NEW_CLUSTER.
 *
 * 1. If the store is opened at an address that differs from its address in the ring document, the
 *    store records the old address. As long as the document has the old address, the node is on
 *    probation, which isolates it from its original (probation.h). That holds even after a restart
 *    without the flag.
 * 2. With KV_NEW_CLUSTER the document gets another UUID before the node sends anything. That UUID
 *    depends only on the old one. So the backups of one cluster form one new cluster, whenever they
 *    were made, and the old cluster refuses all their messages.
 * 3. The store also records the directory and the address at which it changed the UUID. A second
 *    open there with KV_NEW_CLUSTER keeps the UUID, because another change would separate the node
 *    from the other backups.
 *
 * These functions run while a store is opened, and may wait for the disk.
 */
#ifndef KVI_IDENTITY_BACKUP_H
#define KVI_IDENTITY_BACKUP_H

#include "cluster/identity/directory.h"

#define KVI_RECORD_BACKUP_LEN 17u

typedef struct kvi_backup_options {
    const char *address; /* where other nodes reach this one */
    bool new_cluster;    /* the store is opened with KV_NEW_CLUSTER */
    uint64_t node_id;
    const kvi_directory *directory; /* from kvi_directory_check() */
} kvi_backup_options;

/** Encodes the record that marks the store as opened from a backup. If the ring document changes,
 *  also encodes the new document to `ring`, which otherwise stays empty. The caller writes both in
 *  one batch. KV_ENOTFOUND: the directory is in no cluster. KV_ECORRUPT, KV_EIO, KV_ENOMEM. */
int kvi_backup_encode(kvi_lsm *lsm, const kvi_mem *mem, const kvi_backup_options *ask,
                      uint8_t record[KVI_RECORD_BACKUP_LEN], kvi_buf *ring) KVI_NODISCARD;

/** Sets *out to true if the directory is a backup that was taken from a node at `address`, but
 *  opened at another address. KV_ECORRUPT, KV_EIO, KV_ENOMEM. */
int kvi_backup_is_from(kvi_lsm *lsm, const kvi_mem *mem, const char *address, bool *out)
    KVI_NODISCARD;

#endif
