/*
 * A server whose worker processes share one store. Only one process can open a directory for
 * writing. So the parent runs the only node of a serializable cluster, and each worker opens a
 * client of it after fork(). The workers take the jobs of a queue in their order, each job once.
 */
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "recipe.h"
#include "transact.h"

#define WORKERS 3
#define JOBS    60

/** Moves the first job to the finished ones, and counts it. KV_ENOTFOUND: no job is left. */
static int take_job(kv *db, const kv_op *op, void *user)
{
    kv_range queue = KV_RANGE_INIT;
    kv_entry job = KV_ENTRY_INIT;
    kv_result count = KV_RESULT_INIT;
    kv_iter *iter = NULL;
    int err;

    (void)user;
    queue.prefix = (kv_slice){"job/", 4};
    queue.txn = op->txn;
    err = kv_iter_open(db, &queue, &iter);
    if (err == KV_OK)
        err = kv_iter_next(iter, &job);
    if (err == KV_OK)
        err = kv_add(db, "count", 5, 1, op, &count);
    if (err == KV_OK) {
        recipe_key done = recipe_key_of("done/%d", (int)count.sum);

        err = kv_put(db, done.text, done.len, job.key.data, job.key.len, op, NULL);
    }
    if (err == KV_OK)
        err = kv_delete(db, job.key.data, job.key.len, op, NULL);
    kv_iter_close(iter);
    kv_result_free(&count);
    return err;
}

/* A client needs no address: the node answers over its connection. It may end in any way. */
static void work(const char *node)
{
    kv_options o = recipe_node(NULL, &node);
    kv *db;
    int err;

    o.flags = KV_CLIENT;
    o.memory = 4 << 20;
    MUST(kv_open(NULL, &o, &db));
    do
        err = transact(db, take_job, NULL);
    while (err == KV_OK);
    EXPECT(err == KV_ENOTFOUND);
    MUST(kv_close(db));
}

static void expect_jobs_in_order(kv *db)
{
    kv_result r = KV_RESULT_INIT;

    EXPECT(recipe_count_keys(db, "job/") == 0 && recipe_count_keys(db, "done/") == JOBS);
    for (int i = 1; i <= JOBS; i++) {
        recipe_key done = recipe_key_of("done/%d", i), job = recipe_key_of("job/%03d", i);

        MUST(kv_get(db, done.text, done.len, NULL, &r));
        EXPECT(r.values->len == job.len && memcmp(r.values->data, job.text, job.len) == 0);
    }
    kv_result_free(&r);
}

int main(void)
{
    const char *node = recipe_address();
    kv_options o = recipe_node(node, NULL);
    kv_policy alone = KV_POLICY_INIT;
    int status;
    kv *db;

    recipe_begin();
    alone.mode = KV_SERIALIZABLE;
    alone.n = 1; /* otherwise the first request would wait for two more nodes */
    o.policy = &alone;
    MUST(kv_open("data", &o, &db));
    for (int i = 1; i <= JOBS; i++) {
        recipe_key job = recipe_key_of("job/%03d", i);

        MUST(kv_put(db, job.text, job.len, "", 0, NULL, NULL));
    }
    for (unsigned i = 0; i < WORKERS; i++) {
        pid_t worker = fork();

        EXPECT(worker >= 0);
        if (worker == 0) {
            work(node); /* db is the parent's: here its calls fail with KV_EFORK */
            _exit(0);
        }
    }
    for (unsigned i = 0; i < WORKERS; i++)
        EXPECT(wait(&status) > 0 && status == 0);
    expect_jobs_in_order(db);
    printf("%d workers took %d jobs in their order\n", WORKERS, JOBS);
    MUST(kv_close(db));
    return 0;
}
