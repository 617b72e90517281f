/*
 * Leases: any number of keys end with their owner, who renews only one. The key "lease/OWNER" has a
 * time to live, and the owner's keys are below "owned/OWNER/". Whoever finds the lease gone deletes
 * them, in a transaction that finds it absent. So they end together, and never under a live lease.
 *
 * The name of an owner has no slash, and is used only once, like the id of a session.
 */
#include <stdio.h>
#include <string.h>

#include "recipe.h"
#include "transact.h"

#define HOUR_MS  3600000u
#define SWEEP_MS 10000u
#define KEYS     50u /* of each owner */

static const char LEASES[] = "lease/", OWNED[] = "owned/";

static recipe_key lease_of(const char *owner)
{
    return recipe_key_of("%s%s", LEASES, owner);
}

/* --- The owner ---------------------------------------------------------------------------- */

static int acquire(kv *db, const char *owner, uint64_t ttl_ms)
{
    recipe_key lease = lease_of(owner);
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    return kv_put(db, lease.text, lease.len, "", 0, &op, NULL);
}

/** KV_ENOTFOUND: the lease has ended for good. Unlike a put, a touch cannot revive it. */
static int renew(kv *db, const char *owner, uint64_t ttl_ms)
{
    recipe_key lease = lease_of(owner);
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    return kv_touch(db, lease.text, lease.len, &op, NULL);
}

/** Needs no look at the lease: if that has ended, the next sweep deletes this key, too. */
static int put_owned(kv *db, const char *owner, const char *name, const char *value)
{
    recipe_key key = recipe_key_of("%s%s/%s", OWNED, owner, name);

    return kv_put(db, key.text, key.len, value, strlen(value), NULL, NULL);
}

/* --- The sweeper, of which any number may run --------------------------------------------- */

static int delete_if_ended(kv *db, const kv_op *op, void *owner)
{
    recipe_key lease = lease_of(owner), prefix = recipe_key_of("%s%s/", OWNED, (char *)owner);
    kv_range keys = KV_RANGE_INIT;
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(db, lease.text, lease.len, op, &r);

    kv_result_free(&r);
    keys.prefix = (kv_slice){prefix.text, prefix.len};
    return err == KV_ENOTFOUND ? kv_delete_range(db, &keys, op, NULL) : err;
}

/** Reads one key of each owner, and deletes the keys of those without a lease. */
static int sweep(kv *db)
{
    kv_range all = KV_RANGE_INIT;
    kv_entry first = KV_ENTRY_INIT;
    kv_iter *iter = NULL;
    int err;

    all.prefix = (kv_slice){OWNED, strlen(OWNED)};
    err = kv_iter_open(db, &all, &iter);
    while (err == KV_OK && (err = kv_iter_next(iter, &first)) == KV_OK) {
        recipe_key owner = recipe_key_of("%.*s", (int)(first.key.len - all.prefix.len),
                                         (const char *)first.key.data + all.prefix.len);

        owner.text[strcspn(owner.text, "/")] = '\0';
        recipe_key next = recipe_key_of("%s%s%c", OWNED, owner.text, '/' + 1);

        err = transact(db, delete_if_ended, owner.text);
        if (err == KV_OK)
            err = kv_iter_seek(iter, next.text, next.len);
    }
    kv_iter_close(iter);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/** Sweeps when a lease ends, or after SWEEP_MS. The time limit is for leases that have ended before
 *  the watch has seen them. */
static int await_and_sweep(kv *db, kv_watch *leases)
{
    int64_t due_ns = recipe_now_ns() + SWEEP_MS * NS_PER_MS, left_ms;
    kv_result r = KV_RESULT_INIT;
    int err = KV_OK;

    while (err == KV_OK && r.event != KV_EVENT_GONE &&
           (left_ms = (due_ns - recipe_now_ns()) / NS_PER_MS) > 0)
        err = kv_watch_next(leases, (uint32_t)left_ms, &r);
    kv_result_free(&r);
    return err == KV_OK || err == KV_ENOTFOUND ? sweep(db) : err;
}

int main(void)
{
    static const char *const owners[] = {"ada", "bob", "bob2"};
    kv_watch_options options = KV_WATCH_OPTIONS_INIT;
    kv_watch *leases;
    size_t left;
    kv *db;

    recipe_begin();
    MUST(kv_open("sessions", NULL, &db));
    for (unsigned i = 0; i < 3; i++) {
        MUST(acquire(db, owners[i], HOUR_MS));
        for (unsigned k = 0; k < KEYS; k++)
            MUST(put_owned(db, owners[i], recipe_key_of("room%u", k).text, "present"));
    }
    options.flags = KV_WATCH_PREFIX;
    options.key = (kv_slice){LEASES, strlen(LEASES)};
    MUST(kv_watch_open(db, &options, &leases));

    MUST(renew(db, "ada", HOUR_MS));
    MUST(renew(db, "bob", 500)); /* Bob's last sign of life */
    while ((left = recipe_count_keys(db, "owned/bob/")) > 0) {
        EXPECT(left == KEYS);
        MUST(await_and_sweep(db, leases));
    }
    EXPECT(renew(db, "bob", HOUR_MS) == KV_ENOTFOUND);
    EXPECT(recipe_count_keys(db, OWNED) == 2 * KEYS);
    printf("%u keys have ended with their lease, and all others remain\n", KEYS);
    kv_watch_close(leases);
    MUST(kv_close(db));
    return 0;
}
