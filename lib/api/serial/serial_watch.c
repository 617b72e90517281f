/*
 * Tells the watches of a member when it is cut off; see serial.h for the contract.
 *
 * A watch reads the copy as it is, and a copy that gets no commits looks like an idle one. So while
 * a store has watches, it makes a *probe* each second: a read through the commit log whose result
 * is discarded. After a failed probe, the watches report its error until a later probe succeeds
 * (ordered_watch.h). All watches share the probe, so its cost does not grow with their number.
 */
#include "api/ordered/ordered_watch.h"
#include "api/serial/serial.h"

#define PROBE_PAUSE_NS KVI_SECOND_NS

/** A read that tests whether the cluster is reachable. It does not use a reserved snapshot
 *  (serial_turn.c), because such a snapshot would be held until the next step. */
typedef struct probe {
    kvi_api_store *store;
    kvi_post post;
    kvi_commit_call call;
} probe;

static void schedule(kvi_api_store *s)
{
    s->serial_state.probe_ns = kvi_os_mono_ns(s->env.clock) + PROBE_PAUSE_NS;
}

static void probe_done(kvi_commit_call *call)
{
    probe *p = KVI_CONTAINER_OF(call, probe, call);
    kvi_api_store *s = p->store;

    kvi_api_commit_settle(s, call);
    if (call->err != KV_ECANCELED) /* kv_close() ends the requests of watches itself */
        kvi_api_ordered_watches_set_outage(s, call->err, call->detail);
    kvi_commit_view_unref(call->view);
    kvi_mem_free(s->env.mem, p);
    schedule(s);
}

static void probe_arrived(kvi_post *post, kvi_node *n)
{
    kvi_commit_log_begin(kvi_node_commit_log(n), &KVI_CONTAINER_OF(post, probe, post)->call);
}

/** Asks the owner thread for a probe: a read that tests whether this member is cut off from the
 *  cluster. Requires calls.lock. Returns like kvi_node_post_locked(). */
static bool post_probe(kvi_api_store *s)
{
    probe *p = kvi_mem_zalloc(s->env.mem, 1, sizeof *p);

    if (!p) {
        schedule(s);
        return false;
    }
    p->store = s;
    p->post = (kvi_post){.run = probe_arrived, .for_client = true};
    p->call.kind = KVI_COMMIT_READ;
    p->call.timeout_ns = kvi_api_timeout_ns(s, NULL);
    p->call.done = probe_done;
    kvi_list_init(&p->post.link);
    return kvi_node_post_locked(s->node, &p->post);
}

int64_t kvi_api_serial_watches_deadline(const kvi_api_store *s)
{
    uint64_t due_ns = s->serial_state.probe_ns;

    return due_ns ? (int64_t)(due_ns - kvi_min_u64(due_ns, kvi_os_mono_ns(s->env.clock))) : -1;
}

void kvi_api_serial_watches_step(kvi_api_store *s)
{
    kvi_api_serial_state *state = &s->serial_state;
    bool wake;

    if (kvi_api_serial_watches_deadline(s) != 0)
        return;
    kvi_os_mutex_lock(&s->calls.lock);
    state->probe_ns = 0;
    state->probing = s->watches.count > 0 && !s->calls.closing;
    wake = state->probing && post_probe(s);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (wake)
        kvi_node_wake(s->node);
}

static void begin_probing(kvi_api_store *s)
{
    bool begins;

    kvi_os_mutex_lock(&s->calls.lock);
    begins = !s->serial_state.probing;
    s->serial_state.probing = true;
    if (begins)
        schedule(s);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (begins)
        kvi_node_wake(s->node);
}

/* Opens the watch, after waiting until this member's copy of the data has all acknowledged writes.
 * That wait also proves that the cluster is reachable, as a probe would. */
int kvi_api_serial_watch_open(kv_watch *w)
{
    kvi_api_store *s = w->space.store;
    kv_snap *snap = NULL;
    int err = kvi_api_turn_await(s, NULL, &snap);

    if (snap)
        kvi_api_snap_unref(snap);
    if (err)
        return err;
    kvi_api_ordered_watches_set_outage(s, KV_OK, NULL);
    err = kvi_api_ordered_watch_open(w);
    if (!err && !s->read_only) /* a read-only store needs no probes */
        begin_probing(s);
    return err;
}
