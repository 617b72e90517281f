/*
 * The nodes log the client or node that drops a keyspace, commits or aborts a plan, or declares a
 * member lost (decisions/authors.c). The last machine is a client.
 */
#include <criterion/criterion.h>
#include <inttypes.h>
#include <kv_sim.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "sim/cluster/simulation.h"
#include "support/check.h"

#define NODES  4u
#define CLIENT NODES
#define SECOND UINT64_C(1000000000)

static kv_sim *sim;
static kv *db[NODES + 1];
static uint64_t ids[NODES];
static char lines[64][1024];
static unsigned line_count;

static void keep(void *user, int level, const char *line)
{
    (void)user;
    if (level != KV_LOG_INFO || (!strstr(line, " by=") && !strstr(line, "keyspace-dropped") &&
                                 !strstr(line, "member-lost")))
        return;
    cr_assert_lt(line_count, sizeof lines / sizeof lines[0]);
    (void)snprintf(lines[line_count++], sizeof lines[0], "%s", line);
}

/* Counts the lines that have the formatted text, and name this machine as the author. author -1:
 * any or none. */
__attribute__((format(printf, 2, 3))) static unsigned count(int author, const char *format, ...)
{
    char text[256], by[64] = "";
    unsigned found = 0;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (author == (int)CLIENT)
        (void)snprintf(by, sizeof by, " at=m%d", author);
    else if (author >= 0)
        (void)snprintf(by, sizeof by, " by=%016" PRIx64 " at=m%d", ids[author], author);
    for (unsigned i = 0; i < line_count; i++)
        found += strstr(lines[i], text) && strstr(lines[i], by);
    return found;
}

static void begin(void)
{
    const kvt_setup setup = {.nodes = NODES, .options.flags = KV_TRUSTED_NETWORK};
    kv_member members[NODES];

    line_count = 0;
    sim = kvt_sim_new_logged(1, NODES + 1, 7, keep, NULL);
    for (unsigned i = 0; i <= NODES; i++) {
        OK(kvt_sim_open(sim, setup, i, &db[i]));
        kv_sim_run(sim, 2 * SECOND);
    }
    OK(kv_put(db[CLIENT], "key", 3, "value", 5, NULL, NULL));
    cr_assert_eq(kvt_members(db[0], members, NODES), NODES);
    for (unsigned i = 0; i < NODES; i++)
        ids[members[i].address[1] - '0'] = members[i].node;
}

static void stop(unsigned i)
{
    OK(kv_close(db[i]));
    db[i] = NULL;
}

static void end(void)
{
    for (unsigned i = 0; i <= NODES; i++)
        if (db[i])
            stop(i);
    kv_sim_free(sim);
}

Test(authors, drop_names_its_author_whichever_store_asks)
{
    begin();
    for (unsigned i = 0; i <= NODES; i++) {
        char name[16];
        kv *space;

        (void)snprintf(name, sizeof name, "orders%u", i);
        OK(kv_space(db[0], name, NULL, &space));
        OK(kv_close(space));
        kv_sim_run(sim, 5 * SECOND);
        OK(kv_space_drop(db[i], name));
        kv_sim_run(sim, 5 * SECOND);
        cr_assert_eq(count((int)i, "drop-proposed keyspace=%s epoch=", name), 1, "no author");
        cr_assert_eq(count(-1, "keyspace-dropped keyspace=%s epoch=", name), NODES + 1);
    }
    cr_assert_eq(line_count, (NODES + 1) * (NODES + 2));
    end();
}

Test(authors, plan_names_each_step_and_its_abort_another_author)
{
    kv_ring_change changes[3] = {KV_RING_CHANGE_INIT, KV_RING_CHANGE_INIT, KV_RING_CHANGE_INIT};
    kv_plan plan = KV_PLAN_INIT;

    begin();
    changes[0].what = KV_RING_WEIGHT;
    changes[0].weight = 50;
    changes[1].what = KV_RING_ZONE;
    changes[1].zone = "a\" b";
    changes[2].what = KV_RING_REMOVE;
    for (unsigned i = 0; i < 3; i++)
        changes[i].node = ids[i + 1];
    plan.changes = changes;
    plan.change_count = 3;
    OK(kv_ring_plan(db[CLIENT], &plan, NULL));
    cr_assert_eq(line_count, 0);
    OK(kv_ring_commit(db[CLIENT], &plan, NULL));
    stop(3); /* so the plan waits */
    OK(kv_ring_abort(db[1], plan.id, NULL));
    cr_assert_eq(count(CLIENT, "plan-proposed plan=%016" PRIx64, plan.id), 3, "no author");
    cr_assert_eq(count(CLIENT, "step=weight node=%016" PRIx64 " address=m1 to=50 ", ids[1]), 1);
    cr_assert_eq(count(CLIENT, "address=m2 to=\"a\\\" b\" "), 1);
    cr_assert_eq(count(CLIENT, "step=remove node=%016" PRIx64, ids[3]), 1);
    cr_assert_geq(count(1, "abort-proposed plan=%016" PRIx64, plan.id), 1);
    end();
}

Test(authors, loss_names_its_author_unless_it_is_refused)
{
    kv_op brief = KV_OP_INIT;

    begin();
    brief.timeout_ms = 1000;
    cr_assert_neq(kv_ring_lose(db[CLIENT], ids[3], &brief), KV_OK);
    cr_assert_eq(line_count, 0);
    stop(3);
    kv_sim_run(sim, 30 * SECOND);
    OK(kv_ring_lose(db[CLIENT], ids[3], NULL));
    kv_sim_run(sim, 30 * SECOND);
    cr_assert_eq(count(CLIENT, "loss-proposed node=%016" PRIx64 " address=m3", ids[3]), 1,
                 "no author");
    cr_assert_geq(count(-1, "member-lost node=%016" PRIx64, ids[3]), NODES - 1);
    stop(1);
    stop(2);
    kv_sim_run(sim, 30 * SECOND);
    cr_assert_eq(kv_ring_lose(db[0], ids[1], NULL), KV_EUNAVAILABLE);
    cr_assert_eq(count(0, "loss-declared-alone node=%016" PRIx64, ids[1]), 1);
    end();
}
