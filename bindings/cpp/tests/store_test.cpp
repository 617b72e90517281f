/*
 * Tests of opening and closing, options, keyspaces, maintenance and statistics.
 */
#include "test.hpp"

#include <atomic>
#include <csignal>
#include <fstream>
#include <future>
#include <sstream>

static_assert(!std::is_copy_constructible_v<libkv::watch>);
static_assert(std::is_nothrow_move_constructible_v<libkv::store>);
static_assert(std::is_nothrow_move_assignable_v<libkv::transaction>);
static_assert(!std::is_convertible_v<const char *, libkv::store>);

#ifndef _WIN32
/** Runs body in a child process, which must succeed. */
static void in_a_child(const std::function<void()> &body)
{
    const pid_t child = fork();
    int status = -1;

    if (child == 0) {
        body();
        _exit(0);
    }
    const pid_t ended = waitpid(child, &status, 0);

    assert(ended == child && status == 0);
}
#endif

TEST(paths_and_names_have_any_type_of_string)
{
    const std::string_view unterminated = "data-and-more"sv.substr(0, 4);
    const kv_options plain = libkv::default_options;

    libkv::store("data").space("s").put("k", "v");
    assert(libkv::store("data"s, plain).space("s"s).get("k"));
    assert(libkv::store(unterminated, {}).space("st"sv.substr(0, 1)).get("k"));
    libkv::store(std::filesystem::path("data")).checkpoint(std::filesystem::path("copy"));
    assert(libkv::store("copy", KV_OPTIONS_INIT).space("s", nullptr).get("k"));
    assert(libkv::store(unterminated, KV_OPTIONS_INIT).space("s").get("k"));
    assert(libkv::store(std::filesystem::path("data"), plain).space("s").get("k"));
    assert(!libkv::store(nullptr, {}).get("k") && !libkv::store(NULL).get("k"));
    assert(CODE_OF(libkv::store("data\0x"s)) == KV_EINVAL);
    assert(CODE_OF(libkv::store("data").space("s\0x"sv)) == KV_EINVAL);
    assert(CODE_OF(libkv::store("data").space(nullptr)) == KV_EINVAL);
    libkv::remove_store("copy"sv);
    assert(!std::filesystem::exists("copy") && CODE_OF(libkv::remove_store("copy")) == KV_ENOENT);
}

TEST(frozen_store_keeps_its_moment_beside_the_writer)
{
    libkv::store db("data");
    libkv::store_options options;

    db.put("k", "old");
    options.flags = KV_FROZEN;
    libkv::store view("data", options);

    db.put("k", "new");
    assert(view.get("k") == "old" && CODE_OF(view.put("k", "v")) == KV_EREADONLY);
}

TEST(an_encrypted_store_opens_only_with_its_key)
{
    libkv::store_options options;

    options.store_key = "";
    assert(CODE_OF(libkv::store("data", options)) == KV_EINVAL);
    options.store_key = std::string(31, '\0') + 'k';
    libkv::store("data", options).put("k", "v");
    assert(CODE_OF(libkv::store("data")) == KV_EKEY);
    options.store_key->back() = 1;
    assert(CODE_OF(libkv::store("data", options)) == KV_EKEY);
    options.old_store_key = std::string(31, '\0') + 'k';
    assert(libkv::store("data", options).get("k") == "v");
}

TEST(a_new_store_creates_its_key_file)
{
    libkv::store_options options;

    options.store_key_file = "";
    assert(CODE_OF(libkv::store("data", options)) == KV_EINVAL);
    options.store_key_file = "first.key";
    libkv::store("data", options).put("k", "v");
    assert(CODE_OF(libkv::store("data")) == KV_EKEY);
    options.old_store_key_file = std::exchange(options.store_key_file, "second.key");
    assert(CODE_OF(libkv::store("data", options)) == KV_EKEY);
    std::filesystem::copy_file("first.key", "second.key");
    assert(libkv::store("data", options).get("k") == "v");
}

TEST(each_option_reaches_its_field)
{
    const kv_allocator allocator = KV_ALLOCATOR_INIT;
    const auto transport = libkv::local_network().new_transport();
    /* clang-format off */
    const libkv::store_options from{libkv::default_policy, 1, 2, 3, 4, 5, 6, 7, 8, &allocator, {},
        {}, 9, 10, "l", "a", {}, "z", 11, transport, {}, "key", 12, 13, 14, "f", "d", "sk", "o",
        "kf", "of", "cl"};
    /* clang-format on */
    libkv::detail::path_texts paths;
    const kv_options to = libkv::detail::struct_of(from, paths);

    assert(to.flags == 1 && to.memory == 2 && to.durability == 3 && to.workers == 4);
    assert(to.layout == 5 && to.mode == 6 && to.start == 7 && to.compression == 8);
    assert(to.policy == &*from.policy && to.allocator == &allocator && !to.log && !to.merge);
    assert(to.disk == 9 && to.write_rate == 10 && to.listen == "l"sv && to.advertise == "a"sv);
    assert(to.zone == "z"sv && to.weight == 11 && to.transport == transport.get());
    assert(to.cluster_key.len == 3 && to.timeout_ms == 12 && to.log_limit == 13);
    assert(to.transfer_rate == 14 && to.cluster_key_file == "f"sv && to.checkpoint_dir == "d"sv);
    assert(to.store_key.len == 2 && to.old_store_key.len == 1);
    assert(to.store_key_file == "kf"sv && to.old_store_key_file == "of"sv);
    assert(to.client_listen == "cl"sv);
    /* A new field of kv_options needs one in store_options, and a place in this test. */
    static_assert(offsetof(kv_options, client_listen) + sizeof to.client_listen == sizeof to);
}

TEST(the_log_outlives_the_options_and_may_throw)
{
    const auto lines = std::make_shared<std::atomic<int>>(0);
    const auto open = [&] {
        libkv::store_options options;

        options.log = [lines](int level, std::string_view message) {
            *lines += level == KV_LOG_INFO && contains(message, "store-");
            throw host_error();
        };
        return libkv::store("data", options);
    };
    libkv::store db = open();

    assert(*lines > 0 && lines.use_count() == 2);
    assert(CODE_OF(open()) == KV_EOPEN && lines.use_count() == 2);
    db.close();
    assert(lines.use_count() == 1);
}

TEST(close_is_refused_while_an_object_uses_the_store)
{
    libkv::store db("data");
    const auto blocks = [&](auto object) {
        const int code = CODE_OF(db.close());

        object.close();
        return code == KV_EBUSY && db.is_open() && !object.handle();
    };
    kv_iter *raw = nullptr;

    assert(blocks(db.space("s")) && blocks(db.scan()) && blocks(db.new_batch()));
    assert(blocks(db.new_transaction()) && blocks(db.watch_key("k")));
    libkv::store copy = db;

    assert(CODE_OF(db.close()) == KV_EBUSY);
    copy = libkv::store(nullptr);
    libkv::check(kv_iter_open(db.handle(), nullptr, &raw));
    assert(CODE_OF(db.close()) == KV_EBUSY && !db.get("k"));
    kv_iter_close(raw);
    db.close();
    db.close();
    assert(!db.is_open() && CODE_OF(libkv::store("data")) == KV_OK);
}

#ifndef _WIN32
TEST(close_reports_that_it_cannot_save_the_data)
{
    in_a_child([] {
        const rlimit small = {1000, 1000};
        libkv::store_options options;

        options.durability = KV_MEMORY;
        options.compression = KV_COMPRESS_NONE;
        libkv::store db("data", options);

        db.put("k", std::string(100000, 'x'));
        static_cast<void>(std::signal(SIGXFSZ, SIG_IGN));
        setrlimit(RLIMIT_FSIZE, &small);
        const int code = CODE_OF(db.close());

        assert((code == KV_EIO || code == KV_ENOSPC) && !db.is_open());
    });
}
#endif

TEST(closed_and_moved_objects_throw)
{
    libkv::store db = store_of("a");
    libkv::cursor cursor = db.scan();
    libkv::batch writes = db.new_batch();
    libkv::transaction txn = db.new_transaction();
    libkv::watch changes = db.watch_key("a");
    const libkv::store moved = std::move(db);

    cursor.close();
    writes.close();
    txn.close();
    changes.close();
    /* NOLINTNEXTLINE(bugprone-use-after-move) */
    assert(contains(failure_of([&] { db.put("k", ""); }).what(), "closed or moved"));
    assert(CODE_OF(db.step()) == KV_EINVAL && CODE_OF(db.compact()) == KV_EINVAL);
    assert(CODE_OF(db.new_transaction()) == KV_EINVAL && CODE_OF(db.watch_key("a")) == KV_EINVAL);
    assert(CODE_OF(cursor.begin()) == KV_EINVAL && CODE_OF(writes.commit()) == KV_EINVAL);
    assert(CODE_OF(txn.get("a")) == KV_EINVAL && CODE_OF(txn.rollback()) == KV_EINVAL);
    assert(CODE_OF(changes.next(0s)) == KV_EINVAL && CODE_OF(changes.follow({})) == KV_EINVAL);
    assert(moved.get("a") == "aa");
}

TEST(objects_are_destroyed_in_any_order)
{
    int order[] = {0, 1, 2, 3, 4};

    do {
        const auto logged = std::make_shared<int>();
        libkv::store_options options;

        options.log = [logged](int, std::string_view) {};
        libkv::store db(nullptr, std::exchange(options, {}));
        libkv::transaction txn = db.space("s").new_transaction();
        libkv::cursor cursor = txn.scan();
        libkv::watch changes = db.space("s").watch_prefix("");
        libkv::snapshot moment = db.take_snapshot();
        const std::function<void()> destroy[] = {[&] { libkv::store(std::move(db)).flush(); },
                                                 [&] { txn.close(); }, [&] { cursor.close(); },
                                                 [&] { changes.close(); }, [&] { moment.reset(); }};

        changes.follow(nullptr);
        for (const int i : order) {
            assert(logged.use_count() == 2);
            destroy[i]();
        }
        assert(logged.use_count() == 1); /* the store is closed */
    } while (std::next_permutation(std::begin(order), std::end(order)));
}

#ifndef _WIN32
/* The parent forks while a callback of the watch is running, and so holds the watch's lock. */
TEST(a_child_of_fork_gets_errors_and_may_destroy_objects)
{
    std::promise<void> running, forked;
    const std::future<void> may_end = forked.get_future();
    std::optional<libkv::store> db(std::in_place, nullptr);
    libkv::cursor cursor = db->scan();
    libkv::watch changes = db->watch_key("k");

    changes.submit_next([&](int, const libkv::result &) {
        running.set_value();
        may_end.wait();
    });
    running.get_future().wait();
    in_a_child([&] {
        assert(CODE_OF(db->put("k", "child")) == KV_EFORK && CODE_OF(cursor.next()) == KV_EFORK);
        assert(CODE_OF(changes.submit_next(nullptr)) == KV_EFORK);
        assert(CODE_OF(db->close()) == KV_EFORK && db->try_get("k").code == KV_EFORK);
        cursor.close();
        changes.close();
        assert(CODE_OF(db->close()) == KV_EFORK);
        db.reset();
    });
    forked.set_value();
    db->put("k", "parent");
    assert(db->get("k") == "parent");
}
#endif

TEST(keyspaces_are_listed_and_dropped)
{
    libkv::store db(nullptr);
    kv_policy policy = libkv::default_policy;

    assert(db.spaces().empty());
    for (policy.ttl_ms = 100; policy.ttl_ms < 170; policy.ttl_ms++)
        db.space(std::to_string(policy.ttl_ms), policy).close();
    db.drop_space("100"s);
    const std::vector<libkv::space_info> all = db.spaces();

    assert(all.size() == 69 && all.front().name == "101" && all.back().policy.ttl_ms == 169);
    assert(CODE_OF(db.space(all[0].name, all[0].policy)) == KV_OK);
    assert(CODE_OF(db.space(all[0].name, all[1].policy)) == KV_ECONFLICT);
}

TEST(verify_reports_damage)
{
    libkv::store db("data");

    db.put("k", "v");
    db.flush();
    assert(db.verify().tables == 1);
    for (const auto &file : std::filesystem::directory_iterator("data"))
        if (file.path().extension() == ".sst")
            std::fstream(file.path()) << "damage";
    const auto e = failure_of<libkv::report_error<kv_verify_report>>([&] { db.verify(); });

    assert(e.code() == KV_ECORRUPT && e.report().damaged_tables == 1 && contains(e.what(), ".sst"));
}

TEST(a_compaction_survives_its_progress_function)
{
    std::optional<libkv::store> db(std::in_place, "data");
    const auto fail = [](const kv_compact_report &) -> bool { throw host_error(); };

    db->put("k", "v");
    assert(passes_host_error([&] { db->compact_range({"a"}, fail); }));
    db->compact([&](const kv_compact_report &) {
        db.reset();
        return true;
    });
    assert(!db && libkv::store("data").get("k") == "v");
}

TEST(a_dump_is_loaded_from_a_stream)
{
    libkv::store_options options;
    std::stringstream stream;
    std::string rest;

    options.policy = libkv::default_policy;
    options.policy->ttl_ms = 3600000;
    libkv::store from = store_of("ab", options), to(nullptr, options);

    from.space("s").put("large", std::string(300000, 'x'));
    assert(from.dump(stream).entries == 3);
    assert(libkv::dump_policy(stream.str()).ttl_ms == 3600000);
    stream << "rest";
    assert(to.load(stream).spaces == 2 && stream >> rest && rest == "rest");
    assert(keys_of(to.scan()) == "ab" && to.space("s").get("large").value().size() == 300000);
    assert(CODE_OF(libkv::dump_policy("no dump")) == KV_ECORRUPT);
}

TEST(missing_keys_are_loaded_and_differences_are_reported)
{
    libkv::store from = store_of("abc"), to = store_of("");
    std::ostringstream dump;
    std::string told;

    from.space("s").put("k", "old");
    from.dump(dump);
    to.put("a", "new");
    to.space("s").put("k", "new");
    std::istringstream first(dump.str()), second(dump.str()), third(dump.str());
    const kv_dump_report report = to.load_missing(first, [&](auto space, auto key) {
        told.append(space).append("/").append(key).append(" ");
    });

    assert(report.entries == 2 && report.kept == 2 && report.differing == 2 && told == "/a s/k ");
    assert(keys_of(to.scan()) == "abc" && to.get("a").value() == "new");
    assert(to.load_missing(second).kept == 4);
    assert(
        passes_host_error([&] { to.load_missing(third, [](auto, auto) { throw host_error(); }); }));
}

TEST(failures_of_streams_are_reported)
{
    struct throwing : std::streambuf {
        int overflow(int /*c*/) override { throw host_error(); }
        int underflow() override { throw host_error(); }
    } buffer;
    libkv::store db = store_of("ab");
    std::iostream broken(&buffer);
    std::fstream missing("missing/dump");
    std::ostringstream whole;

    db.dump(whole);
    std::istringstream truncated(whole.str().substr(0, whole.str().size() - 1));
    const auto e = failure_of<libkv::report_error<kv_dump_report>>([&] { db.load(truncated); });

    assert(e.code() == KV_ECORRUPT && e.report().bytes > 0);
    assert(CODE_OF(db.dump(missing)) == KV_EIO && CODE_OF(db.load(missing)) == KV_EIO);
    broken.exceptions(std::ios::badbit);
    assert(passes_host_error([&] { db.dump(broken); }));
    broken.clear();
    assert(passes_host_error([&] { db.load(broken); }));
}

TEST(figures_outlive_their_statistics)
{
    libkv::store db("data");
    int found = 0;

    db.put("k", "v");
    db.sync();
    const std::vector<libkv::figure> all = libkv::figures(db.stats());

    for (const libkv::figure &f : all) {
        assert((f.kind == KV_STAT_HISTOGRAM) == (f.latency != nullptr) && !f.help.empty());
        found += f.name == "puts" && f.value == 1 && f.kind == KV_STAT_COUNTER && f.level == -1;
        found += f.name == "table_bytes" && f.level == 6 && f.unit == "bytes";
        found += f.name == "put_latency" && libkv::percentile(*f.latency, 50) > 0ns;
    }
    assert(found == 3 && libkv::library_version() == kv_version());
}
