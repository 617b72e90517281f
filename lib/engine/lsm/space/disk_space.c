/*
 * Disk space; see the header for the contract.
 */
#include "engine/lsm/disk_space.h"

#include <stdio.h>

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/pick.h"
#include "engine/lsm/policy/table_size.h"
#include "engine/lsm/space/ballast.h"
#include "engine/lsm/space/reserve.h"
#include "system/base/check.h"
#include "system/base/retry.h"

#define PAUSE_MIN_NS (10 * KVI_MS_NS)
/* A delete is assumed to free at least this many bytes, however small average entries are. */
#define ENTRY_LEAST  64u

#define BALLAST_USUAL  (UINT64_C(256) << 10)
/* capped, because some file systems can allocate space only by writing it. */
#define BALLAST_MOST   (UINT64_C(64) << 20)
/* On a small disk, a store whose tables are smaller than this needs no extra reserved space
 * (ballast), because the deletes of its keys fit into the log. */
#define BALLAST_TABLES (UINT64_C(128) << 10)
/* If a disk quota can be detected only by writing, a store reserves space with filler files
 * (ballast) as a precaution, unless the store is smaller than this. */
#define BLIND_BYTES    (UINT64_C(1) << 20)

static const kvi_backoff FAILURE_PAUSES = {.first_ns = PAUSE_MIN_NS, .max_ns = KVI_SECOND_NS};

/* --- free space --------------------------------------------------------------------------- */

/** Records the remaining disk space, for use in reports. */
static void note_left(kvi_lsm *l, uint64_t left)
{
    kvi_lsm_disk_space *r = &l->disk_space;

    atomic_store(&r->left, left);
    atomic_store(&r->limited,
                 r->limit < UINT64_MAX &&
                     kvi_lsm_disk_space_within_quota(l) >=
                         r->limit - kvi_min_u64(kvi_lsm_disk_space_files(l), r->limit));
}

uint64_t kvi_lsm_disk_space_available(kvi_lsm *l)
{
    uint64_t disk = kvi_lsm_disk_space_on_disk(l);

    if (kvi_lsm_disk_space_lacks_files(l))
        return disk;
    return kvi_min_u64(
        disk, kvi_max_u64(kvi_lsm_disk_space_left(l), atomic_load(&l->disk_space.reserve)));
}

uint64_t kvi_lsm_disk_space_table_bytes(const kvi_lsm *l)
{
    uint64_t left, reserve = atomic_load(&l->disk_space.reserve);

    if (!kvi_lsm_ballast_files_are_scarce(l))
        return 0;
    left = kvi_min_u64(kvi_lsm_disk_space_on_disk(l),
                       l->disk_space.limit -
                           kvi_min_u64(kvi_lsm_disk_space_files(l), l->disk_space.limit));
    /* Use half of the table size that would fit, because the disk reserve grows by four times the
     * size of the largest table. */
    return kvi_max_u64((left - kvi_min_u64(reserve, left)) / KVI_LSM_PICK_SPLIT_TABLES / 2,
                       l->shape.table_bytes);
}

uint64_t kvi_lsm_disk_space_for_compaction(kvi_lsm *l, const kvi_version *v)
{
    uint64_t left = kvi_lsm_disk_space_available(l);

    return left - kvi_min_u64(kvi_lsm_reserve_meanwhile_bytes(l, v), left / 2);
}

/** Returns whether compactions must wait for a flush. On a small disk, a flush has priority for the
 *  free space (disk_space.h, rule 11), unless the flush would fit only after a compaction. */
static bool flush_goes_first(kvi_lsm *l)
{
    bool waits;

    if (!atomic_load(&l->room.tight))
        return false;
    kvi_os_mutex_lock(&l->write_lock);
    waits = l->imm_count > 0 && l->disk_space.failures == 0;
    kvi_os_mutex_unlock(&l->write_lock);
    return waits && kvi_lsm_reserve_unflushed_bytes(l) <= kvi_lsm_disk_space_available(l);
}

bool kvi_lsm_disk_space_awaits_flush(kvi_lsm *l, const kvi_version *v)
{
    const kvi_version *held = atomic_load(&l->disk_space.flush_version);

    /* The flag disk_space.low may be outdated, because free space is not measured while no table is
     * deleted. So check the free space itself. */
    return ((held && held != v) || flush_goes_first(l)) &&
           kvi_lsm_disk_space_left(l) < atomic_load(&l->disk_space.reserve);
}

/** Writes the byte at offset again, if the file has one. On a copy-on-write file system, that
 *  replaces a block that is shared with a copy by a private block. */
static int unshare_block(kvi_os_file *file, uint64_t offset)
{
    uint8_t byte;
    size_t got;

    if (file->ops->read(file, offset, &byte, 1, &got) < 0 || got == 0)
        return KV_OK;
    return file->ops->write(file, offset, &byte, 1);
}

int kvi_lsm_disk_space_claim_manifest(kvi_lsm *l)
{
    const kvi_manifest *m = &l->manifest;
    const uint64_t offsets[] = {0, m->end,
                                /* The blocks of the header's watermark, and of the next record. */
                                m->end + KVI_LSM_DISK_BLOCK};
    int err = KV_OK;

    if (!l->disk_space.ballast || m->broken ||
        kvi_lsm_disk_space_within_quota(l) >= KVI_LSM_BALLAST_LEAST_BYTES)
        return KV_OK;
    for (size_t i = 0; !err && i < sizeof offsets / sizeof *offsets; i++)
        err = unshare_block(m->journal.file, offsets[i]);
    return err;
}

/* --- the size of the ballast -------------------------------------------------------------- */

/** Returns the bytes that deletes need on a full disk: the next log segments, a flush of all
 *  memtables, and a rewrite of the largest tables. These tables may be much larger than their usual
 *  size, and nothing frees their space without that rewrite. */
static uint64_t full_ballast_bytes(const kvi_lsm *l, const kvi_version *v, uint64_t reserve)
{
    uint64_t memory = (uint64_t)l->shape.segment_bytes + l->shape.memtable_bytes;
    uint64_t usual = 2 * memory + KVI_LSM_PICK_SPLIT_TABLES * (uint64_t)l->shape.table_bytes;
    uint64_t most = atomic_load(&l->room.tight) /* long keys may need more ballast than `usual` */
                        ? BALLAST_MOST
                        : kvi_min_u64(kvi_max_u64(usual, BALLAST_USUAL), BALLAST_MOST);

    return kvi_min_u64(
        reserve, kvi_max_u64(most, KVI_LSM_PICK_SPLIT_TABLES * kvi_lsm_reserve_largest_table(v)));
}

/** Returns whether the store may be near an undetected disk quota. The store skips the trial
 *  allocation that detects a quota if the file system can allocate space only by writing it
 *  (ballast.h, rule 6). */
static bool is_blind(const kvi_lsm *l)
{
    const kvi_lsm_disk_space *r = &l->disk_space;

    return atomic_load(&r->ballast->probes_write) && atomic_load(&r->quota) == 0 &&
           (!l->log || kvi_lsm_disk_space_files(l) >= atomic_load(&r->held) + BLIND_BYTES);
}

/** Returns the wanted size of the ballast (files that reserve disk space). The size is the same for
 *  an open and a closed store. A store that is nearly full keeps all the ballast that deletes need.
 *  On a small disk, the log is small and holds few deletes. So on such a disk, a store with some
 *  tables always keeps a part of the ballast that deletes need. */
static kvi_lsm_ballast_size ballast_size(kvi_lsm *l, uint64_t reserve)
{
    kvi_version *v = kvi_lsm_version_current(l);
    uint64_t tables = kvi_version_bytes(v), bytes = 0;
    uint64_t left = kvi_min_u64(kvi_lsm_disk_space_for_ballast(l), UINT64_MAX / 2) +
                    atomic_load(&l->disk_space.held);
    /* A store with more tables needs more ballast files. With little space, tables cannot grow, and
     * a table of deletes is split into one part for each table under it. */
    uint64_t files = kvi_min_u64(KVI_LSM_BALLAST_LEAST_FILES + kvi_lsm_table_count(v) / 2,
                                 KVI_LSM_BALLAST_FILES);

    if (left / 2 < reserve)
        bytes = full_ballast_bytes(l, v, reserve);
    else if (is_blind(l))
        bytes = full_ballast_bytes(l, v, reserve + 2 * (uint64_t)l->shape.memtable_bytes);
    else if (atomic_load(&l->room.tight) && tables >= BALLAST_TABLES)
        bytes =
            kvi_min_u64(kvi_min_u64(tables, reserve), 2 * (uint64_t)l->room.ample.segment_bytes);
    kvi_version_unref(v);
    return (kvi_lsm_ballast_size){bytes, bytes > 0 ? (uint32_t)files : 0};
}

/** Resizes the ballast (files that hold disk space) to suit a reserve of `reserve` bytes. If
 *  `keeps_least` is set, the ballast gets at least its minimum size. */
static void resize_ballast(kvi_lsm *l, uint64_t reserve, bool keeps_least)
{
    kvi_lsm_ballast_size size = ballast_size(l, reserve);

    if (keeps_least) {
        size.bytes = kvi_max_u64(size.bytes, KVI_LSM_BALLAST_LEAST_BYTES);
        size.files = (uint32_t)kvi_max_u64(size.files, KVI_LSM_BALLAST_LEAST_FILES);
    }
    kvi_lsm_ballast_resize(l, size);
}

void kvi_lsm_disk_space_stop(kvi_lsm *l)
{
    if (!l->disk_space.ballast)
        return;
    atomic_store(&l->disk_space.ballast->started, false);
    resize_ballast(l, kvi_lsm_reserve_bytes(l), kvi_lsm_ballast_files_are_scarce(l));
}

/* --- measurements ------------------------------------------------------------------------- */

static bool has_stalled_writers(kvi_lsm *l)
{
    bool any;

    kvi_os_mutex_lock(&l->write_lock);
    any = !kvi_list_empty(&l->stalled);
    kvi_os_mutex_unlock(&l->write_lock);
    return any;
}

static void fit_sizes(kvi_lsm *l)
{
    uint64_t room;

    if (!l->room.followed)
        return;
    room = kvi_lsm_disk_space_within_quota(l);
    if (room < UINT64_MAX)
        room += kvi_lsm_disk_space_files(l);
    kvi_lsm_sizes_fit(l, kvi_min_u64(room, l->disk_space.limit));
}

/** Finds out how much disk space the store can have, and adapts the sizes of memtables and files to
 *  that space. The test for a disk quota asks for the space of one more memtable, because a
 *  memtable can fill before the next measurement. */
static void find_room(kvi_lsm *l)
{
    const kvi_lsm_ballast *b = l->disk_space.ballast;

    if (b && atomic_load(&b->written))
        kvi_lsm_ballast_probe(l, kvi_lsm_reserve_bytes(l) + l->shape.memtable_bytes);
    else if (b && l->room.followed && kvi_lsm_disk_space_reported(l) < kvi_lsm_sizes_ample_room(l))
        /* The filler files (ballast) count as space that the store can use. */
        kvi_lsm_ballast_find(l);
    fit_sizes(l);
}

/** Resizes the ballast (files that hold the reserved disk space). If the disk refuses that, tests
 *  for a disk quota, and adapts the engine's sizes and the ballast to the quota. Returns the
 *  reserve in bytes. */
static uint64_t hold_reserve(kvi_lsm *l)
{
    const kvi_lsm_ballast *b = l->disk_space.ballast;
    uint64_t reserve = kvi_lsm_reserve_bytes(l);

    if (!b || !atomic_load(&b->started))
        return reserve;
    resize_ballast(l, reserve, l->room.followed && atomic_load(&b->written));
    if (atomic_load(&l->disk_space.lacks) != KVI_LSM_LACKS_BYTES)
        return reserve;
    find_room(l);
    reserve = kvi_lsm_reserve_bytes(l);
    resize_ballast(l, reserve, l->room.followed);
    return reserve;
}

void kvi_lsm_disk_space_fit(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;

    if (b && atomic_load(&b->started)) {
        atomic_store(&b->written, true);
        atomic_store(&b->grown, true);
    }
    find_room(l);
    /* No test for a quota is possible, so allocate the reserved disk space in ballast files. */
    if (b && is_blind(l))
        (void)hold_reserve(l);
}

/** Logs when puts begin or cease to fail for lack of space. Logs nothing for a store in memory,
 *  where this state changes all the time as values are replaced. */
static void report(kvi_lsm *l, bool full, uint64_t left, uint64_t reserve)
{
    if (atomic_exchange(&l->disk_space.reported, full) != full && !l->ephemeral)
        kvi_os_log(&l->env, full ? KV_LOG_WARN : KV_LOG_INFO, full ? "room-scarce" : "room-ample",
                   kvi_log_number("left", left), kvi_log_number("reserve", reserve));
}

void kvi_lsm_disk_space_measure(kvi_lsm *l)
{
    kvi_lsm_disk_space *r = &l->disk_space;
    uint64_t reserve, left;
    bool low, full, was;

    find_room(l);
    reserve = hold_reserve(l);
    left = kvi_lsm_disk_space_left(l);
    low = left < reserve;
    /* On a small disk, the disk counts as full only once a put is refused (rule 10 in
     * disk_space.h). */
    full =
        low && (!atomic_load(&l->room.tight) || atomic_load(&r->refused) || l->traits.refuses_puts);
    note_left(l, left);
    if (!low)
        atomic_store(&r->refused, false);
    if (atomic_load(&r->awaited) > 0 && !has_stalled_writers(l))
        atomic_store(&r->awaited, 0);
    atomic_store(&r->reserve, reserve);
    was = atomic_exchange(&r->low, low);
    (void)kvi_lsm_disk_space_has_half_reserve(l);
    atomic_fetch_add(&r->measurements, 1);
    /* A compaction may free space by applying deletes. But a compaction is not requested after
     * every measurement: a failed compaction deletes its output tables, which causes another
     * measurement, and that would loop. */
    if ((low && !was) || (kvi_lsm_disk_space_is_wanted(l) && has_stalled_writers(l)))
        kvi_lsm_task_request(&l->compact_task);
    if (full || !low)
        report(l, full, left, reserve);
    if (was && !low)
        kvi_lsm_unstall(l);
}

void kvi_lsm_disk_space_start(kvi_lsm *l)
{
    if (l->disk_space.ballast)
        atomic_store(&l->disk_space.ballast->started, true);
    if (!l->log) /* without a log, the first disk write is the flush of a whole memtable */
        kvi_lsm_disk_space_fit(l);
    kvi_lsm_disk_space_measure(l);
}

bool kvi_lsm_disk_space_is_wanted(const kvi_lsm *l)
{
    const kvi_lsm_disk_space *r = &l->disk_space;

    return atomic_load(&r->low) || atomic_load(&r->left) < atomic_load(&r->awaited);
}

bool kvi_lsm_disk_space_watch_low(kvi_lsm *l)
{
    bool low = kvi_lsm_disk_space_is_low(l);

    if (low && (kvi_lsm_disk_space_left(l) >= atomic_load(&l->disk_space.reserve) ||
                kvi_lsm_ballast_limit_is_stale(l)))
        kvi_lsm_task_request(&l->clean_task);
    return low;
}

bool kvi_lsm_disk_space_is_low_now(kvi_lsm *l, uint64_t *left)
{
    const kvi_lsm_disk_space *r = &l->disk_space;
    /* Background work has run out of space although the disk reports free space, as with a
     * quota. */
    bool hidden;

    kvi_os_mutex_lock(&l->write_lock);
    hidden = r->failures > 0 && !r->seen_full && kvi_lsm_disk_space_is_low(l);
    kvi_os_mutex_unlock(&l->write_lock);
    *left = kvi_lsm_disk_space_left(l);
    kvi_lsm_task_request(&l->clean_task);
    return hidden || *left < atomic_load(&r->reserve);
}

bool kvi_lsm_disk_space_has_half_reserve(kvi_lsm *l)
{
    bool has = kvi_lsm_disk_space_is_low(l) &&
               kvi_lsm_disk_space_left(l) > atomic_load(&l->disk_space.reserve) / 2;

    if (has) {
        kvi_version *v = kvi_lsm_version_current(l);
        uint64_t needed =
            kvi_lsm_reserve_compaction_bytes(l, v, kvi_lsm_reserve_meanwhile_bytes(l, v));

        kvi_version_unref(v);
        has = kvi_lsm_disk_space_available(l) > needed;
    }
    atomic_store(&l->disk_space.half_reserve, has);
    return has;
}

bool kvi_lsm_disk_space_is_low_in_memory(kvi_lsm *l)
{
    if (!l->ephemeral || kvi_lsm_disk_space_left(l) >= atomic_load(&l->disk_space.reserve))
        return false;
    atomic_store(&l->disk_space.low, true);
    return true;
}

bool kvi_lsm_disk_space_is_nearly_gone(const kvi_lsm *l)
{
    return kvi_lsm_disk_space_left_for_deletes(l) < atomic_load(&l->disk_space.reserve) / 3 * 2;
}

bool kvi_lsm_disk_space_is_freed_by(const kvi_lsm *l, const kvi_lsm_write *w)
{
    uint64_t each = kvi_max_u64(atomic_load(&l->disk_space.entry_bytes), ENTRY_LEAST), put = 0;
    uint32_t deletes = 0;

    for (uint32_t i = 0; i < w->count; i++) {
        const kvi_lsm_op *op = &w->ops[i];

        if (op->kind == KVI_KIND_DELETE || op->kind == KVI_KIND_DELETE_RANGE)
            deletes++;
        else
            put += op->key.len + op->value.len;
    }
    return deletes == w->count || (deletes > w->count - deletes && put <= deletes * each);
}

/* --- failures and pauses ------------------------------------------------------------------ */

/** Returns whether the disk has free space of twice the reserve. The factor of two allows for the
 *  space of the tables that the failed work has just deleted. */
static bool has_reserve_on_disk(const kvi_lsm *l)
{
    return kvi_lsm_disk_space_within_quota(l) / 2 >= atomic_load(&l->disk_space.reserve);
}

bool kvi_lsm_disk_space_work_failed(kvi_lsm *l, int err)
{
    kvi_lsm_disk_space *r = &l->disk_space;
    bool first;

    KVI_ASSERT(err < 0);
    if (err != KV_ENOSPC)
        return true;
    note_left(l, kvi_lsm_disk_space_left(l));
    kvi_os_mutex_lock(&l->write_lock);
    r->seen_full = !has_reserve_on_disk(l);
    first = r->failures++ == 0;
    r->retry_ns = kvi_os_mono_ns(l->env.clock) + kvi_backoff_ns(FAILURE_PAUSES, r->failures - 1);
    (void)snprintf(r->why, sizeof r->why, "%s", kvi_error_detail());
    kvi_os_mutex_unlock(&l->write_lock);
    atomic_store(&r->low, true);
    return first;
}

void kvi_lsm_disk_space_work_succeeded(kvi_lsm *l)
{
    kvi_os_mutex_lock(&l->write_lock);
    l->disk_space.failures = 0;
    kvi_os_mutex_unlock(&l->write_lock);
}

bool kvi_lsm_disk_space_in_backoff(const kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    return KVI_UNLIKELY(l->disk_space.failures > 0) &&
           kvi_os_mono_ns(l->env.clock) < l->disk_space.retry_ns &&
           !(l->disk_space.seen_full && has_reserve_on_disk(l));
}

bool kvi_lsm_disk_space_was_checked(const kvi_lsm *l)
{
    if (kvi_lsm_disk_space_in_backoff(l))
        return true;
    /* Tables that became obsolete since the last check will free space. */
    if (atomic_load(&l->obsolete_files))
        return false;
    /* In an in-memory store, closing an iterator or freeing a batch can make space without any
     * write. So check the space again. */
    if (l->ephemeral && kvi_lsm_disk_space_left(l) >= atomic_load(&l->disk_space.reserve))
        return false;
    return kvi_os_mono_ns(l->env.clock) < l->disk_space.next_check_ns;
}

void kvi_lsm_disk_space_defer_check(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    l->disk_space.next_check_ns = kvi_os_mono_ns(l->env.clock) + PAUSE_MIN_NS;
}

bool kvi_lsm_disk_space_begin_refusing(kvi_lsm *l)
{
    return atomic_load(&l->room.tight) && !atomic_exchange(&l->disk_space.refused, true);
}

/* After a put is refused for lack of space, further puts are refused for a while without a new
 * check. A delete ends that period, because deletes can empty a small store within it. */
void kvi_lsm_disk_space_note_delete(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (l->ephemeral || atomic_load(&l->room.tight))
        l->disk_space.next_check_ns = 0;
    if (l->ephemeral)
        l->disk_space.retry_ns = 0;
}
