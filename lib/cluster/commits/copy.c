/*
 * Writes this node's replica (its "copy") of the data: applies decided commits, and stores the
 * pages of a transfer, which refetches all keys from other members (commit_log.h, "Copies" and
 * "Catching up").
 *
 * One write runs at a time. It is atomic, and includes the state record. So after a crash the copy
 * is at some earlier commit, or at some earlier page of its transfer.
 */
#include "cluster/commits/impl.h"

#define AHEAD_MAX           64u
#define AHEAD_DIVISOR       16u /* proposed commits get 1/16 of the memory budget */
/* The log keeps enough bytes for this many commits of the largest size. */
#define LOG_COMMITS         4u
/* The log keeps this many of the largest commits while all members are reachable. */
#define LOG_COMMITS_RUNNING 32u
/* After the last commit is applied, its entries are freed if they take more bytes than this. */
#define ENTRIES_KEPT        ((size_t)16 << 10)
#define PUTS_KEPT           ((size_t)64 << 10)
#define RETRY_NS            (100 * KVI_MS_NS)
/* The number of log offsets that are skipped after a salvage. A put's version is its position in
 * the log. The gap is larger than the part of the log that a salvage can lose, so no later put
 * reuses a version. */
#define SALVAGE_GAP         (UINT64_C(1) << 40)

/* --- opening ---------------------------------------------------------------------------------- */

/** A salvaged copy of the data may lack keys. So this function gives the copy a last commit that no
 *  other member has. No member's log continues from that commit, and a recovery prefers any other
 *  copy. The salvaged copy therefore survives only if no other copy is left. */
static int leave_history(kvi_commit_log *log)
{
    kvi_commit_copy *y = &log->copy;
    kvi_commit_summary s = *kvi_commits_head(log);
    kvi_commit *own = NULL;
    int err;

    s.number = 1;
    s.era = s.epoch = 0;
    s.id = kvi_rng_next(&log->cluster->rng) | 1;
    s.start = s.end = s.end + SALVAGE_GAP;
    err = kvi_commit_new_empty(log->mem, log->budget, &s, &own);
    if (err)
        return err;
    kvi_commit_hold(&y->head, NULL);
    y->head = own;
    y->dirty = true;
    return KV_OK;
}

static int load(kvi_commit_log *log)
{
    kvi_commit_copy *y = &log->copy;
    kvi_state_record record;
    int err = kvi_storage_get(log->lsm, kvi_commit_state_key(), false, &y->record);

    if (!err)
        err = kvi_state_record_decode(kvi_buf_slice(&y->record), &record);
    if (!err)
        err = kvi_commit_new(log->mem, log->budget, record.last, &y->head);
    if (err)
        return err;
    y->trimmed = record.trimmed;
    return kvi_buf_set(&y->cursor, record.cursor.data, record.cursor.len);
}

static void give_time(kvi_commit_log *log, const kvi_commit_summary *s)
{
    kvi_lsm_give_time(log->lsm, s->time_ms > 0 ? s->time_ms : 1, s->offset_ms);
}

int kvi_copy_open(kvi_commit_log *log, bool salvaged, bool *unreadable)
{
    kvi_commit_copy *y = &log->copy;
    int err = load(log);

    *unreadable = err == KV_ECORRUPT;
    if (err == KV_ENOTFOUND || *unreadable)
        err = kvi_commit_new_empty(log->mem, log->budget, &(kvi_commit_summary){.number = 0},
                                   &y->head);
    if (!err && (salvaged || *unreadable))
        err = leave_history(log);
    if (err)
        return err;
    atomic_init(&y->generation, y->cursor.len > 0);
    give_time(log, kvi_commits_head(log));
    return KV_OK;
}

/* --- commits that wait ------------------------------------------------------------------------ */

static void drop(kvi_commit *c)
{
    kvi_list_remove(&c->link);
    kvi_commit_hold(&c, NULL);
}

static void drop_proposed(kvi_commit_copy *y, kvi_commit *c)
{
    y->ahead_bytes -= c->bytes.len;
    y->ahead_count--;
    drop(c);
}

static void drop_all(kvi_commit_copy *y)
{
    KVI_LIST_EACH_SAFE(l, &y->fetched)
        drop(KVI_CONTAINER_OF(l, kvi_commit, link));
    KVI_LIST_EACH_SAFE(l, &y->ahead)
        drop_proposed(y, KVI_CONTAINER_OF(l, kvi_commit, link));
}

void kvi_copy_close(kvi_commit_log *log)
{
    kvi_commit_copy *y = &log->copy;

    drop_all(y);
    kvi_commit_hold(&y->head, NULL);
    kvi_buf_deinit(&y->cursor);
    kvi_buf_deinit(&y->puts);
    kvi_buf_deinit(&y->record);
    kvi_buf_deinit(&y->next_cursor);
}

kvi_commit *kvi_copy_find(const kvi_commit_log *log, uint64_t id)
{
    for (kvi_list *l = log->copy.ahead.prev; l != &log->copy.ahead; l = l->prev)
        if (KVI_CONTAINER_OF(l, kvi_commit, link)->summary.id == id)
            return KVI_CONTAINER_OF(l, kvi_commit, link);
    return NULL;
}

void kvi_copy_add_proposed(kvi_commit_log *log, kvi_commit *c)
{
    kvi_commit_copy *y = &log->copy;

    if (!kvi_list_empty(&c->link) || !kvi_commits_is_whole(log))
        return;
    /* Keep the last two proposals regardless of their size, because this node often learns only
     * from a proposal that the previous proposal is decided. */
    while (y->ahead_count >= AHEAD_MAX ||
           (y->ahead_count > 1 && y->ahead_bytes > log->budget->limit / AHEAD_DIVISOR))
        drop_proposed(y, KVI_LIST_FIRST(&y->ahead, kvi_commit, link));
    c->refs++;
    kvi_list_push_back(&y->ahead, &c->link);
    y->ahead_bytes += c->bytes.len;
    y->ahead_count++;
}

void kvi_copy_add_fetched(kvi_commit_log *log, kvi_commit *c)
{
    c->refs++;
    kvi_list_push_back(&log->copy.fetched, &c->link);
}

void kvi_copy_learn(kvi_commit_log *log, uint64_t node, uint64_t era, uint64_t number, uint64_t id)
{
    kvi_commit_copy *y = &log->copy;
    kvi_commit *voted = log->acceptor.voted;

    y->verified |= id == kvi_commits_head(log)->id;
    if (!kvi_commits_precedes(era, number, y->known_era, y->known)) {
        y->known_era = era;
        y->known = number;
        y->known_at = node;
    }
    if (voted && voted->summary.id == id && voted->summary.previous == kvi_commits_head(log)->id)
        kvi_copy_add_proposed(log, voted);
    for (kvi_commit *c; (c = kvi_copy_find(log, id)) && !c->decided; id = c->summary.previous)
        c->decided = true;
}

static bool follows(const kvi_commit *c, const kvi_commit_summary *head)
{
    return c->summary.previous == head->id && c->summary.number == head->number + 1 &&
           c->summary.start == head->end;
}

kvi_commit *kvi_copy_next(kvi_commit_log *log)
{
    const kvi_commit_summary *head = kvi_commits_head(log);
    kvi_commit_copy *y = &log->copy;

    KVI_LIST_EACH_SAFE(l, &y->fetched) {
        kvi_commit *c = KVI_CONTAINER_OF(l, kvi_commit, link);

        if (follows(c, head))
            return c;
        drop(c);
    }
    KVI_LIST_EACH_SAFE(l, &y->ahead) {
        kvi_commit *c = KVI_CONTAINER_OF(l, kvi_commit, link);

        if (c->decided && follows(c, head))
            return c;
        if (c->summary.number <= head->number && c->summary.era <= head->era)
            drop_proposed(y, c);
    }
    return NULL;
}

void kvi_copy_shed(kvi_commit_log *log)
{
    kvi_commit_copy *y = &log->copy;
    const kvi_commit *next = kvi_copy_next(log);

    KVI_LIST_EACH_SAFE(l, &y->ahead)
        if (KVI_CONTAINER_OF(l, kvi_commit, link) != next)
            drop_proposed(y, KVI_CONTAINER_OF(l, kvi_commit, link));
}

/* --- writing ---------------------------------------------------------------------------------- */

static void add(kvi_commit_copy *y, kvi_slice key, kvi_slice value, bool remove, int64_t expires_ms)
{
    kvi_store_put put = {.key = key, .value = value, .remove = remove, .expires_ms = expires_ms};

    memcpy(y->puts.data + y->puts.len, &put, sizeof put);
    y->puts.len += sizeof put;
}

static void add_ops(kvi_commit_copy *y, kvi_slice ops)
{
    kvi_field_reader r = kvi_field_reader_of(ops);
    kvi_commit_op op;

    while (kvi_commit_op_next(&r, &op)) {
        add(y, op.key, op.value, op.kind != KVI_OP_PUT, op.kind == KVI_OP_PUT ? op.number : 0);
        if (op.kind == KVI_OP_DELETE_RANGE)
            y->ranged = y->next->summary.number;
    }
}

static void free_entries(kvi_commit_log *log)
{
    kvi_commit *head = log->copy.head, *small;

    if (head->entries.len <= ENTRIES_KEPT ||
        kvi_commit_new(log->mem, log->budget, kvi_commit_without_entries(head), &small) != KV_OK)
        return;
    kvi_commit_hold(&log->copy.head, NULL);
    log->copy.head = small;
}

/** After a write to this node's copy of the data, makes the written state the current one. */
static void advance(kvi_commit_log *log)
{
    kvi_commit_copy *y = &log->copy;
    bool was_whole = atomic_load(&y->generation) % 2 == 0;

    kvi_commit_hold(&y->head, y->next);
    kvi_buf_swap(&y->cursor, &y->next_cursor);
    y->trimmed = y->next_trimmed;
    y->dirty = false;
    y->applied_ns = log->cluster->now_ns;
    y->verified |= y->writing != KVI_COPY_PAGE;
    if (y->writing == KVI_COPY_RESET) {
        drop_all(y);
        y->ranged = 0;
        y->known_era = y->head->summary.era;
        y->known = y->head->summary.number;
        kvi_calls_skipped(log);
    } else if (y->writing == KVI_COPY_COMMIT) {
        /* Stop requiring a match with follower.source, whose answer may be older than this
         * commit. */
        log->follower.insists = false;
        kvi_calls_applied(log, y->head, y->write.seq - y->write.count + 1);
        free_entries(log);
    }
    if (!was_whole && y->cursor.len == 0)
        kvi_effects_log(log->effects, KV_LOG_INFO, "copy-transferred",
                        kvi_log_number("commit", y->head->summary.number));
}

static void end_write(kvi_commit_log *log, int err)
{
    kvi_commit_copy *y = &log->copy;

    if (err && y->writing != KVI_COPY_COMMIT)
        y->page_err = err;
    if (err) {
        y->retry_ns = log->cluster->now_ns + RETRY_NS;
        log->lacks_memory |= err == KV_ENOMEM;
        give_time(log, kvi_commits_head(log));
    } else {
        advance(log);
    }
    if (y->has_before)
        kvi_lsm_snapshot_drop_brief(log->lsm, &y->before);
    y->has_before = false;
    y->writing = KVI_COPY_IDLE;
    if (atomic_load(&y->generation) % 2 != (y->cursor.len > 0))
        atomic_fetch_add(&y->generation, 1);
    kvi_commit_hold(&y->next, NULL);
    if (y->puts.cap > PUTS_KEPT)
        kvi_buf_deinit(&y->puts);
    kvi_commits_due(log, 0);
}

static void written(kvi_store_write *w)
{
    end_write(KVI_CONTAINER_OF(w, kvi_commit_log, copy.write), w->err);
}

/** Prepares a write to this member's copy of the data, with up to `count` changes in addition to
 *  the commit log's own records. On failure, ends the write and returns false. */
static bool begin_write(kvi_commit_log *log, enum kvi_copy_write what, kvi_commit *next,
                        kvi_slice cursor, size_t count)
{
    kvi_commit_copy *y = &log->copy;
    kvi_state_record record = {y->next_trimmed, cursor, kvi_commit_without_entries(next)};
    int err = kvi_state_record_encode(&record, &y->record);

    y->writing = what;
    kvi_commit_hold(&y->next, next);
    kvi_buf_clear(&y->puts);
    if (!err)
        err = kvi_buf_set(&y->next_cursor, cursor.data, cursor.len);
    if (!err)
        err = kvi_buf_reserve(&y->puts, (count + 3) * sizeof(kvi_store_put));
    if (err)
        end_write(log, err);
    return !err;
}

static void submit_write(kvi_commit_log *log, bool needed)
{
    kvi_commit_copy *y = &log->copy;

    add(y, kvi_commit_state_key(), kvi_buf_slice(&y->record), false, 0);
    y->write = (kvi_store_write){.puts = (const void *)y->puts.data,
                                 .count = (uint32_t)(y->puts.len / sizeof(kvi_store_put)),
                                 .needed = needed,
                                 .for_client = true,
                                 .done = written};
    /* Advance the engine's time before the write, so that a reader of the new values also sees
     * their commit's time. */
    give_time(log, &y->next->summary);
    log->effects->ops->write(log->effects, &y->write);
}

/** Returns how many bytes of the log to keep for members that lag. The commit log is kept only up
 *  to the size at which sending all data becomes cheaper. The limit is higher while all members are
 *  reachable, because refetching all data would fail the calls of a running member. */
static uint64_t log_limit(kvi_commit_log *log)
{
    uint64_t commits = LOG_COMMITS_RUNNING;

    for (uint32_t i = 0; i < log->member_count; i++)
        if (!kvi_members_is_reachable(log, log->members[i].node))
            commits = LOG_COMMITS;
    return kvi_max_u64(commits * kvi_commit_bytes_max(log->cluster->value_max),
                       kvi_lsm_size(log->lsm) / 4);
}

/** Returns the offset up to which the commit log is trimmed when commit s is applied. The log is
 *  deleted in large steps, because each step leaves a range tombstone. */
static uint64_t trim_offset(kvi_commit_log *log, const kvi_commit_summary *s)
{
    uint64_t trimmed = log->copy.trimmed, step = log->budget->limit / 64;
    uint64_t below = kvi_min_u64(s->keep, s->start);

    if (below < trimmed + step && s->start > trimmed + 2 * step)
        below =
            s->start -
            kvi_min_u64(s->start, kvi_storage_disk_is_low(log->storage) ? step : log_limit(log));
    return below < trimmed + step ? trimmed : below;
}

static void apply(kvi_commit_log *log, kvi_commit *c)
{
    kvi_commit_copy *y = &log->copy;
    kvi_field_reader r = kvi_field_reader_of(c->entries);
    kvi_commit_entry e;

    y->next_trimmed = trim_offset(log, &c->summary);
    if (!begin_write(log, KVI_COPY_COMMIT, c, kvi_buf_slice(&y->cursor), c->op_count))
        return;
    while (kvi_commit_entry_next(&r, &e))
        if (e.result == 0)
            add_ops(y, e.body);
    if (!c->stored)
        add(y, kvi_commit_key(y->keys[0], c->summary.start), kvi_buf_slice(&c->bytes), false, 0);
    if (y->next_trimmed > y->trimmed)
        add(y, kvi_commit_key(y->keys[1], y->trimmed), kvi_commit_key(y->keys[2], y->next_trimmed),
            true, 0);
    y->has_before = log->origin.viewers > 0;
    if (y->has_before)
        kvi_lsm_snapshot_take_keeping(log->lsm, &y->before);
    submit_write(log, true);
}

void kvi_copy_reset(kvi_commit_log *log, kvi_commit *last)
{
    kvi_commit_copy *y = &log->copy;

    if (atomic_load(&y->generation) % 2 == 0)
        atomic_fetch_add(&y->generation, 1);
    y->next_trimmed = last->summary.end;
    if (!begin_write(log, KVI_COPY_RESET, last, kvi_commit_copy_bound(false), 0))
        return;
    add(y, kvi_commit_copy_bound(false), kvi_commit_copy_bound(true), true, 0);
    add(y, kvi_commit_key(y->keys[1], 0), kvi_commit_key(y->keys[2], UINT64_MAX), true, 0);
    submit_write(log, true);
}

void kvi_copy_write_page(kvi_commit_log *log, kvi_slice page, kvi_slice cursor)
{
    kvi_commit_copy *y = &log->copy;
    uint32_t count;
    int err = kvi_commit_check_page(page, &count);

    y->next_trimmed = y->trimmed;
    if (err) {
        end_write(log, err);
    } else if (begin_write(log, KVI_COPY_PAGE, y->head, cursor, count)) {
        add_ops(y, page);
        submit_write(log, y->cursor.len == 0);
    }
}

void kvi_copy_tick(kvi_commit_log *log)
{
    kvi_commit_copy *y = &log->copy;
    kvi_commit *c;

    if (y->writing || kvi_lsm_is_broken(log->lsm))
        return;
    c = kvi_copy_next(log);
    if ((!c && !y->dirty) || !kvi_commits_reached(log, y->retry_ns))
        return;
    if (c)
        apply(log, c);
    else
        kvi_copy_write_page(log, kvi_slice_of(NULL, 0), kvi_buf_slice(&y->cursor));
}
