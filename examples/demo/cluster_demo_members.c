/*
 * The steps in which members change and disks fail. Clients read and write all the time, at every
 * available node, and every answer is checked.
 */
#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "cluster_demo_print.h"
#include "cluster_demo_steps.h"
#include "measure.h"

#define LEAVER   0u /* the node that created the cluster */
#define WIPED    1u
#define FLIPPED  2u
#define NEWCOMER 3u

#define REPAIR_NS (60 * NS_PER_S)
#define LOSE_NS   (30 * NS_PER_S)
#define LOOK_NS   (50 * NS_PER_MS)

static const kv_slice none = {NULL, 0};

static bool fault(story *s, const char *what, int err)
{
    if (!interrupted())
        expected_report_wrong(&s->truth, NULL, what, err, none);
    return false;
}

static bool ring_of(story *s, unsigned node, kv_ring_status *out)
{
    static const head h = {.call = CALL_RING};
    message m;

    if (cluster_ask(&s->c, node, &h, none, none, none, &m) != KV_OK || m.body.len != sizeof *out)
        return false;
    memcpy(out, m.body.data, sizeof *out);
    return true;
}

/** Reads and writes until the ring is stable in this epoch or a later one, as reported by node
 *  `watch`. */
static bool go_on(story *s, work *w, const char *what, unsigned watch, uint64_t epoch)
{
    *w = (work){.what = what, .kind = WORK_STEADY, .watch = watch, .epoch = epoch};
    client_run(&s->c, &s->truth, w);
    return !interrupted() && w->wrong == 0;
}

/* ---- joining and leaving ---------------------------------------------------------------- */

bool step_join(story *s)
{
    kv_ring_status status;

    step_title(7, "A fourth node joins while clients read and write, and gets its share");
    s->c.nodes[NEWCOMER].member = true;
    if (cluster_start(&s->c, NEWCOMER) != KV_OK || !step_await_views(s, "node 4 connected") ||
        !ring_of(s, NEWCOMER, &status))
        return fault(s, "the fourth node cannot join", KV_OK);
    if (!go_on(s, &s->join, "data moves to node 4", LEAVER,
               status.epoch + (status.stage != KV_RING_SETTLED)) ||
        !step_await_views(s, "all nodes connected"))
        return false;
    show_ring(&s->c, NEWCOMER);
    return true;
}

bool step_leave(story *s)
{
    static const head h = {.call = CALL_LEAVE};
    kv_ring_status status;
    message m;

    step_title(8, "Node 1, which created the cluster, leaves it");
    if (!ring_of(s, NEWCOMER, &status))
        return false;
    s->c.nodes[LEAVER].leaving = true;
    uint64_t asked = cluster_send(&s->c, LEAVER, &h, none, none, none);
    if (!go_on(s, &s->leave, "data moves to the others", NEWCOMER, status.epoch + 1) ||
        cluster_wait(&s->c, LEAVER, asked, &m) != KV_OK ||
        cluster_close_node(&s->c, LEAVER) != KV_OK)
        return fault(s, "node 1 cannot leave", KV_OK);
    s->c.nodes[LEAVER] = (peer){.link.fd = -1, .settings = s->c.nodes[LEAVER].settings};
    cluster_wipe(&s->c, LEAVER);
    if (!step_await_views(s, "all nodes connected"))
        return false;
    show_ring(&s->c, NEWCOMER);
    return true;
}

/* ---- an empty disk ---------------------------------------------------------------------- */

/** Returns the id of the live member that listens at the address of `node`; 0: there is none. */
static uint64_t identity_of(story *s, unsigned asked, unsigned node)
{
    kv_member members[MEMBERS];
    size_t count = 0;

    if (cluster_members(&s->c, asked, members, &count) != KV_OK)
        return 0;
    for (size_t k = 0; k < count; k++)
        if (cluster_find(&s->c, members[k].address) == node && members[k].state == KV_MEMBER_ALIVE)
            return members[k].node;
    return 0;
}

/** Returns the number of members that have the address of `node`, alive or not. */
static size_t count_members_at(story *s, unsigned asked, unsigned node)
{
    kv_member members[MEMBERS];
    size_t count = 0, found = 0;

    if (cluster_members(&s->c, asked, members, &count) != KV_OK)
        return 0;
    for (size_t k = 0; k < count; k++)
        found += cluster_find(&s->c, members[k].address) == node;
    return found;
}

/** Declares the old id of node 2 lost. Until then it remains a member, at the same address as the
 *  new one, because the cluster cannot know that its disk will not return. */
static bool lose_replaced(story *s, uint64_t id)
{
    static const head h = {.call = CALL_LOSE};
    const struct timespec pause = {0, LOOK_NS};
    int err = KV_EUNAVAILABLE;
    message m;

    for (uint64_t limit = now_ns() + LOSE_NS; now_ns() < limit && !interrupted();) {
        if (count_members_at(s, NEWCOMER, WIPED) == 1) {
            printf("  %016" PRIx64 " is declared lost, and is no longer a member\n", id);
            return true;
        }
        if (err != KV_OK)
            err = cluster_ask(&s->c, NEWCOMER, &h, none, none, (kv_slice){&id, sizeof id}, &m);
        nanosleep(&pause, NULL);
    }
    return fault(s, "the old id of node 2 is still a member", err);
}

bool step_replace_disk(story *s)
{
    uint64_t before = identity_of(s, NEWCOMER, WIPED);
    kv_ring_status status;

    step_title(9, "Node 2 loses its disk, and restarts with an empty one");
    cluster_kill(&s->c, WIPED);
    cluster_lost(&s->c, WIPED);
    cluster_wipe(&s->c, WIPED);
    memcpy(s->c.nodes[WIPED].settings.seed, s->c.nodes[NEWCOMER].settings.listen, NODE_ADDRESS_MAX);
    if (cluster_start(&s->c, WIPED) != KV_OK || !step_await_views(s, "all nodes connected") ||
        !ring_of(s, WIPED, &status))
        return fault(s, "node 2 cannot restart", KV_OK);
    printf("  its new id %016" PRIx64 " replaces %016" PRIx64 "\n", identity_of(s, NEWCOMER, WIPED),
           before);
    if (!go_on(s, &s->refill, "data moves to the new disk", NEWCOMER,
               status.epoch + (status.stage != KV_RING_SETTLED)))
        return fault(s, "node 2 has not received its data", KV_OK);
    if (!lose_replaced(s, before))
        return false;
    show_ring(&s->c, NEWCOMER);
    return true;
}

/* ---- a flipped bit ---------------------------------------------------------------------- */

/** Finds the largest table file of a store. */
static bool find_largest(const char *dir, char path[NODE_PATH_MAX + 256])
{
    DIR *d = opendir(dir);
    const struct dirent *entry;
    off_t largest = 0;

    while (d != NULL && (entry = readdir(d)) != NULL) {
        char name[NODE_PATH_MAX + 256];
        size_t len = strlen(entry->d_name);
        struct stat st;
        snprintf(name, sizeof name, "%s/%s", dir, entry->d_name);
        if (len < 4 || strcmp(entry->d_name + len - 4, ".sst") != 0 || stat(name, &st) != 0 ||
            st.st_size <= largest)
            continue;
        largest = st.st_size;
        memcpy(path, name, sizeof name);
    }
    if (d != NULL)
        closedir(d);
    return largest > 0;
}

static bool flip(const char *path)
{
    FILE *f = fopen(path, "r+b");
    int byte = EOF;
    long at = 0;

    if (f != NULL && fseek(f, 0, SEEK_END) == 0) {
        at = ftell(f) / 3;
        if (fseek(f, at, SEEK_SET) == 0)
            byte = fgetc(f);
    }
    bool done = byte != EOF && fseek(f, at, SEEK_SET) == 0 && fputc(byte ^ 1, f) != EOF;
    if (f != NULL && fclose(f) != 0)
        done = false;
    if (done)
        printf("  one bit of %s, at byte %ld, was flipped\n", strrchr(path, '/') + 1, at);
    return done;
}

static bool await_repaired(story *s)
{
    static const head h = {.call = CALL_FIGURES};
    progress p;
    figures f;
    message m;
    char outcome[100];

    progress_begin(&p, "repair from the others", 1, false);
    for (uint64_t limit = now_ns() + REPAIR_NS; now_ns() < limit && !interrupted();) {
        struct timespec pause = {0, LOOK_NS};
        if (cluster_ask(&s->c, FLIPPED, &h, none, none, none, &m) != KV_OK ||
            m.body.len != sizeof f)
            return false;
        memcpy(&f, m.body.data, sizeof f);
        if (f.store.damaged_tables > 0 && f.store.damaged_mended == f.store.damaged_tables) {
            snprintf(outcome, sizeof outcome, "damaged tables: %" PRIu64 ", repaired: %" PRIu64,
                     f.store.damaged_tables, f.store.damaged_mended);
            progress_end(&p, outcome);
            return true;
        }
        nanosleep(&pause, NULL);
    }
    progress_end(&p, "no");
    return fault(s, "the damage is not repaired", KV_OK);
}

bool step_flip_bit(story *s)
{
    static const head h = {.call = CALL_VERIFY};
    char path[NODE_PATH_MAX + 256];
    kv_verify_report report;
    number n;
    message m;

    step_title(10, "A bit is flipped in a file of node 3");
    if (cluster_close_node(&s->c, FLIPPED) != KV_OK)
        return false;
    if (!find_largest(s->c.nodes[FLIPPED].settings.dir, path) || !flip(path))
        return fault(s, "there is no file to damage", KV_OK);
    if (cluster_start(&s->c, FLIPPED) != KV_OK || !step_await_views(s, "all nodes connected") ||
        cluster_ask(&s->c, FLIPPED, &h, none, none, none, &m) != KV_OK ||
        m.body.len != sizeof report)
        return false;
    memcpy(&report, m.body.data, sizeof report);
    printf("  kv_verify has read all of its tables: %s, damaged places: %" PRIu64 "\n",
           show_bytes(n, report.bytes), report.problems);
    return await_repaired(s);
}
