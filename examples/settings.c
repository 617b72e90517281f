/*
 * Settings that follow the cluster. Each node keeps them in a plain struct, which costs nothing to
 * read. A watch changes the struct when a setting is put or deleted at any node.
 *
 * The keys share a hash tag, so a watch talks only to the replicas of that tag.
 *
 * Exit status: 0 if every node follows every change, otherwise 1.
 */
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "three_nodes.h"

#define PREFIX   "{settings}/"
#define TEXT_MAX 32

enum { MAP, GREETING, SETTINGS };
static const char *const KEYS[SETTINGS] = {PREFIX "map", PREFIX "greeting"};

struct settings {
    char text[SETTINGS][TEXT_MAX]; /* empty: not set */
};

/* --- one node's copy -------------------------------------------------------------------------- */

struct follower {
    kv *space;
    kv_watch *watch;
    struct settings draft;   /* only the callback uses it */
    struct settings current; /* under `lock` */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;

static void take_event(struct follower *f, const kv_result *event)
{
    if (event->event == KV_EVENT_CURRENT) { /* a round of changes is complete */
        pthread_mutex_lock(&lock);
        f->current = f->draft;
        pthread_cond_broadcast(&changed);
        pthread_mutex_unlock(&lock);
    }
    for (int i = 0; i < SETTINGS; i++) {
        if (event->key.len != strlen(KEYS[i]) ||
            memcmp(event->key.data, KEYS[i], event->key.len) != 0)
            continue;
        memset(f->draft.text[i], 0, TEXT_MAX);
        if (event->event == KV_EVENT_VALUE && event->values->len < TEXT_MAX)
            memcpy(f->draft.text[i], event->values->data, event->values->len);
    }
}

static int await_event(struct follower *f);

static void on_event(void *user, uint64_t ticket, int err, const kv_result *event)
{
    (void)ticket;
    if (err == KV_ECANCELED) /* the watch was closed */
        return;
    if (err) /* the node keeps its settings, and the watch catches up by itself */
        fprintf(stderr, "the settings may be out of date: %s\n", kv_error_detail());
    else
        take_event(user, event);
    if (err != KV_ENOENT && err != KV_ETOOBIG) /* these two end a watch */
        (void)await_event(user);
}

static int await_event(struct follower *f)
{
    kv_request request = KV_REQUEST_INIT;
    int err = KV_ECANCELED;

    request.call = KV_REQUEST_WATCH;
    pthread_mutex_lock(&lock); /* another thread may close the watch */
    request.watch = f->watch;
    if (f->watch)
        err = kv_submit(f->space, &request, on_event, f, NULL);
    pthread_mutex_unlock(&lock);
    return err;
}

static int follow(struct follower *f, kv *space)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    int err;

    o.flags = KV_WATCH_PREFIX;
    o.key = (kv_slice){PREFIX, strlen(PREFIX)};
    f->space = space;
    err = kv_watch_open(space, &o, &f->watch);
    return err ? err : await_event(f);
}

static void stop_following(struct follower *f)
{
    kv_watch *watch;

    pthread_mutex_lock(&lock);
    watch = f->watch;
    f->watch = NULL;
    pthread_mutex_unlock(&lock);
    kv_watch_close(watch);
}

/* --- changes ---------------------------------------------------------------------------------- */

static struct follower followers[NODES];

/** Returns 0 if a node does not have the setting within ten seconds. */
static int all_have(int setting, const char *text)
{
    const struct timespec end = {.tv_sec = time(NULL) + 10};
    int late = 0;

    pthread_mutex_lock(&lock);
    for (int i = 0; i < NODES; i++)
        while (!late && strcmp(followers[i].current.text[setting], text) != 0)
            late = pthread_cond_timedwait(&changed, &lock, &end);
    pthread_mutex_unlock(&lock);
    printf("%s: %s is \"%s\" at all nodes\n", late ? "WRONG" : "ok", KEYS[setting], text);
    return !late;
}

static int set(kv *space, int setting, const char *text)
{
    const char *key = KEYS[setting];

    return (*text ? kv_put(space, key, strlen(key), text, strlen(text), NULL, NULL)
                  : kv_delete(space, key, strlen(key), NULL, NULL)) == KV_OK;
}

int main(void)
{
    struct three_nodes n;
    int good;

    if (open_three_nodes(&n))
        return 1;
    good = set(n.space[0], MAP, "desert"); /* a watch begins with the keys that exist */
    for (int i = 0; i < NODES && good; i++)
        good = follow(&followers[i], n.space[i]) == KV_OK;
    good = good && all_have(MAP, "desert");
    good = good && set(n.space[1], GREETING, "welcome") && all_have(GREETING, "welcome");
    good = good && set(n.space[2], MAP, "island") && all_have(MAP, "island");
    good = good && set(n.space[0], GREETING, "") && all_have(GREETING, "");
    if (!good)
        fprintf(stderr, "%s\n", kv_error_detail());
    for (int i = 0; i < NODES; i++)
        stop_following(&followers[i]);
    return close_three_nodes(&n) || !good;
}
