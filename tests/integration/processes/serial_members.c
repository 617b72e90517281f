/*
 * See serial_members.h.
 */
#include "integration/processes/serial_members.h"

#include <criterion/criterion.h>

metal *serial_new(unsigned count)
{
    metal *m = metal_new(count);

    for (metal_node *n = m->nodes; n < m->nodes + count; n++) {
        n->is_serializable = true;
        n->setup.memory = 0;
        n->setup.durability = KV_DEFAULT;
        n->setup.own_tcp = false;
    }
    return m;
}

static bool all_have_shares(metal *m, void *)
{
    kv_member members[METAL_MEMBERS_MAX];

    for (unsigned node = 0; node < m->count; node++) {
        size_t count = m->nodes[node].pid ? metal_members(m, node, members) : 0;

        for (size_t i = 0; i < count; i++)
            if (members[i].partitions == 0)
                return false;
    }
    return true;
}

void serial_await_ring(metal *m, unsigned count)
{
    metal_meet(m, count);
    metal_until(m, all_have_shares, NULL, "each member to have its share of the ring");
}

static metal_request request_of(const serial_step *step)
{
    metal_request q = {.call = METAL_STEP};

    memcpy(q.context, step, sizeof *step);
    return q;
}

void serial_ask(metal *m, unsigned node, const serial_step *step, metal_done *done, void *user)
{
    metal_request q = request_of(step);

    metal_ask(m, node, &q, done, user);
}

const serial_outcome *serial_outcome_of(const metal_answer *a)
{
    static serial_outcome outcome;

    memcpy(&outcome, a->u.storage, sizeof outcome);
    return &outcome;
}

const serial_outcome *serial_call(metal *m, unsigned node, const serial_step *step)
{
    metal_request q = request_of(step);
    static metal_answer a;
    int err = metal_call(m, node, &q, &a);

    cr_assert(err == KV_OK, "call %d at node %u: %s: %s", step->call, node, kv_strerror(err),
              a.detail);
    return serial_outcome_of(&a);
}
