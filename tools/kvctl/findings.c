/*
 * The findings of kvctl status and the dashboard: each problem, all its nodes, and the next step.
 *
 * 1. A command in a step names nodes by their ids. An address may belong to two members, and is
 *    text that a node has chosen.
 * 2. A step that gives up data states its condition, and names a command that shows the loss.
 */
#include "dashboard/dashboard.h"

#include <stdlib.h>
#include <time.h>

/* In a step, these characters stand for the ids of all nodes that have the problem. Backquotes
 * enclose a command or an option, and are not printed. */
#define IDS          "\1"
#define LOST_OPTIONS "\2"

#define STEP_WITHOUT_NODES                                                                    \
    "check the seeds and the network, name all nodes as seeds, and start them. If all disks " \
    "are lost, restore the backups before you start any node: see `kvctl restore --help`"

static const struct kind {
    uint32_t bit;
    const char *problem, *next;
} KINDS[] = {
    {KV_HEALTH_FORK, "the cluster's history has forked, and these nodes refuse the other side",
     "keep the directories of both sides, and follow A fork in kv_recovery(7); the log event "
     "history-forked names the other side"},
    {KV_HEALTH_REPLICAS, "lost, and still in the ring",
     "start an empty node at the same address, which takes the place; or run `kvctl remove " IDS
     "`"},
    {KV_HEALTH_DISK, "the disk is full, hangs or has failed",
     "free disk space, raise `--disk`, or add nodes; after a disk error, restart the node"},
    {KV_HEALTH_REQUESTS, "started from an old directory, and waiting for the newer ring",
     "start the other members, and check the seeds"},
    {KV_HEALTH_STARTING,
     "starting, and holding requests until the others have answered, or a transfer has ended",
     "wait a second, or for the transfer of a serializable copy; if this lasts, start the other "
     "members"},
    {KV_HEALTH_DAMAGE, "damaged data", "run `kvctl repair` and `kvctl verify`, and check the disk"},
    {KV_HEALTH_LINKS, "no link to some nodes that run", "check the network between the nodes"},
    {KV_HEALTH_HINTS, "hints are not delivered",
     "check the disks of the other nodes, and whether the network passes large messages"},
    {KV_HEALTH_CLOCK, "the clock differs from the others", "set the clock"},
    {KV_HEALTH_CERTIFICATE, "the certificate has ended", "renew the file of `--tls-cert`"},
    {KV_HEALTH_UNKNOWN, "no report, as from a release before 0.6.0",
     "upgrade these nodes to 0.6.0 first, or stop all nodes; see kv_upgrading(7)"},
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
    if (kvctl_nobody_answers(h))
        return STEP_WITHOUT_NODES;
    if (h->problems & KV_HEALTH_NO_MAJORITY)
        return "start these nodes, or repair the network. If their disks are lost, restore "
               "their backups with `kvctl restore --for cluster`: see `kvctl restore --help`. "
               "Without backups, run `kvctl lose --dry-run " IDS "`. If you accept that loss, "
               "restart each remaining node once with its usual `kvctl serve` and `" LOST_OPTIONS
               "`, then start the lost nodes with empty directories, without `--create`, and with "
               "a remaining node as seed";
    if (only_new_members_are_silent(members))
        return "these nodes have not completed their join, so read their logs. A backup from "
               "before `kvctl serve --lost` cannot join: stop its node, move its directory away, "
               "and start it empty. After that, or if the nodes are gone, run `kvctl lose " IDS "`";
    return "start each node as usual. If its disk is lost, start it after `kvctl restore --for "
           "node` or with an empty directory, and then run `kvctl lose " IDS "`";
}

/** Closes the text, and returns it as a printable string. */
static json_t *string_of(dashboard_text *text)
{
    json_t *string = dashboard_json_text(dashboard_text_close(text));

    free(text->data);
    return string;
}

/** Returns the step without its backquotes, and appends what they enclose to commands. */
static json_t *expand_step(const char *step, const json_t *nodes, json_t *commands)
{
    dashboard_text text;
    FILE *out = dashboard_text_open(&text);
    size_t command_at = SIZE_MAX;

    for (; *step; step++) {
        if (*step == '`') {
            fflush(out); /* updates text.data and text.len */
            if (command_at != SIZE_MAX)
                json_array_append_new(commands,
                                      json_stringn(text.data + command_at, text.len - command_at));
            command_at = command_at == SIZE_MAX ? text.len : SIZE_MAX;
        } else if (*step == *IDS || *step == *LOST_OPTIONS) {
            for (size_t i = 0; i < json_array_size(nodes); i++)
                fprintf(out, "%s%s%s", i > 0 ? " " : "", *step == *IDS ? "" : "--lost ",
                        json_string_value(json_array_get(nodes, i)));
        } else {
            fputc(*step, out);
        }
    }
    return string_of(&text);
}

/** Takes over the references to problem and nodes. Returns the finding, which `all` owns. */
static json_t *add(json_t *all, json_t *problem, json_t *nodes, const char *step)
{
    json_t *commands = json_array(), *next = expand_step(step, nodes, commands);
    json_t *finding = json_pack("{so so so so}", "problem", problem, "nodes", nodes, "next", next,
                                "commands", commands);

    json_array_append_new(all, finding);
    return finding;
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
            json_array(),
            "add nodes with `kvctl serve`, or give a member a share with `kvctl weight`");
}

static void print_share(FILE *out, const kv_redundancy *s, uint32_t partitions)
{
    fprintf(out, "%.1f%% of the keys of %s%s", kvctl_percent_of(s, partitions),
            s->name[0] ? "keyspace " : "the default keyspace", s->name);
}

static void add_unreadable(json_t *all, const kv_redundancy *s)
{
    dashboard_text text;

    if (s->partitions_silent == 0)
        return;
    print_share(dashboard_text_open(&text), s, s->partitions_silent);
    fputs(" are unreadable: they are only on nodes that do not answer", text.out);
    add(all, string_of(&text), json_array(),
        "start one of these nodes again if you can, because these keys are lost with them");
}

static void add_loss(json_t *all, const kv_redundancy *s)
{
    /* If no member that has answered remembers the loss, only the ring shows it. */
    bool is_past = s->last_loss_partitions >= s->partitions_lost;
    uint32_t lost = is_past ? s->last_loss_partitions : s->partitions_lost;
    time_t seconds = (time_t)(s->last_loss_ms / 1000);
    dashboard_text text;
    char when[48] = "";
    json_t *finding;
    struct tm tm;

    if (lost == 0)
        return;
    if (is_past && gmtime_r(&seconds, &tm))
        strftime(when, sizeof when, " on %Y-%m-%d %H:%M UTC", &tm);
    fprintf(dashboard_text_open(&text), "DATA LOSS%s: up to ", when);
    print_share(text.out, s, lost);
    fputs(" lost all replicas", text.out);
    finding = add(all, string_of(&text), json_array(),
                  "if these keys are still missing, write them again, for example with "
                  "`kvctl import`");
    json_object_set_new(finding, "past", json_true());
}

json_t *kvctl_findings(const kv_health *health, const kvctl_members *members,
                       const kvctl_redundancy *spaces)
{
    const struct kind down = {KV_HEALTH_UNREACHABLE, "down or unreachable",
                              step_for_unreachable(health, members)};
    json_t *all = json_array();

    add_members(all, members, &down);
    /* If nobody answers, all keys are out of reach, but the fault may be that of this client. */
    for (size_t i = 0; i < spaces->count && !kvctl_nobody_answers(health); i++)
        add_unreadable(all, &spaces->at[i]);
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++)
        add_members(all, members, &KINDS[i]);
    add_missing_nodes(all, members, spaces);
    for (size_t i = 0; i < spaces->count; i++)
        add_loss(all, &spaces->at[i]);
    return all;
}

json_t *kvctl_findings_without_members(void)
{
    json_t *all = json_array();

    add(all, json_string("no node answers"), json_array(), STEP_WITHOUT_NODES);
    return all;
}
