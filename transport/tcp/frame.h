/*
 * Finds the boundaries of the hello and of the frames in a stream of bytes. Pure: any thread, no
 * allocations.
 *
 * 1. An error is reported at the first wrong byte, however few bytes have arrived.
 * 2. A received length is only compared, so a false one has no effect on memory.
 */
#ifndef KVI_TCP_FRAME_H
#define KVI_TCP_FRAME_H

#include <stddef.h>
#include <stdint.h>

#include "tcp/address.h"
#include "tcp/format.h"

enum kvi_tcp_scan {
    KVI_TCP_MORE,  /* valid so far, but incomplete */
    KVI_TCP_WHOLE, /* complete */
    KVI_TCP_WRONG  /* invalid, whatever follows */
};

/** Writes a hello and returns its length. address must be valid, or NULL for a client that does not
 *  listen. */
size_t kvi_tcp_hello_write(uint8_t out[KVI_TCP_HELLO_MAX], const char *address);

/** Parses a hello at the start of bytes. WHOLE: it has *used bytes; text and address are the
 *  sender's address, or text is empty if the sender does not listen. WRONG: *why is the reason, in
 *  static storage. */
enum kvi_tcp_scan kvi_tcp_hello_scan(const uint8_t *bytes, size_t len, size_t *used,
                                     char text[KVI_TCP_ADDRESS_MAX + 1],
                                     struct kvi_tcp_address *address, const char **why);

void kvi_tcp_frame_head(uint8_t out[KVI_TCP_FRAME_HEAD], size_t message_len);

/** Parses a frame. WHOLE: the message of *message_len bytes follows the frame's head. MORE:
 *  *message_len is the message's length if the head is complete, otherwise 0. WRONG: *message_len
 *  is the invalid length. */
enum kvi_tcp_scan kvi_tcp_frame_scan(const uint8_t *bytes, size_t len, size_t *message_len);

#endif
