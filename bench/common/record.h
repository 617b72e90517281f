/*
 * The records that kv_bench stores. Their contents are derived from a seed and a number, so every
 * result can be verified without keeping a copy. Pure.
 *
 * 1. Keys have 16 bytes and increase with the record's number. Existing records use even numbers in
 *    their keys, so keys with odd numbers lie between them and do not exist.
 * 2. The second half of a value repeats the first, so values compress to about one half.
 */
#ifndef BENCH_RECORD_H
#define BENCH_RECORD_H

#include <stddef.h>
#include <stdint.h>

#define RECORD_KEY_LEN 16u

void record_key(char key[RECORD_KEY_LEN], uint64_t number);
void record_missing_key(char key[RECORD_KEY_LEN], uint64_t number);
/** Sets *number to the record that has this key. Returns false if no record has it. */
bool record_number(const void *key, size_t len, uint64_t *number);
void record_value(unsigned char *value, size_t len, uint64_t seed, uint64_t number);

/** Returns whether data is the value of the record. scratch must have space for len bytes. */
bool record_is_value(const void *data, size_t data_len, unsigned char *scratch, size_t len,
                     uint64_t seed, uint64_t number);

/** Returns a pseudorandom number that depends only on seed and i. */
uint64_t record_random(uint64_t seed, uint64_t i);

/** A pseudorandom permutation of the numbers 0 … count - 1, determined by a seed. */
typedef struct shuffle {
    uint64_t count;
    uint64_t seed;
    unsigned bits;
} shuffle;

shuffle shuffle_make(uint64_t count, uint64_t seed);
uint64_t shuffle_at(const shuffle *s, uint64_t i);

#endif
