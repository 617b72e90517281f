/*
 * Makes the delta (delta_format.h) that turns one ring document, the base, into a new one; see
 * ring.h for the contract.
 *
 * A document with a plan in progress contains a second document, the plan's target. The new
 * document and its target are encoded separately, each as the difference to a *source*. The source
 * is either the base or the base's target, whichever the encoded part was made from. Members are
 * matched by their node ids.
 */
#include <string.h>

#include "cluster/ring/delta_format.h"
#include "cluster/ring/ring_format.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/bytes.h"

#define COPY_MIN 8u /* shortest match; fewer bytes are cheaper as a literal */

typedef struct writer {
    kvi_buf *out;
    int err;
    const uint8_t *base, *next; /* the old and the new ring document, encoded */
    size_t done; /* number of bytes of `next` that the delta's instructions already produce */
    /* The pending COPY, which may still grow: copy_len bytes of `next` at copy_at equal those of
     * `base` at copy_from. */
    size_t copy_at, copy_from, copy_len;
} writer;

/* A ring document or the target ring of its plan, and a position in the encoded bytes that contain
 * that ring. */
typedef struct part {
    const kvi_ring *ring;
    uint32_t format;
    size_t at;
} part;

static void put_number(writer *w, uint64_t number)
{
    uint8_t bytes[KVI_VARINT64_MAX];

    if (!w->err)
        w->err = kvi_buf_append(w->out, bytes, (size_t)(kvi_put_varint(bytes, number) - bytes));
}

static void put_literal_until(writer *w, size_t end)
{
    if (end == w->done)
        return;
    put_number(w, KVI_DELTA_LITERAL);
    put_number(w, end - w->done);
    if (!w->err)
        w->err = kvi_buf_append(w->out, w->next + w->done, end - w->done);
    w->done = end;
}

static void end_copy(writer *w)
{
    if (w->copy_len >= COPY_MIN) {
        put_literal_until(w, w->copy_at);
        put_number(w, KVI_DELTA_COPY);
        put_number(w, w->copy_from);
        put_number(w, w->copy_len);
        w->done += w->copy_len;
    }
    w->copy_len = 0;
}

/* Compares the next len bytes of `next` with those of `source`, extends or begins COPY instructions
 * for the equal bytes, and advances the positions of `next` and `source`. */
static void match(writer *w, part *next, size_t len, part *source, size_t source_len)
{
    for (size_t i = 0; i < len && i < source_len; i++) {
        size_t at = next->at + i, from = source->at + i;

        if (w->next[at] != w->base[from])
            continue;
        if (at != w->copy_at + w->copy_len || from != w->copy_from + w->copy_len) {
            end_copy(w);
            w->copy_at = at;
            w->copy_from = from;
        }
        w->copy_len++;
    }
    next->at += len;
    source->at += source_len;
}

static size_t member_len(const part *p, uint32_t i)
{
    return kvi_ring_member_len(&p->ring->members[i], p->format);
}

static void match_members(writer *w, part *next, part *source)
{
    uint32_t k = 0, count = source->ring->member_count;

    for (uint32_t i = 0; i < next->ring->member_count; i++) {
        uint64_t node_id = next->ring->members[i].node_id;

        while (k < count && source->ring->members[k].node_id < node_id)
            source->at += member_len(source, k++);
        if (k < count && source->ring->members[k].node_id == node_id)
            match(w, next, member_len(next, i), source, member_len(source, k++));
        else
            next->at += member_len(next, i);
    }
    while (k < count)
        source->at += member_len(source, k++);
}

/* Writes each run of consecutive members that `source` and `next` share. Sets index[i] to the index
 * in `next` of member i of `source`. */
static void put_runs(writer *w, const kvi_ring *next, const kvi_ring *source, uint16_t *index)
{
    for (uint32_t from = 0; from < source->member_count;) {
        bool found;
        uint32_t to = kvi_ring_find(next, source->members[from].node_id, &found), count = 0;

        for (; from + count < source->member_count && to + count < next->member_count &&
               source->members[from + count].node_id == next->members[to + count].node_id;
             count++)
            index[from + count] = (uint16_t)(to + count);
        if (found) {
            put_number(w, count);
            put_number(w, from);
            put_number(w, to);
        }
        from += found ? count : 1;
    }
    put_number(w, 0);
}

static void put_owners(writer *w, part *next, const kvi_ring *source, bool is_target)
{
    const kvi_ring *ring = next->ring;
    uint16_t *index = kvi_mem_zalloc(ring->mem, source->member_count, sizeof *index);
    size_t width = kvi_ring_owner_len(ring->member_count);
    uint32_t passed = 0;

    if (!index) {
        w->err = KV_ENOMEM;
        return;
    }
    end_copy(w);
    put_literal_until(w, next->at);
    put_number(w, KVI_DELTA_OWNERS);
    put_number(w, is_target);
    put_number(w, ring->partitions);
    put_number(w, width);
    put_runs(w, ring, source, index);
    for (uint32_t p = 0; p < ring->partitions; p++) {
        if (ring->owners[p] == index[source->owners[p & (source->partitions - 1)]])
            continue;
        put_number(w, p + 1 - passed);
        put_number(w, ring->owners[p]);
        passed = p + 1;
    }
    put_number(w, 0);
    kvi_mem_free(ring->mem, index);
    w->done = next->at += ring->partitions * width;
}

static void put_part(writer *w, const kvi_ring *ring, const kvi_ring *base, bool from_target)
{
    const kvi_ring *from = from_target ? base->target : base;
    part next = {ring, kvi_ring_format(ring), w->done};
    part source = {from, kvi_ring_format(from), from_target ? kvi_ring_target_offset(base) : 0};

    match(w, &next, kvi_ring_head_len(ring), &source, kvi_ring_head_len(from));
    match_members(w, &next, &source);
    match(w, &next, kvi_ring_spaces_len(ring), &source, kvi_ring_spaces_len(from));
    put_owners(w, &next, from, from_target);
}

int kvi_ring_delta(const kvi_ring *base, const kvi_ring *next, kvi_buf *out)
{
    writer w = {.out = out};
    kvi_buf before, after;

    kvi_buf_init(&before, next->mem);
    kvi_buf_init(&after, next->mem);
    kvi_buf_clear(out);
    w.err = kvi_ring_encode(base, &before);
    if (!w.err)
        w.err = kvi_ring_encode(next, &after);
    w.base = before.data;
    w.next = after.data;
    if (!w.err)
        put_part(&w, next, base, base->turned && !next->target);
    if (!w.err && next->target)
        put_part(&w, next->target, base, base->target != NULL);
    if (!w.err)
        put_literal_until(&w, after.len);
    kvi_buf_deinit(&before);
    kvi_buf_deinit(&after);
    return w.err;
}
