/*
 * The data sets of kv_bench --data. The real ones are read from the files of the machine's Debian
 * packages, and the others are generated. bench/RESULTS.md describes and credits them.
 *
 * 1. A data set is held in memory, so reading it is no part of a measurement, and every result can
 *    be verified.
 * 2. Its keys are distinct. Of several records with one key, one is kept.
 *
 * One thread builds a data set. It does not change afterwards, so child processes share it.
 */
#ifndef BENCH_ENGINE_DATA_SET_H
#define BENCH_ENGINE_DATA_SET_H

#include <kv.h>

/** The value follows the key in memory. */
typedef struct data_record {
    size_t offset; /* of the key in data_set.bytes */
    uint32_t key_len, value_len;
} data_record;

typedef struct data_set {
    char *bytes;
    size_t bytes_len, bytes_cap;
    data_record *records; /* in the order in which they are written */
    data_record *sorted;  /* the records in key order */
    size_t count, records_cap;
    uint64_t user_bytes; /* of the keys and values */
} data_set;

/** Adds the records of one source to d. A generated source makes `count` of them, and a real one
 *  ignores count and seed. Returns false, with a message, if it fails. */
typedef bool data_source(data_set *d, uint64_t count, uint64_t seed);

/** The key is the name of a package, and the value its entry in apt's package lists. */
data_source data_packages;
/** The key is a code point and the name of a property in the Unihan database. */
data_source data_unihan;
/** The key is the path of a C header, or of a module of Perl or Python, and the value its text. */
data_source data_source_files;
/** The key is a sensor and a time, and the value a number. The points come in order of time. */
data_source data_series;
/** Records of record.h with 1,000 bytes, in key order. */
data_source data_sorted;

/** Returns false, with a message, if the source fails or is empty. The caller calls
 *  data_set_deinit() in either case. */
bool data_set_init(data_set *d, data_source *source, uint64_t count, uint64_t seed);
void data_set_deinit(data_set *d);

static inline kv_slice data_key(const data_set *d, const data_record *r)
{
    return (kv_slice){d->bytes + r->offset, r->key_len};
}

static inline kv_slice data_value(const data_set *d, const data_record *r)
{
    return (kv_slice){d->bytes + r->offset + r->key_len, r->value_len};
}

#endif
