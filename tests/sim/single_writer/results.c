/*
 * The only case in which a cluster may refuse a call that a standalone store answers (kv_submit(3),
 * "Completion"). A request may end with KV_EBUSY if all of this holds:
 *
 * 1. The program's thread runs the callbacks.
 * 2. The request returns the current value of its key, and writes nothing. That value is not small,
 *    and no undelivered result has it.
 * 3. A blocking call must follow it, directly or through other requests. A call that is not on a
 *    single key counts as having all keys.
 * 4. The results that were undelivered during that call, and ended before the request, take a
 *    quarter of the budget, and different values an eighth. Callbacks run in the order in which
 *    their requests have ended.
 * 5. The detail names the cause and the option.
 *
 * The schedule: a client without a disk submits a get of a key, deletes that key by a blocking
 * call, and repeats that for further keys. No callback may run meanwhile. After each delete the
 * replicas, which keep no snapshots, lack the value, so only the client's memory can hold it. Its
 * size is unknown when the get is submitted. So either memory has no limit, or a call fails.
 */
#include <string.h>

#include "sim/single_writer/impl.h"

#define VERSIONS_BYTES 256u /* the most that a result takes besides its keys and values */
#define SMALL_BYTES    512u /* a result that takes less is always kept */

static bool has_limit(const kvt_program *p)
{
    return kvt_is_hashed(p) && p->stage->step;
}

static bool must_follow(const kvt_call *c, const kvt_call *earlier)
{
    return earlier->number != 0 && earlier->number < c->number && !earlier->ended &&
           !(c->only_reads && earlier->only_reads) &&
           !(c->on_key && earlier->on_key && c->slot != earlier->slot);
}

static void mark_followed(kvt_program *p, const kvt_call *c, bool *visited)
{
    for (size_t i = 0; i < KVT_COUNT(p->calls); i++) {
        kvt_call *earlier = &p->calls[i];

        if (visited[i] || !must_follow(c, earlier))
            continue;
        visited[i] = true;
        if (!earlier->is_followed) {
            earlier->delivered_before = p->delivered;
            earlier->different_before = p->different;
        }
        earlier->is_followed = true;
        mark_followed(p, earlier, visited);
    }
}

void kvt_results_note_blocking(kvt_program *p, const kvt_call *c)
{
    bool visited[KVT_COUNT(p->calls)] = {};

    if (has_limit(p))
        mark_followed(p, c, visited);
}

static size_t bytes_of(const kvt_call *c)
{
    const kvt_answer *a = &c->answer;
    size_t bytes = 0;

    for (uint32_t i = 0; i < a->count; i++)
        bytes += a->entries[i].key.len + a->entries[i].value.len;
    if (c->cursor) /* the buffers of a page grow by doubling */
        bytes = 2 * (bytes + a->count * (sizeof(kv_entry) + sizeof(kv_value)));
    return bytes + VERSIONS_BYTES;
}

static size_t budget_of(kv *db)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    int err = kv_stats(db, &stats);

    KVI_ASSERT(err == KV_OK);
    return (size_t)stats.memory_limit;
}

/* Returns whether the value that c must return was in an earlier callback, since the last call. */
static bool is_repeated(const kvt_program *p, const kvt_call *c)
{
    return c->returns_current && c->shows && p->shown[c->slot].made == p->made &&
           p->shown[c->slot].write == c->version.write;
}

static bool lacks_space(const kvt_program *p, const kvt_call *c)
{
    size_t budget = budget_of(p->stage->db);

    return c->shows && c->version.len + VERSIONS_BYTES >= SMALL_BYTES && !is_repeated(p, c) &&
           p->delivered - c->delivered_before >= budget / 4 &&
           p->different - c->different_before >= budget / 8;
}

void kvt_results_note_delivered(kvt_program *p, kvt_call *c)
{
    const kvt_answer *a = &c->answer;

    if (!has_limit(p))
        return;
    c->may_be_refused = a->err == KV_EBUSY && c->returns_current && c->is_followed &&
                        lacks_space(p, c) && strstr(a->detail, "a later blocking call") &&
                        strstr(a->detail, "kv_options.memory");
    p->different += is_repeated(p, c) ? VERSIONS_BYTES : bytes_of(c);
    if (c->returns_current && a->count > 0) {
        p->shown[c->slot].made = p->made;
        p->shown[c->slot].write = c->version.write;
    }
    p->delivered += bytes_of(c);
}
