/*
 * Transactions of two gets and two puts, and the search for the sequencer.
 *
 * As in node.c, the whole load runs in callbacks on the store's thread. Both gets of a transaction
 * are submitted together. Its puts only fill a buffer, so the callbacks can make them directly.
 */
#include "cluster/serializable.h"

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/commits/commit_log.h"
#include "cluster/node/node.h"
#include "common/temp_store.h"

#define KEYS 2u

typedef struct run run;

typedef struct slot {
    run *run;
    kv_txn *txn;
    uint64_t numbers[KEYS], begun_ns;
    unsigned answers; /* to the gets, which end in their order */
    unsigned char values[KEYS][LOAD_VALUE_MAX];
} slot;

struct run {
    kv *db;
    const load *load;
    meter meter;
    unsigned in_flight; /* submitted requests */
    sem_t over;
    slot slots[LOAD_IN_FLIGHT_MAX];
};

/** Runs `done` on the store's thread, as the callback of a get. Then waits for `over`. */
static int run_on_store_thread(kv *db, kv_done_fn *done, void *user, sem_t *over)
{
    const kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .key = {"first", 5}};
    sem_init(over, 0, 0);
    int err = kv_submit(db, &q, done, user, NULL);
    while (err == KV_OK && sem_wait(over) != 0)
        continue;
    sem_destroy(over);
    return err;
}

/* ---- transactions ----------------------------------------------------------------------- */

static kv_done_fn got, committed;

static kv_slice bytes_of(kv_value value)
{
    return (kv_slice){value.data, value.len};
}

/** Returns whether err is KV_OK. Otherwise the transaction has failed, which ends the load. */
static bool check(slot *s, int err)
{
    char error[LOAD_ERROR_MAX];
    if (err == KV_OK)
        return true;
    snprintf(error, sizeof error, "%s: %s", kv_strerror(err), kv_error_detail());
    meter_done(&s->run->meter, s->begun_ns, clock_ns(), error);
    return false;
}

static void submit(slot *s, uint8_t call, kv_slice key, kv_done_fn *done)
{
    const kv_op op = {.size = sizeof op, .txn = s->txn};
    const kv_request q = {.size = sizeof q, .call = call, .key = key, .op = &op};
    s->run->in_flight += check(s, kv_submit(s->run->db, &q, done, s, NULL));
}

static void request_ended(run *r)
{
    if (--r->in_flight == 0)
        sem_post(&r->over);
}

static void begin_attempt(slot *s)
{
    char key[RECORD_KEY_LEN];
    s->answers = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        record_key(key, s->numbers[i]);
        submit(s, KV_REQUEST_GET, (kv_slice){key, sizeof key}, got);
    }
}

static void begin_next(slot *s, uint64_t now)
{
    if (!meter_next(&s->run->meter, &s->numbers[0]))
        return;
    s->numbers[1] = meter_partner(&s->run->meter, s->numbers[0]);
    s->begun_ns = now;
    begin_attempt(s);
}

static void write_and_commit(slot *s)
{
    const kv_op op = {.size = sizeof op, .txn = s->txn};
    const run *r = s->run;
    char key[RECORD_KEY_LEN];
    for (unsigned i = 0; i < KEYS; i++) {
        record_key(key, s->numbers[i]);
        if (!check(s, kv_put(r->db, key, sizeof key, s->values[i], r->load->value_size, &op, NULL)))
            return;
    }
    submit(s, KV_REQUEST_COMMIT, (kv_slice){NULL, 0}, committed);
}

static void got(void *user, uint64_t, int err, const kv_result *result)
{
    slot *s = user;
    run *r = s->run;
    const kv_slice old = err == KV_OK ? bytes_of(result->values[0]) : (kv_slice){NULL, 0};
    unsigned i = s->answers++;
    if (check(s, err == KV_ENOTFOUND ? KV_OK : err) &&
        !load_increment(r->load, s->numbers[i], old, s->values[i]))
        meter_done(&r->meter, s->begun_ns, clock_ns(), "a value is wrong");
    if (s->answers == KEYS && r->meter.out->failed == 0)
        write_and_commit(s);
    request_ended(r);
}

static void committed(void *user, uint64_t, int err, const kv_result *)
{
    slot *s = user;
    if (err == KV_ECONFLICT) {
        begin_attempt(s);
    } else if (check(s, err)) {
        uint64_t now = clock_ns();
        meter_done(&s->run->meter, s->begun_ns, now, NULL);
        begin_next(s, now);
    }
    request_ended(s->run);
}

static void begin_all(void *user, uint64_t, int, const kv_result *)
{
    run *r = user;
    r->in_flight = 1;
    for (unsigned i = 0; i < r->load->in_flight; i++)
        begin_next(&r->slots[i], clock_ns());
    request_ended(r);
}

static int read_sum(kv *db, const load *l, uint64_t *sum)
{
    char from[RECORD_KEY_LEN], to[RECORD_KEY_LEN];
    const kv_range range = {
        .size = sizeof range, .from = {from, sizeof from}, .to = {to, sizeof to}};
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it;
    record_key(from, l->base);
    record_key(to, l->base + l->count);
    int err = kv_iter_open(db, &range, &it);
    if (err != KV_OK)
        return err;
    while ((err = kv_iter_next(it, &e)) == KV_OK)
        *sum += load_counter_in(bytes_of(e.value));
    kv_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

int serializable_transact(kv *db, const load *l, load_outcome *out)
{
    run *r = calloc(1, sizeof *r);
    int err = KV_OK;
    if (r == NULL)
        return KV_ENOMEM;
    r->db = db;
    r->load = l;
    for (unsigned i = 0; err == KV_OK && i < l->in_flight; i++) {
        r->slots[i].run = r;
        err = kv_txn_new(db, &r->slots[i].txn);
    }
    meter_start(&r->meter, l, out);
    if (err == KV_OK)
        err = run_on_store_thread(db, begin_all, r, &r->over);
    meter_stop(&r->meter);
    for (unsigned i = 0; i < l->in_flight; i++)
        kv_txn_free(r->slots[i].txn);
    free(r);
    return err == KV_OK ? read_sum(db, l, &out->counter) : err;
}

/* ---- the sequencer ---------------------------------------------------------------------- */

typedef struct search {
    kv *db;
    bool is_sequencer;
    sem_t over;
} search;

/* No public call names the sequencer, so this asks the log, on the thread that owns it. */
static void note_sequencer(void *user, uint64_t, int, const kv_result *)
{
    search *s = user;
    kvi_node *n = s->db->store->node;
    s->is_sequencer = kvi_commit_log_stats_of(kvi_node_commit_log(n)).sequencer == kvi_node_id(n);
    sem_post(&s->over);
}

int serializable_is_sequencer(kv *db, bool *out)
{
    search s = {.db = db};
    int err = run_on_store_thread(db, note_sequencer, &s, &s.over);
    *out = s.is_sequencer;
    return err;
}
