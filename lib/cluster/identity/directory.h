/*
 * Detects that the directory of a store is a copy, and gives its node a new identity.
 *
 * 1. The identity in a copy belongs to the original directory, which may have been in use since.
 *    The copy lacks the votes and the acknowledged writes of that time, so its node must not use
 *    that identity. It joins the cluster as a new node, after it has deleted its outdated data
 *    (copied_data.c).
 * 2. A directory counts as a copy in these cases. (a) kvi_lsm_copy() is not the recorded number: a
 *    checkpoint has made the directory, or a salvage has dropped some of its files. (b) The node
 *    has recorded that another node runs with the same identity (duplicate.c). (c) Both the
 *    directory's creation time, kvi_lsm_birth_mark(), and the node's address differ from the
 *    recorded ones. This finds copies that were made in other ways. A new address alone proves
 *    nothing, because a node may return at any address. If the old or the new creation time is
 *    unknown, this case does not apply. (d) The member was removed or declared lost, and the others
 *    have continued without it.
 * 3. The copy keeps its old ring document until it adopts one that lists the new node. Until then
 *    KV_RESTORED can bring back its old identity. At a new address it contacts only its seeds.
 * 4. A copy of a ring's only member keeps its identity, because it knows no cluster to join. The
 *    copy gets a new identity if another node reports it as a duplicate or as removed, which shows
 *    that the cluster has grown since. The original may still run and admit members, so a copy that
 *    is opened at another address gets a new cluster UUID, and the two clusters never mix. The
 *    copy's seeds get some time to show that the cluster has grown (membership/startup.c). Until
 *    then the copy is *unchecked*: it keeps the records of its original, so a restart repeats the
 *    check.
 * 5. A store that is opened without a network, such as a backup that is inspected, keeps its
 *    identity.
 *
 * These functions run while a store is opened, after kvi_identity_next(), and may wait for the
 * disk.
 */
#ifndef KVI_IDENTITY_DIRECTORY_H
#define KVI_IDENTITY_DIRECTORY_H

#include "cluster/identity/record.h"
#include "cluster/ring/ring.h"

/* The value that is recorded as birth_mark if the file system keeps no creation times, or the store
 * does not listen on the network. It differs from 0, which means that the store was never opened
 * with a network. */
#define KVI_DIRECTORY_NO_MARK 1u

/** The directory that the node's identity belongs to. The fields from `salvaged` on describe the
 *  current session, and are not stored. */
typedef struct kvi_directory {
    /* The saved value of kvi_lsm_copy(); if the present value differs, the directory is a copy. */
    uint64_t copy;
    /* The node id that this directory had before the directory was found to be a copy of another;
     * 0: none. It is kept until the new node has weight in the ring (decisions/missed.c). */
    uint64_t former;
    /* The creation time from kvi_lsm_birth_mark(), stored in a separate record. */
    uint64_t birth_mark;
    /* This is the salvaged directory of node `former` itself, not a copy, so that node cannot
     * return. */
    bool salvaged;
    /* True if this directory is a copy of a ring's only member, and its seeds have not yet had time
     * to report that the cluster has grown. Meanwhile `copy` and `birth_mark` still have the values
     * of the original directory. */
    bool unchecked;
    /* This `unchecked` copy runs at a new address, but still has the old cluster's UUID. */
    bool needs_new_uuid;
    /* This directory's creation time; becomes birth_mark once the copy is checked. */
    uint64_t own_birth_mark;
} kvi_directory;

typedef struct kvi_directory_options {
    const char *address; /* where other nodes reach this one; NULL: it does not listen */
    bool restored;       /* KV_RESTORED: the node keeps its identity, even in a copied directory */
    /* KV_REJOIN: even a copied directory of the cluster's only member gets a new identity. */
    bool rejoins;
    bool client; /* KV_CLIENT: the store has a network, even without an address */
} kvi_directory_options;

/** Decides whether the new session keeps the node id in *id, which is from kvi_identity_next(), and
 *  replaces the id if not. The caller writes *out together with *id. KV_ECORRUPT, KV_EIO,
 *  KV_ENOMEM. */
int kvi_directory_check(kvi_lsm *lsm, const kvi_os_env *env, const kvi_directory_options *ask,
                        kvi_node_identity *id, kvi_directory *out) KVI_NODISCARD;

/** Reads `count` numbers from the node's metadata record named `letter`. Leaves `numbers` unchanged
 *  if that record does not exist. */
int kvi_directory_read_numbers(kvi_lsm *lsm, const kvi_mem *mem, char letter, uint64_t *numbers,
                               size_t count) KVI_NODISCARD;
/** Reads the ring document. Sets *out to NULL if the directory belongs to no cluster yet. */
int kvi_directory_read_ring(kvi_lsm *lsm, const kvi_mem *mem, kvi_ring **out) KVI_NODISCARD;

void kvi_directory_encode(const kvi_directory *o, uint8_t out[KVI_RECORD_DIRECTORY_LEN]);
void kvi_directory_encode_birth_mark(const kvi_directory *o,
                                     uint8_t out[KVI_RECORD_BIRTH_MARK_LEN]);

#endif
