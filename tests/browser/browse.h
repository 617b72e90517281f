/*
 * Chromium for the tests of this folder. `make browser` runs them, and `make deps-ci` installs it.
 */
#ifndef KVT_BROWSER_BROWSE_H
#define KVT_BROWSER_BROWSE_H

#include "integration/kvctl/shell.h"

/** Opens the page that the file `url` names, and takes these steps of support/browser.py. */
static inline void browse(const char *steps)
{
    PRINTS("", "python3 \"$KVT_BROWSER\" url <<'END'\n%sEND\n", steps);
}

#endif
