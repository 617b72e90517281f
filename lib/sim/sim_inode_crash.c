/*
 * What a power loss or a failed sync leaves of a file. See sim_fs.h for the variants of a power
 * loss, sim_inode.h for the contract.
 *
 * The surviving file is its durable image plus the surviving part of the unsynced data. Depending
 * on the variant that part is everything, a subset of the write calls in order, or a subset of the
 * changed sectors or pages. A failed sync does the same to the file in place.
 */
#include <string.h>

#include "sim/sim_disk.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

/** Probability that a crash keeps a file's new size but loses the last bytes written. */
#define SIZE_ALONE_PPM 250000u

uint32_t kvi_sim_draw_survival_rate(kvi_sim_rng *rng)
{
    static const uint32_t rates[] = {62500, 250000, 500000, 750000, 937500};

    return rates[kvi_sim_rng_below(rng, sizeof rates / sizeof rates[0])];
}

/* Returns whether the `unit` bytes at `at` in a page have changed since the last sync. If the
 * durable image has no such page yet, the whole current page is new, even if it is zero. */
static bool unit_changed(const kvi_sim_slot *slot, size_t at, size_t unit)
{
    if (!slot->disk)
        return slot->cur != NULL;
    if (!slot->cur)
        return false;
    return memcmp(slot->cur->bytes + at, slot->disk->bytes + at, unit) != 0;
}

static int lay_units(const kvi_sim_inode *from, kvi_sim_inode *to, size_t unit, uint32_t ppm,
                     kvi_sim_rng *rng)
{
    for (size_t i = 0; i < from->count; i++) {
        const kvi_sim_slot *slot = &from->slots[i];

        for (size_t at = 0; slot->dirty && at < KVI_SIM_PAGE; at += unit) {
            uint64_t offset = (uint64_t)i * KVI_SIM_PAGE + at;
            int err;

            if (offset >= from->cur_size || !unit_changed(slot, at, unit) ||
                !kvi_sim_rng_chance(rng, ppm))
                continue;
            err = kvi_sim_inode_write_durable(to, offset, slot->cur->bytes + at,
                                              (size_t)kvi_min_u64(unit, from->cur_size - offset));
            if (err)
                return err;
        }
    }
    return KV_OK;
}

static int lay_ops(const kvi_sim_inode *from, kvi_sim_inode *to, bool cut, uint32_t ppm,
                   kvi_sim_rng *rng)
{
    for (size_t i = 0; i < from->op_count; i++) {
        const kvi_sim_op *op = &from->ops[i];
        size_t len = op->len;
        int err;

        if (!kvi_sim_rng_chance(rng, ppm))
            continue;
        if (cut && kvi_sim_rng_chance(rng, KVI_SIM_ALWAYS_PPM / 2))
            len = (size_t)kvi_sim_rng_below(rng, len + 1);
        err = kvi_sim_inode_write_durable(to, op->offset, from->op_bytes.data + op->at, len);
        if (err)
            return err;
    }
    return KV_OK;
}

static void lay_all(const kvi_sim_inode *from, kvi_sim_inode *to)
{
    for (size_t i = 0; i < from->count; i++)
        if (from->slots[i].dirty)
            kvi_sim_page_replace(&to->slots[i].disk, from->slots[i].cur, to->mem);
    to->disk_size = kvi_sim_inode_size_after_sync(from);
}

/* Fills some of the pages that were allocated on disk, but never written, with random bytes. These
 * stand for the remains of other files. */
static int lay_remains(const kvi_sim_inode *from, kvi_sim_inode *to, kvi_sim_rng rng)
{
    uint8_t remains[KVI_SIM_PAGE];
    int err = KV_OK;

    for (size_t i = 0; err == KV_OK && i < from->count; i++) {
        uint64_t at = (uint64_t)i * KVI_SIM_PAGE;

        if (at >= to->disk_size || !from->slots[i].dirty || !from->slots[i].cur ||
            to->slots[i].disk || kvi_sim_rng_below(&rng, 2) == 0)
            continue;
        for (size_t k = 0; k < sizeof remains; k += sizeof(uint64_t))
            kvi_put_u64(remains + k, kvi_sim_rng_next(&rng));
        err = kvi_sim_inode_write_durable(to, at, remains,
                                          (size_t)kvi_min_u64(sizeof remains, to->disk_size - at));
    }
    return err;
}

static int lay_some(const kvi_sim_inode *from, kvi_sim_inode *to, enum kvi_sim_crash variant,
                    kvi_sim_rng *rng)
{
    uint32_t ppm = kvi_sim_draw_survival_rate(rng);
    bool units = variant == KVI_SIM_TORN_512 || variant == KVI_SIM_TORN_4096;
    int err = KV_OK;

    if (units) {
        size_t unit = variant == KVI_SIM_TORN_512 ? KVI_SIM_SECTOR : KVI_SIM_PAGE;

        err = lay_units(from, to, unit, ppm, rng);
    } else {
        if (from->loose)
            err = lay_units(from, to, KVI_SIM_SECTOR, ppm, rng);
        if (err == KV_OK)
            err = lay_ops(from, to, variant == KVI_SIM_TORN_1, ppm, rng);
    }
    if (from->size_dirty && kvi_sim_rng_chance(rng, SIZE_ALONE_PPM))
        to->disk_size = from->cur_size;
    return err == KV_OK && units ? lay_remains(from, to, *rng) : err;
}

/* Resets the file's cached contents to its durable contents. Page slots past the end of the file
 * are empty. */
static void settle(kvi_sim_inode *n)
{
    n->count = (size_t)((n->disk_size + KVI_SIM_PAGE - 1) / KVI_SIM_PAGE);
    for (size_t i = 0; i < n->count; i++)
        kvi_sim_page_replace(&n->slots[i].cur, n->slots[i].disk, n->mem);
    n->cur_size = n->disk_size;
}

int kvi_sim_inode_crash_copy(kvi_sim_inode *n, enum kvi_sim_crash variant, kvi_sim_rng *rng,
                             kvi_sim_inode **out)
{
    kvi_sim_inode *to = NULL;
    int err = kvi_sim_inode_new(n->mem, &to);

    if (err == KV_OK)
        err = kvi_sim_inode_reserve(to, (uint64_t)n->count * KVI_SIM_PAGE);
    if (err)
        goto fail;
    for (size_t i = 0; i < n->count; i++)
        kvi_sim_page_replace(&to->slots[i].disk, n->slots[i].disk, to->mem);
    to->born = n->born;
    to->disk_size = n->disk_size;
    if (variant == KVI_SIM_KEEP)
        lay_all(n, to);
    else if (variant != KVI_SIM_DROP)
        err = lay_some(n, to, variant, rng);
    if (err)
        goto fail;
    KVI_ASSERT(to->disk_size <= n->cur_size);
    settle(to);
    *out = to;
    return KV_OK;
fail:
    kvi_sim_inode_unref(to);
    return err;
}

int kvi_sim_inode_fail_sync(kvi_sim_inode *n, kvi_sim_rng *rng, bool evict)
{
    kvi_sim_inode *left;
    int err = kvi_sim_inode_crash_copy(n, KVI_SIM_TORN_512, rng, &left);

    if (err)
        return err;
    for (size_t i = 0; i < n->count; i++) {
        kvi_sim_slot *slot = &n->slots[i];

        kvi_sim_page_replace(&slot->disk, i < left->count ? left->slots[i].disk : NULL, n->mem);
        if (slot->dirty && evict)
            kvi_sim_page_replace(&slot->cur, slot->disk, n->mem);
    }
    n->disk_size = left->disk_size;
    kvi_sim_inode_mark_clean(n);
    kvi_sim_inode_unref(left);
    return KV_OK;
}

size_t kvi_sim_inode_evict(kvi_sim_inode *n)
{
    size_t changed = 0;

    for (size_t i = 0; i < n->count; i++) {
        kvi_sim_slot *slot = &n->slots[i];

        if (slot->dirty || slot->cur == slot->disk)
            continue;
        changed += !slot->cur || unit_changed(slot, 0, KVI_SIM_PAGE);
        kvi_sim_page_replace(&slot->cur, slot->disk, n->mem);
    }
    return changed;
}
