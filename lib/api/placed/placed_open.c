/*
 * Opens and closes the node above the engine of a sharded cluster node; see placed.h for the
 * contract.
 */
#include "api/latency.h"
#include "api/placed/placed.h"
#include "api/submitted.h"
#include "api/wait.h"
#include "cluster/identity/new_session.h"
#include "cluster/jobs/value_limits.h"
#include "cluster/ring/policy.h"
#include "system/base/error.h"

static_assert(KVI_VALUE_TAKEN_BY_ALL == KVI_API_MEMORY_MIN / 8, "the smallest limit of a node");

static int write_records(void *store, kvi_lsm_write *w)
{
    return kvi_api_write(store, w);
}

/** Generates the identity of this session, and makes it durable before the node sends anything. */
static int identify(kvi_api_store *s, const kvi_api_settings *set, kvi_node_config *c)
{
    kvi_new_session session = {
        .lsm = s->lsm,
        .env = &s->env,
        .options = {set->transport ? set->advertise : NULL, set->restored, set->rejoins,
                    set->client},
        .new_cluster = set->new_cluster,
        .unlogged = !kvi_api_logged(s) && set->transport && set->weight > 0,
        .write = write_records,
        .user = s,
    };
    int err = kvi_identity_next(s->lsm, &s->env, &c->identity);

    if (err)
        return err;
    /* A read-only session is invisible to other nodes, and stores no records. The directory may be
     * a copy of another node's directory that waits to join. The session then takes the id of that
     * original node, as with KV_RESTORED, because the copied ring document lists that id. */
    if (s->read_only)
        return kvi_directory_check(s->lsm, &s->env, &(kvi_directory_options){.restored = true},
                                   &c->identity, &c->directory);
    err = kvi_new_session_write(&session, &c->identity, &c->directory);
    if (err)
        return err;
    if (kvi_api_logged(s))
        return kvi_api_sync(s, session.last_seq);
    /* A store in memory needs no flush, because it is never opened again. */
    return s->memory_files.mem ? KV_OK : kvi_api_flush(s);
}

/** Finds out whether a salvage during this open has dropped data. Such a salvage changes the
 *  directory's copy id (kvi_lsm_copy()), so this function must run before identify() records the
 *  new id. */
static int find_salvaged(kvi_api_store *s, bool *salvaged)
{
    uint64_t numbers[2] = {0, 0};
    int err = kvi_directory_read_numbers(s->lsm, s->env.mem, KVI_RECORD_DIRECTORY, numbers, 2);

    *salvaged = numbers[0] != kvi_lsm_copy(s->lsm);
    return err;
}

/** Called by the node's thread after each step: runs callbacks. */
static void after_step(void *user)
{
    kvi_api_run_callbacks(user, KVI_API_NO_DEADLINE);
}

static bool callbacks_due(void *user)
{
    return kvi_api_has_callbacks(user);
}

/** Returns true if no submitted request is in flight, not even one that waits for a watch. */
static bool lendable(void *user)
{
    kvi_api_submitted_state *c = &((kvi_api_store *)user)->calls;
    bool none;

    kvi_os_mutex_lock(&c->lock);
    none = c->tickets.count == 0;
    kvi_os_mutex_unlock(&c->lock);
    return none;
}

static int own_stats(void *user, kv_statistics *out)
{
    return kv_stats(&((kvi_api_store *)user)->root, out);
}

static void own_outcomes(void *user, kvi_outcomes *out)
{
    kvi_api_store *s = user;
    kvi_api_counters *c = &s->counters;

    out->gets += kvi_api_counted(c, KVI_API_GETS_FOUND) + kvi_api_counted(c, KVI_API_GETS_MISSED);
    out->writes += kvi_api_counted(c, KVI_API_PUTS) + kvi_api_counted(c, KVI_API_DELETES);
    out->failures += kvi_api_counted(c, KVI_API_UNAVAILABLE) +
                     kvi_api_counted(c, KVI_API_UNCERTAIN) + kvi_api_counted(c, KVI_API_BUSY) +
                     kvi_api_counted(c, KVI_API_STORAGE_FAILED);
    kvi_api_latency_sum(s, KVI_API_TIME_GET, &out->get_latency);
    kvi_api_latency_sum(s, KVI_API_TIME_PUT, &out->write_latency);
    kvi_api_latency_sum(s, KVI_API_TIME_DELETE, &out->write_latency);
    kvi_api_latency_sum(s, KVI_API_TIME_BATCH, &out->write_latency);
}

static kvi_node_config config_of(kvi_api_store *s, const kvi_api_settings *set,
                                 const kvi_api_node_hooks *hooks)
{
    kvi_node_config c = {
        .env = &s->env,
        .lsm = s->lsm,
        .budget = &s->budget,
        .logged = kvi_api_logged(s),
        .offloads = s->offloads && s->stepped,
        .serializable = s->traits.copies_log,
        .read_only = s->read_only,
        .ephemeral = s->memory_files.mem || s->read_only,
        .durability = set->client && set->default_durability ? KV_DEFAULT : s->durability,
        .value_max = s->value_max,
        .batch_max = s->batch_max,
        .create = set->create,
        .any_layout = set->layout != KV_PLACED,
        .transport = set->transport,
        .listen = set->listen,
        .advertise = set->advertise,
        .client_transport = set->client_transport,
        .client_listen = set->client_listen,
        .seeds = set->seeds,
        .seed_count = set->seed_count,
        .zone = set->zone ? set->zone : "",
        .weight = set->weight,
        .trusted = set->trusted,
        .logs_requests = set->logs_requests,
        .transfer_rate = set->transfer_rate,
        .restored = set->restored,
        .after_step = hooks->after_step,
        .callbacks_due = hooks->callbacks_due,
        .after_step_due = hooks->after_step_due,
        /* The application's own transport may rely on being called by one thread. */
        .lendable = set->client && s->tcp ? lendable : NULL,
        .user = s,
        .posts_lock = &s->calls.lock,
        .figures = &s->figures,
        .service = s->service,
        .host = {own_stats, s, kv_version(), set->checkpoint_dir,
                 set->client ? own_outcomes : NULL},
    };

    return c;
}

/** If the application asks for a policy and the node has a ring document, checks that the default
 *  keyspace has that policy in the document. The node does not run yet, so this thread may read its
 *  ring. */
static int check_policy(const kvi_api_store *s, const kvi_api_settings *set,
                        const kvi_ring_policy *wanted)
{
    const kvi_ring *ring = kvi_node_ring(s->node);
    const kvi_ring_space *space;

    if (!ring) { /* the node will create a cluster, or join one and accept its policy */
        const kvi_ring_policy if_new = kvi_ring_policy_with_n(*wanted, KVI_RING_N_DEFAULT);

        if (set->create || !set->transport)
            kvi_api_policy_warn(&s->env, "", &if_new, 1);
        return KV_OK;
    }
    space = kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT);
    if (set->policy && kvi_ring_match_policy(ring, space, wanted))
        return KV_ECONFLICT;
    if (set->policy)
        kvi_api_policy_log_ignored(&s->env, "", wanted, &space->policy);
    kvi_api_policy_warn(&s->env, "", &space->policy, kvi_ring_weighted(ring));
    return KV_OK;
}

/** Closes a node that has had no requests. Keeps this thread's error detail. */
static void node_close(kvi_api_store *s)
{
    char detail[KVI_ERROR_DETAIL_MAX];

    memcpy(detail, kvi_error_detail(), sizeof detail);
    kvi_node_close(s->node);
    s->node = NULL;
    kvi_error_note("%s", detail);
}

int kvi_api_node_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits,
                      const kvi_api_node_hooks *hooks)
{
    kvi_node_config c = config_of(s, set, hooks);
    const kvi_ring_policy wanted = kvi_api_policy_convert(set->policy);
    const kvi_ring_policy if_new = kvi_ring_policy_with_n(wanted, KVI_RING_N_DEFAULT);
    bool may_create = set->create || !set->transport;
    int err = wanted.n || may_create ? kvi_ring_check_quorums(&if_new) : KV_OK;

    if (err)
        return err;
    c.policy = wanted;
    c.has_policy = set->policy != NULL;
    c.ring_bits = ring_bits;
    err = set->salvage ? find_salvaged(s, &c.salvaged) : KV_OK;
    if (!err)
        err = identify(s, set, &c);
    c.salvaged |= c.directory.salvaged;
    if (!err)
        err = kvi_node_open(&c, &s->node);
    if (err)
        return err;
    err = check_policy(s, set, &wanted);
    if (!err && !s->stepped)
        err = kvi_node_start(s->node);
    if (err)
        node_close(s);
    return err;
}

int kvi_api_placed_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits)
{
    static const kvi_api_node_hooks delivering = {after_step, callbacks_due, NULL}, none = {};

    kvi_list_init(&s->paused_pages);
    s->root = (kv){.store = s, .space = KVI_RING_SPACE_DEFAULT};
    return kvi_api_node_open(s, set, ring_bits, s->callbacks_in_step ? &none : &delivering);
}

void kvi_api_placed_close(kvi_api_store *s)
{
    kvi_node_stop(s->node);
    kvi_node_close(s->node);
    s->node = NULL;
    while (!kvi_list_empty(&s->paused_pages)) {
        kvi_api_submitted *call = KVI_LIST_FIRST(&s->paused_pages, kvi_api_submitted, link);

        kvi_list_remove(&call->link);
        kvi_api_placed_end(call, kvi_error_set(KV_ECANCELED, "canceled by kv_close()"));
    }
    kvi_api_run_callbacks(s, KVI_API_NO_DEADLINE);
}
