/*
 * kv_cluster_health(): asks every member for its status (remote/remote.h), and judges the answers.
 *
 * The call waits for a ring document, copies it and the list of members, and asks them in groups.
 * Each kind of problem gets one sentence, about the first member that has it. The last sentence
 * says what the problems mean for requests (tolerance.h).
 */
#include <inttypes.h>
#include <stdio.h>

#include "api/admin/node_calls.h"
#include "api/admin/tolerance.h"
#include "api/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"

#define ASKED_AT_ONCE 64u /* members; so a large cluster needs few connections at a time */

/* Problems of a member that have a sentence of their own, beside the KV_HEALTH_… bits. */
#define DISK_HANGS (UINT32_C(1) << 31)

typedef struct checkup {
    kvi_api_owner_call owner_call;
    const kvi_mem *mem;
    size_t count;
    kv_member *members; /* `count` of them, like the next */
    kvi_member_status *statuses;
    kvi_buf document; /* the encoded ring; empty: there was no memory */
    kvi_ring *ring;
    kvi_remote_call *calls;               /* for one group */
    unsigned replicas;                    /* the greatest n of all keyspaces */
    char handshake[KVI_ERROR_DETAIL_MAX]; /* why one fails; empty: none does */
    kv_health health;
} checkup;

/* --- asking ----------------------------------------------------------------------------------- */

/** Copies the members. Leaves c->members NULL if there is no memory or no ring document. */
static void copy_ring(kvi_post *post, kvi_node *n)
{
    checkup *c =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), checkup, owner_call);
    const kvi_ring_space *spaces = NULL;
    uint32_t space_count = 0;

    c->count = kvi_api_members_list(n, NULL, 0);
    if (c->count > 0) {
        c->members = kvi_mem_zalloc(c->mem, c->count, sizeof *c->members);
        spaces = kvi_ring_spaces(kvi_node_ring(n), &space_count);
        if (kvi_ring_encode(kvi_node_ring(n), &c->document))
            kvi_buf_clear(&c->document);
    }
    for (size_t i = 0; c->members && i < c->count; i++)
        c->members[i].size = sizeof *c->members;
    if (c->members)
        (void)kvi_api_members_list(n, c->members, c->count);
    for (uint32_t i = 0; i < space_count; i++)
        if (spaces[i].policy.n > c->replicas)
            c->replicas = spaces[i].policy.n;
    kvi_api_owner_call_end(&c->owner_call);
}

static int list_members(kvi_api_store *s, checkup *c, uint64_t timeout_ns)
{
    kvi_remote_call for_ring = {.timeout_ns = timeout_ns};

    kvi_api_node_calls_run(s, &for_ring, 1);
    if (for_ring.err)
        return kvi_error_set(for_ring.err, "%s", for_ring.text);
    kvi_api_owner_call_run(s, &c->owner_call, copy_ring);
    if (c->count == 0)
        return kvi_error_set(KV_EUNAVAILABLE, "this store is in no cluster any more");
    c->statuses = kvi_mem_zalloc(c->mem, c->count, sizeof *c->statuses);
    c->calls = kvi_mem_zalloc(c->mem, kvi_min_size(c->count, ASKED_AT_ONCE), sizeof *c->calls);
    if (!c->members || !c->statuses || !c->calls || c->document.len == 0)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu members", c->count);
    return kvi_ring_decode(c->mem, kvi_buf_slice(&c->document), &c->ring);
}

static void take_answer(kv_member *m, kvi_member_status *s, const kvi_remote_call *call)
{
    s->node = m->node;
    s->runs = call->seems_old || (call->err != KV_EUNAVAILABLE && call->err != KV_ENOENT);
    if (!s->runs && m->state == KV_MEMBER_ALIVE) /* the list is older than the answers */
        m->state = KV_MEMBER_SUSPECT;
    if (call->err)
        return;
    m->state = KV_MEMBER_ALIVE;
    m->answered = 1;
    m->refuses_writes = s->numbers[KVI_WIRE_STATUS_REFUSES_WRITES] != 0;
    m->disk_bytes = s->numbers[KVI_WIRE_STATUS_DISK_BYTES];
    m->disk_left = s->numbers[KVI_WIRE_STATUS_DISK_LEFT];
    m->certificate_ends = s->numbers[KVI_WIRE_STATUS_CERTIFICATE_ENDS];
    (void)snprintf(m->version, sizeof m->version, "%.*s", (int)sizeof m->version - 1, call->text);
}

static void ask_members(kvi_api_store *s, checkup *c, uint64_t timeout_ns)
{
    for (size_t first = 0; first < c->count; first += ASKED_AT_ONCE) {
        size_t count = kvi_min_size(c->count - first, ASKED_AT_ONCE);

        for (size_t i = 0; i < count; i++)
            c->calls[i] = (kvi_remote_call){.node = c->members[first + i].node,
                                            .what = KVI_WIRE_CALL_STATUS,
                                            .timeout_ns = timeout_ns,
                                            .numbers = c->statuses[first + i].numbers,
                                            .capacity = KVI_WIRE_STATUS_NUMBERS};
        kvi_api_node_calls_run(s, c->calls, count);
        for (size_t i = 0; i < count; i++)
            take_answer(&c->members[first + i], &c->statuses[first + i], &c->calls[i]);
    }
}

static void copy_handshake_failure(kvi_post *post, kvi_node *n)
{
    checkup *c =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), checkup, owner_call);
    const char *why = kvi_node_handshake_failure(n);

    (void)snprintf(c->handshake, sizeof c->handshake, "%s", why ? why : "");
    kvi_api_owner_call_end(&c->owner_call);
}

/* --- judging ---------------------------------------------------------------------------------- */

/** Returns the other member that a problem of the i-th one is about, if it runs; or NULL. */
static const kv_member *other_of(const checkup *c, size_t i, uint32_t problem)
{
    const kvi_member_statuses all = {c->statuses, c->count};
    uint64_t stuck_for = c->statuses[i].numbers[KVI_WIRE_STATUS_STUCK_HINTS_FOR];
    size_t other = problem == KV_HEALTH_LINKS   ? kvi_api_first_unreached(&all, i)
                   : problem == KV_HEALTH_HINTS ? kvi_api_status_index(&all, stuck_for)
                                                : c->count;

    return other < c->count && c->statuses[other].runs ? &c->members[other] : NULL;
}

/** Returns the KV_HEALTH_… bits of one member. c->health has the counts. */
static uint32_t problems_of(const checkup *c, size_t i)
{
    const kv_member *m = &c->members[i];
    const uint64_t *n = c->statuses[i].numbers;
    bool clock_differs = n[KVI_WIRE_STATUS_CLOCK_AHEAD_MS] || n[KVI_WIRE_STATUS_CLOCK_BEHIND_MS];

    if (m->state == KV_MEMBER_LOST)
        return m->partitions > 0 ? KV_HEALTH_REPLICAS : 0;
    if (!m->answered)
        return c->statuses[i].runs ? KV_HEALTH_UNKNOWN : KV_HEALTH_UNREACHABLE;
    return (n[KVI_WIRE_STATUS_DISK_HANGS] ? DISK_HANGS
            : m->refuses_writes           ? KV_HEALTH_DISK
                                          : 0u) |
           (other_of(c, i, KV_HEALTH_LINKS) ? KV_HEALTH_LINKS : 0u) |
           (other_of(c, i, KV_HEALTH_HINTS) ? KV_HEALTH_HINTS : 0u) |
           (n[KVI_WIRE_STATUS_DAMAGED_PLACES] ? KV_HEALTH_DAMAGE : 0u) |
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

/** Names the first member that has the problem, if there is one. */
static void judge_members(checkup *c, uint32_t problem, const char *predicate)
{
    char sentence[KVI_ERROR_DETAIL_MAX + sizeof c->members->address], others[48] = "";
    const kv_member *first = NULL, *other;
    size_t count = 0;

    for (size_t i = 0; i < c->count; i++)
        if ((problems_of(c, i) & problem) && count++ == 0)
            first = &c->members[i];
    if (!first)
        return;
    if (count > 1)
        (void)snprintf(others, sizeof others, " (and %zu more)", count - 1);
    other = other_of(c, (size_t)(first - c->members), problem);
    (void)snprintf(sentence, sizeof sentence, "node %016" PRIx64 "%s%s%s %s%s%s", first->node,
                   *first->address ? " at " : "", first->address, others, predicate,
                   other ? ", such as " : "", other ? other->address : "");
    add_problem(&c->health, problem == DISK_HANGS ? KV_HEALTH_DISK : problem, sentence);
}

/** Counts the members, and adds the problems that no single member has. */
static void judge_cluster(checkup *c)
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

static void judge_requests(checkup *c)
{
    kv_health *h = &c->health;

    h->tolerated_failures =
        kvi_api_tolerated_failures(c->ring, &(kvi_member_statuses){c->statuses, c->count});
    if (h->tolerated_failures < 0)
        add_problem(h, KV_HEALTH_REQUESTS, "some requests fail");
    else if (h->problems)
        add_problem(h, 0,
                    h->tolerated_failures == 0 ? "requests work, but one more failure can stop some"
                                               : "requests work, also after one more failure");
}

static void judge(checkup *c)
{
    judge_cluster(c);
    judge_members(c, KV_HEALTH_UNREACHABLE, "is down or unreachable");
    if (c->handshake[0] && (c->health.problems & KV_HEALTH_UNREACHABLE))
        add_problem(&c->health, KV_HEALTH_HANDSHAKE, c->handshake);
    judge_members(c, KV_HEALTH_REPLICAS, "is lost, and still has to be removed or replaced");
    judge_members(c, KV_HEALTH_DISK, "refuses writes, because its disk is full or has failed");
    judge_members(c, DISK_HANGS, "has a disk that hangs");
    judge_members(c, KV_HEALTH_DAMAGE, "has damaged data that is not repaired yet");
    judge_members(c, KV_HEALTH_LINKS, "does not reach all members that run");
    judge_members(c, KV_HEALTH_HINTS, "cannot deliver its hints to members that run");
    judge_members(c, KV_HEALTH_CLOCK, "has a clock that differs from the others");
    judge_members(c, KV_HEALTH_CERTIFICATE,
                  "has a certificate that has ended, so it cannot connect");
    judge_members(c, KV_HEALTH_UNKNOWN, "runs, but gives no report; its libkv may be older");
    judge_requests(c);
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
    checkup c = {.health = KV_HEALTH_INIT};
    kv_health own;
    kv_op own_op;
    int err;

    kvi_os_cancel_point();
    op = KVI_CURRENT_STRUCT(op, &own_op);
    err = check(db, op, KVI_CURRENT_STRUCT(health, &own), members, count);
    if (err)
        return err;
    c.mem = db->store->env.mem;
    kvi_buf_init(&c.document, c.mem);
    err = list_members(db->store, &c, kvi_api_timeout_ns(db->store, op));
    if (!err) {
        ask_members(db->store, &c, kvi_api_timeout_ns(db->store, op));
        kvi_api_owner_call_run(db->store, &c.owner_call, copy_handshake_failure);
        judge(&c);
        kvi_struct_copy_out(health, &c.health);
        for (size_t i = 0; members && i < kvi_min_size(*count, c.count); i++)
            kvi_struct_copy_out(kvi_struct_array_at(members, i), &c.members[i]);
        if (count)
            *count = c.count;
    }
    kvi_ring_free(c.ring);
    kvi_buf_deinit(&c.document);
    kvi_mem_free(c.mem, c.calls);
    kvi_mem_free(c.mem, c.statuses);
    kvi_mem_free(c.mem, c.members);
    return err;
}
