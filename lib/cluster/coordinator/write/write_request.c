/*
 * Copies a request from the message or the client's memory, checks it, and applies the policies of
 * the ring; see the header. Of several writes to one key in a batch only the last is kept, so the
 * keys of an update are distinct.
 */
#include "cluster/coordinator/write/write_request.h"

#include "cluster/replica/key.h"
#include "cluster/ring/preference.h"
#include "system/base/error.h"

static size_t bytes_of(const kvi_wire_forward *ask)
{
    return ask->key.len + ask->value.len + ask->context.len + ask->items.bytes.len;
}

static kvi_slice keep(kvi_write_request *r, kvi_slice from)
{
    uint8_t *at;

    KVI_ASSERT(from.len <= r->bytes.cap - r->bytes.len);
    if (from.len == 0)
        return kvi_slice_of(NULL, 0);
    at = r->bytes.data + r->bytes.len;
    memcpy(at, from.data, from.len);
    r->bytes.len += from.len;
    return kvi_slice_of(at, from.len);
}

static void item_init(kvi_write_request *r, kvi_write_item *item, const kvi_wire_op *op)
{
    item->op = op->op;
    item->space = op->space;
    item->ttl_ms = op->ttl_ms;
    item->key = op->key;
    item->value = op->value;
    item->expires_ms = -1;
    kvi_vv_init(&item->seen, r->job->jobs->mem);
}

static int check(const kvi_wire_forward *ask)
{
    if (ask->condition != KV_ALWAYS)
        return kvi_error_set(
            KV_ENOTSUP, "kv_op.condition is not supported in the KV_AP keyspaces of a cluster");
    if (ask->durability > KV_DISK)
        return kvi_error_set(KV_EINVAL, "durability is %u, which is not defined", ask->durability);
    if (ask->op == KVI_WIRE_BATCH ? ask->items.count == 0 || ask->context.len > 0
                                  : ask->key.len == 0)
        return kvi_error_set(KV_EINVAL, "a write has no key, or a batch has a context");
    if (ask->op == KVI_WIRE_BATCH && ask->items.count > KVI_UPDATE_KEYS_MAX)
        return kvi_error_set(KV_ETOOBIG, "a batch has %u writes, more than the fixed limit of %u",
                             ask->items.count, KVI_UPDATE_KEYS_MAX);
    return KV_OK;
}

static void take_items(kvi_write_request *r, const kvi_wire_forward *ask)
{
    kvi_wire_op op = {ask->op, ask->space, ask->ttl_ms, kvi_slice_of(NULL, 0),
                      kvi_slice_of(NULL, 0)};
    kvi_wire_items items = {ask->items.count, kvi_slice_of(NULL, 0)};
    kvi_wire_items_iter it;

    if (ask->op != KVI_WIRE_BATCH) {
        op.key = keep(r, ask->key);
        op.value = keep(r, ask->value);
        item_init(r, &r->items[0], &op);
        r->count = 1;
        return;
    }
    items.bytes = keep(r, ask->items.bytes);
    kvi_wire_items_begin(&it, items);
    while (kvi_wire_ops_next(&it, &op))
        item_init(r, &r->items[r->count++], &op);
}

static uint64_t hash_of(const kvi_write_item *item)
{
    return kvi_hash64(item->key.data, item->key.len, item->space);
}

static int dedupe(kvi_write_request *r)
{
    kvi_map seen;
    uint32_t kept = 0;
    int err;

    if (r->count == 1)
        return KV_OK;
    kvi_map_init(&seen, r->job->jobs->mem);
    err = kvi_map_reserve(&seen, r->count);
    for (uint32_t i = r->count; !err && i-- > 0;) {
        kvi_write_item *item = &r->items[i];
        uint64_t hash = hash_of(item);
        const kvi_write_item *other;

        while ((other = kvi_map_find(&seen, hash)) &&
               (other->space != item->space || !kvi_slice_eq(other->key, item->key)))
            hash++;
        item->overridden = other != NULL;
        if (!other)
            err = kvi_map_insert(&seen, hash, item);
    }
    kvi_map_deinit(&seen);
    if (err)
        return err;
    for (uint32_t i = 0; i < r->count; i++)
        if (!r->items[i].overridden)
            r->items[kept++] = r->items[i];
    r->count = kept;
    return KV_OK;
}

int kvi_write_request_init(kvi_write_request *r, kvi_job *job, const kvi_write_ask *write)
{
    const kvi_wire_forward *ask = write->message;
    uint32_t count = ask->op == KVI_WIRE_BATCH ? ask->items.count : 1;
    int err = check(ask);

    r->job = job;
    kvi_buf_init(&r->bytes, job->jobs->mem);
    if (err)
        return err;
    r->kind = write->kind;
    r->deadline_ns = job->cluster->now_ns + kvi_min_u64(ask->timeout_ns, KVI_NEVER / 2);
    r->ask = *ask;
    err = kvi_buf_reserve(&r->bytes, bytes_of(ask));
    if (err)
        return err;
    r->items = kvi_mem_zalloc(r->job->jobs->mem, count, sizeof *r->items);
    if (!r->items)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a write of %u keys", count);
    take_items(r, ask);
    r->context = keep(r, ask->context);
    r->ask.key = r->ask.value = r->ask.context = r->ask.items.bytes = kvi_slice_of(NULL, 0);
    return dedupe(r);
}

void kvi_write_request_deinit(kvi_write_request *r)
{
    for (uint32_t i = 0; i < r->count; i++)
        kvi_vv_deinit(&r->items[i].seen);
    kvi_mem_free(r->job->jobs->mem, r->items);
    kvi_buf_deinit(&r->bytes);
}

/* --- the ring --------------------------------------------------------------------------------- */

static uint8_t more(uint8_t a, uint8_t b)
{
    return a > b ? a : b;
}

/* Extends the requirements of a batch by those of one item: the highest of each applies. */
static void add_to(kvi_preflist *all, const kvi_preflist *one)
{
    all->epoch = one->epoch;
    all->r = more(all->r, one->r);
    all->w = more(all->w, one->w);
    all->n = more(all->n, one->n);
    all->other_w = more(all->other_w, one->other_w);
    all->other_n = more(all->other_n, one->other_n);
}

static int place_item(kvi_write_request *r, kvi_write_item *item)
{
    const kvi_cluster *cluster = r->job->cluster;
    const kvi_ring_space *space;
    kvi_preflist preflist;
    uint64_t ttl;
    int err = kvi_preflist_init(cluster, item->space, r->ask.r, r->ask.w, &preflist);

    if (err)
        return err;
    preflist.token = kvi_ring_token(cluster->ring, item->key);
    if (item != &r->items[0] && preflist.token != r->preflist.token)
        return kvi_error_set(KV_EINVAL, "the keys of a batch must have the same hash tag");
    if (item != &r->items[0] &&
        (preflist.n != r->preflist.n || preflist.other_n != r->preflist.other_n))
        return kvi_error_set(
            KV_EINVAL, "a batch cannot write to keyspaces with different numbers of replicas");
    add_to(&r->preflist, &preflist);
    r->preflist.token = preflist.token;
    item->place.hash = kvi_key_hash(item->space, preflist.token, item->key);
    space = kvi_ring_space_of(cluster->ring, item->space);
    if (space->policy.mode == KV_STRONG)
        return kvi_error_set(
            KV_ENOTSUP, "a strong keyspace (KV_STRONG) has no batches: write the keys one by one");
    item->lww = space->policy.conflict == KV_LAST_WRITE_WINS;
    /* A last-write-wins batch may be repeated with a new stamp. That would apply its writes to
     * keyspaces with siblings twice. */
    if (item->lww != r->items[0].lww)
        return kvi_error_set(KV_EINVAL, "a batch cannot write both to keyspaces that keep siblings "
                                        "and to keyspaces where the last write wins");
    item->needs_read = item->op == KVI_WIRE_DELETE && !item->lww && r->context.len == 0;
    ttl = item->ttl_ms ? item->ttl_ms : space->policy.ttl_ms;
    if (item->op == KVI_WIRE_DELETE || ttl == 0 || ttl == KV_TTL_NONE) {
        item->expires_ms = 0;
        return KV_OK;
    }
    if (ttl > KV_TTL_MAX)
        return kvi_error_set(KV_EINVAL, "ttl_ms is more than KV_TTL_MAX");
    item->expires_ms = cluster->wall_ms + cluster->apart_ms + (int64_t)ttl;
    if (item->expires_ms <= 0)
        /* The clock is before 1970. Use the earliest expiry time, because 0 means never. */
        item->expires_ms = 1;
    return KV_OK;
}

bool kvi_write_request_may_store(const kvi_write_request *r)
{
    const kvi_cluster *cluster = r->job->cluster;
    unsigned own = kvi_preflist_index(&r->preflist, cluster->self);

    if (own == r->preflist.count && kvi_preference_is_bounded(cluster->ring))
        return false;
    return own < r->preflist.holders ||
           (!(r->ask.flags & KV_PRIMARIES_ONLY) && !kvi_cluster_leaves(cluster, cluster->self));
}

int kvi_write_request_check_reachable(const kvi_write_request *r)
{
    const kvi_cluster *cluster = r->job->cluster;
    bool fallbacks = !(r->ask.flags & KV_PRIMARIES_ONLY);
    unsigned own = kvi_preflist_index(&r->preflist, cluster->self);

    if (kvi_write_request_may_store(r) &&
        kvi_preflist_is_enough(cluster, &r->preflist, fallbacks, own == r->preflist.count,
                               kvi_node_reachable))
        return KV_OK;
    return kvi_error_set(KV_EUNAVAILABLE,
                         "fewer than %u nodes that may hold the key can be reached; nothing was "
                         "written",
                         (unsigned)kvi_max_size(r->preflist.w, r->preflist.other_w));
}

int kvi_write_request_place(kvi_write_request *r)
{
    const kvi_cluster *cluster = r->job->cluster;

    if (!kvi_cluster_serves(cluster)) {
        cluster->want_serving(cluster->user);
        return KVI_PENDING;
    }
    if (r->preflist.epoch) /* a previous attempt found a keyspace missing in the ring */
        r->preflist = (kvi_preflist){0};
    for (uint32_t i = 0; i < r->count; i++) {
        int err = place_item(r, &r->items[i]);

        /* Wait for a missing keyspace: the origin knows it, so a newer ring document will come. */
        if (err)
            return err == KV_ENOENT ? KVI_PENDING : err;
    }
    r->durability = r->ask.durability ? r->ask.durability : kvi_cluster_durability(cluster, 0);
    kvi_preflist_fill(cluster, r->preflist.token, &r->preflist);
    kvi_preflist_add_fallbacks(cluster, &r->preflist);
    if (KVI_UNLIKELY(kvi_story_is_on(cluster)))
        kvi_story_tell_nodes(kvi_write_subject, r, 0, "the primaries are", r->preflist.nodes,
                             (UINT32_C(1) << r->preflist.holders) - 1);
    return kvi_write_request_check_reachable(r);
}

int kvi_write_request_renew_preflist(kvi_write_request *r)
{
    const kvi_cluster *cluster = r->job->cluster;
    kvi_preflist all = {0}, preflist;
    bool parted = false;

    for (uint32_t i = 0; i < r->count; i++) {
        int err = kvi_preflist_init(cluster, r->items[i].space, r->ask.r, r->ask.w, &preflist);

        if (err)
            return err;
        parted = parted || (i > 0 && (preflist.n != all.n || preflist.other_n != all.other_n));
        add_to(&all, &preflist);
    }
    /* A change of policy has given the keyspaces of the batch different numbers of replicas. A
     * quorum of the longest preference list need not be a quorum of the shorter ones, so require
     * all replicas. */
    if (parted) {
        all.w = more(all.w, all.n);
        all.other_w = more(all.other_w, all.other_n);
    }
    kvi_preflist_fill(cluster, r->preflist.token, &all);
    kvi_preflist_add_fallbacks(cluster, &all);
    r->preflist = all;
    return KV_OK;
}

/* --- updates ---------------------------------------------------------------------------------- */

int kvi_write_request_init_update(const kvi_write_request *r, kvi_update *u)
{
    int err = kvi_update_init(u, r->job->jobs->mem, r->count);

    if (err)
        return err;
    for (uint32_t i = 0; i < r->count; i++) {
        u->items[i].space = r->items[i].space;
        u->items[i].key = r->items[i].key;
    }
    u->token = r->preflist.token;
    return KV_OK;
}

void kvi_write_request_drop_missing(kvi_write_request *r, kvi_update *u)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < r->count; i++) {
        kvi_update_item *items = u->items, missing = items[kept];
        kvi_write_item other = r->items[kept];

        if (items[i].bytes.len == 0)
            continue;
        items[kept] = items[i];
        items[i] = missing;
        r->items[kept] = r->items[i];
        r->items[i] = other;
        kept++;
    }
    r->count = kept;
}
