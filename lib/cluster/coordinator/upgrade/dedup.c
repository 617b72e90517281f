/*
 * Detects repeated requests with scoreboards of the sequence numbers seen, and stores their
 * answers; see the header for the contract. A map finds scoreboards by a hash of origin and
 * session; scoreboards with the same hash are chained. A list orders them by last use. The answers
 * are in a list by age, which is searched linearly, because only repeated requests need that
 * search.
 */
#include "cluster/coordinator/upgrade/dedup.h"

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/base/list.h"
#include "system/base/map.h"

typedef struct scoreboard {
    kvi_list used;           /* in kvi_dedup.used, least recently used first */
    struct scoreboard *next; /* the next scoreboard in the same hash chain */
    uint64_t origin, session_id;
    uint64_t top; /* the highest sequence number checked; 0: none */
    uint64_t used_ns;
    /* A bit for each sequence number that was seen. Its index is the number modulo
     * KVI_DEDUP_NUMBERS. */
    uint64_t bits[KVI_DEDUP_NUMBERS / 64];
} scoreboard;

typedef struct answer {
    kvi_list link; /* in kvi_dedup.answers, the oldest first */
    uint64_t origin, session_id;
    kvi_wire_forward_answer given;
    size_t len; /* total bytes of the slices of `given`, which follow this struct */
} answer;

struct kvi_dedup {
    const kvi_mem *mem;
    kvi_map scoreboards;
    kvi_list used, answers;
    uint32_t scoreboard_count, answer_count;
    size_t answer_bytes;
};

static uint64_t key_of(uint64_t origin, uint64_t session_id)
{
    return kvi_mix64(origin ^ kvi_mix64(session_id));
}

int kvi_dedup_new(const kvi_mem *mem, kvi_dedup **out)
{
    kvi_dedup *r = kvi_mem_zalloc(mem, 1, sizeof *r);

    if (!r)
        return kvi_error_set(KV_ENOMEM,
                             "cannot allocate memory for the scoreboards of forwarded requests");
    r->mem = mem;
    kvi_map_init(&r->scoreboards, mem);
    kvi_list_init(&r->used);
    kvi_list_init(&r->answers);
    *out = r;
    return KV_OK;
}

static void drop_answer(kvi_dedup *r)
{
    answer *a = KVI_LIST_FIRST(&r->answers, answer, link);

    kvi_list_remove(&a->link);
    r->answer_count--;
    r->answer_bytes -= a->len;
    kvi_mem_free(r->mem, a);
}

void kvi_dedup_free(kvi_dedup *r)
{
    if (!r)
        return;
    while (!kvi_list_empty(&r->answers))
        drop_answer(r);
    while (!kvi_list_empty(&r->used)) {
        scoreboard *b = KVI_LIST_FIRST(&r->used, scoreboard, used);

        kvi_list_remove(&b->used);
        kvi_mem_free(r->mem, b);
    }
    kvi_map_deinit(&r->scoreboards);
    kvi_mem_free(r->mem, r);
}

static scoreboard *find(const kvi_dedup *r, uint64_t origin, uint64_t session_id)
{
    scoreboard *b = kvi_map_find(&r->scoreboards, key_of(origin, session_id));

    while (b && (b->origin != origin || b->session_id != session_id))
        b = b->next;
    return b;
}

static void forget(kvi_dedup *r, scoreboard *b)
{
    uint64_t key = key_of(b->origin, b->session_id);
    scoreboard *first = kvi_map_remove(&r->scoreboards, key);

    if (first == b) {
        first = b->next;
    } else {
        scoreboard *before = first;

        while (before->next != b)
            before = before->next;
        before->next = b->next;
    }
    if (first) {
        int err = kvi_map_insert(&r->scoreboards, key, first);

        /* An insert after a remove allocates no memory. */
        KVI_ASSERT(err == KV_OK);
    }
    kvi_list_remove(&b->used);
    r->scoreboard_count--;
    kvi_mem_free(r->mem, b);
}

static scoreboard *make(kvi_dedup *r, uint64_t origin, uint64_t session_id, uint64_t now_ns)
{
    uint64_t key = key_of(origin, session_id);
    scoreboard *b, *first;

    if (r->scoreboard_count >= KVI_DEDUP_ORIGINS) {
        scoreboard *oldest = KVI_LIST_FIRST(&r->used, scoreboard, used);

        if (now_ns - oldest->used_ns < KVI_DEDUP_QUIET_NS)
            return NULL;
        forget(r, oldest);
    }
    b = kvi_mem_zalloc(r->mem, 1, sizeof *b);
    if (!b)
        return NULL;
    b->origin = origin;
    b->session_id = session_id;
    first = kvi_map_find(&r->scoreboards, key);
    if (first) {
        b->next = first->next;
        first->next = b;
    } else if (kvi_map_insert(&r->scoreboards, key, b)) {
        kvi_mem_free(r->mem, b);
        return NULL;
    }
    kvi_list_push_back(&r->used, &b->used);
    r->scoreboard_count++;
    return b;
}

static void rise(scoreboard *b, uint64_t seq)
{
    if (seq - b->top >= KVI_DEDUP_NUMBERS) {
        memset(b->bits, 0, sizeof b->bits);
        b->top = seq;
        return;
    }
    while (b->top < seq) {
        b->top++;
        b->bits[b->top % KVI_DEDUP_NUMBERS / 64] &= ~(UINT64_C(1) << (b->top % 64));
    }
}

enum kvi_dedup_verdict kvi_dedup_check(kvi_dedup *r, uint64_t origin, uint64_t session_id,
                                       uint64_t seq, uint64_t now_ns)
{
    scoreboard *b = find(r, origin, session_id);
    uint64_t *word, bit = UINT64_C(1) << (seq % 64);

    if (!b)
        b = make(r, origin, session_id, now_ns);
    if (!b)
        return KVI_DEDUP_BELOW;
    b->used_ns = now_ns;
    kvi_list_remove(&b->used);
    kvi_list_push_back(&r->used, &b->used);
    if (seq > b->top)
        rise(b, seq);
    if (b->top - seq >= KVI_DEDUP_NUMBERS)
        return KVI_DEDUP_BELOW;
    word = &b->bits[seq % KVI_DEDUP_NUMBERS / 64];
    if (*word & bit)
        return KVI_DEDUP_SEEN;
    *word |= bit;
    return KVI_DEDUP_NEW;
}

void kvi_dedup_keep_answer(kvi_dedup *r, uint64_t origin, uint64_t session_id,
                           const kvi_wire_forward_answer *given)
{
    size_t len = given->context.len + given->object.len + given->detail.len;
    uint8_t *at;
    answer *a;

    if (len > KVI_DEDUP_BYTES)
        return;
    while (r->answer_count >= KVI_DEDUP_ANSWERS ||
           (r->answer_count > 0 && r->answer_bytes + len > KVI_DEDUP_BYTES))
        drop_answer(r);
    a = kvi_mem_alloc(r->mem, sizeof *a + len);
    if (!a)
        return;
    *a = (answer){.origin = origin, .session_id = session_id, .given = *given, .len = len};
    at = (uint8_t *)(a + 1);
    a->given.context = kvi_dedup_copy(&at, given->context);
    a->given.object = kvi_dedup_copy(&at, given->object);
    a->given.detail = kvi_dedup_copy(&at, given->detail);
    kvi_list_push_back(&r->answers, &a->link);
    r->answer_count++;
    r->answer_bytes += len;
}

bool kvi_dedup_find_answer(const kvi_dedup *r, uint64_t origin, uint64_t session_id, uint64_t seq,
                           kvi_wire_forward_answer *given)
{
    KVI_LIST_EACH(n, &r->answers) {
        const answer *a = KVI_CONTAINER_OF(n, answer, link);

        if (a->given.seq == seq && a->origin == origin && a->session_id == session_id) {
            *given = a->given;
            return true;
        }
    }
    return false;
}
