/*
 * The queue of expired values of strong keyspaces; see the header for the contract.
 */
#include "cluster/tombstones/expiry.h"

typedef struct expired_key {
    kvi_list link;
    kvi_expiry *expiry;
    size_t bytes;
    kvi_refresh refresh;
    uint8_t key[];
} expired_key;

void kvi_expiry_init(kvi_expiry *x, kvi_replica *r)
{
    *x = (kvi_expiry){.replica = r};
    kvi_list_init(&x->waiting);
}

/* Starts as many tombstone proposals (refreshes) as the limits allow. While the node closes, each
 * start fails and drops its key, so the queue is empty when the last proposal has ended. */
static void start_refreshes(kvi_expiry *x)
{
    kvi_replica_proposer *proposer = &x->replica->proposer;

    while (kvi_expiry_is_behind(x) && x->refreshes < KVI_EXPIRY_REFRESHES_MAX &&
           x->bytes < KVI_EXPIRY_BYTES_MAX) {
        expired_key *k = KVI_LIST_FIRST(&x->waiting, expired_key, link);

        kvi_list_remove(&k->link);
        if (proposer->refresh(proposer->user, &k->refresh)) {
            kvi_mem_free(x->replica->mem, k);
            continue;
        }
        x->refreshes++;
        x->bytes += k->bytes;
    }
}

static void refreshed(kvi_refresh *refresh)
{
    expired_key *k = KVI_CONTAINER_OF(refresh, expired_key, refresh);
    kvi_expiry *x = k->expiry;

    x->refreshes--;
    x->bytes -= k->bytes;
    kvi_mem_free(x->replica->mem, k);
    start_refreshes(x);
}

void kvi_expiry_add(kvi_expiry *x, uint32_t space, kvi_slice key, size_t bytes)
{
    expired_key *k = kvi_mem_alloc(x->replica->mem, sizeof *k + key.len);

    if (!k)
        return; /* the next scan finds the key again */
    k->expiry = x;
    k->bytes = bytes;
    k->refresh =
        (kvi_refresh){.space = space, .key = kvi_slice_of(k->key, key.len), .done = refreshed};
    memcpy(k->key, key.data, key.len);
    kvi_list_push_back(&x->waiting, &k->link);
    start_refreshes(x);
}
