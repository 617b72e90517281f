/*
 * The gets, iterators and watches of a cell; see matrix.h.
 *
 * An iterator reads one group, and counts as a read of each of its keys. Each machine watches one
 * group, and draws another after a restart.
 */
#include "sim/cluster/matrix/matrix.h"
#include "support/check.h"

#define GETS_PER_ITERATOR 5u

static void add_value(const c11_run *r, c11_values *values, const kv_value *value)
{
    const uint8_t *bytes = value->data;

    cr_assert(value->len == 2 && values->count < C11_VALUES_MAX);
    values->writes[values->count] = (uint16_t)(bytes[0] << 8 | bytes[1]);
    cr_assert_lt(values->writes[values->count], r->write_count);
    values->count++;
}

static unsigned index_of(kv_slice key)
{
    unsigned index = ((const uint8_t *)key.data)[key.len - 1] - (unsigned)'0';

    cr_assert_lt(index, C11_KEYS);
    return index;
}

c11_read *c11_record(c11_run *r, const c11_call *call, enum c11_source source, unsigned key,
                     const kv_result *result)
{
    c11_read *read;

    cr_assert_lt(r->read_count, C11_READS_MAX);
    read = &r->reads[r->read_count++];
    *read = (c11_read){.call = *call, .source = source, .key = key};
    if (call->err == KV_ENOTFOUND || call->err == KV_ESIBLINGS)
        read->call.err = KV_OK;
    for (uint32_t i = 0; result && !read->call.err && i < result->count; i++)
        add_value(r, &read->values, &result->values[i]);
    return read;
}

/* --- gets and iterators ----------------------------------------------------------------------- */

static void on_value(void *user, uint64_t ticket, int err, const kv_result *result)
{
    c11_reader *reader = user;

    (void)ticket;
    c11_end(reader->run, &reader->call, err);
    (void)c11_record(reader->run, &reader->call, C11_GET, reader->key, result);
    reader->run = NULL;
}

static void close_iterator(c11_reader *reader)
{
    kv_iter_close(reader->iter);
    reader->iter = NULL;
}

static void end_iteration(c11_reader *reader, int err)
{
    c11_end(reader->run, &reader->call, err);
    for (unsigned key = 0; key < (err ? 1 : C11_KEYS); key++)
        c11_record(reader->run, &reader->call, C11_ITERATOR, key, NULL)->values =
            reader->found[key];
    close_iterator(reader);
    reader->run = NULL;
}

static void ask_for_page(c11_reader *reader);

static void on_page(void *user, uint64_t ticket, int err, const kv_result *page)
{
    c11_reader *reader = user;

    (void)ticket;
    for (uint32_t i = 0; !err && i < page->count; i++) {
        kv_entry entry = KV_ENTRY_INIT;

        OK(kv_result_entry(page, i, &entry));
        add_value(reader->run, &reader->found[index_of(entry.key)], &entry.value);
    }
    if (err || page->flags & KV_RESULT_LAST)
        end_iteration(reader, err == KV_ENOTFOUND ? KV_OK : err);
    else if (!reader->iter)
        end_iteration(reader, KV_ECANCELED);
    else
        ask_for_page(reader);
}

static void ask_for_page(c11_reader *reader)
{
    kv_request q = KV_REQUEST_INIT;
    int err;

    q.call = KV_REQUEST_NEXT;
    q.iter = reader->iter;
    err = kv_submit(c11_space(reader->run, &reader->call), &q, on_page, reader, NULL);
    if (err)
        end_iteration(reader, err);
}

void c11_start_read(c11_run *r)
{
    c11_reader *reader = &r->readers[c11_draw(&r->rng, C11_READERS)];
    unsigned group = c11_draw(&r->rng, C11_GROUPS), machine = c11_draw_machine(r);
    kv_request q = KV_REQUEST_INIT;
    kv_range range = KV_RANGE_INIT;
    char name[C11_KEY_MAX];
    int err;

    if (reader->run)
        return;
    *reader = (c11_reader){.run = r, .call = c11_begin(r, group, machine)};
    if (c11_draw(&r->rng, GETS_PER_ITERATOR + 1) == 0) {
        range.prefix = c11_key(group, C11_KEYS, name);
        OK(kv_iter_open(c11_space(r, &reader->call), &range, &reader->iter));
        ask_for_page(reader);
        return;
    }
    reader->key = c11_draw(&r->rng, C11_KEYS);
    q.call = KV_REQUEST_GET;
    q.key = c11_key(group, reader->key, name);
    err = kv_submit(c11_space(r, &reader->call), &q, on_value, reader, NULL);
    if (err)
        on_value(reader, 0, err, NULL);
}

/* --- watches ---------------------------------------------------------------------------------- */

static void ask_for_event(c11_watcher *w);

/* A watch retries after an error by itself, so only its events are judged. */
static void on_event(void *user, uint64_t ticket, int err, const kv_result *event)
{
    c11_watcher *w = user;

    (void)ticket;
    if (!w->watch)
        return;
    if ((!err || err == KV_ESIBLINGS) &&
        (event->event == KV_EVENT_VALUE || event->event == KV_EVENT_GONE)) {
        unsigned key = index_of(event->key);
        c11_call call = c11_begin(w->run, w->group, w->machine);
        c11_read *read;

        call.begun_ns = w->last[key] ? w->last[key]->call.ended_ns : 0;
        c11_end(w->run, &call, KV_OK);
        read = c11_record(w->run, &call, C11_EVENT, key, event);
        read->previous = w->last[key];
        w->last[key] = read;
    }
    ask_for_event(w);
}

static void ask_for_event(c11_watcher *w)
{
    c11_call call = c11_begin(w->run, w->group, w->machine);
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_WATCH;
    q.watch = w->watch;
    OK(kv_submit(c11_space(w->run, &call), &q, on_event, w, NULL));
}

void c11_watch_open(c11_run *r, unsigned machine)
{
    c11_call call = c11_begin(r, c11_draw(&r->rng, C11_GROUPS), machine);
    c11_watcher *w = &r->watchers[machine];
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    char name[C11_KEY_MAX];

    *w = (c11_watcher){.run = r, .group = call.group, .machine = machine};
    o.flags = KV_WATCH_PREFIX;
    o.key = c11_key(call.group, C11_KEYS, name);
    OK(kv_watch_open(c11_space(r, &call), &o, &w->watch));
    ask_for_event(w);
}

void c11_readers_close(c11_run *r, unsigned machine)
{
    kv_watch *watch = r->watchers[machine].watch;

    r->watchers[machine].watch = NULL;
    kv_watch_close(watch);
    for (c11_reader *reader = r->readers; reader < r->readers + C11_READERS; reader++)
        if (reader->call.machine == machine)
            close_iterator(reader);
}

/* --- the final state -------------------------------------------------------------------------- */

static void get_last(c11_run *r, unsigned group, unsigned index)
{
    c11_call call = c11_begin(r, group, r->cell.nodes);
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    char name[C11_KEY_MAX];
    kv_slice key = c11_key(group, index, name);

    op.r = KV_ALL;
    c11_end(r, &call, kv_get(c11_space(r, &call), key.data, key.len, &op, &result));
    (void)c11_record(r, &call, C11_LAST_GET, index, &result);
    kv_result_free(&result);
}

void c11_read_last(c11_run *r)
{
    for (const c11_watcher *w = r->watchers; w <= r->watchers + r->cell.nodes; w++)
        for (unsigned key = 0; key < C11_KEYS; key++) {
            c11_call call = c11_begin(r, w->group, w->machine);

            c11_end(r, &call, KV_OK);
            c11_record(r, &call, C11_LAST_EVENT, key, NULL)->values =
                w->last[key] ? w->last[key]->values : (c11_values){};
        }
    for (unsigned group = 0; group < C11_GROUPS; group++)
        for (unsigned key = 0; key < C11_KEYS; key++)
            get_last(r, group, key);
}
