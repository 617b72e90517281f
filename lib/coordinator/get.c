/*
 * A client's get: a read whose result is copied into the request. See read.h for the read, and
 * request.h for the result.
 */
#include "base/error.h"
#include "coordinator/impl.h"

typedef struct get {
    kvi_coordinator *c;
    kvi_request *request;
} get;

/* Decides whether there is a value. *timed: that depends on a clock that may be wrong. */
static int judge(const kvi_cluster *cluster, const kvi_object *o, bool *timed)
{
    *timed = cluster->now_ns < cluster->time_ns &&
             kvi_object_values(o, INT64_MAX) < kvi_object_values(o, INT64_MIN);
    return *timed || kvi_object_values(o, cluster->wall_ms) > 0 ? KV_OK : KV_ENOTFOUND;
}

static kvi_story_subject subject(const void *request)
{
    const kvi_request *r = request;

    return kvi_job_subject(r->state, "reader", r->space, r->key);
}

/* Logs the result of a get whose read has succeeded. The caller's thread merges siblings later. */
KVI_COLD static void log_answer(const get *g, const kvi_object *o, int err)
{
    unsigned values = kvi_object_values(o, g->c->jobs.cluster->wall_ms);

    if (!err && g->request->timed)
        kvi_story_tell(subject, g->request, 0, "it may have expired: wait for the clock's check");
    else if (!err && values > 1)
        kvi_story_tell(subject, g->request, 0,
                       "answer %u siblings: KV_ESIBLINGS, unless the program merges them", values);
    else
        kvi_story_tell(subject, g->request, 0, "answer %s", kvi_error_name(err));
}

static void on_result(void *user, const kvi_read_result *result)
{
    get g = *(get *)user;
    int err = result->err;

    kvi_mem_free(g.c->jobs.mem, user);
    if (!err && result->encoded.len > 0)
        err = kvi_buf_set(&g.request->object, result->encoded.data, result->encoded.len);
    else if (!err && !kvi_object_empty(result->merged))
        err = kvi_object_encode(result->merged, &g.request->object);
    if (!err)
        err = kvi_seal_object(&g.c->jobs, g.request->space, g.request->key, result->merged,
                              &g.request->sealed);
    if (err)
        kvi_buf_clear(&g.request->object);
    else
        err = judge(g.c->jobs.cluster, result->merged, &g.request->timed);
    if (!result->err) {
        g.request->acks = result->answered;
        g.request->primaries = result->primaries;
        g.request->fallbacks = (uint8_t)(result->answered - result->primaries);
        if (KVI_UNLIKELY(kvi_story_is_on(g.c->jobs.cluster)))
            log_answer(&g, result->merged, err);
    }
    kvi_request_finish(&g.c->jobs, g.request, err);
}

int kvi_get_begin(kvi_coordinator *c, kvi_request *request)
{
    kvi_read_ask ask = {0};
    kvi_job *job = NULL;
    get *g = kvi_mem_alloc(c->jobs.mem, sizeof *g);
    int err;

    if (!g)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a get");
    g->c = c;
    g->request = request;
    ask.space = request->space;
    ask.key = request->key;
    ask.r = request->r;
    ask.flags = request->flags;
    ask.deadline_ns = c->jobs.cluster->now_ns + kvi_min_u64(request->timeout_ns, KVI_NEVER / 2);
    ask.counted = true;
    ask.on_result = on_result;
    ask.user = g;
    err = kvi_reader_begin(c, &ask, &job);
    if (err)
        kvi_mem_free(c->jobs.mem, g);
    else
        request->state = job;
    return err;
}
