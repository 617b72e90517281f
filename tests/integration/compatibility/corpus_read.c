/*
 * See corpus.h. This file reads the format corpus.
 */
#include <criterion/criterion.h>
#include <dirent.h>
#include <stdlib.h>
#include <string.h>

#include "integration/compatibility/corpus.h"

void corpus_join(char *out, const char *dir, const char *name)
{
    int len = snprintf(out, CORPUS_PATH_MAX, "%s/%s", dir, name);

    cr_assert(len > 0 && len < CORPUS_PATH_MAX);
}

unsigned corpus_each(const char *dir, void (*fn)(void *user, const char *dir, const char *name),
                     void *user)
{
    DIR *d = opendir(dir);
    const struct dirent *e;
    unsigned count = 0;

    cr_assert(d, "%s does not open: run this from the top of the tree", dir);
    while ((e = readdir(d)) != NULL)
        if (e->d_name[0] != '.') {
            fn(user, dir, e->d_name);
            count++;
        }
    (void)closedir(d);
    return count;
}

void corpus_read_file(const char *path, kvi_buf *out)
{
    uint8_t chunk[4096];
    FILE *f = fopen(path, "rb");
    size_t n;

    cr_assert(f, "%s does not open", path);
    kvi_buf_init(out, kvt_machine_mem());
    while ((n = fread(chunk, 1, sizeof chunk, f)) > 0)
        cr_assert_eq(kvi_buf_append(out, chunk, n), KV_OK);
    (void)fclose(f);
}

kv_slice corpus_take_bytes(char **line)
{
    char *word = strsep(line, " "), digits[3] = "";
    size_t len = 0;

    cr_assert(word && *line, "a line of a list is cut short");
    if (strcmp(word, "-") != 0)
        for (; word[2 * len]; len++) {
            memcpy(digits, word + 2 * len, 2);
            word[len] = (char)strtoul(digits, NULL, 16);
            if (!word[2 * len + 1])
                break;
        }
    return (kv_slice){word, len};
}
