/*
 * Finds out whether the store has data, when the adoption of a ring document depends on the answer.
 * A job reads the store, and the document is then received again, like a delayed message.
 *
 * 1. The result is used only during that second delivery of the document, and only if nothing was
 *    written to the store since the job began.
 * 2. The document is dropped if the store was written meanwhile, if memory is short, or if a search
 *    is already running. The node keeps asking for admission, so it gets the document again.
 *
 * Runs on the node's owner thread, except for search_run().
 */
#include "cluster/node/impl.h"
#include "cluster/storage/job.h"
#include "system/base/error.h"

typedef struct kvi_data_search {
    kvi_storage_job job;
    kvi_buf document;
    kvi_ring *ring; /* the decoded `document` */
    enum kvi_data_kind kind;
    uint64_t seq; /* sequence number of the last write before the job */
    bool found, ended;
} kvi_data_search;

/** Returns true if the keyspaces from `first` up to, but not including, `end` have any entry, or
 *  cannot be read. */
static bool has_entries(kvi_lsm *lsm, uint32_t first, uint32_t end)
{
    uint8_t from[KVI_KEYSPACE_PREFIX_MAX], to[KVI_KEYSPACE_PREFIX_MAX];
    const kvi_lsm_bounds bounds = {{from, kvi_keyspace_put_prefix(from, first)},
                                   {to, kvi_keyspace_put_prefix(to, end)}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = kvi_lsm_iter_open(lsm, &bounds, KVI_LSM_SEQ_LATEST, &it);

    if (err)
        return true;
    err = kvi_lsm_iter_next(it, &e);
    kvi_lsm_iter_close(it);
    return err != KV_ENOTFOUND;
}

static void search_run(kvi_storage_job *job)
{
    kvi_data_search *s = KVI_CONTAINER_OF(job, kvi_data_search, job);
    kvi_lsm *lsm = job->storage->lsm;
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(s->ring, &count);

    if (s->kind == KVI_DATA_ANY) {
        s->found = has_entries(lsm, KVI_KEYSPACE_DEFAULT, KVI_KEYSPACE_TREES) ||
                   has_entries(lsm, KVI_KEYSPACE_SERIAL, KVI_KEYSPACE_SERIAL + 1) ||
                   has_entries(lsm, KVI_KEYSPACE_PLACED_NAMED, KVI_KEYSPACE_COPIES);
        return;
    }
    for (uint32_t i = 0; !s->found && i < count; i++)
        s->found = spaces[i].policy.n == 1 && has_entries(lsm, spaces[i].id, spaces[i].id + 1);
}

static void search_free(kvi_node *n)
{
    kvi_ring_free(n->data_search->ring);
    kvi_buf_deinit(&n->data_search->document);
    kvi_mem_free(n->env->mem, n->data_search);
    n->data_search = NULL;
}

static void search_back(kvi_storage_job *job)
{
    kvi_node *n = KVI_CONTAINER_OF(job->storage, kvi_node, storage);
    kvi_data_search *s = n->data_search;

    s->ended = true;
    if (!n->closing && kvi_lsm_last_seq(n->storage.lsm) == s->seq)
        kvi_adopt_encoded(&n->membership, kvi_buf_slice(&s->document));
    search_free(n);
}

static void search_begin(kvi_node *n, const kvi_ring *ring, enum kvi_data_kind kind)
{
    const kvi_mem *mem = n->env->mem;
    kvi_data_search *s = kvi_mem_zalloc(mem, 1, sizeof *s);

    if (!s)
        return;
    n->data_search = s;
    s->kind = kind;
    s->seq = kvi_lsm_last_seq(n->storage.lsm);
    kvi_buf_init(&s->document, mem);
    if (kvi_ring_encode(ring, &s->document) ||
        kvi_ring_decode(mem, kvi_buf_slice(&s->document), &s->ring))
        search_free(n);
    else
        kvi_storage_job_begin(&n->storage, &s->job, search_run, search_back);
}

int kvi_node_find_data(void *node, const kvi_ring *ring, enum kvi_data_kind kind)
{
    kvi_node *n = node;
    const kvi_data_search *s = n->data_search;

    if (s && s->ended && s->kind == kind)
        return s->found ? KV_OK : KV_ENOTFOUND;
    if (!s)
        search_begin(n, ring, kind);
    return KVI_AGAIN;
}
