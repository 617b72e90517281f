/*
 * The commits of the releases, which `make upgrade` builds.
 */
#ifndef KVT_UPGRADE_RELEASES_H
#define KVT_UPGRADE_RELEASES_H

#define TEST(name) Test(upgrade, name, TAGS(clock), .fini = metal_fini, .timeout = 300)

#define FIRST  "9eb56f1"  /* 0.1.0a */
#define SECOND "e9a7010"  /* 0.1.0b */
#define THIRD  "6ae4130a" /* 0.2.0 */
#define FOURTH "a96fbfc0" /* 0.3.0, the last without encryption */
#define FIFTH  "a0b52172" /* 0.4.0, the last without table format 2 */
#define LAST   "8ae4e9cb" /* 0.5.0 */

#endif
