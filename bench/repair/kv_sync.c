/*
 * Measures the cost of finding and repairing the differences between two replicas. Two simulated
 * nodes share one partition full of records. One of them is offline while some records are
 * overwritten, until no hints for it are kept any more.
 *
 *     kv_sync [RECORDS]
 *
 * The partition contains RECORDS records, by default 1,000,000. Prints a line for each run, with
 * tab-separated columns: number of keys that differed, bytes that both nodes sent until they were
 * equal, the part of those bytes that belongs to the records themselves, bytes sent for each
 * differing key, number of messages. The first line is for replicas that are equal. Nothing is
 * timed, so the figures are the same on every machine.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/node/replication.h"
#include "kv_sim.h"
#include "system/base/hash.h"

#define NODES     2u
#define BITS      5u /* the smallest ring for two members */
#define PARTITION 0u
#define VALUE_LEN 100u
#define S         KVI_SECOND_NS
#define AWAY      (60 * S) /* long enough for all nodes to notice the absence */
#define TRIES     600u     /* maximum number of seconds until a repair must have ended */

static void fail(const char *what, int err)
{
    fprintf(stderr, "kv_sync: %s: %s: %s\n", what, kv_strerror(err), kv_error_detail());
    exit(EXIT_FAILURE);
}

static void must(const char *what, int err)
{
    if (err != KV_OK)
        fail(what, err);
}

static kv *open_node(kv_sim *sim, unsigned machine)
{
    static const char *const seeds[] = {"m0"};
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv *db;

    policy.n = NODES;
    o.memory = (size_t)1 << 30;
    o.listen = machine == 0 ? "m0" : "m1";
    o.seeds = seeds;
    o.seed_count = 1;
    o.compression = KV_COMPRESS_NONE;
    if (machine == 0) {
        o.start = KV_CREATE;
        o.policy = &policy;
    }
    must("kv_open", kv_sim_open(sim, machine, &o, &db));
    return db;
}

/** Finds the next key that lies in the partition. Keys are always found in the same order. */
static size_t next_key(const kv *db, uint64_t *at, char key[24])
{
    const kvi_ring *ring = db->store->node->cluster.ring;
    size_t len;

    do {
        len = (size_t)snprintf(key, 24, "%016" PRIx64, kvi_mix64(++*at));
    } while (kvi_ring_partition(ring, kvi_ring_token(ring, kvi_slice_of(key, len))) != PARTITION);
    return len;
}

/** Writes every stride-th record, `count` in total. */
static void put_all(kv *db, uint64_t count, uint64_t stride, uint64_t version, uint8_t w)
{
    kv_op op = KV_OP_INIT;
    char key[24], value[VALUE_LEN];
    uint64_t at = 0;

    op.durability = KV_OS;
    op.flags = KV_OVERWRITE;
    op.w = w;
    for (uint64_t i = 0; i < count * stride; i++) {
        size_t len = next_key(db, &at, key);

        if (i % stride)
            continue;
        for (size_t k = 0; k < sizeof value; k += sizeof(uint64_t)) {
            uint64_t bits = kvi_mix64(version << 40 ^ i << 8 ^ k);

            memcpy(value + k, &bits,
                   k + sizeof bits <= sizeof value ? sizeof bits : sizeof value - k);
        }
        must("kv_put", kv_put(db, key, len, value, sizeof value, &op, NULL));
    }
}

/** Counts everything that all nodes have sent so far. */
static void count_sent(kv *db[NODES], uint64_t *messages, uint64_t *bytes)
{
    *messages = *bytes = 0;
    for (unsigned i = 0; i < NODES; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        must("kv_stats", kv_stats(db[i], &s));
        *messages += s.messages_sent;
        *bytes += s.bytes_sent;
    }
}

static void repair(kv_sim *sim, kv *db)
{
    int err = KV_EUNAVAILABLE;

    for (unsigned tries = 0; err == KV_EUNAVAILABLE && tries < TRIES; tries++) {
        err = kv_repair(db, NULL, NULL);
        if (err == KV_EUNAVAILABLE)
            kv_sim_run(sim, S);
    }
    must("kv_repair", err);
}

static void forget_hints(kv_sim *sim, kv *db)
{
    kv_statistics s = KV_STATISTICS_INIT;

    db->store->node->replication->replica.hints.age_max_ms = 1;
    do {
        kv_sim_run(sim, S);
        must("kv_stats", kv_stats(db, &s));
    } while (s.hints > 0);
}

/** Node 1 misses a number of writes and then receives them by a repair. */
static void measure(kv_sim *sim, kv *db[NODES], uint64_t records, uint64_t missed, uint64_t version)
{
    uint64_t messages[2], bytes[2];

    if (missed > 0) {
        must("kv_close", kv_close(db[1]));
        kv_sim_run(sim, AWAY);
        put_all(db[0], missed, records / missed, version, 1);
        forget_hints(sim, db[0]);
        db[1] = open_node(sim, 1);
    }
    count_sent(db, &messages[0], &bytes[0]);
    repair(sim, db[0]);
    count_sent(db, &messages[1], &bytes[1]);
    bytes[1] -= bytes[0];
    printf("%" PRIu64 "\t%" PRIu64 "\t%" PRIu64 "\t%.0f\t%" PRIu64 "\n", missed, bytes[1],
           missed * VALUE_LEN, missed ? (double)bytes[1] / (double)missed : 0.0,
           messages[1] - messages[0]);
    (void)fflush(stdout);
}

int main(int argc, char **argv)
{
    uint64_t records = argc > 1 ? strtoull(argv[1], NULL, 10) : 1000000;
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv *db[NODES];
    kv_sim *sim;

    if (argc > 2 || records == 0) {
        fprintf(stderr, "usage: kv_sync [RECORDS]\n");
        return EXIT_FAILURE;
    }
    o.machines = NODES;
    o.partitions_log2 = BITS;
    must("kv_sim_new", kv_sim_new(&o, &sim));
    for (unsigned i = 0; i < NODES; i++) {
        db[i] = open_node(sim, i);
        kv_sim_run(sim, S);
    }
    put_all(db[0], records, 1, 0, KV_ALL);
    kv_sim_run(sim, S);
    printf("differed\tbytes\tof_records\tbytes_per_key\tmessages\n");
    repair(sim, db[0]);
    measure(sim, db, records, 0, 0);
    for (uint64_t missed = 1, version = 1; missed <= records / 10; version++, missed *= 10)
        measure(sim, db, records, missed, version);
    for (unsigned i = 0; i < NODES; i++)
        must("kv_close", kv_close(db[i]));
    kv_sim_free(sim);
    return EXIT_SUCCESS;
}
