/*
 * Matchmaking as one transaction: it takes the two oldest tickets of a queue, and records their
 * match. Several matchmakers run at once. No player gets two matches, and no ticket is lost.
 */
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "recipe.h"
#include "transact.h"

#define MATCHMAKERS 3u
#define PLAYERS     201u /* so one is left waiting */
#define TOO_FEW     1

static const char QUEUE[] = "queue/";

/** Moves the next ticket of the queue into a match. */
static int take_ticket(kv *db, const kv_op *op, kv_iter *queue, const recipe_key *match)
{
    kv_entry ticket = KV_ENTRY_INIT;
    recipe_key seat;
    int err = kv_iter_next(queue, &ticket);

    if (err != KV_OK)
        return err == KV_ENOTFOUND ? TOO_FEW : err;
    seat = recipe_key_of("playing/%.*s", (int)ticket.value.len, (const char *)ticket.value.data);
    err = kv_delete(db, ticket.key.data, ticket.key.len, op, NULL);
    return err ? err : kv_put(db, seat.text, seat.len, match->text, match->len, op, NULL);
}

static int make_match(kv *db, const kv_op *op, void *user)
{
    const recipe_key *match = user;
    kv_range tickets = KV_RANGE_INIT;
    kv_result r = KV_RESULT_INIT;
    kv_iter *queue = NULL;
    int err = kv_get(db, match->text, match->len, op, &r);

    kv_result_free(&r);
    if (err != KV_ENOTFOUND)
        return err; /* KV_OK: an uncertain attempt has made this match */
    tickets.prefix = (kv_slice){QUEUE, strlen(QUEUE)};
    tickets.txn = op->txn;
    err = kv_iter_open(db, &tickets, &queue);
    for (unsigned seats = 0; err == KV_OK && seats < 2; seats++)
        err = take_ticket(db, op, queue, match);
    kv_iter_close(queue);
    return err ? err : kv_put(db, match->text, match->len, "begins", 6, op, NULL);
}

typedef struct matchmaker {
    pthread_t thread;
    kv *db;
    unsigned id, matches;
} matchmaker;

static void *empty_queue(void *user)
{
    for (matchmaker *m = user;; m->matches++) {
        recipe_key match = recipe_key_of("match/%u/%u", m->id, m->matches);
        int err = transact(m->db, make_match, &match);

        if (err == TOO_FEW)
            return NULL;
        MUST(err);
    }
}

int main(void)
{
    matchmaker all[MATCHMAKERS];
    unsigned matches = 0;
    kv *db;

    recipe_begin();
    MUST(kv_open("lobby", NULL, &db));
    for (unsigned i = 0; i < PLAYERS; i++) { /* a real ticket has the time and the player */
        recipe_key ticket = recipe_key_of("%s%08u", QUEUE, i), player = recipe_key_of("%u", i);

        MUST(kv_put(db, ticket.text, ticket.len, player.text, player.len, NULL, NULL));
    }
    for (unsigned i = 0; i < MATCHMAKERS; i++) {
        all[i] = (matchmaker){.db = db, .id = i};
        EXPECT(pthread_create(&all[i].thread, NULL, empty_queue, &all[i]) == 0);
    }
    for (unsigned i = 0; i < MATCHMAKERS; i++) {
        EXPECT(pthread_join(all[i].thread, NULL) == 0);
        matches += all[i].matches;
    }
    EXPECT(matches == PLAYERS / 2 && recipe_count_keys(db, "match/") == matches);
    EXPECT(recipe_count_keys(db, "playing/") == 2 * matches);
    EXPECT(recipe_count_keys(db, QUEUE) == 1);
    printf("%u matches, and one player waits\n", matches);
    MUST(kv_close(db));
    return 0;
}
