/*
 * Repairs damaged tables from other replicas; see the header for the contract.
 */
#include "cluster/repair/table_repair.h"

#include "cluster/antientropy/trees.h"
#include "cluster/replica/stored/key.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

static const kvi_backoff BACKOFF = {.first_ns = KVI_TABLE_REPAIR_RETRY_NS,
                                    .max_ns = KVI_TABLE_REPAIR_RETRY_MAX_NS};

static void refetched(kvi_refetch *f, int err);

void kvi_table_repair_init(kvi_table_repair *r, kvi_local *local, kvi_record_encode *encode_record,
                           void *user)
{
    const kvi_mem *mem = local->mem;

    r->local = local;
    r->cluster = local->cluster;
    r->encode_record = encode_record;
    r->user = user;
    kvi_buf_init(&r->from, mem);
    kvi_buf_init(&r->to, mem);
    for (size_t i = 0; i < KVI_TABLE_REPAIR_RECORDS; i++)
        kvi_buf_init(&r->records[i].bytes, mem);
}

void kvi_table_repair_open(kvi_table_repair *r, kvi_lsm *lsm, kvi_replica *replica,
                           kvi_exchanges *exchanges, kvi_coordinator *coordinator)
{
    r->lsm = lsm;
    r->replica = replica;
    r->trees = exchanges->trees;
    r->refetch = (kvi_refetch){.mem = r->local->mem,
                               .replica = replica,
                               .coordinator = coordinator,
                               .budget = r->trees->budget ? r->trees->budget->limit : SIZE_MAX,
                               .done = refetched};
}

void kvi_table_repair_deinit(kvi_table_repair *r)
{
    KVI_ASSERT(r->table == 0 || r->refetch.slices);
    kvi_refetch_deinit(&r->refetch);
    kvi_mem_free(r->local->mem, r->votes);
    kvi_buf_deinit(&r->from);
    kvi_buf_deinit(&r->to);
    for (size_t i = 0; i < KVI_TABLE_REPAIR_RECORDS; i++)
        kvi_buf_deinit(&r->records[i].bytes);
}

/* --- the end of a repair ------------------------------------------------------------------ */

/* Ends the work on a table. If it is not repaired, the next pass tries it again. The failure is not
 * logged, because gossip already reports any replica that is offline. */
static void end_table(kvi_table_repair *r)
{
    r->after = r->table;
    r->table = 0;
}

/* Makes this node write each key under a new version vector actor, so that no dot is issued twice.
 * This node may have issued dots for the objects lost with the damaged table. Even if no other
 * replica stores such a dot, a version that has it may still arrive. */
static void raise_births(kvi_cluster *c)
{
    for (uint32_t i = 0; i < KVI_MIN_BIRTHS; i++)
        c->min_births[i] = c->next_birth + 1;
}

/* --- the lost range ----------------------------------------------------------------------- */

/* Extracts the token from `key`, which is a bound of the key range that a damaged table has lost.
 * The bounds are from the index of the table, where keys may be truncated: each byte that is cut
 * off is replaced by `missing`. */
static uint64_t token_at(kvi_slice key, size_t prefix, uint8_t missing)
{
    uint8_t token[sizeof(uint64_t)];

    memset(token, missing, sizeof token);
    if (key.len > prefix)
        memcpy(token, kvi_slice_bytes(key) + prefix, kvi_min_size(key.len - prefix, sizeof token));
    return kvi_get_be64(token);
}

/* Finds the tokens of a keyspace that may be in the key range that the damaged table has lost.
 * Returns false if there are none. */
static bool tokens_of(const kvi_table_repair *r, uint32_t space, uint64_t *first, uint64_t *last)
{
    uint8_t prefix[KVI_KEYSPACE_PREFIX_MAX];
    kvi_slice begin = {prefix, kvi_keyspace_put_prefix(prefix, space)};
    kvi_slice from = kvi_buf_slice(&r->from), to = kvi_buf_slice(&r->to);
    bool in_from = kvi_slice_has_prefix(from, begin), in_to = kvi_slice_has_prefix(to, begin);

    if ((!in_from && kvi_slice_cmp(from, begin) > 0) || (!in_to && kvi_slice_cmp(to, begin) < 0))
        return false;
    *first = in_from ? token_at(from, begin.len, 0) : 0;
    *last = in_to ? token_at(to, begin.len, UINT8_MAX) : UINT64_MAX;
    return true;
}

static bool reaches(const kvi_table_repair *r, uint32_t space)
{
    uint64_t first, last;

    return tokens_of(r, space, &first, &last);
}

/* --- completing a table ------------------------------------------------------------------- */

static void forget_fence(kvi_table_repair *r)
{
    kvi_mem_free(r->local->mem, r->votes);
    r->replica->votes = r->votes = NULL;
    r->renewed = 0;
}

static void synced(kvi_store_sync *s)
{
    kvi_table_repair *r = KVI_CONTAINER_OF(s, kvi_table_repair, sync);
    uint32_t count;
    const kvi_ring_space *spaces;

    if (s->err) {
        end_table(r);
        return;
    }
    spaces = kvi_ring_spaces(r->cluster->ring, &count);
    for (uint32_t i = 0; i < count; i++) {
        uint64_t first, last;

        if (tokens_of(r, spaces[i].id, &first, &last))
            kvi_trees_invalidate_between(r->trees, spaces[i].id, first, last);
    }
    kvi_local_log(r->local, KV_LOG_INFO, "lost-refetched", kvi_log_number("table", r->table),
                  kvi_log_number("objects", r->refetch.objects));
    if (reaches(r, KVI_KEYSPACE_HINTS))
        kvi_hints_recount(&r->replica->hints);
    raise_births(r->cluster);
    kvi_lsm_lost_repaired(r->lsm, r->table);
    forget_fence(r);
    kvi_retry_forgive(&r->pass);
    end_table(r);
}

static void sync_all(kvi_table_repair *r)
{
    /* Sync all writes, because other updates may also have replaced keys of the damaged table. */
    r->sync.seq = kvi_lsm_last_seq(r->lsm);
    r->sync.done = synced;
    r->local->effects->ops->sync(r->local->effects, &r->sync);
}

static void mended(void *user, int err)
{
    kvi_table_repair *r = user;

    kvi_timers_invalidate(r->cluster);
    if (err || r->local->closing)
        end_table(r);
    else
        sync_all(r);
}

/* Repairs those keys of the damaged table's range that belong to the commit log. */
static void mend_commit_log(kvi_table_repair *r)
{
    if (!reaches(r, KVI_KEYSPACE_SERIAL) && !reaches(r, KVI_KEYSPACE_COMMITS))
        sync_all(r);
    else if (kvi_commit_log_mend(r->commit_log, kvi_buf_slice(&r->from), kvi_buf_slice(&r->to),
                                 mended, r))
        end_table(r);
}

static void next_space(kvi_table_repair *r);

static void promises_renewed(kvi_generations_write *w)
{
    kvi_table_repair *r = KVI_CONTAINER_OF(w, kvi_table_repair, generations);

    if (w->err || r->local->closing) {
        end_table(r);
        return;
    }
    r->renewed = r->table;
    r->refetch.fence = w->generation;
    next_space(r);
}

static int begin_fence(kvi_table_repair *r, uint64_t first, uint64_t last)
{
    uint64_t skipped = kvi_rng_below(&r->cluster->rng, KVI_LOST_REGISTER_SKIP_MAX);

    forget_fence(r);
    r->replica->votes = r->votes = kvi_mem_zalloc(r->local->mem, 1, sizeof *r->votes);
    if (!r->votes)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to repair a strong keyspace");
    r->generations.done = promises_renewed;
    return kvi_generations_begin_new(&r->replica->generations, &r->generations, first, last,
                                     skipped);
}

/* Begins the repair of the strong keyspaces. First starts a new tombstone generation in each
 * partition whose Paxos promises may have been lost (table_repair_registers.h). */
static void begin_strong(kvi_table_repair *r)
{
    const kvi_ring *ring = r->cluster->ring;
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);
    uint64_t first = UINT64_MAX, last = 0;

    r->strong = true;
    r->space = 0;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t from, to;

        if (spaces[i].policy.mode != KV_STRONG || !tokens_of(r, spaces[i].id, &from, &to))
            continue;
        first = kvi_min_u64(first, from);
        last = kvi_max_u64(last, to);
    }
    if (first > last || r->table == r->renewed)
        next_space(r);
    else if (begin_fence(r, first, last))
        end_table(r);
}

static void next_space(kvi_table_repair *r)
{
    const kvi_ring *ring = r->cluster->ring;
    const kvi_ring_space *next = kvi_ring_space_from(ring, r->space + 1);
    uint64_t first = 0, last = 0;

    /* A serializable cluster keeps all its keys in a copy that the commit log maintains. */
    if (r->commit_log) {
        mend_commit_log(r);
        return;
    }
    while (next && ((next->policy.mode == KV_STRONG) != r->strong ||
                    !tokens_of(r, next->id, &first, &last)))
        next = kvi_ring_space_from(ring, next->id + 1);
    if (!next) {
        if (r->strong)
            sync_all(r);
        else
            begin_strong(r);
        return;
    }
    r->space = next->id;
    r->refetch.space = next->id;
    if (kvi_refetch_begin(&r->refetch, first, last))
        end_table(r);
}

static void refetched(kvi_refetch *f, int err)
{
    kvi_table_repair *r = KVI_CONTAINER_OF(f, kvi_table_repair, refetch);

    if (err || r->local->closing)
        end_table(r);
    else
        next_space(r);
}

/* --- data that no other node has ---------------------------------------------------------- */

static void recorded(kvi_table_repair *r, int err)
{
    if (err || r->local->closing) {
        end_table(r);
        return;
    }
    r->recorded = kvi_max_u64(r->recorded, r->table);
    next_space(r);
}

static void generations_written(kvi_generations_write *w)
{
    recorded(KVI_CONTAINER_OF(w, kvi_table_repair, generations), w->err);
}

/* Writes the partitions' tombstone generations again if the damaged table may have held some.
 * Without them, deleted keys could return (replica/stored/generations.h). */
static void keep_generations(kvi_table_repair *r)
{
    int err = KV_ENOTFOUND;

    r->generations.done = generations_written;
    if (reaches(r, KVI_KEYSPACE_GENERATIONS) || reaches(r, KVI_KEYSPACE_COPIES))
        err = kvi_generations_save_all(&r->replica->generations, &r->generations);
    if (err)
        recorded(r, err == KV_ENOTFOUND ? KV_OK : err);
}

static void own_synced(kvi_store_sync *s)
{
    kvi_table_repair *r = KVI_CONTAINER_OF(s, kvi_table_repair, sync);

    if (s->err || r->local->closing)
        end_table(r);
    else
        keep_generations(r);
}

/* Syncs the node's own records before the rest of the repair, which may take long. The store cannot
 * be opened without these records. */
static void own_written(kvi_store_write *w)
{
    kvi_table_repair *r = KVI_CONTAINER_OF(w, kvi_table_repair, write);

    if (w->err || r->local->closing) {
        end_table(r);
        return;
    }
    r->sync.seq = w->seq;
    r->sync.done = own_synced;
    r->local->effects->ops->sync(r->local->effects, &r->sync);
}

/* --- starting a repair -------------------------------------------------------------------- */

void kvi_table_repair_retry_now(kvi_table_repair *r)
{
    kvi_retry_reset(&r->pass);
    /* Make the next repair begin a new tombstone generation (table_repair_registers.h). Otherwise
     * each register that this node has voted on since the previous generation began would need a
     * Paxos round, and there may be many such registers by now. */
    r->renewed = 0;
}

void kvi_table_repair_poll(kvi_table_repair *r)
{
    uint32_t lost_count = kvi_lsm_lost_count(r->lsm);
    uint64_t recheck_ns = kvi_lsm_recheck_deadline(r->lsm);

    if (lost_count == r->lost_count && recheck_ns == r->recheck_ns)
        return;
    r->lost_count = lost_count;
    r->recheck_ns = recheck_ns;
    kvi_timers_invalidate(r->cluster);
}

static uint64_t next_table_due(const kvi_table_repair *r)
{
    if (r->table || !r->cluster->ring || r->local->closing ||
        r->cluster->status == KVI_STATUS_DUPLICATE ||
        kvi_ring_stage(r->cluster->ring) != KVI_RING_SERVING || r->lost_count == 0)
        return UINT64_MAX;
    return r->pass.due_ns;
}

static uint64_t due_ns(const void *module)
{
    const kvi_table_repair *r = module;

    uint64_t due = kvi_min_u64(next_table_due(r), r->recheck_ns);

    return r->local->closing ? due : kvi_min_u64(due, kvi_refetch_deadline(&r->refetch));
}

static void tick(void *module)
{
    kvi_table_repair *r = module;
    uint64_t table;
    int err;

    if (r->recheck_ns <= r->cluster->now_ns)
        kvi_lsm_recheck(r->lsm);
    if (!r->local->closing)
        kvi_refetch_tick(&r->refetch);
    if (next_table_due(r) > r->cluster->now_ns)
        return;
    err = kvi_lsm_lost_next(r->lsm, r->after, &r->from, &r->to, &table);
    if (err) { /* this repair pass is over; the next pass tries the tables that are still damaged */
        r->after = 0;
        kvi_retry_tried(&r->pass, BACKOFF, r->cluster->now_ns);
        return;
    }
    r->table = table;
    r->space = 0;
    r->strong = false;
    r->refetch.objects = 0;
    if (table <= r->recorded)
        next_space(r);
    else if (!reaches(r, KVI_KEYSPACE_OWN) && !reaches(r, KVI_KEYSPACE_COPIES))
        keep_generations(r);
    else if (kvi_table_repair_write_records(r, own_written))
        end_table(r);
}

const kvi_timer kvi_table_repair_timer = {.due_ns = due_ns, .run = tick};
