/*
 * Passes the voters' answers on to this node's requests to change the ring (requests.h). spaces.c
 * handles the requests for keyspaces, and plans.c the requests about plans. This file handles the
 * request to make a new cluster start serving.
 */
#include <stdio.h>

#include "cluster/membership/impl.h"
#include "system/base/error.h"

static void serve_send(kvi_membership *m)
{
    kvi_wire_change change = {.id = m->serve.id, .what = KVI_WIRE_CHANGE_SERVE};

    m->serve.at = kvi_requests_resend_ns(m, m->serve.tries);
    if (kvi_decisions_request(m->decisions, &change, m->serve.tries++))
        kvi_local_log(m->local, KV_LOG_WARN, "serving-not-asked",
                      kvi_log_number("epoch", kvi_ring_epoch(m->ring)),
                      kvi_log_text("error", kvi_error_detail()));
}

void kvi_membership_want_serving(kvi_membership *m)
{
    const kvi_ring *ring = m->ring;

    if (m->serve.wanted || (ring && kvi_ring_stage(ring) == KVI_RING_SERVING))
        return;
    m->serve.wanted = true;
    m->serve.id = ++m->next_change_id;
    m->serve.tries = 0;
    /* Leave the sending to the next tick: the caller may be in the middle of a read or write. */
    m->serve.at = m->cluster->now_ns;
    kvi_timers_invalidate(m->cluster);
}

static uint64_t due_ns(const void *module)
{
    const kvi_membership *m = module;

    return m->serve.wanted && m->ring ? m->serve.at : UINT64_MAX;
}

static void tick(void *module)
{
    kvi_membership *m = module;

    serve_send(m);
}

const kvi_timer kvi_requests_timer = {.due_ns = due_ns, .run = tick};

void kvi_requests_receive_answer(kvi_membership *m, const kvi_wire_change_answer *answer)
{
    if (answer->err == 0) { /* success: the change is in the ring document */
        (void)kvi_plans_receive_answer(m, answer);
        return;
    }
    if (kvi_spaces_receive_answer(m, answer))
        return;
    if (kvi_plans_receive_answer(m, answer))
        return;
    if (m->serve.wanted && answer->id == m->serve.id)
        (void)snprintf(m->serve.why, sizeof m->serve.why, "%.*s", (int)answer->detail.len,
                       (const char *)answer->detail.data);
}

void kvi_requests_end_fulfilled(kvi_membership *m)
{
    kvi_spaces_end_fulfilled(m);
    kvi_plans_end_fulfilled(m);
    if (kvi_ring_stage(m->ring) == KVI_RING_SERVING)
        m->serve.wanted = false;
}
