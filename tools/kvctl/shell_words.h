/*
 * Splits the input of kvctl shell into commands and words. Quotes, backslashes and comments are
 * those of sh. No other character is special, so unlike wordexp() it expands nothing.
 */
#ifndef KVCTL_SHELL_WORDS_H
#define KVCTL_SHELL_WORDS_H

/** The state within a command. It starts as {0}. */
typedef struct shell_scan {
    char quote; /* the open one, or 0 */
    bool escaped, in_word, in_comment;
} shell_scan;

typedef enum shell_byte {
    SHELL_TEXT,
    SHELL_JOIN, /* a line end after a backslash: the caller drops both */
    SHELL_END   /* the line end after the command */
} shell_byte;

/** Returns the meaning of the next byte of the input. */
shell_byte shell_scan_byte(shell_scan *scan, char c);

/** Sets *word to the first word of *rest, or to NULL if there is none, and moves *rest past it.
 *  Changes the text in place. Returns NULL, or the reason why the text is wrong. */
const char *shell_next_word(char **rest, char **word);

#endif
