/*
 * Comparing a manifest with the directory; see the header for the contract.
 */
#include "manifest/manifest_check.h"

#include "base/error.h"

bool kvi_manifest_table_exists(const kvi_dir_listing *files, const kvi_version_file *f)
{
    const kvi_dir_entry table = {f->number, KVI_FILE_NAME_IS_TABLE};

    return kvi_dir_entries_have(files->files, files->count, &table);
}

int kvi_manifest_check_tables(const kvi_dir_listing *files, const kvi_version *v)
{
    const kvi_version_file *missing = NULL;
    uint64_t there = 0, listed = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            if (kvi_manifest_table_exists(files, v->level[level].files[i]))
                there++;
            else
                missing = v->level[level].files[i];
        }
    for (size_t i = 0; i < files->count; i++)
        listed += files->files[i].kind == KVI_FILE_NAME_IS_TABLE;
    if (!missing || listed == there)
        return KV_OK;
    return kvi_error_set(KV_ECORRUPT,
                         "the manifest lists table %06llu.sst, which is missing, but not all "
                         "tables that exist: MANIFEST or CURRENT may be an older copy",
                         (unsigned long long)missing->number);
}
