/*
 * A member or client of a KV_SERIALIZABLE cluster as a process of its own; see node_program.h. Its
 * threads make the calls on data (serial_protocol.h). `make upgrade` also builds it with the last
 * release, so it links only with the public functions of libkv.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "integration/processes/node_program.h"
#include "integration/processes/serial_protocol.h"

#define TEXT_MAX 32u
#define SLOT     "k" /* the prefixes of keys */
#define RECEIPT  "receipt/"
#define ROW      "row/"

/** While its thread runs, only that uses a client. */
typedef struct client {
    pthread_t thread;
    bool has_thread;
    kv *spaces[SERIAL_SPACES];
    kv_txn *txn;
    kv_snap *snapshot;
    serial_step step;
    serial_outcome outcome;
    procs_answer answer;
} client;

typedef int entry_fn(client *c, unsigned space, uint32_t index, const kv_value *value);

static client clients[SERIAL_CLIENTS];

/* --- keys and values -------------------------------------------------------------------------- */

static kv_slice key_of(char text[TEXT_MAX], const char *prefix, uint32_t index)
{
    return (kv_slice){text, (size_t)snprintf(text, TEXT_MAX, "%s%010u", prefix, index)};
}

/** Returns the decimal number in these bytes, or -1 if they are something else. */
static int64_t number_of(const void *data, size_t len)
{
    char text[TEXT_MAX] = "", *end;
    int64_t number;

    if (len == 0 || len >= sizeof text)
        return -1;
    memcpy(text, data, len);
    number = strtoll(text, &end, 10);
    return end == text + len ? number : -1;
}

static void make_row(uint64_t row[SERIAL_ROW_BYTES / 8], uint32_t index, uint32_t version)
{
    uint64_t seed = serial_row_digest(index, version);

    row[0] = version;
    for (unsigned i = 1; i < SERIAL_ROW_BYTES / 8; i++)
        row[i] = kvi_mix64(seed + i);
}

static kv_op op_of(const client *c)
{
    return (kv_op){.size = sizeof(kv_op),
                   .timeout_ms = c->step.timeout_ms,
                   .snapshot = c->snapshot,
                   .txn = c->txn};
}

/* --- reads ------------------------------------------------------------------------------------ */

static int see_slot(client *c, unsigned space, uint32_t key, const kv_value *value)
{
    int64_t number = number_of(value->data, value->len);

    c->outcome.seen[space * SERIAL_KEYS + key] = number;
    return number > 0 ? KV_OK : SERIAL_GARBAGE;
}

static int see_receipt(client *c, unsigned, uint32_t id, const kv_value *)
{
    c->outcome.receipts[id / 8] |= (uint8_t)(1u << id % 8);
    return KV_OK;
}

static int see_row(client *c, unsigned, uint32_t index, const kv_value *value)
{
    uint64_t row[SERIAL_ROW_BYTES / 8], version;

    if (value->len != sizeof row)
        return SERIAL_GARBAGE;
    memcpy(&version, value->data, sizeof version);
    make_row(row, index, (uint32_t)version);
    c->outcome.digest += serial_row_digest(index, (uint32_t)version);
    return memcmp(row, value->data, sizeof row) == 0 ? KV_OK : SERIAL_GARBAGE;
}

/** Passes the keys low <= index < high of a prefix to `see`, and checks their order. */
static int scan(client *c, unsigned space, const char *prefix, uint32_t low, uint32_t high,
                entry_fn *see)
{
    char from[TEXT_MAX], to[TEXT_MAX];
    const kv_range range = {.size = sizeof range,
                            .from = key_of(from, prefix, low),
                            .to = key_of(to, prefix, high),
                            .snapshot = c->snapshot,
                            .txn = c->txn};
    const size_t skip = strlen(prefix);
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it = NULL;
    int err = kv_iter_open(c->spaces[space], &range, &it);

    if (!err && c->step.reverse)
        err = kv_iter_seek_last(it);
    while (!err && (err = (c->step.reverse ? kv_iter_prev : kv_iter_next)(it, &e)) == KV_OK) {
        int64_t index =
            e.key.len > skip ? number_of((const char *)e.key.data + skip, e.key.len - skip) : -1;

        err = index >= low && index < high ? see(c, space, (uint32_t)index, &e.value)
                                           : SERIAL_GARBAGE;
        if (c->step.reverse)
            high = (uint32_t)index;
        else
            low = (uint32_t)index + 1;
    }
    kv_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int get(client *c, unsigned slot)
{
    char text[TEXT_MAX];
    const kv_slice key = key_of(text, SLOT, slot % SERIAL_KEYS);
    const kv_op op = op_of(c);
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(c->spaces[slot / SERIAL_KEYS], key.data, key.len, &op, &r);

    if (!err)
        err = see_slot(c, slot / SERIAL_KEYS, slot % SERIAL_KEYS, r.values);
    kv_result_free(&r);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int audit(client *c)
{
    int err = scan(c, 0, RECEIPT, 0, SERIAL_IDS, see_receipt);

    for (unsigned space = 0; !err && space < SERIAL_SPACES; space++)
        err = scan(c, space, SLOT, 0, SERIAL_KEYS, see_slot);
    return err;
}

/* --- writes ----------------------------------------------------------------------------------- */

/** Puts a value, or deletes the key if that is empty. batch: NULL, or where the write goes. */
static int write_key(client *c, kv_batch *batch, kv *db, kv_slice key, kv_slice value)
{
    const kv_op op = op_of(c);
    int err;

    if (!batch)
        return value.len > 0 ? kv_put(db, key.data, key.len, value.data, value.len, &op, NULL)
                             : kv_delete(db, key.data, key.len, &op, NULL);
    err = kv_batch_use(batch, db);
    if (err)
        return err;
    return value.len > 0 ? kv_batch_put(batch, key.data, key.len, value.data, value.len, NULL)
                         : kv_batch_delete(batch, key.data, key.len);
}

static int write_slot(client *c, kv_batch *batch, unsigned slot)
{
    char key[TEXT_MAX], text[TEXT_MAX];
    long long value = c->step.written[slot];
    size_t len = value ? (size_t)snprintf(text, sizeof text, "%lld", value) : 0;

    return write_key(c, batch, c->spaces[slot / SERIAL_KEYS], key_of(key, SLOT, slot % SERIAL_KEYS),
                     (kv_slice){text, len});
}

static int add(client *c, unsigned slot)
{
    char text[TEXT_MAX];
    const kv_slice key = key_of(text, SLOT, slot % SERIAL_KEYS);
    const kv_op op = op_of(c);
    kv_result r = KV_RESULT_INIT;
    int err =
        kv_add(c->spaces[slot / SERIAL_KEYS], key.data, key.len, c->step.written[slot], &op, &r);

    c->outcome.seen[slot] = r.sum;
    kv_result_free(&r);
    return err;
}

static int commit(client *c)
{
    static const char padding[PROCS_SERIAL_PADDING_MAX];
    const kv_op op = {.size = sizeof op, .timeout_ms = c->step.timeout_ms};
    char key[TEXT_MAX];
    kv_batch *batch = NULL;
    int err = c->txn ? KV_OK : kv_batch_new(c->spaces[0], &batch);

    if (!err)
        err = write_key(c, batch, c->spaces[0], key_of(key, RECEIPT, c->step.id),
                        (kv_slice){padding, c->step.padding});
    for (unsigned slot = 0; !err && slot < PROCS_SERIAL_SLOTS; slot++)
        if (c->step.sets >> slot & 1)
            err = write_slot(c, batch, slot);
    if (!err)
        err = batch ? kv_batch_commit(batch, &op, NULL) : kv_txn_commit(c->txn, &op, NULL);
    kv_batch_free(batch);
    return err;
}

static int write_rows(client *c)
{
    const kv_op op = op_of(c);
    kv_batch *batch = NULL;
    int err = kv_batch_new(c->spaces[0], &batch);

    for (uint32_t index = c->step.low; !err && index < c->step.high; index++) {
        uint64_t row[SERIAL_ROW_BYTES / 8];
        char key[TEXT_MAX];

        make_row(row, index, c->step.id);
        err = write_key(c, batch, c->spaces[0], key_of(key, ROW, index),
                        (kv_slice){row, c->step.id ? sizeof row : 0});
    }
    if (!err)
        err = kv_batch_commit(batch, &op, NULL);
    kv_batch_free(batch);
    return err;
}

/* --- steps ------------------------------------------------------------------------------------ */

static void close_view(client *c)
{
    kv_txn_free(c->txn);
    kv_snapshot_free(c->snapshot);
    c->txn = NULL;
    c->snapshot = NULL;
}

/* Opening a keyspace lets the copy catch up, which would hide a stale read after a restart. So the
 * calls that need only the default keyspace do without the second. */
static int open_space(client *c)
{
    const serial_step *s = &c->step;
    bool on_rows = s->call == SERIAL_WRITE_ROWS || s->call == SERIAL_READ_ROWS;
    int err;

    if (c->spaces[1] || on_rows ||
        (!s->view && s->low < SERIAL_KEYS && s->sets >> SERIAL_KEYS == 0))
        return KV_OK;
    err = kv_space(c->spaces[0], "second", NULL, &c->spaces[1]);
    return err == KV_EUNCERTAIN ? KV_EUNAVAILABLE : err; /* the step itself has not begun */
}

static int open_view(client *c)
{
    if (c->step.view == SERIAL_TXN)
        return kv_txn_new(c->spaces[0], &c->txn);
    return c->step.view == SERIAL_SNAPSHOT ? kv_snapshot(c->spaces[0], &c->snapshot) : KV_OK;
}

static int call(client *c)
{
    const serial_step *s = &c->step;
    const uint32_t key = s->low % SERIAL_KEYS;

    switch (s->call) {
    case SERIAL_GET:
        return get(c, s->low);
    case SERIAL_SCAN:
        return scan(c, s->low / SERIAL_KEYS, SLOT, key, key + s->high - s->low, see_slot);
    case SERIAL_PUT:
        return write_slot(c, NULL, s->low);
    case SERIAL_ADD:
        return add(c, s->low);
    case SERIAL_COMMIT:
        return commit(c);
    case SERIAL_AUDIT:
        return audit(c);
    case SERIAL_WRITE_ROWS:
        return write_rows(c);
    case SERIAL_READ_ROWS:
        return scan(c, 0, ROW, s->low, s->high, see_row);
    }
    return KV_EINVAL;
}

static void *run_step(void *user)
{
    client *c = user;
    int err;

    if (!c->step.continues)
        close_view(c);
    err = open_space(c);
    c->outcome = (serial_outcome){.begin_ns = serial_now_ns()};
    if (!err && !c->step.continues)
        err = open_view(c);
    if (!err)
        err = call(c);
    c->outcome.end_ns = serial_now_ns();
    c->answer.err = err;
    (void)snprintf(c->answer.detail, sizeof c->answer.detail, "%s",
                   err == SERIAL_GARBAGE ? "a key or value that nobody has written there"
                   : err                 ? kv_error_detail()
                                         : "");
    memcpy(c->answer.u.storage, &c->outcome, sizeof c->outcome);
    procs_node_say(&c->answer);
    return NULL;
}

static void join(client *c)
{
    if (c->has_thread)
        (void)pthread_join(c->thread, NULL);
    c->has_thread = false;
}

static void begin(kv *db, const procs_request *q)
{
    serial_step step;
    client *c;

    memcpy(&step, q->context, sizeof step);
    if (step.client >= SERIAL_CLIENTS)
        abort();
    c = &clients[step.client];
    join(c);
    c->spaces[0] = db;
    c->step = step;
    c->answer.id = q->id;
    c->has_thread = pthread_create(&c->thread, NULL, run_step, c) == 0;
    if (!c->has_thread)
        abort();
}

static void end_all(void)
{
    for (client *c = clients; c < clients + SERIAL_CLIENTS; c++) {
        join(c);
        close_view(c);
        if (kv_close(c->spaces[1]) != KV_OK)
            abort();
    }
}

static int open_store(const procs_setup *, const char *path, kv_options *o, kv **out)
{
    static const kv_policy policy = {.size = sizeof policy, .mode = KV_SERIALIZABLE};

    o->policy = &policy;
    return kv_open(path, o, out);
}

int main(void)
{
    static const procs_node_kind kind = {open_store, NULL, NULL};
    static const procs_steps steps = {begin, end_all};

    procs_node_serve_steps(&steps);
    return procs_node_main(&kind);
}
