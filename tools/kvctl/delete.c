/*
 * kvctl delete: deletes a key, or all keys with a prefix.
 *
 * 1. The keys of a prefix are counted first, and deleted only with consent.
 * 2. An empty prefix is refused, because it is often a variable that a script has not set.
 * 3. A sharded cluster has a range delete only within a hash tag. For another prefix the keys are
 *    listed again, and deleted in groups that share syncs and round trips.
 */
#include "cluster.h"
#include "request.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#define GROUP_KEYS 256u

typedef struct deletion {
    char *key;
    size_t key_len;
    struct sweep *sweep;
    int err; /* the callback sets it before it counts itself in `ended` */
} deletion;

typedef struct sweep {
    kv *db;
    kv_op op;
    kv_range range;
    uint64_t counted, deleted;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    size_t ended;   /* under the lock */
    size_t started; /* deletions in group */
    deletion group[GROUP_KEYS];
} sweep;

static void on_deleted(void *user, uint64_t ticket, int err, const kv_result *result)
{
    deletion *d = user;
    sweep *s = d->sweep;

    (void)ticket, (void)result;
    d->err = err;
    pthread_mutex_lock(&s->lock);
    s->ended++;
    pthread_cond_signal(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

/** Waits for the group. Repeats a failed delete alone, because the group may have overloaded the
 *  cluster. code: the exit code so far. */
static int finish_group(sweep *s, int code)
{
    pthread_mutex_lock(&s->lock);
    while (s->ended < s->started)
        pthread_cond_wait(&s->changed, &s->lock);
    s->ended = 0;
    pthread_mutex_unlock(&s->lock);
    for (deletion *d = s->group; d < s->group + s->started; d++) {
        if (d->err != KV_OK && code == KVCTL_OK) {
            d->err = kv_delete(s->db, d->key, d->key_len, &s->op, NULL);
            code = kvctl_check(d->err, "delete a key");
        }
        s->deleted += d->err == KV_OK;
        free(d->key);
    }
    s->started = 0;
    return code;
}

static int start_deletion(sweep *s, kv_slice key)
{
    deletion *d = &s->group[s->started++];
    kv_request request = KV_REQUEST_INIT;
    int err;

    *d = (deletion){kvctl_copy(key.data, key.len), key.len, s, KV_OK};
    request.call = KV_REQUEST_DELETE;
    request.key = key;
    request.op = &s->op;
    err = kv_submit(s->db, &request, on_deleted, d, NULL);
    if (err != KV_OK)
        on_deleted(d, 0, err, NULL);
    kvctl_progress("delete", s->deleted, s->counted, "keys");
    return s->started == GROUP_KEYS ? finish_group(s, KVCTL_OK) : KVCTL_OK;
}

static int count_key(sweep *s, kv_slice key)
{
    (void)key;
    kvctl_progress("count", ++s->counted, 0, "keys");
    return KVCTL_OK;
}

static int for_each_key(sweep *s, int (*visit)(sweep *s, kv_slice key))
{
    kv_entry entry = KV_ENTRY_INIT;
    kv_iter *iter = NULL;
    int code = KVCTL_OK, err = kv_iter_open(s->db, &s->range, &iter);

    while (code == KVCTL_OK && err == KV_OK && (err = kv_iter_next(iter, &entry)) == KV_OK)
        code = entry.flags & KV_ENTRY_MORE_SIBLINGS ? KVCTL_OK : visit(s, entry.key);
    if (code == KVCTL_OK && err != KV_ENOTFOUND)
        code = kvctl_check(err, "list the keys");
    kv_iter_close(iter);
    kvctl_progress_end();
    return code;
}

static int delete_counted(const kvctl *ctl, sweep *s)
{
    int code, err = kv_delete_range(s->db, &s->range, &s->op, NULL);

    if (err == KV_ENOTSUP) {
        pthread_mutex_init(&s->lock, NULL);
        pthread_cond_init(&s->changed, NULL);
        code = finish_group(s, for_each_key(s, start_deletion));
        pthread_cond_destroy(&s->changed);
        pthread_mutex_destroy(&s->lock);
    } else {
        code = kvctl_check(err, "delete the keys");
        s->deleted = err == KV_OK ? s->counted : 0;
    }
    if (code == KVCTL_OK)
        printf(ctl->json ? "{\"deleted\":%" PRIu64 "}\n" : "Keys deleted: %" PRIu64 "\n",
               s->deleted);
    else if (s->deleted > 0)
        kvctl_note("at least %" PRIu64 " keys are deleted; the command can be repeated",
                   s->deleted);
    return code;
}

static int delete_prefix(kvctl *ctl, const char *text)
{
    sweep s = {.op = KV_OP_INIT, .range = KV_RANGE_INIT};
    char *prefix = kvctl_copy(text, strlen(text));
    bool go = false;
    int code = kvctl_argument_bytes(ctl, prefix, &s.range.prefix);

    if (code == KVCTL_OK)
        code = kvctl_read_quorums(ctl, &s.op);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, kvctl_value(ctl, "dry-run") ? KVCTL_READ : KVCTL_WRITE, &s.db);
    if (code == KVCTL_OK)
        code = for_each_key(&s, count_key);
    if (code == KVCTL_OK)
        printf(ctl->json ? "{\"keys\":%" PRIu64 "}\n" : "Keys to delete: %" PRIu64 "\n", s.counted);
    if (code == KVCTL_OK && s.counted > 0)
        code = kvctl_confirm(ctl, &go);
    if (go)
        code = delete_counted(ctl, &s);
    free(prefix);
    return code;
}

static int delete_key(kvctl *ctl)
{
    kv_op op = KV_OP_INIT;
    char *context = NULL;
    kv_slice key;
    kv *db;
    int code = kvctl_argument_bytes(ctl, ctl->arguments[0], &key);

    if (code == KVCTL_OK)
        code = kvctl_read_quorums(ctl, &op);
    if (code == KVCTL_OK)
        code = kvctl_read_context(ctl, &op, &context);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_WRITE, &db);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_delete(db, key.data, key.len, &op, NULL), "delete the key");
    free(context);
    return code;
}

static int run(kvctl *ctl)
{
    const char *prefix = kvctl_value(ctl, "prefix");
    bool all = kvctl_value(ctl, "all");

    if (ctl->argument_count + !!prefix + all != 1 || kvctl_value_at(ctl, "prefix", 1))
        return kvctl_usage(ctl, "delete needs KEY, --prefix or --all, and only one of them");
    if (ctl->argument_count == 1 && kvctl_value(ctl, "dry-run"))
        return kvctl_usage(ctl, "--dry-run is for --prefix and --all");
    if (ctl->argument_count == 1)
        return delete_key(ctl);
    if (kvctl_value(ctl, "context"))
        return kvctl_usage(ctl, "--context is for one key");
    if (prefix && !*prefix)
        return kvctl_usage(ctl, "--prefix is empty; --all deletes all keys");
    return delete_prefix(ctl, prefix ? prefix : "");
}

static const kvctl_option OPTIONS[] = {
    {"prefix", 'p', "BYTES", "all keys that begin with these bytes"},
    {"all", 0, NULL, "all keys of the keyspace"},
    KVCTL_CONSENT_OPTIONS,
    KVCTL_CONTEXT_OPTION,
    KVCTL_WRITE_OPTIONS,
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_delete_command = {
    .name = "delete",
    .summary = "delete a key, or all keys with a prefix",
    .arguments = "[KEY]",
    .max_arguments = 1,
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Deletes KEY and its value. It is no error if the key has none.\n"
            "\nWith --prefix or --all, prints the number of keys, and asks. Without --yes and a\n"
            "terminal, nothing is deleted, and the exit code is 1. A sharded cluster deletes key\n"
            "by key, so keys that are written meanwhile may be deleted or stay.\n",
    .examples = "kvctl delete -d data hello\n"
                "kvctl delete -d data --prefix session: --dry-run\n"
                "kvctl delete -d data --prefix session: --yes\n",
    .run = run,
};
