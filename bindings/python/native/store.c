/*
 * Opens stores, keyspaces, snapshots and transactions, and makes the calls on a whole store that
 * have no callback.
 */
#include "core.h"

/** Returns the addresses in a tuple of bytes. The caller frees the array. */
static const char **seeds_of(PyObject *tuple, size_t *count)
{
    const char **seeds;

    *count = (size_t)PyTuple_Size(tuple);
    seeds = calloc(*count + 1, sizeof *seeds);
    if (!seeds)
        (void)PyErr_NoMemory();
    for (size_t i = 0; seeds && i < *count; i++) {
        char *seed;

        if (PyBytes_AsStringAndSize(PyTuple_GetItem(tuple, (Py_ssize_t)i), &seed, NULL) < 0) {
            free((void *)seeds);
            return NULL;
        }
        seeds[i] = seed;
    }
    return seeds;
}

static PyObject *open_store(const char *path, const char *name, kv_options *options)
{
    handle *h = handle_new(NULL, KIND_SPACE);
    session *s = h ? session_new(name) : NULL;
    PyThreadState *thread;
    int err;

    if (!s) {
        Py_XDECREF((PyObject *)h);
        return NULL;
    }
    h->session = s;
    s->on_disk = path != NULL;
    s->client = (options->flags & KV_CLIENT) != 0;
    options->user = s;
    thread = PyEval_SaveThread();
    err = kv_open(path, options, &s->db);
    PyEval_RestoreThread(thread);
    if (err) {
        (void)raise_error(err, kv_error_detail());
        Py_CLEAR(h);
    } else {
        h->object = s->db;
        session_opened(s);
    }
    return (PyObject *)h;
}

PyObject *py_open(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyObject *path_bytes, *fields, *policy_fields, *tls_fields, *addresses, *store;
    const char *name, **seeds;
    char *path = NULL;
    kv_options options;
    kv_policy policy;
    kv_tls tls;
    int merges, logs;

    if (!PyArg_ParseTuple(args, "OyOOOO!pp", &path_bytes, &name, &fields, &policy_fields,
                          &tls_fields, &PyTuple_Type, &addresses, &merges, &logs) ||
        (path_bytes != Py_None && PyBytes_AsStringAndSize(path_bytes, &path, NULL) < 0) ||
        !record_fill(&options_record, fields, &options) ||
        (policy_fields != Py_None && !record_fill(&policy_record, policy_fields, &policy)) ||
        (tls_fields != Py_None && !record_fill(&tls_record, tls_fields, &tls)) ||
        !(seeds = seeds_of(addresses, &options.seed_count)))
        return NULL;
    options.policy = policy_fields != Py_None ? &policy : NULL;
    options.tls = tls_fields != Py_None ? &tls : NULL;
    options.seeds = options.seed_count ? seeds : NULL;
    options.merge = merges ? merge_for_dump : NULL;
    options.log = logs ? log_line : NULL;
    store = open_store(path, name, &options);
    free((void *)seeds);
    return store;
}

PyObject *py_remove(PyObject *Py_UNUSED(module), PyObject *args)
{
    PyThreadState *thread;
    const char *path;
    int err;

    if (!PyArg_ParseTuple(args, "y", &path))
        return NULL;
    thread = PyEval_SaveThread();
    err = kv_remove(path);
    PyEval_RestoreThread(thread);
    return err ? raise_error(err, kv_error_detail()) : none_if(true);
}

PyObject *py_version(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(unused))
{
    return PyUnicode_FromString(kv_version());
}

/** Opens a keyspace, a snapshot or a transaction. */
static PyObject *open_child(PyObject *self, enum kind kind, const char *name,
                            const kv_policy *policy)
{
    handle *h = handle_new((handle *)self, kind);
    kv *space = NULL;
    kv_snap *snapshot = NULL;
    kv_txn *txn = NULL;
    call c;
    int err;

    if (!h)
        return NULL;
    if ((name && !(h->name = PyBytes_FromString(name))) || !call_start(&c, self))
        return call_adopt(NULL, KV_OK, h, NULL);
    if (kind == KIND_SPACE)
        err = kv_space(c.object, name, policy, &space);
    else
        err = kind == KIND_TXN ? kv_txn_new(c.object, &txn) : kv_snapshot(c.object, &snapshot);
    return call_adopt(&c, err, h, space ? (void *)space : txn ? (void *)txn : (void *)snapshot);
}

PyObject *py_space(PyObject *self, PyObject *args)
{
    const char *name;
    PyObject *fields;
    kv_policy policy;

    if (!PyArg_ParseTuple(args, "yO", &name, &fields) ||
        (fields != Py_None && !record_fill(&policy_record, fields, &policy)))
        return NULL;
    return open_child(self, KIND_SPACE, name, fields != Py_None ? &policy : NULL);
}

PyObject *py_snapshot(PyObject *self, PyObject *Py_UNUSED(unused))
{
    return order_follow(self) ? open_child(self, KIND_SNAPSHOT, NULL, NULL) : NULL;
}

PyObject *py_transaction(PyObject *self, PyObject *Py_UNUSED(unused))
{
    return open_child(self, KIND_TXN, NULL, NULL);
}

static int list_spaces(kv *db, void *Py_UNUSED(user), void *items, size_t *count)
{
    return kv_spaces(db, items, count);
}

PyObject *py_spaces(PyObject *self, PyObject *make)
{
    return record_list(self, &space_record, make, list_spaces, NULL);
}

PyObject *py_policy(PyObject *self, PyObject *make)
{
    kv_policy policy = KV_POLICY_INIT;
    call c;

    if (!call_start(&c, self) || !call_finish(&c, kv_space_policy(c.object, &policy)))
        return NULL;
    return record_make(&policy_record, &policy, make);
}

/** An ordered store refuses while the keyspace has handles. The host cannot know when those are
 *  collected, so this closes them. */
PyObject *py_drop_space(PyObject *self, PyObject *args)
{
    const char *name;
    call c;
    int err;

    if (!PyArg_ParseTuple(args, "y", &name) || !call_start(&c, self))
        return NULL;
    err = kv_space_drop(c.object, name);
    if (err == KV_EBUSY) {
        call_relock(&c);
        handles_close_space(c.self->session, name);
        call_unlock(&c);
        err = kv_space_drop(c.object, name);
    }
    return none_if(call_finish(&c, err));
}

PyObject *py_sync(PyObject *self, PyObject *Py_UNUSED(unused))
{
    call c;

    return none_if(order_follow(self) && call_start(&c, self) &&
                   call_finish(&c, session_save(c.self->session)));
}

PyObject *py_flush(PyObject *self, PyObject *Py_UNUSED(unused))
{
    call c;

    return none_if(order_follow(self) && call_start(&c, self) &&
                   call_finish(&c, kv_flush(c.object)));
}

PyObject *py_checkpoint(PyObject *self, PyObject *args)
{
    const char *path;
    call c;

    return none_if(PyArg_ParseTuple(args, "y", &path) && order_follow(self) &&
                   call_start(&c, self) && call_finish(&c, kv_checkpoint(c.object, path)));
}

PyObject *py_verify(PyObject *self, PyObject *args)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    bool remote = PyTuple_Size(args) > 1;
    kv_op op = KV_OP_INIT;
    PyObject *make;
    uint64_t node = 0;
    call c;
    int err;

    if (!PyArg_ParseTuple(args, "O|O&O&", &make, to_id, &node, to_timeout, &op) ||
        !call_start(&c, self))
        return NULL;
    err = remote ? kv_node_verify(c.object, node, &op, &report) : kv_verify(c.object, &report);
    return record_finish(&c, err, &verify_record, &report, make);
}

PyObject *py_size(PyObject *self, PyObject *args)
{
    kv_size_estimate estimate = KV_SIZE_ESTIMATE_INIT;
    kv_range range = KV_RANGE_INIT;
    PyObject *make;
    call c;

    if (!PyArg_ParseTuple(args, "OO&", &make, to_range, &range) || !call_start(&c, self) ||
        !call_finish(&c, kv_range_size(c.object, &range, &estimate)))
        return NULL;
    return record_make(&estimate_record, &estimate, make);
}

/** Returns (name, level, kind, unit, help, value) for each figure. The value of a histogram is its
 *  kv_latency as bytes. */
static PyObject *figures_of(const kv_statistics *stats)
{
    PyObject *list = PyList_New(0);
    kv_stat s = KV_STAT_INIT;

    for (size_t i = 0; list && kv_stat_at(stats, i, &s) == KV_OK; i++) {
        PyObject *value = s.latency ? bytes_of(s.latency, sizeof *s.latency)
                                    : PyLong_FromUnsignedLongLong(s.value);
        PyObject *figure = Py_BuildValue("siissN", s.name, s.level, s.kind, s.unit, s.help, value);

        if (!figure || PyList_Append(list, figure) < 0)
            Py_CLEAR(list);
        Py_XDECREF(figure);
    }
    return list;
}

PyObject *py_stats(PyObject *self, PyObject *args)
{
    bool remote = PyTuple_Size(args) > 0;
    kv_op op = KV_OP_INIT;
    PyObject *figures = NULL;
    kv_statistics *stats; /* too large for a thread with the smallest stack */
    uint64_t node = 0;
    call c;

    if (!PyArg_ParseTuple(args, "|O&O&", to_id, &node, to_timeout, &op))
        return NULL;
    stats = calloc(1, sizeof *stats);
    if (!stats)
        return PyErr_NoMemory();
    stats->size = sizeof *stats;
    if (call_start(&c, self) && call_finish(&c, remote ? kv_node_stats(c.object, node, &op, stats)
                                                       : kv_stats(c.object, stats)))
        figures = figures_of(stats);
    free(stats);
    return figures;
}

PyObject *py_percentile(PyObject *Py_UNUSED(module), PyObject *args)
{
    kv_latency latency;
    PyObject *bytes;
    double percent;

    if (!PyArg_ParseTuple(args, "Sd", &bytes, &percent))
        return NULL;
    if (slice_of(bytes).len != sizeof latency)
        return PyErr_Format(PyExc_ValueError, "a histogram has %zu bytes", sizeof latency);
    memcpy(&latency, slice_of(bytes).data, sizeof latency);
    return PyLong_FromUnsignedLongLong(kv_latency_percentile(&latency, percent));
}
