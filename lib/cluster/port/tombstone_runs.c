/* The cache of tombstone runs; see the header for the contract. */
#include "cluster/port/tombstone_runs.h"

#include <string.h>

#include "system/base/check.h"

/* Most scans that may cache tombstone runs at once; each write checks every such scan. */
#define READERS_MAX     16u
/* Memory limit for the tombstone runs that one scan finds. */
#define FOUND_BYTES_MAX ((size_t)16 << 10)
/* Puts may divide a run of deleted keys this many times. After that, a put drops the part of the
 * run above the put's key, instead of keeping both parts. So writes that refill a deleted range
 * leave few runs behind. */
#define SPLITS_MAX      4u

static bool is_below(kvi_slice a, kvi_slice b)
{
    return kvi_slice_cmp(a, b) < 0;
}

/* --- single runs, and arrays of them ---------------------------------------------------------- */

static size_t size_for(kvi_slice from, kvi_slice to)
{
    return sizeof(kvi_run) + sizeof(kvi_run *) + from.len + to.len + 1;
}

/* Returns a new run of tombstones with one reference, or NULL. If `above` is set, the run begins
 * just above `from`. */
static kvi_run *run_new(const kvi_mem *mem, kvi_slice from, bool above, kvi_slice to,
                        kvi_run_facts facts)
{
    kvi_run *run = kvi_mem_alloc(mem, sizeof *run + from.len + 1 + to.len);

    if (!run)
        return NULL;
    *run = (kvi_run){.facts = facts, .refs = 1, .splits = SPLITS_MAX};
    memcpy(run->bytes, from.data, from.len);
    run->bytes[from.len] = 0;
    memcpy(run->bytes + from.len + 1, to.data, to.len);
    run->from = kvi_slice_of(run->bytes, from.len + above);
    run->to = kvi_slice_of(run->bytes + from.len + 1, to.len);
    return run;
}

static void run_unref(const kvi_mem *mem, kvi_run *run)
{
    if (run && --run->refs == 0)
        kvi_mem_free(mem, run);
}

static size_t count_of(const kvi_buf *array)
{
    return array->len / sizeof(kvi_run *);
}

static kvi_run **runs_of(const kvi_buf *array)
{
    return (kvi_run **)(void *)array->data;
}

static bool append(kvi_buf *array, kvi_run *run)
{
    return kvi_buf_append(array, (const void *)&run, sizeof(kvi_run *)) == KV_OK;
}

static void release_all(const kvi_mem *mem, kvi_buf *array)
{
    for (size_t i = 0; i < count_of(array); i++)
        run_unref(mem, runs_of(array)[i]);
    kvi_buf_deinit(array);
}

/* --- all runs --------------------------------------------------------------------------------- */

/* Returns the index of the first run that ends above key. */
static size_t first_beyond(const kvi_runs *t, kvi_slice key)
{
    size_t low = 0, high = count_of(&t->sorted);

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (is_below(key, runs_of(&t->sorted)[middle]->to))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

static void set_bytes(kvi_runs *t, size_t bytes)
{
    kvi_budget_charge_lent(t->budget, KVI_BUDGET_WORK, t->bytes, bytes);
    t->bytes = bytes;
}

static void forget(kvi_runs *t, size_t at)
{
    kvi_run **runs = runs_of(&t->sorted), *run = runs[at];

    t->sorted.len -= sizeof(kvi_run *);
    memmove((void *)(runs + at), (void *)(runs + at + 1), t->sorted.len - at * sizeof(kvi_run *));
    set_bytes(t, t->bytes - size_for(run->from, run->to));
    run_unref(t->mem, run);
}

static void forget_range(kvi_runs *t, kvi_slice from, kvi_slice to)
{
    size_t at = first_beyond(t, from);

    while (at < count_of(&t->sorted) && is_below(runs_of(&t->sorted)[at]->from, to))
        forget(t, at);
}

/* Caches a run of tombstones, and takes a reference to it. It replaces the cached runs that it
 * overlaps. Evicts random runs if memory is short. run may be NULL. */
static void keep(kvi_runs *t, kvi_run *run)
{
    size_t at, bytes_max = t->budget->limit / KVI_RUNS_BUDGET_DIVISOR;
    kvi_run **runs;

    if (!run || !is_below(run->from, run->to) || size_for(run->from, run->to) > FOUND_BYTES_MAX)
        return;
    forget_range(t, run->from, run->to);
    while (t->sorted.len > 0 && t->bytes + size_for(run->from, run->to) > bytes_max)
        forget(t, (size_t)kvi_rng_below(&t->rng, count_of(&t->sorted)));
    at = first_beyond(t, run->from);
    if (!append(&t->sorted, run))
        return;
    runs = runs_of(&t->sorted);
    memmove((void *)(runs + at + 1), (void *)(runs + at),
            t->sorted.len - (at + 1) * sizeof(kvi_run *));
    runs[at] = run;
    run->refs++;
    set_bytes(t, t->bytes + size_for(run->from, run->to));
}

/* Splits the cached run of tombstones at this index into its parts below and above key. */
static void divide(kvi_runs *t, size_t at, kvi_slice key)
{
    const kvi_run *run = runs_of(&t->sorted)[at];
    uint32_t splits = run->splits > 0 ? run->splits - 1 : 0;
    kvi_run *parts[] = {run_new(t->mem, run->from, false, key, run->facts),
                        run->splits > 0 ? run_new(t->mem, key, true, run->to, run->facts) : NULL};

    forget(t, at);
    for (size_t i = 0; i < 2; i++) {
        if (parts[i])
            parts[i]->splits = splits;
        keep(t, parts[i]);
        run_unref(t->mem, parts[i]);
    }
}

void kvi_runs_init(kvi_runs *t, const kvi_mem *mem, kvi_budget *budget)
{
    *t = (kvi_runs){.mem = mem, .budget = budget};
    kvi_buf_init(&t->sorted, mem);
    kvi_list_init(&t->readers);
}

void kvi_runs_deinit(kvi_runs *t)
{
    KVI_ASSERT(t->reader_count == 0);
    release_all(t->mem, &t->sorted);
    set_bytes(t, 0);
}

/* --- writes ----------------------------------------------------------------------------------- */

static void stop_keeping(kvi_run_reader *r)
{
    kvi_list_remove(&r->link);
    r->runs->reader_count--;
    r->keeps = false;
}

/* Tells the scans in progress of a write to the keys from `first` to `last`, both inclusive. The
 * snapshots of these scans may lack the write, so the scans must not cache a run of tombstones in
 * that range. */
static void tell_readers(kvi_runs *t, kvi_slice first, kvi_slice last)
{
    KVI_LIST_EACH_SAFE(l, &t->readers) {
        kvi_run_reader *r = KVI_CONTAINER_OF(l, kvi_run_reader, link);
        int err = KV_OK;

        if (is_below(last, r->from) || !is_below(first, r->to))
            continue;
        if (r->lowest.len == 0 || is_below(first, kvi_buf_slice(&r->lowest)))
            err = kvi_buf_set(&r->lowest, first.data, first.len);
        if (!err && is_below(kvi_buf_slice(&r->highest), last))
            err = kvi_buf_set(&r->highest, last.data, last.len);
        if (err)
            stop_keeping(r);
    }
}

void kvi_runs_note_key(kvi_runs *t, kvi_slice key, bool removes)
{
    size_t at = first_beyond(t, key);
    const kvi_run *run = at < count_of(&t->sorted) ? runs_of(&t->sorted)[at] : NULL;

    tell_readers(t, key, key);
    if (!run || is_below(key, run->from))
        return;
    if (run->facts.summed)
        forget(t, at);
    else if (!removes)
        divide(t, at, key);
}

void kvi_runs_note_range(kvi_runs *t, kvi_slice from, kvi_slice to)
{
    tell_readers(t, from, to);
    forget_range(t, from, to);
}

void kvi_runs_note_write(kvi_runs *t, const kvi_store_write *w)
{
    for (const kvi_store_put *p = w->puts, *end = p + w->count; p < end; p++) {
        if (p->remove && p->value.len > 0)
            kvi_runs_note_range(t, p->key, p->value);
        else
            kvi_runs_note_key(t, p->key, p->remove);
    }
}

/* --- readers ---------------------------------------------------------------------------------- */

void kvi_run_reader_init(kvi_run_reader *r, const kvi_mem *mem)
{
    *r = (kvi_run_reader){0};
    kvi_buf_init(&r->lowest, mem);
    kvi_buf_init(&r->highest, mem);
    kvi_buf_init(&r->known, mem);
    kvi_buf_init(&r->found, mem);
    kvi_buf_init(&r->passed_from, mem);
    kvi_buf_init(&r->passed_to, mem);
}

/* Gives the reader the cached runs of tombstones in its scan range: the first KVI_RUN_READER_MAX in
 * scan order, at most. */
static void take_known(kvi_run_reader *r, kvi_slice from, kvi_slice to)
{
    kvi_run **runs = runs_of(&r->runs->sorted);
    size_t low = first_beyond(r->runs, from), high = first_beyond(r->runs, to);

    high += high < count_of(&r->runs->sorted) && is_below(runs[high]->from, to);
    for (size_t i = 0; low + i < high && i < KVI_RUN_READER_MAX; i++) {
        kvi_run *run = runs[r->reverse ? high - 1 - i : low + i];

        if (!append(&r->known, run))
            return;
        run->refs++;
        r->from = is_below(run->from, r->from) ? run->from : r->from;
        r->to = is_below(r->to, run->to) ? run->to : r->to;
    }
}

void kvi_run_reader_begin(kvi_run_reader *r, kvi_runs *t, kvi_slice from, kvi_slice to,
                          bool reverse, bool keeps)
{
    r->runs = t;
    r->reverse = reverse;
    r->from = from;
    r->to = to;
    take_known(r, from, to);
    r->keeps = keeps && t->reader_count < READERS_MAX;
    if (!r->keeps)
        return;
    kvi_list_push_back(&t->readers, &r->link);
    t->reader_count++;
}

void kvi_run_reader_end(kvi_run_reader *r)
{
    kvi_run_reader_interrupt(r);
    for (size_t i = 0; r->keeps && i < count_of(&r->found); i++) {
        kvi_run *run = runs_of(&r->found)[i];

        if (r->lowest.len == 0 || !is_below(kvi_buf_slice(&r->lowest), run->to) ||
            is_below(kvi_buf_slice(&r->highest), run->from))
            keep(r->runs, run);
    }
    if (r->keeps)
        stop_keeping(r);
    release_all(r->runs->mem, &r->found);
    release_all(r->runs->mem, &r->known);
    kvi_buf_deinit(&r->lowest);
    kvi_buf_deinit(&r->highest);
    kvi_buf_deinit(&r->passed_from);
    kvi_buf_deinit(&r->passed_to);
    r->runs = NULL;
}

/* --- the scan --------------------------------------------------------------------------------- */

const kvi_run *kvi_run_reader_find(kvi_run_reader *r, kvi_slice key)
{
    for (; r->next < count_of(&r->known); r->next++) {
        const kvi_run *run = runs_of(&r->known)[r->next];
        bool below = is_below(key, run->from);

        if (!below && is_below(key, run->to))
            return run;
        if (below != r->reverse)
            break;
    }
    return NULL;
}

static int set_bound(kvi_buf *bound, kvi_slice key, bool above)
{
    int err = kvi_buf_set(bound, key.data, key.len);

    return err || !above ? err : kvi_buf_append(bound, "", 1);
}

/* Adds the range from `from` to `to` to the run of deleted keys that the scan is collecting. If
 * `above` is set, the range includes the key `to`. */
static void extend(kvi_run_reader *r, kvi_slice from, kvi_slice to, bool above, kvi_run_facts facts)
{
    bool first = r->keys + r->skips == 0;
    int err = KV_OK;

    if (first || r->reverse)
        err = set_bound(&r->passed_from, from, false);
    if (!err && (first || !r->reverse))
        err = set_bound(&r->passed_to, to, above);
    if (!first) {
        facts.work += r->passed.work;
        facts.sum += r->passed.sum;
        if (r->passed.expired_ms > facts.expired_ms)
            facts.expired_ms = r->passed.expired_ms;
    }
    r->passed = facts;
    r->keys += above;
    r->skips += !above;
    if (err)
        r->keys = r->skips = 0;
}

void kvi_run_reader_skip(kvi_run_reader *r, const kvi_run *run, bool summed)
{
    kvi_run_facts facts = run->facts;

    facts.summed = summed;
    extend(r, run->from, run->to, false, facts);
}

void kvi_run_reader_pass(kvi_run_reader *r, kvi_slice key, kvi_run_facts facts)
{
    if (r->runs)
        extend(r, key, key, true, facts);
}

void kvi_run_reader_interrupt(kvi_run_reader *r)
{
    kvi_slice from = kvi_buf_slice(&r->passed_from), to = kvi_buf_slice(&r->passed_to);
    bool is_new = r->skips > 0 ? r->keys + r->skips > 1 : r->keys >= KVI_RUN_KEYS_MIN;
    kvi_run *run;

    r->keys = r->skips = 0;
    if (!is_new || count_of(&r->found) == KVI_RUN_READER_MAX ||
        r->found_bytes + size_for(from, to) > FOUND_BYTES_MAX)
        return;
    run = run_new(r->runs->mem, from, false, to, r->passed);
    if (run && append(&r->found, run))
        r->found_bytes += size_for(from, to);
    else
        run_unref(r->runs->mem, run);
}
