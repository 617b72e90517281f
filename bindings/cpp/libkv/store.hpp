/*
 * A store: its default keyspace, and the calls that concern all keyspaces.
 */
#ifndef KV_STORE_HPP
#define KV_STORE_HPP

#include "keyspace.hpp"
#include "statistics.hpp"

namespace libkv
{

/** A named keyspace. space() takes its policy. */
struct space_info {
    std::string name;
    kv_policy policy;
};

/** A parameter that is a policy, a pointer to one, or nullptr. */
struct policy_arg {
    policy_arg(const kv_policy *policy = nullptr) noexcept : pointer(policy) {}
    policy_arg(const kv_policy &policy) noexcept : pointer(&policy) {}
    const kv_policy *pointer;
};

namespace detail
{

template <class Path>
using if_other_path = std::enable_if_t<std::is_convertible_v<const Path &, text_arg> &&
                                           !std::is_convertible_v<const Path &, const char *> &&
                                           !std::is_same_v<Path, std::string>,
                                       int>;

} // namespace detail

/** A store, which is also its default keyspace. close() reports an error of the last sync. Without
 *  that call, the store is closed with its last object, and such an error is lost. */
class store : public keyspace
{
public:
    /**
     * Opens or creates a store. With the path nullptr, the store is in memory. The path may be any
     * text_arg, and the options store_options or kv_options.
     *
     * The first two types of path have constructors of their own, because a template cannot take a
     * list in braces. For options in braces that fit both types, overload resolution prefers
     * store_options: those constructors are no templates, or more specialized ones.
     */
    explicit store(const char *path, const store_options &options = {})
        : keyspace(open(path, options))
    {
    }
    explicit store(const std::string &path, const store_options &options = {})
        : keyspace(open(path, options))
    {
    }
    template <class Path, detail::if_other_path<Path> = 0>
    explicit store(const Path &path, const store_options &options = {})
        : keyspace(open(path, options))
    {
    }
    template <class = void>
    explicit store(const char *path, const kv_options &options) : keyspace(open(path, options))
    {
    }
    template <class = void>
    explicit store(const std::string &path, const kv_options &options)
        : keyspace(open(path, options))
    {
    }
    template <class Path, class Options = kv_options, detail::if_other_path<Path> = 0,
              std::enable_if_t<std::is_convertible_v<const Options &, const kv_options &>, int> = 0>
    explicit store(const Path &path, const Options &options)
        : keyspace(open<kv_options>(path, options))
    {
    }

    /** Opens a named keyspace, and creates it if it does not exist. */
    [[nodiscard]] keyspace space(const text_arg &name, policy_arg policy = nullptr)
    {
        kv *named = nullptr;

        check(kv_space(use(), text_arg(name).c_str("the name of the keyspace"),
                       policy_arg(policy).pointer, &named));
        return {detail::adopt(named, shared(), kv_close), db_.store};
    }

    /** Lists the named keyspaces in the order of their names. */
    [[nodiscard]] std::vector<space_info> spaces() const
    {
        const auto fill = [&](kv_space_info *s, size_t *n) { return kv_spaces(use(), s, n); };
        std::vector<space_info> all;

        for (const kv_space_info &s : detail::list<kv_space_info>(KV_SPACE_INFO_INIT, fill)) {
            kv_policy policy = KV_POLICY_INIT;

            policy.ttl_ms = s.ttl_ms;
            policy.n = s.n;
            policy.r = s.r;
            policy.w = s.w;
            policy.mode = s.mode;
            policy.conflict = s.conflict;
            all.push_back({s.name, policy});
        }
        return all;
    }

    /** Drops a named keyspace. In an ordered store, only its watches may be left. */
    void drop_space(const text_arg &name)
    {
        check(kv_space_drop(use(), text_arg(name).c_str("the name of the keyspace")));
    }

    [[nodiscard]] snapshot take_snapshot() const
    {
        kv_snap *snap = nullptr;

        check(kv_snapshot(use(), &snap));
        return detail::adopt(snap, shared(), kv_snapshot_free);
    }

    void sync() { check(kv_sync(use())); }
    void flush() { check(kv_flush(use())); }
    void checkpoint(const text_arg &dir)
    {
        check(kv_checkpoint(use(), text_arg(dir).c_str("the path")));
    }

    /** Frees the space of deleted, replaced and expired values of all keyspaces now. */
    kv_compact_report compact(const progress &follow = nullptr)
    {
        return detail::compact(held(), nullptr, follow);
    }

    /** Checks all tables. Damage throws report_error<kv_verify_report> with KV_ECORRUPT. */
    kv_verify_report verify()
    {
        kv_verify_report report = KV_VERIFY_REPORT_INIT;

        return detail::checked_report(kv_verify(use(), &report), report);
    }

    /** These export and import all keyspaces. A failure throws report_error<kv_dump_report>, with
     *  KV_EIO if the stream has failed. An exception of the stream is passed on. dump() flushes its
     *  stream, and load() reads nothing after the dump. */
    kv_dump_report dump(std::ostream &out) const { return detail::dump(held(), out); }
    kv_dump_report load(std::istream &in) { return detail::load(held(), in, nullptr); }
    /** Like load(), but keeps the keys that exist. */
    kv_dump_report load_missing(std::istream &in, const differs &tell = {})
    {
        return detail::load(held(), in, &tell);
    }

    [[nodiscard]] kv_statistics stats() const
    {
        kv_statistics all = KV_STATISTICS_INIT;

        check(kv_stats(use(), &all));
        return all;
    }

    [[nodiscard]] libkv::cluster cluster() const { return libkv::cluster(root()); }

    /** Runs the event loop, as kv_step() does. Throws the first exception of its callbacks, after
     *  the others have run. */
    void step(uint64_t budget_ns = 0)
    {
        const detail::store_handle db = root(); /* a callback may destroy this handle */

        check(kv_step(db.get(), budget_ns));
        if (detail::callback_state *state = db.callbacks())
            state->rethrow();
    }

    /** Returns the descriptor that is readable when step() has work, or -1. */
    [[nodiscard]] int pollfd() const { return kv_pollfd(use()); }

    /** Returns the time until step() is due, if there is a timer. */
    [[nodiscard]] std::optional<std::chrono::nanoseconds> next_deadline() const
    {
        const std::chrono::nanoseconds left(kv_next_deadline(use()));

        return left.count() < 0 ? std::nullopt : std::optional(left);
    }
};

} // namespace libkv

#endif
