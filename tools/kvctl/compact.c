/*
 * kvctl compact: frees disk space now.
 */
#include "maintain.h"

int kvctl_show_compaction(void *user, const kv_compact_report *r)
{
    (void)user;
    kvctl_progress("compact", r->bytes_read, r->bytes_read + r->bytes_left, "bytes");
    return KV_OK;
}

static int read_stats(kv *db, const kv_member *member, const kv_op *op, kv_statistics *stats)
{
    return member ? kv_node_stats(db, member->node, op, stats) : kv_stats(db, stats);
}

/** Reports corrupt tables, which a compaction skips silently. known: their count before it. */
static int check_damage(kv *db, const kv_member *member, const kv_op *op, uint64_t known)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    int code = kvctl_check(read_stats(db, member, op, &stats), "look for damage");

    if (code != KVCTL_OK || (stats.damaged_tables <= known && stats.damaged_places == 0))
        return code;
    return kvctl_fail(KVCTL_DAMAGED, "damage: %s has met a damaged table; see kvctl verify --help",
                      member ? member->address : "the store");
}

/** member NULL: the store in the directory. db: the keyspace of --keyspace, if there is one. */
static int compact(const kvctl *ctl, kv *db, const kv_member *member, const kv_op *op)
{
    kv_compact_report r = KV_COMPACT_REPORT_INIT;
    const kv_range all = KV_RANGE_INIT, *range = kvctl_value(ctl, "keyspace") ? &all : NULL;
    kv_statistics before = KV_STATISTICS_INIT;
    /* A local store was opened for this command, so its counters have begun at 0. */
    int err = member ? read_stats(db, member, op, &before) : KV_OK;

    if (err == KV_OK)
        err = member ? kv_node_compact(db, member->node, op, &r)
                     : kv_compact(db, range, kvctl_show_compaction, NULL, &r);
    if (err == KV_OK)
        kvctl_print_outcome(ctl, member,
                            json_pack("{sIsI}", "bytes_read", (json_int_t)r.bytes_read,
                                      "bytes_written", (json_int_t)r.bytes_written),
                            "compacted: read %s, written %s", kvctl_bytes(r.bytes_read).text,
                            kvctl_bytes(r.bytes_written).text);
    return err == KV_OK ? check_damage(db, member, op, before.damaged_tables)
                        : kvctl_check(err, "compact");
}

static int compact_member(const kvctl *ctl, const kv_member *member, const kv_op *op)
{
    return compact(ctl, ctl->store, member, op);
}

static int run(kvctl *ctl)
{
    kv *db;
    int code;

    if (kvctl_value(ctl, "seeds") && kvctl_value(ctl, "keyspace"))
        return kvctl_usage(ctl, "a node compacts all keyspaces, so --keyspace needs --dir");
    if (!kvctl_value(ctl, "dir"))
        return kvctl_each_member(ctl, "compact", compact_member);
    code = kvctl_open(ctl, KVCTL_WRITE, &db);
    return code == KVCTL_OK ? compact(ctl, db, NULL, NULL) : code;
}

static const kvctl_option OPTIONS[] = {KVCTL_MEMBER_OPTIONS, KVCTL_TABLE_FORMAT_OPTION, {0}};

const kvctl_command kvctl_compact_command = {
    .name = "compact",
    .summary = "run a compaction now, to reclaim disk space",
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help =
        "Removes deleted, replaced and expired values from the store, or from one keyspace, and\n"
        "merges small tables. In a cluster, one node after the other compacts its whole store.\n"
        "The exit code is 5 if it finds a corrupt table.\n"
        "\n"
        "--table-format 2 upgrades a store first. Releases before 0.5.0 then cannot open it.\n",
    .examples = "kvctl compact -d data\n",
    .run = run,
};
