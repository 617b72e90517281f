/*
 * A cluster node as a process of its own, with today's library; see node_program.h.
 */
#include "api/calls/open.h"
#include "api/placed/placed.h"
#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/replica/stored/key.h"
#include "integration/processes/node_program.h"
#include "system/os/env.h"

#define DEFAULT_WORKERS 2

/** The machine's clock with a shifted wall time. */
typedef struct shifted_clock {
    kvi_os_clock base;
    int64_t shift_ms;
} shifted_clock;

/** The environment of a store whose clock is wrong. */
typedef struct shifted_env {
    kvi_mem mem;
    kvi_os_fs_posix files;
    kvi_os_executor *exec;
    shifted_clock clock;
    kvi_os_env env;
} shifted_env;

static shifted_env shifted;

static uint64_t shifted_mono(kvi_os_clock *c)
{
    (void)c;
    return kvi_os_mono_ns(kvi_os_clock_real());
}

static int64_t shifted_wall(kvi_os_clock *c)
{
    return kvi_os_wall_ms(kvi_os_clock_real()) + ((shifted_clock *)c)->shift_ms;
}

static int open_shifted(const procs_setup *setup, const char *path, const kv_options *o, kv **out)
{
    kvi_api_open_env under = {.env = &shifted.env};
    int err;

    kvi_mem_init(&shifted.mem, NULL);
    kvi_os_fs_posix_init(&shifted.files, &shifted.mem);
    err = kvi_os_pool_new(&shifted.mem, DEFAULT_WORKERS, &shifted.exec);
    if (err)
        return err;
    shifted.clock =
        (shifted_clock){{shifted_mono, shifted_wall, NULL, NULL}, setup->clock_shift_ms};
    shifted.env = (kvi_os_env){.mem = &shifted.mem,
                               .fs = &shifted.files.base,
                               .clock = &shifted.clock.base,
                               .exec = shifted.exec,
                               .rand = kvi_os_rand_real(),
                               .log = o->log};
    return kvi_api_open_over(path, o, &under, out);
}

static int open_store(const procs_setup *setup, const char *path, kv_options *o, kv **out)
{
    if (setup->salvage)
        o->flags |= KV_SALVAGE;
    if (setup->table_format_1)
        o->flags |= KV_TABLE_FORMAT_1;
    return setup->clock_shift_ms != 0 ? open_shifted(setup, path, o, out) : kv_open(path, o, out);
}

static void closed(void)
{
    if (shifted.exec)
        kvi_os_pool_free(shifted.exec);
}

typedef struct inspection {
    kvi_api_owner_call call;
    const procs_request *request;
    procs_answer *answer;
} inspection;

static int count_stored(kvi_node *n, kvi_lsm *lsm, kvi_slice key, uint32_t *count)
{
    const kvi_mem *mem = n->replication->replica.mem;
    kvi_buf physical, bytes;
    kvi_object o;
    int err;

    kvi_buf_init(&physical, mem);
    kvi_buf_init(&bytes, mem);
    kvi_object_init(&o, mem);
    err =
        kvi_key_data(&physical, KVI_RING_SPACE_DEFAULT, kvi_ring_token(n->cluster.ring, key), key);
    if (!err)
        err = kvi_storage_get(lsm, kvi_buf_slice(&physical), false, &bytes);
    if (!err)
        err = kvi_object_decode(&o, kvi_buf_slice(&bytes));
    *count = err ? 0 : kvi_object_values(&o, 0);
    kvi_object_deinit(&o);
    kvi_buf_deinit(&bytes);
    kvi_buf_deinit(&physical);
    return err;
}

static void inspect_node(kvi_post *post, kvi_node *n)
{
    inspection *i = KVI_CONTAINER_OF(post, inspection, call.post);
    const procs_request *q = i->request;
    kvi_sweep *sweep = &n->replication->gc.sweep;

    if (q->call == PROCS_SWEEP) {
        if (!sweep->held)
            sweep->held_ns = n->cluster.now_ns - KVI_SWEEP_HELD_NS;
        sweep->poll_ns = n->cluster.now_ns;
        n->replication->trees.balance_ns = n->cluster.now_ns; /* verification has begun by then */
        kvi_timers_invalidate(&n->cluster);
    }
    i->answer->err =
        count_stored(n, i->call.store->lsm, kvi_slice_of(q->key, q->key_len), &i->answer->u.stored);
    kvi_api_owner_call_end(&i->call);
}

static void inspect(kv *db, const procs_request *q, procs_answer *a)
{
    inspection i = {.request = q, .answer = a};

    kvi_api_owner_call_run(db->store, &i.call, inspect_node);
}

int main(void)
{
    static const procs_node_kind kind = {open_store, closed, inspect};

    return procs_node_main(&kind);
}
