/*
 * Draws the operations of a program; see program.h for the contract.
 */
#include <stdlib.h>

#include "sim/single_writer/impl.h"

#define HABIT_OPERATIONS 60u /* the habits change after about this many */
#define HOARDED_PUTS     8u

typedef struct operation {
    unsigned weight;
    void (*run)(kvt_program *p);
    enum kvt_row row; /* if the table refuses this row, the operation is rare */
} operation;

static void get(kvt_program *p)
{
    kvt_program_key_call(p, KV_REQUEST_GET, false);
}

static void get_many(kvt_program *p)
{
    kvt_program_get_many(p, false);
}

static void put(kvt_program *p)
{
    kvt_program_key_call(p, KV_REQUEST_PUT, false);
}

static void delete_key(kvt_program *p)
{
    kvt_program_key_call(p, KV_REQUEST_DELETE, false);
}

static void add(kvt_program *p)
{
    kvt_program_key_call(p, KV_REQUEST_ADD, false);
}

static void touch(kvt_program *p)
{
    kvt_program_key_call(p, KV_REQUEST_TOUCH, false);
}

/* Submits so many gets of large values that their results can fill the share of a small budget, and
 * other requests after them. A stepped store runs no callback during the last, blocking puts. */
static void hoard_results(kvt_program *p)
{
    unsigned blocking_share = p->blocking_share, large_share = p->large_share;

    p->blocking_share = 0;
    p->large_share = 100;
    for (unsigned i = 0; i < HOARDED_PUTS; i++)
        put(p);
    for (size_t left = kvt_draw(p, KVT_PENDING_MAX); left > 0; left--)
        get(p);
    for (size_t left = kvt_draw(p, 6); left > 0; left--)
        (kvt_one_in(p, 2) ? put : kvt_program_iterate)(p);
    p->blocking_share = 100;
    for (unsigned i = 0; i < HOARDED_PUTS; i++)
        put(p);
    p->blocking_share = blocking_share;
    p->large_share = large_share;
}

/* Lets the requests get ahead, so that the next call finds them at any stage. */
static void step(kvt_program *p)
{
    for (size_t left = 1 + kvt_draw(p, 8); p->stage->step && left > 0; left--)
        p->stage->step(p->stage->user);
}

static void await_all(kvt_program *p)
{
    kvt_program_await(p, NULL);
}

static const operation OPERATIONS[] = {
    {30, put, KVT_ROW_KEY}, /* never left out */
    {24, get, KVT_ROW_KEY},
    {1, hoard_results, KVT_ROW_KEY},
    {3, get_many, KVT_ROW_KEY},
    {10, delete_key, KVT_ROW_KEY},
    {12, add, KVT_ROW_UPDATE},
    {5, touch, KVT_ROW_UPDATE},
    {8, kvt_program_batch, KVT_ROW_BATCH},
    {3, kvt_program_delete_range, KVT_ROW_DELETE_RANGE},
    {14, kvt_program_iterate, KVT_ROW_ITERATOR},
    {3, kvt_program_snapshot, KVT_ROW_SNAPSHOT},
    {20, kvt_program_transact, KVT_ROW_TRANSACTION},
    {3, kvt_program_maintain, KVT_ROW_KEY},
    {1, kvt_program_copy, KVT_ROW_DUMP},
    {5, kvt_program_watch, KVT_ROW_SNAPSHOT},
    {10, step, KVT_ROW_KEY},
    {1, await_all, KVT_ROW_KEY},
};

/* Each operation is sometimes left out, because one that waits for all earlier requests hides the
 * races of the others. */
static void draw_habits(kvt_program *p)
{
    static const unsigned BLOCKING[] = {0, 10, 30, 60}, LARGE[] = {0, 0, 5, 90};

    p->left_out = 0;
    for (size_t i = 1; i < KVT_COUNT(OPERATIONS); i++)
        p->left_out |= (uint64_t)kvt_one_in(p, 3) << i;
    p->pending_max = (unsigned)kvi_min_u64(kvt_one_in(p, 2) ? KVT_PENDING_MAX : kvt_draw(p, 12),
                                           kvt_env_u64("PENDING", KVT_PENDING_MAX));
    p->blocking_share = BLOCKING[kvt_draw(p, KVT_COUNT(BLOCKING))];
    p->large_share = LARGE[kvt_draw(p, KVT_COUNT(LARGE))];
}

static unsigned weight_of(const kvt_program *p, size_t i)
{
    if (p->left_out >> i & 1)
        return 0;
    return p->codes[OPERATIONS[i].row] ? 1 : OPERATIONS[i].weight;
}

static void run_operation(kvt_program *p)
{
    size_t total = 0, i = 0, at;

    for (size_t k = 0; k < KVT_COUNT(OPERATIONS); k++)
        total += weight_of(p, k);
    for (at = kvt_draw(p, total); at >= weight_of(p, i); i++)
        at -= weight_of(p, i);
    OPERATIONS[i].run(p);
}

static void release(kvt_program *p)
{
    kvt_program_release_readers(p, 0);
    for (size_t slot = 0; slot < KVT_SLOTS; slot++)
        free((void *)(uintptr_t)p->known[slot].context.data);
    kv_txn_free(p->txn.txn);
    (void)KVT_CALL(p, KV_OK, kv_close(p->spaces[1]), "close the keyspace");
    kvt_history_deinit(&p->h);
    free(p->dump);
}

kv_policy kvt_policy_of(enum kvt_column kind)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = kind == KVT_SERIALIZABLE ? KV_SERIALIZABLE
                  : kind == KVT_STRONG     ? KV_STRONG
                                           : KV_AP;
    policy.conflict = kind == KVT_LAST_WRITE_WINS ? KV_LAST_WRITE_WINS : KV_SIBLINGS;
    return policy;
}

bool kvt_program_run(const kvt_stage *stage, uint64_t seed, unsigned calls)
{
    const kv_policy policy = kvt_policy_of(stage->kind);
    kvt_program *p = calloc(1, sizeof *p);
    bool passed;

    KVI_ASSERT(p);
    p->stage = stage;
    p->seed = seed;
    p->calm = true;
    p->logs = kvt_env_u64("LOG", 0) != 0;
    p->spaces[0] = stage->db;
    kvt_rng_init(&p->rng, seed);
    kvt_table_read(stage, p->codes);
    kvt_program_init_keys(p);
    (void)KVT_CALL(p, KV_OK, kvt_program_open_space(stage->db, &policy, &p->spaces[1]),
                   "open a keyspace");
    for (unsigned i = 0; !p->failed && p->made < calls; i++) {
        if (i % HABIT_OPERATIONS == 0)
            draw_habits(p);
        kvt_failures_step(p, false);
        run_operation(p);
    }
    kvt_program_await(p, NULL);
    kvt_failures_step(p, true);
    kvt_program_end_watch(p);
    for (unsigned space = 0; !p->failed && space < KVT_KEYSPACES; space++)
        kvt_program_scan(p, p->spaces[space], space);
    release(p);
    passed = !p->failed;
    free(p);
    return passed;
}
