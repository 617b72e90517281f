/*
 * lib/cluster/identity/directory.c: a directory keeps the node identity that was created in it, and
 * a copy of the directory gets a new one.
 */
#include "cluster/identity/directory.h"
#include "cluster/storage/traits.h"
#include "support/nodes.h"
#include "system/base/bytes.h"

typedef struct home {
    nodes *n;
    machine *m;
    kvi_node_identity id; /* the identity that is stored in the directory */
} home;

/* Forms a cluster of this many nodes, closes node 0, and reopens only its engine. */
static home begin(unsigned members)
{
    nodes *n = nodes_form(members);
    home h = {n, &n->m[0], n->m[0].identity};

    nodes_close(n, 0);
    nodes_open_engine(h.m);
    return h;
}

static void end(home *h)
{
    nodes_close_engine(h->m);
    nodes_end(h->n);
}

typedef struct flushing {
    kvi_lsm_waiter waiter;
    int err; /* KVI_PENDING: the flush is in progress */
} flushing;

static void flushed(kvi_lsm_waiter *waiter, int err)
{
    KVI_CONTAINER_OF(waiter, flushing, waiter)->err = err;
}

/* Flushes the memtables, because a checkpoint contains only tables. */
static void flush(home *h)
{
    flushing f = {.waiter = {.wake = flushed}};

    kvi_list_init(&f.waiter.link);
    f.err = KVI_PENDING;
    if (kvi_lsm_flush(h->m->lsm, &f.waiter) == KV_OK)
        return;
    while (f.err == KVI_PENDING)
        (void)kvi_sim_exec_run_all(&h->m->env.exec, 100);
    OK(f.err);
}

/* Makes a checkpoint at path, closes the engine, and reopens it there. */
static void go_to_copy(home *h, const char *path)
{
    kvi_lsm_options o = {
        .env = &h->m->env.os,
        .budget = &h->m->budget,
        .path = path,
        .layout = KV_PLACED,
        .placed = &kvi_storage_traits,
        .log = true,
        .compression = KV_COMPRESS_NONE,
        .shape = nodes_shape,
    };
    bool created;

    flush(h);
    OK(kvi_lsm_checkpoint(h->m->lsm, path));
    nodes_close_engine(h->m);
    OK(kvi_lsm_open(&o, &h->m->lsm, &created));
    cr_assert(!created);
}

static kvi_directory next(home *h, const char *address, bool restored)
{
    const kvi_directory_options ask = {.address = address, .restored = restored};
    uint8_t bytes[KVI_RECORD_DIRECTORY_LEN], identity[KVI_RECORD_IDENTITY_LEN];
    uint8_t place[KVI_RECORD_BIRTH_MARK_LEN];
    kvi_directory o;

    OK(kvi_identity_next(h->m->lsm, &h->m->env.os, &h->id));
    OK(kvi_directory_check(h->m->lsm, &h->m->env.os, &ask, &h->id, &o));
    kvi_directory_encode(&o, bytes);
    kvi_identity_encode(&h->id, identity);
    kvi_directory_encode_birth_mark(&o, place);
    nodes_put_record(h->m, KVI_RECORD_DIRECTORY, bytes, sizeof bytes);
    nodes_put_record(h->m, KVI_RECORD_BIRTH_MARK, place, sizeof place);
    nodes_put_record(h->m, KVI_RECORD_IDENTITY, identity, sizeof identity);
    return o;
}

Test(identity_directory, directory_keeps_its_identity)
{
    home h = begin(3);
    uint64_t node = h.id.node_id;
    kvi_directory o;

    for (unsigned i = 0; i < 3; i++) {
        o = next(&h, "m0", false);
        cr_assert(h.id.node_id == node && o.copy == 0 && o.former == 0);
    }
    end(&h);
}

Test(identity_directory, a_checkpoint_is_a_new_node_that_remembers_the_old_one)
{
    home h = begin(3);
    uint64_t node = h.id.node_id, other;
    kvi_directory o;

    go_to_copy(&h, "copy");
    o = next(&h, NULL, false);
    cr_assert(h.id.node_id == node && o.copy == 0, "to look into it decides nothing");
    o = next(&h, "m0", false);
    other = h.id.node_id;
    cr_assert_neq(other, node);
    cr_assert(o.former == node && o.copy == kvi_lsm_copy(h.m->lsm) && o.copy != 0);
    o = next(&h, "m0", false);
    cr_assert(h.id.node_id == other && o.former == node, "the same new one, until it is let in");
    o = next(&h, "m0", true);
    cr_assert(h.id.node_id == node && o.former == 0, "where nobody is left who could let it in");
    o = next(&h, "m0", false);
    cr_assert_eq(h.id.node_id, node);
    end(&h);
}

Test(identity_directory, a_copy_of_a_copy_is_another_node)
{
    home h = begin(3);
    uint64_t node = h.id.node_id, first;
    kvi_directory o;

    go_to_copy(&h, "copy");
    (void)next(&h, "m0", false);
    first = h.id.node_id;
    go_to_copy(&h, "another");
    o = next(&h, "m0", false);
    cr_assert(h.id.node_id != first && h.id.node_id != node && o.former == node);
    end(&h);
}

/* Stores a ring document in which the node is a member with this weight, or waits for the wanted
 * one. */
static void let_in(const home *h, uint16_t weight, uint16_t wanted)
{
    const kvi_ring_member member = {h->id.node_id, weight, "", "m9", wanted, false, false};
    kvi_ring *next;
    kvi_buf bytes;

    kvi_buf_init(&bytes, &h->n->mem);
    OK(kvi_ring_join(h->n->m[1].node->cluster.ring, &member, &next));
    OK(kvi_ring_encode(next, &bytes));
    nodes_put_record(h->m, KVI_RECORD_RING, bytes.data, bytes.len);
    kvi_buf_deinit(&bytes);
    kvi_ring_free(next);
}

/* The copy may have to tell the voters again which node it was, until it has weight. */
Test(identity_directory, a_copy_remembers_the_old_node_until_it_has_weight)
{
    home h = begin(3);
    uint64_t node = h.id.node_id, other;
    kvi_directory o;

    go_to_copy(&h, "copy");
    (void)next(&h, "m9", false);
    other = h.id.node_id;
    let_in(&h, 0, 100);
    for (unsigned i = 0; i < 2; i++) {
        o = next(&h, "m9", false);
        cr_assert(h.id.node_id == other && o.former == node);
    }
    let_in(&h, 100, 0);
    o = next(&h, "m9", false);
    cr_assert(h.id.node_id == other && o.former == 0);
    end(&h);
}

Test(identity_directory, single_node_restored_at_its_address_keeps_its_identity)
{
    home h = begin(1);
    uint64_t node = h.id.node_id;
    kvi_directory o;

    go_to_copy(&h, "copy");
    o = next(&h, "m0", false);
    cr_assert(h.id.node_id == node && o.former == 0 && o.unchecked);
    cr_assert_not(o.needs_new_uuid, "it was restored at its address");
    end(&h);
}

/* The original may still be in use at its own address. */
Test(identity_directory, copy_of_a_single_node_is_another_cluster)
{
    home h = begin(1);
    uint64_t node = h.id.node_id;

    cr_assert_not(next(&h, "elsewhere", false).needs_new_uuid, "it has moved");
    go_to_copy(&h, "copy");
    cr_assert_not(next(&h, NULL, false).needs_new_uuid, "to look into it decides nothing");
    cr_assert(next(&h, "elsewhere", false).needs_new_uuid && h.id.node_id == node);
    cr_assert(next(&h, "elsewhere", false).needs_new_uuid, "its check has not ended");
    go_to_copy(&h, "another");
    cr_assert_not(next(&h, "anywhere", true).needs_new_uuid, "the original is gone");
    end(&h);
}

Test(identity_directory, a_member_may_be_at_any_address)
{
    home h = begin(2);
    uint64_t node = h.id.node_id;
    kvi_directory o = next(&h, "elsewhere", false);

    cr_assert(h.id.node_id == node && o.former == 0 && o.copy == 0 && o.birth_mark != 0);
    o = next(&h, "m0", false);
    cr_assert_eq(h.id.node_id, node);
    end(&h);
}

typedef struct names {
    char list[64][KVI_OS_NAME_MAX + 1];
    unsigned count;
} names;

static void take_name(void *user, const char *name)
{
    names *n = user;

    cr_assert_lt(n->count, 64);
    (void)snprintf(n->list[n->count++], sizeof n->list[0], "%s", name);
}

/* Replaces each file of the directory by a copy of it, as a user might do, and reopens the engine.
 * The copies have other birth times. */
static void copy_files(home *h)
{
    kvi_sim_fs *disk = h->m->env.fs;
    names n = {.count = 0};
    kvi_buf bytes;

    nodes_close_engine(h->m);
    kvi_buf_init(&bytes, &h->n->mem);
    OK(kvi_sim_fs_each_file(disk, "store", take_name, &n));
    for (unsigned i = 0; i < n.count; i++) {
        OK(kvi_sim_fs_file_bytes(disk, "store", n.list[i], &bytes));
        OK(kvi_sim_fs_put_file(disk, "store", n.list[i], bytes.data, bytes.len));
    }
    kvi_buf_deinit(&bytes);
    nodes_open_engine(h->m);
}

Test(identity_directory, copied_files_are_the_node_at_its_address_alone)
{
    home h = begin(2);
    uint64_t node = h.id.node_id, copy;
    kvi_directory o = next(&h, "m0", false);

    copy_files(&h);
    (void)next(&h, "m0", false);
    cr_assert_eq(h.id.node_id, node, "the disk was replaced");
    copy_files(&h);
    o = next(&h, "elsewhere", false);
    copy = h.id.node_id;
    cr_assert(copy != node && o.former == node && o.copy == 0);
    o = next(&h, "anywhere", false);
    cr_assert(h.id.node_id == copy && o.former == node, "the same new one");
    end(&h);
}

/* What the last ring document in a node's directory says about that node. */
enum { HAS_WEIGHT, IS_MISSED, WAITS_FOR_WEIGHT };

static kvi_ring *last_document(home *h, int says)
{
    const uint64_t heir = 77;
    const kvi_ring_member member = {.node_id = heir, .address = "m9", .zone = ""};
    kvi_ring *made[5] = {NULL};
    kvi_buf bytes;
    int count = says == HAS_WEIGHT ? 2 : says == IS_MISSED ? 4 : 5;

    kvi_buf_init(&bytes, &h->n->mem);
    OK(kvi_record_read(h->m->lsm, KVI_RECORD_RING, &bytes));
    OK(kvi_ring_decode(&h->n->mem, kvi_buf_slice(&bytes), &made[0]));
    kvi_buf_deinit(&bytes);
    OK(kvi_ring_serve(made[0], &made[1]));
    if (says != HAS_WEIGHT) {
        OK(kvi_ring_join(made[1], &member, &made[2]));
        OK(kvi_ring_replace_missed(made[2], h->id.node_id, heir, &made[3]));
    }
    if (says == WAITS_FOR_WEIGHT)
        OK(kvi_ring_end_missed(made[3], h->id.node_id, &made[4]));
    for (int i = 0; i < count - 1; i++)
        kvi_ring_free(made[i]);
    return made[count - 1];
}

Test(identity_directory, removed_node_returns_as_a_new_one)
{
    static const uint8_t gone[KVI_RECORD_REMOVED_LEN] = {KVI_RECORD_VERSION, 99};

    for (int says = HAS_WEIGHT; says <= WAITS_FOR_WEIGHT; says++) {
        home h = begin(2);
        uint64_t node = h.id.node_id;
        kvi_ring *ring = last_document(&h, says);
        kvi_buf bytes;

        kvi_buf_init(&bytes, &h.n->mem);
        OK(kvi_ring_encode(ring, &bytes));
        nodes_put_record(h.m, KVI_RECORD_RING, bytes.data, bytes.len);
        nodes_put_record(h.m, KVI_RECORD_REMOVED, gone, sizeof gone);
        (void)next(&h, "m0", false);
        cr_assert_neq(h.id.node_id, node, "document %d", says);
        kvi_buf_deinit(&bytes);
        kvi_ring_free(ring);
        end(&h);
    }
}

Test(identity_directory, a_malformed_record_is_corrupt)
{
    static const uint8_t bytes[KVI_RECORD_DIRECTORY_LEN] = {KVI_RECORD_VERSION + 1};
    const kvi_directory_options ask = {.address = "m0"};
    home h = begin(1);
    kvi_node_identity id = h.id;
    kvi_directory o = {.copy = 1, .former = 2, .birth_mark = 3};

    for (size_t len = sizeof bytes - 1; len <= sizeof bytes; len++) {
        nodes_put_record(h.m, KVI_RECORD_DIRECTORY, bytes, len);
        cr_assert_eq(kvi_directory_check(h.m->lsm, &h.m->env.os, &ask, &id, &o), KV_ECORRUPT);
    }
    cr_assert(id.node_id == h.id.node_id && o.copy == 1 && o.former == 2, "untouched");
    end(&h);
}
