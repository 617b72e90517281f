/*
 * The file of kvctl serve --config: one object of JSON, whose members are the long options.
 *
 * 1. An option on the command line replaces that of the file, also if it may be repeated.
 * 2. The file cannot have an option that is meant for one start, because it is read at each start.
 */
#include "serve.h"

#include <stdlib.h>
#include <string.h>

#define FILE_MAX 65536
#define UTF8_BOM "\xef\xbb\xbf"

static const char *const NOT_IN_FILE[] = {"config", "help", "restored", "new-cluster", "lost"};

static int refuse(const char *path, const char *name, const char *why)
{
    return kvctl_fail(KVCTL_USAGE, "%s: \"%s\" %s; see kvctl serve --help", path, name, why);
}

static const kvctl_option *option_named(const kvctl *ctl, const char *name)
{
    const kvctl_option *options[KVCTL_OPTIONS_MAX];

    for (size_t i = kvctl_options_of(ctl->command, options); i-- > 0;)
        if (strcmp(options[i]->name, name) == 0)
            return options[i];
    return NULL;
}

static int add_argument(kvctl *ctl, const char *path, const char *name, const json_t *value)
{
    char number[24];

    if (json_is_string(value))
        return kvctl_add_value(ctl, name, json_string_value(value));
    if (!json_is_integer(value))
        return refuse(path, name, "must be a string or a whole number");
    snprintf(number, sizeof number, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    return kvctl_add_value(ctl, name, number);
}

static int add_member(kvctl *ctl, const char *path, const char *name, const json_t *value)
{
    const kvctl_option *option = option_named(ctl, name);
    int code = KVCTL_OK;

    if (!option)
        return refuse(path, name, "is not an option");
    for (size_t i = 0; i < sizeof NOT_IN_FILE / sizeof *NOT_IN_FILE; i++)
        if (strcmp(name, NOT_IN_FILE[i]) == 0)
            return refuse(path, name, "is only for the command line");
    if (kvctl_value(ctl, name))
        return KVCTL_OK;
    if (!option->argument && !json_is_boolean(value))
        return refuse(path, name, "must be true or false");
    if (!option->argument)
        return json_is_true(value) ? kvctl_add_value(ctl, name, "") : KVCTL_OK;
    if (!json_is_array(value) || strcmp(name, "seeds") != 0)
        return add_argument(ctl, path, name, value);
    for (size_t i = 0; code == KVCTL_OK && i < json_array_size(value); i++)
        code = add_argument(ctl, path, name, json_array_get(value, i));
    return code;
}

static int parse(kvctl *ctl, const char *path, const char *text, size_t len)
{
    size_t bom = len >= 3 && memcmp(text, UTF8_BOM, 3) == 0 ? 3 : 0;
    json_error_t error;
    json_t *object;
    int code = KVCTL_OK;

    if (memchr(text, '\0', len))
        return kvctl_fail(KVCTL_USAGE, "%s is not text in UTF-8: save it in that encoding", path);
    object = json_loadb(text + bom, len - bom, JSON_REJECT_DUPLICATES, &error);
    if (!object)
        return kvctl_fail(KVCTL_USAGE, "%s:%d: %s; the file must be an object of JSON", path,
                          error.line, error.text);
    if (!json_is_object(object))
        code = kvctl_fail(KVCTL_USAGE, "%s: the file must be an object of JSON", path);
    for (void *at = json_object_iter(object); at && code == KVCTL_OK;
         at = json_object_iter_next(object, at))
        code = add_member(ctl, path, json_object_iter_key(at), json_object_iter_value(at));
    json_decref(object);
    return code;
}

int kvctl_read_config(kvctl *ctl, const char *path)
{
    char *text = kvctl_resize(NULL, FILE_MAX + 1);
    FILE *file = fopen(path, "rb");
    size_t len = file ? fread(text, 1, FILE_MAX + 1, file) : 0;
    int code;

    if (!file || ferror(file))
        code = kvctl_fail_system("read", path);
    else if (len > FILE_MAX)
        code = kvctl_fail(KVCTL_USAGE, "%s has more than %d bytes", path, FILE_MAX);
    else
        code = parse(ctl, path, text, len);
    if (file)
        fclose(file);
    free(text);
    return code;
}
