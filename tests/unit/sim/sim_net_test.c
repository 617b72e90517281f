/* The simulated network: loss, duplication, partitions, delay, flow control and sender
 * addresses. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/node/inbox.h"
#include "sim/sim_net.h"
#include "support/check.h"
#include "system/base/error.h"

#define MACHINES 3
#define MS       KVI_MS_NS

/* The part of a store that the network sees. */
typedef struct store {
    kv_inbox inbox;
    kv_transport t;
    unsigned got, notified, unreachable;
    char last[64], from[64], identity[64];
    unsigned order[512];
    unsigned refuse; /* number of further messages to refuse with KV_EBUSY */
} store;

typedef struct fixture {
    kvi_mem mem;
    kvi_sim_world w;
    kvi_sim_net net;
    store store[MACHINES];
    unsigned taps;
} fixture;

static int deliver(kv_inbox *inbox, const kv_peer *from, const void *message, size_t len)
{
    store *s = KVI_CONTAINER_OF(inbox, store, inbox);

    if (s->refuse > 0) {
        s->refuse--;
        return KV_EBUSY;
    }
    (void)snprintf(s->last, sizeof s->last, "%.*s", (int)kvi_min_size(len, 60),
                   (const char *)message);
    (void)snprintf(s->from, sizeof s->from, "%s", from->address);
    (void)snprintf(s->identity, sizeof s->identity, "%.*s", (int)from->identity.len,
                   (const char *)from->identity.data);
    if (s->got < 512)
        s->order[s->got] = (unsigned)strtoul(s->last, NULL, 10);
    s->got++;
    return KV_OK;
}

static void note_unreachable(kv_inbox *inbox, const char *address)
{
    (void)address;
    KVI_CONTAINER_OF(inbox, store, inbox)->unreachable++;
}

static void notify(void *user)
{
    store *s = user;

    s->notified++;
}

static void start(fixture *s, unsigned i)
{
    char name[8];

    (void)snprintf(name, sizeof name, "m%u", i);
    OK(s->store[i].t.start(s->store[i].t.self, &s->store[i].inbox, NULL, name));
}

static void begin(fixture *s, uint64_t seed)
{
    memset(s, 0, sizeof *s);
    kvi_mem_init(&s->mem, NULL);
    kvi_sim_world_init(&s->w, &s->mem, seed);
    OK(kvi_sim_net_init(&s->net, &s->w, &s->mem, MACHINES));
    s->net.knobs = (kvi_sim_net_knobs){.delay_min_ns = MS, .delay_max_ns = 2 * MS};
    for (unsigned i = 0; i < MACHINES; i++) {
        s->store[i].inbox.deliver = deliver;
        s->store[i].inbox.note_unreachable = note_unreachable;
        s->net.endpoints[i].notify = notify;
        s->net.endpoints[i].user = &s->store[i];
        kvi_sim_net_transport(&s->net.endpoints[i], &s->store[i].t);
        start(s, i);
    }
}

static void stop(fixture *s, unsigned i)
{
    s->store[i].t.stop(s->store[i].t.self);
}

static void end(fixture *s)
{
    for (unsigned i = 0; i < MACHINES; i++)
        if (s->net.endpoints[i].inbox)
            stop(s, i);
    kvi_sim_net_deinit(&s->net);
    kvi_sim_world_deinit(&s->w);
}

static int say(fixture *s, unsigned from, const char *to, const char *text)
{
    kv_slice part = {text, strlen(text)};

    return s->store[from].t.send(s->store[from].t.self, to, &part, 1, KV_SEND_NORMAL);
}

static void step(fixture *s, unsigned i, uint64_t wait_ns)
{
    OK(s->store[i].t.step(s->store[i].t.self, wait_ns));
}

/* Advances the time, and steps all stores. */
static void run(fixture *s, uint64_t ns)
{
    kvi_sim_world_run(&s->w, s->w.now_ns + ns, NULL, NULL);
    for (unsigned i = 0; i < MACHINES; i++)
        step(s, i, 0);
}

Test(sim_net, a_connection_is_set_up_once_and_its_end_is_reported)
{
    fixture s;

    begin(&s, 1);
    s.net.like_tcp = true;
    OK(kvi_sim_links_shape(&s.net.links, &(kvi_sim_link_shape){0}));
    kvi_sim_links_set_times(&s.net.links, 0, 1, (kvi_sim_link_times){10 * MS, 100 * MS});
    for (unsigned life = 0; life < 2; life++) {
        OK(say(&s, 0, "m1", "first"));
        run(&s, 110 * MS);
        cr_assert_eq(s.store[1].got, 2 * life);
        run(&s, 2 * MS);
        OK(say(&s, 0, "m1", "second"));
        run(&s, 12 * MS);
        cr_assert_eq(s.store[1].got, 2 * life + 2);
        stop(&s, 1);
        start(&s, 1);
        OK(say(&s, 0, "m1", "lost with the connection"));
        run(&s, 12 * MS);
        cr_assert_eq(s.store[0].unreachable, life + 1);
    }
    stop(&s, 1);
    OK(say(&s, 0, "m1", "refused"));
    kvi_sim_world_run(&s.w, s.w.now_ns + 100 * MS, NULL, NULL);
    step(&s, 0, 0);
    cr_assert_eq(s.store[0].unreachable, 3);
    cr_assert_eq(s.store[1].got, 4);
    end(&s);
}

Test(sim_net, a_message_arrives_later_whole_and_vouched_for)
{
    const kv_slice parts[3] = {{"one", 3}, {NULL, 0}, {"two", 3}};
    fixture s;

    begin(&s, 1);
    OK(s.store[0].t.send(s.store[0].t.self, "m1", parts, 3, KV_SEND_URGENT));
    kvi_sim_world_run(&s.w, MS - 1, NULL, NULL);
    cr_assert_eq(s.store[1].t.next(s.store[1].t.self), -1);
    step(&s, 1, 0);
    cr_assert_eq(s.store[1].got, 0);
    kvi_sim_world_run(&s.w, 2 * MS, NULL, NULL);
    cr_assert_eq(s.store[1].notified, 1);
    cr_assert_eq(s.store[1].got, 0, "it waits for the step");
    cr_assert_eq(s.store[1].t.next(s.store[1].t.self), 0);
    step(&s, 1, 0);
    cr_assert_eq(s.store[1].got, 1);
    cr_assert_str_eq(s.store[1].last, "onetwo");
    cr_assert_str_eq(s.store[1].from, "m0");
    cr_assert_str_eq(s.store[1].identity, "m0");
    end(&s);
}

Test(sim_net, starts_at_its_own_address_once)
{
    fixture s;

    begin(&s, 1);
    cr_assert_eq(s.store[0].t.start(s.store[0].t.self, &s.store[0].inbox, NULL, "m0"), KV_EINUSE);
    stop(&s, 0);
    cr_assert_eq(s.store[0].t.start(s.store[0].t.self, &s.store[0].inbox, NULL, "m1"), KV_EINVAL);
    start(&s, 0);
    cr_assert_eq(say(&s, 1, "nobody", "x"), KV_EUNAVAILABLE);
    OK(say(&s, 1, "m1", "to myself"));
    run(&s, 2 * MS);
    cr_assert_str_eq(s.store[1].last, "to myself");
    end(&s);
}

Test(sim_net, addresses_change_hands)
{
    fixture s;

    begin(&s, 1);
    stop(&s, 1);
    kvi_sim_endpoint_move(&s.net.endpoints[1], "m2");
    cr_assert_eq(s.store[1].t.start(s.store[1].t.self, &s.store[1].inbox, NULL, "m2"), KV_EINUSE);
    stop(&s, 2);
    OK(s.store[1].t.start(s.store[1].t.self, &s.store[1].inbox, NULL, "m2"));
    OK(say(&s, 0, "m2", "to whoever listens"));
    cr_assert_eq(say(&s, 0, "m1", "x"), KV_EUNAVAILABLE);
    OK(say(&s, 1, "m0", "back"));
    run(&s, 2 * MS);
    cr_assert_str_eq(s.store[1].last, "to whoever listens");
    cr_assert_str_eq(s.store[0].from, "m2");
    end(&s);
}

Test(sim_net, a_name_that_is_out_of_date_leads_elsewhere)
{
    fixture s;

    begin(&s, 1);
    OK(kvi_sim_routes_redirect(&s.net.paths, 0, "m1", 0));
    OK(kvi_sim_routes_redirect(&s.net.paths, 0, "m1", 2)); /* replaces the previous redirection */
    OK(say(&s, 0, "m1", "by an old name"));
    OK(say(&s, 2, "m1", "by a good one"));
    run(&s, 2 * MS);
    cr_assert_str_eq(s.store[2].last, "by an old name");
    cr_assert_str_eq(s.store[1].last, "by a good one");
    OK(kvi_sim_routes_redirect(&s.net.paths, 0, "m1", KVI_SIM_NOWHERE));
    cr_assert_eq(say(&s, 0, "m1", "x"), KV_EUNAVAILABLE);
    kvi_sim_routes_end_redirect(&s.net.paths, 0, "m1");
    OK(say(&s, 0, "m1", "right again"));
    run(&s, 2 * MS);
    cr_assert_str_eq(s.store[1].last, "right again");
    end(&s);
}

Test(sim_net, a_narrow_path_loses_large_messages_alone)
{
    fixture s;

    begin(&s, 1);
    kvi_sim_routes_limit_size(&s.net.paths, 0, 1, 5);
    OK(say(&s, 0, "m1", "small"));
    OK(say(&s, 0, "m1", "larger"));
    OK(say(&s, 1, "m0", "back it is wide"));
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 1);
    cr_assert_str_eq(s.store[1].last, "small");
    cr_assert_str_eq(s.store[0].last, "back it is wide");
    kvi_sim_routes_reset(&s.net.paths);
    OK(say(&s, 0, "m1", "larger"));
    run(&s, 2 * MS);
    cr_assert_str_eq(s.store[1].last, "larger");
    end(&s);
}

Test(sim_net, loses_messages_at_the_configured_rate)
{
    fixture s;

    begin(&s, 5);
    s.net.knobs.loss_ppm = 500000;
    for (unsigned i = 0; i < 400; i++)
        OK(say(&s, 0, "m1", "x"));
    run(&s, 2 * MS);
    cr_assert(s.store[1].got > 120 && s.store[1].got < 280, "%u", s.store[1].got);
    cr_assert_eq(s.net.lost, 400 - s.store[1].got);
    cr_assert_eq(s.net.sent, 400);
    s.net.knobs.loss_ppm = 1000000;
    s.store[1].got = 0;
    for (unsigned i = 0; i < 100; i++)
        OK(say(&s, 0, "m1", "x"));
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 0);
    end(&s);
}

Test(sim_net, doubles_and_reorders)
{
    fixture s;
    bool overtaken = false;

    begin(&s, 5);
    s.net.knobs.duplicate_ppm = 1000000;
    s.net.knobs.slow_ppm = 300000;
    s.net.knobs.slow_ns = 20 * MS;
    for (unsigned i = 0; i < 100; i++) {
        char text[8];

        (void)snprintf(text, sizeof text, "%u", i);
        OK(say(&s, 0, "m1", text));
    }
    run(&s, 30 * MS);
    cr_assert_eq(s.store[1].got, 200);
    for (unsigned i = 1; i < 200; i++)
        overtaken |= s.store[1].order[i] < s.store[1].order[i - 1];
    cr_assert(overtaken);
    end(&s);
}

Test(sim_net, partition_is_one_way_and_holds_messages_in_flight)
{
    fixture s;

    begin(&s, 1);
    OK(say(&s, 0, "m1", "under way"));
    s.net.cuts[0 * MACHINES + 1] = true;
    OK(say(&s, 0, "m1", "after"));
    OK(say(&s, 1, "m0", "back"));
    OK(say(&s, 0, "m2", "aside"));
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 0);
    cr_assert_str_eq(s.store[0].last, "back");
    cr_assert_str_eq(s.store[2].last, "aside");
    s.net.cuts[0 * MACHINES + 1] = false;
    OK(say(&s, 0, "m1", "mended"));
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 1);
    cr_assert_str_eq(s.store[1].last, "mended");
    end(&s);
}

Test(sim_net, messages_in_flight_to_a_stopped_endpoint_never_arrive)
{
    fixture s;

    begin(&s, 1);
    OK(say(&s, 0, "m1", "old"));
    stop(&s, 1);
    OK(say(&s, 0, "m1", "nobody there"));
    start(&s, 1);
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 0);
    OK(say(&s, 0, "m1", "arrived and not taken"));
    kvi_sim_world_run(&s.w, s.w.now_ns + 2 * MS, NULL, NULL);
    stop(&s, 1);
    start(&s, 1);
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 0);
    OK(say(&s, 0, "m1", "new"));
    run(&s, 2 * MS);
    cr_assert_str_eq(s.store[1].last, "new");
    end(&s);
}

Test(sim_net, refused_messages_wait_for_resume_in_order)
{
    fixture s;

    begin(&s, 1);
    s.net.knobs.delay_max_ns = MS;
    OK(say(&s, 0, "m1", "1"));
    OK(say(&s, 0, "m1", "2"));
    s.store[1].refuse = 1;
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 0);
    cr_assert_eq(s.store[1].t.next(s.store[1].t.self), -1, "not before resume");
    step(&s, 1, 0);
    cr_assert_eq(s.store[1].got, 0);
    s.store[1].t.resume(s.store[1].t.self, "m0");
    cr_assert_eq(s.store[1].t.next(s.store[1].t.self), 0);
    step(&s, 1, 0);
    cr_assert_eq(s.store[1].got, 2);
    cr_assert_eq(s.store[1].order[0], 1);
    end(&s);
}

Test(sim_net, a_step_that_waits_lets_the_world_go_on)
{
    fixture s;

    begin(&s, 1);
    OK(say(&s, 0, "m1", "x"));
    step(&s, 1, UINT64_MAX);
    cr_assert_eq(s.store[1].got, 1);
    cr_assert(s.w.now_ns >= MS && s.w.now_ns <= 2 * MS);
    step(&s, 1, 5 * MS);
    cr_assert(s.w.now_ns >= 6 * MS, "nothing came: the time is over");
    s.store[1].t.wake(s.store[1].t.self);
    step(&s, 1, UINT64_MAX);
    cr_assert(s.w.now_ns <= 7 * MS);
    end(&s);
}

Test(sim_net, paused_endpoint_gets_nothing_until_it_resumes)
{
    fixture s;

    begin(&s, 1);
    s.net.endpoints[1].paused = true;
    OK(say(&s, 0, "m1", "x"));
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 0);
    cr_assert_eq(s.store[1].t.next(s.store[1].t.self), -1);
    s.net.endpoints[1].paused = false;
    step(&s, 1, 0);
    cr_assert_eq(s.store[1].got, 1);
    end(&s);
}

static void tap(void *user, unsigned from, unsigned to, kvi_slice message)
{
    fixture *s = user;

    cr_assert_eq(from, 0);
    cr_assert_eq(to, 1);
    cr_assert_eq(message.len, 1);
    s->taps++;
}

Test(sim_net, is_tapped_and_injected_into)
{
    fixture s;

    begin(&s, 1);
    kvi_sim_net_tap(&s.net, tap, &s);
    s.net.knobs.loss_ppm = 1000000;
    OK(say(&s, 0, "m1", "x"));
    cr_assert_eq(s.taps, 1, "before its fate is drawn");
    kvi_sim_net_tap(&s.net, NULL, NULL);
    OK(kvi_sim_net_inject(&s.net, "stranger", 1, "hello", 5));
    run(&s, 2 * MS);
    cr_assert_eq(s.store[1].got, 1);
    cr_assert_str_eq(s.store[1].from, "stranger");
    OK(kvi_sim_net_inject(&s.net, "stranger", 1, "late", 4));
    end(&s); /* frees the messages in flight */
}

static uint64_t trace_of(uint64_t seed)
{
    uint64_t trace;
    fixture s;

    begin(&s, seed);
    s.net.knobs.loss_ppm = s.net.knobs.duplicate_ppm = s.net.knobs.slow_ppm = 200000;
    s.net.knobs.slow_ns = 5 * MS;
    for (unsigned i = 0; i < 50; i++) {
        OK(say(&s, i % 3, "m1", "x"));
        run(&s, MS / 2);
    }
    run(&s, 10 * MS);
    trace = s.w.trace;
    end(&s);
    return trace;
}

Test(sim_net, a_seed_is_a_run)
{
    cr_assert_eq(trace_of(3), trace_of(3));
    cr_assert_neq(trace_of(3), trace_of(4));
}

static void shape(fixture *s, kvi_sim_link_shape links)
{
    s->net.knobs.delay_max_ns = MS;
    OK(kvi_sim_links_shape(&s->net.links, &links));
}

Test(sim_net, only_a_message_to_another_site_goes_far)
{
    fixture s;

    begin(&s, 1);
    shape(&s, (kvi_sim_link_shape){.far_ns = 40 * MS});
    kvi_sim_links_place(&s.net.links, 1, 0);
    OK(say(&s, 0, "m1", "near"));
    OK(say(&s, 0, "m2", "far"));
    run(&s, 40 * MS);
    cr_assert_eq(s.store[1].got, 1);
    cr_assert_eq(s.store[2].got, 0);
    run(&s, MS);
    cr_assert_eq(s.store[2].got, 1);
    end(&s);
}

Test(sim_net, a_queue_delays_and_refuses_all_but_urgent_messages)
{
    const kv_slice ping = {"3", 1};
    fixture s;

    for (int per_peer = 0; per_peer < 2; per_peer++) {
        begin(&s, 1);
        shape(&s, (kvi_sim_link_shape){.rate = 1000, .queue_bytes = 25, .per_peer = per_peer});
        OK(say(&s, 0, "m1", "1 is first"));
        OK(say(&s, 0, "m1", "2 is later"));
        cr_assert_eq(say(&s, 0, "m1", "is refused"), KV_EBUSY);
        cr_assert_eq(say(&s, 0, "m2", "other peer"), per_peer ? KV_OK : KV_EBUSY);
        OK(s.store[0].t.send(s.store[0].t.self, "m1", &ping, 1, KV_SEND_URGENT));
        run(&s, 20 * MS);
        cr_assert_eq(s.store[1].got, 2);
        run(&s, MS);
        cr_assert_eq(s.store[1].got, 3);
        cr_assert(s.store[1].order[0] == 3 && s.store[1].order[1] == 1);
        end(&s);
    }
}

Test(sim_net, machines_of_a_site_share_the_queue_to_another_site)
{
    fixture s;

    begin(&s, 1);
    shape(&s, (kvi_sim_link_shape){.rate = 1000, .queue_bytes = 15, .per_site = true});
    kvi_sim_links_place(&s.net.links, 1, 0);
    OK(say(&s, 0, "m2", "1 is first"));
    cr_assert_eq(say(&s, 1, "m2", "is refused"), KV_EBUSY);
    OK(say(&s, 0, "m1", "2 is local"));
    run(&s, MS);
    cr_assert(s.store[1].got == 1 && s.store[2].got == 0);
    run(&s, 10 * MS);
    cr_assert_eq(s.store[2].got, 1);
    end(&s);
}

Test(sim_net, a_store_that_stops_loses_its_queue)
{
    fixture s;

    begin(&s, 1);
    shape(&s, (kvi_sim_link_shape){.far_ns = 40 * MS, .rate = 1000});
    OK(say(&s, 0, "m1", "1 has left"));
    OK(say(&s, 0, "m1", "2 is queued"));
    run(&s, 15 * MS);
    stop(&s, 0);
    start(&s, 0);
    run(&s, 100 * MS);
    cr_assert_eq(s.store[1].got, 1);
    cr_assert_str_eq(s.store[1].last, "1 has left");
    end(&s);
}

Test(sim_net, a_client_without_an_address_has_a_new_name_after_a_partition)
{
    char first[64];
    fixture s;

    begin(&s, 1);
    stop(&s, 0);
    OK(s.store[0].t.start(s.store[0].t.self, &s.store[0].inbox, NULL, NULL));
    OK(say(&s, 0, "m1", "request"));
    step(&s, 1, 10 * MS);
    memcpy(first, s.store[1].from, sizeof first);
    cr_assert_str_eq(s.store[1].identity, "m0");
    cr_assert_eq(say(&s, 1, "m0", "not by its address"), KV_EUNAVAILABLE);
    cr_assert_eq(say(&s, 2, first, "not from another machine"), KV_EUNAVAILABLE);
    OK(say(&s, 1, first, "answer"));
    step(&s, 0, 10 * MS);
    cr_assert_str_eq(s.store[0].last, "answer");

    OK(say(&s, 1, first, "in flight"));
    s.net.cuts[1 * MACHINES + 0] = true;
    OK(say(&s, 0, "m1", "against the partition"));
    s.net.cuts[1 * MACHINES + 0] = false;
    cr_assert_eq(say(&s, 1, first, "too late"), KV_EUNAVAILABLE);
    OK(say(&s, 0, "m1", "again"));
    step(&s, 1, 10 * MS);
    step(&s, 0, 10 * MS);
    cr_assert(s.store[0].got == 1 && s.store[1].got == 2);
    cr_assert(strcmp(s.store[1].from, first) != 0);
    cr_assert_eq(say(&s, 1, first, "the old name"), KV_EUNAVAILABLE);
    OK(say(&s, 1, s.store[1].from, "the new name"));
    step(&s, 0, 10 * MS);
    cr_assert_str_eq(s.store[0].last, "the new name");
    end(&s);
}
