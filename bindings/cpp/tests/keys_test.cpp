/*
 * Tests of reads, writes, cursors, batches and transactions.
 */
#include "test.hpp"

#include <thread>

TEST(counters_add_and_refuse_other_values)
{
    libkv::store db = store_of("a");

    assert(db.add("n", 5) == 5 && db.add("n", -7) == -2 && db.get("n") == "-2");
    assert(CODE_OF(db.add("a", 1)) == KV_ERANGE && db.try_add("a", 1).code == KV_ERANGE);
}

TEST(a_touch_changes_only_the_expiry)
{
    libkv::store db = store_of("a");
    const request_options hour = request_options().ttl(std::chrono::hours(1));
    const std::string context = db.touch("a", hour).value();

    assert(db.get("a") == "aa" && db.read("a").expires_ms.at(0) != 0);
    assert(db.touch("a", request_options().no_expiry().context(context)));
    assert(db.read("a").expires_ms.at(0) == 0);
    assert(CODE_OF(db.touch("a", hour.context(context))) == KV_ECONFLICT);
    assert(!db.touch("b", hour) && db.try_touch("b").code == KV_ENOTFOUND && !db.contains("b"));
}

TEST(a_conflict_returns_the_current_value)
{
    libkv::store db = store_of("a");
    const request_options current = request_options().return_current();
    const libkv::result lost = db.try_put("a", "new", current.if_absent());

    assert(!lost.ok() && lost.code == KV_ECONFLICT && lost.values.at(0) == "aa");
    assert(failure_of([&] { lost.throw_if_failed(); }).what() == lost.reason);
    assert(db.try_put("a", "new", current.context(lost.context)).ok());
    assert(db.try_erase("a", current.context(lost.context)).values.at(0) == "new");
    assert(CODE_OF(db.put("b", "", current.if_present())) == KV_ECONFLICT);
    assert(db.try_get("b").code == KV_ENOTFOUND);
    assert(CODE_OF(db.read("b").throw_if_failed()) == KV_OK);
}

TEST(request_options_own_their_context_and_snapshot)
{
    libkv::store db(nullptr);
    const request_options same = request_options().context(db.put("k", "1"));
    const request_options then = request_options().at(db.take_snapshot());

    db.put("k", "2", same);
    assert(CODE_OF(db.put("k", "3", same)) == KV_ECONFLICT && db.get("k", then) == "1");
    assert(CODE_OF(db.submit_get("k", nullptr, then)) == KV_EINVAL);
}

TEST(the_context_of_a_failed_call_permits_no_write)
{
    libkv::store db(nullptr);

    db.put("k", "1");
    const request_options late =
        request_options().context(db.try_put("k", "2", request_options().if_absent()).context);

    assert(CODE_OF(db.put("k", "2", late)) == KV_EINVAL);
    assert(CODE_OF(db.erase("k", late)) == KV_EINVAL);
    assert(db.get("k") == "1");
}

TEST(an_empty_context_is_refused)
{
    libkv::store db = store_of("a");
    const std::string none = db.new_transaction().read("a").context;

    assert(CODE_OF(db.put("a", "new", request_options().context(none))) == KV_EINVAL);
    assert(CODE_OF(db.put("a", "new", request_options().require_context())) == KV_EINVAL);
    db.put("c", "new", request_options().require_context().context(db.read("c").context));
    assert(db.get("a") == "aa");
    db.put("b", "new", request_options().context(db.read("b").context)); /* of a missing key */
}

TEST(a_reference_keeps_temporary_request_options)
{
    libkv::store db(nullptr);
    const kv_op &absent = request_options().if_absent();
    const kv_op &same = request_options().context(db.put("k", "1", absent));
    const kv_op copy = request_options().if_absent();

    db.put("k", "2", same);
    assert(CODE_OF(db.put("k", "3", same)) == KV_ECONFLICT);
    assert(CODE_OF(db.put("k", "3", copy)) == KV_ECONFLICT);
}

TEST(request_options_set_the_fields_of_kv_op)
{
    const request_options all =
        request_options().overwrite().primaries_only().r(1).w(KV_ALL).timeout(2s).durability(KV_OS);
    const kv_op &op = all;

    assert(op.flags == (KV_OVERWRITE | KV_PRIMARIES_ONLY) && op.r == 1 && op.w == KV_ALL);
    assert(op.timeout_ms == 2000 && op.durability == KV_OS);
    assert(CODE_OF(all.ttl(0s)) == KV_EINVAL && CODE_OF(all.ttl(-1s)) == KV_EINVAL);
    assert(CODE_OF(all.timeout(2000h)) == KV_EINVAL);
    assert(CODE_OF(all.ttl(std::chrono::seconds((INT64_C(1) << 61) + 1))) == KV_EINVAL);
}

TEST(empty_braces_are_the_default_op)
{
    libkv::store db(nullptr);

    db.put("a", "", {});
    db.new_batch().put("b", "", {}).commit({});
    db.transact([](libkv::transaction &txn) { txn.put("c", "", {}); }, {}, 3);
    assert(keys_of(db.scan()) == "abc" && db.submit_get("a", nullptr, {}) != 0);
    assert(CODE_OF(db.cluster().wait({})) == KV_ENOTSUP);
}

TEST(reads_have_the_expiry)
{
    libkv::store db(nullptr);
    kv_policy expiring = libkv::default_policy;

    expiring.ttl_ms = 3600000;
    libkv::keyspace space = db.space("s", expiring);

    space.put("a", "");
    space.put("b", "", request_options().ttl(5h));
    space.put("c", "", request_options().no_expiry());
    const int64_t a = space.read("a").expires_ms.at(0);

    assert(a > 0 && space.scan().begin()->expires_ms == a);
    assert(space.read("b").expires_ms.at(0) > a + 3600000 && space.read("c").expires_ms.at(0) == 0);
}

TEST(structured_bindings_keep_their_members)
{
    libkv::store db = store_of("a");
    auto [values, context] = db.read("a");
    libkv::cursor all = db.scan();
    const auto [key, value, has_siblings] = all.next().value();
    const auto &[from, to, prefix] = libkv::range::with_prefix("p");

    assert(values.at(0) == "aa" && !context.empty());
    assert(key == "a" && value == "aa" && !has_siblings);
    assert(from.empty() && to.empty() && prefix == "p");
}

TEST(many_keys_are_read_at_once)
{
    libkv::store db = store_of("ab");
    const std::string large(100000, 'x');
    const std::vector<std::string> none, too_many(KV_GET_MANY_MAX + 1, "a");

    db.put("large", large);
    const auto values = db.get_many({"b", "x", "large"});

    assert(values.size() == 3 && values[0] == "bb" && !values[1] && values[2] == large);
    assert(db.get_many(std::vector{"a"s}).at(0) == "aa" && db.get_many(none).empty());
    assert(db.try_get_many({"x", "a"}).at(1).context == db.read("a").context);
    assert(CODE_OF(db.get_many({"a", ""})) == KV_EINVAL);
    assert(CODE_OF(db.get_many(too_many)) == KV_ETOOBIG);
    db.close(); /* no result has kept the large value */
}

TEST(ranges_are_measured_and_erased)
{
    libkv::store db = store_of("abcd");

    assert(db.estimate_size().keys == 4 && db.estimate_size({"c"}).keys == 2);
    db.erase_range({"b", "d"});
    assert(keys_of(db.scan()) == "ad");
}

static_assert(!std::is_convertible_v<libkv::owned_range, libkv::range>, "it would dangle");

TEST(an_owned_range_keeps_a_temporary_prefix)
{
    std::string named = "a";
    const auto kept = libkv::owned_range::with_prefix(std::string(100, 'k'));
    libkv::store db = store_of("ak");

    db.put(std::string(101, 'k'), "");
    assert(keys_of(db.scan(kept.view())).size() == 101);
    assert(keys_of(db.scan(libkv::range::with_prefix(named))) == "a" && named == "a");
}

/* A container of entries must not compile: its views would dangle once the cursor moves. */
template <class Entries>
constexpr bool fills_vector_of_views =
    std::is_constructible_v<std::vector<libkv::entry>, decltype(std::declval<Entries>().begin()),
                            decltype(Entries::end())>;
static_assert(!fills_vector_of_views<libkv::cursor>);
static_assert(!std::is_constructible_v<libkv::entry, libkv::owned_entry>);

TEST(iterators_work_with_algorithms)
{
    libkv::store db = store_of("abc");
    const libkv::owned_entries all = db.scan().owned();
    libkv::cursor::iterator it = db.scan().begin(); /* it outlives its cursor */
    const auto is_b = [](const libkv::owned_entry &e) { return e.key == "b"; };

    assert(it->key == "a" && (*it++).value == "aa" && it->key == "b" && it != libkv::cursor::end());
    assert((++it)->key == "c" && ++it == libkv::cursor::end());
    assert(std::find_if(all.begin(), all.end(), is_b)->value == "bb");
    assert(std::distance(db.scan().owned().begin(), all.end()) == 3);
}

TEST(an_iterator_keeps_its_transaction)
{
    libkv::cursor::iterator it = store_of("ab").new_transaction().scan().begin();

    assert((++it)->key == "b");
}

TEST(cursors_go_backwards_and_are_renewed)
{
    libkv::store db = store_of("abc");
    libkv::cursor now = db.scan(), then = db.scan({}, db.take_snapshot());

    assert(keys_of(db.scan().reversed()) == "cba");
    libkv::cursor down = db.scan().reversed();

    assert(down.next().value().key == "c" && down.next() && down.prev().value().key == "c");
    now.seek("c");
    assert(keys_of(now.reversed()) == "ba");
    db.erase("a");
    now.renew();
    then.renew();
    assert(keys_of(now) == "bc" && keys_of(then) == "abc");
    then.renew({{}, "c"});
    assert(keys_of(then) == "ab");
    then.renew({}, nullptr);
    assert(keys_of(then) == "bc");
    then.renew({"c"});
    then.seek_last();
    assert(then.prev().value().key == "c" && !then.prev());
}

TEST(owned_entries_outlive_their_store)
{
    const std::optional<libkv::owned_entry> first = store_of("ab").scan().owned().next();
    const std::optional<libkv::owned_entry> last = store_of("ab").scan().reversed().owned().next();
    std::vector all(store_of("xy").scan().owned().begin(), libkv::owned_entries::end());

    for (const libkv::entry &e : store_of("abc").scan())
        all.push_back(e.owned());
    assert(first.value().value == "aa" && last.value().key == "b" && keys_of(all) == "xyabc");
}

TEST(a_batch_covers_keyspaces_and_ranges)
{
    libkv::store db = store_of("abc"), foreign(nullptr);
    libkv::batch writes = db.new_batch();

    writes.erase_range({"b"}).use(db.space("s")).put("x", "").use(db).put("d", "").erase("a");
    assert(keys_of(db.scan()) == "abc" && CODE_OF(writes.use(foreign)) == KV_EINVAL);
    assert(writes.try_commit().durability == KV_MEMORY);
    assert(keys_of(db.scan()) == "d" && keys_of(db.space("s").scan()) == "x");
}

TEST(a_transaction_is_private_until_its_commit)
{
    libkv::store db = store_of("abc");
    libkv::transaction txn = db.new_transaction();

    txn.put("d", "1");
    txn.erase("a");
    txn.erase_range({"b", "c"});
    txn.in(db.space("s")).put("x", "");
    assert(txn.add("d", 1) == 2 && txn.get("d") == "2" && !txn.get_many({"a"}).at(0));
    assert(txn.contains("d") && !db.contains("d") && CODE_OF(db.contains("")) == KV_EINVAL);
    libkv::cursor inside = txn.scan({"d"});

    assert(keys_of(inside) == "d");
    inside.renew({});
    assert(keys_of(inside) == "cd" && keys_of(db.scan()) == "abc" && !db.space("s").get("x"));
    txn.commit();
    assert(keys_of(db.scan()) == "cd" && db.space("s").get("x"));
}

TEST(a_transaction_conflicts_and_rolls_back)
{
    libkv::store db = store_of("a"), foreign(nullptr);
    libkv::transaction txn = db.new_transaction();
    libkv::transaction other_space = txn.in(db.space("s"));

    txn.put("b", txn.get("a").value());
    db.put("a", "changed");
    assert(CODE_OF(txn.commit()) == KV_ECONFLICT);
    assert(CODE_OF(txn.commit()) == KV_EINVAL);
    txn.put("c", "");
    other_space.rollback();
    txn.put("d", "");
    other_space.commit();
    db.new_transaction().put("e", "");
    assert(keys_of(db.scan()) == "ad" && keys_of(db.new_transaction().scan()) == "ad");
    assert(CODE_OF(txn.in(foreign).put("x", "")) == KV_EINVAL);
}

TEST(transact_repeats_only_a_conflict_of_the_commit)
{
    libkv::store db = store_of("a");
    int runs = 0;
    const auto loses_twice = [&](libkv::transaction &txn) {
        txn.put("b", txn.get("a").value());
        if (++runs % 3 != 0)
            db.put("a", std::to_string(runs));
        return runs;
    };
    const auto fails_a_condition = [&](libkv::transaction &txn) {
        runs++;
        txn.put("c", "");
        txn.put("a", "", request_options().if_absent());
    };

    assert(db.transact(loses_twice) == 3 && db.get("b") == "2");
    assert(CODE_OF(db.transact(loses_twice, libkv::default_op, 2)) == KV_ECONFLICT && runs == 5);
    assert(CODE_OF(db.transact(fails_a_condition)) == KV_ECONFLICT && runs == 6 && !db.get("c"));
    assert(CODE_OF(db.transact(loses_twice, libkv::default_op, 0)) == KV_EINVAL);
}

TEST(each_attempt_of_a_transaction_begins_in_its_keyspace)
{
    libkv::store db(nullptr);
    const libkv::keyspace other = db.space("other");
    int runs = 0;

    db.transact([&](libkv::transaction &txn) {
        txn.add("n", 1);
        if (runs++ == 0)
            db.put("n", "10");
        txn = txn.in(other);
    });
    assert(db.get("n") == "11" && !other.get("n"));
}

TEST(transactions_of_threads_lose_no_update)
{
    libkv::store db(nullptr);
    const auto count = [](libkv::store own) {
        for (int i = 0; i < 300; i++)
            own.transact([](libkv::transaction &txn) { txn.add("n", 1); });
    };
    std::thread first(count, db), second(count, db);

    first.join();
    second.join();
    assert(db.get("n") == "600");
    db.close();
}
