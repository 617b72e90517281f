/*
 * The results of each choice of r, w and KV_PRIMARIES_ONLY during network partitions; see rows.h.
 */
#include "sim/cluster/requests/rows.h"

/* --- all nodes reachable, with slow messages -------------------------------------------------- */

ROW(whole_one, 3, false)
{
    row_slow_down(w);
    row_put(w, 0, &ONE, "new", KV_OK);
    row_get(w, 0, &ONE, "new");
    row_get(w, 1, &ONE, "old");
    row_heal(w, "new");
}

/* Each node writes, and every node reads the value at once. */
static void all_see_all(row_cluster *w, const row_setting *s)
{
    static const char *const VALUES[] = {"a", "b", "c"};

    row_slow_down(w);
    for (unsigned i = 0; i < 3; i++) {
        row_put(w, i, s, VALUES[i], KV_OK);
        for (unsigned k = 0; k < 3; k++)
            row_get(w, k, s, VALUES[i]);
    }
    row_heal(w, "c");
}

ROW(whole_quorum, 3, false)
{
    all_see_all(w, &QUORUM);
    all_see_all(w, &MAJORITY);
}

ROW(whole_all, 3, false)
{
    all_see_all(w, &ALL);
    all_see_all(w, &UNANIMOUS);
}

/* --- one of three nodes is cut off ------------------------------------------------------------ */

static void both_go_on(row_cluster *w)
{
    row_put(w, 0, &ONE, "a", KV_OK);
    row_put(w, 2, &ONE, "b", KV_OK);
    kv_sim_run(w->cluster.sim, SWARM_S);
    row_get(w, 1, &ONE, "a");
    row_get(w, 2, &ONE, "b");
    row_heal(w, "a+b");
}

static void two_go_on(row_cluster *w, const row_setting *s, const char *value)
{
    row_put(w, 2, s, "lost", KV_EUNAVAILABLE);
    row_put(w, 1, s, value, KV_OK);
    row_get(w, 0, s, value);
    row_get(w, 1, s, value);
    row_get(w, 2, s, NULL);
}

static void none_goes_on(row_cluster *w, const row_setting *s)
{
    for (unsigned i = 0; i < w->plan.machines; i++) {
        row_put(w, i, s, "lost", KV_EUNAVAILABLE);
        row_get(w, i, s, NULL);
    }
}

ROW(cut_off_one, 3, false)
{
    row_part_known(w, LAST);
    both_go_on(w);
}

ROW(cut_off_quorum, 3, false)
{
    row_part_known(w, LAST);
    two_go_on(w, &QUORUM, "a");
    two_go_on(w, &MAJORITY, "b");
    row_heal(w, "b");
}

ROW(cut_off_all, 3, false)
{
    row_part_known(w, LAST);
    none_goes_on(w, &ALL);
    none_goes_on(w, &UNANIMOUS);
    row_heal(w, "old");
}

/* --- one of three nodes cannot receive, or cannot send ---------------------------------------- */

static void deafen(row_cluster *w)
{
    row_cut(w, OTHERS(LAST), LAST);
    kv_sim_run(w->cluster.sim, KNOWN_NS);
}

static void mute(row_cluster *w)
{
    row_cut(w, LAST, OTHERS(LAST));
    kv_sim_run(w->cluster.sim, KNOWN_NS);
}

ROW(deaf_one, 3, false)
{
    deafen(w);
    both_go_on(w);
}

ROW(deaf_quorum, 3, false)
{
    deafen(w);
    two_go_on(w, &QUORUM, "a");
    two_go_on(w, &MAJORITY, "b");
    row_heal(w, "b");
}

ROW(deaf_all, 3, false)
{
    deafen(w);
    none_goes_on(w, &ALL);
    none_goes_on(w, &UNANIMOUS);
    row_heal(w, "old");
}

/* The node receives messages, and so believes now and then that the others are reachable. But its
 * own messages are lost, so its writes get no answer in their first phase. */
ROW(mute_one, 3, false)
{
    mute(w);
    both_go_on(w);
}

ROW(mute_quorum, 3, false)
{
    mute(w);
    two_go_on(w, &QUORUM, "a");
    two_go_on(w, &MAJORITY, "b");
    row_heal(w, "b");
}

ROW(mute_all, 3, false)
{
    mute(w);
    none_goes_on(w, &ALL);
    none_goes_on(w, &UNANIMOUS);
    row_heal(w, "old");
}

/* --- more nodes than replicas, in two separate halves ----------------------------------------- */

static void write_in_both_halves(row_cluster *w, const row_setting *s)
{
    row_part_known(w, LEFT);
    row_put(w, 0, s, "a", KV_OK);
    kv_sim_run(w->cluster.sim, SWARM_S);
    row_put(w, 1, s, "b", KV_OK);
    kv_sim_run(w->cluster.sim, SWARM_S);
    for (unsigned i = 0; i < w->plan.machines; i++)
        row_get(w, i, s, LEFT >> i & 1 ? "a" : "b");
}

ROW(halves_one, 5, false)
{
    write_in_both_halves(w, &ONE);
    row_heal(w, "a+b");
}

ROW(halves_quorum, 5, false)
{
    row_part_known(w, LEFT);
    row_get(w, 0, &QUORUM, NULL); /* fallback replicas have only the writes since the partition */
    row_get(w, 1, &QUORUM, "old");
    write_in_both_halves(w, &QUORUM);
    row_get(w, 0, &MAJORITY, NULL);
    row_heal(w, "a+b");
}

/* Of five nodes, only one half has three. */
ROW(halves_all, 6, false)
{
    write_in_both_halves(w, &ALL);
    row_heal(w, "a+b");
}

ROW(halves_majority, 5, false)
{
    row_part_known(w, LEFT);
    row_put(w, 0, &MAJORITY, "a", KV_EUNAVAILABLE);
    row_put(w, 1, &MAJORITY, "b", KV_OK);
    for (unsigned i = 0; i < w->plan.machines; i++)
        row_get(w, i, &MAJORITY, LEFT >> i & 1 ? NULL : "b");
    row_heal(w, "b");
}

ROW(halves_unanimous, 6, false)
{
    row_part_known(w, LEFT);
    none_goes_on(w, &UNANIMOUS);
    row_heal(w, "old");
    row_part_known(w, PRIMARIES);
    row_put(w, 2, &UNANIMOUS, "new", KV_OK);
    row_get(w, 0, &UNANIMOUS, "new");
    row_put(w, 3, &UNANIMOUS, "lost", KV_EUNAVAILABLE);
    row_get(w, 3, &UNANIMOUS, NULL);
    row_heal(w, "new");
}

/* --- one node is cut off, and no other has noticed it yet ------------------------------------- */

/* Normally the first primary issues the dot, whichever node receives the write. */
ROW(sudden_any, 3, false)
{
    const row_setting *settings[] = {&ONE, &QUORUM, &MAJORITY};

    for (unsigned i = 0; i < sizeof settings / sizeof *settings; i++) {
        row_part(w, FIRST);
        row_put(w, 1, settings[i], settings[i]->name, KV_OK);
        row_heal(w, settings[i]->name);
    }
}

ROW(sudden_all, 3, false)
{
    const row_setting *settings[] = {&ALL, &UNANIMOUS};

    for (unsigned i = 0; i < sizeof settings / sizeof *settings; i++) {
        row_part(w, FIRST);
        row_put(w, 1, settings[i], settings[i]->name, KV_EUNAVAILABLE);
        row_heal(w, "old");
    }
}

/* A primary takes the dot of a put with a context from itself, so it stores the version before it
 * misses the others. A get reads the value there while the network is whole for a moment, too short
 * for the other replicas to receive it. */
static void glimpse(row_cluster *w, const row_setting *s)
{
    row_get(w, 0, s, "old");
    row_part(w, FIRST);
    w->timeout_ms = 250; /* shorter than the time until a retry or a suspicion */
    w->with_context = true;
    row_put(w, 0, s, "new", KV_EUNCERTAIN);
    kv_sim_heal(w->cluster.sim);
    row_get(w, 0, s, "new");
    row_part(w, FIRST);
    w->timeout_ms = KV_TIMEOUT_DEFAULT_MS;
}

/* A put without a context needs the answer of another primary before any replica stores it. */
ROW(sudden_unseen, 3, false)
{
    row_part(w, FIRST);
    w->timeout_ms = 100;
    row_put(w, 0, &QUORUM, "new", KV_EUNAVAILABLE);
    row_get(w, 0, &ONE, "old");
    w->timeout_ms = KV_TIMEOUT_DEFAULT_MS;
    row_heal(w, "old");
}

ROW(sudden_majority, 3, false)
{
    glimpse(w, &MAJORITY);
    row_get(w, 1, &MAJORITY, "old");
    row_heal(w, "new");
}

ROW(sudden_unanimous, 3, false)
{
    glimpse(w, &UNANIMOUS);
    for (unsigned i = 0; i < 3; i++)
        row_get(w, i, &UNANIMOUS, NULL);
    row_heal(w, "new");
}

/* --- a node returns after it was down --------------------------------------------------------- */

static void miss_a_write(row_cluster *w)
{
    swarm_cluster_kill(&w->cluster, w->machines[2], false);
    kv_sim_run(w->cluster.sim, KNOWN_NS);
    row_put(w, 0, &QUORUM, "new", KV_OK);
    kv_sim_run(w->cluster.sim, SWARM_S);
    cr_assert(swarm_cluster_open(&w->cluster, w->machines[2]), "%s", w->cluster.why);
}

ROW(back_one, 3, false)
{
    miss_a_write(w);
    row_part(w, 1u << 2); /* else the write can arrive while the node meets the others */
    row_get(w, 2, &ONE, "old");
    row_heal(w, "new");
}

ROW(back_quorum, 3, false)
{
    miss_a_write(w);
    row_get(w, 2, &QUORUM, "new");
    row_get(w, 2, &MAJORITY, "new");
    row_heal(w, "new");
}

ROW(back_all, 3, false)
{
    miss_a_write(w);
    row_get(w, 2, &ALL, "new");
    row_get(w, 2, &UNANIMOUS, "new");
    row_heal(w, "new");
}

/* Two replicas were away, and fallback replicas took their writes. When the third replica fails,
 * these writes have not been delivered yet. The two know that they may lack writes, so a get needs
 * a fallback replica (jobs/certainty.h, 5). */
ROW(back_two, 5, false)
{
    swarm_cluster_kill(&w->cluster, w->machines[1], false);
    swarm_cluster_kill(&w->cluster, w->machines[2], false);
    kv_sim_run(w->cluster.sim, KNOWN_NS);
    row_put(w, 0, &MAJORITY, "lost", KV_EUNAVAILABLE);
    row_put(w, 0, &QUORUM, "new", KV_OK);
    kv_sim_run(w->cluster.sim, SWARM_S);
    swarm_cluster_kill(&w->cluster, w->machines[0], false);
    swarm_cluster_pause(&w->cluster, w->machines[3], true);
    swarm_cluster_pause(&w->cluster, w->machines[4], true);
    cr_assert(swarm_cluster_open(&w->cluster, w->machines[1]), "%s", w->cluster.why);
    cr_assert(swarm_cluster_open(&w->cluster, w->machines[2]), "%s", w->cluster.why);
    row_get(w, 1, &QUORUM, NULL);
    swarm_cluster_pause(&w->cluster, w->machines[3], false);
    swarm_cluster_pause(&w->cluster, w->machines[4], false);
    row_get(w, 1, &QUORUM, "new");
    cr_assert(swarm_cluster_open(&w->cluster, w->machines[0]), "%s", w->cluster.why);
    row_heal(w, "new");
}

/* One replica refuses a write, and another is suspended for less time than gossip needs to notice.
 * That one still knows that it may lack the write, so the two do not answer alone. */
ROW(back_from_a_short_pause, 5, false)
{
    kv_sim_disk_errors(w->cluster.sim, w->machines[1], 1000000);
    swarm_cluster_pause(&w->cluster, w->machines[2], true);
    row_cut(w, LEFT, LAST);
    row_put(w, 0, &QUORUM, "new", KV_OK);
    row_part(w, LEFT);
    swarm_cluster_pause(&w->cluster, w->machines[2], false);
    row_get(w, 2, &QUORUM, NULL);
    swarm_cluster_kill(&w->cluster, w->machines[1], false);
    kv_sim_disk_errors(w->cluster.sim, w->machines[1], 0);
    cr_assert(swarm_cluster_open(&w->cluster, w->machines[1]), "%s", w->cluster.why);
    row_heal(w, "new");
}

/* --- last write wins: writes on both sides of a network partition ----------------------------- */

ROW(last_write_wins, 5, true)
{
    write_in_both_halves(w, &QUORUM);
    row_heal(w, "b");
}

ROW(last_write_wins_by_clocks, 5, true)
{
    kv_sim_clock_jump(w->cluster.sim, w->machines[0], 1500);
    write_in_both_halves(w, &QUORUM);
    row_heal(w, "a");
}

ROW(last_write_wins_in_spite_of_a_clock, 5, true)
{
    kv_sim_clock_jump(w->cluster.sim, w->machines[0], 10000);
    write_in_both_halves(w, &QUORUM);
    row_heal(w, "b");
}
