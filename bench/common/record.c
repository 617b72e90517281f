/*
 * Derives keys, values and permutations from numbers.
 */
#include "common/record.h"

#include <endian.h>
#include <string.h>

#define SHUFFLE_ROUNDS 3

/** The finalizer of SplitMix64. */
static uint64_t mix(uint64_t z)
{
    z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
    return z ^ (z >> 31);
}

/* These functions convert eight digits at once. Creating and verifying records is part of every
 * measurement, and must not dominate it if a read takes only a microsecond. */

/** Returns the hexadecimal digits of v, with the first one in the highest byte. */
static uint64_t hex_of(uint32_t v)
{
    uint64_t x = v;
    x = (x | x << 16) & UINT64_C(0x0000ffff0000ffff);
    x = (x | x << 8) & UINT64_C(0x00ff00ff00ff00ff);
    x = (x | x << 4) & UINT64_C(0x0f0f0f0f0f0f0f0f);
    uint64_t letters = (x + UINT64_C(0x0606060606060606)) >> 4 & UINT64_C(0x0101010101010101);
    return x + UINT64_C(0x3030303030303030) + letters * ('a' - '0' - 10);
}

/** Reverses hex_of(). If x contains other characters, the result is some number. */
static uint32_t hex_value(uint64_t x)
{
    x = (x & UINT64_C(0x0f0f0f0f0f0f0f0f)) + (x >> 6 & UINT64_C(0x0101010101010101)) * 9;
    x = (x | x >> 4) & UINT64_C(0x00ff00ff00ff00ff);
    x = (x | x >> 8) & UINT64_C(0x0000ffff0000ffff);
    return (uint32_t)(x | x >> 16);
}

static void put_hex(char *key, uint64_t v)
{
    uint64_t digits[2] = {htobe64(hex_of((uint32_t)(v >> 32))), htobe64(hex_of((uint32_t)v))};
    memcpy(key, digits, sizeof digits);
}

void record_key(char key[RECORD_KEY_LEN], uint64_t number)
{
    put_hex(key, number * 2);
}

void record_missing_key(char key[RECORD_KEY_LEN], uint64_t number)
{
    put_hex(key, number * 2 + 1);
}

bool record_number(const void *key, size_t len, uint64_t *number)
{
    uint64_t digits[2];
    char again[RECORD_KEY_LEN];
    if (len != RECORD_KEY_LEN)
        return false;
    memcpy(digits, key, sizeof digits);
    uint64_t v = (uint64_t)hex_value(be64toh(digits[0])) << 32 | hex_value(be64toh(digits[1]));
    *number = v / 2;
    put_hex(again, v);
    return v % 2 == 0 && memcmp(again, key, sizeof again) == 0;
}

uint64_t record_random(uint64_t seed, uint64_t i)
{
    return mix(mix(seed) + i * UINT64_C(0x9e3779b97f4a7c15));
}

void record_value(unsigned char *value, size_t len, uint64_t seed, uint64_t number)
{
    uint64_t state = mix(seed + number * UINT64_C(0x9e3779b97f4a7c15));
    size_t half = len - len / 2;
    size_t at = 0;
    uint64_t word;
    for (; at + sizeof word <= half; at += sizeof word) {
        state += UINT64_C(0x9e3779b97f4a7c15);
        word = mix(state);
        memcpy(value + at, &word, sizeof word);
    }
    word = mix(state + UINT64_C(0x9e3779b97f4a7c15));
    memcpy(value + at, &word, half - at);
    memcpy(value + half, value, len / 2);
}

bool record_is_value(const void *data, size_t data_len, unsigned char *scratch, size_t len,
                     uint64_t seed, uint64_t number)
{
    if (data_len != len)
        return false;
    record_value(scratch, len, seed, number);
    return len == 0 || memcmp(data, scratch, len) == 0;
}

shuffle shuffle_make(uint64_t count, uint64_t seed)
{
    shuffle s = {count, seed, 1};
    while (s.bits < 63 && (UINT64_C(1) << s.bits) < count)
        s.bits++;
    return s;
}

/** A bijection on numbers of s->bits bits, because each step is reversible. */
static uint64_t scramble(const shuffle *s, uint64_t v)
{
    uint64_t mask = (UINT64_C(1) << s->bits) - 1;
    unsigned half = s->bits / 2 + 1;
    for (unsigned round = 0; round < SHUFFLE_ROUNDS; round++) {
        uint64_t k = mix(s->seed + round);
        v = (v * (k | 1) + (k >> 32)) & mask;
        v ^= v >> half;
    }
    return v;
}

/** Applies the bijection until the result is less than count (cycle walking; Black and Rogaway,
 *  "Ciphers with arbitrary finite domains", 2002). Takes fewer than two steps on average. */
uint64_t shuffle_at(const shuffle *s, uint64_t i)
{
    do
        i = scramble(s, i);
    while (i >= s->count);
    return i;
}
