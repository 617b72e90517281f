/*
 * Reloads changed files of certificates and keys.
 *
 * 1. The files are read only if two checks in a row have found the same stamps, and the result
 *    counts only if they still have these afterwards. So a file that is being written is not used.
 * 2. A renewal is all or nothing. It is loaded into a context of its own, with all checks of
 *    kvi_tls_new(), before it replaces anything.
 * 3. A renewal must accept the key or certificate that this side uses now, because its peers
 *    probably use similar ones. So the files of another cluster, or a list that has lost its end,
 *    cannot cut the node off. It must keep the role, on which the store relies while it is open.
 * 4. Refused files are reported once, and read again every RETRY_CHECKS checks: a certificate may
 *    become valid, or a descriptor free, while no file changes.
 *
 * kvi_tls_check_files() makes all calls of the file system, and uses only the source. The rest runs
 * on the one thread that uses the context and its sessions at that time.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <stdio.h>
#include <string.h>

#include <openssl/crypto.h>
#include <openssl/err.h>

#define RETRY_CHECKS 10u
#define PARTS        KVI_TLS_PARTS

/* Allocates the files that a check reads, because its thread may not be allowed to use the host's
 * allocator. */
static const kv_allocator libc = KV_ALLOCATOR_INIT;

/* One allocation: the paths and texts follow the struct. */
struct kvi_tls_source {
    size_t size;
    const char *paths[PARTS];         /* NULL: that part is not in a file */
    kv_slice texts[PARTS];            /* of the parts that are in memory */
    struct kvi_tls_stamp used[PARTS]; /* stamps of the files in use */
    struct kvi_tls_stamp seen[PARTS]; /* stamps at the last check */
    uint64_t attempts;                /* checks that have found `seen` again */
    bool reported;                    /* a refusal of the files in `seen` was reported */
    struct kvi_tls_text read[PARTS];  /* texts that the last check has read for the renewal */
    int read_error;                   /* error of reading them; `why` has its detail */
    char why[KVI_TLS_DETAIL_MAX];
};

static void stamp_files(const struct kvi_tls_source *source, struct kvi_tls_stamp out[PARTS])
{
    memset(out, 0, PARTS * sizeof *out);
    for (unsigned i = 0; i < PARTS; i++)
        if (source->paths[i])
            out[i] = kvi_tls_file_stamp(source->paths[i]);
}

/* --- The source ------------------------------------------------------------------------------- */

int kvi_tls_source_new(struct kvi_tls *t, const kv_tls *tls, const char *key_file)
{
    static const kv_tls none = KV_TLS_INIT;
    const kv_tls *given = tls ? tls : &none;
    const char *paths[PARTS] = {given->ca_file, given->certificate_file, given->key_file, key_file};
    kv_slice texts[PARTS] = {given->ca, given->certificate, given->key, {NULL, 0}};
    struct kvi_tls_source *source;
    size_t size = sizeof *source;
    char directory[KVI_TCP_PATH_MAX + 1], *at;

    if (!given->ca_file && !given->certificate_file && !given->key_file && !key_file)
        return KV_OK;
    kvi_tls_current_directory(directory); /* the host may change it later */
    for (unsigned i = 0; i < PARTS; i++) {
        if (paths[i] || !texts[i].data || texts[i].len > KVI_TLS_TEXT_MAX)
            texts[i].len = 0; /* unused, or kvi_tls_texts_open() refuses it */
        size += paths[i] ? strlen(directory) + strlen(paths[i]) + 1 : texts[i].len;
    }
    source = kvi_tls_alloc(&t->memory, size);
    if (!source)
        return kv_fail(KV_ENOMEM, "cannot allocate memory for TLS");
    memset(source, 0, size);
    source->size = size;
    at = (char *)(source + 1);
    for (unsigned i = 0; i < PARTS; i++)
        if (paths[i]) {
            source->paths[i] = at;
            at += 1 + snprintf(at, size - (size_t)(at - (char *)source), "%s%s",
                               kvi_tls_path_is_absolute(paths[i]) ? "" : directory, paths[i]);
        } else if (texts[i].len > 0) {
            source->texts[i] = (kv_slice){memcpy(at, texts[i].data, texts[i].len), texts[i].len};
            at += texts[i].len;
        }
    stamp_files(source, source->used);
    t->source = source;
    return KV_OK;
}

void kvi_tls_source_free(struct kvi_tls *t)
{
    if (!t->source)
        return;
    kvi_tls_texts_close(t->source->read, &libc);
    OPENSSL_cleanse(t->source, t->source->size);
    kvi_tls_release(&t->memory, t->source);
}

/* --- Checks ----------------------------------------------------------------------------------- */

static void read_files(struct kvi_tls_source *source)
{
    const char *key_file = source->paths[KVI_TLS_CLUSTER_KEY];
    kv_tls tls = KV_TLS_INIT;

    tls.ca_file = source->paths[KVI_TLS_CA];
    tls.certificate_file = source->paths[KVI_TLS_CERTIFICATE];
    tls.key_file = source->paths[KVI_TLS_KEY];
    tls.ca = source->texts[KVI_TLS_CA];
    tls.certificate = source->texts[KVI_TLS_CERTIFICATE];
    tls.key = source->texts[KVI_TLS_KEY];
    source->read_error = kvi_tls_texts_open(source->read, key_file ? NULL : &tls, key_file, &libc);
    (void)snprintf(source->why, sizeof source->why, "%s", kv_error_detail());
}

bool kvi_tls_check_files(struct kvi_tls *t)
{
    struct kvi_tls_source *source = t->source;
    struct kvi_tls_stamp now[PARTS];

    if (!source)
        return false;
    kvi_tls_texts_close(source->read, &libc);
    stamp_files(source, now);
    if (memcmp(now, source->seen, sizeof now) != 0) {
        memcpy(source->seen, now, sizeof now);
        source->attempts = 0;
        source->reported = false;
        return false;
    }
    if (memcmp(now, source->used, sizeof now) == 0 || source->attempts++ % RETRY_CHECKS != 0)
        return false;
    read_files(source);
    stamp_files(source, now);
    return memcmp(now, source->seen, sizeof now) == 0;
}

/* --- Renewal ---------------------------------------------------------------------------------- */

/* Checks that next keeps the role, and accepts the key or certificate that is in use, so that a
 * renewal cannot cut the node off from its peers. */
static int check_succession(const struct kvi_tls *t, const struct kvi_tls *next, const char *host)
{
    STACK_OF(X509) *chain = NULL;
    X509 *own;

    if (next->role != t->role)
        return kvi_tls_fail(
            KV_EINVAL,
            "the %s has the role \"%s\" instead of \"%s\": a role changes only with a restart",
            t->by_key ? "first key" : "new certificate", kvi_tls_role_name(next->role),
            kvi_tls_role_name(t->role));
    if (t->by_key && kvi_tls_key_is_accepted(next, t->keys[0].psk))
        return KV_OK;
    if (t->by_key)
        return kv_fail(KV_EINVAL, "cluster_key_file lacks the key that is in use: keep that key "
                                  "until another is in the first line; see kv_security(7)");
    own = SSL_CTX_get0_certificate(t->ssl);
    SSL_CTX_get0_chain_certs(t->ssl, &chain);
    if (kvi_tls_pem_role(next, own, chain) < 0)
        return kv_fail(KV_EINVAL,
                       "kv_tls.ca_file lacks the authority of the certificate that is in "
                       "use: keep it until that is replaced; see kv_security(7)");
    if (host && kvi_tls_certificate_covers_host(own, host) &&
        !kvi_tls_certificate_covers_host(SSL_CTX_get0_certificate(next->ssl), host))
        return kvi_tls_fail(KV_EINVAL, "the new certificate does not cover this node's host \"%s\"",
                            host);
    return KV_OK;
}

static int replace(struct kvi_tls *t, const char *host)
{
    struct kvi_tls next = {.memory = t->memory,
                           .lib = t->lib,
                           .stream = t->stream,
                           .by_key = t->by_key,
                           .source = t->source};
    SSL_CTX *unused;
    int err;

    ERR_clear_error();
    err = kvi_tls_load(&next, t->source->read, (kv_slice){NULL, 0});
    if (!err)
        err = check_succession(t, &next, host);
    unused = err ? next.ssl : t->ssl;
    if (!err)
        *t = next;
    SSL_CTX_free(unused); /* each session has a reference of its own */
    OPENSSL_cleanse(&next, sizeof next);
    ERR_clear_error();
    OPENSSL_thread_stop_ex(t->lib);
    return err;
}

int kvi_tls_renew(struct kvi_tls *t, const char *host)
{
    struct kvi_tls_source *source = t->source;
    int err = source->read_error ? kv_fail(source->read_error, source->why) : replace(t, host);

    kvi_tls_texts_close(source->read, &libc);
    if (!err)
        memcpy(source->used, source->seen, sizeof source->used);
    else if (source->reported)
        return KV_ENOTFOUND;
    source->reported = true;
    return err;
}

struct kvi_tls_summary kvi_tls_summary_of(const struct kvi_tls *t)
{
    int64_t ends_s = t->term_count > 0 ? INT64_MAX : 0;

    for (unsigned i = 0; i < t->term_count; i++)
        if (t->terms[i].end.at_s < ends_s)
            ends_s = t->terms[i].end.at_s;
    return (struct kvi_tls_summary){t->source != NULL,
                                    t->key_count,
                                    t->authority_count,
                                    t->by_key ? "" : t->terms[0].end.until,
                                    t->role,
                                    (uint64_t)ends_s};
}

#endif
