/*
 * kvctl key: the steps by which a cluster gets a new key while it serves, as edits of a key file.
 *
 * 1. A key is named by a file that has it, so no key is in a command line or in any output.
 * 2. A step can be repeated, unless it names a line. A step that comes too early is refused.
 */
#include "key_file.h"

#include <stdlib.h>
#include <string.h>

typedef struct step {
    const kvctl *ctl;
    key_file source;     /* KEYFILE */
    const key_line *key; /* its first key; NULL with --line */
    uint64_t line;
} step;

static const char *role_of(const key_line *line)
{
    return *line->role ? line->role : "node";
}

static int add(key_file *file, void *user, bool *changed)
{
    const step *s = user;
    size_t at = key_file_find(file, s->key->key);

    *changed = at == file->count;
    if (*changed)
        key_file_append(file, s->key);
    else if (strcmp(role_of(&file->lines[at]), role_of(s->key)) != 0)
        return kvctl_fail(KVCTL_CONFLICT, "line %zu of %s has this key with another role", at + 1,
                          file->path);
    else
        kvctl_note("%s has this key already", file->path);
    return KVCTL_OK;
}

static int use(key_file *file, void *user, bool *changed)
{
    const step *s = user;
    size_t at = key_file_find(file, s->key->key), first = key_file_find(file, NULL);
    key_line line;

    if (at == file->count)
        return kvctl_fail(KVCTL_CONFLICT,
                          "%s lacks this key: first run kvctl key add for all nodes and clients",
                          file->path);
    line = file->lines[at];
    /* A node that presents the key of a client would be shut out of its cluster. */
    if (strcmp(role_of(&line), role_of(&file->lines[first])) != 0 && !kvctl_value(s->ctl, "yes"))
        return kvctl_fail(KVCTL_CONFLICT,
                          "this key has the role %s, and the one in use has %s; --yes allows that",
                          role_of(&line), role_of(&file->lines[first]));
    *changed = at != first;
    if (!*changed)
        kvctl_note("%s uses this key already", file->path);
    memmove(&file->lines[first + 1], &file->lines[first], (at - first) * sizeof line);
    file->lines[first] = line;
    return KVCTL_OK;
}

static int drop(key_file *file, void *user, bool *changed)
{
    const step *s = user;
    const key_line *line = s->key || s->line > file->count ? s->key : &file->lines[s->line - 1];
    char *key;

    if (!line || !line->key)
        return kvctl_fail(KVCTL_FAILED, "line %zu of %s has no key", (size_t)s->line, file->path);
    if (key_file_find(file, line->key) == key_file_find(file, NULL))
        return kvctl_fail(KVCTL_CONFLICT,
                          "%s uses this key: first run kvctl key use for all nodes and clients",
                          file->path);
    key = kvctl_copy(line->key, strlen(line->key));
    /* A key stays valid as long as any line has it. */
    for (size_t at; (at = key_file_find(file, key)) < file->count; *changed = true)
        key_file_remove(file, at);
    if (!*changed)
        kvctl_note("%s does not have this key", file->path);
    free(key);
    return KVCTL_OK;
}

static int list(const kvctl *ctl, const char *path)
{
    key_file file = {0};
    int code = key_file_read(&file, path);
    size_t first = key_file_find(&file, NULL);

    for (size_t i = first; code == KVCTL_OK && i < file.count; i++) {
        const key_line *line = &file.lines[i];

        if (line->key && ctl->json)
            kvctl_print_json(json_pack("{sI ss sb}", "line", (json_int_t)i + 1, "role",
                                       role_of(line), "in_use", i == first));
        else if (line->key)
            printf("line %zu\t%s\t%s\n", i + 1, role_of(line), i == first ? "in use" : "accepted");
    }
    key_file_free(&file);
    return code;
}

static int run(kvctl *ctl)
{
    const char *verb = ctl->arguments[0], *path = ctl->arguments[1];
    key_file_edit_fn *edit = strcmp(verb, "add") == 0    ? add
                             : strcmp(verb, "use") == 0  ? use
                             : strcmp(verb, "drop") == 0 ? drop
                                                         : NULL;
    bool has_source = ctl->argument_count == 3;
    step s = {.ctl = ctl};
    int code = kvctl_number(ctl, "line", 1, UINT32_MAX, &s.line);

    if (code != KVCTL_OK)
        return code;
    if (strcmp(verb, "list") == 0 && !has_source && !s.line)
        return list(ctl, path);
    if (!edit || (s.line ? has_source || edit != drop : !has_source))
        return kvctl_usage(ctl, "key takes list FILE, add|use|drop FILE KEYFILE, or "
                                "drop FILE --line NUMBER");
    if (has_source)
        code = key_file_read(&s.source, ctl->arguments[2]);
    if (code == KVCTL_OK && has_source)
        s.key = &s.source.lines[key_file_find(&s.source, NULL)];
    if (code == KVCTL_OK)
        code = key_file_edit(path, edit, &s);
    key_file_free(&s.source);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"line", 0, "NUMBER", "drop: the key in this line, instead of that of a KEYFILE"},
    {"yes", 'y', NULL, "use: also a key with another role; it needs a restart"},
    {0},
};

const kvctl_command kvctl_key_command = {
    .name = "key",
    .summary = "rotate the keys in a key file without downtime",
    .arguments = "list|add|use|drop FILE [KEYFILE]",
    .min_arguments = 2,
    .max_arguments = 3,
    .words = "list add use drop",
    .options = OPTIONS,
    .help =
        "Changes the key file FILE of a node or client, and prints no key. add makes it accept\n"
        "the first key of KEYFILE, use makes it connect with that key, and drop removes it.\n"
        "Take each step for all nodes and clients. Take the next one only when all have\n"
        "logged tcp-credentials-renewed.\n",
    .examples = "cp cluster.key old.key && kvctl keygen new.key\n"
                "kvctl key add cluster.key new.key\n"
                "kvctl key use cluster.key new.key\n"
                "kvctl key drop cluster.key old.key\n",
    .run = run,
};
