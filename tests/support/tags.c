/*
 * See tags.h.
 */
#include "support/tags.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WORDS_MAX 128 /* bytes of a list of tags */

[[noreturn]] static void refuse(const char *what, const char *text)
{
    fprintf(stderr, "invalid %s: %s (see tests/support/tags.h)\n", what, text);
    exit(2);
}

bool kvt_has_tag(const char *tags, const char *tag)
{
    return tags && strstr(tags, tag);
}

/* Returns whether the tags fulfil each word of the conditions. */
static bool fulfils(const char *tags, const char *conditions)
{
    char words[WORDS_MAX], *rest = NULL;
    bool all = true;

    (void)snprintf(words, sizeof words, "%s", conditions ? conditions : "");
    for (char *word = strtok_r(words, ", ", &rest); word; word = strtok_r(NULL, ", ", &rest)) {
        const char *tag = word + (*word == '-');

        if (strcmp(tag, "slow") != 0 && strcmp(tag, "clock") != 0)
            refuse("tag", word);
        all = all && kvt_has_tag(tags, tag) == (*word != '-');
    }
    return all;
}

bool kvt_is_chosen(const char *tags)
{
    static unsigned tagged;
    const char *share = getenv("KVT_SHARE");
    unsigned part = 1, parts = 1;

    (void)fulfils(tags, tags); /* refuses a mistyped tag */
    if (share && (sscanf(share, "%u/%u", &part, &parts) != 2 || part == 0 || part > parts))
        refuse("share", share);
    return fulfils(tags, getenv("KVT_TAGS")) && tagged++ % parts + 1 == part;
}
