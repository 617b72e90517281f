/*
 * The names of a store's files: LOCK, CURRENT, MANIFEST-000001, 000002.log, 000003.sst,
 * 000003.sst.damaged, and the temporary names CURRENT.libkv-new and 000004.libkv-new. The functions
 * have no side effects. A name alone does not prove that a file belongs to the store
 * (lsm/recovery/own_files.h). A node's directory also has PLACE, which is empty and never changes
 * (lsm/recovery/birth_mark.c); a listing treats it like a foreign file.
 */
#ifndef KVI_MANIFEST_FILE_NAMES_H
#define KVI_MANIFEST_FILE_NAMES_H

#include "system/os/fs.h"

#define KVI_FILE_NAME_LOCK        "LOCK"
#define KVI_FILE_NAME_CURRENT     "CURRENT"
#define KVI_FILE_NAME_CURRENT_TMP "CURRENT.tmp"
#define KVI_FILE_NAME_CURRENT_NEW "CURRENT.libkv-new"
#define KVI_FILE_NAME_BIRTH_MARK  "PLACE"

enum kvi_file_name_kind {
    KVI_FILE_NAME_OTHER, /* not a file of the store: never touched */
    KVI_FILE_NAME_IS_LOCK,
    KVI_FILE_NAME_IS_CURRENT,
    /* CURRENT.tmp and 000002.log.tmp, the temporary names of libkv 0.1.0. An old file of reserved
     * disk space (the ballast) has such a name, too. */
    KVI_FILE_NAME_IS_TMP,
    KVI_FILE_NAME_IS_NEW, /* unfinished file under a temporary name: useless after a crash */
    KVI_FILE_NAME_IS_MANIFEST,
    KVI_FILE_NAME_IS_LOG,
    KVI_FILE_NAME_IS_TABLE,
    KVI_FILE_NAME_IS_KEPT /* damaged table that no longer belongs to the store */
};

typedef char kvi_file_name[KVI_OS_NAME_MAX + 1];

void kvi_file_name_manifest(kvi_file_name out, uint64_t number);
void kvi_file_name_log(kvi_file_name out, uint64_t number);
void kvi_file_name_log_tmp(kvi_file_name out, uint64_t number);
void kvi_file_name_new(kvi_file_name out, uint64_t number);
void kvi_file_name_table(kvi_file_name out, uint64_t number);
void kvi_file_name_kept(kvi_file_name out, uint64_t number);

/** Returns the kind of a file name, and sets *number if the name contains a file number. A name is
 *  recognized only if it is spelled exactly as the store writes it. */
enum kvi_file_name_kind kvi_file_name_parse(const char *name, uint64_t *number);

#endif
