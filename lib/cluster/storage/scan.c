/*
 * Scans: reads pages of entries in key order, on the executor. An iterator exists only during one
 * job.
 */
#include "cluster/storage/job.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define PAGES_AT_ONCE 4u
/* While writers are throttled, a scan pauses after each page for this many times as long as it took
 * to read the page. */
#define PAUSE_FACTOR  3u
#define PAUSE_MAX_NS  (3 * KVI_SECOND_NS)
#define SLOW_SYNC_NS  (500 * KVI_MS_NS)

typedef struct scan_job {
    kvi_storage_job base;
    kvi_store_scan *scan;
} scan_job;

static int append_piece(kvi_buf *out, kvi_slice piece)
{
    uint8_t len[KVI_VARINT64_MAX];
    int err = kvi_buf_append(out, len, (size_t)(kvi_put_varint(len, piece.len) - len));

    return err ? err : kvi_buf_append(out, piece.data, piece.len);
}

/* Appends an entry to the page. KVI_AGAIN: the page is full, and there is more. */
static int append_entry(kvi_store_scan *c, kvi_slice key, kvi_slice value)
{
    size_t before = c->entries->len;
    int err;

    if (c->count == c->limit || (c->count > 0 && before + key.len + value.len > c->bytes_max)) {
        c->more = true;
        return KVI_AGAIN;
    }
    err = append_piece(c->entries, key);
    if (!err)
        err = append_piece(c->entries, value);
    if (err)
        c->entries->len = before;
    else
        c->count++;
    return err;
}

static int fill(kvi_store_scan *c, kvi_lsm_iter *it)
{
    kvi_lsm_entry e;
    int err = KV_OK;

    while (!err && !(err = kvi_lsm_iter_next(it, &e)))
        err = append_entry(c, e.key, e.value);
    return err == KV_ENOTFOUND || err == KVI_AGAIN ? KV_OK : err;
}

static int visit_all(kvi_store_scan *c, kvi_lsm_iter *it)
{
    kvi_lsm_entry e;
    int err = KV_OK;

    while (!err && !(err = c->reverse ? kvi_lsm_iter_prev(it, &e) : kvi_lsm_iter_next(it, &e))) {
        kvi_slice skip_to = {NULL, 0};

        err = c->visit(c, e.key, e.value, &skip_to);
        if (!err && skip_to.len > 0)
            err = kvi_lsm_iter_seek(it, skip_to);
    }
    return err == KV_ENOTFOUND || err == KVI_AGAIN ? KV_OK : err;
}

/* Fills the page with the entries that can be read. The iterator skips damaged entries, so it may
 * return a version that is older than a lost one. Therefore each key is also read by itself, which
 * fails if its newest version is lost. */
static int fill_around(kvi_store_scan *c, kvi_lsm *lsm, const kvi_lsm_bounds *bounds,
                       kvi_buf *value)
{
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = kvi_lsm_iter_open_around(lsm, bounds, &it);

    if (err)
        return err;
    kvi_buf_clear(c->entries);
    c->count = 0;
    c->holes = true;
    while (!err && !(err = kvi_lsm_iter_next(it, &e))) {
        err = kvi_storage_get(lsm, e.key, false, value);
        if (!err)
            err = append_entry(c, e.key, kvi_buf_slice(value));
        else if (err == KV_ECORRUPT || err == KV_ENOTFOUND)
            err = KV_OK;
    }
    kvi_lsm_iter_close(it);
    return err == KV_ENOTFOUND || err == KVI_AGAIN ? KV_OK : err;
}

static void scan_run(kvi_storage_job *job)
{
    kvi_store_scan *c = KVI_CONTAINER_OF(job, scan_job, base)->scan;
    kvi_lsm_bounds bounds = {c->from, c->to};
    uint64_t seq = c->at ? c->at->seq : KVI_LSM_SEQ_LATEST;
    kvi_lsm_iter *it;
    kvi_buf value;

    c->err = c->one_pass ? kvi_lsm_iter_open_one_pass(job->storage->lsm, &bounds, seq, &it)
                         : kvi_lsm_iter_open(job->storage->lsm, &bounds, seq, &it);
    if (!c->err) {
        c->unsynced = kvi_lsm_unsynced(job->storage->lsm, 0, seq);
        c->err = c->visit ? visit_all(c, it) : fill(c, it);
        kvi_lsm_iter_close(it);
    }
    if (c->err != KV_ECORRUPT || !c->around)
        return;
    KVI_ASSERT(!c->at);
    kvi_buf_init(&value, job->storage->env->mem);
    c->err = fill_around(c, job->storage->lsm, &bounds, &value);
    kvi_buf_deinit(&value);
}

static void scan_back(kvi_storage_job *job)
{
    scan_job *j = KVI_CONTAINER_OF(job, scan_job, base);
    kvi_storage *s = job->storage;

    kvi_list_push_back(&s->scans, &j->scan->link);
    kvi_mem_free(s->env->mem, j);
}

void kvi_storage_note_throttling(kvi_storage *s)
{
    s->throttled_until_ns = kvi_os_mono_ns(s->env->clock) + 2 * PAUSE_MAX_NS;
}

/** Returns true if the engine or a slow sync delays writers, or has done so recently. The engine
 *  lifts its limit briefly after each flush, and sets none if scans leave no time for writes. */
static bool is_throttled(kvi_storage *s, uint64_t now_ns)
{
    if (kvi_lsm_throttle_rate(s->lsm) > 0 || kvi_storage_sync_wait_ns(s, now_ns) >= SLOW_SYNC_NS)
        kvi_storage_note_throttling(s);
    return now_ns < s->throttled_until_ns;
}

void kvi_storage_submit_pages(kvi_storage *s)
{
    uint64_t now_ns = kvi_os_mono_ns(s->env->clock);
    uint32_t most;

    if (now_ns < s->pages_resume_ns && !s->closing)
        return;
    s->pages_resume_ns = 0;
    most = s->writing || is_throttled(s, now_ns) ? 1 : PAGES_AT_ONCE;
    while (!kvi_list_empty(&s->page_queue) && s->pages < most) {
        kvi_storage_job *job = KVI_LIST_FIRST(&s->page_queue, kvi_storage_job, link);

        kvi_list_remove(&job->link);
        s->pages++;
        s->page_began_ns = now_ns;
        kvi_storage_job_submit(job);
    }
}

static void page_back(kvi_storage_job *job)
{
    kvi_storage *s = job->storage;
    uint64_t now_ns = kvi_os_mono_ns(s->env->clock);

    scan_back(job);
    s->pages--;
    if (is_throttled(s, now_ns))
        s->pages_resume_ns =
            now_ns + kvi_min_u64(PAUSE_FACTOR * (now_ns - s->page_began_ns), PAUSE_MAX_NS);
    kvi_storage_submit_pages(s);
}

static void queue_page(kvi_storage *s, scan_job *j)
{
    kvi_storage_job_expect(s, &j->base, scan_run, page_back);
    kvi_list_push_back(&s->page_queue, &j->base.link);
    kvi_storage_submit_pages(s);
}

void kvi_storage_scan(kvi_storage *s, kvi_store_scan *c)
{
    scan_job *j = s->closing ? NULL : kvi_mem_alloc(s->env->mem, sizeof *j);

    KVI_ASSERT(c->limit > 0);
    kvi_buf_clear(c->entries);
    c->count = 0;
    c->more = c->holes = false;
    if (!j) {
        c->err = s->closing ? KV_ECANCELED : KV_ENOMEM;
        kvi_list_push_back(&s->scans, &c->link);
        return;
    }
    j->scan = c;
    if (c->background)
        kvi_storage_job_begin_background(s, &j->base, scan_run, scan_back);
    else if (c->visit)
        kvi_storage_job_begin(s, &j->base, scan_run, scan_back);
    else
        queue_page(s, j);
}
