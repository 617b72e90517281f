/* Draws the messages of strong keyspaces; see messages_draw.h. */
#include "unit/cluster/wire/messages_draw.h"

/* Draws a ballot's counter, which is not 0. */
static uint64_t any_counter(kvt_messages *d)
{
    return kvi_min_u64(1 + any(d) / 2, KVI_WIRE_COUNTER_MAX);
}

kvi_wire_register kvt_draw_register(kvt_messages *d)
{
    kvi_wire_register r = {.id = any(d),
                           .epoch = any(d),
                           .space = any32(d),
                           .token = any(d),
                           .what = (uint8_t)(KVI_WIRE_REGISTER_READ + below(d, 3)),
                           .floor = (uint32_t)below(d, KVI_WIRE_FLOOR_MAX + 1),
                           .key = some(d, 1, KVI_WIRE_KEY_MAX)};

    if (r.what != KVI_WIRE_REGISTER_ACCEPT && below(d, 2)) {
        r.flags = KVI_WIRE_REGISTER_EXPIRED;
        r.expired_ms = any(d) >> 1;
    }
    if (r.what == KVI_WIRE_REGISTER_READ) {
        r.flags |= below(d, 2) ? KVI_WIRE_REGISTER_BRIEF : 0;
        r.flags |= below(d, 2) ? KVI_WIRE_REGISTER_BARE : 0;
        return r;
    }
    r.counter = r.what == KVI_WIRE_REGISTER_PREPARE && below(d, 2) ? 0 : any_counter(d);
    r.node = any(d);
    r.flags |= r.what == KVI_WIRE_REGISTER_PREPARE && below(d, 2) ? KVI_WIRE_REGISTER_PUTS : 0;
    if (r.what == KVI_WIRE_REGISTER_PREPARE && below(d, 2)) {
        r.flags |= KVI_WIRE_REGISTER_GUARD;
        r.rank = any(d);
        r.hold_ms = any32(d);
    }
    if (r.what == KVI_WIRE_REGISTER_ACCEPT) {
        r.flags =
            below(d, 2) ? (below(d, 2) ? KVI_WIRE_REGISTER_NEEDED : KVI_WIRE_REGISTER_AWAITED) : 0;
        r.version = some(d, 1, KVI_WIRE_ENVELOPE_MAX);
    }
    return r;
}

kvi_wire_register_answer kvt_draw_register_answer(kvt_messages *d)
{
    kvi_wire_register_answer a = {.id = any(d), .err = any_err(d), .epoch = any(d)};

    a.floor = (uint32_t)below(d, KVI_WIRE_FLOOR_MAX + 1);
    if (a.err)
        return a;
    a.counter = any_counter(d);
    a.granted = below(d, 2);
    a.restored = below(d, 2);
    a.durability = (uint8_t)any(d);
    a.seen_counter = below(d, 2) ? any_counter(d) : 0;
    a.seen_node = any(d);
    if (a.granted && a.seen_counter > 0)
        a.version = some(d, 0, KVI_WIRE_ENVELOPE_MAX);
    return a;
}
