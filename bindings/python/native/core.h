/*
 * libkv._core: the compiled half of the Python binding. It uses only the stable ABI of Python 3.10.
 * _core.pyi describes its calls. The classes of the package give them names and defaults.
 *
 * A signal handler or a finalizer may run between any two bytecodes, and may raise. So this module
 * keeps all state that must stay consistent, and changes it while no bytecode runs:
 *
 * 1. Python code never holds a lock, a count or a pointer. It holds handles (handle.c).
 * 2. The global interpreter lock protects sessions and handles. A call releases it only between
 *    call_enter() and call_leave(), and converts its arguments before.
 * 3. No thread of the library waits for that lock. It queues log lines (log.c) and the ends of
 *    submitted requests (submit.c) instead.
 * 4. A wait for another thread polls, because that thread may be gone after fork() or at exit.
 *
 * A function that returns false or NULL has set an exception, unless its comment says otherwise.
 */
#ifndef LIBKV_CORE_H
#define LIBKV_CORE_H

#define Py_LIMITED_API 0x030A0000
#define PY_SSIZE_T_CLEAN
#include <Python.h>

#include <kv.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define DETAIL_MAX   512 /* bytes of kv_error_detail(), with the NUL */

/* ---- session.c: an open store, from kv_open() to kv_close() -------------------------------- */

enum session_state {
    SESSION_OPEN,
    SESSION_DRAINING, /* new calls are refused; the last running one closes the store */
    SESSION_CLOSING,  /* a thread is in kv_close() */
    SESSION_CLOSED
};

typedef struct session {
    struct session *next, **previous; /* all sessions of the process */
    kv *db;
    _Atomic(enum session_state) state;
    unsigned generation; /* of the process that has opened it: see session_is_inherited() */
    unsigned calls;
    bool cancels; /* close() could not wait, so compactions, dumps and loads end early */
    bool on_disk, client;
    struct handle *handles; /* handles with an object of the library, except the store's own */
    int close_error;        /* the error of kv_close(), until it has been reported */
    char close_detail[DETAIL_MAX];

    /* Submitted requests. The lock protects the list, to which the store's thread appends. */
    pthread_mutex_t lock;
    struct ending *ended, **ended_tail;
    int wake_fd;                /* -1: the store is not used with asyncio */
    unsigned submitted, writes; /* running requests, and the writes among them */

    /* For order_follow(): references to the containers of submit.c, or NULL if no request waits. */
    PyObject *waiting, *running;
    pthread_t loop_thread;
    unsigned moving; /* functions that are taking from these containers */

    char name[]; /* for log records */
} session;

bool sessions_init(void);
void sessions_save(void);
session *session_new(const char *name);
void session_opened(session *s);
void session_free(session *s);
bool session_is_inherited(const session *s);
int session_save(const session *s);
bool session_close(session *s);
void session_end_call(session *s);
PyObject *py_save_and_exit(PyObject *module, PyObject *args);

/** Sleeps briefly without the global interpreter lock. */
void let_others_run(void);

/** The number of calls that this thread is in. If Python code runs and it is not 0, that code is a
 *  callback, or a signal handler or finalizer within one. */
extern thread_local unsigned thread_calls;

/* ---- handle.c: objects of the library, and the calls that use them ------------------------- */

enum kind { KIND_SPACE, KIND_SNAPSHOT, KIND_TXN, KIND_ITER, KIND_WATCH, KIND_BATCH };

typedef struct handle {
    PyObject ob_base;
    session *session;
    struct handle *root; /* a reference to the store's handle, which owns the session; or NULL */
    struct handle *txn;  /* a reference to the transaction that an iterator reads in; or NULL */
    struct handle *next, **previous;
    void *object;   /* NULL: it was released */
    PyObject *name; /* of a named keyspace, as bytes; or NULL */
    enum kind kind;
    unsigned users; /* running calls */
    bool closed;
    bool taken; /* the thread `taker` uses the object, which is for one thread at a time */
    pthread_t taker;
    unsigned waiters;        /* threads that wait for their turn */
    bool reverse, keys_only; /* of an iterator's __next__() */
    bool reads_ahead;        /* of an iterator for asyncio: a page may have several entries */
    unsigned pages;          /* of an iterator for asyncio: the index of its next page size */
} handle;

typedef struct call {
    handle *self, *view, *taken;
    void *object; /* of self */
    PyThreadState *thread;
} call;

extern PyTypeObject *handle_type;

handle *handle_new(handle *parent, enum kind kind);
PyObject *call_adopt(call *c, int err, handle *h, void *object);
bool handle_is_usable(const handle *h, enum kind kind);
void handle_release(handle *h);
void handle_dealloc(PyObject *self);
PyObject *py_close(PyObject *self, PyObject *unused);
PyObject *py_closed(PyObject *self, PyObject *unused);
PyObject *py_ended(PyObject *self, PyObject *unused);
void handles_close_space(session *s, const char *name);

bool call_enter(call *c, PyObject *self, enum kind kind, handle *view);
void call_leave(call *c);
bool call_start(call *c, PyObject *self);
bool call_finish(call *c, int err);

static inline void call_unlock(call *c)
{
    c->thread = PyEval_SaveThread();
}

static inline void call_relock(call *c)
{
    PyEval_RestoreThread(c->thread);
}

/* ---- arguments.c --------------------------------------------------------------------------- */

/** The options of a request. */
typedef struct settings {
    kv_op op;
    handle *view;      /* borrowed: a snapshot or a transaction; or NULL */
    PyObject *context; /* a reference to the bytes of op.context; or NULL */
} settings;

PyObject *to_bytes(PyObject *buffer);
kv_slice slice_of(PyObject *bytes);
bool to_unsigned(PyObject *number, const char *name, uint64_t max, uint64_t *out);
bool to_signed(PyObject *number, const char *name, int64_t max, int64_t *out);
bool to_settings(PyObject *const *args, Py_ssize_t count, bool writes, settings *out);
void use_view(handle *view, kv_snap **snapshot, kv_txn **txn);
bool has_arguments(Py_ssize_t count, Py_ssize_t least);

/* Converters for "O&". Their results borrow from the argument. */
int to_range(PyObject *bounds, void *range);
int to_timeout(PyObject *seconds, void *op);
int to_id(PyObject *number, void *id);
int to_view(PyObject *object, void *view);

PyObject *py_to_bytes(PyObject *module, PyObject *buffer);
PyObject *py_milliseconds(PyObject *module, PyObject *seconds);

/* ---- answers.c: results and exceptions, made without running bytecode ---------------------- */

PyObject *py_configure(PyObject *module, PyObject *args);
PyObject *bytes_of(const void *data, size_t len);
PyObject *result_of(const kv_result *r);
PyObject *answer_of(int kind, int err, const char *detail, const kv_result *r);
PyObject *error_of(int err, const char *detail);
PyObject *raise_with(PyObject *error, const char *name, PyObject *value);
PyObject *raise_error(int err, const char *detail);
PyObject *none_if(bool good);

/* ---- records.c: structs of kv.h by the names of their fields ------------------------------- */

typedef struct record record;
extern const record options_record, policy_record, tls_record, space_record, estimate_record,
    compact_record, verify_record, dump_record, member_record, replica_record, repair_record,
    change_record, move_record, plan_record, ring_record, health_record, redundancy_record;

typedef int list_fn(kv *db, void *user, void *items, size_t *count);

bool record_fill(const record *type, PyObject *fields, void *out);
PyObject *record_make(const record *type, const void *value, PyObject *make);
PyObject *record_finish(call *c, int err, const record *type, const void *value, PyObject *make);
PyObject *record_list(PyObject *self, const record *type, PyObject *make, list_fn *list,
                      void *user);

/* ---- requests.c, log.c, order.c, submit.c, transfer.c -------------------------------------- */

/** A get, put, delete or addition, with references to its bytes. */
typedef struct request {
    kv_request request;
    settings settings;
    PyObject *key, *value;
} request;

bool request_parse(PyObject *const *args, Py_ssize_t count, request *r);
void request_clear(request *r);

kv_log_fn log_line;
void log_set_receiver(PyObject *receiver);
void log_forked(void);
void log_finalized(void);
PyObject *py_deliver_log(PyObject *module, PyObject *function);
PyObject *py_wait_for_log(PyObject *module, PyObject *unused);
PyObject *py_pause_log(PyObject *module, PyObject *unused);
PyObject *py_end_log(PyObject *module, PyObject *unused);
PyObject *py_resume_log(PyObject *module, PyObject *unused);

bool order_follow(PyObject *self);
int order_snapshot(handle *space, PyObject **out);
int order_open(handle *h, PyObject *const *args, Py_ssize_t count);

void submit_wake(session *s);
bool submit_collect(session *s, PyObject *waiting, PyObject *running);
void submit_discard(session *s);

kv_merge_fn merge_for_dump;
extern thread_local bool thread_merges; /* true inside kv_merge_fn, which must not call libkv */

/* ---- The methods of handles, and further functions of the module --------------------------- */

typedef PyObject *method(PyObject *self, PyObject *args);
typedef PyObject *fast_method(PyObject *self, PyObject *const *args, Py_ssize_t count);

/* store.c */
method py_open, py_remove, py_version, py_space, py_spaces, py_policy, py_drop_space, py_snapshot,
    py_transaction, py_sync, py_flush, py_checkpoint, py_verify, py_size, py_stats, py_percentile;

/* requests.c */
fast_method py_get, py_contains, py_read_now, py_request, py_read_many, py_get_many,
    py_delete_range, py_write_batch, py_commit;
method py_batch, py_watch, py_next_event;

/* iterator.c */
method py_iterate, py_move, py_seek, py_renew;
PyObject *handle_next(PyObject *self);

/* transfer.c */
method py_compact, py_dump, py_load, py_load_missing, py_dump_policy;

/* cluster.c */
method py_wait_cluster, py_members, py_health, py_explain, py_repair, py_plan, py_commit_plan,
    py_abort_plan, py_ring_progress, py_lose, py_redundancy, py_leave, py_node_compact,
    py_node_checkpoint;

/* order.c, submit.c */
method py_pages, py_wake_fd, py_submit, py_collect, py_cancel;

#endif
