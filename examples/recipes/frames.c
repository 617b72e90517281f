/*
 * A game loop at 60 Hz that never waits for the store. The store has one worker for the disk. The
 * game's thread runs everything else between two frames, so callbacks can use the game's state
 * without a lock.
 */
#include <poll.h>
#include <stdio.h>
#include <time.h>

#include "recipe.h"

#define FRAME_NS (NS_PER_S / 60)
#define STEP_NS  200000 /* a frame begins at most about this much too late */
#define FRAMES   30

static unsigned saved;

static void on_saved(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)result;
    MUST(err);
    saved++;
}

static void play_frame(kv *db, unsigned frame)
{
    kv_request put = KV_REQUEST_INIT;

    put.call = KV_REQUEST_PUT;
    put.key = (kv_slice){"frame", 5};
    put.value = (kv_slice){&frame, sizeof frame}; /* kv_submit() copies it */
    MUST(kv_submit(db, &put, on_saved, NULL, NULL));
}

/* Replaces the sleep until the next frame. It steps at least once, also after a frame that was
 * late. */
static void serve_until(kv *db, int64_t next_frame_ns)
{
    struct pollfd work = {kv_pollfd(db), POLLIN, 0};

    for (;;) {
        int64_t wait_ns, timer_ns;

        MUST(kv_step(db, STEP_NS));
        timer_ns = kv_next_deadline(db);
        wait_ns = next_frame_ns - recipe_now_ns();
        if (wait_ns <= 0)
            return;
        if (timer_ns >= 0 && timer_ns < wait_ns)
            wait_ns = timer_ns;
        (void)ppoll(&work, 1, &(struct timespec){0, (long)wait_ns}, NULL);
    }
}

int main(void)
{
    kv_options o = KV_OPTIONS_INIT;
    int64_t next_frame_ns;
    kv *db;

    recipe_begin();
    o.mode = KV_STEPPED;
    o.workers = 1; /* without one, kv_step() would sync the log itself */
    MUST(kv_open("game", &o, &db));
    next_frame_ns = recipe_now_ns();
    for (unsigned frame = 0; saved < FRAMES; frame++) {
        if (frame < FRAMES)
            play_frame(db, frame);
        next_frame_ns += FRAME_NS;
        serve_until(db, next_frame_ns);
    }
    printf("%u frames are on the disk\n", saved);
    MUST(kv_close(db));
    return 0;
}
