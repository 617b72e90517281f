/*
 * The help of kvctl, made from the table of commands.
 */
#include "kvctl.h"

#include <string.h>

#define HELP_COLUMN 29 /* at which the help of an option begins */

void kvctl_print_overview(FILE *out)
{
    fputs("Usage: kvctl COMMAND [OPTION]... [ARGUMENT]...\n"
          "Uses and operates a libkv store in a directory (--dir), or a cluster (--seeds).\n"
          "\nCommands:\n",
          out);
    for (const kvctl_command *const *c = kvctl_commands; *c; c++)
        fprintf(out, "  %-11s %s\n", (*c)->name, (*c)->summary);
    fputs("\nExamples:\n"
          "  kvctl put -d data hello world\n"
          "  kvctl get -d data hello\n"
          "  kvctl get -s 10.0.0.1:7000 --key-file cluster.key hello\n"
          "\nkvctl COMMAND --help describes a command, and kvctl --version prints the version.\n"
          "After a failure, kvctl status names the next step. For lost disks: kvctl lose --help.\n"
          "\nExit codes: 0 done, 1 no (no value, not healthy, no consent, nothing to abort),\n"
          "2 wrong usage, 3 failed, 4 unavailable or in use, 5 damaged, 6 conflict, 7 the write\n"
          "may or may not take effect, 8 permission denied, 9 the lock was lost.\n",
          out);
}

static void print_option(const kvctl_option *o)
{
    int width =
        o->letter ? printf("  -%c, --%s", o->letter, o->name) : printf("      --%s", o->name);

    if (o->argument)
        width += printf(" %s", o->argument);
    printf("%*s%s\n", width + 2 < HELP_COLUMN ? HELP_COLUMN - width : 2, "", o->help);
}

static void print_indented(const char *lines)
{
    while (*lines) {
        size_t len = strcspn(lines, "\n");

        printf("  %.*s\n", (int)len, lines);
        lines += len + (lines[len] != '\0');
    }
}

void kvctl_print_help(const kvctl_command *command)
{
    const kvctl_option *options[KVCTL_OPTIONS_MAX];
    size_t count = kvctl_options_of(command, options);

    printf("Usage: kvctl %s [OPTION]...%s%s\n%s\nOptions:\n", command->name,
           command->arguments ? " " : "", command->arguments ? command->arguments : "",
           command->help);
    for (size_t i = 0; i < count; i++)
        print_option(options[i]);
    puts("\nExamples:");
    print_indented(command->examples);
}
