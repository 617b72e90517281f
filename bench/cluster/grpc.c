/*
 * gRPC over HTTP/2 (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md); see the header
 * for the contract.
 */
#include "cluster/grpc.h"

#if __has_include(<nghttp2/nghttp2.h>)

#include <endian.h>
#include <nghttp2/nghttp2.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cluster/process.h"
#include "common/socket_io.h"

#define PREFIX_BYTES 5u /* before each message: a flag for compression, and the length */
#define WINDOW_BYTES (1 << 30)
#define BUFFER_BYTES ((size_t)256 << 10)
#define SILENCE_MS   10000

struct grpc_channel {
    int fd;
    nghttp2_session *session;
    unsigned in_flight;
    bool failed;
    grpc_call *calls;
    unsigned char buffer[BUFFER_BYTES];
};

/* ---- the callbacks of libnghttp2 -------------------------------------------------------- */

/** A request takes several calls of this only if the server's window is used up. */
static ssize_t give_request(nghttp2_session *, int32_t, uint8_t *out, size_t space, uint32_t *flags,
                            nghttp2_data_source *source, void *)
{
    grpc_call *call = source->ptr;
    const uint32_t len = htobe32((uint32_t)call->request.len);
    unsigned char all[PREFIX_BYTES + PROTOBUF_BYTES_MAX];
    size_t left = PREFIX_BYTES + call->request.len - call->sent;
    size_t n = left < space ? left : space;
    all[0] = 0;
    memcpy(all + 1, &len, sizeof len);
    memcpy(all + PREFIX_BYTES, call->request.bytes, call->request.len);
    memcpy(out, all + call->sent, n);
    call->sent += n;
    if (n == left)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)n;
}

static int take_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                       size_t, const uint8_t *value, size_t, uint8_t, void *)
{
    grpc_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    if (strcmp((const char *)name, "grpc-status") == 0)
        call->is_ok = strcmp((const char *)value, "0") == 0;
    else if (strcmp((const char *)name, "grpc-message") == 0)
        snprintf(call->error, sizeof call->error, "%s", (const char *)value);
    return 0;
}

static int take_data(nghttp2_session *session, uint8_t, int32_t stream, const uint8_t *data,
                     size_t len, void *user)
{
    grpc_channel *ch = user;
    grpc_call *call = nghttp2_session_get_stream_user_data(session, stream);
    if (call->got + len > call->capacity) {
        unsigned char *in = realloc(call->in, 2 * (call->got + len));
        if (in == NULL)
            return NGHTTP2_ERR_CALLBACK_FAILURE;
        if (call->capacity == 0) {
            call->next = ch->calls;
            ch->calls = call;
        }
        call->in = in;
        call->capacity = 2 * (call->got + len);
    }
    memcpy(call->in + call->got, data, len);
    call->got += len;
    return 0;
}

static int end_call(nghttp2_session *session, int32_t stream, uint32_t, void *user)
{
    grpc_channel *ch = user;
    grpc_call *call = nghttp2_session_get_stream_user_data(session, stream);
    if (call->is_ok && call->got >= PREFIX_BYTES)
        call->answer = (kv_slice){call->in + PREFIX_BYTES, call->got - PREFIX_BYTES};
    else if (call->error[0] == '\0')
        strcpy(call->error, "the call has ended without an answer");
    ch->in_flight--;
    if (call->done != NULL)
        call->done(call);
    return 0;
}

/* ---- the channel ------------------------------------------------------------------------ */

bool grpc_is_available(void)
{
    return true;
}

static bool begin_session(grpc_channel *ch)
{
    const nghttp2_settings_entry window = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES};
    nghttp2_session_callbacks *callbacks;
    if (nghttp2_session_callbacks_new(&callbacks) != 0)
        return false;
    nghttp2_session_callbacks_set_on_header_callback(callbacks, take_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, take_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, end_call);
    int err = nghttp2_session_client_new(&ch->session, callbacks, ch);
    nghttp2_session_callbacks_del(callbacks);
    return err == 0 && nghttp2_submit_settings(ch->session, 0, &window, 1) == 0 &&
           nghttp2_session_set_local_window_size(ch->session, 0, 0, WINDOW_BYTES) == 0;
}

grpc_channel *grpc_connect(unsigned port)
{
    grpc_channel *ch = calloc(1, sizeof *ch);
    if (ch == NULL)
        return NULL;
    ch->fd = process_connect(port);
    if (ch->fd >= 0 && begin_session(ch))
        return ch;
    grpc_close(ch);
    return NULL;
}

void grpc_close(grpc_channel *ch)
{
    if (ch == NULL)
        return;
    nghttp2_session_del(ch->session);
    for (grpc_call *call = ch->calls; call != NULL; call = call->next) {
        free(call->in);
        call->in = NULL;
        call->capacity = 0;
    }
    if (ch->fd >= 0)
        close(ch->fd);
    free(ch);
}

/** libnghttp2 copies both strings, and changes neither. */
static nghttp2_nv header(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

void grpc_begin(grpc_channel *ch, grpc_call *call, const char *method, unsigned timeout_ms)
{
    char timeout[16];
    snprintf(timeout, sizeof timeout, "%um", timeout_ms);
    const nghttp2_nv headers[] = {header(":method", "POST"),
                                  header(":scheme", "http"),
                                  header(":path", method),
                                  header(":authority", "127.0.0.1"),
                                  header("content-type", "application/grpc"),
                                  header("te", "trailers"),
                                  header("grpc-timeout", timeout)};
    const size_t count = sizeof headers / sizeof *headers - (timeout_ms == 0);
    const nghttp2_data_provider body = {.source.ptr = call, .read_callback = give_request};
    call->answer = (kv_slice){NULL, 0};
    call->error[0] = '\0';
    call->is_ok = false;
    call->sent = call->got = 0;
    ch->in_flight++;
    ch->failed |= nghttp2_submit_request(ch->session, NULL, headers, count, &body, call) < 0;
}

static bool send_queued(grpc_channel *ch)
{
    const uint8_t *frame;
    size_t len = 0;
    ssize_t n;
    while ((n = nghttp2_session_mem_send(ch->session, &frame)) > 0) {
        if (len + (size_t)n > sizeof ch->buffer) {
            if (!transfer_send(ch->fd, ch->buffer, len))
                return false;
            len = 0;
        }
        memcpy(ch->buffer + len, frame, (size_t)n);
        len += (size_t)n;
    }
    return n == 0 && transfer_send(ch->fd, ch->buffer, len);
}

static bool receive(grpc_channel *ch)
{
    struct pollfd p = {.fd = ch->fd, .events = POLLIN};
    ssize_t n = poll(&p, 1, SILENCE_MS) > 0 ? recv(ch->fd, ch->buffer, sizeof ch->buffer, 0) : 0;
    return n > 0 && nghttp2_session_mem_recv(ch->session, ch->buffer, (size_t)n) == n;
}

bool grpc_turn(grpc_channel *ch)
{
    if (!ch->failed && ch->in_flight > 0 && !(send_queued(ch) && receive(ch)))
        ch->failed = true;
    return !ch->failed && ch->in_flight > 0;
}

bool grpc_has_failed(const grpc_channel *ch)
{
    return ch->failed;
}

#else

bool grpc_is_available(void)
{
    return false;
}

grpc_channel *grpc_connect(unsigned)
{
    return NULL;
}

void grpc_close(grpc_channel *)
{
}

void grpc_begin(grpc_channel *, grpc_call *, const char *, unsigned)
{
}

bool grpc_turn(grpc_channel *)
{
    return false;
}

bool grpc_has_failed(const grpc_channel *)
{
    return true;
}

#endif
