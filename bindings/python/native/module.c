/*
 * The tables of the module and of its one type. The module has state for the whole process, so it
 * serves only the first interpreter that imports it. After Py_FinalizeEx(), it serves the next one.
 */
#include "core.h"

/* clang-format off */
#define METHOD(name, form) {#name, (PyCFunction)(void (*)(void))py_##name, METH_##form, NULL}
#define SLOT(name, value)  {name, __extension__(void *)(value)}
/* clang-format on */

static PyMethodDef handle_methods[] = {
    METHOD(close, NOARGS),
    METHOD(closed, NOARGS),
    METHOD(ended, NOARGS),
    METHOD(space, VARARGS),
    METHOD(spaces, O),
    METHOD(policy, O),
    METHOD(drop_space, VARARGS),
    METHOD(snapshot, NOARGS),
    METHOD(transaction, NOARGS),
    METHOD(sync, NOARGS),
    METHOD(flush, NOARGS),
    METHOD(checkpoint, VARARGS),
    METHOD(verify, VARARGS),
    METHOD(size, VARARGS),
    METHOD(stats, VARARGS),
    METHOD(get, FASTCALL),
    METHOD(contains, FASTCALL),
    METHOD(read_now, FASTCALL),
    METHOD(request, FASTCALL),
    METHOD(read_many, FASTCALL),
    METHOD(get_many, FASTCALL),
    METHOD(delete_range, FASTCALL),
    METHOD(write_batch, FASTCALL),
    METHOD(batch, O),
    METHOD(commit, FASTCALL),
    METHOD(watch, VARARGS),
    METHOD(next_event, VARARGS),
    METHOD(iterate, VARARGS),
    METHOD(move, O),
    METHOD(seek, O),
    METHOD(renew, NOARGS),
    METHOD(compact, VARARGS),
    METHOD(dump, VARARGS),
    METHOD(load, VARARGS),
    METHOD(load_missing, VARARGS),
    METHOD(wait_cluster, O),
    METHOD(members, O),
    METHOD(health, VARARGS),
    METHOD(explain, VARARGS),
    METHOD(repair, VARARGS),
    METHOD(plan, VARARGS),
    METHOD(commit_plan, VARARGS),
    METHOD(abort_plan, VARARGS),
    METHOD(ring_progress, VARARGS),
    METHOD(redundancy, VARARGS),
    METHOD(lose, VARARGS),
    METHOD(leave, O),
    METHOD(node_compact, VARARGS),
    METHOD(node_checkpoint, VARARGS),
    METHOD(pages, VARARGS),
    METHOD(wake_fd, NOARGS),
    METHOD(submit, VARARGS),
    METHOD(collect, VARARGS),
    METHOD(cancel, O),
    {NULL, NULL, 0, NULL},
};

static PyType_Slot handle_slots[] = {
    SLOT(Py_tp_dealloc, handle_dealloc),
    SLOT(Py_tp_iter, PyObject_SelfIter),
    SLOT(Py_tp_iternext, handle_next),
    SLOT(Py_tp_methods, handle_methods),
    {0, NULL},
};

static PyType_Spec handle_spec = {
    .name = "libkv._core.Handle",
    .basicsize = sizeof(handle),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_DISALLOW_INSTANTIATION | Py_TPFLAGS_IMMUTABLETYPE,
    .slots = handle_slots,
};

static PyMethodDef functions[] = {
    METHOD(configure, VARARGS),   METHOD(open, VARARGS),        METHOD(remove, VARARGS),
    METHOD(version, NOARGS),      METHOD(dump_policy, VARARGS), METHOD(to_bytes, O),
    METHOD(percentile, VARARGS),  METHOD(milliseconds, O),      METHOD(save_and_exit, VARARGS),
    METHOD(wait_for_log, NOARGS), METHOD(pause_log, NOARGS),    METHOD(resume_log, NOARGS),
    METHOD(end_log, NOARGS),      METHOD(deliver_log, O),       {NULL, NULL, 0, NULL},
};

static int64_t served = -1; /* the id of the interpreter; -1: none */

/** Runs at the end of Py_FinalizeEx(), which then forgets it. No object of Python may be used any
 *  more, even if the application initializes Python again. */
static void finalized(void)
{
    log_finalized();
    sessions_save();
    handle_type = NULL;
    served = -1;
}

static int set_up(PyObject *module)
{
    int64_t interpreter = PyInterpreterState_GetID(PyInterpreterState_Get());

    if (served >= 0 && served != interpreter) {
        PyErr_SetString(PyExc_ImportError, "another interpreter of this process has loaded libkv");
        return -1;
    }
    if (!handle_type && !(handle_type = (PyTypeObject *)PyType_FromSpec(&handle_spec)))
        return -1;
    if (served < 0 && (!sessions_init() || Py_AtExit(finalized) != 0)) {
        PyErr_SetString(PyExc_ImportError, "libkv cannot register its handlers for fork and exit");
        return -1;
    }
    served = interpreter;
    return PyModule_AddObjectRef(module, "Handle", (PyObject *)handle_type);
}

static PyModuleDef_Slot module_slots[] = {SLOT(Py_mod_exec, set_up), {0, NULL}};

static PyModuleDef definition = {
    .m_base = PyModuleDef_HEAD_INIT,
    .m_name = "libkv._core",
    .m_methods = functions,
    .m_slots = module_slots,
};

PyMODINIT_FUNC PyInit__core(void); /* NOLINT(misc-use-internal-linkage): Python looks it up */

PyMODINIT_FUNC PyInit__core(void)
{
    return PyModuleDef_Init(&definition);
}
