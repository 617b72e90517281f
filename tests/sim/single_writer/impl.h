/*
 * The parts of a program (program.h). An operation draws a call, describes the map's answer in a
 * kvt_call, changes the map, and makes the call. After the first wrong answer nothing is judged.
 */
#ifndef KVT_SIM_PROGRAM_IMPL_H
#define KVT_SIM_PROGRAM_IMPL_H

#include "sim/engine/history.h"
#include "sim/single_writer/table.h"
#include "system/base/check.h"
#include "system/os/event.h"

/* Each group of keys shares a prefix. That is a hash tag, except in the first group. */
#define KVT_GROUPS      4u
#define KVT_GROUP_KEYS  8u
#define KVT_KEYS        (KVT_GROUPS * KVT_GROUP_KEYS)
#define KVT_KEYSPACES   2u
#define KVT_SLOTS       (KVT_KEYSPACES * KVT_KEYS) /* a slot is a key in a keyspace */
#define KVT_PENDING_MAX 48u
#define KVT_CURSORS     3u
#define KVT_SNAPSHOTS   2u
#define KVT_VALUE_MAX   60000u
#define KVT_DAY_MS      INT64_C(86400000)
#define KVT_TRACED      40u /* calls that a failure prints */
#define KVT_LINE_MAX    160u

#define KVT_COUNT(array) (sizeof(array) / sizeof *(array))

/** A range of one keyspace, and its slots: low <= slot < high. */
typedef struct kvt_span {
    kv_range range;
    unsigned space;
    size_t low, high;
    bool wide;    /* its prefix has no hash tag */
    bool bounded; /* it has `from` or `to` */
} kvt_span;

/** An iterator, and its position after the moves that were judged. */
typedef struct kvt_cursor {
    kv_iter *it; /* NULL: none */
    unsigned number;
    kvt_span span;
    uint64_t state; /* the oldest state that it may show */
    bool on_snapshot, unordered;
    bool failed;              /* a fault has ended one of its calls, so its position is unknown */
    bool in_copy;             /* it reads a standalone copy of the store */
    bool moved, reverse;      /* since it was last positioned; the direction of that move */
    size_t next, previous;    /* it goes on with the slots >= next, or < previous */
    bool returned[KVT_SLOTS]; /* if it is unordered: the slots that it has passed */
} kvt_cursor;

typedef struct kvt_snapshot {
    kv_snap *snap; /* NULL: none */
    uint64_t state;
} kvt_snapshot;

typedef struct kvt_transaction {
    kv_txn *txn; /* NULL: none */
    bool has_read;
    bool failed;    /* a fault has ended one of its calls */
    uint64_t state; /* at its first read */
    bool read[KVT_SLOTS], written[KVT_SLOTS];
    kvt_version writes[KVT_SLOTS];
} kvt_transaction;

/** What a call asks to write to one slot. */
typedef struct kvt_write {
    bool is_asked;
    uint8_t call; /* KV_REQUEST_… of a call on one key */
    uint8_t condition;
    bool has_context;
    int64_t delta;
    kvt_version version; /* of an addition or a touch: only its expiry */
} kvt_write;

/** The versions that a slot may have after a write has failed. */
typedef struct kvt_candidates {
    kvt_version *at; /* owned */
    size_t count;    /* 0: no write has had the slot since then */
} kvt_candidates;

/** A watch of the first keyspace, and the copy that its events have made. */
typedef struct kvt_follower {
    kv_watch *watch;           /* NULL: none */
    kv_value values[KVT_KEYS]; /* owned; data NULL: none */
    uint64_t state;            /* the oldest one that its last round may have shown */
    bool is_current, may_fail;
} kvt_follower;

/** A copy of what a call has returned. */
typedef struct kvt_answer {
    int err;
    char detail[256];
    uint32_t flags, count;
    kv_entry *entries; /* the values of a call on one key have no keys */
    kv_slice context;
    int64_t sum;
} kvt_answer;

typedef struct kvt_call {
    uint64_t number; /* 0: this one is free */
    char text[KVT_LINE_MAX];
    const void *object; /* the iterator, snapshot or transaction that it uses, or NULL */
    /* The answer of the map. */
    int expected;
    size_t slot;
    bool shows;       /* it returns `version` */
    bool shows_key;   /* as an entry, with the key of `slot` */
    bool has_context; /* it returns a context for `slot` in `state` */
    kvt_version version;
    int64_t sum;
    uint64_t state;     /* directly after the call */
    kvt_cursor *cursor; /* the position of this iterator decides instead */
    /* For calls that a fault may end (failures.c). */
    bool is_write, is_load; /* outside of the transaction; it is not atomic */
    bool in_txn, at_snapshot;
    bool reads_latest; /* it is a get without these two */
    kvt_write writes[KVT_SLOTS];
    /* For the limit of results (results.c). */
    bool on_key, only_reads; /* it has only the key of `slot`; it writes nothing */
    bool returns_current;    /* it is a get, or a write that fails and returns the current value */
    bool is_followed;        /* a blocking call has had to wait for it */
    size_t delivered_before; /* kvt_program.delivered at the first such call */
    size_t different_before; /* and kvt_program.different */
    bool may_be_refused;     /* set by the callback */
    struct kvt_program *program;
    /* Written by the callback. */
    kvt_answer answer;
    bool ended;
    kvi_os_event event;
} kvt_call;

/** The context of the last answer for a slot that the program has awaited. */
typedef struct kvt_known {
    kv_slice context; /* owned; empty: none */
    uint64_t state;
} kvt_known;

typedef struct kvt_program {
    const kvt_stage *stage;
    uint64_t seed;
    kvt_rng rng;
    int codes[KVT_ROWS];
    kv *spaces[KVT_KEYSPACES];
    kvt_history h;
    /* Habits, which change a few times in a run. */
    uint64_t left_out;       /* bits of operations */
    unsigned pending_max;    /* of requests that are not awaited */
    unsigned blocking_share; /* in percent of the calls that have both forms */
    unsigned large_share;    /* in percent of the values */
    size_t recent[4];        /* slots of the last calls */
    kvt_call calls[KVT_PENDING_MAX + 1];
    uint64_t made, values; /* numbers of calls, and of values that were drawn */
    size_t delivered;      /* the memory that the results of all callbacks so far may have taken */
    size_t different;      /* the same, without repetitions of a value */
    struct {
        uint64_t made, write; /* `made` at the last callback with a value, and its version */
    } shown[KVT_SLOTS];
    kvt_known known[KVT_SLOTS];
    kvt_cursor cursors[KVT_CURSORS];
    kvt_snapshot snapshots[KVT_SNAPSHOTS];
    kvt_transaction txn;
    bool in_txn; /* the current operation is one of the transaction */
    kvt_follower follower;
    /* Under faults (failures.c). */
    bool calm;
    bool in_doubt;          /* a write has failed, so the map is true only up to `sure_state` */
    uint64_t sure_state;    /* after the last write that was judged before that */
    uint64_t settled_state; /* the first true one after the last doubt */
    kvt_candidates candidates[KVT_SLOTS];
    uint8_t *dump; /* the last one, of `dump_state`; NULL: none */
    size_t dump_len, dump_read;
    uint64_t dump_state;
    uint8_t value[KVT_VALUE_MAX];
    char trace[KVT_TRACED][KVT_LINE_MAX];
    bool logs, failed;
} kvt_program;

static inline size_t kvt_draw(kvt_program *p, size_t n)
{
    return (size_t)kvt_rng_below(&p->rng, n);
}

static inline bool kvt_one_in(kvt_program *p, size_t n)
{
    return kvt_draw(p, n) == 0;
}

/** Returns whether the store partitions its keys by their hashes. */
static inline bool kvt_is_hashed(const kvt_program *p)
{
    return p->stage->kind != KVT_STANDALONE && p->stage->kind != KVT_SERIALIZABLE;
}

static inline kv *kvt_space_of(const kvt_program *p, size_t slot)
{
    return p->spaces[slot / KVT_KEYS];
}

static inline kv_slice kvt_key_of(const kvt_program *p, size_t slot)
{
    return p->h.keys[slot % KVT_KEYS];
}

/** Returns the value of a slot in a state of the map, or NULL. */
static inline const kvt_version *kvt_map_get(const kvt_program *p, size_t slot, uint64_t state)
{
    return kvt_history_get(&p->h, (unsigned)(slot / KVT_KEYS), slot % KVT_KEYS, state, 0);
}

/** Returns whether a slot has the same version in this state as now, or none in both. */
static inline bool kvt_map_is_unchanged(const kvt_program *p, size_t slot, uint64_t state)
{
    return kvt_map_get(p, slot, state) == kvt_map_get(p, slot, p->h.writes);
}

/* --- draw.c ---------------------------------------------------------------------------- */

void kvt_program_init_keys(kvt_program *p);
/** Draws a slot, often that of a recent call. */
size_t kvt_draw_slot(kvt_program *p);
/** Draws a range, mostly around such a slot. It borrows the keys of the map. */
kvt_span kvt_draw_span(kvt_program *p, bool wide);
/** Draws op->ttl_ms, and returns the earliest expiry that it can cause. */
int64_t kvt_draw_expiry(kvt_program *p, kv_op *op);
/** Draws a value and its op->ttl_ms. *bytes is valid until the next call. */
kvt_version kvt_draw_value(kvt_program *p, size_t slot, bool may_be_large, kv_op *op,
                           kv_slice *bytes);
/** Draws whether a call blocks. */
bool kvt_draw_blocking(kvt_program *p);

/* --- calls.c --------------------------------------------------------------------------- */

void kvt_program_fail(kvt_program *p, const kvt_call *c, const char *format, ...) KVI_PRINTF(3, 4);
/** Begins a call that must return `expected`. End it with one of the next three functions. */
kvt_call *kvt_call_begin(kvt_program *p, int expected, const char *format, ...) KVI_PRINTF(3, 4);
/** Judges a blocking call. r may be NULL. Returns whether err is KV_OK. */
bool kvt_call_end(kvt_program *p, kvt_call *c, int err, const kv_result *r);
/** Judges a blocking move of an iterator. */
void kvt_call_end_move(kvt_program *p, kvt_call *c, int err, const kv_entry *e);
/** Submits the call. It is judged when it is awaited. */
void kvt_call_submit(kvt_program *p, kvt_call *c, kv *db, const kv_request *q);
/** Expects the answer of a get that finds v, which may be NULL. */
void kvt_call_expect_value(kvt_call *c, size_t slot, const kvt_version *v);
/** Awaits the requests that use an object; NULL: all requests. */
void kvt_program_await(kvt_program *p, const void *object);
/** Returns whether a value is that of version v of the slot. */
bool kvt_program_is_value(const kv_value *value, const kvt_version *v, size_t slot);

/** Makes a blocking call that returns only a code, and returns whether that is KV_OK. */
#define KVT_CALL(p, expected, call, ...) \
    (kvt_call_begin((p), (expected), __VA_ARGS__), kvt_program_end_last((p), (call)))
bool kvt_program_end_last(kvt_program *p, int err);

/* --- results.c ------------------------------------------------------------------------- */

/** Notes which requests a blocking call has had to wait for. */
void kvt_results_note_blocking(kvt_program *p, const kvt_call *c);
/** Counts the answer of a request in its callback, and sets c->may_be_refused. */
void kvt_results_note_delivered(kvt_program *p, kvt_call *c);

/* --- failures.c ------------------------------------------------------------------------ */

/** Judges a call that a fault has ended, or whose answer the map cannot know. Returns false for any
 *  other. All earlier calls have been judged. */
bool kvt_failures_judge(kvt_program *p, const kvt_call *c);
/** Between operations: makes the map true again if a write has failed, and calls `disturb`. */
void kvt_failures_step(kvt_program *p, bool ends);

/* --- watch.c --------------------------------------------------------------------------- */

/** Opens the watch, takes some of its events, or closes it. */
void kvt_program_watch(kvt_program *p);
/** Requires that the watch catches up, if there is one, and closes it. */
void kvt_program_end_watch(kvt_program *p);

/* --- keys.c ---------------------------------------------------------------------------- */

/** Returns the code of a write that finds `old`, ignoring its context. Completes its version. */
int kvt_write_decide(kvt_write *w, size_t slot, const kvt_version *old);

/** Makes a call on one key, in the transaction or outside of it. */
void kvt_program_key_call(kvt_program *p, uint8_t call, bool in_txn);
void kvt_program_get_many(kvt_program *p, bool in_txn);

/* --- groups.c -------------------------------------------------------------------------- */

void kvt_program_batch(kvt_program *p);
void kvt_program_delete_range(kvt_program *p);
/** Awaits the requests of the transaction, and frees it without a commit. */
void kvt_program_drop_transaction(kvt_program *p);
/** Begins, continues or ends the transaction. */
void kvt_program_transact(kvt_program *p);
/** Returns the value that the transaction reads, or NULL, and records the read. */
const kvt_version *kvt_transaction_read(kvt_program *p, size_t slot);

/* --- iterators.c ----------------------------------------------------------------------- */

/** Opens, moves, positions or closes one of the iterators. */
void kvt_program_iterate(kvt_program *p);
/** Closes the iterators and frees the snapshots of this state and of later ones. No request may be
 *  pending. */
void kvt_program_release_readers(kvt_program *p, uint64_t from_state);
/** Takes or frees a snapshot. */
void kvt_program_snapshot(kvt_program *p);
/** Returns a snapshot that the program holds, or NULL. */
const kvt_snapshot *kvt_draw_snapshot(kvt_program *p);
/** Judges the entries that a move or a page has returned, and advances c->cursor. */
void kvt_cursor_judge(kvt_program *p, const kvt_call *c);
/** Compares a keyspace of the store, or of a copy, with the map. */
void kvt_program_scan(kvt_program *p, kv *db, unsigned space);

/* --- maintenance.c --------------------------------------------------------------------- */

/** Opens the keyspace that is not the default one. */
int kvt_program_open_space(kv *db, const kv_policy *policy, kv **out);
void kvt_program_maintain(kvt_program *p);
void kvt_program_forget_dump(kvt_program *p);
/** Makes a checkpoint or a dump and compares it with the map, or loads the last dump. */
void kvt_program_copy(kvt_program *p);

#endif
