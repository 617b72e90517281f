/*
 * The acts of a loaded seed that change the ring, and the disks that fill up; see load.h.
 * The last of the first nodes is the one that leaves or is wiped.
 */
#include <stdio.h>
#include <string.h>

#include "sim/cluster/load/load.h"
#include "sim/sim_disk.h"

#define POLL_NS        (250 * SWARM_MS)
#define CHANGE_NS      (20 * SWARM_S) /* for any change */
#define CHANGE_TRIPS   40u
#define TRIP_BYTES     (64u << 10)     /* for each further round trip */
#define WIPE_NS        (30 * SWARM_S)  /* until the old node is known to be dead */
#define CHANGE_MAX_NS  (120 * SWARM_S) /* after the limit; then it does not end */
#define LOSS_PPM       100000u
#define DISK_FREE      (600u << 10)
#define FILL_PUTS      1000u
#define FILL_FAILURES  12u /* then other files fill the disks that still have space */
#define SOME_FULL      2u  /* nodes: the majority of some keys' primaries */
#define SOME_PUTS      24u
#define SOME_LEN       200u
#define FULL_PUTS      6u
#define FULL_GETS      12u
#define ABSENCE_NS     (20 * SWARM_S) /* until all know that a node has gone, or is back */
#define RECOVERY_PUTS  30u
#define RECOVERY_PAUSE (10 * SWARM_S)

/* --- changes of the ring ---------------------------------------------------------------------- */

static unsigned last_newcomer(const load_cluster *l)
{
    return l->plan.nodes + l->plan.clients + l->newcomers - 1;
}

/* Lists the members that node 0 knows at the address of a machine, and returns their number. */
static unsigned members_at(load_cluster *l, unsigned machine, kv_member out[LOAD_MACHINES])
{
    size_t count = LOAD_MACHINES;
    unsigned found = 0;
    char address[16];

    (void)snprintf(address, sizeof address, "m%u", machine);
    for (size_t i = 0; i < count; i++)
        out[i] = (kv_member)KV_MEMBER_INIT;
    if (!load_succeeds(l, kv_members(l->db[0][0], out, &count), "kv_members()"))
        return 0;
    for (size_t i = 0; i < count && i < LOAD_MACHINES; i++)
        if (strcmp(out[i].address, address) == 0)
            out[found++] = out[i];
    return found;
}

static bool commit_removal(load_cluster *l, uint64_t node)
{
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;

    change.what = KV_RING_REMOVE;
    change.node = node;
    plan.changes = &change;
    plan.change_count = 1;
    return load_succeeds(l, kv_ring_plan(l->db[0][0], &plan, NULL), "kv_ring_plan()") &&
           load_succeeds(l, kv_ring_commit(l->db[0][0], &plan, NULL), "kv_ring_commit()");
}

bool load_begin_change(load_cluster *l, enum load_change change)
{
    kv_member members[LOAD_MACHINES];
    unsigned last = l->plan.nodes - 1;

    l->change_begin_ns = load_now(l);
    l->change_end_ns = UINT64_MAX;
    if (change == LOAD_JOIN) {
        l->newcomers++;
        return load_open(l, last_newcomer(l));
    }
    if (!load_judge(l, LOAD_RULE_CALLS, members_at(l, last, members) == 1, "a member is missing"))
        return false;
    l->former = members[0].node;
    if (change == LOAD_LEAVE) {
        l->plan.origins &= ~(1u << last);
        return commit_removal(l, l->former);
    }
    l->faulty = true;
    load_close(l, last);
    return load_succeeds(l, kv_sim_wipe(l->sim, last), "kv_sim_wipe()") && load_open(l, last);
}

static bool has_changed(load_cluster *l, enum load_change change, kv_ring_status *status)
{
    unsigned machine = change == LOAD_JOIN ? last_newcomer(l) : l->plan.nodes - 1;
    kv_member members[LOAD_MACHINES];
    unsigned count = members_at(l, machine, members);
    bool changed = change == LOAD_LEAVE && count == 0;

    for (unsigned i = 0; i < count; i++)
        changed = changed || (members[i].node != l->former && members[i].partitions > 0);
    return changed && kv_ring_progress(l->db[0][0], NULL, status) == KV_OK &&
           status->stage == KV_RING_SETTLED;
}

static void set_loss(load_cluster *l, uint32_t ppm)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;

    network.loss_ppm = ppm;
    (void)load_succeeds(l, kv_sim_set_network(l->sim, &network), "kv_sim_set_network()");
}

/* Returns the time for a change in which one link carries all data twice. */
static uint64_t change_limit_ns(const load_cluster *l, enum load_change change)
{
    uint64_t bytes = load_live_bytes(l, LOAD_SPACES);
    uint64_t trips = CHANGE_TRIPS + bytes / TRIP_BYTES;
    uint64_t rate_ns = l->plan.transfer_rate ? bytes * SWARM_S / l->plan.transfer_rate : 0;

    if (l->plan.lossy)
        trips *= 3;
    return CHANGE_NS + rate_ns + trips * load_trip_ns(l) + load_sending_ns(l, 2 * bytes) +
           (change == LOAD_WIPE ? WIPE_NS : 0);
}

/* Leaves the cluster as if it had always had the new members. */
static bool tidy_up(load_cluster *l, enum load_change change)
{
    unsigned last = l->plan.nodes - 1;
    int err;

    load_run(l, l->faulty ? 15 * SWARM_S : 2 * SWARM_S);
    if (change == LOAD_LEAVE) {
        load_close(l, last);
        return true;
    }
    if (change == LOAD_JOIN)
        return load_open_spaces(l, last_newcomer(l));
    err = kv_ring_lose(l->db[0][0], l->former, NULL);
    load_run(l, 2 * SWARM_S); /* its ring documents make strong writes begin again */
    return load_succeeds(l, err == KV_ENOENT ? KV_OK : err, "kv_ring_lose()") &&
           load_open_spaces(l, last);
}

bool load_await_change(load_cluster *l, enum load_change change, enum load_rule rule)
{
    uint64_t begin_ns = load_now(l), limit_ns = change_limit_ns(l, change), took_ns;
    kv_ring_status status = KV_RING_STATUS_INIT;
    bool changed, good;

    l->faulty = l->faulty || l->plan.lossy;
    set_loss(l, l->plan.lossy ? LOSS_PPM : 0);
    while (!(changed = has_changed(l, change, &status)) &&
           load_now(l) < begin_ns + limit_ns + CHANGE_MAX_NS)
        load_run(l, POLL_NS);
    took_ns = load_now(l) - begin_ns;
    set_loss(l, 0);
    if (!changed) {
        (void)load_succeeds(l, kv_ring_progress(l->db[0][0], NULL, &status), "kv_ring_progress()");
        return load_judge(l, rule, false, "the change of the ring does not end: %s", status.why);
    }
    (void)load_judge(l, LOAD_RULE_MOVE, took_ns <= limit_ns,
                     "a change of a ring with %llu bytes takes %.1f s, not %.1f s",
                     (unsigned long long)load_live_bytes(l, LOAD_SPACES), load_seconds(took_ns),
                     load_seconds(limit_ns));
    good = tidy_up(l, change);
    l->change_end_ns = load_now(l);
    l->faulty = false;
    return good;
}

/* --- full disks ------------------------------------------------------------------------------- */

static void leave_free(load_cluster *l, unsigned machine, uint64_t bytes)
{
    kvi_sim_fs *fs = l->sim->machines[machine].env.fs;
    kvi_sim_fs_faults faults = {.capacity = kvi_sim_fs_used(fs) + bytes};

    kvi_sim_fs_set_faults(fs, &faults);
}

/* Leaves a node a little less than its reserve. Its ballast counts as space left. */
static void take_reserve(load_cluster *l, unsigned machine, uint64_t reserve)
{
    const uint64_t wanted = reserve - reserve / 16;
    kv_statistics s = KV_STATISTICS_INIT;

    leave_free(l, machine, wanted);
    if (kv_stats(l->db[machine][0], &s) == KV_OK && s.disk_left > wanted)
        leave_free(l, machine, wanted - kvi_min_u64(s.disk_left - wanted, wanted));
}

/* Returns true if each node among the first machines says that it refuses puts. shrinks: takes
 * space from those that do not. */
static bool are_full(load_cluster *l, unsigned machines, bool shrinks)
{
    bool full = true;

    for (unsigned i = 0; i < machines; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        if (!load_is_node(l, i) || !load_succeeds(l, kv_stats(l->db[i][0], &s), "kv_stats()") ||
            s.disk_left < s.disk_reserve)
            continue;
        full = false;
        if (shrinks)
            take_reserve(l, i, s.disk_reserve);
    }
    return full;
}

static bool is_full(load_cluster *l, bool shrinks)
{
    return are_full(l, LOAD_MACHINES, shrinks);
}

static load_put filling_put(const load_cluster *l)
{
    return (load_put){LOAD_SPACES, l->plan.disk_option ? 24000 : 6000, false, false, 0};
}

static void free_disks(load_cluster *l)
{
    for (unsigned i = 0; i < l->sim->count; i++)
        kvi_sim_fs_set_faults(l->sim->machines[i].env.fs, NULL);
}

/* Makes a request at any machine for each of these keys that has this state. */
static void ask_each(load_cluster *l, unsigned first, unsigned step, enum load_state state,
                     uint8_t call)
{
    for (unsigned i = first; i < l->count; i += step)
        if (l->keys[i].state == state) {
            load_submit(&l->keys[i], load_any(l, UINT32_MAX), call, 0);
            load_drain(l);
        }
}

/* All nodes can be reached, and only some are full. Gets must find each acknowledged put, and a
 * deleted key must not return when the disks have space again. */
static void fill_some(load_cluster *l)
{
    unsigned first = l->count;

    for (unsigned i = 0; i < FILL_PUTS && !are_full(l, SOME_FULL, true); i++)
        (void)load_put_now(l, load_any(l, UINT32_MAX), filling_put(l));
    for (unsigned i = 0; i < SOME_PUTS; i++)
        (void)load_put_now(l, load_any(l, UINT32_MAX),
                           (load_put){LOAD_SPACES, SOME_LEN, false, false, 0});
    ask_each(l, first, 1, LOAD_STORED, KV_REQUEST_GET);
    ask_each(l, first, 2, LOAD_STORED, KV_REQUEST_DELETE);
    free_disks(l);
    load_run(l, ABSENCE_NS);
    ask_each(l, first, 1, LOAD_DEAD, KV_REQUEST_GET);
}

/* While only some disks are full, a put may fail in any way. */
static void fill(load_cluster *l)
{
    uint64_t failed = l->failed;

    for (unsigned i = 0; i < FILL_PUTS; i++) {
        if (l->failed > failed && is_full(l, l->failed >= failed + FILL_FAILURES))
            return;
        (void)load_put_now(l, load_any(l, UINT32_MAX), filling_put(l));
    }
}

static void put_to_full_cluster(load_cluster *l)
{
    uint64_t limit_ns = SWARM_S / 2 + 6 * load_trip_ns(l) +
                        load_sending_ns(l, 2ull * l->plan.n * filling_put(l).len);
    unsigned machine = load_any(l, UINT32_MAX);
    uint64_t begin_ns = load_now(l), took_ns;
    int err;

    if (!is_full(l, false))
        return; /* a compaction has freed space */
    err = load_put_now(l, machine, filling_put(l));
    took_ns = load_now(l) - begin_ns;
    if (err && is_full(l, false))
        (void)load_judge(l, LOAD_RULE_FULL, err == KV_ENOSPC && took_ns <= limit_ns,
                         "a put to keyspace %u of a full cluster at machine %u is %s after "
                         "%.3f s: %s",
                         l->keys[l->count - 1].space, machine, kv_strerror(err),
                         load_seconds(took_ns), kv_error_detail());
}

/* Returns true if the detail names the disk of a node that may have lent all that it can. A node
 * keeps the space for a compaction, which a host cannot see, and which may be all of its tables.
 * The reserve has an eighth of them more. */
static bool is_exhausted(load_cluster *l, const char *detail)
{
    for (unsigned i = 0; i < LOAD_MACHINES; i++) {
        kv_statistics s = KV_STATISTICS_INIT;
        char disk[32];

        (void)snprintf(disk, sizeof disk, "the disk of m%u ", i);
        if (strstr(detail, disk) && load_is_node(l, i) && kv_stats(l->db[i][0], &s) == KV_OK)
            return s.disk_left <= s.disk_reserve - s.disk_reserve / 9;
    }
    return false;
}

static void get_from_full_cluster(load_cluster *l, load_key *k)
{
    uint64_t limit_ns =
        SWARM_S / 2 + 10 * load_trip_ns(l) + load_sending_ns(l, 6ull * l->plan.n * k->len);
    uint64_t begin_ns = load_now(l), took_ns;
    kv_result result = KV_RESULT_INIT;
    char buffer[LOAD_KEY_MAX], detail[200];
    kv_slice name = load_name(k, buffer);
    int err;

    k->read_ns = begin_ns;
    err = kv_get(l->db[0][k->space], name.data, name.len, NULL, &result);
    took_ns = load_now(l) - begin_ns;
    (void)snprintf(detail, sizeof detail, "%s", err ? kv_error_detail() : "");
    if (err == KV_OK || err == KV_ENOTFOUND)
        load_judge_value(k, err ? NULL : result.values);
    (void)load_judge(
        l, LOAD_RULE_FULL, took_ns <= limit_ns && (!err || is_exhausted(l, detail)),
        "a get of key %u, while disks are full and a node is away, is %s after %.3f s: %s",
        (unsigned)(k - l->keys), kv_strerror(err), load_seconds(took_ns), detail);
    kv_result_free(&result);
}

/* The disks have not filled at the same time, so some replicas lack the last keys. Without one
 * node, every majority of a strong keyspace may include such a replica. */
static bool read_without_one_node(load_cluster *l)
{
    const unsigned away = 1;
    unsigned gets = 0;

    for (load_key *k = l->keys + l->count; k-- > l->keys && gets < FULL_GETS;) {
        if (k->state != LOAD_STORED || l->plan.kinds[k->space] != LOAD_STRONG)
            continue;
        if (gets++ == 0) {
            load_close(l, away);
            load_run(l, ABSENCE_NS);
        }
        get_from_full_cluster(l, k);
    }
    if (gets == 0)
        return true;
    if (!load_open(l, away))
        return false;
    load_run(l, ABSENCE_NS);
    return load_open_spaces(l, away);
}

static bool add_node(load_cluster *l)
{
    bool good = load_begin_change(l, LOAD_JOIN) && load_await_change(l, LOAD_JOIN, LOAD_RULE_GROW);

    l->faulty = true;
    return good;
}

/* Returns the bytes that a node must free before it has space for a put. */
static uint64_t shortfall(load_cluster *l, unsigned machine)
{
    kv_statistics s = KV_STATISTICS_INIT;

    if (!load_is_node(l, machine) || kv_stats(l->db[machine][0], &s) != KV_OK)
        return 0;
    return s.disk_reserve - kvi_min_u64(s.disk_left, s.disk_reserve);
}

/* Other files give up these bytes, less those of one put. So the disk would still be full, if the
 * node had freed nothing. */
static void give_back(load_cluster *l, unsigned machine, uint64_t bytes)
{
    kvi_sim_fs *fs = l->sim->machines[machine].env.fs;
    kvi_sim_fs_faults faults = fs->faults;

    if (faults.capacity > 0 && bytes > filling_put(l).len) {
        faults.capacity += bytes - filling_put(l).len;
        kvi_sim_fs_set_faults(fs, &faults);
    }
}

static int put_until_stored(load_cluster *l)
{
    int err = KV_ENOSPC;

    for (unsigned i = 0; i < RECOVERY_PUTS && err; i++) {
        load_run(l, RECOVERY_PAUSE);
        err = load_put_now(l, load_any(l, UINT32_MAX), filling_put(l));
    }
    return err;
}

/* A node that joins a full cluster makes space only in its own zone. A put may need two zones, and
 * so two new nodes. A join frees a share of each node's data, which may be less than
 * the node lacked before. Returns false if the run cannot continue. */
static bool grow(load_cluster *l)
{
    bool needs_two = l->plan.zones > 1;
    uint64_t lacked[LOAD_MACHINES];
    int err;

    for (unsigned i = 0; i < LOAD_MACHINES; i++)
        lacked[i] = shortfall(l, i);
    if (!add_node(l))
        return false;
    if (needs_two && last_newcomer(l) + 1 == LOAD_MACHINES)
        return true;
    if (needs_two && !add_node(l))
        return false;
    err = put_until_stored(l);
    if (err == KV_ENOSPC) {
        for (unsigned i = 0; i < LOAD_MACHINES; i++)
            give_back(l, i, lacked[i]);
        err = put_until_stored(l);
    }
    (void)load_judge(l, LOAD_RULE_GROW, err == KV_OK,
                     "after the cluster has grown, puts are %s: %s", kv_strerror(err),
                     kv_error_detail());
    return true;
}

/* A node that has given away too little stays full, and cannot catch up with the others. */
static bool lift_disk_option(load_cluster *l)
{
    l->plan.disk_option = 0;
    for (unsigned i = 0; i < l->plan.nodes; i++) {
        if (!load_is_node(l, i))
            continue;
        load_close(l, i);
        if (!load_open(l, i))
            return false;
        load_run(l, ABSENCE_NS);
        if (!load_open_spaces(l, i))
            return false;
    }
    return true;
}

bool load_fill_and_grow(load_cluster *l)
{
    l->faulty = true;
    if (!l->plan.disk_option)
        fill_some(l);
    for (unsigned i = 0; i < LOAD_MACHINES && !l->plan.disk_option; i++)
        if (load_is_node(l, i))
            leave_free(l, i, DISK_FREE);
    for (unsigned i = 0; i < FULL_PUTS; i++) {
        if (!is_full(l, false))
            fill(l);
        load_run(l, SWARM_S);
        put_to_full_cluster(l);
    }
    if (!read_without_one_node(l) || !grow(l))
        return false;
    free_disks(l); /* the fault stays: a node notices its free space only later */
    return !l->plan.disk_option || lift_disk_option(l);
}
