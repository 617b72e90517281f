/* Plans: a document with a target, the changes that are possible meanwhile, and those that have to
 * wait. */
#include "cluster/ring/loss.h"
#include "cluster/ring/ring_format.h"
#include "rings.h"
#include "system/base/bytes.h"

static kvi_mem mem;
static kvi_ring *ring;

static void setup(void)
{
    kvi_mem_init(&mem, NULL);
    ring = ring_of(&mem, 8, 3, 4, 1);
}

static void teardown(void)
{
    kvi_ring_free(ring);
}

static void add_idle(unsigned i)
{
    add_newcomer(&ring, i, 0);
}

static void add_waiting(unsigned i)
{
    add_newcomer(&ring, i, WEIGHT);
}

/* Turns the plan in progress. */
static void turn(void)
{
    kvi_ring *made = NULL;

    OK(kvi_ring_turn(ring, &made));
    replace(&ring, made);
}

/* Begins a plan that gives member i this weight. */
static void begin_weight(unsigned i, unsigned weight)
{
    kvi_ring *target = NULL, *made = NULL;

    OK(kvi_ring_reweight(ring, id_of(i), (uint16_t)weight, &target));
    OK(kvi_ring_begin(ring, target, NULL, 0, &made));
    kvi_ring_free(target);
    replace(&ring, made);
}

static void busy_with(int err, const char *why)
{
    cr_assert_eq(err, KV_EBUSY);
    cr_assert(strstr(kvi_error_detail(), why), "%s", kvi_error_detail());
}

static void busy(int err)
{
    busy_with(err, "another plan to change the ring is in progress");
}

static void same_bytes_after_decoding(void)
{
    kvi_buf a, b;
    kvi_ring *again = NULL;

    kvi_buf_init(&a, &mem);
    kvi_buf_init(&b, &mem);
    OK(kvi_ring_encode(ring, &a));
    OK(kvi_ring_decode(&mem, kvi_buf_slice(&a), &again));
    OK(kvi_ring_encode(again, &b));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&a), kvi_buf_slice(&b)));
    cr_assert_eq(kvi_ring_target(again) != NULL, kvi_ring_target(ring) != NULL);
    kvi_ring_free(again);
    kvi_buf_deinit(&a);
    kvi_buf_deinit(&b);
}

Test(ring_plan, changes_nothing_until_it_is_committed, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;

    add_idle(9);
    OK(kvi_ring_commit(ring, &made));
    cr_assert_null(made, "there is no plan");
    OK(kvi_ring_abort(ring, &made));
    cr_assert_null(made);
    begin_weight(9, WEIGHT);
    cr_assert_eq(kvi_ring_member_of(ring, id_of(9))->weight, 0);
    cr_assert_eq(kvi_ring_member_of(kvi_ring_target(ring), id_of(9))->weight, WEIGHT);
    cr_assert_eq(kvi_ring_epoch(kvi_ring_target(ring)), kvi_ring_epoch(ring));
    cr_assert_eq(moved(ring, kvi_ring_target(ring)), 256 / 5);
    same_bytes_after_decoding();
    busy_with(kvi_ring_commit(ring, &made), "not in use yet");
    cr_assert_eq(kvi_ring_for_reads(ring), ring);
    turn();
    cr_assert(kvi_ring_is_turned(ring));
    cr_assert_eq(kvi_ring_for_reads(ring), kvi_ring_target(ring));
    OK(kvi_ring_turn(ring, &made));
    cr_assert_null(made, "it has turned");
    same_bytes_after_decoding();
    OK(kvi_ring_commit(ring, &made));
    cr_assert_eq(moved(made, kvi_ring_target(ring)), 0);
    replace(&ring, made);
    cr_assert_null(kvi_ring_target(ring));
    same_bytes_after_decoding();
}

Test(ring_plan, leaves_all_as_it_was_when_aborted, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;

    begin_weight(2, 3 * WEIGHT);
    OK(kvi_ring_abort(ring, &made));
    cr_assert_eq(moved(made, ring), 0);
    cr_assert_eq(kvi_ring_member_of(made, id_of(2))->weight, WEIGHT);
    replace(&ring, made);
    cr_assert_null(kvi_ring_target(ring));
}

Test(ring_plan, cannot_be_aborted_once_it_is_read, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;

    OK(kvi_ring_turn(ring, &made));
    cr_assert_null(made, "there is no plan");
    begin_weight(2, 3 * WEIGHT);
    turn();
    busy_with(kvi_ring_abort(ring, &made), "too late to abort");
    add_idle(9); /* the plan continues, and has still turned */
    cr_assert(kvi_ring_is_turned(ring));
    same_bytes_after_decoding();
}

/* New members wait for their weight until one plan gives it to all of them. */
Test(ring_plan, gives_weight_to_waiting_members, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL, *target = NULL;

    OK(kvi_ring_admit_waiting(ring, &target));
    cr_assert_null(target, "nobody waits");
    add_waiting(8);
    add_waiting(9);
    same_bytes_after_decoding();
    OK(kvi_ring_admit_waiting(ring, &target));
    cr_assert_eq(kvi_ring_epoch(target), kvi_ring_epoch(ring) + 1);
    cr_assert_eq(kvi_ring_weighted(target), 6);
    cr_assert_eq(kvi_ring_member_of(target, id_of(8))->wanted, 0);
    OK(kvi_ring_begin(ring, target, NULL, 0, &made));
    kvi_ring_free(target);
    replace(&ring, made);
    add_waiting(7);
    same_bytes_after_decoding();
    OK(kvi_ring_abort(ring, &made));
    replace(&ring, made);
    cr_assert_eq(kvi_ring_member_of(ring, id_of(8))->wanted, 0, "it does not begin anew");
    cr_assert_eq(kvi_ring_member_of(ring, id_of(7))->wanted, WEIGHT);
    OK(kvi_ring_reweight(ring, id_of(7), 0, &made));
    replace(&ring, made);
    cr_assert_eq(kvi_ring_member_of(ring, id_of(7))->wanted, 0);
}

/* A lost member never votes again, and cannot return. */
Test(ring_plan, names_lost_members, .init = setup, .fini = teardown)
{
    const uint64_t gone[] = {id_of(1), id_of(2), id_of(3), id_of(0)};
    kvi_ring *made = NULL, *target = NULL;

    OK(kvi_ring_leave(ring, gone[0], &target));
    cr_assert_eq(kvi_ring_begin(ring, target, gone, 2, &made), KV_EINVAL);
    cr_assert(strstr(kvi_error_detail(), "the plan does not remove it"));
    OK(kvi_ring_begin(ring, target, gone, 1, &made));
    kvi_ring_free(target);
    replace(&ring, made);
    cr_assert(kvi_ring_is_lost(ring, gone[0]));
    cr_assert_not(kvi_ring_is_lost(ring, gone[1]));
    cr_assert_not(kvi_ring_is_voter(ring, gone[0]));
    same_bytes_after_decoding();
    OK(kvi_ring_mark_lost(ring, gone[0], &made));
    cr_assert_null(made, "it is known");
    OK(kvi_ring_mark_lost(ring, gone[1], &made)); /* another one, while the plan is in progress */
    replace(&ring, made);
    cr_assert(kvi_ring_is_lost(kvi_ring_target(ring), gone[1]));
    OK(kvi_ring_mark_lost(ring, gone[2], &made));
    replace(&ring, made);
    cr_assert_eq(kvi_ring_mark_lost(ring, gone[3], &made), KV_EINVAL);
    cr_assert(strstr(kvi_error_detail(), "none would be left"));
    cr_assert_eq(kvi_ring_mark_lost(ring, id_of(7), &made), KV_ENOENT);
    turn();
    OK(kvi_ring_commit(ring, &made));
    replace(&ring, made);
    cr_assert_null(kvi_ring_member_of(ring, gone[0]));
    cr_assert(kvi_ring_is_lost(ring, gone[1]));
    cr_assert_eq(kvi_ring_reweight(ring, gone[1], 7, &made), KV_EINVAL);
    cr_assert_eq(kvi_ring_leave(ring, gone[3], &made), KV_EINVAL);
    same_bytes_after_decoding();
    leave(&ring, 1 + 1);
    leave(&ring, 3);
    cr_assert_eq(kvi_ring_weighted(ring), 1);
}

/* Changes that move partitions have to wait. Keyspaces and members without weight can be added or
 * removed, in both documents. */
Test(ring_plan, goes_on_while_other_things_change, .init = setup, .fini = teardown)
{
    static const kvi_ring_policy policy = {2, 1, 1, 0, 0, 0};
    kvi_ring *made = NULL, *target = NULL;
    char texts[2][32];
    kvi_ring_member m = member(7, 1, texts);

    OK(kvi_ring_reweight(ring, id_of(1), 5, &target));
    add_idle(9);
    begin_weight(9, WEIGHT);
    busy(kvi_ring_begin(ring, target, NULL, 0, &made));
    kvi_ring_free(target);
    busy(kvi_ring_join(ring, &m, &made));
    busy(kvi_ring_reweight(ring, id_of(1), 5, &made));
    busy(kvi_ring_leave(ring, id_of(1), &made));
    busy(kvi_ring_leave(ring, id_of(9), &made)); /* the plan gives it weight */
    add_idle(6);
    cr_assert_not_null(kvi_ring_member_of(kvi_ring_target(ring), id_of(6)));
    busy(kvi_ring_replace(ring, id_of(1), id_of(6), &made));
    OK(kvi_ring_add_space(ring, "new", &policy, &made));
    replace(&ring, made);
    cr_assert_not_null(kvi_ring_space_named(kvi_ring_target(ring), "new"));
    leave(&ring, 6);
    cr_assert_null(kvi_ring_member_of(kvi_ring_target(ring), id_of(6)));
    cr_assert_eq(kvi_ring_member_of(kvi_ring_target(ring), id_of(9))->weight, WEIGHT);
    same_bytes_after_decoding();
}

Test(ring_plan, refuses_another_rings_target, .init = setup, .fini = teardown)
{
    kvi_ring *other = ring_of(&mem, 7, 3, 4, 1), *grown = ring_of(&mem, 8, 3, 5, 1), *made = NULL;

    cr_assert_eq(kvi_ring_begin(ring, other, NULL, 0, &made), KV_EINVAL);
    cr_assert(strstr(kvi_error_detail(), "another ring"));
    cr_assert_eq(kvi_ring_begin(ring, grown, NULL, 0, &made), KV_EINVAL);
    cr_assert(strstr(kvi_error_detail(), "a member that the ring does not know"));
    kvi_ring_free(other);
    kvi_ring_free(grown);
}

Test(ring_plan, replacement_takes_all_partitions_of_the_member, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;

    cr_assert_eq(kvi_ring_replace(ring, id_of(1), id_of(9), &made), KV_ENOENT);
    cr_assert_eq(kvi_ring_replace(ring, id_of(1), id_of(2), &made), KV_EINVAL);
    add_idle(9);
    OK(kvi_ring_replace(ring, id_of(1), id_of(9), &made));
    cr_assert_null(kvi_ring_member_of(made, id_of(1)));
    cr_assert_eq(kvi_ring_member_of(made, id_of(9))->weight, WEIGHT);
    for (uint32_t p = 0; p < partitions_of(ring); p++) {
        uint64_t was = kvi_ring_owner(ring, p);

        cr_assert_eq(kvi_ring_owner(made, p), was == id_of(1) ? id_of(9) : was);
    }
    replace(&ring, made);
    same_bytes_after_decoding();
}

/* --- members that are replaced while they are away -------------------------------------------- */

static uint32_t format_of(const kvi_ring *of)
{
    kvi_buf bytes;
    uint32_t format;

    kvi_buf_init(&bytes, &mem);
    OK(kvi_ring_encode(of, &bytes));
    format = kvi_get_u32(bytes.data + KVI_RING_AT_FORMAT);
    kvi_buf_deinit(&bytes);
    return format;
}

/* Begins a plan in which member 9 takes the place of member 1. */
static void begin_succession(void)
{
    const kvi_ring_step step = {.what = KVI_RING_STEP_REPLACE_MISSED,
                                .node_id = id_of(1),
                                .newcomer = id_of(9),
                                .zone = ""};
    kvi_ring *made = NULL;

    OK(kvi_ring_serve(ring, &made));
    replace(&ring, made);
    add_waiting(9);
    cr_assert_eq(format_of(ring), 2);
    OK(kvi_ring_plan(ring, 7, &step, 1, &made));
    replace(&ring, made);
}

static void commit(void)
{
    kvi_ring *made = NULL;

    OK(kvi_ring_commit(ring, &made));
    replace(&ring, made);
}

Test(ring_plan, member_replaced_while_offline_is_missed, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;
    const kvi_ring_member *m;

    begin_succession();
    cr_assert_not_null(kvi_ring_target(ring));
    cr_assert(kvi_ring_is_missed(ring, id_of(1)) && !kvi_ring_is_lost(ring, id_of(1)));
    cr_assert_not(kvi_ring_is_voter(ring, id_of(1)));
    cr_assert_eq(kvi_ring_member_of(ring, id_of(1))->weight, WEIGHT, "reads still ask its place");
    same_bytes_after_decoding();
    cr_assert_eq(kvi_ring_end_missed(ring, id_of(1), &made), KV_EBUSY);
    turn();
    same_bytes_after_decoding();
    commit();
    m = kvi_ring_member_of(ring, id_of(1));
    cr_assert(m->missed && m->weight == 0 && m->wanted == WEIGHT);
    cr_assert_eq(kvi_ring_member_of(ring, id_of(9))->weight, WEIGHT);
    cr_assert_eq(kvi_ring_weighted(ring), 4);
    for (uint32_t p = 0; p < partitions_of(ring); p++)
        cr_assert_neq(kvi_ring_owner(ring, p), id_of(1));
    cr_assert_not(kvi_ring_has_waiting(ring), "no plan waits for it");
    cr_assert_eq(format_of(ring), 3);
    same_bytes_after_decoding();
    cr_assert_eq(kvi_ring_reweight(ring, id_of(1), 7, &made), KV_EINVAL);
    cr_assert(strstr(kvi_error_detail(), "when it has returned"), "%s", kvi_error_detail());
}

Test(ring_plan, returning_member_waits_for_its_former_weight, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL, *target = NULL;

    cr_assert_eq(kvi_ring_end_missed(ring, id_of(7), &made), KV_ENOENT);
    OK(kvi_ring_end_missed(ring, id_of(1), &made));
    cr_assert_null(made, "it is not missed");
    begin_succession();
    turn();
    commit();
    OK(kvi_ring_end_missed(ring, id_of(1), &made));
    replace(&ring, made);
    cr_assert_not(kvi_ring_is_missed(ring, id_of(1)));
    cr_assert_eq(format_of(ring), 2, "older versions can read it again");
    cr_assert(kvi_ring_has_waiting(ring));
    OK(kvi_ring_admit_waiting(ring, &target));
    cr_assert_eq(kvi_ring_member_of(target, id_of(1))->weight, WEIGHT);
    cr_assert_eq(kvi_ring_weighted(target), 5);
    kvi_ring_free(target);
}

Test(ring_plan, member_is_not_missed_if_its_replacement_is_aborted, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;

    begin_succession();
    OK(kvi_ring_abort(ring, &made));
    replace(&ring, made);
    cr_assert_not(kvi_ring_is_missed(ring, id_of(1)));
    cr_assert_eq(kvi_ring_member_of(ring, id_of(1))->weight, WEIGHT);
    cr_assert_eq(kvi_ring_member_of(ring, id_of(9))->wanted, 0, "it does not begin anew");
    same_bytes_after_decoding();
}

/* Otherwise the only member that can vote might be the one that is away. */
Test(ring_plan, missed_member_does_not_count_as_remaining, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;

    begin_succession();
    OK(kvi_ring_mark_lost(ring, id_of(0), &made));
    replace(&ring, made);
    OK(kvi_ring_mark_lost(ring, id_of(2), &made));
    replace(&ring, made);
    cr_assert_eq(kvi_ring_mark_lost(ring, id_of(3), &made), KV_EINVAL, "none would be left");
}

Test(ring_plan, missed_member_can_be_declared_lost, .init = setup, .fini = teardown)
{
    kvi_ring *made = NULL;

    begin_succession();
    OK(kvi_ring_mark_lost(ring, id_of(1), &made));
    replace(&ring, made);
    cr_assert(kvi_ring_is_lost(ring, id_of(1)) && !kvi_ring_is_missed(ring, id_of(1)));
    same_bytes_after_decoding();
    turn();
    commit();
    cr_assert(kvi_ring_is_lost(ring, id_of(1)));
    cr_assert_eq(format_of(ring), 2);
}

/* Declares member i lost, which takes one document. Returns true if the plan goes on. */
static bool goes_on_without(unsigned i)
{
    kvi_ring *made = NULL;

    OK(kvi_ring_lose(ring, id_of(i), &made));
    cr_assert(kvi_ring_epoch(made) == kvi_ring_epoch(ring) + 1 && kvi_ring_is_lost(made, id_of(i)));
    replace(&ring, made);
    same_bytes_after_decoding();
    return kvi_ring_target(ring) != NULL;
}

Test(ring_plan, loss_of_a_newcomer_aborts_until_the_turn, .init = setup, .fini = teardown)
{
    add_idle(8);
    add_idle(9);
    begin_weight(8, WEIGHT);
    cr_assert(goes_on_without(0));
    cr_assert_not(goes_on_without(8));
    begin_weight(9, WEIGHT);
    turn();
    cr_assert(goes_on_without(9));
}

Test(ring_plan, loss_aborts_no_plan_whose_owners_may_have_the_only_copy, .init = setup,
     .fini = teardown)
{
    kvi_ring *target = NULL, *made = NULL;

    add_waiting(8);
    add_waiting(9);
    OK(kvi_ring_admit_waiting(ring, &target));
    OK(kvi_ring_begin(ring, target, NULL, 0, &made));
    kvi_ring_free(target);
    replace(&ring, made);
    cr_assert(goes_on_without(0) && goes_on_without(1) && goes_on_without(8));
}

/* The owners in both documents, each node once. */
Test(ring_plan, holders_are_the_owners_of_both, .init = setup, .fini = teardown)
{
    unsigned more = 0;

    add_idle(9);
    begin_weight(9, WEIGHT);
    for (uint32_t p = 0; p < partitions_of(ring); p++) {
        uint64_t nodes[KVI_RING_HOLDERS_MAX];
        unsigned primaries, count = kvi_ring_holders(ring, p, 3, nodes, &primaries);

        cr_assert_eq(primaries, 3);
        for (unsigned i = 0; i < count; i++) {
            cr_assert_eq(kvi_ring_is_primary(ring, p, 3, nodes[i]), i < primaries);
            cr_assert(kvi_ring_is_holder(ring, p, 3, nodes[i]));
            for (unsigned k = 0; k < i; k++)
                cr_assert_neq(nodes[i], nodes[k]);
        }
        for (unsigned i = 0; i < 4; i++)
            if (kvi_ring_is_primary(kvi_ring_target(ring), p, 3, id_of(i)))
                cr_assert(kvi_ring_is_holder(ring, p, 3, id_of(i)));
        more += count > primaries;
    }
    cr_assert_gt(more, 256 / 5);
}

/* The ring with which the surviving nodes continue after the loss of a majority. */
Test(ring_plan, goes_on_without_its_majority_as_another_ring, .init = setup, .fini = teardown)
{
    const uint64_t lost[] = {id_of(3), id_of(1)}, again[] = {id_of(1), id_of(3)};
    kvi_ring *first, *second;
    kvi_buf a, b;

    OK(kvi_ring_force_new(ring, lost, 2, &first));
    OK(kvi_ring_force_new(ring, again, 2, &second));
    kvi_buf_init(&a, &mem);
    kvi_buf_init(&b, &mem);
    OK(kvi_ring_encode(first, &a));
    OK(kvi_ring_encode(second, &b));
    cr_assert(kvi_slice_eq(kvi_buf_slice(&a), kvi_buf_slice(&b)), "survivors differ");
    kvi_ring_free(second);
    OK(kvi_ring_decode(&mem, kvi_buf_slice(&a), &second));
    kvi_ring_free(second);
    cr_assert_neq(memcmp(kvi_ring_uuid(first), kvi_ring_uuid(ring), 16), 0);
    cr_assert_eq(kvi_ring_token_seed(first), kvi_ring_token_seed(ring));
    cr_assert(!kvi_ring_is_voter(first, lost[0]) && !kvi_ring_is_voter(first, lost[1]));
    kvi_ring_free(first);
    OK(kvi_ring_force_new(ring, lost, 1, &second));
    cr_assert_neq(memcmp(kvi_ring_uuid(second), kvi_ring_uuid(ring), 16), 0);
    kvi_ring_free(second);
    cr_assert_eq(kvi_ring_force_new(ring, lost, 0, &first), KV_EINVAL);
    kvi_buf_deinit(&a);
    kvi_buf_deinit(&b);
}

/* The first member, the second one, or none is leaving. All but the first are lost, and the last
 * of them was declared so while there was a majority. */
Test(ring_plan, survivor_of_any_plan_owns_everything, .init = setup, .fini = teardown)
{
    const uint64_t lost[] = {id_of(1), id_of(2)};

    for (unsigned run = 0; run < 5; run++) {
        const kvi_ring_step step = {.what = KVI_RING_STEP_REMOVE, .node_id = id_of(run / 2)};
        kvi_ring *made;

        if (run < 4) {
            OK(kvi_ring_plan(ring, 1, &step, 1, &made));
            replace(&ring, made);
        }
        if (run < 4 && run % 2) {
            OK(kvi_ring_turn(ring, &made));
            replace(&ring, made);
        }
        OK(kvi_ring_mark_lost(ring, id_of(3), &made));
        replace(&ring, made);
        OK(kvi_ring_force_new(ring, lost, 2, &made));
        replace(&ring, made);
        cr_assert(!kvi_ring_is_turned(ring) && kvi_ring_is_voter(ring, id_of(0)));
        cr_assert_eq(kvi_ring_weighted(kvi_ring_target(ring)), 1);
        cr_assert_eq(kvi_ring_owner(kvi_ring_target(ring), 0), id_of(0));
        teardown();
        setup();
    }
}
