/*
 * libkv for C++17, in this header alone. kv.h documents each call, and its options are used as they
 * are.
 *
 *     libkv::store db("data");
 *     db.put("hello", "world");
 *     std::optional<std::string> value = db.get("hello");
 *
 * - A failed call throws libkv::error. A missing key is no failure.
 * - Stores and keyspaces are shared handles. A store is closed with the last of its handles,
 *   batches, snapshots and cursors, so they may be destroyed in any order.
 * - handle() returns the object of kv.h, for the calls that have no method here.
 */
#ifndef KV_HPP
#define KV_HPP

#include <kv.h>

#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace libkv
{

/** Structs of kv.h with all defaults. A variable is a copy that can be changed. */
inline constexpr kv_options default_options = KV_OPTIONS_INIT;
inline constexpr kv_policy default_policy = KV_POLICY_INIT;
inline constexpr kv_op default_op = KV_OP_INIT;

/** Borrows bytes for a struct of kv.h. */
inline kv_slice slice(std::string_view bytes) noexcept
{
    return {bytes.data(), bytes.size()};
}

/** A failed call. what() is kv_error_detail(). */
class error : public std::runtime_error
{
public:
    explicit error(int code) : std::runtime_error(kv_error_detail()), code_(code) {}
    [[nodiscard]] int code() const noexcept { return code_; }

private:
    int code_;
};

/** Throws if a call of kv.h has failed. */
inline void check(int code)
{
    if (code != KV_OK)
        throw error(code);
}

/** A copy of a kv_result. */
struct result {
    std::vector<std::string> values; /* of a read: none, one, or siblings */
    std::string context;
};

namespace detail
{

inline std::string_view view(const void *data, size_t len) noexcept
{
    return {static_cast<const char *>(data), len};
}

inline result copy(const kv_result &from)
{
    result to{{}, std::string(view(from.context.data, from.context.len))};

    for (uint32_t i = 0; i < from.count; i++)
        to.values.emplace_back(view(from.values[i].data, from.values[i].len));
    return to;
}

struct free_result {
    void operator()(kv_result *r) const noexcept { kv_result_free(r); }
};

/** Takes an object that must be freed before its owner. */
template <class T, class Owner, class Free>
std::shared_ptr<T> adopt(T *object, Owner owner, Free free)
{
    return {object, [owner = std::move(owner), free](T *p) mutable {
                free(p);
                owner.reset();
            }};
}

} // namespace detail

/** The keys with from <= key < to that begin with prefix. An empty field sets no limit. */
struct range {
    std::string_view from, to, prefix;

    static range with_prefix(std::string_view prefix) noexcept { return {{}, {}, prefix}; }
    [[nodiscard]] kv_range as_struct(kv_snap *snapshot = nullptr) const noexcept
    {
        kv_range r = KV_RANGE_INIT;

        r.from = slice(from);
        r.to = slice(to);
        r.prefix = slice(prefix);
        r.snapshot = snapshot;
        return r;
    }
};

/** The state of a store at one moment, for keyspace::scan() and kv_op.snapshot. */
using snapshot = std::shared_ptr<kv_snap>;

/** An entry of a cursor. Its bytes are valid until the cursor moves. */
struct entry {
    std::string_view key, value;
    bool has_siblings; /* keyspace::read() returns them all */
};

/** A kv_iter. A range-based for loop visits the entries after its position. */
class cursor
{
public:
    explicit cursor(std::shared_ptr<kv_iter> iter) : iter_(std::move(iter)) {}

    std::optional<entry> next() { return move(kv_iter_next); }
    std::optional<entry> prev() { return move(kv_iter_prev); }
    void seek(std::string_view key) { check(kv_iter_seek(handle(), key.data(), key.size())); }
    void seek_last() { check(kv_iter_seek_last(handle())); }
    [[nodiscard]] kv_iter *handle() const noexcept { return iter_.get(); }

    struct sentinel {
    };
    class iterator
    {
    public:
        explicit iterator(cursor &of) : of_(&of), current_(of.next()) {}
        const entry &operator*() const { return current_.value(); }
        bool operator!=(sentinel) const noexcept { return current_.has_value(); }
        iterator &operator++() { return *this = iterator(*of_); }

    private:
        cursor *of_;
        std::optional<entry> current_;
    };
    iterator begin() { return iterator(*this); }
    static sentinel end() noexcept { return {}; }

private:
    std::optional<entry> move(int (*call)(kv_iter *, kv_entry *))
    {
        kv_entry e = KV_ENTRY_INIT;
        int code = call(handle(), &e);

        if (code == KV_ENOTFOUND)
            return std::nullopt;
        check(code);
        return entry{detail::view(e.key.data, e.key.len), detail::view(e.value.data, e.value.len),
                     (e.flags & KV_ENTRY_SIBLINGS) != 0};
    }

    std::shared_ptr<kv_iter> iter_;
};

/** Writes that take effect together, at commit(). */
class batch
{
public:
    explicit batch(std::shared_ptr<kv_batch> writes) : batch_(std::move(writes)) {}

    batch &put(std::string_view key, std::string_view value, const kv_op &op = default_op)
    {
        check(kv_batch_put(handle(), key.data(), key.size(), value.data(), value.size(), &op));
        return *this;
    }
    batch &erase(std::string_view key)
    {
        check(kv_batch_delete(handle(), key.data(), key.size()));
        return *this;
    }
    void commit(const kv_op &op = default_op) { check(kv_batch_commit(handle(), &op, nullptr)); }
    [[nodiscard]] kv_batch *handle() const noexcept { return batch_.get(); }

private:
    std::shared_ptr<kv_batch> batch_;
};

/** Receives the code and the result of a submitted request, as a kv_done_fn does. It must not
 *  throw, and must not own a handle of its store. */
using callback = std::function<void(int code, const result &)>;

/** Follows a compaction. It cancels that by returning false, which throws KV_ECANCELED, or by an
 *  exception, which is passed on. */
using progress = std::function<bool(const kv_compact_report &)>;

namespace detail
{

inline kv_compact_report compact(kv *db, const kv_range *keys, const progress &follow)
{
    struct call {
        const progress &follow;
        std::exception_ptr thrown; /* it must not pass through the library */
    } state{follow, nullptr};
    kv_compact_fn *step = [](void *user, const kv_compact_report *so_far) noexcept -> int {
        auto *c = static_cast<call *>(user);

        try {
            return c->follow(*so_far) ? KV_OK : KV_ECANCELED;
        } catch (...) {
            c->thrown = std::current_exception();
            return KV_ECANCELED;
        }
    };
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    const int code = kv_compact(db, keys, follow ? step : nullptr, &state, &report);

    if (state.thrown)
        std::rethrow_exception(state.thrown);
    check(code);
    return report;
}

} // namespace detail

/** A set of keys. Any number of threads may use it at once. */
class keyspace
{
public:
    explicit keyspace(std::shared_ptr<kv> db) : db_(std::move(db)) {}

    /** Returns the value of a key, if it has one. Siblings are an error. */
    [[nodiscard]] std::optional<std::string> get(std::string_view key,
                                                 const kv_op &op = default_op) const
    {
        result found = fetch(key, op, KV_OK);

        if (found.values.empty())
            return std::nullopt;
        return std::move(found.values.front());
    }

    /** Returns all values of a key, and its context. */
    [[nodiscard]] result read(std::string_view key, const kv_op &op = default_op) const
    {
        return fetch(key, op, KV_ESIBLINGS);
    }

    /** Returns the context of the new version. */
    std::string put(std::string_view key, std::string_view value, const kv_op &op = default_op)
    {
        kv_result r = KV_RESULT_INIT;
        const std::unique_ptr<kv_result, detail::free_result> guard(&r);

        check(kv_put(handle(), key.data(), key.size(), value.data(), value.size(), &op, &r));
        return detail::copy(r).context;
    }

    void erase(std::string_view key, const kv_op &op = default_op)
    {
        check(kv_delete(handle(), key.data(), key.size(), &op, nullptr));
    }

    void erase_range(const range &keys, const kv_op &op = default_op)
    {
        const kv_range bounds = keys.as_struct();

        check(kv_delete_range(handle(), &bounds, &op, nullptr));
    }

    /** Like store::compact(), for a range of this keyspace. */
    kv_compact_report compact_range(const range &keys, const progress &follow = nullptr)
    {
        const kv_range bounds = keys.as_struct();

        return detail::compact(handle(), &bounds, follow);
    }

    [[nodiscard]] cursor scan(const range &keys = {}, const snapshot &at = nullptr) const
    {
        const kv_range bounds = keys.as_struct(at.get());
        kv_iter *iter = nullptr;

        check(kv_iter_open(handle(), &bounds, &iter));
        return cursor(detail::adopt(iter, db_, kv_iter_close));
    }

    [[nodiscard]] batch new_batch()
    {
        kv_batch *writes = nullptr;

        check(kv_batch_new(handle(), &writes));
        return batch(detail::adopt(writes, db_, kv_batch_free));
    }

    /** These start a request and return its ticket, as kv_submit() does. */
    uint64_t submit_get(std::string_view key, callback done, const kv_op &op = default_op)
    {
        return submit(KV_REQUEST_GET, key, {}, op, std::move(done));
    }
    uint64_t submit_put(std::string_view key, std::string_view value, callback done,
                        const kv_op &op = default_op)
    {
        return submit(KV_REQUEST_PUT, key, value, op, std::move(done));
    }
    uint64_t submit_erase(std::string_view key, callback done, const kv_op &op = default_op)
    {
        return submit(KV_REQUEST_DELETE, key, {}, op, std::move(done));
    }

    [[nodiscard]] kv *handle() const noexcept { return db_.get(); }

protected:
    [[nodiscard]] const std::shared_ptr<kv> &shared() const noexcept { return db_; }

private:
    [[nodiscard]] result fetch(std::string_view key, const kv_op &op, int allowed) const
    {
        kv_result r = KV_RESULT_INIT;
        const std::unique_ptr<kv_result, detail::free_result> guard(&r);
        int code = kv_get(handle(), key.data(), key.size(), &op, &r);

        if (code != KV_ENOTFOUND && code != allowed)
            check(code);
        return detail::copy(r);
    }

    static void ended(void *user, uint64_t /*ticket*/, int code, const kv_result *r) noexcept
    {
        const std::unique_ptr<callback> done(static_cast<callback *>(user));

        if (*done)
            (*done)(code, detail::copy(*r));
    }

    uint64_t submit(uint8_t call, std::string_view key, std::string_view value, const kv_op &op,
                    callback done)
    {
        kv_request request = KV_REQUEST_INIT;
        auto *owned = new callback(std::move(done)); /* by ended(), once the request has started */
        uint64_t ticket = 0;

        request.call = call;
        request.key = slice(key);
        request.value = slice(value);
        request.op = &op;
        int code = kv_submit(handle(), &request, ended, owned, &ticket);

        if (code != KV_OK)
            delete owned;
        check(code);
        return ticket;
    }

    std::shared_ptr<kv> db_;
};

/** A store, which is also its default keyspace. Closing it reports no error: call sync() before, if
 *  its writes are not synced anyway. */
class store : public keyspace
{
public:
    /** path nullptr: a store in memory. */
    explicit store(const char *path, const kv_options &options = default_options)
        : keyspace(open(path, options))
    {
    }
    explicit store(const std::string &path, const kv_options &options = default_options)
        : store(path.c_str(), options)
    {
    }

    /** Opens a named keyspace, and creates it if it does not exist. */
    [[nodiscard]] keyspace space(const char *name, const kv_policy *policy = nullptr)
    {
        kv *space = nullptr;

        check(kv_space(handle(), name, policy, &space));
        return keyspace(detail::adopt(space, shared(), kv_close));
    }

    /** Drops a named keyspace. In an ordered store, none of its objects may be left. */
    void drop_space(const char *name) { check(kv_space_drop(handle(), name)); }

    [[nodiscard]] snapshot take_snapshot() const
    {
        kv_snap *snap = nullptr;

        check(kv_snapshot(handle(), &snap));
        return detail::adopt(snap, shared(), kv_snapshot_free);
    }

    /** Frees the space of deleted, replaced and expired values of all keyspaces now. */
    kv_compact_report compact(const progress &follow = nullptr)
    {
        return detail::compact(handle(), nullptr, follow);
    }

    void sync() { check(kv_sync(handle())); }
    void flush() { check(kv_flush(handle())); }
    void checkpoint(const char *dir) { check(kv_checkpoint(handle(), dir)); }
    void step(uint64_t budget_ns = 0) { check(kv_step(handle(), budget_ns)); }

private:
    static std::shared_ptr<kv> open(const char *path, const kv_options &options)
    {
        kv *db = nullptr;

        check(kv_open(path, &options, &db));
        return {db, kv_close};
    }
};

} // namespace libkv

#endif
