/*
 * The record of a store that was opened from a backup; see the header for the contract.
 */
#include "cluster/identity/backup.h"

#include <string.h>

#include "system/base/bytes.h"
#include "system/base/hash.h"

/* The record holds two hashes, each 0 if unset. OLD_ADDRESS is the hash of the node's address in
 * the backup's ring document. SEPARATED_AT is the hash of the directory and address at which
 * KV_NEW_CLUSTER was applied. */
enum { OLD_ADDRESS, SEPARATED_AT, NUMBERS };

static uint64_t hash_of(const char *address, uint64_t seed)
{
    return kvi_hash64(address, strlen(address), seed) | 1;
}

static int encode_separate(const kvi_ring *ring, kvi_buf *out)
{
    kvi_ring *separate = NULL;
    int err = kvi_ring_separate(ring, &separate);

    if (!err)
        err = kvi_ring_encode(separate, out);
    kvi_ring_free(separate);
    return err;
}

int kvi_backup_encode(kvi_lsm *lsm, const kvi_mem *mem, const kvi_backup_options *ask,
                      uint8_t record[KVI_RECORD_BACKUP_LEN], kvi_buf *ring)
{
    uint64_t numbers[NUMBERS] = {0, 0};
    /* A missing creation time (birth mark) is hashed as 0, to match the records that earlier
     * releases wrote. */
    uint64_t mark = ask->directory->birth_mark;
    uint64_t here = hash_of(ask->address, kvi_mix64(ask->directory->copy) ^
                                              (mark == KVI_DIRECTORY_NO_MARK ? 0 : mark));
    const kvi_ring_member *self;
    kvi_ring *old = NULL;
    int err = kvi_directory_read_numbers(lsm, mem, KVI_RECORD_BACKUP, numbers, NUMBERS);

    if (!err)
        err = kvi_directory_read_ring(lsm, mem, &old);
    if (err || !old)
        return err ? err : KV_ENOTFOUND;
    self = kvi_ring_member_of(old, ask->node_id);
    numbers[OLD_ADDRESS] = 0;
    if (self && strcmp(self->address, ask->address) != 0)
        numbers[OLD_ADDRESS] = hash_of(self->address, 0);
    if (ask->new_cluster && numbers[SEPARATED_AT] != here) {
        numbers[SEPARATED_AT] = here;
        err = encode_separate(old, ring);
    }
    kvi_ring_free(old);
    record[0] = KVI_RECORD_VERSION;
    for (size_t i = 0; i < NUMBERS; i++)
        kvi_put_u64(record + 1 + 8 * i, numbers[i]);
    return err;
}

int kvi_backup_is_from(kvi_lsm *lsm, const kvi_mem *mem, const char *address, bool *out)
{
    uint64_t numbers[NUMBERS] = {0, 0};
    int err = kvi_directory_read_numbers(lsm, mem, KVI_RECORD_BACKUP, numbers, NUMBERS);

    *out = numbers[OLD_ADDRESS] == hash_of(address, 0);
    return err;
}
