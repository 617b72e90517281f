/*
 * Lets gets that memory can answer overtake requests that wait for the disk; see execute.h for the
 * contract.
 *
 * 1. A get outside a transaction is a *candidate* from its submission until its first try. It may
 *    be tried once the earlier writes that may change its key have run (write_filter.h).
 * 2. It keeps its place in the queue during the try, and the runner stops there. So it sees no
 *    later write.
 *
 * The stepping thread and the job (step_worker.c), also at the same time.
 */
#include "api/ordered/execute.h"

KVI_NOINLINE static void note_beside_writes(kvi_api_runner *r, kvi_api_submitted *call)
{
    uint64_t ran = r->steps.ran;

    if (kvi_api_is_plain_get(call)) {
        if (!call->op.snapshot)
            call->ordered.follows =
                kvi_api_write_filter_find(&r->writes, kvi_api_key_of(call), ran);
        kvi_list_push_back(&r->candidates[call->ordered.follows > ran], &call->ordered.candidate);
    } else if (kvi_api_is_write(call)) {
        r->writes.ticket = call->ticket;
        if (kvi_api_has_object(call))
            kvi_api_object_of(call)->ops->list_writes(kvi_api_object_of(call), &r->writes);
        else
            kvi_api_write_filter_add(&r->writes, kvi_api_key_of(call));
    }
}

void kvi_api_overtake_note(kvi_api_store *s, kvi_api_submitted *call)
{
    if (kvi_api_is_plain_get(call) && s->runner.writes.ticket <= s->runner.steps.ran)
        kvi_list_push_back(&s->runner.candidates[0], &call->ordered.candidate);
    else
        note_beside_writes(&s->runner, call);
}

/** Returns a candidate that may be tried now, or NULL. Requires calls.lock. */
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
        err = kvi_api_ordered_get(&call->space, &call->ask, true, &call->ordered.result);
        kvi_os_mutex_lock(&s->calls.lock);
        if (err == KVI_AGAIN)
            call->state = KVI_API_SUBMITTED_WAITING;
        else
            kvi_list_remove(&call->link);
        kvi_os_mutex_unlock(&s->calls.lock);
        if (err != KVI_AGAIN)
            kvi_api_execute_end(call, err);
    } while (kvi_os_mono_ns(s->env.clock) < end_ns);
}
