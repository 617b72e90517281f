/*
 * Repairs one lost register; see the header for the contract.
 */
#include "cluster/repair/table_repair_registers.h"

#include "cluster/replica/register_copy.h"

static void refreshed(kvi_refresh *refresh)
{
    kvi_lost_register *l = KVI_CONTAINER_OF(refresh, kvi_lost_register, refresh);
    int err = refresh->err ? refresh->err : l->replica->closing ? KV_ECANCELED : KV_OK;

    if (!err)
        err = kvi_lost_register_repair(l);
    if (err)
        l->done(l, err);
}

/* Returns true if two conditions hold. All other voters had this entry in the tombstone generation
 * that was begun for this repair (`fence`). And this node has not voted on the register since that
 * generation began. */
static bool is_fenced(const kvi_lost_register *l)
{
    const kvi_ring *ring = l->replica->cluster->ring;
    uint64_t hash = kvi_register_hash(l->space, l->entry.token, l->entry.key);

    return l->unanimous && l->generation == l->fence && l->epoch == kvi_ring_epoch(ring) &&
           !kvi_ring_target(ring) && l->replica->votes &&
           !kvi_vote_log_may_have(l->replica->votes, hash) &&
           kvi_generations_floor(&l->replica->generations, l->entry.token) == l->fence;
}

/* Finds out whether the stored Paxos register is lost. If it is, stores the fetched entry in its
 * place, provided that this is safe without a Paxos round. */
static int decide(kvi_update *u)
{
    kvi_lost_register *l = u->user;
    kvi_update_item *item = &u->items[0];
    kvi_register ballots;
    int err;

    l->lost = item->lost;
    if (!l->lost || !is_fenced(l))
        return KV_OK;
    err = kvi_object_decode(&item->object, l->entry.object);
    if (!err)
        err = kvi_register_take_foreign(&item->object, &ballots);
    if (err || ballots.accepted.counter >= kvi_register_first_of(l->fence))
        return err;
    item->changed = true;
    return kvi_register_put(&item->object, &ballots);
}

static void checked(kvi_update *u, int err)
{
    kvi_lost_register *l = u->user;
    kvi_replica *r = l->replica;
    bool copied = u->items[0].changed;

    kvi_update_release(u, r->mem);
    if (err || !l->lost || copied) {
        r->stats.registers_copied += !err && copied;
        l->written = copied || l->refreshes > 0;
        l->done(l, err);
        return;
    }
    l->refresh =
        (kvi_refresh){.space = l->space, .key = l->entry.key, .regains = true, .done = refreshed};
    err = l->refreshes++ < KVI_LOST_REGISTER_REFRESHES
              ? r->proposer.refresh(r->proposer.user, &l->refresh)
              : KV_EUNAVAILABLE; /* too many attempts; the next repair pass tries again */
    if (err)
        l->done(l, err);
}

int kvi_lost_register_repair(kvi_lost_register *l)
{
    int err = kvi_update_init(&l->update, l->replica->mem, 1);

    if (err)
        return err;
    l->update.token = l->entry.token;
    /* No sync is needed here, because all registers are synced before the damaged table is
     * removed. */
    l->update.durability = KV_MEMORY;
    l->update.regains = true;
    l->update.items[0].space = l->space;
    l->update.items[0].key = l->entry.key;
    l->update.decide = decide;
    l->update.done = checked;
    l->update.user = l;
    kvi_update_begin(l->replica->updates, &l->update);
    return KV_OK;
}
