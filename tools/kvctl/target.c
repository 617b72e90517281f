/*
 * Opens and closes the target of a command: a store in a directory, or a cluster as its client.
 *
 * 1. A store or a keyspace is created only on request, so a typing error in a read leaves nothing.
 */
#include "../tools.h"
#include "kvctl.h"

#include <stdlib.h>
#include <string.h>

#define SPACE_NAME_MAX 255

static bool begins(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

void kvctl_log(void *user, int level, const char *message)
{
    const kvctl *ctl = user;

    /* A cluster works without some of its nodes. If a request does fail, its detail says why. */
    if (begins(message, "tcp-connect-failed ") || begins(message, "tcp-connection-lost "))
        level = KV_LOG_INFO;
    if (tool_shows_event(level, message) || (ctl->verbose && level <= KV_LOG_INFO))
        kvctl_note("%s", kvctl_own_terms(message).text);
}

/* --- Credentials and seeds ----------------------------------------------------------------- */

int kvctl_use_credentials(kvctl *ctl, kv_options *options)
{
    const char *key_file = kvctl_value(ctl, "key-file");
    kv_tls tls = KV_TLS_INIT;
    int files;

    tls.ca_file = kvctl_value(ctl, "tls-ca");
    tls.certificate_file = kvctl_value(ctl, "tls-cert");
    tls.key_file = kvctl_value(ctl, "tls-key");
    files = !!tls.ca_file + !!tls.certificate_file + !!tls.key_file;
    if (files > 0 && key_file)
        return kvctl_usage(ctl,
                           "a cluster has either a key (--key-file) or certificates (--tls-...)");
    if (files > 0 && files < 3)
        return kvctl_usage(ctl, "--tls-ca, --tls-cert and --tls-key are needed together");
    ctl->tls = tls;
    options->tls = files ? &ctl->tls : NULL;
    options->cluster_key_file = key_file;
    return KVCTL_OK;
}

int kvctl_use_seeds(kvctl *ctl, kv_options *options)
{
    static const char SEPARATORS[] = ", \t\r\n";
    const char *list;

    while (ctl->seed_count > 0)
        free(ctl->seeds[--ctl->seed_count]);
    for (size_t i = 0; (list = kvctl_value_at(ctl, "seeds", i)) != NULL; i++) {
        while (*(list += strspn(list, SEPARATORS))) {
            size_t len = strcspn(list, SEPARATORS);

            if (ctl->seed_count == KVCTL_SEEDS_MAX)
                return kvctl_usage(ctl, "there are more than %d seeds", KVCTL_SEEDS_MAX);
            ctl->seeds[ctl->seed_count++] = kvctl_copy(list, len);
            list += len;
        }
        if (ctl->seed_count == 0)
            return kvctl_usage(ctl, "--seeds has no address");
    }
    options->seeds = ctl->seed_count ? (const char *const *)ctl->seeds : NULL;
    options->seed_count = ctl->seed_count;
    return KVCTL_OK;
}

/* --- Stores -------------------------------------------------------------------------------- */

/** libkv retries a seed after any failure, so only the detail shows whether the failure is
 *  permanent. A name that does not resolve counts as temporary. */
static int await_cluster(kv *db)
{
    int err = kv_wait_cluster(db, NULL), code = kvctl_check(err, "reach the cluster");
    bool is_invalid =
        err == KV_EUNAVAILABLE && strstr(kv_error_detail(), "\": it is not one address ");

    if (err == KV_EUNAVAILABLE && strstr(kv_error_detail(), ": the handshake failed with \""))
        return KVCTL_DENIED;
    if (is_invalid || (err == KV_EUNAVAILABLE && strstr(kv_error_detail(), "connection refused")))
        kvctl_note("if the cluster has a custom transport, one of its nodes must set "
                   "kv_options.client_listen, and that address is the seed");
    return is_invalid ? KVCTL_USAGE : code;
}

static int use_client_options(kvctl *ctl, kv_options *options)
{
    uint64_t timeout_ms = 0;
    int code = kvctl_duration(ctl, "timeout", UINT32_MAX, &timeout_ms);

    if (code == KVCTL_OK)
        code = kvctl_use_seeds(ctl, options);
    if (code == KVCTL_OK)
        code = kvctl_use_credentials(ctl, options);
    if (code != KVCTL_OK)
        return code;
    if (!options->cluster_key_file && !options->tls)
        return kvctl_usage(ctl, "a cluster needs --key-file or certificates (--tls-...)");
    options->flags = KV_CLIENT;
    options->memory = options->memory ? options->memory : TOOL_MEMORY;
    options->zone = kvctl_value(ctl, "zone");
    options->timeout_ms = (uint32_t)timeout_ms;
    return KVCTL_OK;
}

int kvctl_open_second_client(kvctl *ctl, kv **out)
{
    kv_options options;
    int code = kvctl_target_options(ctl, &options);

    if (code == KVCTL_OK)
        code = use_client_options(ctl, &options);
    return code == KVCTL_OK ? kvctl_check(kv_open(NULL, &options, out), "open a client") : code;
}

static int open_cluster(kvctl *ctl, kv_options *options)
{
    int code = use_client_options(ctl, options);

    if (code != KVCTL_OK)
        return code;
    options->listen = kvctl_value(ctl, "listen");
    code = kvctl_check(kv_open(NULL, options, &ctl->store), "reach the cluster");
    return code == KVCTL_OK ? await_cluster(ctl->store) : code;
}

static int open_directory(kvctl *ctl, const char *dir, kvctl_access access, kv_options *options)
{
    bool creates = access == KVCTL_CREATE || access == KVCTL_CREATE_ORDERED;
    int err = creates ? tool_create(dir, *options, &ctl->store) : KV_EEXIST;

    options->flags |= KV_MUST_EXIST;
    if (!creates && access != KVCTL_WRITE) {
        err = tool_open_to_read(dir, *options, &ctl->store, &ctl->frozen);
    } else if (err == KV_EEXIST) {
        /* A shell and another program create files that must not get the umask of the store. */
        if (strcmp(ctl->command->name, "shell") != 0 && !ctl->command->takes_program)
            tool_keep_modes(dir, options);
        err = tool_open(dir, *options, &ctl->store);
    }
    return kvctl_check(err, "open %s", dir);
}

bool kvctl_is_placed(kv *db)
{
    size_t members = 0;

    return kv_members(db, NULL, &members) != KV_ENOTSUP;
}

bool kvctl_is_serializable(kv *db)
{
    kv_policy policy = KV_POLICY_INIT;

    return kv_space_policy(db, &policy) == KV_OK && policy.mode == KV_SERIALIZABLE;
}

bool kvctl_is_sharded(kv *db)
{
    return kvctl_is_placed(db) && !kvctl_is_serializable(db);
}

int kvctl_check_space_name(const kvctl *ctl, const char *name)
{
    if (*name && strlen(name) <= SPACE_NAME_MAX)
        return KVCTL_OK;
    return kvctl_usage(ctl, "the name of a keyspace has 1 to %d bytes", SPACE_NAME_MAX);
}

int kvctl_list_spaces(kv *db, kv_space_info **spaces, size_t *count)
{
    kv_space_info *list = NULL;
    size_t capacity = 0, found = 0;
    int err;

    /* Others may create keyspaces between two calls. */
    while ((err = kv_spaces(db, list, &found)) == KV_OK && found > capacity) {
        capacity = found;
        list = kvctl_resize(list, capacity * sizeof *list);
        for (size_t i = 0; i < capacity; i++)
            list[i] = (kv_space_info)KV_SPACE_INFO_INIT;
    }
    if (err != KV_OK) {
        free(list);
        return kvctl_check(err, "list the keyspaces");
    }
    *spaces = list;
    *count = found;
    return KVCTL_OK;
}

static int require_space(kv *db, const char *name)
{
    kv_space_info *spaces = NULL;
    size_t count = 0;
    bool exists = false;
    int code = kvctl_list_spaces(db, &spaces, &count);

    for (size_t i = 0; i < count; i++)
        exists |= strcmp(spaces[i].name, name) == 0;
    free(spaces);
    if (code == KVCTL_OK && !exists)
        return kvctl_fail(KVCTL_FAILED, "there is no keyspace \"%s\"", name);
    return code;
}

int kvctl_use_table_format(const kvctl *ctl, kv_options *options)
{
    uint64_t format = 0;
    int code = kvctl_number(ctl, "table-format", 1, 2, &format);

    if (format == 0)
        return code;
    if (!kvctl_value(ctl, "dir"))
        return kvctl_usage(ctl, "--table-format needs --dir: in a cluster, each node has its own");
    options->flags |= format == 1 ? (uint32_t)KV_TABLE_FORMAT_1 : (uint32_t)KV_UPGRADE_TABLES;
    return KVCTL_OK;
}

static void warn_of_unused_key(void)
{
    static bool warned;

    if (tool_key_variable() && !warned)
        kvctl_note("warning: KVCTL_STORE_KEY_FILE is ignored: in a cluster, each node has its own "
                   "key; see kvctl status");
    warned = true;
}

int kvctl_target_options(kvctl *ctl, kv_options *options)
{
    bool has_dir = kvctl_value(ctl, "dir"), has_seeds = kvctl_value(ctl, "seeds");
    unsigned takes = ctl->command->shared;
    uint64_t memory = 0;
    int code = kvctl_size(ctl, "memory", SIZE_MAX, &memory);

    *options = (kv_options)KV_OPTIONS_INIT;
    options->memory = (size_t)memory;
    options->log = kvctl_log;
    options->user = ctl;
    if (code == KVCTL_OK)
        code = kvctl_use_table_format(ctl, options);
    /* The command would otherwise work on another store than the user has in mind. */
    if (code == KVCTL_OK && has_dir && !has_seeds && kvctl_value(ctl, "node"))
        return kvctl_usage(ctl, "--node needs --seeds, not --dir");
    if (code != KVCTL_OK)
        return code;
    if (has_seeds && !has_dir && kvctl_value(ctl, "store-key-file"))
        return kvctl_usage(ctl,
                           "--store-key-file needs --dir: in a cluster, each node has its own");
    if (has_seeds && !has_dir)
        warn_of_unused_key();
    if (has_dir != has_seeds)
        return kvctl_use_store_keys(ctl, options);
    if (has_dir)
        return kvctl_usage(ctl, "--dir and --seeds exclude each other");
    return kvctl_usage(ctl, "%s needs %s", ctl->command->name,
                       !(takes & KVCTL_SEEDS) ? "--dir"
                       : takes & KVCTL_DIR    ? "--dir or --seeds"
                                              : "--seeds");
}

int kvctl_open_store(kvctl *ctl, kvctl_access access)
{
    const char *dir = kvctl_value(ctl, "dir");
    bool reads = access == KVCTL_READ || access == KVCTL_READ_FILES;
    kv_options options;
    int code;

    if (ctl->store && (reads || !ctl->read_only))
        return KVCTL_OK;
    code = kvctl_target_options(ctl, &options);
    if (code == KVCTL_OK)
        code = kvctl_close(ctl);
    if (code == KVCTL_OK)
        code = dir ? open_directory(ctl, dir, access, &options) : open_cluster(ctl, &options);
    ctl->read_only = dir && reads;
    if (code != KVCTL_OK || !dir || access != KVCTL_READ || !kvctl_is_placed(ctl->store))
        return code;
    kvctl_note("%s is one node of a cluster: %s; --seeds reads the cluster", dir,
               kvctl_is_serializable(ctl->store) ? "it may lack the latest writes"
                                                 : "keys may be missing or out of date here");
    return code;
}

int kvctl_open(kvctl *ctl, kvctl_access access, kv **db)
{
    const char *name = kvctl_value(ctl, "keyspace");
    kvctl *owner = ctl->shell ? ctl->shell : ctl;
    int code = name ? kvctl_check_space_name(ctl, name) : KVCTL_OK;

    if (code == KVCTL_OK && ctl->shell && kvctl_value(ctl, "zone"))
        code = kvctl_usage(owner, "--zone is for the whole shell, not for a line");
    if (code == KVCTL_OK && ctl->shell && kvctl_value(ctl, "table-format"))
        code = kvctl_usage(owner, "--table-format is not for a line of the shell");
    if (code == KVCTL_OK)
        code = kvctl_open_store(owner, access);
    ctl->store = owner->store;
    if (code == KVCTL_OK && name && access != KVCTL_CREATE &&
        (access != KVCTL_CREATE_ORDERED || kvctl_is_sharded(ctl->store)))
        code = require_space(ctl->store, name);
    if (code == KVCTL_OK && name)
        code = kvctl_check(kv_space(ctl->store, name, NULL, &ctl->space), "open the keyspace");
    if (code == KVCTL_OK)
        *db = name ? ctl->space : ctl->store;
    return code;
}

int kvctl_close(kvctl *ctl)
{
    int err = kv_close(ctl->space);

    if (err == KV_OK && !ctl->shell)
        err = kv_close(ctl->store);
    ctl->space = ctl->store = NULL;
    ctl->frozen = false;
    return kvctl_check(err, "close the store");
}
