/*
 * The counters of a replica (kvi_replication_stats), and what it logs about hints.
 */
#include "support/loglines.h"
#include "unit/cluster/replica/one_replica.h"

static char line[1100];
static int level;

static void keep_line(kvi_effects *e, int at, const char *text)
{
    (void)e;
    level = at;
    snprintf(line, sizeof line, "%s", text);
}

static struct kvi_effects_ops ops;

static void begin(void)
{
    kvt_replica_start(&t, 1);
    ops = *t.fx.port.ops;
    ops.log = keep_line;
    t.fx.port.ops = &ops;
    line[0] = '\0';
    kvt_effects_reachable(&t.fx, 2, false);
    kvt_effects_reachable(&t.fx, 3, false);
}

#define STATS_TEST(name) Test(replication_stats, name, .init = begin, .fini = end)

static const kvi_replication_stats *stats(void)
{
    return &t.r->replica.stats;
}

static const char *value_of(const char *event, const char *name)
{
    static kvt_logline l;

    cr_assert(kvt_logline_parse(line, &l), "%s", line);
    cr_assert_str_eq(l.event, event);
    return kvt_logline_value(&l, name);
}

STATS_TEST(hints_are_kept_sent_and_delivered)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x");
    char one[16], two[16];
    kvi_slice k1 = kvt_key_where(&t, false, 2, 0, one), k2 = kvt_key_where(&t, false, 2, 1, two);

    cr_assert_eq(kvt_applied(&t, k1, &a, 2)->err, KV_OK);
    cr_assert_eq(kvt_applied(&t, k2, &a, 2)->err, KV_OK);
    cr_assert_eq(kvt_applied(&t, k2, &a, 2)->err, KV_OK, "the same again");
    cr_assert(stats()->hints_kept == 2 && kvi_hints_kept_for(&t.r->replica.hints, 0) == 2);
    cr_assert_geq(t.r->replica.hints.bytes, 2 * a.len);
    cr_assert(stats()->replays == 0 && stats()->hints_settled == 0);
    kvt_turn(&t, 2, true);
    cr_assert_eq(stats()->replays, 2);
    for (size_t i = 0; i < t.fx.sent_count; i++)
        if (t.fx.sent[i].m.kind == KVI_WIRE_APPLY)
            kvt_answer(&t, 2, t.fx.sent[i].m.u.apply.id, KV_OK, KV_DISK);
    kvt_effects_run(&t.fx);
    cr_assert_eq(stats()->hints_settled, 2);
    cr_assert_eq(t.r->replica.hints.bytes, 0);
    cr_assert_eq(level, KV_LOG_INFO);
    cr_assert_str_eq(value_of("hints-delivered", "node"), "0000000000000002");
    cr_assert_str_eq(value_of("hints-delivered", "count"), "2");
    cr_assert_str_eq(value_of("hints-delivered", "left"), "0");
    kvi_buf_deinit(&a);
}

STATS_TEST(hints_are_refused_over_the_cap_and_dropped_by_age)
{
    kvi_buf a = kvt_object(&t, false, 9, 1, "x");
    char one[16], two[16];
    kvi_slice k1 = kvt_key_where(&t, false, 2, 0, one), k2 = kvt_key_where(&t, false, 2, 1, two);

    kvt_replica_close(&t);
    kvt_effects_reopen(&t.fx);
    t.config.hints_count_max = 1;
    kvt_replica_open(&t);
    kvt_effects_run(&t.fx);
    cr_assert_eq(kvt_applied(&t, k1, &a, 2)->err, KV_OK);
    cr_assert_eq(kvt_applied(&t, k2, &a, 2)->err, KV_ENOSPC);
    cr_assert(stats()->hints_kept == 1 && stats()->hints_refused == 1);
    t.fx.cluster.wall_ms += KVI_HINTS_AGE_MAX_MS + 1;
    kvt_pass(&t, 60 * KVT_SECOND);
    cr_assert(stats()->hints_dropped == 1 && kvi_hints_kept_for(&t.r->replica.hints, 0) == 0);
    cr_assert_str_eq(line, "", "that is told with what is refused, by the node");
    kvi_buf_deinit(&a);
}

STATS_TEST(a_hint_that_cannot_be_read_is_an_error)
{
    kvi_buf key;

    kvi_buf_init(&key, &t.fx.mem);
    OK(kvi_key_hints_of(&key, 2));
    kvt_effects_put(&t.fx, kvi_buf_slice(&key), kvt_text("nonsense"));
    kvt_replica_close(&t);
    kvt_effects_reopen(&t.fx);
    kvt_replica_open(&t);
    kvt_effects_run(&t.fx);
    cr_assert_eq(level, KV_LOG_ERROR);
    cr_assert_not_null(value_of("hint-damaged", "error"));
    kvi_buf_deinit(&key);
}
