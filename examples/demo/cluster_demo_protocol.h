/*
 * Requests and answers between the demo and its nodes, as frames over a socket pair. This is not
 * part of libkv. It stands for the protocol between an application's clients and the servers that
 * embed libkv.
 *
 * 1. A frame is a head, a key, a context and a body. The last three may be empty. Both ends are the
 *    same program on the same machine, so the head is sent in its memory layout.
 * 2. An answer has the call and the id of its request. Answers arrive in any order.
 * 3. No function blocks. Bytes that the socket does not accept are buffered until the next
 *    link_flush(). The sender limits the requests in flight, and so the size of the buffer.
 * 4. A link is closed for good if the other side ends or sends an invalid frame, or if memory is
 *    exhausted. Complete frames that have arrived can still be read.
 *
 * One thread at a time.
 */
#ifndef CLUSTER_DEMO_PROTOCOL_H
#define CLUSTER_DEMO_PROTOCOL_H

#include <kv.h>

#include <stdbool.h>

#define LINK_FRAME_MAX ((size_t)256 << 20)

/** The requests to a node. The comments describe the body of the request or of the answer. */
enum {
    CALL_OPEN = 1, /* request: node_settings; answered when the store is open */
    CALL_GET,      /* answer: the values, each preceded by its length */
    CALL_PUT,      /* request: the value */
    CALL_MEMBERS,  /* answer: kv_member[] */
    CALL_EXPLAIN,  /* answer: kv_replica[] */
    CALL_CUT,      /* request: addresses to drop messages to, each with a final NUL; empty: none */
    CALL_FIGURES,  /* answer: struct figures */
    CALL_RING,     /* answer: kv_ring_status */
    CALL_LEAVE,    /* answered when the node has left the ring */
    CALL_LOSE,     /* request: the id of the member to declare lost */
    CALL_REPAIR,   /* answer: kv_repair_report */
    CALL_VERIFY,   /* reads all tables; answer: kv_verify_report, even if there is damage */
    CALL_CLOSE     /* closes the store; the last request */
};

typedef struct head {
    uint32_t bytes; /* size of the whole frame */
    uint32_t key_len, context_len;
    int32_t err; /* answers; after an error the body is its detail, except for gets */
    uint64_t id;
    uint8_t call;
    uint8_t r, w;   /* requests: as in kv_op */
    uint8_t acks;   /* answers to puts: as in kv_result */
    uint32_t count; /* answers to gets: number of values in the body */
} head;

/** A received frame. Its slices point into the link's buffer and are valid until the next
 *  link_fill(). */
typedef struct message {
    head head;
    kv_slice key, context, body;
} message;

typedef struct link_buffer {
    char *data;
    size_t begin, end, cap;
} link_buffer;

typedef struct link_end {
    int fd; /* -1: closed */
    link_buffer in, out;
    size_t frame; /* start of the frame that is being built, relative to out.begin */
} link_end;

/** Takes ownership of fd and makes it non-blocking. */
void link_init(link_end *l, int fd);
void link_deinit(link_end *l);

/** Build a frame: link_begin() copies h, link_add() appends the fields in their order, and
 *  link_close() completes the frame. */
void link_begin(link_end *l, const head *h);
void link_add(link_end *l, const void *data, size_t len);
void link_close(link_end *l);

/** Sends as much as the socket accepts. link_waiting() returns whether bytes are left. */
void link_flush(link_end *l);
bool link_waiting(const link_end *l);

/** Reads the available bytes from the socket. */
void link_fill(link_end *l);

/** Returns the next complete frame. False: there is none. */
bool link_next(link_end *l, message *out);

bool link_gone(const link_end *l);

/** Removes a value and its length from the front of *body. False: body is empty. */
bool body_next(kv_slice *body, kv_slice *value);

#endif
