/*
 * Opens and closes the node above the engine of a placed store; see placed.h for the contract.
 *
 * The identity of the new session is on disk before the node sends its first message
 * (identity/record.h). The node cannot ensure that itself, because it never blocks.
 */
#include "api/placed/placed.h"
#include "api/policy.h"
#include "api/submitted.h"
#include "api/wait.h"
#include "cluster/identity/backup.h"
#include "cluster/identity/lineage.h"
#include "cluster/ring/policy.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define RECORDS  5u /* records that opening a store may write, each with a copy */
#define UPGRADED 4u /* other records, of which a store of 0.1.0a has no copies */

typedef struct upgrade {
    uint8_t keys[UPGRADED][KVI_RECORD_COPY_KEY_LEN];
    kvi_buf values[UPGRADED];
} upgrade;

/** Adds the copies that a store of 0.1.0a lacks to the first write of an identity with a copy
 *  (identity.h). removed: the same write deletes the record that this node has left a cluster. */
static int add_copies(kvi_api_store *s, bool removed, upgrade *u, kvi_lsm_op *ops, size_t *count)
{
    static const char letters[UPGRADED] = {KVI_RECORD_RING, KVI_RECORD_HLC, KVI_RECORD_VOTE,
                                           KVI_RECORD_REMOVED};

    if (kvi_record_has_copies(s->lsm, &u->values[0]))
        return KV_OK;
    for (size_t i = 0; i < UPGRADED - (removed ? 1 : 0); i++) {
        int err = kvi_record_read(s->lsm, letters[i], &u->values[i]);

        if (err == KV_ENOTFOUND)
            continue;
        if (err)
            return err;
        kvi_record_copy_key(letters[i], u->keys[i]);
        ops[(*count)++] = (kvi_lsm_op){
            KVI_KIND_PUT, {u->keys[i], sizeof u->keys[i]}, kvi_buf_slice(&u->values[i]), 0};
    }
    return KV_OK;
}

/** Writes the identity of a session durably. */
static int write_identity(kvi_api_store *s, bool removed, kvi_lsm_op *ops, size_t count)
{
    kvi_lsm_write w = {.ops = ops, .needed = true};
    upgrade u;
    int err;

    for (size_t i = 0; i < UPGRADED; i++)
        kvi_buf_init(&u.values[i], s->env.mem);
    err = add_copies(s, removed, &u, ops, &count);
    w.count = (uint32_t)count;
    if (!err)
        err = kvi_api_write(s, &w);
    for (size_t i = 0; i < UPGRADED; i++)
        kvi_buf_deinit(&u.values[i]);
    if (err)
        return err;
    if (kvi_api_logged(s))
        return kvi_api_sync(s, w.last_seq);
    /* A store in memory has no later session. */
    return s->memory_files.mem ? KV_OK : kvi_api_flush(s);
}

/** A copy of the only member of a cluster goes on as another cluster. Durable by the write of the
 *  identity. */
static int split(kvi_api_store *s, kvi_directory *directory)
{
    uint8_t key[KVI_RECORD_KEY_LEN], copy[KVI_RECORD_COPY_KEY_LEN];
    kvi_lsm_op ops[2];
    kvi_lsm_write w = {.ops = ops, .count = 2, .needed = true};
    kvi_buf ring;
    int err;

    kvi_buf_init(&ring, s->env.mem);
    err = kvi_directory_new_cluster(s->lsm, &s->env, directory, &ring);
    kvi_record_key(KVI_RECORD_RING, key);
    kvi_record_copy_key(KVI_RECORD_RING, copy);
    ops[0] = (kvi_lsm_op){KVI_KIND_PUT, {key, sizeof key}, kvi_buf_slice(&ring), 0};
    ops[1] = (kvi_lsm_op){KVI_KIND_PUT, {copy, sizeof copy}, kvi_buf_slice(&ring), 0};
    if (!err)
        err = kvi_api_write(s, &w);
    kvi_buf_deinit(&ring);
    if (!err)
        kvi_os_log(&s->env, KV_LOG_WARN, "copy-is-another-cluster",
                   kvi_log_text("why", "the only member of its cluster was copied"));
    return err;
}

/** Notes where the last session has ended, and whether it has lost votes because it had no log
 *  (identity/lineage.h). Durable by the write of the identity. */
static int continue_lineage(kvi_api_store *s, const kvi_api_settings *set,
                            const kvi_node_identity *id)
{
    static const char letters[2] = {KVI_RECORD_LINEAGE, KVI_RECORD_RESTORED};
    static const uint8_t version = KVI_RECORD_VERSION;
    uint8_t keys[2][KVI_RECORD_KEY_LEN], copies[2][KVI_RECORD_COPY_KEY_LEN];
    uint8_t bytes[KVI_RECORD_LINEAGE_MAX];
    kvi_slice values[2] = {{bytes, 0}, {&version, 1}};
    kvi_lsm_op ops[4];
    kvi_lsm_write w = {.ops = ops, .needed = true};
    kvi_lineage l;
    bool forgot;
    int err = kvi_lineage_read(s->lsm, s->env.mem, &l);

    if (err)
        return err;
    forgot = l.unlogged && l.node_id == id->node_id;
    kvi_lineage_begin(&l, id, kvi_lsm_last_seq(s->lsm), set->restored);
    l.unlogged = !kvi_api_logged(s) && set->transport && set->weight > 0;
    values[0].len = kvi_lineage_encode(&l, bytes);
    for (size_t i = 0; i < (forgot ? 2u : 1u); i++) {
        kvi_record_key(letters[i], keys[i]);
        kvi_record_copy_key(letters[i], copies[i]);
        ops[w.count++] = (kvi_lsm_op){KVI_KIND_PUT, {keys[i], sizeof keys[i]}, values[i], 0};
        ops[w.count++] = (kvi_lsm_op){KVI_KIND_PUT, {copies[i], sizeof copies[i]}, values[i], 0};
    }
    return kvi_api_write(s, &w);
}

/** Records that the store is opened from a backup (identity/backup.h). Durable by the write of
 *  the identity. */
static int note_backup(kvi_api_store *s, const kvi_api_settings *set, const kvi_node_config *c)
{
    static const char letters[2] = {KVI_RECORD_BACKUP, KVI_RECORD_RING};
    const kvi_backup_options ask = {set->advertise, set->new_cluster, c->identity.node_id,
                                    &c->directory};
    uint8_t keys[2][KVI_RECORD_KEY_LEN], copies[2][KVI_RECORD_COPY_KEY_LEN];
    uint8_t record[KVI_RECORD_BACKUP_LEN];
    kvi_lsm_op ops[4];
    kvi_lsm_write w = {.ops = ops, .needed = true};
    kvi_buf ring;
    int err;

    kvi_buf_init(&ring, s->env.mem);
    err = kvi_backup_encode(s->lsm, s->env.mem, &ask, record, &ring);
    for (size_t i = 0; !err && i < (ring.len > 0 ? 2u : 1u); i++) {
        const kvi_slice value = i == 0 ? kvi_slice_of(record, sizeof record) : kvi_buf_slice(&ring);

        kvi_record_key(letters[i], keys[i]);
        kvi_record_copy_key(letters[i], copies[i]);
        ops[w.count++] = (kvi_lsm_op){KVI_KIND_PUT, {keys[i], sizeof keys[i]}, value, 0};
        ops[w.count++] = (kvi_lsm_op){KVI_KIND_PUT, {copies[i], sizeof copies[i]}, value, 0};
    }
    if (!err)
        err = kvi_api_write(s, &w);
    if (!err && ring.len > 0)
        kvi_os_log(&s->env, KV_LOG_WARN, "copy-is-another-cluster",
                   kvi_log_text("why", "it was opened with KV_NEW_CLUSTER"));
    kvi_buf_deinit(&ring);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/** Generates the identity of this session and stores it. */
static int identify(kvi_api_store *s, const kvi_api_settings *set, kvi_node_config *c)
{
    static const char letters[RECORDS] = {KVI_RECORD_IDENTITY, KVI_RECORD_DIRECTORY,
                                          KVI_RECORD_BIRTH_MARK, KVI_RECORD_REMOVED,
                                          KVI_RECORD_RESTORED};
    static const uint8_t version = KVI_RECORD_VERSION;
    uint8_t keys[RECORDS][KVI_RECORD_KEY_LEN], copies[RECORDS][KVI_RECORD_COPY_KEY_LEN];
    uint8_t id[KVI_RECORD_IDENTITY_LEN], origin[KVI_RECORD_DIRECTORY_LEN],
        place[KVI_RECORD_BIRTH_MARK_LEN];
    const kvi_slice values[RECORDS] = {
        {id, sizeof id}, {origin, sizeof origin}, {place, sizeof place}, {NULL, 0}, {&version, 1}};
    kvi_lsm_op ops[2 * RECORDS + UPGRADED];
    const kvi_directory_options ask = {set->transport ? set->advertise : NULL, set->restored,
                                       set->rejoins};
    bool removed; /* the cluster has removed this node, so it joins with a new identity */
    size_t count = 0;
    uint64_t was;
    int err = kvi_identity_next(s->lsm, &s->env, &c->identity);

    /* A read-only session is invisible to other nodes and stores no records. */
    if (err || s->read_only)
        return err;
    was = c->identity.node_id;
    err = kvi_directory_check(s->lsm, &s->env, &ask, &c->identity, &c->directory);
    if (!err)
        err = continue_lineage(s, set, &c->identity);
    if (!err && c->directory.needs_new_uuid)
        err = split(s, &c->directory);
    if (!err && set->restored && ask.address)
        err = note_backup(s, set, c);
    if (err)
        return err;
    removed = c->identity.node_id != was;
    kvi_identity_encode(&c->identity, id);
    kvi_directory_encode(&c->directory, origin);
    kvi_directory_encode_birth_mark(&c->directory, place);
    for (size_t i = 0; i < RECORDS; i++) {
        const enum kvi_kind kind = values[i].len > 0 ? KVI_KIND_PUT : KVI_KIND_DELETE;

        if ((letters[i] == KVI_RECORD_REMOVED && !removed) ||
            (letters[i] == KVI_RECORD_RESTORED && !set->restored))
            continue;
        kvi_record_key(letters[i], keys[i]);
        kvi_record_copy_key(letters[i], copies[i]);
        ops[count++] = (kvi_lsm_op){kind, {keys[i], sizeof keys[i]}, values[i], 0};
        ops[count++] = (kvi_lsm_op){kind, {copies[i], sizeof copies[i]}, values[i], 0};
    }
    return write_identity(s, removed, ops, count);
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

static int own_stats(void *user, kv_statistics *out)
{
    return kv_stats(&((kvi_api_store *)user)->root, out);
}

static kvi_node_config config_of(kvi_api_store *s, const kvi_api_settings *set)
{
    kvi_node_config c = {
        .env = &s->env,
        .lsm = s->lsm,
        .budget = &s->budget,
        .logged = kvi_api_logged(s),
        .offloads = s->offloads,
        .ephemeral = s->memory_files.mem || s->read_only,
        .durability = set->client && set->default_durability ? KV_DEFAULT : s->durability,
        .value_max = s->value_max,
        .batch_max = s->batch_max,
        .create = set->create,
        .transport = set->transport,
        .listen = set->listen,
        .advertise = set->advertise,
        .seeds = set->seeds,
        .seed_count = set->seed_count,
        .zone = set->zone ? set->zone : "",
        .weight = set->weight,
        .trusted = set->trusted,
        .logs_requests = set->logs_requests,
        .transfer_rate = set->transfer_rate,
        .restored = set->restored,
        .after_step = s->callbacks_in_step ? NULL : after_step,
        .callbacks_due = s->callbacks_in_step ? NULL : callbacks_due,
        .user = s,
        .posts_lock = &s->calls.lock,
        .figures = &s->figures,
        .host = {own_stats, s, kv_version(), set->checkpoint_dir},
    };

    return c;
}

/** Checks the policy of the default space in the ring document, if there is one: it must be the
 *  policy that the host asks for, if it asks for any. The node does not run yet, so this thread may
 *  read its ring. */
static int check_policy(const kvi_api_store *s, const kvi_api_settings *set,
                        const kvi_ring_policy *wanted)
{
    const kvi_ring *ring = kvi_node_ring(s->node);
    const kvi_ring_space *space;

    if (!ring) { /* the node will create a cluster, or join one and accept its policy */
        if (set->create || !set->transport)
            kvi_api_policy_warn(&s->env, "", wanted, 1);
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

int kvi_api_placed_open(kvi_api_store *s, const kvi_api_settings *set, uint8_t ring_bits)
{
    kvi_node_config c = config_of(s, set);
    int err;

    err = kvi_api_policy_resolve(set->policy, s->has_network ? KVI_API_REPLICAS_DEFAULT : 1,
                                 &c.policy);
    if (err)
        return err;
    c.has_policy = set->policy != NULL;
    c.ring_bits = ring_bits;
    kvi_list_init(&s->paused_pages);
    s->root = (kv){.store = s, .space = KVI_RING_SPACE_DEFAULT};
    err = identify(s, set, &c);
    if (!err)
        err = kvi_node_open(&c, &s->node);
    if (c.directory.old_document.mem)
        kvi_buf_deinit(&c.directory.old_document);
    if (err)
        return err;
    err = check_policy(s, set, &c.policy);
    if (!err && !s->stepped)
        err = kvi_node_start(s->node);
    if (err)
        node_close(s);
    return err;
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
