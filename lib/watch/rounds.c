/*
 * The rounds of a watch; see the header for the contract.
 */
#include "watch/rounds.h"

#include "system/base/check.h"
#include "system/base/error.h"

/** A key, and its version as the watch last reported it. The version is 0 if a scan has found the
 *  key, but the watch has not reported it yet. */
typedef struct known_key {
    kvi_watch_key key;
    uint64_t version;
    struct expiry_timer *timer; /* NULL: the key does not expire */
} known_key;

/** An entry of `timers`. Its heap key is the expiry time, or KVI_WATCH_NEVER until the watched key
 *  has been read. */
typedef struct expiry_timer {
    kvi_heap_node node;
    known_key *of;
} expiry_timer;

/* The memory of one timer. It includes two slots of the heap's array, which grows by doubling. */
#define TIMER_COST (kvi_watch_pool_cost(sizeof(expiry_timer)) + 2 * sizeof(kvi_heap_node *))

/* --- known keys --------------------------------------------------------------------------- */

static known_key *known_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, known_key, key.link);
}

static known_key *find_known(const kvi_watch_rounds *r, kvi_slice key)
{
    kvi_watch_key *k = kvi_watch_keys_find(&r->known, key);

    return k ? known_of(&k->link) : NULL;
}

static void move_to(kvi_list *list, known_key *k)
{
    kvi_list_remove(&k->key.link);
    kvi_list_push_back(list, &k->key.link);
}

size_t kvi_watch_rounds_bytes(const kvi_watch_rounds *r)
{
    return r->known.bytes + r->timer_bytes;
}

static int check_limit(const kvi_watch_rounds *r, size_t more)
{
    if (more <= r->limit - kvi_watch_rounds_bytes(r))
        return KV_OK;
    return kvi_error_set(KV_ETOOBIG,
                         "cannot watch more than %u keys in %zu bytes; raise "
                         "kv_watch_options.memory, or use KV_WATCH_CHANGES",
                         (unsigned)r->known.count, r->limit);
}

/** Sets the thread's error detail for a failed allocation from the watches' memory pool. */
static int pool_error(const kvi_watch_rounds *r, int err)
{
    if (err != KV_ETOOBIG)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a key of a watch");
    return kvi_error_set(KV_ETOOBIG,
                         "cannot watch another key: all watches together have reached their limit "
                         "of %zu bytes; raise kv_options.memory, or use KV_WATCH_CHANGES",
                         r->known.pool->limit);
}

/** Adds a key to the watch's known keys. Its value is still to be read. */
static int add_known(kvi_watch_rounds *r, kvi_slice key, known_key **out)
{
    kvi_watch_key *k;
    int err = check_limit(r, kvi_watch_keys_cost(&r->known, key.len));

    if (err)
        return err;
    err = kvi_watch_keys_add(&r->known, key, &r->doubtful, &k);
    if (err)
        return pool_error(r, err);
    *out = known_of(&k->link);
    return KV_OK;
}

static int add_timer(kvi_watch_rounds *r, known_key *k, uint64_t due)
{
    kvi_watch_pool *pool = r->known.pool;
    expiry_timer *t;
    int err = check_limit(r, TIMER_COST);

    if (err)
        return err;
    if (!kvi_watch_pool_take(pool, TIMER_COST))
        return pool_error(r, KV_ETOOBIG);
    t = kvi_mem_zalloc(pool->mem, 1, sizeof *t);
    if (!t || kvi_heap_push(&r->timers, &t->node, due)) {
        kvi_mem_free(pool->mem, t);
        kvi_watch_pool_give(pool, TIMER_COST);
        return pool_error(r, KV_ENOMEM);
    }
    t->of = k;
    k->timer = t;
    r->timer_bytes += TIMER_COST;
    return KV_OK;
}

static void remove_timer(kvi_watch_rounds *r, known_key *k)
{
    if (!k->timer)
        return;
    kvi_heap_remove(&r->timers, &k->timer->node);
    kvi_mem_free(r->known.pool->mem, k->timer);
    k->timer = NULL;
    kvi_watch_pool_give(r->known.pool, TIMER_COST);
    r->timer_bytes -= TIMER_COST;
    if (kvi_heap_count(&r->timers) == 0)
        kvi_heap_deinit(&r->timers);
}

static int set_expiry(kvi_watch_rounds *r, known_key *k, int64_t expires_ms)
{
    uint64_t due = expires_ms > 0 ? (uint64_t)expires_ms : 0;

    if (expires_ms == 0)
        remove_timer(r, k);
    else if (k->timer)
        kvi_heap_change(&r->timers, &k->timer->node, due);
    else
        return add_timer(r, k, due);
    return KV_OK;
}

static void remove_known(kvi_watch_rounds *r, known_key *k)
{
    remove_timer(r, k);
    kvi_watch_keys_remove(&r->known, &k->key);
}

/* --- at any time -------------------------------------------------------------------------- */

void kvi_watch_rounds_init(kvi_watch_rounds *r, kvi_watch_memory *memory, kvi_slice key,
                           uint32_t flags, size_t limit)
{
    *r = (kvi_watch_rounds){
        .key = key,
        .limit = limit,
        .prefix = (flags & KV_WATCH_PREFIX) != 0,
        .forgets = (flags & KV_WATCH_CHANGES) != 0,
        .owes_current = true,
    };
    kvi_watch_keys_init(&r->known, &memory->kept, memory->seed, sizeof(known_key));
    kvi_list_init(&r->settled);
    kvi_list_init(&r->unseen);
    kvi_list_init(&r->doubtful);
    kvi_list_init(&r->skipped);
    kvi_heap_init(&r->timers, memory->kept.mem);
    kvi_watch_changes_init(&r->changed, &memory->changed, memory->seed);
    kvi_watch_changes_init(&r->taken, &memory->changed, memory->seed);
    kvi_watch_changes_init(&r->failed, &memory->changed, memory->seed);
    if (!r->forgets)
        kvi_watch_rounds_mark_all(r);
}

void kvi_watch_rounds_deinit(kvi_watch_rounds *r)
{
    kvi_list_move(&r->settled, &r->unseen);
    kvi_list_move(&r->settled, &r->doubtful);
    kvi_list_move(&r->settled, &r->skipped);
    while (!kvi_list_empty(&r->settled))
        remove_known(r, known_of(r->settled.next));
    kvi_heap_deinit(&r->timers);
    kvi_watch_changes_clear(&r->changed);
    kvi_watch_changes_clear(&r->taken);
    kvi_watch_changes_clear(&r->failed);
}

static bool add_change(const kvi_watch_rounds *r, kvi_watch_changes *set, kvi_slice key)
{
    kvi_watch_changes_allow_for(set, kvi_watch_rounds_bytes(r));
    return kvi_watch_changes_add(set, key, 0);
}

void kvi_watch_rounds_mark(kvi_watch_rounds *r, kvi_slice key)
{
    if (!r->prefix) {
        r->key_changed = true;
    } else if (!r->overflowed && !add_change(r, &r->changed, key)) {
        kvi_watch_changes_clear(&r->changed);
        r->list = r->overflowed = true;
    }
}

/* Requests a listing, a scan of the whole watched range. Keeps the keys that are marked as changed,
 * because the listing may be late, or may fail. */
void kvi_watch_rounds_mark_all(kvi_watch_rounds *r)
{
    r->list = r->prefix || r->forgets;
    r->key_changed = !r->list;
}

/** Marks the keys of `set` as changed, so that the watch's next round reads them. Then empties
 *  `set`. */
static void mark_again(kvi_watch_rounds *r, kvi_watch_changes *set)
{
    KVI_LIST_EACH(l, &set->order)
        kvi_watch_rounds_mark(r, kvi_watch_keys_slice(&set->keys, &kvi_watch_change_of(l)->key));
    kvi_watch_changes_clear(set);
}

static bool holds_work(const kvi_watch_rounds *r)
{
    return r->list_failed || r->key_failed || !kvi_watch_changes_empty(&r->failed) ||
           !kvi_list_empty(&r->skipped);
}

void kvi_watch_rounds_retry(kvi_watch_rounds *r)
{
    KVI_ASSERT(!r->running);
    if (r->list_failed)
        kvi_watch_rounds_mark_all(r);
    r->key_changed |= r->key_failed;
    r->list_failed = r->key_failed = false;
    mark_again(r, &r->failed);
    kvi_list_move(&r->doubtful, &r->skipped);
}

int64_t kvi_watch_rounds_next_expiry_ms(const kvi_watch_rounds *r)
{
    const kvi_heap_node *first = kvi_heap_peek(&r->timers);

    return first ? (int64_t)first->key : KVI_WATCH_NEVER;
}

static bool expiry_is_due(const kvi_watch_rounds *r, int64_t now_ms)
{
    int64_t next_ms = kvi_watch_rounds_next_expiry_ms(r);

    return next_ms != KVI_WATCH_NEVER && next_ms <= now_ms;
}

bool kvi_watch_rounds_is_due(const kvi_watch_rounds *r, int64_t now_ms)
{
    if (r->running)
        return false;
    return r->list || r->listing || r->key_changed || (r->owes_current && !holds_work(r)) ||
           !kvi_watch_changes_empty(&r->changed) || !kvi_list_empty(&r->doubtful) ||
           expiry_is_due(r, now_ms);
}

bool kvi_watch_rounds_has_changes(const kvi_watch_rounds *r)
{
    return r->key_taken || !kvi_watch_changes_empty(&r->taken);
}

enum kvi_watch_step kvi_watch_rounds_step(const kvi_watch_rounds *r)
{
    if (!r->running)
        return KVI_WATCH_IDLE;
    if (r->listing && r->forgets)
        return KVI_WATCH_MISSED;
    if (kvi_watch_rounds_has_changes(r) || !kvi_list_empty(&r->doubtful))
        return KVI_WATCH_READ;
    return r->listing ? KVI_WATCH_LIST : KVI_WATCH_END;
}

/* --- a round ------------------------------------------------------------------------------ */

void kvi_watch_rounds_take_changes(kvi_watch_rounds *r)
{
    r->key_taken = r->key_changed;
    r->key_changed = false;
    kvi_watch_changes_move(&r->taken, &r->changed);
}

bool kvi_watch_rounds_begin(kvi_watch_rounds *r, int64_t now_ms)
{
    bool lists_anew = r->list;

    KVI_ASSERT(!r->running);
    r->running = true;
    r->listing |= lists_anew;
    r->list = r->overflowed = false;
    kvi_watch_rounds_take_changes(r);
    if (lists_anew)
        kvi_list_move(&r->unseen, &r->settled);
    while (expiry_is_due(r, now_ms)) {
        expiry_timer *t = KVI_CONTAINER_OF(kvi_heap_peek(&r->timers), expiry_timer, node);

        kvi_heap_change(&r->timers, &t->node, KVI_WATCH_NEVER);
        move_to(&r->doubtful, t->of);
    }
    return lists_anew;
}

size_t kvi_watch_rounds_peek(const kvi_watch_rounds *r, kvi_slice *keys, size_t max)
{
    size_t count = 0;

    KVI_ASSERT(r->running && max > 0);
    if (r->key_taken) {
        keys[0] = r->key;
        return 1;
    }
    for (kvi_list *l = r->taken.order.next; l != &r->taken.order && count < max; l = l->next)
        keys[count++] = kvi_watch_keys_slice(&r->taken.keys, &kvi_watch_change_of(l)->key);
    for (kvi_list *l = r->doubtful.next; l != &r->doubtful && count < max; l = l->next) {
        kvi_slice key = kvi_watch_keys_slice(&r->known, &known_of(l)->key);

        if (!kvi_watch_keys_find(&r->taken.keys, key))
            keys[count++] = key;
    }
    return count;
}

/** Marks a key as done for the watch's current round of reads. `taken` is the key's entry in
 *  r->taken, or NULL. */
static void finish_key(kvi_watch_rounds *r, kvi_watch_key *taken)
{
    r->key_taken = false;
    if (taken)
        kvi_watch_keys_remove(&r->taken.keys, taken);
}

/** Stores the version of a key that has a value. k is the key's entry among the known keys, or NULL
 *  if it has none yet. */
static int remember(kvi_watch_rounds *r, known_key *k, kvi_slice key, uint64_t version,
                    int64_t expires_ms)
{
    int err = k ? KV_OK : add_known(r, key, &k);

    if (err)
        return err;
    err = set_expiry(r, k, expires_ms);
    move_to(err ? &r->doubtful : &r->settled, k);
    if (!err)
        k->version = version;
    return err;
}

int kvi_watch_rounds_note(kvi_watch_rounds *r, kvi_slice key, uint64_t version, int64_t expires_ms,
                          uint8_t *event)
{
    kvi_watch_key *taken = kvi_watch_keys_find(&r->taken.keys, key);
    kvi_watch_key *failed = kvi_watch_keys_find(&r->failed.keys, key);
    known_key *k = find_known(r, key);
    bool differs = r->forgets || version != (k ? k->version : 0);
    int err = KV_OK;

    KVI_ASSERT(r->running);
    if (version != 0 && !r->forgets)
        err = remember(r, k, key, version, expires_ms);
    else if (k)
        remove_known(r, k);
    if (err)
        return err;
    finish_key(r, taken);
    r->key_failed = false;
    if (failed)
        kvi_watch_keys_remove(&r->failed.keys, failed);
    r->owes_current |= differs;
    *event = !differs ? 0 : version != 0 ? KV_EVENT_VALUE : KV_EVENT_GONE;
    return KV_OK;
}

/** Returns whether this is the first failure since the watch last reported that it is up to date
 *  (KV_EVENT_CURRENT). */
static bool note_failure(kvi_watch_rounds *r)
{
    bool first = !r->failing;

    r->failing = r->owes_current = true;
    return first;
}

static void hold_key(kvi_watch_rounds *r, kvi_slice key)
{
    known_key *k = find_known(r, key);

    if (k)
        move_to(&r->skipped, k);
    else if (!r->prefix)
        r->key_failed = true;
    else if (!add_change(r, &r->failed, key))
        r->list_failed = true;
    finish_key(r, kvi_watch_keys_find(&r->taken.keys, key));
}

bool kvi_watch_rounds_skip(kvi_watch_rounds *r, kvi_slice key)
{
    KVI_ASSERT(r->running);
    hold_key(r, key);
    return note_failure(r);
}

bool kvi_watch_rounds_skip_listing(kvi_watch_rounds *r, bool goes_on)
{
    r->list_failed = true;
    r->listing = r->listing && goes_on;
    return note_failure(r);
}

int kvi_watch_rounds_listed(kvi_watch_rounds *r, kvi_slice key, uint64_t version)
{
    known_key *k = find_known(r, key);
    bool awaits_read;

    KVI_ASSERT(r->running && r->listing && version != 0);
    if (!k)
        return add_known(r, key, &k);
    /* A key whose expiry has come must be read even if its version is unchanged, because only a
     * read restarts its timer. */
    awaits_read = k->timer && k->timer->node.key == KVI_WATCH_NEVER;
    move_to(k->version == version && !awaits_read ? &r->settled : &r->doubtful, k);
    return KV_OK;
}

void kvi_watch_rounds_end_listing(kvi_watch_rounds *r)
{
    KVI_ASSERT(r->running && r->listing);
    kvi_list_move(&r->doubtful, &r->unseen);
    r->listing = false;
}

void kvi_watch_rounds_note_missed(kvi_watch_rounds *r)
{
    KVI_ASSERT(kvi_watch_rounds_step(r) == KVI_WATCH_MISSED);
    kvi_watch_changes_clear(&r->taken);
    r->listing = r->key_taken = false;
    r->owes_current = true;
}

bool kvi_watch_rounds_end(kvi_watch_rounds *r)
{
    bool current = r->owes_current && !holds_work(r);

    KVI_ASSERT(kvi_watch_rounds_step(r) == KVI_WATCH_END);
    r->running = false;
    if (current)
        r->owes_current = r->failing = false;
    return current;
}

void kvi_watch_rounds_put_back(kvi_watch_rounds *r)
{
    r->key_changed |= r->key_taken;
    mark_again(r, &r->taken);
    r->running = r->key_taken = false;
}

bool kvi_watch_rounds_fail(kvi_watch_rounds *r)
{
    kvi_slice key;

    while (r->running && kvi_watch_rounds_peek(r, &key, 1) > 0)
        hold_key(r, key);
    r->running = false;
    return r->listing ? kvi_watch_rounds_skip_listing(r, false) : note_failure(r);
}
