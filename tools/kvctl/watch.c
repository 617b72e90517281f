/*
 * kvctl watch: prints the changes of a key or a prefix in a cluster. A directory has none to show,
 * because kvctl reads only one moment of it.
 */
#include "../tools.h"
#include "kvctl.h"

#include <stdlib.h>
#include <string.h>

#define WAIT_MS 60000u

static const char *const EVENTS[] = {[KV_EVENT_VALUE] = "value",
                                     [KV_EVENT_GONE] = "gone",
                                     [KV_EVENT_CURRENT] = "current",
                                     [KV_EVENT_MISSED] = "missed"};

static void print_line(const kv_result *r)
{
    fputs(EVENTS[r->event], stdout);
    if (r->key.len > 0) {
        putchar('\t');
        kvctl_print_escaped(stdout, r->key.data, r->key.len);
    }
    for (uint32_t i = 0; i < r->count; i++) {
        putchar('\t');
        kvctl_print_escaped(stdout, r->values[i].data, r->values[i].len);
    }
    putchar('\n');
}

static void print_json(const kv_result *r)
{
    json_t *line = json_pack("{ss}", "event", EVENTS[r->event]);
    json_t *siblings = r->count > 1 ? json_array() : NULL;

    if (r->key.len > 0)
        kvctl_json_set_bytes(line, "key", r->key.data, r->key.len);
    for (uint32_t i = 0; i < r->count; i++) {
        json_t *holder = siblings ? json_object() : line;

        kvctl_json_set_value(holder, &r->values[i]);
        if (siblings)
            json_array_append_new(siblings, holder);
    }
    if (siblings)
        json_object_set_new(line, "siblings", siblings);
    kvctl_print_json(line);
}

/** Returns true if the watch cannot go on after this error, or if waiting would not mend it. */
static bool is_final(int err)
{
    return err == KV_ENOENT || err == KV_ETOOBIG || err == KV_EACCES || err == KV_EINVAL;
}

static int follow(const kvctl *ctl, kv_watch *watch, uint64_t rounds)
{
    kv_result r = KV_RESULT_INIT;
    int code = KVCTL_OK;

    while (code == KVCTL_OK && rounds > 0 && !ferror(stdout)) {
        int err = kv_watch_next(watch, WAIT_MS, &r);

        if (err == KV_OK || err == KV_ESIBLINGS) {
            (ctl->json ? print_json : print_line)(&r);
            rounds -= r.event == KV_EVENT_CURRENT;
            fflush(stdout);
        } else if (is_final(err)) {
            code = kvctl_check(err, "watch");
        } else if (err != KV_ENOTFOUND) {
            kvctl_note("the watch is behind until the next \"current\": %s",
                       kvctl_own_terms(kv_error_detail()).text);
        }
    }
    kv_result_free(&r);
    return code;
}

/** The caller frees *prefix, also after a failure. */
static int read_options(const kvctl *ctl, kv_watch_options *o, char **prefix)
{
    const char *text = kvctl_value(ctl, "prefix");
    uint64_t memory = 0;
    int code = kvctl_size(ctl, "memory", SIZE_MAX, &memory);

    o->memory = (size_t)(memory ? memory : TOOL_MEMORY) / 2;
    o->flags = kvctl_value(ctl, "changes") ? KV_WATCH_CHANGES : 0;
    if (code != KVCTL_OK)
        return code;
    if (!text == (ctl->argument_count == 0))
        return kvctl_usage(ctl, "watch needs either KEY or --prefix");
    if (!text)
        return kvctl_argument_key(ctl, ctl->arguments[0], &o->key);
    o->flags |= KV_WATCH_PREFIX;
    *prefix = kvctl_copy(text, strlen(text));
    return kvctl_argument_bytes(ctl, *prefix, &o->key);
}

static int run(kvctl *ctl)
{
    kv_watch_options options = KV_WATCH_OPTIONS_INIT;
    uint64_t rounds = UINT64_MAX;
    kv_watch *watch = NULL;
    char *prefix = NULL;
    kv *db;
    int code = read_options(ctl, &options, &prefix);

    if (code == KVCTL_OK)
        code = kvctl_number(ctl, "rounds", 1, UINT64_MAX, &rounds);
    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_READ, &db);
    if (code == KVCTL_OK)
        code = kvctl_check(kv_watch_open(db, &options, &watch), "watch");
    if (code == KVCTL_OK)
        code = follow(ctl, watch, rounds);
    kv_watch_close(watch);
    free(prefix);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"prefix", 'p', "BYTES", "all keys that begin with these bytes; '' for all"},
    {"changes", 0, NULL, "print no first listing, and remember no keys"},
    {"rounds", 'n', "NUMBER", "end after NUMBER lines \"current\""},
    {"memory", 0, "SIZE", "the memory budget (512M); the keys may take half"},
    KVCTL_ZONE_OPTION,
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_watch_command = {
    .name = "watch",
    .summary = "print the changes of a key or a prefix in a cluster",
    .arguments = "[KEY]",
    .max_arguments = 1,
    .shared = KVCTL_CLUSTER | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help =
        "Prints the keys that have a value, and then their changes, until a signal ends it.\n"
        "A line is \"value\" with a key and its values, \"gone\" with a key, or \"current\" at\n"
        "the end of each round. Tabs are between the fields. Intermediate versions may be\n"
        "skipped. With --changes, \"missed\" says that any key may have changed. It needs a\n"
        "cluster, and takes no --dir.\n",
    .examples = "kvctl watch --prefix '{settings}/'\n"
                "kvctl watch -k locks --json printer\n",
    .run = run,
};
