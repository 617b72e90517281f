/*
 * Reads several keys with the same view and sequence, so that no write takes effect between them.
 *
 * 1. Keys are read one by one until one read is slow, which means that it went to the disk. From
 *    then on, the first pass returns only what is in memory. For each block that is missing,
 *    it asks the disk without waiting (kvi_os_file_ops.prefetch). The second pass reads these keys,
 *    while the disk works on many blocks at once. If the blocks are in the page cache, a second
 *    pass would only cost time.
 * 2. Many keys take more than one epoch, so that blocks evicted from the cache are freed meanwhile.
 *    The view is referenced during that time, as it is by an iterator.
 */
#include <stdio.h>

#include "engine/lsm/engine.h"
#include "system/base/check.h"

/* Three times a read from the page cache, less than one from a disk. */
#define SLOW_NS (30 * KVI_US_NS)

#define EPOCH_READS 64u /* limit of the reads within one epoch */

typedef struct reading {
    kvi_lsm *l;
    kvi_epoch_section section;
    kvi_lsm_view *view;
    size_t reads;    /* reads so far, including those without a result */
    kvi_lsm_get get; /* parameters of the current read */
    bool failed;
    bool starved;                      /* the first failure was a lack of file descriptors */
    char detail[KVI_ERROR_DETAIL_MAX]; /* detail of the first failure */
} reading;

/* Counts a read, and enters another epoch after each EPOCH_READS of them. The first time, it
 * references the view. */
static void count_read(reading *g)
{
    if (KVI_UNLIKELY(g->reads > 0 && g->reads % EPOCH_READS == 0)) {
        if (g->reads == EPOCH_READS)
            kvi_lsm_view_ref(g->view);
        kvi_lsm_leave(g->l, g->section);
        g->section = kvi_epoch_enter(g->l->epoch);
    }
    g->reads++;
}

static void read_one(reading *g, kvi_lsm_read *r)
{
    count_read(g);
    g->get.key = r->key;
    r->err = kvi_lsm_get_from(g->l, g->view, g->section, &g->get, r->copy, &r->value);
    if (KVI_LIKELY(r->err == KV_OK || r->err == KV_ENOTFOUND || r->err == KVI_AGAIN) || g->failed)
        return;
    g->failed = true;
    g->starved = r->err == KV_EMFILE;
    (void)snprintf(g->detail, sizeof g->detail, "%s", kvi_error_detail());
}

/* Does the first pass. Returns the number of keys left for the second. */
static size_t read_or_ask(reading *g, kvi_lsm_read *reads, size_t count)
{
    uint64_t before = kvi_os_mono_ns(g->l->env.clock);
    size_t left = 0;

    for (size_t i = 0; i < count; i++) {
        read_one(g, &reads[i]);
        left += reads[i].err == KVI_AGAIN;
        if (!g->get.memory_only) {
            uint64_t now = kvi_os_mono_ns(g->l->env.clock);

            g->get.memory_only = now - before > SLOW_NS;
            before = now;
        }
    }
    return left;
}

/* Reads all keys at one moment. Returns whether it lacked file descriptors, and should be repeated
 * once tables were closed. */
static bool read_all(kvi_lsm *l, const kvi_lsm_get *get, kvi_lsm_read *reads, size_t count)
{
    kvi_epoch_section section = kvi_epoch_enter(l->epoch);
    reading g = {.l = l, .section = section, .view = atomic_load(&l->view), .get = *get};
    size_t left;

    if (get->seq == KVI_LSM_SEQ_LATEST)
        g.get.seq = atomic_load(&l->published); /* after the view: see view.h */
    left = read_or_ask(&g, reads, count);
    g.get.memory_only = false;
    for (size_t i = 0; left > 0; i++) {
        KVI_ASSERT(i < count);
        if (reads[i].err != KVI_AGAIN)
            continue;
        read_one(&g, &reads[i]);
        left--;
    }
    kvi_lsm_leave(l, g.section);
    if (g.reads > EPOCH_READS)
        kvi_lsm_view_unref(g.view);
    if (g.failed)
        kvi_error_note("%s", g.detail);
    return g.starved;
}

void kvi_lsm_get_many(kvi_lsm *l, uint64_t seq, int64_t now_ms, kvi_lsm_read *reads, size_t count)
{
    kvi_lsm_get get = {.seq = seq, .now_ms = now_ms};
    unsigned idle = 0;

    while (KVI_UNLIKELY(read_all(l, &get, reads, count)) &&
           kvi_lsm_tables_may_retry(&l->tables, &idle))
        for (size_t i = 0; i < count; i++)
            if (reads[i].err == KV_OK)
                kvi_lsm_value_release(&reads[i].value);
}
