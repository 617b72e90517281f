/*
 * See keys.h.
 */
#include "integration/processes/keys.h"

#include <criterion/criterion.h>

const char *procs_key_of(unsigned i)
{
    static char key[PROCS_KEY_MAX];

    (void)snprintf(key, sizeof key, "key-%u", i);
    return key;
}

const char *procs_text_of(unsigned i, unsigned version)
{
    static char text[PROCS_TEXT_MAX];

    (void)snprintf(text, sizeof text, "key-%u version %u", i, version);
    return text;
}

procs_request procs_in_time(void)
{
    return (procs_request){.timeout_ms = PROCS_TIMEOUT_MS};
}

static uint64_t writes_end_ms; /* the deadline of the last write */

/** Writes this version of all keys, at the running nodes in turn. No write may fail or be late. */
void procs_write_keys(procs *m, unsigned version, const procs_request *like)
{
    static procs_answer a;
    unsigned node = 0;

    for (unsigned i = 0; i < PROCS_KEYS; i++) {
        uint64_t begin = procs_now_ms(), spent;
        int err;

        do
            node = (node + 1) % m->count;
        while (!m->nodes[node].pid || m->nodes[node].stopped);
        err = procs_put(m, node, procs_key_of(i), procs_text_of(i, version), like, &a);
        spent = procs_now_ms() - begin;
        writes_end_ms = begin + like->timeout_ms;
        cr_assert(err == KV_OK, "%s at node %u: %s: %s", procs_key_of(i), node, kv_strerror(err),
                  a.detail);
        cr_assert(spent <= like->timeout_ms, "%s at node %u took %llu ms", procs_key_of(i), node,
                  (unsigned long long)spent);
        cr_assert(a.u.op.acks >= 2 && a.u.op.acks == a.u.op.primaries + a.u.op.fallbacks);
    }
}

/** Requires that a read at node from r replicas returns this version of every key. */
void procs_read_keys(procs *m, unsigned node, unsigned version, uint8_t r, uint32_t flags)
{
    procs_request like = procs_in_time();
    static procs_answer a;

    like.r = r;
    like.flags = flags;
    for (unsigned i = 0; i < PROCS_KEYS; i++) {
        int err = procs_get(m, node, procs_key_of(i), &like, &a);

        cr_assert(err == KV_OK, "%s at node %u with r %u: %s: %s", procs_key_of(i), node, r,
                  kv_strerror(err), a.detail);
        cr_assert(a.u.op.count == 1 && a.u.op.values[0].intact);
        cr_assert(strcmp(a.u.op.values[0].text, procs_text_of(i, version)) == 0,
                  "node %u reads \"%s\" with r %u, not version %u", node, a.u.op.values[0].text, r,
                  version);
    }
}

/* A write returns before its last replica has it. Waits for that replica, but no longer than the
 * writes themselves may take. These reads ask no other node, so they repair nothing. */
static void await_last_writes(procs *m, unsigned node, unsigned version)
{
    procs_request like = procs_in_time();
    static procs_answer a;

    like.r = 1;
    like.flags = KV_PRIMARIES_ONLY;
    for (unsigned i = 0; i < PROCS_KEYS && procs_now_ms() < writes_end_ms;) {
        if (procs_get(m, node, procs_key_of(i), &like, &a) == KV_OK &&
            strcmp(a.u.op.values[0].text, procs_text_of(i, version)) == 0)
            i++;
        else
            procs_turn(m, 5);
    }
}

/** Requires the same of the own copy of every node. */
void procs_all_have(procs *m, unsigned version)
{
    for (unsigned i = 0; i < m->count; i++) {
        await_last_writes(m, i, version);
        procs_read_keys(m, i, version, 1, KV_PRIMARIES_ONLY);
        procs_read_keys(m, i, version, KV_ALL, KV_PRIMARIES_ONLY);
    }
}

procs *procs_three(void)
{
    procs *m = procs_new(3);

    procs_open_all(m);
    procs_meet(m, 3);
    return m;
}
