/*
 * The internals of the TCP transport, shared by its files only.
 *
 *   tcp.c             creation, and the methods of kv_transport
 *   tcp/listen.c      listening sockets, and accepting connections
 *   tcp/inbound.c     inbound connections: receives messages
 *   tcp/peer.c        outbound connections: queues and sends messages, decides when to connect
 *   tcp/peer_table.c  finds, adds and forgets peers; their deadlines
 *   tcp/connect.c     establishes an outbound connection
 *   tcp/client.c      connections of clients that do not listen
 *   tcp/resolve.c     looks up host names, on threads of its own
 *   tcp/connection.c  the bytes of one connection, with or without TLS
 *   tcp/loop.c        libuv's event loop: waiting, wake-up, time
 *   tcp/credentials.c checks keys and certificates from time to time
 *   tcp/stats.c       counters and log lines
 *   tls/              TLS without a socket; the other files know only tls/tls.h
 *   tcp/system.h      sockets and threads, which each system implements in its folder
 *
 * tcp/address.c, tcp/frame.c and tcp/queue.c are pure and have headers of their own.
 *
 * 1. A connection carries messages in one direction, from the node that opened it. A node sends on
 *    the connections that it opened, and receives on those that it accepted. So it never sends to
 *    an address that a peer only claims to have. The exception is a connection of a client that
 *    does not listen, which carries the answers too (tcp/client.c).
 * 2. Everything except wake, the lookups of tcp/resolve.c and the file checks of tcp/credentials.c
 *    runs on the store's thread, one call at a time. That thread may change between two calls, so
 *    no state belongs to a thread. Any thread may read the counters.
 * 3. libuv's callbacks run only inside kvi_tcp_loop_run(), which is never entered twice.
 *    kv_deliver() and kv_unreachable() are called only inside step.
 * 4. libuv passes changed watchers to the kernel only when its loop runs. So after a change
 *    kvi_tcp_loop_touch() must be called, which makes the next step run the loop at once.
 * 5. Each deadline is a time of uv_hrtime(), in nanoseconds, and is announced to kvi_tcp_due().
 *    When the earliest one has passed, all are checked. Checking too early does no harm.
 * 6. A TLS handshake takes much CPU time. So the events of connections in their handshake wait in a
 *    queue, and a step handles them for limits.handshake_step_us, but at least one. A listener
 *    accepts a few connections for each pass of that queue. The others wait in the kernel, where
 *    they do not displace connections that wait for their turn.
 */
#ifndef KVI_TCP_H
#define KVI_TCP_H

#include <kv.h>

#ifndef KV_WITHOUT_TCP

#include <stdatomic.h>
#include <uv.h>

#include "attributes.h"
#include "tcp/address.h"
#include "tcp/frame.h"
#include "tcp/queue.h"
#include "tcp/system.h"
#include "tls/tls.h"
#include "transport_native.h"

#define KVI_TCP_MS(ms)         ((uint64_t)(ms)*1000 * 1000)
#define KVI_TCP_TRIM_NS        KVI_TCP_MS(5000) /* memory that was unused for this time is freed */
#define KVI_TCP_NEVER          UINT64_MAX
#define KVI_TCP_BUCKETS        1024u               /* of the hash table of peers; a power of two */
#define KVI_TCP_SCRATCH        ((size_t)256 << 10) /* bytes read from one connection per step */
#define KVI_TCP_CIPHER         ((size_t)192 << 10) /* ciphertext read from a connection per step */
#define KVI_TCP_QUEUE_MIN      ((size_t)64 << 10)
#define KVI_TCP_QUEUE_DEFAULT  ((size_t)16 << 20)
/* A queue of this size is sent without a flush. */
#define KVI_TCP_WRITE_AT       ((size_t)256 << 10)
#define KVI_TCP_URGENT_RESERVE ((size_t)64 << 10) /* extra queue space for urgent messages */

/** Limits. Tests may lower them before start. */
struct kvi_tcp_limits {
    uint32_t connect_ms;        /* timeout for establishing an outbound connection */
    uint32_t handshake_ms;      /* timeout for an inbound connection to authenticate itself */
    uint32_t handshake_bytes;   /* most bytes that a peer may send before it is authenticated */
    uint32_t handshake_step_us; /* time after which a step begins no further work for handshakes */
    uint32_t frame_ms;          /* timeout for the rest of a frame that has begun to arrive */
    uint32_t slow_ms;           /* timeout for a peer that accepts none of the waiting data */
    uint32_t idle_ms; /* time without a message after which an outbound connection is closed */
    uint32_t backoff_min_ms, backoff_max_ms; /* pause between attempts to connect */
    uint32_t steady_ms;                      /* a connection this old resets the back-off */
    uint32_t accept_pause_ms;                /* pause of accepting, if descriptors ran out */
    uint32_t credentials_ms;                 /* interval of checks of keys and certificates */
    uint32_t inbound, unproved; /* inbound connections: all, and those not authenticated yet */
    uint32_t peers;             /* addresses to send to that are remembered */
    size_t queue_bytes;         /* most bytes in the queue of one peer */
    size_t pool_bytes;          /* memory for the queues of all peers; 0: no limit */
};

/** The counters, in the order of the fields of kv_tcp_statistics. */
enum kvi_tcp_counter {
    KVI_TCP_MESSAGES_SENT,
    KVI_TCP_BYTES_SENT,
    KVI_TCP_MESSAGES_RECEIVED,
    KVI_TCP_BYTES_RECEIVED,
    KVI_TCP_WRITES,
    KVI_TCP_READS,
    KVI_TCP_CONNECTED,
    KVI_TCP_ACCEPTED,
    KVI_TCP_REFUSED_BUSY,
    KVI_TCP_REFUSED_UNREACHABLE,
    KVI_TCP_LOST,
    KVI_TCP_FAILED_CONNECT,
    KVI_TCP_FAILED_RESOLVE,
    KVI_TCP_FAILED_HANDSHAKE,
    KVI_TCP_FAILED_FRAME,
    KVI_TCP_FAILED_SLOW,
    KVI_TCP_FAILED_RESET,
    KVI_TCP_REFUSED_CONNECTIONS,
    KVI_TCP_HELD_BACK,
    KVI_TCP_CONNECTIONS,
    KVI_TCP_WAITING_BYTES,
    KVI_TCP_COUNTERS
};

struct kvi_tcp_note {
    uint64_t next_ns;  /* no line of this kind before this time */
    uint64_t unlogged; /* events since the last line */
};

struct kvi_tcp_peer;
struct kvi_tcp_inbound;
struct kvi_tcp_resolver;

/** A listening socket at one numeric address. */
struct kvi_tcp_listener {
    uv_poll_t poll;
    kv_tcp *tcp;
    int fd;
    union kvi_tcp_sockaddr number;
};

enum kvi_tcp_check { KVI_TCP_CHECK_IDLE, KVI_TCP_CHECK_RUNNING, KVI_TCP_CHECK_FOUND };

/** The thread that checks the files of keys and certificates. */
struct kvi_tcp_checker {
    bool started;
    uv_thread_t thread;
    uv_sem_t named, asked;
    atomic_bool stop;
    /* Only the checker leaves the state RUNNING. Only the store's thread leaves the others. */
    _Atomic enum kvi_tcp_check state;
};

struct kv_tcp {
    /* Set by kv_tcp_new(): */
    kv_allocator memory;
    struct kvi_tls *tls; /* NULL: plain text */
    struct kvi_tcp_limits limits;
    bool has_own_limit;                      /* the host has set queue_bytes */
    char advertise[KVI_TCP_ADDRESS_MAX + 1]; /* empty: the address that the store gives */
    uint8_t *scratch, *cipher;               /* receive buffers that all connections share */
    struct kvi_tls_session *borrower;        /* may still read from `cipher`; or NULL */
    struct kvi_tcp_pool pool;
    _Atomic uint64_t count[KVI_TCP_COUNTERS];
    struct kvi_tcp_note notes[KVI_TCP_COUNTERS];

    /* Valid from start to stop: */
    bool started;
    bool listens;
    uv_pid_t owner; /* a forked child inherits the descriptors, and must not touch them */
    kv_inbox *inbox;
    kv_log_fn *log;
    void *log_user;
    uint8_t hello[KVI_TCP_HELLO_MAX];
    size_t hello_len;

    /* tcp/credentials.c */
    uint64_t credentials_at;            /* time of the next check */
    struct kvi_tcp_address own_address; /* the advertised one; an empty host: none */
    struct kvi_tcp_checker checker;

    /* tcp/loop.c */
    uv_loop_t loop;
    uv_async_t wakeup;
    atomic_bool woken; /* a wake-up was sent since the loop last ran, or is about to be */
    uv_timer_t alarm;  /* ends a wait inside uv_run() */
    bool running;      /* uv_run() is active */
    bool touched;      /* watchers have changed, so the next step runs the loop at once */
    uint64_t trim_at;  /* when to trim the pool next; 0: it holds little */
    uint64_t now;      /* time of this step */
    uint64_t due;      /* the earliest deadline */

    /* tcp/connection.c: connections that wait for CPU time for their TLS handshake */
    struct kvi_tcp_connection *handshakes, *last_handshake;
    struct kvi_tcp_connection *accept_after; /* accepting pauses until this is served; or NULL */

    /* tcp/listen.c, tcp/inbound.c */
    struct kvi_tcp_listener listeners[KVI_TCP_SOCKADDRS_MAX];
    unsigned listener_count;
    bool accepting;
    uint64_t accept_at;                             /* when accepting resumes after a pause */
    struct kvi_tcp_inbound *inbound, *last_inbound; /* in the order in which they were accepted */
    struct kvi_tcp_inbound *resumed;
    unsigned inbound_count, unproved_count;
    uint64_t clients_accepted; /* number of accepted clients that do not listen */

    /* tcp/peer.c, tcp/connect.c */
    struct kvi_tcp_peer *buckets[KVI_TCP_BUCKETS];
    struct kvi_tcp_peer *dirty;  /* peers with new messages since the last flush */
    struct kvi_tcp_peer *silent; /* peers for which kv_unreachable() must be called */
    struct kvi_tcp_resolver *resolver;
    unsigned peer_count;
    uint64_t chance; /* state of the random number generator */
};

/* --- tcp.c -------------------------------------------------------------------------------- */

void *kvi_tcp_alloc(kv_tcp *t, size_t bytes);
void kvi_tcp_release(kv_tcp *t, void *old);

/* --- tcp/stats.c --------------------------------------------------------------------------- */

/** Change a counter. Only on the store's thread. */
void kvi_tcp_count(kv_tcp *t, enum kvi_tcp_counter what, uint64_t n);
void kvi_tcp_uncount(kv_tcp *t, enum kvi_tcp_counter what, uint64_t n);

/** Logs a line: an event, then names and values of fields, all of them strings, then NULL. */
void kvi_tcp_log(kv_tcp *t, int level, const char *event, ...) KVI_TCP_FIELDS;
/** Counts one event, and logs a line unless there was one of this kind within the last 10 s. */
void kvi_tcp_note(kv_tcp *t, enum kvi_tcp_counter what, int level, const char *event,
                  ...) KVI_TCP_FIELDS;
/** kv_fail() with a format. */
int kvi_tcp_fail(int err, const char *fmt, ...) KVI_TCP_PRINTF(2, 3);

/* --- tcp/credentials.c -------------------------------------------------------------------- */

/** Returns KV_EACCES if this side has only a client's key, with which it could not accept nodes. */
int kvi_tcp_credentials_check_listen(const kv_tcp *t);
/** Tells the store this side's role, logs certificates that expire soon, and plans the first check.
 *  advertised NULL: no address. */
void kvi_tcp_credentials_start(kv_tcp *t, const char *advertised);
/** Waits for a check that is running. */
void kvi_tcp_credentials_stop(kv_tcp *t);
void kvi_tcp_credentials_check(kv_tcp *t);
/** Loads the changed files that a check has read, if there are any. */
void kvi_tcp_credentials_take(kv_tcp *t);

/* --- tcp/loop.c --------------------------------------------------------------------------- */

int kvi_tcp_loop_open(kv_tcp *t);
/** Closes the event loop. All other handles must be closed, or closing. */
void kvi_tcp_loop_close(kv_tcp *t);
void kvi_tcp_loop_touch(kv_tcp *t);
/** Ends the current or the next wait. The loop then takes the results of the transport's threads.
 *  Any thread. */
void kvi_tcp_loop_wake(kv_tcp *t);

/** Waits for an event, a deadline, or the end of the timeout, which may be 0. Then runs the
 *  callbacks of the events that have occurred. */
void kvi_tcp_loop_run(kv_tcp *t, uint64_t timeout_ns);
void kvi_tcp_due(kv_tcp *t, uint64_t at);

/* --- tcp/connection.c ------------------------------------------------------------------------- */

/** Handles an event. status: KV_OK, or KV_EIO if the connection has failed. */
typedef void kvi_tcp_connection_fn(void *owner, int status, int events);

/** One connection. It belongs to its owner until kvi_tcp_connection_close(). */
struct kvi_tcp_connection {
    uv_poll_t poll;
    kv_tcp *tcp;
    int fd;
    int events; /* the events that it waits for */
    kvi_tcp_connection_fn *on_event;
    void *owner;
    struct kvi_tls_session *tls; /* NULL: plain text */
    bool proved;                 /* the TLS handshake is complete, or there is no TLS */
    uint32_t received;           /* bytes received during the handshake */
    const char *why;             /* why the last call failed; valid until the next call */
    bool is_held;                /* its reader waits for a resume, so it ignores UV_READABLE */

    /* In the queue of handshakes. Its descriptor is not watched meanwhile. */
    bool is_queued;
    struct kvi_tcp_connection *next, *prev;
    int queued_status, queued_events;

    /* With a client that does not listen (tcp/client.c): */
    bool is_shared;              /* it has, or had, a writer besides its owner */
    bool is_sending;             /* that writer waits for UV_WRITABLE */
    struct kvi_tcp_peer *writer; /* NULL: the writer has failed or was removed */
};

/** Takes ownership of a socket, and closes it on failure. client: this side has connected. */
int kvi_tcp_connection_open(kv_tcp *t, int fd, bool client, kvi_tcp_connection_fn *on_event,
                            void *owner, struct kvi_tcp_connection **out);
/** Closes the connection. No event follows. */
void kvi_tcp_connection_close(struct kvi_tcp_connection *conn);
/** Sets the events to wait for: any of UV_READABLE, UV_WRITABLE and UV_DISCONNECT, or 0. */
int kvi_tcp_connection_watch(struct kvi_tcp_connection *conn, int events);

/** Handles queued events of handshakes, for up to limits.handshake_step_us, but at least one. */
void kvi_tcp_connections_serve_handshakes(kv_tcp *t);

/** Waits for UV_READABLE, and also for UV_WRITABLE while TLS has data of its own to send. For a
 *  connection that only receives. KV_EIO. */
int kvi_tcp_connection_watch_read(struct kvi_tcp_connection *conn);
/** Continues the handshake, then waits for what it needs next. KV_OK: complete; KV_EBUSY: not yet;
 *  KV_EACCES, KV_EIO. */
int kvi_tcp_connection_handshake(struct kvi_tcp_connection *conn);
/** With TLS: receives ciphertext into the session. KV_ENOTFOUND: the peer has closed the
 *  connection; KV_EIO, KV_EACCES. */
int kvi_tcp_connection_fetch(struct kvi_tcp_connection *conn);
/** Receives up to capacity bytes; 0: none are available. Errors as for fetch. */
int kvi_tcp_connection_receive(struct kvi_tcp_connection *conn, void *out, size_t capacity,
                               size_t *got);
/** Sends as much of the queue as possible. KV_OK: all; KV_EBUSY: not all, and the connection waits
 *  for UV_WRITABLE; KV_EIO, KV_EACCES. *moved: some bytes were sent. */
int kvi_tcp_connection_send(struct kvi_tcp_connection *conn, struct kvi_tcp_queue *q, bool *moved);

/* --- tcp/listen.c ------------------------------------------------------------------------- */

/** Starts to listen. advertised: the address that peers are told; the same text as address if that
 *  is the one. */
int kvi_tcp_listen(kv_tcp *t, const char *address, const char *advertised);
void kvi_tcp_listen_stop(kv_tcp *t);
/** Logs the listen address. Warns if no other host can reach it although the address does not show
 *  that. */
void kvi_tcp_listen_log(kv_tcp *t, const char *address, const char *advertised);
/** Returns true if a connection to this numeric address would lead to this node itself. */
bool kvi_tcp_is_own(const kv_tcp *t, const union kvi_tcp_sockaddr *number);
void kvi_tcp_listen_check(kv_tcp *t);

/* --- tcp/inbound.c ------------------------------------------------------------------------- */

/** Takes ownership of an accepted socket. */
void kvi_tcp_inbound_open(kv_tcp *t, int fd, const union kvi_tcp_sockaddr *from);
/** Adds a reader to a connection that this client has opened, to receive the answers. KV_ENOMEM. */
int kvi_tcp_inbound_share(struct kvi_tcp_peer *writer);
/** Ends the connections whose peers a renewal has revoked, and drops their undelivered messages. */
void kvi_tcp_inbound_end_revoked(kv_tcp *t);
/** Closes the connection that has been trying to authenticate for the longest time, to make space
 *  for a new one. */
void kvi_tcp_inbound_evict(kv_tcp *t);
void kvi_tcp_inbound_resume(kv_tcp *t, const char *from);
/** Delivers the messages that resumed connections had kept. Returns true if there were any. */
bool kvi_tcp_inbound_deliver_kept(kv_tcp *t);
void kvi_tcp_inbound_check(kv_tcp *t);
void kvi_tcp_inbound_close(kv_tcp *t);

/* --- tcp/peer*.c, tcp/connect.c: outbound connections --------------------------------------- */

enum kvi_tcp_peer_state {
    KVI_TCP_IDLE,      /* no connection */
    KVI_TCP_RESOLVING, /* its host name is being looked up */
    KVI_TCP_CONNECTING,
    KVI_TCP_HANDSHAKING, /* TLS handshake */
    KVI_TCP_READY
};

/** An address that messages are sent to, with its queue and its connection. */
struct kvi_tcp_peer {
    kv_tcp *tcp;
    struct kvi_tcp_peer *next; /* in its hash bucket */
    uint32_t hash;
    enum kvi_tcp_peer_state state;
    struct kvi_tcp_queue queue;
    struct kvi_tcp_connection *conn; /* set in CONNECTING, HANDSHAKING and READY */
    bool blocked;                    /* READY: the kernel accepts no more data at the moment */
    bool is_own;                     /* READY: its host name has led to this node itself */
    bool is_client;                  /* it does not listen, and has opened the connection */

    struct kvi_tcp_peer *next_dirty, *next_silent;
    bool is_dirty, is_silent;
    bool promised; /* send has returned KV_OK since the last failed attempt */

    uint64_t deadline; /* when the attempt to connect times out */
    uint64_t moved_at; /* READY: when it became blocked, or last sent some bytes */
    uint64_t ready_at; /* READY: when the connection was established */
    uint64_t used_at;  /* when send was last called for it */
    uint64_t retry_at; /* IDLE: no attempt to connect before this time */
    uint32_t backoff_ms;

    bool looking_up; /* a lookup of its name is running, perhaps since an earlier attempt */
    bool slow_name;  /* the last lookup was slow */
    union kvi_tcp_sockaddr numbers[KVI_TCP_SOCKADDRS_MAX]; /* to be tried in this order */
    unsigned number_count, number_next;
    struct kvi_tcp_address address;
    char text[KVI_TCP_ADDRESS_MAX + 1]; /* the address as passed to send */
    /* At a client that does not listen: the address in the node's hello; empty: none. */
    char advertised[KVI_TCP_ADDRESS_MAX + 1];
};

uint32_t kvi_tcp_peer_hash(const char *address);
/** Returns NULL if there is no such peer. hash: of the address. */
struct kvi_tcp_peer *kvi_tcp_peer_find(kv_tcp *t, const char *address, uint32_t hash);
/** Returns the peer that leads to the node that advertises this address, or NULL. */
struct kvi_tcp_peer *kvi_tcp_peer_advertising(const kv_tcp *t, const char *address);
/** Closes the connection, if there is one. The peer is IDLE then. */
void kvi_tcp_peer_close_conn(struct kvi_tcp_peer *p);
/** Empties the peer's queue, and returns the number of dropped messages. */
uint32_t kvi_tcp_peer_drop_queue(struct kvi_tcp_peer *p);
/** Returns when the peer is forgotten, unless it is used before. */
uint64_t kvi_tcp_peer_idle_at(const struct kvi_tcp_peer *p);
/** Adds a peer that has no address to connect to. KV_EBUSY, KV_ENOMEM. */
int kvi_tcp_peer_add(kv_tcp *t, const char *text, uint32_t hash, struct kvi_tcp_peer **out);
/** Adds a peer for an address. KV_EBUSY, KV_ENOMEM, KV_EINVAL; KV_EUNAVAILABLE for a client. */
int kvi_tcp_peer_create(kv_tcp *t, const char *text, uint32_t hash, struct kvi_tcp_peer **out);

int kvi_tcp_peer_send(kv_tcp *t, const char *address, const kv_slice *parts, size_t count,
                      bool urgent);
void kvi_tcp_peers_flush(kv_tcp *t);
/** Ends the back-off for this address, because its node has just connected to this one. The next
 *  message to it triggers a connection at once. */
void kvi_tcp_peer_end_backoff(kv_tcp *t, const char *address);
/** Implements kv_transport.reroute. */
void kvi_tcp_peer_reroute(kv_tcp *t, const char *address, bool certain);
/** Checks whether a new lookup of a connected peer's name still includes the connection's
 *  address. */
void kvi_tcp_peer_compare(struct kvi_tcp_peer *p, const union kvi_tcp_sockaddr *numbers,
                          unsigned count);
/** Calls kv_unreachable() for the peers that cannot be reached. Returns true if there were any. */
bool kvi_tcp_peers_report_unreachable(kv_tcp *t);
/** Replaces the connections that this side has opened, if a renewal has dropped or replaced their
 *  credentials. */
void kvi_tcp_peers_renew(kv_tcp *t);
void kvi_tcp_peers_check(kv_tcp *t);
void kvi_tcp_peers_close(kv_tcp *t);
/** Frees all peers. The resolver must be closed first. */
void kvi_tcp_peers_free(kv_tcp *t);

/** Adds a peer that sends the answers on a connection that a client has opened. KV_EBUSY,
 *  KV_ENOMEM. */
int kvi_tcp_peer_accept(kv_tcp *t, const char *name, struct kvi_tcp_connection *conn);
/** Handles an event of the peer's connection. */
void kvi_tcp_peer_event(void *owner, int status, int events);
/** Starts to use a new connection: sends the hello, then the queue. */
void kvi_tcp_peer_ready(struct kvi_tcp_peer *p);
/** Handles the failure of a connection or of an attempt: drops the queue, and arranges that the
 *  store is told. Counts and logs it under `what`. */
void kvi_tcp_peer_fail(struct kvi_tcp_peer *p, enum kvi_tcp_counter what, const char *why);

/** Starts to connect. If this fails at once, the peer is IDLE on return. */
void kvi_tcp_connect(struct kvi_tcp_peer *p);
/** Stores the numeric addresses of the peer's name. The name may stand for several nodes, including
 *  this one, such as a seed list that all nodes share. So the addresses of other nodes are tried
 *  first. */
void kvi_tcp_connect_set_numbers(struct kvi_tcp_peer *p, const union kvi_tcp_sockaddr *numbers,
                                 unsigned count);
/** Takes the result of a lookup. count 0: why has the reason. */
void kvi_tcp_connect_resolved(struct kvi_tcp_peer *p, const union kvi_tcp_sockaddr *numbers,
                              unsigned count, const char *why);
/** CONNECTING: tries the next numeric address, because this one has failed. If none is left, the
 *  peer fails. */
void kvi_tcp_connect_next(struct kvi_tcp_peer *p, const char *why);
/** CONNECTING, HANDSHAKING: handles an event of the connection. */
void kvi_tcp_connect_event(struct kvi_tcp_peer *p, int status, int events);

/* --- tcp/client.c ------------------------------------------------------------------------- */

/** Makes a new name for a client that has connected from this numeric address. */
void kvi_tcp_client_name(kv_tcp *t, const char *from, char out[KVI_TCP_ADDRESS_MAX + 1]);
bool kvi_tcp_client_is_name(const char *text);
/** Makes a peer the writer of a connection that a reader owns. */
void kvi_tcp_client_link(struct kvi_tcp_peer *writer, struct kvi_tcp_connection *conn);
/** Shuts down both directions of a client's connection. On Linux, the reader still gets the bytes
 *  that have arrived. */
void kvi_tcp_client_shut_down(struct kvi_tcp_connection *conn);
/** Removes the writer, and shuts the connection down. */
void kvi_tcp_client_unlink(struct kvi_tcp_connection *conn);

/* --- tcp/resolve.c ------------------------------------------------------------------------ */

int kvi_tcp_resolver_open(kv_tcp *t);
/** Closes the resolver without waiting. Running lookups end by themselves. */
void kvi_tcp_resolver_close(kv_tcp *t);
/** Starts to look up the peer's name. A later step calls kvi_tcp_connect_resolved(). No lookup of
 *  this peer may be running. KV_ENOMEM. */
int kvi_tcp_lookup(struct kvi_tcp_peer *p);
/** Processes the lookups that have completed. */
void kvi_tcp_resolver_take(kv_tcp *t);

#endif /* KV_WITHOUT_TCP */
#endif
