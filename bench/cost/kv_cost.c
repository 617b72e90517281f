/*
 * Runs loads on a cluster of three, and has their cost counted (counter.h, cost.sh).
 *
 *     kv_cost DIR LOAD...     DIR is an empty directory. The loads have one kind of keyspace.
 *
 * 1. The nodes are stepped on one thread, and talk through kv_loop. n is 3, r and w are 2. The
 *    client is at the first node. Keys have 16 bytes, values 100; all keys are in memory.
 *    The large loads have keys of their own, values of 1 MiB, and a larger budget.
 * 2. A load is counted from its first request until all nodes are idle, so the third replica is
 *    included. Every answer is checked.
 * 3. The program replaces the clock and the source of random numbers. So two runs do the same.
 */
#include <kv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "cost/counter.h"
#include "system/base/hash.h"

enum { NODES = 3, KEYS = 2000, KEY_BYTES = 16, VALUE_BYTES = 100, FLIGHTS = 64 };
enum { LARGE_KEYS = 12, LARGE_BYTES = 1 << 20 };
enum keyspace { SIBLINGS, LAST_WRITE_WINS, STRONG };

typedef struct load {
    const char *name;
    enum keyspace keyspace;
    unsigned flights, requests;
    bool puts, synced, contexts, large;
} load;

static const load LOADS[] = {
    {"put", SIBLINGS, FLIGHTS, KEYS, true, false, false, false},
    {"get", SIBLINGS, FLIGHTS, KEYS, false, false, false, false},
    {"put1", SIBLINGS, 1, KEYS / 4, true, false, false, false},
    {"get1", SIBLINGS, 1, KEYS / 4, false, false, false, false},
    {"sync", SIBLINGS, FLIGHTS, KEYS, true, true, false, false},
    {"cput", SIBLINGS, FLIGHTS, KEYS, true, false, true, false},
    {"lput", LAST_WRITE_WINS, FLIGHTS, KEYS, true, false, false, false},
    {"lget", LAST_WRITE_WINS, FLIGHTS, KEYS, false, false, false, false},
    {"sput", STRONG, FLIGHTS, KEYS, true, false, false, false},
    {"sget", STRONG, FLIGHTS, KEYS, false, false, false, false},
    {"bigput", SIBLINGS, 1, LARGE_KEYS, true, false, false, true},
    {"bigget", SIBLINGS, 1, LARGE_KEYS, false, false, false, true},
};

static struct key {
    uint32_t version;
    size_t context_len;
    uint8_t context[256];
} keys[KEYS];

static kv *nodes[NODES];
static const load *current;
static unsigned stride = 1, begun, ended;

static void require(bool holds, const char *what)
{
    if (holds)
        return;
    fprintf(stderr, "kv_cost: %s: %s\n", what, kv_error_detail());
    _exit(1);
}

/* --- replacements for the C library, also within libkv ---------------------------------------- */

#define WALL_S ((time_t)57 * 365 * 86400) /* any date will do */

static uint64_t clock_ns = KVI_SECOND_NS, entropy;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t which, struct timespec *out)
{
    clock_ns += 20;
    out->tv_sec = (time_t)(clock_ns / KVI_SECOND_NS) + (which == CLOCK_REALTIME ? WALL_S : 0);
    out->tv_nsec = (long)(clock_ns % KVI_SECOND_NS);
    return 0;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int getentropy(void *out, size_t len)
{
    for (size_t i = 0; i < len; i++)
        ((uint8_t *)out)[i] = (uint8_t)kvi_mix64(++entropy * UINT64_C(0x9e3779b97f4a7c15));
    return 0;
}

/* --- the cluster ------------------------------------------------------------------------------ */

/** Steps each node that has work. Returns false if none had. */
static bool step_nodes(void)
{
    bool any = false;

    for (unsigned i = 0; i < NODES; i++)
        if (kv_next_deadline(nodes[i]) == 0) {
            require(kv_step(nodes[i], 0) == KV_OK, "a step fails");
            any = true;
        }
    return any;
}

static void pass_ms(unsigned ms)
{
    for (unsigned passed = 0; passed < ms; passed += 5, clock_ns += 5 * KVI_MS_NS)
        for (unsigned i = 0; i < 1000 && step_nodes(); i++)
            ;
}

static void open_nodes(const char *dir, const load *l)
{
    static const char *const addresses[NODES] = {"a", "b", "c"};
    kv_policy policy = KV_POLICY_INIT;
    size_t members = 0;
    kv_loop *loop;

    policy.mode = l->keyspace == STRONG ? KV_STRONG : KV_AP;
    policy.conflict = l->keyspace == LAST_WRITE_WINS ? KV_LAST_WRITE_WINS : KV_SIBLINGS;
    require(kv_loop_new(NULL, &loop) == KV_OK, "no network");
    for (unsigned i = 0; i < NODES; i++) {
        kv_transport transport = KV_TRANSPORT_INIT;
        kv_options o = KV_OPTIONS_INIT;
        char path[4096];

        require(kv_loop_transport(loop, &transport) == KV_OK, "no transport");
        o.mode = KV_STEPPED;
        o.memory = (size_t)(l->large ? 256 : 64) << 20;
        o.durability = KV_OS;
        o.flags = KV_TRUSTED_NETWORK;
        o.policy = &policy;
        o.transport = &transport;
        o.listen = addresses[i];
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        o.seeds = i == 0 ? NULL : addresses;
        o.seed_count = i != 0;
        (void)snprintf(path, sizeof path, "%s/%s", dir, addresses[i]);
        require(kv_open(path, &o, &nodes[i]) == KV_OK, "a node does not open");
    }
    pass_ms(3000);
    require(kv_members(nodes[0], NULL, &members) == KV_OK && members == NODES, "no cluster");
}

/* --- loads ------------------------------------------------------------------------------------ */

/** A value compresses to half. */
typedef struct value {
    uint64_t words[(VALUE_BYTES + 7) / 8];
} value;

static value value_of(const struct key *key)
{
    uint64_t seed = ((uint64_t)(key - keys) << 32 | key->version) * 8;
    value v;

    for (unsigned i = 0; i < 7; i++)
        v.words[i] = v.words[i + 6] = kvi_mix64(seed + i % 6 + 1);
    return v;
}

/** Returns the large value that begins with v. It is valid until the next call. */
static kv_slice large_value(const value *v)
{
    static uint64_t words[LARGE_BYTES / 8];

    if (words[0] == 0)
        for (unsigned i = 0; i < LARGE_BYTES / 8; i++)
            words[i] = kvi_mix64(i + 1);
    memcpy(words, v, sizeof *v);
    return (kv_slice){words, LARGE_BYTES};
}

static void check_get(struct key *key, const kv_result *r)
{
    value v = value_of(key);
    kv_slice right = current->large ? large_value(&v) : (kv_slice){v.words, VALUE_BYTES};

    require(r->count == 1 && r->values[0].len == right.len &&
                memcmp(r->values[0].data, right.data, right.len) == 0,
            "a get has a wrong value");
    if (!current->contexts)
        return;
    require(r->context.len <= sizeof key->context, "a context is too long");
    memcpy(key->context, r->context.data, r->context.len);
    key->context_len = r->context.len;
}

static void submit_next(void);

static void done(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket;
    require(err == KV_OK, "a request fails");
    if (current->puts)
        require(r->acks >= 2 && r->context.len > 0 &&
                    (!current->synced || r->durability == KV_DISK),
                "a put has a wrong receipt");
    else
        check_get(user, r);
    ended++;
    if (begun < current->requests)
        submit_next();
}

/* The stride is a prime, so no two requests in flight have the same key. */
static void submit_next(void)
{
    unsigned number = (unsigned)((uint64_t)begun++ * stride % KEYS);
    char name[KEY_BYTES + 1] = "key:000000000000";
    struct key *key = &keys[number];
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    value v;

    for (unsigned i = 0; i < 3; i++)
        name[KEY_BYTES - 1 - i] = (char)('0' + (number >> 4 * i & 15));
    name[0] = current->large ? 'K' : 'k';
    q.call = current->puts ? KV_REQUEST_PUT : KV_REQUEST_GET;
    q.key = (kv_slice){name, KEY_BYTES};
    if (current->puts) {
        key->version++;
        v = value_of(key);
        q.value = current->large ? large_value(&v) : (kv_slice){v.words, VALUE_BYTES};
        op.durability = current->synced ? KV_DISK : KV_DEFAULT;
        op.context = (kv_slice){key->context, current->contexts ? key->context_len : 0};
        q.op = current->synced || current->contexts ? &op : NULL;
    }
    require(kv_submit(nodes[0], &q, done, key, NULL) == KV_OK, "a request is refused");
}

static void run(const load *l)
{
    current = l;
    begun = ended = 0;
    for (unsigned i = 0; i < l->flights; i++)
        submit_next();
    while (ended < l->requests)
        if (!step_nodes())
            clock_ns += KVI_MS_NS / 10;
    while (step_nodes())
        ;
    current = NULL;
}

static void count(const load *l)
{
    stride = l->large ? 1 : l->puts ? 7919 : 104729;
    if (l->contexts)
        run(&(load){"contexts", l->keyspace, FLIGHTS, KEYS, false, false, true, false});
    cost_counter_start();
    run(l);
    cost_counter_stop(l->name, l->requests, l->large ? LARGE_BYTES : VALUE_BYTES);
}

static const load *load_named(const char *name)
{
    for (size_t i = 0; i < sizeof LOADS / sizeof *LOADS; i++)
        if (strcmp(LOADS[i].name, name) == 0)
            return &LOADS[i];
    fprintf(stderr, "kv_cost: there is no load \"%s\"\n", name);
    _exit(2);
}

int main(int argc, char **argv)
{
    enum keyspace keyspace;

    if (argc < 3) {
        fputs("usage: kv_cost DIR LOAD...\n", stderr);
        return 2;
    }
    keyspace = load_named(argv[2])->keyspace;
    open_nodes(argv[1], load_named(argv[2]));
    run(&(load){"first", keyspace, 1, 1, true, false, false, false});
    pass_ms(15000); /* the nodes build their Merkle trees */
    if (!load_named(argv[2])->large)
        run(&(load){"fill", keyspace, FLIGHTS, 4 * KEYS, true, false, false, false});
    for (int i = 2; i < argc; i++) {
        require(load_named(argv[i])->keyspace == keyspace, "the loads need different keyspaces");
        count(load_named(argv[i]));
    }
    _exit(0); /* closing would only take time */
}
