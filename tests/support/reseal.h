/*
 * Corrects the checksums of changed bytes. Without that, a table's reader would reject nonsense by
 * its checksum and never parse it. Fuzzers use this file too, so it must not include Criterion.
 */
#ifndef KVT_SUPPORT_RESEAL_H
#define KVT_SUPPORT_RESEAL_H

#include "engine/journal/journal_format.h"
#include "engine/sstable/block.h"

/** The parts to reseal. */
enum {
    KVT_RESEAL_FOOTER = 1,
    KVT_RESEAL_PARTS = 2,  /* index, filter and meta block, at the places that the footer names */
    KVT_RESEAL_DATA = 4,   /* data blocks, at the places that the index names */
    KVT_RESEAL_PIECES = 8, /* pieces of the index, at the places that its directory names */
    KVT_RESEAL_ALL = 15
};

/** Reseals a whole table file in place, as far as its handles lie within it. */
void kvt_reseal(const kvi_sst_env *ctx, uint64_t file_no, uint8_t *file, size_t len, unsigned what);

/** Corrects the checksums of a journal's records, from one to the next as their lengths say.
 *  Returns the end of the last one, at most len. */
size_t kvt_reseal_records(uint64_t seed, uint8_t *file, size_t len);

/** Does the same, and corrects the checksums of the header and the watermarks. */
void kvt_reseal_journal(enum kvi_journal_kind kind, const uint8_t store_id[16], uint64_t file_no,
                        uint8_t *file, size_t len);

#endif
