/*
 * What this node knows of its seeds, and why members do not answer. The transport reports failed
 * connections (kv_connect_failed()). This file names the cause in the error details of failed
 * requests, and tells bootstrap.c whether a seed may have a cluster.
 *
 * 1. An error detail names one seed: the seed that the node waits for before it creates a cluster,
 *    or else the seed with the gravest fault. The text about a fault never replaces an error detail
 *    that a seed has sent.
 * 2. A seed that refuses the handshake may belong to a cluster. So a node that would create a
 *    cluster remembers the refusal even if that seed stops. It forgets the refusal when another
 *    node asks it for admission.
 * 3. If no seed has a usable address, no seed was asked, so a cluster may exist in this case too.
 * 4. A seed that can be reached may belong to a cluster until it answers otherwise (question.c).
 *    With KV_TRANSPORT_REPORTS, a seed counts as reachable unless a failure was reported. Without
 *    that flag, a silent seed counts as unreachable.
 * 5. The transport does not report that a seed has started, or that its name has begun to resolve.
 *    So "down" and "unusable address" count only for KVI_SEEDS_REPORT_NS after their last report.
 *
 * All functions run on the node's owner thread.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/membership/impl.h"
#include "system/base/check.h"

#define UNANSWERED "no seed has answered yet"
#define QUOTED_MAX 128u /* most bytes of an address in an error message, including the NUL */
#define CAUSE_MAX  256u /* most bytes of a failure's cause in an error text, with the NUL */

/* The faults of a seed, from the least to the most severe. DENIES is no fault: the seed has said
 * that it is in no cluster. */
enum fault { DENIES, SILENT, DOWN, INVALID, REFUSES };

/** Copies as much of text as fits. Escapes control characters, so that an error detail stays one
 *  line and reveals a stray newline in a seed's address. */
static const char *escaped(const char *text, char *out, size_t cap)
{
    size_t len = 0;

    for (; *text && len + sizeof "\\x00" <= cap; text++) {
        unsigned char c = (unsigned char)*text;

        if (c == '\n' || c == '\r')
            len += (size_t)snprintf(out + len, cap - len, "\\%c", c == '\n' ? 'n' : 'r');
        else if (c < ' ' || c == 0x7f)
            len += (size_t)snprintf(out + len, cap - len, "\\x%02x", (unsigned)c);
        else
            out[len++] = *text;
    }
    out[len] = '\0';
    return out;
}

static void describe(char *out, size_t cap, const char *before, const char *address,
                     enum fault fault, const char *why)
{
    static const char *const verbs[] = {
        [DENIES] = "no cluster at",
        [SILENT] = "no answer from",
        [DOWN] = "cannot reach",
        [INVALID] = "cannot use",
        [REFUSES] = "the handshake failed with",
    };
    char quoted[QUOTED_MAX], cause[CAUSE_MAX];

    (void)snprintf(out, cap, "%.80s%.32s \"%s\"%s%s", before, verbs[fault],
                   escaped(address, quoted, sizeof quoted), why[0] ? ": " : "",
                   escaped(why, cause, sizeof cause));
}

/* --- before this node has a cluster ----------------------------------------------------------- */

bool kvi_seeds_is_other(const kvi_membership *m, uint32_t seed)
{
    return strcmp(m->local->join.seeds[seed], m->local->advertise) != 0;
}

int kvi_seeds_open(kvi_membership *m, const char *const *seeds, size_t count)
{
    const char *others[KVI_SEEDS_MAX];
    uint32_t other_count = 0;

    KVI_ASSERT(count <= KVI_SEEDS_MAX);
    memset(m->seeds.faults, SILENT, sizeof m->seeds.faults);
    for (uint32_t i = 0; i < count; i++) {
        int err = kvi_local_add_seed(m->local, seeds[i]);

        if (err)
            return err;
        if (!kvi_seeds_is_other(m, i))
            continue;
        others[other_count++] = m->local->join.seeds[i];
        m->startup.seeds |= UINT64_C(1) << i;
    }
    /* Gossip pings the seeds while it knows no living member, because all addresses may have
     * changed. */
    return kvi_gossip_set_seeds(m->local->gossip, others, other_count);
}

/** Returns the current fault of a seed. DOWN and INVALID expire after KVI_SEEDS_REPORT_NS, because
 *  the transport does not report that a seed has recovered. */
static enum fault fault_of(const kvi_membership *m, uint32_t seed)
{
    enum fault fault = (enum fault)m->seeds.faults[seed];
    bool is_old = m->cluster->now_ns >= m->seeds.reported_ns[seed] + KVI_SEEDS_REPORT_NS;

    return is_old && (fault == DOWN || fault == INVALID) ? SILENT : fault;
}

static void name_seed(kvi_membership *m, uint32_t seed, const char *why)
{
    m->seeds.named = seed;
    m->local->why_is_silence = true;
    describe(m->local->why, sizeof m->local->why,
             m->bootstrap.at != 0 ? UNANSWERED ", and no cluster was created: " : UNANSWERED ": ",
             m->local->join.seeds[seed], fault_of(m, seed), why);
}

void kvi_seeds_begin(kvi_membership *m)
{
    uint32_t seed = 0;

    while (seed + 1 < m->local->join.seed_count && !kvi_seeds_is_other(m, seed))
        seed++;
    name_seed(m, seed, "");
}

static void seed_failed(kvi_membership *m, uint32_t seed, enum fault fault, const char *why)
{
    kvi_seeds *s = &m->seeds;

    if (m->bootstrap.at != 0 && s->faults[seed] == REFUSES && fault != REFUSES)
        return;
    s->faults[seed] = (uint8_t)fault;
    s->reported_ns[seed] = m->cluster->now_ns;
    if (fault < s->faults[s->named] || (s->awaited && seed != s->named && fault != REFUSES))
        return;
    /* If the store's directory is a copy, report a refused handshake instead of the usual advice to
     * open it with KV_RESTORED. That flag does not help against a wrong key. */
    if (m->local->why_is_silence ||
        (m->identity->copy.ring && fault == REFUSES && !kvi_local_is_out(m->local)))
        name_seed(m, seed, why);
}

void kvi_seeds_denies(kvi_membership *m, uint32_t seed)
{
    m->seeds.faults[seed] = DENIES;
}

void kvi_seeds_cluster_exists(kvi_membership *m)
{
    if (m->bootstrap.at == 0)
        return;
    m->bootstrap.at = 0;
    m->seeds.awaited = false;
    /* Stop announcing that this node may create a cluster, or others would try to join it. */
    m->local->join.proof = 0;
    kvi_local_log(m->local, KV_LOG_WARN, "joins-instead-of-creating",
                  kvi_log_id("node", m->cluster->self));
}

bool kvi_seeds_may_hide_cluster(const kvi_membership *m)
{
    bool all_invalid = true;

    for (uint32_t i = 0; i < m->local->join.seed_count; i++) {
        if (!kvi_seeds_is_other(m, i))
            continue;
        if (fault_of(m, i) == REFUSES)
            return true;
        all_invalid = all_invalid && fault_of(m, i) == INVALID;
    }
    return all_invalid;
}

bool kvi_seeds_await_denial(kvi_membership *m)
{
    const kv_transport *transport = m->local->peers->transport;

    m->seeds.awaited = false;
    if (!transport || !(transport->flags & KV_TRANSPORT_REPORTS))
        return false;
    for (uint32_t i = 0; i < m->local->join.seed_count && !m->seeds.awaited; i++) {
        m->seeds.awaited = kvi_seeds_is_other(m, i) && fault_of(m, i) == SILENT;
        if (m->seeds.awaited)
            name_seed(m, i, "it may be in a cluster");
    }
    return m->seeds.awaited;
}

void kvi_seeds_forget_faults(kvi_membership *m)
{
    for (uint32_t i = 0; i < m->local->join.seed_count; i++)
        if (m->seeds.faults[i] > DOWN)
            m->seeds.faults[i] = SILENT;
}

/* --- in a cluster ----------------------------------------------------------------------------- */

/** Returns true if this is the address of a member, or of a seed of a client. A client's seed
 *  counts because it may be a forwarded port, and the client's only way to the cluster. */
static bool is_of_cluster(const kvi_membership *m, const char *address)
{
    for (uint32_t i = 0; m->cluster->outside && i < m->local->join.seed_count; i++)
        if (strcmp(m->local->join.seeds[i], address) == 0)
            return true;
    KVI_MAP_EACH(i, &m->local->peers->map) {
        const kvi_peer *peer = kvi_map_at(&m->local->peers->map, i)->value;

        if (peer->member && strcmp(peer->address, address) == 0)
            return true;
    }
    return false;
}

static void member_failed(kvi_membership *m, const char *address, enum fault fault, const char *why)
{
    kvi_seeds *s = &m->seeds;

    if (fault != REFUSES) {
        kvi_membership_heard(m, address);
        return;
    }
    if (!is_of_cluster(m, address))
        return;
    (void)snprintf(s->refuser, sizeof s->refuser, "%s", address);
    describe(s->refusal, sizeof s->refusal, "; ", address, fault, why);
    m->cluster->refusal = s->refusal;
}

void kvi_membership_refused_unauthenticated(kvi_membership *m)
{
    if (m->cluster->refusal)
        return;
    /* Name no peer, so that a message from any peer clears the refusal. */
    m->seeds.refuser[0] = '\0';
    m->cluster->refusal = "; this store refuses peers that are not authenticated: set "
                          "kv_peer.identity in the transport, or KV_TRUSTED_NETWORK";
}

void kvi_membership_heard(kvi_membership *m, const char *address)
{
    if (m->cluster->refusal && (!m->seeds.refuser[0] || strcmp(m->seeds.refuser, address) == 0))
        m->cluster->refusal = NULL;
}

void kvi_membership_connect_failed(kvi_membership *m, const char *address, int err, const char *why)
{
    enum fault fault = err == KV_EACCES ? REFUSES : err == KV_EINVAL ? INVALID : DOWN;

    if (m->ring) {
        member_failed(m, address, fault, why);
        return;
    }
    for (uint32_t i = 0; i < m->local->join.seed_count; i++)
        if (strcmp(m->local->join.seeds[i], address) == 0)
            seed_failed(m, i, fault, why);
}
