/* The options that import and export share: see record_options.h. */
#include "record_options.h"

#include <string.h>
#include <strings.h>

static enum record_format format_named(const char *name)
{
    if (!strcasecmp(name, "csv"))
        return RECORD_CSV;
    if (!strcasecmp(name, "tsv") || !strcasecmp(name, "tab"))
        return RECORD_TSV;
    if (!strcasecmp(name, "jsonl") || !strcasecmp(name, "ndjson") || !strcasecmp(name, "json"))
        return RECORD_JSONL;
    return RECORD_ANY;
}

int record_options(const kvctl *ctl, const char *path, enum record_format *format, char *delimiter)
{
    const char *name = kvctl_value(ctl, "format"), *given = kvctl_value(ctl, "delimiter");
    const char *dot = path ? strrchr(path, '.') : NULL;

    *format = format_named(name ? name : dot ? dot + 1 : "");
    if (name && *format == RECORD_ANY)
        return kvctl_usage(ctl, "--format is \"%s\", but must be csv, tsv or jsonl", name);
    if (given && (!strcmp(given, "tab") || !strcmp(given, "\\t")))
        given = "\t";
    if (given && (strlen(given) != 1 || !strchr(",;|\t", *given)))
        return kvctl_usage(ctl, "--delimiter is \"%s\", but must be one of , ; | and tab", given);
    *delimiter = (char)(given ? *given : '\0');
    return KVCTL_OK;
}
