/*
 * The writes of a workload (workload.h). Each is recorded in the history before it is made.
 */
#include "sim/engine/power/workload_impl.h"

#define VALUE_SMALL  160u
#define VALUE_LARGE  6000u /* its log record is larger than a segment of the tiny shape */
#define BATCH_MAX    8u
#define TXN_KEYS     5u
#define REFUSAL_CUTS 2u

static uint32_t draw_len(kvt_workload *w)
{
    if (draw(w, w->large_every) == 0)
        return (uint32_t)draw(w, VALUE_LARGE);
    return (uint32_t)draw(w, VALUE_SMALL);
}

static uint8_t draw_durability(kvt_workload *w)
{
    static const uint8_t asked[] = {KV_OS, KV_OS, KV_OS, KV_DISK, KV_DISK, KV_DEFAULT};

    if (w->plan.options.durability == KV_MEMORY || w->lax)
        return KV_DEFAULT;
    return asked[draw(w, sizeof asked)];
}

/** Records that a write with this durability was acknowledged. */
static void acknowledge(kvt_workload *w, uint8_t asked)
{
    uint8_t durability = asked == KV_DEFAULT ? w->plan.options.durability : asked;

    if (durability >= KV_OS)
        w->written = w->h.writes;
    if (durability == KV_DISK)
        w->synced = w->h.writes;
}

/** Checks the result of the newest write. If the disk had no space for it, it must never appear. */
static bool end_write(kvt_workload *w, const char *call, int result, uint8_t durability)
{
    if (result == KV_ENOSPC && w->mishaps && kvt_mishap_explains(w->m.env.fs, result)) {
        kvt_history_cut(&w->h, w->h.writes - 1);
        kvt_power_forget(&w->power);
        for (unsigned i = 0; i < REFUSAL_CUTS; i++) /* now: the next write overwrites its remains */
            kvt_power_cut(&w->power, w->m.env.fs, w->mutations, w->m.env.clock.now_ns, w->synced,
                          w->synced, w->h.writes);
        return kvt_power_judge(&w->power) || fail(w, "after a refusal: %s", w->power.why);
    }
    if (!expect(w, call, result, KV_OK))
        return false;
    acknowledge(w, durability);
    return true;
}

bool kvt_workload_put(kvt_workload *w, uint64_t ttl_ms, uint8_t condition)
{
    static uint8_t value[VALUE_LARGE];
    kv_op op = KV_OP_INIT;
    size_t key = draw_key(w);
    uint32_t len = draw_len(w);
    int64_t now_ms = kvt_machine_now_ms(&w->m);
    bool there = kvt_history_get(&w->h, 0, key, w->h.writes, now_ms) != NULL;
    kvi_slice k = key_of(w, key);

    op.durability = draw_durability(w);
    op.condition = condition;
    op.ttl_ms = ttl_ms;
    if ((condition == KV_IF_ABSENT && there) || (condition == KV_IF_PRESENT && !there))
        return expect(w, "a put whose condition does not hold",
                      kv_put(w->m.db, k.data, k.len, value, 0, &op, NULL), KV_ECONFLICT);
    kvt_history_begin(&w->h, 1);
    kvt_history_put(&w->h, 0, key, len, ttl_ms ? now_ms + (int64_t)ttl_ms : 0);
    kvt_value_fill(value, w->h.writes, key, len);
    return end_write(w, "put", kv_put(w->m.db, k.data, k.len, value, len, &op, NULL),
                     op.durability);
}

bool kvt_workload_add(kvt_workload *w)
{
    size_t key = draw_key(w);
    const kvt_version *v = kvt_history_get(&w->h, 0, key, w->h.writes, kvt_machine_now_ms(&w->m));
    int64_t delta = (int64_t)draw(w, 2000) - 500, old = 0, expires_ms = v ? v->expires_ms : 0;
    kvi_slice k = key_of(w, key);
    kv_op op = KV_OP_INIT;

    op.durability = draw_durability(w);
    if (v && !kvt_version_number(v, key, &old))
        return expect(w, "an addition to a value that is no number",
                      kv_add(w->m.db, k.data, k.len, delta, &op, NULL), KV_ERANGE);
    w->additions++;
    kvt_history_begin(&w->h, 1);
    kvt_history_put_number(&w->h, key, old + delta, expires_ms);
    return end_write(w, "add", kv_add(w->m.db, k.data, k.len, delta, &op, NULL), op.durability);
}

bool kvt_workload_delete(kvt_workload *w)
{
    kv_op op = KV_OP_INIT;
    size_t key = draw_key(w);
    kvi_slice k = key_of(w, key);

    op.durability = draw_durability(w);
    kvt_history_begin(&w->h, 1);
    kvt_history_delete(&w->h, 0, key);
    return end_write(w, "delete", kv_delete(w->m.db, k.data, k.len, &op, NULL), op.durability);
}

/** Deletes some consecutive keys, or, one time in eight, all from one key on. */
bool kvt_workload_delete_range(kvt_workload *w)
{
    size_t low = draw_key(w), high = low + 1 + (size_t)draw(w, 40);
    kv_range range = KV_RANGE_INIT;
    kv_op op = KV_OP_INIT;
    int r;

    op.durability = draw_durability(w);
    range.from = key_of(w, low);
    if (high < w->h.key_count && draw(w, 8) > 0)
        range.to = key_of(w, high);
    else
        high = w->h.key_count;
    kvt_history_begin(&w->h, 1);
    kvt_history_delete_range(&w->h, 0, low, high);
    r = kv_delete_range(w->m.db, &range, &op, NULL);
    if (kvt_history_count_range(&w->h, w->m.db) == 0) {
        if (r == KV_OK) /* the range was empty */
            kvt_history_cut(&w->h, w->h.writes - 1);
        else
            w->h.uncounted = w->h.writes;
    }
    return end_write(w, "delete range", r, op.durability);
}

static int fill_batch(kvt_workload *w, kv_batch *b, uint32_t ops)
{
    uint8_t value[VALUE_SMALL];
    int r = KV_OK;

    for (uint32_t i = 0; r == KV_OK && i < ops; i++) {
        size_t key = draw_key(w);
        uint32_t len = (uint32_t)draw(w, VALUE_SMALL);
        kvi_slice k = key_of(w, key);

        if (draw(w, 4) == 0) {
            kvt_history_delete(&w->h, 0, key);
            r = kv_batch_delete(b, k.data, k.len);
            continue;
        }
        kvt_history_put(&w->h, 0, key, len, 0);
        kvt_value_fill(value, w->h.writes, key, len);
        r = kv_batch_put(b, k.data, k.len, value, len, NULL);
    }
    return r;
}

bool kvt_workload_batch(kvt_workload *w)
{
    uint32_t ops = 2 + (uint32_t)draw(w, BATCH_MAX - 1);
    kv_op op = KV_OP_INIT;
    kv_batch *b;
    int r;

    if (!expect(w, "batch new", kv_batch_new(w->m.db, &b), KV_OK))
        return false;
    op.durability = draw_durability(w);
    kvt_history_begin(&w->h, ops);
    r = fill_batch(w, b, ops);
    if (r == KV_OK)
        r = kv_batch_commit(b, &op, NULL);
    kv_batch_free(b);
    return end_write(w, "batch", r, op.durability);
}

/* --- transactions ------------------------------------------------------------------------- */

/** A transaction that has read one key. */
typedef struct reader {
    kv_op op;
    size_t key;
    uint64_t state, seen; /* seen: the write whose value it has read; 0: there was none */
} reader;

static uint64_t version_of(const kvt_workload *w, size_t key)
{
    const kvt_version *v = kvt_history_get(&w->h, 0, key, w->h.writes, kvt_machine_now_ms(&w->m));

    return v ? v->write : 0;
}

static bool begin_reader(kvt_workload *w, reader *r)
{
    r->key = (size_t)draw(w, TXN_KEYS);
    r->state = w->h.writes;
    r->seen = version_of(w, r->key);
    return expect(w, "transaction", kv_txn_new(w->m.db, &r->op.txn), KV_OK) &&
           expect(w, "a transaction's get",
                  kv_get(w->m.db, key_of(w, r->key).data, key_of(w, r->key).len, &r->op, NULL),
                  r->seen ? KV_OK : KV_ENOTFOUND);
}

/** A durable commit promises that what the transaction has read survives a power loss. */
static bool commit_reads(kvt_workload *w, const reader *r, const kv_op *op)
{
    uint8_t durability = op->durability ? op->durability : w->plan.options.durability;

    if (!expect(w, "a commit without writes", kv_txn_commit(r->op.txn, op, NULL), KV_OK))
        return false;
    if (durability == KV_DISK)
        w->synced = kvi_max_u64(w->synced, r->state);
    return true;
}

/** Puts two adjacent keys, and commits. After a conflict no disk may ever have them. */
static bool end_reader(kvt_workload *w, const reader *r)
{
    bool conflicts = version_of(w, r->key) != r->seen;
    size_t first = (size_t)draw(w, TXN_KEYS);
    uint8_t value[VALUE_SMALL];
    uint32_t len = (uint32_t)draw(w, VALUE_SMALL);
    kv_op op = KV_OP_INIT;

    op.durability = draw_durability(w);
    if (!conflicts && draw(w, 4) == 0)
        return commit_reads(w, r, &op);
    for (size_t key = first; key < first + 2; key++) {
        kvi_slice k = key_of(w, key);

        kvt_value_fill(value, w->h.writes + 1, key, len);
        if (!expect(w, "a transaction's put",
                    kv_put(w->m.db, k.data, k.len, value, len, &r->op, NULL), KV_OK))
            return false;
    }
    w->conflicts += conflicts;
    if (conflicts)
        return expect(w, "a late commit", kv_txn_commit(r->op.txn, &op, NULL), KV_ECONFLICT);
    kvt_history_begin(&w->h, 2);
    kvt_history_put(&w->h, 0, first, len, 0);
    kvt_history_put(&w->h, 0, first + 1, len, 0);
    return end_write(w, "commit", kv_txn_commit(r->op.txn, &op, NULL), op.durability);
}

/* The history has the transactions in the order of their commits, so each state that a power loss
 * may leave is that of a serial run. */
bool kvt_workload_transactions(kvt_workload *w)
{
    reader a = {.op = KV_OP_INIT}, b = {.op = KV_OP_INIT};
    bool good =
        begin_reader(w, &a) && begin_reader(w, &b) && end_reader(w, &a) && end_reader(w, &b);

    kv_txn_free(a.op.txn);
    kv_txn_free(b.op.txn);
    return good;
}
