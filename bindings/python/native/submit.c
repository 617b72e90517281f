/*
 * Requests for asyncio. The event loop owns two containers, which only these functions take from:
 *
 *     waiting   a deque of (future, handle, arguments…), in the order of the calls
 *     running   a dict from the id of a future to (future, ticket)
 *
 * The kind of the handle determines the request. A keyspace takes (call, key, value, settings…), or
 * gives a snapshot if there are no arguments. A batch or a transaction is committed with
 * (settings…). An iterator takes (keyspace, bounds) and gives its next page, and a watch gives its
 * next event. order.c opens the snapshots and the iterators.
 *
 * An element (future, function) is a turn, which keeps the place of requests that cannot be made
 * yet. The function returns False while it has to wait, and its owner then wakes the loop.
 * Otherwise it has put these requests at the front of waiting.
 *
 * A request moves from waiting to running, and gets its answer, while no bytecode runs. So an
 * exception can neither lose a request nor submit it twice. The result of a future is the answer or
 * the exception.
 *
 * The store's thread copies each answer, appends it to a list, and makes a descriptor readable.
 * That descriptor belongs to the session, so it stays valid if a thread or a signal handler closes
 * the store. That of kv_pollfd() would be closed while the event loop polls it.
 */
#include "core.h"

#include <sys/eventfd.h>

/* Further requests wait here, where their timeouts have not begun. Watches do not count. */
#define SUBMITTED_MAX 128
#define ARGUMENTS_MAX 16

/* Many scans end after a few entries. The last limit lets other tasks run during a long one. */
static const uint32_t PAGE_ENTRIES[] = {16, 128, 1000};

typedef struct ending {
    struct ending *next;
    session *session;
    void *future; /* only its address is used */
    int kind, err;
    bool writes;      /* the request writes to the store, and not only to a transaction */
    kv_result result; /* points into copy */
    const char *detail;
    void *copy; /* NULL: there was no memory for it */
} ending;

void submit_wake(session *s)
{
    if (s->wake_fd >= 0)
        (void)eventfd_write(s->wake_fd, 1);
}

static const void *append(char **at, const void *data, size_t len)
{
    char *start = *at;

    if (len > 0)
        memcpy(start, data, len);
    *at += len;
    return start;
}

static void copy_answer(ending *e, const kv_result *r, const char *detail)
{
    size_t size = r->count * sizeof(kv_value) + r->context.len + r->key.len + strlen(detail) + 1;
    kv_value *values;
    char *at;

    for (uint32_t i = 0; i < r->count; i++)
        size += r->values[i].len;
    e->copy = values = malloc(size);
    if (!values)
        return;
    at = (char *)(values + r->count);
    e->result = *r;
    e->result.values = values;
    for (uint32_t i = 0; i < r->count; i++) {
        values[i] = r->values[i];
        values[i].data = append(&at, r->values[i].data, r->values[i].len);
    }
    e->result.context.data = append(&at, r->context.data, r->context.len);
    e->result.key.data = append(&at, r->key.data, r->key.len);
    e->detail = append(&at, detail, strlen(detail) + 1);
}

static bool has_page(const ending *e)
{
    return (e->kind == KV_REQUEST_NEXT || e->kind == KV_REQUEST_PREV) &&
           (e->err == KV_OK || e->err == KV_ENOTFOUND);
}

/** Makes e->copy an array of kv_entry, followed by their bytes. */
static void copy_page(ending *e, const kv_result *r)
{
    kv_entry entry = KV_ENTRY_INIT, *entries;
    size_t size = (r->count + 1) * sizeof entry; /* never 0 */
    char *at;

    for (uint32_t i = 0; i < r->count && kv_result_entry(r, i, &entry) == KV_OK; i++)
        size += entry.key.len + entry.value.len;
    e->copy = entries = malloc(size);
    if (!entries)
        return;
    at = (char *)(entries + r->count);
    e->result.flags = e->err ? KV_RESULT_LAST : r->flags;
    for (uint32_t i = 0; i < r->count && kv_result_entry(r, i, &entry) == KV_OK; i++) {
        entry.key.data = append(&at, entry.key.data, entry.key.len);
        entry.value.data = append(&at, entry.value.data, entry.value.len);
        entries[e->result.count++] = entry;
    }
}

/** Returns (pairs, whether they are the last ones). A key with siblings has one pair, whose
 *  value is None. */
static PyObject *page_of(const ending *e)
{
    const kv_entry *entry = e->copy;
    PyObject *pairs = PyList_New(0);

    for (uint32_t i = 0; pairs && i < e->result.count; i++, entry++) {
        PyObject *pair;

        if (entry->flags & KV_ENTRY_MORE_SIBLINGS)
            continue;
        pair = Py_BuildValue("y#y#", entry->key.data, (Py_ssize_t)entry->key.len,
                             entry->flags & KV_ENTRY_SIBLINGS ? NULL : entry->value.data,
                             (Py_ssize_t)entry->value.len);
        if (!pair || PyList_Append(pairs, pair) < 0)
            Py_CLEAR(pairs);
        Py_XDECREF(pair);
    }
    return Py_BuildValue("NO", pairs, e->result.flags & KV_RESULT_LAST ? Py_True : Py_False);
}

static void on_done(void *user, uint64_t Py_UNUSED(ticket), int err, const kv_result *result)
{
    ending *e = user;
    session *s = e->session;
    bool first;

    e->err = err;
    if (has_page(e))
        copy_page(e, result);
    else
        copy_answer(e, result, err ? kv_error_detail() : "");
    (void)pthread_mutex_lock(&s->lock);
    first = s->ended == NULL;
    *s->ended_tail = e;
    s->ended_tail = &e->next;
    (void)pthread_mutex_unlock(&s->lock);
    if (first)
        submit_wake(s);
}

/** Returns the first request that has ended, or NULL. */
static ending *take_ended(session *s)
{
    ending *e;

    (void)pthread_mutex_lock(&s->lock);
    e = s->ended;
    if (e && !(s->ended = e->next))
        s->ended_tail = &s->ended;
    (void)pthread_mutex_unlock(&s->lock);
    return e;
}

static void ending_free(ending *e)
{
    free(e->copy);
    free(e);
}

void submit_discard(session *s)
{
    for (ending *e; (e = take_ended(s));)
        ending_free(e);
}

PyObject *py_wake_fd(PyObject *self, PyObject *Py_UNUSED(unused))
{
    session *s = ((handle *)self)->session;

    if (!handle_is_usable((handle *)self, KIND_SPACE))
        return NULL;
    if (s->wake_fd < 0)
        s->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (s->wake_fd < 0)
        return raise_error(KV_EMFILE, "no file descriptor is left for the event loop");
    return PyLong_FromLong(s->wake_fd);
}

/** Returns 1 if a future is done, 0 if not, or -1. */
static int is_done(PyObject *future)
{
    PyObject *done = PyObject_CallMethod(future, "done", NULL);
    int yes = done ? PyObject_IsTrue(done) : -1;

    Py_XDECREF(done);
    return yes;
}

/** Takes the exception that is set, and returns it. */
static PyObject *take_exception(void)
{
    PyObject *type, *value, *traceback;

    PyErr_Fetch(&type, &value, &traceback);
    PyErr_NormalizeException(&type, &value, &traceback);
    Py_XDECREF(type);
    Py_XDECREF(traceback);
    return value;
}

/** Sets the result of a future to answer, and takes that reference. NULL: the exception that is
 *  set. The future's callbacks are scheduled by Python code, so this can fail. */
static bool resolve(PyObject *future, PyObject *answer)
{
    PyObject *outcome = answer ? answer : take_exception(), *returned = NULL;
    int done = is_done(future);

    if (done == 0)
        returned = PyObject_CallMethod(future, "set_result", "(O)", outcome);
    Py_XDECREF(outcome);
    Py_XDECREF(returned);
    return done == 1 || returned;
}

/** Submits r, and enters it in running. Returns 1, or 0 if it has to wait, or -1. */
static int submit(handle *h, const request *r, PyObject *future, PyObject *running)
{
    const kv_request *q = &r->request;
    const handle *view = h->txn ? h->txn : r->settings.view;
    session *s = h->session;
    bool watches = q->call == KV_REQUEST_WATCH;
    bool writes = !view && !watches && q->call != KV_REQUEST_GET && h->kind != KIND_ITER;
    PyObject *id = PyLong_FromVoidPtr(future), *ticket = PyByteArray_FromStringAndSize(NULL, 8);
    PyObject *entry = id && ticket ? PyTuple_Pack(2, future, ticket) : NULL;
    ending *e = entry ? calloc(1, sizeof *e) : NULL;
    uint64_t number = 0;
    int err = KV_ENOMEM, state = -1;

    /* Nothing may fail after kv_submit(), and no finalizer may run between the check and it. */
    if (entry && !e) {
        (void)PyErr_NoMemory();
    } else if (e && PyDict_SetItem(running, id, entry) == 0) {
        *e = (ending){.session = s, .future = future, .kind = q->call, .writes = writes};
        if (handle_is_usable(h, h->kind) && (!view || handle_is_usable(view, KIND_TXN))) {
            err = kv_submit(h->kind == KIND_SPACE ? h->object : s->db, q, on_done, e, &number);
            state = err == KV_OK ? 1 : err == KV_EBUSY && !watches ? 0 : -1;
            if (state < 0)
                (void)raise_error(err, kv_error_detail());
        }
        memcpy(PyByteArray_AsString(ticket), &number, sizeof number);
        if (err)
            (void)PyDict_DelItem(running, id);
    }
    if (err)
        free(e);
    if (state == 1 && h->kind == KIND_TXN) /* no later write may go unnoticed */
        h->closed = true;
    h->pages += state == 1 && h->kind == KIND_ITER && h->pages + 1 < COUNT(PAGE_ENTRIES);
    s->submitted += state == 1 && !watches;
    s->writes += state == 1 && writes;
    Py_XDECREF(entry);
    Py_XDECREF(ticket);
    Py_XDECREF(id);
    return state;
}

/** Like request_parse(), for a handle of any kind. */
static bool parse(const handle *h, PyObject *const *args, Py_ssize_t count, request *r)
{
    kv_request *q = &r->request;

    if (h->kind == KIND_SPACE)
        return request_parse(args, count, r);
    *r = (request){.request = KV_REQUEST_INIT};
    if (h->kind == KIND_WATCH) {
        q->call = KV_REQUEST_WATCH;
        q->watch = h->object;
    } else if (h->kind == KIND_ITER) {
        q->call = h->reverse ? KV_REQUEST_PREV : KV_REQUEST_NEXT;
        q->iter = h->object;
        q->limit = h->reads_ahead ? PAGE_ENTRIES[h->pages] : 1;
    } else if (to_settings(args, count, true, &r->settings)) {
        q->call = h->kind == KIND_BATCH ? KV_REQUEST_BATCH : KV_REQUEST_COMMIT;
        q->batch = h->kind == KIND_BATCH ? h->object : NULL;
        r->settings.op.txn = h->kind == KIND_TXN ? h->object : NULL;
        q->op = &r->settings.op;
    }
    return q->call != 0;
}

static bool is_turn(PyObject *element)
{
    return PyTuple_Size(element) == 2 && PyCallable_Check(PyTuple_GetItem(element, 1));
}

/** Like submit(), for a turn. */
static int take_turn(PyObject *future, PyObject *function)
{
    PyObject *taken = PyObject_CallNoArgs(function);
    int state = taken ? taken == Py_True : -1;

    Py_XDECREF(taken);
    return state == 1 && !resolve(future, none_if(true)) ? -1 : state;
}

/** Like submit(), for an element of waiting. */
static int start(PyObject *element, PyObject *running)
{
    Py_ssize_t count = PyTuple_Size(element);
    PyObject *args[ARGUMENTS_MAX], *snapshot = NULL;
    handle *h;
    request r;
    int state;

    for (Py_ssize_t i = 0; i < count && i < ARGUMENTS_MAX; i++)
        args[i] = PyTuple_GetItem(element, i);
    if (count < 2 || count > ARGUMENTS_MAX || !Py_IS_TYPE(args[1], handle_type)) {
        if (is_turn(element))
            return take_turn(PyTuple_GetItem(element, 0), PyTuple_GetItem(element, 1));
        PyErr_SetString(PyExc_TypeError, "not a request");
        return -1;
    }
    h = (handle *)args[1];
    if (h->kind != KIND_WATCH && h->session->submitted >= SUBMITTED_MAX &&
        h->session->state == SESSION_OPEN)
        return 0;
    if (h->kind == KIND_SPACE && count == 2) {
        state = order_snapshot(h, &snapshot);
        return state == 1 && !resolve(args[0], snapshot) ? -1 : state;
    }
    if (h->kind == KIND_ITER && !h->object && (state = order_open(h, args + 2, count - 2)) != 1)
        return state;
    state = parse(h, args + 2, count - 2, &r) ? submit(h, &r, args[0], running) : -1;
    request_clear(&r);
    return state;
}

/** Lets order_follow() find the requests that wait. They keep the store open anyway. */
static void remember_waiting(session *s, PyObject *waiting, PyObject *running)
{
    bool waits = PyObject_Size(waiting) > 0;

    if (waits)
        s->loop_thread = pthread_self();
    if (waits && !s->waiting) {
        s->waiting = Py_NewRef(waiting);
        s->running = Py_NewRef(running);
    } else if (!waits && s->waiting == waiting) {
        Py_CLEAR(s->waiting);
        Py_CLEAR(s->running);
    }
}

/** Submits the waiting requests in their order, as long as the library takes them. */
static bool start_waiting(session *s, PyObject *waiting, PyObject *running)
{
    bool good = true, refused = false;
    int state = 1;

    s->moving++;
    while (good && state != 0 && PyObject_Size(waiting) > 0) {
        PyObject *element = PyObject_CallMethod(waiting, "popleft", NULL), *back;
        PyObject *future = element ? PyTuple_GetItem(element, 0) : NULL;
        int done = future ? is_done(future) : -1;

        state = done == 0 ? start(element, running) : 1;
        good = done >= 0 && (state >= 0 || resolve(future, NULL));
        if (state == 0) {
            refused = !is_turn(element);
            back = PyObject_CallMethod(waiting, "appendleft", "(O)", element);
            good = back != NULL;
            Py_XDECREF(back);
        }
        Py_XDECREF(element);
    }
    s->moving--;
    remember_waiting(s, waiting, running);
    /* The library counts a request until its callback has returned, so it may refuse one although
       no further end will wake the loop. */
    if (!good || (refused && s->submitted == 0))
        submit_wake(s);
    return good && !PyErr_Occurred();
}

PyObject *py_submit(PyObject *self, PyObject *args)
{
    PyObject *waiting, *running;

    return none_if(PyArg_ParseTuple(args, "OO!", &waiting, &PyDict_Type, &running) &&
                   start_waiting(((handle *)self)->session, waiting, running));
}

static PyObject *outcome_of(const ending *e)
{
    if (!e->copy)
        return PyErr_NoMemory();
    return has_page(e) ? page_of(e) : answer_of(e->kind, e->err, e->detail, &e->result);
}

static bool deliver(const ending *e, PyObject *running)
{
    PyObject *id = PyLong_FromVoidPtr(e->future);
    PyObject *entry = id ? Py_XNewRef(PyDict_GetItem(running, id)) : NULL;
    PyObject *future = entry ? PyTuple_GetItem(entry, 0) : NULL;
    bool good = future && PyDict_DelItem(running, id) == 0 && resolve(future, outcome_of(e));

    Py_XDECREF(entry);
    Py_XDECREF(id);
    return good || !PyErr_Occurred();
}

/** Answers the requests that have ended, and submits waiting ones. */
bool submit_collect(session *s, PyObject *waiting, PyObject *running)
{
    bool good = true;
    eventfd_t ignored;

    (void)eventfd_read(s->wake_fd, &ignored);
    s->moving++;
    for (ending *e; good && (e = take_ended(s));) {
        s->submitted -= e->kind != KV_REQUEST_WATCH;
        s->writes -= e->writes;
        good = deliver(e, running);
        ending_free(e);
    }
    s->moving--;
    if (!good)
        submit_wake(s);
    return good && start_waiting(s, waiting, running);
}

/** Calls submit_collect(). Returns True if the store is closed, and all is answered. */
PyObject *py_collect(PyObject *self, PyObject *args)
{
    session *s = ((handle *)self)->session;
    bool closed = s->state == SESSION_CLOSED;
    PyObject *waiting, *running;

    if (!PyArg_ParseTuple(args, "OO!", &waiting, &PyDict_Type, &running))
        return NULL;
    if (session_is_inherited(s))
        return PyBool_FromLong(false); /* the descriptor is shared with the parent */
    return submit_collect(s, waiting, running) ? PyBool_FromLong(closed) : NULL;
}

/** Asks the library to cancel the request with a ticket of `running`. */
PyObject *py_cancel(PyObject *self, PyObject *ticket)
{
    const session *s = ((handle *)self)->session;
    uint64_t number;

    if (!PyByteArray_Check(ticket) || PyByteArray_Size(ticket) != sizeof number)
        return PyErr_Format(PyExc_TypeError, "not a ticket");
    memcpy(&number, PyByteArray_AsString(ticket), sizeof number);
    if (s->state == SESSION_OPEN)
        (void)kv_cancel(s->db, number); /* fails if the request is ending */
    return none_if(true);
}
