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

#define WORD sizeof(uint64_t)

/* A position in the order of entries. */
typedef struct place {
    kvi_slice key;
    uint64_t tag;
} place;

static bool is_before_in_full(const kvi_memtable_node *n, const place *p)
{
    return kvi_entry_cmp(kvi_memtable_node_key(n), kvi_memtable_node_tag(n), p->key, p->tag) < 0;
}

/* A search compares about 25 entries, so the usual case is inline: the keys differ in a word that
 * both have. Their first words are often equal, with the prefix of a keyspace and of the user. */
static inline bool is_before(const kvi_memtable_node *n, const place *p)
{
    size_t len = kvi_min_size(n->key_len, p->key.len);
    const uint8_t *a = n->bytes, *b = p->key.data;

    if (KVI_LIKELY(len >= WORD && len <= KVI_BYTES_SHORT)) {
        size_t last = len - WORD; /* this word may overlap the one before */

        for (size_t at = 0; at < last; at += WORD)
            if (memcmp(a + at, b + at, WORD) != 0)
                return kvi_get_be64(a + at) < kvi_get_be64(b + at);
        if (memcmp(a + last, b + last, WORD) != 0)
            return kvi_get_be64(a + last) < kvi_get_be64(b + last);
    }
    return is_before_in_full(n, p);
}

/* Returns a link of the entry, or of the head, whose links end at `end`. */
static inline uint32_t follow(const kvi_memtable_link *end, unsigned level)
{
    return atomic_load_explicit(end - 1 - level, memory_order_acquire);
}

/* Prefetches the lowest link of an entry and the beginning of its key. `at` may be 0, because the
 * index lies before the block. */
static inline void prefetch(const uint8_t *block, uint32_t at)
{
    KVI_PREFETCH(block + at - sizeof(kvi_memtable_link));
    KVI_PREFETCH(block + at + sizeof(kvi_memtable_node) + 2 * WORD);
}

/* Descends from the highest level to the lowest. While an entry is compared, the next ones for both
 * outcomes are prefetched. */
void kvi_memtable_list_find_splice(const kvi_memtable *m, kvi_slice key, uint64_t tag,
                                   kvi_memtable_splice *out)
{
    const kvi_memtable_link *links = m->head + KVI_MEMTABLE_HEIGHT_MAX;
    const uint8_t *block = m->block;
    const place p = {key, tag};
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

unsigned kvi_memtable_list_height(uint64_t tag)
{
    uint64_t bits = kvi_mix64(kvi_tag_seq(tag));
    unsigned height = 1;

    for (; height < KVI_MEMTABLE_HEIGHT_MAX && (bits & 1) == 0; bits >>= 1)
        height++;
    return height;
}

/* Every guess is verified, because keys need not ascend and other threads change `recent`. */
bool kvi_memtable_list_guess_splice(const kvi_memtable *m, kvi_slice key, uint64_t tag,
                                    kvi_memtable_splice *out)
{
    unsigned height = kvi_memtable_list_height(tag);
    const place p = {key, tag};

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
    uint32_t at, stop; /* as in kvi_memtable_list_find_splice() */
    uint32_t ahead;    /* the entry after `at`, which is being prefetched */
    unsigned level;
} search;

/* Goes on to the next entry that has to be compared, and prefetches it. Returns false if the splice
 * is complete. */
static inline bool search_on(const kvi_memtable *m, search *s)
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
        all[running] = (search){.place = {entries[i].key, entries[i].tag},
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
    const place p = {key, tag};

    for (unsigned level = 0; level < height; level++) {
        kvi_memtable_link *own = kvi_memtable_link_of(m, at, level);
        uint32_t after = s->after[level];

        atomic_init(own, after);
        while (!atomic_compare_exchange_strong_explicit(
            kvi_memtable_link_of(m, s->before[level], level), &after, at, memory_order_release,
            memory_order_relaxed)) {
            /* Another entry was inserted here: search on from the same predecessor. */
            after = kvi_memtable_link_next(m, s->before[level], level);
            while (after != 0 && is_before_in_full(kvi_memtable_node_at(m, after), &p)) {
                s->before[level] = after;
                after = kvi_memtable_link_next(m, after, level);
            }
            atomic_store_explicit(own, after, memory_order_relaxed);
        }
        atomic_store_explicit(&m->recent[level], at, memory_order_release);
    }
}
