/*
 * Ranges; see the header for the contract.
 */
#include "api/range.h"

#include "api/check.h"
#include "api/layout.h"

void kvi_api_bounds_deinit(kvi_api_bounds *b, const kv *space)
{
    kvi_api_key_deinit(&b->from, space);
    kvi_api_key_deinit(&b->to, space);
    kvi_api_key_deinit(&b->prefix, space);
    kvi_api_key_deinit(&b->prefix_end, space);
}

static int make_keys(kvi_api_bounds *b, const kv *space, const kv_range *range)
{
    int err;

    b->from.data = b->from.on_stack;
    b->to.data = b->to.on_stack;
    b->prefix.data = b->prefix.on_stack;
    b->prefix_end.data = b->prefix_end.on_stack;
    err = kvi_api_key_init(&b->from, space, range->from);
    if (!err)
        err = kvi_api_key_init(&b->to, space, range->to);
    if (!err)
        err = kvi_api_key_init(&b->prefix, space, range->prefix);
    if (!err)
        err = kvi_api_key_init(&b->prefix_end, space, range->prefix);
    return err;
}

int kvi_api_bounds_init(kvi_api_bounds *b, const kv *space, const kv_range *range)
{
    static const kv_range whole = KV_RANGE_INIT;
    kvi_slice from, to, first, end;
    int err;

    if (!range)
        range = &whole;
    err = make_keys(b, space, range);
    if (err) {
        kvi_api_bounds_deinit(b, space);
        return err;
    }
    kvi_api_key_to_prefix_end(&b->prefix_end);
    from = kvi_api_key_slice(&b->from);
    to = kvi_api_key_slice(&b->to);
    first = kvi_api_key_slice(&b->prefix);
    end = kvi_api_key_slice(&b->prefix_end);
    if (kvi_slice_cmp(from, first) < 0)
        from = first;
    if (range->to.len == 0 || kvi_slice_cmp(to, end) > 0)
        to = end;
    if (kvi_slice_cmp(from, to) > 0)
        to = from;
    b->physical = (kvi_lsm_bounds){from, to};
    return KV_OK;
}

static int check_fields(const kvi_api_store *s, const kv_range *range)
{
    int err;

    if (!range)
        return KV_OK;
    err = kvi_api_check_struct("kv_range", range->size, sizeof *range, range->flags, 0);
    if (!err)
        err = kvi_api_check_bound(range->from, "kv_range.from");
    if (!err)
        err = kvi_api_check_bound(range->to, "kv_range.to");
    if (!err)
        err = kvi_api_check_bound(range->prefix, "kv_range.prefix");
    if (!err)
        err = kvi_api_check_snapshot(s, range->snapshot, "kv_range.snapshot");
    if (!err && range->reserved != 0)
        err = kvi_error_set(KV_EINVAL, "kv_range.reserved is not 0");
    return err;
}

int kvi_api_check_range(const kvi_api_store *s, const kv_range *range)
{
    int err = check_fields(s, range);

    if (!err && range && range->txn)
        err = kvi_error_set(KV_EINVAL, "kv_range.txn is only for iterators; kv_delete_range() "
                                       "takes its transaction in kv_op.txn");
    return err;
}

int kvi_api_check_delete_range(const kvi_api_store *s, const kv_range *range)
{
    int err = kvi_api_check_range(s, range);

    if (!err && range && range->snapshot)
        err = kvi_error_set(KV_EINVAL,
                            "kv_range.snapshot is set, but data cannot be deleted from a snapshot");
    if (err || !s->layout->check_delete_range)
        return err;
    return s->layout->check_delete_range(s, range);
}

int kvi_api_check_stored_range(const kvi_api_store *s, const kv_range *range, const char *verb)
{
    if (!kvi_api_hashes_keys(s) || !range ||
        !(range->from.len || range->to.len || range->prefix.len))
        return KV_OK;
    return kvi_error_set(KV_ENOTSUP,
                         "a cluster node keeps its keys in the order of their hashes, so it "
                         "can %s only a whole keyspace",
                         verb);
}

int kvi_api_check_iter_range(const kvi_api_store *s, const kv_range *range)
{
    int err = check_fields(s, range);

    if (!err && range && range->txn)
        err = kvi_api_check_txn(s, range->txn, range->snapshot, "kv_range");
    return err;
}
