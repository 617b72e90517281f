/*
 * Key maps; see the header for the contract. A 0 byte follows each key in memory.
 */
#include "system/base/key_map.h"

#include "system/base/check.h"

/** For each level below the map's height, the link that leads to the first node at or above some
 *  key. */
typedef struct path {
    kvi_key_node **links[KVI_KEY_MAP_HEIGHT];
} path;

void kvi_key_map_init(kvi_key_map *m, kvi_key_pool *pool)
{
    *m = (kvi_key_map){.pool = pool, .height = 1};
}

/* --- searching ---------------------------------------------------------------------------- */

const kvi_key_node *kvi_key_map_below(const kvi_key_map *m, kvi_slice key)
{
    kvi_key_node *const *next = m->heads;
    const kvi_key_node *below = NULL;

    for (unsigned level = m->height; level-- > 0;)
        while (next[level] && kvi_slice_cmp(next[level]->key, key) < 0) {
            below = next[level];
            next = below->next;
        }
    return below;
}

const kvi_key_node *kvi_key_map_from(const kvi_key_map *m, kvi_slice key)
{
    const kvi_key_node *below = kvi_key_map_below(m, key);

    return below ? below->next[0] : m->heads[0];
}

const kvi_key_node *kvi_key_map_find(const kvi_key_map *m, kvi_slice key)
{
    const kvi_key_node *n = kvi_key_map_from(m, key);

    return n && kvi_slice_eq(n->key, key) ? n : NULL;
}

/** Returns the last node below key, or NULL. Also sets *out to the links that a change at key must
 *  update. */
static kvi_key_node *find_path(kvi_key_map *m, kvi_slice key, path *out)
{
    kvi_key_node **next = m->heads, *below = NULL;
    unsigned level = m->height;

    do {
        level--;
        while (next[level] && kvi_slice_cmp(next[level]->key, key) < 0) {
            below = next[level];
            next = below->next;
        }
        out->links[level] = &next[level];
    } while (level > 0);
    return below;
}

/* --- changing ----------------------------------------------------------------------------- */

/** Copies bytes into the memory that `place` points to, which must be large enough. */
static void overwrite(kvi_slice *place, kvi_slice bytes)
{
    if (bytes.len > 0)
        memcpy((void *)(uintptr_t)place->data, bytes.data, bytes.len);
    place->len = bytes.len;
}

static void overwrite_key(kvi_key_node *n, kvi_slice key)
{
    overwrite(&n->key, key);
    ((uint8_t *)(uintptr_t)n->key.data)[key.len] = 0;
}

/** Makes sure that a key or value has room for len bytes and a terminating 0 byte. If not, moves it
 *  to a larger allocation. */
static int make_room(kvi_key_map *m, kvi_slice *place, size_t *cap, size_t len)
{
    size_t larger = kvi_max_size(len, 2 * *cap);
    uint8_t *bytes;
    int err;

    if (len <= *cap)
        return KV_OK;
    err = kvi_key_pool_take(m->pool, larger + 1, len, &bytes);
    if (err)
        return err;
    memcpy(bytes, place->data, place->len);
    bytes[place->len] = 0;
    place->data = bytes;
    *cap = larger;
    return KV_OK;
}

/** Returns a random height for a new node. Each level has a quarter of the nodes of the level below
 *  it. */
static unsigned draw_height(kvi_key_map *m)
{
    uint64_t dice = kvi_rng_next(&m->rng);
    unsigned height = 1;

    for (; height < KVI_KEY_MAP_HEIGHT && height <= m->height && dice % 4 == 0; dice /= 4)
        height++;
    return height;
}

static void link_node(kvi_key_map *m, const path *p, kvi_key_node *n, unsigned height)
{
    for (unsigned level = 0; level < height; level++) {
        kvi_key_node **link = level < m->height ? p->links[level] : &m->heads[level];

        n->next[level] = *link;
        *link = n;
    }
    m->height = height > m->height ? height : m->height;
    m->count++;
}

/** Unlinks node n, to which the links of p lead. Returns its height. */
static unsigned unlink_node(kvi_key_map *m, const path *p, const kvi_key_node *n)
{
    unsigned level = 0;

    for (; level < m->height && *p->links[level] == n; level++)
        *p->links[level] = n->next[level];
    m->count--;
    return level;
}

static int insert(kvi_key_map *m, const path *p, kvi_slice key, kvi_slice value, int64_t note)
{
    unsigned height = draw_height(m);
    size_t head = sizeof(kvi_key_node) + height * sizeof(void *), len = key.len + value.len;
    kvi_key_node *n;
    uint8_t *bytes;
    int err = kvi_key_pool_take(m->pool, head + len + 1, len, &bytes);

    if (err)
        return err;
    n = (kvi_key_node *)(void *)bytes;
    n->key.data = bytes + head;
    n->value.data = bytes + head + key.len + 1;
    n->key_cap = key.len;
    n->value_cap = value.len;
    n->note = note;
    overwrite_key(n, key);
    overwrite(&n->value, value);
    link_node(m, p, n, height);
    return KV_OK;
}

int kvi_key_map_put(kvi_key_map *m, kvi_slice key, kvi_slice value, int64_t note)
{
    kvi_key_node *n;
    path p;
    int err;

    (void)find_path(m, key, &p);
    n = *p.links[0];
    if (!n || !kvi_slice_eq(n->key, key))
        return insert(m, &p, key, value, note);
    err = make_room(m, &n->value, &n->value_cap, value.len);
    if (err)
        return err;
    overwrite(&n->value, value);
    n->note = note;
    return KV_OK;
}

int kvi_key_map_put_moving(kvi_key_map *m, kvi_key_map *other, kvi_slice key, kvi_slice value,
                           int64_t note)
{
    path from, to;
    kvi_key_node *n;
    int err;

    (void)find_path(other, key, &from);
    n = *from.links[0];
    if (!n || !kvi_slice_eq(n->key, key))
        return kvi_key_map_put(m, key, value, note);
    err = kvi_key_map_put(other, key, value, note);
    if (err)
        return err;
    (void)find_path(m, key, &to);
    link_node(m, &to, n, unlink_node(other, &from, n));
    return KV_OK;
}

void kvi_key_map_remove(kvi_key_map *m, kvi_slice from, kvi_slice to)
{
    const kvi_key_node *n;
    path p;

    (void)find_path(m, from, &p);
    while ((n = *p.links[0]) != NULL && kvi_slice_cmp(n->key, to) < 0)
        (void)unlink_node(m, &p, n);
}

/* --- sets of spans ------------------------------------------------------------------------ */

/** Extends the span `first` to cover [from, to), and merges into it the later spans that overlap or
 *  touch that range. `first` is the lowest span that overlaps or touches the range. */
static int extend(kvi_key_map *m, kvi_key_node *first, kvi_slice from, kvi_slice to)
{
    const kvi_key_node *last = first;
    bool down = kvi_slice_cmp(from, first->key) < 0, up;
    int err = down ? make_room(m, &first->key, &first->key_cap, from.len) : KV_OK;

    while (last->next[0] && kvi_slice_cmp(last->next[0]->key, to) <= 0)
        last = last->next[0];
    up = kvi_slice_cmp(to, last->value) > 0;
    if (!err && up)
        err = make_room(m, &first->value, &first->value_cap, to.len);
    if (err)
        return err;
    if (last != first)
        kvi_key_map_remove(m, kvi_key_node_after(first), kvi_key_node_after(last));
    if (down)
        overwrite_key(first, from);
    if (up) {
        overwrite(&first->value, to);
    } else {
        first->value = last->value;
        first->value_cap = last->value_cap;
    }
    return KV_OK;
}

int kvi_key_spans_add(kvi_key_map *m, kvi_slice from, kvi_slice to)
{
    path p;
    kvi_key_node *below = find_path(m, from, &p), *above = *p.links[0];

    if (below && kvi_slice_cmp(below->value, from) >= 0)
        return extend(m, below, from, to);
    if (above && kvi_slice_cmp(above->key, to) <= 0)
        return extend(m, above, from, to);
    return insert(m, &p, from, to, 0);
}

const kvi_key_node *kvi_key_spans_from(const kvi_key_map *m, kvi_slice key)
{
    const kvi_key_node *below = kvi_key_map_below(m, key);

    if (!below)
        return m->heads[0];
    return kvi_slice_cmp(key, below->value) < 0 ? below : below->next[0];
}

bool kvi_key_spans_have(const kvi_key_map *m, kvi_slice key)
{
    const kvi_key_node *span = kvi_key_spans_from(m, key);

    return span && kvi_slice_cmp(span->key, key) <= 0;
}

bool kvi_key_spans_meet(const kvi_key_map *m, kvi_slice from, kvi_slice to)
{
    const kvi_key_node *span = kvi_key_spans_from(m, from);

    return span && kvi_slice_cmp(span->key, to) < 0;
}
