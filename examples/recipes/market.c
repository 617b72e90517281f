/*
 * A trade between two players as one transaction: an item and its price change hands together.
 * Several buyers compete for the same items. Each item is sold once, and no gold is lost.
 */
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "recipe.h"
#include "transact.h"

#define BUYERS 4u
#define ITEMS  100u
#define PRICE  10
#define GOLD   300 /* of each buyer at first */
#define SELLER BUYERS

enum { SOLD_OUT = 1, TOO_POOR };

typedef struct order {
    unsigned buyer, seller, item;
} order;

static recipe_key gold_of(unsigned player)
{
    return recipe_key_of("gold/%u", player);
}

static recipe_key item_of(unsigned player, unsigned item)
{
    return recipe_key_of("item/%u/%u", player, item);
}

static int buy(kv *db, const kv_op *op, void *user)
{
    const order *o = user;
    recipe_key offer = item_of(o->seller, o->item), bought = item_of(o->buyer, o->item);
    recipe_key purse = gold_of(o->buyer), till = gold_of(o->seller);
    kv_result r = KV_RESULT_INIT;
    /* The item is its own receipt. If the buyer has it, an uncertain attempt has taken effect. */
    int err = kv_get(db, bought.text, bought.len, op, &r);

    if (err == KV_ENOTFOUND) {
        err = kv_get(db, offer.text, offer.len, op, &r);
        if (err == KV_OK)
            err = kv_put(db, bought.text, bought.len, r.values->data, r.values->len, op, NULL);
        if (err == KV_OK)
            err = kv_delete(db, offer.text, offer.len, op, NULL);
        if (err == KV_OK)
            err = kv_add(db, till.text, till.len, PRICE, op, NULL);
        if (err == KV_OK)
            err = kv_add(db, purse.text, purse.len, -PRICE, op, &r);
        if (err == KV_OK && r.sum < 0)
            err = TOO_POOR;
    }
    kv_result_free(&r);
    return err == KV_ENOTFOUND ? SOLD_OUT : err;
}

typedef struct buyer {
    pthread_t thread;
    kv *db;
    unsigned id, bought;
} buyer;

static void *shop(void *user)
{
    buyer *b = user;

    for (unsigned item = 0; item < ITEMS; item++) {
        int err = transact(b->db, buy, &(order){b->id, SELLER, item});

        EXPECT(err >= 0);
        b->bought += err == KV_OK;
    }
    return NULL;
}

static void expect_player(kv *db, unsigned player, unsigned items, int64_t gold)
{
    recipe_key purse = gold_of(player);
    kv_result r = KV_RESULT_INIT;

    EXPECT(recipe_count_keys(db, recipe_key_of("item/%u/", player).text) == items);
    MUST(kv_add(db, purse.text, purse.len, 0, NULL, &r));
    EXPECT(r.sum == gold);
    kv_result_free(&r);
}

int main(void)
{
    buyer buyers[BUYERS];
    unsigned sold = 0;
    kv *db;

    recipe_begin();
    MUST(kv_open("market", NULL, &db));
    for (unsigned item = 0; item < ITEMS; item++) {
        recipe_key key = item_of(SELLER, item);

        MUST(kv_put(db, key.text, key.len, "sword", 5, NULL, NULL));
    }
    for (unsigned i = 0; i < BUYERS; i++) {
        recipe_key purse = gold_of(i);

        MUST(kv_add(db, purse.text, purse.len, GOLD, NULL, NULL));
        buyers[i] = (buyer){.db = db, .id = i};
        EXPECT(pthread_create(&buyers[i].thread, NULL, shop, &buyers[i]) == 0);
    }
    for (unsigned i = 0; i < BUYERS; i++) {
        EXPECT(pthread_join(buyers[i].thread, NULL) == 0);
        expect_player(db, i, buyers[i].bought, GOLD - PRICE * (int64_t)buyers[i].bought);
        sold += buyers[i].bought;
    }
    EXPECT(sold == ITEMS);
    expect_player(db, SELLER, 0, PRICE * (int64_t)ITEMS);
    printf("%u items were sold, each of them once\n", sold);
    MUST(kv_close(db));
    return 0;
}
