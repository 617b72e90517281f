/*
 * Judges the records of a cell by the rules of `enum c11_rule`; see matrix.h.
 *
 * A write precedes another if it ended before the other began. A read must know the writes that
 * were acknowledged before it began; an event, only those that the previous event has shown. A
 * write is outdated for a read if it precedes one that the read must know. The same rules therefore
 * hold for keys with one writer and with several.
 */
#include <stdio.h>

#include "sim/cluster/matrix/matrix.h"

#define PRINTED_MAX 3u /* findings of each rule; LOG=1 prints all */

const char *c11_rule_name(enum c11_rule rule)
{
    static const char *const NAMES[C11_RULES] = {"stale",   "watch", "siblings", "race",  "lost",
                                                 "phantom", "mixed", "refused",  "unread"};

    return NAMES[rule];
}

/* --- findings --------------------------------------------------------------------------------- */

static double seconds(uint64_t ns)
{
    return (double)ns / (double)C11_S;
}

static void print_cell(const c11_run *r)
{
    c11_cell_print(&r->cell);
    fprintf(stderr, "  the primaries are m%u, m%u and m%u, and the client is m%u\n",
            r->machine_at[0], r->machine_at[1], r->machine_at[2], r->cell.nodes);
    for (unsigned i = 0; i < r->cell.fault_count; i++)
        fprintf(stderr, "  m%u: %s, %.3f to %.3f s\n", r->machine_at[r->cell.faults[i].place],
                c11_fault_name(r->cell.faults[i].kind), seconds(r->spans[i].from_ns),
                seconds(r->spans[i].until_ns));
}

/* Counts a finding, and returns whether the caller is to print its details. */
static bool find(c11_run *r, enum c11_rule rule, unsigned group)
{
    uint64_t all = 0;

    for (unsigned i = 0; i < C11_RULES; i++)
        all += r->tally.found[i];
    if (all == 0)
        print_cell(r);
    if (r->tally.found[rule]++ >= PRINTED_MAX && !kvt_env_u64("LOG", 0))
        return false;
    fprintf(stderr, "  %s: " C11_TAG "%c/ (%s, %s)\n", c11_rule_name(rule), (int)('a' + group),
            c11_style_name(r->cell.styles[group]),
            group < C11_SOLE_GROUPS ? "one writer" : "shared");
    return true;
}

static void print_call(const c11_call *call)
{
    fprintf(stderr, " at m%u, %.4f to %.4f s", call->machine, seconds(call->begun_ns),
            seconds(call->ended_ns));
    if (call->err)
        fprintf(stderr, ": %s", kv_strerror(call->err));
}

static void print_write(const c11_run *r, const char *role, const c11_write *w)
{
    fprintf(stderr, "    %s %u (%s", role, (unsigned)(w - r->writes),
            w->range   ? "range"
            : w->batch ? "batch"
                       : "single");
    for (unsigned key = 0; key < C11_KEYS; key++)
        if ((w->puts | w->deletes) >> key & 1)
            fprintf(stderr, " %c%u", w->puts >> key & 1 ? '+' : '-', key);
    fprintf(stderr, ")");
    print_call(&w->call);
    fprintf(stderr, "%s%s\n", w->detail[0] ? ": " : "", w->detail);
}

/* missed: the write that the read contradicts, or NULL. */
static void find_read(c11_run *r, enum c11_rule rule, const c11_read *read, const c11_write *missed)
{
    static const char *const SOURCES[] = {"get",         "iterator", "event",
                                          "refused put", "last get", "last event"};

    if (!find(r, rule, read->call.group))
        return;
    fprintf(stderr, "    %s of key %u", SOURCES[read->source], read->key);
    print_call(&read->call);
    fprintf(stderr, "%s\n", read->values.count || read->call.err ? "" : ": no value");
    for (unsigned i = 0; i < read->values.count; i++)
        print_write(r, "has write", &r->writes[read->values.writes[i]]);
    if (missed)
        print_write(r, "despite write", missed);
}

/* --- the order of writes ---------------------------------------------------------------------- */

static bool is_acknowledged(const c11_write *w)
{
    return w->call.err == KV_OK;
}

static bool is_refused(const c11_write *w)
{
    return !is_acknowledged(w) && !c11_is_uncertain(w);
}

static bool precedes(const c11_write *a, const c11_write *b)
{
    return a->call.ended_ns < b->call.begun_ns;
}

static bool puts_key(const c11_write *w, const c11_read *read)
{
    return w->call.group == read->call.group && w->puts >> read->key & 1;
}

static bool deletes_key(const c11_write *w, const c11_read *read)
{
    return w->call.group == read->call.group && w->deletes >> read->key & 1;
}

static bool has(const c11_run *r, const c11_read *read, const c11_write *w)
{
    for (unsigned i = 0; i < read->values.count; i++)
        if (&r->writes[read->values.writes[i]] == w)
            return true;
    return false;
}

/* The writes that a read must know. A pointer is the last of its kind to begin, or NULL. */
typedef struct knowledge {
    const c11_write *put;
    const c11_write *replacer; /* a put or delete that had to replace all that precedes it */
    bool may_be_absent;
} knowledge;

static const c11_write *later(const c11_write *a, const c11_write *b)
{
    return a && a->call.begun_ns > b->call.begun_ns ? a : b;
}

static knowledge knowledge_of(const c11_run *r, const c11_read *read)
{
    const c11_write *end = r->writes + r->write_count;
    uint64_t deleted_ns = 0; /* the latest end of a delete that may have taken effect */
    knowledge k = {};

    for (const c11_write *w = r->writes; w < end; w++) {
        if (!puts_key(w, read) && !deletes_key(w, read))
            continue;
        if (deletes_key(w, read) && !is_refused(w) && w->call.begun_ns <= read->call.ended_ns &&
            w->call.ended_ns > deleted_ns)
            deleted_ns = w->call.ended_ns;
        if (!is_acknowledged(w) || w->call.ended_ns >= read->call.begun_ns)
            continue;
        if (read->source == C11_EVENT && !(read->previous && has(r, read->previous, w)))
            continue;
        if (puts_key(w, read))
            k.put = later(k.put, w);
        if (!c11_may_miss(r, &w->call))
            k.replacer = later(k.replacer, w);
    }
    k.may_be_absent = !k.put || (deleted_ns > 0 && deleted_ns >= k.put->call.begun_ns);
    return k;
}

/* --- reads ------------------------------------------------------------------------------------ */

/* Returns a write that the read must know, but contradicts. NULL: there is none. */
static const c11_write *find_missed(const c11_run *r, const c11_read *read)
{
    knowledge k = knowledge_of(r, read);
    bool is_current = k.may_be_absent;

    for (unsigned i = 0; i < read->values.count; i++) {
        const c11_write *w = &r->writes[read->values.writes[i]];

        /* A false sibling has been reported by judge_pair(). */
        if (is_acknowledged(w) && k.replacer && precedes(w, k.replacer) && !w->reported)
            return k.replacer;
        is_current = is_current || !precedes(w, k.put);
    }
    return is_current ? NULL : k.put;
}

static void judge_age(c11_run *r, const c11_read *read)
{
    enum c11_rule rule = read->source == C11_LAST_GET                                  ? C11_LOST
                         : read->source == C11_EVENT || read->source == C11_LAST_EVENT ? C11_WATCH
                                                                                       : C11_STALE;
    const c11_write *missed = find_missed(r, read);

    r->tally.judged[rule]++;
    if (missed && c11_may_miss(r, &read->call))
        r->tally.excused[rule]++;
    else if (missed)
        find_read(r, rule, read, missed);
}

/* Judges two siblings, of which a began first. Each false sibling counts once. */
static void judge_pair(c11_run *r, const c11_read *read, c11_write *a, const c11_write *b)
{
    enum c11_rule rule = precedes(a, b) ? C11_SIBLINGS : C11_RACE;

    if (a->reported || (rule == C11_RACE && r->cell.styles[read->call.group] == C11_CONTEXT))
        return;
    if (rule == C11_RACE ? c11_may_race(r, a, b)
                         : c11_is_uncertain(a) || c11_may_miss(r, &b->call)) {
        r->tally.excused[rule]++;
        return;
    }
    a->reported = true;
    find_read(r, rule, read, NULL);
}

static void judge_values(c11_run *r, const c11_read *read)
{
    r->tally.judged[C11_SIBLINGS]++;
    for (unsigned i = 0; i < read->values.count; i++) {
        c11_write *a = &r->writes[read->values.writes[i]];

        r->tally.judged[C11_PHANTOM]++;
        if (is_refused(a) || !puts_key(a, read))
            find_read(r, C11_PHANTOM, read, NULL);
        for (unsigned j = 0; j < i; j++) {
            c11_write *b = &r->writes[read->values.writes[j]];

            if (a->call.begun_ns < b->call.begun_ns)
                judge_pair(r, read, a, b);
            else
                judge_pair(r, read, b, a);
        }
    }
}

/* --- the final state -------------------------------------------------------------------------- */

/* A write with a context replaces only the values that its get has returned. */
static void judge_unseen(c11_run *r, const c11_read *last)
{
    for (const c11_write *w = r->writes; w < r->writes + r->write_count; w++)
        if (puts_key(w, last) && is_acknowledged(w) && !w->in_context && !has(r, last, w))
            find_read(r, C11_LOST, last, w);
}

static void judge_batches(c11_run *r, const c11_read *last, const c11_read *other)
{
    const c11_write *a = &r->writes[last->values.writes[0]];
    const c11_write *b = &r->writes[other->values.writes[0]];

    if (last->values.count == 0 || other->values.count == 0 || !puts_key(a, other) ||
        !puts_key(b, last))
        return;
    r->tally.judged[C11_MIXED]++;
    if (a != b)
        find_read(r, C11_MIXED, last, b);
}

static void judge_last_event(c11_run *r, const c11_read *last, const c11_read *event)
{
    bool equal = last->values.count == event->values.count;

    for (unsigned i = 0; i < last->values.count; i++)
        equal = equal && has(r, event, &r->writes[last->values.writes[i]]);
    if (!equal)
        find_read(r, C11_WATCH, event,
                  last->values.count ? &r->writes[last->values.writes[0]] : NULL);
}

static void judge_last(c11_run *r, const c11_read *last)
{
    enum c11_style style = r->cell.styles[last->call.group];

    if (style == C11_CONTEXT)
        judge_unseen(r, last);
    for (const c11_read *other = r->reads; other < last; other++) {
        if (other->call.group != last->call.group)
            continue;
        if (other->source == C11_LAST_GET && c11_is_lww(style))
            judge_batches(r, last, other);
        if (other->source == C11_LAST_EVENT && other->key == last->key)
            judge_last_event(r, last, other);
    }
}

/* --- all records ------------------------------------------------------------------------------ */

static void judge_read(c11_run *r, const c11_read *read)
{
    r->tally.judged[C11_UNREAD] += read->source == C11_GET || read->source == C11_ITERATOR;
    if (read->call.err) {
        if (c11_may_fail(r, &read->call, true))
            r->tally.excused[C11_UNREAD]++;
        else
            find_read(r, C11_UNREAD, read, NULL);
        return;
    }
    judge_values(r, read);
    if (read->source != C11_REFUSAL && read->source != C11_LAST_EVENT)
        judge_age(r, read);
    if (read->source == C11_LAST_GET)
        judge_last(r, read);
}

/* Counts the plain puts that had to be ordered with an overlapping one. */
static void count_races(c11_run *r, const c11_write *w)
{
    enum c11_style style = r->cell.styles[w->call.group];

    if (style != C11_PLAIN && style != C11_PLAIN_PUTS)
        return;
    for (const c11_write *b = w + 1; b < r->writes + r->write_count && !precedes(w, b); b++)
        r->tally.judged[C11_RACE] += b->call.group == w->call.group && (b->puts & w->puts) &&
                                     is_acknowledged(b) && !c11_may_race(r, w, b);
}

/* A put that finds siblings is refused rightly. The siblings are judged as those of a read. */
static void judge_write(c11_run *r, const c11_write *w)
{
    bool is_blind = w->deletes && r->cell.styles[w->call.group] != C11_CONTEXT;

    r->tally.judged[C11_REFUSED]++;
    if (is_acknowledged(w))
        count_races(r, w);
    else if (w->call.err == KV_ESIBLINGS || c11_may_fail(r, &w->call, is_blind))
        r->tally.excused[C11_REFUSED]++;
    else if (find(r, C11_REFUSED, w->call.group))
        print_write(r, "write", w);
}

void c11_judge(c11_run *r)
{
    for (unsigned i = 0; i < r->read_count; i++)
        judge_read(r, &r->reads[i]);
    for (unsigned i = 0; i < r->write_count; i++)
        judge_write(r, &r->writes[i]);
}
