/*
 * The implementation of a watch (watch.h) at a client of a KV_SERIALIZABLE cluster.
 *
 *     client_watch.c        its calls and requests, and the timers of all watches
 *     client_watch_round.c  drives its rounds (watch/rounds.h) by fetches
 *
 * 1. The member collects the changed keys (serial/serve_watch.c), and notifies the client when
 *    there are any. A round fetches these keys together with a snapshot, and reads their values
 *    from that snapshot.
 * 2. The client remembers the keys that it has reported. So after a failover the watch lists its
 *    range at the new member, and reports only the differences.
 * 3. A watch works only while it has a reader. A watch that has had no reader for a while gives up
 *    its snapshot.
 * 4. A member that reports no changes cannot be told from one that is cut off. So a client with
 *    watches makes one read each second. If that read fails, the watches fail too.
 * 5. A watch that is opened before the mode is known starts as a watch of a sharded cluster. It
 *    also gets the state in this file if the mode turns out to be KV_SERIALIZABLE.
 *
 * The state belongs to the owner thread.
 */
#ifndef KVI_API_CLIENT_WATCH_H
#define KVI_API_CLIENT_WATCH_H

#include "api/client/client.h"
#include "api/watch.h"
#include "system/base/map.h"

#define KVI_API_CLIENT_WATCH_RETRY_NS KVI_SECOND_NS /* pause after a repeated failure */

/** A reader that waits for an event. */
typedef struct kvi_api_watch_reader {
    kv_result *result; /* must be cleared; its memory is prepared before it gets an event */
    uint64_t end_ns;   /* when the wait ends; UINT64_MAX: never */
    bool opens;        /* the reader is kv_watch_open(), which waits only for the subscription */
    void (*done)(struct kvi_api_watch_reader *self, int err);
} kvi_api_watch_reader;

typedef struct kvi_api_client_watch {
    kv_watch *of;
    kv space; /* the handle of the watch's keyspace, with its key prefix */
    kvi_post close;
    kvi_list link, woken;         /* links in the lists kvi_api_client_watches.all and .woken */
    kvi_api_watch_reader *reader; /* NULL: no call waits for an event now */
    uint64_t left_ns;             /* when the last call that waited for an event ended */
    /* The watch's submitted request: */
    kvi_api_watch_reader request;
    kvi_api_submitted *call;
    kv_result result;
    /* The remaining fields belong to client_watch_round.c. Keys are physical. */
    kvi_slice key; /* the watched key or prefix; its bytes are stored after this struct */
    kvi_watch_rounds rounds;
    kvi_channel_release *subscription; /* the watch's handle at a member, or NULL */
    bool has_missed; /* the watch may have missed changes before its next subscription */
    bool news;       /* the watch's next round has to ask the member for changes */
    kvi_api_fetch fetch;
    bool fetching;
    kvi_api_client_snap *snap;      /* the snapshot of the current round, or NULL */
    kvi_buf asked, answered;        /* the request body and the answer body of the last fetch */
    kvi_field_reader keys, entries; /* the unread parts of `asked` and `answered` */
    /* is_listing: `entries` is a page of a scan of the watched range; more: another page
     * follows. */
    bool is_listing, more;
    kvi_buf listed;    /* the key at which the listing goes on */
    uint64_t retry_ns; /* before this time, neither a retry nor an expiry starts a round of reads */
    int err;           /* an error that the next reader gets, or KV_OK */
    bool ended;        /* the watch has ended, so every call that waits for an event gets `err` */
    char *detail;      /* the error detail of `err`, or NULL */
} kvi_api_client_watch;

typedef struct kvi_api_client_watches {
    kvi_list all, woken;
    kvi_map subscribed; /* the watches by their handles at the member */
    uint64_t due_ns;    /* when the earliest timer of any watch is due */
    kvi_api_fetch probe;
    bool probing;
    uint64_t probe_ns;
} kvi_api_client_watches;

/* client_watch.c */

/** Implements kvi_api_layout.watch_open. */
int kvi_api_client_watch_open(kv_watch *w) KVI_NODISCARD;
void kvi_api_client_watches_tick(kvi_api_client *c);
/** Implements the callback kvi_channel.news: the member reports changes for the watch with this
 *  handle. */
void kvi_api_client_watches_news(kvi_api_client *c, uint64_t handle);
/** Frees c->watches, which may be NULL, after the last watch has been closed. */
void kvi_api_client_watches_free(kvi_api_client *c);

/* Implemented in client_watch_round.c: */

/** Makes the client's next tick call kvi_api_client_watch_read() if the watch has a reader. */
static inline void kvi_api_client_watch_wake(kvi_api_client_watch *w)
{
    kvi_api_client *c = kvi_api_client_of(w->space.store);

    if (w->reader && kvi_list_empty(&w->woken))
        kvi_list_push_back(&c->watches->woken, &w->woken);
    kvi_service_due(&c->service, 0);
}

/** Tries to produce the next event for the watch's reader. KV_OK: the reader's result has an event.
 *  KVI_PENDING: the watch waits for a fetch. KV_ENOTFOUND: the watch has no work until
 *  kvi_api_client_watch_due_ns(), unless the member reports changes. Any other code is an error for
 *  the reader. */
int kvi_api_client_watch_read(kvi_api_client_watch *w) KVI_NODISCARD;
/** Returns when a watch has work even if the member reports no change; UINT64_MAX: never. */
uint64_t kvi_api_client_watch_due_ns(const kvi_api_client_watch *w);
/** Ends the watch's round of reads, if one is running, with err and this thread's error detail. No
 *  fetch may be in progress. */
void kvi_api_client_watch_fail(kvi_api_client_watch *w, int err);
/** Abandons the watch's current round of reads, and releases the round's snapshot. The next round
 *  reads the remaining keys. No fetch may be in progress. */
void kvi_api_client_watch_put_back(kvi_api_client_watch *w);
/** Ends the watch's subscription at the member, if there is one. */
void kvi_api_client_watch_unsubscribe(kvi_api_client_watch *w);
/** Cancels the watch's fetch, and frees everything except the struct itself. May be called more
 *  than once. */
void kvi_api_client_watch_stop(kvi_api_client_watch *w);

#endif
