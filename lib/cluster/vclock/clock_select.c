/*
 * Judges the clocks of several nodes; see the header for the contract.
 */
#include "cluster/vclock/clock_select.h"

#include "system/base/check.h"

static bool is_near(const kvi_clock_vote *a, const kvi_clock_vote *b, int64_t apart_ms)
{
    int64_t ms = a->ms > b->ms ? a->ms - b->ms : b->ms - a->ms;

    return ms <= apart_ms + a->error_ms + b->error_ms;
}

typedef struct poll {
    const kvi_clock_vote *votes;
    unsigned count;
    int64_t own_tolerance_ms;
} poll;

static bool agree(const poll *p, unsigned i, unsigned j)
{
    return i == j ||
           is_near(&p->votes[i], &p->votes[j],
                   i == 0 || j == 0 ? p->own_tolerance_ms : KVI_CLOCK_SELECT_TOLERANCE_MS);
}

static unsigned support(const poll *p, unsigned i)
{
    unsigned n = 0;

    for (unsigned j = 0; j < p->count; j++)
        n += agree(p, i, j);
    return n;
}

/* Returns the median of the clocks that agree with clock i. */
static int64_t middle(const poll *p, unsigned i)
{
    unsigned half = (support(p, i) - 1) / 2;

    for (unsigned j = 0; j < p->count; j++) {
        unsigned before = 0;

        for (unsigned k = 0; k < p->count; k++)
            before += agree(p, i, k) && (p->votes[k].ms < p->votes[j].ms ||
                                         (p->votes[k].ms == p->votes[j].ms && k < j));
        if (agree(p, i, j) && before == half)
            return p->votes[j].ms;
    }
    return p->votes[i].ms;
}

static void settle(kvi_clock_select *w, enum kvi_clock_select_state state, int64_t ms, bool known)
{
    w->state = state;
    w->earliest_ms = w->latest_ms = w->known_ms = ms;
    w->known = known;
}

static void dispute(kvi_clock_select *w, const poll *p, unsigned most)
{
    w->state = KVI_CLOCK_SELECT_DISPUTED;
    w->known = false;
    w->earliest_ms = INT64_MAX;
    w->latest_ms = INT64_MIN;
    for (unsigned i = 0; i < p->count; i++) {
        if (support(p, i) < most)
            continue;
        w->earliest_ms = p->votes[i].ms < w->earliest_ms ? p->votes[i].ms : w->earliest_ms;
        w->latest_ms = p->votes[i].ms > w->latest_ms ? p->votes[i].ms : w->latest_ms;
    }
}

void kvi_clock_select_judge(kvi_clock_select *w, const kvi_clock_vote *votes, unsigned count)
{
    const kvi_clock_vote before = {w->known_ms, 0};
    const poll p = {votes, count,
                    w->state == KVI_CLOCK_SELECT_RIGHT ? KVI_CLOCK_SELECT_TOLERANCE_MS
                                                       : KVI_CLOCK_SELECT_TOLERANCE_MS / 2};
    unsigned own, best = 0, most = 0, as_before = count;

    KVI_ASSERT(count >= 1 && count <= KVI_CLOCK_SELECT_VOTES_MAX);
    own = support(&p, 0);
    for (unsigned i = count; i-- > 0;) {
        unsigned n = support(&p, i);

        if (n >= most) {
            best = i;
            most = n;
        }
        if (w->known && is_near(&votes[i], &before, KVI_CLOCK_SELECT_TOLERANCE_MS))
            as_before = i;
    }
    if (2 * own > count)
        settle(w, KVI_CLOCK_SELECT_RIGHT, votes[0].ms, count > 1);
    else if (2 * most > count)
        settle(w, KVI_CLOCK_SELECT_WRONG, middle(&p, best), true);
    else if (as_before == 0)
        settle(w, KVI_CLOCK_SELECT_RIGHT, votes[0].ms, true);
    else if (as_before < count)
        settle(w, KVI_CLOCK_SELECT_WRONG, middle(&p, as_before), true);
    else
        dispute(w, &p, most);
}
