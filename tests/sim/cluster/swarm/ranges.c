/*
 * The range deletes of the swarm; see the header for the contract.
 */
#include "sim/cluster/swarm/ranges.h"

#include <stdio.h>

#include "sim/cluster/swarm/guests.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define STREAM     UINT64_C(0x72616e676573)
/* the oracle of the other clients leaves such keys alone */
#define PREFIX     SWARM_GUEST_KEY "{r}"
#define KEYS       24u
#define WIDTH_MAX  8u
#define NAME_BYTES 16u
#define READ_TRIES 5u

static kv_slice name_of(char name[NAME_BYTES], unsigned key)
{
    return kvi_slice_of(name, (size_t)snprintf(name, NAME_BYTES, PREFIX "%02u", key));
}

static kv *const *draw_space(swarm_ranges *x, bool strong)
{
    swarm_cluster *c = x->oracle->cluster;
    swarm_machine *m = &c->machines[kvt_rng_below(&x->rng, c->plan->machines)];

    if (strong)
        swarm_cluster_open_strong(c);
    return strong ? &m->strong : &m->db;
}

void swarm_ranges_init(swarm_ranges *x, swarm_oracle *oracle, uint64_t seed)
{
    *x = (swarm_ranges){.oracle = oracle};
    kvt_rng_init(&x->rng, seed ^ STREAM);
}

/* --- requests --------------------------------------------------------------------------------- */

/* Marks the acknowledged puts that a successful range delete must have read. */
static void mark_deleted(const swarm_range_op *range)
{
    swarm_ranges *x = range->all;

    for (swarm_range_op *put = x->ops; put < range; put++)
        if (!put->deletes && put->strong == range->strong && put->from >= range->from &&
            put->from < range->to && put->err == KV_OK && put->end > 0 && put->end < range->begin &&
            (put->strong || oracle_overlaps(x->oracle, &range->quorums, &put->quorums)))
            put->deleted = true;
}

static void ended(void *user, uint64_t ticket, int err, const kv_result *result)
{
    swarm_range_op *op = user;

    (void)ticket;
    op->end = ++op->all->now;
    op->err = err;
    op->all->running--;
    if (err)
        return;
    op->quorums.primaries = result->primaries;
    oracle_set_quorums(op->all->oracle, &op->quorums);
    op->quorums.begin_ns = UINT64_MAX; /* so a later crash without a log excuses no missed put */
    if (op->deletes)
        mark_deleted(op);
}

static int submit(swarm_range_op *op)
{
    kv_op o = {.size = sizeof o, .flags = KV_PRIMARIES_ONLY, .w = KV_QUORUM};
    kv_request q = {.size = sizeof q, .op = &o};
    kv_range range = {.size = sizeof range, .prefix = {PREFIX, strlen(PREFIX)}};
    char from[NAME_BYTES], to[NAME_BYTES];
    int err;

    o.timeout_ms = (uint32_t)swarm_between(&op->all->rng, 300, 3000);
    op->quorums = (swarm_op){.asked_w = o.w, .begin_ns = kv_sim_now(op->all->oracle->cluster->sim)};
    oracle_set_quorums(op->all->oracle, &op->quorums);
    range.from = name_of(from, op->from);
    range.to = name_of(to, op->to);
    q.call = op->deletes ? KV_REQUEST_BATCH : KV_REQUEST_PUT;
    if (op->deletes) {
        err = kv_batch_new(*op->space, &q.batch);
        KVI_ASSERT(err == KV_OK && kv_batch_delete_range(q.batch, &range) == KV_OK);
    } else {
        o.flags |= KV_OVERWRITE;
        q.key = q.value = range.from;
    }
    err = kv_submit(*op->space, &q, ended, op, &op->ticket);
    kv_batch_free(q.batch);
    return err;
}

void swarm_ranges_step(swarm_ranges *x)
{
    const swarm_plan *plan = x->oracle->cluster->plan;
    swarm_range_op *op = &x->ops[x->count];
    int err;

    if (!swarm_plan_deletes_ranges(plan) || x->count == SWARM_RANGE_OPS)
        return;
    if (x->count > 0 && op[-1].deletes && op[-1].end == 0 && *op[-1].space &&
        swarm_chance(&x->rng, 10))
        (void)kv_cancel(*op[-1].space, op[-1].ticket);
    if (kvt_rng_below(&x->rng, plan->ops) >= SWARM_RANGE_OPS)
        return;
    *op = (swarm_range_op){.all = x, .strong = swarm_chance(&x->rng, 50), .begin = ++x->now};
    op->deletes = swarm_chance(&x->rng, 20);
    op->from = (unsigned)kvt_rng_below(&x->rng, KEYS);
    op->to = op->from + (op->deletes ? (unsigned)swarm_between(&x->rng, 0, WIDTH_MAX) : 1);
    op->space = draw_space(x, op->strong);
    if (!*op->space)
        return;
    x->count++;
    x->running++;
    err = submit(op);
    if (err)
        ended(op, 0, err, NULL);
}

/* --- the judge -------------------------------------------------------------------------------- */

/* What the requests that were not refused say about a key. 0: there is no such request. */
typedef struct key_history {
    uint32_t put_begin;  /* of the last put that succeeded */
    uint32_t delete_end; /* the latest end of a range delete; UINT32_MAX: it may win at any time */
    unsigned puts, deleted_puts;
} key_history;

static key_history history_of(const swarm_ranges *x, bool strong, unsigned key)
{
    bool stamps = !strong && x->oracle->cluster->plan->lww;
    key_history h = {0};

    for (const swarm_range_op *op = x->ops; op < x->ops + x->count; op++) {
        uint32_t end = stamps ? UINT32_MAX : op->end;

        if (op->strong != strong || key < op->from || key >= op->to ||
            (op->err != KV_OK && op->err != KV_EUNCERTAIN))
            continue;
        if (!op->deletes && op->err == KV_OK)
            h.put_begin = op->begin;
        if (op->deletes && end > h.delete_end)
            h.delete_end = end;
        h.puts += !op->deletes;
        h.deleted_puts += op->deleted;
    }
    return h;
}

static int read_key(swarm_ranges *x, bool strong, unsigned key)
{
    const kv_op op = {.size = sizeof op, .flags = KV_PRIMARIES_ONLY, .r = strong ? 0 : KV_ALL};
    char name[NAME_BYTES];
    kv_slice k = name_of(name, key);
    int err = KV_EUNAVAILABLE;

    for (unsigned tries = 0; tries < READ_TRIES && err != KV_OK && err != KV_ENOTFOUND;) {
        kv *db = *draw_space(x, strong);

        tries += db || swarm_chance(&x->rng, 5);
        err = db ? kv_get(db, k.data, k.len, &op, NULL) : err;
        err = err == KV_ESIBLINGS ? KV_OK : err;
    }
    return err;
}

static void judge_key(swarm_ranges *x, bool strong, unsigned key)
{
    key_history h = history_of(x, strong, key);
    bool kept = h.put_begin > h.delete_end;
    bool gone = h.puts > 0 && h.deleted_puts == h.puts;
    int err = kept || gone ? read_key(x, strong, key) : KV_OK;

    x->oracle->cluster->judged[SWARM_COUNT_RANGE_KEPT] += kept;
    x->oracle->cluster->judged[SWARM_COUNT_RANGE_GONE] += gone;
    if (err != (gone ? KV_ENOTFOUND : KV_OK))
        oracle_report(x->oracle, "range: key %u of the %s keyspace must %s, but its get is %s", key,
                      strong ? "strong" : "default", gone ? "be deleted" : "have a value",
                      kvi_error_name(err));
}

void swarm_ranges_judge(swarm_ranges *x)
{
    if (x->running > 0)
        oracle_report(x->oracle, "live: a range delete or a put beside it has not ended");
    for (const swarm_range_op *op = x->ops; op < x->ops + x->count; op++)
        if (op->err == KV_EINVAL || op->err == KV_ENOTSUP || op->err == KV_ECONFLICT)
            oracle_report(x->oracle, "range: nothing explains %s", kvi_error_name(op->err));
    for (unsigned i = 0; i < 2 * KEYS && x->running == 0; i++)
        judge_key(x, i % 2, i / 2);
}
