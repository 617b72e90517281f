/*
 * The watches of a twin. Some hosts take each event at once and others seldom, by kv_watch_next()
 * or by requests. Any other operation may run between two events of a round.
 *
 * 1. A value is that of a write, and no older than the last one reported. Its context names it.
 * 2. A key that is reported as gone had no value at some moment since its last event.
 * 3. At KV_EVENT_CURRENT the copy is one state of the array, no older than at the previous one. It
 *    lacks only values that had expired before the next write.
 * 4. A watch without an event has the latest state, unless it has returned an error.
 * 5. With KV_WATCH_CHANGES only 1 and 4 hold, and values may repeat or have expired.
 */
#include <stdlib.h>
#include <string.h>

#include "api/context.h"
#include "api/key.h"
#include "api/store.h"
#include "api/watch_state.h"
#include "sim/engine/model/impl.h"

#define WATCHERS   5u
#define EVENTS_MAX 100000u /* in a row, without a write */
#define HELD_UP_MS 50u
#define KEY_COST   256u /* more than a watch needs for a key, beside its bytes */

/** An event or error, in memory of its own. */
typedef struct news {
    int err;
    kv_result result;
    kv_value value;
    uint8_t *bytes;
} news;

typedef struct watcher {
    kv_watch *watch; /* NULL: none */
    unsigned space;
    uint64_t born;    /* of its keyspace */
    size_t low, high; /* its keys: low <= k < high */
    size_t memory;
    uint64_t laziness; /* it acts after one operation in this many */
    bool forgets;
    kvt_version *copy; /* by key - low; write 0: no value */
    uint64_t state;    /* the oldest state that the copy may have */
    bool current, failing;
    uint64_t ticket; /* of its request; 0: none */
    bool answered;
    news answer;
} watcher;

typedef struct kvt_watchers {
    watcher all[WATCHERS];
    int64_t *written_ms; /* [n]: write n was made by then */
    uint64_t timed;      /* entries of written_ms */
} kvt_watchers;

static int64_t now_ms(const kvt_twin *m)
{
    return kvt_machine_now_ms(&m->m);
}

static void note_times(kvt_twin *m)
{
    kvt_watchers *ws = m->watchers;

    if (ws->timed > m->h.writes)
        return;
    ws->written_ms = realloc(ws->written_ms, m->h.last_seq_cap * sizeof *ws->written_ms);
    KVI_ASSERT(ws->written_ms);
    while (ws->timed <= m->h.writes)
        ws->written_ms[ws->timed++] = now_ms(m);
}

/* --- the copy ----------------------------------------------------------------------------- */

static void load_copy(kvt_twin *m, watcher *w)
{
    for (size_t key = w->low; key < w->high; key++) {
        const kvt_version *v = kvt_twin_lookup(m, w->space, key, NULL);

        w->copy[key - w->low] = v ? *v : (kvt_version){0};
    }
}

/** Returns whether the copy is this state at some time before its end. Begins at *key, and leaves
 *  there a key that differs. */
static bool is_state(const kvt_twin *m, const watcher *w, uint64_t state, size_t *key)
{
    const kvt_watchers *ws = m->watchers;
    int64_t from_ms = INT64_MIN;
    int64_t until_ms = state + 1 < ws->timed ? ws->written_ms[state + 1] : now_ms(m);

    for (size_t left = w->high - w->low; left > 0; left--) {
        const kvt_version *v = kvt_history_get(&m->h, w->space, *key, state, INT64_MIN);
        const kvt_version *have = &w->copy[*key - w->low];

        if (have->write > 0 ? !v || v->write != have->write : v && v->expires_ms == 0)
            return false;
        if (v && have->write == 0 && v->expires_ms > from_ms)
            from_ms = v->expires_ms;
        if (have->expires_ms != 0 && have->expires_ms <= until_ms)
            until_ms = have->expires_ms - 1;
        *key = *key + 1 < w->high ? *key + 1 : w->low;
    }
    return from_ms <= until_ms;
}

static bool check_current(kvt_twin *m, watcher *w)
{
    size_t key = w->low;

    if (w->current)
        return kvt_twin_fail(m, "a watch repeats KV_EVENT_CURRENT");
    w->current = true;
    w->failing = false;
    m->currents++;
    m->work += (w->high - w->low) / 256;
    for (; !w->forgets && w->state <= m->h.writes; w->state++)
        if (is_state(m, w, w->state, &key))
            return true;
    return w->forgets || kvt_twin_fail(m, "the copy of a watch is no state of the store");
}

static bool check_quiet(kvt_twin *m, watcher *w)
{
    if (w->failing)
        return true;
    if (!w->current)
        return kvt_twin_fail(m, "a round of a watch ends without KV_EVENT_CURRENT");
    for (size_t key = w->low; key < w->high; key++) {
        const kvt_version *v = kvt_twin_lookup(m, w->space, key, NULL);
        const kvt_version *have = &w->copy[key - w->low];
        bool expired = w->forgets && have->expires_ms != 0 && have->expires_ms <= now_ms(m);

        if ((expired ? 0 : have->write) != (v ? v->write : 0))
            return kvt_twin_fail(m, "a quiet watch is stale: key %zu has write %llu, not %llu", key,
                                 (unsigned long long)have->write,
                                 v ? (unsigned long long)v->write : 0);
    }
    w->state = m->h.writes;
    m->work += (w->high - w->low) / 256;
    return true;
}

/* --- events ------------------------------------------------------------------------------- */

/** Returns the version that the context of an event names, or NULL. An ingestion has no sequence
 *  numbers of its own (lsm/background/ingest.h, 3), so any number below those of later writes names
 *  it. */
static const kvt_version *version_named(kvt_twin *m, const watcher *w, size_t key, kv_slice context)
{
    const kvt_versions *all = &m->h.versions[kvt_history_slot(&m->h, w->space, key)];
    const kv *db = m->spaces[w->space];
    kvi_api_version named = {0, 0};
    kvi_api_key physical;
    int err;

    if (kvi_api_key_init(&physical, db, m->h.keys[key]))
        return NULL;
    err = kvi_api_context_open(db, kvi_api_key_slice(&physical), context, &named);
    kvi_api_key_deinit(&physical, db);
    for (size_t i = all->count; !err && i-- > 0;) {
        const kvt_version *v = &all->at[i];
        uint64_t before = m->h.last_seq[v->write - 1], last = m->h.last_seq[v->write];

        if (before == last && !v->deleted) /* ingested */
            return v;
        if (named.seq > before)
            return named.seq <= last ? v : NULL;
    }
    return NULL;
}

static bool check_value(kvt_twin *m, watcher *w, size_t key, const kv_result *r)
{
    const kvt_version *v = version_named(m, w, key, r->context);
    kvt_version *have = &w->copy[key - w->low];
    kv_value value;

    if (!v || v->deleted || r->count != 1)
        return kvt_twin_fail(m, "a watch gave key %zu a version that no put has written", key);
    if (!w->forgets && v->write <= have->write)
        return kvt_twin_fail(m, "a watch repeats key %zu, or goes back", key);
    *have = *v;
    value = r->values[0];
    if (m->clock.count > 0 && value.expires_ms != 0) /* the event may be older than the setting */
        value.expires_ms = kvt_history_expiry(&m->h, v);
    return kvt_twin_check_value(m, "a watch", &value, v, kvt_history_slot(&m->h, w->space, key));
}

/** Returns whether the key was without a value at some moment after this write. */
static bool was_gone(const kvt_twin *m, const watcher *w, size_t key, uint64_t write)
{
    const kvt_versions *all = &m->h.versions[kvt_history_slot(&m->h, w->space, key)];
    int64_t replaced_ms = now_ms(m);

    for (size_t i = all->count; i-- > 0 && all->at[i].write >= write;) {
        const kvt_version *v = &all->at[i];

        if (v->deleted || (v->expires_ms != 0 && v->expires_ms <= replaced_ms))
            return true;
        replaced_ms = m->watchers->written_ms[v->write];
    }
    return false;
}

static bool check_gone(kvt_twin *m, watcher *w, size_t key, const kv_result *r)
{
    uint64_t write = w->copy[key - w->low].write;

    w->copy[key - w->low] = (kvt_version){0};
    if (r->count == 0 && (w->forgets || (write > 0 && was_gone(m, w, key, write))))
        return true;
    return kvt_twin_fail(m, "a watch says that key %zu is gone after write %llu", key,
                         (unsigned long long)write);
}

static bool check_event(kvt_twin *m, watcher *w, const kv_result *r)
{
    size_t key = kvt_history_rank(&m->h, r->key);

    m->events++;
    if (r->event == KV_EVENT_CURRENT)
        return check_current(m, w);
    w->current = false;
    if (r->event == KV_EVENT_MISSED && w->forgets) {
        load_copy(m, w);
        return true;
    }
    if (key < w->low || key >= w->high || !kvi_slice_eq(r->key, m->h.keys[key]))
        return kvt_twin_fail(m, "a watch gave event %u for a key that it does not have", r->event);
    return r->event == KV_EVENT_VALUE ? check_value(m, w, key, r) : check_gone(m, w, key, r);
}

/* --- opening and closing ------------------------------------------------------------------ */

static void forget_answer(watcher *w)
{
    free(w->answer.bytes);
    w->answer.bytes = NULL;
    w->answered = false;
    w->ticket = 0;
}

static bool is_at_worker(const kvt_twin *m)
{
    return m->m.db->store->runner.at_worker;
}

/** Steps the store until the request has ended, or nothing is ready. */
static bool step_for(kvt_twin *m, const watcher *w)
{
    for (unsigned steps = 0; (!w->answered && kvt_twin_deadline(m) == 0) || is_at_worker(m);
         steps++)
        if (steps == EVENTS_MAX || !kvt_twin_step(m, 0))
            return kvt_twin_fail(m, "a store with a watch does not come to rest");
    return true;
}

static bool close_watcher(kvt_twin *m, watcher *w)
{
    bool waits = w->ticket != 0 && !w->answered, good = true;

    CALL(m, kv_watch_close)(w->watch);
    if (waits)
        good = step_for(m, w) &&
               kvt_twin_expect(m, "the request of a closed watch", w->answer.err, KV_ECANCELED);
    forget_answer(w);
    free(w->copy);
    memset(w, 0, sizeof *w);
    return good;
}

static void draw_range(kvt_twin *m, watcher *w, kv_watch_options *o)
{
    size_t key = kvt_twin_draw_key(m);
    kv_range range = KV_RANGE_INIT;

    o->key = m->h.keys[key];
    w->low = key;
    w->high = key + 1;
    if (kvt_twin_one_in(m, 4))
        return;
    o->flags |= KV_WATCH_PREFIX;
    o->key.len = (size_t)kvt_twin_draw(m, kvt_twin_one_in(m, 4) ? o->key.len + 1 : 2);
    range.prefix = o->key;
    kvt_twin_keys_of(m, &range, &w->low, &w->high);
}

static bool open_watcher(kvt_twin *m, watcher *w)
{
    static const uint64_t lazy[] = {2, 10, 100, 2000};
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    int err;

    w->space = kvt_twin_draw_space(m);
    w->forgets = kvt_twin_one_in(m, 4);
    w->memory = o.memory = kvt_twin_one_in(m, 16) ? 1 + (size_t)kvt_twin_draw(m, 9999) : SIZE_MAX;
    o.flags = w->forgets ? KV_WATCH_CHANGES : 0;
    draw_range(m, w, &o);
    kvt_twin_begin_risk(m);
    err = CALL(m, kv_watch_open)(m->spaces[w->space], &o, &w->watch);
    if (kvt_twin_end_risk(m, err) || !kvt_twin_expect(m, "kv_watch_open", err, KV_OK))
        return m->why[0] == '\0';
    w->born = m->born[w->space];
    w->state = m->h.writes;
    w->laziness = lazy[kvt_twin_draw(m, sizeof lazy / sizeof *lazy)];
    w->copy = calloc(w->high - w->low, sizeof *w->copy);
    KVI_ASSERT(w->copy);
    if (w->forgets)
        load_copy(m, w);
    return true;
}

/* --- asking for events -------------------------------------------------------------------- */

static kv_slice keep(uint8_t **at, const void *data, size_t len)
{
    if (len > 0)
        memcpy(*at, data, len);
    *at += len;
    return kvi_slice_of(*at - len, len);
}

/* Only keeps the answer, because the array may lack the writes that this step has run. */
static void on_answer(void *user, uint64_t ticket, int err, const kv_result *r)
{
    watcher *w = user;
    news *n = &w->answer;
    uint8_t *at;

    KVI_ASSERT(ticket == w->ticket && !w->answered);
    w->answered = true;
    *n = (news){.err = err, .result = *r};
    if (r->count > 0)
        n->value = r->values[0];
    at = n->bytes = malloc(r->key.len + r->context.len + n->value.len + 1);
    KVI_ASSERT(at);
    n->result.key = keep(&at, r->key.data, r->key.len);
    n->result.context = keep(&at, r->context.data, r->context.len);
    n->value.data = keep(&at, n->value.data, n->value.len).data;
    n->result.values = &n->value;
}

/** Returns whether the keys of a watcher may be too large for its limit, or for that of all. */
static bool may_be_too_big(const kvt_twin *m, const watcher *w)
{
    size_t own = 0, all = 0;

    for (const watcher *o = m->watchers->all; o < m->watchers->all + WATCHERS; o++)
        for (size_t key = o->low; o->watch && key < o->high; key++) {
            all += 3 * m->h.keys[key].len + KEY_COST;
            own += o == w ? m->h.keys[key].len + KEY_COST : 0;
        }
    return !w->forgets &&
           (own > w->memory || all > m->plan.options.memory / KVI_API_WATCHES_DIVISOR);
}

/** Judges an answer. earned: the twin has caused err. */
static bool take_answer(kvt_twin *m, watcher *w, int err, const kv_result *r, bool earned)
{
    if (err == KV_OK)
        return check_event(m, w, r);
    if (err == KV_ENOTFOUND)
        return check_quiet(m, w);
    if (err == KV_ETOOBIG && may_be_too_big(m, w))
        return EXPECT(m, KV_ETOOBIG, kv_watch_next, w->watch, 0, &m->result) && close_watcher(m, w);
    if (!earned || w->failing)
        return kvt_twin_expect(m, "a watch", err, KV_OK);
    w->failing = true;
    w->current = false;
    return true;
}

static bool ask_blocking(kvt_twin *m, watcher *w, bool risky, int *err)
{
    bool earned;

    /* A result without memory would fail before the watch is asked. */
    if (risky && m->result.held)
        kvt_twin_begin_risk(m);
    *err = CALL(m, kv_watch_next)(w->watch, 0, &m->result);
    earned = kvt_twin_end_risk(m, *err);
    return take_answer(m, w, *err, &m->result, earned);
}

static bool ask_by_request(kvt_twin *m, watcher *w, int *err)
{
    kv_request q = KV_REQUEST_INIT;
    bool good, cancels = w->ticket != 0 && !w->answered && kvt_twin_one_in(m, 8);

    q.call = KV_REQUEST_WATCH;
    q.watch = w->watch;
    if (w->ticket == 0 && !EXPECT(m, KV_OK, kv_submit, m->m.db, &q, on_answer, w, &w->ticket))
        return false;
    cancels = cancels && kv_cancel(m->m.db, w->ticket) == KV_OK;
    if (!step_for(m, w))
        return false;
    *err = w->answered ? w->answer.err : KV_ENOTFOUND;
    if (w->answered)
        w->ticket = 0;
    good = (cancels && *err == KV_ECANCELED) || take_answer(m, w, *err, &w->answer.result, false);
    if (w->answered)
        forget_answer(w);
    return good;
}

/** Takes up to `most` events. */
static bool ask(kvt_twin *m, watcher *w, unsigned most, bool risky)
{
    bool submits = kvt_twin_one_in(m, 2), good = true;
    int err = KV_OK;

    for (unsigned i = 0; good && w->watch && err != KV_ENOTFOUND && i < most; i++) {
        good = submits || w->ticket != 0 ? ask_by_request(m, w, &err)
                                         : ask_blocking(m, w, risky, &err);
        m->work += i % 8 == 7;
    }
    return good && (most < EVENTS_MAX || err == KV_ENOTFOUND || !w->watch ||
                    kvt_twin_fail(m, "the events of a watch do not end"));
}

/** Checks that a watch that has failed catches up by itself. */
static bool recover(kvt_twin *m, watcher *w)
{
    kvi_sim_clock_advance(&m->m.env.clock, KVI_SECOND_NS);
    return ask(m, w, EVENTS_MAX, false) &&
           (!w->failing || kvt_twin_fail(m, "a watch does not catch up after an error"));
}

/** Holds up a round of three keys, while the second expires and is flushed. The third is replaced
 *  before that, so its first value exists only together with the second. */
static bool hold_up(kvt_twin *m, watcher *w)
{
    bool good = ask(m, w, EVENTS_MAX, false);
    size_t key = w->low;

    if (!good || !w->watch)
        return good;
    good = kvt_twin_put_lasting(m, 0, key) && kvt_twin_put_sized(m, key + 1, 16, HELD_UP_MS) &&
           kvt_twin_put_lasting(m, 0, key + 2);
    note_times(m);
    good = good && ask(m, w, 1, false) && kvt_twin_put_lasting(m, 0, key + 2);
    note_times(m);
    kvi_sim_clock_advance(&m->m.env.clock, HELD_UP_MS * KVT_NS_PER_MS);
    return good && kvt_twin_flush(m, 0) && ask(m, w, EVENTS_MAX, false);
}

static bool check_dropped(kvt_twin *m, watcher *w)
{
    /* A watch that cannot read notices nothing until it tries again. */
    if (w->ticket != 0 && w->failing)
        kvi_sim_clock_advance(&m->m.env.clock, KVI_SECOND_NS);
    if (w->ticket != 0 && (!step_for(m, w) || !w->answered))
        return kvt_twin_fail(m, "the request of a watch outlives its keyspace");
    /* The watch may have ended before, with an answer that the twin has not taken yet. */
    if (w->ticket != 0 && w->answer.err == KV_ETOOBIG)
        return close_watcher(m, w);
    return EXPECT(m, KV_ENOENT, kv_watch_next, w->watch, 0, &m->result) && close_watcher(m, w);
}

static bool act(kvt_twin *m, watcher *w)
{
    if (!w->watch)
        return !kvt_twin_one_in(m, 8) || open_watcher(m, w);
    if (w->born != m->born[w->space])
        return check_dropped(m, w);
    if (!kvt_twin_one_in(m, w->laziness))
        return true;
    if (kvt_twin_one_in(m, 2 + 1000 / w->laziness)) {
        bool fits = w->space == 0 && w->high - w->low >= 3 && !w->forgets;

        return (!fits || hold_up(m, w)) && (!w->watch || close_watcher(m, w));
    }
    if (w->failing && kvt_twin_one_in(m, 4))
        return recover(m, w);
    return ask(m, w, kvt_twin_one_in(m, 3) ? EVENTS_MAX : 1 + (unsigned)kvt_twin_draw(m, 3), true);
}

/* --- for the other parts ------------------------------------------------------------------ */

bool kvt_twin_watch(kvt_twin *m)
{
    if (!m->watchers)
        m->watchers = calloc(1, sizeof *m->watchers);
    KVI_ASSERT(m->watchers);
    note_times(m);
    return act(m, &m->watchers->all[kvt_twin_draw(m, WATCHERS)]);
}

bool kvt_twin_close_watches(kvt_twin *m)
{
    bool good = true;

    for (size_t i = 0; m->watchers && i < WATCHERS; i++)
        if (m->watchers->all[i].watch)
            good = close_watcher(m, &m->watchers->all[i]) && good;
    return good;
}

void kvt_twin_free_watches(kvt_twin *m)
{
    if (m->watchers)
        free(m->watchers->written_ms);
    free(m->watchers);
    m->watchers = NULL;
}

uint64_t kvt_twin_oldest_watched(const kvt_twin *m)
{
    uint64_t oldest = m->h.writes;

    for (size_t i = 0; m->watchers && i < WATCHERS; i++)
        if (m->watchers->all[i].watch)
            oldest = kvi_min_u64(oldest, m->watchers->all[i].state);
    return oldest;
}
