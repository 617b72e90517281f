/*
 * A key as text; see the header for the contract.
 */
#include "system/base/key_text.h"

#include <stdio.h>

#define KEY_BYTES_SHOWN 24u /* \xNN takes four characters */

const char *kvi_key_text(kvi_slice key, char out[KVI_KEY_TEXT_MAX])
{
    const uint8_t *p = key.data;
    char *at = out;

    *at++ = '"';
    for (size_t i = 0; i < key.len && i < KEY_BYTES_SHOWN; i++) {
        if (p[i] >= ' ' && p[i] < 0x7f && p[i] != '"' && p[i] != '\\')
            *at++ = (char)p[i];
        else
            at += snprintf(at, 5, "\\x%02x", p[i]);
    }
    (void)snprintf(at, sizeof "\"...", "%s", key.len > KEY_BYTES_SHOWN ? "\"..." : "\"");
    return out;
}
