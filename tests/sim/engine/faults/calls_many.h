/*
 * Those steps of calls.h that use many keys in one call.
 */
#ifndef KVT_SIM_DEEDS_MANY_H
#define KVT_SIM_DEEDS_MANY_H

#include "sim/engine/faults/calls.h"

/** Checks a call that fills g->result, and returns its result r. After a failure g->result must be
 *  empty. */
int kvt_deed_answered(kvt_stage *g, int r);

int kvt_deed_get_many(kvt_stage *g);
int kvt_deed_delete_range(kvt_stage *g);
int kvt_deed_range_size(kvt_stage *g);

int kvt_deed_list_spaces(kvt_stage *g);
/** Creates the keyspace that the next step drops. */
void kvt_deed_make_space(kvt_stage *g);
int kvt_deed_drop_space(kvt_stage *g);

void kvt_deed_begin_batch(kvt_stage *g);
int kvt_deed_commit_range(kvt_stage *g);

/** Keeps a dump of the store for the two steps below, which compare with it and load it. */
void kvt_deed_keep_dump(kvt_stage *g);
int kvt_deed_dump(kvt_stage *g);
int kvt_deed_load(kvt_stage *g);

#endif
