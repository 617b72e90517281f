/*
 * The reads and writes, blocking and submitted, that a keyspace and a transaction both have.
 */
#ifndef KV_KEY_ACCESS_HPP
#define KV_KEY_ACCESS_HPP

#include "cursor.hpp"
#include "options.hpp"

#include <algorithm>
#include <initializer_list>

namespace libkv
{

/** A parameter that is a list of keys: in braces, or any range of strings. It copies the keys,
 *  because the elements of a range may be temporaries. */
class key_list
{
public:
    key_list(std::initializer_list<std::string_view> keys) : keys_(keys.begin(), keys.end()) {}
    template <class Keys, class = std::enable_if_t<std::is_convertible_v<
                              decltype(*std::begin(std::declval<Keys &>())), std::string_view>>>
    key_list(Keys &&keys)
    {
        for (auto &&key : keys)
            keys_.emplace_back(static_cast<std::string_view>(key));
    }

private:
    friend class key_access;
    std::vector<std::string> keys_;
};

/** The base of keyspace and transaction. A function that takes a key_access & works on both. */
class key_access
{
public:
    /** Returns the value of a key, if it has one. Siblings are an error. */
    [[nodiscard]] std::optional<std::string> get(std::string_view key,
                                                 const kv_op &op = default_op) const
    {
        const kv_op own = in_txn(op);
        detail::scoped_result r;
        const int code = kv_get(use(), key.data(), key.size(), &own, &r);

        if (code == KV_ENOTFOUND)
            return std::nullopt;
        check(code);
        return std::string(detail::view(r.values[0].data, r.values[0].len));
    }

    /** Tells whether a key has a value, or siblings. */
    [[nodiscard]] bool contains(std::string_view key, const kv_op &op = default_op) const
    {
        const kv_op own = in_txn(op);
        const int code = kv_get(use(), key.data(), key.size(), &own, nullptr);

        if (code != KV_ENOTFOUND && code != KV_ESIBLINGS)
            check(code);
        return code != KV_ENOTFOUND;
    }

    /** Returns all values of a key, their expiry, and the context. */
    [[nodiscard]] result read(std::string_view key, const kv_op &op = default_op) const
    {
        result found = try_get(key, op);

        if (found.code != KV_ESIBLINGS)
            found.throw_if_failed();
        return found;
    }

    /** Returns what get() would for each key. All are from one state, unless sharded. */
    [[nodiscard]] std::vector<std::optional<std::string>> get_many(
        const key_list &keys, const kv_op &op = default_op) const
    {
        std::vector<std::optional<std::string>> values;

        for (result &found : try_get_many(keys, op)) {
            values.emplace_back();
            if (found.code == KV_ENOTFOUND)
                continue;
            found.throw_if_failed();
            values.back() = std::move(found.values.front());
        }
        return values;
    }

    /** Returns the context of the new version. */
    std::string put(std::string_view key, std::string_view value, const kv_op &op = default_op)
    {
        const kv_op own = in_txn(op);
        detail::scoped_result r;

        check(kv_put(use(), key.data(), key.size(), value.data(), value.size(), &own, &r));
        return std::string(detail::view(r.context.data, r.context.len));
    }

    void erase(std::string_view key, const kv_op &op = default_op)
    {
        const kv_op own = in_txn(op);

        check(kv_delete(use(), key.data(), key.size(), &own, nullptr));
    }

    /** Adds to a counter, and returns the number after this addition. */
    int64_t add(std::string_view key, int64_t delta, const kv_op &op = default_op)
    {
        const result added = try_add(key, delta, op);

        added.throw_if_failed();
        return added.sum;
    }

    /** Gives a value the time to live that a put with op would. Returns the context of the new
     *  version, or nothing if the key has no value. */
    std::optional<std::string> touch(std::string_view key, const kv_op &op = default_op)
    {
        result touched = try_touch(key, op);

        if (touched.code == KV_ENOTFOUND)
            return std::nullopt;
        touched.throw_if_failed();
        return std::move(touched.context);
    }

    void erase_range(const range &keys, const kv_op &op = default_op)
    {
        const kv_range bounds = keys.as_struct();
        const kv_op own = in_txn(op);

        check(kv_delete_range(use(), &bounds, &own, nullptr));
    }

    [[nodiscard]] cursor scan(const range &keys = {}, const snapshot &at = nullptr) const
    {
        const kv_range bounds = detail::bounds_of(keys, at, txn_);
        kv_iter *iter = nullptr;

        check(kv_iter_open(use(), &bounds, &iter));
        return cursor(detail::adopt(iter, shared(), kv_iter_close), txn_, at, submitter());
    }

    /** These return the whole result, also that of a failure: the current value after a conflict,
     *  the siblings that have refused a put, or the replicas that have an uncertain write. */
    [[nodiscard]] result try_get(std::string_view key, const kv_op &op = default_op) const
    {
        const kv_op own = in_txn(op);

        return detail::result_of(
            [&](kv_result *r) { return kv_get(use(), key.data(), key.size(), &own, r); });
    }
    [[nodiscard]] result try_put(std::string_view key, std::string_view value,
                                 const kv_op &op = default_op)
    {
        const kv_op own = in_txn(op);

        return detail::result_of([&](kv_result *r) {
            return kv_put(use(), key.data(), key.size(), value.data(), value.size(), &own, r);
        });
    }
    [[nodiscard]] result try_erase(std::string_view key, const kv_op &op = default_op)
    {
        const kv_op own = in_txn(op);

        return detail::result_of(
            [&](kv_result *r) { return kv_delete(use(), key.data(), key.size(), &own, r); });
    }
    [[nodiscard]] result try_add(std::string_view key, int64_t delta, const kv_op &op = default_op)
    {
        const kv_op own = in_txn(op);

        return detail::result_of(
            [&](kv_result *r) { return kv_add(use(), key.data(), key.size(), delta, &own, r); });
    }
    [[nodiscard]] result try_touch(std::string_view key, const kv_op &op = default_op)
    {
        const kv_op own = in_txn(op);

        return detail::result_of(
            [&](kv_result *r) { return kv_touch(use(), key.data(), key.size(), &own, r); });
    }

    /** Returns one result for each key. Only the first failure has an exact reason. */
    [[nodiscard]] std::vector<result> try_get_many(const key_list &keys,
                                                   const kv_op &op = default_op) const
    {
        const size_t count = keys.keys_.size();
        const kv_op own = in_txn(op);
        result_array found(count);
        std::vector<kv_slice> slices(found.results.size());
        std::vector<int> codes(found.results.size(), KV_ETOOBIG); /* too many keys set no code */
        std::vector<result> copies;
        bool failed = false;

        std::transform(keys.keys_.begin(), keys.keys_.end(), slices.begin(), slice);
        /* If the call fails, its error is also in codes. */
        (void)kv_get_many(use(), slices.data(), count, &own, found.results.data(), codes.data());
        for (size_t i = 0; i < count; i++) {
            const bool answered = codes[i] == KV_ENOTFOUND || codes[i] == KV_ESIBLINGS;

            copies.push_back(detail::copy(codes[i], found.results[i]));
            if (codes[i] != KV_OK && (answered || std::exchange(failed, true)))
                copies.back().reason = kv_strerror(codes[i]);
        }
        return copies;
    }

    /** These start a request and return its ticket, as kv_submit() does. */
    uint64_t submit_get(std::string_view key, callback done, const kv_op &op = default_op)
    {
        return detail::ticket_of(try_submit_get(key, std::move(done), op));
    }
    uint64_t submit_put(std::string_view key, std::string_view value, callback done,
                        const kv_op &op = default_op)
    {
        return detail::ticket_of(try_submit_put(key, value, std::move(done), op));
    }
    uint64_t submit_erase(std::string_view key, callback done, const kv_op &op = default_op)
    {
        return detail::ticket_of(try_submit_erase(key, std::move(done), op));
    }
    uint64_t submit_add(std::string_view key, int64_t delta, callback done,
                        const kv_op &op = default_op)
    {
        return detail::ticket_of(try_submit_add(key, delta, std::move(done), op));
    }
    uint64_t submit_touch(std::string_view key, callback done, const kv_op &op = default_op)
    {
        return detail::ticket_of(try_submit_touch(key, std::move(done), op));
    }

    /** These return the code and the ticket. After a refusal, such as KV_EBUSY, or KV_ECANCELED
     *  while the store is being closed, done is not called. */
    [[nodiscard]] result try_submit_get(std::string_view key, callback done,
                                        const kv_op &op = default_op)
    {
        if (detail::owns_snapshot(op)) {
            result refused;

            refused.code = KV_EINVAL;
            refused.reason = "cannot submit a get with request_options::at(): set "
                             "kv_op.snapshot, and keep the snapshot until the callback";
            return refused;
        }
        return submit(detail::request_of(KV_REQUEST_GET, key), op, std::move(done));
    }
    [[nodiscard]] result try_submit_put(std::string_view key, std::string_view value, callback done,
                                        const kv_op &op = default_op)
    {
        kv_request request = detail::request_of(KV_REQUEST_PUT, key);

        request.value = slice(value);
        return submit(request, op, std::move(done));
    }
    [[nodiscard]] result try_submit_erase(std::string_view key, callback done,
                                          const kv_op &op = default_op)
    {
        return submit(detail::request_of(KV_REQUEST_DELETE, key), op, std::move(done));
    }
    [[nodiscard]] result try_submit_add(std::string_view key, int64_t delta, callback done,
                                        const kv_op &op = default_op)
    {
        kv_request request = detail::request_of(KV_REQUEST_ADD, key);

        request.delta = delta;
        return submit(request, op, std::move(done));
    }
    [[nodiscard]] result try_submit_touch(std::string_view key, callback done,
                                          const kv_op &op = default_op)
    {
        return submit(detail::request_of(KV_REQUEST_TOUCH, key), op, std::move(done));
    }

protected:
    key_access(detail::store_handle db, detail::shared_txn txn)
        : db_(std::move(db)), txn_(std::move(txn))
    {
    }
    key_access(const key_access &) = default;
    key_access(key_access &&) noexcept = default;
    key_access &operator=(const key_access &) = default;
    key_access &operator=(key_access &&) noexcept = default;
    ~key_access() = default;

    [[nodiscard]] const std::shared_ptr<kv> &shared() const noexcept { return db_.db; }
    [[nodiscard]] kv *use() const { return detail::require(db_.get(), "handle"); }

private:
    friend class keyspace;
    friend class store;
    friend class transaction;

    /** Has at least one element, because kv_get_many() refuses arrays that are NULL. */
    struct result_array {
        explicit result_array(size_t count)
            : results(std::max<size_t>(count, 1), detail::empty_result)
        {
        }
        result_array(const result_array &) = delete;
        result_array &operator=(const result_array &) = delete;
        ~result_array()
        {
            for (kv_result &r : results)
                kv_result_free(&r);
        }
        std::vector<kv_result> results;
    };

    [[nodiscard]] kv_op in_txn(const kv_op &given) const noexcept
    {
        kv_op op = detail::sized_op(given);

        if (txn_)
            op.txn = txn_->get();
        return op;
    }

    [[nodiscard]] detail::submitter submitter() const { return {use(), db_.callbacks()}; }

    result submit(const kv_request &request, const kv_op &op, callback done)
    {
        const kv_op own = in_txn(op);

        return submitter().submit(request, &own, std::move(done));
    }

    detail::store_handle db_;
    detail::shared_txn txn_; /* empty in a keyspace */
};

} // namespace libkv

#endif
