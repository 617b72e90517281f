/*
 * Direct offers at their arbiter: it takes only a version that it could have decided itself, and a
 * refusal is final.
 */
#include "support/replica.h"

#define OFFER_TEST(name) Test(replica_offer, name, .init = begin, .fini = end)

static kvt_replica t;
static char key_text[16];
static kvi_slice key;
static kvi_buf version;

static void begin(void)
{
    kvt_replica_start(&t, 1);
    key = kvt_key_where(&t, true, 2, 0, key_text);
    version = kvt_object(&t, false, 7, 1, "offered");
}

static void end(void)
{
    kvi_buf_deinit(&version);
    kvt_replica_end(&t);
}

/* Offers the version as write `number` of node 2. */
static unsigned offer_direct(uint64_t number)
{
    const kvi_wire_write_id write = {.origin = 2, .session_id = 102, .number = number};

    return kvt_offer(&t, key, &version, write, true);
}

OFFER_TEST(a_version_that_covers_all_is_taken)
{
    cr_assert_eq(offer_direct(1), KVI_WIRE_VERDICT_TAKEN);
    cr_assert(kvt_holds(&t, key, &version));
    cr_assert_eq(offer_direct(1), KVI_WIRE_VERDICT_TAKEN);
}

OFFER_TEST(a_version_that_would_be_a_sibling_is_refused)
{
    kvi_buf stored = kvt_object(&t, false, 8, 1, "stored");
    const kvi_wire_write_id write = {.origin = 3, .session_id = 103, .number = 1};

    cr_assert_eq(kvt_offer(&t, key, &stored, write, false), KVI_WIRE_VERDICT_TAKEN);
    cr_assert_eq(offer_direct(1), KVI_WIRE_VERDICT_NEVER);
    cr_assert(kvt_holds(&t, key, &stored));
    kvi_buf_deinit(&stored);
}

/* The origin forwards a refused write. If a late copy of the offer were taken, it would be written
 * twice. */
OFFER_TEST(refusal_outlasts_the_conflicting_version)
{
    uint64_t token = kvt_token(&t, key), hash = kvi_key_hash(KVI_KEYSPACE_DEFAULT, token, key);
    kvi_slice found;

    OK(kvi_gc_hold_begin(&t.r->gc, token, hash));
    cr_assert_eq(offer_direct(1), KVI_WIRE_VERDICT_NEVER);
    kvi_gc_hold_end(&t.r->gc, token, hash);
    cr_assert_eq(offer_direct(1), KVI_WIRE_VERDICT_NEVER);
    cr_assert(!kvt_stored(&t, key, &found));
    cr_assert_eq(offer_direct(2), KVI_WIRE_VERDICT_TAKEN);
}
