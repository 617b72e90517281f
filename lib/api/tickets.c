/*
 * The tickets of submitted requests; see the header for the contract.
 */
#include "api/tickets.h"

#include "system/base/error.h"

#define SLOTS_MIN 16u

void kvi_api_tickets_init(kvi_api_tickets *t, const kvi_mem *mem)
{
    *t = (kvi_api_tickets){.mem = mem};
}

void kvi_api_tickets_deinit(kvi_api_tickets *t)
{
    KVI_ASSERT(t->count == 0);
    kvi_mem_free(t->mem, (void *)t->slots);
}

int kvi_api_tickets_grow(kvi_api_tickets *t)
{
    size_t slot_count = kvi_max_size(2 * t->slot_count, SLOTS_MIN);
    uint64_t **slots = (uint64_t **)kvi_mem_zalloc(t->mem, slot_count, sizeof *slots);

    if (!slots)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the tickets of %zu requests",
                             slot_count / 2);
    for (size_t i = 0; i < t->slot_count; i++)
        if (t->slots[i])
            slots[*t->slots[i] & (slot_count - 1)] = t->slots[i];
    kvi_mem_free(t->mem, (void *)t->slots);
    t->slots = slots;
    t->slot_count = slot_count;
    return KV_OK;
}

uint64_t *kvi_api_tickets_find(const kvi_api_tickets *t, uint64_t ticket)
{
    uint64_t *found = t->count > 0 ? t->slots[ticket & (t->slot_count - 1)] : NULL;

    return found && *found == ticket ? found : NULL;
}
