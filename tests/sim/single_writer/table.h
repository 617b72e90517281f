/*
 * Reads the table "Where calls work" from kv(7), so that the manual and the program (program.h)
 * cannot differ. Tests run at the top of the source tree.
 */
#ifndef KVT_SIM_TABLE_H
#define KVT_SIM_TABLE_H

#include "sim/single_writer/program.h"

/** The rows, in the order of the manual. */
enum kvt_row {
    KVT_ROW_KEY,
    KVT_ROW_CONDITION,
    KVT_ROW_UPDATE,
    KVT_ROW_BATCH,
    KVT_ROW_WIDE_BATCH,
    KVT_ROW_MIXED_BATCH,
    KVT_ROW_DELETE_RANGE,
    KVT_ROW_WIDE_DELETE_RANGE,
    KVT_ROW_ITERATOR,
    KVT_ROW_WIDE_FORWARDS,
    KVT_ROW_WIDE_BACKWARDS,
    KVT_ROW_WIDE_BOUNDS,
    KVT_ROW_SNAPSHOT,
    KVT_ROW_TRANSACTION,
    KVT_ROW_DUMP,
    KVT_ROW_FILES,
    KVT_ROW_WHOLE_KEYSPACE,
    KVT_ROW_PART_OF_KEYSPACE,
    KVT_ROWS
};

/** Sets the code of each row at this stage: KV_OK, or the one that refuses the call. Aborts if the
 *  manual has other rows or columns. */
void kvt_table_read(const kvt_stage *stage, int codes[KVT_ROWS]);

#endif
