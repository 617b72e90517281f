/*
 * Makes this node a *donor*: answers a member that fetches missing commits, or pages of all keys
 * (commit_log.h, "Catching up").
 *
 * A donor keeps no state between requests. A job reads the state record, the commits and the page
 * from one snapshot, so that the page shows the keys exactly as the last of those commits has left
 * them.
 */
#include "cluster/commits/impl.h"

#define DONATIONS_MAX 4u
/* Least size limit of an answer with commits; only pages are rate-limited. */
#define COMMITS_MIN   ((size_t)256 << 10)

typedef struct donation {
    kvi_storage_job job;
    kvi_commit_log *log;
    uint64_t to;
    kvi_wire_fetch asked; /* the request; its keys point into `keys` */
    kvi_wire_fetched answer;
    kvi_lsm_snapshot snapshot;
    kvi_buf record, value, commits, page, next;
    uint8_t keys[];
} donation;

static int get(donation *d, kvi_slice key, kvi_buf *out)
{
    const kvi_lsm_get g = {key, d->snapshot.seq, INT64_MIN, false};

    return kvi_lsm_get_copy(d->log->lsm, &g, out, NULL);
}

/** Reads the commits after the requester's last one. Returns KVI_AGAIN if they do not all fit into
 *  one answer. */
static int read_commits(donation *d, const kvi_commit_summary *head, size_t limit)
{
    uint64_t id = d->asked.commit_id, end = d->asked.end;
    uint8_t key[KVI_COMMIT_RECORD_LEN];

    while (id != head->id) {
        kvi_commit_summary s;
        kvi_slice entries;
        int err = end < head->end ? get(d, kvi_commit_key(key, end), &d->value) : KV_ENOTFOUND;

        if (!err)
            err = kvi_commit_decode(kvi_buf_slice(&d->value), &s, &entries);
        if (err == KV_ECORRUPT || (!err && (s.previous != id || s.end <= end)))
            err = KV_ENOTFOUND;
        if (d->commits.len > 0 && (err || d->commits.len + d->value.len > limit))
            return KVI_AGAIN;
        if (!err)
            err = kvi_commit_string_append(&d->commits, kvi_buf_slice(&d->value));
        if (err)
            return err;
        id = s.id;
        end = s.end;
    }
    return d->commits.len > limit ? KVI_AGAIN : KV_OK;
}

static int read_page(donation *d, int64_t time_ms, size_t limit)
{
    const kvi_lsm_bounds bounds = {d->asked.from, d->asked.to};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    int err = kvi_lsm_iter_open_one_pass(d->log->lsm, &bounds, d->snapshot.seq, &it);

    if (err)
        return err;
    kvi_lsm_iter_set_time(it, time_ms);
    while (!err && (err = kvi_lsm_iter_next(it, &e)) == KV_OK) {
        if (d->page.len > 0 && d->page.len + e.key.len + e.value.len > limit) {
            err = kvi_buf_set(&d->next, e.key.data, e.key.len);
            break;
        }
        err = kvi_commit_op_append(&d->page,
                                   &(kvi_commit_op){KVI_OP_PUT, e.expires_ms, e.key, e.value}, 0);
    }
    kvi_lsm_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int read_answer(donation *d)
{
    size_t limit = kvi_min_size(d->asked.bytes, kvi_commits_fetch_bytes(d->log));
    kvi_wire_fetched *a = &d->answer;
    kvi_state_record record;
    kvi_commit_summary head;
    kvi_slice entries;
    int err = get(d, kvi_commit_state_key(), &d->record);

    if (!err)
        err = kvi_state_record_decode(kvi_buf_slice(&d->record), &record);
    if (!err)
        err = kvi_commit_decode(record.last, &head, &entries);
    if (err)
        return err == KV_ENOTFOUND ? KV_EBUSY : err;
    a->state.whole = record.cursor.len == 0;
    a->state.era = head.era;
    a->state.number = head.number;
    a->state.commit_id = head.id;
    err = read_commits(d, &head, kvi_max_size(limit, COMMITS_MIN));
    if (err == KV_ENOTFOUND)
        a->last = record.last;
    if (err || d->asked.to.len == 0 || !a->state.whole)
        return err == KVI_AGAIN ? KV_OK : err;
    err = read_page(d, head.time_ms, limit);
    a->has_page = !err;
    return err;
}

static void run(kvi_storage_job *job)
{
    donation *d = KVI_CONTAINER_OF(job, donation, job);

    kvi_lsm_snapshot_take(d->log->lsm, &d->snapshot);
    d->answer.err = read_answer(d);
    kvi_lsm_snapshot_drop_brief(d->log->lsm, &d->snapshot);
}

static void back(kvi_storage_job *job)
{
    donation *d = KVI_CONTAINER_OF(job, donation, job);
    kvi_commit_log *log = d->log;
    kvi_wire_message m = {.kind = KVI_WIRE_FETCHED, .u.fetched = d->answer};
    kvi_buf *const buffers[] = {&d->record, &d->value, &d->commits, &d->page, &d->next};

    m.u.fetched.state.restored |= log->acceptor.vote.restored;
    m.u.fetched.state.promised_counter = log->acceptor.vote.promised.counter;
    m.u.fetched.state.promised_node = log->acceptor.vote.promised.node;
    m.u.fetched.commits = kvi_buf_slice(&d->commits);
    if (d->answer.has_page) {
        m.u.fetched.page = kvi_buf_slice(&d->page);
        m.u.fetched.next = kvi_buf_slice(&d->next);
    }
    if (!log->stopped)
        kvi_commits_send(log, d->to, &m);
    for (size_t i = 0; i < sizeof buffers / sizeof *buffers; i++)
        kvi_buf_deinit(buffers[i]);
    kvi_mem_free(log->mem, d);
    log->follower.donations--;
}

static bool is_in_copy(const kvi_wire_fetch *m)
{
    return kvi_slice_cmp(kvi_commit_copy_bound(false), m->from) <= 0 &&
           kvi_slice_cmp(m->from, m->to) < 0 &&
           kvi_slice_cmp(m->to, kvi_commit_copy_bound(true)) <= 0;
}

void kvi_donor_receive(kvi_commit_log *log, uint64_t from, const kvi_wire_fetch *m)
{
    kvi_wire_message now = {.kind = KVI_WIRE_FETCHED};
    kvi_wire_fetched *a = &now.u.fetched;
    bool has_nothing = m->to.len == 0 && m->commit_id == kvi_commits_head(log)->id;
    donation *d = NULL;

    if (m->to.len > 0 && !is_in_copy(m))
        return;
    *a = (kvi_wire_fetched){.id = m->id, .state = kvi_members_own_state(log)};
    /* Tolerate a backlog of one large value: the previous answer may still count as queued after it
     * has arrived. */
    if (!has_nothing && log->follower.donations < DONATIONS_MAX && !log->copy.dirty &&
        !kvi_members_has_backlog(log, from, log->cluster->value_max))
        d = kvi_mem_zalloc(log->mem, 1, sizeof *d + m->from.len + m->to.len);
    if (!d) {
        a->err = has_nothing ? KV_OK : KV_EBUSY;
        kvi_commits_send(log, from, &now);
        return;
    }
    *d = (donation){.log = log, .to = from, .asked = *m, .answer = *a};
    if (m->to.len > 0) {
        d->asked.from.data = memcpy(d->keys, m->from.data, m->from.len);
        d->asked.to.data = memcpy(d->keys + m->from.len, m->to.data, m->to.len);
    }
    kvi_buf_init(&d->record, log->mem);
    d->value = d->commits = d->page = d->next = d->record;
    log->follower.donations++;
    kvi_storage_job_begin(log->storage, &d->job, run, back);
}
