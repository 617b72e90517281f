/*
 * Reports of the outcomes of clients' requests; see the header for the contract.
 */
#include "cluster/remote/outcomes.h"

#include "cluster/clients/client.h"
#include "cluster/jobs/preflist.h"
#include "cluster/remote/remote.h"
#include "system/base/bytes.h"

typedef struct kvi_outcomes_reporter {
    kvi_outcomes reported, now;
    uint8_t get_latency[KVI_WIRE_LATENCY_BYTES_MAX], write_latency[KVI_WIRE_LATENCY_BYTES_MAX];
} kvi_outcomes_reporter;

/* --- the client ------------------------------------------------------------------------------- */

/** Returns the reachable member from which this client has heard most recently, or 0. */
static uint64_t choose_recipient(const kvi_client *client)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(client->cluster->ring, &count);
    uint64_t chosen = 0, latest_ns = 0;

    for (uint32_t i = 0; i < count; i++) {
        const kvi_peer *peer = kvi_peers_find(client->local->peers, members[i].node_id);

        if (!peer || !kvi_node_reachable(client->cluster, peer->node) ||
            kvi_client_view_of(client, peer)->alive_until < latest_ns)
            continue;
        chosen = peer->node;
        latest_ns = kvi_client_view_of(client, peer)->alive_until;
    }
    return chosen;
}

static kvi_slice encode_new_samples(const kv_latency *before, const kv_latency *now, uint8_t *out)
{
    uint8_t *end = out;

    if (now->count == before->count)
        return kvi_slice_of(NULL, 0);
    end = kvi_put_varint(end, now->sum_ns - before->sum_ns);
    end = kvi_put_varint(end, now->max_ns);
    for (unsigned i = 0; i < KV_LATENCY_BUCKETS; i++) {
        if (now->buckets[i] == before->buckets[i])
            continue;
        end = kvi_put_varint(end, i);
        end = kvi_put_varint(end, now->buckets[i] - before->buckets[i]);
    }
    return kvi_slice_of(out, (size_t)(end - out));
}

void kvi_outcomes_report(kvi_remote *r, const kvi_client *client)
{
    kvi_wire_message m = {.kind = KVI_WIRE_OUTCOMES};
    kvi_wire_outcomes *news = &m.u.outcomes;
    kvi_outcomes_reporter *own = r->reporter;
    uint64_t to;

    r->report_at_ns = client->cluster->now_ns + KVI_OUTCOMES_PAUSE_NS;
    if (!own || !client->cluster->ring || kvi_local_is_out(r->local))
        return;
    memset(&own->now, 0, sizeof own->now);
    r->host.outcomes(r->host.user, &own->now);
    if (memcmp(&own->now, &own->reported, sizeof own->now) == 0)
        return;
    to = choose_recipient(client);
    if (to == 0)
        return;
    *news = (kvi_wire_outcomes){
        .gets = own->now.gets - own->reported.gets,
        .writes = own->now.writes - own->reported.writes,
        .failures = own->now.failures - own->reported.failures,
        .get_latency =
            encode_new_samples(&own->reported.get_latency, &own->now.get_latency, own->get_latency),
        .write_latency = encode_new_samples(&own->reported.write_latency, &own->now.write_latency,
                                            own->write_latency)};
    kvi_local_send(r->local, to, &m);
    own->reported = own->now;
}

int kvi_outcomes_open(kvi_remote *r)
{
    if (!r->host.outcomes)
        return KV_OK;
    r->reporter = kvi_mem_zalloc(r->local->mem, 1, sizeof *r->reporter);
    if (!r->reporter)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the reports of a client");
    return KV_OK;
}

/* --- the member ------------------------------------------------------------------------------- */

static void add_outcomes(_Atomic uint64_t *sum, uint64_t more)
{
    atomic_fetch_add_explicit(sum, more, memory_order_relaxed);
}

static void add_new_samples(kvi_histogram *h, kvi_slice encoded)
{
    kvi_field_reader in;
    uint64_t sum_ns, max_ns;

    if (encoded.len == 0)
        return;
    in = kvi_field_reader_of(encoded);
    sum_ns = kvi_field_get_varint64(&in);
    max_ns = kvi_field_get_varint64(&in);
    if (in.why)
        return;
    add_outcomes(&h->sum_ns, sum_ns);
    if (max_ns > atomic_load_explicit(&h->max_ns, memory_order_relaxed))
        atomic_store_explicit(&h->max_ns, max_ns, memory_order_relaxed);
    while (kvi_field_left(&in) > 0) {
        uint64_t bucket = kvi_field_get_varint(&in, KV_LATENCY_BUCKETS - 1);
        uint64_t samples = kvi_field_get_varint64(&in);

        if (in.why)
            return;
        add_outcomes(&h->buckets[bucket], samples);
    }
}

void kvi_outcomes_receive(kvi_outcome_sums *sums, const kvi_wire_outcomes *m)
{
    add_outcomes(&sums->gets, m->gets);
    add_outcomes(&sums->writes, m->writes);
    add_outcomes(&sums->failures, m->failures);
    add_new_samples(&sums->get_latency, m->get_latency);
    add_new_samples(&sums->write_latency, m->write_latency);
}
