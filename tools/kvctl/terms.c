/*
 * The details of libkv name fields and flags of kv.h. Here they become the options of kvctl.
 *
 * 1. Only whole names are replaced, and a name that is not listed stays. So does one at the start
 *    of a quotation, or in a path: that is text of the user.
 */
#include "kvctl.h"

#include <ctype.h>
#include <string.h>

/* The first entry that matches counts. */
static const struct term {
    const char *library, *program;
} TERMS[] = {
    {"kv_options.advertise", "--advertise"},
    {"kv_options.checkpoint_dir", "--checkpoint-dir"},
    {"kv_options.disk", "--disk"},
    {"kv_options.listen", "--listen"},
    {"kv_options.memory", "--memory"},
    {"kv_options.old_store_key", "--old-store-key-file"},
    {"kv_options.old_store_key_file", "--old-store-key-file"},
    {"kv_options.policy", "the policy of the options"},
    {"kv_options.seed_count", "the number of seeds"},
    {"kv_options.seeds", "--seeds"},
    {"kv_options.store_key", "--store-key-file"},
    {"kv_options.store_key_file", "--store-key-file"},
    {"kv_options.transfer_rate", "--transfer-rate"},
    {"kv_options.write_rate", "--write-rate"},
    {"kv_options.zone", "--zone"},
    {"old_store_key", "--old-store-key-file"},
    {"old_store_key_file", "--old-store-key-file"},
    {"cluster_key_file", "the key file"},
    {"kv_tls.ca_file", "--tls-ca"},
    {"kv_tls.certificate_file", "--tls-cert"},
    {"kv_tls.key_file", "--tls-key"},
    {"kv_op.condition", "a condition"},
    {"kv_op.context", "--context"},
    {"kv_op.flags has 0x2, which is", "--primaries-only is"},
    {"kv_op.r", "--read-quorum"},
    {"kv_op.w", "--write-quorum"},
    {"kv_op.timeout_ms", "--time-limit"},
    {"kv_op.ttl_ms", "--ttl"},
    {"kv_policy.conflict (stored KV_SIBLINGS, requested KV_LAST_WRITE_WINS)",
     "conflict (stored siblings, requested last-write-wins)"},
    {"kv_policy.conflict (stored KV_LAST_WRITE_WINS, requested KV_SIBLINGS)",
     "conflict (stored last-write-wins, requested siblings)"},
    {"kv_policy.mode (stored KV_AP, requested KV_STRONG)",
     "mode (stored available, requested strong)"},
    {"kv_policy.mode (stored KV_STRONG, requested KV_AP)",
     "mode (stored strong, requested available)"},
    {"kv_policy.mode (stored KV_AP, requested KV_SERIALIZABLE)",
     "mode (stored available, requested serializable)"},
    {"kv_policy.mode (stored KV_STRONG, requested KV_SERIALIZABLE)",
     "mode (stored strong, requested serializable)"},
    {"kv_policy.mode (stored KV_SERIALIZABLE, requested KV_AP)",
     "mode (stored serializable, requested available)"},
    {"kv_policy.mode (stored KV_SERIALIZABLE, requested KV_STRONG)",
     "mode (stored serializable, requested strong)"},
    {"kv_policy.mode is KV_SERIALIZABLE", "the mode is serializable"},
    {"a KV_SERIALIZABLE cluster", "a serializable cluster"},
    {"in kv_options.policy", "in the options of kvctl serve"},
    {"kv_policy.conflict", "--last-write-wins"},
    {"kv_policy.mode", "--strong"},
    {"kv_policy.n", "--replicas"},
    {"kv_policy.r", "--read-quorum"},
    {"kv_policy.w", "--write-quorum"},
    {"kv_policy.ttl_ms", "--ttl in ms"},
    {"kv_range.from", "--from"},
    {"kv_range.prefix", "--prefix"},
    {"kv_range.to", "--to"},
    {"kv_ring_change.zone", "the zone"},
    {"iterators of a cluster node move", "a cluster is scanned"},
    {"created as KV_ORDERED", "not created as a node"},
    {"cluster nodes (kv_options.layout KV_PLACED, or listen)", "clusters"},
    {"the KV_AP keyspaces of a cluster", "a cluster, except in a strong keyspace"},
    {"KV_AP and KV_STRONG keyspaces", "sharded clusters"},
    {"set only kv_policy.ttl_ms", "give only --ttl"},
    {"kv_cluster_health() says", "kvctl status says"},
    {"open the store with KV_SALVAGE", "run kvctl salvage"},
    {"open it with KV_SALVAGE but without KV_READ_ONLY", "run kvctl salvage"},
    {"open it with KV_SALVAGE", "run kvctl salvage"},
    {"add KV_ENCRYPT_EXISTING to convert it", "kvctl encrypt converts it"},
    {"open it with the old key alone, and call kv_compact()", "run kvctl compact with the old key"},
    {"open it for writing, and call kv_compact()",
     "run kvctl encrypt on it, or wait until its program has converted it"},
    {"pass the stored policy or NULL", "leave out the options of the policy"},
    {"pass the stored policy", "leave out the options of the policy"},
    {"kv_ring_plan() changes it", "kvctl policy changes it"},
    {"KV_TABLE_FORMAT_1: copy its data to a new store with kv_dump() and kv_load()",
     "--table-format 1: copy its data with kvctl dump and kvctl load --table-format 1"},
    {"kv_dump()", "kvctl dump"},
    {"kv_load()", "kvctl load --placed"},
    {"it is open with KV_READ_ONLY", "another program reads it"},
    {"open each copy with KV_RESTORED",
     "restore each backup with kvctl restore --for cluster (or serve it once with --restored)"},
    {"open each copy with KV_NEW_CLUSTER", "restore each backup with kvctl restore --for drill"},
    {"for a drill, with KV_NEW_CLUSTER", "for a drill, with --for drill (or --new-cluster)"},
    {"see Losing a majority in kv_recovery(7)", "see kvctl restore --help"},
    {"without KV_RESTORED", "without --restored"},
    {"KV_ALL", "all"},
    {"KV_ENCRYPT_EXISTING", "--encrypt-existing"},
    {"KV_QUORUM", "most"},
    {"KV_RESTORED", "kvctl serve --restored"},
    {"KV_SERIALIZABLE", "--serializable"},
    {"KV_STRONG", "--strong"},
};

static bool is_in_name(char c)
{
    return isalnum((unsigned char)c) || c == '_';
}

static const struct term *term_at(const char *text)
{
    for (const struct term *t = TERMS; t < TERMS + sizeof TERMS / sizeof *t; t++)
        if (strncmp(text, t->library, strlen(t->library)) == 0 &&
            !is_in_name(text[strlen(t->library)]))
            return t;
    return NULL;
}

kvctl_long_text kvctl_own_terms(const char *detail)
{
    kvctl_long_text out = {""};
    size_t len = 0;

    for (const char *at = detail; *at && len + 1 < sizeof out.text;) {
        bool may_begin = at == detail || at[-1] == ' ' || at[-1] == '(';
        const struct term *t = may_begin ? term_at(at) : NULL;

        if (t)
            len += (size_t)snprintf(out.text + len, sizeof out.text - len, "%s", t->program);
        else
            out.text[len++] = *at;
        at += t ? strlen(t->library) : 1;
    }
    return out;
}
