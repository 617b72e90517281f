/*
 * Compares two documents to find the replicas that must move. See ring.h for the contract.
 */
#include <string.h>

#include "cluster/ring/ring_impl.h"
#include "system/base/error.h"

#define MOVES_FIRST 64u

typedef struct moves {
    const kvi_mem *mem;
    kvi_ring_move *list; /* sorted by `to`, then by `from` */
    uint32_t count, cap;
} moves;

static bool is_before(const kvi_ring_move *move, uint64_t from, uint64_t to)
{
    return move->to != to ? move->to < to : move->from < from;
}

static int add(moves *m, uint64_t from, uint64_t to, uint32_t partitions)
{
    uint32_t low = 0, high = m->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (is_before(&m->list[middle], from, to))
            low = middle + 1;
        else
            high = middle;
    }
    if (low < m->count && m->list[low].from == from && m->list[low].to == to) {
        m->list[low].partitions += partitions;
        return KV_OK;
    }
    if (m->count == m->cap) {
        uint32_t cap = m->cap ? 2 * m->cap : MOVES_FIRST;
        kvi_ring_move *grown = kvi_mem_resize(m->mem, m->list, cap * sizeof *grown);

        if (!grown)
            return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the moves of a plan");
        m->list = grown;
        m->cap = cap;
    }
    memmove(&m->list[low + 1], &m->list[low], (m->count - low) * sizeof *m->list);
    m->list[low] = (kvi_ring_move){from, to, partitions};
    m->count++;
    return KV_OK;
}

static unsigned without(const uint64_t *nodes, unsigned count, const uint64_t *others,
                        unsigned other_count, uint64_t out[KVI_RING_N_MAX])
{
    unsigned left = 0;

    for (unsigned i = 0; i < count; i++) {
        unsigned k = 0;

        while (k < other_count && others[k] != nodes[i])
            k++;
        if (k == other_count)
            out[left++] = nodes[i];
    }
    return left;
}

/* Adds the moves of all keyspaces that go from n to new_n replicas. `spaces` is their number. */
static int add_partitions(moves *m, const kvi_ring *ring, const kvi_ring *target, unsigned n,
                          unsigned new_n, uint32_t spaces)
{
    uint64_t old[KVI_RING_N_MAX], new[KVI_RING_N_MAX], removed[KVI_RING_N_MAX],
        added[KVI_RING_N_MAX];
    int err = KV_OK;

    for (uint32_t p = 0; p < ring->partitions && !err; p++) {
        unsigned olds = kvi_ring_primaries(ring, p, n, old);
        unsigned news = kvi_ring_primaries(target, p, new_n, new);
        unsigned from = without(old, olds, new, news, removed);
        unsigned to = without(new, news, old, olds, added);

        for (unsigned i = 0; i < to && !err; i++)
            err = add(m, i < from ? removed[i] : 0, added[i], spaces);
    }
    return err;
}

int kvi_ring_compare(const kvi_ring *ring, const kvi_ring *target, kvi_ring_move **out,
                     uint32_t *count)
{
    moves m = {.mem = ring->mem};
    uint32_t spaces[KVI_RING_N_MAX + 1][KVI_RING_N_MAX + 1] = {{0}};
    int err = KV_OK;

    for (uint32_t i = 0; i < ring->space_count; i++)
        spaces[ring->spaces[i].policy.n][target->spaces[i].policy.n]++;
    for (unsigned n = 1; n <= KVI_RING_N_MAX; n++)
        for (unsigned new_n = 1; new_n <= KVI_RING_N_MAX && !err; new_n++)
            if (spaces[n][new_n] > 0)
                err = add_partitions(&m, ring, target, n, new_n, spaces[n][new_n]);
    if (err) {
        kvi_mem_free(m.mem, m.list);
        return err;
    }
    *out = m.list;
    *count = m.count;
    return KV_OK;
}

uint64_t kvi_ring_replicas(const kvi_ring *ring)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < ring->space_count; i++)
        sum += (uint64_t)ring->partitions * kvi_ring_effective_n(ring, ring->spaces[i].policy.n);
    return sum;
}
