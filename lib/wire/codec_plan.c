/*
 * Codecs of the messages about plans to change the ring; see codec.h.
 */
#include "wire/codec.h"

static void plan_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_plan *plan = &m->u.plan;

    kvi_field_put_varint(w, plan->id);
    kvi_field_put_u8(w, plan->what);
    kvi_field_put_u64(w, plan->plan);
    kvi_field_put_varint(w, plan->epoch);
    kvi_wire_put_items(w, plan->steps);
}

static void plan_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_plan *plan = &m->u.plan;

    plan->id = kvi_field_get_varint64(c);
    plan->what = kvi_field_get_u8(c);
    plan->plan = kvi_field_get_u64(c);
    plan->epoch = kvi_field_get_varint64(c);
    plan->steps = kvi_wire_get_items(c);
}

static const char *plan_wrong(const kvi_wire_message *m)
{
    const kvi_wire_plan *plan = &m->u.plan;

    if (plan->steps.count > KVI_WIRE_STEPS_MAX || !kvi_wire_steps_valid(plan->steps))
        return "its changes are malformed or too many";
    switch (plan->what) {
    case KVI_WIRE_PLAN_BEGIN:
        return plan->plan == 0 || plan->steps.count == 0 ? "a plan has no id or no changes" : NULL;
    case KVI_WIRE_PLAN_ABORT:
        return plan->plan == 0 || plan->steps.count > 0 ? "an abort has no plan, or has changes"
                                                        : NULL;
    case KVI_WIRE_PLAN_LOSE:
        return plan->plan != 0 || plan->steps.count != 1 ? "it must declare exactly one node lost"
                                                         : NULL;
    default:
        return "a plan has an unknown kind";
    }
}

static void ask_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.progress_ask.epoch);
    kvi_field_put_u8(w, m->u.progress_ask.move);
}

static void ask_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.progress_ask.epoch = kvi_field_get_varint64(c);
    m->u.progress_ask.move = kvi_field_get_bool(c);
}

static void put_progress(kvi_field_writer *w, const kvi_wire_progress *progress)
{
    kvi_field_put_varint(w, progress->epoch);
    kvi_field_put_u8(w, progress->complete);
    kvi_field_put_err(w, progress->err);
    kvi_field_put_varint(w, progress->bytes_done);
    kvi_field_put_varint(w, progress->bytes);
    kvi_field_put_varint(w, progress->partitions_done);
    kvi_field_put_varint(w, progress->partitions);
    kvi_field_put_varint(w, progress->stored);
}

static void get_progress(kvi_field_reader *c, kvi_wire_progress *progress)
{
    progress->epoch = kvi_field_get_varint64(c);
    progress->complete = kvi_field_get_bool(c);
    progress->err = kvi_field_get_err(c);
    progress->bytes_done = kvi_field_get_varint64(c);
    progress->bytes = kvi_field_get_varint64(c);
    progress->partitions_done = kvi_field_get_varint32(c);
    progress->partitions = kvi_field_get_varint32(c);
    progress->stored = kvi_field_get_varint64(c);
}

static void progress_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    put_progress(w, &m->u.progress);
}

static void progress_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    get_progress(c, &m->u.progress);
}

static const char *progress_wrong(const kvi_wire_message *m)
{
    const kvi_wire_progress *progress = &m->u.progress;

    return progress->complete && progress->err ? "it is both complete and failed" : NULL;
}

static void via_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    const kvi_wire_progress_via *via = &m->u.progress_via;

    kvi_field_put_u64(w, via->asker);
    kvi_field_put_u64(w, via->member);
    kvi_field_put_u8(w, via->answer);
    kvi_field_put_u8(w, via->move);
    kvi_field_put_u64(w, via->unreached);
    put_progress(w, &via->progress);
}

static void via_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    kvi_wire_progress_via *via = &m->u.progress_via;

    via->asker = kvi_field_get_u64(c);
    via->member = kvi_field_get_u64(c);
    via->answer = kvi_field_get_bool(c);
    via->move = kvi_field_get_bool(c);
    via->unreached = kvi_field_get_u64(c);
    get_progress(c, &via->progress);
}

static void adopted_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.adopted.epoch);
    kvi_field_put_u8(w, m->u.adopted.answer);
}

static void adopted_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.adopted.epoch = kvi_field_get_varint64(c);
    m->u.adopted.answer = kvi_field_get_bool(c);
}

static void unreached_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.unreached.epoch);
    kvi_field_put_u64(w, m->u.unreached.node);
}

static void unreached_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.unreached.epoch = kvi_field_get_varint64(c);
    m->u.unreached.node = kvi_field_get_u64(c);
}

static void former_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_u64(w, m->u.former.node);
    kvi_field_put_u8(w, m->u.former.gone);
}

static void former_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.former.node = kvi_field_get_u64(c);
    m->u.former.gone = kvi_field_get_bool(c);
}

static void compare_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.compare.id);
    kvi_field_put_varint(w, m->u.compare.epoch);
    kvi_field_put_u64(w, m->u.compare.node);
}

static void compare_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.compare.id = kvi_field_get_varint64(c);
    m->u.compare.epoch = kvi_field_get_varint64(c);
    m->u.compare.node = kvi_field_get_u64(c);
}

static void compared_encode(kvi_field_writer *w, const kvi_wire_message *m)
{
    kvi_field_put_varint(w, m->u.compared.id);
    kvi_field_put_err(w, m->u.compared.err);
}

static void compared_decode(kvi_field_reader *c, kvi_wire_message *m)
{
    m->u.compared.id = kvi_field_get_varint64(c);
    m->u.compared.err = kvi_field_get_err(c);
}

const kvi_wire_codec kvi_wire_codec_plan = {"PLAN", plan_encode, plan_decode, plan_wrong};
const kvi_wire_codec kvi_wire_codec_progress_ask = {"PROGRESS_ASK", ask_encode, ask_decode, NULL};
const kvi_wire_codec kvi_wire_codec_progress = {"PROGRESS", progress_encode, progress_decode,
                                                progress_wrong};
const kvi_wire_codec kvi_wire_codec_progress_via = {"PROGRESS_VIA", via_encode, via_decode, NULL};
const kvi_wire_codec kvi_wire_codec_adopted = {"ADOPTED", adopted_encode, adopted_decode, NULL};
const kvi_wire_codec kvi_wire_codec_unreached = {"UNREACHED", unreached_encode, unreached_decode,
                                                 NULL};
const kvi_wire_codec kvi_wire_codec_former = {"FORMER", former_encode, former_decode, NULL};
const kvi_wire_codec kvi_wire_codec_compare = {"COMPARE", compare_encode, compare_decode, NULL};
const kvi_wire_codec kvi_wire_codec_compared = {"COMPARED", compared_encode, compared_decode, NULL};
