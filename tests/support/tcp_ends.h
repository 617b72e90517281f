/*
 * TCP transports for tests, each with a simulated store, and plain sockets that connect to them.
 * They show how the transport deals with peers of any behaviour. One thread.
 *
 * Nothing in here sleeps for a fixed time: kvt_until() steps all transports until a condition
 * holds, and gives up after KVT_PATIENCE_MS.
 *
 * These transports close no connection for being slow or idle, because a slow run of a test looks
 * the same. A test of such a limit sets it. The kernel's limit for a peer that does not read
 * (TCP_USER_TIMEOUT) stays.
 */
#ifndef KVT_TCP_ENDS_H
#define KVT_TCP_ENDS_H

#ifndef KV_WITHOUT_TCP

#include <kv.h>
#include <stdint.h>

#include "cluster/node/inbox.h"
#include "support/ports.h"
#include "tcp/tcp.h"

#define KVT_ENDS_MAX    4
#define KVT_PATIENCE_MS 60000

/** One transport with its store. The test reads the fields, and sets those marked "set". */
struct kvt_end {
    struct kv_inbox inbox;
    kv_tcp *tcp;
    kv_transport t;
    char address[64];
    uint64_t memory;    /* set before start: kv_host.memory */
    const char *refuse; /* set: messages of this sender are refused with KV_EBUSY */
    unsigned taken, refused, unreachable;
    char log[1024]; /* the first byte of each accepted message */
    size_t len;     /* of the last message */
    uint8_t last[64];
    /* The last sender, and the peer that was last reported unreachable. */
    char from[256], identity[256], who[256];
    char lines[4096]; /* lines of the log */
    uint64_t sum;     /* sum of all received bytes */
};

/** Makes a transport and starts it at a free port of 127.0.0.1. options NULL: all defaults. */
struct kvt_end *kvt_end_open(const kv_tcp_options *options);
/** Makes a transport for kvt_end_start(). The test may change its limits before that. */
struct kvt_end *kvt_end_new(const kv_tcp_options *options);
/** address NULL: as a client that does not listen. */
int kvt_end_start(struct kvt_end *e, const char *address);
void kvt_end_stop(struct kvt_end *e);
/** Stops and frees all transports. */
void kvt_ends_close(void);

/** Sends a text and flushes. Returns the result of send. */
int kvt_post(struct kvt_end *e, const char *to, const char *text);
kv_tcp_statistics kvt_stats_of(const struct kvt_end *e);
/** From now on, a pause follows every failure of a connection, and lasts until
 *  kvi_tcp_peer_end_backoff(). A test then sees the pause however slowly it runs. */
void kvt_hold_pauses(struct kvt_end *e);

/** Steps all started transports, and waits for a short time at the first. */
void kvt_turn(void);
/** Steps until the condition holds. Returns false if it gives up. */
bool kvt_until(bool (*holds)(void *), void *user);
/** Steps until the transport has accepted this many messages. */
bool kvt_until_taken(struct kvt_end *e, unsigned count);
bool kvt_until_counted(struct kvt_end *e, enum kvi_tcp_counter what, uint64_t count);
bool kvt_until_unreachable(struct kvt_end *e, unsigned count);

/** Checks that `from` closes its idle connection to `to`, that neither takes this for a failure,
 *  and that the next message arrives. Neither has sent anything yet. */
void kvt_check_idle_close(struct kvt_end *from, struct kvt_end *to);

/** Connects a non-blocking socket to a transport. */
int kvt_connect(const struct kvt_end *e);
/** Makes a listening socket with small buffers. Writes its address to out, which has 64 bytes. */
int kvt_listen(char *out);
/** Writes all bytes while stepping the transports. Returns false if the peer has closed the
 *  connection. */
bool kvt_write(int fd, const void *bytes, size_t len);
/** Steps until the peer has closed the connection, and discards the received bytes. Returns false
 *  if it gives up. */
bool kvt_until_closed(int fd);
/** Sends a hello with this address as the sender's. */
bool kvt_greet(int fd, const char *address);
/** Sends a frame with this text. */
bool kvt_frame(int fd, const char *text);

#endif /* KV_WITHOUT_TCP */
#endif
