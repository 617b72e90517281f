/*
 * Polls for kvctl dashboard: asks a cluster for its health, its ring and the statistics of
 * all members.
 *
 * 1. Only members that have just reported their health are asked for statistics. So the poll
 *    waits once for all silent members together.
 * 2. Each of the askers writes only the nodes whose index it has drawn.
 */
#include "dashboard.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define ASKERS_MAX  16   /* threads, besides the caller */
#define PROGRESS_MS 1000 /* a call about the ring waits this long for a silent member */

typedef struct asking {
    kv *db;
    dashboard_poll *poll;
    atomic_size_t next; /* index of a member */
} asking;

static uint64_t now_ns(clockid_t clock)
{
    struct timespec now = {0};

    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000 * 1000 * 1000 + (uint64_t)now.tv_nsec;
}

static int ask_health(kv *db, dashboard_poll *s)
{
    size_t capacity, found = 0;
    int err = kv_members(db, NULL, &found);

    /* Nodes may join between two calls. */
    while (err == KV_OK) {
        capacity = ++found;
        s->members.at = kvctl_resize(s->members.at, capacity * sizeof *s->members.at);
        for (size_t i = 0; i < capacity; i++)
            s->members.at[i] = (kv_member)KV_MEMBER_INIT;
        err = kv_cluster_health(db, NULL, &s->health, s->members.at, &found);
        if (found <= capacity)
            break;
    }
    s->members.count = err == KV_OK ? found : 0;
    return err;
}

static void *ask_for_statistics(void *user)
{
    asking *a = user;
    size_t i;

    while ((i = atomic_fetch_add(&a->next, 1)) < a->poll->members.count) {
        const kv_member *m = &a->poll->members.at[i];
        dashboard_node *n = &a->poll->nodes[i];
        uint64_t begin_ns = now_ns(CLOCK_MONOTONIC);

        *n = (dashboard_node){.stats = KV_STATISTICS_INIT};
        n->up = m->answered && kv_node_stats(a->db, m->node, NULL, &n->stats) == KV_OK;
        if (n->up) {
            n->answered_ns = now_ns(CLOCK_MONOTONIC);
            n->answer_ns = n->answered_ns - begin_ns;
        }
    }
    return NULL;
}

static void ask_members(kv *db, dashboard_poll *s)
{
    asking a = {.db = db, .poll = s};
    pthread_t askers[ASKERS_MAX];
    size_t count = 0;

    s->nodes = kvctl_resize(NULL, s->members.count * sizeof *s->nodes);
    /* If a thread does not start, the others do its part. */
    while (count < ASKERS_MAX && count + 1 < s->health.answered &&
           pthread_create(&askers[count], NULL, ask_for_statistics, &a) == 0)
        count++;
    ask_for_statistics(&a);
    while (count > 0)
        pthread_join(askers[--count], NULL);
}

static void ask_ring(kv *db, dashboard_poll *s)
{
    kv_ring_status ring = KV_RING_STATUS_INIT;
    kv_op op = KV_OP_INIT;

    op.timeout_ms = PROGRESS_MS;
    if (kv_ring_progress(db, &op, &ring) == KV_OK)
        s->ring = ring;
    (void)kvctl_list_redundancy(db, NULL, 0, &op, &s->redundancy); /* the list then stays empty */
}

void dashboard_poll_init(dashboard_poll *s, kv *db)
{
    int err;

    *s = (dashboard_poll){.health = KV_HEALTH_INIT};
    err = ask_health(db, s);
    if (err == KV_OK) {
        ask_members(db, s);
        s->has_copies = kvctl_is_serializable(db);
        if (!s->has_copies) /* there, the keyspaces are data, which an outage makes unreadable */
            (void)kvctl_list_spaces(db, &s->spaces,
                                    &s->space_count); /* the list then stays empty */
        if (kvctl_nobody_answers(&s->health))
            snprintf(s->error, sizeof s->error, "no member answers%s",
                     s->health.problems & KV_HEALTH_HANDSHAKE
                         ? ": a key or certificate is not accepted"
                         : "");
        else /* without an answer, the ring that this client knows may be outdated */
            ask_ring(db, s);
    } else {
        snprintf(s->error, sizeof s->error, "%s",
                 *kv_error_detail() ? kv_error_detail() : kv_strerror(err));
    }
    s->time_ms = (int64_t)(now_ns(CLOCK_REALTIME) / 1000 / 1000);
}

void dashboard_poll_deinit(dashboard_poll *s)
{
    free(s->members.at);
    free(s->nodes);
    free(s->spaces);
    free(s->redundancy.at);
}

bool dashboard_is_incomplete(const kv_member *m, const dashboard_node *n)
{
    return n->stats.waits_for == KV_WAITS_FOR_COPY && m->commits_behind == 0;
}
