/*
 * The calls at the client's end of a channel: how they begin, are sent and end; see channel.h for
 * the contract. A callback may begin and cancel calls, so no loop keeps a pointer into a queue
 * across a callback.
 */
#include <stdio.h>

#include "cluster/channel/impl.h"
#include "cluster/port/resend.h"
#include "cluster/port/role.h"
#include "cluster/port/silence.h"
#include "system/base/bytes.h"

#define WINDOW_CALLS       256u /* limit on the number of unanswered calls */
#define CALL_WINDOW_BYTES  ((size_t)1 << 20)
/* Limit on an envelope's size, not counting the body of its call. */
#define CALL_FIELDS_MAX    1024u
/* A write's deadline at the member is this much later than the write's timeout. The timeout
 * restarts while the queue makes progress, so the write may wait longer than one timeout. */
#define DEADLINE_MARGIN_MS 60000u
/* The client waits up to this long past a call's timeout. The member has the same timeout, and the
 * member's error says more than a local timeout would. */
#define GRACE_MAX_NS       (250 * KVI_MS_NS)
#define RELEASE_DELAY_NS   (100 * KVI_MS_NS)

static const kvi_backoff call_backoff = {40 * KVI_MS_NS, 500 * KVI_MS_NS, false};

/* --- releases --------------------------------------------------------------------------------- */

void kvi_channel_free_releases(kvi_channel *ch, kvi_list *releases)
{
    KVI_LIST_EACH_SAFE(l, releases)
        kvi_mem_free(ch->mem, KVI_CONTAINER_OF(l, kvi_channel_release, link));
    kvi_list_init(releases);
}

void kvi_channel_release_handle(kvi_channel *ch, kvi_channel_release *release)
{
    if (ch->id == 0 || release->channel != ch->id) {
        kvi_mem_free(ch->mem, release);
        return;
    }
    if (ch->release_count++ == 0)
        ch->release_ns = ch->service->cluster->now_ns + RELEASE_DELAY_NS;
    kvi_list_push_back(&ch->releases, &release->link);
    kvi_service_due(ch->service, ch->release_ns);
}

/* --- beginning and ending --------------------------------------------------------------------- */

static uint64_t expiry_of(const kvi_channel *ch, const kvi_channel_call *call)
{
    return kvi_max_u64(call->begun_ns, ch->progress_ns) + call->timeout_ns;
}

static int check_role(const kvi_cluster *c, const kvi_channel_call *call)
{
    if (call->m.what == KVI_WIRE_CHANNEL_DROP)
        return kvi_role_check(c, KV_ROLE_ADMIN, "drop a keyspace");
    if (call->m.what == KVI_WIRE_CHANNEL_CREATE)
        return kvi_role_check(c, KV_ROLE_WRITER, "create a keyspace");
    return call->changes ? kvi_role_check(c, KV_ROLE_WRITER, "write") : KV_OK;
}

void kvi_channel_begin(kvi_channel *ch, kvi_channel_call *call)
{
    const kvi_cluster *c = ch->service->cluster;
    int err = ch->stopped ? kvi_channel_closed_error(ch) : check_role(c, call);

    call->m.id = 0;
    call->sent = call->canceled = false;
    call->begun_ns = c->now_ns;
    kvi_list_init(&call->releases);
    kvi_list_push_back(kvi_channel_passes_log(&call->m) ? &ch->unsent : &ch->direct, &call->link);
    ch->timeout_ns = kvi_min_u64(ch->timeout_ns, c->now_ns + call->timeout_ns);
    kvi_service_due(ch->service, 0);
    if (err)
        kvi_channel_end(ch, call, err, NULL);
}

void kvi_channel_set_postponed(kvi_channel *ch, kvi_channel_call *call, bool postponed)
{
    ch->postponed = ch->postponed - call->postponed + postponed;
    call->postponed = postponed;
}

/** Removes a call from its queue. A call may carry requests to release handles. If the call was not
 *  answered, those requests are queued again. */
static void dequeue(kvi_channel *ch, kvi_channel_call *call, bool answered)
{
    kvi_list_remove(&call->link);
    if (!call->sent)
        return;
    kvi_channel_set_postponed(ch, call, false);
    call->sent = false;
    ch->window--;
    ch->window_bytes -= call->m.body.len;
    if (answered)
        kvi_channel_free_releases(ch, &call->releases);
    KVI_LIST_EACH_SAFE(l, &call->releases) {
        kvi_list_remove(l);
        kvi_channel_release_handle(ch, KVI_CONTAINER_OF(l, kvi_channel_release, link));
    }
}

void kvi_channel_take_back(kvi_channel *ch, kvi_channel_call *call, kvi_list *before)
{
    dequeue(ch, call, false);
    call->m.id = 0;
    kvi_list_push_back(before, &call->link);
    ch->timeout_ns = 0;
    kvi_service_due(ch->service, 0);
}

void kvi_channel_end(kvi_channel *ch, kvi_channel_call *call, int err,
                     const kvi_wire_channel_answer *answer)
{
    char why[KVI_ERROR_DETAIL_MAX];

    if (call->sent && call->changes && !answer) {
        (void)snprintf(why, sizeof why, "%s", kvi_error_detail());
        err = kvi_error_set(KV_EUNCERTAIN, "the write may or may not take effect: %s", why);
    }
    if (call->changes && err == KV_EUNCERTAIN) {
        ch->doubt.id = kvi_max_u64(ch->doubt.id, call->m.id);
        ch->doubt.deadline_ms = kvi_max_u64(ch->doubt.deadline_ms, call->m.deadline_ms);
    } else if (call->changes && !err && call->m.id > ch->doubt.id) {
        /* This write has committed, so no earlier write with an unknown outcome can commit any
         * more. */
        ch->doubt.deadline_ms = 0;
    }
    dequeue(ch, call, answer != NULL);
    call->done(call, err, answer);
}

int kvi_channel_unavailable(const kvi_channel *ch)
{
    const kvi_cluster *c = ch->service->cluster;

    if (!c->ring || kvi_status_is_out(c->status))
        return kvi_error_set(KV_EUNAVAILABLE, "the client knows no cluster: %s%s", c->why,
                             kvi_silence_cause(c));
    if (*ch->why)
        return kvi_error_set(KV_EUNAVAILABLE, "%s", ch->why);
    return kvi_error_set(KV_EUNAVAILABLE, "no member has answered in time%s", kvi_silence_cause(c));
}

static int canceled_error(void)
{
    return kvi_error_set(KV_ECANCELED, "canceled by kv_cancel()");
}

void kvi_channel_cancel(kvi_channel *ch, kvi_channel_call *call)
{
    call->canceled = true;
    if (!call->sent || !call->changes)
        kvi_channel_end(ch, call, canceled_error(), NULL);
}

/** Returns when to give up a call. */
static uint64_t end_of(const kvi_channel *ch, const kvi_channel_call *call)
{
    const kvi_cluster *c = ch->service->cluster;

    if (!call->sent)
        return expiry_of(ch, call);
    if (call->postponed)
        return UINT64_MAX;
    return expiry_of(ch, call) + kvi_min_u64(call->timeout_ns / 4, GRACE_MAX_NS) +
           kvi_min_u64(call->timeout_ns / 4, c->round_trip_ns(c->user, ch->member));
}

void kvi_channel_time_out(kvi_channel *ch, int (*fail)(const kvi_channel *ch))
{
    kvi_list *const queues[] = {&ch->sent, &ch->direct, &ch->unsent};

    ch->timeout_ns = UINT64_MAX;
    for (size_t i = 0; i < sizeof queues / sizeof *queues; i++) {
        for (kvi_list *l = queues[i]->next; l != queues[i];) {
            kvi_channel_call *call = kvi_channel_call_of(l);
            uint64_t end_ns = fail ? 0 : end_of(ch, call);

            l = l->next;
            if (end_ns > ch->service->cluster->now_ns) {
                ch->timeout_ns = kvi_min_u64(ch->timeout_ns, end_ns);
                continue;
            }
            kvi_channel_end(ch, call, fail ? fail(ch) : kvi_channel_unavailable(ch), NULL);
            l = queues[i]->next;
        }
    }
}

/* --- sending ---------------------------------------------------------------------------------- */

static void transmit(kvi_channel *ch, kvi_channel_call *call)
{
    const kvi_cluster *c = ch->service->cluster;
    uint8_t releases[KVI_WIRE_RELEASES_MAX * sizeof(uint64_t)];
    uint64_t expiry_ns = kvi_max_u64(expiry_of(ch, call), c->now_ns + 1);
    kvi_wire_channel_call m = call->m;

    if (call->received || call->refused)
        m = (kvi_wire_channel_call){
            .id = m.id, .channel = m.channel, .limit = call->received ? 0 : (uint32_t)m.body.len};
    m.after = call->link.prev == &ch->sent ? 0 : kvi_channel_call_of(call->link.prev)->m.id;
    m.least = kvi_channel_call_of(ch->sent.next)->m.id;
    m.timeout_ms = (uint32_t)((expiry_ns - c->now_ns + KVI_MS_NS - 1) / KVI_MS_NS);
    m.releases = kvi_slice_of(NULL, 0);
    KVI_LIST_EACH(l, &call->releases) {
        kvi_put_u64(releases + m.releases.len,
                    KVI_CONTAINER_OF(l, kvi_channel_release, link)->handle);
        m.releases = kvi_slice_of(releases, m.releases.len + sizeof(uint64_t));
    }
    kvi_channel_send(ch, ch->member, &m);
    kvi_retry_sent(&call->resend, call_backoff, c, ch->member);
    ch->resend_ns = kvi_min_u64(ch->resend_ns, call->resend.due_ns);
}

void kvi_channel_send_first(kvi_channel *ch, kvi_channel_call *call)
{
    const kvi_cluster *c = ch->service->cluster;

    kvi_list_remove(&call->link);
    kvi_list_push_back(&ch->sent, &call->link);
    call->sent = true;
    call->received = call->refused = false;
    kvi_retry_reset(&call->resend);
    ch->window++;
    ch->window_bytes += call->m.body.len;
    call->m.id = ++ch->last_id;
    call->m.channel = ch->id;
    if (call->changes)
        ch->last_write = call->m.id;
    if (call->m.what >= KVI_WIRE_CHANNEL_WRITE)
        call->m.deadline_ms =
            (uint64_t)ch->time_ms + DEADLINE_MARGIN_MS + (c->now_ns + call->timeout_ns) / KVI_MS_NS;
    for (unsigned n = 0; n < KVI_WIRE_RELEASES_MAX && ch->release_count > 0; n++) {
        kvi_list *l = ch->releases.next;

        kvi_list_remove(l);
        kvi_list_push_back(&call->releases, l);
        ch->release_count--;
    }
    transmit(ch, call);
}

static int check_call_size(const kvi_channel *ch, const kvi_channel_call *call)
{
    const kvi_cluster *c = ch->service->cluster;
    size_t bytes = call->m.body.len;

    if (bytes <= kvi_commit_bytes_max(ch->value_max) &&
        (bytes < CALL_FIELDS_MAX || !c->too_long(c->user, ch->member, bytes)))
        return KV_OK;
    return kvi_error_set(KV_ETOOBIG,
                         "a write of %zu bytes is too large for node %016llx; split it, or raise "
                         "kv_options.memory there",
                         bytes, (unsigned long long)ch->member);
}

static void send_queue(kvi_channel *ch, kvi_list *queue, bool holds)
{
    while (!kvi_list_empty(queue)) {
        kvi_channel_call *call = kvi_channel_call_of(queue->next);
        size_t awaited = ch->window - ch->postponed;
        int err;

        if (call->m.handle != 0 && call->m.channel != ch->id)
            err = kvi_channel_lost_error(call->m.what);
        else if (holds || awaited >= WINDOW_CALLS ||
                 (awaited > 0 && ch->window_bytes + call->m.body.len > CALL_WINDOW_BYTES))
            return;
        else
            err = check_call_size(ch, call);
        if (err)
            kvi_channel_end(ch, call, err, NULL);
        else
            kvi_channel_send_first(ch, call);
    }
}

void kvi_channel_send_calls(kvi_channel *ch, bool holds)
{
    send_queue(ch, &ch->direct, false);
    send_queue(ch, &ch->unsent, holds);
}

/** Returns whether a call that was sent has to be sent again now. */
static bool is_overdue(kvi_channel *ch, kvi_channel_call *call)
{
    const kvi_cluster *c = ch->service->cluster;

    if (call->postponed) {
        if (*call->result_space <= 0)
            return false;
        kvi_channel_set_postponed(ch, call, false);
        call->begun_ns = c->now_ns;
        ch->timeout_ns = 0;
        kvi_retry_reset(&call->resend);
        return true;
    }
    if (!call->refused && kvi_retry_is_due(&call->resend, c->now_ns) &&
        c->in_transit(c->user, ch->member, call->m.id))
        /* Counts as progress, because a large value may take long to transmit. */
        ch->progress_ns = c->now_ns;
    if (kvi_retry_is_overdue(&call->resend, c, ch->member, call->m.id))
        return true;
    ch->resend_ns = kvi_min_u64(ch->resend_ns, call->resend.due_ns);
    return false;
}

void kvi_channel_resend_due(kvi_channel *ch)
{
    bool counted = false;

    ch->resend_ns = UINT64_MAX;
    for (kvi_list *l = ch->sent.next; l != &ch->sent;) {
        kvi_channel_call *call = kvi_channel_call_of(l);
        bool is_first = !counted && !call->postponed;
        int err = KV_OK;

        l = l->next;
        counted |= is_first;
        if (!is_overdue(ch, call))
            continue;
        if (call->canceled)
            err = canceled_error();
        else if (!call->received && (err = check_call_size(ch, call)) != KV_OK)
            call->changes = false; /* too large for the member, so nothing was written */
        if (err) {
            kvi_channel_end(ch, call, err, NULL);
            l = ch->sent.next;
            continue;
        }
        ch->unanswered += is_first;
        transmit(ch, call);
    }
}
