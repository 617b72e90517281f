/*
 * Requests of this node to change the ring (requests.h): sends them to a voter, and passes on the
 * answers. spaces.c has the requests for keyspaces, plans.c those about plans, and this file the
 * one to begin serving.
 */
#include <stdio.h>

#include "base/error.h"
#include "membership/impl.h"

int kvi_requests_send(kvi_membership *m, const kvi_wire_change *change, unsigned tries)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_CHANGE, .u.change = *change};
    uint64_t voter = kvi_voters_pick(m, tries);

    if (voter == m->identity.node_id)
        return kvi_changes_queue_change(m, 0, change);
    kvi_membership_send(m, voter, &msg);
    return KV_OK;
}

/* --- serving ------------------------------------------------------------------------------ */

static void serve_send(kvi_membership *m)
{
    kvi_wire_change change = {.id = m->serve_id, .what = KVI_WIRE_CHANGE_SERVE};

    m->serve_at = m->cluster->now_ns + KVI_CHANGE_RESEND_NS;
    if (kvi_requests_send(m, &change, m->serve_tries++))
        kvi_membership_log(m, KV_LOG_WARN, "serving-not-asked",
                           kvi_log_number("epoch", kvi_ring_epoch(m->ring)),
                           kvi_log_text("error", kvi_error_detail()));
}

void kvi_membership_want_serving(kvi_membership *m)
{
    const kvi_ring *ring = m->ring;

    if (m->want_serving || (ring && kvi_ring_stage(ring) == KVI_RING_SERVING))
        return;
    m->want_serving = true;
    m->serve_id = ++m->next_change_id;
    m->serve_tries = 0;
    /* The next tick sends the request, because the caller may be in the middle of another one. */
    m->serve_at = m->cluster->now_ns;
}

void kvi_requests_tick(kvi_membership *m)
{
    if (m->want_serving && m->ring && m->cluster->now_ns >= m->serve_at)
        serve_send(m);
}

/* --- the end of requests ---------------------------------------------------------------------- */

void kvi_requests_receive_answer(kvi_membership *m, const kvi_wire_change_answer *answer)
{
    if (answer->document.len > 0)
        kvi_adopt_encoded(m, answer->document);
    if (answer->err == 0) { /* the requested change is in the document */
        (void)kvi_plans_receive_answer(m, answer);
        return;
    }
    if (kvi_spaces_receive_answer(m, answer))
        return;
    if (kvi_plans_receive_answer(m, answer))
        return;
    if (m->want_serving && answer->id == m->serve_id)
        (void)snprintf(m->serve_why, sizeof m->serve_why, "%.*s", (int)answer->detail.len,
                       (const char *)answer->detail.data);
}

void kvi_requests_end_fulfilled(kvi_membership *m)
{
    kvi_spaces_end_fulfilled(m);
    kvi_plans_end_fulfilled(m);
    if (kvi_ring_stage(m->ring) == KVI_RING_SERVING)
        m->want_serving = false;
}
