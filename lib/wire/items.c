/*
 * Lists inside messages; see the header for the contract. Each type of item has its own functions
 * to encode and to decode it. All types share the rest.
 */
#include "wire/items.h"

#include "base/check.h"
#include "base/error.h"
#include "wire/field.h"
#include "wire/wire_format.h"

typedef void item_encode(kvi_field_writer *w, const void *item);
typedef void item_decode(kvi_field_reader *c, void *item);

/* Returns the reason why an op is invalid, or NULL. */
static const char *op_wrong(const kvi_wire_op *op)
{
    if (op->op != KVI_WIRE_PUT && op->op != KVI_WIRE_DELETE)
        return "a write is neither a put nor a delete";
    if (op->key.len == 0)
        return "the key of a write is empty";
    if (op->op == KVI_WIRE_DELETE && (op->value.len > 0 || op->ttl_ms > 0))
        return "a delete has a value or a time to live";
    return NULL;
}

static const char *object_wrong(kvi_slice key, kvi_slice object)
{
    if (key.len == 0)
        return "the key of an object is empty";
    return object.len == 0 ? "an object is empty" : NULL;
}

static void op_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_op *op = item;

    kvi_field_put_u8(w, op->op);
    kvi_field_put_varint(w, op->space);
    kvi_field_put_varint(w, op->ttl_ms);
    kvi_field_put_bytes(w, op->key, KVI_WIRE_KEY_MAX);
    kvi_field_put_bytes(w, op->value, KVI_WIRE_VALUE_MAX);
}

static void op_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_op *op = item;

    op->op = kvi_field_get_u8(c);
    op->space = kvi_field_get_varint32(c);
    op->ttl_ms = kvi_field_get_varint64(c);
    op->key = kvi_field_get_bytes(c, KVI_WIRE_KEY_MAX);
    op->value = kvi_field_get_bytes(c, KVI_WIRE_VALUE_MAX);
    kvi_field_reader_fail(c, op_wrong(op));
}

static void object_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_object *object = item;

    kvi_field_put_varint(w, object->space);
    kvi_field_put_bytes(w, object->key, KVI_WIRE_KEY_MAX);
    kvi_field_put_bytes(w, object->object, KVI_WIRE_ENVELOPE_MAX);
}

static void object_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_object *object = item;

    object->space = kvi_field_get_varint32(c);
    object->key = kvi_field_get_bytes(c, KVI_WIRE_KEY_MAX);
    object->object = kvi_field_get_bytes(c, KVI_WIRE_ENVELOPE_MAX);
    kvi_field_reader_fail(c, object_wrong(object->key, object->object));
}

static void entry_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_entry *entry = item;

    kvi_field_put_u64(w, entry->token);
    kvi_field_put_bytes(w, entry->key, KVI_WIRE_KEY_MAX);
    kvi_field_put_bytes(w, entry->object, KVI_WIRE_ENVELOPE_MAX);
}

static void entry_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_entry *entry = item;

    entry->token = kvi_field_get_u64(c);
    entry->key = kvi_field_get_bytes(c, KVI_WIRE_KEY_MAX);
    entry->object = kvi_field_get_bytes(c, KVI_WIRE_ENVELOPE_MAX);
    kvi_field_reader_fail(c, object_wrong(entry->key, entry->object));
}

static const char *span_wrong(const kvi_wire_span *span)
{
    uint64_t last = span->first + span->count - 1;

    if (span->count == 0 || span->count > KVI_WIRE_SUMS_MAX || last < span->first)
        return "a list of ranges is empty or too long";
    if (span->level > 63 || last >> span->level != 0)
        return "a range is outside its level";
    return span->space == 0 && span->level > 0 ? "a range of all keyspaces has a level" : NULL;
}

static void span_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_span *span = item;

    kvi_field_put_varint(w, span->space);
    kvi_field_put_u8(w, span->level);
    kvi_field_put_varint(w, span->first);
    kvi_field_put_varint(w, span->count);
}

static void span_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_span *span = item;

    span->space = kvi_field_get_varint32(c);
    span->level = kvi_field_get_u8(c);
    span->first = kvi_field_get_varint64(c);
    span->count = kvi_field_get_varint32(c);
    if (!c->why)
        kvi_field_reader_fail(c, span_wrong(span));
}

static const char *sum_wrong(const kvi_wire_sum *sum)
{
    if (sum->say > KVI_WIRE_SUM_COARSE)
        return "the state of a hash is unknown";
    return sum->say != KVI_WIRE_SUM_KNOWN && (sum->low || sum->high)
               ? "it has a hash that it does not announce"
               : NULL;
}

static void sum_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_sum *sum = item;

    kvi_field_put_u8(w, sum->say);
    kvi_field_put_u64(w, sum->low);
    kvi_field_put_u64(w, sum->high);
}

static void sum_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_sum *sum = item;

    sum->say = kvi_field_get_u8(c);
    sum->low = kvi_field_get_u64(c);
    sum->high = kvi_field_get_u64(c);
    kvi_field_reader_fail(c, sum_wrong(sum));
}

static const char *digest_wrong(const kvi_wire_digest *digest)
{
    return digest->key.len == 0 ? "the key of a digest is empty" : NULL;
}

static void step_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_step *step = item;

    kvi_field_put_u8(w, step->what);
    kvi_field_put_u8(w, step->lost);
    kvi_field_put_varint(w, step->weight);
    kvi_field_put_u64(w, step->node);
    kvi_field_put_u64(w, step->newcomer);
    kvi_field_put_bytes(w, step->zone, KVI_WIRE_NAME_MAX);
}

static const char *step_wrong(const kvi_wire_step *step)
{
    return step->what == 0 || step->what > KVI_WIRE_STEP_LAST ? "a change has an unknown kind"
                                                              : NULL;
}

static void step_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_step *step = item;

    step->what = kvi_field_get_u8(c);
    step->lost = kvi_field_get_bool(c);
    step->weight = kvi_field_get_varint16(c);
    step->node = kvi_field_get_u64(c);
    step->newcomer = kvi_field_get_u64(c);
    step->zone = kvi_field_get_bytes(c, KVI_WIRE_NAME_MAX);
    kvi_field_reader_fail(c, step_wrong(step));
}

void kvi_wire_put_write_id(kvi_field_writer *w, const kvi_wire_write_id *write)
{
    kvi_field_put_u64(w, write->origin);
    kvi_field_put_u64(w, write->session_id);
    kvi_field_put_varint(w, write->incarnation);
    kvi_field_put_varint(w, write->number);
    kvi_field_put_varint(w, write->least);
}

kvi_wire_write_id kvi_wire_get_write_id(kvi_field_reader *c)
{
    kvi_wire_write_id write;

    write.origin = kvi_field_get_u64(c);
    write.session_id = kvi_field_get_u64(c);
    write.incarnation = kvi_field_get_varint32(c);
    write.number = kvi_field_get_varint64(c);
    write.least = kvi_field_get_varint64(c);
    return write;
}

const char *kvi_wire_write_id_error(const kvi_wire_write_id *write)
{
    return write->number == 0 || write->least > write->number ? "a write has no number" : NULL;
}

static const char *offered_wrong(const kvi_wire_offered *offered)
{
    const char *why = kvi_wire_write_id_error(&offered->write);

    return why || offered->dot_counter > 0 ? why : "an offered write has no dot";
}

static void offered_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_offered *offered = item;

    kvi_wire_put_write_id(w, &offered->write);
    kvi_field_put_u64(w, offered->dot_session_id);
    kvi_field_put_varint(w, offered->dot_birth);
    kvi_field_put_varint(w, offered->dot_counter);
    kvi_field_put_bytes(w, offered->context, KVI_WIRE_CONTEXT_MAX);
}

static void offered_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_offered *offered = item;

    offered->write = kvi_wire_get_write_id(c);
    offered->dot_session_id = kvi_field_get_u64(c);
    offered->dot_birth = kvi_field_get_varint64(c);
    offered->dot_counter = kvi_field_get_varint64(c);
    offered->context = kvi_field_get_bytes(c, KVI_WIRE_CONTEXT_MAX);
    kvi_field_reader_fail(c, offered_wrong(offered));
}

static void contact_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_contact *contact = item;

    kvi_field_put_u64(w, contact->node);
    kvi_field_put_u64(w, contact->session_id);
    kvi_field_put_varint(w, contact->incarnation);
    kvi_field_put_u8(w, contact->state);
    kvi_field_put_bytes(w, contact->address, KVI_WIRE_CONTACT_MAX);
}

static const char *contact_wrong(const kvi_wire_contact *contact)
{
    if (contact->node == 0 || contact->session_id == 0)
        return "a contact has no node id or session id";
    return contact->state == 0 || contact->state > KVI_WIRE_STATE_LAST
               ? "the state of a contact is unknown"
               : NULL;
}

static void contact_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_contact *contact = item;

    contact->node = kvi_field_get_u64(c);
    contact->session_id = kvi_field_get_u64(c);
    contact->incarnation = kvi_field_get_varint32(c);
    contact->state = kvi_field_get_u8(c);
    contact->address = kvi_field_get_bytes(c, KVI_WIRE_CONTACT_MAX);
    kvi_field_reader_fail(c, contact_wrong(contact));
}

static void digest_encode(kvi_field_writer *w, const void *item)
{
    const kvi_wire_digest *digest = item;

    kvi_field_put_bytes(w, digest->key, KVI_WIRE_KEY_MAX);
    kvi_field_put_u64(w, digest->digest);
    kvi_field_put_varint(w, digest->bytes);
}

static void digest_decode(kvi_field_reader *c, void *item)
{
    kvi_wire_digest *digest = item;

    digest->key = kvi_field_get_bytes(c, KVI_WIRE_KEY_MAX);
    digest->digest = kvi_field_get_u64(c);
    digest->bytes = kvi_field_get_varint64(c);
    kvi_field_reader_fail(c, digest_wrong(digest));
}

/* Appends an item to b. why: the reason why the item is invalid, or NULL. */
static int put(kvi_buf *b, item_encode *encode, const void *item, const char *why)
{
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};
    int err;

    if (why)
        kvi_field_writer_fail(&w, KV_EINVAL, why);
    encode(&w, item);
    if (w.err)
        return kvi_error_set(w.err, "an item of a message is malformed: %s", w.why);
    err = kvi_buf_reserve(b, w.len);
    if (err)
        return err;
    w.p = b->data + b->len;
    b->len += w.len;
    encode(&w, item);
    KVI_ASSERT(w.p == b->data + b->len);
    return KV_OK;
}

int kvi_wire_ops_put(kvi_buf *b, const kvi_wire_op *op)
{
    return put(b, op_encode, op, op_wrong(op));
}

int kvi_wire_objects_put(kvi_buf *b, const kvi_wire_object *object)
{
    return put(b, object_encode, object, object_wrong(object->key, object->object));
}

int kvi_wire_entries_put(kvi_buf *b, const kvi_wire_entry *entry)
{
    return put(b, entry_encode, entry, object_wrong(entry->key, entry->object));
}

int kvi_wire_spans_put(kvi_buf *b, const kvi_wire_span *span)
{
    return put(b, span_encode, span, span_wrong(span));
}

int kvi_wire_sums_put(kvi_buf *b, const kvi_wire_sum *sum)
{
    return put(b, sum_encode, sum, sum_wrong(sum));
}

int kvi_wire_digests_put(kvi_buf *b, const kvi_wire_digest *digest)
{
    return put(b, digest_encode, digest, digest_wrong(digest));
}

int kvi_wire_steps_put(kvi_buf *b, const kvi_wire_step *step)
{
    return put(b, step_encode, step, step_wrong(step));
}

int kvi_wire_offered_put(kvi_buf *b, const kvi_wire_offered *offered)
{
    return put(b, offered_encode, offered, offered_wrong(offered));
}

int kvi_wire_contacts_put(kvi_buf *b, const kvi_wire_contact *contact)
{
    return put(b, contact_encode, contact, contact_wrong(contact));
}

void kvi_wire_items_begin(kvi_wire_items_iter *it, kvi_wire_items items)
{
    it->p = kvi_slice_bytes(items.bytes);
    it->end = items.bytes.len > 0 ? it->p + items.bytes.len : it->p;
    it->left = items.count;
}

static bool next(kvi_wire_items_iter *it, item_decode *decode, void *out)
{
    kvi_field_reader c = {it->p, it->end, NULL};

    if (it->left == 0)
        return false;
    decode(&c, out);
    KVI_ASSERT(!c.why);
    it->p = c.p;
    it->left--;
    return true;
}

bool kvi_wire_ops_next(kvi_wire_items_iter *it, kvi_wire_op *out)
{
    return next(it, op_decode, out);
}

bool kvi_wire_objects_next(kvi_wire_items_iter *it, kvi_wire_object *out)
{
    return next(it, object_decode, out);
}

bool kvi_wire_entries_next(kvi_wire_items_iter *it, kvi_wire_entry *out)
{
    return next(it, entry_decode, out);
}

bool kvi_wire_spans_next(kvi_wire_items_iter *it, kvi_wire_span *out)
{
    return next(it, span_decode, out);
}

bool kvi_wire_sums_next(kvi_wire_items_iter *it, kvi_wire_sum *out)
{
    return next(it, sum_decode, out);
}

bool kvi_wire_digests_next(kvi_wire_items_iter *it, kvi_wire_digest *out)
{
    return next(it, digest_decode, out);
}

bool kvi_wire_steps_next(kvi_wire_items_iter *it, kvi_wire_step *out)
{
    return next(it, step_decode, out);
}

bool kvi_wire_offered_next(kvi_wire_items_iter *it, kvi_wire_offered *out)
{
    return next(it, offered_decode, out);
}

bool kvi_wire_contacts_next(kvi_wire_items_iter *it, kvi_wire_contact *out)
{
    return next(it, contact_decode, out);
}

/* Decodes the whole list to check it. item: scratch space for one item. */
static bool valid(kvi_wire_items items, item_decode *decode, void *item)
{
    kvi_wire_items_iter it;
    kvi_field_reader c;

    kvi_wire_items_begin(&it, items);
    c = (kvi_field_reader){it.p, it.end, NULL};
    for (uint32_t i = 0; i < items.count && !c.why; i++)
        decode(&c, item);
    return kvi_field_reader_finish(&c);
}

bool kvi_wire_ops_valid(kvi_wire_items items)
{
    kvi_wire_op op;

    return valid(items, op_decode, &op);
}

bool kvi_wire_objects_valid(kvi_wire_items items)
{
    kvi_wire_object object;

    return valid(items, object_decode, &object);
}

bool kvi_wire_entries_valid(kvi_wire_items items)
{
    kvi_wire_entry entry;

    return valid(items, entry_decode, &entry);
}

bool kvi_wire_spans_valid(kvi_wire_items items)
{
    kvi_wire_span span;

    return valid(items, span_decode, &span);
}

bool kvi_wire_sums_valid(kvi_wire_items items)
{
    kvi_wire_sum sum;

    return valid(items, sum_decode, &sum);
}

bool kvi_wire_digests_valid(kvi_wire_items items)
{
    kvi_wire_digest digest;

    return valid(items, digest_decode, &digest);
}

bool kvi_wire_offered_valid(kvi_wire_items items)
{
    kvi_wire_offered offered;

    return valid(items, offered_decode, &offered);
}

bool kvi_wire_steps_valid(kvi_wire_items items)
{
    kvi_wire_step step;

    return valid(items, step_decode, &step);
}

bool kvi_wire_contacts_valid(kvi_wire_items items)
{
    kvi_wire_contact contact;

    return valid(items, contact_decode, &contact);
}
