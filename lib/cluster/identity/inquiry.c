/*
 * Inquiries; see the header for the contract.
 */
#include "cluster/identity/inquiry.h"

#include <string.h>

#include "system/base/hash.h"

/** Returns the made-up node and session id, never 0, under which this node asks which members are
 *  alive. A request with tag t uses this id + t. */
static uint64_t first_id(const kvi_peers *p)
{
    return (kvi_mix64(p->header.from_session_id) >> 1) + 1;
}

void kvi_inquiry_send(kvi_peers *p, const uint8_t *uuid, const char *own, const char *address,
                      unsigned tag)
{
    const kvi_wire_message msg = {
        .kind = KVI_WIRE_SESSION,
        .u.session = {.address = {own, strlen(own)}, .ask = true, .next = 1}};
    /* The epoch is the highest possible, so that no receiver answers with its ring document. */
    kvi_wire_header h = {
        .from_node = first_id(p) + tag, .from_session_id = first_id(p) + tag, .epoch = UINT64_MAX};

    memcpy(h.uuid, uuid, sizeof h.uuid);
    kvi_peers_send_as(p, &h, address, 0, &msg);
}

bool kvi_inquiry_is_answer(const kvi_peers *p, const kvi_wire_header *h, unsigned *tag)
{
    if (h->to_session_id < first_id(p) || h->to_session_id - first_id(p) > KVI_INQUIRY_NO_SEED)
        return false;
    *tag = (unsigned)(h->to_session_id - first_id(p));
    return true;
}

bool kvi_inquiry_list(kvi_wire_reader messages, kvi_wire_items *out)
{
    kvi_wire_message m;

    *out = (kvi_wire_items){0};
    while (kvi_wire_next(&messages, &m) == KV_OK) {
        if (m.kind == KVI_WIRE_SESSION_ANSWER)
            *out = m.u.session_answer.items;
        if (m.kind == KVI_WIRE_SESSION_ANSWER || m.kind == KVI_WIRE_FRAGMENT)
            return true;
    }
    return false;
}
