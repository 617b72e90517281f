/*
 * Rehearses the failures of a cluster in the simulator; see the header.
 */
#include "rehearsal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WAIT_S         60
#define DEFAULT_SEEDS  2
#define FAULTS         12u
#define FAULT_REQUESTS 10u
#define FAULT_LOSS_PPM 20000u
#define MEMBERS_MAX    (2 * MACHINES_MAX)

static const char *const addresses[MACHINES_MAX] = {"m0", "m1", "m2", "m3"};
static const char *const space_names[SPACES] = {"bulk", "strong"};

static bool has(unsigned set, unsigned machine)
{
    return set >> machine & 1;
}

static unsigned all_machines(const rehearsal *r)
{
    return (1u << r->layout->machines) - 1;
}

static unsigned draw(rehearsal *r, unsigned below)
{
    return (unsigned)(erand48(r->random) * below);
}

static void set_loss(rehearsal *r, uint32_t ppm)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;

    network.delay_max_ns = r->layout->delay_ms * NS_PER_MS;
    network.delay_min_ns = network.delay_max_ns / 2;
    network.loss_ppm = network.duplicate_ppm = ppm;
    MUST(kv_sim_set_network(r->sim, &network));
}

void rehearsal_wait(rehearsal *r)
{
    kv_sim_run(r->sim, WAIT_S * NS_PER_S);
}

void rehearsal_start(rehearsal *r, unsigned set, uint32_t flags)
{
    for (unsigned i = 0; i < r->layout->machines; i++) {
        kv_options o = KV_OPTIONS_INIT;

        o.flags = flags;
        o.listen = addresses[i];
        o.start = i == 0 && r->puts == 0 ? KV_CREATE : KV_JOIN;
        o.seeds = addresses;
        o.seed_count = o.start == KV_CREATE ? 0 : r->layout->machines;
        o.zone = r->layout->zone[i];
        o.weight = r->layout->weight[i];
        o.policy = &r->layout->policy[BULK];
        if (has(set, i))
            MUST(kv_sim_open(r->sim, i, &o, &r->node[i]));
    }
}

void rehearsal_crash(rehearsal *r, unsigned set)
{
    for (unsigned i = 0; i < r->layout->machines; i++) {
        if (!has(set, i))
            continue;
        for (unsigned space = 0; space < SPACES; space++) {
            MUST(kv_close(r->space[i][space]));
            r->space[i][space] = NULL;
        }
        MUST(kv_sim_crash(r->sim, i, KV_SIM_POWER_LOSS));
        r->node[i] = NULL;
    }
}

void rehearsal_isolate(rehearsal *r, unsigned set)
{
    for (unsigned from = 0; from < r->layout->machines; from++)
        for (unsigned to = 0; to < r->layout->machines; to++)
            kv_sim_cut(r->sim, from, to, has(set, from) != has(set, to));
}

/** Returns the number of members in this state, and their ids. */
static size_t find_members(kv *db, uint8_t state, uint64_t ids[MEMBERS_MAX])
{
    kv_member members[MEMBERS_MAX];
    size_t count = MEMBERS_MAX, found = 0;

    for (size_t i = 0; i < count; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    MUST(kv_members(db, members, &count));
    EXPECT(count <= MEMBERS_MAX);
    for (size_t i = 0; i < count; i++)
        if (members[i].state == state)
            ids[found++] = members[i].node;
    return found;
}

bool rehearsal_lose_dead(rehearsal *r, unsigned machine)
{
    uint64_t dead[MEMBERS_MAX];
    size_t count = find_members(r->node[machine], KV_MEMBER_DEAD, dead);
    bool decided = true;

    for (size_t i = 0; i < count; i++) {
        int err = kv_ring_lose(r->node[machine], dead[i], NULL);

        EXPECT(err == KV_OK || err == KV_EUNAVAILABLE);
        decided &= err == KV_OK;
    }
    return decided;
}

void rehearsal_remove_lost(rehearsal *r, unsigned machine)
{
    kv_ring_change changes[MEMBERS_MAX];
    uint64_t lost[MEMBERS_MAX];
    kv_plan plan = KV_PLAN_INIT;

    plan.changes = changes;
    plan.change_count = find_members(r->node[machine], KV_MEMBER_LOST, lost);
    for (size_t i = 0; i < plan.change_count; i++)
        changes[i] =
            (kv_ring_change){.size = sizeof *changes, .what = KV_RING_REMOVE, .node = lost[i]};
    MUST(kv_ring_plan(r->node[machine], &plan, NULL));
    MUST(kv_ring_commit(r->node[machine], &plan, NULL));
}

static kv *space_at(rehearsal *r, unsigned machine, enum space space)
{
    kv **handle = &r->space[machine][space];

    if (!*handle)
        MUST(kv_space(r->node[machine], space_names[space], &r->layout->policy[space], handle));
    return *handle;
}

static bool write_key(rehearsal *r, unsigned machine, enum space space, uint8_t key, uint8_t w)
{
    uint32_t value = ++r->puts;
    kv_op op = KV_OP_INIT;
    int err;

    op.w = w;
    op.flags = space == BULK ? KV_OVERWRITE : 0;
    err = kv_put(space_at(r, machine, space), &key, 1, &value, sizeof value, &op, NULL);
    EXPECT(err == KV_OK || err == KV_EUNAVAILABLE || err == KV_EUNCERTAIN || err == KV_EBUSY);
    if (err == KV_OK)
        r->acknowledged[space][key] = value;
    return err == KV_OK;
}

static void read_key(rehearsal *r, unsigned machine, enum space space, uint8_t key, reads *sum)
{
    kv_result result = KV_RESULT_INIT;
    int err = kv_get(space_at(r, machine, space), &key, 1, NULL, &result);
    bool current = false;

    for (uint32_t i = 0; i < result.count; i++) {
        uint32_t value;

        EXPECT(result.values[i].len == sizeof value);
        memcpy(&value, result.values[i].data, sizeof value);
        current |= value >= r->acknowledged[space][key];
    }
    kv_result_free(&result);
    if (err == KV_EUNAVAILABLE || err == KV_EBUSY) {
        sum->refused++;
        return;
    }
    EXPECT(err == KV_OK || err == KV_ESIBLINGS || err == KV_ENOTFOUND);
    sum->current += current;
    sum->old += !current;
    sum->with_siblings += err == KV_ESIBLINGS;
}

unsigned rehearsal_write(rehearsal *r, unsigned machine, enum space space, uint8_t w)
{
    unsigned written = 0;

    for (uint8_t key = 0; key < KEYS; key++)
        written += write_key(r, machine, space, key, w);
    return written;
}

reads rehearsal_read(rehearsal *r, unsigned machine, enum space space)
{
    reads sum = {0};

    for (uint8_t key = 0; key < KEYS; key++)
        read_key(r, machine, space, key, &sum);
    return sum;
}

void rehearsal_expect_service(rehearsal *r, unsigned machine)
{
    EXPECT(rehearsal_read(r, machine, BULK).current == KEYS);
    EXPECT(rehearsal_read(r, machine, STRONG).current == KEYS);
    EXPECT(rehearsal_write(r, machine, BULK, 0) == KEYS);
    EXPECT(rehearsal_write(r, machine, STRONG, 0) == KEYS);
}

void rehearsal_random_faults(rehearsal *r)
{
    reads strong = {0};

    set_loss(r, FAULT_LOSS_PPM);
    for (unsigned fault = 0; fault < FAULTS; fault++) {
        unsigned set = draw(r, all_machines(r) + 1), off = draw(r, 2) ? set : 0;

        rehearsal_isolate(r, set);
        rehearsal_crash(r, off);
        for (unsigned i = 0; i < 2 * FAULT_REQUESTS; i++) {
            unsigned machine = draw(r, r->layout->machines);
            uint8_t key = (uint8_t)draw(r, KEYS);

            if (i == FAULT_REQUESTS) {
                kv_sim_heal(r->sim);
                rehearsal_start(r, off, 0);
            }
            if (!r->node[machine])
                continue;
            read_key(r, machine, STRONG, key, &strong);
            (void)write_key(r, machine, STRONG, key, 0);
            (void)write_key(r, machine, BULK, key, 0);
            kv_sim_run(r->sim, draw(r, NS_PER_S));
        }
    }
    EXPECT(strong.old == 0 && strong.current > 0);
    set_loss(r, 0);
    rehearsal_wait(r);
    rehearsal_expect_service(r, draw(r, r->layout->machines));
}

static unsigned long setting(const char *name, unsigned long fallback)
{
    const char *text = getenv(name);

    return text && *text ? strtoul(text, NULL, 0) : fallback;
}

void rehearse(const layout *machines, const char *name, void (*scene)(rehearsal *r))
{
    unsigned long first = setting("SEED", 1), seeds = setting("SEEDS", DEFAULT_SEEDS);

    EXPECT(seeds > 0 && machines->machines <= MACHINES_MAX);
    for (unsigned long seed = first; seed - first < seeds; seed++) {
        rehearsal r = {.layout = machines, .random = {0, (unsigned short)seed}};
        kv_sim_options o = KV_SIM_OPTIONS_INIT;

        (void)snprintf(recipe_case, sizeof recipe_case, "%s, seed %lu, ", name, seed);
        o.seed = seed;
        o.machines = machines->machines;
        MUST(kv_sim_new(&o, &r.sim));
        set_loss(&r, 0);
        rehearsal_start(&r, all_machines(&r), 0);
        rehearsal_wait(&r);
        EXPECT(rehearsal_write(&r, 0, BULK, 0) == KEYS);
        EXPECT(rehearsal_write(&r, 0, STRONG, 0) == KEYS);
        rehearsal_wait(&r);
        scene(&r);
        rehearsal_crash(&r, all_machines(&r));
        kv_sim_free(r.sim);
    }
}
