/*
 * Cursors for tests: one over a model that fails on demand, and a check of any cursor against a
 * model.
 */
#ifndef KVT_SUPPORT_CURSORS_H
#define KVT_SUPPORT_CURSORS_H

#include "engine/sstable/cursor.h"
#include "support/sst.h"

/** A cursor over a model. The caller owns the struct; close only counts its calls. Each entry lies
 *  in memory of its own that the next move frees, so a sanitizer finds callers that keep a lent
 *  entry. */
typedef struct kvt_model_cursor {
    kvi_cursor c;
    const kvt_model *m; /* borrowed */
    size_t at;
    size_t moves;   /* made so far */
    size_t fail_at; /* number of the move that fails with err; SIZE_MAX: none */
    int err;
    size_t closed; /* number of calls of close */
    uint8_t *lent;
} kvt_model_cursor;

void kvt_model_cursor_init(kvt_model_cursor *mc, const kvt_model *m);

/** Moves over the whole model in both directions, then makes random moves: seeks to, before and
 *  after its entries, changes of direction, runs to the ends. Returns NULL, or a description of the
 *  first difference. */
const char *kvt_cursor_check(kvi_cursor *c, const kvt_model *m, kvt_rng *rng, size_t moves);

#endif
