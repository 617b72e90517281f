/*
 * Envelopes in parts. The last field of an APPLY, a READ_ANSWER or a FRAGMENT may be long. Such a
 * message can end an envelope without a copy of that field, the *tail*:
 *
 *     kvi_wire_begin(&b, &header);
 *     kvi_wire_add_head(&b, &message);
 *     kvi_wire_finish_parts(&b, &tail, 1);     then b and the tail are sent, in this order
 *
 * The parts together have exactly the bytes that kvi_wire_add() and kvi_wire_finish() write.
 *
 * The functions do no I/O, and run on any thread.
 */
#ifndef KVI_WIRE_PARTS_H
#define KVI_WIRE_PARTS_H

#include "cluster/wire/envelope.h"
#include "system/base/shared.h"

#define KVI_WIRE_TAIL_PARTS_MAX 2u

/** The long last field of a message, in a shared buffer. `bytes` is valid as long as `owner` lives.
 *  A zeroed struct means that there is no tail. */
typedef struct kvi_wire_tail {
    kvi_shared *owner;
    kvi_slice bytes;
} kvi_wire_tail;

/** Returns the objects of an APPLY or a READ_ANSWER if they are in a shared buffer. Takes no
 *  reference. */
static inline kvi_wire_tail kvi_wire_shared_tail(const kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_APPLY && m->u.apply.shared)
        return (kvi_wire_tail){m->u.apply.shared, m->u.apply.items.bytes};
    if (m->kind == KVI_WIRE_READ_ANSWER && m->u.read_answer.shared)
        return (kvi_wire_tail){m->u.read_answer.shared, m->u.read_answer.object};
    return (kvi_wire_tail){NULL, {NULL, 0}};
}

/** Lets the handler of a decoded APPLY or READ_ANSWER keep a reference to the envelope, instead of
 *  copying the objects. Does nothing unless the objects fill more than half of the envelope, so
 *  that a short message does not pin a long envelope in memory. */
void kvi_wire_lend_tail(kvi_wire_message *m, kvi_shared *envelope);

/** Like kvi_wire_add() for a message that has a tail, but leaves out the bytes of the tail.
 *  No further message may be added. It does not read the tail of a FRAGMENT. */
int kvi_wire_add_head(kvi_buf *b, const kvi_wire_message *message) KVI_NODISCARD;

/** Like kvi_wire_finish(), for b followed by the tail in up to KVI_WIRE_TAIL_PARTS_MAX parts. */
void kvi_wire_finish_parts(kvi_buf *b, const kvi_slice *tail, size_t count);

#endif
