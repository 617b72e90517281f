/*
 * Fuzzes the decoder of ring documents, and changes of decoded documents.
 *
 *   input = steps u8, a document without its checksum
 *
 * The checksum is corrected, so that the rest is decoded. There must be no crash and no read
 * outside of the input. A decoded document encodes to the same bytes. Look-ups find distinct
 * members. After a member has joined and left again, the document can still be decoded, and the
 * delta from the first one leads to it. Each input is also applied as a delta to a fixed document
 * with a plan.
 */
#include <stdlib.h>
#include <string.h>

#include "cluster/ring/ring.h"
#include "cluster/ring/ring_format.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/hash.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Changes of large rings take long, and find no more errors than changes of small ones. */
#define BITS_FOR_CHANGES 10u

#define NEWCOMER UINT64_C(0x6e6577636f6d6572)

static void check_bytes(const kvi_mem *mem, const kvi_ring *ring, kvi_slice bytes)
{
    kvi_buf again;

    kvi_buf_init(&again, mem);
    KVI_ASSERT(kvi_ring_encode(ring, &again) == KV_OK);
    KVI_ASSERT(kvi_slice_eq(kvi_buf_slice(&again), bytes));
    kvi_buf_deinit(&again);
}

static void check_walk(const kvi_ring *ring, uint32_t partition, unsigned n)
{
    uint64_t nodes[KVI_RING_LIST_MAX];
    unsigned count = kvi_ring_walk(ring, partition, n, nodes, KVI_RING_LIST_MAX);

    KVI_ASSERT(count >= kvi_ring_effective_n(ring, n) &&
               nodes[0] == kvi_ring_owner(ring, partition));
    for (unsigned i = 0; i < count; i++) {
        KVI_ASSERT(kvi_ring_member_of(ring, nodes[i])->weight > 0);
        for (unsigned k = 0; k < i; k++)
            KVI_ASSERT(nodes[k] != nodes[i]);
    }
}

/* Replaces the ring by `made`, if there is one. */
static void step(kvi_ring **ring, int err, kvi_ring *made)
{
    KVI_ASSERT(err <= KV_OK && err != KV_ENOMEM);
    if (err || !made)
        return;
    KVI_ASSERT(kvi_ring_epoch(made) == kvi_ring_epoch(*ring) + 1);
    kvi_ring_free(*ring);
    *ring = made;
}

static void change(kvi_ring **ring, uint8_t steps)
{
    kvi_ring_member newcomer = {NEWCOMER, (uint16_t)(steps * 7), "zone", "address", 0, false,
                                false};
    kvi_ring_policy policy = {2, 1, KV_ALL, 0, 0, 0};
    kvi_ring *made = NULL;
    uint32_t count;

    if (steps & 1)
        step(ring, kvi_ring_join(*ring, &newcomer, &made), made);
    made = NULL;
    if (steps & 2)
        step(ring,
             kvi_ring_reweight(*ring, kvi_ring_members(*ring, &count)[0].node_id, steps, &made),
             made);
    made = NULL;
    if (steps & 4)
        step(ring, kvi_ring_leave(*ring, NEWCOMER, &made), made);
    made = NULL;
    if (steps & 8)
        step(ring, kvi_ring_add_space(*ring, "space", &policy, &made), made);
    made = NULL;
    if (steps & 16)
        step(ring, kvi_ring_serve(*ring, &made), made);
    made = NULL;
    if (steps & 32)
        step(ring, kvi_ring_turn(*ring, &made), made);
    made = NULL;
    if (steps & 64)
        step(ring, kvi_ring_mark_lost(*ring, kvi_ring_members(*ring, &count)[0].node_id, &made),
             made);
    made = NULL;
    if ((steps & 0x18) == 0x18)
        step(ring, kvi_ring_split(*ring, &made), made);
    made = NULL;
    if (steps & 128)
        step(ring, kvi_ring_admit_waiting(*ring, &made), made);
}

/* Changes the ring. The result must encode and decode, and follow from its delta. */
static void check_changes(const kvi_mem *mem, kvi_ring **ring, kvi_slice before, uint8_t steps)
{
    kvi_ring *base = NULL, *again = NULL;
    kvi_buf delta, bytes;

    change(ring, steps);
    kvi_buf_init(&delta, mem);
    kvi_buf_init(&bytes, mem);
    KVI_ASSERT(kvi_ring_decode(mem, before, &base) == KV_OK);
    KVI_ASSERT(kvi_ring_delta(base, *ring, &delta) == KV_OK);
    KVI_ASSERT(kvi_ring_patch(base, kvi_buf_slice(&delta), &bytes) == KV_OK);
    check_bytes(mem, *ring, kvi_buf_slice(&bytes));
    KVI_ASSERT(kvi_ring_decode(mem, kvi_buf_slice(&bytes), &again) == KV_OK);
    kvi_ring_free(again);
    kvi_ring_free(base);
    kvi_buf_deinit(&delta);
    kvi_buf_deinit(&bytes);
}

static void fuzz_delta(const kvi_mem *mem, kvi_slice delta)
{
    const kvi_ring_params params = {
        .bits = 5, .first = {1, 1, "", "address", 0, false, false}, .policy = {1, 1, 1, 0, 0, 0}};
    const kvi_ring_step leave = {.what = KVI_RING_STEP_REMOVE, .node_id = 1};
    kvi_ring *base = NULL, *made = NULL;
    kvi_buf document;
    int err;

    KVI_ASSERT(kvi_ring_create(mem, &params, &base) == KV_OK);
    change(&base, 1 | 16);
    err = kvi_ring_plan(base, 1, &leave, 1, &made);
    step(&base, err, made);
    KVI_ASSERT(kvi_ring_target(base));
    kvi_buf_init(&document, mem);
    err = kvi_ring_patch(base, delta, &document);
    KVI_ASSERT(err == KV_OK || err == KV_ECORRUPT);
    kvi_buf_deinit(&document);
    kvi_ring_free(base);
}

static void fuzz(const kvi_mem *mem, kvi_slice bytes, uint8_t steps)
{
    kvi_ring *ring = NULL;
    int err = kvi_ring_decode(mem, bytes, &ring);
    uint32_t q;

    KVI_ASSERT(err == KV_OK || err == KV_ECORRUPT || err == KV_EFORMAT);
    if (err)
        return;
    check_bytes(mem, ring, bytes);
    q = UINT32_C(1) << kvi_ring_bits(ring);
    for (uint32_t p = 0; p < q; p += 1 + q / 64)
        check_walk(ring, p, 1 + p % KVI_RING_N_MAX);
    if (kvi_ring_bits(ring) <= BITS_FOR_CHANGES && kvi_ring_epoch(ring) < KVI_RING_EPOCH_MAX - 9)
        check_changes(mem, &ring, bytes, steps);
    kvi_ring_free(ring);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *bytes; /* an exact allocation, so that a sanitizer sees reads past the end */
    size_t len;
    kvi_mem mem;

    if (size < 1)
        return 0;
    len = size - 1 + KVI_RING_CHECKSUM_LEN;
    bytes = malloc(len);
    if (!bytes)
        return 0;
    memcpy(bytes, data + 1, size - 1);
    kvi_put_u64(bytes + size - 1, kvi_hash64(bytes, size - 1, 0));
    kvi_mem_init(&mem, NULL);
    fuzz(&mem, kvi_slice_of(bytes, len), data[0]);
    fuzz_delta(&mem, kvi_slice_of(data, size));
    free(bytes);
    return 0;
}
