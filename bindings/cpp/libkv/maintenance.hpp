/*
 * Compactions, dumps and loads, which call the host while they run, and the removal of a store.
 * Each call takes a handle of its own, because the host's code may destroy the caller's.
 */
#ifndef KV_MAINTENANCE_HPP
#define KV_MAINTENANCE_HPP

#include "base.hpp"

#include <functional>
#include <istream>
#include <ostream>

namespace libkv
{

/** Receives the progress of a compaction. If it returns false, the compaction throws KV_ECANCELED.
 *  An exception also cancels the compaction, and is passed on. */
using progress = std::function<bool(const kv_compact_report &)>;

/** Receives a key that load_missing() has kept, and that has another value in the dump. space is
 *  empty for the default keyspace. An exception ends the load, and is passed on. */
using differs = std::function<void(std::string_view space, std::string_view key)>;

/** Removes the files of a store that is not open. */
inline void remove_store(const text_arg &path)
{
    check(kv_remove(path.c_str("the path")));
}

/** Returns the policy of a dump's default keyspace. head has its first KV_DUMP_HEAD bytes. */
inline kv_policy dump_policy(std::string_view head)
{
    kv_policy policy = KV_POLICY_INIT;

    check(kv_dump_policy(head.data(), head.size(), &policy));
    return policy;
}

namespace detail
{

/** Keeps an exception of the application's callback or stream until the C call has returned. */
template <class Target> struct host_code {
    Target &target;
    std::exception_ptr thrown{};

    /** user is a host_code. Returns `failure` if call(target) returns false or throws. */
    template <class Call> static int run(void *user, int failure, Call call) noexcept
    {
        auto *self = static_cast<host_code *>(user);

        try {
            return call(self->target) ? KV_OK : failure;
        } catch (...) {
            self->thrown = std::current_exception();
            return failure;
        }
    }

    void rethrow() const
    {
        if (thrown)
            std::rethrow_exception(thrown);
    }
};

inline kv_compact_report compact(const std::shared_ptr<kv> &handle, const kv_range *keys,
                                 const progress &follow)
{
    const std::shared_ptr<kv> db(handle, require(handle.get(), "handle"));
    kv_compact_fn *report_to = [](void *user, const kv_compact_report *so_far) noexcept {
        return host_code<const progress>::run(user, KV_ECANCELED,
                                              [&](const progress &to) { return to(*so_far); });
    };
    host_code<const progress> host{follow};
    kv_compact_report report = KV_COMPACT_REPORT_INIT;
    const int code = kv_compact(db.get(), keys, follow ? report_to : nullptr, &host, &report);

    host.rethrow();
    return checked_report(code, report);
}

inline kv_dump_report dump(const std::shared_ptr<kv> &handle, std::ostream &out)
{
    const std::shared_ptr<kv> db(handle, require(handle.get(), "handle"));
    kv_write_fn *write = [](void *user, const void *data, size_t len) noexcept {
        return host_code<std::ostream>::run(user, KV_EIO, [&](std::ostream &to) {
            to.write(static_cast<const char *>(data), static_cast<std::streamsize>(len));
            return !to.fail();
        });
    };
    host_code<std::ostream> host{out};
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    const int code = kv_dump(db.get(), write, &host, &report);

    host.rethrow();
    if (code == KV_OK)
        out.flush();
    if (out.fail())
        throw report_error(error(KV_EIO, "cannot write the dump: the stream has failed"), report);
    return checked_report(code, report);
}

/** The end of a stream is no failure here. The library reports it as a truncated dump. */
inline bool has_failed(const std::istream &in)
{
    return in.bad() || (in.fail() && !in.eof());
}

struct load_source {
    std::istream &in;
    const differs *tell;
};

/** tell is null for kv_load(), and may be empty for kv_load_missing(). */
inline kv_dump_report load(const std::shared_ptr<kv> &handle, std::istream &in, const differs *tell)
{
    const std::shared_ptr<kv> db(handle, require(handle.get(), "handle"));
    kv_read_fn *read = [](void *user, void *out, size_t capacity, size_t *len) noexcept {
        return host_code<load_source>::run(user, KV_EIO, [&](load_source &from) {
            from.in.read(static_cast<char *>(out), static_cast<std::streamsize>(capacity));
            *len = static_cast<size_t>(from.in.gcount());
            return !has_failed(from.in);
        });
    };
    kv_differs_fn *told = [](void *user, const char *space, const void *key, size_t len) noexcept {
        return host_code<load_source>::run(user, KV_ECANCELED, [&](load_source &from) {
            (*from.tell)(space, std::string_view(static_cast<const char *>(key), len));
            return true;
        });
    };
    load_source source{in, tell};
    host_code<load_source> host{source};
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    const int code = tell ? kv_load_missing(db.get(), read, *tell ? told : nullptr, &host, &report)
                          : kv_load(db.get(), read, &host, &report);

    host.rethrow();
    if (has_failed(in))
        throw report_error(error(KV_EIO, "cannot read the dump: the stream has failed"), report);
    return checked_report(code, report);
}

} // namespace detail

} // namespace libkv

#endif
