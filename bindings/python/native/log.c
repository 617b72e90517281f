/*
 * Passes the library's log lines to Python. The library logs from any thread, possibly with its
 * locks held, so its callback only queues a line. One further thread calls the receiver, in the
 * interpreter that has imported the module, and runs only while there are lines. No signal handler
 * runs on that thread, and a slow handler of `logging` delays no store.
 *
 * The receiver calls deliver_log(), or lets an event loop do so later (_log.py). It is not called
 * again until that call has ended.
 *
 * The delivery pauses for fork() and ends before the interpreter does. Otherwise the lock of a
 * stream could stay taken for ever. Each wait for the thread is limited, because the waiting thread
 * may hold a lock that a handler needs. The exception is the end of a sub-interpreter, at which
 * Python aborts if a thread is left.
 */
#include "core.h"

#include <signal.h>
#include <time.h>

#define LINES_MAX 10000 /* further lines are dropped, and counted */
#define WAIT_S    1

typedef struct line {
    struct line *next;
    int level;
    const char *store; /* follows the message */
    char message[];
} line;

static struct queue {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    line *first, *last;
    uint64_t queued, taken, delivered; /* lines, since the start */
    uint64_t dropped;                  /* since the last report of that */
    unsigned pauses;
    bool announced; /* the receiver knows of the lines */
    bool running;   /* the thread may call Python */
    bool finalized; /* the receiver's interpreter is gone */
} queue = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

static PyObject *receiver;
static PyInterpreterState *subinterpreter; /* of the receiver; NULL: the main interpreter */
static thread_local bool thread_delivers;

void log_set_receiver(PyObject *function)
{
    PyInterpreterState *current = PyInterpreterState_Get();

    receiver = function;
    subinterpreter = PyInterpreterState_GetID(current) == 0 ? NULL : current;
    (void)pthread_mutex_lock(&queue.lock);
    if (queue.finalized) { /* its pauses are over, and Python has ended a thread that was left */
        queue.pauses = 0;
        queue.finalized = queue.announced = queue.running = false;
    }
    (void)pthread_mutex_unlock(&queue.lock);
}

/** Stops the delivery until a new interpreter sets a receiver. */
void log_finalized(void)
{
    (void)pthread_mutex_lock(&queue.lock);
    queue.pauses++;
    queue.finalized = true;
    (void)pthread_mutex_unlock(&queue.lock);
}

static void call_receiver(void)
{
    PyObject *returned = PyObject_CallNoArgs(receiver);

    if (!returned)
        PyErr_WriteUnraisable(receiver);
    Py_XDECREF(returned);
}

/** Calls the receiver in its interpreter. PyGILState_Ensure() knows only the main one. There it is
 *  the safe way, because the exit may free a thread state as soon as its thread has unlocked. */
static void announce(void)
{
    PyThreadState *thread;

    if (!subinterpreter) {
        PyGILState_STATE state = PyGILState_Ensure();

        call_receiver();
        PyGILState_Release(state);
    } else if ((thread = PyThreadState_New(subinterpreter))) {
        PyEval_RestoreThread(thread);
        call_receiver();
        PyThreadState_Clear(thread);
        PyThreadState_Delete(PyEval_SaveThread());
    }
}

/** Returns whether the thread has work. The queue is locked. */
static bool must_announce(void)
{
    return queue.first && !queue.pauses && !queue.announced;
}

static void *announce_all(void *Py_UNUSED(unused))
{
    bool more = true;

    thread_delivers = true;
    while (more) {
        bool alive = Py_IsInitialized(); /* an import during `atexit` comes too late to pause */

        if (alive)
            announce();
        (void)pthread_mutex_lock(&queue.lock);
        queue.pauses += !alive;
        more = queue.running = must_announce();
        queue.announced |= more;
        (void)pthread_cond_broadcast(&queue.changed);
        (void)pthread_mutex_unlock(&queue.lock);
    }
    return NULL;
}

/** Starts the thread if it has work. The queue is locked. After a failure the next line retries. */
static void start_thread(void)
{
    sigset_t all, before;
    pthread_t thread;

    if (queue.running || !must_announce())
        return;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    queue.running = queue.announced = pthread_create(&thread, NULL, announce_all, NULL) == 0;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (queue.running)
        (void)pthread_detach(thread);
}

void log_line(void *user, int level, const char *message)
{
    const session *s = user;
    size_t len = strlen(message) + 1, name_len = strlen(s->name) + 1;
    line *l = malloc(sizeof *l + len + name_len);

    (void)pthread_mutex_lock(&queue.lock);
    if (!l || queue.queued - queue.delivered >= LINES_MAX) {
        queue.dropped++;
        free(l);
    } else {
        l->next = NULL;
        l->level = level;
        memcpy(l->message, message, len);
        l->store = memcpy(l->message + len, s->name, name_len);
        *(queue.first ? &queue.last->next : &queue.first) = l;
        queue.last = l;
        queue.queued++;
    }
    start_thread();
    (void)pthread_mutex_unlock(&queue.lock);
}

/** Counts the earlier lines as delivered. Returns the next one, or NULL after line number `end`. */
static line *take_line(uint64_t end, uint64_t *dropped)
{
    line *l;

    (void)pthread_mutex_lock(&queue.lock);
    queue.delivered = queue.taken;
    l = queue.pauses || queue.taken >= end ? NULL : queue.first;
    if (l) {
        queue.first = l->next;
        queue.taken++;
        *dropped = queue.dropped;
        queue.dropped = 0;
    } else {
        queue.announced = false;
        start_thread();
    }
    (void)pthread_cond_broadcast(&queue.changed);
    (void)pthread_mutex_unlock(&queue.lock);
    return l;
}

/** Passes only the present lines to a function, so that a busy store cannot keep the caller. On a
 *  thread of the program, an exception such as KeyboardInterrupt ends the call. */
PyObject *py_deliver_log(PyObject *Py_UNUSED(module), PyObject *function)
{
    uint64_t end, dropped = 0;

    (void)pthread_mutex_lock(&queue.lock);
    end = queue.queued;
    (void)pthread_mutex_unlock(&queue.lock);
    for (line *l; (l = take_line(end, &dropped)); free(l)) {
        PyObject *returned = PyObject_CallFunction(function, "iyyK", l->level, l->store, l->message,
                                                   (unsigned long long)dropped);

        if (returned)
            Py_DECREF(returned);
        else if (thread_delivers || PyErr_ExceptionMatches(PyExc_Exception))
            PyErr_WriteUnraisable(function);
        else
            end = 0;
    }
    return none_if(!PyErr_Occurred());
}

static bool is_running(void)
{
    bool running;

    (void)pthread_mutex_lock(&queue.lock);
    running = queue.running;
    (void)pthread_mutex_unlock(&queue.lock);
    return running;
}

/** Waits until the present lines are delivered, or with `stopped` until the thread has ended. */
static void wait_for_thread(bool stopped)
{
    PyThreadState *thread;
    struct timespec limit;
    uint64_t goal;

    if (thread_delivers || !Py_IsInitialized())
        return;
    (void)clock_gettime(CLOCK_REALTIME, &limit);
    limit.tv_sec += WAIT_S;
    thread = PyEval_SaveThread();
    (void)pthread_mutex_lock(&queue.lock);
    goal = stopped ? UINT64_MAX : queue.queued;
    while (queue.running && queue.delivered < goal)
        if (pthread_cond_timedwait(&queue.changed, &queue.lock, &limit) != 0)
            break;
    (void)pthread_mutex_unlock(&queue.lock);
    PyEval_RestoreThread(thread);
}

PyObject *py_wait_for_log(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(unused))
{
    wait_for_thread(false);
    return none_if(true);
}

/** Gives the child an empty queue. The lines are the parent's, and its threads are gone. */
void log_forked(void)
{
    queue = (struct queue){.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
}

PyObject *py_pause_log(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(unused))
{
    wait_for_thread(false);
    (void)pthread_mutex_lock(&queue.lock);
    queue.pauses++;
    (void)pthread_mutex_unlock(&queue.lock);
    wait_for_thread(true);
    return none_if(true);
}

PyObject *py_end_log(PyObject *module, PyObject *unused)
{
    PyObject *none = py_pause_log(module, unused);

    while (subinterpreter && Py_IsInitialized() && is_running())
        wait_for_thread(true);
    return none;
}

PyObject *py_resume_log(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(unused))
{
    (void)pthread_mutex_lock(&queue.lock);
    queue.pauses -= queue.pauses > 0;
    start_thread();
    (void)pthread_mutex_unlock(&queue.lock);
    return none_if(true);
}
