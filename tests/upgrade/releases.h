/*
 * The commits of the releases, which `make upgrade` builds.
 */
#ifndef KVT_UPGRADE_RELEASES_H
#define KVT_UPGRADE_RELEASES_H

#define FIRST  "9eb56f1"
#define SECOND "e9a7010"
#define LAST   "6ae4130a"

#endif
