/*
 * The native module of the Node.js binding: what its files share.
 *
 * Only the JavaScript in src/ calls the module, which src/types.d.ts describes. It passes stores
 * and their objects as externals, and never uses one after it has closed or freed it.
 *
 * 1. A store belongs to the thread of one environment, the main thread or a worker. Only the calls
 *    that open and close it, or open a watch in a cluster, run on another one, in libuv's thread
 *    pool. JavaScript starts one of them at a time.
 * 2. Callbacks of requests run only in kv_step() or kv_close(), and never call JavaScript.
 * 3. A call of Node-API fails while its environment is being terminated. It then leaves a NULL
 *    napi_value, which later calls refuse. So most results need no check.
 * 4. All timers are libuv's, because the tests of a program may replace those of JavaScript.
 */
#ifndef KV_NODE_ADDON_H
#define KV_NODE_ADDON_H

#define NAPI_VERSION 8

#include <kv.h>
#include <node_api.h>
#include <pthread.h>
#include <uv.h>

#define SEEDS_MAX 64
#define NS_PER_MS 1000000u

/* The arguments of kv_open(). Their strings and keys point into buffers of JavaScript. */
typedef struct open_options {
    const char *path, *keyspace;
    kv_options store;
    kv_policy policy, cluster_policy;
    bool has_policy;
    uint32_t keyspace_flags; /* KV_MUST_EXIST or KV_MUST_CREATE, for a store without a directory */
    bool awaits_cluster;     /* the open is complete only when the store knows its cluster */
    kv_tls tls;
    const char *seeds[SEEDS_MAX];
    int log_level;
    char policy_conflict[512]; /* how the cluster's default policy differs; empty: it does not */
} open_options;

/* A batch, iterator, snapshot, transaction or watch. Its store frees it if JavaScript has not. */
typedef struct object {
    struct object *next, **link;
    kv_batch *batch;
    kv_iter *iter;
    kv_snap *snapshot;
    kv_txn *txn;
    kv_watch *watch;
} object;

typedef struct store {
    kv *db;    /* NULL unless the store is open */
    kv *space; /* the keyspace of all requests; may be db. NULL until the open is complete */
    object *objects;
    /* The event loop stays alive for both kinds of submitted requests. */
    uint32_t pending;  /* those that end by themselves */
    uint32_t watching; /* those that wait for an event */
    uv_poll_t poll;

    /* The other fields are private to store.c. */
    struct store *next, **link; /* the stores of this thread */
    pthread_mutex_t lock;       /* held while the store is opened or closed */
    napi_env env;
    napi_ref host; /* has the buffers of the options, and the functions onReady and onTick */
    napi_async_context context;
    napi_async_cleanup_hook_handle hook;
    napi_async_work work; /* NULL unless the thread pool works for the store */
    napi_deferred promise;
    uv_timer_t timer;     /* for the next step, or the next attempt to complete the open */
    uv_idle_t idle;       /* active while a step is due at once */
    uv_timer_t tick;      /* for onTick */
    uint64_t deadline_ns; /* of the wait for the cluster, by uv_hrtime() */
    unsigned handles;     /* those of poll, timer, idle and tick that libuv has not released */
    bool ending;          /* the environment or the process ends */
    int err;              /* result of the last work in the thread pool */
    char detail[1024];
    open_options options;
    kv_watch_options watch_options; /* of the watch that the thread pool opens */
    void *watch_key;                /* the bytes of its key */
    kv_watch *opened_watch;         /* until JavaScript gets it */
} store;

/* The bytes of a string, as UTF-8, or of a buffer, which is borrowed. */
typedef struct bytes {
    kv_slice slice;
    char *heap;
    char small[1024];
} bytes;

/* values.c. A value of another type counts as 0, false, NULL or empty. */
void addon_arguments(napi_env env, napi_callback_info info, size_t count, napi_value *out);
napi_value addon_field(napi_env env, napi_value parent, const char *name);
uint64_t addon_number(napi_env env, napi_value value); /* saturates, also for Infinity */
bool addon_flag(napi_env env, napi_value value);
void *addon_pointer(napi_env env, napi_value value);
kv_slice addon_buffer(napi_env env, napi_value value);
napi_value addon_copy(napi_env env, const void *data, size_t len);

/* Returns an array with a copy of each value. */
napi_value addon_copy_values(napi_env env, const kv_result *result);

/* Returns a code of libkv. undefined has no bytes. Deinitialize b also after a failure. */
int addon_bytes_init(bytes *b, napi_env env, napi_value value);
void addon_bytes_deinit(bytes *b);

/* Returns an Error. result, which may be NULL, adds the siblings or the acknowledgements. */
napi_value addon_error(napi_env env, int err, const char *detail, const kv_result *result);
/* Throws the error of the last call of libkv, unless err is KV_OK. Returns NULL. */
napi_value addon_throw(napi_env env, int err);
/* Like addon_throw(), after a call whose key or value may have been too long. */
napi_value addon_throw_for_key(napi_env env, int err, size_t key_len);

/* options.c. out must not move afterwards. */
void addon_read_options(napi_env env, napi_value from, open_options *out);

/* Converts the field `sync` of options. Without it, the default of libkv or of the store holds. */
uint8_t addon_durability(napi_env env, napi_value options);

/* keyspace.c. Sets s->space, and returns a code of libkv. */
int addon_choose_keyspace(store *s);

/* store.c. Calls onReady at kv_next_deadline(). That does not keep the event loop alive. */
void addon_schedule_step(store *s);

/* Returns a promise of the watch, because kv_watch_open() may wait for a cluster. */
napi_value addon_open_watch_in_pool(store *s, const kv_watch_options *options);

/* requests.c. Blocks until only watches have requests, and discards the outcomes. */
void addon_finish_requests(store *s);

/* objects.c. Blocks if a pending request may read a snapshot. */
void addon_free_objects(store *s);

/* Makes an object of the store. If it returns NULL, it has released what was made. */
napi_value addon_adopt(napi_env env, store *s, const object *made);

/* outcomes.c. What JavaScript wants of a result. src/native.js has the same numbers. */
enum { NOTHING, TEXT, BUFFER, PRESENCE, ENTRIES, KEYS, VERSION, CONTEXT, SUM, EVENT, FORMS };

/* Converts the result of a request. Returns false if *out is an error. */
bool addon_outcome(napi_env env, int err, const kv_result *result, unsigned form, napi_value *out);

/* The functions that the module exports. */
napi_value addon_open(napi_env env, napi_callback_info info);
napi_value addon_close(napi_env env, napi_callback_info info);
napi_value addon_submit(napi_env env, napi_callback_info info);
napi_value addon_step(napi_env env, napi_callback_info info);
napi_value addon_wait(napi_env env, napi_callback_info info);
napi_value addon_tick(napi_env env, napi_callback_info info);
napi_value addon_get_sync(napi_env env, napi_callback_info info);
napi_value addon_get_now(napi_env env, napi_callback_info info);
napi_value addon_snapshot(napi_env env, napi_callback_info info);
napi_value addon_iterator(napi_env env, napi_callback_info info);
napi_value addon_seek(napi_env env, napi_callback_info info);
napi_value addon_batch(napi_env env, napi_callback_info info);
napi_value addon_batch_add(napi_env env, napi_callback_info info);
napi_value addon_batch_clear(napi_env env, napi_callback_info info);
napi_value addon_transaction(napi_env env, napi_callback_info info);
napi_value addon_watch(napi_env env, napi_callback_info info);
napi_value addon_free(napi_env env, napi_callback_info info);

#endif
