/* Describes operations that contradict each other, for the message of a failed test. */
#include <stdarg.h>
#include <stdio.h>

#include "sim/sim_history.h"
#include "system/base/error.h"

#define LINES_MAX 32u
#define LINE_MAX  160u

static int print(kvi_buf *out, const char *format, ...) KVI_PRINTF(2, 3);

static int print(kvi_buf *out, const char *format, ...)
{
    char line[LINE_MAX];
    va_list args;
    int len;

    va_start(args, format);
    len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    return kvi_buf_append(out, line, kvi_min_size((size_t)len, sizeof line - 1));
}

int kvi_history_quote(kvi_buf *out, const uint8_t *bytes, size_t kept, size_t len)
{
    int err = print(out, "\"");

    for (size_t i = 0; i < kept && !err; i++) {
        bool plain = bytes[i] >= ' ' && bytes[i] <= '~' && bytes[i] != '"' && bytes[i] != '\\';

        err = print(out, plain ? "%c" : "\\x%02x", bytes[i]);
    }
    if (!err)
        err = print(out, "\"");
    if (!err && kept < len)
        err = print(out, "... (%zu bytes)", len);
    return err;
}

static int quote_text(kvi_buf *out, const kvi_history_text *text)
{
    return kvi_history_quote(out, text->head, text->kept, text->len);
}

/** Prints which of `ops` returned the context that `op` was given. */
static int print_given(kv_history *h, const kvi_history_op *op, const kvi_order_op *ops,
                       uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (h->ops[ops[i].source - 1].answer == op->given)
            return print(&h->message, " if not written since #%u", ops[i].source);
    return print(&h->message, " if not written since an earlier operation");
}

static int print_request(kv_history *h, const kvi_history_op *op, const kvi_order_op *ops,
                         uint32_t count)
{
    static const char *const calls[] = {[KV_REQUEST_GET] = "get",
                                        [KV_REQUEST_PUT] = "put ",
                                        [KV_REQUEST_DELETE] = "delete",
                                        [KV_REQUEST_ADD] = "add "};
    static const char *const conditions[] = {
        [KV_ALWAYS] = "", [KV_IF_ABSENT] = " if absent", [KV_IF_PRESENT] = " if present"};
    int err = print(&h->message, "%s", calls[op->call]);

    if (!err && op->call == KV_REQUEST_PUT)
        err = quote_text(&h->message, op->value);
    if (!err && op->call == KV_REQUEST_ADD)
        err = print(&h->message, "%lld", (long long)op->delta);
    if (!err)
        err = print(&h->message, "%s", conditions[op->condition]);
    return err || !op->given ? err : print_given(h, op, ops, count);
}

static int print_answer(kv_history *h, const kvi_history_op *op)
{
    const char *name = kvi_error_name(op->err); /* has the form "KV_OK: success" */
    bool get = op->call == KV_REQUEST_GET;

    if (op->end == KVI_ORDER_NO_END)
        return print(&h->message, ": no answer");
    if (op->current && !op->found)
        return print(&h->message, ": KV_ECONFLICT with no value");
    if (op->current)
        return print(&h->message, ": KV_ECONFLICT with ") ? KV_ENOMEM
                                                          : quote_text(&h->message, op->found);
    if ((!get && !op->base) || op->unseen)
        return print(&h->message, ": %.*s", (int)strcspn(name, ":"), name);
    if (op->siblings)
        return print(&h->message, ": several values");
    if (!op->value)
        return print(&h->message, ": no value");
    return print(&h->message, ": ") ? KV_ENOMEM : quote_text(&h->message, op->value);
}

static int print_times(kv_history *h, const kvi_history_op *op)
{
    if (op->end == KVI_ORDER_NO_END)
        return print(&h->message, " (from %llu)", (unsigned long long)op->begin);
    return print(&h->message, " (%llu to %llu)", (unsigned long long)op->begin,
                 (unsigned long long)op->end);
}

int kvi_history_describe(kv_history *h, const kvi_history_key *key, const kvi_order_op *ops,
                         uint32_t count)
{
    uint32_t shown = count < LINES_MAX ? count : LINES_MAX;
    int err;

    kvi_buf_clear(&h->message);
    err = print(&h->message, "key ");
    if (!err)
        err = kvi_history_quote(&h->message, key->bytes,
                                kvi_min_size(key->len, KVI_HISTORY_TEXT_KEPT), key->len);
    if (!err)
        err = print(&h->message, " is not linearizable, because no order explains these answers:");
    for (uint32_t i = 0; i < shown && !err; i++) {
        const kvi_history_op *op = &h->ops[ops[i].source - 1];

        err = print(&h->message, "\n#%u ", ops[i].source);
        if (!err)
            err = print_request(h, op, ops, count);
        if (!err)
            err = print_answer(h, op);
        if (!err)
            err = print_times(h, op);
    }
    if (!err && shown < count)
        err = print(&h->message, "\nand %u more", count - shown);
    return err ? err : kvi_buf_append(&h->message, "", 1);
}
