/*
 * Counts the encryptions under a store's secret (the key that encrypts its files), and replaces the
 * secret before it is overused. NIST SP 800-38D, section 8.3, allows 2^32 encryptions under one key
 * if the nonces begin at a random number. The limit here is a quarter of 2^32, which leaves a
 * margin for open files, crashes and copies of the store.
 *
 * 1. The count is kept in the file numbers, so that it is durable without a field of its own. Each
 *    edit of the manifest skips a file number for every 4096 encryptions since the previous edit. A
 *    new session counts the records of the log again. Real files use up numbers too, which can only
 *    make the count too high.
 * 2. A renewal writes a new manifest, whose file number is far ahead of the numbers in use. The new
 *    secret applies to files from that number on. The counter of file numbers jumps to that number
 *    only when CURRENT is durable. So no file needs a secret that a crash can lose, and no writer
 *    waits.
 * 3. Open logs and tables keep their secret. A secret stays in the keyring while the directory has
 *    a file that is encrypted with it, because a reader, a checkpoint or an unfinished compaction
 *    may need that file.
 *
 * All functions require `manifest_lock`.
 */
#ifndef KVI_LSM_RENEWAL_H
#define KVI_LSM_RENEWAL_H

#include <stdatomic.h>

#include "engine/crypt/crypt.h"

#define KVI_LSM_SECRET_ENCRYPTIONS (UINT64_C(1) << 30)

typedef struct kvi_lsm kvi_lsm;

typedef struct kvi_lsm_renewal {
    /* The store records its encryptions durably by skipping file numbers. This is the number of
     * this session's encryptions that are already recorded, modulo 2^64. It starts at minus the
     * number of replayed operations, so that these operations are counted again. */
    uint64_t counted;
    /* A failed renewal of the encryption secret is not retried until file numbers reach this
     * value. */
    uint64_t retry_from;
    /* Number of checkpoints that are writing the keyring; the keyring must not change meanwhile. */
    atomic_uint holds;
} kvi_lsm_renewal;

/** The store records how many encryptions it has done by skipping file numbers. Returns how many
 *  numbers the next manifest edit must skip, for the encryptions since the last edit. */
uint64_t kvi_lsm_renewal_skip(const kvi_lsm *l);
/** Advances the next file number by the result of kvi_lsm_renewal_skip(), once the manifest edit
 *  that records this advance is durable. */
void kvi_lsm_renewal_skipped(kvi_lsm *l, uint64_t numbers);

/** If the secret that encrypts new files is due for renewal, sets *out to the new secrets, and *no
 *  to the file number for the manifest that uses them. Otherwise returns KV_ENOTFOUND. */
int kvi_lsm_renewal_prepare(kvi_lsm *l, kvi_crypt **out, uint64_t *no) KVI_NODISCARD;

#endif
