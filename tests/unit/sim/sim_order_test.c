/*
 * Compares kv_history_check() with a search of all orders, on small histories of one key.
 *
 * A seed decides the clients, their requests and a register that answers them. In half of the
 * histories the register has a fault: it returns older values, ignores conditions or contexts, or
 * forgets writes. Answers can be lost, and a write can take effect after its client has given up.
 * Few values make most histories ambiguous. Odd seeds are judged like those of a strong keyspace.
 * In a second test the key is a counter, and refused writes may return its value.
 *
 * The operations that the checker shows for a violation must contradict each other, too.
 *
 * SEED selects the first history, SEEDS their number.
 */
#include <criterion/criterion.h>

#include <inttypes.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "sim/scale.h"
#include "sim/sim_history.h"
#include "support/rng.h"

enum { OPS_MAX = 8, CLIENTS_MAX = 4, VERSIONS_MAX = OPS_MAX + 1, ABSENT = 0, NEVER = 1000 };
/* The values of a counter: one that is no number, and ZERO + n for the number n. */
enum { TEXT = 1, ZERO = 50 };

typedef struct op {
    int call, condition;
    int value;  /* written or returned; ABSENT: none */
    int given;  /* context: version + 1; 0: none */
    int answer; /* context in the answer; 0: none */
    int err;
    int begin, end; /* NEVER: no answer */
    int delta, found;
    bool acted, blind, current; /* current: KV_RETURN_CURRENT, which returns `found` */
    uint64_t id;
} op;

typedef struct fixture {
    kvt_rng rng;
    op ops[OPS_MAX];
    int count, limit, clients, values, now;
    int running[CLIENTS_MAX]; /* operation of each client; -1: none */
    bool faulty, blunt, conditional, counts;
    int value_of[VERSIONS_MAX], version; /* the register: versions from 0, which has no value */
} fixture;

static bool one_in(fixture *s, uint64_t n)
{
    return kvt_rng_below(&s->rng, n) == 0;
}

/* --- a register and its clients --------------------------------------------------------------- */

/* The context of a version. All versions without a value have the same. */
static int context_of(const fixture *s, int version)
{
    return s->value_of[version] == ABSENT ? 1 : version + 1;
}

/* Returns a context that an operation has answered before; 0: there is none. */
static int known_context(fixture *s)
{
    int known[OPS_MAX], count = 0;

    for (int i = 0; i < s->count; i++)
        if (s->ops[i].end != NEVER && s->ops[i].answer)
            known[count++] = s->ops[i].answer;
    return count ? known[kvt_rng_below(&s->rng, (uint64_t)count)] : 0;
}

/* Makes a write one for a counter. */
static void count_with(fixture *s, op *o)
{
    static const int deltas[] = {1, 1, 1, 2, -1, 0};

    o->current = (o->condition || o->given) && one_in(s, 2);
    if (o->call == KV_REQUEST_DELETE)
        return;
    o->value = one_in(s, 4) ? TEXT : ZERO + o->value % 3;
    if (one_in(s, 4))
        return;
    o->call = KV_REQUEST_ADD;
    o->delta = deltas[kvt_rng_below(&s->rng, sizeof deltas / sizeof *deltas)];
    o->blind = !o->current && one_in(s, 8);
}

static void begin(fixture *s, int client)
{
    op *o = &s->ops[s->count];

    *o = (op){.begin = ++s->now, .end = NEVER, .call = KV_REQUEST_GET};
    if (!one_in(s, s->counts ? 4 : 2)) {
        o->call = one_in(s, 5) ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
        if (o->call == KV_REQUEST_PUT)
            o->value = 1 + (int)kvt_rng_below(&s->rng, (uint64_t)s->values);
        if (s->conditional && one_in(s, 3))
            o->condition = one_in(s, 2) ? KV_IF_ABSENT : KV_IF_PRESENT;
        if (s->conditional && one_in(s, 2))
            o->given = known_context(s);
        if (s->counts)
            count_with(s, o);
    } else {
        o->blind = s->conditional && one_in(s, 8);
    }
    s->running[client] = s->count++;
}

static bool holds(fixture *s, const op *o)
{
    bool absent = s->value_of[s->version] == ABSENT;
    bool right = (o->condition != KV_IF_ABSENT || absent) &&
                 (o->condition != KV_IF_PRESENT || !absent) &&
                 (!o->given || o->given == context_of(s, s->version));

    return s->faulty && one_in(s, 4) ? !right : right;
}

static void add(fixture *s, op *o)
{
    int old = s->value_of[s->version];

    if (old == TEXT || (s->faulty && one_in(s, 16))) {
        o->err = KV_ERANGE;
        if (s->faulty && one_in(s, 2))
            s->value_of[++s->version] = ZERO;
        return;
    }
    o->value = (old == ABSENT ? ZERO : old) + o->delta;
    s->value_of[++s->version] = o->value + (s->faulty && one_in(s, 6) ? o->delta : 0);
    o->answer = o->blind ? 0 : context_of(s, s->version);
}

/* Executes the operation on the register. */
static void act(fixture *s, op *o)
{
    int version = s->version;

    o->acted = true;
    if (o->call == KV_REQUEST_GET) {
        if (s->faulty && version > 0 && one_in(s, 4))
            version--;
        o->value = s->value_of[version];
        o->err = o->value == ABSENT ? KV_ENOTFOUND : KV_OK;
        o->answer = o->blind ? 0 : context_of(s, version);
    } else if (!holds(s, o)) {
        o->err = o->condition || o->given ? KV_ECONFLICT : KV_OK;
        o->found = s->value_of[version];
        o->answer = o->current ? context_of(s, version) : 0;
    } else if (o->call == KV_REQUEST_ADD) {
        add(s, o);
    } else if (!s->faulty || !one_in(s, 8)) {
        s->value_of[++s->version] = o->value;
        o->answer = context_of(s, s->version);
    }
}

static void step(fixture *s)
{
    int client = (int)kvt_rng_below(&s->rng, (uint64_t)s->clients);
    op *o;

    if (s->running[client] < 0) {
        if (s->count < s->limit)
            begin(s, client);
        return;
    }
    o = &s->ops[s->running[client]];
    if (!o->acted && !one_in(s, 8)) {
        act(s, o);
        return;
    }
    /* Without an answer, another operation begins, and this one may still take effect. */
    if (!o->acted || one_in(s, 8)) {
        if (o->call != KV_REQUEST_GET && one_in(s, 2)) {
            o->err = KV_EUNCERTAIN;
            o->answer = 0;
            o->end = ++s->now;
        } else {
            o->answer = 0;
        }
    } else {
        o->end = ++s->now;
    }
    s->running[client] = -1;
    for (int i = 0; i < s->count; i++)
        if (!s->ops[i].acted && one_in(s, 4) && s->ops[i].call != KV_REQUEST_GET) {
            int err = s->ops[i].err;

            act(s, &s->ops[i]);
            s->ops[i].err = err;
            s->ops[i].answer = 0;
        }
}

static void play(fixture *s, uint64_t seed, bool counts)
{
    memset(s, 0, sizeof *s);
    s->counts = counts;
    kvt_rng_init(&s->rng, seed);
    s->limit = 2 + (int)kvt_rng_below(&s->rng, OPS_MAX - 1);
    s->clients = 1 + (int)kvt_rng_below(&s->rng, CLIENTS_MAX);
    s->values = one_in(s, 2) ? 2 : OPS_MAX;
    s->faulty = one_in(s, 2);
    s->blunt = one_in(s, 4);
    s->conditional = one_in(s, 2);
    for (int i = 0; i < CLIENTS_MAX; i++)
        s->running[i] = -1;
    for (int i = 0; i < s->limit * 8; i++)
        step(s);
    for (int i = 0; i < s->count; i++) {
        op *o = &s->ops[i];

        if (o->end == NEVER)
            o->answer = 0;
        if (s->blunt) { /* a clock of low resolution */
            o->begin = (o->begin + 1) / 2;
            o->end = o->end == NEVER ? NEVER : (o->end + 1) / 2;
        }
    }
}

/* --- all orders ------------------------------------------------------------------------------- */

typedef struct state {
    bool strong;   /* see kvi_history_set_strong() */
    unsigned done; /* a bit for each operation */
    int value, version;
    int named[VERSIONS_MAX + 1]; /* by context: the version that it names, from 1; 0: unknown */
} state;

static bool uncertain(const op *o)
{
    return o->end == NEVER || o->err == KV_EUNCERTAIN;
}

/* Returns whether the operation has no meaning: a get without an answer. */
static bool ignored(const op *o)
{
    return o->call == KV_REQUEST_GET && uncertain(o);
}

/* Returns whether the context in the answer can be that of the current version. Context 1 is that
 * of all versions without a value. Contexts that no write was given are ignored. */
static bool name(const op *ops, int count, state *st, int context, bool written)
{
    bool used = false;
    int named = st->named[context];

    for (int i = 0; i < count; i++)
        used |= context > 1 && ops[i].given == context;
    if (!used)
        return true;
    st->named[context] = st->version + 1;
    return !named || (!written && named == st->version + 1);
}

/* Executes the operation. Returns whether its answer is right. */
static bool execute(const op *ops, int count, state *st, const op *o)
{
    bool absent = st->value == ABSENT, right;

    if (o->call == KV_REQUEST_GET) {
        right = o->blind ? absent == (o->err == KV_ENOTFOUND) : st->value == o->value;
        return right && name(ops, count, st, o->answer, false);
    }
    right = (o->condition != KV_IF_ABSENT || absent) && (o->condition != KV_IF_PRESENT || !absent);
    if (right && o->given) {
        right = o->given == 1 ? absent : st->named[o->given] == st->version + 1;
        if (o->given > 1 && !st->named[o->given])
            return false; /* an answer with the context comes first */
    }
    if (o->err == KV_ECONFLICT && !uncertain(o))
        return !right &&
               (!o->current || (st->value == o->found && name(ops, count, st, o->answer, false)));
    if (o->err == KV_ERANGE && !uncertain(o))
        return right && st->value == TEXT;
    if (o->call == KV_REQUEST_ADD) {
        int sum = (absent ? ZERO : st->value) + o->delta;

        right = right && st->value != TEXT && (uncertain(o) || o->blind || sum == o->value);
        st->value = sum;
    } else {
        st->value = o->value;
    }
    st->version++;
    return right && name(ops, count, st, o->answer, true);
}

/* Returns whether a successful write that began after o had returned is in the order already. */
static bool fenced(const op *ops, int count, const state *st, const op *o)
{
    bool found = false;

    for (int i = 0; i < count; i++)
        found |= (st->done >> i & 1) && ops[i].call != KV_REQUEST_GET && !uncertain(&ops[i]) &&
                 ops[i].err == KV_OK && o->end < ops[i].begin;
    return st->strong && found;
}

static bool ordered(const op *ops, int count, const state *st)
{
    bool finished = true;

    for (int i = 0; i < count; i++)
        finished &= (st->done >> i & 1) || uncertain(&ops[i]);
    if (finished)
        return true;
    for (int i = 0; i < count; i++) {
        state next = *st;
        bool first = !(st->done >> i & 1) && !ignored(&ops[i]) && !fenced(ops, count, st, &ops[i]);

        for (int k = 0; k < count; k++)
            if (!(st->done >> k & 1) && !uncertain(&ops[k]) && ops[k].end < ops[i].begin)
                first = false;
        next.done |= 1u << i;
        if (first && execute(ops, count, &next, &ops[i]) && ordered(ops, count, &next))
            return true;
    }
    return false;
}

/* --- the same by the checker ------------------------------------------------------------------ */

static kv_slice text_of(const fixture *s, int value, char text[16])
{
    text[0] = (char)('a' + value);
    if (!s->counts || value <= TEXT)
        return (kv_slice){text, 1};
    return (kv_slice){text, (size_t)snprintf(text, 16, "%d", value - ZERO)};
}

static void record_begin(kv_history *h, const fixture *s, op *o)
{
    kv_request request = KV_REQUEST_INIT;
    kv_op options = KV_OP_INIT;
    char value[16], given = (char)('0' + o->given);

    request.call = (uint8_t)o->call;
    request.key = (kv_slice){"key", 3};
    request.op = &options;
    options.condition = (uint8_t)o->condition;
    if (o->call == KV_REQUEST_PUT)
        request.value = text_of(s, o->value, value);
    request.delta = o->delta;
    options.flags = o->current ? KV_RETURN_CURRENT : 0;
    if (o->given)
        options.context = (kv_slice){&given, 1};
    cr_assert(kv_history_begin(h, &request, s->blunt ? (uint64_t)o->begin : 0, &o->id) == KV_OK,
              "%s", kv_error_detail());
}

static void record_end(kv_history *h, const fixture *s, const op *o)
{
    kv_result result = KV_RESULT_INIT;
    char bytes[16], answer = (char)('0' + o->answer);
    bool current = o->current && o->err == KV_ECONFLICT;
    kv_slice text = text_of(s, current ? o->found : o->value, bytes);
    kv_value value = {text.data, text.len, 0, 0};

    result.sum = o->value - ZERO;
    if (current ? o->found != ABSENT : o->call == KV_REQUEST_GET && o->err == KV_OK) {
        result.count = 1;
        result.values = &value;
    }
    if (o->answer)
        result.context = (kv_slice){&answer, 1};
    cr_assert(kv_history_end(h, o->id, o->err, o->blind ? NULL : &result,
                             s->blunt ? (uint64_t)o->end : 0) == KV_OK,
              "%s", kv_error_detail());
}

static void record(kv_history *h, fixture *s)
{
    for (int t = 0; t <= s->now; t++) {
        for (int i = 0; i < s->count; i++)
            if (s->ops[i].begin == t)
                record_begin(h, s, &s->ops[i]);
        for (int i = 0; i < s->count; i++)
            if (s->ops[i].end == t)
                record_end(h, s, &s->ops[i]);
    }
}

/* Returns the operations that the text shows, "#1 …", and their number. */
static int shown(const fixture *s, const char *text, op *out)
{
    int count = 0;

    for (const char *at = strstr(text, "\n#"); at; at = strstr(at + 1, "\n#"))
        for (int i = 0; i < s->count; i++)
            if (s->ops[i].id == strtoull(at + 2, NULL, 10))
                out[count++] = s->ops[i];
    return count;
}

static int check_seed(uint64_t seed, bool counts)
{
    kv_history_report report = KV_HISTORY_REPORT_INIT;
    const state start = {.strong = seed % 2 == 1};
    kv_history *h;
    fixture s;
    op part[OPS_MAX];
    int expected, err;

    play(&s, seed, counts);
    expected = ordered(s.ops, s.count, &start) ? KV_OK : KV_ECONFLICT;
    cr_assert(kv_history_new(&h) == KV_OK);
    if (start.strong)
        kvi_history_set_strong(h);
    record(h, &s);
    err = kv_history_check(h, &report);
    cr_assert(err == expected, "seed %" PRIu64 ": the checker says %s, a search of all orders %s",
              seed, err ? kv_error_detail() : "linearizable", kv_strerror(expected));
    if (err) {
        int count = shown(&s, report.text, part);

        cr_assert(count > 0 && !ordered(part, count, &start),
                  "seed %" PRIu64 ": these can be ordered: %s", seed, report.text);
    }
    kv_history_free(h);
    return err;
}

static void check_seeds(bool counts)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_env_u64("SEEDS", KVT_SCALED(20000));
    uint64_t violations = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        violations += check_seed(seed, counts) != KV_OK;
    /* Both kinds must be frequent, or the comparison says little. */
    cr_assert(seeds < 1000 || (violations > seeds / 10 && violations < seeds * 9 / 10),
              "%" PRIu64 " violations", violations);
}

Test(sim_order, agrees_with_a_search_of_all_orders, .timeout = 300)
{
    check_seeds(false);
}

Test(sim_order, agrees_with_it_on_counters, .timeout = 300)
{
    check_seeds(true);
}
