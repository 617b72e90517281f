/*
 * A counter that many clients increase at the same time, in a strong keyspace. The additions that
 * wait at one node share a round of messages.
 *
 * Exit status: 0 if the counter has every increase exactly once, otherwise 1.
 */
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "three_nodes.h"

#define CLIENTS   6
#define INCREASES 50 /* by each client */

static const char KEY[] = "visitors";

struct client {
    pthread_t thread;
    kv *space;
    unsigned done, uncertain;
};

static void *run(void *arg)
{
    struct client *c = arg;

    for (int i = 0; i < INCREASES; i++) {
        /* After KV_EUNCERTAIN this may have happened or not, or may still happen. So a second
         * attempt could count twice. After any other error, nothing has changed. */
        int err = kv_add(c->space, KEY, strlen(KEY), 1, NULL, NULL);

        c->done += err == KV_OK;
        c->uncertain += err == KV_EUNCERTAIN;
    }
    return NULL;
}

int main(void)
{
    struct three_nodes n;
    struct client clients[CLIENTS] = {0};
    kv_result r = KV_RESULT_INIT;
    uint64_t count, done = 0, uncertain = 0;
    int failed;

    if (open_three_nodes(&n))
        return 1;
    for (int i = 0; i < CLIENTS; i++) {
        clients[i].space = n.space[i % NODES];
        if (pthread_create(&clients[i].thread, NULL, run, &clients[i]))
            return 1;
    }
    for (int i = 0; i < CLIENTS; i++) {
        pthread_join(clients[i].thread, NULL);
        done += clients[i].done;
        uncertain += clients[i].uncertain;
    }
    failed = kv_add(n.space[0], KEY, strlen(KEY), 0, NULL, &r) != KV_OK; /* a get has it as text */
    count = (uint64_t)r.sum;
    kv_result_free(&r);
    printf("%llu increases, %llu with an unknown outcome: the counter is %llu\n",
           (unsigned long long)done, (unsigned long long)uncertain, (unsigned long long)count);
    if (done == 0 || count < done || count > done + uncertain)
        failed = 1;
    return close_three_nodes(&n) || failed;
}
