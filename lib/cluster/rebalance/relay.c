/*
 * Relayed comparisons; see the header for the contract.
 */
#include "cluster/rebalance/relay.h"

#include "system/base/check.h"
#include "system/base/error.h"

typedef struct relay_job {
    kvi_list link;
    kvi_relay *relay;
    uint64_t from, id;
    kvi_repair repair;
} relay_job;

void kvi_relay_init(kvi_relay *relay, kvi_replica *r, kvi_exchanges *sync)
{
    *relay = (kvi_relay){.replica = r, .sync = sync};
    kvi_list_init(&relay->jobs);
}

void kvi_relay_deinit(kvi_relay *relay)
{
    KVI_ASSERT(kvi_list_empty(&relay->jobs));
}

/* --- the node that fetches partitions --------------------------------------------------------- */

bool kvi_relay_has(const kvi_relay *relay, uint64_t epoch, uint64_t owner, uint64_t by)
{
    for (uint32_t i = 0; i < relay->pair_count && relay->epoch == epoch; i++)
        if (relay->pairs[i].owner == owner && relay->pairs[i].by == by)
            return true;
    return false;
}

static void follow(kvi_relay *relay, uint64_t epoch)
{
    if (relay->epoch == epoch)
        return;
    relay->epoch = epoch;
    relay->pair_count = 0;
    relay->id = 0;
}

static void send(kvi_relay *relay)
{
    kvi_replica *r = relay->replica;
    const kvi_wire_message m = {.kind = KVI_WIRE_COMPARE,
                                .u.compare = {relay->id, relay->epoch, relay->asked.owner}};

    relay->resend_ns = r->cluster->now_ns + KVI_RELAY_RESEND_NS;
    r->effects->ops->send(r->effects, relay->asked.by, &m);
}

void kvi_relay_ask(kvi_relay *relay, uint64_t epoch, uint64_t owner, const uint64_t *members,
                   uint32_t count)
{
    kvi_replica *r = relay->replica;
    uint64_t now_ns = r->cluster->now_ns;

    KVI_ASSERT(count > 0);
    follow(relay, epoch);
    if (relay->id == 0 || relay->asked.owner != owner || now_ns >= relay->until_ns) {
        relay->id = kvi_replica_new_id(r);
        relay->asked = (kvi_relay_pair){owner, members[relay->tries++ % count]};
        relay->until_ns = now_ns + KVI_RELAY_WAIT_NS;
        relay->resend_ns = 0;
    }
    if (now_ns >= relay->resend_ns)
        send(relay);
}

/* Records that the member pair.by has the data of pair.owner. Also forgets all pairs that say that
 * some member has the data of pair.by. Otherwise two owners could each count as covering the other,
 * and neither would be read. If the table is full, drops the oldest pair, which is requested again
 * if it is still needed. */
static void add(kvi_relay *relay, kvi_relay_pair pair)
{
    uint32_t kept = 0;

    for (uint32_t i = relay->pair_count == KVI_RELAY_PAIRS; i < relay->pair_count; i++)
        if (relay->pairs[i].owner != pair.by)
            relay->pairs[kept++] = relay->pairs[i];
    relay->pairs[kept++] = pair;
    relay->pair_count = kept;
}

bool kvi_relay_answered(kvi_relay *relay, uint64_t from, const kvi_wire_compared *m)
{
    if (relay->id == 0 || m->id != relay->id || from != relay->asked.by)
        return false;
    relay->id = 0;
    if (m->err)
        return false;
    add(relay, relay->asked);
    return true;
}

/* --- the node that is asked to compare -------------------------------------------------------- */

static void answer(kvi_replica *r, uint64_t to, uint64_t id, int err)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_COMPARED, .u.compared = {id, kvi_error_code(err)}};

    r->effects->ops->send(r->effects, to, &m);
}

static void repaired(kvi_repair *repair)
{
    relay_job *job = KVI_CONTAINER_OF(repair, relay_job, repair);
    kvi_replica *r = job->relay->replica;
    int err = repair->err ? repair->err : repair->nodes_done == 0 ? KV_EUNAVAILABLE : KV_OK;

    if (!r->closing)
        answer(r, job->from, job->id, err);
    job->relay->job_count--;
    kvi_list_remove(&job->link);
    kvi_mem_free(r->mem, job);
}

static bool is_in_progress(const kvi_relay *relay, uint64_t from, uint64_t id)
{
    KVI_LIST_EACH(l, &relay->jobs) {
        const relay_job *job = KVI_CONTAINER_OF(l, relay_job, link);

        if (job->from == from && job->id == id)
            return true;
    }
    return false;
}

static int begin(kvi_relay *relay, uint64_t from, const kvi_wire_compare *m)
{
    kvi_replica *r = relay->replica;
    const kvi_ring *ring = r->cluster->ring;
    relay_job *job;
    int err;

    if (!ring || kvi_ring_epoch(ring) != m->epoch || relay->job_count == KVI_RELAY_JOBS)
        return kvi_error_set(KV_EBUSY, "this node's ring is not of the requested epoch, or it "
                                       "compares data for too many nodes already");
    job = kvi_mem_zalloc(r->mem, 1, sizeof *job);
    if (!job)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to compare data for another node");
    job->relay = relay;
    job->from = from;
    job->id = m->id;
    job->repair.only = m->node;
    job->repair.timeout_ns = KVI_RELAY_WAIT_NS - KVI_RELAY_RESEND_NS;
    job->repair.done = repaired;
    err = kvi_repair_begin(relay->sync, &job->repair);
    if (err) {
        kvi_mem_free(r->mem, job);
        return err;
    }
    kvi_list_push_back(&relay->jobs, &job->link);
    relay->job_count++;
    return KV_OK;
}

void kvi_relay_asked(kvi_relay *relay, uint64_t from, const kvi_wire_compare *m)
{
    int err = is_in_progress(relay, from, m->id) ? KV_OK : begin(relay, from, m);

    if (err)
        answer(relay->replica, from, m->id, err);
}
