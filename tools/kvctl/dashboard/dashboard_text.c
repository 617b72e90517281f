/*
 * Texts in memory, for the answers of kvctl dashboard. Any thread.
 */
#include "dashboard.h"

#include <stdlib.h>
#include <unistd.h>

#define JSON_DIGITS 6 /* of a real number; the page shows three */

static void require_memory(bool has)
{
    if (!has)
        _exit(kvctl_fail(KVCTL_FAILED, "out of memory"));
}

FILE *dashboard_text_open(dashboard_text *text)
{
    text->out = open_memstream(&text->data, &text->len);
    require_memory(text->out != NULL);
    return text->out;
}

char *dashboard_text_close(dashboard_text *text)
{
    require_memory(!ferror(text->out) && fclose(text->out) == 0 && text->data);
    return text->data;
}

char *dashboard_printable(const char *text)
{
    dashboard_text printed;

    kvctl_print_text(dashboard_text_open(&printed), text);
    return dashboard_text_close(&printed);
}

json_t *dashboard_json_text(const char *text)
{
    char *printable = dashboard_printable(text);
    json_t *string = json_string(printable);

    free(printable);
    return string;
}

char *dashboard_json_dump(json_t *value)
{
    char *text = json_dumps(value, JSON_COMPACT | JSON_REAL_PRECISION(JSON_DIGITS));

    require_memory(text != NULL);
    json_decref(value);
    return text;
}
