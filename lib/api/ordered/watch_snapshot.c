/*
 * The snapshots of the rounds of watches; see the header for the contract.
 */
#include "api/ordered/watch_snapshot.h"

static kvi_api_watch_snapshot *snapshot_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_api_watch_snapshot, link);
}

static void snapshot_free(kvi_api_store *s, kvi_api_watch_snapshot *snapshot)
{
    kvi_lsm_snapshot_drop_brief(s->lsm, &snapshot->view);
    kvi_mem_free(s->env.mem, snapshot);
}

/** Revokes the snapshots of watches that have stayed paused since this function last ran. */
static void revoke_overdue(void *user)
{
    kvi_api_store *s = user;
    kvi_api_watches *ws = &s->watches;
    kvi_list revoked;
    bool again;

    kvi_list_init(&revoked);
    kvi_os_mutex_lock(&s->calls.lock);
    kvi_list_move(&revoked, &ws->overdue);
    KVI_LIST_EACH(l, &revoked)
        *snapshot_of(l)->holder = NULL;
    kvi_list_move(&ws->overdue, &ws->paused);
    ws->revoking = again = !kvi_list_empty(&ws->overdue);
    kvi_os_mutex_unlock(&s->calls.lock);
    KVI_LIST_EACH_SAFE(l, &revoked)
        snapshot_free(s, snapshot_of(l));
    if (again)
        kvi_lsm_task_request_after(&ws->revoke, KVI_API_WATCH_PAUSE_NS);
}

static void after_revoking(void *user)
{
    (void)user;
}

void kvi_api_watch_snapshots_init(kvi_api_store *s)
{
    kvi_api_watches *ws = &s->watches;

    kvi_list_init(&ws->paused);
    kvi_list_init(&ws->overdue);
    kvi_lsm_task_group_init(&ws->tasks, s->env.exec, after_revoking, NULL);
    kvi_lsm_task_init(&ws->revoke, &ws->tasks, true, revoke_overdue, s);
}

void kvi_api_watch_snapshots_close(kvi_api_store *s)
{
    kvi_lsm_task_group_stop(&s->watches.tasks);
}

int kvi_api_watch_snapshot_new(kvi_api_store *s, kvi_api_watch_snapshot **holder)
{
    kvi_api_watch_snapshot *snapshot = kvi_mem_alloc(s->env.mem, sizeof *snapshot);

    if (!snapshot)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the snapshot of a watch");
    snapshot->holder = holder;
    *holder = snapshot;
    return KV_OK;
}

void kvi_api_watch_snapshot_drop(kvi_api_store *s, kvi_api_watch_snapshot *snapshot)
{
    if (!snapshot)
        return;
    *snapshot->holder = NULL;
    snapshot_free(s, snapshot);
}

void kvi_api_watch_snapshot_pause(kvi_api_store *s, kvi_api_watch_snapshot *snapshot)
{
    kvi_api_watches *ws = &s->watches;
    bool start;

    kvi_os_mutex_lock(&s->calls.lock);
    kvi_list_push_back(&ws->paused, &snapshot->link);
    start = !ws->revoking;
    ws->revoking = true;
    kvi_os_mutex_unlock(&s->calls.lock);
    if (start)
        kvi_lsm_task_request(&ws->revoke);
}

bool kvi_api_watch_snapshot_resume(kvi_api_store *s, kvi_api_watch_snapshot **holder)
{
    bool held;

    kvi_os_mutex_lock(&s->calls.lock);
    held = *holder != NULL;
    if (held)
        kvi_list_remove(&(*holder)->link);
    kvi_os_mutex_unlock(&s->calls.lock);
    return held;
}
