/*
 * Logs which node or client has asked to drop a keyspace, to begin or abort a plan, or to declare a
 * member lost; see change.h.
 */
#include <stdio.h>

#include "cluster/decisions/change.h"

/* The fields that end each log line: the epoch, and the requester's id and address. */
#define AUTHOR_FIELDS(d, c)                                                \
    kvi_log_number("epoch", (c)->logged_epoch),                            \
        kvi_log_id("by", (c)->from != 0 ? (c)->from : (d)->cluster->self), \
        kvi_log_text("at", (c)->address)

void kvi_authors_note(const kvi_decisions *d, kvi_change *c)
{
    const kvi_peer *peer = kvi_peers_find(d->local->peers, c->from);
    const char *address = peer ? peer->address : "";

    (void)snprintf(c->address, sizeof c->address, "%s",
                   c->from == 0 ? d->local->advertise : address);
}

static const char *name_of(const kvi_wire_step *step)
{
    switch (step->what) {
    case KVI_RING_STEP_WEIGHT:
        return "weight";
    case KVI_RING_STEP_ZONE:
        return "zone";
    case KVI_RING_STEP_REMOVE:
        return step->lost ? "remove-lost" : "remove";
    default:
        return step->lost ? "replace-lost" : "replace";
    }
}

static void log_step(const kvi_decisions *d, const kvi_change *c, const kvi_wire_step *step)
{
    const kvi_ring_member *member = kvi_ring_member_of(d->cluster->ring, step->node);
    const kvi_log_field node = kvi_log_id("node", step->node),
                        address = kvi_log_text("address", member ? member->address : "");
    char zone[KVI_RING_ZONE_MAX + 1];
    kvi_log_field to = kvi_log_text("to", "");

    if (c->plan.what == KVI_WIRE_PLAN_LOSE) {
        kvi_local_log(d->local, KV_LOG_INFO, "loss-proposed", node, address, AUTHOR_FIELDS(d, c));
        return;
    }
    if (step->what == KVI_RING_STEP_WEIGHT) {
        to = kvi_log_number("to", step->weight);
    } else if (step->what == KVI_RING_STEP_ZONE && step->zone.len > 0) {
        (void)snprintf(zone, sizeof zone, "%.*s", (int)step->zone.len,
                       (const char *)step->zone.data);
        to = kvi_log_text("to", zone);
    } else if (step->what == KVI_RING_STEP_REPLACE) {
        to = kvi_log_id("to", step->newcomer);
    }
    kvi_local_log(d->local, KV_LOG_INFO, "plan-proposed", kvi_log_id("plan", c->plan.plan),
                  kvi_log_text("step", name_of(step)), node, address, to, AUTHOR_FIELDS(d, c));
}

static kvi_log_field quorum_field(const char *name, uint8_t count)
{
    if (count == KV_QUORUM || count == KV_ALL)
        return kvi_log_text(name, count == KV_ALL ? "all" : "quorum");
    return kvi_log_number(name, count);
}

static void log_policy(const kvi_decisions *d, const kvi_change *c, const kvi_wire_step *step)
{
    char name[KVI_RING_NAME_MAX + 1] = "";

    if (step->space.len > 0)
        memcpy(name, step->space.data, kvi_min_size(step->space.len, KVI_RING_NAME_MAX));
    kvi_local_log(d->local, KV_LOG_INFO, "policy-proposed", kvi_log_id("plan", c->plan.plan),
                  kvi_log_text("keyspace", name), kvi_log_number("n", step->policy.n),
                  quorum_field("r", step->policy.r), quorum_field("w", step->policy.w),
                  kvi_log_number("ttl_ms", step->policy.ttl_ms), AUTHOR_FIELDS(d, c));
}

static void log_plan(const kvi_decisions *d, const kvi_change *c)
{
    kvi_wire_items_iter it;
    kvi_wire_step step;

    if (c->plan.what == KVI_WIRE_PLAN_ABORT)
        kvi_local_log(d->local, KV_LOG_INFO, "abort-proposed", kvi_log_id("plan", c->plan.plan),
                      AUTHOR_FIELDS(d, c));
    kvi_wire_items_begin(&it, c->plan.steps);
    while (kvi_wire_steps_next(&it, &step))
        if (step.what == KVI_WIRE_STEP_POLICY)
            log_policy(d, c, &step);
        else
            log_step(d, c, &step);
}

void kvi_authors_log(const kvi_decisions *d, kvi_change *c, const kvi_ring *next)
{
    uint64_t epoch = kvi_ring_epoch(next);

    if (c->logged_epoch == epoch)
        return;
    c->logged_epoch = epoch;
    if (c->kind == KVI_CHANGE_PLAN) {
        log_plan(d, c);
    } else if (c->kind == KVI_CHANGE_DROP) {
        const kvi_ring_space *space = kvi_ring_space_of(d->cluster->ring, c->space);

        kvi_local_log(d->local, KV_LOG_INFO, "drop-proposed",
                      kvi_log_text("keyspace", space ? space->name : ""), AUTHOR_FIELDS(d, c));
    }
}
