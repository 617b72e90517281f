/*
 * Finishes a write whose coordinator has failed, at a witness that has taken it. This node's
 * replica has the version, or a later one that has replaced it, and sends that to the other
 * replicas; see write.h.
 */
#include "base/error.h"
#include "coordinator/write.h"

static bool has(const kvi_object *o, const kvi_dot *dot)
{
    return o->lww ? kvi_object_max_stamp(o, NULL) >= dot->counter : kvi_vv_covers(&o->seen, dot);
}

/* Checks that the version is here, and changes nothing. KV_EUNAVAILABLE: the store has lost it. For
 * a batch it is enough to find the dot in one key, because no other key has an actor of the same
 * birth. */
int kvi_writer_decide_finish(kvi_update *u)
{
    kvi_writer *w = u->user;
    size_t need = 0;
    bool found = false;

    for (uint32_t i = 0; i < u->count; i++) {
        if (kvi_object_empty(&u->items[i].object))
            continue;
        need += kvi_writer_object_bytes(&u->items[i]);
        found = found || has(&u->items[i].object, &w->dot);
    }
    if (!found)
        return kvi_error_set(KV_EUNAVAILABLE, "this node's store has lost the write");
    return kvi_buf_reserve(&w->apply, need);
}

void kvi_writer_drop_missing_keys(kvi_writer *w)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < w->count; i++) {
        kvi_update_item *items = w->update.items, missing = items[kept];
        kvi_writer_item other = w->items[kept];

        if (items[i].bytes.len == 0)
            continue;
        items[kept] = items[i];
        items[i] = missing;
        w->items[kept] = w->items[i];
        w->items[i] = other;
        kept++;
    }
    w->count = kept;
}

int kvi_writer_begin_finish(kvi_coordinator *c, const kvi_wire_forward *ask, bool counted,
                            kvi_write_outcome_fn *told, void *user, kvi_job **out)
{
    kvi_slice context;
    kvi_dot dot;
    kvi_buf made;
    int err;

    if (!kvi_replication_taken(c->jobs.replication, &ask->write, &dot, &context))
        return kvi_error_set(KV_EUNAVAILABLE, "this node no longer knows the write");
    kvi_buf_init(&made, c->jobs.mem);
    err = kvi_buf_set(&made, context.data, context.len);
    if (!err)
        err = kvi_writer_begin(c, ask, counted, told, user, out);
    if (!err) {
        kvi_writer *w = KVI_CONTAINER_OF(*out, kvi_writer, job);

        w->finishes = w->real = true;
        w->making = made;
        w->dot = dot;
    } else {
        kvi_buf_deinit(&made);
    }
    return err;
}
