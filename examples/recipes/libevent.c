/*
 * A store in the loop of libevent. The program makes a put, and ends the loop in its callback.
 */
#include <event2/event.h>
#include <stdio.h>

#include "recipe.h"

typedef struct store_event {
    kv *db;
    struct event *event; /* the store's descriptor, with its next timer as the timeout */
} store_event;

static void step(evutil_socket_t fd, short what, void *user)
{
    store_event *s = user;
    struct timeval timeout;
    int64_t ns;

    (void)fd, (void)what;
    MUST(kv_step(s->db, NS_PER_MS));
    ns = kv_next_deadline(s->db);
    timeout.tv_sec = (time_t)((ns + 999) / NS_PER_S);
    timeout.tv_usec = (suseconds_t)((ns + 999) % NS_PER_S / 1000);
    EXPECT(event_add(s->event, ns < 0 ? NULL : &timeout) == 0);
}

static void on_saved(void *base, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)result;
    MUST(err);
    puts("saved");
    EXPECT(event_base_loopexit(base, NULL) == 0);
}

int main(void)
{
    struct event_base *base = event_base_new();
    kv_request put = KV_REQUEST_INIT;
    kv_options o = KV_OPTIONS_INIT;
    store_event s;

    recipe_begin();
    EXPECT(base != NULL);
    o.mode = KV_STEPPED;
    o.workers = 1;
    o.layout = KV_PLACED; /* a node has timers, too */
    MUST(kv_open("data", &o, &s.db));
    s.event = event_new(base, kv_pollfd(s.db), EV_READ, step, &s);
    EXPECT(s.event != NULL);
    step(-1, 0, &s);

    put.call = KV_REQUEST_PUT;
    put.key = put.value = (kv_slice){"hello", 5};
    MUST(kv_submit(s.db, &put, on_saved, base, NULL)); /* makes the descriptor readable */
    EXPECT(event_base_dispatch(base) == 0);

    event_free(s.event);
    event_base_free(base);
    MUST(kv_close(s.db));
    return 0;
}
