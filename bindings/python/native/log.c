/*
 * Passes the library's log lines to Python. The library logs from any thread, possibly with its
 * locks held, so its callback only queues a line. One further thread delivers the queue, and runs
 * only while there are lines. No signal handler runs on that thread, and a slow handler of
 * `logging` delays no store.
 *
 * The delivery pauses for fork() and ends before the interpreter does. Otherwise the lock of a
 * stream could stay taken for ever. Each wait for the thread is limited, because the waiting thread
 * may hold a lock that a handler needs.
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
    uint64_t queued, delivered; /* lines, since the start */
    uint64_t dropped;           /* since the last report of that */
    unsigned pauses;
    bool running; /* the thread may call Python */
} queue = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

static PyObject *receiver;
_Thread_local bool thread_delivers;

void log_set_receiver(PyObject *function)
{
    receiver = function;
}

static void deliver(const line *l, uint64_t dropped)
{
    PyObject *returned = PyObject_CallFunction(receiver, "iyyK", l->level, l->store, l->message,
                                               (unsigned long long)dropped);

    if (!returned)
        PyErr_WriteUnraisable(receiver);
    Py_XDECREF(returned);
}

/** Returns the next line, or NULL. done: the number of lines that were delivered meanwhile. */
static line *take_line(unsigned done, uint64_t *dropped)
{
    line *l;

    (void)pthread_mutex_lock(&queue.lock);
    queue.delivered += done;
    l = queue.pauses ? NULL : queue.first;
    if (l) {
        queue.first = l->next;
        *dropped = queue.dropped;
        queue.dropped = 0;
    }
    (void)pthread_cond_broadcast(&queue.changed);
    (void)pthread_mutex_unlock(&queue.lock);
    return l;
}

static void deliver_queued(void)
{
    PyGILState_STATE state = PyGILState_Ensure();
    uint64_t dropped = 0;

    for (line *l = take_line(0, &dropped); l; l = take_line(1, &dropped)) {
        deliver(l, dropped);
        free(l);
    }
    PyGILState_Release(state);
}

static void *deliver_all(void *Py_UNUSED(unused))
{
    bool more = true;

    thread_delivers = true;
    while (more) {
        bool alive = Py_IsInitialized(); /* an import during `atexit` comes too late to pause */

        if (alive)
            deliver_queued();
        (void)pthread_mutex_lock(&queue.lock);
        queue.pauses += !alive;
        more = queue.running = queue.first && !queue.pauses;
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

    if (queue.running || queue.pauses || !queue.first)
        return;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    queue.running = pthread_create(&thread, NULL, deliver_all, NULL) == 0;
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

/** Waits until the present lines are delivered, or with `stopped` until the thread has ended. */
static void wait_for_thread(bool stopped)
{
    PyThreadState *thread;
    struct timespec limit;
    uint64_t goal;

    if (thread_delivers)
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

PyObject *py_resume_log(PyObject *Py_UNUSED(module), PyObject *Py_UNUSED(unused))
{
    (void)pthread_mutex_lock(&queue.lock);
    queue.pauses -= queue.pauses > 0;
    start_thread();
    (void)pthread_mutex_unlock(&queue.lock);
    return none_if(true);
}
