/*
 * Compares the keys that the replicas of each partition (*cell*) have reported, and reads those on
 * which they differ; see iteration.h for the contract.
 */
#include <stdio.h>

#include "cluster/coordinator/pages/iteration.h"
#include "system/base/error.h"

typedef struct cell_answers {
    kvi_ask *asks[KVI_RING_HOLDERS_MAX];
    unsigned count;
    uint64_t last; /* the last token of the partition */
    bool unsure;   /* an answer may show Paxos state that is not durable */
    bool cut;      /* the answers are complete only up to `end` */
    kvi_position end;
} cell_answers;

typedef struct key_verdict {
    kvi_wire_finding found; /* one replica's result for the key, if possible with the object */
    bool agreed;            /* all replicas have reported the same result for the key */
    bool named;             /* some replica reports a real key here, not just a position marker */
    bool gaps_differ;       /* the replicas may differ in the deleted keys before this key */
    uint64_t bytes;         /* size of the largest object */
} key_verdict;

static kvi_dispute *disputes_of(const kvi_iteration *it, uint32_t *count)
{
    *count = (uint32_t)(it->disputes.len / sizeof(kvi_dispute));
    return (kvi_dispute *)(void *)it->disputes.data;
}

/* --- findings --------------------------------------------------------------------------------- */

static kvi_position head_position(const kvi_ask *a)
{
    return (kvi_position){a->head.token, a->head.key};
}

static void find_answers(const kvi_iteration *it, uint32_t cell, cell_answers *out)
{
    *out = (cell_answers){.last = kvi_iteration_cell_end(it, cell)};
    for (unsigned i = 0; i < KVI_RING_HOLDERS_MAX; i++) {
        uint32_t part = it->cells[cell].asks[i];
        kvi_ask *a = part ? kvi_iteration_ask(it, part) : NULL;

        if (!part || a->state != KVI_ASK_ANSWERED)
            continue;
        out->asks[out->count++] = a;
        out->unsure = out->unsure || a->unsure;
        if (a->more && a->end.token <= out->last &&
            (!out->cut || kvi_iteration_cmp(it, a->end, out->end) < 0)) {
            out->cut = true;
            out->end = a->end;
        }
    }
}

static bool has_head(const cell_answers *c, const kvi_ask *a)
{
    return a->has_head && a->head.token <= c->last;
}

/* Advances all answers beyond the position `past`. Returns the answer whose next key comes first;
 * NULL: the partition has no further key. */
static const kvi_ask *advance(const kvi_iteration *it, const cell_answers *c, kvi_position past)
{
    const kvi_ask *least = NULL;

    for (unsigned i = 0; i < c->count; i++) {
        kvi_ask *a = c->asks[i];

        while (a->has_head && kvi_iteration_cmp(it, head_position(a), past) <= 0)
            a->has_head = kvi_wire_findings_next(&a->rest, &a->head);
        if (has_head(c, a) &&
            (!least || kvi_iteration_cmp(it, head_position(a), head_position(least)) < 0))
            least = a;
    }
    return least;
}

/* Compares the answers at the key least->head. Each reported key carries `gap`, a hash of the
 * deleted keys since the answer's previous key. The hashes can be compared only if all answers
 * report this key, because only then do they cover the same range. */
static void compare(const kvi_iteration *it, const cell_answers *c, const kvi_ask *least,
                    key_verdict *v)
{
    bool any_gap = false, same_gaps = !c->unsure;

    *v = (key_verdict){.found = least->head, .agreed = !c->unsure};
    for (unsigned i = 0; i < c->count; i++) {
        const kvi_ask *a = c->asks[i];
        const kvi_wire_finding *f = &a->head;
        bool here = a == least || (a->has_head && kvi_iteration_cmp(it, head_position(a),
                                                                    head_position(least)) == 0);

        if (!here && a->fallback)
            continue; /* a fallback replica has only some keys, so a missing key proves nothing */
        any_gap = any_gap || (has_head(c, a) && f->gap != 0);
        same_gaps = same_gaps && here && f->gap == least->head.gap;
        v->agreed =
            v->agreed && here && f->kind == least->head.kind && f->digest == least->head.digest;
        if (!here)
            continue;
        v->named = v->named || f->kind != KVI_WIRE_FOUND_MARK;
        v->bytes = kvi_max_u64(v->bytes, kvi_min_u64(f->bytes, KVI_WIRE_ENVELOPE_MAX));
        if (f->object.len > 0)
            v->found = *f;
    }
    v->gaps_differ = any_gap && !same_gaps;
}

/* --- the page --------------------------------------------------------------------------------- */

void kvi_iteration_skip(kvi_iteration *it, int err, const char *detail)
{
    kvi_request *r = it->request;

    if (r->scan.skipped)
        return;
    r->scan.skipped = err;
    (void)snprintf(r->detail, sizeof r->detail, "%s", detail);
}

static int add_dispute(kvi_iteration *it, const kvi_wire_finding *f)
{
    const kvi_request *r = it->request;
    kvi_dispute d = {
        .token = f->token, .before = it->at, .offset = r->entries.len, .index = r->entry_count};

    d.get.key = f->key;
    d.get.flags = it->strong ? KVI_STRONG_MAY_HAVE_EXPIRED
                             : KVI_READ_GOES_ON | (it->request->flags & KV_PRIMARIES_ONLY);
    kvi_buf_init(&d.get.object, it->job.jobs->mem);
    kvi_buf_init(&d.get.sealed, it->job.jobs->mem);
    kvi_buf_init(&d.get.entries, it->job.jobs->mem);
    kvi_buf_init(&d.get.resume, it->job.jobs->mem);
    return kvi_buf_append(&it->disputes, &d, sizeof d);
}

/* Returns the bytes that a key adds to the size of the page. */
static uint64_t size_of(const key_verdict *v)
{
    return KVI_SURVEY_FINDING_BYTES + v->found.key.len + v->bytes;
}

/* Adds a key to the page if all replicas have the same object. If the replicas differ, or none has
 * sent the object, the key is recorded for a get. A position marker, or a deletion on which all
 * agree, adds nothing. */
static int take_key(kvi_iteration *it, const key_verdict *v)
{
    const kvi_wire_finding *f = &v->found;
    kvi_request *r = it->request;
    int err;

    it->bytes += size_of(v);
    it->keys += v->named;
    if (!v->named || (v->agreed && f->kind == KVI_WIRE_FOUND_DELETED) ||
        !kvi_slice_has_prefix(f->key, r->scan.prefix) ||
        kvi_iteration_cmp(it, (kvi_position){f->token, f->key}, it->from) < 0)
        return KV_OK;
    if (!v->agreed || f->object.len == 0)
        return add_dispute(it, f);
    err = kvi_wire_entries_put(&r->entries, &(kvi_wire_entry){f->token, f->key, f->object});
    r->entry_count += !err;
    return err;
}

static bool is_page_full(const kvi_iteration *it, const key_verdict *next)
{
    const kvi_request *r = it->request;

    if (r->scan.strict && it->bytes + size_of(next) > r->scan.bytes)
        return true;
    return it->keys >= r->scan.limit || (it->keys > 0 && it->bytes >= r->scan.bytes) ||
           it->disputes.len >= KVI_ITERATION_GETS_MAX * sizeof(kvi_dispute);
}

static bool is_beyond(const kvi_iteration *it, kvi_slice key)
{
    kvi_slice until = it->request->scan.until;

    return until.len > 0 && (kvi_slice_cmp(key, until) < 0) == it->reverse;
}

/* Merges the answers for one partition. KVI_PENDING: the page ends within the partition. KVI_AGAIN:
 * the page ends within the partition because the replicas differ in their deleted keys. */
static int merge_cell(kvi_iteration *it, const cell_answers *c)
{
    const kvi_ask *least;

    while ((least = advance(it, c, it->at))) {
        key_verdict v;
        int err;

        if (c->cut && kvi_iteration_cmp(it, head_position(least), c->end) > 0)
            break;
        compare(it, c, least, &v);
        if (!v.gaps_differ && is_beyond(it, least->head.key))
            return KV_OK;
        if (is_page_full(it, &v))
            return KVI_PENDING;
        err = v.gaps_differ ? KVI_AGAIN : take_key(it, &v);
        if (err)
            return err;
        it->at = head_position(least);
    }
    return c->cut ? KVI_PENDING : KV_OK;
}

int kvi_iteration_merge(kvi_iteration *it)
{
    it->at = it->start;
    for (it->merged = 0; it->merged < it->ready && !it->through; it->merged++) {
        cell_answers c;
        int err;

        find_answers(it, it->merged, &c);
        err = it->cells[it->merged].hole ? KV_OK : merge_cell(it, &c);
        it->request->scan.read_any |= !it->cells[it->merged].hole;
        if (err)
            return err == KVI_PENDING ? KV_OK : err;
        it->through = it->one_token || c.last == UINT64_MAX;
        if (!it->through)
            it->at = (kvi_position){c.last + 1, {NULL, 0}};
    }
    return KV_OK;
}

/* --- gets ------------------------------------------------------------------------------------- */

static void got(kvi_request *get)
{
    kvi_iteration *it = get->user;

    if (--it->getting == 0)
        kvi_job_wake(&it->job, it->job.cluster->now_ns);
}

void kvi_iteration_begin_gets(kvi_iteration *it)
{
    const kvi_request *r = it->request;
    kvi_dispute *disputes = disputes_of(it, &it->getting);

    for (uint32_t i = 0; i < it->getting; i++) {
        kvi_request *get = &disputes[i].get;

        get->call = KVI_REQUEST_GET;
        get->space = r->space;
        get->r = it->strong ? 0 : r->r;
        get->alone = r->alone;
        get->timeout_ns = it->deadline_ns - it->job.cluster->now_ns;
        get->done = got;
        get->user = it;
        kvi_list_init(&get->link);
        it->job.jobs->restart(it->job.jobs, get);
    }
}

void kvi_iteration_cancel_gets(kvi_iteration *it)
{
    uint32_t count;
    const kvi_dispute *disputes = disputes_of(it, &count);

    for (uint32_t i = 0; i < count; i++) {
        kvi_job *job = disputes[i].get.state;

        if (!job)
            continue;
        job->canceled = true;
        kvi_job_wake(job, job->cluster->now_ns);
    }
}

static int copy_entries(kvi_request *r, const kvi_buf *agreed, size_t from, size_t to)
{
    return from < to ? kvi_buf_append(&r->entries, agreed->data + from, to - from) : KV_OK;
}

int kvi_iteration_end_gets(kvi_iteration *it)
{
    kvi_request *r = it->request;
    kvi_buf agreed = r->entries;
    uint32_t count, found = 0;
    const kvi_dispute *disputes = disputes_of(it, &count);
    size_t copied = 0, end = agreed.len;
    int err = KV_OK;

    if (count == 0)
        return KV_OK;
    kvi_buf_init(&r->entries, agreed.mem);
    for (const kvi_dispute *d = disputes; d < disputes + count && !err; d++) {
        kvi_wire_entry entry = {d->token, d->get.key, kvi_buf_slice(&d->get.object)};
        bool fails = d->get.err && d->get.err != KV_ENOTFOUND;

        if (d->get.err == KV_ENOTFOUND &&
            (it->strong || entry.object.len == 0 || !(r->flags & KVI_ITERATION_PARTLY_DELETED)))
            continue;
        if (fails && r->scan.skips && !it->job.canceled) {
            kvi_iteration_skip(it, d->get.err, d->get.detail);
            continue;
        }
        if (fails) {
            if (it->job.canceled || kvi_iteration_cmp(it, d->before, it->start) == 0)
                err = kvi_error_set(d->get.err, "%s", d->get.detail);
            it->at = d->before;
            it->through = false;
            r->entry_count = d->index;
            end = d->offset;
            break;
        }
        err = copy_entries(r, &agreed, copied, d->offset);
        copied = d->offset;
        if (!err)
            err = kvi_wire_entries_put(&r->entries, &entry);
        found++;
    }
    if (!err)
        err = copy_entries(r, &agreed, copied, end);
    r->entry_count += found;
    kvi_buf_deinit(&agreed);
    return err;
}

void kvi_iteration_clear_disputes(kvi_iteration *it)
{
    uint32_t count;
    kvi_dispute *disputes = disputes_of(it, &count);

    for (uint32_t i = 0; i < count; i++) {
        kvi_buf_deinit(&disputes[i].get.object);
        kvi_buf_deinit(&disputes[i].get.sealed);
    }
    kvi_buf_deinit(&it->disputes);
}
