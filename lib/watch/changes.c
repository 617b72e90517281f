/*
 * A set of changed keys; see the header for the contract.
 */
#include "watch/changes.h"

#include "system/base/check.h"

void kvi_watch_changes_init(kvi_watch_changes *c, kvi_watch_pool *pool, uint64_t seed)
{
    kvi_watch_keys_init(&c->keys, pool, seed, sizeof(kvi_watch_change));
    kvi_list_init(&c->order);
    c->limit = KVI_WATCH_CHANGES_BYTES;
}

void kvi_watch_changes_allow_for(kvi_watch_changes *c, size_t known_bytes)
{
    c->limit =
        kvi_max_size(c->limit, KVI_WATCH_CHANGES_BYTES + known_bytes / KVI_WATCH_CHANGES_DIVISOR);
}

void kvi_watch_changes_clear(kvi_watch_changes *c)
{
    kvi_watch_changes_drop(c, UINT64_MAX);
}

bool kvi_watch_changes_add(kvi_watch_changes *c, kvi_slice key, uint64_t number)
{
    kvi_watch_key *k = kvi_watch_keys_find(&c->keys, key);
    size_t bytes = c->keys.bytes + kvi_watch_keys_cost(&c->keys, key.len);
    bool fits = bytes <= c->limit || kvi_watch_changes_empty(c);

    if (k) {
        kvi_list_remove(&k->link);
        kvi_list_push_back(&c->order, &k->link);
    } else if (!fits || kvi_watch_keys_add(&c->keys, key, &c->order, &k)) {
        return false;
    }
    kvi_watch_change_of(&k->link)->number = number;
    return true;
}

void kvi_watch_changes_drop(kvi_watch_changes *c, uint64_t number)
{
    while (!kvi_list_empty(&c->order) && kvi_watch_change_of(c->order.next)->number <= number)
        kvi_watch_keys_remove(&c->keys, &kvi_watch_change_of(c->order.next)->key);
}

void kvi_watch_changes_move(kvi_watch_changes *to, kvi_watch_changes *from)
{
    kvi_watch_keys empty = to->keys;

    KVI_ASSERT(kvi_watch_changes_empty(to));
    to->keys = from->keys;
    from->keys = empty;
    kvi_list_move(&to->order, &from->order);
}
