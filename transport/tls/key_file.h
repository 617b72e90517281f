/*
 * The format of kv_tcp_options.cluster_key_file, which kv_tcp_new(3) describes.
 *
 * 1. Text is UTF-8 without control characters other than tab and line ends, or UTF-16 with a byte
 *    order mark. Any other file is one key. Of random keys with 32 bytes, one in 10^11 is text.
 * 2. A key in a line has no space. Only the name of its role may follow it. So a comment after a
 *    key never becomes a part of it, and a mistyped role never makes it the key of a node.
 * 3. An error detail names the line, and quotes nothing of the file.
 *
 * Pure, and independent of OpenSSL.
 */
#ifndef KVI_TCP_TLS_KEY_FILE_H
#define KVI_TCP_TLS_KEY_FILE_H

#include "tls/tls.h"

#define KVI_TLS_KEYS_MAX 32

struct kvi_tls_key_file {
    unsigned count;
    struct kvi_tls_secret {
        int role; /* KV_ROLE_… */
        size_t len;
        unsigned char bytes[KVI_TLS_KEY_MAX];
    } keys[KVI_TLS_KEYS_MAX];
};

/** Decodes the content of a file into at least one key. where: names the file in an error detail.
 *  KV_EINVAL. The caller wipes *out, also after a failure. */
int kvi_tls_key_file_decode(kv_slice content, const char *where, struct kvi_tls_key_file *out);

#endif
