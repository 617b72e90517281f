/*
 * An operated cluster (operated.h) of three members, with clients on its other machines.
 */
#ifndef KVT_SIM_SERIALIZABLE_ATTENDED_H
#define KVT_SIM_SERIALIZABLE_ATTENDED_H

#include "api/client/client.h"
#include "api/serial/serve.h"
#include "sim/cluster/serializable/operated.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"

#define NODES  3u
#define CLIENT NODES /* the machine of the first client */
#define SECOND OPERATED_SECOND
#define MILLI  (SECOND / 1000)

/* Defines a test of the suite SUITE, which runs SEEDS / WORTH seeds (sim/scale.h). */
#define SEEDED_TEST(name) SEEDED_TEST_IN(SUITE, name)
#define SEEDED_TEST_IN(suite, name)    \
    static void name(uint64_t seed);   \
    Test(suite, name)                  \
    {                                  \
        kvt_each_seed(WORTH, 3, name); \
    }                                  \
    static void name(uint64_t seed)

static kvt_operated fixture, *const w = &fixture;

/** memory: the budget of each member, or 0. The clients are not told the mode. */
static inline void form(uint64_t seed, size_t memory)
{
    kvt_operated_begin(w, seed);
    w->options.memory = memory;
    w->options.seed_count = NODES;
    kvt_operated_form(w, NODES);
    w->options.memory = 0;
    w->options.policy = NULL;
}

static inline kv *open_client(unsigned machine)
{
    MUST(w, kv_sim_wipe(w->sim, machine));
    MUST(w, kvt_operated_open(w, machine, KV_CLIENT));
    return w->db[machine];
}

static inline kvi_channel *channel_of(const kv *client)
{
    return &kvi_api_client_of(client->store)->channel;
}

static inline kvi_api_server *server_at(unsigned machine)
{
    return w->db[machine]->store->serial_state.server;
}

/** Returns the machine of the member at which a client has its channel. */
static inline unsigned member_of(const kv *client)
{
    unsigned machine = 0;

    while (machine < NODES && (!w->db[machine] || server_at(machine)->service.cluster->self !=
                                                      channel_of(client)->member))
        machine++;
    REQUIRE(w, machine < NODES && channel_of(client)->id != 0, "the client has no channel");
    return machine;
}

static inline int put_text(kv *db, const char *key, const char *value, const kv_op *op)
{
    return kv_put(db, key, strlen(key), value, strlen(value), op, NULL);
}

/** value NULL: the key has none. */
static inline void expect_text(kv *db, const char *key, const char *value, const kv_op *op)
{
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(db, key, strlen(key), op, &r);

    REQUIRE(w, err == (value ? KV_OK : KV_ENOTFOUND), "%s: %s", key, kv_error_detail());
    REQUIRE(w,
            !value ||
                kvi_slice_eq(kvi_slice_of(r.values->data, r.values->len), kvi_slice_of_text(value)),
            "%s is \"%.*s\", not \"%s\"", key, (int)r.values->len, (const char *)r.values->data,
            value);
    kv_result_free(&r);
}

/** The outcome of a submitted request. */
typedef struct outcome {
    bool ended;
    int err;
} outcome;

static inline void note_outcome(void *user, uint64_t, int err, const kv_result *)
{
    *(outcome *)user = (outcome){true, err};
}

static inline int await_outcome(const outcome *o)
{
    for (unsigned ms = 0; !o->ended; ms++) {
        REQUIRE(w, ms < 60000, "a request has not ended");
        kv_sim_run(w->sim, MILLI);
    }
    return o->err;
}

#endif
