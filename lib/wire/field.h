/*
 * The fields that only messages have. base/field.h has the others, and the contract.
 *
 * Used inside wire only. Pure.
 */
#ifndef KVI_WIRE_FIELD_H
#define KVI_WIRE_FIELD_H

#include "base/field.h"
#include "wire/items.h"

/** Writes an error detail, truncated to KVI_WIRE_DETAIL_MAX: a person prefers that to an error
 *  without text. */
void kvi_wire_put_detail(kvi_field_writer *w, kvi_slice detail);

void kvi_wire_put_items(kvi_field_writer *w, kvi_wire_items items);
kvi_wire_items kvi_wire_get_items(kvi_field_reader *c);

/** Writes the identity of a write, as its witnesses know it. Defined in items.c, like its get
 *  function. */
void kvi_wire_put_write_id(kvi_field_writer *w, const kvi_wire_write_id *write);
kvi_wire_write_id kvi_wire_get_write_id(kvi_field_reader *c);
/** Returns the reason why it is invalid, or NULL. */
const char *kvi_wire_write_id_error(const kvi_wire_write_id *write);

#endif
