/*
 * The work that waits until a client knows its mode; see client.h for the contract.
 */
#include <limits.h>

#include "api/check.h"
#include "api/client/client.h"
#include "cluster/jobs/preflist.h"

/** Returns the error that says why the client has received no ring document. */
static int no_ring_error(const kvi_api_client *c)
{
    const kvi_cluster *cluster = c->service.cluster;

    if (c->stopped)
        return kvi_error_set(KV_ECANCELED, "the store is being closed");
    if (kvi_status_is_out(cluster->status))
        return kvi_error_set(KV_EUNAVAILABLE, "%s", cluster->why);
    return kvi_preflist_not_serving_error(cluster);
}

void kvi_api_client_hold(kvi_api_client *c, kvi_api_held *held, uint64_t timeout_ns)
{
    held->end_ns = c->service.cluster->now_ns + timeout_ns;
    kvi_list_init(&held->link);
    if (c->knows_ring || c->stopped) {
        held->go(held, c->knows_ring ? KV_OK : no_ring_error(c));
        return;
    }
    kvi_list_push_back(&c->held, &held->link);
    c->held_ns = kvi_min_u64(c->held_ns, held->end_ns);
}

uint64_t kvi_api_held_time_left(const kvi_api_client *c, const kvi_api_held *held)
{
    uint64_t now_ns = c->service.cluster->now_ns;

    return kvi_max_u64(held->end_ns, now_ns + KVI_MS_NS) - now_ns;
}

void kvi_api_client_release_held(kvi_api_client *c)
{
    const kvi_cluster *cluster = c->service.cluster;
    bool all = c->knows_ring || c->stopped || kvi_status_is_out(cluster->status);

    if (!all && cluster->now_ns < c->held_ns)
        return;
    c->held_ns = UINT64_MAX;
    for (kvi_list *l = c->held.next; l != &c->held;) {
        kvi_api_held *held = KVI_CONTAINER_OF(l, kvi_api_held, link);

        l = l->next;
        if (!all && cluster->now_ns < held->end_ns) {
            c->held_ns = kvi_min_u64(c->held_ns, held->end_ns);
            continue;
        }
        kvi_list_remove(&held->link);
        /* The node's modules must tick again to process the resumed work. */
        kvi_service_due(&c->service, 0);
        held->go(held, c->knows_ring ? KV_OK : no_ring_error(c));
        l = c->held.next;
    }
}

typedef struct mode_wait {
    kvi_api_owner_call owner;
    kvi_api_held held;
    uint64_t timeout_ns;
    int err;
    char detail[KVI_ERROR_DETAIL_MAX];
} mode_wait;

static void mode_wait_ended(kvi_api_held *held, int err)
{
    mode_wait *w = KVI_CONTAINER_OF(held, mode_wait, held);

    w->err = err;
    if (err)
        (void)snprintf(w->detail, sizeof w->detail, "%s", kvi_error_detail());
    kvi_api_owner_call_end(&w->owner);
}

static void mode_wait_arrived(kvi_post *post, kvi_node *n)
{
    mode_wait *w = KVI_CONTAINER_OF(post, mode_wait, owner.post);

    (void)n;
    kvi_api_client_hold(kvi_api_client_of(w->owner.store), &w->held, w->timeout_ns);
}

int kvi_api_client_await_mode(kvi_api_store *s, const kv_op *op)
{
    mode_wait w = {.held.go = mode_wait_ended, .timeout_ns = kvi_api_timeout_ns(s, op)};

    if (kvi_api_check_not_in_callback(s) != KV_OK)
        return kvi_error_set(KV_EUNAVAILABLE,
                             "the client does not know the mode of its cluster yet: try again "
                             "later, or pass that mode in kv_options.policy");
    kvi_api_owner_call_run(s, &w.owner, mode_wait_arrived);
    return w.err ? kvi_error_set(w.err, "%s", w.detail) : KV_OK;
}

int kvi_api_client_learn(const kv *db, const kv_op *op)
{
    int err = kvi_api_learn_mode(db->store, op);

    if (err || !op || !kvi_api_is_serial_client(db->store))
        return err;
    return kvi_api_check_op(db, op, UINT_MAX);
}
