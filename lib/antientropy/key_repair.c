/*
 * Repairs one key that differs between this node and the peer; see exchange.h.
 *
 *   READ the peer's object -> merge it here (an update) -> APPLY the result on the peer, unless it
 *   has that already
 *
 * Afterwards both nodes have all versions that either had. For incoming partitions the last step is
 * left out. A failed repair is counted, and the next exchange finds the key again.
 *
 * Registers of strong keyspaces are not merged. The proposer of this node proposes the decided
 * version again, so that all replicas accept it (kvi_refresh).
 */
#include "antientropy/exchange.h"
#include "base/check.h"
#include "base/error.h"
#include "tombstones/gc_scan.h"

typedef struct key_repair {
    kvi_list link;
    kvi_exchange *sync;
    uint32_t space;
    uint64_t token, bytes;
    kvi_buf key, theirs;
    kvi_object incoming; /* theirs, decoded */
    uint64_t generation; /* of theirs */
    bool young, gained;
    bool updating; /* update or refresh is in progress */
    kvi_update update;
    kvi_refresh refresh; /* strong keyspaces */
    uint64_t id;         /* of the request in flight; 0: none */
    kvi_retry resend;
} key_repair;

/* --- the end --------------------------------------------------------------------------------- */

static void free_repair(key_repair *m)
{
    kvi_exchange *s = m->sync;
    const kvi_mem *mem = s->replica->mem;

    kvi_list_remove(&m->link);
    s->repair_count--;
    s->repair_bytes -= m->bytes;
    kvi_update_release(&m->update, mem);
    kvi_object_deinit(&m->incoming);
    kvi_buf_deinit(&m->key);
    kvi_buf_deinit(&m->theirs);
    kvi_mem_free(mem, m);
}

static void end(key_repair *m, int err)
{
    kvi_exchange *s = m->sync;

    s->counts.failed += err != KV_OK;
    free_repair(m);
    s->step_done(s, KV_OK);
}

bool kvi_key_repair_store_refuses(int err)
{
    return err == KV_EIO || err == KV_ENOSPC || err == KV_EUNAVAILABLE;
}

/* Ends a repair with err. If one of the two stores accepts no writes, aborts the exchange, because
 * it could repair no other key either. why: the error of that store. */
static void end_refused(key_repair *m, int err, int why)
{
    kvi_exchange *s = m->sync;

    end(m, err);
    if (kvi_key_repair_store_refuses(why) && s->peer && !s->err)
        s->step_done(s, err);
}

void kvi_key_repair_drop_waiting(kvi_exchange *s)
{
    kvi_list *next;

    for (kvi_list *l = s->key_repairs.next; l != &s->key_repairs; l = next) {
        key_repair *m = KVI_CONTAINER_OF(l, key_repair, link);

        next = l->next;
        if (!m->updating)
            free_repair(m);
    }
}

/* --- requests -------------------------------------------------------------------------------- */

static bool is_merged(const key_repair *m)
{
    return m->update.items != NULL;
}

/* Before the merge: requests the peer's version. After it: sends the merged version to the peer. */
static int send_question(key_repair *m)
{
    kvi_replica *r = m->sync->replica;
    kvi_slice key = kvi_buf_slice(&m->key);
    kvi_wire_message ask = {
        .kind = KVI_WIRE_READ,
        .u.read = {.id = m->id, .space = m->space, .token = m->token, .key = key}};
    int err = KV_OK;

    if (is_merged(m)) {
        kvi_wire_object object = {m->space, key, kvi_buf_slice(&m->update.items[0].bytes)};

        err = kvi_apply_send(r, m->sync->peer, m->id, m->token, m->update.generation, &object);
    } else {
        r->effects->ops->send(r->effects, m->sync->peer, &ask);
    }
    kvi_retry_sent(&m->resend, KVI_EXCHANGE_BACKOFF, r->cluster, m->sync->peer);
    return err;
}

static int ask(key_repair *m)
{
    m->id = kvi_replica_new_id(m->sync->replica);
    kvi_retry_reset(&m->resend);
    return send_question(m);
}

static key_repair *find(const kvi_exchange *s, uint64_t id)
{
    KVI_LIST_EACH(l, &s->key_repairs) {
        key_repair *m = KVI_CONTAINER_OF(l, key_repair, link);

        if (m->id == id && id != 0)
            return m;
    }
    return NULL;
}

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

/* Returns true if the difference probably comes from a tombstone collection that is removing the
 * key everywhere: either one node has a tombstone and the other nothing, or both have the same
 * siblings but different version vectors. Then the key is left as it is, so that it does not spread
 * again. Never true while the ring changes: then nothing is collected, but a node may have just
 * received the generation of another one, and new owners need everything that the old ones have.
 * Nor for orphaned data, which is deleted after the exchange. */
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

int kvi_key_repair_merge(const kvi_exchange *s, kvi_update_item *item, const kvi_object *theirs,
                         bool *young)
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
    if (!m->young)
        err = kvi_key_repair_merge(m->sync, &u->items[0], &m->incoming, &m->young);

    m->gained = u->items[0].changed;
    return err;
}

static void merge_done(kvi_update *u, int err)
{
    key_repair *m = u->user;
    kvi_exchange *s = m->sync;
    kvi_slice now = kvi_buf_slice(&u->items[0].bytes);
    bool lacks = now.len > 0 && !kvi_slice_eq(now, kvi_buf_slice(&m->theirs)); /* the peer */

    m->updating = false;
    if (err == KV_ECANCELED)
        s->replica->closing = true;
    if (m->generation < kvi_generations_floor(&s->replica->generations, m->token))
        kvi_generations_send(&s->replica->generations, s->peer, m->token);
    s->counts.received += !err && m->gained;
    s->counts.bytes += !err && m->gained ? m->theirs.len : 0;
    s->counts.young += !err && m->young;
    lacks = lacks && !err && !s->err && !m->young && s->purpose != KVI_EXCHANGE_INCOMING;
    if (lacks)
        err = ask(m);
    if (!lacks || err)
        end_refused(m, err, err);
}

static int merge(key_repair *m)
{
    kvi_replica *r = m->sync->replica;
    int err =
        m->theirs.len > 0 ? kvi_apply_decode(r, &m->incoming, kvi_buf_slice(&m->theirs)) : KV_OK;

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
    m->updating = true;
    kvi_update_begin(r->updates, &m->update);
    return KV_OK;
}

/* --- answers --------------------------------------------------------------------------------- */

void kvi_key_repair_answered(kvi_exchange *s, const kvi_wire_read_answer *answer)
{
    key_repair *m = find(s, answer->id);
    int err;

    if (!m || is_merged(m))
        return;
    m->id = 0;
    err = answer->err ? KV_EUNAVAILABLE : KV_OK;
    if (!err)
        err = kvi_buf_set(&m->theirs, answer->object.data, answer->object.len);
    if (m->theirs.len > 0)
        m->generation = answer->generation;
    kvi_generations_adopt(&s->replica->generations, m->token, answer->generation);
    if (!err)
        err = merge(m);
    if (err)
        end(m, err);
}

void kvi_key_repair_acked(kvi_exchange *s, const kvi_wire_apply_ack *ack)
{
    key_repair *m = find(s, ack->id);

    if (!m || !is_merged(m))
        return;
    m->id = 0;
    s->counts.sent += ack->err == KV_OK;
    end_refused(m, ack->err ? KV_EUNAVAILABLE : KV_OK, ack->err);
}

/* --- strong keyspaces ------------------------------------------------------------------------- */

static void refreshed(kvi_refresh *refresh)
{
    key_repair *m = KVI_CONTAINER_OF(refresh, key_repair, refresh);

    m->updating = false;
    if (refresh->err == KV_ECANCELED)
        m->sync->replica->closing = true;
    m->sync->counts.received += refresh->wrote;
    m->sync->counts.bytes += refresh->wrote ? m->bytes : 0;
    end(m, refresh->err);
}

static int refresh(key_repair *m)
{
    kvi_replica_proposer *proposer = &m->sync->replica->proposer;
    int err;

    m->refresh = (kvi_refresh){.space = m->space,
                               .key = kvi_buf_slice(&m->key),
                               .patient = m->sync->purpose == KVI_EXCHANGE_REGULAR,
                               .done = refreshed};
    err = proposer->refresh(proposer->user, &m->refresh);
    m->updating = err == KV_OK;
    return err;
}

/* --- starting and resending ------------------------------------------------------------------ */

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
    kvi_list_push_back(&s->key_repairs, &m->link);
    s->repair_count++;
    s->repair_bytes += bytes;
    kvi_buf_init(&m->key, mem);
    kvi_buf_init(&m->theirs, mem);
    kvi_object_init(&m->incoming, mem);
    err = kvi_buf_set(&m->key, key.data, key.len);
    if (!err && kvi_cluster_is_strong(s->replica->cluster, space))
        err = refresh(m);
    else if (!err)
        err = there ? ask(m) : merge(m);
    if (err)
        free_repair(m);
    return err;
}

/* Returns the first repair whose answer is overdue; NULL: none. */
static key_repair *late(const kvi_exchange *s)
{
    const kvi_cluster *c = s->replica->cluster;

    KVI_LIST_EACH(l, &s->key_repairs) {
        key_repair *m = KVI_CONTAINER_OF(l, key_repair, link);

        if (m->id && kvi_retry_is_overdue(&m->resend, c, s->peer, m->id))
            return m;
    }
    return NULL;
}

void kvi_key_repair_tick(kvi_exchange *s)
{
    key_repair *m;

    while (s->peer && !s->err && (m = late(s)) != NULL)
        if (m->resend.tries >= KVI_EXCHANGE_SENDS || send_question(m))
            end(m, KV_EUNAVAILABLE);
}

uint64_t kvi_key_repair_deadline(const kvi_exchange *s)
{
    uint64_t due = UINT64_MAX;

    KVI_LIST_EACH(l, &s->key_repairs) {
        const key_repair *m = KVI_CONTAINER_OF(l, key_repair, link);

        if (m->id)
            due = kvi_min_u64(due, m->resend.due_ns);
    }
    return due;
}
