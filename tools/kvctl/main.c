/*
 * The start and the end of kvctl: finds the command, runs it, and checks that its results were
 * written.
 */
#include "dashboard/dashboard.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define ADDRESS_OF(name) &kvctl_##name##_command,
const kvctl_command *const kvctl_commands[] = {KVCTL_COMMANDS(ADDRESS_OF) NULL};

const char *kvctl_program_name;

const kvctl_command *kvctl_command_named(const char *name)
{
    for (const kvctl_command *const *c = kvctl_commands; *c; c++)
        if (strcmp((*c)->name, name) == 0)
            return *c;
    return NULL;
}

static int no_such_command(const char *name)
{
    if (name[0] == '-')
        return kvctl_fail(KVCTL_USAGE, "the command comes before %s; see kvctl --help", name);
    return kvctl_fail(KVCTL_USAGE, "there is no command \"%s\"; see kvctl --help", name);
}

static int help(const char *name)
{
    const kvctl_command *command = name ? kvctl_command_named(name) : NULL;

    if (name && !command)
        return no_such_command(name);
    if (command)
        kvctl_print_help(command);
    else
        kvctl_print_overview(stdout);
    return KVCTL_OK;
}

int kvctl_run(kvctl *ctl, int argc, char **argv)
{
    int closed, code = kvctl_parse(ctl, argc, argv);

    if (code == KVCTL_OK && kvctl_value(ctl, "help"))
        kvctl_print_help(ctl->command);
    else if (code == KVCTL_OK)
        code = ctl->command->run(ctl);
    kvctl_progress_end();
    closed = kvctl_close(ctl);
    kvctl_wipe_store_keys(ctl);
    for (size_t i = 0; i < ctl->given_count; i++)
        free(ctl->given[i].value);
    for (size_t i = 0; i < ctl->seed_count; i++)
        free(ctl->seeds[i]);
    return code != KVCTL_OK ? code : closed;
}

static int dispatch(int argc, char **argv)
{
    const char *name = argv[0];
    const kvctl_command *command = kvctl_command_named(name);

    if (command)
        return kvctl_run(&(kvctl){.command = command}, argc, argv);
    if (strcmp(name, "help") == 0 || strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0)
        return help(argv[1]);
    if (strcmp(name, "--complete") == 0) {
        kvctl_complete(argc - 1, argv + 1);
        return KVCTL_OK;
    }
    if (strcmp(name, "--version") != 0)
        return no_such_command(name);
    printf("kvctl %s\n", kv_version());
    return KVCTL_OK;
}

static void *allocate(size_t bytes)
{
    return kvctl_resize(NULL, bytes);
}

int main(int argc, char **argv)
{
    static char output[64 << 10]; /* the usual 4 KiB take a system call for every few keys */
    int code;

    kvctl_program_name = argv[0];
    if (!kvctl_prints_to_terminal())
        (void)setvbuf(stdout, output, _IOFBF, sizeof output);
    if (argc < 2 && !dashboard_is_this_program) {
        kvctl_print_overview(stderr);
        return KVCTL_USAGE;
    }
    json_set_alloc_funcs(allocate, free);
    if (dashboard_is_this_program)
        code = kvctl_run(&(kvctl){.command = &kvctl_dashboard_command}, argc, argv);
    else
        code = dispatch(argc - 1, argv + 1);
    if (fflush(stdout) != 0)
        return kvctl_fail(KVCTL_FAILED, "cannot write the output: %s", strerror(errno));
    if (ferror(stdout) && code == KVCTL_OK)
        return kvctl_fail(KVCTL_FAILED, "cannot write all of the output");
    return code;
}
