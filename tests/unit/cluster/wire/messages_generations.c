/* Draws the messages about tombstone generations; see messages_draw.h. */
#include "unit/cluster/wire/messages_draw.h"

kvi_wire_generations kvt_draw_generations(kvt_messages *d)
{
    kvi_wire_generations g = {.answer = below(d, 2)};

    if (g.answer)
        g.list = some(d, 0, KVI_WIRE_GENERATIONS_MAX);
    g.list.len -= g.list.len % 12;
    return g;
}

kvi_wire_holders kvt_draw_holders(kvt_messages *d)
{
    kvi_wire_holders h = {.epoch = any(d)};

    h.answer = below(d, 2) == 1;
    h.generation = any(d) % KVI_WIRE_COUNTER_MAX;
    h.known = some(d, 0, KVI_WIRE_KNOWN_MAX);
    h.former = some(d, 0, (size_t)KVI_WIRE_FORMER_MAX * KVI_WIRE_FORMER_LEN);
    h.former.len -= h.former.len % KVI_WIRE_FORMER_LEN;
    return h;
}

kvi_wire_handover kvt_draw_handover(kvt_messages *d)
{
    static const uint8_t ITEMS[][KVI_WIRE_GENERATION_LEN] = {
        {0}, {1, 2, 3, 4, 5}, {255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 127}};
    kvi_wire_handover h = {.epoch = any(d)};

    h.answer = below(d, 2) == 1;
    h.list = kvi_slice_of(ITEMS, (size_t)below(d, 4) * KVI_WIRE_GENERATION_LEN);
    return h;
}
