/*
 * Reads and writes the pages of an encrypted table; see the header for the contract.
 */
#include "engine/crypt/crypt_file.h"

#include <string.h>

#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define PAGE_LEN     ((size_t)KVI_CRYPT_PAGE_LEN)
#define PART_LEN     ((size_t)KVI_CRYPT_PART_LEN)
#define OVERHEAD     (PAGE_LEN - PART_LEN)
#define STACK_PAGES  3u  /* enough to read a usual block with one system call */
#define WRITE_PAGES  16u /* most encrypted pages in one write */
/* The magic number is searched for in this many pages at the file's start. */
#define SOUGHT_PAGES 16u

typedef struct paged_file {
    kvi_os_file base;
    struct kvi_os_file_ops ops;
    kvi_os_file *stored; /* owned */
    const kvi_crypt *crypt;
    const kvi_mem *mem;
    uint64_t file_no;
    uint64_t stored_size; /* bytes in `stored`, without those that a writer has buffered */
    /* Only a writer uses the fields below. */
    kvi_budget *budget;
    uint64_t written_back; /* the disk was asked to write the stored bytes before this offset */
    size_t buffered;       /* bytes of plaintext in the buffer, which is laid out as pages */
    uint8_t buffer[];
} paged_file;

static paged_file *paged_of(kvi_os_file *file)
{
    return KVI_CONTAINER_OF(file, paged_file, base);
}

static uint64_t pages_for(uint64_t plain_size)
{
    return (plain_size + PART_LEN - 1) / PART_LEN;
}

static uint64_t plain_size_of(uint64_t stored_size)
{
    uint64_t rest = stored_size % PAGE_LEN;

    return stored_size / PAGE_LEN * PART_LEN + (rest > OVERHEAD ? rest - OVERHEAD : 0);
}

uint64_t kvi_crypt_file_stored_size(const kvi_crypt *c, uint64_t file_no, uint64_t plain_size)
{
    return plain_size + (kvi_crypt_covers(c, file_no) ? pages_for(plain_size) * OVERHEAD : 0);
}

static int paged_close(kvi_os_file *file)
{
    paged_file *f = paged_of(file);
    int err = f->stored->ops->close(f->stored);

    if (f->budget)
        kvi_budget_release(f->budget, KVI_BUDGET_WORK, WRITE_PAGES * PAGE_LEN);
    kvi_mem_free(f->mem, f);
    return err;
}

static void paged_evict(kvi_os_file *file)
{
    kvi_os_file *stored = paged_of(file)->stored;

    if (stored->ops->evict)
        stored->ops->evict(stored);
}

/* --- reading -------------------------------------------------------------------------------- */

/** Decrypts the page that was read from offset `at`. */
static int decrypt_page(const paged_file *f, uint64_t at, uint8_t *page, size_t part_len)
{
    const kvi_crypt_position position = {f->file_no, at, KVI_CRYPT_PAGE_KIND, 0, 0};
    int err = kvi_crypt_decrypt(f->crypt, &position, page, part_len);

    if (err != KV_ECORRUPT)
        return err;
    return kvi_error_set(err, "table %06llu.sst: the page at offset %llu is not authentic",
                         (unsigned long long)f->file_no, (unsigned long long)at);
}

/** Reads stored bytes. If cached is set, returns KVI_AGAIN unless they are in the page cache. */
static int read_stored(const paged_file *f, bool cached, uint64_t at, uint8_t *to, size_t len,
                       size_t *got)
{
    const struct kvi_os_file_ops *ops = f->stored->ops;

    if (!cached)
        return ops->read(f->stored, at, to, len, got);
    *got = len;
    return ops->read_cached && ops->read_cached(f->stored, at, to, len) ? KV_OK : KVI_AGAIN;
}

/** Reads up to len bytes of plaintext with one read of the stored file, and sets *got. A large read
 *  puts the encrypted pages into `to` itself, and then moves their plaintext toward the start of
 *  `to`. */
static int read_some(const paged_file *f, bool cached, uint64_t offset, uint8_t *to, size_t len,
                     size_t *got)
{
    uint8_t stack[STACK_PAGES * PAGE_LEN], *pages = len > sizeof stack ? to : stack;
    size_t space = kvi_max_size(len, sizeof stack) / PAGE_LEN, stored_len = 0;
    size_t skip = (size_t)(offset % PART_LEN);
    uint64_t at = offset / PART_LEN * PAGE_LEN;
    uint64_t wanted = kvi_min_u64(pages_for((uint64_t)skip + len), space) * PAGE_LEN;
    int err = read_stored(f, cached, at, pages, (size_t)kvi_min_u64(wanted, f->stored_size - at),
                          &stored_len);

    *got = 0;
    for (size_t i = 0; !err && i + skip + OVERHEAD < stored_len; i += PAGE_LEN, skip = 0) {
        size_t part_len = kvi_min_size(stored_len - i, PAGE_LEN) - OVERHEAD;
        size_t taken = kvi_min_size(part_len - skip, len - *got);

        err = decrypt_page(f, at + i, pages + i, part_len);
        memmove(to + *got, pages + i + skip, taken);
        *got += taken;
    }
    return err;
}

static int read_plain(const paged_file *f, bool cached, uint64_t offset, uint8_t *to, size_t len,
                      size_t *got)
{
    uint64_t size = plain_size_of(f->stored_size);
    size_t done = 0;

    len = offset < size ? (size_t)kvi_min_u64(len, size - offset) : 0;
    for (size_t more = 1; done < len && more > 0; done += more) {
        int err = read_some(f, cached, offset + done, to + done, len - done, &more);

        if (err)
            return err;
    }
    *got = done;
    return KV_OK;
}

static int paged_read(kvi_os_file *file, uint64_t offset, void *buf, size_t len, size_t *got)
{
    return read_plain(paged_of(file), false, offset, buf, len, got);
}

static bool paged_read_cached(kvi_os_file *file, uint64_t offset, void *buf, size_t len)
{
    size_t got;

    return read_plain(paged_of(file), true, offset, buf, len, &got) == KV_OK && got == len;
}

static void paged_prefetch(kvi_os_file *file, uint64_t offset, size_t len)
{
    kvi_os_file *stored = paged_of(file)->stored;

    stored->ops->prefetch(stored, offset / PART_LEN * PAGE_LEN,
                          (size_t)pages_for(offset % PART_LEN + len) * PAGE_LEN);
}

static int paged_size(kvi_os_file *file, uint64_t *bytes)
{
    *bytes = plain_size_of(paged_of(file)->stored_size);
    return KV_OK;
}

/* --- writing -------------------------------------------------------------------------------- */

static int write_buffer(paged_file *f)
{
    size_t len = 0;
    int err = KV_OK;

    while (!err && f->buffered > 0) {
        const kvi_crypt_position at = {f->file_no, f->stored_size + len, KVI_CRYPT_PAGE_KIND, 0, 0};
        size_t part_len = kvi_min_size(f->buffered, PART_LEN);

        err = kvi_crypt_encrypt(f->crypt, &at, f->buffer + len, part_len);
        kvi_put_u32(f->buffer + len + part_len + KVI_CRYPT_TRAILER_LEN, KVI_CRYPT_PAGE_MAGIC);
        len += part_len + OVERHEAD;
        f->buffered -= part_len;
    }
    if (!err && len > 0)
        err = f->stored->ops->write(f->stored, f->stored_size, f->buffer, len);
    f->stored_size += len;
    return err;
}

static int paged_write(kvi_os_file *file, uint64_t offset, const void *data, size_t len)
{
    paged_file *f = paged_of(file);
    int err = KV_OK;

    KVI_ASSERT(offset == f->stored_size / PAGE_LEN * PART_LEN + f->buffered);
    for (size_t done = 0; !err && done < len;) {
        size_t used = f->buffered % PART_LEN, taken = kvi_min_size(len - done, PART_LEN - used);

        memcpy(f->buffer + f->buffered / PART_LEN * PAGE_LEN + used, (const uint8_t *)data + done,
               taken);
        done += taken;
        f->buffered += taken;
        if (f->buffered == WRITE_PAGES * PART_LEN)
            err = write_buffer(f);
    }
    return err;
}

/** Starts the write-back of all pages that were written to the file. Ignores the given range,
 *  because its end may still be in the buffer. */
static void paged_write_back(kvi_os_file *file, uint64_t offset, size_t len)
{
    paged_file *f = paged_of(file);

    (void)offset, (void)len;
    if (f->stored->ops->write_back && f->written_back < f->stored_size)
        f->stored->ops->write_back(f->stored, f->written_back,
                                   (size_t)(f->stored_size - f->written_back));
    f->written_back = f->stored_size;
}

static int paged_sync(kvi_os_file *file)
{
    paged_file *f = paged_of(file);
    int err = write_buffer(f);

    return err ? err : f->stored->ops->sync(f->stored);
}

/* --- opening -------------------------------------------------------------------------------- */

static const struct kvi_os_file_ops reader_ops = {.read = paged_read,
                                                  .read_cached = paged_read_cached,
                                                  .prefetch = paged_prefetch,
                                                  .size = paged_size,
                                                  .evict = paged_evict,
                                                  .close = paged_close};
static const struct kvi_os_file_ops writer_ops = {.write = paged_write,
                                                  .write_back = paged_write_back,
                                                  .sync = paged_sync,
                                                  .evict = paged_evict,
                                                  .close = paged_close};

/** Makes a writer, or a reader if budget is NULL. */
static int wrap_file(const kvi_crypt *c, const kvi_mem *mem, kvi_budget *budget, uint64_t file_no,
                     kvi_os_file **file)
{
    kvi_os_file *stored = *file;
    uint64_t size = 0;
    int err = budget ? KV_OK : stored->ops->size(stored, &size);
    size_t buffer_len = budget ? WRITE_PAGES * PAGE_LEN : 0;
    paged_file *f = err ? NULL : kvi_mem_alloc(mem, sizeof *f + buffer_len);

    if (!f) {
        (void)stored->ops->close(stored); /* nothing was written */
        *file = NULL;
        return err ? err : kvi_error_set(KV_ENOMEM, "cannot allocate memory for a table");
    }
    *f = (paged_file){.base = {&f->ops},
                      .ops = budget ? writer_ops : reader_ops,
                      .stored = stored,
                      .crypt = c,
                      .mem = mem,
                      .file_no = file_no,
                      .stored_size = size,
                      .budget = budget};
    /* Offer no prefetch either, so that callers need not work out what to prefetch. */
    if (!stored->ops->prefetch)
        f->ops.prefetch = NULL;
    if (budget)
        kvi_budget_charge(budget, KVI_BUDGET_WORK, buffer_len);
    *file = &f->base;
    return KV_OK;
}

int kvi_crypt_file_reader(const kvi_crypt *c, const kvi_mem *mem, uint64_t file_no,
                          kvi_os_file **file)
{
    return kvi_crypt_covers(c, file_no) ? wrap_file(c, mem, NULL, file_no, file) : KV_OK;
}

int kvi_crypt_file_writer(const kvi_crypt *c, const kvi_mem *mem, kvi_budget *budget,
                          uint64_t file_no, kvi_os_file **file)
{
    return c ? wrap_file(c, mem, budget, file_no, file) : KV_OK;
}

int kvi_crypt_file_recognize(kvi_os_file *stored, uint64_t size, bool *found)
{
    int err = KV_OK;

    *found = false;
    if (size <= OVERHEAD)
        return KV_OK;
    for (size_t i = 0; !err && !*found && i <= SOUGHT_PAGES && i * PAGE_LEN < size; i++) {
        uint8_t magic[sizeof(uint32_t)];
        uint64_t end = i == 0 ? size : i * PAGE_LEN;
        size_t got;

        err = stored->ops->read(stored, end - sizeof magic, magic, sizeof magic, &got);
        *found = !err && got == sizeof magic && kvi_get_u32(magic) == KVI_CRYPT_PAGE_MAGIC;
    }
    return err;
}
