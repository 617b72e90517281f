/*
 * The adapter for libkv through its C++ binding, with the calls that a program would use first: a
 * get returns a string, and each scan has a new cursor. It has only what the group `basic` needs,
 * and reports a failure by an exception that ends the process.
 */
#include <kv.hpp>

extern "C" {
#include "engines/interface.h"
extern const engine_ops engine_kv_cpp;
}

namespace
{

struct session {
    libkv::store &db;
    std::optional<std::string> value;
    std::optional<libkv::cursor> cursor;
};

session &as_session(void *of)
{
    return *static_cast<session *>(of);
}
std::string_view view(kv_slice s)
{
    return {static_cast<const char *>(s.data), s.len};
}
kv_slice slice(std::string_view s)
{
    return {s.data(), s.size()};
}

} // namespace

const engine_ops engine_kv_cpp = {
    .name = "libkv",
    .open = [](const char *path, const engine_settings *s, bool) -> void * {
        libkv::store_options options;
        options.memory = s->memory;
        options.durability = s->sync ? KV_DISK : KV_OS;
        return new libkv::store(std::filesystem::path(path), options);
    },
    .close = [](void *store) -> int {
        std::unique_ptr<libkv::store>(static_cast<libkv::store *>(store))->close();
        return KV_OK;
    },
    .begin = [](void *store) -> void * { return new session{*static_cast<libkv::store *>(store)}; },
    .end = [](void *of) { delete &as_session(of); },
    .put = [](void *of, kv_slice key, kv_slice value) -> int {
        as_session(of).db.put(view(key), view(value));
        return KV_OK;
    },
    .get = [](void *of, kv_slice key, kv_slice *value) -> int {
        session &s = as_session(of);
        if (!(s.value = s.db.get(view(key))))
            return KV_ENOTFOUND;
        *value = slice(*s.value);
        return KV_OK;
    },
    .seek = [](void *of, kv_slice key) -> int {
        session &s = as_session(of);
        s.cursor = s.db.scan({.from = view(key)});
        return KV_OK;
    },
    .next = [](void *of, kv_slice *key, kv_slice *value) -> int {
        const std::optional<libkv::entry> e = as_session(of).cursor->next();
        if (!e)
            return KV_ENOTFOUND;
        *key = slice(e->key);
        *value = slice(e->value);
        return KV_OK;
    },
};
