/*
 * The messages by which replicas compare their Merkle trees.
 * Each struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h
 * apply.
 */
#ifndef KVI_WIRE_ANTIENTROPY_FORMAT_H
#define KVI_WIRE_ANTIENTROPY_FORMAT_H

#include "cluster/wire/codec.h"

/** Asks for the Merkle tree hashes ("sums") of token ranges (antientropy/tree.h), under the ring
 *  document of `epoch`. If a range has several partitions, its sum covers only those for which both
 *  nodes serve reads. */
typedef struct kvi_wire_tree {
    uint64_t id, epoch;
    /** At most KVI_WIRE_SPANS_MAX kvi_wire_span items, which together have 1 to KVI_WIRE_SUMS_MAX
     *  ranges. */
    kvi_wire_items spans;
} kvi_wire_tree;

KVI_WIRE_CODEC kvi_wire_code_tree(kvi_wire_io io, kvi_wire_tree *m)
{
    kvi_wire_items_iter it;
    kvi_wire_span span;
    uint64_t sums = 0;

    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint64(io, &m->epoch);
    kvi_wire_list(io, &m->spans);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->spans.count > KVI_WIRE_SPANS_MAX || !kvi_wire_spans_valid(m->spans))
        return "its ranges are malformed or too many";
    kvi_wire_items_begin(&it, m->spans);
    while (kvi_wire_spans_next(&it, &span))
        sums += span.count;
    return sums == 0 || sums > KVI_WIRE_SUMS_MAX ? "it asks for no hashes or for too many" : NULL;
}

typedef struct kvi_wire_tree_answer {
    uint64_t id;
    int32_t err;
    kvi_wire_items sums; /* one kvi_wire_sum for each requested range; empty after an error */
} kvi_wire_tree_answer;

KVI_WIRE_CODEC kvi_wire_code_tree_answer(kvi_wire_io io, kvi_wire_tree_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_err(io, &m->err);
    kvi_wire_list(io, &m->sums);
    if (!kvi_wire_checks(io))
        return NULL;
    if (!kvi_wire_sums_valid(m->sums) || m->sums.count > KVI_WIRE_SUMS_MAX)
        return "its hashes are malformed or too many";
    return (m->err != 0) == (m->sums.count > 0) ? "it must have either an error or hashes" : NULL;
}

/** Asks for a page of the keys in a token range, as a SCAN does, but with the digest of each object
 *  in place of the object. A DIGEST_SUM asks for a summary of that page instead. Unless the page is
 *  empty, its answer has one item: the page's last key, the sum of its digests modulo 2^64, and the
 *  sum of its sizes. */
typedef struct kvi_wire_digests {
    uint64_t id;
    uint32_t space;
    uint64_t token_from, token_to;
    kvi_slice key_after;
    uint32_t limit;
} kvi_wire_digests;

KVI_WIRE_CODEC kvi_wire_code_digests(kvi_wire_io io, kvi_wire_digests *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_varint32(io, &m->space);
    kvi_wire_u64(io, &m->token_from);
    kvi_wire_u64(io, &m->token_to);
    kvi_wire_bytes(io, &m->key_after, KVI_WIRE_KEY_MAX);
    kvi_wire_varint32(io, &m->limit);
    if (!kvi_wire_checks(io))
        return NULL;
    return m->token_from > m->token_to ? "its range is reversed" : NULL;
}

typedef struct kvi_wire_digests_answer {
    uint64_t id;
    int32_t err;
    bool more;
    kvi_wire_items items; /* a list of kvi_wire_digest */
} kvi_wire_digests_answer;

KVI_WIRE_CODEC kvi_wire_code_digests_answer(kvi_wire_io io, kvi_wire_digests_answer *m)
{
    kvi_wire_varint64(io, &m->id);
    kvi_wire_err(io, &m->err);
    kvi_wire_bool(io, &m->more);
    kvi_wire_list(io, &m->items);
    if (!kvi_wire_checks(io))
        return NULL;
    if (m->more && m->items.count == 0)
        return "it is empty, although more entries follow";
    return kvi_wire_digests_valid(m->items) ? NULL : "its digests are malformed";
}

#endif
