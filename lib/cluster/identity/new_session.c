/*
 * The records of a new session; see the header for the contract.
 */
#include "cluster/identity/new_session.h"

#include "cluster/identity/backup.h"
#include "cluster/identity/lineage.h"

/* Number of metadata records that get a second copy when a store of release 0.1.0a is upgraded. */
#define UPGRADED 4u

static const uint8_t version_only[1] = {KVI_RECORD_VERSION};

static int write_batch(kvi_new_session *s, const kvi_record_batch *b)
{
    kvi_lsm_write w = {.ops = b->ops, .count = b->count, .needed = true};
    int err = s->write(s->user, &w);

    s->last_seq = w.last_seq;
    return err;
}

/** Records the last sequence number of the previous session. If that session ran without a
 *  write-ahead log and crashed, it may have lost votes, so the store is marked as restored. */
static int continue_lineage(kvi_new_session *s, const kvi_node_identity *id)
{
    uint8_t bytes[KVI_RECORD_LINEAGE_MAX];
    kvi_record_batch b = {0};
    kvi_lineage l;
    bool forgot;
    int err = kvi_lineage_read(s->lsm, s->env->mem, &l);

    if (err)
        return err;
    forgot = l.unlogged && l.node_id == id->node_id;
    kvi_lineage_begin(&l, id, kvi_lsm_last_seq(s->lsm), s->options.restored);
    l.unlogged = s->unlogged;
    kvi_record_batch_add(&b, KVI_RECORD_LINEAGE,
                         kvi_slice_of(bytes, kvi_lineage_encode(&l, bytes)));
    if (forgot)
        kvi_record_batch_add(&b, KVI_RECORD_RESTORED, kvi_slice_of(version_only, 1));
    return write_batch(s, &b);
}

static int note_backup(kvi_new_session *s, uint64_t node_id, const kvi_directory *directory)
{
    const kvi_backup_options ask = {s->options.address, s->new_cluster, node_id, directory};
    uint8_t record[KVI_RECORD_BACKUP_LEN];
    kvi_record_batch b = {0};
    kvi_buf ring;
    int err;

    kvi_buf_init(&ring, s->env->mem);
    err = kvi_backup_encode(s->lsm, s->env->mem, &ask, record, &ring);
    if (!err) {
        kvi_record_batch_add(&b, KVI_RECORD_BACKUP, kvi_slice_of(record, sizeof record));
        if (ring.len > 0)
            kvi_record_batch_add(&b, KVI_RECORD_RING, kvi_buf_slice(&ring));
        err = write_batch(s, &b);
    }
    if (!err && ring.len > 0)
        kvi_os_log(s->env, KV_LOG_WARN, "copy-is-another-cluster",
                   kvi_log_text("why", "it was opened with KV_NEW_CLUSTER"));
    kvi_buf_deinit(&ring);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/** Writes the batch with the identity record. A store of release 0.1.0a has no second copies of its
 *  metadata records. This function adds them, because once the identity record has a copy, every
 *  record must have one. If `removed` is set, the batch deletes KVI_RECORD_REMOVED, which therefore
 *  gets no copy. */
static int write_with_missing_copies(kvi_new_session *s, kvi_record_batch *b, bool removed)
{
    static const char letters[UPGRADED] = {KVI_RECORD_RING, KVI_RECORD_HLC, KVI_RECORD_VOTE,
                                           KVI_RECORD_REMOVED};
    kvi_buf values[UPGRADED];
    size_t missing;
    int err = KV_OK;

    for (size_t i = 0; i < UPGRADED; i++)
        kvi_buf_init(&values[i], s->env->mem);
    missing = kvi_record_has_copies(s->lsm, &values[0]) ? 0 : UPGRADED - (removed ? 1 : 0);
    for (size_t i = 0; !err && i < missing; i++) {
        err = kvi_record_read(s->lsm, letters[i], &values[i]);
        if (!err)
            kvi_record_batch_add_copy(b, letters[i], kvi_buf_slice(&values[i]));
        else if (err == KV_ENOTFOUND)
            err = KV_OK;
    }
    if (!err)
        err = write_batch(s, b);
    for (size_t i = 0; i < UPGRADED; i++)
        kvi_buf_deinit(&values[i]);
    return err;
}

int kvi_new_session_write(kvi_new_session *s, kvi_node_identity *id, kvi_directory *directory)
{
    uint8_t identity[KVI_RECORD_IDENTITY_LEN], origin[KVI_RECORD_DIRECTORY_LEN];
    uint8_t birth_mark[KVI_RECORD_BIRTH_MARK_LEN];
    const uint64_t old_id = id->node_id;
    kvi_record_batch b = {0};
    int err = kvi_directory_check(s->lsm, s->env, &s->options, id, directory);

    if (!err)
        err = continue_lineage(s, id);
    if (!err && s->options.restored && s->options.address)
        err = note_backup(s, id->node_id, directory);
    if (err)
        return err;
    kvi_identity_encode(id, identity);
    kvi_directory_encode(directory, origin);
    kvi_directory_encode_birth_mark(directory, birth_mark);
    kvi_record_batch_add(&b, KVI_RECORD_IDENTITY, kvi_slice_of(identity, sizeof identity));
    kvi_record_batch_add(&b, KVI_RECORD_DIRECTORY, kvi_slice_of(origin, sizeof origin));
    kvi_record_batch_add(&b, KVI_RECORD_BIRTH_MARK, kvi_slice_of(birth_mark, sizeof birth_mark));
    /* A new node id was never removed from the cluster, so delete the record of a removal. An empty
     * value does that. */
    if (id->node_id != old_id)
        kvi_record_batch_add(&b, KVI_RECORD_REMOVED, kvi_slice_of(NULL, 0));
    if (s->options.restored)
        kvi_record_batch_add(&b, KVI_RECORD_RESTORED, kvi_slice_of(version_only, 1));
    return write_with_missing_copies(s, &b, id->node_id != old_id);
}
