/*
 * The acts of a loaded seed that read: gets in a zone, scans and dumps; see load.h.
 */
#include <string.h>

#include "sim/cluster/load/load.h"
#include "sim/cluster/simulation.h"

#define ZONE_GETS      30u
#define ZONE_FAR_MAX   (ZONE_GETS / 10)
#define SCAN_TRIPS     12u         /* for any scan */
#define SCAN_TRIP_SIZE (16u << 10) /* bytes for each further round trip */
#define EXPIRY_BYTES   2000u       /* what an expiry in a strong keyspace may cost, as bytes */
#define DEAD_FREE      16u
#define DEAD_PART      10u /* one in this number of dead keys may be sent */

/* --- zones ------------------------------------------------------------------------------------ */

/* Reads keys with r = 1, one at a time. Returns how many gets have asked another zone. */
static unsigned count_far_gets(load_cluster *l, unsigned machine)
{
    unsigned far = 0, gets = 0;

    for (unsigned i = 0; i < 10 * ZONE_GETS && gets < ZONE_GETS; i++) {
        load_key *k = &l->keys[load_draw(l, l->count)];
        uint64_t before = l->wire.far_keys;

        if (k->state != LOAD_STORED || l->plan.kinds[k->space] == LOAD_STRONG ||
            k->len > LOAD_OVERHEAD * 20)
            continue;
        load_submit(k, machine, KV_REQUEST_GET, 1);
        load_drain(l);
        far += l->wire.far_keys > before;
        gets++;
    }
    return far;
}

/* Each zone has a replica of each key, because there are no more zones than replicas. */
void load_read_in_zones(load_cluster *l)
{
    if (l->plan.zones == 0 || l->plan.links.far_ns == 0)
        return;
    load_run(l, 2 * SWARM_S); /* the last replicas get their copies */
    for (unsigned i = 0; i < l->plan.nodes + l->plan.clients; i++) {
        unsigned far;

        if (i != 0 && i != l->plan.nodes)
            continue;
        (void)count_far_gets(l, i); /* the store learns how long its answers take */
        far = count_far_gets(l, i);
        (void)load_judge(l, LOAD_RULE_ZONE, far <= ZONE_FAR_MAX,
                         "%u of %u gets at %s %u ask another zone", far, ZONE_GETS,
                         load_is_client(l, i) ? "client" : "node", i);
    }
}

/* --- scans ------------------------------------------------------------------------------------ */

static void take_entry(load_cluster *l, unsigned space, const kv_entry *e)
{
    const uint8_t *end = (const uint8_t *)e->key.data + e->key.len;
    load_key *k = e->key.len > LOAD_DIGITS ? load_key_at(l, end - LOAD_DIGITS) : NULL;

    if (!k || k->space != space || k->listed) {
        (void)load_judge(l, LOAD_RULE_DATA, false, "a scan returns a key twice, or a foreign one");
        return;
    }
    k->listed = !(e->flags & KV_ENTRY_MORE_SIBLINGS);
    load_judge_value(k, &e->value);
}

static void list_keys(load_cluster *l, unsigned machine, unsigned space, bool by_tag)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it = NULL;
    int err;

    for (unsigned i = 0; i < l->count; i++)
        l->keys[i].listed = false;
    if (by_tag)
        range.prefix = (kv_slice){LOAD_TAG, strlen(LOAD_TAG)};
    err = kv_iter_open(l->db[machine][space], &range, &it);
    while (!err && (err = kv_iter_next(it, &e)) == KV_OK)
        take_entry(l, space, &e);
    if (load_succeeds(l, err == KV_ENOTFOUND ? KV_OK : err, "a scan"))
        for (load_key *k = l->keys; k < l->keys + l->count; k++)
            if (k->space == space && !k->listed && (k->tagged || !by_tag))
                load_judge_value(k, NULL);
    kv_iter_close(it);
}

static unsigned count_dead(const load_cluster *l, unsigned space)
{
    unsigned dead = 0;

    for (unsigned i = 0; i < l->count; i++)
        dead += l->keys[i].state == LOAD_DEAD && l->keys[i].space == space;
    return dead;
}

/* Each replica may send all that is alive. Dead keys may cost the replicas a little time. In a
 * strong keyspace an expiry is a write, which the first scan has to make. */
static uint64_t scan_limit_ns(const load_cluster *l, unsigned space)
{
    uint64_t bytes = load_live_bytes(l, space) + SCAN_TRIP_SIZE;
    uint64_t trips;

    for (const load_key *k = l->keys; k < l->keys + l->count; k++)
        bytes += k->undecided && k->space == space ? EXPIRY_BYTES : 0;
    trips = SCAN_TRIPS + (bytes + count_dead(l, space) * 32ull) / SCAN_TRIP_SIZE;
    return trips * load_trip_ns(l) + load_sending_ns(l, l->plan.n * bytes) + SWARM_S / 2;
}

static void scan_space(load_cluster *l, unsigned space)
{
    unsigned machine = load_any(l, UINT32_MAX), dead = count_dead(l, space);
    uint64_t begin_ns = load_now(l), limit_ns = scan_limit_ns(l, space), took_ns;

    l->wire.dead_keys = 0;
    list_keys(l, machine, space, l->plan.tagged && load_draw(l, 2));
    took_ns = load_now(l) - begin_ns;
    (void)load_judge(l, LOAD_RULE_SCAN, took_ns <= limit_ns,
                     "a scan of %llu bytes in keyspace %u at machine %u takes %.3f s, not %.3f s",
                     (unsigned long long)load_live_bytes(l, space), space, machine,
                     load_seconds(took_ns), load_seconds(limit_ns));
    for (load_key *k = l->keys; k < l->keys + l->count; k++)
        k->undecided = k->undecided && k->space != space;
    if (dead > 0)
        (void)load_judge(l, LOAD_RULE_SCAN_DEAD, l->wire.dead_keys <= DEAD_FREE + dead / DEAD_PART,
                         "a scan of keyspace %u at machine %u sends its %u dead keys %llu times",
                         space, machine, dead, (unsigned long long)l->wire.dead_keys);
}

static void dump(load_cluster *l)
{
    uint64_t begin_ns = load_now(l), limit_ns = 0, stored = 0, took_ns;
    unsigned machine = load_any(l, UINT32_MAX);
    kv_dump_report report = KV_DUMP_REPORT_INIT;

    for (unsigned space = 0; space < l->plan.spaces; space++)
        limit_ns += scan_limit_ns(l, space);
    for (unsigned i = 0; i < l->count; i++)
        stored += l->keys[i].state == LOAD_STORED;
    if (!load_succeeds(l, kv_dump(l->db[machine][0], kvt_discard, NULL, &report), "kv_dump()"))
        return;
    took_ns = load_now(l) - begin_ns;
    (void)load_judge(l, LOAD_RULE_DATA, report.entries >= stored, "a dump has %llu of %llu keys",
                     (unsigned long long)report.entries, (unsigned long long)stored);
    (void)load_judge(l, LOAD_RULE_SCAN, took_ns <= limit_ns,
                     "a dump of %llu bytes at machine %u takes %.3f s, not %.3f s",
                     (unsigned long long)report.bytes, machine, load_seconds(took_ns),
                     load_seconds(limit_ns));
}

void load_scan(load_cluster *l)
{
    l->scanning = true;
    for (unsigned space = 0; space < l->plan.spaces; space++) {
        scan_space(l, space);
        load_drain(l);
    }
    if (load_draw(l, 4) == 0)
        dump(l);
    load_run(l, 2 * load_trip_ns(l));
    load_drain(l);
    l->scanning = false;
}
