/*
 * Options of requests and of policies: see request.h.
 */
#include "request.h"

#include <stdlib.h>
#include <string.h>

#define CONTEXT_MAX ((size_t)1 << 20) /* far more than any version vector takes */

static int read_count(const kvctl *ctl, const char *name, uint8_t *out)
{
    const char *text = kvctl_value(ctl, name);

    if (!text)
        return KVCTL_OK;
    if (strcmp(text, "most") == 0)
        *out = KV_QUORUM;
    else if (strcmp(text, "all") == 0)
        *out = KV_ALL;
    else if (text[0] >= '1' && text[0] <= '0' + (int)KV_REPLICAS_MAX && !text[1])
        *out = (uint8_t)(text[0] - '0');
    else
        return kvctl_usage(ctl, "--%s is \"%s\", not most, all or a number from 1 to %u", name,
                           text, KV_REPLICAS_MAX);
    return KVCTL_OK;
}

static int read_counts(const kvctl *ctl, uint8_t *r, uint8_t *w)
{
    int code = read_count(ctl, "read-quorum", r);

    return code == KVCTL_OK ? read_count(ctl, "write-quorum", w) : code;
}

int kvctl_read_quorums(const kvctl *ctl, kv_op *op)
{
    bool primaries = kvctl_value(ctl, "primaries-only");
    int code = read_counts(ctl, &op->r, &op->w);

    if (code == KVCTL_OK && (op->r || op->w || primaries) && kvctl_value(ctl, "dir"))
        return kvctl_usage(ctl, "quorums and --primaries-only are for a cluster, not for --dir");
    op->flags |= primaries ? KV_PRIMARIES_ONLY : 0;
    return code;
}

int kvctl_read_context(const kvctl *ctl, kv_op *op, char **bytes)
{
    const char *path = kvctl_value(ctl, "context");
    int code = KVCTL_OK;
    size_t len;
    FILE *in;

    if (!path)
        return KVCTL_OK;
    *bytes = kvctl_resize(NULL, CONTEXT_MAX);
    in = fopen(path, "re");
    len = in ? fread(*bytes, 1, CONTEXT_MAX, in) : 0;
    if (!in || ferror(in))
        code = kvctl_fail_system("read", path);
    else if (len == 0) /* libkv would write without any condition */
        code = kvctl_fail(KVCTL_FAILED, "%s is empty: kvctl get --context writes it", path);
    if (in)
        fclose(in);
    op->context = (kv_slice){*bytes, len};
    return code;
}

int kvctl_save_context(const kvctl *ctl, kv_slice context)
{
    const char *path = kvctl_value(ctl, "context");
    FILE *out = path ? fopen(path, "we") : NULL;
    bool written = out && (!context.len || fwrite(context.data, context.len, 1, out) == 1);

    if (!path || (out && fclose(out) == 0 && written))
        return KVCTL_OK;
    return kvctl_fail_system("write", path);
}

int kvctl_read_policy(const kvctl *ctl, kv_policy *policy)
{
    uint64_t replicas = 0;
    int code = kvctl_duration(ctl, "ttl", KV_TTL_MAX, &policy->ttl_ms);

    if (code == KVCTL_OK)
        code = kvctl_number(ctl, "replicas", 1, KV_REPLICAS_MAX, &replicas);
    if (code == KVCTL_OK)
        code = read_counts(ctl, &policy->r, &policy->w);
    if (code == KVCTL_OK && kvctl_value(ctl, "serializable") && kvctl_value(ctl, "strong"))
        code = kvctl_usage(ctl, "--serializable and --strong exclude each other");
    policy->n = (uint8_t)replicas;
    policy->mode = kvctl_value(ctl, "serializable") ? KV_SERIALIZABLE
                   : kvctl_value(ctl, "strong")     ? KV_STRONG
                                                    : KV_AP;
    policy->conflict = kvctl_value(ctl, "last-write-wins") ? KV_LAST_WRITE_WINS : KV_SIBLINGS;
    return code;
}

bool kvctl_policy_needs_cluster(const kv_policy *policy)
{
    return policy->n || policy->r || policy->w || policy->mode || policy->conflict;
}
