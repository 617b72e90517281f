/*
 * The options and the result of one request, and the callback of a submitted one. Options and
 * results own their bytes.
 */
#ifndef KV_REQUEST_HPP
#define KV_REQUEST_HPP

#include "base.hpp"

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <tuple>

namespace libkv
{

/** A parameter that is any std::chrono::duration. Its conversion cannot overflow. */
using duration_arg = std::chrono::duration<double, std::milli>;

/** The state of a store at one moment, for scan() and request_options::at(). */
using snapshot = std::shared_ptr<kv_snap>;

/**
 * A kv_op that owns its context and its snapshot. Each method returns a changed copy:
 *
 *     db.put("lock", "me", libkv::request_options().if_absent().ttl(10s));
 *
 * A plain kv_op that is copied from it borrows these two, as a string_view does from a string.
 */
class request_options : public kv_op
{
public:
    request_options() noexcept : kv_op(default_op) {}
    /* A move copies, because it would leave the fields with pointers to the new owner's objects. */
    request_options(const request_options &) = default;
    request_options &operator=(const request_options &) = default;

    [[nodiscard]] request_options if_absent() const { return set(&kv_op::condition, KV_IF_ABSENT); }
    [[nodiscard]] request_options if_present() const
    {
        return set(&kv_op::condition, KV_IF_PRESENT);
    }
    /** Makes try_put(), try_erase() and try_add() return the value and context after a conflict. */
    [[nodiscard]] request_options return_current() const { return flag(KV_RETURN_CURRENT); }
    /** Makes a write fail with KV_EINVAL unless it has a context(). */
    [[nodiscard]] request_options require_context() const { return flag(KV_REQUIRE_CONTEXT); }
    /** Makes try_get() fail with KV_EBUSY instead of waiting. An event loop then submits it. */
    [[nodiscard]] request_options no_wait() const { return flag(KV_NO_WAIT); }
    [[nodiscard]] request_options overwrite() const { return flag(KV_OVERWRITE); }
    [[nodiscard]] request_options primaries_only() const { return flag(KV_PRIMARIES_ONLY); }
    /** Takes KV_OS or KV_DISK. */
    [[nodiscard]] request_options durability(uint8_t level) const
    {
        return set(&kv_op::durability, level);
    }
    /** These take a number of replicas, KV_QUORUM or KV_ALL. */
    [[nodiscard]] request_options r(uint8_t replicas) const { return set(&kv_op::r, replicas); }
    [[nodiscard]] request_options w(uint8_t replicas) const { return set(&kv_op::w, replicas); }

    [[nodiscard]] request_options timeout(duration_arg limit) const
    {
        return set(&kv_op::timeout_ms, milliseconds_of(limit, UINT32_MAX, "timeout"));
    }
    [[nodiscard]] request_options ttl(duration_arg life) const
    {
        return set(&kv_op::ttl_ms, milliseconds_of(life, KV_TTL_MAX, "time to live"));
    }
    /** Overrides the keyspace's default time to live. */
    [[nodiscard]] request_options no_expiry() const { return set(&kv_op::ttl_ms, KV_TTL_NONE); }

    /** Takes the context of an earlier call on the same key. Refuses an empty one, such as that of
     *  a read in a transaction, with which kv.h would write without a condition. */
    [[nodiscard]] request_options context(std::string_view earlier) const
    {
        if (earlier.empty())
            throw error(KV_EINVAL, "cannot set the context: it is empty; take that of a read or a "
                                   "write outside a transaction");
        request_options changed = *this;

        changed.context_ = std::make_shared<const std::string>(earlier);
        changed.kv_op::context = slice(*changed.context_);
        return changed;
    }

    /** Makes a blocking get read from a snapshot. */
    [[nodiscard]] request_options at(libkv::snapshot moment) const
    {
        request_options changed = set(&kv_op::snapshot, moment.get());

        if (!context_)
            changed.kv_op::context = {moment.get(), 0}; /* see owns_snapshot() */
        changed.snapshot_ = std::move(moment);
        return changed;
    }

private:
    template <class Field, class Value> request_options set(Field kv_op::*field, Value value) const
    {
        request_options changed = *this;

        changed.*field = static_cast<Field>(value);
        return changed;
    }

    [[nodiscard]] request_options flag(uint32_t bit) const
    {
        return set(&kv_op::flags, flags | bit);
    }

    /** Refuses 0, which kv.h would take for the default. */
    static uint64_t milliseconds_of(duration_arg time, uint64_t max, const char *name)
    {
        if (time.count() >= 1 && time.count() <= static_cast<double>(max))
            return static_cast<uint64_t>(
                std::chrono::ceil<std::chrono::milliseconds>(time).count());
        throw error(KV_EINVAL, std::string("cannot set the ") + name + ": it must be 1 to " +
                                   std::to_string(max) + " ms");
    }

    std::shared_ptr<const std::string> context_;
    libkv::snapshot snapshot_;
};

/** A copy of a kv_result, with the code of its call. */
struct result {
    std::vector<std::string> values{}; /* none, one, or siblings */
    std::string context{};
    int code = KV_OK;
    std::string reason{};              /* the text of an error; empty with KV_OK */
    std::vector<int64_t> expires_ms{}; /* of each value: milliseconds since 1970 UTC; 0: never */
    int64_t sum = 0;                   /* additions: the number after this one */
    uint8_t durability = 0, acks = 0, primaries = 0, fallbacks = 0; /* writes */
    uint8_t event = 0;                                              /* watches: KV_EVENT_… */
    std::string key{};                                              /* watches */
    uint64_t ticket = 0;                                            /* try_submit_…() */

    [[nodiscard]] bool ok() const noexcept { return code == KV_OK; }
    /** A missing key is no failure, although it is not ok(). */
    void throw_if_failed() const
    {
        if (!ok() && code != KV_ENOTFOUND)
            throw error(code, reason);
    }

    /** A structured binding has the values and the context. */
    template <size_t I> auto &get() noexcept { return std::get<I>(std::tie(values, context)); }
    template <size_t I> auto &get() const noexcept
    {
        return std::get<I>(std::tie(values, context));
    }
};

/**
 * Receives the code and the result of a submitted request, as a kv_done_fn does. It must not
 * destroy the last handle of its store, also not as a captured copy. The store's own thread cannot
 * close it, so it would stay open. A cursor, batch or transaction is such a handle, too.
 *
 * The store keeps the first exception of a callback, and the next step() or close() throws it.
 * There are two other cases:
 *
 * - While the store is being closed, an error with KV_ECANCELED is dropped.
 * - On the thread of a store that is not being closed, an exception calls std::terminate(), as in a
 *   std::thread. Errors with KV_EBUSY and KV_ECANCELED are kept there, too: they are no bugs.
 *
 * A keyspace that is made from a handle of kv.h has no place for an exception. It drops
 * KV_ECANCELED, and any other exception calls std::terminate().
 */
using callback = std::function<void(int code, const result &)>;

namespace detail
{

/** Tells whether op is from request_options::at(), which marks it by the address of its empty
 *  context. A submitted get refuses that: the snapshot could be freed with op before it is read,
 *  and the request cannot own it, because a snapshot keeps the store open. */
inline bool owns_snapshot(const kv_op &op) noexcept
{
    return op.snapshot && op.context.data == op.snapshot;
}

/** Copies the result of this thread's last call. */
inline result copy(int code, const kv_result &from)
{
    result to;

    to.code = code;
    if (code != KV_OK)
        to.reason = code == KV_ENOTFOUND ? kv_strerror(code) : kv_error_detail();
    for (uint32_t i = 0; i < from.count; i++) {
        to.values.emplace_back(view(from.values[i].data, from.values[i].len));
        to.expires_ms.push_back(from.values[i].expires_ms);
    }
    to.context = view(from.context.data, from.context.len);
    to.sum = from.sum;
    to.durability = from.durability;
    to.acks = from.acks;
    to.primaries = from.primaries;
    to.fallbacks = from.fallbacks;
    to.event = from.event;
    to.key = view(from.key.data, from.key.len);
    return to;
}

inline constexpr kv_result empty_result = KV_RESULT_INIT;

/** A kv_result that is freed with its scope, so that no borrowed value keeps a store open. */
struct scoped_result : kv_result {
    scoped_result() noexcept : kv_result(empty_result) {}
    scoped_result(const scoped_result &) = delete;
    scoped_result &operator=(const scoped_result &) = delete;
    ~scoped_result() { kv_result_free(this); }
};

/** Makes a call that fills a kv_result, and returns the copy. */
template <class Call> result result_of(Call call)
{
    scoped_result r;
    const int code = call(&r);

    return copy(code, r);
}

/** What the callbacks of one store share. They run one at a time, and `thrown` is read only on the
 *  thread that has just run them, or after the store is closed. So it needs no lock. */
struct callback_state {
    bool in_step = false;        /* no callback runs on the store's thread */
    std::atomic<int> closing{0}; /* calls of kv_close() in progress; a callback may make another */
    std::exception_ptr thrown{};

    void rethrow()
    {
        if (thrown)
            std::rethrow_exception(std::exchange(thrown, nullptr));
    }
};

/** Deals with the exception that is being handled. code is that of an error, or else KV_OK. */
inline void callback_failed(callback_state *state, int code) noexcept
{
    if (code == KV_ECANCELED && (!state || state->closing > 0))
        return;
    if (!state ||
        !(state->in_step || state->closing > 0 || code == KV_EBUSY || code == KV_ECANCELED))
        std::terminate();
    if (!state->thrown)
        state->thrown = std::current_exception();
}

/** Copies the result for a callback. cursor.hpp specializes it for pages. */
template <class Result> Result copy_as(int code, const kv_result &from)
{
    return copy(code, from);
}

template <class Result>
void call_back(callback_state *state, const std::function<void(int, const Result &)> &done,
               int code, const kv_result &r) noexcept
{
    try {
        if (done)
            done(code, copy_as<Result>(code, r));
    } catch (const error &e) {
        callback_failed(state, e.code());
    } catch (...) {
        callback_failed(state, KV_OK);
    }
}

inline kv_request request_of(uint8_t call, std::string_view key = {}) noexcept
{
    kv_request request = KV_REQUEST_INIT;

    request.call = call;
    request.key = slice(key);
    return request;
}

/** A request in progress. It owns no handle, so it does not keep the store open. */
template <class Callback> struct submitted {
    Callback done;
    callback_state *state;

    static void ended(void *user, uint64_t /*ticket*/, int code, const kv_result *r) noexcept
    {
        const std::unique_ptr<submitted> request(static_cast<submitted *>(user));

        call_back(request->state, request->done, code, *r);
    }
};

/** Submits the requests of an object. It borrows the store, which that object keeps open. */
struct submitter {
    kv *db = nullptr;
    callback_state *state = nullptr;

    template <class Callback>
    result submit(kv_request request, const kv_op *op, Callback done) const
    {
        using pending = submitted<Callback>;

        if (!db)
            throw error(KV_EINVAL, "cannot submit the request: the object was made from a handle "
                                   "of kv.h; make it by new_batch() or scan()");
        auto owned = std::make_unique<pending>(pending{std::move(done), state});
        result started;

        request.op = op;
        started.code = kv_submit(db, &request, pending::ended, owned.get(), &started.ticket);
        if (started.ok())
            static_cast<void>(owned.release()); /* NOLINT(bugprone-unused-return-value): ended() */
        else
            started.reason = kv_error_detail();
        return started;
    }
};

inline uint64_t ticket_of(const result &started)
{
    started.throw_if_failed();
    return started.ticket;
}

} // namespace detail

} // namespace libkv

template <> struct std::tuple_size<libkv::result> : std::integral_constant<size_t, 2> {
};
template <size_t I>
struct std::tuple_element<I, libkv::result>
    : std::tuple_element<I, std::tuple<std::vector<std::string>, std::string>> {
};

#endif
