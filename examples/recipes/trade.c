/*
 * A trade of two keys, A and B, by conditional puts; see the header for the contract.
 *
 * A stored value has the host's bytes and at most one note. Every put has a context.
 *
 * 1. Get B, then A. The context of B is the id of the trade, because only one put can follow it.
 * 2. Put B: its old bytes, and an offer with the id, the key A and the new bytes.
 * 3. Put A: its new bytes, and a commit note with the id and the key B. This put decides.
 * 4. Put B: its new bytes, without a note. If this fails, the next reader of either key does it.
 *
 * A stored value is one byte for the note, and then the fields of `enum field`. Each field is its
 * length in four bytes, least significant first, and its bytes.
 */
#include "trade.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#define LENGTH_BYTES 4u
#define FIELD_MAX    ((size_t)64 << 20) /* libkv's limit for a whole value */
#define READS_MAX    4u                 /* a get gives up if it finds a new offer each time */

enum note { NO_NOTE = 1, OFFER, COMMIT };
enum field { BYTES, ID, OTHER_KEY, OFFERED_BYTES, FIELDS };

typedef struct record {
    enum note note;
    kv_slice field[FIELDS];
} record;

static record plain(kv_slice bytes)
{
    return (record){NO_NOTE, {bytes}};
}

static bool equal(kv_slice a, kv_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

/** The caller frees *out. */
static int encode(const record *r, uint8_t **out, size_t *len)
{
    uint8_t *at;

    *len = 1;
    for (unsigned i = 0; i < FIELDS; i++) {
        if (r->field[i].len > FIELD_MAX)
            return KV_ETOOBIG;
        *len += LENGTH_BYTES + r->field[i].len;
    }
    *out = at = malloc(*len);
    if (!at)
        return KV_ENOMEM;
    *at++ = (uint8_t)r->note;
    for (unsigned i = 0; i < FIELDS; i++) {
        for (unsigned byte = 0; byte < LENGTH_BYTES; byte++)
            *at++ = (uint8_t)(r->field[i].len >> 8 * byte);
        if (r->field[i].len > 0)
            memcpy(at, r->field[i].data, r->field[i].len);
        at += r->field[i].len;
    }
    return KV_OK;
}

/** The fields of *out point into data. */
static int decode(const uint8_t *data, size_t size, record *out)
{
    size_t at = 1;

    if (size == 0 || data[0] < NO_NOTE || data[0] > COMMIT)
        return KV_EFORMAT;
    out->note = (enum note)data[0];
    for (unsigned i = 0; i < FIELDS; i++) {
        size_t len = 0;

        if (size - at < LENGTH_BYTES)
            return KV_EFORMAT;
        for (unsigned byte = 0; byte < LENGTH_BYTES; byte++)
            len |= (size_t)data[at++] << 8 * byte;
        if (size - at < len)
            return KV_EFORMAT;
        out->field[i] = (kv_slice){data + at, len};
        at += len;
    }
    return at == size ? KV_OK : KV_EFORMAT;
}

static int load(kv *strong, kv_slice key, kv_result *read, record *out)
{
    int err = kv_get(strong, key.data, key.len, NULL, read);

    return err ? err : decode(read->values->data, read->values->len, out);
}

/** Replaces the version `old`, or creates the key if old is NULL. written may be NULL. */
static int store(kv *strong, kv_slice key, const kv_result *old, record r, kv_result *written)
{
    kv_op op = KV_OP_INIT;
    uint8_t *data;
    size_t len;
    int err = encode(&r, &data, &len);

    if (err)
        return err;
    op.ttl_ms = KV_TTL_NONE;
    if (old) {
        op.flags = KV_REQUIRE_CONTEXT;
        op.context = old->context;
    } else {
        op.condition = KV_IF_ABSENT;
    }
    err = kv_put(strong, key.data, key.len, data, len, &op, written);
    free(data);
    return err == KV_EIO ? KV_EUNCERTAIN : err;
}

/** Returns the error for a put that decides no trade, and so leaves the host in no doubt. */
static int without_doubt(int err)
{
    return err == KV_EUNCERTAIN ? KV_EUNAVAILABLE : err;
}

/** Returns true if `own`, the record of key, and `other` are offer and commit of one trade. */
static bool is_decided(kv_slice key, const record *own, const record *other)
{
    return other->note == (own->note == OFFER ? COMMIT : OFFER) &&
           equal(other->field[OTHER_KEY], key) && equal(other->field[ID], own->field[ID]);
}

/** Applies the offer of B if A has its commit, and withdraws it otherwise. */
static int settle_offer(kv *strong, kv_slice key_b, const kv_result *read_b, const record *b)
{
    kv_result read_a = KV_RESULT_INIT;
    record a;
    int err = load(strong, b->field[OTHER_KEY], &read_a, &a);
    bool decided = !err && is_decided(key_b, b, &a);

    /* The trader may only be slow. After this put of the same value, its step 3 must fail. */
    if (!err && !decided)
        err = store(strong, b->field[OTHER_KEY], &read_a, a, NULL);
    if (!err)
        err = store(strong, key_b, read_b, plain(b->field[decided ? OFFERED_BYTES : BYTES]), NULL);
    kv_result_free(&read_a);
    return err == KV_ENOTFOUND ? KV_ENOENT : err;
}

/** Applies the offer that A has committed, if B still has it. A put may then drop A's note. */
static int settle_commit(kv *strong, kv_slice key_a, const record *a)
{
    kv_result read_b = KV_RESULT_INIT;
    record b;
    int err = load(strong, a->field[OTHER_KEY], &read_b, &b);

    if (!err && is_decided(key_a, a, &b))
        err = store(strong, a->field[OTHER_KEY], &read_b, plain(b.field[OFFERED_BYTES]), NULL);
    kv_result_free(&read_b);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

void trade_value_free(trade_value *value)
{
    kv_result_free(&value->read);
    value->key = value->bytes = (kv_slice){NULL, 0};
}

int trade_create(kv *strong, kv_slice key, kv_slice bytes)
{
    return store(strong, key, NULL, plain(bytes), NULL);
}

int trade_get(kv *strong, kv_slice key, trade_value *out)
{
    out->key = out->bytes = (kv_slice){NULL, 0};
    for (unsigned reads = 0; reads < READS_MAX; reads++) {
        record r;
        int err = load(strong, key, &out->read, &r);

        if (!err && r.note == OFFER)
            err = settle_offer(strong, key, &out->read, &r);
        if (!err && r.note == COMMIT)
            err = settle_commit(strong, key, &r);
        if (!err && r.note != OFFER) {
            out->key = key;
            out->bytes = r.field[BYTES];
            return KV_OK;
        }
        if (err && err != KV_ECONFLICT)
            return without_doubt(err);
    }
    return KV_ECONFLICT;
}

/* The get of B may withdraw the offer of the last attempt, and that outdates any context of A. */
int trade_get_both(kv *strong, kv_slice key_a, trade_value *a, kv_slice key_b, trade_value *b)
{
    int err = trade_get(strong, key_b, b);

    return err ? err : trade_get(strong, key_a, a);
}

int trade_put(kv *strong, const trade_value *read, kv_slice bytes)
{
    return store(strong, read->key, &read->read, plain(bytes), NULL);
}

int trade_commit(kv *strong, const trade_value *a, kv_slice new_a, const trade_value *b,
                 kv_slice new_b)
{
    record offer = {OFFER, {b->bytes, b->read.context, a->key, new_b}};
    record commit = {COMMIT, {new_a, b->read.context, b->key}};
    kv_result offered = KV_RESULT_INIT;
    int err;

    if (a->key.len == 0 || b->key.len == 0 || equal(a->key, b->key))
        return KV_EINVAL;
    err = without_doubt(store(strong, b->key, &b->read, offer, &offered));
    if (!err)
        err = store(strong, a->key, &a->read, commit, NULL);
    if (!err)
        (void)store(strong, b->key, &offered, plain(new_b), NULL);
    kv_result_free(&offered);
    return err;
}
