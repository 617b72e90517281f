/*
 * The manifest: the durable record of versions. It is one journal of edits; the file CURRENT has
 * its name. One thread at a time uses it, the owner of the manifest lock.
 *
 * 1. An edit is in force once it and the watermark after it are synced. Only then may files that it
 *    removes be deleted.
 * 2. A *roll* replaces the manifest. It writes the whole state to a new manifest, syncs it and its
 *    name, then switches CURRENT by a synced rename. CURRENT names a complete manifest at every
 *    moment.
 * 3. A failed write or sync of an append breaks the manifest, and so does a roll that fails at its
 *    rename or later. Every further append then fails with that error. So does every roll, unless
 *    the error is KV_ENOSPC: then a roll repairs the manifest, because it writes new files.
 * 4. If the manifest is broken, its last edit, or the new manifest of a failed roll, may or may not
 *    be on disk. Files that either state needs must not be deleted: neither those that the edit
 *    added nor those that it removed.
 * 5. A watermark follows each edit, so that damage to an edit in force can be told from a torn
 *    edit. The watermark has a sync of its own. Otherwise a power loss could lose the watermark,
 *    and damage to the edit of a flush would drop writes whose log is already gone.
 * 6. Edits are written to space that the file already has: zeros, written ahead. So a full disk is
 *    noticed before an edit is begun, and breaks nothing, except on a copy-on-write file system.
 * 7. A new session continues the existing manifest. If it was finished (closed cleanly, and not
 *    written since), the whole manifest and CURRENT are durable: nothing is synced, and nothing is
 *    written before the first edit. Otherwise the manifest's last edit, its watermark, the session
 *    mark and the directory entry may be only in the page cache, and are synced before the session
 *    relies on them. If the manifest has only its first record, CURRENT is written again, because
 *    the sync of its rename may have failed.
 * 8. The manifest is rolled when the last table from before a key change, or from before the store
 *    was encrypted, is gone. Otherwise an attacker could cut off the later edits, and forge the
 *    tables that the earlier ones name.
 * 9. The link in the header (journal/journal_format.h) says whether the minimum log number is that
 *    of an existing log. The link is written before any edit that changes the answer. It has both
 *    the old and the new log number, so it is true with or without the edit.
 * 10. After each write to the manifest, a *stamp* in its header records the file's id and change
 *     time. So a later session can tell whether the file is still the one that the store has
 *     written and synced, and which other files are newer.
 * 11. If no edit names a table, then either its number is below the next file number, or the logs
 *     and the other tables have all its writes. Any other table proves that the manifest is an
 *     older copy.
 */
#ifndef KVI_MANIFEST_MANIFEST_H
#define KVI_MANIFEST_MANIFEST_H

#include "engine/journal/journal.h"
#include "engine/manifest/current.h"
#include "engine/manifest/dir_listing.h"
#include "engine/manifest/manifest_format.h"
#include "engine/manifest/time_note.h"
#include "engine/manifest/version.h"

/* Default size in bytes at which a manifest is rolled: replaced by a new one with the whole
 * state. */
#define KVI_MANIFEST_ROLL  (UINT64_C(64) << 10)
/* Approximate bytes of zeros preallocated after the last record. */
#define KVI_MANIFEST_AHEAD (UINT64_C(16) << 10)

/** The identity of a store, fixed at its creation. */
typedef struct kvi_manifest_store {
    uint8_t id[16];
    uint8_t layout;
    uint64_t filter_seed;  /* secret: seed of key hashes */
    uint64_t context_seed; /* secret: seed of the MACs of causal contexts */
    /* A random number if a checkpoint or a salvage has made this cluster node's directory, or 0. */
    uint64_t copy;
    bool columns;     /* uses table format 2; an upgrade sets this, and nothing clears it */
    kvi_crypt *crypt; /* the engine owns it; NULL: the store was opened without a key */
} kvi_manifest_store;

/** The facts that a store records in its manifest when it is closed. All 0: nothing is known. */
typedef struct kvi_manifest_closed {
    uint64_t last_log;   /* newest log with data that is in no table; 0: none */
    uint64_t newest_log; /* newest log that existed; 0: none */
    uint64_t last_seq;   /* last sequence of the store */
} kvi_manifest_closed;

/** The id and the change time of a manifest's file, as its writer last saw them. They show whether
 *  the file was replaced or changed since. All 0: nothing is known. */
typedef struct kvi_manifest_stamp {
    uint64_t id, changed_ns; /* as in kvi_os_entry */
} kvi_manifest_stamp;

typedef struct kvi_manifest_state {
    kvi_manifest_store store;
    uint64_t flushed_seq, min_log, next_file;
    bool has_log;         /* min_log is the number of a log that must exist */
    kvi_version *version; /* owned */
    bool finished;        /* after a load: no edit was begun since a clean close */
    /* After a load, if `finished`: what that clean close has recorded. */
    kvi_manifest_closed closed;
    uint64_t manifest_no; /* after a load: the file number of the manifest */
    /* After a load: true if the manifest's header has a next file number. Then a table with a
     * higher number can prove that the manifest is an older copy (invariant 11 above). Releases
     * before 0.6.0 write none. */
    bool has_link;
    kvi_manifest_stamp stamp; /* after a load: the stamp in the header */
    kvi_time_note time;
} kvi_manifest_state;

typedef struct kvi_manifest {
    const kvi_mem *mem;
    kvi_os_dir *dir; /* borrowed */
    kvi_journal journal;
    uint64_t end;      /* offset of the next record */
    uint64_t prepared; /* the file is known to have disk space allocated up to this offset */
    uint64_t bytes;    /* size of the file */
    kvi_manifest_closed closed; /* the header's notes about the last close, as read at the open */
    kvi_manifest_stamp stamp;   /* the manifest file's id and ctime, as last read or written */
    /* The next file number, as recorded in the link note of the manifest's header. */
    uint64_t reserved;
    uint64_t first_log; /* the number of the oldest needed log, if that log exists; otherwise 0 */
    uint64_t full_end;  /* end of the first record, which has the whole state */
    int broken;         /* KV_OK, or the error that now fails every append */
    /* File numbers (uint64_t) of new manifests to which a switch has failed. CURRENT on disk may
     * still name one of them. */
    kvi_buf unsure;
    bool damaged; /* the manifest or CURRENT must be rewritten, so a new manifest is due */
    /* The last rewrite of the manifest (roll) may have failed in a sync of the directory. */
    bool dir_sync_failed;
    /* A record names a table from before the last change of the encryption key. */
    bool names_old_table;
} kvi_manifest;

/** Reads the manifest that CURRENT names into *out. out->next_file is above every file number in
 *  it. Returns the errors of kvi_current_unlock(). The file objects of the loaded version get the
 *  callback on_obsolete and its argument `user`. A load that fails never calls on_obsolete. Changes
 *  nothing on disk. */
int kvi_manifest_load(const kvi_mem *mem, kvi_os_dir *dir, kvi_crypt *crypt,
                      kvi_version_obsolete_fn *on_obsolete, void *user, kvi_manifest_state *out)
    KVI_NODISCARD;

/** For a salvage: reads manifest manifest_no of the store state->store.id, even if the file CURRENT
 *  names another manifest. Sets *state to the state before the first damaged record. *whole: no
 *  record is damaged. Appends the numbers (uint64_t) of removed tables to removed. */
int kvi_manifest_salvage(const kvi_mem *mem, kvi_os_dir *dir, uint64_t manifest_no,
                         kvi_version_obsolete_fn *on_obsolete, void *user,
                         kvi_manifest_state *state, kvi_buf *removed, bool *whole) KVI_NODISCARD;

/** Compares a loaded version with the files in the directory. Returns KV_ECORRUPT if the manifest
 *  may be out of date.
 *
 *  A table is deleted only after the edit that removes it is in force. So if the current manifest
 *  names a table that is missing, the store did not delete it. If the directory has other tables
 *  instead, the manifest may be an older copy, restored from a backup, and opening the store with
 *  that copy would delete the newer tables as orphans. If the directory has no such tables, the
 *  missing table is handled as ordinary damage (lsm/damage.h). */
int kvi_manifest_check_tables(const kvi_dir_listing *files, const kvi_version *v) KVI_NODISCARD;

/** Returns whether the table's file exists. */
bool kvi_manifest_table_exists(const kvi_dir_listing *files, const kvi_version_file *f);

/** Initializes m without an open file. kvi_manifest_open() or the first switch to a new manifest (a
 *  roll) opens the file. */
void kvi_manifest_init(kvi_manifest *m, const kvi_mem *mem, kvi_os_dir *dir);

/** Like kvi_manifest_load(), but keeps the file open in m. m must not have an open file yet. salt:
 *  the random number of this session. Changes nothing on disk. */
int kvi_manifest_open(kvi_manifest *m, kvi_crypt *crypt, uint64_t salt,
                      kvi_version_obsolete_fn *on_obsolete, void *user, kvi_manifest_state *out)
    KVI_NODISCARD;

/** Prepares an opened manifest for edits. Makes its contents and CURRENT durable, because the last
 *  session may not have synced them. Until this call, or a switch to a new manifest, nothing in the
 *  manifest may be relied on to survive a crash. */
int kvi_manifest_resume(kvi_manifest *m, const kvi_manifest_store *store) KVI_NODISCARD;

/** Writes state to a new manifest with number manifest_no, and makes CURRENT name it. The number
 *  must be new to the store. Returns KV_EEXIST if a file has that name. On success m is open for
 *  appends, and its previous file is closed but not deleted. If the call fails before the rename of
 *  CURRENT, m is unchanged. */
int kvi_manifest_roll(kvi_manifest *m, const kvi_manifest_state *state, uint64_t manifest_no)
    KVI_NODISCARD;

/** Returns whether it is time to replace the manifest by a new one. It is time if the manifest has
 *  reached `bytes`, and more than half of the manifest consists of edits, or is not needed to
 *  describe v, the current version. With low_space, a smaller size is enough. Also returns true
 *  once the last table from before a change of the encryption key is gone. Then no record names a
 *  table that a holder of the old key could forge. */
bool kvi_manifest_needs_roll(const kvi_manifest *m, const kvi_version *v, uint64_t bytes,
                             bool low_space);

/** Appends the edit and syncs it. Writes nothing for an edit that changes nothing. After KV_ENOMEM,
 *  KV_ETOOBIG or KV_ENOSPC, m is unchanged unless it is broken. */
int kvi_manifest_append(kvi_manifest *m, const kvi_version_edit *e) KVI_NODISCARD;

/** Raises the stored next file number, with one sync. Called before a table with unsynced writes
 *  gets its name. Without this call, recovery after a crash would find a table number that the
 *  manifest has not given out, and take the manifest for an older copy. May be called before
 *  kvi_manifest_resume(). Fails like kvi_manifest_append(). */
int kvi_manifest_reserve(kvi_manifest *m, uint64_t next_file) KVI_NODISCARD;

/** Replaces the store's time that is saved in the manifest, with one sync. May be called before
 *  kvi_manifest_resume(). A cleanly closed manifest still counts as cleanly closed afterwards.
 *  After a failure the manifest stays usable, because no edit depends on this sync. */
int kvi_manifest_put_time(kvi_manifest *m, const kvi_time_note *time) KVI_NODISCARD;

/** Records a clean close, so that the next session need not sync the manifest. `closed` is the
 *  state that is saved for the next session. */
void kvi_manifest_finish(kvi_manifest *m, const kvi_manifest_closed *closed);
/** Returns whether the manifest already records a clean close with exactly the values in `closed`,
 *  which means that the session has changed nothing. */
bool kvi_manifest_is_finished(const kvi_manifest *m, const kvi_manifest_closed *closed);
/** Records the manifest's change time again, so that the next session finds no existing file newer
 *  than the manifest. A failure only costs the next session some syncs. */
void kvi_manifest_put_stamp(kvi_manifest *m);
void kvi_manifest_close(kvi_manifest *m);

#endif
