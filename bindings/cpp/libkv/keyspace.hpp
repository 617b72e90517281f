/*
 * A keyspace: the calls of key_access, and the creation of batches, transactions and watches.
 */
#ifndef KV_KEYSPACE_HPP
#define KV_KEYSPACE_HPP

#include "atomic.hpp"
#include "cluster.hpp"
#include "maintenance.hpp"
#include "options.hpp"
#include "watch.hpp"

#include <thread>

namespace libkv
{

/** How often keyspace::transact() runs a transaction at most, by default. */
inline constexpr unsigned default_attempts = 1000;

/** A set of keys. Any number of threads may use it at once. */
class keyspace : public key_access
{
public:
    explicit keyspace(std::shared_ptr<kv> db) : key_access({std::move(db), nullptr}, nullptr) {}
    keyspace(const keyspace &) = default;
    keyspace(keyspace &&) noexcept = default;
    keyspace &operator=(const keyspace &other)
    {
        if (this != &other)
            *this = keyspace(other);
        return *this;
    }
    keyspace &operator=(keyspace &&other) noexcept
    {
        if (this != &other) {
            close_if_last();
            std::swap(db_, other.db_);
            other.db_ = {};
        }
        return *this;
    }
    ~keyspace() { close_if_last(); }

    [[nodiscard]] batch new_batch()
    {
        kv_batch *writes = nullptr;

        check(kv_batch_new(use(), &writes));
        return batch(detail::adopt(writes, shared(), kv_batch_free), submitter());
    }

    [[nodiscard]] transaction new_transaction()
    {
        const std::shared_ptr<kv> db = root().db;

        return {db_, std::make_shared<std::shared_ptr<kv_txn>>(transaction::begin_txn(db)), db};
    }

    /**
     * Calls body(transaction &), commits with op, and returns a copy of the value that body has
     * returned. After a conflict of the commit it starts again, so body must have no other effect.
     * After `attempts` conflicts it throws KV_ECONFLICT. An exception of body, also that of a
     * failed condition, drops the writes and is passed on.
     */
    template <class Body>
    auto transact(Body &&body, const kv_op &op = default_op, unsigned attempts = default_attempts)
    {
        if (attempts == 0)
            throw error(KV_EINVAL, "cannot run the transaction: attempts is 0");
        for (unsigned attempt = 1;; attempt++) {
            transaction txn = new_transaction(); /* body may have assigned to the last one */

            if constexpr (std::is_void_v<std::invoke_result_t<Body &, transaction &>>) {
                body(txn);
                if (committed(txn, op, attempt, attempts))
                    return;
            } else {
                auto value = body(txn);

                if (committed(txn, op, attempt, attempts))
                    return value;
            }
        }
    }

    [[nodiscard]] watch watch_key(std::string_view key, const watch_options &options = {}) const
    {
        return open_watch(key, 0, options);
    }
    [[nodiscard]] watch watch_prefix(std::string_view prefix,
                                     const watch_options &options = {}) const
    {
        return open_watch(prefix, KV_WATCH_PREFIX, options);
    }

    /** Cancels a submitted request. Returns false if that has ended, or is about to end. */
    bool cancel(uint64_t ticket)
    {
        const int code = kv_cancel(use(), ticket);

        if (code != KV_ENOTFOUND)
            check(code);
        return code == KV_OK;
    }

    /** Estimates the keys and bytes of a range. */
    [[nodiscard]] kv_size_estimate estimate_size(const range &keys = {}) const
    {
        const kv_range bounds = keys.as_struct();
        kv_size_estimate estimate = KV_SIZE_ESTIMATE_INIT;

        check(kv_range_size(use(), &bounds, &estimate));
        return estimate;
    }

    /** Like store::compact(), for a range of this keyspace. */
    kv_compact_report compact_range(const range &keys, const progress &follow = nullptr)
    {
        const kv_range bounds = keys.as_struct();

        return detail::compact(held(), &bounds, follow);
    }

    /** Returns the policy that the keyspace has now. */
    [[nodiscard]] kv_policy policy() const
    {
        kv_policy now = KV_POLICY_INIT;

        check(kv_space_policy(use(), &now));
        return now;
    }

    /** Lists the nodes that may store a key, with their versions of it. */
    [[nodiscard]] std::vector<replica> explain(std::string_view key,
                                               const kv_op &op = default_op) const
    {
        const std::vector<kv_replica> all =
            detail::list<kv_replica>(KV_REPLICA_INIT, [&](kv_replica *r, size_t *count) {
                return kv_explain(use(), key.data(), key.size(), detail::sized_op(op), r, count);
            });

        return std::vector<replica>(all.begin(), all.end());
    }

    /**
     * Releases this handle of a named keyspace, or closes the store. Does nothing a second time.
     *
     * The store stays open after KV_EBUSY (a copy of this handle or another object of the store
     * exists), KV_EDEADLK and KV_EFORK. After any other error it is closed, but its last writes may
     * not be durable. Without such an error, it throws the exception that a callback has left.
     */
    void close()
    {
        const long others = db_.db.use_count() - 1;
        const std::shared_ptr<detail::open_store> whole = whole_store();

        if (!whole) {
            db_ = {};
            return;
        }
        /* No request has the ticket 0, so the call has no effect. */
        if (others > 0 && kv_cancel(handle(), 0) == KV_EFORK)
            throw error(KV_EFORK);
        if (others > 0)
            throw error(KV_EBUSY, "cannot close the store: a copy of it, or a keyspace, cursor, "
                                  "snapshot, batch, transaction, watch or cluster object still "
                                  "uses it; close or destroy these first");
        const int code = whole->close();

        if (!whole->handle())
            db_ = {};
        check(code);
        whole->callbacks().rethrow();
    }

    [[nodiscard]] bool is_open() const noexcept { return handle() != nullptr; }
    [[nodiscard]] kv *handle() const noexcept { return db_.get(); }

private:
    friend class store;

    keyspace(std::shared_ptr<kv> db, detail::open_store *whole)
        : key_access({std::move(db), whole}, nullptr)
    {
    }

    template <class Options> static keyspace open(const text_arg &path, const Options &options)
    {
        const auto whole = std::make_shared<detail::open_store>(path.c_str("the path"), options);

        return {std::shared_ptr<kv>(whole, whole->handle()), whole.get()};
    }

    /** Returns the store if this is its own handle. Read the count of handles first: taking the
     *  reference then orders the caller after the calls of threads that have released theirs. */
    [[nodiscard]] std::shared_ptr<detail::open_store> whole_store() const noexcept
    {
        const bool own = handle() && db_.store && db_.store->handle() == handle();

        return own ? db_.store->weak_from_this().lock() : nullptr;
    }

    /** The last handle closes the store before it changes, because callbacks may use it. */
    void close_if_last() noexcept
    {
        const bool last = db_.db.use_count() == 1;

        if (const auto whole = last ? whole_store() : nullptr)
            whole->close();
    }

    /** Like shared(), but throws if the store is closed. */
    [[nodiscard]] std::shared_ptr<kv> held() const { return {shared(), use()}; }

    /** Returns a handle that keeps the store open, and does not prevent a drop of this keyspace. */
    [[nodiscard]] detail::store_handle root() const
    {
        (void)use();
        if (!db_.store)
            return db_;
        return {std::shared_ptr<kv>(db_.store->shared_from_this(), db_.store->handle()), db_.store};
    }

    /** Returns false after a conflict. The growing pause lets a long transaction get through. */
    static bool committed(transaction &txn, const kv_op &op, unsigned attempt, unsigned attempts)
    {
        constexpr std::chrono::microseconds pause_step(10);
        constexpr unsigned pause_steps_max = 100;
        const result r = txn.try_commit(op);

        if (r.code != KV_ECONFLICT) {
            r.throw_if_failed();
            return true;
        }
        if (attempt == attempts)
            throw error(KV_ECONFLICT, "cannot commit the transaction: gave up after " +
                                          std::to_string(attempts) + " attempts; " + r.reason);
        std::this_thread::sleep_for(pause_step * (std::min)(attempt - 1, pause_steps_max));
        return false;
    }

    [[nodiscard]] watch open_watch(std::string_view key, uint32_t flags,
                                   const watch_options &options) const
    {
        kv_watch_options all = KV_WATCH_OPTIONS_INIT;

        all.flags = options.changes_only ? flags | KV_WATCH_CHANGES : flags;
        all.key = slice(key);
        all.memory = options.memory;
        return {root(), handle(), all};
    }
};

inline batch &batch::use(const keyspace &space)
{
    check(kv_batch_use(open(), detail::require(space.handle(), "keyspace")));
    return *this;
}

inline transaction transaction::in(const keyspace &space) const
{
    (void)open();
    detail::require(space.handle(), "keyspace");
    return {space.db_, txn_, store_};
}

} // namespace libkv

#endif
