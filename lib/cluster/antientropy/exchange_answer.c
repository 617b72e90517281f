/*
 * Answers TREE and DIGESTS requests, with which another node finds out where its objects differ
 * from those of this replica (exchange.h). Nothing is kept of a request after its answer. A
 * DIGEST_SUM is handled like a DIGESTS request, but with a shorter answer.
 *
 * DIGESTS requests queue for the disk. A waiting request is dropped once its sender stops resending
 * it. Otherwise a slow disk would work only for exchanges that have given up, and each new request
 * would time out behind the abandoned ones. A sender that still wants the page just sees a lost
 * message.
 */
#include "cluster/antientropy/exchange.h"
#include "cluster/port/background.h"
#include "cluster/replica/answers/digests.h"
#include "cluster/replica/answers/page_request.h"
#include "cluster/replica/stored/key.h"
#include "system/base/error.h"

#define READS_MAX    4u /* most pages of digests that are read concurrently for other nodes */
/* A waiting request is dropped if it was not resent for this long: twice the longest pause between
 * resends (exchange_request.c). */
#define ABANDONED_NS (16 * KVI_EXCHANGE_RESEND_NS)

/* --- TREE ------------------------------------------------------------------------------------ */

static int sum_span(const kvi_trees *trees, uint64_t with, const kvi_wire_span *span, kvi_buf *out,
                    uint32_t *count)
{
    int err = KV_OK;

    for (uint32_t i = 0; i < span->count && !err; i++) {
        kvi_wire_sum item = {0};
        kvi_sum sum;
        enum kvi_trees_say say =
            kvi_trees_sum(trees, with, span->space, span->level, span->first + i, &sum);

        /* If the range spans several partitions and its hash is not available (COARSE), answer
         * UNKNOWN. After the answer COARSE, the peer might compare all keys of the range, even of
         * partitions that the two nodes do not share. */
        if (say == KVI_TREES_COARSE && (span->space == 0 || span->level < trees->bits))
            say = KVI_TREES_UNKNOWN;
        item.say = (uint8_t)say;
        if (say == KVI_TREES_KNOWN) {
            item.low = sum.low;
            item.high = sum.high;
        }
        err = kvi_wire_sums_put(out, &item);
        *count += !err;
    }
    return err;
}

void kvi_answer_tree(kvi_replica *r, kvi_trees *trees, uint64_t from, const kvi_wire_tree *m)
{
    kvi_wire_message answer = {.kind = KVI_WIRE_TREE_ANSWER, .u.tree_answer = {.id = m->id}};
    kvi_wire_items *sums = &answer.u.tree_answer.sums;
    kvi_wire_items_iter it;
    kvi_wire_span span;
    kvi_buf out;
    int err = KV_OK;

    kvi_buf_init(&out, r->mem);
    if (!r->cluster->ring || m->epoch != kvi_ring_epoch(r->cluster->ring))
        err = kvi_error_set(KV_EBUSY, "this node's ring is not of the requested epoch");
    kvi_trees_follow_ring(trees);
    kvi_wire_items_begin(&it, m->spans);
    while (!err && kvi_wire_spans_next(&it, &span))
        err = sum_span(trees, from, &span, &out, &sums->count);
    if (err)
        sums->count = 0;
    else
        sums->bytes = kvi_buf_slice(&out);
    answer.u.tree_answer.err = err;
    r->effects->ops->send(r->effects, from, &answer);
    kvi_buf_deinit(&out);
}

/* --- DIGESTS --------------------------------------------------------------------------------- */

typedef struct digests_job {
    kvi_page_request request;
    kvi_replica *replica;
    bool reading;
    bool sums; /* the request is a DIGEST_SUM */
    uint64_t seed;
    kvi_wire_digests asked; /* the request; its key_after points to `key` */
    kvi_digests digests;
    uint8_t key[];
} digests_job;

static void answer_digests(kvi_replica *r, uint64_t to, uint64_t id, int err,
                           const kvi_digests *found)
{
    kvi_wire_message m = {.kind = KVI_WIRE_DIGESTS_ANSWER,
                          .u.digests_answer = {.id = id, .err = err}};

    if (!err) {
        m.u.digests_answer.more = found->more;
        m.u.digests_answer.items.count = found->count;
        m.u.digests_answer.items.bytes = kvi_buf_slice(&found->items);
    }
    r->effects->ops->send(r->effects, to, &m);
}

static void free_job(digests_job *job)
{
    kvi_replica *r = job->replica;

    kvi_page_request_end(r, &job->request);
    kvi_digests_deinit(&job->digests);
    kvi_mem_free(r->mem, job);
}

static int read_page(digests_job *job)
{
    const kvi_wire_digests *m = &job->asked;
    kvi_replica *r = job->replica;
    uint32_t limit = m->limit;

    /* Shorten the page on a congested link. The requester cannot always do that itself: a new node
     * asks for its first page before it has noticed the congestion. */
    if (kvi_background_is_congested(r->cluster))
        limit = (uint32_t)kvi_min_u64(limit, kvi_exchange_page_keys(r->cluster, job->request.from));
    job->reading = true;
    return kvi_digests_read(&job->digests, r->effects, job->seed, m->space, m->token_from,
                            m->key_after, m->token_to, limit);
}

/* Starts the disk reads of the oldest DIGESTS requests, up to READS_MAX at a time. Drops the
 * waiting requests that their senders have stopped resending. */
static void take_turns(kvi_replica *r)
{
    unsigned reads = 0;

    KVI_LIST_EACH_SAFE(l, &r->scans) {
        kvi_page_request *q = KVI_CONTAINER_OF(l, kvi_page_request, link);
        digests_job *job;
        int err;

        if (q->kind != KVI_WIRE_DIGESTS)
            continue;
        job = KVI_CONTAINER_OF(q, digests_job, request);
        if (!job->reading && r->cluster->now_ns - q->asked_ns > ABANDONED_NS) {
            free_job(job);
            continue;
        }
        if (!job->reading && reads == READS_MAX)
            return;
        err = job->reading ? KV_OK : read_page(job);
        reads += !err;
        if (err) {
            answer_digests(r, q->from, q->id, err, NULL);
            free_job(job);
        }
    }
}

/* Reduces a page of digests to the answer to a DIGEST_SUM: one item with the last key, and the sums
 * of the digests and sizes. An empty page stays empty. */
static int sum_page(kvi_digests *d)
{
    kvi_wire_digest sum = {0}, next;
    kvi_wire_items_iter it;
    kvi_buf page = d->items;
    int err;

    kvi_wire_items_begin(&it, (kvi_wire_items){d->count, kvi_buf_slice(&page)});
    while (kvi_wire_digests_next(&it, &next))
        sum = (kvi_wire_digest){next.key, sum.digest + next.digest, sum.bytes + next.bytes};
    kvi_buf_init(&d->items, page.mem);
    d->count = 1;
    err = kvi_wire_digests_put(&d->items, &sum);
    kvi_buf_deinit(&page);
    return err;
}

static void digests_read(kvi_digests *d)
{
    digests_job *job = KVI_CONTAINER_OF(d, digests_job, digests);
    kvi_replica *r = job->replica;
    int err = !d->err && job->sums && d->count > 0 ? sum_page(d) : d->err;

    answer_digests(r, job->request.from, job->request.id, err, d);
    free_job(job);
    take_turns(r);
}

static int queue_digests(kvi_replica *r, uint64_t from, const kvi_wire_digests *m, bool sums)
{
    int err = kvi_answer_check_ready(r);
    digests_job *job;

    if (err)
        return err;
    if (!kvi_key_holds_data(m->space) || m->limit == 0)
        return kvi_error_set(KV_EINVAL,
                             "a DIGESTS request names no data keyspace, or asks for no keys");
    job = kvi_mem_zalloc(r->mem, 1, sizeof *job + m->key_after.len);
    if (!job)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a DIGESTS request");
    kvi_page_request_begin(r, &job->request, KVI_WIRE_DIGESTS, from, m->id);
    job->replica = r;
    job->sums = sums;
    job->seed = kvi_digests_seed(r->cluster->ring);
    job->asked = *m;
    job->asked.key_after.data = job->key;
    if (m->key_after.len > 0)
        memcpy(job->key, m->key_after.data, m->key_after.len);
    kvi_digests_init(&job->digests, r->mem, r->budget);
    job->digests.done = digests_read;
    return KV_OK;
}

void kvi_answer_digests(kvi_replica *r, uint64_t from, const kvi_wire_message *m)
{
    uint64_t id = m->u.digests.id;
    int err = kvi_page_request_renew(r, KVI_WIRE_DIGESTS, from, id)
                  ? KV_OK
                  : queue_digests(r, from, &m->u.digests, m->kind == KVI_WIRE_DIGEST_SUM);

    if (err)
        answer_digests(r, from, id, err, NULL);
    take_turns(r);
}
