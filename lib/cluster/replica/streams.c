/*
 * The streams of a replica; see the header for the contract.
 */
#include "cluster/replica/streams.h"

#include "cluster/replica/stored/register.h"
#include "system/base/check.h"
#include "watch/keys.h"

#define TABLE_BYTES 64u /* bytes that a range or a stream takes in the maps and in the index */

typedef struct stream {
    kvi_streams *all;
    /* `id` is the id that the watching node (origin) uses in its requests. */
    uint64_t origin, session_id, id;
    uint64_t name;
    uint64_t seed; /* hash seed, so that origins and writers cannot choose colliding hashes */
    kvi_list lease, due;
    uint64_t asked_ns;
    kvi_map ranges;
    uint64_t batch;
    uint32_t taken; /* number of subscription changes (edits) in the last batch that were applied */
    kvi_list queue; /* the change notices that are not acknowledged yet, by serial number */
    size_t key_bytes;
    uint64_t number, sent; /* numbers of the last change notice created, and of the last one sent */
    bool waits;            /* the last answer had no changes, so the next change is sent at once */
} stream;

typedef struct notice {
    kvi_watch_key key; /* key.link links the notice into the stream's queue */
    struct range *range;
    uint64_t number;
} notice;

typedef struct range {
    kvi_watch_range watched;
    stream *stream;
    uint64_t id;
    /* The notice that any key of the range may have changed; queued only after a change. */
    notice whole;
    kvi_watch_keys keys; /* the notices for single keys of the range */
    uint8_t bytes[];     /* storage of watched.key */
} range;

static void *allocate(kvi_streams *all, size_t bytes)
{
    void *block = NULL;

    if (!kvi_watch_pool_take(&all->pool, TABLE_BYTES))
        return NULL;
    if (kvi_watch_pool_alloc(&all->pool, bytes, &block) == KV_OK)
        return block;
    kvi_watch_pool_give(&all->pool, TABLE_BYTES);
    return NULL;
}

static void release(kvi_streams *all, void *block, size_t bytes)
{
    kvi_watch_pool_free(&all->pool, block, bytes);
    kvi_watch_pool_give(&all->pool, TABLE_BYTES);
}

/* --- notices ---------------------------------------------------------------------------------- */

static notice *notice_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, notice, key.link);
}

static void remove_notice(stream *s, notice *n)
{
    range *r = n->range;

    if (n == &r->whole) {
        kvi_list_remove(&n->key.link);
        return;
    }
    s->key_bytes -= r->keys.bytes;
    kvi_watch_keys_remove(&r->keys, &n->key);
    s->key_bytes += r->keys.bytes;
}

static bool is_unsent(const stream *s, const notice *n)
{
    return !kvi_list_empty(&n->key.link) && n->number > s->sent;
}

/* Returns the notice that reports a change of this key. The notice that marks the whole range as
 * changed is used instead in three cases: the range is a single key, the range's notice is queued
 * but unsent, or there is no memory for the key. */
static notice *notice_for(range *r, kvi_slice key)
{
    stream *s = r->stream;
    kvi_watch_key *k;
    size_t before = r->keys.bytes;

    if (!r->watched.prefix || is_unsent(s, &r->whole))
        return &r->whole;
    k = kvi_watch_keys_find(&r->keys, key);
    if (!k && (s->key_bytes + kvi_watch_keys_cost(&r->keys, key.len) > KVI_STREAM_KEYS_BYTES ||
               kvi_watch_keys_add(&r->keys, key, &s->queue, &k)))
        return &r->whole;
    s->key_bytes += r->keys.bytes - before;
    return KVI_CONTAINER_OF(k, notice, key);
}

/* Queues a notice that a key has changed. An unsent notice keeps its place in the queue, so that a
 * hot key does not stay behind all others. */
static void note(range *r, kvi_slice key)
{
    stream *s = r->stream;
    notice *n = notice_for(r, key);

    if (is_unsent(s, n))
        return;
    n->range = r;
    n->number = ++s->number;
    kvi_list_remove(&n->key.link);
    kvi_list_push_back(&s->queue, &n->key.link);
    if (s->waits && kvi_list_empty(&s->due))
        kvi_list_push_back(&s->all->due, &s->due);
}

static void acknowledge(stream *s, uint64_t number)
{
    while (!kvi_list_empty(&s->queue) && notice_of(s->queue.next)->number <= number)
        remove_notice(s, notice_of(s->queue.next));
}

/* --- answers ---------------------------------------------------------------------------------- */

static void send_answer(kvi_streams *all, uint64_t origin, const kvi_wire_watch_answer *a)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_WATCH_ANSWER, .u.watch_answer = *a};

    if (origin == all->cluster->self)
        all->answer_self(all->user, a);
    else
        all->effects->ops->send(all->effects, origin, &m);
}

/* Sends the queued change notices to the watching node. Those that do not fit follow in a later
 * answer. */
static void answer(stream *s)
{
    kvi_wire_watch_answer a = {
        .id = s->id, .stream = s->name, .batch = s->batch, .taken = s->taken};
    kvi_buf bytes;

    kvi_buf_init(&bytes, s->all->pool.mem);
    KVI_LIST_EACH(link, &s->queue) {
        const notice *n = notice_of(link);
        kvi_wire_notice item = {.range = n->range->id};

        if (n != &n->range->whole)
            item.key = kvi_watch_keys_slice(&n->range->keys, &n->key);
        if (bytes.len >= KVI_STREAM_MESSAGE_BYTES || kvi_wire_notices_put(&bytes, &item))
            break;
        a.changes.count++;
        a.number = n->number;
    }
    a.changes.bytes = kvi_buf_slice(&bytes);
    s->sent = kvi_max_u64(s->sent, a.number);
    s->waits = a.changes.count == 0;
    send_answer(s->all, s->origin, &a);
    kvi_buf_deinit(&bytes);
}

/* --- updates ---------------------------------------------------------------------------------- */

/* Returns true if a vote has changed only the ballots of a register. Such a vote must not notify
 * watches, because the get that follows a notification may vote again, in an endless loop. */
static bool keeps_version(const kvi_streams *all, const kvi_update_item *item)
{
    const kvi_sibling *version = kvi_register_version(&item->object), *old;
    kvi_object_room room;
    kvi_object before;
    bool same;

    if (!kvi_cluster_is_strong(all->cluster, item->space))
        return false;
    kvi_object_init_in(&before, all->pool.mem, &room);
    same = item->found.len == 0 || kvi_object_decode(&before, kvi_buf_slice(&item->found)) == KV_OK;
    old = kvi_register_version(&before);
    same = same && (old ? kvi_object_find(&item->object, &old->dot) != NULL : !version);
    kvi_object_deinit(&before);
    return same;
}

typedef struct change {
    const kvi_update_item *item;
    bool judged, matters;
} change;

static void touch(void *user, kvi_watch_range *watched)
{
    range *r = KVI_CONTAINER_OF(watched, range, watched);
    change *c = user;

    if (!c->judged)
        c->matters = !keeps_version(r->stream->all, c->item);
    c->judged = true;
    if (c->matters)
        note(r, c->item->key);
}

static void updated(void *user, const kvi_update *u)
{
    kvi_streams *all = user;

    if (u->write.err && u->write.err != KV_EIO)
        return;
    for (uint32_t i = 0; i < u->count; i++) {
        change c = {.item = &u->items[i]};

        if (c.item->changed || c.item->drop)
            kvi_watch_index_match(&all->index, c.item->space, c.item->key, touch, &c);
    }
    while (!kvi_list_empty(&all->due)) {
        stream *s = KVI_LIST_FIRST(&all->due, stream, due);

        kvi_list_remove(&s->due);
        answer(s);
    }
}

/* --- ranges ----------------------------------------------------------------------------------- */

static uint64_t place_of(const stream *s, uint64_t range_id)
{
    return kvi_mix64(range_id ^ s->seed);
}

static void drop_range(stream *s, range *r)
{
    for (kvi_list *link = s->queue.next; r->keys.count > 0;) {
        notice *n = notice_of(link);

        link = link->next;
        if (n->range == r)
            remove_notice(s, n);
    }
    kvi_list_remove(&r->whole.key.link);
    (void)kvi_map_remove(&s->ranges, place_of(s, r->id));
    kvi_watch_index_remove(&s->all->index, &r->watched);
    release(s->all, r, sizeof *r + r->watched.key.len);
}

static bool add_range(stream *s, const kvi_wire_edit *e)
{
    kvi_streams *all = s->all;
    range *r = allocate(all, sizeof *r + e->key.len);

    if (!r)
        return false;
    if (e->key.len > 0)
        memcpy(r->bytes, e->key.data, e->key.len);
    r->watched.key = kvi_slice_of(r->bytes, e->key.len);
    r->watched.space = e->space;
    r->watched.prefix = e->kind == KVI_WIRE_EDIT_PREFIX;
    r->stream = s;
    r->id = e->range;
    kvi_list_init(&r->whole.key.link);
    kvi_watch_keys_init(&r->keys, &all->pool, s->seed, sizeof(notice));
    if (kvi_watch_index_add(&all->index, &r->watched)) {
        release(all, r, sizeof *r + e->key.len);
        return false;
    }
    if (kvi_map_insert(&s->ranges, place_of(s, r->id), r) == KV_OK)
        return true;
    drop_range(s, r);
    return false;
}

static void edit(stream *s, const kvi_wire_watch *m)
{
    kvi_wire_items_iter it;
    kvi_wire_edit e;

    s->batch = m->batch;
    kvi_wire_items_begin(&it, m->edits);
    for (s->taken = 0; kvi_wire_edits_next(&it, &e); s->taken++) {
        range *r = kvi_map_find(&s->ranges, place_of(s, e.range));

        if (r)
            drop_range(s, r);
        if (e.kind != KVI_WIRE_EDIT_DROP && !add_range(s, &e))
            return;
    }
}

/* --- streams ---------------------------------------------------------------------------------- */

static void end_stream(stream *s)
{
    kvi_streams *all = s->all;

    acknowledge(s, UINT64_MAX);
    KVI_MAP_EACH_BACK(i, &s->ranges)
        drop_range(s, kvi_map_at(&s->ranges, i)->value);
    kvi_map_deinit(&s->ranges);
    kvi_list_remove(&s->lease);
    (void)kvi_map_remove(&all->by_origin, s->origin);
    release(all, s, sizeof *s);
    if (kvi_map_count(&all->by_origin) == 0)
        kvi_updates_unlisten(all->updates, all);
}

static stream *begin_stream(kvi_streams *all, uint64_t origin, uint64_t session_id, uint64_t id)
{
    stream *s = allocate(all, sizeof *s);

    if (!s)
        return NULL;
    if (kvi_map_insert(&all->by_origin, origin, s)) {
        release(all, s, sizeof *s);
        return NULL;
    }
    *s = (stream){.all = all, .origin = origin, .session_id = session_id, .id = id};
    s->name = kvi_mix64(all->cluster->session_id + ++all->made) | 1;
    s->seed = kvi_mix64(s->name ^ all->cluster->now_ns);
    kvi_list_init(&s->lease);
    kvi_list_init(&s->due);
    kvi_list_init(&s->queue);
    kvi_map_init(&s->ranges, all->pool.mem);
    if (kvi_map_count(&all->by_origin) == 1)
        kvi_updates_listen(all->updates, updated, all);
    return s;
}

static void serve(stream *s, const kvi_wire_watch *m)
{
    kvi_streams *all = s->all;

    s->asked_ns = all->cluster->now_ns;
    kvi_list_remove(&s->lease);
    if (s->origin != all->cluster->self)
        kvi_list_push_back(&all->leased, &s->lease);
    if (m->stream == s->name) {
        acknowledge(s, m->number);
        if (m->batch == s->batch + 1)
            edit(s, m);
    }
    answer(s);
}

void kvi_streams_receive(kvi_streams *all, uint64_t origin, uint64_t session_id,
                         const kvi_wire_watch *m)
{
    stream *s = kvi_map_find(&all->by_origin, origin);

    if (s && s->session_id == session_id && m->id < s->id)
        return; /* a delayed request for an earlier stream */
    if (s && (s->session_id != session_id || s->id != m->id)) {
        if (m->stream == 0 && !m->ends)
            end_stream(s);
        s = NULL;
    }
    if (m->ends) {
        if (s)
            end_stream(s);
        return;
    }
    if (!s && m->stream == 0)
        s = begin_stream(all, origin, session_id, m->id);
    if (s)
        serve(s, m);
    else
        send_answer(all, origin, &(kvi_wire_watch_answer){.id = m->id});
}

static uint64_t due_ns(const void *module)
{
    const kvi_streams *all = module;

    if (kvi_list_empty(&all->leased))
        return UINT64_MAX;
    return KVI_CONTAINER_OF(all->leased.next, stream, lease)->asked_ns + KVI_STREAM_LEASE_NS;
}

static void end_silent(void *module)
{
    kvi_streams *all = module;

    while (due_ns(all) <= all->cluster->now_ns)
        end_stream(KVI_LIST_FIRST(&all->leased, stream, lease));
}

const kvi_timer kvi_streams_timer = {.due_ns = due_ns, .run = end_silent};

void kvi_streams_init(kvi_streams *all, const kvi_mem *mem, kvi_effects *effects,
                      kvi_cluster *cluster, kvi_updates *updates)
{
    *all = (kvi_streams){.updates = updates, .effects = effects, .cluster = cluster};
    kvi_watch_pool_init(&all->pool, mem, NULL, SIZE_MAX);
    kvi_watch_index_init(&all->index, mem);
    kvi_map_init(&all->by_origin, mem);
    kvi_list_init(&all->leased);
    kvi_list_init(&all->due);
}

void kvi_streams_deinit(kvi_streams *all)
{
    KVI_MAP_EACH_BACK(i, &all->by_origin)
        end_stream(kvi_map_at(&all->by_origin, i)->value);
    kvi_map_deinit(&all->by_origin);
}
