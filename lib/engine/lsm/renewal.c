/*
 * The count of encryptions, and the renewal of the secret; see the header for the contract.
 */
#include "engine/lsm/renewal.h"

#include "engine/lsm/engine.h"

#define NUMBERS_BITS 18u /* an encryption secret is used for 2^18 file numbers */
/* A new encryption secret applies only to files this many numbers ahead. Other threads take far
 * fewer file numbers while the manifest with the secret is written, so no file uses the secret
 * before the secret is durable. */
#define AHEAD        (1u << 16)
/* Attempts to replace an encryption secret within that secret's lifetime. */
#define RETRIES      16u

static uint64_t per_number(const kvi_lsm *l)
{
    return kvi_max_u64(l->shape.secret_encryptions >> NUMBERS_BITS, 1);
}

uint64_t kvi_lsm_renewal_skip(const kvi_lsm *l)
{
    const kvi_crypt *c = l->store.crypt;

    return c ? (kvi_crypt_encryptions(c) - l->renewal.counted) / per_number(l) : 0;
}

void kvi_lsm_renewal_skipped(kvi_lsm *l, uint64_t numbers)
{
    atomic_fetch_add(&l->next_file, numbers);
    l->renewal.counted += numbers * per_number(l);
}

int kvi_lsm_renewal_prepare(kvi_lsm *l, kvi_crypt **out, uint64_t *no)
{
    uint64_t next = atomic_load(&l->next_file), lasts = l->shape.secret_encryptions / per_number(l);
    kvi_dir_listing all;
    int err;

    if (!l->store.crypt || next < kvi_crypt_secret_from(l->store.crypt) + lasts ||
        next < l->renewal.retry_from || atomic_load(&l->renewal.holds) > 0)
        return KV_ENOTFOUND;
    l->renewal.retry_from = next + lasts / RETRIES + 1;
    err = kvi_dir_listing_read(&all, l->mem, l->dir);
    if (err)
        return err;
    err = kvi_crypt_copy(l->store.crypt, out);
    for (const kvi_dir_entry *f = all.files; !err && f < all.files + all.count; f++)
        if (f->number > 0 && f->kind != KVI_FILE_NAME_IS_KEPT && f->kind != KVI_FILE_NAME_IS_TMP)
            kvi_crypt_keep(*out, f->number);
    kvi_dir_listing_free(&all);
    *no = next + AHEAD;
    return err ? err : kvi_crypt_renew(*out, *no);
}
