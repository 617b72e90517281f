/*
 * The checks (clauses) about messages: they arrive intact, and the send function neither blocks nor
 * keeps borrowed memory. See sim_transport_check.h.
 */
#include "sim/sim_transport_check.h"

#include <stdio.h>
#include <string.h>

#include "system/base/check.h"
#include "system/os/thread.h"

#define FLOOD         8192u /* number of messages that the receiver does not read */
#define FLOOD_LEN     1024u /* bytes in each of the FLOOD messages */
#define BATCH         8u    /* messages in one flush */
#define BATCH_LEN     300u
#define BATCH_TURNS   50u  /* steps before the batch is sent again */
#define STUCK_MS      250u /* period in which the sender's progress is checked */
#define STUCK_PERIODS 4u   /* periods without progress after which the sender counts as blocked */

/** Checks that messages of 1 to max_message bytes arrive intact. */
int kvi_tcheck_content(kvi_tcheck *c)
{
    static const size_t lengths[] = {1, 2, 7, 8, 9, 63, 255, 1199, 1200, 4095, 16384, 65536, 65537};

    for (size_t i = 0; i < sizeof lengths / sizeof lengths[0]; i++)
        if (lengths[i] < c->largest && !kvi_tcheck_transfer(c, 0, 1, lengths[i]))
            return 0;
    return kvi_tcheck_transfer(c, 0, 1, c->largest - 1) &&
           kvi_tcheck_transfer(c, 1, 0, c->largest) && kvi_tcheck_transfer(c, 0, 1, c->largest);
}

/** Checks that up to 64 parts, some of them empty, arrive as one message. */
int kvi_tcheck_parts(kvi_tcheck *c)
{
    static const size_t counts[] = {2, 3, 16, 63, 64};

    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        kvi_tcheck_message letter = {.from = 0, .address = c->config.addresses[1]};

        letter.parts = counts[i];
        for (letter.len = 8; letter.len <= c->largest; letter.len *= 11) {
            letter.id = kvi_tcheck_new_id(c);
            if (!kvi_tcheck_send_until_received(c, 1, &letter))
                return 0;
        }
    }
    return 1;
}

/** Checks that, after send has returned, the caller may reuse the memory of the parts and the
 *  address. */
int kvi_tcheck_borrowing(kvi_tcheck *c)
{
    static const size_t lengths[] = {8, 100, 1200, 30000};

    for (size_t i = 0; i < sizeof lengths / sizeof lengths[0]; i++) {
        kvi_tcheck_message letter = {.from = 0,
                                     .address = c->config.addresses[1],
                                     .id = kvi_tcheck_new_id(c),
                                     .len = kvi_min_size(lengths[i], c->largest),
                                     .parts = 3,
                                     .scramble = true};

        if (!kvi_tcheck_send_until_received(c, 1, &letter))
            return 0;
    }
    return 1;
}

/** Checks that an endpoint can send to its own address. */
int kvi_tcheck_loopback(kvi_tcheck *c)
{
    return kvi_tcheck_transfer(c, 0, 0, 1) && kvi_tcheck_transfer(c, 0, 0, 1000) &&
           kvi_tcheck_transfer(c, 1, 1, c->largest);
}

/** Checks that a reply can be sent to the sender's address, if the transport reports that
 *  address. */
int kvi_tcheck_sender(kvi_tcheck *c)
{
    char from[KVI_TCHECK_ADDRESS];
    kvi_tcheck_message answer = {.from = 1, .address = from, .len = 500};

    if (!kvi_tcheck_transfer(c, 0, 1, 500))
        return 0;
    kvi_tcheck_inbox_from(&c->end[1].inbox, from);
    if (!from[0])
        return KVI_TCHECK_NOT_APPLIES;
    answer.id = kvi_tcheck_new_id(c);
    return kvi_tcheck_send_until_received(c, 0, &answer);
}

/* Sends to an address without a listener. The transport may return an error or drop the message. */
static int try_address(kvi_tcheck *c, const char *address)
{
    kvi_tcheck_message letter = {.from = 0, .address = address, .len = 1000};

    for (unsigned i = 0; i < 5; i++) {
        int answer;

        letter.id = kvi_tcheck_new_id(c);
        answer = kvi_tcheck_send(c, &letter);
        if (answer > KV_OK)
            return kvi_tcheck_fail(c, "send returned %d, which is not an error code", answer);
        kvi_tcheck_step_all_times(c, 0, 5);
        if (!kvi_tcheck_no_send_blocked(c))
            return 0;
    }
    return 1;
}

/** Sending to an address without a listener, or to an invalid one, does no harm. */
int kvi_tcheck_unreachable(kvi_tcheck *c)
{
    static const char *const made_up[] = {"", " ", "%s%n%s", "\x01\x7f\xff:99999", ":::::", "/../"};
    char endless[4096];

    if (c->config.nobody && !try_address(c, c->config.nobody))
        return 0;
    for (size_t i = 0; i < sizeof made_up / sizeof made_up[0]; i++)
        if (!try_address(c, made_up[i]))
            return 0;
    memset(endless, 'a', sizeof endless);
    endless[sizeof endless - 1] = '\0';
    return try_address(c, endless) && kvi_tcheck_transfer(c, 0, 1, 1000);
}

/** After a reroute, messages to that address arrive again, and others are unaffected. reroute
 *  neither fails nor blocks, whatever the address is. */
int kvi_tcheck_reroute(kvi_tcheck *c)
{
    static const char *const made_up[] = {"", "%s%n%s", "\x01\x7f\xff:99999"};
    kv_transport *t = &c->end[0].transport;
    char address[KVI_TCHECK_ADDRESS];

    if (!t->reroute)
        return KVI_TCHECK_NOT_APPLIES;
    if (!kvi_tcheck_transfer(c, 0, 1, 700) || !kvi_tcheck_transfer(c, 0, 2, 700))
        return 0;
    for (size_t i = 0; i < sizeof made_up / sizeof made_up[0]; i++)
        t->reroute(t->self, made_up[i], i == 1);
    for (unsigned i = 0; i < 3; i++) {
        uint64_t begin = kvi_tcheck_now();

        (void)snprintf(address, sizeof address, "%s", c->config.addresses[1]);
        t->reroute(t->self, address, i > 0);
        memset(address, 'x', sizeof address - 1);
        if (kvi_tcheck_now() - begin > kvi_tcheck_slack_ns(c) && i == 2)
            return kvi_tcheck_fail(c, "reroute took more than %u ms", (unsigned)c->config.slack_ms);
        if (!kvi_tcheck_transfer(c, 0, 1, 701) || !kvi_tcheck_transfer(c, 0, 2, 701) ||
            !kvi_tcheck_transfer(c, 1, 0, 701))
            return 0;
    }
    return kvi_tcheck_none_damaged(c);
}

/* Sends the whole batch from endpoint 0 to the other two, including messages that have arrived
 * already. If only the missing ones were resent, a faulty transport that buffers just one message
 * per flush would deliver them one by one, and pass the check. */
static void send_batch(kvi_tcheck *c, const uint32_t *ids)
{
    for (unsigned i = 0; i < BATCH; i++) {
        kvi_tcheck_message letter = {.from = 0,
                                     .address = c->config.addresses[1 + i % 2],
                                     .id = ids[i],
                                     .len = BATCH_LEN,
                                     .urgency = i % 4 < 2 ? KV_SEND_URGENT : KV_SEND_NORMAL,
                                     .unflushed = true};

        /* Not a failure, because send may refuse a message. */
        if (kvi_tcheck_send(c, &letter) == KV_EBUSY) {
            kvi_tcheck_flush(c, 0);
            (void)kvi_tcheck_send(c, &letter);
        }
    }
    kvi_tcheck_flush(c, 0);
}

/* Returns the index of the first message of the batch that has not arrived; BATCH: all have. */
static unsigned first_missing(kvi_tcheck *c, const uint32_t *ids)
{
    unsigned i = 0;

    while (i < BATCH && kvi_tcheck_inbox_has(&c->end[1 + i % 2].inbox, ids[i], BATCH_LEN))
        i++;
    return i;
}

/** All messages sent before one flush arrive at each receiver, urgent and normal ones. */
int kvi_tcheck_batch(kvi_tcheck *c)
{
    uint64_t begin = kvi_tcheck_now();
    uint32_t ids[BATCH];
    unsigned missing;

    for (unsigned i = 0; i < BATCH; i++)
        ids[i] = kvi_tcheck_new_id(c);
    while ((missing = first_missing(c, ids)) < BATCH) {
        if (kvi_tcheck_now() - begin > kvi_tcheck_patience_ns(c))
            return kvi_tcheck_fail(c,
                                   "of %u messages sent before a flush, number %u%s never arrived",
                                   BATCH, missing + 1, missing % 4 < 2 ? ", an urgent one," : "");
        send_batch(c, ids);
        for (unsigned i = 0; i < BATCH_TURNS && first_missing(c, ids) < BATCH; i++)
            kvi_tcheck_step_all(c, 1 + i % 2);
    }
    return kvi_tcheck_none_damaged(c) && kvi_tcheck_no_send_blocked(c);
}

/* A send that blocks until the receiver reads would block forever, because one thread runs both
 * sender and receiver. So another thread watches, and steps the receiver if the sender makes no
 * progress. */
typedef struct watch {
    kvi_tcheck *check;
    kvi_os_notifier done;
    bool was_stuck;
} watch;

static void watch_sender(void *user)
{
    watch *w = user;
    unsigned still = 0, last = 0;

    while (!kvi_os_notifier_wait(&w->done, KVI_TCHECK_NS(w->was_stuck ? 10 : STUCK_MS))) {
        unsigned sends = atomic_load(&w->check->end[0].sends);

        still = sends == last ? still + 1 : 0;
        last = sends;
        if (still >= STUCK_PERIODS)
            w->was_stuck = true;
        if (w->was_stuck)
            (void)kvi_tcheck_step(w->check, 1, 0);
    }
}

static void flood(kvi_tcheck *c)
{
    kvi_tcheck_message letter = {.from = 0, .address = c->config.addresses[1], .len = FLOOD_LEN};

    for (unsigned i = 0; i < FLOOD && c->end[0].slow < KVI_TCHECK_SLOW_SENDS; i++) {
        letter.id = kvi_tcheck_new_id(c);
        (void)kvi_tcheck_send(c, &letter);
    }
}

/* A transport with threads of its own delivers at any time. Its inbox refuses messages instead,
 * to simulate a receiver that does not read. */
static void hold_receiver(kvi_tcheck *c, bool hold)
{
    kv_transport *t = &c->end[1].transport;
    char from[KVI_TCHECK_ADDRESS];

    if (t->step)
        return;
    kvi_tcheck_inbox_refuse(&c->end[1].inbox, hold ? 0 : -1);
    kvi_tcheck_inbox_from(&c->end[1].inbox, from);
    if (!hold && t->resume && from[0])
        t->resume(t->self, from);
}

/** Checks that send() never blocks, even if the receiver does not read, and that the connection
 *  recovers afterwards. */
int kvi_tcheck_flood(kvi_tcheck *c)
{
    watch w = {.check = c};
    kvi_os_thread thread;
    int err;

    kvi_os_notifier_open(&w.done);
    err = kvi_os_thread_start(&thread, "kv-test", watch_sender, &w);
    if (!err) {
        hold_receiver(c, true);
        flood(c);
        hold_receiver(c, false);
        kvi_os_notifier_set(&w.done);
        kvi_os_thread_join(&thread);
    }
    kvi_os_notifier_close(&w.done);
    if (err)
        return kvi_tcheck_fail(c, "cannot start a thread");
    if (w.was_stuck)
        return kvi_tcheck_fail(c, "send blocks until the receiver has read something");
    return kvi_tcheck_no_send_blocked(c) && kvi_tcheck_transfer(c, 0, 1, 1000) &&
           kvi_tcheck_transfer(c, 1, 0, 1000);
}
