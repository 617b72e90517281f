/*
 * Damaged tables: how the store handles a table with corrupt contents.
 *
 *   noticed (by a reader, a compaction, kv_verify()) -> quarantined -> lost -> repaired by the
 *   node -> removed
 *
 * 1. Quarantine copies the readable entries to other tables of the same level. The lost blocks are
 *    replaced by a small table with missing ranges (`incomplete`, table_format.h). That table takes
 *    their place between newer and older data. So a read of a key in a missing range returns
 *    KV_ECORRUPT until the key has a newer version. The read never returns "not found" or an older
 *    version from below. The table is in the manifest like any other, so it survives a crash.
 * 2. The damaged file is kept under another name for inspection, as long as the kept files total at
 *    most KVI_LSM_KEPT_BYTES. Kept files count towards the store's disk usage, and are the first to
 *    be deleted when disk space is low. A standalone store does not delete a kept file that is
 *    intact, such as a table that was put back, because it may be the only copy of its keys.
 * 3. Compactions skip tables with missing ranges and work around them (pick.c).
 * 4. A cluster node asks which ranges are missing, fetches their data from other replicas, writes
 *    the data again, and reports the repair (repair/table_repair.h). Then the table with missing
 *    ranges is removed. Data under that table is older than the lost data, and must not reappear.
 *    So if the table may have had a version of a key, and no newer one exists, a delete replaces
 *    the lost version. The table stays as long as a snapshot is older than the report, because such
 *    a snapshot does not see the repaired data.
 * 5. A table that the disk fails to read stays in place, because a later read may succeed. Until
 *    then, reads of that part fail, and the table is checked again from time to time. A cluster
 *    node treats a block that the disk cannot read as lost, because replicas may have its data. But
 *    the node first waits for a second check, a minute after the first, for two reasons: a brief
 *    fault may hit all replicas at once, and no replica has the node's own records. A node that
 *    accepts no writes treats no such block as lost.
 * 6. In a standalone store, a table whose file is missing or incomplete stays in place, too,
 *    because a copy that is in progress may still deliver the file. Only a salvage gives the table
 *    up.
 * 7. The compaction task does all of this between compactions. Its list holds at most
 *    KVI_LSM_DAMAGED_MAX damaged tables; further ones are noticed again later.
 *
 * damage.c has the list of damaged tables, damage_quarantine.c quarantines one, and damage_repair.c
 * removes a repaired one.
 */
#ifndef KVI_LSM_DAMAGE_H
#define KVI_LSM_DAMAGE_H

#include <stdatomic.h>

#include "engine/lsm/lsm.h"
#include "engine/lsm/tables/tables.h"
#include "system/os/lock.h"

#define KVI_LSM_DAMAGED_MAX 64u
#define KVI_LSM_KEPT_BYTES  (UINT64_C(64) << 20)

enum kvi_lsm_damage_state {
    KVI_LSM_DAMAGE_FOUND,   /* a read has found the table damaged */
    KVI_LSM_DAMAGE_LOST,    /* some key ranges of the table are lost */
    KVI_LSM_DAMAGE_REPAIRED /* the node has fetched the missing ranges from other replicas */
};

typedef struct kvi_lsm_damaged {
    uint64_t table;
    enum kvi_lsm_damage_state state;
    bool logged;           /* a failure to handle the table has been logged */
    uint64_t retry_ns;     /* after a read error: time of the next check; otherwise 0 */
    uint64_t repaired_seq; /* snapshots below this sequence still need the table; 0: none do */
} kvi_lsm_damaged;

typedef struct kvi_lsm_damage {
    kvi_os_mutex lock; /* protects the list; no other lock is taken under it */
    kvi_lsm_damaged list[KVI_LSM_DAMAGED_MAX];
    uint32_t count;
    /* Number of tables in the list that have missing ranges and are not repaired. */
    _Atomic uint32_t lost;
    _Atomic bool fresh; /* a damaged table was added since the list was last processed */
    /* When the next table that could not be read may be checked again; UINT64_MAX: none. */
    _Atomic uint64_t recheck_ns;
    /* Number of damaged tables that were found, and of those that were repaired completely. */
    _Atomic uint64_t met, repaired;
    /* Number and size of the damaged files that are kept for inspection, including those of earlier
     * sessions. */
    _Atomic uint64_t kept, kept_bytes;
} kvi_lsm_damage;

void kvi_lsm_damage_init(kvi_lsm_damage *d, kvi_os_jitter *jitter);
void kvi_lsm_damage_deinit(kvi_lsm_damage *d);

/** Returns the number of tables with missing ranges. */
uint32_t kvi_lsm_damage_incomplete_tables(kvi_lsm_damage *d);

/** Adds a damaged table to the list. Used as kvi_sst_env.damaged; lsm is the engine. Any
 *  thread, which may be within an epoch but holds no lock. */
void kvi_lsm_damage_report(void *lsm, uint64_t table);

/** Returns whether this session has met damage in the table, and has not found it intact since.
 *  Any thread that holds no lock. */
bool kvi_lsm_damage_is_suspected(kvi_lsm_damage *d, const kvi_version_file *f);

/** Quarantines the damaged tables on the list, and removes repaired ones. Run by the compaction
 *  task between compactions. */
void kvi_lsm_damage_process(kvi_lsm *l);

/** Renames the file of a damaged table that is being removed, to keep it for inspection, if there
 *  is space. Returns whether the file was kept, and so still uses disk space. */
bool kvi_lsm_damage_keep_file(kvi_lsm *l, const kvi_version_file *f);
/** Counts a damaged file that an earlier session kept for inspection. Called during the open. */
void kvi_lsm_damage_count_kept_file(kvi_lsm *l, const char *name);
/** Deletes the damaged files that were kept for inspection, to free disk space. */
void kvi_lsm_damage_drop_kept(kvi_lsm *l);

/* --- shared by damage*.c ------------------------------------------------------------------ */

/** A damaged table that is being quarantined, or removed after its repair. */
typedef struct kvi_lsm_damage_work {
    kvi_lsm *l;
    kvi_version *version; /* holds a reference */
    uint32_t level, at;   /* position of the table in `version` */
    kvi_version_file *f;
    kvi_os_file *file; /* NULL: the file is missing */
    bool rechecked;    /* the table could not be read at the previous check */
} kvi_lsm_damage_work;

/** Copies the readable entries of a damaged table to new tables. Sets *incomplete to the number of
 *  the table that records the missing ranges, or to 0 if nothing is lost. */
int kvi_lsm_damage_quarantine(kvi_lsm_damage_work *w, uint64_t *incomplete) KVI_NODISCARD;
/** Removes a table with lost key ranges, after the lost data was written again. If the table has
 *  further damage, fails and sets *again: the new damage must first be recorded as lost, too
 *  (quarantine). */
int kvi_lsm_damage_repair(kvi_lsm_damage_work *w, bool *again) KVI_NODISCARD;

#endif
