/*
 * The tools in ordinary places that are no plain directory: a new volume, and a store whose files
 * are symbolic links.
 */
#include "integration/kvctl/shell.h"
#include "support/tags.h"

#define TEST(name) \
    Test(kvctl_places, name, TAGS(clock), .init = kvt_shell_begin, .fini = kvt_shell_end)

TEST(a_new_volume_counts_as_empty)
{
    PRINTS("", "kvctl put -d store gold 100 && mkdir -p one/lost+found two/lost+found");
    EXITS(0, "", "kvctl backup -d store one && kvctl restore -d two one");
    PRINTS("100\n", "test -d two/lost+found && kvctl scan -d two | cut -f 2");
    PRINTS("", "mkdir -p three/lost+found three/photos");
    EXITS(1, "it contains photos", "! kvctl restore -d three one && exit 1");
    PRINTS("lost+found\nphotos\n", "ls three");
}

TEST(a_failed_creation_leaves_a_new_volume_as_it_was)
{
    PRINTS("", "kvctl put -d store gold 100 && kvctl dump -d store dump >/dev/null");
    PRINTS("lost+found\n", "mkdir -p new/lost+found; (trap '' XFSZ; " KVT_LIMIT_FILES
                           "0; ! kvctl load -d new dump) && ls new");
}
