/*
 * See run.h.
 */
#include "integration/processes/run.h"

#include <criterion/criterion.h>
#include <stdlib.h>

#include "integration/processes/faults.h"
#include "integration/processes/history.h"
#include "integration/processes/nodes.h"
#include "integration/processes/proxy.h"
#include "integration/processes/strong_clients.h"
#include "integration/processes/walks.h"
#include "support/rng.h"

#define CLIENTS         12u
#define CONTEXTS_KEPT   2u
#define KEYS_PER_SECOND 3u /* each key gets some hundred requests, however long the run is */
#define KEYS_MIN        24u
#define PAUSE_MAX_MS    30u
#define GRACE_MS        (KVT_SLOW * 3000u)
#define ROUNDS_MAX      200u

/** A context that a client has kept for a key. */
typedef struct kept {
    history_set seen, maybe;
    uint16_t len;
    uint8_t context[PROCS_CONTEXT_MAX];
} kept;

typedef struct run run;

typedef struct client {
    run *run;
    bool busy;
    uint32_t id; /* id of its request */
    uint64_t next_ms;
} client;

struct run {
    const procs_plan *plan;
    procs *m;
    client_history *h;
    kvt_rng rng;
    client clients[CLIENTS];
    procs_nemesis enemy;
    procs_walks walks;     /* only while nodes are upgraded */
    strong_clients strong; /* if has_strong() */
    kept contexts[HISTORY_KEYS_MAX][CONTEXTS_KEPT];
};

static bool has_strong(const procs_plan *plan)
{
    return !plan->steps || plan->strong;
}

static bool chance(run *r, unsigned percent)
{
    return kvt_rng_below(&r->rng, 100) < percent;
}

static uint64_t between(run *r, uint64_t least, uint64_t most)
{
    return least + kvt_rng_below(&r->rng, most - least + 1);
}

/* --- clients ---------------------------------------------------------------------------------- */

static void key_name(unsigned key, procs_request *q)
{
    q->key_len = (uint16_t)snprintf(q->key, sizeof q->key, "key-%u", key);
}

static void keep(run *r, const history_op *op, const procs_answer *a)
{
    kept *k = &r->contexts[op->key][kvt_rng_below(&r->rng, CONTEXTS_KEPT)];
    bool has_read = op->call == KV_REQUEST_GET || a->err == KV_ESIBLINGS;

    if (a->err && a->err != KV_ENOTFOUND && a->err != KV_ESIBLINGS)
        return; /* the context of a failure permits no write */
    if (a->u.op.context_len == 0 || r->h->classes[op->key] != HISTORY_CONTEXTS)
        return;
    k->len = a->u.op.context_len;
    memcpy(k->context, a->u.op.context, k->len);
    k->seen = has_read ? op->shown : op->seen;
    k->maybe.count = 0;
    if (has_read)
        return;
    k->maybe = op->maybe;
    if (op->call == KV_REQUEST_PUT)
        history_set_add(&k->maybe, op->id);
}

static void take_values(run *r, history_op *op, const procs_answer *a)
{
    cr_assert(a->u.op.count <= PROCS_VALUES_MAX);
    for (uint32_t i = 0; i < a->u.op.count; i++)
        history_show(r->h, &op->shown, op->key, a->u.op.values[i].text, a->u.op.values[i].intact);
}

static void ended(void *user, const procs_answer *a)
{
    client *c = user;
    run *r = c->run;
    history_op *op = history_op_of(r->h, c->id);

    c->busy = false;
    c->next_ms = procs_now_ms() + between(r, 0, PAUSE_MAX_MS);
    op->end_ms = procs_now_ms();
    op->err = a->err == PROCS_DIED ? HISTORY_UNKNOWN : a->err;
    if (a->err == PROCS_DIED)
        return;
    op->acks = a->u.op.acks;
    op->primaries = a->u.op.primaries;
    op->fallbacks = a->u.op.fallbacks;
    take_values(r, op, a);
    if (a->err == KV_OK || a->err == KV_ESIBLINGS || a->err == KV_ENOTFOUND ||
        a->err == KV_EUNCERTAIN)
        keep(r, op, a);
}

static uint8_t resolve(uint8_t asked, unsigned n)
{
    return (uint8_t)(asked == 0 ? n / 2 + 1 : asked == KV_ALL ? n : asked);
}

static void draw_op(run *r, history_op *op, procs_request *q)
{
    uint8_t quorum = chance(r, 85) ? 0 : chance(r, 50) ? 1 : KV_ALL;

    q->timeout_ms = op->timeout_ms = KVT_SLOW * (uint32_t)between(r, 300, 2000);
    op->primaries_only = chance(r, op->call == KV_REQUEST_GET ? 50 : 20);
    if (op->primaries_only)
        q->flags |= KV_PRIMARIES_ONLY;
    op->r = op->w = resolve(0, r->h->n);
    if (op->call == KV_REQUEST_GET)
        op->r = resolve(q->r = quorum, r->h->n);
    else
        op->w = resolve(q->w = quorum, r->h->n);
    if (op->call == KV_REQUEST_PUT) {
        history_text(op, q->text, sizeof q->text);
        q->value_len = chance(r, 10) ? (uint32_t)between(r, 1000, 40000) : 0;
    }
}

static uint8_t draw_call(run *r, unsigned key)
{
    enum history_class class = r->h->classes[key];

    if (chance(r, 40))
        return KV_REQUEST_GET;
    return (class == HISTORY_CONTEXTS || class == HISTORY_BLIND) && chance(r, 25)
               ? KV_REQUEST_DELETE
               : KV_REQUEST_PUT;
}

/** Makes the client's next request, at this node. */
static void ask(run *r, client *c, unsigned node)
{
    unsigned key = (unsigned)kvt_rng_below(&r->rng, r->h->keys);
    const kept *k = &r->contexts[key][kvt_rng_below(&r->rng, CONTEXTS_KEPT)];
    procs_request q = {0};
    history_op *op;

    q.call = draw_call(r, key);
    if (r->h->classes[key] == HISTORY_CONTEXTS && k->len == 0)
        q.call = PROCS_GET;
    op = history_begin(r->h, q.call, key, node, procs_now_ms());
    op->disturbed = nemesis_holds(&r->enemy, node);
    key_name(key, &q);
    draw_op(r, op, &q);
    if (q.call != PROCS_GET && r->h->classes[key] == HISTORY_CONTEXTS) {
        op->has_context = true;
        op->seen = k->seen;
        op->maybe = k->maybe;
        q.context_len = k->len;
        memcpy(q.context, k->context, k->len);
    } else if (q.call == PROCS_PUT && chance(r, 60)) {
        q.flags |= KV_OVERWRITE;
    }
    c->busy = true;
    c->id = op->id;
    procs_ask(r->m, node, &q, ended, c);
}

/** Picks a running node, seldom a stopped one. */
static bool pick_node(run *r, unsigned *out)
{
    for (unsigned tries = 0; tries < 8; tries++) {
        const procs_node *n = &r->m->nodes[ *out = (unsigned)kvt_rng_below(&r->rng, r->m->count)];

        if (n->pid && n->open_reported && !n->open_err && !r->enemy.troubles[*out].closing &&
            (!n->stopped || chance(r, 10)))
            return true;
    }
    return false;
}

static void clients_turn(run *r)
{
    unsigned node;

    for (unsigned i = 0; i < CLIENTS; i++)
        if (!r->clients[i].busy && procs_now_ms() >= r->clients[i].next_ms && pick_node(r, &node))
            ask(r, &r->clients[i], node);
    if (r->plan->steps && pick_node(r, &node))
        procs_walks_turn(&r->walks, node);
    if (has_strong(r->plan))
        strong_clients_turn(&r->strong);
}

/* --- faults ----------------------------------------------------------------------------------- */

/** Requests in progress at this node need not end in time. */
static void excuse(void *user, unsigned node)
{
    run *r = user;

    for (unsigned i = 0; i < CLIENTS; i++)
        if (r->clients[i].busy && history_op_of(r->h, r->clients[i].id)->node == node)
            history_op_of(r->h, r->clients[i].id)->disturbed = true;
    strong_clients_excuse(&r->strong, node);
}

static void disturb(void *user, unsigned node)
{
    run *r = user;

    excuse(r, node);
    strong_clients_forget_writes(&r->strong);
}

/* --- the final state -------------------------------------------------------------------------- */

static bool all_quiet(procs *m, void *user)
{
    run *r = user;

    nemesis_check_opens(&r->enemy);
    return nemesis_ends(&r->enemy) && m->pending_count == 0;
}

static void heal(run *r)
{
    procs_until(r->m, all_quiet, r, "all to be up again, and requests to end");
    procs_meet(r->m, r->m->count);
    procs_hints_delivered(r->m);
}

/** Reads the values that a node has of a key. Returns false if the read must be repeated. */
static bool look(run *r, unsigned node, unsigned key, uint8_t replicas, history_set *out)
{
    procs_request q = {.call = PROCS_GET, .r = replicas, .flags = KV_PRIMARIES_ONLY};
    static procs_answer a;
    int err;

    key_name(key, &q);
    err = procs_call(r->m, node, &q, &a);
    if (err != KV_OK && err != KV_ESIBLINGS && err != KV_ENOTFOUND)
        return false;
    out->count = 0;
    cr_assert(a.u.op.count <= PROCS_VALUES_MAX);
    for (uint32_t i = 0; i < a.u.op.count; i++)
        history_show(r->h, out, key, a.u.op.values[i].text, a.u.op.values[i].intact);
    return true;
}

static bool all_same(run *r, unsigned key)
{
    history_set all;

    if (!look(r, key % r->h->nodes, key, KV_ALL, &all))
        return false;
    for (unsigned node = 0; node < r->h->nodes; node++)
        if (!look(r, node, key, 1, &r->h->final[node][key]))
            return false;
    for (unsigned node = 0; node < r->h->nodes; node++) {
        const history_set *own = &r->h->final[node][key];

        for (unsigned i = 0; i < all.count; i++)
            if (!history_set_has(own, all.ids[i]))
                return false;
        if (own->count != all.count)
            return false;
    }
    return true;
}

/** Reads all keys from all replicas, which repairs them, until they are equal. */
static void converge(run *r)
{
    for (unsigned key = 0; key < r->h->keys; key++) {
        unsigned rounds = 0;

        while (!all_same(r, key) && ++rounds < ROUNDS_MAX)
            procs_turn(r->m, 20);
    }
}

static bool is_good(const history_op *op)
{
    return op->err == KV_OK || op->err == KV_ENOTFOUND || op->err == KV_ESIBLINGS;
}

/** Returns whether enough requests succeeded for a meaningful check. While nodes are upgraded, only
 *  those requests may fail that the closing or dying node coordinated. */
static bool is_enough(const run *r)
{
    uint32_t good = 0;

    for (uint32_t i = 0; i < r->h->count; i++)
        good += is_good(&r->h->ops[i]);
    if (r->plan->steps)
        return good > r->h->count / 10 * 9 && r->walks.good > r->walks.failed;
    return good > r->h->count / 4;
}

static void report(const run *r)
{
    unsigned good = 0, uncertain = 0, refused = 0, died = 0, writes = 0;

    for (uint32_t i = 0; i < r->h->count; i++) {
        const history_op *op = &r->h->ops[i];

        writes += op->call != KV_REQUEST_GET;
        good += is_good(op);
        uncertain += op->err == KV_EUNCERTAIN;
        refused += op->err == KV_EUNAVAILABLE || op->err == KV_ECANCELED;
        died += op->err == HISTORY_UNKNOWN;
    }
    (void)fprintf(stderr,
                  "[----] process_faults: seed %llu, %u s, %u nodes: %u requests, %u of them "
                  "writes; %u well, %u "
                  "uncertain, %u refused, %u unanswered; %u kills, %u stops, %u closes, %u cuts\n",
                  (unsigned long long)r->plan->seed, r->plan->seconds, r->m->count, r->h->count,
                  writes, good, uncertain, refused, died, r->enemy.kills, r->enemy.stops,
                  r->enemy.closes, r->enemy.cuts);
    if (r->plan->steps)
        (void)fprintf(stderr, "[----] process_faults: %u walks went well, %u did not\n",
                      r->walks.good, r->walks.failed);
}

/* --- a run ------------------------------------------------------------------------------------ */

static void run_init(run *r, const procs_plan *plan)
{
    unsigned keys = KEYS_PER_SECOND * plan->seconds;

    memset(r, 0, sizeof *r);
    r->plan = plan;
    kvt_rng_init(&r->rng, plan->seed);
    r->m = procs_new(plan->nodes);
    if (plan->links)
        procs_use_proxy(r->m);
    r->enemy = (procs_nemesis){.m = r->m,
                               .disturb = disturb,
                               .user = r,
                               .steps = plan->steps,
                               .step_count = plan->step_count};
    r->walks = (procs_walks){.m = r->m, .excuse = excuse, .user = r};
    kvt_rng_init(&r->enemy.rng, plan->seed + 1);
    keys = keys < KEYS_MIN ? KEYS_MIN : keys > HISTORY_KEYS_MAX ? HISTORY_KEYS_MAX : keys;
    r->h = history_new(plan->nodes, 3, keys, GRACE_MS);
    for (unsigned i = 0; i < keys; i++)
        r->h->classes[i] =
            plan->last_write_wins ? HISTORY_LAST : (enum history_class)(i % HISTORY_LAST);
    for (unsigned i = 0; i < CLIENTS; i++)
        r->clients[i].run = r;
    for (unsigned i = 0; i < plan->nodes; i++) {
        procs_setup *s = &r->m->nodes[i].setup;

        r->m->nodes[i].release = plan->release;
        s->mode = i == 1 ? KV_STEPPED : KV_THREADED;
        s->durability = i == 2 ? KV_DISK : KV_OS;
        s->has_policy = i == 0 && plan->last_write_wins;
        s->conflict = KV_LAST_WRITE_WINS;
        s->clock_shift_ms = plan->clock_skew ? (int64_t)i * 12000 - 12000 : 0;
        if (s->clock_shift_ms)
            s->mode = KV_THREADED;
    }
    if (has_strong(plan))
        strong_clients_init(&r->strong, &r->enemy, plan->seed);
}

/** Returns whether all planned faults are done and enough requests succeeded. */
static bool is_over(const run *r, uint64_t begin_ms)
{
    uint64_t spent_ms = procs_now_ms() - begin_ms;

    if (r->plan->steps) {
        cr_assert(spent_ms < (r->enemy.stepped + 2) * PROCS_PATIENCE_MS,
                  "waited %llu ms for step %u of the upgrade", (unsigned long long)spent_ms,
                  r->enemy.stepped);
        return nemesis_stepped(&r->enemy);
    }
    return spent_ms >= 1000u * r->plan->seconds &&
           (is_enough(r) || spent_ms >= 1000u * r->plan->seconds + PROCS_PATIENCE_MS);
}

void procs_run_faults(const procs_plan *plan)
{
    static run r;
    uint64_t begin_ms;

    run_init(&r, plan);
    procs_open_all(r.m);
    procs_meet(r.m, plan->nodes);
    if (plan->steps)
        procs_walks_begin(&r.walks);
    begin_ms = procs_now_ms();
    while (!is_over(&r, begin_ms)) {
        r.enemy.steps_wait = plan->strong && !strong_clients_all_write(&r.strong);
        nemesis_turn(&r.enemy);
        clients_turn(&r);
        nemesis_check_opens(&r.enemy);
        procs_turn(r.m, 5);
    }
    heal(&r);
    if (has_strong(plan))
        strong_clients_end(&r.strong);
    converge(&r);
    report(&r);
    if (history_judge(r.h) > 0)
        history_tell(r.h, r.h->why_key);
    cr_assert(r.h->violations == 0, "seed %llu: %u violations; the first: %s",
              (unsigned long long)plan->seed, r.h->violations, r.h->why);
    cr_assert(is_enough(&r), "too little went well: of %u requests, %u walks", r.h->count,
              r.walks.good + r.walks.failed);
    procs_free(r.m);
    strong_clients_deinit(&r.strong);
    history_free(r.h);
}
