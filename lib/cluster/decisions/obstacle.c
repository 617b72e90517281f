/*
 * Describes what holds up a plan (a ring change), and what the operator can do about it.
 *
 * The member that the next stage waits for is often not the cause. It may wait for a donor, and
 * that donor for a third member. So the text names the end of the chain, by these rules:
 *
 * 1. A silent member is named first, because no plan can end until it answers. Members that were
 *    declared lost, or were replaced while absent, are exempt.
 * 2. Then come the members whose disks have failed, then those that report another error, then
 *    those without the document, then those that are still moving data.
 * 3. A missed member is one that was replaced while absent. A missed member holds up a strong key
 *    if the key's other replicas are no majority. It also holds up the key if another replica was
 *    restored from a backup, because a restored replica needs the votes of all replicas
 *    (repair/restored.h). A missed member holds up any other key if all other replicas of the key
 *    are lost.
 * 4. An error is blamed on its source, which may be a donor of the member that reports it.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "cluster/decisions/impl.h"
#include "cluster/peers/features.h"
#include "cluster/ring/policy.h"
#include "system/base/error.h"

typedef struct text {
    const kvi_decisions *d;
    char *out;
    size_t size, len;
} text;

static KVI_PRINTF(2, 3) void add(text *t, const char *format, ...)
{
    va_list args;
    int len;

    va_start(args, format);
    len = vsnprintf(t->out + t->len, t->size - t->len, format, args);
    va_end(args);
    t->len = kvi_min_size(t->len + (len > 0 ? (size_t)len : 0), t->size - 1);
}

static uint64_t add_node(text *t, uint64_t node)
{
    const kvi_ring_member *member = kvi_ring_member_of(t->d->cluster->ring, node);

    add(t, "node %016" PRIx64 " at %s", node, member ? member->address : "?");
    return node;
}

/* --- the members that may be the cause -------------------------------------------------------- */

typedef struct suspects {
    uint64_t silent;   /* an unreachable member that ring changes must wait for */
    uint64_t bad_disk; /* a member whose disk has failed or hangs */
    uint64_t failing;  /* a member that reports an error */
    uint64_t restored; /* a member that was restored from a backup */
    uint64_t missed;   /* an unreachable member that was replaced, but still owns partitions */
    uint32_t missing;  /* the number of unreachable, replaced members that still own partitions */
} suspects;

static suspects find_suspects(const kvi_decisions *d, const kvi_blocker *blocker)
{
    const kvi_ring *ring = d->cluster->ring;
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(ring, &count);
    suspects s = {0};

    for (uint32_t i = 0; i < count; i++, member++) {
        uint64_t node = member->node_id;
        kvi_report report;

        if (member->lost || (member->missed && member->weight == 0))
            continue;
        kvi_progress_report_of(d, node, &report);
        if (kvi_local_reaches(d->local, node)) {
            bool is_current = report.progress.epoch == kvi_ring_epoch(ring);

            /* A full disk does not hold up a plan that has not begun yet. */
            if (!kvi_ring_target(ring))
                report.progress.err = KV_OK;
            s.restored = report.restored ? node : s.restored;
            if (!member->missed && kvi_report_has_bad_disk(&report) &&
                (s.bad_disk == 0 || node == blocker->node))
                s.bad_disk = node;
            if (!member->missed && (is_current ? report.progress.err : report.store_err) &&
                (s.failing == 0 || node == blocker->node))
                s.failing = node;
        } else if (member->missed) {
            s.missed = node;
            s.missing++;
        } else if (s.silent == 0 || node == blocker->node) {
            s.silent = node;
        }
    }
    return s;
}

/** Returns true if keys of strong keyspaces, or the commit log, may have no quorum without the
 *  members that were replaced while absent. */
static bool needs_missed(const kvi_ring *ring, const suspects *s)
{
    uint32_t count, gone = s->missing;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);
    const kvi_ring_space *spaces;

    for (uint32_t i = 0; i < count; i++)
        gone += members[i].lost && members[i].weight > 0;
    spaces = kvi_ring_spaces(ring, &count);
    for (uint32_t i = 0; s->missed != 0 && i < count; i++)
        if (kvi_ring_needs_majority(&spaces[i].policy) &&
            (s->restored != 0 || 2 * gone >= kvi_ring_effective_n(ring, spaces[i].policy.n)))
            return true;
    return false;
}

/* --- the texts. Each returns the member that it names as the cause ---------------------------- */

static uint64_t tell_silent(text *t, uint64_t node)
{
    const kvi_decisions *d = t->d;
    const kvi_ring *ring = d->cluster->ring;
    const kvi_ring_member *member = kvi_ring_member_of(ring, node);

    add_node(t, node);
    if (kvi_features_is_too_old(d->local, node)) {
        add(t, " " KVI_TOO_OLD);
        return node;
    }
    add(t, " cannot be reached from %s: start it",
        d->local->only_connects ? "this client"
                                : kvi_gossip_address(d->local->gossip, d->cluster->self));
    if (!kvi_voters_reach_majority(d))
        add(t, "; without a majority of the voters nothing can be decided (see \"Losing a "
               "majority\" in kv_recovery(7))");
    else if (member && kvi_ring_is_newcomer(ring, member) && kvi_ring_can_abandon(ring))
        add(t, ", or wait until the plan is aborted by itself, and then declare it lost");
    else
        add(t, ", or declare it lost");
    return node;
}

static uint64_t tell_store_error(text *t, uint64_t node, int err)
{
    add_node(t, node);
    if (err == KV_ENOSPC)
        add(t, " has a full disk: free space on it, or enlarge it");
    else if (err == KV_EIO)
        add(t, " has a disk that fails: repair it and open the store again, or stop the node and "
               "declare it lost");
    else if (err == KV_EUNCERTAIN)
        add(t, " has a disk that hangs: repair it, or stop the node and declare it lost");
    else
        add(t, " cannot copy data at the moment (%s): see its log if this lasts",
            kvi_error_name(err));
    return node;
}

static uint64_t tell_failing(text *t, const suspects *s)
{
    const kvi_ring *ring = t->d->cluster->ring;
    kvi_report report;
    int err;

    kvi_progress_report_of(t->d, s->failing, &report);
    if (report.progress.epoch != kvi_ring_epoch(ring))
        return tell_store_error(t, s->failing, report.store_err);
    err = report.progress.err;
    if (!kvi_ring_member_of(ring, report.source))
        report.source = 0;
    if (err != KV_EUNAVAILABLE && err != KV_EBUSY)
        return tell_store_error(t, report.source != 0 ? report.source : s->failing, err);
    if (needs_missed(ring, s)) {
        tell_silent(t, s->missed);
        add(t, "; the keys of strong keyspaces cannot move without it");
        if (s->restored != 0) {
            add(t, ", because ");
            add_node(t, s->restored);
            add(t, " continues from a backup");
        }
        return s->missed;
    }
    if (s->missed != 0 && report.source == s->missed) {
        tell_silent(t, s->missed);
        add(t, "; the other replicas of some of its keys are lost");
        return s->missed;
    }
    if (s->restored != 0 && kvi_ring_has_strong(ring)) {
        add_node(t, s->restored);
        add(t, " continues from a backup, and still compares its data: wait");
        return s->restored;
    }
    if (err == KV_EBUSY || report.source == 0)
        return tell_store_error(t, report.source != 0 ? report.source : s->failing, err);
    add_node(t, s->failing);
    add(t, " cannot copy data from ");
    add_node(t, report.source);
    add(t, ", which does not answer it: check the network between the two");
    return s->failing;
}

static uint64_t tell_working(text *t, const kvi_ring *ring, const kvi_blocker *blocker)
{
    const kvi_wire_progress *p = &blocker->progress;

    add_node(t, blocker->node);
    if (blocker->why == KVI_BLOCKER_OUTDATED)
        add(t, " has not adopted the newest ring document yet");
    else if (kvi_ring_is_serializable(ring))
        add(t, kvi_ring_target(ring) ? " is catching up with the commits" : " is copying the data");
    else if (p->partitions_done < p->partitions)
        add(t, " is copying data: %" PRIu32 " of %" PRIu32 " partitions are complete",
            p->partitions_done, p->partitions);
    else if (kvi_ring_effective_n(ring, KVI_RING_CHANGING) > 0)
        add(t, " is comparing its data with the other replicas");
    else
        add(t, " is checking that the new owners have its data");
    return blocker->node;
}

uint64_t kvi_obstacle_explain(const kvi_decisions *d, const kvi_blocker *blocker, char *out,
                              size_t size)
{
    text t = {.d = d, .size = size};
    suspects s = find_suspects(d, blocker);

    t.out = out;
    if (!kvi_local_reaches(d->local, blocker->node))
        return tell_silent(&t, blocker->node);
    if (s.silent != 0 && kvi_ring_target(d->cluster->ring))
        return tell_silent(&t, s.silent);
    if (s.bad_disk != 0) {
        kvi_report report;

        kvi_progress_report_of(d, s.bad_disk, &report);
        return tell_store_error(&t, s.bad_disk, report.store_err);
    }
    if (kvi_ring_is_serializable(d->cluster->ring) && needs_missed(d->cluster->ring, &s))
        return tell_silent(&t, s.missed);
    return s.failing != 0 ? tell_failing(&t, &s) : tell_working(&t, d->cluster->ring, blocker);
}
