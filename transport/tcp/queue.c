/*
 * The send queue of one peer, and the pool of chunks; see the header for the contract.
 */
#include "tcp/queue.h"

#include <string.h>

#include "tcp/frame.h"

#define WASTE_MAX      ((size_t)64 << 10)
#define STEP           ((size_t)4 << 10)
#define SMALL_CAPACITY (KVI_TCP_CHUNK_BYTES - sizeof(struct kvi_tcp_chunk))

/* --- the pool ----------------------------------------------------------------------------- */

static size_t memory_of(const struct kvi_tcp_chunk *c)
{
    return sizeof *c + c->size;
}

/* Takes a free chunk for size bytes that wastes little memory. */
static struct kvi_tcp_chunk *shelf_take(struct kvi_tcp_pool *pool,
                                        struct kvi_tcp_free_chunks *shelf, size_t size)
{
    struct kvi_tcp_chunk **at = &shelf->first, *c;

    while (*at && ((*at)->size < size || (*at)->size - size > WASTE_MAX + size / 4))
        at = &(*at)->next;
    c = *at;
    if (!c)
        return NULL;
    *at = c->next;
    pool->kept -= memory_of(c);
    shelf->count--;
    if (shelf->count < shelf->least)
        shelf->least = shelf->count;
    return c;
}

static void shelf_shrink(struct kvi_tcp_pool *pool, struct kvi_tcp_free_chunks *shelf, unsigned by)
{
    while (by-- > 0) {
        struct kvi_tcp_chunk *c = shelf->first;

        if (!c)
            break;
        shelf->first = c->next;
        shelf->count--;
        pool->kept -= memory_of(c);
        pool->memory->free(pool->memory->user, c);
    }
    shelf->least = shelf->count;
}

/* Rounds up so that the chunk with its header has a multiple of `step` bytes. */
static size_t round_up(size_t size, size_t step)
{
    const size_t head = sizeof(struct kvi_tcp_chunk);

    return (head + size + step - 1) / step * step - head;
}

static struct kvi_tcp_chunk *take(struct kvi_tcp_pool *pool, size_t size, bool thrifty)
{
    bool small = size <= SMALL_CAPACITY;
    struct kvi_tcp_chunk *c = NULL;

    if (small)
        size = thrifty ? round_up(size, STEP) : SMALL_CAPACITY;
    if (!thrifty || !small)
        c = shelf_take(pool, small ? &pool->small : &pool->large, size);
    if (!c) {
        size = small ? size : round_up(size, STEP);
        c = pool->memory->alloc(pool->memory->user, sizeof *c + size);
        if (!c)
            return NULL;
        c->size = size;
    }
    c->next = NULL;
    c->from = c->end = 0;
    c->messages = 0;
    c->class = KVI_TCP_SHORT;
    c->first = false;
    return c;
}

struct kvi_tcp_chunk *kvi_tcp_pool_take(struct kvi_tcp_pool *pool, size_t size)
{
    return take(pool, size, false);
}

void kvi_tcp_pool_give(struct kvi_tcp_pool *pool, struct kvi_tcp_chunk *chunk)
{
    bool small = chunk->size == SMALL_CAPACITY;
    struct kvi_tcp_free_chunks *shelf = small ? &pool->small : &pool->large;

    if (chunk->size < SMALL_CAPACITY || shelf->count >= KVI_TCP_POOL_FREE ||
        (pool->keep > 0 && pool->kept + memory_of(chunk) > pool->keep)) {
        pool->memory->free(pool->memory->user, chunk);
        return;
    }
    pool->kept += memory_of(chunk);
    chunk->next = shelf->first;
    shelf->first = chunk;
    shelf->count++;
}

bool kvi_tcp_pool_trim(struct kvi_tcp_pool *pool)
{
    unsigned most =
        pool->small.count > KVI_TCP_POOL_IDLE ? pool->small.count - KVI_TCP_POOL_IDLE : 0;

    shelf_shrink(pool, &pool->small, pool->small.least < most ? pool->small.least : most);
    shelf_shrink(pool, &pool->large, pool->large.least);
    return pool->large.count > 0 || pool->small.count > KVI_TCP_POOL_IDLE;
}

void kvi_tcp_pool_clear(struct kvi_tcp_pool *pool)
{
    shelf_shrink(pool, &pool->small, pool->small.count);
    shelf_shrink(pool, &pool->large, pool->large.count);
}

/* --- adding ------------------------------------------------------------------------------- */

static void insert_after(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool,
                         struct kvi_tcp_chunk *before, struct kvi_tcp_chunk *c)
{
    q->memory += memory_of(c);
    pool->queued += memory_of(c);
    if (before) {
        c->next = before->next;
        before->next = c;
    } else {
        c->next = q->head;
        q->head = c;
    }
    if (!c->next)
        q->tail = c;
}

/* Returns the chunk that receives the next urgent frame or precedes its chunk; NULL: it comes
 * first. */
static struct kvi_tcp_chunk *last_urgent(const struct kvi_tcp_queue *q)
{
    struct kvi_tcp_chunk *before = NULL, *c = q->head;

    if (c && (c->first || c->from > 0)) {
        before = c;
        c = c->next;
    }
    for (; c && c->class == KVI_TCP_URGENT; c = c->next)
        before = c;
    return before;
}

/* Returns the chunk that receives the next frame of this class or precedes its chunk; NULL: it
 * comes first. */
static struct kvi_tcp_chunk *place_for(const struct kvi_tcp_queue *q, enum kvi_tcp_class class)
{
    struct kvi_tcp_chunk *before;

    if (class != KVI_TCP_SHORT)
        return class == KVI_TCP_URGENT ? last_urgent(q) : q->tail;
    before = q->last_short ? q->last_short : last_urgent(q);
    if (q->passed < KVI_TCP_PASSED_MAX)
        return before;
    return before ? before->next : q->head; /* after the long frame, which has its turn */
}

/* Updates last_short and passed after a short frame was added to chunk c. */
static void note_short(struct kvi_tcp_queue *q, struct kvi_tcp_chunk *c, size_t size)
{
    if (c != q->last_short && q->passed >= KVI_TCP_PASSED_MAX)
        q->passed = 0;
    q->last_short = c;
    q->passed = c->next ? q->passed + size : 0;
}

/* Returns the chunk for a frame of this size: an existing one, or a new one in its place in the
 * queue. */
static struct kvi_tcp_chunk *chunk_for(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool,
                                       size_t size, enum kvi_tcp_class class)
{
    struct kvi_tcp_chunk *before = place_for(q, class), *c;

    if (before && before->class == class && class != KVI_TCP_LONG && !before->first &&
        before->size - before->end >= size)
        return before;
    c = take(pool, size, q->thrifty);
    if (!c)
        return NULL;
    c->class = (uint8_t) class;
    /* If the last short chunk is partly sent, the next short frame goes after this urgent one. */
    if (class == KVI_TCP_URGENT && before == q->last_short)
        q->last_short = NULL;
    insert_after(q, pool, before, c);
    return c;
}

int kvi_tcp_queue_add(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool, const kv_slice *parts,
                      size_t count, size_t len, bool urgent)
{
    size_t size = KVI_TCP_FRAME_HEAD + len;
    enum kvi_tcp_class class = urgent                  ? KVI_TCP_URGENT
                               : size > SMALL_CAPACITY ? KVI_TCP_LONG
                                                       : KVI_TCP_SHORT;
    struct kvi_tcp_chunk *c = chunk_for(q, pool, size, class);
    uint8_t *at;

    if (!c)
        return KV_ENOMEM;
    at = c->data + c->end;
    kvi_tcp_frame_head(at, len);
    at += KVI_TCP_FRAME_HEAD;
    for (size_t i = 0; i < count; i++) {
        if (parts[i].len > 0) /* the data of an empty part may be NULL */
            memcpy(at, parts[i].data, parts[i].len);
        at += parts[i].len;
    }
    c->end += size;
    c->messages++;
    q->bytes += size;
    q->messages++;
    if (class == KVI_TCP_SHORT)
        note_short(q, c, size);
    return KV_OK;
}

int kvi_tcp_queue_greet(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool, const void *hello,
                        size_t len)
{
    struct kvi_tcp_chunk *c = take(pool, len, true);

    if (!c)
        return KV_ENOMEM;
    memcpy(c->data, hello, len);
    c->end = len;
    c->first = true;
    insert_after(q, pool, NULL, c);
    q->bytes += len;
    return KV_OK;
}

/* --- sending ------------------------------------------------------------------------------ */

unsigned kvi_tcp_queue_vectors(const struct kvi_tcp_queue *q, kvi_tcp_vector *out, unsigned max)
{
    unsigned count = 0;

    for (struct kvi_tcp_chunk *c = q->head; c && count < max; c = c->next) {
        out[count].iov_base = c->data + c->from;
        out[count++].iov_len = c->end - c->from;
    }
    return count;
}

static void remove_head(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool)
{
    struct kvi_tcp_chunk *c = q->head;

    q->head = c->next;
    if (!q->head)
        q->tail = NULL;
    if (q->last_short == c)
        q->last_short = NULL;
    if (c->class == KVI_TCP_LONG)
        q->passed = 0;
    q->messages -= c->messages;
    q->bytes -= c->end - c->from;
    q->memory -= memory_of(c);
    pool->queued -= memory_of(c);
    kvi_tcp_pool_give(pool, c);
}

void kvi_tcp_queue_sent(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool, size_t bytes)
{
    while (q->head && bytes >= q->head->end - q->head->from) {
        bytes -= q->head->end - q->head->from;
        remove_head(q, pool);
    }
    if (!q->head || bytes == 0)
        return;
    q->head->from += bytes;
    q->bytes -= bytes;
    if (q->head->class == KVI_TCP_LONG) /* it is partly sent, so nothing overtakes it */
        q->passed = 0;
}

uint32_t kvi_tcp_queue_drop(struct kvi_tcp_queue *q, struct kvi_tcp_pool *pool)
{
    uint32_t messages = q->messages;

    while (q->head)
        remove_head(q, pool);
    q->passed = 0;
    return messages;
}
