/*
 * A program in ISO C that .ci/windows builds for two systems. Its runs share a store or a cluster.
 * N counts from 0. All files are in the working directory, and some have names that are not ASCII.
 *
 *   mixed_worker store N
 *       Checks the keys of the runs before number N. Then writes its own, and ends without closing
 *       the store. Half of them are then only in the log.
 *   mixed_worker node N ADDRESS ADDRESS ADDRESS
 *       Is node N of three, with TLS. Writes its keys to all replicas, and reads those of all nodes
 *       from all replicas. Then creates the file done-N, and serves until all nodes have done so.
 *       The last node is stepped.
 */
#include <kv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define STORE     "Spielst\xc3\xa4nde"
#define KEY_FILE  "schl\xc3\xbcssel"
#define NODES     3
#define KEYS      50
#define VALUE_MAX 20000

typedef struct entry {
    char key[32];
    unsigned char value[VALUE_MAX];
    size_t len;
} entry;

static kv *db;
static kv_op op = KV_OP_INIT;
static kv_result result = KV_RESULT_INIT;

static void require(bool holds, const char *what)
{
    if (!holds) {
        fprintf(stderr, "mixed_worker: %s has failed: %s\n", what, kv_error_detail());
        _Exit(1);
    }
}

static const entry *entry_of(int writer, int number)
{
    static entry e;

    (void)snprintf(e.key, sizeof e.key, "%d/%d", number, writer);
    e.len = 1 + (size_t)number * 7919 % VALUE_MAX;
    for (size_t i = 0; i < e.len; i++)
        e.value[i] = (unsigned char)(i + (size_t)(number * writer));
    return &e;
}

static int put(const entry *e)
{
    return kv_put(db, e->key, strlen(e->key), e->value, e->len, &op, &result);
}

static int get(const entry *e)
{
    return kv_get(db, e->key, strlen(e->key), &op, &result);
}

static void check_keys(int writer)
{
    for (int i = 0; i < KEYS; i++) {
        const entry *e = entry_of(writer, i);

        require(get(e) == KV_OK, "get");
        require(result.values->len == e->len && !memcmp(result.values->data, e->value, e->len),
                "the comparison of a value");
    }
}

static void continue_store(int self)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;

    require(kv_open(STORE, NULL, &db) == KV_OK, "open");
    for (int writer = 0; writer < self; writer++)
        check_keys(writer);
    require(kv_verify(db, &report) == KV_OK, "verify");
    for (int i = 0; i < KEYS; i++) {
        require(put(entry_of(self, i)) == KV_OK, "put");
        require(i != KEYS / 2 || kv_flush(db) == KV_OK, "flush");
    }
    _Exit(0);
}

static bool open_done(int node, const char *mode)
{
    char name[32];
    FILE *f;

    (void)snprintf(name, sizeof name, "done-%d", node);
    f = fopen(name, mode);
    return f && fclose(f) == 0;
}

/* Returns whether a request has failed because other nodes are still joining or writing. */
static bool is_too_early(int err)
{
    require(err != KV_EINVAL, "a request");
    return err != KV_OK;
}

/* The caller of the program limits the time of these loops. */
static void run_node(const char *dir, int self, char **addresses)
{
    const char *seed = addresses[0];
    kv_options o = KV_OPTIONS_INIT;

    o.listen = addresses[self];
    o.cluster_key_file = KEY_FILE;
    o.start = self == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = &seed;
    o.seed_count = self > 0;
    o.mode = self == NODES - 1 ? KV_STEPPED : KV_THREADED;
    require(kv_open(dir, &o, &db) == KV_OK, "open");
    op.w = KV_ALL;
    op.flags = KV_OVERWRITE;
    for (int i = 0; i < KEYS; i++)
        while (is_too_early(put(entry_of(self, i))) || result.acks < NODES)
            continue;
    op = (kv_op){.size = sizeof op, .r = KV_ALL};
    for (int writer = 0; writer < NODES; writer++) {
        while (is_too_early(get(entry_of(writer, KEYS - 1))))
            continue;
        check_keys(writer);
    }
    require(open_done(self, "w"), "the report");
    for (int node = 0; node < NODES; node++)
        while (!open_done(node, "r"))
            (void)(o.mode == KV_STEPPED ? kv_step(db, 0) : get(entry_of(self, 0)));
    kv_result_free(&result);
    require(kv_close(db) == KV_OK, "close");
}

int main(int argc, char **argv)
{
    if (argc == 3 && strcmp(argv[1], "store") == 0)
        continue_store(atoi(argv[2]));
    require(argc == 3 + NODES && strcmp(argv[1], "node") == 0, "the check of the arguments");
    run_node(argv[2], atoi(argv[2]), argv + 3);
    return 0;
}
