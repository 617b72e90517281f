/*
 * Edits, and applying them to versions; see version.h for the contract.
 *
 * Each level of the new version is a merge of the remaining files of the old one, which are in
 * order, and the sorted new files. That is one pass, with a lookup of each file number in the edit.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "engine/manifest/version_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/sort.h"

#define EDIT_CAP_MIN 8u

/* --- edits -------------------------------------------------------------------------------- */

void kvi_version_edit_init(kvi_version_edit *e, const kvi_mem *mem)
{
    *e = (kvi_version_edit){.mem = mem};
    kvi_range_tombstone_edit_init(&e->ranges, mem);
}

void kvi_version_edit_deinit(kvi_version_edit *e)
{
    for (uint32_t i = 0; i < e->add_count; i++)
        kvi_version_file_unref(e->adds[i].file);
    kvi_mem_free(e->mem, e->adds);
    kvi_mem_free(e->mem, e->removes);
    kvi_range_tombstone_edit_deinit(&e->ranges);
    kvi_version_edit_init(e, e->mem);
}

/* Makes space for one more element of size bytes. */
static int grow(const kvi_mem *mem, void **array, uint32_t count, uint32_t *cap, size_t size)
{
    uint32_t more = *cap > 0 ? *cap * 2 : EDIT_CAP_MIN;
    void *bigger;

    KVI_ASSERT(count <= *cap);
    if (count < *cap)
        return KV_OK;
    if (count >= KVI_VERSION_FILES_MAX)
        return kvi_error_set(KV_ENOSPC, "a manifest edit would exceed the limit of %u tables",
                             KVI_VERSION_FILES_MAX);
    bigger = kvi_mem_resize(mem, *array, more * size);
    if (!bigger)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an edit of %" PRIu32 " tables",
                             more);
    *array = bigger;
    *cap = more;
    return KV_OK;
}

int kvi_version_edit_add(kvi_version_edit *e, uint32_t level, kvi_version_file *file)
{
    void *adds = e->adds;
    int err;

    KVI_ASSERT(level < KVI_LSM_LEVELS && file);
    err = grow(e->mem, &adds, e->add_count, &e->add_cap, sizeof *e->adds);
    e->adds = adds;
    if (err) {
        kvi_version_file_unref(file);
        return err;
    }
    e->adds[e->add_count++] = (struct kvi_version_edit_add){level, file};
    return KV_OK;
}

int kvi_version_edit_remove(kvi_version_edit *e, uint32_t level, uint64_t number)
{
    void *removes = e->removes;
    int err;

    KVI_ASSERT(level < KVI_LSM_LEVELS);
    err = grow(e->mem, &removes, e->remove_count, &e->remove_cap, sizeof *e->removes);
    e->removes = removes;
    if (!err)
        e->removes[e->remove_count++] = (struct kvi_version_edit_remove){level, number};
    return err;
}

/* --- edits indexed by file number --------------------------------------------------------- */

typedef const struct kvi_version_edit_add *add_ref;
typedef const struct kvi_version_edit_remove *remove_ref;

typedef struct edit_index {
    const kvi_version_edit *edit;
    void *memory;             /* one allocation for the three arrays */
    add_ref *adds;            /* sorted by number */
    remove_ref *removes;      /* sorted by number */
    kvi_version_file **fresh; /* space for the files added to one level */
} edit_index;

static int compare(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int add_cmp(const void *a, const void *b)
{
    return compare((*(const add_ref *)a)->file->number, (*(const add_ref *)b)->file->number);
}

static int remove_cmp(const void *a, const void *b)
{
    return compare((*(const remove_ref *)a)->number, (*(const remove_ref *)b)->number);
}

static int add_find(const void *number, const void *add)
{
    return compare(*(const uint64_t *)number, (*(const add_ref *)add)->file->number);
}

static int remove_find(const void *number, const void *remove)
{
    return compare(*(const uint64_t *)number, (*(const remove_ref *)remove)->number);
}

static bool is_added(const edit_index *x, uint64_t number)
{
    return x->edit->add_count > 0 &&
           bsearch(&number, x->adds, x->edit->add_count, sizeof *x->adds, add_find);
}

static bool is_removed(const edit_index *x, uint32_t level, uint64_t number)
{
    const remove_ref *found = NULL;

    if (x->edit->remove_count > 0)
        found =
            bsearch(&number, x->removes, x->edit->remove_count, sizeof *x->removes, remove_find);
    return found && (*found)->level == level;
}

/* Builds a lookup index of the tables that a version edit adds and removes. On success the caller
 * frees x->memory. */
static int index_edit(edit_index *x, const kvi_mem *mem, const kvi_version_edit *e)
{
    size_t adds = e->add_count, removes = e->remove_count;

    x->edit = e;
    x->memory = kvi_mem_zalloc(mem, adds * 2 + removes, sizeof(void *));
    if (!x->memory)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an edit of %zu tables",
                             adds + removes);
    x->adds = x->memory;
    x->removes = (remove_ref *)(void *)(x->adds + adds);
    x->fresh = (kvi_version_file **)(void *)(x->removes + removes);
    for (size_t i = 0; i < adds; i++)
        x->adds[i] = &e->adds[i];
    for (size_t i = 0; i < removes; i++)
        x->removes[i] = &e->removes[i];
    kvi_sort(x->adds, adds, sizeof *x->adds, add_cmp);
    kvi_sort(x->removes, removes, sizeof *x->removes, remove_cmp);
    return KV_OK;
}

static int added_twice(uint64_t number)
{
    return kvi_error_set(
        KV_ECORRUPT, "a manifest edit adds table %06" PRIu64 ".sst, which already exists", number);
}

/* --- applying ----------------------------------------------------------------------------- */

/* Fills in one level of v. Adds the number of files that it leaves out to *removed. */
static int apply_level(const kvi_version *base, const edit_index *x, uint32_t level, kvi_version *v,
                       uint32_t *removed)
{
    kvi_version_file **files = v->level[level].files;
    uint32_t count = 0, fresh_count = 0, next = 0;

    for (uint32_t i = 0; i < x->edit->add_count; i++) {
        if (x->edit->adds[i].level == level)
            x->fresh[fresh_count++] = x->edit->adds[i].file;
    }
    kvi_version_files_sort(x->fresh, fresh_count, level);
    for (uint32_t i = 0; i < base->level[level].count; i++) {
        kvi_version_file *f = base->level[level].files[i];

        if (is_removed(x, level, f->number)) {
            ++*removed;
            continue;
        }
        if (is_added(x, f->number))
            return added_twice(f->number);
        while (next < fresh_count && kvi_version_file_order(level, x->fresh[next], f) < 0)
            files[count++] = x->fresh[next++];
        files[count++] = f;
    }
    while (next < fresh_count)
        files[count++] = x->fresh[next++];
    v->level[level].count = count;
    return KV_OK;
}

static int apply_levels(const kvi_version *base, const edit_index *x, kvi_version *v)
{
    const kvi_version_edit *e = x->edit;
    uint32_t removed = 0;

    for (uint32_t i = 1; i < e->add_count; i++) {
        if (x->adds[i - 1]->file->number == x->adds[i]->file->number)
            return added_twice(x->adds[i]->file->number);
    }
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++) {
        int err = apply_level(base, x, level, v, &removed);

        if (err)
            return err;
    }
    if (removed < e->remove_count)
        return kvi_error_set(KV_ECORRUPT,
                             "a manifest edit removes %" PRIu32 " tables, but only %" PRIu32
                             " of them are in the levels that it names",
                             e->remove_count, removed);
    return KV_OK;
}

/* Applies the edit to the range tombstones. Most edits leave them unchanged. */
static int apply_ranges(const kvi_version *base, const kvi_version_edit *e,
                        kvi_range_tombstones **out)
{
    if (e->ranges.added.len > 0 || e->ranges.removed.len > 0)
        return kvi_range_tombstones_stack(base->mem, base->ranges, &e->ranges, out);
    kvi_range_tombstones_ref(base->ranges);
    *out = base->ranges;
    return KV_OK;
}

int kvi_version_apply(kvi_version *base, const kvi_version_edit *e, kvi_version **out)
{
    uint32_t cap[KVI_LSM_LEVELS];
    kvi_range_tombstones *ranges = NULL;
    kvi_version *v;
    edit_index x;
    int err = index_edit(&x, base->mem, e);

    if (err)
        return err;
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        cap[level] = base->level[level].count;
    for (uint32_t i = 0; i < e->add_count; i++)
        cap[e->adds[i].level]++;
    v = kvi_version_alloc(base->mem, cap);
    err = v ? apply_levels(base, &x, v) : KV_ENOMEM;
    if (!err)
        err = apply_ranges(base, e, &ranges);
    if (!err)
        err = kvi_version_seal(v);
    kvi_mem_free(base->mem, x.memory);
    if (err) {
        kvi_range_tombstones_unref(ranges);
        kvi_mem_free(base->mem, v);
        return err;
    }
    v->ranges = ranges;
    v->edits = base->edits + 1;
    *out = v;
    return KV_OK;
}
