/*
 * See history.h. The search is depth first. It takes each read as soon as its guards hold, which
 * excludes no order. It tries writes in the order of their ends, never overwrites a value that a
 * later event must see, and visits no state twice.
 */
#include "sim/cluster/serializable/history.h"

#include <stdlib.h>
#include <string.h>

#include "system/base/check.h"
#include "system/base/hash.h"

#define VISITS_MAX  (1u << 20)
#define VISITED_CAP (2 * VISITS_MAX)
#define REPORTED    12u /* events of the furthest attempt */

/** A value of a slot without its expiry, and the number of open events that must see it. */
typedef struct need {
    int64_t value;
    unsigned slot, count;
} need;

/** An event in the list of those that are not ordered yet, which is sorted by begin. */
typedef struct item {
    const serial_event *event;
    struct item *previous, *next;
    uint64_t deadline;
} item;

typedef struct search {
    item *items, open;
    item **order; /* the events taken so far, including those that were left out */
    size_t depth, required;
    const serial_event *events;
    bool *is_taken; /* by the index of an event */
    int64_t state[SERIAL_SLOTS];
    uint64_t taken; /* a digest of the set of events in `order` */
    need *needs;
    size_t need_count;
    uint64_t *visited;
    size_t visits, furthest;
    FILE *report; /* set for the second search, which describes the furthest state of the first */
} search;

static bool has(uint32_t slots, unsigned slot)
{
    return slots >> slot & 1;
}

static void print_value(const char *sign, unsigned slot, int64_t value, FILE *out)
{
    fprintf(out, " %c%u%s%llx", 'a' + slot / SERIAL_KEYS, slot % SERIAL_KEYS, sign,
            (unsigned long long)value);
}

void serial_event_print(const serial_event *e, FILE *out)
{
    static const char *const FATES[] = {"", ", late", ", uncertain", ", no effect"};

    fprintf(out, "    %x %s at m%u, %llu to %llu%s:", e->id, e->call, e->machine,
            (unsigned long long)e->begin, (unsigned long long)e->end, FATES[e->fate]);
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++)
        if (has(e->equal | e->unequal, slot))
            print_value(has(e->equal, slot) ? "==" : "!=", slot, e->seen[slot], out);
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++)
        if (has(serial_event_writes(e), slot))
            print_value(has(e->sets, slot)   ? ":="
                        : has(e->adds, slot) ? "+="
                                             : "~=",
                        slot, e->written[slot], out);
    fprintf(out, "\n");
}

size_t serial_history_add(serial_history *h, const serial_event *e)
{
    if (h->count == h->capacity) {
        h->capacity = 2 * h->capacity + 256;
        h->events = realloc(h->events, h->capacity * sizeof *e);
        KVI_ASSERT(h->events);
    }
    h->events[h->count] = *e;
    return h->count++;
}

void serial_history_deinit(serial_history *h)
{
    free(h->events);
}

/* --- values that must be seen ----------------------------------------------------------------- */

static int compare_needs(const void *left, const void *right)
{
    const need *a = left, *b = right;

    if (a->value != b->value)
        return a->value < b->value ? -1 : 1;
    return (int)a->slot - (int)b->slot;
}

static need *find_need(const search *s, unsigned slot, int64_t value)
{
    const need key = {.value = serial_with_expiry(value, 0), .slot = slot};

    return bsearch(&key, s->needs, s->need_count, sizeof key, compare_needs);
}

static void count_needs(search *s, const serial_event *e, bool opens)
{
    if (e->fate == SERIAL_MAYBE)
        return;
    s->required = opens ? s->required + 1 : s->required - 1;
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++) {
        need *n = has(e->equal, slot) ? find_need(s, slot, e->seen[slot]) : NULL;

        if (n)
            n->count = opens ? n->count + 1 : n->count - 1;
    }
}

static void list_needs(search *s, const serial_history *h)
{
    size_t count = 0;

    for (const serial_event *e = h->events; e < h->events + h->count; e++)
        for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++)
            if (has(e->equal, slot) && e->seen[slot] != 0)
                s->needs[count++] =
                    (need){.value = serial_with_expiry(e->seen[slot], 0), .slot = slot};
    qsort(s->needs, count, sizeof *s->needs, compare_needs);
    for (size_t i = 0; i < count; i++)
        if (s->need_count == 0 || compare_needs(&s->needs[s->need_count - 1], &s->needs[i]) != 0)
            s->needs[s->need_count++] = s->needs[i];
}

/* --- steps ------------------------------------------------------------------------------------ */

static void take(search *s, item *it)
{
    it->previous->next = it->next;
    it->next->previous = it->previous;
    s->order[s->depth++] = it;
    s->is_taken[it->event - s->events] = true;
    s->taken ^= kvi_mix64((uint64_t)(it - s->items) + 1);
    count_needs(s, it->event, false);
}

static void put_back(search *s, size_t depth)
{
    while (s->depth > depth) {
        item *it = s->order[--s->depth];

        it->previous->next = it->next->previous = it;
        s->is_taken[it->event - s->events] = false;
        s->taken ^= kvi_mix64((uint64_t)(it - s->items) + 1);
        count_needs(s, it->event, true);
    }
}

/** Returns the earliest deadline of an open event. Only events that begin before it can be next. */
static uint64_t find_horizon(const search *s)
{
    uint64_t horizon = UINT64_MAX;

    for (const item *it = s->open.next; it->event && it->event->begin < horizon; it = it->next)
        horizon = kvi_min_u64(horizon, it->deadline);
    return horizon;
}

static bool guards_hold(const search *s, const serial_event *e)
{
    if (e->follows && !s->is_taken[e->follows - 1])
        return false;
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++) {
        int64_t value = has(e->adds, slot) ? serial_with_expiry(s->state[slot], 0) : s->state[slot];

        if (has(value == e->seen[slot] ? e->unequal : e->equal, slot))
            return false;
    }
    return true;
}

static bool writes(const serial_event *e)
{
    return serial_event_writes(e) != 0;
}

static bool is_needed(const search *s, unsigned slot)
{
    const need *n = find_need(s, slot, s->state[slot]);

    return n && n->count > 0;
}

static void take_reads(search *s)
{
    for (size_t before = SIZE_MAX; before != s->depth;) {
        uint64_t horizon = find_horizon(s);

        before = s->depth;
        for (item *it = s->open.next; it->event && it->event->begin < horizon; it = it->next)
            if (!writes(it->event) && guards_hold(s, it->event))
                take(s, it);
    }
}

/** Takes a write, and leaves out the uncertain ones that it has overtaken (2). Returns false if it
 *  cannot be next; the caller then undoes the step. */
static bool take_write(search *s, item *write)
{
    const serial_event *e = write->event;

    if (!guards_hold(s, e))
        return false;
    for (item *it = s->open.next; it != write; it = it->next) {
        if (it->event->node != e->node || it->event->end > e->begin)
            continue;
        if (it->event->fate != SERIAL_MAYBE)
            return false;
        take(s, it);
    }
    take(s, write);
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++) {
        if (has(e->touches, slot))
            s->state[slot] = serial_with_expiry(s->state[slot], serial_expiry_of(e->written[slot]));
        if (!has(e->sets | e->adds, slot))
            continue;
        if (is_needed(s, slot))
            return false;
        s->state[slot] = e->written[slot] + (has(e->adds, slot) ? s->state[slot] : 0);
    }
    return true;
}

static bool is_tried_before(const item *a, const item *b)
{
    return a->deadline != b->deadline ? a->deadline < b->deadline : a < b;
}

/** Returns the write to try after `last`, or the first one if that is NULL. NULL: there is none. */
static item *next_write(const search *s, uint64_t horizon, const item *last)
{
    item *best = NULL;

    for (item *it = s->open.next; it->event && it->event->begin < horizon; it = it->next)
        if (writes(it->event) && (!last || is_tried_before(last, it)) &&
            (!best || is_tried_before(it, best)))
            best = it;
    return best;
}

static bool is_first_visit(search *s)
{
    uint64_t digest = s->taken;
    size_t at;

    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++)
        digest = kvi_mix64(digest + (uint64_t)s->state[slot] + 1);
    for (at = digest % VISITED_CAP; s->visited[at] != 0; at = (at + 1) % VISITED_CAP)
        if (s->visited[at] == digest)
            return false;
    s->visited[at] = digest;
    s->visits++;
    return true;
}

static bool sees_state(const search *s, const serial_event *e)
{
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++)
        if (has(e->equal, slot) && s->state[slot] != 0 && e->seen[slot] == s->state[slot])
            return true;
    return false;
}

static void describe(const search *s)
{
    uint64_t horizon = find_horizon(s);
    size_t later = 0;

    fprintf(s->report, "  the longest order ends with:\n");
    for (size_t i = s->depth - kvi_min_size(s->depth, REPORTED); i < s->depth; i++)
        serial_event_print(s->order[i]->event, s->report);
    fprintf(s->report, "  and leaves:");
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++)
        print_value("=", slot, s->state[slot], s->report);
    fprintf(s->report, "\n  these could be next, or must still see one of its values:\n");
    for (const item *it = s->open.next; it->event; it = it->next)
        if (it->event->begin < horizon || (sees_state(s, it->event) && later++ < REPORTED))
            serial_event_print(it->event, s->report);
}

/** Returns whether an event that can be next may depend on the expiry of a slot's value. Any other
 *  expiry can be put off, which excludes no order. */
static bool needs_absence(const search *s, unsigned slot, uint64_t horizon)
{
    for (const item *it = s->open.next; it->event && it->event->begin < horizon; it = it->next) {
        const serial_event *e = it->event;

        if (has(e->equal, slot) ? e->seen[slot] == 0 : has(e->unequal | e->adds, slot))
            return true;
    }
    return false;
}

/** Returns true if the search is over, because the order is complete or was described. */
static bool extend(search *s)
{
    int64_t state[SERIAL_SLOTS];
    uint64_t horizon;
    size_t depth;

    take_reads(s);
    if (s->required == 0)
        return true;
    if (s->report && s->required == s->furthest) {
        describe(s);
        return true;
    }
    s->furthest = kvi_min_size(s->furthest, s->required);
    if (s->visits == VISITS_MAX || !is_first_visit(s))
        return false;
    depth = s->depth;
    horizon = find_horizon(s);
    memcpy(state, s->state, sizeof state);
    for (item *it = next_write(s, horizon, NULL); it; it = next_write(s, horizon, it)) {
        if (take_write(s, it) && extend(s))
            return true;
        put_back(s, depth);
        memcpy(s->state, state, sizeof state);
    }
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++) {
        if (serial_expiry_of(state[slot]) != SERIAL_SOON || is_needed(s, slot) ||
            !needs_absence(s, slot, horizon))
            continue;
        s->state[slot] = 0;
        if (extend(s))
            return true;
        put_back(s, depth);
        memcpy(s->state, state, sizeof state);
    }
    return false;
}

/* --- the check -------------------------------------------------------------------------------- */

static int compare_begins(const void *left, const void *right)
{
    const item *a = left, *b = right;

    return (a->event->begin > b->event->begin) - (a->event->begin < b->event->begin);
}

static void list_events(search *s, const serial_history *h)
{
    size_t count = 0;

    for (const serial_event *e = h->events; e < h->events + h->count; e++)
        if (e->fate != SERIAL_NOTHING)
            s->items[count++] =
                (item){.event = e, .deadline = e->fate == SERIAL_DONE ? e->end : UINT64_MAX};
    qsort(s->items, count, sizeof *s->items, compare_begins);
    s->open.previous = s->open.next = &s->open;
    for (item *it = s->items; it < s->items + count; it++) {
        it->previous = s->open.previous;
        it->next = &s->open;
        it->previous->next = s->open.previous = it;
        count_needs(s, it->event, true);
    }
}

enum serial_verdict serial_history_check(const serial_history *h, FILE *report)
{
    search s = {.items = calloc(h->count + 1, sizeof(item)),
                .order = calloc(h->count + 1, sizeof(item *)),
                .events = h->events,
                .is_taken = calloc(h->count + 1, sizeof(bool)),
                .needs = calloc(h->count + 1, SERIAL_SLOTS * sizeof(need)),
                .visited = calloc(VISITED_CAP, sizeof(uint64_t)),
                .furthest = SIZE_MAX};
    enum serial_verdict verdict = SERIAL_SERIALIZABLE;

    KVI_ASSERT(s.items && s.order && s.is_taken && s.needs && s.visited);
    list_needs(&s, h);
    list_events(&s, h);
    if (!extend(&s))
        verdict = s.visits == VISITS_MAX ? SERIAL_UNDECIDED : SERIAL_VIOLATED;
    if (verdict != SERIAL_SERIALIZABLE && report) {
        put_back(&s, 0);
        memset(s.visited, 0, VISITED_CAP * sizeof *s.visited);
        s.visits = 0;
        s.report = report;
        (void)extend(&s);
    }
    free(s.items);
    free(s.order);
    free(s.is_taken);
    free(s.needs);
    free(s.visited);
    return verdict;
}
