/*
 * Makes etcd's messages (api/etcdserverpb/rpc.proto) and checks its answers.
 *
 * Counters and transactions have the optimistic form of etcd's own client, with the fewest round
 * trips. One Txn reads all keys. A second one writes them if their mod revisions are unchanged, and
 * otherwise reads them again for the next attempt.
 */
#include "cluster/etcd_client.h"

#include <stdlib.h>
#include <string.h>

#include "cluster/grpc.h"
#include "common/temp_store.h"
#include "system/base/base.h"

#define ASK_MS   3000
#define PAUSE_NS KVI_MS_NS /* after a failure, so that refusals do not take the CPU from etcd */

/* The numbers of the fields. */
enum { PUT_KEY = 1, PUT_VALUE = 2 };
enum { RANGE_KEY = 1, RANGE_END = 2, RANGE_ANSWER_PAIRS = 2 };
enum { PAIR_MOD_REVISION = 3, PAIR_VALUE = 5 };
enum { COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_MOD_REVISION = 6 };
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3 };
enum { TXN_ANSWER_SUCCEEDED = 2, TXN_ANSWER_OPS = 3 };
enum { OP_RANGE = 1, OP_PUT = 2 };
enum { STATUS_HEADER = 1, STATUS_LEADER = 4, HEADER_MEMBER = 2 };

#define TARGET_MOD 2 /* the value of COMPARE_TARGET for a mod revision */

#define METHOD_PUT    "/etcdserverpb.KV/Put"
#define METHOD_RANGE  "/etcdserverpb.KV/Range"
#define METHOD_TXN    "/etcdserverpb.KV/Txn"
#define METHOD_STATUS "/etcdserverpb.Maintenance/Status"

typedef struct driver driver;

typedef struct slot {
    grpc_call call;
    driver *driver;
    uint64_t numbers[2], begun_ns;
    bool writes; /* the Txn in flight is the second one */
} slot;

struct driver {
    grpc_channel *channel;
    const load *load;
    unsigned keys; /* of a Txn; 0: the load has none */
    meter meter;
    slot slots[LOAD_IN_FLIGHT_MAX];
};

/* ---- messages --------------------------------------------------------------------------- */

static void add_key(protobuf *m, unsigned field, uint64_t number)
{
    char key[RECORD_KEY_LEN];
    record_key(key, number);
    protobuf_add_bytes(m, field, key, sizeof key);
}

/** Adds a put to a branch of a Txn, or a get if value is NULL. */
static void add_op(protobuf *m, unsigned branch, uint64_t number, const void *value, size_t len)
{
    size_t op = protobuf_open(m, branch);
    size_t request = protobuf_open(m, value != NULL ? OP_PUT : OP_RANGE);
    add_key(m, value != NULL ? PUT_KEY : RANGE_KEY, number);
    if (value != NULL)
        protobuf_add_bytes(m, PUT_VALUE, value, len);
    protobuf_close(m, request);
    protobuf_close(m, op);
}

static void add_comparison(protobuf *m, uint64_t number, uint64_t revision)
{
    size_t compare = protobuf_open(m, TXN_COMPARE);
    protobuf_add_number(m, COMPARE_TARGET, TARGET_MOD);
    add_key(m, COMPARE_KEY, number);
    protobuf_add_number(m, COMPARE_MOD_REVISION, revision);
    protobuf_close(m, compare);
}

/* ---- a load ----------------------------------------------------------------------------- */

static void begin_next(slot *s, uint64_t now)
{
    driver *d = s->driver;
    const load *l = d->load;
    protobuf *m = &s->call.request;
    unsigned char value[LOAD_VALUE_MAX];
    const char *method = d->keys > 0 ? METHOD_TXN : l->put ? METHOD_PUT : METHOD_RANGE;
    if (!meter_next(&d->meter, &s->numbers[0]))
        return;
    s->begun_ns = now;
    s->writes = false;
    m->len = 0;
    if (l->transacts)
        s->numbers[1] = meter_partner(&d->meter, s->numbers[0]);
    for (unsigned i = 0; i < d->keys; i++)
        add_op(m, TXN_SUCCESS, s->numbers[i], NULL, 0);
    if (d->keys == 0)
        add_key(m, l->put ? PUT_KEY : RANGE_KEY, s->numbers[0]);
    if (d->keys == 0 && l->put) {
        record_value(value, l->value_size, l->seed, s->numbers[0]);
        protobuf_add_bytes(m, PUT_VALUE, value, l->value_size);
    }
    grpc_begin(d->channel, &s->call, method, l->timeout_ms);
}

/** Begins the Txn that increments what the last one has read. Returns false if that is wrong. */
static bool begin_writes(slot *s)
{
    const driver *d = s->driver;
    protobuf *m = &s->call.request;
    kv_slice rest = s->call.answer;
    unsigned char value[LOAD_VALUE_MAX];
    m->len = 0;
    for (unsigned i = 0; i < d->keys; i++) {
        kv_slice range = protobuf_bytes(protobuf_next(&rest, TXN_ANSWER_OPS), OP_RANGE);
        kv_slice pair = protobuf_bytes(range, RANGE_ANSWER_PAIRS);
        if (range.data == NULL ||
            !load_increment(d->load, s->numbers[i], protobuf_bytes(pair, PAIR_VALUE), value))
            return false;
        add_comparison(m, s->numbers[i], protobuf_number(pair, PAIR_MOD_REVISION));
        add_op(m, TXN_SUCCESS, s->numbers[i], value, d->load->value_size);
        add_op(m, TXN_FAILURE, s->numbers[i], NULL, 0);
    }
    s->writes = true;
    grpc_begin(d->channel, &s->call, METHOD_TXN, d->load->timeout_ms);
    return true;
}

static bool has_value(const slot *s)
{
    const load *l = s->driver->load;
    unsigned char scratch[LOAD_VALUE_MAX];
    kv_slice value = protobuf_bytes(protobuf_bytes(s->call.answer, RANGE_ANSWER_PAIRS), PAIR_VALUE);
    return record_is_value(value.data, value.len, scratch, l->value_size, l->seed, s->numbers[0]);
}

static void answered(grpc_call *call)
{
    slot *s = KVI_CONTAINER_OF(call, slot, call);
    driver *d = s->driver;
    const char *error = NULL;
    if (call->error[0] != '\0') {
        error = call->error;
    } else if (d->keys > 0 && !(s->writes && protobuf_number(call->answer, TXN_ANSWER_SUCCEEDED))) {
        if (begin_writes(s))
            return;
        error = "a value is wrong";
    } else if (!d->load->put && !has_value(s)) {
        error = "a value is wrong or missing";
    }
    meter_done(&d->meter, s->begun_ns, clock_ns(), error);
    if (error != NULL)
        clock_sleep_until(d->meter.now_ns + PAUSE_NS);
    begin_next(s, clock_ns());
}

void etcd_drive(unsigned port, const load *l, load_outcome *out)
{
    driver *d = calloc(1, sizeof *d);
    if (d == NULL || (d->channel = grpc_connect(port)) == NULL) {
        *out = (load_outcome){.failed = 1, .error = "the client cannot connect"};
        free(d);
        return;
    }
    d->load = l;
    d->keys = l->transacts ? 2 : l->counts ? 1 : 0;
    meter_start(&d->meter, l, out);
    for (unsigned i = 0; i < l->in_flight; i++) {
        d->slots[i].driver = d;
        d->slots[i].call.done = answered;
        begin_next(&d->slots[i], clock_ns());
    }
    while (grpc_turn(d->channel))
        continue;
    if (grpc_has_failed(d->channel))
        meter_done(&d->meter, 0, clock_ns(), "the connection has failed");
    meter_stop(&d->meter);
    grpc_close(d->channel);
    free(d);
}

/* ---- single requests -------------------------------------------------------------------- */

/** Returns the channel that keeps the answer, or NULL if the call has failed. */
static grpc_channel *ask(unsigned port, const char *method, grpc_call *call)
{
    grpc_channel *ch = grpc_connect(port);
    if (ch == NULL)
        return NULL;
    grpc_begin(ch, call, method, ASK_MS);
    while (grpc_turn(ch))
        continue;
    if (call->answer.data != NULL)
        return ch;
    grpc_close(ch);
    return NULL;
}

bool etcd_serves(unsigned port)
{
    grpc_call call = {};
    protobuf_add_bytes(&call.request, PUT_KEY, "first", 5);
    grpc_channel *ch = ask(port, METHOD_PUT, &call);
    bool serves = ch != NULL;
    grpc_close(ch);
    return serves;
}

bool etcd_is_leader(unsigned port)
{
    grpc_call call = {};
    grpc_channel *ch = ask(port, METHOD_STATUS, &call);
    uint64_t own = protobuf_number(protobuf_bytes(call.answer, STATUS_HEADER), HEADER_MEMBER);
    bool leads = own != 0 && own == protobuf_number(call.answer, STATUS_LEADER);
    grpc_close(ch);
    return leads;
}

bool etcd_read_sum(unsigned port, const load *l, uint64_t *sum)
{
    grpc_call call = {};
    add_key(&call.request, RANGE_KEY, l->base);
    add_key(&call.request, RANGE_END, l->base + l->count);
    grpc_channel *ch = ask(port, METHOD_RANGE, &call);
    if (ch == NULL)
        return false;
    *sum = 0;
    for (kv_slice pair; (pair = protobuf_next(&call.answer, RANGE_ANSWER_PAIRS)).data != NULL;)
        *sum += load_counter_in(protobuf_bytes(pair, PAIR_VALUE));
    grpc_close(ch);
    return true;
}
