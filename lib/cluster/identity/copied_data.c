/*
 * Deletes the data that a copied directory must not keep, when its cluster has admitted it as a new
 * node (directory.h).
 *
 * 1. The node keeps all other data, and sends it to the owners (rebalance/orphans.h), because some
 *    acknowledged writes may exist only in this directory.
 * 2. The node must not keep partitions in which tombstones were collected since the copy was made
 *    (tombstones/gc.h). No other node remembers the keys that were deleted, so this node would
 *    bring them back. It therefore asks members for the tombstone generations of all partitions
 *    (copied_audit.h), and deletes each partition whose generation is lower here. If it becomes an
 *    owner of such a partition, it fetches the data from other nodes.
 * 3. In a keyspace with one replica, this directory may have the only copy that is left. So the
 *    node keeps even a stale partition, with two exceptions: the original node still runs
 *    (copied_original.c), or the original had handed the partition over to another owner. If the
 *    original was removed, the cluster has gone on without that data. Keeping the partition could
 *    bring back deleted keys, and deleting it could lose the only copy, so the node does not join.
 * 4. A partition is also deleted if no member that has its generation answers within
 *    KVI_COPIED_DATA_ASK_NS.
 * 5. All this happens before the node adopts the ring document, so a crash never leaves a member
 *    with data that it must not have.
 */
#include "cluster/identity/copied_audit.h"
#include "cluster/identity/identity.h"
#include "cluster/replica/stored/key.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

static void ask_member(void *user, const kvi_ring_member *member)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_GENERATIONS};
    kvi_identity *me = user;

    kvi_peers_send_urgent(me->local->peers, member->address, 0, &msg);
}

static uint64_t own_generation(void *user, const kvi_ring *ring, uint32_t range)
{
    const kvi_identity *me = user;

    return me->local->port->generation(me->local->user, ring, range);
}

/** Asks members for their tombstone generations. Returns false if there is nothing left to wait
 *  for. Until a member has answered, the requests start again with each newer ring document,
 *  because the members' addresses may have changed. */
static bool ask(kvi_identity *me, const kvi_ring *ring)
{
    const kvi_copied_audit_port port = {me, ask_member, own_generation, me->directory.former};
    uint64_t now = me->cluster->now_ns;

    if (me->copy.audit && !kvi_copied_audit_has_answers(me->copy.audit) &&
        kvi_ring_epoch(kvi_copied_audit_ring(me->copy.audit)) < kvi_ring_epoch(ring)) {
        kvi_copied_audit_free(me->copy.audit);
        me->copy.audit = NULL;
    }
    if (!me->copy.audit &&
        kvi_copied_audit_new(me->mem, ring, me->copy.ring, &port, &me->copy.audit))
        return true; /* out of memory; the next JOIN_ANSWER retries */
    if (me->copy.audit_until == 0)
        me->copy.audit_until = now + KVI_COPIED_DATA_ASK_NS;
    return now < me->copy.audit_until && kvi_copied_audit_ask(me->copy.audit);
}

/** Appends to `list` the tombstone generations of a partition and of the ranges that it was split
 *  from. To avoid repeats, a range is listed only in the call for its first partition, and only if
 *  its generation is above that of its parent. */
static int list_ranges(const kvi_identity *me, uint32_t partition, kvi_buf *list)
{
    uint64_t token = kvi_ring_first_token(me->cluster->ring, partition), last;
    uint32_t range = kvi_ring_range(me->cluster->ring, token);
    int err = KV_OK;

    while (!err && range != KVI_RING_NO_RANGE &&
           kvi_ring_range_tokens(me->cluster->ring, range, &last) == token) {
        uint32_t parent = kvi_ring_range_parent(me->cluster->ring, range);
        uint64_t generation =
            me->local->port->generation(me->local->user, me->cluster->ring, range);
        uint64_t epoch =
            me->local->port->generation_epoch(me->local->user, me->cluster->ring, range);
        uint8_t item[2 * KVI_WIRE_GENERATION_LEN];

        /* If the tombstone generation was raised before this node's last restart, the epoch of that
         * raise is unknown (0). Report an upper bound instead. */
        if (epoch == 0)
            epoch = me->opened_epoch ? me->opened_epoch : kvi_ring_epoch(me->cluster->ring);
        kvi_put_u32(item, range | KVI_COPIED_AUDIT_EPOCH);
        kvi_put_u64(item + 4, epoch);
        kvi_put_u32(item + KVI_WIRE_GENERATION_LEN, range);
        kvi_put_u64(item + KVI_WIRE_GENERATION_LEN + 4, generation);
        if (generation >
            (parent == KVI_RING_NO_RANGE
                 ? 0
                 : me->local->port->generation(me->local->user, me->cluster->ring, parent)))
            err = kvi_buf_append(list, item, sizeof item);
        range = parent;
    }
    return err;
}

static void answer(kvi_identity *me, uint64_t to)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_GENERATIONS, .u.generations = {.answer = true}};
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(me->cluster->ring);
    kvi_buf list;
    int err = KV_OK;

    kvi_buf_init(&list, me->mem);
    for (uint32_t p = 0; !err && p < partitions; p++)
        err = list_ranges(me, p, &list);
    msg.u.generations.list = kvi_buf_slice(&list);
    if (!err) /* after a failure, the other node asks again */
        kvi_local_send(me->local, to, &msg);
    kvi_buf_deinit(&list);
}

void kvi_copied_data_receive(kvi_identity *me, uint64_t from, const kvi_wire_generations *g)
{
    if (!g->answer) {
        if (me->cluster->ring && !kvi_local_is_out(me->local) &&
            kvi_ring_member_of(me->cluster->ring, from) &&
            !kvi_ring_is_lost(me->cluster->ring, from))
            answer(me, from);
        return;
    }
    if (me->copy.audit && !me->copy.deleting &&
        kvi_copied_audit_take(me->copy.audit, from, g->list))
        me->local->join.at = me->cluster->now_ns; /* JOIN again to get the ring document */
}

/* The kinds of keyspaces, as bits. */
enum { ONE_REPLICA = 1, MORE_REPLICAS = 2 };

typedef struct deletion_space {
    uint32_t id;
    uint8_t kind;
} deletion_space;

typedef struct deletion {
    kvi_identity *me;
    /* For each partition, the kinds of keyspaces whose data in that partition must be deleted. */
    uint8_t *stale;
    unsigned bits;
    deletion_space *spaces;
    uint32_t space_count, at;
    kvi_buf *bounds; /* the bounds of the ranges to delete, two for each */
    kvi_store_put *puts;
    uint32_t ranges;
    kvi_store_write write;
} deletion;

static void free_ranges(deletion *s)
{
    const kvi_mem *mem = s->me->mem;

    for (uint32_t i = 0; s->bounds && i < 2 * s->ranges; i++)
        kvi_buf_deinit(&s->bounds[i]);
    kvi_mem_free(mem, s->bounds);
    kvi_mem_free(mem, s->puts);
    s->bounds = NULL;
    s->puts = NULL;
    s->ranges = 0;
}

static void end(deletion *s, int err)
{
    kvi_identity *me = s->me;
    const kvi_mem *mem = me->mem;

    me->copy.deleting = false;
    me->copy.deleted = err == KV_OK;
    if (err)
        kvi_local_log(me->local, KV_LOG_ERROR, "copy-not-cleared",
                      kvi_log_text("error", kvi_error_name(err)));
    else
        me->local->join.at = me->cluster->now_ns; /* JOIN again to get the ring document */
    if (me->copy.deleted) {
        kvi_copied_audit_free(me->copy.audit);
        me->copy.audit = NULL;
    }
    me->local->port->recount(me->local->user);
    free_ranges(s);
    kvi_mem_free(mem, s->stale);
    kvi_mem_free(mem, s->spaces);
    kvi_mem_free(mem, s);
}

static int reserve(deletion *s, uint32_t ranges)
{
    const kvi_mem *mem = s->me->mem;

    s->bounds = kvi_mem_zalloc(mem, (size_t)2 * ranges, sizeof *s->bounds);
    s->puts = kvi_mem_zalloc(mem, ranges, sizeof *s->puts);
    if (!s->bounds || !s->puts)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to clear a copied store");
    s->ranges = ranges;
    for (uint32_t i = 0; i < 2 * ranges; i++)
        kvi_buf_init(&s->bounds[i], mem);
    return KV_OK;
}

static void put_range(deletion *s, uint32_t i)
{
    s->puts[i] = (kvi_store_put){.key = kvi_buf_slice(&s->bounds[(size_t)2 * i]),
                                 .value = kvi_buf_slice(&s->bounds[(size_t)2 * i + 1]),
                                 .remove = true};
}

/** Lists the key ranges to delete besides user data: the hints, Merkle trees and reports, which
 *  belong to the original node. The tombstone generations are kept. The commit log and data of a
 *  KV_SERIALIZABLE member are kept too, because they are valid at any member, and may be the last
 *  surviving copy. */
static int own_ranges(deletion *s)
{
    static const uint32_t bounds[] = {KVI_KEYSPACE_HINTS, KVI_KEYSPACE_GENERATIONS,
                                      KVI_KEYSPACE_GENERATIONS + 1, KVI_KEYSPACE_SERIAL};
    int err = reserve(s, 2);

    for (uint32_t i = 0; !err && i < 4; i++) {
        uint8_t prefix[KVI_KEYSPACE_PREFIX_MAX];

        err = kvi_buf_set(&s->bounds[i], prefix, kvi_keyspace_put_prefix(prefix, bounds[i]));
    }
    for (uint32_t i = 0; !err && i < 2; i++)
        put_range(s, i);
    return err;
}

/** Finds the next run of adjacent stale partitions, starting at *at. *first is the first of them,
 *  and *at becomes the one after the last. Returns false if there is none. */
static bool next_run(const deletion *s, uint8_t kind, uint32_t *at, uint32_t *first)
{
    uint32_t partitions = UINT32_C(1) << s->bits;

    while (*at < partitions && !(s->stale[*at] & kind))
        ++*at;
    *first = *at;
    while (*at < partitions && s->stale[*at] & kind)
        ++*at;
    return *first < *at;
}

static uint64_t first_token(const deletion *s, uint32_t partition)
{
    /* For the partition after the last one, the shift wraps to 0. */
    return s->bits == 0 ? 0 : (uint64_t)partition << (64 - s->bits);
}

static int data_ranges(deletion *s, deletion_space space)
{
    uint32_t first, runs = 0;
    int err;

    for (uint32_t at = 0; next_run(s, space.kind, &at, &first);)
        runs++;
    if (runs == 0)
        return KV_OK;
    err = reserve(s, runs);
    for (uint32_t at = 0, i = 0; !err && next_run(s, space.kind, &at, &first); i++) {
        err = kvi_key_range(&s->bounds[(size_t)2 * i], &s->bounds[(size_t)2 * i + 1], space.id,
                            first_token(s, first), kvi_slice_of(NULL, 0), first_token(s, at) - 1);
        if (!err)
            put_range(s, i);
    }
    return err;
}

static void delete_next(deletion *s);

static void written(kvi_store_write *w)
{
    deletion *s = KVI_CONTAINER_OF(w, deletion, write);

    free_ranges(s);
    if (w->err)
        end(s, w->err);
    else
        delete_next(s);
}

static void delete_next(deletion *s)
{
    int err = KV_OK;

    while (!err && s->ranges == 0 && s->at <= s->space_count) {
        err = s->at == 0 ? own_ranges(s) : data_ranges(s, s->spaces[s->at - 1]);
        s->at++;
    }
    if (err || s->ranges == 0) {
        end(s, err);
        return;
    }
    s->write =
        (kvi_store_write){.puts = s->puts, .count = s->ranges, .needed = true, .done = written};
    s->me->local->effects->ops->write(s->me->local->effects, &s->write);
}

static bool is_removed(const kvi_identity *me)
{
    const kvi_ring_member *former =
        kvi_ring_member_of(kvi_copied_audit_ring(me->copy.audit), me->directory.former);

    return !former || (former->lost && former->weight == 0);
}

/** Returns true if the original node has handed a partition's data over to another owner. If the
 *  original was replaced, declared lost or removed, only the ring document in the copied directory
 *  can show a handover. That document shows a handover if it has a plan that removes the original,
 *  and reads have already cut over to the new owners. */
static bool was_passed_on(const kvi_identity *me, uint32_t partition)
{
    const kvi_ring *ring = kvi_copied_audit_ring(me->copy.audit);
    const kvi_ring_member *former = kvi_ring_member_of(ring, me->directory.former);

    if (kvi_ring_is_turned(me->copy.ring) &&
        !kvi_ring_member_of(kvi_ring_target(me->copy.ring), me->directory.former))
        return true;
    return former && !former->missed && !former->lost &&
           kvi_ring_owner(ring, partition) != former->node_id;
}

/** Returns true if the partition has the same owner now as when the directory was copied. That
 *  owner must not be the node whose directory was copied, and must not be declared lost. If all
 *  this holds, the copied node had at most a surplus replica, left from a time when the replication
 *  factor was above 1. */
static bool has_same_other_owner(const kvi_identity *me, uint32_t partition)
{
    const kvi_ring *ring = kvi_copied_audit_ring(me->copy.audit), *then = me->copy.ring;
    uint64_t owner = kvi_ring_owner(ring, partition), token = kvi_ring_first_token(ring, partition);

    return owner != me->directory.former && !kvi_ring_is_lost(ring, owner) &&
           owner == kvi_ring_owner(then, kvi_ring_partition(then, token));
}

static uint32_t mark_stale(deletion *s, bool original_runs)
{
    uint32_t count = 0;

    for (uint32_t p = 0; p < UINT32_C(1) << s->bits; p++) {
        if (!kvi_copied_audit_is_stale(s->me->copy.audit, p))
            continue;
        s->stale[p] = MORE_REPLICAS;
        if (original_runs || was_passed_on(s->me, p) || has_same_other_owner(s->me, p))
            s->stale[p] |= ONE_REPLICA;
        count++;
    }
    return count;
}

/** If this directory may have the only copy of an outdated partition, checks whether any keyspace
 *  with only one replica has data here. Returns KV_OK if there is data or it cannot be read,
 *  KV_ENOTFOUND if there is none, and KVI_AGAIN while the search runs. */
static int find_only_copy(const kvi_identity *me, const kvi_ring *ring)
{
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(kvi_copied_audit_ring(me->copy.audit));

    for (uint32_t p = 0; p < partitions; p++)
        if (kvi_copied_audit_is_stale(me->copy.audit, p) && !was_passed_on(me, p) &&
            !has_same_other_owner(me, p))
            return me->local->port->find_data(me->local->user, ring, KVI_DATA_UNREPLICATED);
    return KV_ENOTFOUND;
}

static void stay_out(kvi_identity *me)
{
    if (kvi_local_is_out(me->local))
        return;
    kvi_status_set(&me->cluster->status, KVI_STATUS_OUT);
    me->local->join.at = UINT64_MAX;
    kvi_local_set_why(
        me->local,
        "the directory is of a removed node, and may have both deleted keys and the only copy of "
        "others: "
        "move it away, start the node empty, and declare the silent member at this address lost");
    kvi_local_log(me->local, KV_LOG_ERROR, "copy-stays-out", kvi_log_id("node", me->cluster->self),
                  kvi_log_text("step", me->local->why));
    me->local->port->cancel(me->local->user);
}

void kvi_copied_data_delete(kvi_identity *me, const kvi_ring *ring)
{
    const kvi_mem *mem = me->mem;
    uint32_t count, cleared;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);
    enum kvi_original_state original = KVI_ORIGINAL_GONE;
    deletion *s;
    int only_copy;

    KVI_ASSERT(!me->cluster->ring && !me->copy.deleted);
    if (me->copy.deleting || ask(me, ring))
        return;
    only_copy = find_only_copy(me, ring);
    if (only_copy == KVI_AGAIN)
        return;
    if (only_copy == KV_OK) {
        if (is_removed(me)) {
            stay_out(me);
            return;
        }
        original = kvi_copied_original_find(me, ring);
    }
    if (original == KVI_ORIGINAL_UNKNOWN)
        return;
    s = kvi_mem_zalloc(mem, 1, sizeof *s);
    if (!s)
        return; /* the next JOIN_ANSWER retries the deletion */
    me->copy.deleting = true;
    s->me = me;
    s->bits = kvi_ring_bits(kvi_copied_audit_ring(me->copy.audit));
    s->stale = kvi_mem_zalloc(mem, (size_t)1 << s->bits, 1);
    s->spaces = kvi_mem_zalloc(mem, count, sizeof *s->spaces);
    if (!s->stale || !s->spaces) {
        end(s, KV_ENOMEM);
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        s->spaces[s->space_count++] =
            (deletion_space){spaces[i].id, spaces[i].policy.n > 1 ? MORE_REPLICAS : ONE_REPLICA};
    cleared = mark_stale(s, original == KVI_ORIGINAL_RUNS);
    kvi_local_log(me->local, KV_LOG_INFO, "copy-keeps-data",
                  kvi_log_number("partitions", UINT64_C(1) << s->bits),
                  kvi_log_number("cleared", cleared));
    delete_next(s);
}
