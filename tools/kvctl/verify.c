/*
 * kvctl verify: looks for damage in a store, or at the members of a cluster.
 */
#include "maintain.h"

#include <inttypes.h>

void kvctl_print_verified(const kvctl *ctl, const kv_member *member, const char *verb,
                          const kv_verify_report *r)
{
    json_t *object = json_pack("{sIsIsIsI}", "tables", (json_int_t)r->tables, "bytes",
                               (json_int_t)r->bytes, "damaged_tables",
                               (json_int_t)r->damaged_tables, "problems", (json_int_t)r->problems);

    kvctl_print_outcome(ctl, member, object, "%s: tables %" PRIu64 ", %s, problems %" PRIu64, verb,
                        r->tables, kvctl_bytes(r->bytes).text, r->problems);
}

/** member NULL: the store in the directory. */
static int verify(const kvctl *ctl, const kv_member *member, const kv_op *op)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    int err = member ? kv_node_verify(ctl->store, member->node, op, &report)
                     : kv_verify(ctl->store, &report);
    int code = err == KV_ECORRUPT ? kvctl_fail(KVCTL_DAMAGED, "damage: %s",
                                               kvctl_own_terms(kv_error_detail()).text)
                                  : kvctl_check(err, "verify");

    if (err == KV_OK || err == KV_ECORRUPT)
        kvctl_print_verified(ctl, member, "verified", &report);
    return code;
}

static int run(kvctl *ctl)
{
    kv *db;
    int code;

    if (!kvctl_value(ctl, "dir"))
        return kvctl_each_member(ctl, "verify", verify);
    code = kvctl_open(ctl, KVCTL_READ_FILES, &db);
    if (code == KVCTL_OK)
        code = verify(ctl, NULL, NULL);
    if (code == KVCTL_DAMAGED)
        kvctl_note("restore a backup, or keep what can be read: see kvctl salvage --help");
    return code;
}

static const kvctl_option OPTIONS[] = {KVCTL_MEMBER_OPTIONS, {0}};

const kvctl_command kvctl_verify_command = {
    .name = "verify",
    .summary = "check a store, or each node, for corruption",
    .shared = KVCTL_TARGET,
    .options = OPTIONS,
    .help = "Reads all tables, and checks their checksums and structure. The exit code is 5 if\n"
            "there is damage. A directory is not changed. In a cluster, one node after the other\n"
            "checks its tables, and then fetches damaged data from the other replicas.\n",
    .examples = "kvctl verify -d data\n"
                "kvctl verify -s 10.0.0.1:7000 --key-file cluster.key\n",
    .run = run,
};
