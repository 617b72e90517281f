/*
 * The latency of cached gets; see the header for the contract. The linker passes kv_open() through
 * __wrap_kv_open(), because the recipe keeps its handle to itself, and knows only one mode.
 */
#include "frames/cached_gets.h"

#include <stdlib.h>

#include "../examples/recipes/game_store.h"
#include "common/interrupts.h"
#include "common/record.h"

#define GETS_PER_FRAME 16u
#define CACHED_KEY     "settings"

static struct {
    bool threaded;
    kv *db;
    latency *gets;
    unsigned pending;
} run;

typedef int open_fn(const char *path, const kv_options *options, kv **out);
open_fn __real_kv_open, __wrap_kv_open;

int __wrap_kv_open(const char *path, const kv_options *options, kv **out)
{
    kv_options o = *options;
    if (run.threaded) {
        o.mode = KV_THREADED;
        o.workers = 0;
        o.flags |= KV_CALLBACKS_IN_STEP;
    }
    int err = __real_kv_open(path, &o, out);
    run.db = err ? NULL : *out;
    return err;
}

/** began_ns: when a cached get was due; NULL for other requests. */
static void on_end(void *began_ns, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)result;
    MUST(err);
    if (began_ns != NULL)
        latency_add(run.gets, (uint64_t)recipe_now_ns() - *(uint64_t *)began_ns);
    free(began_ns);
    run.pending--;
}

static void submit(const kv_request *request, uint64_t *began_ns)
{
    MUST(kv_submit(run.db, request, on_end, began_ns, NULL));
    run.pending++;
}

static void get_cached(int64_t due_ns)
{
    kv_request get = KV_REQUEST_INIT;
    uint64_t *began_ns = malloc(sizeof *began_ns);
    EXPECT(began_ns != NULL);
    get.call = KV_REQUEST_GET;
    get.key = (kv_slice){CACHED_KEY, sizeof CACHED_KEY - 1};
    *began_ns = (uint64_t)due_ns;
    submit(&get, began_ns);
}

/** Gets or puts the character and the quests of a random account. */
static void use_account(const game *g, uint8_t call, uint64_t frame)
{
    uint32_t account = (uint32_t)(record_random(call, frame) % g->accounts);
    for (unsigned part = GAME_CHARACTER; part <= GAME_QUESTS; part++) {
        game_record record = game_new_record(account * GAME_PARTS + part);
        game_key key = game_key_of(account, part);
        kv_request request = KV_REQUEST_INIT;
        request.call = call;
        request.key = (kv_slice){key.text, GAME_KEY_LEN};
        request.value = (kv_slice){&record, call == KV_REQUEST_PUT ? sizeof record : 0};
        submit(&request, NULL);
    }
}

void cached_gets_measure(game *g, const char *path, kv_options o, enum cached_gets_load load,
                         uint64_t frames, latency *out)
{
    run.threaded = o.mode == KV_THREADED;
    run.gets = out;
    game_store_open(g, path, o);
    MUST(kv_put(run.db, CACHED_KEY, sizeof CACHED_KEY - 1, "on", 2, NULL, NULL));
    int64_t next_ns = recipe_now_ns();
    for (uint64_t frame = 0; frame < frames && !interrupts_pending(); frame++) {
        if (load == BESIDE_GAME)
            game_play_frame(g);
        else if (load == BESIDE_SAVES)
            use_account(g, KV_REQUEST_PUT, frame);
        else if (load == BESIDE_LOGINS && frame % 2 == 0)
            use_account(g, KV_REQUEST_GET, frame);
        for (unsigned i = 0; i < GETS_PER_FRAME; i++) {
            get_cached(next_ns);
            game_store_serve_until(g, next_ns += GAME_FRAME_NS / GETS_PER_FRAME);
        }
    }
    while (run.pending > 0)
        game_store_serve_until(g, recipe_now_ns() + GAME_FRAME_NS);
    game_store_close(g);
}
