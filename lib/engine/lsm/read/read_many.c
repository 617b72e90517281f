/*
 * Reads several keys with the same view and sequence, so that no write takes effect between them.
 * A lookup is a chain of reads, each of which locates the next: filters, an index, a data block.
 * The chains of different keys overlap.
 *
 * 1. Keys are read one by one until one is slow, which means that it went to the disk, or needs a
 *    closed table. If the blocks are in the page cache, overlapping would only cost CPU time.
 * 2. From then on, a lookup prefetches the first part that is not in memory, and is suspended. In
 *    each round, every suspended lookup waits for that part, and goes on to the next missing one.
 *    So each round makes progress, also if the system cannot tell what is in its page cache.
 * 3. The closed tables that may have the suspended keys are opened together.
 * 4. A read of many keys leaves and re-enters the reclamation epoch, so that evicted blocks and
 *    tables are freed meanwhile. The view is referenced during that time, as it is by an iterator.
 */
#include <stdio.h>

#include "engine/lsm/read/read.h"

/* A get that takes longer than this has gone to the disk. The value is three times the duration of
 * a read from the page cache. */
#define SLOW_NS (30 * KVI_US_NS)

#define EPOCH_READS   64u /* limit of the reads within one epoch */
/* Most lookups that wait for the disk at once; enough to fill a device's I/O queue. */
#define SUSPENDED_MAX 256u
#define CLOSED_MAX    128u /* most closed tables that are opened in one batch */

typedef struct lookup {
    kvi_lsm_read *read;
    kvi_lsm_progress progress;
} lookup;

typedef struct reading {
    kvi_lsm *l;
    kvi_lsm_reader reader;
    uint64_t seq;
    unsigned reads; /* lookups in this epoch, including those without a result */
    unsigned idle;  /* the retry counter of kvi_lsm_tables_may_retry() */
    /* The failed read that comes first in the caller's array, or NULL. */
    const kvi_lsm_read *failed;
    char detail[KVI_ERROR_DETAIL_MAX];
} reading;

static void leave_epoch(reading *g)
{
    kvi_lsm_reader_pause(g->l, &g->reader, NULL);
}

static void enter_epoch(reading *g)
{
    kvi_lsm_reader_resume(g->l, &g->reader);
    g->reads = 0;
}

/* Closes tables after a lack of file descriptors. Returns whether to try again. */
static bool may_retry(reading *g)
{
    bool again;

    leave_epoch(g);
    again = kvi_lsm_tables_may_retry(&g->l->tables, &g->idle);
    enter_epoch(g);
    return again;
}

/* Begins or resumes a lookup. Returns whether it is suspended. */
static bool advance(reading *g, lookup *k, bool may_open)
{
    kvi_lsm_read *r = k->read;
    const kvi_lsm_get get = {r->key, g->seq, INT64_MIN, !may_open};

    if (KVI_UNLIKELY(g->reads == EPOCH_READS)) {
        leave_epoch(g);
        enter_epoch(g);
    }
    g->reads++;
    do
        r->err = kvi_lsm_get_from(g->l, &g->reader, &get, &k->progress, r->copy, &r->value);
    while (KVI_UNLIKELY(r->err == KV_EMFILE) && may_retry(g));
    if (KVI_LIKELY(r->err == KV_OK || r->err == KV_ENOTFOUND || r->err == KVI_AGAIN)) {
        if (!g->failed)
            g->idle = 0;
    } else if (!g->failed || r < g->failed) {
        g->failed = r;
        (void)snprintf(g->detail, sizeof g->detail, "%s", kvi_error_detail());
    }
    return r->err == KVI_AGAIN;
}

/* Reads keys one by one, until one has needed the disk or a closed table. Returns the number of
 * keys that are done. */
static size_t read_one_by_one(reading *g, kvi_lsm_read *reads, size_t count)
{
    uint64_t before = kvi_os_mono_ns(g->l->env.clock);

    for (size_t i = 0; i < count; i++) {
        lookup k = {&reads[i], {.wait = KVI_SST_WAIT_ALWAYS}};
        uint64_t now;

        if (advance(g, &k, false))
            return i;
        now = kvi_os_mono_ns(g->l->env.clock);
        if (now - before > SLOW_NS)
            return i + 1;
        before = now;
    }
    return count;
}

typedef struct closed_tables {
    kvi_version_file *files[CLOSED_MAX];
    size_t count;
} closed_tables;

static void open_together(reading *g, closed_tables *c)
{
    if (c->count == 0)
        return;
    leave_epoch(g);
    kvi_lsm_tables_open_ahead(&g->l->tables, c->files, c->count);
    enter_epoch(g);
    c->count = 0;
}

static void note_if_closed(reading *g, closed_tables *c, kvi_version_file *f, kvi_slice key)
{
    if (atomic_load(&f->table) || !kvi_lsm_file_may_hold(f, key))
        return;
    for (size_t i = 0; i < c->count; i++)
        if (c->files[i] == f)
            return;
    c->files[c->count++] = f;
    if (c->count == CLOSED_MAX)
        open_together(g, c);
}

/* Opens the tables that these lookups may need. Upper levels come first, because they have priority
 * for the memory that holds whole indexes (tables.h, 5). */
static void open_tables(reading *g, const lookup *lookups, size_t count)
{
    const kvi_version *v = g->reader.view->version;
    closed_tables c = {.count = 0};

    if (g->l->salvage.mixed) /* the levels are out of order, and cannot be searched */
        return;
    for (uint32_t at = 0; at < v->level[0].count; at++)
        for (size_t i = 0; i < count; i++)
            note_if_closed(g, &c, v->level[0].files[at], lookups[i].read->key);
    for (uint32_t level = 1; level < KVI_LSM_LEVELS; level++)
        for (size_t i = 0; v->level[level].count > 0 && i < count; i++) {
            uint32_t at = kvi_version_find(v, level, lookups[i].read->key);

            if (at < v->level[level].count)
                note_if_closed(g, &c, v->level[level].files[at], lookups[i].read->key);
        }
    open_together(g, &c);
}

static void read_overlapped(reading *g, kvi_lsm_read *reads, size_t count)
{
    lookup suspended[SUSPENDED_MAX];
    size_t begun = 0, left = 0;

    while (begun < count || left > 0) {
        size_t n = left;

        while (begun < count && n < SUSPENDED_MAX) {
            suspended[n] = (lookup){&reads[begun++], {.wait = KVI_SST_WAIT_LATER}};
            if (advance(g, &suspended[n], false))
                n++;
        }
        open_tables(g, suspended + left, n - left);
        left = 0;
        for (size_t i = 0; i < n; i++)
            if (advance(g, &suspended[i], true))
                suspended[left++] = suspended[i];
    }
}

void kvi_lsm_get_many(kvi_lsm *l, kvi_lsm_view **kept, uint64_t *seq, kvi_lsm_read *reads,
                      size_t count)
{
    reading g = {.l = l};
    size_t done;

    kvi_lsm_reader_begin(l, &g.reader, true);
    if (kept && *kept) {
        g.reader.view = *kept;
    } else if (kept) {
        kvi_lsm_view_ref(g.reader.view);
        *kept = g.reader.view;
    }
    if (*seq == KVI_LSM_SEQ_LATEST)
        *seq = atomic_load(&l->published); /* must be loaded after the view (view.h, 2) */
    g.seq = *seq;
    done = read_one_by_one(&g, reads, count);
    if (done < count)
        read_overlapped(&g, reads + done, count - done);
    kvi_lsm_reader_end(l, &g.reader);
    if (g.failed)
        kvi_error_note("%s", g.detail);
}

void kvi_lsm_open_tables(kvi_lsm *l, kvi_lsm_read *reads, size_t count)
{
    lookup lookups[KVI_LSM_OPEN_KEYS_MAX] = {{.read = NULL}};
    reading g = {.l = l};

    KVI_ASSERT(count <= KVI_LSM_OPEN_KEYS_MAX);
    for (size_t i = 0; i < count; i++)
        lookups[i].read = &reads[i];
    kvi_lsm_reader_begin(l, &g.reader, true);
    open_tables(&g, lookups, count);
    kvi_lsm_reader_end(l, &g.reader);
}
