/*
 * The snapshots of the rounds of watches in a standalone store. A round reads one snapshot, and
 * waits for the application after each event. A snapshot keeps garbage on the disk, so an
 * application that stops reading its watch could eventually fill the disk.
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
    kvi_list link;                          /* while paused; under calls.lock */
    struct kvi_api_watch_snapshot **holder; /* set to NULL when it is revoked or dropped */
} kvi_api_watch_snapshot;

void kvi_api_watch_snapshots_init(kvi_api_store *s);
/** Stops the task that revokes snapshots. All snapshots must have been dropped. */
void kvi_api_watch_snapshots_close(kvi_api_store *s);

/** Allocates a snapshot. The caller takes its view at once. Fails with KV_ENOMEM. */
int kvi_api_watch_snapshot_new(kvi_api_store *s, kvi_api_watch_snapshot **holder) KVI_NODISCARD;
/** Drops a snapshot that is not paused. NULL is allowed. */
void kvi_api_watch_snapshot_drop(kvi_api_store *s, kvi_api_watch_snapshot *snapshot);

/** Lets the background task revoke the snapshot. The caller must not read its pointer to the
 *  snapshot before kvi_api_watch_snapshot_resume(), because a revocation clears that pointer. */
void kvi_api_watch_snapshot_pause(kvi_api_store *s, kvi_api_watch_snapshot *snapshot);
/** Ends the pause. Returns false if the snapshot was revoked. */
bool kvi_api_watch_snapshot_resume(kvi_api_store *s, kvi_api_watch_snapshot **holder);

#endif
