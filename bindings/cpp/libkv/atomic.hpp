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
    explicit batch(std::shared_ptr<kv_batch> writes, detail::submitter to = {})
        : batch_(std::move(writes)), submitter_(to)
    {
    }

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

    /** These start the commit. Until done begins, other calls fail with KV_EBUSY. The commit goes
     *  on if the batch is destroyed. After an error the batch still has its writes. */
    uint64_t submit_commit(callback done, const kv_op &op = default_op)
    {
        return detail::ticket_of(try_submit_commit(std::move(done), op));
    }
    [[nodiscard]] result try_submit_commit(callback done, const kv_op &op = default_op)
    {
        kv_request request = detail::request_of(KV_REQUEST_BATCH);

        request.batch = open();
        return submitter_.submit(request, detail::sized_op(op), std::move(done));
    }

    /** Releases this handle. The last one drops the writes that are not committed. */
    void close() noexcept { batch_.reset(); }
    [[nodiscard]] kv_batch *handle() const noexcept { return batch_.get(); }

private:
    [[nodiscard]] kv_batch *open() const { return detail::require(handle(), "batch"); }

    std::shared_ptr<kv_batch> batch_;
    detail::submitter submitter_;
};

/** A serializable transaction, as seen in one keyspace. After a commit or a rollback it is empty
 *  and can be used again. keyspace::transact() repeats one after a conflict. */
class transaction : public key_access
{
public:
    /** Returns a handle of the same transaction that reads and writes another keyspace. */
    [[nodiscard]] inline transaction in(const keyspace &space) const;

    /** Throws KV_ECONFLICT if something that the transaction has read has changed. After any
     *  failure, another commit throws KV_EINVAL until the transaction has read or written again. */
    void commit(const kv_op &op = default_op) { try_commit(op).throw_if_failed(); }
    [[nodiscard]] result try_commit(const kv_op &op = default_op)
    {
        return detail::result_of(
            [&](kv_result *r) { return kv_txn_commit(open(), detail::sized_op(op), r); });
    }

    /** These start the commit, which goes on if the transaction is destroyed. They fail with
     *  KV_EBUSY until the callbacks of its other requests have begun. */
    uint64_t submit_commit(callback done, const kv_op &op = default_op)
    {
        return detail::ticket_of(try_submit_commit(std::move(done), op));
    }
    [[nodiscard]] result try_submit_commit(callback done, const kv_op &op = default_op)
    {
        (void)open();
        return submit(detail::request_of(KV_REQUEST_COMMIT), op, std::move(done));
    }

    /** Drops the reads and writes of all handles, unless their commit was submitted. */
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
