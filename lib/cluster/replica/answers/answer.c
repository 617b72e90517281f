/*
 * Answers READ and SCAN requests with the objects of this replica. Errors are reported to the
 * requester: an unreadable object is never left out silently.
 */
#include "cluster/port/story.h"
#include "cluster/replica/answers/behind.h"
#include "cluster/replica/answers/cut_off.h"
#include "cluster/replica/answers/page_request.h"
#include "cluster/replica/stored/key.h"
#include "cluster/wire/parts.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* A page that exceeds this allocates most of its buffer at once. */
#define SCAN_SHORT_BYTES (8u << 10)

typedef struct read_job {
    kvi_replica *replica;
    uint64_t from, id, generation, began_ns;
    uint32_t space;
    uint64_t token;
    bool digest;
    kvi_buf value;
    kvi_store_read read;
    size_t key_len;
    uint8_t key[]; /* KVI_KEY_HEAD_MAX bytes for the stored key's prefix, then the user's key */
} read_job;

typedef struct scan_job {
    kvi_page_request request;
    kvi_replica *replica;
    uint64_t generation;
    uint32_t space;
    kvi_pager pager;
    kvi_buf entries; /* the encoded entries of the answer */
    uint32_t count;
    bool more;
} scan_job;

/* The number of concurrent requests from other nodes is limited to the memory budget divided by
 * BUDGET_PER_JOB. The limit is needed because senders do not wait for a slow replica, so their
 * requests pile up. A request with a small value uses about a third of BUDGET_PER_JOB. */
#define BUDGET_PER_JOB (6u << 10)
#define SCARCE_DIVISOR 4u

size_t kvi_answer_share(const kvi_replica *r, size_t share)
{
    return r->memory && kvi_budget_is_scarce(r->memory) ? share / SCARCE_DIVISOR : share;
}

int kvi_answer_check_ready(kvi_replica *r)
{
    if (!r->cluster->ring)
        return kvi_error_set(KV_EUNAVAILABLE, "this node has no ring yet");
    if (r->jobs >= KVI_REPLICA_JOBS_MAX ||
        (r->budget && r->jobs > kvi_answer_share(r, r->budget) / BUDGET_PER_JOB)) {
        r->stats.jobs_refused++;
        return kvi_error_set(KV_EBUSY,
                             "%u requests of other nodes are in progress, which is the limit",
                             (unsigned)r->jobs);
    }
    return KV_OK;
}

/* --- READ ------------------------------------------------------------------------------------ */

static size_t read_job_bytes(size_t key_len)
{
    return sizeof(read_job) + KVI_KEY_HEAD_MAX + key_len;
}

static void free_read(read_job *job)
{
    job->replica->jobs--;
    kvi_buf_deinit(&job->value);
    kvi_mem_free_sized(job->replica->mem, job, read_job_bytes(job->key_len));
}

/* Sends a READ_ANSWER, of which `head` has all but the contents. `found` is the object, or empty if
 * there is none. `held` is true if this node is a replica of the key, so that an empty `found`
 * means that the key does not exist. */
static inline void answer_read(kvi_replica *r, uint64_t to, kvi_wire_read_answer head, bool digest,
                               kvi_wire_tail found, bool held)
{
    int err = head.err;
    kvi_wire_message m;

    m.kind = KVI_WIRE_READ_ANSWER;
    m.u.read_answer = head;
    if (!err && found.bytes.len > 0 && digest) {
        m.u.read_answer.holds = KVI_WIRE_HOLDS_DIGEST;
        m.u.read_answer.digest = kvi_object_digest(found.bytes);
    } else if (!err && found.bytes.len > 0) {
        m.u.read_answer.holds = KVI_WIRE_HOLDS_OBJECT;
        m.u.read_answer.object = found.bytes;
        m.u.read_answer.shared = found.owner;
    } else if (!err && !held) {
        m.u.read_answer.holds = KVI_WIRE_HOLDS_NOT_OWNED;
    }
    r->effects->ops->send(r->effects, to, &m);
}

/* Tells the reader that this replica may lack writes (behind.h), if possible by setting *marked for
 * the answer itself. KV_EBUSY: the reader's release is not known yet, so it must ask again. */
KVI_COLD static int warn_reader(const read_job *job, bool *marked)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_BEHIND, .u.behind.id = job->id};
    const kvi_cluster *c = job->replica->cluster;

    if (!kvi_cluster_has(c, job->from, KVI_FEATURES))
        return KV_EBUSY;
    *marked = kvi_cluster_has(c, job->from, KVI_FEATURE_AFTER_0_6);
    if (!*marked)
        job->replica->effects->ops->send(job->replica->effects, job->from, &m);
    return KV_OK;
}

static void read_done(kvi_store_read *read)
{
    read_job *job = KVI_CONTAINER_OF(read, read_job, read);
    kvi_slice found = kvi_buf_slice(&job->value);
    /* If there is no memory to share a large object, the outbox copies it. */
    kvi_shared *shared = found.len >= KVI_SHARED_MIN ? kvi_shared_take(&job->value) : NULL;
    kvi_wire_read_answer head = {.id = job->id, .generation = job->generation};
    int err = read->err;

    if (err == KV_ENOTFOUND) {
        found.len = 0;
        err = KV_OK;
    } else if (!err && found.len == 0) {
        err = kvi_error_set(KV_ECORRUPT, "an object in the store is empty");
    }
    if (!err && kvi_replica_is_behind(job->replica->cluster, job->space, job->began_ns))
        err = warn_reader(job, &head.behind);
    head.err = err;
    answer_read(job->replica, job->from, head, job->digest, (kvi_wire_tail){shared, found},
                found.len > 0 || kvi_cluster_holds(job->replica->cluster, job->space, job->token));
    kvi_shared_unref(shared);
    free_read(job);
}

static int begin_read(kvi_replica *r, uint64_t from, const kvi_wire_read *m)
{
    int err = kvi_answer_check_ready(r);
    read_job *job;

    if (!err && kvi_cut_off_is_possible(r->cluster))
        err = kvi_cut_off_check(r->cluster, m->space, m->token, m->token);
    if (err)
        return err;
    if (r->cluster->restored && kvi_cluster_is_strong(r->cluster, m->space))
        return kvi_error_set(KV_EBUSY,
                             "this node continues from a backup, and may lack keys until it "
                             "has compared its data");
    if (!kvi_key_holds_data(m->space) || (m->flags & ~(unsigned)KVI_WIRE_READ_FLAGS) ||
        m->key.len == 0 || kvi_ring_token(r->cluster->ring, m->key) != m->token)
        return kvi_error_set(KV_EINVAL, "a READ request names no data keyspace, or has unknown "
                                        "flags or another token than its key");
    job = kvi_mem_alloc(r->mem, read_job_bytes(m->key.len));
    if (!job)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a READ request");
    r->jobs++;
    job->replica = r;
    job->from = from;
    job->id = m->id;
    job->generation = kvi_generations_own(&r->generations, m->token);
    job->began_ns = r->cluster->now_ns;
    job->space = m->space;
    job->token = m->token;
    job->digest = (m->flags & KVI_WIRE_READ_DIGEST) != 0;
    kvi_buf_init(&job->value, r->mem);
    job->key_len = m->key.len;
    memcpy(job->key + KVI_KEY_HEAD_MAX, m->key.data, m->key.len);
    job->read = (kvi_store_read){
        .key = kvi_key_data_before(job->key + KVI_KEY_HEAD_MAX, m->key.len, m->space, m->token),
        .value = &job->value,
        .for_client = true,
        .reported = true,
        .goes_on = (m->flags & KVI_WIRE_READ_GOES_ON) != 0,
        .done = read_done};
    r->effects->ops->read(r->effects, &job->read);
    return KV_OK;
}

static kvi_story_subject subject(const void *of)
{
    const kvi_story_subject *s = of;

    return *s;
}

KVI_COLD static void log_answer(const kvi_replica *r, uint64_t from, const kvi_wire_read *m,
                                int err)
{
    kvi_story_subject s = {r->effects, r->cluster, "replica", m->id, m->space, m->key};
    const char *name = kvi_story_name(r->cluster, from);

    if (err)
        kvi_story_tell(subject, &s, 0, "not read for %s: %s", name, kvi_error_name(err));
    else
        kvi_story_tell(subject, &s, 0, "read for %s", name);
}

void kvi_answer_read(kvi_replica *r, uint64_t from, const kvi_wire_read *m)
{
    int err = begin_read(r, from, m);

    if (KVI_UNLIKELY(kvi_story_is_on(r->cluster)))
        log_answer(r, from, m, err);
    if (err)
        answer_read(r, from, (kvi_wire_read_answer){.id = m->id, .err = err}, false,
                    (kvi_wire_tail){0}, true);
}

/* --- SCAN ------------------------------------------------------------------------------------ */

static void free_scan(scan_job *job)
{
    kvi_page_request_end(job->replica, &job->request);
    kvi_pager_deinit(&job->pager);
    kvi_buf_deinit(&job->entries);
    kvi_mem_free(job->replica->mem, job);
}

static void refuse_scan(kvi_replica *r, uint64_t to, uint64_t id, int err)
{
    const kvi_wire_message m = {.kind = KVI_WIRE_SCAN_ANSWER,
                                .u.scan_answer = {.id = id, .err = err}};

    r->effects->ops->send(r->effects, to, &m);
}

static int put_entry(scan_job *job, kvi_slice physical, kvi_slice value)
{
    kvi_wire_entry entry = {0, {NULL, 0}, value};
    uint32_t of = 0;
    int err = kvi_key_parse_data(physical, &of, &entry.token, &entry.key);

    if (!err && (of != job->space || value.len == 0))
        err = kvi_error_set(KV_ECORRUPT, "an object in the store is empty");
    if (!err)
        err = kvi_wire_entries_put(&job->entries, &entry);
    job->count += !err;
    return err;
}

/* Encodes an entry of the store into the answer. Runs on the executor. Encoding it there saves a
 * copy of the page. */
static int visit_entry(kvi_store_scan *scan, kvi_slice physical, kvi_slice value,
                       kvi_slice *skip_to)
{
    scan_job *job = KVI_CONTAINER_OF(scan, scan_job, pager.scan);
    size_t len = job->entries.len + physical.len + value.len;

    (void)skip_to;
    job->more = job->count == scan->limit || (job->count > 0 && len > scan->bytes_max);
    if (job->more)
        return KVI_AGAIN;
    /* A requester that streams pages sets bytes_max to twice the expected size. Reserve a little
     * over half of bytes_max at once, because growing step by step would copy the page. */
    if (len > SCAN_SHORT_BYTES && job->entries.cap < scan->bytes_max / 2 &&
        kvi_buf_reserve(&job->entries, scan->bytes_max * 5 / 8 - job->entries.len))
        return KV_ENOMEM;
    return put_entry(job, physical, value);
}

/* Encodes the page of a scan that skips damaged ranges. Such a scan cannot use visit_entry(). */
static int put_page(scan_job *job)
{
    kvi_page page = kvi_pager_page(&job->pager);
    kvi_slice physical, value;
    int err = KV_OK;

    while (!err && kvi_page_next(&page, &physical, &value))
        err = put_entry(job, physical, value);
    job->more = job->pager.scan.more;
    return err;
}

static void scan_done(kvi_store_scan *scan)
{
    scan_job *job = KVI_CONTAINER_OF(scan, scan_job, pager.scan);
    kvi_replica *r = job->replica;
    kvi_wire_message m = {.kind = KVI_WIRE_SCAN_ANSWER};
    int err = scan->err;

    if (!err && !scan->visit)
        err = put_page(job);
    if (err) {
        refuse_scan(r, job->request.from, job->request.id, err);
    } else {
        m.u.scan_answer.id = job->request.id;
        m.u.scan_answer.more = job->more;
        m.u.scan_answer.generation = job->generation;
        m.u.scan_answer.holes = scan->holes;
        m.u.scan_answer.items = (kvi_wire_items){job->count, kvi_buf_slice(&job->entries)};
        r->effects->ops->send(r->effects, job->request.from, &m);
    }
    free_scan(job);
}

static int begin_scan(kvi_replica *r, uint64_t from, const kvi_wire_scan *m)
{
    int err = kvi_answer_check_ready(r);
    scan_job *job;

    if (!err)
        err = kvi_cut_off_check(r->cluster, m->space, m->token_from, m->token_to);
    if (err)
        return err;
    if (!kvi_key_holds_data(m->space) || m->token_from > m->token_to || m->limit == 0)
        return kvi_error_set(
            KV_EINVAL,
            "a SCAN request names no data keyspace, has a reversed range, or asks for no entries");
    job = kvi_mem_zalloc(r->mem, 1, sizeof *job);
    if (!job)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a SCAN request");
    kvi_page_request_begin(r, &job->request, KVI_WIRE_SCAN, from, m->id);
    job->replica = r;
    job->space = m->space;
    job->generation = kvi_generations_own_between(&r->generations, m->token_from, m->token_to);
    kvi_pager_init(&job->pager, r->mem);
    kvi_buf_init(&job->entries, r->mem);
    err = kvi_key_range(&job->pager.from, &job->pager.to, m->space, m->token_from, m->key_after,
                        m->token_to);
    if (err) {
        free_scan(job);
        return err;
    }
    job->pager.scan.around = m->around;
    job->pager.scan.one_pass = true;
    job->pager.scan.visit = m->around ? NULL : visit_entry;
    kvi_pager_read(&job->pager, r->effects,
                   m->limit < KVI_SCAN_LIMIT_MAX ? m->limit : KVI_SCAN_LIMIT_MAX,
                   m->bytes < KVI_SCAN_BYTES_MAX ? m->bytes : KVI_SCAN_BYTES_MAX, scan_done);
    return KV_OK;
}

void kvi_answer_scan(kvi_replica *r, uint64_t from, const kvi_wire_scan *m)
{
    int err =
        kvi_page_request_renew(r, KVI_WIRE_SCAN, from, m->id) ? KV_OK : begin_scan(r, from, m);

    if (err)
        refuse_scan(r, from, m->id, err);
}
