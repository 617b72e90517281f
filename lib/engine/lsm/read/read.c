/*
 * Point reads. A get searches from the newest data to the oldest, and the first entry that it finds
 * is the answer, because for each key, data that is searched earlier is newer (view.h,
 * manifest/version.h).
 *
 * 1. A get runs within an epoch, except while it uses a file (read.h). A pinned value, which
 *    outlives the call, gets its reference within the epoch.
 * 2. A get takes no lock. If memory has the answer and the value is small, it allocates nothing
 *    except to grow the caller's buffer.
 * 3. A pinned value is never in a memtable, because it would keep the whole memtable in memory. Nor
 *    is a pinned value in a memory mapping, which ends when its table is closed.
 */
#include "engine/lsm/read/read.h"

#include "engine/lsm/entry.h"
#include "engine/lsm/range_read.h"
#include "system/base/check.h"
#include "system/base/hash.h"

/* Negative filter checks are charged to the read cost in batches of this many. */
#define REFUSALS_PAID 512u

/* A lookup and its counters. */
typedef struct lookup {
    kvi_lsm *l;
    kvi_lsm_reader *reader;
    kvi_slice key;
    uint64_t hash; /* hash of the key, with the seed of the tables' filters */
    uint64_t max_tag;
    /* The kinds of disk reads that the lookup may wait for, if `progress` is NULL. */
    enum kvi_sst_wait wait;
    kvi_lsm_progress *progress; /* NULL: the lookup cannot be resumed */
    uint32_t tables;            /* with `progress`: number of tables reached so far */
    uint64_t filters_asked, filters_no, filters_wrong, peeked;
    kvi_lsm_table *table; /* the table that is being searched */
    kvi_sst_get_info info;
} lookup;

/* The newest entry that is visible to the reader. */
typedef struct hit {
    /* Whether an immutable memtable or a table has the key. The field is not set if the key is in
     * the active memtable. */
    bool found;
    uint64_t tag;
    kvi_slice value;
    /* The block that contains the value. It stays valid until the reader leaves its epoch. NULL:
     * the value is in a memtable or in a mapped table. */
    kvi_sst_block *block;
    bool owned; /* `block` carries a reference that the reader must release */
} hit;

/* --- leaving the epoch -------------------------------------------------------------------- */

void kvi_lsm_reader_pause(kvi_lsm *l, kvi_lsm_reader *r, kvi_lsm_table *table)
{
    kvi_lsm_table *before = r->version ? r->table : NULL;

    if (!r->version) {
        r->version = r->view->version;
        kvi_version_ref(r->version);
        if (r->keeps_view)
            kvi_lsm_view_ref(r->view);
        else
            r->view = NULL;
    }
    if (table)
        kvi_lsm_table_ref(table);
    r->table = table;
    kvi_epoch_leave(l->epoch, r->section);
    if (before)
        kvi_lsm_table_unref(before);
}

static void before_io(kvi_sst_get_info *info)
{
    lookup *k = KVI_CONTAINER_OF(info, lookup, info);
    kvi_lsm_reader *r = k->reader;

    if (r->view && !r->keeps_view)
        r->deleted = atomic_load(&k->l->ranged)
                         ? kvi_lsm_ranges_hide(r->view, k->key, 0, kvi_tag_seq(k->max_tag))
                         : 0;
    kvi_lsm_reader_pause(k->l, r, k->table);
    info->outside = true;
}

/* Opens the table of f for the reader. The reader has left its epoch section when this returns. */
KVI_NOINLINE static int open_table(lookup *k, kvi_version_file *f)
{
    int r;

    if (k->wait != KVI_SST_WAIT_ALWAYS)
        return KVI_AGAIN;
    before_io(&k->info);
    r = kvi_lsm_tables_get(&k->l->tables, f, false, &k->table);
    k->reader->table = k->table;
    return r;
}

/* --- searching ---------------------------------------------------------------------------- */

/* Looks for the key in one table. If a part of the table is not in memory, returns KVI_AGAIN and
 * sets *wait for the next attempt. */
static KVI_ALWAYS_INLINE int search_table(lookup *k, kvi_version_file *f, enum kvi_sst_wait *wait,
                                          hit *out)
{
    kvi_sst_get_info *info = &k->info;
    kvi_sst_found found;
    int r;

    k->table = kvi_lsm_tables_peek(f);
    r = KVI_LIKELY(k->table) ? KV_OK : open_table(k, f);
    if (r == KV_OK) {
        r = kvi_sst_table_get(k->table->table, k->key, k->hash, k->max_tag, *wait, &found, info);
        if (r == KVI_AGAIN)
            *wait = info->missing;
    }
    if (KVI_UNLIKELY(info->outside)) {
        kvi_lsm_reader_resume(k->l, k->reader);
        info->outside = false;
    }
    if (r != KV_OK)
        return r;
    k->filters_asked += info->filter_asked;
    k->filters_no += info->filter_no;
    k->filters_wrong += info->filter_asked && !info->filter_no && !found.found;
    k->peeked += info->peeked;
    if (found.found)
        *out = (hit){true, found.tag, found.value, found.block, found.owned};
    return KV_OK;
}

/* Searches a table, unless an earlier attempt of the lookup has done so. */
KVI_NOINLINE static int search_resumably(lookup *k, kvi_version_file *f, hit *out)
{
    kvi_lsm_progress *p = k->progress;
    int r;

    if (k->tables++ < p->passed)
        return KV_OK;
    r = search_table(k, f, &p->wait, out);
    if (r != KV_OK)
        return r;
    p->passed++;
    if (p->wait != KVI_SST_WAIT_ALWAYS)
        p->wait = KVI_SST_WAIT_LATER;
    return KV_OK;
}

static KVI_ALWAYS_INLINE int search_file(lookup *k, kvi_version_file *f, hit *out)
{
    enum kvi_sst_wait wait = k->wait;

    return KVI_UNLIKELY(k->progress) ? search_resumably(k, f, out) : search_table(k, f, &wait, out);
}

static int search_level0(lookup *k, const kvi_version *v, hit *out)
{
    int r = KV_OK;

    for (uint32_t i = 0; r == KV_OK && !out->found && i < v->level[0].count; i++)
        if (kvi_lsm_file_may_hold(v->level[0].files[i], k->key))
            r = search_file(k, v->level[0].files[i], out);
    return r;
}

static int search_version(lookup *k, const kvi_version *v, hit *out)
{
    int r = search_level0(k, v, out);

    for (uint32_t level = 1; r == KV_OK && !out->found && level < KVI_LSM_LEVELS; level++) {
        uint32_t at, count = v->level[level].count;

        if (count == 0)
            continue;
        at = kvi_version_find(v, level, k->key);
        if (at < count && kvi_slice_cmp(v->level[level].files[at]->smallest, k->key) <= 0)
            r = search_file(k, v->level[level].files[at], out);
    }
    return r;
}

/* Returns a reference to the block that contains a value. A value in a memtable or a mapped file is
 * copied to a block of its own, and *data is set to the copy. */
static int pin_block(const kvi_lsm *l, const hit *h, kvi_slice *data, kvi_sst_block **out)
{
    int err;

    if (h->block) {
        if (!h->owned)
            kvi_sst_block_ref(h->block);
        *out = h->block;
        return KV_OK;
    }
    err = kvi_sst_block_from_payload(&l->sst, KVI_BUDGET_RESULT, *data, out);
    if (!err)
        *data = kvi_sst_block_raw(*out);
    return err;
}

/* Keeps the found value h->value valid while the reader searches other tables. */
static int own_value(const kvi_lsm *l, hit *h)
{
    int err = pin_block(l, h, &h->value, &h->block);

    h->owned = !err;
    return err;
}

/* Searches all tables for the key's newest surviving entry. This is for a salvaged version whose
 * levels are out of order or have damaged tables (salvage.h), where any table may have the newest
 * entry. */
static int search_unordered(lookup *k, const kvi_version *v, hit *out)
{
    int r = KV_OK;

    /* Disable resuming, because a resumed lookup would forget the entries that it has found so
     * far. */
    k->progress = NULL;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; r == KV_OK && i < v->level[level].count; i++) {
            hit found = {.found = false}, older;

            if (!kvi_lsm_file_may_hold(v->level[level].files[i], k->key))
                continue;
            r = search_file(k, v->level[level].files[i], &found);
            if (r == KV_ECORRUPT) /* skip the damaged table: another may have an older value */
                r = KV_OK;
            if (r == KV_OK && found.found)
                r = own_value(k->l, &found);
            older = found;
            if (r == KV_OK && found.found && (!out->found || found.tag > out->tag)) {
                older = *out;
                *out = found;
            }
            if (older.owned)
                kvi_sst_block_unref(older.block);
        }
    if (r != KV_OK && out->owned)
        kvi_sst_block_unref(out->block);
    return r;
}

/* Counts n tables whose filter excluded the key. Each time that REFUSALS_PAID such filter checks
 * have accumulated, adds them to the read cost. */
static void count_refusals(kvi_lsm *l, kvi_lsm_reads *reads, uint64_t n)
{
    uint64_t before = atomic_fetch_add_explicit(&reads->filters_no, n, memory_order_relaxed);

    if (KVI_UNLIKELY(before / REFUSALS_PAID != (before + n) / REFUSALS_PAID)) {
        uint64_t each =
            l->traits.reads_before_puts ? KVI_LSM_READ_COST_PUT_GET : KVI_LSM_READ_COST_GET;

        kvi_lsm_read_cost_charge(l, REFUSALS_PAID * each);
    }
}

/* Adds the lookup's counters to the statistics of the epoch slot `slot`. Usually only this thread
 * writes that cache line, so gets do not contend for it. */
static void count(const lookup *k, uint32_t slot)
{
    kvi_lsm_reads *reads = &k->l->reads[slot];

    kvi_lsm_count(&reads->filters_asked, k->filters_asked);
    if (k->filters_no > 0)
        count_refusals(k->l, reads, k->filters_no);
    if (k->filters_wrong > 0)
        kvi_lsm_count(&reads->filters_wrong, k->filters_wrong);
    if (k->peeked > 0)
        kvi_lsm_count(&reads->peeked, k->peeked);
}

static int search_tables(kvi_lsm *l, kvi_lsm_reader *reader, const kvi_lsm_get *g,
                         kvi_lsm_progress *p, hit *out)
{
    const kvi_version *v = reader->view->version;
    lookup k = {
        .l = l,
        .reader = reader,
        .key = g->key,
        .hash = kvi_hash64(g->key.data, g->key.len, l->sst.filter_seed),
        .max_tag = KVI_TAG_SEEK(g->seq),
        .wait = !g->memory_only                        ? KVI_SST_WAIT_ALWAYS
                : g->memory_only == KVI_LSM_CACHE_ONLY ? KVI_SST_WAIT_NO_FILE
                                                       : KVI_SST_WAIT_NEVER,
        .progress = p,
        .info = {.before_io = before_io},
    };
    int r;

    *out = (hit){.tag = kvi_tag(0, KVI_KIND_DELETE)};
    if (KVI_UNLIKELY(l->salvage.mixed || l->salvage.incomplete))
        r = search_unordered(&k, v, out);
    else
        r = search_version(&k, v, out);
    if (k.filters_asked > 0)
        count(&k, reader->section.slot);
    return r;
}

/* Searches the memtables and tables that are older than the active memtable. hash:
 * kvi_memtable_hash() of the key. */
KVI_NOINLINE static int search_older(kvi_lsm *l, kvi_lsm_reader *reader, const kvi_lsm_get *g,
                                     kvi_lsm_progress *p, uint64_t hash, hit *out)
{
    const kvi_lsm_view *v = reader->view;

    for (uint32_t i = 0; i < v->imm_count; i++) {
        out->found =
            kvi_memtable_get(v->imm[i], g->key, hash, KVI_TAG_SEEK(g->seq), &out->tag, &out->value);
        if (out->found)
            return KV_OK;
    }
    return search_tables(l, reader, g, p, out);
}

/* Finds the entry that a reader sees. For an absent key, *out is a delete with sequence 0. For a
 * key in a deleted range, it is a delete with the sequence of that range. After a failure *out has
 * no reference. */
static KVI_ALWAYS_INLINE int find(kvi_lsm *l, kvi_lsm_reader *reader, const kvi_lsm_get *g,
                                  kvi_lsm_progress *p, hit *out)
{
    uint64_t hash = kvi_memtable_hash(g->key), seq = g->seq;

    KVI_ASSERT(g->key.len > 0 && seq <= KVI_SEQ_MAX);
    out->block = NULL;
    out->owned = false;
    if (!kvi_memtable_get(reader->view->mem, g->key, hash, KVI_TAG_SEEK(seq), &out->tag,
                          &out->value)) {
        int r = search_older(l, reader, g, p, hash, out);

        if (r != KV_OK || !out->found)
            return r;
    }
    if (KVI_UNLIKELY(atomic_load_explicit(&l->ranged, memory_order_relaxed))) {
        uint64_t deleted =
            reader->view ? kvi_lsm_ranges_hide(reader->view, g->key, 0, seq) : reader->deleted;

        if (deleted > kvi_tag_seq(out->tag))
            out->tag = kvi_tag(deleted, KVI_KIND_DELETE);
    }
    return KV_OK;
}

/* --- returning the value ------------------------------------------------------------------ */

static void unpin_block(void *pin)
{
    kvi_sst_block *block = pin;

    kvi_budget_end_lend(block->ctx->budget, block->charged);
    kvi_sst_block_unref(block);
}

/* Copies a small value, or pins a large one. On success, takes over h's block reference, if h has
 * one. */
static int lend(const kvi_lsm *l, const hit *h, kvi_slice data, kvi_buf *copy, kvi_lsm_value *out)
{
    kvi_sst_block *block;
    int err;

    if (data.len <= KVI_LSM_COPY_MAX) {
        err = kvi_buf_set(copy, data.data, data.len);
        if (err)
            return err;
        if (h->owned)
            kvi_sst_block_unref(h->block);
        out->data = kvi_buf_slice(copy);
        return KV_OK;
    }
    err = pin_block(l, h, &data, &block);
    if (err)
        return err;
    kvi_budget_lend(l->budget, block->charged);
    out->data = data;
    out->unpin = unpin_block;
    out->pin = block;
    return KV_OK;
}

/* Fills *out from the entry h that was found. Releases h's block reference, or passes it on to
 * *out. */
static int answer(kvi_lsm *l, const hit *h, int64_t now_ms, kvi_buf *copy, kvi_lsm_value *out)
{
    kvi_lsm_content content;
    kvi_lsm_value result = {.seq = kvi_tag_seq(h->tag)};
    int r = kvi_lsm_entry_open(h->tag, h->value, now_ms, &content);

    if (r == KV_OK) {
        result.expires_ms = content.expires_ms;
        if (copy)
            r = lend(l, h, content.value, copy, &result);
    } else if (r == KV_ENOTFOUND && kvi_tag_kind(h->tag) == KVI_KIND_PUT_EXPIRING) {
        kvi_lsm_expiry_found(l, (int64_t)kvi_get_u64(h->value.data), now_ms);
    }
    if ((r != KV_OK || !copy) && h->owned)
        kvi_sst_block_unref(h->block);
    if (r == KV_OK || r == KV_ENOTFOUND)
        *out = result;
    return r;
}

int kvi_lsm_get_from(kvi_lsm *l, kvi_lsm_reader *reader, const kvi_lsm_get *g, kvi_lsm_progress *p,
                     kvi_buf *copy, kvi_lsm_value *out)
{
    hit h;
    int r = find(l, reader, g, p, &h);

    return r == KV_OK ? answer(l, &h, g->now_ms, copy, out) : r;
}

/* Returns the sequence at which the get reads. Must be called after the view was loaded, so that
 * the view lacks no entry that is visible at that sequence (view.h, 2). */
static uint64_t reader_seq(kvi_lsm *l, const kvi_lsm_get *g)
{
    return g->seq == KVI_LSM_SEQ_LATEST ? atomic_load(&l->published) : g->seq;
}

static int get_value(kvi_lsm *l, const kvi_lsm_get *g, kvi_buf *copy, kvi_lsm_value *out)
{
    kvi_lsm_reader reader;
    kvi_lsm_get at = *g;
    int r;

    kvi_lsm_reader_begin(l, &reader, false);
    at.seq = reader_seq(l, g);
    r = kvi_lsm_get_from(l, &reader, &at, NULL, copy, out);
    kvi_lsm_reader_end(l, &reader);
    return r;
}

int kvi_lsm_get_value(kvi_lsm *l, const kvi_lsm_get *g, kvi_buf *copy, kvi_lsm_value *out)
{
    int r;
    unsigned idle = 0;

    do
        r = get_value(l, g, copy, out);
    while (KVI_UNLIKELY(r == KV_EMFILE) && kvi_lsm_tables_may_retry(&l->tables, &idle));
    return r;
}

static int get_copy(kvi_lsm *l, const kvi_lsm_get *g, kvi_buf *out, uint64_t *seq)
{
    kvi_lsm_reader reader;
    kvi_lsm_content content;
    kvi_lsm_get at = *g;
    hit h;
    int r;

    kvi_lsm_reader_begin(l, &reader, false);
    at.seq = reader_seq(l, g);
    r = find(l, &reader, &at, NULL, &h);
    if (r == KV_OK) {
        if (seq)
            *seq = kvi_tag_seq(h.tag);
        r = kvi_lsm_entry_open(h.tag, h.value, g->now_ms, &content);
        if (r == KV_OK)
            r = kvi_buf_set(out, content.value.data, content.value.len);
        if (h.owned)
            kvi_sst_block_unref(h.block);
    }
    kvi_lsm_reader_end(l, &reader);
    return r;
}

int kvi_lsm_get_copy(kvi_lsm *l, const kvi_lsm_get *g, kvi_buf *out, uint64_t *seq)
{
    int r;
    unsigned idle = 0;

    do
        r = get_copy(l, g, out, seq);
    while (KVI_UNLIKELY(r == KV_EMFILE) && kvi_lsm_tables_may_retry(&l->tables, &idle));
    return r;
}

bool kvi_lsm_prefetch(kvi_lsm *l, kvi_slice key, uint64_t seq)
{
    kvi_lsm_get g = {.key = key, .seq = seq, .memory_only = true};
    kvi_lsm_reader reader;
    hit h;
    int r;

    kvi_lsm_reader_begin(l, &reader, false);
    g.seq = reader_seq(l, &g);
    r = find(l, &reader, &g, NULL, &h);
    if (r == KV_OK && h.owned)
        kvi_sst_block_unref(h.block);
    kvi_lsm_reader_end(l, &reader);
    return r != KVI_AGAIN;
}

void kvi_lsm_value_release(kvi_lsm_value *v)
{
    if (v->unpin)
        v->unpin(v->pin);
    v->unpin = NULL;
    v->pin = NULL;
    v->data = kvi_slice_of(NULL, 0);
}
