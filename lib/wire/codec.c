/*
 * The table of codecs by kind; see the header.
 */
#include "wire/codec.h"

static const kvi_wire_codec *const codecs[KVI_WIRE_KINDS] = {
    [KVI_WIRE_JOIN] = &kvi_wire_codec_join,
    [KVI_WIRE_JOIN_ANSWER] = &kvi_wire_codec_join_answer,
    [KVI_WIRE_RING_ASK] = &kvi_wire_codec_ring_ask,
    [KVI_WIRE_RING] = &kvi_wire_codec_ring,
    [KVI_WIRE_CHANGE] = &kvi_wire_codec_change,
    [KVI_WIRE_CHANGE_ANSWER] = &kvi_wire_codec_change_answer,
    [KVI_WIRE_GOSSIP] = &kvi_wire_codec_gossip,
    [KVI_WIRE_FORWARD] = &kvi_wire_codec_forward,
    [KVI_WIRE_FORWARD_ANSWER] = &kvi_wire_codec_forward_answer,
    [KVI_WIRE_APPLY] = &kvi_wire_codec_apply,
    [KVI_WIRE_APPLY_ACK] = &kvi_wire_codec_apply_ack,
    [KVI_WIRE_READ] = &kvi_wire_codec_read,
    [KVI_WIRE_READ_ANSWER] = &kvi_wire_codec_read_answer,
    [KVI_WIRE_SCAN] = &kvi_wire_codec_scan,
    [KVI_WIRE_SCAN_ANSWER] = &kvi_wire_codec_scan_answer,
    [KVI_WIRE_FRAGMENT] = &kvi_wire_codec_fragment,
    [KVI_WIRE_FRAGMENT_ACK] = &kvi_wire_codec_fragment_ack,
    [KVI_WIRE_TREE] = &kvi_wire_codec_tree,
    [KVI_WIRE_TREE_ANSWER] = &kvi_wire_codec_tree_answer,
    [KVI_WIRE_DIGESTS] = &kvi_wire_codec_digests,
    [KVI_WIRE_DIGESTS_ANSWER] = &kvi_wire_codec_digests_answer,
    [KVI_WIRE_PROPOSE] = &kvi_wire_codec_propose,
    [KVI_WIRE_VOTE] = &kvi_wire_codec_vote,
    [KVI_WIRE_COLLECT] = &kvi_wire_codec_collect,
    [KVI_WIRE_COLLECT_ANSWER] = &kvi_wire_codec_collect_answer,
    [KVI_WIRE_GENERATION] = &kvi_wire_codec_generation,
    [KVI_WIRE_PLAN] = &kvi_wire_codec_plan,
    [KVI_WIRE_PROGRESS_ASK] = &kvi_wire_codec_progress_ask,
    [KVI_WIRE_PROGRESS] = &kvi_wire_codec_progress,
    [KVI_WIRE_UNREACHED] = &kvi_wire_codec_unreached,
    [KVI_WIRE_FORMER] = &kvi_wire_codec_former,
    [KVI_WIRE_COMPARE] = &kvi_wire_codec_compare,
    [KVI_WIRE_COMPARED] = &kvi_wire_codec_compared,
    [KVI_WIRE_FEATURES] = &kvi_wire_codec_features,
    [KVI_WIRE_IDENTIFY] = &kvi_wire_codec_identify,
    [KVI_WIRE_CLOCK] = &kvi_wire_codec_clock,
    [KVI_WIRE_FORWARD_WITNESSED] = &kvi_wire_codec_forward_witnessed,
    [KVI_WIRE_FINISH] = &kvi_wire_codec_finish,
    [KVI_WIRE_OFFER] = &kvi_wire_codec_offer,
    [KVI_WIRE_OFFER_ANSWER] = &kvi_wire_codec_offer_answer,
    [KVI_WIRE_CLAIM] = &kvi_wire_codec_claim,
    [KVI_WIRE_CLAIM_ANSWER] = &kvi_wire_codec_claim_answer,
    [KVI_WIRE_KEEP] = &kvi_wire_codec_keep,
    [KVI_WIRE_KEEP_ANSWER] = &kvi_wire_codec_keep_answer,
    [KVI_WIRE_GENERATIONS] = &kvi_wire_codec_generations,
    [KVI_WIRE_HOLDERS] = &kvi_wire_codec_holders,
    [KVI_WIRE_HANDOVER] = &kvi_wire_codec_handover,
    [KVI_WIRE_SESSION] = &kvi_wire_codec_session,
    [KVI_WIRE_SESSION_ANSWER] = &kvi_wire_codec_session_answer,
    [KVI_WIRE_REGISTER] = &kvi_wire_codec_register,
    [KVI_WIRE_REGISTER_ANSWER] = &kvi_wire_codec_register_answer,
    [KVI_WIRE_RING_DELTA] = &kvi_wire_codec_ring_delta,
    [KVI_WIRE_PROGRESS_VIA] = &kvi_wire_codec_progress_via,
    [KVI_WIRE_ADOPTED] = &kvi_wire_codec_adopted,
    [KVI_WIRE_WATERMARKS] = &kvi_wire_codec_watermarks,
};

const kvi_wire_codec *kvi_wire_codec_of(unsigned kind)
{
    return kind < KVI_WIRE_KINDS ? codecs[kind] : NULL;
}

const char *kvi_wire_kind_name(enum kvi_wire_kind kind)
{
    const kvi_wire_codec *codec = kvi_wire_codec_of((unsigned)kind);

    return codec ? codec->name : "?";
}
