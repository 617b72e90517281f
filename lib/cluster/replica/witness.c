/*
 * The records of witnesses; see the header for the contract. Each origin has one record, with a map
 * from the numbers of its writes to the versions that were taken. A promise never to take a write
 * is stored as a pointer to the origin's record itself.
 */
#include "cluster/replica/witness.h"

#include "system/base/check.h"
#include "system/base/error.h"

#define SWEEP_MIN   64u /* least size of a map (origins, or writes) at which it is purged */
#define ENTRY_BYTES 32u /* estimated memory of the map entry of one write */

typedef struct taken {
    kvi_dot dot; /* counter 0: it is unknown whether the write was taken */
    size_t len;  /* length of the context, which follows this struct */
} taken;

typedef struct origin {
    uint64_t node, session_id;
    uint32_t incarnation;
    uint64_t least;
    /* Maps the number of a write to its `taken`, or to this struct itself if the witness has
     * promised never to take it. Entries below `least` are obsolete, and stay until
     * sweep_writes(). */
    kvi_map writes;
    uint32_t sweep_at; /* size of `writes` at which its obsolete entries are removed */
} origin;

void kvi_witness_init(kvi_witness *w, const kvi_mem *mem, kvi_witness_origin_kind_fn *standing,
                      void *user)
{
    *w = (kvi_witness){.mem = mem, .standing = standing, .user = user, .sweep_at = SWEEP_MIN};
    kvi_map_init(&w->origins, mem);
}

/* --- forgetting ----------------------------------------------------------------------------- */

static void forget(kvi_witness *w, origin *o, uint64_t number)
{
    taken *t = kvi_map_remove(&o->writes, number);

    w->bytes -= ENTRY_BYTES;
    if ((void *)t == o)
        return;
    w->bytes -= sizeof *t + t->len;
    kvi_mem_free_sized(w->mem, t, sizeof *t + t->len);
}

static void sweep_writes(kvi_witness *w, origin *o)
{
    KVI_MAP_EACH_BACK(i, &o->writes) {
        uint64_t number = kvi_map_at(&o->writes, i)->key;

        if (number < o->least)
            forget(w, o, number);
    }
}

static void forget_all(kvi_witness *w, origin *o)
{
    o->least = UINT64_MAX;
    sweep_writes(w, o);
    o->least = 0;
    o->sweep_at = SWEEP_MIN;
}

static void free_origin(kvi_witness *w, origin *o)
{
    (void)kvi_map_remove(&w->origins, o->node);
    forget_all(w, o);
    kvi_map_deinit(&o->writes);
    kvi_mem_free(w->mem, o);
}

void kvi_witness_deinit(kvi_witness *w)
{
    KVI_MAP_EACH_BACK(i, &w->origins)
        free_origin(w, kvi_map_at(&w->origins, i)->value);
    kvi_map_deinit(&w->origins);
    KVI_ASSERT(w->bytes == 0);
}

static void forget_half(kvi_witness *w, origin *o)
{
    uint32_t before = kvi_map_count(&o->writes);

    while (kvi_map_count(&o->writes) > before / 2) {
        uint64_t low = UINT64_MAX, high = 0;

        KVI_MAP_EACH(i, &o->writes) {
            uint64_t number = kvi_map_at(&o->writes, i)->key;

            low = kvi_min_u64(low, number);
            high = kvi_max_u64(high, number);
        }
        o->least = kvi_max_u64(o->least, low + (high - low) / 2 + 1);
        sweep_writes(w, o);
    }
}

static void make_space(kvi_witness *w, origin *o)
{
    uint32_t count = kvi_map_count(&o->writes);

    if (count >= o->sweep_at) {
        sweep_writes(w, o);
        if (kvi_map_count(&o->writes) >= KVI_WITNESS_WRITES_MAX)
            forget_half(w, o);
        count = kvi_map_count(&o->writes);
        o->sweep_at = (uint32_t)kvi_min_u64(kvi_max_u64(2 * (uint64_t)count, SWEEP_MIN),
                                            KVI_WITNESS_WRITES_MAX);
    }
    if (w->bytes >= KVI_WITNESS_BYTES_MAX)
        KVI_MAP_EACH(i, &w->origins)
            forget_half(w, kvi_map_at(&w->origins, i)->value);
}

/* --- origins -------------------------------------------------------------------------------- */

static void sweep_origins(kvi_witness *w)
{
    KVI_MAP_EACH_BACK(i, &w->origins) {
        origin *o = kvi_map_at(&w->origins, i)->value;
        uint64_t first = 0;

        if (w->standing(w->user, o->node, &first) == KVI_WITNESS_STRANGER)
            free_origin(w, o);
    }
    w->sweep_at = 2 * kvi_map_count(&w->origins) + SWEEP_MIN;
}

static origin *origin_new(kvi_witness *w, const kvi_wire_write_id *write, uint64_t first)
{
    origin *o;

    if (kvi_map_count(&w->origins) >= w->sweep_at)
        sweep_origins(w);
    o = kvi_mem_zalloc(w->mem, 1, sizeof *o);
    if (!o)
        return NULL;
    o->node = write->origin;
    o->session_id = write->session_id;
    o->incarnation = write->incarnation;
    o->least = first; /* a client's earlier writes may have been forgotten, so are unknown */
    o->sweep_at = SWEEP_MIN;
    kvi_map_init(&o->writes, w->mem);
    if (kvi_map_insert(&w->origins, o->node, o)) {
        kvi_mem_free(w->mem, o);
        return NULL;
    }
    return o;
}

/* Returns the record of the write's origin, after updating it from the write, or NULL if nothing
 * certain is known about the write. `by_itself` is true if the request comes from the origin
 * itself. */
static origin *look_up_as(kvi_witness *w, const kvi_wire_write_id *write, bool by_itself)
{
    uint64_t first = 0;
    enum kvi_witness_origin_kind standing = w->standing(w->user, write->origin, &first);
    origin *o;

    if (standing == KVI_WITNESS_STRANGER)
        return NULL;
    o = kvi_map_find(&w->origins, write->origin);
    if (!o && (by_itself || standing == KVI_WITNESS_MEMBER))
        o = origin_new(w, write, first);
    if (!o || write->incarnation < o->incarnation)
        return NULL;
    if (write->incarnation > o->incarnation) {
        forget_all(w, o);
        o->session_id = write->session_id;
        o->incarnation = write->incarnation;
    }
    if (write->session_id != o->session_id)
        return NULL;
    o->least = kvi_max_u64(o->least, write->least);
    return write->number < o->least ? NULL : o;
}

static origin *look_up(kvi_witness *w, const kvi_wire_write_id *write)
{
    return look_up_as(w, write, false);
}

/* --- claims and offers ---------------------------------------------------------------------- */

typedef struct known {
    bool never;
    const taken *taken;
} known;

static known known_of(const origin *o, uint64_t number)
{
    const void *value = o ? kvi_map_find(&o->writes, number) : NULL;

    return (known){value && value == o, value == o ? NULL : value};
}

/* Records a write. `value` is its `taken`, or o for a promise never to take it. */
static int note(kvi_witness *w, origin *o, uint64_t number, void *value)
{
    int err;

    make_space(w, o);
    if (number < o->least)
        return kvi_error_set(KV_ENOMEM, "the table of known writes is full");
    err = kvi_map_insert(&o->writes, number, value);
    if (!err)
        w->bytes += ENTRY_BYTES;
    return err;
}

enum kvi_wire_verdict kvi_witness_claim(kvi_witness *w, const kvi_wire_write_id *write)
{
    origin *o = look_up_as(w, write, true);
    known k = known_of(o, write->number);

    if (k.taken)
        return k.taken->dot.counter > 0 ? KVI_WIRE_VERDICT_TAKEN : KVI_WIRE_VERDICT_UNKNOWN;
    if (!o || (!k.never && note(w, o, write->number, o)))
        return KVI_WIRE_VERDICT_UNKNOWN;
    return KVI_WIRE_VERDICT_NEVER;
}

static kvi_dot dot_of(const kvi_wire_offered *offered)
{
    return (kvi_dot){{offered->dot_session_id, offered->dot_birth}, offered->dot_counter};
}

static bool is_same(const known *k, const kvi_wire_offered *offered)
{
    kvi_dot dot = dot_of(offered);

    return k->taken && kvi_dot_eq(&k->taken->dot, &dot);
}

/* Looks up all writes of the offer before any is checked. A lookup can raise the origin's `least`,
 * below which writes are unknown, and so change the verdict on an earlier write of the offer. */
static void look_up_all(kvi_witness *w, kvi_witness_offer offered)
{
    for (uint32_t i = 0; i < offered.count; i++)
        (void)look_up(w, &offered.writes[i].write);
}

unsigned kvi_witness_check_offer(kvi_witness *w, kvi_witness_offer offered, uint64_t *refused)
{
    /* Bit masks of the writes that are unknown, or refused for good. */
    uint64_t gone = 0, promised = 0;
    bool same = false, otherwise = false;

    KVI_ASSERT(offered.count <= 64);
    *refused = 0;
    if (offered.count > 1)
        look_up_all(w, offered);
    for (unsigned i = 0; i < offered.count; i++) {
        const kvi_wire_offered *one = &offered.writes[i];
        const origin *o = look_up(w, &one->write);
        known k = known_of(o, one->write.number);

        if (!o || (k.taken && k.taken->dot.counter == 0))
            gone |= UINT64_C(1) << i;
        else if (k.never)
            promised |= UINT64_C(1) << i;
        else if (is_same(&k, one))
            same = true;
        else
            otherwise = otherwise || k.taken;
    }
    if (same)
        return KVI_WIRE_VERDICT_TAKEN;
    *refused = gone | promised;
    if (offered.count > 0 && gone == UINT64_MAX >> (64 - offered.count))
        return KVI_WIRE_VERDICT_UNKNOWN;
    if (*refused)
        return KVI_WIRE_VERDICT_NEVER; /* writes of an offer are taken together or not at all */
    return otherwise ? KVI_WIRE_VERDICT_NOT_COVERED : 0;
}

static int take(kvi_witness *w, origin *o, const kvi_wire_offered *one)
{
    taken *t = kvi_mem_alloc(w->mem, sizeof *t + one->context.len);
    int err;

    if (!t)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the table of known writes");
    *t = (taken){dot_of(one), one->context.len};
    if (t->len > 0)
        memcpy(t + 1, one->context.data, t->len);
    err = note(w, o, one->write.number, t);
    if (err)
        kvi_mem_free(w->mem, t);
    else
        w->bytes += sizeof *t + t->len;
    return err;
}

int kvi_witness_take(kvi_witness *w, kvi_witness_offer offered)
{
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < offered.count; i++) {
        const kvi_wire_offered *one = &offered.writes[i];
        origin *o = look_up(w, &one->write);

        if (o && !kvi_map_find(&o->writes, one->write.number))
            err = take(w, o, one);
    }
    if (err)
        kvi_witness_reject(w, offered);
    return err;
}

void kvi_witness_reject(kvi_witness *w, kvi_witness_offer offered)
{
    for (uint32_t i = 0; i < offered.count; i++) {
        const kvi_wire_offered *one = &offered.writes[i];
        origin *o = look_up(w, &one->write);
        known k = known_of(o, one->write.number);
        int err;

        if (!is_same(&k, one))
            continue;
        forget(w, o, one->write.number);
        err = kvi_map_insert(&o->writes, one->write.number, o);
        KVI_ASSERT(err == KV_OK); /* the removed entry has left a free slot */
        w->bytes += ENTRY_BYTES;
    }
}

void kvi_witness_set_unknown(kvi_witness *w, kvi_witness_offer offered)
{
    for (uint32_t i = 0; i < offered.count; i++) {
        const kvi_wire_offered *one = &offered.writes[i];
        const origin *o = look_up(w, &one->write);
        taken *t = o ? kvi_map_find(&o->writes, one->write.number) : NULL;

        if (t && (void *)t != o)
            t->dot.counter = 0;
    }
}

bool kvi_witness_taken(kvi_witness *w, const kvi_wire_write_id *write, kvi_dot *dot,
                       kvi_slice *context)
{
    known k = known_of(look_up(w, write), write->number);

    if (!k.taken || k.taken->dot.counter == 0)
        return false;
    *dot = k.taken->dot;
    *context = kvi_slice_of(k.taken + 1, k.taken->len);
    return true;
}
