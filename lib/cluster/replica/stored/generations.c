/*
 * The generations of partitions; see the header for the contract.
 */
#include "cluster/replica/stored/generations.h"

#include "cluster/replica/stored/key.h"
#include "cluster/replica/stored/register.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define VALUE_LEN (1u + 8u)
/* Caps kvi_generations.voted, so that one huge ballot cannot use up all generations. */
#define VOTED_MAX (KVI_REGISTER_GENERATION_MAX / 2)

struct kvi_generation_record {
    /* Key of the redundant copy: the prefix of KVI_KEYSPACE_COPIES, then the record's key. */
    kvi_buf key;
    uint8_t value[VALUE_LEN];
};

void kvi_generations_init(kvi_generations *g, const kvi_mem *mem, kvi_effects *effects,
                          kvi_cluster *cluster)
{
    g->mem = mem;
    g->effects = effects;
    g->cluster = cluster;
    kvi_map_init(&g->ranges, mem);
}

void kvi_generations_deinit(kvi_generations *g)
{
    KVI_MAP_EACH(i, &g->ranges)
        kvi_mem_free(g->mem, kvi_map_at(&g->ranges, i)->value);
    kvi_map_deinit(&g->ranges);
}

kvi_generation kvi_generations_of(const kvi_generations *g, const kvi_ring *ring, uint32_t range)
{
    kvi_generation all = {.range = range};

    for (; range != KVI_RING_NO_RANGE; range = kvi_ring_range_parent(ring, range)) {
        const kvi_generation *at = kvi_map_find(&g->ranges, range);

        if (!at)
            continue;
        all.own = kvi_max_u64(all.own, at->own);
        all.floor = kvi_max_u64(all.floor, at->floor);
        all.kept = kvi_max_u64(all.kept, at->kept);
        all.epoch = kvi_max_u64(all.epoch, at->epoch);
        all.raised_ns = kvi_max_u64(all.raised_ns, at->raised_ns);
    }
    return all;
}

uint64_t kvi_generations_own_between(const kvi_generations *g, uint64_t first, uint64_t last)
{
    const kvi_ring *ring = g->cluster->ring;
    uint64_t least = kvi_generations_own(g, first);

    if (least == 0)
        return 0;
    for (uint32_t p = kvi_ring_partition(ring, first) + 1; p <= kvi_ring_partition(ring, last); p++)
        least = kvi_min_u64(least, kvi_generations_own(g, kvi_ring_first_token(ring, p)));
    return least;
}

static kvi_generation *get(kvi_generations *g, uint32_t range)
{
    kvi_generation *at = kvi_map_find(&g->ranges, range);

    if (at)
        return at;
    at = kvi_mem_zalloc(g->mem, 1, sizeof *at);
    if (!at)
        return NULL;
    at->range = range;
    if (kvi_map_insert(&g->ranges, range, at)) {
        kvi_mem_free(g->mem, at);
        return NULL;
    }
    return at;
}

int kvi_generations_raise(kvi_generations *g, uint32_t range, uint64_t generation)
{
    kvi_generation *at = get(g, range);

    if (!at)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the generation of a partition");
    if (at->floor < generation) {
        at->floor = generation;
        at->raised_ns = g->cluster->now_ns;
        at->epoch = g->cluster->ring ? kvi_ring_epoch(g->cluster->ring) : 0;
    }
    return KV_OK;
}

/* --- writing --------------------------------------------------------------------------------- */

static void release(kvi_generations_write *w)
{
    const kvi_mem *mem = w->of->mem;

    for (uint32_t i = 0; w->records && i < w->count; i++)
        kvi_buf_deinit(&w->records[i].key);
    kvi_mem_free(mem, w->records);
    kvi_mem_free(mem, w->puts);
    kvi_mem_free(mem, w->ranges);
}

static void end(kvi_generations_write *w, int err)
{
    for (uint32_t i = 0; i < w->count; i++) {
        kvi_generation *at = w->ranges[i];

        KVI_ASSERT(at->floor >= w->generation && at->writes > 0);
        if (!err)
            at->own = kvi_max_u64(at->own, w->generation);
        if (--at->writes == 0)
            at->kept = at->own; /* lowers `kept` after a failed write, to allow a retry */
    }
    release(w);
    w->err = err;
    w->done(w);
}

static void synced(kvi_store_sync *s)
{
    end(KVI_CONTAINER_OF(s, kvi_generations_write, sync), s->err);
}

static void written(kvi_store_write *s)
{
    kvi_generations_write *w = KVI_CONTAINER_OF(s, kvi_generations_write, write);

    if (s->err) {
        end(w, s->err);
        return;
    }
    w->sync.seq = s->seq;
    w->sync.done = synced;
    w->of->effects->ops->sync(w->of->effects, &w->sync);
}

/* Prepares the record with one partition's tombstone generation. The record gets the highest
 * generation of all writes in progress, so that the stored generation never decreases, whichever
 * write ends last. */
static int fill(kvi_generations_write *w, uint32_t i, uint32_t range)
{
    kvi_generation *at = kvi_map_find(&w->of->ranges, range);
    struct kvi_generation_record *record = &w->records[i];
    const size_t skip = KVI_KEYSPACE_PREFIX_MAX;
    int err;

    KVI_ASSERT(at && at->floor >= w->generation);
    err = kvi_key_generation_copy(&record->key, range);
    if (err)
        return err;
    w->ranges[i] = at;
    record->value[0] = KVI_GENERATION_FORMAT;
    kvi_put_u64(record->value + 1, kvi_max_u64(at->kept, w->generation));
    w->puts[i].key = kvi_slice_of(record->key.data + skip, record->key.len - skip);
    w->puts[i].value = kvi_slice_of(record->value, sizeof record->value);
    w->puts[w->count + i] =
        (kvi_store_put){kvi_buf_slice(&record->key), w->puts[i].value, false, 0};
    return KV_OK;
}

int kvi_generations_save(kvi_generations *g, kvi_generations_write *w, const uint32_t *ranges,
                         uint32_t count, uint64_t generation)
{
    int err = KV_OK;

    KVI_ASSERT(count > 0 && w->done);
    w->of = g;
    w->generation = generation;
    w->count = count;
    w->ranges = kvi_mem_zalloc(g->mem, count, sizeof *w->ranges);
    w->records = kvi_mem_zalloc(g->mem, count, sizeof *w->records);
    w->puts = kvi_mem_zalloc(g->mem, count, 2 * sizeof *w->puts);
    if (!w->ranges || !w->records || !w->puts)
        err = kvi_error_set(KV_ENOMEM,
                            "cannot allocate memory for the generations of %u partitions", count);
    for (uint32_t i = 0; w->records && i < count; i++)
        kvi_buf_init(&w->records[i].key, g->mem);
    for (uint32_t i = 0; !err && i < count; i++)
        err = fill(w, i, ranges[i]);
    if (err) {
        release(w);
        return err;
    }
    for (uint32_t i = 0; i < count; i++) {
        w->ranges[i]->kept = kvi_max_u64(w->ranges[i]->kept, generation);
        w->ranges[i]->writes++;
    }
    w->write =
        (kvi_store_write){.puts = w->puts, .count = 2 * count, .needed = true, .done = written};
    g->effects->ops->write(g->effects, &w->write);
    return KV_OK;
}

int kvi_generations_save_all(kvi_generations *g, kvi_generations_write *w)
{
    uint32_t count = g->ranges.count;
    uint32_t *ranges;
    int err;

    if (count == 0)
        return KV_ENOTFOUND;
    ranges = kvi_mem_alloc(g->mem, count * sizeof *ranges);
    if (!ranges)
        return kvi_error_set(KV_ENOMEM,
                             "cannot allocate memory for the generations of %u partitions", count);
    for (uint32_t i = 0; i < count; i++)
        ranges[i] = ((const kvi_generation *)kvi_map_at(&g->ranges, i)->value)->range;
    err = kvi_generations_save(g, w, ranges, count, 0);
    kvi_mem_free(g->mem, ranges);
    return err;
}

/* Returns the lowest tombstone generation number that is at least `least`, and is assigned to this
 * node. Generations are assigned to the members round-robin, by their order in the ring. */
static uint64_t next_own(const kvi_cluster *c, uint64_t least)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);
    const kvi_ring_member *own = kvi_ring_member_of(c->ring, c->self);

    return own ? least + ((uint64_t)(own - members) + count - least % count) % count : least;
}

int kvi_generations_begin_new(kvi_generations *g, kvi_generations_write *w, uint64_t first,
                              uint64_t last, uint64_t skipped)
{
    const kvi_ring *ring = g->cluster->ring;
    uint32_t from = kvi_ring_range(ring, first), count = kvi_ring_range(ring, last) - from + 1;
    uint32_t *ranges = kvi_mem_alloc(g->mem, count * sizeof *ranges);
    uint64_t generation = kvi_min_u64(g->voted, VOTED_MAX) + 1;
    int err = KV_OK;

    if (!ranges)
        return kvi_error_set(KV_ENOMEM,
                             "cannot allocate memory for the generations of %u partitions", count);
    for (uint32_t i = 0; i < count; i++) {
        ranges[i] = from + i;
        generation = kvi_max_u64(generation, kvi_generations_of(g, ring, from + i).floor + 1);
    }
    generation = next_own(g->cluster, generation + skipped);
    for (uint32_t i = 0; i < count && !err; i++)
        err = kvi_generations_raise(g, ranges[i], generation);
    if (!err)
        err = kvi_generations_save(g, w, ranges, count, generation);
    kvi_mem_free(g->mem, ranges);
    return err;
}

/* --- numbers from other nodes ----------------------------------------------------------------- */

void kvi_generations_send(kvi_generations *g, uint64_t node, uint64_t token)
{
    kvi_generation at = kvi_generations_at(g, token);
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION};

    if (at.floor == 0 || g->cluster->now_ns - at.raised_ns < KVI_GENERATION_SEND_AFTER_NS)
        return;
    m.u.generation.range = at.range;
    m.u.generation.generation = at.floor;
    g->effects->ops->send(g->effects, node, &m);
}

static void heard_kept(kvi_generations_write *w)
{
    kvi_mem_free(w->of->mem, w); /* after a failure, a peer will send the generation again */
}

void kvi_generations_send_between(kvi_generations *g, uint64_t first, uint64_t last)
{
    const kvi_cluster *cluster = g->cluster;

    for (uint32_t partition = kvi_ring_partition(cluster->ring, first);
         partition <= kvi_ring_partition(cluster->ring, last); partition++) {
        uint64_t token = kvi_ring_first_token(cluster->ring, partition);
        uint64_t nodes[KVI_RING_HOLDERS_MAX];
        unsigned primaries,
            count = kvi_ring_holders(cluster->ring, partition, KVI_RING_N_MAX, nodes, &primaries);

        for (unsigned i = 0; i < count; i++)
            if (nodes[i] != cluster->self)
                kvi_generations_send(g, nodes[i], token);
    }
}

void kvi_generations_receive(kvi_generations *g, const kvi_wire_generation *m)
{
    const kvi_ring *ring = g->cluster->ring;
    kvi_generations_write *w;

    /* An unknown range comes from a partition split that this node has not seen yet. */
    if (!ring || !kvi_ring_has_range(ring, m->range) ||
        kvi_generations_of(g, ring, m->range).kept >= m->generation ||
        kvi_generations_raise(g, m->range, m->generation))
        return;
    w = kvi_mem_zalloc(g->mem, 1, sizeof *w);
    if (!w)
        return;
    w->done = heard_kept;
    if (kvi_generations_save(g, w, &m->range, 1, m->generation))
        kvi_mem_free(g->mem, w);
}

void kvi_generations_adopt(kvi_generations *g, uint64_t token, uint64_t generation)
{
    const kvi_ring *ring = g->cluster->ring;
    kvi_wire_generation m = {.generation = generation};

    if (!ring || !kvi_ring_target(ring) || generation <= kvi_generations_floor(g, token))
        return;
    m.range = kvi_ring_range(ring, token);
    kvi_generations_receive(g, &m);
}

/* --- loading ---------------------------------------------------------------------------------- */

int kvi_generations_restore(kvi_generations *g, kvi_slice key, kvi_slice value)
{
    const uint8_t *p = kvi_slice_bytes(value);
    uint32_t range;
    kvi_generation *at;
    int err = kvi_key_parse_generation(key, &range);

    if (err)
        return err;
    if (value.len != VALUE_LEN || p[0] != KVI_GENERATION_FORMAT)
        return kvi_error_set(KV_ECORRUPT, "the record of a partition's generation is corrupt");
    at = get(g, range);
    if (!at)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the generation of a partition");
    at->own = at->floor = at->kept = kvi_max_u64(at->own, kvi_get_u64(p + 1));
    return KV_OK;
}
