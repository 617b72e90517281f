/*
 * Makes the next commit; see the header for the contract.
 */
#include "cluster/commits/admission.h"

#include "engine/lsm/condition.h"
#include "system/base/number.h"

#define RECENT_DIVISOR 64u /* recent writes get 1/64 of the memory budget */
#define RECENT_MAX     ((size_t)4 << 20)
/* The bytes of log that a commit takes in addition to its entries. This is about the size of the
 * commit's summary. */
#define SUMMARY_BYTES  256u
#define SPARE_BYTES    1024u /* extra bytes allowed for a put's version and the commit's summary */

/* The outcomes of a request besides KV_OK, KVI_AGAIN and the errors. */
enum { VALIDATE = 100, DELAYED, NEXT_COMMIT };

void kvi_admission_init(kvi_admission *a, const kvi_mem *mem, kvi_budget *budget, kvi_lsm *lsm)
{
    a->lsm = lsm;
    kvi_recent_init(&a->recent, mem, budget,
                    kvi_min_size(budget->limit / RECENT_DIVISOR, RECENT_MAX));
    a->recent.full = true;
    kvi_priority_init(&a->priority, mem);
    kvi_list_init(&a->submissions);
    kvi_buf_init(&a->bytes, mem);
    kvi_buf_init(&a->slots, mem);
    kvi_buf_init(&a->value, mem);
}

void kvi_admission_deinit(kvi_admission *a)
{
    kvi_recent_deinit(&a->recent);
    kvi_priority_deinit(&a->priority);
    kvi_buf_deinit(&a->bytes);
    kvi_buf_deinit(&a->slots);
    kvi_buf_deinit(&a->value);
}

int kvi_admission_begin(kvi_admission *a, const kvi_commit_summary *next)
{
    if (a->recent.full || a->recent_id != next->previous)
        kvi_recent_clear(&a->recent, next->start);
    a->recent_id = next->previous;
    a->summary = *next;
    a->entries = 0;
    a->more = false;
    a->retry_ns = UINT64_MAX;
    kvi_expiries_init(&a->expiries, next->expiries, next->time_ms);
    return kvi_buf_set(&a->slots, next->slots.data, next->slots.len);
}

void kvi_admission_drop_slot(kvi_admission *a, size_t at)
{
    a->slots.len -= KVI_COMMIT_SLOT_LEN;
    memmove(a->slots.data + at, a->slots.data + a->slots.len, KVI_COMMIT_SLOT_LEN);
}

int kvi_admission_finish(kvi_admission *a, kvi_budget *budget, kvi_commit **out)
{
    kvi_commit_summary *s = &a->summary;
    int err;

    s->end = s->start + a->bytes.len + SUMMARY_BYTES;
    s->slots = kvi_buf_slice(&a->slots);
    s->expiries = kvi_slice_of(a->expiries.bytes, a->expiries.count * KVI_COMMIT_SPAN_LEN);
    err = kvi_commit_summary_append(&a->bytes, s);
    if (!err)
        err = kvi_commit_take(budget, &a->bytes, out);
    if (err)
        kvi_admission_abandon(a);
    else
        a->recent_id = s->id;
    return err;
}

void kvi_admission_abandon(kvi_admission *a)
{
    a->recent.full |= a->bytes.len > 0;
    kvi_buf_deinit(&a->bytes);
}

/* --- reading ---------------------------------------------------------------------------------- */

/** A request while it is evaluated. */
typedef struct evaluation {
    kvi_admission *a;
    const kvi_submission *from;
    kvi_commit_request request;
    bool memory_only;
} evaluation;

/** Reads a key, and sees the writes that the commit being built has so far. The caller releases the
 *  value, which stays valid until the next read, or until the commit gets another entry. with_value
 *  is false if only the version is needed. */
static int read_key(evaluation *e, kvi_slice key, bool with_value, kvi_lsm_value *out)
{
    kvi_admission *a = e->a;
    const kvi_lsm_get get = {key, KVI_LSM_SEQ_LATEST, a->summary.time_ms, e->memory_only};
    uint64_t offset = kvi_recent_last_write(&a->recent, key);
    kvi_commit_op op = {.kind = KVI_OP_DELETE};
    kvi_field_reader r;
    int err;

    *out = (kvi_lsm_value){.unpin = NULL};
    if (offset <= a->summary.start) {
        err = kvi_lsm_get_value(a->lsm, &get, with_value ? &a->value : NULL, out);
    } else {
        offset -= a->summary.start;
        r = kvi_field_reader_of(kvi_slice_of(a->bytes.data + offset, a->bytes.len - offset));
        if (!kvi_commit_op_next(&r, &op) || op.kind != KVI_OP_PUT ||
            (op.number != 0 && op.number <= a->summary.time_ms))
            return KV_ENOTFOUND;
        err = kvi_buf_set(&a->value, op.value.data, with_value ? op.value.len : 0);
        *out = (kvi_lsm_value){.data = kvi_buf_slice(&a->value), .expires_ms = op.number};
    }
    if (!err)
        kvi_keyspace_take_version(&out->data, &out->seq);
    return err;
}

/* --- conditions ------------------------------------------------------------------------------- */

static int check_key(evaluation *e, const kvi_commit_op *op)
{
    kvi_lsm_value v;
    int err = read_key(e, op->key, op->kind == KVI_OP_IF_VERSION, &v);
    bool found = !err;

    if (err && err != KV_ENOTFOUND)
        return err;
    if (found)
        kvi_lsm_value_release(&v);
    if (op->kind == KVI_OP_IF_KEYSPACE)
        return found ? KV_OK : kvi_condition_dropped_error();
    if (op->kind != KVI_OP_IF_VERSION)
        return kvi_condition_check(op->kind == KVI_OP_IF_ABSENT ? KV_IF_ABSENT : KV_IF_PRESENT,
                                   found);
    if ((found ? v.seq : 0) == (uint64_t)op->number)
        return KV_OK;
    /* A put that expects a missing key is usually an application's attempt to take a lock, and is
     * retried only much later. So the node that sent the put gets no priority on the key after this
     * conflict. */
    if (op->number != 0)
        kvi_priority_lost(&e->a->priority, e->from->from, op->key, e->from->hold_ns);
    return kvi_condition_context_error();
}

static int check_value(evaluation *e, const kvi_commit_op *op)
{
    kvi_lsm_value v;
    int err = read_key(e, op->key, true, &v);
    bool is_equal = !err && kvi_slice_eq(v.data, op->value);

    if (err && err != KV_ENOTFOUND)
        return err;
    if (!err)
        kvi_lsm_value_release(&v);
    return is_equal ? KV_OK : kvi_error_set(KV_ECONFLICT, "a record was written since it was read");
}

/** Refuses a client's write after its deadline, or if the client has since moved to another member,
 *  and has written a fence key that blocks its earlier writes (channel/channel.h). */
static int check_fence(evaluation *e, const kvi_commit_op *op)
{
    kvi_lsm_value v;
    int err = op->number > e->a->summary.time_ms ? read_key(e, op->key, false, &v) : KV_OK;

    if (err)
        return err == KV_ENOTFOUND ? KV_OK : err;
    return kvi_error_set(KV_EUNAVAILABLE, "the write of the client has come too late");
}

static int check_range(evaluation *e, const kvi_commit_op *op)
{
    kvi_admission *a = e->a;
    uint64_t base = e->request.base - kvi_commit_position(a->summary.era, 0);
    enum kvi_recent_found found;
    kvi_slice key;

    if (base < a->recent.since || base > a->summary.start)
        return VALIDATE;
    found = kvi_recent_find_change(&a->recent, op->key, op->value, base, a->summary.time_ms, &key);
    if (found == KVI_RECENT_UNCHANGED)
        return KV_OK;
    kvi_priority_lost(&a->priority, e->from->from, key, e->from->hold_ns);
    return found == KVI_RECENT_CHANGED ? kvi_condition_changed_error() : VALIDATE;
}

/** Checks the conditions of a request, and the disk space for its writes. */
static int check(evaluation *e)
{
    kvi_field_reader r = kvi_field_reader_of(e->request.ops);
    size_t puts = 0, deletes = 0;
    bool needed = false, unsure = false;
    kvi_commit_op op;
    int err = KV_OK;

    while (!err && kvi_commit_op_next(&r, &op)) {
        if (op.kind == KVI_OP_DELETE || op.kind == KVI_OP_DELETE_RANGE)
            deletes++;
        else if (op.kind <= KVI_OP_TOUCH)
            puts++;
        else if (op.kind == KVI_OP_NEEDED)
            needed = true;
        else if (op.kind > KVI_OP_NEEDED)
            err = op.kind == KVI_OP_IF_VALUE ? check_value(e, &op) : check_fence(e, &op);
        else if (op.kind == KVI_OP_IF_BEFORE)
            err = op.number > e->a->summary.time_ms ? KV_OK : kvi_condition_expired_error();
        else
            err = op.kind == KVI_OP_IF_UNCHANGED ? check_range(e, &op) : check_key(e, &op);
        unsure |= err == VALIDATE;
        err = err == VALIDATE ? KV_OK : err; /* go on: a later range may show a definite conflict */
    }
    if (err || unsure)
        return err ? err : VALIDATE;
    if (e->a->full && puts > 0 && deletes <= puts && !needed)
        return kvi_error_set(KV_ENOSPC, "%s", e->a->full);
    return KV_OK;
}

/* --- writes ----------------------------------------------------------------------------------- */

static int append_write(kvi_admission *a, kvi_commit_op op)
{
    uint64_t position = kvi_commit_position(a->summary.era, a->summary.start + a->bytes.len);

    op.number = op.kind == KVI_OP_PUT ? kvi_lsm_expiry_from(op.number, a->summary.time_ms) : 0;
    return kvi_commit_op_append(&a->bytes, &op, op.kind == KVI_OP_PUT ? position : 0);
}

/** Converts an addition, or a touch (a renewal of the TTL), into a put, and appends that put. */
static int append_update(evaluation *e, const kvi_commit_op *op)
{
    kvi_commit_op put = {KVI_OP_PUT, op->number, op->key, {NULL, 0}};
    kvi_number sum;
    kvi_lsm_value v;
    int err = read_key(e, op->key, true, &v);
    bool found = !err;

    if (err && err != KV_ENOTFOUND)
        return err;
    if (op->kind == KVI_OP_ADD) {
        err = kvi_number_add(found ? &v.data : NULL, (int64_t)kvi_get_u64(op->value.data), &sum);
        put.value = err ? put.value : kvi_number_text(&sum);
        put.number = found ? v.expires_ms : op->number;
    } else {
        err = found ? KV_OK : kvi_condition_touch_error();
        put.value = v.data;
    }
    if (!err && e->a->entries > 0 && e->a->bytes.len + put.value.len > KVI_COMMIT_USUAL_BYTES)
        err = NEXT_COMMIT;
    if (!err)
        err = append_write(e->a, put);
    if (found)
        kvi_lsm_value_release(&v);
    return err;
}

static int append_writes(evaluation *e)
{
    kvi_field_reader r = kvi_field_reader_of(e->request.ops);
    kvi_commit_op op;
    int err = KV_OK;

    while (!err && kvi_commit_op_next(&r, &op))
        if (op.kind <= KVI_OP_TOUCH)
            err = op.kind < KVI_OP_ADD ? append_write(e->a, op) : append_update(e, &op);
    return err;
}

/** Adds the commit's operations, from byte offset `at` on, to the set of recent writes, and records
 *  their expiry times. */
static void note_writes(kvi_admission *a, size_t at)
{
    kvi_field_reader r = kvi_field_reader_of(kvi_slice_of(a->bytes.data + at, a->bytes.len - at));
    kvi_commit_op op;

    while (kvi_commit_op_next(&r, &op)) {
        kvi_recent_add(&a->recent, &op, a->summary.start + at);
        if (op.number > a->summary.time_ms)
            kvi_expiries_add(&a->expiries, op.number);
        at = a->bytes.len - kvi_field_left(&r);
    }
}

/* --- entries ---------------------------------------------------------------------------------- */

static int set_slot(kvi_admission *a, uint64_t node, uint64_t value)
{
    size_t at = kvi_commit_find_slot(kvi_buf_slice(&a->slots), node);
    int err = at < a->slots.len ? KV_OK : kvi_buf_reserve(&a->slots, KVI_COMMIT_SLOT_LEN);

    if (err)
        return err;
    a->slots.len = kvi_max_size(a->slots.len, at + KVI_COMMIT_SLOT_LEN);
    kvi_put_u64(a->slots.data + at, node);
    kvi_put_u64(a->slots.data + at + 8, value);
    return KV_OK;
}

/** Completes the entry that begins at `at`. If the request is sent back to its origin for
 *  validation, the later requests of that origin must wait. Each origin has a slot, and a request
 *  is admitted only if that slot holds the id of the request's predecessor. So to make them wait,
 *  the slot is set to a value that no request names as its predecessor. */
static int end_entry(evaluation *e, size_t at, int outcome)
{
    kvi_admission *a = e->a;
    int err = KV_OK;

    if (outcome) {
        a->bytes.len = at + KVI_ENTRY_HEAD_LEN;
        if (outcome < 0)
            err = kvi_buf_append(&a->bytes, kvi_error_detail(), strlen(kvi_error_detail()));
    } else {
        note_writes(a, at + KVI_ENTRY_HEAD_LEN);
        kvi_priority_won(&a->priority, e->from->from, e->request.ops);
    }
    kvi_put_u64(a->bytes.data + at, e->request.id);
    a->bytes.data[at + 8] = outcome == VALIDATE ? KVI_ENTRY_VALIDATE : (uint8_t)-outcome;
    kvi_put_u32(a->bytes.data + at + 9, (uint32_t)(a->bytes.len - at - KVI_ENTRY_HEAD_LEN));
    a->entries++;
    return err ? err
               : set_slot(a, e->from->from,
                          outcome == VALIDATE ? kvi_mix64(a->summary.id + at) : e->request.id);
}

/** Appends a request's entry to the commit that is being built. Returns KV_OK or KV_ENOMEM.
 *  DELAYED, NEXT_COMMIT and KVI_AGAIN mean that the request must be tried again. */
static int admit(evaluation *e)
{
    kvi_admission *a = e->a;
    size_t at = a->bytes.len;
    uint64_t until_ns;
    int outcome;

    if (a->recent.full || (a->entries > 0 && at + e->request.ops.len > KVI_COMMIT_USUAL_BYTES))
        return NEXT_COMMIT;
    outcome = check(e);
    kvi_priority_shorten(&a->priority, e->from->hold_ns);
    until_ns =
        outcome ? 0 : kvi_priority_delay(&a->priority, e->from->from, e->request.ops, a->now_ns);
    if (until_ns > 0) {
        a->retry_ns = kvi_min_u64(a->retry_ns, until_ns);
        return DELAYED;
    }
    if (outcome == KVI_AGAIN)
        return outcome;
    /* Reserve some spare bytes. Otherwise the buffer could double for the last few bytes of a large
     * commit, which would waste memory. */
    if (kvi_buf_reserve(&a->bytes, KVI_ENTRY_HEAD_LEN + e->request.ops.len + SPARE_BYTES) != KV_OK)
        return KV_ENOMEM;
    a->bytes.len += KVI_ENTRY_HEAD_LEN;
    if (!outcome)
        outcome = append_writes(e);
    if (outcome != KVI_AGAIN && outcome != NEXT_COMMIT)
        return end_entry(e, at, outcome);
    a->bytes.len = at;
    return outcome;
}

/** Admits the requests of a submission in order. A request is admitted only if its predecessor is
 *  the last admitted request of its origin, whose id the origin's slot records. Any other request
 *  either is a duplicate, or has arrived before its predecessor. */
static int admit_submission(kvi_admission *a, kvi_submission *s, bool memory_only)
{
    evaluation e = {.a = a, .from = s, .memory_only = memory_only};
    kvi_field_reader r = kvi_field_reader_of(s->rest);

    for (uint64_t after = s->after; kvi_commit_request_next(&r, &e.request); after = e.request.id) {
        uint64_t slot = kvi_commit_slot(kvi_buf_slice(&a->slots), s->from);
        int err = KV_OK;

        if (slot == after)
            err = admit(&e);
        else if (slot != e.request.id)
            continue;
        if (err)
            return err == DELAYED ? KV_OK : err;
        s->after = e.request.id;
        s->rest = kvi_field_rest(&r);
    }
    return KV_OK;
}

int kvi_admission_run(kvi_admission *a, bool memory_only)
{
    uint32_t before;

    /* repeat, because an entry that is added to the commit may unblock a request that was
     * skipped. */
    do {
        before = a->entries;
        KVI_LIST_EACH(l, &a->submissions) {
            int err = admit_submission(a, KVI_CONTAINER_OF(l, kvi_submission, link), memory_only);

            a->more = err == NEXT_COMMIT;
            if (err)
                return a->more ? KV_OK : err;
        }
    } while (a->entries > before);
    return KV_OK;
}
