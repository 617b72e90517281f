/*
 * The lease of the swarm; see the header for the contract.
 */
#include "sim/cluster/swarm/leases.h"

#include <stdio.h>
#include <string.h>

#include "system/base/bytes.h"

#define KEY          "lease"
#define STREAM       UINT64_C(0x6c6561736573)
#define BURST_MAX    4u
#define RUNNING_MAX  8u
#define SHORT_MAX_MS 300u
#define VALUE_MAX    200u /* a proposer remembers only short values */

static unsigned draw(swarm_leases *l, unsigned n)
{
    return (unsigned)kvt_rng_below(&l->rng, n);
}

void swarm_leases_init(swarm_leases *l, uint64_t seed)
{
    memset(l, 0, sizeof *l);
    kvt_rng_init(&l->rng, seed ^ STREAM);
    /* The key has no value at first. */
    l->requests[l->count++] = (swarm_lease_request){.call = KV_REQUEST_DELETE};
}

/* --- the requests ----------------------------------------------------------------------------- */

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    swarm_lease_request *r = user;
    swarm_leases *l = r->all;

    (void)ticket;
    r->err = err;
    r->end = err == KV_EUNCERTAIN ? UINT32_MAX : ++l->now;
    r->put = UINT32_MAX;
    if (r->call == KV_REQUEST_GET && !err && result->values[0].len >= sizeof r->put) {
        r->put = kvi_get_u32(result->values[0].data);
        r->expires = result->values[0].expires_ms != 0;
    }
    l->touches += r->call == KV_REQUEST_TOUCH && !err;
    l->running--;
}

static void ask(swarm_leases *l, kv *space)
{
    static const uint8_t calls[] = {KV_REQUEST_TOUCH, KV_REQUEST_TOUCH, KV_REQUEST_TOUCH,
                                    KV_REQUEST_GET,   KV_REQUEST_GET,   KV_REQUEST_GET,
                                    KV_REQUEST_PUT,   KV_REQUEST_PUT,   KV_REQUEST_DELETE};
    uint8_t value[VALUE_MAX] = {0};
    swarm_lease_request *r = &l->requests[l->count++];
    kv_op op = {.size = sizeof op, .timeout_ms = draw(l, 4) ? 2500 : 20 + draw(l, 2000)};
    kv_request q = {.size = sizeof q, .key = {KEY, strlen(KEY)}, .op = &op};
    int err;

    kvi_put_u32(value, l->count - 1);
    q.call = calls[draw(l, sizeof calls)];
    if (q.call == KV_REQUEST_PUT)
        q.value = (kv_slice){value, draw(l, 2) ? sizeof r->put : sizeof value};
    if (q.call == KV_REQUEST_PUT || q.call == KV_REQUEST_TOUCH)
        op.ttl_ms = draw(l, 4) == 0 ? 1 + draw(l, SHORT_MAX_MS)
                    : draw(l, 2)    ? KV_TTL_MAX
                                    : KV_TTL_NONE;
    *r = (swarm_lease_request){.all = l, .begin = ++l->now, .call = q.call, .ttl_ms = op.ttl_ms};
    l->running++;
    err = kv_submit(space, &q, answered, r, NULL);
    if (err)
        answered(r, 0, err, NULL);
}

void swarm_leases_ask(swarm_leases *l, kv *const *spaces, unsigned machines)
{
    unsigned first = draw(l, machines), competing = 1 + draw(l, 2);

    for (unsigned left = 1 + draw(l, BURST_MAX); left > 0; left--) {
        kv *space = spaces[(first + left % competing) % machines];

        if (space && l->running < RUNNING_MAX && l->count < SWARM_LEASE_REQUESTS_MAX)
            ask(l, space);
    }
}

/* --- the judge -------------------------------------------------------------------------------- */

/** What an answer says about the key. */
enum fact { HAS_VALUE, HAS_EXPIRY, IS_MISSING };

static bool is_source(const swarm_leases *l, const swarm_lease_request *w,
                      const swarm_lease_request *answer, enum fact fact)
{
    if (w->call == KV_REQUEST_GET || w->begin > answer->end || (w->err && w->err != KV_EUNCERTAIN))
        return false;
    if (fact == HAS_VALUE)
        return w->call == KV_REQUEST_PUT &&
               (answer->call == KV_REQUEST_TOUCH || answer->put == (uint32_t)(w - l->requests));
    if (fact == HAS_EXPIRY)
        return w->call != KV_REQUEST_DELETE && (w->ttl_ms != KV_TTL_NONE) == answer->expires;
    return w->call == KV_REQUEST_DELETE || w->ttl_ms <= SHORT_MAX_MS;
}

/* Returns true if r proves that no earlier write is the source of the fact any more. */
static bool ends(const swarm_lease_request *r, enum fact fact)
{
    if (r->err)
        return r->err == KV_ENOTFOUND && fact != IS_MISSING;
    return r->call != KV_REQUEST_GET && (r->call != KV_REQUEST_TOUCH || fact != HAS_VALUE);
}

static bool has_source(const swarm_leases *l, const swarm_lease_request *answer, enum fact fact)
{
    uint32_t fence = 0; /* a source cannot have ended before this */

    for (const swarm_lease_request *r = l->requests; r < l->requests + l->count; r++)
        if (r->end < answer->begin && ends(r, fact) && r->begin > fence)
            fence = r->begin;
    for (const swarm_lease_request *w = l->requests; w < l->requests + l->count; w++)
        if (w != answer && w->end >= fence && is_source(l, w, answer, fact))
            return true;
    return false;
}

static const char *fault_of(const swarm_leases *l, const swarm_lease_request *r)
{
    bool reads = r->call == KV_REQUEST_GET || r->call == KV_REQUEST_TOUCH;

    if (r->err == KV_ECONFLICT || r->err == KV_ENOTSUP || r->err == KV_EINVAL ||
        r->err == KV_ERANGE || (r->err == KV_ENOTFOUND && !reads))
        return "nothing explains that error";
    if (r->err == KV_ENOTFOUND && !has_source(l, r, IS_MISSING))
        return "the value is lost, or has not got its time to live";
    if (reads && !r->err && !has_source(l, r, HAS_VALUE))
        return "a value has returned that was replaced or deleted, or had expired";
    if (r->call == KV_REQUEST_GET && !r->err && !has_source(l, r, HAS_EXPIRY))
        return "the expiry is not that of the last put or touch";
    return NULL;
}

const char *swarm_leases_check(swarm_leases *l)
{
    if (l->running > 0)
        return "a request for the lease has not ended";
    for (const swarm_lease_request *r = l->requests; r < l->requests + l->count; r++) {
        const char *fault = fault_of(l, r);

        if (fault) {
            (void)snprintf(l->why, sizeof l->why, "request %u for the lease, call %u, is %s: %s",
                           (unsigned)(r - l->requests), r->call, kv_strerror(r->err), fault);
            return l->why;
        }
    }
    return NULL;
}
