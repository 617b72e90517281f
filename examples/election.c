/*
 * A lock that serves its waiters in turn, in a strong keyspace. Its holder is the elected leader,
 * and a watch of the lock's key reports the leader's name. Waiters do not poll.
 *
 * 1. The keys are a queue, in the order of their numbers. Place 0 is the lock. A waiter draws a
 *    greater number from a counter.
 * 2. The waiter watches the queue. When it is the first, it puts place 0 if that is absent. This
 *    condition alone keeps two holders apart; the queue only gives the order.
 * 3. All places expire unless they are renewed. So a process that dies gives up its place.
 * 4. A paused holder may not know that its lock has expired. So it passes a fencing token to the
 *    resource, which refuses a token if it has seen a greater one (see lock.c).
 * 5. The context of a failed put permits no write. So after a failed renewal, the holder's later
 *    writes fail, and cannot replace the lock of the next leader.
 *
 * Exit status: 0 if the candidates lead in the order of their arrival, otherwise 1.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "three_nodes.h"

#define QUEUE    "{leader}/queue/" /* the hash tag keeps these keys in order */
#define COUNTER  "{leader}/counter"
#define LEAD_MS  3000u  /* a leader renews its lock well within this time */
#define WAIT_MS  30000u /* the same for a waiter and its place */
#define RENEW_MS (WAIT_MS / 3)

/* --- the lock --------------------------------------------------------------------------------- */

struct place {
    char key[sizeof QUEUE + 19];
};

struct candidate {
    kv *space;
    const char *name;
    struct place place;
    kv_result lock; /* has the context of its last put of place 0 */
    int64_t token;
};

static struct place place_of(int64_t number)
{
    struct place p;

    (void)snprintf(p.key, sizeof p.key, QUEUE "%019" PRId64, number & INT64_MAX);
    return p;
}

static int draw_number(kv *space, int64_t *number)
{
    kv_result r = KV_RESULT_INIT;
    int err = kv_add(space, COUNTER, strlen(COUNTER), 1, NULL, &r);

    *number = r.sum;
    kv_result_free(&r);
    return err;
}

static int put_name(struct candidate *c, struct place p, const kv_op *op, kv_result *result)
{
    return kv_put(c->space, p.key, strlen(p.key), c->name, strlen(c->name), op, result);
}

static int keep_place(struct candidate *c)
{
    kv_op op = KV_OP_INIT;

    op.ttl_ms = WAIT_MS;
    return put_name(c, c->place, &op, NULL);
}

static int join_queue(struct candidate *c)
{
    int64_t number;
    int err = draw_number(c->space, &number);

    c->place = place_of(number);
    return err ? err : keep_place(c);
}

/** After any error, c is no longer the leader, and has to join the queue again (5). KV_ECONFLICT:
 *  the lock has expired. */
static int renew(struct candidate *c)
{
    kv_op if_mine = KV_OP_INIT;

    if_mine.context = c->lock.context;
    if_mine.ttl_ms = LEAD_MS;
    return put_name(c, place_of(0), &if_mine, &c->lock);
}

/** KV_ECONFLICT: the lock had expired. KV_EINVAL: a renewal had failed. */
static int resign(struct candidate *c)
{
    const struct place lock = place_of(0);
    kv_op if_mine = KV_OP_INIT;

    if_mine.context = c->lock.context;
    return kv_delete(c->space, lock.key, strlen(lock.key), &if_mine, NULL);
}

/** KV_ECONFLICT: the lock is held, or another waiter is ahead. */
static int check_first(const struct candidate *c)
{
    kv_range range = KV_RANGE_INIT;
    kv_iter *ahead;
    int err;

    range.prefix = (kv_slice){QUEUE, strlen(QUEUE)};
    range.to = (kv_slice){c->place.key, strlen(c->place.key)};
    err = kv_iter_open(c->space, &range, &ahead);
    if (err)
        return err;
    err = kv_iter_next(ahead, NULL);
    kv_iter_close(ahead);
    return err == KV_ENOTFOUND ? KV_OK : err == KV_OK ? KV_ECONFLICT : err;
}

/** The renewal proves that c had the lock when it drew its token. So the token is greater than
 *  those of all earlier leaders, and less than those of all later ones. */
static int try_lock(struct candidate *c)
{
    kv_op if_free = KV_OP_INIT;
    int err = check_first(c);

    if_free.condition = KV_IF_ABSENT;
    if_free.ttl_ms = LEAD_MS;
    if (!err)
        err = put_name(c, place_of(0), &if_free, &c->lock);
    if (!err)
        err = draw_number(c->space, &c->token);
    return err ? err : renew(c);
}

/** Waits until c has the lock, and leaves the queue. After an error, the lock may remain taken
 *  until it expires. */
static int await_turn(struct candidate *c)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_result event = KV_RESULT_INIT;
    time_t kept = time(NULL);
    kv_watch *watch = NULL;
    int err;

    o.flags = KV_WATCH_PREFIX;
    o.key = (kv_slice){QUEUE, strlen(QUEUE)};
    err = kv_watch_open(c->space, &o, &watch);
    while (watch) {
        err = kv_watch_next(watch, RENEW_MS, &event);
        if (!err)
            err = event.event == KV_EVENT_CURRENT ? try_lock(c) : KV_ECONFLICT;
        if (err != KV_ECONFLICT && err != KV_ENOTFOUND)
            break;
        if (time(NULL) - kept >= RENEW_MS / 1000 && keep_place(c) == KV_OK)
            kept = time(NULL);
    }
    kv_watch_close(watch);
    kv_result_free(&event);
    (void)kv_delete(c->space, c->place.key, strlen(c->place.key), NULL, NULL); /* or it expires */
    return err;
}

/* --- three candidates ------------------------------------------------------------------------- */

static const char *const NAMES[NODES] = {"ann", "bob", "eve"};

static pthread_mutex_t resource_lock = PTHREAD_MUTEX_INITIALIZER;
static struct {
    int64_t newest; /* token */
    char users[16];
} resource;

/** Returns 0 if a later leader has used the resource. */
static int use_resource(const struct candidate *c)
{
    int allowed;

    pthread_mutex_lock(&resource_lock);
    allowed = c->token >= resource.newest;
    if (allowed) {
        resource.newest = c->token;
        resource.users[strlen(resource.users)] = c->name[0];
    }
    printf("%s has token %" PRId64 ": %s\n", c->name, c->token, allowed ? "leads" : "is refused");
    pthread_mutex_unlock(&resource_lock);
    return allowed;
}

static void *stand(void *arg)
{
    struct candidate *c = arg;

    if (await_turn(c) != KV_OK)
        fprintf(stderr, "%s: %s\n", c->name, kv_error_detail());
    else if (use_resource(c) && strcmp(c->name, "bob") != 0) /* bob stalls, and keeps the lock */
        (void)resign(c);
    return NULL;
}

int main(void)
{
    struct candidate candidates[NODES];
    pthread_t threads[NODES];
    struct three_nodes n;
    int good;

    if (open_three_nodes(&n))
        return 1;
    for (int i = 0; i < NODES; i++) {
        candidates[i] =
            (struct candidate){.space = n.space[i], .name = NAMES[i], .lock = KV_RESULT_INIT};
        if (join_queue(&candidates[i]) != KV_OK)
            return 1;
    }
    for (int i = NODES; i-- > 0;) /* the last one to arrive is the first to wait */
        if (pthread_create(&threads[i], NULL, stand, &candidates[i]))
            return 1;
    for (int i = 0; i < NODES; i++)
        pthread_join(threads[i], NULL);
    good = !use_resource(&candidates[1]) && renew(&candidates[1]) == KV_ECONFLICT &&
           renew(&candidates[1]) == KV_EINVAL && resign(&candidates[1]) == KV_EINVAL &&
           strcmp(resource.users, "abe") == 0;
    printf("%s: all have led in turn, and the one that stalled is fenced off\n",
           good ? "ok" : "WRONG");
    for (int i = 0; i < NODES; i++)
        kv_result_free(&candidates[i].lock);
    return close_three_nodes(&n) || !good;
}
