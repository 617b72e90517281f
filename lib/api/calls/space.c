/*
 * The public calls that open, drop and list keyspaces. They check their arguments, and call the
 * operations of the store's layout.
 */
#include "api/calls/space.h"

#include "api/check.h"
#include "api/order.h"
#include "api/policy.h"
#include "api/space_use.h"
#include "engine/lsm/condition.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

static int check_name(const kv *db, const char *name)
{
    int err = kvi_api_check_may_block(db);

    if (!err)
        err = kvi_api_check_not_null(name, "name");
    if (err)
        return err;
    if (!*name)
        return kvi_error_set(KV_EINVAL, "name is empty");
    if (strnlen(name, KVI_API_NAME_MAX + 1) > KVI_API_NAME_MAX)
        return kvi_error_set(KV_EINVAL, "name is longer than the limit of %u bytes",
                             KVI_API_NAME_MAX);
    return KV_OK;
}

int kv_space(kv *db, const char *name, const kv_policy *policy, kv **out)
{
    kv_policy own;
    int err;

    kvi_os_cancel_point();
    policy = KVI_CURRENT_STRUCT(policy, &own);
    err = check_name(db, name);
    if (!err)
        err = kvi_api_check_not_null(out, "out");
    /* A client refuses invalid fields before it waits to learn whether its cluster is
     * KV_SERIALIZABLE. */
    if (!err && policy && db->store->traits.data_is_remote)
        err = kvi_api_check_policy(policy, true);
    if (!err)
        err = kvi_api_learn_mode(db->store, NULL);
    if (!err && policy)
        err = kvi_api_check_named_policy(policy, kvi_api_hashes_keys(db->store),
                                         kvi_api_has_commit_log(db->store));
    if (err)
        return err;
    err = db->store->layout->space_open(db->store, name, policy, out);
    if (!err)
        kvi_api_borrow(db->store, KVI_API_LIVE_SPACES);
    return err;
}

void kvi_api_space_close(kv *space)
{
    kvi_api_store *s = space->store;

    if (space->use)
        kvi_api_space_use_unref(space->use);
    else
        kvi_api_space_handle_free(space, sizeof *space);
    kvi_api_end_borrow(s, KVI_API_LIVE_SPACES);
}

int kv_space_drop(kv *db, const char *name)
{
    int err = check_name(db, name);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_writable(db->store);
    if (!err)
        err = kvi_api_learn_mode(db->store, NULL);
    if (err)
        return err;
    kvi_api_follow(db->store, KVI_API_WRITES);
    return db->store->layout->space_drop(db->store, name);
}

/* --- lists ---------------------------------------------------------------------------------- */

#define LIST_STOPPED 1 /* a visitor returns this to end a list without an error */

static int take_first_policy(void *policy, const kvi_api_space_info *info)
{
    *(kv_policy *)policy = info->policy;
    return LIST_STOPPED;
}

int kvi_api_space_default_policy(kvi_api_store *s, kv_policy *out)
{
    int err = s->layout->space_list(s, NULL, take_first_policy, out);

    return err == LIST_STOPPED ? KV_OK : err;
}

kv kvi_api_space_reader(kvi_api_store *s, const kvi_api_space_info *info)
{
    kv db = {.store = s, .space = info->id};

    if (!s->traits.node_runs_calls)
        kvi_api_set_prefix(&db);
    return db;
}

/* --- kv_spaces() ---------------------------------------------------------------------------- */

/* A failed call must not change its output, so the keyspace entries are collected here until the
 * list is complete. */
typedef struct showing {
    size_t capacity; /* entries that fit into the caller's array */
    size_t named;    /* keyspaces listed so far */
    kvi_buf staged;  /* for each keyspace, its kv_policy followed by its NUL-terminated name */
} showing;

static int stage(void *user, const kvi_api_space_info *info)
{
    showing *w = user;
    int err;

    if (!*info->name || w->named++ >= w->capacity)
        return KV_OK;
    err = kvi_buf_append(&w->staged, &info->policy, sizeof info->policy);
    return err ? err : kvi_buf_append(&w->staged, info->name, strlen(info->name) + 1);
}

/** Copies one keyspace's policy and name from the buffer `staged` to *out. Returns how many bytes
 *  they take in that buffer. */
static size_t show(const uint8_t *staged, kv_space_info *out)
{
    kv_space_info shown = KV_SPACE_INFO_INIT;
    const char *name = (const char *)staged + sizeof(kv_policy);
    size_t name_bytes = strlen(name) + 1;
    kv_policy policy;

    memcpy(&policy, staged, sizeof policy);
    memcpy(shown.name, name, name_bytes);
    shown.ttl_ms = policy.ttl_ms;
    shown.n = policy.n;
    shown.r = policy.r;
    shown.w = policy.w;
    shown.mode = policy.mode;
    shown.conflict = policy.conflict;
    kvi_struct_copy_out(out, &shown);
    return sizeof policy + name_bytes;
}

int kv_spaces(kv *db, kv_space_info *spaces, size_t *count)
{
    showing w = {.named = 0};
    int err = kvi_api_check_may_block(db);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_not_null(count, "count");
    if (!err && spaces)
        err = kvi_api_check_array("kv_space_info", spaces, *count, sizeof *spaces);
    if (err)
        return err;
    w.capacity = spaces ? *count : 0;
    kvi_buf_init(&w.staged, db->store->env.mem);
    err = db->store->layout->space_list(db->store, NULL, stage, &w);
    for (size_t i = 0, at = 0; !err && spaces && at < w.staged.len; i++)
        at += show(w.staged.data + at, kvi_struct_array_at(spaces, i));
    if (!err)
        *count = w.named;
    kvi_buf_deinit(&w.staged);
    return err;
}

/* --- kv_space_policy() ---------------------------------------------------------------------- */

static int copy_if_same_id(void *user, const kvi_api_space_info *info)
{
    kvi_api_space_info *wanted = user;

    if (info->id == wanted->id)
        wanted->policy = info->policy;
    return KV_OK;
}

int kv_space_policy(kv *db, kv_policy *given)
{
    kv_policy own, *policy = KVI_CURRENT_STRUCT(given, &own);
    kvi_api_space_info found = {0};
    int err = kvi_api_check_may_block(db);

    kvi_os_cancel_point();
    if (!err)
        err = kvi_api_check_not_null(policy, "policy");
    if (!err)
        err = kvi_api_check_struct("kv_policy", policy->size, sizeof *policy, policy->flags, 0);
    if (err)
        return err;
    found.id = db->space;
    /* A client can get the default keyspace's policy even without a majority. */
    if (db->space == KVI_KEYSPACE_DEFAULT)
        err = kvi_api_space_default_policy(db->store, &found.policy);
    else
        err = db->store->layout->space_list(db->store, NULL, copy_if_same_id, &found);
    if (!err && found.policy.size == 0)
        err = kvi_condition_dropped_error();
    if (!err)
        kvi_struct_copy_out(given, &found.policy);
    return err;
}
