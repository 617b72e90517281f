/*
 * Notes the highest epoch that a starting member hears of, for startup.c. Runs on the node's owner
 * thread.
 */
#include "cluster/membership/impl.h"

void kvi_startup_heard(kvi_membership *m, const kvi_wire_header *h, const char *address)
{
    const kvi_directory *d = &m->identity->directory;
    /* Compare with the epoch from before the change to a new UUID, which raised it by one. */
    uint64_t own = kvi_ring_epoch(m->ring) - d->needs_new_uuid;

    if (m->cluster->status != KVI_STATUS_CHECKING || h->from_node == m->cluster->self ||
        h->epoch <= kvi_max_u64(own, m->startup.epoch) ||
        memcmp(h->uuid, d->needs_new_uuid ? d->old_uuid : kvi_ring_uuid(m->ring), sizeof h->uuid) !=
            0)
        return;
    m->startup.epoch = h->epoch;
    m->startup.informant = h->from_node;
    memcpy(m->startup.address, address, strlen(address) + 1);
}
