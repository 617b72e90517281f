/*
 * Commands and their words: see shell_words.h.
 */
#include "shell_words.h"

#include <string.h>

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

shell_byte shell_scan_byte(shell_scan *s, char c)
{
    if (s->escaped) {
        s->escaped = false;
        s->in_word |= c != '\n';
        return c == '\n' ? SHELL_JOIN : SHELL_TEXT;
    }
    if (c == '\n' && !s->quote)
        return SHELL_END;
    if (s->in_comment || (c == '#' && !s->in_word)) {
        s->in_comment = true;
    } else if (c == '\\' && s->quote != '\'') {
        s->escaped = true;
    } else {
        if (c == s->quote)
            s->quote = 0;
        else if (!s->quote && (c == '\'' || c == '"'))
            s->quote = c;
        s->in_word = s->quote || !is_blank(c);
    }
    return SHELL_TEXT;
}

const char *shell_next_word(char **rest, char **word)
{
    char *in = *rest, *out, quote = 0;

    /* AddressSanitizer's strict strspn() would read the rest of the line for each word. */
    while (is_blank(*in))
        in++;
    out = in;
    *word = *in && *in != '#' ? in : NULL;
    if (!*word)
        return NULL;
    for (; *in && (quote || !is_blank(*in)); in++) {
        if (*in == quote)
            quote = 0;
        else if (!quote && (*in == '\'' || *in == '"'))
            quote = *in;
        else if (*in == '\\' && !in[1])
            return "the line ends with a backslash";
        else if (*in == '\\' && (!quote || (quote == '"' && strchr("\"\\$`", in[1]))))
            *out++ = *++in;
        else
            *out++ = *in;
    }
    *rest = *in ? in + 1 : in;
    *out = '\0';
    return quote ? "a quote is not closed" : NULL;
}
