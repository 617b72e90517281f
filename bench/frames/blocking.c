/*
 * The game by blocking calls; see the header for the contract.
 */
#include "frames/blocking.h"

#define LOAD_BATCH 500u /* records */

static_assert(GAME_KEY_LEN == RECORD_KEY_LEN, "the engines take keys of one length");

blocking_store blocking_open(const engine_ops *ops, const char *path, const engine_settings *s,
                             bool create)
{
    blocking_store b = {ops, ops->open(path, s, create), NULL};
    EXPECT(b.db != NULL);
    b.session = ops->begin(b.db);
    EXPECT(b.session != NULL);
    return b;
}

void blocking_close(const blocking_store *b)
{
    b->ops->end(b->session);
    MUST(b->ops->close(b->db));
}

static game_record get(const blocking_store *b, game_key key)
{
    kv_slice value;
    MUST(b->ops->get(b->session, engine_key(key.text), &value));
    return game_decode(value.data, value.len);
}

static void add_to_batch(const blocking_store *b, game_key key, game_record r)
{
    MUST(b->ops->batch_put(b->session, engine_key(key.text), (kv_slice){&r, sizeof r}));
}

static kv_slice next_value(const blocking_store *b)
{
    kv_slice key, value;
    MUST(b->ops->next(b->session, &key, &value));
    return value;
}

void blocking_create_world(const blocking_store *b, uint32_t accounts)
{
    for (uint32_t id = 0, count = accounts * GAME_PARTS; id < count; id++) {
        add_to_batch(b, game_key_of(id / GAME_PARTS, id % GAME_PARTS), game_new_record(id));
        if ((count - 1 - id) % LOAD_BATCH == 0)
            MUST(b->ops->batch_commit(b->session));
    }
}

static game_record next_record(void *store)
{
    kv_slice value = next_value(store);
    return game_decode(value.data, value.len);
}

void blocking_audit(blocking_store *b, const game *g)
{
    MUST(b->ops->seek(b->session, ENGINE_FIRST));
    game_audit(g, next_record, b);
}

static void list(const blocking_store *b, game_player *p)
{
    game_key first = game_key_of(p->account, GAME_FIRST_SLOT);
    MUST(b->ops->seek(b->session, engine_key(first.text)));
    for (unsigned part = GAME_FIRST_SLOT; part < GAME_PARTS; part++) {
        kv_slice item = next_value(b);
        game_show(p, item.data, item.len);
    }
}

static void trade(const blocking_store *b, const game_player *p)
{
    game_record items[2] = {get(b, p->slots[0]), get(b, p->slots[1])};
    for (unsigned i = 0; i < 2; i++) {
        items[i].changes++;
        add_to_batch(b, p->slots[1 - i], items[i]);
    }
    MUST(b->ops->batch_commit(b->session));
}

void blocking_act(game *g, game_player *p)
{
    const blocking_store *b = g->store;
    if (p->action == GAME_LOGIN) {
        for (unsigned part = GAME_CHARACTER; part <= GAME_QUESTS; part++)
            p->records[part] = get(b, game_key_of(p->account, part));
    } else if (p->action == GAME_LIST) {
        list(b, p);
    } else if (p->action == GAME_TRADE) {
        trade(b, p);
    } else {
        for (unsigned part = GAME_CHARACTER; part <= GAME_QUESTS; part++)
            add_to_batch(b, game_key_of(p->account, part), p->records[part]);
        MUST(b->ops->batch_commit(b->session));
    }
    game_done(g, p);
}
