/*
 * The version of a write: what it replaces, its dot or stamp, and its context; see write.h.
 */
#include "cluster/coordinator/write/write.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

/* Bytes of a network message that are reserved for everything but the objects; a generous bound. */
#define ENVELOPE_EXTRA (UINT32_C(1) << 20)
/* Bytes of version vectors and dots that are exempt from the size limit of a write, so that the
 * largest value always fits. This is enough for KVI_VV_ACTORS_MAX actors, and far below the
 * KVI_NODE_ENVELOPE_SLACK that all releases accept. */
#define METADATA_FREE  (UINT32_C(128) << 10)

/* --- what the write replaces ------------------------------------------------------------------ */

/* Returns true if o has seen a write that `known` has not, and that `dot` does not cover. */
static bool has_news(const kvi_object *o, const kvi_object *known, const kvi_dot *dot)
{
    for (uint32_t i = 0; i < o->seen.count; i++)
        if (!kvi_actor_eq(&o->seen.entries[i].actor, &dot->actor) &&
            !kvi_vv_covers(&known->seen, &o->seen.entries[i]))
            return true;
    return false;
}

/* Merges the objects in a replica's answer into the objects of the write's items. The items then
 * point into the answer. */
static int merge_answer(kvi_writer *w, const kvi_asked *a, bool *news)
{
    kvi_write_item *item = w->items, *end = w->items + w->count;
    kvi_wire_items_iter it;
    kvi_wire_object from;
    kvi_object_room room;
    kvi_object o;
    unsigned merged;
    int err = KV_OK;

    kvi_object_init_in(&o, w->job.jobs->mem, &room);
    kvi_wire_items_begin(&it, (kvi_wire_items){a->count, kvi_buf_slice(&a->objects)});
    while (!err && kvi_wire_objects_next(&it, &from)) {
        while (item < end &&
               (item->op.space != from.space || !kvi_slice_eq(item->op.key, from.key)))
            item++;
        err = kvi_object_decode(&o, from.object);
        if (!err && (item == end || o.lww != w->lww))
            err = kvi_error_set(KV_ECORRUPT, "an object of a replica does not match its key, or "
                                             "the conflict policy of its keyspace");
        if (err)
            break;
        *news = *news || has_news(&o, &item->object, &w->dot);
        err = kvi_object_merge(&item->object, &o, &merged);
    }
    kvi_object_deinit(&o);
    return err;
}

/* Sets each item's object to the merge of all answers. Sets *news if the replica that issued the
 * dot lacked a write that another replica has. */
static int merge_answers(kvi_writer *w, unsigned issuer, bool *news)
{
    const kvi_asked *first = &w->asked[issuer];
    int err;

    for (uint32_t i = 0; i < w->count; i++)
        kvi_object_clear(&w->items[i].object);
    err = merge_answer(w, first, news);
    *news = false;
    for (uint32_t left = w->first.read; !err && left != 0; left &= left - 1) {
        const kvi_asked *a = &w->asked[kvi_trailing_zeros(left)];

        if (a != first && !kvi_slice_eq(kvi_buf_slice(&a->objects), kvi_buf_slice(&first->objects)))
            err = merge_answer(w, a, news);
    }
    return err;
}

static int siblings_error(kvi_writer *w, const kvi_write_item *item, const char *why)
{
    char text[KVI_KEY_TEXT_MAX];
    int err = kvi_object_encode(&item->object, &w->request->object);

    if (!err)
        err = kvi_seal_object(w->job.jobs, item->op.space, item->op.key, &item->object,
                              &w->request->sealed);
    return err ? err
               : kvi_error_set(KV_ESIBLINGS, "the key %s has %u siblings: %s",
                               kvi_name_text(item->op.key, text, sizeof text), item->object.count,
                               why);
}

static int prepare_again(kvi_writer *w, unsigned wanted, bool whole)
{
    int err = kvi_prepare_begin(w, wanted, whole);

    return err ? err : KVI_AGAIN;
}

/* Returns true if a tombstone collection may have run between the times of the replicas' answers.
 * Merging those answers could bring back a deleted value (coordinator/read/read.h). */
static bool spans_collection(const kvi_writer *w)
{
    for (uint32_t left = w->first.read; left != 0; left &= left - 1)
        if (w->asked[kvi_trailing_zeros(left)].generation > w->first.known_generation)
            return true;
    return false;
}

/* Refuses a put that would replace siblings which the caller has not seen. Siblings with equal
 * values are no conflict: they arise when a put is repeated after an uncertain outcome. So the
 * check needs the values, and repeats the write's first phase if that phase has not fetched
 * them. */
static int check_siblings(kvi_writer *w)
{
    int64_t wall_ms = w->job.cluster->wall_ms;

    for (const kvi_write_item *item = w->items; item < w->items + w->count; item++) {
        if (item->object.count < 2 || item->op.op != KVI_WIRE_PUT || w->flags & KV_OVERWRITE ||
            kvi_object_values(&item->object, wall_ms) < 2)
            continue;
        if (!w->first.whole || spans_collection(w))
            return prepare_again(w, w->first.wanted, true);
        if (kvi_object_has_distinct_values(&item->object, wall_ms))
            return siblings_error(w, item, "put with the context of a get, or with KV_OVERWRITE");
    }
    return KV_OK;
}

/* For a delete that has found nothing to delete: counts each replica that was read as an
 * acknowledgement of the delete. */
static void count_answers(kvi_writer *w)
{
    uint32_t counted = kvi_prepare_counted(w);
    kvi_request *r = w->request;

    r->acks = (uint8_t)kvi_count_bits(counted);
    r->fallbacks = (uint8_t)kvi_count_bits(counted >> w->list.holders);
    r->primaries = (uint8_t)(r->acks - r->fallbacks);
    r->reached = w->durability;
}

static int take_vectors(kvi_writer *w, unsigned issuer)
{
    bool news = false;
    int err = merge_answers(w, issuer, &news);

    if (w->deletes)
        count_answers(w);
    if (!err)
        err = check_siblings(w);
    if (err || !news)
        return err;
    KVI_WRITE_STORY(w, "the issuer has lacked a version: ask for a later dot");
    return prepare_again(w, 0, false);
}

int kvi_write_refuse(kvi_writer *w)
{
    bool news = false;
    int err;

    if (w->first.verdict == KV_ETOOBIG)
        return kvi_error_set(KV_ETOOBIG, "the write and the siblings of its key are too large: "
                                         "replace the siblings, or raise kv_options.memory");
    kvi_object_clear(&w->only.object);
    if (w->first.verdict == KV_ESIBLINGS) {
        err = merge_answer(w, &w->asked[w->first.judge], &news);
        return err ? err
                   : siblings_error(w, &w->only,
                                    "no more can be added; put with a context that covers them");
    }
    err = kvi_unseal(w->job.jobs, w->only.op.space, w->only.op.key, w->request->context,
                     &w->only.object.seen);
    return err ? err : kvi_error_set(KV_EINVAL, "a replica has refused the context");
}

/* --- the dot ---------------------------------------------------------------------------------- */

/* Sets the dot of a last-write-wins version, above all stamps that were seen. A wrong clock may
 * have left a stamp that is far ahead. This write then gets the next higher stamp, but the node's
 * hybrid logical clock does not advance. */
static int stamp(kvi_writer *w)
{
    kvi_coordinator *co = kvi_coordinator_of(&w->job);
    kvi_cluster *c = w->job.cluster;
    const kvi_request *r = w->request;
    int64_t latest_ms = c->wall_ms + c->apart_ms;
    uint64_t known = kvi_cluster_time_trust(c) == KVI_TIME_CHECKED ? 0 : c->stamp_bound;
    kvi_vv context;
    int err = KV_OK;

    kvi_vv_init(&context, w->job.jobs->mem);
    if (r->context.len > 0)
        err = kvi_unseal(w->job.jobs, r->space, r->key, r->context, &context);
    for (uint32_t i = 0; i < w->count; i++)
        known = kvi_max_u64(known, kvi_object_max_stamp(&w->items[i].object, &context));
    kvi_vv_deinit(&context);
    if (err)
        return err;
    if (kvi_hlc_reset_if_ahead(&co->hlc, latest_ms))
        co->hlc_birth = ++c->next_birth;
    w->dot.actor = (kvi_actor){c->session_id, co->hlc_birth};
    if (kvi_hlc_observe(&co->hlc, known, c->wall_ms)) {
        w->dot.counter = kvi_hlc_next(&co->hlc, c->wall_ms);
        return KV_OK;
    }
    co->jobs.stats.drift_met += kvi_hlc_ms(known) > latest_ms + KVI_HLC_DRIFT_MAX_MS;
    w->dot.actor.birth = ++c->next_birth;
    return kvi_hlc_stamp_after(known, &w->dot.counter);
}

/* --- the version ------------------------------------------------------------------------------ */

static int64_t expiry_of(const kvi_cluster *c, uint64_t ttl_ms)
{
    int64_t at_ms = c->wall_ms + c->apart_ms + (int64_t)ttl_ms;

    /* 0 means never, so a time before 1970 becomes 1. */
    return ttl_ms == 0 ? 0 : at_ms > 0 ? at_ms : 1;
}

/* Makes item->object the version to write, which has only the new value, and appends it to the
 * write's objects. */
static int add_object(kvi_writer *w, kvi_write_item *item)
{
    kvi_object *o = &item->object;
    const kvi_sibling s = {.dot = w->dot,
                           .flags = item->op.op == KVI_WIRE_DELETE ? KVI_SIBLING_TOMBSTONE : 0,
                           .expires_ms = expiry_of(w->job.cluster, item->ttl_ms),
                           .written_ms = w->job.cluster->wall_ms,
                           .value = item->op.value};
    uint8_t *at = NULL;
    int err;

    /* The primary that issued this dot may have given later dots to concurrent writes. This version
     * must not claim to have seen those writes, because they are to replace it. */
    for (uint32_t i = 0; i < o->seen.count; i++) {
        kvi_dot *e = &o->seen.entries[i];

        if (kvi_actor_eq(&e->actor, &s.dot.actor) && e->counter >= s.dot.counter)
            e->counter = s.dot.counter - 1;
    }
    o->count = 0;
    o->lww = w->lww;
    err = kvi_object_put(o, &o->seen, &s);
    if (!err)
        err = kvi_wire_objects_put_later(&w->version, item->op.space, item->op.key,
                                         kvi_object_bytes(o), &at);
    if (err)
        return err;
    (void)kvi_object_write(o, at);
    w->objects++;
    return KV_OK;
}

/* Checks the encoded version against the size limits. `data` is the size of its keys and values. */
static int check_size(const kvi_writer *w, size_t data)
{
    size_t need = w->version.len;

    if (need > KVI_WIRE_ENVELOPE_MAX - ENVELOPE_EXTRA)
        return kvi_error_set(KV_ETOOBIG,
                             "the write exceeds the fixed limit of a message between nodes");
    need -= kvi_min_size(need - data, METADATA_FREE);
    if (need > w->job.cluster->batch_max)
        return kvi_error_set(KV_ETOOBIG,
                             "the write and the versions of its keys have %zu bytes, more than the "
                             "limit of %zu; write less at once, or raise kv_options.memory",
                             need, w->job.cluster->batch_max);
    return KV_OK;
}

static int add_objects(kvi_writer *w)
{
    size_t data = 0;
    int err = KV_OK;

    for (kvi_write_item *item = w->items; !err && item < w->items + w->count; item++) {
        if (w->deletes && item->op.op == KVI_WIRE_DELETE && kvi_object_empty(&item->object))
            continue;
        data += item->op.key.len + item->op.value.len;
        err = add_object(w, item);
    }
    return err ? err : check_size(w, data);
}

int kvi_write_seal(kvi_writer *w, bool recorded)
{
    kvi_request *r = w->request;
    kvi_buf sealed;
    int err;

    if (r->call == KVI_REQUEST_BATCH)
        return KV_OK;
    if (!recorded)
        return kvi_seal_object(w->job.jobs, r->space, r->key, &w->only.object, &r->sealed);
    kvi_buf_init(&sealed, r->sealed.mem);
    err =
        kvi_seal(w->job.jobs, r->space, r->key, &(kvi_vv){.entries = &w->dot, .count = 1}, &sealed);
    if (!err)
        kvi_buf_swap(&sealed, &r->sealed);
    kvi_buf_deinit(&sealed);
    return err;
}

int kvi_write_make_version(kvi_writer *w, unsigned issuer)
{
    const kvi_request *r = w->request;
    kvi_request_stats *stats = &w->job.jobs->stats;
    int err = KV_OK;

    /* A stamp or an expiry needs a clock that was checked against the other members. This is tested
     * only now, because the answers of the first phase may be the first messages from those
     * members. */
    if (KVI_UNLIKELY(w->job.cluster->now_ns < w->job.cluster->time_ns) && w->timed) {
        KVI_WRITE_STORY(w, "wait until the clock is checked");
        kvi_job_wake(&w->job, w->job.cluster->time_ns);
        return KVI_PENDING;
    }
    w->dot = w->asked[issuer].dot;
    if (w->durability == 0)
        w->durability = w->asked[issuer].durability;
    if (w->has_context) {
        kvi_object_clear(&w->only.object);
        err = kvi_unseal(w->job.jobs, r->space, r->key, r->context, &w->only.object.seen);
    } else if (w->first.wanted > 0) {
        err = take_vectors(w, issuer);
    }
    /* Get a new dot if an answer shows a tombstone generation that the dot's issuer had not
     * reached. A later dot of that issuer covers the old dot, and the version with the later dot
     * may already have been deleted and collected. */
    if (!err && !w->has_context && !w->lww &&
        w->generation > kvi_max_u64(w->first.known_generation, w->asked[issuer].floor))
        err = prepare_again(w, 0, false);
    if (!err && w->lww)
        err = stamp(w);
    if (!err)
        err = add_objects(w);
    if (!err)
        err = kvi_write_seal(w, false);
    if (err)
        return err;
    if (w->objects == 0)
        KVI_WRITE_STORY(w, "there is nothing to delete");
    else if (!w->lww)
        KVI_WRITE_STORY(w, "take the dot of %s", kvi_job_name(&w->job, w->list.nodes[issuer]));
    stats->forwards += w->list.nodes[issuer] != w->job.cluster->self;
    stats->forwards_moved += (w->first.late & ~w->first.answered) != 0;
    kvi_write_share_version(w);
    return KV_OK;
}

void kvi_write_share_version(kvi_writer *w)
{
    if (KVI_UNLIKELY(w->version.len >= KVI_SHARED_MIN))
        w->shared = kvi_shared_take(&w->version);
}

void kvi_write_drop_version(kvi_writer *w)
{
    kvi_buf_deinit(&w->version);
    kvi_shared_unref(w->shared);
    w->shared = NULL;
    w->objects = 0;
}
