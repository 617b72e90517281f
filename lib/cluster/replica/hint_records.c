/*
 * The hint records that an update writes or deletes. The records are read under the lock of their
 * keys, so that the counts of hints and their bytes (hints.h) stay exact. The read shows whether a
 * hint is new, and which object size an existing hint has recorded.
 *
 * A hint is written if it is new or if its object has changed. An existing hint for an unchanged
 * object stays as it is. An object is deleted with its hint if the update asks for that and no hint
 * for another node refers to the key. That check reads only the records of nodes for which this
 * node keeps any hints. If expired values were removed from an object, its hints keep their age,
 * and record the object's new size.
 */
#include "cluster/replica/hints.h"
#include "cluster/replica/stored/key.h"
#include "system/base/check.h"
#include "system/base/error.h"

static bool others_matter(const kvi_update *u)
{
    for (uint32_t i = 0; i < u->count; i++) {
        if (u->items[i].drop)
            return true;
    }
    return false;
}

static bool is_other(const kvi_update *u, const kvi_hint_owner *o)
{
    return o->node != u->delete_hints_for && o->count > 0;
}

static uint64_t count_others(const kvi_update *u)
{
    const kvi_map *owners = &u->owner->hints->owners;
    uint64_t n = 0;

    KVI_MAP_EACH(i, owners)
        n += is_other(u, kvi_map_at(owners, i)->value);
    return n;
}

static uint64_t count_needed(const kvi_update *u)
{
    uint64_t n = 0;

    if (u->shrinks_hints)
        return u->count * count_others(u);
    for (uint32_t i = 0; i < u->count; i++)
        n += u->hint_for ? !kvi_object_empty(&u->items[i].object) : 1;
    if (u->delete_hints_for && others_matter(u))
        n += u->count * count_others(u);
    return n;
}

static int add(kvi_update *u, uint64_t owner, uint32_t item)
{
    kvi_hint_record *mark = &u->marks[u->hint_record_count];
    const kvi_update_item *of = &u->items[item];

    mark->update = u;
    mark->owner = owner;
    mark->item = item;
    kvi_buf_init(&mark->key, u->owner->mem);
    kvi_buf_init(&mark->value, u->owner->mem);
    u->hint_record_count++;
    return kvi_key_hint(&mark->key, owner, of->space, u->token, of->key);
}

static int add_others(kvi_update *u, uint32_t item)
{
    const kvi_map *owners = &u->owner->hints->owners;
    int err = KV_OK;

    KVI_MAP_EACH(i, owners) {
        const kvi_hint_owner *o = kvi_map_at(owners, i)->value;

        if (!err && is_other(u, o))
            err = add(u, o->node, item);
    }
    return err;
}

int kvi_hint_records_list(kvi_update *u)
{
    uint64_t n = count_needed(u);
    bool others = u->shrinks_hints || (u->delete_hints_for && others_matter(u));
    int err = KV_OK;

    if (n == 0)
        return KV_OK;
    if (n <= UINT32_MAX)
        u->marks = kvi_mem_zalloc(u->owner->mem, (size_t)n, sizeof *u->marks);
    if (!u->marks)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an update of %llu hints",
                             (unsigned long long)n);
    for (uint32_t i = 0; i < u->count && !err; i++) {
        if (u->hint_for && kvi_object_empty(&u->items[i].object))
            continue;
        if (!u->shrinks_hints)
            err = add(u, u->hint_for ? u->hint_for : u->delete_hints_for, i);
        if (!err && others)
            err = add_others(u, i);
    }
    return err;
}

uint32_t kvi_hint_records_puts_max(const kvi_update *u)
{
    return u->hint_record_count;
}

/* Returns the size that a hint for this item records. */
static uint64_t hinted_size(const kvi_update_item *item)
{
    return (uint64_t)item->key.len + item->bytes.len;
}

static int note(kvi_update *u, kvi_store_put *puts, uint32_t *count)
{
    int64_t more = 0, bytes = 0;
    uint32_t n = 0;

    for (uint32_t i = 0; i < u->hint_record_count; i++) {
        kvi_hint_record *mark = &u->marks[i];
        const kvi_update_item *item = &u->items[mark->item];

        if (mark->there && !item->changed)
            continue;
        more += !mark->there;
        bytes += (int64_t)hinted_size(item) - (int64_t)mark->bytes;
        kvi_key_hint_value(mark->fresh, u->owner->cluster->wall_ms, hinted_size(item));
        puts[n].key = kvi_buf_slice(&mark->key);
        puts[n++].value = kvi_slice_of(mark->fresh, sizeof mark->fresh);
    }
    if (n > 0 && u->owner->hints) {
        int err = kvi_hints_admit(u->owner->hints, u->hint_for, more, bytes);

        if (err)
            return err;
        u->hint_count_change = more;
        u->hint_bytes_change = bytes;
    }
    *count = n;
    return KV_OK;
}

static bool is_removed(const kvi_update *u, const kvi_hint_record *mark)
{
    return mark->owner == u->delete_hints_for && mark->there &&
           mark->made_ms <= u->delete_hints_until_ms;
}

static uint32_t take_back(kvi_update *u, kvi_store_put *puts)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < u->hint_record_count; i++) {
        const kvi_hint_record *mark = &u->marks[i];
        kvi_update_item *item = &u->items[mark->item];

        item->drop =
            item->drop && (mark->owner == u->delete_hints_for ? is_removed(u, mark) : !mark->there);
    }
    for (uint32_t i = 0; i < u->hint_record_count; i++) {
        const kvi_hint_record *mark = &u->marks[i];

        if (!is_removed(u, mark))
            continue;
        puts[n].key = kvi_buf_slice(&mark->key);
        puts[n++].remove = true;
        u->hint_count_change--;
        u->hint_bytes_change -= (int64_t)mark->bytes;
    }
    u->unhinted = n;
    /* A peer may send back an old state of a dropped object. Raising the minimum birth number of
     * actors makes later puts use a new actor id, so they cannot repeat that object's dots
     * (vclock/object.h). The key stays locked until the write ends. Tombstone collection needs no
     * such step, because it leaves no old state anywhere (tombstones/gc.h). */
    if (u->delete_hints_for && others_matter(u))
        *kvi_cluster_min_birth(u->owner->cluster, u->token) = u->owner->cluster->next_birth + 1;
    return n;
}

/* Returns by how many bytes the object of a hint has become smaller. */
static uint64_t shrunk_bytes(const kvi_update *u, const kvi_hint_record *mark)
{
    const kvi_update_item *item = &u->items[mark->item];

    return mark->there && item->changed ? mark->bytes - kvi_min_u64(mark->bytes, hinted_size(item))
                                        : 0;
}

static uint32_t shrink_hints(kvi_update *u, kvi_store_put *puts)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < u->hint_record_count; i++) {
        kvi_hint_record *mark = &u->marks[i];

        if (shrunk_bytes(u, mark) == 0)
            continue;
        kvi_key_hint_value(mark->fresh, mark->made_ms, mark->bytes - shrunk_bytes(u, mark));
        puts[n].key = kvi_buf_slice(&mark->key);
        puts[n++].value = kvi_slice_of(mark->fresh, sizeof mark->fresh);
    }
    return n;
}

int kvi_hint_records_put(kvi_update *u, kvi_store_put *puts, uint32_t *count)
{
    if (u->hint_for)
        return note(u, puts, count);
    *count = u->shrinks_hints ? shrink_hints(u, puts) : take_back(u, puts);
    return KV_OK;
}

void kvi_hint_records_written(kvi_update *u, int err)
{
    kvi_hints *hints = u->owner->hints;

    if (!hints)
        return;
    for (uint32_t i = 0; u->shrinks_hints && !err && i < u->hint_record_count; i++)
        kvi_hints_subtract(hints, u->marks[i].owner, 0, (int64_t)shrunk_bytes(u, &u->marks[i]));
    if (u->hint_for && err)
        kvi_hints_subtract(hints, u->hint_for, u->hint_count_change, u->hint_bytes_change);
    if (u->delete_hints_for && !err && u->unhinted > 0)
        kvi_hints_subtract(hints, u->delete_hints_for, -u->hint_count_change,
                           -u->hint_bytes_change);
}

void kvi_hint_records_release(kvi_update *u, const kvi_mem *mem)
{
    for (uint32_t i = 0; i < u->hint_record_count; i++) {
        kvi_buf_deinit(&u->marks[i].key);
        kvi_buf_deinit(&u->marks[i].value);
    }
    kvi_mem_free(mem, u->marks);
    u->marks = NULL;
    u->hint_record_count = 0;
}
