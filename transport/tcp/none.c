/*
 * Replaces the TCP transport if libkv is built without it. Only for the linker: no transport can be
 * created, so the other functions are never called.
 */
#include <kv.h>

#ifdef KV_WITHOUT_TCP

int kv_tcp_new(const kv_tcp_options *options, kv_tcp **out)
{
    (void)options;
    (void)out;
    return kv_fail(KV_ENOTSUP, "this libkv was built without TCP: set transport");
}

int kv_tcp_transport(kv_tcp *tcp, kv_transport *out)
{
    (void)tcp;
    (void)out;
    return kv_fail(KV_ENOTSUP, "this libkv was built without TCP");
}

int kv_tcp_stats(const kv_tcp *tcp, kv_tcp_statistics *stats)
{
    (void)tcp;
    (void)stats;
    return kv_fail(KV_ENOTSUP, "this libkv was built without TCP");
}

void kv_tcp_free(kv_tcp *tcp)
{
    (void)tcp;
}

#endif
