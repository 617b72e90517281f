/*
 * The work of each call follows from the data, and not from its history. A program serves some
 * queues in turn: it puts items, and takes the first one with a new iterator. The seed chooses the
 * discipline, the direction, the use of transactions, and sizes on both sides of the numbers in the
 * engine's sources (model/sources.h).
 *
 * 1. Each search finds the item that a model of its queue has first.
 * 2. Work is the keys that the engine's cursor passes, and the steps through the writes of a
 *    transaction. After each call it totals at most SEARCH_WORK for each search so far, and
 *    DELETE_WORK for each delete. So no deleted key is passed again and again.
 * 3. If the store has no memory to remember all queues, the work rises gradually with their number.
 *
 * SEED: the first seed. SEEDS / WORTH programs.
 */
#include <criterion/criterion.h>

#include "api/txn_state.h"
#include "engine/lsm/iter/iter_impl.h"
#include "sim/engine/machine.h"
#include "sim/engine/model/sources.h"
#include "sim/scale.h"
#include "system/base/bytes.h"

#define WORTH       100u
#define SEARCH_WORK 32u
#define DELETE_WORK 3u

#define QUEUES_MAX 520u
#define ITEMS_MAX  8u    /* in a queue */
#define TURNS      2000u /* of all queues together, at least */
#define ROUNDS     12u   /* turns of each queue, at least */
#define HISTORY    150u  /* items that each queue has had before */
#define PAD_MAX    2100u
#define NUMBER_LEN 8u
#define URGENCIES  3u

enum discipline {
    FIFO,
    STACK,          /* each item has a new key */
    STACK_BY_DEPTH, /* keys are used again */
    PRIORITY,       /* urgent items are put among the deleted keys */
    DISCIPLINES
};

enum transactions { NO_TXN, TXN_FOR_EACH_TURN, LONG_TXN, TXN_USES };

/** The lowest rank is taken first. */
typedef struct queue {
    uint64_t ranks[ITEMS_MAX];
    uint32_t count, made;
} queue;

/** A key is the number of its queue, `pad` bytes, and its rank, which is inverted if `down`. */
typedef struct program {
    uint64_t seed;
    enum discipline discipline;
    enum transactions transactions;
    bool down;
    size_t queue_count, pad;
    kvt_rng rng;
    kvt_plan plan;
    kvt_machine m;
    kv_op op;
    queue queues[QUEUES_MAX];
    uint64_t work, searches, deletes;
} program;

static program p;

static void must(int err)
{
    if (err)
        cr_assert_fail("SEED=%llu: %d, %s", (unsigned long long)p.seed, err, kv_error_detail());
}

/* --- counting ----------------------------------------------------------------------------- */

static const struct kvi_cursor_ops *real_ops;

static uint64_t number_in(kvi_slice key)
{
    return key.len < NUMBER_LEN ? 0 : kvi_get_be64(kvi_slice_bytes(key) + key.len - NUMBER_LEN);
}

static int counted(kvi_cursor *c, int (*move)(kvi_cursor *))
{
    uint64_t before = number_in(c->key);
    int err = move(c);

    p.work += !c->valid || number_in(c->key) != before;
    return err;
}

static int counted_next(kvi_cursor *c)
{
    return counted(c, real_ops->next);
}

static int counted_prev(kvi_cursor *c)
{
    return counted(c, real_ops->prev);
}

static void count_newest_iterator(void)
{
    static struct kvi_cursor_ops counting;
    kvi_lsm_iter *it = KVI_CONTAINER_OF(p.m.db->store->lsm->iters.prev, kvi_lsm_iter, link);

    kvi_lsm_iter_enter(it);
    must(kvi_lsm_iter_ready(it)); /* in a transaction, only the first move would open the cursor */
    kvi_lsm_iter_leave(it);
    real_ops = it->c->ops;
    counting = *real_ops;
    counting.next = counted_next;
    counting.prev = counted_prev;
    it->c->ops = &counting;
}

/* --- queues ------------------------------------------------------------------------------- */

static kv_slice key_of(size_t q, uint64_t rank)
{
    static uint8_t key[PAD_MAX + 2 * NUMBER_LEN];

    kvi_put_be64(key, q + 1);
    memset(key + NUMBER_LEN, '-', p.pad);
    kvi_put_be64(key + NUMBER_LEN + p.pad, p.down ? ~rank : rank);
    return (kv_slice){key, p.pad + 2 * NUMBER_LEN};
}

static uint64_t next_rank(queue *q, uint32_t depth)
{
    uint32_t n = ++q->made;

    if (p.discipline == STACK || p.discipline == STACK_BY_DEPTH)
        return UINT32_MAX - (p.discipline == STACK ? n : depth);
    return n + (p.discipline == PRIORITY ? kvt_rng_below(&p.rng, URGENCIES) << 32 : 0);
}

static void put_item(size_t index)
{
    queue *q = &p.queues[index];
    uint64_t rank = next_rank(q, q->count);
    kv_slice key = key_of(index, rank);
    uint32_t at = q->count++;

    for (; at > 0 && q->ranks[at - 1] < rank; at--)
        q->ranks[at] = q->ranks[at - 1];
    q->ranks[at] = rank;
    must(kv_put(p.m.db, key.data, key.len, "job", 3, &p.op, NULL));
}

static void delete_item(size_t index, uint64_t rank)
{
    kv_slice key = key_of(index, rank);

    must(kv_delete(p.m.db, key.data, key.len, &p.op, NULL));
    p.deletes++;
}

static void take_item(size_t index)
{
    queue *q = &p.queues[index];
    kv_slice key = key_of(index, q->count > 0 ? q->ranks[q->count - 1] : 0);
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    int err;

    range.prefix = (kv_slice){key.data, NUMBER_LEN};
    range.txn = p.op.txn;
    must(kv_iter_open(p.m.db, &range, &it));
    count_newest_iterator();
    err = p.down ? kv_iter_prev(it, &e) : kv_iter_next(it, &e);
    if (q->count > 0 ? err || !kvi_slice_eq(e.key, key) : err != KV_ENOTFOUND)
        cr_assert_fail("SEED=%llu: search %llu finds the wrong item", (unsigned long long)p.seed,
                       (unsigned long long)p.searches);
    kv_iter_close(it);
    p.searches++;
    if (q->count > 0)
        delete_item(index, q->ranks[--q->count]);
}

/* --- programs ----------------------------------------------------------------------------- */

/** Returns a number of the sources, or one beside it, from 1 to most. All values are equally
 *  likely, however many macros have them. */
static size_t draw_size(size_t most)
{
    const kvt_sources *s = kvt_sources_read();
    uint64_t last = 1, chosen = 2, seen = 0;

    cr_assert(s->why[0] == '\0', "%s", s->why);
    for (const kvt_number *n = s->numbers; n < s->numbers + s->number_count; n++)
        if (n->value > last && n->value < most) {
            last = n->value;
            chosen = kvt_rng_below(&p.rng, ++seen) == 0 ? last : chosen;
        }
    return (size_t)(chosen - 1 + kvt_rng_below(&p.rng, 3));
}

/** Opens a store, whose one table spans all queues, so that flushes keep their tombstones. */
static void begin(size_t memory)
{
    p.op = (kv_op)KV_OP_INIT;
    p.plan.options = (kv_options)KV_OPTIONS_INIT;
    p.plan.options.memory = memory;
    p.plan.options.durability = KV_MEMORY;
    kvt_machine_init(&p.m, &p.plan, p.seed);
    must(kvt_machine_open(&p.m));
    must(kv_put(p.m.db, "", 1, "", 0, NULL, NULL));
    must(kv_put(p.m.db, "z", 1, "", 0, NULL, NULL));
    must(kv_flush(p.m.db));
}

static void end(void)
{
    kv_txn_free(p.op.txn);
    must(kvt_machine_close(&p.m));
    kvt_machine_deinit(&p.m);
}

static void make_history(size_t index, uint32_t items)
{
    for (uint32_t i = 0; i < items; i++)
        delete_item(index, next_rank(&p.queues[index], i));
}

static void check_work(void)
{
    uint64_t work = p.work + (p.op.txn ? p.op.txn->steps : 0);

    if (work > SEARCH_WORK * p.searches + DELETE_WORK * p.deletes)
        cr_assert_fail("SEED=%llu: too much work: %llu for %llu searches and %llu deletes "
                       "(%zu queues, padding %zu, discipline %d, transactions %d)",
                       (unsigned long long)p.seed, (unsigned long long)work,
                       (unsigned long long)p.searches, (unsigned long long)p.deletes, p.queue_count,
                       p.pad, p.discipline, p.transactions);
}

static void serve(size_t index)
{
    for (uint64_t n = kvt_rng_below(&p.rng, 3); n > 0 && p.queues[index].count < ITEMS_MAX; n--)
        put_item(index);
    take_item(index);
    check_work();
    if (p.transactions == TXN_FOR_EACH_TURN ||
        (p.op.txn && p.op.txn->pool.taken > p.op.txn->pool.limit / 2))
        must(kv_txn_commit(p.op.txn, NULL, NULL));
    if (kvt_rng_below(&p.rng, TURNS) == 0)
        must(kv_flush(p.m.db));
}

static void run(uint64_t seed)
{
    p = (program){.seed = seed,
                  .discipline = (enum discipline)(seed % DISCIPLINES),
                  .transactions = (enum transactions)(seed % TXN_USES)};
    kvt_rng_init(&p.rng, seed);
    p.down = kvt_rng_below(&p.rng, 2);
    p.queue_count = draw_size(kvt_rng_below(&p.rng, 2) ? QUEUES_MAX : 4);
    p.pad = draw_size(PAD_MAX / p.queue_count);
    begin((size_t)32 << 20);
    for (size_t i = 0; i < p.queue_count; i++)
        make_history(i, HISTORY);
    if (p.transactions != NO_TXN)
        must(kv_txn_new(p.m.db, &p.op.txn));
    for (size_t turn = 0; turn < TURNS + ROUNDS * p.queue_count; turn++)
        serve(turn % p.queue_count);
    end();
}

Test(model_work, queues_cost_the_same_after_any_history)
{
    kvt_each_seed(WORTH, 2 * DISCIPLINES * TXN_USES, run);
}

/* Adds a tenth to the number of queues, until the store has forgotten most of them at each turn. */
Test(model_work, work_rises_gradually_past_the_memory_limit)
{
    enum { DELETED = 80 };
    uint64_t before = 0;
    kv_snap *snap;

    p = (program){.seed = kvt_env_u64("SEED", 1), .pad = 300};
    begin((size_t)4 << 20);
    must(kv_snapshot(p.m.db, &snap)); /* so that compactions keep the tombstones */
    while (before < DELETED * 2 / 3) {
        size_t count = p.queue_count + p.queue_count / 10 + 4;

        cr_assert_leq(count, QUEUES_MAX, "the limit is out of reach");
        while (p.queue_count < count)
            make_history(p.queue_count++, DELETED);
        for (size_t turn = 0; turn < 3 * count; turn++) {
            p.work = turn == count ? 0 : p.work;
            take_item(turn % count);
        }
        p.work /= 2 * count;
        cr_assert_leq(p.work, before + DELETED / 3, "the work jumps from %d to %d at %zu queues",
                      (int)before, (int)p.work, count);
        before = p.work;
    }
    kv_snapshot_free(snap);
    end();
}
