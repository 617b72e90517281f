/*
 * Completes a command line from the table of commands, for kvctl.bash.
 */
#include "kvctl.h"

#include <string.h>

/** Prints dashes and len bytes of name, if they begin with what the user has typed. */
static void offer(const char *typed, const char *dashes, const char *name, size_t len)
{
    char word[64];

    snprintf(word, sizeof word, "%s%.*s", dashes, (int)len, name);
    if (strncmp(word, typed, strlen(typed)) == 0)
        puts(word);
}

static void offer_words(const char *typed, const char *words)
{
    while (words && *words) {
        size_t len = strcspn(words, " ");

        offer(typed, "", words, len);
        words += len + (words[len] != '\0');
    }
}

/** Returns whether the word is an option that takes the next word as its argument. */
static bool takes_argument(const kvctl_option *const *options, size_t count, const char *word)
{
    if (word[0] != '-' || word[1] == '\0')
        return false;
    for (size_t i = 0; i < count; i++)
        if (word[1] == '-' ? strcmp(word + 2, options[i]->name) == 0
                           : word[1] == options[i]->letter && word[2] == '\0')
            return options[i]->argument != NULL;
    return false;
}

static void complete_command(const kvctl_command *command, int count, char **words)
{
    const kvctl_option *options[KVCTL_OPTIONS_MAX];
    size_t option_count = kvctl_options_of(command, options);
    const char *typed = words[count - 1];
    bool has_argument = false;

    for (int i = 0; i < count - 1; i++) {
        if (command->takes_program && strcmp(words[i], "--") == 0)
            return;
        has_argument |= words[i][0] != '-';
        if (takes_argument(options, option_count, words[i]) && ++i == count - 1)
            return;
    }
    for (size_t i = 0; typed[0] == '-' && i < option_count; i++)
        offer(typed, "--", options[i]->name, strlen(options[i]->name));
    if (!has_argument)
        offer_words(typed, command->words);
}

void kvctl_complete(int count, char **words)
{
    const kvctl_command *command = count > 1 ? kvctl_command_named(words[0]) : NULL;

    if (command)
        complete_command(command, count - 1, words + 1);
    if (count != 1)
        return;
    for (const kvctl_command *const *c = kvctl_commands; *c; c++)
        offer_words(words[0], (*c)->name);
    if (words[0][0] == '-')
        offer_words(words[0], "--help --version");
}
