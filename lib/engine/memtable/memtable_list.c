/*
 * The order of a memtable's entries: a skip list (Pugh, "Skip lists: a probabilistic alternative to
 * balanced trees", 1990). Entries are inserted by compare-and-swap from the lowest level up
 * (Herlihy, Shavit, "The Art of Multiprocessor Programming", section 14.4, without removal).
 *
 * Why a search needs no lock: an entry and its link of a level are written before a release
 * operation publishes the entry on that level, and a search that follows a link acquires. An entry
 * found on one level is linked on all lower levels, or will be by the thread that inserts it. A
 * search that descends from the entry needs only the entry's own links, which were written before
 * the entry was published.
 */
#include "engine/memtable/memtable_node.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define WORD sizeof(uint64_t)

/* The most skiplist entries that resume_splice() steps over. If more were added since the key's
 * last write, a search from the head of the list is shorter. */
#define RESUME_PASSED_MAX 16u

/* A position in the order of entries. */
typedef struct place {
    uint64_t head; /* kvi_slice_head() of the key */
    kvi_slice key;
    uint64_t tag;
} place;

static inline place place_of(kvi_slice key, uint64_t tag)
{
    return (place){kvi_slice_head(key), key, tag};
}

KVI_NOINLINE static bool is_before_in_full(const kvi_memtable_node *n, const place *p)
{
    return kvi_entry_cmp(kvi_memtable_node_key(n), kvi_memtable_node_tag(n), p->key, p->tag) < 0;
}

/* A search compares about 25 entries, so short keys are compared inline, word by word. Reading a
 * whole first word is safe even for a shorter key, because the tag follows the key. */
static inline bool is_before(const kvi_memtable_node *n, const place *p)
{
    const uint8_t *a = n->bytes, *b = p->key.data;
    uint64_t head = kvi_get_be64(a);
    size_t len = n->key_len;

    if (head != p->head && KVI_LIKELY(len >= WORD))
        return head < p->head;
    len = kvi_min_size(len, p->key.len);
    if (KVI_LIKELY(len >= WORD && len <= KVI_BYTES_SHORT)) {
        size_t last = len - WORD; /* offset of the last word, which may overlap the previous word */

        for (size_t at = WORD; at < last; at += WORD)
            if (memcmp(a + at, b + at, WORD) != 0)
                return kvi_get_be64(a + at) < kvi_get_be64(b + at);
        if (memcmp(a + last, b + last, WORD) != 0)
            return kvi_get_be64(a + last) < kvi_get_be64(b + last);
        if (n->key_len == p->key.len)
            return kvi_memtable_node_tag(n) > p->tag;
    }
    return is_before_in_full(n, p);
}

/* Returns the next entry on a level. `end` points just past the links of an entry, or of the
 * head. */
static inline uint32_t follow(const kvi_memtable_link *end, unsigned level)
{
    return atomic_load_explicit(end - 1 - level, memory_order_acquire);
}

/* Prefetches the lowest link of an entry and the beginning of its key. `at` may be 0, because the
 * address before the block is still valid: the hash index lies there. */
static inline void prefetch(const uint8_t *block, uint32_t at)
{
    KVI_PREFETCH(block + at - sizeof(kvi_memtable_link));
    KVI_PREFETCH(block + at + sizeof(kvi_memtable_node) + 2 * WORD);
}

/* Descends from the highest level to the lowest. While an entry is compared, both possible next
 * entries are prefetched: the one on this level, and the one on the level below. */
void kvi_memtable_list_find_splice(const kvi_memtable *m, kvi_slice key, uint64_t tag,
                                   kvi_memtable_splice *out)
{
    const kvi_memtable_link *links = m->head + KVI_MEMTABLE_HEIGHT_MAX;
    const uint8_t *block = m->block;
    const place p = place_of(key, tag);
    uint32_t at = 0, stop = 0; /* stop: an entry that is known not to be before p */
    unsigned level = KVI_MEMTABLE_HEIGHT_MAX;

    for (; level > 0 && follow(links, level - 1) == 0; level--) /* no entry has this height */
        out->before[level - 1] = out->after[level - 1] = 0;
    while (level-- > 0) {
        unsigned below = level - (level > 0);
        uint32_t ahead = follow(links, level);

        prefetch(block, follow(links, below));
        while (ahead != 0 && ahead != stop) {
            const kvi_memtable_link *its = (const void *)(block + ahead);
            uint32_t further = follow(its, level);

            prefetch(block, further);
            prefetch(block, follow(its, below));
            if (!is_before((const void *)(block + ahead), &p))
                break;
            at = ahead;
            links = its;
            ahead = further;
        }
        out->before[level] = at;
        out->after[level] = stop = ahead;
    }
}

uint32_t kvi_memtable_list_ceiling(const kvi_memtable *m, kvi_slice key, uint64_t tag)
{
    kvi_memtable_splice s;

    if (kvi_memtable_list_is_empty(m))
        return 0;
    kvi_memtable_list_find_splice(m, key, tag, &s);
    return s.after[0];
}

uint32_t kvi_memtable_list_below(const kvi_memtable *m, kvi_slice key, uint64_t tag)
{
    kvi_memtable_splice s;

    kvi_memtable_list_find_splice(m, key, tag, &s);
    return s.before[0];
}

uint32_t kvi_memtable_list_last(const kvi_memtable *m)
{
    uint32_t at = 0, ahead;

    for (unsigned level = KVI_MEMTABLE_HEIGHT_MAX; level-- > 0;)
        while ((ahead = kvi_memtable_link_next(m, at, level)) != 0)
            at = ahead;
    return at;
}

/* --- inserting ---------------------------------------------------------------------------- */

/* Finds the new entry's neighbours in the list (its splice) without a search. That works if the
 * entry comes right after recently inserted entries, as it does when keys ascend. Every guess is
 * verified, because other threads change `recent` too. */
static bool guess_splice(const kvi_memtable *m, kvi_memtable_insertion *e)
{
    const place p = place_of(e->key, e->tag);
    kvi_memtable_splice *out = &e->splice;

    for (unsigned level = 0; level < e->height; level++) {
        uint32_t before = atomic_load_explicit(&m->recent[level], memory_order_acquire);
        uint32_t after = kvi_memtable_link_next(m, before, level);

        if (before != 0 && !is_before(kvi_memtable_node_at(m, before), &p))
            return false;
        if (after != 0 && is_before(kvi_memtable_node_at(m, after), &p))
            return false;
        out->before[level] = before;
        out->after[level] = after;
    }
    return true;
}

/* A fast path for an overwrite: finds the new entry's neighbours (its splice) by starting at the
 * predecessors that are saved in the key's newest entry. That starting point is verified, because
 * entries of a key may be added out of order. Returns false if the search has to begin at the
 * head. */
static bool resume_splice(const kvi_memtable *m, kvi_memtable_insertion *e)
{
    uint32_t newest =
        atomic_load_explicit(&kvi_memtable_node_at(m, e->first)->newest, memory_order_acquire);
    const kvi_memtable_node *n = kvi_memtable_node_at(m, newest);
    uint32_t low = atomic_load_explicit(&n->start_low, memory_order_relaxed);
    uint32_t at = low, stop = newest, ahead;
    const place p = place_of(e->key, e->tag);
    unsigned level = 0, passed = 0;

    if (newest == e->first || low == newest || e->height > KVI_MEMTABLE_START_LEVEL + 1 ||
        kvi_memtable_node_tag(n) > e->tag)
        return false;
    e->splice.before[KVI_MEMTABLE_START_LEVEL] =
        atomic_load_explicit(&n->start_high, memory_order_relaxed);
    if (e->height > 1) {
        level = KVI_MEMTABLE_START_LEVEL;
        at = e->splice.before[level];
    }
    if (at != 0 && !is_before(kvi_memtable_node_at(m, at), &p))
        return false;
    do {
        while ((ahead = kvi_memtable_link_next(m, at, level)) != stop && ahead != 0 &&
               is_before(kvi_memtable_node_at(m, ahead), &p)) {
            if (++passed > RESUME_PASSED_MAX)
                return false;
            at = ahead;
        }
        e->splice.before[level] = at;
        e->splice.after[level] = stop = ahead;
    } while (level-- > 0);
    return kvi_shortcut(m->shortcuts, KVI_SHORTCUT_RESUME_SEARCH);
}

/* A search for a new entry's neighbours (its splice). Before it reads an entry, the search
 * prefetches that entry and pauses. */
typedef struct search {
    place place;
    kvi_memtable_splice *splice;
    const kvi_memtable_link *link; /* the link of entry `at` on `level` */
    size_t level;
    /* `at`: the last entry known to sort before `place`; `stop`: an entry known not to. */
    uint32_t at, stop;
    uint32_t ahead; /* the entry after `at`, which is being prefetched */
} search;

/* Advances a skip list search to the next entry to compare, and prefetches that entry. Returns
 * false once the insertion point (splice) is known at all levels. */
static inline bool search_on(const uint8_t *block, search *s, const kvi_memtable_link *link,
                             uint32_t stop)
{
    size_t level = s->level;
    uint32_t ahead;

    for (; (ahead = atomic_load_explicit(link, memory_order_acquire)) == stop || ahead == 0;
         link++) {
        s->splice->before[level] = s->at;
        s->splice->after[level] = stop = ahead;
        if (level-- == 0)
            return false;
    }
    s->link = link;
    s->level = level;
    s->stop = stop;
    s->ahead = ahead;
    KVI_PREFETCH(block + ahead - (level + 1) * sizeof(kvi_memtable_link));
    KVI_PREFETCH(block + ahead + sizeof(kvi_memtable_node));
    return true;
}

/* Interleaves the searches for the skip list positions (splices) of several entries, so that their
 * cache misses overlap. */
static void search_together(const kvi_memtable *m, kvi_memtable_insertion **entries, unsigned count)
{
    search all[KVI_MEMTABLE_ADDITIONS_MAX], *end = all;
    const uint8_t *block = m->block;

    for (unsigned i = 0; i < count; i++) {
        *end = (search){.place = place_of(entries[i]->key, entries[i]->tag),
                        .splice = &entries[i]->splice,
                        .level = KVI_MEMTABLE_HEIGHT_MAX - 1};
        end += search_on(block, end, m->head, 0);
    }
    while (end > all)
        for (search *s = end; s > all;) {
            uint32_t ahead = (--s)->ahead;
            const kvi_memtable_link *its = (const void *)(block + ahead);
            bool passes = is_before((const void *)(block + ahead), &s->place);

            s->at = passes ? ahead : s->at;
            if (!search_on(block, s, passes ? its - 1 - s->level : s->link,
                           passes ? s->stop : ahead))
                *s = *--end;
        }
}

static bool are_new_and_ascend(const kvi_memtable_insertion *all, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        if (all[i].first != 0 || (i > 0 && kvi_slice_cmp(all[i - 1].key, all[i].key) >= 0))
            return false;
    return true;
}

/* A fast path for new keys that ascend: searches the list only for the first key. Each further key
 * that falls into the same gap of the list is placed after the keys before it. Returns the number
 * of entries whose neighbours (splices) are set. */
static unsigned chain_splices(const kvi_memtable *m, kvi_memtable_insertion *all, unsigned count)
{
    kvi_memtable_splice gap;
    unsigned done = 0;

    if (!are_new_and_ascend(all, count) || !kvi_shortcut(m->shortcuts, KVI_SHORTCUT_ASCENDING_KEYS))
        return 0;
    kvi_memtable_list_find_splice(m, all->key, all->tag, &gap);
    for (; done < count; done++) {
        kvi_memtable_insertion *e = &all[done];
        const place p = place_of(e->key, e->tag);

        if (gap.after[0] != 0 && is_before(kvi_memtable_node_at(m, gap.after[0]), &p))
            break;
        for (unsigned level = 0; level < e->height; level++) {
            e->splice.before[level] = gap.before[level];
            e->splice.after[level] = gap.after[level];
            gap.before[level] = e->at;
        }
    }
    return done;
}

void kvi_memtable_list_find_splices(const kvi_memtable *m, kvi_memtable_insertion *all,
                                    unsigned count)
{
    kvi_memtable_insertion *rest[KVI_MEMTABLE_ADDITIONS_MAX];
    unsigned left = 0, chained = count > 1 ? chain_splices(m, all, count) : 0;

    KVI_ASSERT(count <= KVI_MEMTABLE_ADDITIONS_MAX);
    for (kvi_memtable_insertion *e = all + chained; e < all + count; e++)
        if (!(e->first != 0 ? resume_splice(m, e) : count == 1 && guess_splice(m, e)))
            rest[left++] = e;
    if (left == 1)
        kvi_memtable_list_find_splice(m, rest[0]->key, rest[0]->tag, &rest[0]->splice);
    else if (left > 1)
        search_together(m, rest, left);
}

/* Advances the new entry's insertion point in one skip list level, past the entries that were
 * inserted since that point was found. */
KVI_NOINLINE static void catch_up(const kvi_memtable *m, kvi_memtable_insertion *e, unsigned level)
{
    const place p = place_of(e->key, e->tag);
    uint32_t ahead;

    while ((ahead = kvi_memtable_link_next(m, e->splice.before[level], level)) != 0 &&
           is_before_in_full(kvi_memtable_node_at(m, ahead), &p))
        e->splice.before[level] = ahead;
    e->splice.after[level] = ahead;
}

void kvi_memtable_list_add(kvi_memtable *m, uint32_t at, kvi_memtable_insertion *e)
{
    for (unsigned level = 0; level < e->height;) {
        uint32_t after = e->splice.after[level];

        atomic_store_explicit(kvi_memtable_link_of(m, at, level), after, memory_order_relaxed);
        if (atomic_compare_exchange_strong_explicit(
                kvi_memtable_link_of(m, e->splice.before[level], level), &after, at,
                memory_order_release, memory_order_relaxed))
            atomic_store_explicit(&m->recent[level++], at, memory_order_release);
        else
            catch_up(m, e, level);
    }
}
