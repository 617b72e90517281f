/*
 * Converts between the structs of kv.h and the names of their fields. Python passes options as a
 * dict, and receives a report as the keyword arguments of a function that makes its object.
 */
#include "core.h"

#include <limits.h>
#include <stddef.h>

#define LIST_GUESS 64 /* elements; a longer list takes a second call */

enum form {
    UNSIGNED,
    SIGNED,
    TEXT,   /* an array of char, only in reports */
    STRING, /* a pointer to char, only in options: bytes or None */
    SLICE   /* only in options: bytes or None */
};

typedef struct field {
    const char *name;
    size_t offset, size;
    enum form form;
} field;

struct record {
    const field *fields;
    size_t count;
    uint32_t size;
};

/* clang-format off */
#define FIELD(form, name) {#name, offsetof(STRUCT, name), sizeof((STRUCT *)0)->name, form}
#define U(name) FIELD(UNSIGNED, name)
#define RECORD(name, ...)                                                                          \
    static const field name##_fields[] = {__VA_ARGS__};                                            \
    const record name##_record = {name##_fields, COUNT(name##_fields), sizeof(STRUCT)}

#define STRUCT kv_options
RECORD(options, U(flags), U(memory), U(durability), U(workers), U(layout), U(start),
       FIELD(SIGNED, compression), U(disk), U(write_rate), FIELD(STRING, listen),
       FIELD(STRING, advertise), FIELD(STRING, zone), U(weight), FIELD(SLICE, cluster_key),
       U(timeout_ms), U(log_limit), U(transfer_rate), FIELD(STRING, cluster_key_file),
       FIELD(STRING, checkpoint_dir), FIELD(SLICE, store_key), FIELD(SLICE, old_store_key),
       FIELD(STRING, store_key_file), FIELD(STRING, old_store_key_file));
#undef STRUCT
#define STRUCT kv_policy
RECORD(policy, U(ttl_ms), U(n), U(r), U(w), U(mode), U(conflict));
#undef STRUCT
#define STRUCT kv_tls
RECORD(tls, FIELD(STRING, ca_file), FIELD(STRING, certificate_file), FIELD(STRING, key_file),
       FIELD(SLICE, ca), FIELD(SLICE, certificate), FIELD(SLICE, key));
#undef STRUCT
#define STRUCT kv_space_info
RECORD(space, FIELD(TEXT, name), U(ttl_ms), U(n), U(r), U(w), U(mode), U(conflict));
#undef STRUCT
#define STRUCT kv_size_estimate
RECORD(estimate, U(keys), U(bytes));
#undef STRUCT
#define STRUCT kv_compact_report
RECORD(compact, U(bytes_read), U(bytes_written), U(bytes_left));
#undef STRUCT
#define STRUCT kv_verify_report
RECORD(verify, U(tables), U(damaged_tables), U(blocks), U(bytes), U(entries), U(problems));
#undef STRUCT
#define STRUCT kv_dump_report
RECORD(dump, U(spaces), U(entries), U(bytes), U(kept), U(differing));
#undef STRUCT
#define STRUCT kv_member
RECORD(member, U(node), U(partitions), U(weight), U(state), FIELD(TEXT, zone),
       FIELD(TEXT, address), U(hints), U(disk_bytes), U(disk_left), FIELD(TEXT, version),
       U(refuses_writes), U(answered), U(voter), U(encrypted), U(certificate_ends), U(problems),
       U(commits_behind));
#undef STRUCT
#define STRUCT kv_replica
RECORD(replica, U(node), FIELD(TEXT, address), U(role), U(state), FIELD(SIGNED, answer),
       U(values), U(version), U(bytes), FIELD(SIGNED, written_ms), U(hints), U(expired));
#undef STRUCT
#define STRUCT kv_repair_report
RECORD(repair, U(nodes), U(nodes_compared), U(keys_compared), U(keys_different), U(keys_received),
       U(keys_sent), U(keys_failed), U(root));
#undef STRUCT
#define STRUCT kv_ring_change
RECORD(change, U(node), U(newcomer), FIELD(STRING, zone), U(weight), U(what),
       FIELD(STRING, space));
#undef STRUCT
#define STRUCT kv_ring_move
RECORD(move, U(from), U(to), U(partitions), U(bytes));
#undef STRUCT
#define STRUCT kv_plan
RECORD(plan, U(id), U(epoch), U(partitions), U(bytes), U(seconds), U(full_node), U(missing_bytes));
#undef STRUCT
#define STRUCT kv_redundancy
RECORD(redundancy, FIELD(TEXT, name), U(partitions), U(partitions_lost), U(partitions_silent),
       U(last_loss_partitions), FIELD(SIGNED, last_loss_ms), U(n), U(replicas),
       U(replicas_running));
#undef STRUCT
#define STRUCT kv_ring_status
RECORD(ring, U(epoch), U(plan), U(bytes), U(bytes_moved), U(partitions), U(partitions_moved),
       U(waits_for), FIELD(TEXT, why), U(waiting), U(stage), U(ring_partitions), U(splits));
#undef STRUCT
#define STRUCT kv_health
RECORD(health, U(problems), U(members), U(answered), U(hints), FIELD(TEXT, why),
       FIELD(SIGNED, tolerated_failures));
#undef STRUCT
/* clang-format on */

/* Any of the members starts at the union's first byte, whatever the byte order. */
typedef union integer {
    uint8_t u8;
    uint16_t u16;
    uint32_t u32;
    uint64_t u64;
    int32_t i32;
    int64_t i64;
} integer;

static void store_integer(char *at, size_t size, uint64_t value)
{
    integer n = {.u64 = value};

    if (size == 1)
        n.u8 = (uint8_t)value;
    else if (size == 2)
        n.u16 = (uint16_t)value;
    else if (size == 4)
        n.u32 = (uint32_t)value;
    memcpy(at, &n, size);
}

static bool fill_field(const field *f, PyObject *value, char *at)
{
    uint64_t u = 0;
    int64_t i = 0;
    char *text = NULL;
    kv_slice slice;

    if (f->form == UNSIGNED || f->form == SIGNED) {
        uint64_t max = UINT64_MAX >> (64 - f->size * CHAR_BIT);
        bool good = f->form == SIGNED ? to_signed(value, f->name, (int64_t)(max >> 1), &i)
                                      : to_unsigned(value, f->name, max, &u);

        store_integer(at, f->size, f->form == SIGNED ? (uint64_t)i : u);
        return good;
    }
    if (f->form == STRING) {
        if (value != Py_None && PyBytes_AsStringAndSize(value, &text, NULL) < 0)
            return false;
        memcpy(at, &text, sizeof text);
        return true;
    }
    if (value == Py_None)
        return true;
    if (PyBytes_Size(value) < 0)
        return false;
    slice = slice_of(value);
    memcpy(at, &slice, sizeof slice);
    return true;
}

/** Sets up the struct at out, and sets the fields that the dict has. They borrow from the dict. */
bool record_fill(const record *type, PyObject *fields, void *out)
{
    memset(out, 0, type->size);
    memcpy(out, &type->size, sizeof type->size);
    if (PyDict_Size(fields) < 0)
        return false;
    for (const field *f = type->fields; f < type->fields + type->count; f++) {
        PyObject *name = PyUnicode_FromString(f->name);
        PyObject *value = name ? PyDict_GetItemWithError(fields, name) : NULL;

        Py_XDECREF(name);
        if (value ? !fill_field(f, value, (char *)out + f->offset) : PyErr_Occurred() != NULL)
            return false;
    }
    return true;
}

static PyObject *value_of(const field *f, const char *at)
{
    integer n = {.u64 = 0};

    if (f->form == TEXT)
        return PyUnicode_DecodeFSDefaultAndSize(at, (Py_ssize_t)strnlen(at, f->size));
    memcpy(&n, at, f->size);
    if (f->form == SIGNED)
        return PyLong_FromLongLong(f->size == 4 ? n.i32 : n.i64);
    if (f->size < 4)
        return PyLong_FromLong(f->size == 1 ? n.u8 : n.u16);
    return PyLong_FromUnsignedLongLong(f->size == 4 ? n.u32 : n.u64);
}

/** Returns make(**fields). */
PyObject *record_make(const record *type, const void *value, PyObject *make)
{
    PyObject *fields = PyDict_New(), *none, *made;

    for (const field *f = type->fields; fields && f < type->fields + type->count; f++) {
        PyObject *item = value_of(f, (const char *)value + f->offset);

        if (!item || PyDict_SetItemString(fields, f->name, item) < 0)
            Py_CLEAR(fields);
        Py_XDECREF(item);
    }
    none = fields ? PyTuple_New(0) : NULL;
    made = none ? PyObject_Call(make, none, fields) : NULL;
    Py_XDECREF(none);
    Py_XDECREF(fields);
    return made;
}

/** Like call_finish(), and returns the report. An exception gets it as its attribute `report`. The
 *  exception of a callback takes precedence. */
PyObject *record_finish(call *c, int err, const record *type, const void *value, PyObject *make)
{
    PyObject *error = NULL;

    call_relock(c);
    if (err && !PyErr_Occurred())
        error = error_of(err, kv_error_detail());
    call_leave(c);
    if (PyErr_Occurred())
        return NULL;
    return error ? raise_with(error, "report", record_make(type, value, make))
                 : record_make(type, value, make);
}

/** Returns the list of a call that fills an array and counts its elements, like kv_members(). */
PyObject *record_list(PyObject *self, const record *type, PyObject *make, list_fn *list, void *user)
{
    size_t capacity = 0, count = LIST_GUESS;
    char *items = NULL;
    PyObject *made = NULL;
    bool good = true;
    call c;

    while (good && count > capacity) {
        free(items);
        capacity = count;
        items = calloc(capacity, type->size);
        if (!items)
            return PyErr_NoMemory();
        for (size_t i = 0; i < capacity; i++)
            memcpy(items + i * type->size, &type->size, sizeof type->size);
        good = call_start(&c, self) && call_finish(&c, list(c.object, user, items, &count));
    }
    if (good)
        made = PyList_New(0);
    for (size_t i = 0; made && i < count; i++) {
        PyObject *item = record_make(type, items + i * type->size, make);

        if (!item || PyList_Append(made, item) < 0)
            Py_CLEAR(made);
        Py_XDECREF(item);
    }
    free(items);
    return made;
}
