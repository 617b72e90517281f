/*
 * The life of an open store. C leaves it to the host that no handle is used during or after
 * kv_close(). A session ensures that: close() refuses new calls, and the last running one closes
 * the store. So the store gets closed even if close() is interrupted, or cannot wait.
 *
 * A child of fork() leaves the sessions of its parent alone.
 *
 * No function of `atexit` closes stores, because later ones, and finalizers, may still write. A
 * store is closed when its last handle is freed. If it outlives the interpreter, for example in the
 * frame of a daemon thread, its writes are saved after all Python code has ended.
 */
#include "core.h"

#include <time.h>
#include <unistd.h>

#define POLL_NS        200000
#define FLUSH_ATTEMPTS 100

thread_local unsigned thread_calls;

static session *sessions;
static unsigned generation; /* the number of forks between the first process and this one */

static void sleep_briefly(void)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
}

void let_others_run(void)
{
    PyThreadState *thread = PyEval_SaveThread();

    sleep_briefly();
    PyEval_RestoreThread(thread);
}

bool session_is_inherited(const session *s)
{
    return s->generation != generation;
}

/** Makes the acknowledged writes as durable as kv_close() would. Other calls may be running. */
int session_save(const session *s)
{
    int err = s->on_disk || s->client ? kv_sync(s->db) : KV_OK;

    if (err != KV_ENOTSUP || s->client)
        return err == KV_EREADONLY ? KV_OK : err;
    err = KV_EBUSY;
    for (int i = 0; i < FLUSH_ATTEMPTS && err == KV_EBUSY; i++)
        err = kv_flush(s->db);
    return err;
}

/** Calls no function of Python, so no session can appear or vanish meanwhile. */
void sessions_save(void)
{
    for (session *s = sessions; s; s = s->next) {
        if (session_is_inherited(s))
            continue;
        while (s->state == SESSION_CLOSING)
            sleep_briefly();
        if (s->state != SESSION_CLOSED && !s->client && session_save(s) != KV_OK)
            (void)fprintf(stderr, "libkv: cannot save %s at exit: %s\n", s->name,
                          kv_error_detail());
    }
}

/** Like os._exit(). No other thread gets the global interpreter lock after the save. */
PyObject *py_save_and_exit(PyObject *Py_UNUSED(module), PyObject *args)
{
    int status;

    if (!PyArg_ParseTuple(args, "i", &status))
        return NULL;
    sessions_save();
    _exit(status);
}

static void forked(void)
{
    generation++;
    log_forked();
}

bool sessions_init(void)
{
    static bool registered;

    registered = registered || pthread_atfork(NULL, NULL, forked) == 0;
    return registered;
}

/** Returns a session without a store, which counts as closed. */
session *session_new(const char *name)
{
    size_t len = strlen(name) + 1;
    session *s = calloc(1, sizeof *s + len);

    if (!s) {
        (void)PyErr_NoMemory();
        return NULL;
    }
    memcpy(s->name, name, len);
    s->state = SESSION_CLOSED;
    s->generation = generation;
    s->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    s->ended_tail = &s->ended;
    s->wake_fd = -1;
    s->next = sessions;
    s->previous = &sessions;
    if (sessions)
        sessions->previous = &s->next;
    sessions = s;
    return s;
}

void session_opened(session *s)
{
    s->state = SESSION_OPEN;
}

/** Closes the store. No call is running. */
static void finish(session *s)
{
    PyThreadState *thread;

    s->state = SESSION_CLOSING;
    while (s->handles)
        handle_release(s->handles);
    thread = PyEval_SaveThread();
    s->close_error = kv_close(s->db);
    (void)snprintf(s->close_detail, sizeof s->close_detail, "%s", kv_error_detail());
    s->state = SESSION_CLOSED; /* first, because a daemon thread may never get the lock again */
    submit_wake(s);
    PyEval_RestoreThread(thread);
}

void session_end_call(session *s)
{
    if (--s->calls == 0 && s->state == SESSION_DRAINING && !session_is_inherited(s))
        finish(s);
}

/** Raises the error of kv_close(), once. */
static bool report_close(session *s)
{
    int err = s->close_error;

    s->close_error = KV_OK;
    return err == KV_OK || raise_error(err, s->close_detail);
}

/** Leaves the closing to the running calls, and saves what has been written so far. */
static bool close_later(session *s)
{
    PyThreadState *thread;
    int err;

    s->cancels = true;
    s->calls++;
    thread = PyEval_SaveThread();
    err = session_save(s);
    PyEval_RestoreThread(thread);
    if (err)
        (void)raise_error(err, kv_error_detail());
    session_end_call(s);
    return err == KV_OK;
}

bool session_close(session *s)
{
    if (s->state == SESSION_OPEN)
        s->state = SESSION_DRAINING;
    while (s->state != SESSION_CLOSED) {
        if (session_is_inherited(s)) /* a signal handler may fork during the wait */
            return true;
        if (s->state == SESSION_DRAINING && s->calls == 0) {
            finish(s);
        } else if (s->state == SESSION_DRAINING && (thread_calls > 0 || !Py_IsInitialized())) {
            /* The running call may be this thread's own, or that of a daemon thread which the
               interpreter has stopped. */
            return close_later(s);
        } else {
            let_others_run();
            if (PyErr_CheckSignals() < 0)
                return false;
        }
    }
    return session_is_inherited(s) || report_close(s);
}

/** Closes the store if it is open, and frees the session. No handle is left. */
void session_free(session *s)
{
    if (!session_is_inherited(s)) {
        if (s->state != SESSION_CLOSED)
            finish(s);
        if (s->close_error) {
            PyObject *type, *value, *traceback;

            PyErr_Fetch(&type, &value, &traceback);
            (void)report_close(s);
            PyErr_WriteUnraisable(NULL);
            PyErr_Restore(type, value, traceback);
        }
        submit_discard(s);
        if (s->wake_fd >= 0)
            (void)close(s->wake_fd);
    }
    *s->previous = s->next;
    if (s->next)
        s->next->previous = s->previous;
    free(s);
}
