/*
 * The message that carries an envelope from or to a client through a gateway (node/gateway.h). Each
 * struct is followed by its codec, which defines its bytes (codec.h). The rules of message.h apply.
 */
#ifndef KVI_WIRE_RELAY_FORMAT_H
#define KVI_WIRE_RELAY_FORMAT_H

#include "cluster/wire/codec.h"

/* The longest name by which a gateway knows a client. The name of a TCP connection over IPv6 has 74
 * bytes. */
#define KVI_WIRE_RELAY_NAME_MAX     90u
/* The most bytes that relaying adds to an envelope between members: the header, the message's
 * length and kind, the client's name, and the short fields. */
#define KVI_WIRE_RELAY_OVERHEAD     (KVI_WIRE_HEADER_LEN + 4u + KVI_WIRE_RELAY_NAME_MAX + 10u)
#define KVI_WIRE_RELAY_ENVELOPE_MAX (UINT32_C(128) << 10)

typedef struct kvi_wire_relay {
    /* Between a client and its gateway, this is the address of the member at the other end. Between
     * the gateway and a member, it is the name by which the gateway knows the client. */
    kvi_slice address;
    uint8_t role;         /* KV_ROLE_… of the envelope's sender, as the gateway has verified it */
    bool urgent;          /* the envelope is also sent as urgent on its next hop */
    bool serves;          /* to a client: the gateway can relay to other members */
    uint32_t message_max; /* to a client: the longest envelope that the gateway relays */
    kvi_slice envelope;   /* empty: the gateway cannot reach `address` */
} kvi_wire_relay;

KVI_WIRE_CODEC kvi_wire_code_relay(kvi_wire_io io, kvi_wire_relay *m)
{
    kvi_wire_bytes(io, &m->address, KVI_WIRE_CONTACT_MAX);
    kvi_wire_u8(io, &m->role);
    kvi_wire_bool(io, &m->urgent);
    kvi_wire_bool(io, &m->serves);
    kvi_wire_varint32(io, &m->message_max);
    kvi_wire_bytes(io, &m->envelope, KVI_WIRE_RELAY_ENVELOPE_MAX);
    return kvi_wire_checks(io) && m->role > KV_ROLE_READER ? "its role is not defined" : NULL;
}

#endif
