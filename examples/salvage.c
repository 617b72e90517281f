/*
 * kv-salvage recovers the readable data of a damaged store, from the shell.
 *
 * The report has a line for each loss, one for each damaged file that was renamed, and one for the
 * contents of the repaired store.
 */
#include "tools.h"

#include <string.h>

static const char USAGE[] =
    "usage: kv-salvage [-n] DIR\n"
    "Reads the whole store in DIR, prints each loss, and repairs the store with the rest.\n"
    "With -n it only reports the damage, and changes nothing.\n"
    "\n"
    "  kv-salvage -n data\n";

static void report(void *user, int level, const char *message)
{
    (void)user;
    if (level <= KV_LOG_INFO)
        puts(message);
}

int main(int argc, char **argv)
{
    int only_report = argc == 3 && strcmp(argv[1], "-n") == 0;
    kv_options options = KV_OPTIONS_INIT;
    kv *db;
    int err;

    if (tool_answers(argc, argv, "kv-salvage", USAGE))
        return 0;
    if (argc != 2 + only_report) {
        fputs(USAGE, stderr);
        return 2;
    }
    options.flags = KV_SALVAGE | (only_report ? KV_READ_ONLY : KV_MUST_EXIST);
    options.log = report;
    err = tool_open(argv[argc - 1], options, &db);
    if (err == KV_OK)
        err = kv_close(db);
    if (err != KV_OK)
        fprintf(stderr, "%s (%s)\n", kv_error_detail(), kv_strerror(err));
    return err != KV_OK;
}
