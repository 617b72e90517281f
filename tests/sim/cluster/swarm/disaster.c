/*
 * The machines of a disaster, and the past of their cluster; see the header.
 */
#include "sim/cluster/swarm/disaster.h"

#include <stdio.h>

#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/swarm/keys.h"

#define SECOND KVI_SECOND_NS

static const char *const NAMES[DISASTER_SPACES] = {"a", "b", "c", "d", "e"};

void disaster_start(disaster *d, unsigned machine)
{
    disaster_machine *m = &d->machines[machine];
    const char *seeds[DISASTER_NODES];
    kv_policy policy = KV_POLICY_INIT;
    kv_options o = KV_OPTIONS_INIT;
    int err;

    for (unsigned i = 0; m->has_seeds && i < d->joined; i++)
        seeds[o.seed_count++] = d->machines[i].address;
    policy.n = d->n;
    o.policy = d->spaces == 0 ? &policy : NULL;
    o.seeds = m->has_seeds ? seeds : NULL;
    o.start = m->has_seeds && machine > 0 ? KV_JOIN : KV_CREATE;
    o.listen = "anything";
    o.flags = m->flags;
    m->flags = 0;
    swarm_keys_set(d->sim, machine, &o);
    err = kv_sim_open(d->sim, machine, &o, &m->db);
    if (err == KV_EINVAL && !m->has_seeds && m->address[0] == 'x') {
        m->has_seeds = true; /* a copy at a new address needs them */
        disaster_start(d, machine);
        return;
    }
    DISASTER_OK(d, err);
}

void disaster_stop(disaster *d, unsigned machine)
{
    kv *db = d->machines[machine].db;

    d->machines[machine].db = NULL;
    if (db && disaster_draw(d, 2))
        DISASTER_OK(d, kv_close(db));
    else if (db)
        DISASTER_OK(d, kv_sim_crash(d->sim, machine, KV_SIM_POWER_LOSS));
}

unsigned disaster_any(disaster *d)
{
    unsigned i;

    do
        i = disaster_draw(d, d->joined);
    while (!d->machines[i].db);
    return i;
}

static kv *any_store(disaster *d)
{
    return d->machines[disaster_any(d)].db;
}

kv *disaster_space(kv *db, unsigned space)
{
    kv *opened;

    return kv_space(db, NAMES[space], NULL, &opened) == KV_OK ? opened : NULL;
}

bool disaster_lock(kv *db)
{
    kv_policy policy = KV_POLICY_INIT;
    kv_op op = KV_OP_INIT;
    kv *locks;
    int err;

    policy.mode = KV_STRONG;
    policy.n = 3; /* so that two victims leave a replica, whatever the other keyspaces have */
    op.condition = KV_IF_ABSENT;
    if (kv_space(db, "locks", &policy, &locks))
        return false;
    err = kv_put(locks, "lock", 4, "held", 4, &op, NULL);
    cr_assert_eq(kv_close(locks), KV_OK);
    return err == KV_OK;
}

/* --- the steps of the past -------------------------------------------------------------------- */

/* Waits until no plan runs, and each member has its share. */
static void settle(disaster *d)
{
    for (unsigned seconds = 0, calm = 0; calm < 3; seconds++) {
        const kvi_ring *ring = kvi_node_ring(disaster_node(any_store(d)));

        calm =
            ring && !kvi_ring_target(ring) && kvi_ring_weighted(ring) == d->members ? calm + 1 : 0;
        DISASTER_ASSERT(d, seconds < 300, "the ring does not settle");
        kv_sim_run(d->sim, SECOND);
    }
}

static void join(disaster *d)
{
    disaster_machine *m = &d->machines[d->joined];

    (void)snprintf(m->address, sizeof m->address, "m%u", d->joined % 10);
    m->has_seeds = d->joined > 0;
    d->members++;
    disaster_start(d, d->joined++);
}

static void back_up(disaster *d, unsigned machine)
{
    disaster_machine *m = &d->machines[machine];

    if (!m->db || m->backup)
        return;
    m->backup = (enum disaster_backup)(1 + disaster_draw(d, 3));
    if (m->backup == DISASTER_CHECKPOINT)
        DISASTER_OK(d, kv_checkpoint(m->db, "backup"));
    if (m->backup == DISASTER_FILES)
        kvt_copy_dir(d->sim, machine, KVT_STORE_DIR, "backup");
    DISASTER_OK(d, kv_sim_copy_disk(d->sim, machine, DISASTER_NODES + machine));
}

static void commit(disaster *d, const kv_ring_change *changes, size_t count)
{
    kv_plan plan = KV_PLAN_INIT;
    kv *db = any_store(d);

    plan.changes = changes;
    plan.change_count = count;
    DISASTER_OK(d, kv_ring_plan(db, &plan, NULL));
    DISASTER_OK(d, kv_ring_commit(db, &plan, NULL));
}

/* A node leaves, or dies and is removed. No key loses its last replica. */
static void shrink(disaster *d)
{
    unsigned machine = disaster_any(d);
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_op op = KV_OP_INIT;
    bool dies = d->members > 2 && d->n > 1 && disaster_draw(d, 3) > 0;

    change.what = KV_RING_REMOVE;
    change.node = kvi_node_id(disaster_node(d->machines[machine].db));
    op.timeout_ms = 120000;
    back_up(d, machine);
    if (!dies)
        DISASTER_OK(d, kv_leave(d->machines[machine].db, &op));
    disaster_stop(d, machine);
    d->members--;
    if (!dies)
        return;
    kv_sim_run(d->sim, 20 * SECOND);
    DISASTER_OK(d, kv_ring_lose(any_store(d), change.node, NULL));
    kv_sim_run(d->sim, 2 * SECOND);
    commit(d, &change, 1);
}

static void change_n(disaster *d)
{
    kv_ring_change changes[1 + DISASTER_SPACES];
    kv_policy policy = KV_POLICY_INIT;

    policy.n = d->n = (uint8_t)(d->n == 3 ? 1 + disaster_draw(d, 2) : 3);
    for (unsigned i = 0; i <= d->spaces; i++) {
        changes[i] = (kv_ring_change)KV_RING_CHANGE_INIT;
        changes[i].what = KV_RING_POLICY;
        changes[i].space = i < d->spaces ? NAMES[i] : "";
        changes[i].policy = &policy;
    }
    commit(d, changes, 1 + d->spaces);
}

/* Puts all keys of a keyspace, or deletes half of them. */
static void write_keys(disaster *d, unsigned space, bool puts)
{
    kv *db = disaster_space(any_store(d), space);
    kv_op op = KV_OP_INIT;

    DISASTER_ASSERT(d, db, "a keyspace does not open: %s", kv_error_detail());
    kv_sim_run(d->sim, SECOND);
    op.w = KV_ALL;
    for (unsigned key = 0; key < DISASTER_KEYS; key++) {
        if (puts)
            DISASTER_OK(d, kv_put(db, &key, sizeof key, &space, sizeof space, &op, NULL));
        else if (disaster_draw(d, 2))
            DISASTER_OK(d, kv_delete(db, &key, sizeof key, &op, NULL));
        else
            continue;
        d->exists[space][key] = puts;
    }
    DISASTER_OK(d, kv_close(db));
}

static void step(disaster *d)
{
    unsigned what = disaster_draw(d, 10);

    if (what < 3 && d->joined < DISASTER_NODES)
        join(d);
    else if (what < 5 && d->members > 1)
        shrink(d);
    else if (what == 5)
        change_n(d);
    else if (what == 6 && !d->locked)
        d->locked = disaster_lock(any_store(d));
    else if (d->spaces < DISASTER_SPACES)
        write_keys(d, d->spaces++, true);
    settle(d);
}

void disaster_past(disaster *d)
{
    unsigned founders = 1 + disaster_draw(d, 4), steps = 1 + disaster_draw(d, 6);

    d->n = (uint8_t)kvi_min_u64(founders, 3);
    while (d->joined < founders)
        join(d);
    settle(d);
    write_keys(d, d->spaces++, true);
    for (unsigned done = 0; done < steps || (d->members < 2 && d->joined < DISASTER_NODES);
         done++) {
        bool all = disaster_draw(d, 2);

        for (unsigned i = 0; i < d->joined; i++)
            if (all || disaster_draw(d, 3) == 0)
                back_up(d, i);
        step(d);
    }
    if (!d->locked && disaster_draw(d, 2))
        d->locked = disaster_lock(any_store(d));
    write_keys(d, 0, false);
    kv_sim_run(d->sim, disaster_draw(d, 4) == 0 ? 25 * KVI_MINUTE_NS : 3 * SECOND); /* collects */
    if (d->joined == DISASTER_NODES || disaster_draw(d, 4) > 0)
        return;
    join(d);
    for (unsigned i = 0; i < 5000; i++) {
        const kvi_ring *ring = kvi_node_ring(disaster_node(any_store(d)));

        if (ring && kvi_ring_target(ring))
            break;
        kv_sim_run(d->sim, KVI_MS_NS);
    }
}
