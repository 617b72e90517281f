/*
 * Creates and frees the state of decisions/, and passes events on to its files; see the header for
 * the contract.
 */
#include "cluster/decisions/impl.h"

void kvi_decisions_init(kvi_decisions *d, kvi_identity *identity, kvi_watermarks *watermarks,
                        const kvi_mover *mover, kvi_decisions_outlet outlet)
{
    *d = (kvi_decisions){.local = identity->local,
                         .cluster = identity->cluster,
                         .mem = identity->mem,
                         .identity = identity,
                         .watermarks = watermarks,
                         .mover = mover,
                         .outlet = outlet,
                         .hostage_ns = KVI_ABANDON_HOSTAGE_NS,
                         .silent_ns = KVI_ABANDON_SILENT_NS,
                         .advance_at = UINT64_MAX,
                         .check_reports_at = UINT64_MAX,
                         .gone_members_at = UINT64_MAX};
    d->reports = kvi_peers_add_part(d->local->peers, sizeof(kvi_peer_reports));
    kvi_list_init(&d->changes);
    kvi_list_init(&d->votes);
    kvi_buf_init(&d->voted, d->mem);
    kvi_propose_open(d);
}

void kvi_decisions_deinit(kvi_decisions *d)
{
    kvi_changes_close(d);
    kvi_vote_close(d);
    kvi_propose_close(d);
}

int kvi_decisions_request(kvi_decisions *d, const kvi_wire_change *change, unsigned tries)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_CHANGE, .u.change = *change};
    uint64_t voter = kvi_voters_pick(d, tries);

    if (voter == d->cluster->self)
        return kvi_changes_queue_change(d, 0, change);
    kvi_local_send(d->local, voter, &msg);
    return KV_OK;
}

void kvi_decisions_adopted(kvi_decisions *d)
{
    kvi_abandon_adopted(d);
    kvi_advance_adopted(d);
    d->missed_at = d->cluster->now_ns + KVI_MISSED_PERIOD_NS;
    /* Check the members' addresses again, because the new document may lack recent address
     * changes. */
    d->addresses_at = d->cluster->now_ns + KVI_ADDRESSES_PERIOD_NS;
}

void kvi_decisions_forget_cluster(kvi_decisions *d)
{
    kvi_buf_clear(&d->voted);
    d->proposal.foreign = true;
}
