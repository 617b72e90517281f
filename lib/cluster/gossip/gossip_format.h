/*
 * The format of a gossip message, version 1. Fixed-width numbers are little-endian.
 *
 *   message = format u8, kind u8, zero u16, sequence u32, subject u64, heartbeat u64,
 *             record (of the sender), sums count u16, sums (u32 each),
 *             beats count u16, beats, records count u16, records,
 *             checksum u64 (XXH3-64 of all before, seed KVI_GOSSIP_CHECK_SEED)
 *   record  = node u64, session id u64, incarnation varint, state u8,
 *             if suspect: the suspecting node u64, address length u8, address
 *   beat    = node u64, heartbeat varint
 *
 * The heartbeat counts the messages that the sender has sent in its session. The subject is the
 * node that a message is about: the receiver of a ping (0: any node at the address), the node whose
 * pong this is, or the node that a relay is asked to ping. An answer repeats the sequence number of
 * its request.
 *
 * The sums are a digest of all records that a node has: the members are divided into 2^k parts by
 * mix64(node) mod 2^k. The sum of a part is the total of the hashes of its records. Equal sums mean
 * equal records.
 */
#ifndef KVI_GOSSIP_GOSSIP_FORMAT_H
#define KVI_GOSSIP_GOSSIP_FORMAT_H

#include "system/base/base.h"

#define KVI_GOSSIP_FORMAT     1u
#define KVI_GOSSIP_CHECK_SEED UINT64_C(0x706973736f67766b)
#define KVI_GOSSIP_SUMS_MAX   128u /* a power of two */
#define KVI_GOSSIP_BEATS_MAX  64u
#define KVI_GOSSIP_COUNT_LEN  2u
#define KVI_GOSSIP_CHECK_LEN  8u
#define KVI_GOSSIP_SUM_LEN    4u

enum kvi_gossip_kind {
    KVI_GOSSIP_PING = 1,
    KVI_GOSSIP_PONG = 2,
    /* Asks the receiver to ping the node that the message names as its subject. */
    KVI_GOSSIP_PING_REQUEST = 3,
    KVI_GOSSIP_NACK = 4,        /* from a relay: the subject has not answered yet. It shows that
                                    the relay itself is reachable */
    KVI_GOSSIP_SYNC = 5,        /* carries a digest of the sender's records, for a comparison */
    KVI_GOSSIP_SYNC_ANSWER = 6, /* the records that differ, and the answering node's digest */
    KVI_GOSSIP_TELL = 7         /* carries records, and needs no answer */
};

enum {
    KVI_GOSSIP_AT_FORMAT = 0,
    KVI_GOSSIP_AT_KIND = 1,
    KVI_GOSSIP_AT_ZERO = 2,
    KVI_GOSSIP_AT_SEQ = 4,
    KVI_GOSSIP_AT_SUBJECT = 8,
    KVI_GOSSIP_AT_HEARTBEAT = 16,
    KVI_GOSSIP_HEADER_LEN = 24
};

/* Length of the shortest record, and of the longest one with its address. */
#define KVI_GOSSIP_RECORD_MIN 19u
#define KVI_GOSSIP_RECORD_MAX (8u + 8u + 5u + 1u + 8u + 1u + 255u)
#define KVI_GOSSIP_BEAT_MAX   18u

#endif
