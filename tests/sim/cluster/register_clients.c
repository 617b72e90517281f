/*
 * Clients of a strong keyspace; see the header.
 */
#include "sim/cluster/register_clients.h"

#include <stdio.h>
#include <string.h>

#include "sim/sim_history.h"
#include "system/base/check.h"

static bool chance(kvt_register_clients *c, unsigned percent)
{
    return kvt_rng_below(&c->rng, 100) < percent;
}

static unsigned draw(kvt_register_clients *c, unsigned n)
{
    return (unsigned)kvt_rng_below(&c->rng, n);
}

static void end(kvt_register_client *one, int err, const kv_result *result)
{
    int recorded = kv_history_end(one->all->history, one->operation, err, result, 0);

    KVI_ASSERT(recorded == KV_OK);
    one->busy = false;
}

bool kvt_register_client_end(kvt_register_client *one, int err, const kv_result *result)
{
    bool known = err == KV_OK || err == KV_ENOTFOUND, definite = known || err == KV_ECONFLICT;

    end(one, err, result);
    one->all->answered += definite;
    one->context_len = 0;
    if (known && result->context.len <= sizeof one->context) {
        memcpy(one->context, result->context.data, result->context.len);
        one->context_len = result->context.len;
    }
    return definite;
}

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket;
    (void)kvt_register_client_end(user, err, result);
}

/* Draws the time to live of a put; 0: none. The value may then end at any time after the put has
 * begun. A history has no values that expire, but it has deletes with an unknown outcome. The
 * search for an order takes longer with each of them, so there are few, and all for one key. */
static uint64_t draw_ttl(kvt_register_client *one, kv_slice key)
{
    kvt_register_clients *c = one->all;
    kv_op op = KV_OP_INIT;
    kv_request q = KV_REQUEST_INIT;
    uint64_t operation;
    int err;

    if (one->key % KVT_REGISTER_KEYS != KVT_REGISTER_EXPIRING || !chance(c, 10))
        return 0;
    if (one->key > c->expiring_key) {
        c->expiring_key = one->key;
        c->expiries = 0;
    }
    if (one->key < c->expiring_key || c->expiries == KVT_REGISTER_EXPIRIES)
        return 0;
    c->expiries++;
    op.condition = KV_IF_PRESENT;
    q.call = KV_REQUEST_DELETE;
    q.key = key;
    q.op = &op;
    err = kv_history_begin(c->history, &q, 0, &operation);
    KVI_ASSERT(err == KV_OK);
    return 1 + draw(c, 1u << draw(c, 13));
}

/* A client that has just read or written a key often goes on with the context. */
void kvt_register_client_begin(kvt_register_client *one, kvt_register_request *out)
{
    kvt_register_clients *c = one->all;
    unsigned kind = one->only_gets ? 0 : draw(c, 100);
    kv_request *q = &out->request;
    kv_op *op = &out->op;
    int err;

    *out = (kvt_register_request){KV_REQUEST_INIT, KV_OP_INIT, "", ""};
    if (one->context_len == 0 || chance(c, 30)) {
        one->key = (unsigned)(c->sent / KVT_REGISTER_TURN) * KVT_REGISTER_KEYS +
                   draw(c, KVT_REGISTER_KEYS);
        one->context_len = 0;
    }
    q->key = (kv_slice){out->key, (size_t)snprintf(out->key, sizeof out->key, "k%u", one->key)};
    q->call = kind < 45 ? KV_REQUEST_GET : kind < 55 ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
    q->op = op;
    op->timeout_ms = 500 + draw(c, 2000);
    if (q->call == KV_REQUEST_PUT)
        q->value = (kv_slice){out->value, (size_t)snprintf(out->value, sizeof out->value, "%llu",
                                                           (unsigned long long)c->sent)};
    if (q->call != KV_REQUEST_GET && one->context_len > 0)
        op->context = (kv_slice){one->context, one->context_len};
    else if (q->call != KV_REQUEST_GET)
        op->condition = (uint8_t)draw(c, 3);
    err = kv_history_begin(c->history, q, 0, &one->operation);
    KVI_ASSERT(err == KV_OK);
    if (q->call == KV_REQUEST_PUT)
        op->ttl_ms = draw_ttl(one, q->key);
    c->sent++;
    one->busy = true;
}

static void ask(kvt_register_client *one, kv *space)
{
    kvt_register_request q;
    int err;

    kvt_register_client_begin(one, &q);
    err = kv_submit(space, &q.request, answered, one, NULL);
    if (err)
        end(one, err, NULL);
}

void kvt_register_clients_ask(kvt_register_clients *c, kv *const *spaces)
{
    for (unsigned i = 0; i < KVT_REGISTER_CLIENTS; i++)
        if (!c->clients[i].busy && spaces[c->clients[i].machine])
            ask(&c->clients[i], spaces[c->clients[i].machine]);
}

bool kvt_register_clients_busy(const kvt_register_clients *c)
{
    bool busy = false;

    for (unsigned i = 0; i < KVT_REGISTER_CLIENTS; i++)
        busy = busy || c->clients[i].busy;
    return busy;
}

const char *kvt_register_clients_check(kvt_register_clients *c)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    int err = kv_history_check(c->history, &report);

    if (err == KV_ECONFLICT && report.text)
        return report.text;
    return err ? kv_error_detail() : NULL;
}

void kvt_register_clients_init(kvt_register_clients *c, uint64_t seed, unsigned machines)
{
    int err;

    memset(c, 0, sizeof *c);
    kvt_rng_init(&c->rng, seed);
    for (unsigned i = 0; i < KVT_REGISTER_CLIENTS; i++)
        c->clients[i] = (kvt_register_client){.all = c, .machine = i % machines};
    err = kv_history_new(&c->history);
    KVI_ASSERT(err == KV_OK);
    kvi_history_set_strong(c->history);
}

void kvt_register_clients_deinit(kvt_register_clients *c)
{
    kv_history_free(c->history);
}
