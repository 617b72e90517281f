/*
 * See nodes.h. This file reads the state of nodes and waits for changes.
 */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "integration/processes/nodes.h"

/* --- members ---------------------------------------------------------------------------------- */

size_t procs_members(procs *m, unsigned node, kv_member out[PROCS_MEMBERS_MAX])
{
    procs_request q = procs_request_of(PROCS_MEMBERS, "");
    static procs_answer a;
    size_t size;

    cr_assert(procs_call(m, node, &q, &a) == KV_OK);
    cr_assert(a.u.members.count <= PROCS_MEMBERS_MAX);
    /* The elements are smaller if the node was built with an older kv.h. */
    size = a.u.members.items[0].size;
    cr_assert(size <= sizeof *out);
    memset(out, 0, PROCS_MEMBERS_MAX * sizeof *out);
    for (size_t i = 0; i < a.u.members.count; i++)
        memcpy(&out[i], (const char *)a.u.members.items + i * size, size);
    return a.u.members.count;
}

static const char *address_of(const procs *m, unsigned node)
{
    const procs_setup *s = &m->nodes[node].setup;

    return *s->advertise ? s->advertise : s->listen;
}

static bool is_asked(const procs *m, unsigned node)
{
    const procs_node *n = &m->nodes[node];

    return n->pid && !n->stopped && n->open_reported && !n->open_err;
}

typedef struct meeting {
    unsigned alive;
    bool replaced; /* ignores dead members without data to serve */
} meeting;

static bool all_meet(procs *m, void *user)
{
    const meeting *wanted = user;
    kv_member seen[PROCS_MEMBERS_MAX];

    for (unsigned i = 0; i < m->count; i++) {
        size_t count = is_asked(m, i) ? procs_members(m, i, seen) : 0;
        unsigned alive = 0;

        if (!is_asked(m, i))
            continue;
        for (size_t k = 0; k < count; k++) {
            bool there = seen[k].state == KV_MEMBER_ALIVE;

            alive += there;
            if (wanted->replaced ? there != (seen[k].weight > 0) : !there)
                return false;
        }
        if (alive != wanted->alive)
            return false;
    }
    return true;
}

void procs_meet(procs *m, unsigned count)
{
    meeting wanted = {count, false};

    procs_until(m, all_meet, &wanted, "all to see all alive");
}

void procs_meet_again(procs *m, unsigned count)
{
    meeting wanted = {count, true};

    procs_until(m, all_meet, &wanted, "all to see the others alive");
}

typedef struct sight {
    unsigned node, other, state;
} sight;

static bool is_seen(procs *m, void *user)
{
    const sight *s = user;
    kv_member seen[PROCS_MEMBERS_MAX];
    size_t count = procs_members(m, s->node, seen);

    for (size_t i = 0; i < count; i++)
        if (strcmp(seen[i].address, address_of(m, s->other)) == 0)
            return seen[i].state == s->state;
    return s->state == KV_MEMBER_UNKNOWN;
}

void procs_sees(procs *m, unsigned node, unsigned other, unsigned state)
{
    sight s = {node, other, state};

    procs_until(m, is_seen, &s, "a member's state");
}

uint64_t procs_hints(procs *m, unsigned node, unsigned other)
{
    kv_member seen[PROCS_MEMBERS_MAX];
    size_t count = procs_members(m, node, seen);
    uint64_t hints = 0;

    for (size_t i = 0; i < count; i++)
        if (other == PROCS_NODES_MAX || strcmp(seen[i].address, address_of(m, other)) == 0)
            hints += seen[i].hints;
    return hints;
}

static bool are_delivered(procs *m, void *user)
{
    (void)user;
    for (unsigned i = 0; i < m->count; i++)
        if (is_asked(m, i) && procs_hints(m, i, PROCS_NODES_MAX) > 0)
            return false;
    return true;
}

void procs_hints_delivered(procs *m)
{
    procs_until(m, are_delivered, NULL, "the hints to come home");
}

/* --- logs ------------------------------------------------------------------------------------- */

bool procs_logged(const procs *m, unsigned node, const char *text)
{
    FILE *f = fopen(m->nodes[node].setup.log, "r");
    bool found = false;
    char line[1200];

    while (f && !found && fgets(line, sizeof line, f))
        found = strstr(line, text) != NULL;
    if (f)
        (void)fclose(f);
    return found;
}

typedef struct line {
    unsigned node;
    const char *text;
} line;

static bool is_logged(procs *m, void *user)
{
    const line *l = user;

    return procs_logged(m, l->node, l->text);
}

void procs_await_log(procs *m, unsigned node, const char *text)
{
    line l = {node, text};

    procs_until(m, is_logged, &l, text);
}

/* --- values ----------------------------------------------------------------------------------- */

typedef struct wanted {
    unsigned node;
    const char *key, *text;
    const procs_request *like;
} wanted;

static bool has_value(procs *m, void *user)
{
    const wanted *w = user;
    static procs_answer a;
    int err = procs_get(m, w->node, w->key, w->like, &a);

    if (!w->text)
        return err == KV_ENOTFOUND;
    return err == KV_OK && a.u.op.count == 1 && a.u.op.values[0].intact &&
           strcmp(a.u.op.values[0].text, w->text) == 0;
}

void procs_await_value(procs *m, unsigned node, const char *key, const char *text,
                       const procs_request *like)
{
    wanted w = {node, key, text, like};

    procs_until(m, has_value, &w, key);
}

static char put_failure[PROCS_DETAIL_MAX + 64];

static bool takes_value(procs *m, void *user)
{
    static procs_answer a;
    const wanted *w = user;
    int err = procs_put(m, w->node, w->key, w->text, w->like, &a);

    (void)snprintf(put_failure, sizeof put_failure, "a put at node %u: %s: %s", w->node,
                   kv_strerror(err), a.detail);
    return err == KV_OK;
}

void procs_await_put(procs *m, unsigned node, const char *key, const char *text,
                     const procs_request *like)
{
    wanted w = {node, key, text, like};

    procs_until(m, takes_value, &w, put_failure);
}

/* --- statistics ------------------------------------------------------------------------------- */

kv_tcp_statistics procs_tcp(procs *m, unsigned node)
{
    procs_request q = procs_request_of(PROCS_TCP, "");
    static procs_answer a;

    cr_assert(procs_call(m, node, &q, &a) == KV_OK);
    return a.u.tcp;
}

kv_statistics procs_statistics(procs *m, unsigned node)
{
    procs_request q = procs_request_of(PROCS_STATISTICS, "");
    static procs_answer a;

    cr_assert(procs_call(m, node, &q, &a) == KV_OK);
    return a.u.statistics;
}

typedef struct counted {
    unsigned node;
    uint8_t call;
    size_t field;
    uint64_t least;
} counted;

static bool has_counted(procs *m, void *user)
{
    const counted *c = user;
    procs_request q = procs_request_of(c->call, "");
    static procs_answer a;
    uint64_t n;

    cr_assert(procs_call(m, c->node, &q, &a) == KV_OK);
    memcpy(&n, (const char *)&a.u + c->field, sizeof n);
    return n >= c->least;
}

void procs_await_count(procs *m, unsigned node, uint8_t call, size_t field, uint64_t least,
                       const char *name)
{
    counted c = {node, call, field, least};

    procs_until(m, has_counted, &c, name);
}
