/*
 * Decides queued writes of the same key together: one version contains them all, and the witnesses
 * take or refuse it as a whole; see write.h.
 *
 * The write at the head of the token's queue is the leader. The others (JOINED) contribute to the
 * version, and then wait until the leader reports its outcome. If the witnesses refuse the version,
 * they are queued again. Those that caused the refusal are decided alone the next time.
 */
#include "base/error.h"
#include "coordinator/write.h"

#define BYTES_MAX ((size_t)1 << 20) /* of the version; above it no more writes join */

#define MEMBER(node) KVI_CONTAINER_OF(node, kvi_writer, waits)

static bool has_same_witnesses(const kvi_writer *a, const kvi_writer *b)
{
    bool same = a->witness_count == b->witness_count && a->direct == b->direct;

    for (unsigned i = 0; same && i < a->witness_count; i++)
        same = a->ask.witnesses[i].node == b->ask.witnesses[i].node &&
               a->ask.witnesses[i].session_id == b->ask.witnesses[i].session_id;
    return same;
}

/* Returns true if the leader's version is sent to the same nodes, and needs the same
 * acknowledgements, as w would require. */
static bool may_join(const kvi_writer *lead, const kvi_writer *w)
{
    return w->told && !w->job.canceled && !w->alone && w->count == 1 &&
           w->ask.op != KVI_WIRE_BATCH && w->items[0].space == lead->items[0].space &&
           kvi_slice_eq(w->items[0].key, lead->items[0].key) &&
           kvi_writer_is_own(w) == kvi_writer_is_own(lead) && w->durability == lead->durability &&
           w->plan.w == lead->plan.w && w->plan.epoch == lead->plan.epoch &&
           ((w->ask.flags ^ lead->ask.flags) & KV_PRIMARIES_ONLY) == 0 &&
           has_same_witnesses(lead, w);
}

void kvi_group_gather(kvi_writer *w)
{
    kvi_list *next;
    unsigned count = 1;

    if (w->alone || w->count != 1 || w->ask.op == KVI_WIRE_BATCH || !w->turn)
        return;
    KVI_LIST_EACH(n, &w->group) /* left over from a decision that failed */
        count++;
    for (kvi_list *n = w->behind.next; n != &w->behind && count < KVI_WIRE_OFFERED_MAX; n = next) {
        kvi_writer *other = MEMBER(n);

        next = n->next;
        if (!may_join(w, other))
            continue;
        kvi_list_remove(n);
        kvi_list_push_back(&w->group, n);
        other->leader = w;
        kvi_writer_set_state(other, KVI_WRITER_JOINED);
        count++;
    }
}

/* Queues the write again. */
static void leave(kvi_writer *w)
{
    int err;

    kvi_list_remove(&w->waits);
    w->leader = NULL;
    w->wants_bound = false;
    kvi_writer_set_state(w, KVI_WRITER_QUEUED);
    err = kvi_write_queue_enter(w);
    if (err && err != KVI_PENDING)
        kvi_writer_refuse(w, err);
    if (err != KVI_PENDING)
        kvi_job_wake(&w->job, w->job.cluster->now_ns);
}

int kvi_group_decide(kvi_writer *w, kvi_update_item *item)
{
    kvi_list *next;
    unsigned place = 1; /* the leader has index 0 */

    for (kvi_list *n = w->group.next; n != &w->group; n = next) {
        kvi_writer *other = MEMBER(n);
        bool full = kvi_object_bytes(&item->object) > BYTES_MAX, part = false;
        int err = full ? KV_ETOOBIG : kvi_writer_decide_part(other, item, &part);

        next = n->next;
        if (err && part)
            return err;
        other->place = (uint8_t)place;
        if (err) {
            other->alone = !full;
            leave(other);
        } else {
            place++;
        }
    }
    return KV_OK;
}

void kvi_group_refused(kvi_writer *w)
{
    while (!kvi_list_empty(&w->group)) {
        kvi_writer *other = MEMBER(w->group.next);
        bool taken_back = w->refused_all >> other->place & 1 && !other->kept;

        other->alone = w->refused_any >> other->place & 1;
        leave(other);
        if (!taken_back || other->state == KVI_WRITER_ENDING)
            continue;
        kvi_writer_refuse(other, kvi_writer_taken_back());
        kvi_job_wake(&other->job, other->job.cluster->now_ns);
    }
    w->refused_any = w->refused_all = 0;
}

bool kvi_group_waits(const kvi_writer *w)
{
    return w->told || !kvi_list_empty(&w->group);
}

bool kvi_group_has_no_context(const kvi_writer *w)
{
    if (w->context.len > 0)
        return false;
    KVI_LIST_EACH(n, &w->group)
        if (MEMBER(n)->context.len > 0)
            return false;
    return true;
}

static int describe(const kvi_writer *w, kvi_buf *writes)
{
    kvi_wire_offered one = {w->ask.write, w->dot.actor.session_id, w->dot.actor.birth,
                            w->dot.counter, kvi_buf_slice(&w->making)};

    return kvi_wire_offered_put(writes, &one);
}

int kvi_group_describe(kvi_writer *w)
{
    int err;

    kvi_buf_clear(&w->writes);
    w->writes_count = 0;
    err = describe(w, &w->writes);
    w->writes_count++;
    for (kvi_list *n = w->group.next; !err && n != &w->group; n = n->next) {
        err = describe(MEMBER(n), &w->writes);
        w->writes_count++;
    }
    return err;
}

void kvi_group_leave(kvi_writer *w)
{
    kvi_writer *lead = w->leader;

    if (!w->kept && !kvi_writer_is_own(w))
        lead->denied = true;
    kvi_job_wake(&lead->job, lead->job.cluster->now_ns); /* it ends if no client waits any more */
    kvi_list_remove(&w->waits);
    w->leader = NULL;
    kvi_writer_set_state(w, KVI_WRITER_ENDING);
    kvi_job_wake(&w->job, w->job.cluster->now_ns);
}

void kvi_group_answer(kvi_writer *w, int err, const char *why)
{
    while (!kvi_list_empty(&w->group)) {
        kvi_writer *other = MEMBER(w->group.next);

        kvi_writer_answer(other, err ? kvi_writer_uncertain(other, why) : KV_OK, false);
        kvi_group_leave(other);
    }
}
