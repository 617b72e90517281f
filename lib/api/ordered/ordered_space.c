/*
 * The keyspaces of a standalone store: maps each name to a key prefix and a policy, which are
 * recorded in the store itself (keyspace_format.h).
 *
 * 1. A keyspace's record is written once and never changes. It is written atomically with the id
 *    counter by one conditional write, as durably as the store can. A drop deletes the record in
 *    the same way, together with the keys.
 * 2. A keyspace is used only after its record is readable. The log preserves the order of writes,
 *    so after a crash no entry of a keyspace exists without its record.
 * 3. A KV_SERIALIZABLE member reads the records from a snapshot of the commit log, and writes them
 *    through that log. The member keeps no second copy of the records, because other members repair
 *    damaged ones.
 *
 * Any thread.
 */
#include "api/check.h"
#include "api/layout.h"
#include "api/ordered/ordered.h"
#include "api/ordered/watch_feed.h"
#include "api/space_use.h"
#include "api/wait.h"
#include "engine/sstable/table.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

#define SPACES_MAX 65535u /* limit of named keyspaces */

typedef kvi_api_space_record record;

/** The keys of the record that describes a keyspace, and of that record's redundant copy. If no
 *  keyspace name is given, they are the two keys of the counter of keyspace ids. */
typedef struct own_key {
    uint8_t data[2][KVI_API_PREFIX_MAX + 1 + KVI_API_NAME_MAX];
    kvi_slice own, copy;
    uint64_t seq; /* the sequence number at which the keys are read */
} own_key;

static kvi_slice make_key(const kvi_api_store *s, uint8_t *p, uint32_t space, char what,
                          kvi_slice name)
{
    size_t len = kvi_api_put_prefix(s, p, space);

    p[len++] = (uint8_t)what;
    if (name.len > 0)
        memcpy(p + len, name.data, name.len);
    return kvi_slice_of(p, len + name.len);
}

static void own_key_make(const kvi_api_store *s, own_key *k, char what, kvi_slice name,
                         uint64_t seq)
{
    k->own = make_key(s, k->data[0], KVI_KEYSPACE_OWN, what, name);
    k->copy = make_key(s, k->data[1], KVI_KEYSPACE_COPIES, what, name);
    k->seq = seq;
}

/** Reads a record of len bytes, or its second copy, into out. Returns KV_ENOTFOUND if it is
 *  missing, or the reason why it is invalid. Sets *lost if the disk has damaged it. *seq receives
 *  the sequence number of its write, or 0. */
static int read_one(kvi_api_store *s, const own_key *key, bool of_copy, uint8_t *out, size_t len,
                    bool *lost, uint64_t *seq)
{
    kvi_lsm_get g = {of_copy ? key->copy : key->own, key->seq, 0, false};
    kvi_lsm_value v = {.seq = 0};
    kvi_buf copy;
    int err;

    kvi_buf_init(&copy, s->env.mem);
    err = kvi_lsm_get_value(s->lsm, &g, &copy, &v);
    *lost = kvi_sst_is_damage(err);
    if (!err)
        kvi_api_take_version(s, &v.data, &v.seq);
    *seq = v.seq;
    if (!err) {
        const uint8_t *p = v.data.data;

        if (v.data.len < 1 ||
            (p[KVI_KEYSPACE_VERSION_AT] == KVI_KEYSPACE_VERSION && v.data.len != len))
            err = kvi_error_set(KV_ECORRUPT,
                                "the record of a keyspace is corrupt: it has %zu bytes, not %zu",
                                v.data.len, len);
        else if (p[KVI_KEYSPACE_VERSION_AT] != KVI_KEYSPACE_VERSION)
            err = kvi_error_set(
                KV_EFORMAT, "the record of a keyspace has version %u, but this libkv supports %u",
                p[KVI_KEYSPACE_VERSION_AT], KVI_KEYSPACE_VERSION);
        else
            memcpy(out, p, len);
        kvi_lsm_value_release(&v);
    }
    kvi_buf_deinit(&copy);
    return err;
}

/** Returns whether the store keeps a second copy of each keyspace's metadata record. Checks only
 *  the default keyspace: if its record has a copy, all records have one. */
static bool has_copies(kvi_api_store *s)
{
    uint8_t value[KVI_KEYSPACE_RECORD_LEN];
    own_key first;
    uint64_t seq;
    bool lost;

    own_key_make(s, &first, KVI_KEYSPACE_RECORD_KEY, kvi_slice_of(NULL, 0), KVI_LSM_SEQ_LATEST);
    return read_one(s, &first, true, value, sizeof value, &lost, &seq) == KV_OK;
}

/** Reads a metadata record. Falls back to the record's backup copy if the record is damaged, or if
 *  a salvage has restored an older version of it. */
static int own_read(kvi_api_store *s, const own_key *key, uint8_t *out, size_t len)
{
    uint8_t other[KVI_KEYSPACE_RECORD_LEN];
    uint64_t own_seq, copy_seq;
    bool lost, copy_lost;
    int copy = read_one(s, key, true, other, len, &copy_lost, &copy_seq);
    int err = read_one(s, key, false, out, len, &lost, &own_seq);

    /* One write stores the record and its copy, and gives the copy the next sequence number. So the
     * record is outdated only if the copy's sequence number is ahead by more than one. */
    if (!lost && (copy || copy_seq <= own_seq + 1))
        return err;
    if (!copy)
        memcpy(out, other, len);
    if (!copy || (copy == KV_ENOTFOUND && has_copies(s)))
        return copy;
    /* The copy did not help. Read the original record again, only to set its error detail. */
    return read_one(s, key, false, out, len, &lost, &own_seq);
}

static int record_read(kvi_api_store *s, const own_key *key, record *out)
{
    uint8_t p[KVI_KEYSPACE_RECORD_LEN];
    int err = own_read(s, key, p, sizeof p);
    uint64_t ttl_ms;

    if (err)
        return err;
    ttl_ms = kvi_get_u64(p + KVI_KEYSPACE_TTL_AT);
    if (ttl_ms > KV_TTL_MAX && ttl_ms != KV_TTL_NONE)
        return kvi_error_set(
            KV_ECORRUPT, "the record of a keyspace is corrupt: its time to live is out of range");
    out->id = kvi_get_u32(p + KVI_KEYSPACE_ID_AT);
    out->ttl_ms = ttl_ms;
    return KV_OK;
}

int kvi_api_space_record_read(kvi_api_store *s, kvi_slice name, uint64_t seq, record *out)
{
    own_key key;

    if (name.len > KVI_API_NAME_MAX)
        return kvi_error_set(
            KV_ECORRUPT, "the record of a keyspace is corrupt: its name has %zu bytes", name.len);
    own_key_make(s, &key, KVI_KEYSPACE_RECORD_KEY, name, seq);
    return record_read(s, &key, out);
}

/** Finds the highest keyspace id in use: the id of the last named keyspace that has a key or, if
 *  there is none, that of the default keyspace. */
static int last_used(kvi_api_store *s, uint32_t *id)
{
    uint8_t from[KVI_API_PREFIX_MAX], to[KVI_API_PREFIX_MAX];
    const kvi_lsm_bounds named = {{from, kvi_api_put_prefix(s, from, KVI_KEYSPACE_NAMED)},
                                  {to, kvi_api_put_prefix(s, to, KVI_KEYSPACE_COPIES)}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = kvi_lsm_iter_open(s->lsm, &named, KVI_LSM_SEQ_LATEST, &it);

    *id = KVI_KEYSPACE_DEFAULT;
    if (err)
        return err;
    err = kvi_lsm_iter_prev(it, &e);
    if (!err)
        *id = kvi_keyspace_id(e.key);
    kvi_lsm_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/** Reads the next free keyspace id. No id may be reused, but a salvage may have lost the counter or
 *  restored an older one. So the ids in the stored keys are checked too. */
static int counter_read(kvi_api_store *s, const own_key *key, uint32_t *next)
{
    uint8_t p[KVI_KEYSPACE_COUNTER_LEN];
    int err = own_read(s, key, p, sizeof p);
    uint32_t last;

    if (err && err != KV_ENOTFOUND)
        return err;
    *next = err ? KVI_KEYSPACE_NAMED : kvi_get_u32(p + KVI_KEYSPACE_ID_AT);
    /* In a KV_SERIALIZABLE member, the counter of keyspace ids is always up to date, because the
     * member's data is never salvaged in part. That data consists of whole commits, or else is
     * transferred again. */
    if (s->traits.copies_log)
        return KV_OK;
    err = last_used(s, &last);
    if (!err && last >= *next)
        *next = last + 1;
    /* Ignore damage that the search for the last used id has met. A salvage would have removed that
     * damage, so no salvage has run, and the stored id counter is current. */
    return kvi_sst_is_damage(err) ? KV_OK : err;
}

/** Writes the record of a new keyspace through the commit log. On entry, r->id is the keyspace id
 *  counter as read from the snapshot; this function may raise it. KVI_STALE: another keyspace was
 *  created concurrently. */
static int record_commit(kvi_api_store *s, kvi_slice name, const own_key *counter_key,
                         const kv_snap *snap, record *r)
{
    uint8_t unused[KVI_KEYSPACE_COUNTER_LEN];
    const uint32_t counter = r->id;
    kvi_api_space_change change;
    uint64_t version;
    bool lost;
    int err = read_one(s, counter_key, false, unused, sizeof unused, &lost, &version);

    if (err && err != KV_ENOTFOUND)
        return err;
    r->id = kvi_api_space_next_id(counter, version, s->layout->log_position(snap));
    kvi_api_space_creation(&change, name, r, counter);
    err = s->layout->log_write(s, &change.writes, NULL, NULL);
    return err == KV_ECONFLICT ? KVI_STALE : err;
}

/** Writes the record of a new keyspace under a precondition on the id counter. For a named
 *  keyspace, also writes the counter. KVI_STALE: another keyspace was created concurrently. */
static int record_write(kvi_api_store *s, const own_key *record_key, const own_key *counter_key,
                        const record *r, const kvi_lsm_precondition *precondition)
{
    uint8_t value[KVI_KEYSPACE_RECORD_LEN], counter[KVI_KEYSPACE_COUNTER_LEN];
    kvi_lsm_op ops[] = {
        {KVI_KIND_PUT, record_key->own, {value, sizeof value}, 0},
        {KVI_KIND_PUT, record_key->copy, {value, sizeof value}, 0},
        {KVI_KIND_PUT, counter_key->own, {counter, sizeof counter}, 0},
        {KVI_KIND_PUT, counter_key->copy, {counter, sizeof counter}, 0},
    };
    kvi_lsm_write w = {.ops = ops,
                       .count = r->id == KVI_KEYSPACE_DEFAULT ? 2 : 4,
                       .conditional = true,
                       .needed = true,
                       .precondition = *precondition};
    int err;

    (void)kvi_api_space_record_encode(value, r);
    counter[KVI_KEYSPACE_VERSION_AT] = KVI_KEYSPACE_VERSION;
    kvi_put_u32(counter + KVI_KEYSPACE_ID_AT, r->id + 1);
    err = kvi_api_write(s, &w);
    if (!err && kvi_api_logged(s))
        err = kvi_api_sync(s, w.last_seq);
    return err;
}

static int count_named(void *count, const kvi_api_space_info *info)
{
    *(uint32_t *)count += *info->name != '\0';
    return KV_OK;
}

/* Keyspace ids are never reused. So while the new id is below the limit on keyspaces, there cannot
 * be too many. Only for a higher id must the keyspaces be counted. */
int kvi_api_space_check_limit(kvi_api_store *s, uint32_t id)
{
    uint32_t named = 0;
    int err;

    if (id - KVI_KEYSPACE_NAMED < SPACES_MAX)
        return KV_OK;
    if (id == KVI_KEYSPACE_COPIES)
        return kvi_error_set(KV_ETOOBIG, "the store has used up its fixed number of keyspace ids");
    err = s->layout->space_list(s, NULL, count_named, &named);
    if (!err && named >= SPACES_MAX)
        err = kvi_error_set(
            KV_ETOOBIG, "the store has %u keyspaces already, which is the fixed limit", SPACES_MAX);
    return err;
}

int kvi_api_space_check_policy(const kvi_api_space_record *r, kvi_slice name,
                               const kv_policy *policy)
{
    char text[KVI_KEY_TEXT_MAX];

    if (!policy || kvi_api_space_ttl(policy) == r->ttl_ms)
        return KV_OK;
    return kvi_error_set(
        KV_ECONFLICT,
        "the %s%s has another policy: kv_policy.ttl_ms (stored %llu, requested %llu); pass the "
        "stored policy or NULL; it cannot change, so set kv_op.ttl_ms in each put, or use a new "
        "keyspace",
        name.len ? "keyspace " : "default keyspace",
        name.len ? kvi_name_text(name, text, sizeof text) : "", (unsigned long long)r->ttl_ms,
        (unsigned long long)kvi_api_space_ttl(policy));
}

/** Logs that the policy of the default keyspace is lost. Nothing else is lost, because the rest of
 *  that keyspace's metadata record is constant. */
static void log_default_lost(const kvi_api_store *s, const kv_policy *policy)
{
    kvi_os_log(&s->env, KV_LOG_ERROR, "default-policy-lost",
               kvi_log_number("ttl_ms", kvi_api_space_ttl(policy)),
               kvi_log_text("error", kvi_error_detail()));
}

/** Makes one attempt to find or create the keyspace's record. KVI_STALE: another keyspace was
 *  created concurrently. */
static int record_find_or_make(kvi_api_store *s, kvi_slice name, const kv_policy *policy,
                               const kv_snap *snap, uint64_t seq, record *out)
{
    own_key record_key, counter_key;
    kvi_lsm_precondition precondition = {};
    bool lost;
    int err;

    own_key_make(s, &record_key, KVI_KEYSPACE_RECORD_KEY, name, seq);
    own_key_make(s, &counter_key, KVI_KEYSPACE_COUNTER_KEY, kvi_slice_of(NULL, 0), seq);
    err = s->traits.copies_log ? KV_OK : kvi_api_precondition(s, counter_key.own, &precondition);
    if (!err)
        err = record_read(s, &record_key, out);
    if (!err)
        return kvi_api_space_check_policy(out, name, policy);
    lost = err == KV_ECORRUPT && name.len == 0;
    if (lost)
        log_default_lost(s, policy);
    if (err == KV_ENOTFOUND && s->read_only && name.len > 0)
        return kvi_api_no_space_error(name);
    if (err == KV_ENOTFOUND && name.len > 0)
        err = counter_read(s, &counter_key, &out->id);
    if (err && err != KV_ENOTFOUND && !lost)
        return err;
    if (name.len == 0)
        out->id = KVI_KEYSPACE_DEFAULT;
    else if ((err = kvi_api_space_check_limit(s, out->id)) != KV_OK)
        return err;
    out->ttl_ms = kvi_api_space_ttl(policy);
    /* Write no record for the default keyspace in two cases: the store is read-only, or the record
     * is damaged and the application has not passed the policy. A read-only store may lack the
     * record after a crash before the record was written. */
    if (s->read_only || (lost && !policy))
        return KV_OK;
    if (s->traits.copies_log)
        return record_commit(s, name, &counter_key, snap, out);
    return record_write(s, &record_key, &counter_key, out, &precondition);
}

/** Waits until the records that describe the keyspaces can be read at *seq. *snap gets a reference
 *  or stays NULL. The caller passes *snap to end_reading(), also after a failure. */
static int begin_reading(kvi_api_store *s, kv_snap **snap, uint64_t *seq)
{
    int err = s->layout->await_snapshot(s, NULL, snap);

    *seq = *snap ? (*snap)->view.seq : KVI_LSM_SEQ_LATEST;
    return err;
}

static void end_reading(kv_snap *snap)
{
    if (snap)
        kvi_api_snap_unref(snap);
}

/** Initializes the handle of the keyspace called name, and creates the keyspace if it does not
 *  exist. */
static int handle_init(kv *db, kvi_api_store *s, kvi_slice name, const kv_policy *policy)
{
    record r = {0};
    int err = KVI_STALE;

    for (unsigned tries = 0; err == KVI_STALE && tries < KVI_API_TRIES_MAX; tries++) {
        kv_snap *snap = NULL;
        uint64_t seq;

        err = begin_reading(s, &snap, &seq);
        if (!err)
            err = record_find_or_make(s, name, policy, snap, seq, &r);
        end_reading(snap);
    }
    if (err == KVI_STALE)
        return kvi_api_conflict_error();
    if (err)
        return err;
    db->store = s;
    db->space = r.id;
    db->ttl_ms = r.ttl_ms;
    kvi_api_set_prefix(db);
    return KV_OK;
}

int kvi_api_space_open_default(kvi_api_store *s, const kv_policy *policy)
{
    return handle_init(&s->root, s, kvi_slice_of(NULL, 0), policy);
}

int kvi_api_ordered_space_open(kvi_api_store *s, const char *name, const kv_policy *policy,
                               kv **out)
{
    kvi_api_space_use *use;
    int err = kvi_api_space_use_begin(s, name, false, &use);

    if (err)
        return err;
    err = handle_init(&use->handle, s, kvi_slice_of(name, strlen(name)), policy);
    if (err)
        kvi_api_space_use_unref(use);
    else
        *out = &use->handle;
    return err;
}

int kvi_api_space_missing_error(kvi_slice name)
{
    char text[KVI_KEY_TEXT_MAX];

    return kvi_error_set(KV_ENOENT, "the store has no keyspace %s",
                         kvi_name_text(name, text, sizeof text));
}

/** Drops a keyspace through the commit log. Like any write to the keyspace, this fails if another
 *  node has dropped it. */
static int commit_drop(kvi_api_store *s, kvi_slice name, const record *r)
{
    kvi_api_space_change change;

    kvi_api_space_removal(&change, name, r);
    return s->layout->log_write(s, &change.writes, NULL, NULL);
}

/** Deletes a keyspace's record and its keys in one write. The counter of keyspace ids is not
 *  changed. */
static int drop_ordered(kvi_api_store *s, kvi_slice name, uint64_t seq)
{
    uint8_t from[KVI_API_PREFIX_MAX], to[KVI_API_PREFIX_MAX];
    kvi_lsm_op ops[3] = {{.kind = KVI_KIND_DELETE}, {.kind = KVI_KIND_DELETE}};
    kvi_lsm_write w = {.ops = ops, .count = 3, .needed = true};
    own_key key;
    record r;
    int err;

    own_key_make(s, &key, KVI_KEYSPACE_RECORD_KEY, name, seq);
    err = record_read(s, &key, &r);
    if (err == KV_ENOTFOUND)
        return kvi_api_space_missing_error(name);
    if (!err && (r.id < KVI_KEYSPACE_NAMED || r.id == KVI_KEYSPACE_COPIES))
        err = kvi_error_set(KV_ECORRUPT, "the record of a keyspace is corrupt: its id is reserved");
    if (err || s->traits.copies_log)
        return err ? err : commit_drop(s, name, &r);
    ops[0].key = key.own;
    ops[1].key = key.copy;
    ops[2] = (kvi_lsm_op){KVI_KIND_DELETE_RANGE,
                          {from, kvi_api_put_prefix(s, from, r.id)},
                          {to, kvi_api_put_prefix(s, to, r.id + 1)},
                          0};
    err = kvi_api_write(s, &w);
    if (!err)
        kvi_api_feeds_drop(s, ops[2].key, ops[2].value);
    return !err && kvi_api_logged(s) ? kvi_api_sync(s, w.last_seq) : err;
}

int kvi_api_ordered_space_drop(kvi_api_store *s, const char *name)
{
    kvi_api_space_use *drop;
    kv_snap *snap = NULL;
    uint64_t seq;
    int err = kvi_api_space_use_begin(s, name, true, &drop);

    if (err)
        return err;
    err = begin_reading(s, &snap, &seq);
    if (!err)
        err = drop_ordered(s, kvi_slice_of(name, strlen(name)), seq);
    end_reading(snap);
    kvi_api_space_use_unref(drop);
    return err;
}
