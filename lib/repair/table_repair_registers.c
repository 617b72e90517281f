/*
 * Repairs the registers of strong keyspaces (replica/register.h) that a damaged table has lost; see
 * table_repair.h.
 *
 * 1. The table may have had promises to proposers. So this node first begins a new generation in
 *    the lost range, and refuses every ballot of earlier ones (replica/vote.h).
 * 2. A register is not merged from other replicas. The proposer of this node proposes its version
 *    again, with a ballot of the new generation, and this replica accepts it (kvi_strong_regain()).
 *    Until then it has no vote on the register.
 */
#include "base/check.h"
#include "repair/table_repair.h"

/* --- one register ----------------------------------------------------------------------------- */

static void check(kvi_table_repair *r);

static void refreshed(kvi_refresh *refresh)
{
    kvi_table_repair *r = KVI_CONTAINER_OF(refresh, kvi_table_repair, refresh);

    if (refresh->err || r->local->closing)
        r->repaired(r, refresh->err ? refresh->err : KV_ECANCELED);
    else
        check(r);
}

static int note_loss(kvi_update *u)
{
    kvi_table_repair *r = u->user;

    r->lost = u->items[0].lost;
    return KV_OK;
}

static void checked(kvi_update *u, int err)
{
    kvi_table_repair *r = u->user;

    kvi_update_release(u, r->local->mem);
    if (!err && r->lost && r->refreshes == KVI_TABLE_REPAIR_REFRESHES)
        err = KV_EUNAVAILABLE; /* the next pass tries again */
    if (err || !r->lost) {
        r->objects += !err && r->refreshes > 0;
        r->repaired(r, err);
        return;
    }
    r->refreshes++;
    r->refresh =
        (kvi_refresh){.space = r->space, .key = r->entry.key, .regains = true, .done = refreshed};
    err = r->replica->proposer.refresh(r->replica->proposer.user, &r->refresh);
    if (err)
        r->repaired(r, err);
}

/* Finds out whether this node can read the register. */
static void check(kvi_table_repair *r)
{
    int err = kvi_update_init(&r->update, r->local->mem, 1);

    if (err) {
        r->repaired(r, err);
        return;
    }
    r->update.token = r->entry.token;
    r->update.regains = true;
    r->update.items[0].space = r->space;
    r->update.items[0].key = r->entry.key;
    r->update.decide = note_loss;
    r->update.done = checked;
    r->update.user = r;
    kvi_update_begin(r->replica->updates, &r->update);
}

void kvi_table_repair_register(kvi_table_repair *r, const kvi_wire_entry *entry,
                               void (*done)(kvi_table_repair *r, int err))
{
    r->repaired = done;
    r->entry = *entry;
    r->refreshes = 0;
    check(r);
}
