/*
 * Redis with a primary and two replicas. Each has an append-only file that is synced at every
 * write, or never. A put is a SET followed by a WAIT for one replica, which blocks the connection.
 * A get reads from the primary only, which is weaker than the reads of the other systems.
 *
 * Redis gives a weaker guarantee: WAIT reports the replicas that have received a write. Only
 * versions from 7.2 on can report whether these have synced it.
 *
 * To measure the loss of a node, three sentinels are started and the primary is killed. The
 * sentinels promote one of the replicas. A client with a broken connection asks all nodes which one
 * is the new primary.
 */
#include "cluster/system.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "cluster/client.h"
#include "cluster/process.h"
#include "system/base/base.h"

#define SERVE_LIMIT_NS (20 * KVI_SECOND_NS)
#define POLL_NS        (2 * (long)KVI_MS_NS)
#define ASK_MS         500
/* Time after which sentinels consider a primary dead; the default is 30 s. */
#define DOWN_AFTER_MS  1000
#define SENTINELS      3
#define TEXT_MAX       4200 /* a path and a few words */

typedef struct redis {
    unsigned ports[CLUSTER_NODES]; /* [0] is the port of the first primary */
    const char *dir;
    client_run run;
    client_protocol protocol;
} redis;

/* ---- the protocol ----------------------------------------------------------------------- */

static size_t put_head(char *out, unsigned words, const char *verb)
{
    return (size_t)sprintf(out, "*%u\r\n$%zu\r\n%s\r\n", words, strlen(verb), verb);
}

static size_t put_word(char *out, const void *word, size_t len)
{
    size_t n = (size_t)sprintf(out, "$%zu\r\n", len);
    memcpy(out + n, word, len);
    memcpy(out + n + len, "\r\n", 2);
    return n + len + 2;
}

static size_t redis_request(const client_group *g, unsigned char *buffer)
{
    char *out = (char *)buffer;
    size_t len = 0;
    unsigned char value[LOAD_VALUE_MAX];
    char key[RECORD_KEY_LEN];
    for (unsigned i = 0; i < g->count; i++) {
        record_key(key, g->numbers[i]);
        len += put_head(out + len, g->load->put ? 3 : 2, g->load->put ? "SET" : "GET");
        len += put_word(out + len, key, sizeof key);
        if (g->load->put) {
            record_value(value, g->load->value_size, g->load->seed, g->numbers[i]);
            len += put_word(out + len, value, g->load->value_size);
        }
    }
    if (g->load->put) {
        len += put_head(out + len, 3, "WAIT");
        len += put_word(out + len, "1", 1);
        len += put_word(out + len, "0", 1);
    }
    return len;
}

/** Returns the end of the first line of an answer, or NULL if it is incomplete. */
static const char *line_end(const char *in, size_t len)
{
    const char *end = memchr(in, '\n', len);
    return end == NULL ? NULL : end + 1;
}

static enum client_answer judge_put(const client_group *g, const char *in, size_t len,
                                    const char **error)
{
    const char *end = in + len;
    for (unsigned i = 0; i <= g->count; i++) {
        const char *next = line_end(in, (size_t)(end - in));
        bool last = i == g->count;
        if (next == NULL)
            return CLIENT_MORE;
        if (*in != (last ? ':' : '+') || (last && in[1] == '0'))
            *error = last ? "no replica has the record" : "SET was refused";
        in = next;
    }
    return *error == NULL ? CLIENT_WELL : CLIENT_BAD;
}

static enum client_answer judge_get(const client_group *g, const char *in, size_t len,
                                    const char **error)
{
    unsigned char scratch[LOAD_VALUE_MAX];
    const char *end = in + len;
    for (unsigned i = 0; i < g->count; i++) {
        const char *value = line_end(in, (size_t)(end - in));
        if (value == NULL)
            return CLIENT_MORE;
        long size = *in == '$' ? strtol(in + 1, NULL, 10) : -1;
        if (size < 0) {
            *error = *in == '$' ? "a record is missing" : "GET was refused";
            return CLIENT_BAD;
        }
        if (end - value < size + 2)
            return CLIENT_MORE;
        if (!record_is_value(value, (size_t)size, scratch, g->load->value_size, g->load->seed,
                             g->numbers[i]))
            *error = "a value is wrong";
        in = value + size + 2;
    }
    return *error == NULL ? CLIENT_WELL : CLIENT_BAD;
}

static enum client_answer redis_answer(const client_group *g, const unsigned char *in, size_t len,
                                       const char **error)
{
    const char *text = (const char *)in;
    return g->load->put ? judge_put(g, text, len, error) : judge_get(g, text, len, error);
}

/* ---- requests during setup -------------------------------------------------------------- */

static bool one_line(const char *answer, size_t len)
{
    return len > 1 && answer[len - 1] == '\n';
}

/** Returns whether there are two lines, the answers to a SET and a WAIT. */
static bool two_lines(const char *answer, size_t len)
{
    const char *first = memchr(answer, '\n', len);
    return first != NULL && answer[len - 1] == '\n' && first != answer + len - 1;
}

static bool is_primary(unsigned port)
{
    char answer[1024];
    return client_ask(port, "ROLE\r\n", 6, answer, sizeof answer, one_line, ASK_MS) > 0 &&
           strstr(answer, "\r\nmaster\r\n") != NULL;
}

/** Writes a first record. Returns the number of replicas that it has reached, or -1 if there is no
 *  answer. */
static int replicas_of(unsigned port)
{
    static const char text[] = "SET first 1\r\nWAIT 2 100\r\n";
    char answer[256];
    if (client_ask(port, text, sizeof text - 1, answer, sizeof answer, two_lines, ASK_MS) == 0 ||
        memcmp(answer, "+OK\r\n:", 6) != 0)
        return -1;
    return answer[6] - '0';
}

static int redis_connect(void *user, bool again)
{
    const redis *r = user;
    if (!again)
        return process_connect(r->ports[0]);
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        if (is_primary(r->ports[i]))
            return process_connect(r->ports[i]);
    return -1;
}

/* ---- the processes ---------------------------------------------------------------------- */

static bool start_node(cluster_system *s, unsigned i, bool disk)
{
    redis *r = s->state;
    char port[16], primary[32], dir[TEXT_MAX];
    snprintf(port, sizeof port, "%u", r->ports[i]);
    snprintf(primary, sizeof primary, "127.0.0.1 %u", r->ports[0]);
    snprintf(dir, sizeof dir, "%s/redis-%u", r->dir, i);
    const char *argv[40] = {"redis-server",
                            "--port",
                            port,
                            "--bind",
                            "127.0.0.1",
                            "--dir",
                            dir,
                            "--save",
                            "",
                            "--appendonly",
                            "yes",
                            "--appendfsync",
                            disk ? "always" : "no",
                            "--auto-aof-rewrite-percentage",
                            "0",
                            "--repl-diskless-sync-delay",
                            "0"};
    size_t n = 0;
    while (argv[n] != NULL)
        n++;
    if (i > 0) {
        argv[n++] = "--replicaof";
        argv[n++] = primary;
    }
    if (mkdir(dir, 0700) != 0) {
        fprintf(stderr, "kv_bench: cannot create %s\n", dir);
        return false;
    }
    s->pids[i] = process_start(argv, -1, true);
    return s->pids[i] > 0;
}

static bool wait_replicas(cluster_system *s, int wanted, uint64_t until)
{
    const redis *r = s->state;
    const struct timespec pause = {0, POLL_NS};
    while (replicas_of(r->ports[0]) < wanted) {
        if (clock_ns() > until) {
            fprintf(stderr, "kv_bench: redis does not serve\n");
            return false;
        }
        nanosleep(&pause, NULL);
    }
    return true;
}

unsigned cluster_redis_start(cluster_system *s, const char *dir, bool disk, unsigned nodes)
{
    redis *r = s->state;
    r->dir = dir;
    for (unsigned i = 0; i < nodes; i++)
        if ((r->ports[i] = process_port()) == 0)
            return 0;
    uint64_t begin = clock_ns();
    for (unsigned i = 0; i < nodes; i++)
        if (!start_node(s, i, disk))
            return 0;
    if (!wait_replicas(s, (int)nodes / 2, begin + SERVE_LIMIT_NS))
        return 0;
    s->serve_ns = clock_ns() - begin;
    return wait_replicas(s, (int)nodes - 1, begin + SERVE_LIMIT_NS) ? r->ports[0] : 0;
}

static bool redis_start(cluster_system *s, const char *dir, bool disk)
{
    return cluster_redis_start(s, dir, disk, CLUSTER_NODES) != 0;
}

static void redis_stop(cluster_system *s)
{
    const redis *r = s->state;
    for (unsigned i = 0; i < CLUSTER_PROCESSES_MAX; i++)
        process_kill(&s->pids[i]);
    for (unsigned i = 0; r->dir != NULL && i < CLUSTER_NODES; i++) {
        char path[TEXT_MAX];
        snprintf(path, sizeof path, "%s/redis-%u", r->dir, i);
        process_remove_tree(path);
        snprintf(path, sizeof path, "%s/sentinel-%u", r->dir, i);
        process_remove_tree(path);
    }
}

/* ---- sentinels -------------------------------------------------------------------------- */

static bool start_sentinel(cluster_system *s, unsigned i, unsigned port)
{
    const redis *r = s->state;
    char dir[TEXT_MAX], config[TEXT_MAX + 32];
    snprintf(dir, sizeof dir, "%s/sentinel-%u", r->dir, i);
    snprintf(config, sizeof config, "%s/sentinel.conf", dir);
    FILE *f = mkdir(dir, 0700) == 0 ? fopen(config, "we") : NULL;
    if (f == NULL) {
        fprintf(stderr, "kv_bench: cannot create %s\n", config);
        return false;
    }
    fprintf(f,
            "port %u\nbind 127.0.0.1\ndir \"%s\"\nsentinel monitor all 127.0.0.1 %u 2\n"
            "sentinel down-after-milliseconds all %d\nsentinel failover-timeout all 10000\n",
            port, dir, r->ports[0], DOWN_AFTER_MS);
    fclose(f);
    const char *const argv[] = {"redis-server", config, "--sentinel", NULL};
    s->pids[CLUSTER_NODES + i] = process_start(argv, -1, true);
    return s->pids[CLUSTER_NODES + i] > 0;
}

/** Returns whether this sentinel knows the other two and both replicas. */
static bool sentinel_ready(unsigned port)
{
    static const char ask[] = "SENTINEL MASTER all\r\n";
    char answer[4096];
    size_t len = client_ask(port, ask, sizeof ask - 1, answer, sizeof answer, one_line, ASK_MS);
    return len > 0 && strstr(answer, "num-slaves\r\n$1\r\n2\r\n") != NULL &&
           strstr(answer, "num-other-sentinels\r\n$1\r\n2\r\n") != NULL;
}

/** Starts the sentinels, before a load during which the primary is killed. */
static bool redis_watch(cluster_system *s)
{
    unsigned ports[SENTINELS];
    const struct timespec pause = {0, POLL_NS * 10};
    for (unsigned i = 0; i < SENTINELS; i++)
        if ((ports[i] = process_port()) == 0 || !start_sentinel(s, i, ports[i]))
            return false;
    uint64_t until = clock_ns() + SERVE_LIMIT_NS;
    for (unsigned i = 0; i < SENTINELS; i++)
        while (!sentinel_ready(ports[i])) {
            if (clock_ns() > until) {
                fprintf(stderr, "kv_bench: the Redis sentinels do not find each other\n");
                return false;
            }
            nanosleep(&pause, NULL);
        }
    return true;
}

/* ---- loads ------------------------------------------------------------------------------ */

static void redis_client(void *user, const load *l, load_outcome *out)
{
    const redis *r = user;
    client_drive(&r->protocol, l, out);
}

static bool redis_begin(cluster_system *s, enum cluster_load_mode way, const load *l)
{
    redis *r = s->state;
    if (l->tolerates_failures && !redis_watch(s))
        return false;
    r->protocol = (client_protocol){.group = way == CLUSTER_WIDE ? CLIENT_GROUP_MAX : 1,
                                    .user = r,
                                    .connect = redis_connect,
                                    .request = redis_request,
                                    .answer = redis_answer};
    return client_begin(&r->run, redis_client, r, l);
}

static bool redis_end(cluster_system *s, load_outcome *out)
{
    redis *r = s->state;
    return client_end(&r->run, out);
}

static bool redis_wound(cluster_system *s)
{
    process_kill(&s->pids[0]);
    return true;
}

cluster_system *cluster_redis_new(void)
{
    static const cluster_system model = {
        .name = "redis",
        .note = "SET, then WAIT 1; AOF; gets at the primary alone",
        .start = redis_start,
        .begin = redis_begin,
        .end = redis_end,
        .wound = redis_wound,
        .stop = redis_stop,
    };
    if (!process_exists("redis-server"))
        return NULL;
    return cluster_system_make(&model, sizeof(redis));
}
