/*
 * Codecs of the messages for tombstone collection; see codec.h.
 */
#include "base/bytes.h"
#include "wire/codec.h"

static void collect_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_collect *collect = &m->u.collect;

    kvi_field_put_varint(w, collect->id);
    kvi_field_put_varint(w, collect->epoch);
    kvi_field_put_varint(w, collect->generation);
    kvi_field_put_varint(w, collect->space);
    kvi_field_put_u8(w, collect->remove);
    kvi_wire_put_items(w, collect->items);
}

static void collect_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_collect *collect = &m->u.collect;

    collect->id = kvi_field_get_varint64(c);
    collect->epoch = kvi_field_get_varint64(c);
    collect->generation = kvi_field_get_varint64(c);
    collect->space = kvi_field_get_varint32(c);
    collect->remove = kvi_field_get_bool(c);
    collect->items = kvi_wire_get_items(c);
}

static const char *collect_wrong(const kvi_wire_message *m)
{
    const kvi_wire_collect *collect = &m->u.collect;

    if (collect->generation == 0 || collect->generation > KVI_WIRE_COUNTER_MAX)
        return "its generation is out of range";
    if (collect->items.count == 0 || collect->items.count > KVI_WIRE_COLLECT_MAX)
        return "it has no keys or too many";
    return kvi_wire_digests_valid(collect->items) ? NULL : "its keys are malformed";
}

static void collect_answer_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_collect_answer *answer = &m->u.collect_answer;

    kvi_field_put_varint(w, answer->id);
    kvi_field_put_err(w, answer->err);
    kvi_field_put_varint(w, answer->generation);
    kvi_field_put_bytes(w, answer->has, KVI_WIRE_COLLECT_MAX);
}

static void collect_answer_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_collect_answer *answer = &m->u.collect_answer;

    answer->id = kvi_field_get_varint64(c);
    answer->err = kvi_field_get_err(c);
    answer->generation = kvi_field_get_varint64(c);
    answer->has = kvi_field_get_bytes(c, KVI_WIRE_COLLECT_MAX);
}

static const char *collect_answer_wrong(const kvi_wire_message *m)
{
    const kvi_wire_collect_answer *answer = &m->u.collect_answer;
    const uint8_t *has = answer->has.data;

    if ((answer->err != 0) == (answer->has.len > 0))
        return "it must have either an error or keys";
    if (answer->generation > KVI_WIRE_COUNTER_MAX)
        return "its generation is out of range";
    for (size_t i = 0; i < answer->has.len; i++)
        if (has[i] > KVI_WIRE_HAS_OTHER)
            return "the state of a key is unknown";
    return NULL;
}

static void generation_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.generation.range);
    kvi_field_put_varint(w, m->u.generation.generation);
}

static void generation_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.generation.range = kvi_field_get_varint32(c);
    m->u.generation.generation = kvi_field_get_varint64(c);
}

static const char *generation_wrong(const kvi_wire_message *m)
{
    const kvi_wire_generation *g = &m->u.generation;

    return g->generation == 0 || g->generation > KVI_WIRE_COUNTER_MAX
               ? "its generation is out of range"
               : NULL;
}

static void generations_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_u8(w, m->u.generations.answer);
    kvi_field_put_bytes(w, m->u.generations.list, KVI_WIRE_GENERATIONS_MAX);
}

static void generations_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.generations.answer = kvi_field_get_bool(c);
    m->u.generations.list = kvi_field_get_bytes(c, KVI_WIRE_GENERATIONS_MAX);
}

static const char *generations_wrong(const kvi_wire_message *m)
{
    const kvi_wire_generations *g = &m->u.generations;

    return g->list.len % KVI_WIRE_GENERATION_LEN != 0 || (!g->answer && g->list.len > 0)
               ? "its list is malformed"
               : NULL;
}

static void holders_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_holders *holders = &m->u.holders;

    kvi_field_put_varint(w, holders->epoch);
    kvi_field_put_u8(w, holders->answer);
    kvi_field_put_varint(w, holders->generation);
    kvi_field_put_bytes(w, holders->known, KVI_WIRE_KNOWN_MAX);
    kvi_field_put_bytes(w, holders->former, (size_t)KVI_WIRE_FORMER_MAX * KVI_WIRE_FORMER_LEN);
}

static void holders_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_holders *holders = &m->u.holders;

    holders->epoch = kvi_field_get_varint64(c);
    holders->answer = kvi_field_get_bool(c);
    holders->generation = kvi_field_get_varint64(c);
    holders->known = kvi_field_get_bytes(c, KVI_WIRE_KNOWN_MAX);
    holders->former = kvi_field_get_bytes(c, (size_t)KVI_WIRE_FORMER_MAX * KVI_WIRE_FORMER_LEN);
}

static const char *holders_wrong(const kvi_wire_message *m)
{
    if (m->u.holders.generation > KVI_WIRE_COUNTER_MAX)
        return "its generation is out of range";
    return m->u.holders.former.len % KVI_WIRE_FORMER_LEN != 0 ? "its list is malformed" : NULL;
}

static void handover_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.handover.epoch);
    kvi_field_put_u8(w, m->u.handover.answer);
    kvi_field_put_bytes(w, m->u.handover.list, KVI_WIRE_GENERATIONS_MAX);
}

static void handover_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.handover.epoch = kvi_field_get_varint64(c);
    m->u.handover.answer = kvi_field_get_bool(c);
    m->u.handover.list = kvi_field_get_bytes(c, KVI_WIRE_GENERATIONS_MAX);
}

static const char *handover_wrong(const kvi_wire_message *m)
{
    kvi_slice list = m->u.handover.list;

    if (list.len % KVI_WIRE_GENERATION_LEN != 0)
        return "its list is malformed";
    for (size_t at = 0; at < list.len; at += KVI_WIRE_GENERATION_LEN)
        if (kvi_get_u64(kvi_slice_bytes(list) + at + 4) > KVI_WIRE_COUNTER_MAX)
            return "a generation is out of range";
    return NULL;
}

const kvi_wire_codec kvi_wire_codec_holders = {"HOLDERS", holders_encode, holders_decode,
                                               holders_wrong};
const kvi_wire_codec kvi_wire_codec_handover = {"HANDOVER", handover_encode, handover_decode,
                                                handover_wrong};
const kvi_wire_codec kvi_wire_codec_generations = {"GENERATIONS", generations_encode,
                                                   generations_decode, generations_wrong};
const kvi_wire_codec kvi_wire_codec_collect = {"COLLECT", collect_encode, collect_decode,
                                               collect_wrong};
const kvi_wire_codec kvi_wire_codec_collect_answer = {"COLLECT_ANSWER", collect_answer_encode,
                                                      collect_answer_decode, collect_answer_wrong};
const kvi_wire_codec kvi_wire_codec_generation = {"GENERATION", generation_encode,
                                                  generation_decode, generation_wrong};
