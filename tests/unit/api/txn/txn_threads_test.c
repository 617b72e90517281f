/*
 * Transactions and plain writes of several threads are serializable in the order of their
 * sequences.
 *
 * Each transaction also puts a report of what it has read. An observer applies all writes to an
 * array as they are published, and compares each report with the array. In the end the store must
 * equal the array.
 */
#include <criterion/criterion.h>
#include <pthread.h>

#include "api/store.h"
#include "engine/lsm/observer.h"
#include "support/check.h"
#include "support/rng.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define WORKERS 4u
#define KEYS    24u /* each is one byte, and the key of the reports follows */
#define UNREAD  UINT32_MAX

typedef struct judge {
    kvi_lsm_observer observer;
    uint32_t values[KEYS]; /* all different; 0: none */
    unsigned reports, wrong;
} judge;

typedef struct worker {
    kv *db;
    pthread_t thread;
    kvt_rng rng;
    kv_op op;
    kv_result result;
    uint32_t last_value, turns, commits;
    unsigned synced_one_in; /* 0: never */
    uint32_t seen[KEYS];
} worker;

static uint32_t number_in(const void *bytes)
{
    uint32_t n;

    memcpy(&n, bytes, sizeof n);
    return n;
}

static void on_published(kvi_lsm_observer *self, const kvi_lsm_write *w)
{
    judge *j = KVI_CONTAINER_OF(self, judge, observer);
    const kvi_lsm_op *last = &w->ops[w->count - 1];
    bool reports = kvi_slice_bytes(last->key)[1] == KEYS;

    for (size_t k = 0; reports && k < KEYS; k++) {
        uint32_t seen = number_in(kvi_slice_bytes(last->value) + k * sizeof seen);

        j->wrong += seen != UNREAD && seen != j->values[k];
    }
    j->reports += reports;
    for (const kvi_lsm_op *op = w->ops; op < w->ops + w->count - reports; op++) {
        unsigned k = kvi_slice_bytes(op->key)[1];
        unsigned end = op->kind == KVI_KIND_DELETE_RANGE ? kvi_slice_bytes(op->value)[1] : k + 1;

        for (; k < end; k++)
            j->values[k] = op->kind == KVI_KIND_PUT ? number_in(op->value.data) : 0;
    }
}

static uint8_t draw(worker *w, unsigned n)
{
    return (uint8_t)kvt_rng_below(&w->rng, n);
}

static uint32_t value_of(kv *db, uint8_t key, const kv_op *op, kv_result *r)
{
    int err = kv_get(db, &key, 1, op, r);

    cr_assert(err == KV_OK || err == KV_ENOTFOUND, "%s", kv_error_detail());
    return err ? 0 : number_in(r->values[0].data);
}

static void read_some(worker *w)
{
    uint8_t from = draw(w, KEYS - 3), to = (uint8_t)(from + 3);
    int (*move)(kv_iter *, kv_entry *) = draw(w, 2) ? kv_iter_next : kv_iter_prev;
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;

    if (draw(w, 3) > 0) {
        w->seen[from] = value_of(w->db, from, &w->op, &w->result);
        return;
    }
    range.from = (kv_slice){&from, 1};
    range.to = (kv_slice){&to, 1};
    range.txn = w->op.txn;
    memset(w->seen + from, 0, 3 * sizeof *w->seen);
    OK(kv_iter_open(w->db, &range, &it));
    while (move(it, &e) == KV_OK) {
        uint8_t key = *kvi_slice_bytes(e.key);

        cr_assert(from <= key && key < to, "key %u is not in [%u, %u)", key, from, to);
        w->seen[key] = number_in(e.value.data);
    }
    kv_iter_close(it);
}

static void write_some(worker *w, const kv_op *op)
{
    uint8_t key = draw(w, KEYS - 2), to = (uint8_t)(key + 2), dice = draw(w, 64);
    kv_range range = KV_RANGE_INIT;

    range.from = (kv_slice){&key, 1};
    range.to = (kv_slice){&to, 1};
    w->last_value += WORKERS;
    if (dice == 0)
        OK(kv_delete_range(w->db, &range, op, NULL));
    else if (dice < 20)
        OK(kv_delete(w->db, &key, 1, op, NULL));
    else
        OK(kv_put(w->db, &key, 1, &w->last_value, sizeof w->last_value, op, NULL));
}

static void transact(worker *w, const kv_op *durability)
{
    const uint8_t report = KEYS;
    int err;

    memset(w->seen, 0xff, sizeof w->seen);
    read_some(w);
    read_some(w);
    if (draw(w, 8) == 0)
        kvi_os_yield();
    write_some(w, &w->op);
    write_some(w, &w->op);
    OK(kv_put(w->db, &report, 1, w->seen, sizeof w->seen, &w->op, NULL));
    err = kv_txn_commit(w->op.txn, durability, NULL);
    cr_assert(err == KV_OK || err == KV_ECONFLICT, "%s", kv_error_detail());
    w->commits += err == KV_OK;
}

static void *work(void *arg)
{
    worker *w = arg;

    OK(kv_txn_new(w->db, &w->op.txn));
    for (uint32_t turn = 0; turn < w->turns; turn++) {
        kv_op durability = KV_OP_INIT;

        if (w->synced_one_in > 0 && draw(w, w->synced_one_in) == 0)
            durability.durability = KV_DISK;
        if (draw(w, 4) == 0)
            write_some(w, &durability);
        else
            transact(w, &durability);
    }
    kv_txn_free(w->op.txn);
    kv_result_free(&w->result);
    return NULL;
}

static void run(const char *path, uint32_t turns, unsigned synced_one_in)
{
    judge j = {.observer.published = on_published};
    kv_options o = KV_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    worker workers[WORKERS];
    unsigned commits = 0;
    kv *db;

    o.durability = path ? KV_OS : KV_MEMORY;
    OK(kv_open(path, &o, &db));
    (void)kvi_lsm_observer_add(db->store->lsm, &j.observer);
    for (uint32_t i = 0; i < WORKERS; i++) {
        workers[i] = (worker){.db = db, .op = KV_OP_INIT, .result = KV_RESULT_INIT};
        workers[i].last_value = i;
        workers[i].turns = turns;
        workers[i].synced_one_in = synced_one_in;
        kvt_rng_init(&workers[i].rng, i);
        cr_assert_eq(pthread_create(&workers[i].thread, NULL, work, &workers[i]), 0);
    }
    for (uint32_t i = 0; i < WORKERS; i++) {
        cr_assert_eq(pthread_join(workers[i].thread, NULL), 0);
        commits += workers[i].commits;
    }
    kvi_lsm_observer_remove(db->store->lsm, &j.observer);
    cr_assert_eq(j.wrong, 0, "%u reads of committed transactions were out of date", j.wrong);
    cr_assert(j.reports == commits && commits > 0, "%u of %u commits", j.reports, commits);
    for (uint8_t k = 0; k < KEYS; k++)
        cr_assert_eq(value_of(db, k, NULL, &r), j.values[k]);
    kv_result_free(&r);
    OK(kv_close(db));
}

Test(api_txn_threads, serializable_in_memory, TAGS(clock))
{
    run(NULL, 1500, 0);
}

Test(api_txn_threads, serializable_while_writes_wait_for_syncs, TAGS(clock))
{
    char path[200];

    kvt_tmpdir(path, sizeof path);
    run(path, 500, 8);
    kvt_rmtree(path);
}
