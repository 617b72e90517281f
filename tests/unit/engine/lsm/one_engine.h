/*
 * The engine `t` (fixture.h), and the usual ways to set it up and tear it down.
 *
 * Each test file that includes this has its own engine, so no other kind of file may include it.
 */
#ifndef KVT_UNIT_LSM_ONE_ENGINE_H
#define KVT_UNIT_LSM_ONE_ENGINE_H

#include "unit/engine/lsm/fixture.h"

static engine t;

/** Starts the machine with an empty disk. The test opens the engine. */
static inline void setup_closed(void)
{
    engine_begin(&t);
}

/** Also opens the engine. No background task has run yet. */
static inline void setup_open(void)
{
    setup_closed();
    engine_open(&t);
}

/** Also runs the background tasks. */
static inline void setup_idle(void)
{
    setup_open();
    engine_idle(&t);
}

static inline void teardown(void)
{
    engine_end(&t);
}

#endif
