/*
 * The maintenance calls of a program. None of them changes the map, except a load. A dump, and the
 * checkpoint of a store with all keys, must have all writes that were made before them.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/single_writer/impl.h"

#define REPLICAS 3u /* kv_explain() lists the primaries first */

int kvt_program_open_space(kv *db, const kv_policy *policy, kv **out)
{
    return kv_space(db, "second", policy, out);
}

/* --- calls that leave no copy ------------------------------------------------------------- */

static size_t count_values(const kvt_program *p, const kvt_span *s)
{
    size_t count = 0;

    for (size_t slot = s->low; slot < s->high; slot++)
        count += kvt_map_get(p, slot, p->h.writes) != NULL;
    return count;
}

/** Returns false if the writer is a node that has a replica of no key of the span. */
static bool stores_any(const kvt_program *p, const kvt_span *s)
{
    for (size_t slot = s->low; p->stage->address && slot < s->high; slot++) {
        kv_replica replicas[REPLICAS] = {KV_REPLICA_INIT, KV_REPLICA_INIT, KV_REPLICA_INIT};
        kv_slice key = kvt_key_of(p, slot);
        size_t count = REPLICAS;

        if (kv_explain(kvt_space_of(p, slot), key.data, key.len, NULL, replicas, &count))
            return true;
        for (size_t i = 0; i < REPLICAS && kvt_map_get(p, slot, p->h.writes); i++)
            if (strcmp(replicas[i].address, p->stage->address) == 0)
                return true;
    }
    return !p->stage->address;
}

/* Estimates are not exact, and a node has only its replicas. But a keyspace that has half of its
 * keys is not empty. */
static void estimate(kvt_program *p, const kvt_span *s, enum kvt_row row)
{
    kvt_call *c = kvt_call_begin(p, p->codes[row], "size of %zu to below %zu", s->low, s->high);
    kv_size_estimate e = KV_SIZE_ESTIMATE_INIT;
    int err = kv_range_size(p->spaces[s->space], &s->range, &e);

    if (!err && row == KVT_ROW_WHOLE_KEYSPACE && count_values(p, s) >= KVT_KEYS / 2 &&
        e.bytes == 0 && !p->stage->disturb && stores_any(p, s))
        kvt_program_fail(p, c, "it has found no data");
    (void)kvt_call_end(p, c, err, NULL);
}

void kvt_program_maintain(kvt_program *p)
{
    kvt_span s = kvt_draw_span(p, !kvt_one_in(p, 4));
    enum kvt_row row =
        s.bounded || s.range.prefix.len > 0 ? KVT_ROW_PART_OF_KEYSPACE : KVT_ROW_WHOLE_KEYSPACE;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv *db = p->spaces[s.space];
    size_t kind = kvt_draw(p, 8);

    if (kind == 0)
        (void)KVT_CALL(p, p->codes[KVT_ROW_FILES], kv_sync(db), "sync");
    else if (kind < 3)
        (void)KVT_CALL(p, p->codes[KVT_ROW_FILES], kv_flush(db), "flush");
    else if (kind == 3)
        (void)KVT_CALL(p, p->codes[KVT_ROW_FILES], kv_verify(db, &report), "verify");
    else if (kind == 4)
        (void)KVT_CALL(p, p->codes[p->stage->client ? KVT_ROW_FILES : row],
                       kv_compact(db, &s.range, NULL, NULL, NULL), "compact %zu to below %zu",
                       s.low, s.high);
    else
        estimate(p, &s, row);
}

/* --- checkpoints and dumps ---------------------------------------------------------------- */

static int write_dump(void *user, const void *data, size_t len)
{
    kvt_program *p = user;

    p->dump = realloc(p->dump, p->dump_len + len);
    KVI_ASSERT(p->dump);
    memcpy(p->dump + p->dump_len, data, len);
    p->dump_len += len;
    return KV_OK;
}

static int read_dump(void *user, void *out, size_t capacity, size_t *len)
{
    kvt_program *p = user;

    *len = kvi_min_size(capacity, p->dump_len - p->dump_read);
    memcpy(out, p->dump + p->dump_read, *len);
    p->dump_read += *len;
    return KV_OK;
}

static int load_into(kvt_program *p, kv *db, bool only_missing)
{
    p->dump_read = 0;
    return only_missing ? kv_load_missing(db, read_dump, NULL, p, NULL)
                        : kv_load(db, read_dump, p, NULL);
}

/** Compares a checkpoint with the map, or the dump if checkpoint is NULL. */
static void compare_copy(kvt_program *p, const char *checkpoint)
{
    kv *copy, *second;

    if (!KVT_CALL(p, KV_OK, p->stage->open_copy(p->stage->user, checkpoint, &copy), "open a copy"))
        return;
    if (!checkpoint)
        (void)KVT_CALL(p, KV_OK, load_into(p, copy, false), "load the copy");
    kvt_program_scan(p, copy, 0);
    if (KVT_CALL(p, KV_OK, kvt_program_open_space(copy, NULL, &second), "open its keyspace")) {
        kvt_program_scan(p, second, 1);
        (void)kv_close(second);
    }
    (void)KVT_CALL(p, KV_OK, kv_close(copy), "close the copy");
}

static void checkpoint(kvt_program *p)
{
    char dir[512];

    (void)snprintf(dir, sizeof dir, "%scheckpoint-%llu", p->stage->dir,
                   (unsigned long long)p->made);
    if (KVT_CALL(p, p->codes[KVT_ROW_FILES], kv_checkpoint(p->spaces[0], dir), "checkpoint") &&
        !kvt_is_hashed(p))
        compare_copy(p, dir);
}

void kvt_program_forget_dump(kvt_program *p)
{
    free(p->dump);
    p->dump = NULL;
}

static void dump(kvt_program *p)
{
    p->dump_len = 0;
    p->dump_state = p->h.writes;
    if (KVT_CALL(p, p->codes[KVT_ROW_DUMP], kv_dump(p->spaces[0], write_dump, p, NULL), "dump"))
        compare_copy(p, NULL);
    else
        kvt_program_forget_dump(p);
}

static void load(kvt_program *p, bool only_missing)
{
    uint64_t before = kvt_history_begin(&p->h, 1) - 1;
    kvt_call *c = kvt_call_begin(p, p->codes[KVT_ROW_DUMP], "load%s of the last dump",
                                 only_missing ? " of the missing keys" : "");

    c->is_write = c->is_load = true;
    for (size_t slot = 0; slot < KVT_SLOTS; slot++) {
        const kvt_version *v = kvt_map_get(p, slot, p->dump_state);

        if (v)
            c->writes[slot] = (kvt_write){
                .is_asked = true, .condition = only_missing ? KV_IF_ABSENT : 0, .version = *v};
        if (v && !(only_missing && kvt_map_get(p, slot, before)))
            kvt_history_set(&p->h, slot, *v);
    }
    (void)kvt_call_end(p, c, load_into(p, p->spaces[0], only_missing), NULL);
}

void kvt_program_copy(kvt_program *p)
{
    if (p->dump && kvt_one_in(p, 2))
        load(p, kvt_one_in(p, 2));
    else if (kvt_one_in(p, 3))
        checkpoint(p);
    else
        dump(p);
}
