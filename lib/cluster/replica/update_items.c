/*
 * The items of an update: their memory, and how the update's `decide` callback changes their
 * objects; see update.h.
 */
#include "cluster/replica/hints.h"
#include "cluster/replica/stored/key.h"
#include "cluster/replica/update.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* The physical keys of most items are at most this long. */
#define KEY_ROOM_BYTES 64u

/* Inline storage for an item's object and key, which saves allocations. It stays in place if the
 * caller reorders the items. */
typedef struct room {
    kvi_object_room object;
    uint8_t key[KEY_ROOM_BYTES];
} room;

/* Returns the size of an update's allocation: one struct `room`, the items, and a put for each
 * item. */
static size_t block_bytes(uint32_t count)
{
    return sizeof(room) + count * (sizeof(kvi_update_item) + sizeof(kvi_store_put));
}

static room *room_of(const kvi_update *u)
{
    return (room *)(void *)u->items - 1;
}

static kvi_store_put *puts_of_items(const kvi_update *u)
{
    return (kvi_store_put *)(void *)(u->items + u->count);
}

static void reset(kvi_update *u, const kvi_mem *mem)
{
    memset(u, 0, sizeof *u);
    u->mem = mem;
    kvi_list_init(&u->link);
    kvi_list_init(&u->parked);
    u->delete_hints_until_ms = INT64_MAX;
    u->generation = KVI_GENERATION_FRESH;
}

int kvi_update_init(kvi_update *u, const kvi_mem *mem, uint32_t count)
{
    room *block;

    KVI_ASSERT(count >= 1 && count <= KVI_UPDATE_KEYS_MAX);
    reset(u, mem);
    block = kvi_mem_alloc(mem, block_bytes(count));
    if (!block)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an update of %u keys",
                             (unsigned)count);
    u->items = memset(block + 1, 0, count * sizeof *u->items);
    u->count = count;
    u->puts = puts_of_items(u);
    for (kvi_update_item *item = u->items; item < u->items + count; item++) {
        item->object.mem = item->object.seen.mem = mem;
        item->bytes.mem = item->physical.mem = item->found.mem = mem;
        item->update = u;
    }
    kvi_object_init_in(&u->items->object, mem, &block->object);
    return KV_OK;
}

void kvi_update_release(kvi_update *u, const kvi_mem *mem)
{
    if (!u->items)
        return;
    for (uint32_t i = 0; i < u->count; i++) {
        kvi_update_item *item = &u->items[i];

        kvi_object_deinit(&item->object);
        kvi_buf_deinit(&item->bytes);
        kvi_buf_deinit(&item->physical);
        kvi_buf_deinit(&item->found);
    }
    if (u->marks)
        kvi_hint_records_release(u, mem);
    if (u->puts != puts_of_items(u))
        kvi_mem_free(mem, u->puts);
    kvi_mem_free_sized(mem, room_of(u), block_bytes(u->count));
    u->puts = NULL;
    u->items = NULL;
    u->count = 0;
}

int kvi_update_make_keys(kvi_update *u)
{
    kvi_update_item *item = u->items;
    uint8_t *key = room_of(u)->key + KVI_KEY_HEAD_MAX;
    int err = KV_OK;

    if (item->key.len > 0 && item->key.len <= KEY_ROOM_BYTES - KVI_KEY_HEAD_MAX) {
        memcpy(key, item->key.data, item->key.len);
        kvi_buf_borrow(&item->physical,
                       kvi_key_data_before(key, item->key.len, item->space, u->token));
        item++;
    }
    for (; !err && item < u->items + u->count; item++)
        err = kvi_key_data(&item->physical, item->space, u->token, item->key);
    return err;
}

int kvi_update_decode(kvi_update_item *item)
{
    return item->found.len > 0 ? kvi_object_decode(&item->object, kvi_buf_slice(&item->found))
                               : KV_OK;
}

int kvi_update_merge(kvi_update_item *item, const kvi_object *from, kvi_slice encoded,
                     unsigned *merged)
{
    int err;

    /* Fast path: if `from` replaces the stored object, the result equals `from`. Equal objects have
     * equal bytes, so it is neither merged nor encoded. */
    if (kvi_object_replaces(from, &item->object) &&
        kvi_shortcut(item->update->owner->cluster->shortcuts, KVI_SHORTCUT_STORE_AS_RECEIVED)) {
        err = kvi_object_copy(&item->object, from);
        if (!err) {
            *merged = KVI_MERGE_GAINED;
            item->received = encoded;
        }
    } else {
        err = kvi_object_merge(&item->object, from, merged);
    }
    item->changed = !err && (*merged & KVI_MERGE_GAINED);
    return err;
}
