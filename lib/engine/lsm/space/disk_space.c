/*
 * Disk space; see the header for the contract.
 */
#include "engine/lsm/disk_space.h"

#include <stdio.h>

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/pick.h"
#include "engine/lsm/policy/table_size.h"
#include "engine/lsm/space/ballast.h"
#include "system/base/check.h"
#include "system/base/retry.h"

#define PAUSE_MIN_NS    (10 * KVI_MS_NS)
#define MANIFEST_RECORD 256u /* bytes of a table's manifest entry, without its keys */
#define WORK_BYTES      (UINT64_C(768) << 10) /* buffers of a flush and a compaction */
/* Keys in those buffers, and in the bounds and indexes of the parts of a table that is split. */
#define WORK_KEYS       96u
#define DISK_BLOCK      4096u /* files occupy whole blocks of this size */
/* Keys that a table of one entry costs: in its block, index and bounds, and in the manifest. */
#define PART_KEYS       8u
/* Bytes that a delete frees by assumption, if average entries are smaller or unknown. */
#define ENTRY_LEAST     64u

static const kvi_backoff FAILURE_PAUSES = {.first_ns = PAUSE_MIN_NS, .max_ns = KVI_SECOND_NS};

/* --- the reserve -------------------------------------------------------------------------- */

/** Returns the bytes that are only in memory. */
static uint64_t unflushed_bytes(kvi_lsm *l)
{
    uint64_t bytes;

    kvi_os_mutex_lock(&l->write_lock);
    bytes = kvi_lsm_view_unflushed_bytes(atomic_load(&l->view));
    kvi_os_mutex_unlock(&l->write_lock);
    return bytes;
}

/** The extremes of a version's tables, in bytes. */
typedef struct extremes {
    uint64_t table, key;
} extremes;

static extremes extremes_of(const kvi_version *v)
{
    extremes most = {0, 0};

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];

            most.table = kvi_max_u64(most.table, f->size);
            most.key = kvi_max_u64(most.key, kvi_max_size(f->smallest.len, f->largest.len));
        }
    return most;
}

/** Returns the bytes of the first and last keys of all tables. */
static uint64_t bounds_bytes(const kvi_version *v)
{
    uint64_t bytes = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            bytes += v->level[level].files[i]->smallest.len + v->level[level].files[i]->largest.len;
    return bytes;
}

/** Returns the size of the largest compaction to keep space for. meanwhile: the rest of the
 *  reserve. A usual compaction takes all of levels 0 and 1, or one table of a lower level with the
 *  tables under it. A table exceeds its target size by one entry at most. Within the limit of the
 *  reserve, such work is divided, down to a few tables (pick.h). A running compaction may be
 *  larger, if there was space for it. */
static uint64_t compaction_bytes(const kvi_lsm *l, const kvi_version *v, uint64_t meanwhile)
{
    uint64_t upper = v->level[0].bytes + v->level[1].bytes;
    uint64_t table = l->shape.table_bytes + l->shape.memtable_bytes;
    uint64_t lower = l->shape.merge_tables * l->shape.table_bytes + 2 * table;
    uint64_t most = l->shape.reserve_bytes - kvi_min_u64(meanwhile, l->shape.reserve_bytes);
    uint64_t usual = kvi_min_u64(kvi_max_u64(upper, lower), most);
    uint64_t least = KVI_LSM_PICK_SPLIT_TABLES * extremes_of(v).table;
    uint64_t next = kvi_min_u64(kvi_version_bytes(v), kvi_max_u64(usual, least));

    return kvi_max_u64(next, atomic_load(&l->disk_space.compacting));
}

uint64_t kvi_lsm_disk_space_least_reserve(const kvi_lsm *l)
{
    if (l->ephemeral) /* the budget already counts memtables: a table of one, and the next two */
        return 3 * (uint64_t)l->shape.memtable_bytes + WORK_BYTES;
    return KVI_MANIFEST_AHEAD + (l->log ? l->shape.segment_bytes : 0);
}

/** Returns the bytes that other work writes until that compaction is done: the memtables, the next
 *  log segment, the manifest, and further deletes. */
static uint64_t meanwhile_bytes(kvi_lsm *l, const kvi_version *v)
{
    uint64_t bytes = kvi_lsm_disk_space_least_reserve(l);

    if (l->ephemeral)
        return bytes + WORK_KEYS * extremes_of(v).key;
    bytes +=
        unflushed_bytes(l) + MANIFEST_RECORD * (uint64_t)kvi_lsm_table_count(v) + bounds_bytes(v);
    return bytes + kvi_min_u64(kvi_version_bytes(v) / 8, 2 * (uint64_t)l->shape.memtable_bytes);
}

static uint64_t average_key(const kvi_version *v)
{
    return bounds_bytes(v) / kvi_max_u64(2 * (uint64_t)kvi_lsm_table_count(v), 1);
}

/** Returns the bytes that the keys in the descriptions of tables may add in a tight room (13). */
static uint64_t description_bytes(const kvi_lsm *l, const kvi_version *v)
{
    uint64_t key = average_key(v), tables = kvi_lsm_table_count(v);
    uint64_t parts = kvi_min_u64(tables, l->shape.memtable_bytes / (key + 1) + 1);

    if (!atomic_load(&l->room.tight))
        return 0;
    return kvi_min_u64(PART_KEYS * parts * key + bounds_bytes(v), kvi_version_bytes(v));
}

uint64_t kvi_lsm_disk_space_part_bytes(const kvi_lsm *l, const kvi_version *v)
{
    return atomic_load(&l->room.tight) ? DISK_BLOCK + PART_KEYS * average_key(v) : 0;
}

/** Returns the average size of the entries that are not deletes; 0: there are none. */
static uint64_t entry_bytes(const kvi_version *v)
{
    uint64_t values = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            values += v->level[level].files[i]->entries - v->level[level].files[i]->deletes;
    return values > 0 ? kvi_version_bytes(v) / values : 0;
}

static uint64_t reserve_bytes(kvi_lsm *l)
{
    kvi_version *v = kvi_lsm_version_current(l);
    uint64_t bytes = meanwhile_bytes(l, v);

    bytes += compaction_bytes(l, v, bytes) + description_bytes(l, v);
    atomic_store(&l->disk_space.entry_bytes, entry_bytes(v));
    kvi_version_unref(v);
    return bytes;
}

/** Records the space left for reports. disk: the free bytes of the disk. */
static void note_left(kvi_lsm_disk_space *r, uint64_t left, uint64_t disk)
{
    uint64_t used = atomic_load(&r->used) + atomic_load(&r->manifest);

    atomic_store(&r->left, left);
    atomic_store(&r->limited,
                 r->limit < UINT64_MAX && disk >= r->limit - kvi_min_u64(used, r->limit));
}

uint64_t kvi_lsm_disk_space_available(kvi_lsm *l)
{
    uint64_t disk = kvi_lsm_disk_space_on_disk(l);

    if (disk < UINT64_MAX)
        disk += atomic_load(&l->disk_space.held);
    return kvi_min_u64(
        disk, kvi_max_u64(kvi_lsm_disk_space_left(l), atomic_load(&l->disk_space.reserve)));
}

uint64_t kvi_lsm_disk_space_for_compaction(kvi_lsm *l, const kvi_version *v)
{
    uint64_t left = kvi_lsm_disk_space_available(l);

    return left - kvi_min_u64(meanwhile_bytes(l, v), left / 2);
}

/** Returns whether a full memtable gets the space of a tight room first (11). One that does not fit
 *  needs the compaction. */
static bool flush_goes_first(kvi_lsm *l)
{
    bool waits;

    if (!atomic_load(&l->room.tight))
        return false;
    kvi_os_mutex_lock(&l->write_lock);
    waits = l->imm_count > 0 && l->disk_space.failures == 0;
    kvi_os_mutex_unlock(&l->write_lock);
    return waits && unflushed_bytes(l) <= kvi_lsm_disk_space_available(l);
}

bool kvi_lsm_disk_space_awaits_flush(kvi_lsm *l, const kvi_version *v)
{
    const kvi_version *held = atomic_load(&l->disk_space.flush_version);

    /* `low` may be outdated: nothing measures while no table is deleted. */
    return ((held && held != v) || flush_goes_first(l)) &&
           kvi_lsm_disk_space_left(l) < atomic_load(&l->disk_space.reserve);
}

/** Returns the bytes that a ballast may take. In a tight room, a store at its limit needs one as on
 *  a full disk, because its log is too small for the deletes (ballast.h, 5). */
static uint64_t for_ballast(const kvi_lsm *l)
{
    return atomic_load(&l->room.tight) ? kvi_lsm_disk_space_unused(l)
                                       : kvi_lsm_disk_space_on_disk(l);
}

void kvi_lsm_disk_space_renew_ballast(kvi_lsm *l)
{
    uint64_t disk;

    (void)kvi_lsm_ballast_release(l); /* there may be space for a larger one now */
    atomic_store(&l->disk_space.given, 0);
    disk = for_ballast(l);
    if (disk / 2 < reserve_bytes(l)) /* the next writes need the space of the leftovers again */
        kvi_lsm_ballast_create(l, disk);
}

static bool has_stalled_writers(kvi_lsm *l)
{
    bool any;

    kvi_os_mutex_lock(&l->write_lock);
    any = !kvi_list_empty(&l->stalled);
    kvi_os_mutex_unlock(&l->write_lock);
    return any;
}

void kvi_lsm_disk_space_fit(kvi_lsm *l)
{
    const kvi_lsm_disk_space *r = &l->disk_space;
    uint64_t room;

    if (!l->room.followed)
        return;
    room = kvi_lsm_disk_space_on_disk(l);
    if (room < UINT64_MAX)
        room += atomic_load(&r->used) + atomic_load(&r->manifest);
    kvi_lsm_sizes_fit(l, kvi_min_u64(room, r->limit));
}

/** Tells the application whether puts fail. In memory, that changes as values are replaced. */
static void report(kvi_lsm *l, bool full, uint64_t left, uint64_t reserve)
{
    if (atomic_exchange(&l->disk_space.reported, full) != full && !l->ephemeral)
        kvi_os_log(&l->env, full ? KV_LOG_WARN : KV_LOG_INFO, full ? "room-scarce" : "room-ample",
                   kvi_log_number("left", left), kvi_log_number("reserve", reserve));
}

void kvi_lsm_disk_space_measure(kvi_lsm *l)
{
    kvi_lsm_disk_space *r = &l->disk_space;
    uint64_t reserve, left, unused;
    bool low, full, was;

    kvi_lsm_disk_space_fit(l);
    reserve = reserve_bytes(l);
    left = kvi_lsm_disk_space_left(l);
    unused = for_ballast(l);
    low = left < reserve;
    /* In a tight room, the disk counts as full only once a put is refused (disk_space.h, 10). */
    full =
        low && (!atomic_load(&l->room.tight) || atomic_load(&r->refused) || l->traits.refuses_puts);
    note_left(r, left, kvi_lsm_disk_space_on_disk(l));
    /* At the store's own limit, no work fails and releases the ballast. */
    if (unused == 0 && atomic_load(&r->limited))
        (void)kvi_lsm_ballast_release(l);
    if (!low) {
        atomic_store(&r->refused, false);
        kvi_lsm_ballast_adjust(l, left, reserve);
        atomic_store(&r->given, 0);
    } else if (full && unused < reserve) {
        kvi_lsm_ballast_create(l, unused);
    }
    if (atomic_load(&r->awaited) > 0 && !has_stalled_writers(l))
        atomic_store(&r->awaited, 0);
    atomic_store(&r->reserve, reserve);
    was = atomic_exchange(&r->low, low);
    (void)kvi_lsm_disk_space_has_half_reserve(l);
    atomic_fetch_add(&r->measurements, 1);
    /* Compaction may find deletes to process. It is not requested after every measurement: a
     * compaction that fails deletes its tables, which leads here again. */
    if ((low && !was) || (kvi_lsm_disk_space_is_wanted(l) && has_stalled_writers(l)))
        kvi_lsm_task_request(&l->compact_task);
    if (full || !low)
        report(l, full, left, reserve);
    if (was && !low)
        kvi_lsm_unstall(l);
}

bool kvi_lsm_disk_space_is_wanted(const kvi_lsm *l)
{
    const kvi_lsm_disk_space *r = &l->disk_space;

    return atomic_load(&r->low) || atomic_load(&r->left) < atomic_load(&r->awaited);
}

bool kvi_lsm_disk_space_watch_low(kvi_lsm *l)
{
    bool low = kvi_lsm_disk_space_is_low(l);

    if (low && kvi_lsm_disk_space_left(l) >= atomic_load(&l->disk_space.reserve))
        kvi_lsm_task_request(&l->clean_task);
    return low;
}

bool kvi_lsm_disk_space_is_low_now(kvi_lsm *l, uint64_t *left)
{
    const kvi_lsm_disk_space *r = &l->disk_space;
    bool hidden; /* work has failed although the disk shows space, as with a quota */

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
        uint64_t needed = compaction_bytes(l, v, meanwhile_bytes(l, v));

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

/** Returns whether the disk has the reserve, and as much again for the tables that failed work has
 *  deleted. */
static bool has_reserve_on_disk(const kvi_lsm *l)
{
    return kvi_lsm_disk_space_on_disk(l) / 2 >= atomic_load(&l->disk_space.reserve);
}

bool kvi_lsm_disk_space_work_failed(kvi_lsm *l, int err)
{
    kvi_lsm_disk_space *r = &l->disk_space;
    bool first;

    KVI_ASSERT(err < 0);
    if (err != KV_ENOSPC)
        return true;
    note_left(r, kvi_lsm_disk_space_left(l), kvi_lsm_disk_space_on_disk(l));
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
    if (atomic_load(&l->obsolete_files)) /* a reader has let go of tables since the check */
        return false;
    /* A closed iterator or a freed batch makes space in an in-memory store, without a write. */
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
    if (!atomic_load(&l->room.tight) || atomic_exchange(&l->disk_space.refused, true))
        return false;
    atomic_store(&l->disk_space.given, 0); /* no work is failing (ballast.h, 2) */
    return true;
}

/* A small store can be emptied within the pause after a refusal. */
void kvi_lsm_disk_space_note_delete(kvi_lsm *l)
{
    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (l->ephemeral || atomic_load(&l->room.tight))
        l->disk_space.next_check_ns = 0;
    if (l->ephemeral)
        l->disk_space.retry_ns = 0;
}
