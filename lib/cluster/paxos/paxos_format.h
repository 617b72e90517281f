/*
 * The format in which a voter stores the state of a register, version 1. Numbers are little-endian,
 * varints are LEB128 in their shortest form.
 *
 *   version and flags u8, promised ballot,
 *   if ACCEPTED and not AS_PROMISED: accepted ballot,
 *   if ACCEPTED: the value, up to the end
 *
 *   ballot = counter varint (not 0), node u64
 *
 * While no proposal is in progress, the accepted ballot is the promised one: then the state has ten
 * bytes beside its value.
 */
#ifndef KVI_PAXOS_PAXOS_FORMAT_H
#define KVI_PAXOS_PAXOS_FORMAT_H

#define KVI_PAXOS_VERSION 1u /* stored in the upper four bits of the first byte */

enum {
    KVI_PAXOS_ACCEPTED = 1u << 0,
    KVI_PAXOS_AS_PROMISED = 1u << 1 /* the accepted ballot is the promised one */
};

#define KVI_PAXOS_STATE_MAX 37u /* the most bytes of an encoded state, without its value */

#endif
