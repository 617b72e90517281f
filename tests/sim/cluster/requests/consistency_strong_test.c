/*
 * The answers of a strong keyspace during network partitions; see rows.h.
 */
#include "sim/cluster/requests/rows.h"

/* Requires that a write at this place fails, either without an effect or with an unknown
 * outcome. */
static void put_that_fails(row_cluster *w, unsigned place)
{
    int err = row_try_put(w, place, &STRONG, "vain");

    cr_assert(err == KV_EUNAVAILABLE || err == KV_EUNCERTAIN, "SEED=%llu: %s",
              (unsigned long long)w->plan.seed, kv_strerror(err));
}

/* All nodes that are connected to two replicas return the latest value, and the others none. */
static void serve(row_cluster *w, unsigned writer, unsigned connected)
{
    row_put(w, writer, &STRONG, "new", KV_OK);
    for (unsigned i = 0; i < w->plan.machines; i++)
        row_get(w, i, &STRONG, connected >> i & 1 ? "new" : NULL);
}

static void heal(row_cluster *w, const char *expected)
{
    w->shown = &STRONG;
    row_heal(w, expected);
}

ROW(whole_strong, 3, false)
{
    static const char *const VALUES[] = {"a", "b", "c"};

    row_slow_down(w);
    for (unsigned i = 0; i < 3; i++) {
        row_put(w, i, &STRONG, VALUES[i], KV_OK);
        for (unsigned k = 0; k < 3; k++)
            row_get(w, k, &STRONG, VALUES[i]);
    }
    heal(w, "c");
}

ROW(cut_off_strong, 3, false)
{
    row_part_known(w, LAST);
    row_put(w, 2, &STRONG, "lost", KV_EUNAVAILABLE);
    serve(w, 1, OTHERS(LAST));
    heal(w, "new");
}

/* The node can send, but not receive. */
ROW(deaf_strong, 3, false)
{
    row_cut(w, OTHERS(LAST), LAST);
    kv_sim_run(w->cluster.sim, KNOWN_NS);
    put_that_fails(w, 2);
    serve(w, 1, OTHERS(LAST));
    heal(w, "new");
}

/* The node can receive, but not send. */
ROW(mute_strong, 3, false)
{
    row_cut(w, LAST, OTHERS(LAST));
    kv_sim_run(w->cluster.sim, KNOWN_NS);
    put_that_fails(w, 2);
    serve(w, 1, OTHERS(LAST));
    heal(w, "new");
}

ROW(halves_strong, 5, false)
{
    row_part_known(w, LEFT);
    row_put(w, 0, &STRONG, "lost", KV_EUNAVAILABLE);
    row_put(w, 3, &STRONG, "lost", KV_EUNAVAILABLE);
    serve(w, 2, OTHERS(LEFT));
    heal(w, "new");
}

/* No node has noticed the partition yet. */
ROW(sudden_strong, 3, false)
{
    row_part(w, LAST);
    row_put(w, 2, &STRONG, "lost", KV_EUNAVAILABLE);
    row_heal_to_any(w);
    row_part(w, LAST);
    serve(w, 1, OTHERS(LAST));
    heal(w, "new");
}

/* The node has written the key last, so it sends its next write at once. One replica stores it.
 * Anti-entropy may have seen the last write in progress, and refreshes the key. A write that waits
 * for such a refresh is never sent, so the partition begins after it. */
ROW(sudden_strong_writer, 3, false)
{
    kv_sim_run(w->cluster.sim, SWARM_S);
    row_part(w, FIRST);
    row_put(w, 0, &STRONG, "new", KV_EUNCERTAIN);
    row_get(w, 0, &STRONG, NULL);
    row_get(w, 1, &STRONG, "old");
    row_heal_to_any(w);
}

ROW(back_strong, 3, false)
{
    swarm_cluster_kill(&w->cluster, w->machines[2], false);
    kv_sim_run(w->cluster.sim, KNOWN_NS);
    row_put(w, 0, &STRONG, "new", KV_OK);
    cr_assert(swarm_cluster_open(&w->cluster, w->machines[2]), "%s", w->cluster.why);
    row_get(w, 2, &STRONG, "new");
    heal(w, "new");
}
