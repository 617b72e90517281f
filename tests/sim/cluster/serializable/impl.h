/*
 * What the parts of the clients (clients.h) share.
 */
#ifndef KVT_SIM_C12_IMPL_H
#define KVT_SIM_C12_IMPL_H

#include "sim/cluster/serializable/clients.h"

#define C12_DAY_MS       INT64_C(86400000)
#define C12_SCRATCH_NAME "scratch" /* of the keyspace of C12_SCRATCH */

static inline unsigned c12_draw(c12_client *c, unsigned n)
{
    return (unsigned)kvt_rng_below(&c->all->rng, n);
}

static inline kv *c12_space_of(c12_clients *all, unsigned host, unsigned space)
{
    const c1_machine *m = c12_host(all, host);

    return space == 0 ? m->db : m->strong;
}

static inline kv *c12_store_of(const c12_client *c, unsigned slot)
{
    return slot == C12_SCRATCH ? c->scratch
                               : c12_space_of(c->all, c->event.machine, slot / C12_KEYS);
}

static inline bool c12_is_guest(const c12_clients *all, unsigned host)
{
    return host >= all->cluster->plan->machines;
}

/* --- clients.c -------------------------------------------------------------------------------- */

/** Returns the name of a key. That of C12_KEYS is above all others. */
kv_slice c12_key_name(unsigned key);
/** Returns the index of a key, or C12_KEYS. */
unsigned c12_key_named(kv_slice name);
/** Returns the number in a value, with its expiry. Anything else is a violation. */
int64_t c12_number_of(c12_clients *all, const kv_value *value);
unsigned c12_draw_slot(c12_client *c);
c12_span c12_draw_span(c12_client *c);
kv_range c12_range_of(c12_span span);
/** Returns options with a random timeout, and with the client's transaction or snapshot. */
kv_op c12_draw_op(c12_client *c);
/** Submits a request. done also gets the error of kv_submit(), without a result. */
void c12_submit(c12_client *c, kv *db, const kv_request *request, kv_done_fn *done);
/** Returns whether a fault of the plan can make any call at this host fail in this way. */
bool c12_is_explained_at(c12_clients *all, unsigned host, int err);
/** Returns whether a call has succeeded. Otherwise judges its error, and ends the operation. */
bool c12_succeeded(c12_client *c, int err);
/** Adds the client's event to the history, with the present time as its end unless it has one. */
size_t c12_record(c12_client *c);

/* --- reads.c ---------------------------------------------------------------------------------- */

void c12_get(c12_client *c);
void c12_iterate(c12_client *c);
/** Submits the next page of the client's iterator. */
void c12_read_page(c12_client *c);

/* --- writes.c --------------------------------------------------------------------------------- */

void c12_put_or_delete(c12_client *c);
void c12_write_conditionally(c12_client *c);
void c12_add(c12_client *c);
void c12_touch(c12_client *c);
/** Puts only a receipt, of about the largest size. */
void c12_put_largest(c12_client *c);
void c12_drop_scratch(c12_client *c);
void c12_delete_range(c12_client *c);
void c12_batch(c12_client *c);
/** Makes the writes of the client's transaction, and commits it. */
void c12_commit(c12_client *c);

/* --- watches.c -------------------------------------------------------------------------------- */

/** Opens the watches, and submits their requests that are due. */
void c12_watches_step(c12_clients *all);
void c12_watch_close(c12_watch *w);

#endif
