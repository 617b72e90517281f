/*
 * Segments: the files of the log. log_segment.c states their invariants.
 */
#ifndef KVI_LSM_LOG_SEGMENT_H
#define KVI_LSM_LOG_SEGMENT_H

#include "engine/journal/journal.h"
#include "engine/lsm/lsm.h"

/** One segment of the log. No record crosses a segment boundary. `write_lock` protects all fields,
 *  unless their comments say otherwise. */
typedef struct kvi_lsm_segment {
    kvi_list link;
    /* The file. Each writer owns the byte ranges that it has reserved, and the thread that syncs
     * owns the watermark (the synced length in the header). */
    kvi_journal journal;
    /* Bytes that records may use. To delay the request for the next segment, the capacity is
     * lowered to the offset at which that request is due. When records reach that offset, the
     * capacity is raised to the whole file. */
    uint64_t capacity;
    uint64_t file_bytes; /* size on disk */
    uint64_t used;       /* offset of the next record */
    uint64_t published;  /* end offset of the records that are written and visible to readers */
    /* End of the records that are on disk. The thread that writes the log reads it without the
     * lock. */
    _Atomic uint64_t synced;
    uint64_t seq_before; /* newest sequence in earlier segments; fixed once this one is in use */
    uint64_t last_seq;   /* newest sequence reserved in this segment; 0: none */
    uint32_t pins;       /* not 0 while a thread syncs the segment */
    /* log_map.c faults in the pages of the mapped file ahead of the writers. populate_end is the
     * end offset of the last attempt, and `populated` says whether that attempt succeeded. */
    uint64_t populate_end;
    bool populated;
    /* The header's newest record of the synced length is not on disk yet. `log_sync_lock` protects
     * this. */
    bool watermark_unsynced;
    /* The old contents of a reused file are known to be synced; this flag never changes. */
    bool remains_synced;
    bool full;     /* the segment takes no more records, whatever its capacity */
    bool in_doubt; /* its contents on disk are unknown, so it is never used again (doubt.h) */
    /* No partly written record reaches past this offset. Only the thread that writes the log uses
     * it. */
    uint64_t torn_end;
} kvi_lsm_segment;

/** Returns whether the newest segment has space for a record of record_len bytes, switching to the
 *  next segment if necessary. If none is ready, notes the size that the next one needs. Requires
 *  `write_lock`. */
bool kvi_lsm_segment_has_space(kvi_lsm *l, size_t record_len);
/** Makes s, which was just prepared, the newest segment. Requires `write_lock`. */
void kvi_lsm_segment_use(kvi_lsm *l, kvi_lsm_segment *s);
/** Starts to write back the previous segment's header, which names s as the next segment. Does not
 *  wait. Requires `write_lock`. */
void kvi_lsm_segment_write_link(kvi_lsm *l, const kvi_lsm_segment *s);
/** Switches the log to the segment that was prepared in advance. Requires `write_lock`. */
void kvi_lsm_segment_switch(kvi_lsm *l);
/** Moves the prepared next segment, if there is one, to the list of spare segments. Requires
 *  `write_lock`. */
void kvi_lsm_segment_spare_ready(kvi_lsm *l);
/** Creates and prepares a segment of at least bytes, reusing a spare one if possible. */
int kvi_lsm_segment_prepare(kvi_lsm *l, uint64_t bytes, kvi_lsm_segment **out) KVI_NODISCARD;
void kvi_lsm_segment_free(kvi_lsm *l, kvi_lsm_segment *s);
/** Returns how many bytes records can use in the file of a segment. Space for an end marker follows
 *  the records, except in a full log that a release before 0.6.0 has written. */
static inline uint64_t kvi_lsm_segment_bytes(const kvi_lsm_segment *s)
{
    return kvi_max_u64(s->file_bytes / KVI_JOURNAL_ALIGN * KVI_JOURNAL_ALIGN - KVI_JOURNAL_END_LEN,
                       s->used);
}
/** Returns the segment that takes records, or NULL if there is none. Requires `write_lock`. */
kvi_lsm_segment *kvi_lsm_segment_newest(const kvi_lsm *l);
/** Continues the log in the newest segment that was replayed, or in a new one, which is small so
 *  that opening is fast. If the disk is full, there may be no segment. Called by the open, which
 *  then records the first segment in the manifest. */
int kvi_lsm_segments_begin(kvi_lsm *l) KVI_NODISCARD;
/** Marks the newest segment as closed cleanly: everything is synced, and nothing more will be
 *  written. Returns the number of the newest segment with data that is in no table; 0: none. */
uint64_t kvi_lsm_segments_finish(kvi_lsm *l);
/** Returns the size of the log's first segment, which is small. */
uint64_t kvi_lsm_segment_first_bytes(const kvi_lsm *l);
/** Closes the files of spare segments, so that they hold no file descriptors. */
void kvi_lsm_segments_close_spare(kvi_lsm *l);
/** Deletes the spare log segments that cannot be reused, and further spare ones until `keep` are
 *  left. Returns whether it deleted any. */
bool kvi_lsm_segments_trim(kvi_lsm *l, uint32_t keep);
/** Makes the flushed segments with a number below min_log spare, ready for reuse. min_log is the
 *  minimum log number that the manifest has stored, so no segment that the next session would read
 *  is renamed or overwritten. Requires `write_lock`. */
void kvi_lsm_segments_retire(kvi_lsm *l, uint64_t min_log);
/** Returns the number of the first segment that still accepts new records, or that contains a
 *  sequence above seq, and sets *exists. If there is none, clears *exists and returns a lower bound
 *  for the numbers of future segments. */
uint64_t kvi_lsm_segments_min_log(kvi_lsm *l, uint64_t seq, bool *exists);

#endif
