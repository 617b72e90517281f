/*
 * Writes that take effect together: batches and transactions. keyspace.hpp defines the methods that
 * take a keyspace.
 */
#ifndef KV_ATOMIC_HPP
#define KV_ATOMIC_HPP

#include "key_access.hpp"

namespace libkv
{

class keyspace;

/** Writes that take effect together, at commit(). After that the batch is empty. */
class batch
{
public:
    explicit batch(std::shared_ptr<kv_batch> writes) : batch_(std::move(writes)) {}

    /** Selects the keyspace for the writes that follow. */
    inline batch &use(const keyspace &space);

    batch &put(std::string_view key, std::string_view value, const kv_op &op = default_op)
    {
        check(kv_batch_put(open(), key.data(), key.size(), value.data(), value.size(),
                           detail::sized_op(op)));
        return *this;
    }
    batch &erase(std::string_view key)
    {
        check(kv_batch_delete(open(), key.data(), key.size()));
        return *this;
    }
    batch &erase_range(const range &keys)
    {
        const kv_range bounds = keys.as_struct();

        check(kv_batch_delete_range(open(), &bounds));
        return *this;
    }

    void commit(const kv_op &op = default_op) { try_commit(op).throw_if_failed(); }
    [[nodiscard]] result try_commit(const kv_op &op = default_op)
    {
        return detail::result_of(
            [&](kv_result *r) { return kv_batch_commit(open(), detail::sized_op(op), r); });
    }

#ifndef KV_HPP_0_1
    /** Releases this handle. The last one drops the writes that are not committed. */
    void close() noexcept
    {
        batch_.reset();
    }
#endif
    [[nodiscard]] kv_batch *handle() const noexcept
    {
        return batch_.get();
    }

private:
    [[nodiscard]] kv_batch *open() const
    {
        return detail::require(handle(), "batch");
    }

    std::shared_ptr<kv_batch> batch_;
};

/** A serializable transaction, as seen in one keyspace. After a commit or a rollback it is empty
 *  and can be used again. keyspace::transact() repeats one after a conflict. */
class transaction : public key_access
{
public:
    /** Returns a handle of the same transaction that reads and writes another keyspace. */
    [[nodiscard]] inline transaction in(const keyspace &space) const;

    /** Throws KV_ECONFLICT if something that the transaction has read has changed. */
    void commit(const kv_op &op = default_op) { try_commit(op).throw_if_failed(); }
    [[nodiscard]] result try_commit(const kv_op &op = default_op)
    {
        return detail::result_of(
            [&](kv_result *r) { return kv_txn_commit(open(), detail::sized_op(op), r); });
    }

    /** Drops the reads and writes of all handles. */
    void rollback()
    {
        const std::shared_ptr<kv> db = store_.lock();

        (void)open();
        *txn_ = begin_txn(db);
    }

    /** Releases this handle. The last handle or cursor drops the writes that are not committed. */
    void close() noexcept { *this = transaction({}, nullptr, {}); }
    [[nodiscard]] kv_txn *handle() const noexcept { return txn_ ? txn_->get() : nullptr; }

private:
    friend class keyspace;

    transaction(detail::store_handle space, detail::shared_txn txn, std::weak_ptr<kv> db)
        : key_access(std::move(space), std::move(txn)), store_(std::move(db))
    {
    }

    static std::shared_ptr<kv_txn> begin_txn(const std::shared_ptr<kv> &db)
    {
        kv_txn *txn = nullptr;

        check(kv_txn_new(db.get(), &txn));
        return detail::adopt(txn, db, kv_txn_free);
    }

    [[nodiscard]] kv_txn *open() const { return detail::require(handle(), "transaction"); }

    std::weak_ptr<kv> store_; /* the kv_txn owns it; in() may have named another store */
};

} // namespace libkv

#endif
