/*
 * The windows and the stored answers; see the header for the contract. A map finds windows by a
 * hash of origin and session; windows with the same hash are chained. A list orders them by last
 * use. The answers are in a list by age, which is searched linearly, because only repetitions need
 * it.
 */
#include "cluster/coordinator/dedup.h"

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/base/list.h"
#include "system/base/map.h"

typedef struct window {
    kvi_list used;       /* in kvi_dedup.used, the longest unused first */
    struct window *next; /* in the chain of its hash */
    uint64_t origin, session_id;
    uint64_t top; /* the highest sequence number checked; 0: none */
    uint64_t used_ns;
    uint64_t bits[KVI_DEDUP_WINDOW / 64]; /* bit of a sequence number: its value modulo the
                                              window */
} window;

typedef struct answer {
    kvi_list link; /* in kvi_dedup.answers, the oldest first */
    uint64_t origin, session_id, seq;
    size_t len; /* length of the answer, which follows this struct */
} answer;

struct kvi_dedup {
    const kvi_mem *mem;
    kvi_map windows;
    kvi_list used, answers;
    uint32_t window_count, answer_count;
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
                             "cannot allocate memory for the windows of forwarded requests");
    r->mem = mem;
    kvi_map_init(&r->windows, mem);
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
        window *w = KVI_LIST_FIRST(&r->used, window, used);

        kvi_list_remove(&w->used);
        kvi_mem_free(r->mem, w);
    }
    kvi_map_deinit(&r->windows);
    kvi_mem_free(r->mem, r);
}

static window *find(const kvi_dedup *r, uint64_t origin, uint64_t session_id)
{
    window *w = kvi_map_find(&r->windows, key_of(origin, session_id));

    while (w && (w->origin != origin || w->session_id != session_id))
        w = w->next;
    return w;
}

/* Removes w from its chain. The map points to the first window of a chain. */
static void forget(kvi_dedup *r, window *w)
{
    uint64_t key = key_of(w->origin, w->session_id);
    window *first = kvi_map_remove(&r->windows, key);

    if (first == w) {
        first = w->next;
    } else {
        window *before = first;

        while (before->next != w)
            before = before->next;
        before->next = w->next;
    }
    if (first) {
        int err = kvi_map_insert(&r->windows, key, first);

        /* An insert after a remove allocates no memory. */
        KVI_ASSERT(err == KV_OK);
    }
    kvi_list_remove(&w->used);
    r->window_count--;
    kvi_mem_free(r->mem, w);
}

static window *make(kvi_dedup *r, uint64_t origin, uint64_t session_id, uint64_t now_ns)
{
    uint64_t key = key_of(origin, session_id);
    window *w, *first;

    if (r->window_count >= KVI_DEDUP_ORIGINS) {
        window *oldest = KVI_LIST_FIRST(&r->used, window, used);

        if (now_ns - oldest->used_ns < KVI_DEDUP_QUIET_NS)
            return NULL;
        forget(r, oldest);
    }
    w = kvi_mem_zalloc(r->mem, 1, sizeof *w);
    if (!w)
        return NULL;
    w->origin = origin;
    w->session_id = session_id;
    first = kvi_map_find(&r->windows, key);
    if (first) {
        w->next = first->next;
        first->next = w;
    } else if (kvi_map_insert(&r->windows, key, w)) {
        kvi_mem_free(r->mem, w);
        return NULL;
    }
    kvi_list_push_back(&r->used, &w->used);
    r->window_count++;
    return w;
}

/* Raises the top of the window to seq. The new numbers are unseen. */
static void rise(window *w, uint64_t seq)
{
    if (seq - w->top >= KVI_DEDUP_WINDOW) {
        memset(w->bits, 0, sizeof w->bits);
        w->top = seq;
        return;
    }
    while (w->top < seq) {
        w->top++;
        w->bits[w->top % KVI_DEDUP_WINDOW / 64] &= ~(UINT64_C(1) << (w->top % 64));
    }
}

enum kvi_dedup_verdict kvi_dedup_check(kvi_dedup *r, uint64_t origin, uint64_t session_id,
                                       uint64_t seq, uint64_t now_ns)
{
    window *w = find(r, origin, session_id);
    uint64_t *word, bit = UINT64_C(1) << (seq % 64);

    if (!w)
        w = make(r, origin, session_id, now_ns);
    if (!w)
        return KVI_DEDUP_BELOW;
    w->used_ns = now_ns;
    kvi_list_remove(&w->used);
    kvi_list_push_back(&r->used, &w->used);
    if (seq > w->top)
        rise(w, seq);
    if (w->top - seq >= KVI_DEDUP_WINDOW)
        return KVI_DEDUP_BELOW;
    word = &w->bits[seq % KVI_DEDUP_WINDOW / 64];
    if (*word & bit)
        return KVI_DEDUP_SEEN;
    *word |= bit;
    return KVI_DEDUP_NEW;
}

void kvi_dedup_keep_answer(kvi_dedup *r, uint64_t origin, uint64_t session_id, uint64_t seq,
                           kvi_slice bytes)
{
    answer *a;

    KVI_ASSERT(bytes.len > 0);
    if (bytes.len > KVI_DEDUP_BYTES)
        return;
    while (r->answer_count >= KVI_DEDUP_ANSWERS ||
           (r->answer_count > 0 && r->answer_bytes + bytes.len > KVI_DEDUP_BYTES))
        drop_answer(r);
    a = kvi_mem_alloc(r->mem, sizeof *a + bytes.len);
    if (!a)
        return;
    a->origin = origin;
    a->session_id = session_id;
    a->seq = seq;
    a->len = bytes.len;
    memcpy(a + 1, bytes.data, bytes.len);
    kvi_list_push_back(&r->answers, &a->link);
    r->answer_count++;
    r->answer_bytes += bytes.len;
}

bool kvi_dedup_find_answer(const kvi_dedup *r, uint64_t origin, uint64_t session_id, uint64_t seq,
                           kvi_slice *bytes)
{
    KVI_LIST_EACH(n, &r->answers) {
        const answer *a = KVI_CONTAINER_OF(n, answer, link);

        if (a->seq == seq && a->origin == origin && a->session_id == session_id) {
            *bytes = kvi_slice_of(a + 1, a->len);
            return true;
        }
    }
    return false;
}
