/*
 * Pages of iterators in strong keyspaces; see strong.h.
 *
 * A page that was merged from the replicas tells which keys there may be: every key with a decided
 * value is on one of the replicas that were asked, because they are a majority. Each entry is then
 * replaced by the result of a get.
 */
#include "base/error.h"
#include "strong/impl.h"

typedef struct page {
    kvi_jobs *jobs;
    kvi_request *request;
    kvi_buf keys; /* the merged page */
    uint32_t count, left;
    kvi_request *gets;
} page;

static void free_page(page *p)
{
    const kvi_mem *mem = p->jobs->mem;

    for (uint32_t i = 0; i < p->count; i++) {
        kvi_buf_deinit(&p->gets[i].object);
        kvi_buf_deinit(&p->gets[i].sealed);
    }
    kvi_mem_free(mem, p->gets);
    kvi_buf_deinit(&p->keys);
    kvi_mem_free(mem, p);
}

/* Writes the entries that have a value to the request. Returns the first error. */
static int collect(const page *p)
{
    kvi_request *r = p->request;
    int err = KV_OK;

    kvi_buf_clear(&r->entries);
    r->entry_count = 0;
    for (uint32_t i = 0; i < p->count && !err; i++) {
        const kvi_request *get = &p->gets[i];
        kvi_wire_entry entry = {kvi_ring_token(p->jobs->cluster->ring, get->key), get->key,
                                kvi_buf_slice(&get->object)};

        if (get->err == KV_ENOTFOUND)
            continue;
        err = get->err ? kvi_error_set(get->err, "%s", get->detail)
                       : kvi_wire_entries_put(&r->entries, &entry);
        r->entry_count += !err;
    }
    if (err)
        r->entry_count = 0;
    return err;
}

static void finish(page *p, int err)
{
    kvi_request *r = p->request;
    kvi_jobs *jobs = p->jobs;

    r->judged = true;
    free_page(p);
    kvi_request_finish(jobs, r, err);
}

static void got(kvi_request *get)
{
    page *p = get->user;

    if (--p->left == 0)
        finish(p, collect(p));
}

static void begin_get(page *p, kvi_request *get, kvi_slice key)
{
    *get = (kvi_request){.call = KVI_REQUEST_GET,
                         .space = p->request->space,
                         .timeout_ns = p->request->timeout_ns,
                         .begun_ns = p->jobs->cluster->now_ns,
                         .key = key,
                         .done = got,
                         .user = p};
    kvi_buf_init(&get->object, p->jobs->mem);
    kvi_buf_init(&get->sealed, p->jobs->mem);
    kvi_buf_init(&get->entries, p->jobs->mem);
    kvi_buf_init(&get->resume, p->jobs->mem);
    kvi_list_init(&get->link);
}

void kvi_strong_page(kvi_strong_proposer *proposer, kvi_request *request)
{
    kvi_jobs *jobs = proposer->jobs;
    page *p = request->entry_count ? kvi_mem_zalloc(jobs->mem, 1, sizeof *p) : NULL;
    kvi_wire_items_iter it;
    kvi_wire_entry entry;

    if (p) {
        kvi_buf_init(&p->keys, jobs->mem);
        p->gets = kvi_mem_zalloc(jobs->mem, request->entry_count, sizeof *p->gets);
    }
    if (!p || !p->gets) {
        int err = request->entry_count ? KV_ENOMEM : KV_OK;

        kvi_mem_free(jobs->mem, p);
        kvi_request_finish(
            jobs, request,
            err ? kvi_error_set(err, "cannot allocate memory for a page of an iteration") : KV_OK);
        return;
    }
    p->jobs = jobs;
    p->request = request;
    p->count = p->left = request->entry_count;
    p->keys = request->entries;
    kvi_buf_init(&request->entries, p->keys.mem);
    kvi_wire_items_begin(&it, (kvi_wire_items){p->count, kvi_buf_slice(&p->keys)});
    for (uint32_t i = 0; i < p->count && kvi_wire_entries_next(&it, &entry); i++) {
        kvi_request *get = &p->gets[i];
        int err;

        begin_get(p, get, entry.key);
        err = kvi_strong_begin(proposer, get);
        if (err)
            kvi_request_finish(jobs, get, err);
    }
}
