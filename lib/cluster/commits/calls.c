/*
 * Begins and ends the calls in this node's queue (commit_log.h, "Requests", "Exactly once" and
 * "Reads").
 *
 * Calls end in the order of the queue, except those that are abandoned. A callback may begin and
 * cancel calls, so no loop here keeps a pointer into the queue across a callback.
 */
#include <stdio.h>

#include "cluster/commits/impl.h"
#include "cluster/port/background.h"
#include "system/base/number.h"

kvi_commit_view *kvi_commit_view_new(kvi_commit_log *log)
{
    kvi_commit_view *v = kvi_mem_zalloc(log->mem, 1, sizeof *v);

    if (!v) {
        kvi_error_note("cannot allocate memory for a view of the copy");
        return NULL;
    }
    v->lsm = log->lsm;
    v->mem = log->mem;
    atomic_init(&v->refs, 1);
    return v;
}

void kvi_commit_view_unref(kvi_commit_view *view)
{
    if (!view || atomic_fetch_sub(&view->refs, 1) != 1)
        return;
    kvi_lsm_snapshot_drop_brief(view->lsm, &view->snapshot);
    kvi_mem_free(view->mem, view);
}

/** Gives a call a reference to the view *shared. If *shared is NULL, first creates the view, as a
 *  snapshot at seq that corresponds to `offset` in the commit log. Returns KV_OK or KV_ENOMEM. */
static int give_view(kvi_commit_log *log, kvi_commit_call *call, kvi_commit_view **shared,
                     uint64_t offset, uint64_t seq)
{
    kvi_commit_view *v = *shared;

    if (!v) {
        v = *shared = kvi_commit_view_new(log);
        if (!v)
            return KV_ENOMEM;
        v->position = kvi_commit_position(kvi_commits_head(log)->era, offset);
        if (seq == KVI_LSM_SEQ_LATEST)
            kvi_lsm_snapshot_take(log->lsm, &v->snapshot);
        else
            kvi_lsm_snapshot_take_at(log->lsm, &v->snapshot, seq);
    }
    call->view = kvi_commit_view_ref(v);
    return KV_OK;
}

static bool is_viewer(const kvi_commit_call *call)
{
    return call->kind == KVI_COMMIT_READ || call->wants_view;
}

void kvi_commit_log_begin(kvi_commit_log *log, kvi_commit_call *call)
{
    kvi_origin *o = &log->origin;
    kvi_cluster *c = log->cluster;

    call->id = o->next_id++;
    call->begun_ns = c->now_ns;
    call->begun_ms = c->wall_ms;
    kvi_list_push_back(&o->calls, &call->link);
    if (o->unsent == &o->calls)
        o->unsent = &call->link;
    o->viewers += is_viewer(call);
    o->unbarred += call->kind == KVI_COMMIT_READ;
    o->timeout_ns =
        kvi_min_u64(o->timeout_ns, c->now_ns + kvi_min_u64(call->timeout_ns, UINT64_MAX / 4));
    if (call != &o->pulse)
        kvi_background_note_request(c);
    kvi_commits_due(log, 0);
    if (log->stopped)
        kvi_calls_end(log, call, kvi_error_set(KV_ECANCELED, "the store is being closed"));
    else if (log->read_only && call->kind == KVI_COMMIT_WRITE)
        kvi_calls_end(log, call, kvi_error_set(KV_EINVAL, "the store is open read-only"));
    else if (atomic_load(&call->canceled))
        kvi_calls_end(log, call, kvi_error_set(KV_ECANCELED, "the request was canceled"));
}

static void set_unchained(kvi_origin *o, kvi_commit_call *call)
{
    o->chained -= call->chained;
    o->chained_bytes -= call->chained ? call->ops.len : 0;
    call->chained = false;
}

void kvi_calls_unchain(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;

    for (kvi_list *l = o->calls.next; l != &o->calls && o->chained > 0; l = l->next)
        set_unchained(o, KVI_CONTAINER_OF(l, kvi_commit_call, link));
    o->unsent = o->calls.next;
    kvi_commits_due(log, 0);
}

void kvi_calls_end(kvi_commit_log *log, kvi_commit_call *call, int err)
{
    kvi_origin *o = &log->origin;

    if (o->unsent == &call->link)
        o->unsent = call->link.next;
    if (o->calls.next == &call->link)
        o->blocked_ns = 0;
    set_unchained(o, call);
    kvi_list_remove(&call->link);
    o->viewers -= is_viewer(call);
    o->unbarred -= call->kind == KVI_COMMIT_READ && call->target == 0;
    call->err = err;
    if (err)
        snprintf(call->detail, sizeof call->detail, "%s", kvi_error_detail());
    call->done(call);
}

void kvi_calls_give_up(kvi_commit_log *log, kvi_commit_call *call, int err)
{
    char why[KVI_ERROR_DETAIL_MAX];

    log->origin.unanswered |= call->sent;
    if (call->chained || call->returned)
        kvi_calls_unchain(log);
    if (call->sent && call->changes) {
        log->origin.uncertain_id = kvi_max_u64(log->origin.uncertain_id, call->id);
        snprintf(why, sizeof why, "%s", kvi_error_detail());
        err = kvi_error_set(KV_EUNCERTAIN, "the write may or may not take effect: %s", why);
    }
    kvi_calls_end(log, call, err);
}

void kvi_commit_log_cancel_due(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;

    o->cancels_wait = false;
    for (kvi_list *l = o->calls.next; l != &o->calls;) {
        kvi_commit_call *call = KVI_CONTAINER_OF(l, kvi_commit_call, link);

        l = l->next;
        if (!atomic_load(&call->canceled) || call == o->validating)
            continue;
        if (call->sent && !kvi_calls_are_late(log)) {
            o->cancels_wait = true;
            continue;
        }
        kvi_calls_give_up(log, call, kvi_error_set(KV_ECANCELED, "the request was canceled"));
        l = o->calls.next;
    }
    kvi_commits_due(log, 0);
}

void kvi_calls_end_read(kvi_commit_log *log, kvi_commit_call *call, kvi_commit_view **shared)
{
    kvi_calls_end(log, call,
                  give_view(log, call, shared, kvi_commits_head(log)->end, KVI_LSM_SEQ_LATEST));
}

/* --- outcomes --------------------------------------------------------------------------------- */

static bool is_up_to(const kvi_origin *o, uint64_t id, uint64_t last)
{
    return id - o->first_id <= last - o->first_id;
}

/* Besides the writes that were sent, this fails the reads that are queued before them. They must
 * not see those writes, but the data that this node fetches in place of the skipped commits may
 * already contain them. */
void kvi_calls_skipped(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;
    uint64_t last = o->sent_id;

    kvi_calls_unchain(log);
    for (kvi_list *l = o->calls.next; l != &o->calls;) {
        kvi_commit_call *call = KVI_CONTAINER_OF(l, kvi_commit_call, link);

        l = l->next;
        if (!is_up_to(o, call->id, last))
            break;
        if (call == o->validating)
            continue;
        kvi_calls_give_up(log, call,
                          kvi_error_set(KV_EUNAVAILABLE, "this node was too far behind, and is "
                                                         "copying the data of another one"));
        l = o->calls.next;
    }
}

static void take_results(kvi_commit_call *call, kvi_slice written)
{
    kvi_field_reader asked = kvi_field_reader_of(call->ops), r = kvi_field_reader_of(written);
    kvi_commit_op op, put;
    kvi_number sum;

    if (!kvi_commit_op_next(&r, &put) || put.kind != KVI_OP_PUT)
        return;
    kvi_keyspace_take_version(&put.value, &call->version);
    while (kvi_commit_op_next(&asked, &op) && op.kind > KVI_OP_TOUCH)
        continue;
    if (op.kind == KVI_OP_ADD && kvi_number_add(&put.value, 0, &sum) == KV_OK)
        call->sum = sum.value;
}

/** Ends the request of this node that entry e answers, and the calls that are queued before the
 *  request. The reads among those calls get the state just before the entry: `offset` in the log,
 *  and seq in the engine. */
static void end_up_to(kvi_commit_log *log, const kvi_commit_entry *e, uint64_t offset, uint64_t seq)
{
    kvi_origin *o = &log->origin;
    kvi_commit_view *view = NULL;
    kvi_commit_call *call;
    int err;

    while ((call = kvi_calls_first(log)) && is_up_to(o, call->id, e->id) &&
           call->kind != KVI_COMMIT_WRITE) {
        err = call->kind == KVI_COMMIT_READ ? give_view(log, call, &view, offset, seq) : KV_OK;
        kvi_calls_end(log, call, err);
    }
    if (call && call->id == e->id) {
        call->sent = false;
        call->synced = kvi_commits_head(log)->synced;
        call->returned = e->result == KVI_ENTRY_VALIDATE;
        err = call->returned ? KV_OK : -(int)e->result;
        if (call->returned) {
            kvi_calls_unchain(log);
        } else if (!err) {
            take_results(call, e->body);
            kvi_calls_end(log, call, KV_OK);
        } else if (call->wants_view && give_view(log, call, &view, offset, seq) != KV_OK) {
            kvi_calls_end(log, call, KV_ENOMEM);
        } else {
            kvi_calls_end(log, call,
                          kvi_error_set(err, "%.*s", (int)e->body.len, (const char *)e->body.data));
        }
    }
    kvi_commit_view_unref(view);
}

static void note_progress(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;
    uint64_t now_ns = log->cluster->now_ns;

    /* Leave the wait for an earlier sequencer out of the average latency. Otherwise each takeover
     * as sequencer would raise that average, and so delay the next takeover. */
    if (o->waits_ns && !o->unanswered)
        o->latency_ns += (now_ns - o->stalled_ns) / 8 - o->latency_ns / 8;
    o->unanswered = false;
    o->progress_ns = now_ns;
    o->waits_ns = 0;
    o->takeovers -= o->takeovers > 0;
    log->sequencer.wanted = false;
}

/** Checks that the first sent request names as its predecessor this node's last admitted request,
 *  whose id is in the node's slot. If not, the sequencer would never admit that request, so all
 *  requests are marked to be sent again. */
static void check_chain(kvi_commit_log *log)
{
    kvi_origin *o = &log->origin;
    kvi_list *l = o->calls.next;

    if (o->chained == 0)
        return;
    while (!KVI_CONTAINER_OF(l, kvi_commit_call, link)->chained)
        l = l->next;
    if (KVI_CONTAINER_OF(l, kvi_commit_call, link)->after !=
        kvi_commit_slot(kvi_commits_head(log)->slots, log->cluster->self))
        kvi_calls_unchain(log);
}

void kvi_calls_applied(kvi_commit_log *log, const kvi_commit *c, uint64_t first_seq)
{
    kvi_origin *o = &log->origin;
    kvi_field_reader r = kvi_field_reader_of(c->entries);
    uint64_t seq = first_seq - 1, offset = c->summary.start;
    kvi_commit_entry e;
    kvi_commit_op op;

    while (!kvi_list_empty(&o->calls) && kvi_commit_entry_next(&r, &e)) {
        kvi_field_reader ops = kvi_field_reader_of(e.body);

        /* An entry with an id up to sent_id belongs to this node. No read gets a view of incomplete
         * data here: before this node refetches all data (a transfer), it ends all calls up to the
         * last request sent. */
        if (is_up_to(o, e.id, o->sent_id)) {
            note_progress(log);
            o->uncertain_id = e.id < o->uncertain_id ? o->uncertain_id : 0;
            end_up_to(log, &e, offset, seq);
        }
        while (e.result == 0 && kvi_commit_op_next(&ops, &op))
            seq++;
        offset += KVI_ENTRY_HEAD_LEN + e.body.len;
    }
    check_chain(log);
}
