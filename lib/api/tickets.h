/*
 * The tickets of submitted requests: issues them, and finds a request by its ticket.
 *
 * 1. The low bits of a ticket select its slot in the table. Numbers whose slot is taken are
 *    skipped, so no two tickets share a slot, also after the table has doubled.
 * 2. Tickets rise. None is 0, and none is issued twice.
 * 3. At most half of the slots are taken. So on average at most one number is skipped for a ticket.
 * 4. The table never shrinks.
 *
 * The owner synchronizes access.
 */
#ifndef KVI_API_TICKETS_H
#define KVI_API_TICKETS_H

#include "system/base/check.h"
#include "system/base/mem.h"

/** All fields are private, except that `count` may be read, and `last` may be raised to skip a
 *  number. */
typedef struct kvi_api_tickets {
    const kvi_mem *mem; /* borrowed */
    /* Each points to a ticket, in the memory of the call that holds it; NULL: free. */
    uint64_t **slots;
    size_t slot_count; /* 0 or a power of two */
    size_t count;
    uint64_t last;
} kvi_api_tickets;

void kvi_api_tickets_init(kvi_api_tickets *t, const kvi_mem *mem);
/** Frees the table. All tickets must have been removed. */
void kvi_api_tickets_deinit(kvi_api_tickets *t);

/** Doubles the table, for kvi_api_tickets_issue(). Fails with KV_ENOMEM. */
int kvi_api_tickets_grow(kvi_api_tickets *t) KVI_NODISCARD;

/** Writes a new ticket to *ticket, which must stay valid and unchanged until the ticket is removed.
 *  Fails with KV_ENOMEM. */
KVI_NODISCARD static inline int kvi_api_tickets_issue(kvi_api_tickets *t, uint64_t *ticket)
{
    int err = KVI_LIKELY(t->count < t->slot_count / 2) ? KV_OK : kvi_api_tickets_grow(t);
    uint64_t next = t->last + 1;

    if (err)
        return err;
    while (t->slots[next & (t->slot_count - 1)])
        next++;
    t->slots[next & (t->slot_count - 1)] = ticket;
    t->count++;
    *ticket = t->last = next;
    return KV_OK;
}

/** Removes a ticket, by the pointer that was passed to kvi_api_tickets_issue(). */
static inline void kvi_api_tickets_remove(kvi_api_tickets *t, const uint64_t *ticket)
{
    uint64_t **slot = &t->slots[*ticket & (t->slot_count - 1)];

    KVI_ASSERT(*slot == ticket);
    *slot = NULL;
    t->count--;
}

/** Returns the address of the field in which a request stores this ticket, or NULL if the ticket is
 *  not in the table. */
uint64_t *kvi_api_tickets_find(const kvi_api_tickets *t, uint64_t ticket);

#endif
