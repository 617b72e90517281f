/*
 * The request of a write: its items, the policies of their keyspaces, and its preference list; see
 * write.h. Of several writes to one key in a batch only the last is kept.
 */
#include "cluster/coordinator/write/write.h"
#include "cluster/jobs/value_limits.h"
#include "system/base/error.h"

kvi_story_subject kvi_write_subject(const void *writer)
{
    const kvi_writer *w = writer;
    kvi_wire_items_iter it;
    kvi_wire_op op = {0};

    kvi_wire_items_begin(&it, (kvi_wire_items){w->count, kvi_buf_slice(&w->keys)});
    if (w->request)
        op = kvi_request_first_op(w->request);
    else
        (void)!kvi_wire_ops_next(&it, &op);
    return kvi_job_subject(&w->job, "writer", op.space, op.key);
}

/* --- the items -------------------------------------------------------------------------------- */

static int add_distinct(kvi_writer *w, kvi_map *seen, const kvi_wire_op *op)
{
    uint64_t hash = kvi_hash64(op->key.data, op->key.len, op->space);
    kvi_write_item *item;

    while ((item = kvi_map_find(seen, hash)) &&
           (item->op.space != op->space || !kvi_slice_eq(item->op.key, op->key)))
        hash++;
    if (item) {
        item->op = *op;
        return KV_OK;
    }
    w->items[w->count].op = *op;
    return kvi_map_insert(seen, hash, &w->items[w->count++]);
}

KVI_NOINLINE static int take_batch(kvi_writer *w)
{
    const kvi_request *r = w->request;
    kvi_wire_items_iter it;
    kvi_wire_op op;
    kvi_map seen;
    int err = KV_OK;

    if (r->items.count == 0 || r->context.len > 0)
        return kvi_error_set(KV_EINVAL, "a batch has no writes, or has a context");
    if (r->items.count > KVI_UPDATE_KEYS_MAX)
        return kvi_error_set(KV_ETOOBIG, "a batch has %u writes, more than the fixed limit of %u",
                             r->items.count, KVI_UPDATE_KEYS_MAX);
    w->items = kvi_mem_zalloc(w->job.jobs->mem, r->items.count, sizeof *w->items);
    if (!w->items)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a write of %u keys",
                             r->items.count);
    kvi_map_init(&seen, w->job.jobs->mem);
    for (kvi_wire_items_begin(&it, r->items); !err && kvi_wire_ops_next(&it, &op);)
        err = add_distinct(w, &seen, &op);
    kvi_map_deinit(&seen);
    return err;
}

static int take_items(kvi_writer *w)
{
    const kvi_request *r = w->request;
    uint32_t puts = 0;
    int err = KV_OK;

    if (r->call == KVI_REQUEST_BATCH) {
        err = take_batch(w);
        if (!w->items)
            return err;
    } else {
        w->items = &w->only;
        w->count = 1;
        w->only.op = r->call == KVI_REQUEST_PUT
                         ? (kvi_wire_op){KVI_WIRE_PUT, r->space, r->ttl_ms, r->key, r->value}
                         : (kvi_wire_op){.op = KVI_WIRE_DELETE, .space = r->space, .key = r->key};
    }
    for (uint32_t i = 0; i < w->count; i++) {
        kvi_write_item *item = &w->items[i];
        const kvi_wire_op key = {.op = item->op.op, .space = item->op.space, .key = item->op.key};

        kvi_object_init_in(&item->object, w->job.jobs->mem, &item->room);
        puts += item->op.op == KVI_WIRE_PUT;
        if (!err)
            err = kvi_wire_ops_put(&w->keys, &key);
    }
    w->puts = 2 * puts >= w->count;
    return err;
}

void kvi_write_free_items(kvi_writer *w)
{
    for (uint32_t i = 0; i < w->count; i++)
        kvi_object_deinit(&w->items[i].object);
    if (w->items != &w->only)
        kvi_mem_free(w->job.jobs->mem, w->items);
    kvi_buf_deinit(&w->keys);
}

/* --- the preference list ---------------------------------------------------------------------- */

static uint8_t more(uint8_t a, uint8_t b)
{
    return a > b ? a : b;
}

/* If the keyspace `space` needs higher quorums than the batch has so far, raises the batch's
 * quorums to match. */
KVI_NOINLINE static int add_quorums(kvi_writer *w, uint32_t space)
{
    kvi_preflist *all = &w->list, one;
    int err = kvi_preflist_init(w->job.cluster, space, w->r, w->w, &one);

    if (err)
        return err;
    if (one.n != all->n || one.other_n != all->other_n) {
        if (w->state != KVI_WRITER_REPLICATING)
            return kvi_error_set(
                KV_EINVAL, "a batch cannot write to keyspaces with different numbers of replicas");
        /* A policy has changed during the write. A quorum of the longest preference list need not
         * include a quorum of the shorter lists, so all replicas are required. */
        one.w = all->n = more(all->n, one.n);
        one.other_w = all->other_n = more(all->other_n, one.other_n);
    }
    all->r = more(all->r, one.r);
    all->w = more(all->w, one.w);
    all->other_w = more(all->other_w, one.other_w);
    return KV_OK;
}

static int fill_list(kvi_writer *w, uint64_t token)
{
    const kvi_cluster *c = w->job.cluster;
    int err = kvi_preflist_init(c, w->items[0].op.space, w->r, w->w, &w->list);

    for (uint32_t i = 1; !err && i < w->count; i++)
        if (w->items[i].op.space != w->items[i - 1].op.space)
            err = add_quorums(w, w->items[i].op.space);
    if (err)
        return err;
    kvi_preflist_fill(c, token, &w->list);
    kvi_preflist_add_fallbacks(c, &w->list);
    if (w->flags & KV_PRIMARIES_ONLY)
        w->list.count = w->list.holders;
    if (KVI_UNLIKELY(kvi_story_is_on(c)))
        kvi_story_tell_nodes(kvi_write_subject, w, 0, "the primaries are", w->list.nodes,
                             (UINT32_C(1) << w->list.holders) - 1);
    return KV_OK;
}

int kvi_write_follow_ring(kvi_writer *w)
{
    return fill_list(w, w->list.token);
}

/* --- the policies ----------------------------------------------------------------------------- */

static int apply_policy(kvi_writer *w, kvi_write_item *item)
{
    const kvi_cluster *c = w->job.cluster;
    const kvi_ring_policy *policy = &kvi_ring_space_of(c->ring, item->op.space)->policy;
    uint64_t ttl = item->op.ttl_ms ? item->op.ttl_ms : policy->ttl_ms;
    bool lww = policy->conflict == KV_LAST_WRITE_WINS, put = item->op.op == KVI_WIRE_PUT;

    if (item != w->items && kvi_ring_token(c->ring, item->op.key) != w->list.token)
        return kvi_error_set(KV_EINVAL, "the keys of a batch must have the same hash tag");
    if (policy->mode == KV_STRONG)
        return kvi_error_set(
            KV_ENOTSUP, "a strong keyspace (KV_STRONG) has no batches: write the keys one by one");
    if (item != w->items && lww != w->lww)
        return kvi_error_set(KV_EINVAL, "a batch cannot write both to keyspaces that keep siblings "
                                        "and to keyspaces where the last write wins");
    w->lww = lww;
    w->has_context = !lww && w->request->context.len > 0;
    w->deletes |= !put && !lww && !w->has_context;
    item->ttl_ms = put && ttl != KV_TTL_NONE ? ttl : 0;
    if (item->ttl_ms > KV_TTL_MAX)
        return kvi_error_set(KV_EINVAL, "ttl_ms is more than KV_TTL_MAX");
    w->timed |= lww || item->ttl_ms > 0;
    return KV_OK;
}

int kvi_write_place(kvi_writer *w)
{
    const kvi_cluster *c = w->job.cluster;
    const kvi_request *r = w->request;
    int err = w->items ? KV_OK : take_items(w);

    w->durability = kvi_cluster_asks(c, r->durability);
    if (!err)
        err = fill_list(w, kvi_ring_token(c->ring, w->items[0].op.key));
    for (uint32_t i = 0; !err && i < w->count; i++)
        err = apply_policy(w, &w->items[i]);
    if (!err && KVI_UNLIKELY(kvi_value_may_exceed(r))) {
        err = kvi_value_check(c, r, w->list.nodes, w->list.holders, w->deadline_ns);
        if (err == KVI_PENDING)
            kvi_job_wake(&w->job, c->now_ns + KVI_VALUE_POLL_NS);
    }
    return err;
}
