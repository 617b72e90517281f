/*
 * A cursor over the pages of a range at the member; see the header for the contract.
 */
#include "api/client/client_cursor.h"

#define PAGE_ENTRIES_MAX 4096u
#define PAGE_GROWTH      4u

static kvi_api_store *store_of_cursor(const kvi_api_cursor *c)
{
    return c->snap->snap.store;
}

static bool is_less(kvi_slice a, kvi_slice b)
{
    return kvi_slice_cmp(a, b) < 0;
}

int kvi_api_cursor_init(kvi_api_cursor *c, kvi_api_client_snap *snap, const kvi_lsm_bounds *b,
                        size_t prefix_len)
{
    kvi_buf *const buffers[] = {&c->from,    &c->to,  &c->at,   &c->page,
                                &c->entries, &c->low, &c->high, &c->asked};
    int err;

    *c = (kvi_api_cursor){.snap = snap, .prefix_len = prefix_len, .index = SIZE_MAX};
    kvi_api_snap_ref(&snap->snap);
    for (size_t i = 0; i < sizeof buffers / sizeof *buffers; i++)
        kvi_buf_init(buffers[i], snap->snap.store->env.mem);
    err = kvi_buf_set(&c->from, b->from.data, b->from.len);
    return err ? err : kvi_buf_set(&c->to, b->to.data, b->to.len);
}

void kvi_api_cursor_deinit(kvi_api_cursor *c)
{
    kvi_buf *const buffers[] = {&c->from,    &c->to,  &c->at,   &c->page,
                                &c->entries, &c->low, &c->high, &c->asked};

    for (size_t i = 0; i < sizeof buffers / sizeof *buffers; i++)
        kvi_buf_deinit(buffers[i]);
    kvi_budget_charge_lent(&store_of_cursor(c)->budget, KVI_BUDGET_WORK, c->charged, 0);
    kvi_api_snap_unref(&c->snap->snap);
}

int kvi_api_cursor_prefetch(kvi_api_cursor *c)
{
    kvi_slice from = kvi_buf_slice(&c->from), to = kvi_buf_slice(&c->to);

    c->adopts = is_less(from, to);
    return c->adopts ? kvi_api_bounds_encode(&c->snap->asked, from, to) : KV_OK;
}

/* --- pages ------------------------------------------------------------------------------------ */

static kvi_lsm_entry *entries_of(const kvi_api_cursor *c)
{
    return (kvi_lsm_entry *)(void *)c->entries.data;
}

static size_t entry_count(const kvi_api_cursor *c)
{
    return c->entries.len / sizeof(kvi_lsm_entry);
}

/** Decodes the entries of c->page, and checks that they are in order and within b. */
static int decode_page(kvi_api_cursor *c, const kvi_lsm_bounds *b, bool reverse)
{
    kvi_field_reader r = kvi_field_reader_of(kvi_buf_slice(&c->page));
    kvi_lsm_entry e, *all;
    size_t count;
    int err = KV_OK;

    kvi_buf_clear(&c->entries);
    while (!err && kvi_field_left(&r) > 0 && (err = kvi_api_entry_next(&r, &e)) == KV_OK)
        err = kvi_buf_append(&c->entries, &e, sizeof e);
    all = entries_of(c);
    count = err ? 0 : entry_count(c);
    for (size_t i = 0; reverse && i < count / 2; i++) {
        e = all[i];
        all[i] = all[count - 1 - i];
        all[count - 1 - i] = e;
    }
    for (size_t i = 0; i < count; i++)
        if (all[i].key.len <= c->prefix_len || !is_less(all[i].key, b->to) ||
            (i > 0 ? !is_less(all[i - 1].key, all[i].key) : is_less(all[i].key, b->from)))
            return kvi_error_set(KV_ECORRUPT, "the page of a member has a key out of its order");
    return err;
}

/** Decodes c->page, and records the range of keys that it covers. `asked` has the encoded bounds of
 *  its request. */
static int adopt_page(kvi_api_cursor *c, const kvi_buf *asked, bool reverse, bool more)
{
    kvi_field_reader r = kvi_field_reader_of(kvi_buf_slice(asked));
    kvi_lsm_bounds b = {.from = kvi_field_get_bytes(&r, SIZE_MAX)};
    size_t bytes;
    int err;

    b.to = kvi_field_get_bytes(&r, SIZE_MAX);
    err = decode_page(c, &b, reverse);
    bytes = c->page.cap + c->entries.cap;
    kvi_budget_charge_lent(&store_of_cursor(c)->budget, KVI_BUDGET_WORK, c->charged, bytes);
    c->charged = bytes;
    if (!err && more && entry_count(c) == 0)
        err = kvi_error_set(KV_ECORRUPT, "the page of a member is empty, but not the last");
    if (err)
        return err;
    if (more && reverse)
        b.from = entries_of(c)[0].key;
    else if (more)
        b.to = entries_of(c)[entry_count(c) - 1].key;
    err = kvi_buf_set(&c->low, b.from.data, b.from.len);
    if (!err)
        err = kvi_buf_set(&c->high, b.to.data, b.to.len);
    if (!err && more && !reverse)
        err = kvi_buf_append(&c->high, "", 1);
    c->has_page = !err;
    return err;
}

static int adopt_first_page(kvi_api_cursor *c)
{
    kvi_api_client_snap *snap = c->snap;
    int err;

    if (!snap->has_page) {
        c->adopts = false;
        return KV_OK;
    }
    /* Take the page from `snap`, and give it back after a failure. It cannot be fetched again,
     * because the member may have released the snapshot. */
    kvi_buf_swap(&c->page, &snap->page);
    err = adopt_page(c, &snap->asked, false, snap->more);
    if (err)
        kvi_buf_swap(&c->page, &snap->page);
    c->adopts = err != KV_OK;
    c->limit = KVI_API_FIRST_PAGE_ENTRIES;
    return err;
}

static int take_page(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_cursor *c = f->target;

    if (err)
        return err;
    c->has_page = false;
    c->index = SIZE_MAX;
    err = kvi_buf_set(&c->page, a->body.data, a->body.len);
    return err ? err : adopt_page(c, &c->asked, c->reverse, a->more);
}

void kvi_api_cursor_ask(kvi_api_cursor *c, kvi_api_fetch *f, const kv_op *op)
{
    kvi_api_fetch_init(f, store_of_cursor(c), KVI_WIRE_CHANNEL_PAGE, op);
    f->snap = c->snap;
    f->awaits = c->asked.len == 0;
    f->call.m.body = kvi_buf_slice(&c->asked);
    f->call.m.reverse = c->reverse;
    f->call.m.limit = c->limit;
    f->take = take_page;
    f->target = c;
}

int kvi_api_cursor_fetch_now(kvi_api_cursor *c)
{
    kvi_api_fetch f;

    kvi_api_cursor_ask(c, &f, NULL);
    return kvi_api_fetch_run(&f);
}

/** Prepares the request for the page that begins or ends at the key `start`, and returns
 *  KVI_AGAIN. */
static int need_page(kvi_api_cursor *c, bool reverse, kvi_slice start)
{
    bool goes_on = c->has_page && kvi_slice_eq(start, kvi_buf_slice(reverse ? &c->low : &c->high));
    int err = kvi_api_bounds_encode(&c->asked, reverse ? kvi_buf_slice(&c->from) : start,
                                    reverse ? start : kvi_buf_slice(&c->to));

    c->reverse = reverse;
    c->limit = goes_on ? (uint32_t)kvi_min_size((size_t)c->limit * PAGE_GROWTH, PAGE_ENTRIES_MAX)
                       : KVI_API_FIRST_PAGE_ENTRIES;
    return err ? err : KVI_AGAIN;
}

/* --- moving ----------------------------------------------------------------------------------- */

static int set_position(kvi_api_cursor *c, kvi_slice key, bool on)
{
    int err = key.len < c->at.cap ? KV_OK : kvi_buf_reserve(&c->at, key.len + 1 - c->at.len);

    if (err)
        return err;
    memcpy(c->at.data, key.data, key.len);
    c->at.data[key.len] = 0;
    c->at.len = key.len + 1;
    c->place = on ? KVI_API_CURSOR_ON : KVI_API_CURSOR_BEFORE;
    c->index = SIZE_MAX;
    return KV_OK;
}

int kvi_api_cursor_seek(void *cursor, kvi_slice key)
{
    kvi_api_cursor *c = cursor;

    if (is_less(key, kvi_buf_slice(&c->from)))
        key = kvi_buf_slice(&c->from);
    else if (is_less(kvi_buf_slice(&c->to), key))
        key = kvi_buf_slice(&c->to);
    return set_position(c, key, false);
}

/** Returns the key at which the cursor's next move starts. A forward move searches at or above this
 *  key, and a reverse move below it. */
static kvi_slice start_of_move(const kvi_api_cursor *c, bool reverse)
{
    if (c->place == KVI_API_CURSOR_FRESH)
        return kvi_buf_slice(reverse ? &c->to : &c->from);
    return kvi_slice_of(c->at.data, c->at.len - (reverse || c->place == KVI_API_CURSOR_BEFORE));
}

/** Returns how many entries of the page sort before `start`, the key at which a move begins. */
static size_t entries_below(const kvi_api_cursor *c, bool reverse, kvi_slice start)
{
    size_t low = 0, high = entry_count(c);

    if (c->index != SIZE_MAX)
        return c->index + !reverse;
    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (is_less(entries_of(c)[middle].key, start))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool page_has(const kvi_api_cursor *c, kvi_slice start)
{
    return c->has_page && (c->index != SIZE_MAX || (!is_less(start, kvi_buf_slice(&c->low)) &&
                                                    !is_less(kvi_buf_slice(&c->high), start)));
}

/** Ends a move of the cursor that has reached a bound of the cursor's range. */
static int end_at(kvi_api_cursor *c, kvi_slice bound)
{
    int err = set_position(c, bound, false);

    return err ? err : KV_ENOTFOUND;
}

int kvi_api_cursor_move(void *cursor, bool reverse, kvi_lsm_entry *out)
{
    kvi_api_cursor *c = cursor;
    kvi_slice start = start_of_move(c, reverse), bound = kvi_buf_slice(reverse ? &c->from : &c->to);
    size_t below;
    int err;

    if (!kvi_api_cursor_has_snapshot(c))
        return KVI_AGAIN;
    if (c->adopts && (err = adopt_first_page(c)) != KV_OK)
        return err;
    if (!page_has(c, start))
        return kvi_slice_eq(start, bound) ? end_at(c, bound) : need_page(c, reverse, start);
    below = entries_below(c, reverse, start);
    if (below == (reverse ? 0 : entry_count(c)))
        return kvi_slice_eq(kvi_buf_slice(reverse ? &c->low : &c->high), bound)
                   ? end_at(c, bound)
                   : need_page(c, reverse, start);
    *out = entries_of(c)[below - reverse];
    err = set_position(c, out->key, true);
    if (!err)
        c->index = below - reverse;
    return err;
}
