/*
 * See rows.h.
 */
#include "sim/cluster/requests/rows.h"

#include <stdio.h>
#include <string.h>

#include "sim/cluster/equal_replicas.h"
#include "sim/scale.h"

#define SEEDS KVT_SCALED(5u)
#define WORTH 32u
#define KEY   "key"

const row_setting ONE = {"one", 1, 0, false};
const row_setting QUORUM = {"quorum", KV_QUORUM, 0, false};
const row_setting ALL = {"all", KV_ALL, 0, false};
const row_setting MAJORITY = {"majority", KV_QUORUM, KV_PRIMARIES_ONLY, false};
const row_setting UNANIMOUS = {"unanimous", KV_ALL, KV_PRIMARIES_ONLY, false};
const row_setting STRONG = {"strong", 0, 0, true};

/* --- clients ---------------------------------------------------------------------------------- */

static kv *db_of(row_cluster *w, unsigned place, const row_setting *s)
{
    const swarm_machine *m = &w->cluster.machines[w->machines[place]];

    swarm_cluster_open_strong(&w->cluster);
    return s->strong ? m->strong : m->db;
}

static kv_op op_of(const row_cluster *w, const row_setting *s)
{
    kv_op op = KV_OP_INIT;

    op.flags = s->flags;
    op.timeout_ms = w->timeout_ms;
    return op;
}

int row_try_put(row_cluster *w, unsigned place, const row_setting *s, const char *value)
{
    kv *db = db_of(w, place, s);
    kv_op op = op_of(w, s);

    op.w = s->replicas;
    if (w->with_context)
        op.context = (kv_slice){w->context, w->context_len};
    return kv_put(db, KEY, strlen(KEY), value, strlen(value), &op, NULL);
}

void row_put(row_cluster *w, unsigned place, const row_setting *s, const char *value, int expected)
{
    int err = row_try_put(w, place, s, value);

    cr_assert_eq(err, expected, "SEED=%llu: put %s at %u, %s: %s, not %s",
                 (unsigned long long)w->plan.seed, value, place, s->name, kv_strerror(err),
                 kv_strerror(expected));
}

/* Writes the value to text, or two siblings as "a+b". */
static void name_values(const kv_result *r, char text[32])
{
    const kv_value *a = &r->values[0], *b = &r->values[r->count - 1];

    if (r->count == 1) {
        (void)snprintf(text, 32, "%.*s", (int)a->len, (const char *)a->data);
        return;
    }
    cr_assert_eq(r->count, 2);
    if (memcmp(a->data, b->data, 1) > 0) {
        a = b;
        b = &r->values[0];
    }
    (void)snprintf(text, 32, "%.*s+%.*s", (int)a->len, (const char *)a->data, (int)b->len,
                   (const char *)b->data);
}

void row_get(row_cluster *w, unsigned place, const row_setting *s, const char *expected)
{
    kv *db = db_of(w, place, s);
    kv_result r = KV_RESULT_INIT;
    kv_op op = op_of(w, s);
    char text[32] = "";
    int err;

    op.r = s->replicas;
    err = kv_get(db, KEY, strlen(KEY), &op, &r);
    if (r.count > 0)
        name_values(&r, text);
    cr_assert_leq(r.context.len, sizeof w->context);
    w->context_len = r.context.len;
    if (r.context.len > 0)
        memcpy(w->context, r.context.data, r.context.len);
    kv_result_free(&r);
    cr_assert(expected ? strcmp(text, expected) == 0 : err == KV_EUNAVAILABLE,
              "SEED=%llu: get at %u, %s: %s \"%s\", not \"%s\"", (unsigned long long)w->plan.seed,
              place, s->name, kv_strerror(err), text, expected ? expected : "unavailable");
}

/* --- faults ----------------------------------------------------------------------------------- */

void row_slow_down(row_cluster *w)
{
    kv_sim_network slow = KV_SIM_NETWORK_INIT;

    slow.delay_min_ns = 20 * SWARM_MS;
    slow.delay_max_ns = 40 * SWARM_MS;
    cr_assert_eq(kv_sim_set_network(w->cluster.sim, &slow), KV_OK);
}

void row_cut(row_cluster *w, unsigned from, unsigned to)
{
    for (unsigned i = 0; i < w->plan.machines; i++)
        for (unsigned k = 0; k < w->plan.machines; k++)
            if (from >> i & to >> k & 1)
                kv_sim_cut(w->cluster.sim, w->machines[i], w->machines[k], 1);
}

void row_part(row_cluster *w, unsigned places)
{
    row_cut(w, places, OTHERS(places));
    row_cut(w, OTHERS(places), places);
}

void row_part_known(row_cluster *w, unsigned places)
{
    row_part(w, places);
    kv_sim_run(w->cluster.sim, KNOWN_NS);
}

void row_heal_to_any(row_cluster *w)
{
    char why[256];

    kv_sim_heal(w->cluster.sim);
    kv_sim_run(w->cluster.sim, KNOWN_NS + REPAIR_ROUNDS_NS);
    cr_assert(replicas_are_equal(&w->cluster, why, sizeof why), "SEED=%llu: %s",
              (unsigned long long)w->plan.seed, why);
}

void row_heal(row_cluster *w, const char *expected)
{
    row_heal_to_any(w);
    for (unsigned i = 0; i < w->plan.machines; i++)
        row_get(w, i, w->shown ? w->shown : &ONE, expected);
}

static void begin(row_cluster *w, uint64_t seed, unsigned machines, bool lww)
{
    unsigned primaries;

    memset(w, 0, sizeof *w);
    w->timeout_ms = KV_TIMEOUT_DEFAULT_MS;
    w->plan.seed = seed;
    w->plan.machines = machines;
    w->plan.n = 3;
    w->plan.ring_bits = 7;
    w->plan.durability = KV_DISK;
    w->plan.lww = lww;
    cr_assert(swarm_cluster_init(&w->cluster, &w->plan), "%s", w->cluster.why);
    cr_assert(swarm_cluster_form(&w->cluster), "%s", w->cluster.why);
    kv_sim_run(w->cluster.sim, KNOWN_NS);
    cr_assert_eq(swarm_cluster_preflist(&w->cluster, kvi_slice_of(KEY, strlen(KEY)), w->machines,
                                        &primaries),
                 machines);
    cr_assert_eq(primaries, 3);
    row_put(w, 0, &UNANIMOUS, "old", KV_OK);
    row_put(w, 0, &STRONG, "old", KV_OK);
}

void row_play(void (*row)(row_cluster *), unsigned machines, bool lww)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static row_cluster w;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&w, seed, machines, lww);
        row(&w);
        swarm_cluster_deinit(&w.cluster);
    }
}
