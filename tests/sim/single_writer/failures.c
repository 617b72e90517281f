/*
 * Judges the calls of a program under faults (kv_serializable(7)). Calls are judged in the order in
 * which they were made.
 *
 * 1. Unless the store is calm, any call may end with KV_EUNAVAILABLE, and a write also with
 *    KV_EUNCERTAIN. A commit may conflict because its client has lost the session.
 * 2. The map has taken a write when it was made. So if the write fails, the program is *in doubt*
 *    about all later states. It then keeps the *candidates* of each key: the versions that the key
 *    can have if each uncertain write has taken effect once or never, in the order of the calls.
 *    Gets and writes must agree with a candidate. Other reads of these states are not judged.
 * 3. Before its next operation the program repeats a put until that is acknowledged. No earlier
 *    write may take effect after it. Then it reads which candidates have become true, and corrects
 *    the map.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/single_writer/impl.h"

#define ATTEMPTS_MAX 1000u /* of one call in 3 */

static const kvt_version NONE = {.deleted = true};

/* --- candidates --------------------------------------------------------------------------- */

static kvt_version version_in(const kvt_program *p, size_t slot, uint64_t state)
{
    const kvt_version *v = kvt_map_get(p, slot, state);

    return v ? *v : NONE;
}

static bool are_equal(const kvt_version *a, const kvt_version *b)
{
    if (a->deleted || b->deleted)
        return a->deleted == b->deleted;
    return a->expires_ms == b->expires_ms && a->numeric == b->numeric &&
           (a->numeric ? a->number == b->number : a->maker == b->maker);
}

static void add_candidate(kvt_candidates *all, kvt_version v)
{
    for (size_t i = 0; i < all->count; i++)
        if (are_equal(&all->at[i], &v))
            return;
    all->at = realloc(all->at, (all->count + 1) * sizeof v);
    KVI_ASSERT(all->at);
    all->at[all->count++] = v;
}

static kvt_candidates *candidates_of(kvt_program *p, size_t slot)
{
    if (p->candidates[slot].count == 0)
        add_candidate(&p->candidates[slot], version_in(p, slot, p->sure_state));
    return &p->candidates[slot];
}

/** Returns the candidate with this value, which is NULL for none. NULL: there is no such one. */
static const kvt_version *find_candidate(kvt_program *p, size_t slot, const kv_value *value)
{
    const kvt_candidates *all = candidates_of(p, slot);

    for (const kvt_version *v = all->at; v < all->at + all->count; v++)
        if (value ? !v->deleted && kvt_program_is_value(value, v, slot) : v->deleted)
            return v;
    return NULL;
}

/* --- writes in doubt ---------------------------------------------------------------------- */

static bool is_failure(int err)
{
    return err == KV_EUNAVAILABLE || err == KV_EUNCERTAIN;
}

/* A refusal excludes no candidate, because an uncertain write may take effect after it. */
static bool may_refuse(kvt_program *p, const kvt_call *c, size_t slot)
{
    const kvt_candidates *all = candidates_of(p, slot);

    if (c->answer.err == KV_ECONFLICT && (c->in_txn || c->writes[slot].has_context))
        return true;
    for (const kvt_version *v = all->at; v < all->at + all->count; v++) {
        kvt_write w = c->writes[slot];

        if (kvt_write_decide(&w, slot, v->deleted ? NULL : v) == c->answer.err)
            return true;
    }
    return false;
}

/** Applies a write to the candidates of a slot. Returns whether any of them explains its answer. */
static bool apply(kvt_program *p, const kvt_call *c, size_t slot)
{
    kvt_candidates *old = candidates_of(p, slot), next = {};
    bool is_done = c->answer.err == KV_OK;

    for (const kvt_version *v = old->at; v < old->at + old->count; v++) {
        kvt_write w = c->writes[slot];
        bool applies = kvt_write_decide(&w, slot, v->deleted ? NULL : v) == KV_OK;

        if (applies && (!is_done || w.call != KV_REQUEST_ADD || w.version.number == c->answer.sum))
            add_candidate(&next, w.version);
        if (!is_done || (c->is_load && !applies))
            add_candidate(&next, *v);
    }
    free(old->at);
    *old = next;
    return next.count > 0;
}

static void judge_write(kvt_program *p, const kvt_call *c)
{
    const kvt_answer *a = &c->answer;
    bool may_write = !a->err || a->err == KV_EUNCERTAIN || (c->is_load && is_failure(a->err));

    for (size_t slot = 0; slot < KVT_SLOTS; slot++) {
        if (!c->writes[slot].is_asked)
            continue;
        (void)candidates_of(p, slot);
        if (may_write ? !apply(p, c, slot) : !is_failure(a->err) && !may_refuse(p, c, slot))
            kvt_program_fail(p, c,
                             "no version that slot %zu can have explains \"%s\" (%s), sum %lld",
                             slot, kv_strerror(a->err), a->detail, (long long)a->sum);
    }
}

/* --- judging ------------------------------------------------------------------------------ */

static kvt_cursor *cursor_of(kvt_program *p, const kvt_call *c)
{
    for (kvt_cursor *w = p->cursors; w < p->cursors + KVT_CURSORS; w++)
        if (c->object == w)
            return w;
    return NULL;
}

static bool has_failed(const kvt_program *p, const kvt_call *c)
{
    int err = c->answer.err;

    if (p->calm || err == c->expected)
        return false;
    return err == KV_EUNAVAILABLE || (err == KV_EUNCERTAIN && c->is_write) ||
           (err == KV_ECONFLICT && c->is_write && c->in_txn && p->stage->client &&
            strstr(c->answer.detail, "session"));
}

static void note_failure(kvt_program *p, const kvt_call *c)
{
    kvt_failures *f = p->stage->failures;
    kvt_cursor *w = cursor_of(p, c);

    if (p->logs)
        (void)fprintf(stderr, "    call %s has failed: %s: %s\n", c->text,
                      kv_strerror(c->answer.err), c->answer.detail);
    if (c->answer.err == KV_EUNCERTAIN)
        f->uncertain++;
    else if (w || c->in_txn || c->at_snapshot)
        f->readers++;
    else
        f->unavailable++;
    if (c->is_write)
        p->in_doubt = true;
    else if (w)
        w->failed = true;
    else if (c->in_txn)
        p->txn.failed = true;
}

static void judge_read(kvt_program *p, const kvt_call *c)
{
    const kvt_answer *a = &c->answer;
    bool may_be_refused = c->in_txn && (a->err == KV_ECONFLICT || a->err == KV_ERANGE);

    if (a->err != KV_OK && a->err != KV_ENOTFOUND && a->err != c->expected && !may_be_refused)
        kvt_program_fail(p, c, "it has returned \"%s\" (%s)", kv_strerror(a->err), a->detail);
    else if (c->reads_latest && !find_candidate(p, c->slot, a->count ? &a->entries->value : NULL))
        kvt_program_fail(p, c, "it has returned none of the versions that its key can have");
}

bool kvt_failures_judge(kvt_program *p, const kvt_call *c)
{
    bool failed = has_failed(p, c);

    if (failed)
        note_failure(p, c);
    else if (is_failure(c->answer.err))
        return false;
    if (c->is_write && p->in_doubt) {
        judge_write(p, c);
        return true;
    }
    if (c->is_write) {
        p->sure_state = c->state;
        return false;
    }
    if (failed)
        return true;
    if ((p->in_doubt && c->state > p->sure_state) || (c->in_txn && p->txn.failed)) {
        judge_read(p, c);
        return true;
    }
    return false;
}

/* --- the end of a doubt ------------------------------------------------------------------- */

/** Prepares an attempt of a call. Returns false if the program has failed. */
static bool may_attempt(kvt_program *p, unsigned attempt)
{
    KVI_ASSERT(attempt < ATTEMPTS_MAX);
    if (attempt > 0)
        p->calm = p->stage->disturb(p->stage->user, false) && p->calm;
    return !p->failed;
}

/* Its value is unique, so that the watch can tell the states after it from those in doubt. */
static void put_after_all(kvt_program *p)
{
    const kv_slice key = kvt_key_of(p, 0);
    char text[KVT_NUMBER_TEXT];

    for (unsigned attempt = 0; may_attempt(p, attempt); attempt++) {
        kvt_version v = {.numeric = true, .number = (int64_t)++p->values * 1000};
        kv_slice value = kvt_number_text(v.number, text);
        kvt_call *c = kvt_call_begin(p, KV_OK, "put of slot 0, which ends the doubt");

        v.len = (uint32_t)value.len;
        c->is_write = true;
        c->writes[0] = (kvt_write){.is_asked = true, .version = v};
        if (kvt_call_end(p, c,
                         kv_put(p->spaces[0], key.data, key.len, value.data, value.len, NULL, NULL),
                         NULL))
            return;
    }
}

static kvt_version read_outcome(kvt_program *p, size_t slot)
{
    const kv_slice key = kvt_key_of(p, slot);
    const kvt_version *found = NULL;
    kv_result r = KV_RESULT_INIT;

    for (unsigned attempt = 0; !found && may_attempt(p, attempt); attempt++) {
        kvt_call *c = kvt_call_begin(p, KV_OK, "get of slot %zu, which was in doubt", slot);
        int err = kv_get(kvt_space_of(p, slot), key.data, key.len, NULL, &r);

        c->slot = slot;
        c->reads_latest = true;
        (void)kvt_call_end(p, c, err, &r);
        if (err == KV_OK || err == KV_ENOTFOUND)
            found = find_candidate(p, slot, err ? NULL : r.values);
    }
    kv_result_free(&r);
    return found ? *found : NONE;
}

static void settle(kvt_program *p)
{
    kvt_program_await(p, NULL);
    kvt_program_drop_transaction(p);
    kvt_program_release_readers(p, p->sure_state + 1);
    if (p->dump_state > p->sure_state)
        kvt_program_forget_dump(p);
    p->settled_state = kvt_history_begin(&p->h, 1);
    put_after_all(p);
    for (size_t slot = 0; slot < KVT_SLOTS; slot++) {
        if (p->candidates[slot].count > 0)
            kvt_history_set(&p->h, slot, read_outcome(p, slot));
        free(p->candidates[slot].at);
        p->candidates[slot] = (kvt_candidates){};
    }
    p->sure_state = p->settled_state;
    p->in_doubt = false;
}

/* What has begun before the calm may still fail, so the program first ends it. */
void kvt_failures_step(kvt_program *p, bool ends)
{
    bool calm;

    if (!p->stage->disturb)
        return;
    if (p->in_doubt)
        settle(p);
    calm = p->stage->disturb(p->stage->user, ends);
    p->follower.may_fail |= !calm || !p->calm;
    if (calm && !p->calm) {
        kvt_program_await(p, NULL);
        kvt_program_drop_transaction(p);
        kvt_program_release_readers(p, 0);
    }
    p->calm = calm;
    if (p->in_doubt)
        settle(p);
}
