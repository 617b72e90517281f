/*
 * Encodes and decodes gossip messages, without I/O.
 *
 * 1. Decoding checks the whole message first: the checksum, each count against the remaining bytes,
 *    the range of each field, and that no bytes are left over. Iterating over its records and
 *    heartbeats cannot fail after that.
 * 2. A decoded message points into the received bytes. Neither encoding nor decoding allocates.
 * 3. A writer never exceeds its buffer. An element that does not fit is omitted as a whole.
 */
#ifndef KVI_GOSSIP_MESSAGE_H
#define KVI_GOSSIP_MESSAGE_H

#include "cluster/gossip/gossip.h"
#include "cluster/gossip/gossip_format.h"
#include "system/base/bytes.h"
#include "system/base/slice.h"

typedef struct kvi_gossip_record {
    uint64_t node, session_id;
    uint64_t by; /* the node that suspects this one, if the state is SUSPECT; else 0 */
    uint32_t incarnation;
    enum kvi_gossip_state state; /* not UNKNOWN */
    kvi_slice address;
} kvi_gossip_record;

typedef struct kvi_gossip_message {
    enum kvi_gossip_kind kind;
    uint32_t seq;
    uint64_t subject, heartbeat;
    kvi_gossip_record sender; /* always ALIVE */
    uint32_t sum_count, beat_count, record_count;
    const uint8_t *sums, *beats, *records;
    const uint8_t *end;
} kvi_gossip_message;

/** Decodes body, which must outlive m. KV_OK, or KV_ECORRUPT, which also sets the thread's error
 *  detail. */
int kvi_gossip_decode(kvi_slice body, kvi_gossip_message *m) KVI_NODISCARD;

/** These functions return the next record or heartbeat. *at starts as m->records or m->beats, and
 *  is advanced. The caller makes no more calls than the message has elements. */
void kvi_gossip_next_record(const kvi_gossip_message *m, const uint8_t **at,
                            kvi_gossip_record *out);
void kvi_gossip_next_beat(const kvi_gossip_message *m, const uint8_t **at, uint64_t *node,
                          uint64_t *heartbeat);

static inline uint32_t kvi_gossip_sum(const kvi_gossip_message *m, uint32_t i)
{
    return kvi_get_u32(m->sums + (size_t)i * KVI_GOSSIP_SUM_LEN);
}

/** Writes one gossip message. The calls come in this order: begin, sums, heartbeats, records,
 *  finish. */
typedef struct kvi_gossip_writer {
    uint8_t *start, *at;
    uint8_t *end;   /* end of the space for sections; the space for the checksum follows */
    uint8_t *count; /* position of the current section's count */
} kvi_gossip_writer;

/** Starts a message in buf, which has cap bytes, at least KVI_GOSSIP_MESSAGE_MIN, so that the
 *  header and the sender's record always fit. */
void kvi_gossip_write_begin(kvi_gossip_writer *w, uint8_t *buf, size_t cap,
                            const kvi_gossip_message *header);

/** Writes all `count` hash sums of the digest, or none if they do not fit. count is 0 or a power of
 *  two. */
void kvi_gossip_write_sums(kvi_gossip_writer *w, const uint32_t *sums, uint32_t count);

void kvi_gossip_write_beats(kvi_gossip_writer *w);
bool kvi_gossip_write_beat(kvi_gossip_writer *w, uint64_t node, uint64_t heartbeat);

void kvi_gossip_write_records(kvi_gossip_writer *w);
bool kvi_gossip_write_record(kvi_gossip_writer *w, const kvi_gossip_record *r);

/** Writes the checksum, and returns the whole message. */
kvi_slice kvi_gossip_write_finish(kvi_gossip_writer *w);

#endif
