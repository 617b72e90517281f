/*
 * Declarations shared by the files that implement the client side of a channel (channel.h):
 *
 *     queue.c     the calls: how they begin, are sent and end
 *     failover.c  detects a failing member, finds another one, and switches to it
 *     channel.c   messages and ticks
 */
#ifndef KVI_CHANNEL_IMPL_H
#define KVI_CHANNEL_IMPL_H

#include "cluster/channel/channel.h"

#define KVI_CHANNEL_OWN_TIMEOUT_MS 5000u

static inline kvi_channel_call *kvi_channel_call_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_channel_call, link);
}

static inline void kvi_channel_send(kvi_channel *ch, uint64_t node, const kvi_wire_channel_call *m)
{
    kvi_wire_message message;

    message.kind = KVI_WIRE_CHANNEL_CALL;
    message.u.channel_call = *m;
    ch->service->effects->ops->send(ch->service->effects, node, &message);
}

KVI_NODISCARD static inline int kvi_channel_closed_error(const kvi_channel *ch)
{
    (void)ch;
    return kvi_error_set(KV_ECANCELED, "the store is being closed");
}

/* queue.c */

/** Ends a call with err and this thread's error detail. If `answer` is NULL and the call is a write
 *  that was sent, its outcome becomes uncertain. */
void kvi_channel_end(kvi_channel *ch, kvi_channel_call *call, int err,
                     const kvi_wire_channel_answer *answer);
/** Moves a sent call back into the queue of unsent calls, in front of `before`. The call must have
 *  had no effect. */
void kvi_channel_take_back(kvi_channel *ch, kvi_channel_call *call, kvi_list *before);
/** Marks a sent call as waiting for memory for its result, or clears the mark. A postponed call
 *  does not count towards the limit of calls in flight. */
void kvi_channel_set_postponed(kvi_channel *ch, kvi_channel_call *call, bool postponed);
/** Sends queued calls, up to the limit of calls in flight. If `holds` is set, calls that use the
 *  commit log stay queued. */
void kvi_channel_send_calls(kvi_channel *ch, bool holds);
/** Sends a call at once, ahead of the channel's queued calls. */
void kvi_channel_send_first(kvi_channel *ch, kvi_channel_call *call);
void kvi_channel_resend_due(kvi_channel *ch);
/** Returns KV_EUNAVAILABLE, and sets the error message to the reason why the channel's calls are
 *  waiting. */
int kvi_channel_unavailable(const kvi_channel *ch) KVI_NODISCARD;
/** Fails the calls that have timed out. If `fail` is not NULL, instead fails all calls, with the
 *  error that `fail` returns. */
void kvi_channel_time_out(kvi_channel *ch, int (*fail)(const kvi_channel *ch));
void kvi_channel_free_releases(kvi_channel *ch, kvi_list *releases);

/* failover.c */

bool kvi_channel_is_suspect(const kvi_channel *ch);
/** Ends the channel, if there is one. Writes already sent get an uncertain outcome. Reads already
 *  sent are repeated, unless that would break the order of the calls. */
void kvi_channel_leave(kvi_channel *ch);
/** Ends the channel if its member has restarted. While calls need a new channel, asks the members
 *  for one. */
void kvi_channel_search(kvi_channel *ch);
/** Switches the client to the new channel that the member `to` has opened for it. */
void kvi_channel_move(kvi_channel *ch, const kvi_service_peer *to,
                      const kvi_wire_channel_answer *opened);

#endif
