/*
 * Compares objects with a model of causality. The model has no version vectors. It records for each
 * replica the set of writes that it knows, and the set of those that the contexts of the puts which
 * it has received cover. A write is a sibling if it is in the first set only. Random histories
 * have puts and deletes with fresh, old, foreign and no contexts, merges, objects that are dropped
 * and return, nodes that are restored from an old disk, and tombstone collections. After each step
 * the object must match the model, and merging must be commutative, associative and idempotent.
 *
 * Some writers never read, and pass the context of their last write. That context must cover the
 * write, and no value that the writer has not seen, unless its issuer had replaced it already.
 * So each such writer has at most one sibling in any object.
 *
 * A collected write is in `gone`: only clients still know it. A replica that does not know it may
 * cover it, and may or may not have a tombstone of it.
 *
 * The histories have MERGES merges in total, or OPS if set. SEED selects other histories.
 */
#include <criterion/criterion.h>

#include <inttypes.h>
#include <stdlib.h>

#include "cluster/replica/dots.h"
#include "cluster/vclock/object.h"
#include "sim/scale.h"
#include "support/rng.h"
#include "system/base/error.h"

#define MERGES KVT_SCALED(1000000)

/* Valgrind makes every step many times slower, so there are fewer. */
#define WRAPPED_MERGES 20000

enum { REPLICAS_MIN = 3, REPLICAS_MAX = 5, EVENTS_MAX = 64, CONTEXTS = 3, STEPS_MAX = 160 };
enum { WRITERS = 4 };

typedef uint64_t set; /* set of events, one bit for each */

typedef struct event {
    kvi_dot dot;
    bool tombstone;
} event;

typedef struct replica {
    kvi_object o;
    kvi_buf bytes[2]; /* o borrows from bytes[at] */
    unsigned at;
    kvi_cluster cluster; /* has the session and its births */
    kvi_dots dots;
    set known, replaced;
    kvi_buf disk; /* an old state of the object */
    set on_disk, replaced_on_disk;
} replica;

/** A client that writes with the context of its last write. */
typedef struct writer {
    kvi_vv context;
    set seen; /* the writes that the context covers */
    set wrote;
} writer;

typedef struct history {
    kvt_rng rng;
    uint64_t seed;
    replica r[REPLICAS_MAX];
    unsigned count;
    event events[EVENTS_MAX];
    unsigned event_count;
    set gone;
    uint64_t next_open_id;
    kvi_vv contexts[CONTEXTS];
    set context_sets[CONTEXTS];
    writer writers[WRITERS];
    kvi_buf left, right;
    uint64_t merges;
} history;

static kvi_mem mem;
static uint8_t values[EVENTS_MAX];

/* Criterion also reports each assertion that holds, which takes too long for a million of them. */
#define MUST(cond)                                                                             \
    do {                                                                                       \
        if (!(cond))                                                                           \
            cr_assert(false, "SEED=%" PRIu64 ": %s (%s)", h->seed, #cond, kvi_error_detail()); \
    } while (0)

/* --- the model -------------------------------------------------------------------------------- */

static bool in(set s, unsigned e)
{
    return s >> e & 1;
}

static unsigned event_of(const history *h, const kvi_dot *dot)
{
    unsigned e = 0;

    while (e < h->event_count && !kvi_dot_eq(&h->events[e].dot, dot))
        e++;
    return e;
}

/* Requires that o is the object of a replica that knows these events. */
static void check(const history *h, const kvi_object *o, set known, set replaced)
{
    set wanted = known & ~replaced, got = 0;

    for (uint32_t i = 0; i < o->count; i++) {
        const kvi_sibling *s = &o->siblings[i];
        unsigned e = event_of(h, &s->dot);

        MUST(e < h->event_count);
        MUST((s->flags == KVI_SIBLING_TOMBSTONE) == h->events[e].tombstone);
        MUST(s->value.len == !h->events[e].tombstone);
        MUST(s->value.len == 0 || *kvi_slice_bytes(s->value) == e);
        MUST(i == 0 || kvi_dot_cmp(&s[-1].dot, &s->dot) < 0);
        got |= UINT64_C(1) << e;
    }
    MUST((got | h->gone) == (wanted | h->gone));
    for (unsigned i = 0; i < WRITERS; i++) {
        set own = got & h->writers[i].wrote & ~h->gone;

        MUST((own & (own - 1)) == 0);
    }
    for (unsigned e = 0; e < h->event_count; e++)
        MUST(in(h->gone, e) || kvi_vv_covers(&o->seen, &h->events[e].dot) == in(known, e));
}

/* --- events ----------------------------------------------------------------------------------- */

static uint64_t below(history *h, uint64_t n)
{
    return kvt_rng_below(&h->rng, n);
}

/* Encodes and decodes the object, as happens between any two writes. */
static void store(history *h, replica *r)
{
    kvi_buf *fresh = &r->bytes[r->at ^ 1];

    kvi_buf_clear(fresh);
    MUST(kvi_object_encode(&r->o, fresh) == KV_OK);
    MUST(fresh->len == kvi_object_bytes(&r->o));
    MUST(kvi_object_decode(&r->o, kvi_buf_slice(fresh)) == KV_OK);
    r->at ^= 1;
    check(h, &r->o, r->known, r->replaced);
}

/* Issues the dot of a put whose context may be NULL. */
static kvi_dot issue(replica *r, const kvi_vv *context)
{
    return kvi_dots_for_context(&r->dots, 0, &r->o, context ? context : &(kvi_vv){0}, SIZE_MAX);
}

static void put(history *h, replica *r, const kvi_vv *context, set past)
{
    unsigned e = h->event_count;
    kvi_sibling s = {.flags = 0, .expires_ms = 0, .written_ms = (int64_t)below(h, 1000) - 500};

    if (e == EVENTS_MAX)
        return;
    if (below(h, 4) == 0)
        s.flags = KVI_SIBLING_TOMBSTONE;
    else
        s.value = kvi_slice_of(&values[e], 1);
    s.dot = issue(r, context);
    MUST(event_of(h, &s.dot) == e); /* no dot is used twice */
    h->events[e] = (event){s.dot, s.flags == KVI_SIBLING_TOMBSTONE};
    h->event_count++;
    MUST(kvi_object_put(&r->o, context, &s) == KV_OK);
    kvi_dots_updated(&r->dots,
                     &(kvi_update){.items = &(kvi_update_item){.object = r->o}, .count = 1});
    r->known |= past | UINT64_C(1) << e;
    r->replaced |= past;
    store(h, r);
}

static void put_as_writer(history *h, replica *r, writer *w)
{
    unsigned made = h->event_count;

    put(h, r, &w->context, w->seen);
    if (made == h->event_count)
        return;
    MUST(kvi_vv_add_dot(&w->context, &h->events[made].dot) == KV_OK);
    for (unsigned e = 0; e < made; e++) {
        if (in(w->seen, e) || !kvi_vv_covers(&w->context, &h->events[e].dot))
            continue;
        MUST(in(h->gone | r->replaced, e) || (in(r->known, e) && h->events[e].tombstone));
        w->seen |= UINT64_C(1) << e;
    }
    w->seen |= UINT64_C(1) << made;
    w->wrote |= UINT64_C(1) << made;
}

/* Writes with a context: none, that of this replica, that of another one, an old one, or that of a
 * writer's last write. */
static void put_any(history *h, replica *r)
{
    const replica *other = &h->r[below(h, h->count)];
    unsigned old = (unsigned)below(h, CONTEXTS);

    switch (below(h, 8)) {
    case 0:
        put(h, r, NULL, 0);
        break;
    case 1:
    case 2:
        put(h, r, &r->o.seen, r->known);
        break;
    case 3:
        put(h, r, &other->o.seen, other->known);
        break;
    case 4:
        put(h, r, &h->contexts[old], h->context_sets[old]);
        break;
    default:
        put_as_writer(h, r, &h->writers[below(h, WRITERS)]);
        break;
    }
}

static bool knows_more(const replica *a, const replica *b)
{
    return ((a->known & ~b->known) | (a->replaced & ~b->replaced)) != 0;
}

static void merge(history *h, replica *r, const replica *from)
{
    unsigned merged = ~0u;

    MUST(kvi_object_merge(&r->o, &from->o, &merged) == KV_OK);
    if (h->gone == 0) {
        MUST(!!(merged & KVI_MERGE_GAINED) == knows_more(from, r));
        MUST(!!(merged & KVI_MERGE_AHEAD) == knows_more(r, from));
    }
    h->merges++;
    r->known |= from->known;
    r->replaced |= from->replaced;
    store(h, r);
}

/* Drops the object, like a fallback replica after it has delivered its data. */
static void drop(replica *r)
{
    kvi_object_clear(&r->o);
    r->known = r->replaced = 0;
    *kvi_cluster_min_birth(&r->cluster, 0) = r->cluster.next_birth + 1;
}

static void restore(history *h, replica *r)
{
    kvi_object_clear(&r->o);
    if (r->disk.len > 0) {
        kvi_buf *bytes = &r->bytes[r->at];

        MUST(kvi_buf_set(bytes, r->disk.data, r->disk.len) == KV_OK);
        MUST(kvi_object_decode(&r->o, kvi_buf_slice(bytes)) == KV_OK);
    }
    r->known = r->on_disk;
    r->replaced = r->replaced_on_disk;
    r->cluster.session_id = h->next_open_id;
    h->next_open_id = h->next_open_id * UINT64_C(6364136223846793005) + 1;
    r->cluster.next_birth = *kvi_cluster_min_birth(&r->cluster, 0) = 0;
}

/* Returns whether all replicas have the same object, or none. */
static bool all_agree(const history *h)
{
    const replica *first = NULL;

    for (unsigned i = 0; i < h->count; i++) {
        const replica *r = &h->r[i];

        if (kvi_object_empty(&r->o))
            continue;
        if (first &&
            !kvi_slice_eq(kvi_buf_slice(&r->bytes[r->at]), kvi_buf_slice(&first->bytes[first->at])))
            return false;
        first = r;
    }
    return first != NULL;
}

static void forget(history *h, replica *r)
{
    set before = r->known;

    if (kvi_object_values(&r->o, 0) == 0)
        kvi_object_clear(&r->o);
    else
        kvi_object_prune_actors(&r->o);
    for (unsigned e = 0; e < h->event_count; e++)
        if (!kvi_vv_covers(&r->o.seen, &h->events[e].dot))
            r->known &= ~(UINT64_C(1) << e);
    h->gone |= before & ~r->known;
    store(h, r);
}

/* Collects the tombstones at all replicas, except at some that miss it. No replica may be restored
 * from an older state afterwards. */
static void collect(history *h)
{
    if (!all_agree(h))
        return;
    for (unsigned i = 0; i < h->count; i++) {
        kvi_buf_clear(&h->r[i].disk);
        h->r[i].on_disk = h->r[i].replaced_on_disk = 0;
    }
    for (unsigned i = 0; i < h->count; i++)
        if (!kvi_object_empty(&h->r[i].o) && below(h, 4) > 0)
            forget(h, &h->r[i]);
}

static void keep(history *h, replica *r)
{
    unsigned c = (unsigned)below(h, CONTEXTS);

    if (below(h, 2)) {
        kvi_buf_clear(&r->disk);
        MUST(kvi_object_encode(&r->o, &r->disk) == KV_OK);
        r->on_disk = r->known;
        r->replaced_on_disk = r->replaced;
    } else {
        MUST(kvi_object_context(&r->o, &h->contexts[c]) == KV_OK);
        h->context_sets[c] = r->known;
    }
}

/* --- properties of merging -------------------------------------------------------------------- */

/* Merges a, b and c (NULL: none) into out, which must be empty. */
static void merged(history *h, kvi_object *out, const kvi_object *a, const kvi_object *b,
                   const kvi_object *c)
{
    unsigned bits;

    MUST(kvi_object_merge(out, a, &bits) == KV_OK);
    MUST(kvi_object_merge(out, b, &bits) == KV_OK);
    MUST(!c || kvi_object_merge(out, c, &bits) == KV_OK);
    h->merges += c ? 3 : 2;
}

static void same(history *h, const kvi_object *a, const kvi_object *b)
{
    kvi_buf_clear(&h->left);
    kvi_buf_clear(&h->right);
    MUST(kvi_object_encode(a, &h->left) == KV_OK);
    MUST(kvi_object_encode(b, &h->right) == KV_OK);
    MUST(kvi_slice_eq(kvi_buf_slice(&h->left), kvi_buf_slice(&h->right)));
    MUST(kvi_object_digest(kvi_buf_slice(&h->left)) == kvi_object_digest(kvi_buf_slice(&h->right)));
}

static void check_laws(history *h)
{
    const replica *x = &h->r[below(h, h->count)], *y = &h->r[below(h, h->count)];
    const replica *z = &h->r[below(h, h->count)];
    kvi_object_room rooms[5];
    kvi_object o[5];
    unsigned bits = ~0u;

    for (unsigned i = 0; i < 5; i++)
        kvi_object_init_in(&o[i], &mem, &rooms[i]);
    merged(h, &o[0], &x->o, &y->o, NULL);
    merged(h, &o[1], &y->o, &x->o, NULL);
    same(h, &o[0], &o[1]); /* commutative */
    merged(h, &o[2], &o[0], &z->o, NULL);
    merged(h, &o[3], &y->o, &z->o, NULL);
    merged(h, &o[4], &x->o, &o[3], NULL);
    same(h, &o[2], &o[4]); /* associative */
    check(h, &o[2], x->known | y->known | z->known, x->replaced | y->replaced | z->replaced);
    MUST(kvi_object_merge(&o[2], &y->o, &bits) == KV_OK);
    MUST(!(bits & KVI_MERGE_GAINED)); /* idempotent, even after other merges */
    MUST(kvi_object_merge(&o[2], &o[4], &bits) == KV_OK && bits == 0);
    same(h, &o[2], &o[4]);
    h->merges += 2;
    for (unsigned i = 0; i < 5; i++)
        kvi_object_deinit(&o[i]);
}

/* --- histories -------------------------------------------------------------------------------- */

static void begin(history *h, uint64_t seed)
{
    kvt_rng_init(&h->rng, seed);
    h->seed = seed;
    h->count = REPLICAS_MIN + (unsigned)below(h, REPLICAS_MAX - REPLICAS_MIN + 1);
    h->event_count = 0;
    h->gone = 0;
    h->next_open_id = kvt_rng_next(&h->rng);
    for (unsigned i = 0; i < h->count; i++) {
        h->r[i].on_disk = h->r[i].replaced_on_disk = 0;
        kvi_buf_clear(&h->r[i].disk);
        restore(h, &h->r[i]);
    }
    for (unsigned i = 0; i < CONTEXTS; i++) {
        kvi_vv_clear(&h->contexts[i]);
        h->context_sets[i] = 0;
    }
    for (unsigned i = 0; i < WRITERS; i++) {
        kvi_vv_clear(&h->writers[i].context);
        h->writers[i].seen = h->writers[i].wrote = 0;
    }
}

/* Merges until all replicas are equal. */
static void heal(history *h)
{
    for (unsigned i = 1; i < h->count; i++)
        merge(h, &h->r[0], &h->r[i]);
    for (unsigned i = 1; i < h->count; i++) {
        merge(h, &h->r[i], &h->r[0]);
        same(h, &h->r[i].o, &h->r[0].o);
    }
}

static void step(history *h)
{
    replica *r = &h->r[below(h, h->count)];
    uint64_t what = below(h, 102);

    if (what < 35)
        put_any(h, r);
    else if (what < 75)
        merge(h, r, &h->r[below(h, h->count)]);
    else if (what < 85)
        check_laws(h);
    else if (what < 95)
        keep(h, r);
    else if (what < 98)
        drop(r);
    else if (what < 100)
        restore(h, r);
    else if (what < 101)
        collect(h);
    else {
        heal(h);
        collect(h);
    }
}

static void set_up(history *h)
{
    kvi_mem_init(&mem, NULL);
    for (unsigned i = 0; i < EVENTS_MAX; i++)
        values[i] = (uint8_t)i;
    for (unsigned i = 0; i < REPLICAS_MAX; i++) {
        kvi_object_init(&h->r[i].o, &mem);
        kvi_buf_init(&h->r[i].bytes[0], &mem);
        kvi_buf_init(&h->r[i].bytes[1], &mem);
        kvi_buf_init(&h->r[i].disk, &mem);
        kvi_dots_init(&h->r[i].dots, &mem, &h->r[i].cluster);
        h->r[i].at = 0;
    }
    for (unsigned i = 0; i < CONTEXTS; i++)
        kvi_vv_init(&h->contexts[i], &mem);
    for (unsigned i = 0; i < WRITERS; i++)
        kvi_vv_init(&h->writers[i].context, &mem);
    kvi_buf_init(&h->left, &mem);
    kvi_buf_init(&h->right, &mem);
    h->merges = 0;
}

static void tear_down(history *h)
{
    for (unsigned i = 0; i < REPLICAS_MAX; i++) {
        kvi_object_deinit(&h->r[i].o);
        kvi_buf_deinit(&h->r[i].bytes[0]);
        kvi_buf_deinit(&h->r[i].bytes[1]);
        kvi_buf_deinit(&h->r[i].disk);
        kvi_dots_deinit(&h->r[i].dots);
    }
    for (unsigned i = 0; i < CONTEXTS; i++)
        kvi_vv_deinit(&h->contexts[i]);
    for (unsigned i = 0; i < WRITERS; i++)
        kvi_vv_deinit(&h->writers[i].context);
    kvi_buf_deinit(&h->left);
    kvi_buf_deinit(&h->right);
}

Test(vclock_model, histories)
{
    uint64_t wanted = kvt_env_u64("OPS", getenv("KVT_WRAPPER") ? WRAPPED_MERGES : MERGES);
    uint64_t seed = kvt_env_u64("SEED", 1);
    static history h;

    set_up(&h);
    for (; h.merges < wanted; seed++) {
        begin(&h, seed);
        for (uint64_t steps = 1 + below(&h, STEPS_MAX); steps > 0; steps--)
            step(&h);
        heal(&h);
    }
    tear_down(&h);
}
