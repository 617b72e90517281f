/*
 * Trails of ring documents; see the header for the contract.
 */
#include "cluster/peers/trail.h"

size_t kvi_trail_count_until(kvi_slice trail, uint64_t epoch)
{
    size_t count = kvi_trail_count(trail);

    while (count > 0 && kvi_trail_at(trail, count - 1).epoch > epoch)
        count--;
    return count;
}

enum kvi_trail_verdict kvi_trail_find(kvi_slice trail, kvi_trail_entry document)
{
    size_t count = kvi_trail_count_until(trail, document.epoch);

    if (count == 0 || document.epoch > kvi_trail_last(trail).epoch)
        return KVI_TRAIL_UNKNOWN;
    /* The checksum includes the epoch, so equal checksums imply equal epochs. */
    return kvi_trail_at(trail, count - 1).checksum == document.checksum ? KVI_TRAIL_SAME
                                                                        : KVI_TRAIL_FORKED;
}

kvi_wire_history kvi_trail_message(kvi_slice trail, uint64_t shown, bool whole)
{
    size_t count = kvi_trail_count(trail), known = kvi_trail_count_until(trail, shown);
    size_t first = known > 0 ? known - 1 : 0;
    kvi_wire_history m = {.since = kvi_trail_at(trail, 0).epoch};

    if (!whole && count - first > KVI_TRAIL_RECENT) {
        if (known > 0)
            m.older = kvi_trail_part(trail, first, first + 2);
        first = count - KVI_TRAIL_RECENT;
    }
    m.recent = kvi_trail_part(trail, first, count);
    return m;
}

enum kvi_trail_verdict kvi_trail_judge(kvi_slice trail, const kvi_wire_history *other)
{
    kvi_trail_entry own = kvi_trail_last(trail), theirs = kvi_trail_last(other->recent);
    enum kvi_trail_verdict verdict;

    if (theirs.epoch < kvi_trail_at(trail, 0).epoch || own.epoch < other->since)
        return KVI_TRAIL_SAME;
    if (theirs.epoch <= own.epoch)
        return kvi_trail_find(trail, theirs);
    verdict = kvi_trail_find(other->recent, own);
    return verdict == KVI_TRAIL_UNKNOWN ? kvi_trail_find(other->older, own) : verdict;
}
