/*
 * Tests of cursors as ranges of C++20, and of its designated initializers. In C++17 only the
 * comparisons are tested.
 */
#include "test.hpp"

TEST(the_end_of_a_cursor_is_compared_in_either_order)
{
    const libkv::cursor::sentinel end;
    auto at = store_of("a").scan().begin();

    assert(at != end && end != at && !(at == end) && !(end == at));
    ++at;
    assert(at == end && end == at && !(at != end) && !(end != at));
}

#ifdef __cpp_lib_ranges

static_assert(std::input_iterator<libkv::cursor::iterator>);
static_assert(!std::forward_iterator<libkv::cursor::iterator>);
static_assert(std::ranges::input_range<const libkv::cursor>);
static_assert(std::ranges::view<libkv::cursor> && std::ranges::view<libkv::owned_entries>);

/* What would keep a borrowed entry does not compile. */
static_assert(!std::ranges::borrowed_range<libkv::cursor>);
static_assert(!std::ranges::borrowed_range<libkv::owned_entries>);
static_assert(!std::invocable<decltype(std::ranges::max), libkv::cursor &, std::ranges::less,
                              decltype(&libkv::entry::value)>);

TEST(options_have_designated_initializers)
{
    const libkv::store db(nullptr, {.memory = 8 << 20});

    assert(db.stats().memory_limit == 8 << 20);
    assert(keys_of(store_of("abc").scan({.to = "c"})) == "ab");
}

TEST(algorithms_read_borrowed_entries)
{
    const libkv::cursor all = store_of("abc").scan();

    assert(std::ranges::find(all, "b", &libkv::entry::key)->value == "bb");
    assert(std::ranges::count_if(all, [](const libkv::entry &e) { return e.key == "c"; }) == 1);
}

TEST(algorithms_keep_owned_entries)
{
    libkv::store db = store_of("abc");

    db.put("b", "zz");
    const auto largest = std::ranges::max(db.scan().owned(), {}, &libkv::owned_entry::value);

    assert(largest.key == "b" && largest.value == "zz");
}

TEST(views_take_cursors_and_temporaries)
{
    namespace views = std::views;
    libkv::store db = store_of("abcde");
    const auto not_b = views::filter([](const libkv::entry &e) { return e.key != "b"; });
    const auto key = views::transform([](const libkv::entry &e) { return std::string(e.key); });
    libkv::cursor named = db.scan();
    auto kept = store_of("abcde").scan() | not_b | views::take(3);
    std::string keys;

    assert(keys_of(named | not_b | views::take(2)) == "ac" && keys_of(kept) == "acd");
    for (const std::string &k : db.scan().reversed() | not_b | key)
        keys += k;
    assert(keys == "edca" && db.get_many(db.scan() | key).at(4) == "ee");
}

#ifdef __cpp_lib_ranges_to_container
TEST(owned_entries_become_a_container)
{
    const auto all = store_of("abc").scan().owned() | std::ranges::to<std::vector>();

    assert(all.size() == 3 && all[0].value == "aa" && all[2].value == "cc");
}
#endif

#endif
