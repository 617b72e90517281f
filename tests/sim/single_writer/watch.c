/*
 * The watch of a program, where the store has the watches of a standalone one. Its events make a
 * copy of the first keyspace.
 *
 * 1. At the end of each round, the copy is a state of the map, and no older than that of the round
 *    before. A state that was in doubt (failures.c) is not known, and so not judged.
 * 2. While the store is calm, the copy catches up without a further write. A fault may cause errors
 *    until then, but the program does not have to open the watch again.
 */
#include <stdlib.h>
#include <string.h>

#include "sim/single_writer/impl.h"

#define CATCH_UP_MS 60000u

static bool has_state(const kvt_program *p, uint64_t state)
{
    for (size_t slot = 0; slot < KVT_KEYS; slot++) {
        const kv_value *value = &p->follower.values[slot];
        const kvt_version *v = kvt_map_get(p, slot, state);

        if (value->data ? !v || !kvt_program_is_value(value, v, slot) : v != NULL)
            return false;
    }
    return true;
}

static void set_value(kvt_follower *f, size_t slot, const kv_value *value)
{
    free((void *)(uintptr_t)f->values[slot].data);
    f->values[slot] = (kv_value){};
    if (value) {
        void *copy = malloc(value->len + 1);

        KVI_ASSERT(copy);
        f->values[slot] = *value;
        f->values[slot].data = value->len > 0 ? memcpy(copy, value->data, value->len) : copy;
    }
}

/** Returns what is wrong with the end of a round, or NULL. */
static const char *judge_round(kvt_program *p)
{
    kvt_follower *f = &p->follower;

    if (p->stage->disturb)
        kvt_program_await(p, NULL);
    if (p->in_doubt)
        return NULL;
    for (uint64_t state = kvi_max_u64(f->state, p->settled_state); state <= p->h.writes; state++)
        if (has_state(p, state)) {
            f->state = state;
            return NULL;
        }
    return f->state < p->settled_state ? NULL : "its copy is no state of the map, or an older one";
}

/** Takes the result of kv_watch_next(). Returns what is wrong with it, or NULL. */
static const char *judge_event(kvt_program *p, int err, const kv_result *r)
{
    kvt_follower *f = &p->follower;
    size_t slot;

    f->is_current = !err && r->event == KV_EVENT_CURRENT;
    if (err) {
        bool may_fail = f->may_fail && err == KV_EUNAVAILABLE;

        f->may_fail = !p->calm;
        return may_fail ? NULL : kv_error_detail();
    }
    if (f->is_current)
        return judge_round(p);
    slot = kvt_history_rank(&p->h, r->key);
    if (slot == KVT_KEYS || !kvi_slice_eq(r->key, p->h.keys[slot]))
        return "it has reported a key that was never written";
    if (r->event != KV_EVENT_VALUE && (r->event != KV_EVENT_GONE || !f->values[slot].data))
        return "it has reported neither a value, nor the end of one";
    set_value(f, slot, r->event == KV_EVENT_VALUE ? r->values : NULL);
    return NULL;
}

/** Takes events while there are any, up to a limit. With wait_ms, until the copy has caught up. */
static void follow(kvt_program *p, size_t limit, uint32_t wait_ms)
{
    kvt_follower *f = &p->follower;
    kv_result r = KV_RESULT_INIT;
    const char *wrong = NULL;
    kvt_call *c;

    while (!wrong && limit-- > 0 && !(wait_ms && f->is_current && has_state(p, p->h.writes))) {
        int err = kv_watch_next(f->watch, wait_ms, &r);

        if (err == KV_ENOTFOUND && !wait_ms)
            break;
        wrong = err == KV_ENOTFOUND ? "it does not catch up" : judge_event(p, err, &r);
    }
    kv_result_free(&r);
    c = kvt_call_begin(p, KV_OK, "events of the watch");
    c->only_reads = true;
    if (wrong)
        kvt_program_fail(p, c, "%s", wrong);
    (void)kvt_call_end(p, c, KV_OK, NULL);
}

static void close_watch(kvt_follower *f)
{
    kv_watch_close(f->watch);
    for (size_t slot = 0; slot < KVT_KEYS; slot++)
        set_value(f, slot, NULL);
    *f = (kvt_follower){};
}

static void open_watch(kvt_program *p)
{
    const kv_watch_options o = {.size = sizeof o, .flags = KV_WATCH_PREFIX};
    kvt_follower *f = &p->follower;

    kvt_program_await(p, NULL);
    f->state = p->in_doubt ? p->sure_state : p->h.writes;
    f->may_fail = !p->calm;
    (void)KVT_CALL(p, KV_OK, kv_watch_open(p->spaces[0], &o, &f->watch), "open the watch");
}

static void catch_up(kvt_program *p)
{
    kvt_program_await(p, NULL);
    follow(p, SIZE_MAX, CATCH_UP_MS);
}

void kvt_program_watch(kvt_program *p)
{
    size_t kind = kvt_draw(p, 30), limit = kvt_draw(p, 2 * KVT_KEYS);

    if (kvt_is_hashed(p))
        return;
    if (!p->follower.watch)
        open_watch(p);
    else if (kind == 0)
        close_watch(&p->follower);
    else if (kind < 6 && p->calm)
        catch_up(p);
    else
        follow(p, limit, 0);
}

void kvt_program_end_watch(kvt_program *p)
{
    if (p->follower.watch && !p->failed)
        catch_up(p);
    close_watch(&p->follower);
}
