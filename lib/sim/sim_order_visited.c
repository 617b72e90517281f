/* The visited states of a search; see the header for the contract. */
#include "sim/sim_order_visited.h"

#include "system/base/error.h"
#include "system/base/hash.h"

#define VISITED_MAX (1u << 20) /* limit on remembered search states, which take 32 MiB */
#define NONE        UINT32_MAX

void kvi_order_toggle(kvi_order_sum *sum, enum kvi_order_part part, uint32_t number)
{
    uint64_t x = kvi_mix64(((uint64_t)part << 32 | number) + UINT64_C(0x9e3779b97f4a7c15));

    sum->a ^= x;
    sum->b ^= kvi_mix64(x + UINT64_C(0x9e3779b97f4a7c15));
}

/** Returns the hash table slot that holds the search state with this sum, or else the free slot
 *  where that state belongs. */
static kvi_order_sum *visited_slot(kvi_order_sum *slots, size_t count, kvi_order_sum sum)
{
    size_t i = (size_t)sum.a & (count - 1);

    while ((slots[i].a || slots[i].b) && (slots[i].a != sum.a || slots[i].b != sum.b))
        i = (i + 1) & (count - 1);
    return &slots[i];
}

static int visited_grow(kvi_order *o)
{
    size_t slots = o->visited_slots * 2;
    kvi_order_sum *larger;

    if (o->visited_count >= VISITED_MAX)
        return KV_EUNCERTAIN;
    larger = kvi_mem_zalloc(o->mem, slots, sizeof *larger);
    if (!larger)
        return KV_ENOMEM;
    for (size_t i = 0; i < o->visited_slots; i++)
        if (o->visited[i].a || o->visited[i].b)
            *visited_slot(larger, slots, o->visited[i]) = o->visited[i];
    kvi_mem_free(o->mem, o->visited);
    o->visited = larger;
    o->visited_slots = slots;
    return KV_OK;
}

int kvi_order_visited_clear(kvi_order *o)
{
    kvi_order_sum *small;

    if (o->visited_count == 0)
        return KV_OK;
    small = kvi_mem_zalloc(o->mem, KVI_ORDER_VISITED_MIN, sizeof *small);
    if (!small)
        return KV_ENOMEM;
    kvi_mem_free(o->mem, o->visited);
    o->visited = small;
    o->visited_slots = KVI_ORDER_VISITED_MIN;
    o->visited_count = 0;
    return KV_OK;
}

int kvi_order_visit(kvi_order *o)
{
    kvi_order_sum sum = {o->done.a ^ o->live.a, o->done.b ^ o->live.b}, *slot;
    bool needed = !o->unconditional || o->values[o->value].gets > 0;

    /* If no remaining answer depends on the key's value, hash all values alike, so that they count
     * as one search state. */
    kvi_order_toggle(&sum, KVI_ORDER_PART_VALUE, needed ? o->value : NONE);
    if (o->lacks_sums && o->numeric) {
        kvi_order_toggle(&sum, KVI_ORDER_PART_LOW, (uint32_t)o->number);
        kvi_order_toggle(&sum, KVI_ORDER_PART_HIGH, (uint32_t)((uint64_t)o->number >> 32));
    }
    if (o->visited_count >= o->visited_slots / 2) {
        int err = visited_grow(o);

        if (err)
            return err;
    }
    slot = visited_slot(o->visited, o->visited_slots, sum);
    if (slot->a || slot->b)
        return KVI_STALE;
    *slot = sum;
    o->visited_count++;
    return KV_OK;
}
