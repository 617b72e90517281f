/*
 * The operations of a KV_SERIALIZABLE member; see layout.h for the contract, and serial.h for the
 * design.
 */
#include "api/ordered/ordered.h"
#include "api/ordered/ordered_watch.h"
#include "api/serial/serial.h"
#include "api/serial/serve.h"
#include "api/txn_state.h"
#include "api/wait.h"

/* --- stepping --------------------------------------------------------------------------------- */

static bool has_own_callbacks(const kvi_api_store *s)
{
    return !s->callbacks_in_step && kvi_api_has_callbacks(s);
}

static void after_step(void *user)
{
    kvi_api_store *s = user;

    s->serial_state.reads_ready = false;
    kvi_api_serial_watches_step(s);
    kvi_api_step_requests(s, kvi_os_mono_ns(s->env.clock) + KVI_API_THREAD_SLICE_NS);
    if (has_own_callbacks(s))
        kvi_api_run_callbacks(s, KVI_API_NO_DEADLINE);
}

static bool callbacks_due(void *user)
{
    const kvi_api_store *s = user;

    return s->serial_state.reads_ready || has_own_callbacks(s);
}

static int64_t own_deadline(kvi_api_store *s)
{
    return kvi_api_earlier(kvi_api_step_requests_deadline(s), kvi_api_serial_watches_deadline(s));
}

static int64_t after_step_due(void *user)
{
    return has_own_callbacks(user) ? 0 : own_deadline(user);
}

static void serial_wake(kvi_api_store *s)
{
    if (s->node) /* kv_close() ends the last requests after it has closed the node */
        kvi_node_wake(s->node);
}

static void serial_step(kvi_api_store *s, uint64_t slice_ns, uint64_t end_ns)
{
    kvi_api_serial_watches_step(s);
    kvi_node_step(s->node, 0, slice_ns);
    kvi_api_ordered_layout()->step(s, slice_ns, end_ns);
}

static void serial_after_jobs(kvi_api_store *s)
{
    kvi_node_step(s->node, 0, 0);
}

static int64_t serial_deadline(kvi_api_store *s)
{
    if (!s->node) /* the node is gone, but a callback may still ask during kv_close() */
        return -1;
    return kvi_api_earlier(kvi_node_deadline(s->node), own_deadline(s));
}

static void serial_sleep(kvi_api_store *s, uint64_t wait_ns)
{
    kvi_node_step(s->node, wait_ns, 0);
}

static uint64_t serial_generation(const kvi_api_store *s)
{
    return kvi_commit_log_generation(kvi_node_commit_log(s->node));
}

/* --- keyspaces -------------------------------------------------------------------------------- */

/** The state of a listing of keyspaces. Each keyspace inherits the cluster's policy, except for its
 *  time to live. */
typedef struct listing {
    kvi_api_space_visit_fn *visit;
    void *user;
    kv_policy own; /* the policy of the default keyspace */
} listing;

static int take_default(void *user, const kvi_api_space_info *info)
{
    if (!*info->name)
        ((listing *)user)->own = info->policy;
    return KV_OK;
}

static int visit_inheriting(void *user, const kvi_api_space_info *info)
{
    const listing *l = user;
    kvi_api_space_info shown = *info;

    shown.policy = l->own;
    shown.policy.ttl_ms = info->policy.ttl_ms;
    return l->visit(l->user, &shown);
}

static int serial_space_list(kvi_api_store *s, const kv_snap *at, kvi_api_space_visit_fn *visit,
                             void *user)
{
    listing l = {visit, user, KV_POLICY_INIT};
    kv_snap *snap = NULL;
    int err = at ? KV_OK : kvi_api_turn_await(s, NULL, &snap);

    if (!err)
        err = kvi_api_placed_space_list(s, NULL, take_default, &l);
    if (!err)
        err = kvi_api_ordered_space_list(s, at ? at : snap, visit_inheriting, &l);
    if (snap)
        kvi_api_snap_unref(snap);
    return err;
}

/* --- opening and closing ---------------------------------------------------------------------- */

static int serial_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits)
{
    static const kvi_api_node_hooks hooks = {after_step, callbacks_due, after_step_due};
    kvi_api_server *server;
    int err = kvi_api_server_new(s, s->context_seed, &server);

    if (err)
        return err;
    s->serial_state.server = server;
    s->service = &server->service;
    s->context_seed = KVI_API_SERIAL_CONTEXT_SEED;
    s->batch_max = kvi_min_size(s->batch_max, s->value_max + KVI_LSM_KEY_MAX);
    s->runner.stop = false; /* kv_open() may have left this set by stopping the runner's thread */
    kvi_api_txns_init(s);
    kvi_api_ordered_watches_init(s);
    s->root.store = s;
    s->root.space = KVI_KEYSPACE_DEFAULT;
    kvi_api_set_prefix(&s->root);
    err = kvi_api_node_open(s, set, ring_bits, &hooks);
    if (err) {
        kvi_api_ordered_watches_close(s);
        kvi_api_server_free(server);
    }
    return err;
}

/* The runner's job must end before the node is closed, because the job wakes the node. But the
 * runner itself is closed after the node, because closing the node ends the pending calls to the
 * commit log, and some of them are then handed to the runner. */
static void serial_close(kvi_api_store *s)
{
    kvi_node_stop(s->node);
    s->runner.stop = true;
    (void)kvi_api_deferred_wait_join(&s->runner.job_end);
    kvi_node_close(s->node);
    s->node = NULL;
    kvi_api_server_free(s->serial_state.server);
    kvi_api_ordered_layout()->close(s);
}

static const kvi_api_layout *serial_layout(void)
{
    static const kvi_api_layout layout = {
        .traits = {.in_cluster = true,
                   .copies_log = true,
                   .has_serial_prefix = true,
                   .stores_versions = true,
                   .reads_need_snapshot = true,
                   .shows_only_synced = true,
                   .others_drop_spaces = true},
        .open = serial_open,
        .close = serial_close,
        .space_open = kvi_api_ordered_space_open,
        .space_drop = kvi_api_ordered_space_drop,
        .space_list = serial_space_list,
        .watch_open = kvi_api_serial_watch_open,
        .delete_range = kvi_api_ordered_delete_range,
        .batch = &kvi_api_ordered_batches,
        .reserve_snapshot = kvi_api_turn_reserve,
        .await_snapshot = kvi_api_turn_await,
        .free_snapshot = kvi_api_turn_free,
        .call_init = kvi_api_serial_call_init,
        .call_deinit = kvi_api_serial_call_deinit,
        .enqueue = kvi_api_serial_enqueue,
        .wake = serial_wake,
        .resume = kvi_api_runner_wake,
        .cancel_begin = kvi_api_serial_cancel_begin,
        .cancel = kvi_api_ordered_cancel,
        .deliver = kvi_api_ordered_deliver,
        .outcome = kvi_api_ordered_outcome,
        .step = serial_step,
        .after_jobs = serial_after_jobs,
        .follow = kvi_api_serial_follow,
        .deadline = serial_deadline,
        .run = kvi_api_serial_run,
        .is_self = kvi_node_is_self,
        .set_host_busy = kvi_node_set_host_busy,
        .pollfd = kvi_node_pollfd,
        .snapshot_outcome = kvi_api_turn_outcome,
        .log_write = kvi_api_serial_write,
        .log_prepare = kvi_api_serial_prepare,
        .sleep = serial_sleep,
        .copy_generation = serial_generation,
        .log_position = kvi_api_turn_position,
    };

    return &layout;
}

int kvi_api_choose_node_layout(kvi_api_store *s, const kvi_api_settings *set)
{
    kvi_ring_policy policy = kvi_api_policy_convert(set->policy);
    kvi_ring *ring;
    int err = kvi_directory_read_ring(s->lsm, s->env.mem, &ring);

    if (err)
        return err;
    if (ring) {
        policy = kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT)->policy;
        kvi_ring_free(ring);
    }
    s->layout = policy.mode == KV_SERIALIZABLE ? serial_layout() : kvi_api_placed_layout();
    s->root.ttl_ms = policy.ttl_ms;
    return KV_OK;
}
