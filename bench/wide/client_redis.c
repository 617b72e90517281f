/*
 * Redis through hiredis, with the servers of cluster/redis.c. Requests in flight are pipelined on
 * one connection, and their writes share one WAIT for a replica. A hash stands for a hash tag.
 * For scans in order, each member of a sorted set is a key and its value, so a scan is one command.
 */
#include "wide/client.h"

#if __has_include(<hiredis/hiredis.h>)

#include <hiredis/hiredis.h>

#include "cluster/system.h"

static cluster_system *servers;
static redisContext *connection;
static bool has_replicas;

static bool start(const char *dir, unsigned nodes, bool synced, uint8_t)
{
    if ((servers = cluster_redis_new()) == NULL)
        return false;
    unsigned port = cluster_redis_start(servers, dir, synced, nodes);
    REQUIRE(port != 0);
    connection = redisConnect("127.0.0.1", (int)port);
    REQUIRE(connection != NULL && connection->err == 0);
    has_replicas = nodes > 1;
    return true;
}

static void stop(void)
{
    redisFree(connection);
    servers->stop(servers);
    cluster_system_free(servers);
}

#define APPEND(...) REQUIRE(redisAppendCommand(connection, __VA_ARGS__) == REDIS_OK)

static redisReply *receive(int type)
{
    void *reply;
    REQUIRE(redisGetReply(connection, &reply) == REDIS_OK && ((redisReply *)reply)->type == type);
    return reply;
}

static kv_slice text_of(const redisReply *reply)
{
    return (kv_slice){reply->str, reply->len};
}

/** Waits for the replies to `count` writes, and until a replica has the writes. */
static void finish_writes(uint64_t count, int type)
{
    if (has_replicas)
        APPEND("WAIT 1 0");
    for (uint64_t i = 0; i < count; i++)
        freeReplyObject(receive(type));
    if (has_replicas)
        freeReplyObject(receive(REDIS_REPLY_INTEGER));
}

static void run(const requests *r)
{
    char key[RECORD_KEY_LEN];
    for (uint64_t from = 0, to; from < r->order.count; from = to) {
        to = from + r->in_flight < r->order.count ? from + r->in_flight : r->order.count;
        for (uint64_t i = from; i < to; i++) {
            kv_slice value = client_record(r, i, key);
            APPEND(r->put ? "SET %b %b" : "GET %b", key, sizeof key, value.data, value.len);
        }
        if (r->put)
            finish_writes(to - from, REDIS_REPLY_STATUS);
        for (uint64_t i = from; !r->put && i < to; i++) {
            redisReply *reply = receive(REDIS_REPLY_STRING);
            REQUIRE(worker_same(text_of(reply), client_record(r, i, key)));
            freeReplyObject(reply);
        }
    }
}

static void write_tag(uint64_t tag)
{
    char keys[CLIENT_TAG_KEYS][RECORD_KEY_LEN];
    const char *words[2 + 2 * CLIENT_TAG_KEYS] = {"HSET", (const char *)&tag};
    size_t lens[2 + 2 * CLIENT_TAG_KEYS] = {4, sizeof tag};
    size_t count = 2;
    for (uint64_t n = 0; n < CLIENT_TAG_KEYS; n++) {
        kv_slice value = client_tag_value(tag, n);
        record_key(keys[n], n);
        words[count] = keys[n];
        lens[count++] = RECORD_KEY_LEN;
        words[count] = value.data;
        lens[count++] = value.len;
    }
    REQUIRE(redisAppendCommandArgv(connection, (int)count, words, lens) == REDIS_OK);
    finish_writes(1, REDIS_REPLY_INTEGER);
}

static void scan_tag(uint64_t tag)
{
    uint64_t n;
    APPEND("HGETALL %b", &tag, sizeof tag);
    redisReply *all = receive(REDIS_REPLY_ARRAY);
    REQUIRE(all->elements == 2 * CLIENT_TAG_KEYS);
    for (size_t i = 0; i < all->elements; i += 2)
        REQUIRE(record_number(all->element[i]->str, all->element[i]->len, &n) &&
                worker_same(text_of(all->element[i + 1]), client_tag_value(tag, n)));
    freeReplyObject(all);
}

static void write_list(uint64_t count)
{
    char key[RECORD_KEY_LEN];
    for (uint64_t n = 0; n < count; n++) {
        kv_slice value = client_listed(n);
        record_key(key, n);
        APPEND("ZADD list 0 %b%b", key, sizeof key, value.data, value.len);
    }
    finish_writes(count, REDIS_REPLY_INTEGER);
}

static void scan_list(uint64_t first)
{
    char key[RECORD_KEY_LEN];
    record_key(key, first);
    APPEND("ZRANGEBYLEX list [%b + LIMIT 0 %u", key, sizeof key, CLIENT_SCAN_KEYS);
    redisReply *all = receive(REDIS_REPLY_ARRAY);
    REQUIRE(all->elements == CLIENT_SCAN_KEYS);
    for (size_t i = 0; i < all->elements; i++) {
        const redisReply *member = all->element[i];
        record_key(key, first + i);
        REQUIRE(member->len > sizeof key && memcmp(member->str, key, sizeof key) == 0 &&
                worker_same((kv_slice){member->str + sizeof key, member->len - sizeof key},
                            client_listed(first + i)));
    }
    freeReplyObject(all);
}

const client_ops client_redis = {start, stop, run, write_tag, scan_tag, write_list, scan_list};

#else

const client_ops client_redis = {};

#endif
