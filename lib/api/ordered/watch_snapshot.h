/*
 * The snapshots that watches read in a standalone store. A watch reads the changed keys in rounds.
 * A round reads one snapshot, and waits for the application after each event. A snapshot keeps
 * garbage on the disk, so an application that stops reading its watch could eventually fill the
 * disk.
 *
 * 1. While its round waits, a snapshot is *paused*. A background task revokes a snapshot that stays
 *    paused, after one to two periods of KVI_API_WATCH_PAUSE_NS. The watch then begins a new round.
 * 2. The task runs only while snapshots are paused.
 *
 * The *holder* is the watch's pointer to its snapshot. One thread at a time uses each holder. The
 * caller holds no lock.
 */
#ifndef KVI_API_WATCH_SNAPSHOT_H
#define KVI_API_WATCH_SNAPSHOT_H

#include "api/store.h"

#define KVI_API_WATCH_PAUSE_NS KVI_SECOND_NS

typedef struct kvi_api_watch_snapshot {
    kvi_lsm_snapshot view;
    kvi_list link; /* in a list while the snapshot is paused; under calls.lock */
    /* The pointer that `holder` points to is set to NULL when this snapshot is revoked or
     * dropped. */
    struct kvi_api_watch_snapshot **holder;
} kvi_api_watch_snapshot;

void kvi_api_watch_snapshots_init(kvi_api_store *s);
/** Stops the task that revokes the paused snapshots of watches. All snapshots must have been
 *  dropped. */
void kvi_api_watch_snapshots_close(kvi_api_store *s);

/** Allocates a snapshot. The caller must then at once take the engine snapshot that it holds. Fails
 *  with KV_ENOMEM. */
int kvi_api_watch_snapshot_new(kvi_api_store *s, kvi_api_watch_snapshot **holder) KVI_NODISCARD;
/** Releases a watch's snapshot, which must not be paused. NULL is allowed. */
void kvi_api_watch_snapshot_drop(kvi_api_store *s, kvi_api_watch_snapshot *snapshot);

/** Pauses the use of the snapshot, so that the background task may revoke it. The caller must not
 *  read its pointer to the snapshot before kvi_api_watch_snapshot_resume(), because a revocation
 *  clears that pointer. */
void kvi_api_watch_snapshot_pause(kvi_api_store *s, kvi_api_watch_snapshot *snapshot);
/** Resumes the use of a watch's paused snapshot. Returns false if the snapshot was revoked
 *  meanwhile. */
bool kvi_api_watch_snapshot_resume(kvi_api_store *s, kvi_api_watch_snapshot **holder);

#endif
