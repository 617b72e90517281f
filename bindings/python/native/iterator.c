/*
 * Iterators. The handle of one is a Python iterator of (key, value), where the value is None if the
 * key has siblings, or if only keys were asked for.
 */
#include "core.h"

PyObject *py_iterate(PyObject *self, PyObject *args)
{
    kv_range range = KV_RANGE_INIT;
    int reverse = false, keys_only = false, err;
    kv_iter *iter = NULL;
    handle *h, *view;
    call c;

    if (!PyArg_ParseTuple(args, "O&O&|pp", to_range, &range, to_view, &view, &reverse,
                          &keys_only) ||
        !order_follow(self) || !(h = handle_new((handle *)self, KIND_ITER)))
        return NULL;
    if (!call_enter(&c, self, KIND_SPACE, view))
        return call_adopt(NULL, KV_OK, h, NULL);
    h->reverse = reverse;
    h->keys_only = keys_only;
    if (view && view->kind == KIND_TXN)
        h->txn = (handle *)Py_NewRef((PyObject *)view);
    use_view(view, &range.snapshot, &range.txn);
    call_unlock(&c);
    err = kv_iter_open(c.object, &range, &iter);
    return call_adopt(&c, err, h, iter);
}

/** Moves, and returns references to the key and the value. Sets no exception at the end. */
static bool move(PyObject *self, bool reverse, bool pair, kv_entry *e, PyObject *out[2])
{
    call c;
    int err;

    if (!call_enter(&c, self, KIND_ITER, NULL))
        return false;
    call_unlock(&c);
    do /* a pair stands for all siblings of its key */
        err = reverse ? kv_iter_prev(c.object, e) : kv_iter_next(c.object, e);
    while (!err && pair && (e->flags & KV_ENTRY_MORE_SIBLINGS));
    call_relock(&c);
    out[0] = err ? NULL : bytes_of(e->key.data, e->key.len);
    out[1] = NULL;
    if (out[0] && pair && (c.self->keys_only || (e->flags & KV_ENTRY_SIBLINGS)))
        out[1] = none_if(true);
    else if (out[0] && !(out[1] = bytes_of(e->value.data, e->value.len)))
        Py_DECREF(out[0]);
    else if (err && err != KV_ENOTFOUND)
        (void)raise_error(err, kv_error_detail());
    call_leave(&c);
    return out[1] != NULL;
}

PyObject *handle_next(PyObject *self)
{
    kv_entry e = KV_ENTRY_INIT;
    PyObject *parts[2], *pair;

    if (!move(self, ((handle *)self)->reverse, true, &e, parts))
        return NULL;
    pair = PyTuple_Pack(2, parts[0], parts[1]);
    Py_DECREF(parts[0]);
    Py_DECREF(parts[1]);
    return pair;
}

PyObject *py_move(PyObject *self, PyObject *reverse)
{
    kv_entry e = KV_ENTRY_INIT;
    PyObject *parts[2];

    if (!move(self, reverse == Py_True, false, &e, parts))
        return none_if(!PyErr_Occurred());
    return Py_BuildValue("NNLOO", parts[0], parts[1], (long long)e.value.expires_ms,
                         e.flags & KV_ENTRY_SIBLINGS ? Py_True : Py_False,
                         e.flags & KV_ENTRY_MORE_SIBLINGS ? Py_True : Py_False);
}

/** key None: after the last entry. */
PyObject *py_seek(PyObject *self, PyObject *key)
{
    kv_slice k = {NULL, 0};
    call c;

    if (key != Py_None) {
        if (PyBytes_Size(key) < 0)
            return NULL;
        k = slice_of(key);
    }
    if (!call_enter(&c, self, KIND_ITER, NULL))
        return NULL;
    call_unlock(&c);
    return none_if(call_finish(&c, key == Py_None ? kv_iter_seek_last(c.object)
                                                  : kv_iter_seek(c.object, k.data, k.len)));
}

PyObject *py_renew(PyObject *self, PyObject *Py_UNUSED(unused))
{
    call c;

    if (!order_follow(self) || !call_enter(&c, self, KIND_ITER, NULL))
        return NULL;
    call_unlock(&c);
    return none_if(call_finish(&c, kv_iter_renew(c.object, NULL)));
}
