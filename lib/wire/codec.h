/*
 * The codec of each kind of message: how it is encoded, decoded and validated. codec.c has the
 * table by kind; each codec is defined in the file of its group.
 *
 * encode and decode handle the same fields in the same order. wrong checks a message before it is
 * encoded and after it was decoded, beyond the limits of the single fields. It returns NULL, or the
 * reason why the message is invalid; a codec without such checks has NULL here.
 *
 * Used by envelope.c and fragment.c. Pure.
 */
#ifndef KVI_WIRE_CODEC_H
#define KVI_WIRE_CODEC_H

#include "wire/field.h"
#include "wire/message.h"

typedef struct kvi_wire_codec {
    const char *name;
    void (*encode)(kvi_field_writer *w, const kvi_wire_message *m);
    void (*decode)(kvi_field_reader *c, kvi_wire_message *m);
    const char *(*wrong)(const kvi_wire_message *m);
} kvi_wire_codec;

/** Returns NULL if the kind is unknown. */
const kvi_wire_codec *kvi_wire_codec_of(unsigned kind);

/* codec_membership.c */
extern const kvi_wire_codec kvi_wire_codec_join, kvi_wire_codec_join_answer,
    kvi_wire_codec_ring_ask, kvi_wire_codec_ring, kvi_wire_codec_ring_delta, kvi_wire_codec_change,
    kvi_wire_codec_change_answer, kvi_wire_codec_propose, kvi_wire_codec_vote,
    kvi_wire_codec_gossip, kvi_wire_codec_features, kvi_wire_codec_identify, kvi_wire_codec_clock,
    kvi_wire_codec_watermarks;
/* codec_plan.c */
extern const kvi_wire_codec kvi_wire_codec_plan, kvi_wire_codec_progress_ask,
    kvi_wire_codec_progress, kvi_wire_codec_progress_via, kvi_wire_codec_adopted,
    kvi_wire_codec_unreached, kvi_wire_codec_former, kvi_wire_codec_compare,
    kvi_wire_codec_compared;
/* codec_session.c */
extern const kvi_wire_codec kvi_wire_codec_session, kvi_wire_codec_session_answer;
/* codec_request.c */
extern const kvi_wire_codec kvi_wire_codec_forward, kvi_wire_codec_forward_answer;
/** Encodes, decodes and validates the fields of a FORWARD, which other kinds contain as well. */
void kvi_wire_forward_encode(kvi_field_writer *w, const kvi_wire_message *m);
void kvi_wire_forward_decode(kvi_field_reader *c, kvi_wire_message *m);
const char *kvi_wire_forward_error(const kvi_wire_message *m);
/* codec_witness.c */
extern const kvi_wire_codec kvi_wire_codec_forward_witnessed, kvi_wire_codec_finish,
    kvi_wire_codec_offer, kvi_wire_codec_offer_answer, kvi_wire_codec_claim,
    kvi_wire_codec_claim_answer, kvi_wire_codec_keep, kvi_wire_codec_keep_answer;
/* codec_replica.c */
extern const kvi_wire_codec kvi_wire_codec_apply, kvi_wire_codec_apply_ack, kvi_wire_codec_read,
    kvi_wire_codec_read_answer, kvi_wire_codec_scan, kvi_wire_codec_scan_answer;
/* codec_register.c */
extern const kvi_wire_codec kvi_wire_codec_register, kvi_wire_codec_register_answer;
/* codec_antientropy.c */
extern const kvi_wire_codec kvi_wire_codec_tree, kvi_wire_codec_tree_answer, kvi_wire_codec_digests,
    kvi_wire_codec_digests_answer;
/* codec_tombstones.c */
extern const kvi_wire_codec kvi_wire_codec_collect, kvi_wire_codec_collect_answer,
    kvi_wire_codec_generation, kvi_wire_codec_generations, kvi_wire_codec_holders,
    kvi_wire_codec_handover;
/* codec_fragment.c */
extern const kvi_wire_codec kvi_wire_codec_fragment, kvi_wire_codec_fragment_ack;
/** Computes the offset and the length of a fragment's bytes in the envelope. Returns false if
 *  index, count and total_len contradict each other or exceed a limit. */
bool kvi_wire_fragment_range(uint32_t index, uint32_t count, uint32_t total_len, uint32_t *at,
                             uint32_t *len);

#endif
