/*
 * Lists the keyspaces of a standalone store from their records; see layout.h for the contract.
 */
#include "api/ordered/ordered.h"
#include "engine/sstable/table.h"

/** A cursor over the keyspace names in the metadata records, or in the second copies of those
 *  records. */
typedef struct names {
    kvi_lsm_iter *it;
    size_t skip; /* length of the key prefix that precedes the keyspace's name */
    kvi_slice name;
    int err; /* KV_OK: the cursor is at a name; KV_ENOTFOUND: at the end */
} names;

static void names_next(names *n)
{
    kvi_lsm_entry e;

    n->err = kvi_lsm_iter_next(n->it, &e);
    if (!n->err)
        n->name = kvi_slice_of(kvi_slice_bytes(e.key) + n->skip, e.key.len - n->skip);
}

static void names_open(names *n, kvi_api_store *s, uint32_t space, uint64_t seq)
{
    uint8_t from[KVI_API_PREFIX_MAX + 2] = {0}, to[KVI_API_PREFIX_MAX + 1];
    size_t len = kvi_api_put_prefix(s, from, space);
    /* The key of a record is a letter followed by the keyspace's name. The lower bound has a 0 byte
     * after that letter, which leaves out the default keyspace, whose name is empty. */
    const kvi_lsm_bounds named = {{from, len + 2}, {to, len + 1}};

    memcpy(to, from, len);
    from[len] = KVI_KEYSPACE_RECORD_KEY;
    to[len] = KVI_KEYSPACE_RECORD_KEY + 1;
    n->skip = len + 1;
    n->err = kvi_lsm_iter_open(s->lsm, &named, seq, &n->it);
    if (n->err)
        n->it = NULL;
    else
        names_next(n);
}

/** Returns the error of either cursor. Damage to the redundant copies of the keyspace records is
 *  ignored if the records themselves are readable. */
static int names_error(const names *own, const names *copies)
{
    if (own->err && own->err != KV_ENOTFOUND)
        return own->err;
    return copies->err == KV_ENOTFOUND || kvi_sst_is_damage(copies->err) ? KV_OK : copies->err;
}

static int visit_one(kvi_api_space_visit_fn *visit, void *user, kvi_slice name,
                     const kvi_api_space_record *r)
{
    kvi_api_space_info info = {.id = r->id, .policy = KV_POLICY_INIT};

    info.policy.ttl_ms = r->ttl_ms;
    if (name.len > 0)
        memcpy(info.name, name.data, name.len);
    return visit(user, &info);
}

/* A salvage may have lost a keyspace's record or the copy of that record. So the list merges the
 * names in the records with those in the copies. Each name is then looked up as in kv_space(). */
int kvi_api_ordered_space_list(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                               void *user)
{
    kvi_api_space_record r = {KVI_KEYSPACE_DEFAULT, s->root.ttl_ms};
    uint64_t seq = snap ? snap->view.seq : KVI_LSM_SEQ_LATEST;
    names own, copies;
    int err = visit_one(visit, user, kvi_slice_of(NULL, 0), &r);

    if (err)
        return err;
    names_open(&copies, s, KVI_KEYSPACE_COPIES, seq);
    /* Opened last, so that its error text is kept if both fail. */
    names_open(&own, s, KVI_KEYSPACE_OWN, seq);
    while ((err = names_error(&own, &copies)) == KV_OK && !(own.err && copies.err)) {
        int order = own.err ? 1 : copies.err ? -1 : kvi_slice_cmp(own.name, copies.name);
        kvi_slice name = order <= 0 ? own.name : copies.name;

        err = kvi_api_space_record_read(s, name, seq, &r);
        if (!err)
            err = visit_one(visit, user, name, &r);
        else if (err == KV_ENOTFOUND)
            /* A salvage has restored the redundant record of a dropped keyspace. */
            err = KV_OK;
        if (err)
            break;
        if (order >= 0)
            names_next(&copies);
        if (order <= 0)
            names_next(&own);
    }
    if (own.it)
        kvi_lsm_iter_close(own.it);
    if (copies.it)
        kvi_lsm_iter_close(copies.it);
    return err;
}
