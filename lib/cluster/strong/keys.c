/*
 * The queue of writes of each key, and what this node remembers of its last write; see strong.h.
 *
 * Keys are found by a hash. Two keys with the same hash share a queue, which only costs time. The
 * remembered write is used only if the key itself matches.
 */
#include "cluster/strong/impl.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/number.h"

/* The cached state of keys without requests may take at most 1 / IDLE_KEYS_PART of the memory
 * budget. */
#define IDLE_KEYS_PART 16u

static uint64_t hash_of(const kvi_strong *s)
{
    return kvi_hash64(s->key.data, s->key.len, s->token ^ s->space);
}

static bool is_key(const kvi_strong_key *k, const kvi_strong *s)
{
    return k->space == s->space && kvi_slice_eq(kvi_buf_slice(&k->key), s->key);
}

static size_t size_of(const kvi_strong_key *k)
{
    return sizeof *k + k->key.cap + k->version.cap;
}

static size_t idle_bytes_max(const kvi_strong_proposer *proposer)
{
    return kvi_min_size(KVI_STRONG_KEYS_BYTES, proposer->jobs->budget->limit / IDLE_KEYS_PART);
}

static kvi_strong_key *take_oldest(kvi_strong_proposer *proposer)
{
    kvi_strong_key *k = KVI_LIST_FIRST(&proposer->idle, kvi_strong_key, recent);

    KVI_ASSERT(!k->writer && kvi_list_empty(&k->waiting));
    (void)kvi_map_remove(&proposer->keys, k->hash);
    kvi_list_remove(&k->recent);
    proposer->idle_bytes -= size_of(k);
    k->epoch = k->crowd_until_ns = 0;
    return k;
}

static void free_key(kvi_strong_proposer *proposer, kvi_strong_key *k)
{
    kvi_buf_deinit(&k->key);
    kvi_buf_deinit(&k->version);
    kvi_mem_free(proposer->jobs->mem, k);
}

void kvi_strong_proposer_init(kvi_strong_proposer *proposer, kvi_jobs *jobs)
{
    *proposer = (kvi_strong_proposer){.jobs = jobs};
    kvi_map_init(&proposer->keys, jobs->mem);
    kvi_list_init(&proposer->idle);
}

void kvi_strong_proposer_deinit(kvi_strong_proposer *proposer)
{
    while (!kvi_list_empty(&proposer->idle))
        free_key(proposer, take_oldest(proposer));
    KVI_ASSERT(proposer->idle_bytes == 0);
    KVI_ASSERT(kvi_map_count(&proposer->keys) == 0);
    kvi_map_deinit(&proposer->keys);
}

/* Returns an empty entry for a key, or NULL if there is no memory. If idle keys use almost all of
 * their memory limit, the oldest entry is reused. */
static kvi_strong_key *unknown_key(kvi_strong_proposer *proposer)
{
    kvi_strong_key *k;

    if (proposer->idle_bytes > idle_bytes_max(proposer) / 16 * 15)
        return take_oldest(proposer);
    k = kvi_mem_zalloc(proposer->jobs->mem, 1, sizeof *k);
    if (!k)
        return NULL;
    kvi_list_init(&k->recent);
    kvi_list_init(&k->waiting);
    kvi_buf_init(&k->key, proposer->jobs->mem);
    kvi_buf_init(&k->version, proposer->jobs->mem);
    return k;
}

static int new_key(kvi_strong_proposer *proposer, uint64_t hash, kvi_strong_key **out)
{
    kvi_strong_key *k = unknown_key(proposer);

    if (!k)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a write");
    k->hash = hash;
    if (kvi_map_insert(&proposer->keys, hash, k)) {
        free_key(proposer, k);
        return KV_ENOMEM;
    }
    *out = k;
    return KV_OK;
}

int kvi_strong_enter(kvi_strong *s)
{
    kvi_strong_proposer *proposer = s->proposer;
    uint64_t hash = hash_of(s);
    kvi_strong_key *k = kvi_map_find(&proposer->keys, hash);
    int err = k ? KV_OK : new_key(proposer, hash, &k);

    if (err)
        return err;
    s->turn = k;
    if (k->writer) {
        kvi_list_push_back(&k->waiting, &s->waits);
        return KVI_PENDING;
    }
    proposer->idle_bytes -= kvi_list_empty(&k->recent) ? 0 : size_of(k);
    kvi_list_remove(&k->recent);
    k->writer = s;
    return KV_OK;
}

/* Returns the waiting request that proposes next, normally the first. If the queue begins with
 * several unconditional writes, returns the last of those writes. That last write supersedes the
 * earlier ones, and inherits the earliest of their start times, because older requests get higher
 * ballots. */
static kvi_strong *next_writer(const kvi_strong_key *k)
{
    kvi_strong *next = KVI_LIST_FIRST(&k->waiting, kvi_strong, waits);

    KVI_LIST_EACH(n, &k->waiting) {
        kvi_strong *s = KVI_CONTAINER_OF(n, kvi_strong, waits);

        if (!kvi_strong_is_blind(s))
            break;
        if (!next->replaced)
            s->since_ns = kvi_min_u64(s->since_ns, next->since_ns);
        next = s;
    }
    return next;
}

void kvi_strong_leave(kvi_strong *s)
{
    kvi_strong_proposer *proposer = s->proposer;
    kvi_strong_key *k = s->turn;

    if (!k)
        return;
    s->turn = NULL;
    if (k->writer != s) {
        kvi_list_remove(&s->waits);
        return;
    }
    k->writer = NULL;
    if (!kvi_list_empty(&k->waiting)) {
        k->writer = next_writer(k);
        kvi_list_remove(&k->writer->waits);
        /* A bundle is a group of writes in one proposal. Its completion callbacks often submit more
         * additions. The next bundle waits for one iteration of the main loop to include them.
         * Otherwise the additions would split into two alternating bundles. */
        if (s->updates && k->writer->updates)
            k->writer->resume_ns = kvi_max_u64(k->writer->resume_ns, kvi_strong_now(s) + 1);
        kvi_job_wake(&k->writer->job, s->job.cluster->now_ns);
        return;
    }
    kvi_list_push_back(&proposer->idle, &k->recent);
    proposer->idle_bytes += size_of(k);
    while (proposer->idle_bytes > idle_bytes_max(proposer))
        free_key(proposer, take_oldest(proposer));
}

bool kvi_strong_recall(kvi_strong *s, kvi_paxos_ballot *promised, kvi_object *o)
{
    kvi_strong_key *k = s->turn;

    /* After a conflict with another proposer, this node's cached last write of the key is stale. */
    if (!s->request || !k || s->tries > 0 || s->crowd_ns)
        return false;
    /* An addition or a touch needs the value. If that is not cached, it must send a PREPARE. */
    if (s->updates && !k->complete)
        k->epoch = 0;
    if (k->epoch != s->voters.epoch || k->promised.node != s->writer || !is_key(k, s) ||
        kvi_object_decode(o, kvi_buf_slice(&k->version)))
        return false;
    *promised = k->promised;
    return true;
}

bool kvi_strong_is_fresh(const kvi_strong *s)
{
    return kvi_job_order(&s->job) < s->turn->round;
}

void kvi_strong_replace_waiting(const kvi_strong *s)
{
    KVI_LIST_EACH(n, &s->turn->waiting) {
        kvi_strong *w = KVI_CONTAINER_OF(n, kvi_strong, waits);

        if (w->begun > s->begun || !kvi_strong_is_blind(w))
            break;
        if (w->space != s->space || !kvi_slice_eq(w->key, s->key))
            continue;
        w->replaced = true;
        /* If s has learned its outcome without an ACCEPT, the voters that already had the version
         * count as having accepted it. */
        w->accepted = s->accepted ? s->accepted : s->agreed;
        w->durability = s->durability;
        kvi_job_wake(&w->job, kvi_strong_now(s));
    }
}

void kvi_strong_remember(kvi_strong *s, kvi_paxos_ballot accepted, const kvi_object *o)
{
    kvi_strong_key *k = s->turn;
    kvi_slice value = {NULL, 0};
    int err;

    if (!k)
        return;
    /* Only additions and touches need the cached value, and they tend to come in series. So the
     * value is cached only after an addition or a touch. */
    value = o->siblings[0].value;
    k->complete = s->updates && value.len <= KVI_NUMBER_LEN_MAX;
    if (!k->complete)
        o->siblings[0].value = kvi_slice_of(NULL, 0);
    kvi_buf_clear(&k->version);
    err = kvi_object_encode(o, &k->version);
    o->siblings[0].value = value;
    if (!err)
        err = kvi_buf_set(&k->key, s->key.data, s->key.len);
    k->space = s->space;
    k->promised = kvi_register_next(accepted);
    k->round = kvi_job_order(&s->job);
    k->round_ns = s->round_ns;
    k->decided_ns = kvi_strong_now(s);
    k->accepted = s->accepted;
    k->durability = s->durability;
    k->epoch = err ? 0 : s->voters.epoch;
}

bool kvi_strong_is_blind(const kvi_strong *s)
{
    const kvi_request *r = s->request;

    return r && (r->call == KVI_REQUEST_PUT || r->call == KVI_REQUEST_DELETE) && !r->condition &&
           r->context.len == 0;
}
