/*
 * The text of a certificate or key, from a file or from memory.
 *
 * The text of a file is wiped before its memory is freed. Runs on the thread of the caller.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <stdio.h>
#include <string.h>

#include <openssl/crypto.h>

static int text_open(struct kvi_tls_text *t, const kv_allocator *memory)
{
    /* Errors are logged, so they must not quote a key that was given in place of its path. */
    if (t->file && strstr(t->file, "-----BEGIN "))
        snprintf(t->where, sizeof t->where, "%s_file, which is PEM text and not a path", t->name);
    else
        snprintf(t->where, sizeof t->where, t->file ? "%s_file \"%s\"" : "%s", t->name,
                 t->file ? t->file : "");
    if (t->file)
        return kvi_tls_file_read(t, memory);
    if (!t->slice.data || t->slice.len == 0)
        return kvi_tls_fail(KV_EINVAL, "%s: neither a file nor a text is given", t->name);
    if (t->slice.len > KVI_TLS_TEXT_MAX)
        return kvi_tls_fail(KV_EINVAL, "%s: over 1 MiB", t->name);
    return KV_OK;
}

int kvi_tls_texts_open(struct kvi_tls_text texts[KVI_TLS_PARTS], const kv_tls *tls,
                       const char *key_file, const kv_allocator *memory)
{
    int err = KV_OK;

    memset(texts, 0, KVI_TLS_PARTS * sizeof *texts);
    if (key_file)
        texts[KVI_TLS_CLUSTER_KEY] = (struct kvi_tls_text){.name = "cluster_key", .file = key_file};
    if (tls) {
        texts[KVI_TLS_CA] = (struct kvi_tls_text){"kv_tls.ca", tls->ca_file, .slice = tls->ca};
        texts[KVI_TLS_CERTIFICATE] = (struct kvi_tls_text){
            "kv_tls.certificate", tls->certificate_file, .slice = tls->certificate};
        texts[KVI_TLS_KEY] = (struct kvi_tls_text){"kv_tls.key", tls->key_file, .slice = tls->key};
    }
    for (unsigned i = 0; !err && i < KVI_TLS_PARTS; i++)
        if (texts[i].name)
            err = text_open(&texts[i], memory);
    return err;
}

void kvi_tls_texts_close(struct kvi_tls_text texts[KVI_TLS_PARTS], const kv_allocator *memory)
{
    for (struct kvi_tls_text *t = texts; t < texts + KVI_TLS_PARTS; t++) {
        if (t->owned)
            OPENSSL_cleanse(t->owned, t->owned_len);
        kvi_tls_release(memory, t->owned);
        t->owned = NULL;
    }
}

#endif
