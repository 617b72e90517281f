/*
 * kvctl shell: runs the commands of the standard input on one open target.
 *
 * 1. Each line is a run of its own, which borrows the store of the shell (kvctl.shell).
 * 2. A line's results are written before the next line is read, so a program can wait for them.
 * 3. A script ends at its first failure, because later lines may rely on that one. A get that finds
 *    no value is an answer, and ends nothing.
 */
#include "kvctl.h"
#include "shell_words.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LINE_BYTES_MAX  ((size_t)1 << 20)
#define WORDS_MAX       (LINE_BYTES_MAX / 2) /* a blank follows each word but the last */
#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define NAMES           "get, put, delete, add, touch, scan and keyspaces"

static const kvctl_command *const COMMANDS[] = {
    &kvctl_get_command,   &kvctl_put_command,  &kvctl_delete_command,   &kvctl_add_command,
    &kvctl_touch_command, &kvctl_scan_command, &kvctl_keyspaces_command};

typedef struct input {
    char *line;
    char **words; /* point into line; NULL follows the last */
    int count;
    uint64_t lines; /* line ends that were read */
    bool ended, interactive;
} input;

/** Like getchar(), but drops a CR at the end of a line. */
static int next_byte(void)
{
    int next, c = getchar();

    if (c != '\r')
        return c;
    next = getchar();
    if (next == '\n' || next == EOF)
        return next;
    ungetc(next, stdin);
    return c;
}

/** Reads a command to its end, also if it is refused, so that no line of a quoted value runs. */
static int read_command(input *in)
{
    shell_scan scan = {0};
    shell_byte last = SHELL_TEXT;
    size_t len = 0;
    int c;

    while ((c = next_byte()) != EOF) {
        in->lines += c == '\n';
        if ((last = shell_scan_byte(&scan, (char)c)) == SHELL_END)
            break;
        if (c == '\n' && in->interactive)
            fputs("> ", stderr);
        if (len > LINE_BYTES_MAX)
            continue;
        if (last == SHELL_JOIN)
            len--;
        else
            in->line[len++] = (char)c;
        if (len == strlen(BYTE_ORDER_MARK) && memcmp(in->line, BYTE_ORDER_MARK, len) == 0) {
            len = 0;
            scan = (shell_scan){0};
        }
    }
    in->ended = c == EOF;
    if (ferror(stdin))
        return kvctl_fail_system("read", "the standard input");
    if (len > LINE_BYTES_MAX)
        return kvctl_fail(KVCTL_USAGE, "a command has at most %s",
                          kvctl_bytes(LINE_BYTES_MAX).text);
    if (last == SHELL_JOIN)
        return kvctl_fail(KVCTL_USAGE, "the input ends with a backslash");
    in->line[len] = '\0';
    if (strcspn(in->line, "\r") != len)
        return kvctl_fail(KVCTL_USAGE, "the line has a NUL or a CR: save the input as UTF-8 with "
                                       "LF or CRLF, and use --escaped for these bytes");
    return KVCTL_OK;
}

static int read_words(input *in)
{
    char *rest = in->line;
    const char *fault;
    int code = read_command(in);

    if (code != KVCTL_OK)
        return code;
    in->count = 0;
    while (!(fault = shell_next_word(&rest, &in->words[in->count])) && in->words[in->count])
        in->count++;
    return fault ? kvctl_fail(KVCTL_USAGE, "%s", fault) : KVCTL_OK;
}

/** Gives the line an option of the shell. */
static void inherit(kvctl *line, const char *name)
{
    const char *value = kvctl_value(line->shell, name);

    if (!value)
        return;
    line->given[line->given_count].name = name;
    line->given[line->given_count++].value = kvctl_copy(value, strlen(value));
}

static int run_command(kvctl *ctl, kvctl_command command, const input *in)
{
    kvctl line = {.command = &command, .shell = ctl, .json = ctl->json};

    command.shared &= KVCTL_KEYSPACE; /* a line names no target */
    inherit(&line, "dir");
    if (command.shared)
        inherit(&line, "keyspace");
    return kvctl_run(&line, in->count, in->words);
}

static int run_words(kvctl *ctl, input *in)
{
    const char *name = in->words[0];

    for (size_t i = 0; i < sizeof COMMANDS / sizeof COMMANDS[0]; i++)
        if (strcmp(name, COMMANDS[i]->name) == 0)
            return run_command(ctl, *COMMANDS[i], in);
    if (strcmp(name, "exit") == 0 || strcmp(name, "quit") == 0)
        in->ended = true;
    else if (strcmp(name, "help") == 0)
        puts("The commands are " NAMES ".\nCOMMAND --help describes one, and exit ends the shell.");
    else
        return kvctl_fail(KVCTL_USAGE, "the shell has " NAMES ", but no \"%s\"", name);
    return KVCTL_OK;
}

static int run_lines(kvctl *ctl, input *in)
{
    bool keeps_going = kvctl_value(ctl, "keep-going");
    int outcome = KVCTL_OK;

    while (!in->ended) {
        uint64_t number = in->lines + 1;
        int code;

        if (in->interactive)
            fputs("kvctl> ", stderr);
        code = read_words(in);
        if (code == KVCTL_OK && in->count > 0)
            code = run_words(ctl, in);
        if (ctl->frozen) /* reopen, so that the next line sees the other program's new writes */
            kvctl_close(ctl);
        if (fflush(stdout) != 0 || ferror(stdout))
            return kvctl_fail(code > KVCTL_NO ? code : KVCTL_FAILED,
                              "cannot write the output of line %" PRIu64 "; no later line was run",
                              number);
        if (code == KVCTL_OK || in->interactive)
            continue;
        outcome = outcome > KVCTL_NO ? outcome : code;
        if (code == KVCTL_NO && strcmp(in->words[0], "get") == 0)
            continue;
        kvctl_note("line %" PRIu64 " has failed%s", number,
                   keeps_going ? "" : "; no later line was run");
        in->ended |= !keeps_going;
    }
    if (in->interactive && feof(stdin))
        fputc('\n', stderr);
    return outcome;
}

static int run(kvctl *ctl)
{
    input in = {.line = kvctl_resize(NULL, LINE_BYTES_MAX + 1),
                .words = kvctl_resize(NULL, (WORDS_MAX + 1) * sizeof(char *)),
                .interactive = isatty(STDIN_FILENO)};
    kv_options options;
    int code = kvctl_target_options(ctl, &options);

    /* Only a line can tell whether a directory is to be read, written or created. */
    if (code == KVCTL_OK && !kvctl_value(ctl, "dir"))
        code = kvctl_open_store(ctl, KVCTL_READ);
    if (code == KVCTL_OK)
        code = run_lines(ctl, &in);
    free(in.words);
    free(in.line);
    return code;
}

static const kvctl_option OPTIONS[] = {
    {"keep-going", 0, NULL, "also run the lines after one that fails"},
    KVCTL_ZONE_OPTION,
    {0},
};

const kvctl_command kvctl_shell_command = {
    .name = "shell",
    .summary = "run commands from the standard input over one connection",
    .shared = KVCTL_TARGET | KVCTL_KEYSPACE,
    .options = OPTIONS,
    .help =
        "Runs a command for each line: " NAMES ".\n"
        "Quotes, backslashes and comments are those of sh, but nothing is expanded. get prints\n"
        "a value as a line with escapes, and an empty line if there is none. The exit code is\n"
        "then 1. Any other failure ends the shell with its code, except at a terminal. The\n"
        "lines before it stay in effect.\n",
    .examples = "kvctl shell -d data\n"
                "printf '%s\\n' 'put city \"New York\"' 'get city' | kvctl shell -d data\n",
    .run = run,
};
