/*
 * See sources.h. Macros are evaluated by recursive descent over + - * / << >>, parentheses, casts
 * and the names of other macros.
 */
#include "sim/engine/model/sources.h"

#include <ctype.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "system/base/check.h"

#define MACROS_MAX 2048u
#define TEXT_MAX   512u
#define DEPTH_MAX  8u

typedef struct macro {
    kvt_number number;
    char text[TEXT_MAX];
    bool wanted; /* false: it only serves to evaluate others */
} macro;

typedef struct reader {
    kvt_sources *out;
    macro macros[MACROS_MAX];
    size_t count;
} reader;

/* --- expressions -------------------------------------------------------------------------- */

typedef struct parser {
    const reader *r;
    const macro *of;
    const char *at;
    unsigned depth;
    bool failed;
} parser;

static uint64_t parse_level(parser *p, unsigned level);

static bool take(parser *p, const char *token)
{
    p->at += strspn(p->at, " ");
    if (strncmp(p->at, token, strlen(token)) != 0)
        return false;
    p->at += strlen(token);
    return true;
}

static size_t name_len(const char *text)
{
    size_t len = 0;

    while (isalnum((unsigned char)text[len]) || text[len] == '_')
        len++;
    return len;
}

static uint64_t evaluate(const reader *r, const macro *of, unsigned depth, bool *failed)
{
    parser p = {r, of, of->text, depth, false};
    uint64_t value = depth < DEPTH_MAX ? parse_level(&p, 0) : 0;

    if (p.failed || p.at[strspn(p.at, " ")] != '\0')
        *failed = true;
    return value;
}

/** Evaluates the name of a macro. One of the same file comes before one of a header. */
static uint64_t parse_name(parser *p)
{
    size_t len = name_len(p->at);
    const macro *found = NULL;

    for (size_t i = 0; i < p->r->count; i++) {
        const kvt_number *n = &p->r->macros[i].number;

        if (strlen(n->name) == len && strncmp(n->name, p->at, len) == 0 &&
            (strcmp(n->file, p->of->number.file) == 0 || (!found && strstr(n->file, ".h"))))
            found = &p->r->macros[i];
    }
    p->at += len;
    p->failed = p->failed || !found;
    return found ? evaluate(p->r, found, p->depth + 1, &p->failed) : 0;
}

static uint64_t parse_operand(parser *p)
{
    uint64_t value;
    char *end;

    if (take(p, "(size_t)") || take(p, "(uint64_t)") || take(p, "(uint32_t)") ||
        take(p, "UINT64_C") || take(p, "UINT32_C") || take(p, "INT64_C"))
        return parse_operand(p);
    if (take(p, "sizeof(uint64_t)"))
        return sizeof(uint64_t);
    if (take(p, "sizeof(uint32_t)"))
        return sizeof(uint32_t);
    if (take(p, "(")) {
        value = parse_level(p, 0);
        p->failed = p->failed || !take(p, ")");
        return value;
    }
    if (!isdigit((unsigned char)*p->at))
        return parse_name(p);
    value = strtoull(p->at, &end, 0);
    p->at = end + strspn(end, "uUlL");
    return value;
}

/** level 0: shifts; 1: sums; 2: products; 3: operands. */
static uint64_t parse_level(parser *p, unsigned level)
{
    static const char *const operators[3][2] = {{"<<", ">>"}, {"+", "-"}, {"*", "/"}};
    uint64_t a;

    if (level == 3)
        return parse_operand(p);
    a = parse_level(p, level + 1);
    for (;;) {
        bool first = take(p, operators[level][0]);
        uint64_t b;

        if (!first && !take(p, operators[level][1]))
            return a;
        b = parse_level(p, level + 1);
        if (level == 0)
            a = first ? a << (b % 64) : a >> (b % 64);
        else if (level == 1)
            a = first ? a + b : a - b;
        else
            a = first ? a * b : a / kvi_max_u64(b, 1);
    }
}

/* --- files -------------------------------------------------------------------------------- */

/** Reads a line with its continuations, without the comment at its end. */
static bool read_line(FILE *f, char line[TEXT_MAX])
{
    size_t len = 0;
    char *comment;

    while (fgets(line + len, (int)(TEXT_MAX - len), f)) {
        len = strcspn(line, "\r\n");
        line[len] = '\0';
        if (len == 0 || line[len - 1] != '\\' || len > TEXT_MAX / 2)
            break;
        len--;
    }
    comment = strstr(line, "/*");
    if (comment)
        *comment = '\0';
    return !feof(f) && !ferror(f);
}

static void note_macro(reader *r, const char *path, const char *name, bool wanted)
{
    size_t len = name_len(name);
    macro *m = &r->macros[r->count];

    if (name[len] != ' ') /* it has arguments, or no value */
        return;
    KVI_ASSERT(r->count + 1 < MACROS_MAX);
    (void)snprintf(m->number.name, sizeof m->number.name, "%.*s", (int)len, name);
    (void)snprintf(m->number.file, sizeof m->number.file, "%s", path);
    (void)snprintf(m->text, sizeof m->text, "%s", name + len + strspn(name + len, " "));
    m->wanted = wanted;
    r->count++;
}

static void note_call(kvt_sources *s, const char *line)
{
    const char *end = strchr(line, '('), *begin = end;

    KVI_ASSERT(end && s->call_count < KVT_SOURCES_CALLS_MAX);
    while (name_len(begin - 1) > 0)
        begin--;
    (void)snprintf(s->calls[s->call_count++], KVT_SOURCES_NAME_MAX, "%.*s", (int)(end - begin),
                   begin);
}

static void read_files(reader *r, const char *pattern, bool wanted)
{
    glob_t found;

    if (glob(pattern, 0, NULL, &found) != 0) {
        (void)snprintf(r->out->why, sizeof r->out->why,
                       "cannot find %s: run the test from the top of the source tree", pattern);
        return;
    }
    for (size_t i = 0; i < found.gl_pathc; i++) {
        FILE *f = fopen(found.gl_pathv[i], "r");
        char line[TEXT_MAX] = "";

        KVI_ASSERT(f);
        while (read_line(f, line)) {
            if (strncmp(line, "#define ", strlen("#define ")) == 0)
                note_macro(r, found.gl_pathv[i], line + strlen("#define "), wanted);
            else if (strncmp(line, "KV_API ", strlen("KV_API ")) == 0)
                note_call(r->out, line);
        }
        (void)fclose(f);
    }
    globfree(&found);
}

/* --- numbers ------------------------------------------------------------------------------ */

static bool ends_with(const char *name, const char *end)
{
    return strlen(name) >= strlen(end) && strcmp(name + strlen(name) - strlen(end), end) == 0;
}

static bool may_be_threshold(const macro *m)
{
    static const char *const others[] = {"INT64_MAX", "INT64_MIN", "INT32_MAX",
                                         "SIZE_MAX",  "(-",        "__attribute__"};

    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        if (strstr(m->text, others[i]))
            return false;
    return m->wanted && m->text[0] != '\0' && !strpbrk(m->text, "\"'|{=") &&
           !ends_with(m->number.name, "_MAGIC") && !ends_with(m->number.name, "_SEED");
}

static void add_number(reader *r, const macro *m)
{
    kvt_number n = m->number;
    uint64_t unit = ends_with(n.name, "_MS") ? 1000000 : ends_with(n.name, "_US") ? 1000 : 1;
    kvt_sources *s = r->out;
    size_t at = s->number_count;
    bool failed = false;

    n.value = evaluate(r, m, 0, &failed) * unit;
    n.is_time = unit > 1 || ends_with(n.name, "_NS");
    if (failed) {
        (void)snprintf(s->why, sizeof s->why,
                       "cannot evaluate %s of %s: extend tests/sim/engine/model/sources.c", n.name,
                       n.file);
        return;
    }
    KVI_ASSERT(s->number_count < KVT_SOURCES_NUMBERS_MAX);
    for (; at > 0 && s->numbers[at - 1].value > n.value; at--)
        s->numbers[at] = s->numbers[at - 1];
    s->numbers[at] = n;
    s->number_count++;
}

const kvt_sources *kvt_sources_read(void)
{
    static kvt_sources sources;
    static bool done;
    reader *r;

    if (done)
        return &sources;
    done = true;
    r = calloc(1, sizeof *r);
    KVI_ASSERT(r);
    r->out = &sources;
    read_files(r, "include/kv.h", true);
    read_files(r, "lib/api/*.[ch]", true);
    read_files(r, "lib/api/*/*.[ch]", true);
    read_files(r, "lib/engine/lsm/*.[ch]", true);
    read_files(r, "lib/engine/lsm/*/*.[ch]", true);
    read_files(r, "lib/engine/manifest/*.[ch]", true);
    read_files(r, "lib/engine/memtable/*.[ch]", true);
    read_files(r, "lib/engine/journal/*.[ch]", true);
    read_files(r, "lib/engine/crypt/*.[ch]", true);
    read_files(r, "lib/system/base/sort.[ch]", true);
    read_files(r, "lib/engine/sstable/*.[ch]", true);
    read_files(r, "lib/system/base/*.h", false);
    read_files(r, "lib/system/os/*.h", false);
    for (size_t i = 0; i < r->count; i++)
        if (may_be_threshold(&r->macros[i]))
            add_number(r, &r->macros[i]);
    free(r);
    return &sources;
}
