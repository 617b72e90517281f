/*
 * kvctl compact: frees disk space now.
 */
#include "kvctl.h"

#include <inttypes.h>

static int show(void *user, const kv_compact_report *r)
{
    (void)user;
    kvctl_progress("compact", r->bytes_read, r->bytes_read + r->bytes_left, "bytes");
    return KV_OK;
}

static int run(kvctl *ctl)
{
    kv_compact_report r = KV_COMPACT_REPORT_INIT;
    const kv_range all = KV_RANGE_INIT, *range = kvctl_value(ctl, "keyspace") ? &all : NULL;
    kv *db;
    int code = kvctl_open(ctl, KVCTL_WRITE, &db);

    if (code == KVCTL_OK)
        code = kvctl_check(kv_compact(db, range, show, NULL, &r), "compact");
    if (code != KVCTL_OK)
        return code;
    kvctl_progress_end();
    if (ctl->json)
        printf("{\"bytes_read\":%" PRIu64 ",\"bytes_written\":%" PRIu64 "}\n", r.bytes_read,
               r.bytes_written);
    else
        printf("compacted: read %s, written %s\n", kvctl_bytes(r.bytes_read).text,
               kvctl_bytes(r.bytes_written).text);
    return KVCTL_OK;
}

const kvctl_command kvctl_compact_command = {
    .name = "compact",
    .summary = "free the disk space of old values now",
    .shared = KVCTL_DIR | KVCTL_KEYSPACE,
    .help =
        "Rewrites the tables of the store, or of one keyspace, without their deleted, replaced\n"
        "and expired values.\n",
    .examples = "kvctl compact -d data\n",
    .run = run,
};
