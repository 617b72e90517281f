/*
 * See lies.h.
 */
#include "sim/cluster/hostile/lies.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/node.h"
#include "cluster/wire/envelope.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define STRANGER    "x0"
#define GARBAGE_MAX 2000u
#define CHANGES_MAX 4u

/* Offset of the message kind in an envelope (wire_format.h). */
#define KIND_AT (KVI_WIRE_HEADER_LEN + 1u)

void hostile_liar_tap(void *liar, unsigned from, unsigned to, kvi_slice message)
{
    hostile_liar *l = liar;
    uint64_t slot = l->count < HOSTILE_HEARD_MAX ? l->count : kvt_rng_below(&l->rng, l->count + 1);
    int err;

    l->count++;
    if (slot >= HOSTILE_HEARD_MAX)
        return; /* so each message is kept with the same probability */
    l->heard[slot].from = from;
    l->heard[slot].to = to;
    err = kvi_buf_set(&l->heard[slot].bytes, message.data, message.len);
    KVI_ASSERT(err == KV_OK);
}

static void take(hostile_liar *l, const hostile_heard *h)
{
    int err = kvi_buf_set(&l->out, h->bytes.data, h->bytes.len);

    KVI_ASSERT(err == KV_OK);
}

/* Changes some bytes from this offset on. */
static void change(hostile_liar *l, size_t from)
{
    unsigned changes = 1 + (unsigned)kvt_rng_below(&l->rng, CHANGES_MAX);

    if (l->out.len <= from)
        return;
    while (changes-- > 0) {
        size_t at = from + kvt_rng_below(&l->rng, l->out.len - from);

        l->out.data[at] ^= (uint8_t)(1 + kvt_rng_below(&l->rng, 255));
    }
}

static void garbage(hostile_liar *l)
{
    uint8_t bytes[GARBAGE_MAX];
    size_t len = 1 + kvt_rng_below(&l->rng, GARBAGE_MAX);
    int err;

    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)kvt_rng_next(&l->rng);
    err = kvi_buf_set(&l->out, bytes, len);
    KVI_ASSERT(err == KV_OK);
}

/* Writes a new header in front of the same messages. */
static void with_header(hostile_liar *l, const hostile_heard *h, bool other_uuid, bool old_epoch)
{
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;
    int err = kvi_wire_open(kvi_buf_slice(&h->bytes), &header, &reader);

    KVI_ASSERT(err == KV_OK);
    if (other_uuid)
        header.uuid[kvt_rng_below(&l->rng, KVI_WIRE_UUID_LEN)] ^= 0x55;
    if (old_epoch)
        header.epoch = kvt_rng_below(&l->rng, header.epoch + 1);
    err = kvi_wire_begin(&l->out, &header);
    while (!err && kvi_wire_next(&reader, &m) == KV_OK)
        err = kvi_wire_add(&l->out, &m);
    KVI_ASSERT(err == KV_OK);
    kvi_wire_finish(&l->out);
}

static void join(hostile_liar *l, const hostile_heard *h)
{
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m = {.kind = KVI_WIRE_JOIN};
    int err = kvi_wire_open(kvi_buf_slice(&h->bytes), &header, &reader);

    KVI_ASSERT(err == KV_OK);
    if (swarm_chance(&l->rng, 70))
        memset(header.uuid, 0, sizeof header.uuid);
    header.to_session_id = 0;
    if (swarm_chance(&l->rng, 70))
        header.from_node = kvt_rng_next(&l->rng);
    m.u.join.node_id = swarm_chance(&l->rng, 70) ? header.from_node : kvt_rng_next(&l->rng);
    m.u.join.weight = (uint16_t)kvt_rng_below(&l->rng, 1000);
    m.u.join.address = kvi_slice_of(STRANGER, strlen(STRANGER));
    err = kvi_wire_begin(&l->out, &header);
    if (!err)
        err = kvi_wire_add(&l->out, &m);
    KVI_ASSERT(err == KV_OK);
    kvi_wire_finish(&l->out);
}

static void cut(hostile_liar *l)
{
    size_t len = 1 + kvt_rng_below(&l->rng, l->out.len + 20);
    int err = kvi_buf_reserve(&l->out, 20);

    KVI_ASSERT(err == KV_OK);
    if (len > l->out.len)
        memset(l->out.data + l->out.len, 0, len - l->out.len);
    l->out.len = len;
    if (len >= KVI_WIRE_HEADER_LEN && swarm_chance(&l->rng, 70))
        kvi_wire_finish(&l->out);
}

/* Returns true if the changes have made a watermark from an unknown node with a newer ring. A
 * member that has joined while the receiver was away sends the same bytes, so the receiver must
 * believe them (identity/watermarks.h, 4). */
static bool is_watermark_of_new_member(const hostile_liar *l, unsigned to)
{
    const kvi_ring *ring = kvi_node_ring(l->cluster->machines[to].db->store->node);
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    if (kvi_wire_open(kvi_buf_slice(&l->out), &header, &reader) ||
        header.epoch <= kvi_ring_epoch(ring) || kvi_ring_member_of(ring, header.from_node))
        return false;
    while (kvi_wire_next(&reader, &m) == KV_OK)
        if (m.kind == KVI_WIRE_WATERMARKS)
            return true;
    return false;
}

void hostile_liar_tell(hostile_liar *l)
{
    enum hostile_lie lie = (enum hostile_lie)kvt_rng_below(&l->rng, HOSTILE_LIES);
    uint64_t kept = l->count < HOSTILE_HEARD_MAX ? l->count : HOSTILE_HEARD_MAX;
    const hostile_heard *h = &l->heard[kvt_rng_below(&l->rng, kept)];
    unsigned to = (unsigned)kvt_rng_below(&l->rng, l->cluster->plan->machines);
    char from[16] = STRANGER;
    int err;

    take(l, h);
    switch (lie) {
    case HOSTILE_GARBAGE:
        garbage(l);
        break;
    case HOSTILE_CHANGED:
        change(l, swarm_chance(&l->rng, 50) ? KIND_AT : 0);
        kvi_wire_finish(&l->out);
        if (is_watermark_of_new_member(l, to))
            return;
        break;
    case HOSTILE_OTHER_UUID:
    case HOSTILE_OLD_EPOCH:
        with_header(l, h, lie == HOSTILE_OTHER_UUID, lie == HOSTILE_OLD_EPOCH);
        break;
    case HOSTILE_REPLAY:
        to = h->to;
        break;
    case HOSTILE_DAMAGED:
        change(l, 0);
        to = h->to;
        break;
    case HOSTILE_JOIN:
        join(l, h);
        break;
    case HOSTILE_CUT:
        cut(l);
        break;
    case HOSTILE_IMPOSTOR:
        if (swarm_chance(&l->rng, 50)) { /* other contents, for the session that the header names */
            change(l, KIND_AT + 1);
            kvi_wire_finish(&l->out);
            to = h->to;
        }
        break;
    case HOSTILE_LIES:
    default:
        break;
    }
    if (lie == HOSTILE_OTHER_UUID || lie == HOSTILE_REPLAY || lie == HOSTILE_DAMAGED)
        (void)snprintf(from, sizeof from, "m%u", h->from);
    err = kvi_sim_net_inject(&l->cluster->sim->net, from, to, l->out.data, l->out.len);
    KVI_ASSERT(err == KV_OK);
    l->sent[lie]++;
}

void hostile_liar_init(hostile_liar *l, swarm_cluster *c, uint64_t seed)
{
    memset(l, 0, sizeof *l);
    l->cluster = c;
    kvt_rng_init(&l->rng, seed ^ 0xc8);
    kvi_buf_init(&l->out, &c->mem);
    for (unsigned i = 0; i < HOSTILE_HEARD_MAX; i++)
        kvi_buf_init(&l->heard[i].bytes, &c->mem);
}

void hostile_liar_deinit(hostile_liar *l)
{
    kvi_buf_deinit(&l->out);
    for (unsigned i = 0; i < HOSTILE_HEARD_MAX; i++)
        kvi_buf_deinit(&l->heard[i].bytes);
}

uint64_t hostile_digest_of_engine(kvi_lsm *lsm)
{
    kvi_lsm_bounds all = {{NULL, 0}, {NULL, 0}};
    kvi_lsm_entry e;
    kvi_lsm_iter *it;
    uint64_t digest = 1;

    cr_assert_eq(kvi_lsm_iter_open(lsm, &all, KVI_LSM_SEQ_LATEST, &it), KV_OK);
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        digest = kvi_hash64(e.key.data, e.key.len, digest);
        digest = kvi_hash64(e.value.data, e.value.len, digest);
    }
    kvi_lsm_iter_close(it);
    return digest;
}
