/*
 * Simulates two routing faults other than network partitions. First, large messages may not get
 * through in one direction. Second, an address may lead to another machine, as an outdated host
 * name does.
 *
 * 1. An address leads to the machine that listens there, unless it was redirected for the sender.
 * 2. Of several machines with the same address, at most one listens there. If none does, the
 *    address leads to the first.
 */
#ifndef KVI_SIM_ROUTES_H
#define KVI_SIM_ROUTES_H

#include "system/base/mem.h"

#define KVI_SIM_ADDRESS_MAX 31u
#define KVI_SIM_NOWHERE     UINT32_MAX /* instead of a machine; equals KV_SIM_NOWHERE */

/** Redirects an address, for one sender, to a machine or to none. */
typedef struct kvi_sim_redirect {
    uint32_t from, to;
    char address[KVI_SIM_ADDRESS_MAX + 1];
} kvi_sim_redirect;

typedef struct kvi_sim_routes {
    const kvi_mem *mem;
    uint32_t count; /* number of machines */
    /** [from * count + to]: largest message that gets through, in bytes; 0: no limit */
    uint32_t *longest;
    kvi_sim_redirect *leads;
    size_t lead_count, lead_cap;
} kvi_sim_routes;

/** Initializes the routes of count machines, without limits. Returns KV_OK or KV_ENOMEM. */
int kvi_sim_routes_init(kvi_sim_routes *p, const kvi_mem *mem, uint32_t count) KVI_NODISCARD;
void kvi_sim_routes_deinit(kvi_sim_routes *p);

/** Limits the size of messages in one direction. bytes 0: no limit. */
void kvi_sim_routes_limit_size(kvi_sim_routes *p, uint32_t from, uint32_t to, uint32_t bytes);
bool kvi_sim_routes_fits(const kvi_sim_routes *p, uint32_t from, uint32_t to, size_t len);

/** Redirects an address for one sender. KV_ENOMEM. */
int kvi_sim_routes_redirect(kvi_sim_routes *p, uint32_t from, const char *address, uint32_t to)
    KVI_NODISCARD;
/** Ends the redirection of the address for this sender. */
void kvi_sim_routes_end_redirect(kvi_sim_routes *p, uint32_t from, const char *address);
/** Returns the redirection of `address` for the sender `from`, or NULL if there is none. */
const kvi_sim_redirect *kvi_sim_routes_find(const kvi_sim_routes *p, uint32_t from,
                                            const char *address);

/** Removes all limits and redirections. */
void kvi_sim_routes_reset(kvi_sim_routes *p);

#endif
