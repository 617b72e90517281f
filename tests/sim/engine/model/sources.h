/*
 * Facts that tests read from the library's sources: the numbers that the engine defines, and the
 * names of the public calls. A test that draws its sizes from here meets a new threshold without
 * being changed.
 *
 * 1. The numbers are all macros without arguments in kv.h, lib/api and the engine: lib/engine/lsm,
 *    lib/engine/manifest, lib/engine/memtable, lib/engine/journal, lib/engine/sstable and the sort
 *    of lib/system/base. So a threshold must have a name.
 * 2. Texts, characters, masks, magic numbers and the extreme values of types are no thresholds, and
 *    are left out.
 * 3. The working directory must be the top of the source tree.
 */
#ifndef KVT_SIM_SOURCES_H
#define KVT_SIM_SOURCES_H

#include "system/base/base.h"

#define KVT_SOURCES_NAME_MAX    64u
#define KVT_SOURCES_NUMBERS_MAX 1024u
#define KVT_SOURCES_CALLS_MAX   128u

typedef struct kvt_number {
    char name[KVT_SOURCES_NAME_MAX];
    char file[KVT_SOURCES_NAME_MAX];
    uint64_t value; /* of a time: in nanoseconds */
    bool is_time;   /* the name ends with _NS, _US or _MS */
} kvt_number;

typedef struct kvt_sources {
    kvt_number numbers[KVT_SOURCES_NUMBERS_MAX]; /* ascending by value */
    size_t number_count;
    char calls[KVT_SOURCES_CALLS_MAX][KVT_SOURCES_NAME_MAX];
    size_t call_count;
    char why[256]; /* empty, or the file or macro that could not be read */
} kvt_sources;

/** Reads the sources at the first call. The result has static storage. One thread. */
const kvt_sources *kvt_sources_read(void);

#endif
