/*
 * TLS of the default transport: data after the handshake, and the memory that a session keeps.
 */
#include "pair.h"

#ifndef KV_WITHOUT_TLS

#include <criterion/criterion.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/err.h>

#include "support/failmem.h"
#include "support/rng.h"
#include "support/tags.h"
#include "tls/impl.h"

#define KEY   "sixteen bytes or more"
#define LARGE ((size_t)3 << 20)

static unsigned char *pattern(size_t len)
{
    unsigned char *bytes = malloc(len);
    kvt_rng rng;

    cr_assert_not_null(bytes);
    kvt_rng_init(&rng, 7);
    for (size_t i = 0; i < len; i++)
        bytes[i] = (unsigned char)kvt_rng_next(&rng);
    return bytes;
}

/* --- large amounts of data -------------------------------------------------------------------- */

/* Writes len bytes to one session and reads them from the other, moving step bytes and reading room
 * bytes at a time. */
static void transfer(struct kvi_tls_session *from, struct kvi_tls_session *to, size_t len,
                     size_t step, size_t capacity)
{
    unsigned char *bytes = pattern(len), *heard = malloc(len);
    size_t written = 0, read = 0;

    cr_assert_not_null(heard);
    while (read < len) {
        size_t n = 0;

        cr_assert_eq(kvi_tls_write(from, bytes + written, len - written, &n), KV_OK);
        written += n;
        cr_assert_leq(kvi_tls_pending(from).len, KVI_TLS_PENDING_MAX);
        tls_move(from, to, step);
        do {
            size_t want = capacity < len - read ? capacity : len - read;
            cr_assert_eq(kvi_tls_read(to, heard + read, want, &n), KV_OK, "%s", kv_error_detail());
            cr_assert_leq(n, want);
            read += n;
        } while (n > 0 && read < len);
    }
    cr_assert_eq(written, len);
    cr_assert_eq(memcmp(heard, bytes, len), 0);
    free(bytes);
    free(heard);
}

Test(tls_stream, large_message_through_small_buffers, TAGS(clock))
{
    static const struct {
        size_t step, capacity;
    } cases[] = {{SIZE_MAX, SIZE_MAX}, {SIZE_MAX, 1000}, {1460, 4096}, {100000, 1 << 20}};
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        transfer(p.client, p.server, LARGE, cases[i].step, cases[i].capacity);
        transfer(p.server, p.client, LARGE, cases[i].step, cases[i].capacity);
    }
    transfer(p.client, p.server, 40000, 1, SIZE_MAX);
    tls_pair_free(&p);
    kvi_tls_free(tls);
}

Test(tls_stream, nothing_is_kept_but_a_small_buffer, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);

    transfer(p.client, p.server, LARGE, SIZE_MAX, SIZE_MAX);
    cr_assert_leq(p.client->out.cap, KVI_TLS_QUEUE_KEEP);
    cr_assert_leq(p.server->in.cap, KVI_TLS_QUEUE_KEEP);
    tls_pair_free(&p);
    kvi_tls_free(tls);
}

/* The lender overwrites and frees each piece when the session has read some or none of it. */
Test(tls_stream, lent_bytes_arrive_in_order_and_outlive_their_buffer, TAGS(clock))
{
    enum { LEN = 200 << 10 };
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);
    unsigned char *bytes = pattern(LEN), *heard = malloc(LEN);
    size_t got = 0, n;
    kv_slice waiting;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    cr_assert_eq(kvi_tls_write(p.client, bytes, LEN, &n), KV_OK);
    while ((waiting = kvi_tls_pending(p.client)).len > 0) {
        size_t len = 1 + kvt_rng_below(&rng, waiting.len < 30000 ? waiting.len : 30000);
        void *piece = memcpy(malloc(len), waiting.data, len);

        kvi_tls_sent(p.client, len);
        kvi_tls_lend(p.server, (kv_slice){piece, len});
        n = kvt_rng_below(&rng, 2) * kvt_rng_below(&rng, LEN - got);
        cr_assert_eq(kvi_tls_read(p.server, heard + got, n, &n), KV_OK);
        got += n;
        kvi_tls_end_lend(p.server);
        free(memset(piece, 0, len));
    }
    cr_assert_eq(kvi_tls_read(p.server, heard + got, LEN - got, &n), KV_OK);
    cr_assert_eq(got + n, LEN);
    cr_assert_arr_eq(heard, bytes, LEN);
    tls_pair_free(&p);
    kvi_tls_free(tls);
    free(bytes);
    free(heard);
}

Test(tls_stream, lent_bytes_beyond_the_limit_end_the_session, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);
    unsigned char *bytes = pattern(KVI_TLS_PENDING_MAX + 1);
    size_t n;

    kvi_tls_lend(p.server, (kv_slice){bytes, KVI_TLS_PENDING_MAX + 1});
    kvi_tls_end_lend(p.server);
    cr_assert_eq(kvi_tls_read(p.server, bytes, 1, &n), KV_EACCES);
    cr_assert_str_eq(kv_error_detail(), "TLS accepts no more data");
    tls_pair_free(&p);
    kvi_tls_free(tls);
    free(bytes);
}

Test(tls_stream, unread_bytes_are_bounded, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);
    unsigned char *bytes = pattern(LARGE), *heard = malloc(LARGE);
    size_t written = 0, fed = 0, n = 1;
    kv_slice waiting;

    cr_assert_not_null(heard);
    while (n > 0) { /* pieces of odd sizes */
        cr_assert_eq(kvi_tls_write(p.client, bytes + written, 5001, &n), KV_OK);
        written += n;
    }
    waiting = kvi_tls_pending(p.client);
    cr_assert_leq(waiting.len, KVI_TLS_PENDING_MAX);
    cr_assert_gt(waiting.len, KVI_TLS_PENDING_MAX - (8 << 10), "room is wasted");
    for (n = 1; n > 0; fed += n)
        cr_assert_eq(kvi_tls_feed(p.server, bytes, 7001, &n), KV_OK);
    cr_assert_eq(fed, KVI_TLS_PENDING_MAX);
    tls_pair_free(&p);

    p = tls_pair_ready(tls, tls);
    for (written = 0, n = 1; n > 0; written += n)
        cr_assert_eq(kvi_tls_write(p.client, bytes + written, 16 << 10, &n), KV_OK);
    kvi_tls_close(p.client); /* there is still space for that */
    while (tls_move(p.client, p.server, 3000) > 0)
        continue;
    for (fed = 0, n = 1; n > 0; fed += n) {
        int err = kvi_tls_read(p.server, heard + fed, LARGE - fed, &n);
        if (err == KV_ENOTFOUND)
            break;
        cr_assert_eq(err, KV_OK);
    }
    cr_assert_eq(fed, written);
    cr_assert_eq(memcmp(heard, bytes, fed), 0);
    free(heard);
    free(bytes);
    tls_pair_free(&p);
    kvi_tls_free(tls);
}

Test(tls_stream, nothing_before_the_handshake, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_new(tls, tls);
    char byte = 'x';
    size_t n = 0;

    cr_assert_eq(kvi_tls_write(p.client, &byte, 1, &n), KV_EINVAL);
    cr_assert_eq(kvi_tls_read(p.client, &byte, 1, &n), KV_EINVAL);
    cr_assert_eq(kvi_tls_identity(p.client).len, (size_t)0);
    cr_assert(!kvi_tls_covers_host(p.client, "a.example"));
    kvi_tls_close(p.client);
    cr_assert_eq(kvi_tls_pending(p.client).len, (size_t)0);
    tls_pair_free(&p);
    kvi_tls_free(tls);
}

Test(tls_stream, keys_are_renewed, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);

    for (int i = 0; i < 100; i++) {
        p.client->records = KVI_TLS_RECORDS_PER_KEY;
        tls_say(p.client, p.server, "with a new key");
        cr_assert_eq(p.client->records, (uint64_t)1);
    }
    p.server->records = KVI_TLS_RECORDS_PER_KEY;
    transfer(p.server, p.client, LARGE, SIZE_MAX, SIZE_MAX);
    tls_say(p.client, p.server, "and back");
    tls_pair_free(&p);
    kvi_tls_free(tls);
}

/* --- the end of a stream ---------------------------------------------------------------------- */

Test(tls_stream, ended_properly, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);
    char heard[64];
    size_t n = 0;

    cr_assert_eq(kvi_tls_write(p.client, "the last", 8, &n), KV_OK);
    kvi_tls_close(p.client);
    kvi_tls_close(p.client);
    cr_assert_eq(kvi_tls_write(p.client, "more", 4, &n), KV_EINVAL);
    while (tls_move(p.client, p.server, SIZE_MAX) > 0)
        continue;
    cr_assert_eq(kvi_tls_read(p.server, heard, sizeof heard, &n), KV_OK);
    cr_assert_eq(n, (size_t)8);
    cr_assert_eq(kvi_tls_read(p.server, heard, sizeof heard, &n), KV_ENOTFOUND);
    cr_assert_eq(kvi_tls_read(p.server, heard, sizeof heard, &n), KV_ENOTFOUND);
    tls_say(p.server, p.client, "the other way it goes on");
    tls_pair_free(&p);
    kvi_tls_free(tls);
}

Test(tls_stream, cut_off, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(tls, tls);
    char heard[64];
    size_t n = 0, taken = 0;
    kv_slice waiting;

    cr_assert_eq(kvi_tls_write(p.client, "cut off in the middle", 21, &n), KV_OK);
    waiting = kvi_tls_pending(p.client);
    cr_assert_eq(kvi_tls_feed(p.server, waiting.data, waiting.len - 1, &taken), KV_OK);
    n = 9;
    cr_assert_eq(kvi_tls_read(p.server, heard, sizeof heard, &n), KV_OK);
    cr_assert_eq(n, (size_t)0, "no part of a record is believed");
    tls_pair_free(&p);
    kvi_tls_free(tls);
}

Test(tls_stream, modified_in_transit, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);

    for (size_t at = 0; at < 60; at++) {
        struct tls_pair p = tls_pair_ready(tls, tls);
        unsigned char bytes[256];
        char heard[64], why[512];
        size_t n = 0, len;
        int err;

        cr_assert_eq(kvi_tls_write(p.client, "first", 5, &n), KV_OK);
        len = kvi_tls_pending(p.client).len; /* 27: the test changes each byte of it */
        cr_assert_eq(kvi_tls_write(p.client, "a second one, and more", 22, &n), KV_OK);
        memcpy(bytes, kvi_tls_pending(p.client).data, kvi_tls_pending(p.client).len);
        bytes[at] ^= 0x41;
        cr_assert_eq(kvi_tls_feed(p.server, bytes, kvi_tls_pending(p.client).len, &n), KV_OK);
        err = kvi_tls_read(p.server, heard, sizeof heard, &n);
        if (err == KV_OK) { /* the intact first record, or one with a longer length */
            cr_assert_eq(n, at < len ? (size_t)0 : (size_t)5, "byte %zu", at);
            err = kvi_tls_read(p.server, heard, sizeof heard, &n);
        }
        cr_assert(err == KV_EACCES || (err == KV_OK && n == 0), "byte %zu: %d", at, err);
        if (err == KV_EACCES) {
            snprintf(why, sizeof why, "%s", kv_error_detail());
            cr_assert_eq(kvi_tls_read(p.server, heard, sizeof heard, &n), KV_EACCES);
            cr_assert_str_eq(kv_error_detail(), why);
            cr_assert_eq(kvi_tls_write(p.server, "x", 1, &n), KV_EACCES);
            cr_assert_eq(kvi_tls_feed(p.server, "x", 1, &n), KV_EACCES);
        }
        cr_assert_eq(ERR_peek_error(), 0UL);
        tls_pair_free(&p);
    }
    kvi_tls_free(tls);
}

/* --- lack of memory --------------------------------------------------------------------------- */

/* Runs a short session. Returns the first error, or KV_OK. */
static int life(const kv_allocator *memory)
{
    static const char key[] = KEY;
    struct tls_pair p = {0};
    struct kvi_tls *tls = NULL;
    size_t n = 0;
    int err = kvi_tls_new(memory, NULL, (kv_slice){key, sizeof key}, &tls);

    if (!err)
        err = kvi_tls_session_new(tls, true, &p.client);
    if (!err)
        err = kvi_tls_session_new(tls, false, &p.server);
    if (!err) {
        p.client_said = p.server_said = KV_EBUSY;
        tls_shake(&p, SIZE_MAX);
        err = p.client_said && p.client_said != KV_EBUSY ? p.client_said : p.server_said;
        if (err == KV_EBUSY) /* the link has stopped because the received data could not be
                                stored */
            err = p.client->failed ? p.client->failed : p.server->failed;
    }
    if (!err)
        err = kvi_tls_write(p.client, key, sizeof key, &n);
    kvi_tls_session_free(p.client);
    kvi_tls_session_free(p.server);
    kvi_tls_free(tls);
    return err;
}

Test(tls_stream, without_memory, TAGS(clock))
{
    kvt_failmem fm;
    kvi_mem mem;

    kvt_failmem_init(&fm, &mem);
    for (size_t n = 0;; n++) {
        int err;

        kvt_failmem_arm(&fm, n, false);
        err = life(&mem.host);
        cr_assert_eq(kvt_failmem_live(&fm), (size_t)0, "allocation %zu", n);
        if (!kvt_failmem_disarm(&fm)) {
            cr_assert_eq(err, KV_OK);
            cr_assert_gt(n, (size_t)5);
            break;
        }
        cr_assert_eq(err, KV_ENOMEM, "allocation %zu: %d %s", n, err, kv_error_detail());
    }
}

#endif
