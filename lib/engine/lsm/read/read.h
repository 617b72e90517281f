/*
 * A reader: the state of one call that gets keys from one view (read.c, read_many.c). One thread.
 *
 * 1. A reader whose keys are in memory stays within one epoch, and takes no reference.
 * 2. A reader leaves the epoch while it uses a file, because nothing that is retired can be freed
 *    while the reader is inside. Before it leaves, the reader takes references to the version and
 *    the table. It references the view only if it has further keys to look up in the memtables.
 */
#ifndef KVI_LSM_READ_H
#define KVI_LSM_READ_H

#include "engine/lsm/engine.h"

typedef struct kvi_lsm_reader {
    kvi_epoch_section section;
    kvi_lsm_view *view; /* NULL once the reader has left its epoch, unless keeps_view is set */
    bool keeps_view;
    /* NULL until the reader first leaves its epoch section. From then on this field holds a
     * reference. `table` and `deleted` are valid only while this is not NULL. */
    kvi_version *version;
    kvi_lsm_table *table; /* the last table whose file the reader has used, or NULL */
    /* If `view` is NULL: sequence of the newest range tombstone that covers the reader's key; 0:
     * none. */
    uint64_t deleted;
} kvi_lsm_reader;

/** Enters an epoch and loads the current view. */
static inline void kvi_lsm_reader_begin(kvi_lsm *l, kvi_lsm_reader *r, bool keeps_view)
{
    r->section = kvi_epoch_enter(l->epoch);
    r->view = atomic_load(&l->view);
    r->keeps_view = keeps_view;
    r->version = NULL;
}

/** Takes references to what the reader may still read, and leaves the epoch. Sets r->table to
 *  `table`, which may be NULL. */
void kvi_lsm_reader_pause(kvi_lsm *l, kvi_lsm_reader *r, kvi_lsm_table *table);

static inline void kvi_lsm_reader_resume(kvi_lsm *l, kvi_lsm_reader *r)
{
    r->section = kvi_epoch_enter(l->epoch);
}

static inline void kvi_lsm_reader_end(kvi_lsm *l, kvi_lsm_reader *r)
{
    kvi_epoch_leave(l->epoch, r->section);
    if (KVI_LIKELY(!r->version))
        return;
    if (r->table)
        kvi_lsm_table_unref(r->table);
    if (r->view)
        kvi_lsm_view_unref(r->view);
    kvi_version_unref(r->version);
}

/** Does the work of kvi_lsm_get_value(). g->seq must have been loaded after the reader's view. p,
 *  which may be NULL, lets the lookup be resumed after KVI_AGAIN. */
int kvi_lsm_get_from(kvi_lsm *l, kvi_lsm_reader *reader, const kvi_lsm_get *g, kvi_lsm_progress *p,
                     kvi_buf *copy, kvi_lsm_value *out) KVI_NODISCARD;

#endif
