/* Opens the keyspace that the options of a store name. This may wait for a cluster. */
#include "addon.h"

#include <stdlib.h>
#include <string.h>

static int find_keyspace(kv *db, const char *name, bool *found)
{
    kv_space_info *spaces = NULL;
    size_t capacity = 0, count = 0;
    int err;

    while ((err = kv_spaces(db, spaces, &count)) == KV_OK && count > capacity) {
        free(spaces);
        if (!(spaces = calloc(capacity = count, sizeof *spaces)))
            return kv_fail(KV_ENOMEM, "no memory to list the keyspaces");
        for (size_t i = 0; i < capacity; i++)
            spaces[i] = (kv_space_info)KV_SPACE_INFO_INIT;
    }
    *found = false;
    for (size_t i = 0; err == KV_OK && spaces && i < count; i++)
        *found |= strcmp(spaces[i].name, name) == 0;
    free(spaces);
    return err;
}

/* The database of a client is its keyspace, and the default one always exists. */
static int check_keyspace(const store *s)
{
    const open_options *o = &s->options;
    bool exists = true;
    int err = o->keyspace && o->keyspace_flags ? find_keyspace(s->db, o->keyspace, &exists) : KV_OK;

    if (err == KV_OK && !exists && (o->keyspace_flags & KV_MUST_EXIST))
        return kv_fail(KV_ENOENT, "the cluster has no such keyspace");
    if (err == KV_OK && exists && (o->keyspace_flags & KV_MUST_CREATE))
        return kv_fail(KV_EEXIST, "the keyspace already exists in the cluster");
    return err;
}

int addon_choose_keyspace(store *s)
{
    const open_options *o = &s->options;
    int err = check_keyspace(s);

    if (err != KV_OK)
        return err;
    if (o->keyspace)
        return kv_space(s->db, o->keyspace, o->has_policy ? &o->policy : NULL, &s->space);
    if (o->policy_conflict[0])
        return kv_fail(KV_ECONFLICT, o->policy_conflict);
    s->space = s->db;
    return KV_OK;
}
