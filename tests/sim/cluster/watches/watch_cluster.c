/*
 * The cluster of the tests of watches; see the header.
 */
#include "sim/cluster/watches/watch_cluster.h"

#include <stdio.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/replica/answers/behind.h"
#include "cluster/wire/envelope.h"
#include "sim/sim_cluster.h"
#include "support/sim_builder.h"

static unsigned loss_of(const kvi_wire_message *m)
{
    switch ((int)m->kind) {
    case KVI_WIRE_READ:
    case KVI_WIRE_SURVEY:
        return WATCH_LOSE_READS;
    case KVI_WIRE_APPLY:
    case KVI_WIRE_TREE:
    case KVI_WIRE_TREE_ANSWER:
        return WATCH_LOSE_WRITES;
    case KVI_WIRE_WATCH:
        return WATCH_LOSE_QUESTIONS;
    case KVI_WIRE_WATCH_ANSWER:
        return m->u.watch_answer.changes.count > 0 ? WATCH_LOSE_NOTICES : 0;
    default:
        return 0;
    }
}

/* The network looks for a cut after it has shown the envelope. */
static void tap(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    watch_cluster *w = user;
    unsigned has = WATCH_LOSE_ALL;
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    cr_assert_eq(kvi_wire_open(envelope, &header, &reader), KV_OK);
    while (kvi_wire_next(&reader, &m) == KV_OK) {
        has |= loss_of(&m);
        w->watch_messages += m.kind == KVI_WIRE_WATCH || m.kind == KVI_WIRE_WATCH_ANSWER;
        w->surveys += m.kind == KVI_WIRE_SURVEY;
        w->reads +=
            from == w->client && (loss_of(&m) == WATCH_LOSE_READS || m.kind == KVI_WIRE_REGISTER);
    }
    if (to <= w->client)
        kv_sim_cut(w->sim, from, to, (has & w->losses[from][to]) != 0);
}

void watch_cluster_lose(watch_cluster *w, unsigned from, unsigned to, unsigned losses)
{
    for (unsigned i = 0; i <= w->client; i++)
        for (unsigned k = 0; k <= w->client; k++)
            if ((from == WATCH_ANY || from == i) && (to == WATCH_ANY || to == k))
                w->losses[i][k] = (uint8_t)losses;
}

void watch_cluster_set_timeout(watch_cluster *w, unsigned machine, uint32_t ms)
{
    w->db[machine]->store->timeout_ms = ms;
}

void watch_cluster_fall_behind(watch_cluster *w, unsigned machine)
{
    kvi_replica_note_absence(&w->db[machine]->store->node->cluster);
}

static void open_store(watch_cluster *w, unsigned machine)
{
    const kvt_setup setup = {.nodes = w->nodes,
                             .seeds = 2,
                             .creator_asks = true,
                             .unlisted_clients = w->unlisted,
                             .options = {.memory = w->memory, .merge = w->merge}};

    OK(kvt_sim_open(w->sim, setup, machine, &w->db[machine]));
}

void watch_cluster_open(watch_cluster *w, unsigned machine)
{
    if (!w->db[machine])
        open_store(w, machine);
    OK(kv_space(w->db[machine], "watched", &w->policy, &w->space[machine]));
}

void watch_cluster_close(watch_cluster *w, unsigned machine)
{
    OK(kv_close(w->space[machine]));
    OK(kv_close(w->db[machine]));
    w->space[machine] = w->db[machine] = NULL;
}

static bool has_formed(const watch_cluster *w)
{
    for (unsigned i = 0; i < w->nodes; i++) {
        const kvi_ring *ring = kvi_node_ring(w->db[i]->store->node);

        if (!ring || kvi_ring_weighted(ring) < w->nodes || kvi_ring_target(ring))
            return false;
    }
    return true;
}

void watch_cluster_begin(watch_cluster *w)
{
    w->client = w->nodes;
    w->policy.size = sizeof w->policy;
    w->result = (kv_result)KV_RESULT_INIT;
    w->sim = kvt_sim_new(w->seed ? w->seed : 1, w->nodes + 1, w->nodes > 8 ? 11 : 7);
    for (unsigned i = 0; i < w->nodes; i++)
        open_store(w, i);
    for (unsigned i = 0; !has_formed(w); i++) {
        cr_assert_lt(i, 600, "the cluster does not form");
        watch_cluster_run(w, 200);
    }
    watch_cluster_run(w, 3000);
    for (unsigned i = 0; i <= w->client; i++)
        watch_cluster_open(w, i);
    if (!w->unused)
        watch_cluster_put(w, 0, "~", "the ring serves");
    watch_cluster_run(w, 2000);
    kvi_sim_net_tap(&w->sim->net, tap, w);
}

void watch_cluster_end(watch_cluster *w)
{
    kv_result_free(&w->result);
    for (unsigned i = 0; i <= w->client; i++)
        watch_cluster_close(w, i);
    kv_sim_free(w->sim);
}

unsigned watch_cluster_owner(const watch_cluster *w, const char *key)
{
    const kvi_ring *ring = kvi_node_ring(w->db[w->client]->store->node);
    uint64_t token = kvi_ring_token(ring, kvi_slice_of(key, strlen(key)));
    uint64_t owner = kvi_ring_owner(ring, kvi_ring_partition(ring, token));
    unsigned machine = 0;

    while (!w->db[machine] || kvi_node_id(w->db[machine]->store->node) != owner)
        machine++;
    return machine;
}

void watch_cluster_put(watch_cluster *w, unsigned machine, const char *key, const char *value)
{
    kv_op op = KV_OP_INIT;

    op.flags = KV_OVERWRITE;
    if (value)
        OK(kv_put(w->space[machine], key, strlen(key), value, strlen(value), &op, NULL));
    else
        OK(kv_delete(w->space[machine], key, strlen(key), NULL, NULL));
}

kv_watch *watch_cluster_watch(kv *space, const char *key, uint32_t flags)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_watch *watch;

    o.flags = flags;
    o.key = (kv_slice){key, strlen(key)};
    OK(kv_watch_open(space, &o, &watch));
    return watch;
}

static void print_event(FILE *out, const kv_result *r)
{
    if (r->event == KV_EVENT_CURRENT || r->event == KV_EVENT_MISSED)
        fputs(r->event == KV_EVENT_CURRENT ? "." : "?", out);
    else
        fprintf(out, "%s%.*s", r->event == KV_EVENT_GONE ? "-" : "", (int)r->key.len,
                (const char *)r->key.data);
    for (uint32_t i = 0; i < r->count; i++)
        fprintf(out, "%c%.*s", i == 0 ? '=' : '+', (int)r->values[i].len,
                (const char *)r->values[i].data);
}

void watch_cluster_expect(watch_cluster *w, kv_watch *watch, uint32_t wait_ms, const char *events)
{
    char text[256] = "";
    FILE *out = fmemopen(text, sizeof text - 1, "w");
    int err;

    cr_assert_not_null(out);
    while ((err = kv_watch_next(watch, wait_ms, &w->result)) == KV_OK) {
        print_event(out, &w->result);
        (void)fflush(out);
        if (w->result.event == KV_EVENT_CURRENT || strlen(text) >= strlen(events))
            break;
        fputc(' ', out);
    }
    (void)fclose(out);
    cr_assert(!err && strcmp(text, events) == 0, "the events are \"%s\", not \"%s\": %s", text,
              events, kv_strerror(err));
}

void watch_cluster_expect_none(watch_cluster *w, kv_watch *watch, uint32_t wait_ms)
{
    int err = kv_watch_next(watch, wait_ms, &w->result);

    cr_assert_eq(err, KV_ENOTFOUND, "there is event %u: %s", w->result.event, kv_strerror(err));
}
