/*
 * kvctl scan: prints keys and their values.
 */
#include "kvctl.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

typedef struct scan {
    kv_range range;
    char *bounds[3]; /* own the bytes of the range */
    uint64_t limit, count, with_siblings;
    bool keys_only, counts, reverse;
} scan;

static int read_options(const kvctl *ctl, scan *s)
{
    const char *const names[] = {"prefix", "from", "to"};
    kv_slice *const slices[] = {&s->range.prefix, &s->range.from, &s->range.to};
    int code = kvctl_number(ctl, "limit", 0, UINT64_MAX, &s->limit);

    s->keys_only = kvctl_value(ctl, "keys-only");
    s->counts = kvctl_value(ctl, "count");
    s->reverse = kvctl_value(ctl, "reverse");
    for (size_t i = 0; code == KVCTL_OK && i < sizeof names / sizeof *names; i++) {
        const char *text = kvctl_value(ctl, names[i]);

        if (!text)
            continue;
        s->bounds[i] = kvctl_copy(text, strlen(text));
        code = kvctl_argument_bytes(ctl, s->bounds[i], slices[i]);
    }
    /* No key is before the empty one, but to libkv an empty bound means none. */
    if (kvctl_value(ctl, "to") && s->range.to.len == 0)
        s->limit = 0;
    return code;
}

static int visit(const kvctl *ctl, scan *s, kv *db)
{
    kv_entry entry = KV_ENTRY_INIT;
    kv_iter *iter = NULL;
    int code, err = kv_iter_open(db, &s->range, &iter);

    while (err == KV_OK && s->count < s->limit && !ferror(stdout)) {
        err = s->reverse ? kv_iter_prev(iter, &entry) : kv_iter_next(iter, &entry);
        if (err != KV_OK)
            break;
        if (!(entry.flags & KV_ENTRY_MORE_SIBLINGS)) {
            s->count++;
            s->with_siblings += (entry.flags & KV_ENTRY_SIBLINGS) != 0;
        } else if (s->counts || s->keys_only) {
            continue;
        }
        if (s->counts)
            kvctl_progress("scan", s->count, 0, "keys");
        else
            kvctl_print_entry(ctl, entry.key, s->keys_only ? NULL : &entry.value);
    }
    code = kvctl_check(err == KV_ENOTFOUND ? KV_OK : err, "scan");
    kv_iter_close(iter);
    kvctl_progress_end();
    return code;
}

static int run(kvctl *ctl)
{
    scan s = {.range = KV_RANGE_INIT, .limit = UINT64_MAX};
    kv *db;
    int code = read_options(ctl, &s);

    if (code == KVCTL_OK)
        code = kvctl_open(ctl, KVCTL_READ, &db);
    if (code == KVCTL_OK)
        code = visit(ctl, &s, db);
    if (code == KVCTL_OK && s.counts)
        printf(ctl->json ? "{\"keys\":%" PRIu64 "}\n" : "%" PRIu64 "\n", s.count);
    else if (s.with_siblings > 0 && !s.keys_only)
        kvctl_note("keys with siblings: %" PRIu64 "; each sibling has a line of its own",
                   s.with_siblings);
    for (size_t i = 0; i < sizeof s.bounds / sizeof *s.bounds; i++)
        free(s.bounds[i]);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"prefix", 'p', "BYTES", "only the keys that begin with these bytes"},
    {"from", 0, "KEY", "only this key and those after it"},
    {"to", 0, "KEY", "only the keys before this one"},
    {"limit", 'n', "NUMBER", "print at most NUMBER keys"},
    {"reverse", 'r', NULL, "begin with the last key"},
    {"keys-only", 0, NULL, "print no values"},
    {"count", 'c', NULL, "print only the number of keys"},
    KVCTL_ZONE_OPTION,
    KVCTL_ESCAPED_OPTION,
    {0},
};

const kvctl_command kvctl_scan_command = {
    .name = "scan",
    .summary = "print keys and their values",
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help = "Prints a line for each key: the key, a tab, and the value. Bytes that are not\n"
            "printable are escaped. A sharded cluster orders keys only within a hash tag, so it\n"
            "takes --from, --to and --reverse only with a prefix that has a whole hash tag.\n",
    .examples = "kvctl scan -d data --prefix user: --limit 10\n"
                "kvctl scan -d data --count\n"
                "kvctl scan -d data --json | jq -r .value\n",
    .run = run,
};
