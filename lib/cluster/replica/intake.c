/*
 * Gathers pages into batches, and merges into the store, one by one, the objects that could not be
 * ingested as tables; see the header for the contract.
 */
#include "cluster/replica/intake.h"

#include "cluster/replica/register_copy.h"
#include "cluster/replica/replica.h"
#include "system/base/check.h"
#include "system/base/error.h"

typedef struct piece {
    kvi_intake *intake;
    kvi_intake_page *page;
    kvi_object incoming; /* borrows from the page */
    kvi_update update;
} piece;

static void begin_batch_if_due(kvi_intake *in);

/* --- the end of a batch ----------------------------------------------------------------------- */

static void batch_synced(kvi_store_sync *y)
{
    kvi_intake *in = KVI_CONTAINER_OF(y, kvi_intake, sync);
    int err = in->err ? in->err : y->err;

    if (err == KV_ECANCELED)
        in->replica->closing = true;
    while (!kvi_list_empty(&in->batch)) {
        kvi_intake_page *page = KVI_LIST_FIRST(&in->batch, kvi_intake_page, link);

        kvi_list_remove(&page->link);
        page->err = err;
        page->done(page);
    }
    in->busy = false;
    begin_batch_if_due(in);
}

/* Syncs even if nothing was written, because the stored objects may not be durable yet. */
static void end_batch(kvi_intake *in)
{
    kvi_replica *r = in->replica;

    kvi_intake_end_ingest(in);
    in->sync.seq = r->cluster->logged && !in->err ? r->updates->last_seq : 0;
    in->sync.done = batch_synced;
    r->effects->ops->sync(r->effects, &in->sync);
}

/* --- merging ---------------------------------------------------------------------------------- */

static void merge_some(kvi_intake *in);

static void free_piece(piece *p)
{
    const kvi_mem *mem = p->intake->replica->mem;

    p->intake->updates--;
    kvi_update_release(&p->update, mem);
    kvi_object_deinit(&p->incoming);
    kvi_mem_free(mem, p);
}

static int piece_decide(kvi_update *u)
{
    piece *p = u->user;
    kvi_replica *r = p->intake->replica;
    unsigned merged = 0;
    int err;

    if (kvi_cluster_is_strong(r->cluster, u->items[0].space))
        return kvi_register_copy(r, u->token, &u->items[0], &p->incoming);
    err = kvi_object_merge(&u->items[0].object, &p->incoming, &merged);
    u->items[0].changed = !err && (merged & KVI_MERGE_GAINED) != 0;
    return err;
}

static void piece_done(kvi_update *u, int err)
{
    piece *p = u->user;
    kvi_intake *in = p->intake;

    if (err) {
        p->page->failed++;
    } else if (u->items[0].changed) {
        p->page->received++;
        p->page->bytes += u->items[0].bytes.len;
    }
    if (!in->err &&
        (err == KV_ECANCELED || err == KV_EIO || err == KV_ENOSPC || err == KV_EUNAVAILABLE))
        in->err = err;
    free_piece(p);
    merge_some(in);
}

static int begin_piece(kvi_intake *in, kvi_intake_page *page, const kvi_wire_entry *entry)
{
    kvi_replica *r = in->replica;
    piece *p = kvi_mem_zalloc(r->mem, 1, sizeof *p);
    int err;

    if (!p)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an incoming object");
    p->intake = in;
    p->page = page;
    in->updates++;
    kvi_object_init(&p->incoming, r->mem);
    err = kvi_replica_decode(r, &p->incoming, entry->object);
    if (!err)
        err = kvi_update_init(&p->update, r->mem, 1);
    if (err) {
        free_piece(p);
        return err;
    }
    p->update.token = entry->token;
    p->update.generation = page->generation;
    p->update.durability = KV_MEMORY; /* the batch is synced as a whole */
    p->update.items[0].space = page->space;
    p->update.items[0].key = entry->key;
    p->update.decide = piece_decide;
    p->update.done = piece_done;
    p->update.user = p;
    kvi_update_begin(r->updates, &p->update);
    return KV_OK;
}

static void merge_some(kvi_intake *in)
{
    const kvi_lsm_ingest_entry *offered;
    kvi_wire_entry entry;

    while (!in->ingested_all && in->updates < KVI_INTAKE_UPDATES &&
           kvi_intake_next(in, &in->next, &entry, &offered))
        if (!offered || !offered->taken)
            in->next.page->failed += in->err || begin_piece(in, in->next.page, &entry) != KV_OK;
    if (in->updates == 0)
        end_batch(in);
}

/* --- batches ---------------------------------------------------------------------------------- */

static bool fill_a_batch(const kvi_intake *in, uint64_t bytes, uint64_t objects)
{
    return bytes >= in->batch_bytes || objects >= KVI_INTAKE_BATCH_OBJECTS;
}

static void begin_batch_if_due(kvi_intake *in)
{
    uint64_t bytes = 0, objects = 0;

    if (in->busy || kvi_list_empty(&in->waiting) ||
        (!in->pushed && !fill_a_batch(in, in->waiting_bytes, in->waiting_objects)))
        return;
    do {
        kvi_intake_page *page = KVI_LIST_FIRST(&in->waiting, kvi_intake_page, link);

        kvi_list_remove(&page->link);
        kvi_list_push_back(&in->batch, &page->link);
        bytes += page->items.bytes.len;
        objects += page->items.count;
    } while (!kvi_list_empty(&in->waiting) && !fill_a_batch(in, bytes, objects));
    in->waiting_bytes -= bytes;
    in->waiting_objects -= objects;
    in->pushed = in->pushed && !kvi_list_empty(&in->waiting);
    in->busy = true;
    in->err = KV_OK;
    in->ingested_all = false;
    in->next = (kvi_intake_cursor){.page = NULL};
    in->resume = merge_some;
    /* Ingest only with a write-ahead log: without a log, each sync before and after an ingestion
     * would be a memtable flush. */
    if (in->replica->cluster->logged && in->ingest_bytes > 0 && bytes >= in->ingest_bytes)
        kvi_intake_ingest(in);
    else
        merge_some(in);
}

static void measure_page(kvi_intake_page *page)
{
    kvi_wire_items_iter it;
    kvi_wire_entry entry;

    page->token_first = page->token_last = page->key_bytes = 0;
    kvi_wire_items_begin(&it, page->items);
    for (bool first = true; kvi_wire_entries_next(&it, &entry); first = false) {
        page->token_first = first ? entry.token : page->token_first;
        page->token_last = entry.token;
        page->key_bytes += entry.key.len;
    }
}

static bool begins_after(const kvi_intake_page *a, const kvi_intake_page *b)
{
    return a->space != b->space ? a->space > b->space : a->token_first > b->token_first;
}

void kvi_intake_add(kvi_intake *in, kvi_intake_page *page)
{
    kvi_list *before = &in->waiting;

    page->err = KV_OK;
    page->received = page->bytes = page->failed = 0;
    measure_page(page);
    while (before->prev != &in->waiting &&
           begins_after(KVI_CONTAINER_OF(before->prev, kvi_intake_page, link), page))
        before = before->prev;
    kvi_list_push_back(before, &page->link);
    in->waiting_bytes += page->items.bytes.len;
    in->waiting_objects += page->items.count;
    begin_batch_if_due(in);
}

void kvi_intake_push(kvi_intake *in)
{
    in->pushed = !kvi_list_empty(&in->waiting);
    begin_batch_if_due(in);
}
