/*
 * What a write asks for: a copy of the client's request, with the policies and the replicas that
 * the ring gives it. All other parts of a write (write.h) read it.
 */
#ifndef KVI_COORDINATOR_WRITE_REQUEST_H
#define KVI_COORDINATOR_WRITE_REQUEST_H

#include "cluster/coordinator/impl.h"
#include "system/base/bytes.h"
#include "system/base/shared.h"

/** One key of the write. The slices point into the bytes of the request. */
typedef struct kvi_write_item {
    uint8_t op; /* KVI_WIRE_PUT, KVI_WIRE_DELETE */
    bool lww;
    bool overridden; /* a later write in the batch has the same key */
    uint32_t space;
    uint64_t ttl_ms;
    int64_t expires_ms;
    kvi_slice key, value;
    kvi_key_place place; /* the item's place in the queue of its key (write_queue.c) */

    /* A delete without a context (write_read_context.h): */
    bool needs_read;
    bool was_read; /* `seen` is the context of the object that was read */
    bool missing;  /* the read has found no version, so there is nothing to delete */
    kvi_vv seen;
    struct kvi_context_read *read;
} kvi_write_item;

typedef struct kvi_write_request {
    kvi_job *job;
    enum kvi_write_kind kind;
    kvi_wire_forward ask; /* the request's scalar fields; its slices are empty */
    uint64_t deadline_ns;
    kvi_buf bytes; /* copies of keys, values and context */
    kvi_slice context;
    kvi_write_item *items;
    uint32_t count; /* number of items, without overridden ones */

    /* Set by kvi_write_request_place(): */
    uint8_t durability;
    kvi_preflist preflist;
} kvi_write_request;

/** Copies and checks the request. *r must be zeroed, and needs kvi_write_request_deinit() even
 *  after a failure. KV_EINVAL, KV_ENOTSUP, KV_ETOOBIG, KV_ENOMEM. */
int kvi_write_request_init(kvi_write_request *r, kvi_job *job, const kvi_write_ask *ask)
    KVI_NODISCARD;
void kvi_write_request_deinit(kvi_write_request *r);

/** Sets the preference list and the policies of the items. KVI_PENDING: the ring does not serve
 *  yet, or lacks a keyspace. KV_EUNAVAILABLE: see kvi_write_request_check_reachable(). KV_EINVAL,
 *  KV_ENOTSUP. */
int kvi_write_request_place(kvi_write_request *r) KVI_NODISCARD;
/** Returns KV_EUNAVAILABLE unless this node may store the write, and w nodes are reachable. */
int kvi_write_request_check_reachable(const kvi_write_request *r) KVI_NODISCARD;
bool kvi_write_request_may_store(const kvi_write_request *r);
/** Recomputes the preference list for a new ring document. On failure the list is unchanged. */
int kvi_write_request_renew_preflist(kvi_write_request *r) KVI_NODISCARD;
/** Returns true if the ring document has changed, and the preference list now follows it. */
static inline bool kvi_write_request_follow_ring(kvi_write_request *r)
{
    return KVI_UNLIKELY(r->preflist.epoch != kvi_ring_epoch(r->job->cluster->ring)) &&
           kvi_write_request_renew_preflist(r) == KV_OK;
}

int kvi_write_request_init_update(const kvi_write_request *r, kvi_update *u) KVI_NODISCARD;
/** For a witness that finishes a batch: removes from r and u the keys that its store lacks. They
 *  are deletes that had nothing to delete. u->count stays, so that the update frees all its
 *  items. */
void kvi_write_request_drop_missing(kvi_write_request *r, kvi_update *u);

/** Returns true if this node is the write's origin, and so can rule out a retry at another node.
 *  Valid only for a write that has witnesses. */
static inline bool kvi_write_request_is_own(const kvi_write_request *r)
{
    return r->ask.write.origin == r->job->cluster->self;
}

/** Returns true if the write must wait until this node has checked its clock against the other
 *  members. That applies to writes with a stamp or a TTL, which a wrong clock would harm. */
static inline bool kvi_write_request_awaits_time(const kvi_write_request *r)
{
    if (r->job->cluster->now_ns >= r->job->cluster->time_ns)
        return false;
    for (uint32_t i = 0; i < r->count; i++)
        if (r->items[i].lww || r->items[i].expires_ms > 0)
            return true;
    return false;
}

static inline bool kvi_write_request_is_dropped(const kvi_write_request *r)
{
    for (uint32_t i = 0; i < r->count; i++)
        if (r->items[i].space >= KVI_RING_SPACE_NAMED &&
            kvi_ring_is_dropped(r->job->cluster->ring, r->items[i].space))
            return true;
    return false;
}

static inline size_t kvi_write_request_bytes(const kvi_write_request *r)
{
    return r->count * sizeof *r->items + r->bytes.cap;
}

static inline uint64_t kvi_write_request_generation(const kvi_write_request *r)
{
    return kvi_generations_own(&r->job->jobs->replica->generations, r->preflist.token);
}

#define KVI_WRITE_STORY(r, ...) KVI_STORY((r)->job->cluster, kvi_write_subject, r, 0, __VA_ARGS__)

static inline kvi_story_subject kvi_write_subject(const void *request)
{
    const kvi_write_request *r = request;

    return kvi_job_subject(r->job, "coordinator", r->items[0].space, r->items[0].key);
}

/* --- the objects of a write in a message ------------------------------------------------------ */

/* Overhead of one object in a message, besides key and object. */
#define KVI_WRITE_OBJECT_EXTRA       ((size_t)3 * KVI_VARINT64_MAX)
/* How often a write checks whether this node has entered a new tombstone generation. */
#define KVI_WRITE_GENERATION_POLL_NS (2 * KVI_MS_NS)

typedef struct kvi_write_objects {
    kvi_buf bytes;      /* kvi_wire_object items, unless `shared` has them */
    kvi_shared *shared; /* a counted reference, or NULL */
    uint32_t count;
    uint64_t generation; /* tombstone generation at which the objects were read */
} kvi_write_objects;

static inline kvi_wire_items kvi_write_objects_items(const kvi_write_objects *objects)
{
    return (kvi_wire_items){
        objects->count, kvi_buf_slice(objects->shared ? &objects->shared->buf : &objects->bytes)};
}

static inline size_t kvi_write_objects_len(const kvi_write_objects *objects)
{
    return kvi_write_objects_items(objects).bytes.len;
}

/** Makes large objects reference-counted, if memory allows, so that messages need not copy them.
 *  Called after the last object is added. */
static inline void kvi_write_objects_share(kvi_write_objects *objects)
{
    if (KVI_UNLIKELY(objects->bytes.len >= KVI_SHARED_MIN))
        objects->shared = kvi_shared_take(&objects->bytes);
}

static inline void kvi_write_objects_clear(kvi_write_objects *objects)
{
    kvi_buf_clear(&objects->bytes);
    objects->count = 0;
    kvi_shared_unref(objects->shared);
    objects->shared = NULL;
}

static inline void kvi_write_objects_deinit(kvi_write_objects *objects)
{
    kvi_buf_deinit(&objects->bytes);
    kvi_shared_unref(objects->shared);
    objects->shared = NULL;
}

/** Returns an upper bound for the size of the item's object in a message. */
static inline size_t kvi_write_object_bytes(const kvi_update_item *item)
{
    return item->key.len + kvi_object_bytes(&item->object) + KVI_WRITE_OBJECT_EXTRA;
}

#endif
