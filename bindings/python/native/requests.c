/*
 * Blocking requests: reads and writes of keys, batches, commits, and the events of watches. The
 * last arguments of each request are those of to_settings().
 */
#include "core.h"

/** Takes the global interpreter lock again, and ends a call with the answer in result. */
static PyObject *finish(call *c, int kind, int err, kv_result *result)
{
    PyObject *answer;

    call_relock(c);
    answer = answer_of(kind, err, err ? kv_error_detail() : "", result);
    kv_result_free(result);
    call_leave(c);
    return answer;
}

/** Returns the value, or None. Siblings are an error. exists: returns whether there is a value. */
static PyObject *get(PyObject *self, PyObject *const *args, Py_ssize_t count, bool exists)
{
    kv_result r = KV_RESULT_INIT;
    PyObject *key, *answer = NULL;
    settings s;
    call c;

    if (!has_arguments(count, 1) || !order_follow(self) || !(key = to_bytes(args[0])))
        return NULL;
    if (to_settings(args + 1, count - 1, false, &s) && call_enter(&c, self, KIND_SPACE, s.view)) {
        kv_slice k = slice_of(key);
        int err;

        call_unlock(&c);
        err = kv_get(c.object, k.data, k.len, &s.op, exists ? NULL : &r);
        call_relock(&c);
        if (exists && (err == KV_OK || err == KV_ENOTFOUND || err == KV_ESIBLINGS))
            answer = PyBool_FromLong(err != KV_ENOTFOUND);
        else if (err == KV_OK)
            answer = bytes_of(r.values[0].data, r.values[0].len);
        else
            answer = err == KV_ENOTFOUND ? none_if(true) : answer_of(0, err, kv_error_detail(), &r);
        kv_result_free(&r);
        call_leave(&c);
    }
    Py_XDECREF(s.context);
    Py_DECREF(key);
    return answer;
}

PyObject *py_get(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    return get(self, args, count, false);
}

PyObject *py_contains(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    return get(self, args, count, true);
}

/** Returns the value or None. Siblings remain a result, so that the caller can merge them. */
static PyObject *value_of(const kv_result *r)
{
    if (r->count > 1)
        return result_of(r);
    return r->count ? bytes_of(r->values[0].data, r->values[0].len) : none_if(true);
}

/** For (key, whole, settings…), returns what memory has: the result if `whole`, else the value or
 *  None. Returns NotImplemented after any error of the library, which a submitted get then reports.
 *  The call never waits, so it keeps the global interpreter lock. */
PyObject *py_read_now(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    kv_result r = KV_RESULT_INIT;
    PyObject *key, *answer = NULL;
    settings s;
    call c;

    if (!has_arguments(count, 2) || !(key = to_bytes(args[0])))
        return NULL;
    if (to_settings(args + 2, count - 2, false, &s) && call_enter(&c, self, KIND_SPACE, s.view)) {
        kv_slice k = slice_of(key);
        int err;

        s.op.flags |= KV_NO_WAIT;
        err = kv_get(c.object, k.data, k.len, &s.op, &r);
        if (err != KV_OK && err != KV_ENOTFOUND)
            answer = Py_NewRef(Py_NotImplemented);
        else
            answer = args[1] == Py_True ? result_of(&r) : value_of(&r);
        kv_result_free(&r);
        call_leave(&c);
    }
    Py_XDECREF(s.context);
    Py_DECREF(key);
    return answer;
}

/** Converts (call, key, value or delta, settings…). The caller ends r by request_clear(). */
bool request_parse(PyObject *const *args, Py_ssize_t count, request *r)
{
    long kind = has_arguments(count, 3) ? PyLong_AsLong(args[0]) : -1;

    r->key = r->value = r->settings.context = NULL;
    r->request = (kv_request)KV_REQUEST_INIT;
    if ((kind < KV_REQUEST_GET || kind > KV_REQUEST_ADD) && kind != KV_REQUEST_TOUCH) {
        if (!PyErr_Occurred())
            PyErr_SetString(PyExc_ValueError, "unknown request");
        return false;
    }
    if (!(r->key = to_bytes(args[1])) ||
        (kind == KV_REQUEST_PUT && !(r->value = to_bytes(args[2]))) ||
        (kind == KV_REQUEST_ADD && !to_signed(args[2], "delta", INT64_MAX, &r->request.delta)) ||
        !to_settings(args + 3, count - 3, kind != KV_REQUEST_GET, &r->settings))
        return false;
    r->request.call = (uint8_t)kind;
    r->request.key = slice_of(r->key);
    if (r->value)
        r->request.value = slice_of(r->value);
    r->request.op = &r->settings.op;
    return true;
}

void request_clear(request *r)
{
    Py_XDECREF(r->key);
    Py_XDECREF(r->value);
    Py_XDECREF(r->settings.context);
}

static int run(kv *db, const kv_request *q, kv_result *r)
{
    switch (q->call) {
    case KV_REQUEST_GET:
        return kv_get(db, q->key.data, q->key.len, q->op, r);
    case KV_REQUEST_PUT:
        return kv_put(db, q->key.data, q->key.len, q->value.data, q->value.len, q->op, r);
    case KV_REQUEST_DELETE:
        return kv_delete(db, q->key.data, q->key.len, q->op, r);
    case KV_REQUEST_TOUCH:
        return kv_touch(db, q->key.data, q->key.len, q->op, r);
    default:
        return kv_add(db, q->key.data, q->key.len, q->delta, q->op, r);
    }
}

PyObject *py_request(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    kv_result result = KV_RESULT_INIT;
    PyObject *answer = NULL;
    request r;
    call c;

    if (request_parse(args, count, &r) && order_follow(self) &&
        call_enter(&c, self, KIND_SPACE, r.settings.view)) {
        call_unlock(&c);
        answer = finish(&c, r.request.call, run(c.object, &r.request, &result), &result);
    }
    request_clear(&r);
    return answer;
}

typedef PyObject *convert_fn(const kv_result *r);

static PyObject *list_of(const kv_result *results, size_t count, convert_fn *convert)
{
    PyObject *list = PyList_New(0);

    for (size_t i = 0; list && i < count; i++) {
        PyObject *result = convert(&results[i]);

        if (!result || PyList_Append(list, result) < 0)
            Py_CLEAR(list);
        Py_XDECREF(result);
    }
    return list;
}

static PyObject *read_many(PyObject *self, PyObject *tuple, const settings *s, kv_slice *keys,
                           kv_result *results, convert_fn *convert)
{
    size_t count = (size_t)PyTuple_Size(tuple);
    PyObject *answer;
    call c;
    int err;

    for (size_t i = 0; i < count; i++) {
        PyObject *key = PyTuple_GetItem(tuple, (Py_ssize_t)i);

        if (PyBytes_Size(key) < 0)
            return NULL;
        keys[i] = slice_of(key);
        results[i].size = sizeof *results;
    }
    if (!call_enter(&c, self, KIND_SPACE, s->view))
        return NULL;
    call_unlock(&c);
    err = kv_get_many(c.object, keys, count, &s->op, results, NULL);
    call_relock(&c);
    answer = err ? raise_error(err, kv_error_detail()) : list_of(results, count, convert);
    for (size_t i = 0; i < count; i++)
        kv_result_free(&results[i]);
    call_leave(&c);
    return answer;
}

static PyObject *many(PyObject *self, PyObject *const *args, Py_ssize_t count, convert_fn *convert)
{
    Py_ssize_t n = has_arguments(count, 1) ? PyTuple_Size(args[0]) : -1;
    PyObject *answer = NULL;
    settings s;

    if (n < 0 || !order_follow(self))
        return NULL;
    if (to_settings(args + 1, count - 1, false, &s)) {
        kv_slice *keys = calloc((size_t)n + 1, sizeof *keys);
        kv_result *results = calloc((size_t)n + 1, sizeof *results);

        answer = keys && results ? read_many(self, args[0], &s, keys, results, convert)
                                 : PyErr_NoMemory();
        free(keys);
        free(results);
    }
    Py_XDECREF(s.context);
    return answer;
}

PyObject *py_read_many(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    return many(self, args, count, result_of);
}

PyObject *py_get_many(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    return many(self, args, count, value_of);
}

PyObject *py_delete_range(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    kv_result r = KV_RESULT_INIT;
    kv_range range = KV_RANGE_INIT;
    PyObject *answer = NULL;
    settings s;
    call c;

    if (!has_arguments(count, 1) || !order_follow(self) || !to_range(args[0], &range))
        return NULL;
    if (to_settings(args + 1, count - 1, true, &s) && call_enter(&c, self, KIND_SPACE, s.view)) {
        call_unlock(&c);
        answer = finish(&c, 0, kv_delete_range(c.object, &range, &s.op, &r), &r);
    }
    Py_XDECREF(s.context);
    return answer;
}

/** Adds (key, value, time to live in ms), or the same with the handle of another keyspace. value
 *  None is a delete, and the key may then be the bounds of a range. Runs no Python code. */
static bool add_write(kv_batch *batch, handle *own, handle **used, PyObject *write)
{
    kv_range range = KV_RANGE_INIT;
    kv_op op = KV_OP_INIT;
    handle *space = own;
    PyObject *key, *value, *ttl;
    kv_slice k, v;
    int err;

    if (!PyArg_ParseTuple(write, "OOO!|O!", &key, &value, &PyLong_Type, &ttl, handle_type,
                          &space) ||
        !to_unsigned(ttl, "ttl", UINT64_MAX, &op.ttl_ms) || !handle_is_usable(space, KIND_SPACE) ||
        (PyTuple_Check(key) ? !to_range(key, &range) : PyBytes_Size(key) < 0) ||
        (value != Py_None && PyBytes_Size(value) < 0))
        return false;
    err = space == *used ? KV_OK : kv_batch_use(batch, space->object);
    *used = space;
    if (!err && PyTuple_Check(key)) {
        err = kv_batch_delete_range(batch, &range);
    } else if (!err && value == Py_None) {
        k = slice_of(key);
        err = kv_batch_delete(batch, k.data, k.len);
    } else if (!err) {
        k = slice_of(key);
        v = slice_of(value);
        err = kv_batch_put(batch, k.data, k.len, v.data, v.len, &op);
    }
    return err == KV_OK || raise_error(err, kv_error_detail());
}

/** The caller frees *batch, also after a failure. */
static bool make_batch(const call *c, PyObject *writes, kv_batch **batch)
{
    handle *used = c->self;
    int err = kv_batch_new(c->object, batch);
    bool good = err == KV_OK || raise_error(err, kv_error_detail());

    for (Py_ssize_t i = 0; good && i < PyList_Size(writes); i++)
        good = add_write(*batch, c->self, &used, PyList_GetItem(writes, i));
    return good;
}

/** Returns the handle of a batch, for submit.c. */
PyObject *py_batch(PyObject *self, PyObject *writes)
{
    handle *h = PyList_Size(writes) < 0 ? NULL : handle_new((handle *)self, KIND_BATCH);
    kv_batch *batch = NULL;
    call c;

    if (!h)
        return NULL;
    if (call_enter(&c, self, KIND_SPACE, NULL)) {
        if (make_batch(&c, writes, &batch)) {
            call_unlock(&c);
            return call_adopt(&c, KV_OK, h, batch);
        }
        kv_batch_free(batch);
        call_leave(&c);
    }
    return call_adopt(NULL, KV_OK, h, NULL);
}

static PyObject *write_batch(call *c, PyObject *writes, const kv_op *op)
{
    kv_result r = KV_RESULT_INIT;
    kv_batch *batch = NULL;
    PyObject *answer = NULL;
    int err;

    if (make_batch(c, writes, &batch)) {
        call_unlock(c);
        err = kv_batch_commit(batch, op, &r);
        call_relock(c);
        answer = answer_of(0, err, kv_error_detail(), &r);
    }
    kv_result_free(&r);
    kv_batch_free(batch);
    call_leave(c);
    return answer;
}

PyObject *py_write_batch(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    PyObject *answer = NULL;
    settings s;
    call c;

    if (!has_arguments(count, 1) || !order_follow(self) || PyList_Size(args[0]) < 0)
        return NULL;
    if (to_settings(args + 1, count - 1, true, &s) && call_enter(&c, self, KIND_SPACE, s.view))
        answer = write_batch(&c, args[0], &s.op);
    Py_XDECREF(s.context);
    return answer;
}

/** Commits a transaction and closes it, so that no later write can go unnoticed. */
PyObject *py_commit(PyObject *self, PyObject *const *args, Py_ssize_t count)
{
    kv_result r = KV_RESULT_INIT;
    PyObject *answer = NULL;
    settings s;
    call c;

    if (to_settings(args, count, true, &s) && order_follow(self) &&
        call_enter(&c, self, KIND_TXN, NULL)) {
        c.self->closed = true;
        call_unlock(&c);
        answer = finish(&c, 0, kv_txn_commit(c.object, &s.op, &r), &r);
    }
    Py_XDECREF(s.context);
    return answer;
}

PyObject *py_watch(PyObject *self, PyObject *args)
{
    kv_watch_options options = KV_WATCH_OPTIONS_INIT;
    PyObject *key, *limit;
    kv_watch *watch = NULL;
    int prefix, changes, err;
    uint64_t memory;
    handle *h;
    call c;

    if (!PyArg_ParseTuple(args, "SppO", &key, &prefix, &changes, &limit) ||
        !to_unsigned(limit, "memory", SIZE_MAX, &memory) ||
        !(h = handle_new((handle *)self, KIND_WATCH)))
        return NULL;
    options.key = slice_of(key);
    options.flags = (prefix ? KV_WATCH_PREFIX : 0u) | (changes ? KV_WATCH_CHANGES : 0u);
    options.memory = (size_t)memory;
    if (!call_start(&c, self))
        return call_adopt(NULL, KV_OK, h, NULL);
    err = kv_watch_open(c.object, &options, &watch);
    return call_adopt(&c, err, h, watch);
}

/** Adds the next event to a dict, by its id, if there is one in time. A signal during the wait
 *  would lose a returned event: its handler raises before the caller can store that. */
PyObject *py_next_event(PyObject *self, PyObject *args)
{
    kv_result r = KV_RESULT_INIT;
    PyObject *events, *event, *id;
    unsigned wait_ms;
    call c;
    int err;

    if (!PyArg_ParseTuple(args, "O!I", &PyDict_Type, &events, &wait_ms) ||
        !call_enter(&c, self, KIND_WATCH, NULL))
        return NULL;
    call_unlock(&c);
    err = kv_watch_next(c.object, wait_ms, &r);
    call_relock(&c);
    if (err == KV_ENOTFOUND)
        event = none_if(true);
    else
        event = err ? error_of(err, kv_error_detail()) : answer_of(KV_REQUEST_WATCH, err, "", &r);
    id = event ? PyLong_FromVoidPtr(event) : NULL;
    err = !id || (event != Py_None && PyDict_SetItem(events, id, event) < 0);
    Py_XDECREF(id);
    Py_XDECREF(event);
    kv_result_free(&r);
    call_leave(&c);
    return none_if(!err);
}
