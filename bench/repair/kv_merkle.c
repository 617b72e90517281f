/*
 * Measures how much the Merkle trees, which replicas use to compare their data, slow down writes.
 *
 *     kv_merkle [PUTS]
 *
 * A node of a cluster maintains trees, a placed store without a network does not, and otherwise the
 * write path is the same. Both are measured in turns, with new stores in $TMPDIR or /tmp. Each line
 * contains the processor time of a put in microseconds, without and with trees, and the ratio of
 * the rates. The last line contains the medians.
 */
#include <kv.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define ROUNDS    7
#define VALUE_LEN 100u

static void must(const char *what, int err)
{
    if (err == KV_OK)
        return;
    fprintf(stderr, "kv_merkle: %s: %s\n", what, kv_error_detail());
    exit(EXIT_FAILURE);
}

static double processor_us(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e6 + (double)t.tv_nsec / 1e3;
}

static void put_all(kv *db, unsigned long puts)
{
    char key[24], value[VALUE_LEN];

    memset(value, 'x', sizeof value);
    for (unsigned long i = 0; i < puts; i++) {
        int len = snprintf(key, sizeof key, "%016llx", i * 0x9e3779b97f4a7c15ull);

        must("kv_put", kv_put(db, key, (size_t)len, value, sizeof value, NULL, NULL));
    }
}

static void remove_store(const char *dir)
{
    char command[300];

    (void)snprintf(command, sizeof command, "rm -r '%s'", dir);
    if (system(command) != 0)
        fprintf(stderr, "kv_merkle: cannot remove %s\n", dir);
}

/** Returns the processor time of a put in microseconds. */
static double measure(bool trees, unsigned long puts)
{
    const char *tmp = getenv("TMPDIR");
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_loop *loop = NULL;
    char dir[256];
    double begin, end;
    kv *db;

    (void)snprintf(dir, sizeof dir, "%s/kv_merkle-XXXXXX", tmp ? tmp : "/tmp");
    if (!mkdtemp(dir)) {
        perror("kv_merkle: mkdtemp");
        exit(EXIT_FAILURE);
    }
    policy.n = 1;
    o.layout = KV_PLACED;
    o.mode = KV_STEPPED;
    o.workers = 1;
    o.durability = KV_OS;
    o.memory = (size_t)512 << 20;
    o.policy = &policy;
    if (trees) {
        must("kv_loop_new", kv_loop_new(NULL, &loop));
        must("kv_loop_transport", kv_loop_transport(loop, &transport));
        o.listen = "here";
        o.transport = &transport;
        o.start = KV_CREATE;
    }
    must("kv_open", kv_open(dir, &o, &db));
    begin = processor_us();
    put_all(db, puts);
    end = processor_us();
    must("kv_close", kv_close(db));
    kv_loop_free(loop);
    remove_store(dir);
    return (end - begin) / (double)puts;
}

static int by_size(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;

    return (x > y) - (x < y);
}

int main(int argc, char **argv)
{
    unsigned long puts = argc > 1 ? strtoul(argv[1], NULL, 10) : 300000;
    double without[ROUNDS], with[ROUNDS], ratio[ROUNDS];

    if (argc > 2 || puts == 0) {
        fprintf(stderr, "usage: kv_merkle [PUTS]\n");
        return EXIT_FAILURE;
    }
    printf("without\twith\tratio\n");
    for (int i = 0; i < ROUNDS; i++) {
        without[i] = measure(false, puts);
        with[i] = measure(true, puts);
        ratio[i] = without[i] / with[i];
        printf("%.2f\t%.2f\t%.2f\n", without[i], with[i], ratio[i]);
        (void)fflush(stdout);
    }
    qsort(without, ROUNDS, sizeof *without, by_size);
    qsort(with, ROUNDS, sizeof *with, by_size);
    qsort(ratio, ROUNDS, sizeof *ratio, by_size);
    printf("%.2f\t%.2f\t%.2f\n", without[ROUNDS / 2], with[ROUNDS / 2], ratio[ROUNDS / 2]);
    return EXIT_SUCCESS;
}
