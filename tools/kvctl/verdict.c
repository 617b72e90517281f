/*
 * The verdict of kvctl status and the dashboard: whether a cluster is healthy, and why not.
 *
 * 1. It is stricter than kv_cluster_health(). A cluster is healthy only if the operator may take
 *    the next step, such as stopping a node. So its ring must not be changing.
 * 2. A past loss of keys does not count, because nothing in the cluster can repair it.
 */
#include "cluster.h"

#include <stdarg.h>
#include <string.h>

#define NAMED_MAX 8 /* members in the verdict; the findings name all */

const char *const kvctl_verdict_commands[] = {"kvctl remove", "kvctl replace",
                                              "kvctl restore --help", "kvctl lose", NULL};

static const char *remedy_for(const kv_health *health, const kv_member *m)
{
    if (m->state == KV_MEMBER_LOST)
        return ": see kvctl remove and kvctl replace";
    if (m->state != KV_MEMBER_DEAD)
        return "";
    return health->problems & KV_HEALTH_NO_MAJORITY ? ": start it, or see kvctl restore --help"
                                                    : ": start it, or see kvctl lose";
}

KVCTL_PRINTF(2, 3) static void add_reason(kvctl_verdict *v, const char *format, ...)
{
    size_t len = strlen(v->why);
    va_list list;

    if (len > 0 && len + 2 < sizeof v->why)
        len += (size_t)snprintf(v->why + len, sizeof v->why - len, "; ");
    va_start(list, format);
    vsnprintf(v->why + len, sizeof v->why - len, format, list);
    va_end(list);
}

void kvctl_judge(const kv_health *health, const kvctl_members *members, const kv_ring_status *ring,
                 bool awaits_hints, kvctl_verdict *v)
{
    uint32_t problems = health->problems;
    size_t away = 0;

    v->why[0] = '\0';
    for (size_t i = 0; i < members->count; i++) {
        const kv_member *m = &members->at[i];

        /* A member that is refused for its release seems dead. The health has the reason. */
        if (m->state == KV_MEMBER_ALIVE || (m->problems & KV_HEALTH_UNKNOWN) || ++away > NAMED_MAX)
            continue;
        add_reason(v, "node " KVCTL_ID " at %s is %s%s", m->node, m->address,
                   kvctl_state_name(m->state), remedy_for(health, m));
        problems &= ~(uint32_t)KV_HEALTH_UNREACHABLE;
    }
    if (away > NAMED_MAX)
        add_reason(v, "further nodes that are not alive: %zu", away - NAMED_MAX);
    if (problems)
        add_reason(v, "%s", health->why);
    v->has_fault = v->why[0] != '\0';
    if (ring->stage != KV_RING_SETTLED)
        add_reason(v, ring->stage ? "the ring is changing" : "the state of the ring is unknown");
    if (awaits_hints && health->hints > 0)
        add_reason(v, "%" PRIu64 " hints are not delivered yet", health->hints);
    v->healthy = v->why[0] == '\0';
}

bool kvctl_nobody_answers(const kv_health *health)
{
    return health->answered == 0 && !(health->problems & KV_HEALTH_UNKNOWN);
}

bool kvctl_lacks_replicas(const kv_health *health)
{
    return health->problems & (KV_HEALTH_UNREACHABLE | KV_HEALTH_REPLICAS);
}

kvctl_long_text kvctl_requests(const kv_health *health)
{
    int32_t tolerated = health->tolerated_failures;
    kvctl_long_text out;

    if (tolerated < 0)
        return (kvctl_long_text){"some fail"};
    if (tolerated == 0)
        return (kvctl_long_text){"work, but some fail if one more node stops"};
    snprintf(out.text, sizeof out.text, "work, also if %" PRId32 " more %s", tolerated,
             tolerated == 1 ? "node stops" : "nodes stop");
    return out;
}
