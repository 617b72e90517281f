/*
 * Deletes the data that a copied directory must not keep, when its cluster has admitted it as a new
 * node (directory.h).
 *
 * 1. The node keeps all other data, and sends it to the owners (rebalance/orphans.h), because some
 *    acknowledged writes may exist only in this directory.
 * 2. It must not keep partitions in which tombstones were collected since the copy was made
 *    (tombstones/gc.h). No other node remembers the keys that were deleted, so this node would
 *    bring them back. It therefore asks a member for the tombstone generations of all partitions,
 *    and deletes each partition whose generation is lower here. If it becomes an owner of such a
 *    partition, it fetches the data from other nodes. Keyspaces with one replica are kept, because
 *    no other node has their data.
 * 3. The member that is asked has had data since before the copy was made, and has adopted the ring
 *    document that names the new node. So it has taken part in every collection since the copy, and
 *    no later one can complete without the new node.
 * 4. If there is no such member, or none answers within KVI_COPIED_DATA_ASK_NS (libkv 0.1.0 does
 *    not), all partitions are deleted.
 * 5. All this happens before the node adopts the ring document, so a crash never leaves a member
 *    with data that it must not have.
 */
#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "membership/impl.h"
#include "replica/key.h"

#define ITEM_LEN 12u /* of the list of generations: range u32, generation u64 */

/* --- asking for the generations --------------------------------------------------------------- */

static bool has_data(const kvi_ring *ring, uint64_t node)
{
    const kvi_ring_member *member = kvi_ring_member_of(ring, node);

    return member && member->weight > 0 && !member->lost;
}

/** Returns the next member to ask (3); NULL: there is none. */
static const kvi_ring_member *next_generations_source(kvi_membership *m, const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);

    for (uint32_t i = 0; i < count; i++) {
        const kvi_ring_member *member = &members[m->copied_data_next++ % count];

        if (has_data(ring, member->node_id) && has_data(m->copied_ring, member->node_id))
            return member;
    }
    return NULL;
}

/** Asks the next member for the generations. Returns false if there is none, or if the time to ask
 *  is over. */
static bool ask(kvi_membership *m, const kvi_ring *ring)
{
    const kvi_wire_message msg = {.kind = KVI_WIRE_GENERATIONS};
    const kvi_ring_member *witness = next_generations_source(m, ring);
    uint64_t now = m->cluster->now_ns;

    if (m->copied_data_ask_until == 0)
        m->copied_data_ask_until = now + KVI_COPIED_DATA_ASK_NS;
    if (!witness || now >= m->copied_data_ask_until)
        return false;
    m->copied_data_asked = witness->node_id;
    kvi_peers_send_urgent(m->peers, witness->address, 0, &msg);
    return true;
}

static void answer(kvi_membership *m, uint64_t to)
{
    kvi_wire_message msg = {.kind = KVI_WIRE_GENERATIONS, .u.generations = {.answer = true}};
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(m->ring);
    kvi_buf list;
    int err = KV_OK;

    kvi_buf_init(&list, m->env->mem);
    for (uint32_t p = 0; !err && p < partitions; p++) {
        uint32_t range = kvi_ring_range(m->ring, kvi_ring_first_token(m->ring, p));
        uint64_t generation = m->port->generation(m->user, m->ring, range);
        uint8_t item[ITEM_LEN];

        kvi_put_u32(item, range);
        kvi_put_u64(item + 4, generation);
        if (generation > 0)
            err = kvi_buf_append(&list, item, sizeof item);
    }
    msg.u.generations.list = kvi_buf_slice(&list);
    if (!err) /* after a failure, the other node asks again */
        kvi_membership_send(m, to, &msg);
    kvi_buf_deinit(&list);
}

void kvi_copied_data_receive(kvi_membership *m, uint64_t from, const kvi_wire_generations *g)
{

    if (!g->answer) {
        if (m->ring && !m->gone && kvi_ring_member_of(m->ring, from) &&
            !kvi_ring_is_lost(m->ring, from))
            answer(m, from);
        return;
    }
    if (m->ring || m->copied_data_has_generations || m->shedding || from != m->copied_data_asked ||
        kvi_buf_set(&m->copied_data_generations, g->list.data, g->list.len))
        return;
    m->copied_data_has_generations = true;
    m->join_at = m->cluster->now_ns; /* to get the ring document again */
}

/* --- deleting --------------------------------------------------------------------------------- */

typedef struct shedding {
    kvi_membership *m;
    uint8_t *stale; /* by partition: 1 if it must be deleted */
    unsigned bits;
    uint32_t *spaces; /* keyspaces with more than one replica */
    uint32_t space_count, at;
    kvi_buf *bounds; /* of the ranges to delete, two for each */
    kvi_store_put *puts;
    uint32_t ranges;
    kvi_store_write write;
} shedding;

static void free_ranges(shedding *s)
{
    const kvi_mem *mem = s->m->env->mem;

    for (uint32_t i = 0; s->bounds && i < 2 * s->ranges; i++)
        kvi_buf_deinit(&s->bounds[i]);
    kvi_mem_free(mem, s->bounds);
    kvi_mem_free(mem, s->puts);
    s->bounds = NULL;
    s->puts = NULL;
    s->ranges = 0;
}

static void end(shedding *s, int err)
{
    kvi_membership *m = s->m;
    const kvi_mem *mem = m->env->mem;

    m->shedding = false;
    m->shed = err == KV_OK;
    if (err)
        kvi_membership_log(m, KV_LOG_ERROR, "copy-not-cleared",
                           kvi_log_text("error", kvi_error_name(err)));
    else
        m->join_at = m->cluster->now_ns; /* already admitted: gets the ring document again */
    m->port->recount(m->user);
    free_ranges(s);
    kvi_mem_free(mem, s->stale);
    kvi_mem_free(mem, s->spaces);
    kvi_mem_free(mem, s);
}

static int reserve(shedding *s, uint32_t ranges)
{
    const kvi_mem *mem = s->m->env->mem;

    s->bounds = kvi_mem_zalloc(mem, (size_t)2 * ranges, sizeof *s->bounds);
    s->puts = kvi_mem_zalloc(mem, ranges, sizeof *s->puts);
    if (!s->bounds || !s->puts)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to clear a copied store");
    s->ranges = ranges;
    for (uint32_t i = 0; i < 2 * ranges; i++)
        kvi_buf_init(&s->bounds[i], mem);
    return KV_OK;
}

static void put_range(shedding *s, uint32_t i)
{
    s->puts[i] = (kvi_store_put){.key = kvi_buf_slice(&s->bounds[(size_t)2 * i]),
                                 .value = kvi_buf_slice(&s->bounds[(size_t)2 * i + 1]),
                                 .remove = true};
}

/** Lists the ranges of the hints and Merkle trees, which belong to the copied node, and of the
 *  reserved keyspaces. The generations stay. */
static int own_ranges(shedding *s)
{
    static const uint32_t bounds[] = {KVI_KEYSPACE_HINTS, KVI_KEYSPACE_GENERATIONS,
                                      KVI_KEYSPACE_GENERATIONS + 1, KVI_KEYSPACE_PLACED_NAMED};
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
static bool next_run(const shedding *s, uint32_t *at, uint32_t *first)
{
    uint32_t partitions = UINT32_C(1) << s->bits;

    while (*at < partitions && !s->stale[*at])
        ++*at;
    *first = *at;
    while (*at < partitions && s->stale[*at])
        ++*at;
    return *first < *at;
}

static uint64_t first_token(const shedding *s, uint32_t partition)
{
    return s->bits == 0 ? 0 : (uint64_t)partition << (64 - s->bits); /* after the last one: 0 */
}

static int data_ranges(shedding *s, uint32_t space)
{
    uint32_t first, runs = 0;
    int err;

    for (uint32_t at = 0; next_run(s, &at, &first);)
        runs++;
    if (runs == 0)
        return KV_OK;
    err = reserve(s, runs);
    for (uint32_t at = 0, i = 0; !err && next_run(s, &at, &first); i++) {
        err = kvi_key_range(&s->bounds[(size_t)2 * i], &s->bounds[(size_t)2 * i + 1], space,
                            first_token(s, first), kvi_slice_of(NULL, 0), first_token(s, at) - 1);
        if (!err)
            put_range(s, i);
    }
    return err;
}

static void go_on(shedding *s);

static void written(kvi_store_write *w)
{
    shedding *s = KVI_CONTAINER_OF(w, shedding, write);

    free_ranges(s);
    if (w->err)
        end(s, w->err);
    else
        go_on(s);
}

static void go_on(shedding *s)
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
    s->m->effects->ops->write(s->m->effects, &s->write);
}

/** Marks the partitions of a range if its generation is lower here. */
static void compare_generation(shedding *s, const kvi_ring *ring, const uint8_t *item)
{
    const kvi_membership *m = s->m;
    uint32_t range = kvi_get_u32(item);
    uint64_t first, last;

    if (!kvi_ring_has_range(ring, range) ||
        kvi_get_u64(item + 4) <= m->port->generation(m->user, ring, range))
        return;
    first = kvi_ring_range_tokens(ring, range, &last);
    for (uint32_t p = kvi_ring_partition(ring, first); p <= kvi_ring_partition(ring, last); p++)
        s->stale[p] = 1;
}

/** Marks the partitions that must be deleted. Returns their number. */
static uint32_t mark_stale(shedding *s, const kvi_ring *ring)
{
    const kvi_membership *m = s->m;
    const kvi_buf *list = &m->copied_data_generations;
    uint32_t partitions = UINT32_C(1) << s->bits, count = 0;

    for (uint32_t p = 0; !m->copied_data_has_generations && p < partitions; p++)
        s->stale[p] = 1;
    for (size_t at = 0; m->copied_data_has_generations && at + ITEM_LEN <= list->len;
         at += ITEM_LEN)
        compare_generation(s, ring, list->data + at);
    for (uint32_t p = 0; p < partitions; p++)
        count += s->stale[p];
    return count;
}

void kvi_copied_data_delete(kvi_membership *m, const kvi_ring *ring)
{
    const kvi_mem *mem = m->env->mem;
    uint32_t count, cleared;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);
    shedding *s;

    KVI_ASSERT(!m->ring && !m->shed);
    if (m->shedding || (!m->copied_data_has_generations && ask(m, ring)))
        return;
    s = kvi_mem_zalloc(mem, 1, sizeof *s);
    if (!s)
        return; /* the next answer to JOIN leads here again */
    m->shedding = true;
    s->m = m;
    s->bits = kvi_ring_bits(ring);
    s->stale = kvi_mem_zalloc(mem, (size_t)1 << s->bits, 1);
    s->spaces = kvi_mem_zalloc(mem, count, sizeof *s->spaces);
    if (!s->stale || !s->spaces) {
        end(s, KV_ENOMEM);
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        if (spaces[i].policy.n > 1)
            s->spaces[s->space_count++] = spaces[i].id;
    cleared = mark_stale(s, ring);
    kvi_membership_log(m, KV_LOG_INFO, "copy-keeps-data",
                       kvi_log_number("partitions", UINT64_C(1) << s->bits),
                       kvi_log_number("cleared", cleared));
    go_on(s);
}
