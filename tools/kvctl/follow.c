/*
 * The two waits of a command that changes a cluster: for the user's consent, and for the ring.
 *
 * 1. Only --yes or an answer at a terminal is consent. So a script changes nothing by accident.
 */
#include "cluster.h"

#include <string.h>
#include <time.h>
#include <unistd.h>

#define PAUSE_MS    100
#define PROGRESS_MS 1000 /* kv_ring_progress() waits this long for a silent member */
#define STUCK_MS    3000 /* every plan has shorter waits, which need no explanation */

int kvctl_confirm(const kvctl *ctl, bool *go)
{
    char answer[16] = "";

    *go = false;
    if (fflush(stdout) != 0)
        return kvctl_fail(KVCTL_FAILED, "cannot print the plan, so nothing was changed");
    if (kvctl_value(ctl, "dry-run"))
        return KVCTL_OK;
    if (!kvctl_value(ctl, "yes")) {
        if (!isatty(STDIN_FILENO))
            return kvctl_fail(KVCTL_NO, "nothing was changed: --yes carries out this plan");
        fputs("Carry out this plan? [y/N] ", stderr);
        if (fgets(answer, sizeof answer, stdin))
            answer[strcspn(answer, "\r\n")] = '\0';
        if (strcasecmp(answer, "y") != 0 && strcasecmp(answer, "yes") != 0)
            return kvctl_fail(KVCTL_NO, "nothing was changed");
    }
    *go = true;
    return KVCTL_OK;
}

uint64_t kvctl_now_ms(void)
{
    struct timespec now = {0};

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000 / 1000;
}

void kvctl_pause(void)
{
    const struct timespec pause = {0, PAUSE_MS * 1000L * 1000};

    nanosleep(&pause, NULL);
}

int kvctl_follow(kv *db, kvctl_follower *f)
{
    kv_ring_status ring = KV_RING_STATUS_INIT;
    kv_op op = KV_OP_INIT;
    int err;

    op.timeout_ms = PROGRESS_MS;
    err = kv_ring_progress(db, &op, &ring);
    if (err != KV_OK)
        return kvctl_check(err, "ask for the state of the ring");
    if (ring.stage != f->ring.stage || ring.waits_for != f->ring.waits_for ||
        ring.partitions_moved != f->ring.partitions_moved) {
        f->stuck_since_ms = kvctl_now_ms();
        f->reason_shown = false;
    }
    f->ring = ring;
    if (ring.stage == KV_RING_SETTLED) {
        kvctl_progress_end();
        return KVCTL_OK;
    }
    if (ring.why[0] && !f->reason_shown && kvctl_now_ms() - f->stuck_since_ms >= STUCK_MS) {
        kvctl_note("the plan waits: %s", kvctl_own_terms(ring.why).text);
        f->reason_shown = true;
    }
    if (ring.bytes > 0)
        kvctl_progress("moving", ring.bytes_moved, ring.bytes, "bytes");
    else
        kvctl_progress("moving", ring.partitions_moved, ring.partitions, "replicas");
    return KVCTL_OK;
}

uint64_t kvctl_plan_percent(const kv_ring_status *r)
{
    uint64_t percent;

    if (r->partitions == 0)
        return 0;
    if (r->partitions_moved >= r->partitions)
        return 100;
    percent =
        r->bytes > 0 ? 100 * r->bytes_moved / r->bytes : 100 * r->partitions_moved / r->partitions;
    return percent < 99 ? percent : 99;
}
