/*
 * The proofs of joining nodes; see the header for the contract.
 */
#include "cluster/decisions/join_proof.h"

#include <string.h>

#include "cluster/ring/policy.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "system/base/hash.h"

#define PROOF_SEED  UINT64_C(0x70726f6f66) /* "proof" in ASCII */
#define STRONG_BIT  UINT64_C(1)            /* this bit is set in every proof */
#define FLIPPED_BIT UINT64_C(2)

enum kvi_join_level kvi_join_level_of(const kvi_ring *ring)
{
    if (kvi_ring_is_serializable(ring))
        return KVI_JOIN_SERIALIZABLE;
    if (kvi_ring_has_changed_policy(ring))
        return KVI_JOIN_POLICY;
    if (kvi_ring_splits(ring) > 0 || kvi_ring_is_full(ring))
        return KVI_JOIN_SPLIT;
    return kvi_ring_has_strong(ring) ? KVI_JOIN_STRONG : KVI_JOIN_ANY;
}

uint64_t kvi_join_proof(const kvi_ring *ring, enum kvi_join_level level, uint64_t node_id,
                        const char *address)
{
    const uint64_t *secret = kvi_ring_secret(ring);
    uint8_t bytes[16]; /* the secret in little-endian order, so that all machines agree */
    uint64_t key;

    kvi_put_u64(bytes, secret[0]);
    kvi_put_u64(bytes + 8, secret[1]);
    key = kvi_hash64(bytes, sizeof bytes, PROOF_SEED + (uint64_t)level);
    return kvi_hash64(address, strlen(address), kvi_mix64(key ^ node_id)) | STRONG_BIT;
}

kvi_wire_join_answer kvi_join_challenge(enum kvi_join_level level, uint64_t proof)
{
    static const int codes[] = {[KVI_JOIN_SPLIT] = KV_ENOTSUP,
                                [KVI_JOIN_POLICY] = KV_EFORMAT,
                                [KVI_JOIN_SERIALIZABLE] = KV_ELAYOUT};

    if (level >= KVI_JOIN_SPLIT)
        return (kvi_wire_join_answer){.err = codes[level], .proof = proof ^ FLIPPED_BIT};
    return (kvi_wire_join_answer){.proof = level == KVI_JOIN_STRONG ? proof & ~STRONG_BIT : proof};
}

uint64_t kvi_join_respond(const kvi_wire_join_answer *challenge, bool serializable)
{
    bool flipped = serializable || challenge->err == KV_ENOTSUP || challenge->err == KV_EFORMAT;

    if (serializable != (challenge->err == KV_ELAYOUT)) {
        kvi_error_note("%s", serializable ? KVI_RING_LACKS_MODE : KVI_RING_NEEDS_MODE);
        return 0;
    }
    return (challenge->proof ^ (flipped ? FLIPPED_BIT : 0)) | STRONG_BIT;
}

int kvi_join_check(enum kvi_join_level level, uint64_t proof, uint64_t sent)
{
    if (sent == proof)
        return KV_OK;
    return sent == kvi_join_challenge(level, proof).proof ? KV_ENOTSUP : KV_ENOTFOUND;
}
