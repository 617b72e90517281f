/*
 * How a member handles a COLLECT, the request of the node that leads a tombstone collection. See
 * gc.h for the contract. The first COLLECT for a batch of keys asks which version of each this node
 * has, and begins a new generation. The second one tells it to remove the keys on which all members
 * have agreed.
 *
 *   raise the floors (replica/stored/generations.h) -> compare each key, under its lock ->
 *   make the generation durable -> answer
 *
 * The last answer to each leader is kept until that node sends another request. A repeated request
 * gets the same answer: a second check would fail, because the generation has already begun.
 */
#include "cluster/replica/answers/digests.h"
#include "cluster/replica/placement.h"
#include "cluster/replica/stored/key.h"
#include "cluster/replica/stored/register.h"
#include "cluster/replica/stored/sum.h"
#include "cluster/tombstones/gc.h"
#include "system/base/check.h"
#include "system/base/error.h"

typedef struct checked_key {
    struct key_check *key_check;
    uint64_t digest; /* digest of the leader's object */
    bool prune;      /* the key has a value: only the version vector is pruned */
    uint8_t has;     /* this node's answer for the key: KVI_WIRE_HAS_… */
    kvi_update update;
} checked_key;

typedef struct key_check {
    kvi_list link;
    kvi_gc *collect;
    uint64_t from, id, epoch, generation; /* `from` is the leader */
    uint32_t space;
    bool remove;
    kvi_buf items;        /* copy of the request's keys */
    uint32_t count, left; /* number of keys, and of those not checked yet */
    checked_key *keys;
    uint32_t *ranges; /* the keys' partitions, as kvi_ring_range() numbers, in key order */
    uint32_t range_count;
    kvi_generations_write write;
} key_check;

/** The last answer to a leader. */
typedef struct given {
    uint64_t id; /* the request's id; 0: the answer was not kept */
    kvi_buf has;
} given;

static void answer(kvi_gc *c, uint64_t to, const kvi_wire_collect_answer *a)
{
    const kvi_replica *r = c->replica;
    kvi_wire_message m = {.kind = KVI_WIRE_COLLECT_ANSWER, .u.collect_answer = *a};

    if (to == r->cluster->self)
        kvi_gc_answered(c, to, a);
    else
        r->effects->ops->send(r->effects, to, &m);
}

static void refuse(kvi_gc *c, uint64_t to, uint64_t id, int err, uint64_t generation)
{
    kvi_wire_collect_answer a = {.id = id, .err = err, .generation = generation};

    answer(c, to, &a);
}

/* Keeps an answer, in case the request is repeated. If memory is short, a repeated request fails,
 * and the leader removes nothing of this batch. */
static void remember(kvi_gc *c, uint64_t from, uint64_t id, kvi_slice has)
{
    const kvi_mem *mem = c->replica->mem;
    given *g = kvi_map_find(&c->answers, from);

    if (!g) {
        g = kvi_mem_zalloc(mem, 1, sizeof *g);
        if (!g)
            return;
        kvi_buf_init(&g->has, mem);
        if (kvi_map_insert(&c->answers, from, g)) {
            kvi_mem_free(mem, g);
            return;
        }
    }
    g->id = kvi_buf_set(&g->has, has.data, has.len) ? 0 : id;
}

void kvi_gc_forget_answers(kvi_gc *c)
{
    KVI_ASSERT(c->check_count == 0);
    KVI_MAP_EACH(i, &c->answers) {
        given *g = kvi_map_at(&c->answers, i)->value;

        kvi_buf_deinit(&g->has);
        kvi_mem_free(c->replica->mem, g);
    }
    kvi_map_deinit(&c->answers);
}

static void free_check(key_check *l)
{
    kvi_gc *c = l->collect;
    kvi_replica *r = c->replica;

    for (uint32_t i = 0; l->keys && i < l->count; i++)
        kvi_update_release(&l->keys[i].update, r->mem);
    kvi_list_remove(&l->link);
    kvi_mem_free(r->mem, l->keys);
    kvi_mem_free(r->mem, l->ranges);
    kvi_buf_deinit(&l->items);
    c->check_count--;
    r->jobs--;
    kvi_mem_free(r->mem, l);
}

static void end(key_check *l, int err, uint64_t generation)
{
    kvi_gc *c = l->collect;
    uint64_t to = l->from, id = l->id;
    uint8_t has[KVI_WIRE_COLLECT_MAX] = {0};
    kvi_wire_collect_answer a = {.id = id, .has = kvi_slice_of(has, l->count)};

    for (uint32_t i = 0; i < l->count; i++)
        has[i] = l->keys[i].has;
    if (!err && !l->remove)
        remember(c, to, id, a.has);
    free_check(l);
    if (c->replica->closing)
        return;
    if (err)
        refuse(c, to, id, err, generation);
    else
        answer(c, to, &a);
}

/* Returns true if this node's ring has this epoch, and no ring change is in progress. Only then
 * does this node know that the leader has asked every member that may hold the keys. */
static bool is_of_ring(const kvi_replica *r, uint64_t epoch)
{
    const kvi_ring *ring = r->cluster->ring;

    return ring && kvi_ring_epoch(ring) == epoch && !kvi_ring_target(ring) &&
           kvi_ring_stage(ring) == KVI_RING_SERVING;
}

/* Ends the check of a batch when its generation is durable. The check fails if the ring has changed
 * meanwhile: this node may have sent older objects to a new member, which does not know the
 * generation and would accept them. */
static void kept(kvi_generations_write *w)
{
    key_check *l = KVI_CONTAINER_OF(w, key_check, write);

    if (w->err == KV_ECANCELED)
        l->collect->replica->closing = true;
    end(l, w->err || !is_of_ring(l->collect->replica, l->epoch) ? KV_EBUSY : KV_OK, 0);
}

static void check_done(key_check *l)
{
    kvi_replica *r = l->collect->replica;
    uint64_t own = 0;
    int err;

    if (l->remove || r->closing) {
        end(l, KV_OK, 0);
        return;
    }
    for (uint32_t i = 0; i < l->range_count; i++)
        own = kvi_max_u64(own,
                          kvi_generations_of(&r->generations, r->cluster->ring, l->ranges[i]).own);
    /* Another message has made this node reach the batch's generation during the check. The check
     * then proves nothing, and the leader must retry with a higher one (gc.h, 3). */
    if (own >= l->generation) {
        end(l, KV_ECONFLICT, own);
        return;
    }
    if (r->cluster->renew_stamp_bound) /* so that later writes win over the removed tombstones */
        r->cluster->renew_stamp_bound(r->cluster->user);
    l->write.done = kept;
    err =
        kvi_generations_save(&r->generations, &l->write, l->ranges, l->range_count, l->generation);
    if (err)
        end(l, KV_EBUSY, 0);
}

/* Returns true if a key of a strong keyspace may be removed: it has no value, and all its ballots
 * are of earlier generations. Voters refuse such ballots even after the removal
 * (replica/answers/vote.h). */
static bool is_removable_register(const key_check *l, const kvi_object *o)
{
    return !kvi_gc_has_value(o) && kvi_register_is_before(o, l->generation);
}

/* Records that this member agrees to remove a register, so that later votes can tell a removed key
 * from one never written (replica/acceptor/removals.h). Returns false if recording fails. */
static bool note_removal(const key_check *l, const kvi_update *u)
{
    kvi_replica *r = l->collect->replica;
    const kvi_update_item *item = &u->items[0];
    const kvi_sibling *version = kvi_register_version(&item->object);

    if (!version || !kvi_cluster_is_strong(r->cluster, item->space))
        return true;
    return !kvi_removals_note(&r->removals, u->token,
                              kvi_register_hash(item->space, u->token, item->key),
                              version->dot.counter);
}

static int key_decide(kvi_update *u)
{
    checked_key *k = u->user;
    const kvi_cluster *c = k->key_check->collect->replica->cluster;
    kvi_update_item *item = &u->items[0];
    kvi_slice found = kvi_buf_slice(&item->found);
    kvi_sum sum = kvi_sum_of(kvi_digests_seed(c->ring), kvi_buf_slice(&item->physical), found);

    if (found.len == 0)
        k->has = KVI_WIRE_HAS_NOTHING;
    else if (sum.low == k->digest && (k->prune || kvi_gc_is_removable(&item->object, c->wall_ms)) &&
             (!kvi_cluster_is_strong(c, item->space) ||
              is_removable_register(k->key_check, &item->object)))
        k->has = KVI_WIRE_HAS_IT;
    else
        k->has = KVI_WIRE_HAS_OTHER;
    if (k->has == KVI_WIRE_HAS_IT && !note_removal(k->key_check, u))
        k->has = KVI_WIRE_HAS_OTHER;
    if (!k->key_check->remove || k->has != KVI_WIRE_HAS_IT)
        return KV_OK;
    item->drop = !k->prune;
    item->changed = k->prune;
    if (k->prune)
        kvi_object_prune_actors(&item->object);
    return KV_OK;
}

/* Records the result for one key. An object that cannot be read may be any version, so it counts as
 * different from the leader's. */
static void key_done(kvi_update *u, int err)
{
    checked_key *k = u->user;
    key_check *l = k->key_check;

    if (err == KV_ECANCELED)
        l->collect->replica->closing = true;
    if (err)
        k->has = KVI_WIRE_HAS_OTHER;
    KVI_ASSERT(l->left > 0);
    if (--l->left == 0)
        check_done(l);
}

static int check(const kvi_gc *c, const kvi_wire_collect *m)
{
    if (!is_of_ring(c->replica, m->epoch))
        return kvi_error_set(KV_EBUSY,
                             "this node's ring is not of the requested epoch, or is being changed");
    /* A node judges the age of a tombstone only after other nodes have confirmed its clock. */
    if (c->replica->cluster->now_ns < c->replica->cluster->time_ns)
        return kvi_error_set(KV_EBUSY, "this node is checking its clock");
    if (c->check_count >= KVI_GC_CHECKS_MAX)
        return kvi_error_set(
            KV_EBUSY,
            "this node takes part in %u tombstone collections of other nodes, which is the limit",
            KVI_GC_CHECKS_MAX);
    if (!kvi_key_holds_data(m->space))
        return kvi_error_set(KV_EINVAL, "a COLLECT request names no data keyspace");
    return KV_OK;
}

/* Prepares an update that checks each key, and collects the keys' partitions in l->ranges. */
static int take_keys(key_check *l)
{
    kvi_replica *r = l->collect->replica;
    const kvi_ring *ring = r->cluster->ring;
    kvi_wire_items_iter it;
    kvi_wire_digest from;
    int err = KV_OK;

    kvi_wire_items_begin(&it, (kvi_wire_items){l->count, kvi_buf_slice(&l->items)});
    for (uint32_t i = 0; !err && kvi_wire_digests_next(&it, &from); i++) {
        checked_key *k = &l->keys[i];
        kvi_update *u = &k->update;
        uint32_t range;

        err = kvi_update_init(u, r->mem, 1);
        if (err)
            break;
        k->key_check = l;
        k->digest = from.digest;
        k->prune = from.bytes == 0;
        u->token = kvi_ring_token(ring, from.key);
        u->durability = KV_MEMORY; /* saving the generation later syncs this update */
        u->items[0].space = l->space;
        u->items[0].key = from.key;
        u->decide = key_decide;
        u->done = key_done;
        u->user = k;
        range = kvi_ring_range(ring, u->token);
        if (l->range_count == 0 || l->ranges[l->range_count - 1] != range)
            l->ranges[l->range_count++] = range;
    }
    return err;
}

/* Makes the keys' partitions refuse objects from before l->generation. KV_ECONFLICT: that
 * generation or a later one has begun already; *generation is the latest. If the request is a
 * removal, only checks that this node has reached the generation. */
static int begin_generation(key_check *l, uint64_t *generation)
{
    kvi_generations *all = &l->collect->replica->generations;
    const kvi_ring *ring = all->cluster->ring;
    int err = KV_OK;

    for (uint32_t i = 0; i < l->range_count; i++) {
        kvi_generation at = kvi_generations_of(all, ring, l->ranges[i]);

        if (l->remove && at.own < l->generation)
            return kvi_error_set(KV_EINVAL,
                                 "this node was not asked before whether the keys can be removed");
        *generation = kvi_max_u64(*generation, at.floor);
    }
    if (l->remove)
        return KV_OK;
    if (*generation >= l->generation)
        return kvi_error_set(KV_ECONFLICT, "a later generation of tombstone collection has begun");
    for (uint32_t i = 0; i < l->range_count && !err; i++) {
        kvi_removals_prepare(&l->collect->replica->removals, l->ranges[i]);
        err = kvi_generations_raise(all, l->ranges[i], l->generation);
    }
    return err;
}

static int begin(kvi_gc *c, uint64_t from, const kvi_wire_collect *m, uint64_t *generation)
{
    kvi_replica *r = c->replica;
    key_check *l;
    int err = check(c, m);

    if (err)
        return err;
    l = kvi_mem_zalloc(r->mem, 1, sizeof *l);
    if (!l)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a COLLECT request");
    l->collect = c;
    l->from = from;
    l->id = m->id;
    l->epoch = m->epoch;
    l->generation = m->generation;
    l->space = m->space;
    l->remove = m->remove;
    l->count = l->left = m->items.count;
    kvi_buf_init(&l->items, r->mem);
    kvi_list_push_back(&c->checks, &l->link);
    c->check_count++;
    r->jobs++;
    l->keys = kvi_mem_zalloc(r->mem, l->count, sizeof *l->keys);
    l->ranges = kvi_mem_zalloc(r->mem, l->count, sizeof *l->ranges);
    if (!l->keys || !l->ranges)
        err = kvi_error_set(KV_ENOMEM, "cannot allocate memory to check %u keys", l->count);
    if (!err)
        err = kvi_buf_set(&l->items, m->items.bytes.data, m->items.bytes.len);
    if (!err)
        err = take_keys(l);
    if (!err)
        err = begin_generation(l, generation);
    if (err) {
        free_check(l);
        return err;
    }
    for (uint32_t i = 0; i < l->count; i++)
        kvi_update_begin(r->updates, &l->keys[i].update);
    return KV_OK;
}

/* Returns true if this request is a repetition. If it was answered, the answer is sent again. */
static bool is_known(kvi_gc *c, uint64_t from, uint64_t id)
{
    const given *g = kvi_map_find(&c->answers, from);
    kvi_wire_collect_answer a = {.id = id};

    KVI_LIST_EACH(at, &c->checks) {
        const key_check *l = KVI_CONTAINER_OF(at, key_check, link);

        if (l->from == from && l->id == id)
            return true;
    }
    if (!g || g->id != id)
        return false;
    a.has = kvi_buf_slice(&g->has);
    answer(c, from, &a);
    return true;
}

void kvi_gc_asked(kvi_gc *c, uint64_t from, const kvi_wire_collect *m)
{
    uint64_t generation = 0;
    int err;

    if (is_known(c, from, m->id))
        return;
    err = begin(c, from, m, &generation);
    if (err)
        refuse(c, from, m->id, err, err == KV_ECONFLICT ? generation : 0);
}
