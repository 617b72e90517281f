/*
 * PREPARE, the first phase of a write (coordinator/write/write.h): tells the write's coordinator
 * (its origin) which versions this replica has and whether it can store the write, and issues a
 * dot, the id of the new version (dots.h).
 *
 * 1. Nothing is stored, and nothing is remembered of the origin.
 * 2. The dot is issued after the objects were read. A replica issues a dot even if it cannot read
 *    or write. On request, it issues a dot without reading. So a slow or bad disk does not change
 *    which node orders the writes of a key.
 * 3. A write with a context waits for the lock of its key, because its dot depends on the stored
 *    object. This replica also checks the limits of the siblings that such a write keeps.
 * 4. A FINAL request waits for the locks too, and reports the *floor*: the least tombstone
 *    generation that this replica accepted when the request arrived. By the time of the answer,
 *    every admitted update of a lower generation has ended, and any later update of a lower
 *    generation is refused.
 */
#include "cluster/replica/answers/behind.h"
#include "cluster/replica/answers/cut_off.h"
#include "cluster/replica/replica.h"
#include "cluster/replica/stored/key.h"
#include "cluster/vclock/context.h"
#include "system/base/error.h"

#define BUDGET_PER_PENDING_DOT 4096u

typedef struct prepare_job {
    kvi_replica *replica;
    uint64_t from, began_ns;
    kvi_wire_prepare ask; /* its slices point into `bytes` */
    kvi_wire_prepared answer;
    kvi_dot dot; /* the write's version id; its counter is 0 until this replica issues it */
    kvi_buf objects;
    kvi_update update;
    kvi_store_put trial_puts[2];
    kvi_store_write trial;
    uint8_t bytes[];
} prepare_job;

static size_t size_of(const kvi_wire_prepare *m)
{
    return sizeof(prepare_job) + m->keys.bytes.len + m->context.len;
}

/* --- the objects ------------------------------------------------------------------------------ */

/* Checks the number and size of the siblings that would remain after a write with a context.
 * Tombstones and expired values count only towards a much higher limit, which leaves room for the
 * siblings that merges between replicas add. */
static int check_kept(const prepare_job *job, const kvi_object *o, const kvi_vv *context)
{
    const kvi_cluster *c = job->replica->cluster;
    uint64_t bytes = kvi_min_u64(job->ask.bytes, UINT64_MAX / 2), expired = 0;
    uint32_t kept = 0, live = 0;

    for (const kvi_sibling *s = o->siblings; s < o->siblings + o->count; s++) {
        if (kvi_vv_covers(context, &s->dot))
            continue;
        kept++;
        live += kvi_sibling_live(s, c->wall_ms);
        *(kvi_sibling_live(s, c->wall_ms) ? &bytes : &expired) += s->value.len;
    }
    if (kept >= KVI_OBJECT_SIBLINGS_MAX / 2 ||
        (live >= KVI_OBJECT_SIBLINGS_CLIENT_MAX && job->ask.flags & KVI_WIRE_PREPARE_PUTS))
        return KV_ESIBLINGS;
    return bytes > c->batch_max || expired > 4 * (uint64_t)c->batch_max ? KV_ETOOBIG : KV_OK;
}

static int issue_for_context(prepare_job *job, const kvi_update_item *item)
{
    kvi_replica *r = job->replica;
    kvi_dot room[KVI_OBJECT_ROOM_ACTORS];
    kvi_vv context = {r->mem, room, 0, KVI_OBJECT_ROOM_ACTORS, true};
    int err = kvi_context_open(job->ask.context, kvi_ring_secret(r->cluster->ring),
                               kvi_buf_slice(&item->physical), &context);

    if (!err)
        err = check_kept(job, &item->object, &context);
    if (!err)
        job->dot = kvi_dots_for_context(&r->dots, job->ask.token, &item->object, &context,
                                        r->budget ? r->budget / BUDGET_PER_PENDING_DOT : SIZE_MAX);
    kvi_vv_deinit(&context);
    return err;
}

static int add_object(prepare_job *job, kvi_update_item *item, bool whole)
{
    kvi_object *o = &item->object;
    uint8_t *at = NULL;
    int err;

    for (uint32_t k = 0; !whole && k < o->count; k++)
        o->siblings[k].value.len = 0;
    err =
        kvi_wire_objects_put_later(&job->objects, item->space, item->key, kvi_object_bytes(o), &at);
    if (err)
        return err;
    (void)kvi_object_write(o, at);
    job->answer.objects =
        (kvi_wire_items){job->answer.objects.count + 1, kvi_buf_slice(&job->objects)};
    return KV_OK;
}

/* The `decide` callback of the kvi_update. It changes no stored object. */
static int describe(kvi_update *u)
{
    prepare_job *job = u->user;
    int err = KV_OK;

    if (job->ask.context.len > 0) {
        int verdict = issue_for_context(job, u->items);

        if (verdict == KV_ESIBLINGS)
            err = add_object(job, u->items, true);
        return err ? err : verdict;
    }
    for (kvi_update_item *item = u->items; !err && item < u->items + u->count; item++)
        if (!kvi_object_empty(&item->object))
            err = add_object(job, item, job->ask.flags & KVI_WIRE_PREPARE_WHOLE);
    return err;
}

/* --- the answer ------------------------------------------------------------------------------- */

static void send_answer(prepare_job *job)
{
    kvi_replica *r = job->replica;
    const kvi_cluster *c = r->cluster;
    const kvi_update_item *first = job->update.items;
    kvi_wire_message m;

    m.kind = KVI_WIRE_PREPARED;
    m.u.prepared = job->answer;
    if (!(job->ask.flags & KVI_WIRE_PREPARE_FINAL))
        m.u.prepared.floor = kvi_generations_floor(&r->generations, job->ask.token);
    m.u.prepared.durability = kvi_cluster_durability(c, job->ask.durability);
    /* A node that is no longer a primary may have deleted the objects, so its empty answer proves
     * nothing. */
    m.u.prepared.behind =
        kvi_replica_is_behind(c, first->space, job->began_ns) ||
        (job->answer.objects.count == 0 && !kvi_cluster_holds(c, first->space, job->ask.token));
    m.u.prepared.flags = job->ask.flags;
    m.u.prepared.session_id = c->session_id;
    m.u.prepared.birth = job->dot.actor.birth;
    m.u.prepared.counter = job->dot.counter;
    kvi_replica_answer(r, job->from, &m);
    kvi_update_release(&job->update, r->mem);
    kvi_buf_deinit(&job->objects);
    r->jobs--;
    kvi_mem_free_sized(r->mem, job, size_of(&job->ask));
}

static void trial_done(kvi_store_write *w)
{
    prepare_job *job = KVI_CONTAINER_OF(w, prepare_job, trial);

    job->answer.refusal = w->err;
    send_answer(job);
}

/* Tests whether a store that is low on space, or has failed, would accept the write. The trial puts
 * and deletes one key, so it passes the same checks but leaves nothing. */
KVI_COLD static void begin_trial(prepare_job *job)
{
    kvi_replica *r = job->replica;

    job->trial_puts[0] = (kvi_store_put){.key = r->trial_key};
    job->trial_puts[1] = (kvi_store_put){.key = r->trial_key, .remove = true};
    job->trial = (kvi_store_write){.puts = job->trial_puts,
                                   .count = 2,
                                   .needed = !(job->ask.flags & KVI_WIRE_PREPARE_PUTS),
                                   .done = trial_done};
    r->effects->ops->write(r->effects, &job->trial);
}

static void described(kvi_update *u, int err)
{
    prepare_job *job = u->user;
    kvi_replica *r = job->replica;

    job->answer.err = err;
    if (err && err != KV_ESIBLINGS)
        job->answer.objects = (kvi_wire_items){0};
    if (job->dot.counter == 0 && err != KV_ENOMEM && err != KV_ECANCELED)
        job->dot =
            job->ask.context.len > 0 ? kvi_dots_of_new_actor(&r->dots) : kvi_dots_plain(&r->dots);
    if (kvi_cluster_refuses_puts(r->cluster) && !job->answer.refusal && !r->closing &&
        !(job->ask.flags & KVI_WIRE_PREPARE_DOT))
        begin_trial(job);
    else
        send_answer(job);
}

/* --- receiving -------------------------------------------------------------------------------- */

static int take_keys(prepare_job *job)
{
    const kvi_cluster *c = job->replica->cluster;
    kvi_update_item *item = job->update.items;
    kvi_wire_items_iter it;
    kvi_wire_op op;

    for (kvi_wire_items_begin(&it, job->ask.keys); kvi_wire_ops_next(&it, &op); item++) {
        if (!kvi_key_holds_data(op.space) || kvi_cluster_is_strong(c, op.space) ||
            (job->from != c->self && kvi_ring_token(c->ring, op.key) != job->ask.token))
            return kvi_error_set(KV_EINVAL, "a PREPARE request names no available keyspace, or "
                                            "has another token than its key");
        item->space = op.space;
        item->key = op.key;
    }
    return kvi_cut_off_is_possible(c)
               ? kvi_cut_off_check(c, job->update.items->space, job->ask.token, job->ask.token)
               : KV_OK;
}

static prepare_job *new_job(kvi_replica *r, uint64_t from, const kvi_wire_prepare *m)
{
    prepare_job *job = kvi_mem_alloc(r->mem, size_of(m));
    size_t keys = m->keys.bytes.len;

    if (!job || kvi_update_init(&job->update, r->mem, m->keys.count)) {
        kvi_mem_free(r->mem, job);
        return NULL;
    }
    r->jobs++;
    job->replica = r;
    job->from = from;
    job->began_ns = r->cluster->now_ns;
    job->ask = *m;
    job->ask.keys.bytes.data = memcpy(job->bytes, m->keys.bytes.data, keys);
    if (m->context.len > 0)
        job->ask.context.data = memcpy(job->bytes + keys, m->context.data, m->context.len);
    job->answer = (kvi_wire_prepared){.id = m->id,
                                      .generation = kvi_generations_own(&r->generations, m->token)};
    if (m->flags & KVI_WIRE_PREPARE_FINAL)
        job->answer.floor = kvi_generations_floor(&r->generations, m->token);
    job->dot = (kvi_dot){0};
    kvi_buf_init(&job->objects, r->mem);
    job->update.token = m->token;
    job->update.durability = KV_MEMORY;
    job->update.unlocked = m->context.len == 0 && !(m->flags & KVI_WIRE_PREPARE_FINAL);
    job->update.for_client = true;
    job->update.decide = describe;
    job->update.done = described;
    job->update.user = job;
    return job;
}

void kvi_prepare_receive(kvi_replica *r, uint64_t from, const kvi_wire_prepare *m)
{
    int err = m->keys.count > KVI_UPDATE_KEYS_MAX ? KV_ETOOBIG : kvi_answer_check_ready(r);
    prepare_job *job = err ? NULL : new_job(r, from, m);

    if (!job) {
        kvi_replica_answer(r, from,
                           &(kvi_wire_message){.kind = KVI_WIRE_PREPARED,
                                               .u.prepared = {.id = m->id, .err = KV_EBUSY}});
        return;
    }
    err = take_keys(job);
    if (!err && kvi_cluster_would_hang(r->cluster, m->durability))
        job->answer.refusal = KV_EUNAVAILABLE;
    /* Answer without a read if the disk hangs, or if only a dot is wanted. The read could wait for
     * the disk, or for a write that holds the key's lock. */
    if (err || job->answer.refusal || m->flags & KVI_WIRE_PREPARE_DOT)
        described(&job->update, err ? err : KV_EUNAVAILABLE);
    else
        kvi_update_begin(r->updates, &job->update);
}
