/* Asks the old owners for the least Paxos ballots that they accept; see the header for the
 * contract. */
#include "cluster/rebalance/donor_floors.h"

#include "cluster/replica/acceptor/ballot_floor.h"
#include "system/base/bytes.h"

/* A request must name a key of which the old owner is a primary. The search for such a key tries at
 * most this many keys. */
#define KEYS_MAX (UINT32_C(1) << 18)

static const kvi_backoff RESEND = {.first_ns = KVI_DONOR_FLOORS_PAUSE_NS,
                                   .max_ns = KVI_DONOR_FLOORS_PAUSE_MAX_NS};

void kvi_donor_floors_init(kvi_donor_floors *f, kvi_replica *r, bool restores)
{
    *f = (kvi_donor_floors){.replica = r, .restores = restores};
    kvi_map_init(&f->heard, r->mem);
    kvi_map_init(&f->trusted, r->mem);
}

void kvi_donor_floors_deinit(kvi_donor_floors *f)
{
    kvi_map_deinit(&f->heard);
    kvi_map_deinit(&f->trusted);
}

/* Returns true if this node may still be receiving strong keyspaces: it was restored from a backup,
 * or a plan has not yet switched reads to the new owners. */
static bool is_copying(const kvi_donor_floors *f)
{
    const kvi_ring *ring = f->replica->cluster->ring;

    return ring && kvi_ring_has_strong(ring) &&
           (f->restores || (kvi_ring_target(ring) && !kvi_ring_is_turned(ring)));
}

static const kvi_ring *donors_ring(const kvi_donor_floors *f)
{
    return kvi_ring_for_reads(f->replica->cluster->ring);
}

static bool is_current(const kvi_donor_floors *f)
{
    const kvi_ring *ring = f->replica->cluster->ring;

    return ring && f->epoch == kvi_ring_epoch(ring);
}

/* Asks an old owner for the least Paxos ballot that it accepts, unless the owner is in `asked`
 * already. If there is no memory, that owner is asked at the next attempt. */
static void ask(kvi_donor_floors *f, kvi_map *asked, const kvi_ring_space *space, uint64_t node)
{
    const kvi_ring *ring = donors_ring(f);
    kvi_effects *e = f->replica->effects;
    uint8_t key[sizeof(uint32_t)];
    kvi_wire_message m = {.kind = KVI_WIRE_REGISTER};

    if (kvi_map_find(asked, node) || kvi_map_insert(asked, node, f))
        return;
    m.u.reg = (kvi_wire_register){.id = f->id,
                                  .epoch = f->epoch,
                                  .space = space->id,
                                  .what = KVI_WIRE_REGISTER_READ,
                                  .flags = KVI_WIRE_REGISTER_BRIEF,
                                  .key = kvi_slice_of(key, sizeof key)};
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        kvi_put_u32(key, (uint32_t)kvi_mix64(f->id + f->retry.tries) + i);
        m.u.reg.token = kvi_ring_token(ring, m.u.reg.key);
        if (kvi_ring_is_primary(ring, kvi_ring_partition(ring, m.u.reg.token), space->placement,
                                node))
            break;
    }
    e->ops->send(e, node, &m);
}

/* Checks whether enough old owners of a partition have answered. Answers from all owners that were
 * not declared lost are enough. Unless this node was restored, answers from owners in f->trusted
 * are also enough, if every majority includes one of these owners. If answers are missing, sets
 * f->silent, and asks the silent owners unless `asked` is NULL. */
static void check_partition(kvi_donor_floors *f, const kvi_ring_space *space, uint32_t partition,
                            kvi_map *asked)
{
    const kvi_cluster *c = f->replica->cluster;
    uint64_t nodes[KVI_RING_N_MAX], silent = 0;
    unsigned count = kvi_ring_primaries(donors_ring(f), partition, space->placement, nodes);
    unsigned trusted = 0, open = 0;

    for (unsigned i = 0; i < count; i++) {
        if (kvi_map_find(&f->trusted, nodes[i])) {
            trusted++;
        } else if (nodes[i] != c->self && !kvi_ring_is_lost(c->ring, nodes[i])) {
            silent = kvi_map_find(&f->heard, nodes[i]) ? silent : nodes[i];
            nodes[open++] = nodes[i];
        }
    }
    if (silent == 0 || (!f->restores && count - trusted <= count / 2))
        return;
    f->silent = silent;
    for (unsigned i = 0; i < open && asked; i++)
        ask(f, asked, space, nodes[i]);
}

static bool is_copied(const kvi_donor_floors *f, const kvi_ring_space *space, uint32_t partition)
{
    const kvi_cluster *c = f->replica->cluster;

    if (f->restores)
        return kvi_ring_is_primary(donors_ring(f), partition, space->placement, c->self);
    return kvi_ring_must_compare(c->ring, partition, space->placement, c->self);
}

/* Checks all partitions of strong keyspaces that this node copies. Returns false if there are
 * none. Keyspaces with the same placement have the same owners. */
static bool check_partitions(kvi_donor_floors *f, kvi_map *asked)
{
    const kvi_cluster *c = f->replica->cluster;
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(c->ring, &count);
    bool checked[KVI_RING_PLACEMENTS] = {false}, gains = false;

    f->silent = 0;
    for (const kvi_ring_space *space = spaces; space < spaces + count; space++) {
        if (space->policy.mode != KV_STRONG || checked[space->placement])
            continue;
        checked[space->placement] = true;
        for (uint32_t p = 0; p >> kvi_ring_bits(c->ring) == 0; p++) {
            if (!is_copied(f, space, p))
                continue;
            gains = true;
            check_partition(f, space, p, asked);
        }
    }
    return gains;
}

static void inherit_if_heard(kvi_donor_floors *f, kvi_map *asked)
{
    kvi_cluster *c = f->replica->cluster;

    if (!check_partitions(f, asked)) {
        f->state = KVI_DONOR_FLOORS_INHERITED;
    } else if (f->silent == 0) {
        kvi_promises_inherit(&f->replica->promises, f->restores ? 0 : f->epoch);
        f->floor = c->ballots.own;
        f->state = KVI_DONOR_FLOORS_WRITING;
        kvi_retry_reset(&f->retry);
    }
}

void kvi_donor_floors_start(kvi_donor_floors *f)
{
    kvi_replica *r = f->replica;

    if (!is_copying(f) || is_current(f))
        return;
    kvi_donor_floors_deinit(f);
    kvi_donor_floors_init(f, r, f->restores);
    f->epoch = kvi_ring_epoch(r->cluster->ring);
    f->id = kvi_replica_new_id(r);
}

void kvi_donor_floors_answered(kvi_donor_floors *f, uint64_t from,
                               const kvi_wire_register_answer *m)
{
    if (!is_current(f) || f->state != KVI_DONOR_FLOORS_ASKING || m->id != f->id ||
        kvi_map_find(&f->trusted, from) || kvi_ring_is_missed(f->replica->cluster->ring, from))
        return;
    kvi_ballot_floor_learn(f->replica->cluster, m->floor);
    if (!kvi_map_find(&f->heard, from) && kvi_map_insert(&f->heard, from, f))
        return;
    if (m->err || m->restored || !kvi_map_insert(&f->trusted, from, f))
        inherit_if_heard(f, NULL);
}

bool kvi_donor_floors_are_awaited(const kvi_donor_floors *f, uint64_t *silent)
{
    *silent = is_current(f) && f->retry.tries >= KVI_DONOR_FLOORS_SILENT ? f->silent : 0;
    return is_copying(f) && (!is_current(f) || f->state != KVI_DONOR_FLOORS_INHERITED);
}

static uint64_t due_ns(const void *module)
{
    const kvi_donor_floors *f = module;

    return is_current(f) && f->state != KVI_DONOR_FLOORS_INHERITED ? f->retry.due_ns : UINT64_MAX;
}

static void tick(void *module)
{
    kvi_donor_floors *f = module;
    kvi_cluster *c = f->replica->cluster;
    kvi_map asked;

    if (f->state == KVI_DONOR_FLOORS_ASKING) {
        kvi_retry_tried(&f->retry, RESEND, c->now_ns);
        kvi_map_init(&asked, f->replica->mem);
        inherit_if_heard(f, &asked);
        kvi_map_deinit(&asked);
    } else if (kvi_ballot_floor_is_durable(c, f->floor)) {
        f->state = KVI_DONOR_FLOORS_INHERITED;
    } else {
        /* Ask again to persist the ballot floor, because such a request is ignored while an earlier
         * write of the floor is in progress. */
        kvi_ballot_floor_extend(c);
        f->retry.due_ns = c->now_ns + KVI_DONOR_FLOORS_POLL_NS;
    }
}

const kvi_timer kvi_donor_floors_timer = {.due_ns = due_ns, .run = tick};
