/*
 * Copies of registers; see the header for the contract.
 */
#include "cluster/replica/register_copy.h"

#include "cluster/wire/wire_format.h"
#include "system/base/error.h"

bool kvi_register_is_incoming(const kvi_cluster *c, uint32_t space, uint64_t token)
{
    return c->ring && kvi_ring_target(c->ring) && !kvi_ring_is_turned(c->ring) &&
           kvi_cluster_gains(c, space, token);
}

static bool is_below(kvi_paxos_ballot a, kvi_paxos_ballot b)
{
    return kvi_paxos_compare(a, b) < 0;
}

int kvi_register_take_foreign(kvi_object *o, kvi_register *out)
{
    const kvi_sibling *version = kvi_register_version(o);
    kvi_register r;
    int err = kvi_register_take(o, &r);

    if (err)
        return err;
    if (!is_below(r.accepted, r.promised) || r.promised.counter > KVI_WIRE_COUNTER_MAX ||
        (version && version->dot.counter > r.accepted.counter))
        return kvi_error_set(KV_ECORRUPT, "a node has sent a register with impossible ballots");
    *out = r;
    return KV_OK;
}

/* Returns true if `ballot` is above the register's accepted ballot, and accepting it would break no
 * promise on disk or in memory. Unlike a vote, this check ignores the least ballot that the replica
 * votes on (ballot_floor.h) and the tombstone generation. */
static bool may_accept(const kvi_replica *r, uint64_t hash, const kvi_register *own,
                       kvi_paxos_ballot ballot)
{
    return is_below(own->accepted, ballot) && !is_below(ballot, own->promised) &&
           !is_below(ballot, kvi_promises_find(&r->promises, hash));
}

static bool may_copy(const kvi_replica *r, uint32_t space, uint64_t token)
{
    return r->restoring || kvi_register_is_incoming(r->cluster, space, token);
}

bool kvi_register_may_ingest(const kvi_replica *r, uint32_t space, const kvi_wire_entry *entry,
                             kvi_object *theirs)
{
    const kvi_register none = {{0, 0}, {0, 0}};
    kvi_register other;

    return may_copy(r, space, entry->token) && !kvi_register_take_foreign(theirs, &other) &&
           may_accept(r, kvi_register_hash(space, entry->token, entry->key), &none, other.accepted);
}

int kvi_register_copy(kvi_replica *r, uint64_t token, kvi_update_item *item, kvi_object *theirs)
{
    kvi_register own, other;
    int err;

    if (!may_copy(r, item->space, token))
        return KV_OK;
    err = kvi_register_take_foreign(theirs, &other);
    if (!err)
        err = kvi_register_take(&item->object, &own);
    if (err)
        return err;
    if (may_accept(r, kvi_register_hash(item->space, token, item->key), &own, other.accepted)) {
        kvi_object old = item->object;

        item->object = *theirs;
        *theirs = old;
        own.accepted = other.accepted;
    }
    /* If the sender's version was copied above, its promised ballot is higher too. So comparing the
     * promises detects both changes. */
    item->changed = is_below(own.promised, other.promised);
    if (item->changed)
        own.promised = other.promised;
    r->stats.registers_copied += item->changed;
    return own.promised.counter != 0 ? kvi_register_put(&item->object, &own) : KV_OK;
}
