/*
 * The functions that a host application's transport calls: kv_deliver() and kv_unreachable() check
 * their arguments before the store gets them, and kv_fail() sets the error detail.
 */
#include <criterion/criterion.h>

#include <string.h>

#include "cluster/node/inbox.h"
#include "system/base/error.h"

typedef struct catcher {
    struct kv_inbox inbox;
    unsigned count;
    const kv_peer *from;
    const void *message;
    size_t len;
    int answer;
    const char *lost;
} catcher;

static int catch_it(struct kv_inbox *inbox, const kv_peer *from, const void *message, size_t len)
{
    catcher *c = (catcher *)inbox;

    c->count++;
    c->from = from;
    c->message = message;
    c->len = len;
    return c->answer;
}

static void lose_it(struct kv_inbox *inbox, const char *address)
{
    ((catcher *)inbox)->lost = address;
}

Test(node_inbox, forwards_messages_and_returns_the_result_of_the_store)
{
    catcher c = {.inbox = {.deliver = catch_it, .note_unreachable = lose_it}, .answer = KV_EBUSY};
    kv_peer from = KV_PEER_INIT;
    char message[] = "abc";

    cr_assert_eq(kv_deliver(&c.inbox, &from, message, 3), KV_EBUSY);
    cr_assert(c.from == &from && c.message == message && c.len == 3);
    c.answer = KV_OK;
    cr_assert_eq(kv_deliver(&c.inbox, &from, message, 1), KV_OK);
    cr_assert_eq(c.count, 2);
}

Test(node_inbox, arguments_are_checked)
{
    catcher c = {.inbox = {.deliver = catch_it, .note_unreachable = lose_it}};
    const kv_peer good = KV_PEER_INIT;
    kv_peer bad = good;

    cr_assert_eq(kv_deliver(NULL, &good, "x", 1), KV_EINVAL);
    cr_assert_eq(kv_deliver(&c.inbox, NULL, "x", 1), KV_EINVAL);
    cr_assert_eq(kv_deliver(&c.inbox, &good, NULL, 1), KV_EINVAL);
    cr_assert_not_null(strstr(kvi_error_detail(), "message"), "%s", kvi_error_detail());
    cr_assert_eq(kv_deliver(&c.inbox, &good, "x", 0), KV_EINVAL, "empty");
    bad.size = 0;
    cr_assert_eq(kv_deliver(&c.inbox, &bad, "x", 1), KV_EINVAL);
    cr_assert_not_null(strstr(kvi_error_detail(), "kv_peer.size"), "%s", kvi_error_detail());
    bad = good;
    bad.flags = 4;
    cr_assert_eq(kv_deliver(&c.inbox, &bad, "x", 1), KV_EINVAL);
    bad = good;
    bad.identity.len = 1;
    cr_assert_eq(kv_deliver(&c.inbox, &bad, "x", 1), KV_EINVAL);
    cr_assert_eq(c.count, 0);
}

Test(node_inbox, unreachable_peer_is_reported)
{
    catcher c = {.inbox = {.deliver = catch_it, .note_unreachable = lose_it}};
    char longest[257];

    cr_assert_eq(kv_unreachable(&c.inbox, "there"), KV_OK);
    cr_assert_str_eq(c.lost, "there");
    c.lost = NULL;
    memset(longest, 'a', sizeof longest);
    longest[256] = '\0';
    cr_assert_eq(kv_unreachable(&c.inbox, longest), KV_EINVAL);
    cr_assert_eq(kv_unreachable(&c.inbox, ""), KV_EINVAL);
    cr_assert_eq(kv_unreachable(&c.inbox, NULL), KV_EINVAL);
    cr_assert_eq(kv_unreachable(NULL, "there"), KV_EINVAL);
    cr_assert_null(c.lost);
    longest[255] = '\0';
    cr_assert_eq(kv_unreachable(&c.inbox, longest), KV_OK);
    c.inbox.note_unreachable = NULL; /* the function is optional */
    cr_assert_eq(kv_unreachable(&c.inbox, "there"), KV_OK);
}

static void fail_it(struct kv_inbox *inbox, const char *address, int err, const char *why)
{
    catcher *c = (catcher *)inbox;

    c->count++;
    c->lost = address;
    c->answer = err;
    c->message = why;
}

Test(node_inbox, cause_of_a_failed_connection_is_checked_and_reported)
{
    catcher c = {.inbox = {.connect_failed = fail_it}};

    cr_assert_eq(kv_connect_failed(NULL, "there", KV_EACCES, "why"), KV_EINVAL);
    cr_assert_eq(kv_connect_failed(&c.inbox, NULL, KV_EACCES, "why"), KV_EINVAL);
    cr_assert_eq(kv_connect_failed(&c.inbox, "", KV_EACCES, "why"), KV_EINVAL);
    cr_assert_eq(kv_connect_failed(&c.inbox, "there", KV_OK, "why"), KV_EINVAL);
    cr_assert_eq(kv_connect_failed(&c.inbox, "there", KV_EIO, "why"), KV_EINVAL);
    cr_assert_eq(kv_connect_failed(&c.inbox, "there", KV_EACCES, NULL), KV_EINVAL);
    cr_assert_eq(c.count, 0);
    cr_assert_eq(kv_connect_failed(&c.inbox, "there", KV_EACCES, "why"), KV_OK);
    cr_assert_str_eq(c.lost, "there");
    cr_assert_eq(c.answer, KV_EACCES);
    cr_assert_str_eq(c.message, "why");
    c.inbox.connect_failed = NULL; /* the function is optional */
    cr_assert_eq(kv_connect_failed(&c.inbox, "there", KV_EINVAL, ""), KV_OK);
}

Test(node_inbox, an_unknown_role_is_refused)
{
    catcher c = {.inbox = {.connect_failed = fail_it}};
    kv_peer from = KV_PEER_INIT;

    from.role = KV_ROLE_READER + 1;
    cr_assert_eq(kv_deliver(&c.inbox, &from, "m", 1), KV_EINVAL);
    cr_assert_eq(kv_report_credential(NULL, KV_ROLE_NODE, 0), KV_EINVAL);
    cr_assert_eq(kv_report_credential(&c.inbox, -1, 0), KV_EINVAL);
    cr_assert_eq(kv_report_credential(&c.inbox, KV_ROLE_READER + 1, 0), KV_EINVAL);
    cr_assert_eq(kv_report_credential(&c.inbox, KV_ROLE_READER, 0), KV_OK);
}

Test(node_inbox, a_transport_explains_itself)
{
    char longest[600];

    cr_assert_eq(kv_fail(KV_EINVAL, "port 0 cannot be listened at"), KV_EINVAL);
    cr_assert_str_eq(kvi_error_detail(), "port 0 cannot be listened at");
    cr_assert_eq(kv_fail(KV_EIO, NULL), KV_EIO);
    cr_assert_str_eq(kvi_error_detail(), kvi_error_name(KV_EIO));
    memset(longest, 'a', sizeof longest - 1);
    longest[sizeof longest - 1] = '\0';
    cr_assert_eq(kv_fail(KV_EIO, longest), KV_EIO);
    cr_assert_eq(strlen(kvi_error_detail()), 511);
}
