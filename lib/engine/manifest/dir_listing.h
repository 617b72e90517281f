/*
 * A list of the files in a directory that are named like those of a store, sorted by kind and
 * number. lsm/recovery/own_files.h finds out which of them are the store's. One thread.
 */
#ifndef KVI_MANIFEST_DIR_LISTING_H
#define KVI_MANIFEST_DIR_LISTING_H

#include "engine/manifest/file_names.h"
#include "system/base/buf.h"

typedef struct kvi_dir_entry {
    uint64_t number; /* 0: the file has no number */
    enum kvi_file_name_kind kind;
} kvi_dir_entry;

typedef struct kvi_dir_listing {
    kvi_buf bytes;
    const kvi_dir_entry *files; /* sorted by kind, then by number */
    size_t count;
    uint64_t highest; /* highest number of all files */
    /* Highest number of a file that may or may not be the store's (lsm/recovery/own_files.h); 0:
     * none. Such files are not listed. */
    uint64_t ambiguous;
} kvi_dir_listing;

/** Makes an empty listing. */
void kvi_dir_listing_init(kvi_dir_listing *l, const kvi_mem *mem);

/** Reads the directory. Returns KV_ENOMEM, or the error of reading it. */
int kvi_dir_listing_read(kvi_dir_listing *l, const kvi_mem *mem, kvi_os_dir *dir) KVI_NODISCARD;
void kvi_dir_listing_free(kvi_dir_listing *l);

/** Sorts the entries in l->bytes, and sets files, count and highest. */
void kvi_dir_listing_sort(kvi_dir_listing *l);

/** Compares two files in the order of a listing, for kvi_sort(). */
int kvi_dir_entry_cmp(const void *a, const void *b);

/** Returns whether f is among the count files, which are sorted by kind and number. */
bool kvi_dir_entries_have(const kvi_dir_entry *files, size_t count, const kvi_dir_entry *f);

/** Writes the name of the file to out. */
void kvi_dir_entry_name(const kvi_dir_entry *f, kvi_file_name out);

#endif
