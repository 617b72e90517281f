/*
 * The answers of a replica to PREPARE (replica/answers/prepare.c).
 */
#include "cluster/identity/record.h"
#include "cluster/replica/answers/behind.h"
#include "cluster/vclock/context.h"
#include "unit/cluster/replica/one_replica.h"
#include "unit/cluster/vclock/objects.h"

#define PREPARE_TEST(name) Test(replica_prepare, name, .init = begin, .fini = finish)

static char text[16];
static uint8_t trial_key[KVI_RECORD_KEY_LEN];
static kvi_slice key;
static kvi_buf physical, keys, sealed;
static kvi_object stored, answered;
static kvi_wire_prepare ask; /* for a put of the key */

static void name_key(uint32_t space)
{
    kvi_buf_clear(&keys);
    OK(kvi_wire_ops_put(&keys, &(kvi_wire_op){.op = KVI_WIRE_PUT, .space = space, .key = key}));
    ask.keys = (kvi_wire_items){1, kvi_buf_slice(&keys)};
}

static void begin(void)
{
    begin_default();
    kvi_record_key(KVI_RECORD_TRIAL, trial_key);
    t.r->replica.trial_key = kvi_slice_of(trial_key, sizeof trial_key);
    physical = keys = sealed = (kvi_buf){.mem = &t.fx.mem};
    kvi_object_init(&stored, &t.fx.mem);
    kvi_object_init(&answered, &t.fx.mem);
    key = kvt_key_where(&t, true, 2, 0, text);
    ask = (kvi_wire_prepare){.token = kvt_token(&t, key), .flags = KVI_WIRE_PREPARE_PUTS};
    name_key(KVI_KEYSPACE_DEFAULT);
    OK(kvi_key_data(&physical, KVI_KEYSPACE_DEFAULT, ask.token, key));
}

static void finish(void)
{
    kvi_object_deinit(&stored);
    kvi_object_deinit(&answered);
    kvi_buf_deinit(&physical);
    kvi_buf_deinit(&keys);
    kvi_buf_deinit(&sealed);
    cr_assert_eq(t.r->replica.jobs, 0);
    end();
}

/* Adds siblings to the stored object. value NULL: tombstones. */
static void store(unsigned count, const char *value, int64_t expires_ms)
{
    kvi_buf bytes = {.mem = &t.fx.mem};

    while (count-- > 0) {
        kvi_sibling s = sibling_of(dot_of(7, 1, stored.count + 1), value);

        s.expires_ms = expires_ms;
        OK(kvi_object_put(&stored, NULL, &s));
    }
    OK(kvi_object_encode(&stored, &bytes));
    kvt_effects_put(&t.fx, kvi_buf_slice(&physical), kvi_buf_slice(&bytes));
    kvi_buf_deinit(&bytes);
}

/* Gives the request a context with this dot. A counter of 0: an empty context. */
static void set_context(kvi_dot dot)
{
    kvi_buf_clear(&sealed);
    OK(kvi_context_seal(&(kvi_vv){.entries = &dot, .count = dot.counter > 0},
                        kvi_ring_secret(t.fx.cluster.ring), kvi_buf_slice(&physical), &sealed));
    ask.context = kvi_buf_slice(&sealed);
}

/* Delivers the request and returns the answer, whose object is decoded to `answered`. */
static kvi_wire_prepared prepare(void)
{
    const kvt_sent *sent;
    kvi_wire_items_iter it;
    kvi_wire_object object;

    ask.id++;
    kvt_receive(t.r, 2, &(kvi_wire_message){.kind = KVI_WIRE_PREPARE, .u.prepare = ask});
    kvt_effects_run(&t.fx);
    sent = kvt_effects_last(&t.fx, 2, KVI_WIRE_PREPARED);
    cr_assert(sent && sent->m.u.prepared.id == ask.id);
    kvi_object_clear(&answered);
    kvi_wire_items_begin(&it, sent->m.u.prepared.objects);
    if (kvi_wire_objects_next(&it, &object))
        OK(kvi_object_decode(&answered, object.object));
    return sent->m.u.prepared;
}

static kvi_dot dot_in(kvi_wire_prepared a)
{
    return dot_of(a.session_id, a.birth, a.counter);
}

PREPARE_TEST(answers_with_the_vector_and_a_dot_and_stores_nothing)
{
    kvi_wire_prepared first = prepare(), second;

    cr_assert(!first.err && !first.refusal && !first.behind && first.objects.count == 0);
    cr_assert(first.session_id == t.fx.cluster.session_id && first.durability == KV_DISK);
    cr_assert_eq(t.fx.log_count, 0);
    store(2, "value", 0);
    second = prepare();
    cr_assert(second.birth == first.birth && second.counter > first.counter);
    cr_assert_eq(kvi_vv_compare(&answered.seen, &stored.seen), KVI_VV_EQUAL);
    has(&answered, 1, dot_of(7, 1, 2), "");
    ask.flags |= KVI_WIRE_PREPARE_WHOLE;
    cr_assert_eq(prepare().flags, ask.flags);
    has(&answered, 1, dot_of(7, 1, 2), "value");
}

PREPARE_TEST(a_final_answer_has_the_floor_from_before_its_read)
{
    ask.flags |= KVI_WIRE_PREPARE_FINAL;
    kvt_receive(t.r, 2, &(kvi_wire_message){.kind = KVI_WIRE_PREPARE, .u.prepare = ask});
    OK(kvi_generations_raise(&t.r->replica.generations,
                             kvi_ring_range(t.fx.cluster.ring, ask.token), 5));
    kvt_effects_run(&t.fx);
    cr_assert_eq(kvt_effects_last(&t.fx, 2, KVI_WIRE_PREPARED)->m.u.prepared.floor, 0);
    cr_assert_eq(prepare().floor, 5);
}

PREPARE_TEST(says_that_it_is_behind_for_a_while_after_an_absence)
{
    kvi_replica_note_absence(&t.fx.cluster);
    cr_assert(prepare().behind);
    kvt_pass(&t, KVI_BEHIND_NS);
    cr_assert_not(prepare().behind);
}

/* --- contexts --------------------------------------------------------------------------------- */

PREPARE_TEST(concurrent_writes_with_one_context_get_different_actors)
{
    kvi_dot first, second;

    store(1, "value", 0);
    set_context(dot_of(7, 1, 1));
    first = dot_in(prepare());
    cr_assert(first.actor.birth > 0 && kvi_object_empty(&answered));
    set_context(first);
    second = dot_in(prepare());
    cr_assert(kvi_actor_eq(&second.actor, &first.actor) && second.counter > first.counter);
    cr_assert_gt(prepare().birth, first.actor.birth);
}

PREPARE_TEST(a_put_must_not_keep_too_many_values)
{
    store(KVI_OBJECT_SIBLINGS_CLIENT_MAX - 1, "value", 0);
    set_context((kvi_dot){0});
    OK(prepare().err);
    store(1, "value", 0);
    cr_assert_eq(prepare().err, KV_ESIBLINGS);
    cr_assert_eq(answered.count, KVI_OBJECT_SIBLINGS_CLIENT_MAX);
    has(&answered, 0, dot_of(7, 1, 1), "value");
    ask.flags = 0; /* a delete */
    OK(prepare().err);
    ask.flags = KVI_WIRE_PREPARE_PUTS;
    set_context(dot_of(7, 1, 1));
    OK(prepare().err);
}

PREPARE_TEST(expired_values_and_tombstones_count_only_towards_a_higher_limit)
{
    store(KVI_OBJECT_SIBLINGS_CLIENT_MAX, "value", t.fx.cluster.wall_ms + 1000);
    set_context((kvi_dot){0});
    cr_assert_eq(prepare().err, KV_ESIBLINGS);
    t.fx.cluster.wall_ms += 1000;
    OK(prepare().err);
    store(KVI_OBJECT_SIBLINGS_MAX / 2 - 1 - stored.count, NULL, 0);
    OK(prepare().err);
    store(1, NULL, 0);
    cr_assert_eq(prepare().err, KV_ESIBLINGS);
}

PREPARE_TEST(the_siblings_that_a_write_keeps_count_towards_its_size)
{
    store(1, "value", 0);
    set_context((kvi_dot){0});
    ask.bytes = t.fx.cluster.batch_max - 5;
    OK(prepare().err);
    ask.bytes++;
    cr_assert_eq(prepare().err, KV_ETOOBIG);
    set_context(dot_of(7, 1, 1));
    OK(prepare().err);
}

/* --- bad disks -------------------------------------------------------------------------------- */

static bool always(void *user)
{
    (void)user;
    return true;
}

PREPARE_TEST(a_trial_shows_whether_a_full_or_failed_disk_takes_the_write)
{
    static const int errors[] = {KV_ENOSPC, KV_EIO, KV_OK};

    store(1, "value", 0);
    t.fx.cluster.refuses_puts = always;
    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++) {
        kvi_wire_prepared a;

        kvt_effects_fail(&t.fx, KVT_WRITE, 0, errors[i] != KV_OK, errors[i]);
        a = prepare();
        cr_assert_eq(a.refusal, errors[i]);
        cr_assert(!a.err && a.behind && a.counter > 0 && answered.count == 1);
        cr_assert_eq(kvt_effects_count(&t.fx, t.r->replica.trial_key), 0);
    }
}

PREPARE_TEST(a_replica_that_cannot_read_still_issues_a_dot)
{
    kvi_wire_prepared a;

    store(1, "value", 0);
    kvt_effects_fail(&t.fx, KVT_READ, 0, 1, KV_EIO);
    a = prepare();
    cr_assert(a.err == KV_EIO && a.objects.count == 0 && a.birth == 0 && a.counter > 0);
}

PREPARE_TEST(a_dot_alone_needs_no_disk)
{
    size_t asked = t.fx.asked;

    t.fx.cluster.refuses_puts = always;
    ask.flags |= KVI_WIRE_PREPARE_DOT;
    cr_assert_gt(prepare().counter, 0);
    cr_assert_eq(t.fx.asked, asked);
}

PREPARE_TEST(a_disk_that_hangs_is_not_asked)
{
    size_t asked = t.fx.asked;
    kvi_wire_prepared a;

    t.fx.cluster.disk_wait_ns = KVI_DISK_HANGS_NS;
    t.fx.cluster.hanging_durability = KV_DISK;
    a = prepare();
    cr_assert(a.refusal == KV_EUNAVAILABLE && a.counter > 0);
    cr_assert_eq(t.fx.asked, asked);
    ask.durability = KV_OS;
    OK(prepare().refusal);
}

/* --- bad requests ----------------------------------------------------------------------------- */

PREPARE_TEST(a_wrong_token_keyspace_or_context_is_refused)
{
    ask.token++;
    cr_assert_eq(prepare().err, KV_EINVAL);
    ask.token--;
    name_key(KVI_KEYSPACE_TREES);
    cr_assert_eq(prepare().err, KV_EINVAL);
    name_key(KVI_KEYSPACE_DEFAULT);
    set_context(dot_of(7, 1, 1));
    sealed.data[sealed.len - 1]++;
    cr_assert_eq(prepare().err, KV_EINVAL);
}

PREPARE_TEST(a_size_that_would_overflow_is_refused)
{
    store(1, "value", 0);
    set_context((kvi_dot){0});
    ask.bytes = UINT64_MAX;
    cr_assert_eq(prepare().err, KV_ETOOBIG);
}

PREPARE_TEST(without_memory_it_issues_no_dot_so_that_it_is_asked_again)
{
    store(3, "value", 0);
    for (size_t n = 0;; n++) {
        kvi_wire_prepared a;

        kvt_failmem_arm(&t.fail, n, false);
        a = prepare();
        if (!kvt_failmem_disarm(&t.fail))
            break;
        cr_assert(a.err ? a.counter == 0 : answered.count == 3, "allocation %zu", n);
    }
}
