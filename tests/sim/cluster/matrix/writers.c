/*
 * The writers of a cell; see matrix.h.
 *
 * Half of the writes go to key 0 of their group. The writers of a shared group start at multiples
 * of BEAT_NS, so that their writes overlap.
 */
#include <stdio.h>

#include "sim/cluster/matrix/matrix.h"
#include "support/check.h"

#define BEAT_NS (60 * C11_MS)

void c11_writers_init(c11_run *r)
{
    for (unsigned i = 0; i < C11_WRITERS; i++) {
        unsigned group =
            i < C11_SOLE_GROUPS ? i : C11_SOLE_GROUPS + (i - C11_SOLE_GROUPS) / C11_SHARERS;

        r->writers[i] = (c11_writer){.run = r, .group = group, .home = r->cell.homes[i]};
    }
}

static void rest(c11_writer *w)
{
    uint64_t now_ns = c11_now(w->run);

    if (w->group < C11_SOLE_GROUPS)
        w->due_ns = now_ns + c11_draw(&w->run->rng, 4) * BEAT_NS;
    else
        w->due_ns = (now_ns / BEAT_NS + 1 + c11_draw(&w->run->rng, 3)) * BEAT_NS;
}

static void on_written(void *user, uint64_t ticket, int err, const kv_result *result)
{
    c11_writer *w = user;
    c11_write *write = w->write;

    (void)ticket;
    c11_end(w->run, &write->call, err);
    if (err)
        (void)snprintf(write->detail, sizeof write->detail, "%s", kv_error_detail());
    if (err == KV_ESIBLINGS)
        w->run->has_siblings[w->group] = true;
    if (err == KV_ESIBLINGS && !write->batch)
        (void)c11_record(w->run, &write->call, C11_REFUSAL, w->key, result);
    rest(w);
}

/* Draws the keys that a write puts and deletes. */
static void draw_write(c11_writer *w, c11_write *write)
{
    kvt_rng *rng = &w->run->rng;
    enum c11_style style = w->run->cell.styles[w->group];
    unsigned share = c11_draw(rng, 20);
    bool mixed = style == C11_PLAIN || style == C11_LWW;

    if (style == C11_LWW_BATCHES) {
        write->batch = true;
        write->puts = C11_ALL_KEYS;
    } else if (mixed && share == 0) {
        write->batch = write->range = true;
        write->deletes = C11_ALL_KEYS;
    } else if (mixed && share < 5) {
        write->batch = true;
        write->puts = (uint8_t)(1 + c11_draw(rng, C11_ALL_KEYS));
        write->deletes = share == 1 ? C11_ALL_KEYS & ~write->puts : 0;
    } else if (style != C11_PLAIN_PUTS && share >= 17)
        write->deletes = (uint8_t)(1u << w->key);
    else
        write->puts = (uint8_t)(1u << w->key);
}

static kv_batch *make_batch(kv *space, const c11_write *write, kv_slice value)
{
    kv_range range = KV_RANGE_INIT;
    char name[C11_KEY_MAX];
    kv_batch *batch;

    OK(kv_batch_new(space, &batch));
    if (write->range) {
        range.prefix = c11_key(write->call.group, C11_KEYS, name);
        OK(kv_batch_delete_range(batch, &range));
        return batch;
    }
    for (unsigned i = 0; i < C11_KEYS; i++) {
        kv_slice key = c11_key(write->call.group, i, name);

        if (write->puts >> i & 1)
            OK(kv_batch_put(batch, key.data, key.len, value.data, value.len, NULL));
        else if (write->deletes >> i & 1)
            OK(kv_batch_delete(batch, key.data, key.len));
    }
    return batch;
}

static void submit_write(c11_writer *w, kv_slice context)
{
    c11_run *r = w->run;
    kv *space = c11_space(r, &w->call);
    uint8_t value[2] = {(uint8_t)(r->write_count >> 8), (uint8_t)r->write_count};
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    char name[C11_KEY_MAX];
    int err;

    cr_assert_lt(r->write_count, C11_WRITES_MAX);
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
        q.key = c11_key(w->group, w->key, name);
        q.value = w->write->puts ? (kv_slice){value, sizeof value} : (kv_slice){};
    }
    err = kv_submit(space, &q, on_written, w, NULL);
    if (err)
        on_written(w, 0, err, NULL);
    kv_batch_free(q.batch);
}

static void on_context(void *user, uint64_t ticket, int err, const kv_result *result)
{
    c11_writer *w = user;
    c11_call get = w->call;
    const c11_read *read;

    (void)ticket;
    c11_end(w->run, &get, err);
    read = c11_record(w->run, &get, C11_GET, w->key, result);
    if (read->call.err || get.abandoned) {
        rest(w);
        return;
    }
    for (unsigned i = 0; i < read->values.count; i++)
        w->run->writes[read->values.writes[i]].in_context = true;
    submit_write(w, result->context);
}

static void submit_get(c11_writer *w)
{
    kv_request q = KV_REQUEST_INIT;
    char name[C11_KEY_MAX];
    int err;

    q.call = KV_REQUEST_GET;
    q.key = c11_key(w->group, w->key, name);
    err = kv_submit(c11_space(w->run, &w->call), &q, on_context, w, NULL);
    if (err)
        on_context(w, 0, err, NULL);
}

void c11_step_writers(c11_run *r)
{
    for (c11_writer *w = r->writers; w < r->writers + C11_WRITERS; w++) {
        unsigned machine;

        if (c11_now(r) < w->due_ns)
            continue;
        machine = w->home == C11_MOVING ? c11_draw_machine(r) : r->machine_at[w->home];
        if (!c11_is_running(r, machine))
            continue;
        w->due_ns = C11_NEVER;
        w->call = c11_begin(r, w->group, machine);
        w->key = c11_draw(&r->rng, 2) ? 0 : c11_draw(&r->rng, C11_KEYS);
        if (r->cell.styles[w->group] == C11_CONTEXT)
            submit_get(w);
        else
            submit_write(w, (kv_slice){});
    }
}
