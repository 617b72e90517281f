/*
 * Salvage (KV_SALVAGE): opens a store with missing, truncated, damaged or outdated files, with
 * everything that can still be read.
 *
 * 1. Opening begins as usual. A salvage starts only when a file is missing or damaged, so an
 *    undamaged store is opened as without the flag.
 * 2. Everything that was read is written to tables, and a new manifest names them. Until that
 *    manifest is in force, no file in the directory is changed or deleted, so after a crash the
 *    directory can be salvaged again.
 * 3. After that, each damaged file is renamed to NAME.damaged. The store never opens it again. A
 *    missing table gets a placeholder file of that name, which has only the magic number of a
 *    footer. If the table turns up later, the placeholder tells the open not to delete it as an
 *    orphan.
 * 4. A cluster node's store is treated like a copied directory afterwards (identity/directory.h),
 *    because it may have forgotten its votes and acknowledged writes.
 * 5. A read-only salvage changes nothing on disk: everything that was read stays in memory.
 *
 * salvage.c records losses, keeps damaged files and reports. salvage_state.c replaces a missing
 * manifest: it takes the newest intact one or, if there is none, all existing tables. Without a
 * manifest it is unknown which tables are newer, but each entry still has its sequence.
 * salvage_merge.c restores the order, by merging everything into new tables of one level.
 * salvage_tables.c handles damaged or missing tables if the manifest is intact. salvage_newer.c
 * finds out whether an intact manifest is an older copy, which then counts as damaged.
 *
 * One thread, while the store is being opened.
 */
#ifndef KVI_LSM_SALVAGE_H
#define KVI_LSM_SALVAGE_H

#include "engine/lsm/lsm.h"
#include "engine/manifest/manifest.h"

struct kvi_dir_entry;
struct kvi_dir_listing;

typedef struct kvi_lsm_salvage {
    bool wanted;     /* KV_SALVAGE was requested */
    bool begun;      /* a salvage has begun, because data is missing or damaged */
    kvi_buf damaged; /* array of kvi_file_name: the names of the damaged files */
    kvi_buf missing; /* numbers of the tables that are lost as a whole, uint64_t each */
    uint64_t losses; /* number of places where something is missing or damaged */
    /* The version contains all tables that were found, each at any level where it fits. So a deeper
     * level may have newer entries, and two tables may have the same ones. In a read-only session
     * the levels stay out of order. */
    bool mixed;
    bool outdated;   /* the manifest is intact, but other files have later writes */
    bool incomplete; /* the version has damaged tables, and reads skip their missing ranges */
    bool guessed;    /* the layout was lost with the manifest, and is derived from the keys */
    uint8_t layout;  /* as kvi_lsm_options.layout */
} kvi_lsm_salvage;

void kvi_lsm_salvage_init(kvi_lsm *l, bool wanted, uint8_t layout);
void kvi_lsm_salvage_deinit(kvi_lsm *l);

/** Handles an error that the open has met in the file `name`, which is NULL if the file does not
 *  exist. If err means damage and a salvage was requested, logs the loss with this thread's error
 *  detail, and returns KV_OK. The open then continues without the lost data. Otherwise returns
 *  err. */
int kvi_lsm_salvage_accept_loss(kvi_lsm *l, const char *name, int err) KVI_NODISCARD;

/** Marks a file to be renamed and kept like a damaged file, although no data is known to be
 *  lost. */
int kvi_lsm_salvage_plan_to_keep(kvi_lsm *l, const char *name) KVI_NODISCARD;

/** If other files show that the intact manifest is an older copy, replaces `files` and *state. The
 *  new state has all tables that exist (kvi_lsm_salvage.mixed). The caller owns the version of
 *  *state, also after a failure. */
int kvi_lsm_salvage_use_newer(kvi_lsm *l, struct kvi_dir_listing *files, kvi_manifest_state *state)
    KVI_NODISCARD;

/** Records as damaged each unused table or log that holds writes which the salvaged store lacks.
 *  Such a file is then kept instead of deleted. */
int kvi_lsm_salvage_keep_newer(kvi_lsm *l, const struct kvi_dir_listing *files,
                               const kvi_manifest_state *state) KVI_NODISCARD;

/** Reconstructs the state of the store when the manifest cannot be read or does not match the
 *  existing tables. err is the manifest's error, KV_ENOENT or KV_ECORRUPT. Returns err if no
 *  salvage was requested. `files` is empty or an earlier listing, and is replaced by a listing of
 *  the store's own files. */
int kvi_lsm_salvage_state(kvi_lsm *l, struct kvi_dir_listing *files, int err,
                          kvi_manifest_state *out) KVI_NODISCARD;

/** For each table of v that the version `left` lacks, logs the table and records it as lost. If
 *  left is NULL, logs each damaged table of v instead. */
void kvi_lsm_salvage_log_losses(kvi_lsm *l, const kvi_version *v, const kvi_version *left);

/** Reads all tables of an intact manifest. Records each missing or damaged one, and removes the
 *  missing ones from the version. */
int kvi_lsm_salvage_tables(kvi_lsm *l, const struct kvi_dir_listing *files, kvi_version **version)
    KVI_NODISCARD;

/** Rewrites the damaged tables without their unreadable parts. Nothing refers to the new tables
 *  yet. */
int kvi_lsm_salvage_rewrite(kvi_lsm *l, kvi_version **version) KVI_NODISCARD;

/** Returns whether v has the table with this number. */
bool kvi_lsm_salvage_has_table(const kvi_version *v, uint64_t number);

/** Returns whether the table was recorded as damaged. */
bool kvi_lsm_salvage_is_damaged(const kvi_lsm *l, const kvi_version_file *f);

/** Records a damaged table. Used as kvi_sst_env.damaged while a salvage reads tables. */
void kvi_lsm_salvage_note_table(void *lsm, uint64_t table);

/** Infers the store's layout from a salvaged key, if the layout was lost with the manifest. A key
 *  that only cluster nodes store sets the layout to KV_PLACED. */
void kvi_lsm_salvage_note_key(kvi_lsm *l, kvi_slice key);

/** Repairs a version in which a deeper level may hold newer entries than a higher level. Writes the
 *  newest entry of each key to new tables, and replaces *version by a version with these tables. No
 *  manifest refers to them yet. The new tables need about as much space as the old ones. Returns
 *  KV_ENOSPC if the disk lacks that space. */
int kvi_lsm_salvage_merge(kvi_lsm *l, kvi_version **version) KVI_NODISCARD;

/** Marks a salvaged cluster node as a copied directory, because the node may have forgotten votes
 *  and writes. Called before the new manifest is written. */
int kvi_lsm_salvage_mark_as_copy(kvi_lsm *l) KVI_NODISCARD;

/** If this unreferenced file was recorded as damaged, renames it to NAME.damaged and returns true.
 *  Called once the new manifest is in force. */
bool kvi_lsm_salvage_keep_file(kvi_lsm *l, const char *name);

/** Writes a placeholder NAME.damaged for each missing table, so that a later open keeps the table
 *  if it turns up. Called after the damaged files are renamed. */
void kvi_lsm_salvage_leave_stand_ins(kvi_lsm *l);

/** Returns whether the unreferenced file f is a table that the store gave up as lost, and that has
 *  reappeared in the directory. f must be at least as large as the NAME.damaged file that was kept
 *  for the table. */
bool kvi_lsm_salvage_came_back(const kvi_lsm *l, const struct kvi_dir_entry *f);

/** Logs what the store contains after the salvage. */
void kvi_lsm_salvage_report(kvi_lsm *l);

#endif
