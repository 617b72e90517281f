/*
 * Surveys; see the header for the contract.
 */
#include "cluster/replica/answers/survey.h"

#include "cluster/replica/answers/behind.h"
#include "cluster/replica/answers/cut_off.h"
#include "cluster/replica/stored/key.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Reading an entry is one unit of work, and one more for each UNIT_BYTES of it. */
#define UNIT_BYTES   512u
/* Units of work allowed for each key that a survey (an iterator's scan of a replica) may return. */
#define WORK_PER_KEY 128u
/* Most units of work, so that a survey occupies the executor only for milliseconds. */
#define WORK_MAX     65536u
/* A survey that skips all keys reports its position about this many times. */
#define RUNS         32u

/* If an iterator page is divided among many nodes, one node's byte limit may be less than one
 * object. So a survey may always report FEW_KEYS keys without their objects, and exceed its byte
 * limit by SPARE_BYTES to do so. */
#define FEW_KEYS    4u
#define SPARE_BYTES 2048u

static bool has_flag(const kvi_survey *s, unsigned flag)
{
    return (s->ask.flags & flag) != 0;
}

static uint64_t work_max(const kvi_survey *s)
{
    return kvi_min_u64((uint64_t)s->ask.limit * WORK_PER_KEY, WORK_MAX);
}

/* --- cells ------------------------------------------------------------------------------------ */

static uint64_t partition_of(const kvi_survey *s, uint64_t token)
{
    return s->ask.bits > 0 ? token >> (64 - s->ask.bits) : 0;
}

static bool next_cell(kvi_survey *s)
{
    unsigned bits = s->ask.bits;
    uint64_t partition, first;
    kvi_wire_cell cell;

    if (!kvi_wire_cells_next(&s->cells, &cell))
        return false;
    partition = s->partition_next + cell.skip;
    if (partition > partition_of(s, s->ask.token_to))
        return false;
    s->partition_next = partition + 1;
    first = bits > 0 ? partition << (64 - bits) : 0;
    s->first = kvi_max_u64(first, s->ask.token_from);
    s->last = kvi_min_u64(first | UINT64_MAX >> bits, s->ask.token_to);
    s->full = cell.full;
    return true;
}

static bool first_cell(kvi_survey *s)
{
    kvi_wire_items_begin(&s->cells, s->ask.cells);
    s->partition_next = partition_of(s, s->ask.token_from);
    return next_cell(s);
}

/* --- findings --------------------------------------------------------------------------------- */

/* The functions of this section return KVI_AGAIN if the survey has ended. */

static int stop(kvi_survey *s)
{
    s->ended = s->answer.more = true;
    s->answer.token_next = s->first;
    return KVI_AGAIN;
}

/* Appends a finding (one result of the survey), whose `bytes` the caller has set. `object` is the
 * key's object, or empty for a mark, which only reports a position. If `sends` is set, the finding
 * includes the object if that fits. */
static int add_finding(kvi_survey *s, kvi_wire_finding *f, kvi_slice object, bool sends)
{
    size_t len = KVI_SURVEY_FINDING_BYTES + f->key.len;
    bool leads = has_flag(s, KVI_WIRE_SURVEY_LEADS);
    int err;

    if (s->findings.len + len > (size_t)s->ask.bytes + SPARE_BYTES &&
        (!leads || s->findings.len > 0))
        return stop(s);
    f->gap = s->gap;
    f->digest = object.len > 0 ? kvi_object_digest(object) : 0;
    if (sends && (leads || s->findings.len + len + object.len <= s->ask.bytes))
        f->object = object;
    err = kvi_wire_findings_put(&s->findings, f);
    if (err)
        return err;
    s->answer.findings.count++;
    s->keys += f->kind != KVI_WIRE_FOUND_MARK;
    s->weight += len + f->bytes;
    s->gap = s->run = 0;
    return KV_OK;
}

static int add_mark(kvi_survey *s, uint64_t token, kvi_slice key)
{
    kvi_wire_finding mark = {.token = token, .key = key, .kind = KVI_WIRE_FOUND_MARK};

    return add_finding(s, &mark, kvi_slice_of(NULL, 0), false);
}

static int end_cell(kvi_survey *s)
{
    s->run = 0;
    if (s->gap == 0)
        return KV_OK;
    /* The position mark that ends this partition in the answer must not sort before any deleted key
     * of the partition. So the mark gets the partition's last token, and also the last deleted key
     * if that key has the same token. */
    return add_mark(s, s->last,
                    s->passed_token < s->last ? kvi_slice_of(NULL, 0) : kvi_buf_slice(&s->passed));
}

static int end_cells(kvi_survey *s)
{
    int err = end_cell(s);

    s->ended = true;
    return err ? err : KVI_AGAIN;
}

/* Moves to the first requested partition (cell) that does not end before this token. */
static int reach(kvi_survey *s, uint64_t token)
{
    while (token > s->last) {
        int err = end_cell(s);

        if (err)
            return err;
        if (!next_cell(s))
            return end_cells(s);
    }
    return KV_OK;
}

static bool is_spent(const kvi_survey *s)
{
    return s->work >= work_max(s) || s->keys >= s->ask.limit ||
           (s->weight >= s->ask.bytes &&
            (s->keys >= FEW_KEYS || has_flag(s, KVI_WIRE_SURVEY_LEADS)));
}

static bool needs_mark(const kvi_survey *s, uint64_t run)
{
    return run >= work_max(s) / RUNS;
}

static int pass_key(kvi_survey *s, const kvi_wire_entry *e)
{
    return needs_mark(s, s->run) ? add_mark(s, e->token, e->key) : KV_OK;
}

static int take_deleted(kvi_survey *s, const kvi_wire_entry *e)
{
    kvi_wire_finding f = {
        .token = e->token, .key = e->key, .kind = KVI_WIRE_FOUND_DELETED, .bytes = e->object.len};
    int err;

    if (has_flag(s, KVI_WIRE_SURVEY_DELETED))
        return add_finding(s, &f, e->object, false);
    s->gap += kvi_hash64(e->key.data, e->key.len, kvi_object_digest(e->object));
    s->passed_token = e->token;
    err = kvi_buf_set(&s->passed, e->key.data, e->key.len);
    return err ? err : pass_key(s, e);
}

static int take_in_cell(kvi_survey *s, const kvi_wire_entry *e)
{
    kvi_wire_finding f = {
        .token = e->token, .key = e->key, .kind = KVI_WIRE_FOUND_VALUE, .bytes = e->object.len};
    int err;

    if (!kvi_slice_has_prefix(e->key, s->ask.prefix)) {
        bool past = e->token == s->ask.token_to && kvi_slice_cmp(e->key, s->ask.prefix) > 0;

        return past ? end_cells(s) : pass_key(s, e);
    }
    err = kvi_object_decode(&s->object, e->object);
    if (err)
        return err;
    if (kvi_object_values(&s->object, (int64_t)s->ask.now_ms) > 0)
        return add_finding(s, &f, e->object, s->full);
    if (!has_flag(s, KVI_WIRE_SURVEY_REGISTERS))
        return pass_key(s, e);
    if (kvi_object_values(&s->object, INT64_MIN) == 0)
        return take_deleted(s, e);
    /* An expired value is never sent, so its bytes do not count. But if now_ms is INT64_MAX, even
     * live values look expired, and those may still be sent. */
    if (s->ask.now_ms < INT64_MAX)
        f.bytes -= s->object.siblings[0].value.len;
    return add_finding(s, &f, e->object, false);
}

static int take_entry(kvi_survey *s, const kvi_wire_entry *e)
{
    uint64_t work = 1 + (e->key.len + e->object.len) / UNIT_BYTES;
    int err = reach(s, e->token);

    if (err)
        return err;
    if (is_spent(s))
        return stop(s);
    s->work += work;
    if (e->token < s->first)
        return KV_OK;
    s->run += work;
    return take_in_cell(s, e);
}

/* Completes the answer after the last entry. `err` is the result of the survey's last step. */
static void complete(kvi_survey *s, int err)
{
    if (!err && !s->ended)
        err = end_cells(s);
    if (err && err != KVI_AGAIN)
        s->answer = (kvi_wire_survey_answer){.id = s->ask.id, .part = s->ask.part, .err = err};
    else
        s->answer.findings.bytes = kvi_buf_slice(&s->findings);
}

void kvi_survey_page(kvi_survey *s, const kvi_wire_scan_answer *page)
{
    kvi_wire_items_iter it;
    kvi_wire_entry e = {0};
    int err = page->err;

    if (!err && (page->holes || (page->more && page->items.count == 0)))
        err = KV_ECORRUPT;
    kvi_wire_items_begin(&it, page->items);
    while (!err && kvi_wire_entries_next(&it, &e))
        err = take_entry(s, &e);
    if (!err && page->more && s->run > 0)
        err = add_mark(s, e.token, e.key);
    complete(s, !err && page->more ? stop(s) : err);
}

/* --- this node's store ------------------------------------------------------------------------ */

/* Returns true if the survey may skip a known run of keys without values, which contains
 * `physical`. In a strong keyspace, the findings must be the same as if each key were read. */
static bool may_skip(const kvi_survey *s, const kvi_run *run, kvi_slice physical)
{
    kvi_slice last = kvi_slice_of(run->to.data, run->to.len - 1);

    if (!has_flag(s, KVI_WIRE_SURVEY_REGISTERS))
        return run->facts.expired_ms <= (int64_t)s->ask.now_ms && !needs_mark(s, s->run + 1);
    return run->facts.summed && kvi_slice_eq(physical, s->ask.reverse ? last : run->from) &&
           kvi_slice_cmp(run->from, s->scan.from) >= 0 && kvi_slice_cmp(run->to, s->scan.to) <= 0 &&
           !needs_mark(s, s->run + run->facts.work) && s->work + run->facts.work <= work_max(s);
}

/* Skips a run of keys without values, and adds the run's read cost and the hash sum of its deleted
 * registers to the survey's totals. */
static int skip_run(kvi_survey *s, const kvi_run *run, kvi_slice *skip_to)
{
    bool sums = has_flag(s, KVI_WIRE_SURVEY_REGISTERS);
    kvi_slice last = s->ask.reverse ? run->from : kvi_slice_of(run->to.data, run->to.len - 1), key;
    uint32_t space;
    int err;

    *skip_to = s->ask.reverse ? run->from : run->to;
    s->work += sums ? run->facts.work : 1;
    s->run += sums ? run->facts.work : 1;
    kvi_run_reader_skip(&s->runs, run, sums);
    if (!sums)
        return KV_OK;
    s->gap += run->facts.sum;
    err = kvi_key_parse_data(last, &space, &s->passed_token, &key);
    return err ? err : kvi_buf_set(&s->passed, key.data, key.len);
}

/* Returns the time at which the last value of an object expired, or 0 if it has only tombstones.
 * The object must have no live value. */
static int64_t expired_ms(const kvi_object *o)
{
    const kvi_sibling *value;
    int64_t last_ms = 0;

    for (uint32_t at = 0; (value = kvi_object_next_value(o, INT64_MIN, &at)) != NULL;)
        last_ms = value->expires_ms > last_ms ? value->expires_ms : last_ms;
    return last_ms;
}

/* Handles an entry in a survey of one token. If the entry is in a known run of keys without values,
 * skips that run instead. */
static int take_or_skip(kvi_survey *s, const kvi_wire_entry *e, kvi_slice physical,
                        kvi_slice *skip_to)
{
    const kvi_run *run = kvi_run_reader_find(&s->runs, physical);
    bool sums = has_flag(s, KVI_WIRE_SURVEY_REGISTERS);
    uint64_t work = s->work, gap = s->gap;
    uint32_t keys = s->keys;
    int err;

    if (run && !is_spent(s) && may_skip(s, run, physical))
        return skip_run(s, run, skip_to);
    err = take_entry(s, e);
    if (err || s->keys > keys || (sums && s->run == 0))
        kvi_run_reader_interrupt(&s->runs);
    else
        kvi_run_reader_pass(
            &s->runs, physical,
            (kvi_run_facts){expired_ms(&s->object), sums, s->work - work, s->gap - gap});
    return err;
}

static int visit_entry(kvi_store_scan *scan, kvi_slice physical, kvi_slice value,
                       kvi_slice *skip_to)
{
    kvi_survey *s = KVI_CONTAINER_OF(scan, kvi_survey, scan);
    kvi_wire_entry e = {.object = value};
    uint32_t space;
    int err = kvi_key_parse_data(physical, &space, &e.token, &e.key);

    s->visited++;
    if (!err)
        err = scan->runs ? take_or_skip(s, &e, physical, skip_to) : take_entry(s, &e);
    if (err || e.token >= s->first)
        return err;
    kvi_buf_clear(&s->skip);
    err = kvi_key_data(&s->skip, s->ask.space, s->first, kvi_slice_of(NULL, 0));
    *skip_to = kvi_buf_slice(&s->skip);
    return err;
}

/* Fails if the survey covers a partition that this node is not a replica of, or if registers were
 * requested under an older ring document. This is checked after the read, because a former owner
 * may have deleted its keys meanwhile. */
static int check_cells(kvi_survey *s)
{
    const kvi_cluster *c = s->replica->cluster;

    if (!kvi_ring_space_of(c->ring, s->ask.space))
        return KV_ENOENT;
    for (bool any = kvi_cut_off_is_possible(c) && first_cell(s); any; any = next_cell(s))
        if (kvi_cut_off_check(c, s->ask.space, s->first, s->last))
            return KV_EUNAVAILABLE;
    if (s->ask.epoch == kvi_ring_epoch(c->ring))
        return KV_OK; /* the sender chose the partitions by the same ring document as this node's */
    if (has_flag(s, KVI_WIRE_SURVEY_REGISTERS) && s->ask.epoch < kvi_ring_epoch(c->ring))
        return KV_EBUSY;
    for (bool any = first_cell(s); any; any = next_cell(s))
        for (uint32_t p = kvi_ring_partition(c->ring, s->first);
             p <= kvi_ring_partition(c->ring, s->last); p++)
            if (!kvi_cluster_holds(c, s->ask.space, kvi_ring_first_token(c->ring, p)))
                return KV_EUNAVAILABLE;
    return KV_OK;
}

static void survey_synced(kvi_store_sync *sync)
{
    kvi_survey *s = KVI_CONTAINER_OF(sync, kvi_survey, sync);
    const kvi_ring_space *space = kvi_ring_space_of(s->replica->cluster->ring, s->ask.space);

    /* As in a standalone store, iterators go on after a failed sync. Otherwise one write would make
     * all keys of this replica unreadable. But a strong register counts only if it is durable. */
    if (!space || space->policy.mode != KV_AP)
        complete(s, sync->err);
    s->done(s);
}

static void survey_scanned(kvi_store_scan *scan)
{
    kvi_survey *s = KVI_CONTAINER_OF(scan, kvi_survey, scan);
    kvi_replica *r = s->replica;

    r->stats.surveyed += s->visited;
    complete(s, scan->err);
    if (!s->answer.err)
        complete(s, check_cells(s));
    if (s->answer.err || scan->unsynced == 0) {
        s->done(s);
        return;
    }
    /* Sync before answering: the survey may have read a version that must be durable but is not
     * synced yet. */
    s->sync.seq = scan->unsynced;
    s->sync.done = survey_synced;
    r->effects->ops->sync(r->effects, &s->sync);
}

void kvi_survey_begin(kvi_survey *s)
{
    const kvi_cluster *c = s->replica->cluster;
    bool skips = s->ask.token_from == s->ask.token_to && !has_flag(s, KVI_WIRE_SURVEY_DELETED);

    kvi_run_reader_init(&s->runs, s->replica->mem);
    s->answer.incomplete = has_flag(s, KVI_WIRE_SURVEY_REGISTERS)
                               ? c->restored
                               : kvi_replica_is_behind(c, s->ask.space, c->now_ns);
    s->scan = (kvi_store_scan){.from = kvi_buf_slice(&s->from),
                               .to = kvi_buf_slice(&s->to),
                               .limit = 1,
                               .reverse = s->ask.reverse,
                               .for_client = true,
                               .runs = skips ? &s->runs : NULL,
                               .entries = &s->findings,
                               .visit = visit_entry,
                               .done = survey_scanned};
    s->replica->effects->ops->scan(s->replica->effects, &s->scan);
}

/* --- the request ------------------------------------------------------------------------------ */

static int copy_request(kvi_survey *s)
{
    kvi_slice *parts[] = {&s->ask.key_after, &s->ask.prefix, &s->ask.cells.bytes, &s->ask.until};
    int err = kvi_buf_reserve(&s->asked,
                              parts[0]->len + parts[1]->len + parts[2]->len + parts[3]->len + 1);

    for (size_t i = 0; i < sizeof parts / sizeof *parts && !err; i++) {
        const uint8_t *copy = s->asked.data + s->asked.len;

        err = kvi_buf_append(&s->asked, parts[i]->data, parts[i]->len);
        parts[i]->data = copy;
    }
    return err;
}

/* Sets the physical range. Within a single token, the range has only the keys with the prefix. */
static int set_range(kvi_survey *s)
{
    const kvi_wire_survey *a = &s->ask;
    kvi_slice after = s->first == a->token_from ? a->key_after : kvi_slice_of("", 0);
    int err = kvi_key_range(&s->from, &s->to, a->space, s->first, after, a->token_to);

    if (err || a->token_from != a->token_to)
        return err;
    kvi_buf_clear(&s->to);
    err = kvi_key_data(&s->to, a->space, s->first, a->prefix);
    if (!err && kvi_slice_cmp(after, a->prefix) < 0)
        err = kvi_buf_set(&s->from, s->to.data, s->to.len);
    if (!err)
        kvi_key_end(&s->to);
    return err;
}

/* Sets the physical range of a reverse survey: the keys with the prefix that precede key_after. */
static int set_reverse_range(kvi_survey *s)
{
    const kvi_wire_survey *a = &s->ask;
    bool below = a->key_after.len > 0;
    int err;

    if (a->token_from != a->token_to || (below && !kvi_slice_has_prefix(a->key_after, a->prefix)))
        return kvi_error_set(KV_EINVAL, "a REVERSE_SURVEY request names several tokens, or begins "
                                        "at a key without its prefix");
    err = kvi_key_data(&s->from, a->space, s->first, a->prefix);
    if (!err)
        err = kvi_key_data(&s->to, a->space, s->first, below ? a->key_after : a->prefix);
    if (!err && !below)
        kvi_key_end(&s->to);
    return err;
}

/* Narrows the physical range to the keys that precede `until` in the survey's direction. The range
 * may become empty. */
static int limit_range(kvi_survey *s)
{
    const kvi_wire_survey *a = &s->ask;
    kvi_buf *end = a->reverse ? &s->from : &s->to;
    int err = KV_OK;

    if (a->until.len > 0) {
        err = kvi_key_data(&s->skip, a->space, s->first, a->until);
        if (!err && (kvi_slice_cmp(kvi_buf_slice(&s->skip), kvi_buf_slice(end)) > 0) == a->reverse)
            kvi_buf_swap(end, &s->skip);
    }
    if (!err && kvi_slice_cmp(kvi_buf_slice(&s->from), kvi_buf_slice(&s->to)) > 0)
        err = kvi_buf_set(&s->from, s->to.data, s->to.len);
    return err;
}

int kvi_survey_init(kvi_survey *s, kvi_replica *r, const kvi_wire_survey *ask)
{
    int err;

    *s = (kvi_survey){.replica = r, .ask = *ask, .answer = {.id = ask->id, .part = ask->part}};
    kvi_buf_init(&s->findings, r->mem);
    kvi_buf_init(&s->asked, r->mem);
    kvi_buf_init(&s->passed, r->mem);
    kvi_buf_init(&s->from, r->mem);
    kvi_buf_init(&s->to, r->mem);
    kvi_buf_init(&s->skip, r->mem);
    kvi_object_init(&s->object, r->mem);
    s->ask.limit = (uint32_t)kvi_min_size(ask->limit, KVI_SURVEY_LIMIT_MAX);
    s->ask.bytes = (uint32_t)kvi_min_size(ask->bytes, KVI_SCAN_BYTES_MAX);
    err = copy_request(s);
    if (err)
        return err;
    if (!kvi_key_holds_data(ask->space) || ask->limit == 0 || ask->bytes == 0 ||
        ask->now_ms > INT64_MAX || !first_cell(s))
        return kvi_error_set(KV_EINVAL, "a SURVEY request names no data keyspace or no partition, "
                                        "asks for no keys, or has an impossible time");
    err = ask->reverse ? set_reverse_range(s) : set_range(s);
    return err ? err : limit_range(s);
}

void kvi_survey_deinit(kvi_survey *s)
{
    kvi_buf_deinit(&s->findings);
    kvi_buf_deinit(&s->asked);
    kvi_buf_deinit(&s->passed);
    kvi_buf_deinit(&s->from);
    kvi_buf_deinit(&s->to);
    kvi_buf_deinit(&s->skip);
    kvi_object_deinit(&s->object);
}

/* --- requests of other nodes ------------------------------------------------------------------ */

typedef struct survey_job {
    kvi_survey survey;
    uint64_t from;
} survey_job;

static void send_answer(kvi_replica *r, uint64_t to, const kvi_wire_survey_answer *answer)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_SURVEY_ANSWER, .u.survey_answer = *answer};

    r->effects->ops->send(r->effects, to, &m);
}

static void free_survey_job(survey_job *job)
{
    kvi_replica *r = job->survey.replica;

    r->jobs--;
    kvi_survey_deinit(&job->survey);
    kvi_mem_free(r->mem, job);
}

static void answer_survey(kvi_survey *s)
{
    survey_job *job = KVI_CONTAINER_OF(s, survey_job, survey);

    send_answer(s->replica, job->from, &s->answer);
    free_survey_job(job);
}

static int begin_survey_job(kvi_replica *r, uint64_t from, const kvi_wire_survey *m)
{
    int err = kvi_answer_check_ready(r);
    survey_job *job;

    if (err)
        return err;
    job = kvi_mem_alloc(r->mem, sizeof *job);
    if (!job)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a SURVEY request");
    r->jobs++;
    job->from = from;
    err = kvi_survey_init(&job->survey, r, m);
    if (err) {
        free_survey_job(job);
        return err;
    }
    job->survey.done = answer_survey;
    kvi_survey_begin(&job->survey);
    return KV_OK;
}

void kvi_survey_receive(kvi_replica *r, uint64_t from, const kvi_wire_message *m)
{
    kvi_wire_survey ask = m->u.survey;
    int err;

    ask.reverse = m->kind == KVI_WIRE_REVERSE_SURVEY;
    err = begin_survey_job(r, from, &ask);
    if (err)
        send_answer(r, from, &(kvi_wire_survey_answer){.id = ask.id, .part = ask.part, .err = err});
}
