/*
 * The transactions of a twin. They stay open while any other operations run.
 *
 * The model knows, for each key of each keyspace, what a transaction has written and which version
 * it has read. An iterator reads all keys that it passes, with or without a value. A commit must
 * fail if one of these versions has changed, and only then.
 */
#ifndef KVT_SIM_TWIN_TXN_H
#define KVT_SIM_TWIN_TXN_H

#include "api/txn_state.h"
#include "sim/engine/model/impl.h"

/** What a transaction has done with one key. */
typedef struct kvt_touch {
    uint64_t read_in, written_in; /* kvt_txn.number, if it has done that */
    uint64_t seen;                /* the write whose value it has read; 0: there was none */
    kvt_version own;
} kvt_touch;

typedef struct kvt_txn {
    kv_txn *txn;     /* NULL: none */
    uint64_t number; /* of its uses */
    bool failed;     /* the commit of its last use has failed */
    bool deletes_ranges;
    bool has_state;
    uint64_t state;
    int64_t now_ms; /* when it took its state */
    unsigned space; /* most of its keys lie in this keyspace, from `home` on */
    size_t home;
    kvt_touch *touches;   /* by slot */
    size_t *read, *wrote; /* slots */
    size_t read_count, wrote_count;
    kvt_walk walk;
} kvt_txn;

/** A large transaction is committed, so that none reaches its limit. The unit tests try that. */
static inline bool kvt_txn_is_large(const kvt_txn *t)
{
    const kvi_key_pool *p = &t->txn->pool;

    return p->counted > p->limit / 4 || p->taken > p->group->each / 3 ||
           p->group->used > p->group->limit / 2;
}

/* --- txn_read.c ------------------------------------------------------------------------ */

/** Returns the version that the transaction sees now, or NULL, and notes the read. */
const kvt_version *kvt_txn_read(kvt_twin *m, kvt_txn *t, size_t slot);
/** Returns whether a commit must fail now. */
bool kvt_txn_conflicts(const kvt_twin *m, const kvt_txn *t);
size_t kvt_txn_draw_slot(kvt_twin *m, const kvt_txn *t);
/** Draws a range of its keyspace, mostly near its keys. */
void kvt_txn_draw_range(kvt_twin *m, const kvt_txn *t, kv_range *range);

bool kvt_txn_get(kvt_twin *m, kvt_txn *t);
bool kvt_txn_get_many(kvt_twin *m, kvt_txn *t);
/** Opens, renews, positions or moves its iterator. */
bool kvt_txn_walk(kvt_twin *m, kvt_txn *t);
/** Checks that the last entry of its iterator is still valid, and ends that loan. */
bool kvt_txn_end_loan(kvt_twin *m, kvt_txn *t);

#endif
