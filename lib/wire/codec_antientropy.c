/*
 * Codecs of the messages by which replicas compare their Merkle trees; see codec.h.
 */
#include "wire/codec.h"

static void tree_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.tree.id);
    kvi_field_put_varint(w, m->u.tree.epoch);
    kvi_wire_put_items(w, m->u.tree.spans);
}

static void tree_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.tree.id = kvi_field_get_varint64(c);
    m->u.tree.epoch = kvi_field_get_varint64(c);
    m->u.tree.spans = kvi_wire_get_items(c);
}

static const char *tree_wrong(const kvi_wire_message *m)
{
    kvi_wire_items_iter it;
    kvi_wire_span span;
    uint64_t sums = 0;

    if (m->u.tree.spans.count > KVI_WIRE_SPANS_MAX || !kvi_wire_spans_valid(m->u.tree.spans))
        return "its ranges are malformed or too many";
    kvi_wire_items_begin(&it, m->u.tree.spans);
    while (kvi_wire_spans_next(&it, &span))
        sums += span.count;
    return sums == 0 || sums > KVI_WIRE_SUMS_MAX ? "it asks for no hashes or for too many" : NULL;
}

static void tree_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.tree_answer.id);
    kvi_field_put_err(w, m->u.tree_answer.err);
    kvi_wire_put_items(w, m->u.tree_answer.sums);
}

static void tree_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.tree_answer.id = kvi_field_get_varint64(c);
    m->u.tree_answer.err = kvi_field_get_err(c);
    m->u.tree_answer.sums = kvi_wire_get_items(c);
}

static const char *tree_answer_wrong(const kvi_wire_message *m)
{
    const kvi_wire_tree_answer *answer = &m->u.tree_answer;

    if (!kvi_wire_sums_valid(answer->sums) || answer->sums.count > KVI_WIRE_SUMS_MAX)
        return "its hashes are malformed or too many";
    return (answer->err != 0) == (answer->sums.count > 0) ? "it must have either an error or hashes"
                                                          : NULL;
}

static void digests_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_digests *digests = &m->u.digests;

    kvi_field_put_varint(w, digests->id);
    kvi_field_put_varint(w, digests->space);
    kvi_field_put_u64(w, digests->token_from);
    kvi_field_put_u64(w, digests->token_to);
    kvi_field_put_bytes(w, digests->key_after, KVI_WIRE_KEY_MAX);
    kvi_field_put_varint(w, digests->limit);
}

static void digests_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_digests *digests = &m->u.digests;

    digests->id = kvi_field_get_varint64(c);
    digests->space = kvi_field_get_varint32(c);
    digests->token_from = kvi_field_get_u64(c);
    digests->token_to = kvi_field_get_u64(c);
    digests->key_after = kvi_field_get_bytes(c, KVI_WIRE_KEY_MAX);
    digests->limit = kvi_field_get_varint32(c);
}

static const char *digests_wrong(const kvi_wire_message *m)
{
    return m->u.digests.token_from > m->u.digests.token_to ? "its range is reversed" : NULL;
}

static void digests_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.digests_answer.id);
    kvi_field_put_err(w, m->u.digests_answer.err);
    kvi_field_put_u8(w, m->u.digests_answer.more);
    kvi_wire_put_items(w, m->u.digests_answer.items);
}

static void digests_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.digests_answer.id = kvi_field_get_varint64(c);
    m->u.digests_answer.err = kvi_field_get_err(c);
    m->u.digests_answer.more = kvi_field_get_bool(c);
    m->u.digests_answer.items = kvi_wire_get_items(c);
}

static const char *digests_answer_wrong(const kvi_wire_message *m)
{
    const kvi_wire_digests_answer *answer = &m->u.digests_answer;

    if (answer->more && answer->items.count == 0)
        return "it is empty, although more entries follow";
    return kvi_wire_digests_valid(answer->items) ? NULL : "its digests are malformed";
}

const kvi_wire_codec kvi_wire_codec_tree = {"TREE", tree_encode, tree_decode, tree_wrong};
const kvi_wire_codec kvi_wire_codec_tree_answer = {"TREE_ANSWER", tree_answer_encode,
                                                   tree_answer_decode, tree_answer_wrong};
const kvi_wire_codec kvi_wire_codec_digests = {"DIGESTS", digests_encode, digests_decode,
                                               digests_wrong};
const kvi_wire_codec kvi_wire_codec_digests_answer = {"DIGESTS_ANSWER", digests_answer_encode,
                                                      digests_answer_decode, digests_answer_wrong};
