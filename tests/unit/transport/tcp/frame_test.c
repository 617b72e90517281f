/*
 * Hellos and frames: parsed as a whole and in pieces, and invalid ones.
 */
#include <criterion/criterion.h>

#include <string.h>

#include "support/tags.h"
#include "tcp/frame.h"

static enum kvi_tcp_scan scan(const uint8_t *bytes, size_t len, size_t *used, char *text)
{
    struct kvi_tcp_address address;
    const char *why = NULL;
    enum kvi_tcp_scan found = kvi_tcp_hello_scan(bytes, len, used, text, &address, &why);

    cr_assert_eq(found == KVI_TCP_WRONG, why != NULL);
    return found;
}

Test(transport_tcp_frame, a_hello_comes_in_pieces, TAGS(clock))
{
    uint8_t hello[KVI_TCP_HELLO_MAX + 1];
    char text[KVI_TCP_ADDRESS_MAX + 1] = "", long_one[KVI_TCP_ADDRESS_MAX + 1];
    size_t len = kvi_tcp_hello_write(hello, "[::1]:7000"), used = 0;

    cr_assert_eq(len, KVI_TCP_HELLO_HEAD + 10);
    for (size_t i = 0; i < len; i++)
        cr_assert_eq(scan(hello, i, &used, text), KVI_TCP_MORE, "%zu bytes", i);
    cr_assert_eq(used, 0);
    cr_assert_eq(scan(hello, len, &used, text), KVI_TCP_WHOLE);
    cr_assert_eq(used, len);
    cr_assert_str_eq(text, "[::1]:7000");
    hello[len] = 0xff;
    cr_assert_eq(scan(hello, len + 1, &used, text), KVI_TCP_WHOLE, "what follows is not looked at");
    cr_assert_eq(used, len);

    for (size_t i = 0; i < KVI_TCP_ADDRESS_MAX; i++)
        long_one[i] = i % 2 ? '.' : 'a';
    memcpy(long_one + 253, ":8", 3);
    len = kvi_tcp_hello_write(hello, long_one);
    cr_assert_eq(len, KVI_TCP_HELLO_MAX);
    cr_assert_eq(scan(hello, len, &used, text), KVI_TCP_WHOLE);
    cr_assert_str_eq(text, long_one);
}

Test(transport_tcp_frame, invalid_hello_is_reported_at_once, TAGS(clock))
{
    uint8_t hello[KVI_TCP_HELLO_MAX];
    char text[KVI_TCP_ADDRESS_MAX + 1];
    size_t len = kvi_tcp_hello_write(hello, "host:7000"), used = 0;

    cr_assert_eq(scan((const uint8_t *)"GET / HTTP/1.1", 1, &used, text), KVI_TCP_WRONG);
    for (size_t i = 0; i < KVI_TCP_MAGIC_LEN + 1; i++) {
        hello[i] ^= 0x20;
        for (size_t have = 0; have <= len; have++)
            cr_assert_eq(scan(hello, have, &used, text), have > i ? KVI_TCP_WRONG : KVI_TCP_MORE);
        hello[i] ^= 0x20;
    }
    hello[KVI_TCP_HELLO_HEAD + 1] = '\n';
    cr_assert_eq(scan(hello, len, &used, text), KVI_TCP_WRONG, "no address");
    hello[KVI_TCP_HELLO_HEAD + 1] = '\0';
    cr_assert_eq(scan(hello, len, &used, text), KVI_TCP_WRONG, "a NUL within");
    hello[KVI_TCP_HELLO_HEAD - 1] = 0;
    cr_assert_eq(scan(hello, len, &used, text), KVI_TCP_WRONG, "an empty one");
    len = kvi_tcp_hello_write(hello, "0.0.0.0:7000");
    cr_assert_eq(scan(hello, len, &used, text), KVI_TCP_WRONG, "not one host's");
    cr_assert_eq(used, 0);
}

Test(transport_tcp_frame, frames, TAGS(clock))
{
    static const size_t lengths[] = {1, 2, 255, 256, 65535, 65536, KVI_TCP_MESSAGE_MAX};
    uint8_t head[KVI_TCP_FRAME_HEAD];
    size_t said = 99;

    for (size_t i = 0; i < sizeof lengths / sizeof lengths[0]; i++) {
        kvi_tcp_frame_head(head, lengths[i]);
        cr_assert_eq(head[0], lengths[i] & 0xff);
        for (size_t have = 0; have < sizeof head; have++) {
            cr_assert_eq(kvi_tcp_frame_scan(head, have, &said), KVI_TCP_MORE);
            cr_assert_eq(said, 0);
        }
        /* The message itself is not read, only its head. */
        cr_assert_eq(kvi_tcp_frame_scan(head, sizeof head, &said), KVI_TCP_MORE);
        cr_assert_eq(said, lengths[i]);
        cr_assert_eq(kvi_tcp_frame_scan(head, sizeof head + lengths[i] - 1, &said), KVI_TCP_MORE);
        cr_assert_eq(kvi_tcp_frame_scan(head, sizeof head + lengths[i], &said), KVI_TCP_WHOLE);
        cr_assert_eq(kvi_tcp_frame_scan(head, SIZE_MAX, &said), KVI_TCP_WHOLE);
        cr_assert_eq(said, lengths[i]);
    }
    kvi_tcp_frame_head(head, 0);
    cr_assert_eq(kvi_tcp_frame_scan(head, sizeof head, &said), KVI_TCP_WRONG, "empty");
    kvi_tcp_frame_head(head, KVI_TCP_MESSAGE_MAX + 1);
    cr_assert_eq(kvi_tcp_frame_scan(head, sizeof head, &said), KVI_TCP_WRONG, "too long");
    memset(head, 0xff, sizeof head);
    cr_assert_eq(kvi_tcp_frame_scan(head, sizeof head, &said), KVI_TCP_WRONG);
}
