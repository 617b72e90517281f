/*
 * The send queue: keeps the order, sends urgent frames first, and allocates nothing when its pool
 * is warm.
 */
#include <criterion/criterion.h>

#include <stdlib.h>
#include <string.h>

#include "support/failmem.h"
#include "support/tags.h"
#include "tcp/frame.h"
#include "tcp/queue.h"

static kvt_failmem fm;
static kvi_mem mem;
static struct kvi_tcp_pool pool;
static struct kvi_tcp_queue q;

static void setup(void)
{
    kvt_failmem_init(&fm, &mem);
    memset(&pool, 0, sizeof pool);
    memset(&q, 0, sizeof q);
    pool.memory = &mem.host;
}

static void teardown(void)
{
    (void)kvi_tcp_queue_drop(&q, &pool);
    kvi_tcp_pool_clear(&pool);
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}

static void add(const char *text, bool urgent)
{
    kv_slice part = {text, strlen(text)};

    cr_assert_eq(kvi_tcp_queue_add(&q, &pool, &part, 1, part.len, urgent), KV_OK);
}

/* Takes up to `most` bytes from the queue, in the order in which they are sent. */
static size_t leave(uint8_t *out, size_t most)
{
    kvi_tcp_vector v[3];
    unsigned count = kvi_tcp_queue_vectors(&q, v, 3);
    size_t len = 0, before = q.bytes;

    for (unsigned i = 0; i < count; i++) {
        size_t piece = v[i].iov_len < most - len ? v[i].iov_len : most - len;

        memcpy(out + len, v[i].iov_base, piece);
        len += piece;
    }
    kvi_tcp_queue_sent(&q, &pool, len);
    cr_assert_eq(q.bytes, before - len);
    return len;
}

/* Writes all queued messages as one text. */
static void texts(char *out)
{
    static uint8_t bytes[1 << 20];
    size_t len = 0, at = 0;

    while (q.bytes > 0)
        len += leave(bytes + len, sizeof bytes - len);
    while (at < len) {
        size_t message_len;

        cr_assert_eq(kvi_tcp_frame_scan(bytes + at, len - at, &message_len), KVI_TCP_WHOLE);
        memcpy(out, bytes + at + KVI_TCP_FRAME_HEAD, message_len);
        out += message_len;
        at += KVI_TCP_FRAME_HEAD + message_len;
    }
    *out = '\0';
    cr_assert_eq(q.messages, 0);
    cr_assert_null(q.head);
    cr_assert_null(q.tail);
}

Test(transport_tcp_queue, in_order_and_urgent_first, TAGS(clock), .init = setup, .fini = teardown)
{
    char out[64];
    uint8_t byte;

    add("a", false);
    add("b", false);
    add("X", true);
    add("c", false);
    add("Y", true);
    texts(out);
    cr_assert_str_eq(out, "XYabc");

    add("a", false);
    add("b", false);
    cr_assert_eq(kvi_tcp_queue_greet(&q, &pool, "\x01\0\0\0h", 5), KV_OK);
    add("X", true);
    add("c", false);
    texts(out);
    cr_assert_str_eq(out, "hXabc");

    add("a", false);
    cr_assert_eq(leave(&byte, 1), 1);
    add("X", true);
    add("b", false);
    add("Y", true);
    cr_assert_eq(q.head->from, 1);
    kvi_tcp_queue_sent(&q, &pool, KVI_TCP_FRAME_HEAD); /* the rest of message a */
    texts(out);
    cr_assert_str_eq(out, "XYb");
}

Test(transport_tcp_queue, parts_and_sizes, TAGS(clock), .init = setup, .fini = teardown)
{
    static char big[200000], out[500000];
    kv_slice parts[4] = {{"ab", 2}, {NULL, 0}, {"c", 1}, {NULL, 0}};

    cr_assert_eq(kvi_tcp_queue_add(&q, &pool, parts, 4, 3, false), KV_OK);
    memset(big, 'x', sizeof big - 1);
    add(big, false);
    add("d", false);
    add(big, true);
    cr_assert_eq(q.messages, 4);
    cr_assert_eq(q.bytes, 4 * KVI_TCP_FRAME_HEAD + 4 + 2 * (sizeof big - 1));
    texts(out);
    cr_assert_eq(memcmp(out, big, sizeof big - 1), 0);
    cr_assert_eq(memcmp(out + sizeof big - 1, "abc", 3), 0);
    cr_assert_eq(out[sizeof big + 2], 'd');
    cr_assert_str_eq(out + sizeof big + 3, big);
}

Test(transport_tcp_queue, warm_it_allocates_nothing, TAGS(clock), .init = setup, .fini = teardown)
{
    static char message[1000];
    uint8_t sink[4096];
    size_t before;

    memset(message, 'm', sizeof message - 1);
    for (unsigned round = 0; round < 3; round++) {
        if (round == 2)
            before = kvt_failmem_calls(&fm);
        for (unsigned i = 0; i < 500; i++)
            add(message, i % 50 == 0);
        while (q.bytes > 0)
            (void)leave(sink, sizeof sink);
    }
    cr_assert_eq(kvt_failmem_calls(&fm), before);
    cr_assert_leq(pool.small.count, KVI_TCP_POOL_FREE);
}

/* Adds a long frame that consists of one letter. */
static void add_long(char letter)
{
    static char message[100001];

    memset(message, letter, sizeof message - 1);
    add(message, false);
}

/* Writes the first letters of the queued frames, in the order in which they are sent. */
static void letters(char *out)
{
    static char all[1 << 20];
    char last = '\0';

    texts(all);
    for (const char *c = all; *c; c++)
        if (*c != last)
            *out++ = last = *c;
    *out = '\0';
}

Test(transport_tcp_queue, short_ones_pass_long_ones, TAGS(clock), .init = setup, .fini = teardown)
{
    static char message[50001];
    char out[64];
    uint8_t byte;

    add_long('A');
    add_long('B');
    add("s", false);
    add("t", false);
    add("X", true);
    letters(out);
    cr_assert_str_eq(out, "XstAB", "%s", out);

    add_long('A');
    add_long('B');
    cr_assert_eq(leave(&byte, 1), 1);
    add("s", false);
    add("X", true);
    add("t", false);
    kvi_tcp_queue_sent(&q, &pool, KVI_TCP_FRAME_HEAD - 1 + 100000);
    letters(out);
    cr_assert_str_eq(out, "XstB", "one that has begun to leave is not passed: %s", out);

    add_long('A');
    add_long('B');
    for (char c = 'a'; c < 'p'; c++) {
        memset(message, c, sizeof message - 1);
        add(message, false);
    }
    letters(out);
    cr_assert_str_eq(out, "abcdefAghijklBmno", "long ones have their turn: %s", out);
}

/* The start of each message in each_class_keeps_its_order. */
struct header {
    uint32_t class, number;
};

static void add_numbered(enum kvi_tcp_class class, uint32_t number)
{
    static char rest[200000];
    struct header h = {class, number};
    size_t len = class == KVI_TCP_LONG ? 65536 + number * 7919 % 100000 : number * 977 % 9000;
    kv_slice parts[2] = {{&h, sizeof h}, {rest, len}};

    cr_assert_eq(kvi_tcp_queue_add(&q, &pool, parts, 2, sizeof h + len, class == KVI_TCP_URGENT),
                 KV_OK);
}

/* Takes the complete frames from the start of bytes, and returns the length of the rest. */
static size_t take_numbered(uint8_t *bytes, size_t len, uint32_t taken[3])
{
    size_t at = 0, message_len;
    struct header h;

    while (kvi_tcp_frame_scan(bytes + at, len - at, &message_len) == KVI_TCP_WHOLE) {
        memcpy(&h, bytes + at + KVI_TCP_FRAME_HEAD, sizeof h);
        cr_assert_leq(h.class, KVI_TCP_LONG);
        cr_assert_eq(h.number, taken[h.class]++, "class %u is out of order", h.class);
        at += KVI_TCP_FRAME_HEAD + message_len;
    }
    memmove(bytes, bytes + at, len - at);
    return len - at;
}

/* Adds messages and sends pieces in random order, so that messages of all classes are added while
 * others are partly sent. */
Test(transport_tcp_queue, each_class_keeps_its_order, TAGS(clock), .init = setup, .fini = teardown)
{
    static uint8_t bytes[1 << 20];
    uint32_t added[3] = {0}, taken[3] = {0}, random = 1;
    size_t len = 0;

    for (unsigned i = 0; i < 20000 || q.bytes > 0; i++) {
        random = random * 1664525 + 1013904223;
        q.thrifty = random >> 30 == 0;
        if (i < 20000 && random >> 16 & 1) {
            enum kvi_tcp_class class = (random >> 17) % 8 ? KVI_TCP_SHORT : (random >> 20) % 3;

            add_numbered(class, added[class]++);
        } else {
            len += leave(bytes + len, (random >> 17) % 18000);
            len = take_numbered(bytes, len, taken);
        }
    }
    cr_assert_eq(len, 0);
    cr_assert_arr_eq(taken, added, sizeof added);
}

Test(transport_tcp_queue, large_chunks_are_kept_and_go_when_idle, TAGS(clock), .init = setup,
     .fini = teardown)
{
    static char message[100001];
    static uint8_t sink[1 << 20];
    struct kvi_tcp_chunk *small[10];

    memset(message, 'm', sizeof message - 1);
    for (unsigned i = 0; i < 25; i++)
        add(message, false);
    cr_assert_eq(kvt_failmem_calls(&fm), 25, "each by itself");
    for (unsigned i = 0; i < 10; i++) {
        small[i] = kvi_tcp_pool_take(&pool, 1);
        cr_assert_not_null(small[i]);
    }
    for (unsigned i = 0; i < 10; i++)
        kvi_tcp_pool_give(&pool, small[i]);
    while (q.bytes > 0)
        (void)leave(sink, sizeof sink);
    cr_assert_eq(pool.large.count, KVI_TCP_POOL_FREE);
    cr_assert_eq(pool.small.count, 10);
    cr_assert(kvi_tcp_pool_trim(&pool), "they were used just now");
    cr_assert_eq(pool.large.count, KVI_TCP_POOL_FREE);
    add(message, false);
    while (q.bytes > 0)
        (void)leave(sink, sizeof sink);
    cr_assert(kvi_tcp_pool_trim(&pool));
    cr_assert_eq(pool.large.count, 1, "one was needed");
    cr_assert_eq(pool.small.count, KVI_TCP_POOL_IDLE);
    cr_assert_not(kvi_tcp_pool_trim(&pool));
    cr_assert_eq(pool.large.count, 0);
    cr_assert_eq(kvt_failmem_live(&fm), KVI_TCP_POOL_IDLE);
}

Test(transport_tcp_queue, without_memory_nothing_changes, TAGS(clock), .init = setup,
     .fini = teardown)
{
    kv_slice part = {"m", 1};
    char out[8];

    kvt_failmem_arm(&fm, 0, false);
    cr_assert_eq(kvi_tcp_queue_add(&q, &pool, &part, 1, 1, false), KV_ENOMEM);
    cr_assert_eq(q.bytes, 0);
    kvt_failmem_arm(&fm, 0, false);
    cr_assert_eq(kvi_tcp_queue_greet(&q, &pool, "h", 1), KV_ENOMEM);
    cr_assert_null(q.head);
    add("a", false);
    kvt_failmem_arm(&fm, 0, false);
    cr_assert_eq(kvi_tcp_queue_add(&q, &pool, &part, 1, 1, true), KV_ENOMEM);
    cr_assert_eq(q.messages, 1);
    texts(out);
    cr_assert_str_eq(out, "a");
}

Test(transport_tcp_queue, dropping_counts, TAGS(clock), .init = setup, .fini = teardown)
{
    uint8_t bytes[8];

    for (unsigned i = 0; i < 10; i++)
        add("abc", false);
    (void)leave(bytes, 8);
    cr_assert_eq(kvi_tcp_queue_drop(&q, &pool), 10, "a chunk counts until it has left as a whole");
    cr_assert_eq(q.bytes, 0);
    cr_assert_eq(kvi_tcp_queue_drop(&q, &pool), 0);
}

/* Many peers accept no data, and each has one or two heartbeats in its queue. */
Test(transport_tcp_queue, frames_that_may_wait_long_take_little_memory, TAGS(clock), .init = setup,
     .fini = teardown)
{
    static char message[100001];

    memset(message, 'm', sizeof message - 1);
    q.thrifty = true;
    add("heartbeat", true);
    cr_assert_leq(q.memory, 4096);
    add(message, false);
    cr_assert_leq(q.memory, 4096 + 2 * KVI_TCP_CHUNK_BYTES);
    cr_assert_eq(pool.queued, q.memory);
    (void)kvi_tcp_queue_drop(&q, &pool);
    cr_assert_eq(pool.queued + q.memory, 0);
    cr_assert_eq(pool.small.count, 0);
    pool.keep = KVI_TCP_CHUNK_BYTES;
    q.thrifty = false;
    for (unsigned i = 0; i < 3; i++)
        add(message, false);
    (void)kvi_tcp_queue_drop(&q, &pool);
    cr_assert_eq(pool.large.count, 0, "what nobody uses is bounded, too");
}
