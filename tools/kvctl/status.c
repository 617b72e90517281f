/*
 * kvctl status: shows the members and the ring, and says whether the cluster is healthy.
 */
#include "cluster.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#define ANSWER_MIN_MS  1000 /* members get this long to answer, also at the end of --wait */
#define RECONNECTS_MAX 8

typedef struct view {
    kvctl_members members;
    kvctl_follower follower;
    kv_health health;
    kvctl_redundancy spaces;
    kv_op op;          /* for the reports of the members */
    bool awaits_hints; /* hints count as a problem */
    bool has_copies;   /* the cluster is serializable */
    kvctl_verdict verdict;
} view;

const char *kvctl_stage_name(uint8_t stage)
{
    return stage == KV_RING_SETTLED   ? "settled"
           : stage == KV_RING_WAITING ? "waiting"
           : stage == KV_RING_MOVING  ? "moving"
                                      : "turned";
}

static int look(kv *db, view *v)
{
    kvctl_members *all = &v->members;
    size_t found = 0;
    int code = kvctl_follow(db, &v->follower);

    /* The list of kv_members() only provides the array. Nodes may join between the two calls. */
    while (code == KVCTL_OK && (code = kvctl_list_members(db, all)) == KVCTL_OK) {
        found = all->count;
        code = kvctl_check(kv_cluster_health(db, &v->op, &v->health, all->at, &found),
                           "ask the members");
        if (found <= all->count)
            break;
    }
    if (code != KVCTL_OK)
        return code;
    all->count = found;
    kvctl_judge(&v->health, all, &v->follower.ring, v->awaits_hints, &v->verdict);
    return KVCTL_OK;
}

static uint32_t time_left_ms(uint64_t end_ms)
{
    uint64_t now_ms = kvctl_now_ms();

    return now_ms + ANSWER_MIN_MS < end_ms ? (uint32_t)(end_ms - now_ms) : ANSWER_MIN_MS;
}

/** Replaces ctl->store by a new client. Keeps the old one, and returns false, if the new one
 *  reaches no cluster in time. */
static bool reconnect(kvctl *ctl, uint64_t end_ms)
{
    kv *old = ctl->store;
    char timeout[16];
    bool reached;

    snprintf(timeout, sizeof timeout, "%" PRIu32 "ms", time_left_ms(end_ms));
    ctl->store = NULL;
    reached = kvctl_add_value(ctl, "timeout", timeout) == KVCTL_OK &&
              kvctl_open_store(ctl, KVCTL_READ) == KVCTL_OK;
    kvctl_check(kv_close(reached ? old : ctl->store), "close the client");
    if (!reached)
        ctl->store = old;
    return reached;
}

/** Gives silent members a quarter of the time that is left, so that further checks fit in. */
static void limit_timeout(view *v, uint64_t end_ms)
{
    uint32_t limit_ms = time_left_ms(end_ms) / 4;

    if (limit_ms < ANSWER_MIN_MS)
        limit_ms = ANSWER_MIN_MS;
    if (v->op.timeout_ms > limit_ms)
        v->op.timeout_ms = limit_ms;
}

static int await_health(kvctl *ctl, view *v, uint64_t end_ms)
{
    int code, reconnects = RECONNECTS_MAX;

    for (;;) {
        limit_timeout(v, end_ms);
        code = look(ctl->store, v);
        if (code != KVCTL_OK || v->verdict.healthy || kvctl_now_ms() >= end_ms)
            return code;
        if (reconnects > 0 && kvctl_nobody_answers(&v->health))
            reconnects = reconnect(ctl, end_ms) ? reconnects - 1 : 0;
        kvctl_pause();
    }
}

static int by_address(const void *left, const void *right)
{
    const kv_member *a = left, *b = right;
    int order = strcmp(a->address, b->address);

    return order ? order : (a->node > b->node) - (a->node < b->node);
}

static void print_certificate_end(uint64_t ends)
{
    time_t seconds = (time_t)ends;
    char text[32] = "-";
    struct tm tm;

    if (ends > 0 && (uint64_t)seconds == ends && gmtime_r(&seconds, &tm))
        strftime(text, sizeof text, "%Y-%m-%d %H:%M UTC", &tm);
    printf("%-20s  ", text);
}

/** Returns false if a lag of 0 would mislead. A member in a transfer lacks no commit, but keys. */
static bool knows_lag(const kv_member *m)
{
    return m->commits_behind > 0 || !(m->problems & KV_HEALTH_STARTING);
}

static void print_report(const kv_member *m, bool copies, bool certificates)
{
    if (!m->answered) {
        putchar('\n');
        return;
    }
    printf("  %10s  %10s  %-7s  ", kvctl_bytes(m->disk_bytes).text, kvctl_bytes(m->disk_left).text,
           m->refuses_writes ? "refused" : "taken");
    printf("%-9s  ", !m->answered ? "unknown" : m->encrypted ? "yes" : "no");
    if (copies && knows_lag(m))
        printf("%6" PRIu64 "  ", m->commits_behind);
    else if (copies)
        printf("%6s  ", "-");
    if (certificates)
        print_certificate_end(m->certificate_ends);
    kvctl_print_text(stdout, m->version);
    putchar('\n');
}

static void print_members(const view *v)
{
    size_t address_width = strlen("ADDRESS"), zone_width = strlen("ZONE");
    uint32_t all = v->follower.ring.ring_partitions;
    bool certificates = false;

    for (size_t i = 0; i < v->members.count; i++) {
        const kv_member *m = &v->members.at[i];

        address_width = strlen(m->address) > address_width ? strlen(m->address) : address_width;
        zone_width = strlen(m->zone) > zone_width ? strlen(m->zone) : zone_width;
        certificates = certificates || m->certificate_ends > 0;
    }
    printf("%-16s  %-*s  %-7s  %-*s  WEIGHT   SHARE  VOTER        USED        FREE  WRITES   "
           "ENCRYPTED  %s%sVERSION\n",
           "NODE", (int)address_width, "ADDRESS", "STATE", (int)zone_width, "ZONE",
           v->has_copies ? "BEHIND  " : "", certificates ? "CERTIFICATE ENDS      " : "");
    for (size_t i = 0; i < v->members.count; i++) {
        const kv_member *m = &v->members.at[i];

        printf(KVCTL_ID "  ", m->node);
        kvctl_print_cell(m->address, address_width);
        printf("%-7s  ", kvctl_state_name(m->state));
        kvctl_print_cell(m->zone[0] ? m->zone : "-", zone_width);
        printf("%6u  %5.1f%%  %-5s", (unsigned)m->weight, all ? 100.0 * m->partitions / all : 0.0,
               m->voter ? "yes" : "no");
        print_report(m, v->has_copies, certificates);
    }
}

static void print_findings(const view *v)
{
    json_t *all = kvctl_findings(&v->health, &v->members, &v->spaces);

    for (size_t i = 0; i < json_array_size(all); i++) {
        const json_t *one = json_array_get(all, i);

        printf("Problem: %s\n  Next: %s\n", json_string_value(json_object_get(one, "problem")),
               json_string_value(json_object_get(one, "next")));
    }
    json_decref(all);
}

static void print_text(const view *v)
{
    const kv_ring_status *r = &v->follower.ring;

    print_members(v);
    printf("\nRing: %s, epoch %" PRIu64 ", %" PRIu32 " partitions\n", kvctl_stage_name(r->stage),
           r->epoch, r->ring_partitions);
    if (r->stage == KV_RING_MOVING || r->stage == KV_RING_TURNED)
        printf("Plan " KVCTL_ID ": %" PRIu64 "%% done, %s of %s\n", r->plan, kvctl_plan_percent(r),
               kvctl_bytes(r->bytes_moved).text, kvctl_bytes(r->bytes).text);
    if (r->stage != KV_RING_SETTLED && r->why[0]) {
        fputs("Waits: ", stdout);
        kvctl_print_text(stdout, r->why);
        putchar('\n');
    }
    if (v->health.hints > 0)
        printf("Hints: %" PRIu64 " writes wait for their replicas\n", v->health.hints);
    if (kvctl_lacks_replicas(&v->health)) {
        puts("Replicas:");
        kvctl_print_redundancy(&v->spaces);
    }
    printf("Requests: %s\n", kvctl_requests(&v->health).text);
    print_findings(v);
    fputs(v->verdict.healthy ? "Healthy" : "Not healthy: ", stdout);
    kvctl_print_text(stdout, v->verdict.why);
    putchar('\n');
}

static json_t *member_as_json(const view *v, const kv_member *m)
{
    json_t *object = kvctl_json_member(m);

    json_object_set_new(object, "voter", json_boolean(m->voter));
    if (!m->answered)
        return object;
    json_object_set_new(object, "disk_bytes", json_integer((json_int_t)m->disk_bytes));
    json_object_set_new(object, "disk_left",
                        m->disk_left > INT64_MAX ? json_null()
                                                 : json_integer((json_int_t)m->disk_left));
    json_object_set_new(object, "refuses_writes", json_boolean(m->refuses_writes));
    json_object_set_new(object, "encrypted", kvctl_json_encrypted(m));
    json_object_set_new(object, "certificate_ends",
                        m->certificate_ends > 0 && m->certificate_ends <= INT64_MAX
                            ? json_integer((json_int_t)m->certificate_ends)
                            : json_null());
    if (v->has_copies)
        json_object_set_new(object, "commits_behind",
                            knows_lag(m) ? json_integer((json_int_t)m->commits_behind)
                                         : json_null());
    kvctl_json_set_bytes(object, "version", m->version, strlen(m->version));
    return object;
}

static void print_json(const view *v)
{
    const kv_ring_status *r = &v->follower.ring;
    json_t *members = json_array(), *all = json_pack("{sb}", "healthy", v->verdict.healthy);
    json_t *ring = json_pack("{ss sI sI}", "stage", kvctl_stage_name(r->stage), "epoch",
                             (json_int_t)r->epoch, "partitions", (json_int_t)r->ring_partitions);

    if (r->stage != KV_RING_SETTLED) {
        json_t *plan = json_pack(
            "{so sI sI sI sI so}", "id", kvctl_json_id(r->stage == KV_RING_WAITING ? 0 : r->plan),
            "partitions", (json_int_t)r->partitions, "partitions_moved",
            (json_int_t)r->partitions_moved, "bytes", (json_int_t)r->bytes, "bytes_moved",
            (json_int_t)r->bytes_moved, "waits_for", kvctl_json_id(r->waits_for));

        kvctl_json_set_bytes(plan, "why", r->why, strlen(r->why));
        json_object_set_new(ring, "plan", plan);
    }
    for (size_t i = 0; i < v->members.count; i++)
        json_array_append_new(members, member_as_json(v, &v->members.at[i]));
    if (!v->verdict.healthy)
        kvctl_json_set_bytes(all, "why", v->verdict.why, strlen(v->verdict.why));
    json_object_set_new(all, "hints", json_integer((json_int_t)v->health.hints));
    json_object_set_new(all, "tolerated_failures", json_integer(v->health.tolerated_failures));
    json_object_set_new(all, "ring", ring);
    json_object_set_new(all, "members", members);
    json_object_set_new(all, "keyspaces", kvctl_json_redundancy(&v->spaces));
    json_object_set_new(all, "findings", kvctl_findings(&v->health, &v->members, &v->spaces));
    kvctl_print_json(all);
}

static void note_step_without_members(void)
{
    json_t *all = kvctl_findings_without_members();

    kvctl_note("next: %s", json_string_value(json_object_get(json_array_get(all, 0), "next")));
    json_decref(all);
}

static int run(kvctl *ctl)
{
    uint64_t wait_ms = 0, timeout_ms = 0, begin_ms = kvctl_now_ms();
    view v = {.health = KV_HEALTH_INIT, .op = KV_OP_INIT};
    int code = kvctl_duration(ctl, "wait", UINT32_MAX, &wait_ms);

    if (code == KVCTL_OK)
        code = kvctl_duration(ctl, "timeout", UINT32_MAX, &timeout_ms);
    v.op.timeout_ms = timeout_ms ? (uint32_t)timeout_ms : KV_TIMEOUT_DEFAULT_MS;
    v.awaits_hints = wait_ms > 0;
    /* The nodes may still be starting. But once they run, a silent one must not use up the time. */
    if (code == KVCTL_OK && wait_ms > 0 && !kvctl_value(ctl, "timeout"))
        code = kvctl_add_value(ctl, "timeout", kvctl_value(ctl, "wait"));
    if (code == KVCTL_OK)
        code = kvctl_open_store(ctl, KVCTL_READ);
    if (code == KVCTL_UNAVAILABLE)
        note_step_without_members();
    if (code != KVCTL_OK)
        return code;
    code = wait_ms > 0 ? await_health(ctl, &v, begin_ms + wait_ms) : look(ctl->store, &v);
    kvctl_progress_end();
    if (code == KVCTL_OK)
        code = kvctl_list_redundancy(ctl->store, NULL, 0, &v.op, &v.spaces);
    if (code == KVCTL_OK) {
        v.has_copies = kvctl_is_serializable(ctl->store);
        if (v.members.count > 1)
            qsort(v.members.at, v.members.count, sizeof *v.members.at, by_address);
        (ctl->json ? print_json : print_text)(&v);
        code = v.verdict.healthy ? KVCTL_OK : KVCTL_NO;
    }
    free(v.spaces.at);
    free(v.members.at);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"wait", 'w', "DURATION", "wait at most this long for health and hinted handoff"},
    {0},
};

const kvctl_command kvctl_status_command = {
    .name = "status",
    .summary = "show the members, the ring and the health of a cluster",
    .shared = KVCTL_CLUSTER,
    .options = OPTIONS,
    .help =
        "Lists the members with their share of the ring, and shows the plan in progress. The\n"
        "exit code is 1 if the cluster is not healthy; the last line then says why. The lines\n"
        "before it say whether requests work, and give each problem with its nodes and the next\n"
        "step. They also name keyspaces that have lost keys. In a serializable cluster, BEHIND is\n"
        "the number of commits that a member's copy lacks. It is - if the member lacks no commit\n"
        "but does not serve yet, as in a transfer.\n",
    .examples = "export KVCTL_SEEDS=10.0.0.1:7000 KVCTL_KEY_FILE=cluster.key\n"
                "kvctl status\n"
                "kvctl status --wait 10m    # follow a join\n",
    .run = run,
};
