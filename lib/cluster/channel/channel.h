/*
 * A *channel* carries the calls of a client of a KV_SERIALIZABLE cluster to one member, which runs
 * them like its own calls (commits/commit_log.h). This header has the client's end, server.h that
 * of the member, and wire/channel_format.h the messages.
 *
 * 1. Once, in order. Each call names its predecessor: the latest earlier call that the client still
 *    waits for. The member begins the calls in that order. The member remembers a call until a
 *    later one acknowledges it, so a resend never runs twice. The member chooses the id of the
 *    channel, so that no delayed message can revive a channel that has ended.
 * 2. Handles. A snapshot or a watch that a call has made is named by the id of that call. This
 *    *handle* ends when a later call releases it, or when its channel ends.
 * 3. Failover. A member is *suspect* while it is silent, or says that it cannot serve. Calls that
 *    need the log are then held, and the client asks the other members for a channel. The client
 *    moves to another member only when that member has proved to work, because moving ends the
 *    handles.
 * 4. After a move, a write that was sent is uncertain. A read is sent again, unless a later write
 *    was already sent: the repeated read might see that write.
 * 5. Fences. The old member may still commit an uncertain write. So each write has a deadline in
 *    the time of the commit log, and commits only if a certain key, the *fence* of its channel, is
 *    absent. Before its next call, the client puts the fence of the old channel. The fence expires
 *    at the latest deadline of the uncertain writes. A client without uncertain writes leaves
 *    nothing in the cluster.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_CHANNEL_CHANNEL_H
#define KVI_CHANNEL_CHANNEL_H

#include "cluster/channel/service.h"
#include "system/base/retry.h"

/** A queued request to release the handle of a snapshot or a watch. It must be allocated with the
 *  channel's allocator. */
typedef struct kvi_channel_release {
    kvi_list link;
    uint64_t channel, handle;
} kvi_channel_release;

/** A call through the channel. The caller owns the struct, zeroes it and sets the input fields at
 *  its start. The struct and the bytes of the body must stay valid until `done` is called. The
 *  struct may then be reused. */
typedef struct kvi_channel_call {
    /* In `m`, the caller sets `what`, the fields from `handle` to `limit`, and `body`. If it sets
     * `handle`, it also sets `channel`. After the call, a nonzero `id` means that a handle may have
     * been created in `channel`. */
    kvi_wire_channel_call m;
    /* The timeout counts from the start of the call. It restarts whenever the member serves another
     * call that uses the commit log. */
    uint64_t timeout_ns;
    bool changes; /* the call writes, so its outcome can be uncertain */
    /* If not NULL, the memory left for results. While that amount is 0 or less, a read does not
     * accept an answer that carries data. The member keeps the snapshot meanwhile, and answers
     * again from it. */
    const _Atomic ptrdiff_t *result_space;
    /* Ends the call. After an error, kvi_error_detail() has its text. `answer` is NULL if no member
     * has answered. */
    void (*done)(struct kvi_channel_call *call, int err, const kvi_wire_channel_answer *answer);

    /* private */
    kvi_list link;
    kvi_list releases; /* requests to release handles, sent along with this call */
    uint64_t begun_ns;
    kvi_retry resend;
    bool sent, received, postponed, canceled;
    bool refused; /* the member had no memory for the call, and has not asked for a resend since */
} kvi_channel_call;

typedef struct kvi_channel {
    kvi_service *service; /* borrowed */
    const kvi_mem *mem;
    /* Called when the watch with this handle has changes to report. Handle 0 means that the channel
     * has ended. */
    void (*news)(struct kvi_channel *self, uint64_t handle);
    uint64_t id; /* 0: there is no channel now */
    /* time_ms is the commit log's time minus the monotonic clock. offset_ms is the offset of the
     * log's time from the wall clock. */
    int64_t time_ms, offset_ms;

    /* private */
    uint64_t member, session_id;
    size_t value_max; /* the largest value size that the member accepts */
    uint64_t last_id, last_write;
    /* Calls not sent yet: `unsent` has those that use the commit log, `direct` the reads of
     * snapshots. */
    kvi_list unsent, direct;
    kvi_list sent; /* the sent calls, in the order of their ids */
    size_t window, window_bytes, postponed;
    kvi_list releases;
    size_t release_count;
    uint64_t heard_ns, progress_ns, timeout_ns, resend_ns, release_ns;
    unsigned unanswered; /* rounds of resends since the member's last message */
    bool stuck, stopped;
    char why[KVI_ERROR_DETAIL_MAX]; /* the last reason why a member could not serve, or "" */
    struct {
        /* The id of the last write whose outcome is unknown, and the latest deadline among all such
         * writes. */
        uint64_t id, deadline_ms;
    } doubt;
    struct {
        uint8_t channel[sizeof(uint64_t)];
        /* Expiry time of the fence key that has yet to be written; 0: there is none. */
        uint64_t deadline_ms;
    } fence;
    struct {
        uint64_t id;     /* the id of the OPEN message; 0: no search for a member runs */
        uint64_t due_ns; /* when to ask the next member */
        uint32_t turn, asked;
    } search;
    /* The channel's internal call. It does one of three things: it puts a fence key, which stops
     * writes with an unknown outcome from committing; it tests a suspect member; or it releases
     * snapshots and watches at the member. */
    kvi_channel_call own;
    bool own_runs;
    uint64_t own_ns; /* the internal call does not begin before this time */
} kvi_channel;

/** Initializes a channel without allocating. The caller then sets ch->news. */
void kvi_channel_init(kvi_channel *ch, kvi_service *service, const kvi_mem *mem);

/** Queues a call for the next tick. `done` may run inside this function. */
void kvi_channel_begin(kvi_channel *ch, kvi_channel_call *call);
/** Ends a call with KV_ECANCELED. A write that was already sent still waits for its outcome, but
 *  only until the answer is overdue. */
void kvi_channel_cancel(kvi_channel *ch, kvi_channel_call *call);
/** Queues the release of a snapshot or watch. The next call carries that release to the member. The
 *  channel frees `release`. */
void kvi_channel_release_handle(kvi_channel *ch, kvi_channel_release *release);

void kvi_channel_receive(kvi_channel *ch, const kvi_service_peer *from,
                         const kvi_wire_channel_answer *answer);
/** Sends the messages that are due, and lowers service->due_ns to the time of the next tick. */
void kvi_channel_tick(kvi_channel *ch);
/** Closes the channel, and ends all calls. Calls that begin later are ended too. */
void kvi_channel_stop(kvi_channel *ch);

/** Returns the error of a call whose snapshot was lost because its channel has ended. */
KVI_NODISCARD static inline int kvi_channel_lost_error(uint8_t what)
{
    if (what == KVI_WIRE_CHANNEL_WRITE)
        return kvi_error_set(KV_ECONFLICT, "the session at the member that had the snapshot has "
                                           "ended: do the transaction again");
    return kvi_error_set(KV_EUNAVAILABLE,
                         "the session at the member that had the snapshot has ended: repeat the "
                         "snapshot, iterator or transaction from its beginning");
}

/** Returns whether the member runs a call through its commit log. Only reads of an existing
 *  snapshot bypass the log. */
static inline bool kvi_channel_passes_log(const kvi_wire_channel_call *m)
{
    return m->handle == 0 || (m->what != KVI_WIRE_CHANNEL_GET && m->what != KVI_WIRE_CHANNEL_PAGE);
}

#endif
