/*
 * Writes the node's own records (identity/record.h) again, because the disk may have lost some. No
 * other node has these records, but this node still has their contents in memory. The records are
 * written in one batch, except those that identity/record.h exempts. If a newer version of a record
 * is being written already, the batch has that version.
 */
#include "cluster/repair/table_repair.h"

/* Collects all metadata records of this node. For a record that does not exist, writes a deletion.
 * Otherwise the next session could not tell a missing record from one lost in the damaged table. */
static int collect(kvi_table_repair *r)
{
    static const char letters[KVI_TABLE_REPAIR_RECORDS] = {
        KVI_RECORD_IDENTITY,   KVI_RECORD_RING,     KVI_RECORD_HLC,        KVI_RECORD_VOTE,
        KVI_RECORD_DIRECTORY,  KVI_RECORD_REMOVED,  KVI_RECORD_BIRTH_MARK, KVI_RECORD_LOST,
        KVI_RECORD_CLIENT,     KVI_RECORD_RESTORED, KVI_RECORD_BALLOTS,    KVI_RECORD_LINEAGE,
        KVI_RECORD_WATERMARKS, KVI_RECORD_LOSSES,   KVI_RECORD_TRAIL};
    int err = KV_OK;

    for (size_t i = 0; !err && i < KVI_TABLE_REPAIR_RECORDS; i++) {
        struct kvi_table_repair_record *record = &r->records[i];

        kvi_buf_clear(&record->bytes);
        err = r->encode_record(r->user, letters[i], &record->bytes);
        kvi_record_put_twice(&r->puts[2 * i], letters[i], kvi_buf_slice(&record->bytes),
                             record->key, record->copy_key);
    }
    return err;
}

int kvi_table_repair_write_records(kvi_table_repair *r, void (*done)(kvi_store_write *w))
{
    int err = collect(r);

    if (err)
        return err;
    r->write.puts = r->puts;
    r->write.count = 2 * KVI_TABLE_REPAIR_RECORDS;
    r->write.needed = true;
    r->write.done = done;
    r->local->effects->ops->write(r->local->effects, &r->write);
    return KV_OK;
}
