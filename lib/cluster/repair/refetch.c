/*
 * The slices of a lost range, their pages and their objects; see the header for the contract.
 */
#include "cluster/repair/refetch.h"

#include "cluster/jobs/preflist.h"
#include "cluster/port/background.h"
#include "cluster/port/timer.h"
#include "cluster/replica/placement.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* The usual number of copies of a page in memory: one from each of two replicas, and the merged
 * page. */
#define COPIES       3u
#define FLIGHT_PAGES 8u /* pages are sized so that this many fit into a link's window */
/* Number of pages over which kvi_refetch.usual, a moving average, is taken. */
#define USUAL_PAGES  8u

enum slice_state { SLICE_WAITING, SLICE_PAGING, SLICE_ENDED };

typedef struct kvi_refetch_slice {
    kvi_refetch *refetch;
    enum slice_state state;
    /* `token`: how far the fetch has got; `last`: the last token of this slice of the ring. */
    uint64_t token, last;
    kvi_buf after; /* the position, as in kvi_request.resume: the token, then the key */
    uint64_t resume_ns;
    unsigned outdated; /* retries of this page because its tombstone generation was too old */
    uint64_t epoch;    /* the ring's epoch when the page was requested */
    size_t expected;   /* bytes charged to the rate limit when the page was requested */
    kvi_request request;
    kvi_buf unanimous;
    kvi_wire_items_iter it; /* iterates over the remaining entries of the page */
    uint32_t taken;         /* number of entries that the iterator has passed */
    uint32_t objects;       /* number of objects that are being repaired */
} slice;

typedef struct piece {
    slice *slice;
    kvi_object theirs; /* the other replicas' object; points into the fetched page */
    kvi_update update;
    kvi_lost_register lost; /* a strong keyspace uses this instead of `theirs` and `update` */
} piece;

static const kvi_cluster *cluster_of(const kvi_refetch *f)
{
    return f->replica->cluster;
}

static uint64_t partition_end(const kvi_ring *ring, uint64_t token)
{
    return token | UINT64_MAX >> kvi_ring_bits(ring);
}

static void fail(kvi_refetch *f, int err)
{
    f->err = f->err ? f->err : err;
}

/* Moves the position to the start of the partition that follows the partition of `token`. */
static void pass(slice *s, uint64_t token)
{
    kvi_buf_clear(&s->after);
    s->token = token + 1;
    s->state = token >= s->last ? SLICE_ENDED : SLICE_WAITING;
}

static void end_page(slice *s)
{
    kvi_buf_deinit(&s->request.entries);
    kvi_buf_deinit(&s->unanimous);
    s->state = SLICE_WAITING;
    s->refetch->pages--;
    kvi_timers_invalidate(s->refetch->replica->cluster);
}

static void leave_page(slice *s)
{
    const kvi_request *q = &s->request;

    end_page(s);
    s->outdated = 0;
    if (!q->more)
        pass(s, q->scan.last);
    else if (kvi_buf_set(&s->after, q->resume.data, q->resume.len))
        fail(s->refetch, KV_ENOMEM);
    else
        s->token = kvi_get_be64(s->after.data);
}

static void begin_objects(slice *s);

static void free_piece(piece *p)
{
    const kvi_mem *mem = p->slice->refetch->mem;

    p->slice->objects--;
    kvi_update_release(&p->update, mem);
    kvi_object_deinit(&p->theirs);
    kvi_mem_free(mem, p);
}

static void end_piece(piece *p, int err, bool written)
{
    slice *s = p->slice;

    s->refetch->objects += !err && written;
    fail(s->refetch, err);
    free_piece(p);
    begin_objects(s);
}

static int decide(kvi_update *u)
{
    const piece *p = u->user;
    kvi_update_item *item = &u->items[0];
    unsigned merged = 0;
    int err;

    /* Write only an object that the damage has made unreadable. A readable object is left to
     * anti-entropy, and a missing object may have been deleted on purpose. Skip partitions that
     * this node must not store. */
    if (!item->lost || !kvi_placement_allows(u->owner, u->token))
        return KV_OK;
    err = kvi_object_merge(&item->object, &p->theirs, &merged);
    item->changed = !err && (merged & KVI_MERGE_GAINED) != 0;
    return err;
}

static void updated(kvi_update *u, int err)
{
    end_piece(u->user, err, u->items[0].changed);
}

static int begin_object(piece *p, const kvi_wire_entry *entry)
{
    const kvi_refetch *f = p->slice->refetch;
    int err = kvi_object_decode(&p->theirs, entry->object);

    if (!err)
        err = kvi_update_init(&p->update, f->mem, 1);
    if (err)
        return err;
    p->update.token = entry->token;
    p->update.durability = KV_MEMORY; /* one sync at the end covers all objects */
    p->update.regains = true;
    p->update.generation = p->slice->request.scan.generation;
    p->update.items[0].space = f->space;
    p->update.items[0].key = entry->key;
    p->update.decide = decide;
    p->update.done = updated;
    p->update.user = p;
    kvi_update_begin(f->replica->updates, &p->update);
    return KV_OK;
}

static void regained(kvi_lost_register *lost, int err)
{
    end_piece(KVI_CONTAINER_OF(lost, piece, lost), err, lost->written);
}

static int begin_register(piece *p, const kvi_wire_entry *entry)
{
    const slice *s = p->slice;
    const kvi_refetch *f = s->refetch;

    p->lost = (kvi_lost_register){.replica = f->replica,
                                  .space = f->space,
                                  .entry = *entry,
                                  .unanimous = s->unanimous.data[s->taken] != 0,
                                  .generation = s->request.scan.generation,
                                  .epoch = s->epoch,
                                  .fence = f->fence,
                                  .done = regained};
    return kvi_lost_register_repair(&p->lost);
}

static int begin_piece(slice *s, const kvi_wire_entry *entry)
{
    const kvi_refetch *f = s->refetch;
    piece *p = kvi_mem_zalloc(f->mem, 1, sizeof *p);
    int err;

    if (!p)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to repair a lost object");
    p->slice = s;
    s->objects++;
    kvi_object_init(&p->theirs, f->mem);
    err = kvi_cluster_is_strong(cluster_of(f), f->space) ? begin_register(p, entry)
                                                         : begin_object(p, entry);
    if (err)
        free_piece(p);
    return err;
}

/* Starts to process the next objects of the fetched page, up to the limit of concurrent ones. Ends
 * the page when no object is left. */
static void begin_objects(slice *s)
{
    kvi_refetch *f = s->refetch;
    kvi_wire_entry entry;

    if (f->replica->closing)
        fail(f, KV_ECANCELED);
    for (; !f->err && s->objects < KVI_REFETCH_OBJECTS && kvi_wire_entries_next(&s->it, &entry);
         s->taken++)
        fail(f, begin_piece(s, &entry));
    if (s->objects == 0)
        leave_page(s);
}

/* Returns true if the page has an earlier tombstone generation than this node, and has to be
 * requested again. That also applies to an empty page of a strong keyspace, because the damage may
 * have destroyed a proposal that only this node had accepted so far. */
static bool is_outdated(const slice *s)
{
    const kvi_refetch *f = s->refetch;

    return s->request.scan.generation < kvi_generations_floor(&f->replica->generations, s->token) &&
           s->outdated < KVI_REFETCH_OUTDATED_TRIES &&
           (s->request.entry_count > 0 || kvi_cluster_is_strong(cluster_of(f), f->space));
}

static void send_generations(slice *s)
{
    kvi_replica *r = s->refetch->replica;
    uint64_t last = s->token;

    for (unsigned i = 1; i < KVI_REFETCH_OUTDATED_AHEAD && last < s->last; i++)
        last = partition_end(r->cluster->ring, last + 1);
    kvi_generations_send_between(&r->generations, s->token, kvi_min_u64(last, s->last));
    s->outdated++;
    s->resume_ns = r->cluster->now_ns + KVI_REFETCH_OUTDATED_NS;
}

/* Finds the primaries of a token. There are none if the keyspace is gone. */
static void find_replicas(const kvi_refetch *f, uint64_t token, kvi_preflist *out)
{
    if (kvi_preflist_init(cluster_of(f), f->space, 0, 0, out))
        out->n = 0;
    else
        kvi_preflist_fill(cluster_of(f), token, out);
}

static uint64_t page_timeout_ns(const kvi_refetch *f, uint64_t token)
{
    const kvi_cluster *c = cluster_of(f);
    kvi_preflist replicas;

    find_replicas(f, token, &replicas);
    for (unsigned i = 0; i < replicas.n; i++)
        if (!kvi_node_reachable(c, replicas.nodes[i]) &&
            !kvi_ring_is_lost_or_missed(c->ring, replicas.nodes[i]))
            return KVI_REFETCH_OFFLINE_NS;
    return KVI_REFETCH_PAGE_TIMEOUT_NS;
}

/* Returns the bytes that may be in flight from each replica of a token, at most `most`. */
static size_t allowed_bytes(const kvi_refetch *f, uint64_t token, size_t most)
{
    const kvi_cluster *c = cluster_of(f);
    kvi_preflist replicas;

    find_replicas(f, token, &replicas);
    for (unsigned i = 0; i < replicas.n; i++)
        if (replicas.nodes[i] != c->self && kvi_node_reachable(c, replicas.nodes[i]))
            most = kvi_background_bytes(c, replicas.nodes[i], most);
    return most;
}

static size_t page_bytes(const kvi_refetch *f, uint64_t token)
{
    size_t bytes =
        kvi_min_size(f->budget / KVI_REFETCH_BUDGET_DIVISOR / COPIES / KVI_REFETCH_SLICES + 1,
                     KVI_REFETCH_PAGE_BYTES_MAX);

    return allowed_bytes(f, token, FLIGHT_PAGES * bytes) / FLIGHT_PAGES;
}

/* Charges a page to the rate limit of background work, as `bytes` for each other replica. This
 * replaces the earlier charge of `expected` bytes for the page. */
static void pay(kvi_refetch *f, size_t expected, size_t bytes)
{
    const kvi_ring *ring = cluster_of(f)->ring;
    const kvi_ring_space *space = ring ? kvi_ring_space_of(ring, f->space) : NULL;
    uint64_t others = space ? kvi_max_u64(kvi_ring_effective_n(ring, space->policy.n), 2) - 1 : 1;

    kvi_background_pay(f->replica->cluster, others * expected, others * bytes);
    f->resume_ns = cluster_of(f)->transfer.paid_ns;
}

static void page_done(kvi_request *request)
{
    slice *s = request->user;
    kvi_refetch *f = s->refetch;
    size_t fit;

    fail(f, request->err);
    pay(f, s->expected, request->entries.len);
    if (!f->err && is_outdated(s))
        send_generations(s);
    if (f->err || s->resume_ns > cluster_of(f)->now_ns) {
        end_page(s);
        return;
    }
    f->usual = f->usual - f->usual / USUAL_PAGES + request->entries.len / USUAL_PAGES;
    f->largest = kvi_max_size(f->largest, request->entries.len);
    fit = kvi_min_size(f->budget / KVI_REFETCH_BUDGET_DIVISOR / COPIES / f->largest,
                       allowed_bytes(f, s->token, SIZE_MAX) / (f->usual + 1));
    f->pages_max = (uint32_t)kvi_min_size(f->pages_max + 1, kvi_max_size(fit, 1));
    /* The repair's deadline may have changed. The timers must be invalidated here, because this
     * scan runs like a client's request, and the node does not recompute its timers after those. */
    kvi_timers_invalidate(f->replica->cluster);
    kvi_wire_items_begin(&s->it,
                         (kvi_wire_items){request->entry_count, kvi_buf_slice(&request->entries)});
    s->taken = 0;
    begin_objects(s);
}

/* Requests the next page of a slice. Skips the partitions that this node need not store. */
static int ask_page(slice *s)
{
    kvi_refetch *f = s->refetch;
    const kvi_cluster *c = cluster_of(f);
    kvi_request *q = &s->request;
    uint8_t start[sizeof s->token];

    while (s->state == SLICE_WAITING && !kvi_cluster_holds(c, f->space, s->token))
        pass(s, partition_end(c->ring, s->token));
    if (s->state == SLICE_ENDED)
        return KV_OK;
    kvi_put_be64(start, s->token);
    if (s->after.len == 0 && kvi_buf_set(&s->after, start, sizeof start))
        return KV_ENOMEM;
    q->call = KVI_REQUEST_SCAN;
    q->space = f->space;
    q->timeout_ns = page_timeout_ns(f, s->token);
    q->scan.has_after = q->scan.after_is_position = q->scan.others = q->scan.has_last = true;
    q->scan.after = kvi_buf_slice(&s->after);
    q->scan.last = kvi_min_u64(partition_end(c->ring, s->token), s->last);
    q->scan.unanimous = &s->unanimous;
    q->scan.generation = UINT64_MAX;
    q->scan.limit = KVI_REFETCH_PAGE_ENTRIES;
    q->scan.bytes = page_bytes(f, s->token);
    q->done = page_done;
    q->user = s;
    s->epoch = kvi_ring_epoch(c->ring);
    s->state = SLICE_PAGING;
    s->expected = f->usual;
    pay(f, 0, s->expected);
    f->pages++;
    kvi_coordinator_begin(f->coordinator, q);
    return KV_OK;
}

static void init_slice(kvi_refetch *f, slice *s, uint64_t first, uint64_t last)
{
    const kvi_mem *mem = f->mem;

    s->refetch = f;
    s->token = first;
    s->last = last;
    kvi_buf_init(&s->after, mem);
    kvi_buf_init(&s->unanimous, mem);
    kvi_buf_init(&s->request.object, mem);
    kvi_buf_init(&s->request.sealed, mem);
    kvi_buf_init(&s->request.entries, mem);
    kvi_buf_init(&s->request.resume, mem);
}

int kvi_refetch_begin(kvi_refetch *f, uint64_t first, uint64_t last)
{
    /* Each slice is an aligned range of 2^bits tokens: whole partitions, or part of one. */
    unsigned bits = 0;

    KVI_ASSERT(!f->slices && first <= last);
    while ((last >> bits) - (first >> bits) >= KVI_REFETCH_SLICES)
        bits++;
    f->count = (uint32_t)((last >> bits) - (first >> bits)) + 1;
    f->slices = kvi_mem_zalloc(f->mem, f->count, sizeof *f->slices);
    if (!f->slices)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to repair a table");
    for (uint32_t i = 0; i < f->count; i++) {
        uint64_t start = ((first >> bits) + i) << bits;

        init_slice(f, &f->slices[i], kvi_max_u64(start, first),
                   kvi_min_u64(start | ((UINT64_C(1) << bits) - 1), last));
    }
    f->pages = 0;
    f->pages_max = 2;
    f->largest = f->usual = page_bytes(f, first);
    f->err = KV_OK;
    kvi_timers_invalidate(f->replica->cluster);
    return KV_OK;
}

void kvi_refetch_deinit(kvi_refetch *f)
{
    if (!f->slices)
        return;
    KVI_ASSERT(f->pages == 0);
    for (slice *s = f->slices; s < f->slices + f->count; s++) {
        kvi_buf_deinit(&s->after);
        kvi_buf_deinit(&s->request.object);
        kvi_buf_deinit(&s->request.sealed);
        kvi_buf_deinit(&s->request.resume);
    }
    kvi_mem_free(f->mem, f->slices);
    f->slices = NULL;
}

static bool has_ended(const kvi_refetch *f)
{
    for (uint32_t i = 0; i < f->count && !f->err; i++)
        if (f->slices[i].state != SLICE_ENDED)
            return false;
    return f->pages == 0;
}

static bool may_ask(const kvi_refetch *f, const slice *s)
{
    return s->state == SLICE_WAITING && !f->err && f->pages < f->pages_max;
}

uint64_t kvi_refetch_deadline(const kvi_refetch *f)
{
    uint64_t due = UINT64_MAX;

    if (!f->slices)
        return due;
    for (const slice *s = f->slices; s < f->slices + f->count; s++)
        due = may_ask(f, s) ? kvi_min_u64(due, s->resume_ns) : due;
    return has_ended(f) ? 0 : kvi_max_u64(due, f->resume_ns);
}

void kvi_refetch_tick(kvi_refetch *f)
{
    if (!f->slices)
        return;
    f->resume_ns = kvi_max_u64(f->resume_ns, kvi_background_turn_ns(cluster_of(f)));
    for (slice *s = f->slices; s < f->slices + f->count; s++)
        if (may_ask(f, s) && kvi_max_u64(s->resume_ns, f->resume_ns) <= cluster_of(f)->now_ns)
            fail(f, ask_page(s));
    if (!has_ended(f))
        return;
    kvi_refetch_deinit(f);
    f->done(f, f->err);
}
