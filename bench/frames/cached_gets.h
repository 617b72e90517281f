/*
 * Measures the latency of a submitted get of a cached key beside other requests. One such get is
 * due about each millisecond, whether earlier ones have ended or not. Its latency lasts from then
 * to its callback, so a late loop hides no wait. The loop is that of the game's recipe. Any
 * failure ends the process.
 */
#ifndef BENCH_FRAMES_CACHED_GETS_H
#define BENCH_FRAMES_CACHED_GETS_H

#include "../examples/recipes/game.h"
#include "common/latency.h"

enum cached_gets_load {
    BESIDE_NOTHING,
    BESIDE_LOGINS,
    BESIDE_SAVES,
    BESIDE_GAME,
    CACHED_GETS_LOADS
};

/** Runs a load on the world at path for a number of frames, and adds the latencies to out. If the
 *  mode of o is KV_THREADED, the store has its default workers, and callbacks run in the loop. */
void cached_gets_measure(game *g, const char *path, kv_options o, enum cached_gets_load load,
                         uint64_t frames, latency *out);

#endif
