/*
 * The protocol between a test and its node processes (node_worker.c): structs over a socket pair
 * that keeps message boundaries (SOCK_SEQPACKET). Both ends are built from this header. For a node
 * that was built with an older kv.h, the structs of kv.h may be smaller; it fills in what it knows.
 *
 * 1. The test sends a procs_setup, and the node returns the result of the open in an answer with id
 *    0. After that each request gets one answer, in any order.
 * 2. A node ends at once when its test has ended.
 * 3. A value is a text that names its writer, a NUL, and filler bytes that follow from the text. So
 *    an answer needs only the text, and whether the rest was correct.
 */
#ifndef KVT_INTEGRATION_PROCESSES_PROTOCOL_H
#define KVT_INTEGRATION_PROCESSES_PROTOCOL_H

#include <string.h>

#include <kv.h>

#define PROCS_FD          3 /* the node's end of the socket pair */
#define PROCS_PATH_MAX    320
#define PROCS_ADDRESS_MAX 256
#define PROCS_SEEDS_MAX   4
#define PROCS_STRONG      "strong" /* the name of the strong keyspace */
#define PROCS_SECRET_MAX  64
#define PROCS_KEY_MAX     64
#define PROCS_TEXT_MAX    48 /* including the NUL */
#define PROCS_CONTEXT_MAX 2048
#define PROCS_VALUES_MAX  64 /* in an answer; the count may be larger */
#define PROCS_MEMBERS_MAX 8
#define PROCS_DETAIL_MAX  512
#define PROCS_ANSWER_MAX  32768

/** How a node opens its store. Zero is the default, "" means none. */
typedef struct procs_setup {
    char dir[PROCS_PATH_MAX]; /* "": in memory */
    char log[PROCS_PATH_MAX]; /* file to which the log is appended */
    char listen[PROCS_ADDRESS_MAX], advertise[PROCS_ADDRESS_MAX];
    char seeds[PROCS_SEEDS_MAX][PROCS_ADDRESS_MAX];
    unsigned seed_count;
    uint8_t durability, mode, workers, start;
    uint8_t n, r, w, conflict;
    bool has_policy;
    bool strong; /* the keyspace PROCS_STRONG as well */
    bool trusted;
    bool salvage;           /* KV_SALVAGE */
    bool table_format_1;    /* KV_TABLE_FORMAT_1; releases ignore it */
    bool client;            /* KV_CLIENT */
    bool own_tcp;           /* the program makes the transport with kv_tcp_new() itself */
    int64_t clock_shift_ms; /* error of the wall clock (own_tcp) */
    size_t memory;
    size_t secret_len; /* of the cluster's secret */
    char secret[PROCS_SECRET_MAX];
    char ca[PROCS_PATH_MAX], certificate[PROCS_PATH_MAX], key[PROCS_PATH_MAX]; /* file names */
} procs_setup;

enum {
    PROCS_GET = KV_REQUEST_GET,
    PROCS_PUT = KV_REQUEST_PUT,
    PROCS_DELETE = KV_REQUEST_DELETE,
    PROCS_MEMBERS = 10,
    PROCS_STATISTICS = 11,
    PROCS_TCP = 12, /* only with own_tcp */
    PROCS_CLOSE = 13,
    PROCS_WALK = 14, /* iterates over all keys with the request's key as prefix */
    PROCS_REPAIR = 15,
    /* Only at nodes of today: */
    PROCS_STORED = 16, /* counts the stored values of a key, including expired ones */
    PROCS_SWEEP = 17,  /* PROCS_STORED, and ends the wait before a sweep (tombstones/sweep.h) */
    PROCS_DISK = 18,   /* only at disk_worker.c: sets the state of the disk */
    PROCS_STEP = 19    /* only at serial_worker.c: see serial_protocol.h */
};

enum { PROCS_DISK_WORKS, PROCS_DISK_FULL, PROCS_DISK_FAILS, PROCS_DISK_HANGS };

typedef struct procs_request {
    uint32_t id; /* not 0 */
    uint8_t call, r, w, durability;
    uint8_t condition;
    uint8_t disk; /* PROCS_DISK: PROCS_DISK_WORKS … */
    bool strong;  /* a get, put or delete in PROCS_STRONG */
    uint32_t flags, timeout_ms, ttl_ms;
    uint32_t value_len; /* 0: the text and its NUL */
    uint16_t key_len, context_len;
    char key[PROCS_KEY_MAX];
    char text[PROCS_TEXT_MAX];
    uint8_t context[PROCS_CONTEXT_MAX];
} procs_request;

typedef struct procs_value {
    char text[PROCS_TEXT_MAX];
    uint32_t len;
    bool intact;
} procs_value;

typedef struct procs_answer {
    uint32_t id;
    int err;
    char detail[PROCS_DETAIL_MAX];
    union {
        struct {
            uint8_t acks, primaries, fallbacks, durability;
            uint32_t count;
            uint16_t context_len;
            uint8_t context[PROCS_CONTEXT_MAX];
            procs_value values[PROCS_VALUES_MAX];
        } op;
        struct {
            size_t count;
            kv_member items[PROCS_MEMBERS_MAX];
        } members;
        kv_statistics statistics;
        kv_tcp_statistics tcp;
        uint64_t walked; /* number of entries */
        kv_repair_report repair;
        uint32_t stored; /* number of values */
        uint32_t struck; /* PROCS_DISK: system calls that have failed or hung so far */
        /* Larger than today's structs of kv.h, which may grow. */
        uint64_t storage[PROCS_ANSWER_MAX / sizeof(uint64_t)];
    } u;
} procs_answer;

static_assert(sizeof(((procs_answer *)0)->u) == PROCS_ANSWER_MAX,
              "an answer has another length with an older kv.h");

static inline unsigned char procs_filler(const char *text, size_t at)
{
    return (unsigned char)((unsigned char)text[0] * 31u + at * 7u + at / 251u);
}

/** Writes the value for a text, with len bytes or as many as the text needs. Returns the length. */
static inline size_t procs_value_write(unsigned char *out, const char *text, size_t len)
{
    size_t text_len = strlen(text) + 1;

    memcpy(out, text, text_len);
    for (size_t i = text_len; i < len; i++)
        out[i] = procs_filler(text, i);
    return len > text_len ? len : text_len;
}

static inline void procs_value_read(procs_value *out, const unsigned char *bytes, size_t len)
{
    size_t text_len = len > 0 ? strnlen((const char *)bytes, len) : 0;

    memset(out, 0, sizeof *out);
    out->len = (uint32_t)len;
    out->intact = text_len < len && text_len < PROCS_TEXT_MAX;
    if (!out->intact)
        return;
    memcpy(out->text, bytes, text_len);
    for (size_t i = text_len + 1; i < len; i++)
        out->intact = out->intact && bytes[i] == procs_filler(out->text, i);
}

#endif
