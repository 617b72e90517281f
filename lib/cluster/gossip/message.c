/*
 * Encodes and decodes gossip messages; see the header for the contract and gossip_format.h for the
 * layout.
 */
#include "cluster/gossip/message.h"

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/field.h"
#include "system/base/hash.h"

static_assert(KVI_GOSSIP_HEADER_LEN + KVI_GOSSIP_RECORD_MAX + 3 * KVI_GOSSIP_COUNT_LEN +
                      KVI_GOSSIP_CHECK_LEN <=
                  KVI_GOSSIP_MESSAGE_MIN,
              "header and sender fit into the smallest message");

static int malformed(const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "a gossip message is malformed: %s", why);
}

static void read_record(kvi_field_reader *in, kvi_gossip_record *r)
{
    uint8_t state;

    r->node = kvi_field_get_u64(in);
    r->session_id = kvi_field_get_u64(in);
    r->incarnation = kvi_field_get_padded32(in, UINT32_MAX);
    state = kvi_field_get_u8(in);
    r->by = state == KVI_GOSSIP_SUSPECT ? kvi_field_get_u64(in) : 0;
    r->address = kvi_field_get_raw(in, kvi_field_get_u8(in));
    /* An address becomes a C string, so it contains no zero byte. The incarnation is 0 only if
     * there is no session id. */
    if (state < KVI_GOSSIP_ALIVE || state > KVI_GOSSIP_DEAD || r->node == 0 ||
        (r->session_id == 0) != (r->incarnation == 0) ||
        (state == KVI_GOSSIP_ALIVE && r->session_id == 0) ||
        (r->address.len > 0 && memchr(r->address.data, 0, r->address.len)))
        kvi_field_reader_fail(in, "a record is invalid");
    r->state = in->why ? KVI_GOSSIP_UNKNOWN : (enum kvi_gossip_state)state;
}

static void read_beat(kvi_field_reader *in, uint64_t *node, uint64_t *beat)
{
    *node = kvi_field_get_u64(in);
    *beat = kvi_field_get_padded64(in);
}

static uint32_t read_count(kvi_field_reader *in, uint32_t max)
{
    uint32_t count = kvi_field_get_u16(in);

    if (count > max)
        kvi_field_reader_fail(in, "a section is too long");
    return count;
}

static int read_sections(kvi_field_reader *in, kvi_gossip_message *m)
{
    kvi_gossip_record record;
    uint64_t node, beat;

    m->sum_count = read_count(in, KVI_GOSSIP_SUMS_MAX);
    m->sums = kvi_field_get_raw(in, (size_t)m->sum_count * KVI_GOSSIP_SUM_LEN).data;
    if (in->why || (m->sum_count & (m->sum_count - 1)) != 0)
        return malformed("its sums are out of range");
    m->beat_count = read_count(in, KVI_GOSSIP_BEATS_MAX);
    m->beats = in->p;
    for (uint32_t i = 0; !in->why && i < m->beat_count; i++)
        read_beat(in, &node, &beat);
    if (in->why)
        return malformed("its heartbeats are out of range");
    m->record_count = read_count(in, UINT16_MAX);
    m->records = in->p;
    for (uint32_t i = 0; !in->why && i < m->record_count; i++)
        read_record(in, &record);
    if (in->why)
        return malformed("its records are out of range");
    return kvi_field_reader_finish(in) ? KV_OK : malformed(in->why);
}

int kvi_gossip_decode(kvi_slice body, kvi_gossip_message *out)
{
    const uint8_t *start = kvi_slice_bytes(body), *end;
    kvi_gossip_message m = {0};
    kvi_field_reader in;
    int r;

    if (body.len < KVI_GOSSIP_HEADER_LEN + KVI_GOSSIP_RECORD_MIN + KVI_GOSSIP_CHECK_LEN ||
        body.len > KVI_GOSSIP_MESSAGE_MAX)
        return malformed("its length is out of range");
    end = start + body.len - KVI_GOSSIP_CHECK_LEN;
    if (kvi_hash64(start, (size_t)(end - start), KVI_GOSSIP_CHECK_SEED) != kvi_get_u64(end))
        return malformed("its checksum does not match");
    if (start[KVI_GOSSIP_AT_FORMAT] != KVI_GOSSIP_FORMAT || kvi_get_u16(start + KVI_GOSSIP_AT_ZERO))
        return malformed("its format is unknown");
    if (start[KVI_GOSSIP_AT_KIND] < KVI_GOSSIP_PING || start[KVI_GOSSIP_AT_KIND] > KVI_GOSSIP_TELL)
        return malformed("the operation has an unknown kind");
    m.kind = (enum kvi_gossip_kind)start[KVI_GOSSIP_AT_KIND];
    m.seq = kvi_get_u32(start + KVI_GOSSIP_AT_SEQ);
    m.subject = kvi_get_u64(start + KVI_GOSSIP_AT_SUBJECT);
    m.heartbeat = kvi_get_u64(start + KVI_GOSSIP_AT_HEARTBEAT);
    m.end = end;
    in = (kvi_field_reader){start + KVI_GOSSIP_HEADER_LEN, end, NULL};
    read_record(&in, &m.sender);
    if (in.why || m.sender.state != KVI_GOSSIP_ALIVE || m.sender.address.len == 0)
        return malformed("its sender is malformed");
    r = read_sections(&in, &m);
    if (r == KV_OK)
        *out = m;
    return r;
}

void kvi_gossip_next_record(const kvi_gossip_message *m, const uint8_t **at, kvi_gossip_record *out)
{
    kvi_field_reader in = {*at, m->end, NULL};

    read_record(&in, out);
    KVI_ASSERT(!in.why);
    *at = in.p;
}

void kvi_gossip_next_beat(const kvi_gossip_message *m, const uint8_t **at, uint64_t *node,
                          uint64_t *heartbeat)
{
    kvi_field_reader in = {*at, m->end, NULL};

    read_beat(&in, node, heartbeat);
    KVI_ASSERT(!in.why);
    *at = in.p;
}

static size_t space_left(const kvi_gossip_writer *w)
{
    return (size_t)(w->end - w->at);
}

static void open_section(kvi_gossip_writer *w)
{
    KVI_ASSERT(space_left(w) >= KVI_GOSSIP_COUNT_LEN);
    w->count = w->at;
    kvi_put_u16(w->at, 0);
    w->at += KVI_GOSSIP_COUNT_LEN;
}

static void count_one(kvi_gossip_writer *w)
{
    kvi_put_u16(w->count, (uint16_t)(kvi_get_u16(w->count) + 1));
}

static size_t record_len(const kvi_gossip_record *r)
{
    return 8 + 8 + kvi_varint_len(r->incarnation) + 1 + (r->state == KVI_GOSSIP_SUSPECT ? 8u : 0u) +
           1 + r->address.len;
}

static uint8_t *put_record(uint8_t *p, const kvi_gossip_record *r)
{
    kvi_put_u64(p, r->node);
    kvi_put_u64(p + 8, r->session_id);
    p = kvi_put_varint(p + 16, r->incarnation);
    *p++ = (uint8_t)r->state;
    if (r->state == KVI_GOSSIP_SUSPECT) {
        kvi_put_u64(p, r->by);
        p += 8;
    }
    *p++ = (uint8_t)r->address.len;
    if (r->address.len > 0)
        memcpy(p, r->address.data, r->address.len);
    return p + r->address.len;
}

void kvi_gossip_write_begin(kvi_gossip_writer *w, uint8_t *buf, size_t cap,
                            const kvi_gossip_message *header)
{
    KVI_ASSERT(cap >= KVI_GOSSIP_MESSAGE_MIN && cap <= KVI_GOSSIP_MESSAGE_MAX);
    KVI_ASSERT(header->sender.address.len <= KVI_GOSSIP_ADDRESS_MAX);
    w->start = buf;
    w->end = buf + cap - KVI_GOSSIP_CHECK_LEN;
    w->count = NULL;
    buf[KVI_GOSSIP_AT_FORMAT] = KVI_GOSSIP_FORMAT;
    buf[KVI_GOSSIP_AT_KIND] = (uint8_t)header->kind;
    kvi_put_u16(buf + KVI_GOSSIP_AT_ZERO, 0);
    kvi_put_u32(buf + KVI_GOSSIP_AT_SEQ, header->seq);
    kvi_put_u64(buf + KVI_GOSSIP_AT_SUBJECT, header->subject);
    kvi_put_u64(buf + KVI_GOSSIP_AT_HEARTBEAT, header->heartbeat);
    w->at = put_record(buf + KVI_GOSSIP_HEADER_LEN, &header->sender);
}

void kvi_gossip_write_sums(kvi_gossip_writer *w, const uint32_t *sums, uint32_t count)
{
    KVI_ASSERT(count <= KVI_GOSSIP_SUMS_MAX && (count & (count - 1)) == 0);
    open_section(w);
    /* Keep space for the counts of the two sections that follow. */
    if (space_left(w) < (size_t)count * KVI_GOSSIP_SUM_LEN + (size_t)2 * KVI_GOSSIP_COUNT_LEN)
        return;
    kvi_put_u16(w->count, (uint16_t)count);
    for (uint32_t i = 0; i < count; i++, w->at += KVI_GOSSIP_SUM_LEN)
        kvi_put_u32(w->at, sums[i]);
}

void kvi_gossip_write_beats(kvi_gossip_writer *w)
{
    open_section(w);
}

bool kvi_gossip_write_beat(kvi_gossip_writer *w, uint64_t node, uint64_t heartbeat)
{
    if (space_left(w) < KVI_GOSSIP_BEAT_MAX + KVI_GOSSIP_COUNT_LEN ||
        kvi_get_u16(w->count) == KVI_GOSSIP_BEATS_MAX)
        return false;
    kvi_put_u64(w->at, node);
    w->at = kvi_put_varint(w->at + 8, heartbeat);
    count_one(w);
    return true;
}

void kvi_gossip_write_records(kvi_gossip_writer *w)
{
    open_section(w);
}

bool kvi_gossip_write_record(kvi_gossip_writer *w, const kvi_gossip_record *r)
{
    KVI_ASSERT(r->state != KVI_GOSSIP_UNKNOWN && r->address.len <= KVI_GOSSIP_ADDRESS_MAX);
    if (space_left(w) < record_len(r))
        return false;
    w->at = put_record(w->at, r);
    count_one(w);
    return true;
}

kvi_slice kvi_gossip_write_finish(kvi_gossip_writer *w)
{
    size_t len = (size_t)(w->at - w->start);

    KVI_ASSERT(w->count != NULL && w->at <= w->end);
    kvi_put_u64(w->at, kvi_hash64(w->start, len, KVI_GOSSIP_CHECK_SEED));
    return kvi_slice_of(w->start, len + KVI_GOSSIP_CHECK_LEN);
}
