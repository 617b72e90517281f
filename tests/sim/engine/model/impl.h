/*
 * The parts of a twin (model.h). Each operation returns false if a result differs from the array.
 * Operations without a size ignore their argument n.
 */
#ifndef KVT_SIM_TWIN_IMPL_H
#define KVT_SIM_TWIN_IMPL_H

#include "sim/engine/model/model.h"
#include "system/base/check.h"

/** Notes a public call, and names it: CALL(m, kv_sync)(db). */
#define CALL(m, name) (kvt_twin_note_call((m), #name), (name))

/** Makes a public call, and compares its return code. */
#define EXPECT(m, expected, name, ...) \
    kvt_twin_expect((m), #name, CALL(m, name)(__VA_ARGS__), (expected))

#define KVT_SMALL_LEN 100u /* limit of most values */

/** model.c: Returns false if the run or the session leaves out range deletes. */
bool kvt_twin_deletes_ranges(const kvt_twin *m);

/* --- check.c --------------------------------------------------------------------------- */

/** Sets why. Returns false. */
bool kvt_twin_fail(kvt_twin *m, const char *format, ...) KVI_PRINTF(2, 3);
bool kvt_twin_expect(kvt_twin *m, const char *call, int result, int expected);
void kvt_twin_note_call(kvt_twin *m, const char *name);

/** Returns the version that a reader of this life, state and time sees, or NULL. */
const kvt_version *kvt_twin_seen(const kvt_twin *m, unsigned space, kvt_life life, size_t key,
                                 uint64_t state, int64_t now_ms);
/** Returns the version that a current handle sees, or NULL. snap NULL: in the latest state. */
const kvt_version *kvt_twin_lookup(const kvt_twin *m, unsigned space, size_t key,
                                   const kvt_snap_held *snap);
/** Compares a value with version v. */
bool kvt_twin_check_value(kvt_twin *m, const char *call, const kv_value *value,
                          const kvt_version *v, size_t slot);
/** Compares the code and the result of a get with version v. r may be NULL. */
bool kvt_twin_check_answer(kvt_twin *m, const char *call, int err, const kv_result *r,
                           const kvt_version *v, size_t slot);
/** Compares all keyspaces of another store with the latest state at this time. */
bool kvt_twin_check_copy(kvt_twin *m, const char *what, kv *db, int64_t now_ms);
/** Compares all keyspaces of another store with this state at this time. */
bool kvt_twin_check_state(kvt_twin *m, const char *what, kv *db, uint64_t state, int64_t now_ms);

/** Sometimes makes one of the next allocations, or one of the next calls of the disk, fail. */
void kvt_twin_begin_risk(kvt_twin *m);
/** Ends the failures of kvt_twin_begin_risk(). Returns whether err is the result of one. */
bool kvt_twin_end_risk(kvt_twin *m, int err);

/* --- draw.c ---------------------------------------------------------------------------- */

static inline uint64_t kvt_twin_draw(kvt_twin *m, uint64_t n)
{
    return kvt_rng_below(&m->rng, n);
}

static inline bool kvt_twin_one_in(kvt_twin *m, uint64_t n)
{
    return kvt_twin_draw(m, n) == 0;
}

static inline unsigned kvt_twin_draw_space(kvt_twin *m)
{
    return (unsigned)kvt_twin_draw(m, KVT_SPACES);
}

/** Writes the distinct numbers of the sources within least and most, ascending, to out, which has
 *  space for KVT_SOURCES_NUMBERS_MAX. Returns their count. */
size_t kvt_twin_numbers(const kvt_twin *m, bool times, uint64_t least, uint64_t most,
                        uint64_t *out);
/** Returns one of these numbers, or a neighbour of it. */
uint64_t kvt_twin_draw_number(kvt_twin *m, bool times, uint64_t least, uint64_t most);
/** Draws the keys, and initializes the history with them. */
void kvt_twin_draw_keys(kvt_twin *m);
/** Draws the options, sizes and habits of a session. memory 0: also the budget. */
void kvt_twin_draw_session(kvt_twin *m, size_t memory);
/** Returns the index of a key. Some keys are drawn far more often than others. */
size_t kvt_twin_draw_key(kvt_twin *m);
/** Returns the index of a key, if possible of a short one. */
size_t kvt_twin_draw_short_key(kvt_twin *m);
uint32_t kvt_twin_draw_len(kvt_twin *m);
/** Returns a snapshot that is held, or NULL. */
const kvt_snap_held *kvt_twin_draw_snapshot(kvt_twin *m);
/** Returns an existing key, or one near it: truncated, extended or changed; sometimes an empty one.
 *  It lies in buf, which is one of m->bounds. */
kvi_slice kvt_twin_draw_bound(kvt_twin *m, uint8_t *buf);
/** Draws from, to and prefix. They lie in m->bounds. */
void kvt_twin_draw_range(kvt_twin *m, kv_range *range);
/** Finds the keys of a range: *low <= index < *high. */
void kvt_twin_keys_of(const kvt_twin *m, const kv_range *range, size_t *low, size_t *high);

/* --- session.c ------------------------------------------------------------------------- */

/** Opens a keyspace of any store. */
int kvt_twin_open_space(kvt_twin *m, kv *db, unsigned space, kv **out);
bool kvt_twin_open(kvt_twin *m);
/** Closes the iterators and frees the snapshots. */
void kvt_twin_release_readers(kvt_twin *m);
void kvt_twin_release_results(kvt_twin *m);
/** Releases everything, and closes the store or kills its process. */
bool kvt_twin_close(kvt_twin *m, bool kill);
/** Opens the closed store with a budget of n bytes; 0: any. A read-only session may come first. */
bool kvt_twin_reopen(kvt_twin *m, uint64_t n, bool killed);
/** Restarts with a budget of n bytes; 0: any. */
bool kvt_twin_restart(kvt_twin *m, uint64_t n);
/** Drops a keyspace and creates it again, n times. */
bool kvt_twin_recreate(kvt_twin *m, uint64_t n);

/* --- read.c ---------------------------------------------------------------------------- */

/** Gets the key into m->result, and compares it with the latest state. */
bool kvt_twin_check_get(kvt_twin *m, unsigned space, size_t key);
void kvt_twin_keep_context(kvt_twin *m, const kv_result *r, size_t slot, uint64_t write);
bool kvt_twin_get(kvt_twin *m, uint64_t n);
bool kvt_twin_lend(kvt_twin *m, uint64_t n);
bool kvt_twin_get_many(kvt_twin *m, uint64_t n); /* n keys */
bool kvt_twin_scan(kvt_twin *m, uint64_t n);
bool kvt_twin_snapshot(kvt_twin *m, uint64_t n);
bool kvt_twin_expire(kvt_twin *m, uint64_t n);
bool kvt_twin_pass_time(kvt_twin *m, uint64_t n); /* n nanoseconds */

/* --- write.c --------------------------------------------------------------------------- */

/** Returns the value that a write gives to a slot. It is valid until the next call. */
const uint8_t *kvt_twin_value(kvt_twin *m, uint64_t write, size_t slot, uint32_t len);
/** Returns the bytes of the array's entries, as the share of a room counts them (room.h). */
uint64_t kvt_twin_live_bytes(const kvt_twin *m);
/** Returns whether err is the answer of a store in memory that is full, or of one whose quota may
 *  be. */
bool kvt_twin_is_full(kvt_twin *m, int err);
/** Puts a value that never expires, and that differs from those of other writes. */
bool kvt_twin_put_lasting(kvt_twin *m, unsigned space, size_t key);
/** Put and delete a key of the default keyspace. */
bool kvt_twin_put_sized(kvt_twin *m, size_t key, uint32_t len, uint64_t ttl_ms);
bool kvt_twin_delete_key(kvt_twin *m, size_t key);
bool kvt_twin_put(kvt_twin *m, uint64_t n);
bool kvt_twin_put_value(kvt_twin *m, uint64_t n); /* of n bytes */
bool kvt_twin_put_key(kvt_twin *m, uint64_t n);   /* of n bytes, if there is one */
bool kvt_twin_overwrite(kvt_twin *m, uint64_t n); /* one key n times */
bool kvt_twin_delete(kvt_twin *m, uint64_t n);
bool kvt_twin_delete_row(kvt_twin *m, uint64_t n); /* n adjacent keys */
bool kvt_twin_conditional(kvt_twin *m, uint64_t n);
bool kvt_twin_delete_ranges(kvt_twin *m, uint64_t n); /* n ranges */
bool kvt_twin_batch(kvt_twin *m, uint64_t n);         /* of n puts and deletes */
bool kvt_twin_batch_bytes(kvt_twin *m, uint64_t n);   /* of n bytes */
bool kvt_twin_batch_ranges(kvt_twin *m, uint64_t n);  /* of n ranges, with puts in between */

/* --- add.c ----------------------------------------------------------------------------- */

/** Sometimes makes a few writes to a counter. */
bool kvt_twin_count(kvt_twin *m);

/* --- clock.c --------------------------------------------------------------------------- */

/** Sometimes sets the wall clock, within a session or between two. */
bool kvt_twin_set_clock(kvt_twin *m);

/* --- frozen.c -------------------------------------------------------------------------- */

/** Lets readers open frozen views from now on, and judges those that are due. */
bool kvt_twin_freeze(kvt_twin *m);
/** Judges and closes all views. None is opened until the next kvt_twin_freeze(). */
bool kvt_twin_close_views(kvt_twin *m);

/* --- ingest.c -------------------------------------------------------------------------- */

bool kvt_twin_ingest(kvt_twin *m, uint64_t n); /* n adjacent keys */

/* --- rest.c ---------------------------------------------------------------------------- */

#define KVT_LITTERS 24u

/** Releases all readers, lets the store come to rest, and checks its files and its memory. */
bool kvt_twin_rest(kvt_twin *m, uint64_t n);
/** Replaces all data by much garbage of kind n, below KVT_LITTERS, and checks the store at rest. */
bool kvt_twin_litter(kvt_twin *m, uint64_t n);

/* --- submit.c -------------------------------------------------------------------------- */

bool kvt_twin_submit(kvt_twin *m, uint64_t n); /* n requests at once */

/* --- txn.c ----------------------------------------------------------------------------- */

/** Makes a few calls of one of several transactions, which stay open afterwards. */
bool kvt_twin_transact(kvt_twin *m);
/** Frees the transactions, and closes their iterators. */
void kvt_twin_release_txns(kvt_twin *m);
/** Stops checking the entries that their iterators have lent. */
void kvt_twin_forget_txn_entries(kvt_twin *m);
/** Frees the model of the transactions, at the end of a run. */
void kvt_twin_free_txns(kvt_twin *m);
/** Returns the oldest state that a transaction reads, or the latest one. */
uint64_t kvt_twin_oldest_txn(const kvt_twin *m);
unsigned kvt_twin_txn_iterators(const kvt_twin *m);

/* --- walk.c ---------------------------------------------------------------------------- */

/** Runs one operation on an iterator: open, move, seek, renew or close. */
bool kvt_twin_walk(kvt_twin *m, uint64_t n);
/** Runs n such operations on one iterator, with nothing in between. */
bool kvt_twin_walk_on(kvt_twin *m, uint64_t n);
/** Reads n entries forwards from before a key, and back again, with one of the iterators. */
bool kvt_twin_walk_over(kvt_twin *m, unsigned space, size_t key, uint64_t n);
void kvt_twin_walk_close(kvt_twin *m, kvt_walk *w);

/* --- watch.c --------------------------------------------------------------------------- */

/** Runs one operation on a watch: open, ask for events, or close. */
bool kvt_twin_watch(kvt_twin *m);
bool kvt_twin_close_watches(kvt_twin *m);
void kvt_twin_free_watches(kvt_twin *m);
/** Returns the oldest state that a watch may still report. */
uint64_t kvt_twin_oldest_watched(const kvt_twin *m);

/* --- interrupt.c ----------------------------------------------------------------------- */

/** The hook of the store's locks. */
void kvt_twin_at_lock(kvi_os_jitter *hook);
/** Opens or renews an iterator, or takes a snapshot, while other writes and flushes run. */
bool kvt_twin_interrupt(kvt_twin *m, uint64_t n);

/* --- upkeep.c -------------------------------------------------------------------------- */

bool kvt_twin_run_jobs(kvt_twin *m, uint64_t n);
bool kvt_twin_flush(kvt_twin *m, uint64_t n);
bool kvt_twin_compact(kvt_twin *m, uint64_t n);
bool kvt_twin_sync(kvt_twin *m, uint64_t n);
bool kvt_twin_verify(kvt_twin *m, uint64_t n);
bool kvt_twin_inspect(kvt_twin *m, uint64_t n);
bool kvt_twin_refusals(kvt_twin *m, uint64_t n);
bool kvt_twin_checkpoint(kvt_twin *m, uint64_t n);
bool kvt_twin_dump(kvt_twin *m, uint64_t n);

/* --- loop.c ---------------------------------------------------------------------------- */

/** Keeps a threaded store from starting its thread. Ends before kv_close(), which would join it. */
void kvt_twin_play_thread(kvt_twin *m, bool plays);
/** Returns whether the host has to call kv_step() in this session. */
bool kvt_twin_has_host_loop(const kvt_twin *m);
/** Work like kv_next_deadline() and kv_step(), in every mode. */
int64_t kvt_twin_deadline(kvt_twin *m);
bool kvt_twin_step(kvt_twin *m, uint64_t budget_ns);
/** Steps, and lets time pass, until a callback has raised *ends. */
bool kvt_twin_await(kvt_twin *m, const unsigned *ends);
/** Draws whether the next call on db is submitted, with m->awaited, instead of blocking. If it
 * `writes`, first waits for the throttling delay of earlier requests, so that time passes now. */
bool kvt_twin_draw_submitted(kvt_twin *m, kv *db, bool writes);

#endif
