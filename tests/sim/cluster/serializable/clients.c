/*
 * Draws the operations of the clients, advances them, and judges their errors; see clients.h.
 */
#include <stdarg.h>
#include <string.h>

#include "sim/cluster/serializable/impl.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"

#define UNPROVEN_MAX  2u
#define ORPHANS_MAX   3u
#define LARGEST_PUTS  4u /* in a run */
#define READS_MAX     4u
#define SMALL_PADDING 400u
#define USUAL_PADDING 8000u
#define HOT_SLOTS     2u
#define DIGITS_MAX    18u

void serial_clients_report(serial_clients *all, const char *format, ...)
{
    va_list args;

    if (all->violation[0])
        return;
    va_start(args, format);
    (void)vsnprintf(all->violation, sizeof all->violation, format, args);
    va_end(args);
}

/* --- keys and values -------------------------------------------------------------------------- */

kv_slice serial_key_name(unsigned key)
{
    static const char *const NAMES[SERIAL_KEYS + 1] = {"key0", "key1", "key2", "key3",
                                                       "key4", "key5", "key6"};

    return kvi_slice_of(NAMES[key], strlen(NAMES[key]));
}

unsigned serial_key_named(kv_slice name)
{
    unsigned key = 0;

    while (key < SERIAL_KEYS && !kvi_slice_eq(name, serial_key_name(key)))
        key++;
    return key;
}

/* A time to live is either short, or a number of days. */
static int64_t expiry_of(const kv_value *value)
{
    int64_t days = (value->expires_ms - KVI_SIM_EPOCH_MS + SERIAL_DAY_MS / 2) / SERIAL_DAY_MS;

    return value->expires_ms == 0 ? 0 : days == 0 ? SERIAL_SOON : days;
}

int64_t serial_number_of(serial_clients *all, const kv_value *value)
{
    char text[DIGITS_MAX + 1] = "", *end;
    int64_t number;

    if (value->len > 0 && value->len <= DIGITS_MAX)
        memcpy(text, value->data, value->len);
    number = strtoll(text, &end, 10);
    if (number <= 0 || (size_t)(end - text) != value->len)
        serial_clients_report(all, "a read has returned %zu bytes that no call has written",
                              value->len);
    return serial_with_expiry(number, expiry_of(value));
}

unsigned serial_draw_slot(serial_client *c)
{
    bool has_both = serial_space_of(c->all, c->event.machine, 1) != NULL;

    if (c->scratch)
        return SERIAL_SCRATCH;
    if (serial_draw(c, 100) < c->all->hot_percent)
        return serial_draw(c, HOT_SLOTS);
    return serial_draw(c, has_both ? SERIAL_SCRATCH : SERIAL_KEYS);
}

serial_span serial_draw_span(serial_client *c)
{
    unsigned slot = serial_draw_slot(c), key = slot % SERIAL_KEYS;
    unsigned low = serial_draw(c, key + 1);

    return (serial_span){slot / SERIAL_KEYS, low, key + 1 + serial_draw(c, SERIAL_KEYS - key)};
}

kv_range serial_range_of(serial_span span)
{
    kv_range range = KV_RANGE_INIT;

    if (span.low > 0)
        range.from = serial_key_name(span.low);
    if (span.high < SERIAL_KEYS)
        range.to = serial_key_name(span.high);
    else
        range.prefix = kvi_slice_of("key", strlen("key"));
    return range;
}

/* --- calls ------------------------------------------------------------------------------------ */

/* The shortest timeouts end a request while its commit is in flight. */
kv_op serial_draw_op(serial_client *c)
{
    static const uint32_t TIMEOUTS_MS[] = {0, 300, 1000, 2000, 5000};
    kv_op op = {.size = sizeof op, .snapshot = c->snapshot, .txn = c->txn};

    if (serial_draw(c, 100) < c->all->hasty_percent)
        op.timeout_ms = 1 + serial_draw(c, serial_draw(c, 2) ? 3 : 50);
    else if (!c->all->calm)
        op.timeout_ms = TIMEOUTS_MS[serial_draw(c, sizeof TIMEOUTS_MS / sizeof *TIMEOUTS_MS)];
    return op;
}

void serial_submit(serial_client *c, kv *db, const kv_request *request, kv_done_fn *done)
{
    int err = kv_submit(db, request, done, c, NULL);

    c->waiting = true;
    if (err)
        done(c, 0, err, NULL);
}

/* A guest reads from the disk of a member. */
static bool is_any_ailing(serial_clients *all)
{
    for (unsigned i = 0; i < all->cluster->plan->machines; i++)
        if (serial_host(all, i)->ailing)
            return true;
    return false;
}

bool serial_is_explained_at(serial_clients *all, unsigned host, int err)
{
    const swarm_plan *plan = all->cluster->plan;
    const swarm_machine *m = serial_host(all, host);

    switch (err) {
    case KV_EUNAVAILABLE:
        return !all->calm;
    case KV_ECANCELED:
        return !m->db;
    case KV_EIO: /* a crash removes the disk before the last callbacks run */
        return m->ailing || plan->unreadable || !m->db ||
               (serial_is_guest(all, host) && is_any_ailing(all));
    case KV_ECORRUPT:
        return plan->rot || plan->unreadable;
    default:
        return false;
    }
}

static bool is_explained(const serial_client *c, int err)
{
    serial_clients *all = c->all;
    bool writes = serial_event_writes(&c->event) || c->has_receipt;

    switch (err) {
    case KV_EUNAVAILABLE:
        return !all->calm && (writes || !c->has_read || serial_is_guest(all, c->event.machine));
    case KV_EUNCERTAIN:
        return writes && (!all->calm || !serial_host(all, c->event.machine)->db);
    case KV_ENOSPC:
        return all->cluster->plan->fills && writes;
    case KV_ENOENT:
        return c->scratch && all->drops > 0;
    default:
        return serial_is_explained_at(all, c->event.machine, err);
    }
}

bool serial_succeeded(serial_client *c, int err)
{
    const serial_event *e = &c->event;

    if (err == KV_OK)
        return true;
    c->failed = true;
    if (c->all->logs)
        fprintf(stderr, "    %x %s at m%u: %s: %s\n", e->id, e->call, e->machine, kv_strerror(err),
                kv_error_detail());
    if (!is_explained(c, err))
        serial_clients_report(c->all, "%s %x at m%u has failed without cause: %s: %s", e->call,
                              e->id, e->machine, kv_strerror(err), kv_error_detail());
    return false;
}

size_t serial_record(serial_client *c)
{
    if (c->event.end == 0)
        c->event.end = ++c->all->clock;
    if (c->all->logs) {
        fprintf(stderr, "%.4f", (double)kv_sim_now(c->all->cluster->sim) / 1e9);
        serial_event_print(&c->event, stderr);
    }
    return serial_history_add(&c->all->history, &c->event);
}

/* --- operations ------------------------------------------------------------------------------- */

/* No later write ends the uncertain ones of a guest that is gone. */
static bool may_leave_no_proof(const serial_clients *all, unsigned host)
{
    return all->unproven[host] < UNPROVEN_MAX &&
           (!serial_is_guest(all, host) || all->orphans < ORPHANS_MAX);
}

static void begin_transaction(serial_client *c)
{
    c->reads_left = serial_draw(c, READS_MAX);
    (void)serial_succeeded(c, kv_txn_new(serial_store_of(c, 0), &c->txn));
}

static void take_snapshot(serial_client *c)
{
    c->reads_left = 1 + serial_draw(c, READS_MAX);
    if (!serial_succeeded(c, kv_snapshot(serial_store_of(c, 0), &c->snapshot)))
        return;
    c->event.end = ++c->all->clock;
    c->has_read = true;
}

/* The call may create the keyspace, so it fails like a write. It changes no slot. */
static void open_scratch(serial_client *c)
{
    int err = kv_space(serial_store_of(c, 0), SERIAL_SCRATCH_NAME, NULL, &c->scratch);

    c->event.sets = 1u << SERIAL_SCRATCH;
    (void)serial_succeeded(c, err);
    c->event.sets = 0;
    c->reads_left = 1 + serial_draw(c, 2 * READS_MAX);
}

/* The reads of a transaction must be one state, whether it commits or not. */
static void record_reads(serial_client *c)
{
    if (c->has_read)
        (void)serial_record(c);
    c->has_read = false;
}

static void begin_event(serial_client *c, const char *name, unsigned host)
{
    serial_clients *all = c->all;

    c->event = (serial_event){.call = name,
                              .id = ++all->ids,
                              .machine = host,
                              .node = serial_host(all, host)->node,
                              .begin = ++all->clock};
}

/* Each call on the handle is an event. Its keyspace may be dropped between any two. */
static void use_scratch(serial_client *c)
{
    unsigned host = c->event.machine;

    record_reads(c);
    if (c->all->ids == c->all->ids_max)
        return;
    begin_event(c, c->event.call, host);
    (may_leave_no_proof(c->all, host) && serial_draw(c, 2) ? serial_put_or_delete : serial_get)(c);
}

static const struct operation {
    const char *name;
    void (*begin)(serial_client *c);
    unsigned weight;
    bool unproven; /* it writes without a receipt */
} OPERATIONS[] = {
    {"transaction", begin_transaction, 30, false}, /* never left out */
    {"get", serial_get, 20, false},
    {"iteration", serial_iterate, 10, false},
    {"snapshot", take_snapshot, 2, false},
    {"batch", serial_batch, 15, false},
    {"write", serial_put_or_delete, 10, true},
    {"conditional write", serial_write_conditionally, 15, true},
    {"addition", serial_add, 10, true},
    {"touch", serial_touch, 8, true},
    {"range delete", serial_delete_range, 1, true},
    {"largest put", serial_put_largest, 1, false},
    {"use of a keyspace", open_scratch, 4, false},
    {"drop", serial_drop_scratch, 2, true},
};

#define OPERATION_COUNT (sizeof OPERATIONS / sizeof *OPERATIONS)

static const struct operation *draw_operation(serial_client *c, unsigned machine)
{
    const struct operation *chosen = OPERATIONS;
    unsigned total = 0;

    for (unsigned i = 0; i < OPERATION_COUNT; i++) {
        if (c->all->left_out >> i & 1 ||
            (OPERATIONS[i].unproven && !may_leave_no_proof(c->all, machine)))
            continue;
        total += OPERATIONS[i].weight;
        if (serial_draw(c, total) < OPERATIONS[i].weight)
            chosen = &OPERATIONS[i];
    }
    return chosen;
}

/* Guests get half of the operations, however many nodes there are. */
static unsigned draw_host(serial_client *c)
{
    unsigned nodes = c->all->cluster->plan->machines, guests = c->all->hosts - nodes;

    return guests > 0 && serial_draw(c, 2) ? nodes + serial_draw(c, guests) : serial_draw(c, nodes);
}

static void begin_operation(serial_client *c)
{
    serial_clients *all = c->all;
    unsigned machine = draw_host(c);
    const swarm_machine *m = serial_host(all, machine);
    const struct operation *operation = draw_operation(c, machine);

    c->operations--;
    if (!m->db || m->paused || all->ids == all->ids_max)
        return;
    *c = (serial_client){.all = all, .active = true, .operations = c->operations};
    begin_event(c, operation->name, machine);
    c->began_at = c->event.begin;
    operation->begin(c);
}

static void release(serial_client *c)
{
    kv_iter_close(c->iterator);
    kv_txn_free(c->txn);
    kv_snapshot_free(c->snapshot);
    kv_batch_free(c->batch);
    if (c->scratch && kv_close(c->scratch))
        serial_clients_report(c->all, "a keyspace does not close: %s", kv_error_detail());
    c->scratch = NULL;
    c->iterator = NULL;
    c->txn = NULL;
    c->snapshot = NULL;
    c->batch = NULL;
}

static void continue_operation(serial_client *c)
{
    if (c->iterator && c->unread.low == c->unread.high) {
        kv_iter_close(c->iterator);
        c->iterator = NULL;
    }
    if (!c->failed && c->iterator) {
        serial_read_page(c);
    } else if (!c->failed && c->reads_left > 0) {
        c->reads_left--;
        (c->scratch ? use_scratch : serial_draw(c, 3) == 0 ? serial_iterate : serial_get)(c);
    } else if (!c->failed && c->txn && !c->has_receipt && serial_draw(c, 8) != 0) {
        record_reads(c);
        serial_commit(c);
    } else {
        record_reads(c);
        release(c);
        c->active = false;
    }
}

/* Now and then a reader rests, so that its view outlives a fault or a transfer. */
static uint64_t draw_rest(serial_client *c)
{
    bool is_long = c->has_read && serial_draw(c, 100) == 0;

    return kvt_rng_below(&c->all->rng, 1 + (is_long ? 5 * SWARM_S : c->all->think_ns));
}

bool serial_clients_step(serial_clients *all)
{
    const swarm_cluster *cluster = all->cluster;
    bool busy = false;

    serial_watches_step(all);
    for (serial_client *c = all->clients; c < all->clients + all->count; c++) {
        busy = busy || c->active || c->operations > 0;
        if (c->waiting || kv_sim_now(cluster->sim) < c->due_ns)
            continue;
        if (c->active && !serial_host(all, c->event.machine)->paused)
            continue_operation(c);
        if (!c->active && c->operations > 0)
            begin_operation(c);
        c->due_ns = kv_sim_now(cluster->sim) + draw_rest(c);
    }
    return busy;
}

void serial_clients_allow(serial_clients *all, unsigned operations)
{
    for (unsigned i = 0; i < all->count; i++)
        all->clients[i].operations = operations;
}

void serial_clients_leave(serial_clients *all, unsigned host)
{
    serial_watch_close(&all->watches[host]);
    for (serial_client *c = all->clients; c < all->clients + all->count; c++)
        if (c->active && c->event.machine == host) {
            release(c);
            c->failed = true;
        }
}

static void leave_machine(void *user, unsigned machine)
{
    serial_clients *all = user;
    kv_statistics stats = KV_STATISTICS_INIT;

    if (kv_stats(all->cluster->machines[machine].db, &stats) == KV_OK)
        all->transfers += stats.copied_bytes > 0;
    serial_clients_leave(all, machine);
}

void serial_clients_init(serial_clients *all, swarm_cluster *cluster, bool calm, unsigned guests,
                         unsigned ids_max)
{
    const swarm_plan *plan = cluster->plan;
    bool is_narrow = swarm_plan_tiny(plan) || plan->links.rate > 0 || plan->slow_disks != 0;
    kvt_rng *r = &all->rng;

    *all = (serial_clients){.cluster = cluster,
                            .hosts = plan->machines + guests,
                            .receipts = calloc(ids_max + 1, sizeof *all->receipts),
                            .ids_max = ids_max,
                            .calm = calm,
                            .logs = kvt_env_u64("LOG", 0) != 0};
    KVI_ASSERT(all->receipts && ids_max < SERIAL_SOON);
    kvt_rng_init(r, plan->seed ^ UINT64_C(0x436c69656e74));
    all->count = (unsigned)swarm_between(r, 2, SERIAL_CLIENTS_MAX);
    all->hot_percent = swarm_chance(r, 30) ? 70 : 0;
    all->hasty_percent = !calm && swarm_chance(r, 40) ? 20 : 0;
    all->padding = is_narrow || swarm_chance(r, 60) ? SMALL_PADDING : USUAL_PADDING;
    if (!is_narrow && plan->machines <= 4 && swarm_chance(r, 12))
        all->padding = SERIAL_PADDING_MAX; /* the others delete commits that an absent node needs */
    all->soon_percent = swarm_chance(r, 40) ? 25 : 0;
    all->largest_left = plan->links.rate == 0 && plan->slow_disks == 0 ? LARGEST_PUTS : 0;
    all->has_watches = swarm_chance(r, 50);
    all->think_ns = swarm_chance(r, 60) ? 0 : 10 * SWARM_MS;
    for (unsigned i = 1; i < OPERATION_COUNT; i++)
        all->left_out |= (uint32_t)swarm_chance(r, 20) << i;
    for (unsigned i = 0; i < all->count; i++)
        all->clients[i].all = all;
    cluster->before_kill = leave_machine;
    cluster->before_kill_user = all;
}

void serial_clients_deinit(serial_clients *all)
{
    serial_history_deinit(&all->history);
    serial_history_deinit(&all->conflicts);
    free(all->receipts);
}
