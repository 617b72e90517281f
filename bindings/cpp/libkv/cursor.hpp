/*
 * Ranges of keys, and the cursor that visits them. A cursor is an input range, and in C++20 a view.
 *
 * 1. An entry borrows its bytes, so a loop copies nothing. An algorithm that keeps an entry while
 *    the cursor moves would read other bytes. It takes cursor::owned() instead.
 * 2. As far as types can tell, such an algorithm does not compile with the cursor itself: its end
 *    is no iterator, its value_type cannot be copied, and it is no borrowed range. A value_type
 *    that owns its bytes would not do, because standard libraries also copy with `auto e = *it`.
 */
#ifndef KV_CURSOR_HPP
#define KV_CURSOR_HPP

#include "request.hpp"

#include <cstddef>
#include <iterator>
#ifdef __cpp_lib_ranges
#include <ranges>
#endif

namespace libkv
{

/** The keys with from <= key < to that begin with prefix. An empty field sets no limit. A range
 *  borrows its bytes, also those of a temporary string. The call that takes it copies them. */
struct range {
    std::string_view from{}, to{}, prefix{};

    static range with_prefix(std::string_view start) noexcept { return {{}, {}, start}; }
    [[nodiscard]] kv_range as_struct(kv_snap *at = nullptr) const noexcept
    {
        kv_range r = KV_RANGE_INIT;

        r.from = slice(from);
        r.to = slice(to);
        r.prefix = slice(prefix);
        r.snapshot = at;
        return r;
    }
};

/** A range to keep or to return. It has no implicit conversion, with which a range could outlive it
 *  unnoticed: db.scan(keys.view()). */
struct owned_range {
    std::string from{}, to{}, prefix{};

    static owned_range with_prefix(std::string start) { return {{}, {}, std::move(start)}; }
    [[nodiscard]] range view() const noexcept { return {from, to, prefix}; }
};

class cursor;
class owned_entries;
struct owned_entry;

/** An entry of a cursor. Its bytes are valid until the cursor moves or is closed. */
struct entry {
    std::string_view key, value;
    bool has_siblings;      /* each of them is an entry with this key */
    int64_t expires_ms = 0; /* milliseconds since 1970 UTC; 0: never */

    [[nodiscard]] inline owned_entry owned() const;

    /** A structured binding has the key, the value and has_siblings. */
    template <size_t I> constexpr auto &get() noexcept
    {
        return std::get<I>(std::tie(key, value, has_siblings));
    }
    template <size_t I> constexpr auto &get() const noexcept
    {
        return std::get<I>(std::tie(key, value, has_siblings));
    }
};

/** An entry that does not depend on its cursor. It does not convert to one that would borrow. */
struct owned_entry {
    std::string key{}, value{};
    bool has_siblings = false;
    int64_t expires_ms = 0;
};

inline owned_entry entry::owned() const
{
    return {std::string(key), std::string(value), has_siblings, expires_ms};
}

/** The entries that cursor::submit_next() has fetched. Only the last page can be empty. */
struct page {
    std::vector<owned_entry> entries{};
    bool last = false;    /* a short page is not necessarily the last one */
    int code = KV_OK;     /* KV_ENOTFOUND: no entry was left */
    std::string reason{}; /* the text of an error */

    void throw_if_failed() const
    {
        if (code != KV_OK && code != KV_ENOTFOUND)
            throw error(code, reason);
    }
};

/** Like callback, for a page. */
using page_callback = std::function<void(int code, const page &)>;

namespace detail
{

/** Entry is entry or owned_entry. */
template <class Entry> Entry entry_of(const kv_entry &e)
{
    using bytes = decltype(Entry::key);

    return Entry{bytes(view(e.key.data, e.key.len)), bytes(view(e.value.data, e.value.len)),
                 (e.flags & KV_ENTRY_SIBLINGS) != 0, e.value.expires_ms};
}

template <> inline page copy_as<page>(int code, const kv_result &from)
{
    page to;

    to.code = code;
    to.last = code == KV_ENOTFOUND || (from.flags & KV_RESULT_LAST) != 0;
    if (code != KV_OK && code != KV_ENOTFOUND)
        to.reason = kv_error_detail();
    for (uint32_t i = 0; i < from.count; i++) {
        kv_entry e = KV_ENTRY_INIT;

        check(kv_result_entry(&from, i, &e));
        to.entries.push_back(entry_of<owned_entry>(e));
    }
    return to;
}

/** The kv_txn that the handles of a transaction and its cursors share. A rollback replaces it. */
using shared_txn = std::shared_ptr<std::shared_ptr<kv_txn>>;

inline kv_range bounds_of(const range &keys, const snapshot &at, const shared_txn &txn) noexcept
{
    kv_range bounds = keys.as_struct(at.get());

    bounds.txn = txn ? txn->get() : nullptr;
    return bounds;
}

/** What the copies of a cursor and their iterators share. */
struct open_cursor {
    snapshot at;
    shared_txn txn;
    std::shared_ptr<kv_iter> iter;
    submitter requests;
};

inline kv_iter *iter_of(const std::shared_ptr<open_cursor> &open)
{
    return require(open ? open->iter.get() : nullptr, "cursor");
}

/** Moves by one entry. */
template <class Entry> std::optional<Entry> step(kv_iter *iter, bool backwards)
{
    kv_entry e = KV_ENTRY_INIT;
    const int code = backwards ? kv_iter_prev(iter, &e) : kv_iter_next(iter, &e);

    if (code == KV_ENOTFOUND)
        return std::nullopt;
    check(code);
    return entry_of<Entry>(e);
}

/** The value_type of a cursor's iterator. If an error names it, use cursor::owned(). */
struct borrowed_entry_use_owned : entry {
    borrowed_entry_use_owned(const borrowed_entry_use_owned &) = delete;
    borrowed_entry_use_owned &operator=(const borrowed_entry_use_owned &) = delete;
};

struct cursor_end {
};

/** An input iterator. Its creation and each increment move the cursor by one entry. */
template <class Entry, class Value> class cursor_iterator
{
public:
    using iterator_category = std::input_iterator_tag;
    using value_type = Value;
    using difference_type = std::ptrdiff_t;
    using pointer = const Entry *;
    using reference = const Entry &;

    cursor_iterator() = default;
    explicit cursor_iterator(const cursor &of);

    reference operator*() const { return current_.value(); }
    pointer operator->() const { return &current_.value(); }
    cursor_iterator &operator++()
    {
        current_.reset(); /* a failed move leaves no bytes of the old entry */
        current_ = step<Entry>(iter_of(open_), backwards_);
        return *this;
    }
    /** Returns a copy of the old entry, for `*it++`. */
    /* NOLINTNEXTLINE(cert-dcl21-cpp): a const result could not be moved */
    std::optional<owned_entry> operator++(int)
    {
        const Entry &e = current_.value();
        owned_entry before{std::string(e.key), std::string(e.value), e.has_siblings, e.expires_ms};

        ++*this;
        return before;
    }

    friend bool operator==(const cursor_iterator &a, const cursor_iterator &b) noexcept
    {
        return a.current_ && b.current_ ? a.open_ == b.open_ : !a.current_ && !b.current_;
    }
    friend bool operator!=(const cursor_iterator &a, const cursor_iterator &b) noexcept
    {
        return !(a == b);
    }
    bool operator==(cursor_end) const noexcept { return !current_.has_value(); }
    bool operator!=(cursor_end) const noexcept { return current_.has_value(); }
    /* A range needs both orders. C++20 does not reverse an == that has a matching != (P2468R2). */
    friend bool operator==(cursor_end, const cursor_iterator &i) noexcept { return !i.current_; }
    friend bool operator!=(cursor_end, const cursor_iterator &i) noexcept
    {
        return i.current_.has_value();
    }

private:
    std::shared_ptr<open_cursor> open_;
    bool backwards_ = false;
    std::optional<Entry> current_;
};

} // namespace detail

/** A kv_iter. A loop visits the entries after its position. Copies share the position. */
class cursor
{
public:
    using iterator = detail::cursor_iterator<entry, detail::borrowed_entry_use_owned>;
    using sentinel = detail::cursor_end;

    explicit cursor(std::shared_ptr<kv_iter> iter, detail::shared_txn txn = nullptr,
                    snapshot at = nullptr, detail::submitter to = {})
        : open_(std::make_shared<detail::open_cursor>(
              detail::open_cursor{std::move(at), std::move(txn), std::move(iter), to}))
    {
    }

    [[nodiscard]] iterator begin() const { return iterator(*this); }
    static sentinel end() noexcept { return {}; }

    /** Returns the same entries as copies, which any algorithm may keep. */
    [[nodiscard]] inline owned_entries owned() const;

    /** Returns a copy whose loops visit the entries before its position, in descending order. */
    [[nodiscard]] cursor reversed() const
    {
        cursor other = *this;

        other.backwards_ = !backwards_;
        return other;
    }

    /** These move by one entry: next() in the direction of a loop, and prev() against it. */
    std::optional<entry> next() { return detail::step<entry>(use(), backwards_); }
    std::optional<entry> prev() { return detail::step<entry>(use(), !backwards_); }

    /** These fetch up to limit entries in the direction of a loop; 0: a whole page. Until
     *  done begins, other calls fail with KV_EBUSY. The cursor may be destroyed meanwhile. */
    uint64_t submit_next(page_callback done, uint64_t limit = 0)
    {
        return detail::ticket_of(try_submit_next(std::move(done), limit));
    }
    [[nodiscard]] result try_submit_next(page_callback done, uint64_t limit = 0)
    {
        kv_request request = detail::request_of(backwards_ ? KV_REQUEST_PREV : KV_REQUEST_NEXT);

        request.iter = use();
        request.limit = limit;
        return open_->requests.submit(request, nullptr, std::move(done));
    }

    void seek(std::string_view key) { check(kv_iter_seek(use(), key.data(), key.size())); }
    void seek_last() { check(kv_iter_seek_last(use())); }

    /** Starts again in the current state of the store, or in the same snapshot or transaction. */
    void renew() { check(kv_iter_renew(use(), nullptr)); }

    /** The same with another range. */
    void renew(const range &keys) { renew(keys, open_ ? open_->at : nullptr); }

    /** The same in another snapshot, or with nullptr in the current state. */
    void renew(const range &keys, snapshot at)
    {
        kv_iter *iter = use();
        const kv_range bounds = detail::bounds_of(keys, at, open_->txn);

        check(kv_iter_renew(iter, &bounds));
        open_->at = std::move(at);
    }

    /** Releases this handle. */
    void close() noexcept { open_.reset(); }
    [[nodiscard]] kv_iter *handle() const noexcept { return open_ ? open_->iter.get() : nullptr; }

private:
    template <class, class> friend class detail::cursor_iterator;
    friend class owned_entries;

    [[nodiscard]] kv_iter *use() const { return detail::iter_of(open_); }

    std::shared_ptr<detail::open_cursor> open_;
    bool backwards_ = false;
};

template <class Entry, class Value>
detail::cursor_iterator<Entry, Value>::cursor_iterator(const cursor &of)
    : open_(of.open_), backwards_(of.backwards_), current_(step<Entry>(of.use(), backwards_))
{
}

/** The entries of a cursor as copies. It shares the position of the cursor. Its end is an iterator,
 *  as containers and the algorithms of C++17 require. */
class owned_entries
{
public:
    using iterator = detail::cursor_iterator<owned_entry, owned_entry>;

    explicit owned_entries(cursor of) : of_(std::move(of)) {}

    [[nodiscard]] iterator begin() const { return iterator(of_); }
    static iterator end() noexcept { return {}; }

    /** Moves by one entry, in the direction of a loop. */
    std::optional<owned_entry> next()
    {
        return detail::step<owned_entry>(of_.use(), of_.backwards_);
    }

private:
    cursor of_;
};

inline owned_entries cursor::owned() const
{
    return owned_entries(*this);
}

} // namespace libkv

template <> struct std::tuple_size<libkv::entry> : std::integral_constant<size_t, 3> {
};
template <size_t I>
struct std::tuple_element<I, libkv::entry>
    : std::tuple_element<I, std::tuple<std::string_view, std::string_view, bool>> {
};

#ifdef __cpp_lib_ranges
template <> inline constexpr bool std::ranges::enable_view<libkv::cursor> = true;
template <> inline constexpr bool std::ranges::enable_view<libkv::owned_entries> = true;
#endif

#endif
