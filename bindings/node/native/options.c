/* Reads the options that src/options.js has checked. A string is a buffer that ends with a NUL. */
#include "addon.h"

#include <stdio.h>
#include <string.h>

/* kv_open() cannot compare the policy of a client or a new node with that of its cluster. libkv
   does so before kv_wait_cluster() returns, and reports a difference only by this event. */
static void note_policy_conflict(open_options *options, const char *message)
{
    static const char start[] = "policy-ignored error=\"";

    if (strncmp(message, start, sizeof start - 1) != 0)
        return;
    message += sizeof start - 1;
    snprintf(options->policy_conflict, sizeof options->policy_conflict, "%.*s",
             (int)strcspn(message, "\""), message);
}

static void on_log(void *user, int level, const char *message)
{
    open_options *options = user;

    if (options->store.policy)
        note_policy_conflict(options, message);
    if (level <= options->log_level)
        fprintf(stderr, "libkv: %s\n", message);
}

static uint64_t number(napi_env env, napi_value from, const char *name)
{
    return addon_number(env, addon_field(env, from, name));
}

static bool flag(napi_env env, napi_value from, const char *name)
{
    return addon_flag(env, addon_field(env, from, name));
}

static kv_slice buffer(napi_env env, napi_value from, const char *name)
{
    return addon_buffer(env, addon_field(env, from, name));
}

uint8_t addon_durability(napi_env env, napi_value options)
{
    bool sync = false;

    if (napi_get_value_bool(env, addon_field(env, options, "sync"), &sync) != napi_ok)
        return 0;
    return sync ? KV_DISK : KV_OS;
}

static void read_policy(napi_env env, napi_value from, kv_policy *policy)
{
    policy->ttl_ms = number(env, from, "ttl");
    policy->n = (uint8_t)number(env, from, "n");
    policy->r = (uint8_t)number(env, from, "r");
    policy->w = (uint8_t)number(env, from, "w");
    policy->mode = flag(env, from, "serializable") ? KV_SERIALIZABLE
                   : flag(env, from, "strong")     ? KV_STRONG
                                                   : KV_AP;
    policy->conflict = flag(env, from, "lastWriteWins") ? KV_LAST_WRITE_WINS : KV_SIBLINGS;
}

static void read_cluster(napi_env env, napi_value from, open_options *out)
{
    napi_value seeds = addon_field(env, from, "seeds");
    kv_options *o = &out->store;
    uint32_t count = 0;

    napi_get_array_length(env, seeds, &count);
    for (uint32_t i = 0; i < count && i < SEEDS_MAX; i++) {
        napi_value seed = NULL;

        napi_get_element(env, seeds, i, &seed);
        out->seeds[o->seed_count++] = addon_buffer(env, seed).data;
    }
    o->seeds = out->seeds;
    o->listen = buffer(env, from, "listen").data;
    o->flags |= o->listen ? 0 : KV_CLIENT;
    o->advertise = buffer(env, from, "advertise").data;
    o->zone = buffer(env, from, "zone").data;
    o->start = flag(env, from, "create") ? KV_CREATE : KV_JOIN;
    o->timeout_ms = (uint32_t)number(env, from, "timeout");
    o->cluster_key = buffer(env, from, "key");
    o->cluster_key_file = buffer(env, from, "keyFile").data;
    out->tls.ca_file = buffer(env, from, "caFile").data;
    out->tls.certificate_file = buffer(env, from, "certificateFile").data;
    out->tls.key_file = buffer(env, from, "privateKeyFile").data;
    if (out->tls.ca_file || out->tls.certificate_file || out->tls.key_file)
        o->tls = &out->tls;
    /* A node has threads of its own, so that its peers do not wait for busy JavaScript. */
    o->flags |= KV_CALLBACKS_IN_STEP;
    out->awaits_cluster = flag(env, from, "awaitsCluster");
}

/* The mode and n belong to the cluster, even if they are given for a keyspace. */
static const kv_policy *cluster_policy(open_options *out)
{
    out->cluster_policy = (kv_policy)KV_POLICY_INIT;
    out->cluster_policy.mode = KV_SERIALIZABLE;
    out->cluster_policy.n = out->policy.n;
    return &out->cluster_policy;
}

void addon_read_options(napi_env env, napi_value from, open_options *out)
{
    kv_options *o = &out->store;
    int32_t compression = 0;

    *out = (open_options){.store = KV_OPTIONS_INIT, .policy = KV_POLICY_INIT, .tls = KV_TLS_INIT};
    out->path = buffer(env, from, "location").data;
    out->keyspace = buffer(env, from, "keyspace").data;
    *(out->path ? &o->flags : &out->keyspace_flags) =
        (flag(env, from, "mustExist") ? KV_MUST_EXIST : 0) |
        (flag(env, from, "mustCreate") ? KV_MUST_CREATE : 0);
    o->flags |= flag(env, from, "readOnly") ? KV_READ_ONLY : 0;
    o->flags |= flag(env, from, "encryptExisting") ? KV_ENCRYPT_EXISTING : 0;
    o->flags |= flag(env, from, "tableFormat1") ? KV_TABLE_FORMAT_1 : 0;
    o->flags |= flag(env, from, "upgradeTables") ? KV_UPGRADE_TABLES : 0;
    o->memory = (size_t)number(env, from, "memory");
    o->disk = number(env, from, "disk");
    o->store_key = buffer(env, from, "storeKey");
    o->old_store_key = buffer(env, from, "oldStoreKey");
    o->store_key_file = buffer(env, from, "storeKeyFile").data;
    o->old_store_key_file = buffer(env, from, "oldStoreKeyFile").data;
    napi_get_value_int32(env, addon_field(env, from, "compression"), &compression);
    o->compression = compression;
    o->durability = addon_durability(env, from);
    out->log_level = (int)number(env, from, "logLevel");
    if ((out->has_policy = flag(env, from, "hasPolicy")))
        read_policy(env, from, &out->policy);
    if (out->has_policy && !out->keyspace)
        o->policy = &out->policy;
    else if (out->policy.mode == KV_SERIALIZABLE)
        o->policy = cluster_policy(out);
    if (flag(env, from, "inCluster")) {
        read_cluster(env, from, out);
    } else {
        /* The event loop answers the gets that memory can answer, which saves two switches of
           threads. Only the workers wait for the disk. */
        o->layout = KV_ORDERED;
        o->mode = KV_STEPPED;
        o->workers = 3;
    }
    if (out->log_level || (out->awaits_cluster && o->policy)) {
        o->log = on_log;
        o->user = out;
    }
}
