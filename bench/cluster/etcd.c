/*
 * etcd with three nodes and its default settings. Every put is synced by a majority. A get is
 * linearizable, which also requires a majority. Requests use the JSON gateway of the leader
 * (/v3/kv) over HTTP/1.1.
 *
 * To measure the loss of a node, the leader is killed. The client is then connected to another
 * node, before and after.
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
#define ASK_MS         3000
#define TEXT_MAX       4200
#define BASE64_MAX     ((LOAD_VALUE_MAX + 2) / 3 * 4 + 1)
#define BODY_MAX       (BASE64_MAX + 256)

typedef struct etcd {
    unsigned clients[CLUSTER_NODES], peers[CLUSTER_NODES]; /* port numbers */
    unsigned leader;                                       /* index of the node */
    unsigned attempts;                                     /* number of reconnects */
    /* The client does not connect to the leader. */
    bool spare;
    bool counts;             /* the load is a counter load … */
    uint64_t counter_number; /* … with this record */
    const char *dir;
    client_run run;
    client_protocol protocol;
} etcd;

/* ---- the protocol ----------------------------------------------------------------------- */

static size_t put_base64(char *out, const void *bytes, size_t len)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    const unsigned char *in = bytes;
    char *begin = out;
    for (size_t i = 0; i < len; i += 3) {
        unsigned left = len - i < 3 ? (unsigned)(len - i) : 3;
        unsigned word = (unsigned)in[i] << 16;
        word |= left > 1 ? (unsigned)in[i + 1] << 8 : 0;
        word |= left > 2 ? (unsigned)in[i + 2] : 0;
        *out++ = digits[word >> 18];
        *out++ = digits[word >> 12 & 63];
        *out++ = left > 1 ? digits[word >> 6 & 63] : '=';
        *out++ = left > 2 ? digits[word & 63] : '=';
    }
    *out = '\0';
    return (size_t)(out - begin);
}

static size_t post(char *out, const char *path, const char *body, size_t len)
{
    size_t head = (size_t)sprintf(out,
                                  "POST /v3/%s HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                                  "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n",
                                  path, len);
    memcpy(out + head, body, len);
    return head + len;
}

/** Returns the text after the first field of this name, or NULL. */
static const char *field_in(const void *in, size_t len, const char *name)
{
    const char *found = len > 0 ? memmem(in, len, name, strlen(name)) : NULL;
    return found == NULL ? NULL : found + strlen(name);
}

/** Returns the number in a field of an answer; 0: the answer is empty or has no such field. */
static unsigned long long number_in(const void *in, size_t len, const char *name)
{
    const char *field = field_in(in, len, name);
    return field == NULL ? 0 : strtoull(field, NULL, 10);
}

/** Adds 1 to the counter in the previous answer if its version is still the same; otherwise gets
 *  the new one. The digits of a counter are valid base64, so they are sent as they are. */
static size_t add_one(const client_group *g, const char *key, char *out)
{
    char body[BODY_MAX];
    unsigned long long version = number_in(g->previous, g->previous_len, "\"mod_revision\":\"");
    unsigned long long counter = number_in(g->previous, g->previous_len, "\"value\":\"");
    size_t len = (size_t)sprintf(
        body,
        "{\"compare\":[{\"key\":\"%s\",\"target\":\"MOD\",\"mod_revision\":\"%llu\"}],"
        "\"success\":[{\"request_put\":{\"key\":\"%s\",\"value\":\"%012llu\"}}],"
        "\"failure\":[{\"request_range\":{\"key\":\"%s\"}}]}",
        key, version, key, counter + 1, key);
    return post(out, "kv/txn", body, len);
}

static size_t request_of(const client_group *g, char *out)
{
    char body[BODY_MAX];
    char key[RECORD_KEY_LEN];
    unsigned char value[LOAD_VALUE_MAX];
    size_t len = (size_t)sprintf(body, "{\"key\":\"");
    record_key(key, g->numbers[0]);
    len += put_base64(body + len, key, sizeof key);
    if (g->previous_len > 0)
        return add_one(g, strrchr(body, '"') + 1, out);
    if (g->load->put && !g->load->counts) {
        record_value(value, g->load->value_size, g->load->seed, g->numbers[0]);
        len += (size_t)sprintf(body + len, "\",\"value\":\"");
        len += put_base64(body + len, value, g->load->value_size);
    }
    len += (size_t)sprintf(body + len, "\"}");
    return post(out, g->load->put && !g->load->counts ? "kv/put" : "kv/range", body, len);
}

static size_t etcd_request(const client_group *g, unsigned char *out)
{
    return request_of(g, (char *)out);
}

/** Returns whether an HTTP response is complete, by its length or its last chunk. */
static bool answer_complete(const char *in, size_t len)
{
    static const char last_chunk[] = "\r\n0\r\n\r\n";
    const char *end = memmem(in, len, "\r\n\r\n", 4);
    if (end == NULL)
        return false;
    size_t head = (size_t)(end - in) + 4;
    const char *field = memmem(in, head, "Content-Length: ", 16);
    if (field != NULL)
        return len - head >= strtoul(field + 16, NULL, 10);
    return len >= head + 5 && memcmp(in + len - 7, last_chunk, 7) == 0;
}

static bool is_value(const client_group *g, const char *in, size_t len)
{
    unsigned char value[LOAD_VALUE_MAX];
    char text[BASE64_MAX];
    record_value(value, g->load->value_size, g->load->seed, g->numbers[0]);
    size_t wanted = put_base64(text, value, g->load->value_size);
    const char *field = memmem(in, len, "\"value\":\"", 9);
    return field != NULL && (size_t)(in + len - field) > 9 + wanted &&
           memcmp(field + 9, text, wanted) == 0 && field[9 + wanted] == '"';
}

static enum client_answer etcd_answer(const client_group *g, const unsigned char *in, size_t len,
                                      const char **error)
{
    const char *text = (const char *)in;
    if (!answer_complete(text, len))
        return CLIENT_MORE;
    if (memcmp(text, "HTTP/1.1 200", 12) != 0)
        *error = "the answer is not 200";
    else if (!g->load->put && !is_value(g, text, len))
        *error = "a value is wrong or missing";
    else if (g->load->counts && field_in(text, len, "\"succeeded\":true") == NULL)
        return CLIENT_STEP;
    return *error == NULL ? CLIENT_WELL : CLIENT_BAD;
}

/* ---- requests during setup -------------------------------------------------------------- */

static bool ask(unsigned port, const char *path, const char *body, char *answer, size_t capacity)
{
    char request[512];
    size_t len = post(request, path, body, strlen(body));
    return client_ask(port, request, len, answer, capacity, answer_complete, ASK_MS) > 0 &&
           memcmp(answer, "HTTP/1.1 200", 12) == 0;
}

static bool is_leader(unsigned port)
{
    char answer[2048];
    if (!ask(port, "maintenance/status", "{}", answer, sizeof answer))
        return false;
    size_t len = strlen(answer);
    unsigned long long own = number_in(answer, len, "\"member_id\":\"");
    return own != 0 && own == number_in(answer, len, "\"leader\":\"");
}

static int etcd_connect(void *user, bool again)
{
    etcd *e = user;
    if (!e->spare)
        return process_connect(e->clients[e->leader]);
    if (again)
        e->attempts++;
    unsigned other = 1 + e->attempts % (CLUSTER_NODES - 1);
    return process_connect(e->clients[(e->leader + other) % CLUSTER_NODES]);
}

/* ---- the processes ---------------------------------------------------------------------- */

static bool start_node(cluster_system *s, unsigned i)
{
    etcd *e = s->state;
    char name[16], dir[TEXT_MAX], client[64], peer[64], all[256];
    snprintf(name, sizeof name, "n%u", i);
    snprintf(dir, sizeof dir, "%s/etcd-%u", e->dir, i);
    snprintf(client, sizeof client, "http://127.0.0.1:%u", e->clients[i]);
    snprintf(peer, sizeof peer, "http://127.0.0.1:%u", e->peers[i]);
    snprintf(all, sizeof all,
             "n0=http://127.0.0.1:%u,n1=http://127.0.0.1:%u,n2=http://127.0.0.1:%u", e->peers[0],
             e->peers[1], e->peers[2]);
    const char *const argv[] = {"etcd", "--name",
                                name,   "--data-dir",
                                dir,    "--listen-client-urls",
                                client, "--advertise-client-urls",
                                client, "--listen-peer-urls",
                                peer,   "--initial-advertise-peer-urls",
                                peer,   "--initial-cluster",
                                all,    "--initial-cluster-state",
                                "new",  NULL};
    s->pids[i] = process_start(argv, -1, true);
    return s->pids[i] > 0;
}

static bool find_leader(etcd *e)
{
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        if (is_leader(e->clients[i])) {
            e->leader = i;
            return true;
        }
    fprintf(stderr, "kv_bench: etcd has no leader\n");
    return false;
}

static bool etcd_start(cluster_system *s, const char *dir, bool disk)
{
    etcd *e = s->state;
    char answer[2048];
    const struct timespec pause = {0, POLL_NS};
    (void)disk; /* etcd always syncs */
    e->dir = dir;
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        if ((e->clients[i] = process_port()) == 0 || (e->peers[i] = process_port()) == 0)
            return false;
    uint64_t begin = clock_ns();
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        if (!start_node(s, i))
            return false;
    while (!ask(e->clients[0], "kv/put", "{\"key\":\"MQ==\",\"value\":\"MQ==\"}", answer,
                sizeof answer)) {
        if (clock_ns() - begin > SERVE_LIMIT_NS) {
            fprintf(stderr, "kv_bench: etcd does not serve\n");
            return false;
        }
        nanosleep(&pause, NULL);
    }
    s->serve_ns = clock_ns() - begin;
    return find_leader(e);
}

static void etcd_stop(cluster_system *s)
{
    const etcd *e = s->state;
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        process_kill(&s->pids[i]);
    for (unsigned i = 0; e->dir != NULL && i < CLUSTER_NODES; i++) {
        char path[TEXT_MAX];
        snprintf(path, sizeof path, "%s/etcd-%u", e->dir, i);
        process_remove_tree(path);
    }
}

/* ---- loads ------------------------------------------------------------------------------ */

static void etcd_client(void *user, const load *l, load_outcome *out)
{
    const etcd *e = user;
    client_drive(&e->protocol, l, out);
}

static bool etcd_begin(cluster_system *s, enum cluster_load_mode way, const load *l)
{
    etcd *e = s->state;
    (void)way;
    if (!find_leader(e))
        return false;
    e->spare = l->tolerates_failures;
    e->counts = l->counts;
    e->counter_number = l->base;
    e->protocol = (client_protocol){.group = 1,
                                    .user = e,
                                    .connect = etcd_connect,
                                    .request = etcd_request,
                                    .answer = etcd_answer};
    return client_begin(&e->run, etcd_client, e, l);
}

static bool read_counter(const etcd *e, load_outcome *out)
{
    char key[RECORD_KEY_LEN], body[256], answer[2048];
    size_t len = (size_t)sprintf(body, "{\"key\":\"");
    record_key(key, e->counter_number);
    len += put_base64(body + len, key, sizeof key);
    strcpy(body + len, "\"}");
    if (!ask(e->clients[e->leader], "kv/range", body, answer, sizeof answer)) {
        fprintf(stderr, "kv_bench: etcd does not return the counter\n");
        return false;
    }
    out->counter = number_in(answer, strlen(answer), "\"value\":\"");
    return true;
}

static bool etcd_end(cluster_system *s, load_outcome *out)
{
    etcd *e = s->state;
    return client_end(&e->run, out) && (!e->counts || read_counter(e, out));
}

static bool etcd_wound(cluster_system *s)
{
    const etcd *e = s->state;
    process_kill(&s->pids[e->leader]);
    return true;
}

cluster_system *cluster_etcd_new(void)
{
    static const cluster_system model = {
        .name = "etcd",
        .note = "JSON gateway at the leader; gets linearizable",
        .start = etcd_start,
        .begin = etcd_begin,
        .end = etcd_end,
        .wound = etcd_wound,
        .stop = etcd_stop,
    };
    if (!process_exists("etcd"))
        return NULL;
    return cluster_system_make(&model, sizeof(etcd));
}
