/*
 * OFFERING: offers a new version to its witnesses (replica/witness.h) before it is written here;
 * see write.h.
 *
 * 1. The version is written here when the first witness has taken it, or when the origin has left
 *    the write to this node permanently. From then on everything is as without witnesses.
 * 2. A witness refuses the version if it holds another one that this version does not cover, and
 *    that the client has not seen either. If all witnesses have refused it, none will ever take it,
 *    and the write is decided again, based on the versions that they hold. After ROUNDS offers, or
 *    after FORCE_NS, witnesses are asked to store it as a sibling instead. A last-write-wins
 *    version is always stamped again.
 * 3. If all witnesses have promised never to take the write, the origin has given it to another
 *    node, so it is refused here.
 * 4. If the witnesses do not answer, the origin is asked to leave the write to this node. Other
 *    writes of the same key then wait no longer. Their versions get new actors, so that they do not
 *    cover this one, which a witness may have taken.
 * 5. The version holds its token until it is written here (kvi_replication_hold()). So if a
 *    tombstone collection begins meanwhile, the version remains valid in the new generation.
 */
#include "base/bytes.h"
#include "base/error.h"
#include "coordinator/write.h"

#define RESEND_NS (100 * KVI_MS_NS)
#define FORCE_NS  (100 * KVI_MS_NS)
#define KEEP_NS   (200 * KVI_MS_NS)
#define ROUNDS    2u

static uint64_t now_of(const kvi_writer *w)
{
    return w->job.cluster->now_ns;
}

/* --- deciding ------------------------------------------------------------------------------- */

static int merge_theirs(kvi_writer *w, kvi_update *u)
{
    kvi_wire_items_iter it;
    kvi_wire_object from;
    int err = KV_OK;

    kvi_wire_items_begin(&it, (kvi_wire_items){w->theirs_count, kvi_buf_slice(&w->theirs)});
    while (!err && kvi_wire_objects_next(&it, &from))
        for (uint32_t i = 0; !err && i < u->count; i++) {
            unsigned merged = 0;

            if (u->items[i].space == from.space && kvi_slice_eq(u->items[i].key, from.key))
                err = kvi_object_merge_encoded(&u->items[i].object, from.object, &merged);
        }
    return err;
}

static int hold(kvi_writer *w)
{
    int err = KV_OK;

    if (!w->holds)
        err = kvi_replication_hold(w->job.jobs->replication, w->plan.token, &w->held);
    w->holds = !err;
    return err;
}

void kvi_writer_release(kvi_writer *w)
{
    if (w->holds)
        kvi_replication_release(w->job.jobs->replication, &w->held);
    w->holds = false;
}

int kvi_writer_decide_offer(kvi_update *u)
{
    kvi_writer *w = u->user;
    kvi_buf object;
    int err = merge_theirs(w, u);

    if (!err)
        err = kvi_writer_decide(u);
    if (!err)
        err = kvi_group_decide(w, &u->items[0]);
    if (!err)
        err = kvi_group_describe(w);
    kvi_buf_init(&object, w->job.jobs->mem);
    kvi_buf_clear(&w->offered);
    w->offered_count = 0;
    for (uint32_t i = 0; !err && i < u->count; i++) {
        kvi_update_item *item = &u->items[i];

        kvi_buf_clear(&object);
        err = kvi_object_encode(&item->object, &object);
        if (!err) {
            kvi_wire_object one = {item->space, item->key, kvi_buf_slice(&object)};

            err = kvi_wire_objects_put(&w->offered, &one);
            w->offered_count++;
        }
        item->changed = false;
    }
    kvi_buf_deinit(&object);
    if (!err)
        err = hold(w);
    w->decided = err == KV_OK;
    return err;
}

int kvi_writer_decide_taken(kvi_update *u)
{
    kvi_writer *w = u->user;
    kvi_wire_items_iter it;
    kvi_wire_object from;
    size_t need = 0;
    int err = KV_OK;

    kvi_wire_items_begin(&it, (kvi_wire_items){w->offered_count, kvi_buf_slice(&w->offered)});
    for (uint32_t i = 0; !err && kvi_wire_objects_next(&it, &from); i++) {
        kvi_update_item *item = &u->items[i];
        unsigned merged = 0;

        err = kvi_object_merge_encoded(&item->object, from.object, &merged);
        item->changed = merged & KVI_MERGE_GAINED;
        w->outrun = w->outrun || (item->object.lww && (merged & KVI_MERGE_AHEAD));
        need += kvi_writer_object_bytes(item);
    }
    return err ? err : kvi_buf_reserve(&w->apply, need);
}

/* --- the witnesses -------------------------------------------------------------------------- */

static bool refuses(const kvi_writer *w, uint8_t said)
{
    return said == KVI_WIRE_VERDICT_NEVER || (said == KVI_WIRE_VERDICT_NOT_COVERED && !w->forced);
}

static void send_offer(kvi_writer *w, unsigned i)
{
    kvi_jobs *jobs = w->job.jobs;
    kvi_wire_message m = {.kind = KVI_WIRE_OFFER};
    kvi_wire_offer *offer = &m.u.offer;

    offer->apply.id = w->job.id;
    offer->apply.space = w->items[0].space;
    offer->apply.token = w->plan.token;
    offer->apply.durability = w->durability;
    offer->apply.generation = w->offered_generation;
    offer->apply.items = (kvi_wire_items){w->offered_count, kvi_buf_slice(&w->offered)};
    offer->witness_session_id = w->ask.witnesses[i].session_id;
    offer->direct = w->direct;
    offer->strict = w->direct || (!w->forced && (w->items[0].lww || kvi_group_has_no_context(w)));
    offer->offered = (kvi_wire_items){w->writes_count, kvi_buf_slice(&w->writes)};
    jobs->effects->ops->send(jobs->effects, w->ask.witnesses[i].node, &m);
}

static uint64_t generation_of(const kvi_writer *w)
{
    return kvi_replication_generation(w->job.jobs->replication, w->plan.token);
}

/* How long the offer takes to the witness with the slowest link. */
static uint64_t sending_ns(const kvi_writer *w)
{
    uint64_t longest = 0;

    for (unsigned i = 0; i < w->witness_count; i++)
        longest = kvi_max_u64(
            longest, kvi_transmission_ns(w->job.cluster, w->ask.witnesses[i].node, w->offered.len));
    return longest;
}

static void send_offers(kvi_writer *w)
{
    w->offered_generation = generation_of(w);
    w->outdated = false;
    for (unsigned i = 0; i < w->witness_count; i++)
        if (w->witnesses[i].said == 0)
            send_offer(w, i);
    w->offer_pause_ns = w->offer_pause_ns ? 2 * w->offer_pause_ns : RESEND_NS + 2 * sending_ns(w);
    w->offer_ns = now_of(w) + w->offer_pause_ns;
}

void kvi_writer_offer(kvi_writer *w)
{
    kvi_writer_set_state(w, KVI_WRITER_OFFERING);
    memset(w->witnesses, 0, sizeof w->witnesses);
    w->refused_any = 0;
    w->refused_all = UINT64_MAX;
    w->rounds++;
    w->offered_ns = w->offer_ns = now_of(w);
    w->offer_pause_ns = 0;
    w->asked = w->denied = w->outdated = false;
    w->keep_ns = w->offered_ns + KEEP_NS + 2 * sending_ns(w);
    kvi_buf_clear(&w->theirs);
    w->theirs_count = 0;
    w->theirs_generation = KVI_GENERATION_FRESH;
}

/* Keeps the objects that a witness holds instead, for the next decision. */
static void keep_theirs(kvi_writer *w, const kvi_wire_offer_answer *answer)
{
    kvi_slice objects = answer->objects.bytes;
    kvi_wire_items_iter it;
    kvi_wire_object one;

    kvi_wire_items_begin(&it, answer->objects);
    while (w->items[0].lww && kvi_wire_objects_next(&it, &one))
        kvi_writer_learn_stamp(w, one.object);
    if (objects.len == 0 || kvi_buf_append(&w->theirs, objects.data, objects.len))
        return; /* without them the next version is refused as well */
    w->theirs_count += answer->objects.count;
    w->theirs_generation = kvi_min_u64(w->theirs_generation, answer->generation);
}

bool kvi_writer_drops_witness_objects(kvi_writer *w, int err)
{
    if (err != KV_EBUSY || w->theirs_count == 0 || !kvi_writer_offers(w))
        return false;
    w->theirs_count = 0;
    kvi_buf_clear(&w->theirs);
    return true;
}

void kvi_writer_offered(kvi_writer *w, uint64_t from, const kvi_wire_offer_answer *answer)
{
    unsigned i = 0;

    while (i < w->witness_count && w->ask.witnesses[i].node != from)
        i++;
    if (i == w->witness_count || w->witnesses[i].held)
        return;
    if (w->direct)
        kvi_jobs_peer_answered(w->job.jobs, from);
    if (answer->said == KVI_WIRE_VERDICT_NOT_COVERED && w->forced)
        return; /* a late answer to an offer before force() */
    if (answer->said == KVI_WIRE_VERDICT_OUTDATED) {
        w->outdated = true;
    } else if (answer->said == KVI_WIRE_VERDICT_TAKEN) {
        w->witnesses[i].said = answer->said;
        w->witnesses[i].held = answer->durability >= w->durability;
        w->real = true;
    } else if (w->witnesses[i].said == 0) {
        w->witnesses[i].said = answer->said;
        w->refused_any |= answer->refused;
        w->refused_all &= answer->refused;
        if (answer->said == KVI_WIRE_VERDICT_NOT_COVERED && w->state == KVI_WRITER_OFFERING)
            keep_theirs(w, answer);
    }
    if (w->state == KVI_WRITER_REPLICATING)
        kvi_writer_count_witness(w, i);
}

/* --- if they do not take it ----------------------------------------------------------------- */

static void ask_origin(kvi_writer *w)
{
    kvi_jobs *jobs = w->job.jobs;
    kvi_wire_message m = {.kind = KVI_WIRE_KEEP};

    m.u.keep = (kvi_wire_keep){w->job.id, w->ask.seq};
    if (w->told && !w->kept)
        jobs->effects->ops->send(jobs->effects, w->ask.write.origin, &m);
}

/* Asks the origins of all writes in the version. */
static void ask_origins(kvi_writer *w)
{
    if (kvi_writer_is_own(w)) {
        w->kept = true;
        if (w->direct)
            kvi_writer_pass_arbiter(w);
        return;
    }
    w->asked = true;
    kvi_write_queue_leave(w);
    ask_origin(w);
    KVI_LIST_EACH(n, &w->group)
        ask_origin(KVI_CONTAINER_OF(n, kvi_writer, waits));
    w->keep_ns = now_of(w) + RESEND_NS;
}

static bool is_kept(const kvi_writer *w)
{
    bool kept = w->kept && !w->denied;

    KVI_LIST_EACH(n, &w->group)
        kept = kept && (KVI_CONTAINER_OF(n, kvi_writer, waits)->kept || kvi_writer_is_own(w));
    return kept;
}

void kvi_writer_kept(kvi_writer *w, bool kept)
{
    if (w->state != KVI_WRITER_OFFERING && w->state != KVI_WRITER_JOINED)
        return;
    w->kept = kept;
    if (kept) {
        if (w->leader)
            kvi_job_wake(&w->leader->job, now_of(w));
        return;
    }
    w->denied = true;
    kvi_writer_answer(
        w,
        kvi_error_set(
            KV_EUNCERTAIN,
            "the client's node has passed the write to another node, or no longer waits for it"),
        false);
}

int kvi_writer_taken_back(void)
{
    return kvi_error_set(KV_EUNAVAILABLE, "the client's node has withdrawn the write");
}

/* Handles a refusal by all witnesses. Returns true if the write is to be decided again. */
static bool decides_again(kvi_writer *w)
{
    bool taken_back = (w->refused_all & 1) && !w->kept;

    if (w->direct) {
        kvi_writer_give_way(w);
        return false;
    }
    w->alone = w->refused_any & 1;
    kvi_group_refused(w);
    if (taken_back) {
        kvi_writer_refuse(w, kvi_writer_taken_back());
        return false;
    }
    if (w->kept)
        w->witness_count = 0;
    w->forced = w->rounds >= ROUNDS && !w->items[0].lww;
    return true;
}

/* Asks the witnesses that hold another version to store this one as a sibling. */
static void force(kvi_writer *w)
{
    w->forced = true;
    for (unsigned i = 0; i < w->witness_count; i++)
        if (w->witnesses[i].said == KVI_WIRE_VERDICT_NOT_COVERED)
            w->witnesses[i].said = 0;
    w->offer_ns = now_of(w);
}

/* Returns true if the version is still being transmitted to a witness, because it is large or the
 * link is slow. */
static bool is_on_its_way(const kvi_writer *w)
{
    const kvi_cluster *cluster = w->job.cluster;

    for (unsigned i = 0; i < w->witness_count; i++)
        if (w->witnesses[i].said == 0 &&
            cluster->in_transit(cluster->user, w->ask.witnesses[i].node, w->job.id))
            return true;
    return false;
}

bool kvi_writer_run_offering(kvi_writer *w)
{
    unsigned refused = 0, open = 0, behind = 0;

    if (w->real)
        return true;
    if (!kvi_group_waits(w)) {
        kvi_writer_set_state(w, KVI_WRITER_ENDING);
        return false;
    }
    for (unsigned i = 0; i < w->witness_count; i++) {
        refused += refuses(w, w->witnesses[i].said);
        open += w->witnesses[i].said == 0;
        behind += w->witnesses[i].said == KVI_WIRE_VERDICT_NOT_COVERED;
    }
    if (refused == w->witness_count)
        return decides_again(w);
    if (behind > 0 && !w->forced && !w->items[0].lww && now_of(w) >= w->offered_ns + FORCE_NS)
        force(w);
    if (!w->asked && now_of(w) >= w->keep_ns && is_on_its_way(w))
        w->keep_ns = now_of(w) + KEEP_NS;
    if (!is_kept(w) &&
        (now_of(w) >= w->keep_ns || (open == 0 && !w->asked) || kvi_writer_lost_arbiter(w)))
        ask_origins(w);
    if (is_kept(w)) {
        w->real = true;
        return true;
    }
    if (now_of(w) >= w->offer_ns || (w->outdated && generation_of(w) > w->offered_generation))
        send_offers(w);
    kvi_job_wake(&w->job, kvi_min_u64(w->offer_ns, w->keep_ns));
    if (w->outdated)
        kvi_job_wake(&w->job, now_of(w) + KVI_WRITER_RENEW_NS);
    if (behind > 0 && !w->forced && !w->items[0].lww)
        kvi_job_wake(&w->job, w->offered_ns + FORCE_NS);
    return false;
}
