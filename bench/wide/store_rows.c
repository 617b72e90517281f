/*
 * See store_rows.h. A row that an engine has no call for uses the calls that a program would use.
 */
#include "wide/store_rows.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/temp_store.h"
#include "common/zipf.h"
#include "wide/worker.h"

#define MEMORY    ((size_t)64 << 20) /* libkv's default */
#define RANGE     20u                /* keys of a range delete */
#define ACCOUNTS  1000u              /* and counters */
#define QUEUED    1000u
#define REWRITTEN 7919u /* distance between the numbers of a record's successive values */

/** An open store, which has the records 0 to count - 1 after its load. */
typedef struct subject {
    const engine_ops *e;
    engine_settings settings;
    char path[PLACE_PATH_MAX];
    void *store, *session;
    uint64_t count;
    size_t len;       /* of a value */
    uint64_t version; /* how often all records have been written */
    uint64_t draws;
    char key[RECORD_KEY_LEN];
} subject;

static void open_store(subject *s, bool create)
{
    REQUIRE((s->store = s->e->open(s->path, &s->settings, create)) != NULL);
    REQUIRE((s->session = s->e->begin(s->store)) != NULL);
}

static void close_store(const subject *s)
{
    s->e->end(s->session);
    MUST(s->e->close(s->store));
}

static void create(subject *s, uint64_t count, size_t len)
{
    s->count = count;
    s->len = len;
    s->settings.large_values = len > 1000;
    s->settings.data_bytes = count * len;
    open_store(s, true);
    worker_lap("", 0);
}

static uint64_t draw(subject *s, uint64_t below)
{
    return record_random(1, s->draws++) % below;
}

/** The key is valid until the next call. */
static kv_slice key_of(subject *s, uint64_t number)
{
    record_key(s->key, number);
    return engine_key(s->key);
}

static kv_slice value_of(const subject *s, uint64_t number)
{
    return worker_value(number + s->version * REWRITTEN, s->len);
}

static void get(subject *s, uint64_t number)
{
    kv_slice value;
    MUST(s->e->get(s->session, key_of(s, number), &value));
    REQUIRE(worker_same(value, value_of(s, number)));
}

/** Checks that the iterator returns this record next. */
static void expect(subject *s, typeof(s->e->next) move, uint64_t number)
{
    kv_slice key, value;
    char wanted[RECORD_KEY_LEN];
    record_key(wanted, number);
    MUST(move(s->session, &key, &value));
    REQUIRE(worker_same(key, engine_key(wanted)) && worker_same(value, value_of(s, number)));
}

/* ---- rows ------------------------------------------------------------------------------- */

/** Gives all records a new value, `rounds` times, by batches of this size or by single puts. */
static void write_all(subject *s, const char *row, unsigned rounds, unsigned batch, bool sorted)
{
    for (unsigned round = 0; round < rounds; round++) {
        shuffle order = shuffle_make(s->count, ++s->version);
        for (uint64_t i = 0; i < s->count; i++) {
            uint64_t n = sorted ? i : shuffle_at(&order, i);
            MUST((batch > 1 ? s->e->batch_put : s->e->put)(s->session, key_of(s, n),
                                                           value_of(s, n)));
            if (batch > 1 && ((i + 1) % batch == 0 || i + 1 == s->count))
                MUST(s->e->batch_commit(s->session));
        }
    }
    worker_lap(row, rounds * s->count);
}

/** Checks every record, which also fills the cache. */
static void check_all(subject *s)
{
    for (uint64_t n = 0; n < s->count; n++)
        get(s, n);
    worker_lap("", 0);
}

static void uniform_gets(subject *s, const char *row, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++)
        get(s, draw(s, s->count));
    worker_lap(row, count);
}

static void zipf_gets(subject *s, const char *row, uint64_t count)
{
    const zipf ranks = zipf_make(s->count);
    const shuffle order = shuffle_make(s->count, 0);
    worker_lap("", 0);
    for (uint64_t i = 0; i < count; i++)
        get(s, shuffle_at(&order, zipf_at(&ranks, draw(s, UINT64_MAX))));
    worker_lap(row, count);
}

static void missing_gets(subject *s, const char *row, uint64_t count)
{
    kv_slice value;
    for (uint64_t i = 0; i < count; i++) {
        record_missing_key(s->key, draw(s, s->count));
        REQUIRE(s->e->get(s->session, engine_key(s->key), &value) == KV_ENOTFOUND);
    }
    worker_lap(row, count);
}

static void tests(subject *s, const char *row, uint64_t count)
{
    kv_slice value;
    for (uint64_t i = 0; i < count; i++) {
        kv_slice key = key_of(s, draw(s, s->count));
        MUST(s->e->contains ? s->e->contains(s->session, key) : s->e->get(s->session, key, &value));
    }
    worker_lap(row, count);
}

static void many_gets(subject *s, const char *row, uint64_t calls)
{
    char bytes[ENGINE_MANY_MAX][RECORD_KEY_LEN];
    kv_slice keys[ENGINE_MANY_MAX], values[ENGINE_MANY_MAX];
    uint64_t numbers[ENGINE_MANY_MAX];
    if (s->e->get_many == NULL) {
        uniform_gets(s, row, calls * ENGINE_MANY_MAX);
        return;
    }
    for (uint64_t call = 0; call < calls; call++) {
        for (size_t i = 0; i < ENGINE_MANY_MAX; i++) {
            record_key(bytes[i], numbers[i] = draw(s, s->count));
            keys[i] = engine_key(bytes[i]);
        }
        MUST(s->e->get_many(s->session, keys, ENGINE_MANY_MAX, values));
        for (size_t i = 0; i < ENGINE_MANY_MAX; i++)
            REQUIRE(worker_same(values[i], value_of(s, numbers[i])));
    }
    worker_lap(row, calls * ENGINE_MANY_MAX);
}

/** length 0: of the whole store; an operation is then an entry, and not a scan. */
static void scans(subject *s, const char *row, uint64_t count, uint64_t length, bool reverse)
{
    uint64_t entries = length == 0 || length > s->count ? s->count : length;
    for (uint64_t i = 0; i < count; i++) {
        uint64_t from = draw(s, s->count - entries + 1), to = from + entries;
        MUST(s->e->seek(s->session, key_of(s, reverse ? to : from)));
        for (uint64_t n = 0; n < entries; n++)
            expect(s, reverse ? s->e->prev : s->e->next, reverse ? to - 1 - n : from + n);
    }
    worker_lap(row, length == 0 ? count * entries : count);
}

static void delete_all(subject *s, const char *row)
{
    const shuffle order = shuffle_make(s->count, 0);
    kv_slice key, value;
    for (uint64_t i = 0; i < s->count; i++)
        MUST(s->e->erase(s->session, key_of(s, shuffle_at(&order, i))));
    worker_lap(row, s->count);
    MUST(s->e->seek(s->session, ENGINE_FIRST));
    REQUIRE(s->e->next(s->session, &key, &value) == KV_ENOTFOUND);
}

static void erase_range(subject *s, uint64_t first)
{
    char end[RECORD_KEY_LEN];
    kv_slice key, value;
    record_key(end, first + RANGE);
    if (s->e->erase_range != NULL) {
        MUST(s->e->erase_range(s->session, key_of(s, first), engine_key(end)));
        return;
    }
    MUST(s->e->seek(s->session, key_of(s, first)));
    while (s->e->next(s->session, &key, &value) == KV_OK && memcmp(key.data, end, sizeof end) < 0)
        MUST(s->e->batch_erase(s->session, key));
    MUST(s->e->batch_commit(s->session));
}

static int64_t increment(subject *s, kv_slice key)
{
    char text[24] = "0";
    kv_slice value;
    int64_t sum;
    if (s->e->increment != NULL) {
        MUST(s->e->increment(s->session, key, &sum));
        return sum;
    }
    if (s->e->get(s->session, key, &value) == KV_OK && value.len < sizeof text)
        memcpy(text, value.data, value.len);
    sum = strtoll(text, NULL, 10) + 1;
    value = (kv_slice){text, (size_t)snprintf(text, sizeof text, "%" PRId64, sum)};
    MUST(s->e->put(s->session, key, value));
    return sum;
}

/** Appends a record and takes the oldest, which a seek to the start or to the last one finds. */
static void queue(subject *s, const char *row, uint64_t count, bool from_start)
{
    for (uint64_t i = 0; i < count; i++, s->count++) {
        uint64_t head = s->count - QUEUED;
        MUST(s->e->put(s->session, key_of(s, s->count), value_of(s, s->count)));
        MUST(s->e->seek(s->session, from_start ? ENGINE_FIRST : key_of(s, head - 1)));
        expect(s, s->e->next, head);
        MUST(s->e->erase(s->session, key_of(s, head)));
    }
    worker_lap(row, count);
}

/** The store is closed before and after. */
static void sessions(subject *s, const char *row, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        open_store(s, false);
        get(s, draw(s, s->count));
        close_store(s);
    }
    worker_lap(row, count);
}

/* ---- groups ----------------------------------------------------------------------------- */

static void basic(subject *s)
{
    create(s, worker_scaled(100000), 100);
    write_all(s, "put", 1, 1, false);
    write_all(s, "overwrite", 1, 1, false);
    check_all(s);
    uniform_gets(s, "get", 2 * s->count);
    scans(s, "scan of 10", s->count / 4 + 1, 10, false);
}

static void small(subject *s)
{
    basic(s);
    missing_gets(s, "get of a missing key", 2 * s->count);
    tests(s, "test for a key", 2 * s->count);
    many_gets(s, "get of 100 keys, each", worker_scaled(2000));
    scans(s, "scan of 100", worker_scaled(5000), 100, false);
    scans(s, "reverse scan of 10", worker_scaled(20000), 10, true);
    scans(s, "full scan, each", 5, 0, false);
    scans(s, "full reverse scan, each", 5, 0, true);
    delete_all(s, "delete");
}

static void large(subject *s)
{
    create(s, worker_scaled(1500000), 100);
    write_all(s, "sorted batch of 1,000, each", 1, 1000, true);
    uniform_gets(s, "", worker_scaled(30000));
    uniform_gets(s, "get", worker_scaled(60000));
    zipf_gets(s, "Zipfian get", worker_scaled(100000));
    missing_gets(s, "get of a missing key", worker_scaled(100000));
    tests(s, "test for a key", worker_scaled(30000));
    many_gets(s, "get of 100 keys, each", worker_scaled(300));
    scans(s, "scan of 10", worker_scaled(20000), 10, false);
    scans(s, "reverse scan of 10", worker_scaled(20000), 10, true);
    scans(s, "full scan, each", 1, 0, false);
}

static void batches(subject *s)
{
    create(s, worker_scaled(200000), 100);
    write_all(s, "batch of 100, each", 1, 100, false);
    write_all(s, "sorted overwrite by 1,000, each", 1, 1000, true);
    check_all(s);
}

static void long_values(subject *s, uint64_t count, size_t len, uint64_t reads)
{
    create(s, worker_scaled(count), len);
    write_all(s, "put", 1, 1, false);
    write_all(s, "overwrite", 2, 1, false);
    check_all(s);
    uniform_gets(s, "get", worker_scaled(reads));
    tests(s, "test for a key", worker_scaled(reads));
    scans(s, "full scan, each", 5, 0, false);
}

static void kilobytes(subject *s)
{
    long_values(s, 6000, 4000, 50000);
}

static void megabyte(subject *s)
{
    long_values(s, 24, 1000000, 500);
}

static void in_memory(subject *s)
{
    s->settings.in_memory = true;
    basic(s);
    delete_all(s, "delete");
}

static void synced(subject *s)
{
    s->settings.sync = true;
    create(s, worker_scaled(500), 100);
    write_all(s, "put", 1, 1, false);
    check_all(s);
}

static void counters(subject *s)
{
    int64_t sums[ACCOUNTS] = {};
    uint64_t count = worker_scaled(100000);
    create(s, ACCOUNTS, sizeof *sums);
    for (uint64_t i = 0; i < count; i++) {
        uint64_t n = draw(s, ACCOUNTS);
        REQUIRE(increment(s, key_of(s, n)) == ++sums[n]);
    }
    worker_lap("increment", count);
}

static void transactions(subject *s)
{
    int64_t balances[ACCOUNTS] = {};
    uint64_t count = s->e->transfer != NULL ? worker_scaled(50000) : 0;
    kv_slice value;
    s->settings.transactions = true;
    create(s, ACCOUNTS, sizeof *balances);
    for (uint64_t n = 0; n < ACCOUNTS; n++)
        MUST(s->e->put(s->session, key_of(s, n), (kv_slice){balances, s->len}));
    worker_lap("", 0);
    for (uint64_t i = 0; i < count; i++) {
        engine_transfer t = {.changes = {-1, 1}};
        uint64_t from = draw(s, ACCOUNTS), to = (from + 1 + draw(s, ACCOUNTS - 1)) % ACCOUNTS;
        record_key(t.keys[0], from);
        record_key(t.keys[1], to);
        MUST(s->e->transfer(s->session, &t));
        balances[from]--;
        balances[to]++;
    }
    worker_lap("transfer between 2 keys", count);
    for (uint64_t n = 0; n < ACCOUNTS; n++) {
        MUST(s->e->get(s->session, key_of(s, n), &value));
        REQUIRE(worker_same(value, (kv_slice){&balances[n], s->len}));
    }
}

/** Deletes every other run of RANGE records. */
static void ranges(subject *s)
{
    const shuffle order = shuffle_make(worker_scaled(5000), 0);
    create(s, order.count * 2 * RANGE, 100);
    write_all(s, "", 1, 1000, true);
    for (uint64_t i = 0; i < order.count; i++)
        erase_range(s, shuffle_at(&order, i) * 2 * RANGE);
    worker_lap("range delete of 20 keys", order.count);
    for (uint64_t i = 0; i < order.count; i++) {
        uint64_t first = shuffle_at(&order, i) * 2 * RANGE;
        MUST(s->e->seek(s->session, key_of(s, first)));
        for (uint64_t n = RANGE; n < 2 * RANGE; n++)
            expect(s, s->e->next, first + n);
    }
    worker_lap("scan of 20 behind such a range", order.count);
}

static void queues(subject *s)
{
    create(s, QUEUED, 100);
    write_all(s, "", 1, 1, true);
    queue(s, "put, seek to the start, delete", worker_scaled(3000), true);
    queue(s, "put, seek to the last head, delete", worker_scaled(30000), false);
}

static void small_sessions(subject *s)
{
    create(s, 1000, 100);
    write_all(s, "", 1, 1, false);
    close_store(s);
    sessions(s, "", 1);
    sessions(s, "open, get, close", worker_scaled(100));
    open_store(s, false);
}

/** The store is closed as soon as it is loaded, whatever background work is left. */
static void loaded_sessions(subject *s)
{
    const shuffle order = shuffle_make(worker_scaled(300000), 0);
    create(s, order.count, 100);
    for (uint64_t i = 0; i < s->count; i++) {
        uint64_t n = shuffle_at(&order, i);
        MUST(s->e->batch_put(s->session, key_of(s, n), value_of(s, n)));
        if (i % 1000 == 999 || i + 1 == s->count)
            MUST(s->e->batch_commit(s->session));
    }
    close_store(s);
    worker_lap("load and close, each", s->count);
    sessions(s, "first open, get, close", 1);
    sessions(s, "later open, get, close", 10);
    open_store(s, false);
}

bool store_rows_run(const engine_ops *engine, const char *group, const char *dir)
{
    static const struct {
        const char *name;
        void (*run)(subject *s);
    } groups[] = {{"basic", basic},         {"small", small},
                  {"large", large},         {"batches", batches},
                  {"4KB", kilobytes},       {"1MB", megabyte},
                  {"memory", in_memory},    {"synced", synced},
                  {"counters", counters},   {"transactions", transactions},
                  {"ranges", ranges},       {"queue", queues},
                  {"tiny", small_sessions}, {"loaded", loaded_sessions}};
    subject s = {.e = engine,
                 .settings = {.memory = MEMORY, .compressed = true, .default_codec = true}};
    snprintf(s.path, sizeof s.path, "%s/store", dir);
    for (size_t i = 0; i < sizeof groups / sizeof *groups; i++)
        if (strcmp(group, groups[i].name) == 0) {
            groups[i].run(&s);
            close_store(&s);
            return true;
        }
    return false;
}
