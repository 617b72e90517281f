/*
 * Judges the records of a cell by the rules of `enum matrix_rule`; see matrix.h.
 *
 * A write precedes another if it ended before the other began. A read must know the writes that
 * were acknowledged before it began; an event, only those that the previous event has shown. A
 * write is outdated for a read if it precedes one that the read must know. The same rules therefore
 * hold for keys with one writer and with several.
 */
#include <stdio.h>

#include "sim/cluster/matrix/matrix.h"

#define PRINTED_MAX 3u /* findings of each rule; LOG=1 prints all */

const char *matrix_rule_name(enum matrix_rule rule)
{
    static const char *const NAMES[MATRIX_RULES] = {"stale",   "watch", "siblings", "race",  "lost",
                                                    "phantom", "mixed", "refused",  "unread"};

    return NAMES[rule];
}

/* --- findings --------------------------------------------------------------------------------- */

static double seconds(uint64_t ns)
{
    return (double)ns / (double)MATRIX_S;
}

static void print_cell(const matrix_run *r)
{
    matrix_cell_print(&r->cell);
    fprintf(stderr, "  the primaries are m%u, m%u and m%u, and the client is m%u\n",
            r->machine_at[0], r->machine_at[1], r->machine_at[2], r->cell.nodes);
    for (unsigned i = 0; i < r->cell.fault_count; i++)
        fprintf(stderr, "  m%u: %s, %.3f to %.3f s\n", r->machine_at[r->cell.faults[i].place],
                matrix_fault_name(r->cell.faults[i].kind), seconds(r->spans[i].from_ns),
                seconds(r->spans[i].until_ns));
}

/* Counts a finding, and returns whether the caller is to print its details. */
static bool find(matrix_run *r, enum matrix_rule rule, unsigned group)
{
    uint64_t all = 0;

    for (unsigned i = 0; i < MATRIX_RULES; i++)
        all += r->tally.found[i];
    if (all == 0)
        print_cell(r);
    if (r->tally.found[rule]++ >= PRINTED_MAX && !kvt_env_u64("LOG", 0))
        return false;
    fprintf(stderr, "  %s: " MATRIX_TAG "%c/ (%s, %s)\n", matrix_rule_name(rule),
            (int)('a' + group), matrix_style_name(r->cell.styles[group]),
            group < MATRIX_SOLE_GROUPS ? "one writer" : "shared");
    return true;
}

static void print_call(const matrix_call *call)
{
    fprintf(stderr, " at m%u, %.4f to %.4f s", call->machine, seconds(call->begun_ns),
            seconds(call->ended_ns));
    if (call->err)
        fprintf(stderr, ": %s", kv_strerror(call->err));
}

static void print_write(const matrix_run *r, const char *role, const matrix_write *w)
{
    fprintf(stderr, "    %s %u (%s", role, (unsigned)(w - r->writes),
            w->range   ? "range"
            : w->batch ? "batch"
                       : "single");
    for (unsigned key = 0; key < MATRIX_KEYS; key++)
        if ((w->puts | w->deletes) >> key & 1)
            fprintf(stderr, " %c%u", w->puts >> key & 1 ? '+' : '-', key);
    fprintf(stderr, ")");
    print_call(&w->call);
    fprintf(stderr, "%s%s\n", w->detail[0] ? ": " : "", w->detail);
}

/* missed: the write that the read contradicts, or NULL. */
static void find_read(matrix_run *r, enum matrix_rule rule, const matrix_read *read,
                      const matrix_write *missed)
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

static bool is_acknowledged(const matrix_write *w)
{
    return w->call.err == KV_OK;
}

static bool is_refused(const matrix_write *w)
{
    return !is_acknowledged(w) && !matrix_is_uncertain(w);
}

static bool precedes(const matrix_write *a, const matrix_write *b)
{
    return a->call.ended_ns < b->call.begun_ns;
}

static bool puts_key(const matrix_write *w, const matrix_read *read)
{
    return w->call.group == read->call.group && w->puts >> read->key & 1;
}

static bool deletes_key(const matrix_write *w, const matrix_read *read)
{
    return w->call.group == read->call.group && w->deletes >> read->key & 1;
}

static bool has(const matrix_run *r, const matrix_read *read, const matrix_write *w)
{
    for (unsigned i = 0; i < read->values.count; i++)
        if (&r->writes[read->values.writes[i]] == w)
            return true;
    return false;
}

/* The writes that a read must know. A pointer is the last of its kind to begin, or NULL. */
typedef struct knowledge {
    const matrix_write *put;
    const matrix_write *replacer; /* a put or delete that had to replace all that precedes it */
    bool may_be_absent;
} knowledge;

static const matrix_write *later(const matrix_write *a, const matrix_write *b)
{
    return a && a->call.begun_ns > b->call.begun_ns ? a : b;
}

static knowledge knowledge_of(const matrix_run *r, const matrix_read *read)
{
    const matrix_write *end = r->writes + r->write_count;
    uint64_t deleted_ns = 0; /* the latest end of a delete that may have taken effect */
    knowledge k = {};

    for (const matrix_write *w = r->writes; w < end; w++) {
        if (!puts_key(w, read) && !deletes_key(w, read))
            continue;
        if (deletes_key(w, read) && !is_refused(w) && w->call.begun_ns <= read->call.ended_ns &&
            w->call.ended_ns > deleted_ns)
            deleted_ns = w->call.ended_ns;
        if (!is_acknowledged(w) || w->call.ended_ns >= read->call.begun_ns)
            continue;
        if (read->source == MATRIX_EVENT && !(read->previous && has(r, read->previous, w)))
            continue;
        if (puts_key(w, read))
            k.put = later(k.put, w);
        if (!matrix_may_miss(r, &w->call))
            k.replacer = later(k.replacer, w);
    }
    k.may_be_absent = !k.put || (deleted_ns > 0 && deleted_ns >= k.put->call.begun_ns);
    return k;
}

/* --- reads ------------------------------------------------------------------------------------ */

/* Returns a write that the read must know, but contradicts. NULL: there is none. */
static const matrix_write *find_missed(const matrix_run *r, const matrix_read *read)
{
    knowledge k = knowledge_of(r, read);
    bool is_current = k.may_be_absent;

    for (unsigned i = 0; i < read->values.count; i++) {
        const matrix_write *w = &r->writes[read->values.writes[i]];

        /* A false sibling has been reported by judge_pair(). */
        if (is_acknowledged(w) && k.replacer && precedes(w, k.replacer) && !w->reported)
            return k.replacer;
        is_current = is_current || !precedes(w, k.put);
    }
    return is_current ? NULL : k.put;
}

static void judge_age(matrix_run *r, const matrix_read *read)
{
    enum matrix_rule rule = read->source == MATRIX_LAST_GET ? MATRIX_LOST
                            : read->source == MATRIX_EVENT || read->source == MATRIX_LAST_EVENT
                                ? MATRIX_WATCH
                                : MATRIX_STALE;
    const matrix_write *missed = find_missed(r, read);

    r->tally.judged[rule]++;
    if (missed && matrix_may_miss(r, &read->call))
        r->tally.excused[rule]++;
    else if (missed)
        find_read(r, rule, read, missed);
}

/* Judges two siblings, of which a began first. Each false sibling counts once. */
static void judge_pair(matrix_run *r, const matrix_read *read, matrix_write *a,
                       const matrix_write *b)
{
    enum matrix_rule rule = precedes(a, b) ? MATRIX_SIBLINGS : MATRIX_RACE;

    if (a->reported || (rule == MATRIX_RACE && r->cell.styles[read->call.group] == MATRIX_CONTEXT))
        return;
    if (rule == MATRIX_RACE ? matrix_may_race(r, a, b)
                            : matrix_is_uncertain(a) || matrix_may_miss(r, &b->call)) {
        r->tally.excused[rule]++;
        return;
    }
    a->reported = true;
    find_read(r, rule, read, NULL);
}

static void judge_values(matrix_run *r, const matrix_read *read)
{
    r->tally.judged[MATRIX_SIBLINGS]++;
    for (unsigned i = 0; i < read->values.count; i++) {
        matrix_write *a = &r->writes[read->values.writes[i]];

        r->tally.judged[MATRIX_PHANTOM]++;
        if (is_refused(a) || !puts_key(a, read))
            find_read(r, MATRIX_PHANTOM, read, NULL);
        for (unsigned j = 0; j < i; j++) {
            matrix_write *b = &r->writes[read->values.writes[j]];

            if (a->call.begun_ns < b->call.begun_ns)
                judge_pair(r, read, a, b);
            else
                judge_pair(r, read, b, a);
        }
    }
}

/* --- the final state -------------------------------------------------------------------------- */

/* A write with a context replaces only the values that its get has returned. */
static void judge_unseen(matrix_run *r, const matrix_read *last)
{
    for (const matrix_write *w = r->writes; w < r->writes + r->write_count; w++)
        if (puts_key(w, last) && is_acknowledged(w) && !w->in_context && !has(r, last, w))
            find_read(r, MATRIX_LOST, last, w);
}

static void judge_batches(matrix_run *r, const matrix_read *last, const matrix_read *other)
{
    const matrix_write *a = &r->writes[last->values.writes[0]];
    const matrix_write *b = &r->writes[other->values.writes[0]];

    if (last->values.count == 0 || other->values.count == 0 || !puts_key(a, other) ||
        !puts_key(b, last))
        return;
    r->tally.judged[MATRIX_MIXED]++;
    if (a != b)
        find_read(r, MATRIX_MIXED, last, b);
}

static void judge_last_event(matrix_run *r, const matrix_read *last, const matrix_read *event)
{
    bool equal = last->values.count == event->values.count;

    for (unsigned i = 0; i < last->values.count; i++)
        equal = equal && has(r, event, &r->writes[last->values.writes[i]]);
    if (!equal)
        find_read(r, MATRIX_WATCH, event,
                  last->values.count ? &r->writes[last->values.writes[0]] : NULL);
}

static void judge_last(matrix_run *r, const matrix_read *last)
{
    enum matrix_style style = r->cell.styles[last->call.group];

    if (style == MATRIX_CONTEXT)
        judge_unseen(r, last);
    for (const matrix_read *other = r->reads; other < last; other++) {
        if (other->call.group != last->call.group)
            continue;
        if (other->source == MATRIX_LAST_GET && matrix_is_lww(style))
            judge_batches(r, last, other);
        if (other->source == MATRIX_LAST_EVENT && other->key == last->key)
            judge_last_event(r, last, other);
    }
}

/* --- all records ------------------------------------------------------------------------------ */

static void judge_read(matrix_run *r, const matrix_read *read)
{
    r->tally.judged[MATRIX_UNREAD] += read->source == MATRIX_GET || read->source == MATRIX_ITERATOR;
    if (read->call.err) {
        if (matrix_may_fail(r, &read->call,
                            read->source == MATRIX_GET ? MATRIX_GETS : MATRIX_READS))
            r->tally.excused[MATRIX_UNREAD]++;
        else
            find_read(r, MATRIX_UNREAD, read, NULL);
        return;
    }
    judge_values(r, read);
    if (read->source != MATRIX_REFUSAL && read->source != MATRIX_LAST_EVENT)
        judge_age(r, read);
    if (read->source == MATRIX_LAST_GET)
        judge_last(r, read);
}

/* Counts the plain puts that had to be ordered with an overlapping one. */
static void count_races(matrix_run *r, const matrix_write *w)
{
    enum matrix_style style = r->cell.styles[w->call.group];

    if (style != MATRIX_PLAIN && style != MATRIX_PLAIN_PUTS)
        return;
    for (const matrix_write *b = w + 1; b < r->writes + r->write_count && !precedes(w, b); b++)
        r->tally.judged[MATRIX_RACE] += b->call.group == w->call.group && (b->puts & w->puts) &&
                                        is_acknowledged(b) && !matrix_may_race(r, w, b);
}

/* A put that finds siblings is refused rightly. The siblings are judged as those of a read. */
static void judge_write(matrix_run *r, const matrix_write *w)
{
    bool is_blind = w->deletes && r->cell.styles[w->call.group] != MATRIX_CONTEXT;

    r->tally.judged[MATRIX_REFUSED]++;
    if (is_acknowledged(w))
        count_races(r, w);
    else if (w->call.err == KV_ESIBLINGS ||
             matrix_may_fail(r, &w->call, is_blind ? MATRIX_READS : MATRIX_WRITES))
        r->tally.excused[MATRIX_REFUSED]++;
    else if (find(r, MATRIX_REFUSED, w->call.group))
        print_write(r, "write", w);
}

void matrix_judge(matrix_run *r)
{
    for (unsigned i = 0; i < r->read_count; i++)
        judge_read(r, &r->reads[i]);
    for (unsigned i = 0; i < r->write_count; i++)
        judge_write(r, &r->writes[i]);
}
