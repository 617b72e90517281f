/*
 * Dots and version vectors.
 *
 * An actor is a writer of a key: one session of one node, or a part of it (kvi_actor). A dot
 * identifies one write: the actor that issued it, and a counter that increases with each write
 * of this actor. A version vector (kvi_vv) is a set of dots. For each of its actors it contains
 * all dots up to some counter, so it describes which writes have been seen. A version vector
 * *covers* the dots that it contains.
 *
 * 1. Entries are sorted by actor, without duplicates. No counter is 0. There are at most
 *    KVI_VV_ACTORS_MAX.
 * 2. Equal version vectors have equal bytes: the encoding is canonical, and the decoder rejects
 *    everything else.
 * 3. A call that fails leaves the version vector unchanged.
 *
 * The functions do no I/O and take no locks, but may allocate memory.
 */
#ifndef KVI_VCLOCK_VERSION_VECTOR_H
#define KVI_VCLOCK_VERSION_VECTOR_H

#include "system/base/buf.h"

/* Maximum number of actors in a version vector. Far more than the number of nodes that write one
 * key between two tombstone collections. Limits the memory that a peer can make this node
 * allocate. */
#define KVI_VV_ACTORS_MAX 4096u

/** A writer of a key: a node's session id, and a number (`birth`) that this session assigns. The
 *  node takes a new number when it first writes an object in a session. It takes another number if
 *  its earlier actor may have vanished from the object's version vector. So no actor is reused
 *  after a crash, a restored disk or a collected tombstone. */
typedef struct kvi_actor {
    uint64_t session_id, birth;
} kvi_actor;

/** A dot with counter 0 is invalid. */
typedef struct kvi_dot {
    kvi_actor actor;
    uint64_t counter;
} kvi_dot;

typedef struct kvi_vv {
    const kvi_mem *mem; /* borrowed, must outlive this struct */
    kvi_dot *entries;   /* the highest counter of each actor; owned; NULL if cap is 0 */
    uint32_t count, cap;
    bool in_room; /* true if `entries` points into a kvi_object_room, and is not to be freed */
} kvi_vv;

enum kvi_vv_order {
    KVI_VV_EQUAL,
    KVI_VV_BEFORE, /* b covers a, but not the reverse */
    KVI_VV_AFTER,
    KVI_VV_CONCURRENT
};

static inline int kvi_actor_cmp(const kvi_actor *a, const kvi_actor *b)
{
    if (a->session_id != b->session_id)
        return a->session_id < b->session_id ? -1 : 1;
    return (a->birth > b->birth) - (a->birth < b->birth);
}

static inline bool kvi_actor_is_less(const kvi_actor *a, const kvi_actor *b)
{
    return a->session_id != b->session_id ? a->session_id < b->session_id : a->birth < b->birth;
}

static inline bool kvi_actor_eq(const kvi_actor *a, const kvi_actor *b)
{
    return a->session_id == b->session_id && a->birth == b->birth;
}

/** Compares by actor, then by counter. Siblings are stored and returned in this order. */
static inline int kvi_dot_cmp(const kvi_dot *a, const kvi_dot *b)
{
    int c = kvi_actor_cmp(&a->actor, &b->actor);

    return c ? c : (a->counter > b->counter) - (a->counter < b->counter);
}

static inline bool kvi_dot_eq(const kvi_dot *a, const kvi_dot *b)
{
    return kvi_dot_cmp(a, b) == 0;
}

static inline void kvi_vv_init(kvi_vv *c, const kvi_mem *mem)
{
    c->mem = mem;
    c->entries = NULL;
    c->count = c->cap = 0;
    c->in_room = false;
}

static inline void kvi_vv_deinit(kvi_vv *c)
{
    if (!c->in_room && c->cap > 0)
        kvi_mem_free_sized(c->mem, c->entries, c->cap * sizeof *c->entries);
    kvi_vv_init(c, c->mem);
}

static inline void kvi_vv_clear(kvi_vv *c)
{
    c->count = 0;
}

int kvi_vv_grow(kvi_vv *c, size_t count) KVI_NODISCARD;

/** Makes space for a total of count entries. KV_ENOMEM; KV_ETOOBIG: too many actors. */
KVI_NODISCARD static inline int kvi_vv_reserve(kvi_vv *c, size_t count)
{
    return count <= c->cap ? KV_OK : kvi_vv_grow(c, count);
}

/** Copies `from` to c. They may be the same. KV_ENOMEM. */
int kvi_vv_copy(kvi_vv *c, const kvi_vv *from) KVI_NODISCARD;

/** Returns the highest counter seen of actor, or 0 if there is none. */
uint64_t kvi_vv_get(const kvi_vv *c, const kvi_actor *actor);

static inline bool kvi_vv_covers(const kvi_vv *c, const kvi_dot *dot)
{
    return kvi_vv_get(c, &dot->actor) >= dot->counter;
}

/** Extends c to cover dot, whose counter is not 0. KV_ENOMEM; KV_ETOOBIG: too many actors. */
int kvi_vv_add_dot(kvi_vv *c, const kvi_dot *dot) KVI_NODISCARD;

/** Extends c to cover all that `other` covers. They may be the same. KV_ENOMEM, KV_ETOOBIG. */
int kvi_vv_merge(kvi_vv *c, const kvi_vv *other) KVI_NODISCARD;

/** Returns the number of distinct actors in a and b. */
uint32_t kvi_vv_count_both(const kvi_vv *a, const kvi_vv *b);

enum kvi_vv_order kvi_vv_compare(const kvi_vv *a, const kvi_vv *b);

/** Appends the encoding (object_format.h). KV_ENOMEM: out is unchanged. */
int kvi_vv_encode(const kvi_vv *c, kvi_buf *out) KVI_NODISCARD;

size_t kvi_vv_bytes(const kvi_vv *c);

/** Decodes a version vector from the front of *in, and advances *in past it. KV_ECORRUPT: the bytes
 *  are not what kvi_vv_encode() writes. KV_ENOMEM. On failure c and *in are unchanged. */
int kvi_vv_decode(kvi_vv *c, kvi_slice *in) KVI_NODISCARD;

#endif
