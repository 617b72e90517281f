/*
 * A model of a CASPaxos register: voters whose disks are slow, proposers that give up, and a
 * network that loses, duplicates and reorders messages. Each change appends its number to the
 * value, so a value shows all changes before it. Always:
 *
 * 1. Of any two values that are read or written, one is a prefix of the other, and no value has a
 *    number twice.
 * 2. An operation sees everything that was done before it began, and the value of a change ends
 *    with its number.
 * 3. A change that was given up before an accept was sent is in no value.
 * 4. When the faults have ended, a read and a change succeed.
 *
 * SEED: the first seed. 10 * SEEDS seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "cluster/paxos/proposer.h"
#include "sim/scale.h"

#define SEEDS       KVT_SCALED(60u)
#define MORE        10u /* ten runs cost as much as one seed of the cluster swarm */
#define STEPS       3000u
#define VOTERS_MAX  7u
#define CLIENTS_MAX 5u
#define FLYING_MAX  256u
#define LAGGING_MAX 16u
#define CHAIN_MAX   1024u

typedef struct message {
    bool answer;
    /* life: the session of the client. Answers to earlier sessions are dropped. */
    unsigned client, voter, life;
    kvi_paxos_request request;
    kvi_paxos_answer reply;
    kvi_buf value;
} message;

/* A state that is being written to the disk, and the answer that may be sent afterwards. */
typedef struct writing {
    kvi_buf bytes;
    message answer;
} writing;

typedef struct voter {
    kvi_buf disk;   /* empty: nothing was ever written */
    kvi_buf memory; /* the last element of writing */
    writing writing[LAGGING_MAX];
    unsigned lagging;
} voter;

typedef struct client {
    kvi_paxos_proposer p;
    bool busy, reading;
    unsigned life;
    uint32_t number;      /* the number that this change appends */
    uint32_t length_then; /* known length of the value when the operation began */
} client;

typedef struct model {
    kvi_mem mem;
    kvt_rng rng;
    uint64_t ids[VOTERS_MAX];
    unsigned voter_count, client_count, flying;
    voter voters[VOTERS_MAX];
    client clients[CLIENTS_MAX];
    message messages[FLYING_MAX];
    unsigned loss, doubling, crashes; /* out of 100, 100 and 10,000 */
    uint32_t chain[CHAIN_MAX], length, numbers;
    bool void_numbers[CHAIN_MAX]; /* given up before an accept was sent */
    uint32_t ended;
    const char *broken;
} model;

#define DO(call) cr_assert_eq((call), KV_OK)

static void blame(model *m, const char *why)
{
    if (!m->broken)
        m->broken = why;
}

static bool chance(model *m, unsigned of, unsigned percent)
{
    return kvt_rng_below(&m->rng, of) < percent;
}

/* --- the network ---------------------------------------------------------------------------- */

static void send(model *m, const message *what, kvi_slice value)
{
    message *slot = &m->messages[m->flying];

    if (m->flying == FLYING_MAX || chance(m, 100, m->loss))
        return;
    *slot = *what;
    kvi_buf_init(&slot->value, &m->mem);
    DO(kvi_buf_set(&slot->value, value.data, value.len));
    m->flying++;
}

static void ask_all(model *m, unsigned i)
{
    client *c = &m->clients[i];
    message out = {.client = i, .life = c->life, .request = kvi_paxos_request_of(&c->p)};

    for (out.voter = 0; out.voter < m->voter_count; out.voter++)
        send(m, &out, out.request.value);
}

/* --- voters ------------------------------------------------------------------------------- */

static void state_of(const kvi_buf *bytes, kvi_paxos_state *s)
{
    *s = (kvi_paxos_state){{0, 0}, {0, 0}, {NULL, 0}};
    if (bytes->len > 0)
        DO(kvi_paxos_decode(kvi_buf_slice(bytes), s));
}

static void asked(model *m, message *in)
{
    voter *v = &m->voters[in->voter];
    writing *w = &v->writing[v->lagging];
    message out = {.answer = true, .client = in->client, .voter = in->voter, .life = in->life};
    kvi_paxos_state s;

    if (v->lagging == LAGGING_MAX)
        return;
    in->request.value = kvi_buf_slice(&in->value);
    state_of(in->request.kind == KVI_PAXOS_READ ? &v->disk : &v->memory, &s);
    if (!kvi_paxos_vote(&s, &in->request, &out.reply)) {
        send(m, &out, out.reply.value);
        return;
    }
    kvi_buf_init(&w->bytes, &m->mem);
    kvi_buf_init(&out.value, &m->mem);
    DO(kvi_buf_set(&out.value, out.reply.value.data, out.reply.value.len));
    DO(kvi_paxos_encode(&s, &w->bytes));
    DO(kvi_buf_set(&v->memory, w->bytes.data, w->bytes.len));
    w->answer = out;
    v->lagging++;
}

/* Completes the oldest write. told: then sends its answer. */
static void written(model *m, voter *v, bool reported)
{
    writing w = v->writing[0];

    memmove(v->writing, v->writing + 1, --v->lagging * sizeof w);
    DO(kvi_buf_set(&v->disk, w.bytes.data, w.bytes.len));
    if (reported)
        send(m, &w.answer, kvi_buf_slice(&w.answer.value));
    kvi_buf_deinit(&w.answer.value);
    kvi_buf_deinit(&w.bytes);
}

static void voter_crashes(model *m, voter *v)
{
    unsigned kept = (unsigned)kvt_rng_below(&m->rng, v->lagging + 1);

    while (kept-- > 0)
        written(m, v, false);
    while (v->lagging > 0) {
        writing *w = &v->writing[--v->lagging];

        kvi_buf_deinit(&w->answer.value);
        kvi_buf_deinit(&w->bytes);
    }
    DO(kvi_buf_set(&v->memory, v->disk.data, v->disk.len));
}

/* --- checks of the register ----------------------------------------------------------------- */

/* Checks a decided value: it must extend the known value, or be a prefix of it. Returns its
 * length. */
static uint32_t learn(model *m, kvi_slice value)
{
    uint32_t length = (uint32_t)(value.len / sizeof *m->chain);
    uint32_t common = length < m->length ? length : m->length;

    if (common > 0 && memcmp(value.data, m->chain, common * sizeof *m->chain) != 0)
        blame(m, "two values that do not follow on each other");
    if (length <= m->length || m->broken)
        return length;
    memcpy(m->chain, value.data, value.len);
    for (uint32_t i = m->length; i < length; i++) {
        if (m->void_numbers[m->chain[i]])
            blame(m, "a change that was never sent");
        for (uint32_t k = 0; k < i; k++)
            if (m->chain[k] == m->chain[i])
                blame(m, "a change was made twice");
    }
    m->length = length;
    return length;
}

/* --- clients ------------------------------------------------------------------------------ */

static void client_begins(model *m, unsigned i, bool read)
{
    client *c = &m->clients[i];

    c->busy = true;
    c->reading = read;
    c->length_then = m->length;
    c->number = read ? 0 : m->numbers++;
    cr_assert_eq(kvi_paxos_begin(&c->p, read), KVI_PAXOS_SEND);
    ask_all(m, i);
}

static void client_gives_up(model *m, client *c)
{
    c->busy = false;
    m->void_numbers[c->number] = !c->reading && !kvi_paxos_has_sent_accept(&c->p);
    for (uint32_t i = 0; !c->reading && !kvi_paxos_has_sent_accept(&c->p) && i < m->length; i++)
        if (m->chain[i] == c->number)
            blame(m, "a change that was never sent");
}

static void client_done(model *m, client *c)
{
    kvi_slice value = kvi_buf_slice(&c->p.value);
    uint32_t length = learn(m, value);

    c->busy = false;
    m->ended++;
    if (length < c->length_then + !c->reading)
        blame(m, "an operation did not see one that was done before");
    if (!c->reading && (length == 0 || memcmp((const uint8_t *)value.data + value.len - 4,
                                              &c->number, sizeof c->number) != 0))
        blame(m, "a change is not in its own value");
}

static void client_turns(model *m, unsigned i, enum kvi_paxos_next next)
{
    client *c = &m->clients[i];

    if (next == KVI_PAXOS_CHANGE) {
        DO(kvi_buf_append(&c->p.value, &c->number, sizeof c->number));
        next = kvi_paxos_propose(&c->p);
    }
    if (next == KVI_PAXOS_SEND)
        ask_all(m, i);
    else if (next == KVI_PAXOS_DONE)
        client_done(m, c);
    else if (next == KVI_PAXOS_UNCERTAIN)
        client_gives_up(m, c);
}

/* Restarts a client. It keeps only its id, and forgets the ballots that it has used. */
static void client_crashes(model *m, unsigned i)
{
    client *c = &m->clients[i];

    if (c->busy)
        client_gives_up(m, c);
    kvi_paxos_deinit(&c->p);
    kvi_paxos_init(&c->p, &m->mem, 100 + i, 0, m->ids, m->voter_count);
    c->life++;
}

/* --- events --------------------------------------------------------------------------------- */

static void deliver(model *m)
{
    unsigned at = (unsigned)kvt_rng_below(&m->rng, m->flying);
    message in = m->messages[at];
    bool again = m->flying < FLYING_MAX && chance(m, 100, m->doubling);

    if (again) {
        kvi_buf_init(&in.value, &m->mem);
        DO(kvi_buf_set(&in.value, m->messages[at].value.data, m->messages[at].value.len));
    } else {
        m->messages[at] = m->messages[--m->flying];
    }
    if (!in.answer) {
        asked(m, &in);
    } else if (in.life == m->clients[in.client].life && m->clients[in.client].busy) {
        in.reply.value = kvi_buf_slice(&in.value);
        client_turns(m, in.client,
                     kvi_paxos_receive(&m->clients[in.client].p, m->ids[in.voter], &in.reply));
    }
    kvi_buf_deinit(&in.value);
}

static void client_acts(model *m, unsigned i)
{
    client *c = &m->clients[i];

    if (!c->busy)
        client_begins(m, i, m->numbers == CHAIN_MAX || chance(m, 100, 30));
    else if (chance(m, 100, 5))
        client_gives_up(m, c);
    else
        client_turns(m, i, kvi_paxos_retry(&c->p));
}

static void step(model *m)
{
    unsigned i = (unsigned)kvt_rng_below(&m->rng, m->voter_count);
    unsigned k = (unsigned)kvt_rng_below(&m->rng, m->client_count);

    if (chance(m, 10000, m->crashes))
        voter_crashes(m, &m->voters[i]);
    if (chance(m, 10000, m->crashes))
        client_crashes(m, k);
    if (m->voters[i].lagging > 0 && chance(m, 100, 60))
        written(m, &m->voters[i], true);
    if (m->flying > 0 && chance(m, 100, 95))
        deliver(m);
    else if (m->flying == 0 || chance(m, 100, 60))
        client_acts(m, k);
}

/* Runs one client alone, without any failures. */
static void recover(model *m, bool read)
{
    client *c = &m->clients[0];

    m->loss = m->doubling = 0;
    for (unsigned i = 0; i < m->client_count; i++)
        client_crashes(m, i);
    client_begins(m, 0, read);
    for (unsigned i = 0; c->busy && i < 10000; i++) {
        for (unsigned k = 0; k < m->voter_count; k++)
            if (m->voters[k].lagging > 0)
                written(m, &m->voters[k], true);
        if (m->flying > 0)
            deliver(m);
        else if (i % 16 == 15)
            client_turns(m, 0, kvi_paxos_retry(&c->p));
    }
    if (c->busy)
        blame(m, "all are well, and nothing comes through");
}

static void model_init(model *m, uint64_t seed)
{
    kvi_mem_init(&m->mem, NULL);
    kvt_rng_init(&m->rng, seed);
    m->voter_count = 1 + (unsigned)kvt_rng_below(&m->rng, VOTERS_MAX);
    m->client_count = 1 + (unsigned)kvt_rng_below(&m->rng, CLIENTS_MAX);
    m->loss = (unsigned)kvt_rng_below(&m->rng, 30);
    m->doubling = (unsigned)kvt_rng_below(&m->rng, 30);
    m->crashes = (unsigned)kvt_rng_below(&m->rng, 200);
    for (unsigned i = 0; i < m->voter_count; i++) {
        m->ids[i] = 10 + i;
        kvi_buf_init(&m->voters[i].disk, &m->mem);
        kvi_buf_init(&m->voters[i].memory, &m->mem);
    }
    for (unsigned i = 0; i < m->client_count; i++)
        kvi_paxos_init(&m->clients[i].p, &m->mem, 100 + i, 0, m->ids, m->voter_count);
}

static void model_deinit(model *m)
{
    for (unsigned i = 0; i < m->voter_count; i++) {
        voter_crashes(m, &m->voters[i]);
        kvi_buf_deinit(&m->voters[i].disk);
        kvi_buf_deinit(&m->voters[i].memory);
    }
    for (unsigned i = 0; i < m->client_count; i++)
        kvi_paxos_deinit(&m->clients[i].p);
    while (m->flying > 0)
        kvi_buf_deinit(&m->messages[--m->flying].value);
}

static bool run_seed(uint64_t seed, uint64_t *ended)
{
    model *m = calloc(1, sizeof *m);
    bool good;

    cr_assert_not_null(m);
    model_init(m, seed);
    for (unsigned i = 0; i < STEPS && !m->broken; i++)
        step(m);
    recover(m, true);
    recover(m, false);
    good = !m->broken;
    if (!good)
        fprintf(stderr, "paxos: SEED=%llu: %s (%u voters, %u clients)\n", (unsigned long long)seed,
                m->broken, m->voter_count, m->client_count);
    *ended += m->ended;
    model_deinit(m);
    free(m);
    return good;
}

Test(paxos, register_is_linearizable)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = MORE * kvt_seeds(1, SEEDS), ended = 0;
    unsigned failed = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        failed += !run_seed(seed, &ended);
    fprintf(stderr, "paxos: %llu seeds, %llu operations, %u failed\n", (unsigned long long)seeds,
            (unsigned long long)ended, failed);
    cr_assert_eq(failed, 0, "%u seeds failed", failed);
}
