/*
 * The order of a memtable's entries: a skip list (Pugh, "Skip lists: a probabilistic alternative to
 * balanced trees", 1990). Entries are inserted by compare-and-swap from the lowest level up
 * (Herlihy, Shavit, "The Art of Multiprocessor Programming", section 14.4, without removal).
 *
 * Why a search needs no lock: an entry and its link of a level are written before a release
 * operation publishes the entry on that level, and a search that follows a link acquires. An entry
 * found on one level is linked on all lower levels, or will be by the thread that inserts it. A
 * search that descends from it only needs the entry's own links, and these were written before.
 */
#include "base/check.h"
#include "base/hash.h"
#include "memtable/memtable_node.h"

/* A position in the order of entries. prefix: the first bytes of the key, as a number with the same
 * order. */
typedef struct place {
    kvi_slice key;
    uint64_t tag;
    uint64_t prefix;
} place;

static place place_of(kvi_slice key, uint64_t tag)
{
    return (place){key, tag, kvi_slice_head(key)};
}

/* A key shorter than the prefix is padded with zeros. Keys with equal prefixes are compared in
 * full. */
static uint64_t node_prefix(const kvi_memtable_node *n)
{
    uint64_t prefix = kvi_get_be64(n->bytes);

    if (KVI_UNLIKELY(n->key_len < sizeof prefix))
        prefix &= ~(UINT64_MAX >> (8 * n->key_len));
    return prefix;
}

static bool is_before_in_full(const kvi_memtable_node *n, const place *p)
{
    return kvi_entry_cmp(kvi_memtable_node_key(n), kvi_memtable_node_tag(n), p->key, p->tag) < 0;
}

/* Many keys begin alike, with the prefix of their keyspace and one of the user's. So after the
 * first word, the next ones are compared here too, as far as both keys go. */
static inline bool is_before(const kvi_memtable_node *n, const place *p)
{
    size_t len = kvi_min_size(n->key_len, p->key.len);
    uint64_t own = node_prefix(n), other = p->prefix;

    for (size_t at = sizeof own; own == other; at += sizeof own) {
        size_t from = kvi_min_size(at, len - sizeof own); /* the last word may overlap */

        if (at >= len || len > KVI_BYTES_SHORT)
            return is_before_in_full(n, p);
        own = kvi_get_be64(n->bytes + from);
        other = kvi_get_be64(kvi_slice_bytes(p->key) + from);
    }
    return own < other;
}

/* Prefetches what the search may read next, while the next entry on this level is still being
 * loaded. Measured: an insertion into a million entries takes a quarter less time, and into 60,000
 * a third less. */
static void prefetch_below(const kvi_memtable *m, uint32_t at, unsigned level)
{
    if (level > 0)
        KVI_PREFETCH(m->block + kvi_memtable_link_next(m, at, level - 1));
    if (level > 1)
        KVI_PREFETCH(m->block + kvi_memtable_link_next(m, at, level - 2));
}

/* Moves along a level from entry `at` (0: the head) to the last one before p. *after: the entry
 * after that. stop: an entry known not to be before p, which is not compared again. */
static uint32_t walk(const kvi_memtable *m, uint32_t at, unsigned level, uint32_t stop,
                     const place *p, uint32_t *after)
{
    uint32_t ahead = kvi_memtable_link_next(m, at, level);

    while (ahead != 0 && ahead != stop) {
        prefetch_below(m, at, level);
        if (!is_before(kvi_memtable_node_at(m, ahead), p))
            break;
        at = ahead;
        ahead = kvi_memtable_link_next(m, at, level);
    }
    *after = ahead;
    return at;
}

static uint32_t find(const kvi_memtable *m, kvi_slice key, uint64_t tag, uint32_t *after)
{
    place p = place_of(key, tag);
    unsigned level = KVI_MEMTABLE_HEIGHT_MAX;
    uint32_t before = 0;

    *after = 0;
    while (level > 0 && kvi_memtable_link_next(m, 0, level - 1) == 0)
        level--; /* no entry has this height */
    while (level-- > 0)
        before = walk(m, before, level, *after, &p, after);
    return before;
}

uint32_t kvi_memtable_list_ceiling(const kvi_memtable *m, kvi_slice key, uint64_t tag)
{
    uint32_t after;

    (void)find(m, key, tag, &after);
    return after;
}

uint32_t kvi_memtable_list_below(const kvi_memtable *m, kvi_slice key, uint64_t tag)
{
    uint32_t after;

    return find(m, key, tag, &after);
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

unsigned kvi_memtable_list_height(uint64_t tag)
{
    uint64_t bits = kvi_mix64(kvi_tag_seq(tag));
    unsigned height = 1;

    for (; height < KVI_MEMTABLE_HEIGHT_MAX && (bits & 1) == 0; bits >>= 1)
        height++;
    return height;
}

void kvi_memtable_list_find_splice(const kvi_memtable *m, kvi_slice key, uint64_t tag,
                                   kvi_memtable_splice *out)
{
    place p = place_of(key, tag);
    uint32_t before = 0, after = 0;

    for (unsigned level = KVI_MEMTABLE_HEIGHT_MAX; level-- > 0;) {
        before = walk(m, before, level, after, &p, &after);
        out->before[level] = before;
        out->after[level] = after;
    }
}

/* Every guess is verified, because keys need not ascend and other threads change `recent`. */
bool kvi_memtable_list_guess_splice(const kvi_memtable *m, kvi_slice key, uint64_t tag,
                                    kvi_memtable_splice *out)
{
    unsigned height = kvi_memtable_list_height(tag);
    place p = place_of(key, tag);

    for (unsigned level = 0; level < height; level++) {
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

/* A search for a splice that pauses before each entry that it has to read. */
typedef struct search {
    place place;
    kvi_memtable_splice *splice;
    uint32_t at, stop; /* as for walk() */
    uint32_t ahead;    /* the entry after `at`, which is being prefetched */
    unsigned level;
} search;

/* Goes on to the next entry that has to be compared, and prefetches it. Returns false if the splice
 * is complete. */
static bool search_on(const kvi_memtable *m, search *s)
{
    for (;; s->level--) {
        s->ahead = kvi_memtable_link_next(m, s->at, s->level);
        if (s->ahead != 0 && s->ahead != s->stop)
            break;
        s->splice->before[s->level] = s->at;
        s->splice->after[s->level] = s->stop = s->ahead;
        if (s->level == 0)
            return false;
    }
    KVI_PREFETCH(m->block + s->ahead - (s->level + 1) * sizeof(kvi_memtable_link));
    KVI_PREFETCH(m->block + s->ahead + sizeof(kvi_memtable_node));
    return true;
}

void kvi_memtable_list_find_splices(const kvi_memtable *m, const kvi_memtable_addition *entries,
                                    unsigned count, kvi_memtable_splice *out)
{
    search all[KVI_MEMTABLE_ADDITIONS_MAX];
    unsigned running = 0;

    KVI_ASSERT(count <= KVI_MEMTABLE_ADDITIONS_MAX);
    for (unsigned i = 0; i < count; i++) {
        all[running] = (search){.place = place_of(entries[i].key, entries[i].tag),
                                .splice = &out[i],
                                .level = KVI_MEMTABLE_HEIGHT_MAX - 1};
        running += search_on(m, &all[running]);
    }
    while (running > 0)
        for (unsigned i = running; i-- > 0;) {
            search *s = &all[i];
            bool passes = is_before(kvi_memtable_node_at(m, s->ahead), &s->place);

            s->at = passes ? s->ahead : s->at;
            s->stop = passes ? s->stop : s->ahead;
            if (!search_on(m, s))
                *s = all[--running];
        }
}

void kvi_memtable_list_add(kvi_memtable *m, uint32_t at, unsigned height, kvi_slice key,
                           uint64_t tag, kvi_memtable_splice *s)
{
    place p = place_of(key, tag);

    for (unsigned level = 0; level < height; level++) {
        kvi_memtable_link *own = kvi_memtable_link_of(m, at, level);
        uint32_t after = s->after[level];

        atomic_init(own, after);
        while (!atomic_compare_exchange_strong_explicit(
            kvi_memtable_link_of(m, s->before[level], level), &after, at, memory_order_release,
            memory_order_relaxed)) {
            /* Another entry was inserted here: search on from the same predecessor. */
            s->before[level] = walk(m, s->before[level], level, 0, &p, &after);
            atomic_store_explicit(own, after, memory_order_relaxed);
        }
        atomic_store_explicit(&m->recent[level], at, memory_order_release);
    }
}
