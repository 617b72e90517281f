/*
 * kv_cluster_health(): asks every member for its status (checkup.h), and judges the answers.
 *
 * Each kind of problem gets one sentence, about the first member that has it. The last sentence
 * says what the problems mean for requests (tolerance.h).
 */
#include <inttypes.h>
#include <stdio.h>

#include "api/check.h"
#include "api/placed/admin/checkup.h"
#include "cluster/identity/identity.h"
#include "cluster/peers/features.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

/* Problems of a member that get their own sentence in the health report. These bits extend the
 * KV_HEALTH_… bits. */
#define DISK_HANGS  (UINT32_C(1) << 31)
#define TOO_OLD     (UINT32_C(1) << 30)
#define AWAITS_COPY (UINT32_C(1) << 29)

/* --- judging ---------------------------------------------------------------------------------- */

/** Returns the running member that member i cannot reach, or cannot deliver hints to, depending on
 *  `problem`. Returns NULL if there is none. */
static const kv_member *other_of(const kvi_checkup *c, size_t i, uint32_t problem)
{
    const kvi_member_statuses all = {c->statuses, c->count};
    uint64_t stuck_for = c->statuses[i].numbers[KVI_WIRE_STATUS_STUCK_HINTS_FOR];
    size_t other = problem == KV_HEALTH_LINKS   ? kvi_api_first_unreached(&all, i)
                   : problem == KV_HEALTH_HINTS ? kvi_api_status_index(&all, stuck_for)
                                                : c->count;

    return other < c->count && c->statuses[other].runs ? &c->members[other] : NULL;
}

/** Returns the KV_HEALTH_… bits of one member. c->health has the counts. */
static uint32_t problems_of(const kvi_checkup *c, size_t i)
{
    const kv_member *m = &c->members[i];
    const uint64_t *n = c->statuses[i].numbers;
    bool clock_differs = n[KVI_WIRE_STATUS_CLOCK_AHEAD_MS] || n[KVI_WIRE_STATUS_CLOCK_BEHIND_MS];

    if (m->state == KV_MEMBER_LOST)
        return m->partitions > 0 ? KV_HEALTH_REPLICAS : 0;
    if (c->statuses[i].too_old)
        return TOO_OLD;
    if (!m->answered)
        return c->statuses[i].runs ? KV_HEALTH_UNKNOWN : KV_HEALTH_UNREACHABLE;
    return (n[KVI_WIRE_STATUS_DISK_HANGS] ? DISK_HANGS
            : m->refuses_writes           ? KV_HEALTH_DISK
                                          : 0u) |
           (other_of(c, i, KV_HEALTH_LINKS) ? KV_HEALTH_LINKS : 0u) |
           (other_of(c, i, KV_HEALTH_HINTS) ? KV_HEALTH_HINTS : 0u) |
           (n[KVI_WIRE_STATUS_DAMAGED_PLACES] ? KV_HEALTH_DAMAGE : 0u) |
           (n[KVI_WIRE_STATUS_FORKED] ? KV_HEALTH_FORK : 0u) |
           (n[KVI_WIRE_STATUS_BEHIND] ? KV_HEALTH_REQUESTS : 0u) |
           (n[KVI_WIRE_STATUS_MEETS] ? KV_HEALTH_STARTING : 0u) |
           (n[KVI_WIRE_STATUS_AWAITS_COPY] ? AWAITS_COPY : 0u) |
           (clock_differs ? KV_HEALTH_CLOCK : 0u) |
           (n[KVI_WIRE_STATUS_CERTIFICATE_HAS_ENDED] ? KV_HEALTH_CERTIFICATE : 0u) |
           (n[KVI_WIRE_STATUS_MEMBERS_ALIVE] < c->health.answered ? KV_HEALTH_LINKS : 0u);
}

static void add_problem(kv_health *h, uint32_t problem, const char *sentence)
{
    size_t len = strlen(h->why);

    h->problems |= problem;
    (void)snprintf(h->why + len, sizeof h->why - len, "%s%s", len > 0 ? "; " : "", sentence);
}

/** Marks the members that have the health problem `problem`, and names the first of them in the
 *  report. */
static void judge_members(kvi_checkup *c, uint32_t problem, const char *predicate)
{
    char sentence[KVI_ERROR_DETAIL_MAX + sizeof c->members->address], others[48] = "";
    uint32_t bit = problem == DISK_HANGS           ? KV_HEALTH_DISK
                   : problem == TOO_OLD            ? KV_HEALTH_UNKNOWN
                   : problem == AWAITS_COPY        ? KV_HEALTH_STARTING
                   : problem == KV_HEALTH_REQUESTS ? problem | KV_HEALTH_STARTING
                                                   : problem;
    const kv_member *first = NULL, *other;
    size_t count = 0;

    for (size_t i = 0; i < c->count; i++) {
        if (!(problems_of(c, i) & problem))
            continue;
        c->members[i].problems |= bit;
        if (count++ == 0)
            first = &c->members[i];
    }
    if (!first)
        return;
    if (count > 1)
        (void)snprintf(others, sizeof others, " (and %zu more)", count - 1);
    other = other_of(c, (size_t)(first - c->members), problem);
    (void)snprintf(sentence, sizeof sentence, "node %016" PRIx64 "%s%s%s %s%s%s", first->node,
                   *first->address ? " at " : "", first->address, others, predicate,
                   other ? ", such as " : "", other ? other->address : "");
    add_problem(&c->health, bit, sentence);
}

/** Counts the members, and reports the problems of the cluster as a whole. */
static void judge_cluster(kvi_checkup *c)
{
    unsigned voters = 0, voters_running = 0, owners = 0;
    kv_health *h = &c->health;
    char sentence[128];

    h->members = (uint32_t)c->count;
    for (size_t i = 0; i < c->count; i++) {
        const kv_member *m = &c->members[i];

        h->answered += m->answered;
        h->hints += c->statuses[i].numbers[KVI_WIRE_STATUS_HINTS];
        voters += m->voter;
        voters_running += m->voter && c->statuses[i].runs;
        owners += m->partitions > 0;
    }
    if (voters_running <= voters / 2) {
        (void)snprintf(sentence, sizeof sentence,
                       "only %u of %u voters run, so no change of the ring is possible",
                       voters_running, voters);
        add_problem(h, KV_HEALTH_NO_MAJORITY, sentence);
    }
    if (owners < c->replicas) {
        (void)snprintf(sentence, sizeof sentence,
                       "a keyspace has %u replicas, but the number of nodes with data is %u",
                       c->replicas, owners);
        add_problem(h, KV_HEALTH_REPLICAS, sentence);
    }
}

/** Computes how far each member lags behind the last commit that any member knows of. A member's
 *  own report is not enough, because a member that is cut off does not know which commits it
 *  lacks. */
static void measure_lag(kvi_checkup *c)
{
    uint64_t last = 0;

    for (size_t i = 0; i < c->count; i++) {
        const uint64_t *n = c->statuses[i].numbers;

        last =
            kvi_max_u64(last, n[KVI_WIRE_STATUS_LAST_COMMIT] + n[KVI_WIRE_STATUS_COMMITS_BEHIND]);
    }
    for (size_t i = 0; i < c->count; i++)
        if (c->members[i].answered)
            c->members[i].commits_behind =
                last - c->statuses[i].numbers[KVI_WIRE_STATUS_LAST_COMMIT];
}

static void judge_forks(kvi_checkup *c)
{
    char predicate[sizeof KVI_FORK_STEP + 32];
    uint64_t other = 0;

    for (size_t i = 0; i < c->count && other == 0; i++)
        other = c->statuses[i].numbers[KVI_WIRE_STATUS_FORKED];
    (void)snprintf(predicate, sizeof predicate, "refuses node %016" PRIx64 ": " KVI_FORK_STEP,
                   other);
    judge_members(c, KV_HEALTH_FORK, predicate);
}

static void judge_requests(kvi_checkup *c, bool has_network)
{
    kv_health *h = &c->health;

    h->tolerated_failures =
        kvi_api_tolerated_failures(c->ring, &(kvi_member_statuses){c->statuses, c->count});
    if (has_network && kvi_ring_awaits_members(c->ring))
        h->tolerated_failures = -1;
    if (h->tolerated_failures < 0)
        add_problem(h, KV_HEALTH_REQUESTS, "some requests fail");
    else if (h->problems)
        add_problem(h, 0,
                    h->tolerated_failures == 0 ? "requests work, but one more failure can stop some"
                                               : "requests work, also after one more failure");
}

static void judge(kvi_checkup *c, bool has_network)
{
    judge_cluster(c);
    measure_lag(c);
    judge_forks(c);
    judge_members(c, TOO_OLD, KVI_TOO_OLD);
    judge_members(c, KV_HEALTH_UNREACHABLE, "is down or unreachable");
    if (c->handshake[0] && (c->health.problems & KV_HEALTH_UNREACHABLE))
        add_problem(&c->health, KV_HEALTH_HANDSHAKE, c->handshake);
    judge_members(c, KV_HEALTH_REPLICAS, "is lost, and still has to be removed or replaced");
    judge_members(c, KV_HEALTH_DISK, "refuses writes, because its disk is full or has failed");
    judge_members(c, DISK_HANGS, "has a disk that hangs");
    judge_members(c, KV_HEALTH_REQUESTS, "has started, and awaits the newer ring document");
    judge_members(c, KV_HEALTH_STARTING, kvi_status_describe_wait(KV_WAITS_FOR_PEERS));
    judge_members(c, AWAITS_COPY, kvi_status_describe_wait(KV_WAITS_FOR_COPY));
    judge_members(c, KV_HEALTH_DAMAGE, "has damaged data that is not repaired yet");
    judge_members(c, KV_HEALTH_LINKS, "does not reach all members that run");
    judge_members(c, KV_HEALTH_HINTS, "cannot deliver its hints to members that run");
    judge_members(c, KV_HEALTH_CLOCK, "has a clock that differs from the others");
    judge_members(c, KV_HEALTH_CERTIFICATE,
                  "has a certificate that has ended, so it cannot connect");
    judge_members(c, KV_HEALTH_UNKNOWN, "runs, but gives no report");
    judge_requests(c, has_network);
}

/* --- the call --------------------------------------------------------------------------------- */

static int check(const kv *db, const kv_op *op, const kv_health *health, const kv_member *members,
                 const size_t *count)
{
    int err = kvi_api_check_cluster_call(db, op, "calls on other nodes");

    if (!err)
        err = kvi_api_check_not_null(health, "health");
    if (!err)
        err = kvi_api_check_struct("kv_health", health->size, sizeof *health, health->flags, 0);
    if (!err && members)
        err = kvi_api_check_not_null(count, "count");
    if (!err && members)
        err = kvi_api_check_array("kv_member", members, *count, sizeof *members);
    return err;
}

int kv_cluster_health(kv *db, const kv_op *op, kv_health *health, kv_member *members, size_t *count)
{
    kvi_checkup c;
    kv_health own;
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    op = KVI_CURRENT_STRUCT(op, &own_op);
    err = check(db, op, KVI_CURRENT_STRUCT(health, &own), members, count);
    if (err)
        return err;
    err = kvi_checkup_init(&c, db->store, op);
    if (!err) {
        judge(&c, db->store->has_network);
        kvi_struct_copy_out(health, &c.health);
        for (size_t i = 0; members && i < kvi_min_size(*count, c.count); i++)
            kvi_struct_copy_out(kvi_struct_array_at(members, i), &c.members[i]);
        if (count)
            *count = c.count;
    }
    kvi_checkup_deinit(&c);
    return err;
}
