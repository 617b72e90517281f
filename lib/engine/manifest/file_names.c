/*
 * The names of a store's files; see the header for the contract.
 */
#include "engine/manifest/file_names.h"

#include <string.h>

#include "system/base/check.h"

/* A name is a number of 6 to 20 digits between two fixed strings. */
typedef struct name_form {
    enum kvi_file_name_kind kind;
    const char *before, *after;
} name_form;

static const name_form manifest_form = {KVI_FILE_NAME_IS_MANIFEST, "MANIFEST-", ""};
static const name_form log_form = {KVI_FILE_NAME_IS_LOG, "", ".log"};
static const name_form log_tmp_form = {KVI_FILE_NAME_IS_TMP, "", ".log.tmp"};
static const name_form new_form = {KVI_FILE_NAME_IS_NEW, "", ".libkv-new"};
static const name_form table_form = {KVI_FILE_NAME_IS_TABLE, "", ".sst"};
static const name_form kept_form = {KVI_FILE_NAME_IS_KEPT, "", ".sst.damaged"};

static void make(kvi_file_name out, const name_form *form, uint64_t number)
{
    size_t before_len = strlen(form->before), after_len = strlen(form->after), digits = 6;

    for (uint64_t rest = number / 1000000; rest > 0; rest /= 10)
        digits++;
    KVI_ASSERT(before_len + digits + after_len < sizeof(kvi_file_name));
    memcpy(out, form->before, before_len);
    memcpy(out + before_len + digits, form->after, after_len + 1);
    for (; digits > 0; number /= 10)
        out[before_len + --digits] = (char)('0' + number % 10);
}

void kvi_file_name_manifest(kvi_file_name out, uint64_t number)
{
    make(out, &manifest_form, number);
}

void kvi_file_name_log(kvi_file_name out, uint64_t number)
{
    make(out, &log_form, number);
}

void kvi_file_name_log_tmp(kvi_file_name out, uint64_t number)
{
    make(out, &log_tmp_form, number);
}

void kvi_file_name_new(kvi_file_name out, uint64_t number)
{
    make(out, &new_form, number);
}

void kvi_file_name_table(kvi_file_name out, uint64_t number)
{
    make(out, &table_form, number);
}

void kvi_file_name_kept(kvi_file_name out, uint64_t number)
{
    make(out, &kept_form, number);
}

/* Parses the file number in `name`, formats a name from that number, and compares the two names. So
 * only the canonical spelling matches. */
static bool matches(const name_form *form, const char *name, uint64_t *number)
{
    size_t before_len = strlen(form->before);
    kvi_file_name made;
    uint64_t n = 0;
    const char *p;

    if (strncmp(name, form->before, before_len) != 0)
        return false;
    for (p = name + before_len; *p >= '0' && *p <= '9'; p++)
        /* If there are too many digits, n overflows. The comparison of the names below then
         * fails. */
        n = n * 10 + (uint64_t)(*p - '0');
    if (n == 0 || strcmp(p, form->after) != 0)
        return false;
    make(made, form, n);
    if (strcmp(made, name) != 0)
        return false;
    *number = n;
    return true;
}

enum kvi_file_name_kind kvi_file_name_parse(const char *name, uint64_t *number)
{
    static const name_form *const forms[] = {&manifest_form, &log_form,  &log_tmp_form,
                                             &table_form,    &kept_form, &new_form};

    if (strcmp(name, KVI_FILE_NAME_LOCK) == 0)
        return KVI_FILE_NAME_IS_LOCK;
    if (strcmp(name, KVI_FILE_NAME_CURRENT) == 0)
        return KVI_FILE_NAME_IS_CURRENT;
    if (strcmp(name, KVI_FILE_NAME_CURRENT_TMP) == 0)
        return KVI_FILE_NAME_IS_TMP;
    if (strcmp(name, KVI_FILE_NAME_CURRENT_NEW) == 0)
        return KVI_FILE_NAME_IS_NEW;
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        if (matches(forms[i], name, number))
            return forms[i]->kind;
    }
    return KVI_FILE_NAME_OTHER;
}
