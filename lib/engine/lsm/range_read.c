/*
 * Checks whether range tombstones hide an entry: of one key for a get, of many keys in a row for an
 * iterator. This code runs only if the store has had range tombstones since it was opened
 * (kvi_lsm.ranged).
 */
#include "engine/lsm/range_read.h"
#include "engine/lsm/engine.h"
#include "system/base/check.h"

/* Returns the sequence of the newest range tombstone in s that covers key and is visible at
 * reader_seq; 0: none. */
static uint64_t newest_of(const kvi_range_tombstones *s, kvi_slice key, uint64_t reader_seq)
{
    uint64_t newest = 0;

    for (; s && newest == 0; s = s->older)
        newest =
            kvi_range_tombstones_newest(s, kvi_range_tombstones_fragment(s, key, 0), reader_seq);
    return newest;
}

uint64_t kvi_lsm_ranges_hide(const kvi_lsm_view *v, kvi_slice key, uint64_t entry_seq,
                             uint64_t reader_seq)
{
    uint64_t newest = newest_of(kvi_memtable_ranges(v->mem), key, reader_seq);

    KVI_ASSERT(entry_seq <= reader_seq);
    for (uint32_t i = 0; i < v->imm_count && newest == 0; i++) /* from newer to older memtables */
        newest = newest_of(kvi_memtable_ranges(v->imm[i]), key, reader_seq);
    if (newest == 0)
        newest = newest_of(v->version->ranges, key, reader_seq);
    return newest > entry_seq ? newest : 0;
}

static void add_parts(kvi_lsm_range_filter *s, kvi_range_tombstones *ranges)
{
    for (kvi_range_tombstones *run = ranges; run; run = run->older) {
        KVI_ASSERT(s->count < sizeof s->of / sizeof s->of[0]);
        kvi_range_tombstones_ref(run);
        s->of[s->count++] = (struct kvi_lsm_range_filter_part){run, 0, 0};
    }
}

void kvi_lsm_range_filter_init(kvi_lsm_range_filter *s, kvi_lsm *l, const kvi_lsm_view *v,
                               uint64_t seq)
{
    kvi_epoch_section section;

    s->seq = seq;
    s->count = 0;
    if (KVI_LIKELY(!atomic_load(&l->ranged)))
        return;
    section = kvi_epoch_enter(l->epoch); /* a writer may replace the active memtable's tombstones */
    add_parts(s, kvi_memtable_ranges(v->mem));
    for (uint32_t i = 0; i < v->imm_count; i++)
        add_parts(s, kvi_memtable_ranges(v->imm[i]));
    add_parts(s, v->version->ranges);
    kvi_epoch_leave(l->epoch, section);
}

void kvi_lsm_range_filter_deinit(kvi_lsm_range_filter *s)
{
    for (uint32_t i = 0; i < s->count; i++)
        kvi_range_tombstones_unref(s->of[i].ranges);
    s->count = 0;
}

void kvi_lsm_range_filter_copy(kvi_lsm_range_filter *to, const kvi_lsm_range_filter *from)
{
    *to = *from;
    for (uint32_t i = 0; i < to->count; i++)
        kvi_range_tombstones_ref(to->of[i].ranges);
}

uint64_t kvi_lsm_range_filter_newest(kvi_lsm_range_filter *s, uint32_t i, kvi_slice key)
{
    struct kvi_lsm_range_filter_part *part = &s->of[i];
    uint32_t place = kvi_range_tombstones_fragment(part->ranges, key, part->place);

    if (place != part->place) {
        part->place = place;
        part->newest = kvi_range_tombstones_newest(part->ranges, place, s->seq);
    }
    return part->newest;
}

bool kvi_lsm_range_filter_hides(kvi_lsm_range_filter *s, kvi_slice key, uint64_t entry_seq)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (kvi_lsm_range_filter_newest(s, i, key) > entry_seq)
            return true;
    return false;
}
