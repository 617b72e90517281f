/*
 * Decides on the identity of a new session while a store is opened, and writes its records
 * (record.h). The identity record is written last, so one sync up to it makes all records durable.
 * The caller must sync before opening the node, which cannot wait for the disk.
 */
#ifndef KVI_IDENTITY_NEW_SESSION_H
#define KVI_IDENTITY_NEW_SESSION_H

#include "cluster/identity/directory.h"

typedef struct kvi_new_session {
    kvi_lsm *lsm;
    const kvi_os_env *env;
    kvi_directory_options options;
    bool new_cluster; /* the store is opened with KV_NEW_CLUSTER */
    bool unlogged;    /* there is no write-ahead log, so a crash may lose Paxos votes */
    int (*write)(void *user, kvi_lsm_write *w); /* waits until w is readable, or has failed */
    void *user;
    uint64_t last_seq; /* out: the caller syncs up to this sequence number */
} kvi_new_session;

/** Writes the node's metadata records for the new session. *id is from kvi_identity_next(). If the
 *  directory is a copy, the node id in *id is replaced. */
int kvi_new_session_write(kvi_new_session *s, kvi_node_identity *id, kvi_directory *directory)
    KVI_NODISCARD;

#endif
