/*
 * Encodes, decodes and checks what commit_format.h specifies. Pure.
 */
#include "cluster/commits/commit_format.h"

#include "cluster/wire/wire_format.h"
#include "engine/manifest/manifest_format.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Room for the numbers and lengths of any item, besides the bytes of its strings. */
#define FIELDS_MAX 128u
/* Numbers, offsets and times stay so far below the limits of their types that sums cannot wrap. */
#define NUMBER_MAX (UINT64_C(1) << 62)
#define TIME_MAX   (INT64_C(1) << 60)

/** Makes space for an item, and returns a writer at the end of out. KV_ENOMEM. */
static int begin_item(kvi_buf *out, size_t string_bytes, kvi_field_writer *w)
{
    int err = kvi_buf_reserve(out, FIELDS_MAX + string_bytes);

    if (err)
        return err;
    *w = (kvi_field_writer){.p = out->data + out->len};
    return KV_OK;
}

static int end_item(kvi_buf *out, const kvi_field_writer *w)
{
    /* begin_item() has made space, so the writer has stored the bytes, not just counted them. */
    KVI_ASSERT(w->p);
    out->len = (size_t)(w->p - out->data);
    return KV_OK;
}

static int corrupt(const char *what)
{
    return kvi_error_set(KV_ECORRUPT, "%s is malformed", what);
}

static int check_version(kvi_field_reader *r, const char *what)
{
    uint8_t version = kvi_field_get_u8(r);

    if (version > KVI_COMMIT_FORMAT)
        return kvi_error_set(KV_EFORMAT, "%s has version %u, but this libkv supports %u", what,
                             version, KVI_COMMIT_FORMAT);
    return version == 0 ? corrupt(what) : KV_OK;
}

/* --- operations, requests and entries --------------------------------------------------------- */

int kvi_commit_op_append(kvi_buf *out, const kvi_commit_op *op, uint64_t version)
{
    kvi_field_writer w;
    int err = begin_item(out, op->key.len + op->value.len, &w);

    if (err)
        return err;
    kvi_field_put_u8(&w, op->kind);
    kvi_field_put_varint(&w, (uint64_t)op->number);
    kvi_field_put_bytes(&w, op->key, SIZE_MAX);
    kvi_field_put_varint(&w, op->value.len + (version ? KVI_KEYSPACE_VERSION_LEN : 0));
    if (op->value.len > 0)
        memcpy(w.p, op->value.data, op->value.len);
    w.p += op->value.len;
    if (version)
        kvi_field_put_u64(&w, version);
    return end_item(out, &w);
}

bool kvi_commit_op_next(kvi_field_reader *r, kvi_commit_op *op)
{
    if (kvi_field_left(r) == 0)
        return false;
    op->kind = kvi_field_get_u8(r);
    op->number = (int64_t)kvi_field_get_varint64(r);
    op->key = kvi_field_get_bytes(r, KVI_LSM_KEY_MAX);
    op->value = kvi_field_get_bytes(r, KVI_WIRE_ENVELOPE_MAX);
    return !r->why;
}

int kvi_commit_request_append(kvi_buf *out, const kvi_commit_request *q)
{
    kvi_field_writer w;
    int err = begin_item(out, q->ops.len, &w);

    if (err)
        return err;
    kvi_field_put_u64(&w, q->id);
    kvi_field_put_u64(&w, q->base);
    kvi_field_put_bytes(&w, q->ops, SIZE_MAX);
    return end_item(out, &w);
}

bool kvi_commit_request_next(kvi_field_reader *r, kvi_commit_request *q)
{
    if (kvi_field_left(r) == 0)
        return false;
    q->id = kvi_field_get_u64(r);
    q->base = kvi_field_get_u64(r);
    q->ops = kvi_field_get_bytes(r, KVI_WIRE_ENVELOPE_MAX);
    return !r->why;
}

bool kvi_commit_entry_next(kvi_field_reader *r, kvi_commit_entry *e)
{
    if (kvi_field_left(r) == 0)
        return false;
    e->id = kvi_field_get_u64(r);
    e->result = kvi_field_get_u8(r);
    e->body = kvi_field_get_raw(r, kvi_field_get_u32(r));
    return !r->why;
}

int kvi_commit_string_append(kvi_buf *out, kvi_slice string)
{
    kvi_field_writer w;
    int err = begin_item(out, string.len, &w);

    if (err)
        return err;
    kvi_field_put_bytes(&w, string, SIZE_MAX);
    return end_item(out, &w);
}

/* --- checks ----------------------------------------------------------------------------------- */

static bool is_in_copy(kvi_slice key)
{
    return key.len > 1 && key.len <= KVI_LSM_KEY_MAX &&
           *kvi_slice_bytes(key) == KVI_KEYSPACE_SERIAL;
}

static bool is_range(const kvi_commit_op *op)
{
    return is_in_copy(op->value) && kvi_slice_cmp(op->key, op->value) < 0;
}

static bool is_applicable(const kvi_commit_op *op)
{
    if (!is_in_copy(op->key))
        return false;
    if (op->kind == KVI_OP_PUT)
        return op->value.len >= KVI_KEYSPACE_VERSION_LEN && op->number >= 0;
    return op->kind == KVI_OP_DELETE ? op->value.len == 0
                                     : op->kind == KVI_OP_DELETE_RANGE && is_range(op);
}

static bool is_requestable(const kvi_commit_op *op)
{
    if (op->kind == KVI_OP_IF_BEFORE || op->kind == KVI_OP_NEEDED)
        return true;
    if (!is_in_copy(op->key) || op->kind < KVI_OP_PUT || op->kind > KVI_OP_IF_UNFENCED)
        return false;
    if (op->kind == KVI_OP_DELETE_RANGE || op->kind == KVI_OP_IF_UNCHANGED)
        return is_range(op);
    if (op->kind != KVI_OP_IF_VERSION && (op->number < -TIME_MAX || op->number > TIME_MAX))
        return false;
    return op->kind == KVI_OP_PUT || op->kind == KVI_OP_IF_VALUE ||
           op->value.len == (op->kind == KVI_OP_ADD ? 8 : 0);
}

static bool all_are(kvi_slice ops, bool (*is_valid)(const kvi_commit_op *op), uint32_t *count)
{
    kvi_field_reader r = kvi_field_reader_of(ops);
    kvi_commit_op op;

    for (; kvi_commit_op_next(&r, &op); ++*count)
        if (!is_valid(&op))
            return false;
    return !r.why;
}

int kvi_commit_check_entries(kvi_slice entries, uint32_t *count)
{
    kvi_field_reader r = kvi_field_reader_of(entries);
    kvi_commit_entry e;
    bool valid = true;

    *count = 0;
    while (valid && kvi_commit_entry_next(&r, &e))
        valid = e.result != 0 || all_are(e.body, is_applicable, count);
    return valid && !r.why ? KV_OK : corrupt("an entry of a commit");
}

static bool is_put(const kvi_commit_op *op)
{
    return op->kind == KVI_OP_PUT && is_applicable(op);
}

int kvi_commit_check_page(kvi_slice page, uint32_t *count)
{
    *count = 0;
    return all_are(page, is_put, count) ? KV_OK : corrupt("a page of a copy");
}

int kvi_commit_check_ops(kvi_slice ops, uint32_t *count)
{
    *count = 0;
    return all_are(ops, is_requestable, count) ? KV_OK : corrupt("a request");
}

int kvi_commit_check_requests(kvi_slice requests)
{
    kvi_field_reader r = kvi_field_reader_of(requests);
    kvi_commit_request q;
    uint32_t count = 0;
    bool valid = true;

    while (valid && kvi_commit_request_next(&r, &q))
        valid = all_are(q.ops, is_requestable, &count);
    return valid && !r.why ? KV_OK : corrupt("a request");
}

/* --- summaries and records -------------------------------------------------------------------- */

static void put_numbers(kvi_field_writer *w, const uint64_t *numbers, size_t count)
{
    for (size_t i = 0; i < count; i++)
        kvi_field_put_u64(w, numbers[i]);
}

static void get_numbers(kvi_field_reader *r, uint64_t *const *fields, size_t count)
{
    for (size_t i = 0; i < count; i++)
        *fields[i] = kvi_field_get_u64(r);
}

int kvi_commit_summary_append(kvi_buf *out, const kvi_commit_summary *s)
{
    const uint64_t numbers[] = {s->number,
                                s->id,
                                s->previous,
                                s->era,
                                s->start,
                                s->end,
                                s->keep,
                                s->epoch,
                                (uint64_t)s->time_ms,
                                (uint64_t)s->offset_ms};
    uint8_t length[sizeof(uint32_t)];
    kvi_field_writer w;
    int err = begin_item(out, s->slots.len + s->expiries.len, &w);

    if (err)
        return err;
    kvi_field_put_u8(&w, KVI_COMMIT_FORMAT);
    put_numbers(&w, numbers, sizeof numbers / sizeof *numbers);
    kvi_field_put_u8(&w, s->synced);
    kvi_field_put_bytes(&w, s->slots, SIZE_MAX);
    kvi_field_put_bytes(&w, s->expiries, SIZE_MAX);
    kvi_put_u32(length, (uint32_t)(w.p - (out->data + out->len)));
    err = end_item(out, &w);
    return err ? err : kvi_buf_append(out, length, sizeof length);
}

static bool is_time(int64_t ms)
{
    return ms >= -TIME_MAX && ms <= TIME_MAX;
}

static bool is_plausible(const kvi_commit_summary *s)
{
    for (size_t at = 0; at + 8 <= s->expiries.len; at += 8)
        if (kvi_get_u64(kvi_slice_bytes(s->expiries) + at) > NUMBER_MAX)
            return false;
    return s->number < NUMBER_MAX && s->start <= s->end && s->end < NUMBER_MAX &&
           s->era <= KVI_WIRE_COUNTER_MAX && s->time_ms >= 0 && is_time(s->time_ms) &&
           is_time(s->offset_ms) && s->slots.len % KVI_COMMIT_SLOT_LEN == 0 &&
           s->expiries.len % KVI_COMMIT_SPAN_LEN == 0;
}

int kvi_commit_decode(kvi_slice bytes, kvi_commit_summary *s, kvi_slice *entries)
{
    static const char what[] = "the summary of a commit";
    uint64_t *const numbers[] = {&s->number, &s->id,  &s->previous, &s->era,
                                 &s->start,  &s->end, &s->keep,     &s->epoch};
    size_t end = bytes.len - sizeof(uint32_t), len;
    kvi_field_reader r;
    int err;

    if (bytes.len < sizeof(uint32_t) || (len = kvi_get_u32(kvi_slice_bytes(bytes) + end)) > end)
        return corrupt(what);
    *entries = kvi_slice_of(bytes.data, end - len);
    r = kvi_field_reader_of(kvi_slice_of(kvi_slice_bytes(bytes) + entries->len, len));
    err = check_version(&r, what);
    if (err)
        return err;
    get_numbers(&r, numbers, sizeof numbers / sizeof *numbers);
    s->time_ms = (int64_t)kvi_field_get_u64(&r);
    s->offset_ms = (int64_t)kvi_field_get_u64(&r);
    s->synced = kvi_field_get_bool(&r);
    s->slots = kvi_field_get_bytes(&r, KVI_WIRE_DOCUMENT_MAX);
    s->expiries = kvi_field_get_bytes(&r, (size_t)KVI_COMMIT_SPANS_MAX * KVI_COMMIT_SPAN_LEN);
    return kvi_field_reader_finish(&r) && is_plausible(s) ? KV_OK : corrupt(what);
}

int kvi_state_record_encode(const kvi_state_record *record, kvi_buf *out)
{
    kvi_field_writer w;
    int err;

    kvi_buf_clear(out);
    err = begin_item(out, record->cursor.len + record->last.len, &w);
    if (err)
        return err;
    kvi_field_put_u8(&w, KVI_COMMIT_FORMAT);
    kvi_field_put_u64(&w, record->trimmed);
    kvi_field_put_bytes(&w, record->cursor, SIZE_MAX);
    kvi_field_put_bytes(&w, record->last, SIZE_MAX);
    return end_item(out, &w);
}

int kvi_state_record_decode(kvi_slice bytes, kvi_state_record *out)
{
    static const char what[] = "the record of the copy";
    kvi_field_reader r = kvi_field_reader_of(bytes);
    int err = check_version(&r, what);

    if (err)
        return err;
    out->trimmed = kvi_field_get_u64(&r);
    out->cursor = kvi_field_get_bytes(&r, KVI_LSM_KEY_MAX);
    out->last = kvi_field_get_bytes(&r, KVI_WIRE_DOCUMENT_MAX);
    return kvi_field_reader_finish(&r) ? KV_OK : corrupt(what);
}

int kvi_vote_record_encode(const kvi_vote_record *v, kvi_buf *out)
{
    const uint64_t numbers[] = {v->node,
                                v->cluster,
                                v->copy,
                                v->promised.counter,
                                v->promised.node,
                                v->accepted.counter,
                                v->accepted.node,
                                v->number,
                                v->id};
    kvi_field_writer w;
    int err;

    kvi_buf_clear(out);
    err = begin_item(out, 0, &w);
    if (err)
        return err;
    kvi_field_put_u8(&w, KVI_COMMIT_FORMAT);
    kvi_field_put_u8(&w, v->restored);
    put_numbers(&w, numbers, sizeof numbers / sizeof *numbers);
    return end_item(out, &w);
}

int kvi_vote_record_decode(kvi_slice bytes, kvi_vote_record *v)
{
    static const char what[] = "the record of the vote on commits";
    uint64_t *const numbers[] = {&v->node,
                                 &v->cluster,
                                 &v->copy,
                                 &v->promised.counter,
                                 &v->promised.node,
                                 &v->accepted.counter,
                                 &v->accepted.node,
                                 &v->number,
                                 &v->id};
    kvi_field_reader r = kvi_field_reader_of(bytes);
    int err = check_version(&r, what);

    if (err)
        return err;
    v->restored = kvi_field_get_bool(&r);
    get_numbers(&r, numbers, sizeof numbers / sizeof *numbers);
    return kvi_field_reader_finish(&r) && v->promised.counter <= KVI_WIRE_COUNTER_MAX
               ? KV_OK
               : corrupt(what);
}
