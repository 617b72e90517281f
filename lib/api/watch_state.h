/*
 * The state of watches inside the struct of a store (store.h). Its functions are in watch.h.
 */
#ifndef KVI_API_WATCH_STATE_H
#define KVI_API_WATCH_STATE_H

#include "watch/rounds.h"

/* Parts of the memory budget. */
#define KVI_API_WATCH_DIVISOR           16u /* the default of kv_watch_options.memory */
#define KVI_API_WATCHES_DIVISOR         4u  /* all watches with their known keys */
#define KVI_API_WATCHES_CHANGED_DIVISOR 16u /* all changed keys */

typedef struct kvi_api_watches {
    kvi_watch_memory memory;
} kvi_api_watches;

/** seed: a secret of the store. */
static inline void kvi_api_watches_init(kvi_api_watches *ws, const kvi_mem *mem, kvi_budget *budget,
                                        uint64_t seed)
{
    kvi_watch_pool_init(&ws->memory.kept, mem, budget, budget->limit / KVI_API_WATCHES_DIVISOR);
    kvi_watch_pool_init(&ws->memory.changed, mem, budget,
                        budget->limit / KVI_API_WATCHES_CHANGED_DIVISOR);
    ws->memory.seed = seed;
}

#endif
