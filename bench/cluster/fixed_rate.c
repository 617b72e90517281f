/*
 * Sends requests at a fixed rate; see the header for the contract.
 */
#include "cluster/fixed_rate.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/temp_store.h"
#include "system/base/base.h"

#define NS_PER_S      KVI_SECOND_NS
#define FLOOD_TICK_NS (4 * KVI_MS_NS) /* each wake-up takes a processor from the nodes */

typedef struct fixed_rate_worker {
    kv *db;
    const load *load;
    unsigned index; /* index among the in_flight threads */
    uint64_t begin_ns;
    pthread_t thread;
    kv_result result;
    unsigned char value[LOAD_VALUE_MAX], scratch[LOAD_VALUE_MAX];
    load_outcome out;
} fixed_rate_worker;

/** Executes the i-th request. Returns whether it succeeded. */
static bool request(fixed_rate_worker *r, uint64_t i)
{
    const load *l = r->load;
    uint64_t number = l->base + record_random(l->seed, l->first + i) % l->keys;
    char key[RECORD_KEY_LEN];
    kv_op op = KV_OP_INIT;
    record_key(key, number);
    op.timeout_ms = l->timeout_ms;
    bool put = l->put && i % 2 == 0;
    int err;
    if (put) {
        op.flags = KV_OVERWRITE;
        record_value(r->value, l->value_size, l->seed, number);
        err = kv_put(r->db, key, sizeof key, r->value, l->value_size, &op, NULL);
    } else {
        err = kv_get(r->db, key, sizeof key, &op, &r->result);
    }
    bool right =
        err == KV_OK && (put || record_is_value(r->result.values[0].data, r->result.values[0].len,
                                                r->scratch, l->value_size, l->seed, number));
    if (!right && r->out.failed++ == 0)
        snprintf(r->out.error, sizeof r->out.error, "%s of record %llu: %s: %s",
                 put ? "a put" : "a get", (unsigned long long)number, kv_strerror(err),
                 err == KV_OK ? "a value is wrong" : kv_error_detail());
    return right;
}

static void *row(void *user)
{
    fixed_rate_worker *r = user;
    const load *l = r->load;
    for (uint64_t i = r->index;; i += l->in_flight) {
        uint64_t due = r->begin_ns + i * NS_PER_S / l->rate;
        if (due >= r->begin_ns + l->run_ns)
            break;
        clock_sleep_until(due);
        if (!request(r, i))
            continue;
        uint64_t now = clock_ns();
        latency_add(&r->out.latency, now - due);
        r->out.ops++;
        r->out.all++;
        r->out.ns = now - r->begin_ns;
    }
    return NULL;
}

static int run_threads(kv *db, const load *l, load_outcome *out)
{
    fixed_rate_worker *rowers = calloc(l->in_flight, sizeof *rowers);
    unsigned started = 0;
    if (rowers == NULL)
        return KV_ENOMEM;
    uint64_t begin = clock_ns();
    while (started < l->in_flight) {
        fixed_rate_worker *r = &rowers[started];
        *r = (fixed_rate_worker){
            .db = db, .load = l, .index = started, .begin_ns = begin, .result = KV_RESULT_INIT};
        if (pthread_create(&r->thread, NULL, row, r) != 0)
            break;
        started++;
    }
    for (unsigned i = 0; i < started; i++) {
        pthread_join(rowers[i].thread, NULL);
        kv_result_free(&rowers[i].result);
        load_outcome_merge(out, &rowers[i].out);
    }
    int err = started == l->in_flight ? KV_OK : KV_ENOMEM;
    free(rowers);
    return err;
}

/* ---- a flood ---------------------------------------------------------------------------- */

typedef struct flood {
    kv *db;
    const load *load;
    load_outcome *out;          /* of the store's thread, while puts are in progress */
    uint64_t from_ns, until_ns; /* of the measurement */
    shuffle order;              /* of the records, as in any other load */
    atomic_uint in_progress;
} flood;

typedef struct flood_put {
    flood *flood;
    uint64_t begun_ns;
} flood_put;

static void put_ended(void *user, uint64_t ticket, int err, const kv_result *result)
{
    flood_put *p = user;
    flood *f = p->flood;
    uint64_t now = clock_ns();
    (void)ticket;
    (void)result;
    f->out->all += err == KV_OK;
    if (err == KV_OK && now >= f->from_ns && now < f->until_ns) {
        latency_add(&f->out->latency, now - p->begun_ns);
        f->out->ops++;
    }
    if (err != KV_OK && err != KV_EBUSY && f->out->failed++ == 0)
        snprintf(f->out->error, sizeof f->out->error, "%s: %s", kv_strerror(err),
                 kv_error_detail());
    free(p);
    f->in_progress--;
}

static int submit_put(flood *f, uint64_t i, uint64_t now)
{
    const load *l = f->load;
    uint64_t number = l->base + shuffle_at(&f->order, (l->first + i) % l->keys);
    unsigned char value[LOAD_VALUE_MAX];
    char key[RECORD_KEY_LEN];
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    flood_put *p = malloc(sizeof *p);
    if (p == NULL)
        return KV_ENOMEM;
    *p = (flood_put){f, now};
    record_key(key, number);
    record_value(value, l->value_size, l->seed, number);
    op.flags = KV_OVERWRITE;
    q.op = &op;
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){key, sizeof key};
    q.value = (kv_slice){value, l->value_size};
    f->in_progress++;
    int err = kv_submit(f->db, &q, put_ended, p, NULL);
    if (err != KV_OK) {
        f->in_progress--;
        free(p);
    }
    return err;
}

/** After a refusal the other puts of that tick are given up too, so that making them takes no
 *  processor from the nodes. */
static int run_flood(kv *db, const load *l, load_outcome *out)
{
    uint64_t now = clock_ns(), sent = 0;
    flood f = {
        db, l, out, now + l->warm_ns, now + l->warm_ns + l->run_ns, shuffle_make(l->count, l->seed),
        0};
    int err = KV_OK;
    for (; now < f.until_ns && (err == KV_OK || err == KV_EBUSY); now = clock_ns()) {
        err = KV_OK;
        for (uint64_t i = 0; err == KV_OK && i <= l->rate * FLOOD_TICK_NS / NS_PER_S; i++) {
            err = submit_put(&f, sent, now);
            sent += err == KV_OK;
        }
        clock_sleep_until(now + FLOOD_TICK_NS);
    }
    while (f.in_progress > 0)
        clock_sleep_until(clock_ns() + FLOOD_TICK_NS);
    out->ns = l->run_ns;
    return err == KV_EBUSY ? KV_OK : err;
}

int fixed_rate_run(kv *db, const load *l, load_outcome *out)
{
    return l->floods ? run_flood(db, l, out) : run_threads(db, l, out);
}
