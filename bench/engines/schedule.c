/*
 * Schedules the engines; see the header for the contract.
 */
#include "engines/schedule.h"

#include <stdlib.h>

#include "common/interrupts.h"

#define STORES_MAX 1000u /* maximum number of stores of one engine between start and stop */

const engine_ops *const engine_all[ENGINES] = {
    &engine_kv,           &engine_kv_mapped, &engine_kv_fast, &engine_kv_plain,
    &engine_kv_encrypted, &engine_rocksdb,   &engine_leveldb, &engine_lmdb};

engine_schedule *engine_schedule_new(const options *o)
{
    engine_schedule *t = calloc(1, sizeof *t);
    if (t == NULL || !place_make(&t->place, o->db)) {
        free(t);
        return NULL;
    }
    t->options = o;
    for (size_t i = 0; i < ENGINES; i++)
        t->there[i] = options_names(o->systems, engine_all[i]->name) && engine_all[i]->open != NULL;
    interrupts_catch();
    return t;
}

bool engine_schedule_free(engine_schedule *t)
{
    bool removed = place_remove(&t->place);
    free(t);
    return removed;
}

bool engine_schedule_start(engine_schedule *t, engine_store *like, const engine_amount *e)
{
    like->place = &t->place;
    for (unsigned i = 0; i < ENGINES; i++) {
        const engine_ops *engine = engine_all[i];
        /* A data set is also stored by engines that cannot compress it. */
        t->takes_part[i] =
            t->there[i] && (like->settings.compressed ? engine->compresses || e->data != NULL
                                                      : !engine->packed_only);
        if (like->settings.transactions && engine->transfer == NULL)
            t->takes_part[i] = false;
        like->ops = engine;
        like->number = i * STORES_MAX;
        if (t->takes_part[i] &&
            !engine_process_start(&t->processes[i], like, e, t->processes, ENGINES))
            return false;
    }
    return true;
}

bool engine_schedule_run(engine_schedule *t, engine_row row, unsigned round)
{
    for (unsigned i = 0; i < ENGINES; i++) {
        unsigned who = (i + t->turn) % ENGINES;
        if (t->takes_part[who] &&
            (interrupts_pending() ||
             !engine_process_run(&t->processes[who], row, &t->outcomes[who][round])))
            return false;
    }
    t->turn++;
    return true;
}

bool engine_schedule_stop(engine_schedule *t)
{
    bool ok = true;
    for (unsigned i = 0; i < ENGINES; i++)
        ok = engine_process_stop(&t->processes[i]) && ok;
    return ok;
}
