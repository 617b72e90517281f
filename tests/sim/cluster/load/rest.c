/*
 * The acts of a loaded seed after which the cluster must come to rest; see load.h. All time
 * passes in the simulation: no clock is set forward, and no pause of a node is cut short.
 */
#include "sim/cluster/load/load.h"

#define GRACE_NS     (600 * SWARM_S) /* of a tombstone: kv_statistics.tombstones */
#define REST_NS      (900 * SWARM_S) /* after that */
#define POLL_NS      (20 * SWARM_S)
#define ABSENCE_NS   (20 * SWARM_S) /* until the others know that a node is away */
#define COMPARE_NS   (60 * SWARM_S)
#define LOG_BYTES    (192u << 10) /* that a node may keep for its log */
#define SAMPLES      40u
#define MISSED_KEYS  12u /* of each keyspace, that stay alive */
#define REPLICAS_MAX (2 * KV_REPLICAS_MAX)

static uint64_t disk_bytes(const load_cluster *l, unsigned *nodes)
{
    uint64_t bytes = 0;

    *nodes = 0;
    for (unsigned i = 0; i < LOAD_MACHINES; i++)
        if (load_is_node(l, i)) {
            bytes += kvi_sim_fs_used(l->sim->machines[i].env.fs);
            ++*nodes;
        }
    return bytes;
}

/* --- data that dies --------------------------------------------------------------------------- */

static void ask_mortal(load_cluster *l)
{
    const load_plan *p = &l->plan;
    load_put put = {LOAD_SPACES, p->dead_len, p->tagged, false, 0};

    put.expires = load_draw(l, 100) < p->expiring_percent;
    load_submit_put(l, load_any(l, p->origins), put);
}

static void ask_delete(load_cluster *l)
{
    load_key *k = &l->keys[l->cursor++];

    if (!k->expires && k->state != LOAD_REFUSED)
        load_submit(k, load_any(l, l->plan.origins), KV_REQUEST_DELETE, 0);
}

/* Writes keys, and returns when all are deleted or have expired. */
static void write_and_kill(load_cluster *l)
{
    unsigned first = l->count, window = load_gentle_window(l, l->plan.dead_len);

    load_loop(l, ask_mortal, l->plan.dead, window);
    l->cursor = first;
    load_loop(l, ask_delete, l->count - first, window);
    load_run(l, (l->plan.expiring_percent ? LOAD_TTL_MS * SWARM_MS : 0) + POLL_NS);
    for (load_key *k = l->keys + first; k < l->keys + l->count; k++)
        if (k->expires && k->state != LOAD_REFUSED) {
            k->state = LOAD_DEAD;
            k->undecided = l->plan.kinds[k->space] == LOAD_STRONG;
        }
}

/* A quarter of the dead values may remain, because a compaction must be worth its cost. */
static void await_free_disks(load_cluster *l, uint64_t before, uint64_t end_ns)
{
    uint64_t dead = 0, limit, used;
    unsigned nodes;

    for (const load_key *k = l->keys; k < l->keys + l->count; k++)
        dead += k->state == LOAD_DEAD ? k->len : 0;
    (void)disk_bytes(l, &nodes);
    limit = before + (uint64_t)nodes * LOG_BYTES + l->plan.n * (dead / 4);
    limit += (uint64_t)l->plan.n * l->plan.dead * LOAD_OVERHEAD;
    while ((used = disk_bytes(l, &nodes)) > limit && load_now(l) < end_ns)
        load_run(l, POLL_NS);
    (void)load_judge(l, LOAD_RULE_VALUES, used <= limit,
                     "%u disks hold %llu KiB; they held %llu KiB before %llu KiB were put and "
                     "have died",
                     nodes, (unsigned long long)used >> 10, (unsigned long long)before >> 10,
                     (unsigned long long)dead >> 10);
}

/* Asks the nodes that may store the key for their versions. Returns their number. */
static size_t explain(load_cluster *l, load_key *k, kv_replica out[REPLICAS_MAX])
{
    char buffer[LOAD_KEY_MAX];
    kv_slice name = load_name(k, buffer);
    size_t count = REPLICAS_MAX;
    int err;

    for (size_t i = 0; i < count; i++)
        out[i] = (kv_replica)KV_REPLICA_INIT;
    k->read_ns = load_now(l);
    err = kv_explain(l->db[0][k->space], name.data, name.len, NULL, out, &count);
    return load_succeeds(l, err, "kv_explain()") ? count : 0;
}

/* Returns the number of nodes that keep anything of the key. */
static unsigned count_keepers(load_cluster *l, load_key *k)
{
    kv_replica replicas[REPLICAS_MAX];
    size_t count = explain(l, k, replicas);
    unsigned keepers = 0;

    for (size_t i = 0; i < count; i++)
        keepers += replicas[i].answer != KV_ENOTFOUND;
    return keepers;
}

static void await_removal(load_cluster *l, unsigned first, uint64_t end_ns)
{
    unsigned stride = 1 + (l->count - first) / SAMPLES;

    for (unsigned i = first; i < l->count; i += stride) {
        unsigned keepers;

        if (l->keys[i].state != LOAD_DEAD)
            continue;
        while ((keepers = count_keepers(l, &l->keys[i])) > 0 && load_now(l) < end_ns)
            load_run(l, POLL_NS);
        if (!load_judge(l, LOAD_RULE_TOMBSTONES, keepers == 0,
                        "%u nodes still keep the %s key %u of keyspace %u", keepers,
                        l->keys[i].expires ? "expired" : "deleted", i, l->keys[i].space))
            return;
    }
}

/* The node misses writes for which no hints are kept, too. */
static void send_away(load_cluster *l, unsigned machine)
{
    unsigned first = l->count;

    l->faulty = true;
    l->plan.origins &= ~(1u << machine);
    load_close(l, machine);
    load_run(l, ABSENCE_NS);
    for (unsigned space = 0; space < l->plan.spaces; space++)
        load_put_many(l, (load_put){space, 100, false, false, KV_PRIMARIES_ONLY}, MISSED_KEYS);
    for (unsigned i = first; i < l->count; i++)
        l->keys[i].missed = true;
}

bool load_let_data_die(load_cluster *l)
{
    const unsigned away = 1;
    uint64_t before, died_ns;
    unsigned first, nodes;

    if (l->plan.away)
        send_away(l, away);
    before = disk_bytes(l, &nodes);
    first = l->count;
    write_and_kill(l);
    died_ns = load_now(l);
    for (unsigned i = 0; i < 2 && !l->plan.away; i++) { /* the first may end expired keys */
        load_scan(l);
        load_run(l, COMPARE_NS);
    }
    await_free_disks(l, before, died_ns + GRACE_NS + REST_NS);
    if (l->plan.away) {
        if (!load_open(l, away))
            return false;
        load_run(l, COMPARE_NS);
        if (!load_open_spaces(l, away))
            return false;
        l->faulty = false;
    }
    await_removal(l, first, kvi_max_u64(died_ns + GRACE_NS, load_now(l)) + REST_NS);
    return true;
}

/* --- comparison ------------------------------------------------------------------------------- */

static void judge_versions(load_cluster *l, load_key *k)
{
    kv_replica replicas[REPLICAS_MAX];
    size_t count = explain(l, k, replicas);

    for (size_t i = 0; i < count && replicas[i].role == KV_PRIMARY; i++)
        (void)load_judge(l, LOAD_RULE_COMPARED,
                         replicas[i].answer == KV_OK && replicas[i].version == replicas[0].version,
                         "the replicas of key %u in keyspace %u differ, or %s lacks it",
                         (unsigned)(k - l->keys), k->space, replicas[i].address);
}

/* If the nodes have compared all keyspaces by themselves, a repair finds no difference. A repair
 * could share a blind spot with them, so some keys are looked at first. */
void load_judge_compared(load_cluster *l)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = (uint32_t)(COMPARE_NS / SWARM_MS);
    load_run(l, COMPARE_NS);
    for (unsigned i = 0; i < l->count; i++) {
        load_key *k = &l->keys[i];

        if (k->state == LOAD_STORED && (k->missed || i % (1 + l->count / SAMPLES) == 0))
            judge_versions(l, k);
    }
    for (unsigned i = 0; i < LOAD_MACHINES; i++) {
        kv_repair_report report = KV_REPAIR_REPORT_INIT;
        int err;

        if (!load_is_node(l, i))
            continue;
        err = kv_repair(l->db[i][0], &op, &report);
        (void)load_judge(l, LOAD_RULE_COMPARED, err == KV_OK && report.keys_different == 0,
                         "kv_repair() at node %u finds %llu differences, and is %s: %s", i,
                         (unsigned long long)report.keys_different, kv_strerror(err),
                         err ? kv_error_detail() : "");
    }
}
