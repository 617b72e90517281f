/*
 * See serial_clients.h. A value begins with the id of its operation, and an addition changes only
 * the digits below that.
 */
#include "integration/processes/serial_clients.h"

#include <criterion/criterion.h>

#define DELTA_BITS   32u
#define ID_SHIFT     35u
#define READS_MAX    3u
#define WRITES_MAX   3u
#define UNPROVEN_MAX 3u
#define PAUSE_MAX_MS 8u

static_assert((uint64_t)SERIAL_IDS << ID_SHIFT <= UINT64_C(1) << SERIAL_EXPIRY_SHIFT,
              "the history takes the upper bits of a value for its expiry");

static const char *const CALLS[] = {"get", "scan", "put", "add", "commit", "audit"};
static const char *const VIEWS[] = {"batch", "transaction", "snapshot"};

static uint32_t draw(procs_client *c, uint32_t below)
{
    return (uint32_t)kvt_rng_below(&c->all->rng, below);
}

static bool is_read(const serial_step *s)
{
    return s->call == SERIAL_GET || s->call == SERIAL_SCAN || s->call == SERIAL_AUDIT;
}

/* --- the history ------------------------------------------------------------------------------ */

/* The check needs distinct times. Calls that meet in one nanosecond count as concurrent. */
static serial_event event_of(const procs_client *c, uint64_t begin_ns, uint64_t end_ns)
{
    const serial_step *s = &c->step;

    return (serial_event){.call =
                              s->view || s->call == SERIAL_COMMIT ? VIEWS[s->view] : CALLS[s->call],
                          .id = s->id,
                          .machine = c->node,
                          .node = c->node + 1,
                          .begin = 2 * begin_ns,
                          .end = 2 * end_ns + 1};
}

static void end_reads(procs_client *c)
{
    if (c->reads.equal)
        (void)serial_history_add(&c->all->history, &c->reads);
    c->reads = (serial_event){};
    c->steps_left = 0;
}

static void note_read(procs_client *c, const serial_outcome *o)
{
    serial_event *e = &c->reads;

    if (!c->step.continues)
        *e = event_of(c, o->begin_ns, o->end_ns);
    for (unsigned slot = c->step.low; slot < c->step.high; slot++) {
        if (e->equal >> slot & 1 && e->seen[slot] != o->seen[slot])
            cr_assert_fail("%s %x at node %u has read %llx, and then %llx", e->call, e->id, c->node,
                           (long long)e->seen[slot], (long long)o->seen[slot]);
        serial_event_see(e, slot, o->seen[slot]);
    }
}

static void note_write(procs_client *c, int err, const serial_outcome *o)
{
    const serial_step *s = &c->step;
    procs_clients *all = c->all;
    serial_event e = err == PROCS_DIED ? event_of(c, c->asked_ns, serial_now_ns())
                                       : event_of(c, o->begin_ns, o->end_ns);
    size_t index;

    e.fate = !err                                        ? SERIAL_DONE
             : err == PROCS_DIED || err == KV_EUNCERTAIN ? SERIAL_MAYBE
                                                         : SERIAL_NOTHING;
    e.equal = c->reads.equal;
    memcpy(e.seen, c->reads.seen, sizeof e.seen);
    memcpy(e.written, s->written, sizeof e.written);
    *(s->call == SERIAL_ADD ? &e.adds : &e.sets) = s->sets;
    if (!err && e.adds)
        serial_event_see(&e, s->low, o->seen[s->low] - s->written[s->low]);
    index = serial_history_add(&all->history, &e);
    if (s->call == SERIAL_COMMIT)
        all->receipts[s->id] = index + 1;
    else
        all->unproven[c->node] += e.fate == SERIAL_MAYBE;
    if (!err)
        all->unproven[c->node] = 0;
    all->transactions += !err && s->view == SERIAL_TXN;
    all->transactions_at[c->node] += !err && s->view == SERIAL_TXN;
    all->uncertain += e.fate == SERIAL_MAYBE;
}

static bool is_allowed(const procs_client *c, int err)
{
    const serial_step *s = &c->step;

    switch (err) {
    case KV_OK:
    case PROCS_DIED:
        return true;
    case KV_EUNAVAILABLE:
        return !is_read(s) || !s->continues || c->all->m->nodes[c->node].setup.client;
    case KV_EUNCERTAIN:
        return !is_read(s);
    case KV_ECONFLICT:
        return s->view == SERIAL_TXN && s->call == SERIAL_COMMIT;
    default:
        return false;
    }
}

static void answered(void *user, const procs_answer *a)
{
    procs_client *c = user;
    const serial_step *s = &c->step;

    if (!is_allowed(c, a->err))
        cr_assert_fail("%s %x at node %u, view %d%s: %s: %s", CALLS[s->call], s->id, c->node,
                       s->view, s->continues ? ", continued" : "", kv_strerror(a->err), a->detail);
    c->waiting = false;
    c->due_ms = procs_now_ms() + draw(c, PAUSE_MAX_MS);
    c->all->conflicts += a->err == KV_ECONFLICT;
    c->all->unavailable += a->err == KV_EUNAVAILABLE;
    if (!is_read(s))
        note_write(c, a->err, serial_outcome_of(a));
    else if (!a->err)
        note_read(c, serial_outcome_of(a));
    if (a->err || c->steps_left == 0)
        end_reads(c);
}

/* --- drawing steps ---------------------------------------------------------------------------- */

static void draw_read(procs_client *c)
{
    serial_step *s = &c->step;

    s->call = draw(c, 2) ? SERIAL_GET : SERIAL_SCAN;
    s->low = draw(c, PROCS_SERIAL_SLOTS);
    s->high =
        s->low + 1 + (s->call == SERIAL_SCAN ? draw(c, SERIAL_KEYS - s->low % SERIAL_KEYS) : 0);
    s->reverse = draw(c, 2);
}

/* Deletes are frequent, so that scans have gaps into which other transactions insert. */
static void draw_value(procs_client *c, unsigned slot)
{
    c->step.sets |= 1u << slot;
    c->step.written[slot] = draw(c, 4) == 0 ? 0 : (int64_t)c->step.id << ID_SHIFT;
}

static void draw_write(procs_client *c, enum serial_call call)
{
    serial_step *s = &c->step;

    s->call = call;
    s->low = draw(c, PROCS_SERIAL_SLOTS);
    draw_value(c, s->low);
    if (call == SERIAL_ADD)
        s->written[s->low] = 1 + (int64_t)kvt_rng_below(&c->all->rng, UINT64_C(1) << DELTA_BITS);
}

static bool is_one_away(const procs *m)
{
    for (const procs_node *n = m->nodes; n < m->nodes + m->count; n++)
        if (!n->pid || n->stopped)
            return true;
    return false;
}

/* Receipts are large while a member is away, so that it sometimes needs a transfer. */
static void draw_commit(procs_client *c)
{
    serial_step *s = &c->step;

    s->call = SERIAL_COMMIT;
    s->reverse = false;
    s->padding = 1 + draw(c, is_one_away(c->all->m) ? PROCS_SERIAL_PADDING_MAX : 100);
    for (unsigned left = 1 + draw(c, WRITES_MAX); left > 0; left--)
        draw_value(c, draw(c, PROCS_SERIAL_SLOTS));
}

static void new_step(procs_client *c)
{
    cr_assert(c->all->ids + 1 < SERIAL_IDS);
    c->step = (serial_step){.client = c->step.client, .id = ++c->all->ids};
    c->pid = c->all->m->nodes[c->node].pid;
}

static void begin_operation(procs_client *c)
{
    unsigned what = draw(c, 100);

    new_step(c);
    if (what < 45) {
        bool only_reads = what < 10 || c->all->flaw == SERIAL_STALE_SNAPSHOTS;

        c->step.view = only_reads ? SERIAL_SNAPSHOT : SERIAL_TXN;
        c->steps_left = 1 + draw(c, READS_MAX);
        draw_read(c);
    } else if (what < 70) {
        draw_read(c);
    } else if (what < 75 || c->all->unproven[c->node] >= UNPROVEN_MAX) {
        draw_commit(c);
    } else {
        draw_write(c, what < 88 ? SERIAL_PUT : SERIAL_ADD);
    }
}

static void continue_operation(procs_client *c)
{
    c->step.continues = true;
    if (--c->steps_left == 0 && c->step.view == SERIAL_TXN)
        draw_commit(c);
    else
        draw_read(c);
}

static serial_step apply_flaw(procs_client *c)
{
    const enum serial_flaw flaw = c->all->flaw;
    serial_step s = c->step;

    if (flaw == SERIAL_UNCHECKED_COMMITS && s.call == SERIAL_COMMIT) {
        s.view = SERIAL_NO_VIEW;
        s.continues = false;
    } else if (flaw == SERIAL_STALE_SNAPSHOTS && s.view == SERIAL_SNAPSHOT && c->has_snapshot) {
        s.continues = true;
    }
    c->has_snapshot = s.view == SERIAL_SNAPSHOT;
    c->all->flawed += s.continues != c->step.continues;
    return s;
}

/* Most faults are shorter than the default timeout, so only short ones give uncertain writes. */
static void ask(procs_client *c)
{
    serial_step sent;

    c->step.timeout_ms = draw(c, 2) ? 0 : 1 + draw(c, draw(c, 4) == 0 ? 10 : 1000);
    c->waiting = true;
    c->asked_ns = serial_now_ns();
    sent = apply_flaw(c);
    serial_ask(c->all->m, c->node, &sent, answered, c);
}

void procs_clients_turn(procs_clients *all, unsigned node)
{
    for (procs_client *c = all->clients[node]; c < all->clients[node] + SERIAL_CLIENTS; c++) {
        if (c->waiting || procs_now_ms() < c->due_ms)
            continue;
        if (c->pid != all->m->nodes[node].pid)
            end_reads(c);
        if (c->steps_left > 0)
            continue_operation(c);
        else
            begin_operation(c);
        ask(c);
    }
}

/* --- the final state -------------------------------------------------------------------------- */

static void settle_receipts(procs_clients *all, const uint8_t *receipts)
{
    for (unsigned id = 1; id < SERIAL_IDS; id++) {
        serial_event *e = all->receipts[id] ? &all->history.events[all->receipts[id] - 1] : NULL;
        bool found = receipts[id / 8] >> id % 8 & 1;

        if (e && e->fate == SERIAL_MAYBE) {
            e->fate = found ? SERIAL_LATE : SERIAL_NOTHING;
            all->late += found;
        } else if (found != (e && e->fate != SERIAL_NOTHING)) {
            cr_assert_fail("operation %x %s", id,
                           found ? "has failed, but has taken effect" : "is lost");
        }
    }
}

/* After a member's write, none of its uncertain ones can still take effect. A read first waits for
 * its copy, because a write that a transfer overtakes would be uncertain itself. */
static void write_last(procs_client *c)
{
    new_step(c);
    c->step.call = SERIAL_GET;
    c->step.high = 1;
    c->step.timeout_ms = PROCS_PATIENCE_MS / 2;
    note_read(c, serial_call(c->all->m, c->node, &c->step));
    end_reads(c);
    new_step(c);
    draw_write(c, SERIAL_ADD);
    c->step.timeout_ms = PROCS_PATIENCE_MS / 2;
    note_write(c, KV_OK, serial_call(c->all->m, c->node, &c->step));
}

/* The first member decides the uncertain writes, and the others must then agree. */
static void read_last(procs_client *c)
{
    const serial_outcome *o;

    new_step(c);
    c->step.call = SERIAL_AUDIT;
    c->step.view = SERIAL_SNAPSHOT;
    c->step.high = PROCS_SERIAL_SLOTS;
    o = serial_call(c->all->m, c->node, &c->step);
    settle_receipts(c->all, o->receipts);
    note_read(c, o);
    end_reads(c);
}

void procs_clients_end(procs_clients *all)
{
    for (unsigned node = 0; node < all->m->count; node++) {
        for (unsigned i = 0; i < SERIAL_CLIENTS; i++)
            end_reads(&all->clients[node][i]);
        write_last(all->clients[node]);
    }
    for (unsigned node = 0; node < all->m->count; node++)
        read_last(all->clients[node]);
}

void procs_clients_init(procs_clients *all, procs *m, uint64_t seed)
{
    memset(all, 0, sizeof *all);
    all->m = m;
    kvt_rng_init(&all->rng, seed);
    for (unsigned node = 0; node < m->count; node++)
        for (unsigned i = 0; i < SERIAL_CLIENTS; i++)
            all->clients[node][i] = (procs_client){.all = all, .node = node, .step.client = i};
}

void procs_clients_deinit(procs_clients *all)
{
    serial_history_deinit(&all->history);
}
