/*
 * What the parts of the clients (clients.h) share.
 */
#ifndef KVT_SIM_SERIALIZABLE_IMPL_H
#define KVT_SIM_SERIALIZABLE_IMPL_H

#include "sim/cluster/serializable/clients.h"

#define SERIAL_DAY_MS       INT64_C(86400000)
#define SERIAL_SCRATCH_NAME "scratch" /* of the keyspace of SERIAL_SCRATCH */

static inline unsigned serial_draw(serial_client *c, unsigned n)
{
    return (unsigned)kvt_rng_below(&c->all->rng, n);
}

static inline kv *serial_space_of(serial_clients *all, unsigned host, unsigned space)
{
    const swarm_machine *m = serial_host(all, host);

    return space == 0 ? m->db : m->strong;
}

static inline kv *serial_store_of(const serial_client *c, unsigned slot)
{
    return slot == SERIAL_SCRATCH ? c->scratch
                                  : serial_space_of(c->all, c->event.machine, slot / SERIAL_KEYS);
}

static inline bool serial_is_guest(const serial_clients *all, unsigned host)
{
    return host >= all->cluster->plan->machines;
}

/* --- clients.c -------------------------------------------------------------------------------- */

/** Returns the name of a key. That of SERIAL_KEYS is above all others. */
kv_slice serial_key_name(unsigned key);
/** Returns the index of a key, or SERIAL_KEYS. */
unsigned serial_key_named(kv_slice name);
/** Returns the number in a value, with its expiry. Anything else is a violation. */
int64_t serial_number_of(serial_clients *all, const kv_value *value);
unsigned serial_draw_slot(serial_client *c);
serial_span serial_draw_span(serial_client *c);
kv_range serial_range_of(serial_span span);
/** Returns options with a random timeout, and with the client's transaction or snapshot. */
kv_op serial_draw_op(serial_client *c);
/** Submits a request. done also gets the error of kv_submit(), without a result. */
void serial_submit(serial_client *c, kv *db, const kv_request *request, kv_done_fn *done);
/** Returns whether a fault of the plan can make any call at this host fail in this way. */
bool serial_is_explained_at(serial_clients *all, unsigned host, int err);
/** Returns whether a call has succeeded. Otherwise judges its error, and ends the operation. */
bool serial_succeeded(serial_client *c, int err);
/** Adds the client's event to the history, with the present time as its end unless it has one. */
size_t serial_record(serial_client *c);

/* --- reads.c ---------------------------------------------------------------------------------- */

void serial_get(serial_client *c);
void serial_iterate(serial_client *c);
/** Submits the next page of the client's iterator. */
void serial_read_page(serial_client *c);

/* --- writes.c --------------------------------------------------------------------------------- */

void serial_put_or_delete(serial_client *c);
void serial_write_conditionally(serial_client *c);
void serial_add(serial_client *c);
void serial_touch(serial_client *c);
/** Puts only a receipt, of about the largest size. */
void serial_put_largest(serial_client *c);
void serial_drop_scratch(serial_client *c);
void serial_delete_range(serial_client *c);
void serial_batch(serial_client *c);
/** Makes the writes of the client's transaction, and commits it. */
void serial_commit(serial_client *c);

/* --- watches.c -------------------------------------------------------------------------------- */

/** Opens the watches, and submits their requests that are due. */
void serial_watches_step(serial_clients *all);
void serial_watch_close(serial_watch *w);

#endif
