/*
 * Simulates power loss on a disk: the names and the files that survive. See sim_fs.h for the
 * variants, sim_disk.h for the data structures, sim_inode_crash.c for what survives of one file.
 */
#include "sim/sim_disk.h"
#include "system/base/check.h"

/* Collects the names that survive the crash. They refer to the inodes of the directory `from`. */
static int names_left(const kvi_sim_dir *from, enum kvi_sim_crash variant, kvi_sim_rng *rng,
                      kvi_sim_names *left)
{
    uint32_t ppm = KVI_SIM_ALWAYS_PPM;
    int err = kvi_sim_names_copy(left, &from->durable);

    if (err || variant == KVI_SIM_DROP || from->change_count == 0)
        return err;
    if (variant != KVI_SIM_KEEP)
        ppm = kvi_sim_draw_survival_rate(rng);
    return kvi_sim_dir_replay(from, left, ppm, rng);
}

static int copy_file(kvi_sim_fs *to_fs, kvi_sim_dir *to, const kvi_sim_entry *entry,
                     enum kvi_sim_crash variant, kvi_sim_rng *rng)
{
    kvi_sim_inode *node;
    int err = kvi_sim_inode_crash_copy(entry->node, variant, rng, &node);

    if (err)
        return err;
    kvi_sim_fs_adopt(to_fs, node);
    err = kvi_sim_dir_set_current(to, entry->name, node);
    node->changed = entry->node->changed;
    kvi_sim_inode_unref(node);
    return err;
}

static int copy_dir(const kvi_sim_dir *from, kvi_sim_fs *to_fs, enum kvi_sim_crash variant,
                    kvi_sim_rng *rng)
{
    kvi_sim_names left;
    kvi_sim_dir *to;
    int err;

    if (from->name_unsynced && variant != KVI_SIM_KEEP &&
        (variant == KVI_SIM_DROP || kvi_sim_rng_chance(rng, KVI_SIM_ALWAYS_PPM / 2)))
        return KV_OK;
    kvi_sim_names_init(&left, to_fs->mem);
    err = kvi_sim_fs_add_dir(to_fs, from->path, &to);
    if (err == KV_OK)
        err = names_left(from, variant, rng, &left);
    for (size_t i = 0; err == KV_OK && i < left.count; i++)
        err = copy_file(to_fs, to, &left.entries[i], variant, rng);
    if (err == KV_OK) {
        to->changed = from->changed;
        err = kvi_sim_names_copy(&to->durable, &to->current);
    }
    kvi_sim_names_deinit(&left);
    return err;
}

int kvi_sim_fs_crash_copy(kvi_sim_fs *src, enum kvi_sim_crash variant, uint64_t seed,
                          kvi_sim_fs **out)
{
    kvi_sim_fs *fs;
    kvi_sim_rng rng;
    int err = kvi_sim_fs_new(src->mem, seed, &fs);

    if (err)
        return err;
    KVI_ASSERT(variant < KVI_SIM_CRASHES);
    kvi_sim_rng_init(&rng, seed ^ (uint64_t)variant << 56);
    KVI_LIST_EACH(at, &src->dirs) {
        err = copy_dir(KVI_CONTAINER_OF(at, kvi_sim_dir, link), fs, variant, &rng);
        if (err) {
            kvi_sim_fs_free(fs);
            return err;
        }
    }
    fs->now_ns = src->now_ns;
    *out = fs;
    return KV_OK;
}
