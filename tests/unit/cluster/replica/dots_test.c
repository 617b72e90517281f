/*
 * The rules by which a replica chooses the actor and the counter of a dot (replica/dots.h).
 */
#include "cluster/replica/dots.h"

#include "cluster/replica/stored/register.h"
#include "unit/cluster/vclock/objects.h"

#define DOTS_TEST(name) Test(replica_dots, name, .init = begin, .fini = end)

enum { SESSION = 9 };

static kvt_failmem fail;
static kvi_mem mem;
static kvi_cluster cluster;
static kvi_dots dots;
static kvi_object stored;

static void begin(void)
{
    kvt_failmem_init(&fail, &mem);
    cluster = (kvi_cluster){.session_id = SESSION};
    kvi_dots_init(&dots, &mem, &cluster);
    kvi_object_init(&stored, &mem);
}

static void end(void)
{
    kvi_object_deinit(&stored);
    kvi_dots_deinit(&dots);
    cr_assert_eq(kvt_failmem_live(&fail), 0);
}

/* Returns the dot for a write that has seen only this one. */
static kvi_dot after(kvi_dot seen)
{
    return kvi_dots_for_context(&dots, 0, &stored, &(kvi_vv){.entries = &seen, .count = 1},
                                SIZE_MAX);
}

/* Returns the dot for a write that has seen nothing. */
static kvi_dot blind(void)
{
    return kvi_dots_for_context(&dots, 0, &stored, &(kvi_vv){0}, SIZE_MAX);
}

static void report_update(int err)
{
    kvi_update_item item = {.object = stored};

    kvi_dots_updated(&dots, &(kvi_update){.items = &item, .count = 1, .write.err = err});
}

/* Stores a version that replaces all others. */
static kvi_dot store(kvi_dot dot)
{
    put_text(&stored, &stored.seen, dot, "value");
    report_update(KV_OK);
    return dot;
}

static bool follows(kvi_dot later, kvi_dot earlier)
{
    return kvi_actor_eq(&later.actor, &earlier.actor) && later.counter > earlier.counter;
}

/* Returns true if the dot is the first one of the youngest actor. */
static bool is_new(kvi_dot dot)
{
    return kvi_dot_eq(&dot, &(kvi_dot){{SESSION, cluster.next_birth}, 1});
}

DOTS_TEST(writes_without_a_context_share_an_actor_that_no_other_write_gets)
{
    kvi_dot first = kvi_dots_plain(&dots), second = kvi_dots_plain(&dots);

    cr_assert(first.actor.session_id == SESSION && first.actor.birth == 0 && first.counter >= 2);
    cr_assert(follows(second, first));
    cr_assert(is_new(after(store(second))));
}

DOTS_TEST(an_actor_is_reused_only_if_the_context_covers_all_its_dots)
{
    kvi_dot first = store(blind()), second = store(after(first));

    cr_assert(follows(second, first));
    cr_assert(is_new(after(first)));
    cr_assert(is_new(blind()));
    cr_assert(is_new(after(dot_of(SESSION + 1, first.actor.birth, 100))));
    cr_assert(follows(after(second), second));
}

DOTS_TEST(a_dot_is_pending_until_the_store_has_it)
{
    kvi_dot first = store(blind()), second = after(first), third;

    cr_assert(is_new(after(first)), "a concurrent write would replace the pending one");
    third = after(second);
    cr_assert(follows(third, second));
    store(second);
    cr_assert(is_new(after(second)));
    put_text(&stored, &stored.seen, third, "value");
    report_update(KV_ENOSPC);
    cr_assert_eq(kvi_map_count(&dots.by_birth), 1);
    report_update(KV_OK);
    cr_assert_eq(kvi_map_count(&dots.by_birth), 0);
}

DOTS_TEST(a_ballot_of_a_strong_key_ends_no_pending_dot)
{
    kvi_dot first = store(blind()), second = after(first);
    kvi_dot ballots[] = {dot_of(SESSION, KVI_REGISTER_ACCEPTED, 1000),
                         dot_of(SESSION, KVI_REGISTER_PROMISED, 1000)};
    kvi_update_item item = {.object.seen = {.entries = ballots, .count = 2}};

    cr_assert(follows(second, first));
    kvi_dots_updated(&dots, &(kvi_update){.items = &item, .count = 1});
    cr_assert(is_new(after(first)), "a concurrent write would replace the pending one");
}

DOTS_TEST(conflicts_do_not_add_actors_for_ever)
{
    for (unsigned i = 0; i < 100; i++) {
        kvi_dot a = blind(), b = blind();

        cr_assert_not(kvi_actor_eq(&a.actor, &b.actor));
        for (uint32_t k = 0; k < stored.count; k++)
            cr_assert_not(follows(a, stored.siblings[k].dot) || follows(b, stored.siblings[k].dot),
                          "a write would replace a value that it has not seen");
        store(a);
        put_text(&stored, NULL, b, "sibling");
        report_update(KV_OK);
    }
    cr_assert_leq(stored.seen.count, 10);
}

DOTS_TEST(the_actor_of_a_forgotten_dot_is_not_reused)
{
    kvi_dot first = store(blind()), other = blind();
    const kvi_vv context = {.entries = &other, .count = 1};

    cr_assert(follows(after(first), first));
    cr_assert(
        follows(kvi_dots_for_context(&dots, UINT64_MAX, &(kvi_object){0}, &context, 1), other));
    cr_assert_eq(kvi_map_count(&dots.by_birth), 1);
    cr_assert(is_new(after(first)));
}

DOTS_TEST(an_old_context_repeats_no_dot_of_a_pruned_actor)
{
    kvi_dot first = store(blind()), second = store(after(first));

    store(dot_of(SESSION + 1, 1, 1));
    kvi_object_prune_actors(&stored);
    cr_assert(follows(after(first), second));
}

DOTS_TEST(a_write_gets_a_new_actor_if_there_is_no_memory)
{
    kvi_dot first = store(blind());

    kvt_failmem_arm(&fail, 0, false);
    cr_assert(is_new(after(first)));
    cr_assert(kvt_failmem_disarm(&fail));
}
