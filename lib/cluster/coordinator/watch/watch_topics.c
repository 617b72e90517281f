/*
 * The topics of a node and their sources; see watch_sources.h for the contract.
 */
#include "cluster/coordinator/watch/watch_sources.h"
#include "cluster/ring/policy.h"
#include "system/base/error.h"

/* Round trips to wait for new subscriptions; setting one up takes two. */
#define SETTLE_ROUND_TRIPS 3u

/* --- the sources of a topic ------------------------------------------------------------------- */

/* Returns true if the keys of a range can lie in any partition, because the range's prefix has no
 * hash tag that selects a partition. */
static bool is_wide(const kvi_watch_range *range)
{
    return range->prefix &&
           (range->key.len == 0 || kvi_ring_hash_tag(range->key).len == range->key.len);
}

static bool has_partitions(const kvi_ring *ring, uint64_t node)
{
    const kvi_ring_member *m = ring ? kvi_ring_member_of(ring, node) : NULL;

    return m && m->weight > 0;
}

/* Sets wanted[i] for each member i that is a primary for keys of the watched range, now or once the
 * current ring change is complete. */
static void choose_sources(const kvi_topic *t, const kvi_ring *ring, unsigned placement,
                           bool *wanted)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);
    uint64_t holders[KVI_RING_HOLDERS_MAX];
    unsigned primaries;

    if (is_wide(&t->range)) {
        for (uint32_t i = 0; i < count; i++)
            wanted[i] =
                members[i].weight > 0 || has_partitions(kvi_ring_target(ring), members[i].node_id);
        return;
    }
    count = kvi_ring_holders(ring, kvi_ring_partition(ring, kvi_ring_token(ring, t->range.key)),
                             placement, holders, &primaries);
    for (uint32_t i = 0; i < count; i++) {
        const kvi_ring_member *m = kvi_ring_member_of(ring, holders[i]);

        if (m)
            wanted[m - members] = true;
    }
}

/* Ends the subscriptions at members that are no longer wanted. Clears wanted[i] for each member
 * whose subscription is kept, so that only members without a subscription stay set. */
static void keep_wanted(kvi_topic *t, const kvi_ring *ring, bool *wanted)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);

    KVI_LIST_EACH_SAFE(link, &t->subscriptions) {
        kvi_subscription *sub = KVI_CONTAINER_OF(link, kvi_subscription, of_topic);
        const kvi_ring_member *m = kvi_ring_member_of(ring, sub->node);

        if (m && wanted[m - members] && !m->lost)
            wanted[m - members] = false;
        else
            kvi_source_unsubscribe(sub);
    }
}

static int subscribe(kvi_topic *t, const kvi_ring_space *space)
{
    const kvi_jobs *jobs = t->hub->jobs;
    const kvi_cluster *c = jobs->cluster;
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);
    bool *wanted = kvi_mem_zalloc(jobs->mem, count, sizeof *wanted);
    uint64_t farthest_ns = 0;
    int err = KV_OK;

    if (!wanted)
        return KV_ENOMEM;
    choose_sources(t, c->ring, space->placement, wanted);
    keep_wanted(t, c->ring, wanted);
    for (uint32_t i = 0; i < count && !err; i++) {
        if (!wanted[i] || members[i].lost)
            continue;
        err = kvi_source_subscribe(t, members[i].node_id);
        if (members[i].node_id != c->self)
            farthest_ns = kvi_max_u64(farthest_ns, c->round_trip_ns(c->user, members[i].node_id));
    }
    kvi_mem_free(jobs->mem, wanted);
    if (!err && c->now_ns < t->settled_ns)
        t->settled_ns += SETTLE_ROUND_TRIPS * farthest_ns;
    return err;
}

/* Returns a nonzero fingerprint of the ring; watches reread their keys when it changes. The
 * fingerprint hashes the epoch minus `harmless`, the number of documents that only added or dropped
 * a keyspace, or started the cluster. So such documents leave the fingerprint unchanged. Comparing
 * the partitions' owners would not be enough, because a partition may have moved away and back
 * since the last check. */
static uint64_t document_of(const kvi_ring *ring)
{
    uint64_t harmless = (uint64_t)kvi_ring_next_space_id(ring) + kvi_ring_dropped_count(ring) +
                        (kvi_ring_stage(ring) == KVI_RING_SERVING);

    return kvi_hash64(kvi_ring_uuid(ring), KVI_WIRE_UUID_LEN, kvi_ring_epoch(ring) - harmless) | 1;
}

/* After a ring change the watches read all keys again, even if they subscribe at the same nodes: a
 * partition may have moved between two of those nodes, and its former owner deletes keys without
 * notifying the watches. */
int kvi_topic_follow_ring(kvi_topic *t)
{
    const kvi_cluster *c = t->hub->jobs->cluster;
    const kvi_ring_space *space;
    uint64_t document;

    if (!c->ring)
        return KV_OK;
    space = kvi_cluster_space_of(c, t->range.space);
    if (!space)
        return kvi_cluster_no_space_error(c, t->range.space);
    if (space->policy.mode == KV_SERIALIZABLE)
        return kvi_ring_serializable_error();
    document = document_of(c->ring);
    if (document == t->document)
        return KV_OK;
    t->document = subscribe(t, space) ? 0 : document;
    if (t->document != 0)
        kvi_topic_doubt(t);
    return KV_OK;
}

/* --- topics and the hub ----------------------------------------------------------------------- */

static bool begin_hub(kvi_coordinator *c)
{
    kvi_watch_hub *hub = kvi_mem_zalloc(c->jobs.mem, 1, sizeof *hub);

    if (!hub)
        return false;
    hub->jobs = &c->jobs;
    hub->clock_ms = kvi_watch_hub_clock_ms(c->jobs.cluster);
    kvi_list_init(&hub->topics);
    kvi_watch_index_init(&hub->index, c->jobs.mem);
    kvi_map_init(&hub->sources, c->jobs.mem);
    for (unsigned i = 0; i < KVI_WATCH_LANES; i++)
        kvi_list_init(&hub->lanes[i].waiting);
    c->jobs.replica->streams.answer_self = kvi_source_answer_self;
    c->jobs.replica->streams.user = c->watches = hub;
    return true;
}

static void end_hub_if_unused(kvi_coordinator *c)
{
    kvi_watch_hub *hub = c->watches;

    if (!hub || !kvi_list_empty(&hub->topics))
        return;
    KVI_ASSERT(kvi_map_count(&hub->sources) == 0);
    kvi_map_deinit(&hub->sources);
    kvi_mem_free(c->jobs.mem, hub);
    c->jobs.replica->streams.user = c->watches = NULL;
}

static kvi_topic *topic_of(kvi_watch_hub *hub, const kvi_watch_range *range)
{
    kvi_watch_range *found = kvi_watch_index_find(&hub->index, range);
    kvi_topic *t;

    if (found)
        return KVI_CONTAINER_OF(found, kvi_topic, range);
    t = kvi_mem_zalloc(hub->jobs->mem, 1, sizeof *t + range->key.len);
    if (!t)
        return NULL;
    if (range->key.len > 0)
        memcpy(t->bytes, range->key.data, range->key.len);
    t->range = *range;
    t->range.key.data = t->bytes;
    if (kvi_watch_index_add(&hub->index, &t->range)) {
        kvi_mem_free(hub->jobs->mem, t);
        return NULL;
    }
    t->hub = hub;
    t->settled_ns = hub->jobs->cluster->now_ns + KVI_TOPIC_SETTLE_NS;
    kvi_list_init(&t->followers);
    kvi_list_init(&t->subscriptions);
    kvi_list_push_back(&hub->topics, &t->link);
    return t;
}

int kvi_topic_join(kvi_coordinator *c, kvi_follower *f, const kvi_watch_range *range)
{
    f->topic = c->watches || begin_hub(c) ? topic_of(c->watches, range) : NULL;
    if (!f->topic) {
        end_hub_if_unused(c);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a watch");
    }
    kvi_list_push_back(&f->topic->followers, &f->link);
    return KV_OK;
}

void kvi_topic_leave(kvi_follower *f)
{
    kvi_topic *t = f->topic;
    kvi_watch_hub *hub = t->hub;

    f->topic = NULL;
    kvi_list_remove(&f->link);
    if (!kvi_list_empty(&t->followers))
        return;
    while (!kvi_list_empty(&t->subscriptions))
        kvi_source_unsubscribe(KVI_LIST_FIRST(&t->subscriptions, kvi_subscription, of_topic));
    kvi_watch_index_remove(&hub->index, &t->range);
    kvi_list_remove(&t->link);
    kvi_mem_free(hub->jobs->mem, t);
    end_hub_if_unused(KVI_CONTAINER_OF(hub->jobs, kvi_coordinator, jobs));
}
