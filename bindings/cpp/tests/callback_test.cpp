/*
 * Tests of submitted requests, the host's event loop, and watches.
 */
#include "test.hpp"

#include <atomic>
#include <future>

void submit_in_plugin(libkv::store &db); /* plugin.cpp */

/** Runs a stepped store, as a host's event loop does, until done() holds. */
static void step_until(libkv::store &db, const std::function<bool()> &done)
{
    for (db.step(); !done(); db.step()) {
        const int fd = db.pollfd();
        const auto wait = std::chrono::ceil<std::chrono::milliseconds>(
            db.next_deadline().value_or(std::chrono::nanoseconds(1s)));

        assert(fd >= 0);
        wait_until_readable(fd, static_cast<int>(wait.count()));
    }
}

/** Returns an event as text: "+key", "-key", "." at the end of a round, or the code of an error. */
static std::string text_of(const libkv::result &r)
{
    if (!r.ok())
        return std::to_string(r.code);
    return r.event == KV_EVENT_VALUE ? "+" + r.key : r.event == KV_EVENT_GONE ? "-" + r.key : ".";
}

/** Returns the events up to the end of a round. */
static std::string round_of(libkv::watch &changes)
{
    std::string events;

    while (events.empty() || events.back() != '.')
        events += text_of(changes.next(60s).value());
    return events;
}

TEST(submitted_requests_return_whole_results)
{
    libkv::store db(nullptr, stepped());
    std::vector<libkv::result> results;
    const libkv::callback keep = [&](int code, const libkv::result &r) {
        assert(code == r.code);
        results.push_back(r);
    };

    db.submit_put("n", "1", keep);
    db.submit_add("n", 2, keep);
    db.submit_put("n", "", keep, request_options().if_absent().return_current());
    db.submit_erase("n", keep);
    db.submit_get("n", keep, request_options());
    step_until(db, [&] { return results.size() == 5; });
    assert(results[0].ok() && results[1].sum == 3 && results[4].code == KV_ENOTFOUND);
    assert(results[2].values.at(0) == "3" && !results[2].reason.empty());
    db.submit_touch("n", keep);
    db.submit_put("n", "1", keep);
    db.submit_touch("n", keep, request_options().no_expiry());
    step_until(db, [&] { return results.size() == 8; });
    assert(results[5].code == KV_ENOTFOUND && results[7].ok());
    assert(libkv::store(nullptr).pollfd() == -1 && !libkv::store(nullptr).next_deadline());
}

TEST(requests_are_canceled_by_ticket_and_by_close)
{
    libkv::store db(nullptr, stepped());
    int canceled = 0;
    const auto count = [&](int code, const libkv::result &) { canceled += code == KV_ECANCELED; };
    const uint64_t ticket = db.submit_put("k", "v", count);

    assert(db.cancel(ticket));
    step_until(db, [&] { return canceled == 1; });
    assert(!db.cancel(ticket) && !db.get("k"));
    db.submit_put("k", "v", count);
    db.close();
    assert(canceled == 2);
}

TEST(try_submit_returns_a_ticket_or_the_refusal)
{
    libkv::store db(nullptr, stepped());
    const libkv::callback never = [](int, const libkv::result &) { std::abort(); };
    const libkv::result invalid = db.try_submit_erase("", never);
    int refusal = KV_OK;

    assert(invalid.code == KV_EINVAL && contains(invalid.reason, "key") && invalid.ticket == 0);
    assert(db.cancel(db.try_submit_put("k", "v", nullptr).ticket));
    db.submit_get(
        "k", [&](int, const libkv::result &) { refusal = db.try_submit_add("n", 1, never).code; });
    db.close();
    assert(refusal == KV_ECANCELED);
}

TEST(step_and_close_throw_the_exception_of_a_callback)
{
    libkv::store db(nullptr, stepped());
    const auto fail = [](int, const libkv::result &) { throw host_error(); };
    bool ran = false;

    db.submit_get("k", fail);
    db.submit_get("k", [&](int, const libkv::result &) { ran = true; });
    assert(passes_host_error([&] { step_until(db, [] { return false; }); }));
    step_until(db, [&] { return ran; });
    db.submit_get("k", fail);
    assert(passes_host_error([&] { db.close(); }) && !db.is_open());
}

TEST(step_throws_the_exception_of_a_callback_in_a_shared_library)
{
    libkv::store db(nullptr, stepped());

    submit_in_plugin(db);
    assert(CODE_OF(step_until(db, [] { return false; })) == KV_ERANGE);
    db.close();
}

/* Only the refusal of a request ends the chain. There is no log, so only the close saves data. */
TEST(closing_ends_a_chain_of_requests_and_saves_the_data)
{
    libkv::store_options options;

    options.durability = KV_MEMORY;
    for (const std::string way : {"close", "assignment", "destructor"}) {
        libkv::callback next;
        {
            libkv::store db(way, options);

            next = [&](int, const libkv::result &) { db.submit_add("n", 1, next); };
            db.put("k", "v");
            db.submit_add("n", 1, next);
            while (!db.get("n"))
                std::this_thread::yield();
            if (way == "close")
                db.close();
            if (way == "assignment") {
                db = libkv::store(nullptr);
                assert(!db.get("n"));
            }
        }
        assert(libkv::store(way).get("k") == "v");
    }
}

TEST(close_throws_the_refusal_that_has_left_a_callback)
{
    libkv::store db(nullptr, {{}, 0, 4 << 20});
    std::promise<void> next_ran;

    db.submit_get("k", [&](int, const libkv::result &) {
        db.submit_get("k", [&](int, const libkv::result &) { next_ran.set_value(); });
        for (;;)
            db.submit_get("k", nullptr);
    });
    next_ran.get_future().wait();
    assert(CODE_OF(db.close()) == KV_EBUSY && !db.is_open());
}

TEST(a_callback_cannot_close_its_store)
{
    libkv::store db(nullptr);
    std::promise<int> refused;

    db.submit_get("k", [&](int, const libkv::result &) { refused.set_value(CODE_OF(db.close())); });
    assert(refused.get_future().get() == KV_EDEADLK && db.is_open());
    db.close();
}

TEST(a_handle_that_is_copied_during_the_close_is_closed)
{
    for (const bool by_destructor : {false, true}) {
        std::optional<libkv::store> copy;
        std::optional<libkv::cluster> cluster;
        {
            libkv::store db(nullptr, stepped());

            db.submit_put("k", "v", [&](int, const libkv::result &) {
                copy = db;
                cluster = db.cluster();
            });
            if (!by_destructor)
                db.close();
        }
        assert(!copy.value().is_open() && CODE_OF(copy->put("k", "v")) == KV_EINVAL);
        assert(CODE_OF(copy->compact()) == KV_EINVAL && CODE_OF(copy->step()) == KV_EINVAL);
        assert(CODE_OF(cluster.value().node(1).stats()) == KV_EINVAL);
        copy->close();
    }
}

TEST(a_callback_in_step_may_destroy_its_store)
{
    std::optional<libkv::store> db(std::in_place, "data", stepped());

    db->submit_get("k", [&](int, const libkv::result &) { db.reset(); });
    while (db)
        db->step();
    assert(CODE_OF(libkv::store("data")) == KV_OK);
}

TEST(a_watch_lists_and_then_reports_changes)
{
    libkv::store db = store_of("ab");
    libkv::watch key = db.watch_key("a"), prefix = db.watch_prefix("a");
    libkv::watch changes = db.watch_prefix("", {true});

    assert(key.next(60s).value().values.at(0) == "aa" && round_of(key) == ".");
    assert(round_of(prefix) == "+a." && round_of(changes) == ".");
    assert(!key.next(0s) && !key.next(-1s));
    db.put("ax", "");
    assert(round_of(prefix) == "+ax." && round_of(changes) == "+ax.");
    db.submit_put("ay", "", nullptr);
    assert(changes.next(std::chrono::seconds::max()).value().key == "ay");
    db.erase("a");
    prefix = std::move(key);
    assert(round_of(prefix) == "-a." && CODE_OF(db.watch_key("")) == KV_EINVAL);
    assert(CODE_OF(db.watch_prefix("", {false, 1}).next(60s)) == KV_ETOOBIG);
}

TEST(a_default_watch_is_closed_until_it_is_assigned)
{
    libkv::watch changes;

    assert(!changes.handle() && CODE_OF(changes.next(0s)) == KV_EINVAL);
    changes = store_of("a").watch_key("a");
    assert(round_of(changes) == "+a.");
}

TEST(a_watch_takes_one_request_at_a_time)
{
    libkv::store db = store_of("a", stepped());
    libkv::watch changes = db.watch_key("a");
    std::string events;
    const auto note = [&](int, const libkv::result &r) { events += text_of(r); };

    changes.submit_next(note);
    assert(CODE_OF(changes.follow(nullptr)) == KV_EBUSY);
    step_until(db, [&] { return events == "+a"; });
    assert(round_of(changes) == "." && db.cancel(changes.submit_next(note)));
    step_until(db, [&] { return events == "+a" + std::to_string(KV_ECANCELED); });
}

TEST(following_ends_when_the_keyspace_is_dropped)
{
    libkv::store db(nullptr, stepped());
    libkv::watch changes = db.space("s").watch_prefix("");
    const auto events = std::make_shared<std::string>();

    changes.follow([events](int, const libkv::result &r) { *events += text_of(r); });
    step_until(db, [&] { return *events == "."; });
    db.space("s").put("k", "");
    step_until(db, [&] { return *events == ".+k."; });
    db.drop_space("s");
    step_until(db, [&] { return events.use_count() == 1; });
    assert(*events == ".+k." + std::to_string(KV_ENOENT));
}

TEST(a_callback_may_close_its_watch)
{
    libkv::store db = store_of("ab", stepped());
    libkv::watch changes = db.watch_prefix("");
    const auto calls = std::make_shared<int>(0);

    changes.follow([&changes, calls](int, const libkv::result &) {
        changes.close();
        ++*calls;
    });
    step_until(db, [&] { return *calls > 0; });
    db.close();
    assert(*calls == 1 && calls.use_count() == 1);
}

/* The callable owns a handle and uses freed memory if it runs too late. */
TEST(no_callback_runs_after_its_watch_is_closed)
{
    libkv::store db = store_of("abcdefghijklmnopqrstuvwxyz");

    for (int i = 0; i < 200; i++) {
        auto calls = std::make_unique<std::atomic<int>>(0);
        libkv::watch changes = db.watch_prefix("");

        changes.follow([db, counter = calls.get()](int, const libkv::result &) {
            ++*counter;
            std::this_thread::yield();
            assert(*counter > 0);
        });
        while (*calls < i % 4)
            std::this_thread::yield();
    }
    db.close();
}

TEST(a_submitted_batch_is_borrowed_until_its_callback)
{
    libkv::store db = store_of("a", stepped());
    libkv::batch writes = db.new_batch();
    std::vector<int> codes;
    const libkv::callback keep = [&](int code, const libkv::result &) { codes.push_back(code); };

    assert(db.cancel(writes.erase("a").put("b", "1").submit_commit(keep)));
    assert(CODE_OF(writes.put("c", "2")) == KV_EBUSY);
    assert(writes.try_submit_commit(keep).code == KV_EBUSY);
    step_until(db, [&] { return codes.size() == 1; });
    assert(codes[0] == KV_ECANCELED && keys_of(db.scan()) == "a");

    writes.submit_commit(keep);
    writes.close();
    assert(CODE_OF(writes.submit_commit(keep)) == KV_EINVAL);
    db.space("other").new_batch().put("d", "3").submit_commit(keep);
    step_until(db, [&] { return codes.size() == 3; });
    assert(keys_of(db.scan()) == "b" && db.space("other").get("d") == "3");

    db.new_batch().put("e", "4").submit_commit(keep);
    db.close();
    assert(codes.size() == 4);
}

/** Returns the keys of all pages, each page with a "|" after it. */
static std::string pages_of(libkv::store &db, libkv::cursor entries, uint64_t limit)
{
    std::string keys;
    bool ended = false;
    const libkv::page_callback next = [&](int, const libkv::page &p) {
        p.throw_if_failed();
        for (const libkv::owned_entry &e : p.entries)
            assert(e.value == e.key + e.key);
        if (!p.entries.empty())
            keys += keys_of(p.entries) + "|";
        ended = p.last;
        if (!ended)
            entries.submit_next(next, limit);
    };

    entries.submit_next(next, limit);
    assert(CODE_OF(entries.next()) == KV_EBUSY);
    step_until(db, [&] { return ended; });
    return keys;
}

TEST(a_cursor_submits_pages_in_its_direction)
{
    libkv::store db = store_of("abcde", stepped());

    assert(pages_of(db, db.scan(), 2) == "ab|cd|e|");
    assert(pages_of(db, db.scan({"b"}).reversed(), 2) == "ed|cb|");
    assert(pages_of(db, db.scan({}, db.take_snapshot()), 0) == "abcde|");
    assert(pages_of(db, db.scan({"x"}), 0).empty());
    db.scan().submit_next([](int, const libkv::page &) { throw host_error(); });
    assert(passes_host_error([&] { step_until(db, [] { return false; }); }));
}

TEST(a_submitted_transaction_commits_unless_its_reads_have_changed)
{
    for (const bool disturbed : {false, true}) {
        libkv::store db = store_of("a", stepped());
        libkv::transaction txn = db.new_transaction();
        std::optional<int> outcome;

        txn.submit_put("b", "bb", nullptr);
        assert(txn.try_submit_commit(nullptr).code == KV_EBUSY);
        txn.submit_get("a", [&](int, const libkv::result &r) {
            txn.put("c", r.values.at(0));
            if (disturbed)
                db.submit_put("a", "new", nullptr);
            txn.submit_commit([&](int code, const libkv::result &) { outcome = code; });
            txn.close();
        });
        step_until(db, [&] { return outcome.has_value(); });
        assert(outcome == (disturbed ? KV_ECONFLICT : KV_OK));
        assert(keys_of(db.scan()) == (disturbed ? "a" : "abc"));
    }
}
