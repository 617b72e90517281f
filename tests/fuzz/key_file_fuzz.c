/*
 * Fuzzes the file with cluster keys.
 *
 *   input = the content of the file
 *
 * There must be no crash and no read outside of the input. The keys of an accepted file have valid
 * lengths, and a file that lists them in hexadecimal has the same keys and roles.
 */
#include <stdio.h>
#include <string.h>

#include "system/base/check.h"
#include "tls/key_file.h"
#include "tls/role.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct kvi_tls_key_file file, again;
    char text[KVI_TLS_KEYS_MAX * (2 * KVI_TLS_KEY_MAX + 16)];
    size_t len = 0;

    if (kvi_tls_key_file_decode((kv_slice){data, size}, "file", &file) != KV_OK)
        return 0;
    KVI_ASSERT(file.count >= 1 && file.count <= KVI_TLS_KEYS_MAX);
    for (unsigned i = 0; i < file.count; i++) {
        KVI_ASSERT(file.keys[i].len >= KVI_TLS_KEY_MIN && file.keys[i].len <= KVI_TLS_KEY_MAX);
        len += (size_t)snprintf(text + len, sizeof text - len, "\nhex:");
        for (size_t j = 0; j < file.keys[i].len; j++)
            len += (size_t)snprintf(text + len, sizeof text - len, "%02x", file.keys[i].bytes[j]);
        KVI_ASSERT(file.keys[i].role >= KV_ROLE_NODE && file.keys[i].role <= KV_ROLE_READER);
        len += (size_t)snprintf(text + len, sizeof text - len, " %s",
                                kvi_tls_role_name(file.keys[i].role));
    }
    KVI_ASSERT(kvi_tls_key_file_decode((kv_slice){text, len}, "file", &again) == KV_OK);
    KVI_ASSERT(again.count == file.count);
    for (unsigned i = 0; i < file.count; i++)
        KVI_ASSERT(again.keys[i].len == file.keys[i].len &&
                   again.keys[i].role == file.keys[i].role &&
                   memcmp(again.keys[i].bytes, file.keys[i].bytes, file.keys[i].len) == 0);
    return 0;
}
