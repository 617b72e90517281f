/*
 * An encrypted table reads like its plaintext, on both sides of each boundary of pages and buffers.
 */
#include "engine/crypt/crypt_file.h"

#include "engine/crypt/cipher.h"
#include "support/check.h"
#include "support/memfile.h"
#include "support/rng.h"
#include "support/skip.h"

#define PART   ((size_t)KVI_CRYPT_PART_LEN)
#define PAGE   ((size_t)KVI_CRYPT_PAGE_LEN)
#define MOST   (34 * PAGE)
#define NUMBER 7u

static kvi_mem mem;
static kvi_os_env env;
static kvi_crypt *secrets;
static kvt_rng rng;
static kvt_memfile stored;
static uint8_t plain[MOST], found[MOST + 1];
static bool is_cached;

static bool read_cached(kvi_os_file *f, uint64_t offset, void *buf, size_t len)
{
    size_t got;

    return is_cached && f->ops->read(f, offset, buf, len, &got) == KV_OK && got == len;
}

static void begin(void)
{
    const kvi_crypt_keys keys = {.key = {"sixteen letters!", 16}};

    if (kvi_cipher_check())
        SKIP("this build has no encryption");
    kvi_mem_init(&mem, NULL);
    env = (kvi_os_env){.mem = &mem, .rand = kvi_os_rand_real()};
    kvt_rng_init(&rng, 1);
    for (size_t i = 0; i < MOST; i++)
        plain[i] = (uint8_t)kvt_rng_next(&rng);
    OK(kvi_crypt_new(&env, &keys, &secrets));
    OK(kvi_crypt_create(secrets, plain));
}

/** Returns a length near a multiple of a part or of a page. */
static size_t draw_len(size_t pages)
{
    size_t len = (size_t)kvt_rng_below(&rng, pages) * (kvt_rng_below(&rng, 2) ? PART : PAGE);

    return len + (size_t)kvt_rng_below(&rng, 3) - (len > 0);
}

static void write_table(size_t size)
{
    static struct kvi_os_file_ops ops;
    kvi_os_file *f = &stored.base;
    kvi_budget budget;

    kvt_memfile_init(&stored);
    ops = *f->ops;
    ops.read_cached = read_cached;
    f->ops = &ops;
    kvi_budget_init(&budget, 4 << 20);
    OK(kvi_crypt_file_writer(secrets, &mem, &budget, NUMBER, &f));
    for (size_t at = 0, len; at < size; at += len) {
        len = kvi_min_size(size - at, draw_len(20));
        OK(f->ops->write(f, at, plain + at, len));
    }
    OK(f->ops->sync(f));
    OK(f->ops->close(f));
    cr_assert_eq(stored.len, kvi_crypt_file_stored_size(secrets, NUMBER, size));
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_WORK), 0);
}

static void check_read(kvi_os_file *f, size_t size, size_t at, size_t len)
{
    size_t got, expected = at < size ? kvi_min_size(len, size - at) : 0, reads;

    found[len] = 1;
    OK(f->ops->read(f, at, found, len, &got));
    cr_assert(got == expected && memcmp(found, plain + at, got) == 0 && found[len] == 1);
    memset(found, 0, len);
    is_cached = true;
    cr_assert_eq(f->ops->read_cached(f, at, found, len), expected == len);
    cr_assert(expected < len || memcmp(found, plain + at, len) == 0);
    is_cached = false;
    reads = stored.reads;
    cr_assert(len == 0 || !f->ops->read_cached(f, at, found, len));
    cr_assert_eq(stored.reads, reads, "it has waited for the disk");
}

Test(crypt_file, reads_return_the_plaintext)
{
    begin();
    for (unsigned round = 0; round < 100; round++) {
        size_t size = draw_len(round % 2 ? 34 : 5);
        kvi_os_file *f = &stored.base;

        write_table(size);
        OK(kvi_crypt_file_reader(secrets, &mem, NUMBER, &f));
        check_read(f, size, 0, size);
        for (unsigned i = 0; i < 30; i++)
            check_read(f, size, draw_len(6), draw_len(i % 4 ? 5 : 34));
        OK(f->ops->close(f));
        kvt_memfile_deinit(&stored);
    }
    kvi_crypt_free(secrets);
}

/** Returns a bit for each part that can be read. A read of any other must be an error. */
static unsigned readable_parts(uint64_t number)
{
    kvi_os_file *f = &stored.base;
    unsigned readable = 0;
    size_t got;

    is_cached = true;
    OK(kvi_crypt_file_reader(secrets, &mem, number, &f));
    for (size_t i = 0; i < 5; i++) {
        bool cached = f->ops->read_cached(f, i * PART, found, PART - 1);

        if (cached)
            check_read(f, 5 * PART, i * PART, PART);
        else
            FAILS(f->ops->read(f, i * PART, found, 1, &got), KV_ECORRUPT, "not authentic");
        is_cached = true;
        readable |= (unsigned)cached << i;
    }
    cr_assert_eq(f->ops->read(f, 0, found, MOST, &got), readable == 0x1f ? KV_OK : KV_ECORRUPT);
    OK(f->ops->close(f));
    return readable;
}

Test(crypt_file, page_is_read_only_unchanged_and_in_its_place)
{
    begin();
    write_table(5 * PART);
    cr_assert_eq(readable_parts(NUMBER), 0x1f);
    cr_assert_eq(readable_parts(NUMBER + 1), 0);
    memcpy(stored.data + PAGE, stored.data, PAGE);
    stored.data[2 * PAGE + 100] ^= 1;
    stored.len--;
    cr_assert_eq(readable_parts(NUMBER), 0x09);
    kvt_memfile_deinit(&stored);
    kvi_crypt_free(secrets);
}
