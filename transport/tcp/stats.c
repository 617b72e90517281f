/*
 * Counters, and lines for the store's log; see tcp.h.
 */
#include "struct_size.h"
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#define LINE_MAX_LEN  1024
#define VALUE_MAX_LEN 320
#define QUIET_NS      KVI_TCP_MS(10000) /* least time between two log lines of one kind */

#define FIELD(name) offsetof(kv_tcp_statistics, name)

static const size_t field_of[KVI_TCP_COUNTERS] = {
    [KVI_TCP_MESSAGES_SENT] = FIELD(messages_sent),
    [KVI_TCP_BYTES_SENT] = FIELD(bytes_sent),
    [KVI_TCP_MESSAGES_RECEIVED] = FIELD(messages_received),
    [KVI_TCP_BYTES_RECEIVED] = FIELD(bytes_received),
    [KVI_TCP_WRITES] = FIELD(writes),
    [KVI_TCP_READS] = FIELD(reads),
    [KVI_TCP_CONNECTED] = FIELD(connected),
    [KVI_TCP_ACCEPTED] = FIELD(accepted),
    [KVI_TCP_REFUSED_BUSY] = FIELD(refused_busy),
    [KVI_TCP_REFUSED_UNREACHABLE] = FIELD(refused_unreachable),
    [KVI_TCP_LOST] = FIELD(lost),
    [KVI_TCP_FAILED_CONNECT] = FIELD(failed_connect),
    [KVI_TCP_FAILED_RESOLVE] = FIELD(failed_resolve),
    [KVI_TCP_FAILED_HANDSHAKE] = FIELD(failed_handshake),
    [KVI_TCP_FAILED_FRAME] = FIELD(failed_frame),
    [KVI_TCP_FAILED_SLOW] = FIELD(failed_slow),
    [KVI_TCP_FAILED_RESET] = FIELD(failed_reset),
    [KVI_TCP_REFUSED_CONNECTIONS] = FIELD(refused_connections),
    [KVI_TCP_HELD_BACK] = FIELD(held_back),
    [KVI_TCP_CONNECTIONS] = FIELD(connections),
    [KVI_TCP_WAITING_BYTES] = FIELD(waiting_bytes),
};

/* Only one thread writes, so a counter needs no atomic read-modify-write instruction. */
static void set(kv_tcp *t, enum kvi_tcp_counter what, uint64_t value)
{
    atomic_store_explicit(&t->count[what], value, memory_order_relaxed);
}

static uint64_t get(const kv_tcp *t, enum kvi_tcp_counter what)
{
    return atomic_load_explicit(&t->count[what], memory_order_relaxed);
}

void kvi_tcp_count(kv_tcp *t, enum kvi_tcp_counter what, uint64_t n)
{
    set(t, what, get(t, what) + n);
}

void kvi_tcp_uncount(kv_tcp *t, enum kvi_tcp_counter what, uint64_t n)
{
    set(t, what, get(t, what) - n);
}

int kv_tcp_stats(const kv_tcp *tcp, kv_tcp_statistics *stats)
{
    if (!tcp || !stats)
        return kv_fail(KV_EINVAL, tcp ? "stats is NULL" : "tcp is NULL");
    if (kvi_transport_struct_check("kv_tcp_statistics", stats, sizeof *stats) != KV_OK)
        return KV_EINVAL;
    for (unsigned i = 0; i < KVI_TCP_COUNTERS; i++) {
        uint64_t value = get(tcp, i);

        memcpy((char *)stats + field_of[i], &value, sizeof value);
    }
    return KV_OK;
}

/* --- log lines ---------------------------------------------------------------------------- */

/* A line under construction. Text that does not fit is omitted. */
struct line {
    char text[LINE_MAX_LEN];
    size_t len;
};

static void put(struct line *l, char c)
{
    if (l->len < sizeof l->text - 1)
        l->text[l->len++] = c;
}

static void put_text(struct line *l, const char *text)
{
    while (*text)
        put(l, *text++);
}

static bool is_control(char c)
{
    return (unsigned char)c < ' ' || c == 0x7f;
}

static bool is_plain(const char *text)
{
    if (!*text)
        return false;
    for (; *text; text++)
        if (is_control(*text) || strchr(" \"=\\", *text))
            return false;
    return true;
}

/* Writes a value in the format that kv_log_fn defines. */
static void put_field(struct line *l, const char *name, const char *value)
{
    bool plain = is_plain(value);

    put(l, ' ');
    put_text(l, name);
    put_text(l, plain ? "=" : "=\"");
    for (size_t i = 0; value[i] && i < VALUE_MAX_LEN; i++) {
        if (value[i] == '"' || value[i] == '\\')
            put(l, '\\');
        if (is_control(value[i]))
            put(l, '?');
        else
            put(l, value[i]);
    }
    if (!plain)
        put(l, '"');
}

static void put_fields(struct line *l, const char *event, va_list fields)
{
    const char *name;

    l->len = 0;
    put_text(l, event);
    while ((name = va_arg(fields, const char *)) != NULL)
        put_field(l, name, va_arg(fields, const char *));
}

static void put_number(struct line *l, const char *name, uint64_t number)
{
    char text[24];

    (void)snprintf(text, sizeof text, "%llu", (unsigned long long)number);
    put_field(l, name, text);
}

static void log_line(const kv_tcp *t, int level, struct line *l)
{
    l->text[l->len] = '\0';
    t->log(t->log_user, level, l->text);
}

void kvi_tcp_log(kv_tcp *t, int level, const char *event, ...)
{
    struct line l;
    va_list fields;

    if (!t->log)
        return;
    va_start(fields, event);
    put_fields(&l, event, fields);
    va_end(fields);
    log_line(t, level, &l);
}

void kvi_tcp_note(kv_tcp *t, enum kvi_tcp_counter what, int level, const char *event, ...)
{
    struct kvi_tcp_note *note = &t->notes[what];
    struct line l;
    va_list fields;

    kvi_tcp_count(t, what, 1);
    note->unlogged++;
    if (!t->log || t->now < note->next_ns)
        return;
    va_start(fields, event);
    put_fields(&l, event, fields);
    va_end(fields);
    put_number(&l, "count", note->unlogged);
    put_number(&l, "total", get(t, what));
    log_line(t, level, &l);
    note->unlogged = 0;
    note->next_ns = t->now + QUIET_NS;
}

int kvi_tcp_fail(int err, const char *fmt, ...)
{
    char detail[512]; /* kv_fail() truncates to this length */
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(detail, sizeof detail, fmt, args);
    va_end(args);
    return kv_fail(err, detail);
}

#endif
