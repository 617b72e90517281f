/*
 * The store `t` (fixture.h), and the usual ways to begin and end a test of it.
 *
 * Each test file that includes this has its own store, so no other kind of file may include it.
 */
#ifndef KVT_UNIT_API_ONE_STORE_H
#define KVT_UNIT_API_ONE_STORE_H

#include "unit/api/fixture.h"

static kvt_store t;

/** Opens the store with the default options. */
static inline void begin_default(void)
{
    kvt_store_start(&t, NULL);
}

/** Opens the store with the default options and the sizes of support/small_sizes.h. */
static inline void begin_small(void)
{
    kvt_machine_start(&t);
    OK(kvi_api_open("store", NULL, &t.env.os, &kvt_small_sizes, &t.db));
}

static inline void end(void)
{
    kvt_store_end(&t);
}

#endif
