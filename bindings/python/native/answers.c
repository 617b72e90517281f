/*
 * Makes results and exceptions. Their classes are Python's, but no __init__() runs: a signal could
 * raise there, and the answer to a request would be lost. It also takes a fraction of the time. So
 * each attribute that is not set here needs a default in its class.
 */
#include "core.h"

enum name { VALUES, CONTEXT, EXPIRES, DURABILITY, ACKS, PRIMARIES, FALLBACKS, NAMES };

static const char *const texts[NAMES] = {"values", "context",   "expires",  "durability",
                                         "acks",   "primaries", "fallbacks"};

/* These are never released, because finalizers need them while the modules are being removed. */
static PyObject *names[NAMES];
static PyObject *result_class, *no_arguments;
static PyObject *error_classes; /* by code; that of KV_OK is for all other codes */
static PyObject *durabilities;  /* the members of the enumeration, by value */

PyObject *py_configure(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *result, *errors, *levels, *receiver;

    if (!PyArg_ParseTuple(args, "O!O!O!O", &PyType_Type, &result, &PyDict_Type, &errors,
                          &PyTuple_Type, &levels, &receiver))
        return NULL;
    for (size_t i = 0; i < NAMES; i++)
        if (!(names[i] = PyUnicode_InternFromString(texts[i])))
            return NULL;
    no_arguments = PyTuple_New(0);
    result_class = Py_NewRef(result);
    error_classes = Py_NewRef(errors);
    durabilities = Py_NewRef(levels);
    log_set_receiver(Py_NewRef(receiver));
    return none_if(no_arguments != NULL);
}

PyObject *none_if(bool good)
{
    return good ? Py_NewRef(Py_None) : NULL;
}

PyObject *bytes_of(const void *data, size_t len)
{
    return PyBytes_FromStringAndSize(data, (Py_ssize_t)len);
}

/** Returns type.__new__(type, *arguments). */
static PyObject *allocate(PyObject *type, PyObject *arguments)
{
    void *slot = PyType_GetSlot((PyTypeObject *)type, Py_tp_new);
    newfunc make;

    memcpy(&make, &slot, sizeof make);
    return slot ? make((PyTypeObject *)type, arguments, NULL) : NULL;
}

/** Sets an attribute of a frozen dataclass. Takes the reference to value, which may be NULL. */
static bool set(PyObject *object, enum name name, PyObject *value)
{
    bool good = value && PyObject_GenericSetAttr(object, names[name], value) == 0;

    Py_XDECREF(value);
    return good;
}

static PyObject *data_of(const kv_value *v)
{
    return bytes_of(v->data, v->len);
}

static PyObject *expiry_of(const kv_value *v)
{
    return v->expires_ms ? PyFloat_FromDouble((double)v->expires_ms / 1000) : none_if(true);
}

static PyObject *tuple_of(const kv_result *r, PyObject *(*convert)(const kv_value *))
{
    PyObject *tuple = PyTuple_New(r->count);

    for (uint32_t i = 0; tuple && i < r->count; i++) {
        PyObject *item = convert(&r->values[i]);

        if (!item || PyTuple_SetItem(tuple, i, item) < 0)
            Py_CLEAR(tuple);
    }
    return tuple;
}

PyObject *result_of(const kv_result *r)
{
    PyObject *o = allocate(result_class, no_arguments);

    if (o && set(o, VALUES, tuple_of(r, data_of)) &&
        set(o, CONTEXT, bytes_of(r->context.data, r->context.len)) &&
        (!r->count || set(o, EXPIRES, tuple_of(r, expiry_of))) &&
        (!r->durability ||
         set(o, DURABILITY, Py_XNewRef(PyTuple_GetItem(durabilities, r->durability)))) &&
        (!r->acks || (set(o, ACKS, PyLong_FromLong(r->acks)) &&
                      set(o, PRIMARIES, PyLong_FromLong(r->primaries)) &&
                      set(o, FALLBACKS, PyLong_FromLong(r->fallbacks)))))
        return o;
    Py_XDECREF(o);
    return NULL;
}

/** Returns the exception for a code. Copies detail first, because an allocation may run a
 *  finalizer, whose calls replace kv_error_detail(). */
PyObject *error_of(int err, const char *detail)
{
    const char *text = *detail ? detail : kv_strerror(err);
    PyObject *message = PyUnicode_DecodeUTF8(text, (Py_ssize_t)strlen(text), "replace");
    PyObject *arguments = message ? Py_BuildValue("(N)", message) : NULL;
    PyObject *code = arguments ? PyLong_FromLong(err) : NULL;
    PyObject *type = code ? PyDict_GetItem(error_classes, code) : NULL, *error;

    if (code && !type)
        type = PyDict_GetItem(error_classes, Py_False); /* False equals 0, which is KV_OK */
    error = type ? allocate(type, arguments) : NULL;
    if (error && PyObject_SetAttrString(error, "code", code) < 0)
        Py_CLEAR(error);
    Py_XDECREF(code);
    Py_XDECREF(arguments);
    return error;
}

/** Raises error, with the attribute name unless that is NULL. Takes both references. If one of them
 *  is NULL, the exception of that failure stays. Returns NULL. */
PyObject *raise_with(PyObject *error, const char *name, PyObject *value)
{
    if (error && (!name || (value && PyObject_SetAttrString(error, name, value) == 0)))
        PyErr_SetObject((PyObject *)Py_TYPE(error), error);
    Py_XDECREF(error);
    Py_XDECREF(value);
    return NULL;
}

PyObject *raise_error(int err, const char *detail)
{
    return raise_with(error_of(err, detail), NULL, NULL);
}

/** Returns the answer to a request (KV_REQUEST_…), or raises its error. kind 0: a write that is not
 *  one of those, or a get for which siblings are an error. */
PyObject *answer_of(int kind, int err, const char *detail, const kv_result *r)
{
    PyObject *error;

    if (kind == KV_REQUEST_GET && (err == KV_ENOTFOUND || err == KV_ESIBLINGS))
        err = KV_OK;
    if (kind == KV_REQUEST_TOUCH && err == KV_ENOTFOUND)
        return Py_NewRef(Py_None);
    if (!err && kind == KV_REQUEST_ADD)
        return PyLong_FromLongLong(r->sum);
    if (!err && kind == KV_REQUEST_WATCH) {
        PyObject *result = result_of(r);

        return result ? Py_BuildValue("iy#N", r->event, r->key.len ? r->key.data : "",
                                      (Py_ssize_t)r->key.len, result)
                      : NULL;
    }
    if (!err)
        return result_of(r);
    if (err != KV_ECONFLICT && err != KV_ESIBLINGS && err != KV_EUNCERTAIN)
        return raise_error(err, detail);
    error = error_of(err, detail);
    return raise_with(error, "result", error ? result_of(r) : NULL);
}
