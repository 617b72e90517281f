/*
 * The keyspaces of a sharded cluster node. They are entries of the ring document, which the voters
 * add and drop; see placed.h for the contract.
 */
#include <stdio.h>

#include "api/check.h"
#include "api/placed/placed.h"
#include "api/space_use.h"
#include "cluster/ring/policy.h"
#include "system/base/error.h"
#include "system/base/sort.h"

typedef struct asked {
    kvi_api_owner_call owner_call;
    kvi_space_request ask;
    bool may_make;
    unsigned nodes; /* number of nodes that store data, for a warning in the log */
    kvi_node *node;
} asked;

static void ask_done(kvi_space_request *ask)
{
    asked *a = KVI_CONTAINER_OF(ask, asked, ask);
    const kvi_ring *ring = kvi_node_ring(a->node);

    a->nodes = ring ? kvi_ring_weighted(ring) : 0;
    kvi_api_owner_call_end(&a->owner_call);
}

static void ask_begin(kvi_post *post, kvi_node *n)
{
    asked *a =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), asked, owner_call);
    const kvi_ring *ring = kvi_node_ring(n);

    a->node = n;
    if (a->may_make || !*a->ask.name || (ring && kvi_ring_space_named(ring, a->ask.name))) {
        kvi_node_ask_space(n, &a->ask);
        return;
    }
    a->ask.err = KV_ENOENT;
    ask_done(&a->ask);
}

/** Initializes the handle of the keyspace called name. Creates the keyspace if the cluster does not
 *  have it. */
static int handle_init(kv *handle, kvi_api_store *s, const char *name, const kv_policy *policy)
{
    const kvi_ring_policy wanted = kvi_api_policy_convert(policy);
    int err = wanted.n ? kvi_ring_check_quorums(&wanted) : KV_OK;
    asked a = {0};

    if (err)
        return err;
    a.ask.policy = policy ? &wanted : NULL;
    kvi_list_init(&a.ask.link);
    a.ask.name = name;
    a.ask.timeout_ns = kvi_api_timeout_ns(s, NULL);
    a.ask.done = ask_done;
    a.may_make = !s->read_only;
    kvi_api_owner_call_run(s, &a.owner_call, ask_begin);
    if (a.ask.err == KV_ENOENT && !a.may_make)
        return kvi_api_no_space_error(kvi_slice_of(name, strlen(name)));
    if (a.ask.err)
        return kvi_error_set(a.ask.err, "%s", a.ask.detail);
    if (policy)
        kvi_api_policy_log_ignored(&s->env, name, &wanted, &a.ask.found);
    if (*name) /* no warning for the default keyspace, which listings look up without opening it */
        kvi_api_policy_warn(&s->env, name, &a.ask.found, a.nodes);
    *handle = (kv){.store = s, .space = a.ask.id};
    return KV_OK;
}

int kvi_api_placed_space_open(kvi_api_store *s, const char *name, const kv_policy *policy, kv **out)
{
    kv *handle;
    int err = kvi_api_space_handle_new(s, sizeof *handle, &handle);

    if (err)
        return err;
    err = handle_init(handle, s, name, policy);
    if (err)
        kvi_api_space_handle_free(handle, sizeof *handle);
    else
        *out = handle;
    return err;
}

int kvi_api_placed_space_drop(kvi_api_store *s, const char *name)
{
    asked a = {.may_make = true};

    kvi_list_init(&a.ask.link);
    a.ask.drop = true;
    a.ask.name = name;
    a.ask.timeout_ns = kvi_api_timeout_ns(s, NULL);
    a.ask.done = ask_done;
    kvi_api_owner_call_run(s, &a.owner_call, ask_begin);
    return a.ask.err ? kvi_error_set(a.ask.err, "%s", a.ask.detail) : KV_OK;
}

/* --- listing ---------------------------------------------------------------------------------- */

typedef struct listing {
    kvi_api_owner_call owner_call;
    kvi_buf *out;
    int err;
} listing;

static void list_ring(kvi_post *post, kvi_node *n)
{
    listing *l =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), listing, owner_call);
    const kvi_ring *ring = kvi_node_ring(n);
    const kvi_ring_space *spaces = NULL;
    uint32_t count = 0;

    if (ring)
        spaces = kvi_ring_spaces(ring, &count);
    l->err = ring ? KV_OK : KV_EUNAVAILABLE;
    for (uint32_t i = 0; !l->err && i < count; i++) {
        const kvi_ring_policy *p = &spaces[i].policy;
        kvi_api_space_info info = {.id = spaces[i].id, .policy = KV_POLICY_INIT};

        info.policy.ttl_ms = p->ttl_ms;
        info.policy.n = p->n;
        info.policy.r = p->r;
        info.policy.w = p->w;
        info.policy.mode = p->mode;
        info.policy.conflict = p->conflict;
        (void)snprintf(info.name, sizeof info.name, "%s", spaces[i].name);
        l->err = kvi_buf_append(l->out, &info, sizeof info);
    }
    kvi_api_owner_call_end(&l->owner_call);
}

/** Appends a kvi_api_space_info for each keyspace, the default one first. */
static int copy_from_ring(kvi_api_store *s, kvi_buf *out)
{
    listing l = {.out = out};
    kv root;
    int err = handle_init(&root, s, "", NULL); /* waits until there is a ring */

    if (err)
        return err;
    kvi_api_owner_call_run(s, &l.owner_call, list_ring);
    if (l.err == KV_ENOMEM)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a list of keyspaces");
    return l.err ? kvi_error_set(l.err, "this node is not a member of a cluster yet") : KV_OK;
}

typedef struct listed {
    const kvi_api_space_info *info;
} listed;

static int by_name(const void *a, const void *b)
{
    return strcmp(((const listed *)a)->info->name, ((const listed *)b)->info->name);
}

static int visit_sorted(const kvi_buf *infos, kvi_api_space_visit_fn *visit, void *user)
{
    size_t count = infos->len / sizeof(kvi_api_space_info);
    listed *order = kvi_mem_zalloc(infos->mem, count, sizeof *order);
    int err = KV_OK;

    if (!order)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a list of keyspaces");
    for (size_t i = 0; i < count; i++)
        order[i].info = (const kvi_api_space_info *)(const void *)infos->data + i;
    kvi_sort(order, count, sizeof *order, by_name);
    for (size_t i = 0; !err && i < count; i++)
        err = visit(user, order[i].info);
    kvi_mem_free(infos->mem, order);
    return err;
}

int kvi_api_placed_space_list(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                              void *user)
{
    kvi_buf infos;
    int err;

    (void)snap;
    kvi_buf_init(&infos, s->env.mem);
    err = copy_from_ring(s, &infos);
    if (!err)
        err = visit_sorted(&infos, visit, user);
    kvi_buf_deinit(&infos);
    return err;
}
