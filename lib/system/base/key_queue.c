/*
 * Queues by key; see the header for the contract.
 */
#include "system/base/key_queue.h"

#include "system/base/check.h"

static kvi_key_place *place_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_key_place, link);
}

static void make_first(kvi_map *queues, kvi_key_place *place)
{
    int err = kvi_map_insert(queues, place->hash, place);

    KVI_ASSERT(err == KV_OK); /* the insert cannot fail, because an entry has just been removed */
}

bool kvi_key_queue_enter(kvi_map *queues, kvi_key_place *place, void *owner)
{
    void *found;
    int err = kvi_map_find_or_insert(queues, place->hash, place, &found);
    kvi_key_place *first = found;

    /* The caller has reserved a map entry, so the insertion cannot fail. */
    KVI_ASSERT(err == KV_OK && !place->owner);
    /* If two keys of an operation have the same hash, the operation must not wait for itself. */
    if (first && place_of(first->link.prev)->owner == owner)
        return false;
    place->owner = owner;
    kvi_list_init(&place->link);
    if (first)
        kvi_list_push_back(&first->link, &place->link);
    return first != NULL;
}

void *kvi_key_queue_leave(kvi_map *queues, kvi_key_place *place)
{
    kvi_key_place *next;

    if (!place->owner)
        return NULL;
    place->owner = NULL;
    if (kvi_list_empty(&place->link)) {
        (void)kvi_map_remove(queues, place->hash);
        kvi_map_trim(queues);
        return NULL;
    }
    next = place_of(place->link.next);
    kvi_list_remove(&place->link);
    if (kvi_map_find(queues, place->hash) != place)
        return NULL;
    (void)kvi_map_remove(queues, place->hash);
    make_first(queues, next);
    return next->owner;
}

kvi_key_place *kvi_key_queue_next(const kvi_map *queues, const kvi_key_place *place)
{
    kvi_key_place *next;

    if (!place->owner || kvi_list_empty(&place->link))
        return NULL;
    next = place_of(place->link.next);
    return next == kvi_map_find(queues, place->hash) ? NULL : next;
}
