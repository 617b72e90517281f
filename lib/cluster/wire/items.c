/*
 * Lists inside messages; see the header for the contract. Each type of item has a codec (codec.h),
 * which defines its bytes. LIST() generates put, next and valid from the codec.
 */
#include "cluster/wire/items.h"

#include "cluster/wire/codec.h"
#include "system/base/check.h"
#include "system/base/error.h"

KVI_WIRE_CODEC code_op(kvi_wire_io io, kvi_wire_op *op)
{
    kvi_wire_u8(io, &op->op);
    kvi_wire_varint32(io, &op->space);
    kvi_wire_varint64(io, &op->ttl_ms);
    kvi_wire_bytes(io, &op->key, KVI_WIRE_KEY_MAX);
    kvi_wire_bytes(io, &op->value, KVI_WIRE_VALUE_MAX);
    if (op->op != KVI_WIRE_PUT && op->op != KVI_WIRE_DELETE)
        return "a write is neither a put nor a delete";
    if (op->key.len == 0)
        return "the key of a write is empty";
    if (op->op == KVI_WIRE_DELETE && (op->value.len > 0 || op->ttl_ms > 0))
        return "a delete has a value or a time to live";
    return NULL;
}

KVI_WIRE_CODEC code_key_and_object(kvi_wire_io io, kvi_slice *key, kvi_slice *object)
{
    kvi_wire_bytes(io, key, KVI_WIRE_KEY_MAX);
    kvi_wire_bytes(io, object, KVI_WIRE_ENVELOPE_MAX);
    if (key->len == 0)
        return "the key of an object is empty";
    return object->len == 0 ? "an object is empty" : NULL;
}

KVI_WIRE_CODEC code_object(kvi_wire_io io, kvi_wire_object *object)
{
    kvi_wire_varint32(io, &object->space);
    return code_key_and_object(io, &object->key, &object->object);
}

KVI_WIRE_CODEC code_entry(kvi_wire_io io, kvi_wire_entry *entry)
{
    kvi_wire_u64(io, &entry->token);
    return code_key_and_object(io, &entry->key, &entry->object);
}

KVI_WIRE_CODEC code_span(kvi_wire_io io, kvi_wire_span *span)
{
    uint64_t last;

    kvi_wire_varint32(io, &span->space);
    kvi_wire_u8(io, &span->level);
    kvi_wire_varint64(io, &span->first);
    kvi_wire_varint32(io, &span->count);
    last = span->first + span->count - 1;
    if (span->count == 0 || span->count > KVI_WIRE_SUMS_MAX || last < span->first)
        return "a list of ranges is empty or too long";
    if (span->level > 63 || last >> span->level != 0)
        return "a range is outside its level";
    return span->space == 0 && span->level > 0 ? "a range of all keyspaces has a level" : NULL;
}

KVI_WIRE_CODEC code_sum(kvi_wire_io io, kvi_wire_sum *sum)
{
    kvi_wire_u8(io, &sum->say);
    kvi_wire_u64(io, &sum->low);
    kvi_wire_u64(io, &sum->high);
    if (sum->say > KVI_WIRE_SUM_COARSE)
        return "the state of a hash is unknown";
    if (sum->say != KVI_WIRE_SUM_KNOWN && (sum->low || sum->high))
        return "it has a hash that it does not announce";
    return NULL;
}

KVI_WIRE_CODEC code_digest(kvi_wire_io io, kvi_wire_digest *digest)
{
    kvi_wire_bytes(io, &digest->key, KVI_WIRE_KEY_MAX);
    kvi_wire_u64(io, &digest->digest);
    kvi_wire_varint64(io, &digest->bytes);
    return digest->key.len == 0 ? "the key of a digest is empty" : NULL;
}

KVI_WIRE_CODEC code_step(kvi_wire_io io, kvi_wire_step *step)
{
    kvi_wire_u8(io, &step->what);
    kvi_wire_bool(io, &step->lost);
    kvi_wire_varint16(io, &step->weight);
    kvi_wire_u64(io, &step->node);
    kvi_wire_u64(io, &step->newcomer);
    kvi_wire_bytes(io, &step->zone, KVI_WIRE_NAME_MAX);
    if (step->what == KVI_WIRE_STEP_POLICY) {
        kvi_wire_bytes(io, &step->space, KVI_WIRE_NAME_MAX);
        kvi_wire_code_policy(io, &step->policy);
        return NULL;
    }
    step->space = kvi_slice_of(NULL, 0);
    step->policy = (kvi_wire_policy){0};
    if (step->what == 0 || step->what > KVI_WIRE_STEP_LAST)
        return "a change has an unknown kind";
    return NULL;
}

KVI_WIRE_CODEC code_contact(kvi_wire_io io, kvi_wire_contact *contact)
{
    kvi_wire_u64(io, &contact->node);
    kvi_wire_u64(io, &contact->session_id);
    kvi_wire_varint32(io, &contact->incarnation);
    kvi_wire_u8(io, &contact->state);
    kvi_wire_bytes(io, &contact->address, KVI_WIRE_CONTACT_MAX);
    if (contact->node == 0 || contact->session_id == 0)
        return "a contact has no node id or session id";
    if (contact->state == 0 || contact->state > KVI_WIRE_STATE_LAST)
        return "the state of a contact is unknown";
    return NULL;
}

KVI_WIRE_CODEC code_cell(kvi_wire_io io, kvi_wire_cell *cell)
{
    kvi_wire_varint32(io, &cell->skip);
    kvi_wire_bool(io, &cell->full);
    return NULL;
}

KVI_WIRE_CODEC code_finding(kvi_wire_io io, kvi_wire_finding *finding)
{
    kvi_wire_u64(io, &finding->token);
    kvi_wire_bytes(io, &finding->key, KVI_WIRE_KEY_MAX);
    kvi_wire_u8(io, &finding->kind);
    kvi_wire_varint64(io, &finding->gap);
    kvi_wire_u64(io, &finding->digest);
    kvi_wire_varint64(io, &finding->bytes);
    kvi_wire_bytes(io, &finding->object, KVI_WIRE_ENVELOPE_MAX);
    if (finding->key.len == 0 && finding->kind != KVI_WIRE_FOUND_MARK)
        return "the key of a finding is empty";
    return finding->kind > KVI_WIRE_FOUND_DELETED ? "a finding has an unknown kind" : NULL;
}

KVI_WIRE_CODEC code_edit(kvi_wire_io io, kvi_wire_edit *edit)
{
    kvi_wire_varint64(io, &edit->range);
    kvi_wire_u8(io, &edit->kind);
    kvi_wire_varint32(io, &edit->space);
    kvi_wire_bytes(io, &edit->key, KVI_WIRE_KEY_MAX);
    if (edit->kind > KVI_WIRE_EDIT_PREFIX)
        return "an edit has an unknown kind";
    if (edit->kind == KVI_WIRE_EDIT_KEY && edit->key.len == 0)
        return "a watched key is empty";
    return edit->kind == KVI_WIRE_EDIT_DROP && edit->key.len > 0 ? "a drop has a key" : NULL;
}

KVI_WIRE_CODEC code_notice(kvi_wire_io io, kvi_wire_notice *notice)
{
    kvi_wire_varint64(io, &notice->range);
    kvi_wire_bytes(io, &notice->key, KVI_WIRE_KEY_MAX);
    return NULL;
}

/* Extends b by the length that w has measured for an item, and points w at the new space. `why` is
 * what the item's codec has returned: NULL, or the reason why the item is invalid. */
static inline int append_counted(kvi_buf *b, kvi_field_writer *w, const char *why)
{
    int err;

    if (why || w->err)
        return kvi_error_set(why ? KV_EINVAL : w->err, "an item of a message is malformed: %s",
                             why ? why : w->why);
    err = kvi_buf_reserve(b, w->len);
    if (err)
        return err;
    w->p = b->data + b->len;
    KVI_ASSERT(w->p);
    b->len += w->len;
    return KV_OK;
}

#define LIST(type, codec, put, next, valid)                                  \
    KVI_FLATTEN int put(kvi_buf *b, const type(*item))                       \
    {                                                                        \
        kvi_field_writer w = {NULL, 0, KV_OK, NULL};                         \
        type copy = *item;                                                   \
        int err = append_counted(b, &w, codec(KVI_WIRE_WRITING(&w), &copy)); \
                                                                             \
        if (err)                                                             \
            return err;                                                      \
        (void)codec(KVI_WIRE_WRITING(&w), &copy);                            \
        KVI_ASSERT(w.p == b->data + b->len);                                 \
        return KV_OK;                                                        \
    }                                                                        \
                                                                             \
    KVI_FLATTEN bool next(kvi_wire_items_iter *it, type(*out))               \
    {                                                                        \
        kvi_field_reader r = {it->p, it->end, NULL};                         \
                                                                             \
        if (it->left == 0)                                                   \
            return false;                                                    \
        kvi_field_reader_fail(&r, codec(KVI_WIRE_READING(&r), out));         \
        KVI_ASSERT(!r.why);                                                  \
        it->p = r.p;                                                         \
        it->left--;                                                          \
        return true;                                                         \
    }                                                                        \
                                                                             \
    KVI_FLATTEN bool valid(kvi_wire_items items)                             \
    {                                                                        \
        kvi_field_reader r = kvi_field_reader_of(items.bytes);               \
        type item;                                                           \
                                                                             \
        for (uint32_t i = 0; i < items.count && !r.why; i++)                 \
            kvi_field_reader_fail(&r, codec(KVI_WIRE_READING(&r), &item));   \
        return kvi_field_reader_finish(&r);                                  \
    }

LIST(kvi_wire_op, code_op, kvi_wire_ops_put, kvi_wire_ops_next, kvi_wire_ops_valid)
LIST(kvi_wire_object, code_object, kvi_wire_objects_put, kvi_wire_objects_next,
     kvi_wire_objects_valid)
LIST(kvi_wire_entry, code_entry, kvi_wire_entries_put, kvi_wire_entries_next,
     kvi_wire_entries_valid)
LIST(kvi_wire_span, code_span, kvi_wire_spans_put, kvi_wire_spans_next, kvi_wire_spans_valid)
LIST(kvi_wire_sum, code_sum, kvi_wire_sums_put, kvi_wire_sums_next, kvi_wire_sums_valid)
LIST(kvi_wire_digest, code_digest, kvi_wire_digests_put, kvi_wire_digests_next,
     kvi_wire_digests_valid)
LIST(kvi_wire_step, code_step, kvi_wire_steps_put, kvi_wire_steps_next, kvi_wire_steps_valid)
LIST(kvi_wire_contact, code_contact, kvi_wire_contacts_put, kvi_wire_contacts_next,
     kvi_wire_contacts_valid)
LIST(kvi_wire_cell, code_cell, kvi_wire_cells_put, kvi_wire_cells_next, kvi_wire_cells_valid)
LIST(kvi_wire_finding, code_finding, kvi_wire_findings_put, kvi_wire_findings_next,
     kvi_wire_findings_valid)
LIST(kvi_wire_edit, code_edit, kvi_wire_edits_put, kvi_wire_edits_next, kvi_wire_edits_valid)
LIST(kvi_wire_notice, code_notice, kvi_wire_notices_put, kvi_wire_notices_next,
     kvi_wire_notices_valid)

KVI_FLATTEN int kvi_wire_objects_put_later(kvi_buf *b, uint32_t space, kvi_slice key, size_t len,
                                           uint8_t **at)
{
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};
    /* This item only serves to measure the length. Its object bytes are never read. */
    kvi_wire_object item = {space, key, kvi_slice_of(key.data, len)};
    int err = append_counted(b, &w, code_object(KVI_WIRE_WRITING(&w), &item));

    if (err)
        return err;
    kvi_field_put_varint(&w, space);
    kvi_field_put_bytes(&w, key, KVI_WIRE_KEY_MAX);
    kvi_field_put_varint(&w, len);
    KVI_ASSERT(w.p + len == b->data + b->len);
    *at = w.p;
    return KV_OK;
}
