/*
 * The audit of generations for a copied directory; see the header for the contract.
 */
#include "cluster/identity/copied_audit.h"

#include "cluster/ring/preference.h"
#include "cluster/wire/tombstones_format.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

/* The flags of partitions and members. */
enum {
    ASKED = 1,    /* the member has been sent a request */
    PENDING = 2,  /* the member, or a replica of the partition, was asked in this round */
    ANSWERED = 4, /* the member, or a replica of the partition, has answered */
    HIGHER = 8    /* a member has a higher tombstone generation of the partition than this store */
};

struct kvi_copied_audit {
    const kvi_mem *mem;
    kvi_copied_audit_port port;
    kvi_ring *ring;
    const kvi_ring *copied;
    uint8_t *partitions, *members; /* flags of each partition, and of each member in ring order */
    uint32_t partition_count;
    uint32_t open; /* partitions for which no node of their preference list has answered */
    bool needs_senior, has_answers;
    /* Rounds left to ask silent members that already had data when the copy was made. */
    uint32_t senior_rounds;
    uint32_t round, next_partition, pending; /* pending: members that this round waits for */
};

static int copy_ring(const kvi_mem *mem, const kvi_ring *ring, kvi_ring **out)
{
    kvi_buf bytes;
    int err;

    kvi_buf_init(&bytes, mem);
    err = kvi_ring_encode(ring, &bytes);
    if (!err)
        err = kvi_ring_decode(mem, kvi_buf_slice(&bytes), out);
    kvi_buf_deinit(&bytes);
    return err;
}

int kvi_copied_audit_new(const kvi_mem *mem, const kvi_ring *ring, const kvi_ring *copied,
                         const kvi_copied_audit_port *port, kvi_copied_audit **out)
{
    uint32_t members, partitions = UINT32_C(1) << kvi_ring_bits(ring);
    kvi_copied_audit *s;
    int err;

    (void)kvi_ring_members(ring, &members);
    s = kvi_mem_zalloc(mem, 1, sizeof *s + partitions + members);
    if (!s)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to clear a copied store");
    *s = (kvi_copied_audit){
        .mem = mem, .port = *port, .copied = copied, .partition_count = partitions};
    s->partitions = (uint8_t *)(s + 1);
    s->members = s->partitions + partitions;
    s->needs_senior = !kvi_preference_is_bounded(copied) || !kvi_preference_is_bounded(ring);
    s->senior_rounds = s->needs_senior ? KVI_COPIED_AUDIT_ROUNDS + 1 : 0;
    if (kvi_preference_is_bounded(ring))
        s->open = partitions;
    else
        memset(s->partitions, ANSWERED, partitions);
    err = copy_ring(mem, ring, &s->ring);
    if (err) {
        kvi_copied_audit_free(s);
        return err;
    }
    *out = s;
    return KV_OK;
}

void kvi_copied_audit_free(kvi_copied_audit *s)
{
    if (!s)
        return;
    kvi_ring_free(s->ring);
    kvi_mem_free(s->mem, s);
}

const kvi_ring *kvi_copied_audit_ring(const kvi_copied_audit *s)
{
    return s->ring;
}

static uint8_t *flags_of(const kvi_copied_audit *s, const kvi_ring_member *member)
{
    uint32_t count;

    return &s->members[member - kvi_ring_members(s->ring, &count)];
}

/* Sets `flag` on each partition that has no answer yet and has `node` in its preference list.
 * Returns the number of partitions that got the flag. */
static uint32_t mark_listed(kvi_copied_audit *s, uint64_t node, uint8_t flag)
{
    uint32_t count = 0;

    for (uint32_t p = 0; p < s->partition_count; p++) {
        if ((s->partitions[p] & (ANSWERED | flag)) || !kvi_preference_names(s->ring, p, node))
            continue;
        s->partitions[p] |= flag;
        count++;
    }
    return count;
}

static bool has_data(const kvi_ring *ring, uint64_t node)
{
    const kvi_ring_member *member = kvi_ring_member_of(ring, node);

    return member && member->weight > 0 && !member->lost;
}

static bool is_senior(const kvi_copied_audit *s, uint64_t node)
{
    return has_data(s->ring, node) && has_data(s->copied, node);
}

static void ask(kvi_copied_audit *s, const kvi_ring_member *member)
{
    *flags_of(s, member) |= ASKED;
    s->port.ask(s->port.user, member);
}

/* Returns true if the audit still waits for a member that had data when the copy was made. With
 * `asks`, sends each such member a request. The node whose directory was copied is usually dead, so
 * the audit waits for that node only until another such member has answered. */
static bool awaits_seniors(kvi_copied_audit *s, bool asks)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(s->ring, &count);
    bool waits = false;

    for (uint32_t i = 0; i < count && s->senior_rounds > 0; i++) {
        if (s->members[i] & ANSWERED || !is_senior(s, members[i].node_id) ||
            (members[i].node_id == s->port.original && !s->needs_senior))
            continue;
        waits = true;
        if (asks)
            ask(s, &members[i]);
    }
    return waits;
}

static bool is_complete(kvi_copied_audit *s)
{
    return !s->needs_senior && s->open == 0 && !awaits_seniors(s, false);
}

/* Asks a node of the partition's preference list, a different one in each round. */
static void ask_listed(kvi_copied_audit *s, uint32_t partition)
{
    kvi_preference list = kvi_preference_of(s->ring, partition);

    for (unsigned i = 0; i < list.count; i++) {
        const kvi_ring_member *member =
            kvi_ring_member_of(s->ring, list.nodes[(s->round + i) % list.count]);

        if (member->lost || member->missed)
            continue;
        *flags_of(s, member) |= PENDING;
        s->pending++;
        (void)mark_listed(s, member->node_id, PENDING);
        ask(s, member);
        return;
    }
}

static void fill_window(kvi_copied_audit *s)
{
    for (; s->next_partition < s->partition_count && s->pending < KVI_COPIED_AUDIT_WINDOW;
         s->next_partition++)
        if (!(s->partitions[s->next_partition] & (ANSWERED | PENDING)))
            ask_listed(s, s->next_partition);
}

bool kvi_copied_audit_ask(kvi_copied_audit *s)
{
    uint32_t members;

    s->senior_rounds -= s->senior_rounds > 0 && !s->needs_senior;
    if (!awaits_seniors(s, true) && (s->needs_senior || s->open == 0))
        return false;
    (void)kvi_ring_members(s->ring, &members);
    /* Also clears the flag in s->members, which follows s->partitions in memory. */
    for (uint32_t i = 0; i < s->partition_count + members; i++)
        s->partitions[i] &= (uint8_t)~PENDING;
    s->round++;
    s->next_partition = s->pending = 0;
    fill_window(s);
    return true;
}

/* Marks the partitions of `range` as stale if a member's tombstone generation is higher than this
 * store's. `epoch` is the epoch in which the member raised its generation. If s->ring has no such
 * range, the range comes from a later split of the partitions. Such a range is skipped, because no
 * tombstone collection can have completed since this node was added to the ring. */
static void compare_generation(kvi_copied_audit *s, uint32_t range, uint64_t generation,
                               uint64_t epoch)
{
    const kvi_ring *ring = s->ring;
    const kvi_ring_member *original = kvi_ring_member_of(ring, s->port.original);
    /* The original is the node whose directory was copied. If it was removed, it may have raised
     * its tombstone generation without telling any member, so equal generations prove nothing.
     * Assume that tombstones were collected if the generation rose after the directory was
     * copied. */
    bool unseen = (!original || original->lost) && epoch > kvi_ring_epoch(s->copied);
    uint64_t first, last;

    if (!kvi_ring_has_range(ring, range))
        return;
    first = kvi_ring_range_tokens(ring, range, &last);
    for (uint32_t p = kvi_ring_partition(ring, first); p <= kvi_ring_partition(ring, last); p++) {
        uint32_t own = kvi_ring_range(ring, kvi_ring_first_token(ring, p));

        if (unseen || generation > s->port.generation(s->port.user, ring, own))
            s->partitions[p] |= HIGHER;
    }
}

bool kvi_copied_audit_take(kvi_copied_audit *s, uint64_t from, kvi_slice list)
{
    const kvi_ring_member *member = kvi_ring_member_of(s->ring, from);
    const uint8_t *items = kvi_slice_bytes(list);
    uint8_t *flags = member ? flags_of(s, member) : NULL;
    uint64_t epoch = UINT64_MAX;

    if (!flags || (*flags & (ASKED | ANSWERED)) != ASKED || is_complete(s))
        return false;
    *flags |= ANSWERED;
    s->has_answers = true;
    s->pending -= (*flags & PENDING) != 0;
    for (size_t at = 0; at + KVI_WIRE_GENERATION_LEN <= list.len; at += KVI_WIRE_GENERATION_LEN) {
        uint32_t range = kvi_get_u32(items + at);

        if (!(range & KVI_COPIED_AUDIT_EPOCH))
            compare_generation(s, range, kvi_get_u64(items + at + 4), epoch);
        epoch = range & KVI_COPIED_AUDIT_EPOCH ? kvi_get_u64(items + at + 4) : UINT64_MAX;
    }
    s->open -= mark_listed(s, from, ANSWERED);
    s->needs_senior = s->needs_senior && !is_senior(s, from);
    fill_window(s);
    return is_complete(s);
}

bool kvi_copied_audit_has_answers(const kvi_copied_audit *s)
{
    return s->has_answers;
}

bool kvi_copied_audit_is_stale(const kvi_copied_audit *s, uint32_t partition)
{
    return s->needs_senior || (s->partitions[partition] & (ANSWERED | HIGHER)) != ANSWERED;
}
