/*
 * kvctl salvage: keeps what can be read of a damaged store. KV_SALVAGE does the work, and reports
 * by log events, which are the result of this command.
 */
#include "../tools.h"
#include "kvctl.h"

#include <stdatomic.h>
#include <string.h>

typedef struct salvage {
    kvctl *ctl;
    atomic_uint losses;
} salvage;

static bool begins(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

static void print_event(void *user, int level, const char *message)
{
    salvage *s = user;

    if (!begins(message, "salvage-") && !begins(message, "damaged-file-kept ")) {
        kvctl_log(s->ctl, begins(message, "store-salvaged ") ? KV_LOG_INFO : level, message);
        return;
    }
    s->losses += begins(message, "salvage-loss ");
    flockfile(stdout);
    if (s->ctl->json) {
        json_t *object = json_object();

        kvctl_json_set_bytes(object, "event", message, strlen(message));
        kvctl_print_json(object);
    } else {
        kvctl_print_text(stdout, message);
        putchar('\n');
    }
    funlockfile(stdout);
}

/** A salvage leaves a table alone if all its entries can be read, although its filter or its index
 *  may be damaged. The store replaces such a table once it knows of the damage. */
static int check_rest(kv *db, bool dry_run)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    int err = kv_verify(db, &report);

    if (err == KV_ECORRUPT && dry_run)
        return kvctl_fail(KVCTL_DAMAGED, "damage that loses no data: %s", kv_error_detail());
    if (err == KV_ECORRUPT && (err = kv_compact(db, NULL, NULL, NULL, NULL)) == KV_OK)
        err = kv_verify(db, &report);
    return kvctl_check(err, "repair all damage");
}

static int run(kvctl *ctl)
{
    const char *dir = kvctl_value(ctl, "dir");
    bool dry_run = kvctl_value(ctl, "dry-run");
    salvage s = {.ctl = ctl};
    kv_options options;
    int closed, code = kvctl_target_options(ctl, &options);

    options.flags = KV_SALVAGE | (dry_run ? KV_READ_ONLY : KV_MUST_EXIST);
    if (kvctl_value(ctl, "encrypt-existing"))
        options.flags |= KV_ENCRYPT_EXISTING;
    options.log = print_event;
    options.user = &s;
    if (code == KVCTL_OK)
        tool_keep_modes(dir, &options);
    if (code == KVCTL_OK)
        code = kvctl_check(tool_open(dir, options, &ctl->store), "salvage %s", dir);
    if (code == KVCTL_OK && !(dry_run && s.losses > 0))
        code = check_rest(ctl->store, dry_run);
    closed = kvctl_close(ctl); /* the store logs to s */
    if (code != KVCTL_OK || closed != KVCTL_OK)
        return code != KVCTL_OK ? code : closed;
    printf(ctl->json ? "{\"losses\":%u}\n" : "losses: %u\n", (unsigned)s.losses);
    return dry_run && s.losses > 0 ? KVCTL_DAMAGED : KVCTL_OK;
}

static const kvctl_option OPTIONS[] = {
    {"dry-run", 'n', NULL, "change nothing; the exit code is 5 if there is damage"},
    KVCTL_OLD_STORE_KEY_OPTION,
    {"encrypt-existing", 0, NULL, "also accept plain files, and convert the store"},
    {0},
};

const kvctl_command kvctl_salvage_command = {
    .name = "salvage",
    .summary = "recover the readable data of a corrupt store",
    .shared = KVCTL_DIR,
    .options = OPTIONS,
    .help = "Reads the whole store, prints each loss, and rebuilds the store from the rest. A key\n"
            "may then have an older value, and a deleted key may exist again. Damaged files are\n"
            "kept as NAME.damaged. A node that still opens needs no salvage: it fetches damaged\n"
            "data from the other replicas.\n",
    .examples = "kvctl salvage -d data --dry-run\n"
                "kvctl salvage -d data\n",
    .run = run,
};
