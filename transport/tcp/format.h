/*
 * The format of a connection's bytes, in plain text or inside TLS. Numbers are little-endian.
 *
 * The side that connects sends a hello, then frames. The other side sends nothing.
 *
 *     hello   magic 4 | version 1 | length 1 | the sender's address, length bytes of text
 *     frame   length 4 | the message, length bytes
 *
 * A client that does not listen sends a hello of version 2, which has no address (length 0). The
 * other side then sends its own hello of version 1, and frames, on the same connection.
 */
#ifndef KVI_TCP_FORMAT_H
#define KVI_TCP_FORMAT_H

/* clang-format off */
#define KVI_TCP_MAGIC       {'k', 'v', 't', 'c'}
/* clang-format on */
#define KVI_TCP_MAGIC_LEN      4u
#define KVI_TCP_VERSION        1u
#define KVI_TCP_VERSION_CLIENT 2u
#define KVI_TCP_HELLO_HEAD     6u /* length without the address */
#define KVI_TCP_HELLO_MAX      (KVI_TCP_HELLO_HEAD + 255u)
#define KVI_TCP_FRAME_HEAD     4u
#define KVI_TCP_MESSAGE_MAX    (1u << 20)

#endif
