/*
 * Fuzzes the decoding of envelopes, of their messages, and of fragmented envelopes.
 *
 *   input = count u8, messages. They are put after a valid header. The whole input is also decoded
 *   as an envelope.
 *
 * There must be no crash, no read outside of the input, and no error but KV_ECORRUPT or KV_EFORMAT.
 * An accepted message encodes to the same bytes, and its lists can be read.
 */
#include <stdlib.h>
#include <string.h>

#include "cluster/wire/fragment.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define GATHER_MAX 65536u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void walk_ops(kvi_wire_items items)
{
    kvi_wire_items_iter it;
    kvi_wire_op op;
    uint32_t seen = 0;

    for (kvi_wire_items_begin(&it, items); kvi_wire_ops_next(&it, &op); seen++)
        KVI_ASSERT(op.key.len > 0);
    KVI_ASSERT(seen == items.count);
}

static void walk_objects(kvi_wire_items items)
{
    kvi_wire_items_iter it;
    kvi_wire_object object;
    uint32_t seen = 0;

    for (kvi_wire_items_begin(&it, items); kvi_wire_objects_next(&it, &object); seen++)
        KVI_ASSERT(object.key.len > 0 && object.object.len > 0);
    KVI_ASSERT(seen == items.count);
}

static void walk_items(const kvi_wire_message *m)
{
    kvi_wire_items_iter it;
    uint32_t seen = 0;

    if (m->kind == KVI_WIRE_PREPARE) {
        KVI_ASSERT(m->u.prepare.keys.count == 1 || m->u.prepare.context.len == 0);
        walk_ops(m->u.prepare.keys);
    } else if (m->kind == KVI_WIRE_PREPARED) {
        walk_objects(m->u.prepared.objects);
    } else if (m->kind == KVI_WIRE_APPLY) {
        walk_objects(m->u.apply.items);
    } else if (m->kind == KVI_WIRE_SCAN_ANSWER) {
        kvi_wire_entry entry;

        kvi_wire_items_begin(&it, m->u.scan_answer.items);
        for (; kvi_wire_entries_next(&it, &entry); seen++)
            KVI_ASSERT(entry.key.len > 0 && entry.object.len > 0);
        KVI_ASSERT(seen == m->u.scan_answer.items.count);
    } else if (m->kind == KVI_WIRE_SURVEY_ANSWER) {
        kvi_wire_finding finding;

        kvi_wire_items_begin(&it, m->u.survey_answer.findings);
        for (; kvi_wire_findings_next(&it, &finding); seen++)
            KVI_ASSERT(finding.key.len > 0 || finding.kind == KVI_WIRE_FOUND_MARK);
        KVI_ASSERT(seen == m->u.survey_answer.findings.count);
    } else if (m->kind == KVI_WIRE_TREE) {
        kvi_wire_span span;

        kvi_wire_items_begin(&it, m->u.tree.spans);
        for (; kvi_wire_spans_next(&it, &span); seen++)
            KVI_ASSERT((span.first + span.count - 1) >> span.level == 0);
        KVI_ASSERT(seen == m->u.tree.spans.count);
    } else if (m->kind == KVI_WIRE_PLAN) {
        kvi_wire_step step;

        kvi_wire_items_begin(&it, m->u.plan.steps);
        for (; kvi_wire_steps_next(&it, &step); seen++)
            KVI_ASSERT(step.what > 0);
        KVI_ASSERT(seen == m->u.plan.steps.count);
    } else if (m->kind == KVI_WIRE_DIGESTS_ANSWER) {
        kvi_wire_digest digest;

        kvi_wire_items_begin(&it, m->u.digests_answer.items);
        for (; kvi_wire_digests_next(&it, &digest); seen++)
            KVI_ASSERT(digest.key.len > 0);
        KVI_ASSERT(seen == m->u.digests_answer.items.count);
    } else if (m->kind == KVI_WIRE_COLLECT) {
        kvi_wire_digest digest;

        kvi_wire_items_begin(&it, m->u.collect.items);
        for (; kvi_wire_digests_next(&it, &digest); seen++)
            KVI_ASSERT(digest.key.len > 0);
        KVI_ASSERT(seen == m->u.collect.items.count);
    }
}

static void walk_watch_items(const kvi_wire_message *m)
{
    kvi_wire_items_iter it;
    uint32_t seen = 0;

    if (m->kind == KVI_WIRE_WATCH) {
        kvi_wire_edit edit;

        kvi_wire_items_begin(&it, m->u.watch.edits);
        for (; kvi_wire_edits_next(&it, &edit); seen++)
            KVI_ASSERT(edit.key.len > 0 || edit.kind != KVI_WIRE_EDIT_KEY);
        KVI_ASSERT(seen == m->u.watch.edits.count);
    } else if (m->kind == KVI_WIRE_WATCH_ANSWER) {
        kvi_wire_notice notice;

        kvi_wire_items_begin(&it, m->u.watch_answer.changes);
        for (; kvi_wire_notices_next(&it, &notice); seen++)
            KVI_ASSERT(notice.key.len <= KVI_WIRE_KEY_MAX);
        KVI_ASSERT(seen == m->u.watch_answer.changes.count);
    }
}

/* Requires that encoding the message returns the bytes before the reader's position. */
static void same_again(const kvi_mem *mem, const kvi_wire_message *m, const kvi_wire_reader *r)
{
    kvi_wire_header header = {{0}, 0, 0, 0, 0};
    size_t len = kvi_wire_message_len(m);
    kvi_buf b;
    int err;

    kvi_buf_init(&b, mem);
    err = kvi_wire_begin(&b, &header);
    if (!err)
        err = kvi_wire_add(&b, m);
    KVI_ASSERT(err == KV_OK && len > 0 && b.len == KVI_WIRE_HEADER_LEN + len);
    KVI_ASSERT(memcmp(b.data + KVI_WIRE_HEADER_LEN, r->p - len, len) == 0);
    kvi_buf_deinit(&b);
}

/* Decodes all messages. gather NULL: ignores fragments. */
static void walk(const kvi_mem *mem, kvi_slice envelope, kvi_wire_reassembler *gather)
{
    kvi_wire_header header;
    kvi_wire_reader r;
    kvi_wire_message m;
    kvi_buf whole;
    int err = kvi_wire_open(envelope, &header, &r);

    KVI_ASSERT(err == KV_OK || err == KV_ECORRUPT || err == KV_EFORMAT);
    if (err)
        return;
    kvi_buf_init(&whole, mem);
    while (!(err = kvi_wire_next(&r, &m))) {
        same_again(mem, &m, &r);
        walk_items(&m);
        walk_watch_items(&m);
        if (!gather || m.kind != KVI_WIRE_FRAGMENT)
            continue;
        if (kvi_wire_reassembler_add(gather, &m.u.fragment, 0, &whole) == KV_OK) {
            KVI_ASSERT(whole.len == m.u.fragment.total_len);
            walk(mem, kvi_buf_slice(&whole), NULL);
        }
        KVI_ASSERT(gather->held <= GATHER_MAX);
    }
    KVI_ASSERT(err == KV_ENOTFOUND || err == KV_ECORRUPT);
    KVI_ASSERT(kvi_wire_next(&r, &m) == err);
    kvi_buf_deinit(&whole);
}

/* Puts the input's messages into an envelope, in an exact allocation. Returns NULL if there is no
 * memory. */
static uint8_t *enclose(const kvi_mem *mem, const uint8_t *data, size_t size, size_t *len)
{
    kvi_wire_header header = {{1}, 2, 3, 4, 5};
    uint8_t *exact = NULL;
    kvi_buf b;

    kvi_buf_init(&b, mem);
    if (kvi_wire_begin(&b, &header) == KV_OK && kvi_buf_append(&b, data + 1, size - 1) == KV_OK) {
        kvi_put_u32(b.data + KVI_WIRE_AT_COUNT, data[0]);
        kvi_wire_finish(&b);
        exact = malloc(b.len);
        *len = b.len;
    }
    if (exact)
        memcpy(exact, b.data, b.len);
    kvi_buf_deinit(&b);
    return exact;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    kvi_wire_reassembler_limits limits = {GATHER_MAX, KVI_WIRE_REASSEMBLIES_MAX, 1, NULL};
    kvi_wire_reassembler gather;
    uint8_t *envelope;
    size_t len = 0;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    walk(&mem, kvi_slice_of(data, size), NULL);
    if (size == 0)
        return 0;
    envelope = enclose(&mem, data, size, &len);
    if (!envelope)
        return 0;
    kvi_wire_reassembler_init(&gather, &mem, &limits);
    walk(&mem, kvi_slice_of(envelope, len), &gather);
    kvi_wire_reassembler_deinit(&gather);
    free(envelope);
    return 0;
}
