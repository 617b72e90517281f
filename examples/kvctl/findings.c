/*
 * The findings of kvctl status and the dashboard: each problem, all its nodes, and the next step.
 *
 * 1. A command in a step names nodes by their ids. An address may belong to two members, and is
 *    text that a node has chosen.
 * 2. A step that gives up data states its condition, and names a command that shows the loss.
 */
#include "dashboard.h"

#include <stdlib.h>
#include <time.h>

/* In a step, these characters stand for the ids of all nodes that have the problem. */
#define IDS          "\1"
#define LOST_OPTIONS "\2"

static const struct kind {
    uint32_t bit;
    const char *problem, *next;
} KINDS[] = {
    {KV_HEALTH_FORK, "the cluster's history has forked, and these nodes refuse the other side",
     "keep the directories of both sides, and follow A fork in kv_recovery(7); the log event "
     "history-forked names the other side"},
    {KV_HEALTH_REPLICAS, "lost, and still in the ring",
     "start an empty node at the same address, which takes the place; or run kvctl remove" IDS},
    {KV_HEALTH_DISK, "the disk is full, hangs or has failed",
     "free disk space, raise --disk, or add nodes; after a disk error, restart the node"},
    {KV_HEALTH_REQUESTS, "started from an old directory, and waiting for the newer ring",
     "start the other members, and check the seeds"},
    {KV_HEALTH_STARTING, "starting, and holding requests until the other members have answered",
     "wait a second; if this lasts, start the other members"},
    {KV_HEALTH_DAMAGE, "damaged data", "run kvctl repair and kvctl verify, and check the disk"},
    {KV_HEALTH_LINKS, "no link to some nodes that run", "check the network between the nodes"},
    {KV_HEALTH_HINTS, "hints are not delivered",
     "check the disks of the other nodes, and whether the network passes large messages"},
    {KV_HEALTH_CLOCK, "the clock differs from the others", "set the clock"},
    {KV_HEALTH_CERTIFICATE, "the certificate has ended", "renew the file of --tls-cert"},
    {KV_HEALTH_UNKNOWN, "no report, as from a release before 0.5.0",
     "upgrade these nodes to 0.5.0 first, or stop all nodes; see kv_upgrading(7)"},
};

/** Returns true if each unreachable member was admitted, but has not taken part since then. */
static bool only_new_members_are_silent(const kvctl_members *members)
{
    for (size_t i = 0; i < members->count; i++) {
        const kv_member *m = &members->at[i];

        if ((m->problems & KV_HEALTH_UNREACHABLE) &&
            (m->state != KV_MEMBER_UNKNOWN || m->partitions > 0))
            return false;
    }
    return true;
}

static const char *step_for_unreachable(const kv_health *h, const kvctl_members *members)
{
    if (h->problems & KV_HEALTH_FORK)
        return "these nodes may run on the other side of the fork, so resolve that first";
    if (h->problems & KV_HEALTH_HANDSHAKE)
        return "a handshake fails, so compare the keys or certificates of kvctl and the nodes";
    if (h->answered == 0 && !(h->problems & KV_HEALTH_UNKNOWN))
        return KVCTL_STEP_WITHOUT_NODES;
    if (h->problems & KV_HEALTH_NO_MAJORITY)
        return "start these nodes, or repair the network. If their disks are lost, restore "
               "their backups with kvctl restore --for cluster: see kvctl restore --help. "
               "Without backups, run kvctl lose --dry-run" IDS ". If you accept that loss, "
               "restart each remaining node once with its usual kvctl serve and" LOST_OPTIONS
               ", then start the lost nodes with empty directories, without --create, and with a "
               "remaining node as seed";
    if (only_new_members_are_silent(members))
        return "these nodes have not completed their join, so read their logs. A backup from "
               "before kvctl serve --lost cannot join: stop its node, move its directory away, "
               "and start it empty. After that, or if the nodes are gone, run kvctl lose" IDS;
    return "start each node as usual. If its disk is lost, start it after kvctl restore --for node "
           "or with an empty directory, and then run kvctl lose" IDS;
}

/** Closes the text, and returns it as a printable string. */
static json_t *string_of(dashboard_text *text)
{
    json_t *string = dashboard_json_text(dashboard_text_close(text));

    free(text->data);
    return string;
}

static json_t *step_with_ids(const char *step, const json_t *nodes)
{
    dashboard_text text;
    FILE *out = dashboard_text_open(&text);

    for (; *step; step++) {
        if (*step != *IDS && *step != *LOST_OPTIONS) {
            fputc(*step, out);
            continue;
        }
        for (size_t i = 0; i < json_array_size(nodes); i++)
            fprintf(out, "%s %s", *step == *IDS ? "" : " --lost",
                    json_string_value(json_array_get(nodes, i)));
    }
    return string_of(&text);
}

/** Takes over the references to problem and nodes. */
static void add(json_t *all, json_t *problem, json_t *nodes, const char *step)
{
    json_array_append_new(all, json_pack("{so so so}", "problem", problem, "nodes", nodes, "next",
                                         step_with_ids(step, nodes)));
}

static void add_members(json_t *all, const kvctl_members *members, const struct kind *kind)
{
    json_t *nodes = NULL;
    dashboard_text text;

    for (size_t i = 0; i < members->count; i++) {
        const kv_member *m = &members->at[i];

        /* A member that awaits a newer ring has STARTING and REQUESTS, but gets one finding. */
        if (!(m->problems & kind->bit) ||
            (kind->bit == KV_HEALTH_STARTING && (m->problems & KV_HEALTH_REQUESTS)))
            continue;
        if (nodes) {
            fputs(", ", text.out);
        } else {
            nodes = json_array();
            fprintf(dashboard_text_open(&text), "%s: ", kind->problem);
        }
        fprintf(text.out, KVCTL_ID " at %s", m->node, m->address);
        json_array_append_new(nodes, kvctl_json_id(m->node));
    }
    if (nodes)
        add(all, string_of(&text), nodes, kind->next);
}

static void add_missing_nodes(json_t *all, const kvctl_members *members,
                              const kvctl_redundancy *spaces)
{
    int owners = 0, wanted = 0;

    for (size_t i = 0; i < members->count; i++)
        owners += members->at[i].partitions > 0;
    for (size_t i = 0; i < spaces->count; i++)
        wanted = spaces->at[i].n > wanted ? spaces->at[i].n : wanted;
    if (owners < wanted)
        add(all, json_sprintf("too few nodes with data: %d for %d replicas", owners, wanted),
            json_array(), "add nodes with kvctl serve, or give a member a share with kvctl weight");
}

static void add_loss(json_t *all, const kv_redundancy *s)
{
    /* If no member that has answered remembers the loss, only the ring shows it. */
    bool is_past = s->last_loss_partitions >= s->partitions_lost;
    uint32_t lost = is_past ? s->last_loss_partitions : s->partitions_lost;
    time_t seconds = (time_t)(s->last_loss_ms / 1000);
    dashboard_text text;
    char when[48] = "";
    struct tm tm;

    if (lost == 0)
        return;
    if (is_past && gmtime_r(&seconds, &tm))
        strftime(when, sizeof when, " on %Y-%m-%d %H:%M UTC", &tm);
    fprintf(dashboard_text_open(&text),
            "DATA LOSS%s: up to %.1f%% of the keys of %s%s lost all replicas", when,
            kvctl_percent_of(s, lost), s->name[0] ? "keyspace " : "the default keyspace", s->name);
    add(all, string_of(&text), json_array(),
        "if these keys are still missing, write them again, for example with kvctl import");
}

json_t *kvctl_findings(const kv_health *health, const kvctl_members *members,
                       const kvctl_redundancy *spaces)
{
    const struct kind down = {KV_HEALTH_UNREACHABLE, "down or unreachable",
                              step_for_unreachable(health, members)};
    json_t *all = json_array();

    add_members(all, members, &down);
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++)
        add_members(all, members, &KINDS[i]);
    add_missing_nodes(all, members, spaces);
    for (size_t i = 0; i < spaces->count; i++)
        add_loss(all, &spaces->at[i]);
    return all;
}

kvctl_long_text kvctl_requests(const kv_health *health)
{
    int32_t tolerated = health->tolerated_failures;
    kvctl_long_text out;

    if (tolerated < 0)
        return (kvctl_long_text){"some fail"};
    if (tolerated == 0)
        return (kvctl_long_text){"work, but some fail if one more node stops"};
    snprintf(out.text, sizeof out.text, "work, also if %" PRId32 " more %s", tolerated,
             tolerated == 1 ? "node stops" : "nodes stop");
    return out;
}
