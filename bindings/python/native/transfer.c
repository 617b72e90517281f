/*
 * The long calls with callbacks: compactions, dumps and loads. The library calls back on the
 * caller's thread. An exception in a callback, or in a signal handler that runs there, cancels the
 * call. It stays set in the thread's state until record_finish() passes it on.
 */
#include "core.h"

typedef struct transfer {
    call call;
    PyObject *function; /* the callback, or None */
    PyObject *make;     /* of reports */
    PyObject *merge;    /* of a dump or of load_missing(), or None */
    PyObject *differs;  /* of load_missing(), or None */
} transfer;

thread_local bool thread_merges;

/* The merging call for which this thread is in the library; NULL while it runs Python code. */
static thread_local transfer *dumping;

/** Takes the global interpreter lock. Returns false if the call is to be canceled. */
static bool callback_begin(transfer *t)
{
    const session *s = t->call.self->session;

    dumping = NULL;
    call_relock(&t->call);
    if (PyErr_Occurred() || PyErr_CheckSignals() < 0)
        return false;
    return !(s->cancels || session_is_inherited(s)) || handle_is_usable(t->call.self, KIND_SPACE);
}

/** Releases a reference to the callback's answer, which may be NULL, and the lock. */
static int callback_end(transfer *t, PyObject *answer)
{
    int err;

    Py_XDECREF(answer);
    err = PyErr_Occurred() ? KV_ECANCELED : KV_OK;
    call_unlock(&t->call);
    dumping = t->merge ? t : NULL;
    return err;
}

static int on_progress(void *user, const kv_compact_report *report)
{
    transfer *t = user;
    PyObject *answer = NULL;

    if (callback_begin(t) && t->function != Py_None) {
        PyObject *so_far = record_make(&compact_record, report, t->make);

        answer = so_far ? PyObject_CallFunctionObjArgs(t->function, so_far, NULL) : NULL;
        Py_XDECREF(so_far);
    }
    return callback_end(t, answer);
}

PyObject *py_compact(PyObject *self, PyObject *args)
{
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    kv_range range = KV_RANGE_INIT;
    transfer t = {.merge = NULL};
    PyObject *bounds;
    int err;

    if (!PyArg_ParseTuple(args, "OOO", &t.make, &bounds, &t.function) ||
        !to_range(bounds, &range) || !call_start(&t.call, self))
        return NULL;
    err = kv_compact(t.call.object, bounds == Py_None ? NULL : &range, on_progress, &t, &report);
    return record_finish(&t.call, err, &compact_record, &report, t.make);
}

static int on_write(void *user, const void *data, size_t len)
{
    transfer *t = user;
    PyObject *answer = NULL;

    if (callback_begin(t))
        answer = PyObject_CallFunction(t->function, "y#", len ? data : "", (Py_ssize_t)len);
    return callback_end(t, answer);
}

/** Merges siblings for a dump or for load_missing(). For a get it declines, and the Python classes
 *  merge: the function may then raise and use the store, and no thread of the library runs it. */
int merge_for_dump(void *Py_UNUSED(user), kv_slice key, const kv_value *siblings, uint32_t count,
                   void *out, size_t capacity, size_t *len)
{
    transfer *t = dumping;
    PyObject *merged = NULL;
    int err = KV_OK;

    if (!t)
        return KV_ESIBLINGS;
    thread_merges = true;
    if (callback_begin(t)) {
        PyObject *read = result_of(&(kv_result){.count = count, .values = siblings});

        if (read)
            merged = PyObject_CallFunction(t->merge, "y#N", key.data, (Py_ssize_t)key.len, read);
    }
    if (merged && PyBytes_Size(merged) >= 0) {
        *len = slice_of(merged).len;
        if (*len > capacity)
            err = KV_ETOOBIG;
        else if (*len > 0)
            memcpy(out, slice_of(merged).data, *len);
    }
    if (callback_end(t, merged) != KV_OK)
        err = KV_ECANCELED; /* the next callback is canceled, too */
    thread_merges = false;
    return err;
}

PyObject *py_dump(PyObject *self, PyObject *args)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    transfer t;
    int err;

    if (!PyArg_ParseTuple(args, "OOO", &t.make, &t.function, &t.merge) || !order_follow(self) ||
        !call_start(&t.call, self))
        return NULL;
    dumping = &t;
    err = kv_dump(t.call.object, on_write, &t, &report);
    dumping = NULL;
    return record_finish(&t.call, err, &dump_record, &report, t.make);
}

static int on_read(void *user, void *out, size_t capacity, size_t *len)
{
    transfer *t = user;
    PyObject *answer = NULL, *data = NULL;

    if (callback_begin(t))
        answer = PyObject_CallFunction(t->function, "n", (Py_ssize_t)capacity);
    if (answer)
        data = to_bytes(answer);
    *len = data ? slice_of(data).len : 0;
    if (*len > capacity)
        PyErr_Format(PyExc_ValueError, "read(%zu) has returned %zu bytes", capacity, *len);
    else if (*len > 0)
        memcpy(out, slice_of(data).data, *len);
    Py_XDECREF(data);
    return callback_end(t, answer);
}

PyObject *py_load(PyObject *self, PyObject *args)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    transfer t = {.merge = NULL};
    int err;

    if (!PyArg_ParseTuple(args, "OO", &t.make, &t.function) || !call_start(&t.call, self))
        return NULL;
    err = kv_load(t.call.object, on_read, &t, &report);
    return record_finish(&t.call, err, &dump_record, &report, t.make);
}

static int on_differs(void *user, const char *space, const void *key, size_t key_len)
{
    transfer *t = user;
    PyObject *answer = NULL;

    if (callback_begin(t) && t->differs != Py_None)
        answer = PyObject_CallFunction(t->differs, "Ny#", PyUnicode_DecodeFSDefault(space), key,
                                       (Py_ssize_t)key_len);
    return callback_end(t, answer);
}

PyObject *py_load_missing(PyObject *self, PyObject *args)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    transfer t;
    int err;

    if (!PyArg_ParseTuple(args, "OOOO", &t.make, &t.function, &t.differs, &t.merge) ||
        !call_start(&t.call, self))
        return NULL;
    dumping = &t;
    err = kv_load_missing(t.call.object, on_read, on_differs, &t, &report);
    dumping = NULL;
    return record_finish(&t.call, err, &dump_record, &report, t.make);
}

PyObject *py_dump_policy(PyObject *Py_UNUSED(module), PyObject *args)
{
    kv_policy policy = KV_POLICY_INIT;
    PyObject *make, *head;
    int err;

    if (!PyArg_ParseTuple(args, "OS", &make, &head))
        return NULL;
    err = kv_dump_policy(slice_of(head).data, slice_of(head).len, &policy);
    return err ? raise_error(err, kv_error_detail()) : record_make(&policy_record, &policy, make);
}
