/*
 * Why seeds and members do not answer. The transport reports failed connections
 * (kv_connect_failed()). This file names the cause in the details of failed requests, and tells
 * bootstrap.c whether it may take the silence of the seeds for the absence of a cluster.
 *
 * 1. A detail names one seed: one with the gravest fault. It never replaces the answer of a seed.
 * 2. A seed that refuses the handshake may belong to a cluster. So a node that would create one
 *    remembers the refusal even if that seed stops, until another node asks it for admission.
 * 3. If no seed is a usable address, no seed was asked. That ends without a report when a host name
 *    begins to resolve, so it counts only for KVI_SEEDS_INVALID_NS after the last report.
 *
 * The node's owner thread.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/membership/impl.h"

#define UNANSWERED "no seed has answered yet"
#define QUOTED_MAX 128u /* bytes of an address in a detail, with the NUL */
#define CAUSE_MAX  256u /* the same for a cause */

/* In the order of their gravity. */
enum fault { SILENT, DOWN, INVALID, REFUSES };

/** Copies as much of text as fits. Escapes control characters, so that a detail stays one line and
 *  shows a line end that was read with a seed. */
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

static void name_seed(kvi_membership *m, uint32_t seed, const char *why)
{
    m->seeds.named = seed;
    m->local->why_is_silence = true;
    describe(m->local->why, sizeof m->local->why,
             m->bootstrap.at != 0 ? UNANSWERED ", and no cluster was created: " : UNANSWERED ": ",
             m->local->join.seeds[seed], (enum fault)m->seeds.faults[seed], why);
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
    if (fault == INVALID)
        s->invalid_until_ns = m->cluster->now_ns + KVI_SEEDS_INVALID_NS;
    if (s->faults[seed] < s->faults[s->named])
        return;
    /* The reason of a copied directory suggests KV_RESTORED, which is no remedy for a wrong key. */
    if (m->local->why_is_silence || (m->identity->copy.ring && fault == REFUSES && !m->local->gone))
        name_seed(m, seed, why);
}

bool kvi_seeds_may_hide_cluster(const kvi_membership *m)
{
    bool all_invalid = m->cluster->now_ns < m->seeds.invalid_until_ns;

    for (uint32_t i = 0; i < m->local->join.seed_count; i++) {
        if (!kvi_seeds_is_other(m, i))
            continue;
        if (m->seeds.faults[i] == REFUSES)
            return true;
        all_invalid = all_invalid && m->seeds.faults[i] == INVALID;
    }
    return all_invalid;
}

void kvi_seeds_forget_faults(kvi_membership *m)
{
    memset(m->seeds.faults, SILENT, sizeof m->seeds.faults);
}

/* --- in a cluster ----------------------------------------------------------------------------- */

/** Returns true if this is the address of a member, or of a seed of a client. That seed may be a
 *  port forward, and the client's only way to the cluster. */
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

void kvi_membership_heard(kvi_membership *m, const char *address)
{
    if (m->cluster->refusal && strcmp(m->seeds.refuser, address) == 0)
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
