/*
 * Open tables; see the header for the contract.
 *
 * The eviction list (a CLOCK list) holds one reference to each of its tables. An eviction releases
 * that reference by epoch-based reclamation, because readers may have loaded the table.
 * kvi_lsm_tables_forget() releases the reference at once, because no reader can be using the table
 * then.
 */
#include "engine/lsm/tables/tables.h"

#include "engine/lsm/tables/table_descriptors.h"
#include "engine/manifest/file_names.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* Open tables take at most 1 / BUDGET_SHARE of the budget. Those with their whole index and filter
 * in memory take at most WHOLE_EIGHTHS eighths of the budget, which leaves some memory for the
 * other tables. These shares are large, because lookups are faster with the whole index and filter
 * in memory, and memory spent on an index saves more reads than memory spent on data blocks. */
#define BUDGET_SHARE  2
#define WHOLE_EIGHTHS 3

/* If the upper levels together have at most 1 / STAYING_SHARE of the open tables, the tables of
 * these levels are never evicted, because lookups use them so often. */
#define STAYING_SHARE 8u

/* While this many evicted tables still wait for their readers, newly opened tables are not cached
 * (tables.h, 7). */
#define CLOSING_MAX 4u

/* A lack of file descriptors lowers the limit of open tables. After this time, the limit is doubled
 * again. */
#define RECOVER_NS (10 * KVI_SECOND_NS)

/* How often a reader tries again after a lack of file descriptors, although it has found no table
 * to close or to wait for. */
#define IDLE_RETRIES 50u

void kvi_lsm_tables_init(kvi_lsm_tables *t, const kvi_os_env *env, const kvi_sst_env *sst,
                         kvi_os_dir *dir, kvi_epoch *epoch)
{
    t->env = env;
    t->sst = sst;
    t->dir = dir;
    t->epoch = epoch;
    kvi_os_mutex_init(&t->lock, KVI_RANK_TABLES, env->jitter);
    kvi_list_init(&t->clock);
    t->open_count = t->closing = 0;
    t->open_max = KVI_LSM_TABLES_OPEN;
    t->open_max_before = 0;
    t->changed_ns = 0;
    atomic_init(&t->pool, NULL);
    kvi_os_mutex_init(&t->wait_lock, KVI_RANK_LEAF, NULL);
    kvi_os_cond_init(&t->woken);
    t->visitors = t->awaited = t->wakeups = 0;
    t->memory = 0;
    t->memory_max = sst->budget->limit / BUDGET_SHARE;
    t->whole_max = sst->budget->limit / 8 * WHOLE_EIGHTHS;
    for (uint32_t i = 0; i < KVI_LSM_LEVELS; i++) {
        t->level[i] = (kvi_lsm_open_level){.count = 0};
        kvi_list_init(&t->level[i].whole);
    }
}

void kvi_lsm_tables_deinit(kvi_lsm_tables *t)
{
    KVI_ASSERT(kvi_list_empty(&t->clock) && t->open_count + t->closing == 0 && t->memory == 0);
    kvi_os_cond_deinit(&t->woken);
    kvi_os_mutex_deinit(&t->wait_lock);
    kvi_os_mutex_deinit(&t->lock);
}

void kvi_lsm_table_ref(kvi_lsm_table *t)
{
    uint32_t before = atomic_fetch_add_explicit(&t->refs, 1, memory_order_relaxed);

    KVI_ASSERT(before > 0);
}

void kvi_lsm_table_unref(kvi_lsm_table *t)
{
    uint32_t before = atomic_fetch_sub_explicit(&t->refs, 1, memory_order_acq_rel);

    KVI_ASSERT(before > 0);
    if (before > 1)
        return;
    kvi_sst_table_close(t->table);
    kvi_lsm_table_set_awaited(t, false);
    kvi_mem_free(t->owner->sst->mem, t);
}

/* Releases the eviction list's reference to an evicted table. Called without the lock. */
static void release(kvi_retired *retired)
{
    kvi_lsm_table *table = KVI_CONTAINER_OF(retired, kvi_lsm_table, retired);
    kvi_lsm_tables *t = table->owner;

    kvi_lsm_table_unref(table);
    kvi_os_mutex_lock(&t->lock);
    t->closing--;
    if (t->pool)
        t->pool->open--;
    kvi_os_mutex_unlock(&t->lock);
}

/* --- the clock, protected by the lock ----------------------------------------------------- */

static void level_add(kvi_lsm_tables *t, kvi_lsm_table *table)
{
    kvi_lsm_open_level *level = &t->level[table->file->level];

    level->count++;
    if (kvi_sst_table_can_shrink(table->table)) {
        kvi_list_push_back(&level->whole, &table->whole_link);
        level->whole_memory += kvi_sst_table_memory(table->table);
    }
}

static void level_remove(kvi_lsm_tables *t, kvi_lsm_table *table)
{
    kvi_lsm_open_level *level = &t->level[table->file->level];

    level->count--;
    if (kvi_sst_table_can_shrink(table->table)) {
        kvi_list_remove(&table->whole_link);
        level->whole_memory -= kvi_sst_table_memory(table->table);
    }
}

void kvi_lsm_tables_set_level(kvi_lsm_tables *t, kvi_version_file *f, uint32_t level)
{
    kvi_lsm_table *table;

    KVI_ASSERT(level < KVI_LSM_LEVELS);
    kvi_os_mutex_lock(&t->lock);
    table = atomic_load(&f->table);
    if (table)
        level_remove(t, table);
    f->level = (uint8_t)level;
    if (table)
        level_add(t, table);
    kvi_os_mutex_unlock(&t->lock);
}

static void clock_add(kvi_lsm_tables *t, kvi_lsm_table *table)
{
    KVI_ASSERT(kvi_os_mutex_held(&t->lock));
    kvi_list_push_back(&t->clock, &table->link);
    level_add(t, table);
    t->open_count++;
    if (t->pool)
        t->pool->open++;
    t->memory += kvi_sst_table_memory(table->table);
    atomic_store(&table->file->table, table);
    kvi_lsm_table_set_awaited(table, false);
}

static void clock_remove(kvi_lsm_tables *t, kvi_lsm_table *table)
{
    KVI_ASSERT(kvi_os_mutex_held(&t->lock) && t->open_count > 0);
    atomic_store(&table->file->table, NULL);
    kvi_lsm_table_set_awaited(table, true);
    kvi_list_remove(&table->link);
    level_remove(t, table);
    t->open_count--;
    t->closing++;
    t->memory -= kvi_sst_table_memory(table->table);
}

/* Returns whether eviction skips the table. It does if the table was used since the clock hand last
 * passed, or if a cursor keeps the table open, so that evicting it would free nothing. */
static bool spared(kvi_lsm_table *table)
{
    bool used = atomic_exchange_explicit(&table->used, false, memory_order_relaxed);

    return used || atomic_load_explicit(&table->cursors, memory_order_relaxed) > 0;
}

static bool is_within_limits(const kvi_lsm_tables *t)
{
    return t->open_count <= kvi_lsm_tables_open_limit(t) && t->memory <= t->memory_max;
}

/* Moves the hand of the CLOCK eviction list to a pseudo-random place, derived from a file number.
 * If readers use the tables in turn, the oldest one is needed next, so evicting in order would make
 * every use miss. */
static void move_hand(kvi_lsm_tables *t, uint64_t number)
{
    kvi_list *first = t->clock.next;

    for (uint64_t steps = kvi_mix64(number) % t->open_count; steps > 0; steps--)
        first = first->next;
    kvi_list_remove(&t->clock);
    kvi_list_push_back(first, &t->clock);
}

/* One step of CLOCK eviction: moves the hand past one table, and evicts that table unless it is
 * `keep` or spared() is true. */
static void check_next(kvi_lsm_tables *t, const kvi_lsm_table *keep, kvi_list *evicted)
{
    kvi_lsm_table *table = KVI_LIST_FIRST(&t->clock, kvi_lsm_table, link);

    if (table == keep || spared(table)) {
        kvi_list_remove(&table->link);
        kvi_list_push_back(&t->clock, &table->link);
        return;
    }
    clock_remove(t, table);
    kvi_list_push_back(evicted, &table->link);
}

/* Evicts tables until the open tables are within their limits, or each table was checked twice.
 * Never evicts `keep`. */
static void evict(kvi_lsm_tables *t, const kvi_lsm_table *keep, kvi_list *evicted)
{
    uint32_t checks = 2 * t->open_count;

    if (keep && !is_within_limits(t))
        move_hand(t, keep->file->number);
    for (; checks > 0 && !is_within_limits(t); checks--)
        check_next(t, keep, evicted);
}

/* Returns the memory for tables with a whole index: whole_max, or less if the metadata of the
 * version's tables has lowered memory_max (charge.h). So tables switch to partitioned indexes
 * before any table has to be evicted. */
static size_t whole_limit(const kvi_lsm_tables *t)
{
    return kvi_min_size(t->whole_max, t->memory_max / 8 * WHOLE_EIGHTHS * BUDGET_SHARE);
}

/* Evicts tables that hold their whole index in memory, from the levels deeper than `upper`, until
 * the memory of the open tables is within whole_limit(). Skips referenced tables, because closing
 * them would free nothing. */
static void evict_deeper(kvi_lsm_tables *t, uint32_t upper, kvi_list *evicted)
{
    for (uint32_t i = KVI_LSM_LEVELS - 1; i > upper; i--) {
        kvi_list *whole = &t->level[i].whole;

        for (kvi_list *n = whole->next; n != whole && t->memory > whole_limit(t);) {
            kvi_lsm_table *table = KVI_CONTAINER_OF(n, kvi_lsm_table, whole_link);

            n = n->next;
            if (atomic_load_explicit(&table->refs, memory_order_relaxed) > 1)
                continue;
            clock_remove(t, table);
            kvi_list_push_back(evicted, &table->link);
        }
    }
}

/* Retires evicted tables: readers that loaded one may use it until their epoch ends. Returns
 * whether there was any. Called without the lock. */
static bool retire_all(kvi_lsm_tables *t, kvi_list *evicted)
{
    bool any = !kvi_list_empty(evicted);

    while (!kvi_list_empty(evicted)) {
        kvi_lsm_table *gone = KVI_LIST_FIRST(evicted, kvi_lsm_table, link);

        kvi_list_remove(&gone->link);
        kvi_epoch_retire(t->epoch, &gone->retired, release);
    }
    return any;
}

void kvi_lsm_tables_close_unused(kvi_lsm_tables *t)
{
    kvi_list evicted;

    kvi_list_init(&evicted);
    kvi_os_mutex_lock(&t->lock);
    for (kvi_list *n = t->clock.next; n != &t->clock;) {
        kvi_lsm_table *table = KVI_CONTAINER_OF(n, kvi_lsm_table, link);

        n = n->next;
        if (atomic_load_explicit(&table->refs, memory_order_relaxed) > 1)
            continue;
        clock_remove(t, table);
        kvi_list_push_back(&evicted, &table->link);
    }
    kvi_os_mutex_unlock(&t->lock);
    (void)retire_all(t, &evicted);
    (void)kvi_epoch_poll(t->epoch);
}

/* Raises open_max again, some time after a lack of file descriptors has lowered it. The next open
 * of a table then shows whether there are enough descriptors. */
static void recover(kvi_lsm_tables *t)
{
    uint64_t now;

    KVI_ASSERT(kvi_os_mutex_held(&t->lock));
    if (KVI_LIKELY(t->open_max >= t->open_max_before) || t->open_count <= t->open_max)
        return;
    now = kvi_os_mono_ns(t->env->clock);
    if (now - t->changed_ns < RECOVER_NS)
        return;
    t->open_max = (uint32_t)kvi_min_u64(t->open_max_before, 2 * (uint64_t)t->open_max);
    t->changed_ns = now;
}

/* Closes about half of the tables, and keeps fewer open for a while. Returns whether any table was
 * closed. */
static bool close_half(kvi_lsm_tables *t)
{
    kvi_list evicted;

    kvi_list_init(&evicted);
    kvi_os_mutex_lock(&t->lock);
    t->open_max_before = (uint32_t)kvi_max_u64(t->open_max_before, t->open_max);
    t->changed_ns = kvi_os_mono_ns(t->env->clock);
    t->open_max = (uint32_t)kvi_min_u64(t->open_max, t->open_count / 2 + 1);
    evict(t, NULL, &evicted);
    kvi_os_mutex_unlock(&t->lock);
    return retire_all(t, &evicted);
}

bool kvi_lsm_tables_close_one(kvi_lsm_tables *t, bool insists)
{
    kvi_list evicted;

    kvi_list_init(&evicted);
    kvi_os_mutex_lock(&t->lock);
    for (uint32_t checks = insists ? 2 * t->open_count : t->open_count > 0;
         checks > 0 && kvi_list_empty(&evicted); checks--)
        check_next(t, NULL, &evicted);
    kvi_os_mutex_unlock(&t->lock);
    return retire_all(t, &evicted);
}

/* Returns whether too many evicted tables still wait for their readers. Before deciding, it closes
 * the tables that no reader uses any more, because the store may have no thread that does so. The
 * caller holds no lock and is not within an epoch. */
static bool is_held_up(kvi_lsm_tables *t)
{
    if (t->closing >= CLOSING_MAX)
        (void)kvi_epoch_poll(t->epoch);
    return t->closing >= CLOSING_MAX;
}

/* Finds the next store in the shared descriptor pool, other than this one, with more than `above`
 * open tables, and closes one of those tables. Returns whether it did. If `lacks` is set, the
 * caller needs that descriptor, so this function waits until the table is closed. */
static bool close_elsewhere(kvi_lsm_tables *t, uint32_t above, bool lacks)
{
    kvi_os_descriptor_pool *pool = t->pool;
    bool closed = false, insists = true;

    if (!pool)
        return false;
    kvi_os_mutex_lock(&pool->lock);
    for (uint32_t asked = 0; !closed && insists && asked < pool->member_count; asked++) {
        kvi_lsm_tables *other = KVI_LIST_FIRST(&pool->members, kvi_lsm_tables, pool_link);

        kvi_list_remove(&other->pool_link);
        kvi_list_push_back(&pool->members, &other->pool_link);
        if (other == t || other->open_count <= above)
            continue;
        insists = lacks || t->open_count < kvi_max_u64(other->open_count, KVI_LSM_TABLES_OPEN_MIN);
        other->visitors++;
        kvi_os_mutex_unlock(&pool->lock);
        closed = (lacks || !is_held_up(other)) && kvi_lsm_tables_close_one(other, insists);
        if (closed && lacks)
            (void)kvi_lsm_tables_await(other);
        kvi_os_mutex_lock(&pool->lock);
        other->visitors--;
        kvi_os_cond_broadcast(&pool->visited);
    }
    kvi_os_mutex_unlock(&pool->lock);
    return closed;
}

/* If the descriptor pool that all stores share is at its limit of open tables, tries to close a
 * table of another store (table_descriptors.h, 2). Called before a table is opened. The caller
 * holds no lock and is not within an epoch. */
static void make_space(kvi_lsm_tables *t)
{
    const kvi_os_descriptor_pool *pool = t->pool;

    if (!is_held_up(t) && pool && pool->open >= pool->max && t->open_count < KVI_LSM_TABLES_OPEN)
        (void)close_elsewhere(t, 0, false);
}

bool kvi_lsm_tables_free_descriptors(kvi_lsm_tables *t)
{
    return kvi_lsm_tables_await(t) || close_elsewhere(t, t->open_count, true) || close_half(t) ||
           close_elsewhere(t, 0, true);
}

bool kvi_lsm_tables_may_retry(kvi_lsm_tables *t, unsigned *idle)
{
    return kvi_lsm_tables_free_descriptors(t) || (*idle)++ < IDLE_RETRIES;
}

/* --- opening ------------------------------------------------------------------------------ */

int kvi_lsm_tables_open_file(const kvi_lsm_tables *t, const kvi_version_file *f, kvi_os_file **out)
{
    kvi_file_name name;
    int err;

    kvi_file_name_table(name, f->number);
    err = t->dir->ops->open(t->dir, name, KVI_OS_READ, out);
    if (err == KV_ENOENT)
        err = kvi_error_set(KV_ECORRUPT, "table %s is missing", name);
    return err ? err : kvi_crypt_file_reader(t->sst->crypt, t->sst->mem, f->number, out);
}

/* Returns the memory that the table of f may take for its whole index and filter. Returns 0 if f is
 * in a large level and the limit of open tables is reached. Such a table will soon be closed again,
 * so opening it should read as little as possible. */
static size_t space_for_whole(kvi_lsm_tables *t, const kvi_version_file *f)
{
    size_t taken, limit;
    uint32_t upper, most;
    bool stays;

    kvi_os_mutex_lock(&t->lock);
    taken = t->memory;
    limit = whole_limit(t);
    upper = t->open_count;
    for (uint32_t i = f->level + 1u; i < KVI_LSM_LEVELS; i++) {
        taken -= t->level[i].whole_memory;
        upper -= t->level[i].count;
    }
    most = kvi_lsm_tables_open_limit(t);
    stays = t->closing < CLOSING_MAX && (t->open_count < most || upper < most / STAYING_SHARE);
    kvi_os_mutex_unlock(&t->lock);
    return stays && taken < limit ? limit - taken : 0;
}

static int open_table(kvi_lsm_tables *t, kvi_version_file *f, kvi_lsm_table **out)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(f);
    const kvi_mem *mem = t->sst->mem;
    kvi_lsm_table *table = kvi_mem_zalloc(mem, 1, sizeof *table);
    kvi_os_file *file = NULL;
    int err;

    if (!table)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a table");
    table->owner = t;
    make_space(t);
    err = kvi_lsm_tables_open_file(t, f, &file);
    if (err)
        goto fail;
    kvi_lsm_table_set_awaited(table, true);
    err = kvi_sst_table_open_within(t->sst, file, f->number, space_for_whole(t, f), &table->table);
    if (!err && t->sst->decoded_often)
        kvi_sst_table_count_decoding(table->table, &f->decoded, kvi_version_file_decoded_limit(f));
    if (!err && t->sst->map_files) /* never map a damaged table, which may have bad sectors */
        kvi_sst_table_map(table->table);
    if (err == KV_ECORRUPT || err == KV_EIO)
        err = kvi_sst_table_open_damaged(t->sst, file, f->number, &recorded, &table->table);
    if (err)
        goto fail;
    atomic_init(&table->refs, 1);
    atomic_init(&table->used, false); /* so a table that is used only once is evicted first */
    table->file = f;
    kvi_list_init(&table->link);
    *out = table;
    return KV_OK;

fail:
    if (file)
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
    kvi_lsm_table_set_awaited(table, false);
    kvi_mem_free(mem, table);
    if (!kvi_sst_is_damage(err))
        return err;
    if (t->sst->damaged)
        t->sst->damaged(t->sst->user, f->number);
    (void)kvi_sst_append_key_range(t->sst, f->smallest, f->largest, err);
    return err;
}

/* Opens the table without the lock. If another thread has opened the same table meanwhile, uses
 * that thread's table object. */
static int open_and_add(kvi_lsm_tables *t, kvi_version_file *f, kvi_lsm_table **out)
{
    kvi_lsm_table *mine = NULL, *table;
    kvi_list evicted;
    int err = open_table(t, f, &mine);

    if (err)
        return err;
    kvi_list_init(&evicted);
    kvi_os_mutex_lock(&t->lock);
    table = atomic_load(&f->table);
    if (table) {
        kvi_lsm_table_ref(table); /* the caller's reference */
    } else if (t->closing >= CLOSING_MAX) {
        table = mine; /* the table is not cached, so the caller gets the only reference */
    } else {
        table = mine;
        kvi_lsm_table_ref(table);
        clock_add(t, table);
        recover(t);
        if (kvi_sst_table_can_shrink(table->table))
            evict_deeper(t, f->level, &evicted);
        evict(t, table, &evicted);
    }
    kvi_os_mutex_unlock(&t->lock);

    if (table != mine)
        kvi_lsm_table_unref(mine);
    (void)retire_all(t, &evicted);
    *out = table;
    return KV_OK;
}

int kvi_lsm_tables_get(kvi_lsm_tables *t, kvi_version_file *f, bool memory_only,
                       kvi_lsm_table **out)
{
    kvi_epoch_section section = kvi_epoch_enter(t->epoch);
    kvi_lsm_table *table = kvi_lsm_tables_peek(f);

    if (table)
        kvi_lsm_table_ref(table);
    kvi_epoch_leave(t->epoch, section);
    if (KVI_UNLIKELY(!table))
        return memory_only ? KVI_AGAIN : open_and_add(t, f, out);
    *out = table;
    return KV_OK;
}

static bool may_open_more(kvi_lsm_tables *t)
{
    bool may;

    kvi_os_mutex_lock(&t->lock);
    may = t->closing < CLOSING_MAX && t->open_count < kvi_lsm_tables_open_limit(t);
    kvi_os_mutex_unlock(&t->lock);
    return may;
}

/* Opens the tables in three passes, each of which waits for the data that the previous pass has
 * prefetched. Files are closed in between, because descriptors may be scarce, and a prefetch
 * continues after its file is closed. */
void kvi_lsm_tables_open_ahead(kvi_lsm_tables *t, kvi_version_file *const *files, size_t count)
{
    kvi_lsm_table *unused;
    kvi_os_file *file;
    size_t planned = 0; /* bytes of the indexes and filters that are prefetched */

    for (size_t i = 0; i < count && kvi_lsm_tables_open_file(t, files[i], &file) == KV_OK; i++) {
        bool supported = file->ops->prefetch != NULL;
        uint64_t size = files[i]->size; /* the plaintext of an encrypted table is shorter */

        if (!t->sst->crypt || file->ops->size(file, &size) == KV_OK)
            kvi_sst_table_prefetch_tail(file, size);
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
        if (!supported)
            return;
    }
    for (size_t i = 0; i < count && kvi_lsm_tables_open_file(t, files[i], &file) == KV_OK; i++) {
        size_t space = space_for_whole(t, files[i]);

        planned += kvi_sst_table_prefetch_parts(t->sst, file, files[i]->number,
                                                space - kvi_min_size(space, planned));
        (void)file->ops->close(file);
    }
    for (size_t i = 0; i < count && may_open_more(t); i++) {
        if (kvi_lsm_tables_get(t, files[i], false, &unused) != KV_OK)
            return;
        kvi_lsm_table_unref(unused);
    }
}

void kvi_lsm_tables_reopen(kvi_lsm_tables *t, kvi_version_file *f)
{
    kvi_lsm_table *table;
    kvi_list evicted;

    kvi_list_init(&evicted);
    kvi_os_mutex_lock(&t->lock);
    table = atomic_load(&f->table);
    if (table) {
        clock_remove(t, table);
        kvi_list_push_back(&evicted, &table->link);
    }
    kvi_os_mutex_unlock(&t->lock);
    (void)retire_all(t, &evicted);
}

void kvi_lsm_tables_forget(kvi_lsm_tables *t, kvi_version_file *f)
{
    kvi_lsm_table *table;

    kvi_os_mutex_lock(&t->lock);
    table = atomic_load(&f->table);
    if (table)
        clock_remove(t, table);
    kvi_os_mutex_unlock(&t->lock);
    if (table)
        release(&table->retired);
}
