/*
 * Fuzzes the formats of the commit log.
 *
 *   input = a commit, a page, requests, a state record or a vote record; each parser gets it
 *
 * There must be no crash and no read outside of the input. What a parser accepts is the same after
 * it was encoded and decoded again. Accepted entries change only keys of the copy.
 */
#include "cluster/commits/commit.h"
#include "system/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_entries(kvi_slice entries, uint32_t count)
{
    kvi_field_reader r = kvi_field_reader_of(entries);
    kvi_commit_entry e;
    kvi_commit_op op;

    while (kvi_commit_entry_next(&r, &e)) {
        kvi_field_reader ops = kvi_field_reader_of(e.body);

        for (; e.result == 0 && kvi_commit_op_next(&ops, &op); count--)
            KVI_ASSERT(*kvi_slice_bytes(op.key) == KVI_KEYSPACE_SERIAL);
    }
    KVI_ASSERT(count == 0 && !r.why);
}

static void try_commit(kvi_slice input, kvi_buf *again)
{
    kvi_commit_summary s, t;
    kvi_slice entries;
    kvi_expiries x;
    uint32_t count;

    if (kvi_commit_decode(input, &s, &entries) != KV_OK)
        return;
    if (kvi_commit_check_entries(entries, &count) == KV_OK)
        check_entries(entries, count);
    kvi_expiries_init(&x, s.expiries, s.time_ms);
    kvi_expiries_add(&x, s.time_ms + 1);
    KVI_ASSERT(x.count <= KVI_COMMIT_SPANS_MAX);
    KVI_ASSERT(kvi_commit_summary_append(again, &s) == KV_OK);
    KVI_ASSERT(kvi_commit_decode(kvi_buf_slice(again), &t, &entries) == KV_OK);
    KVI_ASSERT(s.id == t.id && s.end == t.end && s.offset_ms == t.offset_ms &&
               kvi_slice_eq(s.slots, t.slots) && kvi_slice_eq(s.expiries, t.expiries));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    kvi_slice input = kvi_slice_of(data, size);
    kvi_state_record state, other;
    kvi_vote_record vote;
    uint32_t count;
    kvi_buf again;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&again, &mem);
    try_commit(input, &again);
    if (kvi_commit_check_page(input, &count) == KV_OK)
        KVI_ASSERT(count <= size / KVI_KEYSPACE_VERSION_LEN);
    if (kvi_commit_check_requests(input) == KV_OK)
        KVI_ASSERT(size == 0 || size > 2 * sizeof(uint64_t));
    if (kvi_state_record_decode(input, &state) == KV_OK) {
        KVI_ASSERT(kvi_state_record_encode(&state, &again) == KV_OK);
        KVI_ASSERT(kvi_state_record_decode(kvi_buf_slice(&again), &other) == KV_OK);
        KVI_ASSERT(state.trimmed == other.trimmed && kvi_slice_eq(state.cursor, other.cursor) &&
                   kvi_slice_eq(state.last, other.last));
    }
    if (kvi_vote_record_decode(input, &vote) == KV_OK) {
        KVI_ASSERT(kvi_vote_record_encode(&vote, &again) == KV_OK);
        KVI_ASSERT(kvi_slice_eq(kvi_buf_slice(&again), input));
    }
    kvi_buf_deinit(&again);
    return 0;
}
