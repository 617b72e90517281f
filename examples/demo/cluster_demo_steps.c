/*
 * The steps of the demo. The step with the conflict is in cluster_demo_conflict.c; those in which
 * members change and disks fail are in cluster_demo_members.c.
 */
#include "cluster_demo_steps.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "cluster_demo_print.h"
#include "measure.h"

#define VICTIM        1u /* neither the node that created the cluster nor the last one */
#define WAIT_NS       (60 * NS_PER_S)
#define LOOK_NS       (20 * NS_PER_MS) /* interval between checks of a condition */
#define REPAIR_ROUNDS 5

static const kv_slice none = {NULL, 0};

void step_title(unsigned chapter, const char *title)
{
    printf("\n%u. %s\n", chapter, title);
    fflush(stdout);
}

static void pause_a_little(void)
{
    struct timespec t = {0, LOOK_NS};
    nanosleep(&t, NULL);
}

/* ---- views of the members --------------------------------------------------------------- */

/** Returns whether one of the members is alive and listens at the address of `node`. */
static bool is_seen(const cluster *c, const kv_member *members, size_t count, unsigned node)
{
    for (size_t k = 0; k < count; k++)
        if (members[k].state == KV_MEMBER_ALIVE && cluster_find(c, members[k].address) == node)
            return true;
    return false;
}

/** Returns the number of correct views: a node sees another one as alive exactly if it can reach
 *  it. -1: a node does not answer. */
static int count_right_views(story *s)
{
    int right = 0;

    for (unsigned i = 0; i < NODES; i++) {
        kv_member members[MEMBERS];
        size_t count = 0;
        if (!cluster_serves(&s->c, i))
            continue;
        if (cluster_members(&s->c, i, members, &count) != KV_OK)
            return -1;
        for (unsigned other = 0; other < NODES; other++) {
            bool expected = cluster_up(&s->c, other) && !(s->cut[i] & 1u << other);
            if (other != i && s->c.nodes[other].member)
                right += expected == is_seen(&s->c, members, count, other);
        }
    }
    return right;
}

/** Returns the number of views when all are correct. */
static size_t count_views(const story *s)
{
    size_t nodes = 0, members = 0;

    for (unsigned i = 0; i < NODES; i++) {
        nodes += cluster_serves(&s->c, i);
        members += s->c.nodes[i].member;
    }
    return nodes * (members - 1);
}

bool step_await_views(story *s, const char *what)
{
    size_t total = count_views(s);
    progress p;

    progress_begin(&p, what, total, false);
    for (uint64_t limit = now_ns() + WAIT_NS; now_ns() < limit && !interrupted();) {
        int right = count_right_views(s);
        if (right < 0)
            return false;
        while ((size_t)right > p.done)
            progress_step(&p);
        if ((size_t)right == total) {
            progress_end(&p, "yes");
            return true;
        }
        pause_a_little();
    }
    progress_end(&p, "no");
    if (!interrupted())
        expected_report_wrong(&s->truth, NULL, "a node has a wrong view of the members", KV_OK,
                              none);
    return false;
}

bool step_partition(story *s, const unsigned cut[NODES])
{
    for (unsigned i = 0; i < NODES; i++) {
        s->cut[i] = cut[i];
        if (cluster_up(&s->c, i) && cluster_cut(&s->c, i, cut[i]) != KV_OK)
            return false;
    }
    return true;
}

/* ---- the steps -------------------------------------------------------------------------- */

bool step_create_cluster(story *s, size_t memory)
{
    step_title(1, "Three processes form a cluster");
    s->begin_ns = now_ns();
    if (cluster_begin(&s->c, memory) != KV_OK || !step_await_views(s, "all nodes connected"))
        return false;
    show_ring(&s->c, 0);
    return true;
}

bool step_load(story *s)
{
    number n;

    step_title(2, "All records are loaded, through the three nodes in turn");
    s->load = (work){.what = "put", .kind = WORK_LOAD};
    client_run(&s->c, &s->truth, &s->load);
    if (interrupted() || s->truth.wrong > 0)
        return false;
    show_placement(&s->c, s->truth.in);

    step_title(3, "All records are read back from each node");
    s->read = (work){.what = "get", .kind = WORK_READ};
    client_run(&s->c, &s->truth, &s->read);
    printf("  compared with the input: %s answers\n", show_count(n, s->read.records));
    return !interrupted();
}

bool step_kill_node(story *s)
{
    work *w = &s->update;
    number cut, uncertain, gap, slowest;

    step_title(4, "Every record gets a second version; half-way, a node is killed");
    *w = (work){.what = "get, put", .kind = WORK_UPDATE, .killing = true, .victim = VICTIM};
    client_run(&s->c, &s->truth, w);
    printf(
        "  failed requests: %s; repeated at other nodes: %s requests in flight at the dead node,\n"
        "  and %s writes that another node answered with KV_EUNCERTAIN\n",
        show_count((number){0}, w->wrong), show_count(cut, w->interrupted_requests),
        show_count(uncertain, w->uncertain));
    printf("  longest time without an acknowledged write: %s; for one record: %s\n",
           show_seconds(gap, w->gap_ns[1]), show_seconds(slowest, w->slowest_ns));
    return !interrupted();
}

/** Returns the number of hints that the other nodes keep for a node. */
static uint64_t count_hints(story *s, unsigned whose)
{
    uint64_t hints = 0;

    for (unsigned i = 0; i < NODES; i++) {
        kv_member members[MEMBERS];
        size_t count = 0;
        if (i == whose || !cluster_up(&s->c, i) ||
            cluster_members(&s->c, i, members, &count) != KV_OK)
            continue;
        for (size_t k = 0; k < count; k++)
            if (cluster_find(&s->c, members[k].address) == whose)
                hints += members[k].hints;
    }
    return hints;
}

static bool await_hints(story *s, uint64_t begin_ns)
{
    progress p;
    uint64_t left = s->hints, limit = now_ns() + WAIT_NS;
    number n;
    char outcome[64];

    progress_begin(&p, "hinted handoff", (size_t)s->hints, false);
    while ((left = count_hints(s, VICTIM)) > 0 && now_ns() < limit && !interrupted()) {
        while (s->hints > left && s->hints - left > p.done)
            progress_step(&p);
        pause_a_little();
    }
    s->hints_ns = now_ns() - begin_ns;
    snprintf(outcome, sizeof outcome, "%s left", show_count(n, left));
    progress_end(&p, outcome);
    if (left > 0 && !interrupted())
        expected_report_wrong(&s->truth, NULL, "hints were not delivered", KV_OK, none);
    return left == 0;
}

void step_merge_repeated_writes(story *s)
{
    number n;

    s->settle =
        (work){.what = "repeated writes", .kind = WORK_SETTLE, .r = KV_ALL, .only = s->truth.doubt};
    client_run(&s->c, &s->truth, &s->settle);
    printf("  of these, siblings with equal values that were merged: %s\n",
           show_count(n, s->settle.twins));
}

bool step_restart_node(story *s)
{
    number n;
    uint64_t begin = now_ns();

    step_title(6, "The dead node restarts with its old data");
    s->hints = count_hints(s, VICTIM);
    printf("  the others keep %s hints for it\n", show_count(n, s->hints));
    if (s->hints == 0)
        expected_report_wrong(&s->truth, NULL, "no hints were kept for the dead node", KV_OK, none);
    if (cluster_start(&s->c, VICTIM) != KV_OK ||
        !step_await_views(s, "all nodes connected again") || !await_hints(s, begin))
        return false;
    step_merge_repeated_writes(s);
    return !interrupted();
}

/** Separates each node from all others, so that it can answer only from its own replica. If the
 *  origin of a write was killed, the third replica may have missed the write without a hint.
 *  Reading from all replicas finds and repairs such records. */
static bool verify_replicas(story *s)
{
    static const unsigned together[NODES];
    unsigned apart[NODES];
    work again, repair;
    work *w = &s->replicas;

    for (unsigned i = 0; i < NODES; i++)
        apart[i] = ~(1u << i);
    *w = (work){.what = "get, own replica only", .kind = WORK_READ, .r = 1, .allow_outdated = true};
    again = *w;
    if (!step_partition(s, apart))
        return false;
    client_run(&s->c, &s->truth, w);
    uint64_t left = w->older;
    for (int round = 0; left > 0 && round < REPAIR_ROUNDS && !interrupted(); round++) {
        if (!step_partition(s, together) || !step_await_views(s, "all nodes connected again"))
            return false;
        repair = (work){
            .what = "get, r=3, repairs", .kind = WORK_READ, .r = KV_ALL, .only = s->truth.behind};
        client_run(&s->c, &s->truth, &repair);
        pause_a_little();
        if (!step_partition(s, apart))
            return false;
        again = (work){.what = "get, own replica only",
                       .kind = WORK_READ,
                       .r = 1,
                       .only = s->truth.behind,
                       .allow_outdated = true};
        client_run(&s->c, &s->truth, &again);
        left = again.older;
    }
    if (left > 0)
        expected_report_wrong(&s->truth, NULL, "replicas stay outdated", KV_OK, none);
    if (!step_basket_is_merged(s, true))
        expected_report_wrong(&s->truth, NULL, "the conflict's key, own replicas only", KV_OK,
                              none);
    return step_partition(s, together) && step_await_views(s, "all nodes connected again");
}

/** Compares the root hashes of the nodes' Merkle trees. */
static bool have_equal_roots(story *s)
{
    static const head h = {.call = CALL_REPAIR};
    uint64_t first = 0;
    bool equal = true;

    printf("  Merkle tree roots (kv_repair):");
    for (unsigned i = 0; i < NODES; i++) {
        kv_repair_report report;
        message m;
        if (!cluster_up(&s->c, i))
            continue;
        if (cluster_ask(&s->c, i, &h, none, none, none, &m) != KV_OK || m.body.len != sizeof report)
            return false;
        memcpy(&report, m.body.data, sizeof report);
        printf(" node %u %016" PRIx64, i + 1, report.root);
        first = first == 0 ? report.root : first;
        equal = equal && report.root == first && first != 0;
    }
    printf("%s\n", equal ? ": equal" : "");
    return equal;
}

bool step_verify(story *s)
{
    bool equal = false;

    step_title(11, "All records are verified: through each node, then in each replica");
    s->verify = (work){.what = "get", .kind = WORK_READ};
    client_run(&s->c, &s->truth, &s->verify);
    if (!step_basket_is_merged(s, false))
        expected_report_wrong(&s->truth, NULL, "the conflict's key", KV_OK, none);
    if (interrupted() || !verify_replicas(s) || interrupted())
        return false;
    /* Each node drops old entries of version vectors at a different time, so the roots may
     * differ for a while. */
    for (int round = 0; !equal && round < REPAIR_ROUNDS && !interrupted(); round++)
        equal = have_equal_roots(s);
    if (!equal && !interrupted())
        expected_report_wrong(&s->truth, NULL, "the Merkle tree roots differ", KV_OK, none);
    return !interrupted();
}

bool step_close(story *s)
{
    head h = {.call = CALL_FIGURES};
    message m;

    for (unsigned i = 0; i < NODES; i++) {
        if (!cluster_up(&s->c, i))
            continue;
        if (cluster_ask(&s->c, i, &h, none, none, none, &m) != KV_OK ||
            m.body.len != sizeof s->figures[i])
            return false;
        memcpy(&s->figures[i], m.body.data, sizeof s->figures[i]);
    }
    if (cluster_close(&s->c) != KV_OK)
        expected_report_wrong(&s->truth, NULL, "kv_close", KV_OK, none);
    s->end_ns = now_ns();
    return !interrupted();
}
