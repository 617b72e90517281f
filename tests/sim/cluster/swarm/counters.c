/*
 * The counter of the swarm; see the header for the contract.
 */
#include "sim/cluster/swarm/counters.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "system/base/base.h"

#define KEY            "counter"
#define STREAM         UINT64_C(0x636f756e74657273)
#define GOES_ON_ONE_IN 3u
#define CANCEL_ONE_IN  12u
#define TOUCH_ONE_IN   9u

static_assert(64 > (SWARM_ADDERS) * (SWARM_DIGIT_BITS), "the sum fits into an int64_t");

static unsigned draw(swarm_counters *c, unsigned n)
{
    return (unsigned)kvt_rng_below(&c->rng, n);
}

static int64_t delta_of(unsigned adder)
{
    return INT64_C(1) << adder * SWARM_DIGIT_BITS;
}

void swarm_counters_init(swarm_counters *c, uint64_t seed)
{
    memset(c, 0, sizeof *c);
    kvt_rng_init(&c->rng, seed ^ STREAM);
    for (unsigned i = 0; i < SWARM_ADDERS; i++)
        c->adders[i].all = c;
}

/* --- the adders ------------------------------------------------------------------------------- */

static void end(swarm_adder *a, int err, int64_t sum)
{
    swarm_counters *c = a->all;

    a->running->end = ++c->now;
    a->running->err = err;
    a->running->sum = sum;
    a->running = NULL;
    c->running--;
    c->sums += err == KV_OK;
}

static void ask(swarm_adder *a);

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    swarm_adder *a = user;
    swarm_counters *c = a->all;
    swarm_adder *other = &c->adders[draw(c, SWARM_ADDERS)];

    (void)ticket;
    end(a, err, result->sum);
    if (!c->calm && other->running && *other->space && draw(c, CANCEL_ONE_IN) == 0)
        (void)kv_cancel(*other->space, other->ticket);
    if (err == KV_OK && draw(c, GOES_ON_ONE_IN) == 0)
        ask(a);
}

static void ask(swarm_adder *a)
{
    swarm_counters *c = a->all;
    unsigned adder = (unsigned)(a - c->adders);
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    int err;

    if (!*a->space || a->count == SWARM_ADDITIONS_MAX)
        return;
    q.call = KV_REQUEST_ADD;
    q.key = (kv_slice){KEY, strlen(KEY)};
    q.delta = delta_of(adder);
    q.op = &op;
    /* With equal timeouts, later requests have later deadlines, and so can share a proposal. */
    if (!c->calm)
        op.timeout_ms = draw(c, 4) ? 2500 : 20 + draw(c, 2000);
    a->count++;
    a->running = &c->additions[c->count++];
    *a->running = (swarm_addition){.begin = ++c->now, .adder = adder};
    c->running++;
    err = kv_submit(*a->space, &q, answered, a, &a->ticket);
    if (err)
        end(a, err, 0);
}

static void touched(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)err, (void)result;
    ((swarm_counters *)user)->running--;
}

static void touch(swarm_counters *c, kv *space)
{
    const kv_op op = {.size = sizeof op, .timeout_ms = c->calm ? 0 : 2500, .ttl_ms = KV_TTL_NONE};
    const kv_request q = {
        .size = sizeof q, .call = KV_REQUEST_TOUCH, .key = {KEY, strlen(KEY)}, .op = &op};

    if (space && kv_submit(space, &q, touched, c, NULL) == KV_OK)
        c->running++;
}

void swarm_counters_ask(swarm_counters *c, kv *const *const *spaces, unsigned machines)
{
    unsigned first = draw(c, machines), competing = draw(c, 4) ? 2 + draw(c, 2) : 1;

    for (unsigned i = 0; i < SWARM_ADDERS; i++) {
        swarm_adder *a = &c->adders[i];

        if (a->running)
            continue;
        a->space = spaces[(first + i % competing) % machines];
        if (draw(c, TOUCH_ONE_IN) == 0)
            touch(c, *a->space);
        ask(a);
    }
}

/* --- the judge -------------------------------------------------------------------------------- */

/* Successful additions come first, by their sums. The others follow, by their begins. */
static int compare(const void *left, const void *right)
{
    const swarm_addition *a = left, *b = right;

    if ((a->err == KV_OK) != (b->err == KV_OK))
        return a->err == KV_OK ? -1 : 1;
    if (a->err == KV_OK && a->sum != b->sum)
        return a->sum < b->sum ? -1 : 1;
    return (a->begin > b->begin) - (a->begin < b->begin);
}

/* Subtracts the uncertain additions from `gap` that may have taken effect directly before `next`.
 * It takes the earliest ones of each adder, because they are the first to be ruled out. fence: the
 * latest begin of the successful additions before `next`. */
static int64_t explain(swarm_counters *c, int64_t gap, const swarm_addition *next, uint32_t fence)
{
    for (swarm_addition *u = c->additions + c->sums; gap > 0 && u < c->additions + c->count; u++)
        if (u->err == KV_EUNCERTAIN && u->end > fence && u->begin < next->end &&
            (gap / delta_of(u->adder) & SWARM_ADDITIONS_MAX) > 0) {
            gap -= delta_of(u->adder);
            u->end = 0; /* so that it explains no other gap */
        }
    return gap;
}

static const char *wrong(swarm_counters *c, const swarm_addition *a, const char *what,
                         int64_t before)
{
    (void)snprintf(c->why, sizeof c->why,
                   "addition %u to the counter, of %#llx, is %s with the sum %#llx after %#llx: %s",
                   a->begin, (unsigned long long)delta_of(a->adder), kv_strerror(a->err),
                   (unsigned long long)a->sum, (unsigned long long)before, what);
    return c->why;
}

const char *swarm_counters_check(swarm_counters *c)
{
    int64_t before = 0;
    uint32_t fence = 0;

    if (c->running > 0)
        return "an addition to the counter has not ended";
    qsort(c->additions, c->count, sizeof *c->additions, compare);
    for (const swarm_addition *a = c->additions; a < c->additions + c->count; a++) {
        if (a->err == KV_ERANGE || a->err == KV_ECONFLICT || a->err == KV_ENOTSUP ||
            a->err == KV_EINVAL)
            return wrong(c, a, "nothing explains that error", before);
        if (a->err)
            continue;
        if (a->end < fence)
            return wrong(c, a, "it has ended before one with a lower sum began", before);
        if (a->sum - before < delta_of(a->adder) ||
            explain(c, a->sum - before - delta_of(a->adder), a, fence) != 0)
            return wrong(c, a, "an addition is lost or doubled, or a sum is wrong", before);
        before = a->sum;
        fence = a->begin > fence ? a->begin : fence;
    }
    return NULL;
}
