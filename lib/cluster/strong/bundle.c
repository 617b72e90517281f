/*
 * The members of a bundle, and their answers for each proposal; see the header for the contract.
 */
#include "cluster/strong/bundle.h"

#include "cluster/jobs/admission.h"
#include "cluster/vclock/hlc.h"
#include "system/base/error.h"

/* --- members ---------------------------------------------------------------------------------- */

static int take_seat(kvi_strong_bundle *b, kvi_strong *member)
{
    const kvi_strong_seat seat = {.member = member};
    int err = kvi_buf_append(&b->seats, &seat, sizeof seat);

    if (err)
        return err;
    member->bundled = true;
    member->bundle = b;
    member->seat = kvi_strong_bundle_count(b) - 1;
    return KV_OK;
}

/* Empties the bundle (writes that are proposed together), so that these writes wait in the key's
 * queue again. The caller ensures that no proposal of the bundle can still take effect. */
static void release(kvi_strong_bundle *b)
{
    for (size_t i = 0; i < kvi_strong_bundle_count(b); i++) {
        kvi_strong *member = kvi_strong_bundle_seat(b, i)->member;

        if (member && member != b->leader) {
            member->bundled = false;
            member->first = 0;
        }
    }
    kvi_buf_clear(&b->seats);
    kvi_buf_clear(&b->sent);
}

int kvi_strong_bundle_begin(kvi_strong *s)
{
    const kvi_mem *mem = &s->arena.mem;

    if (!s->bundled) {
        s->bundle = kvi_mem_alloc(mem, sizeof *s->bundle);
        if (!s->bundle)
            return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a request");
        s->bundled = true;
        s->bundle->leader = s;
        kvi_buf_init(&s->bundle->seats, mem);
        kvi_buf_init(&s->bundle->sent, mem);
        kvi_buf_init(&s->bundle->value, mem);
    }
    release(s->bundle);
    return take_seat(s->bundle, s);
}

/* Returns true if a write may join a bundle: several writes of one key in a single Paxos proposal.
 * Three kinds of writes may not. A delete is excluded because a full disk could refuse it along
 * with the puts. A large put is excluded because admission control handles it separately. A write
 * with a context, or with a condition and KV_RETURN_CURRENT, is excluded because it needs a stored
 * version, and a bundle does not store its intermediate results. */
static bool may_share(const kvi_strong *s)
{
    const kvi_request *r = s->request;

    return kvi_strong_puts(s) && r->value.len < KVI_ADMISSION_LARGE_BYTES && r->context.len == 0 &&
           !(r->condition && kvi_strong_wants_current(s));
}

/* Returns true if the write w meets the checks that s, the leader of the bundle, has already
 * passed: enough time is left, and the clocks agree well enough for the time to live of w. */
static bool is_covered(const kvi_strong *w, const kvi_strong *s)
{
    return w->deadline_ns >= s->deadline_ns && kvi_strong_now(s) < w->reserve_ns &&
           (s->job.cluster->apart_ms <= KVI_HLC_DRIFT_MAX_MS || kvi_strong_ttl_ms(w) == 0);
}

/* Returns true if w is a write of the same key as s, and is neither replaced nor canceled. */
static bool waits_to_write(const kvi_strong *w, const kvi_strong *s)
{
    return w->request && w->request->call != KVI_REQUEST_GET && !w->replaced && !w->job.canceled &&
           w->space == s->space && kvi_slice_eq(w->key, s->key);
}

void kvi_strong_bundle_gather(kvi_strong *s)
{
    if (!may_share(s))
        return;
    KVI_LIST_EACH(n, &s->turn->waiting) {
        kvi_strong *w = KVI_CONTAINER_OF(n, kvi_strong, waits);

        if (!waits_to_write(w, s))
            continue;
        if (kvi_strong_bundle_count(s->bundle) == KVI_STRONG_BUNDLE_MAX || !may_share(w) ||
            !is_covered(w, s) || take_seat(s->bundle, w))
            break;
    }
}

void kvi_strong_bundle_dismiss(kvi_strong *member)
{
    kvi_strong_bundle_leave(member);
    kvi_strong_leave(member);
    kvi_job_wake(&member->job, kvi_strong_now(member));
}

void kvi_strong_bundle_leave(kvi_strong *s)
{
    kvi_strong_bundle *b = s->bundle;

    s->bundled = false;
    if (b->leader != s) {
        kvi_strong_bundle_seat(b, s->seat)->member = NULL;
        return;
    }
    release(b);
    kvi_buf_deinit(&b->value);
    kvi_buf_deinit(&b->sent);
    kvi_buf_deinit(&b->seats);
    kvi_mem_free(&s->arena.mem, b);
}

/* --- another leader --------------------------------------------------------------------------- */

/** The fields of a job that move with its request when two jobs swap requests. */
typedef struct errand {
    kvi_request *request;
    uint64_t deadline_ns, reserve_ns;
    size_t seat;
    bool canceled;
} errand;

static errand errand_of(const kvi_strong *s)
{
    return (errand){s->request, s->deadline_ns, s->reserve_ns, s->seat, s->job.canceled};
}

static void take_errand(kvi_strong *s, errand e)
{
    s->request = e.request;
    s->request->state = &s->job;
    s->deadline_ns = e.deadline_ns;
    s->reserve_ns = e.reserve_ns;
    s->seat = e.seat;
    s->job.canceled = e.canceled;
    kvi_strong_bundle_seat(s->bundle, e.seat)->member = s;
}

bool kvi_strong_bundle_pass_lead(kvi_strong *s)
{
    const errand ending = errand_of(s);

    for (size_t i = 0; i < kvi_strong_bundle_count(s->bundle); i++) {
        kvi_strong *member = kvi_strong_bundle_seat(s->bundle, i)->member;

        if (!member || member->job.canceled || kvi_strong_now(s) >= member->deadline_ns)
            continue;
        KVI_STRONG_STORY(member, "continue in the job that has proposed it");
        take_errand(s, errand_of(member));
        take_errand(member, ending);
        kvi_job_wake(&member->job, kvi_strong_now(s));
        return true;
    }
    return false;
}

/* --- the answers of each proposal ------------------------------------------------------------- */

static size_t row_bytes(const kvi_strong_bundle *b)
{
    return kvi_strong_bundle_count(b) * sizeof(kvi_strong_verdict);
}

int kvi_strong_bundle_reserve(kvi_strong_bundle *b)
{
    return kvi_buf_reserve(&b->sent, row_bytes(b));
}

void kvi_strong_bundle_sent(kvi_strong *s)
{
    kvi_strong_bundle *b = s->bundle;
    size_t row = row_bytes(b);

    KVI_ASSERT(b->sent.cap - b->sent.len >= row);
    if (b->sent.len == KVI_STRONG_PROPOSALS_MAX * row) {
        b->sent.len -= row;
        memmove(b->sent.data, b->sent.data + row, b->sent.len);
    }
    for (size_t i = 0; i < kvi_strong_bundle_count(b); i++) {
        kvi_strong_seat *seat = kvi_strong_bundle_seat(b, i);

        seat->verdict.counter = s->paxos.ballot.counter;
        memcpy(b->sent.data + b->sent.len, &seat->verdict, sizeof seat->verdict);
        b->sent.len += sizeof seat->verdict;
        if (seat->member && seat->member != s) {
            seat->member->first = s->first;
            seat->member->writer = s->writer;
            /* If this bundled request later makes a proposal of its own, it must outbid this
             * ballot, as after a conflict. */
            seat->member->last = s->paxos.ballot.counter;
            seat->member->tries = 1;
            KVI_STRONG_STORY(seat->member, "an earlier request proposes it with its own");
        }
    }
}

bool kvi_strong_bundle_recall(kvi_strong *s, const kvi_object *o)
{
    kvi_strong_bundle *b = s->bundle;
    uint64_t counter = kvi_vv_get(&o->seen, &(kvi_actor){s->writer, KVI_REGISTER_WRITE});
    const kvi_strong_verdict *sent = (const kvi_strong_verdict *)(const void *)b->sent.data;
    size_t count = kvi_strong_bundle_count(b);

    for (size_t row = 0; row < b->sent.len / sizeof *sent; row += count) {
        if (sent[row].counter != counter)
            continue;
        for (size_t i = 0; i < count; i++)
            kvi_strong_bundle_seat(b, i)->verdict = sent[row + i];
        return true;
    }
    return false;
}
