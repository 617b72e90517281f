/*
 * A key or a name as text; see the header for the contract.
 */
#include "system/base/key_text.h"

#include <stdio.h>

#define KEY_BYTES_SHOWN 24u /* bytes of a key that are shown; each may take four characters */

static const char *quote(kvi_slice bytes, size_t shown_max, char *out, size_t size)
{
    const uint8_t *p = bytes.data;
    size_t len = 0, i;

    out[len++] = '"';
    for (i = 0; i < bytes.len && i < shown_max; i++) {
        bool plain = p[i] >= ' ' && p[i] < 0x7f && p[i] != '"' && p[i] != '\\';

        if (len + (plain ? 1 : 4) + sizeof "\"..." > size)
            break;
        if (plain)
            out[len++] = (char)p[i];
        else
            len += (size_t)snprintf(out + len, 5, "\\x%02x", p[i]);
    }
    (void)snprintf(out + len, sizeof "\"...", "%s", i < bytes.len ? "\"..." : "\"");
    return out;
}

const char *kvi_key_text(kvi_slice key, char out[KVI_KEY_TEXT_MAX])
{
    return quote(key, KEY_BYTES_SHOWN, out, KVI_KEY_TEXT_MAX);
}

const char *kvi_name_text(kvi_slice name, char *out, size_t size)
{
    return quote(name, name.len, out, size);
}
