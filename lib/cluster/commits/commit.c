/*
 * Commits in memory; see the header for the contract.
 */
#include "cluster/commits/commit.h"

#include "system/base/error.h"

int kvi_commit_take(kvi_budget *budget, kvi_buf *bytes, kvi_commit **out)
{
    kvi_commit made = {.refs = 1, .bytes = *bytes, .budget = budget}, *c = NULL;
    int err = kvi_commit_decode(kvi_buf_slice(bytes), &made.summary, &made.entries);

    kvi_buf_init(bytes, made.bytes.mem);
    if (!err)
        err = kvi_commit_check_entries(made.entries, &made.op_count);
    if (!err && !(c = kvi_mem_dup(made.bytes.mem, &made, sizeof made)))
        err = kvi_error_set(KV_ENOMEM, "cannot allocate memory for a commit");
    if (!c) {
        kvi_buf_deinit(&made.bytes);
        return err;
    }
    kvi_list_init(&c->link);
    kvi_budget_charge_reclaiming(budget, KVI_BUDGET_WORK, sizeof *c + c->bytes.cap);
    *out = c;
    return KV_OK;
}

int kvi_commit_new(const kvi_mem *mem, kvi_budget *budget, kvi_slice bytes, kvi_commit **out)
{
    kvi_buf copy;
    int err;

    kvi_buf_init(&copy, mem);
    err = kvi_buf_set(&copy, bytes.data, bytes.len);
    return err ? err : kvi_commit_take(budget, &copy, out);
}

int kvi_commit_new_empty(const kvi_mem *mem, kvi_budget *budget, const kvi_commit_summary *s,
                         kvi_commit **out)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, mem);
    err = kvi_commit_summary_append(&bytes, s);
    return err ? err : kvi_commit_take(budget, &bytes, out);
}

void kvi_commit_hold(kvi_commit **held, kvi_commit *c)
{
    kvi_commit *old = *held;
    const kvi_mem *mem;

    if (c)
        c->refs++;
    *held = c;
    if (!old || --old->refs > 0)
        return;
    mem = old->bytes.mem;
    kvi_budget_release(old->budget, KVI_BUDGET_WORK, sizeof *old + old->bytes.cap);
    kvi_buf_deinit(&old->bytes);
    kvi_mem_free(mem, old);
}

size_t kvi_commit_find_slot(kvi_slice slots, uint64_t node)
{
    size_t at = 0;

    while (at < slots.len && kvi_get_u64(kvi_slice_bytes(slots) + at) != node)
        at += KVI_COMMIT_SLOT_LEN;
    return at;
}

uint64_t kvi_commit_slot(kvi_slice slots, uint64_t node)
{
    size_t at = kvi_commit_find_slot(slots, node);

    return at < slots.len ? kvi_get_u64(kvi_slice_bytes(slots) + at + 8) : 0;
}

/* --- intervals of expiries -------------------------------------------------------------------- */

static int64_t first_of(const uint8_t *spans, size_t i)
{
    return (int64_t)kvi_get_u64(spans + i * KVI_COMMIT_SPAN_LEN);
}

static int64_t last_of(const uint8_t *spans, size_t i)
{
    return (int64_t)kvi_get_u64(spans + i * KVI_COMMIT_SPAN_LEN + 8);
}

void kvi_expiries_init(kvi_expiries *x, kvi_slice previous, int64_t time_ms)
{
    const uint8_t *spans = kvi_slice_bytes(previous);

    x->count = 0;
    for (size_t i = 0; i < previous.len / KVI_COMMIT_SPAN_LEN; i++)
        if (last_of(spans, i) > time_ms)
            memcpy(x->bytes + x->count++ * KVI_COMMIT_SPAN_LEN, spans + i * KVI_COMMIT_SPAN_LEN,
                   KVI_COMMIT_SPAN_LEN);
}

static void merge_closest(kvi_expiries *x)
{
    size_t best = 0;
    uint8_t *last;

    for (size_t i = 1; i + 1 < x->count; i++)
        if (first_of(x->bytes, i + 1) - last_of(x->bytes, i) <
            first_of(x->bytes, best + 1) - last_of(x->bytes, best))
            best = i;
    /* Merge the two intervals by removing the end of the first and the start of the second, which
     * are adjacent in the array. */
    last = x->bytes + best * KVI_COMMIT_SPAN_LEN + 8;
    x->count--;
    memmove(last, last + KVI_COMMIT_SPAN_LEN, (x->count - best) * KVI_COMMIT_SPAN_LEN - 8);
}

void kvi_expiries_add(kvi_expiries *x, int64_t expires_ms)
{
    size_t i = x->count;
    uint8_t *span;

    while (i > 0 && first_of(x->bytes, i - 1) > expires_ms)
        i--;
    if (i > 0 && last_of(x->bytes, i - 1) >= expires_ms)
        return;
    span = x->bytes + i * KVI_COMMIT_SPAN_LEN;
    memmove(span + KVI_COMMIT_SPAN_LEN, span, (x->count - i) * KVI_COMMIT_SPAN_LEN);
    kvi_put_u64(span, (uint64_t)expires_ms);
    kvi_put_u64(span + 8, (uint64_t)expires_ms);
    if (++x->count > KVI_COMMIT_SPANS_MAX)
        merge_closest(x);
}

int64_t kvi_commit_outdated_ms(const kvi_commit_summary *s, int64_t slack_ms)
{
    const uint8_t *spans = kvi_slice_bytes(s->expiries);

    if (s->expiries.len == 0)
        return INT64_MAX;
    if (first_of(spans, 0) > s->time_ms)
        return first_of(spans, 0);
    return s->time_ms + slack_ms < last_of(spans, 0) ? s->time_ms + slack_ms : last_of(spans, 0);
}
