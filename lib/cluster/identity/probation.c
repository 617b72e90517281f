/*
 * The probation of a backup at another address; see the header for the contract.
 */
#include "cluster/identity/probation.h"

#include <string.h>

#include "cluster/identity/backup.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/inquiry.h"

/* The voters record the new addresses of restored backups only after this many rounds of asking
 * whether the original nodes are still running. That is enough to ask each seed twice. */
#define LEAST_ROUNDS 4u

static_assert(KVI_SEEDS_MAX <= 64, "copy_seeds has a bit for each seed");

static void probation_uuid(const kvi_ring *ring, uint8_t out[KVI_WIRE_UUID_LEN])
{
    for (unsigned i = 0; i < KVI_WIRE_UUID_LEN; i++)
        out[i] = (uint8_t)~kvi_ring_uuid(ring)[i];
}

void kvi_probation_set_uuid(kvi_identity *me)
{
    if (me->probation.on)
        probation_uuid(me->cluster->ring, me->local->peers->header.uuid);
    else
        memcpy(me->local->peers->header.uuid, kvi_ring_uuid(me->cluster->ring), KVI_WIRE_UUID_LEN);
}

static bool is_elsewhere(const kvi_identity *me)
{
    const kvi_ring_member *self = kvi_ring_member_of(me->cluster->ring, me->cluster->self);

    return self && strcmp(self->address, me->local->advertise) != 0;
}

int kvi_probation_open(kvi_identity *me, kvi_lsm *lsm)
{
    int err;

    if (!me->local->has_network || kvi_local_is_out(me->local) || !is_elsewhere(me))
        return KV_OK;
    me->probation.answered_at = me->probation.together_at = me->cluster->now_ns;
    err = kvi_backup_is_from(lsm, me->mem,
                             kvi_ring_member_of(me->cluster->ring, me->cluster->self)->address,
                             &me->probation.on);
    /* Members may remember a later session of this node. Gossip about that session must not stop a
     * restored backup that is on probation, even if it was restarted without KV_RESTORED. If it
     * were stopped as a duplicate, it would join as a new node at its next start. */
    if (!err && me->probation.on)
        kvi_gossip_insist(me->local->gossip, UINT64_MAX);
    return err;
}

static void end(kvi_identity *me, const char *why)
{
    me->probation.on = false;
    kvi_probation_set_uuid(me);
    kvi_local_log(me->local, KV_LOG_INFO, "backup-takes-over",
                  kvi_log_id("node", me->cluster->self), kvi_log_text("why", why));
}

/** Returns the address at which a member's restored backup runs, or NULL if it is unknown. The
 *  member may be this node. */
static const char *address_of_copy(const kvi_identity *me, uint64_t node)
{
    const kvi_ring_member *member = kvi_ring_member_of(me->cluster->ring, node);
    const char *address = member ? kvi_local_address_of(me->local, member) : NULL;

    if (!member || (kvi_gossip_state(me->local->gossip, node) != KVI_GOSSIP_ALIVE &&
                    strcmp(address, member->address) == 0))
        return NULL;
    return address;
}

/** Returns true if an envelope is from the session of its sender that gossip knows as alive or
 *  suspected. */
static bool is_of_known_session(const kvi_identity *me, const kvi_wire_header *h)
{
    enum kvi_gossip_state state = kvi_gossip_state(me->local->gossip, h->from_node);

    return (state == KVI_GOSSIP_ALIVE || state == KVI_GOSSIP_SUSPECT) &&
           kvi_gossip_session_id(me->local->gossip, h->from_node) == h->from_session_id;
}

static bool is_copy_seed(const kvi_identity *me, uint32_t i)
{
    return me->probation.copy_seeds >> i & 1 ||
           strcmp(me->local->join.seeds[i], me->local->advertise) == 0;
}

/** Returns true if each member that was not declared lost is running from a restored backup, and no
 *  seed address might still belong to a node of the original cluster. */
static bool are_complete(const kvi_identity *me)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(me->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (!members[i].lost &&
            kvi_gossip_state(me->local->gossip, members[i].node_id) != KVI_GOSSIP_ALIVE)
            return false;
    for (uint32_t i = 0; me->probation.original_runs && i < me->local->join.seed_count; i++)
        if (!is_copy_seed(me, i))
            return false;
    return !me->probation.other_seeds;
}

bool kvi_probation_keeps_addresses(const kvi_identity *me)
{
    return me->probation.on && (me->probation.turn < LEAST_ROUNDS || !are_complete(me));
}

static bool is_in_document(const kvi_ring *ring, const char *address)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (strcmp(members[i].address, address) == 0)
            return true;
    return false;
}

/** Returns true if another restored backup might still start: a seed has an address that is not in
 *  the ring document, and no backup has answered there yet. */
static bool expects_copies(const kvi_identity *me)
{
    for (uint32_t i = 0; i < me->local->join.seed_count; i++)
        if (!is_copy_seed(me, i) && !is_in_document(me->cluster->ring, me->local->join.seeds[i]))
            return true;
    return false;
}

/** Returns true if a node that runs a member's restored backup was seen earlier, but is not alive
 *  now. */
static bool misses_copy(const kvi_identity *me)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(me->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (!members[i].lost && address_of_copy(me, members[i].node_id) &&
            kvi_gossip_state(me->local->gossip, members[i].node_id) != KVI_GOSSIP_ALIVE)
            return true;
    return false;
}

static void found_original(kvi_identity *me, uint64_t node, const char *address)
{
    if (!me->probation.original_runs)
        kvi_local_log(me->local, KV_LOG_WARN, "original-in-use", kvi_log_id("node", node),
                      kvi_log_text("address", address));
    me->probation.original_runs = true;
}

static bool is_at(const kvi_wire_contact *contact, const char *address)
{
    return kvi_slice_eq(contact->address, kvi_slice_of_text(address));
}

/** Returns true if a member's contact list shows that the original node of a restored backup still
 *  runs: an entry that is not marked dead has the backup's node id, but another address. */
static bool lists_original(const kvi_identity *me, kvi_wire_items list)
{
    kvi_wire_items_iter it;
    kvi_wire_contact contact;

    kvi_wire_items_begin(&it, list);
    while (kvi_wire_contacts_next(&it, &contact)) {
        const char *copy = address_of_copy(me, contact.node);

        if (copy && contact.state != KVI_GOSSIP_DEAD && !is_at(&contact, copy))
            return true;
    }
    return false;
}

static void take_list(kvi_identity *me, kvi_wire_items list)
{
    kvi_probation *p = &me->probation;
    uint64_t now = me->cluster->now_ns;

    if (lists_original(me, list)) {
        p->gone_since = 0;
    } else if (p->gone_since == 0) {
        p->gone_since = now;
    } else if (now - p->gone_since >= KVI_INQUIRY_STEADY_NS && !p->original_runs &&
               (p->other_seeds || !expects_copies(me))) {
        end(me, "the members have no contact with the original");
    }
}

/** Returns true if a member's contact list has this node at its new address, which shows that the
 *  member belongs to the cluster of restored backups. */
static bool lists_this_copy(const kvi_identity *me, kvi_wire_items list)
{
    kvi_wire_items_iter it;
    kvi_wire_contact contact;

    kvi_wire_items_begin(&it, list);
    while (kvi_wire_contacts_next(&it, &contact))
        if (contact.node == me->cluster->self)
            return is_at(&contact, me->local->advertise);
    return false;
}

/** Handles a member's contact list that shows this node at its new address, which can end the
 *  probation. First adopts the list's addresses, because those in this node's ring document may
 *  lead to the original nodes. epoch: that of the sender's ring document. */
static void resume(kvi_identity *me, kvi_wire_items list, uint64_t epoch)
{
    kvi_probation *p = &me->probation;
    kvi_wire_items_iter it;
    kvi_wire_contact c;

    kvi_wire_items_begin(&it, list);
    while (kvi_wire_contacts_next(&it, &c)) {
        char address[KVI_WIRE_CONTACT_MAX + 1] = "";
        const kvi_gossip_member member = {.node = c.node,
                                          .session_id = c.session_id,
                                          .address = address,
                                          .incarnation = c.incarnation,
                                          .state = (enum kvi_gossip_state)c.state};

        if (c.address.len == 0 || kvi_gossip_state(me->local->gossip, c.node) == KVI_GOSSIP_ALIVE)
            continue;
        memcpy(address, c.address.data, c.address.len);
        kvi_gossip_set_member(me->local->gossip, me->cluster->now_ns, &member,
                              me->local->gossip_port);
    }
    if (p->known_since == 0)
        p->known_since = me->cluster->now_ns;
    p->known_epoch = kvi_max_u64(p->known_epoch, epoch);
    /* Unless the backups of all members are running, delay the end of the probation: the sender may
     * have restarted too, and not know all members yet. */
    if (!(p->other_seeds && p->original_runs) &&
        (are_complete(me) || me->cluster->now_ns - p->known_since >= KVI_INQUIRY_STEADY_NS))
        end(me, "a member knows it at this address");
}

bool kvi_probation_answered(kvi_identity *me, const kvi_wire_header *h, const char *address,
                            unsigned tag, kvi_wire_reader messages)
{
    kvi_probation *p = &me->probation;
    const char *copy = address_of_copy(me, h->from_node);
    bool on_probation = memcmp(h->uuid, kvi_ring_uuid(me->cluster->ring), sizeof h->uuid) != 0;
    kvi_wire_items list;

    if (!kvi_inquiry_list(messages, &list))
        return false;
    if (!on_probation && lists_this_copy(me, list)) {
        if (tag < me->local->join.seed_count && strcmp(me->local->join.seeds[tag], address) == 0)
            p->other_seeds &= ~(UINT64_C(1) << tag); /* the seed is a restored backup after all */
        resume(me, list, h->epoch);
        return !p->on;
    }
    if (on_probation || (copy && (is_of_known_session(me, h) || strcmp(copy, address) == 0))) {
        if (copy && tag < me->local->join.seed_count && !is_copy_seed(me, tag)) {
            p->copy_seeds |= UINT64_C(1) << tag;
            if (expects_copies(me))
                p->answered_at = me->cluster->now_ns;
        }
        return false;
    }
    p->answered_at = me->cluster->now_ns;
    if (tag != KVI_INQUIRY_NO_SEED)
        p->other_seeds |= UINT64_C(1) << tag;
    if (copy)
        found_original(me, h->from_node, address);
    else
        take_list(me, list);
    return !p->on;
}

/** Returns true if the sender is a client or a joining node, and must be refused for now: it would
 *  get this node's ring document, which may still have the addresses from before the restore. */
static bool is_too_early(const kvi_identity *me, const kvi_wire_header *h)
{
    return kvi_ring_epoch(me->cluster->ring) < me->probation.known_epoch &&
           !kvi_ring_member_of(me->cluster->ring, h->from_node);
}

bool kvi_probation_admits(const kvi_identity *me, kvi_wire_header *h)
{
    bool on = me->probation.on;
    uint8_t uuid[KVI_WIRE_UUID_LEN];

    if (!me->cluster->ring)
        return true;
    if (KVI_UNLIKELY(me->probation.known_epoch > 0) && !on && is_too_early(me, h))
        return false;
    if (memcmp(h->uuid, kvi_ring_uuid(me->cluster->ring), sizeof uuid) == 0)
        return KVI_LIKELY(!on) || is_of_known_session(me, h);
    probation_uuid(me->cluster->ring, uuid);
    if (memcmp(h->uuid, uuid, sizeof uuid) != 0 || (!on && !is_of_known_session(me, h)))
        return !on;
    memcpy(h->uuid, kvi_ring_uuid(me->cluster->ring), sizeof uuid);
    return true;
}

/** Sends the inquiry about which members are alive to three kinds of address: this node's former
 *  one, that of the next member in the ring document, and every second seed. So each seed is asked
 *  within two rounds. */
static void inquire(kvi_identity *me)
{
    const uint8_t *uuid = kvi_ring_uuid(me->cluster->ring);
    uint32_t count, turn = me->probation.turn++;
    const kvi_ring_member *members = kvi_ring_members(me->cluster->ring, &count);
    const kvi_ring_member *self = kvi_ring_member_of(me->cluster->ring, me->cluster->self);
    const kvi_ring_member *next = &members[turn % count];

    kvi_inquiry_send(me->local->peers, uuid, me->local->advertise, self->address,
                     KVI_INQUIRY_NO_SEED);
    if (next != self)
        kvi_inquiry_send(me->local->peers, uuid, me->local->advertise, next->address,
                         KVI_INQUIRY_NO_SEED);
    for (uint32_t i = turn % 2; i < me->local->join.seed_count; i += 2) {
        if (strcmp(me->local->join.seeds[i], me->local->advertise) == 0)
            continue;
        kvi_inquiry_send(me->local->peers, uuid, me->local->advertise, me->local->join.seeds[i], i);
        if (!is_copy_seed(me, i))
            kvi_inquiry_send(me->local->peers, me->local->peers->header.uuid, me->local->advertise,
                             me->local->join.seeds[i], i);
    }
}

static bool has_majority(const kvi_identity *me)
{
    uint32_t count, alive = 0;
    const uint64_t *voters = kvi_ring_voters(me->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        alive += kvi_gossip_state(me->local->gossip, voters[i]) == KVI_GOSSIP_ALIVE;
    return 2 * alive > count;
}

/** Returns true if two conditions hold. First, the ring document has this node's new address.
 *  Second, each member is alive, is lost, or is known only at the address that the document gives
 *  for it. */
static bool follows_document(const kvi_identity *me)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(me->cluster->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (!members[i].lost &&
            kvi_gossip_state(me->local->gossip, members[i].node_id) != KVI_GOSSIP_ALIVE &&
            strcmp(kvi_local_address_of(me->local, &members[i]), members[i].address) != 0)
            return false;
    return !is_elsewhere(me);
}

const char *kvi_probation_step(const kvi_identity *me)
{
    if (me->probation.original_runs)
        return "the node is a backup, and an original still runs: for a drill, open each copy "
               "with KV_NEW_CLUSTER; to give up the writes since the backups, stop the originals "
               "and restart the backups";
    return "the node is a backup, and waits for those of the other members: start them, with each "
           "other as seeds; if most have none, see Losing a majority in kv_recovery(7)";
}

bool kvi_probation_tick(kvi_identity *me)
{
    kvi_probation *p = &me->probation;
    uint64_t now = me->cluster->now_ns, silent_ns = now - p->answered_at;
    bool misses = misses_copy(me);

    p->ask_at = now + KVI_INQUIRY_PERIOD_NS;
    if (!misses)
        p->together_at = now;
    if (follows_document(me) && !(p->other_seeds && p->original_runs)) {
        p->known_epoch = kvi_max_u64(p->known_epoch, kvi_ring_epoch(me->cluster->ring));
        end(me, "the ring has its address");
        return true;
    }
    if (!p->original_runs && has_majority(me) && !are_complete(me) &&
        (!misses || now - p->together_at >= KVI_PROBATION_LONGEST_NS) &&
        silent_ns >= (expects_copies(me) ? KVI_PROBATION_LONGEST_NS : KVI_PROBATION_SILENT_NS)) {
        end(me, "no other member answers");
        return true;
    }
    if (!p->logged && p->turn >= KVI_PROBATION_SILENT_NS / KVI_INQUIRY_PERIOD_NS) {
        p->logged = true;
        kvi_local_log(me->local, KV_LOG_WARN, "backup-stays-apart",
                      kvi_log_text("why", p->original_runs     ? "an original is in use"
                                          : expects_copies(me) ? "a seed has not answered"
                                                               : "the original may be in use"),
                      kvi_log_text("step", kvi_probation_step(me)));
    }
    inquire(me);
    return false;
}

uint64_t kvi_probation_deadline(const kvi_identity *me)
{
    return me->probation.on && !kvi_local_is_out(me->local) ? me->probation.ask_at : UINT64_MAX;
}
