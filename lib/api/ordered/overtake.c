/*
 * Decides which calls may run ahead of the queued requests of a standalone store; see api/order.h
 * for the rule, and execute.h for the contract. Two filters (write_filter.h) have the keys that
 * waiting requests write and read.
 *
 * 1. A blocking call on a key waits until the newest request that it conflicts with has run. A
 *    write also waits for the writes of other keys, so that the log has all writes of a thread in
 *    their order, and a crash leaves a prefix of them.
 * 2. A submitted get outside a transaction is a *candidate* from its submission until its first try
 *    in memory. It may be tried once the earlier writes that may change its key have run.
 * 3. A candidate keeps its place in the queue during the try, and the runner starts no request
 *    behind it. So the get sees no later write.
 *
 * Both the stepping thread (the store's own, or the one in kv_step()) and the worker job
 * (step_worker.c) try candidates, possibly at the same time.
 */
#include "api/ordered/execute.h"

static void note_ticket(kvi_api_runner *r, enum kvi_api_access access, uint64_t ticket)
{
    atomic_store_explicit(&r->newest[access], ticket, memory_order_relaxed);
}

void kvi_api_overtake_note_reader(kvi_api_store *s, uint64_t ticket)
{
    note_ticket(&s->runner, KVI_API_WRITES, ticket);
    s->runner.reads.ticket = ticket;
    kvi_api_write_filter_add_range(&s->runner.reads, kvi_slice_of("", 0), kvi_slice_of("", 0));
}

static void note_get(kvi_api_runner *r, kvi_api_submitted *call)
{
    uint64_t ran = r->steps.ran;

    if (!call->op.snapshot) {
        r->reads.ticket = call->ticket;
        kvi_api_write_filter_add(&r->reads, kvi_api_key_of(call));
        if (r->writes.ticket > ran)
            call->ordered.follows =
                kvi_api_write_filter_find(&r->writes, kvi_api_key_of(call), ran);
    }
    kvi_list_push_back(&r->candidates[call->ordered.follows > ran], &call->ordered.candidate);
}

void kvi_api_overtake_note(kvi_api_store *s, kvi_api_submitted *call)
{
    kvi_api_runner *r = &s->runner;

    note_ticket(r, KVI_API_WRITES, call->ticket);
    if (kvi_api_is_plain_get(call)) {
        note_get(r, call);
        return;
    }
    /* Every call of a transaction counts as a reader: any read may take the transaction's snapshot,
     * and the commit checks everything that was read. */
    if (call->op.txn || call->ask.call == KV_REQUEST_COMMIT)
        kvi_api_overtake_note_reader(s, call->ticket);
    if (!kvi_api_is_write(call))
        return;
    note_ticket(r, KVI_API_READS, call->ticket);
    r->writes.ticket = call->ticket;
    if (kvi_api_has_object(call))
        kvi_api_object_of(call)->ops->list_writes(kvi_api_object_of(call), &r->writes);
    else
        kvi_api_write_filter_add(&r->writes, kvi_api_key_of(call));
}

uint64_t kvi_api_overtake_ticket(kvi_api_store *s, kvi_slice key, enum kvi_api_access access)
{
    kvi_api_runner *r = &s->runner;
    uint64_t ran = r->steps.ran, ticket;

    kvi_os_mutex_lock(&s->calls.lock);
    if (access == KVI_API_READS)
        ticket = kvi_api_write_filter_find(&r->writes, key, ran);
    else
        ticket = kvi_max_u64(r->writes.ticket, kvi_api_write_filter_find(&r->reads, key, ran));
    kvi_os_mutex_unlock(&s->calls.lock);
    return ticket;
}

void kvi_api_overtake_await_try(kvi_api_store *s)
{
    const kvi_list *queue = &s->runner.waiting;
    kvi_os_event ended;
    bool tried;

    kvi_os_event_init(&ended);
    kvi_os_mutex_lock(&s->calls.lock);
    tried = !kvi_list_empty(queue) &&
            KVI_LIST_FIRST(queue, kvi_api_submitted, link)->state == KVI_API_SUBMITTED_RUNNING;
    s->runner.try_ended = tried ? &ended : NULL;
    kvi_os_mutex_unlock(&s->calls.lock);
    if (tried)
        (void)kvi_os_event_wait(&ended, NULL);
    kvi_os_event_deinit(&ended);
}

/** Returns a queued get that may be tried from memory now, or NULL. Requires calls.lock. */
static kvi_api_submitted *next_candidate(const kvi_api_store *s)
{
    for (unsigned i = 0; i < 2 && !kvi_api_results_are_full(s); i++) {
        const kvi_list *list = &s->runner.candidates[i];
        kvi_api_submitted *call = kvi_list_empty(list)
                                      ? NULL
                                      : KVI_LIST_FIRST(list, kvi_api_submitted, ordered.candidate);

        if (call && call->ordered.follows <= s->runner.steps.ran)
            return call;
    }
    return NULL;
}

bool kvi_api_may_overtake(kvi_api_store *s)
{
    bool may;

    kvi_os_mutex_lock(&s->calls.lock);
    may = next_candidate(s) != NULL;
    kvi_os_mutex_unlock(&s->calls.lock);
    return may;
}

void kvi_api_overtake(kvi_api_store *s, uint64_t end_ns)
{
    do {
        kvi_api_submitted *call;
        int err;

        kvi_os_mutex_lock(&s->calls.lock);
        call = next_candidate(s);
        if (call) {
            kvi_list_remove(&call->ordered.candidate);
            call->state = KVI_API_SUBMITTED_RUNNING;
        }
        kvi_os_mutex_unlock(&s->calls.lock);
        if (!call)
            return;
        err = kvi_api_ordered_get(&call->space, &call->ask, true, &call->ordered.result,
                                  &call->ordered.sync_seq);
        kvi_os_mutex_lock(&s->calls.lock);
        if (err == KVI_AGAIN)
            call->state = KVI_API_SUBMITTED_WAITING;
        else
            kvi_list_remove(&call->link);
        if (s->runner.try_ended)
            kvi_os_event_set(s->runner.try_ended, KV_OK);
        s->runner.try_ended = NULL;
        kvi_os_mutex_unlock(&s->calls.lock);
        if (err != KVI_AGAIN)
            kvi_api_execute_end(call, err);
    } while (kvi_os_mono_ns(s->env.clock) < end_ns);
}
