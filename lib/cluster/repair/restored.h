/*
 * A node that continues from a backup (KV_RESTORED) has forgotten its later votes on the registers
 * of strong keyspaces (replica/answers/vote.h). A node without a log likewise forgets its votes in
 * a crash (identity/lineage.h).
 *
 * 1. Until the node has compared its data with all other replicas, its votes are marked as
 *    restored. Such votes count only if all replicas of a key vote, because one of the replicas
 *    then knows the newest version (strong/electorate.h). So if all nodes were restored from
 *    backups of different moments, all clients see the same version of each key. The node's answers
 *    to iterators over strong keyspaces are marked too, because it may lack keys.
 * 2. A first repair (antientropy/repair.c) copies the newer registers of the other replicas
 *    (replica/register_copy.h). A second repair then compares the registers. If the replicas of a
 *    register still differ, even if only in a promise, Paxos decides a version again. After that,
 *    any majority knows the version, and has promised its ballot. So the votes of this node count
 *    again. The comparison does not see promises that are only in memory. The node therefore asks
 *    the replicas first for their ballot floors, the least ballots that they accept, and raises its
 *    own floor above these promises (rebalance/donor_floors.h).
 * 3. An unreachable replica delays the comparison until it returns, or is declared lost. A record
 *    marks the node as restored, so the mark survives a restart.
 * 4. A node without a log may have voted just before its crash. A request may still count that
 *    vote, and get the other votes only after the comparison. So before it compares, such a node
 *    waits KVI_RESTORED_UNLOGGED_NS, until the requests with the default timeout have ended.
 *    Requests with longer timeouts start again when their proposer learns of the restart
 *    (strong/strong.h).
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPAIR_RESTORED_H
#define KVI_REPAIR_RESTORED_H

#include "cluster/antientropy/exchange.h"
#include "cluster/identity/record.h"
#include "cluster/peers/local.h"
#include "cluster/port/effects.h"
#include "cluster/port/timer.h"
#include "cluster/rebalance/donor_floors.h"

/* Timeout of one comparison with the other replicas. */
#define KVI_RESTORED_TIMEOUT_NS  KVI_MINUTE_NS
/* How long a node without a write-ahead log waits after a crash, before it compares its data with
 * the other replicas: 1.1 times the default request timeout. */
#define KVI_RESTORED_UNLOGGED_NS (KV_TIMEOUT_DEFAULT_MS * UINT64_C(1100000))
#define KVI_RESTORED_RETRY_NS    (2 * KVI_SECOND_NS)

typedef struct kvi_restored {
    kvi_local *local;
    kvi_cluster *cluster; /* a copy of local->cluster */
    kvi_exchanges *exchange;
    kvi_donor_floors *floors;
    bool busy, tried;
    /* Registers have been copied, so the next repair only has to compare them with the other
     * replicas. */
    bool has_copied;
    uint64_t copies; /* stats.registers_copied when the current repair began */
    /* Number of keys that the repairs which copy registers have updated on this node. */
    uint64_t different;
    uint64_t due_ns;
    kvi_repair repair;
    uint8_t key[KVI_RECORD_KEY_LEN], copy_key[KVI_RECORD_COPY_KEY_LEN];
    kvi_store_put puts[2];
    kvi_store_write write;
} kvi_restored;

/** Finds out whether the node is marked as restored, and so has to compare its data with the other
 *  replicas. May wait for the disk. KV_ECORRUPT, KV_EIO. */
int kvi_restored_open(kvi_restored *r, kvi_local *local, kvi_exchanges *exchange,
                      kvi_donor_floors *floors, kvi_lsm *lsm) KVI_NODISCARD;

extern const kvi_timer kvi_restored_timer;

#endif
