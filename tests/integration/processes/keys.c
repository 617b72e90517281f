/*
 * See keys.h.
 */
#include "integration/processes/keys.h"

#include <criterion/criterion.h>

const char *metal_key_of(unsigned i)
{
    static char key[METAL_KEY_MAX];

    (void)snprintf(key, sizeof key, "key-%u", i);
    return key;
}

const char *metal_text_of(unsigned i, unsigned version)
{
    static char text[METAL_TEXT_MAX];

    (void)snprintf(text, sizeof text, "key-%u version %u", i, version);
    return text;
}

metal_request metal_in_time(void)
{
    return (metal_request){.timeout_ms = METAL_TIMEOUT_MS};
}

static uint64_t writes_end_ms; /* the deadline of the last write */

/** Writes this version of all keys, at the running nodes in turn. No write may fail or be late. */
void metal_write_keys(metal *m, unsigned version, const metal_request *like)
{
    static metal_answer a;
    unsigned node = 0;

    for (unsigned i = 0; i < METAL_KEYS; i++) {
        uint64_t begin = metal_now_ms(), spent;
        int err;

        do
            node = (node + 1) % m->count;
        while (!m->nodes[node].pid || m->nodes[node].stopped);
        err = metal_put(m, node, metal_key_of(i), metal_text_of(i, version), like, &a);
        spent = metal_now_ms() - begin;
        writes_end_ms = begin + like->timeout_ms;
        cr_assert(err == KV_OK, "%s at node %u: %s: %s", metal_key_of(i), node, kv_strerror(err),
                  a.detail);
        cr_assert(spent <= like->timeout_ms, "%s at node %u took %llu ms", metal_key_of(i), node,
                  (unsigned long long)spent);
        cr_assert(a.u.op.acks >= 2 && a.u.op.acks == a.u.op.primaries + a.u.op.fallbacks);
    }
}

/** Requires that a read at node from r replicas returns this version of every key. */
void metal_read_keys(metal *m, unsigned node, unsigned version, uint8_t r, uint32_t flags)
{
    metal_request like = metal_in_time();
    static metal_answer a;

    like.r = r;
    like.flags = flags;
    for (unsigned i = 0; i < METAL_KEYS; i++) {
        int err = metal_get(m, node, metal_key_of(i), &like, &a);

        cr_assert(err == KV_OK, "%s at node %u with r %u: %s: %s", metal_key_of(i), node, r,
                  kv_strerror(err), a.detail);
        cr_assert(a.u.op.count == 1 && a.u.op.values[0].intact);
        cr_assert(strcmp(a.u.op.values[0].text, metal_text_of(i, version)) == 0,
                  "node %u reads \"%s\" with r %u, not version %u", node, a.u.op.values[0].text, r,
                  version);
    }
}

/* A write returns before its last replica has it. Waits for that replica, but no longer than the
 * writes themselves may take. These reads ask no other node, so they repair nothing. */
static void await_last_writes(metal *m, unsigned node, unsigned version)
{
    metal_request like = metal_in_time();
    static metal_answer a;

    like.r = 1;
    like.flags = KV_PRIMARIES_ONLY;
    for (unsigned i = 0; i < METAL_KEYS && metal_now_ms() < writes_end_ms;) {
        if (metal_get(m, node, metal_key_of(i), &like, &a) == KV_OK &&
            strcmp(a.u.op.values[0].text, metal_text_of(i, version)) == 0)
            i++;
        else
            metal_turn(m, 5);
    }
}

/** Requires the same of the own copy of every node. */
void metal_all_have(metal *m, unsigned version)
{
    for (unsigned i = 0; i < m->count; i++) {
        await_last_writes(m, i, version);
        metal_read_keys(m, i, version, 1, KV_PRIMARIES_ONLY);
        metal_read_keys(m, i, version, KV_ALL, KV_PRIMARIES_ONLY);
    }
}

metal *metal_three(void)
{
    metal *m = metal_new(3);

    metal_open_all(m);
    metal_meet(m, 3);
    return m;
}
