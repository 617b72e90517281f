/*
 * Writes a file under a temporary name until it is complete.
 */
#include "engines/tsv.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

static bool complain(const char *path)
{
    fprintf(stderr, "kv_bench: cannot write %s: %s\n", path, strerror(errno));
    return false;
}

bool engine_values_open(engine_values *v, const options *o)
{
    v->path = o->values;
    v->out = o->tsv ? stdout : NULL;
    if (v->path == NULL)
        return true;
    snprintf(v->written, sizeof v->written, "%s.new", v->path);
    v->out = fopen(v->written, "we");
    return v->out != NULL || complain(v->written);
}

bool engine_values_close(engine_values *v, bool keep)
{
    if (v->out == NULL || v->path == NULL)
        return true;
    bool ok = !ferror(v->out);
    ok = fclose(v->out) == 0 && ok;
    v->out = NULL;
    if (keep && ok && rename(v->written, v->path) == 0)
        return true;
    if (keep)
        complain(v->path);
    unlink(v->written);
    return !keep;
}
