/*
 * Writes the node's own records (membership/identity.h) again, because the disk may have lost some.
 * No other node has them, but this one still knows their contents. It writes all of them in one
 * batch. If a newer version of a record is being written already, it writes that version.
 */
#include "base/bytes.h"
#include "node/impl.h"

static int identity(kvi_node *n, kvi_buf *out)
{
    kvi_node_identity id = n->membership.identity;
    uint8_t bytes[KVI_RECORD_IDENTITY_LEN];

    id.incarnation = kvi_gossip_highest_incarnation(n->gossip); /* possibly still being written */
    kvi_identity_encode(&id, bytes);
    return kvi_buf_set(out, bytes, sizeof bytes);
}

/* The ring document is in one of two records: a member's document is in KVI_RECORD_RING, that of a
 * client in KVI_RECORD_CLIENT. */
static int ring(const kvi_node *n, bool client, kvi_buf *out)
{
    const kvi_ring *ring = n->membership.next ? n->membership.next : n->cluster.ring;

    if (client == (kvi_ring_member_of(ring, n->membership.identity.node_id) != NULL))
        return KV_OK;
    return kvi_ring_encode(ring, out);
}

static int clock_bound(const kvi_node *n, kvi_buf *out)
{
    uint8_t bytes[KVI_RECORD_HLC_LEN] = {KVI_RECORD_VERSION};

    kvi_put_u64(bytes + 1, n->hlc_write.number);
    return n->hlc_write.number ? kvi_buf_set(out, bytes, sizeof bytes) : KV_OK;
}

static int vote(const kvi_node *n, kvi_buf *out)
{
    return kvi_buf_set(out, n->membership.voted.data, n->membership.voted.len);
}

static int origin(const kvi_node *n, kvi_buf *out)
{
    uint8_t bytes[KVI_RECORD_DIRECTORY_LEN];

    kvi_directory_encode(&n->membership.origin, bytes);
    return kvi_buf_set(out, bytes, sizeof bytes);
}

static int place(const kvi_node *n, kvi_buf *out)
{
    uint8_t bytes[KVI_RECORD_BIRTH_MARK_LEN];

    kvi_directory_encode_birth_mark(&n->membership.origin, bytes);
    return kvi_buf_set(out, bytes, sizeof bytes);
}

static int removal(const kvi_node *n, kvi_buf *out)
{
    return kvi_buf_set(out, n->membership.removed_write.bytes.data,
                       n->membership.removed_write.bytes.len);
}

static int lineage(const kvi_node *n, kvi_buf *out)
{
    uint8_t bytes[KVI_RECORD_LINEAGE_MAX];

    return kvi_buf_set(out, bytes, kvi_lineage_encode(&n->watermarks.lineage, bytes));
}

/* Collects all records. A record that does not exist is deleted, because the next session could not
 * tell it from a lost one. */
static int collect(kvi_table_repair *r)
{
    static const char letters[KVI_TABLE_REPAIR_RECORDS] = {
        KVI_RECORD_IDENTITY,      KVI_RECORD_RING,      KVI_RECORD_HLC,        KVI_RECORD_VOTE,
        KVI_RECORD_DIRECTORY,     KVI_RECORD_REMOVED,   KVI_RECORD_BIRTH_MARK, KVI_RECORD_LOST,
        KVI_RECORD_LAST_SESSIONS, KVI_RECORD_CLIENT,    KVI_RECORD_RESTORED,   KVI_RECORD_BALLOTS,
        KVI_RECORD_LINEAGE,       KVI_RECORD_WATERMARKS};
    static const uint8_t version = KVI_RECORD_VERSION;
    kvi_node *n = r->node;
    int err;

    for (size_t i = 0; i < KVI_TABLE_REPAIR_RECORDS; i++)
        kvi_buf_clear(&r->records[i].bytes);
    err = identity(n, &r->records[0].bytes);
    if (!err)
        err = ring(n, false, &r->records[1].bytes);
    if (!err)
        err = clock_bound(n, &r->records[2].bytes);
    if (!err)
        err = vote(n, &r->records[3].bytes);
    if (!err)
        err = origin(n, &r->records[4].bytes);
    if (!err)
        err = removal(n, &r->records[5].bytes);
    if (!err)
        err = place(n, &r->records[6].bytes);
    if (!err)
        err = kvi_buf_set(&r->records[7].bytes, n->membership.lost_write.bytes.data,
                          n->membership.lost_write.bytes.len);
    if (!err)
        err = kvi_last_sessions_encode(&n->membership, &r->records[8].bytes);
    if (!err)
        err = ring(n, true, &r->records[9].bytes);
    if (!err && n->cluster.restored)
        err = kvi_buf_set(&r->records[10].bytes, &version, 1);
    if (!err)
        err = kvi_buf_set(&r->records[11].bytes, n->ballot_bound.write.bytes.data,
                          n->ballot_bound.write.bytes.len);
    if (!err)
        err = lineage(n, &r->records[12].bytes);
    if (!err)
        err = kvi_watermarks_encode(&n->watermarks, &r->records[13].bytes);
    for (size_t i = 0; !err && i < KVI_TABLE_REPAIR_RECORDS; i++) {
        struct kvi_table_repair_record *record = &r->records[i];

        kvi_record_key(letters[i], record->key);
        kvi_record_copy_key(letters[i], record->copy_key);
        r->puts[2 * i] = (kvi_store_put){kvi_slice_of(record->key, sizeof record->key),
                                         kvi_buf_slice(&record->bytes), record->bytes.len == 0};
        r->puts[2 * i + 1] = r->puts[2 * i];
        r->puts[2 * i + 1].key = kvi_slice_of(record->copy_key, sizeof record->copy_key);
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
    kvi_storage_write(&r->node->storage, &r->write);
    return KV_OK;
}
