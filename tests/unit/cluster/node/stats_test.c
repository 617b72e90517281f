/*
 * The counters that a node publishes (node/stats.h), and its log lines about them. The counters
 * of the coordinator and of replication have tests of their own.
 */
#include "cluster/decisions/impl.h"
#include "cluster/membership/impl.h"
#include "cluster/peers/impl.h"
#include "support/loglines.h"
#include "support/nodes.h"

static kvi_node_stats figures;

#define FIGURE(name) kvi_node_stat_read(&figures, KVI_NODE_STAT_##name)

/* The log lines of machine 0. */
enum { LINES = 512 };

static struct {
    int level;
    char text[KVI_LOG_LINE_MAX + 1];
} lines[LINES];
static unsigned line_count;

static void on_line(void *user, int level, const char *text)
{
    kvt_logline l;

    (void)user;
    cr_assert(kvt_logline_parse(text, &l) && l.count > 0, "%s", text);
    if (line_count == LINES)
        return;
    lines[line_count].level = level;
    (void)snprintf(lines[line_count++].text, sizeof lines[0].text, "%s", text);
}

/* Returns the last log line of this event; if what is not NULL, the last one whose field "what" has
 * this value. *level is its log level. Returns NULL if there is none. */
static const kvt_logline *last_line(const char *event, const char *what, int *level)
{
    static kvt_logline l;

    for (unsigned i = line_count; i-- > 0;) {
        cr_assert(kvt_logline_parse(lines[i].text, &l));
        if (strcmp(l.event, event) != 0)
            continue;
        if (what && strcmp(kvt_logline_value(&l, "what"), what) != 0)
            continue;
        *level = lines[i].level;
        return &l;
    }
    return NULL;
}

/* Opens three of four nodes, which form a cluster. Records the counters and the log lines of
 * machine 0. */
static nodes *begin(void)
{
    nodes *n = nodes_begin(4);

    memset(&figures, 0, sizeof figures);
    line_count = 0;
    n->m[0].env.os.log = on_line;
    for (unsigned i = 0; i < 3; i++)
        nodes_open(n, i);
    n->m[0].node->figures = &figures;
    nodes_run(n, 3000);
    return n;
}

static void give_from(nodes *n, const char *address, bool proved, const void *bytes, size_t len)
{
    kv_peer from = KV_PEER_INIT;

    from.address = address;
    from.identity = kvi_slice_of(address, proved ? strlen(address) : 0);
    (void)kv_deliver(&n->m[0].node->mailbox.base, &from, bytes, len);
    kvi_node_step(n->m[0].node, 0, 1);
}

static void say_as(nodes *n, const char *address, const kvi_wire_header *h)
{
    kvi_wire_message m = {.kind = KVI_WIRE_CHANGE,
                          .u.change = {.id = 1, .what = KVI_WIRE_CHANGE_SERVE}};
    kvi_buf b;

    kvi_buf_init(&b, &n->mem);
    OK(kvi_wire_begin(&b, h));
    OK(kvi_wire_add(&b, &m));
    kvi_wire_finish(&b);
    give_from(n, address, true, b.data, b.len);
    kvi_buf_deinit(&b);
}

/* Checks that one refused message was logged, under the name of its counter and with its sender.
 * from NULL: does not check the sender. */
static void check_logged(const char *name, int level, const char *from)
{
    int at = 0;
    const kvt_logline *l = last_line("refused", name, &at);

    cr_assert_not_null(l, "%s", name);
    cr_assert_eq(at, level, "%s", name);
    cr_assert_str_eq(kvt_logline_value(l, "count"), "1");
    cr_assert_str_eq(kvt_logline_value(l, "total"), "1");
    if (from)
        cr_assert_str_eq(kvt_logline_value(l, "from"), from);
}

Test(node_stats, messages_and_members_are_counted)
{
    nodes *n = begin();
    uint64_t sent = FIGURE(messages_sent), received = FIGURE(messages_received);

    cr_assert(sent > 0 && FIGURE(bytes_sent) > sent);
    cr_assert(received > 0 && FIGURE(bytes_received) > received);
    cr_assert(FIGURE(members) == 3 && FIGURE(members_alive) == 3);
    cr_assert_eq(FIGURE(ring_epoch), nodes_epoch(n, 0));
    cr_assert(FIGURE(suspicions) == 0 && FIGURE(deaths) == 0 && FIGURE(returns) == 0);
    nodes_end(n);
}

Test(node_stats, refused_incoming_messages_are_counted)
{
    nodes *n = begin();
    kvi_wire_header h = nodes_header(n, 1);

    cr_assert(FIGURE(received_malformed) == 0 && FIGURE(received_foreign) == 0 &&
              FIGURE(received_strangers) == 0 && FIGURE(received_unbelieved) == 0 &&
              FIGURE(received_misdirected) == 0);
    give_from(n, "m1", true, "nonsense", 8);
    cr_assert_eq(FIGURE(received_malformed), 1);
    check_logged("received_malformed", KV_LOG_WARN, "m1");
    h.uuid[3] ^= 1;
    say_as(n, "somebody else", &h);
    cr_assert_eq(FIGURE(received_foreign), 1);
    check_logged("received_foreign", KV_LOG_WARN, "somebody else");
    h = nodes_header(n, 1);
    say_as(n, "m2", &h);
    cr_assert_eq(FIGURE(received_strangers), 1);
    check_logged("received_strangers", KV_LOG_WARN, "m2");
    h.to_session_id++;
    say_as(n, "m1", &h);
    cr_assert_eq(FIGURE(received_misdirected), 1);
    check_logged("received_misdirected", KV_LOG_DEBUG, "m1");
    give_from(n, "m9", false, "x", 1);
    cr_assert_eq(FIGURE(received_unbelieved), 1);
    check_logged("received_unbelieved", KV_LOG_WARN, "m9");
    nodes_end(n);
}

Test(node_stats, refusals_have_one_line_in_ten_seconds)
{
    nodes *n = begin();
    unsigned before;
    int level;

    give_from(n, "m1", true, "nonsense", 8);
    check_logged("received_malformed", KV_LOG_WARN, "m1");
    before = line_count;
    for (unsigned i = 0; i < 20; i++)
        give_from(n, "m2", true, "nonsense", 8);
    nodes_run(n, 9000);
    for (unsigned i = before; i < line_count; i++)
        cr_assert_null(strstr(lines[i].text, "malformed"));
    nodes_run(n, 2500);
    cr_assert_str_eq(kvt_logline_value(last_line("refused", "received_malformed", &level), "count"),
                     "20");
    cr_assert_str_eq(kvt_logline_value(last_line("refused", "received_malformed", &level), "total"),
                     "21");
    cr_assert_str_eq(kvt_logline_value(last_line("refused", "received_malformed", &level), "from"),
                     "m2");
    before = line_count;
    nodes_run(n, 15000);
    for (unsigned i = before; i < line_count; i++)
        cr_assert_null(strstr(lines[i].text, "malformed"), "it is over");
    nodes_end(n);
}

Test(node_stats, full_mailbox_defers_or_drops_messages)
{
    nodes *n = begin();
    kvi_mailbox *box = &n->m[0].node->mailbox;
    kv_peer from = KV_PEER_INIT;
    static char bytes[1000];

    box->bytes_max = 100;
    from.address = "m1";
    from.identity = kvi_slice_of("m1", 2);
    OK(kv_deliver(&box->base, &from, bytes, sizeof bytes));
    cr_assert_eq(kv_deliver(&box->base, &from, bytes, sizeof bytes), KV_EBUSY);
    kvi_node_step(n->m[0].node, 0, 1);
    cr_assert(FIGURE(received_busy) == 1 && FIGURE(received_lost) == 0);
    check_logged("received_busy", KV_LOG_WARN, "m1");
    OK(kv_deliver(&box->base, &from, bytes, sizeof bytes));
    from.address = NULL;
    cr_assert_eq(kv_deliver(&box->base, &from, bytes, sizeof bytes), KV_EBUSY);
    kvi_node_step(n->m[0].node, 0, 1);
    cr_assert(FIGURE(received_busy) == 1 && FIGURE(received_lost) == 1);
    check_logged("received_lost", KV_LOG_WARN, "");
    nodes_end(n);
}

/* The result of all sends with send_badly(). */
static int send_answer;

static int send_badly(void *self, const char *address, const kv_slice *parts, size_t count,
                      int urgency)
{
    (void)self, (void)address, (void)parts, (void)count, (void)urgency;
    return send_answer;
}

Test(node_stats, unsent_messages_are_counted_by_transport_error)
{
    static const struct {
        int err;
        enum kvi_node_stat figure;
    } cases[] = {
        {KV_EBUSY, KVI_NODE_STAT_sends_busy},
        {KV_EUNAVAILABLE, KVI_NODE_STAT_sends_unreachable},
        {KV_EIO, KVI_NODE_STAT_sends_failed},
    };
    nodes *n = begin();
    uint64_t dropped = FIGURE(sends_dropped);
    int level = 0;

    n->m[0].node->transport.send = send_badly;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint64_t before = kvi_node_stat_read(&figures, cases[i].figure);

        send_answer = cases[i].err;
        nodes_run(n, 1500);
        cr_assert_gt(kvi_node_stat_read(&figures, cases[i].figure), before);
    }
    cr_assert_eq(FIGURE(sends_dropped), dropped);
    cr_assert_not_null(last_line("refused", "sends_busy", &level));
    cr_assert_not_null(last_line("transport-failed", NULL, &level));
    cr_assert_eq(level, KV_LOG_WARN);
    cr_assert_not_null(kvt_logline_value(last_line("transport-failed", NULL, &level), "address"));
    kvi_peers_send_envelope(&n->m[0].node->peers, "", 0, kvi_slice_of("x", 1), KV_SEND_NORMAL);
    kvi_node_step(n->m[0].node, 0, 1);
    cr_assert_eq(FIGURE(sends_dropped), dropped + 1);
    nodes_end(n);
}

Test(node_stats, members_come_and_go)
{
    nodes *n = begin();
    int level = 0;

    nodes_close(n, 2);
    nodes_run(n, 20000);
    cr_assert(FIGURE(suspicions) == 1 && FIGURE(deaths) == 1 && FIGURE(returns) == 0);
    cr_assert(FIGURE(members) == 3 && FIGURE(members_alive) == 2);
    cr_assert_not_null(last_line("member-suspect", NULL, &level));
    cr_assert_not_null(last_line("member-dead", NULL, &level));
    cr_assert_eq(level, KV_LOG_INFO);
    cr_assert_str_eq(kvt_logline_value(last_line("member-dead", NULL, &level), "address"), "m2");
    nodes_open(n, 2);
    nodes_run(n, 20000);
    cr_assert(FIGURE(returns) == 1 && FIGURE(members_alive) == 3);
    cr_assert_str_eq(kvt_logline_value(last_line("member-alive", NULL, &level), "address"), "m2");
    cr_assert_eq(FIGURE(accusations), 0);
    kvi_node_gossip_persist(n->m[0].node, n->m[0].identity.incarnation + 1);
    nodes_run(n, 10);
    cr_assert_eq(FIGURE(accusations), 1);
    cr_assert_not_null(last_line("suspected-by-others", NULL, &level));
    nodes_end(n);
}

Test(node_stats, refused_join_is_counted_and_logged)
{
    nodes *n = begin();
    kvi_node_config config;
    char id[20];
    int level = 0;

    /* The node has the id of another member, like a copy of its store, but its own address. */
    nodes_open_engine(&n->m[3]);
    nodes_identify(&n->m[3]);
    n->m[3].identity.node_id = n->m[1].identity.node_id;
    config = nodes_config(n, 3);
    OK(kvi_node_open(&config, &n->m[3].node));
    nodes_run(n, KVI_JOIN_PAUSE_NS / MS - 50); /* it has asked to join once */
    cr_assert_eq(FIGURE(joins_refused), 1);
    check_logged("joins_refused", KV_LOG_WARN, NULL);
    (void)snprintf(id, sizeof id, "%016llx", (unsigned long long)n->m[3].identity.node_id);
    cr_assert_str_eq(kvt_logline_value(last_line("refused", "joins_refused", &level), "node"), id);
    cr_assert_str_eq(kvt_logline_value(last_line("refused", "joins_refused", &level), "address"),
                     "m3");
    cr_assert(strstr(kvt_logline_value(last_line("refused", "joins_refused", &level), "error"),
                     "is a member already"));
    nodes_end(n);
}

Test(node_stats, lifecycle_of_a_node_is_logged)
{
    nodes *n = begin();
    int level = 0;

    cr_assert_not_null(last_line("store-opened", NULL, &level));
    cr_assert_eq(level, KV_LOG_INFO);
    cr_assert_str_eq(kvt_logline_value(last_line("node-opened", NULL, &level), "address"), "m0");
    cr_assert_eq(level, KV_LOG_INFO);
    cr_assert_str_eq(kvt_logline_value(last_line("ring-adopted", NULL, &level), "members"), "3");
    cr_assert_eq(level, KV_LOG_INFO);
    nodes_end(n);
}

/* The coordinator counts these writes, which coordinator/stats_test.c tests. This test
 * checks only that the node publishes the counter. */
Test(node_stats, writes_that_went_on_without_a_late_replica)
{
    nodes *n = begin();
    kvi_node *node = n->m[0].node;
    const kvi_request_stats *stats = kvi_coordinator_statistics(node->coordinator);

    cr_assert_eq(FIGURE(forwards_moved), 0);
    *(uint64_t *)(uintptr_t)&stats->forwards_moved = 3;
    kvi_node_publish_stats(node);
    cr_assert_eq(FIGURE(forwards_moved), 3);
    nodes_end(n);
}
