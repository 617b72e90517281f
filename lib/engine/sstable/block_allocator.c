/*
 * The allocator for blocks; see the header for the contract.
 */
#include "engine/sstable/block_allocator.h"

#include <string.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/pages.h"

#define CHUNKS_USUAL 64u /* number of chunks that together hold the whole budget */
#define CHUNK_LEAST  ((size_t)256 << 10)
#define CHUNK_MOST   ((size_t)32 << 20)
#define SPARES       8u
#define WORD         64u

struct kvi_sst_chunk {
    uint8_t *memory;
    uint32_t no;     /* index in the allocator's list */
    uint32_t live;   /* cells in use */
    uint32_t next;   /* cell at which the search begins: after the last allocation */
    uint64_t used[]; /* one bit for each cell */
};

/* A run of cells that was freed recently, and is kept marked as used for quick reuse. After the
 * cache has refused to admit a block, the next allocation often has the same size. */
typedef struct spare {
    kvi_sst_chunk *chunk;
    uint32_t at, n;
} spare;

struct kvi_sst_block_allocator {
    kvi_os_mutex lock;
    const kvi_mem *mem;
    size_t chunk_bytes;
    uint32_t cells;           /* cells in a chunk; a multiple of WORD */
    uint32_t count, capacity; /* number of chunks; capacity of the lists */
    uint32_t empty;           /* chunks without allocations */
    kvi_sst_chunk **chunks;   /* oldest first */
    uint32_t *longest;        /* for each chunk, an upper bound for its longest run of free cells */
    spare spares[SPARES];
    uint32_t spare_count;
};

/* --- cells of a chunk --------------------------------------------------------------------- */

/* Returns the first cell in [from, end) whose used bit equals is_used. Returns end if there is
 * none. */
static uint32_t next_cell(const uint64_t *used, uint32_t from, uint32_t end, bool is_used)
{
    while (from < end) {
        uint64_t word = (is_used ? used[from / WORD] : ~used[from / WORD]) >> from % WORD;

        if (word)
            return (uint32_t)kvi_min_u64(from + kvi_trailing_zeros(word), end);
        from = (from / WORD + 1) * WORD;
    }
    return end;
}

/* Returns the start of the run of free cells that ends before `at`. */
static uint32_t free_from(const uint64_t *used, uint32_t at)
{
    while (at > 0) {
        uint64_t word = used[(at - 1) / WORD] << (WORD - 1 - (at - 1) % WORD);

        if (word)
            return at - kvi_leading_zeros(word);
        at = (at - 1) / WORD * WORD;
    }
    return 0;
}

/* Flips the state of `count` cells, which were all used or all free. */
static void turn_cells(uint64_t *used, uint32_t at, uint32_t count, bool were_used)
{
    while (count > 0) {
        uint32_t bit = at % WORD, n = count < WORD - bit ? count : WORD - bit;
        uint64_t mask = (n < WORD ? (UINT64_C(1) << n) - 1 : UINT64_MAX) << bit;

        KVI_ASSERT((used[at / WORD] & mask) == (were_used ? mask : 0));
        used[at / WORD] ^= mask;
        at += n;
        count -= n;
    }
}

/* Returns the start of the first run of n free cells from `from` on, or end. Sets *longest to the
 * length of the longest free run that was skipped as too short. */
static uint32_t find_run(const uint64_t *used, uint32_t from, uint32_t end, uint32_t n,
                         uint32_t *longest)
{
    *longest = 0;
    while ((from = next_cell(used, from, end, false)) < end) {
        uint32_t after = next_cell(used, from, (uint32_t)kvi_min_u64(from + n, end), true);

        if (after - from == n)
            return from;
        *longest = after - from > *longest ? after - from : *longest;
        from = after;
    }
    return end;
}

/* --- chunks: the caller holds the lock ---------------------------------------------------- */

/* Allocates n consecutive cells. Returns NULL if no chunk has that many consecutive free cells. */
static uint8_t *take_run(kvi_sst_block_allocator *a, uint32_t n, kvi_sst_chunk **out)
{
    for (uint32_t i = 0; i < a->count; i++) {
        kvi_sst_chunk *c = a->chunks[i];
        uint32_t at, longest;

        if (a->longest[i] < n)
            continue;
        at = find_run(c->used, c->next, a->cells, n, &longest);
        if (at == a->cells)
            at = find_run(c->used, 0, a->cells, n, &longest);
        if (at == a->cells) {
            a->longest[i] = longest;
            continue;
        }
        turn_cells(c->used, at, n, false);
        a->empty -= c->live == 0;
        c->live += n;
        c->next = at + n;
        *out = c;
        return c->memory + (size_t)at * KVI_SST_CELL;
    }
    return NULL;
}

static bool add_chunk(kvi_sst_block_allocator *a, kvi_sst_chunk *c)
{
    if (a->count == a->capacity) {
        uint32_t capacity = a->capacity ? 2 * a->capacity : CHUNKS_USUAL;
        kvi_sst_chunk **chunks = kvi_mem_resize(a->mem, a->chunks, capacity * sizeof *chunks);
        uint32_t *longest;

        if (!chunks)
            return false;
        a->chunks = chunks;
        longest = kvi_mem_resize(a->mem, a->longest, capacity * sizeof *longest);
        if (!longest)
            return false;
        a->longest = longest;
        a->capacity = capacity;
    }
    c->no = a->count;
    a->chunks[a->count] = c;
    a->longest[a->count++] = a->cells;
    a->empty++;
    return true;
}

static void remove_chunk(kvi_sst_block_allocator *a, const kvi_sst_chunk *c)
{
    KVI_ASSERT(c->live == 0 && a->chunks[c->no] == c);
    a->count--;
    a->empty--;
    for (uint32_t i = c->no; i < a->count; i++) {
        a->chunks[i] = a->chunks[i + 1];
        a->chunks[i]->no = i;
        a->longest[i] = a->longest[i + 1];
    }
}

/* Frees n consecutive cells of the chunk c. Returns true if the chunk is no longer needed; the
 * chunk is then on no list and the caller frees it. */
static bool give_run(kvi_sst_block_allocator *a, kvi_sst_chunk *c, uint32_t at, uint32_t n)
{
    uint32_t begin, end;

    turn_cells(c->used, at, n, true);
    KVI_ASSERT(c->live >= n);
    c->live -= n;
    begin = free_from(c->used, at);
    end = next_cell(c->used, at, a->cells, true);
    if (end - begin > a->longest[c->no])
        a->longest[c->no] = end - begin;
    if (c->live > 0 || ++a->empty == 1)
        return false;
    remove_chunk(a, c);
    return true;
}

/* --- spares: the caller holds the lock ---------------------------------------------------- */

/* Returns a run of exactly n cells that was freed and kept for reuse, or NULL. */
static uint8_t *take_spare(kvi_sst_block_allocator *a, uint32_t n, kvi_sst_chunk **out)
{
    for (uint32_t i = a->spare_count; i-- > 0;) {
        spare found = a->spares[i];

        if (found.n != n)
            continue;
        a->spares[i] = a->spares[--a->spare_count];
        *out = found.chunk;
        return found.chunk->memory + (size_t)found.at * KVI_SST_CELL;
    }
    return NULL;
}

/* Frees the oldest spare (a freed allocation that was kept for reuse). Returns the spare's chunk if
 * the chunk is no longer needed, otherwise NULL. */
static kvi_sst_chunk *drop_spare(kvi_sst_block_allocator *a)
{
    spare oldest = a->spares[0];

    a->spare_count--;
    memmove(a->spares, a->spares + 1, a->spare_count * sizeof oldest);
    return give_run(a, oldest.chunk, oldest.at, oldest.n) ? oldest.chunk : NULL;
}

/* --- chunks and the operating system ------------------------------------------------------ */

static void free_chunk(const kvi_sst_block_allocator *a, kvi_sst_chunk *c)
{
    kvi_pages_free(a->mem, c->memory, a->chunk_bytes);
    kvi_mem_free(a->mem, c);
}

static kvi_sst_chunk *new_chunk(const kvi_sst_block_allocator *a)
{
    size_t bytes = sizeof(kvi_sst_chunk) + a->cells / WORD * sizeof(uint64_t);
    kvi_sst_chunk *c = kvi_mem_zalloc(a->mem, 1, bytes);

    if (!c)
        return NULL;
    c->memory = kvi_pages_alloc(a->mem, a->chunk_bytes, 0);
    if (c->memory)
        return c;
    kvi_mem_free(a->mem, c);
    return NULL;
}

/* Frees all runs of cells that were kept for reuse. Merged with adjacent free cells, they may be
 * large enough for an allocation that has just failed. */
static void drop_spares(kvi_sst_block_allocator *a)
{
    kvi_sst_chunk *idle = NULL;
    bool any = true;

    while (any) {
        kvi_os_mutex_lock(&a->lock);
        any = a->spare_count > 0;
        idle = any ? drop_spare(a) : NULL;
        kvi_os_mutex_unlock(&a->lock);
        if (idle)
            free_chunk(a, idle);
    }
}

/* Adds a chunk of memory, then allocates n adjacent cells from any chunk with enough free cells. */
static uint8_t *take_new(kvi_sst_block_allocator *a, uint32_t n, kvi_sst_chunk **out)
{
    kvi_sst_chunk *c = new_chunk(a);
    uint8_t *ptr = NULL;
    bool added;

    if (!c)
        return NULL;
    kvi_os_mutex_lock(&a->lock);
    added = add_chunk(a, c);
    if (added)
        ptr = take_run(a, n, out);
    kvi_os_mutex_unlock(&a->lock);
    if (!added)
        free_chunk(a, c);
    return ptr;
}

/* --- creating and freeing ----------------------------------------------------------------- */

int kvi_sst_block_allocator_new(const kvi_mem *mem, size_t memory, kvi_os_jitter *jitter,
                                kvi_sst_block_allocator **out)
{
    kvi_sst_block_allocator *a = kvi_mem_zalloc(mem, 1, sizeof *a);

    if (!a)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for an arena", sizeof *a);
    kvi_os_mutex_init(&a->lock, KVI_RANK_ARENA, jitter);
    a->mem = mem;
    a->chunk_bytes = CHUNK_LEAST;
    while (a->chunk_bytes < CHUNK_MOST && a->chunk_bytes < memory / CHUNKS_USUAL)
        a->chunk_bytes *= 2;
    a->cells = (uint32_t)(a->chunk_bytes / KVI_SST_CELL);
    *out = a;
    return KV_OK;
}

void kvi_sst_block_allocator_free(kvi_sst_block_allocator *a)
{
    if (!a)
        return;
    drop_spares(a);
    KVI_ASSERT(a->count == a->empty);
    for (uint32_t i = 0; i < a->count; i++)
        free_chunk(a, a->chunks[i]);
    kvi_mem_free(a->mem, a->chunks);
    kvi_mem_free(a->mem, a->longest);
    kvi_os_mutex_deinit(&a->lock);
    kvi_mem_free(a->mem, a);
}

void *kvi_sst_block_allocator_alloc(kvi_sst_block_allocator *a, size_t *bytes,
                                    kvi_sst_chunk **chunk)
{
    uint32_t n;
    uint8_t *ptr;

    KVI_ASSERT(*bytes > 0);
    *chunk = NULL;
    if (*bytes > a->chunk_bytes / 4)
        return kvi_mem_alloc(a->mem, *bytes);
    n = (uint32_t)((*bytes + KVI_SST_CELL - 1) / KVI_SST_CELL);
    *bytes = (size_t)n * KVI_SST_CELL;
    kvi_os_mutex_lock(&a->lock);
    ptr = take_spare(a, n, chunk);
    if (!ptr)
        ptr = take_run(a, n, chunk);
    kvi_os_mutex_unlock(&a->lock);
    if (ptr)
        return ptr;
    drop_spares(a);
    kvi_os_mutex_lock(&a->lock);
    ptr = take_run(a, n, chunk);
    kvi_os_mutex_unlock(&a->lock);
    return ptr ? ptr : take_new(a, n, chunk);
}

void kvi_sst_block_allocator_release(kvi_sst_block_allocator *a, void *ptr, size_t bytes,
                                     kvi_sst_chunk *chunk)
{
    kvi_sst_chunk *idle = NULL;
    uint32_t at;

    if (!chunk) {
        kvi_mem_free(a->mem, ptr);
        return;
    }
    at = (uint32_t)((size_t)((uint8_t *)ptr - chunk->memory) / KVI_SST_CELL);
    kvi_os_mutex_lock(&a->lock);
    if (a->spare_count == SPARES)
        idle = drop_spare(a);
    a->spares[a->spare_count++] = (spare){chunk, at, (uint32_t)(bytes / KVI_SST_CELL)};
    kvi_os_mutex_unlock(&a->lock);
    if (idle)
        free_chunk(a, idle);
}
