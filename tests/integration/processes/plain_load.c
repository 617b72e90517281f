/*
 * See plain_load.h. A value is the index of its put. Times are ticks of a counter, which advances
 * with each request and each answer.
 */
#include "integration/processes/plain_load.h"

#include <criterion/criterion.h>

#include "support/rng.h"

#define KEYS        12u
#define WRITERS_MAX 3u
#define PUTS_MAX    (1u << 20)
#define NEVER       UINT64_MAX

typedef struct put_record {
    uint64_t ended; /* NEVER: the put may still take effect */
    bool is_strict; /* the load has not been lenient during it */
} put_record;

typedef struct key {
    unsigned number;
    uint64_t floor;      /* the latest begin of an acknowledged put; 0: there is none */
    unsigned puts, gets; /* successful ones that plain_load_run() still waits for */
    bool has_siblings;
} key;

typedef struct user {
    plain_load *load;
    key *key;
    bool writes;
    unsigned node, put; /* of its request in progress */
    uint64_t begun, floor;
} user;

struct plain_load {
    procs *m;
    kvt_rng rng;
    unsigned avoided, put_count, active_users;
    uint64_t now, strict_since; /* NEVER: the load is lenient */
    bool ends;
    key keys[KEYS];
    user users[KEYS * (WRITERS_MAX + 1)];
    put_record puts[PUTS_MAX];
};

static procs_request request_for(const key *k, uint8_t call)
{
    char name[16];
    procs_request q;

    (void)snprintf(name, sizeof name, "plain-%u", k->number);
    q = procs_request_of(call, name);
    q.timeout_ms = PROCS_PATIENCE_MS / 2;
    return q;
}

static const put_record *put_of(const plain_load *l, const procs_value *value)
{
    unsigned long index = strtoul(value->text, NULL, 10);

    cr_assert(value->intact && index < l->put_count);
    return &l->puts[index];
}

static void check_siblings(const user *u, const procs_answer *a)
{
    bool excused = false;

    for (uint32_t i = 0; i < a->u.op.count && i < PROCS_VALUES_MAX; i++) {
        const put_record *p = put_of(u->load, &a->u.op.values[i]);

        excused = excused || !p->is_strict;
    }
    cr_assert(excused, "key %u has %u siblings at node %u, among them the puts %s and %s",
              u->key->number, a->u.op.count, u->node, a->u.op.values[0].text,
              a->u.op.values[1].text);
    u->key->has_siblings = true;
}

static void check_age(const user *u, const procs_answer *a)
{
    bool is_current = u->floor == 0;

    for (uint32_t i = 0; i < a->u.op.count && i < PROCS_VALUES_MAX; i++)
        is_current = is_current || put_of(u->load, &a->u.op.values[i])->ended > u->floor;
    cr_assert(is_current, "a get of key %u at node %u is stale: it has %s%s", u->key->number,
              u->node, a->u.op.count ? "put " : "no value", a->u.op.values[0].text);
}

static void note_put(const user *u, const procs_answer *a)
{
    plain_load *l = u->load;

    if (a->err)
        return;
    l->puts[u->put].ended = ++l->now;
    if (u->begun > u->key->floor)
        u->key->floor = u->begun;
    u->key->puts -= u->key->puts > 0;
}

static void ask(user *u);

static void answered(void *context, const procs_answer *a)
{
    user *u = context;
    bool has_state = !a->err || a->err == KV_ESIBLINGS || (!u->writes && a->err == KV_ENOTFOUND);

    cr_assert(has_state || u->begun < u->load->strict_since, "a %s of key %u at node %u is %s: %s",
              u->writes ? "put" : "get", u->key->number, u->node, kv_strerror(a->err), a->detail);
    if (a->err == KV_ESIBLINGS)
        check_siblings(u, a);
    if (u->writes)
        note_put(u, a);
    else if (has_state) {
        check_age(u, a);
        u->key->gets -= u->key->gets > 0;
    }
    if (u->load->ends)
        u->load->active_users--;
    else
        ask(u);
}

static void ask(user *u)
{
    plain_load *l = u->load;
    procs_request q = request_for(u->key, u->writes ? PROCS_PUT : PROCS_GET);

    do
        u->node = (unsigned)kvt_rng_below(&l->rng, l->m->count);
    while (u->node == l->avoided);
    u->begun = ++l->now;
    u->floor = u->key->floor;
    if (u->writes) {
        cr_assert_lt(l->put_count, PUTS_MAX);
        u->put = l->put_count++;
        l->puts[u->put] = (put_record){.ended = NEVER, .is_strict = u->begun > l->strict_since};
        (void)snprintf(q.text, sizeof q.text, "%u", u->put);
        q.flags = u->key->has_siblings ? KV_OVERWRITE : 0;
        u->key->has_siblings = false;
    }
    procs_ask(l->m, u->node, &q, answered, u);
}

plain_load *plain_load_start(procs *m, unsigned writers, unsigned avoided)
{
    plain_load *l = calloc(1, sizeof *l);

    cr_assert(l && writers >= 1 && writers <= WRITERS_MAX);
    l->m = m;
    l->avoided = avoided;
    kvt_rng_init(&l->rng, kvt_env_u64("SEED", 1));
    for (unsigned i = 0; i < KEYS; i++) {
        l->keys[i].number = i;
        for (unsigned k = 0; k <= writers; k++) {
            user *u = &l->users[l->active_users++];

            *u = (user){.load = l, .key = &l->keys[i], .writes = k < writers};
            ask(u);
        }
    }
    return l;
}

void plain_load_avoid(plain_load *l, unsigned avoided)
{
    l->avoided = avoided;
}

void plain_load_set_lenient(plain_load *l, bool lenient)
{
    l->strict_since = lenient ? NEVER : l->now;
    for (const user *u = l->users; lenient && u < l->users + l->active_users; u++)
        if (u->writes)
            l->puts[u->put].is_strict = false;
}

static bool has_reached_goals(procs *m, void *load)
{
    const plain_load *l = load;

    (void)m;
    for (const key *k = l->keys; k < l->keys + KEYS; k++)
        if (k->puts > 0 || k->gets > 0)
            return false;
    return true;
}

void plain_load_run(plain_load *l, unsigned count)
{
    for (key *k = l->keys; k < l->keys + KEYS; k++)
        k->puts = k->gets = count;
    procs_until(l->m, has_reached_goals, l, "puts and gets of each key");
}

static bool is_drained(procs *m, void *load)
{
    (void)m;
    return ((const plain_load *)load)->active_users == 0;
}

void plain_load_stop(plain_load *l)
{
    static procs_answer a;

    l->ends = true;
    procs_until(l->m, is_drained, l, "the last requests");
    for (key *k = l->keys; k < l->keys + KEYS; k++) {
        const user u = {.load = l, .key = k, .floor = k->floor};
        procs_request q = request_for(k, PROCS_GET);

        q.r = KV_ALL;
        if (procs_call(l->m, u.node, &q, &a) == KV_ESIBLINGS)
            check_siblings(&u, &a);
        else
            cr_assert_eq(a.err, KV_OK, "key %u: %s", k->number, a.detail);
        check_age(&u, &a);
    }
    free(l);
}
