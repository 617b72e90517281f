/*
 * Writes and parses hellos and frames; see the header for the contract.
 */
#include "tcp/frame.h"

#include <string.h>

static const uint8_t magic[KVI_TCP_MAGIC_LEN] = KVI_TCP_MAGIC;

size_t kvi_tcp_hello_write(uint8_t out[KVI_TCP_HELLO_MAX], const char *address)
{
    size_t len = address ? strnlen(address, KVI_TCP_ADDRESS_MAX) : 0;

    memcpy(out, magic, sizeof magic);
    out[KVI_TCP_MAGIC_LEN] = address ? KVI_TCP_VERSION : KVI_TCP_VERSION_CLIENT;
    out[KVI_TCP_MAGIC_LEN + 1] = (uint8_t)len;
    if (address)
        memcpy(out + KVI_TCP_HELLO_HEAD, address, len);
    return KVI_TCP_HELLO_HEAD + len;
}

enum kvi_tcp_scan kvi_tcp_hello_scan(const uint8_t *bytes, size_t len, size_t *used,
                                     char text[KVI_TCP_ADDRESS_MAX + 1],
                                     struct kvi_tcp_address *address, const char **why)
{
    size_t magic_len = len < KVI_TCP_MAGIC_LEN ? len : KVI_TCP_MAGIC_LEN, text_len;

    if (memcmp(bytes, magic, magic_len) != 0) {
        *why = "the connection does not begin with libkv's protocol";
        return KVI_TCP_WRONG;
    }
    if (len > KVI_TCP_MAGIC_LEN && bytes[KVI_TCP_MAGIC_LEN] == KVI_TCP_VERSION_CLIENT &&
        (len < KVI_TCP_HELLO_HEAD || bytes[KVI_TCP_HELLO_HEAD - 1] == 0)) {
        if (len < KVI_TCP_HELLO_HEAD)
            return KVI_TCP_MORE;
        text[0] = '\0';
        *used = KVI_TCP_HELLO_HEAD;
        return KVI_TCP_WHOLE;
    }
    if (len > KVI_TCP_MAGIC_LEN && bytes[KVI_TCP_MAGIC_LEN] != KVI_TCP_VERSION) {
        *why = "the peer uses another version of the protocol";
        return KVI_TCP_WRONG;
    }
    if (len < KVI_TCP_HELLO_HEAD || len - KVI_TCP_HELLO_HEAD < bytes[KVI_TCP_HELLO_HEAD - 1])
        return KVI_TCP_MORE;
    text_len = bytes[KVI_TCP_HELLO_HEAD - 1];
    memcpy(text, bytes + KVI_TCP_HELLO_HEAD, text_len);
    text[text_len] = '\0';
    if (strlen(text) != text_len || !kvi_tcp_address_parse(text, address) ||
        (address->is_number && kvi_tcp_sockaddr_is_any(&address->number))) {
        *why = "the peer's own address is invalid";
        return KVI_TCP_WRONG;
    }
    *used = KVI_TCP_HELLO_HEAD + text_len;
    return KVI_TCP_WHOLE;
}

void kvi_tcp_frame_head(uint8_t out[KVI_TCP_FRAME_HEAD], size_t message_len)
{
    for (unsigned i = 0; i < KVI_TCP_FRAME_HEAD; i++)
        out[i] = (uint8_t)(message_len >> (8 * i));
}

enum kvi_tcp_scan kvi_tcp_frame_scan(const uint8_t *bytes, size_t len, size_t *message_len)
{
    uint32_t announced = 0;

    *message_len = 0;
    if (len < KVI_TCP_FRAME_HEAD)
        return KVI_TCP_MORE;
    for (unsigned i = 0; i < KVI_TCP_FRAME_HEAD; i++)
        announced |= (uint32_t)bytes[i] << (8 * i);
    *message_len = announced;
    if (announced == 0 || announced > KVI_TCP_MESSAGE_MAX)
        return KVI_TCP_WRONG;
    return len - KVI_TCP_FRAME_HEAD < announced ? KVI_TCP_MORE : KVI_TCP_WHOLE;
}
