/*
 * Deletes a short range key by key.
 *
 * A few range tombstones cost little, and need no read. But each read searches them, 64 of them
 * force a flush, and only rewrites of the tables remove them. So once a store has many range
 * tombstones, a range delete first reads its range. If the range has few keys, one write deletes
 * these keys, on the condition that the range has not changed (read_set.h). For readers and for
 * recovery, that write has the same effect as a range tombstone.
 *
 * The read is bounded, whatever the range holds. If the read gives up or fails, or the range has
 * changed, the caller writes the range tombstone.
 */
#include "api/check.h"
#include "api/ordered/ordered.h"
#include "api/wait.h"
#include "engine/lsm/read/read_set.h"

/* A range tombstone costs about as much as deleting this many keys. */
#define KEYS_MAX  128u
/* Limit on the bytes of keys and values loaded when reading the range. */
#define BYTES_MAX ((size_t)128 << 10)

typedef struct short_range {
    kvi_key_pool pool; /* the memory of the keys and of `ops` */
    kvi_lsm_read_set reads;
    kvi_lsm_op *ops;
    uint32_t count;
    size_t bytes;
} short_range;

static int add_delete(short_range *r, const kvi_lsm_entry *e)
{
    uint8_t *key;
    int err;

    r->bytes += e->key.len + e->value.len;
    if (r->count == KEYS_MAX || r->bytes > BYTES_MAX)
        return KV_ETOOBIG;
    err = kvi_key_pool_take_briefly(&r->pool, e->key.len, &key);
    if (!err)
        r->ops[r->count++] = (kvi_lsm_op){
            .kind = KVI_KIND_DELETE, .key = {memcpy(key, e->key.data, e->key.len), e->key.len}};
    return err;
}

static int list_keys(short_range *r, kvi_lsm *l, const kvi_lsm_bounds *b)
{
    const kvi_lsm_snapshot *at = kvi_lsm_read_set_snapshot(&r->reads);
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    uint8_t *ops;
    int err = kvi_key_pool_take_briefly(&r->pool, KEYS_MAX * sizeof *r->ops, &ops);

    if (!err)
        err = kvi_lsm_read_set_add(&r->reads, b->from, b->to);
    if (!err)
        err = kvi_lsm_iter_open(l, b, at->seq, &it);
    if (err)
        return err;
    r->ops = (void *)ops;
    /* At time 0 nothing has expired, so expired values are deleted, too. */
    kvi_lsm_iter_set_time(it, 0);
    kvi_lsm_iter_limit_skips(it, KEYS_MAX);
    while (!err && (err = kvi_lsm_iter_next(it, &e)) == KV_OK)
        err = add_delete(r, &e);
    kvi_lsm_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int write_deletes(short_range *r, kvi_api_store *s, bool synced, uint64_t *last_seq)
{
    kvi_lsm_write w = {.ops = r->ops, .count = r->count, .synced = synced};
    int err;

    if (r->count == 0) { /* the deletes that have emptied the range may still need their sync */
        *last_seq = kvi_lsm_read_set_seq(&r->reads);
        return kvi_lsm_check_broken(s->lsm);
    }
    if (kvi_lsm_read_set_check(&r->reads, &w) != KV_OK)
        return KVI_AGAIN;
    err = kvi_api_write(s, &w);
    *last_seq = w.last_seq;
    return err == KVI_STALE || err == KV_ETOOBIG ? KVI_AGAIN : err;
}

int kvi_api_ordered_delete_short(kvi_api_store *s, const kvi_lsm_bounds *b, bool synced,
                                 uint64_t *last_seq)
{
    short_range r = {0};
    int err;

    if (!kvi_lsm_has_many_ranges(s->lsm))
        return KVI_AGAIN;
    err = kvi_api_check_writable(s);
    if (err)
        return err;
    kvi_key_pool_init(&r.pool, s->env.mem, &s->budget, SIZE_MAX);
    kvi_lsm_read_set_init(&r.reads, s->lsm, &r.pool);
    err = list_keys(&r, s->lsm, b) == KV_OK ? write_deletes(&r, s, synced, last_seq) : KVI_AGAIN;
    kvi_lsm_read_set_deinit(&r.reads);
    kvi_key_pool_deinit(&r.pool);
    return err;
}
