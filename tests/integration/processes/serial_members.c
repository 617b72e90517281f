/*
 * See serial_members.h.
 */
#include "integration/processes/serial_members.h"

#include <criterion/criterion.h>

procs *serial_new(unsigned count)
{
    procs *m = procs_new(count);

    for (procs_node *n = m->nodes; n < m->nodes + count; n++) {
        n->is_serializable = true;
        n->setup.memory = 0;
        n->setup.durability = KV_DEFAULT;
        n->setup.own_tcp = false;
    }
    return m;
}

static bool all_have_shares(procs *m, void *)
{
    kv_member members[PROCS_MEMBERS_MAX];

    for (unsigned node = 0; node < m->count; node++) {
        size_t count = m->nodes[node].pid ? procs_members(m, node, members) : 0;

        for (size_t i = 0; i < count; i++)
            if (members[i].partitions == 0)
                return false;
    }
    return true;
}

void serial_await_ring(procs *m, unsigned count)
{
    procs_meet(m, count);
    procs_until(m, all_have_shares, NULL, "each member to have its share of the ring");
}

static procs_request request_of(const serial_step *step)
{
    procs_request q = {.call = PROCS_STEP};

    memcpy(q.context, step, sizeof *step);
    return q;
}

void serial_ask(procs *m, unsigned node, const serial_step *step, procs_done *done, void *user)
{
    procs_request q = request_of(step);

    procs_ask(m, node, &q, done, user);
}

const serial_outcome *serial_outcome_of(const procs_answer *a)
{
    static serial_outcome outcome;

    memcpy(&outcome, a->u.storage, sizeof outcome);
    return &outcome;
}

const serial_outcome *serial_call(procs *m, unsigned node, const serial_step *step)
{
    procs_request q = request_of(step);
    static procs_answer a;
    int err = procs_call(m, node, &q, &a);

    cr_assert(err == KV_OK, "call %d at node %u: %s: %s", step->call, node, kv_strerror(err),
              a.detail);
    return serial_outcome_of(&a);
}
