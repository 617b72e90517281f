/*
 * The requests of a loaded seed, and the judgment of their answers; see load.h.
 */
#include <stdio.h>
#include <string.h>

#include "sim/cluster/load/load.h"
#include "system/base/check.h"

#define HEAD_LEN   (LOAD_MARK_LEN + LOAD_DIGITS)
#define WINDOW_MAX 32u

/* --- keys and values -------------------------------------------------------------------------- */

static unsigned number_of(const load_key *k)
{
    return (unsigned)(k - k->run->keys);
}

kv_slice load_name(const load_key *k, char out[LOAD_KEY_MAX])
{
    int len = snprintf(out, LOAD_KEY_MAX, "%s%*s" LOAD_KEY_MARK "%06u", k->tagged ? LOAD_TAG : "",
                       (int)k->run->plan.key_pad, "", number_of(k));

    return (kv_slice){out, (size_t)len};
}

load_key *load_key_at(load_cluster *l, const uint8_t *digits)
{
    unsigned number = 0;

    for (unsigned i = 0; i < LOAD_DIGITS; i++) {
        if (digits[i] < '0' || digits[i] > '9')
            return NULL;
        number = number * 10 + (unsigned)(digits[i] - '0');
    }
    return number < l->count ? &l->keys[number] : NULL;
}

/* Returns the value of a key, which is valid until the next call. It cannot be compressed. */
static kv_slice value_of(const load_key *k)
{
    load_cluster *l = k->run;

    (void)snprintf((char *)l->value, sizeof l->value, LOAD_VALUE_MARK "%06u", number_of(k));
    memcpy(l->value + HEAD_LEN, l->noise + kvi_mix64(number_of(k)) % LOAD_NOISE, k->len - HEAD_LEN);
    return (kv_slice){l->value, k->len};
}

static load_key *add_key(load_cluster *l, load_put put)
{
    load_key *k = &l->keys[l->count];

    KVI_ASSERT(l->count < LOAD_KEYS);
    l->count++;
    *k = (load_key){.run = l, .len = put.len, .tagged = put.tagged, .expires = put.expires};
    k->space = put.space < LOAD_SPACES ? put.space : load_draw(l, l->plan.spaces);
    k->put_ns = load_now(l);
    return k;
}

uint64_t load_live_bytes(const load_cluster *l, unsigned space)
{
    uint64_t bytes = 0;

    for (const load_key *k = l->keys; k < l->keys + l->count; k++)
        if ((k->state == LOAD_STORED || k->state == LOAD_UNKNOWN) &&
            (space == LOAD_SPACES || k->space == space))
            bytes += k->len + l->plan.key_pad + LOAD_OVERHEAD;
    return bytes;
}

/* --- answers ---------------------------------------------------------------------------------- */

/* Returns true for a put that "Overload" in kv_cluster(7) leaves out of its promise (load.h, 5). */
static bool may_be_uncertain(const load_key *k)
{
    const load_cluster *l = k->run;

    return l->flooded && load_sending_ns(l, k->len) >= SWARM_S / 5;
}

static void judge_error(load_key *k, const char *call, int err)
{
    static const char *const KINDS[] = {"siblings", "last-write-wins", "strong"};
    load_cluster *l = k->run;
    enum load_rule rule = l->flooded ? LOAD_RULE_REFUSAL : LOAD_RULE_CALLS;

    l->good += err == KV_OK;
    l->failed += err != KV_OK;
    if (load_may_be_late(l) || (err == KV_EUNCERTAIN && may_be_uncertain(k)))
        return;
    if (load_judge(l, LOAD_RULE_UNCERTAIN, err != KV_EUNCERTAIN,
                   "the %s of key %u (%s) %s a flood is KV_EUNCERTAIN: %s", call, number_of(k),
                   KINDS[l->plan.kinds[k->space]], l->flooded ? "in" : "without",
                   kv_error_detail()))
        (void)load_judge(l, rule, err == KV_OK || (l->flooded && err == KV_EBUSY),
                         "the %s of key %u (%s) is %s: %s", call, number_of(k),
                         KINDS[l->plan.kinds[k->space]], kv_strerror(err), kv_error_detail());
}

static void end_put(load_key *k, const char *call, int err)
{
    judge_error(k, call, err);
    k->state = !err ? LOAD_STORED : err == KV_EUNCERTAIN ? LOAD_UNKNOWN : LOAD_REFUSED;
    k->busy = err == KV_EBUSY;
    if (k->busy && !k->run->faulty)
        (void)load_judge(k->run, LOAD_RULE_REFUSAL, !k->sent,
                         "the %s of key %u is KV_EBUSY after its value was sent: %s", call,
                         number_of(k), kv_error_detail());
}

void load_judge_value(load_key *k, const kv_value *value)
{
    load_cluster *l = k->run;
    bool may_have = k->state != LOAD_REFUSED && k->state != LOAD_DEAD;

    if (!value) {
        (void)load_judge(l, LOAD_RULE_DATA, k->state != LOAD_STORED || k->expires,
                         "the acknowledged key %u has no value", number_of(k));
        return;
    }
    (void)load_judge(l, LOAD_RULE_DATA, may_have, "the %s key %u has a value",
                     k->state == LOAD_DEAD ? "dead" : "refused", number_of(k));
    (void)load_judge(l, LOAD_RULE_DATA,
                     value->len == k->len && memcmp(value->data, value_of(k).data, k->len) == 0,
                     "key %u has a value that was not put", number_of(k));
}

static void ask_next(load_cluster *l)
{
    unsigned running = l->running;

    while (l->left > 0 && l->running == running) {
        l->left--;
        l->ask(l);
    }
}

static void put_answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    load_key *k = user;

    (void)ticket;
    (void)result;
    end_put(k, "put", err);
    k->run->running--;
    ask_next(k->run);
}

static void get_answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    load_key *k = user;

    (void)ticket;
    judge_error(k, "get", err == KV_ENOTFOUND ? KV_OK : err);
    if (err == KV_OK || err == KV_ENOTFOUND)
        load_judge_value(k, err ? NULL : result->values);
    k->run->running--;
    ask_next(k->run);
}

static void delete_answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    load_key *k = user;

    (void)ticket;
    (void)result;
    judge_error(k, "delete", err);
    k->state = err ? LOAD_UNKNOWN : LOAD_DEAD;
    k->run->running--;
    ask_next(k->run);
}

/* --- requests --------------------------------------------------------------------------------- */

static int submit(load_key *k, unsigned machine, uint8_t call, const kv_op *op, kv_done_fn *done)
{
    kv_request q = KV_REQUEST_INIT;
    char name[LOAD_KEY_MAX];
    int err;

    q.call = call;
    q.key = load_name(k, name);
    q.op = op;
    if (call == KV_REQUEST_PUT)
        q.value = value_of(k);
    err = kv_submit(k->run->db[machine][k->space], &q, done, k, NULL);
    if (err)
        judge_error(k, "kv_submit()", err);
    else
        k->run->running++;
    return err;
}

static kv_op op_of(load_put put)
{
    kv_op op = KV_OP_INIT;

    op.flags = put.flags;
    op.ttl_ms = put.expires ? LOAD_TTL_MS : 0;
    return op;
}

void load_submit_put(load_cluster *l, unsigned machine, load_put put)
{
    kv_op op = op_of(put);

    if (submit(add_key(l, put), machine, KV_REQUEST_PUT, &op, put_answered))
        l->count--;
}

void load_submit(load_key *k, unsigned machine, uint8_t call, uint8_t r)
{
    kv_op op = KV_OP_INIT;

    op.r = r;
    k->read_ns = load_now(k->run); /* a delete reads, too */
    (void)submit(k, machine, call, &op, call == KV_REQUEST_GET ? get_answered : delete_answered);
}

int load_put_now(load_cluster *l, unsigned machine, load_put put)
{
    load_key *k = add_key(l, put);
    char buffer[LOAD_KEY_MAX];
    kv_slice name = load_name(k, buffer), value = value_of(k);
    kv_op op = op_of(put);
    int err;

    KVI_ASSERT(l->running == 0); /* an answer would overwrite the value */
    err = kv_put(l->db[machine][k->space], name.data, name.len, value.data, value.len, &op, NULL);
    end_put(k, "put", err);
    return err;
}

void load_batch(load_cluster *l, unsigned machine, unsigned space, unsigned keys)
{
    load_key *first = &l->keys[l->count];
    kv_batch *batch = NULL;
    int err;

    if (l->plan.kinds[space] == LOAD_STRONG ||
        !load_succeeds(l, kv_batch_new(l->db[machine][space], &batch), "kv_batch_new()"))
        return;
    for (unsigned i = 0; i < keys; i++) {
        const load_key *k = add_key(l, (load_put){space, l->plan.value_len, true, false, 0});
        char buffer[LOAD_KEY_MAX];
        kv_slice name = load_name(k, buffer), value = value_of(k);

        (void)load_succeeds(l,
                            kv_batch_put(batch, name.data, name.len, value.data, value.len, NULL),
                            "kv_batch_put()");
    }
    err = kv_batch_commit(batch, NULL, NULL);
    for (unsigned i = 0; i < keys; i++)
        end_put(first + i, "batch", err);
    kv_batch_free(batch);
}

/* --- closed loops ----------------------------------------------------------------------------- */

void load_loop(load_cluster *l, void (*ask)(load_cluster *l), unsigned count, unsigned window)
{
    l->ask = ask;
    l->left = count;
    for (unsigned i = 0; i < window; i++)
        ask_next(l);
    load_drain(l);
    l->left = 0;
}

unsigned load_gentle_window(const load_cluster *l, uint32_t len)
{
    uint64_t bytes = (uint64_t)len + l->plan.key_pad;
    uint64_t one_ns = load_sending_ns(l, l->plan.n * (bytes + LOAD_OVERHEAD));
    uint64_t window = l->plan.timeout_ms * SWARM_MS / 10 / (one_ns + 1);

    window = kvi_min_u64(window, l->plan.memory / 32 / bytes);
    return (unsigned)kvi_max_u64(kvi_min_u64(window, WINDOW_MAX), 1);
}

static void ask_put(load_cluster *l)
{
    load_submit_put(l, load_any(l, l->plan.origins), l->put);
}

void load_put_many(load_cluster *l, load_put put, unsigned count)
{
    l->put = put;
    load_loop(l, ask_put, count, load_gentle_window(l, put.len));
}
