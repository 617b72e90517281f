/*
 * Programs that were compiled with a newer kv.h, whose structs are longer. Each call refuses the
 * struct, names it in the error detail with a solution, and changes nothing.
 */
#include "unit/api/one_store.h"

/** A struct of a newer kv.h, with an additional field at its end. */
#define NEWER(type, name, init) \
    struct {                    \
        type now;               \
        uint64_t field;         \
    } name = {init, 1};         \
    name.now.size = sizeof name

#define REFUSED(call, name)                                                                 \
    do {                                                                                    \
        FAILS((call), KV_EINVAL, name ".size is ");                                         \
        cr_assert(strstr(kv_error_detail(), "install the libkv"), "%s", kv_error_detail()); \
    } while (0)

static void begin(void)
{
    kvt_store_start(&t, NULL);
    OK(kv_put(t.db, "key", 3, "value", 5, NULL, NULL));
}

Test(api_newer, newer_options_are_refused)
{
    NEWER(kv_options, options, KV_OPTIONS_INIT);
    NEWER(kv_policy, policy, KV_POLICY_INIT);
    NEWER(kv_allocator, allocator, KV_ALLOCATOR_INIT);
    NEWER(kv_transport, transport, KV_TRANSPORT_INIT);
    kv_options o = KV_OPTIONS_INIT;
    kv_loop *loop;
    kv *db = NULL;

    REFUSED(kv_open(NULL, &options.now, &db), "kv_options");
    o.policy = &policy.now;
    REFUSED(kv_open(NULL, &o, &db), "kv_policy");
    o.policy = NULL;
    o.allocator = &allocator.now;
    REFUSED(kv_open(NULL, &o, &db), "kv_allocator");
    REFUSED(kv_loop_new(&allocator.now, &loop), "kv_allocator");
    cr_assert_null(db);
    OK(kv_loop_new(NULL, &loop));
    REFUSED(kv_loop_transport(loop, &transport.now), "kv_transport");
    cr_assert(!transport.now.start && transport.field == 1);
    kv_loop_free(loop);
}

Test(api_newer, requests_are_refused, .init = begin, .fini = end)
{
    NEWER(kv_op, op, KV_OP_INIT);
    NEWER(kv_result, result, KV_RESULT_INIT);
    NEWER(kv_request, request, KV_REQUEST_INIT);
    NEWER(kv_range, range, KV_RANGE_INIT);
    NEWER(kv_entry, entry, KV_ENTRY_INIT);
    const kv_slice key = {"key", 3};
    kv_iter *it;
    int code;

    REFUSED(kv_put(t.db, "key", 3, "other", 5, &op.now, NULL), "kv_op");
    REFUSED(kv_put(t.db, "key", 3, "other", 5, NULL, &result.now), "kv_result");
    REFUSED(kv_get_many(t.db, &key, 1, NULL, &result.now, &code), "kv_result");
    REFUSED(kv_submit(t.db, &request.now, NULL, NULL, NULL), "kv_request");
    REFUSED(kv_iter_open(t.db, &range.now, &it), "kv_range");
    REFUSED(kv_delete_range(t.db, &range.now, NULL, NULL), "kv_range");
    OK(kv_iter_open(t.db, NULL, &it));
    REFUSED(kv_iter_next(it, &entry.now), "kv_entry");
    OK(kv_iter_next(it, NULL));
    kv_iter_close(it);
    cr_assert(result.field == 1 && entry.field == 1 && !result.now.held);
}

Test(api_newer, answers_are_refused, .init = begin, .fini = end)
{
    NEWER(kv_statistics, statistics, KV_STATISTICS_INIT);
    NEWER(kv_verify_report, verified, KV_VERIFY_REPORT_INIT);
    NEWER(kv_repair_report, repaired, KV_REPAIR_REPORT_INIT);
    NEWER(kv_member, member, KV_MEMBER_INIT);
    NEWER(kv_replica, replica, KV_REPLICA_INIT);
    size_t count = 1;

    REFUSED(kv_stats(t.db, &statistics.now), "kv_statistics");
    REFUSED(kv_verify(t.db, &verified.now), "kv_verify_report");
    REFUSED(kv_repair(t.db, NULL, &repaired.now), "kv_repair_report");
    REFUSED(kv_members(t.db, &member.now, &count), "kv_member");
    REFUSED(kv_explain(t.db, "key", 3, NULL, &replica.now, &count), "kv_replica");
    cr_assert(count == 1 && statistics.now.puts == 0 && statistics.field == 1);
}
