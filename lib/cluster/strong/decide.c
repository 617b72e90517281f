/*
 * The change function of CASPaxos: what a request to a strong keyspace does with the version that
 * it finds, and its result; see strong.h.
 */
#include "cluster/port/timer.h"
#include "cluster/strong/bundle.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/number.h"

int kvi_strong_check(const kvi_request *r)
{
    if ((r->r != 0 && r->r != KV_QUORUM) || (r->w != 0 && r->w != KV_QUORUM))
        return kvi_error_set(KV_EINVAL, "kv_op.r and kv_op.w can only be KV_QUORUM in a strong "
                                        "keyspace, where a majority of the replicas decides");
    if (r->ttl_ms <= KV_TTL_MAX || r->ttl_ms == KV_TTL_NONE ||
        (r->call != KVI_REQUEST_PUT && !kvi_strong_is_update(r)))
        return KV_OK;
    return kvi_error_set(KV_EINVAL, "ttl_ms is more than KV_TTL_MAX");
}

/* --- new versions ----------------------------------------------------------------------------- */

/* Returns the expiry time of a put. The caller has checked the time to live. */
static inline int64_t expiry_of(const kvi_strong *s)
{
    const kvi_cluster *c = s->job.cluster;
    uint64_t ttl = kvi_strong_ttl_ms(s);
    int64_t at;

    if (ttl == 0)
        return 0;
    at = c->wall_ms + c->apart_ms + (int64_t)ttl;
    return at > 0 ? at : 1; /* 0 would mean never */
}

static int write_own(kvi_strong *s, kvi_object *o, uint64_t counter)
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

/* --- conditions ------------------------------------------------------------------------------- */

static const char *unmet(const kvi_request *r, bool live)
{
    if (r->condition == KV_IF_ABSENT && live)
        return "KV_IF_ABSENT: the key has a value";
    if (r->condition == KV_IF_PRESENT && !live)
        return "KV_IF_PRESENT: the key has no value";
    return NULL;
}

/* Returns why the write's condition or context check fails, or NULL. Sets *err on an error. */
static const char *obstacle(const kvi_strong *s, const kvi_object *o, bool live, int *err)
{
    const kvi_request *r = s->request;
    const kvi_sibling *version = kvi_register_version(o);
    const char *why = unmet(r, live);
    kvi_vv seen;
    bool same;

    if (why || r->context.len == 0)
        return why;
    kvi_vv_init(&seen, s->job.jobs->mem);
    *err = kvi_unseal(s->job.jobs, s->space, s->key, r->context, &seen);
    if (live)
        same = seen.count == 1 && kvi_dot_eq(&seen.entries[0], &version->dot);
    else
        same = seen.count == 0;
    kvi_vv_deinit(&seen);
    return same ? NULL : "the key was written since kv_op.context was returned";
}

/* --- bundles ---------------------------------------------------------------------------------- */

/** The state of the key while a bundle (writes that are proposed together) is applied. It reflects
 *  the writes applied so far. */
typedef struct state {
    bool live;
    kvi_slice value; /* borrowed from the register's version, from a request, or from `number` */
    int64_t expires_ms;
    kvi_number number;
    bool written;
    size_t writer; /* index in the bundle of the last request that has written */
} state;

static void apply(const kvi_strong *s, size_t i, state *key)
{
    kvi_strong_seat *seat = kvi_strong_bundle_seat(s->bundle, i);
    const kvi_request *r = seat->member->request;
    bool adds = r->call == KVI_REQUEST_ADD, touches = r->call == KVI_REQUEST_TOUCH;
    kvi_strong_verdict *v = &seat->verdict;

    /* A request with a causal context is never bundled with others, so s->why is the result of
     * checking that request's context. */
    *v = (kvi_strong_verdict){.outcome = KV_ECONFLICT,
                              .why = r->context.len > 0 ? s->why : unmet(r, key->live)};
    if (!v->why && adds) {
        v->outcome = KV_ERANGE;
        v->why = kvi_number_try_add(key->live ? &key->value : NULL, kvi_number_delta(r->value),
                                    &key->number);
    }
    if (!v->why && touches && !key->live) {
        v->outcome = KV_ENOTFOUND;
        v->why = "cannot set the time to live: the key has no value";
    }
    if (v->why)
        return;
    v->outcome = KV_OK;
    v->sum = adds ? key->number.value : 0;
    if (!touches)
        key->value = adds ? kvi_number_text(&key->number) : r->value;
    if (!adds || !key->live)
        key->expires_ms = expiry_of(seat->member);
    key->live = key->written = true;
    key->writer = i;
}

/* Replaces the version in o by the result of applying all writes in the bundle of s, which share
 * one proposal. Returns KVI_STRONG_WRITE, an error code, or KVI_STRONG_ANSWER if all these writes
 * are refused. live: the version in o, or NULL if the key has no live value. */
static int write_bundle(kvi_strong *s, kvi_object *o, const kvi_sibling *live, uint64_t counter)
{
    kvi_sibling new = {.dot = {{s->writer, KVI_REGISTER_WRITE}, counter},
                       .written_ms = s->job.cluster->wall_ms};
    state key = {.live = live != NULL};
    bool pending = s->first != 0;
    int err = pending ? KV_OK : kvi_strong_bundle_begin(s);

    if (err)
        return err;
    if (live) {
        key.value = live->value;
        key.expires_ms = live->expires_ms;
    }
    for (size_t i = 0; i < kvi_strong_bundle_count(s->bundle); i++) {
        if (kvi_strong_bundle_seat(s->bundle, i)->member)
            apply(s, i, &key);
        /* Other writes join the bundle only if the leader's write succeeds, because only then is a
         * proposal certain to follow. Without a proposal, those writes would be answered from a
         * version that may have been read before they arrived. */
        if (i == 0 && !pending && key.written)
            kvi_strong_bundle_gather(s);
    }
    if (!key.written)
        return KVI_STRONG_ANSWER;
    kvi_strong_bundle_seat(s->bundle, key.writer)->verdict.last = true;
    err = kvi_strong_bundle_reserve(s->bundle);
    if (!err)
        err = kvi_buf_set(&s->bundle->value, key.value.data, key.value.len);
    new.value = kvi_buf_slice(&s->bundle->value);
    new.expires_ms = key.expires_ms;
    if (!err)
        err = kvi_register_write(o, &new);
    s->own = true;
    return err ? err : (int)KVI_STRONG_WRITE;
}

/* --- decisions -------------------------------------------------------------------------------- */

/* Returns the next step of a write whose condition has failed. If the value has expired, it is
 * replaced by a tombstone before the answer, because the answer reports the key as absent. If the
 * write was already proposed, a higher ballot must supersede that proposal (propose.c); for a key
 * without a version, that ballot proposes a tombstone. */
static int conclude(const kvi_strong *s, kvi_object *o, bool expired, uint64_t counter)
{
    if (expired || (s->first && !kvi_register_version(o)))
        return sweep(s, o, counter);
    return KVI_STRONG_CONFIRM;
}

static int decide_write(kvi_strong *s, kvi_object *o, bool live, uint64_t counter)
{
    const kvi_sibling *version = kvi_register_version(o);
    bool deleted = !version || version->flags & KVI_SIBLING_TOMBSTONE;
    int err = KV_OK;

    s->why = obstacle(s, o, live, &err);
    if (err)
        return err;
    if (s->updates) {
        int next = write_bundle(s, o, live ? version : NULL, counter);

        return next == KVI_STRONG_ANSWER ? conclude(s, o, !live && !deleted, counter) : next;
    }
    if (!s->why)
        return write_own(s, o, counter);
    s->outcome = KV_ECONFLICT;
    return conclude(s, o, !live && !deleted, counter);
}

/* Returns true if a refresh (a repair of the key's replicas) should skip a version because the
 * version is recent. The write of that version may still be on the way to the replicas. */
static bool is_young(const kvi_strong *s, const kvi_sibling *version)
{
    int64_t now = s->job.cluster->wall_ms;

    return s->refresh->patient && version && version->written_ms <= now &&
           version->written_ms > now - (int64_t)KV_TIMEOUT_DEFAULT_MS;
}

/* Returns true if a refresh should skip a value because this node's disk is full. The replica that
 * lacks the value is probably full too, so each anti-entropy pass would propose the value again and
 * interrupt the requests for the key. A replica that has space fetches the value by its own
 * refresh. */
static bool is_futile(const kvi_strong *s, bool live)
{
    const kvi_cluster *c = s->job.cluster;

    return s->refresh->patient && live && c->disk_is_low && c->disk_is_low(c->user);
}

int kvi_strong_decide(kvi_strong *s, kvi_object *o, uint64_t counter)
{
    const kvi_sibling *version = kvi_register_version(o);
    const kvi_cluster *c = s->job.cluster;
    bool live = version && kvi_sibling_live(version, c->wall_ms) &&
                kvi_sibling_live(version, s->expired_ms);
    bool expired = version && !live && !(version->flags & KVI_SIBLING_TOMBSTONE);

    if (s->request && s->request->call != KVI_REQUEST_GET)
        return decide_write(s, o, live, counter);
    if (s->request)
        s->outcome = live ? KV_OK : KV_ENOTFOUND;
    if (s->refresh && s->state == KVI_STRONG_READING &&
        (is_young(s, version) || is_futile(s, live)))
        return KVI_STRONG_ANSWER;
    /* A refresh that finds no version writes a tombstone, so that the replicas become equal. */
    if (expired || (s->refresh && !version))
        return sweep(s, o, counter);
    return KVI_STRONG_CONFIRM;
}

/* --- the result ------------------------------------------------------------------------------- */

/* Sets the context of the answer. If the answer returns the current version (`shows`), the context
 * names that version, or is empty if the key has no value. Without `shows`, a put, an addition or a
 * touch gets the context of its own write, which others may have replaced meanwhile. */
static inline int seal(kvi_strong *s, const kvi_object *o, bool shows)
{
    const kvi_sibling *version = kvi_register_version(o);
    bool put = !shows && s->request->call != KVI_REQUEST_DELETE;
    kvi_dot dot = {{s->writer, KVI_REGISTER_WRITE}, 0};
    kvi_vv seen = {.entries = &dot}; /* never modified, so it needs no allocator */
    kvi_slice physical =
        kvi_key_data_before(s->bytes + KVI_KEY_HEAD_MAX, s->key.len, s->space, s->token);

    /* A later write replaced the put, which was never stored. So its context must match no
     * version. */
    if (put && s->replaced) {
        dot.actor.birth = KVI_REGISTER_PROMISED;
        dot.counter = s->begun;
    } else if (put) {
        dot.counter = kvi_vv_get(&o->seen, &dot.actor);
    } else if (shows && version && !(version->flags & KVI_SIBLING_TOMBSTONE)) {
        dot = version->dot;
    }
    KVI_ASSERT(!put || dot.counter > 0);
    seen.count = seen.cap = dot.counter > 0;
    return kvi_seal_at(s->job.jobs, physical, &seen, &s->request->sealed);
}

/* Maps err to KV_EUNCERTAIN once the write was proposed, because other errors would tell the caller
 * that nothing was written. */
static int error_of(const kvi_strong *s, int err)
{
    if (!s->first || err == KV_EUNCERTAIN)
        return err;
    return kvi_error_set(KV_EUNCERTAIN, "the write was proposed, but its outcome is not known: %s",
                         kvi_error_name(err));
}

/* Returns the error code of a refused write. With KV_RETURN_CURRENT, the answer includes the
 * version in o. That version has not expired, because conclude() first replaces an expired
 * value. */
KVI_NOINLINE static int refuse(kvi_strong *s, const kvi_object *o, kvi_slice encoded)
{
    int err = KV_OK;

    if (s->outcome == KV_ECONFLICT && kvi_strong_wants_current(s)) {
        err = seal(s, o, true);
        if (!err)
            err = kvi_buf_append(&s->request->object, encoded.data, encoded.len);
    }
    return err ? err : kvi_error_set(s->outcome, "%s", s->why);
}

/* Ends the request of s with s->outcome. `by` is the job that ran the Paxos rounds: s itself, or
 * the leader of its bundle. */
static inline void answer(kvi_strong *s, const kvi_strong *by, kvi_slice encoded)
{
    kvi_request *r = s->request;
    uint8_t voters = (uint8_t)kvi_count_bits(by->accepted ? by->accepted : by->agreed);
    int err = s->outcome;

    if (err == KV_OK || (err == KV_ENOTFOUND && r->call == KVI_REQUEST_GET)) {
        int failed = seal(s, &by->object, r->call == KVI_REQUEST_GET);

        if (!failed && r->call == KVI_REQUEST_GET && err == KV_OK)
            failed = kvi_buf_append(&r->object, encoded.data, encoded.len);
        err = failed ? error_of(s, failed) : err;
        r->acks = r->primaries = voters;
        r->reached = by->durability;
    } else {
        err = refuse(s, &by->object, encoded);
    }
    r->judged = true;
    KVI_STRONG_STORY(s, "%u of %u voters: answer %s", voters, by->voters.count,
                     kvi_error_name(err));
    s->request = NULL;
    kvi_request_finish(s->job.jobs, r, err);
}

KVI_NOINLINE static void answer_bundle(kvi_strong *s, kvi_slice encoded)
{
    for (size_t i = 0; i < kvi_strong_bundle_count(s->bundle); i++) {
        const kvi_strong_seat seat = *kvi_strong_bundle_seat(s->bundle, i);
        kvi_strong *member = seat.member;

        if (!member)
            continue;
        if (member != s)
            kvi_strong_bundle_dismiss(member);
        member->outcome = seat.verdict.outcome;
        member->why = seat.verdict.why;
        member->replaced = !seat.verdict.last;
        member->request->sum = seat.verdict.sum;
        member->request->touched_bytes = s->bundle->value.len;
        answer(member, s, encoded);
    }
}

KVI_FLATTEN void kvi_strong_answer(kvi_strong *s, kvi_slice encoded)
{
    if (!s->request) {
        kvi_strong_finish(s, KV_OK);
    } else if (s->bundled) {
        answer_bundle(s, encoded);
    } else {
        if (s->outcome == KV_OK && kvi_strong_is_blind(s) && !s->replaced)
            kvi_strong_replace_waiting(s);
        answer(s, s, encoded);
    }
}

static void finish(kvi_strong *s, int err)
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
        /* The callback `done` may change the deadlines of timers. */
        kvi_timers_invalidate(s->job.cluster);
        refresh->err = err;
        refresh->done(refresh);
    }
}

void kvi_strong_finish(kvi_strong *s, int err)
{
    finish(s, err);
    if (!s->first || !kvi_strong_leads(s))
        return;
    for (size_t i = 0; i < kvi_strong_bundle_count(s->bundle); i++) {
        kvi_strong *member = kvi_strong_bundle_seat(s->bundle, i)->member;

        if (member && member != s) {
            kvi_strong_bundle_dismiss(member);
            /* Keeps the error text that was set for the bundle's leader. */
            finish(member, KV_EUNCERTAIN);
        }
    }
}
