/*
 * A game's save function that returns at once. It submits a put for each player, and these share
 * their syncs. The game waits once, when it has to know that all of them are on the disk.
 *
 * Calls take effect in the order in which they were made. So a get finds the puts that were
 * submitted before it, even if their callbacks have not run.
 */
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "recipe.h"

#define PLAYERS 20000u /* more requests than a store with the default budget takes at once */

typedef struct player {
    unsigned id, gold;
} player;

static unsigned pending;

/* With KV_CALLBACKS_IN_STEP, callbacks run here, on the game's thread. */
static void run_callbacks(kv *db)
{
    struct pollfd ended = {kv_pollfd(db), POLLIN, 0};

    (void)poll(&ended, 1, -1);
    MUST(kv_step(db, 0));
}

/* Waits only if the store has as many requests as it takes. */
static void submit(kv *db, const kv_request *request, kv_done_fn *done, void *user)
{
    int err;

    while ((err = kv_submit(db, request, done, user, NULL)) == KV_EBUSY)
        run_callbacks(db);
    MUST(err);
    pending++;
}

static void on_saved(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)result;
    MUST(err);
    pending--;
}

static void save(kv *db, const player *p)
{
    kv_request put = KV_REQUEST_INIT;

    put.call = KV_REQUEST_PUT;
    put.key = (kv_slice){&p->id, sizeof p->id};
    put.value = (kv_slice){p, sizeof *p};
    submit(db, &put, on_saved, NULL);
}

static void on_loaded(void *p, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket;
    MUST(err);
    EXPECT(result->values->len == sizeof(player));
    memcpy(p, result->values->data, sizeof(player));
    pending--;
}

static void load(kv *db, player *p)
{
    kv_request get = KV_REQUEST_INIT;

    get.call = KV_REQUEST_GET;
    get.key = (kv_slice){&p->id, sizeof p->id};
    submit(db, &get, on_loaded, p);
}

int main(void)
{
    kv_options o = KV_OPTIONS_INIT;
    player back = {.id = PLAYERS - 1};
    kv *db;

    recipe_begin();
    o.flags = KV_CALLBACKS_IN_STEP;
    MUST(kv_open("saves", &o, &db));
    for (unsigned id = 0; id < PLAYERS; id++)
        save(db, &(player){id, 3 * id});
    load(db, &back); /* a player returns while the save is still pending */
    while (pending > 0)
        run_callbacks(db);
    EXPECT(back.gold == 3 * back.id);
    printf("%u players are on the disk\n", PLAYERS);
    MUST(kv_close(db)); /* it would cancel requests that have not started */
    return 0;
}
