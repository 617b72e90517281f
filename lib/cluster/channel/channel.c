/*
 * The messages and the ticks of the client's end of a channel; see the header for the contract.
 */
#include <stdio.h>

#include "cluster/channel/impl.h"

/* Pause after a member has refused a call that the channel made itself. */
#define OWN_PAUSE_NS (50 * KVI_MS_NS)
/* If a call's body is longer than this and the member has refused the call, it is resent only when
 * the member asks for it. */
#define LARGE_BODY   ((size_t)16 << 10)

void kvi_channel_init(kvi_channel *ch, kvi_service *service, const kvi_mem *mem)
{
    *ch = (kvi_channel){
        .service = service, .mem = mem, .timeout_ns = UINT64_MAX, .resend_ns = UINT64_MAX};
    kvi_list_init(&ch->unsent);
    kvi_list_init(&ch->direct);
    kvi_list_init(&ch->sent);
    kvi_list_init(&ch->releases);
}

void kvi_channel_stop(kvi_channel *ch)
{
    ch->stopped = true;
    kvi_channel_leave(ch);
    kvi_channel_time_out(ch, kvi_channel_closed_error);
}

/* --- answers ---------------------------------------------------------------------------------- */

static const char *detail_text(const kvi_wire_channel_answer *a)
{
    return a->detail.len > 0 ? a->detail.data : "";
}

static void note_reason(kvi_channel *ch, uint64_t node, const kvi_wire_channel_answer *a)
{
    (void)snprintf(ch->why, sizeof ch->why, "node %016llx reports: %.*s", (unsigned long long)node,
                   (int)a->detail.len, detail_text(a));
}

static void note_time(kvi_channel *ch, const kvi_wire_channel_answer *a)
{
    ch->time_ms = (int64_t)a->time_ms - (int64_t)(ch->service->cluster->now_ns / KVI_MS_NS);
    ch->offset_ms = (int64_t)a->offset_ms;
}

static kvi_channel_call *find_sent(kvi_channel *ch, uint64_t id)
{
    KVI_LIST_EACH(l, &ch->sent) {
        kvi_channel_call *call = kvi_channel_call_of(l);

        if (call->m.id >= id)
            return call->m.id == id ? call : NULL;
    }
    return NULL;
}

/** Returns whether a call that has had no effect can be sent again without changing the order. */
static bool may_repeat(const kvi_channel *ch, const kvi_channel_call *call)
{
    return call != &ch->own && !call->canceled &&
           (call->changes ? call->m.id == ch->last_id : call->m.id > ch->last_write);
}

static void take_outcome(kvi_channel *ch, kvi_channel_call *call, const kvi_wire_channel_answer *a)
{
    bool failed = a->err == KV_EUNAVAILABLE || a->err == KV_EUNCERTAIN;

    note_time(ch, a);
    if (kvi_channel_passes_log(&call->m) && call->m.what != KVI_WIRE_CHANNEL_FOLLOW) {
        ch->stuck = failed;
        *ch->why = '\0';
        if (failed)
            note_reason(ch, ch->member, a);
        else if (call != &ch->own)
            ch->progress_ns = ch->service->cluster->now_ns;
        if (a->err == KV_EUNAVAILABLE && may_repeat(ch, call)) {
            kvi_channel_take_back(ch, call, ch->unsent.next);
            return;
        }
    }
    if (a->body.len > 0 && call->result_space && *call->result_space <= 0 &&
        (!call->changes || a->err == KV_ECONFLICT)) {
        call->changes = false; /* a refused write has changed nothing, so it can wait like a read */
        kvi_channel_set_postponed(ch, call, true);
        return;
    }
    if (a->err)
        kvi_error_note("%.*s", (int)a->detail.len, detail_text(a));
    kvi_channel_end(ch, call, a->err, a);
}

static void answer_probe(kvi_channel *ch)
{
    kvi_wire_channel_call ack = {
        .channel = ch->id, .what = KVI_WIRE_CHANNEL_ACK, .least = ch->last_id + 1};

    if (!kvi_list_empty(&ch->sent))
        ack.least = kvi_channel_call_of(ch->sent.next)->m.id;
    kvi_channel_send(ch, ch->member, &ack);
}

/** Handles a call for which the member had no memory. A large call is not resent until the member
 *  invites it (server.h). */
static void take_refusal(kvi_channel *ch, kvi_channel_call *call, bool invited)
{
    if (invited && call->refused) {
        kvi_retry_reset(&call->resend);
        ch->resend_ns = 0;
        kvi_service_due(ch->service, 0);
    }
    call->refused = !invited && call->m.body.len > LARGE_BODY;
}

static void receive_own(kvi_channel *ch, const kvi_wire_channel_answer *a)
{
    kvi_channel_call *call = a->state <= KVI_WIRE_CHANNEL_REFUSED ? find_sent(ch, a->id) : NULL;

    ch->heard_ns = ch->service->cluster->now_ns;
    /* Only an answer to a call proves that the member hears this client. A member sends probes
     * unasked, so they do not count. */
    if (a->state <= KVI_WIRE_CHANNEL_REFUSED)
        ch->unanswered = 0;
    if (a->state == KVI_WIRE_CHANNEL_GONE) {
        kvi_channel_leave(ch);
    } else if (a->state == KVI_WIRE_CHANNEL_PROBE) {
        /* The member cannot serve, so a write sent to it would have an unknown outcome. */
        ch->stuck |= a->err != KV_OK;
        note_time(ch, a);
        answer_probe(ch);
    } else if (a->state == KVI_WIRE_CHANNEL_NEWS && a->id != 0) {
        ch->news(ch, a->id);
    } else if (call) {
        call->received |= a->state != KVI_WIRE_CHANNEL_REFUSED;
        if (a->state == KVI_WIRE_CHANNEL_REFUSED && !call->received)
            take_refusal(ch, call, a->more);
        if (a->state == KVI_WIRE_CHANNEL_DONE) {
            take_outcome(ch, call, a);
        } else if (a->err) {
            ch->stuck = true;
            note_reason(ch, ch->member, a);
        }
    }
}

void kvi_channel_receive(kvi_channel *ch, const kvi_service_peer *from,
                         const kvi_wire_channel_answer *answer)
{
    bool is_asked = ch->search.id != 0 && answer->id == ch->search.id;
    bool is_open = !answer->err && answer->state == KVI_WIRE_CHANNEL_DONE && answer->channel != 0;

    if (ch->stopped)
        return;
    if (is_asked && is_open) {
        kvi_channel_move(ch, from, answer);
        note_time(ch, answer);
    }
    if (ch->id != 0 && answer->channel == ch->id && from->node == ch->member)
        receive_own(ch, answer);
    else if (is_asked && answer->err)
        note_reason(ch, from->node, answer);
    else if (is_open || (answer->state == KVI_WIRE_CHANNEL_PROBE && ch->search.id == 0))
        kvi_channel_send(
            ch, from->node,
            &(kvi_wire_channel_call){.channel = answer->channel, .what = KVI_WIRE_CHANNEL_CLOSE});
}

/* --- ticks ------------------------------------------------------------------------------------ */

static void own_done(kvi_channel_call *call, int err, const kvi_wire_channel_answer *answer)
{
    kvi_channel *ch = KVI_CONTAINER_OF(call, kvi_channel, own);

    ch->own_runs = false;
    if (!err && call->m.what == KVI_WIRE_CHANNEL_FENCE)
        ch->fence.deadline_ms = 0;
    if (err && answer)
        note_reason(ch, ch->member, answer);
    if (err)
        ch->own_ns = ch->service->cluster->now_ns + OWN_PAUSE_NS;
}

/** Begins the channel's internal call, if one is needed. If `holds` is true, other calls wait for
 *  the internal call. That call either shows that the member works, or puts a fence key, which
 *  stops writes with an unknown outcome from committing (channel.h). */
static void begin_own(kvi_channel *ch, bool holds)
{
    uint64_t due_ns = holds ? 0 : ch->release_count > 0 ? ch->release_ns : UINT64_MAX;
    kvi_channel_call *own = &ch->own;

    due_ns = kvi_max_u64(due_ns, ch->own_ns);
    if (due_ns > ch->service->cluster->now_ns) {
        kvi_service_due(ch->service, due_ns);
        return;
    }
    *own = (kvi_channel_call){.m.what = holds ? KVI_WIRE_CHANNEL_GET : KVI_WIRE_CHANNEL_FOLLOW,
                              .timeout_ns = KVI_CHANNEL_OWN_TIMEOUT_MS * KVI_MS_NS,
                              .done = own_done};
    if (holds && ch->fence.deadline_ms != 0) {
        own->m.what = KVI_WIRE_CHANNEL_FENCE;
        own->m.deadline_ms = ch->fence.deadline_ms;
        own->m.body = kvi_slice_of(ch->fence.channel, sizeof ch->fence.channel);
    }
    ch->own_runs = true;
    ch->stuck |= kvi_channel_is_suspect(ch); /* the member stays suspect until a call succeeds */
    kvi_channel_begin(ch, own);
    kvi_channel_send_first(ch, own);
}

static bool has_space_again(kvi_channel *ch)
{
    KVI_LIST_EACH(l, &ch->sent)
        if (kvi_channel_call_of(l)->postponed)
            return *kvi_channel_call_of(l)->result_space > 0;
    return false;
}

void kvi_channel_tick(kvi_channel *ch)
{
    const kvi_cluster *c = ch->service->cluster;
    bool holds;

    if (ch->stopped)
        return;
    if (kvi_status_is_out(c->status))
        kvi_channel_time_out(ch, kvi_channel_unavailable);
    else if (c->now_ns >= ch->timeout_ns)
        kvi_channel_time_out(ch, NULL);
    if (c->now_ns >= ch->resend_ns || (ch->postponed > 0 && has_space_again(ch)))
        kvi_channel_resend_due(ch);
    kvi_channel_search(ch);
    holds = ch->id == 0 || ch->fence.deadline_ms != 0 || kvi_channel_is_suspect(ch);
    kvi_channel_send_calls(ch, holds);
    if (ch->id != 0 && !ch->own_runs && !kvi_status_is_out(c->status))
        begin_own(ch, holds && !kvi_list_empty(&ch->unsent));
    if (kvi_list_empty(&ch->sent))
        ch->resend_ns = UINT64_MAX;
    if (kvi_list_empty(&ch->sent) && kvi_list_empty(&ch->unsent) && kvi_list_empty(&ch->direct))
        ch->timeout_ns = UINT64_MAX;
    kvi_service_due(ch->service, kvi_min_u64(ch->timeout_ns, ch->resend_ns));
}
