/*
 * Votes on registers; see the header for the contract.
 *
 * A vote is an update of the stored object, so it has the lock of the key. The only exception is a
 * READ of a key that has no vote in progress. It needs no update, because the stored register is
 * durable then.
 */
#include "cluster/replica/answers/vote.h"

#include "cluster/port/story.h"
#include "cluster/replica/acceptor/ballot_floor.h"
#include "cluster/replica/register_copy.h"
#include "cluster/replica/stored/key.h"
#include "system/base/arena.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* A vote in progress holds three copies of the proposed version: received, decoded and stored. */
#define VERSION_COPIES 3u
/* New requests for a vote are refused once the votes in progress take 2/8 of the memory budget.
 * ACCEPTs are refused only at 3/8. */
#define VOTES_DIVISOR  8u

static_assert((int)KVI_WIRE_REGISTER_READ == (int)KVI_PAXOS_READ &&
                  (int)KVI_WIRE_REGISTER_PREPARE == (int)KVI_PAXOS_PREPARE &&
                  (int)KVI_WIRE_REGISTER_ACCEPT == (int)KVI_PAXOS_ACCEPT,
              "messages have the numbers of enum kvi_paxos_kind");

typedef struct kvi_vote {
    kvi_replica *replica;
    uint64_t from, id;
    size_t cost; /* this vote's share of kvi_replica.vote_bytes */
    uint32_t space;
    uint64_t epoch; /* the epoch of the proposer's ring document */
    uint64_t token;
    uint64_t hash; /* hash of the register's key, to look up its promise (promises.h) */
    kvi_slice key;
    kvi_paxos_request request; /* the value of an ACCEPT is an encoded version with its history */
    int64_t expired_ms;        /* the answer omits a value that has expired by then; 0: none */
    kvi_guard_wish guard;      /* a PREPARE's request to block other proposers (guards.h) */
    bool brief;                /* a READ that needs only the ballot */
    bool bare;                 /* a READ that needs the version, but not its value */
    bool puts;                 /* a PREPARE of a put, which a full disk may refuse */
    bool needed;  /* an ACCEPT for a key that moves to new owners; not refused for a full disk */
    bool awaited; /* an ACCEPT that a get or delete waits for; may use the reserved disk space */
    bool regains; /* an ACCEPT of this node's proposer that may overwrite a corrupt register */
    bool updates; /* `update` and `proposed` are initialized */
    bool counted; /* the vote is counted in kvi_replica.voting */

    kvi_paxos_answer answer; /* set by vote() */
    kvi_buf found; /* the stored register, if a READ has loaded it without using `update` */
    kvi_buf value; /* the value of the answer, unless that is in `found` */
    kvi_store_read read;
    kvi_update update;
    kvi_object proposed;
    kvi_object_room room; /* storage of `proposed` */
    /* Number of entries in proposed.seen before the Paxos ballots were removed from that vector. */
    uint32_t entries;
    kvi_arena arena;
    KVI_ARENA_REGION(region, 2048); /* enough for values of about 150 bytes */
    /* KVI_KEY_HEAD_MAX bytes for a key prefix, then the key, then the request's value. */
    uint8_t bytes[];
} kvi_vote;

static size_t size_of(kvi_slice key, kvi_slice value)
{
    return sizeof(kvi_vote) + KVI_KEY_HEAD_MAX + key.len + value.len;
}

/* --- votes that are not durable yet ----------------------------------------------------------- */

static int count_in(kvi_vote *v)
{
    int err = kvi_map_count_up(&v->replica->voting, v->hash);

    v->counted = err == KV_OK;
    return err;
}

static void count_out(kvi_vote *v)
{
    if (v->counted)
        kvi_map_count_down(&v->replica->voting, v->hash);
    v->counted = false;
}

/* --- deciding --------------------------------------------------------------------------------- */

/* Returns the least ballot that this replica may vote on. A vote on a lower ballot may break a
 * promise made before a restart, or the ballot may belong to an earlier tombstone generation. If
 * the replica chooses the ballot itself, the ballot must also exceed the least ballots that the
 * other voters accept. It must exceed the counter 1 too, which a register's history may use for its
 * oldest entry, the horizon (register.h). */
static kvi_paxos_ballot least_ballot(const kvi_vote *v)
{
    const kvi_cluster *c = v->replica->cluster;
    const kvi_promises *promises = &v->replica->promises;
    uint64_t generation = kvi_generations_floor(&v->replica->generations, v->token);

    if (v->request.kind == KVI_PAXOS_PREPARE && v->request.ballot.counter == 0)
        return (kvi_paxos_ballot){kvi_max_u64(kvi_ballot_floor_highest(c, generation), 1), 0};
    if (v->request.kind == KVI_PAXOS_ACCEPT && v->epoch == promises->plan_epoch)
        return (kvi_paxos_ballot){kvi_register_first_of(generation) + promises->plan_floor, 0};
    return (kvi_paxos_ballot){kvi_ballot_floor_own(c, generation), 0};
}

static kvi_paxos_ballot higher(kvi_paxos_ballot a, kvi_paxos_ballot b)
{
    return kvi_paxos_compare(a, b) < 0 ? b : a;
}

static bool passes_guard(const kvi_vote *v)
{
    kvi_replica *r = v->replica;
    uint64_t proposer = v->request.ballot.node;

    if (v->request.kind == KVI_PAXOS_ACCEPT)
        kvi_guards_end(&r->guards, v->hash, proposer, r->cluster->now_ns);
    return v->request.kind != KVI_PAXOS_PREPARE ||
           kvi_guards_admit(&r->guards, v->hash, proposer, v->guard, r->cluster->now_ns);
}

/* Decides the Paxos vote on the basis of the stored ballots *r. Returns true if the vote has
 * changed those ballots. */
static bool vote(kvi_vote *v, kvi_register *r)
{
    kvi_generations *g = &v->replica->generations;
    kvi_paxos_state state = {r->promised, r->accepted, {NULL, 0}};

    if (v->request.kind != KVI_PAXOS_READ) {
        state.promised = higher(state.promised, least_ballot(v));
        state.promised = higher(state.promised, kvi_promises_find(&v->replica->promises, v->hash));
    }
    if (!passes_guard(v)) {
        v->answer = (kvi_paxos_answer){
            .kind = v->request.kind, .ballot = v->request.ballot, .seen = state.promised};
        return false;
    }
    if (!kvi_paxos_vote(&state, &v->request, &v->answer)) {
        if (v->request.kind == KVI_PAXOS_ACCEPT &&
            v->request.ballot.counter < kvi_register_first_of(kvi_generations_floor(g, v->token)))
            v->replica->interrupted_ns = v->replica->cluster->now_ns;
        return false;
    }
    g->voted = kvi_max_u64(g->voted, state.promised.counter >> KVI_REGISTER_GENERATION_BITS);
    r->accepted = state.accepted;
    r->promised = state.promised;
    if (v->request.kind == KVI_PAXOS_ACCEPT)
        r->promised = kvi_register_next(state.accepted);
    return true;
}

/* Returns true if the disk may be full: the last vote got KV_ENOSPC, or free space is low. */
static bool may_be_full(const kvi_replica *r)
{
    return r->full || (r->cluster->disk_is_low && r->cluster->disk_is_low(r->cluster->user));
}

static bool lends_reserve(const kvi_cluster *c)
{
    return c->lends_reserve && c->lends_reserve(c->user);
}

/* Avoids writing and syncing a promise if this node will refuse all lower ballots after a restart
 * anyway (ballot_floor.h). A new owner of the key still stores its promises, because it copies
 * registers without checking that ballot floor (register_copy.h). If the key has another vote in
 * progress, the answer still waits for a sync, because the version in the answer might not be
 * durable yet. */
static void spare_disk(kvi_vote *v)
{
    kvi_replica *r = v->replica;
    uint64_t generation = kvi_generations_own(&r->generations, v->token);

    if (!kvi_ballot_floor_covers(r->cluster, generation, v->answer.ballot.counter) ||
        kvi_register_is_incoming(r->cluster, v->space, v->token))
        return;
    if (kvi_map_count_of(&r->voting, v->hash) == 1)
        v->update.durability = KV_MEMORY;
    if (!(v->puts && may_be_full(r)) &&
        kvi_promises_keep(&r->promises, v->hash, v->answer.ballot, generation))
        v->update.items[0].changed = false;
}

/* Encodes o, without its value if that has expired or is not wanted. */
static int encode_wanted(kvi_vote *v, const kvi_object *o)
{
    kvi_object shown = *o;
    kvi_sibling version;

    KVI_ASSERT(o->count == 1);
    version = o->siblings[0];
    if (v->bare || !kvi_sibling_live(&version, v->expired_ms))
        version.value = kvi_slice_of(NULL, 0);
    shown.siblings = &version;
    return kvi_object_encode(&shown, &v->value);
}

/* Adds the accepted version to the answer. o must contain no Paxos ballots. `encoded` is the
 * encoding of o, and must live as long as v. It is empty if the caller has no encoding. */
static int show_version(kvi_vote *v, const kvi_object *o, kvi_slice encoded)
{
    int err;

    if (!v->answer.granted || v->answer.seen.counter == 0 || v->brief ||
        v->request.kind == KVI_PAXOS_ACCEPT)
        return KV_OK;
    /* Fast path: if the answer omits nothing, it can use the stored bytes. */
    if (encoded.len > 0 && !v->expired_ms && !v->bare &&
        kvi_shortcut(v->replica->cluster->shortcuts, KVI_SHORTCUT_SHOW_AS_STORED)) {
        v->answer.value = encoded;
        return KV_OK;
    }
    err = v->expired_ms || v->bare ? encode_wanted(v, o) : kvi_object_encode(o, &v->value);
    v->answer.value = kvi_buf_slice(&v->value);
    return err;
}

static int check_epoch(const kvi_replica *r, uint64_t epoch)
{
    if (epoch >= kvi_ring_epoch(r->cluster->ring))
        return KV_OK;
    return kvi_error_set(KV_EBUSY, "the ring has changed since epoch %llu",
                         (unsigned long long)epoch);
}

static int take_proposed(kvi_vote *v, kvi_update_item *item, const kvi_register *ballots)
{
    kvi_object old = item->object;
    uint32_t history = v->proposed.seen.count;
    int err;

    item->object = v->proposed;
    v->proposed = old;
    err = kvi_register_put(&item->object, ballots);
    /* Fast path: if no ballot was removed from `seen` or added to it, the register equals the
     * request's value, and need not be encoded. */
    if (!err && v->entries == history && item->object.seen.count == history &&
        kvi_shortcut(v->replica->cluster->shortcuts, KVI_SHORTCUT_STORE_AS_PROPOSED))
        item->received = v->request.value;
    return err;
}

static int decide(kvi_update *u)
{
    kvi_vote *v = u->user;
    kvi_update_item *item = &u->items[0];
    kvi_register r;
    /* Check the epoch again, because the ring may have changed during the read. */
    int err = check_epoch(v->replica, v->epoch);

    if (!err)
        err = kvi_register_take(&item->object, &r);
    if (err)
        return err;
    item->changed = vote(v, &r);
    if (item->changed && v->replica->votes)
        kvi_vote_log_add(v->replica->votes, v->hash);
    if (item->changed && v->request.kind == KVI_PAXOS_PREPARE)
        spare_disk(v);
    if (v->awaited && lends_reserve(v->replica->cluster))
        u->needed = true;
    err = show_version(v, &item->object, kvi_slice_of(NULL, 0));
    if (err || !item->changed)
        return err;
    if (v->request.kind == KVI_PAXOS_ACCEPT)
        return take_proposed(v, item, &r);
    return kvi_register_put(&item->object, &r);
}

/* --- answering -------------------------------------------------------------------------------- */

/* Sends the answer to a proposer: the vote v, or the error err. After an error, v may be NULL. */
static void answer(kvi_replica *r, uint64_t to, uint64_t id, const kvi_vote *v, int err)
{
    const kvi_cluster *c = r->cluster;
    kvi_wire_message m; /* not zeroed: only the bytes of reg_answer are read */
    kvi_wire_register_answer *a = &m.u.reg_answer;

    m.kind = KVI_WIRE_REGISTER_ANSWER;
    *a = (kvi_wire_register_answer){.id = id, .err = err, .floor = c->ballots.highest};
    if (err) {
        a->epoch = c->ring ? kvi_ring_epoch(c->ring) : 0;
    } else {
        if (c->ring)
            a->epoch = KVI_REMOVALS_REPORTED | kvi_removals_bound(&r->removals, v->token, v->hash);
        a->counter = v->answer.ballot.counter;
        a->granted = v->answer.granted;
        a->restored = c->restored;
        a->durability = c->logged ? KV_DISK : KV_MEMORY;
        a->seen_counter = v->answer.seen.counter;
        a->seen_node = v->answer.seen.node;
        a->version = v->answer.value;
    }
    if (to == c->self)
        r->proposer.answered(r->proposer.user, &m);
    else
        r->effects->ops->send(r->effects, to, &m);
}

static kvi_story_subject subject(const void *of)
{
    const kvi_vote *v = of;
    const kvi_replica *r = v->replica;

    return (kvi_story_subject){r->effects, r->cluster, "voter", v->id, v->space, v->key};
}

static const char *deed(const kvi_vote *v, int err)
{
    if (err)
        return "no vote";
    if (v->request.kind == KVI_PAXOS_READ)
        return "read";
    if (!v->answer.granted)
        return "refused";
    return v->request.kind == KVI_PAXOS_PREPARE ? "promised" : "accepted";
}

static void free_vote(kvi_vote *v)
{
    kvi_replica *r = v->replica;

    r->jobs--;
    r->vote_bytes -= v->cost;
    if (v->updates) {
        kvi_update_release(&v->update, &v->arena.mem);
        kvi_object_deinit(&v->proposed);
    }
    kvi_buf_deinit(&v->value);
    kvi_buf_deinit(&v->found);
    kvi_arena_deinit(&v->arena);
    kvi_mem_free_sized(r->mem, v, size_of(v->key, v->request.value));
}

static void finish(kvi_vote *v, int err)
{
    kvi_replica *r = v->replica;

    if (err == KV_ECANCELED)
        r->closing = true;
    /* After an I/O error the vote might not be durable. So leave it counted in `voting`, so that
     * READs of the key wait for a sync and never return the vote from memory. */
    if (err != KV_EIO)
        count_out(v);
    KVI_STORY(r->cluster, subject, v, 0, "%s for %s", deed(v, err),
              kvi_story_name(r->cluster, v->from));
    answer(r, v->from, v->id, v, err);
    free_vote(v);
}

/* --- updating --------------------------------------------------------------------------------- */

static void updated(kvi_update *u, int err)
{
    kvi_vote *v = u->user;

    if (!err && u->items[0].changed)
        kvi_promises_drop(&v->replica->promises, v->hash, v->answer.ballot);
    if (u->write.count > 0 && !u->write.needed)
        v->replica->full = err == KV_ENOSPC;
    finish(v, err);
}

static int decode_proposed(kvi_vote *v)
{
    kvi_register none;
    int err = kvi_object_decode(&v->proposed, v->request.value);

    v->entries = v->proposed.seen.count;
    if (!err)
        err = kvi_register_take(&v->proposed, &none);
    if (!err && !kvi_register_version(&v->proposed))
        err = kvi_error_set(KV_EINVAL, "a proposal has no version");
    return err;
}

/* Starts the vote's update. Even an update that changes nothing waits for a sync, because an
 * earlier vote may not be durable yet. */
static int begin_update(kvi_vote *v)
{
    kvi_replica *r = v->replica;
    bool writes = v->request.kind != KVI_PAXOS_READ;
    int err = kvi_update_init(&v->update, &v->arena.mem, 1);

    if (err)
        return err;
    kvi_object_init_in(&v->proposed, &v->arena.mem, &v->room);
    v->updates = true;
    if (v->request.kind == KVI_PAXOS_ACCEPT)
        err = decode_proposed(v);
    if (!err && writes)
        err = count_in(v);
    if (err)
        return err;
    v->update.token = v->token;
    v->update.durability = kvi_cluster_durability(r->cluster, KV_DISK);
    v->update.regains = v->regains;
    v->update.needed = v->needed || (v->request.kind == KVI_PAXOS_PREPARE && !v->puts);
    v->update.optional = v->puts;
    v->update.items[0].space = v->space;
    v->update.items[0].key = v->key;
    v->update.decide = decide;
    v->update.for_client = true;
    v->update.done = updated;
    v->update.user = v;
    if (v->request.kind == KVI_PAXOS_PREPARE)
        kvi_ballot_floor_extend(r->cluster);
    kvi_update_begin(r->updates, &v->update);
    return KV_OK;
}

/* --- reading ---------------------------------------------------------------------------------- */

static int read_register(kvi_vote *v, kvi_slice found)
{
    kvi_register r = {{0, 0}, {0, 0}};
    uint32_t entries;
    kvi_object_room room;
    kvi_object o;
    int err = KV_OK;

    kvi_object_init_in(&o, &v->arena.mem, &room);
    if (found.len > 0)
        err = kvi_object_decode(&o, found);
    entries = o.seen.count;
    if (!err)
        err = kvi_register_take(&o, &r);
    if (!err) {
        (void)vote(v, &r);
        /* The stored bytes can be sent as they are if they contain no Paxos ballots, as is
         * usual. */
        err = show_version(v, &o, o.seen.count == entries ? found : kvi_slice_of(NULL, 0));
    }
    kvi_object_deinit(&o);
    return err;
}

static void was_read(kvi_store_read *read)
{
    kvi_vote *v = KVI_CONTAINER_OF(read, kvi_vote, read);
    int err = read->err;

    if (err && err != KV_ENOTFOUND) {
        finish(v, err);
        return;
    }
    /* A vote that began during the read may have written this version without a sync, or the ring
     * may have changed. Repeat the read as an update, which waits for a sync and checks the
     * epoch. */
    if (kvi_map_find(&v->replica->voting, v->hash) || check_epoch(v->replica, v->epoch)) {
        err = begin_update(v);
        if (err)
            finish(v, err);
        return;
    }
    finish(v, read_register(v, err ? kvi_slice_of(NULL, 0) : kvi_buf_slice(&v->found)));
}

static void begin_read(kvi_vote *v)
{
    kvi_effects *e = v->replica->effects;

    v->read.key = kvi_key_data_before(v->bytes + KVI_KEY_HEAD_MAX, v->key.len, v->space, v->token);
    v->read.value = &v->found;
    v->read.for_client = true;
    v->read.done = was_read;
    e->ops->read(e, &v->read);
}

/* --- starting --------------------------------------------------------------------------------- */

static int check(const kvi_replica *r, uint64_t from, const kvi_wire_register *m)
{
    const kvi_cluster *c = r->cluster;
    const kvi_ring_space *space = c->ring ? kvi_ring_space_of(c->ring, m->space) : NULL;
    int err;

    if (!c->ring || !space)
        return kvi_error_set(KV_EUNAVAILABLE, "this node does not know the keyspace yet");
    if (space->policy.mode != KV_STRONG || m->key.len == 0 ||
        kvi_ring_token(c->ring, m->key) != m->token)
        return kvi_error_set(
            KV_EINVAL,
            "a proposal is not for a strong keyspace, or has another token than its key");
    if (KVI_UNLIKELY(c->unconfirmed) && space->policy.n > 1 && !kvi_ring_member_of(c->ring, from))
        return kvi_error_set(KV_EUNAVAILABLE, "this node has reached no member since its start");
    err = check_epoch(r, m->epoch);
    if (!err && !kvi_ring_is_holder(c->ring, kvi_ring_partition(c->ring, m->token),
                                    space->placement, c->self))
        err = kvi_error_set(KV_EUNAVAILABLE, "this node has no replica of the key");
    return err;
}

static kvi_vote *new_vote(kvi_replica *r, uint64_t from, const kvi_wire_register *m, bool regains)
{
    kvi_vote *v = kvi_mem_alloc(r->mem, size_of(m->key, m->version));
    uint8_t *key;

    if (!v)
        return NULL;
    memset(v, 0, sizeof *v);
    key = memcpy(v->bytes + KVI_KEY_HEAD_MAX, m->key.data, m->key.len);
    if (m->version.len > 0)
        memcpy(key + m->key.len, m->version.data, m->version.len);
    v->key = kvi_slice_of(key, m->key.len);
    v->replica = r;
    v->from = from;
    v->id = m->id;
    v->cost = sizeof *v + VERSION_COPIES * (m->key.len + m->version.len);
    v->space = m->space;
    v->epoch = m->epoch;
    v->token = m->token;
    v->hash = kvi_register_hash(m->space, m->token, m->key);
    v->request = (kvi_paxos_request){(enum kvi_paxos_kind)m->what,
                                     {m->counter, m->node},
                                     kvi_slice_of(key + m->key.len, m->version.len)};
    v->expired_ms = m->flags & KVI_WIRE_REGISTER_EXPIRED ? (int64_t)m->expired_ms : 0;
    if (m->flags & KVI_WIRE_REGISTER_GUARD)
        v->guard = (kvi_guard_wish){m->rank, m->hold_ms * KVI_MS_NS};
    v->brief = (m->flags & KVI_WIRE_REGISTER_BRIEF) != 0;
    v->bare = (m->flags & KVI_WIRE_REGISTER_BARE) != 0;
    v->puts = (m->flags & KVI_WIRE_REGISTER_PUTS) != 0;
    v->needed = (m->flags & KVI_WIRE_REGISTER_NEEDED) != 0;
    v->awaited = (m->flags & KVI_WIRE_REGISTER_AWAITED) != 0;
    v->regains = regains;
    kvi_arena_init(&v->arena, r->mem, v->region, sizeof v->region);
    kvi_buf_init(&v->found, r->mem); /* a single allocation gains nothing from the arena */
    kvi_buf_init(&v->value, &v->arena.mem);
    r->jobs++;
    r->vote_bytes += v->cost;
    return v;
}

static int check_memory(kvi_replica *r, const kvi_wire_register *m)
{
    size_t share = r->budget / VOTES_DIVISOR * (m->what == KVI_WIRE_REGISTER_ACCEPT ? 3 : 2);

    if (r->budget == 0 || r->vote_bytes <= kvi_answer_share(r, share))
        return KV_OK;
    r->stats.jobs_refused++;
    return kvi_error_set(KV_EBUSY, "the votes in progress use up their share of the memory");
}

static int begin(kvi_replica *r, uint64_t from, const kvi_wire_register *m, bool regains)
{
    int err = kvi_answer_check_ready(r);
    kvi_vote *v;

    if (!err)
        err = check_memory(r, m);
    if (!err)
        err = check(r, from, m);
    if (err)
        return err;
    v = new_vote(r, from, m, regains);
    if (!v)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a vote");
    if (v->request.kind == KVI_PAXOS_READ && !kvi_map_find(&r->voting, v->hash))
        begin_read(v);
    else
        err = begin_update(v);
    if (err)
        free_vote(v);
    return err;
}

int kvi_vote_request(kvi_replica *r, const kvi_wire_register *m, bool regains)
{
    return begin(r, r->cluster->self, m, regains);
}

void kvi_vote_receive(kvi_replica *r, uint64_t from, const kvi_wire_register *m)
{
    int err;

    kvi_ballot_floor_learn(r->cluster, m->floor);
    err = begin(r, from, m, false);
    if (err)
        answer(r, from, m->id, NULL, err);
}
