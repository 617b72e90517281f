/*
 * A watch during an upgrade; see the header.
 */
#include "upgrade/upgrade_watch.h"

#include <criterion/criterion.h>
#include <string.h>

#include "integration/processes/keys.h"

/* Waits until a watch reports the text. Its reads may fail while a node restarts. */
static void await_event(kv_watch *watch, const char *text)
{
    uint64_t until = procs_now_ms() + PROCS_PATIENCE_MS;
    kv_result r = KV_RESULT_INIT;
    procs_value value = {.len = 0};

    while (strcmp(value.text, text) != 0) {
        cr_assert_lt(procs_now_ms(), until, "no event has \"%s\": %s", text, kv_error_detail());
        if (kv_watch_next(watch, 100, &r) == KV_OK && r.count == 1)
            procs_value_read(&value, r.values[0].data, r.values[0].len);
    }
    kv_result_free(&r);
}

static void write_and_watch(procs *m, kv_watch *const *watches, const char *text)
{
    for (unsigned strong = 0; strong < 2; strong++) {
        procs_request like = procs_in_time();

        like.strong = strong;
        procs_await_put(m, 1, "key", text, &like);
        await_event(watches[strong], text);
    }
}

void upgrade_while_watching(const char *release)
{
    static const char *const texts[] = {"one is new", "two are new", "all are new"};
    kv_watch_options range = KV_WATCH_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    procs_request like = procs_in_time();
    procs *m = procs_new(4); /* the last one only has the client's address */
    const char *seed = m->nodes[0].setup.listen;
    kv_watch *watches[2];
    kv *db, *strong;

    for (unsigned i = 0; i < 3; i++) {
        m->nodes[i].release = release;
        m->nodes[i].setup.strong = true;
        procs_open(m, i);
    }
    procs_meet(m, 3);
    like.strong = true;
    procs_await_put(m, 0, "first", "text", &like);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[3].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    cr_assert_eq(kv_open(NULL, &o, &db), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kv_space(db, PROCS_STRONG, NULL, &strong), KV_OK, "%s", kv_error_detail());
    range.key = (kv_slice){"key", 3};
    cr_assert_eq(kv_watch_open(strong, &range, &watches[1]), KV_OK);
    range.flags = KV_WATCH_PREFIX;
    cr_assert_eq(kv_watch_open(db, &range, &watches[0]), KV_OK);
    write_and_watch(m, watches, "listed");
    write_and_watch(m, watches, "followed");
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(procs_statistics(m, i).received_malformed, 0);
        procs_close(m, i);
        m->nodes[i].release = NULL;
        procs_open(m, i);
        procs_meet(m, 3);
        write_and_watch(m, watches, texts[i]);
    }
    kv_watch_close(watches[0]);
    kv_watch_close(watches[1]);
    cr_assert(kv_close(strong) == KV_OK && kv_close(db) == KV_OK);
    procs_free(m);
}
