/*
 * Failover of a client's channel: decides whether its member is suspect, searches for another
 * member, and moves the channel there; see channel.h for the contract.
 */
#include "cluster/channel/impl.h"
#include "system/base/bytes.h"

/* A member is suspect after this many unanswered resends, which take about a second. Resends are
 * counted instead of time, because a timer would also count a pause of the client's own process. */
#define SILENT_RESENDS 5u
/* If the channel was silent for longer than this, the member may have closed it. A write sent on
 * that channel would then have an uncertain outcome. */
#define IDLE_NS        (2 * KVI_CHANNEL_PROBE_NS - KVI_SECOND_NS)
#define HEAD_START_NS  (100 * KVI_MS_NS) /* time for a suspect member to answer before a failover */
#define ASK_PAUSE_NS   (100 * KVI_MS_NS)

bool kvi_channel_is_suspect(const kvi_channel *ch)
{
    const kvi_cluster *c = ch->service->cluster;

    return ch->stuck || ch->unanswered >= SILENT_RESENDS || !c->reachable(c->user, ch->member) ||
           (kvi_list_empty(&ch->sent) && c->now_ns > ch->heard_ns + IDLE_NS);
}

/* --- leaving ---------------------------------------------------------------------------------- */

static int left_error(const kvi_channel *ch, const kvi_channel_call *call)
{
    if (ch->stopped)
        return kvi_channel_closed_error(ch);
    if (call->m.handle != 0 && !call->changes)
        return kvi_channel_lost_error(call->m.what);
    return kvi_error_set(KV_EUNAVAILABLE, "node %016llx has failed before it answered",
                         (unsigned long long)ch->member);
}

void kvi_channel_leave(kvi_channel *ch)
{
    const kvi_wire_channel_call last = {.channel = ch->id, .what = KVI_WIRE_CHANNEL_CLOSE};
    kvi_list repeated;

    if (ch->id == 0)
        return;
    kvi_channel_send(ch, ch->member, &last);
    ch->id = 0;
    kvi_channel_free_releases(ch, &ch->releases);
    ch->release_count = 0;
    kvi_list_init(&repeated);
    while (!kvi_list_empty(&ch->sent)) {
        kvi_channel_call *call = kvi_channel_call_of(ch->sent.next);

        if (call->m.id > ch->last_write && call->m.handle == 0 && call != &ch->own)
            kvi_channel_take_back(ch, call, &repeated);
        else
            kvi_channel_end(ch, call, left_error(ch, call), NULL);
    }
    kvi_list_move(&repeated, &ch->unsent);
    kvi_list_move(&ch->unsent, &repeated);
    /* Uncertain writes need a fence: a key that stops the old member from committing them. No
     * earlier fence can still be due here, because no write is sent while a fence is due. */
    if (ch->doubt.deadline_ms != 0) {
        kvi_put_u64(ch->fence.channel, last.channel);
        ch->fence.deadline_ms = ch->doubt.deadline_ms;
        ch->doubt.deadline_ms = 0;
    }
    ch->own_ns = ch->search.due_ns = 0;
    kvi_service_due(ch->service, 0);
    ch->news(ch, 0);
}

void kvi_channel_move(kvi_channel *ch, const kvi_service_peer *to,
                      const kvi_wire_channel_answer *opened)
{
    kvi_channel_leave(ch);
    ch->id = opened->channel;
    ch->member = to->node;
    ch->session_id = to->session_id;
    ch->value_max = (size_t)kvi_min_u64(opened->numbers[0], KVI_WIRE_VALUE_MAX);
    ch->search.id = 0;
    ch->stuck = false;
    *ch->why = '\0';
}

/* --- searching -------------------------------------------------------------------------------- */

static bool is_candidate(const kvi_channel *ch, uint64_t node)
{
    const kvi_cluster *c = ch->service->cluster;
    const kvi_ring_member *member = kvi_ring_member_of(c->ring, node);

    return member && !member->lost && (ch->id == 0 || node != ch->member) &&
           c->reachable(c->user, node);
}

/** Returns the next member to ask for a channel, or 0. The search starts with the member that first
 *  answered this client, because a connection to that member exists. */
static uint64_t next_candidate(kvi_channel *ch)
{
    kvi_cluster *c = ch->service->cluster;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);

    if (ch->search.asked == 0 && is_candidate(ch, c->first_source))
        return c->first_source;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t node = members[ch->search.turn++ % count].node_id;

        if (is_candidate(ch, node))
            return node;
    }
    return 0;
}

static void ask_to_open(kvi_channel *ch, uint64_t node)
{
    const kvi_cluster *c = ch->service->cluster;

    kvi_channel_send(ch, node,
                     &(kvi_wire_channel_call){.id = ch->search.id,
                                              .what = KVI_WIRE_CHANNEL_OPEN,
                                              .timeout_ms = KVI_CHANNEL_OWN_TIMEOUT_MS,
                                              .limit = (uint32_t)c->value_max});
    ch->search.asked++;
    ch->search.due_ns = c->now_ns + ASK_PAUSE_NS + 2 * c->round_trip_ns(c->user, node);
}

void kvi_channel_search(kvi_channel *ch)
{
    kvi_cluster *c = ch->service->cluster;
    uint64_t node;

    if (ch->id != 0 && c->session_id_of(c->user, ch->member) != ch->session_id)
        kvi_channel_leave(ch);
    if (!c->ring || (ch->id != 0 && !kvi_channel_is_suspect(ch))) {
        ch->search.id = 0;
        return;
    }
    /* While no call waits, pause the search for another member, but keep the search's state.
     * Otherwise calls with short timeouts would never lead to a failover. */
    if (kvi_list_empty(&ch->unsent) && ch->window == (size_t)ch->own_runs)
        return;
    if (ch->search.id == 0) {
        ch->search.id = ++ch->last_id;
        ch->search.asked = 0;
        ch->search.turn = (uint32_t)(kvi_rng_next(&c->rng) >> 40);
        ch->search.due_ns =
            ch->id ? c->now_ns + HEAD_START_NS + 4 * c->round_trip_ns(c->user, ch->member) : 0;
    }
    node = c->now_ns >= ch->search.due_ns ? next_candidate(ch) : 0;
    if (node != 0)
        ask_to_open(ch, node);
    /* If there was no member to ask, check again after a pause, or at the next message from a
     * member. */
    kvi_service_due(ch->service,
                    ch->search.due_ns > c->now_ns ? ch->search.due_ns : c->now_ns + ASK_PAUSE_NS);
}
