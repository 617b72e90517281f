/*
 * The queues of ciphertext of a TLS session, and the BIO by which OpenSSL reads and writes them.
 *
 * 1. The bytes of a queue are contiguous, so they can be sent without copying. They are moved to
 *    the front of their buffer only if at least half of it is free there. So each byte is moved a
 *    bounded number of times, however small the sent pieces are.
 * 2. If there is no data or no space, OpenSSL is told to retry, never that the stream has ended.
 *    Only the caller knows that.
 *
 * One thread at a time may use a session and its queues.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#define QUEUE_FIRST ((size_t)4 << 10)

void *kvi_tls_alloc(const kv_allocator *memory, size_t bytes)
{
    return memory->alloc ? memory->alloc(memory->user, bytes) : malloc(bytes);
}

void kvi_tls_release(const kv_allocator *memory, void *old)
{
    if (!old)
        return;
    if (memory->free)
        memory->free(memory->user, old);
    else
        free(old);
}

/* --- Queues ----------------------------------------------------------------------------------- */

static int grow(struct kvi_tls_queue *q, const kv_allocator *memory, size_t want)
{
    size_t cap = QUEUE_FIRST, len = q->end - q->start;
    unsigned char *data;

    while (cap < want)
        cap *= 2; /* a power of two, like the maximum */
    data = kvi_tls_alloc(memory, cap);
    if (!data)
        return KV_ENOMEM;
    if (len > 0)
        memcpy(data, q->data + q->start, len);
    kvi_tls_release(memory, q->data);
    *q = (struct kvi_tls_queue){data, 0, len, cap};
    return KV_OK;
}

int kvi_tls_queue_reserve(struct kvi_tls_queue *q, const kv_allocator *memory, size_t len,
                          size_t *capacity)
{
    size_t waiting = q->end - q->start;
    size_t most = KVI_TLS_PENDING_MAX - waiting;
    size_t want = waiting + (len < most ? len : most);

    if (q->start + want > q->cap) {
        if (want <= q->cap && q->start >= q->cap / 2) {
            memmove(q->data, q->data + q->start, waiting);
            q->start = 0;
            q->end = waiting;
        } else if (q->cap < KVI_TLS_PENDING_MAX) {
            int err = grow(q, memory, want > q->cap ? want : q->cap + 1);
            if (err)
                return err;
        }
    }
    *capacity = q->cap - q->end;
    return KV_OK;
}

void kvi_tls_queue_put(struct kvi_tls_queue *q, const void *bytes, size_t len)
{
    if (len == 0)
        return;
    memcpy(q->data + q->end, bytes, len);
    q->end += len;
}

void kvi_tls_queue_drop(struct kvi_tls_queue *q, const kv_allocator *memory, size_t len)
{
    size_t waiting = q->end - q->start;

    q->start += len < waiting ? len : waiting;
    if (q->start < q->end)
        return;
    q->start = q->end = 0;
    if (q->cap > KVI_TLS_QUEUE_KEEP)
        kvi_tls_queue_deinit(q, memory);
}

void kvi_tls_queue_deinit(struct kvi_tls_queue *q, const kv_allocator *memory)
{
    kvi_tls_release(memory, q->data);
    *q = (struct kvi_tls_queue){NULL, 0, 0, 0};
}

/* --- The BIO ---------------------------------------------------------------------------------- */

static int stream_read(BIO *bio, char *out, int len)
{
    struct kvi_tls_session *s = BIO_get_data(bio);
    bool queued = s->in.end > s->in.start;
    size_t n = queued ? s->in.end - s->in.start : s->lent.len;

    BIO_clear_retry_flags(bio);
    if (len <= 0)
        return 0;
    if (n == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    if (n > (size_t)len)
        n = (size_t)len;
    memcpy(out, queued ? s->in.data + s->in.start : s->lent.data, n);
    if (queued)
        kvi_tls_queue_drop(&s->in, &s->tls->memory, n);
    else
        s->lent = (kv_slice){(const char *)s->lent.data + n, s->lent.len - n};
    return (int)n;
}

static int stream_write(BIO *bio, const char *bytes, int len)
{
    struct kvi_tls_session *s = BIO_get_data(bio);
    size_t capacity = 0;

    BIO_clear_retry_flags(bio);
    if (len <= 0)
        return 0;
    if (kvi_tls_queue_reserve(&s->out, &s->tls->memory, (size_t)len, &capacity)) {
        s->no_memory = true;
        return -1;
    }
    if (capacity == 0) {
        BIO_set_retry_write(bio);
        return -1;
    }
    if (capacity > (size_t)len)
        capacity = (size_t)len;
    kvi_tls_queue_put(&s->out, bytes, capacity);
    return (int)capacity;
}

static long stream_ctrl(BIO *bio, int what, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return what == BIO_CTRL_FLUSH ? 1 : 0;
}

BIO_METHOD *kvi_tls_stream_new(void)
{
    /* A generic type: OpenSSL has only 128 type numbers for the whole process. */
    BIO_METHOD *m = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "libkv");

    if (!m)
        return NULL;
    if (!BIO_meth_set_read(m, stream_read) || !BIO_meth_set_write(m, stream_write) ||
        !BIO_meth_set_ctrl(m, stream_ctrl)) {
        BIO_meth_free(m);
        return NULL;
    }
    return m;
}

BIO *kvi_tls_stream_open(struct kvi_tls_session *s)
{
    BIO *bio = BIO_new(s->tls->stream);

    if (!bio)
        return NULL;
    BIO_set_data(bio, s);
    BIO_set_init(bio, 1);
    return bio;
}

#endif
