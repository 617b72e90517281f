/*
 * C11, the fault matrix: with default options, available keyspaces give the right answers while up
 * to two primaries of a key have a fault, and while they recover. It sees only kv.h and kv_sim.h.
 *
 * Terms:
 *   cell     the cluster, faults and load that one seed draws (cell.c)
 *   group    C11_KEYS keys with one prefix, which have one writer or several
 *   plain    a write without a context, in a keyspace with siblings
 *   blind    a delete or range delete without a context, which reads first
 *   finding  a violation of one of the rules in `enum c11_rule`
 *
 * 1. All keys have one hash tag, and so the same primaries. One of them never has a fault.
 * 2. A writer waits for each answer. A value is the index of its write in c11_run.writes.
 * 3. The load only records (writers.c, readers.c). The oracle judges the records at the end, when
 *    the outcome of every write is known (oracle.c).
 * 4. All that the oracle excuses is in excuses.c.
 * 5. Times are virtual, and count from the start of the load.
 */
#ifndef KVT_SIM_MATRIX_H
#define KVT_SIM_MATRIX_H

#include <kv_sim.h>

#include "support/rng.h"

#define C11_MS    (UINT64_C(1000) * 1000)
#define C11_S     (1000 * C11_MS)
#define C11_NEVER UINT64_MAX
#define C11_TAG   "{tag}"

enum {
    C11_PRIMARIES = 3,
    C11_W = 2,
    C11_NODES_MAX = 6,
    C11_MACHINES = C11_NODES_MAX + 1, /* the client follows the nodes */
    C11_FAULTS_MAX = 2,
    C11_KEYS = 4,
    C11_ALL_KEYS = (1 << C11_KEYS) - 1,
    C11_KEY_MAX = 16,
    C11_SOLE_GROUPS = 9,
    C11_SHARED_GROUPS = 3,
    C11_GROUPS = C11_SOLE_GROUPS + C11_SHARED_GROUPS,
    C11_SHARERS = 3, /* writers of a shared group */
    C11_WRITERS = C11_SOLE_GROUPS + C11_SHARED_GROUPS * C11_SHARERS,
    C11_READERS = 128,
    C11_VALUES_MAX = 64, /* the library's limit of siblings */
    C11_WRITES_MAX = 1 << 13,
    C11_READS_MAX = 1 << 15,
};

/* --- the cell --------------------------------------------------------------------------------- */

enum c11_fault_kind {
    C11_STOPPED,
    C11_CRASHED,
    C11_FROZEN,
    C11_CUT_OFF,
    C11_RESTARTED, /* misses writes, and returns when the other fault is in effect */
    C11_FULL,
    C11_FAILED,
    C11_HANGING,
    C11_SLOW,
    C11_FAULT_KINDS
};

/* A place is a position in the keys' preference list, or one of these. */
enum { C11_AT_CLIENT = C11_NODES_MAX, C11_MOVING };

enum c11_style {
    C11_PLAIN,       /* puts, deletes, batches and range deletes */
    C11_CONTEXT,     /* puts and deletes with the context of a get */
    C11_LWW,         /* like C11_PLAIN, with last write wins */
    C11_PLAIN_PUTS,  /* only puts */
    C11_LWW_BATCHES, /* only batches that put all keys */
    C11_STYLES
};

typedef struct c11_fault {
    enum c11_fault_kind kind;
    unsigned place;
    uint64_t begin_ns, end_ns; /* as planned */
} c11_fault;

typedef struct c11_cell {
    uint64_t seed;
    unsigned nodes, fault_count;
    c11_fault faults[C11_FAULTS_MAX];
    uint64_t pause_ns, resume_ns, end_ns; /* of the load */
    enum c11_style styles[C11_GROUPS];
    unsigned homes[C11_WRITERS]; /* places */
} c11_cell;

/** Draws the cell of a seed. */
void c11_cell_draw(c11_cell *cell, uint64_t seed, kvt_rng *rng);

/** Prints a cell to stderr. */
void c11_cell_print(const c11_cell *cell);

/** Returns the name of a style or of a kind of fault. */
const char *c11_style_name(enum c11_style style);
const char *c11_fault_name(enum c11_fault_kind kind);

/* --- records ---------------------------------------------------------------------------------- */

/* A request, from its submission to its callback. */
typedef struct c11_call {
    unsigned group, machine;
    uint64_t begun_ns, ended_ns;
    int err;
    bool abandoned; /* its store was closed or crashed meanwhile */
} c11_call;

typedef struct c11_write {
    c11_call call;         /* with a context, it begins with the get */
    uint8_t puts, deletes; /* sets of keys */
    bool batch, range;
    bool in_context; /* a write was given the context of a get that returned this one */
    bool reported;   /* as a false sibling */
    char detail[160];
} c11_write;

enum c11_source { C11_GET, C11_ITERATOR, C11_EVENT, C11_REFUSAL, C11_LAST_GET, C11_LAST_EVENT };

typedef struct c11_values {
    uint16_t count, writes[C11_VALUES_MAX];
} c11_values;

/* The values of one key that a request has returned. An event begins at the previous one. */
typedef struct c11_read {
    c11_call call; /* err is KV_OK also without a value, and with siblings */
    enum c11_source source;
    unsigned key;
    c11_values values;
    const struct c11_read *previous; /* C11_EVENT: the watch's last event of the key, or NULL */
} c11_read;

/* --- the run ---------------------------------------------------------------------------------- */

enum c11_rule {
    C11_STALE,    /* a get or an iterator lacks a write that was acknowledged before it began */
    C11_WATCH,    /* a watch goes back behind an acknowledged value, or ends without the last */
    C11_SIBLINGS, /* a write remains beside one that had to replace it */
    C11_RACE,     /* overlapping plain puts have become siblings */
    C11_LOST,     /* an acknowledged write is missing in the end */
    C11_PHANTOM,  /* a read returns a value of a refused write, or of another key */
    C11_MIXED,    /* of two last-write-wins batches, each has won a key that both have written */
    C11_REFUSED,  /* a write fails while its origin is connected to w healthy nodes */
    C11_UNREAD,   /* a read fails in that situation */
    C11_RULES
};

typedef struct c11_tally {
    uint64_t judged[C11_RULES], excused[C11_RULES], found[C11_RULES];
} c11_tally;

typedef struct c11_run c11_run;

typedef struct c11_writer {
    c11_run *run;
    unsigned group, home, key;
    c11_call call;
    c11_write *write;
    uint64_t due_ns; /* C11_NEVER while it waits for an answer */
} c11_writer;

typedef struct c11_reader {
    c11_run *run; /* NULL: unused */
    c11_call call;
    unsigned key;
    kv_iter *iter;
    c11_values found[C11_KEYS];
} c11_reader;

typedef struct c11_watcher {
    c11_run *run;
    unsigned group, machine;
    kv_watch *watch;
    const c11_read *last[C11_KEYS];
} c11_watcher;

/* The times at which a fault really began, and at which its repair was complete, or C11_NEVER. */
typedef struct c11_span {
    uint64_t from_ns, until_ns;
} c11_span;

struct c11_run {
    c11_cell cell;
    kvt_rng rng;
    kv_sim *sim;
    uint64_t start_ns; /* of the load, by kv_sim_now() */
    kv *db[C11_MACHINES], *lww[C11_MACHINES];
    unsigned machine_at[C11_AT_CLIENT + 1]; /* by place */
    c11_span spans[C11_FAULTS_MAX];
    unsigned fillers; /* acknowledged puts that fill disks */
    bool is_filling;  /* such a put is in flight */

    c11_writer writers[C11_WRITERS];
    c11_reader readers[C11_READERS];
    c11_watcher watchers[C11_MACHINES];
    bool has_siblings[C11_GROUPS]; /* the next plain put of the group needs KV_OVERWRITE */

    unsigned write_count, read_count;
    c11_write writes[C11_WRITES_MAX];
    c11_read reads[C11_READS_MAX];
    c11_tally tally;
};

static inline uint64_t c11_now(const c11_run *r)
{
    return kv_sim_now(r->sim) - r->start_ns;
}

static inline unsigned c11_draw(kvt_rng *rng, unsigned below)
{
    return (unsigned)kvt_rng_below(rng, below);
}

static inline bool c11_is_lww(enum c11_style style)
{
    return style == C11_LWW || style == C11_LWW_BATCHES;
}

/* --- cluster.c -------------------------------------------------------------------------------- */

/** Forms the cluster of the cell, and lets it run until no node counts as recently started. */
void c11_form(c11_run *r);

/** Begins, continues and repairs the faults that are due. */
void c11_step_faults(c11_run *r);

/** Closes all stores, and frees the simulation. */
void c11_dissolve(c11_run *r);

/** Returns whether a machine has an open store, and is not frozen. */
bool c11_is_running(const c11_run *r, unsigned machine);

/** Draws a machine that is running. */
unsigned c11_draw_machine(c11_run *r);

/** Returns the keyspace of a call's group at its machine. NULL: the store is closed. */
kv *c11_space(const c11_run *r, const c11_call *call);

/** Writes a key of a group to out. With key C11_KEYS, writes the group's prefix. */
kv_slice c11_key(unsigned group, unsigned key, char out[C11_KEY_MAX]);

/** Returns a call that begins now, and records the end of one. */
c11_call c11_begin(const c11_run *r, unsigned group, unsigned machine);
void c11_end(const c11_run *r, c11_call *call, int err);

/* --- writers.c, readers.c --------------------------------------------------------------------- */

/** Sets up the writers of the cell. */
void c11_writers_init(c11_run *r);

/** Starts the writes that are due. */
void c11_step_writers(c11_run *r);

/** Starts a get or an iterator at some machine. */
void c11_start_read(c11_run *r);

/** Records the answer to a call that has ended. result may be NULL after an error. */
c11_read *c11_record(c11_run *r, const c11_call *call, enum c11_source source, unsigned key,
                     const kv_result *result);

/** Opens the watch of a machine. */
void c11_watch_open(c11_run *r, unsigned machine);

/** Closes the watch and the iterators of a machine. */
void c11_readers_close(c11_run *r, unsigned machine);

/** Records the final state of each key, from all its replicas and from the watches. */
void c11_read_last(c11_run *r);

/* --- oracle.c, excuses.c ---------------------------------------------------------------------- */

/** Judges all records, counts in r->tally, and prints the cell and its first findings. */
void c11_judge(c11_run *r);

/** Returns the name of a rule. */
const char *c11_rule_name(enum c11_rule rule);

/** Returns whether a write has failed, but may have taken effect. */
bool c11_is_uncertain(const c11_write *w);

/** Returns whether a call may miss writes that were acknowledged before it began. */
bool c11_may_miss(const c11_run *r, const c11_call *call);

/** Returns whether two overlapping plain puts may become siblings. */
bool c11_may_race(const c11_run *r, const c11_write *a, const c11_write *b);

/** Returns whether a call may fail with its error. reads: it is a read, or a blind delete. */
bool c11_may_fail(const c11_run *r, const c11_call *call, bool reads);

#endif
