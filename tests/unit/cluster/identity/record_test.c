/*
 * The records that a node keeps about itself (identity/record.h): its identity, corrupt
 * records, and the copies that replace lost ones.
 */
#include "engine/lsm/engine.h"
#include "engine/manifest/file_names.h"
#include "support/nodes.h"
#include "system/base/bytes.h"

static nodes *begin(void)
{
    nodes *n = nodes_begin(1);

    nodes_open_engine(&n->m[0]);
    return n;
}

static void end(nodes *n)
{
    nodes_close_engine(&n->m[0]);
    nodes_end(n);
}

Test(identity_record, each_restart_is_a_new_session_of_the_same_node)
{
    nodes *n = begin();
    machine *m = &n->m[0];
    kvi_node_identity first, second;

    nodes_identify(m);
    first = m->identity;
    cr_assert(first.node_id != 0 && first.session_id != 0);
    cr_assert_eq(first.incarnation, 1);
    nodes_close_engine(m);
    nodes_open_engine(m);
    nodes_identify(m);
    second = m->identity;
    cr_assert_eq(second.node_id, first.node_id);
    cr_assert_neq(second.session_id, first.session_id);
    cr_assert_eq(second.incarnation, 2);
    OK(kvi_identity_next(m->lsm, &m->env.os, &second));
    cr_assert_eq(second.incarnation, 3);
    OK(kvi_identity_next(m->lsm, &m->env.os, &second));
    cr_assert_eq(second.incarnation, 3, "it is the caller who writes it");
    end(n);
}

static int next_of(machine *m, const uint8_t *bytes, size_t len)
{
    kvi_node_identity id;

    nodes_put_record(m, KVI_RECORD_IDENTITY, bytes, len);
    return kvi_identity_next(m->lsm, &m->env.os, &id);
}

Test(identity_record, a_malformed_identity_is_corrupt)
{
    const kvi_node_identity id = {5, 0, 7}, none = {0, 0, 7}, unborn = {5, 0, 0},
                            last = {5, 0, UINT32_MAX};
    uint8_t bytes[KVI_RECORD_IDENTITY_LEN + 1] = {0};
    nodes *n = begin();

    kvi_identity_encode(&id, bytes);
    cr_assert_eq(bytes[0], KVI_RECORD_VERSION);
    cr_assert_eq(bytes[1], 5, "little-endian");
    cr_assert_eq(bytes[9], 7);
    OK(next_of(&n->m[0], bytes, KVI_RECORD_IDENTITY_LEN));
    cr_assert_eq(next_of(&n->m[0], bytes, KVI_RECORD_IDENTITY_LEN - 1), KV_ECORRUPT);
    cr_assert_eq(next_of(&n->m[0], bytes, KVI_RECORD_IDENTITY_LEN + 1), KV_ECORRUPT);
    cr_assert_eq(next_of(&n->m[0], bytes, 0), KV_ECORRUPT);
    bytes[0]++;
    cr_assert_eq(next_of(&n->m[0], bytes, KVI_RECORD_IDENTITY_LEN), KV_ECORRUPT);
    kvi_identity_encode(&none, bytes);
    cr_assert_eq(next_of(&n->m[0], bytes, KVI_RECORD_IDENTITY_LEN), KV_ECORRUPT);
    kvi_identity_encode(&unborn, bytes);
    cr_assert_eq(next_of(&n->m[0], bytes, KVI_RECORD_IDENTITY_LEN), KV_ECORRUPT);
    kvi_identity_encode(&last, bytes);
    cr_assert_eq(next_of(&n->m[0], bytes, KVI_RECORD_IDENTITY_LEN), KV_ECORRUPT);
    end(n);
}

static int failing_fill(kvi_os_rand *r, void *buf, size_t len)
{
    (void)r;
    (void)buf;
    (void)len;
    return kvi_error_set(KV_EIO, "no chance today");
}

Test(identity_record, without_random_bytes_there_is_no_identity)
{
    kvi_os_rand rand = {failing_fill};
    kvi_node_identity id = {1, 2, 3};
    nodes *n = begin();
    kvi_os_env env = n->m[0].env.os;

    env.rand = &rand;
    cr_assert_eq(kvi_identity_next(n->m[0].lsm, &env, &id), KV_EIO);
    cr_assert_eq(id.incarnation, 3, "untouched");
    end(n);
}

Test(identity_record, reads_the_stored_records)
{
    static const uint8_t LONG[20000] = {1, 2, 3};
    nodes *n = begin();
    kvi_buf bytes;

    kvi_buf_init(&bytes, &n->mem);
    cr_assert_eq(kvi_record_read(n->m[0].lsm, KVI_RECORD_RING, &bytes), KV_ENOTFOUND);
    nodes_put_record(&n->m[0], KVI_RECORD_RING, LONG, sizeof LONG);
    OK(kvi_record_read(n->m[0].lsm, KVI_RECORD_RING, &bytes));
    cr_assert_eq(bytes.len, sizeof LONG);
    cr_assert_arr_eq(bytes.data, LONG, sizeof LONG);
    kvi_buf_deinit(&bytes);
    end(n);
}

/* Writes a record with these bytes, then opens a node. Returns the result of that. */
static int open_with(nodes *n, char letter, const void *bytes, size_t len)
{
    kvi_node_config config;
    kvi_node *node;
    int err;

    nodes_put_record(&n->m[0], letter, bytes, len);
    nodes_identify(&n->m[0]);
    config = nodes_config(n, 0);
    err = kvi_node_open(&config, &node);
    if (!err)
        kvi_node_close(node);
    return err;
}

Test(identity_record, a_node_does_not_open_with_corrupt_records)
{
    const uint8_t stamp_bound[9] = {KVI_RECORD_VERSION, 9}; /* a store of 0.5.0 may have one */
    nodes *n = begin();

    OK(open_with(n, KVI_RECORD_HLC, stamp_bound, sizeof stamp_bound));
    cr_assert_eq(open_with(n, KVI_RECORD_RING, "no ring", 7), KV_ECORRUPT);
    end(n);
}

Test(identity_record, a_node_does_not_open_on_the_ring_of_others)
{
    kvi_ring_params p = {.uuid = "another cluster",
                         .bits = 4,
                         .first = {77, 100, "", "elsewhere", 0, false, false},
                         .policy = {1, 1, 1, 0, 0, 0}};
    nodes *n = begin();
    kvi_ring *ring;
    kvi_buf bytes;

    OK(kvi_ring_create(&n->mem, &p, &ring));
    kvi_buf_init(&bytes, &n->mem);
    OK(kvi_ring_encode(ring, &bytes));
    cr_assert_eq(open_with(n, KVI_RECORD_RING, bytes.data, bytes.len), KV_ECORRUPT);
    kvi_buf_deinit(&bytes);
    kvi_ring_free(ring);
    end(n);
}

/* --- lost records ------------------------------------------------------------------------- */

static void never_woken(kvi_lsm_waiter *w, int result)
{
    (void)result;
    w->wake = NULL;
}

/* Flushes the memtables. Returns the number of the new table, which has everything written since
 * the last call. */
static uint64_t flush(machine *m)
{
    kvi_lsm_waiter waiter = {.wake = never_woken};
    const kvi_version *v;

    kvi_list_init(&waiter.link);
    while (kvi_lsm_flush(m->lsm, &waiter) != KV_OK)
        (void)kvi_sim_exec_run_all(&m->env.exec, SIZE_MAX);
    v = atomic_load(&m->lsm->view)->version;
    cr_assert_gt(v->level[0].count, 0);
    return v->level[0].files[0]->number;
}

static void put_copy(machine *m, char letter, kvi_slice value)
{
    uint8_t key[KVI_RECORD_COPY_KEY_LEN];
    kvi_lsm_op op = {KVI_KIND_PUT, {key, sizeof key}, value, 0};
    kvi_lsm_waiter waiter = {.wake = never_woken};
    kvi_lsm_write w = {.ops = &op, .count = 1, .waiter = &waiter};

    kvi_record_copy_key(letter, key);
    OK(kvi_lsm_write_ops(m->lsm, &w));
}

/* If all records have copies, an unreadable record without one does not exist. In a store of libkv
 * 0.1.0a, which has no copies, it may exist. */
Test(identity_record, record_without_a_copy_is_absent_if_all_others_have_one)
{
    nodes *n = begin();
    machine *m = &n->m[0];
    kvi_file_name name;
    kvi_buf bytes;

    kvi_buf_init(&bytes, &n->mem);
    nodes_put_record(m, KVI_RECORD_IDENTITY, "own", 3);
    nodes_put_record(m, KVI_RECORD_VOTE, "own", 3);
    kvi_file_name_table(name, flush(m));
    nodes_close_engine(m);
    OK(kvi_sim_fs_remove_file(m->env.fs, "store", name));
    nodes_open_engine(m);
    cr_assert_eq(kvi_record_read(m->lsm, KVI_RECORD_RING, &bytes), KV_ECORRUPT);
    put_copy(m, KVI_RECORD_IDENTITY, kvi_slice_of("copy", 4));
    OK(kvi_record_read(m->lsm, KVI_RECORD_IDENTITY, &bytes));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&bytes), kvi_slice_of("copy", 4)));
    cr_assert_eq(kvi_record_read(m->lsm, KVI_RECORD_RING, &bytes), KV_ENOTFOUND);
    cr_assert_eq(bytes.len, 0);
    kvi_buf_deinit(&bytes);
    end(n);
}

Test(identity_record, newer_copy_counts_if_a_salvage_left_an_older_record)
{
    nodes *n = begin();
    machine *m = &n->m[0];
    kvi_buf bytes;

    kvi_buf_init(&bytes, &n->mem);
    nodes_put_record(m, KVI_RECORD_RING, "older", 5);
    nodes_put_record(m, KVI_RECORD_HLC, "other", 5);
    put_copy(m, KVI_RECORD_RING, kvi_slice_of("newer", 5));
    OK(kvi_record_read(m->lsm, KVI_RECORD_RING, &bytes));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&bytes), kvi_slice_of("newer", 5)));
    nodes_put_record(m, KVI_RECORD_RING, "newest", 6);
    OK(kvi_record_read(m->lsm, KVI_RECORD_RING, &bytes));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&bytes), kvi_slice_of("newest", 6)));
    kvi_buf_deinit(&bytes);
    end(n);
}
