/*
 * Claims on hot keys; see the header for the contract.
 */
#include "cluster/commits/priority.h"

typedef struct kvi_claim claim;

void kvi_priority_init(kvi_priority *p, const kvi_mem *mem)
{
    *p = (kvi_priority){.count = 0};
    for (claim *c = p->claims; c < p->claims + KVI_CLAIMS_MAX; c++) {
        kvi_buf_init(&c->key, mem);
        c->ended = true;
    }
}

void kvi_priority_deinit(kvi_priority *p)
{
    for (claim *c = p->claims; c < p->claims + KVI_CLAIMS_MAX; c++)
        kvi_buf_deinit(&c->key);
}

static void end(kvi_priority *p, claim *c)
{
    p->count -= !c->ended;
    c->ended = true;
}

/** Returns the node's entry in p->claims or, if it has none, the entry with the lowest rank. */
static claim *entry_for(kvi_priority *p, uint64_t node)
{
    claim *oldest = p->claims;

    for (claim *c = p->claims; c < p->claims + KVI_CLAIMS_MAX; c++) {
        if (c->node == node)
            return c;
        oldest = c->rank < oldest->rank ? c : oldest;
    }
    return oldest;
}

void kvi_priority_lost(kvi_priority *p, uint64_t node, kvi_slice key, uint64_t hold_ns)
{
    claim *c = entry_for(p, node);
    bool again = c->node == node && kvi_slice_eq(kvi_buf_slice(&c->key), key);

    /* A node has priority (a claim) on one key at a time. Keep its current claim, unless that claim
     * is on another key and has delayed no request yet. */
    if (c->node == node && !c->ended && (again || c->until_ns != 0))
        return;
    end(p, c);
    c->node = 0;
    if (kvi_buf_set(&c->key, key.data, key.len) != KV_OK)
        return;
    if (again)
        hold_ns = kvi_max_u64(hold_ns, kvi_min_u64(2 * c->hold_ns, KVI_CLAIM_MAX_NS));
    *c = (claim){.node = node, .key = c->key, .rank = ++p->ranks, .hold_ns = hold_ns};
    p->count++;
}

void kvi_priority_shorten(kvi_priority *p, uint64_t hold_ns)
{
    for (claim *c = p->claims; p->count > 0 && c < p->claims + KVI_CLAIMS_MAX; c++)
        c->hold_ns = kvi_min_u64(c->hold_ns, kvi_max_u64(hold_ns, KVI_CLAIM_MAX_NS));
}

static bool covers(const kvi_commit_op *op, kvi_slice key)
{
    if (op->kind != KVI_OP_DELETE_RANGE && op->kind != KVI_OP_IF_UNCHANGED)
        return kvi_slice_eq(op->key, key);
    return kvi_slice_cmp(op->key, key) <= 0 && kvi_slice_cmp(key, op->value) < 0;
}

/** Returns whether `ops` has an operation whose kind is between `first` and `last`, and that covers
 *  c->key. */
static bool meets(kvi_slice ops, uint8_t first, uint8_t last, const claim *c)
{
    kvi_field_reader r = kvi_field_reader_of(ops);
    kvi_commit_op op;

    while (kvi_commit_op_next(&r, &op))
        if (op.kind >= first && op.kind <= last && covers(&op, kvi_buf_slice(&c->key)))
            return true;
    return false;
}

void kvi_priority_won(kvi_priority *p, uint64_t node, kvi_slice ops)
{
    claim *c = entry_for(p, node);

    if (c->node == node && meets(ops, KVI_OP_IF_VERSION, KVI_OP_IF_UNCHANGED, c)) {
        end(p, c);
        c->node = 0;
    }
}

/* A claim gives a node priority on a key. If the sender of a request holds a claim on any key, the
 * request waits only for claims older than the sender's. So no two nodes wait for each other. */
uint64_t kvi_priority_delay(kvi_priority *p, uint64_t node, kvi_slice ops, uint64_t now_ns)
{
    while (p->count > 0) {
        const claim *own = entry_for(p, node);
        uint64_t below = own->node == node && !own->ended ? own->rank : UINT64_MAX;
        claim *first = NULL;

        for (claim *c = p->claims; c < p->claims + KVI_CLAIMS_MAX; c++) {
            if (!c->ended && c->rank < below && meets(ops, KVI_OP_PUT, KVI_OP_TOUCH, c)) {
                first = c;
                below = c->rank;
            }
        }
        if (!first)
            break;
        if (first->until_ns == 0)
            first->until_ns = now_ns + first->hold_ns;
        if (now_ns < first->until_ns)
            return first->until_ns;
        end(p, first);
    }
    return 0;
}
