/*
 * The clients of the swarm; see the header.
 */
#include "sim/cluster/swarm/clients.h"

#include <stdio.h>
#include <stdlib.h>

#include "sim/cluster/swarm/submitted.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define TIMEOUT_MIN_MS 500u
#define TIMEOUT_MAX_MS 5000u
#define WARM_TRIES     10u
#define READ_TRIES     5u
#define READ_PAUSE_NS  (300 * SWARM_MS)
#define BATCH_MAX      3u

typedef struct pending {
    swarm_clients *clients;
    swarm_op *op;
    kv *db;
} pending;

/* --- requests --------------------------------------------------------------------------------- */

static void keep(swarm_clients *c, unsigned key, kvi_slice context)
{
    kvi_buf *slot = &c->contexts[key][kvt_rng_below(&c->rng, SWARM_CONTEXTS_KEPT)];
    int err = kvi_buf_set(slot, context.data, context.len);

    KVI_ASSERT(err == KV_OK);
}

static void never_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
    KVI_ASSERT(false);
}

/* Checks that the context of a failed request permits no write. Keeps the error detail. */
static void check_refused(const pending *p, kvi_slice context)
{
    static const uint8_t calls[] = {KV_REQUEST_PUT, KV_REQUEST_DELETE, KV_REQUEST_ADD,
                                    KV_REQUEST_TOUCH};
    const kv_op o = {.size = sizeof o, .context = context};
    const kv_request q = {.size = sizeof q,
                          .call = calls[p->op->id % sizeof calls],
                          .key = swarm_key_slice(p->op->key),
                          .op = &o};
    char detail[KVI_ERROR_DETAIL_MAX];
    int err;

    (void)snprintf(detail, sizeof detail, "%s", kv_error_detail());
    err = kv_submit(p->db, &q, never_done, NULL, NULL);
    KVI_ASSERT(err == KV_EINVAL);
    kvi_error_note("%s", detail);
}

static void done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    pending *p = user;
    bool gets = p->op->call == KV_REQUEST_GET;
    bool answered = err == KV_OK || err == KV_ESIBLINGS || (gets && err == KV_ENOTFOUND);
    kvi_slice context = answered ? result->context : kvi_slice_of(NULL, 0);

    (void)ticket;
    if (!answered)
        check_refused(p, result->context);
    if (context.len > 0) /* gets and writes return a context */
        keep(p->clients, p->op->key, context);
    if (gets && kvi_buf_set(&p->clients->read[p->op->key], context.data, context.len))
        KVI_ASSERT(false);
    oracle_end(p->clients->oracle, p->op, err, result);
    free(p);
}

static swarm_op *submit(swarm_clients *c, uint8_t call, unsigned key, unsigned machine,
                        const kv_op *o)
{
    uint8_t value[SWARM_VALUE_MAX];
    kv_request q = KV_REQUEST_INIT;
    swarm_op *op = oracle_begin(c->oracle, call, key, machine, o);
    pending *p;
    int err;

    if (!op)
        return NULL;
    p = malloc(sizeof *p);
    KVI_ASSERT(p);
    *p = (pending){c, op, c->cluster->machines[machine].db};
    q.call = call;
    q.key = swarm_key_slice(key);
    if (call == KV_REQUEST_PUT)
        q.value = kvi_slice_of(value, swarm_value_of(c->cluster->plan, op->id, value));
    q.op = o;
    err = kv_submit(c->cluster->machines[machine].db, &q, done, p, &op->ticket);
    if (err) {
        free(p);
        oracle_refused(c->oracle, op, err);
        return NULL;
    }
    return op;
}

/* Finds a machine that is up. Returns false if there is none. A paused machine accepts requests,
 * too, but answers late. */
static bool pick_machine(swarm_clients *c, unsigned *out)
{
    unsigned count = c->cluster->plan->machines, at = (unsigned)kvt_rng_below(&c->rng, count);

    for (unsigned i = 0; i < count; i++) {
        *out = (at + i) % count;
        if (c->cluster->machines[*out].db)
            return true;
    }
    return false;
}

/* Draws r or w. If disks corrupt data, 1 is avoided, because a value on a single machine could be
 * lost. */
static uint8_t draw_quorum(swarm_clients *c)
{
    uint8_t one = c->cluster->plan->rot ? 0 : 1;

    if (c->cluster->plan->policies && swarm_chance(&c->rng, 5))
        return (uint8_t)c->cluster->plan->n; /* may exceed the n of the current policy */
    return swarm_chance(&c->rng, 85) ? 0 : swarm_chance(&c->rng, 50) ? one : KV_ALL;
}

/* Draws w. While the ring changes, 1 is avoided, because a value on a single replica could be lost
 * with it. */
static uint8_t draw_w(swarm_clients *c)
{
    uint8_t w = draw_quorum(c);

    return w == 1 && c->cluster->plan->changes ? 0 : w;
}

static kv_op draw_op(swarm_clients *c)
{
    kv_op o = KV_OP_INIT;

    o.timeout_ms = (uint32_t)swarm_between(&c->rng, TIMEOUT_MIN_MS, TIMEOUT_MAX_MS);
    return o;
}

static void get(swarm_clients *c, unsigned key, unsigned machine)
{
    kv_op o = draw_op(c);

    o.r = draw_quorum(c);
    if (swarm_chance(&c->rng, 50))
        o.flags = KV_PRIMARIES_ONLY;
    (void)submit(c, KV_REQUEST_GET, key, machine, &o);
}

/* --- writes ----------------------------------------------------------------------------------- */

static void write_with_context(swarm_clients *c, unsigned key, unsigned machine,
                               const kvi_buf *context)
{
    kv_op o = draw_op(c);

    o.w = draw_w(c);
    o.context = kvi_buf_slice(context);
    if (swarm_chance(&c->rng, 15))
        o.flags = KV_PRIMARIES_ONLY;
    (void)submit(c, swarm_chance(&c->rng, 80) ? KV_REQUEST_PUT : KV_REQUEST_DELETE, key, machine,
                 &o);
}

/* Several writes with the same context create siblings. */
static void write_known(swarm_clients *c, unsigned key, unsigned machine)
{
    const kvi_buf *context = &c->contexts[key][kvt_rng_below(&c->rng, SWARM_CONTEXTS_KEPT)];
    unsigned writers = swarm_chance(&c->rng, 10) ? 4 : 1;

    if (context->len == 0) {
        get(c, key, machine);
        return;
    }
    while (writers-- > 0 && pick_machine(c, &machine))
        write_with_context(c, key, machine, context);
}

static void write_blindly(swarm_clients *c, unsigned key, unsigned machine)
{
    bool deletes = swarm_class_of(key) == SWARM_BLIND;
    kv_op o = draw_op(c);

    o.w = draw_w(c);
    if (swarm_chance(&c->rng, 30))
        o.flags |= KV_PRIMARIES_ONLY;
    if (deletes && swarm_chance(&c->rng, 25)) {
        (void)submit(c, KV_REQUEST_DELETE, key, machine, &o);
        return;
    }
    if (swarm_chance(&c->rng, 60))
        o.flags |= KV_OVERWRITE;
    (void)submit(c, KV_REQUEST_PUT, key, machine, &o);
}

/* --- blocking calls --------------------------------------------------------------------------- */

static void batch(swarm_clients *c, unsigned machine)
{
    unsigned first = SWARM_PART_FIRST + (unsigned)kvt_rng_below(&c->rng, SWARM_PART_COUNT - 1);
    kv *db = c->cluster->machines[machine].db;
    uint8_t value[SWARM_VALUE_MAX];
    kvt_awaited a = swarm_awaited(c->cluster->sim, db, c->batches);
    kv_op o = KV_OP_INIT;
    swarm_op *ops[BATCH_MAX];
    unsigned count = 0;
    kv_batch *b;
    int err = kv_batch_new(db, &b);

    KVI_ASSERT(err == KV_OK);
    for (unsigned k = first; k < SWARM_PART_FIRST + SWARM_PART_COUNT && count < BATCH_MAX; k++) {
        swarm_op *op = oracle_begin(c->oracle, KV_REQUEST_PUT, k, machine, &o);

        if (!op)
            break;
        ops[count++] = op;
        err = kv_batch_put(b, swarm_key_name(k), strlen(swarm_key_name(k)), value,
                           swarm_value_of(c->cluster->plan, op->id, value), NULL);
        KVI_ASSERT(err == KV_OK);
    }
    swarm_cluster_blocking(c->cluster, machine, true);
    err = swarm_commit_batch(&a, b, NULL);
    swarm_cluster_blocking(c->cluster, machine, false);
    for (unsigned i = 0; i < count; i++)
        oracle_end(c->oracle, ops[i], err, &a.result);
    kv_batch_free(b);
    c->batches++;
}

static void walk(swarm_clients *c, unsigned machine)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kvt_awaited a = swarm_awaited(c->cluster->sim, c->cluster->machines[machine].db, c->walks);
    unsigned last = SWARM_KEYS;
    bool reverse;
    kv_iter *it;

    if (swarm_chance(&c->rng, 70))
        range.prefix = kvi_slice_of(SWARM_PART, strlen(SWARM_PART));
    reverse = range.prefix.len > 0 && (c->walks + c->batches) / 2 % 2;
    swarm_cluster_blocking(c->cluster, machine, true);
    if (kv_iter_open(c->cluster->machines[machine].db, &range, &it) == KV_OK) {
        while ((reverse ? swarm_previous_entry : swarm_next_entry)(&a, it, &e) == KV_OK) {
            if (reverse && swarm_key_named(e.key) >= last)
                oracle_report(c->oracle, "a reverse walk is not in descending order");
            last = swarm_key_named(e.key) + !!(e.flags & KV_ENTRY_MORE_SIBLINGS);
            oracle_scanned(c->oracle, e.key, &e.value);
        }
        kv_iter_close(it);
    }
    swarm_cluster_blocking(c->cluster, machine, false);
    c->walks++;
}

/* --- actions ---------------------------------------------------------------------------------- */

static void cancel_some(swarm_clients *c)
{
    swarm_oracle *o = c->oracle;
    unsigned at = o->count > 20 ? o->count - 20 : 0;

    for (; at < o->count; at++) {
        swarm_op *op = &o->ops[at];
        kv *db = c->cluster->machines[op->machine].db;

        if (op->end_ns == 0 && op->ticket && db &&
            c->cluster->machines[op->machine].downs == op->downs && swarm_chance(&c->rng, 30)) {
            op->canceled = true;
            (void)kv_cancel(db, op->ticket);
            return;
        }
    }
}

void swarm_clients_step(swarm_clients *c)
{
    unsigned key = (unsigned)kvt_rng_below(&c->rng, SWARM_KEYS), machine;

    oracle_watch_only_member(c->oracle);
    if (!pick_machine(c, &machine))
        return;
    if (c->cluster->plan->blocking && swarm_chance(&c->rng, 4) &&
        !c->cluster->machines[machine].paused) {
        if (swarm_chance(&c->rng, 70))
            batch(c, machine);
        else
            walk(c, machine);
        return;
    }
    if (swarm_chance(&c->rng, 2))
        cancel_some(c);
    if (swarm_chance(&c->rng, 40) || c->resting >> key & 1)
        get(c, key, machine);
    else if (swarm_class_of(key) == SWARM_CONTEXTS)
        write_known(c, key, machine);
    else
        write_blindly(c, key, machine);
}

void swarm_clients_wipe(swarm_clients *c, uint8_t call, unsigned key)
{
    kv_op o = KV_OP_INIT;
    unsigned machine;

    if (swarm_class_of(key) == SWARM_CONTEXTS && call == KV_REQUEST_DELETE)
        o.context = kvi_buf_slice(&c->read[key]);
    /* Keys of SWARM_CONTEXTS are deleted only with a context, and the others need no get. */
    if ((swarm_class_of(key) == SWARM_CONTEXTS) == (call == KV_REQUEST_GET || o.context.len > 0) &&
        pick_machine(c, &machine))
        (void)submit(c, call, key, machine, &o);
}

bool swarm_clients_warm(swarm_clients *c)
{
    kv_op o = KV_OP_INIT;

    for (unsigned i = 0; i < WARM_TRIES; i++) {
        swarm_op *op = submit(c, KV_REQUEST_PUT, SWARM_KEYS - 1, 0, &o);

        for (unsigned k = 0; op && op->end_ns == 0 && k < 200; k++)
            kv_sim_run(c->cluster->sim, 50 * SWARM_MS);
        if (op && op->end_ns && op->err == KV_OK)
            return true;
    }
    return false;
}

/* --- the end ---------------------------------------------------------------------------------- */

static bool read_key(swarm_clients *c, unsigned key, kv_result *result)
{
    unsigned machine;
    kv_op o = KV_OP_INIT;
    int err = KV_EUNAVAILABLE;

    o.r = KV_ALL;
    o.flags = KV_PRIMARIES_ONLY;
    for (unsigned i = 0; i < READ_TRIES && pick_machine(c, &machine); i++) {
        swarm_op *op = oracle_begin(c->oracle, KV_REQUEST_GET, key, machine, &o);

        err = kv_get(c->cluster->machines[machine].db, swarm_key_name(key),
                     strlen(swarm_key_name(key)), &o, result);
        if (op)
            oracle_end(c->oracle, op, err, result);
        if (err == KV_OK || err == KV_ESIBLINGS || err == KV_ENOTFOUND)
            return true;
        kv_sim_run(c->cluster->sim, READ_PAUSE_NS);
    }
    oracle_report(c->oracle, "the end: %s cannot be read from all its replicas: %s",
                  swarm_key_name(key), kv_strerror(err));
    return false;
}

/* Returns the term of a key's value with this index in the digest of all its values. */
static uint64_t digest_of(const kv_value *value, uint32_t index)
{
    return kvi_hash64(value->data, value->len, index);
}

static uint32_t flags_of(uint32_t returned, uint32_t count)
{
    return (count > 1 ? KV_ENTRY_SIBLINGS : 0) | (returned < count ? KV_ENTRY_MORE_SIBLINGS : 0);
}

/* Compares a scan with the gets: it must return all values of each key, in their order. */
static void compare_walk(swarm_clients *c, const uint32_t *counts, const uint64_t *digests,
                         const char *prefix, bool reverse)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    uint32_t seen[SWARM_KEYS] = {0};
    uint64_t sums[SWARM_KEYS] = {0};
    unsigned machine, last = reverse ? SWARM_KEYS : 0;
    kvt_awaited a;
    kv_iter *it;

    range.prefix = kvi_slice_of(prefix, strlen(prefix));
    if (!pick_machine(c, &machine) ||
        kv_iter_open(c->cluster->machines[machine].db, &range, &it) != KV_OK) {
        oracle_report(c->oracle, "the end: a walk cannot be opened: %s", kv_error_detail());
        return;
    }
    a = swarm_awaited(c->cluster->sim, c->cluster->machines[machine].db, c->walks);
    while ((reverse ? swarm_previous_entry : swarm_next_entry)(&a, it, &e) == KV_OK) {
        unsigned key = swarm_key_named(e.key);

        if (swarm_is_guest_key(e.key))
            continue;
        if (key == SWARM_KEYS || seen[key] == counts[key] ||
            e.flags != flags_of(seen[key] + 1, counts[key])) {
            oracle_report(c->oracle, "the end: a walk and a get of key %u (%s) differ", key,
                          key < SWARM_KEYS ? swarm_key_name(key) : "?");
            continue;
        }
        if (prefix[0] && (reverse ? key > last : key < last))
            oracle_report(c->oracle, "the end: a walk within a part is not in order");
        last = key;
        sums[key] += digest_of(&e.value, reverse ? counts[key] - 1 - seen[key] : seen[key]);
        seen[key]++;
    }
    kv_iter_close(it);
    for (unsigned key = 0; key < SWARM_KEYS; key++) {
        if (strncmp(swarm_key_name(key), prefix, strlen(prefix)) != 0)
            continue;
        if (seen[key] < counts[key])
            oracle_report(c->oracle, "the end: a walk does not show %s", swarm_key_name(key));
        else if (sums[key] != digests[key])
            oracle_report(c->oracle, "the end: a walk and a get of key %u (%s) differ", key,
                          swarm_key_name(key));
    }
}

void swarm_clients_read_all(swarm_clients *c, bool check)
{
    uint64_t digests[SWARM_KEYS] = {0};
    uint32_t counts[SWARM_KEYS] = {0};
    kv_result result = KV_RESULT_INIT;

    for (unsigned key = 0; key < SWARM_KEYS; key++) {
        if (!read_key(c, key, &result) || result.count == 0)
            continue;
        counts[key] = result.count;
        for (uint32_t i = 0; i < result.count; i++)
            digests[key] += digest_of(&result.values[i], i);
    }
    kv_result_free(&result);
    if (!check)
        return;
    compare_walk(c, counts, digests, SWARM_PART, false);
    compare_walk(c, counts, digests, SWARM_PART, true);
    if (c->cluster->plan->blocking)
        compare_walk(c, counts, digests, "", false);
}

void swarm_clients_init(swarm_clients *c, swarm_cluster *cluster, swarm_oracle *oracle,
                        uint64_t seed)
{
    memset(c, 0, sizeof *c);
    c->cluster = cluster;
    c->oracle = oracle;
    kvt_rng_init(&c->rng, seed ^ UINT64_C(0xc11e4715));
    for (unsigned k = 0; k < SWARM_KEYS; k++) {
        kvi_buf_init(&c->read[k], &cluster->mem);
        for (unsigned i = 0; i < SWARM_CONTEXTS_KEPT; i++)
            kvi_buf_init(&c->contexts[k][i], &cluster->mem);
    }
}

void swarm_clients_deinit(swarm_clients *c)
{
    for (unsigned k = 0; k < SWARM_KEYS; k++) {
        kvi_buf_deinit(&c->read[k]);
        for (unsigned i = 0; i < SWARM_CONTEXTS_KEPT; i++)
            kvi_buf_deinit(&c->contexts[k][i]);
    }
}
