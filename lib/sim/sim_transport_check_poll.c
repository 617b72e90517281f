/*
 * The checks (clauses) for hosts that poll. Such a host steps an endpoint only if its descriptor is
 * readable or its `next` deadline is due, and must miss no message. See sim_transport_check.h.
 */
#include "sim/sim_transport_check.h"

#include "system/os/pollable.h"

#define QUIET_MAX 200u /* steps after which an endpoint must be idle */
#define TRIES     3u   /* attempts, because a message may arrive between a poll and a step */

/* Messages that are sent before the receiver is stepped. They exceed a socket's buffer. */
#define BURST      16u
#define BURST_LEN  ((size_t)60000)
#define SILENCE_NS KVI_TCHECK_NS(20) /* if no step is due for this long, the test steps anyway */
/** Time without a delivery before missing messages are sent again. */
#define REPEAT_NS  KVI_TCHECK_NS(50)

/* --- One message ------------------------------------------------------------------------------ */

/* Checks that endpoint 0 becomes idle, as shown by its poll descriptor and by its transport's
 * `next` function. */
static int comes_to_rest(kvi_tcheck *c, int fd, const char *after)
{
    kv_transport *t = &c->end[0].transport;
    bool due = true;

    for (unsigned i = 0; due && i < QUIET_MAX; i++) {
        for (unsigned other = KVI_TCHECK_ENDPOINTS; other-- > 0;)
            (void)kvi_tcheck_step(c, other, 0);
        due = (fd >= 0 && kvi_os_readable(fd, 0)) || (t->next && t->next(t->self) == 0);
    }
    if (due)
        return kvi_tcheck_fail(c, "%s a polling application would spin without work: %s", after,
                               fd >= 0 && kvi_os_readable(fd, 0) ? "pollfd is readable"
                                                                 : "next is 0");
    if (t->next && t->next(t->self) < -1)
        return kvi_tcheck_fail(c, "next returned less than -1");
    return 1;
}

static int wake_shows(kvi_tcheck *c, int fd)
{
    kv_transport *t = &c->end[0].transport;

    t->wake(t->self);
    if (!kvi_os_readable(fd, kvi_tcheck_slack_ns(c)))
        return kvi_tcheck_fail(c, "pollfd is not readable after a wake");
    if (!kvi_os_readable(fd, 0))
        return kvi_tcheck_fail(c, "pollfd is readable after a wake, but not until the next step");
    return comes_to_rest(c, fd, "after a wake and a step");
}

static int message_shows(kvi_tcheck *c, int fd)
{
    kvi_tcheck_message letter = {
        .from = 1, .address = c->config.addresses[0], .id = kvi_tcheck_new_id(c), .len = 700};
    uint64_t begin = kvi_tcheck_now();

    while (!kvi_tcheck_inbox_has(&c->end[0].inbox, letter.id, letter.len)) {
        if (kvi_tcheck_now() - begin > kvi_tcheck_patience_ns(c))
            return kvi_tcheck_fail(c, "pollfd did not become readable for a message");
        (void)kvi_tcheck_send(c, &letter);
        for (unsigned i = 0; i < 50 && !kvi_os_readable(fd, KVI_TCHECK_NS(2)); i++) {
            (void)kvi_tcheck_step(c, 1, 0);
            (void)kvi_tcheck_step(c, 2, 0);
        }
        while (kvi_os_readable(fd, 0) && kvi_tcheck_now() - begin <= kvi_tcheck_patience_ns(c))
            (void)kvi_tcheck_step(c, 0, 0);
    }
    return comes_to_rest(c, fd, "after a message was delivered");
}

/** Checks that the poll descriptor is readable exactly while the transport's `step` has work, and
 *  that its `next` reports the same. */
int kvi_tcheck_pollfd(kvi_tcheck *c)
{
    kv_transport *t = &c->end[0].transport;
    int fd;

    if (!t->step || (!t->pollfd && !t->next))
        return KVI_TCHECK_NOT_APPLIES;
    fd = t->pollfd ? t->pollfd(t->self) : -1;
    if (!comes_to_rest(c, fd, "at the start"))
        return 0;
    if (fd < 0)
        return 1;
    if (!wake_shows(c, fd) || !message_shows(c, fd) || !kvi_tcheck_none_damaged(c))
        return 0;
    if (t->pollfd(t->self) != fd)
        return kvi_tcheck_fail(c, "pollfd returned another descriptor than before");
    return 1;
}

/* --- Many messages ---------------------------------------------------------------------------- */

typedef struct burst {
    /* The message ids, by sender. Endpoint 0 sends to 1, the others to 0. */
    uint32_t id[KVI_TCHECK_ENDPOINTS][BURST];
    size_t len;
    unsigned missing; /* number of missing messages at progress_at */
    uint64_t begin, progress_at, quiet_since;
} burst;

static unsigned receiver(unsigned from)
{
    return from == 0 ? 1 : 0;
}

/* Sends the messages that have not arrived. */
static void send_missing(kvi_tcheck *c, const burst *b)
{
    for (unsigned from = 0; from < KVI_TCHECK_ENDPOINTS; from++)
        for (unsigned i = 0; i < BURST; i++) {
            unsigned to = receiver(from);
            kvi_tcheck_message letter = {.from = from,
                                         .address = c->config.addresses[to],
                                         .id = b->id[from][i],
                                         .len = b->len};

            if (!kvi_tcheck_inbox_has(&c->end[to].inbox, letter.id, letter.len))
                (void)kvi_tcheck_send(c, &letter);
        }
}

static unsigned count_missing(kvi_tcheck *c, const burst *b)
{
    unsigned missing = 0;

    for (unsigned from = 0; from < KVI_TCHECK_ENDPOINTS; from++)
        for (unsigned i = 0; i < BURST; i++)
            missing += !kvi_tcheck_inbox_has(&c->end[receiver(from)].inbox, b->id[from][i], b->len);
    return missing;
}

/* Steps the endpoints that are due now. Returns whether there was one. *sleeper, *sleep_ns: the
 * endpoint with the earliest deadline, and the time until then. */
static bool step_due_now(kvi_tcheck *c, unsigned *sleeper, uint64_t *sleep_ns)
{
    bool any = false;

    *sleep_ns = UINT64_MAX;
    for (unsigned i = 0; i < KVI_TCHECK_ENDPOINTS; i++) {
        kv_transport *t = &c->end[i].transport;
        int64_t next = t->next ? t->next(t->self) : -1;

        if (next == 0 || kvi_os_readable(t->pollfd(t->self), 0)) {
            (void)kvi_tcheck_step(c, i, 0);
            any = true;
        } else if (next > 0 && (uint64_t)next < *sleep_ns) {
            *sleep_ns = (uint64_t)next;
            *sleeper = i;
        }
    }
    return any;
}

/* Steps the endpoints that are due, like a host that polls. If none is due now but one will be
 * soon, waits for it. Returns whether an endpoint was stepped. */
static bool step_due(kvi_tcheck *c)
{
    unsigned sleeper = 0;
    uint64_t sleep_ns;

    if (step_due_now(c, &sleeper, &sleep_ns))
        return true;
    if (sleep_ns > kvi_tcheck_slack_ns(c))
        return false;
    (void)kvi_os_readable(c->end[sleeper].transport.pollfd(c->end[sleeper].transport.self),
                          /* Rounded up, because poll() counts milliseconds. */
                          sleep_ns + KVI_TCHECK_NS(1) - 1);
    (void)kvi_tcheck_step(c, sleeper, 0);
    return true;
}

/* Called when no endpoint is due. Returns whether a step still delivers a message. If so, *silent
 * is the endpoint that had the message without saying that it was due. */
static bool hides_message(kvi_tcheck *c, const burst *b, unsigned *silent)
{
    unsigned before = count_missing(c, b);

    for (unsigned i = 0; i < KVI_TCHECK_ENDPOINTS; i++) {
        (void)kvi_tcheck_step(c, i, 0);
        /* Deliver what endpoint i has sent just now. */
        for (unsigned to = 0; to < KVI_TCHECK_ENDPOINTS; to++)
            if (to != i &&
                kvi_os_readable(c->end[to].transport.pollfd(c->end[to].transport.self), 0))
                (void)kvi_tcheck_step(c, to, 0);
        if (count_missing(c, b) < before) {
            *silent = i;
            return true;
        }
    }
    return false;
}

/* Records progress, and sends missing messages again, because the network may have lost them. */
static void watch(kvi_tcheck *c, burst *b, unsigned missing, uint64_t now)
{
    if (missing < b->missing) {
        b->missing = missing;
        b->progress_at = now;
    } else if (now - b->progress_at > REPEAT_NS) {
        send_missing(c, b);
        b->progress_at = now;
    }
}

/* Transfers all messages as an application with its own poll loop would. */
static int carry_burst(kvi_tcheck *c, burst *b)
{
    unsigned silences = 0, silent = 0, missing;

    while ((missing = count_missing(c, b)) > 0) {
        uint64_t now = kvi_tcheck_now();

        if (now - b->begin > kvi_tcheck_patience_ns(c))
            return kvi_tcheck_fail(
                c, "an application that follows pollfd and next did not get %u of %u messages",
                missing, KVI_TCHECK_ENDPOINTS * BURST);
        watch(c, b, missing, now);
        if (step_due(c)) {
            b->quiet_since = now;
            continue;
        }
        if (now - b->quiet_since < SILENCE_NS) {
            (void)kvi_os_readable(c->end[0].transport.pollfd(c->end[0].transport.self),
                                  KVI_TCHECK_NS(1));
            continue;
        }
        if (hides_message(c, b, &silent) && ++silences == TRIES)
            return kvi_tcheck_fail(c,
                                   "endpoint %u has messages that a step would deliver or send, "
                                   "but its pollfd is not readable and its next is not due",
                                   silent);
        b->quiet_since = now;
    }
    return 1;
}

/** Checks that while a message waits to be delivered or sent, either the transport's descriptor is
 *  readable, or its `next` function returns a time for the next step. */
int kvi_tcheck_backlog(kvi_tcheck *c)
{
    burst b = {.len = kvi_min_size(BURST_LEN, c->largest),
               .missing = KVI_TCHECK_ENDPOINTS * BURST,
               .begin = kvi_tcheck_now()};

    for (unsigned i = 0; i < KVI_TCHECK_ENDPOINTS; i++) {
        kv_transport *t = &c->end[i].transport;

        if (!t->step || !t->pollfd || t->pollfd(t->self) < 0)
            return KVI_TCHECK_NOT_APPLIES;
        for (unsigned m = 0; m < BURST; m++)
            b.id[i][m] = kvi_tcheck_new_id(c);
    }
    b.quiet_since = b.progress_at = b.begin;
    send_missing(c, &b);
    if (!carry_burst(c, &b) || !kvi_tcheck_none_damaged(c))
        return 0;
    return comes_to_rest(c, c->end[0].transport.pollfd(c->end[0].transport.self),
                         "after many messages were sent and delivered");
}
