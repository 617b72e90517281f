/*
 * Repairs one key that differs between this node and the peer; see exchange.h.
 *
 *   READ the peer's object -> merge it here (an update) -> APPLY the result on the peer, unless it
 *   has that already
 *
 * Afterwards both nodes have all versions that either had. An exchange that fetches incoming
 * partitions sends no APPLY. A failed repair is counted, and the next exchange finds the key again.
 *
 * Registers of strong keyspaces are not merged. A copying exchange takes the peer's register
 * (replica/register_copy.h). Other exchanges start a refresh, which decides the register again by
 * Paxos (strong/strong.h):
 *
 *   refresh -> copy the version, if it is decided and only this new owner lacks it -> refresh
 *
 * Exchanges with several peers may find the same register. The repairs of one register run one at a
 * time. Otherwise one refresh could read while another writes, and would then decide the same
 * version a second time.
 */
#include "cluster/antientropy/exchange.h"
#include "cluster/port/background.h"
#include "cluster/replica/register_copy.h"
#include "cluster/tombstones/gc_scan.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define REPAIR_OVERHEAD 1024u /* bytes of memory for a repair, beside its object */
#define REFRESHES_MAX   64u   /* most keys for which one exchange runs Paxos at a time */

typedef struct key_repair {
    kvi_exchange *sync;
    uint32_t space;
    uint64_t token, bytes;
    kvi_buf key, theirs;
    kvi_object incoming; /* `theirs`, decoded */
    uint64_t generation; /* the tombstone generation of the peer's object, `theirs` */
    bool young, gained;
    kvi_update update;
    /* Repairs the key by deciding its newest version again with Paxos; only in strong keyspaces. */
    kvi_refresh refresh;
    kvi_list turn; /* link in kvi_exchanges.refreshing, if the repair starts with a refresh */
    kvi_exchange_request request;
} key_repair;

static int refresh(key_repair *m);

static bool is_register(const key_repair *m)
{
    return kvi_cluster_is_strong(m->sync->replica->cluster, m->space);
}

/* --- the end --------------------------------------------------------------------------------- */

/* Returns the oldest of the other key repairs that run Paxos on the same key; NULL: there is
 * none. */
static key_repair *rival_of(const key_repair *m)
{
    KVI_LIST_EACH(n, &m->sync->all->refreshing) {
        key_repair *other = KVI_CONTAINER_OF(n, key_repair, turn);

        if (other != m && other->token == m->token && other->space == m->space &&
            kvi_slice_eq(kvi_buf_slice(&other->key), kvi_buf_slice(&m->key)))
            return other;
    }
    return NULL;
}

static void free_repair(key_repair *m)
{
    kvi_exchange *s = m->sync;
    const kvi_mem *mem = s->replica->mem;

    kvi_list_remove(&m->turn);
    s->repair_count--;
    s->repair_bytes -= m->bytes + REPAIR_OVERHEAD;
    s->all->key_repair_bytes -= m->bytes + REPAIR_OVERHEAD;
    kvi_update_release(&m->update, mem);
    kvi_object_deinit(&m->incoming);
    kvi_buf_deinit(&m->key);
    kvi_buf_deinit(&m->theirs);
    kvi_mem_free(mem, m);
}

/* Ends the repair of a key. Returns the next repair that waits for the same strong key, or NULL. */
static key_repair *end_turn(key_repair *m, kvi_exchange_problem why)
{
    kvi_exchange *s = m->sync;
    key_repair *next = kvi_list_empty(&m->turn) ? NULL : rival_of(m);

    if (why.err == KV_ECANCELED && !why.by_peer)
        kvi_exchange_abort(s, why);
    if (why.err)
        kvi_exchange_fail(s, m->space, m->token, m->token, why);
    free_repair(m);
    kvi_exchange_wake(s);
    return next;
}

static void end(key_repair *m, kvi_exchange_problem why)
{
    while ((m = end_turn(m, why)) != NULL) {
        why = m->sync->replica->closing ? kvi_exchange_here(KV_ECANCELED) : m->sync->aborted;
        if (!why.err)
            why = kvi_exchange_here(refresh(m));
        if (!why.err)
            return;
    }
}

/* Ends a repair after a write. If this node's store or the peer's refuses writes, also aborts the
 * exchange, because all other keys would fail too. */
static void end_write(key_repair *m, kvi_exchange_problem why)
{
    if (why.err == KV_EIO || why.err == KV_ENOSPC || why.err == KV_EUNAVAILABLE)
        kvi_exchange_abort(m->sync, why);
    end(m, why);
}

/* Ends a repair whose request has failed. If the exchange was aborted, the failure is not
 * counted. */
static void request_failed(kvi_exchange_request *q, kvi_exchange_problem why)
{
    key_repair *m = KVI_CONTAINER_OF(q, key_repair, request);

    if (m->sync->aborted.err)
        free_repair(m);
    else
        end(m, why);
}

/* --- sending the merged version -------------------------------------------------------------- */

static int send_apply(kvi_exchange_request *q)
{
    const key_repair *m = KVI_CONTAINER_OF(q, key_repair, request);
    kvi_wire_object object = {m->space, kvi_buf_slice(&m->key),
                              kvi_buf_slice(&m->update.items[0].bytes)};

    return kvi_apply_send(m->sync->replica, m->sync->peer, q->id, m->token, m->update.generation,
                          &object, KVI_WIRE_APPLY_HANDOFF);
}

static void apply_answered(kvi_exchange_request *q, const kvi_wire_message *answer)
{
    key_repair *m = KVI_CONTAINER_OF(q, key_repair, request);

    m->sync->counts.sent += answer->u.apply_ack.err == KV_OK;
    end_write(m, kvi_exchange_there(answer->u.apply_ack.err));
}

static const kvi_exchange_request_ops APPLY_OPS = {KVI_WIRE_APPLY_ACK, send_apply, apply_answered,
                                                   request_failed};

/* --- merging --------------------------------------------------------------------------------- */

/* Returns true if the object was written so recently that the write may still be in flight to a
 * replica. Times in the future are ignored. */
static bool is_young(const kvi_exchange *s, const kvi_object *o)
{
    int64_t now = s->replica->cluster->wall_ms;

    for (uint32_t i = 0; i < o->count && s->purpose == KVI_EXCHANGE_REGULAR; i++)
        if (o->siblings[i].written_ms <= now &&
            o->siblings[i].written_ms > now - KVI_EXCHANGE_RECENT_MS)
            return true;
    return false;
}

static bool has_same_siblings(const kvi_object *a, const kvi_object *b)
{
    uint32_t same = 0;

    while (same < a->count && same < b->count &&
           kvi_dot_eq(&a->siblings[same].dot, &b->siblings[same].dot))
        same++;
    return same == a->count && same == b->count;
}

/* Returns true if the two nodes' objects probably differ only because a tombstone collection is in
 * progress. A repair would then undo the collection. A collection causes two kinds of difference:
 * one node has a tombstone and the other nothing, or both have the same siblings but different
 * version vectors.
 *
 * Returns false during a ring change, even if a new tombstone generation was just received: no
 * collection runs then, and new owners need all objects. Also returns false for orphaned data,
 * which is deleted after the exchange. */
static bool is_to_be_deleted(const key_repair *m, const kvi_object *own)
{
    const kvi_replica *r = m->sync->replica;
    kvi_generation at = kvi_generations_at(&r->generations, m->token);
    const kvi_object *only = kvi_object_empty(own) ? &m->incoming : own;

    if (at.floor == 0 || kvi_ring_target(r->cluster->ring) ||
        m->sync->purpose > KVI_EXCHANGE_REPAIR ||
        r->cluster->now_ns - at.raised_ns >= (uint64_t)KVI_EXCHANGE_RECENT_MS * KVI_MS_NS)
        return false;
    if (kvi_object_empty(own) != kvi_object_empty(&m->incoming))
        return kvi_gc_is_removable(only, r->cluster->wall_ms);
    return has_same_siblings(own, &m->incoming);
}

/* Merges the peer's object into this node's. If either object was written recently, and the
 * exchange skips such keys, sets *young and changes nothing. */
static int merge_unless_young(const kvi_exchange *s, kvi_update_item *item,
                              const kvi_object *theirs, bool *young)
{
    unsigned merged = 0;
    int err;

    *young = is_young(s, &item->object) || is_young(s, theirs);
    if (*young)
        return KV_OK;
    err = kvi_object_merge(&item->object, theirs, &merged);
    item->changed = !err && (merged & KVI_MERGE_GAINED) != 0;
    return err;
}

static int merge_decide(kvi_update *u)
{
    key_repair *m = u->user;
    int err = KV_OK;

    m->young = is_to_be_deleted(m, &u->items[0].object);
    if (!m->young && !is_register(m))
        err = merge_unless_young(m->sync, &u->items[0], &m->incoming, &m->young);
    else if (!m->young && m->theirs.len > 0)
        err = kvi_register_copy(m->sync->replica, m->token, &u->items[0], &m->incoming);
    m->gained = u->items[0].changed;
    return err;
}

static void merge_done(kvi_update *u, int err)
{
    key_repair *m = u->user;
    kvi_exchange *s = m->sync;
    kvi_slice now = kvi_buf_slice(&u->items[0].bytes);
    /* The peer needs the merged object if it differs from the one that the peer has sent. */
    bool lacks = now.len > 0 && !kvi_slice_eq(now, kvi_buf_slice(&m->theirs));

    if (m->generation < kvi_generations_floor(&s->replica->generations, m->token))
        kvi_generations_send(&s->replica->generations, s->peer, m->token);
    s->counts.received += !err && m->gained;
    s->counts.bytes += !err && m->gained ? m->theirs.len : 0;
    s->counts.young += !err && m->young;
    if (!err && is_register(m) && !s->copying) {
        err = refresh(m);
        if (err)
            end(m, kvi_exchange_here(err));
        return;
    }
    lacks = lacks && !err && !s->aborted.err && !m->young && !kvi_exchange_only_takes(s, m->space);
    if (lacks)
        err = kvi_exchange_request_begin(s, &m->request, &APPLY_OPS);
    if (!lacks || err)
        end_write(m, kvi_exchange_here(err));
}

static int merge(key_repair *m)
{
    kvi_replica *r = m->sync->replica;
    int err =
        m->theirs.len > 0 ? kvi_replica_decode(r, &m->incoming, kvi_buf_slice(&m->theirs)) : KV_OK;

    if (!err)
        err = kvi_update_init(&m->update, r->mem, 1);
    if (err)
        return err;
    m->update.token = m->token;
    m->update.durability = kvi_cluster_durability(r->cluster, KV_DISK);
    m->update.items[0].space = m->space;
    m->update.items[0].key = kvi_buf_slice(&m->key);
    m->update.generation = m->generation;
    m->update.decide = merge_decide;
    m->update.done = merge_done;
    m->update.user = m;
    kvi_update_begin(r->updates, &m->update);
    return KV_OK;
}

/* --- reading the peer's version -------------------------------------------------------------- */

static int send_read(kvi_exchange_request *q)
{
    const key_repair *m = KVI_CONTAINER_OF(q, key_repair, request);
    kvi_effects *e = m->sync->replica->effects;
    const kvi_wire_message ask = {
        .kind = KVI_WIRE_READ,
        .u.read = {
            .id = q->id, .space = m->space, .token = m->token, .key = kvi_buf_slice(&m->key)}};

    e->ops->send(e, m->sync->peer, &ask);
    return KV_OK;
}

static void read_answered(kvi_exchange_request *q, const kvi_wire_message *message)
{
    key_repair *m = KVI_CONTAINER_OF(q, key_repair, request);
    const kvi_wire_read_answer *answer = &message->u.read_answer;
    int err = answer->err;

    if (!err)
        err = kvi_buf_set(&m->theirs, answer->object.data, answer->object.len);
    if (m->theirs.len > 0)
        m->generation = answer->generation;
    kvi_generations_adopt(&m->sync->replica->generations, m->token, answer->generation);
    if (!err)
        err = merge(m);
    if (err)
        end(m, (kvi_exchange_problem){err, err != KV_ENOMEM});
}

static const kvi_exchange_request_ops READ_OPS = {KVI_WIRE_READ_ANSWER, send_read, read_answered,
                                                  request_failed};

/* --- strong keyspaces ------------------------------------------------------------------------- */

static void refreshed(kvi_refresh *refresh)
{
    key_repair *m = KVI_CONTAINER_OF(refresh, key_repair, refresh);
    kvi_exchange *s = m->sync;
    int err = refresh->err;

    if (!err && refresh->copy && m->theirs.len > 0) {
        err = merge(m);
        if (!err)
            return;
    }
    s->counts.received += refresh->wrote && !m->gained;
    s->counts.bytes += !err && refresh->wrote && !m->gained ? m->bytes : 0;
    /* If other replicas were unavailable, had a full disk or could not send their version,
     * attribute the error to the peer, not to this node. */
    end(m, (kvi_exchange_problem){
               err, err == KV_EUNAVAILABLE || err == KV_ETOOBIG ||
                        (err == KV_ENOSPC && refresh->full != s->replica->cluster->self)});
}

/* Starts a refresh: a Paxos round that decides a key's value again. The first refresh of a key may
 * instead return a decided version for this node to copy. The copy is stored under this node's
 * current tombstone generation, which is safe because no tombstone collection ends without this
 * node. */
static int refresh(key_repair *m)
{
    kvi_replica *r = m->sync->replica;

    m->generation = kvi_generations_floor(&r->generations, m->token);
    m->refresh = (kvi_refresh){.space = m->space,
                               .key = kvi_buf_slice(&m->key),
                               .patient = m->sync->purpose == KVI_EXCHANGE_REGULAR,
                               .moves = m->sync->purpose > KVI_EXCHANGE_REPAIR,
                               .copy = m->theirs.len == 0 ? &m->theirs : NULL,
                               .done = refreshed};
    return r->proposer.refresh(r->proposer.user, &m->refresh);
}

/* --- starting -------------------------------------------------------------------------------- */

bool kvi_key_repair_admit(kvi_exchange *s, uint32_t space, uint64_t bytes)
{
    if (s->repair_count > 0 && s->all->key_repair_bytes >= s->all->bytes_max / 2)
        return false;
    if (s->repair_count >= REFRESHES_MAX && !s->copying &&
        kvi_cluster_is_strong(s->replica->cluster, space))
        return false;
    return s->repair_bytes < kvi_exchange_allowed(s) && kvi_exchange_admit(s->all, bytes);
}

int kvi_key_repair_begin(kvi_exchange *s, uint32_t space, uint64_t token, kvi_slice key,
                         uint64_t bytes, bool there)
{
    const kvi_mem *mem = s->replica->mem;
    key_repair *m = kvi_mem_zalloc(mem, 1, sizeof *m);
    int err;

    if (!m)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to repair a key");
    m->sync = s;
    m->space = space;
    m->token = token;
    m->bytes = bytes;
    m->generation = KVI_GENERATION_FRESH;
    s->repair_count++;
    s->repair_bytes += bytes + REPAIR_OVERHEAD;
    s->all->key_repair_bytes += bytes + REPAIR_OVERHEAD;
    kvi_list_init(&m->turn);
    kvi_buf_init(&m->key, mem);
    kvi_buf_init(&m->theirs, mem);
    kvi_object_init(&m->incoming, mem);
    err = kvi_buf_set(&m->key, key.data, key.len);
    if (!err && is_register(m) && !s->copying) {
        kvi_list_push_back(&s->all->refreshing, &m->turn);
        err = rival_of(m) ? KV_OK : refresh(m);
    } else if (!err) {
        err = there ? kvi_exchange_request_begin(s, &m->request, &READ_OPS) : merge(m);
    }
    if (err)
        free_repair(m);
    return err;
}
