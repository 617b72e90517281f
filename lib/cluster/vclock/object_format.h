/*
 * The encoding of a stored object, format 1. Varints are LEB128 in their shortest form; longer
 * forms are rejected, so that equal objects have equal bytes.
 *
 *     object  = format u8, flags u8, then
 *       without LWW:  version vector, sibling count varint, siblings in the order of their dots
 *       with LWW:     session id u64 little-endian, birth varint, stamp varint, body
 *     version vector = entry count varint, then for each entry, sorted by actor, no duplicates:
 *                      session id u64 little-endian, birth varint, counter varint, not 0
 *     sibling = actor varint (index of its entry in the version vector), counter varint (from 1 to
 *               that of the entry), body
 *     body    = flags u8, expires varint (ms since 1970; 0: never), written varint (ms since 1970,
 *               zigzag), value length varint, value
 *
 * An object without LWW may have no sibling, and the highest bit of an LWW birth marks the
 * tombstone of an expired value (kvi_object_strip()).
 *
 * A tombstone has no value and never expires. The other bits of flags are 0, and no bytes follow
 * the last sibling. A higher object format is KV_ECORRUPT, because a store that may contain one has
 * a higher store format too.
 */
#ifndef KVI_VCLOCK_OBJECT_FORMAT_H
#define KVI_VCLOCK_OBJECT_FORMAT_H

#define KVI_OBJECT_FORMAT 1u

enum kvi_object_flag { KVI_OBJECT_LWW = 1u << 0 };

enum kvi_sibling_flag { KVI_SIBLING_TOMBSTONE = 1u << 0 };

/* Minimum number of bytes of a version vector's entry (session id, birth, counter) and of a sibling
 * (actor, counter, flags, expires, written, value length). The decoder uses them to check that a
 * count fits the remaining bytes before it allocates memory. */
#define KVI_OBJECT_ENTRY_MIN   10u
#define KVI_OBJECT_SIBLING_MIN 6u

#endif
