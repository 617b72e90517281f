/*
 * Presents an encrypted table as a file of its plaintext (format: crypt_format.h). So sstable/
 * reads and writes both kinds of table in the same way.
 *
 * 1. A writer appends, and ends with one sync, which writes the last page. No page is written
 *    twice.
 * 2. A read that touches a page that is not authentic fails with KV_ECORRUPT. A caller that has
 *    read several blocks at once can then read them one by one, to get the intact ones.
 * 3. A read allocates nothing. The file has no mapping.
 *
 * Any thread may read. One thread at a time writes.
 */
#ifndef KVI_CRYPT_CRYPT_FILE_H
#define KVI_CRYPT_CRYPT_FILE_H

#include "engine/crypt/crypt.h"

/** Replaces *file, the open table file_no, by a wrapper that owns it and decrypts or encrypts its
 *  bytes. Leaves an unencrypted table as it is, so c may be NULL. On failure closes *file, and sets
 *  it to NULL. All pointers outlive the file. For a writer, *file must be empty, and the wrapper's
 *  buffer is charged to the budget. */
int kvi_crypt_file_reader(const kvi_crypt *c, const kvi_mem *mem, uint64_t file_no,
                          kvi_os_file **file) KVI_NODISCARD;
int kvi_crypt_file_writer(const kvi_crypt *c, const kvi_mem *mem, kvi_budget *budget,
                          uint64_t file_no, kvi_os_file **file) KVI_NODISCARD;

/** Returns the size on disk of table file_no if its plaintext has this size. c may be NULL. */
uint64_t kvi_crypt_file_stored_size(const kvi_crypt *c, uint64_t file_no, uint64_t plain_size);

/** Sets *found to whether the file is an encrypted table: its last page or one of its first pages
 *  ends with the magic number. Needs no key. */
int kvi_crypt_file_recognize(kvi_os_file *stored, uint64_t size, bool *found) KVI_NODISCARD;

#endif
