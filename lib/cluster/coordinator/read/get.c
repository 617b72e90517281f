/*
 * A client's get: a read whose result is copied into the request. See read.h for the read, and
 * request.h for the result.
 */
#include "cluster/coordinator/impl.h"
#include "system/base/error.h"

/* Returns KV_OK if the object has a live value, and otherwise KV_ENOTFOUND. If a value has a TTL
 * and this node's clock is not verified yet, the function sets *timed and returns KV_OK, so that
 * the expiry is judged later. */
static int judge(const kvi_cluster *cluster, const kvi_object *o, bool *timed)
{
    *timed = KVI_UNLIKELY(cluster->now_ns < cluster->time_ns) &&
             kvi_object_values(o, INT64_MAX) < kvi_object_values(o, INT64_MIN);
    return *timed || kvi_object_values(o, cluster->wall_ms) > 0 ? KV_OK : KV_ENOTFOUND;
}

static kvi_story_subject subject(const void *request)
{
    const kvi_request *r = request;

    return kvi_job_subject(r->state, "reader", r->space, r->key);
}

/* Logs the result of a get whose read has succeeded. The caller's thread merges siblings later. */
KVI_COLD static void log_answer(const kvi_cluster *cluster, const kvi_request *request,
                                const kvi_object *o, int err)
{
    unsigned values = kvi_object_values(o, cluster->wall_ms);

    if (!err && request->timed)
        kvi_story_tell(subject, request, 0, "it may have expired: wait for the clock's check");
    else if (!err && values > 1)
        kvi_story_tell(subject, request, 0,
                       "answer %u siblings: KV_ESIBLINGS, unless the program merges them", values);
    else
        kvi_story_tell(subject, request, 0, "answer %s", kvi_error_name(err));
}

/* Encodes a shortened causal context, with only those writers (actors) that still have a value
 * among the siblings (jobs/context.h). */
KVI_COLD static int seal_short(kvi_request *request, const kvi_read_result *result)
{
    kvi_object o;
    int err;

    kvi_object_init(&o, result->jobs->mem);
    err = kvi_object_copy(&o, result->merged);
    if (!err) {
        kvi_object_prune_actors(&o);
        err = kvi_seal_at(result->jobs, result->physical, &o.seen, &request->sealed);
    }
    kvi_object_deinit(&o);
    return err;
}

static int take_object(kvi_request *request, const kvi_read_result *result)
{
    const kvi_vv seen = kvi_object_borrow_context(result->merged);
    int err = KV_OK;

    if (result->encoded.len > 0)
        err = kvi_buf_set(&request->object, result->encoded.data, result->encoded.len);
    else if (!kvi_object_empty(result->merged))
        err = kvi_object_encode(result->merged, &request->object);
    if (!err && KVI_UNLIKELY(seen.count > KVI_CONTEXT_GET_ACTORS) && result->recorded)
        return seal_short(request, result);
    return err ? err : kvi_seal_at(result->jobs, result->physical, &seen, &request->sealed);
}

static void on_result(void *user, const kvi_read_result *result)
{
    const kvi_cluster *cluster = result->jobs->cluster;
    kvi_request *request = user;
    int err = result->err ? result->err : take_object(request, result);

    if (err)
        kvi_buf_clear(&request->object);
    else
        err = judge(cluster, result->merged, &request->timed);
    if (!result->err) {
        request->acks = result->answered;
        request->primaries = result->primaries;
        request->fallbacks = (uint8_t)(result->answered - result->primaries);
        if (KVI_UNLIKELY(kvi_story_is_on(cluster)))
            log_answer(cluster, request, result->merged, err);
    }
    kvi_request_finish(result->jobs, request, err);
}

int kvi_get_begin(kvi_coordinator *c, kvi_request *request)
{
    const kvi_read_ask ask = {.space = request->space,
                              .key = request->key,
                              .r = request->r,
                              .flags = request->flags,
                              .deadline_ns = c->jobs.cluster->now_ns +
                                             kvi_min_u64(request->timeout_ns, KVI_NEVER / 2),
                              .on_result = on_result,
                              .user = request};
    kvi_job *job = NULL;
    int err = kvi_reader_begin(c, &ask, &job);

    if (err)
        return err;
    request->state = job;
    request->asking_ns = request->begun_ns;
    return KV_OK;
}
