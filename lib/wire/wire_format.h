/*
 * The format of the messages between nodes, version 1. Fixed-width numbers are little-endian,
 * varints LEB128 in their shortest form.
 *
 *   envelope = header (72 bytes), messages…; it is one message of the transport
 *   header   = magic u32, format u32, checksum u64 (XXH3-64 of all bytes after it, seed 0),
 *              cluster uuid [16], sender's node id u64, sender's session id u64, receiver's session
 *              id u64 (0: any), ring epoch u64, body length u32 (of all after the header),
 *              count of messages u32
 *   message  = length varint (of kind and body, at least 1), kind u8, body
 *
 * Every later format also begins with magic and format.
 *
 * A reader skips messages of an unknown kind. A message of a known kind has no bytes that are
 * undefined or left over.
 *
 *   bytes  = length varint, then as many bytes
 *   err    = varint: 0, or the code without its sign
 *   bool   = u8: 0 or 1
 *   policy = n u8, r u8, w u8, mode u8, conflict u8, ttl_ms varint
 *   items  = count varint, bytes (the items, without gaps)
 *
 *    1 JOIN            node id u64, weight varint, zone bytes, address bytes, proof varint
 *    2 JOIN_ANSWER     err, detail bytes, document bytes, proof varint
 *    3 RING_ASK        epoch varint
 *    4 RING            document bytes
 *    5 CHANGE          id varint, what u8, name bytes, policy, if what is 3: keyspace varint
 *    6 CHANGE_ANSWER   id varint, err, detail bytes, document bytes
 *    7 GOSSIP          body bytes
 *    8 FORWARD         seq varint, op u8, flags varint, r u8, w u8, durability u8, condition u8,
 *                      timeout_ns varint, ttl_ms varint, space varint, key bytes, value bytes,
 *                      context bytes, items
 *    9 FORWARD_ANSWER  seq varint, err, definitive bool, acks u8, primaries u8, fallbacks u8,
 *                      durability u8, context bytes, object bytes, detail bytes
 *   10 APPLY           id varint, space varint, token u64, durability u8, flags u8,
 *                      hint_for varint, generation varint, items
 *   11 APPLY_ACK       id varint, err, durability u8, newer bytes
 *   12 READ            id varint, space varint, token u64, flags u8, key bytes
 *   13 READ_ANSWER     id varint, err, holds u8, digest u64, generation varint, object bytes
 *   14 SCAN            id varint, space varint, token_from u64, token_to u64, key_after bytes,
 *                      limit varint, bytes varint, around bool
 *   15 SCAN_ANSWER     id varint, err, more bool, generation varint, holes bool, items
 *   16 FRAGMENT        id varint, index varint, count varint, total length varint, bytes
 *   17 FRAGMENT_ACK    id varint, index varint
 *   18 TREE            id varint, epoch varint, items
 *   19 TREE_ANSWER     id varint, err, items
 *   20 DIGESTS         id varint, space varint, token_from u64, token_to u64, key_after bytes,
 *                      limit varint
 *   21 DIGESTS_ANSWER  id varint, err, more bool, items
 *   22 PROPOSE         epoch varint, accept bool, counter varint, document bytes
 *   23 VOTE            epoch varint, accept bool, counter varint, granted bool,
 *                      seen counter varint, seen node u64, document bytes
 *   24 COLLECT         id varint, epoch varint, generation varint, space varint, remove bool, items
 *   25 COLLECT_ANSWER  id varint, err, generation varint, has bytes
 *   26 GENERATION      range varint (kvi_ring_range()), generation varint
 *   27 PLAN            id varint, what u8, plan u64, epoch varint, items
 *   28 PROGRESS_ASK    epoch varint, move bool
 *   29 PROGRESS        epoch varint, complete bool, err, bytes done varint, bytes varint,
 *                      partitions done varint, partitions varint, stored bytes varint
 *   30 FEATURES        features varint, answer bool
 *   31 IDENTIFY        token u64, answer bool
 *   32 CLOCK           asked varint, wall clock varint, time varint, answer bool
 *   33 FORWARD_WITNESSED  write, count u8, witnesses (node id u64, session id u64), then as FORWARD
 *   34 FINISH          write, 0 u8, then as FORWARD
 *   35 OFFER           witness's session id u64, rule u8 (0: any version, 1: strict,
 *                      2: strict and direct), items of OFFER, then as APPLY
 *   36 OFFER_ANSWER    id varint, said u8, durability u8, refused u64,
 *                      generation varint, items of APPLY
 *   37 CLAIM           id varint, write, witness's session id u64
 *   38 CLAIM_ANSWER    id varint, number varint, said u8
 *   39 KEEP            id varint, seq varint
 *   40 KEEP_ANSWER     id varint, kept bool
 *   41 GENERATIONS     answer bool, bytes: range u32, generation u64 for each range whose
 *                      generation is higher than that of the range that it was split from
 *   42 SESSION         address bytes, ask bool, known u64, next varint
 *   43 SESSION_ANSWER  known u64, items
 *   44 UNREACHED       epoch varint, node u64
 *   45 FORMER          node u64, gone bool
 *   46 COMPARE         id varint, epoch varint, node u64
 *   47 COMPARED        id varint, err
 *   48 REGISTER        id varint, epoch varint, space varint, token u64, what u8, flags u8,
 *                      floor varint, counter varint, node u64, key bytes, version bytes
 *   49 REGISTER_ANSWER id varint, err, epoch varint, floor varint, counter varint, granted bool,
 *                      restored bool, durability u8, seen counter varint, seen node u64,
 *                      version bytes
 *   50 HOLDERS         epoch varint, answer bool, generation varint,
 *                      known bytes: a bit for each member in the document, the lowest bit first,
 *                      former bytes: by ascending member: index of the member u16, partition u16
 *   51 HANDOVER        epoch varint, answer bool, bytes: by ascending partition: partition u32,
 *                      generation u64 (0 in a request)
 *   52 RING_DELTA      epoch of the base varint, last node u64, delta bytes
 *   53 PROGRESS_VIA    asker u64, member u64, answer bool, move bool, unreached u64,
 *                      then as PROGRESS
 *   54 ADOPTED         epoch varint, answer bool
 *   55 WATERMARKS      ask bool, era varint, sequence varint, then those of the receiver:
 *                      node id u64, session id u64, era varint, sequence varint
 *
 *   write = node id of the origin u64, its session id u64, incarnation varint, number varint,
 *           least varint
 *
 *   item of FORWARD     = op u8, space varint, ttl_ms varint, key bytes, value bytes
 *   item of APPLY       = space varint, key bytes, object bytes
 *   item of SCAN_ANSWER = token u64, key bytes, object bytes
 *   item of TREE        = space varint, level u8, first varint, count varint
 *   item of TREE_ANSWER = say u8, low u64, high u64
 *   item of DIGESTS_ANSWER, COLLECT = key bytes, digest u64, object's length varint
 *   item of OFFER       = write, dot: session id u64, birth varint, counter varint, context bytes
 *   item of SESSION_ANSWER = node u64, open u64, incarnation varint, state u8, address bytes
 *   item of PLAN        = what u8, lost bool, weight varint, node u64, newcomer u64, zone bytes
 *
 * An envelope of `total` bytes is cut into `count` fragments of ceil(total / count) bytes each; the
 * last one may be shorter. So index, count and total determine a fragment's offset and length.
 */
#ifndef KVI_WIRE_WIRE_FORMAT_H
#define KVI_WIRE_WIRE_FORMAT_H

#include "base/base.h"

#define KVI_WIRE_MAGIC      UINT32_C(0x6e77766b) /* "kvwn" */
#define KVI_WIRE_FORMAT     1u
#define KVI_WIRE_HEADER_LEN 72u
#define KVI_WIRE_UUID_LEN   16u

#define KVI_WIRE_GENERATION_LEN 12u /* of an item of GENERATIONS or HANDOVER */
#define KVI_WIRE_FORMER_LEN     4u  /* of a former partition in HOLDERS */

/* Offsets of the fields of a header. */
enum {
    KVI_WIRE_AT_MAGIC = 0,
    KVI_WIRE_AT_FORMAT = 4,
    KVI_WIRE_AT_CHECKSUM = 8,
    KVI_WIRE_AT_UUID = 16,
    KVI_WIRE_AT_FROM_NODE = 32,
    KVI_WIRE_AT_FROM_SESSION = 40,
    KVI_WIRE_AT_TO_SESSION = 48,
    KVI_WIRE_AT_EPOCH = 56,
    KVI_WIRE_AT_BODY_LEN = 64,
    KVI_WIRE_AT_COUNT = 68
};

enum kvi_wire_kind {
    KVI_WIRE_JOIN = 1,
    KVI_WIRE_JOIN_ANSWER = 2,
    KVI_WIRE_RING_ASK = 3,
    KVI_WIRE_RING = 4,
    KVI_WIRE_CHANGE = 5,
    KVI_WIRE_CHANGE_ANSWER = 6,
    KVI_WIRE_GOSSIP = 7,
    KVI_WIRE_FORWARD = 8,
    KVI_WIRE_FORWARD_ANSWER = 9,
    KVI_WIRE_APPLY = 10,
    KVI_WIRE_APPLY_ACK = 11,
    KVI_WIRE_READ = 12,
    KVI_WIRE_READ_ANSWER = 13,
    KVI_WIRE_SCAN = 14,
    KVI_WIRE_SCAN_ANSWER = 15,
    KVI_WIRE_FRAGMENT = 16,
    KVI_WIRE_FRAGMENT_ACK = 17,
    KVI_WIRE_TREE = 18,
    KVI_WIRE_TREE_ANSWER = 19,
    KVI_WIRE_DIGESTS = 20,
    KVI_WIRE_DIGESTS_ANSWER = 21,
    KVI_WIRE_PROPOSE = 22,
    KVI_WIRE_VOTE = 23,
    KVI_WIRE_COLLECT = 24,
    KVI_WIRE_COLLECT_ANSWER = 25,
    KVI_WIRE_GENERATION = 26,
    KVI_WIRE_PLAN = 27,
    KVI_WIRE_PROGRESS_ASK = 28,
    KVI_WIRE_PROGRESS = 29,
    KVI_WIRE_FEATURES = 30,
    KVI_WIRE_IDENTIFY = 31,
    KVI_WIRE_CLOCK = 32,
    KVI_WIRE_FORWARD_WITNESSED = 33,
    KVI_WIRE_FINISH = 34,
    KVI_WIRE_OFFER = 35,
    KVI_WIRE_OFFER_ANSWER = 36,
    KVI_WIRE_CLAIM = 37,
    KVI_WIRE_CLAIM_ANSWER = 38,
    KVI_WIRE_KEEP = 39,
    KVI_WIRE_KEEP_ANSWER = 40,
    KVI_WIRE_GENERATIONS = 41,
    KVI_WIRE_SESSION = 42,
    KVI_WIRE_SESSION_ANSWER = 43,
    KVI_WIRE_UNREACHED = 44,
    KVI_WIRE_FORMER = 45,
    KVI_WIRE_COMPARE = 46,
    KVI_WIRE_COMPARED = 47,
    KVI_WIRE_REGISTER = 48,
    KVI_WIRE_REGISTER_ANSWER = 49,
    KVI_WIRE_HOLDERS = 50,
    KVI_WIRE_HANDOVER = 51,
    KVI_WIRE_RING_DELTA = 52,
    KVI_WIRE_PROGRESS_VIA = 53,
    KVI_WIRE_ADOPTED = 54,
    KVI_WIRE_WATERMARKS = 55
};

#define KVI_WIRE_KINDS 56u /* the last kind + 1 */

/* Features that not every version of libkv has: the bits of a FEATURES message. A message that
 * needs a feature is sent only to nodes that have announced it. The meaning of a bit never
 * changes. */
#define KVI_FEATURE_RETURNS    (UINT64_C(1) << 0) /* without data: rejoins after its removal */
#define KVI_FEATURE_CLOCK      (UINT64_C(1) << 1) /* answers CLOCK */
/* Understands the kinds from FORWARD_WITNESSED to KEEP_ANSWER. */
#define KVI_FEATURE_WITNESSES  (UINT64_C(1) << 2)
#define KVI_FEATURE_SESSIONS   (UINT64_C(1) << 3) /* serves clients that are not members */
#define KVI_FEATURE_UNREACHED  (UINT64_C(1) << 4) /* understands UNREACHED */
#define KVI_FEATURE_MISSED     (UINT64_C(1) << 5) /* reads ring format 3; understands FORMER */
#define KVI_FEATURE_IN_MEMORY  (UINT64_C(1) << 6) /* has no disk, so it cannot return */
#define KVI_FEATURE_COMPARE    (UINT64_C(1) << 7) /* understands COMPARE */
#define KVI_FEATURE_STRONG     (UINT64_C(1) << 8) /* reads ring format 4; understands REGISTER */
/* Reads ring format 5; understands PROGRESS_VIA, ADOPTED. */
#define KVI_FEATURE_SPLIT      (UINT64_C(1) << 9)
/* Understands RING_DELTA, as all with SPLIT do. */
#define KVI_FEATURE_DELTAS     (UINT64_C(1) << 10)
#define KVI_FEATURE_ARBITER    (UINT64_C(1) << 11) /* understands an OFFER with the rule 2 */
#define KVI_FEATURE_DROP       (UINT64_C(1) << 12) /* drops keyspaces, and deletes their data */
#define KVI_FEATURE_WATERMARKS (UINT64_C(1) << 13) /* answers WATERMARKS */

/* Those of the first version with rings of more than 64 members. A later feature is never added. */
#define KVI_FEATURES_OF_LARGE_RINGS                                                           \
    (KVI_FEATURE_RETURNS | KVI_FEATURE_CLOCK | KVI_FEATURE_WITNESSES | KVI_FEATURE_SESSIONS | \
     KVI_FEATURE_UNREACHED | KVI_FEATURE_MISSED | KVI_FEATURE_COMPARE | KVI_FEATURE_STRONG |  \
     KVI_FEATURE_SPLIT | KVI_FEATURE_DELTAS)

#define KVI_FEATURES                                                                          \
    (KVI_FEATURE_RETURNS | KVI_FEATURE_CLOCK | KVI_FEATURE_WITNESSES | KVI_FEATURE_SESSIONS | \
     KVI_FEATURE_UNREACHED | KVI_FEATURE_MISSED | KVI_FEATURE_COMPARE | KVI_FEATURE_STRONG |  \
     KVI_FEATURE_SPLIT | KVI_FEATURE_DELTAS | KVI_FEATURE_ARBITER | KVI_FEATURE_DROP |        \
     KVI_FEATURE_WATERMARKS) /* those of this version */

/* Limits that writers keep and readers enforce. One object, or one batch, may fill an envelope. */
#define KVI_WIRE_ENVELOPE_MAX    (UINT32_C(128) << 20)
#define KVI_WIRE_MESSAGES_MAX    (UINT32_C(1) << 16) /* in one envelope */
#define KVI_WIRE_ITEMS_MAX       (UINT32_C(1) << 24) /* in one message */
#define KVI_WIRE_KEY_MAX         65535u
#define KVI_WIRE_VALUE_MAX       (UINT32_C(64) << 20)
#define KVI_WIRE_CONTEXT_MAX     (UINT32_C(1) << 20)
#define KVI_WIRE_DOCUMENT_MAX    (UINT32_C(16) << 20)
#define KVI_WIRE_GENERATIONS_MAX (UINT32_C(12) << 16)
#define KVI_WIRE_GOSSIP_MAX      (UINT32_C(1) << 20)
#define KVI_WIRE_NAME_MAX        255u /* of a keyspace or a zone */
#define KVI_WIRE_ADDRESS_MAX     512u
#define KVI_WIRE_CONTACT_MAX     255u /* of the addresses in SESSION and SESSION_ANSWER */
#define KVI_WIRE_DETAIL_MAX      512u
#define KVI_WIRE_SPANS_MAX       64u              /* in one TREE */
#define KVI_WIRE_SUMS_MAX        4096u            /* requested by one TREE */
#define KVI_WIRE_COLLECT_MAX     1024u            /* keys in one COLLECT */
#define KVI_WIRE_KNOWN_MAX       512u             /* bytes of the members' bits in one HOLDERS */
#define KVI_WIRE_FORMER_MAX      4096u            /* former partitions in one HOLDERS */
#define KVI_WIRE_STEPS_MAX       64u              /* in one PLAN */
#define KVI_WIRE_WITNESSES       2u               /* per write */
#define KVI_WIRE_OFFERED_MAX     64u              /* writes in one OFFER */
#define KVI_WIRE_FLOOR_MAX       (1u << 27)       /* of the floors of ballots */
#define KVI_WIRE_COUNTER_MAX     (UINT64_MAX / 2) /* of ballots: adding one cannot wrap */

#endif
