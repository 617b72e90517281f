/*
 * The stored object of a key: a version vector of the writes that have been seen, and the siblings,
 * which are the concurrent versions. This is a dotted version vector set (Preguiça, Baquero,
 * Almeida, Fonte, Gonçalves, "Dotted version vectors: logical clocks for optimistic replication",
 * 2012; as sets: Almeida et al., "Scalable and accurate causality tracking for eventually
 * consistent stores", 2014).
 *
 * 1. Siblings are sorted by dot, without duplicates, and `seen` covers all of them. A covered dot
 *    without a sibling belongs to a version that was replaced. Merging never drops a sibling that
 *    no other version has replaced.
 * 2. A last-write-wins object has an empty `seen` and at most one sibling, whose dot is (actor,
 *    stamp). The greatest (stamp, actor) wins. Its actor is (session id, 0), or has a birth number
 *    if the same session may have issued the stamp before (hlc.h).
 * 3. An object without siblings and with an empty `seen` is empty, which is equivalent to no
 *    object. `lww` is undefined in an empty object: the first put sets it, and a merge copies it.
 * 4. Equal objects have equal bytes (object_format.h).
 * 5. Values are borrowed from the bytes that were decoded, or from the caller of a put. A merge
 *    copies the references. The values must live as long as any object that refers to them is used.
 * 6. A call that fails leaves the object unchanged.
 *
 * The functions do no I/O and take no locks, but may allocate memory.
 */
#ifndef KVI_VCLOCK_OBJECT_H
#define KVI_VCLOCK_OBJECT_H

#include "cluster/vclock/object_format.h"
#include "cluster/vclock/version_vector.h"

/* A client's put is refused if it would create more live siblings than this. Merging
 * replicas may exceed it. */
#define KVI_OBJECT_SIBLINGS_CLIENT_MAX 64u

/* Maximum number of siblings in a decoded object, and in the result of a merge. */
#define KVI_OBJECT_SIBLINGS_MAX 4096u

/* A flag in the field actor.birth of a last-write-wins dot. It marks a tombstone that has replaced
 * an expired value (kvi_object_strip()). Real values of `birth` never use this bit. */
#define KVI_BIRTH_STRIPPED (UINT64_C(1) << 63)

typedef struct kvi_sibling {
    kvi_dot dot;
    uint8_t flags;      /* enum kvi_sibling_flag */
    int64_t expires_ms; /* wall clock; 0: never; not negative */
    /* The wall clock time at the node where the write began; used only for display and for
     * tombstone collection. */
    int64_t written_ms;
    kvi_slice value; /* borrowed; empty for a tombstone */
} kvi_sibling;

typedef struct kvi_object {
    const kvi_mem *mem; /* borrowed, must outlive the object */
    bool lww;
    bool in_room; /* true if `siblings` points into a kvi_object_room, and is not to be freed */
    kvi_vv seen;
    kvi_sibling *siblings; /* owned; NULL if cap is 0 */
    uint32_t count, cap;
} kvi_object;

static inline void kvi_object_init(kvi_object *o, const kvi_mem *mem)
{
    o->mem = mem;
    o->lww = o->in_room = false;
    kvi_vv_init(&o->seen, mem);
    o->siblings = NULL;
    o->count = o->cap = 0;
}

#define KVI_OBJECT_ROOM_ACTORS 4u

/** Inline memory for a typical object, which has a few actors and one sibling. */
typedef struct kvi_object_room {
    kvi_dot entries[KVI_OBJECT_ROOM_ACTORS];
    kvi_sibling sibling;
} kvi_object_room;

/** Initializes an empty object that allocates memory only if it outgrows `room`. Until the deinit,
 *  `room` must not move or be used for another object. */
static inline void kvi_object_init_in(kvi_object *o, const kvi_mem *mem, kvi_object_room *room)
{
    *o = (kvi_object){.mem = mem,
                      .in_room = true,
                      .seen = {mem, room->entries, 0, KVI_OBJECT_ROOM_ACTORS, true},
                      .siblings = &room->sibling,
                      .cap = 1};
}

static inline void kvi_object_deinit(kvi_object *o)
{
    kvi_vv_deinit(&o->seen);
    if (!o->in_room && o->cap > 0)
        kvi_mem_free_sized(o->mem, o->siblings, o->cap * sizeof *o->siblings);
    o->in_room = false;
    o->siblings = NULL;
    o->count = o->cap = 0;
}

void kvi_object_clear(kvi_object *o);

static inline bool kvi_object_empty(const kvi_object *o)
{
    return o->count == 0 && o->seen.count == 0;
}

/* --- bytes ------------------------------------------------------------------------------------ */

/** Decodes an object. encoded must live as long as o refers to its values. KV_ECORRUPT (the error
 *  detail gives the reason), KV_ENOMEM. */
int kvi_object_decode(kvi_object *o, kvi_slice encoded) KVI_NODISCARD;

/** Appends the canonical encoding. KV_ENOMEM: out is unchanged. */
int kvi_object_encode(const kvi_object *o, kvi_buf *out) KVI_NODISCARD;

/** Writes the encoding at p, which has space for it. Returns its end. */
uint8_t *kvi_object_write(const kvi_object *o, uint8_t *p);

size_t kvi_object_bytes(const kvi_object *o);

/** Returns an upper bound of kvi_object_bytes() that is quicker to compute. */
static inline size_t kvi_object_bytes_max(const kvi_object *o)
{
    size_t bytes = 2 + 2 * KVI_VARINT32_MAX + (size_t)o->seen.count * (8 + 2 * KVI_VARINT64_MAX);

    for (uint32_t i = 0; i < o->count; i++)
        bytes += 8 + 1 + 5 * KVI_VARINT64_MAX + o->siblings[i].value.len;
    return bytes;
}

/** Returns the digest of an encoded object. Equal objects have equal digests on every platform. */
uint64_t kvi_object_digest(kvi_slice encoded);

/* --- merging ---------------------------------------------------------------------------------- */

/** The result of a merge. No bit is set if the objects were equal. */
enum kvi_object_merged {
    KVI_MERGE_GAINED = 1u << 0, /* `into` has changed: `from` had something that it lacked */
    KVI_MERGE_AHEAD = 1u << 1   /* `into` differs from `from`: it has something that `from` lacks */
};

/** Merges `from` into `into`, which then contains everything that both knew. Commutative,
 *  associative and idempotent. `into` afterwards also refers to values of `from`. *out gets bits of
 *  enum kvi_object_merged. KV_ECORRUPT: only one of the two objects is last-write-wins, or a dot
 *  has two different contents. KV_ENOMEM, or KV_ETOOBIG if there would be too many actors or
 *  siblings. */
int kvi_object_merge(kvi_object *into, const kvi_object *from, unsigned *out) KVI_NODISCARD;

/** Returns true if `from` supersedes `into`: its version vector covers that of `into`, and all its
 *  siblings are new to `into`. The merge then equals `from`, and reports KVI_MERGE_GAINED. */
bool kvi_object_replaces(const kvi_object *from, const kvi_object *into);

/** Copies `from` to `into`, which then borrows the values of `from`. KV_ENOMEM. */
int kvi_object_copy(kvi_object *into, const kvi_object *from) KVI_NODISCARD;

/** Merges an encoded object. `from` must live as long as `into` refers to its values. */
int kvi_object_merge_encoded(kvi_object *into, kvi_slice from, unsigned *out) KVI_NODISCARD;

/* --- writing ---------------------------------------------------------------------------------- */

/** Returns the greatest hybrid logical clock stamp in o and context, or 0 if there is none. o is
 *  last-write-wins or empty; context may be NULL. The node's kvi_hlc must observe the result before
 *  it stamps a put. */
uint64_t kvi_object_max_stamp(const kvi_object *o, const kvi_vv *context);

/** Adds the sibling *s and removes those that context covers. context may be NULL (removes none) or
 *  &o->seen (removes all). Neither o nor context may already cover the version id (dot) of s. In a
 *  last-write-wins object, s replaces the current version regardless of context, and its dot must
 *  be greater. o borrows the value. KV_ENOMEM, KV_ETOOBIG. */
int kvi_object_put(kvi_object *o, const kvi_vv *context, const kvi_sibling *s) KVI_NODISCARD;

/** Returns the number of actors in o->seen (writers in the version vector) that no longer have a
 *  version among the siblings. */
uint32_t kvi_object_count_prunable_actors(const kvi_object *o);

/** Removes the actors that have no sibling left from o->seen. Safe only if no node has or can ever
 *  receive a version of those actors, because a merge would make that version a sibling again. */
void kvi_object_prune_actors(kvi_object *o);

/** Removes the values that have expired by until_ms and had a time to live of at most lifetime_ms.
 *  Returns true if it has removed a value. In a merge, the stripped object wins over the original
 *  object, but loses to every object that wins over the original. The result does not depend on the
 *  local clock, so all replicas compute the same object.
 *
 *  With version vectors the sibling is dropped, and `seen` still covers it, so the object may have
 *  no sibling left. A last-write-wins value becomes a tombstone dated at the expiry. Its dot is the
 *  value's dot with KVI_BIRTH_STRIPPED, which sorts directly after that dot. */
bool kvi_object_strip(kvi_object *o, int64_t until_ms, int64_t lifetime_ms);

/** Returns the causal context of a client that has read o: o->seen, or the only dot of a
 *  last-write-wins object. The result borrows from o, and may only be read. */
static inline kvi_vv kvi_object_borrow_context(const kvi_object *o)
{
    return o->lww && o->count > 0 ? (kvi_vv){.entries = &o->siblings[0].dot, .count = 1} : o->seen;
}

/** Copies kvi_object_borrow_context() to `context`, which must be initialized. KV_ENOMEM. */
int kvi_object_context(const kvi_object *o, kvi_vv *context) KVI_NODISCARD;

/* --- reading ---------------------------------------------------------------------------------- */

/** Returns whether s is a live value at now_ms. An expired value is equivalent to a tombstone. */
static inline bool kvi_sibling_live(const kvi_sibling *s, int64_t now_ms)
{
    return !(s->flags & KVI_SIBLING_TOMBSTONE) && (s->expires_ms == 0 || s->expires_ms > now_ms);
}

static inline uint32_t kvi_object_values(const kvi_object *o, int64_t now_ms)
{
    uint32_t values = 0;

    for (uint32_t i = 0; i < o->count; i++)
        values += kvi_sibling_live(&o->siblings[i], now_ms);
    return values;
}

/** Returns whether o has live values at now_ms that are not all equal. */
bool kvi_object_has_distinct_values(const kvi_object *o, int64_t now_ms);

/** Returns the next live value in the order of dots, or NULL after the last:
 *      for (uint32_t at = 0; (s = kvi_object_next_value(o, now_ms, &at)) != NULL;) */
const kvi_sibling *kvi_object_next_value(const kvi_object *o, int64_t now_ms, uint32_t *at);

const kvi_sibling *kvi_object_find(const kvi_object *o, const kvi_dot *dot);

#endif
