/*
 * The format of a dump (kv_dump()). Little-endian.
 *
 *     preamble    text "libkv dump\r\n", u32 format
 *     chunk …     u32 kind, u32 payload length, u64 hash of the payload, u64 hash of those 16 bytes
 *                 payload
 *
 * Both hashes are seeded with the header hash of the previous chunk, so missing, duplicated and
 * reordered chunks are detected like damaged ones. The last chunk is KVI_DUMP_END. A stream without
 * it is truncated. The first chunk begins the default space.
 *
 *     KVI_DUMP_SPACE     begins a space: u64 ttl_ms, u8 n, r, w, mode, conflict (all 0: ordered),
 *                        3 bytes 0, the name (empty: the default space)
 *     KVI_DUMP_ENTRIES   entries of that space, each u32 key length, u32 value length,
 *                        i64 expires_ms (0: never), key, value; each key occurs once
 *     KVI_DUMP_SIBLINGS  the same layout: all values of one key
 *     KVI_DUMP_END       u64 number of spaces, u64 number of keys
 */
#ifndef KVI_API_DUMP_FORMAT_H
#define KVI_API_DUMP_FORMAT_H

#define KVI_DUMP_TEXT         "libkv dump\r\n"
#define KVI_DUMP_TEXT_LEN     12u
#define KVI_DUMP_PREAMBLE_LEN 16u
#define KVI_DUMP_FORMAT       1u
#define KVI_DUMP_SEED         UINT64_C(0x6b7664756d7031)

#define KVI_DUMP_HEADER_LEN    24u
#define KVI_DUMP_AT_KIND       0u
#define KVI_DUMP_AT_LEN        4u
#define KVI_DUMP_AT_SUM        8u
#define KVI_DUMP_AT_HEADER_SUM 16u

enum kvi_dump_kind {
    KVI_DUMP_SPACE = 1,
    KVI_DUMP_ENTRIES = 2,
    KVI_DUMP_SIBLINGS = 3,
    KVI_DUMP_END = 4
};

/* Bytes of the fixed part of a keyspace's record; the name follows. */
#define KVI_DUMP_SPACE_LEN 16u
#define KVI_DUMP_ENTRY_LEN 16u /* fixed part of an entry; key and value follow */
#define KVI_DUMP_END_LEN   16u

#endif
