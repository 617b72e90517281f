/*
 * Watches this node's disk, so that the node's reports can say why it delays a ring change (a
 * plan). A node whose disk has failed still answers the others, so they cannot notice that by
 * themselves.
 *
 * 1. The disk has failed if the store accepts no writes any more (KV_EIO), or if one sync has been
 *    running for KVI_OWN_DISK_HUNG_NS (KV_EUNCERTAIN).
 * 2. The voters may abandon the plan of a joining node (a newcomer) that reports an error of its
 *    store (abandon.c). The newcomer could not store the ring document that aborts the plan, and
 *    would keep acting on its old document. So before it first reports the error, the newcomer
 *    stops trusting its document (replica/answers/cut_off.h). It resumes when the error is over and
 *    no newer document waits to be written.
 * 3. The failed write of a document is reported for KVI_OWN_DISK_REFUSED_NS. Within that time, a
 *    member that has the document sends it again, and another failed write renews the error. The
 *    error must expire because it may be that no member has the document. Only the next proposal
 *    then recovers the document, and a lasting error would keep the voters from making a proposal.
 *    A newcomer's error does not expire, because the voters then propose to abandon its plan.
 */
#include "cluster/decisions/impl.h"

static int find_error(kvi_decisions *d)
{
    uint64_t sync = 0;
    int err = d->local->port->disk_state(d->local->user, &sync);

    if (sync != d->disk.sync) {
        d->disk.sync = sync;
        d->disk.sync_seen_at = d->cluster->now_ns;
    }
    if (!err && sync != 0 && d->cluster->now_ns - d->disk.sync_seen_at >= KVI_OWN_DISK_HUNG_NS)
        return KV_EUNCERTAIN;
    return err;
}

void kvi_own_disk_check(kvi_decisions *d)
{
    const kvi_ring_member *self = kvi_ring_member_of(d->cluster->ring, d->cluster->self);

    d->disk.err = find_error(d);
    d->cluster->may_be_abandoned =
        self && kvi_ring_is_newcomer(d->cluster->ring, self) &&
        (d->disk.err || d->adopt_err || (d->cluster->may_be_abandoned && d->local->next));
    if (!d->cluster->may_be_abandoned &&
        d->cluster->now_ns - d->adopt_tried_at >= KVI_OWN_DISK_REFUSED_NS)
        d->adopt_err = KV_OK;
}
