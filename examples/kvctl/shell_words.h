/*
 * Splits a line of kvctl shell into words. Quotes, backslashes and comments are those of sh. No
 * other character is special, so unlike wordexp() it expands nothing.
 */
#ifndef KVCTL_SHELL_WORDS_H
#define KVCTL_SHELL_WORDS_H

/** Sets *word to the first word of *rest, or to NULL if there is none, and moves *rest past it.
 *  Changes the text in place. Returns NULL, or the reason why the text is wrong. */
const char *shell_next_word(char **rest, char **word);

#endif
