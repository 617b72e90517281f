/*
 * Records the requests of clients to a cluster of real processes, with their answers, and checks
 * them against the guarantees of libkv. It knows only what clients know. A value names
 * the write that made it, and a client knows which writes its context has seen.
 *
 * A write *took effect* if it was not refused. It *replaced* the writes that its context had seen.
 * The context of a get has seen the values that the get returned. The context of a write has seen
 * those that the write replaced, and perhaps the write itself (not if the context would then
 * replace siblings that no client has read). A delete without a context has certainly seen every
 * write that was acknowledged before it began, if the primaries of both overlap (primaries + r > n,
 * primaries only).
 *
 * history_judge() requires for each key:
 *   read     A value that is read was put to that key.
 *   refusal  The value of a refused write is never read. Refused means any error but KV_EUNCERTAIN;
 *            if the node died, the result is unknown. A write with KV_OK has w replicas. acks
 *            counts both primaries and fallback replicas.
 *   durable  An acknowledged put is present in the end, or a write that replaced it took effect
 *            and is itself present, or replaced in turn, or was a delete. For keys that are written
 *            without contexts: or some write may have replaced it, because that one had not ended
 *            before the put began.
 *   seen     A get from primaries only that began after a put was acknowledged, and whose primaries
 *            overlap with those of the put, returns the put, unless a write that replaced it began
 *            before the get ended.
 *   nothing  Such a get does not return KV_ENOTFOUND if the key was never deleted.
 *   replaced Values that an acknowledged write replaced are absent in the end, and from later gets
 *            from primaries only that overlap with it.
 *   equal    All nodes have the same values in the end.
 *   live     A request at a node that was always up and running ends within twice its timeout,
 *            plus a margin for a slow machine.
 * For a key of HISTORY_LAST (last write wins): read, refusal, equal, live, nothing, and
 *   latest   The final value is not that of a write that was acknowledged before another
 *            acknowledged write began, if the primaries of both overlap.
 *
 * One thread.
 */
#ifndef KVT_INTEGRATION_PROCESSES_HISTORY_H
#define KVT_INTEGRATION_PROCESSES_HISTORY_H

#include <stddef.h>
#include <stdint.h>

#include <kv.h>

#include "system/base/base.h"

#define HISTORY_KEYS_MAX  400u
#define HISTORY_NODES_MAX 5u
#define HISTORY_SHOWN_MAX 64u /* values of one answer, and writes that a context has seen */
#define HISTORY_UNKNOWN   1   /* history_op.err: the node died before it answered */
#define HISTORY_UNENDED   2   /* history_op.err: still in progress */

/** How clients use a key. */
enum history_class {
    HISTORY_CONTEXTS, /* all writes have contexts */
    HISTORY_BLIND,    /* no write has a context */
    HISTORY_KEPT,     /* no write has a context, and nothing is deleted */
    HISTORY_LAST      /* last write wins */
};

/** Writes, by their ids. */
typedef struct history_set {
    unsigned count;
    uint32_t ids[HISTORY_SHOWN_MAX];
} history_set;

typedef struct history_op {
    uint32_t id;  /* from 1 */
    uint8_t call; /* KV_REQUEST_… */
    unsigned key, node;
    uint8_t r, w; /* as numbers, with defaults applied */
    bool primaries_only, has_context;
    bool disturbed; /* its node was stopped, killed or held up by the test in the meantime */
    uint32_t timeout_ms;
    uint64_t begin_ms, end_ms;
    int err;
    uint8_t acks, primaries, fallbacks;
    history_set seen;  /* writes that its context has certainly seen */
    history_set maybe; /* writes that its context may have seen */
    history_set shown; /* writes whose values were returned, also with KV_ESIBLINGS of a put */
    uint32_t next;     /* next request of its key; 0: none */
} history_op;

typedef struct client_history {
    unsigned n, nodes, keys;
    uint64_t grace_ms;
    enum history_class classes[HISTORY_KEYS_MAX];
    uint32_t first[HISTORY_KEYS_MAX], last[HISTORY_KEYS_MAX]; /* [key]: first and last request */
    history_op *ops;
    uint32_t count, cap;
    history_set final[HISTORY_NODES_MAX][HISTORY_KEYS_MAX];
    unsigned violations;
    char why[512];    /* the first violation */
    unsigned why_key; /* key of the first violation */
} client_history;

client_history *history_new(unsigned nodes, unsigned n, unsigned keys, uint64_t grace_ms);
void history_free(client_history *h);

/** Records the start of a request. The result is valid until the next call. */
history_op *history_begin(client_history *h, uint8_t call, unsigned key, unsigned node,
                          uint64_t now_ms);
history_op *history_op_of(client_history *h, uint32_t id);

/** Writes the text of the value of a put, which contains the key and the id of the put. */
void history_text(const history_op *put, char *out, size_t cap);
uint32_t history_id_of(const char *text, unsigned *key);

/** Adds the write of a returned value to the set. Records a violation if no client has put that
 *  value. */
void history_show(client_history *h, history_set *set, unsigned key, const char *text, bool intact);

bool history_set_has(const history_set *set, uint32_t id);
void history_set_add(history_set *set, uint32_t id);

/** Checks the whole history. All requests must have ended, and `final` must be filled in. Returns
 *  the number of violations. */
unsigned history_judge(client_history *h);

void history_blame(client_history *h, unsigned key, const char *format, ...) KVI_PRINTF(3, 4);

/** Prints the history of a key. */
void history_tell(const client_history *h, unsigned key);

#endif
