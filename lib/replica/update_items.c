/*
 * The items of an update: their memory, and how decide changes their objects; see update.h.
 */
#include "base/check.h"
#include "base/error.h"
#include "replica/hints.h"
#include "replica/update.h"

int kvi_update_init(kvi_update *u, const kvi_mem *mem, uint32_t count)
{
    KVI_ASSERT(count >= 1 && count <= KVI_UPDATE_KEYS_MAX);
    memset(u, 0, sizeof *u);
    u->mem = mem;
    kvi_list_init(&u->link);
    kvi_list_init(&u->parked);
    u->delete_hints_until_ms = INT64_MAX;
    u->generation = KVI_GENERATION_FRESH;
    u->items = kvi_mem_zalloc(mem, count, sizeof *u->items);
    if (!u->items)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an update of %u keys",
                             (unsigned)count);
    u->count = count;
    for (uint32_t i = 0; i < count; i++) {
        kvi_update_item *item = &u->items[i];

        kvi_object_init(&item->object, mem);
        kvi_buf_init(&item->bytes, mem);
        kvi_buf_init(&item->physical, mem);
        kvi_buf_init(&item->found, mem);
        item->update = u;
    }
    return KV_OK;
}

void kvi_update_release(kvi_update *u, const kvi_mem *mem)
{
    for (uint32_t i = 0; i < u->count; i++) {
        kvi_update_item *item = &u->items[i];

        kvi_object_deinit(&item->object);
        kvi_buf_deinit(&item->bytes);
        kvi_buf_deinit(&item->physical);
        kvi_buf_deinit(&item->found);
    }
    kvi_hint_records_release(u, mem);
    kvi_mem_free(mem, u->puts);
    kvi_mem_free(mem, u->items);
    u->puts = NULL;
    u->items = NULL;
    u->count = 0;
}
