/*
 * A program that was written for an earlier kv.hpp. It has every line of the test of release
 * 0.1.0b, and must work without a change. It creates stores in the working directory.
 * It is compiled with and without KV_HPP_0_1.
 */
#undef NDEBUG
#include <cassert>
#include <future>
#include <iostream>
#include <kv.hpp>

using namespace std::literals;

namespace
{

template <class Call> int code_of(Call call)
{
    try {
        call();
    } catch (const libkv::error &e) {
        assert(*e.what() != '\0');
        return e.code();
    }
    return KV_OK;
}

std::string keys_of(libkv::cursor cursor)
{
    std::string keys;

    for (const libkv::entry &e : cursor)
        keys += e.key;
    return keys;
}

void any_bytes_are_stored()
{
    libkv::store db(nullptr);
    const std::string large(100000, 'x');

    db.put("a\0b"sv, "\0"sv);
    db.put("empty", "");
    db.put("large", large);
    assert(db.get("a\0b"sv) == "\0"sv && db.get("empty") == "" && db.get("large") == large);
    db.erase("empty");
    assert(!db.get("a") && !db.get("empty"));
    assert(code_of([&] { db.put("", "x"); }) == KV_EINVAL);
}

void files_can_be_mapped()
{
    kv_options options = libkv::default_options;

    options.flags = KV_MAP_FILES;
    options.durability = KV_OS;
    {
        libkv::store db("mapped", options);

        for (int i = 0; i < 200; i++)
            db.put("k", std::to_string(i));
    }
    assert(libkv::store("mapped", options).get("k") == "199");
}

void a_context_detects_another_write()
{
    libkv::store db(nullptr);
    const std::string context = db.put("k", "1");
    kv_op op = libkv::default_op;

    op.context = libkv::slice(context);
    assert(db.read("k").context == context);
    db.put("k", "2", op);
    assert(code_of([&] { db.put("k", "3", op); }) == KV_ECONFLICT);
}

void siblings_are_read_but_not_got()
{
    kv_options options = libkv::default_options;
    kv_op op = libkv::default_op;

    options.layout = KV_PLACED;
    libkv::store db(nullptr, options);
    const std::string context = db.put("k", "0");

    op.context = libkv::slice(context);
    db.put("k", "1", op);
    db.put("k", "2", op);
    assert(db.read("k").values.size() == 2 && db.scan().next().value().has_siblings);
    assert(code_of([&] { (void)db.get("k"); }) == KV_ESIBLINGS);
}

void cursors_see_ranges_and_snapshots()
{
    libkv::store db(nullptr);

    db.new_batch().put("a", "").put("b", "").put("c", "").put("d", "").erase("d").commit();
    const libkv::snapshot before = db.take_snapshot();
    db.erase_range({"b", "c", {}});
    assert(keys_of(db.scan()) == "ac" && keys_of(db.scan({"b", {}, {}}, before)) == "bc");

    libkv::cursor cursor = db.scan();
    cursor.seek("c");
    assert(cursor.prev().value().key == "a" && !cursor.prev());
}

void compaction_frees_space_and_can_be_canceled()
{
    libkv::store db("compacted");
    const auto stop = [](const kv_compact_report &) { return false; };
    const auto fail = [&](const kv_compact_report &) { return !db.put("", "").empty(); };

    db.put("a", std::string(20000, 'x'));
    assert(code_of([&] { db.compact(stop); }) == KV_ECANCELED);
    assert(code_of([&] { db.compact(fail); }) == KV_EINVAL);
    assert(db.compact_range({"b", {}, {}}).bytes_read == 0);
    db.erase("a");

    const kv_compact_report report = db.compact();
    assert(report.bytes_written < report.bytes_read && report.bytes_left == 0);
}

void a_store_is_closed_with_its_last_object()
{
    {
        libkv::store db("test-store");

        db.space("other").put("k", "v");
    }
    {
        libkv::cursor cursor = libkv::store("test-store").space("other").scan();

        assert(code_of([] { libkv::store again("test-store"); }) == KV_EOPEN);
        assert(keys_of(std::move(cursor)) == "k");
    }
    assert(code_of([] { libkv::store again("test-store"); }) == KV_OK);
}

void a_keyspace_is_dropped_after_its_last_use()
{
    libkv::store db(nullptr);

    db.space("other").put("k", "v");
    {
        libkv::cursor cursor = db.space("other").scan();

        cursor.seek_last();
        assert(!cursor.next() && cursor.prev());
        assert(code_of([&] { db.drop_space("other"); }) == KV_EBUSY);
    }
    db.drop_space("other");
    assert(!db.space("other").get("k"));
}

void submitted_requests_call_back()
{
    std::promise<libkv::result> read;
    libkv::store db(nullptr);

    db.submit_put("k", "v", nullptr);
    db.submit_get("k", [&](int /*code*/, const libkv::result &r) { read.set_value(r); });
    assert(read.get_future().get().values == std::vector{"v"s});
    assert(code_of([&] { db.submit_erase("", nullptr); }) == KV_EINVAL);
}

void paths_are_lists_in_braces()
{
    const std::string_view path = "braces";
    const std::string text(path);

    libkv::store({path.data(), path.size()}).put("k", "v");
    assert(libkv::store({path.begin(), path.end()}, libkv::default_options).get("k"));
#ifdef __clang__ /* it warns of the very braces that are tested */
#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wbraced-scalar-init"
#endif
    assert(libkv::store({"braces"}).get("k"));
#ifdef __clang__
#pragma clang diagnostic pop
#endif
    assert(libkv::store({text}, KV_OPTIONS_INIT).get("k"));
    assert(libkv::store(std::cref(text), std::cref(libkv::default_options)).get("k"));
}

void functions_have_addresses()
{
    const auto with_prefix = &libkv::range::with_prefix;
    const auto forwards = &libkv::cursor::next;
    const auto backwards = &libkv::cursor::prev;
    std::promise<int> read;
    const libkv::callback done = [&](int code, const libkv::result &) { read.set_value(code); };
    libkv::store db(nullptr);
    libkv::keyspace space = std::mem_fn(&libkv::store::space)(db, "s", &libkv::default_policy);

    space.new_batch().put("k1", "").put("k2", "").commit();
    libkv::cursor cursor = space.scan(with_prefix("k"));

    assert((cursor.*backwards)().value().key == "k2" && !(cursor.*forwards)());
    std::bind(&libkv::keyspace::submit_get, &space, "k1", done, libkv::default_op)();
    assert(read.get_future().get() == KV_OK && db.space("s", {}).get("k1"));
}

void a_submitted_get_takes_a_plain_op()
{
    std::promise<libkv::result> read;
    libkv::store db(nullptr);
    kv_op op = libkv::default_op;

    db.put("k", "old");
    const libkv::snapshot before = db.take_snapshot();

    db.put("k", "new");
    op.snapshot = before.get();
    db.submit_get(
        "k", [&](int /*code*/, const libkv::result &r) { read.set_value(r); }, op);
    assert(read.get_future().get().values.at(0) == "old");
    assert(db.submit_get("k", nullptr, KV_OP_INIT) != 0);
    assert(code_of([&] { db.submit_get("", nullptr, {}); }) == KV_EINVAL);
}

void entries_and_ranges_are_plain_structs()
{
    static_assert(std::is_aggregate_v<libkv::entry> && std::is_trivially_copyable_v<libkv::entry>);
    static_assert(std::is_aggregate_v<libkv::range> && std::is_trivially_copyable_v<libkv::range>);
    static_assert(std::is_same_v<decltype(libkv::range::with_prefix("a"s)), libkv::range>);
    constexpr libkv::entry constant{"a", "b", false};
    libkv::store db(nullptr);
    std::string_view found;

    db.put(constant.key, constant.value);
    libkv::cursor cursor = db.scan(libkv::range::with_prefix("a"s));

    static_assert(std::is_same_v<decltype(*cursor.begin()), const libkv::entry &>);
    for (auto [key, value, has_siblings] : cursor) {
        found = value;
        break;
    }
    assert(found == "b" && !(cursor.begin() != libkv::cursor::sentinel{}));
}

#ifdef KV_HPP_0_1
struct file {
    int close() { return 7; }
};
template <class Base> struct with_file : Base, file {
};

void members_are_those_of_the_release()
{
    using libkv::store;
    libkv::keyspace (store::*space)(const char *, const kv_policy *) = &store::space;
    void (store::*drop_space)(const char *) = &store::drop_space;
    void (store::*checkpoint)(const char *) = &store::checkpoint;
    libkv::cursor::iterator (libkv::cursor::*begin)() = &libkv::cursor::begin;
    store db("members");

    (db.*space)("s", nullptr).put("k", "v");
    (db.*checkpoint)("members-copy");
    (db.*drop_space)("s");
    assert((*(store("members-copy").space("s").scan().*begin)()).value == "v");
    assert((with_file<store>{db, {}}.close() == 7));
    assert((with_file<libkv::cursor>{db.scan(), {}}.close() == 7));
    assert((with_file<libkv::batch>{db.new_batch(), {}}.close() == 7));
}
#else
/* An overload for the pointers above would break each of these, which 0.2.0 compiles. */
void members_are_those_of_the_release()
{
    using libkv::store;
    store db("deduced");

    std::invoke(&store::space, db, "s"s, nullptr).put("k", "v");
    std::invoke(&store::checkpoint, db, "deduced-copy"s);
    std::invoke(&store::drop_space, db, "s"s);
    const libkv::cursor all = store("deduced-copy").space("s").scan();

    assert(std::invoke(&libkv::cursor::begin, all)->value == "v");
}
#endif

} // namespace

int main()
{
    try {
        any_bytes_are_stored();
        files_can_be_mapped();
        a_context_detects_another_write();
        siblings_are_read_but_not_got();
        cursors_see_ranges_and_snapshots();
        compaction_frees_space_and_can_be_canceled();
        a_store_is_closed_with_its_last_object();
        a_keyspace_is_dropped_after_its_last_use();
        submitted_requests_call_back();
        paths_are_lists_in_braces();
        functions_have_addresses();
        a_submitted_get_takes_a_plain_op();
        entries_and_ranges_are_plain_structs();
        members_are_those_of_the_release();
    } catch (const std::exception &e) {
        std::cerr << e.what() << '\n';
        return 1;
    }
}
