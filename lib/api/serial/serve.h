/*
 * A member runs the calls of its clients: it implements the operations of cluster/channel/server.h.
 *
 *     serve_check.c  checks a call, which comes from a less trusted process
 *     serve.c        passes it to the commit log, and keeps its snapshot
 *     serve_read.c   reads the member's data for the answer
 *     serve_watch.c  collects the changed keys for a client's watch
 *
 * 1. A call keeps its snapshot until it is acknowledged, and not the bytes of its answer. To resend
 *    the answer, the member reads it again from the snapshot. So a slow or vanished client holds
 *    little memory.
 * 2. The owner thread answers from memory, and leaves the disk to jobs. No answer is read while
 *    earlier ones wait for the link to its client.
 * 3. A GET also returns the position of its snapshot in the log, as its first number. In a CREATE,
 *    the field `limit` carries the keyspace id counter that the client has read (space_change.h).
 *
 * Runs on the owner thread.
 */
#ifndef KVI_API_SERVE_H
#define KVI_API_SERVE_H

#include "api/space_change.h"
#include "cluster/channel/server.h"
#include "cluster/storage/job.h"

#define KVI_API_CLIENT_SNAPSHOTS_MAX 4096u /* limit of the snapshots of one client */
/* A member keeps at most one snapshot of its clients for each 4 KiB of its budget. */
#define KVI_API_SNAPSHOT_SHARE       (4u << 10)

typedef struct kvi_api_server {
    kvi_service service;
    kvi_server channels;
    kvi_api_store *store;
    size_t snapshots; /* number of snapshots kept for all clients */
    bool cancels;     /* a call to the commit log was canceled since the last tick */
    /* kvi_api_served.link: calls whose answers wait for a job to read them, or for the network link
     * to the client. */
    kvi_list unread;
    unsigned jobs;      /* number of jobs that are reading answers */
    kvi_buf body, copy; /* buffers for reads on the node's owner thread */
    /* For serve_watch.c: `quiet` has the watches without changes, and `told` those whose clients
     * were notified of changes. */
    kvi_list quiet, told;
    uint64_t watched_seq, remind_ns;
} kvi_api_server;

typedef struct kvi_api_served {
    kvi_served base;
    /* Holds the outcome, even if the call does not go through the commit log. */
    kvi_commit_call call;
    kvi_commit_view *read_at; /* the snapshot of a transaction's reads, or NULL */
    size_t value_max;         /* the size of the largest value that the client accepts */
    uint32_t space;           /* the keyspace of a watch */
    bool missed;              /* the watch has missed changes, so any key may have changed */
    /* kept: the client holds the call's id as a handle; was_read: the call was answered. */
    bool kept, was_read;
    /* The state while the call's answer is being read: */
    bool reading;
    kvi_list link;
    kvi_storage_job job;
    kvi_wire_channel_answer answer;
    int read_err;
    kvi_buf read; /* the answer's body, or the error text if read_err is set */
} kvi_api_served;

static inline kvi_api_server *kvi_api_server_of(const kvi_api_served *c)
{
    return KVI_CONTAINER_OF(c->base.server, kvi_api_server, channels);
}

/** Returns the keyspace of a physical key in this member's copy of the data. */
static inline uint32_t kvi_api_space_of_key(kvi_slice key)
{
    return kvi_keyspace_id(kvi_slice_of(kvi_slice_bytes(key) + 1, key.len - 1));
}

/* --- serve.c ---------------------------------------------------------------------------------- */

/** Creates the server through which a member serves its clients. Called before the node is open.
 *  seed must be secret. Fails with KV_ENOMEM. */
int kvi_api_server_new(kvi_api_store *s, uint64_t seed, kvi_api_server **out) KVI_NODISCARD;
/** Frees the server after the node has closed. server may be NULL. */
void kvi_api_server_free(kvi_api_server *server);

/* --- serve_check.c: any thread ---------------------------------------------------------------- */

/** What kvi_api_serve_check() has decoded of a call. Slices borrow from the call's body. */
typedef struct kvi_api_checked {
    uint32_t op_count;
    bool changes;
    kvi_slice name; /* the keyspace to create or drop */
    kvi_api_space_record record;
} kvi_api_checked;

/** Checks a call against the role of its client and the member's limit for values. Fails with
 *  KV_EINVAL, KV_EACCES or KV_ETOOBIG. */
int kvi_api_serve_check(const kvi_wire_channel_call *m, unsigned role, size_t value_max,
                        kvi_api_checked *out) KVI_NODISCARD;

/* --- serve_read.c ----------------------------------------------------------------------------- */

/** Implements kvi_server_ops.answer. */
void kvi_api_serve_answer(kvi_served *call);
/** Continues the answers to clients that wait for a storage job, or for space on the network
 *  link. */
void kvi_api_serve_answers_tick(kvi_api_server *server);

/* --- serve_watch.c ---------------------------------------------------------------------------- */

/** Runs a WATCH call once the commit log has ordered it. Fails with KV_ENOMEM. */
int kvi_api_serve_watch(kvi_api_served *c) KVI_NODISCARD;
/** Runs a CHANGES call once the commit log has ordered it: replaces the call's snapshot (view), and
 *  puts the changed keys into the call's body. Fails with KV_ENOMEM or KV_EINVAL. */
int kvi_api_serve_changes(kvi_api_served *c) KVI_NODISCARD;
/** Tells clients which of their watches have changes. */
void kvi_api_serve_watches_tick(kvi_api_server *server);

#endif
