/*
 * In a stepped store with a worker, standalone or a node, the host's thread never uses the disk.
 * The test is that thread, and between two steps also the worker. Any call of the file system
 * outside the worker fails it, except for closing a file. For clusters, the simulator checks the
 * same at each step (sim/sim_machine.c).
 */
#include "api/submitted.h"
#include "sim/engine/model/page_cache.h"
#include "support/awaited.h"
#include "support/has_cluster.h"
#include "unit/api/fixture.h"

#define PLAYERS   200u
#define ITEMS     8u
#define ITEM_LEN  1000u
#define LARGE_LEN 60000u

#define LENGTH(array) (sizeof(array) / sizeof(array)[0])

static kvt_store t;
static kv_options options;
static kvt_awaited a;
static uint64_t allowed; /* uses of the disk so far that were not the host's */
static unsigned ended;
static char bytes[LARGE_LEN];
static bool tells_cached; /* the system has RWF_NOWAIT */

static uint64_t disk_uses(void)
{
    const kvi_sim_fs_counts *c = kvi_sim_fs_get_counts(t.env.fs);

    return c->calls[KVI_SIM_CALL_ANY] - c->calls[KVI_SIM_CALL_CLOSE] + c->mapped_reads +
           c->mapped_stores - kvt_page_cache_hits();
}

/* --- the store -------------------------------------------------------------------------------- */

static void step_and_work(void *unused)
{
    (void)unused;
    OK(kv_step(t.db, KVI_MS_NS));
    cr_assert_eq(disk_uses(), allowed, "the host's thread has used the disk (layout %u)",
                 options.layout);
    if (kvi_sim_exec_run_all(&t.env.exec, 1) == 0)
        kvt_pass_ms(&t, 1);
    allowed = disk_uses();
}

/** Item 0 of a player is a counter. item ITEMS: the prefix of all. */
static kv_slice key_of(unsigned player, unsigned item)
{
    static char key[32];

    return (kv_slice){key, (size_t)sprintf(key, "{%03u}%u", player, item) - (item == ITEMS)};
}

static size_t len_of(unsigned player, unsigned item)
{
    return item == 0 ? 1 : player == 0 && item == 1 ? LARGE_LEN : ITEM_LEN;
}

static void fill(uint8_t layout, uint8_t mode, unsigned players)
{
    static kv_policy policy = KV_POLICY_INIT;

    policy.mode = mode;
    options = (kv_options){.size = sizeof options,
                           .memory = 4 << 20,
                           .durability = KV_OS,
                           .layout = layout,
                           .mode = KV_STEPPED,
                           .compression = KV_COMPRESS_NONE,
                           .policy = &policy};
    memset(bytes, '1', sizeof bytes);
    kvt_store_start(&t, &options);
    for (unsigned i = 0; i < players * ITEMS; i++) {
        kv_slice k = key_of(i / ITEMS, i % ITEMS);

        OK(kv_put(t.db, k.data, k.len, bytes, len_of(i / ITEMS, i % ITEMS), NULL, NULL));
    }
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    options.workers = 1;
}

/** Opens the store again, with closed tables and empty caches. */
static void cool_down(void)
{
    const kvi_api_open_env open_env = {.env = &t.env.os, .external_exec = true};

    OK(kv_close(t.db));
    kvi_sim_env_restart(&t.env);
    kvt_page_cache_attach(&t.env, tells_cached);
    OK(kvi_api_open_over("store", &options, &open_env, &t.db));
    (void)kvt_page_cache_drop();
    allowed = disk_uses();
    a.db = t.db;
    a.step = step_and_work;
    ended = 0;
}

static void finish(void)
{
    kvt_awaited_clear(&a);
    kvt_store_end(&t);
    (void)kvt_page_cache_drop();
}

static kv_request request_of(uint8_t call, unsigned player, unsigned item, const kv_op *op)
{
    kv_request q = {.size = sizeof q, .call = call, .key = key_of(player, item), .op = op};

    q.delta = call == KV_REQUEST_ADD;
    q.value = (kv_slice){bytes, call == KV_REQUEST_PUT ? len_of(player, item) : 0};
    return q;
}

static int ask(uint8_t call, unsigned player, unsigned item, const kv_op *op)
{
    const kv_request q = request_of(call, player, item, op);

    return kvt_await(&a, &q);
}

/* --- every kind of request -------------------------------------------------------------------- */

static void list(unsigned player, uint8_t call, const kv_op *op)
{
    kv_range range = {.size = sizeof range, .snapshot = op->snapshot, .txn = op->txn};
    unsigned count = 0;
    kv_iter *it;
    kv_entry e;

    OK(kv_iter_open(t.db, &range, &it));
    range.prefix = key_of(player, ITEMS);
    OK(kv_iter_renew(it, &range));
    while (kvt_await_entry(&a, it, call, &e) == KV_OK)
        count++;
    cr_assert_eq(count, ITEMS);
    kv_iter_close(it);
}

static void read_keys(kv_op *op)
{
    OK(ask(KV_REQUEST_GET, 1, 1, op));
    OK(ask(KV_REQUEST_GET, 0, 1, op));
    cr_assert_eq(a.result.values[0].len, LARGE_LEN);
    cr_assert_eq(ask(KV_REQUEST_GET, 2, ITEMS, op), KV_ENOTFOUND);
}

static void read_pages(kv_op *op)
{
    list(3, KV_REQUEST_NEXT, op);
    list(0, options.layout == KV_ORDERED ? KV_REQUEST_PREV : KV_REQUEST_NEXT, op);
}

static void watch_player(kv_op *op)
{
    const kv_watch_options o = {sizeof o, KV_WATCH_PREFIX, key_of(4, ITEMS), 0};
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_WATCH};

    (void)op;
    OK(kv_watch_open(t.db, &o, &q.watch));
    for (unsigned i = 0; i <= ITEMS; i++) {
        OK(kvt_await(&a, &q));
        cr_assert_eq(a.result.event, i < ITEMS ? KV_EVENT_VALUE : KV_EVENT_CURRENT);
    }
    kv_watch_close(q.watch);
}

/* They fill memtables and segments of the log. */
static void write_keys(kv_op *op)
{
    OK(ask(KV_REQUEST_DELETE, 5, 1, op));
    for (unsigned i = 0; i < 20; i++) {
        op->durability = i % 2 ? KV_DISK : KV_OS;
        OK(ask(KV_REQUEST_PUT, 0, 1, op));
    }
}

static void write_batch(kv_op *op)
{
    kv_slice k = key_of(6, 1);
    kv_batch *b;

    OK(kv_batch_new(t.db, &b));
    OK(kv_batch_delete(b, k.data, k.len));
    op->durability = KV_DISK;
    OK(kvt_await_batch(&a, b, op));
    kv_batch_free(b);
}

static void write_conditionally(kv_op *op)
{
    OK(ask(KV_REQUEST_ADD, 7, 0, op));
    op->condition = KV_IF_ABSENT;
    op->flags = KV_RETURN_CURRENT;
    cr_assert_eq(ask(KV_REQUEST_PUT, 8, 1, op), KV_ECONFLICT);
    cr_assert_eq(a.result.count, 1);
}

static void read_snapshot(kv_op *op)
{
    OK(kv_snapshot(t.db, &op->snapshot));
    read_keys(op);
    read_pages(op);
    kv_snapshot_free(op->snapshot);
}

static void transact(kv_op *op)
{
    OK(kv_txn_new(t.db, &op->txn));
    read_keys(op);
    read_pages(op);
    write_conditionally(op);
    OK(ask(KV_REQUEST_PUT, 9, 1, NULL)); /* so the commit has to read again */
    OK(kvt_await_commit(&a, op->txn, KV_DISK));
    kv_txn_free(op->txn);
}

static void run_each_kind(uint8_t layout, uint8_t mode)
{
    static const struct {
        void (*run)(kv_op *op);
        bool available, strong; /* a node has it in such a keyspace */
    } kinds[] = {
        {read_keys, true, true},
        {read_pages, true, true},
        {watch_player, true, true},
        {read_snapshot, false, false},
        {transact, false, false},
        {write_batch, true, false},
        {write_conditionally, false, true},
        {write_keys, true, true},
    };

    for (unsigned system = 0; system < 3; system++) {
        fill(layout, mode, 12);
        tells_cached = system > 0;
        options.flags = system == 2 ? KV_MAP_FILES : 0;
        for (size_t i = 0; i < LENGTH(kinds); i++) {
            kv_op op = KV_OP_INIT;

            cool_down();
            if (layout == KV_ORDERED || (mode == KV_STRONG ? kinds[i].strong : kinds[i].available))
                kinds[i].run(&op);
            step_and_work(NULL);
        }
        finish();
    }
}

Test(api_step_worker, no_request_uses_the_disk_on_the_thread_of_the_host)
{
    run_each_kind(KV_ORDERED, KV_AP);
    for (uint8_t mode = KV_AP; kvt_last_layout() == KV_PLACED && mode <= KV_STRONG; mode++)
        run_each_kind(KV_PLACED, mode);
}

/* --- many requests ---------------------------------------------------------------------------- */

static void count_success(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)user, (void)ticket, (void)r;
    OK(err);
    ended++;
}

static void submit_for(uint8_t call, unsigned player, unsigned item)
{
    const kv_range range = {.size = sizeof range, .prefix = key_of(player, ITEMS)};
    kv_request q = {.size = sizeof q, .call = call};

    if (call >= KV_REQUEST_NEXT)
        OK(kv_iter_open(t.db, &range, &q.iter));
    else
        q = request_of(call, player, item, NULL);
    OK(kv_submit(t.db, &q, count_success, NULL, NULL));
    kv_iter_close(q.iter);
}

Test(api_step_worker, reads_of_cold_requests_overlap)
{
    static const uint8_t calls[] = {KV_REQUEST_GET, KV_REQUEST_NEXT, KV_REQUEST_PREV,
                                    KV_REQUEST_ADD};

    for (unsigned i = 0; i < 2 * LENGTH(calls); i++) {
        uint64_t begin, waits;

        fill(KV_ORDERED, KV_AP, PLAYERS);
        tells_cached = i % 2;
        cool_down();
        begin = t.env.clock.now_ns;
        for (unsigned p = 0; p < PLAYERS / 2; p++)
            submit_for(calls[i / 2], p * 74 % PLAYERS, 0);
        while (ended < PLAYERS / 2)
            step_and_work(NULL);
        waits = (t.env.clock.now_ns - begin) / KVT_DEVICE_NS;
        cr_assert_leq(waits, 12, "case %u waits for %u reads in turn", i, (unsigned)waits);
        finish();
    }
}

Test(api_step_worker, cached_get_needs_no_worker_and_overtakes_no_write)
{
    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    submit_for(KV_REQUEST_PUT, 5, 1);
    OK(kv_step(t.db, 0));
    OK(ask(KV_REQUEST_GET, 5, 1, NULL));
    submit_for(KV_REQUEST_GET, 5, 1);
    OK(kv_step(t.db, 0));
    cr_assert_eq(ended, 2);
    finish();
}

/** Returns whether a get ends in one step, while the worker does nothing. */
static bool get_overtakes(unsigned player, unsigned item)
{
    unsigned before = ended;

    submit_for(KV_REQUEST_GET, player, item);
    OK(kv_step(t.db, 0));
    return ended > before;
}

Test(api_step_worker, cached_get_overtakes_all_but_the_writes_of_its_key)
{
    kv_request batch = {.size = sizeof batch, .call = KV_REQUEST_BATCH};
    kv_range range = KV_RANGE_INIT;
    kv_slice k;

    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    for (unsigned player = 5; player < 9; player++)
        OK(ask(KV_REQUEST_PUT, player, 1, NULL));
    submit_for(KV_REQUEST_GET, 1, 1);
    submit_for(KV_REQUEST_NEXT, 0, 0);
    submit_for(KV_REQUEST_PUT, 5, 1);
    OK(kv_batch_new(t.db, &batch.batch));
    range.prefix = key_of(6, ITEMS);
    OK(kv_batch_delete_range(batch.batch, &range));
    k = key_of(7, 1);
    OK(kv_batch_put(batch.batch, k.data, k.len, "", 0, NULL));
    OK(kv_submit(t.db, &batch, count_success, NULL, NULL));
    kv_batch_free(batch.batch);
    cr_assert(!get_overtakes(5, 1) && !get_overtakes(7, 1));
    cr_assert(get_overtakes(8, 1) && disk_uses() == allowed);
    while (ended < 7)
        step_and_work(NULL);
    finish();
}

/** Counts the events with a value, and submits the request again until the watch is current. */
static void follow_watch(void *request, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket;
    OK(err);
    ended += r->event == KV_EVENT_VALUE;
    if (r->event != KV_EVENT_CURRENT)
        OK(kv_submit(t.db, request, follow_watch, request, NULL));
}

Test(api_step_worker, one_step_delivers_the_events_that_are_in_memory)
{
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_WATCH};
    kv_watch_options o = {.size = sizeof o, .flags = KV_WATCH_PREFIX};

    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    o.key = key_of(5, ITEMS);
    OK(kv_watch_open(t.db, &o, &q.watch));
    OK(kvt_await(&a, &q));
    cr_assert_eq(a.result.event, KV_EVENT_CURRENT);
    for (unsigned item = 0; item < ITEMS; item++)
        OK(ask(KV_REQUEST_PUT, 5, item, NULL));
    submit_for(KV_REQUEST_PUT, 6, 1); /* it stays with the worker */
    OK(kv_submit(t.db, &q, follow_watch, &q, NULL));
    OK(kv_step(t.db, KVI_SECOND_NS));
    cr_assert(ended == ITEMS && disk_uses() == allowed, "%u", ended);
    kv_watch_close(q.watch);
    finish();
}

Test(api_step_worker, close_completes_the_writes_that_a_step_has_started)
{
    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    OK(ask(KV_REQUEST_PUT, 5, 0, NULL)); /* the log is ready */
    for (unsigned item = 0; item < ITEMS; item++)
        submit_for(KV_REQUEST_PUT, 5, item);
    OK(kv_step(t.db, 0));
    cr_assert(ended == 0 && kv_next_deadline(t.db) == -1);
    finish();
    cr_assert_eq(ended, ITEMS);
}

Test(api_step_worker, results_do_not_pile_up_while_the_host_is_away)
{
    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    for (unsigned i = 0; i < 100; i++)
        submit_for(KV_REQUEST_NEXT, 0, 0);
    OK(kv_step(t.db, 0));
    (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
    allowed = disk_uses();
    OK(kv_step(t.db, 0));
    cr_assert(ended > 0 && ended * LARGE_LEN < options.memory / 4, "%u", ended);
    while (ended < 100)
        step_and_work(NULL);
    finish();
}

static void get_again(void *stop, uint64_t ticket, int err, const kv_result *r)
{
    const kv_request q = request_of(KV_REQUEST_GET, 0, 1, NULL);

    (void)ticket, (void)r;
    OK(err);
    if (!*(bool *)stop)
        OK(kv_submit(t.db, &q, get_again, stop, NULL));
}

static void note_event(void *stop, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket;
    cr_assert(err == KV_OK && r->event == KV_EVENT_VALUE);
    *(bool *)stop = true;
}

Test(api_step_worker, gets_that_keep_the_results_full_do_not_starve_a_watch)
{
    const kv_slice large = key_of(0, 1);
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_WATCH};
    bool stop = false;

    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    OK(kv_put(t.db, large.data, large.len, bytes, LARGE_LEN, NULL, NULL));
    for (unsigned i = 0; i < 50; i++)
        get_again(&stop, 0, KV_OK, NULL);
    o.flags = KV_WATCH_PREFIX;
    o.key = (kv_slice){"{001}", 5};
    OK(kv_watch_open(t.db, &o, &q.watch));
    OK(kv_submit(t.db, &q, note_event, &stop, NULL));
    for (unsigned steps = 0; steps < 20 && !stop; steps++) {
        OK(kv_step(t.db, 0));
        (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
    }
    cr_assert(stop, "the watch starves");
    kv_watch_close(q.watch);
    while (kv_next_deadline(t.db) == 0 || kvi_sim_exec_run_all(&t.env.exec, 1000) > 0)
        OK(kv_step(t.db, 0));
    finish();
}

/* --- blocking calls --------------------------------------------------------------------------- */

/** Returns the length of the value of item 1 of player 5; -1: it has none. */
static int stored_len(const kv_op *op)
{
    const kv_slice k = key_of(5, 1);
    kv_result r = KV_RESULT_INIT;
    int len = kv_get(t.db, k.data, k.len, op, &r) == KV_OK ? (int)r.values[0].len : -1;

    kv_result_free(&r);
    return len;
}

static void hand_put_to_worker(void)
{
    cool_down();
    OK(ask(KV_REQUEST_DELETE, 5, 1, NULL)); /* the log is ready */
    submit_for(KV_REQUEST_PUT, 5, 1);
    OK(kv_step(t.db, 0));
    cr_assert_eq(ended, 0);
}

static void await_put(void)
{
    cr_assert(ended == 0 && kv_next_deadline(t.db) == 0);
    allowed = disk_uses();
    step_and_work(NULL);
    cr_assert_eq(ended, 1);
}

Test(api_step_worker, blocking_reads_see_the_write_that_a_worker_has)
{
    fill(KV_ORDERED, KV_AP, 2);
    for (unsigned call = 0; call < 3; call++) {
        kv_op op = KV_OP_INIT;
        int code = KV_OK;

        hand_put_to_worker();
        if (call == 0) {
            cr_assert_eq(stored_len(NULL), ITEM_LEN);
        } else if (call == 1) {
            OK(kv_get_many(t.db, (kv_slice[]){key_of(5, 1)}, 1, NULL, NULL, &code));
            OK(code);
        } else {
            OK(kv_snapshot(t.db, &op.snapshot));
            cr_assert_eq(stored_len(&op), ITEM_LEN);
            kv_snapshot_free(op.snapshot);
        }
        await_put();
    }
    finish();
}

Test(api_step_worker, blocking_writes_replace_the_write_that_a_worker_has)
{
    fill(KV_ORDERED, KV_AP, 2);
    for (unsigned call = 0; call < 4; call++) {
        kv_op op = KV_OP_INIT;
        kv_batch *b;
        kv_slice k;

        hand_put_to_worker();
        k = key_of(5, 1);
        if (call == 0) {
            OK(kv_delete(t.db, k.data, k.len, NULL, NULL));
        } else if (call == 1) {
            OK(kv_delete_range(t.db, &(kv_range){.size = sizeof(kv_range), .prefix = k}, NULL,
                               NULL));
        } else if (call == 2) {
            OK(kv_batch_new(t.db, &b));
            OK(kv_batch_delete(b, k.data, k.len));
            OK(kv_batch_commit(b, NULL, NULL));
            kv_batch_free(b);
        } else {
            OK(kv_txn_new(t.db, &op.txn));
            OK(kv_delete(t.db, k.data, k.len, &op, NULL));
            OK(kv_txn_commit(op.txn, NULL, NULL));
            kv_txn_free(op.txn);
        }
        await_put();
        cr_assert_eq(stored_len(NULL), -1, "call %u", call);
    }
    finish();
}

Test(api_step_worker, blocking_calls_overtake_the_reads_of_other_keys)
{
    kv_slice k;

    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    OK(ask(KV_REQUEST_PUT, 5, 1, NULL));
    submit_for(KV_REQUEST_GET, 1, 1);
    k = key_of(5, 1);
    OK(kv_delete(t.db, k.data, k.len, NULL, NULL));
    cr_assert_eq(stored_len(NULL), -1);
    cr_assert_not(kvi_api_has_callbacks(t.db->store));
    allowed = disk_uses();
    step_and_work(NULL);
    finish();
}

Test(api_step_worker, blocking_read_does_not_wait_for_submitted_reads)
{
    fill(KV_ORDERED, KV_AP, 2);
    cool_down();
    OK(ask(KV_REQUEST_PUT, 5, 1, NULL));
    submit_for(KV_REQUEST_GET, 1, 1);
    OK(kv_step(t.db, 0));
    cr_assert_eq(stored_len(NULL), ITEM_LEN);
    cr_assert_eq(disk_uses(), allowed);
    finish();
}
