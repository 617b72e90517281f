/*
 * The keyspaces of a client; see layout.h for the contract. In a KV_SERIALIZABLE cluster the client
 * reads the keyspaces' records (keyspace_format.h) like other keys, and asks a member to change
 * them.
 */
#include "api/client/client_cursor.h"
#include "api/ordered/ordered.h"
#include "api/policy.h"
#include "api/space_change.h"
#include "api/space_use.h"
#include "api/wait.h"
#include "cluster/commits/commit_format.h"

static int corrupt_record(void)
{
    return kvi_error_set(KV_ECORRUPT, "the record of a keyspace is corrupt");
}

/** The result of looking up the name of a keyspace. */
typedef struct found_space {
    bool exists;
    kvi_api_space_record record; /* if the keyspace does not exist, record.id is the next free id */
    uint32_t counter;            /* the stored id counter, if the keyspace does not exist */
} found_space;

static int take_space(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_field_reader r = kvi_field_reader_of(a->body);
    found_space *found = f->target;
    kvi_lsm_entry record, counter;

    if (!err)
        err = kvi_api_entry_next(&r, &record);
    if (err)
        return err;
    found->exists = record.seq != 0;
    if (found->exists)
        return kvi_api_space_record_decode(record.value, &found->record) ? KV_OK : corrupt_record();
    err = kvi_api_entry_next(&r, &counter);
    if (err || (counter.seq != 0 && counter.value.len != KVI_KEYSPACE_COUNTER_LEN))
        return err ? err : corrupt_record();
    found->counter = counter.seq == 0
                         ? KVI_KEYSPACE_NAMED
                         : kvi_get_u32(kvi_slice_bytes(counter.value) + KVI_KEYSPACE_ID_AT);
    found->record.id = kvi_api_space_next_id(found->counter, counter.seq, a->numbers[0]);
    return KV_OK;
}

/** Runs a request to the member whose body consists of the strings `first` and `second`. */
static int run_with_strings(kvi_api_fetch *f, kvi_slice first, kvi_slice second)
{
    kvi_buf body;
    int err;

    kvi_buf_init(&body, f->store->env.mem);
    err = kvi_api_bounds_encode(&body, first, second);
    f->call.m.body = kvi_buf_slice(&body);
    if (!err)
        err = kvi_api_fetch_run(f);
    kvi_buf_deinit(&body);
    return err;
}

static int find_space(kvi_api_store *s, kvi_slice name, found_space *found)
{
    uint8_t record[KVI_API_OWN_KEY_MAX], counter[KVI_API_OWN_KEY_MAX];
    kvi_api_fetch f;

    kvi_api_fetch_init(&f, s, KVI_WIRE_CHANNEL_GET, NULL);
    f.take = take_space;
    f.target = found;
    return run_with_strings(&f, kvi_api_own_key(record, KVI_KEYSPACE_RECORD_KEY, name),
                            kvi_api_own_key(counter, KVI_KEYSPACE_COUNTER_KEY, (kvi_slice){}));
}

static int change_space(kvi_api_store *s, uint8_t what, kvi_slice name, const found_space *found)
{
    uint8_t record[KVI_KEYSPACE_RECORD_LEN];
    kvi_api_fetch f;

    kvi_api_fetch_init(&f, s, what, NULL);
    f.call.changes = true;
    f.call.m.limit = found->counter;
    return run_with_strings(&f, name, kvi_api_space_record_encode(record, &found->record));
}

/* --- opening and dropping --------------------------------------------------------------------- */

/** Makes one attempt to find or create a keyspace. KVI_STALE: another keyspace was created
 *  concurrently. */
static int find_or_create(kvi_api_store *s, kvi_slice name, const kv_policy *policy,
                          found_space *found)
{
    int err = find_space(s, name, found);

    if (err || found->exists)
        return err ? err : kvi_api_space_check_policy(&found->record, name, policy);
    found->record.ttl_ms = kvi_api_space_ttl(policy);
    err = kvi_api_space_check_limit(s, found->record.id);
    if (!err)
        err = change_space(s, KVI_WIRE_CHANNEL_CREATE, name, found);
    return err == KV_ECONFLICT ? KVI_STALE : err;
}

int kvi_api_client_space_open(kvi_api_store *s, const char *name, const kv_policy *policy, kv **out)
{
    found_space found = {.exists = false};
    kvi_api_space_use *use;
    int err;

    if (!kvi_api_is_serial_client(s))
        return kvi_api_placed_space_open(s, name, policy, out);
    err = kvi_api_space_use_begin(s, name, false, &use);
    if (err)
        return err;
    err = KVI_STALE;
    for (unsigned tries = 0; err == KVI_STALE; tries++)
        err = tries < KVI_API_TRIES_MAX ? find_or_create(s, kvi_slice_of_text(name), policy, &found)
                                        : kvi_api_conflict_error();
    if (err) {
        kvi_api_space_use_unref(use);
        return err;
    }
    use->handle.space = found.record.id;
    use->handle.ttl_ms = found.record.ttl_ms;
    *out = &use->handle;
    return KV_OK;
}

int kvi_api_client_space_drop(kvi_api_store *s, const char *name)
{
    found_space found = {.exists = false};
    kvi_api_space_use *drop;
    int err;

    if (!kvi_api_is_serial_client(s))
        return kvi_api_placed_space_drop(s, name);
    err = kvi_api_space_use_begin(s, name, true, &drop);
    if (err)
        return err;
    err = find_space(s, kvi_slice_of_text(name), &found);
    if (!err)
        err = found.exists ? change_space(s, KVI_WIRE_CHANNEL_DROP, kvi_slice_of_text(name), &found)
                           : kvi_api_space_missing_error(kvi_slice_of_text(name));
    kvi_api_space_use_unref(drop);
    return err;
}

/* --- listing ---------------------------------------------------------------------------------- */

static int keep_default(void *user, const kvi_api_space_info *info)
{
    *(kvi_api_space_info *)user = *info; /* the ring has no other keyspace */
    return KV_OK;
}

/** Visits the keyspaces whose records a cursor finds. Each keyspace is reported with the policy in
 *  *info as its default. */
static int visit_records(kvi_api_cursor *c, kvi_api_space_info *info, kvi_api_space_visit_fn *visit,
                         void *user)
{
    for (;;) {
        kvi_api_space_record r;
        kvi_lsm_entry e;
        size_t len;
        int err = kvi_api_cursor_move(c, false, &e);

        if (err == KVI_AGAIN && (err = kvi_api_cursor_fetch_now(c)) == KV_OK)
            continue;
        if (err)
            return err == KV_ENOTFOUND ? KV_OK : err;
        len = e.key.len - c->prefix_len;
        if (len > KVI_API_NAME_MAX || !kvi_api_space_record_decode(e.value, &r))
            return corrupt_record();
        memcpy(info->name, kvi_slice_bytes(e.key) + c->prefix_len, len);
        info->name[len] = '\0';
        info->id = r.id;
        info->policy.ttl_ms = r.ttl_ms;
        err = visit(user, info);
        if (err)
            return err;
    }
}

static int list_named(kvi_api_client_snap *snap, bool is_new, kvi_api_space_info *info,
                      kvi_api_space_visit_fn *visit, void *user)
{
    uint8_t from[KVI_API_OWN_KEY_MAX], to[KVI_API_OWN_KEY_MAX];
    const kvi_lsm_bounds b = {kvi_api_own_key(from, KVI_KEYSPACE_RECORD_KEY, (kvi_slice){}),
                              kvi_api_own_key(to, KVI_KEYSPACE_RECORD_KEY + 1, (kvi_slice){})};
    kvi_api_cursor c;
    int err = kvi_api_cursor_init(&c, snap, &b, b.from.len);

    if (!err && is_new)
        err = kvi_api_cursor_prefetch(&c);
    if (!err)
        err = visit_records(&c, info, visit, user);
    kvi_api_cursor_deinit(&c);
    return err;
}

int kvi_api_client_space_list(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                              void *user)
{
    kvi_api_client_snap *own;
    kvi_api_space_info info;
    int err = kvi_api_learn_mode(s, NULL);

    if (err || !kvi_api_is_serial_client(s))
        return err ? err : kvi_api_placed_space_list(s, snap, visit, user);
    err = kvi_api_placed_space_list(s, NULL, keep_default, &info);
    if (!err)
        err = visit(user, &info);
    if (err || snap)
        return err ? err : list_named(kvi_api_client_snap_of(snap), false, &info, visit, user);
    own = kvi_api_client_snap_new(s, KVI_WIRE_KEEP_IF_MORE, false);
    if (!own)
        return KV_ENOMEM;
    err = list_named(own, true, &info, visit, user);
    kvi_api_snap_unref(&own->snap);
    return err;
}
