/*
 * Converts Python's arguments. A conversion may run Python code, so it comes before call_enter().
 *
 * The library only ever reads `bytes`. Other buffers are copied: another thread could change one
 * while the library is logging it, and the log would not match its checksum.
 */
#include "core.h"

#include <math.h>

/** Returns a reference to bytes with the contents of any buffer. */
PyObject *to_bytes(PyObject *buffer)
{
    PyObject *view, *copy;

    if (Py_IS_TYPE(buffer, &PyBytes_Type))
        return Py_NewRef(buffer);
    view = PyMemoryView_FromObject(buffer);
    if (!view) {
        if (!PyErr_ExceptionMatches(PyExc_TypeError))
            return NULL;
        PyErr_Clear();
        view = PyObject_GetAttrString((PyObject *)Py_TYPE(buffer), "__name__");
        if (view)
            PyErr_Format(PyExc_TypeError, "expected bytes or another buffer, not %S", view);
        Py_XDECREF(view);
        return NULL;
    }
    copy = PyBytes_FromObject(view);
    Py_DECREF(view);
    return copy;
}

/** Borrows the contents of an object that is known to be bytes. */
kv_slice slice_of(PyObject *bytes)
{
    char *data = NULL;
    Py_ssize_t len = 0;

    (void)PyBytes_AsStringAndSize(bytes, &data, &len);
    return (kv_slice){data, (size_t)len};
}

static bool out_of_range(PyObject *number, const char *name)
{
    if (PyErr_Occurred() && !PyErr_ExceptionMatches(PyExc_OverflowError))
        return false;
    PyErr_Clear();
    PyErr_Format(PyExc_OverflowError, "%s is out of range: %R", name, number);
    return false;
}

bool to_unsigned(PyObject *number, const char *name, uint64_t max, uint64_t *out)
{
    PyObject *integer = PyLong_Check(number) ? Py_NewRef(number) : PyNumber_Index(number);

    if (!integer)
        return false;
    *out = PyLong_AsUnsignedLongLong(integer);
    Py_DECREF(integer);
    return (*out <= max && (*out != UINT64_MAX || !PyErr_Occurred())) || out_of_range(number, name);
}

/** Accepts -max - 1 to max. */
bool to_signed(PyObject *number, const char *name, int64_t max, int64_t *out)
{
    *out = PyLong_AsLongLong(number);
    return (*out <= max && *out >= -max - 1 && (*out != -1 || !PyErr_Occurred())) ||
           out_of_range(number, name);
}

/** None is 0, the default of the library. So a time is rounded up. Infinity is max. */
static bool to_milliseconds(PyObject *seconds, const char *name, uint64_t max, uint64_t *out)
{
    double ms;

    *out = 0;
    if (seconds == Py_None)
        return true;
    ms = PyFloat_AsDouble(seconds) * 1000;
    if (!(ms > 0)) {
        if (!PyErr_Occurred())
            PyErr_Format(PyExc_ValueError, "a time must be positive: %S", seconds);
        return false;
    }
    if (isinf(ms)) {
        *out = max;
        return true;
    }
    if (ms >= (double)max)
        return out_of_range(seconds, name);
    *out = (uint64_t)ms;
    *out += (double)*out < ms;
    return true;
}

static bool to_byte(PyObject *number, const char *name, uint8_t *out)
{
    uint64_t value = 0;
    bool good = to_unsigned(number, name, UINT8_MAX, &value);

    *out = (uint8_t)value;
    return good;
}

static bool to_flag(PyObject *truth, uint32_t flag, kv_op *op)
{
    int set = truth == Py_False ? 0 : PyObject_IsTrue(truth);

    if (set > 0)
        op->flags |= flag;
    return set >= 0;
}

static bool to_context(PyObject *buffer, settings *out)
{
    out->context = to_bytes(buffer);
    if (out->context)
        out->op.context = slice_of(out->context);
    return out->context != NULL;
}

/** Converts these arguments, of which any number of last ones may be missing: view, timeout,
 *  primaries_only, r or w, durability, overwrite, condition, return_current, require_context,
 *  context, ttl. The caller releases out->context, also after a failure. */
bool to_settings(PyObject *const *args, Py_ssize_t count, bool writes, settings *out)
{
    kv_op *op = &out->op;

    *out = (settings){.op = KV_OP_INIT};
    if ((count > 0 && !to_view(args[0], &out->view)) || (count > 1 && !to_timeout(args[1], op)) ||
        (count > 2 && !to_flag(args[2], KV_PRIMARIES_ONLY, op)) ||
        (count > 3 && !to_byte(args[3], writes ? "w" : "r", writes ? &op->w : &op->r)) ||
        (count > 4 && !to_byte(args[4], "durability", &op->durability)) ||
        (count > 5 && !to_flag(args[5], KV_OVERWRITE, op)) ||
        (count > 6 && !to_byte(args[6], "condition", &op->condition)) ||
        (count > 7 && !to_flag(args[7], KV_RETURN_CURRENT, op)) ||
        (count > 8 && !to_flag(args[8], KV_REQUIRE_CONTEXT, op)) ||
        (count > 9 && !to_context(args[9], out)) ||
        (count > 10 && !to_milliseconds(args[10], "ttl", KV_TTL_NONE, &op->ttl_ms)))
        return false;
    use_view(out->view, &op->snapshot, &op->txn);
    return true;
}

/** Sets the field for a view, which may be NULL. call_enter() checks that its object is valid. */
void use_view(handle *view, kv_snap **snapshot, kv_txn **txn)
{
    if (view && view->kind == KIND_TXN)
        *txn = view->object;
    else if (view)
        *snapshot = view->object;
}

bool has_arguments(Py_ssize_t count, Py_ssize_t least)
{
    if (count < least)
        PyErr_SetString(PyExc_TypeError, "too few arguments");
    return count >= least;
}

/** Converts (prefix, start, stop), each of them bytes. None leaves the range as it is. */
int to_range(PyObject *bounds, void *range)
{
    kv_range *r = range;
    PyObject *prefix, *start, *stop;

    if (bounds == Py_None)
        return true;
    if (!PyArg_ParseTuple(bounds, "SSS", &prefix, &start, &stop))
        return false;
    r->prefix = slice_of(prefix);
    r->from = slice_of(start);
    r->to = slice_of(stop);
    return true;
}

int to_timeout(PyObject *seconds, void *op)
{
    uint64_t ms;

    if (!to_milliseconds(seconds, "timeout", UINT32_MAX, &ms))
        return false;
    ((kv_op *)op)->timeout_ms = (uint32_t)ms;
    return true;
}

int to_id(PyObject *number, void *id)
{
    return to_unsigned(number, "the id", UINT64_MAX, id);
}

int to_view(PyObject *object, void *view)
{
    handle *h = Py_IS_TYPE(object, handle_type) ? (handle *)object : NULL;

    if (object != Py_None && (!h || (h->kind != KIND_SNAPSHOT && h->kind != KIND_TXN))) {
        PyErr_SetString(PyExc_TypeError, "expected a snapshot or a transaction");
        return false;
    }
    *(handle **)view = h;
    return true;
}

PyObject *py_to_bytes(PyObject *Py_UNUSED(module), PyObject *buffer)
{
    return to_bytes(buffer);
}

PyObject *py_milliseconds(PyObject *Py_UNUSED(module), PyObject *seconds)
{
    uint64_t ms;

    if (!to_milliseconds(seconds, "the time", KV_TTL_NONE, &ms))
        return NULL;
    return PyLong_FromUnsignedLongLong(ms);
}
