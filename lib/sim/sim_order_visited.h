/*
 * The states that the search for an order of operations (sim_order.h) has visited. A state is
 * identified by the XOR of the hashes of its parts, and is never searched twice.
 */
#ifndef KVI_SIM_ORDER_VISITED_H
#define KVI_SIM_ORDER_VISITED_H

#include "sim/sim_order.h"

#define KVI_ORDER_VISITED_MIN 1024u /* the initial number of slots */

enum kvi_order_part {
    KVI_ORDER_PART_OP = 1,
    KVI_ORDER_PART_VALUE,
    KVI_ORDER_PART_CONTEXT,
    KVI_ORDER_PART_LOW,
    KVI_ORDER_PART_HIGH
};

/** Adds the hash of one part of a search state to `sum`. Uses XOR, so a second call removes the
 *  part again. */
void kvi_order_toggle(kvi_order_sum *sum, enum kvi_order_part part, uint32_t number);
/** Records the current state of the search as visited. Returns KVI_STALE if it was visited
 *  before. */
int kvi_order_visit(kvi_order *o);
/** Empties the hash table of visited search states, by replacing it with a small one. Most
 *  histories need no large table. */
int kvi_order_visited_clear(kvi_order *o);

#endif
