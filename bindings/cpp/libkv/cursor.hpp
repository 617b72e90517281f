/*
 * Ranges of keys, and the cursor that visits them. A cursor is an input range. In C++20 it is also
 * a view, and a borrowed range, because its iterators keep it open.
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

struct owning_range;

/** The keys with from <= key < to that begin with prefix. An empty field sets no limit. A range
 *  borrows its bytes. The call that takes it copies them. */
struct range {
    std::string_view from{}, to{}, prefix{};

    static range with_prefix(std::string_view start) noexcept { return {{}, {}, start}; }
    /** Keeps a temporary string, so that `auto keys = with_prefix(a + b)` is valid. */
    template <class String, std::enable_if_t<std::is_same_v<String, std::string>, int> = 0>
    static owning_range with_prefix(String &&start);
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

/** A range that owns its prefix. A plain range that is copied from it borrows the prefix. */
struct owning_range : range {
    explicit owning_range(std::string start)
        : storage_(std::make_shared<const std::string>(std::move(start)))
    {
        prefix = *storage_;
    }

private:
    std::shared_ptr<const std::string> storage_;
};

template <class String, std::enable_if_t<std::is_same_v<String, std::string>, int>>
owning_range range::with_prefix(String &&start)
{
    return owning_range(std::forward<String>(start));
}

/** An entry of a cursor. Its bytes are valid until the cursor moves or is closed, unless the entry
 *  is from owned(). */
struct entry {
    std::string_view key, value;
    bool has_siblings;                            /* read() returns them all */
    int64_t expires_ms = 0;                       /* milliseconds since 1970 UTC; 0: never */
    std::shared_ptr<const std::string> storage{}; /* has the bytes of an entry from owned() */

    /** Returns a copy that does not depend on the cursor. */
    [[nodiscard]] entry owned() const
    {
        auto bytes = std::make_shared<const std::string>(std::string(key).append(value));
        const std::string_view both = *bytes;

        return {both.substr(0, key.size()), both.substr(key.size()), has_siblings, expires_ms,
                std::move(bytes)};
    }

    /** A structured binding has the key, the value and has_siblings. */
    template <size_t I> auto &get() noexcept
    {
        return std::get<I>(std::tie(key, value, has_siblings));
    }
    template <size_t I> auto &get() const noexcept
    {
        return std::get<I>(std::tie(key, value, has_siblings));
    }
};

namespace detail
{

/** The kv_txn that the handles of a transaction and its cursors share. A rollback replaces it. */
using shared_txn = std::shared_ptr<std::shared_ptr<kv_txn>>;

inline kv_range bounds_of(const range &keys, const snapshot &at, const shared_txn &txn) noexcept
{
    kv_range bounds = keys.as_struct(at.get());

    bounds.txn = txn ? txn->get() : nullptr;
    return bounds;
}

inline std::optional<entry> step(kv_iter *iter, bool backwards)
{
    kv_entry e = KV_ENTRY_INIT;
    const int code = backwards ? kv_iter_prev(iter, &e) : kv_iter_next(iter, &e);

    if (code == KV_ENOTFOUND)
        return std::nullopt;
    check(code);
    return entry{view(e.key.data, e.key.len), view(e.value.data, e.value.len),
                 (e.flags & KV_ENTRY_SIBLINGS) != 0, e.value.expires_ms};
}

} // namespace detail

/** A kv_iter. A loop visits the entries after its position. Copies share the position. */
class cursor
{
public:
    /** An input iterator. begin() and each increment move the cursor by one entry. */
    class iterator
    {
    public:
        using iterator_category = std::input_iterator_tag;
        using value_type = entry;
        using difference_type = std::ptrdiff_t;
        using pointer = const entry *;
        using reference = const entry &;

        iterator() = default;
        explicit iterator(const cursor &of)
            : iter_(of.iter_), backwards_(of.backwards_),
              current_(detail::step(of.use(), backwards_))
        {
        }

        reference operator*() const { return current_.value(); }
        pointer operator->() const { return &current_.value(); }
        iterator &operator++()
        {
            current_.reset(); /* a failed move leaves no bytes of the old entry */
            current_ = detail::step(detail::require(iter_.get(), "iterator"), backwards_);
            return *this;
        }
        /* NOLINTNEXTLINE(cert-dcl21-cpp): std::incrementable refuses a const result */
        iterator operator++(int)
        {
            iterator before = *this;

            before.current_ = current_.value().owned();
            ++*this;
            return before;
        }
        friend bool operator==(const iterator &a, const iterator &b) noexcept
        {
            return a.current_ && b.current_ ? a.iter_ == b.iter_ : !a.current_ && !b.current_;
        }
        friend bool operator!=(const iterator &a, const iterator &b) noexcept { return !(a == b); }

    private:
        std::shared_ptr<kv_iter> iter_;
        bool backwards_ = false;
        std::optional<entry> current_;
    };
    using sentinel = iterator;

    explicit cursor(std::shared_ptr<kv_iter> iter, detail::shared_txn txn = nullptr)
        : iter_(std::move(iter)), txn_(std::move(txn))
    {
    }

    [[nodiscard]] iterator begin() const { return iterator(*this); }
    static sentinel end() noexcept { return {}; }

    /** Returns a copy whose loops visit the entries before its position, in descending order. */
    [[nodiscard]] cursor reversed() const
    {
        cursor other = *this;

        other.backwards_ = !backwards_;
        return other;
    }

    /** These move by one entry. The entry of a temporary cursor owns its bytes. */
    std::optional<entry> next() & { return detail::step(use(), false); }
    std::optional<entry> prev() & { return detail::step(use(), true); }
    std::optional<entry> next() && { return owned(next()); }
    std::optional<entry> prev() && { return owned(prev()); }

    void seek(std::string_view key) { check(kv_iter_seek(use(), key.data(), key.size())); }
    void seek_last() { check(kv_iter_seek_last(use())); }

    /** Starts again in the current state of the store, or in the same snapshot or transaction. */
    void renew() { check(kv_iter_renew(use(), nullptr)); }

    /** Starts again with another range. The cursor of a transaction stays in it. */
    void renew(const range &keys, const snapshot &at = nullptr)
    {
        const kv_range bounds = detail::bounds_of(keys, at, txn_);

        check(kv_iter_renew(use(), &bounds));
    }

    /** Releases this handle. */
    void close() noexcept { *this = cursor(nullptr); }
    [[nodiscard]] kv_iter *handle() const noexcept { return iter_.get(); }

private:
    [[nodiscard]] kv_iter *use() const { return detail::require(handle(), "cursor"); }
    static std::optional<entry> owned(const std::optional<entry> &e)
    {
        return e ? std::optional(e->owned()) : std::nullopt;
    }

    std::shared_ptr<kv_iter> iter_;
    detail::shared_txn txn_;
    bool backwards_ = false;
};

} // namespace libkv

template <> struct std::tuple_size<libkv::entry> : std::integral_constant<size_t, 3> {
};
template <size_t I>
struct std::tuple_element<I, libkv::entry>
    : std::tuple_element<I, std::tuple<std::string_view, std::string_view, bool>> {
};

#ifdef __cpp_lib_ranges
template <> inline constexpr bool std::ranges::enable_view<libkv::cursor> = true;
template <> inline constexpr bool std::ranges::enable_borrowed_range<libkv::cursor> = true;
#endif

#endif
