/*
 * Checks that a manifest matches the tables in the directory.
 *
 * A table is deleted only after the edit that removes it is in force. So if the current manifest
 * names a table that is missing, the store did not delete it. If the directory has other tables
 * instead, the manifest may be an older copy, restored from a backup, and opening the store with it
 * would delete the newer tables as orphans. Otherwise the missing table is damage of its own
 * (damage.h).
 *
 * One thread, while the store is being opened.
 */
#ifndef KVI_MANIFEST_MANIFEST_CHECK_H
#define KVI_MANIFEST_MANIFEST_CHECK_H

#include "manifest/dir_listing.h"
#include "manifest/version.h"

/** Compares the version in a manifest with the files in the directory. Returns KV_ECORRUPT if the
 *  manifest may be out of date. */
int kvi_manifest_check_tables(const kvi_dir_listing *files, const kvi_version *v) KVI_NODISCARD;

/** Returns whether the table's file exists. */
bool kvi_manifest_table_exists(const kvi_dir_listing *files, const kvi_version_file *f);

#endif
