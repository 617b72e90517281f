/*
 * Executes writes that other nodes forward to this one, each at most once; see coordinator.h, 2.
 *
 * The sequence number is checked first, and is NEW only once. If the write is refused after that,
 * for any reason, the refusal is definitive: nothing was done and nothing ever will be. The answer
 * is stored, so a repetition gets the same one. If it was dropped, the origin gets no answer, and
 * its write correctly ends as uncertain.
 */
#include "base/bytes.h"
#include "base/error.h"
#include "coordinator/impl.h"

typedef struct served {
    kvi_coordinator *c;
    uint64_t origin, session_id, seq;
} served;

/* Layout of a stored answer: numbers, then context, object and detail. */
enum {
    AT_ERR = 0,
    AT_DEFINITIVE = 4,
    AT_ACKS = 5,
    AT_PRIMARIES = 6,
    AT_FALLBACKS = 7,
    AT_DURABILITY = 8,
    AT_CONTEXT_LEN = 9,
    AT_OBJECT_LEN = 13,
    AT_DETAIL_LEN = 17,
    AT_BYTES = 21
};

static void append(uint8_t **p, kvi_slice s)
{
    if (s.len > 0)
        memcpy(*p, s.data, s.len);
    *p += s.len;
}

/* Stores the answer, unless there is no memory. */
static void keep(kvi_coordinator *c, const served *s, const kvi_wire_forward_answer *a)
{
    size_t len = AT_BYTES + a->context.len + a->object.len + a->detail.len;
    uint8_t *bytes, *p;

    if (len > KVI_DEDUP_BYTES)
        return;
    bytes = kvi_mem_alloc(c->jobs.mem, len);
    if (!bytes)
        return;
    kvi_put_u32(bytes + AT_ERR, (uint32_t)-a->err);
    bytes[AT_DEFINITIVE] = a->definitive;
    bytes[AT_ACKS] = a->acks;
    bytes[AT_PRIMARIES] = a->primaries;
    bytes[AT_FALLBACKS] = a->fallbacks;
    bytes[AT_DURABILITY] = a->durability;
    kvi_put_u32(bytes + AT_CONTEXT_LEN, (uint32_t)a->context.len);
    kvi_put_u32(bytes + AT_OBJECT_LEN, (uint32_t)a->object.len);
    kvi_put_u32(bytes + AT_DETAIL_LEN, (uint32_t)a->detail.len);
    p = bytes + AT_BYTES;
    append(&p, a->context);
    append(&p, a->object);
    append(&p, a->detail);
    kvi_dedup_keep_answer(c->dedup, s->origin, s->session_id, s->seq, kvi_slice_of(bytes, len));
    kvi_mem_free(c->jobs.mem, bytes);
}

static void unpack(kvi_slice kept, kvi_wire_forward_answer *a)
{
    const uint8_t *bytes = kept.data, *p = bytes + AT_BYTES;

    KVI_ASSERT(kept.len >= AT_BYTES);
    a->err = -(int32_t)kvi_get_u32(bytes + AT_ERR);
    a->definitive = bytes[AT_DEFINITIVE];
    a->acks = bytes[AT_ACKS];
    a->primaries = bytes[AT_PRIMARIES];
    a->fallbacks = bytes[AT_FALLBACKS];
    a->durability = bytes[AT_DURABILITY];
    a->context = kvi_slice_of(p, kvi_get_u32(bytes + AT_CONTEXT_LEN));
    a->object = kvi_slice_of(p + a->context.len, kvi_get_u32(bytes + AT_OBJECT_LEN));
    a->detail =
        kvi_slice_of(p + a->context.len + a->object.len, kvi_get_u32(bytes + AT_DETAIL_LEN));
}

/* Sends the answer only to the session of the origin that has sent the write. A later one would not
 * recognize it. */
static void send(const served *s, const kvi_wire_forward_answer *answer)
{
    kvi_coordinator *c = s->c;
    kvi_wire_message m = {0};

    if (c->jobs.cluster->session_id_of(c->jobs.cluster->user, s->origin) != s->session_id)
        return;
    m.kind = KVI_WIRE_FORWARD_ANSWER;
    m.u.forward_answer = *answer;
    c->jobs.effects->ops->send(c->jobs.effects, s->origin, &m);
}

static void answer(const served *s, const kvi_write_outcome *outcome)
{
    kvi_wire_forward_answer a = *outcome;

    a.seq = s->seq;
    keep(s->c, s, &a);
    send(s, &a);
}

static void on_outcome(void *user, const kvi_write_outcome *outcome)
{
    served *s = user;

    answer(s, outcome);
    kvi_mem_free(s->c->jobs.mem, s);
}

static void refuse(const served *s, int err)
{
    kvi_write_outcome outcome = {0};

    outcome.err = err;
    outcome.definitive = true;
    outcome.detail = kvi_slice_of(kvi_error_detail(), strlen(kvi_error_detail()));
    answer(s, &outcome);
}

/* Executes a write that was received for the first time. */
static void execute(const served *s, const kvi_wire_message *m)
{
    kvi_coordinator *c = s->c;
    kvi_write_ask ask = {.kind = m->kind == KVI_WIRE_FINISH ? KVI_WRITE_FINISH : KVI_WRITE_ORDINARY,
                         .message = &m->u.forward,
                         .origin = s->origin,
                         .link = s->seq,
                         .counted = true,
                         .on_outcome = on_outcome};
    served *kept;
    kvi_job *job;
    int err;

    if (c->jobs.closing) {
        refuse(s, kvi_error_set(KV_EUNAVAILABLE,
                                "the node that coordinates the write is closing its store"));
        return;
    }
    kept = kvi_mem_dup(c->jobs.mem, s, sizeof *s);
    if (!kept) {
        refuse(s, kvi_error_set(KV_ENOMEM, "cannot allocate memory for a forwarded write"));
        return;
    }
    ask.user = kept;
    err = kvi_writer_begin(c, &ask, &job);
    c->jobs.stats.forwards_served += err == KV_OK;
    if (err) {
        refuse(s, err);
        kvi_mem_free(c->jobs.mem, kept);
    }
}

void kvi_forwarded_receive(kvi_coordinator *c, uint64_t from, uint64_t from_session_id,
                           const kvi_wire_message *m)
{
    const kvi_wire_forward *forward = &m->u.forward;
    served s = {c, from, from_session_id, forward->seq};
    kvi_wire_forward_answer again = {0};
    kvi_slice kept;

    switch (
        kvi_dedup_check(c->dedup, from, from_session_id, forward->seq, c->jobs.cluster->now_ns)) {
    case KVI_DEDUP_NEW:
        execute(&s, m);
        break;
    case KVI_DEDUP_SEEN:
        c->jobs.stats.forwards_repeated++;
        if (!kvi_dedup_find_answer(c->dedup, from, from_session_id, forward->seq, &kept))
            break;
        unpack(kept, &again);
        again.seq = forward->seq;
        send(&s, &again);
        break;
    case KVI_DEDUP_BELOW:
        c->jobs.stats.forwards_refused++;
        break;
    }
}
