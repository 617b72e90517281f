/*
 * The writes and commits of a twin's transactions (txn.h), and other writes that disturb them.
 * These also run in the middle of a commit, as if from another thread: before its observer is
 * registered, before the comparison, and during or after it (lsm/read/read_set.h).
 */
#include "sim/engine/model/txn.h"

#include <stdlib.h>

#define TXNS        3u
#define STEPS_MAX   6u
#define COMMIT_HOOK 3u /* calls of the hook in which a commit is sure to hold no lock */
#define TTL_MAX_MS  3000u
#define FIRST_MAKER (UINT64_C(1) << 48) /* above the number of any write */

typedef struct kvt_txns {
    kvt_txn of[TXNS];
    uint64_t puts;
    /* Of the commit in progress. */
    kvt_txn *committing;
    uint64_t seq;       /* of the store when it began */
    unsigned countdown; /* calls of the hook until it is disturbed */
    bool disturbed, good;
    bool conflicts; /* the transaction has a conflict after the disturbance */
} kvt_txns;

/* --- beginning and ending ----------------------------------------------------------------- */

static void begin_use(kvt_twin *m, kvt_txn *t)
{
    t->number++;
    t->has_state = t->failed = t->deletes_ranges = false;
    t->read_count = t->wrote_count = 0;
    t->space = kvt_twin_draw_space(m);
    t->home = kvt_twin_one_in(m, 2) ? m->habits.hot : kvt_twin_draw_key(m);
}

static kvt_txns *txns_new(const kvt_twin *m)
{
    size_t slots = KVT_SPACES * m->h.key_count;
    kvt_txns *all = calloc(1, sizeof *all);

    KVI_ASSERT(all);
    for (kvt_txn *t = all->of; t < all->of + TXNS; t++) {
        t->touches = calloc(slots, sizeof *t->touches);
        t->read = calloc(slots, sizeof *t->read);
        t->wrote = calloc(slots, sizeof *t->wrote);
        KVI_ASSERT(t->touches && t->read && t->wrote);
    }
    return all;
}

static void abandon(kvt_twin *m, kvt_txn *t)
{
    CALL(m, kv_txn_free)(t->txn);
    t->txn = NULL;
}

void kvt_twin_release_txns(kvt_twin *m)
{
    for (size_t i = 0; m->txns && i < TXNS; i++) {
        abandon(m, &m->txns->of[i]);
        kvt_twin_walk_close(m, &m->txns->of[i].walk);
    }
}

void kvt_twin_free_txns(kvt_twin *m)
{
    for (size_t i = 0; m->txns && i < TXNS; i++) {
        free(m->txns->of[i].touches);
        free(m->txns->of[i].read);
        free(m->txns->of[i].wrote);
    }
    free(m->txns);
}

void kvt_twin_forget_txn_entries(kvt_twin *m)
{
    for (size_t i = 0; m->txns && i < sizeof m->txns->of / sizeof *m->txns->of; i++)
        m->txns->of[i].walk.lends = false;
}

uint64_t kvt_twin_oldest_txn(const kvt_twin *m)
{
    uint64_t oldest = m->h.writes;

    for (size_t i = 0; m->txns && i < TXNS; i++)
        if (m->txns->of[i].txn && m->txns->of[i].has_state)
            oldest = kvi_min_u64(oldest, m->txns->of[i].state);
    return oldest;
}

unsigned kvt_twin_txn_iterators(const kvt_twin *m)
{
    unsigned count = 0;

    for (size_t i = 0; m->txns && i < TXNS; i++)
        count += m->txns->of[i].walk.it != NULL;
    return count;
}

/* --- writing ------------------------------------------------------------------------------ */

static const kvt_version no_value = {.deleted = true};

static void note_write(kvt_txn *t, size_t slot, const kvt_version *v)
{
    kvt_touch *touch = &t->touches[slot];

    if (touch->written_in != t->number)
        t->wrote[t->wrote_count++] = slot;
    touch->written_in = t->number;
    touch->own = *v;
}

/** Draws the value of a put, and its time to live. */
static kvt_version draw_put(kvt_twin *m, size_t slot, kv_op *op)
{
    kvt_version v = {.len = kvt_twin_draw_len(m), .maker = FIRST_MAKER + m->txns->puts++};
    uint64_t ttl_ms = slot / m->h.key_count == KVT_SPACE_TTL ? KVT_SPACE_TTL_MS : 0;

    v.len = (uint32_t)kvi_min_size(v.len, m->plan.options.memory / 32);
    if (kvt_twin_one_in(m, 4))
        ttl_ms = op->ttl_ms = 1 + kvt_twin_draw(m, TTL_MAX_MS);
    v.expires_ms = ttl_ms > 0 ? kvt_machine_now_ms(&m->m) + (int64_t)ttl_ms : 0;
    return v;
}

static int write_key(kvt_twin *m, size_t slot, const kvt_version *v, const kv_op *op)
{
    kvi_slice k = m->h.keys[slot % m->h.key_count];
    kv *db = m->spaces[slot / m->h.key_count];

    if (v->deleted)
        return kv_delete(db, k.data, k.len, op, &m->result);
    return kv_put(db, k.data, k.len, kvt_twin_value(m, v->maker, slot, v->len), v->len, op,
                  &m->result);
}

static bool put_or_delete(kvt_twin *m, kvt_txn *t)
{
    size_t slot = kvt_txn_draw_slot(m, t);
    kv_op op = KV_OP_INIT;
    kvt_version v = kvt_twin_one_in(m, 3) ? no_value : draw_put(m, slot, &op);
    bool holds = true;
    int err;

    op.txn = t->txn;
    if (kvt_twin_one_in(m, 4)) {
        op.condition = (uint8_t)(KV_IF_ABSENT + kvt_twin_draw(m, 2));
        holds = (kvt_txn_read(m, t, slot) != NULL) == (op.condition == KV_IF_PRESENT);
    }
    kvt_twin_begin_risk(m);
    err = write_key(m, slot, &v, &op);
    if (kvt_twin_end_risk(m, err))
        err = write_key(m, slot, &v, &op);
    if (holds)
        note_write(t, slot, &v);
    return kvt_twin_expect(m, "a transaction's write", err, holds ? KV_OK : KV_ECONFLICT);
}

static bool touch_key(kvt_twin *m, kvt_txn *t)
{
    size_t slot = kvt_txn_draw_slot(m, t);
    kv_op op = {.size = sizeof op, .txn = t->txn};
    int64_t expires_ms = draw_put(m, slot, &op).expires_ms;
    const kvt_version *found = kvt_txn_read(m, t, slot);
    kvi_slice k = m->h.keys[slot % m->h.key_count];
    kvt_version v = found ? kvt_version_touched(*found, expires_ms) : no_value;
    int expected = found ? KV_OK : KV_ENOTFOUND;

    if (v.len > m->plan.options.memory / 32) /* the limit of draw_put() */
        return EXPECT(m, KV_OK, kv_get, m->spaces[slot / m->h.key_count], k.data, k.len,
                      &(kv_op){.size = sizeof op, .txn = t->txn}, NULL);
    if (found)
        note_write(t, slot, &v);
    return EXPECT(m, expected, kv_touch, m->spaces[slot / m->h.key_count], k.data, k.len, &op,
                  NULL);
}

static bool delete_range(kvt_twin *m, kvt_txn *t)
{
    kv_op op = KV_OP_INIT;
    size_t low, high;
    kv_range range;

    op.txn = t->txn;
    kvt_txn_draw_range(m, t, &range);
    kvt_twin_keys_of(m, &range, &low, &high);
    for (size_t key = low; key < high; key++)
        note_write(t, kvt_history_slot(&m->h, t->space, key), &no_value);
    t->deletes_ranges = true;
    m->work += 4;
    return EXPECT(m, KV_OK, kv_delete_range, m->spaces[t->space], &range, &op, NULL);
}

/* --- other writers ------------------------------------------------------------------------ */

static bool delete_outside(kvt_twin *m, unsigned space, size_t key, bool as_range)
{
    kvi_slice k = m->h.keys[key];
    kv_range range = KV_RANGE_INIT;
    int err;

    range.from = k;
    if (key + 1 < m->h.key_count)
        range.to = m->h.keys[key + 1];
    err = as_range ? kv_delete_range(m->spaces[space], &range, NULL, NULL)
                   : kv_delete(m->spaces[space], k.data, k.len, NULL, NULL);
    if (kvt_twin_is_full(m, err))
        return true;
    kvt_history_begin(&m->h, 1);
    kvt_history_delete(&m->h, space, key);
    if (as_range)
        (void)kvt_history_count_range(&m->h, m->m.db);
    return kvt_twin_expect(m, "a delete beside a transaction", err, KV_OK);
}

/** Writes a key that the transaction has read, or one near it, or lets its value expire. */
static bool disturb(kvt_twin *m, const kvt_txn *t)
{
    size_t slot = t->read_count > 0 && kvt_twin_one_in(m, 2)
                      ? t->read[kvt_twin_draw(m, t->read_count)]
                      : kvt_txn_draw_slot(m, t);
    unsigned space = (unsigned)(slot / m->h.key_count);
    size_t key = slot % m->h.key_count;
    const kvt_version *v = kvt_twin_lookup(m, space, key, NULL);
    int64_t left_ms = v && v->expires_ms != 0 ? v->expires_ms - kvt_machine_now_ms(&m->m) : 0;
    bool as_range = !((m->left_out | m->habits.left_out) >> 63) && kvt_twin_one_in(m, 2);
    uint64_t dice = kvt_twin_draw(m, 5);

    if (left_ms > 0 && left_ms <= (int64_t)KVT_SPACE_TTL_MS && kvt_twin_one_in(m, 2)) {
        kvi_sim_clock_advance(&m->m.env.clock, ((uint64_t)left_ms - dice / 4) * KVT_NS_PER_MS);
        return true;
    }
    if (dice < 3 && !delete_outside(m, space, key, as_range))
        return false;
    if (dice >= 2 && !kvt_twin_put_lasting(m, space, key))
        return false;
    return dice < 4 || delete_outside(m, space, key, as_range);
}

/* --- committing --------------------------------------------------------------------------- */

static void at_lock_of_commit(kvi_os_jitter *hook)
{
    kvt_twin *m = KVI_CONTAINER_OF(hook, kvt_twin, interruption.hook);
    kvt_txns *all = m->txns;

    if (all->countdown == 0 || --all->countdown > 0)
        return;
    all->good = disturb(m, all->committing);
    all->disturbed = true;
    all->conflicts = kvt_txn_conflicts(m, all->committing);
    all->seq = kvt_machine_last_seq(&m->m);
    m->disturbed++;
}

/** Makes the writes of the transaction one write of the array. */
static void apply(kvt_twin *m, const kvt_txn *t)
{
    uint64_t ops = kvt_machine_last_seq(&m->m) - m->txns->seq;

    if (ops > 0 || t->wrote_count > 0)
        kvt_history_begin(&m->h, (uint32_t)ops);
    for (size_t i = 0; i < t->wrote_count; i++)
        kvt_history_set(&m->h, t->wrote[i], t->touches[t->wrote[i]].own);
}

/** before: the commit had a conflict when it began. Its writes take effect after the disturbance. A
 * commit without writes, or one that fails, may also have seen an earlier state. */
static bool judge(kvt_twin *m, const kvt_txn *t, bool before, int err)
{
    const kvt_txns *all = m->txns;
    bool last = all->disturbed ? all->conflicts : before;

    if (t->failed && !t->has_state && t->wrote_count == 0 && !t->deletes_ranges)
        return kvt_twin_expect(m, "the commit of a transaction that is still empty", err,
                               KV_EINVAL);
    if (err == KV_ECONFLICT && !before && !last && !kvt_txn_conflicts(m, t))
        return kvt_twin_fail(m, "a needless conflict: %s", kv_error_detail());
    if (err == KV_OK && last && (before || t->wrote_count > 0))
        return kvt_twin_fail(m, "a transaction was committed although a read was out of date");
    m->commits += err == KV_OK;
    m->conflicts += err == KV_ECONFLICT;
    return err == KV_ECONFLICT || kvt_twin_is_full(m, err) ||
           kvt_twin_expect(m, "kv_txn_commit", err, KV_OK);
}

static int run_commit(kvt_twin *m, const kvt_txn *t, bool submits, const kv_op *op)
{
    return submits ? kvt_await_commit(&m->awaited, t->txn, op->durability)
                   : CALL(m, kv_txn_commit)(t->txn, op, NULL);
}

/** Commits again after a failure, as a program may do with a batch. That must not succeed, because
 *  the writes are gone. */
static bool repeat_commit(kvt_twin *m, const kvt_txn *t, const kv_op *op)
{
    bool good = true;

    for (uint64_t left = kvt_twin_draw(m, 3); good && left > 0; left--)
        good = kvt_twin_expect(m, "a repeated commit",
                               run_commit(m, t, kvt_twin_draw_submitted(m, m->m.db, true), op),
                               KV_EINVAL);
    return good;
}

static bool commit(kvt_twin *m, kvt_txn *t)
{
    kvt_txns *all = m->txns;
    bool submits = kvt_twin_draw_submitted(m, m->m.db, true);
    bool before = kvt_txn_conflicts(m, t), good;
    kv_op op = KV_OP_INIT;
    int err;

    if (m->plan.options.durability != KV_MEMORY && kvt_twin_one_in(m, 10))
        op.durability = KV_DISK;
    all->committing = t;
    all->seq = kvt_machine_last_seq(&m->m);
    all->disturbed = false;
    all->good = true;
    if (!submits && t->read_count > 0 && kvt_twin_one_in(m, 2))
        all->countdown = 1 + (unsigned)kvt_twin_draw(m, t->wrote_count > 0 ? COMMIT_HOOK : 2);
    m->interruption.hook.yield = at_lock_of_commit;
    err = run_commit(m, t, submits, &op);
    m->interruption.hook.yield = kvt_twin_at_lock;
    all->countdown = 0;
    good = all->good && judge(m, t, before, err);
    if (err == KV_OK)
        apply(m, t);
    else
        good = good && repeat_commit(m, t, &op);
    for (size_t i = 0; good && i < t->wrote_count; i += 1 + t->wrote_count / 8)
        good = kvt_twin_check_get(m, (unsigned)(t->wrote[i] / m->h.key_count),
                                  t->wrote[i] % m->h.key_count);
    m->work += 2 + t->read_count / 16;
    begin_use(m, t);
    t->failed = err != KV_OK;
    return good && kvt_txn_end_loan(m, t);
}

/* --- the operation ------------------------------------------------------------------------ */

static bool step(kvt_twin *m, kvt_txn *t)
{
    uint64_t dice = kvt_twin_draw(m, 100);

    if (dice < 10 || kvt_txn_is_large(t))
        return commit(m, t);
    if (dice < 28)
        return kvt_txn_get(m, t);
    if (dice < 32)
        return kvt_txn_get_many(m, t);
    if (dice < 56)
        return kvt_txn_walk(m, t);
    if (dice < 62)
        return disturb(m, t);
    if (dice < 67 && !((m->left_out | m->habits.left_out) >> 63))
        return delete_range(m, t);
    return dice >= 94 ? touch_key(m, t) : put_or_delete(m, t);
}

bool kvt_twin_transact(kvt_twin *m)
{
    kvt_txn *t;
    bool good = true;

    if (!m->txns)
        m->txns = txns_new(m);
    t = &m->txns->of[kvt_twin_draw(m, TXNS)];
    if (kvt_twin_one_in(m, 50))
        abandon(m, t);
    if (!t->txn) {
        begin_use(m, t);
        good = EXPECT(m, KV_OK, kv_txn_new, m->spaces[t->space], &t->txn);
    }
    for (uint64_t left = 1 + kvt_twin_draw(m, STEPS_MAX); good && left > 0; left--, m->work++)
        good = step(m, t);
    return good;
}
