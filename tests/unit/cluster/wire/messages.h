/*
 * Messages for the tests of wire: draws valid messages of any kind from a seed, and compares two
 * messages.
 */
#ifndef KVT_UNIT_WIRE_MESSAGES_H
#define KVT_UNIT_WIRE_MESSAGES_H

#include "cluster/wire/fragment.h"
#include "support/rng.h"
#include "system/base/buf.h"

/* The bytes that slices of drawn messages point to, and a buf for their items. */
typedef struct kvt_messages {
    kvt_rng rng;
    kvi_buf items;
    uint8_t bytes[4096];
} kvt_messages;

/** mem is borrowed. */
void kvt_messages_init(kvt_messages *d, const kvi_mem *mem, uint64_t seed);
void kvt_messages_deinit(kvt_messages *d);

/** All kinds of messages. Their numbers have gaps. */
#define KVT_KIND(number, name, ...) KVI_WIRE_##name,
static const enum kvi_wire_kind KVT_KINDS[] = {KVI_WIRE_TABLE(KVT_KIND)};
#define KVT_KIND_COUNT (sizeof KVT_KINDS / sizeof *KVT_KINDS)

/** Draws a message that the encoder accepts. Valid until the next draw. The order of the draws
 *  within a message depends on the compiler, so another one may draw other messages from the same
 *  seed. */
kvi_wire_message kvt_message(kvt_messages *d, enum kvi_wire_kind kind);

bool kvt_message_same(const kvi_wire_message *a, const kvi_wire_message *b);

kvi_wire_header kvt_header(kvt_rng *rng);

/** Writes a finished envelope with only this message. A failure ends the test. */
void kvt_envelope_of(kvi_buf *b, const kvi_wire_message *m);

#endif
