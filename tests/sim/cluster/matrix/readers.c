/*
 * The gets, iterators and watches of a cell; see matrix.h.
 *
 * An iterator reads one group, and counts as a read of each of its keys. Each machine watches one
 * group, and draws another after a restart.
 */
#include "sim/cluster/matrix/matrix.h"
#include "support/check.h"

#define GETS_PER_ITERATOR 5u

static void add_value(const matrix_run *r, matrix_values *values, const kv_value *value)
{
    const uint8_t *bytes = value->data;

    cr_assert(value->len == 2 && values->count < MATRIX_VALUES_MAX);
    values->writes[values->count] = (uint16_t)(bytes[0] << 8 | bytes[1]);
    cr_assert_lt(values->writes[values->count], r->write_count);
    values->count++;
}

static unsigned index_of(kv_slice key)
{
    unsigned index = ((const uint8_t *)key.data)[key.len - 1] - (unsigned)'0';

    cr_assert_lt(index, MATRIX_KEYS);
    return index;
}

matrix_read *matrix_record(matrix_run *r, const matrix_call *call, enum matrix_source source,
                           unsigned key, const kv_result *result)
{
    matrix_read *read;

    cr_assert_lt(r->read_count, MATRIX_READS_MAX);
    read = &r->reads[r->read_count++];
    *read = (matrix_read){.call = *call, .source = source, .key = key};
    if (call->err == KV_ENOTFOUND || call->err == KV_ESIBLINGS)
        read->call.err = KV_OK;
    for (uint32_t i = 0; result && !read->call.err && i < result->count; i++)
        add_value(r, &read->values, &result->values[i]);
    return read;
}

/* --- gets and iterators ----------------------------------------------------------------------- */

static void on_value(void *user, uint64_t ticket, int err, const kv_result *result)
{
    matrix_reader *reader = user;

    (void)ticket;
    matrix_end(reader->run, &reader->call, err);
    (void)matrix_record(reader->run, &reader->call, MATRIX_GET, reader->key, result);
    reader->run = NULL;
}

static void close_iterator(matrix_reader *reader)
{
    kv_iter_close(reader->iter);
    reader->iter = NULL;
}

static void end_iteration(matrix_reader *reader, int err)
{
    matrix_end(reader->run, &reader->call, err);
    for (unsigned key = 0; key < (err ? 1 : MATRIX_KEYS); key++)
        matrix_record(reader->run, &reader->call, MATRIX_ITERATOR, key, NULL)->values =
            reader->found[key];
    close_iterator(reader);
    reader->run = NULL;
}

static void ask_for_page(matrix_reader *reader);

static void on_page(void *user, uint64_t ticket, int err, const kv_result *page)
{
    matrix_reader *reader = user;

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

static void ask_for_page(matrix_reader *reader)
{
    kv_request q = KV_REQUEST_INIT;
    int err;

    q.call = KV_REQUEST_NEXT;
    q.iter = reader->iter;
    err = kv_submit(matrix_space(reader->run, &reader->call), &q, on_page, reader, NULL);
    if (err)
        end_iteration(reader, err);
}

void matrix_start_read(matrix_run *r)
{
    matrix_reader *reader = &r->readers[matrix_draw(&r->rng, MATRIX_READERS)];
    unsigned group = matrix_draw(&r->rng, MATRIX_GROUPS), machine = matrix_draw_machine(r);
    kv_request q = KV_REQUEST_INIT;
    kv_range range = KV_RANGE_INIT;
    char name[MATRIX_KEY_MAX];
    int err;

    if (reader->run)
        return;
    *reader = (matrix_reader){.run = r, .call = matrix_begin(r, group, machine)};
    if (matrix_draw(&r->rng, GETS_PER_ITERATOR + 1) == 0) {
        range.prefix = matrix_key(group, MATRIX_KEYS, name);
        OK(kv_iter_open(matrix_space(r, &reader->call), &range, &reader->iter));
        ask_for_page(reader);
        return;
    }
    reader->key = matrix_draw(&r->rng, MATRIX_KEYS);
    q.call = KV_REQUEST_GET;
    q.key = matrix_key(group, reader->key, name);
    err = kv_submit(matrix_space(r, &reader->call), &q, on_value, reader, NULL);
    if (err)
        on_value(reader, 0, err, NULL);
}

/* --- watches ---------------------------------------------------------------------------------- */

static void ask_for_event(matrix_watcher *w);

/* A watch retries after an error by itself, so only its events are judged, and the errors of
 * disks. */
static void on_event(void *user, uint64_t ticket, int err, const kv_result *event)
{
    matrix_watcher *w = user;

    (void)ticket;
    if (!w->watch)
        return;
    if ((!err || err == KV_ESIBLINGS) &&
        (event->event == KV_EVENT_VALUE || event->event == KV_EVENT_GONE)) {
        unsigned key = index_of(event->key);
        matrix_call call = matrix_begin(w->run, w->group, w->machine);
        matrix_read *read;

        call.begun_ns = w->last[key] ? w->last[key]->call.ended_ns : 0;
        matrix_end(w->run, &call, KV_OK);
        read = matrix_record(w->run, &call, MATRIX_EVENT, key, event);
        read->previous = w->last[key];
        w->last[key] = read;
    } else if (err == KV_EIO) {
        matrix_call call = matrix_begin(w->run, w->group, w->machine);

        call.begun_ns = w->asked_ns;
        matrix_end(w->run, &call, err);
        (void)matrix_record(w->run, &call, MATRIX_EVENT, 0, NULL);
    }
    ask_for_event(w);
}

static void ask_for_event(matrix_watcher *w)
{
    matrix_call call = matrix_begin(w->run, w->group, w->machine);
    kv_request q = KV_REQUEST_INIT;

    w->asked_ns = call.begun_ns;
    q.call = KV_REQUEST_WATCH;
    q.watch = w->watch;
    OK(kv_submit(matrix_space(w->run, &call), &q, on_event, w, NULL));
}

void matrix_watch_open(matrix_run *r, unsigned machine)
{
    matrix_call call = matrix_begin(r, matrix_draw(&r->rng, MATRIX_GROUPS), machine);
    matrix_watcher *w = &r->watchers[machine];
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    char name[MATRIX_KEY_MAX];

    *w = (matrix_watcher){.run = r, .group = call.group, .machine = machine};
    o.flags = KV_WATCH_PREFIX;
    o.key = matrix_key(call.group, MATRIX_KEYS, name);
    OK(kv_watch_open(matrix_space(r, &call), &o, &w->watch));
    ask_for_event(w);
}

void matrix_readers_close(matrix_run *r, unsigned machine)
{
    kv_watch *watch = r->watchers[machine].watch;

    r->watchers[machine].watch = NULL;
    kv_watch_close(watch);
    for (matrix_reader *reader = r->readers; reader < r->readers + MATRIX_READERS; reader++)
        if (reader->call.machine == machine)
            close_iterator(reader);
}

/* --- the final state -------------------------------------------------------------------------- */

static void get_last(matrix_run *r, unsigned group, unsigned index)
{
    matrix_call call = matrix_begin(r, group, r->cell.nodes);
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    char name[MATRIX_KEY_MAX];
    kv_slice key = matrix_key(group, index, name);

    op.r = KV_ALL;
    matrix_end(r, &call, kv_get(matrix_space(r, &call), key.data, key.len, &op, &result));
    (void)matrix_record(r, &call, MATRIX_LAST_GET, index, &result);
    kv_result_free(&result);
}

void matrix_read_last(matrix_run *r)
{
    for (const matrix_watcher *w = r->watchers; w <= r->watchers + r->cell.nodes; w++)
        for (unsigned key = 0; key < MATRIX_KEYS; key++) {
            matrix_call call = matrix_begin(r, w->group, w->machine);

            matrix_end(r, &call, KV_OK);
            matrix_record(r, &call, MATRIX_LAST_EVENT, key, NULL)->values =
                w->last[key] ? w->last[key]->values : (matrix_values){};
        }
    for (unsigned group = 0; group < MATRIX_GROUPS; group++)
        for (unsigned key = 0; key < MATRIX_KEYS; key++)
            get_last(r, group, key);
}
