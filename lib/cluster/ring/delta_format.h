/*
 * The format of a delta: how to make the bytes of a ring document (ring_format.h) from an earlier
 * document, its base. A delta is a sequence of instructions, each of which appends to the result.
 * All numbers after the first byte are varints.
 *
 *   0 LITERAL  length, then as many bytes
 *   1 COPY     offset, length: bytes of the encoded base
 *   2 OWNERS   source (0: the base, 1: its target), number of places, bytes of an owner (1, 2),
 *              runs, 0, exceptions, 0
 *
 *   run       = count, first index of a member in the source, its index in the result
 *   exception = distance from the previous exception (for the first: place + 1), owner
 *
 * OWNERS appends a table of owners. By default each place has the same owner as in the source,
 * whose table is repeated if it is shorter; the exceptions override that. The runs map the members'
 * indexes from the source to the result; an index in no run becomes 0.
 *
 * The result ends with the checksum of the document, which shows that the base was the right one. A
 * delta does not depend on how partitions are assigned to members (assign.c).
 */
#ifndef KVI_RING_DELTA_FORMAT_H
#define KVI_RING_DELTA_FORMAT_H

#include "system/base/base.h"

enum { KVI_DELTA_LITERAL = 0, KVI_DELTA_COPY = 1, KVI_DELTA_OWNERS = 2 };

/* Most bytes of a document that a delta produces. */
#define KVI_DELTA_RESULT_MAX (UINT32_C(16) << 20)

#endif
