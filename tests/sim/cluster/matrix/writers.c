/*
 * The writers of a cell; see matrix.h.
 *
 * Half of the writes go to key 0 of their group. The writers of a shared group start at multiples
 * of BEAT_NS, so that their writes overlap.
 */
#include <stdio.h>

#include "sim/cluster/matrix/matrix.h"
#include "support/check.h"

#define BEAT_NS (60 * MATRIX_MS)

void matrix_writers_init(matrix_run *r)
{
    for (unsigned i = 0; i < MATRIX_WRITERS; i++) {
        unsigned group = i < MATRIX_SOLE_GROUPS
                             ? i
                             : MATRIX_SOLE_GROUPS + (i - MATRIX_SOLE_GROUPS) / MATRIX_SHARERS;

        r->writers[i] = (matrix_writer){.run = r, .group = group, .home = r->cell.homes[i]};
    }
}

static void rest(matrix_writer *w)
{
    uint64_t now_ns = matrix_now(w->run);

    if (w->group < MATRIX_SOLE_GROUPS)
        w->due_ns = now_ns + matrix_draw(&w->run->rng, 4) * BEAT_NS;
    else
        w->due_ns = (now_ns / BEAT_NS + 1 + matrix_draw(&w->run->rng, 3)) * BEAT_NS;
}

static void on_written(void *user, uint64_t ticket, int err, const kv_result *result)
{
    matrix_writer *w = user;
    matrix_write *write = w->write;

    (void)ticket;
    matrix_end(w->run, &write->call, err);
    if (err)
        (void)snprintf(write->detail, sizeof write->detail, "%s", kv_error_detail());
    if (err == KV_ESIBLINGS)
        w->run->has_siblings[w->group] = true;
    if (err == KV_ESIBLINGS && !write->batch)
        (void)matrix_record(w->run, &write->call, MATRIX_REFUSAL, w->key, result);
    rest(w);
}

/* Draws the keys that a write puts and deletes. */
static void draw_write(matrix_writer *w, matrix_write *write)
{
    kvt_rng *rng = &w->run->rng;
    enum matrix_style style = w->run->cell.styles[w->group];
    unsigned share = matrix_draw(rng, 20);
    bool mixed = style == MATRIX_PLAIN || style == MATRIX_LWW;

    if (style == MATRIX_LWW_BATCHES) {
        write->batch = true;
        write->puts = MATRIX_ALL_KEYS;
    } else if (mixed && share == 0) {
        write->batch = write->range = true;
        write->deletes = MATRIX_ALL_KEYS;
    } else if (mixed && share < 5) {
        write->batch = true;
        write->puts = (uint8_t)(1 + matrix_draw(rng, MATRIX_ALL_KEYS));
        write->deletes = share == 1 ? MATRIX_ALL_KEYS & ~write->puts : 0;
    } else if (style != MATRIX_PLAIN_PUTS && share >= 17)
        write->deletes = (uint8_t)(1u << w->key);
    else
        write->puts = (uint8_t)(1u << w->key);
}

static kv_batch *make_batch(kv *space, const matrix_write *write, kv_slice value)
{
    kv_range range = KV_RANGE_INIT;
    char name[MATRIX_KEY_MAX];
    kv_batch *batch;

    OK(kv_batch_new(space, &batch));
    if (write->range) {
        range.prefix = matrix_key(write->call.group, MATRIX_KEYS, name);
        OK(kv_batch_delete_range(batch, &range));
        return batch;
    }
    for (unsigned i = 0; i < MATRIX_KEYS; i++) {
        kv_slice key = matrix_key(write->call.group, i, name);

        if (write->puts >> i & 1)
            OK(kv_batch_put(batch, key.data, key.len, value.data, value.len, NULL));
        else if (write->deletes >> i & 1)
            OK(kv_batch_delete(batch, key.data, key.len));
    }
    return batch;
}

static void submit_write(matrix_writer *w, kv_slice context)
{
    matrix_run *r = w->run;
    kv *space = matrix_space(r, &w->call);
    uint8_t value[2] = {(uint8_t)(r->write_count >> 8), (uint8_t)r->write_count};
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    char name[MATRIX_KEY_MAX];
    int err;

    cr_assert_lt(r->write_count, MATRIX_WRITES_MAX);
    w->write = &r->writes[r->write_count++];
    w->write->call = w->call;
    draw_write(w, w->write);
    op.context = context;
    if (r->has_siblings[w->group] && w->write->puts && context.len == 0) {
        op.flags = KV_OVERWRITE;
        r->has_siblings[w->group] = false;
    }
    q.op = &op;
    if (w->write->batch) {
        q.call = KV_REQUEST_BATCH;
        q.batch = make_batch(space, w->write, (kv_slice){value, sizeof value});
    } else {
        q.call = w->write->puts ? KV_REQUEST_PUT : KV_REQUEST_DELETE;
        q.key = matrix_key(w->group, w->key, name);
        q.value = w->write->puts ? (kv_slice){value, sizeof value} : (kv_slice){};
    }
    err = kv_submit(space, &q, on_written, w, NULL);
    if (err)
        on_written(w, 0, err, NULL);
    kv_batch_free(q.batch);
}

static void on_context(void *user, uint64_t ticket, int err, const kv_result *result)
{
    matrix_writer *w = user;
    matrix_call get = w->call;
    const matrix_read *read;

    (void)ticket;
    matrix_end(w->run, &get, err);
    read = matrix_record(w->run, &get, MATRIX_GET, w->key, result);
    if (read->call.err || get.abandoned) {
        rest(w);
        return;
    }
    for (unsigned i = 0; i < read->values.count; i++)
        w->run->writes[read->values.writes[i]].in_context = true;
    submit_write(w, result->context);
}

static void submit_get(matrix_writer *w)
{
    kv_request q = KV_REQUEST_INIT;
    char name[MATRIX_KEY_MAX];
    int err;

    q.call = KV_REQUEST_GET;
    q.key = matrix_key(w->group, w->key, name);
    err = kv_submit(matrix_space(w->run, &w->call), &q, on_context, w, NULL);
    if (err)
        on_context(w, 0, err, NULL);
}

void matrix_step_writers(matrix_run *r)
{
    for (matrix_writer *w = r->writers; w < r->writers + MATRIX_WRITERS; w++) {
        unsigned machine;

        if (matrix_now(r) < w->due_ns)
            continue;
        machine = w->home == MATRIX_MOVING ? matrix_draw_machine(r) : r->machine_at[w->home];
        if (!matrix_is_running(r, machine))
            continue;
        w->due_ns = MATRIX_NEVER;
        w->call = matrix_begin(r, w->group, machine);
        w->key = matrix_draw(&r->rng, 2) ? 0 : matrix_draw(&r->rng, MATRIX_KEYS);
        if (r->cell.styles[w->group] == MATRIX_CONTEXT)
            submit_get(w);
        else
            submit_write(w, (kv_slice){});
    }
}
