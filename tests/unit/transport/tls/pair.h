/*
 * Two TLS sessions, and a link between them that moves as many bytes at a time as the test chooses.
 */
#ifndef KVT_UNIT_TRANSPORT_TLS_PAIR_H
#define KVT_UNIT_TRANSPORT_TLS_PAIR_H

#include <kv.h>

#include "support/certificates.h"
#include "tls/tls.h"

struct tls_pair {
    struct kvi_tls_session *client, *server;
    int client_said, server_said; /* results of kvi_tls_handshake() */
    char client_why[512], server_why[512];
};

/** Creates a context from a certificate or a key. A failure ends the test. Release with
 *  kvi_tls_free(). */
struct kvi_tls *tls_of_pem(const struct kvt_pem *pem);
struct kvi_tls *tls_of_key(const char *key);

/** Replaces the context's certificate and key, without checking them. */
void tls_dress(struct kvi_tls *tls, const struct kvt_pem *pem);

struct tls_pair tls_pair_new(struct kvi_tls *client, struct kvi_tls *server);
void tls_pair_free(struct tls_pair *p);

/** Moves at most step bytes of ciphertext from one session to the other. Returns their number; 0:
 *  there are none, or the receiver has no space. */
size_t tls_move(struct kvi_tls_session *from, struct kvi_tls_session *to, size_t step);

/** Runs the handshake, step bytes at a time, until both sides have completed it or failed, or have
 *  nothing to send. A side that has completed it then reads once, because it may have been refused
 *  after that. */
void tls_shake(struct tls_pair *p, size_t step);

/** Returns a pair that has completed the handshake. */
struct tls_pair tls_pair_ready(struct kvi_tls *client, struct kvi_tls *server);

/** Writes all the words, and checks that the other side reads them. */
void tls_say(struct kvi_tls_session *from, struct kvi_tls_session *to, const char *words);

/** Makes one check of the files, as the transport does on two threads. */
static inline int tls_check_and_renew(struct kvi_tls *tls, const char *host)
{
    return kvi_tls_check_files(tls) ? kvi_tls_renew(tls, host) : KV_ENOTFOUND;
}

#endif
