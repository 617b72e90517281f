/*
 * kvctl verify: looks for damage in a store, and changes nothing.
 */
#include "maintain.h"

#include <inttypes.h>

void kvctl_print_verified(const kvctl *ctl, const char *verb, const kv_verify_report *r)
{
    if (ctl->json)
        printf("{\"tables\":%" PRIu64 ",\"bytes\":%" PRIu64 ",\"damaged_tables\":%" PRIu64
               ",\"problems\":%" PRIu64 "}\n",
               r->tables, r->bytes, r->damaged_tables, r->problems);
    else
        printf("%s: tables %" PRIu64 ", %s, problems %" PRIu64 "\n", verb, r->tables,
               kvctl_bytes(r->bytes).text, r->problems);
}

static int run(kvctl *ctl)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv *db;
    int code = kvctl_open(ctl, KVCTL_READ, &db);

    if (code == KVCTL_OK) {
        int err = kv_verify(db, &report);

        code = err == KV_ECORRUPT ? kvctl_fail(KVCTL_DAMAGED, "damage: %s", kv_error_detail())
                                  : kvctl_check(err, "verify");
        if (err == KV_OK || err == KV_ECORRUPT)
            kvctl_print_verified(ctl, "verified", &report);
    }
    if (code == KVCTL_DAMAGED)
        kvctl_note("restore a backup, or keep what can be read: see kvctl salvage --help");
    return code;
}

const kvctl_command kvctl_verify_command = {
    .name = "verify",
    .summary = "look for damage in a store",
    .shared = KVCTL_DIR,
    .help = "Reads the log and all tables of a store, and checks their checksums and structure.\n"
            "It changes nothing. The exit code is 5 if there is damage.\n",
    .examples = "kvctl verify -d data\n",
    .run = run,
};
