/*
 * The delivery of one hint; see the header for the contract.
 *
 *   read -> send, resend -> acked -> settle (an update that deletes the hint) -> end
 *
 * A hint that is discarded without a delivery goes straight to the settle step.
 */
#include "cluster/handoff/delivery.h"

#include "cluster/port/resend.h"
#include "cluster/port/timer_heap.h"
#include "cluster/replica/stored/key.h"
#include "cluster/ring/preference.h"
#include "system/base/check.h"
#include "system/base/error.h"

static const kvi_backoff RESEND = {.first_ns = KVI_HANDOFF_RESEND_NS,
                                   .max_ns = KVI_BACKOFF_UNLIMITED_NS};

typedef struct replay {
    kvi_deliveries *all;
    kvi_hint_owner *owner;
    uint32_t space;
    uint64_t token;
    uint64_t weight; /* bytes that this delivery adds to owner->active_bytes */
    bool drop;       /* the hint is discarded instead of delivered */
    int64_t made_ms; /* with `drop`: the hint is still kept if it was renewed after this time */
    kvi_buf key, physical;
    kvi_buf sent;        /* the object that was read from the store, to be sent */
    uint64_t generation; /* the tombstone generation of `sent` (replica/stored/generations.h) */
    kvi_store_read read;
    uint64_t id; /* key in all->replays; 0: no answer is expected */
    kvi_retry resend;
    kvi_heap_node timer;
    kvi_update update;
} replay;

/* --- ending a delivery ------------------------------------------------------------------------ */

static void stop_waiting(replay *p)
{
    if (p->id)
        kvi_map_remove(&p->all->replays, p->id);
    p->id = 0;
    kvi_heap_remove(&p->all->timers, &p->timer);
}

static void free_replay(replay *p)
{
    const kvi_mem *mem = p->all->replica->mem;

    stop_waiting(p);
    p->owner->active--;
    p->owner->active_bytes -= p->weight;
    kvi_update_release(&p->update, mem);
    kvi_buf_deinit(&p->key);
    kvi_buf_deinit(&p->physical);
    kvi_buf_deinit(&p->sent);
    kvi_mem_free(mem, p);
}

static void end(replay *p, enum kvi_delivery_outcome outcome)
{
    kvi_deliveries *all = p->all;
    kvi_hint_owner *o = p->owner;

    free_replay(p);
    all->done(o, outcome);
}

static void give_up(replay *p, int err)
{
    if (err == KV_ECANCELED)
        p->all->replica->closing = true;
    end(p, KVI_DELIVERY_FAILED);
}

/* --- deleting the hint ----------------------------------------------------------------------- */

static int settle_decide(kvi_update *u)
{
    replay *p = u->user;
    kvi_update_item *item = &u->items[0];

    if (!p->drop && !kvi_slice_eq(kvi_buf_slice(&item->found), kvi_buf_slice(&p->sent)))
        return KV_OK; /* the object has changed since it was sent, so keep the hint */
    u->delete_hints_for = p->owner->node;
    if (p->drop)
        u->delete_hints_until_ms = p->made_ms;
    else
        item->drop =
            item->found.len > 0 && !kvi_cluster_holds(p->all->replica->cluster, p->space, p->token);
    return KV_OK;
}

static void settle_done(kvi_update *u, int err)
{
    replay *p = u->user;
    kvi_replication_stats *stats = &p->all->replica->stats;

    if (err) {
        give_up(p, err);
        return;
    }
    if (u->unhinted == 0) {
        end(p, KVI_DELIVERY_POSTPONED);
        return;
    }
    stats->objects_dropped += u->items[0].drop;
    stats->hints_dropped += p->drop;
    stats->hints_settled += !p->drop;
    end(p, p->drop ? KVI_DELIVERY_DISCARDED : KVI_DELIVERY_DELIVERED);
}

/* Starts the update that deletes the hint. The deletion need not be durable, because a hint that a
 * crash brings back is delivered again. */
static void settle(replay *p)
{
    kvi_replica *r = p->all->replica;
    int err = kvi_update_init(&p->update, r->mem, 1);

    if (err) {
        give_up(p, err);
        return;
    }
    p->update.token = p->token;
    p->update.durability = KV_MEMORY;
    p->update.items[0].space = p->space;
    p->update.items[0].key = kvi_buf_slice(&p->key);
    p->update.decide = settle_decide;
    p->update.done = settle_done;
    p->update.user = p;
    kvi_update_begin(r->updates, &p->update);
}

/* --- sending --------------------------------------------------------------------------------- */

bool kvi_delivery_is_possible(const kvi_cluster *c, const kvi_hint_owner *o)
{
    return kvi_ring_member_of(c->ring, o->node) && !kvi_cluster_leaves(c, o->node) &&
           c->reachable(c->user, o->node);
}

static int send_object(replay *p)
{
    kvi_replica *r = p->all->replica;
    kvi_wire_object object = {p->space, kvi_buf_slice(&p->key), kvi_buf_slice(&p->sent)};
    const kvi_hint_owner *o = p->owner;
    /* Tell the hint's target node whether more hints follow, so that it can postpone anti-entropy
     * until they have arrived. Hints that keep failing do not count, because anti-entropy has to
     * repair their keys. */
    bool more = o->count > o->active && o->retry.tries <= 1;
    int err = kvi_apply_send(r, o->node, p->id, p->token, p->generation, &object,
                             more ? KVI_WIRE_APPLY_BACKLOG : KVI_WIRE_APPLY_HANDOFF);

    if (err)
        return err;
    r->stats.replays++;
    kvi_retry_sent(&p->resend, RESEND, r->cluster, p->owner->node);
    return KV_OK;
}

static int await_ack(replay *p)
{
    return kvi_timer_heap_set(&p->all->timers, p->all->replica->cluster, &p->timer,
                              p->resend.due_ns);
}

static void begin_sending(replay *p)
{
    kvi_deliveries *all = p->all;
    uint64_t id = kvi_replica_new_id(all->replica);
    int err = kvi_map_insert(&all->replays, id, p);

    if (!err) {
        p->id = id;
        err = send_object(p);
    }
    if (!err)
        err = await_ack(p);
    if (err)
        give_up(p, err);
}

static void object_read(kvi_store_read *read)
{
    replay *p = KVI_CONTAINER_OF(read, replay, read);

    if (read->err && read->err != KV_ENOTFOUND) {
        give_up(p, read->err);
    } else if (read->err == KV_ENOTFOUND) {
        kvi_buf_clear(&p->sent);
        /* No object to deliver: delete the hint, unless an object was written meanwhile. */
        settle(p);
    } else if (p->sent.len == 0) {
        give_up(p, KV_ECORRUPT);
    } else {
        begin_sending(p);
    }
}

void kvi_deliveries_acked(kvi_deliveries *all, uint64_t from, const kvi_wire_apply_ack *m)
{
    replay *p = kvi_map_find(&all->replays, m->id);

    if (!p || p->owner->node != from)
        return;
    stop_waiting(p);
    /* An acknowledgement with the durability KV_MEMORY suffices, because an owner without a
     * write-ahead log cannot store more durably. The owner's error code is not passed on, because
     * it says nothing about this node. */
    if (m->err == KV_EBUSY)
        end(p, KVI_DELIVERY_BUSY);
    else if (m->err || (m->durability != KV_DISK && m->durability != KV_MEMORY) ||
             kvi_cluster_leaves(all->replica->cluster, from))
        give_up(p, KV_EUNAVAILABLE);
    else
        settle(p);
}

static void resend(kvi_heap_node *timer)
{
    replay *p = KVI_CONTAINER_OF(timer, replay, timer);
    const kvi_cluster *c = p->all->replica->cluster;
    int err = KV_OK;

    if (!kvi_delivery_is_possible(c, p->owner)) {
        stop_waiting(p);
        end(p, KVI_DELIVERY_POSTPONED);
        return;
    }
    if (kvi_retry_is_overdue(&p->resend, c, p->owner->node, p->id))
        err = p->resend.tries > KVI_HANDOFF_RESENDS ? KV_EUNAVAILABLE : send_object(p);
    if (err || await_ack(p))
        give_up(p, KV_EUNAVAILABLE);
}

/* --- the beginning ---------------------------------------------------------------------------- */

static replay *new_replay(kvi_deliveries *all, kvi_hint_owner *o, kvi_slice physical,
                          uint64_t weight, int *err)
{
    const kvi_mem *mem = all->replica->mem;
    replay *p = kvi_mem_zalloc(mem, 1, sizeof *p);
    uint64_t node = 0;
    kvi_slice key = {NULL, 0};

    if (!p) {
        *err = kvi_error_set(KV_ENOMEM, "cannot allocate memory to deliver a hint");
        return NULL;
    }
    p->all = all;
    p->owner = o;
    p->weight = weight;
    o->active++;
    o->active_bytes += weight;
    kvi_buf_init(&p->key, mem);
    kvi_buf_init(&p->physical, mem);
    kvi_buf_init(&p->sent, mem);
    kvi_heap_node_init(&p->timer);
    *err = kvi_key_parse_hint(physical, &node, &p->space, &p->token, &key);
    if (!*err)
        *err = kvi_buf_set(&p->key, key.data, key.len);
    if (!*err)
        *err = kvi_key_data(&p->physical, p->space, p->token, key);
    if (!*err)
        return p;
    free_replay(p);
    return NULL;
}

/* Turns KV_ECORRUPT into KV_OK, so that a hint with a corrupt key does not block the others. The
 * corrupt hint was logged when the hints were counted. */
static int or_skip(int err)
{
    return err == KV_ECORRUPT ? KV_OK : err;
}

static void discard(replay *p, int64_t made_ms)
{
    p->drop = true;
    p->made_ms = made_ms;
    settle(p);
}

int kvi_delivery_begin(kvi_deliveries *all, kvi_hint_owner *o, kvi_slice physical, uint64_t bytes)
{
    kvi_replica *r = all->replica;
    const kvi_ring *ring = r->cluster->ring;
    int err = KV_OK;
    replay *p = new_replay(all, o, physical, bytes, &err);

    if (!p)
        return or_skip(err);
    if (kvi_ring_is_dropped(ring, p->space) ||
        !kvi_preference_admits(ring, kvi_ring_partition(ring, p->token), o->node)) {
        discard(p, INT64_MAX);
        return KV_OK;
    }
    p->generation = kvi_generations_own(&r->generations, p->token);
    p->read.key = kvi_buf_slice(&p->physical);
    p->read.value = &p->sent;
    p->read.done = object_read;
    r->effects->ops->read(r->effects, &p->read);
    return KV_OK;
}

int kvi_delivery_begin_discard(kvi_deliveries *all, kvi_hint_owner *o, kvi_slice physical,
                               int64_t made_ms)
{
    int err = KV_OK;
    replay *p = new_replay(all, o, physical, 0, &err);

    if (!p)
        return or_skip(err);
    discard(p, made_ms);
    return KV_OK;
}

/* --- the set of deliveries -------------------------------------------------------------------- */

void kvi_deliveries_init(kvi_deliveries *all, kvi_replica *r, kvi_delivery_done_fn *done)
{
    all->replica = r;
    all->done = done;
    kvi_map_init(&all->replays, r->mem);
    kvi_heap_init(&all->timers, r->mem);
}

void kvi_deliveries_deinit(kvi_deliveries *all)
{
    while (kvi_heap_count(&all->timers) > 0)
        free_replay(KVI_CONTAINER_OF(kvi_heap_peek(&all->timers), replay, timer));
    KVI_ASSERT(kvi_map_count(&all->replays) == 0);
    kvi_map_deinit(&all->replays);
    kvi_heap_deinit(&all->timers);
}

void kvi_deliveries_tick(kvi_deliveries *all)
{
    kvi_timer_heap_tick(&all->timers, all->replica->cluster, resend);
}
