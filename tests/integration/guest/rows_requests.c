/*
 * The rows of submitted requests, one for each kind. See guest.h.
 */
#include "integration/guest/guest.h"

#include <stdio.h>
#include <stdlib.h>

#define TOUCHED_KEYS 16u

/* Returns an empty request of this kind. Its code must be KV_OK or `allowed`. */
#define REQUEST(kind, allowed) request_of(a, kind, #kind, allowed)

static kv_request request_of(guest_actor *a, uint8_t kind, const char *name, int allowed)
{
    kv_request request = KV_REQUEST_INIT;

    guest_note_use(name);
    a->allowed = allowed;
    request.call = kind;
    return request;
}

static void submit_gets(guest_actor *a)
{
    kv_request get = REQUEST(KV_REQUEST_GET, KV_OK);

    for (unsigned i = 0; i < GUEST_INPUT(REQUESTS); i++) {
        get.key = guest_cold_key(a);
        (void)guest_submit(a, guest.db, &get, NULL);
    }
    guest_await(a);
}

static void submit_writes(guest_actor *a)
{
    kv_request put = REQUEST(KV_REQUEST_PUT, KV_OK), erase = REQUEST(KV_REQUEST_DELETE, KV_OK);

    put.value = guest_value();
    for (unsigned i = 0; i < GUEST_INPUT(REQUESTS); i++) {
        put.key = erase.key = guest_written_key(a, i);
        (void)guest_submit(a, guest.db, i % 4 == 3 ? &erase : &put, NULL);
    }
    guest_await(a);
}

static void submit_refused_puts(guest_actor *a)
{
    kv_request put = REQUEST(KV_REQUEST_PUT, KV_ECONFLICT);
    kv_op op = KV_OP_INIT;

    op.condition = KV_IF_ABSENT;
    op.flags = KV_RETURN_CURRENT;
    put.op = &op;
    put.key = (kv_slice){"taken", 5};
    MUST(kv_put(guest.strong, put.key.data, put.key.len, guest_value().data, guest_value().len,
                NULL, NULL));
    for (unsigned i = 0; i < GUEST_INPUT(REQUESTS); i++)
        (void)guest_submit(a, guest.strong, &put, NULL);
    guest_await(a);
}

static void submit_additions(guest_actor *a)
{
    kv_request add = REQUEST(KV_REQUEST_ADD, KV_OK);

    add.key = (kv_slice){"sum", 3};
    add.delta = 1;
    for (unsigned i = 0; i < GUEST_INPUT(REQUESTS); i++)
        (void)guest_submit(a, guest.strong, &add, NULL);
    guest_await(a);
}

/* A touch is small, but the store has to hold the value that it writes again. */
static void submit_touches(guest_actor *a)
{
    kv_request touch = REQUEST(KV_REQUEST_TOUCH, KV_OK);
    kv_slice value = guest_value();
    char keys[TOUCHED_KEYS][16];

    for (unsigned i = 0; i < TOUCHED_KEYS; i++) {
        (void)snprintf(keys[i], sizeof keys[i], "session %u", i);
        MUST(kv_put(guest.strong, keys[i], strlen(keys[i]), value.data, value.len, NULL, NULL));
    }
    for (unsigned i = 0; i < GUEST_INPUT(REQUESTS); i++) {
        touch.key = (kv_slice){keys[i % TOUCHED_KEYS], strlen(keys[i % TOUCHED_KEYS])};
        (void)guest_submit(a, guest.strong, &touch, NULL);
    }
    guest_await(a);
}

static void cancel(guest_actor *a)
{
    kv_request get = REQUEST(KV_REQUEST_GET, KV_ECANCELED);
    uint64_t ticket = 0;

    get.key = guest_cold_key(a);
    (void)guest_submit(a, guest.db, &get, &ticket);
    MAY(KV_ENOTFOUND, kv_cancel(guest.db, ticket));
    guest_await(a);
}

static void submit_batch(guest_actor *a)
{
    kv_request commit = REQUEST(KV_REQUEST_BATCH, KV_OK);
    kv_slice value = guest_value();

    MUST(kv_batch_new(guest.db, &commit.batch));
    for (unsigned i = 0; i < GUEST_INPUT(KEYS) / 8; i++) {
        kv_slice key = guest_written_key(a, i);

        if (MAY(KV_ETOOBIG,
                kv_batch_put(commit.batch, key.data, key.len, value.data, value.len, NULL)))
            break;
    }
    (void)guest_submit(a, guest.db, &commit, NULL);
    guest_await(a);
    DO(kv_batch_free(commit.batch));
}

/* All requests delete the same keys, so each of them reads the values. */
static void submit_range_deletes(guest_actor *a)
{
    kv_request commit = REQUEST(KV_REQUEST_BATCH, KV_OK);
    kv_range range = {.size = sizeof range, .prefix = {"{w}/", 4}};
    kv_slice value = guest_value();

    for (unsigned i = 0; i < 4; i++) {
        kv_slice key = guest_written_key(a, i);

        MUST(kv_put(guest.db, key.data, key.len, value.data, value.len, NULL, NULL));
    }
    for (unsigned i = 0; i < GUEST_INPUT(ITERATORS); i++) {
        MUST(kv_batch_new(guest.db, &commit.batch));
        MUST(kv_batch_delete_range(commit.batch, &range));
        (void)guest_submit(a, guest.db, &commit, NULL);
        DO(kv_batch_free(commit.batch));
    }
    guest_await(a);
}

static void submit_transaction(guest_actor *a)
{
    kv_request request = REQUEST(KV_REQUEST_GET, KV_OK);
    kv_op op = KV_OP_INIT;

    ORDERED_ONLY(kv_txn_new(guest.db, &op.txn));
    request.op = &op;
    for (unsigned i = 0; op.txn && i < GUEST_INPUT(KEYS) / 16; i++) {
        request.key = guest_cold_key(a);
        (void)guest_submit(a, guest.db, &request, NULL);
    }
    guest_await(a);
    MUST(kv_add(guest.strong, "sum", 3, 1, &op, NULL));
    request = REQUEST(KV_REQUEST_COMMIT, op.txn ? KV_ECONFLICT : KV_ENOTSUP);
    request.op = &op;
    (void)guest_submit(a, guest.db, &request, NULL);
    guest_await(a);
    DO(kv_txn_free(op.txn));
}

static void submit_pages(guest_actor *a)
{
    kv_iter **iters = calloc(GUEST_INPUT(ITERATORS), sizeof(kv_iter *));
    kv_request page = REQUEST(KV_REQUEST_NEXT, KV_OK);
    kv_range range = KV_RANGE_INIT;

    for (unsigned i = 0; i < GUEST_INPUT(ITERATORS); i++) {
        range.prefix = guest_cold_key(a);
        range.prefix.len = strcspn(range.prefix.data, "/");
        MUST(kv_iter_open(guest.db, &range, &iters[i]));
        page.iter = iters[i];
        (void)guest_submit(a, guest.db, &page, NULL);
    }
    guest_await(a);
    page = REQUEST(KV_REQUEST_PREV, KV_OK);
    for (unsigned i = 0; i < GUEST_INPUT(ITERATORS); i++) {
        MUST(kv_iter_renew(iters[i], NULL));
        page.iter = iters[i];
        (void)guest_submit(a, guest.db, &page, NULL);
    }
    guest_await(a);
    for (unsigned i = 0; i < GUEST_INPUT(ITERATORS); i++)
        DO(kv_iter_close(iters[i]));
    free(iters);
}

static void submit_watches(guest_actor *a)
{
    kv_watch **watches = calloc(GUEST_INPUT(WATCHES), sizeof(kv_watch *));
    kv_request next = REQUEST(KV_REQUEST_WATCH, KV_OK);
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;

    o.flags = KV_WATCH_PREFIX;
    for (unsigned i = 0; i < GUEST_INPUT(WATCHES); i++) {
        o.key = guest_cold_key(a);
        o.key.len -= 2;
        MUST(kv_watch_open(guest.db, &o, &watches[i]));
        next.watch = watches[i];
        (void)guest_submit(a, guest.db, &next, NULL);
    }
    guest_await(a);
    for (unsigned i = 0; i < GUEST_INPUT(WATCHES); i++)
        DO(kv_watch_close(watches[i]));
    free(watches);
}

static void step(guest_actor *a)
{
    ONLY_IF(guest.mode != GUEST_THREADED, KV_ENOTSUP, kv_step(guest.db, 0));
    DO(kv_pollfd(guest.db));
    DO(kv_next_deadline(guest.db));
}

#define MANY_REQUESTS (GUEST_USES(VALUE) | GUEST_USES(REQUESTS) | GUEST_ANY_THREAD)

const guest_row guest_request_rows[] = {
    {"submit_gets", submit_gets, MANY_REQUESTS | GUEST_RESULTS},
    {"submit_refused_puts", submit_refused_puts,
     GUEST_USES(VALUE) | GUEST_USES(REQUESTS) | GUEST_RESULTS | GUEST_LOOP_ONLY},
    {"submit_writes", submit_writes, MANY_REQUESTS},
    {"submit_additions", submit_additions, GUEST_USES(REQUESTS) | GUEST_ANY_THREAD},
    {"submit_touches", submit_touches, GUEST_USES(VALUE) | GUEST_USES(REQUESTS)},
    {"cancel", cancel, GUEST_ANY_THREAD},
    {"submit_batch", submit_batch, GUEST_USES(KEYS) | GUEST_USES(VALUE)},
    {"submit_range_deletes", submit_range_deletes, GUEST_USES(VALUE) | GUEST_USES(ITERATORS)},
    {"submit_transaction", submit_transaction,
     GUEST_USES(KEYS) | GUEST_USES(VALUE) | GUEST_RESULTS},
    {"submit_pages", submit_pages, GUEST_USES(VALUE) | GUEST_USES(ITERATORS) | GUEST_RESULTS},
    {"submit_watches", submit_watches, GUEST_USES(VALUE) | GUEST_USES(WATCHES) | GUEST_RESULTS},
    {"step", step, 0},
    {"write_budgets", guest_write_budgets, GUEST_LOOP_ONLY},
    {NULL, NULL, 0},
};
