/*
 * A server whose worker processes share one store. Only one process can open a directory for
 * writing. So the parent runs a node, and each worker opens a client of it after fork().
 */
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "recipe.h"

#define WORKERS 3

/* A client needs no address: the node answers over its connection. It may end in any way. */
static void work(unsigned number, const char *node)
{
    kv_options o = recipe_node(NULL, &node);
    kv *db;

    o.flags = KV_CLIENT;
    o.memory = 4 << 20;
    MUST(kv_open(NULL, &o, &db));
    MUST(kv_put(db, &number, sizeof number, "was here", 8, NULL, NULL));
    MUST(kv_close(db));
}

int main(void)
{
    const char *node = recipe_address();
    kv_options o = recipe_node(node, NULL);
    kv_policy alone = KV_POLICY_INIT;
    int status;
    kv *db;

    recipe_begin();
    alone.n = 1; /* otherwise the first request would wait for two more nodes */
    o.policy = &alone;
    MUST(kv_open("data", &o, &db));
    for (unsigned i = 0; i < WORKERS; i++) {
        pid_t worker = fork();

        EXPECT(worker >= 0);
        if (worker == 0) {
            work(i, node); /* db is the parent's: here its calls fail with KV_EFORK */
            _exit(0);
        }
    }
    for (unsigned i = 0; i < WORKERS; i++)
        EXPECT(wait(&status) > 0 && status == 0);
    for (unsigned i = 0; i < WORKERS; i++)
        MUST(kv_get(db, &i, sizeof i, NULL, NULL));
    printf("the node has the writes of %d workers\n", WORKERS);
    MUST(kv_close(db));
    return 0;
}
