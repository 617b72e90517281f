/*
 * libkv for C++17. This header includes all parts in libkv/. The manual pages document each call
 * (start at kv(7)), and the constants of kv.h are used as they are.
 *
 *     libkv::store db("data");
 *     db.put("hello", "world");
 *     std::optional<std::string> value = db.get("hello");
 *     db.close();
 *
 * 1. A failed call throws libkv::error. A missing key is no failure. The calls named try_… return
 *    the code of the library in a libkv::result instead.
 * 2. Objects are shared handles, except a watch. Each keeps its store open, so they may be
 *    destroyed in any order. A call on a closed or moved-from object throws KV_EINVAL.
 * 3. Any number of threads may use a store, a keyspace or a cluster at once. No other thread may
 *    use the same C++ object while it is closed, assigned or destroyed, except that callbacks may
 *    use the last handle of their store. A batch, cursor, transaction or watch is for one thread at
 *    a time.
 * 4. No exception passes through the library. Each type of callable says where its exceptions go.
 * 5. In a child of fork(), calls that read, write or close the parent's store fail with KV_EFORK.
 *    The child may destroy the parent's objects, which does not affect the store.
 * 6. handle() returns the object of kv.h.
 * 7. Programs take the addresses of functions, so a function of a release gets no overload. It gets
 *    a parameter type that takes more, or the new function gets another name.
 */
#ifndef KV_HPP
#define KV_HPP

#include "libkv/store.hpp"

#endif
