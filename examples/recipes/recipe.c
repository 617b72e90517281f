/*
 * The helpers of the recipes; see the header.
 */
#include "recipe.h"

#include <ftw.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define ADDRESSES_MAX 8
#define MEMBERS_MAX   8
#define PLAYERS       100
#define PATIENCE_MS   60000

char recipe_case[96];

static char directory[4096];
static pid_t owner;

void recipe_check(bool holds, const char *text, int line)
{
    if (holds)
        return;
    fprintf(stderr, "%sline %d: %s has failed; the last error: %s\n", recipe_case, line, text,
            kv_error_detail());
    exit(1);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *at)
{
    (void)status, (void)type, (void)at;
    return remove(path);
}

static void remove_directory(void)
{
    if (getpid() == owner)
        (void)nftw(directory, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

void recipe_begin(void)
{
    const char *top = getenv("TMPDIR");

    if (owner)
        return;
    (void)snprintf(directory, sizeof directory, "%s/kv-recipe.XXXXXX",
                   top && *top == '/' ? top : "/tmp");
    owner = getpid();
    EXPECT(mkdtemp(directory) && atexit(remove_directory) == 0 && chdir(directory) == 0);
}

/* The socket stays bound, but does not listen. SO_REUSEADDR lets a store bind the port as well. */
const char *recipe_address(void)
{
    static char addresses[ADDRESSES_MAX][32];
    static unsigned count;
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof at;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), yes = 1;

    EXPECT(fd >= 0 && count < ADDRESSES_MAX);
    EXPECT(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0);
    EXPECT(bind(fd, (struct sockaddr *)&at, size) == 0);
    EXPECT(getsockname(fd, (struct sockaddr *)&at, &size) == 0);
    (void)snprintf(addresses[count], sizeof addresses[count], "127.0.0.1:%u", ntohs(at.sin_port));
    return addresses[count++];
}

kv_options recipe_node(const char *address, const char *const *seed)
{
    kv_options o = KV_OPTIONS_INIT;

    o.listen = address;
    o.cluster_key = (kv_slice){"replace this by 32 random bytes!", 32};
    o.start = seed ? KV_JOIN : KV_CREATE;
    o.seeds = seed;
    o.seed_count = seed ? 1 : 0;
    o.timeout_ms = PATIENCE_MS;
    return o;
}

int64_t recipe_now_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * NS_PER_S + t.tv_nsec;
}

static bool is_complete(kv *db, size_t wanted)
{
    kv_ring_status ring = KV_RING_STATUS_INIT;
    kv_member members[MEMBERS_MAX];
    size_t count = MEMBERS_MAX;

    for (size_t i = 0; i < count; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    MUST(kv_members(db, members, &count));
    for (size_t i = 0; i < count && i < MEMBERS_MAX; i++)
        if (members[i].state != KV_MEMBER_ALIVE || members[i].hints > 0)
            return false;
    return count == wanted && kv_ring_progress(db, NULL, &ring) == KV_OK &&
           ring.stage == KV_RING_SETTLED;
}

void recipe_await_members(kv *db, size_t count)
{
    int64_t late_ns = recipe_now_ns() + PATIENCE_MS * NS_PER_MS;

    while (!is_complete(db, count)) {
        EXPECT(recipe_now_ns() < late_ns);
        (void)poll(NULL, 0, 50);
    }
}

recipe_key recipe_key_of(const char *format, ...)
{
    recipe_key key;
    va_list list;

    va_start(list, format);
    key.len = (size_t)vsnprintf(key.text, sizeof key.text, format, list);
    va_end(list);
    EXPECT(key.len < sizeof key.text);
    return key;
}

size_t recipe_count_keys(kv *db, const char *prefix)
{
    kv_range range = KV_RANGE_INIT;
    size_t count = 0;
    kv_iter *iter;
    int err;

    range.prefix = (kv_slice){prefix, strlen(prefix)};
    MUST(kv_iter_open(db, &range, &iter));
    while ((err = kv_iter_next(iter, NULL)) == KV_OK)
        count++;
    EXPECT(err == KV_ENOTFOUND);
    kv_iter_close(iter);
    return count;
}

void recipe_put_players(kv *db, const char *value)
{
    kv_op replace = KV_OP_INIT;

    replace.flags = KV_OVERWRITE;
    for (unsigned i = 0; i < PLAYERS; i++) {
        recipe_key key = recipe_key_of("player/%u", i);

        MUST(kv_put(db, key.text, key.len, value, strlen(value), &replace, NULL));
    }
}

void recipe_expect_players(kv *db, const char *value)
{
    kv_result r = KV_RESULT_INIT;

    for (unsigned i = 0; i < PLAYERS; i++) {
        recipe_key key = recipe_key_of("player/%u", i);

        MUST(kv_get(db, key.text, key.len, NULL, &r));
        EXPECT(r.values->len == strlen(value) && memcmp(r.values->data, value, r.values->len) == 0);
    }
    kv_result_free(&r);
}
