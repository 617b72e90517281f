/*
 * The record of the bound of ballots; see the header for the contract.
 */
#include "cluster/node/ballot_bound.h"

#include "system/base/bytes.h"
#include "system/base/error.h"

#define RETRY_PAUSE_NS KVI_SECOND_NS

void kvi_ballot_bound_init(kvi_ballot_bound *b, kvi_identity *identity)
{
    *b = (kvi_ballot_bound){.identity = identity};
    kvi_buf_init(&b->write.bytes, identity->mem);
}

void kvi_ballot_bound_deinit(kvi_ballot_bound *b)
{
    kvi_buf_deinit(&b->write.bytes);
}

int kvi_ballot_bound_open(kvi_ballot_bound *b, kvi_lsm *lsm)
{
    kvi_cluster *c = b->identity->cluster;
    kvi_buf *bytes = &b->write.bytes;
    int err = kvi_record_read(lsm, KVI_RECORD_BALLOTS, bytes);

    if (err)
        return err == KV_ENOTFOUND ? KV_OK : err;
    if (bytes->len != KVI_RECORD_BALLOTS_LEN || bytes->data[0] != KVI_RECORD_VERSION ||
        kvi_get_u32(bytes->data + 1) > KVI_WIRE_FLOOR_MAX)
        return kvi_error_set(KV_ECORRUPT, "the record of the upper bound of ballots is corrupt");
    b->written = kvi_get_u32(bytes->data + 1);
    c->ballots.own = c->ballots.highest = c->ballots.bound = b->written;
    return KV_OK;
}

/* Called when the write of a higher ballot bound has ended. If it has failed, the old bound stays,
 * and Paxos promises above it need a sync. That is safe, but the write must be retried: a node that
 * takes over this replica's keys waits for the new bound (donor_floors.h). */
static void raised(kvi_record_write *w, int err)
{
    kvi_ballot_bound *b = w->user;
    kvi_cluster *c = b->identity->cluster;

    b->busy = false;
    if (err) {
        kvi_local_note_unwritten(b->identity->local, &b->unwritten, "ballots", kvi_error_name(err));
        b->retry_ns = c->now_ns + RETRY_PAUSE_NS;
    } else {
        c->ballots.bound = b->written;
    }
}

void kvi_ballot_bound_raise(kvi_ballot_bound *b, uint32_t bound)
{
    uint8_t bytes[KVI_RECORD_BALLOTS_LEN] = {KVI_RECORD_VERSION};
    const kvi_cluster *c = b->identity->cluster;

    if (b->busy || bound <= c->ballots.bound || c->now_ns < b->retry_ns)
        return;
    /* A failed write may have reached the disk, so never write a lower bound. */
    if (bound < b->written)
        bound = b->written;
    kvi_put_u32(bytes + 1, bound);
    if (kvi_buf_set(&b->write.bytes, bytes, sizeof bytes))
        return; /* out of memory; the next Paxos promise calls this function again */
    b->written = bound;
    b->busy = true;
    b->write.done = raised;
    b->write.user = b;
    kvi_record_begin(b->identity, KVI_RECORD_BALLOTS, &b->write);
}
