/*
 * Message size limits and redirected addresses; see the header.
 */
#include "sim/sim_routes.h"

#include <stdio.h>
#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"

#define LEADS_FIRST 8u

int kvi_sim_routes_init(kvi_sim_routes *p, const kvi_mem *mem, uint32_t count)
{
    *p = (kvi_sim_routes){.mem = mem, .count = count};
    p->longest = kvi_mem_zalloc(mem, (size_t)count * count, sizeof *p->longest);
    return p->longest
               ? KV_OK
               : kvi_error_set(KV_ENOMEM, "cannot allocate memory for the paths of a network");
}

void kvi_sim_routes_deinit(kvi_sim_routes *p)
{
    kvi_mem_free(p->mem, p->longest);
    kvi_mem_free(p->mem, p->leads);
}

void kvi_sim_routes_limit_size(kvi_sim_routes *p, uint32_t from, uint32_t to, uint32_t bytes)
{
    KVI_ASSERT(from < p->count && to < p->count);
    p->longest[(size_t)from * p->count + to] = bytes;
}

bool kvi_sim_routes_fits(const kvi_sim_routes *p, uint32_t from, uint32_t to, size_t len)
{
    uint32_t longest = from < p->count ? p->longest[(size_t)from * p->count + to] : 0;

    return longest == 0 || len <= longest;
}

const kvi_sim_redirect *kvi_sim_routes_find(const kvi_sim_routes *p, uint32_t from,
                                            const char *address)
{
    for (size_t i = 0; i < p->lead_count; i++)
        if (p->leads[i].from == from && strcmp(p->leads[i].address, address) == 0)
            return &p->leads[i];
    return NULL;
}

int kvi_sim_routes_redirect(kvi_sim_routes *p, uint32_t from, const char *address, uint32_t to)
{
    kvi_sim_redirect *lead;

    KVI_ASSERT(strlen(address) <= KVI_SIM_ADDRESS_MAX);
    if (p->lead_count == p->lead_cap) {
        size_t cap = p->lead_cap ? 2 * p->lead_cap : LEADS_FIRST;
        kvi_sim_redirect *more = kvi_mem_resize(p->mem, p->leads, cap * sizeof *more);

        if (!more)
            return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the route to \"%s\"",
                                 address);
        p->leads = more;
        p->lead_cap = cap;
    }
    kvi_sim_routes_end_redirect(p, from, address);
    lead = &p->leads[p->lead_count++];
    *lead = (kvi_sim_redirect){.from = from, .to = to};
    (void)snprintf(lead->address, sizeof lead->address, "%s", address);
    return KV_OK;
}

void kvi_sim_routes_end_redirect(kvi_sim_routes *p, uint32_t from, const char *address)
{
    const kvi_sim_redirect *found = kvi_sim_routes_find(p, from, address);

    if (found)
        p->leads[found - p->leads] = p->leads[--p->lead_count];
}

void kvi_sim_routes_reset(kvi_sim_routes *p)
{
    memset(p->longest, 0, (size_t)p->count * p->count * sizeof *p->longest);
    p->lead_count = 0;
}
