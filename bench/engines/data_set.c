/*
 * Reads and generates the data sets; see the header for the contract.
 */
#include "engines/data_set.h"

#include <endian.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/record.h"
#include "system/base/base.h"

#define SENSORS         10000u
#define SERIES_BEGIN_MS (500000 * KVI_HOUR_MS) /* in January 2027 */
#define SERIES_STEP_MS  (10 * KVI_SECOND_MS)
#define SORTED_BYTES    1000u /* of a key and its value */

static bool out_of_memory(void)
{
    fprintf(stderr, "kv_bench: out of memory\n");
    return false;
}

static bool add(data_set *d, kv_slice key, kv_slice value)
{
    size_t end = d->bytes_len + key.len + value.len;
    if (end > d->bytes_cap) {
        char *bytes = realloc(d->bytes, 2 * end);
        if (bytes == NULL)
            return out_of_memory();
        d->bytes = bytes;
        d->bytes_cap = 2 * end;
    }
    if (d->count == d->records_cap) {
        data_record *records = reallocarray(d->records, 2 * d->count + 1, sizeof *records);
        if (records == NULL)
            return out_of_memory();
        d->records = records;
        d->records_cap = 2 * d->count + 1;
    }
    memcpy(d->bytes + d->bytes_len, key.data, key.len);
    memcpy(d->bytes + d->bytes_len + key.len, value.data, value.len);
    d->records[d->count++] = (data_record){d->bytes_len, (uint32_t)key.len, (uint32_t)value.len};
    d->bytes_len = end;
    return true;
}

/* ---- real records ----------------------------------------------------------------------- */

/** Returns the rest of a text file, which the caller frees. NULL: it is empty or unreadable. */
static char *read_text(FILE *f)
{
    char *text = NULL;
    size_t cap = 0;
    if (getdelim(&text, &cap, '\0', f) > 0)
        return text;
    free(text);
    return NULL;
}

/** Splits the output of a shell command at each separator, and calls parse for each part. */
static bool parse_output(data_set *d, const char *command, const char *separator,
                         bool (*parse)(data_set *d, const char *part))
{
    FILE *f = popen(command, "re");
    char *text = f != NULL ? read_text(f) : NULL;
    bool ok = f != NULL && pclose(f) == 0 && text != NULL;
    if (!ok)
        fprintf(stderr, "kv_bench: no data from `%s`: make deps-bench installs it\n", command);
    for (char *part = text, *end; ok && (end = strstr(part, separator)) != NULL;
         part = end + strlen(separator)) {
        *end = '\0';
        ok = parse(d, part);
    }
    free(text);
    return ok;
}

static bool add_package(data_set *d, const char *entry)
{
    static const char field[] = "Package: ";
    const char *name = strstr(entry, field);
    if (name == NULL)
        return true;
    name += strlen(field);
    return add(d, (kv_slice){name, strcspn(name, "\n")}, (kv_slice){entry, strlen(entry)});
}

bool data_packages(data_set *d, uint64_t count, uint64_t seed)
{
    (void)count, (void)seed;
    return parse_output(d, "apt-cache dumpavail", "\n\n", add_package);
}

/** A line has a code point, a property and a value, with tabs between them. */
static bool add_property(data_set *d, const char *line)
{
    const char *tab = strrchr(line, '\t');
    if (line[0] == '#' || tab == NULL)
        return true;
    return add(d, (kv_slice){line, (size_t)(tab - line)}, (kv_slice){tab + 1, strlen(tab + 1)});
}

bool data_unihan(data_set *d, uint64_t count, uint64_t seed)
{
    (void)count, (void)seed;
    return parse_output(d, "bzcat /usr/share/unicode/Unihan_*.txt.bz2", "\n", add_property);
}

static bool add_file(data_set *d, const char *path)
{
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        perror(path);
        return false;
    }
    char *text = read_text(f);
    bool ok =
        text == NULL || add(d, (kv_slice){path, strlen(path)}, (kv_slice){text, strlen(text)});
    free(text);
    fclose(f);
    return ok;
}

/** Python's tests are left out, because only some machines have them. */
bool data_source_files(data_set *d, uint64_t count, uint64_t seed)
{
    (void)count, (void)seed;
    return parse_output(d,
                        "files=$(find /usr/include/linux /usr/share/perl /usr/lib/python3.* "
                        "-name test -prune -o -type f "
                        "'(' -name '*.h' -o -name '*.pm' -o -name '*.py' ')' -print) && "
                        "echo \"$files\" | LC_ALL=C sort",
                        "\n", add_file);
}

/* ---- generated records ------------------------------------------------------------------ */

/** Each sensor reports one of 40 values near its own level. */
bool data_series(data_set *d, uint64_t count, uint64_t seed)
{
    for (uint64_t i = 0; i < count; i++) {
        char key[32];
        unsigned sensor = (unsigned)(i % SENSORS);
        uint64_t time_ms = htobe64(SERIES_BEGIN_MS + i / SENSORS * SERIES_STEP_MS);
        double value = (double)(sensor % 50 + record_random(seed, i) % 40) / 4;
        size_t name_len = (size_t)snprintf(key, sizeof key, "cpu.host%05u/", sensor);
        memcpy(key + name_len, &time_ms, sizeof time_ms);
        if (!add(d, (kv_slice){key, name_len + sizeof time_ms}, (kv_slice){&value, sizeof value}))
            return false;
    }
    return true;
}

bool data_sorted(data_set *d, uint64_t count, uint64_t seed)
{
    for (uint64_t i = 0; i < count; i++) {
        char key[RECORD_KEY_LEN];
        unsigned char value[SORTED_BYTES - RECORD_KEY_LEN];
        record_key(key, i);
        record_value(value, sizeof value, seed, i);
        if (!add(d, (kv_slice){key, sizeof key}, (kv_slice){value, sizeof value}))
            return false;
    }
    return true;
}

/* ---- the data set ----------------------------------------------------------------------- */

static int by_key(const void *a, const void *b, void *set)
{
    kv_slice x = data_key(set, a), y = data_key(set, b);
    int order = memcmp(x.data, y.data, x.len < y.len ? x.len : y.len);
    return order != 0 ? order : (x.len > y.len) - (x.len < y.len);
}

static int by_offset(const void *a, const void *b)
{
    const data_record *x = a, *y = b;
    return (x->offset > y->offset) - (x->offset < y->offset);
}

bool data_set_init(data_set *d, data_source *source, uint64_t count, uint64_t seed)
{
    *d = (data_set){0};
    if (!source(d, count, seed))
        return false;
    if (d->count == 0) {
        fprintf(stderr, "kv_bench: the data set has no records\n");
        return false;
    }
    if ((d->sorted = calloc(d->count, sizeof *d->sorted)) == NULL)
        return out_of_memory();
    qsort_r(d->records, d->count, sizeof *d->records, by_key, d);
    size_t kept = 0;
    for (const data_record *r = d->records; r < d->records + d->count; r++)
        if (kept == 0 || by_key(&d->sorted[kept - 1], r, d) != 0) {
            d->sorted[kept++] = *r;
            d->user_bytes += (uint64_t)r->key_len + r->value_len;
        }
    d->count = kept;
    memcpy(d->records, d->sorted, kept * sizeof *d->records);
    qsort(d->records, kept, sizeof *d->records, by_offset);
    return true;
}

void data_set_deinit(data_set *d)
{
    free(d->bytes);
    free(d->records);
    free(d->sorted);
}
