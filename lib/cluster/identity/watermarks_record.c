/*
 * Keeps the other members' watermarks (last durable sequence numbers) across restarts of this node.
 * A new member also inherits watermarks, which are held here until it has a kvi_peer for each
 * member.
 *
 * The record: u8 version, then u64 node id, u64 session id, u64 era and u64 sequence number of each
 * member.
 */
#include "cluster/identity/watermarks.h"

#include <string.h>

#include "cluster/ring/document.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

#define ITEM_LEN 32u

/** One write of the record that stores the members' watermarks. Several may be in flight, because a
 *  tombstone collection saves the record without waiting for the previous write. */
typedef struct saving {
    kvi_watermarks *of;
    kvi_buf bytes;
    uint8_t key[KVI_RECORD_KEY_LEN], copy_key[KVI_RECORD_COPY_KEY_LEN];
    kvi_store_put puts[2];
    kvi_store_write write;
} saving;

static const uint8_t version = KVI_RECORD_VERSION;

static void give_to_peers(kvi_watermarks *w, const kvi_buf *record)
{
    for (size_t at = 1; at < record->len; at += ITEM_LEN) {
        const uint8_t *item = record->data + at;
        kvi_peer *peer = kvi_peers_find(w->local->peers, kvi_get_u64(item));

        if (peer)
            kvi_watermarks_of(w, peer)->known = (kvi_wire_watermark){
                kvi_get_u64(item + 8), kvi_get_u64(item + 16), kvi_get_u64(item + 24)};
    }
}

static int append(kvi_buf *record, uint64_t node, const kvi_wire_watermark *known)
{
    uint8_t item[ITEM_LEN];

    kvi_put_u64(item, node);
    kvi_put_u64(item + 8, known->session_id);
    kvi_put_u64(item + 16, known->era);
    kvi_put_u64(item + 24, known->seq);
    return known->seq > 0 ? kvi_buf_append(record, item, sizeof item) : KV_OK;
}

int kvi_watermarks_load(kvi_watermarks *w, kvi_lsm *lsm)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, w->local->mem);
    err = kvi_record_read(lsm, KVI_RECORD_WATERMARKS, &bytes);
    if (!err && (bytes.len % ITEM_LEN != 1 || bytes.data[0] != KVI_RECORD_VERSION))
        err = kvi_error_set(KV_ECORRUPT, "the record of other members' watermarks is corrupt");
    if (!err)
        give_to_peers(w, &bytes);
    kvi_buf_deinit(&bytes);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

int kvi_watermarks_encode(const kvi_watermarks *w, kvi_buf *out)
{
    const kvi_map *peers = &w->local->peers->map;
    int err;

    if (w->local->next && w->inherited.len > 0)
        return kvi_buf_set(out, w->inherited.data, w->inherited.len);
    err = kvi_buf_set(out, &version, 1);
    for (uint32_t i = 0; !err && i < peers->count; i++) {
        const kvi_peer *peer = kvi_map_at(peers, i)->value;

        err = append(out, peer->node, &kvi_watermarks_of(w, peer)->known);
    }
    return err;
}

void kvi_watermarks_note_inherited(kvi_watermarks *w, const kvi_wire_header *h,
                                   const kvi_wire_watermarks *m)
{
    const kvi_ring *ring = w->cluster->ring;

    if (w->local->next || (ring && memcmp(h->uuid, kvi_ring_uuid(ring), sizeof h->uuid) == 0))
        return;
    if (m->to == h->from_node) {
        memcpy(w->inherited_uuid, h->uuid, sizeof h->uuid);
        if (kvi_buf_set(&w->inherited, &version, 1))
            return;
    }
    /* If memory is short, this node learns the watermark later from the member whose watermark it
     * is. */
    if (w->inherited.len > 0 && w->inherited.len / ITEM_LEN < KVI_RING_MEMBERS_MAX &&
        memcmp(w->inherited_uuid, h->uuid, sizeof h->uuid) == 0)
        (void)!append(&w->inherited, m->to, &m->yours);
}

void kvi_watermarks_save_inherited(kvi_watermarks *w, const kvi_ring *next)
{
    if (memcmp(w->inherited_uuid, kvi_ring_uuid(next), KVI_WIRE_UUID_LEN) != 0)
        kvi_buf_clear(&w->inherited);
    if (w->inherited.len == 0)
        return;
    w->save_ns = 0;
    kvi_watermarks_save(w);
}

void kvi_watermarks_inherit(kvi_watermarks *w)
{
    give_to_peers(w, &w->inherited);
    kvi_buf_deinit(&w->inherited);
    kvi_buf_init(&w->inherited, w->local->mem);
}

static void save_later(kvi_watermarks *w)
{
    w->save_ns = kvi_min_u64(w->save_ns, w->cluster->now_ns + KVI_WATERMARKS_SAVE_NS);
}

static void synced(kvi_store_sync *s)
{
    KVI_CONTAINER_OF(s, kvi_watermarks, sync)->syncing = false;
}

static void free_saving(saving *s)
{
    kvi_buf_deinit(&s->bytes);
    kvi_mem_free(s->of->local->mem, s);
}

/* Syncs the record of the members' watermarks, unless the store has no log: there each sync would
 * flush the memtable. */
static void written(kvi_store_write *write)
{
    saving *s = KVI_CONTAINER_OF(write, saving, write);
    kvi_watermarks *w = s->of;
    if (write->err || w->syncing) {
        save_later(w);
    } else if (w->cluster->logged) {
        w->syncing = true;
        w->sync = (kvi_store_sync){.seq = write->seq, .done = synced};
        kvi_storage_sync_unnoted(w->storage, &w->sync);
    }
    free_saving(s);
}

void kvi_watermarks_save(kvi_watermarks *w)
{
    bool changed = w->save_ns != UINT64_MAX;
    saving *s;

    w->save_ns = UINT64_MAX;
    if (!changed || w->local->ephemeral)
        return;
    s = kvi_mem_zalloc(w->local->mem, 1, sizeof *s);
    if (!s) {
        save_later(w);
        return;
    }
    s->of = w;
    kvi_buf_init(&s->bytes, w->local->mem);
    if (kvi_watermarks_encode(w, &s->bytes)) {
        free_saving(s);
        save_later(w);
        return;
    }
    kvi_record_put_twice(s->puts, KVI_RECORD_WATERMARKS, kvi_buf_slice(&s->bytes), s->key,
                         s->copy_key);
    s->write = (kvi_store_write){.puts = s->puts, .count = 2, .needed = true, .done = written};
    kvi_storage_write(w->storage, &s->write);
}
