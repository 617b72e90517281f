/*
 * See strong_clients.h.
 */
#include "integration/processes/strong_clients.h"

#include <criterion/criterion.h>

#define GRACE_MS    (KVT_SLOW * 3000u)
#define ENOUGH      20u  /* answers of each node at the end */
#define WRITES      3u   /* successful ones of each node between two steps of an upgrade */
#define CHECK_FIRST 100u /* requests before the first check */

void strong_clients_init(strong_clients *s, const procs_nemesis *enemy, uint64_t seed)
{
    procs *m = enemy->m;

    *s = (strong_clients){.enemy = enemy, .check_at = CHECK_FIRST};
    kvt_register_clients_init(&s->registers, seed, m->count);
    for (unsigned i = 0; i < KVT_REGISTER_CLIENTS; i++)
        s->clients[i].all = s;
    for (unsigned i = 0; i < m->count; i++)
        m->nodes[i].setup.strong = true;
}

void strong_clients_deinit(strong_clients *s)
{
    kvt_register_clients_deinit(&s->registers);
}

static void ended(void *user, const procs_answer *a)
{
    strong_client *c = user;
    strong_clients *s = c->all;
    const procs_value *v = &a->u.op.values[0];
    kv_value value = {.data = v->text, .len = strlen(v->text)};
    kv_result result = KV_RESULT_INIT;
    uint64_t now = procs_now_ms();
    int err = a->err == PROCS_DIED ? KV_EUNCERTAIN : a->err;

    cr_assert(c->disturbed || now <= c->late_ms, "a request at node %u ended %llu ms too late: %s",
              c->node, (unsigned long long)(now - c->late_ms), kv_strerror(err));
    cr_assert(a->u.op.count <= 1 && (a->u.op.count == 0 || v->intact));
    result.count = a->u.op.count;
    result.values = &value;
    result.context = (kv_slice){a->u.op.context, a->u.op.context_len};
    s->written[c->node] += c->writes && !c->disturbed && err == KV_OK;
    s->answered[c->node] +=
        kvt_register_client_end(&s->registers.clients[c - s->clients], err, &result);
}

static void ask(strong_client *c, unsigned node)
{
    strong_clients *s = c->all;
    kvt_register_request own;
    procs_request q = {.strong = true};

    kvt_register_client_begin(&s->registers.clients[c - s->clients], &own);
    q.call = (uint8_t)own.request.call;
    q.condition = own.op.condition;
    q.timeout_ms = KVT_SLOW * own.op.timeout_ms;
    q.key_len = (uint16_t)own.request.key.len;
    memcpy(q.key, own.key, q.key_len);
    memcpy(q.text, own.value, own.request.value.len);
    q.context_len = (uint16_t)own.op.context.len;
    if (q.context_len > 0)
        memcpy(q.context, own.op.context.data, q.context_len);
    c->node = node;
    c->writes = own.request.call != KV_REQUEST_GET;
    c->disturbed = false;
    c->late_ms = procs_now_ms() + 2 * q.timeout_ms + GRACE_MS;
    procs_ask(s->enemy->m, node, &q, ended, c);
}

static void check(strong_clients *s)
{
    const char *wrong = kvt_register_clients_check(&s->registers);

    cr_assert(!wrong, "the strong keyspace is not linearizable: %s", wrong);
}

void strong_clients_turn(strong_clients *s)
{
    unsigned nodes = s->enemy->m->count;

    if (s->registers.sent >= s->check_at) {
        check(s);
        s->check_at *= 2; /* so all checks take at most twice the time of the last one */
    }
    for (unsigned i = 0; i < KVT_REGISTER_CLIENTS; i++) {
        unsigned own = s->registers.clients[i].machine, tries = 0;

        if (s->registers.clients[i].busy)
            continue;
        while (tries < nodes && !nemesis_is_up(s->enemy, (own + tries) % nodes))
            tries++;
        if (tries < nodes)
            ask(&s->clients[i], (own + tries) % nodes);
    }
}

void strong_clients_excuse(strong_clients *s, unsigned node)
{
    for (unsigned i = 0; i < KVT_REGISTER_CLIENTS; i++)
        if (s->clients[i].node == node)
            s->clients[i].disturbed = true;
}

void strong_clients_forget_writes(strong_clients *s)
{
    memset(s->written, 0, sizeof s->written);
}

bool strong_clients_all_write(const strong_clients *s)
{
    for (unsigned node = 0; node < s->enemy->m->count; node++)
        if (s->written[node] < WRITES)
            return false;
    return true;
}

static bool all_answer(procs *m, void *user)
{
    strong_clients *s = user;

    for (unsigned node = 0; node < m->count; node++)
        if (s->answered[node] < ENOUGH) {
            strong_clients_turn(s);
            return false;
        }
    return !kvt_register_clients_busy(&s->registers);
}

void strong_clients_end(strong_clients *s)
{
    (void)fprintf(stderr,
                  "[----] process_faults: strong keyspace: %llu requests, %llu definite answers\n",
                  (unsigned long long)s->registers.sent, (unsigned long long)s->registers.answered);
    memset(s->answered, 0, sizeof s->answered);
    procs_until(s->enemy->m, all_answer, s, "the strong keyspace of every node");
    check(s);
}
