/*
 * This node's report, and the exchange and storage of all reports; see the header for the contract.
 */
#include "cluster/tombstones/reports.h"

#include "cluster/replica/stored/key.h"
#include "cluster/ring/preference.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/retry.h"

static const kvi_backoff BACKOFF = {.first_ns = KVI_REPORTS_PAUSE_NS,
                                    .max_ns = KVI_REPORTS_PAUSE_MAX_NS};

static_assert(KVI_REPORTS_SENT_MAX <= KVI_WIRE_FORMER_MAX, "the knowledge is one message");

static const kvi_cluster *cluster_of(const kvi_reports *s)
{
    return s->replica->cluster;
}

void kvi_reports_init(kvi_reports *s, kvi_replica *r)
{
    *s = (kvi_reports){.replica = r};
    kvi_holders_init(&s->holders, r->mem, r->cluster);
    kvi_pager_init(&s->pager, r->mem);
    kvi_buf_init(&s->record, r->mem);
    s->put.key = kvi_slice_of(s->key, kvi_keyspace_put_prefix(s->key, KVI_KEYSPACE_HOLDERS));
}

void kvi_reports_deinit(kvi_reports *s)
{
    KVI_ASSERT(!s->busy);
    kvi_holders_deinit(&s->holders);
    kvi_pager_deinit(&s->pager);
    kvi_buf_deinit(&s->record);
}

/* Records that a read, scan, write or sync has ended with err. Returns true if it has succeeded. */
static bool end_effect(kvi_reports *s, int err)
{
    s->busy = false;
    if (err == KV_ECANCELED)
        s->replica->closing = true;
    return !err;
}

static void pause_scan(kvi_reports *s)
{
    s->state = KVI_REPORTS_PAUSED;
    s->scan_ns = cluster_of(s)->now_ns + KVI_REPORTS_RESCAN_NS;
}

static bool is_current(kvi_reports *s)
{
    return kvi_holders_follow(&s->holders) && s->holders.epoch == s->epoch;
}

static void record_read(kvi_store_read *read)
{
    kvi_reports *s = KVI_CONTAINER_OF(read, kvi_reports, read);
    const uint8_t *p = s->record.data;
    bool found = end_effect(s, read->err) && kvi_holders_follow(&s->holders);
    size_t former_at = KVI_REPORTS_HEAD_LEN + (s->holders.count + 7) / 8;

    s->loaded = true;
    if (found && s->record.len >= former_at && p[0] == KVI_REPORTS_FORMAT) {
        kvi_wire_holders stored = {
            .epoch = kvi_get_u64(p + 1),
            .generation = kvi_get_u64(p + 9),
            .known = kvi_slice_of(p + KVI_REPORTS_HEAD_LEN, former_at - KVI_REPORTS_HEAD_LEN),
            .former = kvi_slice_of(p + former_at, s->record.len - former_at)};

        if (stored.generation <= KVI_WIRE_COUNTER_MAX)
            (void)kvi_holders_merge(&s->holders, &stored);
    }
    kvi_buf_deinit(&s->record);
}

static void load(kvi_reports *s)
{
    s->busy = true;
    s->read = (kvi_store_read){.key = s->put.key, .value = &s->record, .done = record_read};
    s->replica->effects->ops->read(s->replica->effects, &s->read);
}

static uint64_t highest_generation(const kvi_generations *g)
{
    uint64_t highest = 0;

    KVI_MAP_EACH(i, &g->ranges) {
        const kvi_generation *at = kvi_map_at(&g->ranges, i)->value;

        highest = kvi_max_u64(highest, at->floor);
    }
    return highest;
}

static void end_save(kvi_reports *s, int err)
{
    if (!end_effect(s, err))
        s->saved = 0;
    if (s->state != KVI_REPORTS_SYNCING)
        return;
    if (!err && is_current(s)) {
        kvi_holders_report(&s->holders, highest_generation(&s->replica->generations));
        s->state = KVI_REPORTS_PAUSED;
    } else {
        pause_scan(s);
    }
}

static void record_synced(kvi_store_sync *sync)
{
    end_save(KVI_CONTAINER_OF(sync, kvi_reports, sync), sync->err);
}

static void record_written(kvi_store_write *write)
{
    kvi_reports *s = KVI_CONTAINER_OF(write, kvi_reports, write);

    kvi_buf_deinit(&s->record);
    if (write->err) {
        end_save(s, write->err);
        return;
    }
    s->sync = (kvi_store_sync){.seq = write->seq, .done = record_synced};
    s->replica->effects->ops->sync(s->replica->effects, &s->sync);
}

static int encode_record(kvi_reports *s)
{
    uint8_t head[KVI_REPORTS_HEAD_LEN] = {KVI_REPORTS_FORMAT};
    kvi_wire_holders all;
    kvi_buf bytes;
    int err;

    kvi_put_u64(head + 1, s->holders.epoch);
    kvi_put_u64(head + 9, s->holders.generation);
    kvi_buf_init(&bytes, s->replica->mem);
    err = kvi_holders_describe(&s->holders, KVI_REPORTS_SAVED_MAX, false, &bytes, &all);
    if (!err)
        err = kvi_buf_set(&s->record, head, sizeof head);
    if (!err)
        err = kvi_buf_append(&s->record, bytes.data, bytes.len);
    kvi_buf_deinit(&bytes);
    return err;
}

/* Stores the reports of all members, and syncs them together with all earlier writes. */
static void save(kvi_reports *s)
{
    s->save_ns = cluster_of(s)->now_ns + KVI_REPORTS_SAVE_NS;
    if (encode_record(s)) {
        pause_scan(s);
        return;
    }
    s->busy = true;
    s->saved = s->holders.changes;
    s->put.value = kvi_buf_slice(&s->record);
    s->write =
        (kvi_store_write){.puts = &s->put, .count = 1, .needed = true, .done = record_written};
    s->replica->effects->ops->write(s->replica->effects, &s->write);
}

static bool is_listed(const kvi_cluster *c, uint64_t token)
{
    return kvi_preference_names(c->ring, kvi_ring_partition(c->ring, token), c->self);
}

static bool are_listed(const kvi_cluster *c, const kvi_map *tokens)
{
    KVI_MAP_EACH(i, tokens)
        if (!is_listed(c, kvi_map_at(tokens, i)->key))
            return false;
    return true;
}

static int set_prefix(kvi_buf *out, uint32_t space)
{
    uint8_t prefix[KVI_KEYSPACE_PREFIX_MAX];

    return kvi_buf_set(out, prefix, kvi_keyspace_put_prefix(prefix, space));
}

/* Moves the scan past the token's partition, to the next one that does not list this node. */
static int skip_listed(kvi_reports *s, uint32_t space, uint64_t token)
{
    const kvi_cluster *c = cluster_of(s);
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(c->ring);
    uint32_t p = kvi_ring_partition(c->ring, token) + 1;

    while (p < partitions && kvi_preference_names(c->ring, p, c->self))
        p++;
    if (p == partitions)
        return set_prefix(&s->pager.from, space + 1);
    kvi_buf_clear(&s->pager.from);
    return kvi_key_data(&s->pager.from, space, kvi_ring_first_token(c->ring, p),
                        kvi_slice_of(NULL, 0));
}

/* Moves the scan past the key that it has found. Returns false if this node cannot report yet that
 * it has no orphaned data, for example because it is not in the key's preference list. */
static bool pass_key(kvi_reports *s, kvi_slice physical)
{
    kvi_slice key;
    uint32_t space;
    uint64_t token;

    if (!kvi_key_holds_data(kvi_keyspace_id(physical)))
        return set_prefix(&s->pager.from, KVI_KEYSPACE_PLACED_NAMED) == KV_OK;
    return kvi_key_parse_data(physical, &space, &token, &key) == KV_OK &&
           is_listed(cluster_of(s), token) && skip_listed(s, space, token) == KV_OK;
}

static void read_next(kvi_reports *s);

static void page_done(kvi_store_scan *scan)
{
    kvi_reports *s = KVI_CONTAINER_OF(scan, kvi_reports, pager.scan);
    kvi_slice key;

    if (!end_effect(s, scan->err) || !is_current(s) || s->replica->closing) {
        pause_scan(s);
        return;
    }
    if (!kvi_pager_found(&s->pager, &key)) {
        s->state = KVI_REPORTS_SYNCING;
        save(s);
    } else if (pass_key(s, key)) {
        read_next(s);
    } else {
        pause_scan(s);
    }
    if (s->state != KVI_REPORTS_SCANNING)
        kvi_pager_free_page(&s->pager);
}

static void read_next(kvi_reports *s)
{
    s->busy = true;
    kvi_pager_find(&s->pager, s->replica->effects, page_done);
}

/* Begins to search for a stored object whose preference list lacks this node. The scan covers all
 * keyspaces in the store, because a node with a newer ring document may have sent objects of a
 * keyspace that is unknown here. */
static void begin_scan(kvi_reports *s)
{
    const kvi_cluster *c = cluster_of(s);

    if (!are_listed(c, &s->replica->updates->holders) ||
        set_prefix(&s->pager.from, KVI_KEYSPACE_DEFAULT) ||
        set_prefix(&s->pager.to, KVI_KEYSPACE_COPIES)) {
        pause_scan(s);
        return;
    }
    s->state = KVI_REPORTS_SCANNING;
    s->epoch = s->holders.epoch;
    read_next(s);
}

static bool has_to_report(const kvi_reports *s)
{
    return !s->holders.planned && !kvi_holders_has_reported(&s->holders, cluster_of(s)->self);
}

static void send_knowledge(kvi_reports *s, uint64_t to, bool answer)
{
    kvi_wire_message m = {.kind = KVI_WIRE_HOLDERS};
    kvi_buf bytes;

    kvi_buf_init(&bytes, s->replica->mem);
    if (!kvi_holders_describe(&s->holders, KVI_REPORTS_SENT_MAX, true, &bytes, &m.u.holders)) {
        m.u.holders.answer = answer;
        s->replica->effects->ops->send(s->replica->effects, to, &m);
    }
    kvi_buf_deinit(&bytes);
}

/* Returns the node with which to exchange reports. It is a neighbour (peers/neighbours.h), so a
 * connection exists anyway: the next owner on the ring after a random partition of this node. If
 * this node owns no partition, returns the member 2^k places after this node, for a random k. */
static uint64_t pick_partner(kvi_cluster *c)
{
    uint32_t mask = (UINT32_C(1) << kvi_ring_bits(c->ring)) - 1, count, steps = 1;
    uint32_t random = (uint32_t)kvi_rng_next(&c->rng);
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);
    const kvi_ring_member *self = kvi_ring_member_of(c->ring, c->self);
    uint64_t next[2];

    for (uint32_t i = 0; self->weight > 0 && i <= mask; i++) {
        uint32_t p = (random + i) & mask;

        if (kvi_ring_owner(c->ring, p) == c->self && kvi_ring_walk(c->ring, p, 1, next, 2) == 2)
            return next[1];
    }
    while (UINT32_C(2) << steps <= count)
        steps++;
    return members[((uint32_t)(self - members) + (UINT32_C(1) << random % steps)) % count].node_id;
}

static uint64_t exchange_ns(const kvi_reports *s)
{
    return s->sent_ns +
           (s->sent_changes != s->holders.changes ? KVI_REPORTS_PAUSE_NS : s->pause_ns);
}

static void exchange(kvi_reports *s)
{
    kvi_cluster *c = s->replica->cluster;
    uint64_t partner = pick_partner(c);

    s->pause_ns =
        kvi_backoff_next_ns(BACKOFF, s->sent_changes != s->holders.changes ? 0 : s->pause_ns);
    s->sent_changes = s->holders.changes;
    s->sent_ns = c->now_ns;
    if (partner != c->self && c->reachable(c->user, partner))
        send_knowledge(s, partner, false);
}

/* Returns true if this node is a member of a formed cluster whose preference lists have a bounded
 * length (ring/preference.h). A client stores no objects, and so makes no reports. */
static bool takes_part(const kvi_reports *s)
{
    const kvi_cluster *c = cluster_of(s);

    return c->ring && kvi_preference_is_bounded(c->ring) &&
           kvi_ring_stage(c->ring) == KVI_RING_SERVING && kvi_ring_member_of(c->ring, c->self);
}

void kvi_reports_receive(kvi_reports *s, uint64_t from, const kvi_wire_holders *m)
{
    if (takes_part(s) && kvi_holders_follow(&s->holders) && kvi_holders_merge(&s->holders, m) &&
        !m->answer)
        send_knowledge(s, from, true);
}

static uint64_t due_ns(const void *module)
{
    const kvi_reports *s = module;
    uint64_t due;

    if (!takes_part(s))
        return UINT64_MAX;
    if (s->holders.epoch == 0)
        return s->sent_ns + KVI_REPORTS_PAUSE_NS;
    if (s->holders.epoch != kvi_ring_epoch(cluster_of(s)->ring) || (!s->loaded && !s->busy))
        return 0;
    due = exchange_ns(s);
    if (!s->busy && has_to_report(s))
        due = kvi_min_u64(due, s->scan_ns);
    if (!s->busy && s->saved != s->holders.changes)
        due = kvi_min_u64(due, s->save_ns);
    return due;
}

static void tick(void *module)
{
    kvi_reports *s = module;
    uint64_t now_ns = cluster_of(s)->now_ns;

    if (!takes_part(s))
        return;
    if (!kvi_holders_follow(&s->holders)) {
        s->sent_ns = now_ns; /* no memory: the next attempt is made after a pause */
        return;
    }
    if (now_ns >= exchange_ns(s))
        exchange(s);
    if (s->busy)
        return;
    if (!s->loaded)
        load(s);
    else if (has_to_report(s) && now_ns >= s->scan_ns)
        begin_scan(s);
    else if (s->saved != s->holders.changes && now_ns >= s->save_ns)
        save(s);
}

const kvi_timer kvi_reports_timer = {.due_ns = due_ns, .run = tick, .follows = true};
