/*
 * Opens the accounts, makes the transfers and checks the balances; see the header for the contract.
 */
#include "engines/transfers.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FIRST_BALANCE 1000
#define AMOUNT_MAX    100u
#define BATCH         1000u   /* accounts that are opened by one write */
#define ATTEMPTS_MAX  100000u /* of one transfer */

typedef struct payment {
    uint64_t from, to;
    int64_t amount;
} payment;

static uint64_t count_of(const engine_job *job, const engine_amount *e)
{
    return job->row.kind == ENGINE_TRANSFER_SYNC ? e->sync_records : e->reads;
}

/** Returns the i-th transfer. There are at least two accounts. */
static payment payment_at(const engine_store *s, uint64_t i)
{
    uint64_t from = record_random(s->seed, 3 * i) % s->records;
    uint64_t distance = 1 + record_random(s->seed, 3 * i + 1) % (s->records - 1);
    uint64_t amount = 1 + record_random(s->seed, 3 * i + 2) % AMOUNT_MAX;
    return (payment){from, (from + distance) % s->records, (int64_t)amount};
}

static bool has_balance(const engine_store *s, uint64_t account, int64_t expected)
{
    char key[RECORD_KEY_LEN];
    kv_slice value;
    int64_t balance = 0;
    record_key(key, account);
    int err = s->ops->get(s->sessions[0], engine_key(key), &value);
    if (err == KV_OK)
        err = engine_balance_after(value, 0, &balance);
    if (err != KV_OK)
        fprintf(stderr, "kv_bench: %s: account %" PRIu64 ": %s\n", s->ops->name, account,
                kv_strerror(err));
    else if (balance != expected)
        fprintf(stderr,
                "kv_bench: %s: account %" PRIu64 " has %" PRId64 " instead of %" PRId64 "\n",
                s->ops->name, account, balance, expected);
    return err == KV_OK && balance == expected;
}

/** Checks that the balances are those after the first `count` transfers. */
static bool check_balances(engine_store *s, uint64_t count)
{
    int64_t *gains = calloc((size_t)s->records, sizeof *gains);
    if (gains == NULL) {
        fprintf(stderr, "kv_bench: out of memory\n");
        return false;
    }
    for (uint64_t i = 0; i < count; i++) {
        payment p = payment_at(s, i);
        gains[p.from] -= p.amount;
        gains[p.to] += p.amount;
    }
    bool ok = engine_store_sessions(s, 1);
    for (uint64_t i = 0; ok && i < s->records; i++)
        ok = has_balance(s, i, FIRST_BALANCE + gains[i]);
    engine_store_end_sessions(s);
    free(gains);
    return ok;
}

static int open_accounts(team_member *m, uint64_t batch)
{
    static const int64_t balance = FIRST_BALANCE;
    const engine_store *s = ((const engine_job *)m->work->context)->store;
    void *session = s->sessions[m->index];
    for (uint64_t i = batch * BATCH; i < (batch + 1) * BATCH && i < s->records; i++) {
        char key[RECORD_KEY_LEN];
        record_key(key, i);
        int err = s->ops->batch_put(session, engine_key(key), (kv_slice){&balance, sizeof balance});
        if (err != KV_OK)
            return err;
    }
    return s->ops->batch_commit(session);
}

bool engine_transfers_prepare(engine_job *job, const engine_amount *e)
{
    static team_outcome ignored;
    engine_store *s = job->store;
    uint64_t ns;
    if (!engine_store_begin(s, job->row.kind == ENGINE_TRANSFER_SYNC))
        return false;
    s->records = e->records;
    return engine_job_run(job, open_accounts, (s->records + BATCH - 1) / BATCH, true, 1,
                          &ignored) &&
           engine_store_settle(s, &ns) && check_balances(s, 0);
}

static int pay(team_member *m, uint64_t i)
{
    engine_job *job = m->work->context;
    const engine_store *s = job->store;
    payment p = payment_at(s, i);
    engine_transfer t = {.changes = {-p.amount, p.amount}};
    record_key(t.keys[0], p.from);
    record_key(t.keys[1], p.to);
    for (unsigned attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        int err = s->ops->transfer(s->sessions[m->index], &t);
        if (err != KV_ECONFLICT)
            return err;
        atomic_fetch_add(&job->conflicts, 1);
    }
    return KV_ECONFLICT;
}

bool engine_transfers_run(engine_job *job, const engine_amount *e, engine_outcome *out)
{
    bool ok = engine_job_run(job, pay, count_of(job, e), true, job->row.threads, &out->team);
    out->conflicts = atomic_load(&job->conflicts);
    return ok;
}

bool engine_transfers_verify(engine_job *job, const engine_amount *e)
{
    engine_store *s = job->store;
    return engine_store_close(s) && engine_store_open(s) && check_balances(s, count_of(job, e));
}
