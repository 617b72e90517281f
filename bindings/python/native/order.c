/*
 * Gives the calls that are no requests their place among the requests of an event loop (submit.c).
 * The library keeps the order of all that it has taken, but knows nothing of those that wait.
 *
 * 1. A blocking call in the loop's thread first submits the requests that wait.
 * 2. A snapshot or an iterator sees the store as it is when it is opened, and no request opens one.
 *    So the loop does that when the read is the first that waits. A snapshot would block the loop
 *    until the earlier writes have ended, so the read waits for them, and later requests with it.
 *    In a cluster or a transaction, the first page follows the earlier requests, as a get does.
 *    In a serializable cluster, aio.py opens iterators only in transactions that have read.
 */
#include "core.h"

#include <poll.h>

#define POLL_MS 10

/** Call this before call_enter(). It may run bytecode. */
bool order_follow(PyObject *self)
{
    session *s = ((handle *)self)->session;
    bool good = true;

    /* A callback or a signal handler cannot wait for the call that it has interrupted. */
    if (!s->waiting || !pthread_equal(s->loop_thread, pthread_self()) || s->moving > 0 ||
        thread_calls > 0)
        return true;
    while (good && s->waiting && !session_is_inherited(s)) {
        struct pollfd ended = {.fd = s->wake_fd, .events = POLLIN};
        PyObject *waiting = Py_NewRef(s->waiting), *running = Py_NewRef(s->running);
        PyThreadState *thread = PyEval_SaveThread();

        (void)poll(&ended, 1, POLL_MS);
        PyEval_RestoreThread(thread);
        good = submit_collect(s, waiting, running);
        Py_DECREF(waiting);
        Py_DECREF(running);
    }
    submit_wake(s); /* the loop must still learn of a close */
    return good;
}

/** Returns whether a snapshot would wait for writes. Their ends wake the loop. */
static bool snapshot_would_block(const session *s)
{
    kv_txn *txn = NULL;
    int err;

    if (s->writes == 0 || s->client) /* kv_txn_new() may wait for a client's first contact */
        return false;
    err = kv_txn_new(s->db, &txn);
    kv_txn_free(txn);
    return err != KV_ENOTSUP; /* that is the answer of a cluster */
}

/** Sets *out to a snapshot. Returns 1, or 0 if it has to wait, or -1. */
int order_snapshot(handle *space, PyObject **out)
{
    kv_snap *snapshot = NULL;
    handle *h;
    call c;
    int err;

    if (!handle_is_usable(space, KIND_SPACE))
        return -1;
    if (snapshot_would_block(space->session))
        return 0;
    if (!(h = handle_new(space, KIND_SNAPSHOT)))
        return -1;
    if (!call_start(&c, (PyObject *)space)) {
        *out = call_adopt(NULL, KV_OK, h, NULL);
    } else {
        err = kv_snapshot(c.object, &snapshot);
        *out = call_adopt(&c, err, h, snapshot);
    }
    return *out ? 1 : -1;
}

/** Returns the handle of an iterator for (transaction, reverse, reads_ahead). Its first request
 *  opens it. */
PyObject *py_pages(PyObject *self, PyObject *args)
{
    handle *h, *view;
    int reverse, reads_ahead;

    if (!PyArg_ParseTuple(args, "O&pp", to_view, &view, &reverse, &reads_ahead) ||
        (view && !handle_is_usable(view, KIND_TXN)) || !(h = handle_new((handle *)self, KIND_ITER)))
        return NULL;
    h->reverse = reverse;
    h->reads_ahead = reads_ahead;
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
    if (!h->txn && snapshot_would_block(h->session))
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
