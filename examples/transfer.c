/*
 * Gold moves between players, in transactions of an ordered store. Several threads do that at once,
 * without a lock of their own. No player's gold becomes negative, and the total never changes.
 *
 * Exit status: 0 if that holds, otherwise 1.
 */
#include <kv.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#define PLAYERS   4
#define THREADS   4
#define TRANSFERS 500 /* by each thread */
#define GOLD      100 /* of each player at first */
#define TOO_POOR  1   /* beside libkv's codes, which are not positive */

static const char *const NAMES[PLAYERS] = {"gold/ann", "gold/bob", "gold/eve", "gold/joe"};

/** Makes one attempt. After a failure the transaction may still have writes. */
static int try_transfer(kv *db, kv_txn *txn, const char *from, const char *to, int64_t gold)
{
    kv_result left = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    int err;

    op.txn = txn;
    err = kv_add(db, from, strlen(from), -gold, &op, &left);
    if (!err && left.sum < 0)
        err = TOO_POOR;
    if (!err)
        err = kv_add(db, to, strlen(to), gold, &op, NULL);
    kv_result_free(&left);
    return err ? err : kv_txn_commit(txn, NULL, NULL);
}

/** Moves all of the gold, or none. */
static int transfer(kv *db, const char *from, const char *to, int64_t gold)
{
    kv_txn *txn;
    int err = kv_txn_new(db, &txn);

    if (err)
        return err;
    do /* a commit empties the transaction, also if another thread was faster */
        err = try_transfer(db, txn, from, to, gold);
    while (err == KV_ECONFLICT);
    kv_txn_free(txn); /* drops what was not committed */
    return err;
}

/** Returns true if the store is as it must be. A transaction sees one state of it. Adding 0 reads a
 *  number, and without a commit it changes nothing. */
static int is_sound(kv *db)
{
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    int64_t total = 0;
    int sound = kv_txn_new(db, &op.txn) == KV_OK;

    for (int i = 0; sound && i < PLAYERS; i++) {
        sound = kv_add(db, NAMES[i], strlen(NAMES[i]), 0, &op, &r) == KV_OK && r.sum >= 0;
        total += r.sum;
    }
    kv_result_free(&r);
    kv_txn_free(op.txn);
    return sound && total == (int64_t)PLAYERS * GOLD;
}

struct trader {
    pthread_t thread;
    kv *db;
    int number, done, failed;
};

static void *trade(void *arg)
{
    struct trader *t = arg;

    for (int i = 0; i < TRANSFERS && !t->failed; i++) {
        int from = (t->number + i) % PLAYERS, to = (from + 1 + i % (PLAYERS - 1)) % PLAYERS;
        int err = transfer(t->db, NAMES[from], NAMES[to], 1 + i % GOLD);

        t->done += err == KV_OK;
        t->failed = err < 0 || !is_sound(t->db);
    }
    return NULL;
}

int main(void)
{
    struct trader traders[THREADS] = {0};
    int done = 0, failed = 0;
    kv *db;
    int err = kv_open(NULL, NULL, &db);

    for (int i = 0; i < PLAYERS && !err; i++)
        err = kv_add(db, NAMES[i], strlen(NAMES[i]), GOLD, NULL, NULL);
    if (err) {
        fprintf(stderr, "%s\n", kv_error_detail());
        return 1;
    }
    for (int i = 0; i < THREADS; i++) {
        traders[i].db = db;
        traders[i].number = i;
        if (pthread_create(&traders[i].thread, NULL, trade, &traders[i]))
            return 1;
    }
    for (int i = 0; i < THREADS; i++) {
        pthread_join(traders[i].thread, NULL);
        done += traders[i].done;
        failed |= traders[i].failed;
    }
    printf("%d transfers, %d refused for lack of gold: %s\n", done, THREADS * TRANSFERS - done,
           failed ? "WRONG" : "the total has never changed");
    return kv_close(db) != KV_OK || failed || done == 0;
}
