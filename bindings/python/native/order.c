/*
 * Reads of one state, at their place among the requests of an event loop (submit.c).
 *
 * A snapshot or an iterator sees the store as it is when it is opened, and no request opens one. So
 * the loop does that when the read is the first that waits, and all earlier writes are visible.
 * Later requests wait meanwhile.
 *
 * A write is visible when it has ended, but also while it waits for its sync. To wait for the end
 * would keep the writes before and after each scan from sharing a sync. So the loop submits a
 * fence: the first read of a transaction of its own, whose snapshot has all earlier writes.
 *
 * A cluster has no such state. There, a read begins after the earlier requests, as a get does.
 */
#include "core.h"

static void on_fence(void *user, uint64_t Py_UNUSED(ticket), int err,
                     const kv_result *Py_UNUSED(result))
{
    session *s = user;

    if (err == KV_OK || err == KV_ENOTFOUND)
        s->writes_visible = s->writes_fenced;
    s->fencing = false;
    submit_wake(s);
}

/** Returns whether all earlier writes are visible. If they are not, the end of the fence or of the
 *  writes wakes the loop. So a fence that fails only costs time. Sets no exception. */
static bool writes_are_visible(session *s)
{
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    int err;

    if (s->writes_ended == s->writes || s->writes_visible == s->writes)
        return true;
    if (s->fencing || s->writes_fenced == s->writes)
        return false;
    err = kv_txn_new(s->db, &op.txn);
    if (err)
        return err == KV_ENOTSUP; /* in a cluster */
    q.call = KV_REQUEST_GET;
    q.key = (kv_slice){"", 1}; /* the lowest key, which few tables cover */
    q.op = &op;
    s->writes_fenced = s->writes;
    s->fencing = true;
    if (kv_submit(s->db, &q, on_fence, s, NULL) != KV_OK)
        s->fencing = false;
    kv_txn_free(op.txn);
    return false;
}

/** Sets *out to a snapshot, or to None in a cluster. Returns 1, or 0 if it has to wait, or -1. */
int order_snapshot(handle *space, PyObject **out)
{
    kv_snap *snapshot = NULL;
    handle *h;
    call c;
    int err;

    if (!handle_is_usable(space, KIND_SPACE))
        return -1;
    if (!writes_are_visible(space->session))
        return 0;
    if (!(h = handle_new(space, KIND_SNAPSHOT)))
        return -1;
    if (!call_start(&c, (PyObject *)space)) {
        *out = call_adopt(NULL, KV_OK, h, NULL);
    } else if ((err = kv_snapshot(c.object, &snapshot)) == KV_ENOTSUP) {
        *out = none_if(call_finish(&c, KV_OK));
        Py_DECREF((PyObject *)h);
    } else {
        *out = call_adopt(&c, err, h, snapshot);
    }
    return *out ? 1 : -1;
}

/** Returns the handle of an iterator for (transaction, reverse). Its first request opens it. */
PyObject *py_pages(PyObject *self, PyObject *args)
{
    handle *h, *view;
    int reverse;

    if (!PyArg_ParseTuple(args, "O&p", to_view, &view, &reverse) ||
        (view && !handle_is_usable(view, KIND_TXN)) || !(h = handle_new((handle *)self, KIND_ITER)))
        return NULL;
    h->reverse = reverse;
    h->txn = (handle *)Py_XNewRef((PyObject *)view);
    return (PyObject *)h;
}

/** Opens an iterator without waiting for the disk. That needs a transaction or a snapshot in a
 *  standalone store: see kv_iter_open(3). */
static int open_from_memory(kv *db, kv_range *range, kv_iter **out)
{
    int err = range->txn ? KV_OK : kv_snapshot(db, &range->snapshot);

    if (err == KV_OK || err == KV_ENOTSUP)
        err = kv_iter_open(db, range, out);
    kv_snapshot_free(range->snapshot);
    return err;
}

/** Opens a handle of py_pages(). Returns 1, or 0 if it has to wait, or -1. */
int order_open(handle *h, PyObject *const *args, Py_ssize_t count)
{
    kv_range range = KV_RANGE_INIT;
    kv_iter *iter = NULL;
    handle *space;
    call c;
    int err;

    if (!has_arguments(count, 2) || !handle_is_usable(h, KIND_ITER) || !to_range(args[1], &range))
        return -1;
    space = (handle *)args[0];
    if (!Py_IS_TYPE(args[0], handle_type) || space->session != h->session) {
        PyErr_SetString(PyExc_TypeError, "not a keyspace of the iterator's store");
        return -1;
    }
    if (!writes_are_visible(h->session))
        return 0;
    if (!call_enter(&c, args[0], KIND_SPACE, h->txn))
        return -1;
    range.txn = h->txn ? h->txn->object : NULL;
    call_unlock(&c);
    err = open_from_memory(c.object, &range, &iter);
    if (err) /* KV_EBUSY: the transaction has requests that have not ended */
        return call_finish(&c, err == KV_EBUSY ? KV_OK : err) ? 0 : -1;
    (void)call_adopt(&c, KV_OK, h, iter);
    return 1;
}
