/*
 * The payloads of manifest records; see the header for the contract.
 */
#include "engine/manifest/manifest_record.h"

#include <inttypes.h>

#include "engine/sstable/table_format.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/field.h"

/* --- encoding ----------------------------------------------------------------------------- */

#define RECORD_REST 128u /* bytes reserved for a record's numeric fields and its padding */

typedef struct encoder {
    kvi_buf *out;
    size_t start; /* where the payload begins in out */
    uint32_t count;
} encoder;

/* Begins a field with at most max_len bytes after its id. Sets *p to where the caller writes these
 * bytes. */
static int begin_field(encoder *w, enum kvi_manifest_field id, size_t max_len, uint8_t **p)
{
    int err;

    if (w->out->len - w->start + 1 + max_len > KVI_JOURNAL_PAYLOAD_MAX - KVI_CRYPT_TRAILER_LEN)
        return kvi_error_set(KV_ETOOBIG,
                             "a manifest record would exceed the fixed limit of %" PRIu32 " bytes",
                             KVI_JOURNAL_PAYLOAD_MAX);
    err = kvi_buf_reserve(w->out, 1 + max_len);
    if (err)
        return err;
    *p = w->out->data + w->out->len;
    *(*p)++ = (uint8_t)id;
    w->count++;
    return KV_OK;
}

static void end_field(encoder *w, const uint8_t *p)
{
    w->out->len = (size_t)(p - w->out->data);
    KVI_ASSERT(w->out->len <= w->out->cap);
}

static int put_number(encoder *w, enum kvi_manifest_field id, uint64_t number)
{
    uint8_t *p;
    int err;

    if (number == 0)
        return KV_OK;
    err = begin_field(w, id, 8, &p);
    if (err)
        return err;
    kvi_put_u64(p, number);
    end_field(w, p + 8);
    return KV_OK;
}

static int put_store(encoder *w, const kvi_manifest_store *store)
{
    uint8_t *p;
    int err = begin_field(w, KVI_MANIFEST_STORE, 17, &p);

    if (err)
        return err;
    *p = store->layout;
    kvi_put_u64(p + 1, store->filter_seed);
    kvi_put_u64(p + 9, store->context_seed);
    end_field(w, p + 17);
    return KV_OK;
}

static uint8_t *put_key(uint8_t *p, kvi_slice key)
{
    p = kvi_put_varint(p, key.len);
    memcpy(p, key.data, key.len);
    return p + key.len;
}

static size_t add_max_len(const kvi_version_file *f)
{
    return 1 + 8 * KVI_VARINT64_MAX + f->smallest.len + f->largest.len;
}

/* Reserves space for all fields at once. With long keys a record is a large part of the budget, and
 * a buffer that doubles would take three times as much while it grows. */
static int reserve_fields(encoder *w, uint64_t bytes)
{
    return bytes > KVI_JOURNAL_PAYLOAD_MAX ? KV_OK /* begin_field() checks the limit */
                                           : kvi_buf_reserve(w->out, (size_t)bytes + RECORD_REST);
}

static int put_add(encoder *w, uint32_t level, const kvi_version_file *f)
{
    uint8_t *p;
    int err = begin_field(w, KVI_MANIFEST_ADD, add_max_len(f), &p);

    if (err)
        return err;
    *p++ = (uint8_t)level;
    p = kvi_put_varint(p, f->number);
    p = kvi_put_varint(p, f->size);
    p = kvi_put_varint(p, f->entries);
    p = kvi_put_varint(p, f->deletes);
    p = kvi_put_varint(p, f->seq_min);
    p = kvi_put_varint(p, f->seq_max);
    p = put_key(p, f->smallest);
    end_field(w, put_key(p, f->largest));
    return KV_OK;
}

static int put_remove(encoder *w, uint32_t level, uint64_t number)
{
    uint8_t *p;
    int err = begin_field(w, KVI_MANIFEST_REMOVE, 1 + KVI_VARINT64_MAX, &p);

    if (err)
        return err;
    *p++ = (uint8_t)level;
    end_field(w, kvi_put_varint(p, number));
    return KV_OK;
}

static int put_range(encoder *w, const kvi_range_tombstone *t)
{
    uint8_t *p;
    size_t numbers = (size_t)3 * KVI_VARINT64_MAX;
    int err = begin_field(w, KVI_MANIFEST_ADD_RANGE, numbers + t->from.len + t->to.len, &p);

    if (err)
        return err;
    p = kvi_put_varint(p, t->seq);
    p = put_key(p, t->from);
    end_field(w, put_key(p, t->to));
    return KV_OK;
}

static int put_remove_range(encoder *w, uint64_t seq)
{
    uint8_t *p;
    int err = begin_field(w, KVI_MANIFEST_REMOVE_RANGE, KVI_VARINT64_MAX, &p);

    if (!err)
        end_field(w, kvi_put_varint(p, seq));
    return err;
}

static int put_range_edit(encoder *w, const kvi_range_tombstone_edit *e)
{
    int err = KV_OK;

    for (uint32_t i = 0; i < kvi_range_tombstone_edit_removed(e) && !err; i++)
        err = put_remove_range(w, kvi_range_tombstone_edit_removed_at(e, i));
    for (uint32_t i = 0; i < kvi_range_tombstone_edit_added(e) && !err; i++)
        err = put_range(w, kvi_range_tombstone_edit_at(e, i));
    return err;
}

static int put_numbers(encoder *w, uint64_t flushed_seq, uint64_t min_log, uint64_t next_file)
{
    int err = put_number(w, KVI_MANIFEST_FLUSHED, flushed_seq);

    if (!err)
        err = put_number(w, KVI_MANIFEST_MIN_LOG, min_log);
    if (!err)
        err = put_number(w, KVI_MANIFEST_NEXT_FILE, next_file);
    return err;
}

int kvi_manifest_encode_edit(const kvi_version_edit *e, kvi_buf *out, uint32_t *count)
{
    encoder w = {out, out->len, 0};
    uint64_t bytes = (uint64_t)e->remove_count * (2 + KVI_VARINT64_MAX);
    int err;

    for (uint32_t i = 0; i < e->add_count; i++)
        bytes += 1 + add_max_len(e->adds[i].file);
    err = reserve_fields(&w, bytes);
    if (!err)
        err = put_numbers(&w, e->flushed_seq, e->min_log, e->next_file);
    for (uint32_t i = 0; i < e->remove_count && !err; i++)
        err = put_remove(&w, e->removes[i].level, e->removes[i].number);
    for (uint32_t i = 0; i < e->add_count && !err; i++)
        err = put_add(&w, e->adds[i].level, e->adds[i].file);
    if (!err)
        err = put_range_edit(&w, &e->ranges);
    if (!err)
        *count = w.count;
    return err;
}

static uint64_t tables_max_len(const kvi_version *v)
{
    uint64_t bytes = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            bytes += 1 + add_max_len(v->level[level].files[i]);
    return bytes;
}

/* Uses the memory of the range tombstones as an upper bound of their encoded size. Visiting them
 * would be too slow: a snapshot can keep any number of them, and this runs at each edit. */
uint64_t kvi_manifest_state_max_len(const kvi_version *v)
{
    return KVI_JOURNAL_HEADER_LEN + KVI_JOURNAL_RECORD_HEADER + RECORD_REST + tables_max_len(v) +
           (v->ranges ? v->ranges->bytes : 0);
}

int kvi_manifest_encode_state(const kvi_manifest_state *s, kvi_buf *out, uint32_t *count)
{
    encoder w = {out, out->len, 0};
    int err = reserve_fields(&w, tables_max_len(s->version));

    if (!err)
        err = put_store(&w, &s->store);
    if (!err)
        err = put_number(&w, KVI_MANIFEST_COPY, s->store.copy);
    if (!err && s->store.columns)
        err = put_number(&w, KVI_MANIFEST_TABLE_FORMAT, KVI_SST_FORMAT);
    if (!err)
        err = put_numbers(&w, s->flushed_seq, s->min_log, s->next_file);
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < s->version->level[level].count && !err; i++)
            err = put_add(&w, level, s->version->level[level].files[i]);
    for (uint32_t i = 0; i < kvi_range_tombstones_count(s->version->ranges) && !err; i++)
        err = put_range(&w, kvi_range_tombstones_at(s->version->ranges, i));
    if (!err)
        *count = w.count;
    return err;
}

/* --- decoding ----------------------------------------------------------------------------- */

typedef struct decoder {
    kvi_field_reader in;
    uint32_t field; /* number of the current field, from 1 */
    const kvi_mem *mem;
    kvi_version_obsolete_fn *on_obsolete;
    void *user;
    kvi_manifest_record *out;
} decoder;

static int corrupt(const decoder *r, const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "field %" PRIu32 ": %s", r->field, why);
}

static int truncated(const decoder *r)
{
    return corrupt(r, "it is malformed or extends beyond the record");
}

static int get_number(decoder *r, uint64_t max, uint64_t *number)
{
    uint64_t value = kvi_field_get_u64(&r->in);

    if (r->in.why)
        return truncated(r);
    if (value == 0 || value > max)
        return corrupt(r, "its number is out of range");
    if (*number != 0)
        return corrupt(r, "it occurs twice");
    *number = value;
    return KV_OK;
}

static int get_store(decoder *r)
{
    kvi_manifest_store *store = &r->out->store;

    store->layout = kvi_field_get_u8(&r->in);
    store->filter_seed = kvi_field_get_u64(&r->in);
    store->context_seed = kvi_field_get_u64(&r->in);
    if (r->in.why)
        return truncated(r);
    if (r->out->has_store)
        return corrupt(r, "it occurs twice");
    r->out->has_store = true;
    return KV_OK;
}

static int get_table_format(decoder *r)
{
    /* Nonzero if this field was read before; get_number() then refuses the duplicate. */
    uint64_t format = r->out->store.columns;
    int err = get_number(r, UINT64_MAX, &format);

    if (!err && format != KVI_SST_FORMAT)
        return kvi_error_set(KV_EFORMAT,
                             "the store has table format %" PRIu64
                             ", which this libkv does not support: use a newer version",
                             format);
    r->out->store.columns = true;
    return err;
}

static kvi_slice get_key(decoder *r)
{
    return kvi_field_get_raw(&r->in, kvi_field_get_padded64(&r->in));
}

/* Checks a field that begins with a level, after all of it was read. */
static int check_level(const decoder *r, uint32_t level)
{
    if (level >= KVI_LSM_LEVELS)
        return corrupt(r, "its level is out of range");
    return r->in.why ? truncated(r) : KV_OK;
}

static int get_add(decoder *r)
{
    kvi_version_file_info info;
    uint64_t *const numbers[] = {&info.number,  &info.size,    &info.entries,
                                 &info.deletes, &info.seq_min, &info.seq_max};
    const char *fault;
    kvi_version_file *f;
    uint32_t level = kvi_field_get_u8(&r->in);
    int err;

    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++)
        *numbers[i] = kvi_field_get_padded64(&r->in);
    info.smallest = get_key(r);
    info.largest = get_key(r);
    err = check_level(r, level);
    if (err)
        return err;
    fault = kvi_version_file_info_fault(&info);
    if (fault)
        return kvi_error_set(KV_ECORRUPT, "field %" PRIu32 ": table %" PRIu64 ": %s", r->field,
                             info.number, fault);
    f = kvi_version_file_new(r->mem, &info, r->on_obsolete, r->user);
    if (!f)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for table %06" PRIu64 ".sst",
                             info.number);
    return kvi_version_edit_add(&r->out->edit, level, f);
}

static int get_remove(decoder *r)
{
    uint32_t level = kvi_field_get_u8(&r->in);
    uint64_t number = kvi_field_get_padded64(&r->in);
    int err = check_level(r, level);

    return err ? err : kvi_version_edit_remove(&r->out->edit, level, number);
}

static int get_range(decoder *r)
{
    uint64_t seq = kvi_field_get_padded64(&r->in);
    kvi_slice from = get_key(r), to = get_key(r);
    kvi_range_tombstone *t;
    int err;

    if (r->in.why)
        return truncated(r);
    if (seq == 0 || seq > KVI_SEQ_MAX)
        return corrupt(r, "its sequence number is out of range");
    if (from.len == 0 || from.len > KVI_LSM_KEY_MAX || to.len > KVI_LSM_KEY_MAX)
        return corrupt(r, "the length of a key is out of range");
    if (kvi_slice_cmp(from, to) >= 0)
        return corrupt(r, "its range is empty");
    err = kvi_range_tombstone_new(r->mem, from, to, seq, &t);
    return err ? err : kvi_range_tombstone_edit_add(&r->out->edit.ranges, t);
}

static int get_remove_range(decoder *r)
{
    uint64_t seq = kvi_field_get_padded64(&r->in);

    return r->in.why ? truncated(r) : kvi_range_tombstone_edit_remove(&r->out->edit.ranges, seq);
}

static int get_field(decoder *r)
{
    kvi_version_edit *e = &r->out->edit;
    uint8_t id = kvi_field_get_u8(&r->in);

    switch (id) {
    case KVI_MANIFEST_STORE:
        return get_store(r);
    case KVI_MANIFEST_COPY:
        return get_number(r, UINT64_MAX, &r->out->store.copy);
    case KVI_MANIFEST_TABLE_FORMAT:
        return get_table_format(r);
    case KVI_MANIFEST_FLUSHED:
        return get_number(r, KVI_SEQ_MAX, &e->flushed_seq);
    case KVI_MANIFEST_MIN_LOG:
        return get_number(r, KVI_VERSION_FILE_NO_MAX, &e->min_log);
    case KVI_MANIFEST_NEXT_FILE:
        return get_number(r, KVI_VERSION_FILE_NO_MAX, &e->next_file);
    case KVI_MANIFEST_ADD:
        return get_add(r);
    case KVI_MANIFEST_REMOVE:
        return get_remove(r);
    case KVI_MANIFEST_ADD_RANGE:
        return get_range(r);
    case KVI_MANIFEST_REMOVE_RANGE:
        return get_remove_range(r);
    default:
        return kvi_error_set(KV_EFORMAT,
                             "field %" PRIu32
                             " has kind %u, which this libkv does not support: use a newer version",
                             r->field, id);
    }
}

int kvi_manifest_decode(const kvi_mem *mem, kvi_slice payload, uint32_t count,
                        kvi_version_obsolete_fn *on_obsolete, void *user, kvi_manifest_record *out)
{
    kvi_manifest_record record = {.has_store = false};
    decoder r = {kvi_field_reader_of(payload), 0, mem, on_obsolete, user, &record};
    int err = KV_OK;

    KVI_ASSERT(payload.len > 0);
    kvi_version_edit_init(&record.edit, mem);
    while (kvi_field_left(&r.in) > 0 && !err) {
        r.field++;
        err = get_field(&r);
    }
    if (!err && r.field != count)
        err = kvi_error_set(KV_ECORRUPT,
                            "the record has %" PRIu32 " fields, but should have %" PRIu32, r.field,
                            count);
    if (err) {
        kvi_version_edit_deinit(&record.edit);
        return err;
    }
    *out = record;
    return KV_OK;
}
