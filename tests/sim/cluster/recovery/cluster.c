/*
 * Opens and stops the machines of a seed; see recovery.h.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "sim/cluster/recovery/recovery.h"
#include "support/sim_builder.h"

#define RING_BITS 6u
#define FORM_NS   (4 * RECOVERY_S)

static void print_event(void *user, int level, const char *line)
{
    if (level <= KV_LOG_INFO)
        fprintf(stderr, "%.3f %s\n", (double)recovery_now(user) / (double)RECOVERY_S, line);
}

static bool open_as(recovery_run *r, unsigned machine, uint8_t start)
{
    static const char *const ZONES[] = {"a", "b", "c"};
    const recovery_plan *p = &r->plan;
    const kv_policy policy = {.size = sizeof policy,
                              .conflict = p->last_write_wins ? KV_LAST_WRITE_WINS : KV_SIBLINGS};
    const kvt_setup setup = {.nodes = p->nodes,
                             .seeds = 3,
                             .joins = start == KV_JOIN,
                             .unlisted_clients = !p->clients_listen,
                             .real_sizes =
                                 p->act == RECOVERY_CATCH_UP || p->act == RECOVERY_BUSY_WATCH,
                             .options = {.policy = &policy,
                                         .zone = p->zones ? ZONES[p->sites[machine]] : NULL,
                                         .memory = p->memory,
                                         .compression = KV_COMPRESS_NONE}};

    return recovery_succeeds(r, kvt_sim_open(r->sim, setup, machine, r->db[machine]), "kv_open()");
}

bool recovery_open(recovery_run *r, unsigned machine)
{
    return r->db[machine][RECOVERY_AVAILABLE] || open_as(r, machine, KV_JOIN);
}

int recovery_attach(recovery_run *r, unsigned machine)
{
    kv_policy strong = KV_POLICY_INIT;
    kv **db = r->db[machine];
    int err;

    strong.mode = KV_STRONG;
    err = db[RECOVERY_STRONG]
              ? KV_OK
              : kv_space(db[RECOVERY_AVAILABLE], "strong", &strong, &db[RECOVERY_STRONG]);
    for (recovery_watcher *w = r->watchers; !err && w < r->watchers + r->plan.watchers; w++)
        if (w->machine == machine && !w->watch)
            err = recovery_watch_open(w);
    return err;
}

void recovery_stop(recovery_run *r, unsigned machine, enum recovery_stop how)
{
    kv *store = r->db[machine][RECOVERY_AVAILABLE], *strong = r->db[machine][RECOVERY_STRONG];
    int err;

    r->db[machine][RECOVERY_AVAILABLE] = r->db[machine][RECOVERY_STRONG] = NULL;
    for (recovery_watcher *w = r->watchers; w < r->watchers + r->plan.watchers; w++)
        if (w->machine == machine)
            recovery_watch_close(w);
    (void)recovery_succeeds(r, kv_close(strong), "kv_close() of a keyspace");
    if (how == RECOVERY_CLOSE)
        err = kv_close(store);
    else
        err = kv_sim_crash(r->sim, machine,
                           how == RECOVERY_POWER_LOSS ? KV_SIM_POWER_LOSS : KV_SIM_PROCESS_END);
    (void)recovery_succeeds(r, err, "the stop of a store");
}

uint64_t recovery_member_at(recovery_run *r, unsigned asker, unsigned machine)
{
    kv_member members[RECOVERY_MACHINES];
    size_t count = RECOVERY_MACHINES;
    char address[16];

    (void)snprintf(address, sizeof address, "m%u", machine);
    for (size_t i = 0; i < count; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    if (!recovery_succeeds(r, kv_members(r->db[asker][RECOVERY_AVAILABLE], members, &count),
                           "kv_members()"))
        return 0;
    for (size_t i = 0; i < count && i < RECOVERY_MACHINES; i++)
        if (strcmp(members[i].address, address) == 0 && members[i].partitions > 0 &&
            members[i].node != r->lost)
            return members[i].node;
    return 0;
}

static void create_simulation(recovery_run *r)
{
    r->sim = kvt_sim_new_logged(r->plan.seed, r->plan.machines, RING_BITS,
                                getenv("LOG") ? print_event : NULL, r);
    cr_assert_eq(kvi_sim_links_shape(&r->sim->net.links, &r->plan.links), KV_OK);
    for (unsigned i = 0; i < r->plan.machines; i++)
        kvi_sim_links_place(&r->sim->net.links, i, r->plan.sites[i]);
    r->network = (kv_sim_network)KV_SIM_NETWORK_INIT;
}

bool recovery_form(recovery_run *r)
{
    const recovery_plan *p = &r->plan;

    create_simulation(r);
    for (unsigned i = 0; i < p->watchers; i++)
        r->watchers[i] = (recovery_watcher){.run = r, .machine = p->watcher_at[i]};
    for (unsigned i = 0; i < p->nodes; i++)
        if (!open_as(r, i, i == 0 ? KV_CREATE : KV_JOIN))
            return false;
    kv_sim_run(r->sim, FORM_NS + 20 * recovery_trip_ns(p));
    if (!recovery_succeeds(r, kv_put(r->db[0][RECOVERY_AVAILABLE], "first", 5, "", 0, NULL, NULL),
                           "kv_put()"))
        return false;
    for (unsigned i = 0; i < p->machines; i++)
        if (!recovery_open(r, i) ||
            !recovery_succeeds(r, recovery_attach(r, i), "kv_space() or kv_watch_open()"))
            return false;
    return true;
}

void recovery_dissolve(recovery_run *r)
{
    for (unsigned i = r->plan.machines; i-- > 0;)
        recovery_stop(r, i, RECOVERY_PROCESS_END);
    kv_sim_free(r->sim);
}
