/*
 * The record of the bound of stamps; see the header for the contract.
 */
#include "cluster/node/stamp_bound.h"

#include "cluster/vclock/hlc.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

void kvi_stamp_bound_init(kvi_stamp_bound *b, kvi_identity *identity)
{
    *b = (kvi_stamp_bound){.identity = identity};
    kvi_buf_init(&b->write.bytes, identity->mem);
}

void kvi_stamp_bound_deinit(kvi_stamp_bound *b)
{
    kvi_buf_deinit(&b->write.bytes);
}

int kvi_stamp_bound_open(kvi_stamp_bound *b, kvi_lsm *lsm)
{
    kvi_buf *bytes = &b->write.bytes;
    int err = kvi_record_read(lsm, KVI_RECORD_HLC, bytes);

    if (err == KV_ENOTFOUND)
        return kvi_buf_reserve(bytes, KVI_RECORD_HLC_LEN);
    if (!err && (bytes->len != KVI_RECORD_HLC_LEN || bytes->data[0] != KVI_RECORD_VERSION))
        err = kvi_error_set(KV_ECORRUPT, "the record of the bound of timestamps is corrupt");
    if (!err)
        b->identity->cluster->stamp_bound = kvi_get_u64(bytes->data + 1);
    return err;
}

static void written(kvi_record_write *w, int err)
{
    kvi_stamp_bound *b = w->user;

    b->busy = false;
    if (err)
        kvi_local_note_unwritten(b->identity->local, &b->unwritten, "clock", kvi_error_name(err));
    else
        b->identity->cluster->stamp_bound = kvi_get_u64(w->bytes.data + 1);
}

/* Returns true if the stored bound on the timestamps of removed tombstones must be rewritten. The
 * bound may lag behind the clock by KVI_HLC_DRIFT_MAX_MS, because every removed tombstone is older
 * than that. A bound that a wrong clock has put into the future is lowered once other clocks have
 * confirmed the time. */
static bool is_due(const kvi_cluster *c)
{
    int64_t ahead_ms = kvi_hlc_ms(c->stamp_bound) - c->wall_ms;

    return ahead_ms < -KVI_HLC_DRIFT_MAX_MS ||
           (ahead_ms > KVI_HLC_DRIFT_MAX_MS && kvi_cluster_time_trust(c) == KVI_TIME_CHECKED);
}

void kvi_stamp_bound_renew(kvi_stamp_bound *b)
{
    const kvi_cluster *c = b->identity->cluster;
    kvi_buf *bytes = &b->write.bytes;

    if (b->busy || !is_due(c))
        return;
    bytes->len = KVI_RECORD_HLC_LEN;
    bytes->data[0] = KVI_RECORD_VERSION;
    kvi_put_u64(bytes->data + 1, kvi_hlc_next(&(kvi_hlc){0}, c->wall_ms));
    b->busy = true;
    b->write.done = written;
    b->write.user = b;
    kvi_record_begin(b->identity, KVI_RECORD_HLC, &b->write);
}
