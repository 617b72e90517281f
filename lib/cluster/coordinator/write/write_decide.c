/*
 * The decision of a write; see the header for the contract.
 */
#include "cluster/coordinator/write/write_decide.h"

#include "cluster/vclock/context.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

/* Bytes of a network message that are reserved for everything but the objects; a generous bound. */
#define ENVELOPE_EXTRA (UINT32_C(1) << 20)
/* Bytes of version vectors and dots that are exempt from the size limit of a write, so that the
 * largest value always fits. This is enough for KVI_VV_ACTORS_MAX actors, and far below the
 * KVI_NODE_ENVELOPE_SLACK that all releases accept. */
#define METADATA_FREE  (UINT32_C(128) << 10)

void kvi_decision_init(kvi_decision *d, const kvi_write_request *request)
{
    const kvi_mem *mem = request->job->jobs->mem;

    d->job = request->job;
    d->request = request;
    kvi_buf_init(&d->context, mem);
    kvi_buf_init(&d->written_context, mem);
    kvi_buf_init(&d->siblings, mem);
    kvi_buf_init(&d->siblings_context, mem);
}

void kvi_decision_deinit(kvi_decision *d)
{
    kvi_buf_deinit(&d->context);
    kvi_buf_deinit(&d->written_context);
    kvi_buf_deinit(&d->siblings);
    kvi_buf_deinit(&d->siblings_context);
}

int kvi_decision_recall(kvi_decision *d)
{
    kvi_slice context;

    if (!kvi_witness_taken(&d->job->jobs->replica->witness, &d->request->ask.write, &d->dot,
                           &context))
        return kvi_error_set(KV_EUNAVAILABLE, "this node no longer knows the write");
    return kvi_buf_set(&d->context, context.data, context.len);
}

/* --- the version ------------------------------------------------------------------------------ */

static int siblings(kvi_decision *d, const kvi_write_item *item, const kvi_object *o,
                    const char *why)
{
    char text[KVI_KEY_TEXT_MAX];
    int err;

    kvi_buf_clear(&d->siblings);
    err = kvi_object_encode(o, &d->siblings);
    if (!err)
        err = kvi_seal_object(d->job->jobs, item->space, item->key, o, &d->siblings_context);
    if (err)
        return err;
    return kvi_error_set(KV_ESIBLINGS, "the key %s has %u siblings: %s",
                         kvi_name_text(item->key, text, sizeof text), o->count, why);
}

/* Finds the versions that the write replaces. If the client has given a context, it is decoded into
 * `given`. Otherwise they are the versions that a delete has read, or else all stored ones. */
static int find_context(const kvi_decision *d, const kvi_write_item *item,
                        const kvi_update_item *stored, kvi_vv *given, const kvi_vv **context)
{
    if (d->request->context.len == 0) {
        *context = item->was_read ? &item->seen : &stored->object.seen;
        return KV_OK;
    }
    *context = given;
    return kvi_context_open(d->request->context, kvi_ring_secret(d->job->cluster->ring),
                            kvi_buf_slice(&stored->physical), given);
}

static int check_siblings(kvi_decision *d, const kvi_write_item *item, const kvi_object *o,
                          const kvi_vv *context)
{
    bool unseen = d->request->context.len == 0 && !item->was_read;

    /* A put that was repeated after an uncertain outcome leaves the same value twice, which is no
     * conflict. */
    if (unseen && o->count > 1 && item->op == KVI_WIRE_PUT &&
        !(d->request->ask.flags & KV_OVERWRITE) &&
        kvi_object_has_distinct_values(o, d->job->cluster->wall_ms))
        return siblings(d, item, o, "put with the context of a get, or with KV_OVERWRITE");
    if (kvi_object_count_uncovered(o, context) >= KVI_OBJECT_SIBLINGS_CLIENT_MAX)
        return siblings(d, item, o, "no more can be added; put with a context that covers them");
    return KV_OK;
}

/* Creates the dot of a last-write-wins put, with a stamp above all known stamps. If a known stamp
 * is far ahead, because of a wrong clock, only this key gets the next higher stamp; the node's
 * clock is not advanced. A replica that refuses a batch for such a stamp does not name the key, so
 * all keys of the batch are then stamped above it. */
static int stamp(kvi_decision *d, const kvi_object *o, const kvi_vv *context, kvi_dot *dot)
{
    kvi_coordinator *c = kvi_coordinator_of(d->job);
    kvi_cluster *cluster = c->jobs.cluster;
    uint64_t stamp = 0, birth,
             known = kvi_max_u64(kvi_object_max_stamp(o, context), d->newer_stamp);
    int64_t latest_ms = cluster->wall_ms + cluster->apart_ms;
    int err;

    if (!kvi_hlc_observe(&c->hlc, known, cluster->wall_ms)) {
        c->jobs.stats.drift_met += kvi_hlc_ms(known) > latest_ms + KVI_HLC_DRIFT_MAX_MS;
        birth = ++cluster->next_birth;
        err = kvi_hlc_stamp_after(known, &stamp);
    } else {
        /* Reset a hybrid clock that is ahead of the wall clock, but only once the wall clock was
         * checked against the other members. An unchecked one may be behind the stamps that this
         * node issued before its restart (tombstones/gc.h, 8). */
        if (kvi_cluster_time_trust(cluster) == KVI_TIME_CHECKED &&
            kvi_hlc_reset_if_ahead(&c->hlc, latest_ms))
            c->hlc_birth = ++cluster->next_birth;
        birth = c->hlc_birth;
        err = kvi_hlc_next(&c->hlc, cluster->wall_ms, &stamp);
    }
    if (err == KVI_AGAIN) {
        d->wants_bound = true;
        return kvi_error_set(KV_EBUSY, "the upper bound of timestamps is being stored");
    }
    *dot = kvi_object_lww_dot(cluster->session_id, stamp);
    dot->actor.birth = birth;
    return err;
}

/* The node's hybrid clock does not adopt a stamp that is too far ahead. d->newer_stamp records it
 * regardless, so that this write alone is still stamped above it. */
void kvi_decision_learn_stamp(kvi_decision *d, kvi_slice object)
{
    kvi_coordinator *c = kvi_coordinator_of(d->job);
    kvi_object o;

    kvi_object_init(&o, c->jobs.mem);
    if (kvi_object_decode(&o, object) == KV_OK && o.lww) {
        d->newer_stamp = kvi_max_u64(d->newer_stamp, kvi_object_max_stamp(&o, NULL));
        (void)!kvi_hlc_observe(&c->hlc, d->newer_stamp, c->jobs.cluster->wall_ms);
    }
    kvi_object_deinit(&o);
}

static int mint(kvi_decision *d, const kvi_write_item *item, kvi_object *o, const kvi_vv *context,
                kvi_dot *dot)
{
    kvi_cluster *cluster = d->job->cluster;

    if (!kvi_object_empty(o) && o->lww != item->lww)
        return kvi_error_set(
            KV_ECORRUPT,
            "an object in the store does not match the conflict policy of its keyspace");
    if (item->lww) {
        o->lww = true;
        return stamp(d, o, context, dot);
    }
    *dot = kvi_object_next_dot_from(o, context, cluster->session_id,
                                    *kvi_cluster_min_birth(cluster, d->request->preflist.token),
                                    &cluster->next_birth);
    return KV_OK;
}

static int put(kvi_decision *d, const kvi_write_item *item, kvi_object *o, const kvi_vv *context,
               kvi_dot *dot)
{
    kvi_sibling s = {0};
    int err = item->lww ? KV_OK : check_siblings(d, item, o, context);

    if (!err)
        err = mint(d, item, o, context, &s.dot);
    if (err)
        return err;
    s.written_ms = d->job->cluster->wall_ms;
    if (item->op == KVI_WIRE_DELETE) {
        s.flags = KVI_SIBLING_TOMBSTONE;
    } else {
        s.expires_ms = item->expires_ms;
        s.value = item->value;
    }
    *dot = s.dot;
    return kvi_object_put(o, context, &s);
}

static int seal_made(kvi_decision *d, const kvi_update_item *made, const kvi_vv *context,
                     const kvi_dot *dot)
{
    const kvi_object *o = &made->object;
    kvi_slice physical = kvi_buf_slice(&made->physical);
    kvi_vv known = kvi_object_borrow_context(o);
    int err;

    if (o->lww || context == &o->seen) /* the write has replaced all other versions */
        return kvi_seal_at(d->job->jobs, physical, &known, &d->context);
    kvi_vv_init(&known, d->job->jobs->mem);
    err = kvi_object_context_of_put(o, context, dot, &known);
    if (!err)
        err = kvi_seal_at(d->job->jobs, physical, &known, &d->context);
    kvi_vv_deinit(&known);
    return err;
}

static int decide_item(kvi_decision *d, const kvi_write_item *item, kvi_update_item *out,
                       bool *part)
{
    const kvi_vv *context = NULL;
    kvi_dot dot = {{0, 0}, 0};
    kvi_vv given;
    int err;

    kvi_vv_init(&given, d->job->jobs->mem);
    err = find_context(d, item, out, &given, &context);
    if (!err)
        err = put(d, item, &out->object, context, &dot);
    *part = err == KV_OK;
    if (!err && d->request->ask.op != KVI_WIRE_BATCH)
        err = seal_made(d, out, context, &dot);
    d->dot = dot;
    out->changed = err == KV_OK;
    kvi_vv_deinit(&given);
    return err;
}

int kvi_decision_add(kvi_decision *d, kvi_update_item *item, bool *part)
{
    return decide_item(d, &d->request->items[0], item, part);
}

static int check_size(const kvi_decision *d, const kvi_update *u)
{
    size_t need = 0, data = 0;

    for (uint32_t i = 0; i < d->request->count; i++) {
        const kvi_update_item *item = &u->items[i];

        need += kvi_write_object_bytes(item);
        data += item->key.len;
        for (uint32_t k = 0; k < item->object.count; k++)
            data += item->object.siblings[k].value.len;
    }
    if (need > KVI_WIRE_ENVELOPE_MAX - ENVELOPE_EXTRA)
        return kvi_error_set(KV_ETOOBIG, "the write and the siblings of its keys exceed the fixed "
                                         "limit of a message between nodes");
    need -= kvi_min_size(need - data, METADATA_FREE);
    if (need > d->job->cluster->batch_max)
        return kvi_error_set(
            KV_ETOOBIG,
            "the write and the siblings of its keys have %zu bytes, more than the limit of %zu; "
            "replace the siblings, or raise kv_options.memory of the nodes",
            need, d->job->cluster->batch_max);
    return KV_OK;
}

int kvi_decision_make(kvi_decision *d, kvi_update *u, size_t *bytes)
{
    size_t most = 0;
    bool part;
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < d->request->count; i++) {
        kvi_update_item *item = &u->items[i];

        err = decide_item(d, &d->request->items[i], item, &part);
        most += item->key.len + kvi_object_bytes_max(&item->object) + KVI_WRITE_OBJECT_EXTRA;
    }
    if (!err &&
        (most > KVI_WIRE_ENVELOPE_MAX - ENVELOPE_EXTRA || most > d->job->cluster->batch_max))
        err = check_size(d, u);
    if (!err)
        *bytes = most;
    return err;
}

/* --- the bound of the clock ------------------------------------------------------------------- */

void kvi_decision_choose_bound(kvi_decision *d)
{
    d->bound = kvi_hlc_next_bound(&kvi_coordinator_of(d->job)->hlc, d->job->cluster->wall_ms);
}

int kvi_decision_await_bound(kvi_decision *d)
{
    kvi_coordinator *c = kvi_coordinator_of(d->job);

    if (c->hlc.bound >= d->bound)
        return KV_OK;
    if (c->hlc_asked == 0 && !d->wants_bound) /* persisting the bound has failed */
        return KV_EIO;
    d->wants_bound = false;
    if (c->hlc_asked == 0) {
        c->hlc_asked = d->bound;
        c->config.persist_hlc(c->config.user, d->bound);
    } else {
        d->bound = c->hlc_asked;
    }
    return KVI_PENDING;
}
