/*
 * The commits of the releases, which `make upgrade` builds. The gate builds only the last one, and
 * runs the tests with "last_release" in their names.
 */
#ifndef KVT_UPGRADE_RELEASES_H
#define KVT_UPGRADE_RELEASES_H

#define TEST(name) Test(upgrade, name, TAGS(clock), .fini = procs_fini, .timeout = 300)

#define LAST    "6e07e6b5" /* 0.6.0 */
#define TOO_OLD "8ae4e9cb" /* 0.5.0, which this version refuses as a peer */

#endif
