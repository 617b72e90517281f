/*
 * Records each request, and checks its result when it ends; see the header.
 */
#include "sim/cluster/swarm/oracle.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/context.h"
#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/replica/stored/key.h"
#include "cluster/vclock/context.h"
#include "cluster/vclock/hlc.h"
#include "system/base/check.h"

void oracle_report(swarm_oracle *o, const char *format, ...)
{
    size_t at;
    va_list args;

    if (o->violations++ > 0)
        return;
    at = (size_t)snprintf(o->why, sizeof o->why,
                          "at %.3f s: ", (double)kv_sim_now(o->cluster->sim) / 1e9);
    va_start(args, format);
    (void)vsnprintf(o->why + at, sizeof o->why - at, format, args);
    va_end(args);
}

/* --- version vectors -------------------------------------------------------------------------- */

bool swarm_clock_within(const kvi_vv *a, const kvi_vv *b)
{
    for (uint32_t i = 0; i < a->count; i++)
        if (!kvi_vv_covers(b, &a->entries[i]))
            return false;
    return true;
}

bool oracle_covered(const swarm_oracle *o, unsigned key, const kvi_dot *dot, const kvi_vv *applied)
{
    for (unsigned i = 0; i < o->count; i++) {
        const swarm_op *w = &o->ops[i];

        if (w->key != key || w->call == KV_REQUEST_GET || w->forbidden || !w->has_given ||
            !kvi_vv_covers(&w->given, dot))
            continue;
        if (!applied || w->call == KV_REQUEST_DELETE ||
            (w->dot_known &&
             (kvi_vv_covers(applied, &w->dot) || oracle_may_forget(o, key, &w->dot))))
            return true;
    }
    return false;
}

const kvi_dot *oracle_dot_of(const swarm_oracle *o, const swarm_op *write)
{
    if (write->dot_known)
        return &write->dot;
    return o->cluster->plan->lww && write->made.count == 0 ? &write->least : NULL;
}

void oracle_open_context(swarm_oracle *o, unsigned key, kvi_slice context, kvi_vv *out)
{
    const kvi_ring *ring = o->cluster->formed;
    kvi_slice name = swarm_key_slice(key);
    kvi_buf physical;

    if (context.len == 0 || kvi_slice_eq(context, kvi_api_failed_context()) || !ring)
        return;
    kvi_buf_init(&physical, &o->cluster->mem);
    if (kvi_key_data(&physical, KVI_RING_SPACE_DEFAULT, kvi_ring_token(ring, name), name) ||
        kvi_context_open(context, kvi_ring_secret(ring), kvi_buf_slice(&physical), out))
        oracle_report(o, "a context of %s does not open: %s", swarm_key_name(key),
                      kv_error_detail());
    kvi_buf_deinit(&physical);
}

/* --- receipts --------------------------------------------------------------------------------- */

static bool holds(swarm_oracle *o, unsigned machine, const swarm_receipt *r)
{
    kvi_object object;
    bool has;

    kvi_object_init(&object, &o->cluster->mem);
    has = !oracle_look(o, machine, r->key) ||
          kvi_object_decode(&object, kvi_buf_slice(&o->look)) == KV_OK;
    has = has && oracle_has(o, r->key, &object, r->made) &&
          (!r->dot || oracle_has_dot(o, r->key, &object, r->dot));
    kvi_object_deinit(&object);
    return has;
}

/* Returns true if a node may have deleted the write as a former owner. All owners have it then
 * (rebalance/orphans.h). */
static bool has_passed_on(swarm_oracle *o, unsigned machine, const swarm_receipt *r)
{
    const kvi_node *node = o->cluster->machines[machine].db->store->node;
    unsigned owners[SWARM_MACHINES_MAX], n;

    if (!node->replication || node->replication->replica.stats.orphans_deleted == 0)
        return false;
    (void)swarm_cluster_preflist(o->cluster, swarm_key_slice(r->key), owners, &n);
    for (unsigned i = 0; i < n; i++) {
        const swarm_machine *m = &o->cluster->machines[owners[i]];

        if (m->db ? !m->ailing && !holds(o, owners[i], r) : m->down_at < r->since_ns)
            return false;
    }
    return true;
}

/* While the ring changes, only the count is checked: a holder may be an owner before or after. */
static void check_count(swarm_oracle *o, const swarm_receipt *r, const char *what)
{
    unsigned held = 0, lost = 0;

    for (unsigned i = 0; i < o->cluster->plan->machines; i++) {
        const swarm_machine *m = &o->cluster->machines[i];

        if (m->db && !m->ailing && holds(o, i, r))
            held++;
        else
            lost += !m->db || m->ailing || m->rotten || (m->downs && m->down_at >= r->since_ns) ||
                    o->handed_ns[r->key][i] >= r->since_ns || o->cluster->plan->large ||
                    has_passed_on(o, i, r);
    }
    if (r->acks != r->primaries + r->fallbacks || r->acks > held + lost)
        oracle_report(o,
                      "acks: %s of %s was acknowledged by %u nodes; %u have it, and %u may have "
                      "lost it",
                      what, swarm_key_name(r->key), r->acks, held, lost);
}

void oracle_check_receipt(swarm_oracle *o, const swarm_receipt *r, const char *what)
{
    unsigned machines[SWARM_MACHINES_MAX], n, count, held[2] = {0, 0}, lost[2] = {0, 0};

    if (r->made->count == 0 && !r->dot)
        return; /* there was nothing to delete, so nothing was written */
    if (!swarm_cluster_ring(o->cluster))
        return;
    o->cluster->judged[SWARM_COUNT_RECEIPTS]++;
    if (o->cluster->plan->changes) {
        check_count(o, r, what);
        return;
    }
    count = swarm_cluster_preflist(o->cluster, swarm_key_slice(r->key), machines, &n);
    for (unsigned i = 0; i < count; i++) {
        const swarm_machine *m = &o->cluster->machines[machines[i]];

        if (m->db && !m->ailing && holds(o, machines[i], r))
            held[i >= n]++;
        else if (!m->db || m->ailing || m->rotten || (m->downs && m->down_at >= r->since_ns) ||
                 o->handed_ns[r->key][machines[i]] >= r->since_ns ||
                 (i >= n && o->cluster->plan->large)) /* its copy may have been delivered in
                                                         fragments, which this test does not see */
            lost[i >= n]++;
    }
    if (r->acks != r->primaries + r->fallbacks || r->primaries > held[0] + lost[0] ||
        r->fallbacks > held[1] + lost[1])
        oracle_report(o,
                      "acks: %s of %s was acknowledged by %u primaries and %u fallbacks; %u and "
                      "%u have it, %u and %u may have lost it",
                      what, swarm_key_name(r->key), r->primaries, r->fallbacks, held[0], held[1],
                      lost[0], lost[1]);
}

/* --- requests --------------------------------------------------------------------------------- */

/* Returns the lowest stamp that a machine can issue now; 0: it is down. */
static uint64_t least_stamp_of(const swarm_machine *m)
{
    const kvi_node *n = m->db ? m->db->store->node : NULL;

    return n && n->cluster.wall_ms > 0 ? (uint64_t)n->cluster.wall_ms << KVI_HLC_LOGICAL_BITS : 0;
}

void oracle_note_clock(swarm_oracle *o, unsigned machine, unsigned key)
{
    uint64_t least = least_stamp_of(&o->cluster->machines[machine]);

    for (swarm_op *op = o->ops; o->cluster->plan->lww && op < o->ops + o->count; op++)
        if (op->end_ns == 0 && op->machine == machine && op->key == key)
            op->least.counter = kvi_min_u64(op->least.counter, least);
}

swarm_op *oracle_begin(swarm_oracle *o, uint8_t call, unsigned key, unsigned machine,
                       const kv_op *options)
{
    const swarm_machine *m = &o->cluster->machines[machine];
    swarm_op *op;

    if (o->count == SWARM_OPS_LIMIT)
        return NULL;
    op = &o->ops[o->count++];
    *op = (swarm_op){.id = o->count, .call = call, .key = key, .machine = machine};
    kvi_vv_init(&op->given, &o->cluster->mem);
    kvi_vv_init(&op->made, &o->cluster->mem);
    op->asked_r = options->r;
    op->asked_w = options->w;
    op->primaries_only = options->flags & KV_PRIMARIES_ONLY;
    op->overwrite = options->flags & KV_OVERWRITE;
    op->timeout_ms = options->timeout_ms ? options->timeout_ms : KV_TIMEOUT_DEFAULT_MS;
    op->begin_ns = kv_sim_now(o->cluster->sim);
    op->idle_ns = swarm_cluster_idle_ns(o->cluster, machine);
    op->downs = m->downs;
    op->least.counter = least_stamp_of(m);
    op->has_given = options->context.len > 0;
    if (op->has_given)
        oracle_open_context(o, key, options->context, &op->given);
    oracle_set_quorums(o, op);
    o->open++;
    return op;
}

/* Returns true if the write was not executed, and never will be. */
static bool is_refusal(const swarm_op *op, int err)
{
    return op->call != KV_REQUEST_GET && err != KV_OK && err != KV_EUNCERTAIN;
}

static void ended(swarm_oracle *o, swarm_op *op, int err)
{
    KVI_ASSERT(op->end_ns == 0 && o->open > 0);
    op->err = err;
    op->end_ns = kv_sim_now(o->cluster->sim);
    op->least.counter =
        kvi_min_u64(op->least.counter, least_stamp_of(&o->cluster->machines[op->machine]));
    oracle_set_quorums(o, op);
    o->open--;
    o->outcomes[-err < (int)SWARM_OUTCOMES ? -err : 0]++;
    o->digest = kvi_mix64(o->digest ^ (uint64_t)(int64_t)err) + op->end_ns;
    op->forbidden = is_refusal(op, err);
    if (op->forbidden && op->stored)
        oracle_report(o, "refusal: request %u (put %s) ended as %s, and its value was seen", op->id,
                      swarm_key_name(op->key), kv_strerror(err));
}

void oracle_refused(swarm_oracle *o, swarm_op *op, int err)
{
    if (err != KV_EBUSY)
        oracle_report(o, "kv_submit: %s: %s", kv_strerror(err), kv_error_detail());
    ended(o, op, err);
}

static void check_time(swarm_oracle *o, const swarm_op *op)
{
    uint64_t spent = op->end_ns - op->begin_ns;
    uint64_t idle = swarm_cluster_idle_ns(o->cluster, op->machine) - op->idle_ns;

    if (o->cluster->machines[op->machine].downs != op->downs)
        return;
    if (spent > idle + 2 * op->timeout_ms * SWARM_MS)
        oracle_report(o, "live: request %u at machine %u with %u ms took %.3f s, %.3f s of it idle",
                      op->id, op->machine, op->timeout_ms, (double)spent / 1e9, (double)idle / 1e9);
}

/* --- gets ------------------------------------------------------------------------------------- */

typedef struct shown {
    const swarm_op *ops[KVI_OBJECT_SIBLINGS_MAX];
    unsigned count;
} shown;

static bool shows(const shown *s, uint32_t id)
{
    for (unsigned i = 0; i < s->count; i++)
        if (s->ops[i]->id == id)
            return true;
    return false;
}

/* Reads the key from all engines, to learn dots that no message has contained. */
static void look_at_all(swarm_oracle *o, unsigned key)
{
    for (unsigned i = 0; i < o->cluster->plan->machines; i++)
        if (o->cluster->machines[i].db && !o->cluster->machines[i].ailing)
            (void)oracle_look(o, i, key);
}

/* Checks that a value which the get has seen but does not show was replaced. */
static void check_vanished(swarm_oracle *o, const swarm_op *get, const shown *s)
{
    const swarm_contents *k = &o->contents[get->key];

    for (unsigned i = 0; i < k->count; i++)
        if (k->items[i].id != 0 && kvi_vv_covers(&get->made, &k->items[i].dot) &&
            !shows(s, k->items[i].id) && !oracle_covered(o, get->key, &k->items[i].dot, NULL))
            oracle_report(o,
                          "durable: get %u of %s has seen the dot of request %u and does not show "
                          "it, and nobody has replaced it",
                          get->id, swarm_key_name(get->key), k->items[i].id);
}

/* Returns true if `later` began after `write` was acknowledged, and their primaries overlap. */
static bool is_after(const swarm_oracle *o, const swarm_op *later, const swarm_op *write)
{
    return write->key == later->key && write->call != KV_REQUEST_GET && write->end_ns != 0 &&
           write->err == KV_OK && write->end_ns <= later->begin_ns &&
           (write->primaries_only || !o->cluster->plan->changes) &&
           oracle_overlaps(o, later, write);
}

static bool is_blind_delete(const swarm_op *op)
{
    return op->call == KV_REQUEST_DELETE && !op->has_given;
}

static bool has_seen(const swarm_oracle *o, const swarm_op *later, const swarm_op *write)
{
    kvi_object seen = {.seen = later->made};

    return oracle_has(o, write->key, &seen, &write->made) &&
           (!write->dot_known || oracle_has_dot(o, write->key, &seen, &write->dot));
}

/* Requires is_after(), and a get from primaries only. */
static void check_after(swarm_oracle *o, const swarm_op *get, const swarm_op *write, const shown *s)
{
    bool contexts = swarm_class_of(get->key) == SWARM_CONTEXTS;

    o->cluster->judged[SWARM_COUNT_OVERLAPS] += write->buried_ns == 0;
    o->cluster->judged[SWARM_COUNT_POLICY_OVERLAPS] +=
        write->buried_ns == 0 && write->policies != get->policies;
    if (!has_seen(o, get, write))
        oracle_report(o, "seen: get %u of %s has not seen request %u, acknowledged before", get->id,
                      swarm_key_name(get->key), write->id);
    for (unsigned i = 0; contexts && i < s->count; i++)
        if (s->ops[i]->dot_known && kvi_vv_covers(&write->given, &s->ops[i]->dot))
            oracle_report(o, "replaced: get %u of %s shows request %u, which request %u replaced",
                          get->id, swarm_key_name(get->key), s->ops[i]->id, write->id);
    /* `made` covers the versions that the delete has read, or that it has found. */
    for (unsigned i = 0; is_blind_delete(write) && i < s->count; i++)
        if (s->ops[i]->dot_known && kvi_vv_covers(&write->made, &s->ops[i]->dot))
            oracle_report(o, "deleted: get %u of %s shows request %u, which delete %u has seen",
                          get->id, swarm_key_name(get->key), s->ops[i]->id, write->id);
}

static void check_get(swarm_oracle *o, const swarm_op *get, const kv_result *result)
{
    shown s; /* too large to be cleared for each get */

    s.count = 0;
    o->cluster->judged[SWARM_COUNT_GETS]++;
    for (uint32_t i = 0; i < result->count; i++) {
        const swarm_op *op =
            oracle_op_of(o, get->key, kvi_slice_of(result->values[i].data, result->values[i].len));

        if (!op)
            continue;
        s.ops[s.count++] = op;
        oracle_check_buried(o, op, get->begin_ns);
    }
    o->cluster->judged[SWARM_COUNT_GETS_OF_COLLECTED] += o->collected[get->key].removed;
    if (o->cluster->plan->lww)
        return;
    look_at_all(o, get->key);
    if (swarm_class_of(get->key) == SWARM_CONTEXTS)
        check_vanished(o, get, &s);
    for (unsigned i = 0; i < o->count; i++) {
        const swarm_op *w = &o->ops[i];

        if (!is_after(o, get, w))
            continue;
        if (get->primaries_only)
            check_after(o, get, w, &s);
        if (result->count == 0 && swarm_class_of(get->key) == SWARM_NEVER_DELETED &&
            w->fallbacks == 0)
            oracle_report(o, "nothing: get %u of %s finds nothing after request %u", get->id,
                          swarm_key_name(get->key), w->id);
    }
}

/* The context in the answer must cover the write itself, and no value that the client has not seen
 * and that still counts. */
static void check_made(swarm_oracle *o, const swarm_op *op)
{
    const swarm_contents *k = &o->contents[op->key];

    if (swarm_class_of(op->key) != SWARM_CONTEXTS || o->cluster->plan->lww)
        return;
    look_at_all(o, op->key);
    if (op->dot_known && !kvi_vv_covers(&op->made, &op->dot))
        oracle_report(o, "context: the context that put %u of %s was answered with lacks that put",
                      op->id, swarm_key_name(op->key));
    for (unsigned i = 0; i < k->count; i++) {
        const swarm_content *c = &k->items[i];

        if (c->id != 0 && c->id != op->id && kvi_vv_covers(&op->made, &c->dot) &&
            !kvi_vv_covers(&op->given, &c->dot) && !oracle_covered(o, op->key, &c->dot, NULL))
            oracle_report(o,
                          "context: the context that write %u of %s was answered with replaces "
                          "request %u, which its client has never seen",
                          op->id, swarm_key_name(op->key), c->id);
    }
}

/* Checks that a delete without a context has read r replicas. */
static void check_delete(swarm_oracle *o, const swarm_op *op)
{
    if (o->cluster->plan->lww || !is_blind_delete(op) || !op->primaries_only)
        return;
    for (unsigned i = 0; i < o->count; i++)
        if (is_after(o, op, &o->ops[i]) && !has_seen(o, op, &o->ops[i]))
            oracle_report(o,
                          "deleted: delete %u of %s has not seen request %u, acknowledged before",
                          op->id, swarm_key_name(op->key), o->ops[i].id);
}

void oracle_end(swarm_oracle *o, swarm_op *op, int err, const kv_result *result)
{
    ended(o, op, err);
    check_time(o, op);
    if (err == KV_OK || err == KV_ESIBLINGS || err == KV_ENOTFOUND || err == KV_EUNCERTAIN)
        oracle_open_context(o, op->key, result->context, &op->made);
    for (uint32_t i = 0; i < result->count; i++)
        o->digest = kvi_hash64(result->values[i].data, result->values[i].len, o->digest);
    if (op->call == KV_REQUEST_GET) {
        if (op->r == 1 && swarm_cluster_is_unwarned(o->cluster, op->machine))
            return; /* kv_consistency(7), "What is never guaranteed" */
        if (err == KV_OK || err == KV_ESIBLINGS || err == KV_ENOTFOUND)
            check_get(o, op, result);
        return;
    }
    op->acks = result->acks;
    op->primaries = result->primaries;
    op->fallbacks = result->fallbacks;
    if (op->primaries_only && op->fallbacks > 0)
        oracle_report(o, "fallback: request %u of %s is for primaries only, and %u others have it",
                      op->id, swarm_key_name(op->key), op->fallbacks);
    if (err == KV_OK) {
        if (op->acks < op->w && op->made.count > 0)
            oracle_report(o, "acks: request %u of %s is KV_OK with %u of %u", op->id,
                          swarm_key_name(op->key), op->acks, op->w);
        if (oracle_dot_of(o, op) == &op->least)
            look_at_all(o, op->key); /* before a higher stamp replaces that of a batch */
        check_made(o, op);
        check_delete(o, op);
    }
    if (err == KV_OK || err == KV_EUNCERTAIN) {
        swarm_receipt r = {op->key,       &op->made,     oracle_dot_of(o, op), op->acks,
                           op->primaries, op->fallbacks, op->begin_ns};

        oracle_check_receipt(o, &r, err ? "an uncertain write" : "a write");
    }
}

void oracle_scanned(swarm_oracle *o, kvi_slice key, const kv_value *value)
{
    unsigned k = swarm_key_named(key);

    if (swarm_is_guest_key(key))
        return;
    if (k == SWARM_KEYS)
        oracle_report(o, "read: a walk shows a key that nobody has written");
    else
        (void)oracle_op_of(o, k, kvi_slice_of(value->data, value->len));
}

/* --- creation --------------------------------------------------------------------------------- */

void oracle_init(swarm_oracle *o, swarm_cluster *c)
{
    memset(o, 0, sizeof *o);
    o->cluster = c;
    o->ops = calloc(SWARM_OPS_LIMIT, sizeof *o->ops);
    KVI_ASSERT(o->ops);
    kvi_buf_init(&o->look, &c->mem);
    for (unsigned i = 0; i < SWARM_KEYS; i++) {
        kvi_vv_init(&o->collected[i].dead, &c->mem);
        kvi_vv_init(&o->collected[i].asked, &c->mem);
    }
}

void oracle_deinit(swarm_oracle *o)
{
    for (unsigned i = 0; i < o->count; i++) {
        kvi_vv_deinit(&o->ops[i].given);
        kvi_vv_deinit(&o->ops[i].made);
    }
    for (unsigned i = 0; i < SWARM_KEYS; i++) {
        free(o->contents[i].items);
        kvi_vv_deinit(&o->collected[i].dead);
        kvi_vv_deinit(&o->collected[i].asked);
    }
    free(o->ops);
    kvi_buf_deinit(&o->look);
}
