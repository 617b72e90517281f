/*
 * Finds the last submitted write to a key, which a later call on that key must wait for. A second
 * filter finds the last submitted read of a key. The filter works like a Bloom filter whose slots
 * hold tickets (the serial numbers of requests) instead of bits, so nothing has to be removed when
 * a write has run.
 *
 * 1. An answer is never below the ticket of the last write that may change the key. A collision
 *    only raises it.
 * 2. A slot has the low bits of a ticket, and stands for the newest ticket with these bits.
 * 3. A deleted range counts as a write of all keys that begin with the common prefix of its bounds.
 *
 * Keys are physical. The filter for reads uses the same functions, so there "write" means a read.
 * The caller must synchronize access.
 */
#ifndef KVI_API_WRITE_FILTER_H
#define KVI_API_WRITE_FILTER_H

#include "system/base/slice.h"

#define KVI_API_WRITE_FILTER_BITS     13u
#define KVI_API_WRITE_FILTER_SLOTS    (1u << KVI_API_WRITE_FILTER_BITS)
/* The filter of queued reads; only blocking writes consult it. */
#define KVI_API_READ_FILTER_BITS      11u
/** A write of more keys than this would fill the filter. So such a write is recorded as covering
 *  all keys. */
#define KVI_API_WRITE_FILTER_KEYS_MAX (KVI_API_WRITE_FILTER_SLOTS / 2)

typedef struct kvi_api_write_filter {
    uint64_t ticket; /* ticket of the newest write; raise it before adding that write's keys */
    uint64_t range_ticket; /* ticket of the newest write with a range */
    uint64_t prefix_lens;  /* bit n: a deleted range has a common prefix of n bytes */
    uint16_t *slots;       /* borrowed; the slots must initially be zero */
    unsigned bits;         /* there are 2^bits slots */
} kvi_api_write_filter;

void kvi_api_write_filter_add(kvi_api_write_filter *f, kvi_slice key);
void kvi_api_write_filter_add_range(kvi_api_write_filter *f, kvi_slice from, kvi_slice to);

/** Returns the ticket (submission number) of the last write that a get of the key must wait for.
 *  All writes up to `ran` have run. */
uint64_t kvi_api_write_filter_find(kvi_api_write_filter *f, kvi_slice key, uint64_t ran);

#endif
