/*
 * Get, put, delete, add and touch in a standalone store. They call the engine directly, in the
 * caller's thread.
 *
 * A write with a condition or a context takes a precondition on the key, reads the current version,
 * checks the condition, and writes under the precondition. If another write to the key intervened,
 * the engine returns KVI_STALE and all steps are repeated. An *update*, which is an addition or a
 * touch, does the same, and derives its entry from the value that it has read. The precondition of
 * a touch also ends when that value expires, so that a touch that a write stall has delayed cannot
 * revive an expired value.
 *
 * A durable update is readable before its sync, like a submitted write. Otherwise the next update
 * of the key would wait for that sync, and no two could share one. But only writes may act on an
 * unsynced version without waiting. A call that has read an unsynced version answers only after the
 * sync. If such a call also writes, its own write is durable, too.
 */
#include "api/check.h"
#include "api/dropped.h"
#include "api/expiry.h"
#include "api/key.h"
#include "api/key_op.h"
#include "api/result.h"
#include "api/wait.h"
#include "engine/lsm/condition.h"
#include "system/base/error.h"
#include "system/base/number.h"

/* --- reading ------------------------------------------------------------------------------ */

#define NOTHING_EXPIRES INT64_MIN

/** Reads the value that g asks for, if it has not expired. Unless g specifies a time,
 *  expiry is checked here instead of in the engine, so that the clock is read only for values that
 *  can expire. */
static int find(const kv *db, const kvi_lsm_get *g, kvi_buf *copy, kvi_lsm_value *out)
{
    kvi_api_store *s = db->store;
    int err = kvi_lsm_get_value(s->lsm, g, copy, out);
    int64_t now_ms;

    if (err || KVI_LIKELY(out->expires_ms == 0) || g->now_ms != NOTHING_EXPIRES)
        return err;
    now_ms = kvi_lsm_now_ms(s->lsm);
    if (out->expires_ms > now_ms)
        return KV_OK;
    kvi_lsm_value_release(out);
    /* Another thread may have renewed the value between the read and the check of its expiry. */
    return kvi_lsm_get_value(s->lsm, &(kvi_lsm_get){g->key, g->seq, now_ms, g->memory_only}, copy,
                             out);
}

static const kvi_api_version NO_VERSION = {0, 0};

/* --- get ---------------------------------------------------------------------------------- */

/** Returns KV_OK if the key has a value. */
static int find_presence(const kv *db, const kvi_lsm_get *g, uint64_t *sync_seq)
{
    kvi_lsm_value v;
    int err = find(db, g, NULL, &v);
    uint64_t unsynced = kvi_api_unsynced_version(db->store, err, &v);

    if (err == KV_ENOTFOUND)
        err = kvi_api_not_found(db, g->seq, g->memory_only);
    return kvi_api_answer_after_sync(db->store, err, unsynced, sync_seq);
}

/** Reads the key into result. If result is NULL, only checks that the key has a value. The old
 *  value in result is released first, because two values of the maximum size would take a quarter
 *  of the memory budget. */
static int read_key(kv *db, const kvi_lsm_get *g, kv_result *result, uint64_t *sync_seq)
{
    kvi_lsm_value v;
    kvi_api_version version = NO_VERSION;
    uint64_t unsynced;
    int err;

    if (!result)
        return find_presence(db, g, sync_seq);
    kvi_api_result_clear(result);
    err = find(db, g, &result->held->copy, &v);
    if (err == KV_ENOTFOUND)
        err = kvi_api_not_found(db, g->seq, g->memory_only);
    if (err && err != KV_ENOTFOUND)
        return err;
    unsynced = kvi_api_unsynced_version(db->store, err, &v);
    if (!err) {
        kvi_api_take_version(db->store, &v.data, &v.seq);
        version = kvi_api_version_of(db->store, g->key, v.seq, v.data, v.expires_ms);
        kvi_api_result_set_value(result, db->store, &v);
    }
    kvi_api_result_set_context(result, db, g->key, version);
    return kvi_api_answer_after_sync(db->store, err, unsynced, sync_seq);
}

int kvi_api_ordered_get(kv *db, const kvi_api_key_op *ask, uint8_t memory_only, kv_result *result,
                        uint64_t *sync_seq)
{
    const kv_snap *snap = ask->op ? ask->op->snapshot : NULL;
    uint64_t seq = snap ? snap->view.seq : KVI_LSM_SEQ_LATEST;
    int64_t now_ms = snap ? snap->view.now_ms : NOTHING_EXPIRES;
    kvi_api_key key;
    int err = kvi_api_result_prepare(result, db->store);

    if (!err)
        err = kvi_api_key_init(&key, db, ask->key);
    if (err)
        return err;
    err = read_key(db, &(kvi_lsm_get){kvi_api_key_slice(&key), seq, now_ms, memory_only}, result,
                   sync_seq);
    kvi_api_key_deinit(&key, db);
    return err;
}

/* --- put, delete, add and touch ----------------------------------------------------------- */

/** An addition to a number, or a touch (a renewal of the TTL), that is in progress. */
typedef struct update {
    bool touches;
    int64_t delta;
    uint64_t ttl_ms; /* TTL of a touch, or of an addition that creates the key; 0: none */
    /* The put to write: it receives the sum, or the value that a touch has read. */
    kvi_lsm_op *entry;
    /* A blocking call syncs up to this sequence number after the write; 0: no sync. */
    uint64_t sync_seq;
    kvi_number sum;
    /* The value that a touch has read and will write back. */
    kvi_lsm_value touched;
    kvi_buf copy; /* holds a copy of the value in `touched`, unless the value is pinned */
} update;

/** The condition and the version that a conditional write requires of its key. */
typedef struct demand {
    uint8_t condition;
    bool has_context;
    kvi_api_version version; /* valid if has_context */
    /* output: the sequence number to sync so that the version read is durable; 0: no sync is
     * needed. */
    uint64_t unsynced;
} demand;

static int demand_of(const kv *db, kvi_slice key, const kv_op *op, demand *out)
{
    *out = (demand){KV_ALWAYS, false, NO_VERSION, 0};
    if (!op)
        return KV_OK;
    out->condition = op->condition;
    out->has_context = op->context.len > 0;
    return out->has_context ? kvi_api_context_open(db, key, op->context, &out->version) : KV_OK;
}

int kvi_api_ordered_check_context(const kv *db, const kvi_api_key_op *ask)
{
    kvi_api_key key;
    demand unused;
    int err;

    if (!ask->op || ask->op->context.len == 0)
        return KV_OK;
    err = kvi_api_key_init(&key, db, ask->key);
    if (err)
        return err;
    err = demand_of(db, kvi_api_key_slice(&key), ask->op, &unused);
    kvi_api_key_deinit(&key, db);
    return err;
}

static int judge(const demand *d, kvi_api_version now)
{
    int err = kvi_condition_check(d->condition, now.seq != 0);

    if (!err && d->has_context && !kvi_api_version_eq(now, d->version))
        return kvi_condition_context_error();
    return err;
}

/** Computes the sum of an addition, and fills in the entry to write. found: the key's current
 *  value; NULL: the key has none. */
static int compute(const kv *db, update *a, const kvi_lsm_value *found)
{
    kvi_lsm_op *entry = a->entry;
    int err = kvi_number_add(found ? &found->data : NULL, a->delta, &a->sum);

    if (err)
        return err;
    entry->value = kvi_number_text(&a->sum);
    entry->expires_ms = found ? found->expires_ms : 0;
    entry->kind = entry->expires_ms ? KVI_KIND_PUT_EXPIRING : KVI_KIND_PUT;
    if (!found && a->ttl_ms > 0)
        kvi_api_set_expiry(db->store, entry, a->ttl_ms, kvi_lsm_now_ms(db->store->lsm));
    return KV_OK;
}

/** Builds the entry that a kv_touch() writes. `found` is the key's current value; NULL: the key has
 *  none. On success, u has taken over the value's pin and its copy. */
static int renew(const kv *db, update *u, kvi_lsm_value *found, kvi_buf *copy)
{
    kvi_lsm_op *entry = u->entry;
    /* Check the size of the stored value again: it may have been written under a larger memory
     * budget, which allows larger values. */
    int err = found ? kvi_api_check_value(db->store, found->data) : kvi_condition_touch_error();

    if (err)
        return err;
    u->touched = *found;
    found->unpin = NULL;
    u->copy = *copy;
    kvi_buf_init(copy, db->store->env.mem);
    *entry = (kvi_lsm_op){KVI_KIND_PUT, entry->key, u->touched.data, 0};
    if (u->ttl_ms > 0)
        kvi_api_set_expiry(db->store, entry, u->ttl_ms, kvi_lsm_now_ms(db->store->lsm));
    return KV_OK;
}

/** Releases the value that a touch has read, if there is one. */
static void release_touched(update *u)
{
    kvi_lsm_value_release(&u->touched);
    u->touched = (kvi_lsm_value){.unpin = NULL};
    kvi_buf_deinit(&u->copy);
}

/** Reads the key, and checks the preconditions d. If u is not NULL, also computes the entry that
 *  the update u will write. After KV_ECONFLICT, a non-NULL `current` receives the value that was
 *  read. After any other outcome, `current` keeps its contents, which may be the value to write. */
static int examine(kv *db, kvi_slice key, demand *d, update *u, kv_result *current)
{
    kvi_api_version now = NO_VERSION;
    kvi_lsm_value v;
    kvi_buf copy;
    bool found;
    int err;

    if (u)
        release_touched(u);
    kvi_buf_init(&copy, current ? &current->held->mem : db->store->env.mem);
    err = find(db, &(kvi_lsm_get){key, KVI_LSM_SEQ_LATEST, NOTHING_EXPIRES, false}, &copy, &v);
    d->unsynced = kvi_api_unsynced_version(db->store, err, &v);
    found = !err;
    if (found)
        now = kvi_api_version_of(db->store, key, v.seq, v.data, v.expires_ms);
    if (found || err == KV_ENOTFOUND)
        err = judge(d, now);
    if (!err && u)
        err =
            u->touches ? renew(db, u, found ? &v : NULL, &copy) : compute(db, u, found ? &v : NULL);
    if (err == KV_ECONFLICT && current) {
        kvi_api_result_clear(current);
        kvi_buf_swap(&current->held->copy, &copy);
        if (found)
            kvi_api_result_set_value(current, db->store, &v);
        kvi_api_result_set_context(current, db, key, now);
    } else if (found) {
        kvi_lsm_value_release(&v);
    }
    kvi_buf_deinit(&copy);
    return err;
}

KVI_NOINLINE static int write_demanding(kv *db, kvi_lsm_write *w, kvi_api_deferred_write *later,
                                        demand *d, update *u, kv_result *current)
{
    kvi_slice key = w->ops[0].key;

    w->conditional = true;
    for (unsigned tries = 0; tries < KVI_API_TRIES_MAX; tries++) {
        int err = kvi_api_precondition(db->store, key, &w->precondition);

        if (!err)
            err = examine(db, key, d, u, current);
        w->synced_later |= d->unsynced > 0 && !w->synced;
        if (!err && u)
            w->precondition.expires_ms = u->touched.expires_ms;
        if (!err)
            err = kvi_api_write_or_try(db->store, w, later);
        if (err != KVI_STALE)
            return err;
    }
    return kvi_api_conflict_error();
}

/** Writes one entry. Its key includes the keyspace prefix. u is the read-modify-write update that
 *  fills in the entry, or NULL. */
static int write_entry(kv *db, const kvi_lsm_op *entry, update *u, const kv_op *op,
                       kvi_api_deferred_write *later, kv_result *result, uint64_t *sync_seq)
{
    kvi_api_store *s = db->store;
    uint8_t durability = kvi_api_durability(s, op);
    kvi_lsm_write own = {0}, *w = later ? &later->write : &own;
    kvi_api_version version = NO_VERSION;
    demand d;
    int err;

    w->ops = entry;
    w->count = 1;
    w->synced = !sync_seq && durability == KV_DISK;
    w->synced_later = sync_seq && durability == KV_DISK;
    err = demand_of(db, entry->key, op, &d);
    if (err)
        return err;
    if (d.condition != KV_ALWAYS || d.has_context || u)
        err = write_demanding(db, w, later, &d, u,
                              op && (op->flags & KV_RETURN_CURRENT) ? result : NULL);
    else
        err = kvi_api_write_or_try(s, w, later);
    if (err != KVI_PENDING)
        err = kvi_api_answer_after_sync(s, err,
                                        err               ? d.unsynced
                                        : w->synced_later ? w->last_seq
                                                          : 0,
                                        sync_seq);
    if (err || !result)
        return err;
    /* The version is computed first, because the value may point into the result that is cleared
     * below. */
    if (entry->kind != KVI_KIND_DELETE)
        version = kvi_api_version_of(s, entry->key, w->last_seq, entry->value, entry->expires_ms);
    kvi_api_result_clear(result);
    kvi_api_result_set_context(result, db, entry->key, version);
    result->durability = durability;
    return KV_OK;
}

/** Writes the entry for a counter addition or a touch. The caller has set only the key of
 *  `entry`. */
KVI_NOINLINE static int write_update(kv *db, const kvi_api_key_op *ask, kvi_lsm_op *entry,
                                     kvi_api_deferred_write *later, kv_result *result,
                                     uint64_t *sync_seq)
{
    update u = {.touches = ask->call == KV_REQUEST_TOUCH,
                .delta = ask->call == KV_REQUEST_ADD ? kvi_number_delta(ask->value) : 0,
                .ttl_ms = kvi_api_ttl(db, ask->op),
                .entry = entry};
    int err;

    kvi_buf_init(&u.copy, db->store->env.mem);
    err = write_entry(db, entry, &u, ask->op, later, result, sync_seq ? sync_seq : &u.sync_seq);
    release_touched(&u);
    err = kvi_api_answer_after_sync(db->store, err, u.sync_seq, NULL);
    if (!err && result)
        result->sum = u.sum.value;
    if (err == KV_ENOTFOUND)
        kvi_api_result_clear(result);
    return err;
}

int kvi_api_ordered_write(kv *db, const kvi_api_key_op *ask, kvi_api_deferred_write *later,
                          kv_result *result, uint64_t *sync_seq)
{
    kvi_lsm_op entry = {KVI_KIND_DELETE, {NULL, 0}, ask->value, 0};
    kvi_api_key key;
    int err;

    err = kvi_api_result_prepare(result, db->store);
    if (!err)
        err = kvi_api_key_init(&key, db, ask->key);
    if (err)
        return err;
    entry.key = kvi_api_key_slice(&key);
    if (ask->call == KV_REQUEST_PUT) {
        uint64_t ttl_ms = kvi_api_ttl(db, ask->op);

        entry.kind = KVI_KIND_PUT;
        if (ttl_ms > 0)
            kvi_api_set_expiry(db->store, &entry, ttl_ms, kvi_lsm_now_ms(db->store->lsm));
    }
    if (ask->call == KV_REQUEST_PUT || ask->call == KV_REQUEST_DELETE)
        err = write_entry(db, &entry, NULL, ask->op, later, result, sync_seq);
    else
        err = write_update(db, ask, &entry, later, result, sync_seq);
    kvi_api_key_deinit(&key, db);
    return err;
}
