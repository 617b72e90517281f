/*
 * What a request to a strong keyspace does with the version that it finds, and its result; see
 * strong.h.
 */
#include "base/check.h"
#include "base/error.h"
#include "port/timer.h"
#include "strong/impl.h"

int kvi_strong_check(const kvi_request *r)
{
    if ((r->r != 0 && r->r != KV_QUORUM) || (r->w != 0 && r->w != KV_QUORUM))
        return kvi_error_set(KV_EINVAL, "kv_op.r and kv_op.w can only be KV_QUORUM in a strong "
                                        "keyspace, where a majority of the replicas decides");
    if (r->call != KVI_REQUEST_PUT || r->ttl_ms <= KV_TTL_MAX || r->ttl_ms == KV_TTL_NONE)
        return KV_OK;
    return kvi_error_set(KV_EINVAL, "ttl_ms is more than KV_TTL_MAX");
}

/* --- new versions ----------------------------------------------------------------------------- */

/* Returns the expiry time of a put. The caller has checked the time to live. The keyspace may have
 * been dropped since the request began. */
static int64_t expiry_of(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    const kvi_ring_space *space = kvi_ring_space_of(c->ring, s->space);
    uint64_t ttl = s->request->ttl_ms || !space ? s->request->ttl_ms : space->policy.ttl_ms;
    int64_t at;

    if (ttl == 0 || ttl == KV_TTL_NONE)
        return 0;
    at = c->wall_ms + c->apart_ms + (int64_t)ttl;
    return at > 0 ? at : 1; /* 0 would mean never */
}

/* Replaces the version in o by the put or delete of the request. */
static int write(kvi_strong *s, kvi_object *o, uint64_t counter)
{
    const kvi_cluster *c = s->job.cluster;
    bool put = s->request->call == KVI_REQUEST_PUT;
    const kvi_sibling new = {.dot = {{s->writer, KVI_REGISTER_WRITE}, counter},
                             .flags = put ? 0 : KVI_SIBLING_TOMBSTONE,
                             .written_ms = c->wall_ms,
                             .value = put ? s->request->value : kvi_slice_of(NULL, 0),
                             .expires_ms = put ? expiry_of(s) : 0};
    int err = kvi_register_write(o, &new);

    s->own = true;
    return err ? err : (int)KVI_STRONG_WRITE;
}

/* Replaces the version in o, which has expired or is missing, by a tombstone. */
static int sweep(const kvi_strong *s, kvi_object *o, uint64_t counter)
{
    const kvi_cluster *c = s->job.cluster;
    const kvi_sibling new = {
        .dot = {{kvi_register_sweeper(s->writer), KVI_REGISTER_WRITE}, counter},
        .flags = KVI_SIBLING_TOMBSTONE,
        .written_ms = c->wall_ms};
    int err = kvi_register_write(o, &new);

    return err ? err : (int)KVI_STRONG_WRITE;
}

/* Proposes the version again if it is not known to be decided. */
static int confirm(const kvi_object *o, bool settled)
{
    return settled || !kvi_register_version(o) ? KVI_STRONG_ANSWER : KVI_STRONG_CONFIRM;
}

/* --- conditions ------------------------------------------------------------------------------- */

/* Returns why the write may not take effect; NULL: it may. *err is set if it cannot be checked. */
static const char *obstacle(const kvi_strong *s, const kvi_object *o, bool live, int *err)
{
    const kvi_request *r = s->request;
    const kvi_sibling *version = kvi_register_version(o);
    kvi_vv seen;
    bool same;

    if (r->condition == KV_IF_ABSENT && live)
        return "KV_IF_ABSENT: the key has a value";
    if (r->condition == KV_IF_PRESENT && !live)
        return "KV_IF_PRESENT: the key has no value";
    if (r->context.len == 0)
        return NULL;
    kvi_vv_init(&seen, s->job.jobs->mem);
    *err = kvi_unseal(s->job.jobs, s->space, s->key, r->context, &seen);
    if (live)
        same = seen.count == 1 && kvi_dot_eq(&seen.entries[0], &version->dot);
    else
        same = seen.count == 0;
    kvi_vv_deinit(&seen);
    return same ? NULL : "the key was written since kv_op.context was returned";
}

/* --- decisions -------------------------------------------------------------------------------- */

/* Ends a write request that is refused. If it has proposed a version before, that one could
 * still be completed by others. So a newer ballot has to be decided first. An expired value ends,
 * because the answer says that it has. */
static int conclude(const kvi_strong *s, kvi_object *o, bool expired, bool settled,
                    uint64_t counter)
{
    if (expired || (s->first && !kvi_register_version(o)))
        return sweep(s, o, counter);
    return confirm(o, settled && !s->first);
}

/* Returns true if the history has all writes since the own one was proposed, although a generation
 * has begun meanwhile. Voters know of the removals only while the ring stays the same. */
static bool is_complete(const kvi_strong *s, const kvi_object *o)
{
    return s->removed < s->first && s->first_epoch == s->voters.epoch && kvi_register_is_uncut(o);
}

static int decide_write(kvi_strong *s, kvi_object *o, bool live, bool settled, uint64_t counter)
{
    const kvi_sibling *version = kvi_register_version(o);
    bool deleted = !version || version->flags & KVI_SIBLING_TOMBSTONE;
    int err = KV_OK;

    /* A read that is older than the own proposal tells nothing about it. */
    if (s->first && counter > s->first) {
        enum kvi_register_found found = kvi_register_find(o, s->writer, s->first, counter);

        if (found == KVI_REGISTER_INCLUDED)
            return confirm(o, settled);
        if (found == KVI_REGISTER_FORGOTTEN && !is_complete(s, o))
            return kvi_error_set(KV_EUNCERTAIN, "the write was proposed, and so many others have "
                                                "written the key since that its outcome is lost");
        /* Every later version follows from this one, so the own proposals are void. */
        if (settled && s->top.counter > s->last)
            s->first = 0;
    }
    s->why = obstacle(s, o, live, &err);
    if (err)
        return err;
    if (!s->why)
        return write(s, o, counter);
    s->outcome = KV_ECONFLICT;
    return conclude(s, o, !live && !deleted, settled, counter);
}

/* A refresh leaves a version alone that was written recently, because the write may still be on its
 * way to the replicas. */
static bool is_young(const kvi_strong *s, const kvi_sibling *version)
{
    int64_t now = s->job.cluster->wall_ms;

    return s->refresh->patient && version && version->written_ms <= now &&
           version->written_ms > now - (int64_t)KV_TIMEOUT_DEFAULT_MS;
}

/* A refresh on a full node leaves a value alone, too. The replica that lacks it is probably full as
 * well, so each comparison would propose it again, and interrupt the requests for the key. A
 * replica that has space fetches the value by its own refresh. */
static bool is_futile(const kvi_strong *s, bool live)
{
    const kvi_cluster *c = s->job.cluster;

    return s->refresh->patient && live && c->disk_is_low && c->disk_is_low(c->user);
}

int kvi_strong_decide(kvi_strong *s, kvi_object *o, bool settled, uint64_t counter)
{
    const kvi_sibling *version = kvi_register_version(o);
    const kvi_cluster *c = s->job.cluster;
    bool live = version && kvi_sibling_live(version, c->wall_ms) &&
                kvi_sibling_live(version, s->expired_ms);
    bool expired = version && !live && !(version->flags & KVI_SIBLING_TOMBSTONE);

    s->own = false;
    s->outcome = KV_OK;
    if (s->request && s->request->call != KVI_REQUEST_GET)
        return decide_write(s, o, live, settled, counter);
    if (s->request)
        s->outcome = live ? KV_OK : KV_ENOTFOUND;
    if (s->refresh && s->state == KVI_STRONG_READING &&
        (is_young(s, version) || is_futile(s, live)))
        return KVI_STRONG_ANSWER;
    /* Replicas of which some have only a promise become equal by a tombstone. */
    if (expired || (s->refresh && !version))
        return sweep(s, o, counter);
    return s->refresh ? KVI_STRONG_CONFIRM : confirm(o, settled);
}

/* --- the result ------------------------------------------------------------------------------- */

/* Sets the context for the answer. That of a get names the version; that of a put names its own
 * write, which others may have replaced meanwhile. It is empty if the key had no value. */
static int seal(kvi_strong *s, const kvi_object *o)
{
    const kvi_sibling *version = kvi_register_version(o);
    bool put = s->request->call == KVI_REQUEST_PUT;
    kvi_dot dot = {{s->writer, KVI_REGISTER_WRITE}, 0};
    kvi_vv seen = {.entries = &dot}; /* it is only read */
    kvi_slice physical =
        kvi_key_data_before(s->bytes + KVI_KEY_HEAD_MAX, s->key.len, s->space, s->token);

    if (put && s->replaced) { /* no version has such a dot, and no other answer */
        dot.actor.birth = KVI_REGISTER_PROMISED;
        dot.counter = s->begun;
    } else if (put) {
        dot.counter = kvi_vv_get(&o->seen, &dot.actor);
    } else if (s->request->call == KVI_REQUEST_GET && version &&
               !(version->flags & KVI_SIBLING_TOMBSTONE)) {
        dot = version->dot;
    }
    KVI_ASSERT(!put || dot.counter > 0);
    seen.count = seen.cap = dot.counter > 0;
    return kvi_seal_at(s->job.jobs, physical, &seen, &s->request->sealed);
}

/* Returns the error of a request that fails with err. Most errors say that nothing was written,
 * which is not known any more after the write was proposed. */
static int error_of(const kvi_strong *s, int err)
{
    if (!s->first || err == KV_EUNCERTAIN)
        return err;
    return kvi_error_set(KV_EUNCERTAIN, "the write was proposed, but its outcome is not known: %s",
                         kvi_error_name(err));
}

void kvi_strong_answer(kvi_strong *s, kvi_slice encoded)
{
    kvi_request *r = s->request;
    int err = s->outcome;

    if (!r) {
        kvi_strong_fail(s, KV_OK);
        return;
    }
    if (err == KV_ECONFLICT)
        err = kvi_error_set(KV_ECONFLICT, "%s", s->why);
    if (err == KV_OK || err == KV_ENOTFOUND) {
        int failed = seal(s, &s->object);

        if (!failed && r->call == KVI_REQUEST_GET && err == KV_OK)
            failed = kvi_buf_append(&r->object, encoded.data, encoded.len);
        if (!failed && r->call == KVI_REQUEST_GET && err == KV_OK)
            kvi_request_show_only(s->job.jobs, r, &s->object);
        err = failed ? error_of(s, failed) : err;
    }
    if (s->outcome == KV_OK && kvi_strong_is_blind(s) && !s->replaced)
        kvi_strong_replace_waiting(s);
    r->judged = true;
    r->acks = r->primaries = (uint8_t)kvi_count_bits(s->accepted ? s->accepted : s->agreed);
    r->reached = s->durability;
    KVI_STRONG_STORY(s, "%u of %u voters: answer %s", r->acks, s->voters.count,
                     kvi_error_name(err));
    s->request = NULL;
    kvi_request_finish(s->job.jobs, r, err);
}

void kvi_strong_fail(kvi_strong *s, int err)
{
    kvi_request *request = s->request;
    kvi_refresh *refresh = s->refresh;

    s->request = NULL;
    s->refresh = NULL;
    if (request)
        err = error_of(s, err);
    KVI_STRONG_STORY(s, "end with %s", kvi_error_name(err));
    if (request && err == KV_EUNCERTAIN && s->own && s->accepted) {
        request->acks = request->primaries = (uint8_t)kvi_count_bits(s->accepted);
        request->reached = s->durability;
    }
    if (request)
        kvi_request_finish(s->job.jobs, request, err);
    if (refresh) {
        kvi_timers_invalidate(s->job.cluster); /* its owner is a module in the background */
        refresh->err = err;
        refresh->done(refresh);
    }
}
