/*
 * The files of nodes and clients in the three steps of kv_security(7) to a new cluster key or a new
 * authority. An error in here fails the test. Without TLS only this header exists.
 */
#ifndef KVT_SUPPORT_ROTATION_H
#define KVT_SUPPORT_ROTATION_H

#include "support/certificates.h"

typedef struct kvt_rotation {
    char dir[512];
    bool by_key;
    struct kvt_authority *old_ca, *new_ca;
} kvt_rotation;

/** The files of one node or client. */
typedef struct kvt_credentials {
    char keys[600], ca[600], certificate[600], key[600];
    kv_tls tls;
} kvt_credentials;

/** Makes a temporary directory, which kvt_rotation_deinit() removes. */
void kvt_rotation_init(kvt_rotation *r, bool by_key);
void kvt_rotation_deinit(kvt_rotation *r);
/** Writes the files of a step. Step 0 has those from before the change, with a new certificate. */
void kvt_rotation_step(const kvt_rotation *r, const kvt_credentials *c, unsigned step);

/** Names the files after the number, and takes step 0. */
void kvt_credentials_init(const kvt_rotation *r, kvt_credentials *c, unsigned number);
/** Returns options that borrow from c. */
kv_tcp_options kvt_credentials_options(const kvt_rotation *r, const kvt_credentials *c);

#endif
