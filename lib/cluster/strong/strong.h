/*
 * Requests to strong keyspaces (KV_STRONG). Each key is a register (replica/stored/register.h), and
 * the node that a client sends a request to is its proposer. The replicas vote
 * (replica/answers/vote.h). This header says how requests behave. propose.c has the steps of
 * CASPaxos, and why they are safe.
 *
 *   WAITING -> READING                   a get of a key without a write in progress
 *   WAITING -> ACCEPTING                 a write of the last writer of the key
 *   WAITING -> PREPARING -> ACCEPTING    every other write
 *
 * 1. A get ends after one round trip if a majority has accepted the same version. Otherwise it
 *    completes the write in progress first, by proposing its version again. That interrupts the
 *    writer. So a get with KVI_STRONG_PATIENT first uses all its permitted read rounds, even if a
 *    voter is late.
 * 2. This node queues all requests that propose a version of one key (keys.c), including gets that
 *    replace an expired value. So this node's entry in a version's history either belongs to the
 *    request at the head of the queue, or predates that request's first proposal. By accepting a
 *    version, the voters promise the next ballot to the same node, which then needs no PREPARING.
 *    If another node has written in between, the proposal is refused, and PREPARING follows at
 *    once.
 * 3. Whether a condition holds is decided on a version that a majority has accepted. So an answer
 *    that depends on a version is given only after that version was decided, even if the request
 *    writes nothing.
 *    Exception: a request that waits in the queue while a version is proposed and decided may be
 *    answered by that version at once, because both steps happened after the request had begun. For
 *    the same reason, if unconditional writes wait one after the other, only the last one is
 *    proposed. The others take effect immediately before the last one, and no read sees them.
 * 4. A proposer that was interrupted by another one tries again, after a random pause that grows.
 *    The history of the version tells it whether its own write has taken effect meanwhile
 *    (kvi_register_find()). So a write takes effect once, or not at all. From the second
 *    interruption on, an attempt begins with a read, which disturbs no other proposer and often has
 *    the answer. The next ballot is the one that was read, plus the request's age in milliseconds.
 *    So among any number of proposers the oldest request wins, and none starves. The reads of a put
 *    or delete fetch no value, unless it has KV_RETURN_CURRENT.
 * 5. An expired value counts as present until a tombstone was decided. So all nodes agree on when
 *    it has ended, whatever their clocks say. A write that is refused because of the expiry decides
 *    the tombstone first.
 *    A get with KVI_STRONG_MAY_HAVE_EXPIRED tells the voters the time of its first attempt. They
 *    omit a value that has expired by then. The get treats such a version as expired whatever its
 *    clock says later, so it never returns or proposes a version that lacks its value. A refresh
 *    does the same, unless its key moves.
 * 6. KV_EUNAVAILABLE: the write was never proposed, or a later version was decided without it.
 *    KV_EBUSY: it was never proposed, because contention among distant proposers (rule 14) or a
 *    congested link (rule 16) has used up its time. KV_EUNCERTAIN: it was proposed, and its outcome
 *    was not known in time. The end of the timeout is reserved for learning the outcome: no write
 *    is first proposed then. A put does not wait for its timeout if too many voters have a full
 *    disk. KV_ETOOBIG: it was never proposed, because a voter cannot take it (jobs/value_limits.h),
 *    or because this node cannot receive the version that the key has.
 * 7. If the ring changes, a request goes on with the new voters (kvi_strong_find_voters()).
 * 8. The answers of voters that continue from a backup (repair/restored.h) do not count. If the
 *    others are no quorum, the request starts again and needs the answers of all voters.
 * 9. Reads and promises are first requested from a quorum, with this node if it is a voter. The
 *    other voters are asked when one of these is late, and in every round after an interruption.
 *    Versions are sent to all voters. During a ring change, reads prefer the voters that keep the
 *    key.
 * 10. A write succeeds only by a version that a majority has accepted after the request began. So a
 *    delete writes a tombstone even if the key has no value. The ballot of that version is above
 *    those of all writes that had ended as uncertain, which therefore cannot take effect any more.
 * 11. A member that restarts may continue from a backup, and know neither the last write of this
 *     node nor its promise. So after any member's restart, this node proposes under a new writer
 *     id, and restarts its attempts in progress. The new writer uses no cached promise, and none of
 *     its writes gets the dot or context of a lost write. A write that is pending keeps its writer.
 * 12. A *refresh* repairs a key: it decides the newest version again, so that all voters accept
 *     that version. The refresh of a moving key writes nothing if all voters answer its read, and a
 *     quorum has the newest version. At a new owner, a quorum of the old owners is enough: the
 *     version is then the newest decided one, and the new owner copies it
 *     (replica/register_copy.h). So a replica that is only behind costs no proposal.
 * 13. If voters with full disks leave the refresh of a moving key without a quorum, the refresh
 *     asks the old owners to use their reserve of disk space. So a full cluster can grow, and the
 *     reserve is used only for the few keys whose last write was left undecided.
 * 14. A request is in a *crowd* (contention over a long distance) if its voters are far and it is
 *     interrupted twice, or if another request for its key has just been in a crowd. Its pauses and
 *     the time reserved for learning its outcome are then measured in rounds, and its ballots are
 *     chosen so that some proposal is decided every few rounds (crowd.c). Each decided version
 *     tells all interrupted writers their outcome.
 * 15. Before a get or a delete can answer, it may have to propose a version again, and a replica
 *     with a full disk may lack that version. If no quorum can be reached without that replica, the
 *     request asks the replica to use its disk reserve. If the replica still refuses, and the
 *     missing voters are dead, the request fails at once and names the disk.
 * 16. While a link has a long queue, a version is first proposed only if the time that is left is
 *     several times as long as its PREPARE round took. Otherwise the request ends with KV_EBUSY. A
 *     request also ends with KV_EBUSY if a queue or a crowd delays it until its timeout, and it has
 *     sent no write.
 * 17. A write that was proposed to far voters and interrupted asks for a guard with its next
 *     promises (replica/acceptor/guards.h). The write with the earliest deadline gets the guard,
 *     and the voters then promise nothing to other proposers until its ACCEPT arrives. If its
 *     ballot is refused, the write tries a higher one at once, while it has the guard.
 * 18. A client that may only read proposes nothing. If its get finds a write in progress or an
 *     expired value, a replica executes the get (coordinator/read/proxy.h).
 * 19. An update is an addition or a touch. The proposer derives its version from the one that it
 *    finds, so the voters see an ordinary put. An update at the head of the key's queue takes the
 *    updates and puts that wait after it into a bundle (bundle.h). It applies them in order, and
 *    proposes the result as one version. So one round serves them all, and they take effect
 *    together, once or not at all. A member whose condition fails is answered with the others, once
 *    the version is decided. If the update at the head is itself refused, it forms no bundle.
 * 20. A write is decided without its slowest voter, so the queue of that link could grow without
 *     bound. To prevent that, a new write waits briefly while the link to a voter is jammed
 *     (jobs/peer.h). The delay makes admission control accept fewer requests.
 * 21. Two replicas often find at the same time that the third lacks a version. So a refresh for
 *     anti-entropy proposes a large version to this node's own replica first. If that replica has
 *     promised a higher ballot meanwhile, the refresh ends, and leaves the key to the other
 *     proposer.
 * 22. A proposer that has failed may leave a high promise at one voter. A quorum decides without
 *     that voter, so no comparison would ever bring it up to date. Therefore a refresh retries with
 *     a higher ballot if any voter refuses its version, even a restored voter. The refresh yields
 *     to a rival refresh only if this node promised the rival's ballot after its own.
 * 23. A refresh is background work, so a long version travels slowly on a narrow link. Its timeout
 *     is extended meanwhile, unless a request of this node waits for the key. A refresh that loses
 *     a round pauses for up to several times that round's duration, whatever the version's size.
 *     Otherwise two refreshes would keep outbidding each other, each while the version of the other
 *     one travels.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_STRONG_STRONG_H
#define KVI_STRONG_STRONG_H

#include "cluster/jobs/job.h"
#include "cluster/replica/stored/register.h"

/* These are flags of a get in kvi_request.flags, in addition to those of kv_op.
 * KVI_STRONG_MAY_HAVE_EXPIRED lets the voters omit an expired value. With KVI_STRONG_PATIENT, a get
 * tries KVI_STRONG_READS read rounds before it sends a PREPARE, which interrupts a writer. */
#define KVI_STRONG_MAY_HAVE_EXPIRED (UINT32_C(1) << 31)
#define KVI_STRONG_PATIENT          (UINT32_C(1) << 30)

#define KVI_STRONG_READS         3u        /* most read rounds before a get sends PREPARE */
#define KVI_STRONG_PAUSE_NS      KVI_MS_NS /* first backoff after a conflict; it doubles */
#define KVI_STRONG_PAUSE_MAX_NS  (256 * KVI_MS_NS)
#define KVI_STRONG_RESEND_MAX_NS (64 * KVI_REQUEST_RESEND_NS) /* longest pause before a resend */
/* A retry raises its Paxos ballot by one per millisecond of its request's age, up to this limit. */
#define KVI_STRONG_SKIP_MAX      4096u
/** The part of a write's timeout that is reserved for learning its outcome. At most a quarter of
 *  the timeout is reserved. */
#define KVI_STRONG_RESERVE_NS    (2 * KVI_SECOND_NS)
/* A voter with at least this round-trip time counts as distant. */
#define KVI_STRONG_FAR_NS        (10 * KVI_MS_NS)
/* For this long after a write, the same node's next write of the key can skip PREPARE. */
#define KVI_STRONG_PROMISE_NS    (5 * KVI_SECOND_NS)
/* Pause before a voter that could not vote is asked again. */
#define KVI_STRONG_REFUSED_NS    (10 * KVI_MS_NS)
#define KVI_STRONG_LATE_NS       (10 * KVI_MS_NS) /* least wait for other voters after a quorum */
/* How long a refresh (the Paxos repair of a key) waits for the remaining voters after a quorum has
 * accepted. */
#define KVI_STRONG_LINGER_NS     (500 * KVI_MS_NS)
/* Timeout of a refresh, the Paxos repair of a key. */
#define KVI_STRONG_REFRESH_NS    (5 * KVI_SECOND_NS)
#define KVI_STRONG_LONG_BYTES    (8u << 10) /* a version this long is costly to resend */
/* Size of the cache of the last writes to keys without a request. */
#define KVI_STRONG_KEYS_BYTES    ((size_t)4 << 20)

static_assert(KVI_STRONG_PROMISE_NS / KVI_MS_NS + KV_TIMEOUT_DEFAULT_MS <= KVI_REGISTER_KEEP_MS / 2,
              "a history still has every write since the promise, even if clocks differ");

/** This node as a proposer: the keys that it writes or has written (keys.c). */
typedef struct kvi_strong_proposer {
    kvi_jobs *jobs;
    kvi_map keys;      /* maps the hash of a key to its kvi_strong_key */
    kvi_list idle;     /* the keys that have no request in progress, least recently used first */
    size_t idle_bytes; /* memory of the idle keys */
} kvi_strong_proposer;

void kvi_strong_proposer_init(kvi_strong_proposer *proposer, kvi_jobs *jobs);
/** Frees the memory of the proposer. No request may be in progress. */
void kvi_strong_proposer_deinit(kvi_strong_proposer *proposer);

/** Checks the options of a request to a strong keyspace. Fails with KV_EINVAL. */
int kvi_strong_check(const kvi_request *request) KVI_NODISCARD;
/** Starts a request. On failure nothing has begun. */
int kvi_strong_begin(kvi_strong_proposer *proposer, kvi_request *request) KVI_NODISCARD;
/** Starts to bring the replicas of a key up to date. */
int kvi_strong_refresh(kvi_strong_proposer *proposer, kvi_refresh *refresh) KVI_NODISCARD;

#endif
