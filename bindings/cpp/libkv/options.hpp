/*
 * The options of a store, and the open store that owns their callables.
 */
#ifndef KV_OPTIONS_HPP
#define KV_OPTIONS_HPP

#include "request.hpp"

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <forward_list>
#include <functional>

namespace libkv
{

/** A kv_log_fn. It may run on several threads at once, and must not call libkv. Its exceptions are
 *  dropped, because no call waits for a log line. */
using log_function = std::function<void(int level, std::string_view message)>;

/** A kv_merge_fn. It returns the merged value, which must depend on its arguments alone. It may run
 *  on several threads at once, and must not call libkv. If it throws, the exception is dropped, and
 *  the read or the event has the siblings, as without this function. */
using merge_function =
    std::function<std::string(std::string_view key, const std::vector<std::string_view> &siblings)>;

/** A kv_tls. Each item is a file or, if its path is empty, PEM text. */
struct tls_options {
    std::filesystem::path ca_file{}, certificate_file{}, key_file{};
    std::string ca{}, certificate{}, key{};
};

/** The fields of kv_options, which kv_options(3) documents. An empty string or path sets nothing.
 *  The store copies all of it, except the allocator. */
struct store_options {
    /* The first field is no number, so that {sizeof(kv_options), …} can only be a kv_options. */
    std::optional<kv_policy> policy{};
    uint32_t flags = 0;
    size_t memory = 0;
    uint8_t durability = KV_DEFAULT;
    uint8_t workers = 0;
    uint8_t layout = KV_LAYOUT_DEFAULT;
    uint8_t mode = KV_THREADED;
    uint8_t start = KV_JOIN;
    int compression = 0;
    const kv_allocator *allocator = nullptr;
    log_function log{};
    merge_function merge{};
    uint64_t disk = 0;
    uint64_t write_rate = 0;
    std::string listen{};
    std::string advertise{};
    std::vector<std::string> seeds{};
    std::string zone{};
    uint16_t weight = 0;
    std::shared_ptr<const kv_transport> transport{}; /* kept until the store is closed */
    std::optional<tls_options> tls{};
    std::string cluster_key{};
    uint32_t timeout_ms = 0;
    uint64_t log_limit = 0;
    uint64_t transfer_rate = 0;
    std::filesystem::path cluster_key_file{};
    std::filesystem::path checkpoint_dir{};
    /* An empty key is KV_EINVAL, so that an empty key file does not give a plain store. The store
       keeps no copy of these keys, and does not wipe these strings. */
    std::optional<std::string> store_key{}, old_store_key{};
    /* The store creates a missing store_key_file for a new store. An empty path is KV_EINVAL. */
    std::optional<std::filesystem::path> store_key_file{}, old_store_key_file{};
    std::string client_listen{};
};

/** A kv_loop, which connects stores within one process. Its transports keep it alive. */
class local_network
{
public:
    local_network()
    {
        kv_loop *loop = nullptr;

        check(kv_loop_new(nullptr, &loop));
        loop_.reset(loop, kv_loop_free);
    }

    /** Returns an endpoint for store_options::transport of one store at a time. */
    [[nodiscard]] std::shared_ptr<const kv_transport> new_transport()
    {
        struct endpoint {
            std::shared_ptr<kv_loop> loop;
            kv_transport transport = KV_TRANSPORT_INIT;
        };
        const auto e = std::make_shared<endpoint>();

        e->loop = loop_;
        check(kv_loop_transport(detail::require(handle(), "network"), &e->transport));
        return {e, &e->transport};
    }

    [[nodiscard]] kv_loop *handle() const noexcept { return loop_.get(); }

private:
    std::shared_ptr<kv_loop> loop_;
};

namespace detail
{

/** The objects of the host that the library uses until the store is closed. */
struct host_objects {
    log_function log{};
    merge_function merge{};
    std::shared_ptr<const kv_transport> transport{};
    callback_state callbacks{};
};

inline void call_log(void *user, int level, const char *message) noexcept
{
    try {
        static_cast<host_objects *>(user)->log(level, message);
    } catch (...) {
        return;
    }
}

inline int call_merge(void *user, kv_slice key, const kv_value *siblings, uint32_t count, void *out,
                      size_t capacity, size_t *len) noexcept
{
    try {
        std::vector<std::string_view> values(count);

        for (uint32_t i = 0; i < count; i++)
            values[i] = view(siblings[i].data, siblings[i].len);
        const std::string merged =
            static_cast<host_objects *>(user)->merge(view(key.data, key.len), values);

        *len = merged.size();
        if (merged.size() > capacity)
            return KV_ETOOBIG;
        std::copy(merged.begin(), merged.end(), static_cast<char *>(out));
        return KV_OK;
    } catch (...) {
        return KV_ECANCELED;
    }
}

inline const char *c_str_or_null(const std::string &text, const char *name)
{
    return text.empty() ? nullptr : c_str(text, name);
}

inline kv_slice slice_or_null(const std::string &bytes) noexcept
{
    return bytes.empty() ? kv_slice{nullptr, 0} : slice(bytes);
}

/** Owns the paths to which the structs of kv.h point. */
class path_texts
{
public:
    /** Returns a C string that lives as long as this object, or nullptr for an empty path. */
    const char *add(const std::filesystem::path &path, const char *name)
    {
        return c_str_or_null(texts_.emplace_front(path_text(path)), name);
    }

    /** Returns nullptr only if there is no path. An empty one stays, and the library refuses it. */
    const char *add(const std::optional<std::filesystem::path> &path, const char *name)
    {
        return !path ? nullptr : path->empty() ? "" : add(*path, name);
    }

private:
    std::forward_list<std::string> texts_;
};

inline kv_tls struct_of(const tls_options &from, path_texts &paths)
{
    kv_tls to = KV_TLS_INIT;

    to.ca_file = paths.add(from.ca_file, "tls.ca_file");
    to.certificate_file = paths.add(from.certificate_file, "tls.certificate_file");
    to.key_file = paths.add(from.key_file, "tls.key_file");
    to.ca = slice_or_null(from.ca);
    to.certificate = slice_or_null(from.certificate);
    to.key = slice_or_null(from.key);
    return to;
}

/** Converts all fields except seeds, tls and user, which need memory of their own. */
inline kv_options struct_of(const store_options &from, path_texts &paths)
{
    kv_options to = KV_OPTIONS_INIT;

    to.flags = from.flags;
    to.memory = from.memory;
    to.durability = from.durability;
    to.workers = from.workers;
    to.layout = from.layout;
    to.mode = from.mode;
    to.start = from.start;
    to.compression = from.compression;
    to.policy = from.policy ? &*from.policy : nullptr;
    to.allocator = from.allocator;
    to.log = from.log ? call_log : nullptr;
    to.merge = from.merge ? call_merge : nullptr;
    to.disk = from.disk;
    to.write_rate = from.write_rate;
    to.listen = c_str_or_null(from.listen, "listen");
    to.advertise = c_str_or_null(from.advertise, "advertise");
    to.zone = c_str_or_null(from.zone, "zone");
    to.weight = from.weight;
    to.transport = from.transport.get();
    to.cluster_key = slice_or_null(from.cluster_key);
    to.timeout_ms = from.timeout_ms;
    to.log_limit = from.log_limit;
    to.transfer_rate = from.transfer_rate;
    to.cluster_key_file = paths.add(from.cluster_key_file, "cluster_key_file");
    to.checkpoint_dir = paths.add(from.checkpoint_dir, "checkpoint_dir");
    if (from.store_key)
        to.store_key = {from.store_key->data(), from.store_key->size()};
    if (from.old_store_key)
        to.old_store_key = {from.old_store_key->data(), from.old_store_key->size()};
    to.store_key_file = paths.add(from.store_key_file, "store_key_file");
    to.old_store_key_file = paths.add(from.old_store_key_file, "old_store_key_file");
    to.client_listen = c_str_or_null(from.client_listen, "client_listen");
    return to;
}

/** Owns a store of kv.h. All handles of the store share it. */
class open_store : public std::enable_shared_from_this<open_store>
{
public:
    open_store(const char *path, const kv_options &options) : host_(new host_objects{})
    {
        open(path, options);
    }

    open_store(const char *path, const store_options &options)
        : host_(new host_objects{options.log, options.merge, options.transport})
    {
        path_texts paths;
        const kv_tls tls = options.tls ? struct_of(*options.tls, paths) : kv_tls{};
        kv_options all = struct_of(options, paths);
        std::vector<const char *> seeds(options.seeds.size());

        for (size_t i = 0; i < seeds.size(); i++)
            seeds[i] = c_str(options.seeds[i], "a seed");
        all.seeds = seeds.empty() ? nullptr : seeds.data();
        all.seed_count = seeds.size();
        all.tls = options.tls ? &tls : nullptr;
        all.user = host_.get();
        open(path, all);
    }

    open_store(const open_store &) = delete;
    open_store &operator=(const open_store &) = delete;

    /** If the store stays open, its threads still use the host's objects, so these stay, too. */
    ~open_store()
    {
        close();
        if (db_)
            static_cast<void>(host_.release()); /* NOLINT(bugprone-unused-return-value) */
    }

    /** Returns the code of kv_close(). handle() then tells whether the store is still open. */
    int close() noexcept
    {
        host_->callbacks.closing++;
        const int code = kv_close(db_);

        host_->callbacks.closing--;
        if (code != KV_EBUSY && code != KV_EDEADLK && code != KV_EFORK)
            db_ = nullptr;
        return code;
    }

    [[nodiscard]] kv *handle() const noexcept { return db_; }
    [[nodiscard]] callback_state &callbacks() const noexcept { return host_->callbacks; }

private:
    void open(const char *path, const kv_options &options)
    {
        kv *db = nullptr;

        check(kv_open(path, &options, &db));
        host_->callbacks.in_step =
            options.mode == KV_STEPPED || (options.flags & KV_CALLBACKS_IN_STEP) != 0;
        db_ = db;
    }

    std::unique_ptr<host_objects> host_;
    std::atomic<kv *> db_{nullptr};
};

/** A handle of a store or of one of its keyspaces. A callback can copy it while the store is being
 *  closed, so owning it does not prove that the store is open. */
struct store_handle {
    std::shared_ptr<kv> db{};
    open_store *store = nullptr; /* db keeps it alive; none if the program has opened db itself */

    /** Returns nullptr if the store is closed, or this handle is released. */
    [[nodiscard]] kv *get() const noexcept
    {
        return db && (!store || store->handle()) ? db.get() : nullptr;
    }

    /** The state outlives every callback of the store. */
    [[nodiscard]] callback_state *callbacks() const noexcept
    {
        return db && store ? &store->callbacks() : nullptr;
    }
};

} // namespace detail

} // namespace libkv

#endif
