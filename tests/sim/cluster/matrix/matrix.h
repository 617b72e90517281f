/*
 * The fault matrix: with default options, available keyspaces give the right answers while up
 * to two primaries of a key have a fault, and while they recover. It sees only kv.h and the
 * simulator.
 *
 * Terms:
 *   cell     the cluster, faults and load that one seed draws (cell.c)
 *   group    MATRIX_KEYS keys with one prefix, which have one writer or several
 *   plain    a write without a context, in a keyspace with siblings
 *   blind    a delete or range delete without a context, which reads first
 *   finding  a violation of one of the rules in `enum matrix_rule`
 *
 * 1. All keys have one hash tag, and so the same primaries. One of them never has a fault.
 * 2. A writer waits for each answer. A value is the index of its write in matrix_run.writes.
 * 3. The load only records (writers.c, readers.c). The oracle judges the records at the end, when
 *    the outcome of every write is known (oracle.c).
 * 4. All that the oracle excuses is in excuses.c.
 * 5. Times are virtual, and count from the start of the load.
 */
#ifndef KVT_SIM_MATRIX_H
#define KVT_SIM_MATRIX_H

#include <kv_sim.h>

#include "support/rng.h"

#define MATRIX_MS    (UINT64_C(1000) * 1000)
#define MATRIX_S     (1000 * MATRIX_MS)
#define MATRIX_NEVER UINT64_MAX
#define MATRIX_TAG   "{tag}"

enum {
    MATRIX_PRIMARIES = 3,
    MATRIX_W = 2,
    MATRIX_NODES_MAX = 6,
    MATRIX_MACHINES = MATRIX_NODES_MAX + 1, /* the client follows the nodes */
    MATRIX_FAULTS_MAX = 2,
    MATRIX_KEYS = 4,
    MATRIX_ALL_KEYS = (1 << MATRIX_KEYS) - 1,
    MATRIX_KEY_MAX = 16,
    MATRIX_SOLE_GROUPS = 9,
    MATRIX_SHARED_GROUPS = 3,
    MATRIX_GROUPS = MATRIX_SOLE_GROUPS + MATRIX_SHARED_GROUPS,
    MATRIX_SHARERS = 3, /* writers of a shared group */
    MATRIX_WRITERS = MATRIX_SOLE_GROUPS + MATRIX_SHARED_GROUPS * MATRIX_SHARERS,
    MATRIX_READERS = 128,
    MATRIX_VALUES_MAX = 64, /* the library's limit of siblings */
    MATRIX_WRITES_MAX = 1 << 13,
    MATRIX_READS_MAX = 1 << 15,
};

/* --- the cell --------------------------------------------------------------------------------- */

enum matrix_fault_kind {
    MATRIX_STOPPED,
    MATRIX_CRASHED,
    MATRIX_FROZEN,
    MATRIX_CUT_OFF,
    MATRIX_RESTARTED, /* misses writes, and returns when the other fault is in effect */
    MATRIX_FULL,
    MATRIX_FAILED,
    MATRIX_HANGING,
    MATRIX_SLOW,
    MATRIX_FAULT_KINDS
};

/* A place is a position in the keys' preference list, or one of these. */
enum { MATRIX_AT_CLIENT = MATRIX_NODES_MAX, MATRIX_MOVING };

enum matrix_style {
    MATRIX_PLAIN,       /* puts, deletes, batches and range deletes */
    MATRIX_CONTEXT,     /* puts and deletes with the context of a get */
    MATRIX_LWW,         /* like MATRIX_PLAIN, with last write wins */
    MATRIX_PLAIN_PUTS,  /* only puts */
    MATRIX_LWW_BATCHES, /* only batches that put all keys */
    MATRIX_STYLES
};

typedef struct matrix_fault {
    enum matrix_fault_kind kind;
    unsigned place;
    uint64_t begin_ns, end_ns; /* as planned */
} matrix_fault;

typedef struct matrix_cell {
    uint64_t seed;
    unsigned nodes, fault_count;
    matrix_fault faults[MATRIX_FAULTS_MAX];
    bool only_syncs_fail;                 /* on a disk of MATRIX_FAILED, which can then be read */
    uint64_t pause_ns, resume_ns, end_ns; /* of the load */
    enum matrix_style styles[MATRIX_GROUPS];
    unsigned homes[MATRIX_WRITERS]; /* places */
} matrix_cell;

/** Draws the cell of a seed. */
void matrix_cell_draw(matrix_cell *cell, uint64_t seed, kvt_rng *rng);

/** Prints a cell to stderr. */
void matrix_cell_print(const matrix_cell *cell);

/** Returns the name of a style or of a kind of fault. */
const char *matrix_style_name(enum matrix_style style);
const char *matrix_fault_name(enum matrix_fault_kind kind);

/* --- records ---------------------------------------------------------------------------------- */

/* A request, from its submission to its callback. */
typedef struct matrix_call {
    unsigned group, machine;
    uint64_t begun_ns, ended_ns;
    int err;
    bool abandoned; /* its store was closed or crashed meanwhile */
} matrix_call;

typedef struct matrix_write {
    matrix_call call;      /* with a context, it begins with the get */
    uint8_t puts, deletes; /* sets of keys */
    bool batch, range;
    bool in_context; /* a write was given the context of a get that returned this one */
    bool reported;   /* as a false sibling */
    char detail[160];
} matrix_write;

enum matrix_source {
    MATRIX_GET,
    MATRIX_ITERATOR,
    MATRIX_EVENT,
    MATRIX_REFUSAL,
    MATRIX_LAST_GET,
    MATRIX_LAST_EVENT
};

typedef struct matrix_values {
    uint16_t count, writes[MATRIX_VALUES_MAX];
} matrix_values;

/* The values of one key that a request has returned. An event begins at the previous one. */
typedef struct matrix_read {
    matrix_call call; /* err is KV_OK also without a value, and with siblings */
    enum matrix_source source;
    unsigned key;
    matrix_values values;
    /* MATRIX_EVENT: the watch's last event of the key, or NULL */
    const struct matrix_read *previous;
} matrix_read;

/* --- the run ---------------------------------------------------------------------------------- */

enum matrix_rule {
    MATRIX_STALE,    /* a get or an iterator lacks a write that was acknowledged before it began */
    MATRIX_WATCH,    /* a watch goes back behind an acknowledged value, or ends without the last */
    MATRIX_SIBLINGS, /* a write remains beside one that had to replace it */
    MATRIX_RACE,     /* overlapping plain puts have become siblings */
    MATRIX_LOST,     /* an acknowledged write is missing in the end */
    MATRIX_PHANTOM,  /* a read returns a value of a refused write, or of another key */
    MATRIX_MIXED,    /* of two last-write-wins batches, each has won a key that both have written */
    MATRIX_REFUSED,  /* a write fails while its origin is connected to w healthy nodes */
    MATRIX_UNREAD,   /* a read fails in that situation */
    MATRIX_RULES
};

typedef struct matrix_tally {
    uint64_t judged[MATRIX_RULES], excused[MATRIX_RULES], found[MATRIX_RULES];
} matrix_tally;

typedef struct matrix_run matrix_run;

typedef struct matrix_writer {
    matrix_run *run;
    unsigned group, home, key;
    matrix_call call;
    matrix_write *write;
    uint64_t due_ns; /* MATRIX_NEVER while it waits for an answer */
} matrix_writer;

typedef struct matrix_reader {
    matrix_run *run; /* NULL: unused */
    matrix_call call;
    unsigned key;
    kv_iter *iter;
    matrix_values found[MATRIX_KEYS];
} matrix_reader;

typedef struct matrix_watcher {
    matrix_run *run;
    unsigned group, machine;
    kv_watch *watch;
    uint64_t asked_ns; /* for the next event */
    const matrix_read *last[MATRIX_KEYS];
} matrix_watcher;

/* The times at which a fault really began, and at which its repair was complete, or
 * MATRIX_NEVER. */
typedef struct matrix_span {
    uint64_t from_ns, until_ns;
} matrix_span;

struct matrix_run {
    matrix_cell cell;
    kvt_rng rng;
    kv_sim *sim;
    uint64_t start_ns; /* of the load, by kv_sim_now() */
    kv *db[MATRIX_MACHINES], *lww[MATRIX_MACHINES];
    unsigned machine_at[MATRIX_AT_CLIENT + 1]; /* by place */
    matrix_span spans[MATRIX_FAULTS_MAX];
    unsigned fillers; /* acknowledged puts that fill disks */
    bool is_filling;  /* such a put is in flight */

    matrix_writer writers[MATRIX_WRITERS];
    matrix_reader readers[MATRIX_READERS];
    matrix_watcher watchers[MATRIX_MACHINES];
    bool has_siblings[MATRIX_GROUPS]; /* the next plain put of the group needs KV_OVERWRITE */

    unsigned write_count, read_count;
    matrix_write writes[MATRIX_WRITES_MAX];
    matrix_read reads[MATRIX_READS_MAX];
    matrix_tally tally;
};

static inline uint64_t matrix_now(const matrix_run *r)
{
    return kv_sim_now(r->sim) - r->start_ns;
}

static inline unsigned matrix_draw(kvt_rng *rng, unsigned below)
{
    return (unsigned)kvt_rng_below(rng, below);
}

static inline bool matrix_is_lww(enum matrix_style style)
{
    return style == MATRIX_LWW || style == MATRIX_LWW_BATCHES;
}

/* --- cluster.c -------------------------------------------------------------------------------- */

/** Forms the cluster of the cell, and lets it run until no node counts as recently started. */
void matrix_form(matrix_run *r);

/** Begins, continues and repairs the faults that are due. */
void matrix_step_faults(matrix_run *r);

/** Closes all stores, and frees the simulation. */
void matrix_dissolve(matrix_run *r);

/** Returns whether a machine has an open store, and is not frozen. */
bool matrix_is_running(const matrix_run *r, unsigned machine);

/** Draws a machine that is running. */
unsigned matrix_draw_machine(matrix_run *r);

/** Returns the keyspace of a call's group at its machine. NULL: the store is closed. */
kv *matrix_space(const matrix_run *r, const matrix_call *call);

/** Writes a key of a group to out. With key MATRIX_KEYS, writes the group's prefix. */
kv_slice matrix_key(unsigned group, unsigned key, char out[MATRIX_KEY_MAX]);

/** Returns a call that begins now, and records the end of one. */
matrix_call matrix_begin(const matrix_run *r, unsigned group, unsigned machine);
void matrix_end(const matrix_run *r, matrix_call *call, int err);

/* --- writers.c, readers.c --------------------------------------------------------------------- */

/** Sets up the writers of the cell. */
void matrix_writers_init(matrix_run *r);

/** Starts the writes that are due. */
void matrix_step_writers(matrix_run *r);

/** Starts a get or an iterator at some machine. */
void matrix_start_read(matrix_run *r);

/** Records the answer to a call that has ended. result may be NULL after an error. */
matrix_read *matrix_record(matrix_run *r, const matrix_call *call, enum matrix_source source,
                           unsigned key, const kv_result *result);

/** Opens the watch of a machine. */
void matrix_watch_open(matrix_run *r, unsigned machine);

/** Closes the watch and the iterators of a machine. */
void matrix_readers_close(matrix_run *r, unsigned machine);

/** Records the final state of each key, from all its replicas and from the watches. */
void matrix_read_last(matrix_run *r);

/* --- oracle.c, excuses.c ---------------------------------------------------------------------- */

/** Judges all records, counts in r->tally, and prints the cell and its first findings. */
void matrix_judge(matrix_run *r);

/** Returns the name of a rule. */
const char *matrix_rule_name(enum matrix_rule rule);

/** Returns whether a write has failed, but may have taken effect. */
bool matrix_is_uncertain(const matrix_write *w);

/** Returns whether a call may miss writes that were acknowledged before it began. */
bool matrix_may_miss(const matrix_run *r, const matrix_call *call);

/** Returns whether two overlapping plain puts may become siblings. */
bool matrix_may_race(const matrix_run *r, const matrix_write *a, const matrix_write *b);

/* MATRIX_READS: an iterator, a watch or a blind delete. */
enum matrix_need { MATRIX_WRITES, MATRIX_READS, MATRIX_GETS };

/** Returns whether a call may fail with its error. */
bool matrix_may_fail(const matrix_run *r, const matrix_call *call, enum matrix_need need);

#endif
